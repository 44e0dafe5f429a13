"""The area of interest: any description of an area -> one shapely geometry in longitude and latitude.

A glacier is named by its id in the Randolph Glacier Inventory and looked up in an outline file on disk; everything
else is a box, GeoJSON, a vector file, or an object that already is a geometry.
"""

import json
import logging
import math
import re
from collections.abc import Mapping, Sequence
from numbers import Real
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import pandas as pd
import pyogrio
import shapely
import yaml
from shapely.geometry import shape
from shapely.geometry.base import BaseGeometry

from ..core import limits
from ..core._files import expand_home
from ..core._inputs.text import decode_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..errors import OgiveError, SearchError, listed
from ._antimeridian import cut_at_antimeridian, project_to_lonlat
from .gazetteer import if_swapped, whereabouts
from .sensors import catalog_folder

log = logging.getLogger("ogive")

_VECTOR_SUFFIXES = (".gpkg", ".shp", ".geojson", ".json", ".fgb")
_BYTES_PER_VERTEX = {".shp": 16, ".gpkg": 16, ".fgb": 16}
"""Size of a vertex in binary formats; text formats need more."""
_MAX_PATH_CHARS = 4096
_MAX_EDGE_DEG = 90.0
"""Longer edges of a box are subdivided."""
_POINT_RADIUS_KM = 5.0
"""Half the side of the square around a point."""
_KM_PER_DEGREE = 111.2
"""Length of a degree of latitude."""
CRS_FIX = "assign one to a file with `ogr2ogr -a_srs EPSG:... NEW OLD`, or to a table with table.set_crs('EPSG:...')"
"""The fix for vector data without a coordinate system."""


def resolve_aoi(aoi: Any, outlines: Any = None) -> BaseGeometry:
    """Turn any description of an area into a geometry in EPSG:4326 (longitude, latitude).

    Parameters
    ----------
    aoi : sequence of 4 floats, str, Path, dict, geometry or GeoDataFrame
        - box (west, south, east, north) [degrees]; west > east crosses 180 degrees, and so does east > 180;
        - RGI id, e.g. ``RGI60-11.03643`` or ``RGI2000-v7.0-G-11-01706``;
        - GeoJSON, as dict or text;
        - path of a vector file (GeoJSON, GeoPackage, Shapefile, KML), the features of all its layers together;
        - shapely geometry, or any object with `__geo_interface__` (longitude, latitude);
        - GeoDataFrame or GeoSeries in any coordinate system.
    outlines : path or GeoDataFrame, optional
        Outlines in which RGI ids are looked up: a vector file, a folder of them, or a table. Default: the path in
        `catalogs/products.yaml`.

    Returns
    -------
    shapely geometry
        Valid, not empty, two-dimensional, within -180 ... 180 degrees: an area across 180 degrees is cut there.

    Raises
    ------
    SearchError
        The area is malformed, empty, too large to parse, or outside the range of longitude and latitude; or the
        RGI id or its file does not exist.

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
            _check_range(geometry.bounds, "aoi")
            geometry_2d = cut_at_antimeridian(shapely.force_2d(geometry))
            return geometry_2d if geometry_2d.is_valid else shapely.make_valid(geometry_2d)
    except OSError as error:
        raise SearchError("aoi", rule="must be a file that can be read", value=error, fix="check the path") from error


def projected(area: BaseGeometry, crs: Any) -> BaseGeometry:
    """Project an area from longitude and latitude to another coordinate system."""
    reprojected: BaseGeometry = gpd.GeoSeries([area], crs=4326).to_crs(str(crs)).iloc[0]
    return reprojected


def read_aoi(text: str) -> Any:
    """Parse typed text for `resolve_aoi`: two numbers are a point, four a box, anything else an RGI id or a file.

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
    if len(numbers) != 2:
        return tuple(numbers) if numbers else text.strip()
    square = _square_around(*numbers)
    log.info("%g, %g is a point: the area is the square of %g km around it", *numbers, 2 * _POINT_RADIUS_KM)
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
        west, east = float(eastward.min()), float(eastward.max())
    return west, south, east, north


def sides_of(box: Sequence[float]) -> tuple[float, float]:
    """Return the approximate width and height [km] of a box in degrees."""
    west, south, east, north = box
    return (east - west) * _KM_PER_DEGREE * math.cos(math.radians((south + north) / 2)), (
        north - south
    ) * _KM_PER_DEGREE


