"""`overview`: a coarse copy of a store with one map per chunk, so that a screen can show any date at once.

A cell of the overview is a square of source pixels. Its values are means over the valid pixels, because a coarser
sensor would have seen a mean, and single pixels would carry their noise into the picture. A cell is valid if at least
half of its pixels are, so that the picture never claims more ice than was measured; other cells get the most frequent
reason of their pixels. Errors are averaged too. They remain those of *one* pixel, an upper bound for the error of the
mean, because neighbours share the pixels of their chips.

The variables are those that the source's `Kind` lists. Overviews of registered kinds have no `flag`.

The mosaic of a region is not averaged again: its overview is a level of its pyramid (`_levels`).
"""

from pathlib import Path
from typing import TYPE_CHECKING, Any

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from ..core import grid, kinds, provenance
from ..core._datasets import standard_input
from ..core._inputs.arguments import accepts_text
from ..core._jit.cache import njit
from ..core._storage import open_ledger, storage_of
from ..core._storage._ledger import Ledger, is_store
from ..core._storage.objects import is_url
from ..core.blocks import pick
from ..errors import ParameterError, StoreError
from ..store import open_store, write
from ..store._resume import fingerprint
from ._levels import is_mosaic, read_overview

if TYPE_CHECKING:
    import icechunk

KIND = kinds.OVERVIEW.name
"""The attribute `kind` of an overview."""
SMALL = 10**7
"""The number of vectors that are read in a second."""
_DEFAULT_SIDE_CELLS = 512
_MAX_BLOCK_BYTES = 160 * 2**20
"""Larger maps are split into several chunks."""
_TWO_BIT_REASONS = (flags.UNREADABLE, flags.BEYOND_FRONT, flags.TOO_NARROW, flags.NOT_ASKED)


@accepts_text
def overview(
    source: "str | Path | xr.Dataset | icechunk.Repository",
    path: str | Path | None = None,
    *,
    pixels: int = _DEFAULT_SIDE_CELLS,
    client: Any = None,
    progress: bool = True,
    workers: int | None = None,
) -> str | Path:
    """Write a coarse copy of a store, in which one date is one read.

    Values are means over the valid pixels of a cell, if at least half of them are valid; `valid_share` is that
    fraction. An interrupted overview is resumed, an up-to-date one is left alone, and one of a source that has changed
    is rebuilt. The source is read once, block by block. Of a region's mosaic, one level of its pyramid is copied, whose
    means are over the ice alone.

    Parameters
    ----------
    source : path, URL, xr.Dataset or icechunk.Repository
        A velocity, a series or a mosaic, as `open_velocity` takes or returns it, or a result whose `Kind` has
        `overview_variables`.
    path : path or URL, optional
        Default: next to the store, `series.overview.zarr` for `series.zarr`.
    pixels : int
        Maximum number of cells along the longer side.
    client, progress, workers
        As in `ogive.write`.

    Returns
    -------
    Path or str
        The overview; `ogive.open_store` opens it.

    Raises
    ------
    ParameterError
        `pixels` is below 16, the source has no maps to average, or neither it nor the call has a path.
    StoreError
        The path holds something other than an overview, or the source cannot be opened.

    Examples
    --------
    >>> import tempfile
    >>> from ogive.testing.correlated import Bend
    >>> velocity = Bend(shape=(40, 48)).pairs(seed=0).isel(mid_date=[0, 1]).chunk()
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     coarse = open_store(overview(velocity, f"{folder}/overview.zarr", pixels=24, progress=False)).load()
    >>> dict(coarse.sizes), float(coarse["x"][1] - coarse["x"][0])
    ({'mid_date': 2, 'y': 20, 'x': 24}, 160.0)
    """
    if pixels < 16:
        raise ParameterError("pixels", rule="must be at least 16", value=pixels)
    target = beside(source) if path is None else path
    stored_attrs = _read_attributes(target)
    exists = stored_attrs is not None
    if stored_attrs is not None and stored_attrs.get("kind") != KIND:
        raise StoreError(str(target), rule="is a store, but no overview", fix="choose another path")
    ds = source if isinstance(source, xr.Dataset) else open_store(source)
    if (level := read_overview(source, pixels) if is_mosaic(ds.attrs) else None) is not None:
        # The ledger's fingerprint stays the same when a mosaic is updated, so the values themselves identify it.
        lazy = level.assign({name: level[name].chunk() for name in level.data_vars})
        lazy = lazy.assign_attrs(overview_of=fingerprint(level))
    else:
        lazy = coarse(ds, _choose_factor(ds, pixels)).assign_attrs(overview_of=state(source))
    write(lazy, target, client=client, progress=progress, workers=workers, overwrite=exists, resume=True)
    return target


