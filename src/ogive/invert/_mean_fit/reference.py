"""The model of the mean map in plain NumPy, with dense matrices: the slow twin that the fast code must match.

Each function is one equation of docs/mean-map.md. Try a change of the model here first, where nothing compiles. Vectors
are complex, east + i north, and variances are those of one component.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import linalg

from . import model
from .model import DEGREES_OF_FREEDOM, Model
from .neighbours import JUMP_VARIANCES, RADIUS_CELLS, ROUNDS, Estimates, Ties
from .pairs import Pairs
from .sample import Flow, Group

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]


class Estimate(NamedTuple):
    """A velocity [meter/year], and its posterior variance."""

    flow: complex
    variance: float


class Track(NamedTuple):
    """The valid pairs of one cell."""

    shift: Complex
    """The displacement [m]."""
    gained: Float
    """The time that the pace gains on steady flow [years]."""
    gain: float
    """How far the cell follows the pace."""


def compute_travel(track: Track, pairs: Pairs) -> Float:
    """Return the time in which the mean flow moves as far as the ice does in each pair [years]."""
    return np.maximum(pairs.years + track.gain * track.gained, model.MIN_PACE * pairs.years)


def classify(
    track: Track, noise: Float, stuck_prior: Float, pairs: Pairs, sizes: Model, known: Estimate, pixel: float
) -> tuple[Float, Float]:
    """Return the probabilities that the displacements of a cell are good, and that they are stuck."""
    travel = compute_travel(track, pairs)
    motion = abs(known.flow) * travel
    own = np.maximum(noise - 2 * sizes.image, model.MIN_PAIR_SHARE * noise)
    noise = own + 2 * sizes.image + sizes.sun * pairs.sun**2
    varying = (sizes.unsteady * motion) ** 2 + sizes.season * (pairs.season**2).sum(0) + sizes.gain * track.gained**2
    along = noise + known.variance * travel**2 + varying
    across = noise + known.variance * travel**2 + model.ACROSS_FRACTION**2 * varying
    near_zero = noise + (model.STUCK_FRACTION * motion) ** 2
    # A pair can be called stuck only as far as the ice is known to move farther than the noise.
    unresolved = max(known.variance - (model.HIDDEN_PX_PER_YEAR * pixel) ** 2, 0) * travel**2
    stuck_prior = stuck_prior * (1 - np.exp(-(motion**2) / (2 * model.STUCK_SEPARATION * noise + unresolved)))
    turned = track.shift * np.exp(-1j * np.angle(known.flow))
    good = (1 - stuck_prior) * _student_density(turned - motion, along, across)
    stuck = stuck_prior * _student_density(turned, near_zero, near_zero)
    wild_radius = (model.WILD_PX + model.WILD_PX_PER_YEAR * pairs.years) * pixel + motion
    wild = model.WILD_PRIOR / (np.pi * (wild_radius**2 + model.WILD_SIGMAS**2 * along))
    return good / (good + stuck + wild), stuck / (good + stuck + wild)


def _student_density(residual: Complex, along: Float, across: Float) -> Float:
    misfit = residual.real**2 / along + residual.imag**2 / across
    kernel = (1 + misfit / DEGREES_OF_FREEDOM) ** -(DEGREES_OF_FREEDOM / 2 + 1)
    return np.asarray(kernel / (2 * np.pi * np.sqrt(along * across)))


def fit_gain(track: Track, precision: Float, pairs: Pairs, flow: complex, prior_variance: float) -> tuple[float, float]:
    """Return the posterior mean and variance of a cell's gain, whose prior mean is that of the track."""
    along = (track.shift * np.exp(-1j * np.angle(flow))).real
    # The unknowns are the speed and the step of the gain. Pairs with a common image are not independent.
    design = np.stack([pairs.years + track.gain * track.gained, abs(flow) * track.gained], 1)
    weight = precision / (1 + len(precision) / (2 * pairs.intervals.shape[1]))
    covariance = np.linalg.inv(design.T @ (weight[:, None] * design) + np.diag([0, 1 / prior_variance]))
    step = (covariance @ design.T @ (weight * along))[1]
    return track.gain + step, covariance[1, 1]


