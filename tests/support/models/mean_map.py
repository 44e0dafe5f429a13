"""The model of the mean map in plain NumPy, with dense matrices: the slow reference that the fast code must match.

Each function is one equation of docs/mean-map.md. Try a change of the model here first, where nothing compiles. Vectors
are complex, east + i north, and variances are those of one component.
"""

from typing import NamedTuple

import numpy as np
from scipy import linalg

from ogive.core._velocity import short_pairs
from ogive.core._velocity.short_pairs import Consensus, ShortPairs
from ogive.invert._mean_fit import model
from ogive.invert._mean_fit.model import Complex, Estimate, Float, Gain, Mask, Model
from ogive.invert._mean_fit.neighbours import JUMP_VARIANCES, RADIUS_CELLS, ROUNDS, Estimates, Ties
from ogive.invert._mean_fit.pairs import Pairs
from ogive.invert._mean_fit.sample import Flow, Group
from ogive.invert._priors import DEGREES_OF_FREEDOM, MAP_SHORT_YEARS, MAP_WILD_PRIOR, STUCK_FRACTION


class Track(NamedTuple):
    """The valid pairs of one cell."""

    displacement: Complex
    """The measured displacement [m]."""
    gained: Float
    """The glacier's displacement in each pair beyond steady flow, divided by its mean speed [years]."""
    gain: float
    """How far the cell follows its glacier's changes of speed: 1 wholly, 0 not at all."""


def compute_travel(track: Track, pairs: Pairs) -> Float:
    """Return each pair's effective duration: its expected displacement divided by the cell's mean velocity [years]."""
    return np.maximum(pairs.years + track.gain * track.gained, model.MIN_PACE * pairs.years)


def find_short_pairs(track: Track, stated_variance: Float, pairs: Pairs, pixel: float) -> ShortPairs:
    """Return the baseline from which a cell's pairs stick [years], and the velocity that the shorter ones agree on."""
    images = np.arange(len(pairs.interval_years))
    covers = (images > pairs.image1[:, None]) & (images <= pairs.image2[:, None])
    speeds = np.abs(track.displacement) / pairs.years
    noise = np.maximum(short_pairs.MIN_MOTION_PX * pixel, short_pairs.FIRM_SIGMAS * np.sqrt(stated_variance))
    consensus = Consensus(0j, np.inf, 0, False, 0.0)
    agrees = np.zeros(len(speeds), np.bool_)
    rung_end = 0.0
    for rung_start in np.sort(pairs.years[pairs.may_be_short]):
        if rung_start < rung_end:
            continue
        rung_end = min(short_pairs.RUNG_RATIO * rung_start, MAP_SHORT_YEARS)
        # How far the shorter pairs have seen the ice move within the dates of each pair.
        interval_speeds = speeds[agrees] @ covers[agrees] / np.maximum(covers[agrees].sum(0), 1)
        distance = covers @ (interval_speeds * pairs.interval_years)
        is_tested = (pairs.years >= rung_start) & (pairs.years < rung_end) & (distance > noise)
        falls_short = (track.displacement * np.exp(-1j * np.angle(consensus.flow))).real < distance / 2
        if consensus.is_firm and is_tested.any() and falls_short[is_tested].mean() >= short_pairs.MAX_FAILED_SHARE:
            can_overrule = consensus.n_pairs >= short_pairs.MIN_OVERRULING_PAIRS
            return ShortPairs(rung_start if can_overrule else MAP_SHORT_YEARS, consensus)
        wider, agrees_with_wider = _find_consensus(track, stated_variance, pairs, rung_end, pixel)
        if wider.is_firm or consensus.n_pairs == 0:
            consensus = wider
            agrees = agrees_with_wider
    return ShortPairs(MAP_SHORT_YEARS, consensus)


def _find_consensus(
    track: Track, stated_variance: Float, pairs: Pairs, limit: float, pixel: float
) -> tuple[Consensus, Mask]:
    """Return the consensus of the pairs below a baseline, and the pairs that agree with their median."""
    travel = compute_travel(track, pairs)
    velocity = track.displacement / travel
    is_asked = pairs.years < limit
    voters = velocity[is_asked]
    if voters.size % 2 == 0:
        voters = np.delete(voters, np.abs(voters).argmin())
    flow = complex(np.median(voters.real), np.median(voters.imag))
    motion_px = abs(flow) * travel / pixel
    is_near = np.abs(velocity - flow) < short_pairs.AGREEMENT_FRACTION * abs(flow)
    agrees = is_asked & is_near & (motion_px > short_pairs.MIN_MOTION_PX)
    share = agrees.sum() / is_asked.sum()
    if share >= 0.5:
        n_distinct = min(len(set(pairs.image1[agrees])), len(set(pairs.image2[agrees])))
        variance = 1 / (n_distinct * np.mean(travel[agrees] ** 2 / stated_variance[agrees]))
        sigmas = abs(flow) / np.sqrt(variance)
        is_unanimous = share == 1 and agrees.sum() > 1
        is_majority = share > 0.5 and n_distinct >= short_pairs.MIN_OVERRULING_PAIRS
        is_firm = bool((is_unanimous or is_majority) and sigmas > short_pairs.FIRM_SIGMAS)
        if is_firm or (sigmas > short_pairs.MOTION_SIGMAS and motion_px[agrees].max() > 1):
            return Consensus(flow, float(variance), n_distinct, is_firm, limit), agrees
    return Consensus(0j, np.inf, 0, False, limit), agrees


