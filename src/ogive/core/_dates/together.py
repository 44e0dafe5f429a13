"""Parse dates together: the other dates and the heading decide what 2018.12, 44350 or 03/06/2021 means."""

import datetime as dt
import re
from collections.abc import Sequence

import numpy as np

from ...errors import OgiveError
from .spellings import (
    DAY_NS,
    YEAR_LAST,
    Span,
    full_year,
    heading_offset,
    midnight,
    month_span,
    read_months,
    read_unambiguous,
    span_on_day,
    tidy,
)

FIX = "write dates as 2021-06-03 (ISO 8601)"
FIX_TIME = f"{FIX}, and times as 2021-06-03 14:30 (UTC) or 2021-06-03T16:30+02:00, with nothing else beside them"
_NUMBER = re.compile(r"(?P<whole>\d{4,5})(?:[.,](?P<part>\d*))?")
_EXCEL_EPOCH_NS = (dt.date(1899, 12, 30) - dt.date(1970, 1, 1)).days * DAY_NS
_MJD_EPOCH_NS = (dt.date(1858, 11, 17) - dt.date(1970, 1, 1)).days * DAY_NS
_MAX_EXCEL_DAY = 50_000
"""2036-11-21; a larger number may as well be a Modified Julian Day, 1995-10-10 or later."""
_MAX_CHARACTERS = 100
"""No date has more characters."""


def read_together(
    texts: Sequence[str], heading: str | None, what: str, error_class: type[OgiveError]
) -> list[Span | None]:
    """Parse texts to spans; None for a text that is not a date, or holds more than a date.

    Parameters
    ----------
    texts : sequence of str
    heading : str or None
        The heading of table cells, which may hold "(dd.mm.yyyy)", "decimal year", "MJD" or "UTC+2". None for arguments,
        which may name months in words, and are never day numbers of a spreadsheet.
    what : str
        The columns or the argument, for the error.
    error_class : type
        The class of the error.

    Raises
    ------
    OgiveError
        A text is ambiguous, and neither the other texts nor the heading resolve it.

    Examples
    --------
    >>> [str(span.to_datetime()) for span in read_together(["03/06/2021", "14/09/2021 8:30"], "", "date", OgiveError)]
    ['2021-06-03 00:00:00+00:00', '2021-09-14 08:30:00+00:00']
    """
    texts = [tidy(text) if len(text) <= _MAX_CHARACTERS else "" for text in texts]
    in_table = heading is not None
    hints = (heading or "").lower()
    offset = heading_offset(hints)
    numbers = {text: match for text in texts if (match := _NUMBER.fullmatch(text))}
    decimal = _are_decimal_years(numbers, hints, in_table, what, error_class)
    year_last = {text: m for text in texts if (m := YEAR_LAST.fullmatch(text)) and span_on_day(0, m["rest"])}
    orders = _infer_orders(year_last, hints, in_table, what, error_class)
    spans = []
    for text in texts:
        if text in year_last:
            parts = dict(zip(orders[text], year_last[text].group("a", "b", "year"), strict=True))
            day = midnight(full_year(parts["y"]), int(parts["m"]), int(parts["d"]))
            spans.append(span_on_day(day, year_last[text]["rest"], offset))
        elif text in numbers and len(numbers[text]["whole"]) == 5:
            spans.append(_day_number_span(numbers[text], hints, offset, what, error_class) if in_table else None)
        elif text in numbers and (in_table or numbers[text]["part"]):
            spans.append(
                _decimal_year_span(int(numbers[text]["whole"]), (numbers[text]["part"] or "0") if decimal else "")
            )
        else:
            months = not in_table or re.fullmatch(r"\d{4}-\d\d|\D+\d{4}", text)
            spans.append(read_unambiguous(text, offset) or (read_months(text) if months else None))
    return spans


def is_date_text(text: str) -> bool:
    """Return whether a text is only a day or an instant, in any order of its parts; a day number is not."""
    text = tidy(text[: _MAX_CHARACTERS + 1])
    match = YEAR_LAST.fullmatch(text)
    return bool(span_on_day(0, match["rest"]) if match else read_unambiguous(text))


