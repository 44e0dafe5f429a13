"""The passes of `Multipass` over one pair of windows.

    guide ──► rigid chips ──► larger chips ──► deformed image ──► sharp margins ──► refinement
    reduced   around the      where those      gaps, shear and    one-sided chips   each cell, with its
    images    guide           are weak         curved flow                          error; half chips

A single peak proves nothing: unrelated chips give one, too, and so do all chips that overlap them. What counts as a
match is decided by patches (`_evidence`). Thresholds are in pixels and correlations, so they hold for any pixel size.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ... import flags
from .._contract import Displacements
from . import deform
from . import guide as _guide
from . import plan as _plan
from .deform import dilate
from .fit import fit
from .half_chip import estimate_bias, pool_bias, sharpen
from .lattice import (
    QUALITY,
    Cells,
    Engine,
    Field,
    Image,
    Lattice,
    Matches,
    Refined,
    Refiner,
    Search,
    Searcher,
    search_cells,
)
from .margins import estimate_offset, find_margins, settle_margins
from .patches import in_patches
from .plan import Plan

NAN = np.float32(np.nan)
GUIDED, UNGUIDED = 5, 8
"""Range of the search around the guide, and around zero where there is no guide [px]."""
EVIDENCE, LARGE_EVIDENCE, REST_EVIDENCE = 8.0, 10.0, 5.0
"""Least sum of `_evidence` of a patch: with the smallest chip, a larger one, and on the deformed image, where only
cells beside known ones are asked. Of unrelated images of ice, cloud, fields and noise, no patch has passed."""
JUMP, SMOOTH_JUMP = 1.5, 0.75
"""Most that neighbours of one patch differ [px]: with the smallest chip, a shear of 0.19; where the field is smooth."""
MIN_CORRELATION, LARGE_CORRELATION, REST_CORRELATION = 0.2, 0.12, 0.25
"""Lower peaks are rejected. Chance correlations fall with the width of the chip; the second match grows
from known cells, so it needs what one unrelated chip in ten reaches."""
CHANCE = 0.3
"""The correlation that one unrelated chip in a hundred reaches."""
WEAK, WEAK_RATIO = 0.4, 0.8
"""A larger chip is tried below this correlation, twice what chance gives, or above this ratio of the second peak."""
APART = 3.0
"""A larger chip that differs by more from a valid smaller one [px] has matched other ground: the smaller stays."""
CENTRED = 0.3
"""Where a first match has failed, the middle of a later chip must reach this share of the correlation of the whole."""
FRINGE = 0.35
"""Beside a gap, the middle of any chip must reach this share of what the best match nearby has beyond `WEAK`."""
SHEARED = 1.0
"""Displacement between the middle and a corner of a chip from which it is matched again, deformed [px]."""
CURVED, LEAST_CURVED = 0.35, 0.05
"""The same for what a chip smooths away: per noise-to-signal ratio of the chip, and at least [px]."""
REPLACING = 0.5
"""Least correlation with which a second match replaces a first: below it, the deformation is mostly noise."""
UNSETTLED = 0.3
"""Share of what the second match changed that goes into its error: a deformation that was off is not exact now."""
LARGE_ERROR = 1.3
"""Factor on the error of a larger chip. What has weakened the smallest, haze or shadow, does not average out as noise
does: without it, 86 % of them lie in their 95 % interval in Berlin, and 87 % on the demo's rock."""


class ScenePyramid(NamedTuple):
    """A scene window, prepared: filtered as asked, high-passed, and reduced."""

    image: Image
    highpassed: Image
    levels: tuple[_guide.Level, ...]
    rim: int
    """Pixels along its edge on which no strip depends."""
    texture: Any = None
    """A `_strips.texture.Texture`, if margins are matched in strips."""


class Job(NamedTuple):
    """What all passes share."""

    engine: Engine
    pair: Sequence[ScenePyramid]
    lattice: Lattice
    plan: Plan
    output: tuple[slice, slice]
    """The cells that are asked for."""
    wanted: Cells | None = None
    """Those of them whose results are used; by default all."""

    @property
    def images(self) -> list[Image]:
        """Image 1 and 2."""
        return [window.image for window in self.pair]

    @property
    def highpassed(self) -> list[Image]:
        """The same with a mean of 0, whatever the filter."""
        return [window.highpassed for window in self.pair]

    def within(self, margin: int) -> Cells:
        """The cells of the output, and so many around."""
        cells = np.zeros(self.lattice.shape, np.bool_)
        if self.wanted is not None:
            cells[self.output] = self.wanted
            return np.asarray(ndimage.maximum_filter(cells, 2 * margin + 1, mode="constant"))
        cells[tuple(slice(max(span.start - margin, 0), span.stop + margin) for span in self.output)] = True
        return cells


