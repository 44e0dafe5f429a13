"""The calving fronts of a run. They are saved before the velocity is written, which omits what lies beyond them."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import geopandas as gpd
import pandas as pd
import shapely
import xarray as xr
from pydantic import BaseModel

from ..._advice import advise_in
from ...core import provenance, registry
from ...core._runtime.quiet import suppress_log
from ...core._storage.paths import delete_file, put_file
from .._advice import name_keys
from ..config import RunConfig, locate_internal

SAVED_FRONTS = "fronts.json"
"""Name of the file with a run's fronts. A GeoPackage would round the times, and so change the velocity on resuming."""
_STEP = "structure.flag_beyond_front"


@dataclass(frozen=True)
class Fronts:
    """The calving fronts of a run."""

    table: gpd.GeoDataFrame
    """The front of each date, with the date in the column `time`."""
    centreline: gpd.GeoSeries
    """One line from the ice to the water, in the coordinate system of the table."""


class _File(BaseModel, ser_json_inf_nan="constants"):
    """The content of `fronts.json`. Geometries are WKB in hexadecimal, and times ISO 8601."""

    origin: str
    crs: str
    centreline: str
    lines: list[str | None]
    times: list[str]
    columns: dict[str, list[Any]]
    attrs: dict[str, Any]


def save_fronts(output: str | Path, fronts: Fronts, origin: str) -> None:
    """Save fronts in a run's folder; `origin` is the checksum of the settings and inputs that gave them."""
    table = fronts.table
    content = _File(
        origin=origin,
        crs=table.crs.to_wkt(),
        centreline=fronts.centreline.to_crs(table.crs).iloc[0].wkb_hex,
        lines=table.geometry.to_wkb(hex=True).tolist(),
        times=[time.isoformat() for time in table["time"]],
        columns={name: table[name].tolist() for name in table.columns.drop(["time", table.geometry.name])},
        attrs=table.attrs,
    )
    put_file(locate_internal(output, SAVED_FRONTS), content.model_dump_json())


def load_fronts(output: str | Path, origin: str | None = None) -> Fronts | None:
    """Read the saved fronts; None if the file is missing or damaged, or has another checksum than a given `origin`."""
    try:
        content = _File.model_validate_json(locate_internal(output, SAVED_FRONTS).read_bytes())
        times = pd.to_datetime(content.times, format="ISO8601").as_unit("ns")
        lines = shapely.from_wkb(content.lines)
        centreline = shapely.from_wkb(content.centreline)
        table = gpd.GeoDataFrame({"time": times, **content.columns}, geometry=lines, crs=content.crs)
    except (OSError, ValueError, shapely.errors.ShapelyError):
        return None
    if origin is not None and origin != content.origin:
        return None
    table.attrs = content.attrs
    return Fronts(table, gpd.GeoSeries([centreline], crs=content.crs))


def remove_fronts(output: str | Path) -> None:
    """Delete the saved fronts; a file of that name that no run wrote stays."""
    if load_fronts(output) is not None:
        delete_file(locate_internal(output, SAVED_FRONTS))


def flag_velocity(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Lazily remove the vectors beyond the front of their dates, if the run asks for it and has fronts."""
    section = config.structure
    fronts = load_fronts(config.output) if section.fronts and section.flag_velocity else None
    if fronts is None or fronts.table.is_empty.all():
        return velocity
    structure = registry.load("steps", "structure")
    with advise_in(name_keys("structure", "centreline", "fronts")):
        flagged: xr.Dataset = structure.flag_beyond_front(velocity, fronts.table, fronts.centreline)
    return flagged


def has_current_flags(config: RunConfig, velocity: xr.Dataset) -> bool:
    """Return True if a stored velocity was flagged with the fronts that `flag_velocity` would use now.

    That includes a velocity without such flags in a run that has no fronts.
    """
    steps = provenance.read(velocity).get("steps", [])
    stored_flagging = [step for step in steps if step["step"] == _STEP]
    with suppress_log():
        flagged = flag_velocity(config, velocity)
    new_flagging = provenance.read(flagged).get("steps", [])[len(steps) :]
    return bool(stored_flagging == new_flagging)
