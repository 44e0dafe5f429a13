"""The search of whole pixels for one strip: its sheared template against texture 2."""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    EIGHT,
    LEAN,
    VECTOR,
    WIDTH,
    filter_columns,
    floor,
    larger,
    largest,
    load,
    load_broadcast,
    numbers,
    single,
    store,
    store_positions,
    where,
    zero_vectors,
)
from .pixels import ACROSS, OWN, Table, X, Y

RANGE = 8
"""The widest search covers -8 ... 7 px around its centre."""
SIDE = 2 * RANGE
"""The rows and columns of a surface of displacements."""
MAX_FLANK_PX2 = 5
"""Displacements up to this squared distance from the peak are its own flanks, and no rival [px²]."""


class Trial(NamedTuple):
    """One search."""

    dy: int
    dx: int
    """The centre of the search [px]."""
    shear_y: float
    shear_x: float
    """The displacement of the strip's edge against its middle [px]."""
    reach: int
    """`RANGE`, or half of it [px]."""


class Peak(NamedTuple):
    """The result of a search, in sums of products; all 0 where the highest lies on the rim."""

    height: float
    rival: float
    dy: float
    dx: float
    """[px]"""


@njit(**LEAN)
def sum_products(
    image: NDArray[np.float32], template: Table, count: int, trial: Trial, positions: NDArray[np.int64], surface: Table
) -> None:
    """Fill the surface with the sums of products of the sheared template and the image; `positions` is spare room."""
    line = image.shape[1]
    pitch = template.shape[1]
    for p in range(0, count, WIDTH):
        # The shear is rounded to whole pixels, so the search needs no interpolation.
        across = load(template, ACROSS * pitch + p)
        y = load(template, Y * pitch + p) + floor(across * trial.shear_y + 0.5)
        x = load(template, X * pitch + p) + floor(across * trial.shear_x + 0.5)
        store_positions(positions, p, y, x, line)
    for top in range(0, 2 * trial.reach, VECTOR):
        for left in range(0, 2 * trial.reach, WIDTH):
            # The sums of eight rows of displacements stay in registers.
            corner = (trial.dy - trial.reach + top) * line + trial.dx - trial.reach + left
            sums = zero_vectors(image, EIGHT)
            for p in range(count):
                own = load_broadcast(template, OWN * pitch + p)
                sums = filter_columns(image, corner + positions[np.uint64(p)], line, (own,), sums)
            for k in range(VECTOR):
                store(surface, (top + k) * SIDE + left, sums[k])


@njit(**LEAN)
def find_peak(surface: Table, trial: Trial) -> Peak:
    """Return the highest sum inside the rim of a surface; of equal ones the first."""
    size = 2 * trial.reach
    best = place = rivals = single(0)
    for i in range(1, size - 1):
        for left in range(0, size, WIDTH):
            columns = numbers() + left
            sums = where((columns > 0) & (columns < size - 1), load(surface, i * SIDE + left), 0)
            place = where(sums > best, columns + i * SIDE, place)
            best = larger(sums, best)
    height = np.float64(largest(best))
    if not height > 0:
        return Peak(0.0, 0.0, 0.0, 0.0)
    first = -int(largest(where(best == height, 0 - place, -SIDE * SIDE)))
    y = first // SIDE
    x = first % SIDE
    above = surface[y - 1, x]
    below = surface[y + 1, x]
    before = surface[y, x - 1]
    after = surface[y, x + 1]
    if max(above, below, before, after) >= height:
        return Peak(0.0, 0.0, 0.0, 0.0)
    for i in range(size):
        for left in range(0, size, WIDTH):
            columns = numbers() + left
            is_rival = ((columns - x) * (columns - x) > MAX_FLANK_PX2 - (i - y) * (i - y)) & (columns < size)
            rivals = larger(where(is_rival, load(surface, i * SIDE + left), 0), rivals)
    # The vertex of a parabola along each axis is enough as a start for the fit.
    dy = trial.dy - trial.reach + y + (below - above) / (2 * height - above - below) / 2
    dx = trial.dx - trial.reach + x + (after - before) / (2 * height - before - after) / 2
    return Peak(height, np.float64(largest(rivals)), dy, dx)
