"""The offsets of whole images, for pairs that no stable ground has corrected.

Ice keeps its pattern of flow, so the cells of a sample show how the images lie relative to each other. A stuck match
measures the offsets alone: standing relief serves as stable ground. Offsets that grow steadily with time look like a
uniform flow. Only the prior bounds that part, and it becomes an error that all cells share.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import linalg, sparse

from . import model
from .pairs import Pairs
from .passes import Vectors, fit_alone

Float = NDArray[np.float64]

_ITERATIONS = 6
_CELLS_PER_CHIP, _MAX_INDEPENDENT_CELLS = 16, 32
"""Cells share pixels, light and seasons, so a sample counts as a sixteenth of its cells, and as 32 at most."""
_REMAINING_FRACTION = 0.1
"""Fraction of a stated registration error that always remains: no image is off by exactly the same everywhere."""
_DECIMALS = 4
"""Results are rounded [m], so that they do not depend on the threads of the linear algebra."""


class Offsets(NamedTuple):
    """The offsets of P pairs, and the pairs with the errors that remain."""

    velocity: NDArray[np.complex64]
    """(P,): to be subtracted [meter/year]."""
    pairs: Pairs
    of_images: NDArray[np.complex128]
    """The offset of each image of `pairs` [m]; NaN if it has no free pair."""


def estimate_offsets(sample: Vectors, pairs: Pairs, is_free: NDArray[np.bool_], pixel: float) -> Offsets:
    """Estimate the offsets of the pairs that are free; the others keep their values and errors.

    Parameters
    ----------
    sample : Vectors
        Of cells anywhere on the map.
    pairs : Pairs
    is_free : (P,) bool
    pixel : float
        Of the images [m].
    """
    shifts, of_images = np.zeros(len(is_free), complex), np.full(pairs.intervals.shape[1] - 1, complex(np.nan))
    if not (is_free.any() and len(sample.flow)):
        return Offsets(shifts.astype(np.complex64), pairs, of_images)
    network, stated = _build_network(pairs, is_free), np.sqrt((pairs.registration**2).mean(0))
    prior = np.diag(2 * abs(network).sum(0) / np.maximum(abs(network).T @ stated**2, 1e-12))
    free_images = np.union1d(pairs.image1[is_free], pairs.image2[is_free])
    share = min(1 / _CELLS_PER_CHIP, _MAX_INDEPENDENT_CELLS / len(sample.flow))
    observed, current = np.nan_to_num(sample.flow * pairs.years), pairs
    for _ in range(_ITERATIONS):
        # 1. Class the vectors with the offsets so far.
        corrected = sample._replace(flow=(sample.flow - shifts / pairs.years).astype(np.complex64))
        result, classes = fit_alone(corrected, current, pixel)
        good, stuck = _weigh(corrected, current, result, classes)
        # 2. Solve for the offsets, with the velocity of each cell eliminated.
        precision = np.maximum(good @ pairs.years**2, 1e-12)
        coupling, flow = (good * pairs.years) @ network, (good * observed) @ pairs.years / precision
        normal = share * (_sum_squares(network, good.sum(0)) - coupling.T @ (coupling / precision[:, None])) + prior
        right = share * (network.T @ ((good + stuck) * observed).sum(0) - coupling.T @ flow)
        factor = linalg.cho_factor(normal + share * _sum_squares(network, stuck.sum(0)))
        of_images[free_images] = solution = linalg.cho_solve(factor, right)
        shifts = np.round(network @ solution, _DECIMALS)
        # 3. What remains. Slow ice may pass for standing relief, so stuck matches do not lower the errors.
        misses = good * (observed - shifts - flow[:, None] * pairs.years) + stuck * (observed - shifts)
        bias = np.abs(misses.sum(0)) / np.maximum((good + stuck).sum(0), 1e-12)
        current = pairs._replace(
            registration=np.where(
                is_free, np.hypot(_REMAINING_FRACTION * stated, bias / np.sqrt(2)), pairs.registration
            )
        )
    remaining = _add_uncertainty(current, network, normal)
    return Offsets((shifts / pairs.years).astype(np.complex64), remaining, of_images)


def _build_network(pairs: Pairs, is_free: NDArray[np.bool_]) -> Any:
    """Return the sparse matrix (pairs, images) with -1 for the first image of a free pair and +1 for its second."""
    rows = np.flatnonzero(is_free)
    images = np.unique(np.concatenate([pairs.image1[rows], pairs.image2[rows]]), return_inverse=True)[1]
    signs = np.repeat([-1.0, 1.0], rows.size)
    return sparse.csr_array((signs, (np.tile(rows, 2), images)), (is_free.size, images.max() + 1))


def _sum_squares(network: Any, weights: Float) -> Float:
    return np.asarray((network.T @ (network * weights[:, None])).toarray())


def _weigh(vectors: Vectors, pairs: Pairs, result: Float, classes: NDArray[Any]) -> tuple[Float, Float]:
    """Return the weights (cells, pairs) of the displacements as good and as stuck matches [1/m2]."""
    flow = (result[:, model.VX] + 1j * result[:, model.VY])[:, None]
    noise = (vectors.variances.mean(0) * pairs.years**2) + (pairs.registration**2).mean(0)
    unsteady = (model.UNSTEADY_FRACTION * np.abs(flow) * pairs.years) ** 2
    good, stuck = (
        np.nan_to_num(probability / (variance + np.abs(miss * pairs.years) ** 2 / 4))
        for probability, variance, miss in zip(
            classes, (noise + unsteady, noise), (vectors.flow - flow, vectors.flow), strict=True
        )
    )
    return good, stuck


def _add_uncertainty(pairs: Pairs, network: Any, normal: Float) -> Pairs:
    """Add the errors of the offsets: the part that looks like a uniform flow as shared, the rest pair by pair."""
    covariance = linalg.cho_solve(linalg.cho_factor(normal), np.eye(len(normal)))
    along_flow = network.T @ pairs.years
    uniform = network @ (covariance @ along_flow) / np.sqrt(along_flow @ covariance @ along_flow)
    rest = np.maximum((network * (network @ covariance)).sum(1) - uniform**2, 0)
    return pairs._replace(
        registration=np.sqrt(pairs.registration**2 + rest).round(_DECIMALS + 2),
        shared=np.vstack([pairs.shared, uniform.round(_DECIMALS + 2)]),
    )
