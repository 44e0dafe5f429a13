"""The class of each pair of a cell, good, stuck or wild, given the flow so far."""

import math
from typing import Any

from ...core._jit.cache import njit
from .._numerics.median import median_of_copy, square
from .._numerics.structs import JIT
from .model import (
    ACROSS_FRACTION,
    DEGREES_OF_FREEDOM,
    EXPOSURE,
    GOOD,
    HIDDEN_PX_PER_YEAR,
    MIN_PAIR_SHARE,
    MONTHS,
    OWN_CHANGE_SHARE,
    STUCK,
    STUCK_FRACTION,
    STUCK_SEPARATION,
    UNSTEADY_FRACTION,
    WILD_PRIOR,
    WILD_PX,
    WILD_PX_PER_YEAR,
    WILD_SIGMAS,
    Cell,
    Model,
)
from .pairs import SHORT_YEARS, Pairs

_MAX_STUCK_PRIOR = 0.98
_MAX_STUCK_VOTES = 20.0
"""However many pairs are stuck, they weigh no more than so many."""
_PRIOR_PAIRS = 2.0
"""The priors of the stuck share and of the unsteady fraction weigh as much as so many pairs."""
_MIN_GOOD_SHARE = 1 / 3
"""Among three or more vectors, fewer good ones are chance, as on open water."""


@njit(**JIT)
def find_median(cell: Cell, n: int) -> tuple[complex, float]:
    """Return the median velocity, and roughly its variance."""
    for k in range(n):
        years = cell.travel[k]
        cell.residual[k], cell.direction[k] = cell.shift[k].real / years, cell.shift[k].imag / years
        cell.product[k] = cell.noise[k] / years**2
    median = complex(median_of_copy(cell.residual, n), median_of_copy(cell.direction, n))
    return median, 2 * median_of_copy(cell.product, n) / n


@njit(**JIT)
def measure_unsteadiness(cell: Cell, n: int, pairs: Pairs, flow: complex, flow_variance: float) -> float:
    """Return the fraction of the speed by which the pairs vary, so that a surge does not count as wild.

    A change of speed lies along the flow, and shows in two pairs that follow each other.
    """
    speed, total, before, count = math.sqrt(square(flow)), 0.0, 0.0, 0
    if speed == 0:
        return UNSTEADY_FRACTION
    for k in range(n):
        years = cell.travel[k]
        is_short = pairs.years[cell.pair[k]] < SHORT_YEARS
        turned, sigma = cell.shift[k] * flow.conjugate() * (1 / (speed * years)), math.sqrt(cell.noise[k]) / years
        change = turned.real - speed
        # A long pair that is too slow may be stuck.
        if abs(turned.imag) < 2 * sigma + ACROSS_FRACTION * turned.real and (is_short or change > 0):
            change = math.copysign(max(abs(change) - 2 * math.sqrt(sigma**2 + flow_variance), 0.0), change)
            total += min(change**2, before**2) if change * before > 0 else 0.0
            before, count = change, count + 1
    return max(UNSTEADY_FRACTION, math.sqrt(total / (count + _PRIOR_PAIRS)) / speed)


