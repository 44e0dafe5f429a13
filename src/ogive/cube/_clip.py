"""Reading only the surroundings of a grid from regional files of outlines and elevations."""

from typing import Any

import geopandas as gpd
import numpy as np
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from odc.geo.overlap import compute_reproject_roi
from shapely.geometry.base import BaseGeometry

from .. import limits
from ..errors import SearchError
from ..scenes._antimeridian import project_to_lonlat
from ..scenes._places.features import read_features
from ..scenes._places.files import names_file
from ..scenes._places.systems import Box, exceeds_180
from ..scenes._places.systems import bounds_in_crs as bounds_in_crs
from ..scenes.aoi import resolve_aoi

_MAX_STRIP_PIXELS = 50_000_000
"""Elevations that are in memory at a time."""


def select_near(shapes: gpd.GeoSeries, geobox: GeoBox, margin: float) -> gpd.GeoSeries:
    """Select the shapes whose bounding box touches that of a grid."""
    box = bounds_in_crs(geobox, margin, shapes.crs) if len(shapes) else None
    if box is None or exceeds_180(shapes.total_bounds, shapes.crs):
        return shapes
    west, south, east, north = shapes.bounds.to_numpy().T
    may_cross_180 = shapes.crs.is_geographic & (east - west > 180)
    return shapes[may_cross_180 | ~((west > box[2]) | (east < box[0]) | (south > box[3]) | (north < box[1]))]


def load_aoi(aoi: Any) -> Any:
    """Read an area that is a vector file, as a table; any other, and a file without features, is returned as it is."""
    if names_file(aoi):
        frame = read_features(aoi, f"aoi {str(aoi)!r}", error_class=SearchError)
        if np.isfinite(frame.total_bounds).all():
            return frame
    return aoi


def aoi_parts(aoi: Any) -> gpd.GeoSeries:
    """Return the outlines of a table, or the parts of any other area, in longitude and latitude."""
    parts: Any = []
    if isinstance(aoi, gpd.GeoDataFrame | gpd.GeoSeries) and aoi.crs is not None:
        parts = project_to_lonlat(aoi.geometry[~(aoi.geometry.isna() | aoi.geometry.is_empty)]).to_numpy()
    if not len(parts) or np.abs(shapely.total_bounds(parts)).max() > 180:
        parts = shapely.get_parts(resolve_aoi(aoi))  # also explains a bad AOI
    return gpd.GeoSeries(parts, crs=4326)


def aoi_bounds(aoi: Any, crs: Any, margin: float = 0.0) -> Box:
    """Return the bounds of an area of interest in another coordinate system, grown by a margin.

    The outlines of a file or a table are not united for these four numbers: for a region that takes minutes.

    Parameters
    ----------
    aoi : as in `search`
    crs : any
        The coordinate system of the bounds.
    margin : float
        In the units of `crs`.
    """
    projected = aoi_parts(load_aoi(aoi)).to_crs(str(crs)).to_numpy()
    if margin:
        projected = shapely.buffer(_outermost(projected, margin), margin, quad_segs=16)
    west, south, east, north = shapely.total_bounds(projected)
    return float(west), float(south), float(east), float(north)


def _outermost(parts: NDArray[Any], margin: float) -> BaseGeometry:
    """Unite the shapes that determine the bounds when all are buffered, and those that touch them."""
    boxes = shapely.bounds(parts)
    left, bottom, right, top = boxes.T
    tolerance = 0.01 * margin  # the arcs of a buffer are polygons, a little inside of the true circle
    outer = (left <= left.min() + tolerance) | (bottom <= bottom.min() + tolerance)
    outer |= (right >= right.max() - tolerance) | (top >= top.max() - tolerance)
    touching = np.unique(shapely.STRtree(parts).query(parts[outer])[1])
    united: BaseGeometry = shapely.union_all(shapely.make_valid(parts[touching]))
    return united


def resample_elevations(heights: xr.DataArray, geobox: GeoBox) -> NDArray[np.float32]:
    """Resample elevations to a grid (bilinear), reading only the area of the grid, in strips if it is large.

    Parameters
    ----------
    heights : xr.DataArray
        (y, x) with a coordinate system; lazy if it comes from a file.
    geobox : GeoBox
    """
    on_grid = np.full(tuple(geobox.shape), np.nan, np.float32)
    needed = _window(heights, geobox)
    size = int(np.prod([part.stop - part.start for part in needed]))
    limits.ELEVATIONS.check(size, "dem")
    rows = max(1, int(on_grid.shape[0] * min(1.0, _MAX_STRIP_PIXELS / max(size, 1))))
    for start in range(0, on_grid.shape[0] if size else 0, rows):
        strip = geobox[start : min(start + rows, on_grid.shape[0]), :]
        part = heights[_window(heights, strip)]
        if part.size:
            reprojected = part.astype(np.float32).odc.reproject(strip, resampling="bilinear", dst_nodata=np.nan)
            on_grid[start : start + rows] = reprojected.values
    return on_grid


def _window(heights: xr.DataArray, geobox: GeoBox) -> tuple[slice, slice]:
    """Return the rows and columns of a raster that a grid needs, including the support of bilinear resampling."""
    overlap = compute_reproject_roi(heights.odc.geobox, geobox)
    margin = 4 + 2 * int(np.ceil(max(overlap.scale, 1.0)))
    rows, columns = (
        slice(max(0, part.start - margin), min(length, part.stop + margin)) if part.stop > part.start else slice(0, 0)
        for part, length in zip(overlap.roi_src, heights.shape, strict=True)
    )
    return rows, columns
