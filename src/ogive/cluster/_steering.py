"""A client's calls to the scheduler's plugin, which `_placement.py` explains."""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any
from uuid import uuid4
from weakref import WeakSet

from .. import options
from ..errors import ClusterError
from ._liveness import ANSWER_S, RECONNECT_FIX
from ._messages import PREFIX, TOPIC, log_event
from ._versions import SCHEDULER, differences, mismatch

_prepared: WeakSet[Any] = WeakSet()


@contextmanager
def steer(client: Any) -> Iterator[str]:
    """Keep the tasks that a client submits in this context away from bad workers; yield a new name for a group of them.

    Nested contexts share what they learn of the workers.
    """
    from ._placement import Placement  # imports distributed

    if client not in _prepared:
        with asking_scheduler(client) as timeout_s:
            if found := differences(client, [SCHEDULER], timeout=timeout_s):
                raise mismatch(found)
            client.register_plugin(Placement())
            client.subscribe_topic(TOPIC, log_event)
        _prepared.add(client)
    # For a key that it knows, the scheduler would return an earlier result.
    group = PREFIX + uuid4().hex
    admit(client, group, None)
    try:
        yield group
    finally:
        with suppress(ClusterError), asking_scheduler(client):
            client.sync(client.scheduler.ogive_end, client=client.id, group=group, callback_timeout=ANSWER_S)


def admit(client: Any, group: str, workers: dict[str, bool] | None) -> None:
    """Name the workers that may run a group of tasks (True), and those that are still on trial (False)."""
    with asking_scheduler(client) as timeout_s:
        call = client.scheduler.ogive_admit
        client.sync(call, client=client.id, group=group, workers=workers, callback_timeout=timeout_s)


def list_workers(client: Any) -> dict[str, dict[str, Any]]:
    """Return `nthreads`, `resources` and `status` of each worker, by address."""
    with asking_scheduler(client) as timeout_s:
        return dict(client.sync(client.scheduler.ogive_workers, client=client.id, callback_timeout=timeout_s))


@contextmanager
def asking_scheduler(client: Any) -> Iterator[float]:
    """Yield the longest wait for an answer [s], and raise a ClusterError if there is none."""
    if client.status != "running":
        raise make_scheduler_error(f"client {client.status}")
    try:
        yield max(options.current().patience, options.current().timeout)
    except OSError as error:  # TimeoutError is one
        raise make_scheduler_error(repr(error)) from error


def make_scheduler_error(reason: str) -> ClusterError:
    """Return the error for a scheduler that has gone."""
    return ClusterError("scheduler", rule="must answer until the last block is done", value=reason, fix=RECONNECT_FIX)
