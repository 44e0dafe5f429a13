"""The mean of a cell's pairs by generalised least squares, and the parts of its error.

Pairs with a common image share its local error, pairs of the same days share a change of speed, and all share the drift
of the shading and the season. So every day of the period counts alike, however often it was seen. Conjugate gradients
give the weights, at a cost that grows only with the number of pairs.
"""

import math
from typing import Any

from ...core._jit.cache import njit
from .._numerics.median import clear, square
from .._numerics.structs import JIT
from .model import (
    ACROSS_FRACTION,
    COMMON_X,
    COMMON_Y,
    LOCAL_X,
    LOCAL_Y,
    OWN_CHANGE_SHARE,
    UNSTEADY_FRACTION,
    Cell,
    Model,
)
from .pairs import Pairs

_SCALE_PRIOR_PAIRS = 4.0
"""The stated errors weigh as much as so many pairs against a larger scatter."""
_CLIPPED_FRACTION = 0.1
"""Robust weights cut the peak of a surge: this fraction of a variation beyond the usual one counts as error."""
_MAX_CG_STEPS, _CG_TOLERANCE = 30, 1e-6


@njit(**JIT)
def solve_weights(cell: Cell, n: int, pairs: Pairs, model: Model) -> tuple[complex, float]:
    """Set the weights of the pairs, and return their mean and its variance.

    The weights solve covariance @ weights = travel times. The mean is unbiased even if that has not converged.
    """
    size = 0.0
    for k in range(n):
        cell.weight[k], cell.residual[k] = 0.0, cell.travel[k]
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
        precision += cell.weight[k] * cell.travel[k]
    for k in range(n):
        cell.weight[k] /= precision
        mean += cell.weight[k] * cell.shift[k]
    return mean, 1 / precision


@njit(**JIT)
def _multiply(cell: Cell, n: int, pairs: Pairs, model: Model) -> float:
    """Set `product` to the covariance of the pairs times `direction`; return the scalar product of the two."""
    sun = cosine = sine = before = after = total = 0.0
    mean_change = _propagate_walk(cell, n, pairs, cell.direction)[0]
    for k in range(n):
        p, value = cell.pair[k], cell.direction[k]
        sun += value * pairs.sun[p]
        cosine, sine = cosine + value * pairs.season[0, p], sine + value * pairs.season[1, p]
        before, after = before + value * pairs.beyond[0, p], after + value * pairs.beyond[1, p]
    for k in range(n):
        p = cell.pair[k]
        cell.product[k] = (
            cell.direction[k] / cell.precision[k]
            + model.image * (cell.images[pairs.image2[p]] - cell.images[pairs.image1[p]])
            + model.walk * (cell.positions[pairs.image2[p]] - cell.positions[pairs.image1[p]])
            - model.walk * mean_change * cell.travel[k]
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
def _propagate_walk(cell: Cell, n: int, pairs: Pairs, weights: Any) -> tuple[float, float]:
    """Sum the weights of the pairs at their `images`, and set `positions` to their covariance with the mean's error.

    That error arises from a random walk of the position, on the days that the weights cover more or less than the
    mean of the period does. Returns the mean velocity of `positions` in the period, and the variance of the error.
    """
    total = cover = position = mean = variance = 0.0
    for k in range(n):
        p = cell.pair[k]
        cell.images[pairs.image2[p]] += weights[k]
        cell.images[pairs.image1[p]] -= weights[k]
        total += weights[k] * cell.travel[k]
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
    """Return the weighted sum of a row of a table (rows, P) over the pairs of a cell."""
    total = 0.0
    for k in range(n):
        total += weights[k] * table[row, pair[k]]
    return total


@njit(**JIT)
def _propagate_registration(cell: Cell, n: int, pairs: Pairs, row: int) -> float:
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
def split_errors(
    cell: Cell, n: int, pairs: Pairs, model: Model, mean: complex, variance: float, stated: Any, c: int, result: Any
) -> None:
    """Split the variance of the mean into what is local and what neighbours share, for each component."""
    sun = stated_x = stated_y = scatter = n_good = shared = own_change = bias = 0.0
    speed, unsteady = math.sqrt(square(mean)), model.walk * _propagate_walk(cell, n, pairs, cell.weight)[1]
    clear(cell.images, len(cell.images))
    for k in range(n):
        p, weight = cell.pair[k], cell.weight[k]
        varying, part = (model.unsteady * speed * cell.travel[k]) ** 2, (weight * pairs.years[p]) ** 2
        sun, bias = sun + weight * pairs.sun[p], bias + weight * model.bias
        own_change += weight**2 * OWN_CHANGE_SHARE * varying * pairs.unsteady[p]
        stated_x, stated_y = stated_x + part * stated[0, c, p], stated_y + part * stated[1, c, p]
        expected = cell.noise[k] + varying + model.sun * pairs.sun[p] ** 2
        scatter += cell.good[k] * min(square(cell.shift[k] - mean * cell.travel[k]) / (2 * expected), 6.0)
        n_good += cell.good[k]
    for row in range(2):
        unsteady += model.season * _sum_over_pairs(cell.weight, cell.pair, n, pairs.season, row) ** 2
        unsteady += model.beyond * _sum_over_pairs(cell.weight, cell.pair, n, pairs.beyond, row) ** 2
    for group in range(pairs.shared.shape[0]):
        shared += _sum_over_pairs(cell.weight, cell.pair, n, pairs.shared, group) ** 2
    sun, offset_x, offset_y = (
        model.sun * sun**2,
        _propagate_registration(cell, n, pairs, 0),
        _propagate_registration(cell, n, pairs, 1),
    )
    # What is left of the variance is local. It grows where the good pairs scatter more than they state.
    local = max(variance - sun - unsteady - own_change - shared - (offset_x + offset_y) / 2, (stated_x + stated_y) / 2)
    local *= max(1.0, (scatter + _SCALE_PRIOR_PAIRS) / (max(n_good - 1, 0.0) + _SCALE_PRIOR_PAIRS))
    local_x = stated_x / (stated_x + stated_y) if stated_x + stated_y > 0 else 0.5
    shared += bias**2
    unsteady += (_CLIPPED_FRACTION * (model.unsteady - UNSTEADY_FRACTION) * speed) ** 2
    # Half of the drift follows the slope of the cell, and half the sun alone. Changes of speed lie along the flow.
    east = mean.real**2 / speed**2 if speed > 0 else 0.5
    result[c, LOCAL_X] = math.sqrt(2 * local * local_x + sun / 2)
    result[c, LOCAL_Y] = math.sqrt(2 * local * (1 - local_x) + sun / 2)
    result[c, COMMON_X] = math.sqrt(offset_x + shared + sun / 2 + unsteady * max(east, ACROSS_FRACTION**2))
    result[c, COMMON_Y] = math.sqrt(offset_y + shared + sun / 2 + unsteady * max(1 - east, ACROSS_FRACTION**2))
