"""The second match: image 2 is moved back by the smoothed first one, and the residual displacement is searched."""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from . import deform
from . import plan as _plan
from .deform import dilate
from .fit import fit
from .half_chip import estimate_bias, measure_diagonal_steps, pool_bias
from .job import Job
from .lattice import (
    Cells,
    Field,
    Image,
    Matches,
    Search,
    search_cells,
)
from .patches import in_patches
from .rigid import MAX_SMOOTH_JUMP_PX, MIN_CORE_FRACTION, Rigid, score_peaks

NAN = np.float32(np.nan)
MAX_SHEAR_PX = 1.0
"""A chip is matched again if its corners move by more against its middle."""
MAX_BIAS_PER_NOISE = 0.35
"""A chip in curved flow is matched again if its smoothing bias exceeds this times its noise-to-signal ratio [px]."""
NEGLIGIBLE_BIAS_PX = 0.05
"""A smaller bias never calls for a second match."""
MIN_RESIDUAL_PATCH_SCORE = 5.0
"""The least patch score of the second match. It grows from known cells, so a small patch is enough."""
MIN_RESIDUAL_CORRELATION = 0.25
"""The least correlation of the second match; one unrelated chip in ten reaches it."""
MIN_REPLACING_CORRELATION = 0.5
"""Least correlation with which a second match replaces a first: below it, the deformation is mostly noise."""


class Deformed(NamedTuple):
    """Result of matching again after image 2 was warped by the first estimate."""

    image: Image
    filled: Field
    """The first match without its spikes and small gaps."""
    guide: Field
    """The field by which image 2 was moved back."""
    residual: Matches
    """The match on the deformed image: the displacement that `guide` has left."""
    is_better: Cells
    """The cells at which the second match is better than the first."""
    bias: NDArray[np.float32]
    """The displacement that the smallest chip has smoothed away around each cell in the first match [px]."""


def match_deformed(job: Job, rigid: Rigid, is_at_margin: Cells) -> Deformed:
    """Move image 2 back by the smoothed first match, and search what is left: beside gaps, and where chips deform."""
    plan = job.plan
    first = rigid.matches
    filled = deform.without_spikes(deform.fill_gaps(first.field, _plan.FILL_RADIUS, plan.stride), plan.stride)
    guide = filled
    for distance in _plan.SMOOTHING_RADII:
        guide = deform.smooth_field(guide, distance * plan.stride)
    bias = estimate_bias(filled, plan)
    is_wanted = _find_poor_matches(job, rigid, filled, bias, is_at_margin)

    # The refinement takes the strain from the neighbours, so these are searched too.
    is_searched = job.within(plan.matched_again) & dilate(is_wanted, plan.strain_radius(plan.chips[0]))
    image = deform.deform(job.images[1], job.lattice, guide, dilate(is_searched, plan.deformed_around))
    pair = (job.images[0], image)
    residual = _search_residual(job, pair, first, is_searched)

    # Peaks lie on whole pixels, so one that is a little lower may be the better match.
    needed_corr = np.maximum(MIN_REPLACING_CORRELATION, first.corr.clip(0.01, 1) - 0.05)
    is_worse = first.valid & (residual.corr < needed_corr)
    core_corr = fit(pair, job.lattice, np.where(first.valid, NAN, residual.field), plan.middle)
    has_poor_core = core_corr < MIN_CORE_FRACTION * residual.corr
    is_better = is_wanted & residual.valid & ~is_worse & ~has_poor_core
    return Deformed(image, filled, guide, residual, is_better, pool_bias(bias, plan))


def _find_poor_matches(job: Job, rigid: Rigid, field: Field, bias: NDArray[np.float32], is_at_margin: Cells) -> Cells:
    """Find the cells in and near the first match where a rigid chip is weak, sheared, or biased by a curve."""
    plan = job.plan
    stride = plan.stride
    neighbours_to_corner = plan.chips[0] / (2 * stride * plan.cell)
    is_sheared = neighbours_to_corner * np.abs(measure_diagonal_steps(field, stride)).max((0, 1)) > MAX_SHEAR_PX
    corr = rigid.matches.corr.clip(0.01, 1)
    is_curved = bias > np.maximum(NEGLIGIBLE_BIAS_PX, MAX_BIAS_PER_NOISE * np.sqrt((1 - corr) / corr))
    # A jump is no curve, and its smoothed ramp would disturb the cells beside it.
    is_curved &= ~dilate(is_at_margin, _plan.HALF_CHIP * stride)
    is_in_reach = dilate(rigid.matches.valid, _plan.GROWTH_RADIUS * stride) & rigid.has_data
    return np.asarray(is_in_reach & (rigid.is_weak | is_sheared | is_curved))


def _search_residual(job: Job, pair: tuple[Image, Image], first: Matches, is_searched: Cells) -> Matches:
    """Search the deformed pair, and keep the peaks that form patches. The first match elsewhere counts as zero."""
    plan = job.plan
    chip = plan.chips[0]
    search = Search(is_searched, _plan.RESIDUAL_SEARCH_PX)
    peaks = search_cells(job.engine, pair, job.lattice, chip, search, plan.shortcuts)
    both = first._replace(field=0 * first.field).replace_cells(is_searched, peaks)
    weight = score_peaks(both, chip) / MIN_RESIDUAL_PATCH_SCORE
    is_in_patch = in_patches(
        both.field, weight, jump=MAX_SMOOTH_JUMP_PX, reach=_plan.RESIDUAL_PATCH_RADIUS, stride=plan.stride
    )
    return peaks.without(~is_in_patch | (peaks.corr < MIN_RESIDUAL_CORRELATION), flags.NEIGHBOURS)
