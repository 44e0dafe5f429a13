"""Points with heights in tables: text, Excel, Parquet, vector files and data frames, such as those of SlideRule."""

import re
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pyarrow
import pyarrow.parquet
from numpy.typing import NDArray

from ..._advice import advise
from ...core._crs import read_crs
from ...core._tables.date_parts import PART_COLUMNS, name_part
from ...core._tables.sheets import read_rows, read_sheet
from ...core._tables.table import Table, is_heading, parse_heading
from ...core._tables.when import DATE_COLUMNS, read_dates
from ...errors import ParameterError, join_names
from ...scenes._places.files import POINTS, read_vector, split_layers
from .._dems.units import metres_per
from ..datums import ATTRIBUTE, ELLIPSOID, UNKNOWN, datum_in_name, datum_of_crs, parse_datum
from .atl06 import MAX_MAGNITUDE, combine_errors, select_best, to_time

_ICESAT2_HEIGHTS = ("h_li", "h_mean", "h_corr")
"""ATL06, SlideRule's fits and ATL11: all above the ellipsoid."""
_HEIGHTS = ("elevation", *_ICESAT2_HEIGHTS, "height", "h", "z", "elev", "altitude", "alt", "ellipsoidal_height")
_ERRORS = ("elevation_error", "h_li_sigma", "h_sigma", "h_corr_sigma", "error", "sigma", "uncertainty")
_SECONDS = "delta_time"
_TIMES = (*DATE_COLUMNS, _SECONDS)
_DEGREES = (("lon", "lat"), ("longitude", "latitude"), ("long", "lat"))
_METRES = (("x", "y"), ("easting", "northing"), ("east", "north"))
_QUALITY = "atl06_quality_summary"
_GEOLOCATION = "sigma_geo_h"
_COLUMNS = frozenset(
    {
        *_HEIGHTS,
        *_ERRORS,
        *_TIMES,
        _QUALITY,
        _GEOLOCATION,
        ATTRIBUTE,
        *(name for pair in _DEGREES + _METRES for name in pair),
    }
)
_CONSUMED = frozenset({"date", "datetime", "time", "elevation", "elevation_error", _QUALITY, ATTRIBUTE})
"""Columns that the result does not keep, so that reading it again changes nothing."""
_VECTOR_SUFFIXES = (".gpkg", ".shp", ".geojson", ".json", ".fgb", ".zip")
_NUMBERS_ONLY = re.compile(r"\s*[-+.\d]([-+.,;:|\d\seETZ]|nan|NaN)*")
"""A first line that holds numbers and dates, and so no headings."""
_FILL_VALUES = (-9999, -99999, -999999, -32768, -32767)


def read_table(source: Path | pd.DataFrame, crs: Any, columns: Any, *, best_only: bool) -> gpd.GeoDataFrame:
    """Read points with `time`, `elevation`, `elevation_error` and `vertical_datum`; a frame keeps its other columns."""
    cells = _rename(_load(source, columns), columns)
    if isinstance(cells, pd.DataFrame):
        is_indexed_by_time = isinstance(cells.index, pd.DatetimeIndex) and "time" not in cells
        cells = (cells.rename_axis("time").reset_index() if is_indexed_by_time else cells).reset_index(drop=True)
    geometry = cells.geometry if isinstance(cells, gpd.GeoDataFrame) else None
    plain = cells if geometry is None or isinstance(cells, Path) else pd.DataFrame(cells.drop(columns=geometry.name))
    table = Table(plain, _COLUMNS, {*DATE_COLUMNS, ATTRIBUTE})
    places = _read_places(table, geometry, crs)
    # 1. Heights, from a column or else from the points themselves.
    height = _first(table, _HEIGHTS)
    if height is None and not (len(places) and places.has_z.all()):
        fix = advise("name it, as in {columns={'elevation': 'my heading'}}")
        raise ParameterError("table", rule="needs a column of heights", value=join_names(table.raw_headings), fix=fix)
    heading = table.raw_headings[table.names.index(height)] if height else ""
    heights = _read_heights(table, height) if height else places.z.to_numpy()
    if not (height and table.unit(height)):
        heights = heights * _metres_per_height(places.crs)
    error = _first(table, _ERRORS)
    errors = table.numbers(error, "m") if error else np.full(len(heights), np.nan)
    errors = np.where((errors >= 0) & (errors < MAX_MAGNITUDE), errors, np.nan)
    if error == "h_li_sigma" and _GEOLOCATION in table.names:
        errors = combine_errors(errors, table.numbers(_GEOLOCATION, "m"))
    # 2. The standard columns replace those that they were read from.
    points = pd.DataFrame(index=table.index)
    if isinstance(plain, pd.DataFrame):
        points = plain.loc[table.index, [name not in _CONSUMED for name in table.names]].copy()
    fix = advise("name the right column, as in {columns={'date': 'my heading'}}")
    points["time"] = read_dates(table, "points", fix, partial(_read_seconds, table)).to_dates("points")
    points["elevation"] = heights
    points["elevation_error"] = errors
    points[ATTRIBUTE] = table.labels(ATTRIBUTE) if ATTRIBUTE in table.names else UNKNOWN
    if points[ATTRIBUTE].isin([UNKNOWN, ""]).all():
        declared = parse_datum(getattr(cells, "attrs", {}).get(ATTRIBUTE))
        datums = [declared, datum_of_crs(places.crs), _datum_of_heading(heading)]
        points[ATTRIBUTE] = next((datum for datum in datums if datum not in (UNKNOWN, "")), UNKNOWN)
    flat = places.force_2d().set_crs(places.crs.to_2d(), allow_override=True)
    points = gpd.GeoDataFrame(points, geometry=flat.to_numpy(), crs=flat.crs)
    return select_best(points, table.numbers(_QUALITY)) if best_only and _QUALITY in table.names else points


