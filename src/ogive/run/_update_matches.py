"""The first step of `update`: search again, and append the pairs that the store of matches lacks."""

import logging
from collections.abc import Container
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import pystac
import xarray as xr

from .. import store
from .._advice import advise
from ..core import grid, ground, provenance
from ..core._runtime.progress import begin_step
from ..core._runtime.quiet import suppress_log
from ..core._runtime.words import format_count
from ..core._storage import open_ledger, storage_of
from ..core._storage._ledger import Ledger
from ..core._storage.paths import as_path
from ..cube._pixel_sizes import mark_own_pixels
from ..cube._repeats import find_native_pixels, mark_native_pixels
from ..errors import GridError, ParameterError, StoreError
from ..kernels import Kernel
from ..store._identity.metadata import kernel_changes
from ..store._identity.scene_files import SceneFiles, warn_of_replaced
from ..store._resume import read_scene_record
from ..track import describe_kernel, matcher, track
from ..track._coarse import add_small_chip, decide_relief, plan_relief
from ..track.ladder import candidate_pairs
from ._analyses.base import Analysis
from ._analyses.steps import prepare_analyses
from ._borrow import RunScenes, borrow_scenes
from ._defaults.choices import Choices, UserKernel, chooses_pairs, load_choices, save_choices
from ._defaults.left_out import list_left_out, save_left_out
from ._display import format_cost
from ._fallbacks import get_fallbacks, preview_run
from ._prepare import may_remove_relief, pairs_of, prepare_matching
from ._run import save_config, save_lost_decisions
from ._search import find, open_on_grid, open_run_cube, without_empty
from ._steps import changed_settings
from ._steps.alignment import Alignment, align_update, load_alignment, read_stored_shifts, save_alignment
from ._steps.areas import check_areas
from ._steps.cells import flag_other_cells, restore_cells
from ._steps.extension import Matcher, StoredMatches
from ._steps.ice import has_lost_mask, load_mask, rasterize_ice, restore_ice
from ._steps.memory import explain_run
from ._steps.only_copy import assert_reproducible
from ._steps.period import lay_out_matches, warn_of_other_dates
from ._steps.place import keep_scene
from ._steps.scenes import make_image_grid, select_items
from ._steps.sharing import compute_here, share_rasters
from ._steps.stored_pairs import PairId, PairIds, list_pair_ids, merge_stored_pairs, restore_stored_cube
from ._steps.zones import drop_scenes, list_copies
from .config import (
    MATCHES,
    RunConfig,
    has_lost_choices,
    pair_rules,
)

log = logging.getLogger("ogive")


class UnfitMatchesError(Exception):
    """The stored matches cannot be mixed with those that the run needs now; the message says why."""


class UpdatedMatches(NamedTuple):
    """The result of `update_matches`."""

    matches: xr.Dataset
    """The opened store, with old and new pairs."""
    analyses: dict[str, Analysis]
    """The analyses that the run file asks for, by the name of their section."""


class _CurrentScenes(NamedTuple):
    """The scenes that the repeated search has found."""

    items: pystac.ItemCollection
    """The scenes, with user-supplied images aligned and unreadable products replaced."""
    cube: xr.Dataset
    """The scenes on the grid of the run, without `copies`, screened ones, and new ones without a usable pixel."""
    alignment: Alignment
    """The shifts of old and new user-supplied images."""
    copies: set[str]
    """The ids of scenes from other UTM zones that duplicate a tile in the run's own zone."""
    choices: Choices
    """The run's choices, with the previews of new scenes, and the scenes that it borrows now."""


