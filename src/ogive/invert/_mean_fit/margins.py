"""The drift that all images share, from the rule that ice does not flow through its outline.

Offsets that grow steadily with time add one false velocity to all cells. It leads into the ice on one side of a
glacier, and out of it on the other. Real flow across a margin is slow, and alike on both sides. So a robust regression
of the inward velocity on the direction of the margin gives the drift.

Only rock counts as a margin. A divide between two outlines, the edge of the map and a front at known water do not.
"""

from typing import NamedTuple

import numpy as np
from scipy import ndimage

from ...core._statistics import MAD_TO_SIGMA
from .._outlines import MIN_CELLS
from .model import Complex, Fits, Float, Mask, has_flow, read_flow, sum_variances

_BAND_M = (60.0, 260.0)
"""Cells count between these distances from the margin. Nearer ones match the rock, and farther ones follow the bed."""
_SMOOTHING_CELLS = 1.5
_MIN_SLOPE = 0.3
"""Where the distance from the margin grows less than this per metre, two margins are about equally near."""
_REAL_INFLOW = 5.0
"""1 sigma of the real flow across the margin in one cell [meter/year]."""
_ITERATIONS = 20
_CAUCHY_SCALES = 1.5
_MAX_MISFIT = 2.5
"""If the inflow scatters by more than this many times its noise, much ice does cross the outline, and it shows no
drift. Alpine glaciers have 0.6 to 1.4, and a tongue that calves along much of its outline has over 5."""
_STRETCH_PX = 64
"""The cells in a square of this side are one independent stretch of the margin."""
_OPEN_STRETCHES = 3.0
"""So many stretches may be unknown fronts, or cuts through the ice. They alone must not decide a direction."""
_LEAK_FRACTION = 0.15
"""Ice flows in at the head of a glacier and out at its tongue, which looks like a drift. This is its 1 sigma, as a
fraction of the scatter of the real velocities."""


class Drift(NamedTuple):
    """The false velocity that the margins show in all cells."""

    velocity: Float
    """(2,): east and north [meter/year]."""
    precision: Float
    """(2, 2): the inverse of its covariance. It is 0 along a straight trunk, and without margins."""


NO_DRIFT = Drift(np.zeros(2), np.zeros((2, 2)))


def find_margins(is_ice: Mask, is_water: Mask, cell: float) -> Complex:
    """Return the direction into the ice for the cells (y, x) near a margin, and 0 for all others.

    Examples
    --------
    >>> is_ice = np.tile(np.arange(12) > 3, (5, 1))
    >>> find_margins(is_ice, np.zeros_like(is_ice), 80.0)[2].real.round().tolist()
    [0.0, 0.0, 0.0, 0.0, 0.0, 1.0, 1.0, 0.0, 0.0, 0.0, 0.0, 0.0]
    """
    if is_ice.all() or not is_ice.any() or min(is_ice.shape) < 2:
        return np.zeros(is_ice.shape, complex)
    inside, nearest = ndimage.distance_transform_edt(is_ice, return_indices=True)
    depth = np.where(is_ice, inside - 0.5, 0.5 - ndimage.distance_transform_edt(~is_ice))
    south, east = np.gradient(ndimage.gaussian_filter(depth, _SMOOTHING_CELLS))
    slope = np.hypot(east, south)
    is_in_band = (depth * cell > _BAND_M[0]) & (depth * cell < _BAND_M[1])
    is_margin = is_in_band & (slope > _MIN_SLOPE) & ~is_water[tuple(nearest)]
    return np.asarray(is_margin * (east - 1j * south) / np.maximum(slope, _MIN_SLOPE))


def measure_drift(fits: Fits, inward: Complex, position: Complex) -> Drift:
    """Estimate the drift from fitted cells, their directions by `find_margins`, and their places on the map [px]."""
    is_used = has_flow(fits) & (inward != 0)
    if is_used.sum() < MIN_CELLS:
        return NO_DRIFT
    inward = inward[is_used]
    inflow = (read_flow(fits[is_used]) * inward.conj()).real
    design = np.stack([inward.real, inward.imag, np.ones(inward.size)], 1)
    sigma = np.sqrt(sum_variances(fits[is_used]) / 2 + _REAL_INFLOW**2)
    trust = np.ones(inward.size)
    for _ in range(_ITERATIONS):
        root_weight = np.sqrt(trust) / sigma
        solution = np.linalg.lstsq(design * root_weight[:, None], inflow * root_weight, rcond=1e-3)[0]
        residual = inflow - design @ solution
        scatter = max(MAD_TO_SIGMA * np.median(np.abs(residual)), _REAL_INFLOW)
        trust = 1 / (1 + (residual / (_CAUCHY_SCALES * scatter)) ** 2)
    noise_variance = (fits["local_error_x"] ** 2 + fits["local_error_y"] ** 2)[is_used] / 2 + _REAL_INFLOW**2
    if MAD_TO_SIGMA * np.median(np.abs(residual) / np.sqrt(noise_variance)) > _MAX_MISFIT:
        return NO_DRIFT

    # How many independent stretches face each direction?
    squares = np.floor(position[is_used].real / _STRETCH_PX) + 1j * np.floor(position[is_used].imag / _STRETCH_PX)
    centred = design[:, :2] - np.average(design[:, :2], 0, trust)
    stretches, axes = np.linalg.eigh(np.unique(squares).size * (trust * centred.T) @ centred / inward.size)
    stretches = np.maximum(stretches - _OPEN_STRETCHES, 0)
    leak_variance = _LEAK_FRACTION**2 * _measure_real_variance(fits[has_flow(fits)])
    precision = stretches / (scatter**2 + stretches * leak_variance)
    return Drift(solution[:2].astype(np.float64), (axes * precision) @ axes.T)


def _measure_real_variance(fits: Fits) -> float:
    """Return the variance of the velocity between cells, less that of their noise. No drift changes it."""
    variance = sum_variances(fits)
    weight = 1 / (variance + _REAL_INFLOW**2 + np.median(variance))
    flow = read_flow(fits)
    deviation = flow - np.average(flow, weights=weight)
    return max(float(np.average(np.abs(deviation) ** 2 - variance, weights=weight)), 0.0)
