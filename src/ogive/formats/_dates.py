"""Dates as people write them: what 2018.12, 44350 or 03/06/2021 means is decided by all dates of a table together."""

import datetime as dt
import re
import unicodedata
from collections.abc import Sequence
from functools import lru_cache
from itertools import takewhile

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ..errors import OgiveError
from ._numbers import texts_of

Dates = NDArray[np.datetime64]

_FIX = "write dates as 2021-06-03 (ISO 8601)"
_CLOCK = (
    r"(?:[T ,]+(?P<hour>\d{1,2}):(?P<minute>\d\d)(?::(?P<second>\d\d(?:[.,]\d+)?))?\s*(?P<half>[ap]\.?m\.?)?"
    r"\s*(?P<zone>Z|UTC|GMT|[+-]\d\d:?\d\d)?)?"
)
_TIME = re.compile(_CLOCK, re.IGNORECASE)
_COMPACT = re.compile(r"(?:19|20)\d{6}(?:T\d{4,6}Z?)?|\d{4}-\d\d")
"""Other dates of ISO 8601 that are nothing else: 20210603, 2021-06."""
_WORD = r"(?P<word>[^\W\d_]{3,})\.?"
_SPELLED = tuple(
    re.compile(rf"(?:[^\W\d_]+\.?,? )?{text}{_CLOCK}", re.IGNORECASE)
    for text in (
        rf"(?P<day>\d{{1,2}})(?:st|nd|rd|th|\.)?[ /-]*{_WORD}[ /,-]*(?P<year>\d{{4}}|\d\d)",
        rf"{_WORD}[ -]*(?P<day>\d{{1,2}})(?:st|nd|rd|th)?,?[ -]+(?P<year>\d{{4}})",
        rf"(?P<year>\d{{4}})[ /-]*{_WORD}[ /-]*(?P<day>\d{{1,2}})",
    )
)
"""Dates whose month is a word."""
_YEAR_FIRST = re.compile(
    rf"(?P<year>\d{{4}})(?P<mark>[-/.])(?P<month>\d{{1,2}})(?P=mark)(?P<day>\d{{1,2}})\.?{_CLOCK}", re.I
)
_YEAR_LAST = re.compile(
    rf"(?P<a>\d{{1,2}})(?P<mark>[-/.])\s?(?P<b>\d{{1,2}})(?P=mark)\s?(?P<year>\d{{4}}|\d\d){_CLOCK}", re.IGNORECASE
)
_MONTHS = (
    "jan ene gen", "feb fév fev", "mar mär maa mrz", "apr avr abr", "may mai mag mei maj", "jun juin giu",
    "jul juil lug", "aug aoû aou ago", "sep set", "oct okt ott out", "nov", "dec dez déc dic des",
)  # fmt: skip
"""How months begin in languages of the Alps, the Andes and the north."""
_NUMBER = re.compile(r"(?P<whole>\d+)(?:[.,](?P<part>\d*))?")
_DAY = 86400 * 10**9
_FIRST = dt.date(1970, 1, 1).toordinal()
_NONE = np.iinfo(np.int64).min
"""No date, as pandas and numpy have it."""
_EXCEL = (dt.date(1899, 12, 30).toordinal() - _FIRST) * _DAY
_MODIFIED_JULIAN = (dt.date(1858, 11, 17).toordinal() - _FIRST) * _DAY
_LAST_OF_EXCEL = 50_000
"""2036-11-21; a larger number may as well be a Modified Julian Day, 1995-10-10 or later."""


def dates_of(given: Sequence[pd.Series], notes: Sequence[str], what: str, kind: type[OgiveError]) -> list[Dates]:
    """Columns as datetime64[ns] in UTC, NaT where empty.

    Parameters
    ----------
    given : sequence of pd.Series
        All columns of dates of a table: what one of them shows holds for all.
    notes : sequence of str
        Their headings: they may hold "(dd.mm.yyyy)", "decimal year" or "MJD".
    what : str
        The columns, for the error.
    kind : type
        Of the error.

    Raises
    ------
    OgiveError
        An entry is no date, or can be two, and nothing in the columns tells which.

    Examples
    --------
    >>> def days(*dates, note=""):
    ...     return dates_of([pd.Series(dates)], [note], "date", OgiveError)[0].astype("M8[D]").astype(str).tolist()
    >>> days("2021-06-03", "3 Jun 2021", "20210603", "44350", "Jun 3, 2021 14:05")
    ['2021-06-03', '2021-06-03', '2021-06-03', '2021-06-03', '2021-06-03']
    >>> days(2018.0, 2018.5), days("03/06/2021", "14/09/2021"), days("03/06/2021", note="mm/dd/yyyy")
    (['2018-01-01', '2018-07-02'], ['2021-06-03', '2021-09-14'], ['2021-03-06'])
    >>> days("03/06/2021")
    Traceback (most recent call last):
        ...
    ogive.errors.OgiveError: date: may be 2021-06-03 or 2021-03-06 (found '03/06/2021'). Fix: write dates as ...
    """
    ready = [_typed(column) for column in given]
    texts = pd.concat([_texts(c) for c, r in zip(given, ready, strict=True) if r is None] or [pd.Series([], dtype=str)])
    texts = texts.reset_index(drop=True)
    stamps = pd.Series(np.datetime64("NaT", "ns"), texts.index)
    plain = _are_iso(texts)
    stamps[plain] = _parsed(texts[plain])
    rest = texts[stamps.isna() & (texts != "")]
    if len(rest):
        codes, different = pd.factorize(rest)
        note = " ".join(notes).lower()
        stamps[rest.index] = np.array(_read(different.tolist(), note, what, kind), "i8").view("M8[ns]")[codes]
    wrong = texts[(texts != "") & stamps.isna()]
    if len(wrong):
        raise kind(what, rule="must hold dates", value=repr(wrong.iloc[0]), fix=_FIX)
    out, at = [], 0
    for column, done in zip(given, ready, strict=True):
        out.append(stamps.to_numpy("M8[ns]")[at : at + len(column)] if done is None else done)
        at += len(column) if done is None else 0
    return out


