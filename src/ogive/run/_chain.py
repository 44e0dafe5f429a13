"""The run of one area: get the matches, execute the other stages of `_stages.py`, and write the report.

Whatever depends on the settings, the scenes or the folder is decided inside a stage. So a program that `script` prints
before the run still does what the run will do.
"""

import logging
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache
from typing import TYPE_CHECKING, Any

import pandas as pd
import pystac

from .._advice import advise_in
from ..core._runtime.garbage import collect_less
from ..core._storage.paths import AnyPath, as_path
from ..errors import PairError, SearchError
from ..scenes._remote.kept import keep_searches
from ._advice import RUN_FILE
from ._analyses.steps import prepare_analyses, write_analyses, write_masks
from ._defaults.choices import UserKernel
from ._plan.plan import Plan
from ._prepare import check_output, prepare_for_output
from ._reporting import report_run
from ._rerun import Matched, has_finished_matches, prepare_rerun, prepare_update_without_images, search_again
from ._run import choose_destination, find_and_save_ground, match_pairs, write_series
from ._scheduler import client_of, compute_on
from ._search import find
from ._stages import AFTER_MATCHING, assert_names_free, is_report_current
from ._steps.cleaning import correct_and_filter
from ._steps.extension import StoredMatches
from ._steps.mean import write_map
from ._steps.memory import count_threads
from ._steps.output import hold_output
from ._steps.previews import GetClient
from ._steps.sharing import compute_here, has_remote_source
from ._steps.warmup import compile_in_background
from ._update_matches import check_updatable, extend_matches, plan_update
from ._velocity import write_velocity
from .config import MATCHES, SERIES, VELOCITY, RunConfig, apply_stored_defaults, has_outdated_matches
from .result import RunResult, move_result

if TYPE_CHECKING:
    from distributed import Client

log = logging.getLogger("ogive")

FUNCTIONS: dict[str, Callable[..., Any]] = {
    "write_masks": write_masks,
    "find_and_save_ground": find_and_save_ground,
    "correct_and_filter": correct_and_filter,
    "write_velocity": write_velocity,
    "write_map": write_map,
    "write_series": write_series,
    "write_analyses": write_analyses,
}
"""The functions that the table of stages names."""
_NOTHING_NEW = {"Update": "Nothing is new, so the results stay as they are."}


@collect_less()
@advise_in(RUN_FILE)
def run_area(
    config: RunConfig,
    *,
    client: "Client | None",
    overwrite: bool,
    is_update: bool = False,
    items: pystac.ItemCollection | None = None,
    kernel: UserKernel | None = None,
    tabulate_extra: Callable[[AnyPath], dict[str, pd.DataFrame]] = lambda _: {},
    **options: Any,
) -> RunResult:
    """Run or update the job of one area; see `run` for the parameters. The options are `progress` and `watch`.

    `tabulate_extra` gets the folder of the written stores, and returns further tables for the report.
    """
    check_output(config)
    output = as_path(config.output)
    with ExitStack() as stack:
        stack.enter_context(compute_on(client, config.patience))
        stack.enter_context(hold_output(output))
        # Planning already matches a few pairs, to learn the speed of the ice.
        stack.enter_context(compile_in_background(has_series=config.invert is not None, threads=count_threads(config)))
        stack.enter_context(keep_searches(config.output, renew=overwrite or is_update))
        # The cluster starts with its first work, which is either many previews or the matching.
        get_client = cache(lambda: stack.enter_context(client_of(config, client)))
        with ExitStack() as destination:
            if is_update:
                matched = _update_matches(config, kernel, destination, get_client, options)
            else:
                matched = _write_matches(config, items, kernel, destination, get_client, options, overwrite=overwrite)
            stores = _execute_stages(matched, {"client": get_client(), **options})
            written = as_path(matched.config.output)
            if is_update and is_report_current(written):
                log.info("%s: nothing new", output)
                series = None if stores["series"] is None else output / SERIES
                paths = output / MATCHES, output / VELOCITY, series, output / "report.html"
                return RunResult(*paths, {}, summary=_NOTHING_NEW)
            results = stores["velocity"], stores["mean"], stores["series"]
            result = report_run(written, matched.matches, *results, tabulate_extra(written))
        return result if written == output else move_result(result, output)


def _execute_stages(matched: Matched, write_options: dict[str, Any]) -> dict[str, Any]:
    """Call each stage with its settings and inputs alone; return all results by their names."""
    results = {"matches": matched.matches, "analyses": matched.analyses}
    for stage in AFTER_MATCHING:
        inputs = [results[name] for name in stage.inputs]
        options = write_options if stage.takes_options else {}
        result = FUNCTIONS[stage.function](stage.select_settings(matched.config), *inputs, **options)
        if stage.result:
            results[stage.result] = result
    return results


def _write_matches(
    config: RunConfig,
    items: pystac.ItemCollection | None,
    kernel: UserKernel | None,
    destination: ExitStack,
    get_client: GetClient,
    options: dict[str, Any],
    *,
    overwrite: bool = False,
    obstacle: str = "",
) -> Matched:
    """Begin or resume the matches of a run. With `overwrite` or an `obstacle`, they replace the stored ones.

    That happens when the context `destination` ends well.
    """
    may_keep = not (overwrite or obstacle) and kernel is None
    if may_keep and (items is None or has_outdated_matches(config.output)) and has_finished_matches(config):
        items = search_again(config) if items is None else items
        if matched := prepare_rerun(config, items):
            return matched
    prepared = prepare_for_output(
        config, items=items, kernel=kernel, overwrite=overwrite, get_client=get_client, obstacle=obstacle
    )
    prepared = destination.enter_context(choose_destination(prepared, overwrite=overwrite))
    matches = match_pairs(prepared, client=get_client(), **options)
    return Matched(prepared.plan.config, matches, prepared.analyses)


def _update_matches(
    config: RunConfig, kernel: UserKernel | None, destination: ExitStack, get_client: GetClient, options: dict[str, Any]
) -> Matched:
    """Add the new pairs to the matches of a run, or match all pairs again if the stored ones do not fit."""
    config = apply_stored_defaults(config)
    check_updatable(config, kernel)
    if has_outdated_matches(config.output):
        items = find(config) if has_remote_source(config) else None  # an archive that fails stays an error
        return _write_matches(config, items, kernel, destination, get_client, options)
    stored = StoredMatches(as_path(config.output) / MATCHES)
    try:
        plan = plan_update(config, stored, kernel, get_client)
        if not plan.obstacle:
            return _extend_matches(plan, stored, get_client, options)
    except (SearchError, PairError):
        if matched := prepare_update_without_images(config):
            return matched
        raise
    return _write_matches(config, None, kernel, destination, get_client, options, obstacle=plan.obstacle)


def _extend_matches(plan: Plan, stored: StoredMatches, get_client: GetClient, options: dict[str, Any]) -> Matched:
    assert_names_free(plan.config)
    with compute_here(plan.config):
        analyses = prepare_analyses(plan.config, stored.dataset, lambda: plan.items)
    return Matched(plan.config, extend_matches(plan, stored, client=get_client(), **options), analyses)
