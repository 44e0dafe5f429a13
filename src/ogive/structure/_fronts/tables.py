"""Fronts from `find_fronts` or from files of traces, as one table in the order of time."""

import re
from os import PathLike
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core._dates import Dates
from ...core._inputs.numbers import check_positive
from ...core._tables.dates import parse_date_columns
from ...errors import ParameterError, join_names
from ...scenes._places.files import LINES, read_vector
from ...scenes._places.systems import CRS_FIX
from .box import Floats

_DATE_NAMES = ("time", "date", "datetime", "timestamp", "datum", "fecha", "dato", "decimalyear", "decyear", "decdate")
"""The column names that are recognised as dates, in lower case and without separators, in order of preference."""
_DATE_FIX = advise("name the column with {date=}", "add one called date")


def read_fronts(fronts: Any, date: str | None) -> gpd.GeoDataFrame:
    """Read calving fronts from files or tables into one table of lines with `time` and `note`, sorted by time.

    A line may be empty. A result of `find_fronts` also keeps its columns `ice_side`, `width` and `error`.
    """
    if isinstance(fronts, list | tuple) and fronts:
        tables = [read_fronts(part, date) for part in fronts]
        return _sort(pd.concat([table.to_crs(tables[0].crs) for table in tables]))
    if isinstance(fronts, str | PathLike):
        fronts = read_vector(fronts, str(fronts), ParameterError, prefer=LINES)
    if not isinstance(fronts, gpd.GeoDataFrame) or fronts.empty:
        value = "no row" if isinstance(fronts, gpd.GeoDataFrame) else type(fronts).__name__
        fix = "pass the result of find_fronts, or a vector file of lines with their dates"
        raise ParameterError("fronts", rule="must be a table of dated lines", value=value, fix=fix)
    if fronts.crs is None:
        raise ParameterError("fronts", rule="need a coordinate system", fix=CRS_FIX)
    lines = shapely.force_2d(fronts.geometry.to_numpy())
    is_empty = shapely.is_missing(lines) | shapely.is_empty(lines)
    if (is_other := ~is_empty & ~np.isin(shapely.get_type_id(lines), (1, 5))).any():
        kinds = join_names(sorted(set(fronts.geom_type[is_other])))
        fix = "trace each front as a line across the glacier"
        raise ParameterError("fronts", rule="must be lines", value=kinds, fix=fix)
    lines[is_empty] = shapely.LineString()
    columns = {
        "time": _read_dates(fronts, date),
        "note": fronts["note"].fillna("").to_numpy() if "note" in fronts else "",
    }
    # In a file of traces, `width` and `error` may mean anything.
    if "ice_side" in fronts:
        columns |= {name: fronts[name].to_numpy() for name in ("ice_side", "width", "error") if name in fronts}
    return _sort(gpd.GeoDataFrame(columns, geometry=lines, crs=fronts.crs))


def choose_width(fronts: gpd.GeoDataFrame, width: float | None) -> float | None:
    """Return the width that was asked for, or else that of the box in which the fronts were found [m]."""
    if width is None and "width" in fronts and fronts["width"].notna().any():
        width = fronts["width"].min()
    return None if width is None else check_positive("width", width, "give it in metres")


def surround(fronts: gpd.GeoDataFrame) -> GeoBox:
    """Return a grid that encloses the fronts, projected if they are in degrees. At least one must not be empty."""
    lines = fronts.geometry[~fronts.is_empty]
    if fronts.crs.is_geographic:
        lines = lines.to_crs(lines.iloc[:1].estimate_utm_crs() if abs(lines.total_bounds[1]) < 80 else _polar(lines))
    left, bottom, right, top = lines.total_bounds
    return GeoBox.from_bbox((left - 1, bottom - 1, right + 1, top + 1), lines.crs, shape=(2, 2), tight=True)


def to_days(dates: Any) -> Floats:
    """Return dates as days since 2000; NaN for NaT."""
    return np.asarray((np.asarray(dates, "M8[ns]") - np.datetime64("2000-01-01")) / np.timedelta64(1, "D"), np.float64)


def _polar(lines: gpd.GeoSeries) -> str:
    return "EPSG:3413" if lines.total_bounds[1] > 0 else "EPSG:3031"


def _sort(fronts: gpd.GeoDataFrame) -> gpd.GeoDataFrame:
    return fronts.sort_values("time", kind="stable", ignore_index=True)


def _read_dates(fronts: gpd.GeoDataFrame, date: str | None) -> Dates:
    """Return the dates from the column that is named, or from the one that looks like it."""
    table = fronts.reset_index() if fronts.index.name and fronts.index.name not in fronts else fronts
    headings = [name for name in table.columns if name != fronts.geometry.name]
    if date is not None and date not in headings:
        rule = f"must be a column of the fronts ({join_names(list(map(str, headings)))})"
        raise ParameterError("date", rule=rule, value=repr(date))
    names = {re.sub(r"\(.*\)|[\W_]", "", str(heading).lower()): heading for heading in headings}
    known = [names[name] for name in _DATE_NAMES if name in names]
    if "time" in names and not pd.api.types.is_datetime64_any_dtype(table[names["time"]]):
        known = [*known[1:], known[0]]  # beside a date, it is the time of day
    similar = [heading for name, heading in names.items() if "date" in name.replace("update", "")]
    if date is None and not known and {"year", "month", "day"} <= set(names):
        parts = table[[names[part] for part in ("year", "month", "day")]].apply(pd.to_numeric, errors="coerce")
        column = pd.to_datetime(parts.set_axis(["year", "month", "day"], axis=1), errors="coerce")
        return np.asarray(column, "M8[ns]")
    if date is None and not known and len(similar) > 1:
        raise ParameterError("fronts", rule="have several columns of dates", value=join_names(similar), fix=_DATE_FIX)
    candidates = [date] if date is not None else [*known, *similar, *([names["year"]] if "year" in names else [])]
    if not candidates:
        value = join_names(list(map(str, headings))) or "no column"
        raise ParameterError("fronts", rule="need a column of dates", value=value, fix=_DATE_FIX)
    heading = str(candidates[0])
    return parse_date_columns([table[candidates[0]]], [heading], f"column {heading!r}", ParameterError)[0]
