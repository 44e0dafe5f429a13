"""Apply a function to the vectors of all times, cell by cell, and return its results as maps."""

from collections.abc import Callable
from typing import Any

import dask.array as da
import numpy as np
from numpy.typing import NDArray

from ..core._chunks import split_spatial_chunks
from ._average import AT_ONCE
from ._source import AreaInput

Reduction = Callable[[NDArray[np.float32]], NDArray[Any]]
"""A function from the layers (layers, T, n) of some cells to their results (maps, n). It may change its input."""


def reduce_cells(source: AreaInput, reduce: Reduction, n_maps: int) -> Any:
    """Return the maps (n_maps, y, x) of a reduction over time; lazy if the source is."""
    first = source.arrays[0]
    if first.chunks is None:
        return _reduce_block(*(array.values for array in source.arrays), reduce=reduce, n_maps=n_maps)
    cells = split_spatial_chunks({"y": first.chunks[1], "x": first.chunks[2]}, first.shape[0])
    layers = []
    for array in source.arrays:
        y_chunks = cells["y"] if array.sizes["y"] > 1 else -1
        x_chunks = cells["x"] if array.sizes["x"] > 1 else -1
        layers.append(da.asarray(array.data).rechunk((-1, y_chunks, x_chunks)))
    chunks = ((n_maps,), cells["y"], cells["x"])
    meta = np.empty((0, 0, 0), np.float32)
    return da.map_blocks(_reduce_block, *layers, chunks=chunks, meta=meta, reduce=reduce, n_maps=n_maps)


def _reduce_block(*layers: NDArray[Any], reduce: Reduction, n_maps: int) -> NDArray[np.float32]:
    """Reduce the layers (T, y, x) of a block, some cells at a time."""
    count, height, width = layers[0].shape
    maps = np.empty((n_maps, height * width), np.float32)
    step = max(1, AT_ONCE // count)
    for start in range(0, height * width, step):
        rows, columns = np.divmod(np.arange(start, min(start + step, height * width)), width)
        selected = [np.broadcast_to(layer, (count, height, width))[:, rows, columns] for layer in layers]
        maps[:, start : start + step] = reduce(np.array(selected, np.float32))
    return maps.reshape(-1, height, width)
