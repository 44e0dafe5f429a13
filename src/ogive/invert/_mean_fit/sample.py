"""Least squares for what the cells of a sample share: the offsets of the images, and the pace of the ice.

In a pair, a cell shows the displacement `network @ offsets + its own unknowns @ basis`. The own unknowns are eliminated
cell by cell; `reference.solve_offsets` solves for all at once.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import linalg, sparse

from .model import DEGREES_OF_FREEDOM

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]

_RIDGE = 1e-13
"""This fraction is added to a diagonal, so that very precise pairs do not make a cell's unknowns singular."""


class Classed(NamedTuple):
    """C cells in P pairs, each fitted alone. Arrays are (C, P), and NaN where there is no vector."""

    displacement: Complex
    """With the offsets still in it [m]."""
    matching: Float
    """The variance of that without the offsets [m2]."""
    good: NDArray[np.float32]
    stuck: NDArray[np.float32]
    """The probabilities of the classes."""
    motion: Complex
    """The displacement that the fit expects [m]."""
    result: Float
    """(C, `model.N_RESULT`)"""


class Flow(NamedTuple):
    """The velocities of C cells [meter/year]."""

    mean: Complex
    change: Complex
    """The mean times the gain: a pace of 2 adds this."""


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


def estimate_covariance(groups: list[Group], network: sparse.csr_array, variance: Float) -> Float:
    """Return the posterior covariance (M, M) of one component of the offsets [m2]."""
    return np.asarray(linalg.cho_solve(_factorise(groups, network, variance), np.eye(len(variance))))


def pool_pairs(
    displacement: Complex, weight: Float, is_stuck: NDArray[np.bool_], flow: Flow, years: Float, offset_variance: Float
) -> tuple[Complex, Float, Complex]:
    """Return for each pair the time that the ice has gained on its mean flow [years], its precision, and the offset.

    A moving vector (C, P) shows `flow.mean * years + flow.change * gained + offset`, and a stuck one the offset alone.
    The gained time is NaN where nothing moves. Across the flow, in its imaginary part, it shows the errors.
    """
    rest = weight * (displacement - ~is_stuck * flow.mean[:, None] * years)
    design = ~is_stuck * flow.change[:, None]
    total = weight.sum(0) + 1 / offset_variance
    coupling = (weight * design.conj()).sum(0)
    precision = (weight * np.abs(design) ** 2).sum(0) - np.abs(coupling) ** 2 / total
    precision = np.where(precision > 1e-9, precision, np.nan)
    gained = ((design.conj() * rest).sum(0) - coupling * rest.sum(0) / total) * (1 / precision)
    return gained, precision, (rest.sum(0) - coupling.conj() * np.nan_to_num(gained)) / total


def weigh(probability: Any, residual: Complex, variance: Float) -> Float:
    """Return the weights of Student's t for a class of vectors; 0 where there is none."""
    return np.asarray(np.nan_to_num(probability / (variance + np.abs(residual) ** 2 / DEGREES_OF_FREEDOM)))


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
