"""The first match: rigid chips around the guide, larger ones where these are weak, and half ones in strong shear.

A single peak proves nothing: unrelated chips give one, too, and so do all chips that overlap them. So a vector counts
only in a patch of similar ones, whose peaks add up to a score.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ... import flags
from .._correlation.tables import find_lowest
from . import plan as _plan
from .deform import dilate
from .fit import fit
from .guide import measure_guide
from .job import Job
from .lattice import (
    Cells,
    Field,
    Matches,
    Search,
    Searcher,
    Widths,
)
from .patches import in_patches
from .plan import Plan

NAN = np.float32(np.nan)
GUIDED_SEARCH_PX = 5
"""Range of the search around the guide."""
UNGUIDED_SEARCH_PX = 8
"""Range of the search around zero, where there is no guide."""
MIN_PATCH_SCORE = 8.0
"""Least sum of `score_peaks` in a patch. Unrelated images of ice, cloud and noise have given no such patch."""
MIN_LARGE_PATCH_SCORE = 10.0
"""Least sum in a patch of larger chips."""
MIN_HALF_PATCH_CELLS = 12
"""Fewest cells in a patch of half chips. They overlap less, so chance links fewer of them: with this many, they add no
vector between the unrelated images of `benchmarks.matching.chance`."""
MIN_HALF_PATCH_SCORE = 0.75
"""Least sum in such a patch. Without it, unrelated fields and roads link many cells that have no clear peak."""
MAX_HALF_JUMP_PX = 1.0
"""Most that neighbours in it differ. A sheared trunk still hangs together along the flow."""
MIN_HINT_SCORE = 0.5
"""Least sum of a few peaks that hint at a displacement. A hint only says where to search half chips."""
MIN_SHEAR_PX = 2.5
"""Half chips are searched where the hints under a chip differ by more than this."""
HALF_SEARCH_PX = 6
"""Range of their search, around the middle of these hints."""
MAX_JUMP_PX = 1.5
"""Most that neighbours in a patch of the smallest chip differ: a shear of 0.19."""
MAX_SMOOTH_JUMP_PX = 0.75
"""Most that neighbours differ where the field is smooth: for larger chips, and on the deformed image."""
MIN_CORRELATION = 0.2
"""Lower peaks are rejected."""
MIN_LARGE_CORRELATION = 0.12
"""Least peak of a larger chip, whose chance correlations are lower."""
CHANCE_CORRELATION = 0.3
"""The correlation that one unrelated chip in a hundred reaches."""
WEAK_CORRELATION = 0.4
"""A larger chip is tried below this correlation, twice what chance gives."""
WEAK_PEAK_RATIO = 0.8
"""It is also tried if the second peak exceeds this share of the first."""
MAX_CHIP_DIFFERENCE_PX = 3.0
"""A larger chip that differs by more from a valid smaller one has matched other ground: the smaller stays."""
MIN_CORE_FRACTION = 0.3
"""The share of a later chip's correlation that its middle must reach where the first match has failed."""
MIN_EDGE_CORE_FRACTION = 0.35
"""The least correlation of a chip's middle beside a gap, as a share of the best match nearby less
`WEAK_CORRELATION`."""


class Rigid(NamedTuple):
    """Matches of chips on the images as they are."""

    matches: Matches
    chips: Widths
    is_weak: Cells
    """The cells where the smallest chip has failed, or nearly, and no larger one has taken over."""
    has_data: Cells
    """The cells near the data of image 1."""


class _GuidedSearch:
    """Searches for chips around a guide, in the `area` that later passes need.

    `fine_guide` and `coarse_guide` come from images of half and a quarter the size.
    """

    def __init__(self, job: Job, search: int) -> None:
        plan = job.plan
        levels = [window.levels for window in job.pair]
        self.area = job.within(plan.searched)
        guides = measure_guide(job.engine, levels, job.lattice, self.area, plan.chips[0], search, plan.shortcuts)
        self.fine_guide, self.coarse_guide = guides
        self.has_data = _find_cells_with_data(job)
        self._cells = self.area & self.has_data
        farthest = max(np.fmax.reduce(np.abs(guide), None, where=self._cells, initial=0) for guide in guides)
        reach = UNGUIDED_SEARCH_PX + int(np.rint(farthest)) + HALF_SEARCH_PX * plan.searches_half
        self._searcher = Searcher(
            job.engine, job.images, job.lattice, self._cells, plan.chips[-1], reach, plan.shortcuts
        )

    def search_around(self, guide: Field, chip: int, wanted: Cells, limit: int = GUIDED_SEARCH_PX) -> Matches:
        """Return the peaks of the wanted cells around a guide, or around zero where it has a gap."""
        is_guided = np.isfinite(guide[0])
        centre = np.rint(np.where(is_guided, guide, 0)).astype(np.int64)
        wanted = wanted & self._cells
        guided = Search(wanted & is_guided, limit, centre)
        unguided = Search(wanted & ~is_guided, UNGUIDED_SEARCH_PX, centre)
        return self._searcher.search(chip, guided, unguided)


