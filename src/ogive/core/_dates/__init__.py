"""The date parser for table cells, tags, arguments, run files and file names.

A text is parsed completely or refused; an ambiguous one is refused too. Times are converted to UTC; those without a
zone are taken as UTC. A number is a year or a day (2017, 20170601), never a count of nanoseconds.
"""

from .names import list_dates as list_dates
from .names import parse_name_date as parse_name_date
from .names import read_name as read_name
from .names import readings as readings
from .periods import MID_MONTH as MID_MONTH
from .periods import MidPeriod as MidPeriod
from .periods import find_period as find_period
from .periods import format_date as format_date
from .periods import parse_period as parse_period
from .spellings import DAY_NS as DAY_NS
from .spellings import Day as Day
from .spellings import Span as Span
from .spellings import full_year as full_year
from .spellings import has_time as has_time
from .spellings import heading_offset as heading_offset
from .spellings import midnight as midnight
from .spellings import parse_month as parse_month
from .spellings import read_clock as read_clock
from .spellings import read_days_of_year as read_days_of_year
from .spellings import tidy as tidy
from .together import FIX as FIX
from .together import FIX_TIME as FIX_TIME
from .together import is_date_text as is_date_text
from .together import read_together as read_together
from .values import EARLIEST_NS as EARLIEST_NS
from .values import LATEST_NS as LATEST_NS
from .values import Dates as Dates
from .values import as_timestamps as as_timestamps
from .values import parse_datetime as parse_datetime
from .values import parse_duration as parse_duration
from .values import parse_span as parse_span
from .values import parse_spans as parse_spans
from .values import parse_timestamp as parse_timestamp
from .values import parse_timestamps as parse_timestamps
from .values import split_period as split_period
