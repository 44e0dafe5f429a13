"""The whole-pixel search on the CPU: one window for all points, a window round a prior of each point, or a stack.

Every function searches with one chip size and returns (8, ny, nx) float32: dy, dx, corr, second peak, mean |r|, rim,
refined, share searched (`peaks.peaks`), with the quadric's sub-pixel peak.
"""

import itertools
import logging
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from ...core._jit.simd import WIDTH, allocate_padded, filled, pad_rows
from . import direct
from .block_sums import Product, Sums, begin
from .dense import search_dense
from .direct import EMPTY, MASKED, POWERS, Tile
from .fft import search_fft
from .geometry import Geometry, Scene, bounding_box

log = logging.getLogger("ogive")
_CACHE_BYTES = 8_000_000
"""Working set of one strip of points. Strips that fit the second-level cache are too narrow for a wide search: they
make the blocks at their edges twice."""
_TILE = (32, 64)
"""Points of a tile with a common window, before it is cut because its points want different ones."""
_WORTH_CUTTING = 200_000
"""Correlations of a group of points that take about as long as setting up two smaller ones."""
Cells = NDArray[np.bool_]
Kinds = NDArray[np.uint8]


@dataclass(frozen=True)
class Points:
    """The points of a pair, for one chip size; EMPTY ones are left out."""

    first: Scene
    second: Scene
    geometry: Geometry
    kind: Kinds
    least: float
    """Least number of common pixels."""

    @cached_property
    def tables(self) -> tuple[NDArray[np.float32], NDArray[np.float32]]:
        """Of both images."""
        wanted = self.kind != EMPTY
        return self.first.points(self.geometry, wanted), self.second.tables(self.geometry, wanted)


