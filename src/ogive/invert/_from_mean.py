"""Corrections that a series takes from the mean map of its pairs: offsets of images, stuck pairs, and paces."""

import json
import zlib
from functools import partial
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core import grid
from ..core._advice import advise
from ..core._velocity.error_parts import REGISTRATION, STUCK, subtract_parts
from ..core._velocity.vector_errors import has_matcher_errors, registration_error, total_error
from ..errors import GridError, ParameterError
from ._coarse_pairs import COARSE_STUCK, find_coarse_long
from ._mean_fit.offsets import Offsets
from ._mean_fit.pairs import SHORT_YEARS
from ._outlines import OUTLINE
from ._pace.curve import PACES, Pace, read_paces
from ._pairs import read_pair_fields, to_epoch_days

_MIN_MOTION_SIGMAS = 2.0
"""A stuck match is as good as any where the ice moves by less than so many errors of a pair."""
OFFSETS = "image_offsets"
"""Attribute of a mean map, in JSON. `images`: for each the time [day since 1970], the offset along x and y, and 1 sigma
of what remains [m]. `velocity_error`: 1 sigma of the part that looks like a uniform flow [meter/year]."""
PACE_MAPS = (OUTLINE, "flow_x", "flow_y", "gain", "pace_share")
"""The layers that a series takes from a map to follow its paces."""
_MIN_STUCK_FRACTION = 0.01
"""A stuck error below this fraction of the map's error counts as none, so that an update can keep such cells."""
_STRAY_STUCK_SHARE = 0.25
"""A cell with so many stuck pairs for each good one has no `pace_share`."""
_SAME_IMAGE_DAYS = 0.002
_ASSUMED_COMMON_FRACTION = 0.5**0.5
"""Other products state no registration error, and the sensor's would take up their whole error: half of its variance
counts."""


def find_uncorrected(velocity: xr.Dataset) -> NDArray[np.bool_]:
    """Find the pairs that still hold the offset between two images; a stack holds those of many."""
    is_single = np.full(velocity.sizes["mid_date"], "stack_count" not in velocity)
    return np.asarray(
        is_single & (velocity["stable_shift_flag"].values == 0 if "stable_shift_flag" in velocity else True)
    )


def read_common_error(velocity: xr.Dataset) -> NDArray[np.float64]:
    """Return the part of the errors of vx and vy that all cells of a pair share, (2, pairs) [meter/year]."""
    common = np.nan_to_num([registration_error(velocity, name).values for name in ("vx", "vy")]).astype(np.float64)
    is_stated = "vx_registration_error" in velocity or has_matcher_errors(velocity)
    return np.asarray(common if is_stated else common * _ASSUMED_COMMON_FRACTION)


def describe_offsets(offsets: Offsets, t1: NDArray[Any], t2: NDArray[Any]) -> dict[str, str]:
    """Return the attribute `OFFSETS`, given the dates of the offsets' pairs."""
    pairs, n = offsets.pairs, len(offsets.of_images)
    images, times = np.concatenate([pairs.image1, pairs.image2]), np.full(n, np.inf)
    np.minimum.at(times, images, to_epoch_days(np.concatenate([t1, t2])))
    remaining = np.bincount(images, np.tile((pairs.registration**2).mean(0), 2)) / (2 * np.bincount(images))
    rows = np.stack([times, offsets.of_images.real, offsets.of_images.imag, np.sqrt(remaining)], 1)
    uniform = abs(pairs.shared[-1] @ pairs.years) / (pairs.years @ pairs.years)
    stored = {"images": rows[np.isfinite(rows[:, 1])].round(3).tolist(), "velocity_error": round(float(uniform), 3)}
    return {OFFSETS: json.dumps(stored, separators=(",", ":"))}


def remove_offsets(velocity: xr.Dataset, mean: xr.Dataset) -> tuple[xr.Dataset, float]:
    """Subtract the map's offsets from the pairs that hold them, and give these pairs the errors that remain.

    Also returns the error that all of them then share [meter/year]. A lazy velocity stays lazy.
    """
    if OFFSETS not in mean.attrs:
        return velocity, 0.0
    stored, fields = json.loads(mean.attrs[OFFSETS]), read_pair_fields(velocity)[0]
    rows, is_free = np.array(stored["images"]), find_uncorrected(velocity)
    ends = []
    for times in (fields["t1"], fields["t2"]):
        ends.append(rows[np.searchsorted(rows[:, 0], times - _SAME_IMAGE_DAYS).clip(max=len(rows) - 1)])
        is_free &= np.abs(ends[-1][:, 0] - times) <= _SAME_IMAGE_DAYS
    if not is_free.any():
        return velocity, 0.0
    rate, changed = is_free * grid.YEAR_DAYS / (fields["t2"] - fields["t1"]), {}
    for k, (name, common) in enumerate(zip(("vx", "vy"), read_common_error(velocity), strict=True)):
        parts = (ends[1] - ends[0])[:, 1 + k] * rate, common * is_free, np.hypot(ends[0][:, 3], ends[1][:, 3]) * rate
        offset, removed, remaining = (xr.Variable("mid_date", values.astype(np.float32)) for values in parts)
        total = total_error(velocity, name).variable
        changed[name] = velocity[name].variable - offset
        changed[f"{name}_error"] = np.sqrt(subtract_parts(total, removed) + remaining**2).where(total > 0)
        changed[REGISTRATION.variable.format(name)] = remaining  # so that no reader adds that of the sensor
    return velocity.drop_vars(["vx_error_px", "vy_error_px"], errors="ignore").assign(changed), stored["velocity_error"]


