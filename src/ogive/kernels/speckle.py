"""NCC for radar: defaults that bear speckle, and an error for every vector of a pair or a stack.

The search is that of `NCC`, on any of its backends. The error comes from how much the parts of a chip disagree about
the peak (a block sandwich estimate). Each part is summed over the pairs of a stack first: consecutive pairs share a
scene, so their errors are not independent, while the speckle of two parts is.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from .. import flags
from ._contract import Displacements
from ._correlation.geometry import SearchScene
from ._correlation.passes import Passes
from ._correlation.quality import GRADIENT, Rules
from ._memory import Footprint
from .ncc import NCC, Prepared

PARTS = 4
"""Parts along the side of a chip. In a chip of 32 px they are 8 px wide: four grains of speckle."""
STUDENT = 2.131 / 1.960
"""A scatter from 16 parts is uncertain itself: Student's 95 % interval, per that of a normal distribution."""
WITNESSES = 3
"""The number of the eight neighbours that must confirm a weak peak. Without them one chip of unrelated speckle in 20
passes."""
_AT_ONCE = 2**16
"""Pixels of the chips that are worked on together; they stay in the processor's cache."""
Corners = NDArray[np.int64]


@dataclass(frozen=True)
class Speckle(NCC):
    """Normalised cross-correlation of radar images in decibels, with an error for each vector, also in stacks.

    Parameters
    ----------
    chip : int or tuple of int
        Width of the square chip [px]; of several, the smallest that passes. Below 32 px, speckle gives false peaks.
    search : int
        Largest displacement searched, in each direction [px]. 12 covers 9 m a day in 12 days at pixels of 10 m.

    Notes
    -----
    No speckle filter is applied, because speckle that lasts is the best signal. On radar scenes, the kernel `ncc` of a
    run file means this one. Runs leave out pairs whose backscatter changes by over 3 dB (`max_backscatter_change`), and
    give the median filters a `noise` of 2 m. Pairs keep to one satellite, because two may place their images pixels
    apart; `same_sensor=False` allows pairs of 6 days. The first and last stack may hold fewer pairs.

    A target that moves by dy away from the radar and dz upwards appears moved by (dy - dz / tan(incidence)) / (1 -
    tan(slope) / tan(incidence)). That equals dy for flow along the surface.
    """

    chip: int | tuple[int, ...] = (32, 64)
    search: int = 12
    step: int = 16

    @property
    def margin(self) -> int:
        """Cells beyond the output whose vectors take part in the judgement and refinement of an output cell."""
        return super().margin + self._apart

    @property
    def _apart(self) -> int:
        """Distance of the neighbours that confirm a peak [cells]: half a chip."""
        return -(-self.chips[0] // (2 * self.step))

    def _rules(self, pairs: int) -> Rules:
        # NCC then returns the neighbours of the outermost cells, too.
        return super()._rules(pairs)._replace(margin=super().margin)

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Return an upper bound of the memory of one block of so many cells; of `pairs` stacked pairs."""
        return super().memory(cells, pairs, bands) + Footprint(match=40 * _AT_ONCE + 100 * cells[0] * cells[1])

    def _match_passes(self, pairs: Sequence[tuple[Prepared, Prepared]], plan: Passes) -> Displacements:
        vectors = _confirm(super()._match_passes(pairs, plan), self._apart, self._rules(len(pairs)))
        scenes = [(first.search, second.search) for first, second in pairs]
        wanted = np.isfinite(vectors["dy"]) & np.isnan(vectors["dy_error"])
        reach = self._geometry.search - 1
        for chip in self.chips:
            cells = np.argwhere(wanted & (vectors["chip"] == chip))
            count = max(1, _AT_ONCE // chip**2)
            for start in range(0, len(cells), count):
                at = cells[start : start + count].T
                y, x = at
                shift = np.stack([vectors["dy"][y, x], vectors["dx"][y, x]])
                whole = np.rint(shift).astype(np.int64).clip(-reach, reach)
                corners = self._geometry.first(chip) + (at + self.margin) * self.step
                misfit = np.sum([_misfit(*pair, corners, corners + whole, chip) for pair in scenes], axis=0)
                vectors["dy_error"][y, x], vectors["dx_error"][y, x] = _errors(misfit, shift - whole)
        # A ridge or a saddle does not say where the chip went.
        return _reject(vectors, wanted & np.isnan(vectors["dy_error"]), flags.AMBIGUOUS)


def _confirm(wider: Displacements, apart: int, rules: Rules) -> Displacements:
    """Return the vectors within a rim of `apart` cells, less those that chance can give and that stand alone."""
    vectors = {name: values[apart:-apart, apart:-apart].copy() for name, values in wider.items()}
    dy, dx = (sliding_window_view(wider[c], vectors[c].shape)[::apart, ::apart] - vectors[c] for c in ("dy", "dx"))
    witnesses = (np.maximum(abs(dy), abs(dx)) <= min(rules.tolerance, 2)).sum((0, 1)) - 1
    weak = np.isfinite(vectors["dy"]) & (vectors["corr"] < 2 * rules.min_correlation)
    return _reject(vectors, weak & (witnesses < WITNESSES), flags.NEIGHBOURS)


def _reject(vectors: Displacements, cells: NDArray[np.bool_], flag: int) -> Displacements:
    vectors["flag"][cells] |= flag
    for name in vectors.keys() & {"dy", "dx", "dy_error", "dx_error", *GRADIENT}:
        vectors[name][cells] = np.nan
    return vectors


def _misfit(
    first: SearchScene, second: SearchScene, corners: Corners, moved: Corners, chip: int
) -> NDArray[np.float64]:
    """Return squared differences of standardised chips: (3, 3) displacements around `moved`, chips, parts of a chip."""
    template, valid = _standardise(first, corners, chip)
    window, valid_window = _standardise(second, moved - 1, chip + 2)
    shifted = {(j, i): np.s_[:, j : j + chip, i : i + chip] for j in range(3) for i in range(3)}
    for place in shifted.values():
        valid &= valid_window[place]
    weight = valid.astype(np.float32)
    side = chip // PARTS
    misfit = np.empty((3, 3, len(template), PARTS**2))
    for displacement, place in shifted.items():
        squares = window[place] - template
        squares *= squares
        squares *= weight
        strips = squares[:, : PARTS * side, : PARTS * side].reshape(-1, PARTS, side, PARTS * side).sum(2)
        misfit[displacement] = strips.reshape(-1, PARTS**2, side).sum(2)
    return misfit


def _standardise(scene: SearchScene, corners: Corners, width: int) -> tuple[NDArray[np.float32], NDArray[np.bool_]]:
    """Return the squares of a scene whose valid pixels have mean 0 and variance 1, and which pixels these are."""
    values, valid = (sliding_window_view(plane, (width, width))[*corners] for plane in (scene.image, scene.valid))
    count = np.maximum(valid.sum((1, 2), np.float32, keepdims=True), 1)
    values = (values - values.sum((1, 2), keepdims=True) / count) * valid
    spread = np.sqrt((values * values).sum((1, 2), keepdims=True) / count)
    return values / np.where(spread > 0, spread, 1), valid


def _errors(misfit: NDArray[np.float64], fraction: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return 1 sigma of dy and dx (2, chips) [px] of a least misfit `fraction` off the middle; NaN without one."""
    down = misfit[:, 1]
    across = misfit[1]
    yy, xx = (line[0] - 2 * line[1] + line[2] for line in (down, across))
    yx = (misfit[0, 0] + misfit[2, 2] - misfit[0, 2] - misfit[2, 0]) / 4
    # The slope of each part's misfit at the peak, and how far that pulls the peak of the whole chip.
    dy, dx = fraction[..., None]
    slope_y = (down[2] - down[0]) / 2 + yy * dy + yx * dx
    slope_x = (across[2] - across[0]) / 2 + yx * dy + xx * dx
    yy, yx, xx = (curvature.sum(1, keepdims=True) for curvature in (yy, yx, xx))
    determinant = np.where((yy > 0) & (yy * xx > yx * yx), yy * xx - yx * yx, np.nan)
    pull = np.stack([xx * slope_y - yx * slope_x, yy * slope_x - yx * slope_y]) / determinant
    # What the parts agree on is an error, too: the quadric draws a weak peak towards whole pixels.
    return np.asarray(np.hypot(STUDENT * PARTS * pull.std(2, ddof=1), pull.sum(2)))
