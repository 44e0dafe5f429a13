"""Classification of a cell's pairs as good, stuck near zero displacement, or wild (a gross outlier).

A pair is judged by its leave-one-out residual: its difference from what all other pairs predict for it. Good and stuck
matches follow Student's t, and wild ones are spread evenly. The shares of the classes are learnt for each range of
baselines.
"""

import math
from typing import NamedTuple

from ...core._jit.cache import njit
from ...core._jit.median import make_full, square
from .._numerics.structs import JIT, Float
from .._priors import (
    MAX_STUCK_PRIOR,
    SERIES_STUCK_PRIOR,
    SERIES_STUCK_PRIOR_STEP,
    SERIES_WILD_PRIOR,
    STUCK_FRACTION,
    compute_student_density,
)
from .model import ACROSS, ALONG, N_RANGES, Cell, Estimate, Pair, Settings, State

FULL_WEIGHT_CHI_SQUARE = 3.0
"""A good pair whose chi-square exceeds this loses weight in proportion."""
_MIN_STATED_SHARE = 0.25
"""When a pair is classified, its noise is at least this share of its stated variance, even if pairs agree better."""
_WILD_SIGMAS = 10.0
"""Wild matches (gross outliers) scatter by this many standard errors, besides the displacement of the ice."""
_WILD_PRIOR_PAIRS = 5.0
"""The prior on the share of wild matches (gross outliers) weighs as much as this many observed pairs."""
_MAX_WILD_SHARE = 0.5
_SPARED_SHARE = 0.5
"""A suspect pair stays in the fit for one more pass if its leave-one-out chi-square is below this share of the largest
among the fitted pairs that share an image with it."""
_MIN_RESIDUAL_DOF = 1e-6
"""Lower limit of 1 - leverage, which is 0 for a pair that no other pair can check."""


class LeaveOneOut(NamedTuple):
    """One component of a pair, compared with what all other pairs predict for it."""

    residual: float
    """The measured minus the predicted displacement [m]."""
    variance: float
    """The variance of the prediction [m2]."""


class Judgement(NamedTuple):
    """The posterior probabilities that a pair is good, stuck at zero or wild, and the statistics behind them."""

    p_good: float
    p_stuck: float
    p_wild: float
    clarity: float
    """How clearly the other pairs show motion during this pair, from 0 to 1. It scales the prior of being stuck."""
    chi_square: float
    """The sum of both components' squared leave-one-out residuals, each over its variance."""


class _Counts(NamedTuple):
    """The numbers of a cell's pairs by class, with one entry for each range of baselines."""

    pairs: Float
    """The number of all pairs."""
    clear: Float
    """The expected number of pairs in which the ice moves clearly enough to tell a match stuck at zero."""
    stuck: Float
    """The expected number of stuck pairs."""
    wild: Float
    """The expected number of wild pairs."""


@njit(**JIT)
def start_classes(state: State) -> None:
    """Set the shares of stuck and of wild pairs in `state` to their prior values."""
    for k in range(N_RANGES):
        state.stuck_share[k] = SERIES_STUCK_PRIOR + SERIES_STUCK_PRIOR_STEP * k
        state.wild_share[k] = SERIES_WILD_PRIOR


@njit(**JIT)
def classify(cell: Cell, settings: Settings, max_days: float, observed: Estimate) -> float:
    """Decide which pairs are in the next fit, and return the share of the pairs that enter or leave it.

    Only pairs below the baseline `max_days` may enter. `observed` is the speed that the good pairs have shown so far.

    Changes: `weight` and `p_stuck` of the pairs, and `stuck_share` and `wild_share` of the state.
    """
    # Noisy short pairs never veto precise long ones: a pair can be stuck only where the ice is known to move.
    is_moving = observed.speed > settings.contrast * observed.sigma and settings.slowdown > 0
    speed = observed.speed if is_moving else 0.0

    state = cell.state[0]
    counts = _Counts(
        make_full(N_RANGES, 0.0), make_full(N_RANGES, 0.0), make_full(N_RANGES, 0.0), make_full(N_RANGES, 0.0)
    )
    p_good = make_full(cell.pairs.size, 0.0)
    chi_square = make_full(cell.pairs.size, 0.0)
    worst_of_image = make_full(cell.images.size, 0.0)
    for j in range(cell.pairs.size):
        pair = cell.pairs[j]
        judgement = _judge(pair, state, settings.slowdown, speed)
        pair.p_stuck = judgement.p_stuck
        p_good[j] = judgement.p_good
        chi_square[j] = judgement.chi_square
        counts.pairs[pair.baseline_range] += 1
        counts.clear[pair.baseline_range] += judgement.clarity * (1 - judgement.p_wild)
        counts.stuck[pair.baseline_range] += judgement.p_stuck
        counts.wild[pair.baseline_range] += judgement.p_wild
        if pair.weight > 0:
            for i in (pair.first, pair.second):
                worst_of_image[i] = max(worst_of_image[i], judgement.chi_square)
    _learn_shares(state, counts)

    n_changed = 0
    for j in range(cell.pairs.size):
        pair = cell.pairs[j]
        was_in = pair.weight > 0
        if was_in:
            # One wild pair in the fit makes the other pairs of its images look wild, too. So the worst leave first.
            worst = max(worst_of_image[pair.first], worst_of_image[pair.second])
            is_spared = pair.p_stuck < 0.5 and chi_square[j] < _SPARED_SHARE * worst
            is_in = p_good[j] > 0.5 or is_spared
        else:
            is_in = p_good[j] > 0.5 and pair.days < max_days
        n_changed += is_in != was_in
        # All or nothing: hundreds of stuck pairs with a little weight each would add up to a precise zero.
        pair.weight = _compute_robust_weight(pair) if is_in else 0.0
    return n_changed / cell.pairs.size


