"""The pairs that a run has stored: how a resumed run gets the same ones, and how an update adds to them."""

from collections.abc import Sequence

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import ArrayLike

from ... import store
from ...core._attrs import ORBITS
from ...core._storage import storage_of
from ...core._storage._ledger import Ledger, LostError, is_store
from ...core._storage.paths import as_path
from ...kernels import Multipass
from ...store._append import pair_names
from ...track import blocks
from ...track._orbits import is_assumed
from ...track._order import fit_batch, order_for_blocks
from ...track._overpasses import SceneCoverage
from ...track._partners import Positions
from ...track._scenes import MATCHED_PAIRS, build_scene_table
from ...track.ladder import candidate_pairs
from ...track.pairs import EVERY_TILE, select_pairs
from .._defaults.choices import UserKernel, chooses_pairs
from ..config import MATCHES, RunConfig, pair_rules

PairId = tuple[str, ...]
"""The ids of the two scenes of a pair."""
PairIds = Sequence[PairId]


def open_begun_matches(config: RunConfig) -> xr.Dataset | None:
    """Open the matches in a run's output, finished or not; None without them, or if their table of pairs is gone."""
    path = as_path(config.output) / MATCHES
    if not is_store(storage_of(path)):
        return None
    try:
        return store.open_store(path, partial=True)
    except LostError:  # `write` compares what is left
        return None


def restore_stored_cube(config: RunConfig, cube: xr.Dataset) -> xr.Dataset:
    """Return the cube that reproduces the pairs of a begun run: further scenes may suggest other orbits and times."""
    if (stored := open_begun_matches(config)) is None:
        return cube
    if not is_assumed(stored[ORBITS[0]].values).any():
        cube = _rename_assumed_orbits(cube, np.where(cube["sensor"].values == "image", "none", ""))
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


def choose_batch(config: RunConfig, cube: xr.Dataset, n_pairs: int, kernel: UserKernel) -> int | None:
    """Return the number of pairs in a block, or None for that of `track`. A begun run keeps the blocks of its store."""
    if not isinstance(kernel, Multipass):
        return None
    storage = storage_of(as_path(config.output) / MATCHES)
    plan = Ledger(storage).plan() if is_store(storage) else None
    batch = plan.chunks[0][0] if plan else fit_batch(blocks.plan(cube, n_pairs, kernel))
    return batch if batch > blocks.BATCH else None


def _read_stored_order(config: RunConfig, pairs: pd.DataFrame) -> Positions | None:
    """Return the rows of the pairs in the order of a run's matches; None unless these hold the same pairs."""
    if (matches := open_begun_matches(config)) is None:
        return None
    stored = pair_names(matches)
    row_of_pair = {pair: row for row, pair in enumerate(list_pair_ids(pairs))}
    if sorted(stored) != sorted(row_of_pair):
        return None
    return np.array([row_of_pair[pair] for pair in stored], np.int64)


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
    """Return the cube with its assumed and unknown orbits renamed. Scenes of "none" are paired; those of "" are not."""
    orbits = cube["relative_orbit"]
    renamed = np.where(is_assumed(orbits.values) | (orbits.values == ""), names, orbits.values)
    return cube.assign_coords(relative_orbit=orbits.copy(data=renamed))


def _with_encoding(cube: xr.Dataset, key: str, value: bool | PairIds) -> xr.Dataset:
    """Return a copy of the cube with a rule for its pairs in `encoding`, where `track` looks for it."""
    copy = cube.copy()
    copy.encoding = {**cube.encoding, key: value}
    return copy


def _is_same_day(time1: np.datetime64, time2: np.datetime64) -> bool:
    return bool(time1.astype("datetime64[D]") == time2.astype("datetime64[D]"))
