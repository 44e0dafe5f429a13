"""The date parser for table cells, tags, arguments, run files and file names.

A text is parsed completely or refused; an ambiguous one is refused too. Times are converted to UTC; those without a
zone are taken as UTC. A number is a year or a day (2017, 20170601), never a count of nanoseconds.
"""

from .names import readings, whole_reading
from .spellings import (
    DAY,
    Day,
    Span,
    full_year,
    has_time,
    heading_offset,
    midnight,
    read_clock,
    read_days_of_year,
    tidy,
)
from .together import FIX, FIX_TIME, is_spelled, read_together
from .values import EARLIEST_NS, LATEST_NS, Dates, as_stamps, duration, moment, span, spans, split_period, stamp, stamps

__all__ = [
    "DAY",
    "EARLIEST_NS",
    "FIX",
    "FIX_TIME",
    "LATEST_NS",
    "Dates",
    "Day",
    "Span",
    "as_stamps",
    "duration",
    "full_year",
    "has_time",
    "heading_offset",
    "is_spelled",
    "midnight",
    "moment",
    "read_clock",
    "read_days_of_year",
    "read_together",
    "readings",
    "span",
    "spans",
    "split_period",
    "stamp",
    "stamps",
    "tidy",
    "whole_reading",
]