def update_matches(
    config: RunConfig, write_options: dict[str, Any], kernel: UserKernel | None = None
) -> UpdatedMatches:
    """Match the pairs that the store lacks. The inputs of the analyses are checked before anything is matched.

    Raises
    ------
    UnfitMatchesError
        A fresh run of these scenes would match them by another method.
    """
    output = as_path(config.output)
    stored = StoredMatches(output / MATCHES)
    check_areas(config, stored.dataset)
    choices = load_choices(output) or Choices()
    kernel = _restore_kernel(config, choices, stored.dataset, kernel)
    with compute_here(config):
        stored_ids = {str(scene) for pair in stored.pairs for scene in pair}
        scenes = _find_current_scenes(config, choices, kernel, stored.dataset, stored_ids)
        cube = scenes.cube
        _assert_same_method(stored.dataset, scenes, kernel)
        analyses = prepare_analyses(config, stored.dataset, partial(select_items, scenes.items, cube))
        table = _tabulate_pairs(config, cube, scenes.choices, stored)
    row_of_pair = {pair: row for row, pair in enumerate(list_pair_ids(table))}
    pair_matcher = _make_matcher(config, kernel, scenes, stored, table, row_of_pair, write_options)
    if not stored.is_complete:
        _assert_pairs_found(stored, row_of_pair)
        with suppress_log():  # the pairs are set up again below
            assert_reproducible(output, pair_matcher.track(cube, stored.pairs, 0, stored.batch))
        stored.finish(pair_matcher, restore_stored_cube(config, cube))

    is_matched = stored.recognise_pairs(cube)
    new_pairs = [pair for pair in row_of_pair if not is_matched(pair)]
    log.info("%s: %s", MATCHES, format_count(len(new_pairs), "new pair"))
    if new_pairs:
        with suppress_log():  # the pairs are set up again below
            new_matches = pair_matcher.track(cube, new_pairs, len(stored.pairs), stored.batch)
        cost = explain_run(config, new_matches, write_options["client"], n_stored=len(stored.pairs))
        log.info("%s", cost)
        n_all = len(stored.pairs) + len(new_pairs)
        details = f"{format_cost(cost)}; the later steps then repeat for all {n_all}"
        begin_step(f"reading and matching {format_count(len(new_pairs), 'new pair')}", details)
    paired_ids = {scene for pair in (*stored.pairs, *new_pairs) for scene in pair}
    save_left_out(list_left_out(config, scenes.items, cube, paired_ids, scenes.copies, scenes.choices.screened), output)
    if new_pairs:
        save_alignment(scenes.alignment, output)
    elif stored.is_complete:  # otherwise `append` or `write` gives this warning
        recorded_files = read_scene_record(Ledger(storage_of(stored.path)))
        warn_of_replaced(str(stored.path), SceneFiles.of_cube(cube).find_replaced(recorded_files))
    stored.extend(pair_matcher, cube, lambda _: new_pairs, keep_begun=set(stored.begun) <= set(new_pairs))
    save_config(config, output)
    matches = store.open_velocity(stored.path)
    warn_of_other_dates(config, matches)
    if new_pairs or not stored.is_complete:
        keep_scene(config, cube, matches)
    return UpdatedMatches(matches, analyses)


def restore_decisions(config: RunConfig, kernel: UserKernel | None = None) -> None:
    """If a run has lost its choices or its mask of the ice, make them again as a run with its last dates would."""
    output = as_path(config.output)
    if not (has_lost_choices(output) or has_lost_mask(output)):
        return
    with suppress(ParameterError):  # a damaged run.json is rewritten
        if saved := changed_settings.read_saved_config(output):
            search = config.search.model_copy(update={"datetime": saved.search.datetime})
            config = config.model_copy(update={"search": search})
    with compute_here(config), suppress_log():
        prepared = prepare_matching(config, kernel=kernel)
    save_lost_decisions(prepared)


def _assert_same_method(stored: xr.Dataset, scenes: _CurrentScenes, kernel: Kernel) -> None:
    """Raise an UnfitMatchesError if a fresh run would remove the relief, and the stored matches have kept it."""
    cube = decide_relief(scenes.cube, is_removed=may_remove_relief(scenes.cube, scenes.choices))
    relief = plan_relief(cube, kernel, ground.pixel_size(grid.geobox_of(cube)))
    if relief is not None and provenance.RELIEF not in provenance.read(stored):
        raise UnfitMatchesError("it began with too few scenes to tell the standing relief from the ice that moves")


