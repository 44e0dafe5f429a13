"""Plan a region from outlines and scene metadata alone: its units, their work and price, and what no scene covers."""

import json
import logging
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..._advice import advise_in
from ...core import ground
from ...core._runtime.cores import count_cores
from ...core._runtime.progress import begin_step, count_parts
from ...core._runtime.words import format_count, format_size
from ...core._storage import storage_of
from ...core._storage._ledger import is_store
from ...core._storage.objects import Storage
from ...errors import GridError, OgiveError, PairError, join_names
from ...kernels import Multipass
from ...products.regional._tasks import describe_error, read_state
from ...products.regional.outlines import Outlines, enclose
from ...products.regional.ownership import UnitArea
from ...store.explain import BASE, duration, explain
from ...track import track
from ...track.blocks import BATCH
from .._advice import RUN_FILE
from .._selection import SceneSource
from ..config import RunConfig
from ._cells import choose_cells
from ._ice import add_ice_pixels, fit_cells, remove_water, select_shapes
from ._logs import only_new_warnings
from ._mosaic_grid import lay_grid
from ._pairs import choose_pairs, list_candidates, select_scenes_on_ice
from ._scenes import ADRIFT, UNPAID, RegionScenes, UnitScenes, find_scenes
from ._settings import (
    check_later_steps,
    check_settings,
    find_changes,
    list_fixed_settings,
    make_change_error,
    open_output,
    resolve_windows,
)
from ._units import Unit, load_units, outline_unit
from .price import MATCHING_FRACTION, RATES, Work, estimate_work

log = logging.getLogger("ogive")

UNIT_NAMES = "units"
"""The name of the state file that lists the units of an output."""
_GROWTH = 1.1
"""If later scenes cover at least this multiple of a unit's area, a further unit is made for the new ground."""
_CONTEXT_M = 1000.0
"""Distance around a unit within which outlines are read, because its stable ground must keep clear of them too."""
_EDGE_M = 100.0
"""Distance by which an outline may reach beyond the scenes and still count as covered, as a clipped outline does."""
_COUNTS = ["ice_km2", "scenes", "pairs", "cross_orbit_pairs", *Work._fields]
_MAX_ROWS_SHOWN = 30


