"""Stable ground without outlines: the cells that move as one, by no more than the offset of two scenes.

One pair cannot prove that such cells stand still, because a rigid drift looks exactly like an offset. So either the
dates show that their displacement does not grow with the baseline, or their position among flowing ice makes anything
else unlikely. Without such evidence there is no stable ground.
"""

from typing import NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ...core import grid, ground
from ...core._datasets import standard_input
from ...cube import masks
from ...errors import ParameterError
from .drift import measure_drift
from .rigid import MAX_OFFSET_PX, NEGLIGIBLE_PX, Complex, Population, find_populations, median

Mask = NDArray[np.bool_]

MAX_PAIRS, MAX_CELLS = 32, 2**18
"""Maximum numbers of sampled pairs and cells: 67 MB of displacements. A larger grid is read at every k-th row and
column."""
MIN_CELLS, MIN_FRACTION = 50, 0.05
"""Minimum stable ground: the vectors that `stable_ground` needs, and its fraction of the matched cells."""
MAX_STRAIN = 1.5
"""Largest smooth variation of displacement on stable ground, as a multiple of its noise: DEM errors warp scenes."""
BEND_PER_PX, MAX_BEND_PX = 5e-5, 0.2
"""Warp of stable ground that is always allowed [px]: per pixel of the area's extent, and at most (a full scene)."""
HALF_CHIP_PX = 16
"""Distance at which a default chip no longer sees what moves [px]."""
MIN_FLOW_PX = 0.5
"""Minimum displacement relative to the ground that counts as flow [px]."""
USUAL_OFFSET_PX, LARGE_OFFSET_PX = 0.5, 2.0
"""Largest offsets accepted without a test in time [px]: for ground on one side of flowing ice, and on both sides."""
AMPLE_CELLS = 2 * MIN_CELLS
"""Cells of ground with which a pair can still be corrected if it matches only half of them."""
_MIN_SHORTEST_PAIRS = 3
"""Least number of pairs that count as the shortest of a cell: three outvote a false match."""
_SAME_BASELINE_RATIO = 1.5
"""Pairs up to this multiple of a cell's shortest baseline also count as its shortest: one repeat, but not two."""
_NO_FLOW = "the whole area moves as one, which ice can do as well as misplaced scenes"


class _Candidate(NamedTuple):
    """The candidate for stable ground in one pair, and why that pair alone does not suffice ("" if it does)."""

    population: Population
    objection: str


