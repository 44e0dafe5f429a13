"""One writer per store: a second run is refused, and a dead run never blocks a new one.

In a folder, the lock is the operating system's lock on `<store>.lock`, which ends with its process. In a bucket it is a
lease: an object that its holder rewrites every few seconds with a conditional write. A run that sees no such heartbeat
for some time takes the lease over. Each run measures that time on its own clock, so a wrong clock does no harm.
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

HEARTBEAT_INTERVAL_S = 5.0
"""Interval between two heartbeats of a writer in a bucket [s]."""
TIMEOUT_HEARTBEATS = 4
"""Number of missed heartbeats after which a writer counts as dead."""
_LEASE_KEY = "writer.json"
BLOCKS = "blocks.lock"
"""The ledger file that is locked while blocks are written: network file systems lock files, never folders."""


@contextmanager
def only_writer(target: Storage) -> Iterator[Callable[[], None]]:
    """Hold the lock of a store.

    Yields
    ------
    callable
        A check to call regularly; it raises if the lock was lost.

    Raises
    ------
    StoreError
        Another run is writing.
    """
    if isinstance(target, Folder):
        with _lock_file(target.sidecar(".lock").path):
            yield lambda: None
    else:
        assert isinstance(target, Bucket)
        if target.service == "http":
            raise UnwritableError(
                target.name,
                rule="is on a web server, which is for reading only",
                fix="write to a folder, or to s3://, gs:// or az://",
            )
        with _lease(target.sidecar(".lock")) as assert_held:
            yield assert_held


def _holder_record() -> dict[str, Any]:
    return {
        "host": socket.gethostname(),
        "pid": os.getpid(),
        "since": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
    }


def _busy_error(name: str, holder: bytes) -> StoreError:
    try:
        record = json.loads(holder)
        value = f"process {record['pid']} on {record['host']} since {record['since']}"
    except (ValueError, KeyError, TypeError):
        value = None
    return StoreError(
        name.removesuffix(".lock"), rule="is being written by another run", value=value, fix="wait for it, or stop it"
    )


@contextmanager
def _lock_file(path: Path) -> Iterator[None]:
    if not path.parent.is_dir():
        fix = command("mkdir", *([] if _files.WINDOWS else ["-p"]), path.parent)
        raise StoreError(str(path).removesuffix(".lock"), rule="its folder must exist", fix=fix)
    try:
        while not _try_lock(descriptor := _files.retry_while_open(os.open, path, os.O_RDWR | os.O_CREAT, 0o644), path):
            # The previous holder has just deleted the file that was opened here.
            os.close(descriptor)
    except OSError as error:
        raise UnwritableError(
            str(path).removesuffix(".lock"), rule="cannot be written", value=error.strerror, fix="get write access"
        ) from error
    try:
        with suppress(OSError):  # the disk is full: the lock holds without the holder's name
            os.ftruncate(descriptor, 0)
            os.write(descriptor, json.dumps(_holder_record()).encode())
        yield
    finally:
        # Windows removes no open file: neither this one, nor that of a writer that starts between these steps.
        if _files.WINDOWS:
            os.close(descriptor)
        with suppress(OSError):  # read-only by now: a leftover file that is not locked blocks no writer
            path.unlink(missing_ok=True)
        if not _files.WINDOWS:
            os.close(descriptor)


def _try_lock(descriptor: int, path: Path) -> bool:
    """Lock an open file; return False if the path no longer names this file."""
    try:
        lock_now(descriptor)
    except BlockingIOError:
        holder = os.read(descriptor, 4096)
        os.close(descriptor)
        raise _busy_error(str(path), holder) from None
    except (OSError, ImportError) as error:
        log.warning("%s: there are no locks here (%s); do not write to one store twice at once", path, error)
        return True
    return _is_linked(descriptor, path)


@contextmanager
def block_lock(ledger: Storage, *, exclusive: bool = False) -> Iterator[None]:
    """Hold a shared lock while the objects of one block are written; many blocks can hold it at once.

    The lock makes checking the plan and writing one step, so a task of an earlier run cannot write into a store that
    has replaced its own. Buckets have no such lock; there the plan is checked again before the row is written.

    Parameters
    ----------
    exclusive : bool
        Wait until no block is being written, and keep all blocks from writing.

    Raises
    ------
    StoreError
        A task of another run does not finish in time.
    """
    descriptor = _acquire_block_lock(ledger.path / BLOCKS, exclusive) if isinstance(ledger, Folder) else None
    try:
        yield
    finally:
        if descriptor is not None:
            os.close(descriptor)


def _acquire_block_lock(path: Path, exclusive: bool) -> int | None:
    """Return the descriptor that holds the lock; None if there is no ledger or the lock file cannot be opened."""
    deadline = time.monotonic() + HEARTBEAT_INTERVAL_S * TIMEOUT_HEARTBEATS
    while (descriptor := _open_lock_file(path)) is not None:
        try:
            lock_now(descriptor, shared=not exclusive)
            if _is_linked(descriptor, path):
                return descriptor
            os.close(descriptor)  # the file was deleted with the ledger of a replaced store
        except BlockingIOError:
            os.close(descriptor)
            if time.monotonic() > deadline:
                raise StoreError(
                    str(path.parent).removesuffix(".ledger"),
                    rule="tasks of another run are still writing to it",
                    fix="stop the cluster of that run",
                ) from None
            time.sleep(0.01)
        except (OSError, ImportError):  # the file system has no locks; `only_writer` has logged that
            return descriptor
    return None


def _open_lock_file(path: Path) -> int | None:
    """Open the lock file for writing, which locks on network file systems need; for reading if it is another user's.

    The file is created if necessary: stores of earlier releases have none.
    """
    for mode in (os.O_RDWR | os.O_CREAT, os.O_RDONLY):
        with suppress(OSError):
            return os.open(path, mode, 0o666)
    return None


def _is_linked(descriptor: int, path: Path) -> bool:
    """Return whether a path still names an open file."""
    try:
        return os.fstat(descriptor).st_ino == path.stat().st_ino
    except FileNotFoundError:
        return False


@contextmanager
def _lease(bucket: Bucket) -> Iterator[Callable[[], None]]:
    # A heartbeat that is retried for obstore's default of three minutes would come too late.
    bucket = Bucket(bucket.url, retry_timeout=max(HEARTBEAT_INTERVAL_S, 5.0))
    holder = _holder_record() | {"run": uuid.uuid4().hex}
    first_tag = _acquire_lease(bucket, holder)
    stop, lost = threading.Event(), threading.Event()

    def send_heartbeats(tag: Tag | None) -> None:
        last_heartbeat = time.monotonic()
        for count in itertools.count(1):
            if stop.wait(HEARTBEAT_INTERVAL_S):
                return
            try:
                tag = bucket.swap(_LEASE_KEY, _lease_entry(holder, count), tag) or _recover_tag(bucket, holder)
            except StoreError as error:
                log.warning("%s", error)
                if time.monotonic() - last_heartbeat > HEARTBEAT_INTERVAL_S * (TIMEOUT_HEARTBEATS - 1):
                    break
                continue
            if tag is None:
                break
            last_heartbeat = time.monotonic()
        lost.set()

    def assert_held() -> None:
        if lost.is_set():
            raise StoreError(
                bucket.name.removesuffix(".lock"),
                rule="another run has taken over; this one missed its heartbeats",
                fix="let the other one finish",
            )

    thread = threading.Thread(target=send_heartbeats, args=(first_tag,), daemon=True)
    thread.start()
    try:
        yield assert_held
    finally:
        stop.set()
        thread.join()
        if not lost.is_set():
            bucket.delete(_LEASE_KEY)


def _acquire_lease(bucket: Bucket, holder: dict[str, Any]) -> Tag:
    tag = bucket.swap(_LEASE_KEY, _lease_entry(holder, 0), None)
    if tag is not None:
        return tag
    try:
        previous, previous_tag = bucket.get_with_tag(_LEASE_KEY)
    except FileNotFoundError:
        return _acquire_lease(bucket, holder)
    if not _is_dead(previous):
        timeout_s = HEARTBEAT_INTERVAL_S * TIMEOUT_HEARTBEATS
        log.warning("%s: locked by another run; waiting %.0f s for a heartbeat", bucket.name, timeout_s)
        time.sleep(timeout_s)
    tag = bucket.swap(_LEASE_KEY, _lease_entry(holder, 0), previous_tag)
    if tag is None:
        raise _busy_error(bucket.name, previous)
    return tag


def _recover_tag(bucket: Bucket, holder: dict[str, Any]) -> Tag | None:
    """Return the lease's tag if this run still holds it: then only the response to its last heartbeat was lost."""
    try:
        entry, tag = bucket.get_with_tag(_LEASE_KEY)
        return tag if json.loads(entry)["run"] == holder["run"] else None
    except (FileNotFoundError, ValueError, KeyError, TypeError):
        return None


def _lease_entry(holder: dict[str, Any], count: int) -> bytes:
    return json.dumps(holder | {"beat": count}).encode()


def _is_dead(holder: bytes) -> bool:
    """Return whether the holder was a process on this machine that has ended."""
    import psutil  # comes with distributed; os.kill(pid, 0) would send Ctrl-C on Windows

    try:
        record = json.loads(holder)
        return record["host"] == socket.gethostname() and not psutil.pid_exists(int(record["pid"]))
    except (ValueError, KeyError, TypeError, OSError, OverflowError):
        return False
