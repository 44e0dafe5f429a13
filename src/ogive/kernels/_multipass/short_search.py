"""The search of whole pixels for the one case of the default kernel: a pair, one chip size, high-passed and unmasked.

It gives the peaks of NCC's engine (`_ncc_cpu`), up to rounding. Without masks one sum of products is enough, and with a
mean near 0 the moments of chips need only float32. As there, images are multiplied block by block; a column of a chip
is a sum of blocks, and a chip a sum of columns. A sum's order depends on its chip alone, so no tiling changes a bit.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...core._jit.cache import njit
from ...core._jit.simd import (
    EIGHT,
    FOUR,
    LEAN,
    ONE,
    VECTOR,
    WIDTH,
    Vector,
    allocate_padded,
    broadcast_column,
    ensure_padded,
    filter_columns,
    load,
    numbers,
    round_to_vectors,
    single,
    store,
    where,
    zero_vectors,
)
from .._contract import Displacements
from .._correlation.geometry import Pass, SearchScene
from .._correlation.moments import (
    Columns,
    Table,
    allocate_columns,
    allocate_table,
    fill_table,
    normalise,
    sum_chip_pixels,
)
from .._correlation.peaks import NOTHING, allocate_surface, read_peak
from .._correlation.products import ShiftRange, pitch_of
from .._correlation.quality import CLEAN, Rules, flag_peaks
from .._correlation.sweep import Layout, plan_layout, sweep

Floats = NDArray[np.float32]
Integers = NDArray[np.int64]
_TALL = (0.0,) * 9
"""Rows of displacements in a band. Its sums stay in the 16 registers of AVX2, beside four pixels and a row."""
_LOW = (0.0,) * 7
"""Rows in a band, where the tall one would leave a remainder."""
_PEAK_VALUES = 8
"""The numbers that `read_peak` gives."""
_CHUNK = VECTOR * WIDTH
"""Displacements that are added up together."""


class Chips(NamedTuple):
    """The images, and how their chips are made of blocks."""

    first: Floats
    second: Floats
    edges: Integers
    """The pixel at which each block begins, in y and in x."""
    along: int
    """Blocks along a cell."""
    depth: int
    """Blocks along a chip."""
    width: int
    """The width of a chip [px]."""


class Groups(NamedTuple):
    """The cells of a pass in the order of their search. Those of a group share the sums of their blocks."""

    windows: Integers
    """(groups, 4): the `ShiftRange` that holds the displacements of all its cells."""
    ends: Integers
    """(groups,): where its cells end."""
    cells: Integers
    """(cells, 4): row, column, and the first displacement (y, x) of the cell's own window [px]."""
    size: int
    """Displacements along a side of a cell's own window."""


class Cache(NamedTuple):
    """Sums of products at all displacements of a group's window. Each stands at its indices modulo the shape."""

    blocks: Floats
    """(columns, depth, displacements)"""
    keys: Integers
    """(columns, depth): a number for the group and the block that each place holds."""
    columns: Floats
    """(depth, displacements)"""
    chip: Floats
    surface: Floats
    """The correlations of one cell."""


def match(pairs: Sequence[tuple[SearchScene, SearchScene]], passes: Sequence[Pass], rules: Rules) -> Displacements:
    """Return the peaks and flags of the wanted cells, as an `Engine`; the other cells get NO_DATA."""
    ((first, second),) = pairs
    shape = passes[0].wanted.shape[1:]
    chips = _lay_blocks(first, second)
    moments = allocate_columns(chips.first), allocate_table(chips.second, [chips.width], np.float32)
    out = {name: np.full(shape, np.nan, np.float32) for name in ("dy", "dx", "corr", "snr", "peak_ratio")}
    out["flag"] = np.full(shape, flags.NO_DATA, np.uint16)
    for search in passes:
        if not search.wanted.any():
            continue
        layout = plan_layout(first.geometry, search.limit, search.centre is not None, shape[1])
        groups = _group_cells(search, layout)
        peaks = np.empty((len(groups.cells), _PEAK_VALUES), np.float32)
        _search_groups(chips, groups, _allocate_cache(layout, groups.size), *moments, peaks)
        kinds = np.full(len(peaks), CLEAN, np.uint8)
        found = flag_peaks(np.ascontiguousarray(peaks.T), kinds, rules.min_correlation, rules.max_peak_ratio)
        for name in ("dy", "dx"):
            found[name][flags.invalid(found["flag"])] = np.nan
        at = groups.cells[:, 0] * shape[1] + groups.cells[:, 1]
        for name, values in found.items():
            out[name].ravel()[at] = values
    return out | {"valid_fraction": np.ones(shape, np.float32)}


