"""The report's notes on the glacier outlines: their origin, their age, and the water that may pass for ice."""

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr
from shapely.geometry.base import BaseGeometry

from ... import masks
from ...core import grid as grids
from ...core import ground
from ...core._runtime.words import format_count
from ...cube._inventory import Inventory, has_rows, read_inventory
from ...errors import join_names
from ...scenes._places.outlines import LAYER, read_years
from .._answer import measure_speed
from .._paper.phrases import format_range
from .._steps.extent import find_seen_water, rasterize_shapes, trace_named_water, trace_water
from .._steps.fronts import load_fronts
from .._steps.outlines import describe_outlines
from .._trunk import TRUNK, Trunk
from ..config import RunConfig
from ..report import format_value

CALVING_ADVICE = (
    "Most calving glaciers have retreated since they were outlined. You can also give a current outline in the "
    "setting stable.ice, or let structure.fronts find the front."
)
MELANGE_ADVICE = "Otherwise, floating ice in the fjord also affects any reported change of speed."
_CALVING_SPEED_M_YR = 500.0
"""A run without outlines warns of melange above this speed, which few glaciers that end on land reach."""
_FRONT_CELLS = 4
"""A glacier's front counts as known if water lies within this distance of its outline [cells]."""


def describe_ice(config: RunConfig, mean: xr.Dataset, glaciers: gpd.GeoDataFrame | None) -> str:
    """Return the note "Ice": the origin and years of the outlines, and any water in them; "" if nothing is to say.

    `glaciers` comes from `list_glaciers`.
    """
    source = config.stable.ice
    if source is None:
        return describe_outlines(config, [])
    files = []
    survey = ""
    if has_rows(source):
        inventory = read_inventory(source, mean, crs=config.stable.crs)
        files = list(dict.fromkeys(inventory.glaciers.get(LAYER, [])))
        if glaciers is not None:
            survey = _describe_survey(inventory, glaciers)
    origin = describe_outlines(config, files)
    if not origin and len(files) > 1:
        origin = f"The outlines are those of {join_names(files)}."
    return " ".join(filter(None, [origin, survey, _describe_water(config, mean)]))


def describe_melange(config: RunConfig, mean: xr.Dataset, area: BaseGeometry, trunk: Trunk | None) -> str:
    """Return a warning that a run without outlines may show something other than its glacier; "" if there is none."""
    doubts = []
    if trunk is not None and not trunk.fault and not trunk.outlet.is_behind_fronts:
        doubts.append(f'the point "{TRUNK}" is unchecked: confirm in map.png that it is on the glacier, not the fjord')
    if _may_show_melange(config, mean, area):
        doubts.append(
            "if the glacier calves, the fastest ice of the map may be melange: outline the water in the setting "
            "stable.water, or the glacier in stable.ice"
        )
    return "; ".join(doubts)


def _may_show_melange(config: RunConfig, mean: xr.Dataset, area: BaseGeometry) -> bool:
    """Test whether a map without outlines is as fast as a calving glacier, and nothing marks the water on it."""
    if ground.is_picture_grid(grids.geobox_of(mean)):
        return False
    if not trace_named_water(config, mean).is_empty or find_seen_water(config, mean).beyond_front.any():
        return False
    return measure_speed(mean, area, is_ice=False).v_fastest > _CALVING_SPEED_M_YR


def describe_calving(config: RunConfig, mean: xr.Dataset, glaciers: gpd.GeoDataFrame) -> str:
    """Return a warning about glaciers that end in water and whose calving front is unknown; "" if there are none.

    A front is known if water was named or detected near the outline, or if a line of `structure.fronts` crosses it.
    """
    calving = glaciers[glaciers["terminus"] != ""]
    if calving.empty:
        return ""
    reach = _FRONT_CELLS * abs(grids.geobox_of(mean).resolution.x)
    calving = calving[~calving.dwithin(trace_water(config, mean), reach)]
    fronts = load_fronts(config.output) if config.structure.fronts and config.structure.flag_velocity else None
    if fronts is not None:
        front_lines = fronts.table.to_crs(calving.crs).union_all()
        calving = calving[~calving.intersects(front_lines)]
    if calving.empty:
        return ""
    largest = calving.iloc[0]
    glacier = "the glacier"
    if len(glaciers) > 1:
        glacier = largest["name"] or largest["id"]
    text = f"{glacier} ends in {largest['terminus']}"
    n_others = len(calving) - 1
    if n_others:
        verb = "does" if n_others == 1 else "do"
        text += f" (as {verb} {n_others} more)"
    outline = "its outline"
    if np.isfinite(largest["outline_year"]):
        outline += f" of {largest['outline_year']:.0f}"
    return (
        f"{text}, and drifting ice inside {outline} may make the speed too high: outline the water in the setting "
        "stable.water"
    )


def _describe_survey(inventory: Inventory, glaciers: gpd.GeoDataFrame) -> str:
    """State the years of the outlines, and the years of any unused outlines of the same ice."""
    years = glaciers["outline_year"].dropna()
    if years.empty:
        return ""
    subject = "The outline is" if len(glaciers) == 1 else "The outlines are"
    period = format_range(f"{years.min():.0f}", f"{years.max():.0f}")
    text = f"{subject} from {period}"
    others = inventory.others.to_crs(glaciers.crs)
    others = others[others.intersects(glaciers.union_all()) & (others.area > 0)]
    other_years = pd.Series(np.floor(read_years(others))).dropna()
    unused_years = sorted(set(other_years) - set(years))
    if not unused_years:
        return f"{text}."
    versions = format_count(len(unused_years), "other version")
    listed = ", ".join(f"{year:.0f}" for year in unused_years)
    return f"{text}, which is closer in time to the images than {versions} ({listed})."


def _describe_water(config: RunConfig, mean: xr.Dataset) -> str:
    """Say how much of the area inside the outlines is not counted as ice, and why; "" if all of it is."""
    geobox = grids.geobox_of(mean)
    is_named = rasterize_shapes([trace_named_water(config, mean)], geobox)
    seen = find_seen_water(config, mean)
    cells_by_reason = {
        "lie in stable.water": is_named,
        "lie beyond the front": seen.beyond_front,
        "at the terminus look like open water (their matches are random)": seen.open_water & ~is_named,
    }
    is_outlined = masks.ice(config.stable.ice, mean, crs=config.stable.crs).values
    parts = []
    for reason, cells in cells_by_reason.items():
        area_km2 = (cells & is_outlined).sum() * ground.pixel_size(geobox) ** 2 / 1e6
        if area_km2:
            parts.append(f"{format_value(area_km2, digits=2)} km² {reason}")
    if not parts:
        return ""
    return f"Inside the outlines, {', and '.join(parts)}: these do not count as ice."
