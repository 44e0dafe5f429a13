"""Blocks that hold all pairs, or all times, of a few cells: a median, a mosaic or an inversion needs them together."""

from collections.abc import Callable, Mapping
from itertools import accumulate, product
from math import ceil, prod
from typing import Any, TypeVar

import dask.base
import numpy as np
import xarray as xr

AT_ONCE = 2**27
"""Most memory for all pairs of the blocks that are computed together, of one variable."""
Array = TypeVar("Array", xr.DataArray, xr.Variable)
BLOCK_BYTES = 2**27
"""Most memory for all pairs of the cells of a block, of one variable. Several variables and their copies take ten times
as much. Smaller blocks decode the same chunks more often."""


def uncut(array: Array, time: str, cells: Mapping[str, Any] | None = None) -> Array:
    """A lazy array in blocks that are not cut along time; one in memory as it is.

    Parameters
    ----------
    array : xr.DataArray or xr.Variable
    time : str
        `mid_date` or `time`.
    cells : mapping, optional
        Chunks along `y` and `x`; by default they stay, cut evenly where a block would be larger than `BLOCK_BYTES`.

    Examples
    --------
    >>> lazy = xr.Variable(("time", "x"), [[1, 2], [3, 4], [5, 6]]).chunk({"time": 2, "x": 1})
    >>> uncut(lazy, "time").chunks, uncut(lazy.compute(), "time").chunks
    (((3,), (1, 1)), None)
    """
    if array.chunks is None or time not in array.dims:
        return array
    if cells is None:
        spatial = {str(d): n for d, n in zip(array.dims, array.chunks, strict=True) if d != time}
        cells = few_cells(spatial, array.sizes[time])
    return array.chunk({time: -1, **cells})


def few_cells(chunks: Mapping[str, tuple[int, ...]], pairs: int) -> dict[str, tuple[int, ...]]:
    """Chunks along `y` and `x`, cut evenly until all pairs of a block fit into `BLOCK_BYTES`.

    All are of one size but the last, as those of a store must be.

    Examples
    --------
    >>> few_cells({"y": (128, 60), "x": (128,)}, 2000), few_cells({"y": (128, 116), "x": (128,)}, 8000)
    ({'y': (128, 60), 'x': (128,)}, {'y': (64, 64, 64, 52), 'x': (64, 64)})
    """
    side = side_of_blocks(pairs, BLOCK_BYTES)
    return {name: sizes if max(sizes) <= side else _evenly(sizes, side) for name, sizes in chunks.items()}


def _evenly(sizes: tuple[int, ...], most: int) -> tuple[int, ...]:
    """The largest chunk in equal parts, and all of the axis in parts of that size."""
    part, length = ceil(max(sizes) / ceil(max(sizes) / most)), sum(sizes)
    return tuple(min(part, length - start) for start in range(0, length, part))


def in_memory(dataset: xr.Dataset, time: str, maps: Callable[[xr.Dataset], xr.Dataset]) -> xr.Dataset:
    """Maps that need all pairs of their cells, computed: some blocks of cells at a time, whose memory is free again.

    Parameters
    ----------
    dataset : xr.Dataset
        dims (time, y, x), lazy or not.
    time : str
        `mid_date` or `time`.
    maps : callable
        Makes lazy variables on (y, x) of a dataset; each cell must depend on itself alone.

    Examples
    --------
    >>> cube = xr.Dataset({"v": (("time", "y", "x"), np.arange(12.0).reshape(3, 2, 2))}).chunk(y=1)
    >>> in_memory(cube, "time", lambda ds: ds.max("time"))["v"].values.tolist()
    [[8.0, 9.0], [10.0, 11.0]]
    """
    whole = maps(dataset)
    blocks = _places(dataset, time)
    cells = max(prod(part.stop - part.start for part in place.values()) for place in blocks)
    at_once = max(1, AT_ONCE // (4 * cells * dataset.sizes[time]))
    if len(blocks) <= at_once:
        return whole.compute()
    filled = {name: np.empty(variable.shape, variable.dtype) for name, variable in whole.data_vars.items()}
    for k in range(0, len(blocks), at_once):
        places = blocks[k : k + at_once]
        parts = [maps(dataset.isel(place)) for place in places]
        # As arrays: of several datasets together, dask forgets steps that are results, too.
        done = iter(dask.base.compute(*(part[name].data for part in parts for name in filled)))
        for place in places:
            for name, values in filled.items():
                values[tuple(place.get(str(d), slice(None)) for d in whole[name].dims)] = next(done)
    return whole.copy(data=filled)


def _places(dataset: xr.Dataset, time: str) -> list[dict[str, slice]]:
    """Where the blocks of `few_cells` lie; one for what is in memory."""
    lazy = next(
        (v.chunksizes for v in dataset.data_vars.variables.values() if time in v.dims and v.chunks is not None), {}
    )
    chunks = {str(d): n for d, n in lazy.items() if d in ("y", "x")}
    steps = []
    for name, sizes in few_cells(chunks, dataset.sizes[time]).items():
        ends = list(accumulate(sizes))
        steps.append([(name, slice(end - size, end)) for size, end in zip(sizes, ends, strict=True)])
    return [*map(dict, product(*steps))]


def spans(array: xr.DataArray, time: str, *, most: int = AT_ONCE) -> list[slice]:
    """Pairs to be read together, whole maps of them: the chunks along time, so that each is decoded once.

    Several chunks where they fit into `most` bytes, and parts of one only where it does not.

    Examples
    --------
    >>> lazy = xr.DataArray(np.zeros((7, 10, 10)), dims=("time", "y", "x")).chunk(time=3)
    >>> [(span.start, span.stop) for span in spans(lazy, "time", most=5000)]
    [(0, 6), (6, 7)]
    """
    size = array.sizes[time]
    fit = max(1, most * size // max(array.nbytes, 1))
    ends = list(accumulate(array.variable.chunksizes.get(time, (size,))))
    slices, start = list[slice](), 0
    while start < size:
        stop = max((end for end in ends if start < end <= start + fit), default=min(start + fit, size))
        slices.append(slice(start, stop))
        start = stop
    return slices


def side_of_blocks(pairs: int, size: int) -> int:
    """Cells along the side of a block that holds all pairs, so that one float32 variable takes `size` bytes at most.

    Examples
    --------
    >>> side_of_blocks(100, 2**20)
    51
    """
    return max(1, int((size / (4 * max(pairs, 1))) ** 0.5))
