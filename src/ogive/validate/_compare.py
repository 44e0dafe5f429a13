"""`compare`: two velocity products in numbers, on one grid and over the same periods."""

import logging
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..areas._periods import period_text
from ..areas._selection import require_bounds
from ..clean._masks import read_mask
from ..core import grid, ground
from ..core._datasets import standard_input
from ..core._datasets.lengths import match_lengths
from ..core._velocity import not_asked
from ..core._velocity.corrections import read_findings
from ..core._velocity.median_map import time_dimension
from ..core._velocity.period import read_period
from ..core._velocity.vector_errors import total_error
from ..errors import GridError, ParameterError
from ..invert import invert, mean_map
from ..invert._apply_map import average_pairs
from ..invert._end_windows import quiet_windows
from ..invert._windows import touching_windows, windows
from ..products._layers import period_of
from ..products._regridding import AXES, Weights, jacobian, turn_errors, turn_vectors
from ._scores import WIDTH_95, masks_of, mean, nmad, rms

log = logging.getLogger("ogive")

Maps = dict[str, NDArray[np.float32]]
Dates = NDArray[np.datetime64]
Row = dict[str, Any]

NAMES = ("vx", "vy", "vx_error", "vy_error")
MAX_MISMATCH = 0.05
"""Fraction of a period by which the days of a mean may differ from it."""


@standard_input(data="cells", reference="cells", all_pairs=True)
def compare(
    data: xr.Dataset | str | Path, reference: xr.Dataset | str | Path, *, where: Any = None, every: Any = None
) -> pd.DataFrame:
    """Compare a velocity with another, such as ITS_LIVE, in the same cells and over the same periods.

    Pairs are inverted over exactly the compared periods. The windows of a series are averaged, if they make up a period
    to within 5 % of its days. A mosaic stands for the time from its first to its last image. The grid is that of
    `data`, coarsened to about the cells of the reference, whose vectors are turned into its directions. Metres of the
    map (attribute `lengths`) are converted to the ground, unless both sides are in those of one map.

    A single map is compared even if the other side cannot give its period. Corrected pairs and runs then give their
    mean map, and a series the mean of its windows in that period, or else of all. A warning states both periods.
    Two runs without a common period, such as those of two years, are compared by their mean maps in the same way.

    Parameters
    ----------
    data, reference : xr.Dataset or path
        Pairs, a series, a map or a run; or anything that `open_velocity` opens.
    where : mask or outlines, optional
        The cells of `data` to compare; default all.
    every : str or sequence of dates, optional
        The periods, as in `invert`. Default: the windows of the side with the longer ones; for pairs on both sides,
        calendar years, cut to the time that both cover.

    Returns
    -------
    pd.DataFrame
        The row "all", then one for each period with values on both sides: `start`, `end`, and `cells`, the number of
        values. Of `data` minus `reference`: `v_bias` (mean), `v_rmse`, `v_nmad`, and the same of `vx` and `vy`
        [meter/year]. `speed_ratio` is the ratio of the mean speeds. `within_95` is the share of the components that
        differ by less than the 95 % interval of both errors together; NaN if a side has none, as a mosaic.
        `reference_start` and `reference_end` are the period of the reference. A map without dates has NaT.

    Raises
    ------
    GridError
        The two do not overlap.
    ParameterError
        They share no cell with a value. Or they share no period, and neither is a single map, nor are both runs.

    Examples
    --------
    >>> from ogive.invert import invert
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> series = invert(velocity_cube("100")[0].isel(y=[5, 6], x=[5, 6]), method="annual")
    >>> compare(series.assign(vx=series["vx"] + 5), series)["vx_bias"].round(2).tolist()
    [5.0, 5.0, 5.0]
    """
    data = _require_vectors(data, "data")
    reference = _require_vectors(reference, "reference")
    is_wanted = True if where is None else masks_of(data, where=read_mask(where, data, "where"))[0]
    if where is not None:
        not_asked.warn_of_mask("compare", data, np.asarray(is_wanted))
    reference = _crop(reference, grid.geobox_of(data))
    data, reference = match_lengths({"data": data, "reference": reference}, grid.geobox_of(data).crs)
    sides = [data, reference]
    own_windows = [read_windows(data, "data"), read_windows(reference, "reference")]
    is_map = [own is not None and len(own) == 1 for own in own_windows]
    is_dated = not any(own is not None and np.isnat(own).any() for own in own_windows)
    are_runs_apart = all(map(_has_map, sides)) and _are_apart(*map(read_period, sides))
    are_maps = all(is_map) or are_runs_apart or any(map(_has_map_of, sides, own_windows[::-1]))
    rows = []
    if is_dated and not (are_maps and every is None):
        rows = _compare_periods(sides, own_windows, every, is_wanted)
    if not rows and (any(is_map) or are_runs_apart) and every is None:
        rows = _compare_maps(sides, own_windows, is_wanted)
    if not rows:
        spans = " and ".join(_name_period(period_of(side)) for side in sides)
        fix = advise("choose another {where=} or {every=}", "compare two maps from {ogive.mean_map}, of any periods")
        raise ParameterError("reference", rule="shares no period and cell with data", value=spans, fix=fix)
    labels = ["all", *(_name_period([row["start"], row["end"]]) for row in rows[1:])]
    return pd.DataFrame(rows, pd.Index(labels, name="period")).rename_axis(columns="data minus reference")


