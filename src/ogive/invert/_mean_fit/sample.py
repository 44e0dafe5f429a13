"""Least squares for what the cells of a sample share: the offsets of the images, and the pace of the ice.

In a pair, a cell shows the displacement `network @ offsets + its own unknowns @ basis`. The own unknowns are eliminated
cell by cell; `reference.solve_offsets` solves for all at once.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import linalg, sparse

from .model import UNSTEADY_FRACTION

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]

_PACE_VARIANCES = UNSTEADY_FRACTION**2 * 2.0 ** np.arange(12)
"""Candidates for the prior of the pace, from that of steady ice to that of a surge."""
_MIN_PACE_EVIDENCE = 9.0
"""Twice the logarithm of the likelihood ratio by which a pace must beat steady ice: three sigmas."""
_RIDGE = 1e-13
"""This fraction is added to a diagonal, so that very precise pairs do not make a cell's unknowns singular."""


class Group(NamedTuple):
    """Displacements of C cells in P pairs. Each cell has K unknowns of its own."""

    displacement: Complex
    """(C, P) [m]"""
    weight: Float
    """(C, P) [1/m2]"""
    basis: Float
    """(K, P): what each of its own unknowns adds to a pair."""
    prior: Float
    """(K,): their precisions."""


def solve_offsets(groups: list[Group], network: sparse.csr_array, variance: Float) -> Complex:
    """Return the offsets of M images [m].

    `network` (P, M) has -1 for the first image of a pair and +1 for its second. `variance` is the prior of each [m2].
    """
    right = np.asarray(network.T @ sum(_weigh_residuals(group).sum(0) for group in groups), complex)
    return np.asarray(linalg.cho_solve(_factorise(groups, network, variance), right))


def estimate_covariance(group: Group, network: sparse.csr_array, variance: Float) -> Float:
    """Return the posterior covariance (M, M) of one component of the offsets [m2]."""
    return np.asarray(linalg.cho_solve(_factorise([group], network, variance), np.eye(len(variance))))


def find_pace(group: Group, flow: Complex, overlap: Float, network: sparse.csr_array, variance: Float) -> Float:
    """Return the fraction by which all cells are faster than their `flow` in N steps of time; zeros unless it is clear.

    `overlap` (P, N) is the time that a pair spends in each step [years]. The offsets are unknown, too. A pace differs
    from them in that it moves fast cells more than slow ones, only along the flow, and for good.
    """
    rows = _whiten_basis(group)
    by_step = flow.repeat(len(group.basis))[:, None] * (rows @ overlap)
    coupling = network.T @ (overlap * (flow @ group.weight)[:, None]) - (rows @ network).T @ by_step
    matrix = overlap.T @ (overlap * (np.abs(flow) ** 2 @ group.weight)[:, None]) - (by_step.conj().T @ by_step).real
    weighted = _weigh_residuals(group)
    right = overlap.T @ (flow.conj() @ weighted).real
    # Eliminate the offsets.
    response = linalg.cho_solve(_factorise([group], network, variance), np.asarray(coupling, complex)).conj().T
    eigenvalues, modes = np.linalg.eigh(matrix - (response @ coupling).real)
    right = modes.T @ (right - (response @ (network.T @ weighted.sum(0))).real)
    # Twice the logarithm of the marginal likelihood, for each candidate.
    precisions = np.maximum(eigenvalues, 0) + 1 / _PACE_VARIANCES[:, None]
    likelihood = (right**2 / precisions - np.log(precisions * _PACE_VARIANCES[:, None])).sum(1)
    best = likelihood.argmax()
    if likelihood[best] < _MIN_PACE_EVIDENCE:
        return np.zeros(overlap.shape[1])
    return np.asarray(modes @ (right / precisions[best]))


def measure_misclosure(groups: list[Group], shifts: Complex) -> Float:
    """Return for each pair 1 sigma of the shift that its cells still share without these `shifts` (P,) [m]."""
    shared = sum(_weigh_residuals(group._replace(displacement=group.displacement - shifts)).sum(0) for group in groups)
    total = sum(group.weight.sum(0) for group in groups)
    return np.asarray(np.abs(shared) / np.where(total > 0, total, 1) / np.sqrt(2))


def _factorise(groups: list[Group], network: sparse.csr_array, variance: Float) -> tuple[Float, bool]:
    """Return the Cholesky factor of the normal matrix of the offsets."""
    matrix = np.diag(1 / variance)
    for group in groups:
        by_image = _whiten_basis(group) @ network
        matrix += (network.T @ (network * group.weight.sum(0)[:, None])).toarray() - by_image.T @ by_image
    factor: tuple[Float, bool] = linalg.cho_factor(matrix)
    return factor


def _weigh_residuals(group: Group) -> Complex:
    """Return the weights (C, P) times what the cells' own unknowns leave of the displacements."""
    rows = _whiten_basis(group).reshape(len(group.weight), len(group.basis), -1)
    explained = (rows * group.displacement[:, None]).sum(2, keepdims=True)
    return np.asarray(group.weight * group.displacement - (rows * explained).sum(1))


def _whiten_basis(group: Group) -> Float:
    """Return a row (C K, P) for each own unknown; eliminating it takes the row's square from the normal matrix."""
    weighted = group.weight[:, None] * group.basis
    ridge = 1 + _RIDGE * np.eye(len(group.basis))
    factor = np.linalg.cholesky(ridge * (weighted @ group.basis.T) + np.diag(group.prior))
    return np.asarray(np.linalg.inv(factor) @ weighted).reshape(-1, group.basis.shape[1])
