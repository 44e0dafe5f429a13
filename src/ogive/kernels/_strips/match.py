"""Replace the vectors of chips that lie across a margin by those of strips, or by a gap.

Around the output only the rigid chips are known, so everything that a cell takes from its neighbours comes from these.
"""

from collections.abc import Sequence
from itertools import product

import numpy as np
from numpy.typing import NDArray

from ... import flags
from .._contract import Displacements
from .._multipass.deform import dilate, fill_gaps
from .._multipass.guide import FACTORS
from .._multipass.job import Job
from .._multipass.lattice import Cells, Field
from .._multipass.plan import STRIP_RADIUS, Plan
from .._multipass.rigid import GUIDED_SEARCH_PX
from .bends import find_locked, match_bends
from .margins import Outlined, examine_motion, read_outline
from .strips import NARROW, OUTPUTS, WIDE, Strips, border_of
from .texture import FILTER_PX

OUTLINE_WEIGHT = np.float32(1000)
"""The direction of an outline counts so much more than that of the motion: alone, within a chip of it."""
WRONG_PX = 0.15
"""A chip is wrong if its strip differs by more than this, twice the scatter of real rock, plus the strip's noise."""
WRONG_SIGMAS = 3.0
"""That noise, in errors of the strip."""
GROWTH_RADIUS = 2
"""Neighbours by which the strips spread from wrong chips: half a chip."""
CONFIRMED_SIGMAS = 2.0
"""A strip confirms a chip that lies within so many of its errors."""
SAME_AS_ROCK_PX = 0.6
"""A vector within this distance of the rock's is that of the rock."""
SEPARATE_PEAK_PX = 2.0
"""From this distance on, ice and rock make separate peaks."""
STILL_PX = 3.0
"""A chip that moves less may have followed the rock, which moves by the offset between the images."""


def reach_of_strips(plan: Plan, search: int) -> int:
    """Return the pixels around the output on which its strips depend, after a first pass of that range [px]."""
    apart = plan.stride * plan.cell
    chip = plan.chips[0]
    at_rest = max(STRIP_RADIUS * apart + max(chip, 8), GROWTH_RADIUS * apart + border_of(chip))
    # A chip may have moved a little farther than the first pass has searched.
    return at_rest + search + 2 * FACTORS[-1] + GUIDED_SEARCH_PX + FILTER_PX


def match_outlined(jobs: Sequence[Job], chips: Sequence[tuple[Displacements, Field]]) -> Displacements:
    """Match bends and margins of a pair or a stack; `chips` holds the result of `passes.match` for each job."""
    bends = [match_bends(job, rigid, answers) for job, (answers, rigid) in zip(jobs, chips, strict=True)]
    answers, rigid = average_chips(chips)
    _match_margins(jobs, rigid, answers)
    if len(jobs) == 1 and bends[0] is not None:  # the strips of a stack may match where no single pair does
        _drop(answers, find_locked(bends[0], answers), flags.AMBIGUOUS)
    return answers


def _match_margins(jobs: Sequence[Job], rigid: Field, answers: Displacements) -> None:
    """Change the `answers` of the chips of a pair, or of a stack, in place; `rigid` covers the whole lattice."""
    job = jobs[0]
    plan = job.plan
    stride = plan.stride
    output = job.output

    # 1. Where chips do not do, and the direction of the margin there.
    pairs = [[window.texture.image for window in one.pair] for one in jobs]
    guide = fill_gaps(rigid, 2, stride)
    guide[:, ~job.within(STRIP_RADIUS * stride)] = np.nan
    outlined = read_outline(job.pair[0].texture.outline, job.lattice, plan)
    motion = examine_motion(pairs, job.lattice, plan, guide, job.within((GROWTH_RADIUS + 3) * stride))
    has_data = job.within(0)
    has_data[output] &= answers["flag"] & (flags.NO_DATA | flags.FLAT) == 0
    is_still = np.zeros_like(has_data)
    is_still[output] = np.hypot(answers["dy"], answers["dx"]) < STILL_PX
    needs_strip = _find_crossed(job, outlined, answers["chip"]) | (motion.is_lost & is_still)
    if len(jobs) > 1:  # only strips add up the pairs of a stack
        needs_strip |= outlined.is_ice
    needs_strip &= has_data & ~outlined.too_narrow
    is_edge_ice = outlined.is_ice & outlined.crossed[plan.chips[0]] & job.within(stride)
    is_suspect = motion.is_suspect & dilate(np.isfinite(rigid[0]), stride) & job.within(GROWTH_RADIUS * stride)

    # 2. The strips: narrow ones, and wide ones where these fail.
    direction = motion.direction + OUTLINE_WEIGHT * outlined.direction
    may_get_strip = needs_strip | is_edge_ice | dilate(is_suspect, GROWTH_RADIUS * stride)
    strips = Strips(job, pairs, guide, direction, outlined.is_ice, may_get_strip)
    is_tried, is_near_wrong = _match_suspects(job, strips, guide, is_suspect)
    strips.match((needs_strip | is_edge_ice) & ~is_tried, NARROW)
    ice_field = np.where(is_edge_ice, strips.field, rigid)
    strips.match(needs_strip & ~strips.is_valid, WIDE)
    strips.results[:, is_edge_ice & _follows_rock(job, strips.field, ice_field, outlined, rigid)] = np.nan

    # 3. A moving chip that its strip confirms is the more precise of the two.
    difference = np.abs(strips.field[:, *output] - [answers["dy"], answers["dx"]])
    is_confirmed = (difference < CONFIRMED_SIGMAS * strips.error[:, *output]).all(0)
    keeps_chip = is_confirmed & ~(needs_strip | is_still)[output]
    is_replaced = (has_data & strips.is_valid)[output] & ~keeps_chip
    for name, values in zip(OUTPUTS, strips.results[:, *output], strict=True):
        answers[name][is_replaced] = values[is_replaced]
    answers["flag"][is_replaced] = 0

    # 4. A chip that is known to hold other ground leaves a gap if no strip matches.
    holds_other_ground = (needs_strip | (is_near_wrong & is_still))[output]
    _drop(answers, holds_other_ground & ~is_replaced & np.isfinite(answers["dy"]), flags.LOW_CORRELATION)
    _drop(answers, (has_data & outlined.too_narrow)[output], flags.TOO_NARROW)


