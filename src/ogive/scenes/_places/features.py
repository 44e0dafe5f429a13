"""Points, lines and polygons in any form -> a table of features with a coordinate system."""

import json
import math
import os
import re
from collections.abc import Mapping, Sequence
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from odc.geo.geobox import GeoBox
from shapely.geometry.base import BaseGeometry

from ... import limits
from ...core import ground
from ...core._crs import read_crs
from ...core._inputs.untrusted import parse_error_classes, wrap_parse_errors
from ...errors import MaskError, OgiveError
from .files import JSON_SUFFIXES, POLYGONS, Dimensions, parse_geojson, read_vector, split_layers
from .glims import cut_rock_islands
from .inventory import find_rgi_outline, is_rgi_id
from .rings import close_rings
from .systems import CRS_FIX, bounds_in_crs, choose_crs, touches_grid
from .tables import is_table, read_table
from .thinning import thin_out

_FORMS = "a box (west, south, east, north), a list of (x, y), a geometry, GeoJSON, a table, a vector file or an RGI id"
_MAX_PATH_CHARS = 4096
_BOX_EDGES = 64
"""A box is divided into so many edges, because parallels bend on a map."""


def read_features(
    source: Any,
    what: str,
    geobox: GeoBox | None = None,
    *,
    prefer: Dimensions = POLYGONS,
    crs: Any = None,
    names: str | None = None,
    margin: float | None = None,
    keep_named: bool = False,
    error_class: type[OgiveError] = MaskError,
) -> gpd.GeoDataFrame:
    """Read places as a table in their own coordinate system.

    Parameters
    ----------
    source
        A vector file, GeoDataFrame or GeoSeries; a table of coordinates or its file; GeoJSON; one or several
        geometries; an RGI id; a box; a list of (x, y), which is a line.
    what : str
        The name of the source in errors.
    geobox : GeoBox, optional
        The grid for which they are needed, which decides what bare coordinates mean (`choose_crs`).
    prefer : tuple of int
        Chooses among the layers of a file, and whether the rows of a table are points or vertices. Where
        polygons come first, lines that form rings become polygons.
    crs : optional
        Coordinate system of a source that declares none.
    names : str, optional
        The column of a table of coordinates that names its points or lines.
    margin : float, optional
        Features that are farther from the grid [its units] need not be read.
    keep_named : bool
        As in `close_rings`.
    error_class : type

    Examples
    --------
    >>> read_features((178, -80, -178, -79), "box").total_bounds.tolist()
    [178.0, -80.0, 182.0, -79.0]
    """
    crs = None if crs is None else read_crs(crs)
    from_table = partial(read_table, prefer=prefer, geobox=geobox, crs=crs, names=names)
    is_bare = True
    with wrap_parse_errors(what, error_class):
        if isinstance(source, gpd.GeoDataFrame | gpd.GeoSeries):
            frame = gpd.GeoDataFrame(geometry=source) if isinstance(source, gpd.GeoSeries) else cut_rock_islands(source)
            is_bare = False
        elif isinstance(source, pd.DataFrame):
            frame = from_table(source, what, error_class)
        elif not is_name(source):
            frame = parse_geometries(source, what, geobox, error_class)
        elif is_rgi_id(source):
            glacier = find_rgi_outline(str(source).strip(), None)[0]
            outline = glacier.make_valid().union_all()
            frame = gpd.GeoDataFrame({"name": [str(source)]}, geometry=[outline], crs=glacier.crs)
        elif is_table(file := _find_file(source, what, error_class)):
            frame = from_table(file, what, error_class)
        else:
            near = None if geobox is None or margin is None else partial(bounds_in_crs, geobox, margin)
            frame = read_vector(source, what, error_class, prefer=prefer, near=near, crs=crs)
            if not isinstance(frame, gpd.GeoDataFrame):
                raise error_class(what, rule="must be a vector file", value="no geometry", fix="use GeoPackage")
            # GeoJSON has no standard way to name a map.
            is_bare = frame.crs is None and file.suffix.lower() in JSON_SUFFIXES
            is_bare = is_bare and geobox is not None and touches_grid(frame.geometry.to_numpy(), geobox.crs, geobox)

        if geobox is not None and ground.is_picture_grid(geobox) and (frame.crs is None or frame.crs.is_geographic):
            frame = frame.set_crs(crs or str(geobox.crs), allow_override=True)  # pictures have no degrees
        if frame.crs is None:
            if is_bare:
                crs = choose_crs(frame.geometry.to_numpy(), what, geobox, crs, error_class)
            elif crs is None:
                raise error_class(what, rule="needs a coordinate system", fix=CRS_FIX)
            frame = frame.set_crs(crs)
        if prefer != POLYGONS:
            return frame
        return thin_out(close_rings(frame, keep_named=keep_named), geobox, what, error_class)


