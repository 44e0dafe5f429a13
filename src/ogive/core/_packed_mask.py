"""Hold a mask of all vectors in little memory, so that a block of a few pairs need not compute it from all pairs."""

import zlib
from itertools import accumulate, pairwise
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ._chunks import reduce_in_batches


def persist_mask(mask: xr.Variable, chunks: tuple[tuple[int, ...], ...]) -> xr.Variable:
    """Compute a mask (mid_date, y, x) of one chunk in time; return it lazily in these chunks, each compressed.

    Examples
    --------
    >>> mask = xr.Variable(("mid_date", "y", "x"), np.arange(66).reshape(11, 2, 3) % 5 == 0).chunk({"x": 2})
    >>> persist_mask(mask, ((3, 7, 1), (2,), (1, 2))).equals(mask)
    True
    """
    bits = reduce_in_batches(xr.Dataset({"mask": mask}), "mid_date", _pack)["mask"].values
    edges = [list(pairwise(accumulate(sizes, initial=0))) for sizes in chunks]
    blocks = np.empty([len(sizes) for sizes in chunks], object)
    for index in np.ndindex(blocks.shape):
        (first, last), rows, columns = (of_axis[k] for of_axis, k in zip(edges, index, strict=True))
        block = np.unpackbits(bits[first // 8 : last // 8 + 1, slice(*rows), slice(*columns)], axis=0)
        block = block[first % 8 :][: last - first]
        blocks[index] = (zlib.compress(np.packbits(block).tobytes()), block.shape)
    meta = np.empty((0, 0, 0), np.bool_)
    return xr.Variable(mask.dims, da.from_array(blocks, chunks=1).map_blocks(_unpack, chunks=chunks, meta=meta))


def _pack(dataset: xr.Dataset) -> xr.Dataset:
    mask = dataset["mask"].data
    chunks = (((len(mask) + 7) // 8,), *mask.chunks[1:])
    bits = mask.map_blocks(np.packbits, axis=0, chunks=chunks, meta=np.empty((0, 0, 0), np.uint8))
    return xr.Dataset({"mask": (("byte", "y", "x"), bits)})


def _unpack(block: NDArray[Any]) -> NDArray[np.bool_]:
    content, shape = block.item()
    bits = np.unpackbits(np.frombuffer(zlib.decompress(content), np.uint8), count=int(np.prod(shape)))
    return np.asarray(bits.reshape(shape), np.bool_)
