"""The weights of a width, and the variance of a slope when the errors of neighbouring cells are correlated."""

import math
from collections.abc import Sequence

import numpy as np
from odc.geo.geobox import GeoBox

from ...clean._correlation import Correlation
from ...core import ground
from .model import FitWeights, Float

SIGMAS_PER_WIDTH = math.sqrt(12)
"""A difference between two points averages the gradient between them; that box has a sigma of 1 / sqrt(12)."""
_RADIUS_SIGMAS = 3.0
"""The weights end here, at 1 % of their peak."""


def make_window(geobox: GeoBox, width: float, correlations: Sequence[Correlation], *, debias: bool) -> FitWeights:
    """Return the window of a width [m], with the largest noise that any of the correlations gives."""
    height_m, width_m = ground.cell_size(geobox)
    along_y, along_x = (_make_weights(width / SIGMAS_PER_WIDTH / cell) for cell in (height_m, width_m))
    gain_y = max(_slope_gain(along_y, along_x, height_m, width_m, model) for model in correlations)
    gain_x = max(_slope_gain(along_x, along_y, width_m, height_m, model) for model in correlations)
    # The mean over both axes of the variance of v[i - 1] - 2 v[i] + v[i + 1].
    step_y = np.array([height_m, 0.0])
    step_x = np.array([0.0, width_m])
    next_cell, second_cell = (float(correlations[0].at(k * step_y, k * step_x).mean()) for k in (1, 2))
    roughness = 6 - 8 * next_cell + 2 * second_cell if debias else 0.0
    return FitWeights(along_y, along_x, abs(geobox.resolution.y), abs(geobox.resolution.x), gain_y, gain_x, roughness)


def _make_weights(sigma_cells: float) -> Float:
    offsets = np.arange(round(_RADIUS_SIGMAS * sigma_cells) + 1.0)
    return np.exp(-0.5 * (offsets / sigma_cells) ** 2) * offsets ** np.arange(3)[:, None]


def _slope_gain(along: Float, across: Float, along_m: float, across_m: float, correlation: Correlation) -> float:
    """Sum the products of the slope's coefficients over all pairs of cells, lag by lag, with their correlation."""
    odd = np.r_[-along[1, :0:-1], along[1]]
    even = np.r_[across[0, :0:-1], across[0]]
    lags_along, lags_across = (step * np.arange(1.0 - a.size, a.size) for step, a in ((along_m, odd), (across_m, even)))
    products = np.outer(np.correlate(odd, odd, "full"), np.correlate(even, even, "full"))
    variance = (products * correlation.at(lags_along[:, None], lags_across)).sum()
    # Rounded, because it identifies a store, which another processor may resume.
    return float(f"{variance / (2 * along[2].sum() * even.sum()):.6g}")
