"""The outlines of a region, read in batches and held compactly, so that an inventory of the world fits into memory.

Each outline is indexed by a sphere around it in geocentric coordinates, which has no seam at 180 degrees or the poles.
"""

import hashlib
import logging
from collections.abc import Iterable, Iterator
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from numpy.typing import NDArray
from shapely.geometry.base import BaseGeometry

from ..._advice import advise
from ...core._crs import get_transformer
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._runtime.words import format_count
from ...errors import ParameterError, join_names
from ...scenes._places.files import read_batches, split_layers, wrap_gdal_errors
from ...scenes._places.glims import cut_rock_islands
from ...scenes._places.labels import ID_COLUMNS, find_columns, list_ids
from ...scenes._places.outlines import LAYER, SURVEY_COLUMNS, keep_glaciers, list_outline_layers, subtract_water
from ...scenes._places.rings import check_open_lines, close_rings

log = logging.getLogger("ogive")

Float = NDArray[np.float64]
Indices = NDArray[np.intp]

_WHAT = "region.outlines"
_BATCH_OUTLINES = 10_000
_TOLERANCE_DEG = 5e-5
"""Outlines are simplified by 5 m, a sixteenth of a cell."""
_MAX_EDGE_M, _MAX_EDGE_DEG = 5000.0, 0.05
"""Longer edges are divided, because a straight line of one map is a curve on another."""
_EQUATOR_M = 6_378_137.0
_ECCENTRICITY_SQUARED = 0.006_694_379_990_14
_MAX_NEW_VERTICES = 1_000_000


def to_geocentric(lon: Any, lat: Any) -> Float:
    """Convert longitudes and latitudes to points (n, 3) on the ellipsoid [m].

    Examples
    --------
    >>> to_geocentric([90.0], [0.0]).round().tolist()
    [[0.0, 6378137.0, 0.0]]
    """
    lon = np.radians(lon)
    lat = np.radians(lat)
    normal = _EQUATOR_M / np.sqrt(1 - _ECCENTRICITY_SQUARED * np.sin(lat) ** 2)
    ring = normal * np.cos(lat)
    return np.stack([ring * np.cos(lon), ring * np.sin(lon), normal * (1 - _ECCENTRICITY_SQUARED) * np.sin(lat)], -1)


def to_degrees(points: Float) -> tuple[Float, Float]:
    """Return longitude and latitude of geocentric points (..., 3) near the ellipsoid."""
    x, y, z = np.moveaxis(points, -1, 0)
    return np.degrees(np.arctan2(y, x)), np.degrees(np.arctan2(z, (1 - _ECCENTRICITY_SQUARED) * np.hypot(x, y)))


def enclose(shape: Any, crs: str) -> tuple[Float, float]:
    """Return the geocentric centre and the radius [m] of a sphere around a convex polygon of a map."""
    corners = to_geocentric(*get_transformer(crs, 4326).transform(*shapely.get_coordinates(shape).T))
    centre = to_geocentric(*to_degrees((corners.min(0) + corners.max(0)) / 2))
    return centre, float(np.linalg.norm(corners - centre, axis=1).max())


