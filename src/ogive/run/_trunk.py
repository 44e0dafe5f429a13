"""The point on the trunk of a well-known outlet, at which a run without outlines states the speed.

The box of an outlet also holds melange and other glaciers, which may be faster. Pairs cannot tell rigid melange from
the glacier, so the point comes from the table of well-known glaciers.
"""

import math
from typing import NamedTuple

import geopandas as gpd
import shapely
import xarray as xr

from .. import flags
from ..core import grid, ground
from ..core._velocity.map_variables import Remark
from ..scenes._places.known import KnownGlacier, find_outlet
from ..store.migrations.runs import upgrade_area
from ..view._significance import find_significant
from ._steps.extent import trace_water
from ._steps.glaciers import find_area, list_glaciers
from .config import RunConfig

TRUNK = "Trunk"
"""The label of the point in the figures."""


class Trunk(NamedTuple):
    """The speed of a mean map at the point of an outlet."""

    outlet: KnownGlacier
    position: tuple[float, float]
    """x and y of the point on the map."""
    v: float = math.nan
    """The speed of its cell [meter/year]; NaN if there is a `fault`."""
    v_error: float = math.nan
    fault: str = ""
    """Why the point has no speed, as a clause; "" if it has one."""


def measure_trunk(config: RunConfig, mean: xr.Dataset) -> Trunk | None:
    """Read the map at the point of the outlet whose box is the run's area; None for other areas, or outlined ice."""
    outlet = find_outlet(upgrade_area(config.search.aoi))
    geobox = grid.geobox_of(mean)
    if outlet is None or ground.is_picture_grid(geobox):
        return None
    if list_glaciers(config, mean, find_area(config, mean)) is not None:
        return None
    point = gpd.GeoSeries([outlet.point], crs=4326).to_crs(str(geobox.crs)).iloc[0]
    position = (point.x, point.y)
    fault = _find_fault(config, mean, point)
    if fault:
        return Trunk(outlet, position, fault=fault)
    cell = mean.sel(x=point.x, y=point.y, method="nearest")
    return Trunk(outlet, position, float(cell["v"]), float(cell["v_error"]))


def _find_fault(config: RunConfig, mean: xr.Dataset, point: shapely.Point) -> str:
    """Say why the map has no good speed at a point; "" if it has one."""
    if not grid.geobox_of(mean).extent.geom.contains(point):
        return "the images do not cover that point"
    if trace_water(config, mean).intersects(point):
        return "that point lies on water"
    is_moving = find_significant(mean["v"].values, mean["v_error"].values)
    cell = mean.assign(is_moving=(("y", "x"), is_moving)).sel(x=point.x, y=point.y, method="nearest")
    if math.isnan(cell["v"]) or flags.has(cell["flag"].values, flags.INTERPOLATED):
        return "too few pairs matched there"
    if int(cell["quality"]) & Remark.CONTRADICTED:
        return "some matches there contradict the map"
    if int(cell["quality"]) & Remark.MAYBE_STUCK:
        return "the pairs there may have matched bumps that stay in place while the ice flows"
    if not cell["is_moving"]:
        return "that point does not move by clearly more than its error"
    return ""
