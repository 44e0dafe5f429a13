"""The error from the unknown timing of a change of speed within a long gap between images.

Pairs tell how far the ice moved during a winter, but not how much of that came before New Year. The fit spreads a
change smoothly over the gap. If the change was sudden, one half of the gap reads too fast and the other too slow. So
the error of the position is 0 at both images, and largest where the change would have to lie if it was sudden.

The error of a window has a sign, so that its mean over any windows and cells is the error of their mean. It cancels in
a period that holds the whole gap, and in a year between two like winters. It adds up in the year of a surge.
"""

import math

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from .._numerics.structs import JIT, Float

LONG_GAP_DAYS = 60.0
"""A longer time between two images is a gap. The speeds before and after it are means over this time, too."""
UNIFORM_SIGMA = 1 / math.sqrt(12)
"""1 sigma of a quantity that may lie anywhere in a range, as a fraction of that range."""


@njit(**JIT)
def measure_timing_errors(image_times: Float, distances: Float, spans: Float, errors: NDArray[np.float32]) -> None:
    """Add to `errors` (cells, spans) the signed errors of the mean speeds, in units of distance per day.

    `distances` (cells, images) are the fitted positions along the flow; NaN for images without a good pair.
    """
    times = make_full(image_times.size, 0.0)
    path = make_full(image_times.size, 0.0)
    for cell in range(distances.shape[0]):
        n_images = 0
        for i in range(image_times.size):
            if not math.isnan(distances[cell, i]):
                times[n_images] = image_times[i]
                path[n_images] = distances[cell, i]
                n_images += 1
        for gap in range(n_images - 1):
            if times[gap + 1] - times[gap] <= LONG_GAP_DAYS:
                continue
            early, late = _estimate_speed_errors(times[:n_images], path[:n_images], gap)
            for span in range(spans.shape[0]):
                start = spans[span, 0]
                end = spans[span, 1]
                at_start = max(min(abs(early) * (start - times[gap]), late * (times[gap + 1] - start)), 0.0)
                at_end = max(min(abs(early) * (end - times[gap]), late * (times[gap + 1] - end)), 0.0)
                errors[cell, span] += math.copysign(1.0, early) * (at_end - at_start) / (end - start)


@njit(**JIT)
def _estimate_speed_errors(times: Float, path: Float, gap: int) -> tuple[float, float]:
    """Return the signed error of the speed early in the gap after image number `gap`, and its size late in that gap."""
    start = times[gap]
    end = times[gap + 1]
    during = (path[gap + 1] - path[gap]) / (end - start)
    before = during
    if times[0] < start:
        earlier = max(start - LONG_GAP_DAYS, times[0])
        before = (path[gap] - _interpolate(times, path, earlier)) / (start - earlier)
    after = during
    if end < times[-1]:
        later = min(end + LONG_GAP_DAYS, times[-1])
        after = (_interpolate(times, path, later) - path[gap + 1]) / (later - end)

    first_rise: float = during - before
    second_rise: float = after - during
    if first_rise * second_rise > 0:
        # A step: each part lies between the mean of the gap and the speed beside it.
        return UNIFORM_SIGMA * first_rise, UNIFORM_SIGMA * abs(second_rise)
    if first_rise > 0:
        # A peak: each half has from none to twice the mean excess.
        error = UNIFORM_SIGMA * 2 * min(first_rise, abs(second_rise))
        return error, error
    return 0.0, 0.0  # a slow winter, which the yearly cycle of the fit describes


@njit(**JIT)
def _interpolate(times: Float, path: Float, time: float) -> float:
    """Interpolate the path linearly, at a time within `times`. `np.interp` would take seconds to compile."""
    later = 0
    while times[later] < time:
        later += 1
    if later == 0:
        return float(path[0])
    fraction = (times[later] - time) / (times[later] - times[later - 1])
    return float(path[later] + fraction * (path[later - 1] - path[later]))
