"""The scenes behind pairs: one table from a cube, a table or items, and the positions of a pair's scenes in a cube."""

import logging
from collections.abc import Iterable
from typing import Any

import numpy as np
import pandas as pd
import pystac
import shapely
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import grid as grids
from ..core import ground
from ..core._dates import parse_timestamps
from ..core._runtime.words import format_count
from ..cube._any_array import MISSING_LABELS, as_cube, check_for_pairs
from ..errors import GridError, PairError, join_names
from ..scenes import _acquisitions, _footprints
from ..scenes._time_of_day import DATE_ONLY_ERROR_H
from ..scenes.search import scene_table
from ._geometries import describe_mixed, name_geometries
from ._orbits import warn_of_parallax
from ._overpasses import earlier_pairs

log = logging.getLogger("ogive")

Scenes = xr.Dataset | xr.DataArray | pd.DataFrame | Iterable[pystac.Item]
"""A cube, a scene table or items."""
SceneCollection = xr.Dataset | pd.DataFrame | list[pystac.Item]
"""A cube, a scene table or a list of items: unlike an iterator, it can be read more than once."""

MATCHED_PAIRS = "before"
"""Key in the `encoding` of a cube: ids of pairs that are matched already, and whose cells further pairs leave out."""
_TEXT_COLUMNS = ("platform", "sensor", "relative_orbit", "processing_baseline")
_NUMERIC_COLUMNS = ("cloud_cover", "cloud_cover_land", "sun_azimuth", "sun_elevation", "time_error")
"""Numeric properties of a scene; NaN where its table lacks them."""
_DEFAULTS: dict[str, Any] = {
    **dict.fromkeys(_TEXT_COLUMNS, ""),
    **dict.fromkeys(_NUMERIC_COLUMNS, np.nan),
    "loose": True,
}
MAX_BASELINE_ERROR_FRACTION = 0.01
"""Largest error of a baseline that gives no warning, as a fraction of the baseline."""
_REMAKE_FIX = advise("make the pairs from this cube: {make_pairs(cube, ...)}")


def collect_scenes(scenes: Scenes) -> SceneCollection:
    """Return any array of images as a cube, a table as it is, and items as a list."""
    if isinstance(scenes, xr.DataArray) or (isinstance(scenes, xr.Dataset) and not _is_scene_list(scenes)):
        scenes = as_cube(scenes, "scenes")
        check_for_pairs(scenes)
    return scenes if isinstance(scenes, xr.Dataset | pd.DataFrame) else list(scenes)


def _is_scene_list(dataset: xr.Dataset) -> bool:
    """Return True if a dataset names its scenes as `open_cube` does. Pairs then need neither its pixels nor a grid."""
    return "scene_id" in dataset.coords and ("sensor" in dataset.coords or not {"y", "x"} <= set(dataset.coords))


def build_scene_table(scenes: Scenes) -> pd.DataFrame:
    """Return one row per scene, with all columns that pairing needs.

    `footprint` holds shapes in metres, or None; `loose` marks a footprint that may be larger than the valid pixels.
    `time_error` is the uncertainty of the time of day [hours]. `track` is the orbit, or the path of a Landsat scene.
    """
    scenes = collect_scenes(scenes)
    table = _tabulate_cube(scenes) if isinstance(scenes, xr.Dataset) else _tabulate_items(scenes)
    table["datetime"] = _to_utc(table["datetime"], "scenes")
    for column, default in _DEFAULTS.items():
        if column not in table:
            table[column] = default
    for column in _NUMERIC_COLUMNS:
        if table[column].dtype != float:
            table[column] = table[column].astype(float)
    table["tile"] = list(map(_acquisitions.parse_tile, table["id"], table["sensor"], table["relative_orbit"]))
    orbits = table["relative_orbit"].astype(str)
    table["track"] = orbits.where(table["sensor"] != "landsat", orbits.str[:3])
    return table


def _tabulate_cube(cube: xr.Dataset) -> pd.DataFrame:
    """Return a table of a cube's scenes, with the properties that it has as coordinates, and their footprints."""
    coordinate_names = {"id": "scene_id", "datetime": "time", "loose": "footprint_is_loose"}
    coordinate_names |= {name: name for name in (*_TEXT_COLUMNS, *_NUMERIC_COLUMNS)}
    columns = {}
    for column, coordinate in coordinate_names.items():
        if coordinate in cube.coords:
            columns[column] = np.atleast_1d(cube.variables[coordinate].values)
    table = pd.DataFrame(columns)
    table["footprint"] = _footprints_in_cube(cube)
    if cube.encoding.get(MISSING_LABELS):
        table[MISSING_LABELS] = True
    return table


def _tabulate_items(scenes: pd.DataFrame | Iterable[pystac.Item]) -> pd.DataFrame:
    """Return a new scene table of items or of a table, with the details in its `attrs` turned into columns."""
    table = scenes.reset_index(drop=True).copy() if isinstance(scenes, pd.DataFrame) else scene_table(scenes)
    details = table.attrs.pop(_footprints.DETAILS_ATTR, {})
    unknown = ("", True, 0.0)
    rows = [details.get(scene_id, unknown) for scene_id in table["id"]]
    table["footprint"] = _project_footprints([footprint for footprint, _, _ in rows])
    table["loose"] = [is_loose for _, is_loose, _ in rows]
    table["time_error"] = [time_error for _, _, time_error in rows]
    return table


