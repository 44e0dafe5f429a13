"""Mean and deviation of chips, in the form that NCC needs: `(mean * sqrt(n), 1 / sqrt(sum of squared deviations))`.

Image 2 needs them at every pixel that is searched, so they stand in a `Table` that is filled tile by tile on demand.
Image 1 needs them at the cells alone (`sum_chip_pixels`). Masked pixels count as 0. Sums are made in float64 by
default, in the same order for every chip, and nothing is subtracted: a bright neighbour leaves no rounding behind.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    allocate_padded,
    double,
    like,
    load,
    multiply_add,
    numbers,
    root,
    round_to_vectors,
    single,
    store,
    total,
    where,
)

FLAT = 1e-12
"""A variance below this share of the mean square is rounding, and counts as none."""
TILE_ROWS, TILE_COLUMNS = 64, 128
"""Chips that are made together. Of a smaller tile more is overlap; of a larger one more is never asked for."""


class Table(NamedTuple):
    """The moments of the chips that begin at each pixel of an image, for some chip widths."""

    image: NDArray[np.float32]
    values: NDArray[np.float32]
    """(widths, 2, rows, pitch). The inverse deviation is 0 where a chip is flat."""
    made: NDArray[np.bool_]
    """(widths, tiles down, tiles across)."""
    columns: NDArray[np.floating]
    """Room for the sums down the chips of a tile: (TILE_ROWS + 1, 2, pitch)."""
    line: NDArray[np.floating]
    """Room for one vector of columns and their sums: (2, rows, 2, WIDTH)."""


def allocate_table(image: NDArray[np.float32], chips: Sequence[int], precision: DTypeLike = np.float64) -> Table:
    """Return a table without values; the image must have padding behind it (`allocate_padded`).

    Sums of the `precision` float32 are enough for an image whose mean is near 0.
    """
    (height, width), widest = image.shape, max(chips)
    tiles = -(-height // TILE_ROWS), -(-width // TILE_COLUMNS)
    return Table(
        image,
        allocate_padded((len(chips), 2, height, round_to_vectors(width)), blank=False),
        np.zeros((len(chips), *tiles), np.bool_),
        allocate_padded((TILE_ROWS + 1, 2, round_to_vectors(TILE_COLUMNS + widest)), precision),
        allocate_padded((2, TILE_ROWS + widest, 2, WIDTH), precision),
    )


@njit(**LEAN, forceinline=True)
def fill_table(table: Any, index: Any, chip: Any, corner: Any, extent: Any) -> Any:
    """Make the missing tiles under a rectangle of chips; `index` is the place of their width in the table."""
    for row in range(corner[0] // TILE_ROWS, (corner[0] + extent[0] - 1) // TILE_ROWS + 1):
        for column in range(corner[1] // TILE_COLUMNS, (corner[1] + extent[1] - 1) // TILE_COLUMNS + 1):
            if not table.made[index, row, column]:
                table.made[index, row, column] = True
                _fill_tile(table, index, chip, row * TILE_ROWS, column * TILE_COLUMNS)


@njit(**LEAN)
def _fill_tile(table: Any, index: Any, chip: Any, top: Any, left: Any) -> Any:
    image, values, _, columns, line = table
    (height, width), pitch, gap = image.shape, columns.shape[2], values.shape[2] * values.shape[3]
    rows, across = min(TILE_ROWS, height - chip + 1 - top), min(TILE_COLUMNS, width - chip + 1 - left)
    # 1. Down the columns, a vector of them at a time, so that the passes stay in the first-level cache.
    summed, pair = line.size // 2, 2 * WIDTH
    for x in range(0, across + chip - 1, WIDTH):
        for y in range(rows + chip - 1):
            pixels = like(line, load(image, (top + y) * width + left + x))
            store(line, y * pair, pixels)
            store(line, y * pair + WIDTH, pixels * pixels)
        _sum_runs(line, np.int64(0), summed, np.int64(pair), chip, rows * pair)
        for y in range(rows):
            store(columns, 2 * y * pitch + x, load(line, summed + y * pair))
            store(columns, (2 * y + 1) * pitch + x, load(line, summed + y * pair + WIDTH))
    # 2. Along the rows.
    summed = 2 * TILE_ROWS * pitch
    for y in range(rows):
        for power in range(2):
            _sum_runs(columns, (2 * y + power) * pitch, summed + power * pitch, np.int64(1), chip, across)
        to = 2 * index * gap + (top + y) * values.shape[3] + left
        for x in range(0, across, WIDTH):
            mean, inverse = normalise(load(columns, summed + x), load(columns, summed + pitch + x), chip)
            store(values, to + x, mean)
            store(values, to + gap + x, inverse)


@njit(**LEAN, forceinline=True)
def _sum_runs(values: Any, source: Any, target: Any, distance: Any, chip: Any, count: Any) -> Any:
    """Sum `chip` values that lie a `distance` apart, from each of `count` positions on.

    A sum of 4 k values is four sums of k; one of 2 k or 2 k + 1 is two of k and perhaps one more value. So a chip of
    32 px takes three passes.
    """
    bit, parts = 0, source
    while chip >> bit > 1:
        bit += 1
    # Read the width's binary digits from the top: each doubles the run, and a 1 adds one value. Two zeros share a pass.
    while bit:
        gap = (chip >> bit) * distance
        fourfold = bit > 1 and chip >> (bit - 2) & 3 == 0
        bit -= 2 if fourfold else 1
        run = chip >> bit
        for at in range(0, count + (chip - run) * distance, WIDTH):
            summed = load(values, parts + at) + load(values, parts + at + gap)
            if fourfold:
                summed += load(values, parts + at + 2 * gap) + load(values, parts + at + 3 * gap)
            elif run & 1:
                summed += load(values, source + at + 2 * gap)
            store(values, target + at, summed)
        parts = target


@njit(**LEAN, forceinline=True)
def normalise(sums: Any, squares: Any, chip: Any) -> Any:
    """Return the moments of chips in float32, from the sums of their pixels and squares in float64."""
    # Dividing by chip = sqrt(n) makes the product of two such means the term sum(a) sum(b) / n of the covariance.
    mean = sums * (1.0 / chip)
    spread = single(squares - mean * mean)
    return single(mean), where(spread > FLAT * single(squares), 1 / root(spread), 0)


class Columns(NamedTuple):
    """Sums down a row of chips, kept for the next chip to the right."""

    sums: NDArray[np.float64]
    """(2, pitch): of pixels and of squares."""
    held: NDArray[np.int64]
    """First row, chip width, first column and end of the columns that are summed."""


def allocate_columns(image: NDArray[np.float32]) -> Columns:
    """Return room for the sums of a row of chips."""
    return Columns(allocate_padded((2, round_to_vectors(image.shape[1]) + WIDTH), np.float64), np.zeros(4, np.int64))


@njit(**LEAN, forceinline=True)
def sum_chip_pixels(image: Any, y: Any, x: Any, chip: Any, columns: Any) -> Any:
    """Return the sums of the pixels of one chip and of their squares, in all lanes of two vectors of float64."""
    (sums, held), line = columns, image.shape[-1]
    if held[0] != y or held[1] != chip or not held[2] <= x <= held[3]:
        held[0], held[1], held[2], held[3] = y, chip, x, x
    while held[3] < x + chip:
        plain = squares = double(0)
        for v in range(y, y + chip):
            pixels = double(load(image, v * line + held[3]))
            plain, squares = plain + pixels, multiply_add(pixels, pixels, squares)
        store(sums, held[3], plain)
        store(sums, sums.shape[1] + held[3], squares)
        held[3] += WIDTH
    plain = squares = double(0)
    for u in range(0, chip, WIDTH):
        inside = numbers() < chip - u
        plain += where(inside, load(sums, x + u), 0)
        squares += where(inside, load(sums, sums.shape[1] + x + u), 0)
    return double(total(plain)), double(total(squares))
