"""The one scheduler of a run: the client that it was given, the cluster of its run file, or threads."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

import dask.config

from ..cluster import connect
from ..cluster._liveness import forget_closed_clients
from ..cluster._patience import guard_cluster
from ._steps.memory import limit_threads
from .config import RunConfig

if TYPE_CHECKING:
    from distributed import Client


@contextmanager
def compute_on(client: "Client | None") -> Iterator[None]:
    """Let Dask compute on this client; without one, in this process, whatever clients are open.

    Raises
    ------
    ClusterError
        The client's cluster has ended, or has lost its workers.
    """
    with ExitStack() as stack:
        stack.callback(forget_closed_clients)  # a cluster may end during the run
        if client is not None:
            stack.enter_context(guard_cluster(client))
        elif dask.config.get("scheduler", None) in (None, "distributed", "dask.distributed"):
            stack.enter_context(dask.config.set(scheduler="threads"))
        yield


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
