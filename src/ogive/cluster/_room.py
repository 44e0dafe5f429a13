"""Check that the workers of a cluster have the memory for a job."""

from typing import Any, Protocol

from .._advice import advise
from ..core._runtime.words import format_size
from ..errors import ClusterError
from ._versions import workers_of

_IMPORTS_GB = 0.3
"""Minimum memory that a worker uses before its first block [GB]."""


class Cost(Protocol):
    """A job's cost, as far as `assert_room` needs it: the memory that one block takes [GB]."""

    @property
    def block_gigabytes(self) -> float: ...


def assert_room(client: Any, cost: "Cost", *, timeout: float = 60.0) -> None:
    """Refuse a job whose blocks are larger than the memory of the workers, before the first of them dies of it.

    Parameters
    ----------
    client : distributed.Client or None
        None means threads of this process, which are not checked.
    cost : Explanation, or any object with `block_gigabytes`
        The result of `explain` for the job.
    timeout : float
        Longest wait for the scheduler [s].

    Raises
    ------
    ClusterError
        A worker has less memory than its imports and one block take; names both.
    """
    worker_gb = None if client is None else least_memory(client, timeout=timeout)
    if worker_gb is None or worker_gb >= _IMPORTS_GB + cost.block_gigabytes:
        return
    raise ClusterError(
        "cluster",
        rule=f"must have workers with room for a block, {format_size(_IMPORTS_GB + cost.block_gigabytes)}",
        value=format_size(worker_gb),
        fix=advise("start workers with more memory", "make smaller blocks: {track(tile=...)}"),
    )


def least_memory(client: Any, *, timeout: float = 60.0) -> float | None:
    """Return the memory limit of the smallest worker [GB]; None if no worker has a limit, or there are no workers.

    Parameters
    ----------
    client : distributed.Client
    timeout : float
        Longest wait for the scheduler [s].
    """
    limits = [worker["memory_limit"] for worker in workers_of(client, timeout).values()]
    return min((limit / 1e9 for limit in limits if limit), default=None)
