"""The one reader of dates in the names of files, folders and features.

It collects every date that a name mentions, each with all its readings. `read_name` wants them to agree on one day, and
`list_dates` takes them for the dates of a pair. Neither guesses.
"""

import re
import time
from collections.abc import Iterator, Sequence
from datetime import datetime

import numpy as np

from ...errors import OgiveError
from .periods import find_period, format_date
from .spellings import DAY_NS, SECOND_NS, Span, full_year, midnight, parse_month, read_clock, read_unambiguous

_YEAR = r"(?P<year>(?:18|19|20)\d\d)"
_WORD = r"(?P<word>[^\W\d_]{3,})"
_ZONE = r"(?:[ _]?(?:UTC|GMT)[+-]\d\d?(?::?[034][05])?|\+\d\d(?:[:_]?[034][05])?|Z)"
_AM_PM = r"[ _-]?[ap]\.?m(?![a-z])"
_CLOCK = (
    r"(?![-_ ](?:(?:18|19|20)\d\d[-_.]?\d\d[-_.]?\d\d|\d\d?\.\d\d?\.\d{4})(?!\d))"
    r"(?P<joint>[T _-]?|[ _]at[ _]|, | - |__)(?:"
    r"(?P<padded>\d\d[-_:h]?\d\d(?:[-_:m]?\d\d)?)(?:\.\d+)?"
    r"|(?<!\d)(?P<loose>\d\d?[:h]\d\d(?:[:m]\d\d)?|\d\d?\.\d\d\.\d\d|\d-\d\d-\d\d|\d\d\.\d\d(?![a-y])"
    rf"|\d\d?[-_.]?\d\d(?={_AM_PM})|\d\d?(?= ?[ap]m(?![a-z])))"
    rf")(?P<half>{_AM_PM})?(?P<zone>{_ZONE}|(?<=\d\d[:\d]\d\d)-(?:0[1-9]|1[0-2]):?[03]0)?"
)
"""A time of day after a date; a second date does not match."""


def _compile_patterns(*texts: str) -> tuple[re.Pattern[str], ...]:
    """Compile patterns of dates with optional times. The time is a lookahead, because it may be another date."""
    return tuple(re.compile(rf"(?<!\d){text}(?=(?P<clock>{_CLOCK})?(?!\d))", re.IGNORECASE) for text in texts)


_SPELLINGS = (
    _compile_patterns(
        rf"{_YEAR}(?P<month>\d\d)(?P<day>\d\d)",
        rf"{_YEAR}(?P<mark>[-_. /])(?P<month>\d\d?)(?P=mark)(?P<day>\d\d?)",
    ),
    _compile_patterns(
        rf"(?P<day>\d\d?)\.?[-_ ]?{_WORD}\.?[-_ ]?{_YEAR}(?!\d)",
        rf"(?P<year>\d\d){_WORD}(?P<day>\d\d)(?=\d{{6}}(?!\d))",  # 21JUL01101530, as Maxar names WorldView
        rf"{_YEAR}[-_. ]?{_WORD}[-_. ]?(?P<day>\d\d?)(?!\d)",
        rf"(?<![a-z])(?P<day>\d\d){_WORD}(?P<year>\d\d)(?![a-z\d])",  # 02Jan18
    ),
    _compile_patterns(
        rf"(?P<a>\d\d?)(?P<mark>[-_. /])(?P<b>\d\d?)(?P=mark){_YEAR}(?!\d)",
        rf"(?P<a>\d\d)(?P<mark>)(?P<b>\d\d){_YEAR}(?!\d)",
    ),
)
"""Groups of spellings that other numbers hardly imitate. Of two that fit the same characters, the first counts."""
_DAY_OF_YEAR = _compile_patterns(rf"{_YEAR}[-_.]?(?P<ordinal>\d{{3}})(?!\d)")
_SIX_DIGITS = _compile_patterns(r"(?P<a>\d\d)(?P<mark>[-_.]?)(?P<b>\d\d)(?P=mark)(?P<c>\d\d)(?!\d)")
"""These two may be tiles or paths and rows, so they count only in a name without another date."""
_PRODUCT_IDS = {
    r"(L[12]\w\w_\d{6}_\d{8}|_R\d{3}_T\w{5}|_1S[SD][HV]_\w{15})_\d{8}(?:T\d{6})?": r"\1",
    r"AST\w*?_00\d(\d{4})(\d{4})(\d{6})(?:_\d{14})?(?!\d)": r"\2\1T\3",
}
"""The ids of Landsat, Sentinel and ASTER, and what is left without the time of processing, or of the scene's end."""
_ANY_YEAR = r"(?<!\d)(?:18|19|20)\d\d(?:[-_.](?:0[1-9]|1[0-2]))?(?!\d)"
_FIRST_IMAGE_NS = (1850 - 1970) * 365 * DAY_NS
_FIRST_TWO_DIGIT_YEAR = 1951
"""Six digits alone are not read as an earlier year: 210731 would otherwise be a day of 1931, too."""


