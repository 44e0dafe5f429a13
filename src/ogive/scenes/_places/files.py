"""Vector files: their layers are chosen by name or by geometry type, and read whole, near a grid, or in batches."""

import json
import logging
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any
from zipfile import BadZipFile, ZipFile

import geopandas as gpd
import pandas as pd
import pyogrio
import shapely

from ... import limits
from ...core._files import expand_home
from ...core._inputs.text import decode_text
from ...core._inputs.untrusted import wrap_parse_errors
from ...errors import OgiveError, SearchError, join_names
from .glims import cut_rock_islands
from .systems import Box, exceeds_180, exceeds_degrees

log = logging.getLogger("ogive")

Dimensions = tuple[int, ...]
"""The types of geometry that a caller prefers, in this order: 0 for points, 1 for lines, 2 for polygons."""
POLYGONS = (2, 1)
LINES = (1, 2)
POINTS = (0, 2, 1)
POINTS_OR_LINES = (0, 1)
LAYER_MARK = "|layername="
"""Separates a path from the name of a layer, as in QGIS."""
JSON_SUFFIXES = (".geojson", ".json")
_PARQUET_SUFFIXES = (".parquet", ".geoparquet")
_SINGLE_LAYER_SUFFIXES = (".shp", ".fgb", ".csv", *JSON_SUFFIXES, *_PARQUET_SUFFIXES)
_VECTOR_SUFFIXES = (".gpkg", ".shp", ".fgb", ".kml", *JSON_SUFFIXES)
INDEXED_SUFFIXES = (".gpkg", ".shp", ".fgb")
"""Binary formats, which can be read by bounding box. A vertex takes 16 bytes in them, and twice that in a text."""
_ZIP_SUFFIXES = (".zip", ".kmz", ".shz")
_MAX_JSON_BYTES = 2**24
"""Larger files are left to GDAL, which needs less memory."""
_SAMPLE_FEATURES = 1000


def split_layers(source: str | PathLike[str]) -> tuple[str, list[str]]:
    """Split the path of a file from the layers that follow it.

    Examples
    --------
    >>> split_layers("project.gpkg|layername=ice"), split_layers("ice.shp")
    (('project.gpkg', ['ice']), ('ice.shp', []))
    """
    path, *layers = os.fspath(source).split(LAYER_MARK)
    return expand_home(path), layers


def names_file(source: Any) -> bool:
    """Test whether this is the path of an existing file, with or without a layer."""
    return isinstance(source, str | PathLike) and os.path.isfile(split_layers(source)[0])  # noqa: PTH113


def list_vector_files(path: Path) -> list[Path]:
    """Return a file, or the vector files in a folder and below it. Hidden ones, which macOS adds, are left out."""
    if names_file(path):
        return [path]
    files = (file for file in path.rglob("*") if file.suffix.lower() in _VECTOR_SUFFIXES)
    return sorted(file for file in files if not file.name.startswith("."))


def layers_of(
    path: str | PathLike[str], prefer: Dimensions = POLYGONS, error_class: type[OgiveError] = SearchError
) -> list[str | None]:
    """List the layers that a path names; else those with the first preferred type of geometry that the file has."""
    file, named = split_layers(path)
    if Path(file).suffix.lower() in _SINGLE_LAYER_SUFFIXES:
        return [None]
    types = {name: type_name for name, type_name in pyogrio.list_layers(file) if type_name is not None}
    if missing := [name for name in named if name not in types]:
        raise error_class(file, rule=f"has no layer {missing[0]!r}", value=join_names(types), fix="name one of these")
    if named or len(types) < 2:
        return [*dict.fromkeys(named or types)] or [None]
    dimensions = {}
    for name, type_name in types.items():  # by content: a layer may be empty, and those of KML declare no type
        count = None if type_name == "Unknown" else _SAMPLE_FEATURES
        sample = pyogrio.read_dataframe(file, layer=name, columns=[], max_features=count)
        dimensions[name] = set(shapely.get_dimensions(sample.geometry.to_numpy()))
    for dimension in prefer:
        if layers := [name for name in types if dimension in dimensions[name]]:
            return layers
    return list(types)


def name_layers(source: Any, prefer: Dimensions) -> Any:
    """Add the preferred layers to a path, if a function that takes any geometry would choose others."""
    with suppress(OgiveError), wrap_gdal_errors("", SearchError):  # reported when the file is read
        if names_file(source) and (layers := layers_of(source, prefer)) != layers_of(source):
            return LAYER_MARK.join(map(str, [source, *layers]))
    return source


def read_vector(
    path: str | PathLike[str],
    what: str,
    kind: type[OgiveError] = SearchError,
    *,
    prefer: Dimensions = POLYGONS,
    near: Callable[[Any], Box | None] | None = None,
    crs: Any = None,
) -> gpd.GeoDataFrame:
    """Read the features of the layers that `layers_of` chooses, and warn if these are several.

    Parameters
    ----------
    path : str or Path
    what, kind
        The name of the file in errors, and their class.
    prefer : tuple of int
    near : callable, optional
        Returns the box that is needed in a coordinate system; of a file with a spatial index, no more is read.
    crs : optional
        Coordinate system of layers that declare none.
    """
    file = Path(split_layers(path)[0])
    is_indexed = file.suffix.lower() in INDEXED_SUFFIXES
    with wrap_gdal_errors(what, kind):
        if near is None or not is_indexed:
            limits.AREA_VERTICES.check(_estimate_vertices(file), what)
            frames = list(read_batches(path, what, kind, prefer=prefer))
        else:
            frames = []
            for layer in _choose_layers(path, prefer, kind):
                info = pyogrio.read_info(file, layer=layer, force_total_bounds=True)
                system = info["crs"] or crs
                # The lines of an outline may all lie far from the grid that they enclose.
                is_whole = system is None or "LineString" in (info["geometry_type"] or "")
                box = None if is_whole or exceeds_180(info["total_bounds"], system) else near(system)
                if box is None:
                    limits.AREA_VERTICES.check(_estimate_vertices(file), what)
                frames.append(_read_layer(file, layer, bbox=box))
    if not isinstance(frames[0], gpd.GeoDataFrame):
        return frames[0]
    frames = [frame.set_crs(crs) if crs and frame.crs is None else frame for frame in frames]
    if len(frames) == 1:
        return frames[0]
    target = next((frame.crs for frame in frames if frame.crs is not None), None)
    return pd.concat([f if f.crs in (None, target) else f.to_crs(target) for f in frames], ignore_index=True)


