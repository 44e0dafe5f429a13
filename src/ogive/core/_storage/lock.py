"""One writer per store: a second run is refused, and a dead one never stands in the way.

In a folder the lock is that of the operating system on `<store>.lock`, which dies with its process. In a bucket it is
an object that its holder rewrites every few seconds, under the condition that nobody else has: a run that finds it
unchanged for longer takes it over. Only the holder's own clock measures that, so a wrong clock does no harm.
"""

import itertools
import json
import logging
import os
import socket
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from ...errors import StoreError, command
from .. import _files
from .file_locks import lock_now
from .objects import Bucket, Folder, Storage, Tag, UnwritableError

log = logging.getLogger("ogive")

BEAT = 5.0
"""Seconds between two signs of life of a writer in a bucket."""
PATIENCE = 4
"""Beats without a sign after which a writer counts as dead."""
_KEY = "writer.json"
BLOCKS = "blocks.lock"
"""The file of the ledger that is locked while blocks are put: network file systems lock files, never folders."""


@contextmanager
def only_writer(target: Storage) -> Iterator[Callable[[], None]]:
    """Hold the lock of a store.

    Yields
    ------
    callable
        To be called now and then; raises if the lock was lost.

    Raises
    ------
    StoreError
        Somebody else is writing.
    """
    if isinstance(target, Folder):
        with _locked_file(target.beside(".lock").path):
            yield lambda: None
    else:
        assert isinstance(target, Bucket)
        if target.service == "http":
            raise UnwritableError(
                target.name,
                rule="lies on a web server, which is for reading",
                fix="write to a folder, or to s3://, gs:// or az://",
            )
        with _beating(target.beside(".lock")) as still_ours:
            yield still_ours


def _me() -> dict[str, Any]:
    return {
        "host": socket.gethostname(),
        "pid": os.getpid(),
        "since": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
    }


def _refused(name: str, holder: bytes) -> StoreError:
    try:
        who = json.loads(holder)
        value = f"process {who['pid']} on {who['host']} since {who['since']}"
    except (ValueError, KeyError, TypeError):
        value = None
    return StoreError(
        name.removesuffix(".lock"), rule="is being written by another run", value=value, fix="wait for it, or stop it"
    )


@contextmanager
def _locked_file(path: Path) -> Iterator[None]:
    if not path.parent.is_dir():
        fix = command("mkdir", *([] if _files.WINDOWS else ["-p"]), path.parent)
        raise StoreError(str(path).removesuffix(".lock"), rule="its folder must exist", fix=fix)
    try:
        while not _lock(number := _files.retry_while_open(os.open, path, os.O_RDWR | os.O_CREAT, 0o644), path):
            # The holder before us has just taken the file away; ours has no name any more.
            os.close(number)
    except OSError as error:
        raise UnwritableError(
            str(path).removesuffix(".lock"), rule="cannot be written", value=error.strerror, fix="get write access"
        ) from error
    try:
        with suppress(OSError):  # no room even for our name: the lock holds without it
            os.ftruncate(number, 0)
            os.write(number, json.dumps(_me()).encode())
        yield
    finally:
        # Windows removes no open file: neither ours, nor that of a writer who comes between these steps.
        if _files.WINDOWS:
            os.close(number)
        with suppress(OSError):  # read-only by now: a file that nobody holds locks nobody out
            path.unlink(missing_ok=True)
        if not _files.WINDOWS:
            os.close(number)


def _lock(number: int, path: Path) -> bool:
    """Lock an open file; False if it is not the file of that name any more."""
    try:
        lock_now(number)
    except BlockingIOError:
        holder = os.read(number, 4096)
        os.close(number)
        raise _refused(str(path), holder) from None
    except (OSError, ImportError) as error:
        log.warning("%s: there are no locks here (%s); do not write to one store twice at once", path, error)
        return True
    return _is_there(number, path)


@contextmanager
def block_lock(ledger: Storage, *, alone: bool = False) -> Iterator[None]:
    """Held while the objects of one block are put; many blocks hold it side by side.

    It ties the look at the plan to the writing after it: no task of a run before ours can write into a store that
    replaced its own. In a bucket nothing can, so there the plan is looked at again before the row.

    Parameters
    ----------
    alone : bool
        Wait until no block is being put, and keep it so.

    Raises
    ------
    StoreError
        A task of another run does not come to its end.
    """
    number = _held(ledger.path / BLOCKS, alone) if isinstance(ledger, Folder) else None
    try:
        yield
    finally:
        if number is not None:
            os.close(number)