def _find_crossed(job: Job, outlined: Outlined, chips: NDArray[np.uint16]) -> Cells:
    """Find the cells whose chip crosses the outline; `chips` has the widths in the output [px]."""
    is_crossed = outlined.crossed[job.plan.chips[0]].copy()
    for chip in job.plan.chips[1:]:
        is_crossed[job.output] |= outlined.crossed[chip][job.output] & (chips == chip)
    return is_crossed


def _match_suspects(job: Job, strips: Strips, guide: Field, is_suspect: Cells) -> tuple[Cells, Cells]:
    """Match strips at the suspect cells, and spread from each one that contradicts its chip.

    Returns the cells that were tried, and those in or next to a wrong chip.
    """
    stride = job.plan.stride
    is_tried = np.zeros_like(is_suspect)
    is_near_wrong = np.zeros_like(is_suspect)
    for rounds_left in range(GROWTH_RADIUS, -1, -1):
        todo = (is_suspect | is_near_wrong) & ~is_tried & job.within(rounds_left * stride)
        strips.match(todo, NARROW)
        is_tried |= todo
        if rounds_left:
            is_wrong = (np.abs(strips.field - guide) > WRONG_PX + WRONG_SIGMAS * strips.error).any(0)
            is_near_wrong = dilate(is_wrong, stride)
    return is_tried, is_near_wrong


def _drop(answers: Displacements, cells: Cells, flag: int) -> None:
    """Remove the vectors of some cells from `answers`, and give them a flag."""
    answers["flag"][cells] = flag
    for name in ("dy", "dx", "dy_error", "dx_error"):
        answers[name][cells] = np.nan


def _follows_rock(job: Job, own: Field, ice_field: Field, outlined: Outlined, rigid: Field) -> Cells:
    """Find vectors that equal that of the rock, while two cells of ice beside them have moved or are lost.

    The last pixels inside an outline hold moraine and the edge itself. In a long pair nothing else matches there, and
    its small error would make the margin of any glacier stagnant.
    """
    stride = job.plan.stride
    middles = np.ix_(*(job.lattice.centres(axis).astype(int) for axis in (0, 1)))
    is_masked = ~np.logical_and(*(window.texture.image.valid[middles] for window in job.pair))
    rock = np.nan_to_num(fill_gaps(np.where(dilate(outlined.is_ice, stride), np.float32(np.nan), rigid), 4, stride))
    is_gone = outlined.is_inner & ~dilate(is_masked, stride) & ~(np.abs(ice_field - rock).max(0) < SEPARATE_PEAK_PX)
    steps = product((-stride, 0, stride), repeat=2)
    n_gone = sum(np.roll(is_gone, step, (0, 1)) for step in steps)
    return np.asarray((np.abs(own - rock).max(0) < SAME_AS_ROCK_PX) & (n_gone >= 2))


def average_chips(matches: Sequence[tuple[Displacements, Field]]) -> tuple[Displacements, Field]:
    """Return the mean of the chips of a stack where all pairs have one, since each pair has an offset of its own."""
    if len(matches) == 1:
        return matches[0]
    stacked = {name: np.array([answers[name] for answers, _ in matches]) for name in matches[0][0]}
    # Pairs share their images, so the errors are not reduced.
    means = {name: sum(values) / np.float32(len(values)) for name, values in stacked.items()}
    fields = np.sort([field for _, field in matches], 0)  # gaps come last
    rigid = np.take_along_axis(fields, np.isfinite(fields).sum(0, keepdims=True) // 2, 0)[0]
    flag = stacked["flag"]
    worst = np.take_along_axis(flag, flags.invalid(flag).argmax(0)[None], 0)[0]
    return means | {"flag": worst, "chip": stacked["chip"].max(0)}, rigid
