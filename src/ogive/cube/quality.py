"""Quality bands to one mask: Sentinel-2 SCL and Landsat QA_PIXEL become the same CF bit field.

Pure array functions. 0 means clear; `UNUSABLE` names the bits under which a pixel takes no part in matching. Snow and
water are not among them: a glacier is snow, and meltwater moves with it.
"""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from xarray.backends import BackendArray
from xarray.core import indexing

from ..errors import ItemError

CLOUD = 1
SHADOW = 2
SNOW = 4
WATER = 8
NO_DATA = 16
SATURATED = 32
CIRRUS = 64
UNUSABLE = CLOUD | SHADOW | NO_DATA | SATURATED | CIRRUS
MEANINGS = {
    CLOUD: "cloud",
    SHADOW: "shadow",
    SNOW: "snow",
    WATER: "water",
    NO_DATA: "no_data",
    SATURATED: "saturated",
    CIRRUS: "cirrus",
}

_SCL = np.zeros(256, np.uint8)
_SCL[[0, 1, 3, 6, 8, 9, 10, 11]] = [NO_DATA, SATURATED, SHADOW, WATER, CLOUD, CLOUD, CIRRUS, SNOW]
"""Sen2Cor scene classification: 0 no data, 1 saturated or defective, 3 cloud shadow, 6 water, 8 cloud medium, 9 cloud
high probability, 10 thin cirrus, 11 snow. Class 2 (topographic shadow), 4, 5 and 7 are ground."""

_QA_PIXEL = {0: NO_DATA, 1: CLOUD, 2: CIRRUS, 3: CLOUD, 4: SHADOW, 5: SNOW, 7: WATER}
"""Bits of Landsat Collection 2 QA_PIXEL: 0 fill, 1 dilated cloud, 2 cirrus, 3 cloud, 4 shadow, 5 snow, 7 water."""


def decode_scl(scl: NDArray[Any]) -> NDArray[np.uint8]:
    """Convert Sentinel-2's scene classification to mask bits.

    Examples
    --------
    >>> decode_scl(np.array([0, 4, 9, 11], np.uint8)).tolist()
    [16, 0, 1, 4]
    """
    return _SCL.take(np.asarray(scl).astype(np.uint8))


def decode_qa_pixel(qa: NDArray[Any]) -> NDArray[np.uint8]:
    """Convert Landsat Collection 2 QA_PIXEL to mask bits (USGS LSDS-1619).

    Examples
    --------
    >>> decode_qa_pixel(np.array([1, 21824, 22280, 30048], np.uint16)).tolist()
    [16, 0, 1, 4]
    """
    qa = np.asarray(qa).astype(np.uint16)
    out = np.zeros(qa.shape, np.uint8)
    for bit, mask_bit in _QA_PIXEL.items():
        out[(qa >> bit) & 1 == 1] |= mask_bit
    return out


_UDM2 = {0: 0, 1: SNOW, 2: SHADOW, 3: 0, 4: CLOUD, 5: CLOUD, 7: NO_DATA}
"""Bands of Planet's usable-data mask as bits: clear, snow, shadow, haze, thick haze, cloud, -, unusable."""


def decode_udm2(bands: NDArray[Any]) -> NDArray[np.uint8]:
    """Convert Planet's usable-data mask, with its bands packed as bits, to mask bits.

    Examples
    --------
    >>> decode_udm2(np.array([0b1, 0b1000010, 0b100000, 0b10000000])).tolist()
    [0, 4, 1, 16]
    """
    bands = np.asarray(bands).astype(np.uint16)
    out = np.zeros(bands.shape, np.uint8)
    for bit, mask_bit in _UDM2.items():
        out[(bands >> bit) & 1 == 1] |= mask_bit
    return out


def decode(name: str, values: NDArray[Any]) -> NDArray[np.uint8]:
    """Decode a quality band by the name of its decoder; NaN (outside the scene) becomes NO_DATA.

    Raises
    ------
    ItemError
        The sensor's catalog names a decoder that does not exist.
    """
    decoders = {"scl": decode_scl, "qa_pixel": decode_qa_pixel, "udm2": decode_udm2}
    if name not in decoders:
        raise ItemError("mask decoder", rule=f"must be one of {', '.join(decoders)}", value=repr(name))
    outside = ~np.isfinite(values)
    if not outside.any():
        return decoders[name](values)
    mask = decoders[name](np.where(outside, 0, values))
    mask[outside] |= NO_DATA
    return mask


def usable(mask: NDArray[np.uint8]) -> NDArray[np.bool_]:
    """Mark the pixels that may take part in matching."""
    return np.asarray((mask & UNUSABLE) == 0, bool)


def attributes() -> dict[str, Any]:
    """Return the CF attributes of the cube's `mask`."""
    return {
        "long_name": "quality mask, 0 = clear",
        "flag_masks": np.array(list(MEANINGS), np.uint8),
        "flag_meanings": " ".join(MEANINGS.values()),
    }


class _AllClear(BackendArray):
    """A mask of zeros that takes no memory, however large the cube."""

    def __init__(self, shape: tuple[int, ...]) -> None:
        self.shape = shape
        self.dtype = np.dtype(np.uint8)

    def __getitem__(self, key: indexing.ExplicitIndexer) -> Any:
        return indexing.explicit_indexing_adapter(key, self.shape, indexing.IndexingSupport.OUTER, self._get)

    def _get(self, key: tuple[Any, ...]) -> NDArray[np.uint8]:
        return np.zeros(
            [n for k, size in zip(key, self.shape, strict=True) for n in np.arange(size)[k].shape], np.uint8
        )


def with_mask(cube: xr.Dataset) -> xr.Dataset:
    """Give a cube without `mask` one in which every pixel is clear; reads nothing. NaN in `image` still is no data.

    Examples
    --------
    >>> with_mask(xr.Dataset({"image": (("time", "y", "x"), np.ones((1, 1, 2)))}))["mask"].values.tolist()
    [[[0, 0]]]
    """
    if "mask" in cube or "image" not in cube:
        return cube
    image = cube["image"].variable
    sizes = {dim: size for dim, size in image.sizes.items() if dim != "band"}
    mask = xr.Variable(tuple(sizes), indexing.LazilyIndexedArray(_AllClear(tuple(sizes.values()))), attributes())
    if image.chunks is not None:
        mask = mask.chunk({dim: image.chunksizes[dim] for dim in sizes})
    return cube.assign(mask=mask)
