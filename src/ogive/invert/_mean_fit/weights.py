"""The mean of a cell's pairs by generalised least squares.

Pairs with a common image share its local error, pairs of the same days share a change of speed, and all share the drift
of the shading and the season. So every day of the period counts alike, however often it was seen. Conjugate gradients
give the weights, at a cost that grows only with the number of pairs. The plain model writes the covariance out.
"""

from typing import NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import clear
from ...core._jit.simd import WIDTH, double, load, round_to_vectors, store
from .._numerics.structs import JIT
from .model import Cell, Estimate, Float, Model, Scratch
from .pairs import Pairs

_MAX_CG_STEPS = 30
"""Conjugate gradients stop after this many steps."""
_CG_TOLERANCE = 1e-6
"""Conjugate gradients have converged once the squared norm of their residual has fallen by this factor."""
_SUN, _COSINE, _SINE, _BEFORE, _AFTER, _OTHERS = range(6)
"""The columns of `tabulate_errors`. The errors from `_OTHERS` on each have a variance of 1."""


class Walk(NamedTuple):
    """The effect of a random walk of the position, of variance 1 per year, on a weighted sum of pairs."""

    variance: float
    """The variance of the sum's error, which is its difference from what the mean velocity of the period explains."""
    mean_velocity: float
    """The covariance of that error with the walk's mean velocity in the period."""


def tabulate_errors(pairs: Pairs) -> Float:
    """Return what each shared error adds to each pair, (pairs, errors), filled up with zeros to whole vectors."""
    errors = [pairs.sun, pairs.season_cosine, pairs.season_sine, pairs.before, pairs.after]
    errors += [*pairs.shared, *pairs.patterns]
    table = np.zeros((len(pairs.years), round_to_vectors(len(errors))))
    table[:, : len(errors)] = np.transpose(errors)
    return table


@njit(**JIT)
def solve_weights(cell: Cell, n: int, pairs: Pairs, model: Model, scratch: Scratch) -> Estimate:
    """Set the cell's `weight`, and return the weighted mean of its pairs.

    The weights solve covariance @ weights = travel times, with `precision` as the preconditioner. They are then
    scaled, so the mean is unbiased even if the solution has not converged.
    """
    for k in range(n):
        for row in range(_OTHERS + len(pairs.shared) + len(pairs.patterns)):
            scratch.errors_of_cell[row, k] = scratch.errors_by_pair[cell.pair[k], row]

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
    for k in range(n):
        first = pairs.image1[cell.pair[k]]
        second = pairs.image2[cell.pair[k]]
        product[k] = (
            direction[k] / cell.precision[k]
            + model.image_variance * (scratch.image_sums[second] - scratch.image_sums[first])
            + model.walk_variance * (scratch.walk_positions[second] - scratch.walk_positions[first])
            - model.walk_variance * walk.mean_velocity * cell.travel[k]
        )
    _add_shared_errors(cell, n, _OTHERS + len(pairs.shared) + len(pairs.patterns), model, scratch)

    scalar_product = 0.0
    for k in range(n):
        scalar_product += direction[k] * product[k]
    return scalar_product


@njit(**JIT)
def _add_shared_errors(cell: Cell, n: int, n_errors: int, model: Model, scratch: Scratch) -> None:
    """Add the terms of the errors in `tabulate_errors` to `scratch.cg_product`."""
    # All projections at once, a lane for each. Every sum keeps the order of the pairs, on any processor.
    on = scratch.projections
    for first in range(0, len(on), WIDTH):
        sums = double(0)
        for k in range(n):
            sums += scratch.cg_direction[k] * load(scratch.errors_by_pair, cell.pair[k] * len(on) + first)
        store(on, first, sums)

    errors = scratch.errors_of_cell
    product = scratch.cg_product
    on_sun, on_cosine, on_sine, on_before, on_after = on[:_OTHERS]
    for k in range(n):
        product[k] += model.sun_variance * on_sun * errors[_SUN, k]
        product[k] += model.season_variance * (on_cosine * errors[_COSINE, k] + on_sine * errors[_SINE, k])
        product[k] += model.outside_variance * (on_before * errors[_BEFORE, k] + on_after * errors[_AFTER, k])
    for row in range(_OTHERS, n_errors):
        pattern = errors[row]
        on_pattern = on[row]
        for k in range(n):
            product[k] += on_pattern * pattern[k]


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
