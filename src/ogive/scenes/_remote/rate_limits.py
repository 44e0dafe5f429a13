"""Rate limits of an archive: simultaneous connections and requests per minute, for one user.

Each read acquires a semaphore, which is shared by the whole cluster if there is one, and holds it until enough time has
passed for the requests it made. Both limits therefore hold for any number of workers.
"""

import logging
import re
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any
from weakref import WeakKeyDictionary

GDAL_LOG_REQUESTS = {"CPL_DEBUG": "VSICURL,S3"}
"""GDAL options that make it log each request; there is no other way to count them."""
_REQUEST_MESSAGE = re.compile(r"(VSICURL|S3): (Downloading |GetFileSize\()|Retrying again in")
_GDAL_LOGGERS = ("rasterio._env", "rasterio._err")
"""The loggers that receive GDAL's messages."""


class _ThisProcess:
    """Key that stands for this process when there is no cluster."""


_this_process = _ThisProcess()
_semaphores: WeakKeyDictionary[Any, dict[str, Any]] = WeakKeyDictionary()
_lock = threading.Lock()
_thread_state = threading.local()


@dataclass(frozen=True)
class Limit:
    """The rate limit of an archive for one user.

    Parameters
    ----------
    archive : str
        Name of the archive; all its readers share the semaphore of that name.
    connections : int
        Maximum number of simultaneous connections.
    requests : int
        Maximum number of requests per minute.
    """

    archive: str
    connections: int
    requests: int

    @contextmanager
    def connection(self) -> Iterator[None]:
        """Hold a connection until the requests made through it fit its part of the per-minute limit."""
        _install_counter()
        with _get_semaphore(self.archive, self.connections):
            start = time.monotonic()
            _thread_state.requests = 0
            try:
                yield
            finally:
                release_at = start + _thread_state.requests * self.connections * 60 / self.requests
                time.sleep(max(0.0, release_at - time.monotonic()))


@contextmanager
def share_in_cluster(name: str) -> Iterator[dict[str, Any] | None]:
    """Yield a record that the cluster's scheduler keeps, to one process at a time; None without a cluster."""
    lock = _get_semaphore("shared records", 1)
    if isinstance(lock, threading.BoundedSemaphore):
        yield None
        return
    with lock:
        record = dict(lock.sync(lock.scheduler.get_metadata, keys=["ogive", name], default={}))
        try:
            yield record
        finally:
            lock.sync(lock.scheduler.set_metadata, keys=["ogive", name], value=record)


def _get_semaphore(name: str, size: int) -> Any:
    """Return an archive's semaphore: that of the cluster if this is a worker or client, else a local one."""
    from distributed import Client, get_worker

    cluster: Any = _this_process
    for current in (get_worker, Client.current):
        with suppress(ValueError):
            cluster = current()
            break
    with _lock:
        by_archive = _semaphores.setdefault(cluster, {})
        if name not in by_archive:
            by_archive[name] = (
                threading.BoundedSemaphore(size) if cluster is _this_process else _cluster_semaphore(size, name)
            )
        return by_archive[name]


def _cluster_semaphore(size: int, name: str) -> Any:
    from distributed import Semaphore

    return Semaphore(size, f"ogive-{name}")  # type: ignore[no-untyped-call]


class _RequestCounter(logging.Filter):
    """Log filter that counts GDAL's requests in this thread and drops records below the original level."""

    def __init__(self, original_level: int) -> None:
        super().__init__()
        self._original_level = original_level

    def filter(self, record: logging.LogRecord) -> bool:
        """Count a request; return True if the record should be logged."""
        if _REQUEST_MESSAGE.search(record.getMessage()):
            _thread_state.requests = getattr(_thread_state, "requests", 0) + 1
        return record.levelno >= self._original_level


def _install_counter() -> None:
    """Install the request counter on GDAL's loggers, once."""
    with _lock:
        for logger in map(logging.getLogger, _GDAL_LOGGERS):
            if not any(isinstance(installed, _RequestCounter) for installed in logger.filters):
                logger.addFilter(_RequestCounter(logger.getEffectiveLevel()))
                logger.setLevel(logging.DEBUG)
