"""The check of vectors that ogive did not find itself: each must lie at a peak of the correlation of the textures."""

import math
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..core._jit.cache import njit

Image = NDArray[np.float32]

_MIN_CHIP_PX = 16
_MIN_CORRELATION = 0.3
_CHANCE_PEAK_PX = 10.0
"""Unrelated chips seldom correlate better than this length over their width."""


def find_check_reach(chip: int, step: int) -> int:
    """Return the pixels that the check of a vector of zero reads beyond its cell."""
    return (_choose_width(chip, step) - step) // 2 + 2


def check_peaks(
    first: Image, second: Image, vectors: Image, chip: int, step: int, halo: int
) -> tuple[Image, NDArray[np.bool_]]:
    """Return the correlation at each vector, and whether that is high, and higher than a pixel away.

    The textures are (bands, h, w), and 0 in their gaps. The vectors (2, ny, nx) are those of cells that begin at the
    pixel `halo`.
    """
    width = _choose_width(chip, step)
    around = np.full((*vectors.shape[1:], 3, 3), np.nan, np.float32)
    _correlate_around(first, second, vectors, halo - (width - step) // 2, step, width, around)
    corr = around[..., 1, 1]
    return corr, (corr >= around.max((2, 3))) & (corr >= min(_MIN_CORRELATION, _CHANCE_PEAK_PX / width))


def _choose_width(chip: int, step: int) -> int:
    """Return the width of a chip that has the same centre as its cell."""
    width = max(chip, step, _MIN_CHIP_PX)
    return width + (width - step) % 2


@njit(cache=True, nogil=True)
def _correlate_around(first: Any, second: Any, vectors: Any, corner: int, step: int, width: int, out: Any) -> None:
    """Write the correlation of each chip at its vector, and at the eight displacements a pixel away."""
    moved = np.empty((len(first), width + 2, width + 2), np.float32)
    for i, j in np.ndindex(vectors.shape[1:]):
        dy, dx = vectors[0, i, j], vectors[1, i, j]
        if not (abs(dy) < first.shape[1] and abs(dx) < first.shape[2]):
            continue
        top, left = corner + i * step, corner + j * step
        row, column = math.floor(dy), math.floor(dx)
        _interpolate(second, top + row - 1, left + column - 1, dy - row, dx - column, moved)
        chip = first[:, top : top + width, left : left + width]
        for v, u in np.ndindex(3, 3):
            out[i, j, v, u] = _correlate(chip, moved[:, v : v + width, u : u + width])


@njit()
def _interpolate(image: Any, top: int, left: int, down: float, across: float, out: Any) -> None:
    """Sample the square that begins at (top + down, left + across) bilinearly; it is 0 beyond the image."""
    for band, i, j in np.ndindex(out.shape):
        y, x = top + i, left + j
        out[band, i, j] = 0
        if 0 <= y < image.shape[1] - 1 and 0 <= x < image.shape[2] - 1:
            upper = (1 - across) * image[band, y, x] + across * image[band, y, x + 1]
            lower = (1 - across) * image[band, y + 1, x] + across * image[band, y + 1, x + 1]
            out[band, i, j] = (1 - down) * upper + down * lower


@njit()
def _correlate(one: Any, two: Any) -> float:
    """Correlate two textures, whose mean is zero, over the pixels that both have."""
    product = power_one = power_two = 0.0
    for pixel in np.ndindex(one.shape):
        a, b = one[pixel], two[pixel]
        if a != 0 and b != 0:
            product += a * b
            power_one += a * a
            power_two += b * b
    return product / math.sqrt(power_one * power_two) if product else 0.0
