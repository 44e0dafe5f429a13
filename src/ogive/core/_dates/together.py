"""Dates that are read together: what 2018.12, 44350 or 03/06/2021 means, the other dates and the heading decide."""

import datetime as dt
import re
from collections.abc import Sequence

import numpy as np

from ...errors import OgiveError
from .spellings import (
    DAY,
    YEAR_LAST,
    Span,
    full_year,
    heading_offset,
    midnight,
    months_from,
    on_day,
    read_clear,
    read_months,
    tidy,
)

FIX = "write dates as 2021-06-03 (ISO 8601)"
FIX_TIME = f"{FIX}, and times as 2021-06-03 14:30 (UTC) or 2021-06-03T16:30+02:00, with nothing else beside them"
_NUMBER = re.compile(r"(?P<whole>\d{4,5})(?:[.,](?P<part>\d*))?")
_EXCEL = (dt.date(1899, 12, 30) - dt.date(1970, 1, 1)).days * DAY
_MODIFIED_JULIAN = (dt.date(1858, 11, 17) - dt.date(1970, 1, 1)).days * DAY
_LAST_OF_EXCEL = 50_000
"""2036-11-21; a larger number may as well be a Modified Julian Day, 1995-10-10 or later."""
_LONGEST = 100
"""No date has more characters."""


def read_together(texts: Sequence[str], heading: str | None, what: str, kind: type[OgiveError]) -> list[Span | None]:
    """What each text names; None if it is no date, or more than a date.

    Parameters
    ----------
    texts : sequence of str
    heading : str or None
        Of cells of a table: it may hold "(dd.mm.yyyy)", "decimal year", "MJD" or "UTC+2". None for arguments, which
        may name months in words, and are never day numbers of a spreadsheet.
    what : str
        The columns or the argument, for the error.
    kind : type
        Of the error.

    Raises
    ------
    OgiveError
        A text has two readings, and nothing tells which is meant.

    Examples
    --------
    >>> [str(span.to_datetime()) for span in read_together(["03/06/2021", "14/09/2021 8:30"], "", "date", OgiveError)]
    ['2021-06-03 00:00:00+00:00', '2021-09-14 08:30:00+00:00']
    """
    texts = [tidy(text) if len(text) <= _LONGEST else "" for text in texts]
    cells, note = heading is not None, (heading or "").lower()
    offset = heading_offset(note)
    numbers = {text: match for text in texts if (match := _NUMBER.fullmatch(text))}
    decimal = _are_decimal_years(numbers, note, cells, what, kind)
    last = {text: m for text in texts if (m := YEAR_LAST.fullmatch(text)) and on_day(0, m["rest"])}
    orders = _orders(last, note, cells, what, kind)
    spans = []
    for text in texts:
        if text in last:
            parts = dict(zip(orders[text], last[text].group("a", "b", "year"), strict=True))
            day = midnight(full_year(parts["y"]), int(parts["m"]), int(parts["d"]))
            spans.append(on_day(day, last[text]["rest"], offset))
        elif text in numbers and len(numbers[text]["whole"]) == 5:
            spans.append(_day_number(numbers[text], note, offset, what, kind) if cells else None)
        elif text in numbers and (cells or numbers[text]["part"]):
            spans.append(_in_year(int(numbers[text]["whole"]), (numbers[text]["part"] or "") if decimal else ""))
        else:
            months = not cells or re.fullmatch(r"\d{4}-\d\d", text)
            spans.append(read_clear(text, offset) or (read_months(text) if months else None))
    return spans


def is_spelled(text: str) -> bool:
    """Whether a text is a day or an instant and nothing else, in whichever order; a day number is not."""
    text = tidy(text[: _LONGEST + 1])
    match = YEAR_LAST.fullmatch(text)
    return bool(on_day(0, match["rest"]) if match else read_clear(text))


