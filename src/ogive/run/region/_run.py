"""The steps of a region's run. Each inspects the output first, so the same call resumes a run and updates it."""

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import TYPE_CHECKING, Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ... import store
from ..._advice import advise, advise_in
from ...core import provenance
from ...core._inputs.urls import is_url
from ...core._runtime.progress import begin_step
from ...core._runtime.words import format_count
from ...core._storage import open_ledger, storage_of
from ...core._storage.lock import hold_folder
from ...core._storage.objects import Folder, Storage
from ...core._storage.paths import as_path
from ...core._velocity.period import BORROW_STEP, record_years
from ...errors import StoreError, command
from ...products.regional._cogs import renew_cogs
from ...products.regional._registration.cleaning import DEFAULT_CLEANING
from ...products.regional._registration.table import ShiftSource
from ...products.regional._stac import write_catalog
from ...products.regional._store import MosaicStore
from ...products.regional._tasks import STATE, Executor, has_object, hash_values, read_state, write_state
from ...products.regional._vectors import UnitState, describe_mixed_pairs
from ...products.regional.build import (
    MatchedUnit,
    Registered,
    build_mosaic,
    register_units,
    renew_rock_checks,
    renew_sunlight,
)
from ...scenes import sensors
from ...scenes._antimeridian import project_to_lonlat
from ...scenes._remote.kept import keep_searches
from .._advice import RUN_FILE
from .._paper import FILES, describe_region
from .._paper.phrases import name_with_parameters
from .._paper.rock import describe_rock_of_units
from .._scheduler import client_of, compute_on
from .._schema.region import RUN
from .._selection import SceneSource
from .._steps.period import BORROWING_NOTE
from .._steps.replacement import finish_replacement, is_being_replaced
from .._steps.unit_series import renew_series
from ..config import RunConfig
from ._ice import number_outlines, rasterize_outlines
from ._logs import only_new_warnings
from ._matching import Outcome, Watch, assert_units_reproducible, identify_matches, match_units
from ._notes import describe_step, list_notes
from ._overwrite import clear_region, prepare_successor, replace_region
from ._report import write_report
from ._settings import SETTINGS, list_fixed_settings, open_output, read_cleaning, save_settings
from ._units import Unit, save_unit
from .plan import UNIT_NAMES, RegionPlan, make_plan
from .result import OUTCOMES, RegionResult

if TYPE_CHECKING:
    from distributed import Client

log = logging.getLogger("ogive")

_REPORT = "report"
_UNIT_COLUMNS = ["unit", "sensor", "crs", "ice_km2", "scenes", "pairs", "cross_orbit_pairs", "blocks", "first", "last"]


@advise_in(RUN_FILE)
def run_region(
    config: RunConfig,
    *,
    client: "Client | None" = None,
    watch: Watch | None = None,
    outlines: str | Path | gpd.GeoDataFrame | None = None,
    source: SceneSource | None = None,
    overwrite: bool = False,
) -> RegionResult:
    """Map a region. The same call resumes after an interruption, and adds the scenes that have come since.

    Parameters
    ----------
    config : RunConfig
        With a section `region`.
    client : distributed.Client, optional
        Default: the cluster that `config.cluster` specifies.
    watch : callable, optional
        As in `ogive.write`, with the path of a unit's store as its first argument.
    outlines, source : optional
        As in `make_plan`.
    overwrite : bool
        As in `ogive.run.run`.

    Raises
    ------
    OgiveError
        See `make_plan`; the cluster is gone, the output cannot be written, or all units failed. Units that fail beside
        others only warn: see `RegionResult.failed`.
    """
    if is_being_replaced(as_path(config.output)):
        with _hold(open_output(config)):
            finish_replacement(as_path(config.output), clear_region)
    with compute_on(client, config.patience), keep_searches(config.output, renew=overwrite) as searches:
        plan = make_plan(config, outlines=outlines, source=source, overwrite=overwrite)
        searches.will_resume = plan.grid is not None
        return _run_plan(plan, client, watch, overwrite=overwrite)


