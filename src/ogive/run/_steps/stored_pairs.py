"""The pairs that a run has stored stay as they are, whichever pairs and times its scenes would get today."""

import logging
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from ... import store
from ...core._attrs import ORBITS
from ...core._storage import storage_of
from ...core._storage._ledger import is_store
from ...store._append import pair_names
from ...track._overpasses import SceneCoverage
from ...track._scenes import MATCHED_PAIRS, MAX_BASELINE_ERROR_FRACTION, build_scene_table
from ...track.ladder import candidate_pairs
from ...track.pairs import EVERY_TILE, select_pairs
from .._defaults.choices import chooses_pairs
from ..config import MATCHES, RunConfig, pair_rules

log = logging.getLogger("ogive")

Names = Sequence[tuple[Any, ...]]
_NEW_RUN = "Fix: make a new run in another folder"


def as_stored(config: RunConfig, cube: xr.Dataset) -> xr.Dataset:
    """The cube that gives the pairs of a begun run again, with a warning if these are wrong.

    Matches without orbits were begun by a version of ogive that paired all tiles with each other, and dated scenes
    without a time of day at midnight.
    """
    path = Path(config.output) / MATCHES
    if not is_store(storage_of(path)):
        return cube
    stored = store.open_velocity(path, partial=True)
    if ORBITS[0] not in stored.variables:
        _warn_of_faults(cube, stored, path)
        cube = _noted(cube, EVERY_TILE, True)
    dates, names = stored_dates(stored), cube["scene_id"].values
    scenes = zip(names, cube["time"].values, cube["time_error"].values, strict=True)
    times = np.array(
        [dates.get(name, time) if error and _same_day(dates.get(name), time) else time for name, time, error in scenes]
    )
    if np.array_equal(times, cube["time"].values):
        return cube
    return cube.assign_coords(time=times.astype("datetime64[ns]")).isel(time=np.lexsort([names.astype(str), times]))


def stored_dates(stored: xr.Dataset) -> dict[str, np.datetime64]:
    """The scenes of a store, and when they were taken."""
    names, dates = (
        np.concatenate([stored[f"{name}{k}"].values for k in (1, 2)]) for name in ("image_id", "acquisition_date_img")
    )
    return dict(zip(names.astype(str).tolist(), dates, strict=True))


def with_stored(config: RunConfig, cube: xr.Dataset, pairs: pd.DataFrame, stored: Names) -> pd.DataFrame:
    """Today's pairs without those whose ground a stored one shows, and with the stored ones of other tiles."""
    known = set(stored)
    table = pairs
    if missing := known - set(_names(pairs)):
        rules, every_tile = pair_rules(config.pairs), _noted(cube, EVERY_TILE, True)
        every = candidate_pairs(every_tile, rules) if chooses_pairs(config) else select_pairs(every_tile, rules)
        if any(rows := [pair in missing for pair in _names(every)]):
            table = pd.concat([pairs, every.loc[rows, pairs.columns]], ignore_index=True)
    is_stored = np.array([pair in known for pair in _names(table)])
    table = table[
        ~SceneCoverage(build_scene_table(cube)).is_redundant(table["i1"].to_numpy(), table["i2"].to_numpy(), is_stored)
    ]
    table.attrs = pairs.attrs
    return table


def after(cube: xr.Dataset, stored: Names) -> xr.Dataset:
    """The cube whose pairs leave to the stored ones the cells that these have measured."""
    return _noted(cube, MATCHED_PAIRS, stored)


def _noted(cube: xr.Dataset, key: str, value: Any) -> xr.Dataset:
    copy = cube.copy()
    copy.encoding = {**cube.encoding, key: value}
    return copy


def _names(pairs: pd.DataFrame) -> list[tuple[Any, ...]]:
    return list(zip(pairs["id1"], pairs["id2"], strict=True))


def _same_day(one: np.datetime64 | None, other: np.datetime64) -> bool:
    return one is not None and bool(one.astype("datetime64[D]") == other.astype("datetime64[D]"))


def _warn_of_faults(cube: xr.Dataset, stored: xr.Dataset, path: Path) -> None:
    """Warn of stored pairs that today's rules would not make, or would give another span."""
    if "stack_count" in stored:
        return
    position = {name: k for k, name in enumerate(cube["scene_id"].values)}
    places = np.array([[position.get(name, -1) for name in pair] for pair in pair_names(stored)], np.int64)
    found = (places >= 0).all(axis=1)
    (i, j), ground, times = places[found].T, SceneCoverage(build_scene_table(cube)), cube["time"].values
    if count := int((ground.is_simultaneous(i, j) | ground.is_redundant(i, j)).sum()):
        text = "%s: %d of its %d pairs lie within one overpass or repeat the ground of another tile, and stay. %s"
        log.warning(text, path, count, found.size, _NEW_RUN)
    days = (times[j] - times[i]) / np.timedelta64(1, "D")
    estimated = np.maximum(*(cube["time_error"].values[k] for k in (i, j))) > 0
    if count := int(
        (estimated & (np.abs(stored["date_dt"].values[found] - days) > MAX_BASELINE_ERROR_FRACTION * days)).sum()
    ):
        text = "%s: %d of its %d pairs count from midnight for want of a time of day, so their speeds are wrong. %s"
        log.warning(text, path, count, found.size, _NEW_RUN)
