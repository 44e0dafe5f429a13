"""Dates as arguments: texts, objects of Python, NumPy, pandas and xarray, and numbers such as 2017 or 20170601."""

import datetime as dt
import re
from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError, ParameterError
from .spellings import DAY, Span, midnight
from .together import FIX, FIX_TIME, read_together

Dates = NDArray[np.datetime64]
EARLIEST, LATEST = (int(np.datetime64(year, "ns").astype(np.int64)) for year in ("1678", "2262"))
"""What datetime64[ns] can hold [ns since 1970]."""
_MISSING = ("", "NaT", "nan", "None", "<NA>")


def spans(values: Any, what: str, kind: type[OgiveError] = ParameterError) -> list[Span]:
    """The year, month, day or instant that each value names. Times without a zone are UTC.

    Parameters
    ----------
    values : date, or dates nested in any way
        They are read together: one day above 12 tells the order of day and month in all.
    what : str
        The argument, for the error.
    kind : type
        Of the error.

    Raises
    ------
    OgiveError
        A value is no date, holds more than a date, or has two readings.

    Examples
    --------
    >>> [(span.end - span.start) // DAY for span in spans([2020, "Feb 2020", 20200229, "29.2.2020 8:30"], "dates")]
    [366, 29, 1, 0]
    """
    given = list(_flat(values))
    typed = [_typed(value) for value in given]
    texts = [_text(value) for value, span in zip(given, typed, strict=True) if span is None]
    read = read_together(texts, None, what, kind)
    for text, span in zip(texts, read, strict=True):
        if span is None:
            rule = "not a date: it is missing" if text in _MISSING else "not a date: cannot be read as a whole"
            raise kind(what, rule=rule, value=repr(text), fix=FIX_TIME if ":" in text else FIX)
    rest = filter(None, read)
    return [span or next(rest) for span in typed]


def span(value: Any, what: str, kind: type[OgiveError] = ParameterError) -> Span:
    """The year, month, day or instant that one value names; see `spans`."""
    found = spans(value, what, kind)
    if len(found) != 1:
        raise kind(what, rule="must be one date", value=repr(value), fix=FIX)
    return found[0]


def moment(value: Any, what: str, kind: type[OgiveError] = ParameterError) -> dt.datetime:
    """The start of one date in UTC; a `Day` if it has no time of day. See `spans`.

    Examples
    --------
    >>> print(moment("14.07.2021 8.30 PM +02:00", "date"))
    2021-07-14 18:30:00+00:00
    """
    return span(value, what, kind).to_datetime()


def stamps(values: Any, what: str, kind: type[OgiveError] = ParameterError) -> Dates:
    """The starts of dates as (N,) datetime64[ns] in UTC; see `spans`.

    Examples
    --------
    >>> stamps([2017, "01.06.2017", pd.Timestamp("2020-01-01", tz="Asia/Tokyo")], "dates").astype("M8[h]").astype(str)
    array(['2017-01-01T00', '2017-06-01T00', '2019-12-31T15'], dtype=...)
    """
    if isinstance(values, np.ndarray) and values.dtype.kind == "M" and values.size:
        spans_of_ends = spans([values.min(), values.max()], what, kind)  # NaT if any is
        as_stamps([span.start for span in spans_of_ends], what, kind)
        return values.astype("M8[ns]").ravel()
    return as_stamps([span.start for span in spans(values, what, kind)], what, kind)


def stamp(value: Any, what: str, kind: type[OgiveError] = ParameterError) -> np.datetime64:
    """The start of one date as datetime64[ns] in UTC; see `spans`."""
    first: np.datetime64 = as_stamps([span(value, what, kind).start], what, kind)[0]
    return first


def as_stamps(instants: list[int], what: str, kind: type[OgiveError] = ParameterError) -> Dates:
    """Nanoseconds since 1970 as datetime64[ns]; raises `kind` for years that this type cannot hold."""
    for instant in instants:
        if not EARLIEST <= instant <= LATEST:
            value = np.datetime64(instant // DAY, "D")
            raise kind(what, rule="not a date of the years 1678 to 2261", value=value, fix=FIX)
    return np.array(instants, np.int64).view("M8[ns]")


def split_period(text: str) -> list[str]:
    """The dates of "first/last", which may have slashes themselves; one date stays whole.

    Examples
    --------
    >>> split_period("2020-06/2022"), split_period("2021/07/05"), split_period("2021/07/05/2021/08/05")
    (['2020-06', '2022'], ['2021/07/05'], ['2021/07/05', '2021/08/05'])
    """
    parts = [part.strip() for part in text.split("/")]
    if len(parts) == 6:
        return ["/".join(parts[:3]), "/".join(parts[3:])]
    return [text] if len(parts) in (2, 3) and re.fullmatch(r"\d\d?", parts[-2]) else parts


def duration(value: Any, what: str) -> pd.Timedelta:
    """A length of time with its unit: "90D", "12h", or a timedelta.

    Raises
    ------
    ParameterError
        It is none, or a number without a unit, which pandas would take for nanoseconds.

    Examples
    --------
    >>> duration("90 days", "interval").days
    90
    """
    rule, fix = "must be a length of time with its unit", "use '90D' for 90 days, '12h' or '30min'"
    # To pandas "3m" is three minutes; people mean months as often.
    clear = isinstance(value, str) and re.search(r"[a-zA-Z:]", value) and not re.fullmatch(r"[\d. ]*(m|MS)", value)
    typed = isinstance(value, dt.timedelta | np.timedelta64 | pd.offsets.Tick)
    try:
        length = pd.Timedelta(value) if clear or typed else None
    except (ValueError, OverflowError) as error:
        raise ParameterError(what, rule=rule, value=repr(value), fix=fix) from error
    if not isinstance(length, pd.Timedelta):
        raise ParameterError(what, rule=rule, value=repr(value), fix=fix)
    return length


def _flat(values: Any) -> Iterator[Any]:
    if isinstance(values, str | bytes | np.generic) or not isinstance(values, Iterable):
        yield values
    elif hasattr(values, "__array__"):
        # Not as objects: NumPy would make integers of datetime64[ns].
        yield from np.asarray(values).ravel()
    else:
        for value in values:
            yield from _flat(value)


def _typed(value: Any) -> Span | None:
    """What an object names that is a date by its type."""
    if value is pd.NaT:
        return None
    if isinstance(value, pd.Period):
        return Span(value.start_time.as_unit("ns").value, (value + 1).start_time.as_unit("ns").value)
    if isinstance(value, np.datetime64) and not np.isnat(value):
        unit = np.datetime_data(value.dtype)[0]
        if unit in ("Y", "M", "W", "D"):
            return Span(*(int(day.astype("M8[D]").astype(np.int64)) * DAY for day in (value, value + 1)))
        value = pd.Timestamp(value)
    if not isinstance(value, dt.date) or (start := midnight(value.year, value.month, value.day)) is None:
        return None
    if not isinstance(value, dt.datetime):
        return Span(start, start + DAY)
    clock = dt.timedelta(hours=value.hour, minutes=value.minute, seconds=value.second, microseconds=value.microsecond)
    since = (clock - (value.utcoffset() or dt.timedelta())) // dt.timedelta(microseconds=1)
    start += since * 1000 + getattr(value, "nanosecond", 0)
    return Span(start, start)


def _text(value: Any) -> str:
    if isinstance(value, bytes):
        return value.decode(errors="replace")
    return str(int(value)) if isinstance(value, float | np.floating) and float(value).is_integer() else str(value)
