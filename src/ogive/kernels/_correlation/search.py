"""The whole-pixel search on the CPU: of one pair, around zero or around priors, or of the mean surface of a stack.

The peaks of one chip size are (8, ny, nx) float32: dy, dx, corr, second peak, mean |r|, rim, refined, share searched
(`peaks.read_peak`), with the quadric's sub-pixel peak.
"""

from collections.abc import Sequence
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from ...core._jit.simd import allocate_padded, round_to_vectors
from . import direct
from .block_sums import Sums, allocate_sums
from .direct import DONE, OPEN, POWERS, SKIPPED, WANTED, Fallback, Points
from .geometry import Geometry, Pass, SearchScene
from .moments import Table, allocate_columns, allocate_table
from .peaks import allocate_surface
from .products import Factor, make_factor
from .quality import Rules
from .sweep import Layout, plan_layout, sweep

STACK_BYTES = 2_000_000
"""Summed surfaces of the cells of a stack that are searched together."""
_NARROW_BLOCK_PX = 8
"""The narrowest block that chips share; narrower ones take longer to add up than to multiply."""
Cells = NDArray[np.bool_]
Peaks = NDArray[np.float32]


def shares_blocks(geometry: Geometry) -> bool:
    """Tell whether all chip sizes are summed from the same blocks: not if that takes many narrow ones.

    Examples
    --------
    >>> [shares_blocks(Geometry(chips, 8, 16, 16)) for chips in ((16, 32, 64), (16, 36))]
    [True, False]
    """
    return bool(geometry.cuts.size <= geometry.sizes[0].cuts.size or np.diff(geometry.cuts).min() >= _NARROW_BLOCK_PX)


class Pair:
    """Two scenes, and what their searches share; it is made when first needed."""

    def __init__(self, first: SearchScene, second: SearchScene) -> None:
        self.first = first
        self.second = second

    @cached_property
    def factors(self) -> tuple[Factor, Factor]:
        """Both images, in the layout that the products read."""
        return make_factor(self.first), make_factor(self.second)

    @cached_property
    def table(self) -> Table:
        """The moments of image 2, for all chip sizes."""
        return allocate_table(self.factors[1].pixels[0], self.second.geometry.chips)

    def begin(self, geometry: Geometry, search: Pass, layout: Layout, rules: Rules) -> tuple[Sums, Points]:
        """Return what the compiled search needs for the chips of a geometry: one size of the scenes', or all."""
        first = self.first.geometry.chips.index(geometry.chips[0])
        sizes = slice(first, first + len(geometry.chips))
        masked = search.precise or any(factor.invalid.size for factor in self.factors)
        products = [(0, *powers) for powers in POWERS[: len(POWERS) if masked else 1]]
        points = Points(
            np.column_stack([geometry.chips, rules.least[sizes], geometry.spans]).astype(np.int64),
            geometry.cuts.size - 1,
            search.limit,
            np.zeros((2, 0, 0), np.int64) if search.centre is None else np.ascontiguousarray(search.centre),
            allocate_columns(self.first.image),
            self.table._replace(values=self.table.values[sizes], made=self.table.made[sizes]),
        )
        return allocate_sums(self.factors, geometry, layout, products, search.precise), points


class PairSearch:
    """One pass over a pair, one chip size after the other.

    Where a chip fails, the larger ones are searched at once, from the same sums. Their peaks wait here until asked for.
    """

    def __init__(self, pair: Pair, search: Pass, rules: Rules) -> None:
        self._pair = pair
        self._search = search
        self._rules = rules
        sizes, ny, nx = search.wanted.shape
        self._peaks = np.full((sizes, 8, ny, nx), np.nan, np.float32)
        self._done = np.zeros((sizes, ny, nx), np.bool_)

    def find_peaks(self, size: int, wanted: Cells, still_open: Cells) -> Peaks:
        """Return the peaks of one chip size; they have a meaning at the `wanted` cells.

        Cells that are `still_open` take a larger chip if this one fails.
        """
        if (wanted & ~self._done[size]).any():
            self._search_blocks(size, wanted, still_open)
        return np.asarray(self._peaks[size])

    def _search_blocks(self, size: int, wanted: Cells, still_open: Cells) -> None:
        geometry = self._pair.first.geometry
        search = self._search
        rules = self._rules
        sizes = slice(None)
        first = size
        if not shares_blocks(geometry):
            geometry = geometry.sizes[size]
            sizes = slice(size, size + 1)
            first = 0
        cells = search.wanted[sizes] & ~self._done[sizes]
        cells[:first] = False
        cells[first] &= wanted
        states = np.full(cells.shape, SKIPPED, np.uint8)
        states[first] = np.where(still_open, OPEN, WANTED)
        reaches = [2 * stride for stride in rules.strides[sizes]]
        fallback = Fallback(float(rules.min_correlation), float(rules.max_peak_ratio), np.array(reaches, np.int64))
        layout = plan_layout(geometry, search.limit, search.centre is not None, cells.shape[2], reaches)
        (sums, points) = self._pair.begin(geometry, search, layout, rules)
        surface = allocate_surface(layout.window[0])
        for window, group in sweep(cells, search.centre, search.limit, layout):
            sums.forget()
            direct.match(sums, points, window, group, states, fallback, surface, self._peaks[sizes])
        self._done[sizes] |= states == DONE


def search_stack(pairs: Sequence[Pair], size: int, search: Pass, wanted: Cells, rules: Rules) -> Peaks:
    """Return the peaks of the mean surface of several pairs, for one chip size."""
    geometry = pairs[0].first.geometry.sizes[size]
    (ny, nx) = wanted.shape
    side = 2 * search.limit + 1
    layout = plan_layout(geometry, search.limit, False, nx)
    searches = [pair.begin(geometry, search, layout, rules) for pair in pairs]
    batch = max(1, STACK_BYTES // (8 * side * round_to_vectors(side)))
    stack = allocate_padded((batch, 2, side * round_to_vectors(side)))
    surface = allocate_surface(side)
    peaks = np.full((8, ny, nx), np.nan, np.float32)
    for window, group in sweep(wanted[None], None, search.limit, layout):
        for start in range(0, group.size, batch):
            cells = group[start : start + batch]
            stack[: cells.size] = 0
            for sums, points in searches:
                direct.accumulate(sums, points, window, cells, nx, surface, stack)
            direct.read_means(stack, cells, search.limit, surface, peaks)
    return peaks
