"""`connect`: start or find a cluster, and wait until it can work."""

import json
import logging
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from numbers import Integral
from pathlib import Path
from platform import python_version
from threading import Event, Thread
from typing import Any

import dask

from .._advice import advise
from ..core._runtime.progress import explain_interrupt, is_notebook, show_steps
from ..core._runtime.retries import IS_WAITING
from ..core._runtime.words import format_count
from ..errors import ClusterError, ParameterError
from ..options import current as current_options
from ._batch import BATCH_SYSTEMS, start_jobs
from ._dashboard import show_dashboard
from ._liveness import PATIENCE_FIX, close_when_lost
from ._local import start_local
from ._versions import SCHEDULER, check_versions, differences, mismatch, run_on_nodes, silent_of, workers_of

log = logging.getLogger("ogive")

_FILE_POLL_S = 0.2
_NOTICE_INTERVAL_S = 30.0
"""Time between two lines that say that a cluster is still starting [s]. A notebook also shows a running clock."""
_LATE_WORKERS_S = 60.0
"""Longest wait for the other workers, once the first has come [s]. Later ones join the running job."""


def connect(
    where: Any = "local",
    *,
    workers: int | tuple[int, int] | None = None,
    threads: int = 1,
    timeout: float | None = None,
    **options: Any,
) -> Any:
    """Return a Dask client, after checking the versions of its scheduler and workers.

    Parameters
    ----------
    where : str, path or cluster
        `"local"`; `"gateway"` (needs the extra `ogive[gateway]`); a batch system: `"slurm"`, `"oar"`, `"pbs"`, `"sge"`,
        `"lsf"` or `"htcondor"` (needs `ogive[jobqueue]`); a scheduler's address (`"tcp://..."`); a scheduler file
        (`"scheduler.json"`), which may be yet to appear; or any Dask cluster object.
    workers : int or (int, int), optional
        Number of workers to start (local: one per core; otherwise 2); or the minimum, at least 1, and the maximum of
        an adaptive cluster. A scheduler or a cluster that runs already keeps the workers that it has. Once the first
        worker is there, `connect` waits a minute at most for this number.
    threads : int
        Threads per local worker. One by default: matching keeps a core busy.
    timeout : float, optional
        Longest wait for the scheduler, and then for the first worker [s]. Default: twice the option `patience`, which
        makes ten minutes. A line every 30 s says that the wait goes on.
    **options
        Local: passed to LocalCluster. Gateway: `address`, `proxy_address`, `public_address` and `auth`, by default from
        `DASK_GATEWAY__*`; `name` of a running cluster to use, which then outlives the client; all others are options
        of a new cluster as that Gateway offers them. Where it offers a choice of sizes, `worker_resource_allocation`,
        `worker_cores` and `worker_memory` [GiB] select the smallest that has as much. Batch system: passed to the
        cluster of dask-jobqueue, which needs at least `cores` and `memory`, from here or from its `jobqueue.yaml`.

    Returns
    -------
    distributed.Client
        Closing it stops the workers that it started, and no others; so does the end of the program. Its
        `dashboard_link`, which a notebook shows, leads through the Gateway or the hub. A client that has lost its
        scheduler for three seconds closes itself.

    Raises
    ------
    ClusterError
        The scheduler or the Gateway does not respond, rejects the login or the options, or allows fewer workers; a
        cluster or a worker did not start in time; or a package is missing or has another version.

    Notes
    -----
    Workers need the client's minor version of Python, and its versions of ogive, numpy, dask, distributed, xarray, zarr
    and numba. A worker gets no work if it joins later with other versions, or if it cannot see the files. A silent
    worker is given up after five minutes. The workers' warnings reach your logger `ogive`.

    `dask_gateway.Gateway().cluster_options()` lists the options of your Gateway. A run file with `cluster: gateway`
    gets the default size of worker. A cluster survives the loss of the user's pod, so operators should set
    `c.ClusterConfig.idle_timeout`. The dashboard shows up to 1000 remaining blocks as tasks without a worker.

    Keep cubes lazy and priors small, because arrays in memory are sent with every task. Scripts need no
    `if __name__ == "__main__"`.
    """
    min_workers, max_workers = _read_workers(workers)
    timeout = 2 * current_options().patience if timeout is None else timeout
    with explain_interrupt(), show_steps("starting the cluster") if is_notebook() else nullcontext():
        client = _open_client(where, min_workers, max_workers, threads, timeout, options)
        try:
            _wait_until_ready(client, where, min_workers or 1, timeout)
        except BaseException:
            client.close()
            raise
    # `write` would take rechunking between workers ("p2p") for another computation than rechunking by tasks.
    dask.config.set({"array.rechunk.method": "tasks"})
    close_when_lost(client)
    show_dashboard(client)
    return client


def _read_workers(workers: Any) -> tuple[int | None, int | None]:
    """Return the least number of workers, and the most of an adaptive cluster."""
    least, most = workers if isinstance(workers, tuple | list) and len(workers) == 2 else (workers, None)
    given = [number for number in (least, most) if number is not None]
    if not all(isinstance(number, Integral) for number in given):
        fix = advise("write {workers=2}", "for a cluster that grows and shrinks {workers=(2, 40)}")
        raise ParameterError("workers", rule="must be a whole number, or two", value=repr(workers), fix=fix)
    if given != sorted(given) or any(number < 1 for number in given):
        raise ParameterError("workers", rule="must be at least 1, the most not below the least", value=workers)
    return least, most