class Rigid(NamedTuple):
    """Matches of chips on the images as they are."""

    matches: Matches
    chips: NDArray[np.int64]
    weak: Cells
    """Where the smallest chip has failed, or nearly, and no larger one has taken over."""


class Deformed(NamedTuple):
    """The second match."""

    image: Image
    guide: Field
    """By which image 2 was moved back."""
    rest: Matches
    taken: Cells
    """Where it is better than the first."""
    bias: NDArray[np.float32]
    """What the smallest chip has smoothed away around each cell in the first match [px]."""


def match(job: Job, search: int) -> tuple[Displacements, Field]:
    """Displacements of up to `search` [px] at the cells of the output, and those of rigid chips around them too."""
    plan = job.plan
    rigid = _match_rigid(job, search)
    margins = find_margins(job.highpassed, job.lattice, rigid.matches.field, plan, job.within(plan.sided))
    deformed = _match_deformed(job, rigid, margins.beside)
    second_field = deform.compose(deformed.guide, deformed.rest.field, plan.cell)
    own = np.where(deformed.taken, second_field, rigid.matches.field)
    beside, across = settle_margins(job.highpassed, job.lattice, own, margins, plan, job.within(plan.stride))
    output = job.within(0)
    is_deformed = output & deformed.taken & ~beside & ~across
    # Each cell names the cell whose chip it takes: itself, or one beside a sharp margin.
    rows, columns = np.indices(job.lattice.shape)[:, *job.output] + (margins.source * beside)[:, *job.output]
    is_rigid = np.zeros_like(output)
    takes_rigid = (output & ~is_deformed)[job.output]
    is_rigid[rows[takes_rigid], columns[takes_rigid]] = True
    first, first_chips = _refine_rigid(job, rigid, is_rigid, margins.beside, deformed.bias)
    second, second_chips = _refine_deformed(job, deformed, is_deformed)

    def choose(of_rigid: Any, of_deformed: Any) -> Any:
        return np.where(is_deformed[job.output], of_deformed[..., *job.output], of_rigid[..., rows, columns])

    field, error, corr = map(choose, first, second)
    error = np.hypot(error, estimate_offset(rigid.matches.field, margins.source * (beside & output))[:, *job.output])
    _, flag, quality = map(choose, rigid.matches, deformed.rest)
    chips = choose(first_chips, second_chips)
    matches = Matches(field, flag, quality).without(across[job.output], flags.AMBIGUOUS)
    return _answers(matches, error, corr, chips), rigid.matches.field


def _match_rigid(job: Job, search: int) -> Rigid:
    """Chips around the guide: the smallest, then larger ones where it is weak."""
    plan, lattice, chip = job.plan, job.lattice, job.plan.chips[0]
    area = job.within(plan.searched)
    near, far = _guide.measure_guide(job.engine, [w.levels for w in job.pair], lattice, area, chip, search)
    cells = area & _has_data(job)
    reach = UNGUIDED + int(np.rint(np.abs(np.nan_to_num([near[:, cells], far[:, cells]])).max(initial=0)))
    searcher = Searcher(job.engine, job.images, lattice, cells, plan.chips[-1], reach)
    search_around = partial(_search_around, searcher, cells)
    # 1. The smallest chip. Along a margin the guide may be that of the other side, so weak cells try the others, too.
    guide = np.where(np.isfinite(near), near, far)
    peaks = search_around(chip, area, guide)
    for other in (far, np.zeros_like(far)):
        again = area & ~(peaks.quality[0] >= WEAK) & (np.abs(other - guide).max(0) > GUIDED - 1)
        others = search_around(chip, again, other)
        peaks = peaks.replace_cells(others.valid & (others.quality[0] >= WEAK), others)
    sparse = min(1.0, chip / (_plan.NEIGHBOURS * plan.stride * plan.cell)) ** 2
    needed = EVIDENCE * max(0.5, sparse * max(1.0, 32 / chip))
    kept = in_patches(peaks.field, _evidence(peaks, chip) / needed, jump=JUMP, reach=_plan.PATCH, stride=plan.stride)
    matches = peaks.without(peaks.quality[0] < MIN_CORRELATION, flags.LOW_CORRELATION).without(~kept, flags.NEIGHBOURS)
    # Chance matches around zero attach themselves to the patch of the rock, and would call the ice beside it still.
    still = (peaks.quality[0] < CHANCE) & (np.abs(peaks.field).max(0) < GUIDED)
    matches = matches.without(still & (_best_nearby(peaks, plan.stride) > 2 * WEAK), flags.LOW_CORRELATION)
    chips = np.full(lattice.shape, chip)
    # 2. Larger chips. Strong peaks of the smallest vouch for their neighbours; masked cells stay empty.
    is_open = area & ~((peaks.quality[0] >= WEAK) & (peaks.quality[2] < WEAK_RATIO))
    is_open &= ~flags.has(peaks.flag, flags.NO_DATA)
    weak = is_open.copy()
    for large in plan.chips[1:]:
        stride = plan.large_stride(large)
        wanted = area & dilate(weak, stride)
        larger = search_around(large, wanted, np.where(np.isfinite(far), far, near))
        both = peaks.replace_cells(wanted, larger)
        weight = _evidence(both, large) / LARGE_EVIDENCE
        kept = in_patches(both.field, weight, jump=SMOOTH_JUMP, reach=_plan.LARGE_PATCH, stride=stride)
        larger = larger.without(~(kept & is_open & (larger.quality[0] >= LARGE_CORRELATION)), flags.NEIGHBOURS)
        middle = fit(job.highpassed, lattice, larger.field, chip)
        # Ground under its rim that matches well, such as rock on both sides of the ice, raises the bar for its middle.
        taken = middle > np.maximum(CENTRED * larger.quality[0], FRINGE * (_best_nearby(peaks, stride) - WEAK))
        taken &= ~(np.abs(larger.field - matches.field).max(0) > APART)
        matches, chips[taken] = matches.replace_cells(taken, larger), large
        is_open &= ~taken
    matches = _without_fringe(job, matches, flags.failed(matches.flag) | (chips > chip))
    return Rigid(matches, chips, is_open | ~matches.valid)


