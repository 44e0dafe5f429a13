"""Points with heights in tables: text, Excel, Parquet, vector files and data frames, such as those of SlideRule."""

import re
from collections.abc import Collection, Mapping, Sequence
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
from ...core._tables.sheets import read_rows, read_sheet
from ...core._tables.table import Table, parse_heading
from ...errors import ParameterError, join_names
from ...scenes._places.files import POINTS, read_vector, split_layers
from .._dems.units import metres_per
from ..datums import ATTRIBUTE, ELLIPSOID, UNKNOWN, datum_in_name, datum_of_crs, parse_datum
from .atl06 import MAX_MAGNITUDE, combine_errors, select_best, to_time

_ICESAT2_HEIGHTS = ("h_li", "h_mean", "h_corr")
"""ATL06, SlideRule's fits and ATL11: all above the ellipsoid."""
_HEIGHTS = ("elevation", *_ICESAT2_HEIGHTS, "height", "h", "z", "elev", "altitude", "alt", "ellipsoidal_height")
_ERRORS = ("elevation_error", "h_li_sigma", "h_sigma", "h_corr_sigma", "error", "sigma", "uncertainty")
_TIMES = ("date", "datetime", "time", "timestamp", "delta_time", "decimal_year", "year")
_DEGREES = (("lon", "lat"), ("longitude", "latitude"), ("long", "lat"))
_METRES = (("x", "y"), ("easting", "northing"), ("east", "north"))
_QUALITY = "atl06_quality_summary"
_GEOLOCATION = "sigma_geo_h"
_COLUMNS = frozenset(
    {*_HEIGHTS, *_ERRORS, *_TIMES, _QUALITY, _GEOLOCATION, *(name for pair in _DEGREES + _METRES for name in pair)}
)
_CONSUMED = frozenset({"date", "datetime", "time", "elevation", "elevation_error", _QUALITY})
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
    table = Table(plain, _COLUMNS, set(_TIMES) - {"delta_time"})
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
    points["time"] = _read_times(table)
    points["elevation"] = heights
    points["elevation_error"] = errors
    if ATTRIBUTE not in points or (points[ATTRIBUTE] == UNKNOWN).all():
        declared = parse_datum(getattr(cells, "attrs", {}).get(ATTRIBUTE))
        datums = [declared, datum_of_crs(places.crs), datum_in_name(heading)]
        if height in _ICESAT2_HEIGHTS:
            datums.append(ELLIPSOID)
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
    if source.suffix.lower() in (".xlsx", ".xlsm", ".xls"):
        if not isinstance(columns, Mapping):
            return source
        sheet = read_sheet(source, partial(_is_heading, named=columns.values()), ParameterError)
        headings = [str(heading) for heading in sheet[0]]
        return sheet[1].iloc[:, : len(headings)].set_axis(headings, axis=1)
    with source.open("rb") as file:
        first_line = file.readline(10_000).decode("latin-1")
    has_headings = not _NUMBERS_ONLY.fullmatch(first_line)
    if has_headings and columns is None:
        return source
    rows = [row for row in read_rows(source, ParameterError) if not row[0].startswith("#")]
    if isinstance(columns, Mapping) and rows:
        return pd.DataFrame(rows[1:], columns=rows[0])
    if not isinstance(columns, Sequence) or isinstance(columns, str) or not rows or len(columns) > len(rows[0]):
        fix = advise("name its first columns in their order, as in {columns=['x', 'y', 'elevation']}")
        raise ParameterError(what, rule="needs headings", value=join_names(rows[0] if rows else ()), fix=fix)
    # pandas numbers the columns that have no names.
    is_numbered = (labels := [cell for cell in rows[0] if cell]) == [str(k) for k in range(len(labels))]
    is_heading = is_numbered or not any(cell[-1:].isdigit() for cell in rows[0])
    return pd.DataFrame([row[: len(columns)] for row in rows[is_heading:]], columns=list(columns))


def _is_heading(text: str, named: Collection[str]) -> bool:
    return text in named or parse_heading(text, _COLUMNS).name in _COLUMNS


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
    replaced = [c for c in cells.columns if c not in names and parse_heading(c, _COLUMNS).name in rivals]
    renamed = cells.drop(columns=replaced).rename(columns=names)
    if columns.get("elevation") in _ICESAT2_HEIGHTS:
        renamed.attrs = {ATTRIBUTE: ELLIPSOID, **cells.attrs}
    return renamed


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


def _read_times(table: Table) -> NDArray[np.datetime64]:
    column = _first(table, _TIMES)
    if column is None:
        return np.full(len(table.index), np.datetime64("NaT", "ns"))
    if column == "year" and "doy" in table.names:
        return np.asarray(table.dates(column)[0] + pd.to_timedelta(table.numbers("doy") - 1, unit="D").to_numpy())
    if column == "year" and "month" in table.names:
        day = table.numbers("day") if "day" in table.names else 15
        parts = pd.DataFrame({"year": table.numbers(column), "month": table.numbers("month"), "day": day})
        return np.asarray(pd.to_datetime(parts, errors="coerce"), "M8[ns]")
    # icepyx has decoded `delta_time` already.
    if column == "delta_time" and not _holds_dates(table, column):
        return to_time(table.numbers(column))
    return table.dates(column)[0]


def _holds_dates(table: Table, column: str) -> bool:
    return any(re.match(r"\d{4}-\d\d", label) for label in table.labels(column)[:100])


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
    return places
