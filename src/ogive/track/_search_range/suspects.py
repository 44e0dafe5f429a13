"""Suspects: the parts of a block where its vectors suggest that the ice has left the search range.

Ice beyond the range leaves an area of failed matches, as cloud and water do; the flag RIM marks only a part of it.
Flags cannot distinguish these causes, so a block only records positions. `check` inspects the images there.
The cells are judged in squares that are about one chip of the probe wide.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ... import flags
from .._ice import IceMask, Mask
from .probe import CHIP_PX

NEAR_LIMIT = 0.6
"""Fraction of the range above which ice counts as fast. Shear ends the matches of a glacier well before the limit, so
failed cells next to such vectors are inspected first."""
_AT_LIMIT = 0.9
"""Fraction of the range above which a vector has next to no room left."""
_MAX_SEEDS = 16
"""Most starting points for a wide search that a block records for one pair; each costs about 10 ms."""
_MAX_PAIRS = 3
"""Most suspect pairs that a block records: a short, a middle and a long one, as long ones may have lost texture."""
_MIN_GOOD_FRACTION = 0.9
"""Smallest fraction of the cells of a square that must be valid, or fast, for the square to count as such."""
_MIN_FAILED_FRACTION = 0.5
"""Smallest fraction of failed cells in a failed square. At most half of the cells pass by chance."""


class Suspect(NamedTuple):
    """One pair of a block that is worth a wider search. The ledger stores it as a dict with these names."""

    pair: int
    """Position of the pair in its block."""
    seeds: list[list[int]]
    """Row and column of the cells at which the search begins, counted within the block."""
    at_limit: int
    """Number of squares whose vectors use nearly all of the search range."""
    used: float
    """Median fraction of the search range that the vectors at its limit use; 0 if no square is at the limit."""
    beside_fast: int
    """Number of failed squares beside fast ice."""
    weight: float
    """Number of failed squares times the fraction of good ones: high where a pair without cloud has a gap."""

    def urgency(self) -> tuple[float, ...]:
        """Return the key by which suspects are sorted: signs of fast ice count first, then the weight."""
        return self.at_limit + self.beside_fast, self.weight


class Limits(NamedTuple):
    """The search range of the pairs of one block."""

    speeds: NDArray[np.float32]
    """Fastest velocity along an axis that each pair can measure [meter/year]; infinite: unknown, as around a prior."""
    days: NDArray[np.float32]
    """The baseline of each pair."""
    is_short: NDArray[np.bool_]
    """True for pairs whose search range is so short that ice could exceed it; the others fail for other reasons."""
    step: int
    """Pixels along a cell's side."""


def find_suspects(
    values: Mapping[str, NDArray[Any]], limits: Limits, ice: IceMask | None = None, corner: tuple[int, int] = (0, 0)
) -> list[dict[str, Any]]:
    """Return up to three pairs of a block that are worth a wider search; none if its matches are good.

    Parameters
    ----------
    values : mapping
        `vx`, `vy` and `flag` of the block, (pairs, ny, nx).
    limits : Limits
    ice : IceMask, optional
        The pixels of the cube that are inspected; by default all.
    corner : (int, int)
        Row and column of the block's first cell in the dataset.

    Returns
    -------
    list of dict
        Entries for the block's ledger row, each with the fields of a `Suspect`.
    """
    is_ice = _read_ice_cells(ice, corner, values["vx"].shape[1:], limits.step)
    suspects = []
    for pair in np.argsort(limits.days, kind="stable"):
        suspect = _inspect(values, limits, int(pair), is_ice)
        if suspect is not None:
            suspects.append(suspect)
    # The most urgent one of the short, of the middle and of the long pairs.
    entries = []
    for positions in np.array_split(np.arange(len(suspects)), _MAX_PAIRS):
        if positions.size:
            most_urgent = max((suspects[k] for k in positions), key=Suspect.urgency)
            entries.append(most_urgent._asdict())
    return entries


