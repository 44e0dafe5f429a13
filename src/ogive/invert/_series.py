"""Variables that every series has, and how a speed follows from its components."""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core._attrs import labelled
from ..core._velocity.vector_errors import error_parts
from ..errors import ParameterError
from ._observations import Variable

RATE: dict[str, Any] = {"units": "meter/year", "grid_mapping": "mapping"}


def in_time(units: str, long_name: str, dtype: type = np.float32, **attrs: str) -> Variable:
    """A variable with a value for each window."""
    return Variable("t", dtype, {"units": units, "grid_mapping": "mapping", **attrs, "long_name": long_name})


def of_pixel(units: str, long_name: str, dtype: type = np.float32) -> Variable:
    """A variable with one value for each pixel."""
    return Variable("", dtype, {"units": units, "grid_mapping": "mapping", "long_name": long_name})


COMMON: dict[str, Variable] = {
    "vx": in_time("meter/year", "window mean of vx", standard_name="land_ice_surface_x_velocity"),
    "vy": in_time("meter/year", "window mean of vy", standard_name="land_ice_surface_y_velocity"),
    "v": in_time("meter/year", "norm of vx and vy"),
    "vx_error": in_time("meter/year", "error of vx, 1 sigma of the window mean"),
    "vy_error": in_time("meter/year", "error of vy, 1 sigma of the window mean"),
    "v_error": in_time("meter/year", "error of v, propagated from vx and vy"),
    "count": in_time("1", "effective number of pairs: sum of the robust weights"),
    "flag": Variable("t", np.uint16, {**flags.attributes(), "grid_mapping": "mapping"}),
    "n_pairs": of_pixel("1", "number of pairs with a velocity and an error", np.uint32),
    "n_screened": of_pixel("1", "number of pairs that screening left out", np.uint32),
    "n_rejected": of_pixel("1", "number of pairs with robust weight 0", np.uint32),
    "dt_max": of_pixel("day", "longest baseline let in; inf = any"),
}
"""Variables of every method: `t` where they have a time, dtype, attributes."""


def speed(
    vx: NDArray[Any], vy: NDArray[Any], vx_error: NDArray[Any], vy_error: NDArray[Any]
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Norm of a mean velocity, and its error. Components are averaged before, never speeds: noise makes those larger.

    Examples
    --------
    >>> v, error = speed(np.array([3.0, 0.0]), np.array([4.0, 0.0]), np.array([1.0, 2.0]), np.array([2.0, 2.0]))
    >>> v.tolist(), error.round(3).tolist()
    ([5.0, 0.0], [1.709, 2.0])
    """
    x, y, sx, sy = (np.asarray(a, np.float64) for a in (vx, vy, vx_error, vy_error))
    norm = np.sqrt(x * x + y * y)  # hypot is slower, and no velocity overflows
    with np.errstate(invalid="ignore", divide="ignore"):
        # Ice that does not move has no direction: its speed is as uncertain as one component.
        error = np.where(norm > 0, np.sqrt((x * sx) ** 2 + (y * sy) ** 2) / norm, np.sqrt((sx * sx + sy * sy) / 2))
    return norm, error


def with_speed_error(velocity: xr.Dataset) -> xr.Dataset:
    """The same with `v_error` [meter/year], lazily where it is lazy: of each vector, of its pair where it has none.

    Raises
    ------
    ParameterError
        There is no error in it.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> with_speed_error(velocity_cube("100")[0])["v_error"].dims
    ('mid_date', 'y', 'x')
    """
    if "v_error" in velocity:
        return velocity
    if not all({f"{name}_error", f"{name}_error_px"} & set(velocity.variables) for name in ("vx", "vy")):
        raise ParameterError("dataset", rule="needs vx_error and vy_error, or v_error", fix="show another layer")
    # The parts go into one task: a store writes this with every block.
    parts = [np.float32(0.0) if part is None else part for name in ("vx", "vy") for part in error_parts(velocity, name)]
    vectors = (velocity["vx"], velocity["vy"], *parts)
    error = xr.apply_ufunc(_total_speed_error, *vectors, dask="parallelized", output_dtypes=[np.float32])
    attrs = {**RATE, "long_name": "error of v, propagated from vx and vy"}
    return velocity.assign(v_error=labelled(error.transpose(*velocity["vx"].dims), attrs))


def _total_speed_error(vx: Any, vy: Any, *parts: Any) -> Any:
    """From the `error_parts` of both components."""
    totals = [
        np.where(np.isnan(own), pair, np.sqrt(own * own + missing * missing) if np.any(missing) else own)
        for own, pair, missing in (parts[:3], parts[3:])
    ]
    return _speed_error(vx, vy, *totals)


def _speed_error(*vectors: NDArray[Any]) -> NDArray[np.float32]:
    return np.where(np.isfinite(vectors[0]), speed(*vectors)[1], np.nan).astype(np.float32)
