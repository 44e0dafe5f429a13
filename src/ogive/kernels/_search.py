"""The whole-pixel search on the CPU: one window for all points, a window round a prior of each point, or a stack.

Every function returns (sizes, 8, ny, nx) float32 for each chip size: dy, dx, corr, second peak, mean |r|, rim, refined,
share searched (`_peaks.peaks`), with the quadric's sub-pixel peak.
"""

import logging
from collections.abc import Iterator, Sequence

import numpy as np
from numpy.typing import NDArray

from .._lanes import WIDTH, in_vectors, roomy
from . import _ncc_numba
from ._block_sums import Product, Sums, begin
from ._geometry import Geometry, Scene
from ._ncc_dense import search_dense
from ._ncc_fft import search_fft
from ._ncc_numba import EMPTY, MASKED, POWERS, Tile

log = logging.getLogger("ogive")
_CACHE_BYTES = 8_000_000
"""Working set of one strip of points. Strips that fit the second-level cache are too narrow for a wide search: they
make the blocks at their edges twice."""
_TILE = (32, 64)
"""Points of a tile with a common window, before it is cut because its points want different ones."""
Kinds = NDArray[np.uint8]


def strips(geometry: Geometry, radius: int, nx: int) -> Iterator[slice]:
    """Columns of points that are searched together."""
    per_point = 4 * (2 * radius + 1) ** 2 * (int(geometry.counts[-1]) * (geometry.step // geometry.block) + 1)
    wide = max(16, _CACHE_BYTES // per_point // WIDTH * WIDTH)
    for x in range(0, nx, wide):
        yield slice(x, min(nx, x + wide))


def tile_of(
    first: Scene, second: Scene, kind: Kinds, least: NDArray[np.float64], rows: slice, columns: slice,
    offset: tuple[int, int], radius: int, precise: bool = False,
) -> tuple[Sums, Tile]:  # fmt: skip
    """What the compiled search wants to know of some points, searched within `radius` of a common offset [px]."""
    g, kind = first.geometry, kind[:, rows, columns]
    corner, size = (offset[0] - radius, offset[1] - radius), 2 * radius + 1
    products, masked = [Product(0, *POWERS[0], (kind != EMPTY).any(0))], (kind == MASKED).any(0)
    if masked.any():
        products += [Product(0, *powers, masked) for powers in POWERS[1:]]
    sums = begin((first.phased, second.phased), g, products, (rows.start, columns.start), corner, radius, precise)
    # Tables begin at the first place that any point may search.
    m, oy, ox = np.ogrid[: len(g.chips), :size, :size]
    (j, v), (i, u) = (np.divmod(g.search + start + o, g.step) for start, o in zip(corner, (oy, ox), strict=True))
    places = np.ravel_multi_index((m, 0 * m, v, u, rows.start + j, columns.start + i), second.tables.shape)
    return sums, Tile(
        in_vectors(kind, EMPTY), g.counts, least, in_vectors(first.points[..., rows, columns]), second.tables,
        places.reshape(len(g.chips), -1), corner, size, np.zeros((2, 0, 0), np.float32), radius,
    )  # fmt: skip


def _searched(sums: Sums, tile: Tile, columns: slice) -> NDArray[np.float32]:
    """The peaks of a tile."""
    out = np.full((tile.kind.shape[0], 8, tile.kind.shape[1], columns.stop - columns.start), np.nan, np.float32)
    _ncc_numba.match(sums, tile, roomy(tile.size**2 * WIDTH), out)
    return out


def search_window(first: Scene, second: Scene, kind: Kinds, least: NDArray[np.float64]) -> NDArray[np.float32]:
    """Search all points within the geometry's search of no displacement, with the engine that suits the grid."""
    geometry = first.geometry
    engine, masked = engine_of(geometry), kind == MASKED
    if engine == "blocks":
        return _blocks(first, second, kind, least)
    peaks = (search_dense if engine == "dense" else search_fft)(first, second, np.where(masked, np.uint8(EMPTY), kind))
    if masked.any():
        # The six sums of masked points are left to the blocks, in tiles, so that the other points cost nothing more.
        none = np.zeros((2, *kind.shape[1:]), np.int64)
        rest = search_centred(first, second, np.where(masked, kind, np.uint8(EMPTY)), least, none, geometry.search)
        np.copyto(peaks, rest, where=masked[:, None])
    return peaks


def engine_of(geometry: Geometry) -> str:
    """The engine that is the fastest for a geometry, by its parameters alone: "blocks", "dense" or "fft".

    The number of points plays no part, so that no tiling can change the engine, and with it the last bits. Times were
    measured on one core with AVX-512 (chips of 32 and 64 px, steps of 8 to 64 px, searches of 8 to 32 px); they hold
    within a third, and engines whose times are so close are equally good.
    """
    if geometry.step == 1:
        return "dense"
    chips, step, w = geometry.chips, geometry.step, geometry.block
    displacements = (2 * geometry.search + 1) ** 2
    # Nanoseconds for a point: tables of all pixels; products of those under a chip; sums of blocks, and peaks.
    blocks = 34.0 * step**2 * len(chips)
    blocks += displacements * (0.035 * step * min(step, chips[-1]) + 0.1 * step * chips[-1] / w**2 + len(chips))
    transforms = sum(16 * (chip + 2 * geometry.search) ** 2 for chip in chips)
    engine = "fft" if transforms < blocks else "blocks"
    log.debug(
        "chips %s, step %d, search %d: %s (about %.0f us a point by blocks, %.0f us by transforms)",
        chips, step, geometry.search, engine, blocks / 1000, transforms / 1000,
    )  # fmt: skip
    return engine


def _blocks(first: Scene, second: Scene, kind: Kinds, least: NDArray[np.float64]) -> NDArray[np.float32]:
    """Search all points by sums of blocks."""
    radius = first.geometry.search
    parts = [
        _searched(*tile_of(first, second, kind, least, slice(0, kind.shape[1]), columns, (0, 0), radius), columns)
        for columns in strips(first.geometry, radius, kind.shape[2])
    ]
    return np.concatenate(parts, axis=3)


def search_stack(
    pairs: Sequence[tuple[Scene, Scene]], kinds: Sequence[Kinds], least: NDArray[np.float64], precise: bool
) -> NDArray[np.float32]:
    """Search the mean surface of several pairs."""
    geometry = pairs[0][0].geometry
    sizes, ny, nx = kinds[0].shape
    radius = geometry.search
    parts = []
    for columns in strips(geometry, radius, nx):
        arguments = [
            tile_of(*pair, kind, least, slice(0, ny), columns, (0, 0), radius, precise)
            for pair, kind in zip(pairs, kinds, strict=True)
        ]
        out = np.empty((sizes, 8, ny, columns.stop - columns.start), np.float32)
        _ncc_numba.match_stack(arguments, out)
        parts.append(out)
    return np.concatenate(parts, axis=3)


def search_centred(
    first: Scene, second: Scene, kind: Kinds, least: NDArray[np.float64], prior: NDArray[np.int64], limit: int,
    precise: bool = False,
) -> NDArray[np.float32]:  # fmt: skip
    """Search each point within `limit` of its own prior (2, ny, nx) [whole px].

    Points are searched in tiles with a common window, which holds the windows of all of them; a tile whose points
    disagree is cut. What a point may not have is left out before the peak is looked for, so that its answer is that of
    its own window.
    """
    out = np.full((kind.shape[0], 8, *kind.shape[1:]), np.nan, np.float32)
    wanted = (kind != EMPTY).any(0)
    for rows, columns, offset, radius in tiles(prior, wanted, limit, first.geometry.search):
        sums, tile = tile_of(first, second, kind, least, rows, columns, offset, radius, precise)
        centres = in_vectors(prior[:, rows, columns] - np.array(tile.corner)[:, None, None])
        out[:, :, rows, columns] = _searched(sums, tile._replace(centres=centres, limit=limit), columns)
    return out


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
        values = prior[:, rows, columns][:, inside]
        low, high = values.min(1), values.max(1)
        offset = (low + high) // 2
        radius = int((high - offset).max()) + limit
        # The wider axis sets the radius; along the other the window must not leave what was read.
        offset = offset.clip(radius - most, most - radius)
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
        yield rows, columns, (int(offset[0]), int(offset[1])), radius