class Sample(NamedTuple):
    """Displacements (pairs, y, x) [px] of some pairs, at every `stride`-th row and column of a grid of this `shape`."""

    displacements: Complex
    first: NDArray[np.datetime64]
    second: NDArray[np.datetime64]
    days: NDArray[np.float64]
    cell_px: float
    stride: int
    shape: tuple[int, int]

    @classmethod
    def read(cls, velocity: xr.Dataset) -> "Sample":
        """Read at most `MAX_PAIRS` pairs and `MAX_CELLS` cells."""
        pixel = masks.image_pixel(velocity)
        shape = (velocity.sizes["y"], velocity.sizes["x"])
        stride = int(np.ceil(np.sqrt(shape[0] * shape[1] / MAX_CELLS)))
        part = velocity.isel(mid_date=choose_pairs(velocity), y=slice(None, None, stride), x=slice(None, None, stride))
        days = grid.pair_days(part).values
        (first, second) = (part[f"acquisition_date_img{k}"].values for k in (1, 2))
        cell_px = stride * ground.pixel_size(grid.geobox_of(velocity)) / pixel
        return cls(
            _read_displacements(part, days / grid.YEAR_DAYS / pixel), first, second, days, cell_px, stride, shape
        )

    def expand(self, mask: Mask) -> Mask:
        """Return a mask of the sampled cells on the full grid."""
        stride = self.stride
        return mask[
            np.ix_(*(np.minimum((np.arange(n) + stride // 2) // stride, (n - 1) // stride) for n in self.shape))
        ]


@standard_input(directions="unused")
def find_stable_ground(velocity: xr.Dataset) -> xr.DataArray:
    """Find the ground that stands still from the matches alone, where that is safe.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x), filtered and not yet corrected. At most 32 pairs are read, from the shortest baseline to
        the longest.

    Returns
    -------
    xr.DataArray
        bool (y, x) for `stable_ground`, as from `ogive.masks.stable`. All False where no ground is safe: leave the
        pairs uncorrected then. The attribute `reason` explains the result in one sentence.

    Raises
    ------
    ParameterError
        No pairs.

    Notes
    -----
    In each pair, the candidate is the narrow mode of displacements without strain that is nearest to zero. Cells that
    belong to it in most pairs, do not creep over all of them, and lie half a chip from anything else are the ground.
    That margin is narrower if it would leave fewer than 100 cells. Cells that move in their shortest pairs are left
    out, whatever the longer ones show.

    The ground is refused if it drifts by more than a pixel in the period, or in a year. It is accepted if the dates
    bound its drift to less than half the offsets. Otherwise most pairs must show ice that flows past it, no second
    rigid surface that could be the ground as well, and an offset of at most 0.5 px, or 2 px if it lies on both sides of
    the ice.

    Ice that moves less than the noise of the matches counts as ground; so can, in a single pair, a uniform ice field
    within those offsets beside a faster stream. Outlines of rock avoid both.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> bool(find_stable_ground(velocity).any())  # all of it is ice
    False
    """
    if not velocity.sizes.get("mid_date") or "acquisition_date_img1" not in velocity.variables:
        rule = "needs pairs along mid_date, with their dates"
        fix = "pass what track or open_velocity gives"
        raise ParameterError("velocity", rule=rule, value=dict(velocity.sizes), fix=fix)
    sample = Sample.read(velocity)
    stable, reason = find_in_sample(sample)
    attrs = {"long_name": "stable ground", "grid_mapping": "mapping", "reason": reason}
    return xr.DataArray(sample.expand(stable), grid.georeference(grid.geobox_of(velocity)), ("y", "x"), "stable", attrs)


def choose_pairs(velocity: xr.Dataset) -> NDArray[np.intp]:
    """Return the indices of pairs that are spread over baselines and dates, whatever their order."""
    order = np.lexsort((velocity["acquisition_date_img1"].values, np.round(grid.pair_days(velocity).values)))
    return np.sort(order[np.unique(np.linspace(0, order.size - 1, MAX_PAIRS).round().astype(int))])


def _read_displacements(velocity: xr.Dataset, to_pixels: NDArray[np.float64]) -> Complex:
    """Read the displacements (pairs, y, x) [px]; filled cells become NaN, as they are not measurements."""
    vectors = velocity.variables["vx"] + np.complex64(1j) * velocity.variables["vy"]
    if "interp_mask" in velocity:
        vectors = vectors.where(velocity.variables["interp_mask"] != 1)  # type: ignore[no-untyped-call]
    values = vectors.transpose("mid_date", "y", "x").values.astype(np.complex64, copy=False)
    return np.asarray(values * to_pixels.astype(np.float32)[:, None, None])


def find_in_sample(sample: Sample) -> tuple[Mask, str]:
    """Find stable ground in a sample; return the mask and the reason."""
    displacements = sample.displacements
    days = sample.days
    cell_px = sample.cell_px
    valid = np.isfinite(displacements)

    def refuse(reason: str) -> tuple[Mask, str]:
        return np.zeros(valid.shape[1:], bool), f"No stable ground was found: {reason}."

    # 1. The candidate of each pair.
    usable = np.flatnonzero(valid.sum((1, 2)) >= MIN_CELLS)
    if not usable.size:
        return refuse(f"no pair has {MIN_CELLS} vectors")
    candidates = {k: c for k in usable if (c := _find_candidate(displacements[k], cell_px)) is not None}
    if 3 * len(candidates) < usable.size:
        return refuse("no large part of the area moves as one by as little as the offset of two scenes")
    # 2. The cells on which they agree. Pairs that are too short to show the flow that longer ones show abstain.
    if with_flow := [days[k] for k, c in candidates.items() if c.objection != _NO_FLOW]:
        shortest = 0.8 * float(np.median(with_flow))
        candidates = {k: c for k, c in candidates.items() if c.objection != _NO_FLOW or days[k] >= shortest}
    matched = np.asarray(valid.any(0))
    votes = np.sum([c.population.members(displacements[k]) for k, c in candidates.items()], axis=0)
    stable = votes > 0.6 * valid[list(candidates)].sum(0)
    fast = find_fast_cells(sample, matched, MAX_OFFSET_PX)
    stable &= ~fast
    offsets = measure_offsets(displacements, stable)
    stable &= ~_find_creep(displacements, offsets, days, stable)
    stable = trim_margin(stable, matched, cell_px)
    offsets = measure_offsets(displacements, stable)
    measured = np.isfinite(offsets)
    fraction = stable.sum() / matched.sum()
    if fraction < MIN_FRACTION or not measured.any():
        return refuse("what may stand still is too small, or too near to moving ice")
    # 3. The test in time, else the evidence of single pairs.
    drift = measure_drift(offsets, sample.first, sample.second, days)
    offset = float(np.median(np.abs(offsets[measured])))
    if drift.is_motion:
        return refuse("the stillest part of the area moves further in longer pairs, as ice does")
    if offset > MAX_OFFSET_PX:
        return refuse(f"the stillest part of the area moves by {offset:.1f} px in most pairs")
    if with_flow and fast.sum() >= MIN_CELLS:  # pairs that show no flow have lost the fast ice, and abstain too
        candidates = {k: c for k, c in candidates.items() if c.objection != _NO_FLOW}
    objections = [c.objection for c in candidates.values() if c.objection]
    typical_days = np.sqrt(np.mean(days[measured] ** 2))
    if not drift.velocity and drift.max_speed * typical_days < max(offset / 2, NEGLIGIBLE_PX):
        evidence = "no further in longer pairs"
    elif 2 * len(objections) <= len(candidates):
        evidence = "ice flows past it"
    else:
        return refuse(max(sorted(objections), key=objections.count))
    extent = f"{100 * fraction:.0f} % of the matched area"
    return (
        stable,
        f"Stable ground was found without outlines: {extent} moves as one, by {offset:.2f} px, and {evidence}.",
    )


def find_fast_cells(sample: Sample, cells: Mask, max_offset_px: float = np.inf) -> Mask:
    """Return those of the `cells` that move, in most of their shortest pairs, far more than the scenes are offset.

    Longer pairs cannot judge such cells: on mélange they fail, and on fast ice they match relief that stays in place.
    The offset of a pair is that of its rigid group nearest to zero, and at most `max_offset_px`.
    """
    shortest_days = np.full(cells.shape, np.inf)
    n_votes = np.zeros(cells.shape, int)
    n_moved = np.zeros(cells.shape, int)
    for k in np.lexsort((sample.first, sample.days)):
        pair = sample.displacements[k]
        is_valid = cells & np.isfinite(pair)
        is_short = (n_votes < _MIN_SHORTEST_PAIRS) | (sample.days[k] < _SAME_BASELINE_RATIO * shortest_days)
        votes = is_valid & is_short
        if is_valid.sum() < MIN_CELLS or not votes.any():
            continue
        offset = min((abs(group.centre) for group in _find_rigid_groups(pair[is_valid])), default=np.inf)
        # Within twice the offset, a cell has as good a claim to be the ground.
        limit = min(2 * offset, max_offset_px) + MIN_FLOW_PX
        if np.isinf(limit):
            continue
        shortest_days[votes & (n_votes == 0)] = sample.days[k]
        n_votes += votes
        n_moved += votes & (np.abs(pair) > limit)
    return 2 * n_moved > n_votes


def _find_rigid_groups(vectors: Complex) -> list[Population]:
    """Return the clusters of a pair's finite vectors that are large enough to matter, nearest to zero first."""
    return find_populations(vectors, max(0.02, MIN_CELLS / 2 / vectors.size))


def _find_candidate(displacements: Complex, cell_px: float) -> _Candidate | None:
    """Return the cluster of equal displacements in one pair (y, x) that is nearest to zero and can be stable ground."""
    valid = np.isfinite(displacements)
    vectors = displacements[valid]
    populations = _find_rigid_groups(vectors)
    for population in populations:
        stable = _shrink(population.members(displacements), valid, _count_margin_cells(cell_px))
        large = stable.sum() >= max(MIN_CELLS, MIN_FRACTION * vectors.size)
        if large and abs(population.centre) <= MAX_OFFSET_PX and not _has_strain(displacements, stable, cell_px):
            others = [other for other in populations if other is not population]
            return _Candidate(population, _explain_rejection(displacements, stable, population, others))
    return None


def measure_scatter(field: Complex, cell_px: float) -> tuple[float, float]:
    """Return a map's median noise between chips that do not overlap, and the warp of real scenes of its size."""
    lag = max(1, round(3 * HALF_CHIP_PX / cell_px))
    steps = np.concatenate([(field[lag:] - field[:-lag]).ravel(), (field[:, lag:] - field[:, :-lag]).ravel()])
    steps = steps[np.isfinite(steps)]
    noise = np.median(np.abs(steps)) / np.sqrt(2) if steps.size else 0.0
    return float(noise), float(np.clip(BEND_PER_PX * cell_px * max(field.shape), NEGLIGIBLE_PX, MAX_BEND_PX))


def _has_strain(displacements: Complex, stable: Mask, cell_px: float) -> bool:
    """Return True if the cells vary more over the area than the noise between chips that do not overlap."""
    field = np.where(stable, displacements, np.nan)
    noise, bend = measure_scatter(field, cell_px)
    scatter = np.median(np.abs(field[stable] - median(field[stable])))
    return bool(scatter**2 - noise**2 > max(MAX_STRAIN * noise, bend) ** 2)


def _explain_rejection(displacements: Complex, stable: Mask, population: Population, others: list[Population]) -> str:
    """Return the reason why one pair does not prove that a cluster of vectors is stationary; "" if it does."""
    offset = abs(population.centre)
    # A larger surface must lie much further from zero than a smaller one to be ruled out.
    if any(
        abs(o.centre) < max((4 if o.fraction > population.fraction else 1.5) * offset, 2 * USUAL_OFFSET_PX)
        for o in others
    ):
        return "two parts of the area each move as one, and either could be the ground"
    moving = ndimage.binary_opening(np.abs(displacements - population.centre) > MIN_FLOW_PX, np.ones((3, 3), bool))
    if moving.sum() < MIN_CELLS:
        return _NO_FLOW
    if offset <= LARGE_OFFSET_PX and _cells_between(stable)[moving].mean() >= 0.5:
        return ""
    n_slower = np.count_nonzero(np.abs(displacements[~population.members(displacements)]) < offset / 2)
    if offset <= USUAL_OFFSET_PX and n_slower < MIN_CELLS / 2:
        return ""
    return (
        f"the stillest part of the area moves by {offset:.1f} px, which may be ice as well as an offset of the scenes"
    )


def _cells_between(mask: Mask) -> Mask:
    """Return the cells that have the mask on both sides, along their row or their column."""
    between = np.zeros_like(mask)
    for axis in (0, 1):
        before = np.cumsum(mask, axis)
        between |= (before > 0) & (before < mask.sum(axis, keepdims=True))
    return between


def trim_margin(stable: Mask, valid: Mask, cell_px: float) -> Mask:
    """Keep ground half a chip away from motion, or as far as leaves enough cells to correct the pairs.

    Each cell has been seen to stand still, so the margin is only a precaution.
    """
    for margin_cells in range(_count_margin_cells(cell_px), 0, -1):
        trimmed = _shrink(stable, valid, margin_cells)
        if trimmed.sum() >= AMPLE_CELLS:
            return trimmed
    return _shrink(stable, valid, 0)


def _count_margin_cells(cell_px: float) -> int:
    """Count the cells in half a chip."""
    return max(1, round(HALF_CHIP_PX / cell_px))


def _shrink(stable: Mask, valid: Mask, margin_cells: int) -> Mask:
    """Remove specks and cells near motion from a mask. Gaps and single noisy cells do not count as motion."""
    square = np.ones((3, 3), bool)
    moving = valid & ndimage.binary_opening(~stable, square)
    near = ndimage.maximum_filter(moving, 2 * margin_cells + 1)
    surrounded = ndimage.convolve(stable.astype(np.uint8), square, mode="nearest") >= 5
    return np.asarray(stable & surrounded & ~near)


def measure_offsets(displacements: Complex, stable: Mask) -> Complex:
    """Return the median displacement of each pair on the stable cells; NaN with too few vectors."""
    vectors = (pair[stable & np.isfinite(pair)] for pair in displacements)
    return np.array([median(pair) if pair.size >= MIN_CELLS else np.nan for pair in vectors], complex)


def _find_creep(displacements: Complex, offsets: Complex, days: NDArray[np.float64], stable: Mask) -> Mask:
    """Find the cells that move steadily relative to the others, too slowly for single pairs to show."""
    moment = np.zeros(stable.shape, complex)
    weight = np.zeros(stable.shape)
    for pair, offset, baseline in zip(displacements, offsets, days, strict=True):
        residual = pair - offset
        # A mismatch is no creep.
        used = np.abs(residual) < 2 * MIN_FLOW_PX
        moment[used] += baseline * residual[used]
        weight[used] += baseline**2
    tested = stable & (weight > 0)
    if not tested.any():
        return tested
    # The most common velocity: slow ice pulls a median aside. A quarter of the noise lies within 0.76 sigma.
    rate = moment[tested] / weight[tested]
    sample = rate[:: 1 + rate.size // 500]
    mode = sample[np.argmin(np.quantile(np.abs(sample[:, None] - sample), 0.25, axis=1))]
    # Multiply by the baseline at which the rate has the noise of one match, so that all cells can be compared.
    creep = np.abs(rate - mode) * np.sqrt(weight[tested])
    tested[tested] = creep > max(3.5 * float(np.quantile(creep, 0.25)), 2 * NEGLIGIBLE_PX)
    return tested
