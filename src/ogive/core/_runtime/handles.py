"""Deferred closing of remote files, which avoids a deadlock in GDAL.

GDAL closes a file while it holds the GIL, and waits there for an internal lock. A thread that holds this lock and has
to report a failed request to Python waits for the GIL, so that neither would ever go on.
"""

import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any

_MAX_PENDING_FILES = 32
"""The number of files waiting to be closed at which new reads wait until the running ones have finished."""
_MAX_PENDING_FILES_IF_LATE = 512
"""The limit on files waiting to be closed while a read is late. It is higher, as new reads would wait for its
timeout."""


class DeferredCloser:
    """Closes files only at moments when no thread is reading."""

    def __init__(self) -> None:
        self._condition = threading.Condition()
        self._readers = self._late_reads = 0
        self._pending: list[Any] = []

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Defer all closing while GDAL opens a file or reads from it."""
        with self._condition:
            self._condition.wait_for(self._has_room)
            self._readers += 1
        try:
            yield
        finally:
            with self._condition:
                self._readers -= 1
                self._close_if_idle()

    def close(self, file: Any) -> None:
        """Close a file now, or when the last reader has finished."""
        with self._condition:
            self._pending.append(file)
            self._close_if_idle()

    def expect_late(self, read: Future[Any]) -> None:
        """Let more files wait until a read that may be stalled has ended."""
        self._count_late(1)
        read.add_done_callback(lambda _: self._count_late(-1))

    def _count_late(self, change: int) -> None:
        with self._condition:
            self._late_reads += change
            self._condition.notify_all()

    def _has_room(self) -> bool:
        return len(self._pending) < (_MAX_PENDING_FILES_IF_LATE if self._late_reads else _MAX_PENDING_FILES)

    def _close_if_idle(self) -> None:
        if self._readers == 0:
            while self._pending:
                self._pending.pop().close()
            self._condition.notify_all()


CLOSER = DeferredCloser()
"""The one instance of this process."""
