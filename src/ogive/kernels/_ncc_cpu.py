"""The steps of a match on the CPU: classes of points, their peaks, flags, one chip for each cell, refinement."""

from collections.abc import Sequence
from typing import cast

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ._contract import Displacements
from ._correlation import reference
from ._correlation.geometry import Geometry, Pass, SearchScene
from ._correlation.quality import CLEAN, EMPTY, GRADIENT, MASKED, MIN_VALID, Rules, flag_peaks
from ._correlation.search import Cells, Pair, PairSearch, Peaks, search_stack
from ._correlation.tables import erode
from ._neighbours import REJECTED, agreement
from ._refinement import refine
from ._refinement import scene as _refine_scene

Kinds = NDArray[np.uint8]
Pairs = Sequence[tuple[SearchScene, SearchScene]]
Fine = tuple[_refine_scene.RefinementScene, _refine_scene.RefinementScene]


def match(pairs: Pairs, passes: Sequence[Pass], rules: Rules, fine: Fine | None, slow: bool = False) -> Displacements:
    """Match all cells of a pair or a stack, the margin included; refine them if the `fine` images are given."""
    # 1. Each cell takes the smallest chip that passes.
    chosen = _choose_chips(_Searches(pairs, passes, rules, slow))
    chosen["chip"] = np.where(chosen["flag"] & (flags.NO_DATA | flags.FLAT) != 0, np.uint16(0), chosen["chip"])
    nan = np.float32(np.nan)
    bad = flags.invalid(chosen["flag"])
    chosen["dy"], chosen["dx"] = np.where(bad, nan, chosen["dy"]), np.where(bad, nan, chosen["dx"])
    # 2. Refinement, which gives errors and strain.
    chosen |= {name: np.full(bad.shape, nan) for name in ("dy_error", "dx_error", *GRADIENT)}
    if fine is not None:
        _refine_matches(chosen, fine, pairs[0][0].geometry, rules)
    return chosen


class _Searches:
    """The passes over a pair or a stack. Their tables and peaks are freed with this object, before the refinement."""

    def __init__(self, pairs: Pairs, passes: Sequence[Pass], rules: Rules, slow: bool) -> None:
        self.pairs = [Pair(*pair) for pair in pairs]
        self.passes = passes
        self.rules = rules
        self._slow = slow
        self._searches = [PairSearch(self.pairs[0], search, rules) for search in passes if len(pairs) == 1]

    def find_peaks(self, index: int, size: int, wanted: Cells, still_open: Cells) -> tuple[Kinds, Peaks]:
        """Return the classes and the peaks of the wanted cells, for one pass and one chip size."""
        search = self.passes[index]
        pairs = self.pairs
        rules = self.rules
        g = pairs[0].first.geometry.sizes[size]
        centre = np.zeros((2, *wanted.shape), np.int64) if search.centre is None else search.centre
        # CLEAN < MASKED < EMPTY: a cell is empty where all pairs are.
        kind = np.min([_classes(pair.first, pair.second, g, centre, search.limit) for pair in pairs], axis=0)
        kind[~wanted] = EMPTY
        if len(pairs) > 1:
            return kind, search_stack(pairs, size, search, kind != EMPTY, rules)
        if self._slow:
            return kind, _slow(pairs[0], g, kind, int(rules.least[size]), centre, search.limit)
        return kind, self._searches[index].find_peaks(size, kind != EMPTY, still_open)


def _choose_chips(searches: _Searches) -> Displacements:
    """Give each cell the smallest chip that passes; the outermost cells only judge their neighbours."""
    (sizes, ny, nx) = searches.passes[0].wanted.shape
    rules = searches.rules
    still_open = np.zeros((ny, nx), np.bool_)
    rim = 2 * rules.strides[-1] if sizes > 1 else 0
    still_open[rim : ny - rim, rim : nx - rim] = True
    chosen = _flag_matches(searches, 0, still_open)
    for size in range(1, sizes):
        still_open &= flags.invalid(chosen["flag"])
        if still_open.any():
            larger = _flag_matches(searches, size, still_open)
            chosen = {name: np.where(still_open, larger[name], values) for name, values in chosen.items()}
    return chosen


