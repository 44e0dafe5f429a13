"""Columns: all pairs of a small square of cells. Maps and series take one task for each.

A store has its pairs in blocks of a few pairs and many cells. Rechunking these would hold whole tiles of all pairs in
memory. So the variables of an opened store are read anew instead, each column by itself.
"""

from math import isqrt, prod
from typing import Any
from uuid import uuid4

import dask.array as da
import numpy as np
import xarray as xr

from ._tokenize.graphs import STORE_PREFIX

_USUAL_SIDE = 32
"""The side of a column [cells]: that of the chunks in a store's shards."""
_MIN_VECTORS = 2**16
"""Columns of few pairs are wider. With fewer vectors, most of a task's time would go to its files."""
_LONG_RECORD_PAIRS = 1024
"""Columns of more pairs have half the side, so that even a small glacier keeps several workers busy."""
MAX_VECTORS = 2**22
"""Columns are narrowed further only to bound their memory, since each decodes the whole of the chunks that it cuts."""
_SUFFIX = "-columns"


def choose_side(n_pairs: int) -> int:
    """Return the side of a column [cells].

    Examples
    --------
    >>> [choose_side(n_pairs) for n_pairs in (1, 20, 400, 4400, 50_000)]
    [256, 64, 32, 16, 8]
    """
    side = _USUAL_SIDE // 2 if n_pairs > _LONG_RECORD_PAIRS else _USUAL_SIDE
    while max(n_pairs, 1) * side**2 < _MIN_VECTORS:
        side *= 2
    while side > 1 and n_pairs * side**2 > MAX_VECTORS:
        side //= 2
    return side


def read_in_columns(velocity: xr.Dataset) -> xr.Dataset:
    """Return the pairs of an opened store lazily, with one chunk for each column.

    Any other dataset is returned as it is. That includes pairs that were selected or changed after opening: each
    column would compute whole blocks of them again.
    """
    lazy = {name: v for name, v in velocity.data_vars.variables.items() if isinstance(v.data, da.Array)}
    cubes = [variable for variable in lazy.values() if variable.ndim == 3]
    if not cubes or not all(cube.dims == ("mid_date", "y", "x") and is_stored(cube) for cube in cubes):
        return velocity
    side = choose_side(velocity.sizes["mid_date"])
    _, rows, columns = cubes[0].data.chunksize
    sizes = {"mid_date": -1, "y": min(side, rows), "x": min(side, columns)}
    replaced = {}
    for name, variable in lazy.items():
        if is_stored(variable) and set(variable.dims) <= set(sizes):
            chunks = tuple(sizes[str(dim)] for dim in variable.dims)
            replaced[name] = _read_anew(variable, chunks)
    return velocity.assign(replaced)


def widen_chunks(variable: xr.Variable, max_side: int, max_values: int) -> xr.Variable:
    """Return a variable of an opened store with neighbouring chunks joined, up to these sizes; any other as it is.

    The many small chunks of a series would keep a scheduler busier than their reading keeps the workers.
    """
    if variable.dims[-2:] != ("y", "x") or not is_stored(variable):
        return variable
    *others, rows, columns = variable.data.chunksize
    side = min(max_side, isqrt(max_values // prod(others)))
    chunks = (*others, *(size * max(side // size, 1) for size in (rows, columns)))
    if chunks == variable.data.chunksize:
        return variable
    return _read_anew(variable, chunks)


def is_in_columns(variable: xr.Variable) -> bool:
    """Test whether a variable comes straight from `read_in_columns`."""
    return isinstance(variable.data, da.Array) and variable.data.name.endswith(_SUFFIX)


def is_stored(variable: xr.Variable) -> bool:
    """Test whether a variable is a whole one of a store, as it was opened."""
    if variable.chunks is None:
        return False
    array = variable.data
    return bool(array.name.startswith(STORE_PREFIX) and f"original-{array.name}" in array.dask.layers)


def read_source(variable: xr.Variable) -> Any:
    """Return the array from which a whole variable of an opened store reads."""
    key = f"original-{variable.data.name}"
    return variable.data.dask.layers[key][key]


def replace_source(variable: xr.Variable, source: Any, chunks: tuple[int, ...] = (), suffix: str = "") -> xr.Variable:
    """Return a variable of an opened store that reads from another array, or in other chunks."""
    # The state of the store stays in the name, which identifies results. Only its random head is new.
    state = variable.data.name.removeprefix(STORE_PREFIX).partition("-")[2].removesuffix(_SUFFIX)
    name = f"{STORE_PREFIX}{uuid4().hex}-{state}{suffix}"
    meta = np.empty((0,) * variable.ndim, variable.dtype)
    data = da.from_array(source, chunks or variable.data.chunksize, name=name, fancy=False, meta=meta)
    return xr.Variable(variable.dims, data, variable.attrs, variable.encoding)


def _read_anew(variable: xr.Variable, chunks: tuple[int, ...]) -> xr.Variable:
    """Return the variable of a store in other chunks."""
    return replace_source(variable, read_source(variable), chunks, _SUFFIX)
