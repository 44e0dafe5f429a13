"""The offsets of whole images, for pairs that no stable ground has corrected. Such pairs are called *free*.

Ice keeps its pattern of flow, so the cells of a sample show how the images lie relative to each other. A stuck match
measures the offsets alone: standing relief serves as stable ground. Offsets that grow steadily with time look like a
uniform flow. The prior and the `margins` of the ice bound that drift, and what they leave is an error that all cells
share. Where the cells clearly speed up and slow down together, only the prior bounds offsets that follow these changes.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import sparse

from .margins import NO_DRIFT, Drift
from .model import SUN_PX, UNSTEADY_FRACTION, Complex, Float, Indices, Mask, read_flow
from .pairs import Pairs
from .sample import Classed, Group, compute_robust_weights, estimate_covariance, measure_misclosure, solve_offsets

CREEP_PX_PER_YEAR = 0.1
"""The prior 1 sigma of a velocity that all stuck matches share. They keep a little of the motion, which would otherwise
count as image offsets and slow the map."""
_MIN_STUCK_SHARE = 0.02
"""Stuck matches serve as stable ground if they are this share of the long pairs' vectors. Fewer may be outliers that
lie near zero by chance: they would pull the offsets towards them, and so make further outliers look stuck."""
_UNSEEN_OFFSETS = 2
"""The offsets lose two degrees of freedom: no pair shows a shift of all images, or tells a steady drift from flow."""
_CELLS_WITH_SAME_LIGHT = 16
"""The number of cells that count as one independent observation in the errors of the image offsets. It exceeds
`CELLS_PER_CHIP`, because cells share not only pixels but also the illumination."""
_MAX_CELLS_FOR_OFFSETS = 32
"""In the errors of the offsets, a sample counts as no more independent cells than this."""
_REMAINING_FRACTION = 0.1
"""This fraction of a stated registration error always remains: no image is off by exactly the same everywhere."""
_FREE_PRECISION = 1e-18
"""The prior precision of a cell's velocity; it only keeps cells without a good pair solvable. Summed over a sample, it
must stay far below that of the offsets even for a pair of a day, or it moves a part of the flow into them."""
_MAX_DRIFT_SIGMAS = 5.0
"""Images do not drift by more than this. The ice then crosses its outline, as a sliding block or a shelf does."""
_DECIMALS = 4
"""Results are rounded [m], so that they do not depend on the threads of the linear algebra."""


class _Hypothesis(NamedTuple):
    """An assumption on how closely the sampled cells follow their glacier's changes of speed."""

    gain_sigma: float
    """1 sigma of a cell's gain around 1."""
    penalty: float
    """The hypothesis wins only if it lowers the chi-square of the image offsets by this much."""


_FOLLOWING = _Hypothesis(gain_sigma=0.1, penalty=0.0)
"""The hypothesis that the cells closely follow their glacier's changes of speed."""
_INDEPENDENT = _Hypothesis(gain_sigma=100.0, penalty=12.0)
"""The hypothesis that the cells change independently, as quiet ice beside a surge does. The penalty is three sigmas."""


class _Candidate(NamedTuple):
    """The image offsets that were estimated under one hypothesis on the cells' changes of speed."""

    image_offsets: Complex
    """The offset of each image that is in a pair which no stable ground has corrected [m]."""
    moving: list[Group]
    """The moving cells from which the offsets were solved, in one group for each pace."""
    cost: float
    """The score by which hypotheses are compared, lowest best: the chi-square of the offsets plus a fixed penalty."""


class Offsets(NamedTuple):
    """The estimated registration offsets of pairs and images, and the errors that remain after their removal."""

    velocity: NDArray[np.complex64]
    """(pairs,): the offsets as velocities, to be subtracted [meter/year]."""
    pairs: Pairs
    """The pairs with their remaining errors. If offsets were estimated, the last row of `shared` is the error that
    looks like a uniform flow."""
    of_images: Complex
    """The offset of each image of `pairs` [m]; NaN if stable ground has already corrected all its pairs."""


