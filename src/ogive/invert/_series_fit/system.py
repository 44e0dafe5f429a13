"""The posterior of one component of a cell, for given weights and variances.

Each equation of the model adds its precision times the outer product of its coefficients to the precision matrix H.
Only pairs have measured values, so only they add to the right-hand side b. The posterior mean is H^-1 b, and the
posterior covariance is H^-1.

Vectors are stored as the columns of a "panel": a matrix (unknowns, `TILE`), flattened row by row. So the entry of
unknown k in column c is at k * TILE + c.
"""

from typing import NamedTuple

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core._jit.simd import EIGHT, add_to, load, total
from .._numerics.skyline import TILE, Skyline, allocate, colour, factorise, invert, locate, make_aligned, whiten
from .._numerics.structs import JIT, Float, Integers
from .model import N_SHAPES, Cell, Pair, State


class Posterior(NamedTuple):
    """The posterior of the unknowns of one component."""

    factor: Skyline
    """The Cholesky factor of the precision matrix."""
    panel: Float
    """A flattened matrix (unknowns, 8). Column 0 is the posterior mean; the others are random draws of its error."""
    axis: complex
    """The direction of the component, as a unit vector."""


@njit(**JIT)
def solve(cell: Cell, component: int, axis: complex) -> Posterior:
    """Return the posterior of the motion along `axis`, with the variances of `component`."""
    matrix = allocate(_find_skyline(cell))
    panel = make_aligned(matrix.top.size * TILE * TILE)
    _add_pairs(cell, component, axis, matrix, panel)
    for term in cell.terms:
        _add_outer_product(matrix.values, matrix.base, term.unknowns, term.coefficients, 1 / term.variance[component])
    _add_images(cell, component, matrix)
    factorise(matrix)
    whiten(matrix, panel)
    # `colour` completes the solution in the first column, and gives the noise in the others the posterior covariance.
    _fill_random_signs(panel)
    colour(matrix, panel)
    return Posterior(matrix, panel, axis)


@njit(**JIT)
def update_residuals(cell: Cell, component: int, posterior: Posterior) -> None:
    """Compute the residual and the posterior variance of every equation of the model.

    Changes: `residual` and `posterior_variance` of pairs, images and terms, and `position` of the images.
    The Cholesky factor in `posterior` is overwritten by entries of the covariance, and cannot be used again.
    """
    invert(posterior.factor)
    covariance = posterior.factor
    for term in cell.terms:
        term.residual[component] = _sum_means(posterior.panel, term.unknowns, term.coefficients)
        variance = _sum_covariances(covariance.values, covariance.base, term.unknowns, term.coefficients)
        term.posterior_variance[component] = variance
    _update_images(cell, component, covariance, posterior.panel)
    _update_pairs(cell, component, covariance, posterior.panel, posterior.axis)


@njit(**JIT, forceinline=True)
def _project(pair: Pair, state: State, axis: complex) -> float:
    """Return the displacement of a pair along an axis, minus that of steady flow at the initial velocity."""
    return ((pair.displacement - state.initial_velocity * pair.days) * axis.conjugate()).real


@njit(**JIT)
def _add_pairs(cell: Cell, component: int, axis: complex, matrix: Skyline, right_side: Float) -> None:
    """Add the equations of the pairs that are in the fit to the matrix and to the right-hand side."""
    for pair in cell.pairs:
        if pair.weight > 0.0:
            first = cell.images[pair.first].unknown
            second = cell.images[pair.second].unknown
            precision = pair.weight / pair.variance[component]
            matrix.values[locate(matrix.base, first, first)] += precision
            matrix.values[locate(matrix.base, second, second)] += precision
            matrix.values[locate(matrix.base, first, second)] -= precision
            weighted = precision * _project(pair, cell.state[0], axis)
            right_side[first * TILE] -= weighted
            right_side[second * TILE] += weighted


