"""`update`: extend a run with newly acquired scenes; only new pairs are matched.

    matches.zarr     new pairs appended
    velocity.zarr    new pairs appended, unless they change the errors of the old ones: then it is recomputed
    map.zarr         estimated anew, with corrections.zarr
    series.zarr      inverted anew into a second store, which replaces the old one when it is complete

Every step inspects the stores first: an update resumes where a killed one stopped, and writes only if something is new.
"""

import json
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
import xarray as xr

from .. import store
from ..clean._pixel_sizes import list_rows_by_pixel
from ..core._advice import advise_in
from ..core._attrs import GEOMETRIES
from ..core._files import expand_home
from ..core._inputs.arguments import accepts_text
from ..core._inputs.urls import is_url
from ..core._runtime.progress import show_steps
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger, attributes_of
from ..core._storage.paths import as_path
from ..errors import ParameterError
from ..scenes._remote.kept import keep_searches
from ..store._append import append, pair_names, pending_pairs
from ..store._identity.graph import identify_computation
from ..store._identity.metadata import step_changes
from ..store._lost import is_intact
from ..store._resume import is_same_release, read_record
from ..track import stack_of
from ._advice import RUN_FILE, UPDATE
from ._chain import STEPS_AFTER_MATCHING, Step, execute
from ._dispatch import run
from ._reporting import report
from ._run import client_of, find_and_save_ground, open_corrected
from ._schema.region import is_region, read_saved_run
from ._steps.cleaning import correct_and_filter
from ._steps.mean import renew_map
from ._steps.outlines import restore_outlines
from ._steps.quiet import suppress_log
from ._steps.records import is_report_outdated
from ._steps.series import plan_series
from ._steps.series_update import read_steps, remove_series, update_series
from ._steps.sharing import restore_settings_files
from ._steps.stable import has_settled_ground
from ._update_matches import update_matches
from .config import (
    MATCHES,
    SERIES,
    VELOCITY,
    RunConfig,
    apply_stored_defaults,
    load,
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
def update(config: RunConfig | str | Path, *, client: "Client | None" = None, progress: bool = True) -> Any:
    """Extend a finished run with newly acquired scenes; after an interruption, call it again to resume.

    Parameters
    ----------
    config : RunConfig, or path of a run file or of a run's folder
        The settings of the run, perhaps with a later end of `datetime`. The search is repeated, and stored scenes are
        recognised by their ids. Changed pair rules can also add pairs of stored scenes; no pair is ever removed.
    client : distributed.Client, optional
    progress : bool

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
        See `append`.

    Notes
    -----
    User-supplied images of old pairs keep their shifts, and new ones are aligned to them. Warnings name image files
    that have changed, and settings that cannot apply to the old pairs: a larger area, and `leave_out`.

    The stable-ground correction and the filters work on one pair at a time, and stable ground that the run found is
    reused, so old pairs keep their velocities. Registration errors that come from other pairs, the parallax between
    orbits, `correct.sunlight` and the calving fronts change with every new scene: the velocity is then recomputed from
    the matches. The mean map and the series are always estimated anew.
    """
    config = _read_config(config)
    if config.region.wanted:
        if not is_region(config.output):
            raise ParameterError(config.output, rule="holds no run of a region", fix="ogive run run.yaml")
        with keep_searches(config.output, renew=True):
            return run(config, client=client, progress=progress)
    config = restore_outlines(apply_stored_defaults(config))
    output = as_path(config.output)
    _check_updatable(config)
    with show_steps("", progress), client_of(config, client) as client, keep_searches(config.output, renew=True):
        write_options = {"client": client, "progress": progress, "workers": config.workers}
        updated = update_matches(config, write_options)
        variables = {"matches": updated.matches, "analyses": updated.analyses}
        stores = execute(_list_steps(), config, variables, write_options)
        if is_report_outdated(output):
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
            raise ParameterError(str(config), rule="holds no run", fix="ogive run run.yaml")
        return restore_settings_files(validate_config({**saved, "output": str(config)}, f"{config}/run.json"))
    path = Path(expand_home(config))
    if path.is_dir():
        return load(path / "run.json").model_copy(update={"output": str(path.resolve())})
    return load(path)


def _check_updatable(config: RunConfig) -> None:
    """Raise a ParameterError if the output has no matches, or if they or the settings use stacks."""
    output = as_path(config.output)
    matches = storage_of(output / MATCHES)
    if not matches.exists():
        raise ParameterError(str(output), rule="holds no run", fix="ogive run run.yaml")
    history = json.loads(attributes_of(matches).get("provenance", "{}"))
    if "stack" in history or stack_of(config.make_kernel(), config.stack) is not None:
        fix = "make a new run in another folder; one with stack: none can be updated"
        raise ParameterError("stack", rule="stacks change with new pairs", fix=fix)


def _list_steps() -> list[Step]:
    """List the steps that follow the matching, in variants that extend the stores instead of rewriting them."""
    steps = {step.name: step for step in STEPS_AFTER_MATCHING}
    del steps["clean"]  # `_update_velocity` cleans the pairs itself, and only if some are new
    steps["ground"] = steps["ground"]._replace(function=_update_ground)
    steps["velocity"] = steps["velocity"]._replace(function=_update_velocity, arguments=("matches",))
    steps["map"] = steps["map"]._replace(function=renew_map)
    steps["series"] = steps["series"]._replace(function=_update_series)
    return list(steps.values())


def _update_ground(config: RunConfig, raw: xr.Dataset) -> None:
    """Determine the stable ground again from all pairs, unless it was derived from the old matches.

    Ground that follows only from outlines is tested again, because it may turn out to move once there are more pairs.
    """
    if not has_settled_ground(config, raw):
        find_and_save_ground(config, raw)


def _update_velocity(config: RunConfig, raw: xr.Dataset, **write_options: Any) -> xr.Dataset:
    """Correct and filter the pairs that velocity.zarr lacks, or all pairs if the stored ones would change."""
    output = as_path(config.output)
    path = output / VELOCITY
    stored = _open_reusable_velocity(config, raw)
    if stored is not None and stored.sizes["mid_date"] == raw.sizes["mid_date"]:
        return open_corrected(config)
    velocity = correct_and_filter(config, raw)
    if stored is not None and not _can_append(velocity, stored):
        log.info("%s: the new pairs change the old ones or their errors, so it is made anew with its series", path)
        remove_series(output)
        stored = None
    if stored is None:
        store.write(velocity, path, **write_options, overwrite=True, resume=True)
    else:
        new_pairs = velocity.isel(mid_date=slice(stored.sizes["mid_date"], None))
        append(new_pairs, path, overwrite=True, **write_options)
    return open_corrected(config)


def _open_reusable_velocity(config: RunConfig, raw: xr.Dataset) -> xr.Dataset | None:
    """Open velocity.zarr if it holds the leading pairs of `raw`, cleaned as they would be now; else return None.

    If another version of ogive made the store, the run's series is deleted.
    """
    output = as_path(config.output)
    path = output / VELOCITY
    if not is_intact(storage_of(path)):
        return None
    pending_pairs(path)  # completes an interrupted append whose blocks are all written
    stored = store.open_store(path)

    # The provenance of the steps depends on masks and parameters, not on pairs, so one pair per pixel size suffices.
    with suppress_log():
        sample_rows = [rows[0] for rows in list_rows_by_pixel(raw).values()]
        sample = correct_and_filter(config, raw.isel(mid_date=sample_rows))
    if step_changes(_without_fits(read_steps(sample)), _without_fits(read_steps(stored))):
        return None

    has_geometries = GEOMETRIES[0] in stored.variables
    if not has_geometries or not is_same_release(read_record(Ledger(storage_of(path))), identify_computation(sample)):
        log.info("%s: made by another version of ogive, and made anew with its series", path)
        remove_series(output)
        return None

    stored_pairs = pair_names(stored)
    if not stored_pairs or pair_names(raw)[: len(stored_pairs)] != stored_pairs:
        return None
    return stored


def _can_append(velocity: xr.Dataset, stored: xr.Dataset) -> bool:
    """Return True if the new pairs leave the corrections and errors of the stored (leading) pairs unchanged."""
    if step_changes(read_steps(velocity), read_steps(stored)):
        return False
    for name, variable in velocity.data_vars.items():
        if variable.dims != ("mid_date",) or variable.dtype.kind != "f":
            continue
        if name not in stored:
            return False
        leading_values = variable.values[: len(stored[name])]
        if not np.array_equal(leading_values, stored[name].values, equal_nan=True):
            return False
    return True


def _without_fits(steps: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the steps of a provenance without the values that were fitted to all pairs."""
    return [{"step": step["step"]} if step["step"] == "correct.sunlight" else step for step in steps]


def _update_series(
    config: RunConfig, velocity: xr.Dataset, mean: xr.Dataset, **write_options: Any
) -> xr.Dataset | None:
    """Invert the pairs if they have changed, and open the series, or return None if the run has none."""
    series, _ = plan_series(config, velocity, mean)
    if series is None:
        return None
    output = as_path(config.output)
    update_series(series, output, write_options)
    return store.open_velocity(output / SERIES)
