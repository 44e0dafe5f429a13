"""The error of a map whose kernel averages the flow over a fixed window: its margins read fast, and its middle slow.

Single pairs are mostly too noisy and too patchy to show the curvature that causes this. The map shows it. Averaging the
map over the same window once more changes it about as much as the kernel has changed the true flow.
"""

import math

import numpy as np
from scipy.ndimage import correlate1d

from ...clean._scales import MAX_CHIP_CELLS
from .._smoothing import BIAS_PER_ESTIMATE
from .model import Float

_NOISE_SHARE = 1 - 2 * (3 / 4) ** 2 + (2 / 3) ** 2
"""The share of the noise's variance that shows as such a change, if noise is correlated as the windows overlap."""


def measure_blur_reach(window: float) -> int:
    """Return the distance within which `estimate_blur` reads the map; both in cells."""
    return len(_make_weights(window)) - 1


def estimate_blur(flow: Float, noise_variance: Float, window: float) -> Float:
    """Return 1 sigma of the bias of a map (2, y, x), which is NaN in its gaps. The `window` is in cells.

    Examples
    --------
    >>> ridge = np.broadcast_to(-(np.arange(-4.0, 5) ** 2), (2, 9, 9))
    >>> round(float(estimate_blur(ridge, 0 * ridge, 5)[0, 4, 4]), 1)
    3.0
    """
    weights = _make_weights(window)
    change = _average(flow, weights) - flow
    # The mean over the window bridges the lines on which the change passes through zero.
    excess = _average(change**2 - _NOISE_SHARE * noise_variance, weights)
    return np.asarray(BIAS_PER_ESTIMATE * np.sqrt(np.fmax(excess, 0)))


def _make_weights(window: float) -> Float:
    """Return the share of each cell in a row that a window around the middle one covers."""
    half = float(np.clip(window, 1, MAX_CHIP_CELLS)) / 2
    radius = math.ceil(half - 0.5)
    return np.asarray(np.minimum(half + 0.5 - np.abs(np.arange(-radius, radius + 1)), 1))


def _average(values: Float, weights: Float) -> Float:
    """Return the mean of the finite values in the window of each cell; gaps stay gaps."""
    is_known = np.isfinite(values)
    sums = np.stack([np.where(is_known, values, 0), is_known])
    for axis in (-2, -1):
        sums = correlate1d(sums, weights, axis, mode="constant")
    return np.asarray(sums[0] / np.where(is_known, sums[1], np.nan))
