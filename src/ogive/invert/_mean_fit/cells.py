"""The mean velocity of each cell from its own pairs, estimated in turn with their classes and the cell's gain."""

import math
from typing import NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import square
from ...core._jit.records import Records
from ...core._jit.references import borrow
from ...core._velocity.short_pairs import MATCH, Match, find_short_pairs
from .._numerics.structs import JIT
from .._priors import MAP_IMAGE_SHARE, MAP_SHORT_YEARS, MAP_STUCK_PRIOR
from .cell_errors import split_errors
from .classes import classify, count_classes, estimate_median, is_random, measure_unsteadiness
from .gains import fit_gain, measure_coverage, set_travel_times
from .model import (
    BIAS_FRACTION,
    BIAS_PX,
    MEMORY_YEARS,
    MIN_GAIN_SIGMA,
    SEASON_YEARS,
    SUN_PX,
    Cell,
    Estimate,
    Fits,
    Gain,
    Model,
    Priors,
    Real,
    Scratch,
    Vectors,
    make_empty_fits,
)
from .pairs import Pairs
from .relief import measure_contradiction
from .weights import measure_path_years, solve_weights, tabulate_errors

_ITERATIONS = 3
"""The number of rounds in which a cell's pairs are classified and its mean velocity is estimated anew."""


class FittedCells(NamedTuple):
    """The fits of several cells, with the class probabilities of their vectors."""

    fits: Fits
    """(cells,): the record of each cell's fit; NaN in cells without a vector."""
    p_good: Real
    """(cells, pairs): the posterior probability that a vector is good; 0 where there is none."""
    p_stuck: Real
    """(cells, pairs): the posterior probability that a vector is stuck at zero displacement; 0 where there is none."""


class _TypicalNoise(NamedTuple):
    """The variance of the displacement of a cell's typical pair [m2]."""

    total: float
    """The whole stated variance."""
    matching: float
    """The part that is not due to the offsets of whole images."""
    pattern_share: float
    """The share of the stated variance that is in `Pairs.patterns`. They replace as much of the assumed errors."""


class _Solution(NamedTuple):
    """The outcome of a cell's last iteration."""

    mean: Estimate
    """The mean of the cell's own pairs."""
    gain: Gain
    """The posterior of the gain: how far the cell follows its glacier's changes of speed."""
    model: Model
    """The sizes of the errors with which the mean was weighted."""


def fit_cells(vectors: Vectors, pairs: Pairs, priors: Priors, pixel: float) -> FittedCells:
    """Fit the mean velocity of each cell, independently of the others. `pixel` is the images' pixel size [m]."""
    shape = vectors.flow.shape
    fitted = FittedCells(make_empty_fits(shape[0]), np.zeros(shape, np.float32), np.zeros(shape, np.float32))
    _fit_cells(vectors, pairs, priors, float(pixel), allocate_cell(pairs), allocate_scratch(pairs), fitted)
    return fitted


def allocate_cell(pairs: Pairs) -> Cell:
    """Return an empty cell with room for all pairs."""
    n_pairs = len(pairs.years)
    return Cell(
        pair=np.empty(n_pairs, np.int64),
        displacement=np.empty(n_pairs, np.complex128),
        stated_variance=np.empty(n_pairs),
        vx_variance=np.empty(n_pairs, np.float32),
        vy_variance=np.empty(n_pairs, np.float32),
        gained=np.empty(n_pairs),
        is_short=np.empty(n_pairs, np.bool_),
        stuck_prior=np.empty(n_pairs),
        travel=np.empty(n_pairs),
        p_good=np.empty(n_pairs),
        p_stuck=np.empty(n_pairs),
        precision=np.empty(n_pairs),
        weight=np.empty(n_pairs),
    )


def allocate_scratch(pairs: Pairs) -> Scratch:
    """Return work arrays with room for all pairs and images."""
    n_pairs = len(pairs.years)
    n_intervals = len(pairs.interval_years)
    errors_by_pair = tabulate_errors(pairs)
    return Scratch(
        median_values=np.empty((3, n_pairs)),
        cg_residual=np.empty(n_pairs),
        cg_direction=np.empty(n_pairs),
        cg_product=np.empty(n_pairs),
        errors_by_pair=errors_by_pair,
        errors_of_cell=np.empty(errors_by_pair.shape[::-1]),
        projections=np.empty(errors_by_pair.shape[1]),
        image_sums=np.empty(n_intervals),
        walk_positions=np.empty(n_intervals),
    )


