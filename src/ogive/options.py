"""Settings of the whole package: how to read, how often to retry, whether to tune the allocator.

One frozen value, read where it is needed, changed for a block of code with `using(...)`. Everything that changes a
*result* is a parameter of a function instead, so that it ends up in the store's provenance.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, replace


@dataclass(frozen=True)
class Options:
    """Settings for retries, timeouts and the allocator.

    Parameters
    ----------
    attempts : int
        Total number of attempts of a read or a request. Refusals by a busy service do not count, but with 1 nothing
        is repeated.
    backoff : float
        Pause before the second attempt [s]; doubles each time.
    timeout : float
        Longest wait for one response of a server or a worker [s]. A download that makes progress, or an upload to a
        bucket, may take ten times as long. A request for a scene that gets no response for 15 s is repeated first.
    patience : float
        Longest wait for a busy service, or for a response of the scheduler [s]. The wait for a first or a replacement
        worker is twice as long.
    tune_allocator : bool
        On Linux, have glibc keep the memory that one block of NCC has freed for the next one, which saves about a
        tenth of the time. That acts on the whole process, and two of glibc's thresholds stay fixed afterwards.
    copies : str
        Set by a run: the folder of a bucket in which workers find copies of the local files that they lack.
    """

    attempts: int = 4
    backoff: float = 0.5
    timeout: float = 60.0
    patience: float = 300.0
    tune_allocator: bool = True
    copies: str = ""


_current: ContextVar[Options | None] = ContextVar("ogive_options", default=None)


def current() -> Options:
    """Return the options in force.

    Examples
    --------
    >>> current().attempts
    4
    """
    return _current.get() or Options()


@contextmanager
def using(**changes: float | bool | str) -> Iterator[Options]:
    """Change options within a `with` block.

    Examples
    --------
    >>> with using(attempts=1) as options:
    ...     options.attempts
    1
    """
    token = _current.set(replace(current(), **changes))  # type: ignore[arg-type]
    try:
        yield current()
    finally:
        _current.reset(token)
