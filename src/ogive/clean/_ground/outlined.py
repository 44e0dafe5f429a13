"""Test whether the ground outside the glacier outlines stands still: the outlines may lack a glacier.

Each pair alone is too noisy to show slow ice. So the test takes every cell's median motion over many pairs, relative to
the commonest one. Where a large part moves, the dates or the size of the offsets decide which part stands still.
"""

from typing import NamedTuple

import numpy as np
import xarray as xr
from scipy import ndimage

from ...cube import masks
from .drift import Drift, measure_drift
from .find import (
    AMPLE_CELLS,
    MIN_FRACTION,
    Mask,
    Sample,
    find_fast_cells,
    find_in_sample,
    measure_offsets,
    measure_scatter,
    trim_margin,
)
from .rigid import count_neighbours
from .stationarity import LARGE_FRACTION
from .steady import estimate_flow

MIN_MOVING_FRACTION = 0.1
"""Fraction of the ground that may move unnoticed: it hardly shifts a clipped median, and shadows wander on rock."""
_MOST = 2 / 3
"""Fraction of the ground beside the ice above which a group of cells counts as large, however small its area."""
_NOISE_FACTOR = 3.0
"""A cell moves if it differs from the commonest motion by this many times the median noise: 3.5 sigma."""


class CheckedGround(NamedTuple):
    """The stable ground that passed the test, the cells that were seen to move, and a warning text ("" if none)."""

    stable: Mask
    moving: Mask
    doubt: str


class _Part(NamedTuple):
    """Cells that move as one: their usual offset [px], and its drift over the dates."""

    cells: Mask
    offset: float
    drift: Drift


def check_outlined_ground(
    velocity: xr.Dataset, outlined: Mask, beside: Mask, off_ice: Mask | None = None
) -> CheckedGround:
    """Test whether the ground off the outlines stands still.

    Outlines that pass are taken as they are, so that the ground is not chosen by the matches that it calibrates.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered pairs, not yet corrected.
    outlined, beside : (y, x) bool
        The ground away from the outlines, and the strip between it and the ice: the valley's walls, if all else is ice.
    off_ice : (y, x) bool, optional
        All ground off the outlines, however near. Rock is searched there if the test finds too little further away.
    """
    sample = Sample.read(velocity)
    is_matched = np.isfinite(sample.displacements).any(0)
    if off_ice is None:
        off_ice = outlined | beside
    far, walls, bare = (mask[:: sample.stride, :: sample.stride] & is_matched for mask in (outlined, beside, off_ice))
    ground = far | walls
    passed = CheckedGround(outlined, np.zeros_like(outlined), "")
    if not np.isfinite(measure_offsets(sample.displacements, far)).any():
        return passed

    def is_large(cells: Mask, fraction: float) -> bool:
        return bool((cells & far).sum() >= fraction * far.sum() or (cells & walls).sum() > _MOST * walls.sum())

    # 1. The commonest motion, and a second one that may as well be that of the rock. Fast cells have no say: mélange
    # would be the majority in short pairs and rock in long ones, so that both would seem to stand still.
    slow = ground & ~find_fast_cells(sample, bare)
    others = ndimage.binary_opening(ground & ~_find_commonest(sample, slow), np.ones((3, 3), bool))
    parts = _describe(sample, slow & ~others)
    if is_large(rival := _find_commonest(sample, slow & others), MIN_FRACTION):
        parts += _describe(sample, rival)
    drift = parts[0].drift if parts else Drift()
    is_uniform = (others & far).sum() < MIN_MOVING_FRACTION * far.sum() and not is_large(rival, 1)
    if is_uniform and not drift.is_motion:
        return passed
    # 2. Rock does not move. Of two such parts it is the one without any drift, or else the one that is offset least.
    still = sorted((part for part in parts if not part.drift.is_motion), key=lambda part: part.offset)
    still = [part for part in still if not part.drift.velocity] or still
    if len(still) == 2 and still[1].offset < 2 * still[0].offset:
        still = [part for part in still if is_large(part.cells, LARGE_FRACTION)]
    elif len(still) == 2:
        del still[1]
    rock = still[0].cells if len(still) == 1 else np.zeros_like(ground)
    stable = trim_margin(rock, ground, sample.cell_px)
    allowed = outlined | beside
    # 3. Where that leaves little or nothing, search as without outlines, right up to the ice.
    if stable.sum() < AMPLE_CELLS:
        found = find_in_sample(sample)[0] & bare
        if rock.any():
            found &= rock | ~ground
        if found.sum() > stable.sum():
            stable = found
            allowed = off_ice
    if stable.any():
        moving = ground & ~rock & ~stable
        doubt = f"{100 * moving.sum() / ground.sum():.0f} % of the ground off the outlines moves, and is not stable."
    elif len(still) == 2:
        moving = ground
        doubt = "Two parts of the ground off the outlines move against each other; either may be rock."
    else:
        moving = ground
        speed = abs(drift.to_velocity(masks.image_pixel(velocity)))
        manner = f" steadily at {speed:.0f} m/yr" if drift.is_motion else ""
        doubt = f"The ground off the outlines moves{manner}."
    return CheckedGround(sample.expand(stable) & allowed, sample.expand(moving), doubt)


def _find_commonest(sample: Sample, cells: Mask) -> Mask:
    """Return the subset of `cells` that shares the commonest motion; none if no pair has enough vectors there."""
    offsets = measure_offsets(sample.displacements, cells)
    if not (is_measured := np.isfinite(offsets)).any():
        return np.zeros_like(cells)
    days = sample.days[is_measured]
    flow = np.full(cells.shape, np.nan, complex)
    residuals = sample.displacements[is_measured][:, cells] - offsets[is_measured, None]
    flow[cells] = estimate_flow(residuals, days) * np.quantile(days, 0.75)
    is_known = np.isfinite(flow)
    noise, bend = measure_scatter(flow, sample.cell_px)
    radius = max(_NOISE_FACTOR * noise, bend)
    probes, fractions = count_neighbours(flow[is_known], np.array([radius / 2]))
    return np.asarray(cells & ~(np.abs(flow - probes[fractions.argmax()]) > radius))


def _describe(sample: Sample, cells: Mask) -> list[_Part]:
    """Measure how some cells move; empty if no pair has enough vectors there."""
    offsets = measure_offsets(sample.displacements, cells)
    if not (is_measured := np.isfinite(offsets)).any():
        return []
    drift = measure_drift(offsets, sample.first, sample.second, sample.days)
    return [_Part(cells, float(np.median(np.abs(offsets[is_measured]))), drift)]
