"""Warnings that arise within a block. `write` keeps them in the block's ledger row, and its driver logs each once."""

import logging
from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from weakref import WeakKeyDictionary

log = logging.getLogger("ogive")

_collected: ContextVar[dict[str, str] | None] = ContextVar("ogive_block_warnings", default=None)
_logged: WeakKeyDictionary[Hashable, set[str]] = WeakKeyDictionary()


@contextmanager
def collect_warnings() -> Iterator[dict[str, str]]:
    """Collect the warnings of `warn_once` in this context, as text by topic, instead of logging them."""
    warnings: dict[str, str] = {}
    token = _collected.set(warnings)
    try:
        yield warnings
    finally:
        _collected.reset(token)


def warn_once(job: Hashable, topic: str, text: str) -> None:
    """Log or collect a warning, unless this job has given one on the topic."""
    if (warnings := _collected.get()) is not None:
        warnings.setdefault(topic, text)
    elif topic not in _logged.setdefault(job, set()):
        _logged[job].add(topic)
        log.warning("%s", text)
