"""Sharp margins: where ice slides past rock, a chip across the margin measures neither.

A cell beside such a margin takes the match of a chip that lies wholly on its own side; one that the margin runs through
gets none. Which side a cell is on, its own pixels say.
"""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN
from .fit import Middles, fit, fit_cell, lay_middles
from .lattice import Cells, Field, Image, Lattice, Places, list_cells
from .plan import HALF_CHIP, Plan

MIN_JUMP_PX = 1.0
"""Least difference between the two sides [px]."""
MIN_GAIN = 0.1
"""The least gain in correlation of one side of a margin over a ramp between both sides."""
MIN_CORRELATION = 0.3
"""The least correlation of the better side of a margin."""
DECISIVE_GAIN = 0.4
"""The gain in correlation over a cell's own match from which it takes one side, even if the other side is unclear."""
MAX_VARIANCE_RATIO = 1.15
"""A cell keeps its own match if a side's chip leaves more than this many times as much of its variance unexplained."""
DIRECTIONS = ((0, 1), (1, 0), (1, 1), (1, -1))
NAN = np.float32(np.nan)


class Margins(NamedTuple):
    """Cells at which the first match seems to jump."""

    is_adjacent: Cells
    """The cell lies next to a jump, on one side of it."""
    to_source: NDArray[np.int64]
    """(2, ny, nx): from such a cell to the one whose chip lies on its side [cells]."""
    corr: NDArray[np.float32]
    """The correlation of the cell's pixels at the displacement of that chip."""


class _Sides(NamedTuple):
    """The side of a jump on which each cell lies, along one direction."""

    side: NDArray[np.int8]
    """-1 before the jump, 1 after it, and 0 where there is no clear one."""
    corr: NDArray[np.float32]
    """The correlation of the cell's pixels at the displacement of the better side."""
    is_decisive: Cells
    """That correlation exceeds the one at the cell's own displacement by `DECISIVE_GAIN`."""


def find_margins(pair: Sequence[Image], lattice: Lattice, field: Field, plan: Plan, cells: Cells) -> Margins:
    """Find margins: two of `cells`, side by side or one apart, that each move as the chips farther out do."""
    shape = lattice.shape
    margins = Margins(np.zeros(shape, np.bool_), np.zeros((2, *shape), np.int64), np.zeros(shape, np.float32))
    middles = lay_middles(pair, lattice, _choose_width(lattice, plan))
    places = list_cells(cells)
    for down, right in plan.stride * np.array(DIRECTIONS):
        sides = _Sides(np.zeros(shape, np.int8), np.empty(shape, np.float32), np.empty(shape, np.bool_))
        _assign_sides(middles, field, places, down, right, sides)
        _mark_margins(sides, places, down, right, margins)
    return margins


@njit(**LEAN)
def _assign_sides(middles: Middles, field: Field, places: Places, down: int, right: int, sides: _Sides) -> None:
    """Test whether a cell's pixels follow the chip before it or the one after it, where these two differ."""
    _, ny, nx = field.shape
    for n in range(len(places)):
        i = places[n, 0]
        j = places[n, 1]
        before = field[:, (i - HALF_CHIP * down) % ny, (j - HALF_CHIP * right) % nx]
        after = field[:, (i + HALF_CHIP * down) % ny, (j + HALF_CHIP * right) % nx]
        dy = after[0] - before[0]
        dx = after[1] - before[1]
        if not dy * dy + dx * dx > MIN_JUMP_PX**2:
            continue
        corr_before = fit_cell(middles, i, j, before[0], before[1])
        corr_after = fit_cell(middles, i, j, after[0], after[1])
        corr = max(corr_before, corr_after)
        if not corr > np.float32(MIN_CORRELATION):
            continue
        half = np.float32(0.5)
        ramp_corr = fit_cell(middles, i, j, half * (before[0] + after[0]), half * (before[1] + after[1]))
        if not corr > ramp_corr + np.float32(MIN_GAIN):
            continue
        has_own = not math.isnan(field[0, i, j])
        gain = corr - fit_cell(middles, i, j, field[0, i, j], field[1, i, j]) if has_own else np.float32(0)
        if gain >= np.float32(-MIN_GAIN):
            sides.side[i, j] = np.sign(corr_after - corr_before)
            sides.corr[i, j] = corr
            sides.is_decisive[i, j] = gain > np.float32(DECISIVE_GAIN)


