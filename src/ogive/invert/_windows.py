"""Windows of a series: from an offset, from edges, or one by one. Dates without a time zone are UTC."""

import re
import textwrap
import warnings
from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from pandas.tseries.offsets import BaseOffset

from .._advice import advise
from ..core._dates import as_timestamps, midnight, parse_timestamp, parse_timestamps, read_days_of_year
from ..core._inputs.arguments import accepts_text
from ..core._velocity.period import read_period
from ..errors import ParameterError
from ._pairs import read_pair_fields

Every = str | Sequence[Any] | NDArray[Any]
"""The argument `every`: a pandas offset, the edges of contiguous windows, or the start and the end of each window."""

NO_WINDOW_FIX = "use shorter time windows, or another span"
_EVERY_FIX = advise(
    "use 'month', 'year', a pandas offset such as '30D', a list of dates, an array (W, 2) of starts and ends",
    "{ogive.season(...)}",
)
_MONTHS = ("JAN", "FEB", "MAR", "APR", "MAY", "JUN", "JUL", "AUG", "SEP", "OCT", "NOV", "DEC")
_CALENDAR_OFFSETS = {
    **dict.fromkeys(("Y", "YE", "A", "YEAR", "YEARS"), "YS"),
    **dict.fromkeys(("Q", "QE", "QUARTER", "QUARTERS"), "QS"),
    **dict.fromkeys(("M", "ME", "MONTH", "MONTHS"), "MS"),
    **dict.fromkeys(("SM", "SME"), "SMS"),
    **dict.fromkeys(("W", "WEEK", "WEEKS"), "W-MON"),
    **dict.fromkeys(("D", "DAY", "DAYS"), "D"),
}
"""The pandas offset of the first day of each named calendar period. pandas reads most names as the last day."""


def windows(
    t1: NDArray[np.datetime64],
    t2: NDArray[np.datetime64],
    *,
    every: Every,
    length: str | None = None,
    start: Any = None,
    end: Any = None,
) -> NDArray[np.datetime64]:
    """Make the whole windows within the span of the pairs: (windows, 2) datetime64[ns].

    `invert` adds the windows at both ends that the images cover in part.

    Parameters
    ----------
    t1, t2 : (N,) datetime64
        Acquisition times of the pairs.
    every : str, sequence of dates, or (windows, 2) array of dates
        Step from window to window, see `parse_step`; the edges of contiguous windows; or start and end of each.
    length : str, optional
        Length of the windows, where `every` is an offset; default the step, so that they are contiguous.
    start, end : date, optional
        First and last edge; default the whole days around the first and the last image.

    Raises
    ------
    ParameterError
        `every` or `length` is not an offset, dates do not increase, or no window fits.

    Examples
    --------
    >>> t1, t2 = np.array(["2020-01-01T10:20"], "M8[ns]"), np.array(["2020-03-05T10:20"], "M8[ns]")
    >>> windows(t1, t2, every="MS").astype("M8[D]").tolist()
    [[datetime.date(2020, 1, 1), datetime.date(2020, 2, 1)], [datetime.date(2020, 2, 1), datetime.date(2020, 3, 1)]]
    >>> windows(t1, t2, every="5D", length="30D").shape
    (8, 2)
    """
    first, last = read_span(t1, t2, start, end)
    if isinstance(every, str):
        bounds = touching_windows(first, last, every, length)
        bounds = bounds[(bounds[:, 0] >= first.to_datetime64()) & (bounds[:, 1] <= last.to_datetime64())]
    else:
        bounds = _make_checked(lambda: _windows_from_dates(every, length), every, length)
    if not len(bounds):
        raise no_window_fits(first, last, every, length)
    return bounds


def read_span(
    t1: NDArray[np.datetime64], t2: NDArray[np.datetime64], start: Any, end: Any
) -> tuple[pd.Timestamp, pd.Timestamp]:
    """Return `start` and `end` as dates; by default the whole days around the first and the last image."""
    first = pd.Timestamp(t1.min()).floor("D") if start is None else pd.Timestamp(parse_timestamp(start, "start"))
    last = pd.Timestamp(t2.max()).ceil("D") if end is None else pd.Timestamp(parse_timestamp(end, "end"))
    return first, last


def touching_windows(first: pd.Timestamp, last: pd.Timestamp, every: str, length: str | None) -> NDArray[np.datetime64]:
    """Make the windows, as rows of start and end, in steps of `every` that overlap the span from `first` to `last`.

    Only calendar periods, such as months, can begin before `first`.
    """
    return _make_checked(lambda: _windows_from_offset(first, last, every, length), every, length)