def classify(
    track: Track, stated_variance: Float, stuck_prior: Float, pairs: Pairs, sizes: Model, known: Estimate, pixel: float
) -> tuple[Float, Float]:
    """Return the probabilities that the displacements of a cell are good, and that they are stuck."""
    travel = compute_travel(track, pairs)
    motion = abs(known.flow) * travel
    of_images = 2 * sizes.image_variance + (pairs.patterns**2).sum(0)
    of_match = np.maximum(stated_variance - of_images, model.MIN_PAIR_SHARE * stated_variance)
    noise = of_match + of_images + sizes.sun_variance * pairs.sun**2 + (pairs.shared**2).sum(0)
    of_ice = (
        (sizes.unsteady_fraction * motion) ** 2
        + sizes.season_variance * (pairs.season_cosine**2 + pairs.season_sine**2)
        + sizes.paced_variance * track.gained**2
    )
    along_variance = noise + known.variance * travel**2 + of_ice
    across_variance = noise + known.variance * travel**2 + model.ACROSS_FRACTION**2 * of_ice
    stuck_variance = noise + (STUCK_FRACTION * motion) ** 2
    # A pair can be called stuck only as far as the ice is known to move farther than the noise.
    unresolved = max(known.variance - (model.HIDDEN_PX_PER_YEAR * pixel) ** 2, 0) * travel**2
    stuck_prior = stuck_prior * (1 - np.exp(-(motion**2) / (2 * model.STUCK_SEPARATION * noise + unresolved)))
    rotated = track.displacement * np.exp(-1j * np.angle(known.flow))
    good = (1 - stuck_prior) * _compute_student_density(rotated - motion, along_variance, across_variance)
    stuck = stuck_prior * _compute_student_density(rotated, stuck_variance, stuck_variance)
    wild_radius = (model.WILD_PX + model.WILD_PX_PER_YEAR * pairs.years) * pixel + motion
    wild = MAP_WILD_PRIOR / (np.pi * (wild_radius**2 + model.WILD_SIGMAS**2 * along_variance))
    return good / (good + stuck + wild), stuck / (good + stuck + wild)


def _compute_student_density(residual: Complex, along_variance: Float, across_variance: Float) -> Float:
    """Return the density of a bivariate Student's t; the real part of a residual lies along the flow."""
    squared_distance = residual.real**2 / along_variance + residual.imag**2 / across_variance
    kernel = (1 + squared_distance / DEGREES_OF_FREEDOM) ** -(DEGREES_OF_FREEDOM / 2 + 1)
    return np.asarray(kernel / (2 * np.pi * np.sqrt(along_variance * across_variance)))


def fit_gain(track: Track, precision: Float, pairs: Pairs, flow: complex, prior_variance: float) -> Gain:
    """Return the posterior of how far a cell follows its glacier's changes of speed; `track.gain` is the prior mean."""
    along = (track.displacement * np.exp(-1j * np.angle(flow))).real
    # The unknowns are the speed and the step of the gain. Pairs with a common image are not independent.
    design = np.stack([pairs.years + track.gain * track.gained, abs(flow) * track.gained], 1)
    weight = precision / (1 + len(precision) / (2 * len(pairs.interval_years)))
    covariance = np.linalg.inv(design.T @ (weight[:, None] * design) + np.diag([0, 1 / prior_variance]))
    _, step = covariance @ design.T @ (weight * along)
    return Gain(track.gain + step, covariance[1, 1])


def fit_cell(track: Track, precision: Float, pairs: Pairs, sizes: Model) -> Estimate:
    """Return the mean of a cell by generalised least squares; `precision` is that of each pair's own error."""
    weights = _weigh_pairs(track, precision, pairs, sizes)
    variance = 1 / (weights @ compute_travel(track, pairs))
    return Estimate(complex(variance * weights @ track.displacement), float(variance))


def measure_path_years(track: Track, precision: Float, pairs: Pairs, sizes: Model) -> float:
    """Return the time in which the ice flows from a cell to the place that `fit_cell` has measured [years]."""
    travel = compute_travel(track, pairs)
    weights = _weigh_pairs(track, precision, pairs, sizes)
    return float(weights @ travel**2 / (2 * weights @ travel))


