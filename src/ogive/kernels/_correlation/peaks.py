"""Reading correlation surfaces: peak, second peak, mean, rim, and the place below the pixel; a vector at a time."""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, absolute, lane, larger, load, single, where
from ..subpixel import level, quadric

NOTHING = np.float32(-2)
"""Correlation of a displacement that has too few common pixels, or that the point may not have."""
SOMETHING = np.float32(-1.5)
"""Every correlation is larger."""


@njit(**LEAN)
def peaks(c: Any, place: Any, size: Any, allowed: Any, corner: Any, out: Any) -> Any:
    """Read the surfaces of up to `WIDTH` points.

    Parameters
    ----------
    c : float32, flat
        Correlations.
    place : (int, int)
        Position of the first point's first displacement, and distance between displacements.
    size, allowed : int
        Displacements along an axis; how many of all a point may have.
    corner : (int, int)
        The first displacement (y, x) [px].
    out : (8, points) float32
        dy, dx, corr, second peak, mean |r|, rim, refined, share searched.
    """
    at, pitch = place
    # 1. The highest value; of equal ones the first.
    best = second = single(NOTHING)
    peak_y = peak_x = magnitude = count = single(0)
    for oy in range(size):
        before, x = best, single(0)
        for ox in range(size):
            r = load(c, at + (oy * size + ox) * pitch)
            peak_x, best = where(r > best, x, peak_x), larger(r, best)
            magnitude += where(r > SOMETHING, absolute(r), 0)
            count += where(r > SOMETHING, 1, 0)
            x += 1
        peak_y = where(best > before, oy, peak_y)
    # 2. The highest outside of the 5 x 5 round it.
    for oy in range(size):
        near, x = where(absolute(peak_y - oy) > 2, -1, 2), peak_x
        for ox in range(size):
            second = larger(where(absolute(x) > near, load(c, at + (oy * size + ox) * pitch), NOTHING), second)
            x -= 1
    # 3. The place below the pixel. Beside displacements without a value is a rim, too: of what could be searched.
    for i in range(min(WIDTH, out.shape[1])):
        oy, ox = int(lane(peak_y, i)), int(lane(peak_x, i))
        rim, dy, dx, refined = True, 0.0, 0.0, False
        if 0 < oy < size - 1 and 0 < ox < size - 1:
            top = at + (oy * size + ox) * pitch + i
            nine = (
                _levels(c, top - size * pitch, pitch) + _levels(c, top, pitch) + _levels(c, top + size * pitch, pitch)
            )
            rim = False
            for value in nine:
                rim |= value != value
            dy, dx, refined = quadric(nine, 4, 3)
        out[0, i], out[1, i] = corner[0] + oy + dy, corner[1] + ox + dx
        out[2, i], out[3, i], out[4, i] = lane(best, i), lane(second, i), lane(magnitude / larger(count, 1), i)
        out[5, i], out[6, i], out[7, i] = rim, refined, lane(count / allowed, i)


@njit(**LEAN)
def _levels(c: Any, at: Any, pitch: Any) -> Any:
    """`level` of a correlation and of those on both sides; NaN where one is NOTHING."""
    left, middle, right = c[at - pitch], c[at], c[at + pitch]
    if left > SOMETHING and middle > SOMETHING and right > SOMETHING:
        return level(left), level(middle), level(right)
    return np.nan, np.nan, np.nan
