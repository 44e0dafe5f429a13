"""Symmetric positive definite matrices whose columns start at different rows: factorise, solve, and invert in place.

The upper half is stored in "panels": blocks of `TILE` columns, row by row, from the first row that is not zero down to
the diagonal. A Cholesky factor has no entries above that profile, the skyline. All work is done on square tiles, in one
fixed order, so results do not depend on the threads.
"""

from typing import Any, NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core._jit.simd import EIGHT, load, multiply_add, store
from .structs import JIT

TILE = 8
_AREA = TILE * TILE


class Skyline(NamedTuple):
    """Skyline (variable-band) storage of a symmetric matrix, of its Cholesky factor, or of part of its inverse."""

    values: Any
    top: Any
    """The index of the first stored 8 x 8 tile in each block of eight columns."""
    base: Any
    """The position in `values` at which row 0 of each block of eight columns would lie."""


@njit(**JIT)
def allocate(top: Any) -> Skyline:
    """Return a matrix of zeros in skyline storage, with the sparsity profile `top`."""
    base, size = make_full(top.size, 0), 0
    for panel in range(top.size):
        base[panel] = size - top[panel] * _AREA
        size += (panel + 1 - top[panel]) * _AREA
    return Skyline(make_aligned(size), top, base)


@njit(**JIT)
def make_aligned(size: int) -> Any:
    """Return zeros that are aligned to a CPU cache line: a row of a tile across two lines costs twice as much."""
    room = make_full(size + TILE, 0.0)
    start = -np.int64(room.ctypes.data // 8) % TILE
    return room[start : start + size]


@njit(**JIT, forceinline=True)
def locate(base: Any, a: int, b: int) -> Any:
    """Return the index in `Skyline.values` of the matrix entry (a, b)."""
    row, column = min(a, b), max(a, b)
    return np.uint64(base[np.uint64(column >> 3)] + row * TILE + (column & 7))


@njit(**JIT, forceinline=True)
def _add_product(sums: Any, factors: Any, at: int, row: Any) -> Any:
    return multiply_add(factors[np.uint64(at)], row, sums)


@njit(**JIT, forceinline=True)
def _subtract(out: Any, at: int, left: Any, steps: Any, right: Any, start: int, count: int, keep: float) -> None:
    """Set a tile to `keep` times itself, less the product of `count` columns of `left` and as many rows of `right`.

    `steps` holds the position of the first factor in `left`, and the steps to the next row and the next column.
    """
    first, down, along = steps
    a, b = keep * load(out, at, EIGHT), keep * load(out, at + 8, EIGHT)
    c, d = keep * load(out, at + 16, EIGHT), keep * load(out, at + 24, EIGHT)
    e, f = keep * load(out, at + 32, EIGHT), keep * load(out, at + 40, EIGHT)
    g, h = keep * load(out, at + 48, EIGHT), keep * load(out, at + 56, EIGHT)
    for k in range(count):
        row, i = -1.0 * load(right, start + k * TILE, EIGHT), first + k * along
        a, b = _add_product(a, left, i, row), _add_product(b, left, i + down, row)
        c, d = _add_product(c, left, i + 2 * down, row), _add_product(d, left, i + 3 * down, row)
        e, f = _add_product(e, left, i + 4 * down, row), _add_product(f, left, i + 5 * down, row)
        g, h = _add_product(g, left, i + 6 * down, row), _add_product(h, left, i + 7 * down, row)
    for k, row in enumerate((a, b, c, d, e, f, g, h)):
        store(out, at + k * TILE, row)


@njit(**JIT)
def _invert_diagonal(values: Any, at: int, spare: Any) -> None:
    """Replace a diagonal tile by -R^-T, where R is its Cholesky factor; not finite if it is not positive definite."""
    for k in range(_AREA):
        spare[k], values[at + k] = values[at + k], -1.0 if k % (TILE + 1) == 0 else 0.0
    for pivot in range(TILE):
        scale = 1.0 / np.sqrt(spare[pivot * (TILE + 1)])
        row, inverse = scale * load(spare, pivot * TILE, EIGHT), scale * load(values, at + pivot * TILE, EIGHT)
        store(values, at + pivot * TILE, inverse)
        for k in range(pivot + 1, TILE):
            factor = scale * spare[pivot * TILE + k]
            store(spare, k * TILE, load(spare, k * TILE, EIGHT) - factor * row)
            store(values, at + k * TILE, load(values, at + k * TILE, EIGHT) - factor * inverse)


@njit(**JIT)
def _solve_down(matrix: Skyline, panel: Any, base: int, first: int, stop: int) -> None:
    """Apply forward substitution (R^-T) in place to the tiles `first` to `stop` - 1 of a block of eight columns."""
    values = matrix.values
    for tile in range(first, stop):
        top, at = max(matrix.top[tile], first), base + tile * _AREA
        steps = matrix.base[tile] + top * _AREA, 1, TILE
        _subtract(panel, at, values, steps, panel, base + top * _AREA, (tile - top) * TILE, 1.0)
        _subtract(panel, at, values, (matrix.base[tile] + tile * _AREA, TILE, 1), panel, at, TILE, 0.0)


@njit(**JIT)
def factorise(matrix: Skyline) -> None:
    """Replace a matrix H by its Cholesky factor R, with H = R^T R.

    Examples
    --------
    >>> matrix = allocate(np.array([0]))
    >>> matrix.values[:] = (3 * np.eye(8) + 1).ravel()
    >>> factorise(matrix)
    >>> sides = np.full(64, 11.0)
    >>> whiten(matrix, sides), colour(matrix, sides), float(sides.mean().round(9))
    (None, None, 1.0)
    """
    values, spare = matrix.values, make_full(_AREA, 0.0)
    for panel in range(matrix.top.size):
        base, top = matrix.base[panel], matrix.top[panel]
        _solve_down(matrix, values, base, top, panel)
        start, at = base + top * _AREA, base + panel * _AREA
        _subtract(values, at, values, (start, 1, TILE), values, start, (panel - top) * TILE, 1.0)
        _invert_diagonal(values, at, spare)


@njit(**JIT)
def whiten(factor: Skyline, sides: Any) -> None:
    """Multiply eight right-hand sides by R^-T in place. The dot product of two results a, b is then a^T H^-1 b."""
    first = 0
    while first < sides.size and sides[first] == 0.0:
        first += 1
    _solve_down(factor, sides, 0, first // _AREA, factor.top.size)


@njit(**JIT)
def colour(factor: Skyline, sides: Any) -> None:
    """Multiply eight columns by R^-1 in place. After `whiten` this solves H x = b; white noise gets covariance H^-1."""
    values = factor.values
    for panel in range(factor.top.size - 1, -1, -1):
        base, at = factor.base[panel], panel * _AREA
        _subtract(sides, at, values, (base + at, 1, TILE), sides, at, TILE, 0.0)
        for tile in range(factor.top[panel], panel):
            _subtract(sides, tile * _AREA, values, (base + tile * _AREA, TILE, 1), sides, at, TILE, 1.0)


@njit(**JIT)
def invert(factor: Skyline) -> None:
    """Replace the Cholesky factor of H by the entries of H^-1 at the stored positions, by Takahashi's recursion."""
    values, base, count = factor.values, factor.base, factor.top.size
    mirror, gains, later = make_aligned(values.size), make_aligned(count * _AREA), make_full(count, 0)
    for tile in range(count - 1, -1, -1):
        row, n = tile * _AREA, 0
        diagonal = base[tile] + row
        for panel in range(tile + 1, count):
            if factor.top[panel] <= tile:
                _subtract(gains, n * _AREA, values, (diagonal, 1, TILE), values, base[panel] + row, TILE, 0.0)
                later[n] = panel
                n += 1
        _subtract(values, diagonal, values, (diagonal, 1, TILE), values, diagonal, TILE, 0.0)
        for k in range(_AREA):
            values[diagonal + k] = -values[diagonal + k]
        for a in range(n):
            at = base[later[a]] + row
            for b in range(n):
                start = base[later[max(a, b)]] + later[min(a, b)] * _AREA
                steps, keep = (b * _AREA, TILE, 1), 1.0 if b else 0.0
                if b <= a:
                    _subtract(values, at, gains, steps, values, start, TILE, keep)
                else:
                    _subtract(values, at, gains, steps, mirror, start, TILE, keep)
            for i in range(TILE):
                for k in range(TILE):
                    mirror[np.uint64(at + k * TILE + i)] = values[np.uint64(at + i * TILE + k)]
            _subtract(values, diagonal, gains, (a * _AREA, TILE, 1), mirror, at, TILE, 1.0)