def match_rigid(job: Job, search: int) -> Rigid:
    """Match chips around the guide: the smallest, then larger ones where it is weak, and half ones where it shears."""
    plan = job.plan
    searcher = _GuidedSearch(job, search)
    peaks = _search_smallest(searcher, plan.chips[0])
    matches = _drop_chance_peaks(peaks, plan)
    chips = np.full(job.lattice.shape, plan.chips[0])

    is_strong = (peaks.corr >= WEAK_CORRELATION) & (peaks.peak_ratio < WEAK_PEAK_RATIO)
    was_weak = searcher.area & ~is_strong & ~flags.has(peaks.flag, flags.NO_DATA)
    is_weak = was_weak.copy()
    for chip in plan.chips[1:]:
        larger = _match_larger(job, searcher, chip, peaks, was_weak)
        is_taken = is_weak & larger.valid
        is_taken &= ~(np.abs(larger.field - matches.field).max(0) > MAX_CHIP_DIFFERENCE_PX)
        matches = matches.replace_cells(is_taken, larger)
        chips[is_taken] = chip
        is_weak &= ~is_taken

    if plan.searches_half:
        half = _match_half(searcher, peaks, plan)
        # A half chip is noisier. It only brings back motion that the other chips have lost.
        is_taken = np.abs(half.field).max(0) > MAX_JUMP_PX
        is_taken &= ~(np.abs(half.field - matches.field).max(0) < MAX_JUMP_PX)
        matches = matches.replace_cells(is_taken, half)
        chips[is_taken] = plan.middle
        is_weak &= ~is_taken

    is_spanning = _find_spanning_chips(matches, chips, plan)
    matches = _drop_edge_matches(job, matches, flags.failed(matches.flag) | (chips > plan.chips[0]))
    matches = matches.without(is_spanning, flags.AMBIGUOUS)
    return Rigid(matches, chips, is_weak | ~matches.valid, searcher.has_data)


def _search_smallest(searcher: _GuidedSearch, chip: int) -> Matches:
    """Return the peaks of the smallest chip. At a margin the guide may be the other side's, so weak cells try both."""
    guide = np.where(np.isfinite(searcher.fine_guide), searcher.fine_guide, searcher.coarse_guide)
    peaks = searcher.search_around(guide, chip, searcher.area)
    guides_differ = np.abs(searcher.coarse_guide - guide).max(0) > GUIDED_SEARCH_PX - 1
    tries_again = searcher.area & guides_differ & ~(peaks.corr >= WEAK_CORRELATION)
    others = searcher.search_around(searcher.coarse_guide, chip, tries_again)
    return peaks.replace_cells(others.valid & (others.corr >= WEAK_CORRELATION), others)


def _drop_chance_peaks(peaks: Matches, plan: Plan) -> Matches:
    """Drop the peaks of the smallest chip that are low, or that form no patch."""
    chip = plan.chips[0]
    weight = score_peaks(peaks, chip) / _scale_score(MIN_PATCH_SCORE, plan)
    is_in_patch = in_patches(peaks.field, weight, jump=MAX_JUMP_PX, reach=_plan.PATCH_RADIUS, stride=plan.stride)
    matches = peaks.without(peaks.corr < MIN_CORRELATION, flags.LOW_CORRELATION)
    matches = matches.without(~is_in_patch, flags.NEIGHBOURS)
    # Chance matches around zero attach themselves to the patch of the rock, and would call the ice beside it still.
    is_chance_at_zero = (peaks.corr < CHANCE_CORRELATION) & (np.abs(peaks.field).max(0) < GUIDED_SEARCH_PX)
    is_near_strong_match = _find_best_nearby(peaks, plan.stride) > 2 * WEAK_CORRELATION
    return matches.without(is_chance_at_zero & is_near_strong_match, flags.LOW_CORRELATION)


def _scale_score(score: float, plan: Plan) -> float:
    """Return the least sum of a patch on this plan, from that for chips of 32 px at every 8 px."""
    chip = plan.chips[0]
    density = min(1.0, chip / (_plan.NEIGHBOURS_PER_CHIP * plan.stride * plan.cell)) ** 2
    return score * max(0.5, density * max(1.0, 32 / chip))


def _match_half(searcher: _GuidedSearch, smallest: Matches, plan: Plan) -> Matches:
    """Return the matches of half chips where the peaks of the `smallest` hint at strong shear.

    On a narrow trunk, a whole chip follows the margin or the standing relief, and its true peaks form small patches.
    """
    weight = score_peaks(smallest, plan.chips[0]) / _scale_score(MIN_HINT_SCORE, plan)
    is_hint = in_patches(smallest.field, weight, jump=MAX_JUMP_PX, reach=_plan.HINT_RADIUS, stride=plan.stride)
    low, high = _find_range(np.where(is_hint, smallest.field, NAN), _plan.SHEAR_RADIUS * plan.stride)
    is_sheared = searcher.area & ((high - low).max(0) > MIN_SHEAR_PX)
    middle = np.asarray((low + high) / 2, np.float32)
    peaks = searcher.search_around(middle, plan.middle, is_sheared, HALF_SEARCH_PX)
    weight = np.minimum(score_peaks(peaks, plan.middle) / MIN_HALF_PATCH_SCORE, 1.001 / MIN_HALF_PATCH_CELLS)
    weight /= _scale_score(1.0, plan)
    is_in_patch = in_patches(
        peaks.field, weight, jump=MAX_HALF_JUMP_PX, reach=_plan.HALF_PATCH_RADIUS, stride=plan.stride
    )
    return peaks.without(~is_in_patch | (peaks.corr < MIN_CORRELATION), flags.NEIGHBOURS)


