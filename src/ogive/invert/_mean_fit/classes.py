"""Classification of a cell's pairs as good, stuck near zero or wild (outliers), given the current velocity estimate."""

import math
from typing import NamedTuple

from ...core._jit.cache import njit
from ...core._jit.median import median, square
from .._numerics.structs import JIT
from .._priors import (
    DEGREES_OF_FREEDOM,
    MAP_WILD_PRIOR,
    MAX_STUCK_PRIOR,
    STUCK_FRACTION,
    compute_student_density,
)
from .model import (
    ACROSS_FRACTION,
    HIDDEN_PX_PER_YEAR,
    MIN_PAIR_SHARE,
    OUTSIDE_SCATTER,
    OWN_CHANGE_SHARE,
    STUCK_SEPARATION,
    UNSTEADY_FRACTION,
    WILD_PX,
    WILD_PX_PER_YEAR,
    WILD_SIGMAS,
    Cell,
    Estimate,
    Model,
    Scratch,
)
from .pairs import Pairs

_MAX_STUCK_VOTES = 20.0
"""The total weight of a cell's stuck pairs is capped at that of this many, however many there are."""
_PRIOR_PAIRS = 2.0
"""The priors on the share of stuck pairs and on the variability of the speed weigh as much as this many pairs."""
_MIN_GOOD_SHARE = 1 / 3
"""A cell's vectors are chance matches, as on open water, unless more than this share agrees with the flow."""
_MIN_JUDGED_PAIRS = 3
"""A cell with fewer vectors than this is never declared to hold only chance matches."""
_MIN_WEIGHT = 1e-12
"""Every pair keeps this share of its precision, so that the covariance of the pairs stays finite."""


class ClassCounts(NamedTuple):
    """A summary of the classes of a cell's pairs."""

    n_good: int
    """The number of pairs that are more likely good than not."""
    n_stuck: int
    """The number of pairs that are more likely stuck than not."""
    months: int
    """The calendar months that any good pair overlaps, as a bit mask."""
    stuck_prior: float
    """The prior probability of a stuck match, averaged over the pairs with their weights in the mean."""


class _PairVariances(NamedTuple):
    """The variances of one pair's displacement [m2]."""

    independent: float
    """The part that the pair shares with no other pair."""
    noise: float
    """The variance of the measurement: that of the match, of both images, and of the drift with the sun."""
    along: float
    """The variance of a good match around the expected displacement, along the flow."""
    across: float
    """The variance of a good match across the flow."""
    stuck: float
    """The variance of a stuck match around zero."""


@njit(**JIT)
def compute_rotation(flow: complex) -> complex:
    """Return the unit factor that turns a vector so that its real part lies along the flow; 1 if there is no flow.

    Examples
    --------
    >>> 3j * compute_rotation(2j)
    (3+0j)
    """
    speed = math.sqrt(square(flow))
    if speed > 0:
        return flow.conjugate() * (1 / speed)
    return complex(1.0, 0.0)


@njit(**JIT)
def compute_student_weight(squared_distance: float) -> float:
    """Return the robust weight of a bivariate Student's t, at most 1, for a squared residual over its variance."""
    return min((DEGREES_OF_FREEDOM + 2) / (DEGREES_OF_FREEDOM + squared_distance), 1.0)


@njit(**JIT)
def estimate_median(cell: Cell, n: int, scratch: Scratch) -> Estimate:
    """Return the median velocity of the short pairs, or of all if none is short, and roughly its variance."""
    has_short = False
    for k in range(n):
        has_short |= cell.is_short[k]
    vx = scratch.median_values[0]
    vy = scratch.median_values[1]
    variances = scratch.median_values[2]
    n_used = 0
    for k in range(n):
        if cell.is_short[k] or not has_short:
            vx[n_used] = cell.displacement[k].real / cell.travel[k]
            vy[n_used] = cell.displacement[k].imag / cell.travel[k]
            variances[n_used] = cell.stated_variance[k] / cell.travel[k] ** 2
            n_used += 1
    return Estimate(complex(median(vx, n_used), median(vy, n_used)), 2 * median(variances, n_used) / n_used)


