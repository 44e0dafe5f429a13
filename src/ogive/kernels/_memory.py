"""How much memory the work of a kernel takes: upper bounds, from its parameters and the size of a window alone.

What is counted is what `_correlation.geometry`, `_correlation.search` and `_refinement.refine` allocate,
as if every scene had masked pixels; `benchmarks/cost/memory.py` compares it with the memory of processes.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass

from ..core._jit.simd import WIDTH, round_to_vectors
from ._correlation import search
from ._correlation.geometry import Geometry
from ._correlation.sweep import plan_layout

PREPARE = 24
"""Bytes a pixel while a window is read, decoded and filtered."""
_AS_READ = 5
"""The bytes of `PREPARE` that hold image and mask as read. The block counts these itself; NCC's filters take up to 15
more."""
FOUND, JUDGED = 64, 100
"""Bytes a cell and chip size: two copies of what a search returns; what it returned, and what is judged of it."""
CHOSEN = 240
"""Bytes a cell: what is refined, and the answers."""
REFINED = 1050
"""Bytes a cell: 900 for the sums of its chip and what its neighbours say of it, and the gaps between so many arrays."""
GUIDED = 48
"""Bytes a cell: its prior as given, in pixels, and rounded."""
BESIDE_GPU = 180
"""Bytes a cell and layer on the host: its prior and passes, and its answers as they come down, joined, and cropped."""
_MOVED = 1.4
"""The memory that the caches of a search take, per their size: each pair allocates them again, and smaller arrays have
meanwhile taken a part of their old place."""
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
    freed : float
        The part of `match` that is free again when `first` and `second` are made.

    Examples
    --------
    >>> Footprint(scene=5, match=2) + Footprint(scene=1, match=3)
    Footprint(scene=6, first=0, second=0, prepare=0, match=3, freed=0)
    """

    scene: float = 0
    first: float = 0
    second: float = 0
    prepare: float = 0
    match: float = 0
    freed: float = 0

    def __add__(self, other: "Footprint") -> "Footprint":
        """Combine two consecutive stages of a match: memory that is kept adds up, and working memory does not."""
        return Footprint(
            self.scene + other.scene,
            self.first + other.first,
            self.second + other.second,
            self.prepare + other.prepare,
            max(self.match, other.match),
            max(self.match, other.match) - max(self.match - self.freed, other.match - other.freed),
        )


def estimate_search(
    geometry: Geometry, window: Shape, cells: Shape, pairs: int, limit: int, guided: bool, precise: bool
) -> Footprint:
    """Estimate the memory of the whole-pixel search, of one pair or of the mean of `pairs` surfaces.

    Kept are image, mask and the mask's integral image. The tables of image 2 last only as long as a search. `limit` is
    half the width of a point's window, which lies around a prior if `guided`; `precise` sums are in float64.
    """
    n = window[0] * window[1]
    sizes = len(geometry.chips)
    work = _work(geometry, cells, pairs, limit, guided)
    match = (
        pairs * (8 * sizes + 2) * n
        + (2 if precise else 1) * _MOVED * work
        + (FOUND * sizes + JUDGED) * cells[0] * cells[1]
    )
    return Footprint(scene=9 * n, prepare=(PREPARE - _AS_READ) * n, match=match, freed=match)


def _work(geometry: Geometry, cells: Shape, pairs: int, limit: int, guided: bool) -> float:
    """Return the working memory of one pass [bytes]."""
    if pairs > 1:
        return pairs * max(block_sums(size, limit, cells[1], 6) for size in geometry.sizes) + search.STACK_BYTES
    if search.shares_blocks(geometry):
        reaches = [max(2, round(chip / (2 * geometry.step))) for chip in geometry.chips]
        return block_sums(geometry, limit, cells[1], 6, guided, reaches)
    return max(block_sums(size, limit, cells[1], 6, guided) for size in geometry.sizes)


def block_sums(
    geometry: Geometry, limit: int, columns: int, products: int, guided: bool = False, reaches: Sequence[int] = (0,)
) -> float:
    """Estimate the memory of the caches of blocks and of their columns, for a number of columns of cells."""
    layout = plan_layout(geometry, limit, guided, columns, reaches)
    surfaces = math.prod(layout.blocks) + layout.blocks[0] + 2
    return 4 * products * surfaces * (layout.window[0] * round_to_vectors(layout.window[1]) + WIDTH)


def estimate_beside_gpu(pixels: int, windows: float, cells: int) -> float:
    """Estimate the host's memory while a GPU matches so many windows, and so many cells of all layers [bytes]."""
    return (_AS_READ * windows + PREPARE) * pixels + BESIDE_GPU * cells


def estimate_filter(window: Shape) -> Footprint:
    """Estimate the memory of a second filtered image with its mask."""
    n = window[0] * window[1]
    return Footprint(scene=5 * n, prepare=5 * n)


def estimate_refinement(window: Shape, cells: Shape, guided: bool) -> Footprint:
    """Estimate the memory of refinement: usable pixels, their integral image, image 1's gradients, image 2's spline."""
    n = window[0] * window[1]
    match = 2 * n + (JUDGED + REFINED + GUIDED * guided) * cells[0] * cells[1]
    return Footprint(scene=5 * n, first=8 * n, second=4 * n, match=match)
