"""The area of interest: any description of an area -> one shapely geometry in longitude and latitude.

A glacier is given by its name, its id or a point on it, and looked up in outlines on disk;
everything else is a box, GeoJSON, a vector file, or an object that already is a geometry.
"""

import logging
import math
import re
from collections.abc import Sequence
from typing import Any

import geopandas as gpd
import shapely
from shapely.geometry.base import BaseGeometry

from .. import limits
from ..core._inputs.untrusted import wrap_parse_errors
from ..errors import SearchError
from ._antimeridian import cut_at_antimeridian, project_to_lonlat
from ._places.features import is_name, parse_box, read_features
from ._places.files import read_vector as read_vector
from ._places.inventory import find_inventory as find_inventory
from ._places.inventory import find_rgi_outline, is_rgi_id
from ._places.known import KM_PER_DEGREE
from ._places.names import choose_glacier, is_glacier_name
from ._places.points import SQUARE_SIDE_KM, is_point, square_around
from ._places.systems import check_degrees

log = logging.getLogger("ogive")

_MAX_EDGE_DEG = 90.0
"""Longer edges of a box are subdivided."""


def resolve_aoi(aoi: Any, outlines: Any = None) -> BaseGeometry:
    """Turn any description of an area into a geometry in EPSG:4326 (longitude, latitude).

    Parameters
    ----------
    aoi : sequence of 4 or 2 floats, str, Path, dict, geometry or GeoDataFrame
        - box (west, south, east, north) [degrees]; west > east crosses 180 degrees, and so does east > 180;
        - name of a glacier, e.g. ``Aletsch`` or ``Mer de Glace``; case, accents and words for glacier do not matter.
          A well-known outlet of an ice sheet or an ice cap, e.g. ``Jakobshavn``, stands for a box;
        - id, e.g. ``RGI60-11.03643`` or ``RGI2000-v7.0-G-11-01706``, or any other that `outlines` hold;
        - (longitude, latitude): the glacier beneath that point;
        - GeoJSON, as dict or text;
        - path of a vector file (GeoJSON, GeoPackage, Shapefile, KML), all its layers of polygons together, or one
          as in ``project.gpkg|layername=area``;
        - shapely geometry, or any object with `__geo_interface__` (longitude, latitude), as it is, also a point;
        - GeoDataFrame or GeoSeries in any coordinate system.
    outlines : path or GeoDataFrame, optional
        Outlines in which glaciers are looked up: a vector file, a folder of them, or a table. Default: those
        of `ogive.fetch_outlines`, and those at the paths in `catalogs/products.yaml`. Nothing is downloaded.

    Returns
    -------
    shapely geometry
        Valid, not empty, two-dimensional, within -180 ... 180 degrees: an area across 180 degrees is cut there.

    Raises
    ------
    SearchError
        The area is malformed, empty, too large to parse, or outside the range of longitude and latitude; or the
        RGI id or its file does not exist; or no glacier or several have the name, in which case they are listed; or
        the point is on no glacier.

    Examples
    --------
    >>> resolve_aoi((10.7, 46.7, 10.9, 46.9)).bounds
    (10.7, 46.7, 10.9, 46.9)
    """
    try:
        with wrap_parse_errors("aoi", SearchError):
            geometry = _to_geometry(aoi, outlines)
            if geometry is None or geometry.is_empty:
                fix = "check the file or the selection that it comes from"
                raise SearchError("aoi", rule="must not be empty", fix=fix)
            check_degrees(geometry.bounds, "aoi")
            geometry_2d = cut_at_antimeridian(shapely.force_2d(geometry))
            return geometry_2d if geometry_2d.is_valid else shapely.make_valid(geometry_2d)
    except OSError as error:
        raise SearchError("aoi", rule="must be a file that can be read", value=error, fix="check the path") from error


def project_area(area: BaseGeometry, crs: Any) -> BaseGeometry:
    """Project an area from longitude and latitude to another coordinate system."""
    reprojected: BaseGeometry = gpd.GeoSeries([area], crs=4326).to_crs(str(crs)).iloc[0]
    return reprojected


