"""Rounding of pairs to the digits that mean something. The other bits are noise, which no codec can compress.

The values stay float32, so readers need no decoding.
"""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..kinds import COMPONENTS, PAIR_DIMENSION
from .vector_errors import total_error

_STEPS_PER_ERROR = 64
"""A velocity moves by half a step at most, which is under 1 % of its error."""
_BITS = {
    **dict.fromkeys(("corr", "snr", "peak_ratio", "valid_fraction"), 6),
    **{f"{name}_{part}": 9 for name in COMPONENTS for part in ("error_px", "smoothing_error", "smoothing_estimate")},
}
"""The bits of the mantissa that are kept: 6 move a value by 0.8 % at most, and 9 by 0.1 %."""
_SPEED_ERROR_BITS = 9


def round_pairs(pairs: xr.Dataset) -> xr.Dataset:
    """Round the vectors of pairs, their errors and their measures of quality; lazy if the pairs are."""
    old = pairs.variables
    new = {name: _apply(round_mantissa, old[name], bits=bits) for name, bits in _BITS.items() if name in old}
    errors = [total_error(pairs, name).variable for name in COMPONENTS]
    new |= {name: _apply(round_to_error, old[name], *errors) for name in COMPONENTS}
    if "v" in old:
        new["v"] = _apply(_round_speed, new["vx"], new["vy"], *errors)
    return pairs.assign({name: old[name].copy(data=new[name].transpose(*old[name].dims).data) for name in new})


def round_speed_error(pairs: xr.Dataset) -> xr.Dataset:
    """Round `v_error` of pairs, which a store holds for other programs alone."""
    error = pairs.variables.get("v_error")
    if error is None or error.dims != (PAIR_DIMENSION, "y", "x") or error.dtype != np.float32:
        return pairs
    return pairs.assign(v_error=error.copy(data=_apply(round_mantissa, error, bits=_SPEED_ERROR_BITS).data))


def _apply(function: Any, *variables: xr.Variable, **options: int) -> Any:
    return xr.apply_ufunc(function, *variables, kwargs=options, dask="parallelized", output_dtypes=[variables[0].dtype])


def round_mantissa(values: NDArray[Any], bits: int) -> NDArray[Any]:
    """Keep so many bits after the leading one.

    Examples
    --------
    >>> round_mantissa(np.array([0.7, -1001.0, 0.0, np.nan], np.float32), 6).tolist()
    [0.703125, -1000.0, 0.0, nan]
    """
    fraction, exponent = np.frexp(values)
    return np.asarray(np.ldexp(np.rint(np.ldexp(fraction, bits + 1)), exponent - bits - 1))


def round_to_error(values: NDArray[Any], x_error: NDArray[Any], y_error: NDArray[Any]) -> NDArray[Any]:
    """Round to a power of two that is small beside both errors. A value without errors stays as it is.

    Examples
    --------
    >>> round_to_error(np.full(3, 100.3), np.array([40.0, 40.0, np.nan]), np.array([80.0, 0.0, 1.0])).tolist()
    [100.5, 100.3, 100.3]
    """
    error = np.minimum(x_error, y_error)
    exponent = np.frexp(error / _STEPS_PER_ERROR)[1] - 1
    rounded = np.ldexp(np.rint(np.ldexp(values, -exponent)), exponent)
    return np.where(np.isfinite(error) & (error > 0), rounded, values)


def _round_speed(vx: NDArray[Any], vy: NDArray[Any], *errors: NDArray[Any]) -> NDArray[Any]:
    return round_to_error(np.hypot(vx, vy), *errors)
