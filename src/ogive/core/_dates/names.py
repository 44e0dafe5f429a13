"""Dates within names of files, where other words and numbers stand beside them."""

import re
import time
from collections.abc import Iterator
from datetime import datetime

from .spellings import DAY, SECOND, Span, full_year, midnight, month_named, read_clear, read_clock

_YEAR = r"(?P<year>(?:18|19|20)\d\d)"
_WORD = r"(?P<word>[^\W\d_]{3,})"
_ZONE = r"(?:[ _]?(?:UTC|GMT)[+-]\d\d?(?::?[034][05])?|\+\d\d(?:[:_]?[034][05])?|Z)"
_HALF = r"[ _-]?[ap]\.?m(?![a-z])"
_CLOCK = (
    r"(?![-_ ](?:(?:18|19|20)\d\d[-_.]?\d\d[-_.]?\d\d|\d\d?\.\d\d?\.\d{4})(?!\d))"
    r"(?P<joint>[T _-]?|[ _]at[ _]|, | - |__)(?:"
    r"(?P<padded>\d\d[-_:h]?\d\d(?:[-_:m]?\d\d)?)(?:\.\d+)?"
    r"|(?<!\d)(?P<loose>\d\d?[:h]\d\d(?:[:m]\d\d)?|\d\d?\.\d\d\.\d\d|\d-\d\d-\d\d|\d\d\.\d\d(?![a-y])"
    rf"|\d\d?[-_.]?\d\d(?={_HALF})|\d\d?(?= ?[ap]m(?![a-z])))"
    rf")(?P<half>{_HALF})?(?P<zone>{_ZONE}|(?<=\d\d[:\d]\d\d)-(?:0[1-9]|1[0-2]):?[03]0)?"
)
"""A time of day after a date; a second date is none."""


def _patterns(*texts: str) -> tuple[re.Pattern[str], ...]:
    """Dates and the times after them. The search goes on after the date: what seems a time may be another date."""
    return tuple(re.compile(rf"(?<!\d){text}(?=(?P<clock>{_CLOCK})?(?!\d))", re.IGNORECASE) for text in texts)


_SPELLINGS = (
    _patterns(
        rf"{_YEAR}(?P<month>\d\d)(?P<day>\d\d)",
        rf"{_YEAR}(?P<mark>[-_. /])(?P<month>\d\d?)(?P=mark)(?P<day>\d\d?)",
    ),
    _patterns(
        rf"(?P<day>\d\d?)\.?[-_ ]?{_WORD}\.?[-_ ]?{_YEAR}(?!\d)",
        rf"(?P<year>\d\d){_WORD}(?P<day>\d\d)(?=\d{{6}}(?!\d))",  # 21JUL01101530, as Maxar names WorldView
        rf"{_YEAR}[-_. ]?{_WORD}[-_. ]?(?P<day>\d\d?)(?!\d)",
    ),
    _patterns(
        rf"(?P<a>\d\d?)(?P<mark>[-_. /])(?P<b>\d\d?)(?P=mark){_YEAR}(?!\d)",
        rf"(?P<a>\d\d)(?P<mark>)(?P<b>\d\d){_YEAR}(?!\d)",
    ),
    _patterns(rf"{_YEAR}[-_.]?(?P<ordinal>\d{{3}})(?!\d)"),
    _patterns(r"(?P<a>\d\d)(?P<mark>[-_.]?)(?P<b>\d\d)(?P=mark)(?P<c>\d\d)(?!\d)"),
)
"""Groups of spellings, the surest first."""
_FIRST_IMAGE = (1850 - 1970) * 365 * DAY
_FIRST_SHORT = 1951
"""Six digits alone are not read as an earlier year: 210731 would else be a day of 1931, too."""


def readings(name: str) -> list[datetime]:
    """What a name may mean as the date of an image, by the surest of the usual spellings that it has.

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
    return [span.to_datetime() for span in _spans(name, whole=False)]


def whole_reading(text: str) -> Span | None:
    """The one reading of a text that is a date as names have them, and nothing else: 25072021, 21JUL01101530."""
    found = _spans(text, whole=True) if re.fullmatch(r"[\w-]+", text) else []
    return found[0] if len(found) == 1 else None


def _spans(name: str, *, whole: bool) -> list[Span]:
    latest = time.time_ns() + DAY
    for patterns in _SPELLINGS:
        by_day: dict[int, list[int]] = {}
        for match in (match for pattern in patterns for match in pattern.finditer(name)):
            since = _clock(match)
            if whole and (match["zone"] or name != match[0] + ("" if since is None else match["clock"])):
                continue
            for day in _days(match):
                if day is not None and _FIRST_IMAGE <= day <= latest:
                    by_day.setdefault(day, []).extend([] if since is None else [since])
        if by_day:
            return [_recording(day, times) for day, times in by_day.items()]
    return []


def _recording(day: int, times: list[int]) -> Span:
    """Start and end of a recording are one instant, the first; from 00:00 to 23:59 is a day without a time."""
    if not times or max(times) - min(times) >= DAY - 60 * SECOND:
        return Span(day, day + DAY)
    return Span(day + min(times), day + min(times))


def _days(match: re.Match[str]) -> Iterator[int | None]:
    parts = match.groupdict()
    if "ordinal" in parts:
        span = read_clear(f"{parts['year']}-{parts['ordinal']}")
        yield span.start if span else None
    elif "c" in parts:
        a, b, c = match.group("a", "b", "c")
        if a != "00" or parts["mark"]:  # else the counter of a camera: frame_000123
            orders = ((full_year(year), int(month), int(day)) for year, month, day in ((a, b, c), (c, b, a), (c, a, b)))
            yield from (midnight(*order) for order in orders if order[0] >= _FIRST_SHORT)
    elif "a" in parts:
        year, first, second = (int(parts[name]) for name in ("year", "a", "b"))
        yield midnight(year, second, first)
        # With points the day comes first wherever people write so.
        if parts["mark"] != "." or second > 12:
            yield midnight(year, first, second)
    else:
        month = month_named(parts["word"]) if "word" in parts else int(parts["month"])
        yield midnight(full_year(parts["year"]), month, int(parts["day"]))


def _clock(match: re.Match[str]) -> int | None:
    """The time that follows a date, in UTC [ns since midnight]. Digits after the seconds may number parts of a file."""
    digits = match["padded"] or match["loose"]
    if not digits:
        return None
    parts = re.findall(r"\d\d?", digits.zfill(4) if len(digits) == 3 else digits)
    half, zone = (re.sub("[ _]", "", match[name] or "") for name in ("half", "zone"))
    # 14.07.2021_0001 is the first picture of that day.
    if "month" not in match.re.groupindex and re.fullmatch(r"00\d+", digits):
        return None
    # 0830-0900 and 08:30-09:00 are the start and the end of a flight.
    if zone.startswith("-") and not (len(parts) == 3 and match["joint"].upper() == "T"):
        zone = ""
    clock = ":".join([*parts, "00", "00"][:3]) + half.lstrip("-")
    since = read_clock(clock + zone, "T")
    return None if int(parts[0]) > 23 else read_clock(clock, "T") if since is None else since
