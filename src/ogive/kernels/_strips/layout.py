"""Where each strip lies, how it bends, and around which displacements it is searched."""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN
from .._multipass.lattice import Cells, Field, Places
from .margins import Real, find_tangent, measure_coherence, shift_cell
from .search import RANGE

Float = NDArray[np.float64]

MIN_LENGTH_FRACTION = 0.5
"""The fraction of its length that a strip keeps at a ragged ice margin, which has no consistent direction."""
MIN_RADIUS_PX = 40.0
"""The smallest radius of curvature of a strip."""
SHEAR = 0.5
"""The shear at which extra searches start [px/px]. The fit converges from half of it."""
FARTHER_PX = 12
"""The offset along the margin at which extra searches start. They find fast, narrow ice that has no outline."""
NEAR_TRIALS = 4
"""The number of searches at the start of the list that are centred on the cell's own displacement."""
_TRIALS = NEAR_TRIALS + 4


class Layout(NamedTuple):
    """What the strips of a lattice follow."""

    guide: Field
    direction: Real
    is_ice: Cells
    first: tuple[float, float]
    """The middle (y, x) of cell (0, 0), in the pixels that the strips read."""
    step: int
    stride: int
    scale: float
    """The size of the strips, as a multiple of the usual one."""


def lay_strips(layout: Layout, places: Places) -> tuple[Float, Float]:
    """Return the strips of some cells and their searches, as `fit.match_strips` takes them."""
    strips = np.empty((len(places), 8))
    trials = np.zeros((len(places), _TRIALS, 4))
    shear = SHEAR / layout.scale
    trials[:, 2, 2] = shear
    trials[:, 3, 2] = -shear
    trials[:, :, 3] = RANGE
    trials[:, 0, 3] = RANGE // 2
    _lay_strips(layout, places, strips, trials)
    return strips, trials


@njit(**LEAN)
def _lay_strips(layout: Layout, places: Places, strips: Float, trials: Float) -> None:
    for n in range(len(places)):
        i = places[n, 0]
        j = places[n, 1]
        ty, tx = find_tangent(layout.direction, i, j)
        strips[n, 0] = layout.first[0] + i * layout.step
        strips[n, 1] = layout.first[1] + j * layout.step
        strips[n, 2] = ty
        strips[n, 3] = tx
        strips[n, 4] = _measure_bend(layout, i, j, ty, tx, -2 * layout.stride)
        strips[n, 5] = _measure_bend(layout, i, j, ty, tx, 2 * layout.stride)
        strips[n, 6] = 1 + layout.is_ice[i, j]
        strips[n, 7] = MIN_LENGTH_FRACTION + (1 - MIN_LENGTH_FRACTION) * measure_coherence(layout.direction, i, j) ** 2
        _centre_trials(layout, i, j, ty, tx, trials[n])


@njit(**LEAN)
def _measure_bend(layout: Layout, i: int, j: int, ty: float, tx: float, cells: int) -> float:
    """Return the curvature that turns one end of a strip into the direction so many cells further on [1/px]."""
    k, m = shift_cell(i, j, cells * ty, cells * tx)
    y, x = find_tangent(layout.direction, k, m)
    turn = (ty * x - tx * y) * (ty * y + tx * x)
    limit = 1 / (MIN_RADIUS_PX * layout.scale)
    return min(max(turn / (cells * layout.step), -limit), limit)


@njit(**LEAN)
def _centre_trials(layout: Layout, i: int, j: int, ty: float, tx: float, trials: Float) -> None:
    """Centre the searches on the cell's chip, on the chips to both sides, and `FARTHER_PX` either way along the margin.

    A centre near an earlier one is NaN, and so skipped.
    """
    guide = layout.guide
    left = shift_cell(i, j, -2 * layout.stride * tx, 2 * layout.stride * ty)
    right = shift_cell(i, j, 2 * layout.stride * tx, -2 * layout.stride * ty)
    for axis in range(2):
        own = 0.0 if math.isnan(guide[axis, i, j]) else float(guide[axis, i, j])
        along = FARTHER_PX * (tx if axis else ty)
        for k in range(NEAR_TRIALS):
            trials[k, axis] = np.rint(own)
        trials[NEAR_TRIALS, axis] = np.rint(guide[axis, left[0], left[1]])
        trials[NEAR_TRIALS + 1, axis] = np.rint(guide[axis, right[0], right[1]])
        trials[NEAR_TRIALS + 2, axis] = np.rint(own + along)
        trials[NEAR_TRIALS + 3, axis] = np.rint(own - along)
    for k in range(NEAR_TRIALS, _TRIALS):
        for m in range(NEAR_TRIALS - 1, k):
            if abs(trials[m, 0] - trials[k, 0]) <= RANGE // 2 and abs(trials[m, 1] - trials[k, 1]) <= RANGE // 2:
                trials[k, 0] = trials[k, 1] = np.nan
