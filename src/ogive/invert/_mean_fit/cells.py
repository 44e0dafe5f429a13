"""The mean velocity of one cell, and the class of each of its pairs: good, stuck or wild.

Classes and mean are found in turn. The mean is that of generalised least squares: pairs with a common image share its
local error, pairs of the same days share a change of speed, and all share the drift of the shading and the season. So
every day of the period counts alike, however often it was seen. Conjugate gradients give the weights, at a cost that
grows only with the number of pairs.

Vectors are complex, east + i north. Variances are those of one component.
"""

import math
from typing import Any, NamedTuple

import numpy as np

from ...core._jit.cache import njit
from .._numerics.median import clear, median_of_copy
from .._numerics.structs import JIT
from .pairs import SHORT_YEARS, Pairs

IMAGE_SHARE, MIN_PAIR_SHARE = 0.6, 0.3
"""Share of a cell's typical variance that comes with the images, and the least share that is left to a pair."""
SUN_PX = 0.2
"""Features move with the sun by so much from equinox to solstice, but by no more than the cell's pairs scatter."""
BIAS_PX, BIAS_FRACTION = 0.03, 0.2
"""Matches lean towards whole pixels and towards zero, alike in all pairs: by so much, or this part of their noise."""
SEASON_YEARS = 0.024
"""Amplitude of the yearly wave of the position, as the time in which the ice moves that far: 15 % of the speed."""
UNSTEADY_FRACTION = 0.1
"""A pair differs from the mean by this fraction of the speed, unless the cell shows more."""
MEMORY_YEARS = 0.1
"""A change of speed lasts about so long."""
_OWN_CHANGE_SHARE = 0.25
"""Share of the variance of such changes that counts as the pair's own, so that no single pair decides a period.
It shapes the weights, and is no part of the error."""
ACROSS_FRACTION = 0.25
"""Ice keeps its direction: across the flow it varies by this fraction of what it does along."""
WILD_PRIOR, WILD_PX, WILD_PX_PER_YEAR = 0.05, 2.0, 10.0
"""Share of wild matches, and how far they scatter beyond the displacement of the ice."""
HIDDEN_PX_PER_YEAR = 3.0
"""Typical motion of ice that hides behind standing relief."""
_STUCK_SEPARATION = 2.0
"""Where the ice moves less than about twice the noise, a stuck match is as good as any, and counts as good."""
_PRIOR_PAIRS = 2.0
"""The priors of the stuck share and of the unsteady fraction weigh as much as so many pairs."""
_SCALE_PRIOR_PAIRS = 4.0
"""The stated errors weigh as much as so many pairs against a larger scatter."""
_MIN_GOOD_SHARE = 1 / 3
"""Among three or more vectors, fewer good ones are chance, as on open water."""
_ITERATIONS, _MAX_CG_STEPS, _CG_TOLERANCE = 3, 30, 1e-6

START_X, START_Y, START_VARIANCE, AROUND_X, AROUND_Y, AROUND_VARIANCE, STUCK_FACTOR, N_PRIOR = range(8)
"""Columns of a prior: the velocity by which pairs are classed at first, that of the neighbours alone (NaN where
unknown), and a factor on the prior of stuck matches."""
VX, VY, LOCAL_X, LOCAL_Y, COMMON_X, COMMON_Y, GOOD, STUCK, EXPOSURE, MONTHS, IS_RANDOM, N_RESULT = range(12)
"""Columns of a result: the velocity, its errors that neighbours can reduce and that they share, the numbers of good
and stuck pairs, the mean prior that the good ones are stuck, their months, and 1 where the vectors are chance."""


class _Cell(NamedTuple):
    """Work space: the first n entries of each array belong to the n valid pairs of a cell."""

    pair: Any
    shift: Any
    """Displacement [m]."""
    noise: Any
    """Variance of the displacement that is stated, registration included [m2]."""
    stuck_prior: Any
    good: Any
    stuck: Any
    """Probabilities of the classes."""
    precision: Any
    """1 / the variance that a pair shares with no other, times its robust weight."""
    weight: Any
    """The mean is the sum of these times the displacements [1/year]."""
    residual: Any
    direction: Any
    product: Any
    """The vectors of conjugate gradients."""
    images: Any
    """One entry for each image; all 0 between uses."""
    positions: Any
    """One entry for each image, and one for the end of the period."""


class _Model(NamedTuple):
    """The variances of a cell [m2], and its unsteady fraction."""

    image: float
    sun: float
    season: float
    unsteady: float
    walk: float
    """The growth of the position's variance through changes of speed [m2/year]."""
    beyond: float
    """The square of the speed, which scales `Pairs.beyond`."""


