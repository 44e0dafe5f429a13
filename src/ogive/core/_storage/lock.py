"""One writer per store: a second run is refused, and a dead run never blocks a new one.

In a folder, the lock is the operating system's lock on `<store>.lock`, which ends with its process. In a bucket it is a
lease: an object that its holder rewrites every few seconds with a conditional write. A run that sees no such heartbeat
for some time takes the lease over. Each run measures that time on its own clock, so a wrong clock does no harm.

A holder whose heartbeats fail keeps sending them: the first one that arrives shows whether the lease is still its own.
"""

import json
import logging
import os
import socket
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from portalocker import LOCK_EX, LOCK_NB, LOCK_SH, AlreadyLocked, LockException, portalocker

from ... import options
from ...errors import StoreError, command
from .. import _files
from .._runtime.interrupts import pause
from .._runtime.retries import BUSY_FIX
from .objects import Bucket, Folder, Storage, Tag, UnwritableError, find_lock_check, held_folder

log = logging.getLogger("ogive")

HEARTBEAT_INTERVAL_S = 5.0
"""Interval between two heartbeats of a writer in a bucket [s]."""
TIMEOUT_HEARTBEATS = 4
"""Number of missed heartbeats after which a writer counts as dead."""
_LEASE_KEY = "writer.json"
BLOCKS = "blocks.lock"
"""The ledger file that is locked while blocks are written: network file systems lock files, never folders."""
# portalocker's default on Windows locks only the first 64 kB, and so would not meet a holder of the byte at 1 GiB.
_lock = portalocker.Win32Locker().lock if sys.platform == "win32" else portalocker.lock


@contextmanager
def only_writer(target: Storage) -> Iterator[Callable[[], None]]:
    """Hold the lock of a store. In a bucket, the stores of a run share the lease of `hold_folder`.

    Yields
    ------
    callable
        A check to call regularly; it raises if the lock was lost, and waits while that is uncertain.

    Raises
    ------
    StoreError
        Another run is writing.
    """
    if isinstance(target, Folder):
        with _lock_file(target.sidecar(".lock").path):
            yield lambda: None
    elif check_lock := find_lock_check(target.name):
        yield check_lock
    else:
        assert isinstance(target, Bucket)
        if target.service == "http":
            raise UnwritableError(
                target.name,
                rule="is on a web server, which is for reading only",
                fix="write to a folder, or to s3://, gs:// or az://",
            )
        lease = _Lease(target.sidecar(".lock"))
        try:
            yield lease.assert_held
        finally:
            lease.release()


@contextmanager
def hold_folder(folder: Storage, lock: Storage) -> Iterator[Callable[[], None]]:
    """Hold `only_writer` of `lock` for a whole folder. In a bucket, each write to it first checks the lease."""
    outer = held_folder.set(None)  # a run within a run is another writer
    try:
        with only_writer(lock) as check_lock:
            held_folder.set((folder.name, check_lock))
            try:
                yield check_lock
            finally:
                held_folder.set(None)
    finally:
        held_folder.reset(outer)


def _holder_record() -> dict[str, Any]:
    return {
        "host": socket.gethostname(),
        "pid": os.getpid(),
        "since": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()),
    }


def _describe_holder(holder: bytes) -> str | None:
    try:
        record = json.loads(holder)
        return f"process {record['pid']} on {record['host']} since {record['since']}"
    except (ValueError, KeyError, TypeError):
        return None


def _busy_error(name: str, holder: bytes) -> StoreError:
    rule = "is being written by another run"
    fix = "wait for it, or stop it"
    return StoreError(name.removesuffix(".lock"), rule=rule, value=_describe_holder(holder), fix=fix)


@contextmanager
def _lock_file(path: Path) -> Iterator[None]:
    if not path.parent.is_dir():
        fix = command("mkdir", *([] if _files.WINDOWS else ["-p"]), path.parent)
        raise StoreError(str(path).removesuffix(".lock"), rule="its folder must exist", fix=fix)
    try:
        while not _try_lock(descriptor := _files.retry_while_open(os.open, path, os.O_RDWR | os.O_CREAT, 0o666), path):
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
        _lock(descriptor, LOCK_EX | LOCK_NB)
    except AlreadyLocked:
        holder = b"" if _files.WINDOWS else os.read(descriptor, 4096)  # there, a locked file cannot be read
        os.close(descriptor)
        raise _busy_error(str(path), holder) from None
    except LockException as error:
        log.warning("%s: there are no locks here (%s); do not write to one store twice at once", path, error.strerror)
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
            _lock(descriptor, (LOCK_EX if exclusive else LOCK_SH) | LOCK_NB)
            if _is_linked(descriptor, path):
                return descriptor
            os.close(descriptor)  # the file was deleted with the ledger of a replaced store
        except AlreadyLocked:
            os.close(descriptor)
            if time.monotonic() > deadline:
                raise StoreError(
                    str(path.parent).removesuffix(".ledger"),
                    rule="tasks of another run are still writing to it",
                    fix="stop the cluster of that run",
                ) from None
            time.sleep(0.01)
        except (LockException, OSError):  # the file system has no locks; `only_writer` has logged that
            return descriptor
    return None


