"""The glacier beneath a point."""

import math
from collections.abc import Sequence
from numbers import Real
from typing import Any

import geopandas as gpd
import shapely

from ..._advice import advise
from ...errors import Quoted, SearchError
from ..gazetteer import whereabouts
from .files import wrap_gdal_errors
from .glaciers import Glacier, describe_glaciers, join_repeats, list_glaciers, name_origin, open_layers
from .inventory import advise_fetch
from .known import KM_PER_DEGREE, encloses, guess_region, measure_distances
from .labels import COMPLEX
from .systems import check_degrees

SQUARE_SIDE_KM = 10.0
"""The side of the square that stands for a typed point."""
_MAX_OFFERED_KM = 2.0
"""A glacier within this distance of a point on no ice is offered."""


def is_point(source: Any) -> bool:
    """Test whether a source is a pair of numbers.

    Examples
    --------
    >>> is_point((8.03, 46.5)), is_point("86"), is_point([(8, 46), (9, 47)])
    (True, False, False)
    """
    is_pair = isinstance(source, Sequence) and len(source) == 2
    return is_pair and all(isinstance(number, Real) and math.isfinite(number) for number in source)


def square_around(lon: float, lat: float) -> tuple[float, float, float, float]:
    """Return west, south, east and north of the square around a point [degrees]."""
    check_degrees((lon, lat, lon, lat), "point")
    half_height = SQUARE_SIDE_KM / 2 / KM_PER_DEGREE
    half_width = min(180.0, half_height / max(math.cos(math.radians(lat)), 1e-3))
    return lon - half_width, lat - half_height, lon + half_width, lat + half_height


def find_glacier_at(lonlat: Sequence[float], outlines: Any = None) -> Glacier:
    """Return the glacier beneath a point, or the one around the nunatak on which the point lies.

    Raises
    ------
    SearchError
        There is none, or outlines with different ids overlap there.
    """
    lon, lat = map(float, lonlat)
    check_degrees((lon, lat, lon, lat), "point")
    point = shapely.Point(lon - 360 if lon > 180 else lon, lat)
    nearby: list[Glacier] = []
    with wrap_gdal_errors("outlines", SearchError):
        for layer in open_layers(outlines):
            if rows := layer.find_near(point, _MAX_OFFERED_KM):
                nearby += list_glaciers(layer.read(rows))
    nearby = [glacier for glacier in nearby if not glacier.id.startswith(COMPLEX)] or nearby
    beneath = [glacier for glacier in nearby if glacier.outline.intersects(point)]
    if not beneath:
        shapes = gpd.GeoSeries([glacier.outline for glacier in nearby])
        beneath = [glacier for glacier, is_around in zip(nearby, encloses(shapes, point), strict=True) if is_around]
    ids = {glacier.id for glacier in beneath} - {""}
    # An outline without an id beside one of an inventory is a drawing of the same ice.
    glaciers = join_repeats([glacier for glacier in nearby if glacier.id in ids] or beneath)
    glaciers = [glacier for glacier in glaciers if glacier.id.startswith("RGI2000")] or glaciers
    if not glaciers:
        raise _explain_absence(point, outlines, join_repeats(nearby))
    if len(glaciers) > 1:
        fix = (
            f"give the id of the one that you mean, such as {glaciers[0].id}" if ids else "give a file with one outline"
        )
        value = Quoted(describe_glaciers(glaciers))
        raise SearchError(f"aoi {(lon, lat)}", rule="lies in several outlines", value=value, fix=fix)
    return glaciers[0]


def _explain_absence(point: shapely.Point, outlines: Any, nearby: list[Glacier]) -> SearchError:
    """Make the error for a point on no glacier, with the nearest glacier and a box."""
    origin = name_origin(outlines)
    reason = f"on no glacier of {origin}" if origin else "and there are no glacier outlines on this machine"
    value = None
    if nearby:
        distances_km = measure_distances([glacier.outline for glacier in nearby], point)
        nearest = nearby[distances_km.argmin()]
        value = Quoted(f"{nearest}, {distances_km.min():.2f} km away")
        fix = "move the point onto the ice" + (f", or give the id {nearest.id}" if nearest.id else "")
    elif outlines is None:
        fix = "for the glacier beneath it, " + advise(advise_fetch(region=guess_region(point)), "pass {outlines=}")
    else:
        fix = "move the point onto the ice"
    square = tuple(round(degrees, 3) for degrees in square_around(point.x, point.y))
    box_fix = f"; or give (west, south, east, north), longitude first; {square} is {SQUARE_SIDE_KM:g} km wide around it"
    rule = f"is a point {whereabouts(point)}, {reason}"
    return SearchError(f"aoi {(point.x, point.y)}", rule=rule, value=value, fix=fix + box_fix)
