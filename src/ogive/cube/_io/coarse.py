"""Reading coarse windows, with each file opened once: previews from overviews, and exact means of squares of pixels."""

import math

import numpy as np
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from odc.geo.overlap import compute_reproject_roi
from odc.geo.types import NormalizedSlice

from ...core._affine import compose_affine
from .aligned import locate_window, read_aligned
from .assets import Asset
from .cache_policy import NO_MARGINS, region_scope
from .files import LazyFile
from .rasters import pixel_ratio, warp

_RIM_PX = 2
"""Pixels of the overview that are read around a window, for cubic resampling."""
_RATIO_TOLERANCE = 1.01
"""An overview also serves for pixels that are a little smaller than its own."""
_MAX_AVERAGED_PX = 32_000_000
"""Larger windows are left to the loader, which needs no room for all their pixels."""


def read_overview(asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
    """Resample a window from the coarsest overview that is as fine as the window; 0 is no data without a nodata tag."""
    with LazyFile(asset.href, "overview", overviews=True) as source:
        layout = source.layout(asset.geobox.crs)
        grid = layout.geobox
        ratio = pixel_ratio(grid, window)
        factor = 2 ** max(0, math.floor(math.log2(ratio * _RATIO_TOLERANCE)))
        overlap = compute_reproject_roi(grid, window).roi_src
        if any(side.stop <= side.start for side in overlap):
            return np.full(window.shape, np.nan, np.float32)
        rows, columns = (_widen(side, factor, length) for side, length in zip(overlap, grid.shape, strict=True))
        height = rows.stop - rows.start
        width = columns.stop - columns.start
        shape = math.ceil(height / factor), math.ceil(width / factor)
        values = source.read(rows, columns, shape).astype(np.float32)
    values[values == np.float32(layout.nodata or 0)] = np.nan
    corner = compose_affine(grid.affine, Affine.translation(columns.start, rows.start))
    transform = compose_affine(corner, Affine.scale(width / shape[1], height / shape[0]))
    return warp(values, transform, grid.crs, window, resampling, min(1.0, factor / ratio))


def _widen(side: NormalizedSlice, factor: int, length: int) -> slice:
    """Widen rows or columns of a file to whole pixels of an overview, and a rim."""
    first = (side.start // factor - _RIM_PX) * factor
    last = (math.ceil(side.stop / factor) + _RIM_PX) * factor
    return slice(max(0, first), min(length, last))


def read_reduced(asset: Asset, window: GeoBox, resampling: str, factor: int) -> NDArray[np.float32] | None:
    """Read the pixels that are `factor` times as fine as a window's, through the tile cache, and reduce them.

    Each square gives the mean of its data, or for "nearest" its central pixel.

    Returns
    -------
    array, or None
        None if the file has other pixels, or too many.
    """
    height, width = window.shape
    finer = Affine.scale(1 / factor)
    fine = GeoBox((height * factor, width * factor), compose_affine(window.affine, finer), window.crs)
    if fine.height * fine.width > _MAX_AVERAGED_PX or locate_window(asset.geobox, fine, resampling) is None:
        return None
    with region_scope(NO_MARGINS):  # all tiles stay in the cache, whatever the coarse blocks need next
        values = read_aligned(asset.href, asset.name or asset.href, asset.geobox.crs, fine, resampling)
    if values is None:
        return None
    squares = values.reshape(height, factor, width, factor)
    if resampling == "nearest":
        return np.array(squares[:, factor // 2, :, factor // 2])
    has_data = np.isfinite(squares) & (squares != 0)
    total = np.where(has_data, squares, 0).sum((1, 3))
    count = has_data.sum((1, 3))
    return np.where(count > 0, total / np.maximum(count, 1), np.nan).astype(np.float32)