def _read_ice_cells(ice: IceMask | None, corner: tuple[int, int], shape: tuple[int, ...], step: int) -> Mask:
    """Return the cells of a block whose centre is ice; all without a mask."""
    if ice is None:
        return np.ones(shape, bool)
    top, left = corner
    ny, nx = shape
    pixels = ice.read_window((top * step, (top + ny) * step), (left * step, (left + nx) * step))
    return pixels[step // 2 :: step, step // 2 :: step]


def _inspect(values: Mapping[str, NDArray[Any]], limits: Limits, pair: int, is_ice: Mask) -> Suspect | None:
    """Find the areas of one pair where matches failed or lie at the limit of the range; None if there are none."""
    side = max(1, round(CHIP_PX / limits.step))
    # 1. Connected squares that have failed, or whose vectors are at the limit.
    range_used = np.fmax(np.abs(values["vx"][pair]), np.abs(values["vy"][pair])) / limits.speeds[pair]
    failed = _average_squares(flags.failed(values["flag"][pair]), side) >= _MIN_FAILED_FRACTION
    has_ice = _average_squares(is_ice, side) > 0
    failed = _drop_small_patches(failed & has_ice & limits.is_short[pair], 4)
    at_limit = _average_squares(is_ice & (range_used >= _AT_LIMIT), side) >= _MIN_GOOD_FRACTION
    at_limit = _drop_small_patches(at_limit, 4)
    if not failed.any() and not at_limit.any():
        return None
    good = _average_squares(np.isfinite(range_used), side) >= _MIN_GOOD_FRACTION
    fast = _average_squares(range_used >= NEAR_LIMIT, side) >= _MIN_GOOD_FRACTION
    fast = _drop_small_patches(fast, 2)
    beside_fast = failed & ndimage.binary_dilation(fast, np.ones((5, 5), bool))
    # 2. Starting points: half where the ice was seen to be fast; the rest in other failed areas, for ice that slides as
    # a plug.
    seeds = _spread_seeds(beside_fast | at_limit, _MAX_SEEDS // 2)
    seeds += _spread_seeds(failed & ~beside_fast, _MAX_SEEDS - len(seeds))
    median_used = float(np.median(range_used[range_used >= _AT_LIMIT])) if at_limit.any() else 0.0
    weight = float(failed.sum() * (good.sum() + 1) / good.size)
    return Suspect(
        pair=pair,
        seeds=[[row * side + side // 2, column * side + side // 2] for row, column in seeds],
        at_limit=int(at_limit.sum()),
        used=round(median_used, 3),
        beside_fast=int(beside_fast.sum()),
        weight=round(weight, 2),
    )


def _average_squares(cells: NDArray[np.bool_], side: int) -> NDArray[np.float64]:
    """Return the fraction of true cells in each complete square of side x side."""
    ny = cells.shape[0] // side
    nx = cells.shape[1] // side
    squares = cells[: ny * side, : nx * side].reshape(ny, side, nx, side)
    return np.asarray(squares.sum((1, 3)) / side**2)


def _drop_small_patches(squares: NDArray[np.bool_], min_size: int) -> NDArray[np.bool_]:
    """Keep the squares that belong to a connected patch of at least this size."""
    if squares.sum() < min_size:
        return np.zeros_like(squares)
    labels, _ = ndimage.label(squares, np.ones((3, 3)))
    patch_sizes = np.bincount(labels.ravel())
    return np.asarray(squares & (patch_sizes[labels] >= min_size))


def _spread_seeds(squares: NDArray[np.bool_], count: int) -> list[list[int]]:
    """Choose up to `count` of the true squares, as (row, column).

    The first lies deepest inside an area. Each further one lies inside an area, and far from those before it.
    """
    depth = ndimage.distance_transform_edt(np.pad(squares, 1))[1:-1, 1:-1]
    rows, columns = np.indices(squares.shape)
    distance = np.full(squares.shape, float(max(squares.shape)))
    chosen = []
    for _ in range(min(count, int(squares.sum()))):
        # At a depth of two squares a chip is inside an area; more must not favour a sea over a narrow glacier.
        # The last term only breaks ties.
        score = np.minimum(depth, 2) * distance + depth / depth.size
        row, column = divmod(int(np.argmax(score)), squares.shape[1])
        chosen.append([row, column])
        distance = np.minimum(distance, np.hypot(rows - row, columns - column))
    return chosen
