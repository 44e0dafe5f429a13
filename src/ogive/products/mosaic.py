"""`mosaic`: one map of all pairs, with the scatter between them: their mean map, or a plain mean or median.

The plain ones suit pairs that all measure the same motion, as pairs a year apart do. They ignore stuck pairs, errors
that pairs share, and seasons.
"""

import itertools
import logging
from typing import Any, Literal

import numpy as np
import xarray as xr
from numpy.typing import DTypeLike, NDArray

from ..clean._geometry import add_geometry_error
from ..core import grid
from ..core._attrs import RATE, map_attributes, with_attrs
from ..core._chunks import merge_time_chunks
from ..core._datasets import standard_input
from ..core._runtime.words import format_count
from ..core._statistics import nmad
from ..core._velocity import not_asked
from ..core._velocity.baselines import Baselines, baselines_of, find_decorrelated, read_stated_errors
from ..core._velocity.corrections import read_findings
from ..core._velocity.median_map import median_valid
from ..core._velocity.period import drop_borrowed
from ..core._velocity.vector_errors import total_error
from ..core.provenance import correction_attributes, record, without_versions
from ..errors import ParameterError
from ..invert._apply_map import can_map
from ..invert._mean_map import mean_map
from . import _copies

log = logging.getLogger("ogive")

METHODS = ("mean", "median", "weighted")
_MAP = {"grid_mapping": "mapping"}
VARIABLES: dict[str, tuple[DTypeLike, dict[str, Any]]] = {
    "vx": (np.float32, map_attributes("vx")),
    "vy": (np.float32, map_attributes("vy")),
    "vx_std": (np.float32, {**RATE, "long_name": "standard deviation of vx between the pairs"}),
    "vy_std": (np.float32, {**RATE, "long_name": "standard deviation of vy between the pairs"}),
    "vx_nmad": (np.float32, {**RATE, "long_name": "1.4826 median absolute deviation of vx between the pairs"}),
    "vy_nmad": (np.float32, {**RATE, "long_name": "1.4826 median absolute deviation of vy between the pairs"}),
    "count": (np.uint32, {**_MAP, "units": "1", "long_name": "number of vectors used"}),
    # Microseconds, as stores keep dates.
    "first_date": ("M8[us]", {**_MAP, "long_name": "date of the earliest image that contributes, UTC"}),
    "last_date": ("M8[us]", {**_MAP, "long_name": "date of the latest image that contributes, UTC"}),
}
"""Type and attributes of each map, in the order in which `_mosaic` returns them."""
_AT_ONCE = 2**20
"""Number of vectors that are processed together; their median takes some 50 MB."""


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def mosaic(
    velocity: xr.Dataset, method: str | None = None, *, dt_max: float | Literal["auto"] | None = "auto"
) -> xr.Dataset:
    """Combine all pairs into one map of velocity, with their scatter and their dates.

    The result is lazy if the velocity is, except for the variables that come from a `mean_map`.

    Components are averaged, never speeds: the mean of speeds is too large wherever there is noise. Where one source
    holds a pair of acquisitions several times, as overlapping tiles do, a cell takes the first copy that has a vector.
    Pairs of scenes that a run has borrowed from other years count only in the `mean_map`.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x) with `vx`, `vy` and the acquisition dates.
    method : {"mean", "median", "weighted"}, optional
        Default: the `mean_map` with its errors; "mean" for a single pair, for pairs without errors, and with `dt_max`.
        The three named methods work cell by cell, so noisy pairs make slow ice look fast.
        "weighted" weights each component by 1 / error², with the error of the vector, or else that of its pair. A
        vector without either is left out.
    dt_max : "auto", float or None
        Longest baseline [day]. "auto": where matching has failed for most pairs of a baseline, the remaining vectors of
        that baseline are left out unless other pairs confirm them; they are chance matches, and would weigh most.
        None: all pairs.

    Returns
    -------
    xr.Dataset
        dims (y, x): `vx`, `vy`, `v` [meter/year, `v` of the mean vector]; `count`, the vectors used; `vx_std`, `vy_std`
        and the robust `vx_nmad`, `vy_nmad` between the pairs [meter/year, NaN for a single one]; `first_date`,
        `last_date`, the period from the earliest to the latest image that contributes. A run of one glacier also
        gives `flag`, which distinguishes the cells that the run did not match from gaps.

    Raises
    ------
    ParameterError
        An unknown method or `dt_max`, no pairs, or no errors to weigh with.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> one = mosaic(velocity, "median")
    >>> one["v"].dims, int(one["count"].max()), str(one["last_date"].values.max())[:4]
    (('y', 'x'), 99, '2018')
    """
    if method is None and dt_max == "auto" and can_map(velocity):
        mean = mean_map(_count_once(velocity) if read_findings(velocity) is None else velocity)
        scatter = mosaic(velocity, "mean")
        return mean.assign({name: scatter.variables[name] for name in VARIABLES if name not in mean})
    if method is None:
        method = "mean"
    if method not in METHODS:
        raise ParameterError("method", rule=f"must be one of {', '.join(METHODS)}", value=repr(method))
    if not (dt_max in ("auto", None) or (isinstance(dt_max, int | float | np.number) and dt_max > 0)):
        raise ParameterError("dt_max", rule="must be 'auto', a positive number of days, or None", value=repr(dt_max))
    if not velocity.sizes.get("mid_date"):
        raise ParameterError("velocity", rule="needs pairs along mid_date", value=dict(velocity.sizes))
    velocity = add_geometry_error(drop_borrowed(velocity))
    velocity = _count_once(velocity)
    inputs: list[Any] = [velocity[name].transpose("y", "x", "mid_date") for name in ("vx", "vy")]
    inputs += [velocity[f"acquisition_date_img{k}"].variable for k in (1, 2)]
    baselines = baselines_of(velocity) if dt_max == "auto" else None
    if baselines is not None:
        inputs.append(velocity["flag"].transpose("y", "x", "mid_date"))
    elif dt_max not in ("auto", None):
        inputs[0] = inputs[0].where(grid.pair_days(velocity).round() <= dt_max)
    options = {"method": method, "baselines": baselines}
    if method == "weighted":
        inputs += [total_error(velocity, name).transpose(..., "mid_date") for name in ("vx", "vy")]
    elif baselines is not None:
        errors = read_stated_errors(velocity).values()
        inputs += [error.transpose(..., "mid_date") for error in errors if "mid_date" in error.dims]
    results = xr.apply_ufunc(
        _mosaic,
        *(merge_time_chunks(array, "mid_date") for array in inputs),
        kwargs=options,
        dask="parallelized",
        input_core_dims=[["mid_date"]] * len(inputs),
        output_core_dims=[()] * len(VARIABLES),
        output_dtypes=[dtype for dtype, _ in VARIABLES.values()],
    )
    maps = {name: with_attrs(array, VARIABLES[name][1]) for name, array in zip(VARIABLES, results, strict=True)}
    speed = with_attrs(np.hypot(maps["vx"], maps["vy"]), map_attributes("v"))
    out = xr.Dataset({"v": speed, **maps}).reset_coords(drop=True)
    out = not_asked.add_flag(out, not_asked.find_cells(velocity))
    out = out.assign_coords(grid.georeference(grid.geobox_of(velocity)))
    out = out.assign_attrs({**velocity.attrs, **correction_attributes(velocity)}, kind="mosaic")
    return record(out, "mosaic", method=method, dt_max=dt_max)


