"""The glaciers in the area of a run, and their mean speeds from its mean map."""

import geopandas as gpd
import numpy as np
import shapely
import xarray as xr
from shapely.geometry.base import BaseGeometry

from ... import areas
from ...core import grid
from ...errors import SearchError
from ...scenes._places.names import list_names
from ...scenes.aoi import project_area, resolve_aoi
from ..config import RunConfig
from .quiet import suppress_log
from .stable import ice_outlines

COLUMNS = ("id", "name", "start", "end", "v", "v_error", "cover", "area", "vx", "vy", "vx_error", "vy_error", "note")
"""The columns of `glaciers.csv`."""
_MIN_OVERLAP = 0.01
"""Share of a glacier or of the area, whichever is smaller, that both must cover: neighbours touch along a divide."""


def find_area(config: RunConfig, mean: xr.Dataset) -> BaseGeometry:
    """Return the area that the run was asked for, without its buffer, on the map; by default the whole map."""
    geobox = grid.geobox_of(mean)
    whole: BaseGeometry = geobox.extent.geom
    if config.search.aoi is None:
        return whole
    try:
        area = shapely.make_valid(project_area(resolve_aoi(config.search.aoi, config.search.outlines), geobox.crs))
    except SearchError:  # its file has moved since the run
        return whole
    return area if area.area > 0 and area.intersects(whole) else whole


def list_glaciers(config: RunConfig, mean: xr.Dataset, area: BaseGeometry) -> gpd.GeoDataFrame | None:
    """Return `id`, `name` and outline of each glacier in an area, the largest first; None if the run has none there."""
    outlines = ice_outlines(config, mean)
    if outlines is None or outlines.empty:
        return None
    places = areas.read_places(outlines, grid.geobox_of(mean))
    names = list_names(outlines).to_numpy()
    glaciers = gpd.GeoDataFrame({"id": places["name"], "name": names}, geometry=places.geometry)
    glaciers = glaciers[glaciers.intersects(area)]
    glaciers = glaciers[glaciers.intersection(area).area > _MIN_OVERLAP * np.minimum(glaciers.area, area.area)]
    return glaciers.iloc[np.argsort(-glaciers.area.to_numpy(), kind="stable")] if len(glaciers) else None


def tabulate_glaciers(mean: xr.Dataset, glaciers: gpd.GeoDataFrame) -> gpd.GeoDataFrame:
    """Return the mean velocity of each glacier of `list_glaciers`, as `areas.table` computes it."""
    with suppress_log():  # the notes of the run say what these warnings would
        table = areas.table(mean, glaciers, names="id")
    period = {end: mean.attrs[f"time_coverage_{end}"][:10] for end in ("start", "end")}
    table = table.assign(id=table["name"], name=glaciers["name"].to_numpy(), **period)
    return table[[*COLUMNS, *table.columns.intersection(["correction"]), "geometry"]]
