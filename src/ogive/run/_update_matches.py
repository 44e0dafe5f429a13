"""The matching of an update: search again, get the plan, and append the pairs that the store lacks."""

import logging
from functools import partial
from typing import Any

import xarray as xr

from .. import store
from ..core._runtime.progress import begin_step
from ..core._runtime.quiet import suppress_log
from ..core._runtime.words import format_count
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger, is_drafting
from ..core._storage.paths import as_path
from ..errors import ParameterError, StoreError
from ..kernels import KERNELS
from ..store._identity.scene_files import SceneFiles, warn_of_replaced
from ..store._resume import read_scene_record
from ..track import stack_of
from ._defaults.choices import Choices, UserKernel, save_choices
from ._defaults.left_out import save_left_out
from ._display import format_cost
from ._plan.area import plan_area
from ._plan.earlier import assert_same_kernel, read_earlier
from ._plan.plan import Plan
from ._run import restore_lost_files, save_config
from ._search import find
from ._steps.alignment import Alignment, save_alignment
from ._steps.areas import check_areas
from ._steps.cells import flag_other_cells
from ._steps.extension import Matcher, StoredMatches
from ._steps.memory import explain_run
from ._steps.only_copy import assert_reproducible, list_finished_results
from ._steps.period import lay_out_matches, warn_of_other_dates
from ._steps.place import keep_scene
from ._steps.previews import GetClient
from ._steps.sharing import compute_here, share_rasters
from ._steps.stored_pairs import PairIds, restore_stored_cube
from .config import MATCHES, RunConfig, read_history

log = logging.getLogger("ogive")


def check_updatable(config: RunConfig, kernel: UserKernel | None) -> None:
    """Refuse an output without matches, matches of a user's kernel that is not given, and stacks."""
    output = as_path(config.output)
    matches = storage_of(output / MATCHES)
    is_missing = not matches.exists() or is_drafting(matches)  # a run was killed while it created the store
    if is_missing and list_finished_results(output):
        fix = f"put {MATCHES} and its ledger back, or make a new run in another folder; these results stay valid"
        raise ParameterError(str(output), rule=f"cannot be updated without its {MATCHES}", fix=fix)
    if is_missing:
        raise ParameterError(str(output), rule="holds no run", fix="ogive run run.yaml")
    history = read_history(output)
    if kernel is None and history and history["kernel"]["name"] not in KERNELS:
        rule = "was matched with a kernel or function of your own, which a run cannot save"
        fix = "in Python, pass it again: og.update(output, kernel=function)"
        raise ParameterError(str(output), rule=rule, value=history["kernel"]["name"], fix=fix)
    if "stack" in history or stack_of(kernel or config.make_kernel(), config.stack) is not None:
        fix = "make a new run in another folder; one with stack: none can be updated"
        raise ParameterError("stack", rule="stacks change with new pairs", fix=fix)


def plan_update(config: RunConfig, stored: StoredMatches, kernel: UserKernel | None, get_client: GetClient) -> Plan:
    """Check the settings against the stored matches, search again, and return the plan for all scenes."""
    earlier = read_earlier(config, stored)
    check_areas(config, stored.dataset)
    assert_same_kernel(kernel or Choices().kernel(config, earlier.history), earlier.history)
    with compute_here(config):
        return plan_area(config, find(config), earlier, kernel=kernel, get_client=get_client)


def extend_matches(plan: Plan, stored: StoredMatches, *, client: Any, progress: bool) -> xr.Dataset:
    """Match the pairs of a plan that the store lacks, and open the store."""
    config, cube = plan.config, plan.cube
    output = as_path(config.output)
    write_options = {"client": client, "progress": progress, "workers": config.workers}
    matcher = Matcher(partial(_track_pairs, plan), write_options, partial(share_rasters, config, client=client))
    if not stored.is_complete:
        _assert_pairs_found(stored, plan)
        with suppress_log():  # the pairs are set up again below
            assert_reproducible(output, matcher.track(cube, stored.pairs, 0, stored.batch))
        stored.finish(matcher, restore_stored_cube(config, cube))

    is_matched = stored.recognise_pairs(cube)
    new_pairs = [pair for pair in plan.rows if not is_matched(pair)]
    log.info("%s: %s", MATCHES, format_count(len(new_pairs), "new pair"))
    if new_pairs:
        _announce_pairs(plan, stored, new_pairs, client)
        save_alignment(plan.alignment or Alignment(), output)
    elif stored.is_complete:  # otherwise `append` or `write` gives this warning
        recorded_files = read_scene_record(Ledger(storage_of(stored.path)))
        warn_of_replaced(str(stored.path), SceneFiles.of_cube(cube).find_replaced(recorded_files))
    stored.extend(matcher, cube, new_pairs, keep_begun=set(stored.begun) <= set(new_pairs))

    # Only now: after a stopped update, the old choices must still give the old pairs.
    restore_lost_files(plan)
    save_choices(plan.choices, output)
    save_left_out(plan.left_out, output)
    save_config(config, output)
    matches = store.open_velocity(stored.path)
    warn_of_other_dates(config, matches)
    if new_pairs or not stored.is_complete:
        keep_scene(config, cube, matches)
    return matches


def _track_pairs(plan: Plan, cube: xr.Dataset, ids: PairIds, first_id: int, batch: int) -> xr.Dataset:
    """Return lazy matches in the layout of a run. With the plan bound, this is a `Matcher.track`."""
    matches = flag_other_cells(plan.track_pairs(cube, ids, first_id, batch), plan.cells)
    return lay_out_matches(plan.config, matches, plan.choices)


def _announce_pairs(plan: Plan, stored: StoredMatches, new_pairs: PairIds, client: Any) -> None:
    with suppress_log():  # the pairs are set up again when they are appended
        matches = _track_pairs(plan, plan.cube, new_pairs, len(stored.pairs), stored.batch)
    cost = explain_run(plan.config, matches, client, n_stored=len(stored.pairs))
    log.info("%s", cost)
    details = f"{format_cost(cost)}; the later steps then repeat for all {len(stored.pairs) + len(new_pairs)}"
    begin_step(f"reading and matching {format_count(len(new_pairs), 'new pair')}", details)


def _assert_pairs_found(stored: StoredMatches, plan: Plan) -> None:
    """Raise a StoreError if an unfinished store has a pair that the repeated search no longer gives."""
    missing = [pair for pair in stored.pairs if pair not in plan.rows]
    if missing:
        rule = "is not finished, and scenes of its pairs are not found any more"
        raise StoreError(str(stored.path), rule=rule, value=missing[0], fix="search as the run did")
