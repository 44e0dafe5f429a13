"""Preserve the stored pairs of a run, even if the current rules would give its scenes other pairs or times."""

import logging
from collections.abc import Sequence

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import ArrayLike

from ... import store
from ...clean._geometry import label_geometries
from ...core import grid as grids
from ...core import ground, provenance
from ...core._attrs import GEOMETRIES, ORBITS
from ...core._runtime.words import format_count
from ...core._storage import storage_of
from ...core._storage._ledger import LostError, is_store
from ...core._storage.paths import AnyPath, as_path
from ...cube._pixel_sizes import SAME_SIZE_RATIO, group_sizes, list_native_pixels
from ...store._append import pair_names
from ...track._geometries import ANY_GEOMETRY, restore_geometries
from ...track._orbits import is_assumed
from ...track._order import order_for_blocks
from ...track._overpasses import SceneCoverage
from ...track._partners import Positions
from ...track._scenes import MATCHED_PAIRS, MAX_BASELINE_ERROR_FRACTION, build_scene_table
from ...track.ladder import candidate_pairs
from ...track.pairs import EVERY_TILE, select_pairs
from .._defaults.choices import chooses_pairs
from ..config import MATCHES, RunConfig, pair_rules
from .ice import read_history

log = logging.getLogger("ogive")

PairId = tuple[str, ...]
"""The ids of the two scenes of a pair."""
PairIds = Sequence[PairId]
_NEW_RUN_FIX = "Fix: make a new run in another folder"


def restore_stored_cube(config: RunConfig, cube: xr.Dataset) -> xr.Dataset:
    """Return the cube that reproduces the pairs of a started run, and warn if those pairs are faulty.

    What the store lacks shows the pairing rules of the version of ogive that began it:

    - No orbits: all tiles were paired with each other, and scenes without a time of day were dated at midnight.
    - No assumed orbits: scenes were paired regardless of the orbits that ogive now assumes for them.
    - No geometries: scenes were paired regardless of their geometry.
    """
    path = as_path(config.output) / MATCHES
    if not is_store(storage_of(path)):
        return cube
    try:
        stored = store.open_velocity(path, partial=True)
    except LostError:  # its table of pairs is gone; `write` compares what is left
        return cube
    cube = restore_geometries(cube, stored)
    has_orbits = ORBITS[0] in stored.variables
    if not has_orbits:
        _warn_of_faults(cube, stored, path)
        cube = _with_encoding(cube, EVERY_TILE, True)
    if not has_orbits or not is_assumed(stored[ORBITS[0]].values).any():
        cube = _rename_assumed_orbits(cube, np.where(cube["sensor"].values == "image", "none", ""))
    if GEOMETRIES[0] not in stored.variables:
        cube = _with_encoding(cube, ANY_GEOMETRY, True)
    return _restore_times(cube, stored)


def _restore_times(cube: xr.Dataset, stored: xr.Dataset) -> xr.Dataset:
    """Return the cube in which each scene with an estimated time of day has the time that the store gave it."""
    stored_times = read_scene_dates(stored)
    ids = cube["scene_id"].values
    restored = []
    for scene, time, time_error in zip(ids, cube["time"].values, cube["time_error"].values, strict=True):
        if time_error and scene in stored_times and _is_same_day(stored_times[scene], time):
            restored.append(stored_times[scene])
        else:
            restored.append(time)
    times = np.array(restored)
    if np.array_equal(times, cube["time"].values):
        return cube
    order = np.lexsort([ids.astype(str), times])
    return cube.assign_coords(time=times.astype("datetime64[ns]")).isel(time=order)


def order_pairs(config: RunConfig, cube: xr.Dataset, pairs: pd.DataFrame) -> pd.DataFrame:
    """Put the pairs of a run in the order in which they are matched and stored, and number them anew.

    A begun run keeps the order of its store.
    """
    order = _read_stored_order(config, pairs)
    if order is None:
        order = order_for_blocks(build_scene_table(cube), pairs)
    ordered = pairs.iloc[order].reset_index(drop=True)
    return ordered.assign(pair_id=pairs["pair_id"].to_numpy())


def _read_stored_order(config: RunConfig, pairs: pd.DataFrame) -> Positions | None:
    """Return the rows of the pairs in the order of a run's matches; None unless these hold the same pairs."""
    path = as_path(config.output) / MATCHES
    if not is_store(storage_of(path)):
        return None
    try:
        stored = pair_names(store.open_store(path, partial=True))
    except LostError:  # its table of pairs is gone; `write` compares what is left
        return None
    row_of_pair = {pair: row for row, pair in enumerate(list_pair_ids(pairs))}
    if sorted(stored) != sorted(row_of_pair):
        return None
    return np.array([row_of_pair[pair] for pair in stored], np.int64)


def find_enforced_pixel(config: RunConfig, cube: xr.Dataset) -> float | None:
    """Return the pixel size [m] to which a begun run must resample all scenes; None if it need not.

    An earlier version resampled scenes of several pixel sizes to one, and its runs go on in that way. A warning is
    logged if this enlarges coarse images, whose speeds may then be too low.
    """
    history = read_history(config.output)
    geobox = grids.geobox_of(cube)
    if config.cube.resolution is not None or not history.get("resampled") or provenance.OWN_PIXELS in history:
        return None
    stored_size = history["cube"]["pixel_size"]
    is_stored = np.isin(cube["scene_id"].values, history["items"])
    native_sizes = list_native_pixels(cube)[is_stored]
    if len(group_sizes(native_sizes)) < 2:
        return None
    if native_sizes.max() > SAME_SIZE_RATIO * stored_size:
        text = "%s: was begun with pixels of %g m enlarged to %g m, which may read too slow. %s"
        log.warning(text, as_path(config.output) / MATCHES, native_sizes.max(), stored_size, _NEW_RUN_FIX)
    return float(stored_size * ground.metres_per_unit(geobox))