def _lay_blocks(first: SearchScene, second: SearchScene) -> Chips:
    geometry = first.geometry
    height, width = first.image.shape
    cells = np.arange(max(height, width) // geometry.step + 2)
    edges = np.add.outer(geometry.origin + geometry.step * cells, geometry.cuts[:-1]).ravel()
    moved = ensure_padded(second.image, np.float32)
    if 2 * geometry.search + 1 < len(_LOW):  # a band reads beyond so low a window
        moved = allocate_padded(moved.shape, behind=len(_LOW) * width)
        moved[:] = second.image
    along = geometry.cuts.size - 1
    depth = int(geometry.spans[0, 1])
    return Chips(ensure_padded(first.image, np.float32), moved, edges, along, depth, int(geometry.chips[0]))


def _group_cells(search: Pass, layout: Layout) -> Groups:
    windows, members = zip(*sweep(search.wanted, search.centre, search.limit, layout), strict=True)
    order = np.concatenate(members)
    cells = np.full((order.size, 4), -search.limit, np.int64)
    cells[:, 0], cells[:, 1] = np.divmod(order, search.wanted.shape[2])
    if search.centre is not None:
        cells[:, 2:] += search.centre.reshape(2, -1)[:, order].T
    ends = np.cumsum([group.size for group in members], dtype=np.int64)
    return Groups(np.array(windows, np.int64), ends, cells, int(2 * search.limit + 1))


def _allocate_cache(layout: Layout, size: int) -> Cache:
    depth, columns = layout.blocks
    rows, across = layout.window
    vectors = max(rows, len(_LOW)) * round_to_vectors(across) // WIDTH
    # An odd number of vectors: places a power of two apart would compete for the same lines of the processor's cache.
    room = (vectors | 1) * WIDTH
    return Cache(
        blocks=allocate_padded((columns, depth, room), behind=_CHUNK),
        keys=np.full((columns, depth), -1, np.int64),
        columns=allocate_padded((depth, room + _CHUNK), behind=_CHUNK),
        chip=allocate_padded(room + _CHUNK),
        surface=allocate_surface(size),
    )


@njit(**LEAN)
def _search_groups(chips: Chips, groups: Groups, cache: Cache, own: Columns, moved: Table, peaks: Floats) -> None:
    """Write the peak of each cell; `own` and `moved` keep the moments of the chips of image 1 and 2."""
    depth = chips.depth
    size = groups.size
    start = np.int64(0)
    for group in range(len(groups.ends)):
        windows = groups.windows[group]
        window = ShiftRange(windows[0], windows[1], windows[2], windows[3])
        pitch = pitch_of(window.columns)
        last_top = -1
        next_column = 0
        for k in range(start, groups.ends[group]):
            top = groups.cells[k, 0] * chips.along
            left = groups.cells[k, 1] * chips.along
            dy = groups.cells[k, 2]
            dx = groups.cells[k, 3]
            # 1. The sums of products. Within a row, the chip before has left some of the columns.
            for column in range(max(left, next_column) if top == last_top else left, left + depth):
                _sum_column(chips, cache, window, group, top, column)
            last_top = top
            next_column = left + depth
            at = (dy - window.top) * pitch
            _add_up(cache.columns, at, cache.columns.shape[1], left % depth, depth, size * pitch, cache.chip, 0)
            # 2. The correlations, and their peak.
            y = chips.edges[top]
            x = chips.edges[left]
            fill_table(moved, 0, chips.width, (y + dy, x + dx), (size, size))
            plain, squares = sum_chip_pixels(chips.first, y, x, chips.width, own)
            mean, inverse = normalise(plain, squares, chips.width)
            there = (y + dy) * moved.values.shape[3] + x + dx
            _normalise_sums(
                cache.chip, dx - window.left, pitch, mean, inverse, moved.values, there, size, cache.surface
            )
            read_peak(cache.surface, size, (dy, dx), peaks[k])
        start = groups.ends[group]


@njit(**LEAN, forceinline=True)
def _normalise_sums(
    sums: Floats, at: int, pitch: int, mean: Vector, inverse: Vector, table: Floats, there: int, size: int, out: Floats
) -> None:
    """Turn the sums from `at` on into correlations, with the moments of chip 1 and the table's from `there` on."""
    line = table.shape[3]
    plane = table.shape[2] * table.shape[3]
    out_pitch = pitch_of(size)
    for u in range(0, out_pitch, WIDTH):
        is_inside = numbers() < size - u
        for v in range(size):
            k = there + v * line + u
            covariance = load(sums, at + v * pitch + u) - mean * load(table, k)
            store(out, v * out_pitch + u, where(is_inside, covariance * (inverse * load(table, k + plane)), NOTHING))


@njit(**LEAN, forceinline=True)
def _sum_column(chips: Chips, cache: Cache, window: ShiftRange, group: int, top: int, column: int) -> None:
    """Sum the blocks of one column of a chip into its cache, and multiply those that the chip above has not left."""
    columns, depth, room = cache.blocks.shape
    edges = chips.edges
    line = chips.first.shape[1]
    place = column % columns
    ring = first = top % depth
    for row in range(top, top + depth):
        key = (group * edges.size + row) * edges.size + column
        if cache.keys[place, ring] != key:
            cache.keys[place, ring] = key
            at = edges[row] * line + edges[column]
            shape = edges[row + 1] - edges[row], edges[column + 1] - edges[column]
            _multiply_block(chips.first, chips.second, at, shape, window, cache.blocks, (place * depth + ring) * room)
        ring = ring + 1 if ring + 1 < depth else 0
    count = window.rows * pitch_of(window.columns)
    to = column % depth * cache.columns.shape[1]
    _add_up(cache.blocks, place * depth * room, room, first, depth, count, cache.columns, to)


@njit(**LEAN, forceinline=True)
def _add_up(values: Floats, at: int, gap: int, first: int, depth: int, count: int, out: Floats, to: int) -> None:
    """Add up a ring of `depth` terms that lie `gap` apart, from term `first` on: `count` values, in whole chunks."""
    for chunk in range(0, count, _CHUNK):
        sums = zero_vectors(values, EIGHT)
        ring = first
        for _ in range(depth):
            sums = filter_columns(values, at + ring * gap + chunk, WIDTH, (single(1),), sums)
            ring = ring + 1 if ring + 1 < depth else 0
        for k in range(VECTOR):
            store(out, to + chunk + k * WIDTH, sums[k])


@njit(**LEAN)
def _multiply_block(
    first: Floats, second: Floats, at: int, shape: tuple[int, int], window: ShiftRange, out: Floats, to: int
) -> None:
    """Write the sums of the block that begins at `at`, at all displacements of a window."""
    line = first.shape[1]
    pitch = pitch_of(window.columns)
    done = 0
    while done < window.rows:
        rest = window.rows - done
        is_low = rest <= len(_LOW) or len(_TALL) < rest <= 2 * len(_LOW) or window.rows < len(_TALL)
        band = len(_LOW) if is_low else len(_TALL)
        # The last band overlaps the one before, so that it reads nothing beyond the window.
        row = max(min(done, window.rows - band), 0)
        for u in range(0, pitch, WIDTH):
            there = at + (window.top + row) * line + window.left + u
            target = to + row * pitch + u
            if is_low:
                _multiply_band(_LOW, first, at, second, there, shape, out, target, pitch)
            else:
                _multiply_band(_TALL, first, at, second, there, shape, out, target, pitch)
        done = row + band


@njit(**LEAN, forceinline=True)
def _multiply_band(
    rows: tuple[float, ...],
    first: Floats,
    at: int,
    second: Floats,
    there: int,
    shape: tuple[int, int],
    out: Floats,
    to: int,
    pitch: int,
) -> None:
    """Write the sums of one vector of displacements across, and of as many down as the tuple `rows` is long."""
    height, width = shape
    line = first.shape[1]
    sums = zero_vectors(first, rows)
    v = 0
    # Each row of image 2 is loaded once for several rows of the block. Only AVX-512 has the registers for eight.
    while WIDTH > VECTOR and v + len(EIGHT) <= height:
        for k in range(v * line, v * line + width):
            sums = filter_columns(second, there + k, line, broadcast_column(first, at + k, line, EIGHT), sums)
        v += len(EIGHT)
    while v + len(FOUR) <= height:
        for k in range(v * line, v * line + width):
            sums = filter_columns(second, there + k, line, broadcast_column(first, at + k, line, FOUR), sums)
        v += len(FOUR)
    while v < height:
        for k in range(v * line, v * line + width):
            sums = filter_columns(second, there + k, line, broadcast_column(first, at + k, line, ONE), sums)
        v += 1
    for k in range(len(sums)):
        store(out, to + k * pitch, sums[k])