def _has_map(data: xr.Dataset) -> bool:
    """Test whether these are pairs that a mean map has corrected."""
    return "mid_date" in data.dims and read_findings(data) is not None


def _are_apart(first: Dates, second: Dates) -> bool:
    return bool(first[1] <= second[0] or second[1] <= first[0])


def _has_map_of(data: xr.Dataset, periods: Dates | None) -> bool:
    """Test whether these are corrected pairs whose mean map is of the one period of the other side."""
    if periods is None or len(periods) > 1 or not _has_map(data):
        return False
    return _is_same_period(read_period(data), periods[0])


def _is_same_period(first: Dates, second: Dates) -> bool:
    return bool(np.abs(first - second).sum() <= MAX_MISMATCH * (second[1] - second[0]))


def _compare_periods(sides: list[xr.Dataset], own_windows: list[Dates | None], every: Any, is_wanted: Any) -> list[Row]:
    """Score all periods that both sides hold, and then each of them; no row if there is none."""
    periods = choose_periods(sides, own_windows, every)
    if not len(periods):
        return []
    means = [average(side, own, periods) for side, own in zip(sides, own_windows, strict=True)]
    first, second, is_shared = _overlay(sides, means, is_wanted)
    used = np.flatnonzero(is_shared.any(axis=(1, 2)))
    if not used.size:
        return []
    if used.size < len(periods):
        log.warning("compare: %d of %d periods lack values on one side", len(periods) - used.size, len(periods))
    rows = [_score(first[:, is_shared], second[:, is_shared], periods[used], periods[used])]
    return rows + [_score(first[:, k, is_shared[k]], second[:, k, is_shared[k]], periods[k], periods[k]) for k in used]


def _compare_maps(sides: list[xr.Dataset], own_windows: list[Dates | None], is_wanted: Any) -> list[Row]:
    """Score one map of each side, whatever their periods; no row if they share no cell."""
    means = []
    periods = []
    for side, own, other in zip(sides, own_windows, own_windows[::-1], strict=True):
        is_map = own is not None and len(own) == 1
        single = side if is_map else _reduce_to_map(side, np.asarray(other).ravel())
        means.append({name: _read_layers(single, name).values for name in NAMES})
        periods.append(np.asarray(own if is_map else period_of(single)).ravel())
    first, second, is_shared = _overlay(sides, means, is_wanted)
    if not is_shared.any():
        return []
    if not _is_same_period(*periods):
        text = "compare: data is of %s and reference of %s, so a change of speed is part of the differences"
        log.warning(text, *map(_name_period, periods))
    return [_score(first[:, is_shared], second[:, is_shared], *periods)] * 2


def _reduce_to_map(data: xr.Dataset, period: Dates) -> xr.Dataset:
    """Return the mean map of corrected pairs. Others, and a series, give their mean in a period, or else of all."""
    data = average_pairs(data)
    if time_dimension(data) is None:
        return data
    bounds = require_bounds(data, "data")
    middles = bounds[:, 0] + (bounds[:, 1] - bounds[:, 0]) // 2
    if not ((period[0] <= middles) & (middles < period[1])).any():
        period = np.array([bounds.min(), bounds.max()])
    last = period[1] - np.timedelta64(1, "s")
    return mean_map(data, when=period_text([period[0], last]))


