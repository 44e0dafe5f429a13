"""Files on the network are closed while nobody reads any.

GDAL closes a file under the lock of the interpreter, and waits there for a lock of its own. A thread that has that one,
and wants to tell Python of a failed request, would wait for the first, and both for ever.
"""

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

_MOST = 32
"""Files that wait to be closed; then the next reads wait for those that go on."""


class Closing:
    """Who reads, and what is to be closed."""

    def __init__(self) -> None:
        self._turn = threading.Condition()
        self._readers = 0
        self._files: list[Any] = []

    @contextmanager
    def reading(self) -> Iterator[None]:
        """While GDAL opens a file or reads from it."""
        with self._turn:
            self._turn.wait_for(lambda: len(self._files) < _MOST)
            self._readers += 1
        try:
            yield
        finally:
            with self._turn:
                self._readers -= 1
                self._close()

    def close(self, file: Any) -> None:
        """Close a file now, or when the last reader has ended."""
        with self._turn:
            self._files.append(file)
            self._close()

    def _close(self) -> None:
        if self._readers == 0:
            while self._files:
                self._files.pop().close()
            self._turn.notify_all()


CLOSING = Closing()
"""Of this process."""
