"""What the cells of a map share: the offsets of the images, and each glacier's relative speed through time (pace).

Both come from one fixed sample. Its vectors are classed, pooled into paces, and solved for the offsets, in turn. So a
long pair is judged by the speed of its own time, and a change of speed does not pass for offsets.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from ...core.grid import YEAR_DAYS
from .._outlines import MIN_CELLS
from .._pace.curve import Pace
from .gains import remove_gain_prior
from .margins import measure_drift
from .model import (
    CELLS_PER_CHIP,
    MIN_GAIN_SIGMA,
    Complex,
    Fits,
    Float,
    Indices,
    Mask,
    Vectors,
    has_flow,
    read_flow,
    sum_variances,
)
from .offsets import Offsets, OffsetSolver
from .pace import Pooled, fit_pace
from .paced_offsets import fit_offset_speed, widen_drift
from .pairs import Pairs
from .passes import fit_alone
from .sample import Classed, Flow, compute_robust_weights, pool_pairs

_MOVING_SIGMAS = 2.5
"""A cell informs its glacier's speed history only if its speed exceeds this many sigmas."""
MIN_TRAVEL_PX = 2.0
"""A glacier's speed history is trusted only if its ice travels this far from the first image to the last. Snow and
shadows shift rock by a pixel or more, and not steadily."""
_MAX_FALSE_TRAVEL_PX = 4.0
"""If most moving cells travel less, their motion may be false. It is twice `MIN_TRAVEL_PX`, as a margin."""
_PATCH_RADIUS_PX = 64.0
"""The distance up to which cells share a false motion: two chips."""
_OFFSET_ITERATIONS = 6
"""The most iterations over the sample if the image offsets of any pair must be estimated."""
_SETTLED_PX = 0.005
"""The offsets have settled when an iteration moves none by more than this, half the least error of a pair."""
_PACE_ITERATIONS = 3
"""The number of fits of the glaciers' speed histories if any of them shows a significant change."""
_STEADY_ITERATIONS = 2
"""The most fits of the speed histories if none changes significantly. The first fit does not know the offsets yet."""
_POOLING_ITERATIONS = 3
"""The number of reweighting steps when the cells of a glacier are pooled robustly in each pair."""
_MAX_CELLS_FOR_PACE = 64
"""The most independent cells that a sample counts as in a glacier's speed history. `offsets` allows fewer, because it
cannot estimate the size of its errors from the motion across the flow."""
_OWN_GAIN_SIGMAS = 3.0
"""A sampled cell is taken to follow its glacier wholly (gain 1) unless its gain differs by this many sigmas. Otherwise
the gains and the glacier's speed history would fit each other's noise."""
_RESOLVED_SIGMAS = 5.0
"""A long pair that moves by fewer sigmas may be stuck unnoticed, and would pass for a slow year."""


class Sample(NamedTuple):
    """The fixed sample of cells from which the image offsets and the glaciers' speed histories are estimated."""

    vectors: Vectors
    """The measured velocities, with the offsets still in them."""
    outline: Indices
    """(cells,): the number of each cell's glacier outline, from 1; 0 for cells that get no speed history."""
    position: Complex
    """(cells,): the place of each cell on the map [px]."""
    inward: Complex
    """(cells,): the direction into the ice near a margin, and 0 elsewhere; see `find_margins`."""
    parallax_error: Float
    """(pairs,): 1 sigma of the parallax that is left in each pair [meter/year]."""


class Shared(NamedTuple):
    """The image offsets and the glaciers' speed histories (paces) that were estimated from a sample of cells."""

    offsets: Offsets
    """The image offsets. `offsets.pairs.gained` has a row for each speed history, in the order of `paces`."""
    paces: dict[int, Pace]
    """The pace of each outline that has one, by the number of the outline."""


