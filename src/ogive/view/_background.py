"""The image under a map: a file, an array or a cube, brought to the map's coordinate system and to page size."""

import warnings
from math import ceil
from os import PathLike
from typing import Any

import numpy as np
import rasterio
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from rasterio.enums import ColorInterp, Resampling
from rasterio.errors import NotGeoreferencedWarning, RasterioError
from rasterio.vrt import WarpedVRT
from rasterio.warp import reproject, transform_bounds

from ..core import grid, ground
from ..core._files import expand_home
from ..core._velocity.median_map import median_valid
from ..cube._any_array import as_cube
from ..errors import GridError, ParameterError

MOST_PIXELS = 2400
"""The most pixels along the longer side: print resolution on a page, and an image of any size fits into memory."""
_MOST_SCENES = 5
"""Scenes of a cube whose median is shown; it removes most clouds."""
_RGB = (ColorInterp.red, ColorInterp.green, ColorInterp.blue)
_FIX = "pass a georeferenced image of the area, or the cube of the scenes"


def read_background(
    source: Any, frame: GeoBox, name: str = "background", *, pixel: float | None = None
) -> xr.DataArray:
    """Return an image (y, x), or (band, y, x) in red, green and blue, in the coordinate system of `frame`.

    `pixel` is the pixel size of pictures without a georeference [m], which places such a file.

    Raises
    ------
    ParameterError
        It is no image.
    GridError
        It has no georeference, or does not reach the map.
    """
    if isinstance(source, xr.Dataset) and "image" in source:
        source = source["image"]
    elif isinstance(source, xr.Dataset) and "time" in source.dims:
        source = as_cube(source, name)["image"]
    image: xr.DataArray | None
    if isinstance(source, str | PathLike):
        image = _read_file(expand_home(source), frame, name, pixel)
    elif isinstance(source, xr.DataArray) and {"y", "x"} <= set(source.dims) and source.size:
        image = _read_array(source, frame)
    else:
        rule = "must be a raster file, a DataArray (y, x) or a cube"
        raise ParameterError(name, rule=rule, value=type(source).__name__, fix=_FIX)
    if image is None or not np.isfinite(image.values).any():
        raise GridError(name, rule="must reach the map", fix=_FIX)
    return image


def _page_grid(frame: GeoBox, bounds: tuple[float, ...], pixel: float) -> GeoBox:
    """Return the frame with pixels as fine as the source's, which has `pixel` across the frame's `bounds`."""
    longest = min(MOST_PIXELS, max(2, ceil(max(bounds[2] - bounds[0], bounds[3] - bounds[1]) / pixel)))
    height, width = (max(2, round(longest * n / max(frame.shape))) for n in frame.shape.yx)
    return frame.zoom_to((height, width))


def _read_file(path: Any, frame: GeoBox, name: str, pixel: float | None) -> xr.DataArray:
    try:
        with warnings.catch_warnings(action="ignore", category=NotGeoreferencedWarning), rasterio.open(path) as raster:
            crs, transform = _place_file(raster, frame, name, pixel)
            bands = [1, 2, 3] if tuple(raster.colorinterp[:3]) == _RGB else [1]
            bounds = transform_bounds(str(frame.crs), crs, *frame.boundingbox)
            page = _page_grid(frame, bounds, abs(transform.determinant) ** 0.5)
            place = {"crs": str(frame.crs), "transform": page.affine, "height": page.shape.y, "width": page.shape.x}
            place |= {"src_crs": crs, "src_transform": transform}
            with WarpedVRT(raster, resampling=Resampling.bilinear, dtype="float32", nodata=np.nan, **place) as warped:
                values = warped.read(bands)
    except RasterioError as error:
        raise ParameterError(name, rule="cannot be read as a raster", value=error, fix=_FIX) from None
    image = xr.DataArray(values, grid.georeference(page), ("band", "y", "x"))
    return image if len(bands) == 3 else image[0]


def _place_file(raster: rasterio.DatasetReader, frame: GeoBox, name: str, pixel: float | None) -> tuple[Any, Affine]:
    """Return the coordinate system and transform of a file; one without a georeference lies where the pictures do."""
    if raster.crs is not None and (raster.crs.is_projected or raster.crs.is_geographic):
        return raster.crs, raster.transform
    if ground.is_picture_grid(frame) and not raster.transform.is_identity:
        return str(frame.crs), raster.transform
    if ground.is_picture_grid(frame) and pixel:
        return str(frame.crs), Affine.scale(pixel, -pixel)
    raise GridError(name, rule="has no georeference", value=raster.name, fix=_FIX)


def _read_array(image: xr.DataArray, frame: GeoBox) -> xr.DataArray | None:
    own = grid.geobox_of(image)
    bounds = transform_bounds(str(frame.crs), str(own.crs), *frame.boundingbox)
    pixel = abs(own.resolution.x)
    # 1. Only the pixels under the map, and no more of them than the page shows.
    stride = max(1, int(max(bounds[2] - bounds[0], bounds[3] - bounds[1]) / pixel / MOST_PIXELS))
    for axis, low, high in (("x", bounds[0], bounds[2]), ("y", bounds[1], bounds[3])):
        near = np.flatnonzero((image[axis].values >= low - 2 * pixel) & (image[axis].values <= high + 2 * pixel))
        if not near.size:
            return None
        image = image.isel({axis: slice(near[0], near[-1] + 1, stride)})
    # 2. Three bands or one, of one scene or of the median of some.
    for dim in set(image.dims) - {"time", "y", "x"} - ({"band"} if image.sizes.get("band") == 3 else set()):
        image = image.isel({dim: 0})
    if "time" in image.dims:
        image = image.isel(time=np.unique(np.linspace(0, image.sizes["time"] - 1, _MOST_SCENES).astype(int)))
    own = grid.geobox_of(image)
    values = image.values.astype(np.float32)
    if (nodata := image.attrs.get("nodata", image.attrs.get("_FillValue"))) is not None:
        values[values == nodata] = np.nan
    values = median_valid(np.moveaxis(values, 0, -1)) if "time" in image.dims else values
    # 3. Onto the map.
    if own.crs != frame.crs:
        page = _page_grid(frame, bounds, pixel * stride)
        warped = np.full((*values.shape[:-2], *page.shape.yx), np.nan, np.float32)
        source = {"src_transform": own.affine, "src_crs": str(own.crs), "src_nodata": np.nan}
        target = {"dst_transform": page.affine, "dst_crs": str(frame.crs), "dst_nodata": np.nan}
        reproject(values, warped, resampling=Resampling.bilinear, **source, **target)
        own = page
        values = warped
    return xr.DataArray(values, grid.georeference(own), ("band", "y", "x")[-values.ndim :])