def _square_around(lon: float, lat: float) -> tuple[float, float, float, float]:
    _check_range((lon, lat, lon, lat), "point")
    half_height = _POINT_RADIUS_KM / _KM_PER_DEGREE
    half_width = min(180.0, half_height / max(math.cos(math.radians(lat)), 1e-3))
    return lon - half_width, lat - half_height, lon + half_width, lat + half_height


def _to_geometry(aoi: Any, outlines: Any) -> BaseGeometry:
    """Convert each supported type of `aoi` to a geometry, without validating it."""
    aoi = expand_home(aoi)
    if isinstance(aoi, gpd.GeoDataFrame | gpd.GeoSeries):
        return _union_in_lonlat(aoi, "aoi")
    if isinstance(aoi, str):
        limits.AREA_TEXT.check(len(aoi), "aoi")
    if isinstance(aoi, Path) or (isinstance(aoi, str) and not aoi.lstrip().startswith("{")):
        if len(str(aoi)) > _MAX_PATH_CHARS:
            fix = "write four numbers, or save an outline as GeoJSON and give the name of the file"
            raise SearchError(f"aoi {str(aoi)!r}", rule="is neither an RGI id nor the name of a file", fix=fix)
        if _is_rgi_id(str(aoi)):
            return _union_in_lonlat(*_find_rgi_outline(str(aoi).strip(), outlines))
        if not Path(aoi).exists():
            raise SearchError(
                f"aoi {str(aoi)!r}", rule="is neither an RGI id nor an existing file", fix="check the path or the id"
            )
        return _union_in_lonlat(read_vector(Path(aoi), f"aoi {str(aoi)!r}"), str(aoi))
    if isinstance(aoi, str | Mapping):
        return _parse_geojson(aoi)
    if isinstance(aoi, BaseGeometry):
        return aoi
    if hasattr(aoi, "__geo_interface__"):
        return _parse_geojson(aoi.__geo_interface__)
    if isinstance(aoi, Sequence) and len(aoi) == 4:
        return _parse_box(aoi)
    if isinstance(aoi, Sequence) and len(aoi) == 2 and all(isinstance(v, Real) and math.isfinite(v) for v in aoi):
        square = tuple(round(degrees, 3) for degrees in _square_around(*map(float, aoi)))
        raise SearchError(
            "aoi",
            rule=f"must be a box or an outline; this is a point {whereabouts(shapely.Point(aoi))}",
            value=aoi,
            fix=f"give (west, south, east, north), longitude first; "
            f"{square} is {2 * _POINT_RADIUS_KM:g} km wide around it",
        )
    raise SearchError(
        "aoi",
        rule="must be a box (west, south, east, north), GeoJSON, a vector file, a geometry or an RGI id",
        value=aoi if isinstance(aoi, list | tuple) else repr(aoi),
        fix="give four numbers in degrees, or the path of a file of outlines",
    )


def _parse_box(values: Sequence[Any]) -> BaseGeometry:
    try:
        west, south, east, north = (float(value) for value in values)
    except (TypeError, ValueError) as error:
        raise SearchError("aoi box", rule="must be four numbers", value=tuple(values), fix="give degrees") from error
    bounds = west, south, east, north
    if not all(map(math.isfinite, bounds)):
        raise SearchError("aoi box", rule="must be finite", value=bounds, fix="give (west, south, east, north)")
    _check_range(bounds, "aoi box")
    if south >= north or west == east:
        raise SearchError(
            "aoi box", rule="must have an area, south below north", value=bounds, fix="give (west, south, east, north)"
        )
    # Add vertices, because an edge of more than 180 degrees would be taken the short way around the Earth.
    return cut_at_antimeridian(
        shapely.segmentize(shapely.box(west, south, east + 360.0 * (west > east), north), _MAX_EDGE_DEG)
    )


def _check_range(bounds: Sequence[float], what: str) -> None:
    west, south, east, north = bounds
    if max(map(abs, bounds)) > 360.0:
        raise SearchError(
            what,
            rule="must be in degrees; these look like metres of a map projection",
            value=tuple(bounds),
            fix="pass a GeoDataFrame or GeoSeries with its crs, it is reprojected",
        )
    if max(abs(south), abs(north)) > 90.0:
        corners = shapely.MultiPoint([(west, south), (east, north)])
        swapped = if_swapped(corners) if corners.is_valid else ""
        raise SearchError(
            what,
            rule="latitude must be within -90..90",
            value=tuple(bounds),
            fix="longitude comes first: (west, south, east, north)" + (f"; {swapped}" if swapped else ""),
        )


