"""The scenes behind pairs: one table of them, whatever they come as, and where those of a pair stand in a cube."""

import logging
from collections.abc import Iterable
from typing import Any

import numpy as np
import pandas as pd
import pystac
import shapely
import xarray as xr
from numpy.typing import NDArray

from ..core import grid as grids
from ..core import ground
from ..core._dates import stamps
from ..errors import GridError, PairError, listed
from ..scenes import _acquisitions, _footprints
from ..scenes._time_of_day import UNKNOWN
from ..scenes.search import scene_table
from ._overpasses import earlier_pairs

log = logging.getLogger("ogive")

Scenes = xr.Dataset | pd.DataFrame | Iterable[pystac.Item]

BEFORE = "before"
"""Key in the `encoding` of a cube: ids of pairs that are matched already, and whose cells further pairs leave out."""
_TEXTS = ("platform", "sensor", "relative_orbit", "processing_baseline")
_NUMBERS = ("cloud_cover", "cloud_cover_land", "sun_azimuth", "sun_elevation", "time_error")
"""Of a scene, as far as its table has them."""
TOLERATED = 0.01
"""Error of the time between two images, as a share of it."""
_REMAKE = "make the pairs from this cube: make_pairs(cube, ...)"


def table_of(scenes: Scenes) -> pd.DataFrame:
    """One row for each scene, with all columns that pairs ask for; `footprint` holds shapes in metres, or None."""
    if isinstance(scenes, xr.Dataset):
        columns = {"id": "scene_id", "datetime": "time", "loose": "footprint_is_loose"}
        columns |= {name: name for name in (*_TEXTS, *_NUMBERS)}
        table = pd.DataFrame(
            {ours: np.atleast_1d(scenes[c].values) for ours, c in columns.items() if c in scenes.coords}
        )
        table["footprint"] = _in_cube(scenes)
    else:
        table = scenes.reset_index(drop=True).copy() if isinstance(scenes, pd.DataFrame) else scene_table(scenes)
        details = table.attrs.pop(_footprints.DETAILS, {})
        texts, loose, errors = ([details.get(name, ("", True, 0.0))[k] for name in table["id"]] for k in range(3))
        table["footprint"], table["loose"], table["time_error"] = _on_one_map(texts), loose, errors
    table["datetime"] = _utc(table["datetime"], "scenes")
    for column in _TEXTS:
        table[column] = table.get(column, pd.Series("", index=table.index))
    for column in _NUMBERS:
        table[column] = table.get(column, pd.Series(np.nan, index=table.index)).astype(float)
    table["loose"] = table.get("loose", True)
    table["tile"] = [_acquisitions.tile_named(*row) for row in table[["id", "sensor", "relative_orbit"]].to_numpy()]
    orbits = table["relative_orbit"].astype(str)
    table["track"] = orbits.where(table["sensor"] != "landsat", orbits.str[:3])
    return table


def _utc(column: "pd.Series[Any]", table: str) -> "pd.Series[Any]":
    """A column of dates, of whatever type or spelling, in UTC without a zone; missing ones stay missing."""
    if column.dtype.kind == "M":
        return column if column.dt.tz is None else column.dt.tz_convert("UTC").dt.tz_localize(None)
    dates, given = np.full(len(column), np.datetime64("NaT", "ns")), column.notna().to_numpy()
    if given.any():
        dates[given] = stamps(column[given].to_numpy(), f"{table}, column {column.name}")
    return pd.Series(dates, column.index)


def _shapes(texts: Iterable[Any]) -> NDArray[Any]:
    return np.asarray(shapely.from_wkt(np.array([t if t and isinstance(t, str) else None for t in texts], object)))


def _in_cube(cube: xr.Dataset) -> NDArray[Any]:
    """The part of the cube that each scene shows, in metres from the origin of its map."""
    unknown = np.full(cube["time"].size, None)
    if "footprint" not in cube.coords or "crs" not in cube["footprint"].attrs:
        return unknown
    try:
        grid = grids.geobox_of(cube)
    except GridError:  # pairs need no grid; `track` refuses the cube
        return unknown
    numbers, texts = pd.factorize(np.atleast_1d(cube["footprint"].values), use_na_sentinel=False)
    shapes = _footprints.moved(_shapes(texts), cube["footprint"].attrs["crs"], str(grid.crs))
    area: Any = grid.extent.geom
    shapes = np.where(shapely.covers(shapes, area), area, shapely.intersection(shapes, area))
    if not (ground.is_map(grid) and (shapely.area(shapes) > 0).any()):
        return unknown
    metres = ground.pixel_size(grid) / abs(grid.resolution.x)
    return np.asarray(shapely.transform(shapes, lambda xy: xy * metres)[numbers])