def _find_spanning_chips(matches: Matches, chips: Widths, plan: Plan) -> Cells:
    """Find the larger chips that differ from a half chip under them: they have matched the ground beside the flow."""
    is_half = chips < plan.chips[0]
    if not is_half.any():
        return is_half
    low, high = _find_range(np.where(is_half, matches.field, NAN), _plan.EDGE_RADIUS * plan.stride)
    difference = np.maximum(high - matches.field, matches.field - low).max(0)
    return np.asarray((chips > plan.chips[0]) & (difference > MAX_CHIP_DIFFERENCE_PX))


def _find_range(field: Field, radius: int) -> tuple[Field, Field]:
    """Return the lowest and the highest components within so many cells; NaN where there is no vector."""
    low = np.stack([find_lowest(component, radius) for component in field])
    high = -np.stack([find_lowest(-component, radius) for component in field])
    return np.where(low <= high, low, NAN), np.where(low <= high, high, NAN)


def _match_larger(job: Job, searcher: _GuidedSearch, chip: int, smallest: Matches, is_weak: Cells) -> Matches:
    """Return the matches of a larger chip around the weak cells; the peaks of the `smallest` complete its patches."""
    stride = job.plan.large_stride(chip)
    is_searched = searcher.area & dilate(is_weak, stride)
    guide = np.where(np.isfinite(searcher.coarse_guide), searcher.coarse_guide, searcher.fine_guide)
    peaks = searcher.search_around(guide, chip, is_searched)
    both = smallest.replace_cells(is_searched, peaks)
    weight = score_peaks(both, chip) / MIN_LARGE_PATCH_SCORE
    is_in_patch = in_patches(both.field, weight, jump=MAX_SMOOTH_JUMP_PX, reach=_plan.LARGE_PATCH_RADIUS, stride=stride)
    is_candidate = is_in_patch & is_weak & (peaks.corr >= MIN_LARGE_CORRELATION)
    core_corr = fit(job.highpassed, job.lattice, np.where(is_candidate, peaks.field, NAN), job.plan.chips[0])
    # Ground under its rim that matches well, such as rock on both sides of the ice, raises the bar for its middle.
    by_rim = MIN_EDGE_CORE_FRACTION * (_find_best_nearby(smallest, stride) - WEAK_CORRELATION)
    has_good_core = core_corr > np.maximum(MIN_CORE_FRACTION * peaks.corr, by_rim)
    return peaks.without(~has_good_core, flags.NEIGHBOURS)


def _find_best_nearby(peaks: Matches, stride: int) -> NDArray[np.float32]:
    """Return the highest correlation within a chip and a quarter of each cell."""
    return -find_lowest(-np.nan_to_num(peaks.corr), _plan.SPREAD_RADIUS * stride)


def _drop_edge_matches(job: Job, matches: Matches, gaps: Cells) -> Matches:
    """Drop the chips that have matched by their edge alone, while their middle lies on water or on other ice.

    They lie between a gap and much better matches. Under thin cloud, correlation fades slowly, and nothing is asked.
    """
    reach = _plan.EDGE_RADIUS * job.plan.stride
    best = -find_lowest(np.where(matches.valid, -matches.corr, 0), reach)
    fringe = dilate(gaps, reach) & (best > WEAK_CORRELATION)
    core_corr = fit(job.highpassed, job.lattice, np.where(fringe, matches.field, NAN), job.plan.middle)
    return matches.without(core_corr < MIN_EDGE_CORE_FRACTION * (best - WEAK_CORRELATION), flags.LOW_CORRELATION)


def _find_cells_with_data(job: Job) -> Cells:
    """Return the cells near rows and columns in which image 1 has pixels; the others need not be cut out."""
    valid = job.pair[0].image.valid
    reach = job.plan.chips[-1] + job.plan.strain_radius(job.plan.chips[0]) * job.plan.cell
    assert valid is not None
    near = (ndimage.maximum_filter1d(valid.any(axis), 2 * reach + 1) for axis in (1, 0))
    rows, columns = (line[job.lattice.centres(axis).astype(int)] for axis, line in enumerate(near))
    return np.asarray(rows[:, None] & columns)


def score_peaks(matches: Matches, chip: int) -> NDArray[np.float32]:
    """Return what each vector adds to its patch: by how much its peak stands above the second one.

    Unlike the peak itself, that hardly depends on the texture. What any chip of this width shows is taken off, and no
    vector counts for more than half a unit, so that a few chips on one bright feature prove nothing.
    """
    prominence = matches.corr * (1 - matches.peak_ratio) - np.float32(0.64 / chip)
    return np.asarray(np.nan_to_num(prominence.clip(0, 0.5)), np.float32)
