"""How long a host usually takes, and how many second requests it may get."""

import os
import statistics
import threading
from collections import defaultdict, deque
from functools import cache
from typing import NamedTuple
from urllib.parse import urlsplit

MIN_DELAY_S = 1.0
"""No second request is sent sooner: shorter delays come from a lost packet or a busy processor."""
FIRST_DELAY_S = 5.0
"""The delay until a host has answered a request of the same kind."""
_SLOW_FACTOR = 3.0
"""A request is slow after this many times the median of recent ones."""
_RECENT_REQUESTS = 16
_SMALL_READ_PX = 512**2
"""The time of a read of fewer pixels is mostly latency."""
_REQUESTS_PER_HEDGE = 20
"""The number of responses that earn one second request, which limits the added load to 5 %."""
_MAX_SAVED_HEDGES = 2
"""Second requests that a host has at the start, and can save up."""


class _Timing(NamedTuple):
    seconds: float
    pixels: int


class Host:
    """The recent answers of one host, and its budget of second requests.

    Examples
    --------
    >>> host = Host()
    >>> host.record("read", 1024**2, 0.5)
    >>> host.delay("read", 1024**2), host.delay("read", 2048**2), host.delay("open", 0)
    (1.5, 6.0, 5.0)
    >>> [host.spend() for _ in range(3)]
    [True, True, False]
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._recent: defaultdict[str, deque[_Timing]] = defaultdict(lambda: deque(maxlen=_RECENT_REQUESTS))
        self._credit = _MAX_SAVED_HEDGES * _REQUESTS_PER_HEDGE

    def record(self, kind: str, pixels: int, seconds: float) -> None:
        """Record how long a first request took."""
        with self._lock:
            self._recent[kind].append(_Timing(seconds, max(pixels, _SMALL_READ_PX)))
            self._credit = min(self._credit + 1, _MAX_SAVED_HEDGES * _REQUESTS_PER_HEDGE)

    def delay(self, kind: str, pixels: int) -> float:
        """Return the time after which a request is slow [s]; a larger read than the recent ones gets more."""
        with self._lock:
            expected_s = [timing.seconds * max(1.0, pixels / timing.pixels) for timing in self._recent[kind]]
        return max(MIN_DELAY_S, _SLOW_FACTOR * statistics.median(expected_s)) if expected_s else FIRST_DELAY_S

    def spend(self) -> bool:
        """Take one second request from the budget; False if there is none."""
        with self._lock:
            if self._credit < _REQUESTS_PER_HEDGE:
                return False
            self._credit -= _REQUESTS_PER_HEDGE
            return True


def host_of(href: str) -> Host:
    """Return this process's record of the host, or the bucket, of an address."""
    return _host(os.getpid(), urlsplit(href).netloc)


@cache
def _host(_process: int, _name: str) -> Host:
    return Host()
