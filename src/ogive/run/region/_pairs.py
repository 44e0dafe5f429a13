"""Choose the pairs of a region's unit: several baselines within each orbit, and short pairs across orbits.

They are thinned out where the archive has many scenes.
"""

from collections.abc import Callable
from dataclasses import asdict, replace
from typing import Any

import numpy as np
import pandas as pd
import pystac
import shapely
import xarray as xr
from numpy.typing import NDArray

from ...core import ground
from ...errors import PairError
from ...track.ladder import cross_orbit_pairs
from .._defaults.borrowing import choose_scenes, gains_by_borrowing, list_annual_pairs
from .._defaults.choices import Choices, may_borrow, may_thin
from .._defaults.thinning import is_dense, reaches_into, thin_pairs
from .._steps.stored_pairs import PairIds
from ..config import RunConfig, pair_rules
from ._units import Unit, project_footprints

_MAX_ICE_POINTS = 2000
"""Largest number of cells of ice that are tested against the footprint of a scene."""


def select_scenes_on_ice(unit: Unit, items: list[pystac.Item]) -> list[pystac.Item]:
    """Return the scenes whose footprint reaches the unit's ice: an orbit may cover just a corner of a tile."""
    rows, columns = np.nonzero(unit.unpack_ice_cells())
    affine = unit.cells.affine
    stride = rows.size // _MAX_ICE_POINTS + 1
    x = affine.c + affine.a * (columns[::stride] + 0.5)
    y = affine.f + affine.e * (rows[::stride] + 0.5)
    footprints = project_footprints(items, unit.area.crs)
    return [
        item
        for item, shape in zip(items, footprints, strict=True)
        if shape is None or shapely.intersects_xy(shape, x, y).any()
    ]


def choose_pairs(
    unit: Unit, cube: xr.Dataset, config: RunConfig, is_matched: Callable[[tuple[str, str]], bool] = lambda _: False
) -> pd.DataFrame:
    """Return the pairs of a unit to match: all candidates, thinned in dense years to what the annual means need.

    `is_matched` tells whether a pair of scene ids is stored already. Each orbit is thinned separately, because it may
    be the only one that sees some of the ice.

    Raises
    ------
    PairError
        There is none.
    """
    pairs = list_candidates(unit, cube, config, is_matched)
    years = config.region.list_years()
    if not needs_thinning(pairs, config):
        return pairs
    pairs["is_matched"] = [is_matched(pair) for pair in zip(pairs["id1"], pairs["id2"], strict=True)]
    choices = unit.choices or Choices()
    pixel_size = ground.pixel_size(unit.grid)
    orbits = _split_orbits(pairs)
    selected = pairs["is_borrowed"].to_numpy(bool, copy=True)
    for within in orbits.values():
        selected[within.index] = thin_pairs(within, years, choices, pixel_size)
    # Pairs across orbits are short, and their parallax is fitted jointly: keep all, except between two dense orbits.
    for year in years:
        dense_orbits = [orbit for orbit, within in orbits.items() if is_dense(within, year)]
        joins_dense_orbits = pairs["orbit1"].isin(dense_orbits) & pairs["orbit2"].isin(dense_orbits)
        is_needed = ~pairs["same_orbit"] & ~joins_dense_orbits
        selected |= is_needed.to_numpy() & reaches_into(pairs, year)
    return pairs[selected].reset_index(drop=True)


def needs_thinning(candidates: pd.DataFrame, config: RunConfig) -> bool:
    """Return True if an orbit has so many pairs in a year that they are thinned, and the run file allows thinning."""
    orbits = _split_orbits(candidates).values()
    years = config.region.list_years()
    return may_thin(config) and any(is_dense(within, year) for within in orbits for year in years)


def _split_orbits(pairs: pd.DataFrame) -> dict[str, pd.DataFrame]:
    """Return the pairs within each orbit, by its name; pairs across orbits and of borrowed scenes are left out."""
    own = pairs[pairs["same_orbit"] & ~pairs["is_borrowed"]]
    return {str(orbit): within for orbit, within in own.groupby("orbit1")}