def _make_matcher(
    config: RunConfig,
    kernel: Kernel,
    scenes: _CurrentScenes,
    stored: StoredMatches,
    table: pd.DataFrame,
    row_of_pair: dict[PairId, int],
    write_options: dict[str, Any],
) -> Matcher:
    """Return a `Matcher` that matches pairs of the table in the same way as the stored pairs.

    It reuses the store's tile size, ice mask and mask of matched cells.
    """
    block_grid = open_ledger(stored.path)[1]
    tile = max(chunks[0] for chunks in block_grid.chunks[1:])
    ice = restore_ice(config.output, partial(rasterize_ice, config, scenes.cube))
    cells = restore_cells(config, stored.dataset)
    as_stored: dict[str, Any] = {"tile": tile, "ice": ice, "where": cells, "stack": "none"}

    def track_pairs(cube: xr.Dataset, ids: PairIds, first_id: int, batch: int) -> xr.Dataset:
        rows = [row_of_pair[pair] for pair in ids]
        pairs = table.iloc[rows].reset_index(drop=True)
        pairs["pair_id"] = np.arange(first_id, first_id + len(pairs))
        pairs.attrs = table.attrs
        cube = decide_relief(cube, is_removed=provenance.RELIEF in provenance.read(stored.dataset))
        matches = track(
            cube, pairs, kernel, unreadable=config.unreadable, batch=batch, offset=first_id % batch, **as_stored
        )
        return lay_out_matches(config, flag_other_cells(matches, cells), scenes.choices)

    return Matcher(track_pairs, write_options, partial(share_rasters, config, client=write_options["client"]))


def _assert_pairs_found(stored: StoredMatches, current_pairs: Container[PairId]) -> None:
    """Raise a StoreError if an unfinished store has a pair that the repeated search no longer gives."""
    missing = [pair for pair in stored.pairs if pair not in current_pairs]
    if missing:
        rule = "is not finished, and scenes of its pairs are not found any more"
        raise StoreError(str(stored.path), rule=rule, value=missing[0], fix="search as the run did")


def _restore_kernel(config: RunConfig, choices: Choices, stored: xr.Dataset, own: UserKernel | None) -> Kernel:
    """Return the user's `own` kernel, or that of the settings and choices; refuse one that the store does not have."""
    kernel = choices.kernel(config, provenance.read(stored)) if own is None else matcher(own)
    history = provenance.read(stored)
    if provenance.RELIEF in history:
        kernel = add_small_chip(kernel)
    if changes := kernel_changes(describe_kernel(kernel), history["kernel"]):
        name, (new_value, stored_value) = min(changes.items())
        raise ParameterError(
            "kernel",
            rule="must be that of the run",
            fix=advise(
                "name its parameters in the run file", "make a new run", "pass {overwrite=True} to replace this one"
            ),
            value=f"{name.removeprefix('kernel ')}: {new_value}, in the run {stored_value}",
        )
    return kernel


def _tabulate_pairs(config: RunConfig, cube: xr.Dataset, choices: Choices, stored: StoredMatches) -> pd.DataFrame:
    """Return the pairs of the current scenes, plus stored or begun pairs that are no longer selected.

    That happens when a clearer new scene takes the place of one of their scenes. A stopped update to other dates may
    have begun short pairs of scenes that are now borrowed. These are left out: they would add their year to the run.
    """
    started = {*stored.pairs, *(pair for pair in stored.begun if set(pair).isdisjoint(choices.borrowed))}
    pairs = pairs_of(config, cube, choices, matched=started)
    table = pairs
    if chooses_pairs(config):
        displaced = started - set(list_pair_ids(pairs))
        candidates = candidate_pairs(cube, pair_rules(config.pairs))
        is_displaced = [pair in displaced for pair in list_pair_ids(candidates)]
        if any(is_displaced):
            table = pd.concat([pairs, candidates.loc[is_displaced, pairs.columns]], ignore_index=True)
            table.attrs = pairs.attrs
    return merge_stored_pairs(config, cube, table, stored.pairs)


