"""From the numbers of a file to reflectances and mask bits, in as few passes over a window as will do."""

from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...scenes._remote.signing import Sign
from .backscatter import RadarFile, decibels
from .rasters import OwnReader
from .read import Asset, OdcReader, Reader, read, touches
from .tile_cache import Meaning, pixels, place_in


def read_as(
    meaning: Meaning, reader: Reader, asset: Asset, window: GeoBox, resampling: str, sign: Sign | None
) -> NDArray[Any]:
    """What the pixels of a window stand for, in an array of its own; all else as in `read`."""
    if not touches(asset.geobox, window):
        return meaning(np.full(window.shape, np.nan, np.float32))
    if isinstance(asset, RadarFile):
        return decibels(reader, asset, window, resampling, sign)
    return read(_Interpreter(reader, meaning), asset, window, resampling, sign)


@dataclass(frozen=True)
class _Interpreter:
    """A reader that gives what pixels mean: those of a coarse mask are decoded before they are cut into four."""

    reader: Reader
    meaning: Meaning

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[Any]:
        loader = self.reader.loader if isinstance(self.reader, OwnReader) else None
        if type(loader) is OdcReader and type(asset) is Asset and place_in(asset.geobox, window, resampling):
            values = pixels(asset.href, asset.name or asset.href, asset.geobox.crs, window, resampling, self.meaning)
            if values is not None:
                return values
        # A copy: the array may be the reader's own.
        return self.meaning(np.array(self.reader.read(asset, window, resampling), np.float32))


def reflectance(values: NDArray[np.float32], *, scale: float, offset: float, blank_zeros: bool) -> NDArray[np.float32]:
    """Scale digital numbers in place.

    Examples
    --------
    >>> reflectance(np.array([0, 3], np.float32), scale=0.5, offset=-1, blank_zeros=True).tolist()
    [nan, 0.5]
    """
    # Some rows at a time, which stay in the processor's cache from one step to the next.
    for first in range(0, len(values), _ROWS):
        rows = values[first : first + _ROWS]
        if blank_zeros and not rows.min() > 0:
            rows[rows == 0] = np.nan
        rows *= np.float32(scale)
        rows += np.float32(offset)
    return values


_ROWS = 64
