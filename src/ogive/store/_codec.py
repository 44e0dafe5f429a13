"""Write and read blocks of numbers without Zarr's pipeline, which takes several times as long as their compression.

The files are plain Zarr 3: chunks of little-endian numbers in zstd with its checksum, alone or in a shard. A shard ends
with the offset and length of each chunk, and a checksum of that index. Zarr handles every other array.
"""

import os
from collections.abc import Mapping
from io import BytesIO
from itertools import product
from math import prod
from pathlib import Path
from typing import Any, BinaryIO, NamedTuple

import google_crc32c  # type: ignore[import-untyped,unused-ignore]  # comes with zarr, which checks shards with it
import numpy as np
import xarray as xr
from numcodecs import Zstd  # type: ignore[import-untyped]  # comes with zarr, which compresses with it
from numpy.typing import NDArray

from ..core._storage.replaced import OpenedVersion

_CHUNK_CODECS = [
    [{"name": "bytes", **byte_order}, {"name": "zstd", "configuration": {"level": level, "checksum": True}}]
    for byte_order in ({}, {"configuration": {"endian": "little"}})
    for level in range(1, 20)
]
"""The codecs of a chunk: for numbers of one byte, and of several."""
_INDEX = {
    "index_codecs": [{"name": "bytes", "configuration": {"endian": "little"}}, {"name": "crc32c"}],
    "index_location": "end",
}
_DEFAULT_KEY_ENCODING = {"name": "default", "configuration": {"separator": "/"}}
_NUMBER_TYPES = {np.dtype(code).name for code in "efdbhiqBHIQ"}
_ABSENT = 2**64 - 1
"""The offset and the length of a chunk that lies beyond the array."""
_CHECKSUM_BYTES = 4

Index = tuple[int, ...]


