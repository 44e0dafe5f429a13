"""Silence the log during a computation that the user has not asked for."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from .retries import IS_WAITING

log = logging.getLogger("ogive")


@contextmanager
def suppress_log() -> Iterator[None]:
    """Silence the log during a trial computation, whose warnings would be mistaken for those of the real run."""

    def is_about_waiting(record: logging.LogRecord) -> bool:
        return hasattr(record, IS_WAITING)  # a wait of minutes is shown all the same

    log.addFilter(is_about_waiting)
    try:
        yield
    finally:
        log.removeFilter(is_about_waiting)
