"""The speed and its error, from the components of a velocity and their errors."""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...errors import ParameterError
from .._attrs import RATE, with_attrs
from .vector_errors import split_total


def speed(
    vx: NDArray[Any], vy: NDArray[Any], vx_error: NDArray[Any], vy_error: NDArray[Any]
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the norm of a mean velocity, and its error.

    Average the components first, never the speeds: noise biases a mean of speeds upwards.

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
    """Add `v_error` [meter/year], from the error of each vector, or of its pair where it has none. Stays lazy.

    Raises
    ------
    ParameterError
        The dataset has no errors of vx and vy.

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
    parts = [np.float32(0.0) if part is None else part for name in ("vx", "vy") for part in split_total(velocity, name)]
    vectors = (velocity["vx"], velocity["vy"], *parts)
    error = xr.apply_ufunc(_total_speed_error, *vectors, dask="parallelized", output_dtypes=[np.float32])
    attrs = {**RATE, "long_name": "error of v, propagated from vx and vy"}
    return velocity.assign(v_error=with_attrs(error.transpose(*velocity["vx"].dims), attrs))


def _total_speed_error(vx: Any, vy: Any, *parts: Any) -> Any:
    """Return the error of the speed from the `split_total` of both components."""
    totals = [
        np.where(
            np.isnan(per_vector),
            per_pair,
            np.sqrt(per_vector * per_vector + missing * missing) if np.any(missing) else per_vector,
        )
        for per_vector, per_pair, missing in (parts[:3], parts[3:])
    ]
    return _speed_error(vx, vy, *totals)


def _speed_error(*vectors: NDArray[Any]) -> NDArray[np.float32]:
    return np.where(np.isfinite(vectors[0]), speed(*vectors)[1], np.nan).astype(np.float32)
