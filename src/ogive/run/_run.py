"""The steps of a run that write its stores; `_stages.py` has their order."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import xarray as xr

from .. import store
from ..clean._pixel_sizes import split_by_pixel
from ..cluster import assert_room
from ..core import provenance
from ..core._inputs.arguments import accepts_text
from ..core._inputs.urls import strip_secrets
from ..core._runtime.progress import begin_step
from ..core._runtime.words import format_count
from ..core._storage import storage_of
from ..core._storage._ledger import is_store
from ..core._storage.paths import AnyPath, as_path, delete_file
from ..errors import StoreError, command
from ..scenes._remote.kept import keep_searches
from ..store._resume import OTHER_JOB, identify_dataset
from ..store._run_place import PLACE, SCENE
from ..track._wanted import hash_cells
from ._advice import OUTPUT
from ._current import renew
from ._defaults.choices import save_choices
from ._defaults.left_out import save_left_out
from ._display import format_cost
from ._own_files import delete_own, put_own
from ._plan.plan import Plan
from ._prepare import PreparedRun
from ._stages import MATCHING, assert_names_free, find_other_run
from ._steps.alignment import Alignment, load_alignment, save_alignment
from ._steps.changed_settings import refuse_change
from ._steps.cleaning import apply_filters
from ._steps.ice import has_lost_mask, save_mask
from ._steps.mean import write_map
from ._steps.memory import explain_run
from ._steps.only_copy import assert_vectors
from ._steps.outlines import withdraw_outlines
from ._steps.overwrite import replacing_run
from ._steps.period import lay_out_matches
from ._steps.place import keep_scene
from ._steps.records import hash_content, hash_inputs
from ._steps.rematch import announce_rematch, assert_scenes_found, list_lost_scenes
from ._steps.replacement import discard_next
from ._steps.series import leave_out_empty_columns, plan_series, store_series
from ._steps.sharing import copy_settings_files
from ._steps.stable import (
    examine_ground,
    examines_ground,
    hash_outlined_ground,
    save_ground,
)
from ._steps.writing import write_store
from .config import (
    ALIGNMENT,
    CELLS,
    CHOICES,
    ICE,
    INTERNAL,
    MATCHES,
    SERIES,
    SETTINGS,
    STABLE,
    RunConfig,
    has_lost_choices,
    locate_final,
    locate_internal,
    read_history,
)

log = logging.getLogger("ogive")


@contextmanager
def choose_destination(prepared: PreparedRun, *, overwrite: bool) -> Iterator[PreparedRun]:
    """Yield the run with the output to write to. One that replaces another does so only when the context ends well."""
    assert_names_free(prepared.plan.config)
    output = as_path(prepared.plan.config.output)
    is_outdated = not overwrite and bool(prepared.plan.obstacle)
    if not (overwrite or is_outdated):
        yield prepared
        discard_next(output)
        return
    if is_outdated:
        announce_rematch(output / MATCHES, prepared.plan.obstacle)
    with replacing_run(prepared.plan.config, _lay_out(prepared)) as config:
        yield replace(prepared.with_plan(config=config), is_new=True)
        if is_outdated:
            assert_scenes_found(output / MATCHES, list_lost_scenes(output / MATCHES, as_path(config.output) / MATCHES))


def _lay_out(prepared: PreparedRun) -> xr.Dataset:
    return lay_out_matches(prepared.plan.config, prepared.matches, prepared.plan.choices)


def match_pairs(prepared: PreparedRun, **options: Any) -> xr.Dataset:
    """Match the pairs of a prepared run, and open their store; the options are those of `write_velocity`.

    The settings and masks that the run needs to resume are saved first, and a scene for its maps last.
    """
    plan = prepared.plan
    config = plan.config
    output = as_path(config.output)
    path = output / MATCHES
    client = options.get("client")
    is_resumed = not prepared.is_new and is_store(storage_of(path))
    cost = explain_run(config, prepared.matches, client)
    log.info("%s", cost)
    if isinstance(output, Path):
        output.mkdir(exist_ok=True)
    try:
        assert_room(client, cost)
        if not is_resumed:
            _save_plan(plan, prepared.matches)
        with keep_searches(config.output) as searches:
            searches.will_resume = True
        n_pairs = prepared.matches.sizes["mid_date"]
        begin_step(f"reading and matching {format_count(n_pairs, 'pair')}", format_cost(cost))
        write_store(config, _lay_out(prepared), MATCHES, overwrite=prepared.is_new, resume=True, **options)
    except StoreError as error:
        if error.rule == OTHER_JOB:
            scenes = plan.cube["scene_id"].values.tolist()
            change = find_other_run(config, [MATCHING], scenes)
            if change is not None and change.key != "cube.resolution":  # `write` names the size that the run chose
                refuse_change(change, StoreError)
        OUTPUT.translate_error(error)
        raise
    finally:
        # A run that could not even create its store leaves nothing behind.
        if not is_resumed and not is_store(storage_of(path)):
            delete_own(output, [CHOICES])
            for name in (ALIGNMENT, ICE, CELLS):
                delete_file(locate_internal(output, name))
        for folder in (output / INTERNAL, output):
            if isinstance(folder, Path) and folder.is_dir() and not any(folder.iterdir()):
                folder.rmdir()
    if n_unreadable := store.status(path).get("unreadable"):
        text = "%s can never be read; the pairs concerned are flagged: %s"
        final = as_path(locate_final(config.output)) / MATCHES
        log.warning(text, format_count(n_unreadable, "scene"), command("ogive", "status", final))
    restore_lost_files(plan)  # only now has `write` shown that they are those of the matches
    if plan.alignment is not None and load_alignment(output) is None:
        save_alignment(plan.alignment, output)
    save_config(config, output)
    save_left_out(plan.left_out, output)
    matches = store.open_velocity(path)
    assert_vectors(matches, path)
    keep_scene(config, plan.cube, matches)
    return matches


def _save_plan(plan: Plan, matches: xr.Dataset) -> None:
    """Save what a new run needs to resume: its chosen settings, image shifts, and masks of ice and matched cells."""
    output = as_path(plan.config.output)
    save_choices(plan.choices, output)
    save_alignment(plan.alignment or Alignment(), output)
    delete_own(output, [SCENE, PLACE])
    delete_file(locate_internal(output, STABLE))
    save_mask(plan.ice if "ice" in provenance.read(matches) else None, locate_internal(output, ICE))
    save_mask(plan.cells, locate_internal(output, CELLS))


def restore_lost_files(plan: Plan) -> None:
    """Save the choices and masks that a begun run has lost. Its plan has compared the masks with the matches."""
    output = as_path(plan.config.output)
    if has_lost_choices(output):
        log.warning("%s: was lost, so the run has made its choices again", output / CHOICES)
        save_choices(plan.choices, output)
    if has_lost_mask(output):
        save_mask(plan.ice, locate_internal(output, ICE))
    if plan.cells is not None and hash_cells(plan.cells) == read_history(output).get("where"):
        save_mask(plan.cells, locate_internal(output, CELLS))


def find_and_save_ground(config: RunConfig, raw: xr.Dataset) -> None:
    """Save the stable ground of a run, from its filtered matches.

    With outlines of the ice, the ground outside them is tested for motion. Without outlines, the matches are searched
    for ground that does not move.
    """
    begin_step("correcting and filtering")
    if not examines_ground(config):
        return
    output = as_path(config.output)

    def write() -> None:
        largest_first = sorted(split_by_pixel(raw), key=lambda part: -part.sizes["mid_date"])
        filtered = (apply_filters(config, part) for part in largest_first)
        save_ground(examine_ground(config, raw, filtered), output)

    inputs = {
        "source": identify_dataset(raw),
        "settings": hash_content([strip_secrets(config.stable.model_dump_json()), config.filters]),
        "inputs": hash_inputs(config, "stable"),
        "outlines": hash_outlined_ground(config, raw),
    }
    renew(output, STABLE, inputs, [locate_internal(output, STABLE)], write)


def write_series(
    config: RunConfig, velocity: xr.Dataset, mean: xr.Dataset | None = None, **options: Any
) -> xr.Dataset | None:
    """Invert the pairs and open the series, or return None if the run has none; options as in `write_velocity`.

    `mean` is the mean map from `write_map`, which gives the series its level. Without `mean`, the map is written first.
    """
    if mean is None:
        mean = write_map(config, velocity, **options)
    series, _ = plan_series(config, velocity, mean)
    if series is None:
        return None
    begin_step("computing the time series")
    series, where = leave_out_empty_columns(series, velocity)
    store_series(config, series, where=where, **options)
    return store.open_velocity(as_path(config.output) / SERIES)


@accepts_text
def save_config(config: RunConfig, output: AnyPath) -> None:
    """Save the settings as `run.json` in the run's folder, unless the file already holds them.

    Passwords and tokens are stripped from the URL of the source; no later step needs them.
    """
    copy_settings_files(config)
    saved = withdraw_outlines(config).model_copy(update={"output": locate_final(config.output)})
    text = strip_secrets(saved.model_dump_json(indent=2))
    put_own(as_path(output), SETTINGS, text)
