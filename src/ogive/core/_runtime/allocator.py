"""Tuning of glibc's allocator, so that the next task reuses the memory that one task has freed.

glibc returns a thread's memory to the system in heaps of 64 MB as soon as they are empty, which is after every block.
The next block faults it in again, one zeroed page at a time: a tenth of the matching time. Dask configures its workers
to return every array immediately, which takes a third of their time.
"""

import ctypes
import os
import platform
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache

from ... import options

_TRIM_THRESHOLD, _TOP_PAD, _MMAP_THRESHOLD, _MMAP_MAX = -1, -2, -3, -4
"""Parameters of `mallopt`."""
_HEAP_BYTES = 64 * 2**20
_DEFAULT_THRESHOLD_BYTES = 128 * 2**10
_RETAINING = {_MMAP_THRESHOLD: _HEAP_BYTES // 2, _TRIM_THRESHOLD: _HEAP_BYTES, _TOP_PAD: _HEAP_BYTES, _MMAP_MAX: 0}
"""Any `mallopt` call stops glibc from raising the two thresholds dynamically, so they are set to their upper limits."""
_GLIBC_DEFAULTS = {_TOP_PAD: _DEFAULT_THRESHOLD_BYTES, _MMAP_MAX: 65536}
_NANNY_ENVIRONMENT = {"MALLOC_TRIM_THRESHOLD_": "65536"}
"""Environment that a Dask nanny sets for its worker."""
_DASK_DEFAULTS = _GLIBC_DEFAULTS | {_TRIM_THRESHOLD: 65536, _MMAP_THRESHOLD: _DEFAULT_THRESHOLD_BYTES}


class _Retention:
    """Reference count of the tasks that retain freed memory, and the settings to restore after the last one."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._n_tasks = 0
        self._defaults: Mapping[int, int] | None = None
        self._timer: threading.Timer | None = None
        self._anchors: dict[int, bytearray] = {}
        """An allocation in the heap of each thread. `malloc_trim` leaves the end of such a heap alone, up to 64 MB;
        glibc shortens it only when a large piece of that heap is freed."""

    def acquire(self, defaults: Mapping[int, int]) -> None:
        """Start retaining memory for one more task; `defaults` are restored after the last one."""
        with self._lock:
            self._n_tasks += 1
            if self._timer is not None:
                self._timer.cancel()
            if self._defaults is None:
                self._defaults = defaults
                _mallopt(_RETAINING)
            if (thread := threading.get_ident()) not in self._anchors:
                self._anchors[thread] = bytearray(_DEFAULT_THRESHOLD_BYTES)

    def release(self, delay_s: float) -> None:
        """Stop retaining memory for one task; the last one returns it to the system after a delay."""
        with self._lock:
            self._n_tasks -= 1
            if delay_s and not self._n_tasks:
                self._timer = threading.Timer(delay_s, self.trim)
                self._timer.daemon = True
                self._timer.start()
                return
        self.trim()

    def trim(self) -> None:
        """Return the retained memory to the system, unless a task is running."""
        with self._lock:
            if not self._n_tasks and self._defaults is not None:
                _mallopt({**self._defaults, _TRIM_THRESHOLD: 0})
                self._anchors.clear()
                _mallopt({_TRIM_THRESHOLD: _HEAP_BYTES, **self._defaults})
                self._defaults = None
                ctypes.CDLL(None).malloc_trim(ctypes.c_size_t(0))


_retention = _Retention()


@cache
def _has_glibc() -> bool:
    """Detect glibc. Cached, because with another C library Python scans its executable."""
    return platform.system() == "Linux" and platform.libc_ver()[0] == "glibc"


def _mallopt(parameters: Mapping[int, int]) -> None:
    libc = ctypes.CDLL(None)
    for parameter, value in parameters.items():
        libc.mallopt(parameter, value)


def return_freed_memory() -> None:
    """Return the memory that lingers after `retain_freed_memory` now: no task follows."""
    _retention.trim()


@contextmanager
def retain_freed_memory(linger_s: float = 0.0) -> Iterator[None]:
    """Retain freed memory within this context, and return it to the system at the end.

    Nothing changes if the user has tuned the allocator, or has turned the option `tune_allocator` off.

    Parameters
    ----------
    linger_s : float
        Delay before the memory is returned, in case another task follows [s].
    """
    tuning = {name: os.environ[name] for name in os.environ if name.startswith("MALLOC_") or name == "GLIBC_TUNABLES"}
    if not options.current().tune_allocator or tuning not in ({}, _NANNY_ENVIRONMENT) or not _has_glibc():
        yield
        return
    _retention.acquire(_DASK_DEFAULTS if tuning else _GLIBC_DEFAULTS)
    try:
        yield
    finally:
        _retention.release(linger_s)
