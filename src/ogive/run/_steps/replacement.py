"""The successor of a run or a region: it is made in a subfolder, and moves up only when it is complete.

Two marks in the subfolder let the next holder of the lock finish a move that was killed.
"""

import shutil
from collections.abc import Callable, Collection
from pathlib import Path

from ...core._files import replacing
from ...core._storage._ledger import ROOT
from ...core._storage.objects import Folder, copy_all, folder_or_bucket
from ...core._storage.paths import AnyPath, as_path, delete_file, put_file
from ..config import NEXT, RunConfig

_COMPLETE = "complete"
_CLEARED = "cleared"
"""The mark that the old run is deleted."""


def configure_next(config: RunConfig) -> RunConfig:
    """Return the settings with the subfolder as their output, and make that folder."""
    folder = as_path(config.output) / NEXT
    if isinstance(folder, Path):
        folder.mkdir(parents=True, exist_ok=True)
    return config.model_copy(update={"output": str(folder)})


def copy_to_next(output: AnyPath, name: str) -> None:
    """Give the successor a copy of a store with its ledger."""
    for folder in (f"{name}.ledger", name):
        source = output / folder
        if not isinstance(source, Path):
            _copy_objects(source, output / NEXT / folder, folder_or_bucket(source).objects())
        elif source.is_dir():
            shutil.copytree(source, output / NEXT / folder, dirs_exist_ok=True)


def discard_next(output: AnyPath) -> None:
    """Delete the successor, or what an interrupted one has left."""
    delete_file(output / NEXT / _COMPLETE)
    folder_or_bucket(output / NEXT).clear()


def mark_complete(output: AnyPath) -> None:
    """Declare the successor complete. From now on, it replaces the old run whatever happens."""
    put_file(output / NEXT / _COMPLETE, "")


def is_being_replaced(output: AnyPath) -> bool:
    """Test whether a complete successor has yet to move up."""
    return (output / NEXT / _COMPLETE).is_file()


def finish_replacement(output: AnyPath, clear: Callable[[AnyPath], None]) -> None:
    """Let a complete successor take the place of the old run, which `clear` deletes. The caller holds the lock."""
    if not is_being_replaced(output):
        return
    folder = output / NEXT
    if not (folder / _CLEARED).is_file():
        clear(output)
        put_file(folder / _CLEARED, "")
    if isinstance(folder, Path):
        _move_entries(folder, folder.parents[1])
    else:
        _copy_objects(folder, output, set(folder_or_bucket(folder).objects()) - {_COMPLETE, _CLEARED})
    discard_next(output)


def _copy_objects(source: AnyPath, target: AnyPath, keys: Collection[str]) -> None:
    """Copy objects within a bucket. A store that opens is whole, and the report is newer than what it shows."""
    last = {key for key in keys if f"{source}/{key}".endswith((f".zarr/{ROOT}", "/report.html"))}
    for batch in (set(keys) - last, last):
        copy_all(folder_or_bucket(source), folder_or_bucket(target), batch)


def _move_entries(source: Path, target: Path) -> None:
    """Move the contents of a folder into another on the same disk; each ledger comes before its store."""
    for entry in sorted(source.iterdir(), reverse=True):
        if entry.is_dir() and entry.suffix in (".zarr", ".ledger") and (target / entry.name).is_symlink():
            _copy_store(entry, (target / entry.name).resolve())
        elif entry.is_dir() and (target / entry.name).is_dir():
            _move_entries(entry, target / entry.name)
        elif entry.name not in (_COMPLETE, _CLEARED):
            Folder(entry).rename(Folder(target / entry.name))


def _copy_store(source: Path, place: Path) -> None:
    """Copy a store or a ledger to where a link points, whole or not at all. That may be on another disk."""
    if not place.exists():  # otherwise a killed move has copied it
        with replacing(place, overwrite=False) as draft:
            shutil.copytree(source, draft)
