"""Test whether the ground outside the glacier outlines stands still: the outlines may lack a glacier."""

from typing import NamedTuple

import numpy as np
import xarray as xr

from ...cube._masks import image_pixel
from .drift import Drift
from .find import find_in_sample
from .parts import (
    AMPLE_CELLS,
    MIN_FRACTION,
    Mask,
    Sample,
    choose_still,
    find_fast_cells,
    find_parts,
    measure_offsets,
    remove_specks,
    trim_margin,
)
from .stationarity import LARGE_FRACTION

MIN_MOVING_FRACTION = 0.1
"""Fraction of the ground that may move unnoticed: it hardly shifts a clipped median, and shadows wander on rock."""
_MOST = 2 / 3
"""Fraction of the ground beside the ice above which a group of cells counts as large, however small its area."""


class CheckedGround(NamedTuple):
    """The stable ground that passed the test, the cells that were seen to move, and a warning text ("" if none)."""

    stable: Mask
    moving: Mask
    doubt: str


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

    # 1. The commonest motion, and a second one that may as well be that of the rock.
    parts = find_parts(sample, ground, find_fast_cells(sample, bare))
    others = remove_specks(ground & ~parts[0].cells) if parts else ground
    drift = parts[0].drift if parts else Drift()
    is_uniform = (others & far).sum() < MIN_MOVING_FRACTION * far.sum()
    if is_uniform and not drift.is_motion and not any(is_large(part.cells, 1) for part in parts[1:]):
        return passed
    # 2. One of them is the rock.
    still = choose_still([part for part in parts if is_large(part.cells, MIN_FRACTION)])
    if len(still) == 2:
        still = [part for part in still if is_large(part.cells, LARGE_FRACTION)]
    rock = still[0].cells if len(still) == 1 else np.zeros_like(ground)
    stable = trim_margin(rock, ground, sample.cell_px)
    allowed = outlined | beside
    # 3. Where that leaves little or nothing, search as without outlines, right up to the ice.
    if stable.sum() < AMPLE_CELLS:
        found = find_in_sample(sample)[0] & bare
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
        speed = abs(drift.to_velocity(image_pixel(velocity)))
        manner = f" steadily at {speed:.0f} m/yr" if drift.is_motion else ""
        doubt = f"The ground off the outlines moves{manner}."
    return CheckedGround(sample.expand(stable) & allowed, sample.expand(moving), doubt)
