"""`update`: extend a run with newly acquired scenes; only new pairs are matched.

The new pairs are appended to `matches.zarr`. The later steps are those of a run, and recompute their stores.
Every step inspects the stores first: an update resumes where a killed one stopped, and writes only if something is new.
"""

import logging
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._advice import advise_in
from ..core._files import expand_home
from ..core._inputs.arguments import accepts_text
from ..core._inputs.urls import is_url
from ..core._runtime.garbage import collect_less
from ..core._runtime.progress import explain_interrupt, show_steps
from ..core._storage import storage_of
from ..core._storage.paths import as_path
from ..errors import PairError, ParameterError, SearchError
from ..kernels import KERNELS
from ..scenes._remote.kept import keep_searches
from ..track import stack_of
from ._advice import RUN_FILE, UPDATE
from ._chain import STEPS_AFTER_MATCHING, execute, run_area
from ._defaults.choices import UserKernel
from ._dispatch import run
from ._reporting import report
from ._rerun import prepare_update_without_images
from ._scheduler import client_of
from ._schema.region import is_region, read_saved_run
from ._search import find
from ._stages import assert_names_free, is_report_current
from ._steps.only_copy import list_finished_results
from ._steps.outlines import restore_outlines
from ._steps.output import hold_output
from ._steps.replacement import is_being_replaced
from ._steps.sharing import has_remote_source, restore_settings_files
from ._update_matches import UnfitMatchesError, restore_decisions, update_matches
from .config import (
    MATCHES,
    SERIES,
    VELOCITY,
    RunConfig,
    apply_stored_defaults,
    has_outdated_matches,
    load,
    read_history,
    validate_config,
)
from .result import RunResult

if TYPE_CHECKING:
    from distributed import Client

log = logging.getLogger("ogive")

_NOTHING_NEW = {"Update": "Nothing is new, so the results stay as they are."}


@accepts_text
@advise_in(UPDATE)
@advise_in(RUN_FILE)
@explain_interrupt()
def update(
    config: RunConfig | str | Path,
    *,
    client: "Client | None" = None,
    progress: bool = True,
    kernel: UserKernel | None = None,
) -> Any:
    """Extend a finished run with newly acquired scenes; after an interruption, call it again to resume.

    Parameters
    ----------
    config : RunConfig, or path of a run file or of a run's folder
        The settings of the run, perhaps with a later end of `datetime`. The search is repeated, and stored scenes are
        recognised by their ids. Changed pair rules can also add pairs of stored scenes; no pair is ever removed.
    client : distributed.Client, optional
    progress : bool
    kernel : Kernel or callable, optional
        Your own kernel or function, if the run was matched with one. A run cannot save it.

    Returns
    -------
    RunResult
        As from `run`. If nothing is new, nothing is written, and `tables` is empty. For a region, also one in a bucket,
        a `RegionResult`: only the units with new scenes are renewed, with their parts of the mosaic and the table.

    Raises
    ------
    ParameterError
        The folder holds no run, the kernel or the section `cube` differs from the run's, or the run uses stacks, which
        new pairs would change.
    StoreError
        See `append`; or all pairs must be matched again, and some of their scenes are gone.

    Notes
    -----
    User-supplied images of old pairs keep their shifts, and new ones are aligned to them. Warnings name image files
    that have changed, and settings that cannot apply to the old pairs: a larger area, and `leave_out`.

    If this version of ogive cannot continue the stored matches, a new scene makes it match all pairs again. So does
    the third scene of a run on pixels of 30 m, because only then can the standing relief be removed.

    The stable ground, the corrected pairs, the mean map and the series are computed anew from all matches. Each store
    replaces its old one only when it is finished; a dataset that was opened before then asks to be opened again.
    """
    given = config
    config = _read_config(given)
    if not config.region.wanted and is_being_replaced(as_path(config.output)):
        with hold_output(as_path(config.output)):  # this finishes the replacement, and so renews the saved settings
            config = _read_config(given)
    if config.region.wanted:
        if not is_region(config.output):
            raise ParameterError(config.output, rule="holds no run of a region", fix="ogive run run.yaml")
        with keep_searches(config.output, renew=True):
            return run(config, client=client, progress=progress, kernel=kernel)
    if has_outdated_matches(config.output):
        _check_updatable(apply_stored_defaults(config), kernel)
        with keep_searches(config.output, renew=True):
            items = find(config) if has_remote_source(config) else None  # an archive that fails stays an error
            return run(config, client=client, progress=progress, kernel=kernel, items=items)
    try:
        return _extend_run(config, client, kernel, progress=progress)
    except UnfitMatchesError as error:
        obstacle = str(error)
    with keep_searches(config.output, renew=True), show_steps("", progress):
        return run_area(config, client=client, overwrite=False, kernel=kernel, obstacle=obstacle, progress=progress)


