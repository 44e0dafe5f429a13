"""Suspects: parts of a block where the ice may have left the search range, found in the vectors of its task.

Ice beyond the range leaves an area of failed matches, as cloud and water do; the flag RIM marks only a part of it.
Flags cannot distinguish these causes, so a block only records positions. `check` inspects the images there.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ... import flags
from .probe import CHIP_PX

NEAR_LIMIT = 0.6
"""Fraction of the range above which ice counts as fast. Shear ends the matches of a glacier well before the limit, so
failed cells next to such vectors are inspected first."""
_AT_LIMIT = 0.9
"""Fraction of the range above which a vector has next to no room left."""
_MAX_SEEDS = 16
"""Points that a block records for a pair; each costs the probe about 10 ms."""
_MAX_PAIRS = 3
"""Pairs that a block records: a short, a middle and a long one, since long ones may have lost their texture."""
_MIN_GOOD_FRACTION = 0.9
"""Valid cells in a good square."""
_MIN_FAILED_FRACTION = 0.5
"""Failed cells in a failed square. At most half of the cells pass by chance."""

Suspect = dict[str, Any]
"""An entry of a ledger row; see `find_suspects`."""


class Limits(NamedTuple):
    """The search range of the pairs of one block."""

    speeds: NDArray[np.float32]
    """Fastest velocity along an axis that each pair can measure [meter/year]; infinite: unknown, as around a prior."""
    days: NDArray[np.float32]
    is_short: NDArray[np.bool_]
    """Pairs whose range a glacier could leave; failed matches of the others have another cause."""
    step: int


def find_suspects(values: Mapping[str, NDArray[Any]], limits: Limits) -> list[Suspect]:
    """Return up to three pairs of a block that are worth a wider search; none if its matches are good.

    Parameters
    ----------
    values : mapping
        `vx`, `vy` and `flag` of the block, (pairs, ny, nx).
    limits : Limits

    Returns
    -------
    list of dict
        Entries for the ledger: `pair` and the cells `seeds`, counted within the block; the numbers of squares of about
        one chip that are `at_limit`, and that have failed `beside_fast` ice; the fraction of the range that the former
        have `used`; and a `weight` that is high where a clear pair has a gap.
    """
    suspects = [_inspect(values, limits, int(pair)) for pair in np.argsort(limits.days, kind="stable")]
    suspects = [suspect for suspect in suspects if suspect]
    groups = np.array_split(np.arange(len(suspects)), _MAX_PAIRS)
    return [max((suspects[k] for k in group), key=urgency) for group in groups if group.size]


def urgency(suspect: Mapping[str, Any]) -> tuple[float, ...]:
    """Return the key by which suspects are sorted."""
    return suspect["at_limit"] + suspect["beside_fast"], suspect["weight"]


def _inspect(values: Mapping[str, NDArray[Any]], limits: Limits, pair: int) -> Suspect:
    """Return the suspect of one pair; empty if there is none."""
    side = max(1, round(CHIP_PX / limits.step))
    # 1. Squares of about one chip: failed ones that are connected, and good ones near the limit.
    used = np.fmax(np.abs(values["vx"][pair]), np.abs(values["vy"][pair])) / limits.speeds[pair]
    failed = _fraction(flags.failed(values["flag"][pair]), side) >= _MIN_FAILED_FRACTION
    failed = _drop_small_patches(failed & limits.is_short[pair], 4)
    at_limit = _drop_small_patches(_fraction(used >= _AT_LIMIT, side) >= _MIN_GOOD_FRACTION, 4)
    if not failed.any() and not at_limit.any():
        return {}
    good = _fraction(np.isfinite(used), side) >= _MIN_GOOD_FRACTION
    fast = _drop_small_patches(_fraction(used >= NEAR_LIMIT, side) >= _MIN_GOOD_FRACTION, 2)
    beside_fast = failed & ndimage.binary_dilation(fast, np.ones((5, 5), bool))
    # 2. Half of the seeds where the ice was seen to be fast; the rest anywhere, for ice that slides as a plug.
    seeds = _spread_seeds(beside_fast | at_limit, _MAX_SEEDS // 2)
    seeds += _spread_seeds(failed & ~beside_fast, _MAX_SEEDS - len(seeds))
    return {
        "pair": pair,
        "seeds": [[row * side + side // 2, column * side + side // 2] for row, column in seeds],
        "at_limit": int(at_limit.sum()),
        "used": round(float(np.median(used[used >= _AT_LIMIT])), 3) if at_limit.any() else 0.0,
        "beside_fast": int(beside_fast.sum()),
        "weight": round(float(failed.sum() * (good.sum() + 1) / good.size), 2),
    }


def _fraction(cells: NDArray[np.bool_], side: int) -> NDArray[np.float64]:
    """Return the fraction of true cells in each complete square of side x side."""
    ny, nx = (n // side for n in cells.shape)
    return np.asarray(cells[: ny * side, : nx * side].reshape(ny, side, nx, side).sum((1, 3)) / side**2)


def _drop_small_patches(squares: NDArray[np.bool_], min_size: int) -> NDArray[np.bool_]:
    """Keep the squares that belong to a connected patch of at least this size."""
    if squares.sum() < min_size:
        return np.zeros_like(squares)
    labels, _ = ndimage.label(squares, np.ones((3, 3)))
    return np.asarray(squares & (np.bincount(labels.ravel())[labels] >= min_size))


def _spread_seeds(squares: NDArray[np.bool_], count: int) -> list[list[int]]:
    """Choose squares (row, column): the middle of the largest area, then the farthest from edges and other seeds."""
    depth = ndimage.distance_transform_edt(np.pad(squares, 1))[1:-1, 1:-1]
    rows, columns = np.indices(squares.shape)
    distance = np.full(squares.shape, float(max(squares.shape)))
    chosen = []
    for _ in range(min(count, int(squares.sum()))):
        # At a depth of two squares a chip is inside an area; more must not favour a sea over a narrow glacier.
        row, column = divmod(int(np.argmax(np.minimum(depth, 2) * distance + depth / depth.size)), squares.shape[1])
        chosen.append([row, column])
        distance = np.minimum(distance, np.hypot(rows - row, columns - column))
    return chosen
