"""Least squares for what the sampled cells share: the offsets of the images, and the glacier's changes of speed.

In a pair, a cell shows the displacement `network @ offsets + its own unknowns @ basis`. The own unknowns are eliminated
cell by cell; `solve_offsets` of the plain model solves for all at once.
"""

from typing import NamedTuple

import numpy as np
from scipy import linalg, sparse

from .._priors import DEGREES_OF_FREEDOM
from .model import Complex, Fits, Float, Mask, Real

_RIDGE = 1e-13
"""This fraction is added to a diagonal, so that very precise pairs do not make a cell's unknowns singular."""
_MIN_PRECISION = 1e-9
"""The precision below which a pair counts as having no moving cell to show a change of speed [1/year^2]."""


class Classed(NamedTuple):
    """The vectors of the sampled cells, classified by a separate fit of each cell."""

    displacement: Complex
    """(cells, pairs): the measured displacement, with the offsets still in it [m]; NaN where there is no vector."""
    matching_variance: Float
    """(cells, pairs): the variance of the displacement, without that of the offsets [m2]."""
    p_good: Real
    """(cells, pairs): the posterior probability that the vector is good."""
    p_stuck: Real
    """(cells, pairs): the posterior probability that the vector is stuck at zero displacement."""
    motion: Complex
    """(cells, pairs): the displacement that the fit expects [m]."""
    fits: Fits
    """(cells,): the fit of each cell."""

    def select(self, is_chosen: Mask) -> "Classed":
        """Return some of the cells."""
        return Classed._make(field[is_chosen] for field in self)


class Flow(NamedTuple):
    """The mean velocities of the sampled cells, and the parts that vary with their glacier's speed [meter/year]."""

    mean: Complex
    """(cells,): the mean velocity of the period."""
    change: Complex
    """(cells,): the velocity that is added when the glacier moves at twice its mean speed: the mean times the gain."""


class Group(NamedTuple):
    """A weighted regression for several cells with one design. Each cell has its own unknowns, such as its velocity."""

    displacement: Complex
    """(cells, pairs): the observations [m]."""
    weight: Float
    """(cells, pairs): the precisions of the observations [1/m2]."""
    basis: Float
    """(unknowns, pairs): the displacement that one unit of each unknown adds to a pair."""
    prior_precision: Float
    """(unknowns,): the precisions of the zero-mean priors of the unknowns."""


class PooledPairs(NamedTuple):
    """The change of speed and the offset that the sampled cells show together in each pair."""

    gained: Complex
    """The gained time: the displacement beyond steady flow, divided by the mean speed [years]; NaN where nothing moves.
    The imaginary part is motion across the flow, which shows the size of the errors."""
    precision: Float
    """1 / the variance of the gained time."""
    offset: Complex
    """The offset between the pair's images [m]."""


def solve_offsets(groups: list[Group], network: sparse.csr_array, prior_variance: Float) -> Complex:
    """Return the posterior mean of the offset of each image [m].

    `network` (pairs, images) has -1 for the first image of a pair and +1 for its second. `prior_variance` is (images,)
    [m2].
    """
    weighted_residuals = sum(_weigh_residuals(group).sum(0) for group in groups)
    right_side = np.asarray(network.T @ weighted_residuals, complex)
    return np.asarray(linalg.cho_solve(_factorise(groups, network, prior_variance), right_side))


def estimate_covariance(groups: list[Group], network: sparse.csr_array, prior_variance: Float) -> Float:
    """Return the posterior covariance (images, images) of one component of the offsets [m2]."""
    return np.asarray(linalg.cho_solve(_factorise(groups, network, prior_variance), np.eye(len(prior_variance))))


def pool_pairs(
    displacement: Complex, weight: Float, is_stuck: Mask, flow: Flow, years: Float, offset_variance: Float
) -> PooledPairs:
    """Estimate each pair's departure from steady flow and its offset from its vectors, by weighted least squares.

    A moving vector shows `flow.mean * years + flow.change * gained + offset`, and a stuck one the offset alone.
    The vectors are (cells, pairs), and `offset_variance` (pairs,) is the prior variance of the offsets.
    """
    is_moving = ~is_stuck
    weighted_residual = weight * (displacement - is_moving * flow.mean[:, None] * years)
    design = is_moving * flow.change[:, None]
    # The normal equations of each pair are 2 x 2.
    gained_precision = (weight * np.abs(design) ** 2).sum(0)
    offset_precision = weight.sum(0) + 1 / offset_variance
    coupling = (weight * design.conj()).sum(0)
    gained_side = (design.conj() * weighted_residual).sum(0)
    offset_side = weighted_residual.sum(0)
    # The offset is eliminated.
    precision = gained_precision - np.abs(coupling) ** 2 / offset_precision
    precision = np.where(precision > _MIN_PRECISION, precision, np.nan)
    gained = (gained_side - coupling * offset_side / offset_precision) * (1 / precision)
    offset = (offset_side - coupling.conj() * np.nan_to_num(gained)) / offset_precision
    return PooledPairs(gained, precision, offset)


def compute_robust_weights(probability: Float | Real, residual: Complex, variance: Float) -> Float:
    """Return the precisions of vectors under Student's t, times the probability of their class; 0 for no vector."""
    return np.asarray(np.nan_to_num(probability / (variance + np.abs(residual) ** 2 / DEGREES_OF_FREEDOM)))


def measure_misclosure(groups: list[Group], offsets: Complex) -> Float:
    """Return the shift that the cells of each pair still share once its offset is subtracted, as 1 sigma [m]."""
    corrected = [group._replace(displacement=group.displacement - offsets) for group in groups]
    weighted_residuals = sum(_weigh_residuals(group).sum(0) for group in corrected)
    total_weight = sum(group.weight.sum(0) for group in groups)
    return np.asarray(np.abs(weighted_residuals) / np.where(total_weight > 0, total_weight, 1) / np.sqrt(2))


def _factorise(groups: list[Group], network: sparse.csr_array, prior_variance: Float) -> tuple[Float, bool]:
    """Return the Cholesky factor of the normal matrix of the offsets, as `linalg.cho_solve` takes it."""
    matrix = np.diag(1 / prior_variance)
    for group in groups:
        pair_weight = group.weight.sum(0)
        if_cells_were_known = (network.T @ (network * pair_weight[:, None])).toarray()
        coupling = _whiten_basis(group) @ network
        matrix += if_cells_were_known - coupling.T @ coupling
    factor: tuple[Float, bool] = linalg.cho_factor(matrix)
    return factor


def _weigh_residuals(group: Group) -> Complex:
    """Return the weighted residuals (cells, pairs) that remain once each cell has fitted its own unknowns."""
    whitened = _whiten_basis(group).reshape(len(group.weight), len(group.basis), -1)
    coefficients = (whitened * group.displacement[:, None]).sum(2, keepdims=True)
    return np.asarray(group.weight * group.displacement - (whitened * coefficients).sum(1))


def _whiten_basis(group: Group) -> Float:
    """Return the weighted basis of each cell, divided by the Cholesky factor of the cell's normal matrix.

    The result is (cells * unknowns, pairs). Eliminating an unknown subtracts the outer product of its row from the
    weight matrix of the pairs.
    """
    weighted_basis = group.weight[:, None] * group.basis
    ridge = 1 + _RIDGE * np.eye(len(group.basis))
    factor = np.linalg.cholesky(ridge * (weighted_basis @ group.basis.T) + np.diag(group.prior_precision))
    return np.asarray(np.linalg.inv(factor) @ weighted_basis).reshape(-1, group.basis.shape[1])
