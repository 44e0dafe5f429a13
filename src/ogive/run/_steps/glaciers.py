"""The glaciers in the area of a run, and their mean speeds from its mean map."""

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from shapely.geometry.base import BaseGeometry

from ... import areas
from ...core import grid
from ...core._runtime.quiet import suppress_log
from ...cube.places import name_rows
from ...errors import SearchError
from ...scenes._places.labels import list_ids
from ...scenes._places.names import list_names
from ...scenes._places.outlines import keep_polygons, read_termini, read_years
from ...scenes.aoi import project_area, resolve_aoi
from ..config import RunConfig
from .extent import ice_outlines, make_water_error, trace_water

_COLUMNS = ("id", "name", "start", "end", "v", "v_error", "cover", "area", "vx", "vy", "vx_error", "vy_error", "note")
"""The columns of `glaciers.csv`."""
_OPTIONAL_COLUMNS = ("correction", "outline_year")
"""Extra columns of `glaciers.csv`: `correction` if some pairs are uncorrected, `outline_year` for dated outlines."""
_MIN_OVERLAP = 0.01
"""Overlap above which a glacier counts as in the run's area, as a share of the smaller of the two.

It excludes neighbouring glaciers, which only touch along a divide.
"""


def find_area(config: RunConfig, mean: xr.Dataset) -> BaseGeometry:
    """Return the area that the run was asked for, without its buffer and its water; by default the whole map."""
    area = _find_asked_area(config, mean)
    water = trace_water(config, mean)
    if water.is_empty:
        return area
    land = keep_polygons(area.difference(water))
    if land.is_empty:  # the area is all water, so the user wants to see the water move
        return area
    return land


def list_glaciers(config: RunConfig, mean: xr.Dataset, area: BaseGeometry) -> gpd.GeoDataFrame | None:
    """Return the glaciers in an area, the largest first; None if the run has none there.

    The columns are `id`, `name`, the `outline_year`, and the `terminus` as `read_termini` gives it.
    """
    outlines = ice_outlines(config, mean)
    if outlines is None or outlines.empty:
        return None
    ids = list_ids(outlines)
    shapes = areas.read_places(outlines, grid.geobox_of(mean)).geometry.to_numpy()
    columns = {
        "id": ids.where(ids != "", name_rows(outlines)).to_numpy(),
        "name": list_names(outlines).to_numpy(),
        "outline_year": np.floor(read_years(outlines)),
        "terminus": read_termini(outlines),
    }
    glaciers = gpd.GeoDataFrame(columns, geometry=list(shapes), crs=outlines.crs)
    # Some inventories give each piece of a glacier a row of its own.
    has_pieces = (ids.duplicated(keep=False) & (ids != "")).to_numpy()
    if has_pieces.any():
        glaciers = pd.concat([glaciers[~has_pieces], glaciers[has_pieces].dissolve("id", as_index=False)])
    glaciers = glaciers[glaciers.intersects(area)]
    overlap = glaciers.intersection(area).area
    glaciers = glaciers[overlap > _MIN_OVERLAP * np.minimum(glaciers.area, area.area)]
    # An area given by a glacier's id covers its outlines of all dates, and so perhaps tributaries that have detached.
    is_asked = glaciers["id"].isin(_list_asked_ids(config))
    if is_asked.any():
        glaciers = glaciers[is_asked]
    if glaciers.empty:
        return None
    largest_first = np.argsort(-glaciers.area.to_numpy(), kind="stable")
    return glaciers.iloc[largest_first]


def check_glaciers(config: RunConfig, cells: xr.Dataset) -> None:
    """Read the area and its glaciers as the report will, so that a faulty file is refused before the matching.

    Raises
    ------
    MaskError
        They cannot be read, or `stable.water` covers all the ice.
    """
    with suppress_log():
        list_glaciers(config, cells, find_area(config, cells))
        outlines = None if config.stable.water is None else ice_outlines(config, cells)
    if outlines is not None and outlines.empty:
        raise make_water_error()


def tabulate_glaciers(mean: xr.Dataset, glaciers: gpd.GeoDataFrame) -> gpd.GeoDataFrame:
    """Return the table for `glaciers.csv`: the mean velocity of each glacier, computed by `areas.table`."""
    with suppress_log():  # the notes of the run say what these warnings would
        table = areas.table(mean, glaciers, names="id")
    table = table.assign(
        id=table["name"],
        name=glaciers["name"].to_numpy(),
        start=mean.attrs["time_coverage_start"][:10],
        end=mean.attrs["time_coverage_end"][:10],
    )
    if glaciers["outline_year"].notna().any():
        table["outline_year"] = glaciers["outline_year"].astype("Int64").array
    optional_columns = [name for name in _OPTIONAL_COLUMNS if name in table]
    return table[[*_COLUMNS, *optional_columns, "geometry"]]


def _find_asked_area(config: RunConfig, mean: xr.Dataset) -> BaseGeometry:
    """Return `search.aoi` in the map's coordinate system; the whole map if that gives no polygon on the map."""
    geobox = grid.geobox_of(mean)
    whole: BaseGeometry = geobox.extent.geom
    if config.search.aoi is None:
        return whole
    try:
        aoi = resolve_aoi(config.search.aoi, config.search.outlines)
        area = shapely.make_valid(project_area(aoi, geobox.crs))
    except SearchError:  # its file has moved since the run
        return whole
    return keep_polygons(area) if area.area > 0 and area.intersects(whole) else whole


def _list_asked_ids(config: RunConfig) -> list[str]:
    """Return what may be a glacier's id in `search.aoi`: the text itself, or the id of a GeoJSON feature."""
    aoi = config.search.aoi
    if isinstance(aoi, dict):
        return list(list_ids(pd.DataFrame([aoi.get("properties") or {}])))
    return [aoi.strip()] if isinstance(aoi, str) else []