def _best_nearby(peaks: Matches, stride: int) -> NDArray[np.float32]:
    """The highest correlation within a chip and a quarter of each cell."""
    return np.asarray(ndimage.maximum_filter(np.nan_to_num(peaks.quality[0]), 2 * _plan.NEARBY * stride + 1))


def _without_fringe(job: Job, matches: Matches, gaps: Cells) -> Matches:
    """Less the chips that have matched by their rim alone, while their middle lies on water or on other ice.

    They lie between a gap and much better matches. Under thin cloud, correlation fades slowly, and nothing is asked.
    """
    reach = _plan.FRINGE * job.plan.stride
    best = ndimage.maximum_filter(np.where(matches.valid, matches.quality[0], 0), 2 * reach + 1)
    fringe = dilate(gaps, reach) & (best > WEAK)
    middle = fit(job.highpassed, job.lattice, np.where(fringe, matches.field, NAN), job.plan.middle)
    return matches.without(middle < FRINGE * (best - WEAK), flags.LOW_CORRELATION)


def _search_around(searcher: Searcher, cells: Cells, chip: int, wanted: Cells, guide: Field) -> Matches:
    guided = np.isfinite(guide[0])
    centre = np.rint(np.where(guided, guide, 0)).astype(np.int64)
    wanted = wanted & cells
    searches = Search(wanted & guided, GUIDED, centre), Search(wanted & ~guided, UNGUIDED, centre)
    return searcher.search(chip, *searches)


def _has_data(job: Job) -> Cells:
    """Cells near rows and columns in which image 1 has pixels. The others are empty, and need not be cut out."""
    valid, reach = job.pair[0].image.valid, job.plan.chips[-1] + job.plan.witnesses(job.plan.chips[0]) * job.plan.cell
    assert valid is not None
    near = (ndimage.maximum_filter1d(valid.any(axis), 2 * reach + 1) for axis in (1, 0))
    rows, columns = (line[job.lattice.centres(axis).astype(int)] for axis, line in enumerate(near))
    return np.asarray(rows[:, None] & columns)


def _evidence(matches: Matches, chip: int) -> NDArray[np.float32]:
    """What a vector adds to its patch: by how much its peak stands above the second one.

    Unlike the peak itself, that hardly depends on the texture. What any chip of this width shows is taken off, and no
    vector counts for more than half a unit, so that a few chips on one bright feature prove nothing.
    """
    corr, _, ratio, _ = matches.quality
    return np.asarray(np.nan_to_num((corr * (1 - ratio) - np.float32(0.64 / chip)).clip(0, 0.5)), np.float32)