def _to_utc(column: "pd.Series[Any]", table: str) -> "pd.Series[Any]":
    """Convert a column of dates of any type or spelling to naive UTC; missing dates stay missing.

    `table` names the table in the error for a date that cannot be read.
    """
    if column.dtype.kind == "M":
        return column if column.dt.tz is None else column.dt.tz_convert("UTC").dt.tz_localize(None)
    dates = np.full(len(column), np.datetime64("NaT", "ns"))
    has_date = column.notna().to_numpy()
    if has_date.any():
        dates[has_date] = parse_timestamps(column[has_date].to_numpy(), f"{table}, column {column.name}")
    return pd.Series(dates, column.index)


def _parse_wkt(texts: Iterable[object]) -> NDArray[np.object_]:
    """Return the shape of each text in WKT; None for an empty text, and for a missing value such as NaN."""
    valid_texts = [text if isinstance(text, str) and text else None for text in texts]
    return np.asarray(shapely.from_wkt(np.array(valid_texts, object)))


def _footprints_in_cube(cube: xr.Dataset) -> NDArray[np.object_]:
    """Return the part of the cube that each scene covers, in metres from the origin of its map."""
    unknown = np.full(cube["time"].size, None)
    if "footprint" not in cube.coords or "crs" not in cube["footprint"].attrs:
        return unknown
    try:
        grid = grids.geobox_of(cube)
    except GridError:  # pairs need no grid; `track` refuses the cube
        return unknown
    shape_index, texts = pd.factorize(np.atleast_1d(cube["footprint"].values), use_na_sentinel=False)
    shapes = _footprints.reproject_shapes(_parse_wkt(texts), cube["footprint"].attrs["crs"], str(grid.crs))
    area: Any = grid.extent.geom
    shapes = np.where(shapely.covers(shapes, area), area, shapely.intersection(shapes, area))
    if not (ground.is_map(grid) and (shapely.area(shapes) > 0).any()):
        return unknown
    metres_per_unit = ground.pixel_size(grid) / abs(grid.resolution.x)
    return np.asarray(shapely.transform(shapes, lambda xy: xy * metres_per_unit)[shape_index])