def _weigh_pairs(track: Track, precision: Float, pairs: Pairs, sizes: Model) -> Float:
    """Return the inverse covariance of a cell's pairs, times their travel times."""
    travel = compute_travel(track, pairs)
    lengths = pairs.interval_years
    images = np.arange(len(lengths))
    network = (images == pairs.image2[:, None]).astype(float) - (images == pairs.image1[:, None])
    # The years of each interval between images that a pair covers, beyond its part in the mean of the period.
    is_covered = (images > pairs.image1[:, None]) & (images <= pairs.image2[:, None])
    excess = is_covered * lengths - np.outer(travel, pairs.interval_shares)
    is_open = lengths > 0
    season = np.stack([pairs.season_cosine, pairs.season_sine])
    outside = np.stack([pairs.before, pairs.after])
    covariance = (
        np.diag(1 / precision)
        + sizes.image_variance * network @ network.T
        + sizes.sun_variance * np.outer(pairs.sun, pairs.sun)
        + sizes.walk_variance * (excess[:, is_open] / lengths[is_open]) @ excess[:, is_open].T
        + sizes.season_variance * season.T @ season
        + sizes.outside_variance * outside.T @ outside
        + pairs.shared.T @ pairs.shared
        + pairs.patterns.T @ pairs.patterns
    )
    return np.asarray(np.linalg.solve(covariance, travel), np.float64)


def pool_pair(
    displacement: Complex, weight: Float, is_stuck: Mask, flow: Flow, years: float, offset_variance: float
) -> tuple[complex, float, complex]:
    """Estimate from all cells of one pair its gained time [years], the precision of that time, and its offset [m].

    The gained time is the displacement beyond steady flow, divided by the mean speed.
    """
    design = np.stack([flow.change * ~is_stuck, np.ones(len(weight))], 1)
    residual = displacement - flow.mean * ~is_stuck * years
    covariance = np.linalg.inv(design.conj().T @ (weight[:, None] * design) + np.diag([0, 1 / offset_variance]))
    gained, offset = covariance @ design.conj().T @ (weight * residual)
    return gained, 1 / covariance[0, 0].real, offset


def solve_offsets(groups: list[Group], network: Float, variance: Float) -> tuple[Complex, Float]:
    """Return the offsets of the images and their covariance, from one fit with the unknowns of all cells."""
    cells = [group for group in groups for _ in group.weight]
    design = np.hstack([np.tile(network, (len(cells), 1)), linalg.block_diag(*(cell.basis.T for cell in cells))])
    prior = np.concatenate([1 / variance, *(cell.prior_precision for cell in cells)])
    weight = np.concatenate([group.weight.ravel() for group in groups])
    displacement = np.concatenate([group.displacement.ravel() for group in groups])
    covariance = np.linalg.inv(design.T @ (weight[:, None] * design) + np.diag(prior))
    unknowns = covariance @ design.T @ (weight * displacement)
    n_images = len(variance)
    return unknowns[:n_images], covariance[:n_images, :n_images]


def pool_neighbours(own: Estimates, is_ice: Mask, ties: Ties, y: int, x: int) -> Estimate:
    """Return the flow of a cell as the solution of the Markov random field in its window."""
    distance = np.abs(np.indices(is_ice.shape) - np.reshape([y, x], (2, 1, 1))).max(0)
    is_tied = (distance <= RADIUS_CELLS) & (is_ice == is_ice[y, x])
    rows, columns = np.nonzero(is_tied)
    is_adjacent = abs(rows - rows[:, None]) + abs(columns - columns[:, None]) == 1
    is_known = np.isfinite(own.local_error[is_tied])
    measured = np.where(is_known, own.flow[is_tied], 0)
    unshared = own.common_error[is_tied] - own.common_error[is_tied][is_known].min()
    noise = np.where(is_known, own.local_error[is_tied] ** 2 + unshared**2, np.inf)
    flow = measured
    for _ in range(ROUNDS):
        squared_distance = abs(measured - flow) ** 2 / noise
        precision = np.minimum((DEGREES_OF_FREEDOM + 2) / (DEGREES_OF_FREEDOM + squared_distance), 1) / noise
        variation = (ties.step + ties.fraction * np.maximum(abs(flow), abs(flow[:, None]))) ** 2
        jump = abs(measured - measured[:, None]) ** 2 - JUMP_VARIANCES * (noise + noise[:, None] + variation)
        tie = is_adjacent * ties.strength / (variation + np.maximum(jump, 0))
        covariance = np.linalg.pinv(np.diag(precision + tie.sum(1)) - tie, hermitian=True)
        flow = covariance @ (precision * measured)
    (centre,) = np.flatnonzero((rows == y) & (columns == x))
    return Estimate(complex(flow[centre]), float(covariance[centre, centre]))
