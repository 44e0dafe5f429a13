"""The launch of the search of whole pixels (cuda/search.cu), and the memory that its thread blocks work in."""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .._correlation.direct import POWERS
from .._correlation.geometry import Geometry, Pass
from .._correlation.quality import CLEAN, EMPTY, MASKED
from .device import Device
from .scenes import Layout
from .source import WARP, WARPS

SQUARE = 16
"""The most cells along a tile. With chips of four blocks, its sums are then 1.4 times as many as its cells."""
SPREAD = 8
"""The most by which the centres of the search windows in a tile differ [px]; a tile with more is cut into quarters."""
BLOCKS_PER_PROCESSOR = 1
"""The thread blocks of the search for which a multiprocessor has registers."""


class Room(NamedTuple):
    """The largest tile of a search, and the number of values in each array of a thread block."""

    square: int
    """Cells along the tile, a power of two."""
    widest: int
    """Displacements along its window."""
    sums: int
    surfaces: int
    marks: int

    def count_bytes(self, precise: bool) -> int:
        """Return the memory of one thread block."""
        return (8 if precise else 4) * self.sums + 8 * self.surfaces + self.marks


def plan_room(g: Geometry, search: Pass, stack: int, blocks: int, budget: int) -> Room:
    """Return the largest tile with which so many thread blocks stay within the budget [bytes]; at least one cell."""
    side = 2 * search.limit + 1
    widest = side if search.centre is None else side + SPREAD
    square = SQUARE
    while True:
        n_chips = square**2 * len(g.chips)
        n_blocks = (((square - 1) * g.step + g.chips[-1]) // g.block) ** 2
        sums = len(POWERS) * n_blocks * widest * 4 * math.ceil(widest / 4)
        room = Room(square, widest, sums, (n_chips if stack > 1 else WARPS) * side**2, n_chips + n_blocks)
        if square == 1 or blocks * room.count_bytes(search.precise) <= budget:
            return room
        square //= 2


def search_layers(
    device: Device,
    layout: Layout,
    g: Geometry,
    passes: Sequence[Sequence[Pass]],
    stack: int,
    inputs: tuple[Any, ...],
    judged: Any,
    budget: int,
) -> None:
    """Write the peaks of all passes into `judged`, with one launch for the passes of all layers that are alike.

    `passes` has those of each layer, `stack` is the number of its pairs, and `inputs` are the kernel's arguments from
    `scenes` to `pairs`.
    """
    alike: dict[tuple[int, bool, bool], dict[int, Pass]] = {}
    for layer, own_passes in enumerate(passes):
        for search in own_passes:
            alike.setdefault((search.limit, search.precise, search.centre is None), {})[layer] = search
    for (limit, precise, _), requests in alike.items():
        blocks = BLOCKS_PER_PROCESSOR * device.processors
        room = plan_room(g, next(iter(requests.values())), stack, blocks, budget)
        tiles = len(requests) * math.ceil(layout.ny / room.square) * math.ceil(layout.nx / room.square)
        blocks = max(1, min(blocks, tiles, budget // room.count_bytes(precise)))
        arguments = (
            *layout,
            limit,
            stack,
            *inputs,
            len(requests),
            device.put(np.fromiter(requests, np.int32)),
            device.put(_describe_cells(list(requests.values()))),
            judged,
            *room,
            device.empty((blocks, room.sums), np.float64 if precise else np.float32),
            device.empty((blocks, room.surfaces, 2), np.float32),
            device.empty((blocks, room.marks), np.uint8),
        )
        device.launch("search_precise" if precise else "search", (blocks, 1, 1), WARPS * WARP, arguments)


def _describe_cells(passes: Sequence[Pass]) -> NDArray[np.int16]:
    """Return for each pass the centre of each cell's window (y, x), and the simplest class of each of its chips."""
    sizes, ny, nx = passes[0].wanted.shape
    asked = np.zeros((len(passes), 2 + sizes, ny, nx), np.int16)
    for own, search in zip(asked, passes, strict=True):
        own[2:] = EMPTY
        np.copyto(own[2:], MASKED if search.precise else CLEAN, where=search.wanted)
        if search.centre is not None:
            own[:2] = search.centre
    return asked