@njit(**JIT)
def measure_unsteadiness(cell: Cell, n: int, known: Estimate) -> float:
    """Return the fraction of the speed by which the pairs vary, so that a surge does not count as wild.

    A true change of speed lies along the flow, exceeds two sigmas, and shows in two pairs that follow each other.
    """
    speed = math.sqrt(square(known.flow))
    if speed == 0:
        return UNSTEADY_FRACTION
    sum_of_squares = 0.0
    n_used = 0
    previous_change = 0.0
    for k in range(n):
        velocity = cell.displacement[k] * known.flow.conjugate() * (1 / (speed * cell.travel[k]))  # along + i across
        sigma = math.sqrt(cell.stated_variance[k]) / cell.travel[k]
        residual = velocity.real - speed
        is_along_flow = abs(velocity.imag) < 2 * sigma + ACROSS_FRACTION * velocity.real
        # A long pair that is too slow may be stuck.
        is_believed = cell.is_short[k] or residual > 0
        if is_along_flow and is_believed:
            beyond_noise = max(abs(residual) - 2 * math.sqrt(sigma**2 + known.variance), 0.0)
            change = math.copysign(beyond_noise, residual)
            if change * previous_change > 0:
                sum_of_squares += min(change**2, previous_change**2)
            previous_change = change
            n_used += 1
    return max(UNSTEADY_FRACTION, math.sqrt(sum_of_squares / (n_used + _PRIOR_PAIRS)) / speed)


@njit(**JIT)
def classify(
    cell: Cell, n: int, pairs: Pairs, model: Model, known: Estimate, stuck_ratio: float, pixel: float
) -> float:
    """Set the cell's `p_good`, `p_stuck` and `precision` by Bayes' rule, given the flow that is known so far.

    `stuck_ratio` is the number of stuck pairs over the number that their priors expect, and scales these priors. The
    ratio of the new classes is returned.
    """
    speed = math.sqrt(square(known.flow))
    rotation = compute_rotation(known.flow)
    # Short pairs that are too noisy to show hidden flow never overrule precise long ones.
    unresolved_variance = max(known.variance - (HIDDEN_PX_PER_YEAR * pixel) ** 2, 0.0)
    n_stuck = _PRIOR_PAIRS
    n_expected = _PRIOR_PAIRS
    for k in range(n):
        motion = speed * cell.travel[k]
        variances = _predict_variances(cell, k, pairs, model, motion, known.variance)
        residual = cell.displacement[k] * rotation - motion
        squared_distance = residual.real**2 / variances.along + residual.imag**2 / variances.across

        # A pair can be called stuck only as far as the ice is known to move farther than the noise.
        separation = motion**2 / (2 * STUCK_SEPARATION * variances.noise + unresolved_variance * cell.travel[k] ** 2)
        stuck_prior = min(cell.stuck_prior[k] * stuck_ratio, MAX_STUCK_PRIOR) * (1 - math.exp(-separation))
        # Wild matches are spread evenly over a disc.
        wild_radius = (WILD_PX + WILD_PX_PER_YEAR * pairs.years[cell.pair[k]]) * pixel + motion

        # The prior of each class, times the density of the displacement in that class, times pi.
        good_density = compute_student_density(squared_distance, math.sqrt(variances.along * variances.across))
        stuck_density = compute_student_density(square(cell.displacement[k]) / variances.stuck, variances.stuck)
        good = (1 - stuck_prior) * good_density
        stuck = stuck_prior * stuck_density
        wild = MAP_WILD_PRIOR / (wild_radius**2 + WILD_SIGMAS**2 * variances.along)

        cell.p_good[k] = good / (good + stuck + wild)
        cell.p_stuck[k] = stuck / (good + stuck + wild)
        weight = cell.p_good[k] * compute_student_weight(squared_distance)
        cell.precision[k] = max(weight, _MIN_WEIGHT) / variances.independent
        n_stuck += cell.p_stuck[k]
        n_expected += cell.stuck_prior[k] * (cell.p_good[k] + cell.p_stuck[k])
    # Each stuck pair keeps a little weight. Hundreds of them must not add up to a precise zero.
    if n_stuck > _MAX_STUCK_VOTES:
        for k in range(n):
            if cell.p_stuck[k] > 0.5:
                cell.precision[k] *= _MAX_STUCK_VOTES / n_stuck
    return n_stuck / n_expected