class Outlines:
    """The glaciers of a region.

    Parameters
    ----------
    source : path or GeoDataFrame
        A vector file, a folder of them, or a table of polygons. Layers and surveys are chosen as for a run.
    id_column : str, optional
        Default: that of the inventory, or `id`; without any, the outlines are numbered from 1.
    year : float, optional
        Of several surveys, the one nearest to this year is kept. By default all are.

    Attributes
    ----------
    table : pd.DataFrame
        `id`, `area_km2`, and `lon`, `lat`, `radius` [m] of a sphere around each outline.
    checksum : str
        Of all shapes of the source, in any order.

    Raises
    ------
    ParameterError
        The source cannot be read, has no coordinate system or no polygon, or its ids are missing or repeated.
    """

    def __init__(self, source: Any, id_column: str | None = None, year: float | None = None) -> None:
        tables = []
        digests = []
        n_skipped = 0
        with wrap_parse_errors(_WHAT, ParameterError):
            for batch in _read_batches(source):
                geometries = _to_polygons_in_degrees(batch)
                is_polygon = ~shapely.is_empty(geometries) & ~shapely.is_missing(geometries)
                n_skipped += int((~is_polygon).sum())
                if is_polygon.any():
                    polygons = batch[is_polygon].reset_index(drop=True)
                    table = _measure(geometries[is_polygon]).assign(id=_read_ids(polygons, id_column))
                    table["geometry"] = _simplify(geometries[is_polygon])
                    tables.append(table.join(polygons[find_columns(polygons.columns, SURVEY_COLUMNS)]))
                    # As the source has them: projecting and simplifying may change with the libraries.
                    stored = shapely.to_wkb(polygons.geometry.to_numpy(), output_dimension=2, byte_order=1)
                    digests += [hashlib.sha256(shape).digest() for shape in stored]
        if not tables:
            rule = "must hold polygons of glaciers"
            raise ParameterError(
                _WHAT, rule=rule, value=format_count(n_skipped, "other feature"), fix="use a file of the RGI"
            )
        if n_skipped:
            log.warning("%s: %d features are no polygons or have no area, and are left out", _WHAT, n_skipped)
        glaciers = _choose_glaciers(pd.concat(tables, ignore_index=True), year)
        self.table = glaciers[["area_km2", "lon", "lat", "radius"]].assign(id=_check_ids(glaciers["id"]))
        self._shapes = shapely.to_wkb(glaciers["geometry"].to_numpy())
        self._centres = to_geocentric(self.table["lon"], self.table["lat"])
        self.checksum = hashlib.sha256(b"".join(sorted(digests))).hexdigest()

    def hash_ice(self) -> str:
        """Return a checksum of the ice that counts: the chosen surveys, without their water."""
        return hashlib.sha256(b"".join(sorted(self._shapes))).hexdigest()

    def remove_water(self, water: BaseGeometry, crs: str) -> None:
        """Cut water on a map out of the outlines, and drop those that are all water. Positions may change."""
        positions = self.find_near(water.envelope, crs)
        before = self.project(positions, crs)
        is_wet = shapely.intersects(water, before)
        positions = positions[is_wet]
        after = subtract_water(before[is_wet], water)
        self.table.loc[positions, "area_km2"] *= shapely.area(after) / shapely.area(before[is_wet])
        self._shapes[positions] = gpd.GeoSeries(after, crs=crs).to_crs(4326).to_wkb().to_numpy()
        is_ice = self.table["area_km2"].to_numpy() > 0
        self.table = self.table[is_ice].reset_index(drop=True)
        self._shapes = self._shapes[is_ice]
        self._centres = self._centres[is_ice]

    def __len__(self) -> int:
        return len(self.table)

    def find_near(self, shape: Any, crs: str, distance: float = 0.0) -> Indices:
        """Return the positions of all outlines that may lie within a distance [m] of a convex polygon."""
        centre, radius = enclose(shape, crs)
        reach = self.table["radius"].to_numpy() + radius + distance
        return np.flatnonzero(np.linalg.norm(self._centres - centre, axis=1) <= reach)

    def in_degrees(self, positions: Indices) -> NDArray[Any]:
        """Return outlines in longitude and latitude, as they were read."""
        return np.asarray(shapely.from_wkb(self._shapes[positions]))

    def project(self, positions: Indices, crs: str) -> NDArray[Any]:
        """Return outlines as valid shapes on a map."""
        transformer = get_transformer(4326, crs)
        shapes = shapely.transform(self.in_degrees(positions), lambda xy: np.stack(transformer.transform(*xy.T), 1))
        return _repair(shapes)

    def batches(self) -> Iterator[Indices]:
        """Yield all positions, as many at a time as may be projected at once."""
        for first in range(0, len(self), _BATCH_OUTLINES):
            yield np.arange(first, min(first + _BATCH_OUTLINES, len(self)))


def _read_batches(source: Any) -> Iterator[gpd.GeoDataFrame]:
    frames: Iterable[gpd.GeoDataFrame]
    if isinstance(source, gpd.GeoDataFrame | gpd.GeoSeries):
        frames = [
            cut_rock_islands(source) if isinstance(source, gpd.GeoDataFrame) else gpd.GeoDataFrame(geometry=source)
        ]
    elif isinstance(source, str | PathLike) and Path(split_layers(source)[0]).exists():
        frames = _read_layers(source)
    else:
        fix = "give the path of a GeoPackage or a Shapefile, or in Python a GeoDataFrame"
        raise ParameterError(_WHAT, rule="must be an existing vector file", value=f"{source!s:.200}", fix=fix)
    for frame in frames:
        if isinstance(frame, gpd.GeoDataFrame):
            frame = close_rings(frame)
            check_open_lines(frame, _WHAT, ParameterError)
        rows = frame.reset_index(drop=frame.index.name is None or frame.index.name in frame)
        yield from (rows.iloc[first : first + _BATCH_OUTLINES] for first in range(0, len(rows), _BATCH_OUTLINES))


