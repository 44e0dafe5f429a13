"""Scenes that cannot be read, on record: in the rows of the blocks that lack them, and once in the log."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ...errors import ReadError

log = logging.getLogger("ogive")

IN_ROW = "in_row"
"""Marks records of the log that the row of a block tells, too."""
_notes: ContextVar[list[dict[str, str]] | None] = ContextVar("ogive_notes", default=None)
_warned: set[str] = set()


@contextmanager
def noting() -> Iterator[list[dict[str, str]]]:
    """Collect what `note` is told in this context.

    Examples
    --------
    >>> with noting() as notes:
    ...     note(ReadError("scene a", scene="a", url="a.tif", permanent=True))
    >>> notes
    [{'scene': 'a', 'url': 'a.tif', 'window': '', 'error': 'scene a'}]
    """
    notes: list[dict[str, str]] = []
    token = _notes.set(notes)
    try:
        yield notes
    finally:
        _notes.reset(token)


def note(error: ReadError) -> None:
    """Put an unreadable scene on record: in the notes of `noting`, and once per scene in the log."""
    lost = {"scene": error.scene, "url": error.url, "window": error.window, "error": str(error)}
    if (notes := _notes.get()) is not None:
        notes.append(lost)
    warn_of(lost)


def warn_of(lost: dict[str, str]) -> None:
    """Put what `noting` has collected, here or on a worker, into the log of this process: once per scene."""
    if lost["url"] not in _warned:
        _warned.add(lost["url"])
        text = "scene %s is unreadable, its pairs are flagged: %s"
        log.warning(text, lost["scene"], lost["error"], extra={IN_ROW: True})
