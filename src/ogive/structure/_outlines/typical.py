"""The typical velocity of each cell and its error, from a map, a mosaic, a series or pairs.

Along time it is the weighted median. Its error is the larger of what the stated errors and what the scatter give, for
as many independent values as there are images or separate windows, plus a part that no number of pairs averages out.
"""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...core import grid as grids
from ...core import provenance
from ...core._chunks import merge_time_chunks
from ...core._datasets.variables import DATES
from ...core._statistics import MAD_TO_SIGMA, compute_weighted_median
from ...core._velocity.baselines import baselines_of, find_decorrelated_pairs
from ...core._velocity.error_parts import Sharing, find_parts
from ...core._velocity.median_map import time_dimension
from ...core._velocity.vector_errors import total_error
from ...cube._masks import image_pixel
from ...errors import ParameterError

COMPONENTS = ("vx", "vy")
MEDIAN_EFFICIENCY = 1.2533
"""The error of the median of many values, in errors of their mean."""
UNRESOLVED_PX = 0.05
"""A displacement that stays in any average, because light and surface change [px of the images]."""
MIN_SCATTER_COUNT = 5
"""The fewest values from which a scatter is estimated."""
_DEFAULT_CHIP_PX = 32
_FIRST_SHARE = 0.8
_CLIP_ROUNDS = 20
_CLIPPED_SIGMA = 0.985
"""The share of a normal distribution's standard deviation that is left after repeated clipping."""


def find_chip(velocity: xr.Dataset) -> float:
    """Return the side of a chip [m]: the smallest of the kernel, else that of the errors' correlation, else 32 px.

    A kernel takes its larger chips only where the smallest fails, so the smallest sets the blur of the map.
    """
    history = provenance.without_versions(velocity.attrs).get("provenance", {})
    kernel = history.get("kernel")
    chip_px = kernel.get("chip") if isinstance(kernel, dict) else None
    if isinstance(chip_px, int | float | list):
        return float(np.min(chip_px) * image_pixel(velocity))
    return float(velocity.attrs.get("error_correlation_chip", _DEFAULT_CHIP_PX * image_pixel(velocity)))


def has_errors(velocity: xr.Dataset) -> bool:
    """Test whether a velocity states errors, or the scatter of its pairs."""
    return any(name in velocity for name in ("vx_error", "vx_error_px", "v_error", "vx_nmad"))


def is_single_pair(velocity: xr.Dataset) -> bool:
    """Test whether a velocity is one pair; a map of more than two years is taken for a mosaic."""
    is_one = all(name in velocity.variables and velocity[name].size == 1 for name in DATES)
    windows = _window_days(velocity, None) if is_one else None
    return windows is not None and windows[1] <= 2 * grids.YEAR_DAYS


def reduce_to_map(velocity: xr.Dataset, error: float | None) -> dict[str, xr.Variable]:
    """Return `vx`, `vy`, `vx_error` and `vy_error` on (y, x) [m/yr]; lazy if the velocity is.

    `error` replaces the errors of the velocity. Without any, all values weigh the same and the errors may be NaN.
    """
    time = time_dimension(velocity)
    if set(velocity["vx"].dims) - {time} != {"y", "x"} or 0 in velocity["vx"].shape:
        rule = "must hold maps (y, x), alone or along time"
        fix = "pass what track, invert or open_velocity gives"
        raise ParameterError("velocity", rule=rule, value=dict(velocity["vx"].sizes), fix=fix)
    is_measured = _find_measured(velocity, time)
    floor = _compute_speed_floor(velocity, time)
    seasonal = [part for part in find_parts(velocity, "series") if part.sharing is Sharing.SEASON]
    maps: dict[str, xr.Variable] = {}
    for name in COMPONENTS:
        values = velocity[name].where(is_measured).variable
        errors = _read_errors(velocity, name, error)
        if time is None or time not in values.dims:
            errors = errors + xr.zeros_like(values)
        else:
            values, errors = xr.apply_ufunc(
                median_with_error,
                *(merge_time_chunks(a.transpose(..., time), time) for a in (values, errors + xr.zeros_like(values))),
                kwargs={
                    "independent": _count_independent(velocity, time),
                    "weighted": bool(error) or has_errors(velocity),
                },
                input_core_dims=[[time]] * 2,
                output_core_dims=[(), ()],
                dask="parallelized",
                output_dtypes=[np.float32] * 2,
                keep_attrs=False,
            )
        if error is None:
            drift: Any = sum(velocity[part.variable.format(name)].fillna(0).variable ** 2 for part in seasonal)
            errors = (errors**2 + drift + floor**2) ** 0.5
        maps |= {name: values, f"{name}_error": errors}
    return {name: xr.Variable(("y", "x"), a.transpose("y", "x").data.astype(np.float32)) for name, a in maps.items()}


def _find_measured(velocity: xr.Dataset, time: str | None) -> xr.DataArray:
    """Find the vectors that were measured: not flagged, not filled, and no chance matches of long pairs."""
    flag = velocity["flag"].fillna(flags.NO_DATA).astype(np.uint16)
    is_measured = ~flags.invalid(flag) & (flag & flags.INTERPOLATED == 0)
    if "interp_mask" in velocity:
        is_measured = is_measured & (velocity["interp_mask"] != 1)
    if time == "mid_date" and velocity.sizes[time] > 1 and (baselines := baselines_of(velocity)):
        is_measured = is_measured & ~find_decorrelated_pairs(velocity, baselines)
    return xr.DataArray(is_measured & np.isfinite(velocity["vx"]) & np.isfinite(velocity["vy"]))


