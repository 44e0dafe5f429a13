"""The glaciers of an inventory as it is downloaded: among its files, layers and surveys, one outline for each."""

import re
from contextlib import suppress
from os import PathLike
from pathlib import Path
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import pyogrio
import shapely
from numpy.typing import NDArray
from shapely.geometry.base import BaseGeometry

from ...errors import MaskError, OgiveError
from .files import LAYER_MARK, layers_of, list_vector_files, split_layers, wrap_gdal_errors
from .labels import COMPLEX, ID_COLUMNS, NAME_COLUMNS, find_columns, list_ids, list_own_names

LAYER = "ogive_layer"
"""The column that tells from which file or layer a row of joined outlines comes."""
_DATE_COLUMNS = ("src_date", "bgndate", "year_acq", "fuente_fec", "fuente_fecha", "acq_date", "date", "year")
"""Columns with the date of the survey, in any case: of GLIMS and the RGI, Switzerland, Chile, and own files."""
SURVEY_COLUMNS = (*ID_COLUMNS, *NAME_COLUMNS, *_DATE_COLUMNS, LAYER)
"""All columns that `keep_glaciers` reads."""
_DATE = re.compile(r"(1[6-9]\d\d|20\d\d)(?:[-/]?(0[1-9]|1[0-2]))?")
_WORDS = re.compile(
    r"\b(?:(?P<never>debris\w*|lakes?|sea ice|ice ?free|off ice|cent(?:er|re) ?lines?|flow ?lines?)"
    r"|(?P<other>water|sea|ocean|rocks?|bedrock|nunataks?|land|stable|static|basins?|catchments?|regions?|images"
    r"|aoi|roi|area|box|bbox)"
    r"|(?P<ice>ice|glaciers?|glaciar(?:es)?|gletscher))\b"
)
"""Words in the name of a file or layer. The last decides: "glacier_lakes" are lakes, "Lake_Clark_glaciers" glaciers."""
_TERMINI = {"1": "the sea", "2": "a lake"}
"""The codes of both versions of the RGI."""
_MAX_SURVEY_COVER = 0.25
"""An outline gives way if better surveys cover more of it. Neighbours overlap far less; a glacier of 1850 more."""
_MAX_REPEAT_COVER = 0.9
"""Within one survey, an outline that is covered further is a repeat or a part, such as the debris of its glacier."""


class _Layer(NamedTuple):
    """A file or a layer of it; `kind` is the group of `_WORDS` that its name has, if any."""

    source: str
    kind: str | None
    has_ids: bool
    may_have_polygons: bool


def list_outline_layers(path: str | PathLike[str]) -> list[str]:
    """List the files of a folder, or the layers of a file, that hold glaciers; a layer that the path names is taken.

    Debris, lakes, lines and labels are left out. Beside an inventory, other polygons count only if they are called ice.
    """
    file, named = split_layers(path)
    files = [] if named else list_vector_files(Path(file))
    if len(files) > 1:  # RGI 7.0 comes with metadata in JSON
        files = [other for other in files if other.suffix.lower() != ".json" or _is_geojson(other)]
    sources = [source for other in files for source in _list_sources(other)]
    if len(sources) < 2:
        return sources or [str(path)]
    layers = [_describe_layer(source) for source in sources]
    layers = [layer for layer in layers if layer.may_have_polygons] or layers
    has_inventory = any(layer.has_ids and layer.kind != "never" for layer in layers)

    def holds_glaciers(layer: _Layer) -> bool:
        if layer.kind in ("never", "ice"):
            return layer.kind == "ice"
        return layer.has_ids or (layer.kind is None and not has_inventory)

    return [layer.source for layer in list(filter(holds_glaciers, layers)) or layers]


def list_inventory_layers(path: str | PathLike[str]) -> list[str]:
    """Return `list_outline_layers` if any of them has polygons with the ids of an inventory; else none."""
    with suppress(OgiveError), wrap_gdal_errors("", MaskError):  # reported when the file is read
        sources = list_outline_layers(path) if Path(split_layers(path)[0]).exists() else []
        if any(layer.has_ids and layer.may_have_polygons for layer in map(_describe_layer, sources)):
            return sources
    return []


def name_layer(source: str) -> str:
    """Return the name of a file without its folder, and with its layer.

    Examples
    --------
    >>> name_layer("data/ice.shp"), name_layer("data/project.gpkg|layername=ice")
    ('ice.shp', 'project.gpkg (ice)')
    """
    file, layers = split_layers(source)
    return Path(file).name + "".join(f" ({layer})" for layer in layers)


