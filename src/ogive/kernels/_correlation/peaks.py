"""Reading correlation surfaces: peak, second peak, mean, rim, and the place below the pixel."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    absolute,
    allocate_padded,
    larger,
    largest,
    load,
    numbers,
    round_to_vectors,
    single,
    some,
    store,
    total,
    where,
)
from ..subpixel import level, quadric

NOTHING = np.float32(-2)
"""Correlation of a displacement that has too few common pixels, and of the lanes beyond a window."""
SOMETHING = np.float32(-1.5)
"""Every correlation is larger."""


def allocate_surface(size: int) -> NDArray[np.float32]:
    """Return room for a surface in rows of whole vectors, and for a vector of each row."""
    return allocate_padded(size * (round_to_vectors(size) + WIDTH))


@njit(**LEAN)
def read_peak(c: Any, size: Any, corner: Any, out: Any) -> Any:
    """Read the surface of one point into `out`.

    Parameters
    ----------
    c : float32, flat
        Correlations, from `allocate_surface`; the rows are filled up with NOTHING.
    size : int
        Displacements along an axis.
    corner : (int, int)
        The first displacement (y, x) [px].
    out : (8,) float32
        dy, dx, corr, second peak, mean |r|, rim, refined, share searched.
    """
    pitch = (size + WIDTH - 1) & -WIDTH
    # 1. The highest value; of equal ones the first. The highest of each row are kept behind the surface.
    highest, best = size * pitch, single(NOTHING)
    magnitude = count = single(0)
    for oy in range(size):
        in_row = single(NOTHING)
        summed = counted = single(0)
        for at in range(oy * pitch, (oy + 1) * pitch, WIDTH):
            r = load(c, at)
            in_row = larger(r, in_row)
            summed += where(r > SOMETHING, absolute(r), 0)
            counted += where(r > SOMETHING, 1, 0)
        store(c, highest + oy * WIDTH, in_row)
        best, magnitude, count = larger(in_row, best), magnitude + summed, count + counted
    top, peak_y = largest(best), size
    for oy in range(size - 1, -1, -1):
        peak_y = oy if some(load(c, highest + oy * WIDTH) == top) else peak_y
    columns = single(1 - size)
    for ox in range(0, pitch, WIDTH):
        columns = larger(where(load(c, peak_y * pitch + ox) == top, -ox - numbers(), -size), columns)
    peak_x = -int(largest(columns))
    # 2. The highest outside of the 5 x 5 round it.
    second = single(NOTHING)
    for oy in range(max(peak_y - 2, 0), min(peak_y + 3, size)):
        store(c, highest + oy * WIDTH, single(NOTHING))
        for ox in range(0, pitch, WIDTH):
            far = absolute(numbers() + (ox - peak_x)) > 2
            second = larger(where(far, load(c, oy * pitch + ox), NOTHING), second)
    for oy in range(size):
        second = larger(load(c, highest + oy * WIDTH), second)
    searched = np.float32(total(count))
    mean, share = np.float32(total(magnitude)) / max(searched, np.float32(1)), searched / np.float32(size * size)
    _report(c, pitch, size, corner, (peak_y, peak_x), (top, largest(second), mean, share), out)


@njit(**LEAN)
def _report(c: Any, pitch: Any, size: Any, corner: Any, place: Any, heights: Any, out: Any) -> Any:
    """Write the eight numbers of a peak, with its place below the pixel.

    `pitch` is the distance between rows. `heights` holds the peak, the second peak, mean |r| and the share searched.
    Beside displacements without a value is a rim, too.
    """
    oy, ox = place
    rim, dy, dx, refined = True, 0.0, 0.0, False
    if 0 < oy < size - 1 and 0 < ox < size - 1:
        top = oy * pitch + ox
        nine = _levels(c, top - pitch) + _levels(c, top) + _levels(c, top + pitch)
        rim = False
        for value in nine:
            rim |= value != value
        dy, dx, refined = quadric(nine, 4, 3)
    out[0], out[1] = corner[0] + oy + dy, corner[1] + ox + dx
    out[2], out[3], out[4], out[7] = heights
    out[5], out[6] = rim, refined


@njit(**LEAN)
def _levels(c: Any, at: Any) -> Any:
    """Return the `level` of a correlation and of those on both sides; NaN where one is NOTHING."""
    left, middle, right = c[at - 1], c[at], c[at + 1]
    if left > SOMETHING and middle > SOMETHING and right > SOMETHING:
        return level(left), level(middle), level(right)
    return np.nan, np.nan, np.nan
