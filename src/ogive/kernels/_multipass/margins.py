"""Sharp margins: where ice slides past rock, a chip across the margin measures neither.

A cell beside such a margin takes the match of a chip that lies wholly on its own side; one that the margin runs through
gets none. Which side a cell is on, its own pixels say.
"""

from collections.abc import Sequence
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .fit import fit
from .lattice import Cells, Field, Image, Lattice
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

    is_before: Cells
    is_after: Cells
    corr: NDArray[np.float32]
    """The correlation of the cell's pixels at the displacement of the better side."""
    gain: NDArray[np.float32]
    """That correlation less the one at the cell's own displacement."""


def find_margins(pair: Sequence[Image], lattice: Lattice, field: Field, plan: Plan, cells: Cells) -> Margins:
    """Find margins: two of `cells`, side by side or one apart, that each move as the chips farther out do."""
    shape = lattice.shape
    margins = Margins(np.zeros(shape, np.bool_), np.zeros((2, *shape), np.int64), np.zeros(shape, np.float32))
    for direction in plan.stride * np.array(DIRECTIONS):
        sides = _assign_sides(pair, lattice, field, plan, cells, direction)
        ahead = partial(_ahead, direction=direction)
        # The last cell before a margin has the other side just ahead, and the first cell after it just behind.
        is_last = sides.is_before & (ahead(sides.is_after, 1) | ahead(sides.is_after, 2))
        is_first = sides.is_after & (ahead(sides.is_before, -1) | ahead(sides.is_before, -2))
        # Rock of high contrast, or ice that the guide has missed, moves the jump away from the margin.
        is_last |= sides.is_before & (sides.gain > DECISIVE_GAIN)
        is_first |= sides.is_after & (sides.gain > DECISIVE_GAIN)
        # The chips of the next cells reach across the margin, too.
        is_last |= sides.is_before & ahead(is_last, 1)
        is_first |= sides.is_after & ahead(is_first, -1)
        is_best = (is_last | is_first) & (sides.corr > margins.corr)
        margins.is_adjacent[is_best] = True
        margins.corr[is_best] = sides.corr[is_best]
        margins.to_source[:, is_best] = np.outer(direction, np.where(is_first[is_best], HALF_CHIP, -HALF_CHIP))
    return margins


def _assign_sides(
    pair: Sequence[Image], lattice: Lattice, field: Field, plan: Plan, cells: Cells, direction: NDArray[np.int64]
) -> _Sides:
    """Test whether a cell's pixels follow the chip before it or the one after it, where these two differ."""
    correlate = partial(_fit, pair, lattice, plan)
    before = _ahead(field, -HALF_CHIP, direction)
    after = _ahead(field, HALF_CHIP, direction)
    has_jump = cells & (((after - before) ** 2).sum(0) > MIN_JUMP_PX**2)
    corr_before = correlate(before, has_jump)
    corr_after = correlate(after, has_jump)
    corr = np.maximum(corr_before, corr_after)
    ramp_corr = correlate((before + after) / 2, corr > MIN_CORRELATION)
    is_clear = corr > ramp_corr + MIN_GAIN
    gain = corr - correlate(field, is_clear)
    is_clear &= ~(gain < -MIN_GAIN)
    return _Sides(is_clear & (corr_before > corr_after), is_clear & (corr_after > corr_before), corr, gain)


def settle_margins(
    pair: Sequence[Image], lattice: Lattice, own: Field, margins: Margins, plan: Plan, cells: Cells
) -> tuple[Cells, Cells]:
    """Return the cells next to a sharp margin, and those that it runs through.

    A steep shear margin looks like a jump to rigid chips. There the cell's `own` match, on the deformed image, fits.
    """
    is_adjacent = cells & margins.is_adjacent
    own_corr = _fit(pair, lattice, plan, own, is_adjacent)
    is_adjacent &= ~(1 - margins.corr > MAX_VARIANCE_RATIO * (1 - own_corr))
    # A margin runs through a cell whose neighbours on both sides take chips from further out.
    is_between = np.zeros_like(is_adjacent)
    for direction in plan.stride * np.array(DIRECTIONS):
        forward = np.tensordot(direction, margins.to_source * is_adjacent, 1)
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


def _fit(pair: Sequence[Image], lattice: Lattice, plan: Plan, field: Field, cells: Cells) -> NDArray[np.float32]:
    """Return the correlation of each cell at its vector, on 3/8 of a chip.

    That is enough to choose between two displacements, and little more than a cell.
    """
    width = max(8, 3 * plan.chips[0] // 8)
    return fit(pair, lattice, np.where(cells, field, NAN), width + (width - lattice.step) % 2)


def _ahead(values: NDArray[Any], count: int, direction: NDArray[np.int64]) -> NDArray[Any]:
    """Return at each cell the value `count` neighbours further in a direction.

    Values that wrap around lie in the halo.
    """
    return np.roll(values, tuple(-count * direction), (-2, -1))
