"""Fronts from `find_fronts` or from files of traces, as one table in the order of time."""

import logging
from collections.abc import Sequence
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core._dates import Dates, format_date, is_date_text, read_name
from ...core._inputs.numbers import check_positive
from ...core._tables.date_parts import PART_COLUMNS, name_part
from ...core._tables.table import Table, parse_heading
from ...core._tables.when import DATE_COLUMNS, read_dates
from ...errors import ParameterError, join_names
from ...scenes._places.files import (
    LAYER_MARK,
    LINES,
    layers_of,
    list_vector_files,
    read_vector,
    split_layers,
    wrap_gdal_errors,
)
from ...scenes._places.systems import CRS_FIX
from .box import Floats

log = logging.getLogger("ogive")

_DATE_FIX = advise("name the column with {date=}", "add one called date")
_NAME_WORDS = ("name", "image", "scene", "layer", "path")
"""Words in the headings of columns whose texts may hold a date. QGIS writes the last two when it merges files."""


def read_fronts(fronts: Any, date: str | None) -> gpd.GeoDataFrame:
    """Read calving fronts from files, folders or tables into one table of lines with `time` and `note`, sorted by time.

    A line may be empty. A result of `find_fronts` also keeps its columns `ice_side`, `width` and `error`.
    """
    if isinstance(fronts, list | tuple) and fronts:
        tables = [read_fronts(part, date) for part in fronts]
    elif isinstance(fronts, str | PathLike):
        tables = [
            _read_table(read_vector(source, source, ParameterError, prefer=LINES), date, source, names)
            for source, names in _list_sources(fronts)
        ]
    else:
        tables = [_read_table(fronts, date, "fronts", ())]
    joined = pd.concat([table.to_crs(tables[0].crs) for table in tables])
    return joined.sort_values("time", kind="stable", ignore_index=True)


def _read_table(fronts: Any, date: str | None, what: str, names: Sequence[str]) -> gpd.GeoDataFrame:
    if not isinstance(fronts, gpd.GeoDataFrame) or fronts.empty:
        value = "no row" if isinstance(fronts, gpd.GeoDataFrame) else type(fronts).__name__
        fix = "pass the result of find_fronts, or a vector file of lines with their dates"
        raise ParameterError(what, rule="must be a table of dated lines", value=value, fix=fix)
    if fronts.crs is None:
        raise ParameterError(what, rule="need a coordinate system", fix=CRS_FIX)
    lines = shapely.force_2d(fronts.geometry.to_numpy())
    is_empty = shapely.is_missing(lines) | shapely.is_empty(lines)
    if (is_other := ~is_empty & ~np.isin(shapely.get_type_id(lines), (1, 5))).any():
        kinds = join_names(sorted(set(fronts.geom_type[is_other])))
        fix = "trace each front as a line across the glacier"
        raise ParameterError(what, rule="must be lines", value=kinds, fix=fix)
    lines[is_empty] = shapely.LineString()
    columns = {
        "time": _read_dates(fronts, date, what, names),
        "note": fronts["note"].fillna("").to_numpy() if "note" in fronts else "",
    }
    # In a file of traces, `width` and `error` may mean anything.
    if "ice_side" in fronts:
        columns |= {name: fronts[name].to_numpy() for name in ("ice_side", "width", "error") if name in fronts}
    return gpd.GeoDataFrame(columns, geometry=lines, crs=fronts.crs)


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


def _read_dates(fronts: gpd.GeoDataFrame, date: str | None, what: str, names: Sequence[str]) -> Dates:
    """Return the dates from the columns, or from the one that is named; else from the names of features or files."""
    cells = fronts.reset_index() if fronts.index.name and fronts.index.name not in fronts else fronts
    cells = pd.DataFrame(cells.drop(columns=fronts.geometry.name))
    headings = join_names(list(map(str, cells.columns))) or "no column"
    if date is not None:
        if date not in cells:
            raise ParameterError("date", rule=f"must be a column of the fronts ({headings})", value=repr(date))
        parts = [heading for heading in cells if name_part(parse_heading(heading, PART_COLUMNS).name)]
        cells = cells[parts] if date in parts else cells[[date]].set_axis([f"date ({date})"], axis=1)
    table = Table(cells, DATE_COLUMNS, DATE_COLUMNS)
    dates = read_dates(table, what, _DATE_FIX, lambda: _read_names(table, what, () if date else names)).to_dates(what)
    if np.isnat(dates).all() and "ice_side" not in fronts:
        raise ParameterError(what, rule="must have a column of dates, or dates as names", value=headings, fix=_DATE_FIX)
    if np.isnat(dates).any() and "ice_side" not in fronts:
        log.warning("%s: %d of %d fronts have no date", what, np.isnat(dates).sum(), len(dates))
    return dates


def _read_names(table: Table, what: str, names: Sequence[str]) -> pd.Series | None:
    """Return the dates in the names of the features or their images; else that in the name of their file."""

    def read(*texts: str) -> str:
        when = read_name(texts, f"{what}, {texts[0]!r}", "add a column called date", ParameterError, periods=True)
        return "" if when is None else format_date(when)

    for column in (name for name in table.names if any(word in name for word in _NAME_WORDS)):
        labels = pd.Series(table.labels(column), name=repr(table.heading(column)))
        # Read together, 03/06/2021 gets its order from 14/09/2021.
        dates = labels if labels.map(is_date_text).all() else labels.map(read)
        if dates.any():
            return dates
    return pd.Series(read(*names), table.index, name="the file's name") if names else None


def _list_sources(path: str | PathLike[str]) -> list[tuple[str, list[str]]]:
    """Return each layer of lines in a file or a folder, with the names of that layer, its file and its folders."""
    root, named = split_layers(path)
    sources = []
    for file in list_vector_files(Path(root)) or [Path(root)]:
        with wrap_gdal_errors(str(file), ParameterError):
            layers = layers_of(path if named else file, LINES, ParameterError)
        depth = len(file.relative_to(root).parts) or 1
        folders = file.absolute().parent.parts[-depth:]
        for layer in layers:
            source = str(file) if layer is None else f"{file}{LAYER_MARK}{layer}"
            sources.append((source, [*([layer] if len(layers) > 1 and layer else []), file.stem, *reversed(folders)]))
    return sources
