"""The error from long pairs that matched standing relief in place of the moving ice, and yet were classed as good.

`classes` finds stuck pairs only where the ice is known to move farther than the noise. On slower ice two kinds of
evidence remain: long pairs that contradict each other, and short pairs that are faster than they are.
"""

import math
from typing import NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import square
from .._numerics.structs import JIT
from .classes import compute_rotation
from .model import HIDDEN_PX_PER_YEAR, UNSTEADY_FRACTION, Cell, Complex, Float

_HIDDEN_ODDS = 4.0
"""The prior odds that the ice moves beneath standing relief, where pairs of a year show no motion."""
_MAX_LOG_EVIDENCE = 4.0
"""The cap on the log Bayes factor for a hidden flow. Short pairs may also differ because the speed has changed, so
they must never make ice that clearly moves a suspect."""
_SLOW_PX_PER_YEAR = 0.5
"""Prior 1 sigma of a flow that is too slow to tell stuck pairs from good ones."""
_UNKNOWN_VARIANCE = 1e20
"""The variance of the short pairs' flow where there are no short pairs."""
_CHANCE_RATIO = 2.0
"""Noise alone often gives a few pairs this many times more variance along the flow than across it."""
_FULL_BLEND_PX = 1.7
"""Below this displacement, what a blend with the relief takes from a match is in proportion to it."""
BLEND_PX_PER_YEAR = 2.0
"""On ice of about this speed or less, the correlation peak of the surface merges with that of the relief."""


class Hidden(NamedTuple):
    """The possible true motion of cells whose measured velocity is about zero."""

    probability: Float
    """The posterior probability that the long pairs are stuck, and the ice moves."""
    variance: Float
    """The variance that this possibility adds to each component [(meter/year)^2]."""


@njit(**JIT)
def measure_contradiction(cell: Cell, n: int, flow: complex, stuck_prior: float, years: float, pixel: float) -> float:
    """Return the error along the flow from good long pairs that disagree on the speed [meter/year].

    Noise scatters long pairs alike in all directions, but sticking scatters them along the flow alone. If half of them
    are stuck, the others lie two sigmas of that scatter above the stuck ones. `stuck_prior` is the prior probability
    that the cell's flow is a mean of stuck pairs, and `years` the mean baseline of its pairs.
    """
    speed = math.sqrt(square(flow))
    total_weight = 0.0
    weighted_sum = 0j
    for k in range(n):
        if not cell.is_short[k]:
            total_weight += cell.precision[k] * cell.travel[k] ** 2
            weighted_sum += cell.precision[k] * cell.travel[k] * cell.displacement[k]
    if not (total_weight > 0 and speed > 0):
        return 0.0
    long_flow = weighted_sum * (1 / total_weight)

    rotation = compute_rotation(flow)
    excess_along = 0.0
    for k in range(n):
        if not cell.is_short[k]:
            residual = (cell.displacement[k] - long_flow * cell.travel[k]) * rotation
            excess_along += cell.precision[k] * (residual.real**2 - _CHANCE_RATIO * residual.imag**2)
    scatter = math.sqrt(max(excess_along / total_weight - (UNSTEADY_FRACTION * speed) ** 2, 0.0))
    # Stuck pairs do not move backwards.
    shortfall = 2 * min(scatter, speed)
    probability = stuck_prior * math.exp(-((speed * max(years, 1.0) / (BLEND_PX_PER_YEAR * pixel)) ** 2) / 2)
    return math.sqrt(probability) * shortfall


def weigh_hidden_flow(
    flow: Complex, years: Float, stuck_prior: Float, short_flow: Complex, short_variance: Float, pixel: float
) -> Hidden:
    """Estimate from the short pairs how likely a cell that reads about zero is moving, and the variance that adds.

    Parameters
    ----------
    flow : complex array
        The velocity from all pairs [meter/year].
    years : float array
        The mean baseline of these pairs. Ice that is slow may still have moved far in a pair of many years.
    stuck_prior : float array
        The prior probability that `flow` is a mean of stuck pairs.
    short_flow, short_variance : complex array and float array
        The velocity from the short pairs, and its variance; NaN where there are none.
    pixel : float
        The side of a pixel of the images [m].
    """
    # Sticking only lowers a speed, so short pairs that are slower than the map are no sign of it.
    squared_difference = np.where(np.abs(short_flow) > np.abs(flow), np.abs(short_flow - flow) ** 2, 0.0)
    noise_variance = np.nan_to_num(short_variance, nan=_UNKNOWN_VARIANCE)

    # The difference is either noise, or noise plus a hidden flow; both are normal.
    hidden_variance = (HIDDEN_PX_PER_YEAR * pixel) ** 2
    resolved_share = hidden_variance / (hidden_variance + noise_variance)
    log_likelihood_gain = squared_difference * resolved_share / (2 * noise_variance)
    log_bayes_factor = log_likelihood_gain - np.log1p(hidden_variance / noise_variance)
    moved_px = np.abs(flow) * np.fmax(years, 1.0) / pixel
    prior_odds = _HIDDEN_ODDS * stuck_prior * np.exp(-(moved_px**2) / 2)
    odds = prior_odds * np.exp(np.minimum(log_bayes_factor, _MAX_LOG_EVIDENCE))
    probability = odds / (1 + odds)

    # A difference that noise explains counts as flow only as far as the prior allows.
    significant_share = 1 - 2 * noise_variance / np.maximum(squared_difference, 2 * noise_variance)
    real_share = np.maximum(resolved_share, significant_share)
    if_hidden = probability * real_share**2 / 2
    # On ice that moves about as far as matches scatter, stuck pairs pass for good ones, and slow the mean.
    slow_variance = (_SLOW_PX_PER_YEAR * pixel) ** 2
    if_slowed = stuck_prior * (slow_variance / (slow_variance + noise_variance)) ** 2
    return Hidden(probability, np.maximum(if_hidden, if_slowed) * squared_difference)


def estimate_blend(flow: Complex, years: Float, stuck_prior: Float, pixel: float) -> Float:
    """Return the error along the flow of cells whose long pairs miss a pixel of the motion [meter/year].

    All long pairs are pulled towards the relief alike, so none contradicts another. The arguments are those of
    `weigh_hidden_flow`.
    """
    return np.asarray(stuck_prior * np.minimum(np.abs(flow) / _FULL_BLEND_PX, pixel / np.fmax(years, 1.0)))
