"""Places in whatever form a user has them -> named points, lines and valid polygons on the map of a grid.

`read_frame` adds raster masks to the forms of `scenes._places`, which reads all others. The other functions shape its
features for their callers.
"""

import logging
from collections.abc import Mapping, Sequence
from os import PathLike
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import ground
from ..core._crs import get_transformer
from ..core._inputs.off_map import is_on_grid
from ..errors import MaskError, ParameterError, join_names
from ..scenes._antimeridian import project_to_lonlat
from ..scenes._places.features import is_name, read_features
from ..scenes._places.files import LINES, POINTS, POLYGONS, Dimensions
from ..scenes._places.systems import AMBIGUITY_FIX, CRS_FIX, check_degrees, choose_crs
from ..scenes._places.tables import START
from ._clip import select_near
from ._mask_images import is_raster, trace_mask

log = logging.getLogger("ogive")

NAME_COLUMNS = ("rgi_id", "rgiid", "name", "glac_id", "glimsid", "glac_name", "id")
"""Columns that name a place, in any case; the first that names every place differently is taken."""
NO_GEOMETRY = "no geometry"
REPAIRED = "geometry repaired"
OUTSIDE = "outside the grid"
_ONE_LINE = "must be one line with a length above 0"

_PARALLEL_COSINE = 0.5
_MAX_GAP_RATIO = 3.0
"""Parts run side by side if their far ends are at most so many times as far apart as their near ends."""


class Line(NamedTuple):
    """A line on the map, and the distance of its start [m]."""

    curve: shapely.LineString
    start_m: float


def read_frame(source: Any, what: str, geobox: GeoBox | None, **options: Any) -> gpd.GeoDataFrame:
    """Read a raster mask or any source of `read_features`, whose options apply, in its own coordinate system."""
    if is_raster(source) and geobox is not None:
        polygons = trace_mask(source, geobox, None, options.get("margin", 0.0))
        return gpd.GeoDataFrame(geometry=[shapely.MultiPolygon(list(polygons))], crs=polygons.crs)
    try:
        return read_features(source, what, geobox, **options)
    except MaskError as error:  # the functions for masks, areas and gates take `crs`
        if error.fix == CRS_FIX:
            fix = advise("give {crs=}, for example {crs='EPSG:32607'}", CRS_FIX)
            raise MaskError(what, rule="has no coordinate system", fix=fix) from None
        if error.fix == AMBIGUITY_FIX:
            error.reword(fix=advise("give {crs='EPSG:4326'} for degrees", AMBIGUITY_FIX))
        raise


def read_places(
    places: Any, geobox: GeoBox | None = None, *, names: str | None = None, crs: Any = None
) -> gpd.GeoDataFrame:
    """Return polygons and lines with their names, one row for each feature, in their order.

    Parameters
    ----------
    places
        A vector file, GeoDataFrame or GeoSeries; a geometry or GeoJSON; an RGI id; a box (west, south, east, north);
        a mask; a list of (x, y); a table of vertices, such as that of `flowline`, or its CSV file; or a mapping of
        names to any of these. Lines that form a ring are a polygon, unless each has its own name. A line in parts has
        the direction of its first part. Of a file the layers of polygons are read, or else those of lines;
        ``project.gpkg|layername=gates`` names one.
    geobox : GeoBox, optional
        The places are projected to its map. Without it they are only read and checked.
    names : str, optional
        Column with the names. Default: one of `NAME_COLUMNS`, else a named index, else 1, 2, ...
    crs : optional
        Coordinate system of places that do not name their own. By default bare coordinates are those of the map where
        they touch the grid or exceed 360, and else longitude and latitude. Those that fit both ways are refused.

    Returns
    -------
    GeoDataFrame
        `name`; `note`, which says where a geometry is missing, was repaired or cannot be projected; `geometry`.

    Raises
    ------
    MaskError
        The places cannot be read, have no coordinate system, or hold no polygon or line.
    ParameterError
        `names` is no column, or `crs` is no coordinate system.

    Notes
    -----
    Several layers of one type are merged, with a warning. A table needs `x` and `y`, or `lon` and `lat`; a column `crs`
    or `epsg` names its system, and rows that share a `name` form one line. GeoJSON in metres is in `crs`, or else in
    the system of the map. A gate that is listed twice under one name counts once. In outlines of GLIMS, rock islands
    become holes; debris, lakes and basins are left out, and surveys of all dates are kept.

    Examples
    --------
    >>> places = read_places({"tongue": (8.0, 46.4, 8.1, 46.5), "gate": [(8.0, 46.45), (8.1, 46.45)]})
    >>> places["name"].tolist(), places.geom_type.tolist()
    (['tongue', 'gate'], ['Polygon', 'LineString'])
    """
    return read_shapes(places, geobox, POLYGONS, names=names, crs=crs)