def _count_once(velocity: xr.Dataset) -> xr.Dataset:
    """Drop the copies of pairs, unless `fuse` has kept them as runs with different kernels."""
    if _has_reruns(without_versions(velocity.attrs).get("provenance", {})):
        return velocity
    copies = _copies.find_copies(_copies.number_pairs(velocity), np.arange(velocity.sizes["mid_date"]))
    if copies is None:
        return velocity
    log.info(
        "mosaic: %s; each cell counts one, unless their source differs",
        format_count(copies.surplus, "pair is a copy of another", "pairs are copies of others"),
    )
    names = [name for name in ("vx", "vy", "flag") if name in velocity]
    return velocity.assign(_copies.drop_copies(velocity[names], copies).data_vars.variables)


def _has_reruns(history: dict[str, Any]) -> bool:
    """Test whether a provenance shows runs of the same scenes that were fused without names."""
    fusions = [step for step in history.get("steps", []) if step.get("step") == "fuse"]
    for step in fusions:
        if step["names"] is None and _copies.find_reruns(step["sources"]):
            return True
        if any(map(_has_reruns, step["sources"])):
            return True
    return False


def _mosaic(
    vx: NDArray[Any],
    vy: NDArray[Any],
    first: NDArray[np.datetime64],
    last: NDArray[np.datetime64],
    *more: NDArray[Any],
    method: str,
    baselines: Baselines | None = None,
) -> tuple[NDArray[Any], ...]:
    """Compute the maps (y, x) of `VARIABLES` for one block, a few cells at a time.

    Parameters
    ----------
    vx, vy : (y, x, pairs) float
    first, last : (pairs,) datetime64
        Dates of both images.
    *more
        The flags (y, x, pairs), only if `baselines` is given; then any errors of `vx` and `vy`, of pairs or of vectors.
    """
    errors = more if baselines is None else more[1:]
    height, width, pairs = vx.shape
    maps = tuple(np.empty((height, width), dtype) for dtype, _ in VARIABLES.values())
    cells = max(1, _AT_ONCE // max(pairs, 1))
    rows = max(1, cells // max(width, 1))
    columns = max(1, min(width, cells))
    for y, x in itertools.product(range(0, height, rows), range(0, width, columns)):
        window = (slice(y, y + rows), slice(x, x + columns))
        window_vx = vx[window]
        window_vy = vy[window]
        window_errors = [error[window] if error.ndim == 3 else error for error in errors]
        if baselines is not None:
            flag = more[0][window]
            is_decorrelated = find_decorrelated(window_vx, window_vy, flag, baselines, window_errors)
            window_vx = np.where(is_decorrelated, np.nan, window_vx)
        parts = _combine_pairs(window_vx, window_vy, first, last, window_errors, method)
        for whole, part in zip(maps, parts, strict=True):
            whole[window] = part
    return maps


def _combine_pairs(
    vx: NDArray[Any],
    vy: NDArray[Any],
    first: NDArray[np.datetime64],
    last: NDArray[np.datetime64],
    errors: list[NDArray[Any]],
    method: str,
) -> tuple[NDArray[Any], ...]:
    """Reduce vectors (y, x, pairs) to the maps of `VARIABLES`, in that order. Only "weighted" uses the errors."""
    valid = np.isfinite(vx) & np.isfinite(vy)
    weight_x = np.ones((), np.float64)
    weight_y = np.ones((), np.float64)
    if method == "weighted":
        error_x, error_y = errors
        with np.errstate(divide="ignore", invalid="ignore"):
            weight_x = 1.0 / np.asarray(error_x, np.float64) ** 2
            weight_y = 1.0 / np.asarray(error_y, np.float64) ** 2
        valid &= np.isfinite(weight_x) & np.isfinite(weight_y)
    count = valid.sum(-1)
    vx = np.where(valid, vx, np.nan).astype(np.float64)
    vy = np.where(valid, vy, np.nan).astype(np.float64)
    if method == "median":
        average_x = median_valid(vx)
        average_y = median_valid(vy)
    else:
        average_x = _weighted_mean(vx, weight_x, valid)
        average_y = _weighted_mean(vy, weight_y, valid)
    std_x, nmad_x = _spread(vx, count)
    std_y, nmad_y = _spread(vy, count)
    no_date = np.datetime64("NaT", "ns")
    earliest = np.fmin.reduce(np.where(valid, first, no_date), -1)
    latest = np.fmax.reduce(np.where(valid, last, no_date), -1)
    return average_x, average_y, std_x, std_y, nmad_x, nmad_y, count, earliest, latest


def _weighted_mean(
    values: NDArray[np.float64], weights: NDArray[np.float64], valid: NDArray[np.bool_]
) -> NDArray[np.float64]:
    """Return the weighted mean of the valid values along the last axis; NaN where there is none."""
    weights = np.where(valid, weights, 0.0)
    total = np.where(valid, values * weights, 0.0).sum(-1)
    with np.errstate(invalid="ignore"):
        mean: NDArray[np.float64] = total / weights.sum(-1)
    return mean


def _spread(values: NDArray[np.float64], count: NDArray[np.int64]) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the standard deviation and the NMAD along the last axis; NaN with fewer than two values.

    Examples
    --------
    >>> std, robust = _spread(np.array([[1.0, 3.0, np.nan]]), np.array([2]))
    >>> float(std[0].round(4)), float(robust[0])
    (1.4142, 1.4826)
    """
    several = count > 1
    mean = np.nansum(values, -1) / np.maximum(count, 1)
    squares = np.nansum((values - mean[..., None]) ** 2, -1)
    std = np.where(several, np.sqrt(squares / np.maximum(count - 1, 1)), np.nan)
    return std, np.where(several, nmad(values, median_valid), np.nan)
