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
    lane,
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


@njit(**LEAN)
def peaks(c: Any, place: Any, size: Any, corner: Any, out: Any) -> Any:
    """Read the surfaces of up to `WIDTH` points that lie side by side, a lane for each.

    Parameters
    ----------
    c : float32, flat
        Correlations.
    place : (int, int)
        Position of the first point's first displacement, and distance between displacements.
    size : int
        Displacements along an axis.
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
    mean = magnitude / larger(count, 1)
    for i in range(min(WIDTH, out.shape[1])):
        place = int(lane(peak_y, i)), int(lane(peak_x, i))
        heights = lane(best, i), lane(second, i), lane(mean, i), lane(count / (size * size), i)
        _report(c, (at + i, size * pitch, pitch), size, corner, place, heights, out[:, i])


def allocate_surface(size: int) -> NDArray[np.float32]:
    """Return room for a surface in rows of whole vectors, and for a vector of each row."""
    return allocate_padded(size * (round_to_vectors(size) + WIDTH))


@njit(**LEAN)
def read_peak(c: Any, size: Any, corner: Any, out: Any) -> Any:
    """Read the surface of one point into `out` (8,), as `peaks` does; its rows are filled up with NOTHING."""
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
    _report(
        c, (np.int64(0), pitch, np.int64(1)), size, corner, (peak_y, peak_x), (top, largest(second), mean, share), out
    )


@njit(**LEAN)
def _report(c: Any, strides: Any, size: Any, corner: Any, place: Any, heights: Any, out: Any) -> Any:
    """Write the eight numbers of a peak, with its place below the pixel.

    `strides` is the position of the first displacement, and the distances down and across. `heights` holds the peak,
    the second peak, mean |r| and the share searched. Beside displacements without a value is a rim, too.
    """
    (at, down, across), (oy, ox) = strides, place
    rim, dy, dx, refined = True, 0.0, 0.0, False
    if 0 < oy < size - 1 and 0 < ox < size - 1:
        top = at + oy * down + ox * across
        nine = _levels(c, top - down, across) + _levels(c, top, across) + _levels(c, top + down, across)
        rim = False
        for value in nine:
            rim |= value != value
        dy, dx, refined = quadric(nine, 4, 3)
    out[0], out[1] = corner[0] + oy + dy, corner[1] + ox + dx
    out[2], out[3], out[4], out[7] = heights
    out[5], out[6] = rim, refined


@njit(**LEAN)
def _levels(c: Any, at: Any, pitch: Any) -> Any:
    """Return the `level` of a correlation and of those on both sides; NaN where one is NOTHING."""
    left, middle, right = c[at - pitch], c[at], c[at + pitch]
    if left > SOMETHING and middle > SOMETHING and right > SOMETHING:
        return level(left), level(middle), level(right)
    return np.nan, np.nan, np.nan
