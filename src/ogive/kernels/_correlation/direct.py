"""NCC on the CPU: from the sums of a row of points (`block_sums`) to its correlation surfaces and their peaks.

Where all pixels are valid one sum is enough, as means and variances stand in the tables of the scenes (`tables`).
Chips that see a masked pixel need six (Padfield, 2012). Which formula a point gets depends on its own window alone.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    absolute,
    allocate_padded,
    fused,
    larger,
    load,
    root,
    single,
    some,
    store,
    where,
)
from .block_sums import Sums, sum_across, sum_down
from .peaks import NOTHING, SOMETHING, peaks

CLEAN, MASKED, EMPTY = 0, 1, 2
"""Classes of points: all pixels valid; some masked; too few to match."""
POWERS = ((1, 1), (0, 1), (0, 2), (0, 0), (1, 0), (2, 0))
"""Of images a and b in the six sums: a b, b, b b, 1, a, a a. In this order neighbours share their power of b."""


class Tile(NamedTuple):
    """Points of one pair that are searched with a common window; their rows are whole vectors."""

    kind: NDArray[np.float32]
    """(ny, nx): CLEAN, MASKED or EMPTY."""
    least: float
    """Least number of common pixels."""
    first: NDArray[np.float32]
    """(2, ny, nx): tables of image 1 at the points."""
    second: NDArray[np.float32]
    """(2, step, step, J, I): tables of image 2."""
    places: NDArray[np.int64]
    """(displacements,): where in them the first point lies."""
    corner: tuple[int, int]
    """The first displacement (y, x) [px]."""
    size: int
    """Displacements along an axis."""
    centres: NDArray[np.float32]
    """(2, ny, nx): the middle of each point's own window, from the corner [px]."""
    limit: int
    """Half the width of that window [px]."""


@njit(**LEAN)
def match(sums: Any, tile: Any, c: Any, out: Any) -> Any:
    """Search a tile, into out (8, ny, nx) as in `peaks`; `c` has room for the surfaces of one vector."""
    ny, nx = tile.kind.shape
    for row in range(ny):
        sum_down(sums, row)
        for point in range(0, nx, WIDTH):
            if surfaces(sums, tile, row, point, c):
                peaks(c, (0, WIDTH), tile.size, (2 * tile.limit + 1) ** 2, tile.corner, out[:, row, point:])


@njit(**LEAN)
def surfaces(sums: Any, tile: Any, row: Any, point: Any, c: Any) -> Any:
    """After `sum_down`: c[displacement, lane] of a vector of points; False where all are EMPTY."""
    ny, nx = tile.kind.shape
    here = row * nx + point
    kind = load(tile.kind, here)
    if not some(kind < EMPTY):
        return False
    masked = some(kind == MASKED)
    sum_across(sums, point, len(POWERS) if masked else 1)
    # 1. All pixels valid: (ab - a b) * (inverse a * inverse b).
    mean, inverse = load(tile.first, here), load(tile.first, ny * nx + here)
    table, gap = tile.second, tile.second.size // 2
    for d in range(tile.places.size):
        at = tile.places[d] + row * table.shape[4] + point
        r = (load(sums.chips, d * WIDTH) - mean * load(table, at)) * (inverse * load(table, at + gap))
        store(c, d * WIDTH, where(kind == CLEAN, r, NOTHING))
    # 2. Some masked.
    if masked:
        _masked(sums.chips, kind, tile.least, c)
    # 3. What lies outside of a point's own window.
    if 2 * tile.limit + 1 < tile.size:
        y, x = load(tile.centres, here), load(tile.centres, ny * nx + here)
        for oy in range(tile.size):
            for ox in range(tile.size):
                at = (oy * tile.size + ox) * WIDTH
                store(c, at, where(larger(absolute(y - oy), absolute(x - ox)) > tile.limit, NOTHING, load(c, at)))
    return True


@njit(**LEAN)
def _masked(six: Any, kind: Any, least: Any, c: Any) -> Any:
    """Correlations over the pixels that are valid in both images; NOTHING where these are too few."""
    gap, rounding = six.shape[1] * WIDTH, 1e-6 if six.itemsize == 4 else 1e-12
    for at in range(0, gap, WIDTH):
        ab, b, bb = load(six, at), load(six, at + gap), load(six, at + 2 * gap)
        n, a, aa = load(six, at + 3 * gap), load(six, at + 4 * gap), load(six, at + 5 * gap)
        spread_a, spread_b = _centred(n, aa, a, a), _centred(n, bb, b, b)
        r = _centred(n, ab, a, b) / (root(spread_a) * root(spread_b))
        textured = (spread_a > rounding * n * aa) & (spread_b > rounding * n * bb)
        store(c, at, where(kind == MASKED, where(n >= least, where(textured, r, 0), NOTHING), load(c, at)))


@njit(**LEAN)
def _centred(n: Any, ab: Any, a: Any, b: Any) -> Any:
    """n ab - a b; what rounding takes from the second product is given back, as the two may almost cancel."""
    less = -1 * a * b
    return fused(n, ab, less) - fused(a, b, less)


def match_stack(pairs: Sequence[tuple[Sums, Tile]], out: NDArray[np.float32]) -> None:
    """Search the mean surface of several pairs with the same points; `out` as in `match`."""
    tile = pairs[0][1]
    ny, nx = tile.kind.shape
    c, summed, count = (allocate_padded(points * tile.size**2) for points in (WIDTH, nx, nx))
    for row in range(ny):
        summed[:], count[:] = 0, 0
        for pair in pairs:
            _accumulate(*pair, row, c, summed, count)
        _peaks_of_means(summed, count, tile.size, tile.corner, out, row)


@njit(**LEAN)
def _accumulate(sums: Any, tile: Any, row: Any, c: Any, summed: Any, count: Any) -> Any:
    """Add a row of surfaces of one pair to those of a stack, [vector, displacement, lane]."""
    sum_down(sums, row)
    for point in range(0, tile.kind.shape[1], WIDTH):
        if surfaces(sums, tile, row, point, c):
            for at in range(0, c.size, WIDTH):
                r, to = load(c, at), point // WIDTH * c.size + at
                store(summed, to, load(summed, to) + where(r > SOMETHING, r, 0))
                store(count, to, load(count, to) + where(r > SOMETHING, 1, 0))


@njit(**LEAN)
def _peaks_of_means(summed: Any, count: Any, size: Any, corner: Any, out: Any, row: Any) -> Any:
    """A displacement has a mean where half of the pairs that say anything of its point have a value."""
    for point in range(0, out.shape[2], WIDTH):
        start, stop, most = point * size * size, (point + WIDTH) * size * size, single(1)
        for at in range(start, stop, WIDTH):
            most = larger(load(count, at), most)
        for at in range(start, stop, WIDTH):
            store(summed, at, where(load(count, at) >= 0.5 * most, load(summed, at) / load(count, at), NOTHING))
        peaks(summed, (start, WIDTH), size, size * size, corner, out[:, row, point:])
