"""Paths from users, and atomic writes.

Every output file is written through `replacing`: into a hidden folder next to its target, then renamed when it is
complete. Sidecar files that a library creates (journals, overviews) are removed with that folder, and so are those
that describe the replaced file.
"""

import errno
import os
import re
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TypeVar, cast
from uuid import uuid4

from .._advice import advise
from ..errors import OgiveError, StoreError, WriteError

T = TypeVar("T")

WINDOWS = os.name == "nt"
"""Whether this is Windows, where an open file can be neither replaced nor removed, nor its folder renamed."""
BUSY_TIMEOUT_S = 5.0
"""Longest wait for another program to close a file [s]."""
CLOSE_FILE_FIX = "close it in other programs"

_DISK_FULL_ERRNOS = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
_DISK_FULL_MESSAGE = re.compile(r"no space left|quota exceeded|file too large|disk is full", re.IGNORECASE)
"""C and Rust libraries report a full disk in their message only, without an errno."""
_SIDECARS = (".ovr", ".aux.xml", ".ovr.aux.xml", ".msk", ".msk.ovr", "-wal", "-shm", "-journal")
"""Endings of the overviews, statistics, masks and journals that a GIS would apply to a new file of the same name."""


def expand_home(path: T) -> T:
    """Replace a leading `~` or `~user` by the home folder; a string stays a string.

    Anything else is returned unchanged: tables, URLs, and a path that exists with a literal `~`.

    Examples
    --------
    >>> expand_home("~/a.tif") == str(Path.home() / "a.tif"), expand_home("a/~b.tif"), expand_home(None)
    (True, 'a/~b.tif', None)
    """
    argument: object = path
    text = os.fspath(argument) if isinstance(argument, str | os.PathLike) else None
    if not isinstance(text, str) or not text.startswith("~") or os.path.lexists(text):
        return path
    expanded = os.path.expanduser(text)  # noqa: PTH111  # Path.expanduser raises for unknown users
    if WINDOWS and expanded != text:
        user = re.split(r"[/\\]", text)[0]
        if user != "~" and not Path(os.path.expanduser(user)).is_dir():  # noqa: PTH111  # Windows expands any name
            return path
        expanded = str(Path(expanded))
    return cast(T, expanded if isinstance(path, str) else Path(expanded))


def retry_while_open(action: Callable[..., T], *arguments: object) -> T:
    """Retry a file operation while Windows denies it: readers and virus scanners soon close their handles."""
    deadline = time.monotonic() + BUSY_TIMEOUT_S
    while WINDOWS and time.monotonic() < deadline:
        try:
            return action(*arguments)
        except PermissionError:
            time.sleep(0.01)
    return action(*arguments)


@contextmanager
def replacing(path: str | Path, *, overwrite: bool = False) -> Iterator[Path]:
    """Yield a temporary path for a file or a folder; rename it to `path` at the end, or remove it after an error.

    Raises
    ------
    StoreError
        `path` exists and `overwrite` is False.
    WriteError
        Its folder does not exist or cannot be written, or the disk is full. An existing file is unchanged.
    """
    target = Path(expand_home(path))
    if not target.parent.is_dir():
        raise WriteError(f"{target}", rule="its folder must exist", fix=f"create {target.parent}")
    if target.exists() and not overwrite:
        raise StoreError(
            f"{target}", rule="must not exist yet", fix=advise("choose another path or pass {overwrite=True}")
        )
    if target.exists() and not (target.is_file() or target.is_dir()):  # a pipe or a device must not be replaced
        yield target
        return
    destination = target.resolve() if target.is_file() else target  # a link to a file stays a link
    folder = destination.parent / f".{destination.name[:40]}-{uuid4().hex[:8]}.part"
    try:
        folder.mkdir()
        yield folder / target.name
        with ExitStack() as undo:
            for k, sidecar in enumerate({*list_sidecars(target), *list_sidecars(destination)}):
                removed = retry_while_open(sidecar.rename, folder / f".sidecar-{k}")
                undo.callback(removed.rename, sidecar)
            _move_into_place(folder / target.name, destination)
            undo.pop_all()
    except OgiveError:
        raise
    except Exception as error:
        if (write_error := _to_write_error(error, target, folder)) is None:
            raise
        raise write_error from error
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def write_file(path: str | Path, content: str | bytes, *, overwrite: bool = True) -> Path:
    """Write bytes, or text as UTF-8, atomically. Raises the errors of `replacing`."""
    with replacing(path, overwrite=overwrite) as draft:
        draft.write_bytes(content.encode("utf-8") if isinstance(content, str) else content)
    return Path(expand_home(path))


def list_sidecars(path: Path) -> list[Path]:
    """List the files that other programs have derived from a file. Styles are the user's work, and stay."""
    path = path.parent.resolve() / path.name
    with suppress(OSError):  # the name leaves no room for an ending
        return [file for ending in _SIDECARS if (file := Path(f"{path}{ending}")).is_file()]
    return []


def _move_into_place(draft: Path, target: Path) -> None:
    if draft.is_dir():
        old = draft.with_name(draft.name + ".old")  # a folder cannot be renamed over another one
        if target.exists():
            retry_while_open(target.rename, old)
        try:
            retry_while_open(draft.rename, target)
        except BaseException:
            if os.path.lexists(old):
                retry_while_open(old.rename, target)
            raise
        return
    if target.is_dir():
        raise WriteError(str(target), rule="is a folder", fix="choose another path")
    with draft.open("r+b") as file:
        os.fsync(file.fileno())  # network disks report a full disk only now
    with suppress(OSError):
        shutil.copymode(target, draft)
    retry_while_open(draft.replace, target)


def _to_write_error(error: Exception, target: Path, folder: Path) -> WriteError | None:
    """Translate a failure to write; return None for other failures, such as those of reading or computing."""
    cause: BaseException | None = error
    while cause is not None:
        code = getattr(cause, "errno", None)
        match = _DISK_FULL_MESSAGE.search(str(cause))
        if code in _DISK_FULL_ERRNOS or match:
            reason = match[0] if match else os.strerror(cast(int, code))
            rule = "cannot be written, because the disk or the quota is full; what was there is unchanged"
            return WriteError(str(target), rule=rule, value=reason, fix="make room, or choose another disk")
        cause = cause.__cause__ or cause.__context__
    if isinstance(error, OSError) and folder.name in f"{error.filename} {error.filename2}":
        fix = "check your permission for its folder, or choose another path"
        if WINDOWS and isinstance(error, PermissionError):
            fix = f"{CLOSE_FILE_FIX}, {fix}"
        return WriteError(str(target), rule="cannot be written", value=error.strerror, fix=fix)
    return None