def open_overview(
    source: "str | Path | xr.Dataset | icechunk.Repository", path: str | Path | None = None
) -> xr.Dataset | None:
    """Open the overview of a source lazily; return None if it is missing, unfinished or out of date.

    Parameters
    ----------
    source, path
        As in `overview`.
    """
    target = beside(source) if path is None else path
    attrs = _read_attributes(target) or {}
    if attrs.get("kind") != KIND:
        return None
    level = read_overview(source, attrs["overview_pixels"]) if "overview_pixels" in attrs else None
    if attrs.get("overview_of") != (state(source) if level is None else fingerprint(level)):
        return None
    try:
        return open_store(target)
    except StoreError:  # unfinished
        return None


def quick(source: Any) -> xr.Dataset | None:
    """Return dated maps that can be browsed at once: the overview, or one computed in memory if the source is small.

    For a large source without an overview, return None.
    """
    is_open = isinstance(source, xr.Dataset)
    maps = None if is_open else open_overview(source)
    if maps is None:
        ds = source if is_open else open_store(source)
        if (first_map := ds[_list_required_maps(ds)[0]]).ndim < 3:
            raise ParameterError("source", rule="must have maps along time", fix="pass a velocity or a series")
        maps = read_overview(source, _DEFAULT_SIDE_CELLS) if is_mosaic(ds.attrs) else None
        if maps is None and first_map.size <= SMALL:
            maps = coarse(ds, _choose_factor(ds, _DEFAULT_SIDE_CELLS)).compute()
    return maps


def beside(source: Any) -> str | Path:
    """Return the default path of a store's overview.

    Raises
    ------
    ParameterError
        The source has no path.

    Examples
    --------
    >>> beside("s3://bucket/series.zarr"), beside("cube.nc")
    ('s3://bucket/series.overview.zarr', 'cube.overview.zarr')
    """
    if not isinstance(source, str | Path):
        raise ParameterError("path", rule="must be given for a source that has none", fix="overview(ds, 'my.zarr')")
    text = str(source).rstrip("/")
    folder, slash, name = text.rpartition("/")
    path = f"{folder}{slash}{name.rpartition('.')[0] or name}.overview.zarr"
    return path if is_url(text) or isinstance(source, str) else Path(path)


def state(source: Any) -> str:
    """Identify the contents of a source: return the fingerprint in a store's ledger, or that of a dataset."""
    if not isinstance(source, xr.Dataset):
        is_path = isinstance(source, str | Path)
        # A store that was copied without its ledger is a file like any other.
        if not is_path or (is_store(storage_of(source)) and Ledger(storage_of(source)).plan() is not None):
            return open_ledger(source)[1].fingerprint
        source = open_store(source)
    return fingerprint(source)


def _read_attributes(path: str | Path) -> dict[str, Any] | None:
    """Read the global attributes of a store; None if the path is free."""
    target = storage_of(path)
    if not is_store(target):
        if target.exists():
            raise StoreError(str(path), rule="is not an ogive store", fix="choose another path for the overview")
        return None
    return dict(open_ledger(path)[1].metadata["attributes"])


def _overview_kind(ds: xr.Dataset) -> kinds.Kind:
    """Return the kind that lists the variables to average; a dataset whose kind lists none is taken for a velocity."""
    kind = kinds.kind_of(ds)
    return kind if kind.overview_variables else kinds.VELOCITY