Mention = list[Span]
"""The readings of one date in a name."""


def read_name(
    names: Sequence[str], what: str, fix: str, error_class: type[OgiveError], *, periods: bool = False
) -> datetime | None:
    """Return the date of the first of some names that has one, such as a file and its folders; else None.

    With `periods`, a year or a month alone is a date too: a `MidPeriod`, unless a later name has a day within it.

    Raises
    ------
    OgiveError
        The name has several readings, lies in the future, or has only a year.

    Examples
    --------
    >>> print(read_name(["LC08_L1TP_063018_20160718_20200906_02_T1"], "file", "", OgiveError).date())
    2016-07-18
    >>> read_name(["dem_2015", "2023-01-05"], "file", "", OgiveError, periods=True)
    Traceback (most recent call last):
        ...
    ogive.errors.OgiveError: file: its name has a date, which can be read as 2015 or 2023-01-05...
    """
    period = None
    for name in names:
        days = readings(name)
        texts = [str(day.date()) for day in days]
        if period and days and abs((days[0] - period).days) > period.days / 2 + 1:
            texts.insert(0, format_date(period))
        if len(texts) > 1:
            raise error_class(what, rule=f"its name has a date, which can be read as {' or '.join(texts)}", fix=fix)
        if days:
            return days[0]
        if future := _find_mentions(name, _SPELLINGS, is_future=True):
            value = future[0][0].to_datetime().date()
            raise error_class(what, rule="its name has a date in the future", value=value, fix=fix)
        period = period or (find_period(name) if periods else None)
    year = re.search(_ANY_YEAR, names[0])
    if year and not (periods and find_period(names[0])):
        raise error_class(what, rule="needs the day on which it was taken", value=f"only {year[0]}", fix=fix)
    return period


def readings(name: str) -> list[datetime]:
    """Return the day on which all dates in a name agree, or else every day that they may mean.

    Returns
    -------
    list of datetime
        In UTC, one for each day; a `Day` where the name has no time.

    Examples
    --------
    >>> [str(date) for name in ("S2_20210701T101559", "rhone 14.07.2021 8.30 PM") for date in readings(name)]
    ['2021-07-01 10:15:59+00:00', '2021-07-14 20:30:00+00:00']
    >>> [str(date.date()) for name in ("01.07.2021", "2021182", "01-07-2021", "dem") for date in readings(name)]
    ['2021-07-01', '2021-07-01', '2021-07-01', '2021-01-07']
    """
    return [span.to_datetime() for span in _read_days(name, is_whole=False)]


def parse_name_date(text: str) -> Span | None:
    """Parse a text that is only a date as in file names (25072021, 21JUL01101530); None unless it is unambiguous."""
    spans = _read_days(text, is_whole=True) if re.fullmatch(r"[\w-]+", text) else []
    return spans[0] if len(spans) == 1 else None


def list_dates(name: str) -> list[np.datetime64]:
    """Return the dates in the name of a pair, each once and in their order; none if any is ambiguous.

    Their times of day count if all have one.

    Examples
    --------
    >>> for name in ("20180304-20180405_vx", "L8_001_005_032_2015_138_2015_170_v1.1", "GL_01Dec14_31Dec14_vx_v05.0"):
    ...     print(*list_dates(name))
    2018-03-04 2018-04-05
    2015-05-18 2015-06-19
    2014-12-01 2014-12-31
    """
    mentions = _find_mentions(name, _SPELLINGS) or _find_mentions(name, [_DAY_OF_YEAR])
    if any(len(mention) > 1 for mention in mentions):
        return []
    starts = np.array([span.start for (span,) in mentions], "M8[ns]")
    days = starts.astype("M8[D]")
    if any(span.start != span.end for (span,) in mentions):
        return list(dict.fromkeys(days))
    firsts = np.sort(np.unique(days if len(set(starts)) > 2 else starts, return_index=True)[1])
    return list(starts[firsts].astype("M8[s]"))