def read_shapes(
    places: Any, geobox: GeoBox | None, prefer: Dimensions, *, names: str | None, crs: Any
) -> gpd.GeoDataFrame:
    """Read places as `read_places` does, from the layers with the preferred type of geometry."""
    if not _is_named(places):
        return _read_rows(places, str(places) if is_name(places) else "places", geobox, prefer, names, crs)
    if not places:
        raise MaskError("places", rule="must hold at least one", fix="pass {'name': geometry}")
    frames: list[gpd.GeoDataFrame] = []
    for name, place in places.items():
        frame = _read_rows(place, f"place {str(name)!r}", geobox, prefer, names, crs)
        frame["name"] = str(name) if len(frame) == 1 else f"{name}: " + frame["name"]
        frames.append(frame.to_crs(frames[0].crs) if frames else frame)
    return gpd.GeoDataFrame(pd.concat(frames, ignore_index=True))


def read_polygons(source: Any, what: str, geobox: GeoBox, *, margin: float, crs: Any = None) -> list[Any]:
    """Return the single polygons that may lie within a margin of a grid [its units]; closed lines are polygons.

    Raises
    ------
    MaskError
        The source cannot be read, or has a point or an open line there.
    """
    if _is_named(source):
        source = read_places(source, geobox, crs=crs)
    shapes = read_frame(source, what, geobox, crs=crs, margin=margin).geometry
    if shapes.crs.is_geographic and (shapes.bounds[["miny", "maxy"]].abs() > 90).any(axis=None):
        check_degrees(shapes.total_bounds.tolist(), what, MaskError)
    if not ground.is_map(geobox) and geobox.boundingbox.left >= -180 and geobox.boundingbox.right <= 180:
        shapes = project_to_lonlat(shapes)  # cut at 180 degrees, as the grid is
    parts = _parts(select_near(shapes, geobox, margin).to_crs(str(geobox.crs)).to_numpy())
    if wrong := sorted({part.geom_type for part in parts} - {"Polygon"}):
        raise MaskError(what, rule="must hold polygons or closed lines", value=", ".join(wrong), fix="close the lines")
    return parts


def name_places(places: Any, geobox: GeoBox, *, prefer: Dimensions = POINTS) -> dict[str, Any]:
    """Split places into single ones by name; geometries of a file or table are projected to the map.

    Raises
    ------
    ParameterError
        The file cannot be read, or has no coordinate system.
    """
    if _is_named(places):
        return dict(places)
    if _has_features(places):
        what = str(places) if is_name(places) else "points"
        frame = read_frame(places, what, geobox, prefer=prefer, error_class=ParameterError)
        # A table of values through time repeats each point.
        rows = dict.fromkeys(zip(_names(frame, what, None), frame.to_crs(str(geobox.crs)).geometry, strict=True))
        is_unique = len({name for name, _ in rows}) == len(rows)
        return {name if is_unique else f"{name} ({k})": shape for k, (name, shape) in enumerate(rows, 1)}
    if isinstance(places, list | tuple | np.ndarray) and np.iterable(places) and not any(map(np.isscalar, places)):
        return {str(k): place for k, place in enumerate(places, 1)}
    return {"1": places}


def as_point(place: Any, geobox: GeoBox, *, crs: Any = None) -> tuple[float, float] | None:
    """Return the map coordinates of a point, which may be in degrees or in `crs`; None for anything else.

    Raises
    ------
    ParameterError
        It lies on the grid both in degrees and in coordinates of the map.
    """
    if isinstance(place, gpd.GeoDataFrame | gpd.GeoSeries) and len(place) == 1:
        place, crs = place.geometry.iloc[0], place.crs or crs
    if isinstance(place, shapely.Geometry):
        place = shapely.get_coordinates(place).ravel()
    try:
        x, y = (float(number) for number in (() if isinstance(place, str) else place))
    except (TypeError, ValueError):
        return None
    system = crs or choose_crs(np.array([shapely.Point(x, y)]), "point", geobox, None, ParameterError)
    if system == str(geobox.crs):
        return x, y
    east, north = get_transformer(system, str(geobox.crs)).transform(x, y)
    # Bare coordinates off the grid stay as they were typed, for the caller's error.
    return (float(east), float(north)) if crs or is_on_grid(geobox, east, north) else (x, y)


def name_points(points: Any, geobox: GeoBox) -> dict[str, tuple[float, float]]:
    """Return the map coordinates of points by name.

    Raises
    ------
    ParameterError
        One of them is no point.
    """
    named = {}
    crs = str(geobox.crs) if _has_features(points) else None
    for name, place in name_places(points, geobox).items():
        if (point := as_point(place, geobox, crs=crs)) is None:
            fix = "pass {'name': (x, y)} or a file of points; " + advise("{ogive.areas.mean} takes polygons and lines")
            raise ParameterError(
                f"point {name!r}", rule="must be (x, y) or (longitude, latitude)", value=place, fix=fix
            )
        named[name] = point
    return named


