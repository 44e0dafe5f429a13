"""The template of a store: its variables, codecs, fill values and coordinates, without any block.

Chunks carry checksums, every variable has the explicit fill value of its kind (`core.kinds`), one object holds one
block of one variable, and times have fixed units. The root object repeats the metadata of all variables, so readers
need one request for it, and a store changes from one state to the next in one step.
"""

import json
import warnings
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any
from uuid import uuid4

import dask.array as da
import numpy as np
import xarray as xr
import zarr
from numpy.typing import NDArray
from zarr.codecs import ZstdCodec
from zarr.core.buffer import default_buffer_prototype
from zarr.storage import LocalStore, MemoryStore

from .._advice import advise
from ..core._datasets.axes import restore_pair_index
from ..core._storage._ledger import COMPLETE, GROUPS, ROOT, STATUS, WRITING, Plan, Tiles, digest, digests, split_key
from ..core._tokenize.graphs import STORE_PREFIX
from ..core.blocks import Chunks
from ..core.grid import SCHEMA_VERSION
from ..core.kinds import OVERVIEW, PAIR_DIMENSION, Kind, kind_of
from ..errors import StoreError
from . import _schema, migrations
from ._codec import FolderArray, encode_file, read_layout
from ._groups import AUXILIARY, BORROWED

_DESCRIPTIONS = {
    AUXILIARY: "Parts of the errors, and other variables that serve ogive. The errors of the root are totals.",
    BORROWED: "Pairs with a scene from outside the period. They help the mean map and the series; do not average them.",
}
GROWING_CHUNK_LENGTH = 16384
"""Chunk length of variables in memory along the dimension that `append` extends, for any number of layers."""


def build_template(ds: xr.Dataset, like: Mapping[str, Any] | None = None) -> dict[str, bytes]:
    """Build all objects of a store except those of its blocks; the root has the status "complete".

    Parameters
    ----------
    ds : xr.Dataset
        A flat dataset. Its lazy variables are written block by block, later.
    like : dict, optional
        The root object of a store that is continued. Its blocks keep their chunks, whatever a new store would get.
    """
    kind = kind_of(ds)
    stored = _schema.to_stored_form(ds)
    stored.attrs = {"kind": kind.name, **stored.attrs, "schema_version": SCHEMA_VERSION, STATUS: COMPLETE}
    is_by_point = bool(ds.encoding.get(_schema.IS_BY_POINT))
    encoding = {
        str(path): _encoding(_schema.base_name(path), variable, kind, is_by_point=is_by_point)
        for path, variable in stored.variables.items()
    }
    for name, array in list_arrays(like or {}).items():
        if name in stored.variables and stored.variables[name].chunks is not None:
            begun = open_array(array, {})
            encoding[name] |= {"chunks": begun.chunks, "shards": begun.shards}
    for name, value in ds.encoding.get(_schema.LEFT_OUT_VALUES, {}).items():
        encoding[name]["fill_value"] = value
    buffers: dict[str, Any] = {}
    with warnings.catch_warnings():
        # zarr warns of both, though Zarr 3 specifies consolidated metadata, and readers know fixed-width text.
        warnings.filterwarnings("ignore", message=".*[Cc]onsolidated metadata.*")
        warnings.filterwarnings("ignore", message=".*FixedLengthUTF32.*")
        for group, part in _split_groups(stored).items():
            # Chunks of fill values are written too: in a bucket that may not be listed, a missing object is an error.
            store = xr.backends.ZarrStore.open_group(
                MemoryStore(buffers), "w-", group=group, write_empty=True, zarr_format=3
            )
            # Like `to_zarr(compute=False)`, which would also plan how to write the blocks.
            chosen = {name: encoding.get(f"{group}/{name}") or encoding[str(name)] for name in part.variables}
            part.dump_to_store(store, encoding=chosen)
        zarr.consolidate_metadata(MemoryStore(buffers))
    return {key: buffer.to_bytes() for key, buffer in buffers.items()}


