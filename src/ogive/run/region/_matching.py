"""Match each unit of a region (a tile, or a path and row) into its own store. A failed unit does not stop the others.

The stores hold all state: a unit first finishes the pairs that an interrupted run began, and then appends new ones.
"""

import logging
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextvars import copy_context
from dataclasses import dataclass, replace
from typing import Any

import numpy as np

from ... import store
from ..._advice import translate
from ...cluster._turns import Turns
from ...core._runtime.progress import begin_step, count_parts
from ...core._runtime.words import format_count
from ...core._storage import open_ledger, storage_of
from ...core._storage._ledger import COMPLETE, STATUS, attributes_of, is_store
from ...core._storage.drafts import DRAFT_SUFFIX, remove_draft
from ...core._storage.objects import Storage, UnwritableError
from ...errors import ClusterError, StoreError, join_names
from ...products.regional._registration.table import ROCK, read_table
from ...products.regional._tasks import Executor, Failure, describe_error
from ...products.regional.layout import MOSAIC
from ...store._lost import is_intact
from ...store._restore import recover
from ...store._write import would_resume
from ...track.blocks import BATCH
from .._fallbacks import warn_of_fallbacks
from .._plan.plan import Plan
from .._steps.extension import Matcher, StoredMatches
from .._steps.only_copy import make_only_copy_error
from .._steps.rematch import announce_rematch, assert_scenes_found, list_lost_scenes
from ..config import RunConfig
from ._ice import select_shapes
from ._logs import only_new_warnings
from ._pairs import select_scenes_on_ice
from ._scenes import UnitScenes
from ._survey import SurveyedUnit, sample_local_scenes, survey_unit
from ._unit_plan import has_scenes_of, plan_unit
from ._units import Unit, save_unit
from .plan import RegionPlan

log = logging.getLogger("ogive")

Watch = Callable[[str, dict[str, Any] | None], None]
_MAX_UNITS_AT_ONCE = 8
"""Largest number of units that are matched at the same time; this process holds the task graph of each."""


@dataclass(frozen=True)
class Outcome:
    """The outcome of matching a unit.

    Parameters
    ----------
    unit : Unit
    problem : str
        The error that kept the unit from matching all its pairs; "" if there was none.
    unreadable : tuple of str
        Scenes that can never be read, and were left out.
    """

    unit: Unit
    problem: str = ""
    unreadable: tuple[str, ...] = ()


def match_units(
    plan: RegionPlan, output: Storage, executor: Executor, watch: Watch | None, *, overwrite: bool = False
) -> dict[str, Outcome]:
    """Survey and match all units of a plan; with `overwrite`, stores of other pairs are replaced.

    Raises
    ------
    ClusterError, UnwritableError
        The cluster is gone, or the output cannot be written: every unit would fail.
    """
    outcomes = {name: Outcome(unit) for name, unit in plan.members.items()}
    scenes = {name: plan.scenes[unit.scenes] for name, unit in plan.members.items() if unit.scenes in plan.scenes}
    begin_step(f"previewing the scenes of {format_count(len(scenes), 'unit')}, and measuring the speed of their ice")
    for name, surveyed in _survey_units(plan, scenes, executor):
        if isinstance(surveyed, Failure):
            outcomes[name] = replace(outcomes[name], problem=str(translate(surveyed.message)))
            continue
        unit = surveyed.unit
        save_unit(output, unit)
        warn_of_fallbacks(scenes[name].find_replaced(unit.usable))
        scenes[name] = scenes[name].replace_unreadable(unit.usable)
        unreadable = sorted(surveyed.unreadable)
        outcomes[name] = Outcome(unit, unreadable=tuple(unreadable))
        if unreadable:
            text = "unit %s: %s can never be read, and had to be left out: %s"
            log.warning(text, name, format_count(len(unreadable), "scene"), join_names(unreadable))

    ready = {name: outcomes[name] for name in scenes if not outcomes[name].problem}
    begin_step(f"matching {format_count(len(ready), 'unit')}")
    problems = _match_surveyed_units(plan, ready, scenes, output, executor, watch, overwrite=overwrite)
    for name, problem in problems.items():
        outcomes[name] = replace(outcomes[name], problem=problem)
    return outcomes


