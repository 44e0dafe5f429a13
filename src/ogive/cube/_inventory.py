"""The glaciers of an inventory near a grid, as they were at the time of its images."""

import glob
from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache
from os import PathLike
from pathlib import Path
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr
from odc.geo.geobox import GeoBox

from ..core import grid as grids
from ..core._crs import read_crs
from ..errors import MaskError, join_names
from ..scenes._places.features import is_name
from ..scenes._places.files import split_layers, wrap_gdal_errors
from ..scenes._places.labels import ID_COLUMNS, find_columns
from ..scenes._places.outlines import (
    LAYER,
    keep_glaciers,
    list_inventory_layers,
    list_outline_layers,
    name_layer,
    read_years,
)
from ..scenes._places.rings import check_open_lines
from ._clip import select_near
from ._mask_images import is_raster
from .places import read_frame

_TIMES = ("acquisition_date_img1", "acquisition_date_img2", "mid_date", "time")
_COVERAGE = ("time_coverage_start", "time_coverage_end")
_MAX_WHOLE_BYTES = 2**20
"""The size up to which a file of outlines is read whole, not only near the grid. Outlines without an id then keep their
row numbers in the file."""
_Stamp = frozenset[tuple[Path, int, int, int, int]]


class Inventory(NamedTuple):
    """The outlines near a grid.

    Attributes
    ----------
    glaciers : GeoDataFrame
        Polygons with their attributes. The index counts the rows of the source, from 0 on.
    others : GeoDataFrame
        The rows that are left out: other surveys, repeats, points and open lines.
    """

    glaciers: gpd.GeoDataFrame
    others: gpd.GeoDataFrame


def has_rows(source: Any) -> bool:
    """Test whether outlines are a table of features: a vector file, a folder, GeoJSON or a GeoDataFrame."""
    if isinstance(source, Mapping):
        return isinstance(source.get("type"), str)
    return isinstance(source, str | PathLike | gpd.GeoDataFrame | gpd.GeoSeries) and not is_raster(source)


def read_inventory(source: Any, grid: Any, *, crs: Any = None, margin: float = 0.0) -> Inventory:
    """Read the glacier outlines near a grid from all layers of a source.

    Where a glacier was mapped several times, the outline nearest to the dates of the grid is kept, or the latest if the
    grid has no dates.

    A run asks for its outlines dozens of times, so the last results are kept for as long as their files are unchanged.

    Parameters
    ----------
    source
        A vector file, a folder, GeoJSON or a GeoDataFrame.
    grid : xr.Dataset, xr.DataArray or GeoBox
    crs : optional
        Coordinate system of a source that declares none.
    margin : float
        Distance around the grid in which outlines are needed [its units].
    """
    geobox = grids.geobox_of(grid)
    margin += 2 * max(abs(geobox.resolution.x), abs(geobox.resolution.y))
    what = str(source) if isinstance(source, str | PathLike) else f"outlines ({type(source).__name__})"
    if not is_name(source) or _measure_file(source) is None:
        table = read_frame(source, what, geobox, crs=crs, margin=margin).reset_index(drop=True)
        return _select_glaciers(table, what, geobox, margin, _find_year(grid))
    with wrap_gdal_errors(what, MaskError):
        layers = tuple((layer, _stamp_files(layer)) for layer in list_outline_layers(source))
    glaciers, others = _read_layers(layers, geobox, None if crs is None else read_crs(crs), margin, _find_year(grid))
    return Inventory(glaciers.copy(), others.copy())


def select_surveys(source: Any, grid: xr.Dataset, *, crs: Any = None) -> Any:
    """Return all glaciers of an inventory, near the grid or not, as `read_inventory` chooses them.

    Rows without a polygon stay. A source without the ids of an inventory is returned as it is.
    """
    geobox = grids.geobox_of(grid)
    if isinstance(source, gpd.GeoDataFrame) and find_columns(source.columns, ID_COLUMNS):
        table = read_frame(source, "places", geobox, crs=crs)
    elif is_name(source) and (layers := list_inventory_layers(source)):
        table = _join_layers(layers, geobox, crs, None)
    else:
        return source
    numbered = table.reset_index(drop=True)
    is_polygon = numbered.geom_type.isin(["Polygon", "MultiPolygon"]) & ~numbered.is_empty
    glaciers = _keep_nearest_surveys(numbered[is_polygon], _find_year(grid))
    return table[~is_polygon.to_numpy() | numbered.index.isin(glaciers.index)]


@lru_cache(maxsize=8)
def _read_layers(
    layers: tuple[tuple[str, _Stamp], ...], geobox: GeoBox, crs: Any, margin: float, year: float | None
) -> Inventory:
    """Read and concatenate layers. Each comes with the state of its files, which only serves as a key of the cache."""
    names = [layer for layer, _ in layers]
    is_small = len(names) == 1 and (_measure_file(names[0]) or 0) <= _MAX_WHOLE_BYTES
    table = _join_layers(names, geobox, crs, None if is_small else margin)
    return _select_glaciers(table, join_names(names), geobox, margin, year)


def _join_layers(layers: list[str], geobox: GeoBox, crs: Any, margin: float | None) -> gpd.GeoDataFrame:
    tables = []
    for layer in layers:
        table = read_frame(layer, layer, geobox, crs=crs, margin=margin)
        tables.append(table.assign(**{LAYER: name_layer(layer)}))
    return pd.concat([table.to_crs(tables[0].crs) for table in tables], ignore_index=True)


def _select_glaciers(
    table: gpd.GeoDataFrame, what: str, geobox: GeoBox, margin: float, year: float | None
) -> Inventory:
    check_open_lines(table, what, MaskError)
    table = table.loc[select_near(table.geometry, geobox, margin).index]
    glaciers = _keep_nearest_surveys(table, year)
    return Inventory(glaciers, table.drop(glaciers.index))


def _keep_nearest_surveys(table: gpd.GeoDataFrame, year: float | None) -> gpd.GeoDataFrame:
    return keep_glaciers(table, year or np.nanmax(read_years(table), initial=0.0))


def _stamp_files(layer: str) -> _Stamp:
    """Describe the state of a layer's file and of those that go with it, such as the .dbf and .prj of a Shapefile."""
    path = Path(split_layers(layer)[0]).absolute()
    companions = path.glob("*") if path.is_dir() else path.parent.glob(f"{glob.escape(path.stem)}.*")
    states = set()
    for file in (path, *companions):
        with suppress(OSError):  # a broken link, or a journal that has just gone
            status = file.stat()
            states.add((file, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns))
    return frozenset(states)


def _measure_file(source: str | PathLike[str]) -> int | None:
    """Return the size of a file or folder [bytes]; None for an id, or a path that cannot be read."""
    try:
        return Path(split_layers(source)[0]).stat().st_size
    except (OSError, ValueError):
        return None


def _find_year(grid: Any) -> float | None:
    """Return the middle of the period that a cube, pairs, a series or a map cover, as a year with its fraction."""
    if not isinstance(grid, xr.Dataset):
        return None
    times = [np.ravel(grid[name].values) for name in _TIMES if name in grid.variables and grid[name].dtype.kind == "M"]
    stated = pd.to_datetime(
        [str(grid.attrs.get(name)) for name in _COVERAGE], errors="coerce", format="mixed", utc=True
    )
    dates = (pd.DatetimeIndex(np.concatenate(times)) if times else stated).dropna()
    if dates.empty:
        return None
    middle = dates.min() + (dates.max() - dates.min()) / 2
    return float(middle.year + middle.day_of_year / 366)
