"""How much memory the work of a kernel takes: upper bounds, from its parameters and the size of a window alone.

What is counted is what `_correlation.geometry`, `_correlation.search`, `_refinement.refine` and the engines allocate,
as if every scene had masked pixels; `benchmarks/memory.py` compares it with the memory of processes.
"""

import math
from dataclasses import dataclass

import numpy as np
from scipy import fft

from ..core._jit.simd import WIDTH, filled
from ._correlation import block_sums, dense, search
from ._correlation import fft as _ncc_fft
from ._correlation.geometry import Geometry
from ._correlation.simd import LANES

PREPARE = 24
"""Bytes a pixel while a window is read, decoded and filtered."""
FOUND, JUDGED = 64, 100
"""Bytes a cell and chip size: two copies of what a search returns; what it returned, and what is judged of it."""
CHOSEN = 240
"""Bytes a cell: what is refined, and the answers."""
REFINED = 900
"""Bytes a cell: the sums of its chip, and what its neighbours say of it."""
Shape = tuple[int, int]


@dataclass(frozen=True)
class Footprint:
    """Memory of a kernel's work on the windows of one block [bytes].

    Parameters
    ----------
    scene : float
        Kept of every prepared scene.
    first, second : float
        Kept besides once the scene was image 1, or image 2, of a pair.
    prepare : float
        While a window is read and prepared.
    match : float
        While a pair, or a stack of pairs, is matched.

    Examples
    --------
    >>> Footprint(scene=5, match=2) + Footprint(scene=1, match=3)
    Footprint(scene=6, first=0, second=0, prepare=0, match=3)
    """

    scene: float = 0
    first: float = 0
    second: float = 0
    prepare: float = 0
    match: float = 0

    def __add__(self, other: "Footprint") -> "Footprint":
        """One stage of a match and another one after it: what is kept adds up, what is in the making does not."""
        return Footprint(
            self.scene + other.scene,
            self.first + other.first,
            self.second + other.second,
            self.prepare + other.prepare,
            max(self.match, other.match),
        )


def polyphase(shape: Shape, step: int) -> float:
    """One plane in polyphase order, rows padded."""
    return 4 * shape[0] * (shape[1] + step)


def searched(
    geometry: Geometry, window: Shape, cells: Shape, pairs: int, limit: int | None = None, whole: Shape = search._TILE
) -> Footprint:
    """The search of whole pixels: everywhere, or within `limit` of a prior; the mean of `pairs` surfaces.

    Kept are image and mask, the mask's integral image, the image in polyphase order, and the tables of the chips.
    With a limit, tiles of at most `whole` points may still need the window of all displacements.
    """
    n, sizes = window[0] * window[1], len(geometry.chips)
    tabled = math.prod(geometry.table_cells(window, geometry.search)) * geometry.step**2
    work = max(_work(size, cells, pairs, limit, whole) for size in geometry.sizes)
    return Footprint(
        scene=9 * n + polyphase(window, geometry.step),
        first=8 * sizes * cells[0] * cells[1],
        second=8 * sizes * tabled,
        prepare=PREPARE * n,
        match=max(work, 4 * n) + FOUND * sizes * cells[0] * cells[1],
    )


def _work(geometry: Geometry, cells: Shape, pairs: int, limit: int | None, whole: Shape) -> float:
    """What the engine of one chip size works in."""
    engine = "blocks" if limit is not None or pairs > 1 else search.engine_of(geometry)
    tile = _tile(geometry, cells, whole, geometry.search)
    if limit is not None:
        return max(tile, _tile(geometry, cells, search._TILE, min(2 * limit, geometry.search)))
    if engine == "blocks":
        widest = max(columns.stop - columns.start for columns in search.strips(geometry, geometry.search, cells[1]))
        return max(tile, _tile(geometry, cells, (cells[0], widest), geometry.search, pairs))
    return max(tile, _dense(geometry, cells) if engine == "dense" else _transforms(geometry))


def precise(geometry: Geometry, cells: Shape, pairs: int, limit: int | None) -> Footprint:
    """The search of faint chips in float64: tiles of a pair, within `limit` of a prior, or strips of a stack."""
    radius, work = geometry.search if limit is None else min(2 * limit, geometry.search), 0.0
    for size in geometry.sizes:
        most = search._TILE if pairs == 1 else (cells[0], next(search.strips(size, size.search, cells[1])).stop)
        work = max(work, _tile(size, cells, most, radius, pairs), _tile(size, cells, (4, 4), size.search))
    return Footprint(match=2 * work + FOUND * len(geometry.chips) * cells[0] * cells[1])


def ring(geometry: Geometry, radius: int, nx: int, products: int) -> float:
    """Sums of blocks, of their columns, and of the chips of one vector of points."""
    blocks, columns = block_sums.shapes(geometry, radius, nx, products)
    side = 2 * radius + int(np.diff(geometry.cuts).max())
    return 4 * (math.prod(blocks) + math.prod(columns) + (products + 2) * side**2 * WIDTH)


def _tile(geometry: Geometry, cells: Shape, most: Shape, radius: int, pairs: int = 1) -> float:
    """A tile of points some of which are masked: six sums for each pair, and a row of surfaces of their stack."""
    nx = min(cells[1], most[1])
    return pairs * ring(geometry, radius, nx, 6) + 8 * filled(nx) * (2 * radius + 1) ** 2


def _dense(geometry: Geometry, cells: Shape) -> float:
    """All correlations of a tile of the dense engine."""
    points = min(dense._TILE_POINTS, cells[1]) + 3 * LANES
    size = 2 * geometry.search + 1
    return max(dense._TILE_BYTES, 4 * 16 * size * size * points)


def _transforms(geometry: Geometry) -> float:
    """A batch of windows, their transforms and their surfaces."""
    window = geometry.chips[-1] + 2 * geometry.search
    n = fft.next_fast_len(window, real=True)
    return _ncc_fft._BATCH * (20 * window * window + 20 * n * n + 12 * (2 * geometry.search + 1) ** 2)


def filtered(window: Shape) -> Footprint:
    """A second filtered image with its mask."""
    n = window[0] * window[1]
    return Footprint(scene=5 * n, prepare=5 * n)


def refined(window: Shape, cells: Shape) -> Footprint:
    """The refinement: usable pixels and their integral image; gradients of image 1; spline of image 2."""
    n = window[0] * window[1]
    return Footprint(scene=5 * n, first=8 * n, second=4 * n, match=2 * n + (JUDGED + REFINED) * cells[0] * cells[1])
