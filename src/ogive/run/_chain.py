"""The order of a run: prepare, match, and then a list of steps from the matches to the analyses.

`run` and `update` execute the list, and `script` prints it. Whatever depends on the settings, the scenes or the folder
is decided inside a step. So a program that is printed before the run still does what the run will do.
"""

from collections.abc import Callable, Iterable
from contextlib import ExitStack
from functools import cache
from typing import TYPE_CHECKING, Any, NamedTuple

import pandas as pd
import pystac

from .._advice import advise_in
from ..core._runtime.garbage import collect_less
from ..core._storage.paths import AnyPath, as_path
from ..scenes._remote.kept import keep_searches
from ._advice import RUN_FILE
from ._analyses.steps import write_analyses, write_masks
from ._defaults.choices import UserKernel
from ._prepare import check_output, prepare_for_output
from ._reporting import report_run
from ._rerun import Rerun, has_finished_matches, prepare_rerun, search_again
from ._run import choose_destination, find_and_save_ground, match_pairs, write_series
from ._scheduler import client_of, compute_on
from ._steps.cleaning import correct_and_filter
from ._steps.mean import write_map
from ._steps.output import hold_output
from ._steps.warmup import compile_in_background
from ._velocity import write_velocity
from .config import RunConfig, has_outdated_matches
from .result import RunResult, move_result

if TYPE_CHECKING:
    from distributed import Client


class Step(NamedTuple):
    """One call of a function of `ogive.run`, whose first argument is the config."""

    function: Callable[..., Any]
    arguments: tuple[str, ...]
    """The names of the variables that are passed after the config."""
    result: str | None = None
    """The name of the variable that takes the returned value."""
    writes_store: bool = False
    """True if the function takes the options for writing, such as `client` and `progress`."""


STEPS_AFTER_MATCHING = (
    Step(write_masks, ("analyses",)),
    Step(find_and_save_ground, ("matches",)),
    Step(correct_and_filter, ("matches",), result="velocity"),
    Step(write_velocity, ("velocity",), result="velocity", writes_store=True),
    Step(write_map, ("velocity",), result="mean", writes_store=True),
    Step(write_series, ("velocity", "mean"), result="series", writes_store=True),
    Step(write_analyses, ("analyses", "series"), writes_store=True),
)
"""The steps that are redone whenever a mask, a filter or the inversion changes. They are cheap beside matching."""


def execute(
    steps: Iterable[Step], config: RunConfig, variables: dict[str, Any], write_options: dict[str, Any]
) -> dict[str, Any]:
    """Call the steps in order, taking their arguments from `variables`; return a copy of it with their results."""
    variables = dict(variables)
    for step in steps:
        arguments = [variables[name] for name in step.arguments]
        options = write_options if step.writes_store else {}
        result = step.function(config, *arguments, **options)
        if step.result is not None:
            variables[step.result] = result
    return variables


@collect_less()
@advise_in(RUN_FILE)
def run_area(
    config: RunConfig,
    *,
    client: "Client | None",
    overwrite: bool,
    items: pystac.ItemCollection | None = None,
    kernel: UserKernel | None = None,
    tabulate_extra: Callable[[AnyPath], dict[str, pd.DataFrame]] = lambda _: {},
    obstacle: str = "",
    **options: Any,
) -> RunResult:
    """Run the job of one area; see `run` for the parameters. The options are `progress` and `watch`.

    `tabulate_extra` gets the folder of the written stores, and returns further tables for the report. With an
    `obstacle`, the stored matches are replaced for that reason.
    """
    check_output(config)
    with ExitStack() as stack:
        stack.enter_context(compute_on(client))
        stack.enter_context(hold_output(as_path(config.output)))
        # Preparing already matches a few pairs, to learn the speed of the ice.
        stack.enter_context(compile_in_background(has_series=config.invert is not None))
        stack.enter_context(keep_searches(config.output, renew=overwrite))
        # The cluster starts with its first work, which is either many previews or the matching.
        get_client = cache(lambda: stack.enter_context(client_of(config, client)))
        rerun = None
        may_keep = not (overwrite or obstacle) and kernel is None
        may_rerun = may_keep and (items is None or has_outdated_matches(config.output))
        if may_rerun and has_finished_matches(config):
            items = search_again(config) if items is None else items
            rerun = prepare_rerun(config, items)
        with ExitStack() as destination:
            if rerun is None:
                prepared = prepare_for_output(
                    config, items=items, kernel=kernel, overwrite=overwrite, get_client=get_client, obstacle=obstacle
                )
                prepared = destination.enter_context(choose_destination(prepared, overwrite=overwrite))
                matches = match_pairs(prepared, client=get_client(), **options)
                rerun = Rerun(prepared.config, matches, prepared.analyses)
            variables = {"matches": rerun.matches, "analyses": rerun.analyses}
            stores = execute(STEPS_AFTER_MATCHING, rerun.config, variables, {"client": get_client(), **options})
            written = as_path(rerun.config.output)
            results = stores["velocity"], stores["mean"], stores["series"]
            result = report_run(written, rerun.matches, *results, tabulate_extra(written))
        output = as_path(config.output)
        return result if written == output else move_result(result, output)
