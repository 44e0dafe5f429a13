"""The grid of a region's mosaic: a map that suits the range, and cells on multiples of their size."""

import math

import numpy as np
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox

from ...core import ground
from ...core._advice import advise
from ...core._crs import get_transformer
from ...errors import GridError
from ...products.regional.layout import RIM_M
from ...products.regional.outlines import Outlines, to_degrees, to_geocentric

_MAX_UTM_DISTANCE_M = 500_000.0
"""UTM serves up to this distance from its meridian, where it stretches by 0.3 %."""
_MAX_RADIUS_M = 4_000_000.0
"""Farther from its centre, a stereographic map stretches by more than a tenth. The Andes just fit."""
_MAX_CELLS = 200_000
"""Along a side of the mosaic."""
_MAX_STRETCH = 3.0


def choose_crs(outlines: Outlines) -> str:
    """Choose UTM where the range fits around one meridian, the usual maps near the poles, else a stereographic one.

    Raises
    ------
    GridError
        The outlines span more than one map can show.
    """
    lon, lat, radius = (outlines.table[name].to_numpy() for name in ("lon", "lat", "radius"))
    points = to_geocentric(lon, lat)
    middle_lon, middle_lat = map(float, to_degrees((points.min(0) + points.max(0)) / 2))
    reach = float((np.linalg.norm(points - to_geocentric(middle_lon, middle_lat), axis=1) + radius).max())
    if reach > _MAX_RADIUS_M:
        rule = f"must lie within {_MAX_RADIUS_M / 1000:.0f} km of their centre, for one mosaic"
        fix = "make a run for each range, such as each region of the RGI"
        raise GridError("region.outlines", rule=rule, value=f"{reach / 1000:.0f} km", fix=fix)
    if middle_lat < -60:
        return "EPSG:3031"
    zone = int((middle_lon + 180) // 6) % 60 + 1
    turn = np.radians(lon - (6 * zone - 183))
    distance = np.abs(np.sin(turn)) * np.hypot(*points.T[:2]) + radius
    if (distance <= _MAX_UTM_DISTANCE_M).all() and (np.cos(turn) > 0).all() and lat.max() < 84:
        return f"EPSG:{(32600 if middle_lat >= 0 else 32700) + zone}"
    if lat.min() > 58:
        return "EPSG:3413"
    return f"+proj=stere +lat_0={round(middle_lat)} +lon_0={round(middle_lon)} +datum=WGS84 +units=m +type=crs"


def check_resolution(resolution: float, pixel: float, outlines: Outlines) -> None:
    """Refuse cells [m] that are finer than the images, or wider than all glaciers: such as kilometres or degrees.

    Raises
    ------
    GridError
    """
    widest = 2 * float(outlines.table["radius"].max())
    if not float(f"{pixel:.2g}") <= resolution <= widest:
        rule = f"must be in metres, between a pixel ({pixel:.2g} m) and the largest glacier ({widest:.0f} m)"
        raise GridError("region.resolution", rule=rule, value=f"{resolution:g}", fix="leave it out")


def choose_grid(outlines: Outlines, crs: str | None, resolution: float) -> GeoBox:
    """Return the grid that holds all outlines and their rim; `resolution` is in metres of the map.

    Raises
    ------
    GridError
        The map cannot show the outlines, or the grid would be too large.
    """
    crs = crs or choose_crs(outlines)
    unit, transformer, corners = ground.map_unit(crs), get_transformer(4326, crs), []
    for positions in outlines.batches():
        x, y = transformer.transform(*shapely.get_coordinates(outlines.in_degrees(positions)).T)
        corners += [(x.min(), y.min()), (x.max(), y.max())]
    fix = advise("leave {region.crs} out", "choose a map of this part of the Earth")
    if not np.isfinite(corners).all():
        raise GridError("region.crs", rule="must be able to show all outlines", value=crs, fix=fix)
    size, rim = resolution / unit, RIM_M / unit
    left, bottom = (math.floor((value - rim) / size) for value in np.min(corners, 0))
    right, top = (math.ceil((value + rim) / size) for value in np.max(corners, 0))
    if max(right - left, top - bottom) > _MAX_CELLS:
        rule, value = f"must give at most {_MAX_CELLS} cells along a side", f"{top - bottom} x {right - left}"
        raise GridError("region.resolution", rule=rule, value=value, fix=advise("choose larger cells [m]", fix))
    grid = GeoBox((max(2, top - bottom), max(2, right - left)), Affine(size, 0, left * size, 0, -size, top * size), crs)
    if not 1 / _MAX_STRETCH < ground.pixel_size(grid) / resolution < _MAX_STRETCH:
        value = f"a cell of {resolution:g} m is {ground.pixel_size(grid):.3g} m on the ground"
        raise GridError("region.crs", rule="must be roughly true to scale on the outlines", value=value, fix=fix)
    return grid