def _overlay(sides: list[xr.Dataset], means: list[Maps], is_wanted: Any) -> tuple[NDArray[Any], ...]:
    """Return the `NAMES` (4, K, y, x) of both sides on one grid, and where both have a value."""
    boxes = [grid.geobox_of(side) for side in sides]
    factor = min(max(round(ground.pixel_size(boxes[1]) / ground.pixel_size(boxes[0])), 1), *boxes[0].shape)
    box = grid.coarsen(boxes[0], factor) if factor > 1 else boxes[0]
    ours = {name: np.where(is_wanted, maps, np.nan) for name, maps in means[0].items()}
    placed = _place(ours, boxes[0], box), _place(means[1], boxes[1], box)
    first, second = (np.stack([side[name] for name in NAMES]) for side in placed)
    return first, second, np.isfinite(first[:2] + second[:2]).all(axis=0)


def _name_period(period: Any) -> str:
    return "unknown dates" if period is None or pd.isna(period).any() else period_text(period)


def _require_vectors(data: object, name: str) -> xr.Dataset:
    if not isinstance(data, xr.Dataset) or "vx" not in data or "vy" not in data:
        fix = "pass pairs, a series, a map, a run, or the path of one"
        raise ParameterError(name, rule="must be a dataset with vx and vy", value=type(data).__name__, fix=fix)
    return data


def _crop(reference: xr.Dataset, box: GeoBox) -> xr.Dataset:
    """Cut the reference to the cells around a grid, so that no more of it is read."""
    own = grid.geobox_of(reference)
    bounds = box.footprint(str(own.crs)).boundingbox
    margin = abs(own.resolution.x) / 2
    cells = {
        axis: np.flatnonzero((reference[axis].values > low - margin) & (reference[axis].values < high + margin))
        for axis, (low, high) in (("y", bounds.range_y), ("x", bounds.range_x))
    }
    if not all(index.size for index in cells.values()):
        fix = "pass a reference of the same area, and check the coordinate systems of both"
        raise GridError("reference", rule="does not overlap data", value=own.boundingbox, fix=fix)
    return reference.isel({axis: slice(max(index[0] - 1, 0), index[-1] + 2) for axis, index in cells.items()})


def _place(maps: Maps, own: GeoBox, box: GeoBox) -> Maps:
    """Put maps (K, y, x) on another grid, in its directions."""
    if own == box:
        return maps
    weights = Weights(own, box)
    chunks = ((box.shape.y,), (box.shape.x,))
    placed = {name: weights.apply(xr.Variable(AXES, values), chunks) for name, values in maps.items()}
    if own.crs != box.crs:
        turn = jacobian(own, box)
        errors = turn_errors({name: placed[f"{name}_error"] for name in ("vx", "vy")}, turn)
        placed = turn_vectors(placed, turn) | {f"{name}_error": error for name, error in errors.items()}
    return {name: values.transpose(*AXES).values for name, values in placed.items()}


def _score(first: NDArray[Any], second: NDArray[Any], periods: Dates, of_reference: Dates) -> Row:
    """Make a row of the table from `NAMES` (4, n) of both sides."""
    first = first.astype(np.float64)
    second = second.astype(np.float64)
    speeds = (np.hypot(*first[:2]), np.hypot(*second[:2]))
    differences = first[:2] - second[:2]
    row: dict[str, Any] = {"start": pd.Timestamp(periods.min()), "end": pd.Timestamp(periods.max())}
    row["cells"] = first.shape[1]
    for name, values in zip(("v", "vx", "vy"), (speeds[0] - speeds[1], *differences), strict=True):
        row |= {f"{name}_bias": mean(values), f"{name}_rmse": rms(values), f"{name}_nmad": nmad(values)}
    sigma = np.hypot(first[2:], second[2:])
    row["speed_ratio"] = mean(speeds[0]) / mean(speeds[1]) if speeds[1].any() else np.nan
    row["within_95"] = mean((np.abs(differences) <= WIDTH_95 * sigma)[np.isfinite(sigma)])
    row["reference_start"] = pd.Timestamp(of_reference.min())
    row["reference_end"] = pd.Timestamp(of_reference.max())
    return row


# --- periods ----------------------------------------------------------------------------------------------------------
# Pairs, series and mosaics as means over the same periods, so that a comparison never mixes seasons.


