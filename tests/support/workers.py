"""Dask workers that are threads of this process."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any

import distributed

import ogive as og


def _specify_worker(**options: Any) -> dict[str, Any]:
    return {"cls": distributed.Worker, "options": {"nthreads": 1, "dashboard_address": "127.0.0.1:0", **options}}


@contextmanager
def workers_of_kinds(*kinds: dict[str, Any]) -> Iterator[Any]:
    """A client of workers in this process, with one thread each and options of their own. Their names count from 0."""
    scheduler = {"cls": distributed.Scheduler, "options": {"protocol": "inproc://", "dashboard_address": "127.0.0.1:0"}}
    workers = {k: _specify_worker(**kind) for k, kind in enumerate(kinds)}
    with (
        distributed.SpecCluster(workers=workers, scheduler=scheduler, silence_logs=50) as started,  # type: ignore[no-untyped-call]
        distributed.Client(started) as client,  # type: ignore[no-untyped-call]
    ):
        if kinds:
            client.wait_for_workers(len(kinds), timeout=60)
        yield client


def add_worker(client: Any, name: int) -> None:
    """Add a worker to the cluster of `workers_of_kinds`, which stops it at its end."""
    cluster = client.cluster
    cluster.worker_spec[name] = _specify_worker()
    cluster.sync(cluster._correct_state)


def short_wait_for_workers() -> AbstractContextManager[Any]:
    """Runs give up after 1 s without a usable worker."""
    return og.options.using(patience=0.5)