def _open_client(
    where: Any, min_workers: int | None, max_workers: int | None, threads: int, timeout: float, options: dict[str, Any]
) -> Any:
    if where == "local":
        return start_local(min_workers, max_workers, threads, options)
    if where in BATCH_SYSTEMS:
        return start_jobs(where, min_workers or 2, max_workers, options)
    if where == "gateway":
        from . import _gateway

        with _announce_wait("the Gateway to start a scheduler", timeout):
            return _gateway.connect(min_workers, max_workers, timeout, options)
    address = _find_address(where, timeout)
    with _announce_wait(f"the scheduler {address}", timeout):
        return _connect_to_scheduler(address, timeout, where if _is_cluster(where) else None)


def _wait_until_ready(client: Any, where: Any, n_workers: int, timeout: float) -> None:
    """Wait for the workers, and check them."""
    if where == "gateway":  # the scheduler has the workers' image, and they may take minutes to start
        check_versions(client)
    with _announce_wait(format_count(n_workers, "worker"), timeout):
        # A cluster that adapts from zero starts a worker only while a task waits for one.
        demand = client.submit(python_version, pure=False) if _is_cluster(where) else None
        try:
            client.wait_for_workers(1, timeout=timeout)
        except TimeoutError:
            fix = ("call its scale or adapt; or " if _is_cluster(where) else "") + PATIENCE_FIX
            raise ClusterError("cluster", rule=f"must have 1 worker within {timeout:.0f} s", fix=fix) from None
        with suppress(TimeoutError):
            client.wait_for_workers(n_workers, timeout=min(timeout, _LATE_WORKERS_S))
        del demand
    workers = workers_of(client, current_options().timeout)
    found = differences(client, (SCHEDULER, *workers), timeout=current_options().timeout)
    # The job of a silent worker may just have ended. If not, its trial will tell.
    silent = silent_of(found) - {SCHEDULER}
    if found.keys() - silent:
        raise mismatch(found)
    if len(workers) < n_workers:
        log.warning("going on with %d of %d workers; the others may join later", len(workers), n_workers)
    if where != "local":
        _warn_of_other_disks(client, workers.keys() - silent)


def _warn_of_other_disks(client: Any, workers: set[str]) -> None:
    """Say what xarray will read if the workers do not see this folder. They may have another of the same name."""
    folder = Path.cwd()
    own = folder.stat()
    for found in run_on_nodes(client, (os.stat, str(folder)), workers, current_options().timeout).values():
        # Some shared disks number their files differently on each machine, and others show changes late.
        is_other = isinstance(found, os.stat_result) and found.st_ino != own.st_ino and found.st_mtime != own.st_mtime
        if is_other or isinstance(found, FileNotFoundError | PermissionError):
            log.warning(
                "workers do not see %s: while this client is open, xr.open_zarr reads its stores as NaN", folder
            )
            return


@contextmanager
def _announce_wait(what: str, timeout_s: float) -> Iterator[None]:
    """Log at intervals, for as long as this context lasts, what it waits for."""
    start_time, has_ended = time.monotonic(), Event()

    def announce() -> None:
        while not has_ended.wait(_NOTICE_INTERVAL_S):
            text = "waiting for %s: %.0f s of at most %.0f s. New machines take minutes, and a queue may take hours"
            log.warning(text, what, time.monotonic() - start_time, timeout_s, extra={IS_WAITING: True})

    thread = Thread(target=announce, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def _is_cluster(where: Any) -> bool:
    return isinstance(getattr(where, "scheduler_address", None), str)


def _find_address(where: Any, timeout: float) -> str:
    """Return the address of a scheduler, given as such, by its cluster or by its file."""
    if _is_cluster(where):
        return str(where.scheduler_address)
    if isinstance(where, str) and "://" in where:
        return where
    if isinstance(where, str | Path) and ((file := Path(where).expanduser()).suffix == ".json" or file.is_file()):
        with _announce_wait(f"the scheduler file {file}", timeout):
            return _read_scheduler_file(file, timeout)
    raise ParameterError(
        "cluster",
        rule="must be 'local', 'gateway' or a batch system, or a scheduler's cluster, file or address",
        value=repr(where),
        fix="write it as in slurm, scheduler.json or tcp://host:8786; a client needs no connect",
    )


def _read_scheduler_file(file: Path, timeout: float) -> str:
    """Wait for a scheduler to write its file, and return its address. Dask's client would wait for ever."""
    deadline = time.monotonic() + timeout
    while True:
        with suppress(OSError, ValueError, LookupError, TypeError):
            return str(json.loads(file.read_text(encoding="utf-8"))["address"])
        if time.monotonic() > deadline:
            raise ClusterError(
                f"scheduler file {file}",
                rule=f"must hold a scheduler's address within {timeout:.0f} s",
                value="other content" if file.exists() else "no file",
                fix="give the same path to `dask scheduler --scheduler-file`, in a folder that this machine sees",
            )
        time.sleep(_FILE_POLL_S)


def _connect_to_scheduler(address: str, timeout: float, cluster: Any = None) -> Any:
    from distributed import Client
    from distributed.comm.registry import get_backend

    try:
        if cluster is not None:  # it also has the certificates and the link of the dashboard
            return Client(cluster, timeout=timeout)  # type: ignore[no-untyped-call]
        # Check the protocol first: a client that fails on it remains the default client, and the next computation waits
        # for it for ever.
        get_backend(address.split("://")[0])
        return Client(address, timeout=timeout)  # type: ignore[no-untyped-call]
    except (OSError, ValueError, RuntimeError) as error:  # also an unknown protocol, and a closed cluster
        raise ClusterError(
            f"scheduler {address}",
            rule=f"must answer within {timeout:.0f} s",
            value=f"{type(error).__name__}: {error}",
            fix="start the scheduler, or check its address",
        ) from error