def fit_cells(vectors: Any, variances: Any, pairs: Pairs, prior: Any, pixel: float) -> tuple[Any, Any]:
    """Fit C cells to P pairs.

    Parameters
    ----------
    vectors : (C, P) complex64
        Velocities [meter/year], NaN where there is none.
    variances : (2, C, P) float32
        Of their components, without the parts that `pairs` lists and without the chip's smoothing.
    pairs : Pairs
    prior : (C, N_PRIOR) float64
    pixel : float
        Of the images [m].

    Returns
    -------
    result : (C, N_RESULT) float64
        NaN in cells without a vector.
    classes : (2, C, P) float32
        The probabilities that a vector is good, and that it is stuck.
    """
    n_cells, n_pairs = vectors.shape
    result, classes = np.full((n_cells, N_RESULT), np.nan), np.zeros((2, n_cells, n_pairs), np.float32)
    images = np.zeros((2, pairs.intervals.shape[1]))
    cell = _Cell._make((np.empty(n_pairs, np.int64), np.empty(n_pairs, complex), *np.empty((9, n_pairs)), *images))
    _fit_cells(vectors, variances, pairs, prior, float(pixel), cell, result, classes)
    return result, classes


@njit(**JIT)
def _fit_cells(
    vectors: Any, variances: Any, pairs: Pairs, prior: Any, pixel: float, cell: _Cell, result: Any, classes: Any
) -> None:
    for c in range(vectors.shape[0]):
        # 1. The valid pairs, and the sizes of the errors that they share.
        n, log_noise, local_share, total = 0, 0.0, 0.0, 0.0
        for p in range(vectors.shape[1]):
            local = (variances[0, c, p] + variances[1, c, p]) * pairs.years[p] ** 2
            noise = (local + pairs.registration[0, p] ** 2 + pairs.registration[1, p] ** 2) / 2
            if noise > 0 and math.isfinite(vectors[c, p].real + vectors[c, p].imag + noise):
                cell.pair[n], cell.shift[n], cell.noise[n] = p, vectors[c, p] * pairs.years[p], noise
                cell.stuck_prior[n] = pairs.stuck[p] * prior[c, STUCK_FACTOR]
                n, log_noise, total = n + 1, log_noise + math.log(noise) / noise, total + 1 / noise
                local_share += local / (2 * noise**2)
        if n == 0:
            continue
        typical = math.exp(log_noise / total)  # by precision: noisy pairs must not spoil the images of precise ones
        matching = typical * local_share / total  # without the offsets of whole images
        flow, doubt = complex(prior[c, START_X], prior[c, START_Y]), prior[c, START_VARIANCE]
        if not math.isfinite(doubt):
            flow, doubt = _find_median(cell, n, pairs)
        # 2. Classes and mean in turn. The neighbours have a say in the classes, but not in the cell's own mean.
        around, own, variance, stuck_ratio = complex(prior[c, AROUND_X], prior[c, AROUND_Y]), flow, doubt, 1.0
        model = _Model(0.0, 0.0, 0.0, 0.0, 0.0, 0.0)
        for _ in range(_ITERATIONS):
            sun, season = min(matching, (SUN_PX * pixel) ** 2), SEASON_YEARS**2 * _square(flow)
            unsteady = _measure_unsteadiness(cell, n, pairs, flow, doubt)
            walk = unsteady**2 * _square(flow) * MEMORY_YEARS
            model = _Model(IMAGE_SHARE * typical / 2, sun, season, unsteady, walk, _square(flow))
            stuck_ratio = _classify(cell, n, pairs, model, flow, doubt, stuck_ratio, pixel)
            own, variance = _solve(cell, n, pairs, model)
            flow, doubt = own, variance
            if math.isfinite(prior[c, AROUND_VARIANCE]):
                # The prior has heavy tails, so precise pairs can contradict the neighbours.
                spread = prior[c, AROUND_VARIANCE] + _square(own - around) / 8
                doubt = 1 / (1 / variance + 1 / spread)
                flow = doubt * (own * (1 / variance) + around * (1 / spread))
        # 3. The results.
        result[c, VX], result[c, VY] = own.real, own.imag
        bias = min(BIAS_PX * pixel, BIAS_FRACTION * math.sqrt(matching)) * cell.weight[:n].sum()
        _split_errors(cell, n, pairs, model, own, variance, variances, c, result)
        for k in (COMMON_X, COMMON_Y):
            result[c, k] = math.sqrt(result[c, k] ** 2 + bias**2)
        _count_classes(cell, n, pairs, c, result, classes)
        result[c, IS_RANDOM] = _is_random(cell, n, pairs, own, pixel)


