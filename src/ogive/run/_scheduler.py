"""The one scheduler of a run: the client that it was given, the cluster of its run file, or threads."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

import dask.config

from .. import options
from ..cluster import connect
from ..cluster._batch import BATCH_SYSTEMS
from ..cluster._liveness import forget_closed_clients
from ..cluster._patience import guard_cluster
from ._steps.memory import limit_threads
from .config import RunConfig

if TYPE_CHECKING:
    from distributed import Client


@contextmanager
def compute_on(client: "Client | None", patience: float | None = None) -> Iterator[None]:
    """Let Dask compute on this client; without one, in this process, whatever clients are open.

    `patience` is that of a run file, and replaces the option.

    Raises
    ------
    ClusterError
        The client's cluster has ended, or has lost its workers.
    """
    with ExitStack() as stack:
        stack.callback(forget_closed_clients)  # a cluster may end during the run
        if patience is not None:
            stack.enter_context(options.using(patience=patience))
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
            client = stack.enter_context(
                connect(config.cluster, workers=config.workers, **list_cluster_options(config))
            )
        stack.enter_context(limit_threads(config))
        stack.enter_context(compute_on(client))
        yield client


def list_cluster_options(config: RunConfig) -> dict[str, Any]:
    """Return the arguments of `connect` that a run file sets, other than `workers`."""
    jobs = config.jobs.model_dump(exclude_none=True) if config.cluster in BATCH_SYSTEMS else {}
    return jobs | ({} if config.patience is None else {"timeout": 2 * config.patience})