def no_window_fits(first: pd.Timestamp, last: pd.Timestamp, every: Every, length: str | None) -> ParameterError:
    """Make the error for a span without a window."""
    rule = f"no time window fits into {first:%Y-%m-%d} to {last:%Y-%m-%d}"
    return ParameterError("every", rule=rule, value=_format_arguments(every, length), fix=NO_WINDOW_FIX)


def _format_arguments(every: Every, length: str | None) -> str:
    """Show `every` and `length` in at most 100 characters, for an error message."""
    text = repr(every)
    if length is not None:
        text += f", {length!r}"
    return textwrap.shorten(text, 100)


def _make_checked(
    make: Callable[[], NDArray[np.datetime64]], every: Every, length: str | None
) -> NDArray[np.datetime64]:
    """Make windows, and turn whatever is wrong with `every` or `length` into a `ParameterError`."""
    try:
        bounds = make()
    except ParameterError:
        raise
    except (ValueError, TypeError, OverflowError) as error:
        rule = f"not understood: {error}"
        raise ParameterError("every", rule=rule, value=_format_arguments(every, length), fix=_EVERY_FIX) from error
    if not (bounds[:, 1] > bounds[:, 0]).all():
        raise ParameterError(
            "every", rule="edges must increase", value=_format_arguments(every, length), fix="sort the dates"
        )
    return bounds


def parse_step(text: str, what: str = "every") -> BaseOffset:
    """Parse the step between windows. Calendar periods start on their first day, whatever they are called.

    Parameters
    ----------
    text : str
        A pandas offset, or "year", "quarter", "month", "week" or "day", each with an optional count. "M" and "ME" are
        months, "W" weeks from Monday, and "YE-SEP" years that end with September.
    what : str
        Name of the argument, for error messages.

    Raises
    ------
    ParameterError
        The text is none of these, or is ambiguous.

    Examples
    --------
    >>> [parse_step(text).freqstr for text in ("M", "3ME", "Q", "YE-SEP", "2W", "6 months", "30D")]
    ['MS', '3MS', 'QS-JAN', 'YS-OCT', '2W-MON', '6MS', '30D']
    """
    offset = _translate_offset(text, what)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("error", FutureWarning)  # a deprecated offset is refused too
            step = pd.tseries.frequencies.to_offset(offset)
    except (ValueError, TypeError, OverflowError, FutureWarning) as error:
        raise ParameterError(what, rule=f"not understood: {error}", value=repr(text), fix=_EVERY_FIX) from error
    return step


def _translate_offset(text: str, what: str) -> str:
    """Spell a calendar period as the pandas offset of its first day; return any other text unchanged."""
    match = re.fullmatch(r"(\d*) ?([A-Za-z]+)(?:-([A-Za-z]{3}))?", str(text).strip())
    if not match:
        return text
    count = match[1]
    name = match[2].upper()
    anchor = (match[3] or "").upper()
    if match[2] in ("m", "ms"):
        rule = "is ambiguous: it may mean months or a part of an hour"
        fix = f"write '{count}MS' for months, or '{count}min' for minutes"
        raise ParameterError(what, rule=rule, value=repr(text), fix=fix)
    if re.fullmatch(r"C?B[MQYA]E?", name):
        fix = "write 'month', 'quarter' or 'year'"
        raise ParameterError(what, rule="would start on the last working day", value=repr(text), fix=fix)
    if name in _CALENDAR_OFFSETS and not anchor:
        return count + _CALENDAR_OFFSETS[name]
    if _CALENDAR_OFFSETS.get(name) in ("YS", "QS") and anchor in _MONTHS:
        # The anchor names the last month of the period.
        first_month = _MONTHS[(_MONTHS.index(anchor) + 1) % 12]
        return f"{count}{_CALENDAR_OFFSETS[name]}-{first_month}"
    if name == "AS":
        return f"{count}YS-{anchor or 'JAN'}"
    return text


