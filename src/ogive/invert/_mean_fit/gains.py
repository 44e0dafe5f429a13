"""How far each cell follows its glacier's changes of speed (its gain), and the errors from unobserved times.

The pace is the glacier's speed through time, relative to its mean, and `gained` is the integral of pace - 1 over a
pair. In that pair, a cell with the mean velocity f and the gain g moves by f (baseline + g gained). The sum in brackets
is its *travel time*. A gain of 1 follows the pace, and a gain of 0 is steady.

A map's `pace_id` numbers its paces from 1: a cell with the number k follows `paces[k - 1]`, and 0 means no pace.
"""

import math
from typing import NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import clear, square
from ...core.grid import YEAR_DAYS
from .._numerics.structs import JIT
from .._pace.curve import Pace
from .._series_fit.timing import LONG_GAP_DAYS
from .classes import compute_rotation
from .model import (
    ACROSS_FRACTION,
    CELLS_PER_CHIP,
    GAIN_SPREAD,
    LONG_GAP_YEARS,
    MIN_PACE,
    Cell,
    Fits,
    Float,
    Gain,
    Indices,
    Mask,
    Scratch,
    has_flow,
)
from .pairs import Pairs

_RADIUS_CELLS = 2
"""The prior of a cell's gain (its response to the glacier's changes of speed) comes from cells within this distance."""
_GAIN_STEP = 0.1
"""1 sigma of the difference between the gains of neighbours."""
_UNKNOWN_PRECISION = 1e-9
"""The precision of a gain about which the pairs say nothing."""
_UNSEEN_YEAR_FRACTION = 0.3
"""1 sigma of the speed in unobserved years, as a fraction of the mean, if the glacier's speed history is unknown."""
_KNOWN_YEAR_FRACTION = 0.1
"""A glacier's speed history can fill in a cell's unobserved years if its annual means err by at most this fraction."""


class Coverage(NamedTuple):
    """Measures of how well a cell's good pairs represent the whole period."""

    pace_excess: float
    """The glacier's relative departure from its mean speed (pace - 1), averaged over the pairs with their weights."""
    unseen_share: float
    """The share of the period that lies in gaps of over `LONG_GAP_YEARS` between good pairs."""
    gap_share: float
    """The share that lies in gaps of over `LONG_GAP_DAYS`."""


class MeasuredGains(NamedTuple):
    """Estimates, without any prior, of how far each cell follows its glacier's changes of speed (its gain)."""

    gain: Float
    """The estimated gain: 1 follows the glacier, 0 is steady. It is 1 where the pairs are uninformative."""
    precision: Float
    """The inverse variance of the gain; nearly 0 where the pairs are uninformative."""


class GainPriors(NamedTuple):
    """The normal priors on how far each cell of a map follows its glacier's changes of speed (its gain)."""

    mean: Float
    """(y, x): the expected gain."""
    variance: Float
    """(y, x): the variance around that mean."""


@njit(**JIT)
def set_travel_times(cell: Cell, n: int, pairs: Pairs, gain: float) -> None:
    """Set `cell.travel`: the time that each pair's expected displacement would take at the cell's mean velocity."""
    for k in range(n):
        years = pairs.years[cell.pair[k]]
        cell.travel[k] = max(years + gain * cell.gained[k], MIN_PACE * years)


@njit(**JIT)
def fit_gain(cell: Cell, n: int, pairs: Pairs, flow: complex, prior: Gain) -> Gain:
    """Return the posterior of the gain, which tells how far the cell follows its glacier's changes of speed.

    The displacements along `flow`, weighted by `cell.precision`, are regressed on the travel time at the prior gain and
    on the gained time. The first coefficient is the speed, and the second is the speed times the gain's departure from
    its prior.
    """
    rotation = compute_rotation(flow)
    # The weighted sums of products of the normal equations.
    travel_travel = 0.0
    travel_gained = 0.0
    gained_gained = 0.0
    travel_along = 0.0
    gained_along = 0.0
    for k in range(n):
        weight = cell.precision[k]
        gained = cell.gained[k]
        travel = pairs.years[cell.pair[k]] + prior.mean * gained
        along = (cell.displacement[k] * rotation).real
        travel_travel += weight * travel**2
        travel_gained += weight * travel * gained
        gained_gained += weight * gained**2
        travel_along += weight * travel * along
        gained_along += weight * gained * along
    if gained_gained == 0:
        return prior
    # The first coefficient is eliminated.
    information = max(gained_gained - travel_gained**2 / travel_travel, 0.0)
    score = gained_along - travel_gained * travel_along / travel_travel
    # Pairs with a common image are not independent.
    redundancy = 1 + n / (2 * len(pairs.interval_years))
    speed = math.sqrt(square(flow))
    variance = 1 / (1 / prior.variance + speed**2 * information / redundancy)
    return Gain(prior.mean + variance * speed * score / redundancy, variance)


@njit(**JIT)
def measure_coverage(cell: Cell, n: int, pairs: Pairs, scratch: Scratch) -> Coverage:
    """Return how the times of the good pairs differ from the whole period."""
    clear(scratch.image_sums, len(scratch.image_sums))
    pace_excess = 0.0
    for k in range(n):
        pace_excess += cell.weight[k] * cell.gained[k]
        if cell.p_good[k] > 0.5:
            scratch.image_sums[pairs.image1[cell.pair[k]]] += 1
            scratch.image_sums[pairs.image2[cell.pair[k]]] -= 1

    n_covering = 0.0  # the good pairs that span the interval
    gap_years = 0.0
    gap_share = 0.0
    unseen_share = 0.0
    all_gaps_share = 0.0
    n_intervals = len(pairs.interval_years)
    for interval in range(n_intervals):
        if n_covering == 0 and pairs.interval_shares[interval] > 0:
            gap_years += pairs.interval_years[interval]
            gap_share += pairs.interval_shares[interval]
        n_covering += scratch.image_sums[interval]
        # A gap ends where a good pair begins, or with the last interval.
        if n_covering > 0 or interval == n_intervals - 1:
            if gap_years > LONG_GAP_YEARS and gap_share < 1:
                unseen_share += gap_share
            if gap_years * YEAR_DAYS > LONG_GAP_DAYS and gap_share < 1:
                all_gaps_share += gap_share
            gap_years = 0.0
            gap_share = 0.0
    return Coverage(pace_excess, unseen_share, all_gaps_share)


