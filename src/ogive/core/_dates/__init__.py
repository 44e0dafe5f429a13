"""The date parser for table cells, tags, arguments, run files and file names.

A text is parsed completely or refused; an ambiguous one is refused too. Times are converted to UTC; those without a
zone are taken as UTC. A number is a year or a day (2017, 20170601), never a count of nanoseconds.
"""

from .names import parse_name_date, readings
from .spellings import (
    DAY_NS,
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
from .together import FIX, FIX_TIME, is_date_text, read_together
from .values import (
    EARLIEST_NS,
    LATEST_NS,
    Dates,
    as_timestamps,
    parse_datetime,
    parse_duration,
    parse_span,
    parse_spans,
    parse_timestamp,
    parse_timestamps,
    split_period,
)

__all__ = [
    "DAY_NS",
    "EARLIEST_NS",
    "FIX",
    "FIX_TIME",
    "LATEST_NS",
    "Dates",
    "Day",
    "Span",
    "as_timestamps",
    "full_year",
    "has_time",
    "heading_offset",
    "is_date_text",
    "midnight",
    "parse_datetime",
    "parse_duration",
    "parse_name_date",
    "parse_span",
    "parse_spans",
    "parse_timestamp",
    "parse_timestamps",
    "read_clock",
    "read_days_of_year",
    "read_together",
    "readings",
    "split_period",
    "tidy",
]
