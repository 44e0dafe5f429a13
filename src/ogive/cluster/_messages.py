"""What a task tells its client, since nobody reads the logs of workers: its warnings, its waits and its failure."""

import logging
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, NamedTuple
from uuid import uuid4

from ..core._inputs.urls import strip_secrets
from ..core._runtime.interrupts import abandon_when
from ..core._runtime.retries import IS_WAITING
from ..core._runtime.unreadable import IN_LEDGER_ROW

log = logging.getLogger("ogive")

PREFIX = "block-"
"""The beginning of the keys of ogive's own tasks."""
PROCESS_ID = uuid4().hex
"""Distinguishes this process from others; workers may be threads of it."""
TOPIC = "ogive"
"""The topic of Dask's events that a client logs at once."""
_MAX_ERROR_CHARACTERS = 1000
"""Dask replaces an exception with a long text by a shorter one."""
_last_text: deque[str] = deque(maxlen=1)
_heard: ContextVar[tuple[Any, list[tuple[int, str]]] | None] = ContextVar("ogive_heard", default=None)
"""The worker of this thread's task, and the warnings that the task has logged."""


class Outcome(NamedTuple):
    """The result of a task, with the levels and texts of its warnings."""

    result: Any
    process: str
    warnings: list[tuple[int, str]]


class FailedTask(Exception):
    """Shows the scheduler that a result is a failure. Its arguments are the error's text and the `Outcome`."""

    def __repr__(self) -> str:
        return str(self.args[0])

    __str__ = __repr__


def run_task(function: Callable[..., Any], find_error: Callable[[Any], str] | None, *arguments: Any) -> Outcome:
    """Call a function on a worker; raise FailedTask if it returns an exception, or a result that reports an error."""
    with listen_to_task() as warnings:
        result = function(*arguments)
    outcome = Outcome(result, PROCESS_ID, warnings)
    if isinstance(result, Exception):
        error = f"{type(result).__name__}: {result}"
    else:
        error = "" if find_error is None else find_error(result)
    if error:
        raise FailedTask(error[:_MAX_ERROR_CHARACTERS], outcome)
    return outcome


@contextmanager
def listen_to_task() -> Iterator[list[tuple[int, str]]]:
    """Collect the warnings of this thread's task. Its waits go to the client at once, and end if that releases it."""
    from distributed import get_worker

    worker = get_worker()
    task = worker.state.tasks.get(worker.get_current_task())
    warnings: list[tuple[int, str]] = []
    token = _heard.set((worker, warnings))
    try:
        with abandon_when(lambda: task is None or task.state == "cancelled"):
            yield warnings
    finally:
        _heard.reset(token)


def log_event(event: tuple[float, dict[str, str]]) -> None:
    """Log a message of the scheduler or of a worker, unless it repeats the last: many workers may say the same."""
    _, message = event
    if message["process"] != PROCESS_ID and message["text"] not in _last_text:
        _last_text.append(message["text"])
        log.warning("%s", strip_secrets(message["text"]))


def _hear(record: logging.LogRecord) -> bool:
    """Pass on a record of this thread's task; as a logging filter, it lets every record pass."""
    if (heard := _heard.get()) is not None:
        worker, warnings = heard
        if hasattr(record, IS_WAITING):
            worker.log_event(TOPIC, {"process": PROCESS_ID, "text": record.getMessage()})
        elif record.levelno >= logging.WARNING and not hasattr(record, IN_LEDGER_ROW):
            warnings.append((record.levelno, record.getMessage()))
    return True


def _is_news(record: logging.LogRecord) -> bool:
    """Test that a record of Dask is not about a failed block: local workers would print each into the notebook."""
    return not (str(record.msg).startswith("Compute Failed") and f"('{PREFIX}" in record.getMessage())


log.addFilter(_hear)
logging.getLogger("distributed.worker").addFilter(_is_news)