def _read_layers(path: Any) -> Iterator[gpd.GeoDataFrame]:
    with wrap_gdal_errors(_WHAT, ParameterError):
        layers = list_outline_layers(path)
    for layer in layers:
        for frame in read_batches(layer, _WHAT, ParameterError, size=_BATCH_OUTLINES):
            yield frame.assign(**{LAYER: layer}) if len(layers) > 1 else frame


def _choose_glaciers(table: pd.DataFrame, year: float | None) -> pd.DataFrame:
    """Keep the outlines that a run would keep, and join the pieces to which an inventory gives one id."""
    shapes = table["geometry"].to_numpy(copy=True)
    crosses_180 = ~_is_plain(shapes)
    shapes[crosses_180] = shapely.transform(shapes[crosses_180], lambda xy: np.c_[xy[:, 0] % 360, xy[:, 1]])
    table = table.loc[keep_glaciers(gpd.GeoDataFrame(table.assign(geometry=shapes)), year).index]
    is_piece = table["id"].duplicated(keep=False) & (table["id"] != "") & (table["id"] == list_ids(table))
    for _, pieces in table[is_piece].groupby("id"):
        whole = np.array([shapely.union_all(_repair(pieces["geometry"].to_numpy()))])
        for column, values in _measure(whole).assign(geometry=whole).items():
            table.loc[pieces.index[:1], str(column)] = values.to_numpy()
    return table[~(is_piece & table["id"].duplicated())].reset_index(drop=True)


def _to_polygons_in_degrees(batch: gpd.GeoDataFrame) -> NDArray[Any]:
    """Return the shapes of a batch in longitude and latitude; None for those that are no polygons."""
    if not isinstance(batch, gpd.GeoDataFrame):
        return np.full(len(batch), None)
    if batch.crs is None:
        fix = "restore the file's .prj, or assign its coordinate system in a GIS"
        raise ParameterError(_WHAT, rule="must name its coordinate system", value="none", fix=fix)
    if not (batch.crs.is_projected or batch.crs.is_geographic):
        fix = "georeference the outlines in a GIS"
        raise ParameterError(_WHAT, rule="must lie on a map of the Earth", value=batch.crs.name, fix=fix)
    shapes = shapely.force_2d(batch.geometry.to_numpy())
    for k in np.flatnonzero(shapely.get_type_id(shapes) == shapely.GeometryType.GEOMETRYCOLLECTION):
        parts = shapely.get_parts(shapely.get_parts(shapes[k]))
        shapes[k] = shapely.MultiPolygon([part for part in parts if isinstance(part, shapely.Polygon)])
    shapes[shapely.get_dimensions(shapes) != 2] = None
    if batch.crs.is_projected:
        shapes = _divide_edges(_repair(shapes), _MAX_EDGE_M / batch.crs.axis_info[0].unit_conversion_factor)
    shapes = np.array(gpd.GeoSeries(shapes, crs=batch.crs).to_crs(4326), object)
    bounds = shapely.bounds(shapes[~shapely.is_missing(shapes) & ~shapely.is_empty(shapes)])
    if not (np.abs(bounds) <= (360, 90, 360, 90)).all():
        rule = "must lie on the Earth"
        fix = "check that the file names the right coordinate system"
        raise ParameterError(_WHAT, rule=rule, value=f"{batch.crs.name}, bounds {batch.total_bounds.round(1)}", fix=fix)
    is_plain = _is_plain(shapes)
    shapes[is_plain] = _divide_edges(_repair(shapes[is_plain]), _MAX_EDGE_DEG)
    return np.asarray(shapes)


def _is_plain(shapes: NDArray[Any]) -> NDArray[np.bool_]:
    """Test which shapes in degrees are the same on a plane: their longitudes cannot jump at 180 degrees."""
    west, _, east, _ = shapely.bounds(shapes).T
    return np.asarray(east - west < 180)