@njit(**JIT)
def _square(vector: complex) -> float:
    return vector.real**2 + vector.imag**2


@njit(**JIT)
def _find_median(cell: _Cell, n: int, pairs: Pairs) -> tuple[complex, float]:
    """Return the median velocity, and roughly its variance."""
    for k in range(n):
        years = pairs.years[cell.pair[k]]
        cell.residual[k], cell.direction[k] = cell.shift[k].real / years, cell.shift[k].imag / years
        cell.product[k] = cell.noise[k] / years**2
    median = complex(median_of_copy(cell.residual, n), median_of_copy(cell.direction, n))
    return median, 2 * median_of_copy(cell.product, n) / n


@njit(**JIT)
def _measure_unsteadiness(cell: _Cell, n: int, pairs: Pairs, flow: complex, doubt: float) -> float:
    """Return the fraction of the speed by which the pairs vary, so that a surge does not count as wild.

    A change of speed lies along the flow, and shows in two pairs that follow each other.
    """
    speed, total, before, count = math.sqrt(_square(flow)), 0.0, 0.0, 0
    if speed == 0:
        return UNSTEADY_FRACTION
    for k in range(n):
        years = pairs.years[cell.pair[k]]
        turned, sigma = cell.shift[k] * flow.conjugate() * (1 / (speed * years)), math.sqrt(cell.noise[k]) / years
        change = turned.real - speed
        # A long pair that is too slow may be stuck.
        if abs(turned.imag) < 2 * sigma + ACROSS_FRACTION * turned.real and (years < SHORT_YEARS or change > 0):
            change = math.copysign(max(abs(change) - 2 * math.sqrt(sigma**2 + doubt), 0.0), change)
            total += min(change**2, before**2) if change * before > 0 else 0.0
            before, count = change, count + 1
    return max(UNSTEADY_FRACTION, math.sqrt(total / (count + _PRIOR_PAIRS)) / speed)


@njit(**JIT)
def _classify(
    cell: _Cell, n: int, pairs: Pairs, model: _Model, flow: complex, doubt: float, stuck_ratio: float, pixel: float
) -> float:
    """Set the classes and precisions of the pairs; return how many are stuck, over the number that the prior expects.

    Good and stuck matches follow Student's t with 4 degrees of freedom.
    """
    speed, n_stuck, n_expected = math.sqrt(_square(flow)), _PRIOR_PAIRS, _PRIOR_PAIRS
    heading = flow.conjugate() * (1 / speed) if speed > 0 else complex(1.0, 0.0)
    # Short pairs that are too noisy to show hidden flow never overrule precise long ones.
    blur = max(doubt - (HIDDEN_PX_PER_YEAR * pixel) ** 2, 0.0)
    for k in range(n):
        p = cell.pair[k]
        years, motion = pairs.years[p], speed * pairs.years[p]
        own = max(cell.noise[k] - 2 * model.image, MIN_PAIR_SHARE * cell.noise[k])
        noise, unsteady = own + 2 * model.image + model.sun * pairs.sun[p] ** 2, (model.unsteady * motion) ** 2
        varying = unsteady + model.season * (pairs.season[0, p] ** 2 + pairs.season[1, p] ** 2)
        along, across = noise + doubt * years**2 + varying, noise + doubt * years**2 + ACROSS_FRACTION**2 * varying
        miss = cell.shift[k] * heading - motion
        misfit = 1 + (miss.real**2 / along + miss.imag**2 / across) / 4
        share = min(cell.stuck_prior[k] * stuck_ratio, 0.98)
        share *= 1 - math.exp(-(motion**2) / (2 * _STUCK_SEPARATION * noise + blur * years**2))
        good = (1 - share) / (misfit**3 * 2 * math.sqrt(along * across))
        stuck = share / ((1 + _square(cell.shift[k]) / (4 * noise)) ** 3 * 2 * noise)
        wild = WILD_PRIOR / (((WILD_PX + WILD_PX_PER_YEAR * years) * pixel + motion) ** 2 + 25 * along)
        cell.good[k], cell.stuck[k] = good / (good + stuck + wild), stuck / (good + stuck + wild)
        own += _OWN_CHANGE_SHARE * unsteady * pairs.unsteady[p]
        cell.precision[k] = max(cell.good[k] * min(1.5 / misfit, 1.0), 1e-12) / own
        n_stuck += cell.stuck[k]
        n_expected += cell.stuck_prior[k] * (cell.good[k] + cell.stuck[k])
    return n_stuck / n_expected


