"""NCC on the CPU: from the sums of a chip (`block_sums`) to its correlation surface and its peak.

Where all pixels are valid one sum is enough, beside the means and deviations of both chips (`moments`). In general
there are six (Padfield, 2012), but a chip without masked pixels spares two of them, and such a window three. Which
formula a point gets depends on its own chip and window alone.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    larger,
    largest,
    like,
    load,
    multiply_add,
    numbers,
    root,
    single,
    store,
    where,
)
from .block_sums import sum_chip
from .moments import Columns, Table, fill_table, normalise, sum_chip_pixels
from .peaks import NOTHING, SOMETHING, read_peak
from .products import count_masked, pitch_of
from .quality import MIN_SEARCHED, MIN_VALID

POWERS = ((1, 1), (0, 1), (0, 2), (0, 0), (1, 0), (2, 0))
"""The powers of images a and b in the six sums: a b, b, b b, 1, a, a a."""
AB, B, BB, N, A, AA = range(6)
SKIPPED, WANTED, OPEN, DONE = range(4)
"""States of a cell for one chip size: not asked for; asked for; asked for, and a larger chip follows if it fails;
searched."""


class Points(NamedTuple):
    """The points of one pair, and how they are searched."""

    chips: NDArray[np.int64]
    """(sizes, 4): width [px], least number of common pixels, first block of cell 0, width in blocks."""
    along: int
    """Blocks along a cell."""
    limit: int
    """Half the width of a point's own window [px]."""
    centres: NDArray[np.int64]
    """(2, ny, nx): the middles of these windows [px]; empty if all are zero."""
    first: Columns
    second: Table


class Fallback(NamedTuple):
    """The thresholds at which a larger chip is searched along with a smaller one.

    They only forecast the need, and decide nothing.
    """

    min_correlation: float
    max_peak_ratio: float
    reaches: NDArray[np.int64]
    """Cells around a failed one that need each size."""


@njit(**LEAN)
def match(sums: Any, points: Any, window: Any, cells: Any, states: Any, fallback: Any, c: Any, out: Any) -> Any:
    """Search those of the `cells` that are asked for, into out (sizes, 8, ny, nx) as in `peaks`.

    `cells` are flat indices of `states` (sizes, ny, nx); `c` has room for a surface, as `read_peak` needs it.
    """
    sizes, ny, nx = states.shape
    for cell in cells:
        row, j = divmod(cell, nx)
        size, i = divmod(row, ny)
        state = states[size, i, j]
        if state not in (WANTED, OPEN):
            continue
        states[size, i, j] = DONE
        if not correlate(sums, points, window, (size, i, j), c):
            continue
        peak = out[size, :, i, j]
        read_peak(c, 2 * points.limit + 1, _corner(points, i, j), peak)
        if state == OPEN and size + 1 < sizes and _fails(peak, fallback):
            reach, later = fallback.reaches[size + 1], states[size + 1]
            for y in range(max(i - reach, 0), min(i + reach + 1, ny)):
                for x in range(max(j - reach, 0), min(j + reach + 1, nx)):
                    later[y, x] = max(later[y, x], OPEN if (y, x) == (i, j) else WANTED)


@njit(**LEAN, forceinline=True)
def _fails(peak: Any, fallback: Any) -> Any:
    """Tell whether `quality.flag_peaks` is going to flag a peak."""
    weak = (peak[2] < fallback.min_correlation) | (peak[3] > fallback.max_peak_ratio * peak[2])
    return weak | (peak[5] > 0) | (peak[7] < MIN_SEARCHED)


@njit(**LEAN, forceinline=True)
def _corner(points: Any, i: Any, j: Any) -> Any:
    """Return the first displacement (y, x) of a point's own window [px]."""
    if points.centres.size:
        return points.centres[0, i, j] - points.limit, points.centres[1, i, j] - points.limit
    return -points.limit, -points.limit


