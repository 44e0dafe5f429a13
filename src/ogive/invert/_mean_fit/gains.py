"""How far each cell follows the pace of its glacier, and the errors from the times in which the cell was not seen.

In a pair, a cell with the mean flow f and the gain g moves by f (baseline + g gained). The sum in brackets is its
*travel time*. A gain of 1 follows the pace, and a gain of 0 is steady.
"""

import math
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .._numerics.median import clear, square
from .._numerics.structs import JIT
from .._pace.curve import Pace
from . import model
from .model import GAIN_SPREAD, LEVERAGE, LONG_GAP_YEARS, MIN_PACE, UNSEEN, Cell
from .pairs import Pairs

Float = NDArray[np.float64]

_RADIUS_CELLS = 2
"""The prior of a gain comes from the cells within this distance."""
_GAIN_STEP = 0.1
"""1 sigma of the difference between the gains of neighbours."""
CELLS_PER_CHIP = 4
"""Chips overlap, so this many neighbours count as one."""
_UNKNOWN_PRECISION = 1e-9
_UNSEEN_YEAR_FRACTION = 0.3
"""Without a pace, the years that were not seen may differ by this fraction of the speed."""
_KNOWN_YEAR_FRACTION = 0.1
"""A pace that gives each year to within this fraction stands in for the years that a cell has missed."""


@njit(**JIT)
def set_travel_times(cell: Cell, n: int, pairs: Pairs, gain: float) -> None:
    """Set the cell's `travel`, given its gain."""
    for k in range(n):
        years = pairs.years[cell.pair[k]]
        cell.travel[k] = max(years + gain * cell.gained[k], MIN_PACE * years)


@njit(**JIT)
def fit_gain(cell: Cell, n: int, pairs: Pairs, flow: complex, prior: float, variance: float) -> tuple[float, float]:
    """Return the posterior mean and variance of the gain, from the cell's `precision` and the direction of its flow."""
    tt = tg = gg = td = gd = 0.0  # weighted products of travel time, gained time and displacement
    heading = flow.conjugate() * (1 / math.sqrt(square(flow) + 1e-30))
    for k in range(n):
        weight = cell.precision[k]
        travel = pairs.years[cell.pair[k]] + prior * cell.gained[k]
        along = (cell.shift[k] * heading).real
        tt += weight * travel**2
        tg += weight * travel * cell.gained[k]
        gg += weight * cell.gained[k] ** 2
        td += weight * travel * along
        gd += weight * cell.gained[k] * along
    if gg == 0:
        return prior, variance
    # The speed is eliminated. Pairs with a common image are not independent.
    speed = math.sqrt(square(flow))
    redundancy = 1 + n / (2 * pairs.intervals.shape[1])
    posterior = 1 / (1 / variance + speed**2 * max(gg - tg**2 / tt, 0.0) / redundancy)
    return prior + posterior * speed * (gd - tg * td / tt) / redundancy, posterior


@njit(**JIT)
def measure_coverage(cell: Cell, n: int, pairs: Pairs, c: int, result: Any) -> None:
    """Store how the times of the good pairs differ from the whole period: `LEVERAGE` and `UNSEEN`."""
    leverage = 0.0
    for k in range(n):
        leverage += cell.weight[k] * cell.gained[k]
        if cell.good[k] > 0.5:
            cell.images[pairs.image1[cell.pair[k]]] += 1
            cell.images[pairs.image2[cell.pair[k]]] -= 1
    covering = gap_years = gap_share = unseen = 0.0
    n_intervals = pairs.intervals.shape[1]
    for interval in range(n_intervals):
        if covering == 0 and pairs.intervals[1, interval] > 0:
            gap_years += pairs.intervals[0, interval]
            gap_share += pairs.intervals[1, interval]
        covering += cell.images[interval]
        if covering > 0 or interval == n_intervals - 1:
            unseen += gap_share if gap_years > LONG_GAP_YEARS and gap_share < 1 else 0.0
            gap_years = gap_share = 0.0
    clear(cell.images, len(cell.images))
    result[c, LEVERAGE] = leverage
    result[c, UNSEEN] = unseen