@dataclass(frozen=True, repr=False)
class RegionPlan:
    """The plan of a region's run. Print it for a summary.

    Parameters
    ----------
    units : pd.DataFrame
        One row for each unit: `unit`, `sensor`, `crs`, `ice_km2` (what it owns), `scenes`, `pairs`, `cross_orbit_pairs`
        (among these), `blocks`, `tile_blocks` (without skipping), `read_gb`, `stored_gb`, `core_hours`, `price_eur`,
        `memory_gb` (of a block), the dates `first` and `last`, and the `problem` for which it is skipped, if it is.
    uncovered : list of str
        The ids of the glaciers that no scene covers.
    grid : GeoBox or None
        The grid of the mosaic; None if the outlines fit on no single map, so that the plan cannot be run.
    warnings : list of str
    """

    units: pd.DataFrame
    uncovered: list[str]
    grid: GeoBox | None
    warnings: list[str]
    config: RunConfig
    outlines: Outlines
    members: dict[str, Unit]
    """The units that own ice, by name."""
    scenes: dict[str, UnitScenes]
    """The scenes of each tile, or each path and row, by its name."""
    grid_error: GridError | None = None
    """The reason why `grid` is None."""
    calibration: float | None = None
    """The time measured on one block here, divided by the estimated time; None without `calibrate_plan`."""

    @property
    def strips(self) -> bool:
        """Whether margins and narrow glaciers are matched in strips."""
        return all(unit.strips for unit in self.members.values())

    def totals(self) -> dict[str, float]:
        """Return the totals over all units: the sum of each numeric column, but the maximum of `memory_gb`."""
        totals = {name: self.units[name].to_numpy().sum().item() for name in _COUNTS}
        return totals | {"memory_gb": float(self.units["memory_gb"].max())}

    def to_json(self) -> str:
        """Serialise the units, the totals, the uncovered glaciers, the grid and the warnings."""
        grid = None
        if self.grid is not None:
            grid = {"crs": str(self.grid.crs), "shape": list(self.grid.shape), "transform": self.grid.affine[:6]}
        units = json.loads(self.units.to_json(orient="records", date_format="iso"))
        about = {"glaciers": len(self.outlines), "uncovered": self.uncovered, "grid": grid, "warnings": self.warnings}
        return json.dumps({**self.totals(), **about, "units": units})

    def summarise(self) -> list[str]:
        """Return the sentences of the summary."""
        total = self.totals()
        threads = self.config.workers or count_cores()
        area = self.outlines.table["area_km2"].sum()
        monthly_eur = total["stored_gb"] / 1000 * RATES.terabyte_month_eur
        share_of_tiles = total["blocks"] / max(total["tile_blocks"], 1)
        basis = "measured on one block:" if self.calibration else "about"

        def count(number: float, noun: str) -> str:
            return format_count(f"{number:,}", noun)

        extent = (
            f"{count(len(self.outlines), 'glacier')} of {area:,.0f} km2, {self.config.region.years}: "
            f"{count(len(self.members), 'unit')}, {count(total['scenes'], 'scene')}, "
            f"{count(total['pairs'], 'pair')} ({total['cross_orbit_pairs']:,} across orbits)"
        )
        sizes = (
            f"{count(total['blocks'], 'block')}, {share_of_tiles:.0%} of whole tiles: "
            f"{format_size(total['read_gb'])} to read, {format_size(total['stored_gb'])} to store, "
            f"{format_size(BASE + total['memory_gb'])} for a worker of one thread, plus its cache of pixels"
        )
        cost = (
            f"{basis} {total['core_hours']:,.2f} core-hours, "
            f"{duration(60 * total['core_hours'] / threads)} on {format_count(threads, 'thread')}; "
            f"in the archive's cloud region {total['price_eur']:,.2f} EUR, and {monthly_eur:,.2f} EUR a month"
        )
        lines = [extent, sizes, cost]
        if self.grid is not None:
            height, width = self.grid.shape
            size = abs(self.grid.resolution.x) * ground.map_unit(str(self.grid.crs))
            lines.append(f"mosaic: {height:,} x {width:,} cells of {size:g} m in {self.grid.crs}")
        if self.strips:
            steps = " or ".join(map(str, sorted({unit.step for unit in self.members.values()})))
            lines.append(f"Margins are matched with long, narrow chips along the outlines; cells are {steps} px wide.")
        if any(unit.choices is None for unit in self.members.values()):
            lines.append(
                "These are the pairs for ice of unknown speed. A run previews each unit first, and adapts them."
            )
        return lines

    def __repr__(self) -> str:
        columns = ["unit", "sensor", "ice_km2", "scenes", "pairs", "blocks", "read_gb", "core_hours", "price_eur"]
        table = self.units[columns].to_string(index=False, max_rows=_MAX_ROWS_SHOWN, float_format="{:.2f}".format)
        return "\n".join([table, "", *self.summarise(), *(f"Warning: {text}" for text in self.warnings)])


