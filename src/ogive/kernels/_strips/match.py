"""Replace the vectors of chips that lie across a margin by those of strips, or by a gap."""

import math
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ... import flags
from .._contract import Displacements
from .._correlation.geometry import bounding_box
from .._multipass.deform import filled, widened
from .._multipass.lattice import Cells, Field, cut
from .._multipass.passes import Job
from .._refinement import scene
from . import fit
from .margins import OUTLINE_WEIGHT, Index, Real, examine_motion, find_tangents, read_outline, shift_cells

Float = NDArray[np.float64]

NARROW, WIDE = (6.0, 36.0), (11.0, 48.0)
DAMPING = np.array([1e-3, 0.3, 0.5, 2.0, 10.0, 1e-3, 2.0, 10.0, 2.0, 30.0])
MAX_CURVATURE = 1 / 40
EVIDENCE, NEAR_EVIDENCE, CORE, RATIO, NOISE = 6.0, 4.8, 0.5, 0.85, 1.1
GROWTH, GROW_SIGMAS, GROW_PX, STILL_PX = 2, 3.0, 0.15, 3.0
OUTPUTS = ("dy", "dx", "dy_error", "dx_error", "corr", "peak_ratio", "chip")


def match_margins(job: Job, rigid: Field, answers: Displacements) -> None:
    """Change the `answers` of the chips in place; `rigid` is their first match on the whole lattice."""
    plan, stride, output = job.plan, job.plan.stride, job.output
    # 1. Where chips do not do, and the direction of the margin there.
    guide = np.where(job.within(19 * stride), filled(rigid, 3, stride), np.float32(np.nan))
    outlined = read_outline(job.pair[0].texture.outline, job.lattice, plan)
    motion = examine_motion([w.texture.image for w in job.pair], job.lattice, plan, guide, job.within(8 * stride))
    is_open, crossed = job.within(0), outlined.crossed[plan.chips[0]].copy()
    is_open[output] &= answers["flag"] & (flags.NO_DATA | flags.FLAT) == 0
    for chip in plan.chips[1:]:
        crossed[output] |= outlined.crossed[chip][output] & (answers["chip"] == chip)
    is_still = np.zeros_like(crossed)
    is_still[output] = np.hypot(answers["dy"], answers["dx"]) < STILL_PX
    too_narrow, needed = (
        is_open & outlined.too_narrow,
        is_open & ~outlined.too_narrow & (crossed | (motion.lost & is_still)),
    )
    todo = motion.suspect & widened(np.isfinite(rigid[0]), stride) & job.within(GROWTH * stride)
    direction = motion.direction + np.float32(OUTLINE_WEIGHT) * outlined.direction
    strips = Strips(job, guide, direction, outlined.is_ice, needed | widened(todo, GROWTH * stride))
    # 2. Where a strip contradicts its chip, the chips beside it are wrong too.
    tried, near_wrong = np.zeros_like(todo), np.zeros_like(todo)
    for left in range(GROWTH, -1, -1):
        todo = (todo | near_wrong) & ~tried & job.within(left * stride)
        strips.match(todo, NARROW)
        tried |= todo
        wrong = (np.abs(strips.results[:2] - guide) > GROW_PX + GROW_SIGMAS * strips.results[2:4]).any(0)
        near_wrong = widened(wrong, stride) if left else near_wrong | wrong
    strips.match(needed & ~tried, NARROW)
    strips.match(needed & np.isnan(strips.results[0]), WIDE)
    # 3. A chip that is known to hold other ground leaves a gap if no strip matches.
    taken = (is_open & np.isfinite(strips.results[0]) & (needed | near_wrong | motion.suspect))[output]
    failed = (needed | (near_wrong & is_still))[output] & ~taken & np.isfinite(answers["dy"])
    for name, values in zip(OUTPUTS, strips.results[:, *output], strict=True):
        answers[name][taken] = values[taken]
    for cells, flag in ((taken, 0), (failed, flags.LOW_CORRELATION), (too_narrow[output], flags.TOO_NARROW)):
        answers["flag"][cells] = flag
    for name in OUTPUTS[:4]:
        answers[name][failed | too_narrow[output]] = np.nan


