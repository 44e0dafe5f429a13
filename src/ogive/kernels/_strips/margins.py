"""Where square chips do not do, and which way the margin runs there: from the outline, and from the motion.

A direction is kept as a complex number (gx + i gy)² of the gradient across the margin. Such numbers can be averaged:
the opposite gradients of a glacier's two sides add up, and those of noise cancel.
"""

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN
from .._correlation.tables import integral
from .._multipass.fit import fit
from .._multipass.lattice import Cells, Field, Image, Lattice, Places, list_cells
from .._multipass.plan import Plan
from .texture import Outline

Real = NDArray[np.float32]

MIN_WIDTH_PX = 7
"""The narrowest ice that is matched: an outline is seldom right to a pixel, and the pixels on both margins are
mixed."""
SURROUNDINGS_PX = 4 * MIN_WIDTH_PX
"""The side of the square in which the share of ice tells its width."""
MIN_MISFIT_PX = 0.1
"""A cell is suspect if its pixels move differently from its chip by this, the scatter of real rock, and its noise."""
MIN_MISFIT_SIGMAS = 3.5
"""That noise, in sigmas."""
MISFIT_PER_RISE = np.float32(0.6)
"""Distance to the peak [px], per rise of the correlation over one pixel, for a texture as fine as that of strips."""
MIN_TROUGH_DEPTH = 0.2
"""A cell is suspect if its correlation lies this far below that on both sides."""
MIN_STEP_HEIGHT = 0.5
"""A cell is also suspect if its correlation lies this far below that on one side."""
LOST_FRACTION = 0.5
"""A chip has matched other ground if its cell's correlation is below this share of the better side's."""
MIN_COHERENCE = 0.25
"""The coherence of the direction that this also needs: a glacier is a band, and a patch of snow or haze is not."""
MAX_GRADIENT = 0.8
"""The gradient above which all steps count alike for the direction, so that a few chips that have jumped do not decide
it."""
_ALONG = 3
"""Neighbours to each side over which a misfit must persist."""


class Outlined(NamedTuple):
    """An outline, seen from the cells of a lattice."""

    is_ice: Cells
    is_inner: Cells
    """Ice 3 px or more inside the outline, where a strip does not fail for lack of pixels."""
    crossed: dict[int, Cells]
    """The cells whose chip holds both ice and other ground, by the width of the chip."""
    too_narrow: Cells
    direction: Real
    """(3, ny, nx): real and imaginary part, and the mean magnitude."""


class Motion(NamedTuple):
    """The agreement of each cell's own pixels with the vector of its chip."""

    is_suspect: Cells
    """The cells along a line whose own pixels move differently from their chip, or do not match."""
    is_lost: Cells
    """The cells whose own pixels do not match, while those beside them do."""
    direction: Real


def read_outline(outline: Outline, lattice: Lattice, plan: Plan) -> Outlined:
    """Measure the outline around each cell, once for all pairs of a block."""
    if lattice not in outline.cache:
        counts = integral(~outline.ice) if outline.ice.any() and not outline.ice.all() else None

        def share(width: int) -> Real:
            if counts is None:
                return np.full(lattice.shape, outline.ice[0, 0], np.float32)
            y, x = np.ix_(*((lattice.centres(axis) - width / 2).astype(int) for axis in (0, 1)))
            ice = counts[y + width, x + width] - counts[y, x + width] - counts[y + width, x] + counts[y, x]
            return np.asarray(ice / width**2, np.float32)

        is_ice = share(2) >= 0.5
        crossed = {chip: share(chip) % 1 > 0 for chip in plan.chips}
        # Such ice may pass between the middles of the cells. The corner of wider ice has more of it nearby.
        most_nearby = ndimage.maximum_filter(share(SURROUNDINGS_PX), 2 * plan.stride + 1)
        too_narrow = (share(plan.cell) > 0) & (most_nearby < 1 / 4)
        direction = _measure_direction(share(plan.cell * plan.stride)[None], plan.stride)
        outline.cache[lattice] = Outlined(is_ice, share(6) == 1, crossed, too_narrow, direction)
    return Outlined(*outline.cache[lattice])


