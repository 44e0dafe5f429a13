"""The background of the map in a report: an image, or the hillshade of a DEM."""

import math
import re
from pathlib import Path

import numpy as np
import rasterio
import xarray as xr
from odc.geo.geobox import GeoBox
from rasterio.coords import disjoint_bounds
from rasterio.errors import CRSError, RasterioIOError
from rasterio.warp import Resampling, reproject, transform_bounds

from ...core import grid as grids
from ...core import ground
from ...core._files import expand_home
from ...errors import ParameterError
from ...store._run_place import read_scene
from ..config import RunConfig

MOST_PIXELS = 1600
"""The largest number of pixels along the longer side of a background. A figure shows no more, and a DEM of 2 m must not
fill the memory."""
_HEIGHTS = re.compile(r"(?<![a-z])((arctic|nasa|g)?dem|dsm|dtm|elevation|srtm)(?![a-z])")
_SHADED = re.compile(r"shade|relief|browse|ortho|(?<![a-z])hs(?![a-z])")


def read_run_background(config: RunConfig, grid: xr.Dataset) -> tuple[xr.DataArray | None, str]:
    """Return the image or hillshade under the maps of a run, and a sentence that names it; None and "" without one."""
    raster = config.background or config.stable.dem
    if not raster:
        scene = read_scene(grid)
        return scene, "" if scene is None else f"Background: the scene of {scene.attrs['date']}."
    image = background(raster, grid)
    name = Path(raster).name
    if raster == config.stable.dem or is_dem(raster):
        return hillshade(image), f"Background: hillshade of {name}, lit from the upper left."
    return image, f"Background: {name}."


def background(path: str, grid: xr.Dataset) -> xr.DataArray:
    """Read a raster as the background of a map of this grid.

    The result covers the grid and a margin of 5 %, in the grid's coordinate system, with at most `MOST_PIXELS` a side.

    Raises
    ------
    ParameterError
        There is no raster at that path, or the raster does not overlap the grid.
    """
    geobox = grids.geobox_of(grid)
    area = geobox.boundingbox
    crs = str(geobox.crs)
    area = area.buffered(0.05 * max(area.span_x, area.span_y))
    rule = "must be a raster that reaches the area"
    fix = "name a georeferenced image or DEM of the area"
    try:
        with rasterio.open(expand_home(path)) as raster:
            left, bottom, right, top = transform_bounds(crs, raster.crs, *area.bbox)
            min_x, max_x = sorted([raster.bounds.left, raster.bounds.right])
            min_y, max_y = sorted([raster.bounds.bottom, raster.bounds.top])
            if disjoint_bounds((left, bottom, right, top), (min_x, min_y, max_x, max_y)):
                raise ParameterError("background", rule=rule, value=path, fix=fix)
            # The size of the raster's own pixels in the grid's units, unless that gives too many of them.
            n_pixels = abs((right - left) * (top - bottom)) / math.prod(raster.res)
            pixel_size = math.sqrt(area.span_x * area.span_y / n_pixels)
            pixel_size = max(pixel_size, max(area.span_x, area.span_y) / MOST_PIXELS)
            # A slope needs neighbours, however coarse the raster.
            pixel_size = min(pixel_size, min(area.span_x, area.span_y) / 2)
            box = GeoBox.from_bbox(area, resolution=pixel_size, tight=True)
            image = np.full(box.shape.yx, np.nan, np.float32)
            reproject(
                rasterio.band(raster, 1),
                image,
                dst_transform=box.affine,
                dst_crs=crs,
                dst_nodata=np.nan,
                resampling=Resampling.cubic,
            )
    except (RasterioIOError, CRSError) as error:
        raise ParameterError("background", rule=rule, value=f"{path}: {error}", fix=fix) from None
    return xr.DataArray(image, grids.georeference(box), ("y", "x"))


def is_dem(path: str) -> bool:
    """Return True if a file's name suggests elevations. Its values would not tell elevations from brightness.

    Examples
    --------
    >>> [is_dem(name) for name in ("alps_DEM30.tif", "dem_hillshade.tif", "dem/demo.tif")]
    [True, False, False]
    """
    name = Path(path).name.lower()
    return bool(_HEIGHTS.search(name)) and not _SHADED.search(name)


def hillshade(dem: xr.DataArray) -> xr.DataArray:
    """Return the brightness, 0 to 1, of elevations [m] under a sun 45 degrees high in the upper left of the map."""
    geobox = grids.geobox_of(dem)
    metres = ground.metres_per_unit(geobox)
    slope_y, slope_x = np.gradient(dem.values, metres * geobox.resolution.y, metres * geobox.resolution.x)
    # The cosine between the normal of the surface and the direction of the sun.
    brightness = (math.sqrt(0.5) + 0.5 * slope_x - 0.5 * slope_y) / np.sqrt(1 + slope_x**2 + slope_y**2)
    return dem.copy(data=np.maximum(brightness, 0))