def read_windows(data: xr.Dataset, name: str) -> Dates | None:
    """Return the periods (W, 2) of which a dataset holds means; None for several pairs, which give any period."""
    if "mid_date" in data.dims:
        return _pair_dates(data) if data.sizes["mid_date"] == 1 else None
    if "time_bnds" in data.variables:
        return data["time_bnds"].values.astype("M8[ns]").reshape(-1, 2)
    if "time_coverage_start" in data.attrs:  # a mean map, even if `mosaic` has added the dates of its cells
        data = data.drop_vars(["first_date", "last_date"], errors="ignore")
    if "first_date" in data and "last_date" in data and data["first_date"].notnull().any():
        log.warning("compare: %s is a mosaic; if its pairs favour a season, that is part of the differences", name)
        dates = (pd.Series(data[date].values.ravel()).median() for date in ("first_date", "last_date"))
        return np.array([list(dates)], "M8[ns]")
    if "time" in data.dims:
        raise ParameterError(name, rule="has no dates", fix="keep time_bnds when you select variables")
    period = period_of(data)
    return np.array([["NaT", "NaT"] if period is None else period], "M8[ns]")


def choose_periods(sides: list[xr.Dataset], own_windows: list[Dates | None], every: Any) -> Dates:
    """Return the periods (K, 2): `every`, else the longer windows of the two sides, else calendar years."""
    spans = [read_period(side) if own is None else own for side, own in zip(sides, own_windows, strict=True)]
    first = max(span.min() for span in spans)
    last = min(span.max() for span in spans)
    given = [own for own in own_windows if own is not None]
    if every is None and given:
        return max(given, key=lambda bounds: np.median(np.diff(bounds).astype(np.float64)))
    if not isinstance(every, str | None):
        return windows(np.array([first]), np.array([last]), every=every)
    days = pd.Timestamp(first).ceil("D"), pd.Timestamp(last).floor("D")
    return np.asarray(np.clip(touching_windows(*days, every or "YS", None), *np.array(days, "M8[ns]")))


def average(data: xr.Dataset, own: Dates | None, periods: Dates) -> dict[str, NDArray[np.float32]]:
    """Return `NAMES` as means (K, y, x) over the periods; NaN where the dataset does not hold these days."""
    out = np.full((len(NAMES), len(periods), data.sizes["y"], data.sizes["x"]), np.nan, np.float32)
    if own is None:
        cut = np.clip(periods, *read_period(data))
        if (is_held := (np.diff(cut) / np.diff(periods))[:, 0] >= 1 - MAX_MISMATCH).any():
            with quiet_windows():
                series = invert(data, every=cut[is_held], partial=False)[list(NAMES)].compute()
            out[:, is_held] = [series[name].values for name in NAMES]
        return dict(zip(NAMES, out, strict=True))
    maps = [_read_layers(data, name) for name in NAMES]
    for k, period in enumerate(periods):
        if (members := _find_members(own, period)).size:
            days = np.diff(own[members])[:, 0].astype(np.float64)
            # Errors are averaged as they are, because neighbouring windows share their pairs.
            out[:, k] = [np.average(layers[members].values, axis=0, weights=days) for layers in maps]
    return dict(zip(NAMES, out, strict=True))


def _find_members(own: Dates, period: Dates) -> NDArray[np.int64]:
    """Return the windows that, end to end, make up a period; none if they miss it by more than `MAX_MISMATCH`."""
    slack = (period[1] - period[0]) * MAX_MISMATCH
    misfit = np.abs(own - period).sum(axis=1)
    if misfit.min() <= slack:
        return np.array([misfit.argmin()])
    members = []
    end = period[0] - slack
    for k in np.argsort(own[:, 0], kind="stable"):
        middle = own[k, 0] + (own[k, 1] - own[k, 0]) // 2
        if own[k, 0] >= end and period[0] <= middle < period[1]:
            members.append(k)
            end = own[k, 1]
    inside = np.diff(np.clip(own[members], *period)).sum()
    mismatch = (period[1] - period[0] - inside) + (np.diff(own[members]).sum() - inside)
    return np.array(members if mismatch <= slack else [], np.int64)


def _read_layers(data: xr.Dataset, name: str) -> xr.DataArray:
    """Return a variable as (W, y, x); errors that a dataset lacks are NaN."""
    if name not in data:
        maps = xr.full_like(data["vx"], np.nan)
    elif name.endswith("_error") and "mid_date" in data.dims:
        maps = total_error(data, name[:2]).broadcast_like(data["vx"])
    else:
        maps = data[name].broadcast_like(data["vx"])
    return maps.expand_dims("layer") if maps.ndim == 2 else maps.transpose(..., "y", "x")


def _pair_dates(pairs: xr.Dataset) -> Dates:
    return np.stack([pairs[f"acquisition_date_img{k}"].values for k in (1, 2)], 1).astype("M8[ns]")
