"""The error of pairs whose images may be from two orbits: nothing names them, and they are not whole cycles apart."""

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid, provenance
from ..core._attrs import ORBITS
from ..core._sensor_files import list_repeat_cycles
from ..core._velocity.error_parts import PARALLAX, add_part
from ..core._velocity.vector_errors import has_matcher_errors, is_radar
from ..cube._masks import image_pixel
from ..track._orbits import TYPICAL_OFFSET_M, name_tracks

_PIXEL_TOLERANCE = 0.02
"""Relative change of a pixel's size by reprojection."""


def add_unknown_parallax(velocity: xr.Dataset) -> xr.Dataset:
    """Give the pairs that may be from two orbits the error of a typical parallax, only once; lazy if the input is."""
    if PARALLAX.variable in velocity or not (is_unsure := find_unsure_pairs(velocity)).any():
        return velocity
    return add_typical_parallax(velocity, is_unsure)


def add_typical_parallax(velocity: xr.Dataset, pairs: NDArray[np.bool_]) -> xr.Dataset:
    """Widen the errors of some pairs by a typical parallax, as an error that all their cells share."""
    error = pairs * TYPICAL_OFFSET_M * grid.YEAR_DAYS / grid.pair_days(velocity).values
    return add_part(velocity, PARALLAX, xr.Variable("mid_date", error.astype(np.float32)))


def find_unsure_pairs(velocity: xr.Dataset) -> NDArray[np.bool_]:
    """Test which of ogive's own optical pairs lack an orbit, and have a baseline that no single orbit gives."""
    if not (set(ORBITS) <= set(velocity.variables) and has_matcher_errors(velocity)):
        return np.zeros(velocity.sizes.get("mid_date", 1), np.bool_)
    first, second = (name_tracks(np.ravel(velocity[name].values)) for name in ORBITS)
    is_unsure = ((first == "") | (second == "")) & ~is_radar(velocity, 1)
    if not is_unsure.any():
        return np.asarray(is_unsure)
    span = velocity["acquisition_date_img2"].values - velocity["acquisition_date_img1"].values
    pixels_m = image_pixel(velocity) * provenance.list_pixel_ratios(velocity)
    return np.asarray(is_unsure & _is_off_cycle(np.round(span / np.timedelta64(1, "D")), pixels_m))


def _is_off_cycle(days: NDArray[np.float64], pixels_m: NDArray[np.float64]) -> NDArray[np.bool_]:
    """Test which baselines fit no satellite that has such pixels. Finer images than any satellite's pass.

    Pixels of a satellite's finest size are taken for its own. Others may be resampled from any finer ones.

    Examples
    --------
    >>> _is_off_cycle(np.array([10, 12, 10, 16, 10, 12, 12.0]), np.array([10, 10, 15, 15, 30, 30, 3.0])).tolist()
    [False, True, True, False, False, True, False]
    """
    cycles = list_repeat_cycles()
    ratios = np.array([pixels_m / min(cycle["pixel_sizes"]) for cycle in cycles])
    is_own = np.abs(ratios - 1) <= _PIXEL_TOLERANCE
    is_possible = np.where(is_own.any(axis=0), is_own, ratios > 1)
    is_whole = np.array([days % cycle["days"] == 0 for cycle in cycles])
    return np.asarray(is_possible.any(axis=0) & ~(is_possible & is_whole).any(axis=0))