def assert_units_reproducible(plan: RegionPlan, output: Storage) -> None:
    """Refuse to renew a mosaic if both the matches of a unit and some of their scenes are gone."""
    if not is_store(storage_of(f"{output.name}/{MOSAIC}")):
        return
    for name, unit in plan.members.items():
        # A unit without a table has no part in the mosaic, and one with a damaged store fails by itself.
        try:
            if is_intact(storage_of(unit.store_in(output))):
                continue
            table = read_table(output, name, ROCK)
        except (FileNotFoundError, StoreError):
            continue
        items = plan.scenes[unit.scenes].unpack() if unit.scenes in plan.scenes else []
        days = {time.date() for time in (*table["t1"], *table["t2"])}
        if gone := days - {item.datetime.date() for item in items if item.datetime}:
            raise make_only_copy_error(f"{output.name}, unit {name}", (f"the scene of {day}" for day in gone))


def _survey_units(
    plan: RegionPlan, scenes: dict[str, UnitScenes], executor: Executor
) -> Iterator[tuple[str, SurveyedUnit | Failure]]:
    """Survey the units that have `scenes`, each as a task; yield the name and the result of each when it is done."""
    if executor.client is not None:  # a worker with another disk would take scenes for unreadable
        local_files = sample_local_scenes(list(scenes.values()))
        executor = replace(executor, files=[*executor.files, *local_files])

    def make_tasks() -> Iterator[tuple[str, tuple[Any, ...]]]:
        for name, unit_scenes in scenes.items():
            unit = plan.members[name]
            yield name, (unit, unit_scenes, plan.config, select_shapes(unit, plan.outlines))

    results = executor.map(survey_unit, make_tasks(), len(scenes))
    return count_parts(results, len(scenes))


def _match_surveyed_units(
    plan: RegionPlan,
    ready: dict[str, Outcome],
    scenes: dict[str, UnitScenes],
    output: Storage,
    executor: Executor,
    watch: Watch | None,
    *,
    overwrite: bool,
) -> dict[str, str]:
    """Match the `ready` units, several at once on a cluster; return the error of each by name, or "" for success.

    An error that `watch` raises is not that of a unit: it stops all of them.
    """
    turns = Turns()
    errors_of_watch: list[BaseException] = []

    def match(name: str) -> tuple[str, str]:
        unit = ready[name].unit

        def on_block(row: dict[str, Any] | None) -> None:
            try:
                if watch is not None:
                    watch(unit.store_in(output), row)
            except BaseException as error:
                errors_of_watch.append(error)
                turns.cancel()
                raise

        options = {"client": executor.client, "workers": executor.workers, "progress": False, "watch": on_block}
        unreadable = ready[name].unreadable
        try:
            with turns.take(), only_new_warnings():
                match_unit(unit, scenes[name], plan.config, output, options, unreadable, overwrite=overwrite)
        except Exception as error:
            if isinstance(error, ClusterError | UnwritableError) or error in errors_of_watch:
                raise
            return name, str(translate(describe_error(error)))
        return name, ""

    n_at_once = _count_units_at_once(plan, executor)
    with ThreadPoolExecutor(n_at_once, "ogive-unit") as pool:
        results: Iterator[tuple[str, str]]
        if n_at_once > 1:
            futures = [pool.submit(copy_context().run, match, name) for name in ready]
            results = (future.result() for future in as_completed(futures))
        else:
            results = map(match, ready)
        try:
            return dict(count_parts(results, len(ready)))
        finally:
            turns.cancel()
            pool.shutdown(cancel_futures=True)