def _split_groups(flat: xr.Dataset) -> dict[str, xr.Dataset]:
    """Return the root, under "", and each group as a dataset. A group repeats the axes, so that it opens by itself."""
    groups = {}
    for group, description in _DESCRIPTIONS.items():
        paths = [path for path in map(str, flat.variables) if path.startswith(f"{group}/")]
        if paths:
            variables = {_schema.base_name(path): flat.variables[path] for path in paths}
            dims = {dim for variable in variables.values() for dim in variable.dims}
            axes = {name: flat.variables[name] for name in (*flat.indexes, "mapping") if name in flat.variables}
            axes = {name: axis for name, axis in axes.items() if name in dims or name == "mapping"}
            part = xr.Dataset(variables, axes, {"description": description})
            groups[group] = part.set_coords([name for name in variables if name in flat.coords])
            flat = flat.drop_vars(paths)
    return {"": flat.assign_attrs({GROUPS: " ".join(groups)}) if groups else flat, **groups}


@lru_cache(1)
def mark_unfinished(root: bytes) -> bytes:
    """Return the root object with the status of an unfinished store."""
    document = json.loads(root)
    document["attributes"][STATUS] = WRITING
    return json.dumps(document, indent=2).encode()


def make_plan(
    objects: Mapping[str, bytes],
    dims: tuple[str, ...],
    chunks: tuple[tuple[int, ...], ...],
    fingerprint: str,
    job: str,
    tiles: Tiles | None = None,
) -> Plan:
    """Make the plan of a store from its template; the other arguments are fields of `Plan`."""
    root = objects[ROOT]
    unfinished = digest(mark_unfinished(root))
    return Plan(fingerprint, dims, chunks, json.loads(root), digests(objects), unfinished, job, tiles=tiles)


def encode_block(
    metadata: dict[str, Any], values: Mapping[str, Any], spans: Mapping[str, list[int]]
) -> dict[str, bytes]:
    """Encode a block as the objects of a store.

    Parameters
    ----------
    metadata : dict
        The root object of the store.
    values : mapping of str to arrays
        The block of each variable.
    spans : mapping of str to (start, stop)
        The position of the block along each dimension.
    """
    arrays = metadata["consolidated_metadata"]["metadata"]
    chunks = {name: encode_file(arrays[name], block, spans) for name, block in values.items()}
    objects = {f"{name}/{chunk[0]}": chunk[1] for name, chunk in chunks.items() if chunk}
    remaining = {name: values[name] for name, chunk in chunks.items() if not chunk}
    return objects | (_encode_with_zarr(metadata, remaining, spans) if remaining else {})


def _encode_with_zarr(
    metadata: dict[str, Any], values: Mapping[str, Any], spans: Mapping[str, list[int]]
) -> dict[str, bytes]:
    buffers = to_buffers({ROOT: _root_with_only(metadata, values)})
    for name, (array, region) in _open_regions(buffers, values, spans).items():
        block = values[name]
        # Stores count time in microseconds, whatever the unit of the block.
        block = block.astype("datetime64[us]") if block.dtype.kind == "M" else block
        _with_empty_chunks(array)[region] = np.ascontiguousarray(block, array.dtype)
    del buffers[ROOT]
    return {key: buffer.to_bytes() for key, buffer in buffers.items()}


def decode_block(
    metadata: dict[str, Any], objects: Mapping[str, bytes], spans: Mapping[str, list[int]]
) -> dict[str, NDArray[Any]]:
    """Decode the objects of a block, or a part of it, by variable: the inverse of `encode_block`."""
    names = sorted({split_key(key)[0] for key in objects})
    buffers = to_buffers({ROOT: _root_with_only(metadata, names), **objects})
    return {name: np.asarray(array[region]) for name, (array, region) in _open_regions(buffers, names, spans).items()}


def to_buffers(objects: Mapping[str, bytes]) -> dict[str, Any]:
    """Convert objects to the contents of zarr's `MemoryStore`."""
    return {key: default_buffer_prototype().buffer.from_bytes(data) for key, data in objects.items()}


def list_arrays(root: Mapping[str, Any]) -> dict[str, Any]:
    """Return the metadata of each array that a root object lists; none if it is not consolidated."""
    nodes = (root.get("consolidated_metadata") or {}).get("metadata", {})
    return {name: node for name, node in nodes.items() if node["node_type"] == "array"}


