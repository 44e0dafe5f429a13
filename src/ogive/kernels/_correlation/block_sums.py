"""Sums of products of two images over a chip, at every displacement of a window.

Neighbouring chips share most of their pixels, and so do the chips of several sizes. So the images are multiplied once,
block by block (`Geometry.cuts`, `products`). A column of a chip is a sum of blocks, and a chip a sum of columns. Both
are made when a chip first asks for them, and kept in small caches. The order in which chips ask (`sweep`) decides how
much is shared, but changes no bit.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, allocate_padded, load, round_to_vectors, store
from .geometry import Geometry
from .products import Factor, Room, allocate_room, multiply_block, pitch_of
from .sweep import Layout

Product = tuple[int, int, int]
"""A plane of both images, and the power of each: 0 for its mask, 1 or 2."""


class Sums(NamedTuple):
    """The caches of one pair, for one window at a time; float64 where the sums are to be precise."""

    pair: tuple[Factor, Factor]
    products: NDArray[np.int64]
    """(products, 3), each a `Product`."""
    edges: NDArray[np.int64]
    """The pixel at which each block begins, in y and in x."""
    blocks: NDArray[np.float32]
    """(products, rows, columns, displacements); a block stands at its indices modulo rows and columns."""
    columns: NDArray[np.float32]
    """(products, columns, displacements); a column stands at its index modulo columns."""
    block_keys: NDArray[np.int64]
    column_keys: NDArray[np.int64]
    """(..., 2): what each place of the caches holds, -1 for nothing; and its stride, which is 0 where one vector stands
    for all displacements, else 1."""
    chips: NDArray[np.float32]
    """(products, displacements): the result."""
    terms: NDArray[np.int64]
    """Room for position and stride of the blocks of a column, and of the columns of a chip."""
    room: Room

    def forget(self) -> None:
        """Empty the caches, before another window."""
        self.block_keys[:] = self.column_keys[:] = -1


def allocate_sums(
    pair: tuple[Factor, Factor], geometry: Geometry, layout: Layout, products: Sequence[Product], precise: bool = False
) -> Sums:
    """Return empty caches."""
    dtype, depth = np.float64 if precise else np.float32, int(geometry.spans[-1, 1])
    # An odd number of vectors: places a power of two apart would compete for the same lines of the processor's cache.
    displacements = (layout.window[0] * round_to_vectors(layout.window[1]) // WIDTH | 1) * WIDTH
    cells = np.arange(max(pair[0].pixels.shape[1:]) // geometry.step + 2)
    return Sums(
        pair,
        np.array(products, np.int64),
        np.add.outer(geometry.origin + geometry.step * cells, geometry.cuts[:-1]).ravel(),
        allocate_padded((len(products), *layout.blocks, displacements), dtype, blank=False),
        allocate_padded((len(products), depth, displacements), dtype, blank=False),
        np.full((len(products), *layout.blocks, 2), -1, np.int64),
        np.full((len(products), depth, 2), -1, np.int64),
        allocate_padded((len(products), displacements), dtype),
        np.zeros((2, depth + 7, 2), np.int64),
        allocate_room(layout.window[0], dtype),
    )


@njit(**LEAN, forceinline=True)
def sum_chip(sums: Any, product: Any, chip: Any, window: Any, rows: Any) -> Any:
    """Write the sums of a chip into `sums.chips[product]`, for the `rows` (first, count) of a window.

    `chip` is the row and the column of its first block, and its width in blocks.
    """
    (top, left, depth), (_, places, displacements), terms = chip, sums.columns.shape, sums.terms[1]
    place, blocks = left % places, sums.edges.size
    for k in range(depth):
        key, at = (top * blocks + depth) * blocks + left + k, (product * places + place) * displacements
        held = sums.column_keys[product, place]
        if held[0] != key:
            held[0], held[1] = key, _sum_column(sums, product, (top, left + k, depth), window, at)
        terms[k, 0], terms[k, 1], place = at, held[1], place + 1 if place + 1 < places else 0
    pitch = pitch_of(window.columns)
    _add_up(sums.columns, terms, depth, sums.chips, product * displacements, rows[0] * pitch, rows[1] * pitch)


@njit(**LEAN, forceinline=True)
def _sum_column(sums: Any, product: Any, column: Any, window: Any, to: Any) -> Any:
    """Sum a column of blocks into its cache; return its stride, as in `Sums.block_keys`."""
    (top, left, depth), edges, (_, rows, columns, displacements) = column, sums.edges, sums.blocks.shape
    row, place, terms, stride = top % rows, left % columns, sums.terms[0], 0
    for k in range(depth):
        key, at = (top + k) * edges.size + left, ((product * rows + row) * columns + place) * displacements
        held = sums.block_keys[product, row, place]
        if held[0] != key:
            y, x = edges[top + k], edges[left]
            block = y, x, edges[top + k + 1] - y, edges[left + 1] - x
            powers = sums.products[product, 0], sums.products[product, 1], sums.products[product, 2]
            held[0], held[1] = key, multiply_block(sums.pair, powers, block, window, sums.room, sums.blocks, at)
        terms[k, 0], terms[k, 1], row = at, held[1], row + 1 if row + 1 < rows else 0
        stride |= held[1]
    count = window.rows * pitch_of(window.columns) if stride else WIDTH
    _add_up(sums.blocks, terms, depth, sums.columns, to, np.int64(0), count)
    return stride


@njit(**LEAN)
def _add_up(values: Any, terms: Any, depth: Any, out: Any, to: Any, start: Any, count: Any) -> Any:
    """Add `count` displacements from `start` on of `depth` terms, in passes of eight, four, two and one."""
    k, stop = np.int64(0), start + count
    while k < depth:
        four = _two(terms, k), _two(terms, k + 2)
        if depth - k >= 8:
            more, at = (_two(terms, k + 4), _two(terms, k + 6)), start
            # Eight positions fit the registers, but not eight strides as well.
            if _is_dense(four) and _is_dense(more):
                while at < stop:
                    _put(_sum_dense(values, four, at) + _sum_dense(values, more, at), out, to + at, k)
                    at += WIDTH
            for rest in range(at, stop, WIDTH):
                _put(_sum_four(values, four, rest) + _sum_four(values, more, rest), out, to + rest, k)
            k += 8
        elif depth - k >= 4:
            for at in range(start, stop, WIDTH):
                _put(_sum_four(values, four, at), out, to + at, k)
            k += 4
        elif depth - k >= 2:
            for at in range(start, stop, WIDTH):
                _put(_sum_two(values, four[0], at), out, to + at, k)
            k += 2
        else:
            for at in range(start, stop, WIDTH):
                _put(load(values, four[0][0] + at * four[0][1]), out, to + at, k)
            k += 1


@njit(**LEAN, forceinline=True)
def _two(terms: Any, k: Any) -> Any:
    return terms[k, 0], terms[k, 1], terms[k + 1, 0], terms[k + 1, 1]


@njit(**LEAN, forceinline=True)
def _sum_two(values: Any, two: Any, at: Any) -> Any:
    return load(values, two[0] + at * two[1]) + load(values, two[2] + at * two[3])


@njit(**LEAN, forceinline=True)
def _sum_four(values: Any, four: Any, at: Any) -> Any:
    return _sum_two(values, four[0], at) + _sum_two(values, four[1], at)


@njit(**LEAN, forceinline=True)
def _is_dense(four: Any) -> Any:
    return four[0][1] & four[0][3] & four[1][1] & four[1][3]


@njit(**LEAN, forceinline=True)
def _sum_dense(values: Any, four: Any, at: Any) -> Any:
    return _sum_four(values, ((four[0][0], 1, four[0][2], 1), (four[1][0], 1, four[1][2], 1)), at)


@njit(**LEAN, forceinline=True)
def _put(summed: Any, out: Any, at: Any, adding: Any) -> Any:
    store(out, at, load(out, at) + summed if adding else summed)
