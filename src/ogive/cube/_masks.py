"""Outlines in any form as masks on a grid, rasterised by cell centres. `ogive.masks` offers them to users."""

import itertools
from os import PathLike
from typing import Any

import geopandas as gpd
import numpy as np
import odc.geo.xr  # noqa: F401, .odc of arrays
import pyproj
import rasterio.features
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid as grids
from ..core import ground, provenance
from ..core._inputs.arguments import accepts_text
from ..core._runtime.words import format_count
from ..errors import MaskError, ParameterError
from ..scenes._places.inventory import is_rgi_id
from ..scenes.aoi import resolve_aoi
from ._inventory import has_rows, read_inventory
from ._mask_images import is_raster, trace_mask
from ._narrow import describe_square_chips
from .places import read_polygons

REFERENCE_CHIP = 320.0
"""Side of a chip of 32 px of 10 m [m]: the default distance between ice and stable ground at such pixels."""
REFERENCE_PIXEL = 10.0
"""Pixel size [m] that is assumed where that of the images is not known."""


def mask_inside(
    source: Any,
    grid: Any,
    *,
    crs: Any,
    buffer: float = 0.0,
    all_touched: bool = False,
    inventory: Any = None,
    is_ice: bool = False,
) -> xr.DataArray:
    """Return the cells inside outlines, as `masks.outlines` does, or with `is_ice` as `masks.ice` does."""
    geobox = grids.geobox_of(grid)
    name = str(source) if isinstance(source, str | PathLike) else f"outlines ({type(source).__name__})"
    shapes = as_shapes(source, grid, margin=max(buffer, 0.0), inventory=inventory)
    if is_ice:
        shapes = select_glaciers(shapes, grid, crs=crs, margin=max(buffer, 0.0))
    inside, count = rasterize_counted(shapes, name, geobox, crs, buffer, all_touched)
    if isinstance(source, gpd.GeoDataFrame | gpd.GeoSeries) and source.empty:
        raise MaskError(name, rule="holds no polygon", value=0, fix="use another file")
    if not inside.any():
        fix = "check the coordinate system and the area"
        raise MaskError(
            name,
            rule="no polygon covers a cell of the grid",
            value=f"{format_count(count, 'polygon')} near it",
            fix=fix,
        )
    return place_mask(inside, geobox, "inside the outlines")


def as_shapes(source: Any, grid: Any, *, margin: float = 0.0, inventory: Any = None) -> Any:
    """Turn a raster mask, or an RGI id of an `inventory`, into one outline; leave other sources unchanged."""
    if is_raster(source):
        geobox = grids.geobox_of(grid)
        has_pixels = isinstance(grid, xr.Dataset) and ("image" in grid or provenance.pixel_size(grid))
        polygons = trace_mask(source, geobox, image_pixel(grid) if has_pixels else None, margin)
        return gpd.GeoSeries([shapely.MultiPolygon(list(polygons))], crs=polygons.crs)
    if inventory is not None and is_rgi_id(source):
        return gpd.GeoSeries([resolve_aoi(source, inventory)], crs=4326)
    return source


def select_glaciers(source: Any, grid: Any, *, crs: Any = None, margin: float = 0.0) -> Any:
    """Reduce an inventory to its glaciers within a margin of a grid [m]; leave other forms of outlines unchanged."""
    if not has_rows(source):
        return source
    geobox = grids.geobox_of(grid)
    margin = ground.on_map(margin, geobox) if margin and ground.is_map(geobox) else 0.0
    glaciers, others = read_inventory(source, grid, crs=crs, margin=margin)
    return others if glaciers.empty else glaciers  # points and open lines alone are refused by their reader


def as_mask(source: Any, grid: xr.Dataset | xr.DataArray, name: str = "mask") -> xr.DataArray:
    """Return a mask (y, x) on a grid: from outlines in any form, or from an array, which must lie on that grid.

    Outlines under the name "ice" are read as `ice` reads them.
    """
    if isinstance(source, xr.DataArray):
        return source
    if isinstance(source, np.ndarray) and source.shape == grids.geobox_of(grid).shape.yx:
        return place_mask(source.astype(bool), grids.geobox_of(grid), name)
    return mask_inside(source, grid, crs=None, is_ice=name == "ice")


