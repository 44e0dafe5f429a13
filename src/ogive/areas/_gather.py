"""The vectors of many places from a lazy dataset, with every chunk read once.

The grid is visited tile by tile, each made of whole chunks. A place collects its cells from the tiles that it touches
and is handed on after the last. So memory holds one block of the dataset and the places that are begun; those that
do not fit wait in a temporary file.
"""

import itertools
import shutil
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from typing import Any

import dask
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core._runtime.words import format_size
from ..errors import FullMemoryError
from ._footprint import Footprint

Block = NDArray[np.float32]

AT_ONCE = 2**22
"""Values of a layer that are read together, unless one chunk has more: 16 MB."""
IN_MEMORY = 2**28
"""Bytes of the places that are begun and stay in memory."""
TILE = 256
"""Small chunks are read together up to this side [cells]: a request to Dask costs as much as some chunks."""


def gather(
    arrays: Sequence[xr.Variable], footprints: Sequence[Footprint | None], *, in_memory: int = IN_MEMORY
) -> Iterator[tuple[int, Block]]:
    """Yield the position and the values (layers, T, n) of each footprint, as soon as it is complete.

    Parameters
    ----------
    arrays : sequence of xr.Variable
        On (time, y, x), the first at full size, the others also of length 1 along any dimension.
    footprints : sequence of Footprint or None
    in_memory : int
        See `IN_MEMORY`.
    """
    times, rows, columns = _edges(arrays[0])
    # 1. Which cells of which places lie in each tile.
    members: dict[int, list[tuple[int, Any]]] = defaultdict(list)
    waiting: dict[int, int] = {}
    for k, cells in enumerate(footprints):
        if cells is not None:
            tiles = np.searchsorted(rows, cells.rows, "right") * len(columns)
            tiles += np.searchsorted(columns, cells.columns, "right")
            touched = np.unique(tiles).tolist()
            waiting[k] = len(touched)
            for tile in touched:
                members[tile].append((k, np.flatnonzero(tiles == tile) if len(touched) > 1 else slice(None)))
    # 2. Read them.
    places: Any = footprints
    depth = (len(arrays), times[-1])
    with ExitStack() as stack:
        space = _Space(stack, in_memory, int(np.prod(depth)) * sum(len(places[k].rows) for k in waiting))
        begun: dict[int, Block] = {}
        for tile in sorted(members):
            inside = members.pop(tile)
            # Places may overlap, and a cell is held once.
            numbers = [places[k].rows[at] * columns[-1] + places[k].columns[at] for k, at in inside]
            distinct = np.unique(np.concatenate(numbers))
            ys, xs = np.divmod(distinct, columns[-1])
            window = (slice(ys.min(), ys.max() + 1), slice(xs.min(), xs.max() + 1))
            for start, stop in itertools.pairwise(times):
                values = _read(arrays, (slice(start, stop), *window), ys - ys.min(), xs - xs.min())
                for (k, at), own in zip(inside, numbers, strict=True):
                    if k not in begun:
                        begun[k] = space.take((*depth, len(places[k].rows)))
                    begun[k][:, start:stop, at] = values[:, :, np.searchsorted(distinct, own)]
                    waiting[k] -= stop == times[-1]
                    if not waiting[k]:
                        space.release(begun[k])
                        yield k, begun.pop(k)


def _edges(array: xr.Variable) -> tuple[list[int], ...]:
    """Borders along time, y and x of what is read together: always borders of chunks."""
    chunks = array.chunks or tuple((1,) * size for size in array.shape)
    side = min(TILE, int(np.sqrt(AT_ONCE / max(chunks[0]))))
    rows = _merge_chunks(chunks[1], side)
    columns = _merge_chunks(chunks[2], side)
    return _merge_chunks(chunks[0], AT_ONCE // int(np.diff(rows).max() * np.diff(columns).max())), rows, columns


def _merge_chunks(sizes: Sequence[int], most: int) -> list[int]:
    """Borders of runs of chunks that are no longer than `most`, or are one chunk.

    Examples
    --------
    >>> _merge_chunks((2, 2, 2, 9, 1), 5)
    [0, 4, 6, 15, 16]
    """
    borders = [0]
    end = 0
    for size in sizes:
        if end + size - borders[-1] > most and end > borders[-1]:
            borders.append(end)
        end += size
    return [*borders, end]


def _read(arrays: Sequence[xr.Variable], window: tuple[slice, ...], rows: Any, columns: Any) -> Block:
    """Cells of a window, (layers, t, n). One computation, so that layers share the chunks that they come from."""
    parts = [
        array[tuple(part if size > 1 else slice(None) for part, size in zip(window, array.shape, strict=True))].data
        for array in arrays
    ]
    shape = tuple(part.stop - part.start for part in window)
    values = np.empty((len(arrays), shape[0], len(rows)), np.float32)
    for layer, part in zip(values, dask.compute(*parts), strict=True):  # type: ignore[attr-defined, no-untyped-call]
        layer[:] = np.broadcast_to(part, shape)[:, rows, columns]
    return values


class _Space:
    """Arrays in memory up to a budget; beyond it in one temporary file, which is gone when the stack closes."""

    def __init__(self, stack: ExitStack, budget: int, total: int) -> None:
        self._stack = stack
        self._free = budget
        self._total = total
        self._file: Block | None = None
        self._used = 0

    def take(self, shape: tuple[int, ...]) -> Block:
        """An array to be filled."""
        size = int(np.prod(shape))
        if 4 * size <= self._free:
            self._free -= 4 * size
            return np.empty(shape, np.float32)
        if shutil.disk_usage(folder := tempfile.gettempdir()).free < 4 * size:
            fix = "set TMPDIR to a folder with more room, or select fewer pairs"
            rule = f"needs {format_size(4 * size / 1e9)} in {folder} for the vectors of one place"
            raise FullMemoryError("areas", rule=rule, fix=fix)
        if self._file is None:
            file = self._stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
            self._file = np.memmap(file, np.float32, "w+", shape=self._total)
        self._used += size
        return self._file[self._used - size : self._used].reshape(shape)

    def release(self, array: Block) -> None:
        """Count an array as free again."""
        self._free += 0 if isinstance(array, np.memmap) else array.nbytes
