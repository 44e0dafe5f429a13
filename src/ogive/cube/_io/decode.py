"""Decoding raw values to physical values and mask bits, in as few passes over a window as possible."""

from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...scenes._remote.signing import Sign
from .aligned import Decoder, locate_window, read_aligned
from .assets import Asset, Reader, touches
from .backscatter import RadarFile, read_decibels
from .loaders import OdcReader
from .rasters import OwnReader
from .read import read


def read_decoded(
    decoder: Decoder, reader: Reader, asset: Asset, window: GeoBox, resampling: str, sign: Sign | None
) -> NDArray[Any]:
    """Read and decode a window into a new array; the other parameters are those of `read`."""
    if not touches(asset.geobox, window):
        return decoder(np.full(window.shape, np.nan, np.float32))
    if isinstance(asset, RadarFile):
        return read_decibels(reader, asset, window, resampling, sign)
    return read(_DecodingReader(reader, decoder), asset, window, resampling, sign)


@dataclass(frozen=True)
class _DecodingReader:
    """A reader that decodes; a coarse mask is decoded before its pixels are split into four."""

    reader: Reader
    decoder: Decoder

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[Any]:
        loader = self.reader.loader if isinstance(self.reader, OwnReader) else None
        if type(loader) is OdcReader and type(asset) is Asset and locate_window(asset.geobox, window, resampling):
            values = read_aligned(
                asset.href, asset.name or asset.href, asset.geobox.crs, window, resampling, self.decoder
            )
            if values is not None:
                return values
        # Decode a copy: the reader may still use its array.
        return self.decoder(np.array(self.reader.read(asset, window, resampling), np.float32))


def apply_scale(values: NDArray[np.float32], *, scale: float, offset: float, blank_zeros: bool) -> NDArray[np.float32]:
    """Scale digital numbers in place.

    Examples
    --------
    >>> apply_scale(np.array([0, 3], np.float32), scale=0.5, offset=-1, blank_zeros=True).tolist()
    [nan, 0.5]
    """
    # A few rows at a time, so that they stay in the CPU cache from one step to the next.
    for first in range(0, len(values), _ROWS_PER_PASS):
        rows = values[first : first + _ROWS_PER_PASS]
        if blank_zeros and not rows.min() > 0:
            rows[rows == 0] = np.nan
        rows *= np.float32(scale)
        rows += np.float32(offset)
    return values


_ROWS_PER_PASS = 64