def _are_decimal_years(
    numbers: dict[str, re.Match[str]], hints: str, in_table: bool, what: str, error_class: type[OgiveError]
) -> bool:
    """Return whether 2018.12 is a decimal year: it is if the heading declares so, or a fraction cannot be a month."""
    if re.search(r"decimal|fraction|[(\[](years?|yr|a)[)\]]", hints):
        return True
    parts = {text: m["part"] for text, m in numbers.items() if len(m["whole"]) == 4 and m["part"]}
    if not parts or any(len(part) > 2 or not 1 <= int(part) <= 12 for part in parts.values()):
        return bool(parts)
    example, part = next(iter(parts.items()))
    year = int(numbers[example]["whole"])
    span = _decimal_year_span(year, part)
    if span is None:
        return False
    rule = f"may be a part of the year, {_format_day(span.start)}, or month {int(part)} of {year}"
    raise error_class(
        what, rule=rule, value=example, fix=f"{FIX}, or add (decimal year) to the heading" if in_table else FIX
    )


def _decimal_year_span(year: int, decimals: str) -> Span | None:
    year_span = month_span(year, 1, 12) if 1800 <= year <= 2200 else None
    if year_span is None or not decimals:
        return year_span
    instant = year_span.start + round((year_span.end - year_span.start) * float(f"0.{decimals}"))
    return Span(instant, instant)


def _day_number_span(match: re.Match[str], hints: str, offset: int, what: str, error_class: type[OgiveError]) -> Span:
    """Convert a day number of Excel, or a Modified Julian Day."""
    elapsed_ns = round(float(f"{match['whole']}.{match['part'] or 0}") * 86400_000) * 1_000_000
    is_julian = re.search(r"mjd|julian", hints)
    if not is_julian and int(match["whole"]) > _MAX_EXCEL_DAY:
        excel, julian = (_format_day(start + elapsed_ns) for start in (_EXCEL_EPOCH_NS, _MJD_EPOCH_NS))
        rule = f"may be a day number of Excel, {excel}, or a Modified Julian Day, {julian}"
        raise error_class(what, rule=rule, value=match[0], fix=f"{FIX}, or add MJD to the heading")
    start = elapsed_ns + (_MJD_EPOCH_NS if is_julian else _EXCEL_EPOCH_NS)
    return Span(start - offset, start - offset) if elapsed_ns % DAY_NS else Span(start, start + DAY_NS)


def _infer_orders(
    dates: dict[str, re.Match[str]], hints: str, in_table: bool, what: str, error_class: type[OgiveError]
) -> dict[str, str]:
    """Infer the order of the three numbers of each date: "dmy", "mdy" or "ymd".

    The order follows from the heading, from a day above 12, or from points, with which the day comes first.
    """
    if re.search(r"\byy[./-]mm?[./-]dd?\b", hints) and all(len(m["year"]) == 2 for m in dates.values()):
        return dict.fromkeys(dates, "ymd")
    if declared := re.search(r"\b(dd?|mm?)[./-](dd?|mm?)[./-]y{2,4}\b", hints):
        return dict.fromkeys(dates, "dmy" if declared[1].startswith("d") else "mdy")
    day_first, month_first = ([text for text, m in dates.items() if int(m[name]) > 12] for name in ("a", "b"))
    if set(day_first) - set(month_first) and set(month_first) - set(day_first):
        rule = "mixes dates that begin with the day and dates that begin with the month"
        raise error_class(what, rule=rule, value=repr(day_first[0]), fix=FIX)
    unpointed = {text: m for text, m in dates.items() if m["mark"] != "."}
    short = [text for text, m in unpointed.items() if len(m["year"]) == 2]
    if short and not month_first:
        raise error_class(what, rule="may begin with the day, the month or the year", value=repr(short[0]), fix=FIX)
    ambiguous = [m for m in unpointed.values() if int(m["a"]) != int(m["b"])]
    if ambiguous and not day_first and not month_first:
        a = int(ambiguous[0]["a"])
        b = int(ambiguous[0]["b"])
        year = ambiguous[0]["year"]
        as_dmy = f"{year}-{b:02}-{a:02}"
        as_mdy = f"{year}-{a:02}-{b:02}"
        rule = f"may be {as_dmy} or {as_mdy}"
        fix = f"write year, month and day: '{as_dmy}' or '{as_mdy}'"
        fix = f"{FIX}, or add (dd/mm/yyyy) to the heading" if in_table else fix
        raise error_class(what, rule=rule, value=repr(ambiguous[0][0]), fix=fix)
    # A date with slashes implies nothing about those with points.
    pointed = "mdy" if set(month_first) - set(unpointed) else "dmy"
    return {text: ("mdy" if month_first else "dmy") if text in unpointed else pointed for text in dates}


def _format_day(stamp: int) -> str:
    return str(np.datetime64(stamp // DAY_NS, "D"))
