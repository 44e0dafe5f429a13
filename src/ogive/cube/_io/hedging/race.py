"""The race of two requests for the same part of a remote file.

The caller only waits. Each request runs in a thread of its own, with the caller's GDAL options, on its own dataset and
into its own array. The slower one runs on until its answer or its timeout, and its result is dropped.
"""

import logging
import os
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager
from contextvars import ContextVar, copy_context
from functools import cache, partial
from itertools import count
from queue import Empty, SimpleQueue
from typing import Any, Generic, TypeVar

import rasterio
from rasterio.env import getenv, setenv
from rasterio.session import DummySession, Session

from ....core._inputs.urls import is_http, is_web, strip_secrets
from ....core._runtime.handles import CLOSER
from ....core._runtime.interrupts import Abandoned, stop_if_abandoned
from ..refusals import require_whole_header
from .hosts import Host, host_of

log = logging.getLogger("ogive")

_CACHE_OPTION = "CPL_VSIL_CURL_NON_CACHED"
_POLL_S = 0.05
"""After this time, a caller that waits looks again whether it is abandoned, or may send a second request."""
_Result = TypeVar("_Result")
_is_allowed: ContextVar[bool] = ContextVar("ogive_hedging", default=False)

_GDAL_CHUNK_BYTES = 16384
"""GDAL downloads multiples of this size."""
_stalled_lock = threading.Lock()
_stalled: Counter[str] = Counter()
"""Address -> the number of its requests that were overtaken and are still running."""

_IDLE_TIMEOUT_S = 60.0
"""A thread ends after this time without a request."""
_Inbox = SimpleQueue[tuple[Callable[[], Any], Future[Any]]]


@contextmanager
def allow_hedging(is_allowed: bool) -> Iterator[None]:
    """Allow or forbid second requests inside a `rasterio.Env`; by default there are none."""
    token = _is_allowed.set(is_allowed)
    try:
        yield
    finally:
        _is_allowed.reset(token)


def hedge(href: str, fetch: Callable[[str], _Result], *, kind: str, pixels: int = 0) -> _Result:
    """Call a function that reads a file; if the file is remote and the call slow, call it again in parallel.

    Parameters
    ----------
    href : str
        The signed address.
    fetch : callable
        Takes the address to open, which only GDAL has to understand. Two calls may overlap, with different addresses,
        and one may outlast this function. A local file is read by one call in this thread.
    kind : str
        A call is compared with recent ones of the same kind and host.
    pixels : int
        The size of the read.

    Returns
    -------
    object
        The result of the call that succeeds first. If all fail, the error of the first is raised.
    """
    fetch = require_whole_header(href)(fetch)
    if not _is_allowed.get() or not is_web(href):
        return fetch(href)
    host = host_of(href)
    gdal = getenv()
    # With a cached header, the same call takes fewer requests.
    kind = kind if gdal.get(_CACHE_OPTION) else f"cached {kind}"
    first = winner = _Request(fetch, href, free_address(href), gdal)
    if _wait_until_slow(first, host, kind, pixels):
        text = "%s: no answer for %.1f s, sending a second request"
        log.info(text, strip_secrets(href), time.monotonic() - first.started_at)
        CLOSER.expect_late(first.future)
        second = _Request(fetch, href, free_address(href, first.address), gdal)
        CLOSER.expect_late(second.future)
        winner = _pick_winner(first, second)
    result = winner.future.result()
    if winner is first:
        host.record(kind, pixels, time.monotonic() - first.started_at)
    return result


class _Request(Generic[_Result]):
    """One call of `fetch`, which starts at once."""

    def __init__(self, fetch: Callable[[str], _Result], href: str, address: str, gdal: dict[str, Any]) -> None:
        self.address = address
        self.started_at = time.monotonic()
        self.future = run_in_background(lambda: self._run(fetch, href, gdal))

    def _run(self, fetch: Callable[[str], _Result], href: str, gdal: dict[str, Any]) -> _Result:
        _is_allowed.set(False)
        session = DummySession()
        if self.address != href:
            # What GDAL has cached under another spelling may come from an earlier run.
            gdal = gdal | {_CACHE_OPTION: "/vsi"}
            # rasterio finds the keys of a bucket only by its usual address.
            if not is_http(href) and not Session.cls_from_path(href).hascreds(gdal):
                session = Session.from_path(href)
        with rasterio.Env(session=session):
            setenv(**gdal)  # `Env` refuses keys as options
            return fetch(self.address)


def _wait_until_slow(request: _Request[Any], host: Host, kind: str, pixels: int) -> bool:
    """Wait for a request; return True as soon as a second one is due and the budget allows it."""
    while True:
        remaining_s = request.started_at + host.delay(kind, pixels) - time.monotonic()
        if request.future.done():
            return False
        # Behind a stalled request, GDAL has probably sent nothing yet: the second one adds no load.
        if remaining_s <= 0 and (is_stalled(request.address) or host.spend()):
            return True
        if _wait_briefly([request.future], remaining_s if remaining_s > 0 else _POLL_S):
            return False


