"""Worker affinity: a task runs faster on the worker of the previous task in its row, which has cached their inputs."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

Task = tuple[str, tuple[Any, ...]]
"""A name and the arguments of the function."""


class Rows:
    """Rows of tasks; a task's arguments are built only when a worker has room for it.

    Parameters
    ----------
    rows : iterable of iterables of str
        Names of tasks.
    arguments : callable
        Returns the arguments of a task by its name.

    Examples
    --------
    >>> rows = Rows([["a", "b"], ["c", "d", "e"]], lambda name: ())
    >>> [rows.take(worker)[0] for worker in ("one", "two", "one", "one", "two")], rows.take("one")
    (['a', 'c', 'b', 'e', 'd'], None)
    """

    def __init__(self, rows: Iterable[Iterable[str]], arguments: Callable[[str], tuple[Any, ...]]) -> None:
        self._row_by_worker: dict[str, deque[str]] = {}
        """The remaining tasks of the row that each worker is processing."""
        self._waiting = deque(deque(row) for row in rows)
        self._arguments = arguments

    def __length_hint__(self) -> int:
        """Return the number of tasks that are not taken yet."""
        return sum(map(len, (*self._waiting, *self._row_by_worker.values())))

    def __iter__(self) -> Iterator[Task]:
        """Yield all tasks row by row, for a single process."""
        while task := self.take(""):
            yield task

    def take(self, worker: str) -> Task | None:
        """Return the next task of a worker's row, or of a new row; None when all tasks are taken.

        When no new row is left, the worker takes over the second half of the longest row, whose own worker may still be
        processing the first half or may have vanished.
        """
        row = self._row_by_worker.get(worker, deque())
        while not row and self._waiting:
            row = self._waiting.popleft()
        if not row:
            longest = max(self._row_by_worker.values(), key=len, default=row)
            row = deque([longest.pop() for _ in range(-(-len(longest) // 2))][::-1])
        self._row_by_worker[worker] = row
        if not row:
            return None
        name = row.popleft()
        return name, self._arguments(name)