def is_name(source: Any) -> bool:
    """Test whether a source is a path or an id, and not the text of GeoJSON or an object."""
    return isinstance(source, PathLike) or (isinstance(source, str) and not source.lstrip().startswith("{"))


def parse_places(text: str) -> Any:
    """Parse typed coordinates into a box or a list of (x, y); return any other text unchanged.

    Examples
    --------
    >>> parse_places("8.0,46.4 8.1,46.5"), parse_places("8.0, 46.4, 8.1, 46.5"), parse_places("rgi.gpkg")
    ([[8.0, 46.4], [8.1, 46.5]], [8.0, 46.4, 8.1, 46.5], 'rgi.gpkg')
    """
    points = re.split(r"[;\s]+", re.sub(r"\s*,\s*", ",", text).strip("; "))
    try:
        numbers = [[float(number) for number in point.split(",")] for point in points]
    except ValueError:
        return text
    return numbers[0] if len(numbers) == 1 else numbers


def parse_box(values: Sequence[Any], what: str, error_class: type[OgiveError]) -> shapely.Polygon:
    """Convert west, south, east and north to a polygon; across 180 degrees, its longitudes continue beyond that."""
    try:
        west, south, east, north = (float(value) for value in values)
    except (TypeError, ValueError) as error:
        raise error_class(what, rule="must be four numbers", value=tuple(values), fix="give degrees") from error
    bounds = (west, south, east, north)
    fix = "give (west, south, east, north)"
    if not all(map(math.isfinite, bounds)):
        raise error_class(what, rule="must be finite", value=bounds, fix=fix)
    if south >= north or west == east:
        raise error_class(what, rule="must have an area, south below north", value=bounds, fix=fix)
    return shapely.box(west, south, east + 360.0 * (west > east), north)


def _find_file(source: str | PathLike[str], what: str, error_class: type[OgiveError]) -> Path:
    if len(str(source)) > _MAX_PATH_CHARS:
        fix = "write four numbers, or save an outline as GeoJSON and give the name of the file"
        raise error_class(what, rule="is neither an RGI id nor the name of a file", fix=fix)
    if not os.path.exists(file := split_layers(source)[0]):  # noqa: PTH110  # no error for a name that is too long
        raise error_class(what, rule="is neither an RGI id nor an existing file", fix="check the path or the id")
    if not os.access(file, os.R_OK):
        raise error_class(what, rule="must be a file that can be read", fix="check your permission")
    return Path(file)


def parse_geometries(source: Any, what: str, geobox: GeoBox | None, error_class: type[OgiveError]) -> gpd.GeoDataFrame:
    """Convert geometries, GeoJSON or numbers."""
    parts = list(source) if isinstance(source, list | tuple) else [source]
    if parts and all(isinstance(part, BaseGeometry) for part in parts):
        return gpd.GeoDataFrame(geometry=parts)
    if isinstance(doc := getattr(source, "__geo_interface__", source), str | Mapping):
        limits.AREA_TEXT.check(len(doc), what)
        try:
            return cut_rock_islands(parse_geojson(json.loads(doc) if isinstance(doc, str) else doc))
        except parse_error_classes() as error:
            raise error_class(what, rule="must be valid GeoJSON", value=error, fix="check it at geojson.io") from error
    try:
        numbers = np.asarray(source, np.float64)
    except (TypeError, ValueError):
        numbers = np.empty(0)
    if numbers.shape == (4,):
        return _read_box(numbers.tolist(), what, geobox, error_class)
    if numbers.ndim == 2 and numbers.shape[1] == 2 and len(numbers) and np.isfinite(numbers).all():
        shape = shapely.LineString(numbers) if len(numbers) > 1 else shapely.Point(numbers[0])
        return gpd.GeoDataFrame(geometry=[shape])
    raise error_class(what, rule=f"must be {_FORMS}", value=repr(source), fix="x or longitude comes first")


def _read_box(sides: list[float], what: str, geobox: GeoBox | None, error_class: type[OgiveError]) -> gpd.GeoDataFrame:
    box = parse_box(sides, what, error_class)
    (west, _, east, _) = sides
    may_be_degrees = (np.abs(sides) <= (360, 90, 360, 90)).all() and not (geobox and ground.is_picture_grid(geobox))
    # Swapped sides are far more likely than a box around most of the Earth.
    if west > east and not (may_be_degrees and 180 <= west - east < 360):
        fix = "swap them; across 180 degrees, write (178, south, -178, north) or (178, south, 182, north)"
        raise error_class(what, rule="must be a box with west before east", value=tuple(sides), fix=fix)
    return gpd.GeoDataFrame(geometry=[box.segmentize(box.length / _BOX_EDGES)], crs=4326 if west > east else None)
