"""The offsets of whole images, for pairs that no stable ground has corrected.

Ice keeps its pattern of flow, so the cells of a sample show how the images lie relative to each other. A stuck match
measures the offsets alone: standing relief serves as stable ground. Offsets that grow steadily with time look like a
uniform flow. Only the prior bounds that part, and it becomes an error that all cells share. Where the cells clearly
speed up and slow down together, the same holds for offsets that follow this *pace*.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import sparse

from . import model
from .pairs import Pairs
from .passes import Vectors, fit_alone
from .sample import Group, estimate_covariance, find_pace, measure_misclosure, solve_offsets

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]

CREEP_PX_PER_YEAR = 0.1
"""Stuck matches keep a little of the motion. They may all share this velocity, so that they do not slow the map."""
_ITERATIONS = 6
_UNSEEN_OFFSETS = 2
"""No pair shows a shift of all images, or tells their steady drift from flow."""
_CELLS_PER_CHIP, _MAX_INDEPENDENT_CELLS = 16, 32
"""Cells share pixels and light, so in the errors a sample counts as a sixteenth of its cells, and as 32 at most."""
_REMAINING_FRACTION = 0.1
"""Fraction of a stated registration error that always remains: no image is off by exactly the same everywhere."""
_FREE_PRECISION = 1e-9
"""The prior of an unknown that is free; it only keeps cells without a good pair solvable."""
_DECIMALS = 4
"""Results are rounded [m], so that they do not depend on the threads of the linear algebra."""


class Offsets(NamedTuple):
    """The offsets of P pairs, and the pairs with the errors that remain."""

    velocity: NDArray[np.complex64]
    """(P,): to be subtracted [meter/year]."""
    pairs: Pairs
    of_images: Complex
    """The offset of each image of `pairs` [m]; NaN if it has no free pair."""


class _Sorted(NamedTuple):
    """The vectors of a sample by their classes."""

    moving: Group
    """The good ones. Each cell has a velocity, and a drift with the sun."""
    standing: Group
    """The stuck ones, averaged into one cell that may creep."""
    flow: Complex
    """The velocity of each cell [meter/year]."""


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
    shifts: Complex = np.zeros(len(is_free), complex)
    of_images = np.full(pairs.intervals.shape[1] - 1, complex(np.nan))
    if not (is_free.any() and len(sample.flow)):
        return Offsets(shifts.astype(np.complex64), pairs, of_images)
    network = build_network(pairs, is_free)
    overlap = _measure_overlap(pairs)
    share = min(1 / _CELLS_PER_CHIP, _MAX_INDEPENDENT_CELLS / len(sample.flow))
    stated = np.sqrt((pairs.registration**2).mean(0))
    stated_variance = _share_among_images(network, stated**2)
    remaining = stated
    variance = stated_variance
    for _ in range(_ITERATIONS):
        moving, standing, flow = _sort_vectors(sample, shifts, _set_registration(pairs, is_free, remaining), pixel)
        pace = find_pace(moving._replace(weight=share * moving.weight), flow, overlap, network, variance)
        # Pairs are classed by a steady flow, so the quiet years of a changing glacier look stuck.
        groups = [_allow_pace(moving, overlap @ pace)] if pace.any() else [moving, standing]
        solution = solve_offsets(groups, network, variance)
        shifts = np.asarray(network @ solution).round(_DECIMALS)
        variance = _scale_variance(stated_variance, solution)
        remaining = np.hypot(_REMAINING_FRACTION * stated, measure_misclosure(groups, shifts))
    of_images[np.union1d(pairs.image1[is_free], pairs.image2[is_free])] = solution
    # Slow ice may pass for standing relief, so stuck matches do not lower the errors.
    moving = groups[0]
    covariance = estimate_covariance(moving._replace(weight=share * moving.weight), network, variance)
    corrected = _add_uncertainty(_set_registration(pairs, is_free, remaining), network, covariance)
    return Offsets((shifts / pairs.years).astype(np.complex64), corrected, of_images)


def build_network(pairs: Pairs, is_free: NDArray[np.bool_]) -> sparse.csr_array:
    """Return the matrix (pairs, images) with -1 for the first image of a free pair and +1 for its second."""
    rows = np.flatnonzero(is_free)
    images = np.unique(np.concatenate([pairs.image1[rows], pairs.image2[rows]]), return_inverse=True)[1]
    signs = np.repeat([-1.0, 1.0], rows.size)
    return sparse.csr_array((signs, (np.tile(rows, 2), images)), (is_free.size, images.max() + 1))


def _measure_overlap(pairs: Pairs) -> Float:
    """Return the time (pairs, steps) that each pair spends in steps of `MEMORY_YEARS` from the first image on."""
    times = np.cumsum(pairs.intervals[0, :-1])
    starts = np.arange(times[0], times[-1], model.MEMORY_YEARS)
    elapsed = np.clip(times[:, None] - starts, 0, model.MEMORY_YEARS)
    return np.asarray(elapsed[pairs.image2] - elapsed[pairs.image1])


def _set_registration(pairs: Pairs, is_free: NDArray[np.bool_], error: Float) -> Pairs:
    return pairs._replace(registration=np.where(is_free, error, pairs.registration))


def _allow_pace(moving: Group, gained_years: Float) -> Group:
    """Let each cell follow a pace as far as it likes: quiet ice may lie beside a surge."""
    basis = np.vstack([moving.basis, gained_years.round(_DECIMALS + 2)])
    return moving._replace(basis=basis, prior=np.append(moving.prior, _FREE_PRECISION))


def _share_among_images(network: sparse.csr_array, of_pairs: Float) -> Float:
    """Return the variance of each image, as half of the mean variance of its pairs."""
    return np.asarray(np.maximum(abs(network).T @ of_pairs, 1e-12) / (2 * abs(network).sum(0)))


def _scale_variance(stated: Float, offsets: Complex) -> Float:
    """Widen the stated variances of the images as far as their offsets scatter more. Those count as one more image."""
    degrees_of_freedom = max(len(offsets) - _UNSEEN_OFFSETS, 0)
    ratio = (np.sum(np.abs(offsets) ** 2 / (2 * stated)) + 1) / (degrees_of_freedom + 1)
    return np.asarray(stated * max(round(float(ratio), 2), 1.0))


def _sort_vectors(sample: Vectors, shifts: Complex, pairs: Pairs, pixel: float) -> _Sorted:
    """Class the vectors with the offsets so far, and give them robust weights."""
    displacement = np.nan_to_num(sample.flow * pairs.years)
    corrected = sample._replace(flow=(sample.flow - shifts / pairs.years).astype(np.complex64))
    result, (good, stuck) = fit_alone(corrected, pairs, pixel)
    flow = np.nan_to_num(result[:, model.VX] + 1j * result[:, model.VY])
    motion = flow[:, None] * pairs.years
    noise = sample.variances.mean(0) * pairs.years**2 + (pairs.registration**2).mean(0)
    unsteady = np.abs(model.UNSTEADY_FRACTION * motion) ** 2
    good_weight = _weigh(good, displacement - shifts - motion, noise + unsteady)
    # All or nothing: a little weight from each of many moving matches would add up, and pull the ice towards rest.
    stuck_weight = _weigh(stuck * (stuck > 0.5), displacement - shifts, noise)

    priors = np.array([_FREE_PRECISION, (model.SUN_PX * pixel) ** -2])
    moving = Group(displacement, good_weight, np.stack([pairs.years, pairs.sun]), priors)
    total = stuck_weight.sum(0, keepdims=True)
    mean = (stuck_weight * displacement).sum(0) / np.where(total > 0, total, 1)
    standing = Group(mean, total, pairs.years[None], np.array([(CREEP_PX_PER_YEAR * pixel) ** -2]))
    flow_variance = np.nan_to_num((result[:, [model.LOCAL_X, model.LOCAL_Y]] ** 2).sum(1), nan=np.inf, posinf=np.inf)
    return _Sorted(moving, standing, _remove_scatter(flow, flow_variance))


def _remove_scatter(flow: Complex, variance: Float) -> Complex:
    """Shrink the flows towards their mean as far as they differ by noise, given the variance of each vector.

    A pattern of noise never follows the pace, and would prove that there is none.
    """
    is_known = np.isfinite(variance)
    if not is_known.any():
        return flow
    weights = 1 / (variance[is_known] + np.median(variance[is_known]))
    mean = np.average(flow[is_known], weights=weights)
    true_variance = max(np.average(np.abs(flow[is_known] - mean) ** 2 - variance[is_known], weights=weights), 0.0)
    return np.asarray(mean + (flow - mean) * true_variance / (true_variance + variance))


def _weigh(probability: NDArray[np.float32], residual: Complex, variance: Float) -> Float:
    """Return the weights of Student's t for a class of vectors; 0 where there is none."""
    return np.asarray(np.nan_to_num(probability / (variance + np.abs(residual) ** 2 / model.DEGREES_OF_FREEDOM)))


def _add_uncertainty(pairs: Pairs, network: sparse.csr_array, covariance: Float) -> Pairs:
    """Add the errors of the offsets: the part that looks like a uniform flow as shared, the rest pair by pair."""
    along_flow = network.T @ pairs.years
    uniform = network @ (covariance @ along_flow) / np.sqrt(along_flow @ covariance @ along_flow)
    rest = np.maximum((network * (network @ covariance)).sum(1) - uniform**2, 0)
    return pairs._replace(
        registration=np.sqrt(pairs.registration**2 + rest).round(_DECIMALS + 2),
        shared=np.vstack([pairs.shared, uniform.round(_DECIMALS + 2)]),
    )