@njit(**JIT)
def _fit_cells(
    vectors: Vectors,
    pair_arrays: Pairs,
    priors: Priors,
    pixel: float,
    cell_arrays: Cell,
    scratch_arrays: Scratch,
    fitted: FittedCells,
) -> None:
    """Fill `fitted`, one cell after another."""
    pairs = borrow(pair_arrays)
    cell = borrow(cell_arrays)
    scratch = borrow(scratch_arrays)
    for c in range(len(priors)):
        n = _load_pairs(cell, pairs, vectors, c, priors[c])
        if n == 0:
            continue
        set_travel_times(cell, n, pairs, priors[c]["gain"])
        fit = fitted.fits[c]
        fit["short_years"] = priors[c]["short_years"]
        is_first_pass = math.isnan(fit["short_years"])
        if is_first_pass:
            fit["short_years"] = _fill_consensus(fit, cell, n, pairs, pixel)
        _set_stuck_priors(cell, n, pairs, fit["short_years"], priors[c]["stuck_factor"])
        solution = _iterate(cell, n, pairs, priors[c], pixel, scratch)
        if is_first_pass and solution.gain.mean != priors[c]["gain"]:
            # By the pace of a surge, the short pairs of steady ice beside it would contradict their own mean.
            _fill_consensus(fit, cell, n, pairs, pixel)
        _fill_fit(fit, cell, n, pairs, solution, pixel, scratch)
        for k in range(n):
            fitted.p_good[c, cell.pair[k]] = cell.p_good[k]
            fitted.p_stuck[c, cell.pair[k]] = cell.p_stuck[k]


@njit(**JIT)
def _load_pairs(cell: Cell, pairs: Pairs, vectors: Vectors, c: int, prior: np.void) -> int:
    """Fill `cell` with the valid pairs of cell c, and return their number."""
    n = 0
    for p in range(len(pairs.years)):
        velocity = vectors.flow[c, p]
        vx_variance = vectors.variances[0, c, p]
        vy_variance = vectors.variances[1, c, p]
        matching = (vx_variance + vy_variance) * pairs.years[p] ** 2
        variance = (matching + pairs.registration[0, p] ** 2 + pairs.registration[1, p] ** 2) / 2
        if variance > 0 and math.isfinite(velocity.real + velocity.imag + variance):
            cell.pair[n] = p
            cell.displacement[n] = velocity * pairs.years[p]
            cell.stated_variance[n] = variance
            cell.vx_variance[n] = vx_variance
            cell.vy_variance[n] = vy_variance
            cell.gained[n] = pairs.gained[prior["pace_row"], p]
            n += 1
    return n


@njit(**JIT)
def _fill_consensus(fit: np.void, cell: Cell, n: int, pairs: Pairs, pixel: float) -> float:
    """Write into `fit` the velocity on which the shortest pairs agree; return the limit of the short pairs [years]."""
    matches: Records[Match] = np.zeros(n, MATCH)
    for k in range(n):
        match = matches[k]
        match.first = pairs.image1[cell.pair[k]]
        match.second = pairs.image2[cell.pair[k]]
        match.baseline = pairs.years[cell.pair[k]]
        match.travel = cell.travel[k]
        match.displacement = cell.displacement[k]
        match.variance = cell.stated_variance[k]
    short = find_short_pairs(matches, pairs.interval_years, MAP_SHORT_YEARS, pixel)
    fit["consensus_vx"] = short.consensus.flow.real
    fit["consensus_vy"] = short.consensus.flow.imag
    fit["consensus_variance"] = short.consensus.variance
    fit["is_consensus_firm"] = short.consensus.is_firm
    return short.limit


@njit(**JIT)
def _set_stuck_priors(cell: Cell, n: int, pairs: Pairs, short_years: float, stuck_factor: float) -> None:
    """Set the cell's `is_short` and `stuck_prior`. Pairs that outlast its surface stick as often as those of a year."""
    is_surface_lost_early = short_years < MAP_SHORT_YEARS
    for k in range(n):
        p = cell.pair[k]
        cell.is_short[k] = pairs.years[p] < short_years
        if is_surface_lost_early and not cell.is_short[k]:
            cell.stuck_prior[k] = MAP_STUCK_PRIOR
        else:
            cell.stuck_prior[k] = pairs.stuck_prior[p] * stuck_factor


@njit(**JIT, inline="always")
def _iterate(cell: Cell, n: int, pairs: Pairs, prior: np.void, pixel: float, scratch: Scratch) -> _Solution:
    """Estimate the classes, the gain and the mean in turn. Sets the fields of `cell` from `travel` on.

    The prior velocity helps to classify the pairs, but does not enter the cell's own mean.
    """
    noise = _measure_typical_noise(cell, n, pairs)
    prior_flow = Estimate(complex(prior["vx"], prior["vy"]), prior["variance"])
    prior_gain = Gain(prior["gain"], prior["gain_variance"])
    has_prior_flow = math.isfinite(prior_flow.variance)

    gain = prior_gain
    known = prior_flow if has_prior_flow else estimate_median(cell, n, scratch)
    stuck_ratio = 1.0
    for _ in range(_ITERATIONS):
        unsteady_fraction = measure_unsteadiness(cell, n, known)
        model = _build_model(noise, known.flow, unsteady_fraction, gain.variance, prior["outside_fraction"], pixel)
        stuck_ratio = classify(cell, n, pairs, model, known, stuck_ratio, pixel)
        gain = fit_gain(cell, n, pairs, known.flow, prior_gain)
        set_travel_times(cell, n, pairs, gain.mean)
        mean = solve_weights(cell, n, pairs, model, scratch)
        known = _combine(mean, prior_flow) if has_prior_flow else mean
    return _Solution(mean, gain, model)


