"""The map of one period, which `when=` asks for: a series of one window.

The windows of a series are averaged as for `table` and `change`. Pairs are first inverted for the months of the period.
"""

import logging
from collections.abc import Collection
from functools import partial
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core._attrs import ESTIMATOR, MEAN_OF_WINDOWS
from ..core._datasets.variables import DATES
from ..core._runtime.words import format_percent
from ..core._velocity.corrections import read_findings
from ..core._velocity.map_variables import MAP_VARIABLES, Remark
from ..core._velocity.period import has_period, read_period
from ..errors import ParameterError
from ..invert import invert
from ..invert._end_windows import quiet_windows
from ..invert._mean_fit.passes import MIN_ANNUAL_MONTHS
from ..invert._series import COMMON
from ._by_cell import reduce_cells
from ._periods import Period, mean_errors, period_text
from ._selection import require_bounds, time_coordinates
from ._source import Times, source_of

log = logging.getLogger("ogive")

Dates = NDArray[np.datetime64]

_VELOCITIES = ("vx", "vy", "v", "vx_error", "vy_error", "v_error")
_DAY = np.timedelta64(86400, "s")
_MONTH = 30 * _DAY
_CONTEXT = 365 * _DAY
"""Without a mean map, only the pairs within this time of a period are inverted. An archive may have decades of them."""
_MIN_SEEN = 14 * _DAY
"""A cell needs values for this time, or for half of a shorter period. As in the mean map, one season is enough."""
_MAX_SILENT_SHARE = 0.25
"""A warning says if the length of the period that is shown differs by a larger share from that which was asked for."""