def fit_cell(track: Track, precision: Float, pairs: Pairs, sizes: Model) -> Estimate:
    """Return the mean of a cell by generalised least squares; `precision` is that of each pair's own error."""
    travel = compute_travel(track, pairs)
    lengths, shares = pairs.intervals
    images = np.arange(len(lengths))
    network = (images == pairs.image2[:, None]) * 1.0 - (images == pairs.image1[:, None])
    # The years of each interval between images that a pair covers, beyond its part in the mean of the period.
    is_covered = (images > pairs.image1[:, None]) & (images <= pairs.image2[:, None])
    excess = is_covered * lengths - np.outer(travel, shares)
    is_open = lengths > 0
    covariance = (
        np.diag(1 / precision)
        + sizes.image * network @ network.T
        + sizes.sun * np.outer(pairs.sun, pairs.sun)
        + sizes.walk * (excess[:, is_open] / lengths[is_open]) @ excess[:, is_open].T
        + sizes.season * pairs.season.T @ pairs.season
        + sizes.beyond * pairs.beyond.T @ pairs.beyond
        + pairs.shared.T @ pairs.shared
    )
    weights = np.linalg.solve(covariance, travel)
    variance = 1 / (weights @ travel)
    return Estimate(complex(variance * weights @ track.shift), float(variance))


def pool_pair(
    displacement: Complex, weight: Float, is_stuck: NDArray[np.bool_], flow: Flow, years: float, offset_variance: float
) -> tuple[complex, float, complex]:
    """Return the time that the cells of one pair have gained [years], its precision, and the pair's offset [m]."""
    design = np.stack([flow.change * ~is_stuck, np.ones(len(weight))], 1)
    rest = displacement - flow.mean * ~is_stuck * years
    covariance = np.linalg.inv(design.conj().T @ (weight[:, None] * design) + np.diag([0, 1 / offset_variance]))
    gained, offset = covariance @ design.conj().T @ (weight * rest)
    return gained, 1 / covariance[0, 0].real, offset


def solve_offsets(groups: list[Group], network: Float, variance: Float) -> tuple[Complex, Float]:
    """Return the offsets of the images and their covariance, from one fit with the unknowns of all cells."""
    cells = [group for group in groups for _ in group.weight]
    design = np.hstack([np.tile(network, (len(cells), 1)), linalg.block_diag(*(cell.basis.T for cell in cells))])
    prior = np.concatenate([1 / variance, *(cell.prior for cell in cells)])
    weight = np.concatenate([group.weight.ravel() for group in groups])
    displacement = np.concatenate([group.displacement.ravel() for group in groups])
    covariance = np.linalg.inv(design.T @ (weight[:, None] * design) + np.diag(prior))
    unknowns = covariance @ design.T @ (weight * displacement)
    n_images = len(variance)
    return unknowns[:n_images], covariance[:n_images, :n_images]


def pool_neighbours(own: Estimates, is_ice: NDArray[np.bool_], ties: Ties, y: int, x: int) -> Estimate:
    """Return the flow of a cell as the solution of the Markov random field in its window."""
    distance = np.abs(np.indices(is_ice.shape) - np.reshape([y, x], (2, 1, 1))).max(0)
    is_tied = (distance <= RADIUS_CELLS) & (is_ice == is_ice[y, x])
    rows, columns = np.nonzero(is_tied)
    is_adjacent = abs(rows - rows[:, None]) + abs(columns - columns[:, None]) == 1
    is_known = np.isfinite(own.local[is_tied])
    measured = np.where(is_known, own.flow[is_tied], 0)
    unshared = own.common[is_tied] - own.common[is_tied][is_known].min()
    noise = np.where(is_known, own.local[is_tied] ** 2 + unshared**2, np.inf)
    flow = measured
    for _ in range(ROUNDS):
        misfit = abs(measured - flow) ** 2 / noise
        precision = np.minimum((DEGREES_OF_FREEDOM + 2) / (DEGREES_OF_FREEDOM + misfit), 1) / noise
        variation = (ties.step + ties.fraction * np.maximum(abs(flow), abs(flow[:, None]))) ** 2
        jump = abs(measured - measured[:, None]) ** 2 - JUMP_VARIANCES * (noise + noise[:, None] + variation)
        tie = is_adjacent * ties.strength / (variation + np.maximum(jump, 0))
        covariance = np.linalg.pinv(np.diag(precision + tie.sum(1)) - tie, hermitian=True)
        flow = covariance @ (precision * measured)
    (centre,) = np.flatnonzero((rows == y) & (columns == x))
    return Estimate(complex(flow[centre]), float(covariance[centre, centre]))