class OffsetSolver:
    """An iterative estimator of the image offsets of the pairs that no stable ground has corrected ("free" pairs).

    The other pairs keep their values and errors.

    Parameters
    ----------
    pairs : Pairs
    is_free : (pairs,) bool
    pixel : float
        The side of a pixel of the images [m].

    Attributes
    ----------
    pair_offsets : (pairs,) complex
        The offsets so far [m].
    pairs : Pairs
        The pairs, with the registration errors that these offsets leave.
    """

    def __init__(self, pairs: Pairs, is_free: Mask, pixel: float) -> None:
        self.pair_offsets: Complex = np.zeros(len(is_free), complex)
        self.pairs = pairs
        self._is_free = is_free
        self._pixel = pixel
        n_images = len(pairs.interval_years) - 1
        self._image_offsets = np.full(n_images, complex(np.nan))
        self._moving: list[Group] = []
        self._margin_precision = 0.0
        if is_free.any():
            self._network = build_network(pairs, is_free)
            self._slope = self._network.T @ pairs.years / (pairs.years @ pairs.years)  # from offsets to their drift
            self._stated_pair_error = np.sqrt(pairs.registration_variance)
            self._stated_image_variance = _share_among_images(self._network, self._stated_pair_error**2)
            self._prior_variance = self._stated_image_variance
            self._set_registration(self._stated_pair_error)

    def improve(
        self, sample: Classed, gained: Float, pace_rows: Indices, drift: Drift = NO_DRIFT, *, use_stuck: bool
    ) -> None:
        """Solve for the offsets anew, and update `pair_offsets` and `pairs`.

        `gained` is laid out as `Pairs.gained`, and `pace_rows` gives each sampled cell's row in it. `drift` is what the
        margins show with the offsets so far. With `use_stuck`, stuck vectors serve as stable ground.
        """
        noise_variance = sample.matching_variance + self.pairs.registration_variance
        standing = self._group_standing(sample, noise_variance, use_stuck=use_stuck)
        # A pace that gains no time is no pace.
        pace_rows = np.where(gained[pace_rows].any(1), pace_rows, 0)
        # The cells follow their pace, unless that takes offsets which chance does not explain.
        hypotheses = [_FOLLOWING, _INDEPENDENT] if pace_rows.any() else [_FOLLOWING]
        candidates = []
        for hypothesis in hypotheses:
            moving = self._group_moving(sample, noise_variance, gained, pace_rows, hypothesis.gain_sigma)
            image_offsets = solve_offsets([*moving, standing], self._network, self._prior_variance)
            cost = hypothesis.penalty + np.sum(np.abs(image_offsets) ** 2 / self._prior_variance)
            candidates.append(_Candidate(image_offsets, moving, cost))
        best = min(candidates, key=lambda candidate: candidate.cost)

        free_images = np.union1d(self.pairs.image1[self._is_free], self.pairs.image2[self._is_free])
        self._moving = best.moving
        image_offsets = self._add_drift(best.image_offsets, drift)
        self._image_offsets[free_images] = image_offsets
        self._prior_variance = _widen_variance(self._stated_image_variance, best.image_offsets)
        self.pair_offsets = np.asarray(self._network @ image_offsets).round(_DECIMALS)
        misclosure = measure_misclosure([*best.moving, standing], self.pair_offsets)
        self._set_registration(np.hypot(_REMAINING_FRACTION * self._stated_pair_error, misclosure))

    def finish(self) -> Offsets:
        """Return the offsets, and the pairs with all errors that remain."""
        pairs = self.pairs
        if self._moving:
            covariance = self._estimate_covariance()
            response = covariance @ self._slope
            precision = self._margin_precision
            covariance -= np.outer(response, response) * precision / (1 + precision * self._slope @ response)
            pairs = _add_offset_errors(pairs, self._network, covariance)
        velocity = (self.pair_offsets / pairs.years).astype(np.complex64)
        return Offsets(velocity, pairs, self._image_offsets)

    def _estimate_covariance(self) -> Float:
        """Return the covariance of the image offsets, without what the margins show [m2]."""
        # Slow ice may pass for standing relief, so stuck matches do not lower the errors.
        n_cells = sum(len(group.weight) for group in self._moving)
        independent_share = min(1 / _CELLS_WITH_SAME_LIGHT, _MAX_CELLS_FOR_OFFSETS / n_cells)
        groups = [group._replace(weight=independent_share * group.weight) for group in self._moving]
        return estimate_covariance(groups, self._network, self._prior_variance)

    def _add_drift(self, image_offsets: Complex, drift: Drift) -> Complex:
        """Update image offsets by the drift at the margins, as one more observation (a Kalman step)."""
        self._margin_precision = 0.0
        if not drift.precision.any():
            return image_offsets
        response = self._estimate_covariance() @ self._slope
        variance = self._slope @ response
        years = self.pairs.years
        change = self._slope @ image_offsets - years @ self.pair_offsets / (years @ years)
        remaining = drift.velocity - [change.real, change.imag]
        weighted = np.linalg.solve(np.eye(2) + variance * drift.precision, drift.precision @ remaining)
        if remaining @ weighted > _MAX_DRIFT_SIGMAS**2:
            return image_offsets
        # Both components have one error, so it is that of the direction which the margins show least.
        self._margin_precision = max(np.linalg.eigvalsh(drift.precision)[0], 0.0)
        return np.asarray(image_offsets + response * complex(*weighted))

    def _group_moving(
        self, sample: Classed, noise_variance: Float, gained: Float, pace_rows: Indices, gain_sigma: float
    ) -> list[Group]:
        """Return the good vectors minus the effect of their glacier's changes of speed (pace), in one group per pace.

        The unknowns of a cell are its velocity, its drift with the sun and, if it has a pace, its departure from it.
        """
        displacement = np.nan_to_num(sample.displacement)
        residual = displacement - self.pair_offsets - sample.motion
        change_variance = np.abs(UNSTEADY_FRACTION * sample.motion) ** 2
        weight = compute_robust_weights(sample.p_good, residual, noise_variance + change_variance)
        flow = np.nan_to_num(read_flow(sample.fits))
        without_pace = displacement - flow[:, None] * gained[pace_rows]
        groups = []
        for row in np.unique(pace_rows):
            is_member = pace_rows == row
            basis = [self.pairs.years, self.pairs.sun]
            prior_precision = [_FREE_PRECISION, (SUN_PX * self._pixel) ** -2]
            if gained[row].any():
                departure_sigma = gain_sigma * np.abs(flow[is_member]).mean()  # [meter/year]
                basis.append(gained[row])
                prior_precision.append(1 / (departure_sigma**2 + 1))
            groups.append(Group(without_pace[is_member], weight[is_member], np.stack(basis), np.array(prior_precision)))
        return groups

    def _group_standing(self, sample: Classed, noise_variance: Float, *, use_stuck: bool) -> Group:
        """Average the stuck vectors into one cell, whose only unknown is a slow creep."""
        # All or nothing: a little weight from each of many moving matches would add up, and pull the ice towards rest.
        is_used = (sample.p_stuck > 0.5) & use_stuck
        # Pairs that stick within a season keep up to a tenth of the ice's motion, far more than the creep allows.
        sticks_early = self.pairs.may_be_short & (self.pairs.years >= sample.fits["short_years"][:, None])
        is_used &= ~sticks_early
        n_long = np.isfinite(sample.displacement[:, ~self.pairs.may_be_short]).sum()
        is_used &= is_used.sum() >= _MIN_STUCK_SHARE * n_long
        displacement = np.nan_to_num(sample.displacement)
        residual = displacement - self.pair_offsets
        weight = compute_robust_weights(np.where(is_used, sample.p_stuck, 0), residual, noise_variance)
        total_weight = weight.sum(0, keepdims=True)
        mean = (weight * displacement).sum(0) / np.where(total_weight > 0, total_weight, 1)
        creep_precision = (CREEP_PX_PER_YEAR * self._pixel) ** -2
        return Group(mean, total_weight, self.pairs.years[None], np.array([creep_precision]))

    def _set_registration(self, error: Float) -> None:
        """Set the registration error of the uncorrected pairs to `error` (pairs,), along both axes [m]."""
        self.pairs = self.pairs._replace(registration=np.where(self._is_free, error, self.pairs.registration))