def _extend_run(config: RunConfig, client: "Client | None", kernel: UserKernel | None, *, progress: bool) -> RunResult:
    """Add the new pairs to the matches of one area, and repeat the later steps."""
    output = as_path(config.output)
    with ExitStack() as stack:
        stack.enter_context(collect_less())
        stack.enter_context(hold_output(output))
        config = apply_stored_defaults(config)
        _check_updatable(config, kernel)
        stack.enter_context(show_steps("", progress))
        client = stack.enter_context(client_of(config, client))
        stack.enter_context(keep_searches(config.output, renew=True))
        write_options = {"client": client, "progress": progress, "workers": config.workers}
        try:
            restore_decisions(config, kernel)
            config = restore_outlines(config)
            assert_names_free(config)
            matches, analyses = update_matches(config, write_options, kernel)
        except (SearchError, PairError):
            rerun = prepare_update_without_images(config)
            if rerun is None:
                raise
            config, matches, analyses = rerun
        variables = {"matches": matches, "analyses": analyses}
        stores = execute(STEPS_AFTER_MATCHING, config, variables, write_options)
        if not is_report_current(output):
            return report(output)
    log.info("%s: nothing new", output)
    series = output / SERIES if stores["series"] is not None else None
    return RunResult(output / MATCHES, output / VELOCITY, series, output / "report.html", {}, summary=_NOTHING_NEW)


def _read_config(config: RunConfig | str | Path) -> RunConfig:
    """Return the settings of a run file, or those that a run has saved in its folder or bucket."""
    if isinstance(config, RunConfig):
        return config
    if is_url(config):
        saved = read_saved_run(config)
        if saved is None:
            raise ParameterError(str(config), rule="holds no run", value="no run.json", fix="ogive run run.yaml")
        return restore_settings_files(validate_config({**saved, "output": str(config)}, f"{config}/run.json"))
    path = Path(expand_home(config))
    if path.is_dir():
        return load(path / "run.json").model_copy(update={"output": str(path.resolve())})
    if not path.exists() and not path.suffix:
        fix = "name the output folder of a run, or its run file"
        raise ParameterError(str(config), rule="holds no run", value="no such folder", fix=fix)
    return load(path)


def _check_updatable(config: RunConfig, kernel: UserKernel | None) -> None:
    """Refuse an output without matches, matches of a user's kernel that is not given, and stacks."""
    output = as_path(config.output)
    matches = storage_of(output / MATCHES)
    if not matches.exists() and list_finished_results(output):
        fix = f"put {MATCHES} and its ledger back, or make a new run in another folder; these results stay valid"
        raise ParameterError(str(output), rule=f"cannot be updated without its {MATCHES}", fix=fix)
    if not matches.exists():
        raise ParameterError(str(output), rule="holds no run", fix="ogive run run.yaml")
    history = read_history(output)
    if kernel is None and history and history["kernel"]["name"] not in KERNELS:
        rule = "was matched with a kernel or function of your own, which a run cannot save"
        fix = "in Python, pass it again: og.update(output, kernel=function)"
        raise ParameterError(str(output), rule=rule, value=history["kernel"]["name"], fix=fix)
    if "stack" in history or stack_of(kernel or config.make_kernel(), config.stack) is not None:
        fix = "make a new run in another folder; one with stack: none can be updated"
        raise ParameterError("stack", rule="stacks change with new pairs", fix=fix)