def number_polygons(source: Any, grid: xr.Dataset | GeoBox, *, crs: Any = None) -> NDArray[np.int32]:
    """Return for each cell (y, x) the number of the glacier's polygon that holds it, from 1 on; 0 outside all."""
    geobox = grids.geobox_of(grid)
    glaciers = select_glaciers(as_shapes(source, grid), grid, crs=crs)
    polygons = read_polygons(glaciers, "outlines", geobox, margin=0.0, crs=crs)
    numbers = np.zeros(tuple(geobox.shape), np.int32)
    if len(polygons):
        rasterio.features.rasterize(zip(polygons, itertools.count(1)), out=numbers, transform=geobox.affine)
    return numbers


def rasterize(source: Any, grid: GeoBox, *, crs: Any = None, buffer: float = 0.0) -> NDArray[np.bool_]:
    """Return the cells inside polygons as `outlines` does, but as a plain array, which may be all False."""
    name = str(source) if isinstance(source, str | PathLike) else f"outlines ({type(source).__name__})"
    return rasterize_counted(source, name, grid, crs, buffer)[0]


def rasterize_counted(
    source: Any, name: str, geobox: GeoBox, crs: Any, buffer: float = 0.0, all_touched: bool = False
) -> tuple[NDArray[np.bool_], int]:
    """Return the cells inside polygons, and the number of polygons near the grid."""
    target = pyproj.CRS.from_user_input(str(geobox.crs))
    if buffer and not target.is_projected:
        raise ParameterError("buffer", rule="needs a grid in metres", value=target.name, fix="use a projected grid")
    buffer_on_map = ground.on_map(buffer, geobox) if buffer else 0.0
    margin = max(buffer_on_map, 0.0) + 2 * max(abs(geobox.resolution.x), abs(geobox.resolution.y))
    polygons = read_polygons(source, name, geobox, margin=margin, crs=crs)
    if buffer:
        polygons = [
            shape for shape in shapely.buffer(shapely.make_valid(polygons), buffer_on_map) if not shape.is_empty
        ]
    inside = np.zeros(tuple(geobox.shape), np.uint8)
    if len(polygons):
        rasterio.features.rasterize(polygons, out=inside, transform=geobox.affine, all_touched=all_touched)
    return inside.astype(bool), len(polygons)


def describe_narrow_glaciers(source: Any, grid: Any, *, crs: Any = None) -> str:
    """Warn of outlined ice that is narrower than the square chips of these matches; "" if there is no need."""

    def rasterize_glaciers(pixels: GeoBox) -> NDArray[np.bool_]:
        return rasterize(select_glaciers(source, grid, crs=crs), pixels, crs=crs)

    return describe_square_chips(grid, rasterize_glaciers)


@accepts_text
def image_pixel(grid: xr.Dataset | xr.DataArray | GeoBox) -> float:
    """Return the pixel size of the images behind a cube, a velocity or a series [m on the ground].

    For third-party products and bare grids, which do not record it: 10 m, or the size of a cell if that is smaller.

    Examples
    --------
    >>> from affine import Affine
    >>> [image_pixel(GeoBox((4, 4), Affine(n, 0, 600000, 0, -n, 5000000), "EPSG:32632")) for n in (0.5, 120)]
    [0.5, 10.0]
    """
    geobox = grids.geobox_of(grid)
    if not ground.is_map(geobox):
        return REFERENCE_PIXEL
    if isinstance(grid, xr.Dataset):
        if size := provenance.pixel_size(grid):
            return size * ground.metres_per_unit(geobox)
        if "image" in grid:
            return ground.pixel_size(geobox)
    return min(ground.pixel_size(geobox), REFERENCE_PIXEL)


def place_mask(values: Any, geobox: GeoBox, long_name: str) -> xr.DataArray:
    """Give an array (y, x) the coordinates of a grid."""
    attrs = {"long_name": long_name, "grid_mapping": "mapping"}
    return xr.DataArray(values, grids.georeference(geobox), ("y", "x"), attrs=attrs)