def clocks_of(given: pd.Series) -> NDArray[np.timedelta64] | None:
    """A column of times of the day since midnight, "12:30" or 0.52 as Excel keeps it; None if it is another one.

    Examples
    --------
    >>> (clocks_of(pd.Series(["12:30", "6:00 pm"])) / np.timedelta64(1, "h")).tolist()
    [12.5, 18.0]
    >>> clocks_of(pd.Series(["2021-06-03"])) is None
    True
    """
    texts = pd.Series([text or "0:00" for text in texts_of(given)], dtype=object)
    matches = list(takewhile(bool, (_TIME.fullmatch(f" {text}") for text in texts)))
    if len(matches) == len(texts):
        return np.array([_since_midnight(match) for match in matches if match], "i8").view("m8[ns]")
    shares = pd.to_numeric(texts.replace("0:00", "0").str.replace(",", "."), errors="coerce")
    if shares.between(0, 1, inclusive="left").all():
        return np.asarray((shares * 86400e3).round(), "m8[ms]").astype("m8[ns]")
    return None


def _typed(column: pd.Series) -> Dates | None:
    """Columns that are dates already."""
    if not pd.api.types.is_datetime64_any_dtype(column):
        return None
    return np.asarray(pd.to_datetime(column, utc=True).dt.tz_localize(None), "M8[ns]")


def _texts(column: pd.Series) -> pd.Series:
    """The cells as text, "" where empty; whole numbers of a column of floats without their ".0"."""
    texts = pd.Series(texts_of(column), dtype=object)
    return texts.str.replace(r"^(\d{5,})\.0$", r"\1", regex=True) if pd.api.types.is_float_dtype(column) else texts


def _are_iso(texts: pd.Series) -> NDArray[np.bool_]:
    """Which are written as 2021-06-03, with or without a time: pandas reads more than that, and 2018.12 as December."""
    signs = texts.to_numpy("U10").view("U1").reshape(-1, 10)
    return np.asarray((signs[:, 4] == "-") & (signs[:, 7] == "-") & (signs[:, 9] != ""))


def _parsed(texts: pd.Series) -> Dates:
    stamps = pd.to_datetime(texts, errors="coerce", format="ISO8601", utc=True)
    return np.asarray(stamps.dt.tz_localize(None), "M8[ns]")


def _read(texts: list[str], note: str, what: str, kind: type[OgiveError]) -> list[int]:
    """What is not plain ISO 8601, each text once: nanoseconds since 1970, or `_NONE`."""
    numbers = {text: match for text in texts if (match := _NUMBER.fullmatch(text)) and not _COMPACT.fullmatch(text)}
    decimal = _are_decimal_years(numbers, note, what, kind) if numbers else False
    last = {text: match for text in texts if (match := _YEAR_LAST.fullmatch(text))}
    day_first = _is_day_first(last, note, what, kind) if last else True
    out = []
    for text in texts:
        if text in numbers:
            out.append(_numbered(numbers[text], decimal, note, what, kind))
        elif text in last:
            a, b = int(last[text]["a"]), int(last[text]["b"])
            out.append(_date(last[text], *((b, a) if day_first else (a, b))))
        elif _COMPACT.fullmatch(text):
            out.append(int(_parsed(pd.Series([text])).view("i8")[0]))
        elif match := _YEAR_FIRST.fullmatch(text):
            out.append(_date(match, int(match["month"]), int(match["day"])))
        else:
            out.append(_spelled(text))
    return out