@njit(**JIT, forceinline=True)
def _predict_variances(
    cell: Cell, k: int, pairs: Pairs, model: Model, motion: float, flow_variance: float
) -> _PairVariances:
    """Return the variances of the cell's pair k, in which the ice is expected to move by `motion` [m]."""
    p = cell.pair[k]
    stated = cell.stated_variance[k]
    of_images = 2 * model.image_variance + pairs.pattern_variance[p]
    of_match = max(stated - of_images, MIN_PAIR_SHARE * stated)
    noise = of_match + of_images + model.sun_variance * pairs.sun[p] ** 2
    # An offset that the pair shares with others shifts a stuck match too, and makes still ground seem to move.
    for error in range(len(pairs.shared)):
        noise += pairs.shared[error, p] ** 2
    of_flow = flow_variance * cell.travel[k] ** 2
    # The ice itself departs from its mean flow in three ways.
    of_changes = (model.unsteady_fraction * motion) ** 2
    of_season = model.season_variance * (pairs.season_cosine[p] ** 2 + pairs.season_sine[p] ** 2)
    of_gain = model.paced_variance * cell.gained[k] ** 2
    of_ice = of_changes + of_season + of_gain
    # Without a pace, the differences between pairs that reach into another year are all that tells its speed.
    outside_years = pairs.before[p] + pairs.after[p] if cell.gained[k] != 0 else 0.0
    of_other_years = model.outside_variance * (OUTSIDE_SCATTER * outside_years) ** 2
    return _PairVariances(
        independent=of_match + OWN_CHANGE_SHARE * of_changes * pairs.unsteady_share[p] + of_other_years,
        noise=noise,
        along=noise + of_flow + of_ice,
        across=noise + of_flow + ACROSS_FRACTION**2 * of_ice,
        stuck=noise + (STUCK_FRACTION * motion) ** 2,
    )


@njit(**JIT)
def count_classes(cell: Cell, n: int, pairs: Pairs) -> ClassCounts:
    """Count the good and the stuck pairs of a cell. `solve_weights` must have set its weights."""
    n_good = 0
    n_stuck = 0
    months = 0
    stuck_prior = 0.0
    for k in range(n):
        if cell.p_good[k] > 0.5:
            n_good += 1
            months |= pairs.months[cell.pair[k]]
        if cell.p_stuck[k] > 0.5:
            n_stuck += 1
        stuck_prior += cell.weight[k] * cell.travel[k] * cell.stuck_prior[k]
    # Weights may be negative, so their mean may lie outside the range of a probability.
    return ClassCounts(n_good, n_stuck, months, min(max(stuck_prior, 0.0), 1.0))


@njit(**JIT)
def is_random(cell: Cell, n: int, flow: complex, pixel: float) -> bool:
    """Test whether most vectors are wild, or point away from the flow by more than their errors and a pixel."""
    rotation = compute_rotation(flow)
    n_moving = 0
    n_agreeing = 0
    n_short = 0
    n_short_agreeing = 0
    for k in range(n):
        displacement = cell.displacement[k] * rotation  # along + i across
        tolerance = 3 * math.sqrt(cell.stated_variance[k]) + pixel + ACROSS_FRACTION * displacement.real
        agrees = cell.p_good[k] > 0.5 and abs(displacement.imag) < tolerance
        n_moving += cell.p_stuck[k] <= 0.5
        n_agreeing += agrees
        if cell.is_short[k]:
            n_short += 1
            n_short_agreeing += agrees
    # Long pairs may fail where short ones are sound.
    if n_short >= _MIN_JUDGED_PAIRS:
        return n_short_agreeing <= _MIN_GOOD_SHARE * n_short
    return n_moving >= _MIN_JUDGED_PAIRS and n_agreeing <= _MIN_GOOD_SHARE * n_moving