def _find_current_scenes(
    config: RunConfig, choices: Choices, kernel: Kernel, stored: xr.Dataset, stored_ids: set[str]
) -> _CurrentScenes:
    """Search again, check the settings against the store, and open the scenes on the grid of the run."""
    found = find(config)
    items = found
    fallbacks = get_fallbacks(items)
    saved = None
    with suppress(ParameterError):  # a damaged run.json is rewritten
        saved = changed_settings.read_saved_config(as_path(config.output))
    image_grid = make_image_grid(stored, kernel.step, load_mask(config.output))

    # 1. Refuse settings that would change the pixels.
    old_items = _select_stored(items, stored_ids)
    changed_settings.refuse_change(changed_settings.find_changed_setting(config, saved, items))
    with suppress_log():
        old_cube = open_on_grid(config, old_items, image_grid)
        changed_settings.refuse_change(changed_settings.compare_with_store(old_cube.attrs, stored))
        open_as_new_run = partial(open_run_cube, config, old_items)
        changed_settings.refuse_change(changed_settings.compare_resolution(config, saved, image_grid, open_as_new_run))

    # 2. User-supplied images keep their shifts.
    alignment = load_alignment(config.output) or read_stored_shifts(config, items)
    items, alignment = align_update(config, items, alignment, stored_ids)

    # 3. Warn of settings that cannot apply to the old pairs.
    changed_settings.warn_if_left_out_late(config, stored_ids)
    if saved is not None and (config.search.aoi != saved.search.aoi or config.cube.buffer != saved.cube.buffer):
        with suppress(GridError):  # without an AOI, scenes of several updates may share no area
            with suppress_log():
                requested = open_run_cube(config, _select_stored(items, stored_ids))
            changed_settings.warn_if_area_grew(requested, stored)

    # 4. Preview the new scenes.
    cube = open_on_grid(config, items, image_grid)
    copies = list_copies(items, cube, keep=stored_ids)
    previewed = choices.usable
    unwanted = {*copies, *choices.screened}
    readable_items, usable_fraction = preview_run(config, items, fallbacks, cube, stored_ids | unwanted, previewed)
    if readable_items is not items:
        cube = open_on_grid(config, readable_items, image_grid)
    if config.cube.resolution is None:
        cube = mark_own_pixels(cube)
    cube = without_empty(drop_scenes(cube, unwanted), usable_fraction)
    if not set(usable_fraction.dropna().index) <= previewed.keys():
        choices = choices.keep_previews(usable_fraction)
        if choices.native_pixels:  # a run goes on as it began
            new_scenes = drop_scenes(cube, {*stored_ids, *previewed})
            choices = replace(choices, native_pixels=find_native_pixels(new_scenes, choices.native_pixels))
        save_choices(choices, as_path(config.output))
    cube = mark_native_pixels(cube, choices.native_pixels)

    # 5. The scenes of other years.
    scenes = borrow_scenes(config, found, RunScenes(readable_items, cube, choices, alignment), is_update=True)
    if scenes.choices != choices:
        save_choices(scenes.choices, as_path(config.output))
    return _CurrentScenes(readable_items, scenes.cube, scenes.alignment or alignment, copies, scenes.choices)


def _select_stored(items: pystac.ItemCollection, stored_ids: set[str]) -> list[pystac.Item]:
    """Return the scenes of the stored pairs, or all scenes if none of those is found any more."""
    return [item for item in items if item.id in stored_ids] or list(items)