def list_candidates(
    unit: Unit, cube: xr.Dataset, config: RunConfig, is_matched: Callable[[tuple[str, str]], bool] = lambda _: False
) -> pd.DataFrame:
    """Return a unit's candidate pairs that overlap the region's years, by date; `same_orbit` is False across orbits.

    Where a scene is previewed, the cloud over the ice replaces its stated cloud cover when partners are chosen. The
    columns `clear1` and `clear2` are the shares of the ice that the images show, `orbit1` and `orbit2` their orbits.
    `is_borrowed` marks the annual pairs of borrowed scenes; `is_matched` is that of `choose_pairs`.

    Raises
    ------
    PairError
        There is none.
    """
    shares = np.array([unit.usable.get(scene, np.nan) for scene in cube["scene_id"].values])  # NaN: not previewed
    cloud = np.where(np.isnan(shares), cube["cloud_cover"].values, 100 * (1 - shares))
    scenes = cube.assign_coords(cloud_cover=("time", cloud)).isel(time=np.flatnonzero(shares != 0))
    choices = unit.choices or Choices()
    rules = pair_rules(config.pairs)
    # Pairs across orbits are chosen apart, because they must be correctable; `same_orbit: true` does not forbid them.
    same_orbit = _has_orbits(cube) or rules.same_orbit
    within_orbits = config.model_copy(update={"pairs": config.pairs | {"same_orbit": same_orbit}})
    is_own = find_own_scenes(scenes, config)
    parts = []
    if not is_own.all() and may_borrow(config) and gains_by_borrowing(choices.survey):
        annual = list_annual_pairs(within_orbits, scenes, is_own, unit.usable)
        if not annual.empty:
            kept = annual["borrowed"][[is_matched(pair) for pair in zip(annual["id1"], annual["id2"], strict=True)]]
            annual = annual[annual["borrowed"].isin(choose_scenes(annual, scenes, set(kept)))]
            parts.append(
                annual.drop(columns=["borrowed", "is_earlier", "cost"]).assign(same_orbit=True, is_borrowed=True)
            )
    positions = np.flatnonzero(is_own)
    try:
        own = _list_own_pairs(scenes.isel(time=positions), choices, within_orbits)
    except PairError:
        if not parts:
            raise
    else:
        parts.append(own.assign(i1=positions[own["i1"]], i2=positions[own["i2"]], is_borrowed=False))
    pairs: pd.DataFrame = pd.concat(parts, ignore_index=True)
    for k in "12":
        pairs[f"clear{k}"] = 1 - np.nan_to_num(scenes["cloud_cover"].values[pairs[f"i{k}"]]) / 100
        pairs[f"orbit{k}"] = scenes["relative_orbit"].values[pairs[f"i{k}"]]
    years = config.region.list_years()
    pairs = pairs[(pairs["t2"].dt.year >= years[0]) & (pairs["t1"].dt.year <= years[-1])]
    if pairs.empty:
        raise PairError("pairs", rule=f"none reaches into {config.region.years}", fix="add years")
    return pairs.sort_values(["t1", "t2", "id1", "id2"], ignore_index=True)


def find_own_scenes(cube: xr.Dataset, config: RunConfig) -> NDArray[np.bool_]:
    """Find the scenes that a unit pairs freely: those of the region's years.

    Scenes of other years count too if the run file specifies the pairs.
    """
    if config.search.borrow and not may_borrow(config):
        return np.ones(cube.sizes["time"], np.bool_)
    return np.isin(cube["time"].dt.year.values, config.region.list_years())


def _list_own_pairs(scenes: xr.Dataset, choices: Choices, config: RunConfig) -> pd.DataFrame:
    """Return the pairs of these scenes within orbits, and those across orbits whose parallax can be corrected."""
    rules = pair_rules(config.pairs)
    within = choices.pairs(config, scenes).assign(same_orbit=True)
    ranges = [(*days, 1) for days in rules.ranges()] if "days" in config.pairs else choices.rungs
    across = cross_orbit_pairs(scenes, ranges, replace(rules, reference=None))
    if across.empty or rules.reference is not None:
        return within
    return pd.concat([within, across.assign(same_orbit=False)], ignore_index=True)


def _has_orbits(cube: xr.Dataset) -> bool:
    return bool((cube["relative_orbit"].values != "").any())


def tabulate_pairs(cube: xr.Dataset, ids: PairIds, first_id: int, config: RunConfig) -> pd.DataFrame:
    """Build the table of pairs that `track` takes from pairs of scene ids, numbered from `first_id`."""
    position = {scene: k for k, scene in enumerate(cube["scene_id"].values)}
    columns: dict[str, Any] = {"pair_id": np.arange(first_id, first_id + len(ids))}
    for k in (1, 2):
        scenes = [pair[k - 1] for pair in ids]
        positions = np.array([position[scene] for scene in scenes], np.int64)
        columns[f"id{k}"] = scenes
        columns[f"i{k}"] = positions
        columns[f"t{k}"] = cube["time"].values[positions]
    pairs = pd.DataFrame(columns).assign(sensor=cube["sensor"].values[columns["i1"]])
    pairs["date_dt"] = (pairs["t2"] - pairs["t1"]).dt.total_seconds() / 86400.0
    rules = asdict(pair_rules(config.pairs))
    pairs.attrs["rules"] = {name: value for name, value in rules.items() if name in config.pairs}
    return pairs