def label_stored_pairs(stored: xr.Dataset, cube: xr.Dataset) -> xr.Dataset:
    """Return the matches labelled with the geometry of each scene, which comes from the cube if the store lacks it."""
    processing_baselines = dict(zip(cube["scene_id"].values, cube["processing_baseline"].values, strict=True))
    return label_geometries(stored, processing_baselines)


def read_scene_dates(stored: xr.Dataset) -> dict[str, np.datetime64]:
    """Return the acquisition time of each scene of a store, by id."""
    ids = np.concatenate([stored["image_id1"].values, stored["image_id2"].values])
    dates = np.concatenate([stored["acquisition_date_img1"].values, stored["acquisition_date_img2"].values])
    return dict(zip(ids.astype(str).tolist(), dates, strict=True))


def merge_stored_pairs(config: RunConfig, cube: xr.Dataset, pairs: pd.DataFrame, stored: PairIds) -> pd.DataFrame:
    """Merge the stored pairs of a run into the table of the pairs that the current rules choose.

    Stored pairs of other tiles are added, and new pairs whose ground a stored pair covers are dropped.
    """
    stored_ids = set(stored)
    table = pairs
    if missing := stored_ids - set(list_pair_ids(pairs)):
        rules = pair_rules(config.pairs)
        every_tile = _with_encoding(_rename_assumed_orbits(cube, "none"), EVERY_TILE, True)
        all_pairs = candidate_pairs(every_tile, rules) if chooses_pairs(config) else select_pairs(every_tile, rules)
        is_missing = [pair in missing for pair in list_pair_ids(all_pairs)]
        if any(is_missing):
            table = pd.concat([pairs, all_pairs.loc[is_missing, pairs.columns]], ignore_index=True)
    is_stored = np.array([pair in stored_ids for pair in list_pair_ids(table)])
    coverage = SceneCoverage(build_scene_table(cube))
    is_redundant = coverage.is_redundant(table["i1"].to_numpy(), table["i2"].to_numpy(), is_stored)
    table = table[~is_redundant]
    table.attrs = pairs.attrs
    return table


def exclude_matched_cells(cube: xr.Dataset, stored: PairIds) -> xr.Dataset:
    """Return a copy of the cube that tells `track` to skip, in new pairs, the cells that stored pairs have measured."""
    return _with_encoding(cube, MATCHED_PAIRS, stored)


def list_pair_ids(pairs: pd.DataFrame) -> list[PairId]:
    """Return the ids of both scenes for each row of a table of pairs."""
    return list(zip(pairs["id1"], pairs["id2"], strict=True))


def _rename_assumed_orbits(cube: xr.Dataset, names: ArrayLike) -> xr.Dataset:
    """Return the cube with its assumed orbits renamed. Scenes of the orbit "none" are paired; those of "" are not."""
    orbits = cube["relative_orbit"]
    renamed = np.where(is_assumed(orbits.values), names, orbits.values)
    return cube.assign_coords(relative_orbit=orbits.copy(data=renamed))


def _with_encoding(cube: xr.Dataset, key: str, value: bool | PairIds) -> xr.Dataset:
    """Return a copy of the cube with a rule for its pairs in `encoding`, where `track` looks for it."""
    copy = cube.copy()
    copy.encoding = {**cube.encoding, key: value}
    return copy


def _is_same_day(time1: np.datetime64, time2: np.datetime64) -> bool:
    return bool(time1.astype("datetime64[D]") == time2.astype("datetime64[D]"))


def _warn_of_faults(cube: xr.Dataset, stored: xr.Dataset, path: AnyPath) -> None:
    """Warn of stored pairs that the current rules would not make, or would give another baseline."""
    if "stack_count" in stored:
        return
    position = {name: k for k, name in enumerate(cube["scene_id"].values)}
    scene_indices = np.array([[position.get(name, -1) for name in pair] for pair in pair_names(stored)], np.int64)
    in_cube = (scene_indices >= 0).all(axis=1)
    first, second = scene_indices[in_cube].T
    all_pairs = format_count(in_cube.size, "pair")

    coverage = SceneCoverage(build_scene_table(cube))
    is_needless = coverage.is_simultaneous(first, second) | coverage.is_redundant(first, second)
    if is_needless.any():
        text = "%s: %d of its %s lie within one overpass or repeat the ground of another tile, and stay. %s"
        log.warning(text, path, int(is_needless.sum()), all_pairs, _NEW_RUN_FIX)

    times = cube["time"].values
    time_errors = cube["time_error"].values
    days = (times[second] - times[first]) / np.timedelta64(1, "D")
    has_estimated_time = np.maximum(time_errors[first], time_errors[second]) > 0
    baseline_error = np.abs(stored["date_dt"].values[in_cube] - days)
    is_misdated = has_estimated_time & (baseline_error > MAX_BASELINE_ERROR_FRACTION * days)
    if is_misdated.any():
        text = "%s: %d of its %s count from midnight for want of a time of day, so their speeds are wrong. %s"
        log.warning(text, path, int(is_misdated.sum()), all_pairs, _NEW_RUN_FIX)
