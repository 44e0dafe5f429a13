"""Regions: neighbouring blocks that one process goes through, from the first pair to the last.

Blocks of one place want the same scenes again and again, and neighbours the same tiles of their files. What a process
keeps of these pixels from block to block it reads once. The larger a region, the fewer tiles lie on its rim, which its
neighbours read, too; and the more must be kept.
"""

import math
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from ..cube._io.tile_cache import PIECE
from .blocks import Blocks

BYTES = 2.25
"""Of a pixel as files have it: uint16 of each band, and uint8 of a mask at half the resolution."""
_LEFT = 1.1
"""Kept per wanted piece: what the last blocks have left is there for a while."""


def kept_scenes(groups: Sequence[NDArray[np.int64]], blocks: Blocks) -> int:
    """Most scenes that blocks of one place have wanted before and will want again, or want now.

    Examples
    --------
    >>> blocks = Blocks((1, 1), pairs=4, tile=1, batch=2, step=8, halo=20)
    >>> [kept_scenes([np.array([pair]) for pair in pairs], blocks) for pairs in (
    ...     [(0, 1), (1, 2), (2, 3), (3, 4)], [(0, 1), (1, 2), (2, 3), (0, 4)])]
    [3, 4]
    """
    batches = [np.unique(np.concatenate(groups[blocks.rows(b)])) for b in range(len(blocks.chunks[0]))]
    first, last = dict[int, int](), dict[int, int]()
    for b, scenes in enumerate(batches):
        for scene in scenes.tolist():
            first.setdefault(scene, b)
            last[scene] = b
    change = np.zeros(len(batches) + 1, np.int64)
    np.add.at(change, list(first.values()), 1)
    np.add.at(change, [b + 1 for b in last.values()], -1)
    return int(change.cumsum().max())


def kept_bytes(blocks: Blocks, scenes: int, side: int) -> int:
    """What a process keeps of so many scenes for a region of side x side blocks."""
    height, width = ((-(-max(_windows(blocks, axis, side)) // PIECE) + 1) * PIECE for axis in (0, 1))
    return int(_LEFT * BYTES * blocks.bands * scenes * height * width)


def side_of(blocks: Blocks, scenes: int, most: int) -> int:
    """Blocks along a side of the fewest regions for which so many bytes will do; 0: not for one.

    Examples
    --------
    >>> blocks = Blocks((400, 400), pairs=9, tile=128, batch=2, step=8, halo=100)
    >>> [side_of(blocks, 4, most * 10**6) for most in (10, 30, 200)]
    [0, 1, 4]
    """
    counts = [len(chunks) for chunks in blocks.chunks[1:]]
    fitting = next((side for side in range(max(counts), 0, -1) if kept_bytes(blocks, scenes, side) <= most), 0)
    # As many regions of even size have the same rims, and take less memory: 4 + 4 + 3 instead of 5 + 5 + 1.
    return fitting and max(math.ceil(count / math.ceil(count / fitting)) for count in counts)


def pixels_read(blocks: Blocks, side: int) -> int:
    """Pixels that are read of each scene, halos included, where regions are read at once."""
    rows, columns = (sum(_windows(blocks, axis, max(side, 1))) for axis in (0, 1))
    return rows * columns


def _windows(blocks: Blocks, axis: int, side: int) -> list[int]:
    """Pixels along an axis of the regions, halos included."""
    count = len(blocks.chunks[axis + 1])
    return [
        blocks.window(axis, min(first + side, count) - 1)[1] - blocks.window(axis, first)[0]
        for first in range(0, count, side)
    ]


def rows_of(todo: dict[str, tuple[int, ...]], side: int, processes: int) -> list[list[str]]:
    """Blocks in the order of their regions, a row for each, and within one in the order of time.

    Where there are fewer regions than processes, their times are shared out: each process then reads some scenes more.

    Parameters
    ----------
    todo : dict
        Place (time, y, x) of each block by its name.
    side : int
        Of a region.
    processes : int

    Examples
    --------
    >>> todo = {f"{b}{y}{x}": (b, y, x) for b in range(2) for y in range(2) for x in range(4)}
    >>> for row in rows_of(todo, 2, 1):
    ...     print(*row)
    000 001 010 011 100 101 110 111
    002 003 012 013 102 103 112 113
    >>> len(rows_of(todo, 2, 4))
    4
    """
    regions: dict[tuple[int, ...], list[str]] = {}
    for name in sorted(todo, key=todo.__getitem__):
        regions.setdefault(tuple(k // side for k in todo[name][1:]), []).append(name)
    parts = -(-processes // max(len(regions), 1))
    rows = []
    for _, names in sorted(regions.items()):
        length = -(-len(names) // parts)
        rows += [names[k : k + length] for k in range(0, len(names), length)]
    return rows
