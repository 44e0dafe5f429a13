"""Tasks in rows: each is quicker where the one before it ran, because that worker still has what both need."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any

Task = tuple[str, tuple[Any, ...]]
"""A name and the arguments of the function."""


class Rows:
    """Tasks that are made when a worker has room for them.

    Parameters
    ----------
    rows : iterable of iterables of str
        Names of tasks.
    arguments : callable
        Gives the arguments of a task by its name.

    Examples
    --------
    >>> rows = Rows([["a", "b"], ["c", "d", "e"]], lambda name: ())
    >>> [rows.take(worker)[0] for worker in ("one", "two", "one", "one", "two")], rows.take("one")
    (['a', 'c', 'b', 'e', 'd'], None)
    """

    def __init__(self, rows: Iterable[Iterable[str]], arguments: Callable[[str], tuple[Any, ...]]) -> None:
        self._begun: dict[str, deque[str]] = {}
        """What is left of a row, by the worker that goes through it."""
        self._waiting = deque(deque(row) for row in rows)
        self._arguments = arguments

    def __iter__(self) -> Iterator[Task]:
        """All tasks, row by row, for one process."""
        while task := self.take(""):
            yield task

    def take(self, worker: str) -> Task | None:
        """The next task of a worker's row, or of a new one; None when all are taken.

        When no row waits any more, a worker helps with the longest, from the end: another may go through it from the
        beginning, or have vanished.
        """
        row = self._begun.get(worker, deque())
        while not row and self._waiting:
            row = self._waiting.popleft()
        if not row:
            longest = max(self._begun.values(), key=len, default=row)
            row = deque([longest.pop() for _ in range(-(-len(longest) // 2))][::-1])
        self._begun[worker] = row
        if not row:
            return None
        name = row.popleft()
        return name, self._arguments(name)