def _repair(shapes: NDArray[Any]) -> NDArray[Any]:
    """Make polygons valid. Parts are united, since `make_valid` alone makes a hole where two of them overlap."""
    shapes = shapes.copy()
    for k in np.flatnonzero(~shapely.is_valid(shapes) & ~shapely.is_missing(shapes)):
        pieces = shapely.get_parts(shapely.get_parts(shapely.make_valid(shapely.get_parts(shapes[k]))))
        polygons = pieces[shapely.get_dimensions(pieces) == 2]
        shapes[k] = shapely.union_all(polygons) if polygons.size else shapely.Polygon()
    return shapes


def _divide_edges(shapes: NDArray[Any], length: float) -> NDArray[Any]:
    """Divide the long edges of valid polygons; one on which no map has room is left for the caller to refuse."""
    perimeters = shapely.length(shapes)
    shapes = shapes.copy()
    is_long = (perimeters > 2 * length) & (perimeters < _MAX_NEW_VERTICES * length)
    shapes[is_long] = shapely.segmentize(shapes[is_long], length)
    return shapes


def _measure(shapes: NDArray[Any]) -> pd.DataFrame:
    """Return the enclosing sphere of each shape, and its area on the plane that touches the Earth there."""
    vertices, owner = shapely.get_coordinates(shapes, return_index=True)
    points = to_geocentric(*vertices.T)
    starts = np.flatnonzero(np.diff(owner, prepend=-1))
    lon, lat = to_degrees((np.minimum.reduceat(points, starts) + np.maximum.reduceat(points, starts)) / 2)
    offsets = points - to_geocentric(lon, lat)[owner]
    (sin_lon, cos_lon), (sin_lat, cos_lat) = ((np.sin(a)[owner], np.cos(a)[owner]) for a in np.radians([lon, lat]))
    east = offsets[:, 1] * cos_lon - offsets[:, 0] * sin_lon
    north = offsets[:, 2] * cos_lat - (offsets[:, 0] * cos_lon + offsets[:, 1] * sin_lon) * sin_lat
    area = shapely.area(shapely.set_coordinates(shapes.copy(), np.stack([east, north], 1)))
    radius = np.maximum.reduceat(np.linalg.norm(offsets, axis=1), starts)
    return pd.DataFrame({"area_km2": area / 1e6, "lon": lon, "lat": lat, "radius": radius})


def _simplify(shapes: NDArray[Any]) -> NDArray[Any]:
    """Drop vertices that no cell would notice. Shapes whose longitudes jump at 180 degrees stay as they are."""
    plain = _is_plain(shapes)
    simple = shapes.copy()
    simple[plain] = shapely.simplify(shapes[plain], _TOLERANCE_DEG, preserve_topology=False)
    simple[plain] = _divide_edges(simple[plain], _MAX_EDGE_DEG)
    return np.where(shapely.is_empty(simple), shapes, simple)


def _read_ids(batch: gpd.GeoDataFrame, column: str | None) -> NDArray[Any]:
    """Return the ids of a batch as text: "" where one is blank, None if there is no column of ids."""
    names = {str(name).lower(): name for name in batch.columns if name != batch.geometry.name}
    if column is not None and column.lower() not in names:
        fix = f"choose one of {join_names(map(str, names.values())) or 'its columns, after adding one'}"
        raise ParameterError("region.ids", rule="must be a column of the outlines", value=repr(column), fix=fix)
    if column is None and find_columns(batch.columns, ID_COLUMNS):
        return list_ids(batch).to_numpy(object)
    name = names.get((column or "id").lower())
    if name is None:
        return np.full(len(batch), None)
    values = batch[name].convert_dtypes()  # a column of whole numbers with a blank is read as floats
    return np.array(["" if pd.isna(value) else str(value).strip() for value in values], object)


def _check_ids(ids: "pd.Series[Any]") -> "pd.Series[Any]":
    if ids.isna().all():
        text = "%s: no column holds ids, so the glaciers are numbered from 1 in the file's order; or name region.ids"
        log.warning(text, _WHAT)
        return pd.Series(np.arange(1, len(ids) + 1).astype(str), dtype=object)
    fix = advise("mend the file", "name another column in {region.ids}")
    if n_blank := int((ids.fillna("") == "").sum()):
        raise ParameterError(_WHAT, rule="every glacier needs an id", value=f"{n_blank} have none", fix=fix)
    if (repeated := ids[ids.duplicated()]).size:
        fix = advise("merge the parts of each glacier (dissolve)", "name another column in {region.ids}")
        raise ParameterError(_WHAT, rule="ids must be unique", value=join_names(repeated.unique()), fix=fix)
    return ids
