"""A finished run that cannot repeat its matching, for want of images or of the code: it redoes the later steps."""

import logging
from contextlib import suppress
from typing import NamedTuple

import pystac
import xarray as xr

from .. import store
from .._advice import advise
from ..clean._geometry import label_geometries
from ..core._runtime.words import format_count
from ..core._storage import storage_of
from ..core._storage.paths import as_path
from ..errors import ParameterError, SearchError, StoreError, command, join_names
from ..store._append_state import APPENDED
from ..store._lost import is_intact
from ._analyses.base import Analysis
from ._analyses.steps import prepare_analyses
from ._defaults.left_out import load_left_out
from ._prepare import try_later_steps
from ._run import save_config
from ._search import find_for_run, find_stored_scenes, select_usable_items
from ._stages import MATCHING, assert_names_free, find_change
from ._steps.changed_settings import read_saved_config
from ._steps.glaciers import check_glaciers
from ._steps.outlines import restore_outlines
from ._steps.period import warn_of_other_dates
from ._steps.sharing import compute_here, has_remote_source
from ._steps.stable import check_masks
from .config import LEFT_OUT, MATCHES, RunConfig, apply_stored_defaults, has_outdated_matches, read_history

log = logging.getLogger("ogive")


class Matched(NamedTuple):
    """What the stages after the matching need: the settings of the plan, the stored matches, and the analyses."""

    config: RunConfig
    matches: xr.Dataset
    analyses: dict[str, Analysis]


def has_finished_matches(config: RunConfig) -> bool:
    """Test whether the output holds all matches of these settings."""
    output = as_path(config.output)
    with suppress(ParameterError):  # a damaged run.json is rewritten
        saved = read_saved_config(output)
        is_same = saved is not None and not find_change(apply_stored_defaults(config), saved, MATCHING.settings)
        return is_same and is_intact(storage_of(output / MATCHES))
    return False


def search_again(config: RunConfig) -> pystac.ItemCollection:
    """Return the scenes of a finished run that are still found; there may be none."""
    try:
        return find_for_run(apply_stored_defaults(config))
    except SearchError as error:
        log.info("%s", error)
        return pystac.ItemCollection([])


def prepare_rerun(config: RunConfig, items: pystac.ItemCollection) -> Matched | None:
    """Check and save the settings of a run that `has_finished_matches`; None if it is to go on as any other run.

    A rerun is for matches that have lost scenes, and for outdated ones to which the items add no scene.

    Raises
    ------
    StoreError
        Old scenes are gone and new ones have come, or an analysis needs the images.
    """
    output = as_path(config.output)
    history = read_history(output)
    matched = set(history.get("items", ()))
    found, gone, unreachable = find_stored_scenes(config, items)
    new = sorted(found - matched - load_left_out(output).keys())
    if has_outdated_matches(output):
        if new:
            return None
    elif not gone or (APPENDED in history and history["items"][0] in found and not unreachable >= gone):
        return None  # `write` refuses the list of scenes from before an update
    loss = f"{len(gone)} of its {format_count(len(matched), 'scene')} can no longer be found"
    if new:
        fix = f"{command('ogive', 'update', output)} adds them, and keeps the old pairs; for a new run, "
        rule = f"{loss}, and others are new: they are neither matched nor listed in {LEFT_OUT}"
        raise StoreError(str(output), rule=rule, value=join_names(new), fix=fix + advise("choose {another output}"))

    def find_images() -> list[pystac.Item]:
        if gone:
            rule = f"the section structure reads the images, but {loss}"
            raise StoreError(str(output), rule=rule, value=join_names(sorted(gone)), fix="put them back")
        return select_usable_items(config, items)

    saved = read_saved_config(output) or config  # it has the whole path of a source that is gone
    config = restore_outlines(apply_stored_defaults(config.model_copy(update={"search": saved.search})))
    assert_names_free(config)
    matches = label_geometries(store.open_velocity(output / MATCHES))
    with compute_here(config):
        check_masks(config, matches)
        check_glaciers(config, matches)
        try_later_steps(config, matches)
        analyses = prepare_analyses(config, matches, find_images)
    save_config(config, output)
    if gone:
        log.warning("%s: %s: %s. Their stored matches stay in the results", output, loss, join_names(sorted(gone)))
    warn_of_other_dates(config, matches)
    return Matched(config, matches, analyses)


def prepare_update_without_images(config: RunConfig) -> Matched | None:
    """Prepare a rerun in the place of an update whose local images are gone. An archive that fails stays an error."""
    if not has_remote_source(config) and has_finished_matches(config):
        with suppress(StoreError):  # the error of the update says more
            return prepare_rerun(config, search_again(config))
    return None
