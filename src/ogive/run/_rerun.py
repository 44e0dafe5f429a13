"""A finished run whose images were deleted since: it repeats the later steps on its stored matches."""

import logging
from collections.abc import Container, Set
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple, NoReturn

import pystac
import xarray as xr

from .. import store
from .._advice import advise
from ..clean._geometry import label_geometries
from ..core import provenance
from ..core._inputs.urls import is_url, strip_secrets
from ..core._runtime.words import format_count
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger, attributes_of
from ..core._storage.paths import as_path
from ..errors import ParameterError, SearchError, StoreError, command, join_names
from ..scenes._remote.endpoints import endpoints
from ..store._append_state import APPENDED
from ..store._lost import is_intact
from ..store._resume import read_scene_record
from ._analyses.base import Analysis
from ._analyses.steps import prepare_analyses
from ._defaults.left_out import LEFT_OUT, load_left_out
from ._prepare import try_later_steps
from ._run import save_config
from ._search import find_beside, find_for_run
from ._steps.changed_settings import read_saved_config
from ._steps.glaciers import check_glaciers
from ._steps.outlines import restore_outlines
from ._steps.period import read_borrowed, warn_of_other_dates
from ._steps.sharing import compute_here
from ._steps.stable import check_masks
from .config import MATCHES, RunConfig, apply_stored_defaults

log = logging.getLogger("ogive")

_MATCHING_SETTINGS = {"search", "cube", "pairs", "kernel", "all_cells", "stack", "max_backscatter_change", "unreadable"}


class Rerun(NamedTuple):
    """What the steps after the matching need; the fields are those of `PreparedRun`, but the matches are stored."""

    config: RunConfig
    matches: xr.Dataset
    analyses: dict[str, Analysis]


def has_finished_matches(config: RunConfig) -> bool:
    """Test whether the output holds all matches of these settings."""
    output = as_path(config.output)
    with suppress(ParameterError):  # a damaged run.json is rewritten
        saved = read_saved_config(output)
        is_same = saved is not None and _describe_matching(saved) == _describe_matching(apply_stored_defaults(config))
        return is_same and is_intact(storage_of(output / MATCHES))
    return False


def search_again(config: RunConfig) -> pystac.ItemCollection:
    """Return the scenes of a finished run that are still found; there may be none."""
    try:
        return find_for_run(apply_stored_defaults(config))
    except SearchError as error:
        log.info("%s", error)
        return pystac.ItemCollection([])


def prepare_rerun(config: RunConfig, items: pystac.ItemCollection) -> Rerun | None:
    """Check and save the settings of a run that `has_finished_matches`; None if the items have all its scenes.

    Raises
    ------
    StoreError
        Old scenes are gone and new ones have come, or an analysis needs the images.
    """
    output = as_path(config.output)
    target = storage_of(output / MATCHES)
    history = provenance.of(attributes_of(target))
    matched = set(history.get("items", ()))
    recorded = read_scene_record(Ledger(target))
    listed = list(items)
    unreachable: Set[str] = set()
    if borrowed := read_borrowed(config):
        try:
            listed += [item for item in find_beside(config, items, matched) if item.id in borrowed]
        except SearchError as error:  # their stored matches are enough
            log.info("%s", error)
            unreachable = borrowed
    found = {item.id for item in listed if not _is_deleted(item, recorded.get(item.id, {}).get("files", ()))}
    gone = sorted(matched - found - set(config.search.leave_out))
    if not gone:
        return None
    if APPENDED in history and history["items"][0] in found and not unreachable >= set(gone):
        return None  # this may be the list of scenes from before an update, which `write` refuses
    loss = f"{len(gone)} of its {format_count(len(matched), 'scene')} can no longer be found"
    if new := sorted(found - matched - load_left_out(output).keys()):
        fix = f"{command('ogive', 'update', output)} adds them, and keeps the old pairs; for a new run, "
        rule = f"{loss}, and others are new: they are neither matched nor listed in {LEFT_OUT}"
        raise StoreError(str(output), rule=rule, value=join_names(new), fix=fix + advise("choose {another output}"))

    def refuse_images() -> NoReturn:
        rule = f"the section structure reads the images, but {loss}"
        raise StoreError(str(output), rule=rule, value=join_names(gone), fix="put them back")

    saved = read_saved_config(output) or config  # it has the whole path of a source that is gone
    config = restore_outlines(apply_stored_defaults(config.model_copy(update={"search": saved.search})))
    matches = label_geometries(store.open_velocity(output / MATCHES))
    with compute_here(config):
        check_masks(config, matches)
        check_glaciers(config, matches)
        try_later_steps(config, matches)
        analyses = prepare_analyses(config, matches, refuse_images)
    save_config(config, output)
    log.warning("%s: %s: %s. Their stored matches stay in the results", output, loss, join_names(gone))
    warn_of_other_dates(config, matches)
    return Rerun(config, matches, analyses)


def prepare_update_without_images(config: RunConfig) -> Rerun | None:
    """Prepare a rerun in the place of an update whose local images are gone. An archive that fails stays an error."""
    source = config.search.source
    if not (is_url(source) or source in endpoints()) and has_finished_matches(config):
        with suppress(StoreError):  # the error of the update says more
            return prepare_rerun(config, search_again(config))
    return None


def _is_deleted(item: pystac.Item, matched_files: Container[str]) -> bool:
    """Test whether an item is still listed, but lacks one of the local files that were matched, given by name."""
    hrefs = (asset.get_absolute_href() or asset.href for asset in item.assets.values())
    paths = (Path(href) for href in hrefs if not is_url(href) and not href.startswith("/vsi"))
    return any(path.name in matched_files and path.is_absolute() and not path.exists() for path in paths)


def _describe_matching(config: RunConfig) -> dict[str, Any]:
    """Return the settings that decide the matches. The path of a source that is gone may have stayed relative."""
    settings = config.model_dump(mode="json", include=_MATCHING_SETTINGS)
    settings["search"]["source"] = Path(strip_secrets(config.search.source)).resolve()
    return settings