def drop_stuck(velocity: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Remove the long pairs that lie nearer to zero than to the flow of their time, where `mean_map` found such.

    So are those of coarser pixels that it has left out. They get the flag AMBIGUOUS.
    A lazy velocity stays lazy, and one without such cells is returned as it is.

    Raises
    ------
    ParameterError, GridError
        `mean` is no mean map of this grid.
    """
    flow = _read_flow(velocity, mean)
    if (cells := _read_coarse_stuck(velocity, mean)) is not None:
        velocity = drop_coarse_long(velocity, cells)
    if flow is None:
        return velocity
    is_long = grid.pair_days(velocity).variable >= SHORT_YEARS * grid.YEAR_DAYS
    paces, maps = read_pace_maps(velocity, mean)
    times = [read_pair_fields(velocity)[0][name] for name in ("t1", "t2")]
    changes = np.array([0 * times[0], *(pace.measure_change(*times) for pace in paces)], np.float32)
    inputs = [velocity.variables["vx"], velocity.variables["vy"], xr.Variable(("y", "x"), flow)]
    inputs += [maps["gain"].variable, maps[OUTLINE].variable, xr.Variable("mid_date", np.arange(is_long.size)), is_long]
    inputs += [total_error(velocity, name).variable for name in ("vx", "vy")]
    find = partial(_find_stuck, changes=changes)
    is_stuck = xr.apply_ufunc(find, *inputs, dask="parallelized", output_dtypes=[np.bool_])
    return _drop_vectors(velocity, is_stuck)


def drop_coarse_long(velocity: xr.Dataset, cells: NDArray[np.bool_]) -> xr.Dataset:
    """Remove the long pairs of coarser pixels in some cells (y, x), as `drop_stuck` does."""
    return _drop_vectors(
        velocity, velocity.variables["vx"].notnull() & find_coarse_long(velocity) & xr.Variable(("y", "x"), cells)
    )


def _drop_vectors(velocity: xr.Dataset, is_stuck: xr.Variable) -> xr.Dataset:
    old = velocity.variables
    new = {name: old[name].where(~is_stuck) for name in ("vx", "vy", "v") if name in old}  # type: ignore[no-untyped-call]
    if "flag" in old and old["flag"].dtype.kind == "u":
        new["flag"] = old["flag"] | is_stuck * old["flag"].dtype.type(flags.AMBIGUOUS)
    return velocity.assign(
        {name: old[name].copy(data=values.transpose(*old[name].dims).data) for name, values in new.items()}
    )


def read_pace_maps(velocity: xr.Dataset, mean: xr.Dataset) -> tuple[tuple[Pace, ...], dict[str, xr.DataArray]]:
    """Return the paces of a map, and the `PACE_MAPS` (y, x) of the velocity's cells.

    There is no pace if the pairs reach beyond the period of the map.
    """
    paces = read_paces(mean.attrs) if {OUTLINE, "pace_gain", "count"} <= set(mean) else ()
    fields = read_pair_fields(velocity)[0]
    if paces and (fields["t1"].min() < paces[0].start - 1 or fields["t2"].max() > paces[0].end + 1):
        paces = ()
    maps = mean.sel(y=velocity["y"].values, x=velocity["x"].values)
    vx, vy, n_stuck = (np.nan_to_num(maps[name].transpose("y", "x").values) for name in ("vx", "vy", "stuck_count"))
    outline = np.zeros(vx.shape, np.uint16)
    gain = np.zeros(vx.shape, np.float32)
    if paces:
        outline[:] = np.nan_to_num(maps[OUTLINE].transpose("y", "x").values)
        gain[:] = np.nan_to_num(maps["pace_gain"].transpose("y", "x").values)
    totals = np.array([np.inf, *(max(pace.cells * pace.speed, 1e-9) for pace in paces)])
    # Long pairs that partly stick leave errors of which the pace knows nothing.
    n_good = maps["count"].transpose("y", "x").values if paces else 1
    soundness = np.clip(1 - n_stuck / (_STRAY_STUCK_SHARE * np.fmax(n_good, 1)), 0, 1)
    share = (soundness * np.hypot(vx, vy) / totals[outline]).astype(np.float32)
    arrays = zip(PACE_MAPS, (outline, vx, vy, gain, share), strict=True)
    return paces, {name: xr.DataArray(values, dims=("y", "x")) for name, values in arrays}


def read_stuck_errors(velocity: xr.Dataset, mean: xr.Dataset) -> dict[str, xr.DataArray]:
    """Return the map's errors (y, x) from stuck pairs that count as good, by name; empty if there are none."""
    if not all(name in mean for name in STUCK.variables):
        return {}
    maps = mean.sel(y=velocity["y"].values, x=velocity["x"].values)
    errors = {}
    for component, name in zip(("vx", "vy"), STUCK.variables, strict=True):
        error = maps[name].where(maps[name] > _MIN_STUCK_FRACTION * maps.get(f"{component}_error", 0), 0)
        errors[name] = error.transpose("y", "x").values.astype(np.float32)
    if not any(error.any() for error in errors.values()):
        return {}
    return {name: xr.DataArray(error, dims=("y", "x")) for name, error in errors.items()}


def add_stuck_errors(
    series: dict[str, NDArray[Any]], errors: list[NDArray[np.float32]], edges: NDArray[np.float64]
) -> dict[str, NDArray[Any]]:
    """Widen the errors of an estimator's outputs, in windows with these edges, by `read_stuck_errors` of their cells.

    The speed gets the whole length of that error, since a window that is stuck points in any direction.
    """
    x_error, y_error = errors
    length = np.hypot(x_error, y_error)
    years = (edges[:, 1:] - edges[0, 0]) / grid.YEAR_DAYS
    added = {
        "vx_error": x_error,
        "vy_error": y_error,
        "v_error": length,
        "vx0_error": x_error,
        "vy0_error": y_error,
        "v0_error": length,
        "d_error": years * np.maximum(x_error, y_error),
    }
    return series | {name: np.hypot(series[name], error) for name, error in added.items() if name in series}


def hash_mean(velocity: xr.Dataset, mean: xr.Dataset) -> int | None:
    """Return a checksum of all that a series takes from a map; None if that is nothing."""
    flow = _read_flow(velocity, mean)
    taken = (b"" if flow is None else flow.tobytes()) + str(mean.attrs.get(OFFSETS, "")).encode()
    taken += b"" if (cells := _read_coarse_stuck(velocity, mean)) is None else cells.tobytes()
    taken += b"".join(error.values.tobytes() for error in read_stuck_errors(velocity, mean).values())
    paces, maps = read_pace_maps(velocity, mean)
    taken += mean.attrs[PACES].encode() + b"".join(layer.values.tobytes() for layer in maps.values()) if paces else b""
    return zlib.crc32(taken) if taken else None


def _read_flow(velocity: xr.Dataset, mean: xr.Dataset) -> NDArray[np.complex64] | None:
    """Return the mean velocity (y, x) of the cells with stuck pairs, and 0 elsewhere; None if there are none."""
    fix = advise("pass what {ogive.mean_map} gives for these pairs")
    if not all(name in mean and set(mean[name].dims) == {"y", "x"} for name in ("vx", "vy", "stuck_count")):
        raise ParameterError("mean", rule="needs the maps vx, vy and stuck_count", value=list(mean), fix=fix)
    if not all(np.isin(velocity[axis].values, mean[axis].values).all() for axis in ("y", "x")):
        raise GridError("mean", rule="must hold every cell of the velocity", value=dict(mean.sizes), fix=fix)
    maps = mean[["vx", "vy", "stuck_count"]].sel(y=velocity["y"].values, x=velocity["x"].values).transpose("y", "x")
    flow = np.where(maps["stuck_count"].values > 0, maps["vx"].values + 1j * maps["vy"].values, 0)
    return np.ascontiguousarray(flow, np.complex64) if flow.any() else None


def _read_coarse_stuck(velocity: xr.Dataset, mean: xr.Dataset) -> NDArray[np.bool_] | None:
    """Return the cells (y, x) where the map has left out long pairs of coarser pixels; None if there are none."""
    if COARSE_STUCK not in mean:
        return None
    cells = mean[COARSE_STUCK].sel(y=velocity["y"].values, x=velocity["x"].values).transpose("y", "x").values == 1
    return cells if cells.any() else None


def _find_stuck(
    vx: Any, vy: Any, flow: Any, gain: Any, outline: Any, pair: Any, is_long: Any, *errors: Any, changes: NDArray[Any]
) -> Any:
    """Judge vectors by the flow of their own time. `changes` (1 + paces, pairs) are those of the paces."""
    pace = np.maximum(1 + gain * changes[outline, pair], 0)
    squared_speed = pace**2 * (flow.real**2 + flow.imag**2)
    is_resolved = squared_speed > _MIN_MOTION_SIGMAS**2 * (errors[0] ** 2 + errors[1] ** 2) / 2
    return is_long & is_resolved & (2 * pace * (vx * flow.real + vy * flow.imag) < squared_speed)