def _run_plan(plan: RegionPlan, client: "Client | None", watch: Watch | None, *, overwrite: bool) -> RegionResult:
    """Lock the output, match and register the units, and write the products."""
    config = plan.config
    if plan.grid is None:
        raise plan.grid_error or AssertionError
    for line in plan.summarise()[:3]:
        log.info("%s", line)
    for warning in plan.warnings:
        log.warning("%s", warning)
    output = open_output(config)
    with client_of(config, client) as client:
        if isinstance(output, Folder):
            output.path.mkdir(exist_ok=True)
        with _hold(output) as check_lock:
            map_units = partial(_map_units, client=client, watch=watch, check_lock=check_lock)
            if overwrite and read_state(output, UNIT_NAMES):
                successor = prepare_successor(plan)
                replace_region(plan, map_units(successor, overwrite=True))
                overwrite = False  # the next call only tidies up, and gives the result its paths
            result = map_units(plan, overwrite=overwrite)
    for topic in ("Geometry", "Incomplete"):
        if topic in result.notes:
            log.warning("%s", result.notes[topic])
    return result


def _hold(output: Storage) -> AbstractContextManager[Callable[[], None]]:
    return hold_folder(output, storage_of(f"{output.name}/{STATE}"))


def _map_units(
    plan: RegionPlan, *, client: "Client | None", watch: Watch | None, check_lock: Callable[[], None], overwrite: bool
) -> RegionResult:
    """Bring the output of a plan up to date. The caller holds the lock."""
    assert plan.grid is not None
    config = plan.config
    output = storage_of(config.output)
    assert_units_reproducible(plan, output)
    _record_plan(plan, output)
    shared_files = [] if is_url(output.name) else [f"{output.name}/{RUN}"]
    executor = Executor(client, config.workers, shared_files, check_lock)
    outcomes = match_units(plan, output, executor, watch, overwrite=overwrite)
    _record_problems(output, {name: outcome.problem for name, outcome in outcomes.items()})
    matched = [_collect_matches(outcome, plan, output) for outcome in outcomes.values()]
    is_named = config.stable.rock is not None
    registered = register_units(
        output, matched, config.stable.max_offset, executor, years=config.region.list_years(), is_named=is_named
    )
    _record_problems(output, {name: outcome.problem for name, outcome in registered.items()})
    _assert_any_matches(output, registered)
    return _write_products(plan, plan.grid, output, outcomes, registered, executor)


def _write_products(
    plan: RegionPlan,
    grid: GeoBox,
    output: Storage,
    outcomes: Mapping[str, Outcome],
    registered: Mapping[str, Registered],
    executor: Executor,
) -> RegionResult:
    """Renew the mosaic, the table of glaciers, the series, the COGs, the catalog and the report."""
    config = plan.config
    cleaning = read_cleaning(config)
    years = config.region.list_years()
    states = [replace(outcome.state, cleaning=cleaning) for outcome in registered.values()]
    sunlight_note = _fit_sunlight(plan, output, states, executor) if cleaning.sunlight else None
    checks = renew_rock_checks(output, states, years, executor, is_named=config.stable.rock is not None)
    mosaic, glaciers = build_mosaic(output, grid, years, plan.outlines, states, executor, strips=plan.strips)
    units = _tabulate_units(plan, output, registered)

    notes = list_notes(plan, outcomes, registered, glaciers)
    notes["Errors"] = describe_rock_of_units(checks)
    if sunlight_note is not None:
        notes["Sunlight"] = sunlight_note
    if cleaning.filters != DEFAULT_CLEANING.filters:
        filters = [name_with_parameters(name, parameters) for name, parameters in config.filters.items()]
        notes["Filters"] = f"{', '.join(filters)}." if filters else "None."
    if mixed := describe_mixed_pairs(output.name, states):
        notes["Geometry"] = f"{mixed}."
    borrowing = _collect_borrowed(plan, output, states)
    if borrowing is not None:
        count = format_count(len(borrowing["scenes"]), "scene of other years is", "scenes of other years are")
        notes["Borrowed scenes"] = f"{count} used; methods.txt has the dates. {BORROWING_NOTE}"
    result = RegionResult(output.name, units, glaciers, notes, cleaning, tuple(config.region.list_years()))
    if series_note := _write_series(plan, result, states, executor):
        result.notes["Series"] = series_note

    begin_step("writing COGs, catalog and report")
    cogs = renew_cogs(output, mosaic, executor)
    write_catalog(output, mosaic, cogs, units, config.title)
    _renew_report(output, mosaic, result, config.title, borrowing)
    return result