class Strips:
    """The pixels of a pair around some cells, cut out once, and the `OUTPUTS` of the strips matched so far."""

    def __init__(self, job: Job, guide: Field, direction: Real, is_ice: Cells, cells: Cells) -> None:
        self._job, self._guide, self._direction, self._is_ice = job, guide, direction, is_ice
        self._scale = max(1.0, job.plan.chips[0] / 32)
        self.results = np.full((len(OUTPUTS), *cells.shape), np.nan, np.float32)
        if cells.any():
            reach = 2 * self._scale * WIDE[1] + np.nanmax(np.abs(guide), initial=0) + 2 * fit.RANGE + fit.REACH
            border = math.ceil(reach) + scene.TAPS
            centres = [job.lattice.centres(axis)[span] for axis, span in enumerate(bounding_box(cells))]
            self._corner = [int(line[0]) - border for line in centres]
            shape = tuple(int(np.ptp(line)) + 2 * border for line in centres)
            one, two = (window.texture for window in job.pair)
            planes = (*one.image, two.image.pixels, one.outline.ice)
            first, valid, second, ice = (cut(plane, self._corner, shape) for plane in planes)
            self._images = valid * (ice + np.uint8(1)), first, *scene.gradients(first), second, scene.spline(second)

    def match(self, cells: Cells, size: tuple[float, float]) -> None:
        """Match strips of one size at these cells, and keep those that pass."""
        if not cells.any():
            return
        at, scaled = np.nonzero(cells), (self._scale * size[0], self._scale * size[1])
        strips = self._lay(at)
        trials = self._propose_trials(at, strips[:, 2:4].T)[:, : 1 if size == WIDE else None].copy()
        out = np.full((len(strips), fit.RESULTS), np.nan)
        fit.match_strips(self._images, strips, trials, scaled, DAMPING, fit.allocate_work(*scaled), out)
        errors, width = _estimate_errors(out.T, strips[:, 2:4].T), np.full(len(out), round(scaled[0]))
        results = [out[:, fit.DY], out[:, fit.DX], *errors, *out.T[[fit.CORR, fit.PEAK_RATIO]].clip(0, 1), width]
        self.results[:, *at] = np.where(_accept(out.T, self._guide[:, *at]), results, np.nan)

    def _lay(self, at: Index) -> Float:
        """Return strips as `fit.match_strips` takes them; they bend towards the direction half a chip further on."""
        lattice, (ty, tx), bends = self._job.lattice, find_tangents(self._direction[:, *at]), []
        for k in (-2 * self._job.plan.stride, 2 * self._job.plan.stride):
            y, x = find_tangents(self._direction[:, *shift_cells(at, k * ty, k * tx)])
            turn = (ty * x - tx * y) * (ty * y + tx * x)
            bends.append(np.clip(turn / (k * lattice.step), -MAX_CURVATURE / self._scale, MAX_CURVATURE / self._scale))
        middles = (lattice.centres(axis)[at[axis]] - 0.5 - self._corner[axis] for axis in (0, 1))
        return np.stack([*middles, ty, tx, *bends, 1 + self._is_ice[at]], 1)

    def _propose_trials(self, at: Index, tangent: Float) -> Float:
        """Return searches around the cell's chip, the chips to both sides, and farther along the margin."""
        ty, tx = self._job.plan.stride * tangent
        own, *beside = (self._guide[:, *shift_cells(at, -k * tx, k * ty)] for k in (0, 2, -2))
        own = np.nan_to_num(own)
        centres = np.rint([own, *beside, own + 12 * tangent, own - 12 * tangent])
        for k in range(1, len(centres)):
            centres[k][:, (np.abs(centres[:k] - centres[k]).max(1) <= fit.RANGE // 2).any(0)] = np.nan
        searches = [(0, 0, 4), (0, 0, 8), (0, 0.5, 8), (0, -0.5, 8), *((k, 0, 8) for k in range(1, len(centres)))]
        return np.array([np.broadcast_arrays(*centres[k], *rest) for k, *rest in searches]).transpose(2, 0, 1)


def _accept(out: Float, guide: Field) -> Any:
    """Test which results (RESULTS, n) are matches; one near its chip had fewer rivals, and needs less."""
    is_near = np.abs(out[[fit.DY, fit.DX]] - guide).max(0) < 2
    good = out[fit.CORR_ALONG] * np.sqrt(out[fit.PIXELS]) > np.where(is_near, NEAR_EVIDENCE, EVIDENCE)
    good &= (out[fit.CORR_CORE] > CORE * out[fit.CORR_ALONG]) & (out[fit.LAST_STEP] < 0.2)
    return good & (is_near | (out[fit.PEAK_RATIO] < RATIO))


def _estimate_errors(out: Float, tangent: Float) -> Float:
    """Return the errors of dy and dx [px]."""
    shared, noise = out[[fit.CORR_ALONG, fit.CORR]].clip(0.01), (1 - out[fit.CORR]).clip(0.01)
    variances = NOISE * out[[fit.VARIANCE_ALONG, fit.VARIANCE_ACROSS]] * noise * (1 + shared) / shared**2
    along, across = variances + out[fit.LAST_STEP] ** 2
    return np.asarray(np.sqrt(tangent**2 * along + tangent[::-1] ** 2 * across))
