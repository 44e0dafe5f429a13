"""Match the cells of striped bends again, on the ice without its stripes.

A square chip cannot follow stripes that curve: moved along them, its ends leave them. So it fits best at no
displacement, however fast the ice flows. The spots between the stripes do show the flow. Other cells keep their bits.
"""

from typing import NamedTuple

import numpy as np

from ... import flags
from .._contract import Displacements
from .._multipass.deform import dilate
from .._multipass.half_chip import estimate_bias, pool_bias, sharpen
from .._multipass.job import Job
from .._multipass.lattice import Cells, Field, Image, Matches, Refiner, Search, Searcher
from .._multipass.patches import in_patches
from .._multipass.plan import STRIP_RADIUS, Plan
from .._multipass.rigid import GUIDED_SEARCH_PX, MAX_JUMP_PX, WEAK_CORRELATION, score_peaks
from .._refinement import refine
from .foliation import FOLIATION_PX, measure_stripes
from .margins import read_outline

MIN_STRIPE_SHARE = 0.2
"""Stripes dominate a chip if they hold this share of its variance in both images. Sharp spots show up to 0.1."""
MIN_TURN = 0.04
"""Stripes are curved if their direction scatters by this within a chip [radian]: a radius of about seven chips."""
MAX_TURN = 0.25
"""Blurred spots also predict their neighbours, but their directions scatter by more than this."""
SEARCH_PX = 16
"""The widest search, around no displacement. Ice that moves further has lost its spots, or turned them too far."""
MAX_ACROSS_PX = 2.0
"""Ice flows along its stripes, so it crosses them only by the offset between the images. Lines that move further
sideways are crevasses or ogives, which a chip tracks well."""
MAX_LOCKED_PX = 1.5
"""A vector that is shorter along the stripes may have locked on them."""
MIN_CORRELATION = 0.15
"""Least peak without the stripes."""
PATCH_RADIUS = 3
"""Neighbours to each side that a patch is followed for."""


class Bends(NamedTuple):
    """The striped bends of a pair, in the cells of the output."""

    is_unresolved: Cells
    """Without its stripes, the chip has no match. One across the outline does not count: it holds too little ice."""
    tangent: Field
    """The unit vector (y, x) along the stripes."""


def reach_of_bends(plan: Plan) -> int:
    """Return the pixels around the output on which its bends depend."""
    cells = (STRIP_RADIUS + PATCH_RADIUS + 1) * plan.stride + plan.strain_radius(plan.chips[0])
    return cells * plan.cell + plan.chips[0] + SEARCH_PX + refine.PIXELS + FOLIATION_PX


def match_bends(job: Job, rigid: Field, answers: Displacements) -> Bends | None:
    """Change the `answers` of the output, and the `rigid` field that guides the strips; None without a bend."""
    plan = job.plan
    chip = plan.chips[0]
    first, second = (window.texture.foliation for window in job.pair)
    if first is None or second is None or not plan.shortcuts:
        return None

    # 1. The cells in bends. The strips read the field within `STRIP_RADIUS`, and those cells need their neighbours.
    radius = plan.strain_radius(chip) + PATCH_RADIUS * plan.stride
    outlined = read_outline(job.pair[0].texture.outline, job.lattice, plan)
    is_ice = outlined.is_ice & job.within((STRIP_RADIUS + 1) * plan.stride + radius)
    stripes = measure_stripes(first, job.lattice, chip, is_ice)
    is_bend = (stripes.share > MIN_STRIPE_SHARE) & (stripes.turn > MIN_TURN) & (stripes.turn < MAX_TURN)
    is_bend &= measure_stripes(second, job.lattice, chip, is_bend).share > MIN_STRIPE_SHARE
    along, across = _project(rigid, stripes.tangent)
    has_moved = (across > MAX_ACROSS_PX) | (along > SEARCH_PX)
    is_wanted = is_bend & ~has_moved & job.within(STRIP_RADIUS * plan.stride)
    if not is_wanted.any():
        return None

    # 2. Their matches without the stripes. As elsewhere, half chips restore the speed that a whole one averages away.
    pair = (first.unstriped, second.unstriped)
    is_searched = is_ice & dilate(is_bend, plan.stride) & dilate(is_wanted, radius)
    peaks = _search(job, pair, is_searched, stripes.tangent)
    chips = np.full(job.lattice.shape, chip)
    refiner = Refiner(pair, job.lattice, peaks.field, chips)
    whole = refiner.refine(peaks.field, chips, is_wanted, peaks.valid)
    bias = pool_bias(estimate_bias(peaks.field, plan), plan)
    refined, half_weight = sharpen(refiner, plan, peaks.field, whole, bias)
    is_matched = is_wanted & np.isfinite(refined.error).all(0)

    # 3. The results.
    rigid[:, is_matched] = whole.field[:, is_matched]
    is_replaced = is_matched[job.output] & (answers["flag"] & (flags.NO_DATA | flags.FLAT) == 0)
    results = {
        "dy": refined.field[0],
        "dx": refined.field[1],
        "dy_error": refined.error[0],
        "dx_error": refined.error[1],
        "corr": refined.corr,
        "peak_ratio": peaks.peak_ratio,
        "chip": np.where(half_weight > 0.5, plan.middle, chips),
    }
    for name, values in results.items():
        answers[name][is_replaced] = values[job.output][is_replaced]
    answers["flag"][is_replaced] = 0
    is_unresolved = is_wanted & ~is_matched & ~outlined.crossed[chip]
    return Bends(is_unresolved[job.output], stripes.tangent[:, *job.output])


def find_locked(bends: Bends, answers: Displacements) -> Cells:
    """Find the vectors of chips and strips that stand still in a bend, where only the stripes have matched."""
    along, _ = _project(np.array([answers["dy"], answers["dx"]]), bends.tangent)
    return np.asarray(bends.is_unresolved & (along < MAX_LOCKED_PX))


def _search(job: Job, pair: tuple[Image, Image], cells: Cells, tangent: Field) -> Matches:
    """Return the peaks that lie along the stripes and form patches. A strong one near zero spares the wide search."""
    chip = job.plan.chips[0]
    # Off the ice the images are 0, which adds nothing to any sum.
    unmasked = [Image(image.pixels, None) for image in pair]
    searcher = Searcher(job.engine, unmasked, job.lattice, cells, chip, SEARCH_PX, one_sum=True)
    peaks = searcher.search(chip, Search(cells, GUIDED_SEARCH_PX))
    is_weak = cells & ~(peaks.valid & (peaks.corr >= WEAK_CORRELATION))
    peaks = peaks.replace_cells(is_weak, searcher.search(chip, Search(is_weak, SEARCH_PX)))
    _, across = _project(peaks.field, tangent)
    peaks = peaks.without((across > MAX_ACROSS_PX) | (peaks.corr < MIN_CORRELATION), flags.LOW_CORRELATION)
    weight = score_peaks(peaks, chip)  # a sum of 1 is enough, since only peaks along the stripes count
    is_in_patch = in_patches(peaks.field, weight, jump=MAX_JUMP_PX, reach=PATCH_RADIUS, stride=job.plan.stride)
    return peaks.without(~is_in_patch, flags.NEIGHBOURS)


def _project(field: Field, tangent: Field) -> tuple[Field, Field]:
    """Return the lengths of the displacements along the stripes and across them [px]."""
    along = np.abs(field[0] * tangent[0] + field[1] * tangent[1])
    across = np.abs(field[0] * tangent[1] - field[1] * tangent[0])
    return along, across
