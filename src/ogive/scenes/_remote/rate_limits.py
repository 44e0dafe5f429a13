"""Limits of an archive: how many connections one user may hold at a time, and how many requests a minute are granted.

Each read takes a connection from a common stock, that of the whole cluster where there is one, and keeps it until its
requests are due. So both limits hold, however many workers read.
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

TOLD = {"CPL_DEBUG": "VSICURL,S3"}
"""GDAL's options with which it says each of its requests; nothing else tells their number."""
_REQUEST = re.compile(r"(VSICURL|S3): (Downloading |GetFileSize\()|Retrying again in")
_SPEAKERS = ("rasterio._env", "rasterio._err")
"""The loggers that get what GDAL says."""


class _Here:
    """Stands for this process, where there is no cluster."""


_here = _Here()
_stocks: WeakKeyDictionary[Any, dict[str, Any]] = WeakKeyDictionary()
_lock = threading.Lock()
_reading = threading.local()


@dataclass(frozen=True)
class Limit:
    """What an archive grants to one user.

    Parameters
    ----------
    archive : str
        Its name; all who read from it share the stock of that name.
    connections : int
        At a time.
    requests : int
        A minute.
    """

    archive: str
    connections: int
    requests: int

    @contextmanager
    def connection(self) -> Iterator[None]:
        """Hold one of the connections, until its share of the requests of a minute allows those that were made."""
        _listen()
        with _stock(self.archive, self.connections):
            begin, _reading.requests = time.monotonic(), 0
            try:
                yield
            finally:
                due = begin + _reading.requests * self.connections * 60 / self.requests
                time.sleep(max(0.0, due - time.monotonic()))


def _stock(name: str, size: int) -> Any:
    """The connections of the cluster that this process works for or is a client of, else those of this process."""
    from distributed import Client, get_worker

    cluster: Any = _here
    for current in (get_worker, Client.current):
        with suppress(ValueError):
            cluster = current()
            break
    with _lock:
        stocks = _stocks.setdefault(cluster, {})
        if name not in stocks:
            stocks[name] = threading.BoundedSemaphore(size) if cluster is _here else _shared(size, name)
        return stocks[name]


def _shared(size: int, name: str) -> Any:
    from distributed import Semaphore

    return Semaphore(size, f"ogive-{name}")  # type: ignore[no-untyped-call]


class _Listener(logging.Filter):
    """Counts the requests that GDAL makes in this thread, and keeps from the log what it would not have had."""

    def __init__(self, usual: int) -> None:
        super().__init__()
        self._usual = usual

    def filter(self, record: logging.LogRecord) -> bool:
        """Whether the record is for the log."""
        if _REQUEST.search(record.getMessage()):
            _reading.requests = getattr(_reading, "requests", 0) + 1
        return record.levelno >= self._usual


def _listen() -> None:
    with _lock:
        for logger in map(logging.getLogger, _SPEAKERS):
            if not any(isinstance(present, _Listener) for present in logger.filters):
                logger.addFilter(_Listener(logger.getEffectiveLevel()))
                logger.setLevel(logging.DEBUG)
