"""Records of unreadable scenes: in the ledger rows of the affected blocks, and once in the log."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from ...errors import ReadError

log = logging.getLogger("ogive")

IN_LEDGER_ROW = "in_row"
"""Attribute that marks log records whose content is also in a block's ledger row."""
_records: ContextVar[list[dict[str, str]] | None] = ContextVar("ogive_unreadable_scenes", default=None)
_logged_urls: set[str] = set()


@contextmanager
def collect_unreadable() -> Iterator[list[dict[str, str]]]:
    """Collect the records that `record_unreadable` makes in this context.

    Examples
    --------
    >>> with collect_unreadable() as records:
    ...     record_unreadable(ReadError("scene a", scene="a", url="a.tif", permanent=True))
    >>> records
    [{'scene': 'a', 'url': 'a.tif', 'window': '', 'error': 'scene a'}]
    """
    records: list[dict[str, str]] = []
    token = _records.set(records)
    try:
        yield records
    finally:
        _records.reset(token)


def record_unreadable(error: ReadError) -> None:
    """Record an unreadable scene: in the list of the enclosing `collect_unreadable`, and once per scene in the log."""
    record = {"scene": error.scene, "url": error.url, "window": error.window, "error": str(error)}
    if (records := _records.get()) is not None and record not in records:
        records.append(record)
    log_unreadable(record)


def log_unreadable(record: dict[str, str]) -> None:
    """Log a record that `collect_unreadable` has collected, here or on a worker; each process logs a scene once."""
    if record["url"] not in _logged_urls:
        _logged_urls.add(record["url"])
        text = "scene %s is unreadable, its pairs are flagged: %s"
        log.warning(text, record["scene"], record["error"], extra={IN_LEDGER_ROW: True})