def read_point(x: Any, y: Any, geobox: GeoBox) -> tuple[float, float]:
    """Return the map coordinates of one point: two numbers, or with `y` None any form of `name_points`.

    Raises
    ------
    ParameterError
        It is not one point.

    Examples
    --------
    >>> box = GeoBox.from_bbox((499_000, 0, 501_000, 1000), "EPSG:32632", resolution=100)
    >>> [round(metres) for metres in read_point(9.0, 0.001, box)], read_point((500_100, 10), None, box)
    ([500000, 111], (500100.0, 10.0))
    """
    places = list(name_places(x, geobox).values()) if y is None else [(x, y)]
    crs = str(geobox.crs) if _has_features(x) else None
    if len(places) != 1 or (point := as_point(places[0], geobox, crs=crs)) is None:
        value = f"{len(places)} places" if len(places) != 1 else repr(places[0])
        fix = "give two numbers, a pair, a Point, or a table with one point"
        raise ParameterError("x, y", rule="must be one point, on the map or in degrees", value=value, fix=fix)
    return point


def read_line(line: Any, geobox: GeoBox) -> Line:
    """Return one line on the map, and the distance of its start [m], which only a table of `flowline` sets.

    Raises
    ------
    ParameterError
        It is not one line.
    """
    # Not `read_places`, which makes a polygon of a closed line and may change its start and direction.
    what = f"line {line}" if is_name(line) else "line"
    frame = read_frame(line, what, geobox, prefer=LINES, error_class=ParameterError)
    shapes = shapely.force_2d(frame.to_crs(str(geobox.crs)).geometry.dropna().to_numpy())
    dimensions = shapely.get_dimensions(shapes)
    parts = shapely.get_parts(shapes[dimensions == 1] if 1 in dimensions else shapely.boundary(shapes[dimensions == 2]))
    parts = parts[np.isfinite(shapely.length(parts)) & (shapely.length(parts) > 0)]
    if len(parts) > 1:
        parts = np.array(_align_parts(list(parts))) if len(shapes) == 1 else parts
        parts = shapely.get_parts(shapely.line_merge(shapely.multilinestrings(parts), directed=True))
    if len(parts) != 1:
        fix = "select one row, as in lines.iloc[[0]]" if len(parts) else "give two or more different points"
        raise ParameterError("line", rule=_ONE_LINE, value=f"{len(parts)} lines", fix=fix)
    return Line(parts[0], float(frame[START].fillna(0).iloc[0]) if START in frame else 0.0)


def _is_named(places: Any) -> bool:
    """Test for a mapping of names to places, which GeoJSON is not."""
    return isinstance(places, Mapping) and not isinstance(places.get("type"), str)


def _has_features(places: Any) -> bool:
    return isinstance(places, str | PathLike | Mapping | pd.DataFrame | gpd.GeoSeries) and not _is_named(places)


def _read_rows(
    source: Any, what: str, geobox: GeoBox | None, prefer: Dimensions, names: str | None, crs: Any
) -> gpd.GeoDataFrame:
    """Read the rows of one source."""
    frame = read_frame(source, what, geobox, prefer=prefer, crs=crs, names=names, keep_named=True)
    shapes = shapely.force_2d(frame.geometry.to_numpy())
    if not (shapely.get_dimensions(shapes[~shapely.is_empty(shapes)]) > 0).any():
        kinds = join_names(sorted(set(frame.geom_type.dropna()))) or "nothing"
        fix = "draw an outline or a line; " + advise("{ogive.export.to_points} gives the values at points")
        raise MaskError(what, rule="must hold a polygon or a line", value=kinds, fix=fix)
    target = frame.crs if geobox is None else str(geobox.crs)
    shapes, notes = _repair_shapes(gpd.GeoSeries(shapes, crs=frame.crs).to_crs(target).to_numpy())
    return gpd.GeoDataFrame({"name": _names(frame, what, names), "note": notes}, geometry=shapes, crs=target)


def name_rows(frame: gpd.GeoDataFrame) -> list[str]:
    """Name some rows of a table as `read_places` would name them in the whole, whose rows the index counts."""
    return _names(frame, "outlines", None, list(frame.index + 1))


