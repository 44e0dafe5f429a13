"""The flow that `real_pairs.py` takes for right, from a matcher that shares no code with the trackers it scores.

It correlates the directions of the brightness gradient, keeps the vectors that their neighbours support, and takes
their local median. So it is the same with and without a peer, and after any change of ogive.
"""

from pathlib import Path

import numpy as np
import rasterio
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray
from scipy import fft, ndimage

from benchmarks.matching.real_pairs_scenes import CELL, Pair

Shifts = NDArray[np.complex128]
"""dx + i dy [px, y down]; NaN where there is no vector."""
NONE = complex(np.nan, np.nan)
CHIP = 32
"""[px]"""
AGREEING, TOLERANCE = 0.4, 3.0
"""Share of the 7 x 7 cells around a vector that must lie so near to it [px]. Overlapping chips repeat a chance peak in
up to 4 x 4 cells, which is a third."""


def measure_reference(pair: Pair, folder: Path, wanted: NDArray[np.bool_], radius: int) -> Shifts:
    """Displacements of the wanted cells of a pair, searched up to a radius [px]; NaN where they remain unknown."""
    first, second = (_directions(path) for path in pair.files(folder))
    shifts = np.full(wanted.shape, NONE)
    border, side = (CHIP - CELL) // 2, CHIP + 2 * radius
    chips = sliding_window_view(np.pad(first, border), (CHIP, CHIP))[::CELL, ::CELL]
    windows = sliding_window_view(np.pad(second, border + radius), (side, side))[::CELL, ::CELL]
    for row in np.flatnonzero(wanted.any(1)):
        at = row, np.flatnonzero(wanted[row])
        surfaces = fft.ifft2(fft.fft2(windows[at]) * fft.fft2(chips[at], (side, side)).conj()).real
        shifts[at] = _peaks(surfaces[:, : 2 * radius + 1, : 2 * radius + 1]) - radius * (1 + 1j)
    support = (np.abs(_neighbours(shifts, 3) - shifts[..., None]) <= TOLERANCE).mean(-1)
    return np.where(wanted, median(_neighbours(np.where(support >= AGREEING, shifts, NONE), 2), axis=-1), NONE)


def median(shifts: Shifts, axis: int | None = None) -> Shifts:
    """Of each component, over the vectors that there are."""
    parts = [np.ma.median(np.ma.masked_array(part, np.isnan(shifts)), axis) for part in (shifts.real, shifts.imag)]
    return np.ma.filled(parts[0] + 1j * parts[1], NONE)


def _directions(path: Path) -> NDArray[np.complex64]:
    """Unit vectors along the gradient of an image; 0 beside missing pixels."""
    with rasterio.open(path) as file:
        image = file.read(1).astype(np.float32)
    along_y, along_x = np.gradient(image)
    gradient = (along_x + 1j * along_y) * (ndimage.minimum_filter(image, 3) > 0)
    return (gradient / np.maximum(np.abs(gradient), 1e-6)).astype(np.complex64)


def _peaks(surfaces: NDArray[np.float32]) -> Shifts:
    """Column + i row of the maxima of surfaces (n, side, side), by a parabola along each axis; NaN on the edge."""
    count, side, _ = surfaces.shape
    rows, columns = np.unravel_index(surfaces.reshape(count, -1).argmax(1), (side, side))
    y, x, each = rows.clip(1, side - 2), columns.clip(1, side - 2), np.arange(count)
    fractions = []
    for dy, dx in ((0, 1), (1, 0)):
        before, top, after = (surfaces[each, y + k * dy, x + k * dx] for k in (-1, 0, 1))
        fractions.append((after - before) / np.maximum(4 * top - 2 * before - 2 * after, 1e-6))
    return np.where((y == rows) & (x == columns), x + fractions[0] + 1j * (y + fractions[1]), NONE)


def _neighbours(shifts: Shifts, cells: int) -> Shifts:
    """The vectors up to so many cells from each, along a last axis."""
    squares = sliding_window_view(np.pad(shifts, cells, constant_values=NONE), (2 * cells + 1,) * 2)
    return squares.reshape(*shifts.shape, -1)
