"""Where the ice of a block may have left the search range, from the vectors that its task has in memory.

Ice beyond the range leaves an area of failed matches, as cloud and water do; the flag RIM marks only a part of it.
Flags cannot distinguish these causes, so a block only names places. `_overrun` inspects the images there.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from .. import flags
from ._probe import CHIP

NEAR_LIMIT, AT_LIMIT = 0.6, 0.9
"""Shares of the range. Shear ends the matches of a glacier well before its limit, so failed cells beside vectors above
the first are inspected first; vectors above the second have next to no room left."""
SEEDS = 16
"""Places that a block names for a pair; each costs the probe about 10 ms."""
_PAIRS = 3
"""Pairs that a block names: a short, a middle and a long one, since long ones may have lost their texture."""
_SOUND, _FAILED = 0.9, 0.5
"""Least share of valid cells in a sound square, and of failed ones in a failed square. Chance passes half at most."""


class Limits(NamedTuple):
    """What the task of a block knows of the search range."""

    speeds: NDArray[np.float32]
    """Fastest velocity along an axis that each pair can measure [meter/year]; infinite: unknown, as around a prior."""
    days: NDArray[np.float32]
    is_short: NDArray[np.bool_]
    """Pairs whose range a glacier could leave; failed matches of the others have another cause."""
    step: int


def find_suspects(values: Mapping[str, NDArray[Any]], limits: Limits) -> list[dict[str, Any]]:
    """Up to three pairs of a block that are worth a wider search; none where its matches are sound.

    Parameters
    ----------
    values : mapping
        `vx`, `vy` and `flag` of the block, (pairs, ny, nx).
    limits : Limits

    Returns
    -------
    list of dict
        For the ledger: `pair` and the cells `seeds`, counted within the block; squares of `CHIP` pixels that are
        `at_limit`, and that have failed `beside_fast` ice; the share of the range that the former have `used`;
        and a `weight` that is high where a clear pair has a gap.
    """
    suspects = [_inspect(values, limits, int(pair)) for pair in np.argsort(limits.days, kind="stable")]
    suspects = [suspect for suspect in suspects if suspect]
    groups = np.array_split(np.arange(len(suspects)), _PAIRS)
    return [max((suspects[k] for k in group), key=urgency) for group in groups if group.size]


def urgency(suspect: Mapping[str, Any]) -> tuple[float, ...]:
    """What suspects are sorted by."""
    return suspect["at_limit"] + suspect["beside_fast"], suspect["weight"]


def _inspect(values: Mapping[str, NDArray[Any]], limits: Limits, pair: int) -> dict[str, Any]:
    """The suspect of one pair; empty if it is none."""
    side = max(1, round(CHIP / limits.step))
    # 1. Squares of about one chip: failed ones that hang together, and sound ones near the limit.
    used = np.fmax(np.abs(values["vx"][pair]), np.abs(values["vy"][pair])) / limits.speeds[pair]
    failed = _share(flags.failed(values["flag"][pair]), side) >= _FAILED
    failed = _in_patches(failed & limits.is_short[pair], 4)
    at_limit = _in_patches(_share(used >= AT_LIMIT, side) >= _SOUND, 4)
    if not failed.any() and not at_limit.any():
        return {}
    sound = _share(np.isfinite(used), side) >= _SOUND
    fast = _in_patches(_share(used >= NEAR_LIMIT, side) >= _SOUND, 2)
    beside_fast = failed & ndimage.binary_dilation(fast, np.ones((5, 5), bool))
    # 2. Half of the seeds where the ice was seen to be fast; the rest anywhere, for ice that slides as a plug.
    seeds = _spread(beside_fast | at_limit, SEEDS // 2)
    seeds += _spread(failed & ~beside_fast, SEEDS - len(seeds))
    return {
        "pair": pair,
        "seeds": [[row * side + side // 2, column * side + side // 2] for row, column in seeds],
        "at_limit": int(at_limit.sum()),
        "used": round(float(np.median(used[used >= AT_LIMIT])), 3) if at_limit.any() else 0.0,
        "beside_fast": int(beside_fast.sum()),
        "weight": round(float(failed.sum() * (sound.sum() + 1) / sound.size), 2),
    }


def _share(cells: NDArray[np.bool_], side: int) -> NDArray[np.float64]:
    """Share of true cells in each whole square of side x side."""
    ny, nx = (n // side for n in cells.shape)
    return np.asarray(cells[: ny * side, : nx * side].reshape(ny, side, nx, side).sum((1, 3)) / side**2)


def _in_patches(squares: NDArray[np.bool_], least: int) -> NDArray[np.bool_]:
    """Those squares of which at least so many touch each other."""
    if squares.sum() < least:
        return np.zeros_like(squares)
    labels, _ = ndimage.label(squares, np.ones((3, 3)))
    return np.asarray(squares & (np.bincount(labels.ravel())[labels] >= least))


def _spread(squares: NDArray[np.bool_], count: int) -> list[list[int]]:
    """Rows and columns of some squares: the middle of the largest area, then those farthest from edges and others."""
    room = ndimage.distance_transform_edt(np.pad(squares, 1))[1:-1, 1:-1]
    rows, columns = np.indices(squares.shape)
    distance = np.full(squares.shape, float(max(squares.shape)))
    chosen = []
    for _ in range(min(count, int(squares.sum()))):
        # Two squares from its edge a chip is inside an area; more room must not starve a narrow glacier beside a sea.
        row, column = divmod(int(np.argmax(np.minimum(room, 2) * distance + room / room.size)), squares.shape[1])
        chosen.append([row, column])
        distance = np.minimum(distance, np.hypot(rows - row, columns - column))
    return chosen