class Layout(NamedTuple):
    """How an array of numbers lies in its files."""

    dtype: np.dtype[Any]
    file_shape: Index
    chunk_shape: Index
    is_sharded: bool
    level: int
    """The level of compression."""

    @property
    def chunk_counts(self) -> Index:
        """The chunks of a file, along each axis."""
        return tuple(size // chunk for size, chunk in zip(self.file_shape, self.chunk_shape, strict=True))


def read_layout(array: Mapping[str, Any]) -> Layout | None:
    """Return the layout of an array from its metadata; None if only Zarr can handle it."""
    codecs = array["codecs"]
    file_shape = chunk_shape = tuple(array["chunk_grid"]["configuration"]["chunk_shape"])
    is_sharded = len(codecs) == 1 and codecs[0]["name"] == "sharding_indexed"
    if is_sharded:
        sharding = codecs[0]["configuration"]
        if any(sharding.get(key) != value for key, value in _INDEX.items()):
            return None
        codecs = sharding["codecs"]
        chunk_shape = tuple(sharding["chunk_shape"])
    is_number = isinstance(array["data_type"], str) and array["data_type"] in _NUMBER_TYPES
    if codecs not in _CHUNK_CODECS or array["chunk_key_encoding"] != _DEFAULT_KEY_ENCODING or not is_number:
        return None
    dtype = np.dtype(array["data_type"]).newbyteorder("<")
    return Layout(dtype, file_shape, chunk_shape, is_sharded, codecs[1]["configuration"]["level"])


def encode_file(array: Mapping[str, Any], block: Any, spans: Mapping[str, list[int]]) -> tuple[str, bytes] | None:
    """Return key and bytes of a block of numbers that is one file of its array; None for any other block."""
    layout = read_layout(array)
    if layout is None or block.dtype.name != layout.dtype.name or not block.ndim:
        return None
    axes = list(zip((spans[dim] for dim in array["dimension_names"]), block.shape, layout.file_shape, strict=True))
    if any(start % size or length > size or stop - start != length for (start, stop), length, size in axes):
        return None
    key = "/".join(["c", *(str(start // size) for (start, _), _, size in axes)])

    compressor = Zstd(layout.level, checksum=True)
    index = np.full((*layout.chunk_counts, 2), _ABSENT, "<u8")
    parts = []
    offset = 0
    for position in np.ndindex(layout.chunk_counts):
        starts = np.multiply(position, layout.chunk_shape)
        values = block[tuple(map(slice, starts, starts + layout.chunk_shape))]
        if values.size:
            chunk = np.full(layout.chunk_shape, layout.dtype.type(array["fill_value"]), layout.dtype)
            chunk[tuple(map(slice, values.shape))] = values
            parts.append(bytes(compressor.encode(chunk)))
            index[position] = offset, len(parts[-1])
            offset += len(parts[-1])
    if layout.is_sharded:
        parts += [index.tobytes(), _compute_checksum(index.tobytes())]
    return key, b"".join(parts)


def decompress_file(array: Mapping[str, Any], data: bytes) -> bytes:
    """Return the contents of all chunks in a file of any array; raise ValueError or RuntimeError if it is damaged."""
    layout = read_layout(array)
    spans = [[0, len(data)]] if layout is None else _read_index(BytesIO(data), layout).reshape(-1, 2).tolist()
    return b"".join(Zstd().decode(data[offset : offset + length]) for offset, length in spans if offset != _ABSENT)


class FolderArray:
    """A variable of a store in a folder, as the source of a Dask array.

    Parameters
    ----------
    array : xr.Variable
        The variable as xarray has opened it. It serves every read that meets a missing or damaged file, so that fill
        values and errors are Zarr's.
    folder : Path
        The folder of its files.
    layout : Layout
    version : OpenedVersion
        The version of the store that the layout describes.
    """

    def __init__(self, array: xr.Variable, folder: Path, layout: Layout, version: OpenedVersion) -> None:
        self.version = version
        self.array = array
        self.folder = folder
        self.layout = layout
        self.shape = array.shape
        self.dtype = array.dtype
        self.ndim = array.ndim

    def __getitem__(self, key: tuple[Any, ...]) -> NDArray[Any]:
        is_box = len(key) == self.ndim and all(isinstance(part, slice) and part.step in (None, 1) for part in key)
        if is_box:
            try:
                values = self._read([range(size)[part] for size, part in zip(self.shape, key, strict=True)])
            except (OSError, ValueError, RuntimeError):  # the last is the decompressor's
                pass
            else:
                self.version.assert_current()
                return values
        return np.asarray(self.array[key].values)

    def _read(self, box: list[range]) -> NDArray[Any]:
        """Read the values in a box, file by file."""
        out = np.empty([len(span) for span in box], self.dtype)
        if not out.size:
            return out
        layout = self.layout
        chunk = np.empty(layout.chunk_shape, layout.dtype)
        for file_index in _list_touched(box, layout.file_shape):
            in_file = _intersect(box, file_index, layout.file_shape)
            with self.folder.joinpath("c", *map(str, file_index)).open("rb", buffering=0) as file:
                index = _read_index(file, layout)
                for chunk_index in _list_touched(in_file, layout.chunk_shape):
                    position = tuple(k % count for k, count in zip(chunk_index, layout.chunk_counts, strict=True))
                    _read_chunk(file, *index[position].tolist(), out=chunk)
                    shared = _intersect(box, chunk_index, layout.chunk_shape)
                    corner = [k * size for k, size in zip(chunk_index, layout.chunk_shape, strict=True)]
                    out[_to_slices(shared, [span.start for span in box])] = chunk[_to_slices(shared, corner)]
        return out


def _read_index(file: BinaryIO, layout: Layout) -> NDArray[np.uint64]:
    """Return the offset and length of each chunk in a file; raise ValueError unless they are sound."""
    file_bytes = file.seek(0, os.SEEK_END)
    shape = (*layout.chunk_counts, 2)
    if not layout.is_sharded:
        return np.array([0, file_bytes], np.uint64).reshape(shape)
    file.seek(-8 * prod(shape) - _CHECKSUM_BYTES, os.SEEK_END)
    data = file.read()
    table = data[:-_CHECKSUM_BYTES]
    if _compute_checksum(table) != data[-_CHECKSUM_BYTES:]:
        raise ValueError("the index of the shard is damaged")
    return np.frombuffer(table, "<u8").reshape(shape)


def _read_chunk(file: BinaryIO, offset: int, length: int, *, out: NDArray[Any]) -> None:
    """Decompress a chunk into `out`; raise ValueError or RuntimeError unless it is sound and has that size."""
    if offset + length > file.seek(0, os.SEEK_END):
        raise ValueError("the chunk is absent")
    file.seek(offset)
    data = file.read(length)
    if _read_content_size(data) != out.nbytes:
        raise ValueError("the chunk has another size")
    Zstd().decode(data, out)


def _read_content_size(frame: bytes) -> int:
    """Return the size of the content that a zstd frame declares (RFC 8878, 3.1.1.1); 0 if it declares none.

    Examples
    --------
    >>> [_read_content_size(Zstd().encode(bytes(size))) for size in (5, 300, 10**7)]
    [5, 300, 10000000]
    """
    descriptor = int.from_bytes(frame[4:5])
    is_single_segment = bool(descriptor & 0x20)
    start = 5 + (not is_single_segment) + (0, 1, 2, 4)[descriptor & 3]
    n_bytes = (int(is_single_segment), 2, 4, 8)[descriptor >> 6]
    return int.from_bytes(frame[start : start + n_bytes], "little") + (256 if n_bytes == 2 else 0)


def _compute_checksum(data: bytes) -> bytes:
    return int(google_crc32c.value(data)).to_bytes(_CHECKSUM_BYTES, "little")


def _list_touched(box: list[range], shape: Index) -> list[Index]:
    """List the indices of the tiles of this shape that a box touches."""
    spans = [range(span.start // size, -(-span.stop // size)) for span, size in zip(box, shape, strict=True)]
    return list(product(*spans))


def _intersect(box: list[range], index: Index, shape: Index) -> list[range]:
    """Return the part of a box that lies in one tile."""
    axes = zip(box, index, shape, strict=True)
    return [range(max(span.start, k * size), min(span.stop, (k + 1) * size)) for span, k, size in axes]


def _to_slices(box: list[range], corner: list[int]) -> tuple[slice, ...]:
    """Return a box as slices of an array that begins at `corner`."""
    return tuple(slice(span.start - start, span.stop - start) for span, start in zip(box, corner, strict=True))
