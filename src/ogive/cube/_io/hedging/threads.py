"""Threads for requests that may be left behind: GDAL cannot cancel one.

They are daemons, because the process would wait for a `ThreadPoolExecutor` at exit. They are reused, the most recent
first, because GDAL keeps its connections per thread.
"""

import os
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextvars import copy_context
from functools import cache, partial
from queue import Empty, SimpleQueue
from typing import Any, TypeVar

_IDLE_TIMEOUT_S = 60.0
"""A thread ends after this time without a request."""
_Result = TypeVar("_Result")
_Inbox = SimpleQueue[tuple[Callable[[], Any], Future[Any]]]


def run_in_background(function: Callable[[], _Result]) -> Future[_Result]:
    """Call a function at once in another thread, with the context variables of this one."""
    future: Future[_Result] = Future()
    _pool(os.getpid()).take_thread().put((partial(copy_context().run, function), future))
    return future


class _Pool:
    """As many threads as there are calls at a time."""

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
