"""The coordinate system of coordinates that name none: degrees or those of the map, and never a guess between them."""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyproj
import shapely
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import ground
from ...core._crs import get_transformer
from ...errors import OgiveError, SearchError
from ..gazetteer import if_swapped

Box = tuple[float, float, float, float]
CRS_FIX = advise(
    "assign one to a file with `ogr2ogr -a_srs EPSG:... NEW OLD`", "to a table with {table.set_crs('EPSG:...')}"
)
"""The fix for vector data without a coordinate system."""
AMBIGUITY_FIX = "use a vector file or a GeoSeries with a coordinate system, or a table with the columns lon and lat"
_POINTS_PER_SIDE = 33
"""Points along a side of a grid that are transformed to another coordinate system."""


def choose_crs(shapes: Any, what: str, geobox: GeoBox | None, crs: Any, error_class: type[OgiveError]) -> Any:
    """Return the coordinate system of an array of geometries with bare coordinates.

    It is `crs`, or without one that of the map, if they touch the grid in it or exceed 360; else they are degrees.

    Raises
    ------
    OgiveError
        There is no `crs`, and they touch the grid in both systems, as on a map that holds a pole.
    """
    if geobox is None:
        return crs or 4326
    system = crs or str(geobox.crs)
    if exceeds_degrees(shapes) or ground.is_picture_grid(geobox) or (crs and crs.is_geographic):
        return system
    if not touches_grid(shapes, system, geobox):
        return 4326
    if crs is None and ground.is_map(geobox) and touches_grid(shapes, 4326, geobox):
        raise error_class(
            what,
            rule="lies on the grid both as longitude and latitude and as coordinates of the map",
            value=tuple(shapely.get_coordinates(shapes)[0].tolist()),
            fix=AMBIGUITY_FIX,
        )
    return system


def exceeds_degrees(shapes: Any) -> bool:
    """Test whether geometries have a coordinate that is too large for an angle."""
    return bool((np.abs(shapely.bounds(shapes)) > 360).any())


def touches_grid(shapes: Any, crs: Any, geobox: GeoBox) -> bool:
    """Test whether any of an array of geometries touches a grid, if their coordinates are those of `crs`."""
    to_map = get_transformer(crs, str(geobox.crs))
    on_map = shapely.transform(shapes, lambda xy: np.transpose(to_map.transform(*xy.T.tolist())))
    is_finite = np.isfinite(shapely.bounds(on_map)).all(axis=1)
    return bool(shapely.intersects(shapely.box(*geobox.boundingbox), on_map[is_finite]).any())


def check_degrees(bounds: Sequence[float], what: str, error_class: type[OgiveError] = SearchError) -> None:
    """Refuse bounds that cannot be longitudes and latitudes."""
    west, south, east, north = bounds
    if max(map(abs, bounds)) > 360.0:
        raise error_class(
            what,
            rule="must be in degrees; these look like metres of a map projection",
            value=tuple(bounds),
            fix="pass a GeoDataFrame or GeoSeries with its crs, it is reprojected",
        )
    if max(abs(south), abs(north)) > 90.0:
        corners = shapely.MultiPoint([(west, south), (east, north)])
        swapped = if_swapped(corners) if corners.is_valid else ""
        raise error_class(
            what,
            rule="latitude must be within -90..90",
            value=tuple(bounds),
            fix="longitude comes first: (west, south, east, north)" + (f"; {swapped}" if swapped else ""),
        )


def bounds_in_crs(geobox: GeoBox, margin: float, crs: Any) -> Box | None:
    """Return a box in `crs` that contains a grid and a margin [units of the grid]; None if it is unbounded.

    Examples
    --------
    >>> from affine import Affine
    >>> grid = GeoBox((100, 100), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> [round(degrees, 2) for degrees in bounds_in_crs(grid, 0.0, 4326)]
    [10.27, 45.14, 10.29, 45.15]
    """
    left, bottom, right, top = geobox.boundingbox
    x, y = np.meshgrid(
        np.linspace(left - margin, right + margin, _POINTS_PER_SIDE),
        np.linspace(bottom - margin, top + margin, _POINTS_PER_SIDE),
    )
    projected = get_transformer(str(geobox.crs), crs).transform(x, y)
    if not np.isfinite(projected).all():
        return None
    # Between two points an edge may bend outwards, and a pole may lie there.
    (west, east), (south, north) = ((float(side.min()), float(side.max())) for side in projected)
    bend = 2 / _POINTS_PER_SIDE * max(east - west, north - south)
    return west - bend, south - bend, east + bend, north + bend


def exceeds_180(bounds: Any, crs: Any) -> bool:
    """Check whether longitudes exceed 180 degrees, so that a location may have two."""
    return bool(pyproj.CRS.from_user_input(crs).is_geographic and bounds is not None and np.abs(bounds).max() > 180)


def metres_per_unit(crs: pyproj.CRS | None) -> float:
    """Return roughly the metres in one unit of a coordinate system; for degrees, those of latitude."""
    return 1.0 if crs is None else 111_000.0 if crs.is_geographic else float(crs.axis_info[0].unit_conversion_factor)