def _flag_matches(searches: _Searches, size: int, cells: Cells) -> Displacements:
    """Return the displacements, quality and flags with one chip size, at these cells."""
    pairs = searches.pairs
    rules = searches.rules
    g = searches.pairs[0].first.geometry.sizes[size]
    (chip,) = g.chips
    shape = (cells.shape[0], cells.shape[1])
    masked = np.min([pair.first.count_masked(*g.corners(chip, shape), chip) / chip**2 for pair in pairs], axis=0)
    # A cell that can have a vector also needs the neighbours that judge it.
    needed = ~erode(~cells | (masked > 1 - MIN_VALID), 2 * rules.strides[size]) if len(rules.strides) > 1 else cells
    kind = np.full(shape, EMPTY, np.uint8)
    peaks = np.full((8, *shape), np.nan, np.float32)
    for index, search in enumerate(searches.passes):
        wanted = search.wanted[size] & needed
        if wanted.any():
            more_kinds, more_peaks = searches.find_peaks(index, size, wanted, cells)
            np.copyto(kind, more_kinds, where=wanted)
            np.copyto(peaks, more_peaks, where=wanted)
    table = flag_peaks(peaks, kind, rules.min_correlation, rules.max_peak_ratio)
    table["valid_fraction"] = (1 - masked).astype(np.float32)
    table["chip"] = np.full(shape, chip, np.uint16)
    if len(rules.strides) > 1:
        good = ~flags.invalid(table["flag"])
        dy, dx = (np.where(good, table[name], np.float32(np.nan)) for name in ("dy", "dx"))
        table["flag"][good & (agreement(dy, dx, rules.strides[size], rules.tolerance) == REJECTED)] |= flags.NEIGHBOURS
    return table


def _classes(first: SearchScene, second: SearchScene, g: Geometry, centre: NDArray[np.int64], reach: int) -> Kinds:
    """Classify each cell as CLEAN, MASKED or EMPTY, from its own chip and search window only."""
    (chip,) = g.chips
    shape = (centre.shape[1], centre.shape[2])
    kind = np.full(shape, CLEAN, np.uint8)
    (y, x) = g.corners(chip, shape)
    in_chip = first.count_masked(y, x, chip)
    in_window = second.count_masked(y + centre[0] - reach, x + centre[1] - reach, chip + 2 * reach)
    kind[(in_chip > 0) | (in_window > 0)] = MASKED
    kind[in_chip > (1 - MIN_VALID) * chip * chip] = EMPTY
    return kind


def _slow(pair: Pair, g: Geometry, kind: Kinds, least: int, centre: NDArray[np.int64], limit: int) -> Peaks:
    first = pair.first
    second = pair.second
    (chip,) = g.chips
    out = np.full((8, *kind.shape), np.nan, np.float32)
    for i, j in np.argwhere(kind != EMPTY):
        y, x = (g.origin + g.step * k for k in (i, j))
        v = y + int(centre[0, i, j]) - limit
        u = x + int(centre[1, i, j]) - limit
        cut = np.s_[y : y + chip, x : x + chip]
        window = chip + 2 * limit
        moved = np.s_[v : v + window, u : u + window]
        surface = reference.surface(first.image[cut], first.valid[cut], second.image[moved], second.valid[moved], least)
        out[:, i, j] = reference.peak(surface) if np.isfinite(surface).any() else -2
        out[:2, i, j] += centre[:, i, j]
    return out


def _refine_matches(chosen: Displacements, fine: Fine, g: Geometry, rules: Rules) -> None:
    """Replace displacements and correlation by the refined ones, where the refinement converged."""
    dy = chosen["dy"]
    dx = chosen["dx"]
    accepted = np.isfinite(dy)
    if len(g.chips) == 1:
        # A gross error must not tell its neighbours how they are sheared. Several chips have been judged before.
        accepted &= agreement(dy, dx, 1, tolerance=1.0) != REJECTED
    # The outermost cells have judged their neighbours, and no vector needs them any more.
    edge = refine.reach(g.chips[-1], g.step)
    spare = rules.margin - edge
    dy, dx, accepted, chip = (part[spare:-spare, spare:-spare] for part in (dy, dx, accepted, chosen["chip"]))
    better = refine.refine(
        *fine,
        dy,
        dx,
        accepted,
        chip.astype(np.int64),
        centre=g.origin + (g.chips[-1] - 1) / 2 + spare * g.step,
        step=g.step,
        mode=cast(refine.Mode, rules.refine),
        edge=edge,
    )
    done = better.pop("iterations") > 0
    better["corr"] = np.minimum(better["corr"], np.float32(1))  # rounding
    for name, values in better.items():
        np.copyto(chosen[name][spare:-spare, spare:-spare], values, where=done)
    failed = ~flags.invalid(chosen["flag"]) & ~np.pad(done, spare)
    chosen["flag"] = chosen["flag"] & ~np.uint16(flags.NOT_REFINED) | failed * np.uint16(flags.NOT_REFINED)
