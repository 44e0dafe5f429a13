"""Dates that name only a year or a month, as those of old maps do."""

import re
from datetime import UTC, datetime, timedelta
from typing import ClassVar

from .spellings import has_time

MID_MONTH = 16
"""The day that stands for its month."""
_PERIOD = re.compile(r"(\d{4})(?:-(0[1-9]|1[0-2]))?")
_YEAR_IN_NAME = re.compile(r"(?<!\d)(?:18|19|20)\d\d(?:-\d\d)?(?!\d)")
_NO_YEAR = re.compile(
    r"(?<![a-z])(?:egm|[ie]trf|etrs|evrf|wgs|nad(?:[-_]?83)?|navd|ngvd|cgvd|sirgas|nz[gv]d|nztm|gda|dhhn|nn|rh|isn|epsg"
    r"|tile)[-_ (]?\d{4}|ch1903|\d{4}(?:c?m|ft|px)(?![a-z])|\d+x\d+",
    re.IGNORECASE,
)
"""Reference frames, numbers of tiles, and sizes."""


class MidPeriod(datetime):
    """The middle of a period, which stands for an unknown day in it."""

    days: ClassVar[float]
    """The length of the period."""


class _MidYear(MidPeriod):
    days = 365.25


class _MidMonth(MidPeriod):
    days = 365.25 / 12


def parse_period(text: str) -> MidPeriod | None:
    """Return the middle of a year or a month, if it is between 1850 and tomorrow; None for any other text.

    Examples
    --------
    >>> print(parse_period("1954").date(), parse_period("1954-03").date(), parse_period("1954-03-01"))
    1954-07-02 1954-03-16 None
    """
    match = _PERIOD.fullmatch(text.strip())
    if not match or (year := int(match[1])) < 1850:
        return None
    middle = _MidMonth(year, int(match[2]), MID_MONTH, tzinfo=UTC) if match[2] else _MidYear(year, 7, 2, tzinfo=UTC)
    return middle if middle <= datetime.now(UTC) + timedelta(days=1) else None


def find_period(name: str) -> MidPeriod | None:
    """Return the middle of the only year or month in a name; None if it has none, or several."""
    texts = set(_YEAR_IN_NAME.findall(_NO_YEAR.sub(" ", name)))
    if len(texts) != 1:
        return None
    (text,) = texts
    # "2011-12" may be two years, and so may "2003-09".
    return None if text[5:] > text[2:4] else parse_period(text)


def format_date(when: datetime) -> str:
    """Write a date in ISO 8601, and the middle of a year or a month as that year or month."""
    if isinstance(when, MidPeriod):
        return f"{when:%Y}" if isinstance(when, _MidYear) else f"{when:%Y-%m}"
    return (when if has_time(when) else when.date()).isoformat()
