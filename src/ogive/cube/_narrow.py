"""Ice that is narrower than a chip: where it lies, and the warning for matches that had only square chips there."""

from collections.abc import Callable
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ..core import grid, ground, provenance
from ..core._runtime.words import format_percent

Mask = NDArray[np.bool_]

_TILE_PX = 512
"""Masks are measured in pieces of this size."""
_PIXELS_PER_CHIP = 8
_MIN_NARROW_SHARE = 0.1
"""The share of narrow ice that causes a warning. A smaller share may be just the corners and tips of wide glaciers."""


def find_narrow(ice: Mask, width: float) -> Mask:
    """Return the ice that no disc of this width [px] covers without leaving the ice.

    Examples
    --------
    >>> ice = np.tile(np.repeat([False, True, False, True, False], [2, 3, 2, 9, 2]), (30, 1))
    >>> find_narrow(ice, 6)[15].nonzero()[0].tolist()
    [2, 3, 4]
    """
    narrow = np.zeros_like(ice)
    halo = int(width) + 2
    for top, left in np.array(list(np.ndindex(*(-(-n // _TILE_PX) for n in ice.shape)))) * _TILE_PX:
        tile = np.s_[top : top + _TILE_PX, left : left + _TILE_PX]
        y = max(0, top - halo)
        x = max(0, left - halo)
        window = ice[y : top + _TILE_PX + halo, x : left + _TILE_PX + halo]
        if ice[tile].any() and not window.all():
            centres = ndimage.distance_transform_edt(window) >= width / 2
            uncovered = ndimage.distance_transform_edt(~centres) > width / 2 if centres.any() else window
            narrow[tile] = ice[tile] & uncovered[top - y :, left - x :][:_TILE_PX, :_TILE_PX]
    return narrow


def measure_square_chips(matches: Any) -> float:
    """Return the width of the smallest chip [cells] of matches without strips; 0 for all other matches."""
    history = provenance.read(matches) if isinstance(matches, xr.Dataset) else {}
    kernel = history.get("kernel", {})
    if not kernel.get("chip") or "ice" in history or not (pixel := provenance.pixel_size(matches)):
        return 0.0
    return float(np.min(kernel["chip"]) * pixel / abs(grid.geobox_of(matches).resolution.x))


def describe_square_chips(matches: Any, rasterize_ice: Callable[[GeoBox], Mask]) -> str:
    """Return a warning if outlined ice is narrower than the square chips that matched it; otherwise "".

    That holds for a tenth of all ice, or for most of one glacier that has the area of a chip.
    """
    if not (chip_cells := measure_square_chips(matches)):
        return ""
    cells = grid.geobox_of(matches)
    ice = rasterize_ice(cells.zoom_out(chip_cells / _PIXELS_PER_CHIP))
    narrow = find_narrow(ice, _PIXELS_PER_CHIP)
    glaciers = ndimage.label(ice)[0][ice]
    sizes = np.bincount(glaciers)
    narrow_sizes = np.bincount(glaciers, narrow[ice])
    share = narrow.sum() / max(ice.sum(), 1)
    if share < _MIN_NARROW_SHARE and not ((sizes >= _PIXELS_PER_CHIP**2) & (narrow_sizes > sizes / 2)).any():
        return ""
    return (
        f"Of the outlined ice, {format_percent(share)} is narrower than the square chips that matched it "
        f"({chip_cells * ground.pixel_size(cells):.3g} m). They follow the rock, so the mean map leaves it empty."
    )