def map_period(dataset: xr.Dataset, period: Dates, variables: Collection[str]) -> xr.Dataset | None:
    """Return the mean velocity between two dates as a series of one window, in memory.

    The period is cut to the time that has values. For corrected pairs, a single day stands for the month around it.

    The result is None if the caller must select layers instead: the dataset holds no velocities of pairs or windows,
    only one of them meets the period, or a mean would lack some of the `variables`.

    Raises
    ------
    ParameterError
        Only scenes that the pairs have borrowed reach into the period.
    """
    is_pairs = "mid_date" in dataset.dims
    measured = read_period(dataset) if has_period(dataset) else None
    if measured is not None and not _overlap(measured[None], period).any():
        fix = f"choose a time within {period_text(list(measured))}, or make a run of that year"
        raise ParameterError("when", rule="must meet the period of the run", value=period_text(list(period)), fix=fix)
    if not _can_average(dataset, variables):
        return None
    if period[1] - period[0] <= _DAY:
        if not is_pairs or read_findings(dataset) is None:
            return None
        period = np.array([period[0] - _MONTH // 2, period[0] + _MONTH // 2])
    time = "mid_date" if is_pairs else "time"
    bounds = require_bounds(dataset, "when")
    if measured is not None:
        bounds = np.clip(bounds, *measured)
    members = np.flatnonzero(_overlap(bounds, period))
    if members.size == 1:
        _warn_if_other(period, bounds[members[0]])
    if members.size < 2:
        return None
    has_values = dataset["vx"].isel({time: members}).notnull().any(("y", "x")).values
    if has_values.any():
        members = members[has_values]
    first_day = bounds[members].min().astype("M8[D]")
    last_day = (bounds[members].max() + _DAY - np.timedelta64(1, "ns")).astype("M8[D]")
    shown = np.array([max(period[0], first_day), min(period[1], last_day)], "M8[ns]")
    _warn_if_other(period, shown)
    if not is_pairs:
        return _average_windows(dataset.isel(time=members), shown)
    if read_findings(dataset) is None:
        dataset = dataset.isel(mid_date=_overlap(bounds, np.array([shown[0] - _CONTEXT, shown[1] + _CONTEXT])))
    months = pd.date_range(shown[0], shown[1], freq="MS", normalize=True).to_numpy("M8[ns]")
    edges = np.union1d(months[months > shown[0]], shown)
    with quiet_windows():
        return _average_windows(invert(dataset, every=edges).compute(), shown)


def _can_average(dataset: xr.Dataset, variables: Collection[str]) -> bool:
    """Test whether a dataset has what a mean over time needs, and that mean would have the variables."""
    names = set(dataset.variables)
    if not {"vx", "vy"} <= names or not {"y", "x"} <= set(dataset.dims):
        return False
    of_layers = {name for name in names if dataset.variables[name].ndim == 3} - {*_VELOCITIES, "count", "flag"}
    if not of_layers.isdisjoint(variables):
        return False
    if "mid_date" in dataset.dims:
        has_errors = {"vx_error", "vy_error"} <= names or {"vx_error_px", "vy_error_px"} <= names
        return has_errors and set(DATES) <= names
    # The years of a region are too large to hold, and have marks of their own.
    return "time" in dataset.dims and "time_bnds" in names and "year" not in names


def _overlap(bounds: Dates, period: Dates) -> NDArray[np.bool_]:
    return np.asarray((bounds[:, 0] < period[1]) & (bounds[:, 1] > period[0]))


def _warn_if_other(asked: Dates, shown: Dates) -> None:
    """Warn if the period of a map is much longer or shorter than the one that was asked for."""
    if abs((shown[1] - shown[0]) / (asked[1] - asked[0]) - 1) > _MAX_SILENT_SHARE:
        log.warning("when: the data give the mean of %s, not of %s", period_text(list(shown)), period_text(list(asked)))


def _average_windows(series: xr.Dataset, bounds: Dates) -> xr.Dataset:
    """Return the mean of all windows, each weighted by its days between the `bounds`."""
    source = source_of(series, by_cell=True, quiet=True)
    period = Period(bounds, source.times.spans, pairs=False, members=np.arange(series.sizes["time"]))
    average = partial(_average_cells, times=source.times, period=period)
    *velocities, seen = np.asarray(reduce_cells(source, average, len(_VELOCITIES) + 1))

    mean = series.drop_dims("time").assign_coords(time_coordinates(series, bounds[None])[1])
    has_value = seen >= min(_MIN_SEEN / (bounds[1] - bounds[0]), 0.5)
    # The map's marks for unseen times are about its own period, so they are set anew.
    marks = np.nan_to_num(series.get("quality", 0)).astype(np.uint8) & (Remark.MAYBE_STUCK | Remark.CONTRADICTED)
    quality = np.bitwise_or.reduce(marks) if marks.ndim == 3 else marks  # `where` and `concat` give them a time
    is_partial = has_value & (seen < MIN_ANNUAL_MONTHS / 12)
    quality = (quality | np.where(is_partial, Remark.SEASONAL | Remark.SOME_YEARS, 0)).astype(np.uint8)
    if 2 * is_partial.sum() > has_value.sum():
        share = format_percent(float(np.median(seen[has_value])))
        text = "when: a typical cell has values on only %s of the days of %s, and shows the mean of these"
        log.warning(text, share, period_text(list(bounds)))
    mean["quality"] = ("y", "x"), quality, {**MAP_VARIABLES["quality"].attrs, "grid_mapping": "mapping"}
    maps = {name: np.where(has_value, values, np.nan) for name, values in zip(_VELOCITIES, velocities, strict=True)}
    if not source.has_errors:
        maps = {name: maps[name] for name in ("vx", "vy", "v")}
    if "count" in series and "time" in series["count"].dims:
        maps["count"] = series["count"].fillna(0).max("time").values
    if "flag" in series:
        gap_flag = np.where(seen > 0, flags.GAP, series["flag"].max("time").values)
        maps["flag"] = np.where(has_value, 0, gap_flag)
    for name, values in maps.items():
        mean[name] = ("time", "y", "x"), values[None].astype(COMMON[name].dtype), dict(COMMON[name].attrs)
    return mean.assign_attrs({ESTIMATOR: MEAN_OF_WINDOWS})


def _average_cells(block: NDArray[np.float32], times: Times, period: Period) -> NDArray[Any]:
    """Return the `_VELOCITIES` of the n cells in `block` (layers, T, n), and the share of the days with a value."""
    mean = period.average(times.vectors(block))
    flow = mean.values[0] + 1j * mean.values[1]
    errors = mean_errors(mean)
    vx_error, vy_error = errors.components()
    share_x = (flow.real**2 + 1e-100) / (np.abs(flow) ** 2 + 2e-100)
    return np.stack([flow.real, flow.imag, np.abs(flow), vx_error, vy_error, errors.along(share_x), mean.seen])