@njit(**JIT, forceinline=True)
def leave_one_out(pair: Pair, component: int) -> LeaveOneOut:
    """Return the residual and the posterior variance that a pair would have if the fit had not used it."""
    leverage = pair.weight * pair.posterior_variance[component] / pair.variance[component]
    factor = 1 / max(1 - leverage, _MIN_RESIDUAL_DOF)
    return LeaveOneOut(pair.residual[component] * factor, pair.posterior_variance[component] * factor)


@njit(**JIT, forceinline=True)
def _judge(pair: Pair, state: State, slowdown: float, speed: float) -> Judgement:
    """Return the probabilities that a pair is good, stuck or wild, on ice known to move at `speed` [m/day].

    That speed is the mean of all good pairs: stuck pairs that have slowed one year must not make the ice look still
    in that year.
    """
    stated = (pair.stated_variance[0] + pair.stated_variance[1]) / 2
    noise = (pair.variance[ALONG] + pair.variance[ACROSS]) / 2
    widening = max(1.0, _MIN_STATED_SHARE * stated / noise)

    # A good pair scatters around the prediction of the others.
    along = leave_one_out(pair, ALONG)
    across = leave_one_out(pair, ACROSS)
    variance_along = widening * pair.variance[ALONG] + along.variance
    variance_across = widening * pair.variance[ACROSS] + across.variance
    chi_square = along.residual**2 / variance_along + across.residual**2 / variance_across
    good_density = compute_student_density(chi_square, math.sqrt(variance_along * variance_across))

    # A stuck pair scatters around zero, and is clearly slower than the ice.
    squared_motion = (speed * pair.days) ** 2
    stuck_variance = stated + STUCK_FRACTION**2 * squared_motion
    stuck_density = 0.0
    if (pair.displacement * state.heading.conjugate()).real < slowdown * speed * pair.days:
        stuck_density = compute_student_density(square(pair.displacement) / stuck_variance, stuck_variance)

    # A wild pair lies anywhere in a disc. As the other two densities, this one is multiplied by pi.
    squared_radius = 2 * (_WILD_SIGMAS**2 * (max(stated, noise) + along.variance) + squared_motion)
    wild_density = 1 / squared_radius

    clarity = squared_motion / (squared_motion + along.variance) if speed > 0 else 0.0
    stuck_prior = state.stuck_share[pair.baseline_range] * clarity
    wild_prior = state.wild_share[pair.baseline_range]
    good = (1 - wild_prior) * (1 - stuck_prior) * good_density
    stuck = (1 - wild_prior) * stuck_prior * stuck_density
    wild = wild_prior * wild_density
    evidence = good + stuck + wild
    return Judgement(good / evidence, stuck / evidence, wild / evidence, clarity, chi_square)


@njit(**JIT, forceinline=True)
def _compute_robust_weight(pair: Pair) -> float:
    """Return the robust weight of a good pair, from 0 to 1.

    If the pair was not in the fit, the variance of its residual includes that of the prediction.
    """
    chi_square = 0.0
    for component in range(2):
        variance = pair.variance[component]
        if pair.weight == 0:
            variance += pair.posterior_variance[component]
        chi_square += pair.residual[component] ** 2 / variance
    return 1 / max(chi_square / FULL_WEIGHT_CHI_SQUARE, 1.0)


@njit(**JIT)
def _learn_shares(state: State, counts: _Counts) -> None:
    """Set the shares of stuck and of wild pairs in `state` to their posterior means.

    The prior of the stuck share weighs as much as one pair. Shorter pairs never stick more often than longer ones.
    """
    stuck_share = MAX_STUCK_PRIOR
    for k in range(N_RANGES - 1, -1, -1):
        if counts.pairs[k] > 0:
            n_stuck = counts.stuck[k] + SERIES_STUCK_PRIOR + SERIES_STUCK_PRIOR_STEP * k
            stuck_share = min(stuck_share, n_stuck / (counts.clear[k] + 1))
        state.stuck_share[k] = stuck_share
        n_wild = counts.wild[k] + SERIES_WILD_PRIOR * _WILD_PRIOR_PAIRS
        state.wild_share[k] = min(n_wild / (counts.pairs[k] + _WILD_PRIOR_PAIRS), _MAX_WILD_SHARE)