@njit(**LEAN, forceinline=True)
def correlate(sums: Any, points: Any, window: Any, cell: Any, c: Any) -> Any:
    """Write the surface of a cell (size, i, j) into `c`, in rows of whole vectors; False if its chip is EMPTY."""
    (index, i, j), (first, second), size = cell, sums.pair, 2 * points.limit + 1
    width, least, start, depth = (
        points.chips[index, 0],
        points.chips[index, 1],
        points.chips[index, 2],
        points.chips[index, 3],
    )
    chip = top, left, _ = start + i * points.along, start + j * points.along, depth
    y, x, (dy, dx) = sums.edges[top], sums.edges[left], _corner(points, i, j)
    # 1. Which sums the masks call for. Precise ones take nothing from the table, which is in float32.
    masked, precise = count_masked(first.invalid, y, x, width, width), sums.chips.itemsize == 8
    if masked > (1 - MIN_VALID) * width * width:
        return False
    cut_chip = precise or masked > 0
    cut_window = precise or count_masked(second.invalid, y + dy, x + dx, width + size - 1, width + size - 1) > 0
    for product in range(len(POWERS) if cut_chip or cut_window else 1):
        if product == AB or (cut_chip if product <= BB else cut_window):
            sum_chip(sums, product, chip, window, (dy - window.top, size))
    if not cut_chip:
        fill_table(points.second, index, width, (y + dy, x + dx), (size, size))
    plain, squares = sum_chip_pixels(first.pixels, y, x, width, points.first)
    six, table, pitch = sums.chips, points.second.values, pitch_of(size)
    _, _, rows, line = table.shape
    step, gap, plane = pitch_of(window.columns), six.shape[1], rows * line
    at, there = (dy - window.top) * step + dx - window.left, (2 * index * rows + y + dy) * line + x + dx
    if not (cut_chip or cut_window):
        # 2. All pixels valid: (ab - a b) * (inverse a * inverse b).
        mean, inverse = normalise(plain, squares, width)
        for ox in range(0, pitch, WIDTH):
            inside, k, m, to = numbers() < size - ox, there + ox, at + ox, ox
            # The compiler would unroll a counted loop, and run out of registers.
            while to < size * pitch:
                r = (load(six, m) - mean * load(table, k)) * (inverse * load(table, k + plane))
                store(c, to, where(inside, r, NOTHING))
                k, m, to = k + line, m + step, to + pitch
    else:
        # 3. Over the pixels that are valid in both images.
        n, a, aa = like(six, width * width - masked), like(six, plain), like(six, squares)
        for ox in range(0, pitch, WIDTH):
            inside = numbers() < size - ox
            for oy in range(size):
                k, m = there + oy * line + ox, at + oy * step + ox
                if cut_window:
                    n, a, aa = load(six, m + N * gap), load(six, m + A * gap), load(six, m + AA * gap)
                if cut_chip:
                    b, bb = load(six, m + B * gap), load(six, m + BB * gap)
                else:
                    mean, inverse = load(table, k), load(table, k + plane)
                    spread = where(inverse > 0, 1 / (inverse * inverse), 0)
                    b, bb = like(six, mean * width), like(six, multiply_add(mean, mean, spread))
                r = _correlation(n, (a, aa), (b, bb), load(six, m), 1e-12 if precise else 1e-6)
                store(c, oy * pitch + ox, where(inside & (n >= least), r, NOTHING))
    return True


@njit(**LEAN, forceinline=True)
def _correlation(n: Any, first: Any, second: Any, ab: Any, rounding: Any) -> Any:
    """Return the correlation from the six sums; 0 where a variance is at the level of rounding."""
    (a, aa), (b, bb) = first, second
    spread_a, spread_b = _centre_product(n, aa, a, a), _centre_product(n, bb, b, b)
    textured = (spread_a > rounding * n * aa) & (spread_b > rounding * n * bb)
    return where(textured, _centre_product(n, ab, a, b) / (root(spread_a) * root(spread_b)), 0)


@njit(**LEAN, forceinline=True)
def _centre_product(n: Any, ab: Any, a: Any, b: Any) -> Any:
    """Return n ab - a b, with the rounding error of the second product restored, as the two may almost cancel."""
    less = -1 * a * b
    return multiply_add(n, ab, less) - multiply_add(a, b, less)


@njit(**LEAN)
def accumulate(sums: Any, points: Any, window: Any, cells: Any, nx: Any, c: Any, stack: Any) -> Any:
    """Add the surfaces of one pair to a stack (cells, 2, displacements) of sums and counts."""
    surface = stack.shape[2]
    for k in range(cells.size):
        if correlate(sums, points, window, (np.int64(0), *divmod(cells[k], nx)), c):
            for at in range(0, surface, WIDTH):
                r, to = load(c, at), 2 * k * surface + at
                store(stack, to, load(stack, to) + where(r > SOMETHING, r, 0))
                store(stack, to + surface, load(stack, to + surface) + where(r > SOMETHING, 1, 0))


@njit(**LEAN)
def read_means(stack: Any, cells: Any, limit: Any, c: Any, out: Any) -> Any:
    """Read the peaks of a stack. A displacement has a mean where half of the pairs that know its point have a value."""
    surface = stack.shape[2]
    for k in range(cells.size):
        sums, counts, most = 2 * k * surface, (2 * k + 1) * surface, single(1)
        for at in range(0, surface, WIDTH):
            most = larger(load(stack, counts + at), most)
        half = 0.5 * largest(most)
        for at in range(0, surface, WIDTH):
            count = load(stack, counts + at)
            store(c, at, where(count >= half, load(stack, sums + at) / count, NOTHING))
        i, j = divmod(cells[k], out.shape[2])
        read_peak(c, 2 * limit + 1, (-limit, -limit), out[:, i, j])
