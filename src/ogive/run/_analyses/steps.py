"""The steps that a run takes for all its analyses. The docstring of the package gives their order."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from typing import Any

import xarray as xr

from ... import store
from ..._advice import advise
from ...core import registry
from ...core._storage import storage_of
from ...core._storage._ledger import Ledger
from ...core._storage.paths import AnyPath, as_path
from ...errors import ParameterError, StoreError, command, join_names
from ...store.migrations.runs import ensure_corrected
from .._current import Checksums, is_current, read_inputs, record_stage
from .._steps import records
from .._steps.fronts import remove_fronts
from .._steps.mean import renew_map
from .._steps.records import Record, load_record, save_record
from .._steps.scenes import FindItems, Scenes
from .._steps.sharing import compute_here
from .._steps.writing import write_store
from ..config import ANALYSES, VELOCITY, RunConfig
from ..report import Chapter
from .base import Analysis, Results


def prepare_analyses(
    config: RunConfig, velocity: xr.Dataset, find_items: FindItems, *, read_pixels: bool = True
) -> dict[str, Analysis]:
    """Open and check the inputs of the analyses that a run asks for, and return the analyses by their sections.

    Inputs that an earlier run in this folder has accepted are not read again, even with `read_pixels`.

    Raises
    ------
    OgiveError
        An input is wrong; nothing has been written.
    """
    check_result_names(config)
    analyses = {}
    scenes = Scenes(config, velocity, find_items)
    for name in _list_wanted(config):
        record = load_record(config.output, name)
        is_known = _hash_settings(config, name).items() <= read_inputs(as_path(config.output), name).items()
        analyses[name] = _load_class(name)(config, velocity, scenes, read_pixels=read_pixels and not is_known)
        if record.scene_days and (days := analyses[name].list_scene_days()):
            _assert_scenes_remain(config, name, record, set(days.values()))
    return analyses


def _assert_scenes_remain(config: RunConfig, name: str, record: Record, days: set[str]) -> None:
    """Refuse to renew an analysis from the scenes of these days, if that would drop the results of other days."""
    gone = {scene for scene, day in record.scene_days.items() if day not in days} - set(config.search.leave_out)
    if gone:
        raise StoreError(
            config.output,
            rule=f"holds results of the section {name} whose images can no longer be found",
            value=join_names(sorted(gone)),
            fix=advise("put the images back", "name them in {search.leave_out} to drop their results"),
        )


def check_result_names(config: RunConfig) -> None:
    """Raise a ParameterError if the name of a result is taken, by an input or by something that cannot be replaced."""
    for name in _list_wanted(config):
        inputs = records.list_inputs(config)
        for result in ANALYSES[name].list_all_results():
            path = as_path(config.output) / result
            is_foreign = path.suffix == ".zarr" and path.exists() and Ledger(storage_of(path)).plan() is None
            if is_foreign or path.resolve() in inputs:
                rule = f"is the name of a result of the section {name}"
                raise ParameterError(str(path), rule=rule, fix="move it to another folder")


def write_masks(config: RunConfig, analyses: Mapping[str, Analysis]) -> None:
    """Save the calving fronts beyond which velocities are removed, or delete saved fronts that are no longer wanted."""
    if not config.structure.fronts:
        remove_fronts(config.output)
    with compute_here(config):
        for analysis in analyses.values():
            analysis.write_masks(config)


def write_analyses(
    config: RunConfig, analyses: Mapping[str, Analysis], series: xr.Dataset | None, **options: Any
) -> None:
    """Write the results of the analyses that are not up to date; options as in `write_velocity`."""
    output = as_path(config.output)
    for name in ANALYSES:
        old = load_record(output, name)
        if name not in analyses:
            records.remove_analysis(config, name)
            continue
        inputs = {**_hash_settings(config, name), **_hash_velocity(config), "scenes": analyses[name].hash_scenes()}
        if not old.problems and is_current(output, name, inputs, _list_outputs(output, name, old)):
            continue
        # Stores stay for now: `write` keeps the blocks of those that are still right.
        stores = [result for result in old.results if result in ANALYSES[name].STORES]
        records.remove_results(config, set(old.results) - set(stores))
        results = Results(output, name, Record(results=stores), partial(write_store, config, **options))
        save_record(output, name, results.record)
        mean = renew_map(config, store.open_store(output / VELOCITY), **options)
        velocity = ensure_corrected(store.open_velocity(output / VELOCITY), mean)
        with compute_here(config):
            analyses[name].write(velocity, mean, series, results)
        records.remove_results(config, set(results.record.results) - set(results.written))
        finished = {"results": results.written, "scene_days": analyses[name].list_scene_days()}
        record = results.record.model_copy(update=finished)
        save_record(output, name, record)
        record_stage(output, name, inputs, _list_outputs(output, name, record))


def report_analyses(config: RunConfig) -> list[Chapter]:
    """Return the chapter of each analysis. If its results are unfinished or outdated, the chapter is only a warning."""
    output = as_path(config.output)
    chapters = []
    for name in _list_wanted(config):
        record = load_record(config.output, name)
        topic = name.capitalize()
        # The images and other inputs need not be at hand.
        inputs = {"settings": records.hash_settings(config, name), **_hash_velocity(config)}
        if is_current(output, name, inputs, _list_outputs(output, name, record)):
            chapter = _load_class(name).report(config, record)
            chapters.append(replace(chapter, methods=record.methods, warnings=record.problems))
        else:
            fix = command("ogive", "update", config.output)
            warning = f"The results of the section {name} are unfinished or outdated, and are not shown. Fix: {fix}"
            chapters.append(Chapter(topic, topic, warnings=[warning]))
    return chapters


def _load_class(name: str) -> type[Analysis]:
    analysis: type[Analysis] = registry.load("analyses", name)
    return analysis


def _list_wanted(config: RunConfig) -> list[str]:
    return [name for name in ANALYSES if getattr(config, name).wanted]


def _hash_velocity(config: RunConfig) -> Checksums:
    return {"velocity": records.hash_velocity(config.output, has_series=config.invert is not None)}


def _hash_settings(config: RunConfig, name: str) -> Checksums:
    return {"settings": records.hash_settings(config, name), "inputs": records.hash_inputs(config, name)}


def _list_outputs(output: AnyPath, name: str, record: Record) -> list[AnyPath]:
    return [records.record_path(output, name), *(output / result for result in record.results)]