def _load(source: Path | pd.DataFrame, columns: Any) -> Path | pd.DataFrame:
    """Read a file into a frame, unless it is a text or a workbook whose headings `Table` can find by itself."""
    if isinstance(source, pd.DataFrame):
        return source
    what = f"table {source}"
    if Path(split_layers(source)[0]).suffix.lower() in _VECTOR_SUFFIXES:
        features: pd.DataFrame = read_vector(source, what, ParameterError, prefer=POINTS)
        return features
    if source.suffix.lower() in (".parquet", ".geoparquet"):
        try:
            has_geometry = b"geo" in (pyarrow.parquet.read_schema(source).metadata or {})
            return gpd.read_parquet(source) if has_geometry else pd.read_parquet(source)
        except (pyarrow.ArrowException, OSError) as error:
            raise ParameterError(what, rule="must be Parquet", value=error, fix="write it again") from error
    if isinstance(columns, Mapping):
        sheet = read_sheet(
            source, lambda text: _strip(text) in columns.values() or is_heading(_COLUMNS, text), ParameterError
        )
        headings = [_strip(heading) for heading in sheet.headings]
        return sheet.cells.reindex(columns=range(len(headings))).set_axis(headings, axis=1)
    with source.open("rb") as file:
        has_headings = not _NUMBERS_ONLY.fullmatch(file.readline(10_000).decode("latin-1"))
    if source.suffix.lower() in (".xlsx", ".xlsm", ".xls") or (has_headings and columns is None):
        return source
    rows = [row for row in read_rows(source, ParameterError) if not row[0].startswith("#")]
    if not isinstance(columns, Sequence) or isinstance(columns, str) or not rows or len(columns) > len(rows[0]):
        fix = advise("name its first columns in their order, as in {columns=['x', 'y', 'elevation']}")
        raise ParameterError(what, rule="needs headings", value=join_names(rows[0] if rows else ()), fix=fix)
    # pandas numbers the columns that have no names.
    is_numbered = (labels := [cell for cell in rows[0] if cell]) == [str(k) for k in range(len(labels))]
    has_row_of_headings = is_numbered or not any(cell[-1:].isdigit() for cell in rows[0])
    return pd.DataFrame([row[: len(columns)] for row in rows[has_row_of_headings:]], columns=list(columns))


def _strip(heading: str) -> str:
    """Return a heading without the mark of a comment, in which instruments write their headings."""
    return heading.lstrip("#% ").rstrip()