def keep_glaciers(table: gpd.GeoDataFrame, year: float | None = None) -> gpd.GeoDataFrame:
    """Keep one outline for each piece of ice: no points or open lines, no repeats, and no parts of another outline.

    Parameters
    ----------
    table : GeoDataFrame
        Rows that overlap are rivals if they share an id or a name, or come from different layers (`LAYER`).
    year : float, optional
        Of several surveys, the one nearest to this year is kept. By default all are.
    """
    table = table[(shapely.get_dimensions(table.geometry.to_numpy()) == 2) & ~table.is_empty.to_numpy()]
    areas = gpd.GeoSeries(list(map(keep_polygons, table.geometry)), crs=table.crs)
    table = table.assign(**{table.geometry.name: areas.values})
    ids = list_ids(table).to_numpy(object)
    names = list_own_names(table).to_numpy(object)
    layers = _read_column(table, (LAYER,))
    shapes = table.geometry.to_numpy()
    years = read_years(table)
    surveys = np.nan_to_num(years, nan=-1.0)
    # A glacier's best outline comes first: no complex, near in time, and large.
    lapse = np.zeros(len(table)) if year is None else np.nan_to_num(np.abs(years - year), nan=np.inf)
    order = np.lexsort([-shapely.area(shapes), lapse, [text.startswith(COMPLEX) for text in ids]])
    tree = shapely.STRtree(shapes)
    # Most outlines of an inventory have no rival, and need no test.
    one, other = tree.query(shapes)
    has_same_name = (names[one] != "") & (names[one] == names[other])
    may_compete = (one != other) & (has_same_name | (layers[one] != layers[other]) | (surveys[one] != surveys[other]))
    is_kept = (ids == "") | ~pd.Series(ids).duplicated(keep=False).to_numpy()
    is_kept[one[may_compete]] = False
    survey_of_id: dict[str, float] = {}
    for k in order[~is_kept[order]]:
        if year is not None and ids[k] and survey_of_id.setdefault(ids[k], surveys[k]) != surveys[k]:
            continue
        near = tree.query(shapes[k])
        near = near[is_kept[near]]
        labels = ids if ids[k] else names
        is_rival = (layers[near] != layers[k]) | (labels[near] == (labels[k] or None))
        is_same_survey = surveys[near] == surveys[k]
        is_repeat = _measure_cover(shapes[k], shapes[near[is_rival & is_same_survey]]) > _MAX_REPEAT_COVER
        is_replaced = year is not None and _measure_cover(shapes[k], shapes[near[~is_same_survey]]) > _MAX_SURVEY_COVER
        is_kept[k] = not (is_repeat or is_replaced)
    return table[is_kept]


def subtract_water(shapes: NDArray[Any], water: BaseGeometry) -> NDArray[Any]:
    """Return outlines without their water; one that is all water becomes empty."""
    shapes = shapes.copy()
    is_wet = shapely.intersects(water, shapes)
    shapes[is_wet] = [keep_polygons(shapely.make_valid(outline).difference(water)) for outline in shapes[is_wet]]
    return shapes


def keep_polygons(geometry: BaseGeometry) -> BaseGeometry:
    """Drop the points and lines of a geometry, such as those in which two polygons merely touch."""
    if geometry.geom_type in ("Polygon", "MultiPolygon"):
        return geometry
    parts = shapely.get_parts(shapely.get_parts(geometry))  # a collection may hold multipolygons
    return shapely.MultiPolygon([part for part in parts if part.area > 0])


def read_years(table: pd.DataFrame) -> NDArray[np.float64]:
    """Return the date of each row's survey as a year with its fraction; NaN where the table has none.

    Examples
    --------
    >>> read_years(pd.DataFrame({"BgnDate": ["20030813", "20009999", "-9999999"]})).tolist()
    [2003.625, 2000.5, nan]
    """
    years = np.full(len(table), np.nan)
    for k, text in enumerate(_read_column(table, _DATE_COLUMNS)):
        if found := _DATE.search(text):
            years[k] = int(found[1]) + ((int(found[2]) - 0.5) / 12 if found[2] else 0.5)
    return years


def read_termini(table: pd.DataFrame) -> list[str]:
    """Return for each row "the sea" or "a lake" if the RGI says that the glacier ends there; else "".

    Examples
    --------
    >>> read_termini(pd.DataFrame({"TermType": [0, 1, 2, 9]}))
    ['', 'the sea', 'a lake', '']
    """
    return [_TERMINI.get(code.removesuffix(".0"), "") for code in _read_column(table, ("termtype", "term_type"))]


def _list_sources(file: Path) -> list[str]:
    layers = layers_of(file)
    is_single = layers == [None] or len(pyogrio.list_layers(file)) == 1
    return [str(file)] if is_single else [f"{file}{LAYER_MARK}{layer}" for layer in layers]


def _is_geojson(file: Path) -> bool:
    with file.open("rb") as content:
        return b'"Feature' in content.read(2**16)


def _describe_layer(source: str) -> _Layer:
    file, named = split_layers(source)
    info = pyogrio.read_info(file, layer=named[0] if named else None)
    words = re.findall(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])", named[0] if named else Path(file).stem)
    kinds = [found.lastgroup for found in _WORDS.finditer(" ".join(words).lower())]
    has_ids = bool(find_columns(info["fields"], ID_COLUMNS))
    may_have_polygons = not re.search("Point|LineString", info["geometry_type"] or "Point")
    return _Layer(source, kinds[-1] if kinds else None, has_ids, may_have_polygons)


def _read_column(table: pd.DataFrame, wanted: tuple[str, ...]) -> NDArray[Any]:
    """Return the first text that each row has in these columns, in any case; else ""."""
    texts = np.full(len(table), "", object)
    for column in find_columns(table.columns, wanted):
        is_new = (texts == "") & table[column].notna().to_numpy()
        texts[is_new] = table[column].astype(str).str.strip().to_numpy()[is_new]
    return texts


def _measure_cover(shape: Any, others: NDArray[Any]) -> float:
    """Return the share of a polygon that lies in the others."""
    if not len(others):
        return 0.0
    shape = shapely.make_valid(shape)
    common = shapely.union_all(shapely.intersection(shape, shapely.make_valid(others)))
    return float(common.area / shape.area) if shape.area else 1.0
