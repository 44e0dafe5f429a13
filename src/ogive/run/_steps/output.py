"""Hold the output of a run or an update: one writer at a time, and refusals that name the files that it has lost."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ...core._inputs.untrusted import parse_error_classes
from ...core._storage import storage_of
from ...core._storage._ledger import is_finished
from ...core._storage.lock import hold_folder
from ...core._storage.objects import UnwritableError, folder_or_bucket
from ...core._storage.paths import AnyPath
from ...errors import PairError, SearchError, StoreError
from ...store._points import POINTS
from ...store._restore import recover
from ..config import CHOICES, MAP, MATCHES, SERIES, VELOCITY, has_lost_choices
from .overwrite import clear_run
from .replacement import finish_replacement

_WRITE_FIX = "get write access, or choose another output"


@contextmanager
def hold_output(output: AnyPath) -> Iterator[None]:
    """Lock an output, finish the swaps that a killed run has begun, and restore coordinates that have expired.

    The locks of single stores are not enough: between two stores, another run could replace the masks and the pairs.

    Raises
    ------
    StoreError
        Another run or update is writing.
    """
    with _make_folder(output), hold_folder(folder_or_bucket(output), storage_of(output / "run")):
        finish_replacement(output, clear_run)
        for name in (MATCHES, VELOCITY, POINTS, MAP, SERIES):
            recover(storage_of(output / name))
        try:
            yield
        except (PairError, SearchError, StoreError) as error:
            if lost := [name for name in _list_lost_files(output) if name not in error.what]:
                fix = f"put back the run's {' and '.join(lost)}"
                error.reword(fix=fix + ("; or else " + error.fix if error.fix else ""))
            raise


@contextmanager
def _make_folder(output: AnyPath) -> Iterator[None]:
    """Make a missing folder, and remove it again if it stays empty. A bucket needs none."""
    if isinstance(output, Path) and output.exists() and not os.access(output, os.W_OK):
        raise UnwritableError(str(output), rule="cannot be written", fix=_WRITE_FIX)
    if not isinstance(output, Path) or output.exists():
        yield
        return
    try:
        with suppress(FileExistsError, FileNotFoundError):  # the lock names a missing parent
            output.mkdir()
    except OSError as error:
        raise UnwritableError(str(output), rule="cannot be made", value=error.strerror, fix=_WRITE_FIX) from error
    try:
        yield
    finally:
        with suppress(OSError):
            output.rmdir()


def _list_lost_files(output: AnyPath) -> list[str]:
    """List the missing files with which a run would recognise its matches."""
    lost = []
    with suppress(*parse_error_classes(StoreError, OSError)):  # the first error says more
        if is_finished(storage_of(output / MATCHES)) and not (output / "run.json").exists():
            lost.append("run.json")
        if has_lost_choices(output):
            lost.append(CHOICES)
    return lost