def estimate_shared(
    sample: Sample, pairs: Pairs, fields: Mapping[str, Any], is_free: Mask, pixel: float, period: Float | None = None
) -> Shared:
    """Estimate each glacier's relative speed through time, and the image offsets of the pairs in `is_free`.

    The other pairs keep their values and errors. `fields` describe the same pairs as `Observations` does.
    Images outside the `period` are borrowed [days since 1970].
    """
    needs_offsets = is_free.any()
    solver = OffsetSolver(pairs, is_free, pixel)
    paces: dict[int, Pace] = {}
    has_trusted_pace = False
    for iteration in range(_OFFSET_ITERATIONS if needs_offsets else _PACE_ITERATIONS):
        is_first = iteration == 0
        paced_pairs = solver.pairs._replace(gained=_tabulate_gained(paces, pairs, fields))
        classed = _classify(sample.vectors, solver.pair_offsets, paced_pairs, _find_pace_rows(sample, paces), pixel)
        if iteration < _count_pace_fits(has_trusted_pace):
            paces = _fit_paces(sample, classed, pairs, fields, period, short_only=is_first)
        has_trusted_pace = any(pace.has_change for pace in paces.values())
        if needs_offsets:
            previous = solver.pair_offsets
            # Steady flow has classed the first pairs, so the quiet years of a changing glacier look stuck.
            may_be_misclassed = is_first and has_trusted_pace
            gained = _tabulate_gained(paces, pairs, fields)
            drift = measure_drift(classed.fits, sample.inward, sample.position)
            solver.improve(classed, gained, _find_pace_rows(sample, paces), drift, use_stuck=not may_be_misclassed)
            has_settled = np.abs(solver.pair_offsets - previous).max() < _SETTLED_PX * pixel
            if has_settled and iteration + 1 >= _count_pace_fits(has_trusted_pace):
                break
        elif not has_trusted_pace:
            break
    offsets = solver.finish()
    paces = {number: replace(pace, offset_speed=fit_offset_speed(pace, offsets)) for number, pace in paces.items()}
    offsets = widen_drift(offsets, paces.values(), is_free)
    paced_pairs = offsets.pairs._replace(gained=_tabulate_gained(paces, pairs, fields))
    return Shared(offsets._replace(pairs=paced_pairs), paces)


def _count_pace_fits(has_trusted_pace: bool) -> int:
    return _PACE_ITERATIONS if has_trusted_pace else _STEADY_ITERATIONS


def _tabulate_gained(paces: dict[int, Pace], pairs: Pairs, fields: Mapping[str, Any]) -> Float:
    """Return each glacier's displacement beyond steady flow in each pair, over its mean speed, as `Pairs.gained`."""
    changes = [pace.measure_change(fields["t1"], fields["t2"]) for pace in paces.values()]
    return np.vstack([np.zeros(len(pairs.years)), *changes]) * pairs.years


def _find_pace_rows(sample: Sample, paces: dict[int, Pace]) -> Indices:
    """Return for each sampled cell the row of its glacier in `Pairs.gained`; 0 if it has no speed history."""
    return renumber(sample.outline, list(paces))


def renumber(outline: Indices, kept: list[int]) -> Indices:
    """Number some outlines from 1 on, and give all others 0.

    Examples
    --------
    >>> renumber(np.array([0, 1, 2, 3]), [1, 3]).tolist()
    [0, 1, 0, 2]
    """
    numbers = np.zeros(int(outline.max(initial=0)) + 1, np.intp)
    numbers[kept] = np.arange(1, len(kept) + 1)
    return np.asarray(numbers[outline])


def _classify(vectors: Vectors, pair_offsets: Complex, pairs: Pairs, pace_rows: Indices, pixel: float) -> Classed:
    """Fit each cell of a sample alone, with the offsets [m] and the paces so far."""
    corrected_flow = (vectors.flow - pair_offsets / pairs.years).astype(np.complex64)
    fitted = fit_alone(vectors._replace(flow=corrected_flow), pairs, pace_rows, pixel)
    flow = np.nan_to_num(read_flow(fitted.fits))
    gain = np.nan_to_num(fitted.fits["gain"])
    travel = pairs.years + gain[:, None] * pairs.gained[pace_rows]
    return Classed(
        displacement=np.asarray(vectors.flow * pairs.years, complex),
        matching_variance=vectors.variances.mean(0) * pairs.years**2,
        p_good=fitted.p_good,
        p_stuck=fitted.p_stuck,
        motion=np.asarray(flow[:, None] * travel, complex),
        fits=fitted.fits,
    )


def _fit_paces(
    sample: Sample, classed: Classed, pairs: Pairs, fields: Mapping[str, Any], period: Float | None, *, short_only: bool
) -> dict[int, Pace]:
    """Return the paces of the outlines that have one, by the number of the outline."""
    period_years = (fields["t2"].max() - fields["t1"].min()) / YEAR_DAYS
    pixel_speed = fields["pixel"] / period_years  # of ice that travels one pixel in the period
    paces = {}
    for number in np.unique(sample.outline[sample.outline > 0]).tolist():
        is_inside = sample.outline == number
        pooled = _pool_outline(classed.select(is_inside), pairs, sample.position[is_inside], pixel_speed)
        if pooled is None:
            continue
        # Parallax varies over the ice, as a change of speed does. No contrast between cells tells the two apart.
        pooled = pooled._replace(error=np.maximum(pooled.error, sample.parallax_error / pooled.speed))
        pace = fit_pace(pooled, fields, period, short_only=short_only)
        if pace is None:
            continue
        has_travelled = pooled.speed >= MIN_TRAVEL_PX * pixel_speed
        paces[number] = pace if has_travelled else replace(pace, trust=0.0)
    return paces


