"""Stable ground without outlines: the cells that move as one, by no more than the offset of two scenes.

One pair cannot prove that such cells stand still, because a rigid drift looks exactly like an offset. So either the
dates show that their displacement does not grow with the baseline, or their position among flowing ice makes anything
else unlikely. Without such evidence there is no stable ground.
"""

import numpy as np
import xarray as xr

from ...core import grid
from ...core._datasets import standard_input
from ...core._velocity.vector_errors import has_matcher_errors
from ...errors import ParameterError
from .parts import MIN_FRACTION, Mask, Sample, choose_still, find_fast_cells, find_parts, trim_margin
from .register import MIN_COUNT
from .rigid import MAX_OFFSET_PX, NEGLIGIBLE_PX, largest_offsets

USUAL_OFFSET_PX, LARGE_OFFSET_PX = 0.5, 2.0
"""Largest offsets accepted without a test in time [px]: for ground on one side of flowing ice, and on both sides."""


@standard_input(directions="unused", all_pairs=True)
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
    The candidates are the cells with the commonest motion over all pairs, and those with the commonest motion among the
    rest. Cells that move in their shortest pairs are left out, whatever the longer ones show. A candidate must be
    rigid, and must not drift by over a pixel in the period, or in a year. If both qualify alike, there is no ground.

    The ground is accepted if the dates bound its drift to half a pixel in a typical pair. Otherwise ice must flow past
    it, and its offset must be at most 0.5 px, or 2 px if it lies on both sides of the ice. On both sides, any offset
    is accepted of images that may be misplaced: all but Sentinel-2 and Landsat 8 and 9. The ground keeps half a chip
    from what moves, or less if that would leave fewer than 100 cells.

    Ice that moves less than the noise of the matches counts as ground; so can, in a single pair, a uniform ice field
    within those offsets beside a faster stream. Outlines of rock avoid both.

    A run with outlines tests the ground outside them in the same way. It uses all of that ground if nine tenths of it
    are one group at rest. Otherwise it warns, and takes the group that is at rest and clearly the stiller. If under 100
    cells remain, it searches as without outlines, right up to the ice. The test misses ice that moves less than three
    times the scatter of the matches.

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
    is_misplaced = has_matcher_errors(velocity) and np.isinf(largest_offsets(velocity, 1.0, None)).all()
    stable, reason = find_in_sample(sample, may_be_misplaced=bool(is_misplaced))
    attrs = {"long_name": "stable ground", "grid_mapping": "mapping", "reason": reason}
    return xr.DataArray(sample.expand(stable), grid.georeference(grid.geobox_of(velocity)), ("y", "x"), "stable", attrs)


def find_in_sample(sample: Sample, *, may_be_misplaced: bool = False) -> tuple[Mask, str]:
    """Find stable ground in a sample; return the mask and the reason.

    Images `may_be_misplaced` by any distance, unless their provider is known to place them well.
    """
    max_offset_px, large_offset_px = (np.inf, np.inf) if may_be_misplaced else (MAX_OFFSET_PX, LARGE_OFFSET_PX)
    is_valid = np.isfinite(sample.displacements)
    matched = np.asarray(is_valid.any(0))

    def refuse(reason: str) -> tuple[Mask, str]:
        return np.zeros_like(matched), f"No stable ground was found: {reason}."

    if is_valid.sum((1, 2)).max() < MIN_COUNT:
        return refuse(f"no pair has {MIN_COUNT} vectors")
    parts = find_parts(sample, matched, find_fast_cells(sample, matched, max_offset_px))
    parts = [part for part in parts if part.cells.sum() >= MIN_FRACTION * matched.sum()]
    # Rock that merges into slow ice does not look rigid, but many dates can still prove that it rests.
    parts = [part for part in parts if part.is_rigid or part.drift.max_px < 2 * NEGLIGIBLE_PX]
    if not parts:
        return refuse("no large part of the area moves as one by as little as the offset of two scenes")
    still = choose_still(parts)
    if not still:
        return refuse("the stillest part of the area moves further in longer pairs, as ice does")
    if len(still) > 1:
        return refuse("two parts of the area each move as one, and either could be the ground")
    (rock,) = still
    stable = trim_margin(rock.cells, matched, sample.cell_px)
    if rock.drift.max_px < USUAL_OFFSET_PX:
        evidence = "hardly further in longer pairs"
    elif rock.flowing.sum() < MIN_COUNT:
        return refuse("the whole area moves as one, which ice can do as well as misplaced scenes")
    elif rock.offset <= (large_offset_px if _cells_between(stable)[rock.flowing].mean() >= 0.5 else USUAL_OFFSET_PX):
        evidence = "ice flows past it"
    else:
        return refuse(f"the stillest part of the area moves by {rock.offset:.1f} px, which may be ice or an offset")
    finding = f"{100 * stable.sum() / matched.sum():.0f} % of the matched area moves as one, by {rock.offset:.2f} px"
    return stable, f"Stable ground was found without outlines: {finding}, and {evidence}."


def _cells_between(mask: Mask) -> Mask:
    """Return the cells that have the mask on both sides, along their row or their column."""
    between = np.zeros_like(mask)
    for axis in (0, 1):
        before = np.cumsum(mask, axis)
        between |= (before > 0) & (before < mask.sum(axis, keepdims=True))
    return between
