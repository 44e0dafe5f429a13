"""Sums of products of two images over every chip of a row of points, at every displacement.

Neighbouring chips share most of their pixels. So for each displacement the images are multiplied once and summed over
small blocks (`Geometry.cuts`), and the sum of a chip is one of blocks. Only the last rows of blocks are kept, in a
ring. The lanes of a vector are neighbouring points, and a product is made only for the vectors that need it.

Where one factor is a mask, most blocks lie wholly in or out of it, and their sums are plain ones of the other factor.
The few on its rim wait in a queue until they fill a vector.

Every sum has a fixed order that depends on its own block alone: any tiling gives the same bits.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    allocate_padded,
    filled,
    fused,
    lane,
    like,
    load,
    numbers,
    permuted,
    single,
    some,
    store,
    where,
)
from .geometry import Geometry
from .tables import columns_of

_STAYS = -1
"""In an order of lanes: this one keeps its value."""


class Product(NamedTuple):
    """A plane of both images, each raised to a power of 0, 1 or 2; masked pixels count as 0."""

    plane: int
    first: int
    second: int
    points: NDArray[np.bool_]
    """Those that need it, (ny, nx)."""


class Factor(NamedTuple):
    """What a tile of points reads of one image."""

    pixels: NDArray[np.float32]
    """(planes, h, step, columns), from `tables.phases`."""
    columns: NDArray[np.int64]
    """Where in it the pixels of the first row lie that the first point reads."""
    square: NDArray[np.float32]
    """Room for those that a vector of blocks reads, (side, side, WIDTH); smaller blocks fill it from its start."""


class Queue(NamedTuple):
    """Blocks on the rim of a mask, a lane for each."""

    first: NDArray[np.float32]
    second: NDArray[np.float32]
    """Their squares."""
    places: NDArray[np.int64]
    """Where in the ring their sums belong."""
    spare: NDArray[np.float32]
    """Room to work in, as large as the second square."""


class Sums(NamedTuple):
    """The sums of a tile of points, kept from row to row; float64 where they are to be precise."""

    first: Factor
    second: Factor
    cuts: NDArray[np.int64]
    """Edges of the blocks along a cell [px]."""
    products: NDArray[np.int64]
    """(products, 3): plane and powers."""
    needs: NDArray[np.bool_]
    """(products, ny, vectors): cells whose blocks are needed."""
    done: NDArray[np.int64]
    """(products, vectors): the first row of blocks that is not made yet."""
    ring: NDArray[np.float32]
    """(products, vectors, blocks along a cell, rows of blocks, displacements, WIDTH)."""
    down: NDArray[np.float32]
    """(products, blocks along a cell, displacements, cells): sums down the chips of one row."""
    queue: Queue
    terms: NDArray[np.int64]
    """Room for the positions of what is added up."""
    chips: NDArray[np.float32]
    """(products, displacements, WIDTH): the result, for one vector of points."""
    any_window: bool = False
    """The window depends on the other points of the tile, so the order of no sum may depend on the window."""


def shapes(geometry: Geometry, radius: int, nx: int, products: int) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Of `Sums.ring` and `Sums.down`."""
    depth, along, size = geometry.depth, geometry.cuts.size - 1, 2 * radius + 1
    vectors = filled(nx + (depth - 1) // along) // WIDTH
    # An odd number of vectors: rows a power of two apart would compete for the same lines of the cache.
    return (products, vectors, along, depth, size**2, WIDTH), (products, along, size**2, (vectors | 1) * WIDTH)


def begin(
    images: tuple[NDArray[np.float32], NDArray[np.float32]],
    geometry: Geometry,
    products: Sequence[Product],
    cell: tuple[int, int],
    corner: tuple[int, int],
    radius: int,
    precise: bool = False,
) -> Sums:
    """No sums yet, of the points from a cell on; `corner` is the first displacement (y, x) [px]."""
    (ny, nx), block = products[0].points.shape, int(np.diff(geometry.cuts).max())
    room = partial(allocate_padded, dtype=np.float64 if precise else np.float32)
    ring, down = shapes(geometry, radius, nx, len(products))
    needs, points = np.zeros((len(products), ny, ring[1] * WIDTH), np.bool_), np.stack([p.points for p in products])
    for beyond in range((geometry.chips[-1] - 1) // geometry.step + 1):
        needs[..., beyond : beyond + nx] |= points

    def factor(pixels: NDArray[np.float32], shift: tuple[int, int], more: int) -> Factor:
        y, x = (geometry.origin + geometry.step * k + d for k, d in zip(cell, shift, strict=True))
        columns = y * pixels[0, 0].size + columns_of(pixels, x, geometry.step + more)
        return Factor(pixels, columns, room((block + more, block + more, WIDTH)))

    first, second = factor(images[0], (0, 0), 0), factor(images[1], corner, 2 * radius)
    small, large = first.square.shape, second.square.shape
    return Sums(
        first,
        second,
        geometry.cuts,
        np.array([p[:3] for p in products]),
        needs.reshape(len(products), ny, -1, WIDTH).max(3),
        np.zeros(ring[:2], np.int64),
        room(ring, blank=False),
        room(down),
        Queue(room(small), room(large), np.zeros(WIDTH, np.int64), room(large)),
        allocate_padded(ring[3], np.int64),
        room((len(products), *ring[4:])),
    )


@njit(**LEAN)
def sum_down(sums: Any, row: Any) -> Any:
    """Sum down the chips of a row of points; blocks that are missing are made."""
    products, vectors, along, depth, displacements, _ = sums.ring.shape
    cells, slab, top, cuts = sums.down.shape[3], displacements * WIDTH, row * along, sums.cuts
    size = sums.second.square.shape[0] - sums.first.square.shape[0] + 1
    for k in range(depth):
        sums.terms[k] = (top + k) % depth * slab
    # Blocks of one shape at a time, because the queue is served with one.
    for part in range(along):
        for column in range(along):
            shape, waiting = (cuts[part + 1] - cuts[part], cuts[column + 1] - cuts[column], size), np.int64(0)
            for vector in range(vectors):
                for y in range(top + part, top + depth, along):
                    waiting = _make_blocks(sums, row, (vector, y, column), shape, waiting)
            _serve(sums.queue, waiting, shape, sums.ring)
    for p in range(products):
        for column in range(along):
            for vector in range(vectors):
                if sums.needs[p, row, vector]:
                    sums.done[p, vector] = top + depth
                    at = ((p * vectors + vector) * along + column) * depth * slab
                    to = (p * along + column) * displacements * cells + vector * WIDTH
                    _add_up(sums.ring, (at, WIDTH), sums.terms, depth, sums.down, (to, cells), displacements)


@njit(**LEAN)
def _make_blocks(sums: Any, row: Any, place: Any, shape: Any, waiting: Any) -> Any:
    """The products of one vector of blocks that a row of points lacks; returns how many blocks wait in the queue.

    Here and below, `shape` is height and width of the blocks, and the number of displacements along an axis.
    """
    first, second, ring, queue = sums.first, sums.second, sums.ring, sums.queue
    products, vectors, along, depth, displacements, _ = ring.shape
    (vector, y, column), (height, width, size) = place, shape
    window = height + size - 1, width + size - 1
    small, large = height * width, window[0] * window[1]
    at_hand, valid_2 = (-1, -1), single(0)
    for p in range(products):
        if not sums.needs[p, row, vector] or y < sums.done[p, vector]:
            continue
        plane, power_1, power_2 = sums.products[p, 0], sums.products[p, 1], sums.products[p, 2]
        corner = y // along * first.pixels.shape[2] + sums.cuts[y % along], sums.cuts[column]
        valid_1 = _cut(first, plane, power_1, corner, (height, width), vector)
        if at_hand != (plane, power_2):
            at_hand, valid_2 = (plane, power_2), _cut(second, plane, power_2, corner, window, vector)
        to = (((p * vectors + vector) * along + column) * depth + y % depth) * displacements * WIDTH
        on_rim = valid_1 * valid_2 * (large - valid_2 if power_1 else small - valid_1)
        if (power_2 and (power_1 or sums.any_window)) or not some(on_rim == 0):
            _multiply(first.square, second.square, shape, ring, to)
            continue
        if power_1:
            _sum_first(first.square, small, load(second.square, 0), ring, to)
        else:
            _sum_second(load(first.square, 0), second.square, shape, queue.spare, ring, to)
        # The blocks on the rim join the queue together, as far as it has room.
        order = single(_STAYS)
        for k in range(WIDTH):
            if lane(on_rim, k):
                order, queue.places[waiting] = where(numbers() == waiting, k, order), to + k
                waiting += 1
            if waiting == WIDTH or (k == WIDTH - 1 and some(order > _STAYS)):
                _copy_lanes(first.square, order, queue.first, np.int64(0), small)
                _copy_lanes(second.square, order, queue.second, np.int64(0), large)
                order = single(_STAYS)
            if waiting == WIDTH:
                _serve(queue, waiting, shape, ring)
                waiting = 0
    return waiting


@njit(**LEAN)
def _serve(queue: Any, waiting: Any, shape: Any, ring: Any) -> Any:
    """Multiply the blocks that wait, and put their sums into the ring, those of one vector together."""
    if waiting:
        _multiply(queue.first, queue.second, shape, queue.spare, np.int64(0))
    order = single(_STAYS)
    for k in range(waiting):
        vector = queue.places[k] // WIDTH
        order = where(numbers() == queue.places[k] % WIDTH, k, order)
        if k == waiting - 1 or queue.places[k + 1] // WIDTH != vector:
            _copy_lanes(queue.spare, order, ring, vector * WIDTH, ring.shape[4])
            order = single(_STAYS)


@njit(**LEAN)
def _copy_lanes(source: Any, order: Any, target: Any, to: Any, vectors: Any) -> Any:
    """Give each lane of the target the one of the source that `order` names: one lane costs as much as all."""
    for at in range(0, vectors * WIDTH, WIDTH):
        store(target, to + at, where(order > _STAYS, permuted(load(source, at), order), load(target, to + at)))


@njit(**LEAN)
def _sum_first(square: Any, pixels: Any, mask: Any, ring: Any, to: Any) -> Any:
    """`_multiply` where the second square is all 0 or all 1."""
    summed = like(square, 0)
    for at in range(0, pixels * WIDTH, WIDTH):
        summed += load(square, at)
    for d in range(ring.shape[4]):
        store(ring, to + d * WIDTH, mask * summed)


@njit(**LEAN)
def _sum_second(mask: Any, square: Any, shape: Any, spare: Any, ring: Any, to: Any) -> Any:
    """`_multiply` where the first square is all 0 or all 1: down the columns, then along the rows."""
    height, width, size = shape
    side = width + size - 1
    for y in range(0, size, 3):
        oy = min(y, size - 3)
        for x in range(side):
            boxes = _three_boxes(square, (oy * side + x) * WIDTH, side * WIDTH, height)
            for k in range(3):
                store(spare, (k * side + x) * WIDTH, boxes[k])
        for v in range(3):
            for x in range(0, size, 3):
                ox = min(x, size - 3)
                boxes = _three_boxes(spare, (v * side + ox) * WIDTH, np.int64(WIDTH), width)
                for k in range(3):
                    store(ring, to + ((oy + v) * size + ox + k) * WIDTH, mask * boxes[k])


@njit(**LEAN, forceinline=True)
def _three_boxes(values: Any, at: Any, pitch: Any, width: Any) -> Any:
    """Sums of `width` values from the first, second and third on."""
    if width == 1:
        return load(values, at), load(values, at + pitch), load(values, at + 2 * pitch)
    shared = like(values, 0)
    for k in range(2, width):
        shared += load(values, at + k * pitch)
    before, after = load(values, at + pitch), load(values, at + width * pitch)
    last = load(values, at + (width + 1) * pitch)
    return shared + (load(values, at) + before), shared + (before + after), shared + (after + last)


@njit(**LEAN)
def sum_across(sums: Any, point: Any, products: Any) -> Any:
    """After `sum_down`: the first so many products of the vector from that point on, into `sums.chips`."""
    (_, along, displacements, cells), depth = sums.down.shape, sums.ring.shape[3]
    for block in range(depth):
        sums.terms[block] = block % along * displacements * cells + block // along
    for p in range(products):
        source, target = (p * along * displacements * cells + point, cells), (p * displacements * WIDTH, WIDTH)
        _add_up(sums.down, source, sums.terms, depth, sums.chips, target, displacements)


@njit(**LEAN)
def _cut(factor: Any, plane: Any, power: Any, corner: Any, extent: Any, vector: Any) -> Any:
    """Fill the square of a factor, from a pixel of a vector of cells on; returns how many pixels are valid."""
    (pixels, columns, square), (y, x), (height, width) = factor, corner, extent
    pitch, valid = pixels.shape[2] * pixels.shape[3], single(0)
    for u in range(width):
        at, in_column = (plane * pixels.shape[1] + y) * pitch + columns[x + u] + vector * WIDTH, single(0)
        for v in range(height):
            value = like(square, load(pixels, at + v * pitch))
            raised = value if power == 1 else value * value if power == 2 else like(square, 1)
            store(square, (v * width + u) * WIDTH, where(value == value, raised, 0))
            in_column += where(value == value, 1, 0)
        valid += in_column
    return valid


@njit(**LEAN)
def _multiply(first: Any, second: Any, shape: Any, out: Any, to: Any) -> Any:
    """The sum of the first square times the second, at each place in it.

    Three by three places at a time: so many sums keep the processor busy, and fit its registers.
    """
    height, width, size = shape
    pitch = (width + size - 1) * WIDTH
    for y in range(0, size, 3):
        for x in range(0, size, 3):
            oy, ox = min(y, size - 3), min(x, size - 3)
            three = like(out, 0), like(out, 0), like(out, 0)
            nine = three, three, three
            for v in range(height):
                row, at = v * width * WIDTH, (oy + v) * pitch + ox * WIDTH
                # Four pixels at a time share most of what they read of the second square.
                for four in range(width // 4):
                    for u in range(4):
                        pixel = (4 * four + u) * WIDTH
                        nine = _nine(load(first, row + pixel), second, at + pixel, pitch, nine)
                for u in range(width // 4 * 4, width):
                    nine = _nine(load(first, row + u * WIDTH), second, at + u * WIDTH, pitch, nine)
            for k in range(3):
                at = to + (oy * size + ox + k) * WIDTH
                store(out, at, nine[0][k])
                store(out, at + size * WIDTH, nine[1][k])
                store(out, at + 2 * size * WIDTH, nine[2][k])


@njit(**LEAN)
def _nine(value: Any, square: Any, at: Any, pitch: Any, sums: Any) -> Any:
    upper, middle = _three(value, square, at, sums[0]), _three(value, square, at + pitch, sums[1])
    return upper, middle, _three(value, square, at + 2 * pitch, sums[2])


@njit(**LEAN)
def _three(value: Any, row: Any, at: Any, sums: Any) -> Any:
    return (
        fused(value, load(row, at), sums[0]),
        fused(value, load(row, at + WIDTH), sums[1]),
        fused(value, load(row, at + 2 * WIDTH), sums[2]),
    )


@njit(**LEAN)
def _add_up(values: Any, source: Any, terms: Any, count: Any, out: Any, target: Any, displacements: Any) -> Any:
    """For each displacement the sum of so many terms; `source` and `target` are first position and distance."""
    for k in range(0, count, 4):
        left = count - k
        a, b, c, e = terms[k], terms[k + 1], terms[k + 2], terms[k + 3]
        for d in range(displacements):
            at, to = source[0] + d * source[1], target[0] + d * target[1]
            summed = load(values, at + a)
            if left > 3:
                summed = (summed + load(values, at + b)) + (load(values, at + c) + load(values, at + e))
            elif left > 1:
                summed += load(values, at + b) + load(values, at + c) if left == 3 else load(values, at + b)
            store(out, to, load(out, to) + summed if k else summed)
