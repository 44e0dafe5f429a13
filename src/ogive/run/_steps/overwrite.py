"""Replace the run of one area by a new one, once that is complete. Files that no run wrote stay."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import xarray as xr

from ... import store
from ...core._storage import open_ledger, storage_of
from ...core._storage._ledger import Ledger
from ...core._storage.objects import Folder
from ...core._storage.paths import AnyPath, as_path, delete_file
from ...store._edits import back_up_if_edited
from ...store._lost import has_expired
from ...store._points import POINTS, is_users
from ...store._write import would_resume
from ...store.migrations.runs import FORMER_STORES
from .._own_files import assert_free, delete_own, load_file_record
from ..config import (
    ALIGNMENT,
    ANALYSES,
    CELLS,
    FILTERED,
    ICE,
    INVERTED,
    MAP,
    MATCHES,
    NEXT,
    SERIES,
    SETTINGS,
    STABLE,
    STAGE_RECORDS,
    VELOCITY,
    RunConfig,
    locate_internal,
)
from .changed_settings import read_saved_config
from .fronts import remove_fronts
from .records import list_inputs, list_results, remove_analysis
from .replacement import configure_next, copy_to_next, discard_next, finish_replacement, mark_complete

_DERIVED = (FILTERED, INVERTED, VELOCITY, MAP, SERIES, *FORMER_STORES)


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
    assert_free(output, load_file_record(output / NEXT).checksums)
    _clear_results(successor.model_copy(update={"output": str(output)}))
    _remove_store(output / MATCHES)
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
    inputs = list_inputs(config)
    results = load_file_record(output).checksums.keys() - {SETTINGS}
    delete_own(output, [name for name in results if (output / name).resolve() not in inputs])
    for name in (STABLE, ICE, CELLS, ALIGNMENT):
        delete_file(locate_internal(output, name))
    delete_file(output / STAGE_RECORDS)
    for path in _list_stores(output):
        back_up_if_edited(Ledger(storage_of(path)))
    for name in ANALYSES:
        remove_analysis(config, name)
    remove_fronts(output)
    for path in _list_derived(output):
        _remove_store(path)


def _remove_store(path: AnyPath) -> None:
    """Delete a store. If it is a link, the link stays for its successor, which then lies on the same disk."""
    if not (isinstance(path, Path) and path.is_symlink()):
        store.remove(storage_of(path))
        return
    place = path.resolve()
    store.remove(storage_of(path))
    if not path.is_symlink():  # its ledger lay beside the link, so only the link was deleted
        Folder(place).clear()
        if (path.parent / NEXT / path.name).exists():
            path.symlink_to(place)
