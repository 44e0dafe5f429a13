"""Paths that users give, and files that appear whole or not at all.

Every file for users is written through `replacing`: in a hidden folder beside its target, and renamed when it is
complete. What a library puts beside the file (journals, overviews) is removed with that folder.
"""

import errno
import os
import re
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TypeVar, cast
from uuid import uuid4

from ..errors import OgiveError, StoreError, WriteError

T = TypeVar("T")

WINDOWS = os.name == "nt"
"""Whether an open file can be neither replaced nor removed, and its folder not renamed."""
BUSY_TIMEOUT = 5.0
"""How long to wait until another program has closed a file [s]."""
CLOSE_IT = "close it in other programs"

_NO_ROOM = (errno.ENOSPC, errno.EDQUOT, errno.EFBIG)
_NO_ROOM_TEXT = re.compile(r"no space left|quota exceeded|file too large|disk is full", re.IGNORECASE)
"""Libraries in C and Rust give the reason in words only."""


def expand_home(path: T) -> T:
    """Replace a leading `~` or `~user` by the home folder; a text stays a text.

    All else is returned as it is: tables, addresses, and a path that exists as it is written.

    Examples
    --------
    >>> expand_home("~/a.tif") == str(Path.home() / "a.tif"), expand_home("a/~b.tif"), expand_home(None)
    (True, 'a/~b.tif', None)
    """
    given: object = path
    text = os.fspath(given) if isinstance(given, str | os.PathLike) else None
    if not isinstance(text, str) or not text.startswith("~") or os.path.lexists(text):
        return path
    full = os.path.expanduser(text)  # noqa: PTH111  # that of Path raises where the name is no user's
    if WINDOWS and full != text:
        user = re.split(r"[/\\]", text)[0]
        if user != "~" and not Path(os.path.expanduser(user)).is_dir():  # noqa: PTH111  # Windows takes any name for a user's
            return path
        full = str(Path(full))
    return cast(T, full if isinstance(path, str) else Path(full))


def retry_while_open(action: Callable[..., T], *arguments: object) -> T:
    """Call a function of files, and again while Windows denies it: readers and virus scanners soon close theirs."""
    end, pause = time.monotonic() + BUSY_TIMEOUT, 0.001
    while True:
        try:
            return action(*arguments)
        except PermissionError:
            if not WINDOWS or time.monotonic() > end:
                raise
        time.sleep(pause)
        pause = min(2 * pause, 0.05)


@contextmanager
def replacing(path: str | Path, *, overwrite: bool = False) -> Iterator[Path]:
    """Give a temporary path for a file or a folder; put it in place at the end, or remove it if the block fails.

    Raises
    ------
    StoreError
        `path` exists and `overwrite` is False.
    WriteError
        Its folder does not exist or cannot be written, or the disk is full. What was at `path` stays.
    """
    target = Path(expand_home(path))
    if not target.parent.is_dir():
        raise WriteError(f"{target}", rule="its folder must exist", fix=f"create {target.parent}")
    if target.exists() and not overwrite:
        raise StoreError(f"{target}", rule="must not exist yet", fix="choose another path or pass overwrite=True")
    if target.exists() and not (target.is_file() or target.is_dir()):  # a pipe or a device must not be replaced
        yield target
        return
    place = target.resolve() if target.is_file() else target  # a link to a file stays a link
    folder = place.parent / f".{place.name[:40]}-{uuid4().hex[:8]}.part"
    try:
        folder.mkdir()
        yield folder / target.name
        _put_in_place(folder / target.name, place)
    except OgiveError:
        raise
    except Exception as error:
        if (explained := _explain(error, target, folder)) is None:
            raise
        raise explained from error
    finally:
        shutil.rmtree(folder, ignore_errors=True)


def write_file(path: str | Path, content: str | bytes, *, overwrite: bool = True) -> Path:
    """Write bytes, or a text as UTF-8, whole or not at all; errors as of `replacing`."""
    with replacing(path, overwrite=overwrite) as part:
        part.write_bytes(content.encode("utf-8") if isinstance(content, str) else content)
    return Path(expand_home(path))


def _put_in_place(part: Path, target: Path) -> None:
    if part.is_dir():
        old = part.with_name(part.name + ".old")  # a folder cannot be renamed over another one
        if target.exists():
            retry_while_open(target.rename, old)
        try:
            retry_while_open(part.rename, target)
        except BaseException:
            if os.path.lexists(old):
                retry_while_open(old.rename, target)
            raise
        return
    if target.is_dir():
        raise WriteError(str(target), rule="is a folder", fix="choose another path")
    with part.open("r+b") as file:
        os.fsync(file.fileno())  # network disks report a lack of room only now
    with suppress(OSError):
        shutil.copymode(target, part)
    retry_while_open(part.replace, target)


def _explain(error: Exception, target: Path, folder: Path) -> WriteError | None:
    """The error for a failure to write; None for any other, such as one in reading or computing the values."""
    cause: BaseException | None = error
    while cause is not None:
        number, words = getattr(cause, "errno", None), _NO_ROOM_TEXT.search(str(cause))
        if number in _NO_ROOM or words:
            reason = words[0] if words else os.strerror(cast(int, number))
            rule = "cannot be written, because the disk or the quota is full; what was there is unchanged"
            return WriteError(str(target), rule=rule, value=reason, fix="make room, or choose another disk")
        cause = cause.__cause__ or cause.__context__
    if isinstance(error, OSError) and folder.name in f"{error.filename} {error.filename2}":
        fix = "check your permission for its folder, or choose another path"
        if WINDOWS and isinstance(error, PermissionError):
            fix = f"{CLOSE_IT}, {fix}"
        return WriteError(str(target), rule="cannot be written", value=error.strerror, fix=fix)
    return None
