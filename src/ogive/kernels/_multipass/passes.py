"""The passes of `Multipass` over one pair of windows, and how they fit together.

    guide ──► rigid chips ──► sharp margins ──► deformed image ──► refinement ──► bends ──► strips

    guide          searches reduced images, and says around which displacement to search
    rigid          finds whole-pixel peaks of square chips; larger chips fill weak texture, half ones strong shear
    margins        finds where that field jumps, as between ice and rock
    deformed       warps image 2 by the smoothed field, and searches the residual: at gaps, in shear and in curves
    _refinement    refines each cell's best match below the pixel, and estimates its error
    half_chip      takes out the smoothing by the chip, where the flow is curved
    _strips        replaces the chips that lie on curved stripes, and those across the edge of the ice

Each cell ends with one of three matches: that of its own rigid chip, that of a rigid chip further from a sharp margin,
or that on the deformed image. Thresholds are in pixels and correlations, so they hold for any pixel size. `plan` says
how far each pass looks, so that no tiling changes a bit.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from .._contract import Displacements
from . import deform
from .deform import dilate
from .deformed import Deformed, match_deformed
from .half_chip import sharpen
from .job import Job
from .lattice import QUALITY, Cells, Field, Matches, Refined, Refiner, Widths
from .margins import Margins, estimate_offset, find_margins, settle_margins
from .plan import HALF_CHIP
from .rigid import Rigid, match_rigid

NAN = np.float32(np.nan)
RESIDUAL_ERROR_FRACTION = 0.3
"""Share of what the second match changed that goes into its error: a deformation that was off is not exact now."""
LARGE_CHIP_ERROR_FACTOR = 1.3
"""Factor on the error of a larger chip. What has weakened the smallest, haze or shadow, does not average out as noise
does: without it, 86 % of them lie in their 95 % interval in Berlin, and 87 % on the demo's rock."""


class _Choice(NamedTuple):
    """The match that each cell of the lattice takes."""

    output: tuple[slice, slice]
    """The cells that are asked for."""
    is_deformed: Cells
    """The cell takes its match on the deformed image. All others take a rigid chip."""
    to_source: NDArray[np.int64]
    """(2, ny, nx): the step to the cell whose rigid chip it takes; zero except next to a sharp margin [cells]."""
    is_on_margin: Cells
    """A sharp margin runs through the cell, so it gets no vector."""
    sources: NDArray[np.int64]
    """For each output cell, the flat index in the lattice of its rigid chip."""

    def select(self, of_rigid: NDArray[Any], of_deformed: NDArray[Any]) -> NDArray[Any]:
        """Return for each output cell the values of its match, from two arrays (..., ny, nx)."""
        values = of_rigid.reshape(*of_rigid.shape[:-2], -1).take(self.sources, -1)
        np.copyto(values, of_deformed[..., *self.output], where=self.is_deformed[self.output])
        return values


def match(job: Job, search: int, replaced: Cells | None = None) -> tuple[Displacements, Field]:
    """Return the displacements of up to `search` [px] at the cells of the output, and all those of rigid chips.

    Cells that strips will have `replaced` keep the peak of their rigid chip.
    """
    # 1. Whole pixels.
    rigid = match_rigid(job, search)
    if replaced is not None:
        job = job._replace(wanted=(job.within(0) & ~replaced)[job.output])
    margins = find_margins(job.highpassed, job.lattice, rigid.matches.field, job.plan, job.within(job.plan.sided))
    deformed = match_deformed(job, rigid, margins.is_adjacent)
    choice = _choose_matches(job, rigid, margins, deformed)

    # 2. Fractions of a pixel, for the matches that some cell takes.
    is_wanted = job.within(0)[job.output]
    takes_rigid = is_wanted & ~choice.is_deformed[job.output]
    is_source = np.zeros(job.lattice.shape, np.bool_)
    is_source.put(choice.sources[takes_rigid], True)
    of_rigid, rigid_chips = _refine_rigid(job, rigid, is_source, margins.is_adjacent, deformed)
    of_deformed, deformed_chips = _refine_deformed(job, deformed, choice.is_deformed)

    # 3. Each cell collects the results of its match.
    field = choice.select(of_rigid.field, of_deformed.field)
    if replaced is not None:
        field = np.where(replaced[job.output], rigid.matches.field[:, *job.output], field)
    matches = Matches(
        field=field,
        flag=choice.select(rigid.matches.flag, deformed.residual.flag),
        quality=choice.select(rigid.matches.quality, deformed.residual.quality),
    )
    matches = matches.without(choice.is_on_margin[job.output], flags.AMBIGUOUS)
    source_error = estimate_offset(rigid.matches.field, choice.to_source)[:, *job.output]
    error = np.hypot(choice.select(of_rigid.error, of_deformed.error), source_error)
    corr = np.where(is_wanted, choice.select(of_rigid.corr, of_deformed.corr), NAN)
    chips = np.where(is_wanted, choice.select(rigid_chips, deformed_chips), rigid.chips[job.output])
    return _collect_outputs(matches, error, corr, chips), rigid.matches.field