def _count_units_at_once(plan: RegionPlan, executor: Executor) -> int:
    """Count the units that keep a cluster busy: one may have fewer blocks than the cluster has threads."""
    if executor.client is None:
        return 1
    blocks_per_unit = max(1.0, float(np.median(plan.units["blocks"])))
    # Workers that were asked for may still wait in a queue.
    n_requested = (plan.config.workers or 1) * (plan.config.jobs.cores or 1) if plan.config.cluster else 0
    n_threads = max(sum(executor.client.nthreads().values()), n_requested)
    return min(_MAX_UNITS_AT_ONCE, 2 + int(n_threads / blocks_per_unit))


def match_unit(
    unit: Unit,
    scenes: UnitScenes,
    config: RunConfig,
    output: Storage,
    options: dict[str, Any],
    unreadable: Collection[str] = (),
    *,
    overwrite: bool = False,
) -> None:
    """Match the pairs that a unit's store lacks; `options` are those of `write`."""
    path = unit.store_in(output)
    items = [item for item in select_scenes_on_ice(unit, scenes.unpack()) if item.id not in unreadable]
    if len(items) < 2:
        if overwrite:
            store.remove(storage_of(path))
        return
    cube = unit.open_cube(items, config)
    recover(storage_of(path))
    stored = StoredMatches(path) if is_store(storage_of(path)) and not overwrite else None
    # An unfinished store starts anew if the source has lost one of its scenes.
    if stored is not None and not (stored.is_complete or has_scenes_of(cube, stored.pairs)):
        stored = None
    plan = plan_unit(unit, cube, config, stored)
    matcher = Matcher(plan.track_pairs, options)
    pairs = list(plan.rows)
    if stored is not None and plan.obstacle:
        _match_again(stored, plan, matcher)
    elif stored is not None:
        if not stored.is_complete:
            stored.finish(matcher, cube, where=plan.cells)
        stored.extend(matcher, cube, pairs, keep_begun=has_scenes_of(cube, stored.begun))
    elif pairs:
        matches = matcher.track(cube, pairs, 0, BATCH)
        # The unit's record is that of the new matches already.
        if overwrite and not would_resume(matches, storage_of(path), plan.cells):
            store.remove(storage_of(path))
        store.write(matches, path, where=plan.cells, overwrite=True, resume=overwrite, **options)
    elif overwrite:
        store.remove(storage_of(path))


def _match_again(stored: StoredMatches, plan: Plan, matcher: Matcher) -> None:
    """Replace a store that does not fit by one with its pairs and the new ones, unless no pair is missing."""
    is_matched = stored.recognise_pairs(plan.cube)
    new_pairs = [pair for pair in plan.rows if not is_matched(pair)]
    if stored.is_complete and not new_pairs:
        return
    assert_scenes_found(stored.path, set(np.ravel(stored.pairs).tolist()) - set(plan.cube["scene_id"].values))
    matches = matcher.track(plan.cube, [*stored.pairs, *new_pairs], 0, BATCH)
    options = {"where": plan.cells, "overwrite": True, "resume": True, **matcher.write_options}
    draft = f"{stored.path}{DRAFT_SUFFIX}"
    announce_rematch(stored.path, plan.obstacle)
    store.write(matches, draft, **options)
    if lost := list_lost_scenes(stored.path, draft):
        remove_draft(storage_of(stored.path))
    assert_scenes_found(stored.path, lost)
    recover(storage_of(stored.path))


def is_finished(path: str) -> bool:
    """Return True if a complete store is at a path."""
    target = storage_of(path)
    return is_store(target) and attributes_of(target).get(STATUS) == COMPLETE


def identify_matches(path: str) -> str:
    """Return a checksum that changes with the pairs of a store; "" if there is no complete store."""
    return open_ledger(path)[1].fingerprint[:24] if is_finished(path) else ""