def build_network(pairs: Pairs, is_free: Mask) -> sparse.csr_array:
    """Return the incidence matrix (pairs, images) of the pairs in `is_free`: -1 at image 1, +1 at image 2."""
    rows = np.flatnonzero(is_free)
    _, columns = np.unique(np.concatenate([pairs.image1[rows], pairs.image2[rows]]), return_inverse=True)
    signs = np.repeat([-1.0, 1.0], rows.size)
    return sparse.csr_array((signs, (np.tile(rows, 2), columns)), (is_free.size, columns.max() + 1))


def _share_among_images(network: sparse.csr_array, pair_variance: Float) -> Float:
    """Return the variance of each image, as half of the mean variance of its pairs."""
    has_image = abs(network)
    return np.asarray(np.maximum(has_image.T @ pair_variance, 1e-12) / (2 * has_image.sum(0)))


def _widen_variance(stated_variance: Float, image_offsets: Complex) -> Float:
    """Return the stated variances of the images, scaled up if their offsets scatter more.

    The stated variance has the weight of one more image.
    """
    degrees_of_freedom = max(len(image_offsets) - _UNSEEN_OFFSETS, 0)
    sum_of_squares = np.sum(np.abs(image_offsets) ** 2 / (2 * stated_variance))
    factor = (sum_of_squares + 1) / (degrees_of_freedom + 1)
    return np.asarray(stated_variance * max(round(float(factor), 2), 1.0))


def _add_offset_errors(pairs: Pairs, network: sparse.csr_array, covariance: Float) -> Pairs:
    """Return the pairs with the errors of image offsets that have this posterior covariance.

    The part that looks like a uniform flow becomes a row of `shared`. The rest widens each pair's `registration`.
    """
    flow_pattern = network.T @ pairs.years
    uniform_error = network @ (covariance @ flow_pattern) / np.sqrt(flow_pattern @ covariance @ flow_pattern)
    pair_variance = (network * (network @ covariance)).sum(1)
    other_variance = np.maximum(pair_variance - uniform_error**2, 0)
    return pairs._replace(
        registration=np.sqrt(pairs.registration**2 + other_variance).round(_DECIMALS + 2),
        shared=np.vstack([pairs.shared, uniform_error.round(_DECIMALS + 2)]),
    )
