"""Replace the vectors of chips that lie across a margin by those of strips, or by a gap."""

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ... import flags
from .._contract import Displacements
from .._multipass.deform import filled
from .._multipass.lattice import Field, Image, Lattice, cut
from .._multipass.passes import Job
from .._refinement import scene
from . import fit
from .margins import OUTLINE_WEIGHT, Index, examine_motion, find_tangents, read_outline, shift_cells
from .texture import Outline

Float = NDArray[np.float64]

SIZES = ((6.0, 36.0), (11.0, 56.0))
DAMPING = np.array([1e-3, 0.3, 0.5, 2.0, 10.0, 1e-3, 2.0, 10.0, 2.0, 30.0])
MAX_CURVATURE = 1 / 40
EVIDENCE, NEAR_EVIDENCE, CORE, RATIO, NOISE = 6.5, 5.0, 0.5, 0.85, 1.1


def match_margins(job: Job, rigid: Field, answers: Displacements) -> None:
    """Change the `answers` of the chips in place; `rigid` is their first match on the whole lattice."""
    plan, lattice, stride = job.plan, job.lattice, job.plan.stride
    textures, outline = [window.texture.image for window in job.pair], job.pair[0].texture.outline
    # 1. The cells.
    guide = np.where(job.within(17 * stride), filled(rigid, 3, stride), np.float32(np.nan))
    outlined = read_outline(outline, lattice, plan)
    motion = examine_motion(textures, lattice, plan, guide, job.within(7 * stride))
    is_open = job.within(0)[job.output] & (answers["flag"] & (flags.NO_DATA | flags.FLAT) == 0)
    crossed = outlined.crossed[plan.chips[0]][job.output].copy()
    for chip in plan.chips[1:]:
        crossed |= outlined.crossed[chip][job.output] & (answers["chip"] == chip)
    too_narrow = is_open & outlined.too_narrow[job.output]
    todo = is_open & ~too_narrow & (crossed | motion.suspect[job.output])
    # 2. Strips.
    direction = motion.direction + np.float32(OUTLINE_WEIGHT) * outlined.direction
    cells = np.nonzero(todo)
    at = tuple(span.start + span.step * k for span, k in zip(job.output, cells, strict=True))
    strips = _lay_strips(lattice, at, direction, outlined.is_ice, 2 * stride)
    centres = _propose_centres(guide, at, strips[:, 2:4].T, stride)
    if len(strips):
        sizes = np.array(SIZES) * max(1.0, plan.chips[0] / 32)
        images = _crop(textures, outline, strips, 2 * sizes.max() + np.nanmax(np.abs(centres)))
        for size in sizes:
            left = np.flatnonzero(todo[cells])
            result, good = _match(images, strips[left], centres[left], tuple(size))
            matched = tuple(k[left[good]] for k in cells)
            for name, values in result.items():
                answers[name][matched] = values[good]
            answers["flag"][matched], answers["chip"][matched], todo[matched] = 0, round(size[0]), False
    # 3. Gaps.
    failed = todo & (crossed | motion.lost[job.output]) & np.isfinite(answers["dy"])
    answers["flag"][failed], answers["flag"][too_narrow] = flags.LOW_CORRELATION, flags.TOO_NARROW
    for name in ("dy", "dx", "dy_error", "dx_error"):
        answers[name][failed | too_narrow] = np.nan


def _lay_strips(lattice: Lattice, at: Index, direction: Any, is_ice: Any, distance: int) -> Float:
    """Return strips as `fit.match_strips` takes them; they bend towards the direction so many cells further on."""
    ty, tx = find_tangents(direction[:, *at])
    bends = []
    for k in (-distance, distance):
        y, x = find_tangents(direction[:, *shift_cells(at, k * ty, k * tx)])
        turn = (ty * x - tx * y) * (ty * y + tx * x)
        bends.append(np.clip(turn / (k * lattice.step), -MAX_CURVATURE, MAX_CURVATURE))
    return np.stack([*(lattice.centres(axis)[at[axis]] - 0.5 for axis in (0, 1)), ty, tx, *bends, 1 + is_ice[at]], 1)


def _propose_centres(guide: Field, at: Index, tangent: Float, stride: int) -> Float:
    """Return displacements (n, any, 2) to search around: the cell's chip, those to both sides, and faster ones."""
    ty, tx = tangent
    own, *beside = (guide[:, *shift_cells(at, -k * stride * tx, k * stride * ty)] for k in (0, 2, -2))
    own = np.nan_to_num(own)
    centres = np.rint([own, *beside, 0 * own, own + 12 * tangent, own - 12 * tangent]).astype(np.float64)
    for k in range(1, len(centres)):
        centres[k][:, (np.abs(centres[:k] - centres[k]).max(1) <= fit.RANGE // 2).any(0)] = np.nan
    return np.ascontiguousarray(centres.transpose(2, 0, 1))


def _crop(pair: Sequence[Image], outline: Outline, strips: Float, reach: float) -> tuple[Any, ...]:
    """Cut out the images as `fit.match_strips` takes them, and move the strips to that frame."""
    border = math.ceil(reach) + fit.REACH + scene.TAPS
    corner = strips[:, :2].min(0).astype(int) - border
    strips[:, :2] -= corner
    shape = tuple(int(n) + border + 1 for n in strips[:, :2].max(0))
    planes: list[Any] = [pair[0].pixels, pair[1].pixels, pair[0].valid, outline.ice]
    first, second, valid, ice = (cut(plane, corner, shape) for plane in planes)
    return first, valid * (ice + np.uint8(1)), second, scene.spline(second)


def _match(images: Any, strips: Float, centres: Float, size: tuple[float, ...]) -> tuple[dict[str, Float], Any]:
    """Return the outputs of strips of one size, and which of them are matches."""
    out = np.full((len(strips), len(fit.RESULTS)), np.nan)
    fit.match_strips(images, strips, centres, size, DAMPING, fit.allocate_work(*size), out)
    dy, dx, var_along, var_across, corr, corr_along, corr_core, ratio, pixels, last_step = out.T
    near = np.abs(out[:, :2] - centres[:, 0]).max(1) < 2
    good = corr_along * np.sqrt(pixels) > np.where(near, NEAR_EVIDENCE, EVIDENCE)
    good &= (corr_core > CORE * corr_along) & (near | (ratio < RATIO)) & (last_step < 0.2)
    along, across = (
        NOISE * variance * (1 - corr).clip(0.01) * (1 + rho) / rho**2 + last_step**2
        for variance, rho in ((var_along, corr_along.clip(0.01)), (var_across, corr.clip(0.01)))
    )
    ty2, tx2 = strips[:, 2:4].T ** 2
    errors = {"dy_error": np.sqrt(ty2 * along + tx2 * across), "dx_error": np.sqrt(tx2 * along + ty2 * across)}
    return {"dy": dy, "dx": dx, "corr": corr.clip(-1, 1), "peak_ratio": ratio.clip(0, 1), **errors}, good