def _pool_outline(cells: Classed, pairs: Pairs, position: Complex, pixel_speed: float) -> Pooled | None:
    """Pool the cells of an outline pair by pair, with robust weights; None if too few of them move."""
    flow = _read_paced_flow(cells.fits)
    if np.count_nonzero(flow.change) < MIN_CELLS:
        return None
    is_stuck = cells.p_stuck > 0.5
    displacement = np.nan_to_num(cells.displacement)
    variance = cells.matching_variance + np.abs(MIN_GAIN_SIGMA * cells.motion) ** 2
    independent_share = min(1 / CELLS_PER_CHIP, _MAX_CELLS_FOR_PACE / len(displacement))
    prior_weight = _rate_vectors(cells, pairs) * independent_share
    offset_variance = pairs.registration_variance + (pairs.shared**2).sum(0) + 1e-12

    # A vector's residual is its difference from the others of its pair. So an event in one pair alone is kept.
    residual = np.zeros_like(displacement)
    for _ in range(_POOLING_ITERATIONS):
        weight = compute_robust_weights(prior_weight, residual, variance)
        pooled = pool_pairs(displacement, weight, is_stuck, flow, pairs.years, offset_variance)
        motion = flow.mean[:, None] * pairs.years + flow.change[:, None] * np.nan_to_num(pooled.gained)
        residual = displacement - pooled.offset - np.where(is_stuck, 0, motion)

    influence = (weight * ~is_stuck).sum(1) * np.abs(flow.change) ** 2
    if not influence.any():
        return None
    pace = 1 + pooled.gained / pairs.years
    error = pooled.precision**-0.5 / pairs.years
    speed = float(np.average(np.abs(flow.mean), weights=influence))
    if speed >= MIN_TRAVEL_PX * pixel_speed:  # a slower pace is not trusted, whatever its error
        overcount = independent_share / _measure_independence(flow, position, pixel_speed)
        error = error * np.sqrt(max(overcount, 1))
    return Pooled(pace, error, speed)


def _measure_independence(flow: Flow, position: Complex, pixel_speed: float) -> float:
    """Return the fraction of an independent observation that a moving cell is, if a false patch counts as one.

    Ice that moves at `pixel_speed` travels one pixel in the period.
    """
    is_moving = flow.change != 0
    if np.median(np.abs(flow.mean[is_moving])) >= _MAX_FALSE_TRAVEL_PX * pixel_speed:
        return 1.0
    is_same_patch = np.abs(position[is_moving, None] - position[is_moving]) <= _PATCH_RADIUS_PX
    return float(1 / is_same_patch.sum(1).mean())


def _read_paced_flow(fits: Fits) -> Flow:
    """Return the flows of fitted cells. A cell that does not clearly move gets no `change`, and shows only offsets."""
    flow = np.nan_to_num(read_flow(fits))
    variance = sum_variances(fits) / 2
    is_moving = has_flow(fits) & (np.abs(flow) ** 2 > _MOVING_SIGMAS**2 * variance)
    measured = remove_gain_prior(fits)
    has_own_gain = (measured.gain - 1) ** 2 * measured.precision > _OWN_GAIN_SIGMAS**2
    gain = is_moving * np.where(has_own_gain, fits["gain"], 1.0)
    # Only the product of gain and pace shows in the pairs. The cells that change most get a gain of 1.
    weight = np.abs(flow) ** 2 * np.maximum(gain, 0)
    usual_gain = np.average(gain, weights=weight) if weight.any() else 1.0
    return Flow(mean=flow, change=flow * gain / usual_gain)


def _rate_vectors(cells: Classed, pairs: Pairs) -> Float:
    """Return the weight, from 0 to 1, of each vector (cells, pairs) in its glacier's speed history."""
    is_valid = np.isfinite(cells.displacement + cells.matching_variance) & has_flow(cells.fits)[:, None]
    is_long = is_valid & (pairs.years >= cells.fits["short_years"][:, None])
    is_stuck = cells.p_stuck > 0.5
    # Cells that are seldom seen do not know their mean.
    n_valid = is_valid.sum(1, keepdims=True)
    rating = is_valid * (n_valid / n_valid.max()) ** 2
    # Where many long pairs stick, the other long pairs read slow, too.
    stuck_share = is_stuck.sum(1, keepdims=True) / (is_long.sum(1, keepdims=True) + 1)
    long_factor = np.where(is_stuck, 1, (1 - stuck_share) ** 2)
    is_resolved = np.abs(cells.motion) ** 2 >= _RESOLVED_SIGMAS**2 * cells.matching_variance
    long_factor = np.where(is_resolved, long_factor, 0)
    return np.asarray(np.where(is_long, rating * long_factor, rating))
