"""Hand independent calls to Dask's current scheduler: the workers of an open client, or else threads."""

import sys
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, TypeVar

import dask
import dask.base

from .interrupts import get_own_pool

Result = TypeVar("Result")

_NO_SIZE_WARNING = {"distributed.admin.large-graph-warning-threshold": "1 GB"}
"""The arguments are samples of bounded size. A user could do nothing about Dask's warning that they are large."""


def compute_calls(function: Callable[..., Result], calls: Sequence[tuple[Any, ...]]) -> list[Result]:
    """Call a function with each tuple of arguments, and return the results in their order.

    A single call is made here, and so are those of a thread that is computing a task itself.

    Examples
    --------
    >>> compute_calls(pow, [(2, 3), (3, 2)])
    [8, 9]
    """
    if len(calls) < 2 or _is_in_task():
        return [function(*arguments) for arguments in calls]
    # Hidden in a partial, the arguments are neither hashed nor searched for Dask's collections.
    tasks = [dask.delayed(partial(function, *arguments), name=function.__name__, pure=False)() for arguments in calls]  # type: ignore[attr-defined]
    with dask.config.set({} if get_current_client() is None else _NO_SIZE_WARNING):
        return list(dask.base.compute(*tasks))


def cut_evenly(length: int, most: int) -> list[slice]:
    """Cut a length into the fewest slices of at most `most` items.

    Examples
    --------
    >>> [(part.start, part.stop) for part in cut_evenly(10, 4)]
    [(0, 3), (3, 6), (6, 10)]
    """
    n_parts = max(-(-length // max(most, 1)), 1)
    return [slice(k * length // n_parts, (k + 1) * length // n_parts) for k in range(n_parts)]


def get_current_client() -> Any:
    """Return the client on which Dask would compute now; None if it would compute in this process."""
    if "distributed" not in sys.modules or _is_in_task():
        return None
    from distributed import Client

    owner = getattr(dask.base.get_scheduler(), "__self__", None)
    return owner if isinstance(owner, Client) else None


def _is_in_task() -> bool:
    """Test whether this thread is one of `write`, or of a Dask worker."""
    if get_own_pool() is not None:
        return True
    if "distributed" not in sys.modules:
        return False
    from distributed import get_worker

    try:
        get_worker()
    except ValueError:
        return False
    return True
