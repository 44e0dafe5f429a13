"""Memory that one task has freed stays with the process for the next one.

The allocator of glibc gives a thread's memory back to the system in heaps of 64 MB as soon as they are empty, which is
after every block. The next block takes it again, page by page, each one cleared: a tenth of the time of matching. Dask
has its workers give back every array at once, which takes a third of their time.
"""

import ctypes
import os
import platform
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache

from .. import options

_TRIM_THRESHOLD, _TOP_PAD, _MMAP_THRESHOLD, _MMAP_MAX = -1, -2, -3, -4
"""Parameters of `mallopt`."""
_HEAP, _SMALL = 64 * 2**20, 128 * 2**10
_KEEPING = {_MMAP_THRESHOLD: _HEAP // 2, _TRIM_THRESHOLD: _HEAP, _TOP_PAD: _HEAP, _MMAP_MAX: 0}
"""Any setting stops glibc from raising the two thresholds by itself: they get the values at which it would end."""
_USUAL = {_TOP_PAD: _SMALL, _MMAP_MAX: 65536}
_OF_DASK = {"MALLOC_TRIM_THRESHOLD_": "65536"}
"""What a nanny puts into the environment of its worker."""
_USUAL_IN_DASK = _USUAL | {_TRIM_THRESHOLD: 65536, _MMAP_THRESHOLD: _SMALL}


class _Heap:
    """Who wants freed memory kept, and what is set again when nobody does."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._users = 0
        self._usual: Mapping[int, int] | None = None
        self._timer: threading.Timer | None = None

    def keep(self, usual: Mapping[int, int]) -> None:
        """Count one more who wants it kept; `usual` is set again after the last."""
        with self._lock:
            self._users += 1
            if self._timer is not None:
                self._timer.cancel()
            if self._usual is None:
                self._usual = usual
                _set(_KEEPING)

    def release(self, after: float) -> None:
        """Count one less; the last gives the memory back, after so many seconds."""
        with self._lock:
            self._users -= 1
            if after and not self._users:
                self._timer = threading.Timer(after, self._give_back)
                self._timer.daemon = True
                self._timer.start()
                return
        self._give_back()

    def _give_back(self) -> None:
        with self._lock:
            if not self._users and self._usual is not None:
                _set(self._usual)
                self._usual = None
                ctypes.CDLL(None).malloc_trim(ctypes.c_size_t(0))


_HEAP_OF_PROCESS = _Heap()


@cache
def _has_glibc() -> bool:
    """Asked once: with another library, Python searches its own program for the answer."""
    return platform.system() == "Linux" and platform.libc_ver()[0] == "glibc"


def _set(parameters: Mapping[int, int]) -> None:
    libc = ctypes.CDLL(None)
    for parameter, value in parameters.items():
        libc.mallopt(parameter, value)


@contextmanager
def memory_reused(linger: float = 0.0) -> Iterator[None]:
    """Keep freed memory meanwhile, and give it back at the end.

    The allocator is left alone if its user has tuned it, or has turned the option `tune_allocator` off.

    Parameters
    ----------
    linger : float
        How long after the end it is still kept, for a task that may follow [s].
    """
    tuning = {name: os.environ[name] for name in os.environ if name.startswith("MALLOC_") or name == "GLIBC_TUNABLES"}
    if not options.current().tune_allocator or tuning not in ({}, _OF_DASK) or not _has_glibc():
        yield
        return
    _HEAP_OF_PROCESS.keep(_USUAL_IN_DASK if tuning else _USUAL)
    try:
        yield
    finally:
        _HEAP_OF_PROCESS.release(linger)