@njit(**JIT)
def _add_images(cell: Cell, component: int, matrix: Skyline) -> None:
    """Add the equations of the images to the precision matrix. The basis functions are handled eight at a time."""
    first_shape = cell.layout.first_shape
    for i in range(cell.images.size):
        image = cell.images[i]
        precision = 1 / image.variance[component]
        _add_outer_product(matrix.values, matrix.base, image.unknowns, image.coefficients, precision)
        for first in range(0, N_SHAPES, TILE):
            weighted_shapes = precision * load(cell.shapes, i * N_SHAPES + first, EIGHT)
            columns = matrix.base[(first_shape + first) // TILE]
            for k in range(image.unknowns.size):
                add_to(matrix.values, columns + image.unknowns[k] * TILE, image.coefficients[k] * weighted_shapes)
            for shape in range(first + TILE):
                add_to(matrix.values, columns + (first_shape + shape) * TILE, cell.shapes[i, shape] * weighted_shapes)


@njit(**JIT, forceinline=True)
def _add_outer_product(
    values: Float, base: Integers, unknowns: Integers, coefficients: Float, precision: float
) -> None:
    """Add one equation to a matrix, which is given by the `values` and the `base` of its `Skyline`."""
    for a in range(unknowns.size):
        for b in range(a + 1):
            values[locate(base, unknowns[a], unknowns[b])] += precision * coefficients[a] * coefficients[b]


@njit(**JIT)
def _fill_random_signs(panel: Float) -> None:
    """Fill all columns but the first with -1 and 1. They are bits of Park and Miller's generator, with a fixed seed."""
    seed = 1
    for row in range(0, panel.size, TILE):
        seed = seed * 48271 % 2147483647
        for column in range(1, TILE):
            bit = (seed >> (column + 8)) & 1
            panel[row + column] = 2.0 * bit - 1.0


@njit(**JIT)
def _find_skyline(cell: Cell) -> Integers:
    """Return the sparsity profile of the precision matrix: the first stored tile in each block of eight columns.

    Only pairs in the fit count, so stuck ones cost no time.
    """
    top: Integers = make_full((cell.layout.first_shape + N_SHAPES) // TILE, 0)
    for panel in range(cell.layout.first_shape // TILE):
        top[panel] = panel
    for pair in cell.pairs:
        if pair.weight > 0.0:
            first = cell.images[pair.first].unknown
            second = cell.images[pair.second].unknown
            panel = max(first, second) // TILE
            top[panel] = min(top[panel], min(first, second) // TILE)
    for image in cell.images:
        _raise_skyline(top, image.unknowns)
    for term in cell.terms:
        _raise_skyline(top, term.unknowns)
    return top


@njit(**JIT, forceinline=True)
def _raise_skyline(top: Integers, unknowns: Integers) -> None:
    """Extend the sparsity profile `top` so that the entries between all unknowns of one equation are stored."""
    lowest = unknowns[0]
    for k in range(1, unknowns.size):
        lowest = min(lowest, unknowns[k])
    for k in range(unknowns.size):
        panel = unknowns[k] // TILE
        top[panel] = min(top[panel], lowest // TILE)


@njit(**JIT, forceinline=True)
def _sum_means(panel: Float, unknowns: Integers, coefficients: Float) -> float:
    """Return the posterior mean of a weighted sum of unknowns."""
    mean = 0.0
    for k in range(unknowns.size):
        mean += coefficients[k] * panel[unknowns[k] * TILE]
    return mean


@njit(**JIT, forceinline=True)
def _sum_covariances(values: Float, base: Integers, unknowns: Integers, coefficients: Float) -> float:
    """Return the posterior variance of a weighted sum of unknowns, from the `Skyline` of their covariance."""
    variance = 0.0
    for a in range(unknowns.size):
        for b in range(a + 1):
            count = 1.0 if a == b else 2.0
            variance += count * coefficients[a] * coefficients[b] * values[locate(base, unknowns[a], unknowns[b])]
    return variance


@njit(**JIT)
def _update_images(cell: Cell, component: int, covariance: Skyline, panel: Float) -> None:
    """Set `position`, `residual` and `posterior_variance` of the images."""
    first_shape = cell.layout.first_shape
    for i in range(cell.images.size):
        image = cell.images[i]
        mean = _sum_means(panel, image.unknowns, image.coefficients)
        for shape in range(N_SHAPES):
            mean += cell.shapes[i, shape] * panel[(first_shape + shape) * TILE]

        # The shapes add their covariances with the other unknowns and with each other, eight columns at a time.
        variance = _sum_covariances(covariance.values, covariance.base, image.unknowns, image.coefficients)
        for first in range(0, N_SHAPES, TILE):
            shapes = load(cell.shapes, i * N_SHAPES + first, EIGHT)
            columns = covariance.base[(first_shape + first) // TILE]
            sums = 0.0 * shapes
            for k in range(image.unknowns.size):
                row = load(covariance.values, columns + image.unknowns[k] * TILE, EIGHT)
                sums += 2.0 * image.coefficients[k] * row
            for shape in range(first + TILE):
                count = 2.0 if shape < first else 1.0  # a tile on the diagonal holds both of its halves
                row = load(covariance.values, columns + (first_shape + shape) * TILE, EIGHT)
                sums += count * cell.shapes[i, shape] * row
            variance += total(sums * shapes)

        image.position[component] = panel[image.unknown * TILE]
        image.residual[component] = -mean
        image.posterior_variance[component] = variance


@njit(**JIT)
def _update_pairs(cell: Cell, component: int, covariance: Skyline, panel: Float, axis: complex) -> None:
    """Set `residual` and `posterior_variance` of all pairs, also of those that are not in the fit."""
    values = covariance.values
    base = covariance.base
    for pair in cell.pairs:
        first = cell.images[pair.first].unknown
        second = cell.images[pair.second].unknown
        fitted = panel[second * TILE] - panel[first * TILE]
        pair.residual[component] = _project(pair, cell.state[0], axis) - fitted
        if min(first, second) // TILE >= covariance.top[max(first, second) // TILE]:
            variance = values[locate(base, first, first)] + values[locate(base, second, second)]
            variance -= 2 * values[locate(base, first, second)]
        else:
            # The covariance is not known above the skyline. The random draws are precise enough to judge a pair.
            variance = 0.0
            for draw in range(1, TILE):
                variance += (panel[second * TILE + draw] - panel[first * TILE + draw]) ** 2 / (TILE - 1)
        pair.posterior_variance[component] = max(variance, 0.0)