def _collect_borrowed(plan: RegionPlan, output: Storage, states: Sequence[UnitState]) -> dict[str, Any] | None:
    """Return one `BORROW_STEP` with the scenes that any unit has from other years; None if there are none."""
    steps = []
    for state in states:
        if not state.matches:
            continue
        with only_new_warnings():
            pairs = store.open_store(plan.members[state.area.name].store_in(output))
        if step := provenance.find_step(record_years(pairs, plan.config.region.list_years()), BORROW_STEP):
            steps.append(step)
    if not steps:
        return None
    return steps[0] | {"scenes": {scene: day for step in steps for scene, day in step["scenes"].items()}}


def _fit_sunlight(plan: RegionPlan, output: Storage, states: Sequence[UnitState], executor: Executor) -> str:
    """Fit the correction for sunlight of each unit, and return the note on it."""

    def find_ice(name: str) -> tuple[NDArray[np.bool_], NDArray[np.bool_]]:
        unit = plan.members[name]
        return rasterize_outlines(unit, plan.outlines), unit.unpack_ice_cells()

    reasons = renew_sunlight(output, states, find_ice, executor)
    return describe_step("Corrected", reasons)


def _write_series(plan: RegionPlan, result: RegionResult, states: Sequence[UnitState], executor: Executor) -> str:
    """Renew the series of the units, and return the note on them; "" if the run file asks for none."""

    def open_unit(name: str) -> tuple[xr.Dataset, NDArray[np.bool_], NDArray[np.int32]]:
        unit = plan.members[name]
        outline = np.maximum(number_outlines(unit, plan.outlines, plan.config), 0)
        return result.open_unit(name), unit.unpack_ice_cells(), outline

    with only_new_warnings():
        reasons = renew_series(plan.config, states, open_unit, executor)
    return describe_step("Written as series.zarr", reasons) if reasons else ""


def _renew_report(
    output: Storage, mosaic: MosaicStore, result: RegionResult, title: str, borrowing: Mapping[str, Any] | None
) -> None:
    """Draw maps and report, unless they would show the same as those in the output."""
    units = result.units
    glaciers = result.glaciers
    notes = result.notes
    table_hashes = [pd.util.hash_pandas_object(table.drop(columns="geometry")).sum() for table in (glaciers, units)]
    state = {"inputs": hash_values(version("ogive"), sorted(mosaic.versions.items()), table_hashes, title, notes)}
    files = ("report.html", "map.png", *FILES)
    if read_state(output, _REPORT) == state and all(has_object(output, key) for key in files):
        return
    matched = units[units["on_rock"].notna()]
    pairs = [result.open_unit(name) for name in matched["unit"]]
    across_orbits = bool(matched["cross_orbit_pairs"].any())
    methods = describe_region(
        pairs, glaciers["id"].tolist(), across_orbits=across_orbits, on_rock=notes["Errors"], borrowing=borrowing
    )
    write_report(output, mosaic, glaciers, units, title, notes, methods)
    write_state(output, _REPORT, state)


def _record_plan(plan: RegionPlan, output: Storage) -> None:
    """Save the settings and the record of every unit before anything is matched, so that later runs keep them."""
    save_settings(plan.config, output)
    for unit in plan.members.values():
        save_unit(output, unit)
    write_state(output, UNIT_NAMES, {"names": list(plan.members)})
    write_state(output, SETTINGS, list_fixed_settings(plan.config, plan.outlines))


def _record_problems(output: Storage, problems: Mapping[str, str]) -> None:
    write_state(output, OUTCOMES, {"problems": {name: problem for name, problem in problems.items() if problem}})