def _match_deformed(job: Job, rigid: Rigid, beside_margin: Cells) -> Deformed:
    """Move image 2 back by the smoothed first match, and search what is left: beside gaps, and where chips deform."""
    plan, stride, chip, first = job.plan, job.plan.stride, job.plan.chips[0], rigid.matches
    guide = field = deform.without_spikes(deform.fill_gaps(first.field, _plan.FILL, stride), stride)
    for distance in _plan.SMOOTHING:
        guide = deform.smooth_field(guide, distance * stride)
    # 1. Where a rigid chip does not do. A jump is no curve, and its smoothed ramp would disturb the cells beside it.
    corr = first.quality[0].clip(0.01, 1)
    corners = np.stack([np.roll(field, (k * stride, m * stride), (1, 2)) for k in (-1, 1) for m in (-1, 1)]) - field
    half = chip / (2 * stride * plan.cell)
    sheared = half * np.abs(corners).max((0, 1)) > SHEARED
    bias = estimate_bias(field, plan)
    curved = bias > np.maximum(LEAST_CURVED, CURVED * np.sqrt((1 - corr) / corr))
    curved &= ~dilate(beside_margin, _plan.SIDE * stride)
    wanted = dilate(first.valid, _plan.GROW * stride) & (rigid.weak | sheared | curved) & _has_data(job)
    # 2. The rest, there and at the neighbours that the refinement asks.
    asked = job.within(plan.matched_again) & dilate(wanted, plan.witnesses(chip))
    image = deform.deform(job.images[1], job.lattice, guide, dilate(asked, plan.deformed_around))
    rest = search_cells(job.engine, (job.images[0], image), job.lattice, chip, Search(asked, _plan.REST))
    both = first._replace(field=0 * first.field).replace_cells(asked, rest)
    weight = _evidence(both, chip) / REST_EVIDENCE
    kept = in_patches(both.field, weight, jump=SMOOTH_JUMP, reach=_plan.REST_PATCH, stride=stride)
    rest = rest.without(~kept | (rest.quality[0] < REST_CORRELATION), flags.NEIGHBOURS)
    # Peaks lie on whole pixels, so one that is a little lower may be the better match.
    worse = first.valid & (rest.quality[0] < np.maximum(REPLACING, corr - 0.05))
    middle = fit((job.images[0], image), job.lattice, np.where(first.valid, NAN, rest.field), plan.middle)
    taken = wanted & rest.valid & ~worse & ~(middle < CENTRED * rest.quality[0])
    return Deformed(image, guide, rest, taken, pool_bias(bias, plan))


def _refine_rigid(
    job: Job, rigid: Rigid, cells: Cells, beside_margin: Cells, bias: NDArray[np.float32]
) -> tuple[Refined, NDArray[np.int64]]:
    """These cells refined on the images as they are, and the width of the chip that counts most in each [px]."""
    plan, cells, witnesses = job.plan, cells & rigid.matches.valid, rigid.matches.valid & ~beside_margin
    around = np.any([dilate(cells & (rigid.chips == c), plan.witnesses(c)) for c in plan.chips], axis=0)
    start = np.where(around, rigid.matches.field, NAN)
    refiner = Refiner(job.images, job.lattice, start, rigid.chips)
    whole = refiner.refine(start, rigid.chips, cells, witnesses)
    smallest = witnesses & (rigid.chips == plan.chips[0])
    # A jump is no curve: beside it, chips that lie on one side have no bias.
    bias = np.where(smallest & ~dilate(beside_margin, _plan.SIDE * plan.stride), bias, NAN)
    refined, weight = sharpen(refiner, plan, np.where(smallest, start, NAN), whole, bias)
    refined.error[:, rigid.chips > plan.chips[0]] *= np.float32(LARGE_ERROR)
    return refined, np.where(weight > 0.5, plan.middle, rigid.chips)


def _refine_deformed(job: Job, deformed: Deformed, cells: Cells) -> tuple[Refined, NDArray[np.int64]]:
    """The same on the deformed image."""
    plan, chip, rest = job.plan, job.plan.chips[0], deformed.rest
    start = np.where(dilate(cells, plan.witnesses(chip)), rest.field, NAN)
    chips = np.full(job.lattice.shape, chip)
    refiner = Refiner((job.images[0], deformed.image), job.lattice, start, chips)
    whole = refiner.refine(start, chips, cells, rest.valid)
    (field, error, corr), weight = sharpen(refiner, plan, start, whole, deformed.bias)
    error = np.sqrt(error**2 + (np.float32(UNSETTLED) * np.maximum(1 - weight, 0) * whole.field) ** 2)
    refined = Refined(deform.compose(deformed.guide, field, plan.cell), error, corr)
    return refined, np.where(weight > 0.5, plan.middle, chips)


def _answers(matches: Matches, error: Field, refined_corr: Field, chips: NDArray[np.int64]) -> Displacements:
    """As `NCC.match` has them."""
    valid, flag = matches.valid, matches.flag & ~np.uint16(flags.NOT_REFINED)
    flag[valid & np.isnan(error[0])] |= flags.NOT_REFINED
    flag[~valid & (flag == 0)] = flags.RIM  # the second match ended beyond the deformation
    answers = dict(zip(QUALITY, matches.quality, strict=True))
    answers["corr"] = np.where(np.isfinite(refined_corr), refined_corr, answers["corr"])
    answers["dy"], answers["dx"] = np.where(valid, matches.field, NAN)
    answers["dy_error"], answers["dx_error"] = np.where(valid & np.isfinite(error), error, NAN)
    answers["chip"] = np.where(flag & (flags.NO_DATA | flags.FLAT), 0, chips).astype(np.uint16)
    return answers | {"flag": flag}
