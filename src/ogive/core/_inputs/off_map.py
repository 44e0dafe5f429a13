"""Points that lie off a map, and the usual slips that put them there."""

from collections.abc import Iterator

import numpy as np
import pyproj
from numpy.typing import ArrayLike, NDArray
from odc.geo.geobox import GeoBox

from .._affine import placed
from .._crs import get_transformer

Float = NDArray[np.float64]
_NEAR = 50_000
"""A point this near to the map is no slip [m]: in the Caucasus, swapping longitude and latitude moves it little."""
_FALSE_NORTHING = 10_000_000
"""What southern UTM zones add to the northing [m]."""


def on_map(geobox: GeoBox, x: ArrayLike, y: ArrayLike) -> NDArray[np.bool_]:
    """Tell which points lie in a cell of the grid; none that is not finite does."""
    x, y = (np.where(np.isfinite(a), a, np.nan) for a in (np.asarray(x, np.float64), np.asarray(y, np.float64)))
    column, row = placed(~geobox.affine, x, y)
    return np.asarray((row >= 0) & (row < geobox.shape.y) & (column >= 0) & (column < geobox.shape.x))


def find_slip(geobox: GeoBox, x: ArrayLike, y: ArrayLike) -> str:
    """Name the slip whose correction puts one of these points, all off the map, on it; "" if there is none.

    Examples
    --------
    >>> box = GeoBox.from_bbox((600_000, 5_100_000, 610_000, 5_110_000), "EPSG:32632", resolution=100)
    >>> find_slip(box, [5_105_000], [605_000]), find_slip(box, [620_000], [5_105_000])
    ('x and y seem to be swapped', '')
    """
    x, y = np.asarray(x, np.float64), np.asarray(y, np.float64)
    left, bottom, right, top = geobox.boundingbox.buffered(_NEAR).bbox
    far = (x < left) | (x > right) | (y < bottom) | (y > top)
    readings = _readings(pyproj.CRS(str(geobox.crs)), x[far], y[far])
    return next((slip for slip, points in readings if on_map(geobox, *points).any()), "")


def advise(geobox: GeoBox, x: ArrayLike, y: ArrayLike) -> str:
    """Say how to put points on the map: their slip if there is one, its coordinate system and its bounds."""
    box = tuple(round(float(v), 1) for v in geobox.boundingbox.bbox)
    slip = find_slip(geobox, x, y)
    return f"{slip}{'; ' if slip else ''}use {geobox.crs} coordinates inside left, bottom, right, top = {box}"


def _readings(crs: pyproj.CRS, x: Float, y: Float) -> Iterator[tuple[str, tuple[Float, Float]]]:
    """Each slip, and where the points would lie without it."""
    yield "x and y seem to be swapped", (y, x)
    if crs.utm_zone:
        south = "northings seem to be those of a southern UTM zone, and the map has negative ones, as Landsat does"
        yield f"{south}: subtract {_FALSE_NORTHING:,} m", (x, y - _FALSE_NORTHING)
        north = "northings seem to be negative as on Landsat maps, and the map has a southern UTM zone"
        yield f"{north}: add {_FALSE_NORTHING:,} m", (x, y + _FALSE_NORTHING)
    yield "x and y seem to be kilometres", (x * 1000, y * 1000)
    project = get_transformer(4326, crs).transform
    yield "x and y seem to be longitude and latitude in degrees", project(x, y)
    yield "x and y seem to be latitude and longitude in degrees", project(y, x)
    lon, lat = get_transformer(crs, 4326).transform(x, y)
    yield "longitude and latitude seem to be swapped", project(lat, lon)
    yield "the longitude seems to have the wrong sign: west is negative", project(-lon, lat)
    yield "the latitude seems to have the wrong sign: south is negative", project(lon, -lat)
