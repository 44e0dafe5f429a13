"""A block of NCC on a GPU: its scenes are read first, and then all its layers are matched at once."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeGuard

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._runtime.cores import share_pairs
from ..kernels import NCC, Kernel
from ..kernels._contract import Displacements
from ._matching import Guide, clear_cells, find_last_uses

Window = tuple[NDArray[np.float32], NDArray[np.bool_]]


def matches_at_once(kernel: Kernel) -> TypeGuard[NCC]:
    """Test whether this process gives whole blocks to a GPU. A subclass of NCC may add steps to each pair."""
    return type(kernel) is NCC and kernel.uses_gpu


def match_at_once(
    kernel: NCC,
    read: Callable[[int], Window | None],
    groups: NDArray[np.object_],
    guides: Sequence[Guide],
    result: Displacements,
) -> None:
    """Fill the outputs of a block, each (layers, ny, nx), as `BlockMatcher` does layer by layer.

    `read` returns the window of a scene, or None if it is unreadable. `groups` is as in `map_overlapping`.
    """
    scenes = list(find_last_uses(groups))
    windows: dict[int, Window] = {}

    def read_some(positions: Iterator[int]) -> None:
        for k in positions:
            if (window := read(scenes[k])) is not None:
                windows[scenes[k]] = window

    def match(requests: Sequence[tuple[int, Any]]) -> Iterator[tuple[int, Displacements]]:
        """Yield the layer and the outputs of each request whose pairs are readable."""
        readable = [(k, pairs) for k, pairs in requests if all(scene in windows for pair in pairs for scene in pair)]
        for size in {len(pairs) for _, pairs in readable}:
            layers, stacks = zip(*(request for request in readable if len(request[1]) == size), strict=True)
            priors = [guide if isinstance(guide := guides[k], np.ndarray) else None for k in layers]
            matched = kernel.match_on_gpu(windows, stacks, priors)
            for position, k in enumerate(layers):
                yield k, {name: values[position] for name, values in matched.items()}

    share_pairs(read_some, range(len(scenes)))
    # 1. The pair or stack of each layer.
    unreadable = np.ones(len(groups), np.bool_)
    for k, matched in match([(k, group[:, :2].tolist()) for k, group in enumerate(groups)]):
        unreadable[k] = False
        for name, values in result.items():
            values[k] = matched[name]
    clear_cells(result, unreadable, flags.UNREADABLE)
    # 2. Less the cells that an earlier pair of the same two overpasses has measured.
    earlier = []
    for k, group in enumerate(groups):
        own, *others = group[0].reshape(-1, 2).tolist()
        earlier += [(k, [pair]) for pair in others if pair != own]
    for k, matched in match(earlier):
        layer = {name: values[k] for name, values in result.items()}
        clear_cells(layer, np.isfinite(matched["dx"]) & np.isfinite(layer["dx"]), flags.NO_DATA)
