"""Make room for a new run in the folder of an earlier one; files that no run wrote stay."""

from contextlib import ExitStack, suppress

from ... import store
from ...core._storage import open_ledger, storage_of
from ...core._storage._ledger import Ledger, is_store
from ...core._storage.lock import only_writer
from ...core._storage.paths import AnyPath, as_path, delete_file
from ...errors import ParameterError
from ...store._lost import has_expired
from ...store.migrations.runs import FORMER_STORES
from ..config import ANALYSES, AREAS, FILTERED, MAP, MATCHES, SERIES, STABLE, VELOCITY, RunConfig
from .changed_settings import read_saved_config
from .exports import list_exports
from .fronts import remove_fronts
from .records import list_inputs, list_results, remove_analysis

_RESULTS = (STABLE, "report.html", "map.png", "pairs.csv", "methods.txt", "methods.tex", "references.bib", "run.json")
"""The files that every run writes, in order of deletion. `run.json` is last, because it tells which others exist."""


def clear_results(config: RunConfig) -> None:
    """Delete what an earlier run derived from its matches.

    The matches themselves stay: they are replaced later, unless they are still right.

    Raises
    ------
    StoreError
        Another run is writing, or the name of a store holds something else; nothing has been deleted.
    """
    output = as_path(config.output)
    matches = storage_of(output / MATCHES)
    derived = [storage_of(output / name) for name in (FILTERED, VELOCITY, MAP, SERIES, *FORMER_STORES)]
    analysed = [storage_of(path) for path in list_results(output) if path.suffix == ".zarr"]
    with ExitStack() as locks:
        for target in (matches, *derived, *analysed):
            locks.enter_context(only_writer(target))
            if target.exists() and Ledger(target).plan() is None and not has_expired(target):
                open_ledger(target)  # refuses anything but a store with its ledger
        files = _list_results(output) if is_store(matches) else []
        for name in ANALYSES:
            remove_analysis(config, name)
        remove_fronts(output)
        for target in derived:
            store.remove(target)
        inputs = list_inputs(config)
        for path in files:
            if path.is_file() and path.resolve() not in inputs:
                delete_file(path)


def _list_results(output: AnyPath) -> list[AnyPath]:
    """List the files that the run in a folder may have written, in the order in which they can be deleted."""
    names = []
    if (output / SERIES).exists():
        names.append("series.png")
    with suppress(ParameterError):  # the settings are damaged
        saved = read_saved_config(output)
        if saved is not None:
            names += _list_optional_files(saved)
    return [output / name for name in (*names, *list_exports(output), *_RESULTS)]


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