def _choose_matches(job: Job, rigid: Rigid, margins: Margins, deformed: Deformed) -> _Choice:
    """Choose the match of each wanted cell. At a sharp margin, the chip on its own side beats the deformed image."""
    plan = job.plan
    deformed_field = deform.compose(deformed.guide, deformed.residual.field, plan.cell)
    best_field = np.where(deformed.is_better, deformed_field, rigid.matches.field)
    is_adjacent, is_on_margin = settle_margins(
        job.highpassed, job.lattice, best_field, margins, plan, job.within(plan.stride)
    )
    is_wanted = job.within(0)
    to_source = margins.to_source * (is_wanted & is_adjacent)
    sources = np.arange(is_wanted.size).reshape(is_wanted.shape) + to_source[0] * is_wanted.shape[1] + to_source[1]
    return _Choice(
        output=job.output,
        is_deformed=is_wanted & deformed.is_better & ~is_adjacent & ~is_on_margin,
        to_source=to_source,
        is_on_margin=is_wanted & is_on_margin,
        sources=sources[job.output],
    )


def _refine_rigid(
    job: Job, rigid: Rigid, cells: Cells, is_at_margin: Cells, deformed: Deformed
) -> tuple[Refined, Widths]:
    """Refine these cells on the images as they are; also return the width of the chip that counts most in each [px]."""
    plan = job.plan
    cells = cells & rigid.matches.valid
    # The refinement takes a chip's strain from its neighbours, so these need a start too. A jump is no strain.
    shows_strain = rigid.matches.valid & ~is_at_margin
    needs_start = np.zeros_like(cells)
    for chip in (plan.middle, *plan.chips):
        needs_start |= dilate(cells & (rigid.chips == chip), plan.strain_radius(chip))
    start = np.where(needs_start, rigid.matches.field, NAN)
    refiner = Refiner(job.images, job.lattice, start, rigid.chips, deformed.filled if plan.shortcuts else None)
    whole = refiner.refine(start, rigid.chips, cells, shows_strain)

    # Nor is a jump a curve: next to it, chips that lie on one side have no bias.
    has_smallest_chip = shows_strain & (rigid.chips == plan.chips[0])
    is_near_margin = dilate(is_at_margin, HALF_CHIP * plan.stride)
    bias = np.where(has_smallest_chip & ~is_near_margin, deformed.bias, NAN)
    refined, half_weight = sharpen(refiner, plan, np.where(has_smallest_chip, start, NAN), whole, bias)
    refined.error[:, rigid.chips > plan.chips[0]] *= np.float32(LARGE_CHIP_ERROR_FACTOR)
    return refined, np.where(half_weight > 0.5, plan.middle, rigid.chips)


def _refine_deformed(job: Job, deformed: Deformed, cells: Cells) -> tuple[Refined, Widths]:
    """Refine these cells on the deformed image; the results are as from `_refine_rigid`."""
    plan = job.plan
    chips = np.full(job.lattice.shape, plan.chips[0])
    needs_start = dilate(cells, plan.strain_radius(plan.chips[0]))
    start = np.where(needs_start, deformed.residual.field, NAN)
    refiner = Refiner((job.images[0], deformed.image), job.lattice, start, chips)
    whole = refiner.refine(start, chips, cells, deformed.residual.valid)
    residual, half_weight = sharpen(refiner, plan, start, whole, deformed.bias)
    deformation_error = np.float32(RESIDUAL_ERROR_FRACTION) * np.maximum(1 - half_weight, 0) * whole.field
    refined = Refined(
        field=deform.compose(deformed.guide, residual.field, plan.cell),
        error=np.sqrt(residual.error**2 + deformation_error**2),
        corr=residual.corr,
    )
    return refined, np.where(half_weight > 0.5, plan.middle, chips)


def _collect_outputs(matches: Matches, error: Field, refined_corr: Field, chips: Widths) -> Displacements:
    """Return the outputs in the form of `NCC.match`."""
    valid = matches.valid
    flag = matches.flag & ~np.uint16(flags.NOT_REFINED)
    flag[valid & np.isnan(error[0])] |= flags.NOT_REFINED
    flag[~valid & (flag == 0)] = flags.RIM  # the second match ended beyond the deformation
    outputs = dict(zip(QUALITY, matches.quality, strict=True))
    outputs["corr"] = np.where(np.isfinite(refined_corr), refined_corr, matches.corr)
    outputs["dy"], outputs["dx"] = np.where(valid, matches.field, NAN)
    outputs["dy_error"], outputs["dx_error"] = np.where(valid & np.isfinite(error), error, NAN)
    outputs["chip"] = np.where(flag & (flags.NO_DATA | flags.FLAT), 0, chips).astype(np.uint16)
    return outputs | {"flag": flag}