def _are_decimal_years(
    numbers: dict[str, re.Match[str]], note: str, cells: bool, what: str, kind: type[OgiveError]
) -> bool:
    """Whether 2018.12 is in February: so it is where another of the numbers is no month of a year."""
    if re.search(r"decimal|fraction|[(\[](years?|yr|a)[)\]]", note):
        return True
    parts = {text: m["part"] for text, m in numbers.items() if len(m["whole"]) == 4 and m["part"]}
    if not parts or any(len(part) > 2 or not 1 <= int(part) <= 12 for part in parts.values()):
        return bool(parts)
    example, part = next(iter(parts.items()))
    year = int(numbers[example]["whole"])
    span = _in_year(year, part)
    if span is None:
        return False
    rule = f"may be a part of the year, {_shown(span.start)}, or month {int(part)} of {year}"
    raise kind(what, rule=rule, value=example, fix=f"{FIX}, or add (decimal year) to the heading" if cells else FIX)


def _in_year(year: int, part: str) -> Span | None:
    whole = months_from(year, 1, 12) if 1800 <= year <= 2200 else None
    if whole is None or not part:
        return whole
    instant = whole.start + round((whole.end - whole.start) * float(f"0.{part}"))
    return Span(instant, instant)


def _day_number(match: re.Match[str], note: str, offset: int, what: str, kind: type[OgiveError]) -> Span:
    """A day as Excel counts them, or a Modified Julian Day."""
    since = round(float(f"{match['whole']}.{match['part'] or 0}") * 86400_000) * 1_000_000
    is_julian = re.search(r"mjd|julian", note)
    if not is_julian and int(match["whole"]) > _LAST_OF_EXCEL:
        excel, julian = (_shown(start + since) for start in (_EXCEL, _MODIFIED_JULIAN))
        rule = f"may be a day number of Excel, {excel}, or a Modified Julian Day, {julian}"
        raise kind(what, rule=rule, value=match[0], fix=f"{FIX}, or add MJD to the heading")
    start = since + (_MODIFIED_JULIAN if is_julian else _EXCEL)
    return Span(start - offset, start - offset) if since % DAY else Span(start, start + DAY)


def _orders(
    dates: dict[str, re.Match[str]], note: str, cells: bool, what: str, kind: type[OgiveError]
) -> dict[str, str]:
    """The order of the three numbers of each date: "dmy", "mdy" or "ymd".

    The heading says it, or a day above 12, or points, with which nobody puts the month first.
    """
    if re.search(r"\byy[./-]mm?[./-]dd?\b", note) and all(len(m["year"]) == 2 for m in dates.values()):
        return dict.fromkeys(dates, "ymd")
    if named := re.search(r"\b(dd?|mm?)[./-](dd?|mm?)[./-]y{2,4}\b", note):
        return dict.fromkeys(dates, "dmy" if named[1].startswith("d") else "mdy")
    first, second = ([text for text, m in dates.items() if int(m[name]) > 12] for name in ("a", "b"))
    if set(first) - set(second) and set(second) - set(first):
        rule = "mixes dates that begin with the day and dates that begin with the month"
        raise kind(what, rule=rule, value=repr(first[0]), fix=FIX)
    unpointed = {text: m for text, m in dates.items() if m["mark"] != "."}
    short = [text for text, m in unpointed.items() if len(m["year"]) == 2]
    if short and not second:
        raise kind(what, rule="may begin with the day, the month or the year", value=repr(short[0]), fix=FIX)
    unclear = [m for m in unpointed.values() if int(m["a"]) != int(m["b"])]
    if unclear and not first and not second:
        a, b, year = int(unclear[0]["a"]), int(unclear[0]["b"]), unclear[0]["year"]
        one, other = f"{year}-{b:02}-{a:02}", f"{year}-{a:02}-{b:02}"
        rule, fix = f"may be {one} or {other}", f"write year, month and day: '{one}' or '{other}'"
        fix = f"{FIX}, or add (dd/mm/yyyy) to the heading" if cells else fix
        raise kind(what, rule=rule, value=repr(unclear[0][0]), fix=fix)
    # A date with slashes says nothing about those with points.
    pointed = "mdy" if set(second) - set(unpointed) else "dmy"
    return {text: ("mdy" if second else "dmy") if text in unpointed else pointed for text in dates}


def _shown(stamp: int) -> str:
    return str(np.datetime64(stamp // DAY, "D"))