@advise_in(RUN_FILE)
def make_plan(
    config: RunConfig,
    *,
    outlines: str | Path | gpd.GeoDataFrame | None = None,
    source: SceneSource | None = None,
    overwrite: bool = False,
) -> RegionPlan:
    """Plan the run of a region; no pixel is read, and nothing is written.

    Parameters
    ----------
    config : RunConfig
        With a section `region`. Units that its output holds already keep their ground and their choices.
    outlines, source : optional
        A GeoDataFrame and items, in place of those that the settings name.
    overwrite : bool
        Plan as if the output were empty.

    Raises
    ------
    OgiveError
        A setting or the outlines are wrong, the years have no scenes or no pairs, or the output was matched with other
        settings.
    """
    check_settings(config)
    config = resolve_windows(config)
    output = open_output(config)
    begin_step("reading the outlines")
    middle_year = float(np.mean(config.region.list_years())) + 0.5
    glaciers = Outlines(config.region.outlines if outlines is None else outlines, config.region.ids, middle_year)
    old_units = [] if overwrite else _load_units(output, list_fixed_settings(config, glaciers))
    with only_new_warnings():
        previewed_ids = {scene for unit in old_units for scene in unit.usable}
        scenes = find_scenes(config, glaciers, source, previewed_ids)
        begin_step(f"planning {format_count(len(scenes.units), 'tile or path', 'tiles and paths')}")
        new_units, rows = _outline_new_units(scenes, old_units, config)
        remove_water([*old_units, *new_units], glaciers, config)
        members, cover = _share_out_ice(old_units, new_units, glaciers, config)
        for unit in count_parts(members.values(), len(members)):
            rows.append(describe_unit(unit, scenes.units.get(unit.scenes), config))
    units = _make_table(rows)
    if not old_units and not units["pairs"].any():
        causes = (f"{join_names(names)}: {problem}" for problem, names in units.groupby("problem")["unit"])
        value = "; ".join(causes) or "the scenes show none of the ice"
        raise PairError("region", rule="no unit has a pair of scenes", value=value, fix="add years, or relax the pairs")
    check_later_steps(config, (unit.cells for unit in members.values()))
    grid, grid_error = lay_grid(glaciers, list(members.values()), config)
    uncovered = glaciers.table["id"][cover == 0].tolist()
    partly_covered = glaciers.table["id"][(cover > 0) & (cover < 1)].tolist()
    warnings = _list_warnings(units, uncovered, partly_covered, scenes, config)
    if grid_error is not None:
        warnings.append(str(grid_error))
    if (config.stable.rock or config.stable.dem) and not any(
        unit.unpack_rock_cells().any() for unit in members.values()
    ):
        warnings.append("the section stable leaves no stable ground in any unit; check that its files cover the range")
    return RegionPlan(units, uncovered, grid, warnings, config, glaciers, members, scenes.units, grid_error)