def _parse_geojson(source: str | Mapping[str, Any]) -> BaseGeometry:
    try:
        doc = json.loads(source) if isinstance(source, str) else source
        if doc["type"] == "FeatureCollection":
            parts = [shape(feature["geometry"]) for feature in doc["features"] if feature["geometry"]]
            return shapely.union_all([part if part.is_valid else shapely.make_valid(part) for part in parts])
        return shape(dict(doc["geometry"] if doc["type"] == "Feature" else doc))
    except (KeyError, TypeError, ValueError, AttributeError, shapely.errors.GEOSException) as error:
        raise SearchError(
            "aoi", rule="must be valid GeoJSON", value=f"{error}", fix="check it at geojson.io"
        ) from error


def read_vector(path: str | PathLike[str], what: str, kind: type[OgiveError] = SearchError) -> gpd.GeoDataFrame:
    """Read the features of all layers that may hold polygons; raise `kind` if it is not a vector file."""
    path = expand_home(path)
    file = Path(path)
    size = file.stat().st_size if file.is_file() else 0
    limits.AREA_VERTICES.check(size // _BYTES_PER_VERTEX.get(file.suffix.lower(), 32), what)
    if file.suffix.lower() in (".geojson", ".json") and 0 < size <= limits.AREA_TEXT.most:
        frame = _read_geojson(file, kind)
        if frame is not None:
            return frame
    try:
        layers = layers_of(file)
        frames = [gpd.read_file(path, layer=layer) for layer in layers]
    except (pyogrio.errors.DataSourceError, pyogrio.errors.DataLayerError) as error:
        raise kind(what, rule="must be a vector file", value=error, fix="use GeoPackage") from error
    if len(frames) == 1:
        return frames[0]
    log.info("%s: %d layers are combined, %s", what, len(layers), listed(layers))
    crs = next((frame.crs for frame in frames if frame.crs is not None), None)
    return pd.concat([f if f.crs in (None, crs) else f.to_crs(crs) for f in frames], ignore_index=True)


def _read_geojson(path: Path, error_class: type[OgiveError]) -> gpd.GeoDataFrame | None:
    """Read a GeoJSON file; return None if it is some other JSON.

    GDAL is not used, because it silently drops malformed features, such as one whose type is spelled "feature".
    """
    with wrap_parse_errors(f"file {path}", error_class):
        doc = json.loads(decode_text(path.read_bytes(), f"file {path}", error_class))
        if isinstance(doc, dict) and "coordinates" in doc:
            doc = {"type": "Feature", "geometry": doc}
        if not isinstance(doc, dict) or "type" not in doc or not ("features" in doc or "geometry" in doc):
            return None
        parts = doc.get("features", [doc])
        features = [{"geometry": part["geometry"], "properties": part.get("properties") or {}} for part in parts]
        crs = doc["crs"]["properties"]["name"] if doc.get("crs") else 4326
        return gpd.GeoDataFrame.from_features(features, crs=crs, columns=None if features else ["geometry"])


def layers_of(path: Path) -> list[str | None]:
    """List the layers of a file that may hold polygons; if there are none, all layers with geometry."""
    if path.suffix.lower() in (".shp", ".geojson", ".json", ".fgb"):
        return [None]  # these formats have a single layer
    geometry_types = {name: str(type_name) for name, type_name in pyogrio.list_layers(path) if type_name is not None}
    polygons = [
        name
        for name, type_name in geometry_types.items()
        if "Polygon" in type_name or type_name in ("Unknown", "GeometryCollection")
    ]
    return polygons or list(geometry_types) or [None]


def _union_in_lonlat(frame: gpd.GeoDataFrame | gpd.GeoSeries, what: str) -> BaseGeometry:
    if frame.crs is None:
        raise SearchError(what, rule="needs a coordinate system", fix=CRS_FIX)
    shapes = frame.geometry[~(frame.geometry.isna() | frame.geometry.is_empty)]
    united: BaseGeometry = project_to_lonlat(shapes).make_valid().union_all()
    return united


def find_inventory(aoi: Any, outlines: str | None = None) -> str | None:
    """Return the file in which `resolve_aoi` finds an RGI id; None if there is none, or it has other layers too."""
    if not (isinstance(aoi, str) and _is_rgi_id(aoi)):
        return None
    try:
        _, file = _find_rgi_outline(aoi.strip(), outlines)
    except SearchError:  # `resolve_aoi` reports it where the area is needed
        return None
    return file if len(layers_of(Path(file))) == 1 else None


def _is_rgi_id(text: str) -> bool:
    return text.upper().startswith("RGI") and not Path(text).exists()


def _find_rgi_outline(rgi_id: str, outlines: Any) -> tuple[gpd.GeoDataFrame, str]:
    """Look up the outline of a glacier by its RGI id; return it with the name of its file."""
    products = yaml.safe_load((catalog_folder() / "products.yaml").read_text(encoding="utf-8"))
    versions = {key: data["metadata"] for key, data in products["data"].items() if "id_pattern" in data["metadata"]}
    key = next((key for key, version in versions.items() if re.fullmatch(version["id_pattern"], rgi_id)), None)
    if key is None:
        raise SearchError(
            f"aoi {rgi_id!r}",
            rule="must be an RGI id or an existing file",
            fix="write RGI60-11.03643 (6.0) or RGI2000-v7.0-G-11-01706 (7.0)",
        )
    column, title = versions[key]["id_column"], versions[key]["title"]
    if isinstance(outlines, gpd.GeoDataFrame):
        if column not in outlines:
            raise SearchError("outlines", rule=f"need the column {column!r} of {title}", value=list(outlines))
        glacier, ids, origin = outlines[outlines[column] == rgi_id], list(outlines[column]), "outlines"
    else:
        default = products["user_parameters"][f"{key.removesuffix('-file')}_path"]
        glacier, ids, origin = _read_outline(rgi_id, column, Path(outlines or default).expanduser(), title)
    if not len(glacier):
        nearest = sorted(ids, key=lambda other: _id_distance(rgi_id, other))[:1]
        raise SearchError(
            f"aoi {rgi_id!r}",
            rule=f"must be among the {len(ids)} outlines of {origin}",
            value=f"nearest id {nearest[0]}" if nearest else "no id of this version",
            fix="check the id and its region, or pass another file with outlines=, "
            "or give a file with the one outline instead of its id",
        )
    return glacier, origin


def _id_distance(rgi_id: str, other: str) -> tuple[bool, int]:
    """Rank ids by region, then by number: glaciers with adjacent numbers are mostly neighbours on the map."""
    number = other[-5:]
    return other[:-5] != rgi_id[:-5], abs(int(number) - int(rgi_id[-5:])) if number.isdigit() else 100_000


def _read_outline(rgi_id: str, column: str, path: Path, title: str) -> tuple[gpd.GeoDataFrame, list[str], str]:
    """Read one outline from a file or folder, without reading the geometry of the others.

    Returns the outline (empty if absent), the ids that were searched in vain, and the path for messages.
    """
    if not path.exists():
        raise SearchError(
            f"outlines {str(path)!r}",
            rule=f"must be a vector file (or a folder of them) of {title}",
            fix="download your region from NSIDC (https://nsidc.org/data/nsidc-0770) and unzip it; "
            "pass outlines=, or give a file with the one outline instead of its id",
        )
    files = [path] if path.is_file() else sorted(f for f in path.rglob("*") if f.suffix.lower() in _VECTOR_SUFFIXES)
    ids: list[str] = []
    for file, layer in ((path, layer) for path in files for layer in layers_of(path)):
        if column not in pyogrio.read_info(file, layer=layer)["fields"]:
            continue
        # The id was checked against its pattern, so it is safe in a query.
        glacier = gpd.read_file(file, layer=layer, where=f"\"{column}\" = '{rgi_id}'")
        if len(glacier):
            return glacier, [], str(file)
        ids += pyogrio.read_dataframe(file, layer=layer, columns=[column], read_geometry=False)[column].tolist()
    if not ids:
        raise SearchError(
            f"outlines {str(path)!r}",
            rule=f"need the column {column!r} of {title}",
            value=f"{len(files)} vector files without it",
            fix="use the RGI version of the id",
        )
    return gpd.GeoDataFrame(), ids, str(path)