@njit(**JIT)
def _solve(cell: _Cell, n: int, pairs: Pairs, model: _Model) -> tuple[complex, float]:
    """Set the weights of the pairs, and return their mean and its variance.

    The weights solve covariance @ weights = baselines. The mean is unbiased even if that has not converged.
    """
    size = 0.0
    for k in range(n):
        cell.weight[k], cell.residual[k] = 0.0, pairs.years[cell.pair[k]]
        cell.direction[k] = cell.precision[k] * cell.residual[k]
        size += cell.direction[k] * cell.residual[k]
    limit = _CG_TOLERANCE * size
    for _ in range(_MAX_CG_STEPS):
        step, new_size = size / _multiply(cell, n, pairs, model), 0.0
        for k in range(n):
            cell.weight[k] += step * cell.direction[k]
            cell.residual[k] -= step * cell.product[k]
            new_size += cell.precision[k] * cell.residual[k] ** 2
        if new_size < limit:
            break
        for k in range(n):
            cell.direction[k] = cell.precision[k] * cell.residual[k] + new_size / size * cell.direction[k]
        size = new_size
    precision, mean = 0.0, complex(0.0, 0.0)
    for k in range(n):
        precision += cell.weight[k] * pairs.years[cell.pair[k]]
    for k in range(n):
        cell.weight[k] /= precision
        mean += cell.weight[k] * cell.shift[k]
    return mean, 1 / precision


@njit(**JIT)
def _multiply(cell: _Cell, n: int, pairs: Pairs, model: _Model) -> float:
    """Set `product` to the covariance of the pairs times `direction`; return the scalar product of the two."""
    sun = cosine = sine = before = after = total = 0.0
    mean_change = _walk(cell, n, pairs, cell.direction)[0]
    for k in range(n):
        p, value = cell.pair[k], cell.direction[k]
        sun, cosine, sine = (
            sun + value * pairs.sun[p],
            cosine + value * pairs.season[0, p],
            sine + value * pairs.season[1, p],
        )
        before, after = before + value * pairs.beyond[0, p], after + value * pairs.beyond[1, p]
    for k in range(n):
        p = cell.pair[k]
        cell.product[k] = (
            cell.direction[k] / cell.precision[k]
            + model.image * (cell.images[pairs.image2[p]] - cell.images[pairs.image1[p]])
            + model.walk * (cell.positions[pairs.image2[p]] - cell.positions[pairs.image1[p]])
            - model.walk * mean_change * pairs.years[p]
            + model.sun * sun * pairs.sun[p]
            + model.season * (cosine * pairs.season[0, p] + sine * pairs.season[1, p])
            + model.beyond * (before * pairs.beyond[0, p] + after * pairs.beyond[1, p])
        )
    for group in range(pairs.shared.shape[0]):
        shared = _sum_over_pairs(cell.direction, cell.pair, n, pairs.shared, group)
        for k in range(n):
            cell.product[k] += shared * pairs.shared[group, cell.pair[k]]
    for k in range(n):
        cell.images[pairs.image1[cell.pair[k]]] = cell.images[pairs.image2[cell.pair[k]]] = 0.0
        total += cell.direction[k] * cell.product[k]
    return total


@njit(**JIT)
def _walk(cell: _Cell, n: int, pairs: Pairs, weights: Any) -> tuple[float, float]:
    """Sum the weights of the pairs at their `images`, and set `positions` to their covariance with the mean's error.

    That error arises from a random walk of the position, on the days that the weights cover more or less than the
    mean of the period does. Returns the mean velocity of `positions` in the period, and the variance of the error.
    """
    total = cover = position = mean = variance = 0.0
    for k in range(n):
        p = cell.pair[k]
        cell.images[pairs.image2[p]] += weights[k]
        cell.images[pairs.image1[p]] -= weights[k]
        total += weights[k] * pairs.years[p]
    for image in range(pairs.intervals.shape[1]):
        years, share = pairs.intervals[0, image], pairs.intervals[1, image]
        if years > 0:
            excess = cover - total * share / years
            position, mean, variance = position + excess * years, mean + excess * share, variance + excess**2 * years
        cell.positions[image] = position
        cover -= cell.images[image]
    return mean, variance


@njit(**JIT)
def _sum_over_pairs(weights: Any, pair: Any, n: int, table: Any, row: int) -> float:
    total = 0.0
    for k in range(n):
        total += weights[k] * table[row, pair[k]]
    return total