def _list_required_maps(ds: xr.Dataset) -> tuple[str, ...]:
    """Return the variables that must be finite in a valid pixel; refuse a dataset that lacks them."""
    kind = _overview_kind(ds)
    names = kinds.COMPONENTS if kinds.is_built_in(kind) else kind.overview_variables[:1]
    if not all(name in ds.data_vars and {"y", "x"} <= set(ds[name].dims) and ds[name].ndim <= 3 for name in names):
        raise ParameterError(
            "source",
            rule=f"must have {' and '.join(names)} on (y, x) or (time, y, x)",
            value=f"variables {', '.join(map(str, ds.data_vars))}",
            fix="pass a velocity, or name the maps to average in the overview_variables of a registered Kind",
        )
    return names


def _choose_factor(ds: xr.Dataset, max_cells: int) -> int:
    """Choose the pixels along a cell: a divisor of the blocks, if there is one below twice the minimum."""
    variable = ds[_list_required_maps(ds)[0]].variable
    sizes, chunks = variable.sizes, variable.chunksizes
    minimum = max(1, -(-max(sizes["y"], sizes["x"]) // max_cells))
    blocks = [chunks[dim][0] for dim in ("y", "x") if dim in chunks and chunks[dim][0] < sizes[dim]]
    return next((n for n in range(minimum, 2 * minimum) if not any(block % n for block in blocks)), minimum)


@standard_input(north_up=True, all_pairs=True)
def coarse(velocity: xr.Dataset, factor: int) -> xr.Dataset:
    """Average a dataset over cells of `factor` pixels, lazily if it is lazy; incomplete cells at the edge are kept.

    Parameters
    ----------
    velocity : xr.Dataset
        With `vx` and `vy`, or the `overview_variables` of its kind, on (mid_date or time, y, x) or (y, x).
    factor : int
        Pixels along a cell.

    Returns
    -------
    xr.Dataset
        The variables of the kind that have the dimensions of the first, and `valid_share`, all float32. For a velocity,
        these are `vx`, `vy`, errors and `count`, and it also gets `flag`.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> cells = coarse(velocity_cube("100")[0], 5)
    >>> dict(cells.sizes), list(cells.data_vars)[:4]
    ({'mid_date': 100, 'y': 3, 'x': 3}, ['vx', 'vy', 'flag', 'valid_share'])
    """
    kind, required = _overview_kind(velocity), _list_required_maps(velocity)
    time = [dim for dim in velocity[required[0]].dims if dim not in ("y", "x")]
    dims = (*time, "y", "x")
    names = [name for name in kind.overview_variables if name in velocity and set(velocity[name].dims) == set(dims)]
    # 1. The maps.
    inputs = _select_inputs(velocity, kind, names, dims)
    values: dict[str, Any]
    if inputs[names[0]].chunks is None:
        values = _average_block(*(v.values for v in inputs.values()), names=[*inputs], factor=factor, required=required)
    else:
        values = _average_lazily(inputs, factor, required)
    if not kinds.is_built_in(kind):
        del values["flag"]
    attrs = {name: velocity[name].attrs for name in names} | {
        "flag": flags.attributes(),
        "valid_share": {"units": "1", "long_name": "share of the pixels of the cell that are valid"},
    }
    maps = {n: (dims, data if time else data[0], {**attrs[n], "grid_mapping": "mapping"}) for n, data in values.items()}
    # 2. Their grid, including incomplete cells.
    geobox = grid.geobox_of(velocity)
    height, width = (-(-int(size) // factor) * factor for size in geobox.shape)
    out = xr.Dataset(maps, grid.georeference(grid.coarsen(GeoBox((height, width), geobox.affine, geobox.crs), factor)))
    # 3. The variables of each date.
    per_date = {
        name: variable.compute()
        for name, variable in velocity.variables.items()
        # The names of images are lazy if reading them takes long.
        if time and {*time} <= set(variable.dims) <= {*time, "bnds"}
        if variable.chunks is None or variable.dtype != object
    }
    if not kinds.is_built_in(kind):
        per_date.pop("flag", None)  # its table is not that of overviews
    out = out.assign(per_date).set_coords([name for name in per_date if name in velocity.coords])
    out.attrs = {**velocity.attrs, "kind": KIND, "schema_version": grid.SCHEMA_VERSION, "overview_factor": factor}
    out.attrs.pop(kinds.DEFINITION, None)
    return provenance.record(out, "overview", factor=factor)


def _select_inputs(ds: xr.Dataset, kind: kinds.Kind, names: list[str], dims: tuple[Any, ...]) -> dict[str, xr.Variable]:
    """Return the maps and the flag, each on (time, y, x); a flag of another table blanks the first map instead."""
    inputs = {name: ds[name] for name in names if name != "flag"}
    if "flag" in ds and kinds.is_built_in(kind):
        inputs["flag"] = ds["flag"]
    elif "flag" in ds:
        inputs[names[0]] = ds[names[0]].where((ds["flag"] | kind.warning_bits) == kind.warning_bits)
    maps = {name: array.variable.transpose(*dims) for name, array in inputs.items()}
    return maps if len(dims) == 3 else {name: xr.Variable(("time", *dims), v.data[None]) for name, v in maps.items()}


def _average_lazily(inputs: dict[str, xr.Variable], factor: int, required: tuple[str, ...]) -> dict[str, da.Array]:
    """Average block by block, and merge the results to whole maps as far as memory allows."""
    names = list(inputs)
    chunks = inputs[names[0]].chunksizes
    whole_cells = {
        dim: -(-c[0] // factor) * factor if len(c) > 1 else c for dim, c in chunks.items() if dim in ("y", "x")
    }
    arrays = [variable.chunk({**chunks, **whole_cells}).data for variable in inputs.values()]
    operands = [part for array in arrays for part in (array, "tyx")]
    coarse_chunks = {axis: tuple(-(-n // factor) for n in arrays[0].chunks[i]) for i, axis in ((1, "y"), (2, "x"))}
    cells = da.blockwise(
        _average_block,
        "tyx",
        *operands,
        names=names,
        factor=factor,
        required=required,
        adjust_chunks=coarse_chunks,
        dtype=object,
        meta=np.empty((0, 0, 0), object),
        concatenate=True,
    )
    dtypes = {**dict.fromkeys(names, np.float32), "flag": np.uint16, "valid_share": np.float32}
    shape = _block_shape(cells.chunks, sum(np.dtype(dtype).itemsize for dtype in dtypes.values()))
    return {name: pick(cells, name, dtype).rechunk(shape, method="tasks") for name, dtype in dtypes.items()}


def _block_shape(chunks: tuple[tuple[int, ...], ...], cell_bytes: int) -> tuple[int, int, int]:
    """Return the shape of an overview's blocks: whole maps, or as few blocks as memory allows.

    Examples
    --------
    >>> [_block_shape(((100,), (64,) * 8, (64,) * 8), cell_bytes) for cell_bytes in (10, 22)]
    [(100, 512, 256), (100, 256, 256)]
    """
    times, rows, columns = (int(sizes[0]) for sizes in chunks)
    down, across = len(chunks[1]), len(chunks[2])
    while times * down * rows * across * columns * cell_bytes > _MAX_BLOCK_BYTES and down * across > 1:
        if down * rows > across * columns:
            down = -(-down // 2)
        else:
            across = -(-across // 2)
    height, width = sum(chunks[1]), sum(chunks[2])
    return times, min(down * rows, height), min(across * columns, width)


def _average_block(
    *arrays: NDArray[Any], names: list[str], factor: int, required: tuple[str, ...]
) -> dict[str, NDArray[Any]]:
    """Average all variables of one block (time, y, x). `names` names each array, and may include "flag"."""
    values = dict(zip(names, arrays, strict=True))
    valid = np.logical_and.reduce([np.isfinite(values[name]) for name in required])
    stated = values.pop("flag") if "flag" in values else np.where(valid, 0, flags.NO_DATA)
    flag = np.ascontiguousarray(stated, np.uint16)
    valid &= ~flags.invalid(flag)
    bits, fraction = _flag_cells(valid, flag, factor)
    means = {n: _average_cells(np.ascontiguousarray(a, np.float32), valid, fraction, factor) for n, a in values.items()}
    return {**means, "flag": bits, "valid_share": fraction}


@njit(error_model="numpy", boundscheck=False, nogil=True, cache=True)
def _average_cells(
    values: NDArray[np.float32], valid: NDArray[np.bool_], fraction: NDArray[np.float32], factor: int
) -> NDArray[np.float32]:
    """Average the valid pixels of each cell in which at least half are valid."""
    times, height, width = values.shape
    out = np.full(fraction.shape, np.float32(np.nan))
    for t in range(times):
        for row in range(fraction.shape[1]):
            for column in range(fraction.shape[2]):
                if fraction[t, row, column] < 0.5:
                    continue
                total, count = 0.0, 0
                for i in range(row * factor, min((row + 1) * factor, height)):
                    for j in range(column * factor, min((column + 1) * factor, width)):
                        # An error may be missing where the velocity is valid.
                        if valid[t, i, j] and np.isfinite(values[t, i, j]):
                            total += values[t, i, j]
                            count += 1
                if count:
                    out[t, row, column] = total / count
    return out


@njit(error_model="numpy", boundscheck=False, nogil=True, cache=True)
def _flag_cells(
    valid: NDArray[np.bool_], flag: NDArray[np.uint16], factor: int
) -> tuple[NDArray[np.uint16], NDArray[np.float32]]:
    """Return the flag of each cell, and the fraction of its pixels that are valid.

    A valid cell gets the warnings of at least half of its valid pixels; any other gets the most frequent first reason.
    """
    times, height, width = flag.shape
    shape = (times, -(-height // factor), -(-width // factor))
    bits, fraction = np.zeros(shape, np.uint16), np.zeros(shape, np.float32)
    counts = np.empty((2, 16 + len(_TWO_BIT_REASONS)), np.int64)  # reasons of invalid pixels, warnings of valid ones
    for t in range(times):
        for row in range(shape[1]):
            for column in range(shape[2]):
                counts[:] = 0
                n_valid, n_pixels = 0, 0
                for i in range(row * factor, min((row + 1) * factor, height)):
                    for j in range(column * factor, min((column + 1) * factor, width)):
                        n_pixels += 1
                        n_valid += valid[t, i, j]
                        _count_bits(counts[int(valid[t, i, j])], flag[t, i, j], valid[t, i, j])
                is_valid = 2 * n_valid >= n_pixels
                fraction[t, row, column] = n_valid / n_pixels
                bits[t, row, column] = _majority_flag(counts[int(is_valid)], n_valid, is_valid)
    return bits, fraction


@njit(error_model="numpy", boundscheck=False, nogil=True, cache=True)
def _count_bits(counts: NDArray[np.int64], flag: int, warnings: bool) -> None:
    """Count each warning of a flag, or its first reason; the last counters are for reasons of two bits."""
    for k, reason in enumerate(_TWO_BIT_REASONS):
        if not warnings and flag & reason == reason:
            counts[16 + k] += 1
            return
    for bit in range(16):
        warning = (flags.WARNINGS >> bit) & 1 == 1
        if (flag >> bit) & 1 and warning == warnings:
            counts[bit] += 1
            if not warnings:
                return


@njit(error_model="numpy", boundscheck=False, nogil=True, cache=True)
def _majority_flag(counts: NDArray[np.int64], n_valid: int, is_valid: bool) -> int:
    """Return the flag of a cell from the counts of `_count_bits`."""
    if is_valid:
        bits = 0
        for bit in range(16):
            if counts[bit] and 2 * counts[bit] >= n_valid:
                bits |= 1 << bit
        return bits
    commonest = np.argmax(counts)
    if counts[commonest] == 0:
        # No pixel gives a reason.
        return flags.NO_DATA
    return _TWO_BIT_REASONS[commonest - 16] if commonest >= 16 else 1 << int(commonest)
