"""Compile once: the first process that needs a function locks it, and the others wait for its code.

Processes of one machine meet at a lock file, Dask workers at their scheduler, which also keeps the code for workers
that join later. If any of this fails or times out, a process compiles for itself.
"""

import logging
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

log = logging.getLogger("ogive")
LOCK_TIMEOUT_S = 300.0
"""Ten times what the largest function takes to compile. It ends the wait for a process that was suspended."""
_SCHEDULER_TIMEOUT_S = 30.0


def lock_on_machine(file: Path, held: ExitStack) -> None:
    """Wait until no other process compiles the code of a file, and keep them from it until `held` is closed."""
    import portalocker  # only those who compile wait for this import

    with suppress(OSError, portalocker.LockException):  # a timeout, a read-only folder, or a file system without locks
        held.enter_context(portalocker.Lock(file.with_suffix(".lock"), timeout=LOCK_TIMEOUT_S, check_interval=0.05))


def fetch_from_cluster(key: str, held: ExitStack) -> bytes | None:
    """Return the code that another worker has compiled or is compiling; else None, and `held` has the lock."""
    if not (worker := _find_worker()):
        return None
    from distributed import Lock

    try:
        lock: Any = Lock(key)  # type: ignore[no-untyped-call]
        # The scheduler takes the lock back from a worker that has died.
        if lock.acquire(timeout=LOCK_TIMEOUT_S):
            held.callback(lock.release)
        code = _ask(worker, worker.scheduler.get_metadata, keys=[key], default=None)
    except Exception as error:
        log.info("the scheduler gave no compiled code (%r): this worker compiles", error)
        return None
    return bytes(code) if code else None


def send_to_cluster(key: str, code: bytes) -> None:
    """Leave compiled code with the scheduler, if this process is a worker."""
    if worker := _find_worker():
        try:
            _ask(worker, worker.scheduler.set_metadata, keys=[key], value=code)
        except Exception as error:
            log.info("the scheduler took no compiled code (%r): other workers compile, too", error)


def _find_worker() -> Any:
    """Return the worker whose task this thread runs, or None."""
    with suppress(KeyError, AttributeError, ValueError):
        return sys.modules["distributed"].get_worker()
    return None


def _ask(worker: Any, request: Any, **arguments: Any) -> Any:
    # Through the worker's own connection: a client would become the default scheduler of the tasks' computations.
    from distributed.utils import sync

    return sync(worker.loop, request, callback_timeout=_SCHEDULER_TIMEOUT_S, **arguments)