def _pick_winner(first: _Request[_Result], second: _Request[_Result]) -> _Request[_Result]:
    """Wait for the request that succeeds first; return `first` if both fail."""
    while True:
        pending = [request.future for request in (first, second) if not request.future.done()]
        if _has_succeeded(first) or not (pending or _has_succeeded(second)):
            return first
        if _has_succeeded(second):
            mark_stalled(first.address, first.future)
            return second
        _wait_briefly(pending, _POLL_S)


def _has_succeeded(request: _Request[Any]) -> bool:
    return request.future.done() and request.future.exception() is None


def _wait_briefly(futures: list[Future[Any]], seconds: float) -> bool:
    """Return whether a request ends within a time of at most `_POLL_S`; leave them all if the task is abandoned."""
    try:
        stop_if_abandoned()
    except Abandoned:
        for future in futures:
            CLOSER.expect_late(future)
        raise
    return bool(wait(futures, min(seconds, _POLL_S), FIRST_COMPLETED).done)


# --- addresses --------------------------------------------------------------------------------------------------------
# Other spellings of a file's address, which keep a request from waiting for a stalled one.
# A thread of GDAL that wants the same bytes of the same URL as another sends no request, and waits for the other's
# answer (`NotifyStartDownloadRegion` in its `cpl_vsil_curl.cpp`). So either the URL or the range has to differ.


def respell(href: str, number: int) -> str:
    """Return one of many addresses of a remote file; number 0 is `href`.

    Examples
    --------
    >>> respell("https://host/a.tif?sig=1", 2), respell("s3://bucket/a.tif", 1)
    ('https://host/././a.tif?sig=1', '/vsicached?chunk_size=507904&file=/vsis3/bucket/a.tif')
    """
    if number == 0:
        return href
    scheme, _, rest = href.partition("://")
    if is_http(href):
        # curl removes the dots: the server sees the same path, and a signature stays valid.
        return f"{scheme}://{rest.replace('/', '/' + './' * number, 1)}"
    # In a bucket the path is signed as written. Chunks of an odd size shift the ranges instead.
    escaped = rest.replace("%", "%25").replace("&", "%26").replace("+", "%2B")
    return f"/vsicached?chunk_size={(29 + 2 * number) * _GDAL_CHUNK_BYTES}&file=/vsi{scheme.lower()}/{escaped}"


def free_address(href: str, taken: str = "") -> str:
    """Return the first address of a file that is neither stalled nor `taken`."""
    addresses = (respell(href, number) for number in count())
    return next(address for address in addresses if address != taken and not is_stalled(address))


def is_stalled(address: str) -> bool:
    """Check whether a request to an address was overtaken and is still running."""
    return address in _stalled


def mark_stalled(address: str, request: Future[Any]) -> None:
    """Avoid an address until a request to it has ended."""

    def release(_: Future[Any]) -> None:
        with _stalled_lock:
            _stalled[address] -= 1
            if not _stalled[address]:
                del _stalled[address]

    with _stalled_lock:
        _stalled[address] += 1
    request.add_done_callback(release)


# --- threads ----------------------------------------------------------------------------------------------------------
# Threads for requests that may be left behind: GDAL cannot cancel one.
# They are daemons, because the process would wait for a `ThreadPoolExecutor` at exit. They are reused, the most recent
# first, because GDAL keeps its connections per thread.


def run_in_background(function: Callable[[], _Result]) -> Future[_Result]:
    """Call a function at once in another thread, with the context variables of this one."""
    future: Future[_Result] = Future()
    _pool(os.getpid()).take_thread().put((partial(copy_context().run, function), future))
    return future


class _Pool:
    """A pool that has as many threads as there are calls at a time."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._idle: list[_Inbox] = []

    def take_thread(self) -> _Inbox:
        """Return the inbox of an idle or a new thread."""
        with self._lock:
            if self._idle:
                return self._idle.pop()
        inbox: _Inbox = SimpleQueue()
        threading.Thread(target=self._serve, args=(inbox,), name="ogive-request", daemon=True).start()
        return inbox

    def _serve(self, inbox: _Inbox) -> None:
        while True:
            try:
                self._call(inbox, *inbox.get(timeout=_IDLE_TIMEOUT_S))
            except Empty:
                with self._lock:
                    if inbox in self._idle:  # else it has just been taken
                        self._idle.remove(inbox)
                        return

    def _call(self, inbox: _Inbox, function: Callable[[], Any], future: Future[Any]) -> None:
        try:
            finish = partial(future.set_result, function())
        except BaseException as error:  # the caller raises it
            finish = partial(future.set_exception, error)
        # Idle before the caller wakes up, so that its next request finds this thread's connection.
        with self._lock:
            self._idle.append(inbox)
        finish()


@cache
def _pool(_process: int) -> _Pool:
    """Return the pool of a process; a forked process needs a new one."""
    return _Pool()