def _names(frame: gpd.GeoDataFrame, what: str, column: str | None, numbers: list[int] | None = None) -> list[str]:
    """Return a text for every row; its number where it has none."""
    columns = [c for c in frame.columns if c != frame.geometry.name]
    if column is not None and column not in columns:
        fix = f"choose one of {join_names(list(map(str, columns)))}" if columns else "leave it out"
        raise ParameterError("names", rule=f"must be a column of {what}", value=repr(column), fix=fix)
    candidates = [frame[c] for name in NAME_COLUMNS for c in columns if str(c).lower() == name]
    if frame.index.name is not None or pd.api.types.is_string_dtype(frame.index):
        candidates.append(frame.index.to_series())
    candidates.sort(key=lambda values: not (values.is_unique and values.notna().all()))
    chosen = frame[column] if column is not None else candidates[0] if candidates else [None] * len(frame)
    rows = zip(numbers or range(1, len(frame) + 1), chosen, strict=True)
    return [str(number if pd.isna(name) or name == "" else name) for number, name in rows]


def _repair_shapes(shapes: NDArray[Any]) -> tuple[NDArray[Any], list[str]]:
    """Return each shape as valid polygons or as lines, None where it is neither; and what was wrong with it."""
    shapes, notes = shapes.copy(), [""] * len(shapes)
    polygons = np.isin(shapely.get_type_id(shapes), (3, 6)) & ~shapely.is_empty(shapes)
    finite = np.asarray(np.isfinite(shapely.bounds(shapes)).all(axis=1))
    sound = polygons & finite
    sound[sound] = shapely.is_valid(shapes[sound])
    for k in np.flatnonzero(~sound):
        if shapes[k] is None or shapes[k].is_empty or not finite[k]:
            shapes[k], notes[k] = None, NO_GEOMETRY if shapes[k] is None or shapes[k].is_empty else OUTSIDE
            continue
        parts = _parts(shapes[k])
        areas = [p for p in parts if p.geom_type == "Polygon"]
        lines = [p for p in parts if p.geom_type == "LineString" and p.length > 0]
        if areas:
            valid = [p for p in _parts(shapely.make_valid(areas)) if p.geom_type == "Polygon"]
            shapes[k] = shapely.union_all(valid) if valid else None
            notes[k] = REPAIRED if polygons[k] or not shapely.is_valid(areas).all() else ""
        else:
            lines = _align_parts(lines)
            shapes[k] = None if not lines else lines[0] if len(lines) == 1 else shapely.MultiLineString(lines)
        if shapes[k] is None:
            notes[k] = NO_GEOMETRY
    return shapes, notes


def _parts(shapes: Any) -> list[Any]:
    """Return single geometries, also of collections that hold collections."""
    return [part for part in shapely.get_parts(shapely.get_parts(shapes)) if not part.is_empty]


# --- lines in parts ---------------------------------------------------------------------------------------------------
# One direction for a line in parts, so that the flow across one part does not cancel that across another.


def _align_parts(parts: Sequence[shapely.LineString]) -> list[shapely.LineString]:
    """Give all parts the direction of the first, and drop those that are repeated.

    Each part continues the nearest one, also around a bend or past a nunatak; parts side by side point the same way.

    Examples
    --------
    >>> _align_parts([shapely.LineString([(0, 0), (0, 4)]), shapely.LineString([(0, 9), (0, 5)])])
    [<LINESTRING (0 0, 0 4)>, <LINESTRING (0 5, 0 9)>]
    """
    unique: dict[bytes, shapely.LineString] = {}
    for part in parts:
        unique.setdefault(part.normalize().wkb, part)
    lines = list(unique.values())
    ends = np.array([[complex(*line.coords[end][:2]) for end in (0, -1)] for line in lines])
    distance = np.full(len(lines), np.inf)
    neighbour = np.zeros(len(lines), int)
    is_aligned = np.zeros(len(lines), bool)
    k = 0
    for _ in lines[1:]:
        # Prim's spanning tree: the next part is the one nearest to any that is aligned.
        is_aligned[k] = True
        to_last = np.abs(ends[:, :, None] - ends[k]).min(axis=(1, 2))
        neighbour[to_last < distance] = k
        np.minimum(distance, to_last, out=distance)
        k = int(np.where(is_aligned, np.inf, distance).argmin())

        gaps = np.abs(ends[k, :, None] - ends[neighbour[k]])
        end, other_end = divmod(int(gaps.argmin()), 2)
        turn = np.diff(ends[k])[0] * np.diff(ends[neighbour[k]])[0].conjugate()
        is_parallel = abs(turn.real) > _PARALLEL_COSINE * abs(turn)
        is_beside = is_parallel and 0 < gaps[1 - end, 1 - other_end] <= _MAX_GAP_RATIO * gaps.min()
        if turn.real < 0 if is_beside else end == other_end:
            lines[k], ends[k] = lines[k].reverse(), ends[k, ::-1].copy()
    return lines