def open_array(metadata: Mapping[str, Any], chunks: Mapping[str, bytes]) -> Any:
    """Open an array in memory, from its metadata and some of its chunks."""
    buffers = to_buffers({ROOT: json.dumps(metadata).encode(), **chunks})
    return zarr.open_array(MemoryStore(buffers), mode="r", zarr_format=3)


def open_dataset(source: Any, blocks: Chunks, arrays: Mapping[str, Any], *, state: str = "") -> xr.Dataset:
    """Open a Zarr store as a flat dataset: maps lazy, everything else in memory.

    Parameters
    ----------
    source
        Zarr's store.
    blocks : mapping
        The sizes of the blocks by dimension. The first of each is that of the Dask chunks.
    arrays : mapping
        The arrays that the store's own root lists.
    state : str
        A token that changes with the values (`_resume.state_token`); it identifies results computed from them.
    """
    ds = _schema.restore_numbers(_open_groups(source, is_consolidated=bool(arrays)))
    ds = ds.set_coords([name for name in ("mapping", "time_bnds", "image_id1", "image_id2") if name in ds.data_vars])
    maps = [name for name, variable in ds.data_vars.items() if variable.ndim > 1]
    loaded = {name: variable.load() for name, variable in ds.variables.items() if name not in maps}
    # As objects, so that users can assign longer text.
    ds = ds.assign({name: text.astype(object) for name, text in loaded.items() if text.dtype.kind in "TU"})
    # One size, not the plan's blocks: while a store is extended, it may be a moment older or newer than its plan.
    sizes = {dim: sizes[0] for dim, sizes in blocks.items()}
    lazy = {}
    for name in maps:
        # A cluster takes equal names for equal results, and may hold those of an earlier store at this path. Dask cuts
        # the name of a fused task to 115 characters and four digits of a hash, so variables must differ early on:
        # otherwise they would now and then share a task, and get each other's values.
        task_name = f"{STORE_PREFIX}{uuid4().hex}-{state}-{name}-{uuid4().hex}"
        variable = ds.variables[name]
        chunks = {dim: sizes.get(str(dim), -1) for dim in variable.dims}
        array = _open_in_folder(source, arrays.get(str(name)), str(name), variable)
        if array is None:
            lazy[name] = variable.chunk(chunks, name=task_name)
        else:
            meta = np.empty((0,) * array.ndim, array.dtype)
            data = da.from_array(array, tuple(chunks.values()), name=task_name, fancy=False, meta=meta)
            lazy[name] = variable.copy(deep=False, data=data)
    ds = ds.assign(lazy)
    for variable in ds.variables.values():
        # The store's codecs, chunks and types fit neither a subset, nor a mean, nor another format that xarray saves.
        retained = ("units", "calendar", "dtype") if variable.dtype.kind == "M" else ()
        variable.encoding = {name: value for name, value in variable.encoding.items() if name in retained}
    ds.attrs.pop(STATUS, None)
    return ds


def _open_groups(source: Any, *, is_consolidated: bool) -> xr.Dataset:
    """Open the root and the groups that it names. A copy of the root alone keeps naming them."""
    options: dict[str, Any] = {"decode_timedelta": False, "mask_and_scale": True, "chunks": None, "zarr_format": 3}
    ds = restore_pair_index(xr.open_zarr(source, consolidated=is_consolidated, **options))
    groups = str(ds.attrs.get(GROUPS, "")).split()
    if not groups or groups[0] not in zarr.open_group(source, mode="r", use_consolidated=is_consolidated):
        return ds
    del ds.attrs[GROUPS]
    for group in groups:
        part = xr.open_zarr(source, group=group, consolidated=is_consolidated, **options)
        if moved := [str(name) for name, axis in part.indexes.items() if not axis.equals(ds.indexes.get(name))]:
            raise StoreError(
                f"group {group}",
                rule="must have the axes of its store, which another program has changed",
                value=f"another {' and '.join(moved)}",
                fix=advise(
                    "undo that edit; sort or cut what {ogive.open_velocity} gives, and write that to another path"
                ),
            )
        names = [name for name in part.variables if name not in (*part.indexes, "mapping")]
        ds = ds.assign({f"{group}/{name}": part.variables[name] for name in names})
    return ds


