"""The steps of a match on the CPU: classes of points, their peaks, flags, one chip for each cell, refinement."""

from collections.abc import Sequence
from typing import cast

import numpy as np
from numpy.typing import NDArray

from .. import flags
from . import _ncc_reference, _refine, _refine_scene, _search
from ._contract import Displacements
from ._geometry import Geometry, Pass, Scene
from ._judge import GRADIENT, MIN_VALID, Rules, choose, judged
from ._ncc_numba import CLEAN, EMPTY, MASKED
from ._neighbours import REJECTED, agreement
from ._search import Kinds

Pairs = Sequence[tuple[Scene, Scene]]
Fine = tuple[_refine_scene.Scene, _refine_scene.Scene]
Peaks = NDArray[np.float32]


def match(pairs: Pairs, passes: Sequence[Pass], rules: Rules, fine: Fine | None, slow: bool = False) -> Displacements:
    """All cells of a pair or a stack, those of the margin included; refined if the `fine` images are given."""
    g, shape = pairs[0][0].geometry, (passes[0].wanted.shape[1], passes[0].wanted.shape[2])
    # 1. The peaks of every chip size, their quality and flags.
    kind, peaks = _searched(pairs, passes[0], rules.least, slow)
    for other in passes[1:]:
        more_kinds, more_peaks = _searched(pairs, other, rules.least, slow)
        kind, peaks = np.where(other.wanted, more_kinds, kind), np.where(other.wanted[:, None], more_peaks, peaks)
    table = judged(peaks, kind, rules.min_correlation, rules.max_peak_ratio)
    masked = [[first.masked(*g.corners(chip, shape), chip) / chip**2 for chip in g.chips] for first, _ in pairs]
    table["valid_fraction"] = (1 - np.min(masked, axis=0)).astype(np.float32)
    table["chip"] = np.broadcast_to(np.array(g.chips, np.uint16)[:, None, None], kind.shape)
    # 2. One size for each cell.
    if len(g.chips) > 1:
        index = choose(table, rules.strides, rules.tolerance)
        chosen = {name: np.take_along_axis(values, index[None], 0)[0] for name, values in table.items()}
    else:
        chosen = {name: values[0] for name, values in table.items()}
    chosen["chip"] = np.where(chosen["flag"] & (flags.NO_DATA | flags.FLAT) != 0, np.uint16(0), chosen["chip"])
    nan, bad = np.float32(np.nan), flags.invalid(chosen["flag"])
    chosen["dy"], chosen["dx"] = np.where(bad, nan, chosen["dy"]), np.where(bad, nan, chosen["dx"])
    # 3. Refinement, which gives errors and strain.
    chosen |= {name: np.full(shape, nan) for name in ("dy_error", "dx_error", *GRADIENT)}
    if fine is not None:
        _refined(chosen, fine, g, rules)
    return chosen


def _searched(pairs: Pairs, search: Pass, least: NDArray[np.float64], slow: bool) -> tuple[Kinds, Peaks]:
    """Classes of all cells, and the peaks of those wanted."""
    centre = np.zeros((2, *search.wanted.shape[1:]), np.int64) if search.centre is None else search.centre
    kinds = [_classes(*pair, centre, search.limit) for pair in pairs]
    simplest = np.where(search.wanted, MASKED if search.precise else CLEAN, EMPTY).astype(np.uint8)
    asked = [np.maximum(kind, simplest) for kind in kinds]
    if len(pairs) > 1:
        peaks = _search.search_stack(pairs, asked, least, search.precise)
    elif slow:
        peaks = _slow(*pairs[0], asked[0], least, centre, search.limit)
    elif search.centre is None and not search.precise:
        peaks = _search.search_window(*pairs[0], asked[0], least)
    else:
        peaks = _search.search_centred(*pairs[0], asked[0], least, centre, search.limit, search.precise)
    # CLEAN < MASKED < EMPTY: a cell is empty where all pairs are.
    return np.min(kinds, axis=0), peaks


def _classes(first: Scene, second: Scene, centre: NDArray[np.int64], reach: int) -> Kinds:
    """CLEAN, MASKED or EMPTY for each chip and cell, from its own chip and search window only."""
    g, shape = first.geometry, (centre.shape[1], centre.shape[2])
    kind = np.full((len(g.chips), *shape), CLEAN, np.uint8)
    for m, chip in enumerate(g.chips):
        y, x = g.corners(chip, shape)
        in_chip = first.masked(y, x, chip)
        in_window = second.masked(y + centre[0] - reach, x + centre[1] - reach, chip + 2 * reach)
        kind[m, (in_chip > 0) | (in_window > 0)] = MASKED
        kind[m, in_chip > (1 - MIN_VALID) * chip * chip] = EMPTY
    return kind


def _slow(
    first: Scene, second: Scene, kind: Kinds, least: NDArray[np.float64], centre: NDArray[np.int64], limit: int
) -> Peaks:
    g = first.geometry
    out = np.full((len(g.chips), 8, *kind.shape[1:]), np.nan, np.float32)
    for m, i, j in np.argwhere(kind != EMPTY):
        chip = g.chips[m]
        y, x = (g.first(chip) + g.step * k for k in (i, j))
        v, u = y + int(centre[0, i, j]) - limit, x + int(centre[1, i, j]) - limit
        cut, window = np.s_[y : y + chip, x : x + chip], chip + 2 * limit
        moved = np.s_[v : v + window, u : u + window]
        surface = _ncc_reference.surface(
            first.image[cut], first.valid[cut], second.image[moved], second.valid[moved], int(least[m])
        )
        out[m, :, i, j] = _ncc_reference.peak(surface) if np.isfinite(surface).any() else -2
        out[m, :2, i, j] += centre[:, i, j]
    return out


def _refined(chosen: Displacements, fine: Fine, g: Geometry, rules: Rules) -> None:
    """Replace displacements and correlation by the refined ones, where the refinement converged."""
    dy, dx = chosen["dy"], chosen["dx"]
    accepted = np.isfinite(dy)
    if len(g.chips) == 1:
        # A gross error must not tell its neighbours how they are sheared. Several chips have been judged before.
        accepted &= agreement(dy, dx, 1, tolerance=1.0) != REJECTED
    # The outermost cells have judged their neighbours, and no vector needs them any more.
    edge = _refine.reach(g.chips[-1], g.step)
    spare = rules.margin - edge
    dy, dx, accepted, chip = (part[spare:-spare, spare:-spare] for part in (dy, dx, accepted, chosen["chip"]))
    better = _refine.refine(
        *fine, dy, dx, accepted, chip.astype(np.int64), centre=g.origin + (g.chips[-1] - 1) / 2 + spare * g.step,
        step=g.step, mode=cast(_refine.Mode, rules.refine), edge=edge,
    )  # fmt: skip
    done = better.pop("iterations") > 0
    better["corr"] = np.minimum(better["corr"], np.float32(1))  # rounding
    for name, values in better.items():
        np.copyto(chosen[name][spare:-spare, spare:-spare], values, where=done)
    failed = ~flags.invalid(chosen["flag"]) & ~np.pad(done, spare)
    chosen["flag"] = chosen["flag"] & ~np.uint16(flags.NOT_REFINED) | failed * np.uint16(flags.NOT_REFINED)