def examine_motion(
    pairs: Sequence[Sequence[Image]], lattice: Lattice, plan: Plan, field: Field, cells: Cells
) -> Motion:
    """Find the cells along which the chips have followed other ground, or flattened the profile."""
    stride = plan.stride
    width = max(8, plan.chips[0] // 4)
    width += (width - plan.cell) % 2

    def correlate(field: Field) -> Real:
        return np.asarray(sum(fit(pair, lattice, field, width) for pair in pairs) / np.float32(len(pairs)))

    # 1. Correlation of each cell's own pixels, and to which side it rises.
    corr = correlate(field)
    corr[corr == 0] = np.nan  # masked
    field = np.where(np.isnan(corr), corr, field)
    nudges = 0.5 * np.eye(2, dtype=np.float32)[..., None, None]
    misfit = MISFIT_PER_RISE * np.stack([correlate(field + nudge) - correlate(field - nudge) for nudge in nudges])
    direction = _measure_direction(np.concatenate([field + misfit, corr[None]]), stride)
    # 2. Their means along the direction, in which noise cancels and a margin does not.
    places = list_cells(cells & np.isfinite(corr))
    maps = np.nan_to_num(np.concatenate([misfit, (misfit**2).sum(0)[None], corr[None], np.isfinite(corr)[None]]))
    means = np.zeros_like(maps)
    _average_along(maps, direction, places, stride, means)
    size = means[0] ** 2 + means[1] ** 2
    variance = _smooth(means[2] - size, stride) / (4 * _ALONG)
    differs = size > MIN_MISFIT_PX**2 + MIN_MISFIT_SIGMAS**2 * variance
    # 3. Ice that has moved more than a pixel from the rock shows no misfit, only a trough of the correlation.
    is_trough, is_lost = np.zeros((2, *lattice.shape), np.bool_)
    _find_troughs(means[3], direction, places, stride, is_trough, is_lost)
    return Motion(differs | is_trough, is_lost, direction)


@njit(**LEAN)
def _average_along(maps: Real, direction: Real, places: Places, stride: int, means: Real) -> None:
    """Average some maps along the margin at these places. The last map is the weight; `means` begins as zeros."""
    for n in range(len(places)):
        i = places[n, 0]
        j = places[n, 1]
        ty, tx = find_tangent(direction, i, j)
        for k in range(-_ALONG, _ALONG + 1):
            y, x = shift_cell(i, j, k * stride * ty, k * stride * tx)
            for m in range(len(maps)):
                means[m, i, j] += maps[m, y, x]
        for m in range(len(maps)):
            means[m, i, j] /= means[-1, i, j]


@njit(**LEAN)
def _find_troughs(corr: Real, direction: Real, places: Places, stride: int, is_trough: Cells, is_lost: Cells) -> None:
    """Compare the correlation at these places with the highest of three neighbours to each side of the margin."""
    for n in range(len(places)):
        i = places[n, 0]
        j = places[n, 1]
        ty, tx = find_tangent(direction, i, j)
        left = right = np.float32(-np.inf)
        for k in range(stride, 4 * stride, stride):
            left = max(left, corr[shift_cell(i, j, -k * tx, k * ty)])
            right = max(right, corr[shift_cell(i, j, k * tx, -k * ty)])
        low = min(left, right)
        high = max(left, right)
        if corr[i, j] < max(low - np.float32(MIN_TROUGH_DEPTH), high - np.float32(MIN_STEP_HEIGHT)):
            is_trough[i, j] = True
            is_lost[i, j] = corr[i, j] < LOST_FRACTION * high and measure_coherence(direction, i, j) > MIN_COHERENCE


@njit(**LEAN)
def shift_cell(i: int, j: int, down: float, right: float) -> tuple[int, int]:
    """Return the cell nearest to a place so far from cell (i, j) [cells]."""
    return i + int(np.rint(down)), j + int(np.rint(right))


@njit(**LEAN)
def find_tangent(direction: Real, i: int, j: int) -> tuple[float, float]:
    """Return the unit vector (y, x) along the margin at a cell; down the image where there is none.

    Examples
    --------
    >>> direction = np.float32([[[1, -1]], [[0, 0]]])
    >>> find_tangent(direction, 0, 0), find_tangent(direction, 0, 1)
    ((1.0, 0.0), (0.0, 1.0))
    """
    real = np.float64(direction[0, i, j]) + 1e-30
    imaginary = np.float64(direction[1, i, j])
    cosine = real / math.sqrt(real**2 + imaginary**2)
    across = math.sqrt((1 - cosine) / 2)
    return math.sqrt((1 + cosine) / 2), -across if imaginary > 0 else across


@njit(**LEAN)
def measure_coherence(direction: Real, i: int, j: int) -> float:
    """Return 1 if the margins around a cell are straight and parallel, and 0 if they run in all directions."""
    aligned = np.float64(direction[0, i, j]) ** 2 + np.float64(direction[1, i, j]) ** 2
    return min(float(aligned / (np.float64(direction[2, i, j]) ** 2 + 1e-60)), 1.0)


def _measure_direction(maps: Real, stride: int) -> Real:
    """Return the mean direction in which some maps (n, ny, nx) change; gradients beside a gap do not count."""
    gradients = []
    for axis, other in ((1, 2), (2, 1)):
        step = np.nan_to_num(np.roll(maps, -stride, axis) - np.roll(maps, stride, axis))
        gradients.append(step + np.float32(0.3) * (np.roll(step, stride, other) + np.roll(step, -stride, other)))
    size = np.sqrt(1 + (gradients[0] ** 2 + gradients[1] ** 2).sum(0) / np.float32(MAX_GRADIENT**2))
    gy, gx = (_smooth(gradient / size, 0.7 * stride) for gradient in gradients)
    return _smooth(
        np.stack([(gx * gx - gy * gy).sum(0), 2 * (gx * gy).sum(0), (gx * gx + gy * gy).sum(0)]), 1.6 * stride
    )


def _smooth(maps: Real, sigma: float) -> Real:
    return np.asarray(ndimage.gaussian_filter(maps, (0,) * (maps.ndim - 2) + (sigma, sigma), truncate=2.5))