@njit(**JIT)
def classify(
    cell: Cell, n: int, pairs: Pairs, model: Model, flow: complex, flow_variance: float, ratio: float, pixel: float
) -> float:
    """Set the cell's `good`, `stuck` and `precision`, given the flow so far and its variance.

    `ratio` is the number of stuck pairs over the number that the prior expects. Its new value is returned.
    """
    speed = math.sqrt(square(flow))
    heading = flow.conjugate() * (1 / speed) if speed > 0 else complex(1.0, 0.0)
    # Short pairs that are too noisy to show hidden flow never overrule precise long ones.
    unresolved_variance = max(flow_variance - (HIDDEN_PX_PER_YEAR * pixel) ** 2, 0.0)
    n_stuck = n_expected = _PRIOR_PAIRS
    for k in range(n):
        p = cell.pair[k]
        years = cell.travel[k]
        motion = speed * years
        # The variances of the displacement [m2].
        own = max(cell.noise[k] - 2 * model.image, MIN_PAIR_SHARE * cell.noise[k])
        noise = own + 2 * model.image + model.sun * pairs.sun[p] ** 2
        unsteady = (model.unsteady * motion) ** 2
        varying = unsteady + model.season * (pairs.season[0, p] ** 2 + pairs.season[1, p] ** 2)
        varying += model.gain * cell.gained[k] ** 2
        along = noise + flow_variance * years**2 + varying
        across = noise + flow_variance * years**2 + ACROSS_FRACTION**2 * varying
        near_zero = noise + (STUCK_FRACTION * motion) ** 2
        # The prior of each class, times the density of the displacement in it.
        residual = cell.shift[k] * heading - motion
        misfit = residual.real**2 / along + residual.imag**2 / across
        separation = motion**2 / (2 * STUCK_SEPARATION * noise + unresolved_variance * years**2)
        stuck_prior = min(cell.stuck_prior[k] * ratio, _MAX_STUCK_PRIOR) * (1 - math.exp(-separation))
        good = (1 - stuck_prior) * _compute_density(misfit, math.sqrt(along * across))
        stuck = stuck_prior * _compute_density(square(cell.shift[k]) / near_zero, near_zero)
        wild_radius = (WILD_PX + WILD_PX_PER_YEAR * pairs.years[p]) * pixel + motion
        wild = WILD_PRIOR / (wild_radius**2 + WILD_SIGMAS**2 * along)
        cell.good[k] = good / (good + stuck + wild)
        cell.stuck[k] = stuck / (good + stuck + wild)
        own += OWN_CHANGE_SHARE * unsteady * pairs.unsteady[p]
        cell.precision[k] = max(cell.good[k] * weigh_misfit(misfit), 1e-12) / own
        n_stuck += cell.stuck[k]
        n_expected += cell.stuck_prior[k] * (cell.good[k] + cell.stuck[k])
    # Each stuck pair keeps a little weight. Hundreds of them must not add up to a precise zero.
    if n_stuck > _MAX_STUCK_VOTES:
        for k in range(n):
            if cell.stuck[k] > 0.5:
                cell.precision[k] *= _MAX_STUCK_VOTES / n_stuck
    return n_stuck / n_expected


@njit(**JIT)
def weigh_misfit(misfit: float) -> float:
    """Return the robust weight of Student's t, at most 1, for a squared residual of `misfit` variances."""
    return min((DEGREES_OF_FREEDOM + 2) / (DEGREES_OF_FREEDOM + misfit), 1.0)


@njit(**JIT)
def _compute_density(misfit: float, variance: float) -> float:
    """Return pi times the density of Student's t in a plane, at a squared distance of `misfit` variances."""
    base = 1 + misfit / DEGREES_OF_FREEDOM
    return 1 / (base ** int(DEGREES_OF_FREEDOM / 2 + 1) * 2 * variance)


@njit(**JIT)
def count_classes(cell: Cell, n: int, pairs: Pairs, c: int, result: Any, classes: Any) -> None:
    """Store the classes of the pairs, and their counts."""
    n_good = n_stuck = months = 0
    exposure = 0.0
    for k in range(n):
        p, is_good = cell.pair[k], cell.good[k] > 0.5
        classes[0, c, p], classes[1, c, p] = cell.good[k], cell.stuck[k]
        n_good, n_stuck = n_good + is_good, n_stuck + (cell.stuck[k] > 0.5)
        months |= pairs.months[p] if is_good else 0
        exposure += cell.weight[k] * cell.travel[k] * cell.stuck_prior[k]
    result[c, GOOD], result[c, STUCK], result[c, MONTHS] = n_good, n_stuck, months
    result[c, EXPOSURE] = min(max(exposure, 0.0), 1.0)


@njit(**JIT)
def is_random(cell: Cell, n: int, pairs: Pairs, mean: complex, pixel: float) -> bool:
    """Test whether most vectors are wild, or point away from the flow by more than their errors and a pixel."""
    speed = math.sqrt(square(mean))
    heading = mean.conjugate() * (1 / speed) if speed > 0 else complex(1.0, 0.0)
    n_short = n_short_agree = n_moving = n_agree = 0
    for k in range(n):
        turned, tolerance = cell.shift[k] * heading, 3 * math.sqrt(cell.noise[k]) + pixel
        agrees = cell.good[k] > 0.5 and abs(turned.imag) < tolerance + ACROSS_FRACTION * turned.real
        n_moving, n_agree = n_moving + (cell.stuck[k] <= 0.5), n_agree + agrees
        if pairs.years[cell.pair[k]] < SHORT_YEARS:
            n_short, n_short_agree = n_short + 1, n_short_agree + agrees
    # Long pairs may fail where short ones are sound.
    if n_short >= 3:
        return n_short_agree <= _MIN_GOOD_SHARE * n_short
    return n_moving >= 3 and n_agree <= _MIN_GOOD_SHARE * n_moving