def _are_decimal_years(numbers: dict[str, re.Match[str]], note: str, what: str, kind: type[OgiveError]) -> bool:
    """Whether 2018.12 is in February: so it is where another number of the columns is no month of a year."""
    if re.search(r"decimal|fraction|[(\[](years?|yr|a)[)\]]", note):
        return True
    parts = [m["part"] for m in numbers.values() if len(m["whole"]) == 4 and m["part"]]
    if not parts or any(len(part) > 2 or not 1 <= int(part) <= 12 for part in parts):
        return bool(parts)
    example = next(text for text, m in numbers.items() if m["part"] in parts)
    year, part = int(numbers[example]["whole"]), numbers[example]["part"]
    rule = f"may be a part of the year, {_shown(_in_year(year, part))}, or month {int(part)} of {year}"
    fix = f"{_FIX}, or add (decimal year) to the heading"
    raise kind(what, rule=rule, value=example, fix=fix)


def _in_year(year: int, part: str) -> int:
    first, following = (_midnight(y, 1, 1) for y in (year, year + 1))
    return first + round((following - first) * float(f"0.{part or 0}"))


def _numbered(match: re.Match[str], decimal: bool, note: str, what: str, kind: type[OgiveError]) -> int:
    """A year with its part, or a day number."""
    whole, part = int(match["whole"]), match["part"] or "0"
    if len(match["whole"]) == 4 and 1800 <= whole <= 2200:
        return _in_year(whole, part if decimal else "0")
    if len(match["whole"]) != 5:
        return _NONE
    since = round(float(f"{whole}.{part}") * 86400_000) * 1_000_000
    if re.search(r"mjd|julian", note):
        return _MODIFIED_JULIAN + since
    if whole > _LAST_OF_EXCEL:
        excel, julian = (_shown(start + since) for start in (_EXCEL, _MODIFIED_JULIAN))
        rule = f"may be a day number of Excel, {excel}, or a Modified Julian Day, {julian}"
        raise kind(what, rule=rule, value=match[0], fix=f"{_FIX}, or add MJD to the heading")
    return _EXCEL + since


def _is_day_first(dates: dict[str, re.Match[str]], note: str, what: str, kind: type[OgiveError]) -> bool:
    """Whether 03/06/2021 is in June: headings say it, days above 12, or points, with which nobody puts months first."""
    named = re.search(r"\b(d{1,2}|m{1,2})[./-](d{1,2}|m{1,2})[./-]y{2,4}\b", note)
    if named:
        return named[1].startswith("d")
    first, second = (any(int(m[name]) > 12 for m in dates.values()) for name in ("a", "b"))
    short = [text for text, m in dates.items() if len(m["year"]) == 2 and m["mark"] != "."]
    if short and not second:
        rule = "may begin with the day, the month or the year"
        raise kind(what, rule=rule, value=repr(short[0]), fix=_FIX)
    if first and second:
        rule = "mixes dates that begin with the day and dates that begin with the month"
        raise kind(what, rule=rule, value=repr(next(text for text, m in dates.items() if int(m["a"]) > 12)), fix=_FIX)
    if not first and not second and any(m["mark"] != "." for m in dates.values()):
        example = next((text for text, m in dates.items() if m["a"] != m["b"]), "")
        if example:
            m = dates[example]
            a, b, year = int(m["a"]), int(m["b"]), m["year"]
            rule = f"may be {year}-{b:02}-{a:02} or {year}-{a:02}-{b:02}"
            raise kind(what, rule=rule, value=repr(example), fix=f"{_FIX}, or add (dd/mm/yyyy) to the heading")
    return not second


def _spelled(text: str) -> int:
    """A date whose month is a word."""
    for pattern in _SPELLED:
        match = pattern.fullmatch(text)
        if match:
            word = unicodedata.normalize("NFC", match["word"].lower())
            months = [k for k, starts in enumerate(_MONTHS, 1) if word.startswith(tuple(starts.split()))]
            if months:
                return _date(match, months[0], int(match["day"]))
    return _NONE


def _date(match: re.Match[str], month: int, day: int) -> int:
    year = int(match["year"])
    if len(match["year"]) == 2:
        year += 1900 if year > 68 else 2000
    midnight = _midnight(year, month, day)
    return midnight if midnight == _NONE else midnight + _since_midnight(match)


@lru_cache(10_000)
def _midnight(year: int, month: int, day: int) -> int:
    try:
        return (dt.date(year, month, day).toordinal() - _FIRST) * _DAY if 1700 < year < 2250 else _NONE
    except ValueError:
        return _NONE


def _since_midnight(match: re.Match[str]) -> int:
    """The time of the day that a match of `_CLOCK` holds, in UTC [ns]."""
    hour, minute, second, half, zone = match.group("hour", "minute", "second", "half", "zone")
    if hour is None:
        return 0
    hours = int(hour) % 12 + 12 * (half[0] in "pP") if half else int(hour)
    seconds = hours * 3600 + int(minute) * 60
    if zone and zone[0] in "+-":
        seconds -= int(f"{zone[0]}1") * (int(zone[1:3]) * 3600 + int(zone[-2:]) * 60)
    return seconds * 10**9 + (round(float(second.replace(",", ".")) * 1e9) if second else 0)


def _shown(stamp: int) -> str:
    return str(np.datetime64(stamp, "ns").astype("M8[D]"))
