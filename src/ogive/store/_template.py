"""What a store looks like before its first block: variables, codecs, fill values, coordinates.

Chunks carry checksums, every variable has an explicit fill value (NaN; `flag` reads NOT_COMPUTED), an object is one
block of a variable, times have fixed units. The metadata of all variables is in the root object as well: readers need
one request for it, and a store changes from one state to the next in one step.
"""

import json
import warnings
from collections.abc import Iterable, Mapping
from functools import lru_cache
from typing import Any
from uuid import uuid4

import numpy as np
import xarray as xr
import zarr
from numcodecs import Zstd  # type: ignore[import-untyped]  # comes with zarr, which compresses with it
from numpy.typing import NDArray
from zarr.codecs import ZstdCodec
from zarr.core.buffer import default_buffer_prototype
from zarr.storage import MemoryStore

from .. import flags
from ..core._storage._ledger import COMPLETE, ROOT, STATUS, WRITING, Plan, digest, digests
from ..core.grid import SCHEMA_VERSION
from ..formats._own_exports import LABELS
from . import _schema
from ._identity.graph import STORE

FILL: dict[str, Any] = {"flag": np.uint16(flags.NOT_COMPUTED), "interp_mask": np.uint8(255)}
"""Fill values that are not NaN (floats) or 0 (sizes and counts, which are never 0 where measured)."""
GROWING = {"mid_date": 16384}
"""The dimension that `append` extends, and the chunk length of what is not lazy there, for any number of pairs."""
_ZSTD: dict[str, Any] = {"level": 3, "checksum": True}
_PLAIN_CODECS = [
    [{"name": "bytes", **order}, {"name": "zstd", "configuration": _ZSTD}]
    for order in ({}, {"configuration": {"endian": "little"}})
]
"""Of an array without shards: numbers of one byte, and of several."""
_PLAIN_KEYS = {"name": "default", "configuration": {"separator": "/"}}


def template(ds: xr.Dataset, schema: int = SCHEMA_VERSION) -> dict[str, bytes]:
    """All objects of a store but those of its blocks; the root says that the store is complete.

    Parameters
    ----------
    ds : xr.Dataset
        Lazy variables are those of the blocks.
    schema : int
        Of the store.
    """
    plain = _schema.plain(ds, schema)
    kind = "series" if "time" in ds.dims else "velocity"
    plain.attrs = {"kind": kind, **plain.attrs, "schema_version": schema, STATUS: COMPLETE}
    encoding = {
        str(name): _encoding(str(name), v, schema, kind=plain.attrs["kind"]) for name, v in plain.variables.items()
    }
    held: dict[str, Any] = {}
    with warnings.catch_warnings():
        # Consolidated metadata are an extension of Zarr 3 that its readers know and its text does not yet.
        warnings.filterwarnings("ignore", message=".*[Cc]onsolidated metadata.*")
        # So are texts of one length.
        warnings.filterwarnings("ignore", message=".*FixedLengthUTF32.*")
        # What equals its fill value, too: where a bucket may not be listed, an object that is not there is an error.
        store = xr.backends.ZarrStore.open_group(
            MemoryStore(held), mode="w-", consolidate_on_close=True, write_empty=True
        )
        # As `to_zarr(compute=False)`, which would also plan how to write the blocks.
        plain.dump_to_store(store, encoding=encoding)
    return {key: buffer.to_bytes() for key, buffer in held.items()}


@lru_cache(1)
def being_written(root: bytes) -> bytes:
    """The root object of a store that is not complete."""
    document = json.loads(root)
    document["attributes"][STATUS] = WRITING
    return json.dumps(document, indent=2).encode()


def planned(
    objects: Mapping[str, bytes], dims: tuple[str, ...], chunks: tuple[tuple[int, ...], ...], name: str, job: str
) -> Plan:
    """The plan of a store, by its template; `name` and `job` are the fingerprints in `Plan`."""
    root = objects[ROOT]
    return Plan(name, dims, chunks, json.loads(root), digests(objects), digest(being_written(root)), job)