def _read_days(name: str, *, is_whole: bool) -> list[Span]:
    found = (_find_mentions(name, groups, is_whole=is_whole) for groups in (_SPELLINGS, [_DAY_OF_YEAR], [_SIX_DIGITS]))
    mentions = next(filter(None, found), [])
    by_day: dict[int, list[Span]] = {}
    for span in (span for mention in mentions for span in mention):
        by_day.setdefault(span.start // DAY_NS, []).append(span)
    agreed = {day: spans for day, spans in by_day.items() if len(spans) == len(mentions)}
    return [_join_times(spans) for spans in (agreed or by_day).values()]


def _find_mentions(
    name: str, groups: Sequence[Sequence[re.Pattern[str]]], *, is_whole: bool = False, is_future: bool = False
) -> list[Mention]:
    """Return the dates in a name in their order: those up to tomorrow, or else those beyond."""
    for pattern, acquisition in _PRODUCT_IDS.items():
        name = re.sub(pattern, acquisition, name)
    tomorrow = time.time_ns() + DAY_NS
    mentions: dict[tuple[int, int], Mention] = {}
    for match in (match for patterns in groups for pattern in patterns for match in pattern.finditer(name)):
        clock_ns = _time_of_day(match)
        if is_whole and (match["zone"] or name != match[0] + ("" if clock_ns is None else match["clock"])):
            continue
        days = [day for day in dict.fromkeys(_candidate_days(match)) if day is not None and day >= _FIRST_IMAGE_NS]
        days = [day for day in days if (day > tomorrow) == is_future]
        if days and not any(start < match.end() and match.start() < end for start, end in mentions):
            start, end = (0, DAY_NS) if clock_ns is None else (clock_ns, clock_ns)
            mentions[match.span()] = [Span(day + start, day + end) for day in days]
    return [mentions[place] for place in sorted(mentions)]


def _join_times(spans: list[Span]) -> Span:
    """Return the first of a day's times as an instant; 00:00 to 23:59 means a day without a time."""
    times = [span.start for span in spans if span.start == span.end]
    if times and max(times) - min(times) < DAY_NS - 60 * SECOND_NS:
        return Span(min(times), min(times))
    day = spans[0].start // DAY_NS * DAY_NS
    return Span(day, day + DAY_NS)


def _candidate_days(match: re.Match[str]) -> Iterator[int | None]:
    parts = match.groupdict()
    if "ordinal" in parts:
        span = read_unambiguous(f"{parts['year']}-{parts['ordinal']}")
        yield span.start if span else None
    elif "c" in parts:
        a, b, c = match.group("a", "b", "c")
        if a != "00" or parts["mark"]:  # else the counter of a camera: frame_000123
            orders = ((full_year(year), int(month), int(day)) for year, month, day in ((a, b, c), (c, b, a), (c, a, b)))
            yield from (midnight(*order) for order in orders if order[0] >= _FIRST_TWO_DIGIT_YEAR)
    elif "a" in parts:
        year, first, second = (int(parts[name]) for name in ("year", "a", "b"))
        yield midnight(year, second, first)
        # With points the day comes first wherever this spelling is used.
        if parts["mark"] != "." or second > 12:
            yield midnight(year, first, second)
    else:
        month = parse_month(parts["word"]) if "word" in parts else int(parts["month"])
        yield midnight(full_year(parts["year"]), month, int(parts["day"]))
        # In capitals, as Maxar writes it, the year may come first.
        if match[0].isupper() and match.start("day") < match.start("year") and len(parts["year"]) == 2:
            yield midnight(full_year(parts["day"]), month, int(parts["year"]))


def _time_of_day(match: re.Match[str]) -> int | None:
    """Parse the time after a date, in UTC [ns since midnight]. Digits after the seconds may number parts of a file."""
    digits = match["padded"] or match["loose"]
    if not digits:
        return None
    parts = re.findall(r"\d\d?", digits.zfill(4) if len(digits) == 3 else digits)
    am_pm, zone = (re.sub("[ _]", "", match[name] or "") for name in ("half", "zone"))
    # 14.07.2021_0001 is the first picture of that day.
    if "month" not in match.re.groupindex and re.fullmatch(r"00\d+", digits):
        return None
    # 0830-0900 and 08:30-09:00 are the start and the end of a flight.
    if zone.startswith("-") and not (len(parts) == 3 and match["joint"].upper() == "T"):
        zone = ""
    clock = ":".join([*parts, "00", "00"][:3]) + am_pm.lstrip("-")
    clock_ns = read_clock(clock + zone, "T")
    return None if int(parts[0]) > 23 else read_clock(clock, "T") if clock_ns is None else clock_ns
