"""The argument `when`: a position in time, or a date, month, year or period."""

import re
from numbers import Integral
from typing import Any, TypeAlias

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ...errors import ParameterError
from .._dates import DAY_NS, parse_spans, split_period
from .needs import provide
from .variables import DATES

When: TypeAlias = Any
"""A position in time, a date, month, year or "first/last", or None. Behind `standard_input` it is an int or None."""
_YEARS = range(1678, 2262)
_FORMS = "write a date ('2019-07-14'), a month ('2019-07'), a year, 'first/last', or a position such as -1"


def read_position(when: Any, dataset: xr.Dataset) -> int | None:
    """Return `when` as a position; None if it names a time. 2019 is a year unless there are more layers."""
    if isinstance(when, str) and re.fullmatch(r"\s*(-\d+|\d{1,3})\s*", when):
        return int(when)
    if isinstance(when, np.ndarray | xr.DataArray) and when.ndim == 0 and when.dtype.kind in "iu":
        when = when.item()
    if not isinstance(when, Integral):
        return None
    position = int(when)
    layers = dataset.sizes.get("mid_date", dataset.sizes.get("time", 1))
    return None if position in _YEARS and position >= layers else position


def check_position(position: int, dataset: xr.Dataset) -> None:
    """Refuse a position beyond the times of a dataset, such as a month that is written as 202101."""
    layers = dataset.sizes.get("mid_date", dataset.sizes.get("time", 1))
    if not -layers <= position < layers:
        rule = f"must be a position in -{layers} ... {layers - 1}"
        raise ParameterError("when", rule=rule, value=position, fix=_FORMS)


def select_time(dataset: xr.Dataset, when: Any, name: str = "dataset") -> xr.Dataset:
    """Select the windows or pairs of a time; the time axis stays.

    A date selects the window that holds it, or all pairs that span it. A month, year or period selects those whose
    middle lies in it; if they are all longer, it counts as its middle day.

    Raises
    ------
    ParameterError
        `when` is no time, or the dataset has nothing then.

    Examples
    --------
    >>> edges = pd.date_range("2018", "2020", freq="2QS").values
    >>> bounds = np.stack([edges[:-1], edges[1:]], 1)
    >>> series = xr.Dataset({"k": ("time", range(4)), "time_bnds": (("time", "bnds"), bounds)})
    >>> [select_time(series, when)["k"].values.tolist() for when in (2019, "2018-08", "1 July 2019", "2018/2019")]
    [[2, 3], [1], [3], [0, 1, 2, 3]]
    """
    start, end = _parse(when)
    if not {"mid_date", "time"} & {*dataset.coords, *dataset.dims}:
        rule = f"needs pairs or a series, and {name} is a single map"
        raise ParameterError("when", rule=rule, value=repr(when), fix="leave it out")
    dataset = provide(dataset, name, "times")
    axis = "mid_date" if "mid_date" in dataset.dims else "time"
    first, last = read_spans(dataset, axis).T
    middles = first + (last - first) // 2
    middle = start + (end - start) // 2
    chosen = np.flatnonzero((start <= middles) & (middles < end) & (end - start > DAY_NS))
    if not chosen.size:
        chosen = np.flatnonzero((first <= middle) & (middle < last))
        if not chosen.size:  # the first or last day, on which an image was taken at some hour
            chosen = np.flatnonzero((first <= end) & (start <= last) & (end - start <= DAY_NS))
        if axis == "time" and chosen.size > 1:
            chosen = chosen[[np.abs(middles[chosen] - middle).argmin()]]
    if not chosen.size:
        days = [f"{pd.Timestamp(instant):%Y-%m-%d}" for instant in ((first.min(), last.max()) if first.size else ())]
        fix = f"choose a time with data between {' and '.join(days)}" if days else "select some times"
        rule = f"must meet a {'window' if axis == 'time' else 'pair'} of {name}"
        raise ParameterError("when", rule=rule, value=repr(when), fix=fix)
    is_run = chosen[-1] - chosen[0] + 1 == chosen.size
    return dataset.isel({axis: slice(chosen[0], chosen[-1] + 1) if is_run else chosen})


def read_period(when: Any) -> NDArray[np.datetime64]:
    """Return the start and the end of a time, within the years that NumPy's dates can hold."""
    limit = pd.Timestamp.max.value // 2  # so that the length can be held, too
    return np.array([min(max(instant, -limit), limit) for instant in _parse(when)], "M8[ns]")


def _parse(when: Any) -> tuple[int, int]:
    """Return the start and end of a time [ns since 1970]."""
    dates = [when.start, when.stop] if isinstance(when, slice) else when
    try:
        spans = parse_spans(split_period(when) if isinstance(when, str) else dates, "when")
    except ParameterError as error:
        error.reword(fix=_FORMS)
        raise
    if len(spans) not in (1, 2) or spans[-1].end < spans[0].start:
        raise ParameterError("when", rule="must be one time, or a first and a last", value=repr(when), fix=_FORMS)
    return spans[0].start, spans[-1].end


def read_spans(dataset: xr.Dataset, axis: str) -> NDArray[np.int64]:
    """Return the start and end (n, 2) of each window or pair [ns since 1970]."""
    if "time_bnds" in dataset.variables:
        bounds = dataset["time_bnds"].transpose(axis, ...).values
    else:
        names = DATES if set(DATES) <= set(dataset.variables) else (axis, axis)
        bounds = np.stack([dataset[name].values for name in names], 1)
    if bounds.dtype.kind != "M" or bounds.ndim != 2:
        raise ParameterError("when", rule="needs dates on the time axis", value=bounds.dtype, fix="give a position")
    return np.asarray(bounds.astype("M8[ns]").astype(np.int64))