def encoded(metadata: dict[str, Any], values: Mapping[str, Any], spans: Mapping[str, list[int]]) -> dict[str, bytes]:
    """The objects of a block.

    Parameters
    ----------
    metadata : dict
        The root object of the store.
    values : mapping of str to arrays
        By variable.
    spans : mapping of str to (start, stop)
        Where the block lies along each dimension.
    """
    arrays = metadata["consolidated_metadata"]["metadata"]
    chunks = {name: _as_one_chunk(arrays[name], block, spans) for name, block in values.items()}
    objects = {f"{name}/{chunk[0]}": chunk[1] for name, chunk in chunks.items() if chunk}
    others = {name: values[name] for name, chunk in chunks.items() if not chunk}
    return objects | (_encoded_by_zarr(metadata, others, spans) if others else {})


def _as_one_chunk(array: dict[str, Any], block: Any, spans: Mapping[str, list[int]]) -> tuple[str, bytes] | None:
    """Key and bytes of a block of numbers that is one chunk of its array; None for any other.

    Zarr gives the same bytes, and takes several times as long to get ready as to compress them.
    """
    is_plain = array["codecs"] in _PLAIN_CODECS and array["chunk_key_encoding"] == _PLAIN_KEYS
    if not is_plain or block.dtype.kind not in "fiu" or block.dtype.name != array["data_type"] or not block.ndim:
        return None
    shape = array["chunk_grid"]["configuration"]["chunk_shape"]
    axes = list(zip((spans[dim] for dim in array["dimension_names"]), block.shape, shape, strict=True))
    if any(start % whole or length > whole or stop - start != length for (start, stop), length, whole in axes):
        return None
    chunk = np.full(shape, block.dtype.type(array["fill_value"]), block.dtype.newbyteorder("<"))
    chunk[tuple(map(slice, block.shape))] = block
    return "/".join(["c", *(str(span[0] // whole) for span, _, whole in axes)]), bytes(Zstd(**_ZSTD).encode(chunk))


def _encoded_by_zarr(
    metadata: dict[str, Any], values: Mapping[str, Any], spans: Mapping[str, list[int]]
) -> dict[str, bytes]:
    held = in_memory({ROOT: _root_of(metadata, values)})
    for name, (array, region) in _blocks(held, values, spans).items():
        block = values[name]
        # Times count in microseconds, whatever unit they come in.
        block = block.astype("datetime64[us]") if block.dtype.kind == "M" else block
        _keeping_empty(array)[region] = np.ascontiguousarray(block, array.dtype)
    del held[ROOT]
    return {key: buffer.to_bytes() for key, buffer in held.items()}


def decoded(
    metadata: dict[str, Any], objects: Mapping[str, bytes], spans: Mapping[str, list[int]]
) -> dict[str, NDArray[Any]]:
    """The values in the objects of a block, by variable: `encoded` backwards, or a part of it."""
    names = sorted({key.split("/")[0] for key in objects})
    held = in_memory({ROOT: _root_of(metadata, names), **objects})
    blocks = _blocks(held, names, spans)
    return {name: np.asarray(array[region]) for name, (array, region) in blocks.items()}


def in_memory(objects: Mapping[str, bytes]) -> dict[str, Any]:
    """Objects as zarr's store in memory takes them."""
    return {key: default_buffer_prototype().buffer.from_bytes(data) for key, data in objects.items()}


def labelled(
    source: Any, plan: Plan, *, state: str = "", one_root: bool = True, objects: Mapping[str, bytes] | None = None
) -> xr.Dataset:
    """A Zarr store as `open_velocity` gives it: blocks lazy, all the rest in memory.

    Parameters
    ----------
    source
        Zarr's store.
    plan : Plan
    state : str
        What changes with the values, as `_resume.state_of`, for what is computed from them.
    one_root : bool
        The metadata of all variables are in the root object.
    objects : mapping of str to bytes, optional
        What belongs to no block, if that is at hand; else it is read.
    """
    options: dict[str, Any] = {"decode_timedelta": False, "mask_and_scale": True, "chunks": None, "zarr_format": 3}
    ds: xr.Dataset
    if objects:
        ds = xr.open_zarr(MemoryStore(in_memory(objects)), consolidated=True, **options)
        at_hand = {key.partition("/c")[0] for key in objects if not key.endswith(ROOT)}
        rest = xr.open_zarr(source, consolidated=one_root, drop_variables=at_hand, **options)
        ds = ds.assign(rest.variables)
    else:
        ds = xr.open_zarr(source, consolidated=one_root, **options)
    labels = ("mapping", "time_bnds", "image_id1", "image_id2", *ds.attrs.pop(LABELS, "").split())
    ds = ds.set_coords([name for name in labels if name in ds.data_vars])
    blocks = [n for n, v in ds.data_vars.items() if v.ndim > 1]
    whole = {name: variable.load() for name, variable in ds.variables.items() if name not in blocks}
    # Objects, so that a longer text can take the place of one.
    ds = ds.assign({name: text.astype(object) for name, text in whole.items() if text.dtype.kind in "TU"})
    # Sizes, not the blocks of the plan: the store may be a moment older or newer than it, while it is extended.
    sizes = {dim: sizes[0] for dim, sizes in zip(plan.dims, plan.chunks, strict=True)}
    lazy = {}
    for name in blocks:
        # A cluster takes equal names for equal results, and may hold those of a store that lay here before. Dask cuts
        # the name of a fused task to 115 characters and four digits of a hash, so variables must differ early on: they
        # would now and then share a task, and get each other's values.
        task_name = f"{STORE}{uuid4().hex}-{state}-{name}-{uuid4().hex}"
        variable = ds.variables[name]
        lazy[name] = variable.chunk({dim: size for dim, size in sizes.items() if dim in variable.dims}, name=task_name)
    ds = ds.assign(lazy)
    for variable in ds.variables.values():
        # Codecs, chunks and types of the store fit neither a part, a mean, nor another format that xarray saves.
        kept = ("units", "calendar", "dtype") if variable.dtype.kind == "M" else ()
        variable.encoding = {name: value for name, value in variable.encoding.items() if name in kept}
    ds.attrs.pop(STATUS, None)
    return ds


def described(objects: Mapping[str, bytes], plan: Plan) -> xr.Dataset:
    """A store as its template says, without its blocks."""
    return labelled(MemoryStore(in_memory(objects)), plan)


def _root_of(metadata: dict[str, Any], names: Iterable[str]) -> bytes:
    """The root object with these variables alone: zarr looks through all that it finds there."""
    known = metadata["consolidated_metadata"]
    chosen = {name: known["metadata"][name] for name in names}
    return json.dumps({**metadata, "consolidated_metadata": {**known, "metadata": chosen}}).encode()


def _blocks(
    held: dict[str, Any], names: Iterable[str], spans: Mapping[str, list[int]]
) -> dict[str, tuple[Any, tuple[slice, ...]]]:
    """Arrays of a store in memory, and where a block lies in each."""
    group: Any = zarr.open_group(MemoryStore(held), mode="r+", use_consolidated=True)
    arrays = {name: group[name] for name in names}
    return {
        name: (array, tuple(slice(*spans[str(dim)]) for dim in array.metadata.dimension_names))
        for name, array in arrays.items()
    }


def _keeping_empty(array: Any) -> Any:
    """The array, which then writes chunks of fill values, too: "no match" must not look like "not done"."""
    # `Array.with_config` does the same, in newer releases of zarr only.
    return zarr.Array(zarr.AsyncArray(array.metadata, array.store_path, {"write_empty_chunks": True}))


def _encoding(name: str, variable: xr.Variable, schema: int, kind: str) -> dict[str, Any]:
    """How a variable is stored."""
    spec: dict[str, Any] = {"compressors": [ZstdCodec(**_ZSTD)]}
    if np.issubdtype(variable.dtype, np.datetime64):
        spec |= {"units": "microseconds since 1970-01-01", "dtype": "int64", "calendar": "proleptic_gregorian"}
    elif name in ("y", "x"):
        spec["_FillValue"] = None
    elif variable.dtype.kind not in "OU":
        spec["fill_value"] = _fill(name, variable)
        if np.issubdtype(variable.dtype, np.floating):
            spec["_FillValue"] = spec["fill_value"]
    if variable.chunks is None:
        chunks = tuple(GROWING.get(str(d), n) for d, n in variable.sizes.items())
        return spec | ({"chunks": chunks} if chunks else {})
    return spec | _schema.chunks(variable, schema, by_map=kind == "overview")


def _fill(name: str, variable: xr.Variable) -> Any:
    """Return what a block that was never computed reads as."""
    dtype = variable.dtype
    if name in FILL:
        is_too_narrow = dtype.kind in "iu" and FILL[name] > np.iinfo(dtype).max
        return dtype.type(np.iinfo(dtype).max) if is_too_narrow else FILL[name]
    if dtype.kind in "iu" and "_FillValue" in variable.attrs:
        return dtype.type(variable.attrs["_FillValue"])
    return dtype.type(np.nan) if np.issubdtype(dtype, np.floating) else dtype.type(0)