def read_own_gains(fitted: Float) -> tuple[Float, Float]:
    """Return the gains that the pairs alone show, and their precisions, from a fit with the prior of `make_prior`."""
    variance = fitted[..., model.GAIN_VARIANCE]
    is_known = (fitted[..., model.IS_RANDOM] == 0) & (variance < 0.999 * GAIN_SPREAD**2)
    precision = np.where(is_known, 1 / variance - 1 / GAIN_SPREAD**2, _UNKNOWN_PRECISION)
    return np.where(is_known, 1 + (fitted[..., model.GAIN] - 1) / (variance * precision), 1.0), precision


def pool_gains(fitted: Float, outline: NDArray[Any]) -> tuple[Float, Float]:
    """Return the prior mean and variance (y, x) of the gains, from the cells around in the same outline.

    The prior is wide where these disagree.
    """
    gain, precision = read_own_gains(fitted)
    weight = 1 / (1 / precision + _GAIN_STEP**2)
    terms = np.stack([weight, weight * gain, weight * (gain**2 - 1 / precision) * (precision > _UNKNOWN_PRECISION)])
    total, first_moment, second_moment = _sum_in_outline(terms, outline)
    mean = first_moment / total
    scatter = np.maximum(second_moment / total - mean**2, 0)
    variance = 1 / (total / CELLS_PER_CHIP + 1 / GAIN_SPREAD**2)
    return 1 + (mean - 1) * variance * total / CELLS_PER_CHIP, variance + scatter + _GAIN_STEP**2


def _sum_in_outline(terms: Float, outline: NDArray[Any]) -> Float:
    """Sum maps (k, y, x) over the neighbours in the same outline, in one order for any tiling."""
    height, width = outline.shape
    padded = np.pad(terms, ((0, 0), (_RADIUS_CELLS,) * 2, (_RADIUS_CELLS,) * 2))
    numbers = np.pad(outline, _RADIUS_CELLS)
    sums = np.zeros(terms.shape)
    for row, column in np.ndindex(2 * _RADIUS_CELLS + 1, 2 * _RADIUS_CELLS + 1):
        window = np.s_[..., row : row + height, column : column + width]
        sums += padded[window] * (numbers[window] == outline)
    return sums


def add_unseen_errors(fitted: Float, outline: NDArray[Any], paces: tuple[Pace, ...]) -> Float:
    """Widen the common errors of a fit along the flow, for the times that the cell or its pace has missed."""
    of_years = np.array([_UNSEEN_YEAR_FRACTION, *(_measure_year_doubt(pace) for pace in paces)])[outline]
    of_level = np.array([0.0, *(pace.trust * pace.level_error for pace in paces)])[outline] * fitted[..., model.GAIN]
    of_times = fitted[..., model.GAIN_VARIANCE] * fitted[..., model.LEVERAGE] ** 2
    of_times += (of_years * fitted[..., model.UNSEEN]) ** 2
    squares = fitted[..., [model.VX, model.VY]] ** 2
    squares = np.maximum(squares, model.ACROSS_FRACTION**2 * squares.sum(-1, keepdims=True))
    columns = [model.COMMON_X, model.COMMON_Y]
    widened = fitted.copy()
    # The error of the pace's level has the same causes as the cell's own common error.
    common = np.maximum(fitted[..., columns] ** 2, of_level[..., None] ** 2 * squares)
    widened[..., columns] = np.sqrt(common + of_times[..., None] * squares)
    return widened


def find_unknown_times(outline: Any, paces: tuple[Pace, ...]) -> tuple[NDArray[np.bool_], NDArray[np.bool_]]:
    """Find the cells whose pace cannot stand in for unseen seasons, and those where it cannot for unseen years."""
    has_seasons = [False, *(pace.trust == 1 and pace.covers_year for pace in paces)]
    has_years = [False, *(_measure_year_doubt(pace) <= _KNOWN_YEAR_FRACTION for pace in paces)]
    return ~np.array(has_seasons)[outline], ~np.array(has_years)[outline]


def _measure_year_doubt(pace: Pace) -> float:
    """Return the largest error of a year's pace."""
    starts = np.linspace(pace.start, max(pace.end - 365, pace.start), 20)
    return min(float(pace.measure_error(starts, starts + 365).max()), _UNSEEN_YEAR_FRACTION)