@njit(**JIT)
def _propagate(cell: _Cell, n: int, pairs: Pairs, row: int) -> float:
    """Return the variance from a row of `registration`, as an error of pairs or of images, whichever is larger."""
    of_pairs = of_images = 0.0
    for k in range(n):
        p = cell.pair[k]
        error = cell.weight[k] * pairs.registration[row, p]
        of_pairs += error**2
        cell.images[pairs.image2[p]] += error
        cell.images[pairs.image1[p]] -= error
    for k in range(n):
        for image in (pairs.image1[cell.pair[k]], pairs.image2[cell.pair[k]]):
            of_images += cell.images[image] ** 2 / 2
            cell.images[image] = 0.0
    return max(of_pairs, of_images)


@njit(**JIT)
def _split_errors(
    cell: _Cell, n: int, pairs: Pairs, model: _Model, mean: complex, variance: float, stated: Any, c: int, result: Any
) -> None:
    """Split the variance of the mean into what is local and what neighbours share, for each component."""
    sun = stated_x = stated_y = scatter = n_good = shared = own_change = 0.0
    speed, unsteady = math.sqrt(_square(mean)), model.walk * _walk(cell, n, pairs, cell.weight)[1]
    clear(cell.images, len(cell.images))
    for k in range(n):
        p, weight = cell.pair[k], cell.weight[k]
        varying, part = (model.unsteady * speed * pairs.years[p]) ** 2, (weight * pairs.years[p]) ** 2
        sun += weight * pairs.sun[p]
        own_change += weight**2 * _OWN_CHANGE_SHARE * varying * pairs.unsteady[p]
        stated_x, stated_y = stated_x + part * stated[0, c, p], stated_y + part * stated[1, c, p]
        expected = cell.noise[k] + varying + model.sun * pairs.sun[p] ** 2
        scatter += cell.good[k] * min(_square(cell.shift[k] - mean * pairs.years[p]) / (2 * expected), 6.0)
        n_good += cell.good[k]
    for row in range(2):
        unsteady += model.season * _sum_over_pairs(cell.weight, cell.pair, n, pairs.season, row) ** 2
        unsteady += model.beyond * _sum_over_pairs(cell.weight, cell.pair, n, pairs.beyond, row) ** 2
    for group in range(pairs.shared.shape[0]):
        shared += _sum_over_pairs(cell.weight, cell.pair, n, pairs.shared, group) ** 2
    sun, offset_x, offset_y = model.sun * sun**2, _propagate(cell, n, pairs, 0), _propagate(cell, n, pairs, 1)
    # What is left of the variance is local. It grows where the good pairs scatter more than they state.
    local = max(variance - sun - unsteady - own_change - shared - (offset_x + offset_y) / 2, (stated_x + stated_y) / 2)
    local *= max(1.0, (scatter + _SCALE_PRIOR_PAIRS) / (max(n_good - 1, 0.0) + _SCALE_PRIOR_PAIRS))
    local_x = stated_x / (stated_x + stated_y) if stated_x + stated_y > 0 else 0.5
    # Half of the drift follows the slope of the cell, and half the sun alone. Changes of speed lie along the flow.
    east = mean.real**2 / speed**2 if speed > 0 else 0.5
    result[c, LOCAL_X] = math.sqrt(2 * local * local_x + sun / 2)
    result[c, LOCAL_Y] = math.sqrt(2 * local * (1 - local_x) + sun / 2)
    result[c, COMMON_X] = math.sqrt(offset_x + shared + sun / 2 + unsteady * max(east, ACROSS_FRACTION**2))
    result[c, COMMON_Y] = math.sqrt(offset_y + shared + sun / 2 + unsteady * max(1 - east, ACROSS_FRACTION**2))


@njit(**JIT)
def _count_classes(cell: _Cell, n: int, pairs: Pairs, c: int, result: Any, classes: Any) -> None:
    """Store the classes of the pairs, and their counts."""
    n_good = n_stuck = months = 0
    exposure = 0.0
    for k in range(n):
        p, is_good = cell.pair[k], cell.good[k] > 0.5
        classes[0, c, p], classes[1, c, p] = cell.good[k], cell.stuck[k]
        n_good, n_stuck = n_good + is_good, n_stuck + (cell.stuck[k] > 0.5)
        months |= pairs.months[p] if is_good else 0
        exposure += cell.weight[k] * pairs.years[p] * cell.stuck_prior[k]
    result[c, GOOD], result[c, STUCK], result[c, MONTHS] = n_good, n_stuck, months
    result[c, EXPOSURE] = min(max(exposure, 0.0), 1.0)


@njit(**JIT)
def _is_random(cell: _Cell, n: int, pairs: Pairs, mean: complex, pixel: float) -> bool:
    """Test whether most vectors are wild, or point away from the flow by more than their errors and a pixel."""
    speed = math.sqrt(_square(mean))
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