def _rename(cells: Path | pd.DataFrame, columns: Any) -> Path | pd.DataFrame:
    """Give the columns that the user names their standard names, with the unit of their headings."""
    if not isinstance(columns, Mapping) or isinstance(cells, Path):
        return cells
    for name, heading in columns.items():
        if name not in _COLUMNS or heading not in cells.columns:
            rule = "must map elevation, elevation_error, time, x, y, lon or lat to a heading of the table"
            fix = f"choose among {join_names(cells.columns)}"
            raise ParameterError("columns", rule=rule, value={name: heading}, fix=fix)
    notes = {heading: parse_heading(heading, ()).notes for heading in columns.values()}
    names = {old: f"{new} [{', '.join(notes[old])}]" if notes[old] else new for new, old in columns.items()}
    rivals = {*columns, *(name for kind in (_TIMES, _HEIGHTS) if set(kind) & set(columns) for name in kind)}
    if not PART_COLUMNS.isdisjoint(columns):
        rivals = (rivals - PART_COLUMNS) | set(filter(None, map(name_part, columns)))  # a year needs its month
    found = {heading: parse_heading(heading, _COLUMNS).name for heading in cells.columns if heading not in names}
    replaced = [heading for heading, name in found.items() if (name_part(name) or name) in rivals]
    renamed = cells.drop(columns=replaced).rename(columns=names)
    renamed.attrs = {ATTRIBUTE: _datum_of_heading(str(columns.get("elevation"))), **cells.attrs}
    return renamed


def _datum_of_heading(heading: str) -> str:
    named = datum_in_name(heading)
    return ELLIPSOID if named == UNKNOWN and parse_heading(heading, _COLUMNS).name in _ICESAT2_HEIGHTS else named


def _read_seconds(table: Table) -> pd.Series | None:
    """Return the times of ICESat-2, which counts seconds since 2018."""
    return pd.Series(to_time(table.numbers(_SECONDS)), name=repr(_SECONDS)) if _SECONDS in table.names else None


def _first(table: Table, names: Sequence[str]) -> str | None:
    return next((name for name in names if name in table.names), None)


def _read_heights(table: Table, column: str) -> NDArray[np.float64]:
    """Return the heights [m], NaN for fill values. A heading may hold a datum in place of a unit: "h (EGM96)"."""
    stored = table.numbers(column)
    note = table.unit(column)
    factor = 1.0 if not note or datum_in_name(note) != UNKNOWN else metres_per(note)
    heights = table.numbers(column, "m") if factor is None else stored * factor
    return np.where(np.isin(stored, _FILL_VALUES) | (np.abs(stored) >= MAX_MAGNITUDE), np.nan, heights)


def _metres_per_height(crs: Any) -> float:
    return float(crs.axis_info[2].unit_conversion_factor) if len(crs.axis_info) == 3 else 1.0


def _read_places(table: Table, geometry: gpd.GeoSeries | None, crs: Any) -> gpd.GeoSeries:
    """Return the points, with their coordinate system."""
    if geometry is not None:
        places = geometry.loc[table.index]
        if others := set(places.geom_type.dropna()) - {"Point"}:
            raise ParameterError(
                "points", rule="must be points", value=join_names(sorted(others)), fix="pass their vertices"
            )
    else:
        choices = (*_DEGREES, *_METRES) if crs is None or read_crs(crs).is_geographic else (*_METRES, *_DEGREES)
        pair = table.require_columns("lon and lat, or x and y", *choices)
        x, y = (table.numbers(name, "degree" if pair in _DEGREES else "") for name in pair)
        if pair in _METRES and table.unit(pair[0]) == "km":
            x = 1000 * x
            y = 1000 * y
        is_foreign = pair in _DEGREES and (crs is None or not read_crs(crs).is_geographic)
        places = gpd.GeoSeries(gpd.points_from_xy(x, y), table.index, 4326 if is_foreign else None)
    if places.crs is None:
        if crs is None:
            raise ParameterError(
                "points", rule="need a coordinate system", fix=advise("pass {crs='EPSG:32632'} or the like")
            )
        places = places.set_crs(read_crs(crs))
    if places.crs.is_geographic and (np.abs(places.y) > 90).any():
        value = f"{np.nanmax(np.abs(places.y)):g}"
        fix = advise("swap the columns", "pass {crs=} for coordinates in metres")
        raise ParameterError("latitudes", rule="must be within -90..90", value=value, fix=fix)
    if places.crs.is_geographic and (places.x > 180).any():
        x = places.x - 360 * (places.x > 180)
        return gpd.GeoSeries.from_xy(x, places.y, places.z if places.has_z.all() else None, crs=places.crs)
    return places