def _open_in_folder(source: Any, array: Any, name: str, variable: xr.Variable) -> FolderArray | None:
    """Return the direct reader of a variable; None unless it lies in a folder, and its numbers need no decoding."""
    layout = read_layout(array) if isinstance(source, LocalStore) and array is not None else None
    encoding = variable.encoding
    if layout is None or layout.dtype != variable.dtype or encoding.get("chunks") != layout.chunk_shape:
        return None
    is_packed = bool({"scale_factor", "add_offset", "missing_value"} & encoding.keys())
    if is_packed or not np.isnan(encoding.get("_FillValue", np.nan)):
        return None
    return FolderArray(variable, source.root / name, layout, source.version)


def open_template(objects: Mapping[str, bytes], plan: Plan) -> xr.Dataset:
    """Open a template as a flat dataset; its blocks read as fill values."""
    return migrations.migrate(open_dataset(MemoryStore(to_buffers(objects)), plan.blocks, list_arrays(plan.metadata)))


def template_variables(keys: Iterable[str]) -> set[str]:
    """Return the variables whose values are in a template, given its keys; the others are written block by block.

    Examples
    --------
    >>> sorted(template_variables(["zarr.json", "vx/zarr.json", "x/zarr.json", "x/c/0", "mapping/c"]))
    ['mapping', 'x']
    """
    return {split_key(key)[0] for key in keys if not key.endswith(ROOT)}


def _root_with_only(metadata: dict[str, Any], names: Iterable[str]) -> bytes:
    """Return the root object with these variables alone: zarr parses all that it lists."""
    consolidated = metadata["consolidated_metadata"]
    paths = [path for name in names for path in (name.partition("/")[0], name)]
    arrays = {path: consolidated["metadata"][path] for path in paths}
    return json.dumps({**metadata, "consolidated_metadata": {**consolidated, "metadata": arrays}}).encode()


def _open_regions(
    buffers: dict[str, Any], names: Iterable[str], spans: Mapping[str, list[int]]
) -> dict[str, tuple[Any, tuple[slice, ...]]]:
    """Open arrays of a store in memory; return each with the region of a block in it."""
    group: Any = zarr.open_group(MemoryStore(buffers), mode="r+", use_consolidated=True)
    arrays = {name: group[name] for name in names}
    return {
        name: (array, tuple(slice(*spans[str(dim)]) for dim in array.metadata.dimension_names))
        for name, array in arrays.items()
    }


def _with_empty_chunks(array: Any) -> Any:
    """Make an array write chunks of fill values too: "no match" must not look like "not done"."""
    # `Array.with_config` does the same, but only in newer releases of zarr.
    return zarr.Array(zarr.AsyncArray(array.metadata, array.store_path, {"write_empty_chunks": True}))


def _encoding(name: str, variable: xr.Variable, kind: Kind, *, is_by_point: bool) -> dict[str, Any]:
    """Return xarray's encoding of a variable."""
    encoding: dict[str, Any] = {"compressors": [ZstdCodec(level=kind.compression_level, checksum=True)]}
    if np.issubdtype(variable.dtype, np.datetime64):
        encoding |= {"units": "microseconds since 1970-01-01", "dtype": "int64", "calendar": "proleptic_gregorian"}
    elif name in ("y", "x"):
        encoding["_FillValue"] = None
    elif variable.dtype.kind not in "OU":
        encoding["fill_value"] = kind.fill_value(name, variable)
        if np.issubdtype(variable.dtype, np.floating):
            encoding["_FillValue"] = encoding["fill_value"]
    if variable.chunks is not None:
        return encoding | _schema.chunk_encoding(variable, one_map_per_chunk=kind is OVERVIEW, is_by_point=is_by_point)
    # A chunk of so many maps would not fit into memory.
    growing = {PAIR_DIMENSION} if {"y", "x"} & set(variable.dims) else {PAIR_DIMENSION, kind.append_dimension}
    chunks = tuple(GROWING_CHUNK_LENGTH if dim in growing else size for dim, size in variable.sizes.items())
    return encoding | ({"chunks": chunks} if chunks else {})