@njit(**JIT)
def _measure_typical_noise(cell: Cell, n: int, pairs: Pairs) -> _TypicalNoise:
    """Return the geometric mean of the pairs' stated variances, and the part of it that is due to matching.

    Both are weighted by precision: noisy pairs must not spoil the images of precise ones.
    """
    sum_of_weights = 0.0
    sum_of_logs = 0.0
    sum_of_shares = 0.0
    sum_explained = 0.0
    for k in range(n):
        variance = cell.stated_variance[k]
        matching_xy = (cell.vx_variance[k] + cell.vy_variance[k]) * pairs.years[cell.pair[k]] ** 2
        sum_of_weights += 1 / variance
        sum_of_logs += math.log(variance) / variance
        sum_of_shares += matching_xy / (2 * variance**2)
        sum_explained += min(pairs.pattern_variance[cell.pair[k]] / variance, 1.0) / variance
    total = math.exp(sum_of_logs / sum_of_weights)
    return _TypicalNoise(total, total * sum_of_shares / sum_of_weights, sum_explained / sum_of_weights)


@njit(**JIT)
def _build_model(
    noise: _TypicalNoise, flow: complex, unsteady_fraction: float, gain_variance: float, outside: float, pixel: float
) -> Model:
    """Return the sizes of the errors that the pairs of a cell share, given its noise and its flow so far."""
    squared_speed = square(flow)
    return Model(
        image_variance=max(MAP_IMAGE_SHARE - noise.pattern_share, 0.0) * noise.total / 2,
        sun_variance=(1 - noise.pattern_share) * min(noise.matching, (SUN_PX * pixel) ** 2),
        bias=min(BIAS_PX * pixel, BIAS_FRACTION * math.sqrt(noise.matching)),
        season_variance=SEASON_YEARS**2 * squared_speed,
        unsteady_fraction=unsteady_fraction,
        walk_variance=unsteady_fraction**2 * squared_speed * MEMORY_YEARS,
        outside_variance=max(outside, unsteady_fraction) ** 2 * squared_speed,
        paced_variance=(gain_variance + MIN_GAIN_SIGMA**2) * squared_speed,
    )


@njit(**JIT)
def _combine(mean: Estimate, prior: Estimate) -> Estimate:
    """Return the inverse-variance mean of a cell's own mean and its prior flow.

    Both rest on the cell's short pairs, so together they are no more precise than the better one.
    """
    prior_share = mean.variance / (mean.variance + prior.variance)
    return Estimate(mean.flow + prior_share * (prior.flow - mean.flow), min(mean.variance, prior.variance))


@njit(**JIT, inline="always")
def _fill_fit(
    fit: np.void, cell: Cell, n: int, pairs: Pairs, solution: _Solution, pixel: float, scratch: Scratch
) -> None:
    """Write the results of a cell into its record `fit`."""
    flow = solution.mean.flow
    errors = split_errors(cell, n, pairs, solution.model, solution.mean, scratch)
    counts = count_classes(cell, n, pairs)
    coverage = measure_coverage(cell, n, pairs, scratch)
    fit["vx"] = flow.real
    fit["vy"] = flow.imag
    fit["local_error_x"] = errors.local_x
    fit["local_error_y"] = errors.local_y
    fit["common_error_x"] = errors.common_x
    fit["common_error_y"] = errors.common_y
    fit["path_years"] = measure_path_years(cell, n)
    baseline = 2 * fit["path_years"]
    fit["contradiction_error"] = measure_contradiction(cell, n, flow, counts.stuck_prior, baseline, pixel)
    fit["n_good"] = counts.n_good
    fit["n_stuck"] = counts.n_stuck
    fit["stuck_prior"] = counts.stuck_prior
    fit["months"] = counts.months
    fit["is_random"] = is_random(cell, n, flow, pixel)
    fit["gain"] = solution.gain.mean
    fit["gain_variance"] = solution.gain.variance
    fit["pace_excess"] = coverage.pace_excess
    fit["unseen_share"] = coverage.unseen_share
    fit["gap_share"] = coverage.gap_share
