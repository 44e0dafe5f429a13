"""Columns of dates and of times of day in tables."""

import logging
import re
from collections.abc import Sequence
from datetime import datetime
from itertools import takewhile
from typing import NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError
from .._dates import (
    EARLIEST_NS,
    FIX,
    FIX_TIME,
    LATEST_NS,
    MID_MONTH,
    Dates,
    Span,
    heading_offset,
    parse_name_date,
    parse_period,
    read_clock,
    read_together,
    tidy,
)
from .numbers import cell_texts

log = logging.getLogger("ogive")

DAY = np.timedelta64(1, "D")
_ISO_UTC = re.compile(r"(?:1[7-9]|2[01])\d\d-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?(?:Z|\+00:00)?)?")
"""ISO 8601 in UTC, which pandas reads faster and with the same result."""


class Spans(NamedTuple):
    """The year, month, day or instant that each row names, as datetime64[ns] in UTC; NaT where it names none."""

    start: Dates
    end: Dates

    def format(self, row: int) -> str:
        """Write the year, month or day of a row in ISO 8601."""
        days = (self.end[row] - self.start[row]) / DAY
        return str(self.start[row].astype("M8[Y]" if days > 31 else "M8[M]" if days > 1 else "M8[D]"))

    def to_datetimes(self) -> list[datetime | None]:
        """Return the date of each row for a raster: a `MidPeriod` for a year or a month, a `Day` without a time."""
        return [
            None if np.isnat(start) else parse_period(self.format(row)) or Span(int(start), int(end)).to_datetime()
            for row, (start, end) in enumerate(zip(*self, strict=True))
        ]

    def to_dates(self, what: str) -> Dates:
        """Return one date for each row. A year or a month stands for its middle, with a warning."""
        days = (self.end - self.start) / DAY
        if count := (days > 1).sum():
            log.warning("%s: %d rows name no day, and get the middle of their year or month", what, count)
        return self.start + np.select([days > 31, days > 1], [days // 2, MID_MONTH - 1]).astype(int) * DAY


def parse_date_columns(
    columns: Sequence[pd.Series], headings: Sequence[str], what: str, error_class: type[OgiveError]
) -> list[Spans]:
    """Parse columns of dates.

    Parameters
    ----------
    columns : sequence of pd.Series
        All date columns of a table: the order of day and month that one of them reveals applies to all.
    headings : sequence of str
        Their headings: they may hold "(dd.mm.yyyy)", "decimal year", "MJD" or "UTC+2".
    what : str
        The columns, for the error.
    error_class : type
        The class of the error.

    Raises
    ------
    OgiveError
        An entry is not a date, or is ambiguous and the other entries do not resolve it.

    Examples
    --------
    >>> def days(*dates, note=""):
    ...     (column,) = parse_date_columns([pd.Series(dates)], [note], "date", OgiveError)
    ...     return column.start.astype("M8[D]").astype(str).tolist()
    >>> days("2021-06-03", "3 Jun 2021", "20210603", "44350", "Jun 3, 2021 14:05")
    ['2021-06-03', '2021-06-03', '2021-06-03', '2021-06-03', '2021-06-03']
    >>> days(2018.0, 2018.5), days("03/06/2021", "14/09/2021"), days("03/06/2021", note="mm/dd/yyyy")
    (['2018-01-01', '2018-07-02'], ['2021-06-03', '2021-09-14'], ['2021-03-06'])
    >>> days("03/06/2021")
    Traceback (most recent call last):
        ...
    ogive.errors.OgiveError: date: may be 2021-06-03 or 2021-03-06 (found '03/06/2021'). Fix: write dates as ...
    """
    texts = [None if pd.api.types.is_datetime64_any_dtype(column) else _date_texts(column) for column in columns]
    codes, unique_texts = pd.factorize(np.array([text for cells in texts for text in cells or ()], object))
    bounds = _parse_texts(unique_texts, " ".join(headings), what, error_class)[codes]
    parts = np.split(bounds, np.cumsum([len(cells or ()) for cells in texts]))
    return [
        _convert_stamps(column) if cells is None else Spans(*part.T)
        for column, cells, part in zip(columns, texts, parts, strict=False)
    ]


def _convert_stamps(column: pd.Series) -> Spans:
    """Convert a column that has a type of dates; midnight stands for its day."""
    stamps = np.asarray(pd.to_datetime(column, utc=True).dt.tz_localize(None), "M8[ns]")
    return Spans(stamps, stamps + (stamps == stamps.astype("M8[D]")) * DAY)


def _parse_texts(texts: NDArray[np.object_], heading: str, what: str, error_class: type[OgiveError]) -> Dates:
    """Return the start and the end of each text, (texts, 2)."""
    is_iso = np.array([bool(_ISO_UTC.fullmatch(text)) for text in texts], bool) & (not heading_offset(heading))
    parsed = pd.to_datetime(np.where(is_iso, texts, ""), errors="coerce", format="ISO8601", utc=True)
    bounds = np.stack(_convert_stamps(pd.Series(parsed)), axis=1)
    others = np.isnat(bounds[:, 0]) & (texts != "")
    spans = read_together(texts[others].tolist(), heading, what, error_class)
    spans = [span or parse_name_date(text) for text, span in zip(texts[others], spans, strict=True)]
    for text, span in zip(texts[others], spans, strict=True):
        if span is None or span.start < EARLIEST_NS or span.end > LATEST_NS:
            raise error_class(what, rule="must hold dates", value=repr(text), fix=FIX_TIME if ":" in text else FIX)
    bounds[others] = np.array(spans, "i8").reshape(-1, 2).view("M8[ns]")
    return bounds


def refuse_future(dates: Dates, what: str, fix: str, error_class: type[OgiveError]) -> None:
    """Refuse dates of measurements after tomorrow."""
    if (is_future := dates > np.datetime64("now") + DAY).any():
        raise error_class(what, rule="has a date in the future", value=dates[is_future][0].astype("M8[D]"), fix=fix)


def parse_times_of_day(column: pd.Series, heading: str = "") -> NDArray[np.timedelta64] | None:
    """Parse times of day, "12:30" or Excel's 0.52, to the time since midnight UTC; None for any other column.

    Examples
    --------
    >>> (parse_times_of_day(pd.Series(["12:30", "6:00 pm"])) / np.timedelta64(1, "h")).tolist()
    [12.5, 18.0]
    >>> parse_times_of_day(pd.Series(["2021-06-03"])) is None
    True
    """
    texts = pd.Series([text or "0:00" for text in cell_texts(column)], dtype=object)
    offset = heading_offset(heading)
    clocks = list(takewhile(lambda clock: clock is not None, (read_clock(tidy(text), "", offset) for text in texts)))
    if len(clocks) == len(texts):
        return np.array(clocks, "i8").view("m8[ns]")
    fractions = pd.to_numeric(texts.replace("0:00", "0").str.replace(",", "."), errors="coerce")
    if fractions.between(0, 1, inclusive="left").all():
        return np.asarray((fractions * 86400e3).round(), "m8[ms]").astype("m8[ns]") - np.timedelta64(offset, "ns")
    return None


def _date_texts(column: pd.Series) -> list[str]:
    """Return the cells as text, "" where empty; integers in a column of floats lose their ".0"."""
    codes, cells = pd.factorize(column)
    are_integers = pd.api.types.is_float_dtype(column) and not (cells % 1).any()
    texts = [text.removesuffix(".0") if are_integers else text for text in cell_texts(cells)]
    return list(np.array([*texts, ""], object)[codes])