def _held(path: Path, alone: bool) -> int | None:
    """The open file that holds the lock; None where there is no ledger, or no lock to be had."""
    end = time.monotonic() + BEAT * PATIENCE
    while (number := _opened(path)) is not None:
        try:
            lock_now(number, shared=not alone)
            if _is_there(number, path):
                return number
            os.close(number)  # it went with the ledger of a store that was replaced
        except BlockingIOError:
            os.close(number)
            if time.monotonic() > end:
                raise StoreError(
                    str(path.parent).removesuffix(".ledger"),
                    rule="tasks of another run are still writing to it",
                    fix="stop the cluster of that run",
                ) from None
            time.sleep(0.01)
        except (OSError, ImportError):  # the file system has no locks; `only_writer` has said so
            return number
    return None


def _opened(path: Path) -> int | None:
    """A file open for writing, without which a network file system locks nothing; for reading if it is another user's.

    Stores of earlier releases have none yet.
    """
    for how in (os.O_RDWR | os.O_CREAT, os.O_RDONLY):
        with suppress(OSError):
            return os.open(path, how, 0o666)
    return None


def _is_there(number: int, path: Path) -> bool:
    """Whether an open file still has its name."""
    try:
        return os.fstat(number).st_ino == path.stat().st_ino
    except FileNotFoundError:
        return False


@contextmanager
def _beating(place: Bucket) -> Iterator[Callable[[], None]]:
    # A sign of life that comes after three minutes is none.
    place = Bucket(place.url, give_up=max(BEAT, 5.0))
    me = _me() | {"run": uuid.uuid4().hex}
    first_tag = _acquire(place, me)
    stop, lost = threading.Event(), threading.Event()

    def beat(tag: Tag | None) -> None:
        alive = time.monotonic()
        for count in itertools.count(1):
            if stop.wait(BEAT):
                return
            try:
                tag = place.swap(_KEY, _entry(me, count), tag) or _ours(place, me)
            except StoreError as error:
                log.warning("%s", error)
                if time.monotonic() - alive > BEAT * (PATIENCE - 1):
                    break
                continue
            if tag is None:
                break
            alive = time.monotonic()
        lost.set()

    def still_ours() -> None:
        if lost.is_set():
            raise StoreError(
                place.name.removesuffix(".lock"),
                rule="another run has taken over; this one gave no sign of life",
                fix="let the other one finish",
            )

    thread = threading.Thread(target=beat, args=(first_tag,), daemon=True)
    thread.start()
    try:
        yield still_ours
    finally:
        stop.set()
        thread.join()
        if not lost.is_set():
            place.delete(_KEY)


def _acquire(place: Bucket, me: dict[str, Any]) -> Tag:
    tag = place.swap(_KEY, _entry(me, 0), None)
    if tag is not None:
        return tag
    try:
        holder, seen = place.tagged(_KEY)
    except FileNotFoundError:
        return _acquire(place, me)
    if not _dead(holder):
        log.warning("%s: another run was here; waiting %.0f s for a sign of life", place.name, BEAT * PATIENCE)
        time.sleep(BEAT * PATIENCE)
    tag = place.swap(_KEY, _entry(me, 0), seen)
    if tag is None:
        raise _refused(place.name, holder)
    return tag


def _ours(place: Bucket, me: dict[str, Any]) -> Tag | None:
    """The tag of the entry if it is ours after all: the answer to our last beat was lost."""
    try:
        holder, tag = place.tagged(_KEY)
        return tag if json.loads(holder)["run"] == me["run"] else None
    except (FileNotFoundError, ValueError, KeyError, TypeError):
        return None


def _entry(me: dict[str, Any], count: int) -> bytes:
    return json.dumps(me | {"beat": count}).encode()


def _dead(holder: bytes) -> bool:
    """Whether the holder was a process of this machine that is gone."""
    import psutil  # comes with distributed; os.kill(pid, 0) would send Ctrl-C on Windows

    try:
        who = json.loads(holder)
        return who["host"] == socket.gethostname() and not psutil.pid_exists(int(who["pid"]))
    except (ValueError, KeyError, TypeError, OSError, OverflowError):
        return False
