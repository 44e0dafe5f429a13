"""Pairs that have matched relief which stays in place, as a mean map reveals them."""

import zlib
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core import grid
from ..core._advice import advise
from ..core._velocity.vector_errors import total_error
from ..errors import GridError, ParameterError
from ._mean_fit.pairs import SHORT_YEARS

_MIN_MOTION_SIGMAS = 2.0
"""Where the ice moves by less than so many errors of a pair, a stuck match is as good as any."""


def drop_stuck(velocity: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Remove the long pairs that lie nearer to zero than to the mean, in cells where `mean_map` has found stuck ones.

    They get the flag AMBIGUOUS. A lazy velocity stays lazy, and one without such cells is returned as it is.

    Raises
    ------
    ParameterError, GridError
        `mean` is no mean map of this grid.
    """
    if (flow := _read_flow(velocity, mean)) is None:
        return velocity
    is_long = grid.pair_days(velocity).variable >= SHORT_YEARS * grid.YEAR_DAYS
    inputs = [velocity.variables["vx"], velocity.variables["vy"], xr.Variable(("y", "x"), flow), is_long]
    inputs += [total_error(velocity, name).variable for name in ("vx", "vy")]
    is_stuck = xr.apply_ufunc(_find_stuck, *inputs, dask="parallelized", output_dtypes=[np.bool_])
    old = velocity.variables
    new = {name: old[name].where(~is_stuck) for name in ("vx", "vy", "v") if name in old}  # type: ignore[no-untyped-call]
    if "flag" in old and old["flag"].dtype.kind == "u":
        new["flag"] = old["flag"] | is_stuck * old["flag"].dtype.type(flags.AMBIGUOUS)
    return velocity.assign(
        {name: old[name].copy(data=values.transpose(*old[name].dims).data) for name, values in new.items()}
    )


def hash_stuck(velocity: xr.Dataset, mean: xr.Dataset) -> int | None:
    """Return a checksum of all that `drop_stuck` takes from a map; None if it drops nothing."""
    flow = _read_flow(velocity, mean)
    return None if flow is None else zlib.crc32(flow.tobytes())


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


def _find_stuck(vx: Any, vy: Any, flow: Any, is_long: Any, vx_error: Any, vy_error: Any) -> Any:
    squared_speed = flow.real**2 + flow.imag**2
    is_resolved = squared_speed > _MIN_MOTION_SIGMAS**2 * (vx_error**2 + vy_error**2) / 2
    return is_long & is_resolved & (2 * (vx * flow.real + vy * flow.imag) < squared_speed)