def read_batches(
    path: str | PathLike[str],
    what: str,
    error_class: type[OgiveError],
    *,
    prefer: Dimensions = POLYGONS,
    size: int | None = None,
) -> Iterator[gpd.GeoDataFrame]:
    """Yield the chosen layers of a file; those that GDAL reads in parts of `size` features, if that is given."""
    name = split_layers(path)[0]
    if (frame := _read_without_gdal(Path(name), error_class)) is not None:
        yield cut_rock_islands(frame)
        return
    with wrap_gdal_errors(what, error_class):
        for layer in _choose_layers(path, prefer, error_class):
            count = 1 if size is None else pyogrio.read_info(name, layer=layer, force_feature_count=True)["features"]
            for first in range(0, count, size or 1):
                yield _read_layer(name, layer, skip_features=first, max_features=size)


def parse_geojson(doc: Mapping[str, Any]) -> gpd.GeoDataFrame:
    """Convert GeoJSON to a table, which has a coordinate system only if the document names one."""
    parts = doc.get("features", [doc if "geometry" in doc else {"geometry": doc}])
    features = [{"geometry": part["geometry"], "properties": part.get("properties") or {}} for part in parts]
    crs = doc["crs"]["properties"]["name"] if doc.get("crs") else None
    return gpd.GeoDataFrame.from_features(features, crs=crs, columns=None if features else ["geometry"])


def _estimate_vertices(path: Path) -> int:
    """Estimate the vertices of a file from its size. A folder or a zip has those of its vector files, unpacked."""
    members = _measure_members(path)
    sizes = {name: size for name, size in members.items() if name.lower().endswith(_VECTOR_SUFFIXES)}
    if not sizes and path.is_file():
        sizes = {path.name: path.stat().st_size}
    return sum(size // (16 if name.lower().endswith(INDEXED_SUFFIXES) else 32) for name, size in sizes.items())


def _measure_members(path: Path) -> dict[str, int]:
    """Return the unpacked size of each file in a folder or a zip [bytes]."""
    if path.is_dir():
        return {file.name: file.stat().st_size for file in path.iterdir() if file.is_file()}
    if path.is_file() and path.suffix.lower() in _ZIP_SUFFIXES:
        with suppress(BadZipFile), ZipFile(path) as archive:  # damage is reported when the file is read
            return {member.filename: member.file_size for member in archive.infolist()}
    return {}


def _choose_layers(path: str | PathLike[str], prefer: Dimensions, error_class: type[OgiveError]) -> list[str | None]:
    layers = layers_of(path, prefer, error_class)
    file = split_layers(path)[0]
    if len(layers) > 1:
        example = f"{Path(file).name}{LAYER_MARK}{layers[0]}"
        log.warning('%s: the layers %s are merged. To read one of them, write "%s"', file, join_names(layers), example)
    return layers


def _read_layer(file: str | Path, layer: str | None, **selection: Any) -> gpd.GeoDataFrame:
    query = partial(pyogrio.read_dataframe, file, layer=layer)
    frame = query(**selection)
    if not isinstance(frame, gpd.GeoDataFrame):
        return frame
    frame = cut_rock_islands(frame, query if any(selection.values()) else None)
    return _settle_geojson(frame) if Path(file).suffix.lower() in JSON_SUFFIXES else frame


def _read_without_gdal(file: Path, error_class: type[OgiveError]) -> gpd.GeoDataFrame | None:
    """Read GeoParquet, which GDAL may lack, or GeoJSON, whose malformed features it drops silently; else None."""
    if not file.is_file():
        return None
    if file.suffix.lower() in _PARQUET_SUFFIXES:
        return gpd.read_parquet(file)
    if file.suffix.lower() in JSON_SUFFIXES and 0 < file.stat().st_size <= _MAX_JSON_BYTES:
        with wrap_parse_errors(f"file {file}", error_class):
            doc = json.loads(decode_text(file.read_bytes(), f"file {file}", error_class))
            if isinstance(doc, dict) and "type" in doc and doc.keys() & {"features", "geometry", "coordinates"}:
                return _settle_geojson(parse_geojson(doc))
    return None


def _settle_geojson(frame: gpd.GeoDataFrame) -> gpd.GeoDataFrame:
    """Apply the standard's degrees to a GeoJSON file, unless it names a system or its numbers cannot be degrees."""
    if frame.crs not in (None, "EPSG:4326", "EPSG:4979"):
        return frame
    crs = None if exceeds_degrees(frame.geometry.to_numpy()) else frame.crs or 4326
    return frame.set_crs(crs, allow_override=True)


@contextmanager
def wrap_gdal_errors(what: str, error_class: type[OgiveError]) -> Iterator[None]:
    """Turn the errors of reading a vector file into `error_class`."""
    with wrap_parse_errors(what, error_class):
        try:
            yield
        except (pyogrio.errors.DataSourceError, pyogrio.errors.DataLayerError) as error:
            raise error_class(what, rule="must be a vector file", value=error, fix="use GeoPackage") from error