def _open_lock_file(path: Path) -> int | None:
    """Open the lock file for writing, which locks on network file systems need; for reading if it is another user's.

    The file is created if necessary.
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


class _Lease:
    """The lock of a store in a bucket. Making one acquires it, and starts the heartbeats.

    Raises
    ------
    StoreError
        Another run holds it.
    """

    def __init__(self, bucket: Bucket) -> None:
        self._store = bucket.name.removesuffix(".lock")
        self._holder = _holder_record() | {"run": uuid.uuid4().hex}
        self._count = 0
        self._tag = self._acquire(bucket)
        # A heartbeat does not wait for a busy bucket: the next one follows in seconds.
        self._bucket = Bucket(bucket.url, retry_timeout=HEARTBEAT_INTERVAL_S)
        self._renewed_at = _read_clocks()
        self._failure: StoreError | None = None
        self._loss: StoreError | None = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._send_heartbeats, daemon=True)
        self._thread.start()

    def assert_held(self) -> None:
        """Raise if the lease is lost. If another run may have taken it, wait for the heartbeat that decides."""
        start = time.monotonic()
        while self._loss is None and self._is_overdue():
            if self._failure is not None and time.monotonic() - start > options.current().patience:
                raise StoreError(
                    self._store,
                    rule=f"its lock could not be renewed for {self._measure_silence():.0f} s",
                    value=self._failure.value,
                    fix="check the connection and the credentials; " + BUSY_FIX,
                )
            pause(HEARTBEAT_INTERVAL_S / 10)
        if self._loss is not None:
            raise self._loss

    def release(self) -> None:
        """End the heartbeats and delete the lease. One that stays behind only delays the next run."""
        self._stop.set()
        self._thread.join()
        try:
            if self._is_overdue() and self._loss is None:
                self._renew()
            if self._loss is None:
                self._bucket.delete(_LEASE_KEY)
        except StoreError as error:
            log.warning("%s: its lock stays, and the next run takes it over (%s)", self._store, error.value)

    def _is_overdue(self) -> bool:
        return self._measure_silence() > HEARTBEAT_INTERVAL_S * (TIMEOUT_HEARTBEATS - 1)

    def _measure_silence(self) -> float:
        """Return the time since the last heartbeat [s]."""
        return max(now - then for now, then in zip(_read_clocks(), self._renewed_at, strict=True))

    def _make_entry(self) -> bytes:
        self._count += 1
        return json.dumps(self._holder | {"beat": self._count}).encode()

    def _is_own(self, entry: bytes) -> bool:
        """Return whether this run wrote an entry, as when only the response to its request was lost."""
        return str(self._holder["run"]).encode() in entry

    def _acquire(self, bucket: Bucket) -> Tag:
        """Create the lease, or take over one that has no heartbeat."""
        stale: bytes | None = None
        stale_tag: Tag | None = None
        while (tag := bucket.swap(_LEASE_KEY, self._make_entry(), stale_tag)) is None:
            try:
                entry, tag = bucket.get_with_tag(_LEASE_KEY)
            except FileNotFoundError:  # its holder has just finished
                stale = stale_tag = None
                continue
            if self._is_own(entry):
                break
            if entry == stale:
                raise StoreError(
                    self._store,
                    rule="its server must support conditional writes, by which a lock is taken over",
                    value=f"a lock of {_describe_holder(entry) or 'another run'}",
                    fix=f"if that run has ended, delete {bucket.name}/{_LEASE_KEY}",
                )
            if stale is not None:
                raise _busy_error(bucket.name, entry)
            stale = entry
            stale_tag = tag
            if not _is_dead(entry):
                timeout_s = HEARTBEAT_INTERVAL_S * TIMEOUT_HEARTBEATS
                text = "%s: locked by %s; waiting %.0f s to see whether that run is alive"
                log.warning(text, self._store, _describe_holder(entry) or "another run", timeout_s)
                pause(timeout_s)
        if stale is not None:
            text = "%s: taking over the lock of a run that has ended (%s)"
            log.warning(text, self._store, _describe_holder(stale) or "unknown")
        return tag

    def _send_heartbeats(self) -> None:
        while self._loss is None and not self._stop.wait(HEARTBEAT_INTERVAL_S):
            try:
                self._renew()
                self._failure = None
            except StoreError as error:
                if self._failure is None:
                    log.warning("%s: its lock cannot be renewed for now; trying on (%s)", self._store, error.value)
                self._failure = error

    def _renew(self) -> None:
        """Send one heartbeat, and record the loss if the lease is no longer this run's."""
        if (tag := self._bucket.swap(_LEASE_KEY, self._make_entry(), self._tag)) is not None:
            self._tag, self._renewed_at = tag, _read_clocks()
            return
        try:
            entry, tag = self._bucket.get_with_tag(_LEASE_KEY)
        except FileNotFoundError:
            rule = "its lock was deleted, by a user or by a run that took it over and has ended"
            self._loss = StoreError(self._store, rule=rule, fix="run the same line again")
            return
        if self._is_own(entry):
            self._tag, self._renewed_at = tag, _read_clocks()
        else:
            rule = "another run has taken over; this one missed its heartbeats"
            self._loss = StoreError(
                self._store, rule=rule, value=_describe_holder(entry), fix="let the other one finish"
            )


def _read_clocks() -> tuple[float, float]:
    """Read both clocks: the first stops while a laptop sleeps, and the second may be set back."""
    return time.monotonic(), time.time()


def _is_dead(holder: bytes) -> bool:
    """Return whether the holder was a process on this machine that has ended."""
    import psutil  # comes with distributed; os.kill(pid, 0) would send Ctrl-C on Windows

    try:
        record = json.loads(holder)
        return record["host"] == socket.gethostname() and not psutil.pid_exists(int(record["pid"]))
    except (ValueError, KeyError, TypeError, OSError, OverflowError):
        return False
