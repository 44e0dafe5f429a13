"""What lies near a grid, of files that cover a whole region: outlines and elevations."""

from contextlib import suppress
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pyogrio
import pyproj
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from odc.geo.overlap import compute_reproject_roi
from shapely.geometry.base import BaseGeometry

from ..core import limits
from ..errors import MaskError
from ..scenes._antimeridian import lonlat
from ..scenes.aoi import layers_of, read_vector, resolve_aoi

Box = tuple[float, float, float, float]
_INDEXED = (".gpkg", ".shp", ".fgb")
"""Files of which a part can be read."""
_PLACES = 33
"""Places along a side of a grid that are looked up in another coordinate system."""
_PIECE = 50_000_000
"""Elevations that are in memory at a time [pixel]."""


def reach(geobox: GeoBox, margin: float, crs: Any) -> Box | None:
    """A box in another coordinate system that holds a grid and a margin [units of the grid]; None: everything may.

    Examples
    --------
    >>> from affine import Affine
    >>> grid = GeoBox((100, 100), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> [round(degrees, 2) for degrees in reach(grid, 0.0, 4326)]
    [10.27, 45.14, 10.29, 45.15]
    """
    left, bottom, right, top = geobox.boundingbox
    x, y = np.meshgrid(
        np.linspace(left - margin, right + margin, _PLACES), np.linspace(bottom - margin, top + margin, _PLACES)
    )
    projected = pyproj.Transformer.from_crs(str(geobox.crs), crs, always_xy=True).transform(x, y)
    if not np.isfinite(projected).all():
        return None
    # Between two places an edge may bend outwards, and a pole may lie there.
    (west, east), (south, north) = ((float(side.min()), float(side.max())) for side in projected)
    bend = 2 / _PLACES * max(east - west, north - south)
    return west - bend, south - bend, east + bend, north + bend


def outlines_near(path: str | PathLike[str], name: str, geobox: GeoBox, margin: float, crs: Any) -> gpd.GeoDataFrame:
    """The features of a vector file, or of a large one those near a grid.

    Parameters
    ----------
    path : str or Path
    name : str
        What to call it in an error.
    geobox, margin
        As in `reach`.
    crs : optional
        Coordinate system of a file that does not name its own.
    """
    if Path(path).suffix.lower() in _INDEXED:
        try:
            layers = layers_of(Path(path))
            about = pyogrio.read_info(path, layer=layers[0], force_total_bounds=True)
        except (pyogrio.errors.DataSourceError, pyogrio.errors.DataLayerError):
            return read_vector(path, name, MaskError)  # which says what is wrong
        system = about["crs"] or crs
        box = None if system is None else reach(geobox, margin, system)
        if len(layers) == 1 and box is not None and not _beyond(about["total_bounds"], system):
            return gpd.read_file(path, layer=layers[0], bbox=box)
    return read_vector(path, name, MaskError)


def near(shapes: gpd.GeoSeries, geobox: GeoBox, margin: float) -> gpd.GeoSeries:
    """Those of many shapes whose box touches that of a grid."""
    box = reach(geobox, margin, shapes.crs) if len(shapes) else None
    if box is None or _beyond(shapes.total_bounds, shapes.crs):
        return shapes
    west, south, east, north = shapes.bounds.to_numpy().T
    return shapes[~((west > box[2]) | (east < box[0]) | (south > box[3]) | (north < box[1]))]


def _beyond(bounds: Any, crs: Any) -> bool:
    """Whether longitudes go on after 180 degrees, so that one place has two."""
    return bool(pyproj.CRS.from_user_input(crs).is_geographic and bounds is not None and np.abs(bounds).max() > 180)


def bounds_of(aoi: Any, crs: Any, margin: float = 0.0) -> Box:
    """The bounds of an area of interest in another coordinate system, grown by a margin.

    The outlines of a file or a table are not united for these four numbers: for a region that takes minutes.

    Parameters
    ----------
    aoi : as in `search`
    crs : any
        In which the bounds are.
    margin : float
        In its units.
    """
    frame = aoi
    with suppress(OSError):  # a text that is too long for a path is none
        if isinstance(aoi, str | PathLike) and Path(aoi).is_file():
            frame = read_vector(aoi, f"aoi {str(aoi)!r}")
    parts: Any = []
    if isinstance(frame, gpd.GeoDataFrame | gpd.GeoSeries) and frame.crs is not None:
        parts = lonlat(frame.geometry[~(frame.geometry.isna() | frame.geometry.is_empty)]).to_numpy()
    if not len(parts) or np.abs(shapely.total_bounds(parts)).max() > 180:
        parts = shapely.get_parts(resolve_aoi(aoi))  # which also says what is wrong
    projected = gpd.GeoSeries(parts, crs=4326).to_crs(str(crs)).to_numpy()
    if margin:
        projected = shapely.buffer(_outermost(projected, margin), margin, quad_segs=16)
    west, south, east, north = shapely.total_bounds(projected)
    return float(west), float(south), float(east), float(north)


def _outermost(parts: NDArray[Any], margin: float) -> BaseGeometry:
    """Those of many shapes that decide on the bounds when all are grown, and what touches them."""
    boxes = shapely.bounds(parts)
    left, bottom, right, top = boxes.T
    few = 0.01 * margin  # the arcs of a buffer are polygons, a little inside of the true circle
    outer = (left <= left.min() + few) | (bottom <= bottom.min() + few)
    outer |= (right >= right.max() - few) | (top >= top.max() - few)
    beside = np.unique(shapely.STRtree(parts).query(parts[outer])[1])
    united: BaseGeometry = shapely.union_all(shapely.make_valid(parts[beside]))
    return united


def elevations(heights: xr.DataArray, geobox: GeoBox) -> NDArray[np.float32]:
    """Elevations on a grid (bilinear), read where the grid is, and piece by piece where that is much.

    Parameters
    ----------
    heights : xr.DataArray
        (y, x) with a coordinate system; lazy if it comes from a file.
    geobox : GeoBox
    """
    on_grid = np.full(tuple(geobox.shape), np.nan, np.float32)
    whole = _window(heights, geobox)
    size = int(np.prod([part.stop - part.start for part in whole]))
    limits.ELEVATIONS.check(size, "dem")
    rows = max(1, int(on_grid.shape[0] * min(1.0, _PIECE / max(size, 1))))
    for start in range(0, on_grid.shape[0] if size else 0, rows):
        piece = geobox[start : min(start + rows, on_grid.shape[0]), :]
        part = heights[_window(heights, piece)]
        if part.size:
            placed = part.astype(np.float32).odc.reproject(piece, resampling="bilinear", dst_nodata=np.nan)
            on_grid[start : start + rows] = placed.values
    return on_grid


def _window(heights: xr.DataArray, geobox: GeoBox) -> tuple[slice, slice]:
    """The pixels of a raster that a grid needs, with those that bilinear resampling mixes in."""
    seen = compute_reproject_roi(heights.odc.geobox, geobox)
    margin = 4 + 2 * int(np.ceil(max(seen.scale, 1.0)))
    rows, columns = (
        slice(max(0, part.start - margin), min(length, part.stop + margin)) if part.stop > part.start else slice(0, 0)
        for part, length in zip(seen.roi_src, heights.shape, strict=True)
    )
    return rows, columns
