"""Pauses that end when nobody wants the result any more: Ctrl-C reaches only the main thread, which must pass it on."""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any

_POLL_S = 0.1
_is_abandoned: ContextVar[Callable[[], bool]] = ContextVar("ogive_is_abandoned", default=lambda: False)
_exiting = threading.Event()
_thread = threading.local()
# Python joins the threads of all pools, such as Dask's, before it calls the functions of `atexit`.
threading._register_atexit(_exiting.set)  # type: ignore[attr-defined]


class Abandoned(BaseException):
    """Ends a task during a pause. Like KeyboardInterrupt it is no Exception, so that no failure is recorded."""


def pause(seconds: float) -> None:
    """Sleep; raise Abandoned as soon as this thread's task is abandoned or the program exits."""
    end = time.monotonic() + seconds
    while (left_s := end - time.monotonic()) > 0:
        stop_if_abandoned()
        time.sleep(min(left_s, _POLL_S))


def stop_if_abandoned() -> None:
    """Raise Abandoned if this thread's task is abandoned or the program exits."""
    if _exiting.is_set() or _is_abandoned.get()():
        raise Abandoned


@contextmanager
def abandon_when(condition: Callable[[], bool]) -> Iterator[None]:
    """End the pauses of this context once a condition holds."""
    token = _is_abandoned.set(condition)
    try:
        yield
    finally:
        _is_abandoned.reset(token)


class Pool(ThreadPoolExecutor):
    """A thread pool that its threads know, so that they can hand work to each other."""

    def __init__(self, threads: int, has_left: threading.Event) -> None:
        super().__init__(threads, initializer=self._enter, initargs=(has_left,))
        self.threads = threads
        self._unfinished: set[object] = set()

    def submit(self, function: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Queue a call."""
        call = object()
        self._unfinished.add(call)  # before it may begin
        future = super().submit(function, *args, **kwargs)
        future.add_done_callback(lambda _: self._unfinished.discard(call))
        return future

    def has_idle_thread(self) -> bool:
        """Return True if another call would begin at once."""
        return len(self._unfinished) < self.threads

    def _enter(self, has_left: threading.Event) -> None:
        _thread.pool = self
        _is_abandoned.set(has_left.is_set)


def get_own_pool() -> Pool | None:
    """Return the pool to which this thread belongs, if any."""
    return getattr(_thread, "pool", None)


@contextmanager
def interruptible_pool(threads: int) -> Iterator[Pool]:
    """Yield a thread pool; on leaving, queued tasks are dropped and running ones end at their next pause."""
    has_left = threading.Event()
    pool = Pool(threads, has_left)
    try:
        yield pool
    finally:
        has_left.set()
        pool.shutdown(cancel_futures=True)