@accepts_text
def season(first_year: int, last_year: int, start: str = "04-01", end: str = "05-01") -> NDArray[np.datetime64]:
    """Make windows that cover the same part of every year: (windows, 2) datetime64[ns].

    Parameters
    ----------
    first_year, last_year : int
        Years in which the seasons start, both included.
    start, end : str
        First day, and day after the last one, as MM-DD, "1 June" or "01.06."; an `end` not after `start` lies in the
        next year.

    Raises
    ------
    ParameterError
        A day that does not exist in each of the years or is ambiguous, or the years are in the wrong order.

    Examples
    --------
    >>> season(2015, 2016).astype("M8[D]").tolist()[1]
    [datetime.date(2016, 4, 1), datetime.date(2016, 5, 1)]
    >>> season(2015, 2015, "12-01", "03-01").astype("M8[D]").tolist()
    [[datetime.date(2015, 12, 1), datetime.date(2016, 3, 1)]]
    """
    if last_year < first_year:
        raise ParameterError("last_year", rule=f"must not be before {first_year}", value=last_year)
    # As a number, 30.10 would be 30.1.
    ends: tuple[object, object] = (start, end)
    days = None
    if not any(isinstance(day, float) for day in ends):
        days = read_days_of_year([str(day) for day in ends])
    if days is None:
        rule = "not a date of the year, or an ambiguous one"
        fix = "write month and day as MM-DD: '06-01' is 1 June"
        raise ParameterError("start, end", rule=rule, value=(start, end), fix=fix)
    start_day, end_day = days
    edges = []
    for year in range(first_year, last_year + 1):
        end_year = year + 1 if end_day <= start_day else year
        edges += [_date_in_year(year, *start_day), _date_in_year(end_year, *end_day)]
    return as_timestamps(edges, "first_year, last_year").reshape(-1, 2)


def _date_in_year(year: int, month: int, day: int, since_midnight: int) -> int:
    """Return a time on a day of a year [ns since 1970-01-01]; refuse a day that this year does not have."""
    start = midnight(year, month, day)
    if start is None:
        fix = "write no 29 February: a season that includes all of February ends on '03-01'"
        raise ParameterError("start, end", rule=f"not a date in {year}", value=f"{month:02}-{day:02}", fix=fix)
    return start + since_midnight


def _windows_from_dates(every: Any, length: str | None) -> NDArray[np.datetime64]:
    """Make an array (windows, 2) from the edges of contiguous windows, or from the start and the end of each."""
    if length is not None:
        raise ValueError("length can only be combined with an offset such as '30D'")
    shape = _shape(every)
    if len(shape) == 2 and shape[1] == 2:
        return parse_timestamps(every, "every").reshape(shape)
    if isinstance(every, int | float):
        raise ValueError("numbers need a unit")
    if len(shape) != 1 or shape[0] < 2:
        raise ValueError("a time window needs two dates")
    dates = parse_timestamps(every, "every")
    return np.stack([dates[:-1], dates[1:]], 1)


def _shape(dates: Any) -> tuple[int, ...]:
    """Return `np.shape(dates)`, also for a list of dates taken from a DataArray, on which numpy fails."""
    if not isinstance(dates, list | tuple):
        return np.shape(dates)
    row_shapes = set(map(_shape, dates))
    if len(row_shapes) > 1:
        raise ValueError("every time window needs a start and an end")
    row_shape = next(iter(row_shapes), ())
    return (len(dates), *row_shape)


def _windows_from_offset(
    first: pd.Timestamp, last: pd.Timestamp, every: str, length: str | None
) -> NDArray[np.datetime64]:
    """Make the windows in steps of `every` that overlap a span. The caller turns errors into a `ParameterError`."""
    step = parse_step(every)
    if first + step == first:
        raise ValueError("the step is zero")
    if first + step < first or last <= first:
        return np.empty((0, 2), "M8[ns]")
    size = step if length is None else _parse_length(length)
    starts = list(pd.date_range(first, last, freq=step))
    if not step.is_on_offset(first):
        # Add the calendar periods that begin before the span and reach into it.
        first_start = starts[0] if starts else step.rollforward(first)
        earlier = first_start - step
        while earlier + size > first:
            starts.insert(0, earlier)
            earlier = earlier - step
    bounds = [(start, start + size) for start in starts if start < last]
    return np.array(bounds, "M8[ns]").reshape(-1, 2)


def _parse_length(text: str) -> BaseOffset:
    """Parse a window length. Weeks, months and years count from the window's start: 15 May plus a month is 15 June."""
    step = parse_step(text, "length")
    if isinstance(step, pd.offsets.Week):
        return pd.DateOffset(weeks=step.n)
    for offset_type, months in ((pd.offsets.MonthBegin, 1), (pd.offsets.QuarterBegin, 3), (pd.offsets.YearBegin, 12)):
        if isinstance(step, offset_type):
            return pd.DateOffset(months=months * step.n)
    return step


def choose_span(velocity: xr.Dataset, start: Any, end: Any) -> tuple[Any, Any]:
    """Return `start` and `end`. Where one is not given and images are borrowed, the period of the pairs stands in."""
    _, t1, t2 = read_pair_fields(velocity)
    first, last = read_period(velocity)
    if start is None and first > t1.min():
        start = first
    if end is None and last < t2.max():
        end = last
    return start, end
