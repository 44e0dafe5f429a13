"""Notice that a cluster has ended.

A client whose scheduler is gone tries to reconnect for as long as it may wait for a start, which is ten minutes. All
that time it stays Dask's default, and every computation waits for it. Closing it lets Dask use threads again.
"""

import time
import weakref
from threading import Thread
from typing import Any

import dask.config

from .._advice import advise
from ..errors import ClusterError, ParameterError

_RECONNECT_S = 3.0
"""How long a client may try to reconnect [s]. It has lost its tasks by then, whether it succeeds or not."""
ANSWER_S = 4.0
"""Longest wait for the first answer of a scheduler to a run [s]."""
_POLL_S = 0.25
RECONNECT_FIX = "what is done is kept: connect again and run the same line"
PATIENCE_FIX = "read the logs of the scheduler and its jobs; to wait longer in a queue, raise the option `patience`"


def close_when_lost(client: Any) -> None:
    """Watch a client in the background, and close it once it has lost its scheduler."""
    Thread(target=_watch, args=(weakref.ref(client),), name="ogive-client-watch", daemon=True).start()


def _watch(reference: weakref.ref[Any]) -> None:
    last_seen = time.monotonic()
    while (client := reference()) is not None and client.status in ("running", "connecting"):
        if client.status == "running":
            last_seen = time.monotonic()
        elif time.monotonic() - last_seen > _RECONNECT_S:
            client.close()
        del client  # an unused client must be free to end
        time.sleep(_POLL_S)
    forget_closed_clients()


def forget_closed_clients() -> None:
    """Let Dask use threads again if its settings still ask for a client, and none is open.

    A closing client undoes that setting, but a context or another client that began after it puts it back.
    """
    if dask.config.get("scheduler", None) != "dask.distributed":
        return
    from distributed import default_client

    try:
        default_client()  # type: ignore[no-untyped-call]
    except ValueError:
        dask.config.set(scheduler=None)


def assert_client(client: Any) -> None:
    """Refuse what is no client, and a client whose cluster is known to have ended. None passes."""
    if client is None:
        return
    if not hasattr(client, "nthreads"):
        fix = advise("pass {cluster.get_client()}", "leave it out for threads")
        raise ParameterError("client", rule="must be a distributed.Client", value=type(client).__name__, fix=fix)
    if client.status == "connecting":
        client.close()
    if client.status != "running":
        raise _make_error("has ended, or its client was closed")


def assert_answers(client: Any) -> None:
    """Refuse as `assert_client` does, and also a scheduler that is silent."""
    assert_client(client)
    try:
        client.sync(client.scheduler.identity, n_workers=0, callback_timeout=ANSWER_S)
    except OSError:  # TimeoutError is one
        raise _make_error(f"has not answered for {ANSWER_S:.0f} s, and may have ended") from None


def _make_error(rule: str) -> ClusterError:
    return ClusterError("cluster", rule=rule, fix=advise("connect again with {og.cluster.connect(...)}"))
