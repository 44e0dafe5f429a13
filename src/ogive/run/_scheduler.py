"""The one scheduler of a run: the client that it was given, the cluster of its run file, or threads."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any

import dask.config

from ..cluster import connect
from ..cluster._liveness import assert_answers
from ._steps.memory import limit_threads
from .config import RunConfig

if TYPE_CHECKING:
    from distributed import Client


def compute_on(client: "Client | None") -> AbstractContextManager[Any]:
    """Return a context in which Dask computes on this client; without one, in this process, whatever clients are open.

    Raises
    ------
    ClusterError
        The client's cluster has ended.
    """
    if client is not None:
        assert_answers(client)
        current: AbstractContextManager[Any] = client.as_current()
        return current
    may_use_client = dask.config.get("scheduler", None) in (None, "distributed", "dask.distributed")
    return dask.config.set(scheduler="threads") if may_use_client else nullcontext()


@contextmanager
def client_of(config: RunConfig, client: "Client | None" = None) -> Iterator["Client | None"]:
    """Yield `client` if given; otherwise connect to the cluster of the run file, and close that client on exit.

    Without a client and a cluster, None is yielded. Within the context, Dask computes on that client, or else here.
    """
    with ExitStack() as stack:
        if client is None and config.cluster:
            client = stack.enter_context(connect(str(config.cluster), workers=config.workers))
        stack.enter_context(limit_threads(config))
        stack.enter_context(compute_on(client))
        yield client
