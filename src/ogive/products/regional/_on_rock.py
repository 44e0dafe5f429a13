"""The check of a unit's annual maps on its own stable ground, as a run checks its map; see `rock_check`.

The mosaic holds only ice. So a sample of each unit's rock is mapped apart, by the same estimator.
"""

import json
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._storage import storage_of
from ...core._velocity import rock_check
from ...core._velocity.rock_check import RockCheck
from ._block import ON_ROCK, map_ground
from ._matches import UNITS, open_matches
from ._registration.rock import measure_rock_drift
from ._registration.table import ShiftSource
from ._tasks import put_if_changed
from ._vectors import UnitState, list_pairs, open_cleaner
from .layout import BLOCK_CELLS

Mask = NDArray[np.bool_]

_SAMPLE_CELLS = 1000
"""The number of cells of rock that suffice for the check."""
_MAX_SQUARES = 8
"""The most squares that are read for the sample. Each costs as much reading as a block of the mosaic."""


def check_unit(output: str, unit: UnitState, years: tuple[int, ...], is_named: bool) -> dict[str, list[Any]]:
    """Check each year of a unit on its rock, and write `ON_ROCK`: the body of a task.

    `is_named` is True if the user has named this ground as rock, so that its drift is no slow ice. The result has
    the fields of a `RockCheck` for each year with enough rock.
    """
    pairs = list_pairs(output, unit)
    checks: dict[str, list[Any]] = {}
    glaciers = open_cleaner(output, unit).glaciers
    if glaciers is not None and (pairs["stable_shift_flag"] == ShiftSource.ROCK).any():
        pixel = float(pairs["pixel"].iloc[0])
        drift = 0j if is_named else measure_rock_drift(pairs, pixel).to_velocity(pixel)
        for year, check in zip(years, _check_years(output, unit, years, glaciers.rock, drift), strict=True):
            if check is not None:
                checks[str(year)] = list(check)
    put_if_changed(storage_of(output), f"{UNITS}/{unit.area.name}/{ON_ROCK}", json.dumps(checks).encode())
    return checks


def _check_years(
    output: str, unit: UnitState, years: Sequence[int], is_rock: Mask, drift: complex
) -> list[RockCheck | None]:
    """Map a sample of the rock, and check each year."""
    grid = open_matches(output, unit.area.name, unit.matches).grid
    squares = _choose_squares(is_rock)
    # The squares lie below each other on one map, with an empty row between them.
    names = ("vx", "vy", "vx_error", "vy_error")
    maps = np.full((len(years), len(names), len(squares), BLOCK_CELLS + 1, BLOCK_CELLS), np.nan, np.float32)
    for number, square in enumerate(squares):
        means = map_ground(output, unit, grid[square], is_rock[square], tuple(years))
        height, width = is_rock[square].shape
        for k, name in enumerate(names):
            maps[:, k, number, :height, :width] = np.where(means["flag"] == 0, means[name], np.nan)
    checks = []
    for of_year in maps.reshape(len(years), len(names), -1, BLOCK_CELLS):
        values = of_year[:2]
        errors = of_year[2:]
        is_still = rock_check.find_still(values, errors, np.isfinite(values[0]))
        checks.append(rock_check.check_map(values[:, is_still], errors[:, is_still], drift))
    return checks


def _choose_squares(is_rock: Mask) -> list[tuple[slice, slice]]:
    """Return the squares of a unit's grid that hold the most rock, as many as the sample needs."""
    corners, counts = np.unique(np.argwhere(is_rock) // BLOCK_CELLS * BLOCK_CELLS, axis=0, return_counts=True)
    order = np.argsort(-counts, kind="stable")
    n_needed = np.searchsorted(np.cumsum(counts[order]), _SAMPLE_CELLS) + 1
    height, width = is_rock.shape
    squares = []
    for top, left in corners[order[: min(n_needed, _MAX_SQUARES)]].tolist():
        squares.append(np.s_[top : min(top + BLOCK_CELLS, height), left : min(left + BLOCK_CELLS, width)])
    return squares
