"""Dates within file names, among other words and numbers."""

import re
import time
from collections.abc import Iterator
from datetime import datetime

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
    ),
    _compile_patterns(
        rf"(?P<a>\d\d?)(?P<mark>[-_. /])(?P<b>\d\d?)(?P=mark){_YEAR}(?!\d)",
        rf"(?P<a>\d\d)(?P<mark>)(?P<b>\d\d){_YEAR}(?!\d)",
    ),
    _compile_patterns(rf"{_YEAR}[-_.]?(?P<ordinal>\d{{3}})(?!\d)"),
    _compile_patterns(r"(?P<a>\d\d)(?P<mark>[-_.]?)(?P<b>\d\d)(?P=mark)(?P<c>\d\d)(?!\d)"),
)
"""Groups of spellings, the most reliable first."""
_FIRST_IMAGE_NS = (1850 - 1970) * 365 * DAY_NS
_FIRST_TWO_DIGIT_YEAR = 1951
"""Six digits alone are not read as an earlier year: 210731 would otherwise be a day of 1931, too."""


def readings(name: str) -> list[datetime]:
    """Return the dates that the name of an image may mean, by the most reliable spelling that it contains.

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
    return [span.to_datetime() for span in _find_spans(name, full_match=False)]


def parse_name_date(text: str) -> Span | None:
    """Parse a text that is only a date as in file names (25072021, 21JUL01101530); None unless it is unambiguous."""
    spans = _find_spans(text, full_match=True) if re.fullmatch(r"[\w-]+", text) else []
    return spans[0] if len(spans) == 1 else None


def _find_spans(name: str, *, full_match: bool) -> list[Span]:
    latest = time.time_ns() + DAY_NS
    for patterns in _SPELLINGS:
        by_day: dict[int, list[int]] = {}
        for match in (match for pattern in patterns for match in pattern.finditer(name)):
            clock_ns = _time_of_day(match)
            if full_match and (match["zone"] or name != match[0] + ("" if clock_ns is None else match["clock"])):
                continue
            for day in _candidate_days(match):
                if day is not None and _FIRST_IMAGE_NS <= day <= latest:
                    by_day.setdefault(day, []).extend([] if clock_ns is None else [clock_ns])
        if by_day:
            return [_recording_span(day, times) for day, times in by_day.items()]
    return []


def _recording_span(day: int, times: list[int]) -> Span:
    """Return the first of a recording's times as an instant; 00:00 to 23:59 means a day without a time."""
    if not times or max(times) - min(times) >= DAY_NS - 60 * SECOND_NS:
        return Span(day, day + DAY_NS)
    return Span(day + min(times), day + min(times))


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
