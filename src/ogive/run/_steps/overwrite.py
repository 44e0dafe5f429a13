"""Replace the run of one area by a new one, once that is complete. Files that no run wrote stay."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import xarray as xr

from ... import store
from ...core._storage import open_ledger, storage_of
from ...core._storage._ledger import Ledger, is_store
from ...core._storage.paths import AnyPath, as_path, delete_file
from ...errors import ParameterError
from ...store._edits import back_up_if_edited
from ...store._lost import has_expired
from ...store._points import POINTS, is_users
from ...store._run_place import PLACE, SCENE, list_place_files
from ...store._write import would_resume
from ...store.migrations.runs import FORMER_STORES
from .._defaults.left_out import LEFT_OUT
from ..config import (
    ALIGNMENT,
    ANALYSES,
    AREAS,
    CELLS,
    CHOICES,
    FILTERED,
    ICE,
    INVERTED,
    MAP,
    MATCHES,
    NEXT,
    SERIES,
    STABLE,
    VELOCITY,
    RunConfig,
    locate_internal,
)
from .changed_settings import read_saved_config
from .exports import GEOTIFF, GLACIERS, list_exports
from .fronts import remove_fronts
from .records import list_inputs, list_results, remove_analysis
from .replacement import configure_next, copy_to_next, discard_next, finish_replacement, mark_complete

log = logging.getLogger("ogive")

_DERIVED = (FILTERED, INVERTED, VELOCITY, MAP, SERIES, *FORMER_STORES)
_RESULTS = ("report.html", "map.png", "pairs.csv", "methods.txt", "methods.tex", "references.bib", CHOICES, LEFT_OUT)
"""The files that every run writes, besides `run.json`."""


@contextmanager
def replacing_run(config: RunConfig, matches: xr.Dataset) -> Iterator[RunConfig]:
    """Yield the settings with which to make a new run; if that succeeds, it takes the place of the old one.

    The new run takes over the old matches, or those of an earlier attempt, if they are these lazy ones.

    Raises
    ------
    StoreError
        The name of a store holds something else; nothing has been written.
    """
    output = as_path(config.output)
    stores = _list_stores(output)
    for target in map(storage_of, stores):
        if target.exists() and Ledger(target).plan() is None and not has_expired(target):
            open_ledger(target)  # refuses anything but a store with its ledger
    if not any(storage_of(path).exists() for path in stores):
        yield config
        return
    if would_resume(matches, storage_of(output / NEXT / MATCHES)):
        _clear_results(configure_next(config))
    else:
        discard_next(output)
        if would_resume(matches, storage_of(output / MATCHES)):
            copy_to_next(output, MATCHES)
    yield configure_next(config)
    mark_complete(output)
    finish_replacement(output, clear_run)


def clear_run(output: AnyPath) -> None:
    """Make room for the complete successor of a run. What that reads as input stays."""
    successor = read_saved_config(output / NEXT)
    assert successor is not None
    _clear_results(successor.model_copy(update={"output": str(output)}))
    store.remove(storage_of(output / MATCHES))
    for name in (SCENE, PLACE, GEOTIFF, GLACIERS):
        if (output / name).exists():
            log.warning("%s is not from a run, so it stays as it is", output / name)
            delete_file(output / NEXT / name)
    if (output / POINTS).exists():
        store.remove(storage_of(output / NEXT / POINTS))


def _list_stores(output: AnyPath) -> list[AnyPath]:
    """List the paths of the stores that the run in a folder may have."""
    analysed = [path for path in list_results(output) if path.suffix == ".zarr"]
    return [output / MATCHES, *_list_derived(output), *analysed]


def _list_derived(output: AnyPath) -> list[AnyPath]:
    copy = [] if is_users(storage_of(output / POINTS)) else [POINTS]
    return [output / name for name in (*_DERIVED, *copy)]


def _clear_results(config: RunConfig) -> None:
    """Delete all of the run in a folder but its matches and settings. Stores that a user has edited are saved."""
    output = as_path(config.output)
    files = _list_results(output) if (output / "run.json").is_file() or is_store(storage_of(output / MATCHES)) else []
    inputs = list_inputs(config)
    for path in files:
        if path.is_file() and path.resolve() not in inputs:
            delete_file(path)
    for path in _list_stores(output):
        back_up_if_edited(Ledger(storage_of(path)))
    for name in ANALYSES:
        remove_analysis(config, name)
    remove_fronts(output)
    for path in _list_derived(output):
        store.remove(storage_of(path))


def _list_results(output: AnyPath) -> list[AnyPath]:
    """List the files that the run in a folder may have written."""
    names = []
    if (output / SERIES).exists():
        names.append("series.png")
    with suppress(ParameterError):  # the settings are damaged
        saved = read_saved_config(output)
        if saved is not None:
            names += _list_optional_files(saved)
    names += [*list_exports(output), *list_place_files(output), *_RESULTS]
    internal = [locate_internal(output, name) for name in (STABLE, ICE, CELLS, ALIGNMENT)]
    return [*(output / name for name in names), *internal]


def _list_optional_files(saved: RunConfig) -> list[str]:
    """List the files that the settings `profile`, `change` and `areas` produce, relative to the run's folder."""
    names = []
    if saved.profile:
        names.append("profile.png")
    if saved.change.wanted:
        names += [f"{AREAS}/change.tif", f"{AREAS}/change.png"]
    for kind in saved.areas.sources():
        tables = [kind, f"{kind}-change"] if saved.change.wanted else [kind]
        names += [f"{AREAS}/{table}.{suffix}" for table in tables for suffix in saved.areas.formats]
        names.append(f"{AREAS}/{kind}.png")
    return names