@njit(**LEAN)
def _mark_margins(sides: _Sides, places: Places, down: int, right: int, margins: Margins) -> None:
    """Mark the cells next to a margin, unless another direction has fitted them better."""
    ny, nx = sides.side.shape
    for n in range(len(places)):
        i = places[n, 0]
        j = places[n, 1]
        side = sides.side[i, j]
        if side == 0 or not sides.corr[i, j] > margins.corr[i, j]:
            continue
        # The chips of the next cells reach across the margin, too.
        k = (i - side * down) % ny
        m = (j - side * right) % nx
        if _is_last(sides, i, j, down, right) or (sides.side[k, m] == side and _is_last(sides, k, m, down, right)):
            margins.is_adjacent[i, j] = True
            margins.corr[i, j] = sides.corr[i, j]
            margins.to_source[0, i, j] = side * HALF_CHIP * down
            margins.to_source[1, i, j] = side * HALF_CHIP * right


@njit(**LEAN)
def _is_last(sides: _Sides, i: int, j: int, down: int, right: int) -> bool:
    """Test whether a cell is the last of its side: the other side lies one or two cells further."""
    ny, nx = sides.side.shape
    side = sides.side[i, j]
    for count in range(1, 3):
        if sides.side[(i - count * side * down) % ny, (j - count * side * right) % nx] == -side:
            return True
    # Rock of high contrast, or ice that the guide has missed, moves the jump away from the margin.
    return bool(sides.is_decisive[i, j])


def settle_margins(
    pair: Sequence[Image], lattice: Lattice, own: Field, margins: Margins, plan: Plan, cells: Cells
) -> tuple[Cells, Cells]:
    """Return the cells next to a sharp margin, and those that it runs through.

    A steep shear margin looks like a jump to rigid chips. There the cell's `own` match, on the deformed image, fits.
    """
    is_adjacent = cells & margins.is_adjacent
    own_corr = fit(pair, lattice, np.where(is_adjacent, own, NAN), _choose_width(lattice, plan))
    is_adjacent &= ~(1 - margins.corr > MAX_VARIANCE_RATIO * (1 - own_corr))
    # A margin runs through a cell whose neighbours on both sides take chips from further out.
    is_between = np.zeros_like(is_adjacent)
    down, right = margins.to_source * is_adjacent
    for direction in plan.stride * np.array(DIRECTIONS):
        forward = direction[0] * down + direction[1] * right
        is_between |= _ahead(forward < 0, -1, direction) & _ahead(forward > 0, 1, direction)
    return is_adjacent, is_between & ~is_adjacent


def estimate_offset(field: Field, to_source: NDArray[np.int64]) -> Field:
    """Estimate how much each cell differs from the chip that it takes [px], by extrapolating the field; 0 if unknown.

    Examples
    --------
    >>> field, source = np.float32([[[0, 5, 6, 7, 8]]] * 2), np.zeros((2, 1, 5), np.int64)
    >>> source[1, 0, 1] = 2
    >>> estimate_offset(field, source)[0, 0].tolist()
    [0.0, 2.0, 0.0, 0.0, 0.0]
    """
    offset = np.zeros_like(field)
    rows, columns = np.nonzero(to_source.any(0))
    down, right = to_source[:, rows, columns] // HALF_CHIP
    near, far = (field[:, rows + count * down, columns + count * right] for count in (HALF_CHIP, HALF_CHIP + 1))
    offset[:, rows, columns] = HALF_CHIP * np.nan_to_num(np.abs(far - near))
    return offset


def _choose_width(lattice: Lattice, plan: Plan) -> int:
    """Return 3/8 of a chip [px]: enough to choose between two displacements, and little more than a cell."""
    width = max(8, 3 * plan.chips[0] // 8)
    return width + (width - lattice.step) % 2


def _ahead(values: NDArray[Any], count: int, direction: NDArray[np.int64]) -> NDArray[Any]:
    """Return at each cell the value `count` neighbours further in a direction.

    Values that wrap around lie in the halo.
    """
    return np.roll(values, tuple(-count * direction), (-2, -1))