def _collect_matches(outcome: Outcome, plan: RegionPlan, output: Storage) -> MatchedUnit:
    """Collect what `register_units` needs to know of a unit's matches. An unreadable store is noted as its problem."""
    unit = outcome.unit
    problem = outcome.problem
    try:
        checksum = identify_matches(unit.store_in(output))
    except StoreError as error:
        checksum = ""
        problem = problem or str(error)

    def list_epochs() -> dict[str, str]:
        items = plan.scenes[unit.scenes].unpack() if unit.scenes in plan.scenes else []
        return {item.id: sensors.processing_baseline(item) for item in items}

    outline = partial(number_outlines, unit, plan.outlines, plan.config)
    return MatchedUnit(unit.area, checksum, problem, unit.unpack_masks, list_epochs, outline)


def _assert_any_matches(output: Storage, registered: Mapping[str, Registered]) -> None:
    """Raise a StoreError if no unit has matches, because all failed or clouds left no pair."""
    if any(outcome.state.matches for outcome in registered.values()):
        return
    problems = [f"{name}: {outcome.problem}" for name, outcome in registered.items() if outcome.problem]
    if problems:
        fix = f"mend that, and run the same line again; {command('ogive', 'status', output.name)} lists all"
        raise StoreError(
            output.name,
            rule=f"all {len(problems)} units failed" if len(problems) > 1 else "its only unit failed",
            value=problems[0],
            fix=fix,
        )
    fix = advise("add years", "set {cube.cloud_mask: false} if the masks take snow for cloud")
    raise StoreError(output.name, rule="no two scenes show the same ice free of cloud", fix=fix)


def _tabulate_units(plan: RegionPlan, output: Storage, registered: Mapping[str, Registered]) -> gpd.GeoDataFrame:
    """Return `RegionResult.units`: the status of each unit, what its store holds, and its footprint in degrees."""
    rows = []
    for planned in plan.units.to_dict("records"):
        row = {name: planned[name] for name in _UNIT_COLUMNS} | {"pairs": 0, "cross_orbit_pairs": 0, "blocks": 0}
        row |= {"status": "skipped", "problem": planned["problem"], "on_rock": np.nan, "geometry": None}
        outcome = registered.get(planned["unit"])
        if outcome is not None:
            unit = plan.members[planned["unit"]]
            row |= {"geometry": _outline_in_degrees(unit), "problem": outcome.problem}
            if outcome.state.matches:
                row |= _describe_store(unit.store_in(output)) | {"status": "done"}
                row["on_rock"] = round(outcome.sources[ShiftSource.ROCK] / sum(outcome.sources), 3)
            if outcome.problem:
                row["status"] = "failed"
            elif not outcome.state.matches:
                row["problem"] = planned["problem"] or "no two scenes show its ice free of cloud"
        rows.append(row)
    return gpd.GeoDataFrame(rows, crs=4326)


def _describe_store(path: str) -> dict[str, Any]:
    """Return the counts and dates of a unit's store, as columns of `RegionResult.units`."""
    with only_new_warnings():
        pairs = store.open_store(path)
    return {
        "scenes": len({*pairs["image_id1"].values, *pairs["image_id2"].values}),
        "pairs": pairs.sizes["mid_date"],
        "cross_orbit_pairs": int((pairs["orbit_img1"] != pairs["orbit_img2"]).sum()),
        "blocks": open_ledger(path)[1].count,
        "first": pd.Timestamp(pairs["acquisition_date_img1"].values.min()),
        "last": pd.Timestamp(pairs["acquisition_date_img2"].values.max()),
    }


def _outline_in_degrees(unit: Unit) -> shapely.Geometry:
    """Return the polygon of a unit in longitude and latitude, with enough vertices to follow its curved edges."""
    polygon = shapely.segmentize(unit.area.polygon, unit.area.polygon.length / 32)
    in_degrees = project_to_lonlat(gpd.GeoSeries([polygon], crs=unit.area.crs)).iloc[0]
    rounded: shapely.Geometry = shapely.transform(in_degrees, lambda xy: xy.round(6))
    return rounded