def strips(geometry: Geometry, radius: int, nx: int) -> Iterator[slice]:
    """Columns of points that are searched together."""
    per_point = 4 * (2 * radius + 1) ** 2 * (geometry.depth * (geometry.cuts.size - 1) + 1)
    wide = max(16, _CACHE_BYTES // per_point // WIDTH * WIDTH)
    for x in range(0, nx, wide):
        yield slice(x, min(nx, x + wide))


def tile_of(
    points: Points,
    rows: slice,
    columns: slice,
    offset: tuple[int, int],
    radius: int,
    precise: bool = False,
    only: Cells | None = None,
) -> tuple[Sums, Tile]:
    """What the compiled search wants to know of some points, searched within `radius` of a common offset [px]."""
    g, kind, (table_1, table_2) = points.geometry, points.kind[rows, columns], points.tables
    kind = kind if only is None else np.where(only, kind, np.uint8(EMPTY))
    corner, size = (offset[0] - radius, offset[1] - radius), 2 * radius + 1
    products, masked = [Product(0, *POWERS[0], kind != EMPTY)], kind == MASKED
    if masked.any():
        products += [Product(0, *powers, masked) for powers in POWERS[1:]]
    images = points.first.phased, points.second.phased
    sums = begin(images, g, products, (rows.start, columns.start), corner, radius, precise)
    # Tables begin at the first place that any point may search.
    oy, ox = np.ogrid[:size, :size]
    (j, v), (i, u) = (np.divmod(g.search + start + o, g.step) for start, o in zip(corner, (oy, ox), strict=True))
    places = np.ravel_multi_index((v, u, rows.start + j, columns.start + i), table_2.shape[1:])
    return sums, Tile(
        pad_rows(kind, EMPTY),
        points.least,
        pad_rows(table_1[:, rows, columns]),
        table_2,
        places.ravel(),
        corner,
        size,
        np.zeros((2, 0, 0), np.float32),
        radius,
    )


def _searched(sums: Sums, tile: Tile, columns: slice) -> NDArray[np.float32]:
    """The peaks of a tile."""
    out = np.full((8, len(tile.kind), columns.stop - columns.start), np.nan, np.float32)
    direct.match(sums, tile, allocate_padded(tile.size**2 * WIDTH), out)
    return out


def search_window(points: Points) -> NDArray[np.float32]:
    """Search all points within the geometry's search of no displacement, with the engine that suits the grid."""
    geometry, kind = points.geometry, points.kind
    engine, masked = engine_of(geometry), kind == MASKED
    if engine == "blocks":
        return _blocks(points)
    peaks = (search_dense if engine == "dense" else search_fft)(points.first, points.second, geometry, kind)
    if masked.any():
        # The six sums of masked points are left to the blocks, in tiles, so that the other points cost nothing more.
        rest = replace(points, kind=np.where(masked, kind, np.uint8(EMPTY)))
        np.copyto(peaks, search_centred(rest, None, geometry.search), where=masked)
    return peaks


def engine_of(geometry: Geometry) -> str:
    """The engine that is the fastest for one chip size, by its parameters alone: "blocks", "dense" or "fft".

    The number of points plays no part, so that no tiling can change the engine, and with it the last bits. Times were
    measured on one core with AVX2 and with AVX-512 (chips and steps of 16 to 64 px, searches of 4 to 32 px); they hold
    within a third, and engines whose times are so close are equally good.
    """
    if geometry.step == 1:
        return "dense"
    chip, step, terms = geometry.chips[-1], geometry.step, geometry.depth * (geometry.cuts.size - 1)
    displacements = (2 * geometry.search + 1) ** 2
    # Nanoseconds for a point: tables of all pixels; products of those under a chip; sums of blocks, and peaks.
    blocks = 9.5 * step**2 + displacements * (0.022 * min(step, chip) ** 2 + 0.7 * terms)
    transforms = 15_000 + 16 * (chip + 2 * geometry.search) ** 2
    engine = "fft" if transforms < blocks else "blocks"
    log.debug(
        "chip %d, step %d, search %d: %s (about %.0f us a point by blocks, %.0f us by transforms)",
        chip,
        step,
        geometry.search,
        engine,
        blocks / 1000,
        transforms / 1000,
    )
    return engine


def _blocks(points: Points) -> NDArray[np.float32]:
    """Search all points by sums of blocks."""
    (ny, nx), radius = points.kind.shape, points.geometry.search
    parts = [
        _searched(*tile_of(points, slice(0, ny), columns, (0, 0), radius), columns)
        for columns in strips(points.geometry, radius, nx)
    ]
    return np.concatenate(parts, axis=2)


def search_stack(pairs: Sequence[Points], precise: bool) -> NDArray[np.float32]:
    """Search the mean surface of several pairs."""
    geometry, (ny, nx) = pairs[0].geometry, pairs[0].kind.shape
    parts = []
    for columns in strips(geometry, geometry.search, nx):
        arguments = [tile_of(points, slice(0, ny), columns, (0, 0), geometry.search, precise) for points in pairs]
        parts.append(np.empty((8, ny, columns.stop - columns.start), np.float32))
        direct.match_stack(arguments, parts[-1])
        del arguments  # before those of the next strip are made
    return np.concatenate(parts, axis=2)


def search_centred(
    points: Points, prior: NDArray[np.int64] | None, limit: int, precise: bool = False
) -> NDArray[np.float32]:
    """Search each point within `limit` of its own prior (2, ny, nx) [whole px]; without priors, of zero.

    Points are searched in groups with a common window, which holds the windows of all of them. What a point may not
    have is left out before the peak is looked for, so that its answer is that of its own window.
    """
    out = np.full((8, *points.kind.shape), np.nan, np.float32)
    wanted, most = points.kind != EMPTY, points.geometry.search
    any_window, prior = prior is not None, np.zeros((2, *wanted.shape), np.int64) if prior is None else prior
    for rows, columns, group in _groups(prior, wanted, limit):
        priors = prior[:, rows, columns]
        sums, tile = tile_of(points, rows, columns, *_window(priors[:, group], limit, most), precise, group)
        centres = pad_rows(priors - np.array(tile.corner)[:, None, None])
        peaks = _searched(sums._replace(any_window=any_window), tile._replace(centres=centres, limit=limit), columns)
        np.copyto(out[:, rows, columns], peaks, where=group)
        del sums  # before those of the next group are made
    return out


def _groups(prior: NDArray[np.int64], wanted: Cells, limit: int) -> Iterator[tuple[slice, slice, Cells]]:
    """Rows, columns and points of a tile whose priors are alike: fast ice and rock need no common window."""
    corners = itertools.product(*(range(0, n, side) for n, side in zip(wanted.shape, _TILE, strict=True)))
    todo = [(y, x, wanted[y : y + _TILE[0], x : x + _TILE[1]]) for y, x in corners]
    while todo:
        y, x, group = todo.pop()
        if not group.any():
            continue
        rows, columns = bounding_box(group)
        y, x, group = y + rows.start, x + columns.start, group[rows, columns]
        rows, columns = slice(y, y + group.shape[0]), slice(x, x + group.shape[1])
        priors = prior[:, rows, columns]
        values = priors[:, group]
        low, high = values.min(1), values.max(1)
        axis = int(np.argmax(high - low))
        spread = int(high[axis] - low[axis])
        # Twice the radius is four times the products, but a small group costs less than setting up two.
        correlations = (group.shape[0] + 4) * filled(group.shape[1] + 4) * (spread + 2 * limit + 1) ** 2
        if spread > 2 * limit and correlations > _WORTH_CUTTING:
            lower = priors[axis] <= (low[axis] + high[axis]) // 2
            todo += [(y, x, group & lower), (y, x, group & ~lower)]
        else:
            yield rows, columns, group


def _window(priors: NDArray[np.int64], limit: int, most: int) -> tuple[tuple[int, int], int]:
    """Offset and radius of the window that holds those around all these priors (2, n)."""
    low, high = priors.min(1), priors.max(1)
    offset = (low + high) // 2
    radius = int((high - offset).max()) + limit
    # The wider axis sets the radius; along the other the window must not leave what was read.
    y, x = offset.clip(radius - most, most - radius).tolist()
    return (y, x), radius


def tiles(
    prior: NDArray[np.int64], wanted: NDArray[np.bool_], limit: int, most: int, largest: tuple[int, int] = _TILE
) -> Iterator[tuple[slice, slice, tuple[int, int], int]]:
    """Rows, columns, common offset and radius of tiles that cover all wanted points, none beyond `most` px."""
    ny, nx = wanted.shape
    todo = [
        (slice(y, min(ny, y + largest[0])), slice(x, min(nx, x + largest[1])))
        for y in range(0, ny, largest[0])
        for x in range(0, nx, largest[1])
    ]
    while todo:
        rows, columns = todo.pop()
        inside = wanted[rows, columns]
        if not inside.any():
            continue
        y, x = np.nonzero(inside)
        rows = slice(rows.start + int(y.min()), rows.start + int(y.max()) + 1)
        columns = slice(columns.start + int(x.min()), columns.start + int(x.max()) + 1)
        inside = wanted[rows, columns]
        offset, radius = _window(prior[:, rows, columns][:, inside], limit, most)
        height, width = inside.shape
        # Twice the radius is four times the products; a tile of few columns wastes lanes.
        if radius > 2 * limit and max(height, width) > 4:
            if height >= width:
                middle = rows.start + height // 2
                todo += [(slice(rows.start, middle), columns), (slice(middle, rows.stop), columns)]
            else:
                middle = columns.start + width // 2
                todo += [(rows, slice(columns.start, middle)), (rows, slice(middle, columns.stop))]
            continue
        yield rows, columns, offset, radius