def calibrate_plan(plan: RegionPlan) -> RegionPlan:
    """Match one block of a unit of median size here, and scale the plan's times and prices by what it took."""
    rows = plan.units[plan.units["pairs"] > 0].sort_values(["core_hours", "unit"])
    if rows.empty:
        return plan
    row = rows.iloc[len(rows) // 2]
    config = plan.config
    unit = plan.members[row["unit"]]
    begin_step(f"matching one block of {unit.name}")
    with only_new_warnings():
        cube = unit.open_cube(select_scenes_on_ice(unit, plan.scenes[unit.scenes].unpack()), config)
        kernel = unit.make_kernel(config)
        wanted = unit.unpack_wanted_cells()
        ice = add_ice_pixels(unit, select_shapes(unit, plan.outlines), config).unpack_ice_pixels()
        pairs = choose_pairs(unit, cube, config)
        matches = track(cube, pairs, kernel, stack="none", batch=BATCH, where=wanted, ice=False if ice is None else ice)
        matching_minutes = explain(matches, workers=1, calibrate=True).minutes or 0.0
    measured_hours = matching_minutes / 60 / MATCHING_FRACTION
    factor = measured_hours / row["core_hours"]
    units = plan.units.copy()
    units["price_eur"] += (factor - 1) * units["core_hours"] * RATES.core_hour_eur
    return replace(plan, units=units.assign(core_hours=factor * units["core_hours"]), calibration=factor)


def _load_units(output: Storage, settings: dict[str, Any]) -> list[Unit]:
    """Read the units of earlier runs. Changed settings are refused, unless nothing was matched with the old ones."""
    names = read_state(output, UNIT_NAMES).get("names", [])
    units = load_units(output, names)
    changes = find_changes(output, settings)
    if not changes:
        return units
    if any(is_store(storage_of(unit.store_in(output))) for unit in units):
        raise make_change_error(output, changes)
    return []


def _outline_new_units(
    region_scenes: RegionScenes, old_units: list[Unit], config: RunConfig
) -> tuple[list[Unit], list[dict[str, Any]]]:
    """Return the new units that have pairs, and the rows of the plan for the tiles that must be skipped."""
    generation = max((unit.area.generation + 1 for unit in old_units), default=0)
    new_units = []
    skipped_rows = []
    for name, scenes in sorted(region_scenes.units.items()):
        earlier_units = [unit for unit in old_units if unit.scenes == name]
        items = scenes.unpack()
        try:
            unit = outline_unit(name, scenes.group, items, config)
            if any(unit.area.polygon.area < _GROWTH * earlier.area.polygon.area for earlier in earlier_units):
                continue
            list_candidates(unit, unit.open_cube(items, config), config)  # raises if there is no pair
        except OgiveError as error:
            if isinstance(error, PairError):
                problem = "no pair of its scenes follows the rules"
            else:
                problem = describe_error(error)
            if not earlier_units:
                skipped_rows.append({"unit": name, "sensor": scenes.sensor, "scenes": len(items), "problem": problem})
        else:
            unit_name = f"{name}-{generation + 1}" if earlier_units else name
            area = replace(unit.area, name=unit_name, generation=generation)
            new_units.append(replace(unit, area=area))
    return new_units, skipped_rows


def _share_out_ice(
    old_units: list[Unit], new_units: list[Unit], outlines: Outlines, config: RunConfig
) -> tuple[dict[str, Unit], NDArray[np.float64]]:
    """Choose the cells of the new units. Return all units that own ice, by name, and how each glacier is covered.

    The coverage is 0 for none, 0.5 for a part and 1 for all of the glacier.
    """
    units = [*old_units, *new_units]
    spheres = [enclose(unit.area.polygon, unit.area.crs) for unit in units]
    centres = np.array([centre for centre, _ in spheres]).reshape(-1, 3)
    radii = np.array([radius for _, radius in spheres])
    uses_strips = isinstance(config.make_kernel(), Multipass)
    members = {}
    coverage = _Coverage(outlines)
    for k, unit in enumerate(count_parts(units, len(units))):
        near = outlines.find_near(unit.area.polygon, unit.area.crs, _CONTEXT_M)
        shapes = outlines.project(near, unit.area.crs)
        coverage.add(unit.area, near, shapes)
        if k < len(old_units):
            members[unit.name] = unit
            continue
        may_overlap = np.linalg.norm(centres - centres[k], axis=1) <= radii + radii[k]
        neighbours = [units[index].area for index in np.flatnonzero(may_overlap)]
        fitted = fit_cells(unit, shapes, config) if uses_strips else unit
        member = choose_cells(fitted, shapes, neighbours, config)
        if member is not None:
            members[unit.name] = member
    return dict(sorted(members.items())), coverage.cover


class _Coverage:
    """A record of which glaciers the units cover, to which one unit after another is added.

    Attributes
    ----------
    cover : (glaciers,) float
        0 if no unit reaches the glacier, 1 if the units together cover all of it, and 0.5 if they cover a part.
    """

    def __init__(self, outlines: Outlines) -> None:
        self.cover = np.zeros(len(outlines))
        self._outlines = outlines
        self._covered_vertices: dict[int, NDArray[np.bool_]] = {}

    def add(self, area: UnitArea, positions: NDArray[np.intp], shapes: NDArray[np.object_]) -> None:
        """Update `cover` with a unit, given the `positions` of the outlines near it and their `shapes` on its map."""
        polygon = area.polygon
        shapely.prepare(polygon)
        self.cover[positions[shapely.covers(polygon, shapes)]] = 1
        is_cut = shapely.intersects(polygon, shapes) & (self.cover[positions] < 1)
        for position in positions[is_cut].tolist():
            lon, lat = shapely.get_coordinates(self._outlines.in_degrees(position)).T
            is_covered = area.measure_depth(lon, lat, "EPSG:4326") > -_EDGE_M
            if position in self._covered_vertices:
                is_covered |= self._covered_vertices[position]
            self._covered_vertices[position] = is_covered
            self.cover[position] = 1 if is_covered.all() else 0.5


def describe_unit(unit: Unit, scenes: UnitScenes | None, config: RunConfig) -> dict[str, Any]:
    """Return a unit's row in the table of the plan: its scenes, pairs, and estimated work and price."""
    row = {"unit": unit.name, "sensor": unit.sensor, "crs": unit.area.crs, "ice_km2": unit.ice_km2, "problem": ""}
    items = [] if scenes is None else select_scenes_on_ice(unit, scenes.unpack())
    try:
        if len(items) < 2:
            raise PairError("scenes", rule="at least two must reach the ice")
        cube = unit.open_cube(items, config)
        pairs = choose_pairs(unit, cube, config)
    except PairError:
        return row | {"scenes": len(items), "problem": "no pair of its scenes on the ice follows the rules"}
    work = estimate_work(unit, cube, pairs, unit.make_kernel(config))
    return row | {
        "scenes": len({*pairs["id1"], *pairs["id2"]}),
        "pairs": len(pairs),
        "cross_orbit_pairs": int((~pairs["same_orbit"]).sum()),
        "first": pairs["t1"].min(),
        "last": pairs["t2"].max(),
        **work._asdict(),
    }


def _make_table(rows: list[dict[str, Any]]) -> pd.DataFrame:
    """Return `RegionPlan.units` from its rows; skipped units get zeros for their missing counts."""
    table = pd.DataFrame(rows, columns=["unit", "sensor", "crs", *_COUNTS, "first", "last", "problem"])
    table[_COUNTS] = table[_COUNTS].astype(float).fillna(0)
    integers = dict.fromkeys(("scenes", "pairs", "cross_orbit_pairs", "blocks", "tile_blocks"), int)
    dates = dict.fromkeys(("first", "last"), "M8[ns]")
    table = table.astype(integers).astype(dates)
    crs = table["crs"].astype(object).where(table["crs"].notna(), "")
    return table.assign(crs=crs).sort_values("unit", ignore_index=True)


def _list_warnings(
    units: pd.DataFrame, uncovered: list[str], partly_covered: list[str], scenes: RegionScenes, config: RunConfig
) -> list[str]:
    """Return sentences on the glaciers, years, units and scenes that the plan lacks, and on what it must pay."""
    warnings = []
    if uncovered:
        warnings.append(f"no scene covers {len(uncovered)} of the glaciers: {join_names(uncovered)}")
    if partly_covered:
        names = join_names(partly_covered)
        warnings.append(f"scenes cover only a part of {len(partly_covered)} of the glaciers: {names}")
    empty_years = [str(year) for year in config.region.list_years() if not scenes.by_year[year]]
    if empty_years:
        warnings.append(f"there is no scene of {join_names(empty_years)}")
    for problem, skipped in units[units["problem"] != ""].groupby("problem")["unit"]:
        verb = "is" if len(skipped) == 1 else "are"
        warnings.append(f"{join_names(skipped)} {verb} skipped: {problem}")
    for reason in (UNPAID, ADRIFT, "without the band to match", "radar"):
        if ids := scenes.left_out.get(reason):
            subject = format_count(len(ids), "scene is left out: it is", "scenes are left out: they are")
            warnings.append(f"{subject} {reason}")
    return warnings + scenes.describe_payment(units)
