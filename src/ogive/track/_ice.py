"""The argument `ice` of `track`: a mask on the pixels of the cube, and the cell size that suits the ice's width."""

import hashlib
import math
import zlib
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import grid as grids
from ..core.provenance import COARSE_PIXEL_M
from ..cube._masks import as_mask
from ..cube._narrow import find_narrow
from ..cube._window_reader import Span
from ..errors import ParameterError
from ..kernels import Kernel, Multipass

Mask = NDArray[np.bool_]

AUTO = "auto"
"""The value of `track(ice=)` that finds the margins of glaciers from the motion alone, without a mask."""
_MIN_CELLS_ACROSS = 4
"""Fewest cells across a glacier. A sum over four cells gives the flux of a parabolic profile within 3 %."""
COARSE_WIDTH_RATIO = 4
"""On coarse pixels, ice of this many times that width still gets the smaller cells: 3.8 km at 30 m."""
_TILE_PX = 512
"""Masks are compressed in bands of this many rows, so that a window unpacks only a part."""


class IceMask:
    """A mask of pixels, compressed because it travels with every task.

    Without a mask it is False everywhere, and its `checksum` is "auto". Do not rename the attributes: their names enter
    the checksum that identifies a store whose images were in memory.

    Examples
    --------
    >>> IceMask(np.eye(3, dtype=bool)).read_window((-1, 2), (0, 2)).astype(int).tolist()
    [[1, 0], [1, 0], [0, 1]]
    """

    def __init__(self, mask: Mask | None = None) -> None:
        is_auto = mask is None
        if mask is None:
            mask = np.zeros((1, 1), np.bool_)
        packed = np.packbits(mask, axis=1)
        self.checksum = AUTO if is_auto else hashlib.sha256(packed.tobytes()).hexdigest()[:16]
        self._shape = mask.shape
        self._bands = [zlib.compress(packed[k : k + _TILE_PX].tobytes()) for k in range(0, len(packed), _TILE_PX)]

    def read_window(self, rows: Span, columns: Span) -> Mask:
        """Return a window of the mask. The outermost pixels repeat beyond the image, so its edge is no ice margin."""
        height, width = self._shape
        y = np.arange(*rows).clip(0, height - 1)
        x = np.arange(*columns).clip(0, width - 1)
        first_band = y[0] // _TILE_PX
        last_band = y[-1] // _TILE_PX
        unzipped = b"".join(zlib.decompress(band) for band in self._bands[first_band : last_band + 1])
        packed = np.frombuffer(unzipped, np.uint8).reshape(-1, math.ceil(width / 8))
        bits = np.unpackbits(packed, axis=1)
        return np.asarray(bits.take(x, 1).take(y - first_band * _TILE_PX, 0), np.bool_)


def read_ice(ice: Any, cube: xr.Dataset, kernel: Kernel) -> Mask | None:
    """Convert the argument `ice` of `track` to a boolean mask on the pixels of a cube; None for "auto"."""
    if not isinstance(kernel, Multipass):
        raise ParameterError("ice", rule="needs the kernel Multipass", value=type(kernel).__name__, fix="leave it out")
    if isinstance(ice, str) and ice == AUTO:
        return None
    mask = as_mask(ice, cube, "ice")
    grids.assert_mask(mask, cube, "ice", true_on="the ice", made_by=advise("{ogive.masks.ice(outlines, cube)}"))
    return np.asarray(mask.values)


def choose_step(ice: Mask, pixel_m: float = 10.0) -> int:
    """Return the side of a cell [px]: half the usual one if most of the ice would have fewer than four cells across.

    Coarse pixels have a smaller chip, so any valley glacier gets the smaller cells on them.

    Examples
    --------
    >>> [choose_step(np.tile(np.abs(np.arange(200) - 100) < width / 2, (200, 1))) for width in (25, 40)]
    [4, 8]
    """
    step = Multipass.step
    reduced = ice[::2, ::2]
    cells_across = _MIN_CELLS_ACROSS * (COARSE_WIDTH_RATIO if pixel_m >= COARSE_PIXEL_M else 1)
    is_narrow = find_narrow(reduced, cells_across * step / 2)
    if is_narrow.sum() > reduced.sum() / 2:
        return step // 2
    return step