def _read_errors(velocity: xr.Dataset, name: str, error: float | None) -> xr.Variable:
    """Return 1 sigma of each value of a component, NaN where there is none."""
    if error is not None:
        return xr.Variable((), np.float32(error))
    if f"{name}_error" in velocity or f"{name}_error_px" in velocity:
        is_pairs = "mid_date" in velocity.dims or f"{name}_error" not in velocity
        return (total_error(velocity, name) if is_pairs else velocity[f"{name}_error"]).variable
    if "v_error" in velocity:
        return velocity["v_error"].variable
    if f"{name}_nmad" in velocity and "count" in velocity:
        # A mean keeps the false matches that the robust scatter ignores. n pairs have at least sqrt(2 n) images.
        steps = provenance.without_versions(velocity.attrs).get("provenance", {}).get("steps", [])
        is_median = any(step.get("step") == "mosaic" and step.get("method") == "median" for step in steps)
        scatter = velocity[f"{name}_nmad"] * MEDIAN_EFFICIENCY if is_median else velocity[f"{name}_std"]
        count = velocity["count"].where(velocity["count"] >= MIN_SCATTER_COUNT)
        return (scatter / (2 * count) ** 0.25).variable
    return xr.Variable((), np.float32(np.nan))


def _window_days(velocity: xr.Dataset, time: str | None) -> tuple[NDArray[np.float64], float] | None:
    """Return the length of each pair or window, and the time from the first date to the last [day]."""
    if all(name in velocity.variables for name in DATES):
        first, last = (np.ravel(velocity[name].values) for name in DATES)
    elif "time_bnds" in velocity.variables:
        bounds = velocity["time_bnds"]
        if time:
            bounds = bounds.transpose(time, ...)
        first, last = np.sort(bounds.values.reshape(-1, 2)).T
    else:
        return None
    day = np.timedelta64(1, "D")
    return np.abs(last - first) / day, float((last.max() - first.min()) / day)


def _count_independent(velocity: xr.Dataset, time: str) -> float:
    """Count the independent values along time: pairs share images, and windows may overlap."""
    if all(name in velocity.variables for name in DATES):
        return max(1.0, np.unique([velocity[name].values for name in DATES]).size - 1.0)
    windows = _window_days(velocity, time)
    return float(velocity.sizes[time]) if windows is None else max(1.0, windows[1] / max(windows[0].mean(), 1e-6))


def _compute_speed_floor(velocity: xr.Dataset, time: str | None) -> float:
    """Return the speed [m/yr] of `UNRESOLVED_PX` in the longest pair or in the whole series, at most in a year."""
    days = grids.YEAR_DAYS
    if windows := _window_days(velocity, time):
        days = min(days, float(windows[0].max()) if DATES[0] in velocity.variables else windows[1])
    return float(UNRESOLVED_PX * image_pixel(velocity) * grids.YEAR_DAYS / max(days, 1e-6))


def describe_ground(values: NDArray[Any]) -> tuple[float, float]:
    """Return mean and standard deviation without the values beyond three of these.

    Not median and MAD: many products round their velocities, so that those jump in steps, or are 0.

    Examples
    --------
    >>> [round(value, 1) for value in describe_ground(np.repeat([-1.0, 0.0, 1.0, 90.0], [20, 60, 20, 5]))]
    [0.0, 0.6]
    """
    values, centre = values.astype(np.float64), float(np.median(values))
    kept = np.abs(values - centre) <= np.quantile(np.abs(values - centre), _FIRST_SHARE)
    for _ in range(_CLIP_ROUNDS):
        centre = float(values[kept].mean())
        scatter = float(values[kept].std())
        kept = np.abs(values - centre) <= 3 * scatter
    return centre, scatter / _CLIPPED_SIGMA


def median_with_error(
    values: NDArray[Any], errors: NDArray[Any], *, independent: float, weighted: bool = True
) -> tuple[NDArray[np.float32], NDArray[np.float32]]:
    """Return the weighted median along the last axis, and its error.

    Examples
    --------
    >>> values, errors = np.array([[1.0, 2.0, 90.0, np.nan]]), np.array([[1.0, 1.0, 1.0, np.nan]])
    >>> [round(float(a[0]), 2) for a in median_with_error(values, errors, independent=3)]
    [2.0, 0.72]
    """
    median, error = (np.full(values.shape[:-1], np.nan, np.float32) for _ in range(2))
    # Row by row, to bound the memory of the sorted copies.
    for row in np.ndindex(values.shape[:-2]):
        part = np.ascontiguousarray(values[row], np.float64)
        sigma = np.ascontiguousarray(errors[row], np.float64) if weighted else np.ones(part.shape)
        is_valid = np.isfinite(part) & np.isfinite(sigma) & (sigma > 0)
        weights = np.where(is_valid, 1 / np.where(is_valid, sigma, 1.0) ** 2, 0.0)
        part = np.where(is_valid, part, np.nan)
        count = is_valid.sum(-1)
        total = np.where(count > 0, weights.sum(-1), np.nan)
        median[row] = middle = compute_weighted_median(part, weights, axis=-1, tie=1e-9)
        # The scatter in units of the stated errors can only raise them.
        deviations = np.abs(part - middle[..., None]) * np.sqrt(weights)
        scatter = MAD_TO_SIGMA * compute_weighted_median(deviations, weights, axis=-1, tie=1e-9)
        scale = np.fmax(np.where(count >= MIN_SCATTER_COUNT, scatter, np.nan), 1.0 if weighted else np.nan)
        sharing = np.maximum(count / independent, 1.0)
        error[row] = scale * np.where(count > 2, MEDIAN_EFFICIENCY, 1.0) * np.sqrt(sharing / total)
    return median, error