def _project_footprints(texts: list[str]) -> NDArray[np.object_]:
    """Project footprints in degrees to an equal-area map that is centred on one of them."""
    shapes = _parse_wkt(texts)
    corners = shapely.get_coordinates(shapes)
    if not corners.size:
        return shapes
    middle_corner = np.lexsort(corners.T)[len(corners) // 2]
    longitude, latitude = corners[middle_corner]
    equal_area = f"+proj=laea +lat_0={latitude} +lon_0={longitude} +datum=WGS84"
    return _footprints.reproject_shapes(shapes, "EPSG:4326", equal_area)


def warn_of_pairs(pairs: pd.DataFrame, scenes: pd.DataFrame) -> None:
    """Warn of pairs in which an image has no time of day, or that mix orbits or geometries."""
    warn_of_parallax(pairs, scenes)
    _warn_of_uncertain_baselines(pairs, scenes)
    images = pairs[["i1", "i2"]].to_numpy().T
    geometries = name_geometries(scenes)[images]
    ids = scenes["id"].to_numpy()[images]
    if text := describe_mixed(geometries, ids, pairs["date_dt"].to_numpy()):
        log.warning("%s", text, extra={"in_notes": True})


def measure_baseline_errors(pairs: pd.DataFrame, errors_h: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the fraction by which each baseline may be off, from the errors of the scenes' times; 0 if under 1 %."""
    i = pairs["i1"].to_numpy()
    j = pairs["i2"].to_numpy()
    # Two times that were estimated in the same way have the same error, unless midnight may lie between them.
    near_midnight = (errors_h > DATE_ONLY_ERROR_H / 2) & (errors_h < DATE_ONLY_ERROR_H)
    across_midnight = (near_midnight[i] | near_midnight[j]) & np.logical_not(pairs.get("same_orbit", False))
    baseline_error_h = np.where(across_midnight, DATE_ONLY_ERROR_H, np.abs(errors_h[i] - errors_h[j]))
    fraction = baseline_error_h / 24 / pairs["date_dt"].to_numpy()
    return np.where(fraction > MAX_BASELINE_ERROR_FRACTION, fraction, 0.0)


def _warn_of_uncertain_baselines(pairs: pd.DataFrame, scenes: pd.DataFrame) -> None:
    """Warn of pairs whose baseline may be off by more than 1 %, because the time of day of an image is estimated."""
    i = pairs["i1"].to_numpy()
    j = pairs["i2"].to_numpy()
    errors_h = scenes["time_error"].to_numpy()
    relative_error = measure_baseline_errors(pairs, errors_h)
    is_uncertain = relative_error > 0
    if not is_uncertain.any():
        return
    worse_scenes = np.where(errors_h[i] > errors_h[j], i, j)[is_uncertain]
    log.warning(
        "the time of day of %s is not known, so the speeds of %d of %s may be off by up to %.0f %%, which widens "
        "their errors. Fix: give the times (dates=, the MTL file of Landsat, or the item's datetime)",
        join_names(dict.fromkeys(scenes["id"].to_numpy()[worse_scenes])),
        is_uncertain.sum(),
        format_count(len(pairs), "pair"),
        100 * relative_error[is_uncertain].max(),
    )


def locate_pairs(cube: xr.Dataset, pairs: pd.DataFrame) -> pd.DataFrame:
    """Return a copy of the pairs whose `i1` and `i2` are the positions of their scenes in this cube.

    The pairs may come from a cube with other scenes, or in another order. If this cube has another estimate of a
    scene's time of day, the dates and baselines of the pairs follow it.

    Raises
    ------
    PairError
        The cube lacks a scene of the pairs, or has another date for it.
    """
    scene_ids = cube["scene_id"].values
    times = cube["time"].values
    errors_h = cube["time_error"].values if "time_error" in cube.coords else np.zeros(times.size)
    utc_dates = {name: _to_utc(pairs[name], "pairs") for name in ("t1", "t2") if name in pairs}
    located = pairs.assign(**utc_dates)
    for image in (1, 2):
        positions = _find_positions(scene_ids, pairs, image)
        located[f"i{image}"] = positions
        if f"t{image}" not in pairs:
            continue
        in_pairs = located[f"t{image}"].to_numpy("datetime64[ns]")
        in_cube = times[positions]
        differs = in_pairs != in_cube
        # A time of day that is estimated depends on the other scenes of a cube.
        same_day = in_pairs.astype("datetime64[D]") == in_cube.astype("datetime64[D]")
        may_differ = same_day & (errors_h[positions] > 0)
        mismatched = np.flatnonzero(differs & ~may_differ)
        if mismatched.size:
            row = mismatched[0]
            cube_date = pd.Timestamp(in_cube[row])
            pair_date = pd.Timestamp(in_pairs[row])
            value = f"{scene_ids[positions[row]]} is dated {cube_date} in the cube, but {pair_date} in the pairs"
            raise PairError("pairs", rule="must be made from this cube (dates differ)", value=value, fix=_REMAKE_FIX)
        has_new_estimate = differs & (errors_h[positions] < DATE_ONLY_ERROR_H)
        if has_new_estimate.any():
            located[f"t{image}"] = np.where(has_new_estimate, in_cube, in_pairs)
            located["date_dt"] = (located["t2"] - located["t1"]).dt.total_seconds() / 86400.0
    return located


def _find_positions(scene_ids: NDArray[np.object_], pairs: pd.DataFrame, image: int) -> NDArray[np.int64]:
    """Return the position in the cube of image 1 or 2 of each pair: by its id, or as stated if the table has no ids."""
    stated: NDArray[np.int64] = np.full(len(pairs), -1)
    if f"i{image}" in pairs:
        stated = pairs[f"i{image}"].to_numpy(np.int64)
    inside = (stated >= 0) & (stated < scene_ids.size)
    if f"id{image}" not in pairs:
        if not inside.all():
            rule = f"positions must lie in the cube's {scene_ids.size} scenes"
            raise PairError("pairs", rule=rule, value=int(stated[~inside][0]), fix=_REMAKE_FIX)
        return stated
    pair_ids = pairs[f"id{image}"].to_numpy(object)
    position_of = {scene_id: position for position, scene_id in enumerate(scene_ids)}
    missing = [scene_id for scene_id in dict.fromkeys(pair_ids) if scene_id not in position_of]
    if missing:
        fix = advise("leave out their pairs", _REMAKE_FIX)
        raise PairError("pairs", rule="name scenes that this cube does not have", value=join_names(missing), fix=fix)
    by_id = np.array([position_of[scene_id] for scene_id in pair_ids], np.int64)
    # Ids need not be unique: a stated position that has the right id is kept.
    stated_ids = scene_ids[np.where(inside, stated, 0)]
    return np.where(inside & (stated_ids == pair_ids), stated, by_id)


def list_earlier_pairs(cube: xr.Dataset, pairs: pd.DataFrame) -> NDArray[np.int64]:
    """List the scenes of each pair, followed by those of the earlier pairs of the same two overpasses that overlap it.

    `i1` and `i2` of the pairs must be positions in this cube (`locate_pairs`). Pairs that the cube marks as matched
    already (`MATCHED_PAIRS`) count as earlier than all. The result has the layout of `earlier_pairs`.
    """
    position_of = {scene_id: position for position, scene_id in enumerate(cube["scene_id"].values)}
    matched = []
    for id1, id2 in cube.encoding.get(MATCHED_PAIRS, ()):
        if id1 in position_of and id2 in position_of:
            matched.append((position_of[id1], position_of[id2]))
    positions = pairs[["i1", "i2"]].to_numpy(np.int64)
    if len(pairs) == 1 and not matched:
        return positions
    return earlier_pairs(build_scene_table(cube), positions, matched)
