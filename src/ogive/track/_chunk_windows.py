"""The windows that each block gets from a cube in Dask chunks: only those of its own scenes, with the kernel's halo.

    chunks ──cut──► pieces ──paste──► window of one scene and tile ──collect──► {scene: window} of one block

Dask's own `overlap` would hand each block all dates, so reads and memory would grow with the length of the cube.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import Any, NamedTuple
from uuid import uuid4

import dask.array as da
import numpy as np
import xarray as xr
from dask.highlevelgraph import HighLevelGraph
from dask.task_spec import Task, TaskRef
from numpy.typing import NDArray

from ..cube._window_reader import Blocks, Span
from ._wanted import WantedCells


class _Overlap(NamedTuple):
    """The part that a chunk and a window share along one axis."""

    chunk: int
    in_chunk: slice
    in_window: slice


def cut_windows(
    variable: xr.Variable,
    scenes_by_batch: Sequence[Sequence[int]],
    blocks: Blocks,
    outside: np.generic,
    wanted: WantedCells | None = None,
) -> da.Array:
    """Return an array (batch, y, x) whose blocks are dicts from the positions of scenes to their windows.

    Parameters
    ----------
    variable : xr.Variable
        Pixels on (time, ..., y, x), in Dask chunks or in memory.
    scenes_by_batch : sequence
        The positions of the scenes that each batch uses.
    blocks : Blocks
    outside : NumPy scalar
        The value beyond the edges. The windows have its type.
    wanted : WantedCells, optional
        Only the tiles of these cells get windows; by default all.
    """
    token = uuid4().hex
    name = f"windows-{token}"
    pixels = variable.data
    chunks = variable.chunks or tuple((size,) for size in variable.shape)
    edges = [np.cumsum((0, *sizes)) for sizes in chunks]
    n_blocks = tuple(map(len, blocks.chunks))
    graph: dict[Any, Task] = {}

    def add_task(key: Any, *call: Any) -> TaskRef:
        graph[key] = Task(key, *call)
        return TaskRef(key)

    def add_window(scene: int, y: int, x: int) -> TaskRef:
        bands = [(0, size) for size in variable.shape[1:-2]]
        spans = [(scene, scene + 1), *bands, blocks.window(0, y), blocks.window(1, x)]
        pieces: list[Any] = []
        targets = []
        for overlaps in product(*map(_find_overlaps, edges, spans)):
            chunk, in_chunk, in_window = zip(*overlaps, strict=True)
            targets.append(in_window)
            if variable.chunks is None:
                pieces.append(pixels[in_chunk])
            else:
                key = (f"piece-{token}", scene, y, x, len(pieces))
                pieces.append(add_task(key, _cut, TaskRef((pixels.name, *chunk)), in_chunk, outside.dtype))
        shape = tuple(stop - start for start, stop in spans)
        return add_task((f"window-{token}", scene, y, x), _paste, shape, outside, tuple(targets), *pieces)

    all_scenes = set().union(*scenes_by_batch)
    for y, x in np.ndindex(n_blocks[1:]):
        is_wanted = wanted is None or (y, x) in wanted
        windows = {scene: add_window(scene, y, x) for scene in all_scenes if is_wanted}
        for batch, scenes in enumerate(scenes_by_batch):
            used = tuple(scenes) if is_wanted else ()
            add_task((name, batch, y, x), _collect, used, *(windows[scene] for scene in used))
    layers = HighLevelGraph.from_collections(name, graph, [] if variable.chunks is None else [pixels])
    return da.Array(layers, name, tuple((1,) * count for count in n_blocks), meta=np.empty((0, 0, 0), object))


def measure_largest_chunk(graph: HighLevelGraph, name: str) -> int:
    """Return the size of the largest chunk that the array of this name is cut from [bytes]; 0 if it has no source."""
    sources = [graph.layers[source].collection_annotations or {} for source in graph.dependencies[name]]
    sizes = [math.prod(about["chunksize"]) * about["dtype"].itemsize for about in sources if "chunksize" in about]
    return int(max(sizes, default=0))


def _find_overlaps(edges: NDArray[np.int64], span: Span) -> Iterator[_Overlap]:
    """Yield the chunks between these edges that a span reaches."""
    start, stop = span
    for chunk in np.flatnonzero((edges[:-1] < stop) & (edges[1:] > start)).tolist():
        origin = int(edges[chunk])
        first = max(start, origin)
        last = min(stop, int(edges[chunk + 1]))
        yield _Overlap(chunk, slice(first - origin, last - origin), slice(first - start, last - start))


def _cut(chunk: NDArray[Any], part: tuple[slice, ...], dtype: np.dtype[Any]) -> NDArray[Any]:
    """Copy a part of a chunk, so that the chunk can be freed, and only that part travels between workers."""
    return np.array(chunk[part], dtype)


def _paste(
    shape: tuple[int, ...], outside: np.generic, targets: Iterable[tuple[slice, ...]], *pieces: NDArray[Any]
) -> NDArray[Any]:
    window = np.full(shape, outside)
    for target, piece in zip(targets, pieces, strict=True):
        window[target] = piece
    return np.asarray(window[0])


def _collect(scenes: Iterable[int], *windows: NDArray[Any]) -> dict[int, NDArray[Any]]:
    return dict(zip(scenes, windows, strict=True))