def _on_one_map(texts: list[Any]) -> NDArray[Any]:
    """Footprints in degrees, on a map round one of them."""
    shapes = _shapes(texts)
    corners = shapely.get_coordinates(shapes)
    if not corners.size:
        return shapes
    longitude, latitude = corners[np.lexsort(corners.T)[len(corners) // 2]]
    return _footprints.moved(shapes, "EPSG:4326", f"+proj=laea +lat_0={latitude} +lon_0={longitude} +datum=WGS84")


def warn_of_mixtures(pairs: pd.DataFrame, scenes: pd.DataFrame) -> None:
    """Warn of pairs in which one image has no time of day, or the two are of different collections of Landsat."""
    i, j = pairs["i1"].to_numpy(), pairs["i2"].to_numpy()
    names, errors = scenes["id"].to_numpy(), scenes["time_error"].to_numpy()
    # Two times that were estimated alike are off alike, unless midnight may lie between them.
    near_midnight = (errors > UNKNOWN / 2) & (errors < UNKNOWN)
    across = (near_midnight[i] | near_midnight[j]) & ~pairs["same_orbit"].to_numpy()
    share = np.where(across, UNKNOWN, np.abs(errors[i] - errors[j])) / 24 / pairs["date_dt"].to_numpy()
    if (off := share > TOLERATED).any():
        log.warning(
            "the time of day of %s is not known, so the speeds of %d of %d pairs may be off by up to %.0f %%. "
            "Fix: give the times (dates=, the MTL file of Landsat, or the item's datetime), or take longer pairs",
            listed(dict.fromkeys(names[np.where(errors[i] > errors[j], i, j)[off]])),
            off.sum(),
            len(pairs),
            100 * share[off].max(),
        )
    rows = scenes[["id", "sensor", "processing_baseline"]].to_numpy()
    collections = np.array([_acquisitions.landsat_collection(*row) for row in rows])
    if (mixed := (collections[i] != collections[j]) & (collections[i] >= 0) & (collections[j] >= 0)).any():
        used = np.union1d(i[mixed], j[mixed])
        log.warning(
            "%d of %d pairs mix Landsat %s, whose images may lie a pixel or more apart, which looks like flow. "
            "Fix: get %s from Collection 2, or correct the pairs on stable ground",
            mixed.sum(),
            len(pairs),
            " and ".join(_acquisitions.COLLECTIONS[k] for k in np.unique(collections[used])),
            listed(names[used[collections[used] < 2]]),
        )


def located(cube: xr.Dataset, pairs: pd.DataFrame) -> pd.DataFrame:
    """Pairs with the positions that their scenes have in this cube, which may have gained, lost or reordered scenes.

    Raises
    ------
    PairError
        The cube lacks a scene of the pairs, or has another date for it.
    """
    names, times = cube["scene_id"].values, cube["time"].values
    errors = cube["time_error"].values if "time_error" in cube.coords else np.zeros(times.size)
    found = pairs.assign(**{name: _utc(pairs[name], "pairs") for name in ("t1", "t2") if name in pairs})
    for k in "12":
        at = _positions(names, pairs, k)
        found[f"i{k}"] = at
        if f"t{k}" not in pairs:
            continue
        stated, ours = found[f"t{k}"].to_numpy("datetime64[ns]"), times[at]
        # A time of day that is estimated depends on the other scenes of a cube.
        estimated = (errors[at] > 0) & (stated.astype("datetime64[D]") == ours.astype("datetime64[D]"))
        if (wrong := np.flatnonzero((stated != ours) & ~estimated)).size:
            row = wrong[0]
            value = f"{names[at[row]]} is of {pd.Timestamp(ours[row])}, in the pairs of {pd.Timestamp(stated[row])}"
            raise PairError("pairs", rule="must be made from this cube (dates differ)", value=value, fix=_REMAKE)
        if (better := (stated != ours) & (errors[at] < UNKNOWN)).any():
            found[f"t{k}"] = np.where(better, ours, stated)
            found["date_dt"] = (found["t2"] - found["t1"]).dt.total_seconds() / 86400.0
    return found


def _positions(names: NDArray[Any], pairs: pd.DataFrame, k: str) -> NDArray[np.int64]:
    """Where image k of each pair stands: by its id, and in a table without ids as it says."""
    at: NDArray[np.int64] = pairs[f"i{k}"].to_numpy(np.int64) if f"i{k}" in pairs else np.full(len(pairs), -1)
    inside = (at >= 0) & (at < names.size)
    if f"id{k}" not in pairs:
        if not inside.all():
            rule = f"positions must lie in the cube's {names.size} scenes"
            raise PairError("pairs", rule=rule, value=int(at[~inside][0]), fix=_REMAKE)
        return at
    wanted = pairs[f"id{k}"].to_numpy(object)
    position = {name: number for number, name in enumerate(names)}
    if missing := [name for name in dict.fromkeys(wanted) if name not in position]:
        fix = f"leave out their pairs, or {_REMAKE}"
        raise PairError("pairs", rule="name scenes that this cube does not have", value=listed(missing), fix=fix)
    # Ids need not be unique: a position that fits is kept.
    fits = inside & (names[np.where(inside, at, 0)] == wanted)
    return np.where(fits, at, np.array([position[name] for name in wanted], np.int64))


def with_earlier(cube: xr.Dataset, pairs: pd.DataFrame) -> NDArray[np.int64]:
    """`earlier_pairs` of located pairs, in their order and after those that the cube names."""
    position = {name: number for number, name in enumerate(cube["scene_id"].values)}
    before = [(position[a], position[b]) for a, b in cube.encoding.get(BEFORE, ()) if a in position and b in position]
    return earlier_pairs(table_of(cube), pairs[["i1", "i2"]].to_numpy(np.int64), before)
