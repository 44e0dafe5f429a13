"""The mean of a cell's pairs by generalised least squares.

Pairs with a common image share its local error, pairs of the same days share a change of speed, and all share the drift
of the shading and the season. So every day of the period counts alike, however often it was seen. Conjugate gradients
give the weights, at a cost that grows only with the number of pairs. The plain model writes the covariance out.
"""

from typing import NamedTuple

from ...core._jit.cache import njit
from ...core._jit.median import clear
from .._numerics.structs import JIT
from .model import Cell, Estimate, Float, Model, Scratch
from .pairs import Pairs

_MAX_CG_STEPS = 30
"""Conjugate gradients stop after this many steps."""
_CG_TOLERANCE = 1e-6
"""Conjugate gradients have converged once the squared norm of their residual has fallen by this factor."""


class Walk(NamedTuple):
    """The effect of a random walk of the position, of variance 1 per year, on a weighted sum of pairs."""

    variance: float
    """The variance of the sum's error, which is its difference from what the mean velocity of the period explains."""
    mean_velocity: float
    """The covariance of that error with the walk's mean velocity in the period."""


@njit(**JIT)
def solve_weights(cell: Cell, n: int, pairs: Pairs, model: Model, scratch: Scratch) -> Estimate:
    """Set the cell's `weight`, and return the weighted mean of its pairs.

    The weights solve covariance @ weights = travel times, with `precision` as the preconditioner. They are then
    scaled, so the mean is unbiased even if the solution has not converged.
    """
    residual = scratch.cg_residual
    direction = scratch.cg_direction
    squared_norm = 0.0
    for k in range(n):
        cell.weight[k] = 0.0
        residual[k] = cell.travel[k]
        direction[k] = cell.precision[k] * residual[k]
        squared_norm += direction[k] * residual[k]
    converged_norm = _CG_TOLERANCE * squared_norm

    for _ in range(_MAX_CG_STEPS):
        curvature = _multiply_covariance(cell, n, pairs, model, scratch)
        step = squared_norm / curvature
        new_squared_norm = 0.0
        for k in range(n):
            cell.weight[k] += step * direction[k]
            residual[k] -= step * scratch.cg_product[k]
            new_squared_norm += cell.precision[k] * residual[k] ** 2
        if new_squared_norm < converged_norm:
            break
        for k in range(n):
            direction[k] = cell.precision[k] * residual[k] + new_squared_norm / squared_norm * direction[k]
        squared_norm = new_squared_norm

    mean_precision = 0.0
    for k in range(n):
        mean_precision += cell.weight[k] * cell.travel[k]
    mean = complex(0.0, 0.0)
    for k in range(n):
        cell.weight[k] /= mean_precision
        mean += cell.weight[k] * cell.displacement[k]
    return Estimate(mean, 1 / mean_precision)


@njit(**JIT)
def _multiply_covariance(cell: Cell, n: int, pairs: Pairs, model: Model, scratch: Scratch) -> float:
    """Set `scratch.cg_product` to the covariance of the pairs times `cg_direction`; return their scalar product.

    An error that adds the pattern u to the pairs has the covariance variance * u u'. So its term of the product is u,
    times the variance, times the projection of the direction on u.
    """
    direction = scratch.cg_direction
    product = scratch.cg_product
    walk = propagate_walk(cell, n, pairs, direction, scratch)
    # These are five calls of `project`, in one loop for speed.
    on_sun = 0.0
    on_cosine = 0.0
    on_sine = 0.0
    on_before = 0.0
    on_after = 0.0
    for k in range(n):
        p = cell.pair[k]
        on_sun += direction[k] * pairs.sun[p]
        on_cosine += direction[k] * pairs.season_cosine[p]
        on_sine += direction[k] * pairs.season_sine[p]
        on_before += direction[k] * pairs.before[p]
        on_after += direction[k] * pairs.after[p]

    for k in range(n):
        p = cell.pair[k]
        first = pairs.image1[p]
        second = pairs.image2[p]
        product[k] = (
            direction[k] / cell.precision[k]
            + model.image_variance * (scratch.image_sums[second] - scratch.image_sums[first])
            + model.walk_variance * (scratch.walk_positions[second] - scratch.walk_positions[first])
            - model.walk_variance * walk.mean_velocity * cell.travel[k]
            + model.sun_variance * on_sun * pairs.sun[p]
            + model.season_variance * (on_cosine * pairs.season_cosine[p] + on_sine * pairs.season_sine[p])
            + model.outside_variance * (on_before * pairs.before[p] + on_after * pairs.after[p])
        )
    _add_patterns(cell, n, pairs.shared, scratch)
    _add_patterns(cell, n, pairs.patterns, scratch)

    scalar_product = 0.0
    for k in range(n):
        scalar_product += direction[k] * product[k]
    return scalar_product


@njit(**JIT)
def _add_patterns(cell: Cell, n: int, patterns: Float, scratch: Scratch) -> None:
    """Add to `scratch.cg_product` the terms of errors (errors, pairs) that each have a variance of 1."""
    for row in range(len(patterns)):
        pattern = patterns[row]
        on_pattern = project(cell, n, scratch.cg_direction, pattern)
        for k in range(n):
            scratch.cg_product[k] += on_pattern * pattern[cell.pair[k]]


@njit(**JIT)
def propagate_walk(cell: Cell, n: int, pairs: Pairs, weights: Float, scratch: Scratch) -> Walk:
    """Return the effect of changes of speed on the sum of the cell's displacements times these weights.

    The sum errs on the days that the weights cover more, or less, than the mean of the period does. Also sets
    `scratch.image_sums` to the weight of each image in the sum, and `scratch.walk_positions` to the covariance of the
    error with the position at each image.
    """
    clear(scratch.image_sums, len(scratch.image_sums))
    weighted_travel = 0.0
    for k in range(n):
        p = cell.pair[k]
        scratch.image_sums[pairs.image2[p]] += weights[k]
        scratch.image_sums[pairs.image1[p]] -= weights[k]
        weighted_travel += weights[k] * cell.travel[k]

    covering_weight = 0.0  # of the pairs that span the interval before the image
    position = 0.0
    mean_velocity = 0.0
    variance = 0.0
    for image in range(len(pairs.interval_years)):
        years = pairs.interval_years[image]
        share = pairs.interval_shares[image]
        if years > 0:
            excess_weight = covering_weight - weighted_travel * share / years
            position += excess_weight * years
            mean_velocity += excess_weight * share
            variance += excess_weight**2 * years
        scratch.walk_positions[image] = position
        covering_weight -= scratch.image_sums[image]
    return Walk(variance=variance, mean_velocity=mean_velocity)


@njit(**JIT)
def project(cell: Cell, n: int, weights: Float, pattern: Float) -> float:
    """Return the dot product of `weights` (n,), one for each of the cell's pairs, with a `pattern` over all pairs."""
    total = 0.0
    for k in range(n):
        total += weights[k] * pattern[cell.pair[k]]
    return total


@njit(**JIT)
def measure_path_years(cell: Cell, n: int) -> float:
    """Return half the travel time of the cell's pairs, averaged with their weights in its mean [years]."""
    total = 0.0
    for k in range(n):
        total += cell.weight[k] * cell.travel[k] ** 2 / 2
    return total