def read_aoi(text: str) -> Any:
    """Parse typed text for `resolve_aoi`: two numbers are a point, four a box, anything else a name, id or file.

    A point (longitude, latitude) becomes the square of 10 km around it.

    Examples
    --------
    >>> read_aoi("10.7, 46.7, 10.9, 46.9"), read_aoi(" RGI60-11.03643 ")
    ((10.7, 46.7, 10.9, 46.9), 'RGI60-11.03643')
    >>> [round(degrees, 3) for degrees in read_aoi("8.03 46.5")]
    [7.965, 46.455, 8.095, 46.545]
    >>> read_aoi("7,9; 46,4; 8,1; 46,5")
    (7.9, 46.4, 8.1, 46.5)
    """
    parts = text.split(";") if ";" in text else text.split()
    if len(parts) > 1 and all(re.fullmatch(r"\s*[-+]?\d+,\d+\s*", part) for part in parts):
        if ";" not in text:
            fix = "write 8.05, 46.45"
            raise SearchError("aoi", rule="has commas that may be decimal points", value=text, fix=fix)
        text = text.replace(",", ".")
    try:
        numbers = [float(part) for part in re.split(r"[\s,;]+", text) if part]
    except ValueError:
        return text.strip()
    if not numbers or re.fullmatch(r"[\d_]+", text.strip()):  # some inventories number their glaciers
        return text.strip()
    if len(numbers) != 2:
        return tuple(numbers)
    square = square_around(*numbers)
    log.info("%g, %g is a point: the area is the square of %g km around it", *numbers, SQUARE_SIDE_KM)
    return square


def box_of(area: BaseGeometry) -> tuple[float, float, float, float]:
    """Return west, south, east and north of an area [degrees]; east exceeds 180 if it crosses that meridian.

    Examples
    --------
    >>> box_of(resolve_aoi((179, 66, -179, 67)))
    (179.0, 66.0, 181.0, 67.0)
    """
    west, south, east, north = area.bounds
    eastward = shapely.get_coordinates(area)[:, 0] % 360
    if east - west > 180 > eastward.max() - eastward.min():
        west = float(eastward.min())
        east = float(eastward.max())
    return west, south, east, north


def sides_of(box: Sequence[float]) -> tuple[float, float]:
    """Return the approximate width and height [km] of a box in degrees."""
    west, south, east, north = box
    width = (east - west) * KM_PER_DEGREE * math.cos(math.radians((south + north) / 2))
    return width, (north - south) * KM_PER_DEGREE


def _to_geometry(aoi: Any, outlines: Any) -> BaseGeometry:
    """Convert each supported type of `aoi` to a geometry, without validating it."""
    if isinstance(aoi, BaseGeometry):
        return aoi
    if isinstance(aoi, str):
        limits.AREA_TEXT.check(len(aoi), "aoi")
    elif isinstance(aoi, Sequence) and len(aoi) == 4:
        box = parse_box(aoi, "aoi box", SearchError)
        check_degrees([float(side) for side in aoi], "aoi box")
        # Add vertices, because an edge of more than 180 degrees would be taken the short way around the Earth.
        return cut_at_antimeridian(shapely.segmentize(box, _MAX_EDGE_DEG))
    if is_point(aoi):
        return choose_glacier(aoi, outlines).outline
    if isinstance(aoi, Sequence) and not isinstance(aoi, str):
        rule = "must be a box (west, south, east, north), GeoJSON, a vector file, a geometry or an RGI id"
        fix = "give four numbers in degrees, or the path of a file of outlines"
        raise SearchError("aoi", rule=rule, value=aoi, fix=fix)
    what = f"aoi {str(aoi)!r}" if is_name(aoi) else "aoi"
    if is_rgi_id(aoi):
        aoi, what = find_rgi_outline(str(aoi).strip(), outlines)
    elif is_glacier_name(aoi):
        return choose_glacier(aoi.strip(), outlines).outline
    shapes = read_features(aoi, what, error_class=SearchError).geometry
    shapes = shapes[~(shapes.isna() | shapes.is_empty)]
    if shapes.crs.is_geographic and len(shapes):
        check_degrees(shapes.total_bounds.tolist(), what)
    united: BaseGeometry = project_to_lonlat(shapes).make_valid().union_all()
    return united