def remove_gain_prior(fits: Fits) -> MeasuredGains:
    """Return each cell's gain from its pairs alone, by dividing the prior of `make_priors` out of the posterior."""
    variance = fits["gain_variance"]
    is_known = has_flow(fits) & (variance < 0.999 * GAIN_SPREAD**2)
    precision = np.where(is_known, 1 / variance - 1 / GAIN_SPREAD**2, _UNKNOWN_PRECISION)
    gain = np.where(is_known, 1 + (fits["gain"] - 1) / (variance * precision), 1.0)
    return MeasuredGains(gain, precision)


def pool_gains(fits: Fits, outline: Indices) -> GainPriors:
    """Return a prior for the gain of each cell (y, x), from the cells around it in the same outline.

    The prior is wide where these cells disagree by more than their errors.
    """
    measured = remove_gain_prior(fits)
    weight = 1 / (1 / measured.precision + _GAIN_STEP**2)
    is_known = measured.precision > _UNKNOWN_PRECISION
    unbiased_square = np.where(is_known, measured.gain**2 - 1 / measured.precision, 0)
    total_weight = _sum_in_outline(weight, outline)
    local_mean = _sum_in_outline(weight * measured.gain, outline) / total_weight
    local_square = _sum_in_outline(weight * unbiased_square, outline) / total_weight
    scatter = np.maximum(local_square - local_mean**2, 0)
    # The local mean updates the general prior, which is 1 with a sigma of `GAIN_SPREAD`.
    posterior_variance = 1 / (total_weight / CELLS_PER_CHIP + 1 / GAIN_SPREAD**2)
    return GainPriors(
        mean=1 + (local_mean - 1) * posterior_variance * total_weight / CELLS_PER_CHIP,
        variance=posterior_variance + scatter + _GAIN_STEP**2,
    )


def _sum_in_outline(values: Float, outline: Indices) -> Float:
    """Sum a map (y, x) over each cell's neighbours in the same outline. The tiling does not change the result."""
    height, width = outline.shape
    padded_values = np.pad(values, _RADIUS_CELLS)
    padded_outline = np.pad(outline, _RADIUS_CELLS)
    sums = np.zeros(values.shape)
    for row, column in np.ndindex(2 * _RADIUS_CELLS + 1, 2 * _RADIUS_CELLS + 1):
        shifted = np.s_[row : row + height, column : column + width]
        sums += padded_values[shifted] * (padded_outline[shifted] == outline)
    return sums


def add_unseen_errors(fits: Fits, outline: Indices, paces: tuple[Pace, ...], lacks_months: Mask) -> Fits:
    """Return a copy of fits (y, x) whose common errors also allow for times when the cell or glacier was unobserved."""
    # These errors are fractions of the speed.
    year_error = np.array([_UNSEEN_YEAR_FRACTION, *map(_measure_year_error, paces)])[outline]
    level_errors = [pace.trust * pace.level_error for pace in paces]
    level_error = np.array([0.0, *level_errors])[outline] * fits["gain"]
    gap_error = np.where(lacks_months, _UNSEEN_YEAR_FRACTION * fits["gap_share"], year_error * fits["unseen_share"])
    unseen_variance = fits["gain_variance"] * fits["pace_excess"] ** 2 + gap_error**2

    squared_speed = fits["vx"] ** 2 + fits["vy"] ** 2
    widened = fits.copy()
    for component, error in (("vx", "common_error_x"), ("vy", "common_error_y")):
        # Changes of speed lie mostly along the flow.
        squared_scale = np.maximum(fits[component] ** 2, ACROSS_FRACTION**2 * squared_speed)
        # The error of the pace's level has the same causes as the cell's own common error, so only the larger counts.
        common_variance = np.maximum(fits[error] ** 2, level_error**2 * squared_scale)
        widened[error] = np.sqrt(common_variance + unseen_variance * squared_scale)
    return widened


def has_paced_seasons(outline: Indices, paces: tuple[Pace, ...]) -> Mask:
    """Test in which cells the glacier's speed history (pace) can fill in the seasons that the cell has missed."""
    of_paces = [pace.trust == 1 and pace.covers_year for pace in paces]
    return np.asarray(np.array([False, *of_paces])[outline])


def has_paced_years(outline: Indices, paces: tuple[Pace, ...]) -> Mask:
    """Test in which cells the glacier's speed history (pace) can fill in the years that the cell has missed."""
    of_paces = [_measure_year_error(pace) <= _KNOWN_YEAR_FRACTION for pace in paces]
    return np.asarray(np.array([False, *of_paces])[outline])


def _measure_year_error(pace: Pace) -> float:
    """Return the largest error of a pace's mean over one year, but no more than the error without a pace."""
    starts = np.linspace(pace.start, max(pace.end - YEAR_DAYS, pace.start), 20)
    return min(float(pace.measure_error(starts, starts + YEAR_DAYS).max()), _UNSEEN_YEAR_FRACTION)
