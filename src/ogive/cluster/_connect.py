"""`connect`, and the checks of a cluster's versions and memory."""

import json
import logging
import time
from collections import defaultdict
from collections.abc import Collection, Iterator
from contextlib import contextmanager, nullcontext, suppress
from difflib import get_close_matches
from functools import wraps
from importlib.metadata import PackageNotFoundError, version
from inspect import signature
from multiprocessing import spawn
from numbers import Integral
from pathlib import Path
from platform import python_version
from threading import Event, Thread
from typing import Any, Protocol

import dask

from .._advice import advise
from ..core._runtime.cores import count_cores
from ..core._runtime.memory import read_memory_limit
from ..core._runtime.progress import is_notebook, show_steps
from ..core._runtime.retries import IS_WAITING
from ..core._runtime.words import format_count, format_size
from ..errors import ClusterError, ParameterError
from ._dashboard import link_through_hub, show_dashboard
from ._liveness import close_when_lost

log = logging.getLogger("ogive")

PACKAGES = ("ogive", "numpy", "dask", "distributed", "xarray", "zarr", "numba")
"""Packages whose versions must agree between client, scheduler and workers; Python's must up to the minor version."""
_IMPORTS_GB = 0.3
"""Minimum memory that a worker uses before its first block [GB]."""
SCHEDULER = "scheduler"
"""The name that stands for the scheduler among the addresses of workers."""
_FILE_POLL_S = 0.2
_NOTICE_INTERVAL_S = 30.0
"""Time between two lines that say that a cluster is still starting [s]. A notebook also shows a running clock."""


def connect(
    where: Any = "local",
    *,
    workers: int | tuple[int, int] | None = None,
    threads: int = 1,
    timeout: float = 600.0,
    **options: Any,
) -> Any:
    """Return a Dask client, after checking the versions of its scheduler and workers.

    Parameters
    ----------
    where : str, path or cluster
        `"local"`; `"gateway"` (needs the extra `ogive[gateway]`); a scheduler's address (`"tcp://..."`); a scheduler
        file (`"scheduler.json"`), which may be yet to appear; or a Dask cluster, such as one of dask-jobqueue.
    workers : int or (int, int), optional
        Number of workers to start (local: one per core; Gateway: 2) and to wait for; or the minimum, at least 1, and
        the maximum of an adaptive cluster. A scheduler or a cluster that runs already keeps the workers that it has;
        then it is the number to wait for.
    threads : int
        Threads per local worker. One by default: matching keeps a core busy.
    timeout : float
        Longest wait for the scheduler, and then for the workers [s]. Ten minutes by default: a hub that must start a
        machine takes about five. A line every 30 s says that the wait goes on.
    **options
        Local: passed to LocalCluster. Gateway: `address`, `proxy_address`, `public_address` and `auth`, by default from
        `DASK_GATEWAY__*`; `name` of a running cluster to use, which then outlives the client; all others are options
        of a new cluster as that Gateway offers them. Where it offers a choice of sizes, `worker_resource_allocation`,
        `worker_cores` and `worker_memory` [GiB] select the smallest that has as much.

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
    with show_steps("starting the cluster") if is_notebook() else nullcontext():
        client = _connect(where, min_workers, max_workers, threads, timeout, options)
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


def _connect(
    where: Any, min_workers: int | None, max_workers: int | None, threads: int, timeout: float, options: dict[str, Any]
) -> Any:
    if where == "local":
        client = _start_local(min_workers, max_workers, threads, options)
    elif where == "gateway":
        from . import _gateway

        with _announce_wait("the Gateway to start a scheduler", timeout):
            client = _gateway.connect(min_workers, max_workers, timeout, options)
    else:
        address = _find_address(where, timeout)
        with _announce_wait(f"the scheduler {address}", timeout):
            client = _connect_to_scheduler(address, timeout, where if _is_cluster(where) else None)
    try:
        if where == "gateway":  # the scheduler has the workers' image, and they may take minutes to start
            check_versions(client)
        with _announce_wait(format_count(min_workers or 1, "worker"), timeout):
            # A cluster that adapts from zero starts a worker only while a task waits for one.
            demand = client.submit(python_version, pure=False) if _is_cluster(where) else None
            client.wait_for_workers(min_workers or 1, timeout=timeout)
            del demand
        check_versions(client)
        # `write` would take rechunking between workers ("p2p") for another computation than rechunking by tasks.
        dask.config.set({"array.rechunk.method": "tasks"})
    except TimeoutError:
        client.close()
        raise ClusterError(
            "cluster",
            rule=f"must have {format_count(min_workers or 1, 'worker')} within {timeout:.0f} s",
            fix=("call its scale or adapt first, or " if _is_cluster(where) else "") + "look at the scheduler's log",
        ) from None
    except BaseException:
        client.close()
        raise
    return client


@contextmanager
def _announce_wait(what: str, timeout_s: float) -> Iterator[None]:
    """Log at intervals, for as long as this context lasts, what it waits for."""
    start_time, has_ended = time.monotonic(), Event()

    def announce() -> None:
        while not has_ended.wait(_NOTICE_INTERVAL_S):
            text = "waiting for %s: %.0f s of at most %.0f s. A cluster that needs new machines takes minutes to start"
            log.warning(text, what, time.monotonic() - start_time, timeout_s, extra={IS_WAITING: True})

    thread = Thread(target=announce, daemon=True)
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def _skip_main_script_in_workers() -> None:
    """Keep the worker processes of Dask from running the user's script again, as each new Python process does.

    A script that starts a cluster without `if __name__ == "__main__"` would start another in each worker, and fail.
    Workers do not need the script: its functions are pickled by value, as for remote workers. Workers are recognised by
    their process name, so other processes are unaffected. The patch stays, because a worker may restart at any time.
    """
    original = spawn.get_preparation_data
    if hasattr(original, "__wrapped__"):
        return

    @wraps(original)
    def get_preparation_data(name: str) -> dict[str, Any]:
        preparation = original(name)
        if name.startswith("Dask Worker process"):
            return {key: value for key, value in preparation.items() if not key.startswith("init_main")}
        return preparation

    spawn.get_preparation_data = get_preparation_data


def _start_local(min_workers: int | None, max_workers: int | None, threads: int, options: dict[str, Any]) -> Any:
    from distributed import Client, system

    _check_local_options(options)
    link_through_hub()
    # Started by the client itself, so that closing the client stops the workers too; a free port for the dashboard.
    options = {"dashboard_address": "127.0.0.1:0", **options}
    n_workers = min_workers or (max(count_cores() // threads, 1) if options.get("processes", True) else 1)
    if not options.get("processes", True):
        # Each worker would count the memory of the whole process as its own, and pause for ever.
        options.setdefault("memory_limit", None)
    elif read_memory_limit() < system.MEMORY_LIMIT:
        # Dask would share out more than the job has.
        options.setdefault("memory_limit", read_memory_limit() // (max_workers or n_workers))
    _skip_main_script_in_workers()
    client: Any = Client(n_workers=n_workers, threads_per_worker=threads, **options)  # type: ignore[no-untyped-call]
    if max_workers is not None:
        client.cluster.adapt(minimum=min_workers, maximum=max_workers)
    return client


def _check_local_options(options: dict[str, Any]) -> None:
    """Refuse an unknown option. Dask would hand it down to each worker, which then fails to start."""
    from distributed import Client, LocalCluster, Nanny, Worker

    takers: tuple[Any, ...] = (connect, Client, LocalCluster, Nanny, Worker)
    known = [name for taker in takers for name in signature(taker).parameters]
    for name in options:
        if name not in known:
            similar = get_close_matches(name, known, 1)
            fix = f"write {similar[0]}" if similar else "see the options of distributed.LocalCluster"
            raise ParameterError(name, rule="is no option of a local cluster", fix=fix)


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
        rule="must be 'local', 'gateway' or a scheduler's cluster, file or address",
        value=repr(where),
        fix="write it as in scheduler.json or tcp://host:8786; a client needs no connect",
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


def check_versions(client: Any, *, timeout: float = 60.0) -> None:
    """Refuse to start unless the scheduler and every worker have the client's package versions.

    Parameters
    ----------
    client : distributed.Client
    timeout : float
        Longest wait for one response [s].

    Raises
    ------
    ClusterError
        Names every package that differs, its version there and on the client, and the node. Also raised if a node
        does not answer.
    """
    if mismatches := differences(client, (SCHEDULER, *workers_of(client, timeout)), timeout=timeout):
        raise mismatch(mismatches)


def mismatch(found: dict[str, list[str]]) -> ClusterError:
    """Return the error that reports the result of `differences`."""
    if nodes := sorted(node for node, texts in found.items() if any(text.startswith("no ogive ") for text in texts)):
        return ClusterError(
            "cluster",
            rule="must have ogive installed on its scheduler and workers",
            value=f"no ogive on {some_of(nodes)}",
            fix="install it there. On a hub, start your server from an image that has ogive (docs/install.md): "
            "workers do not get what pip installs in a notebook",
        )
    if silent_of(found) == set(found):
        return ClusterError(
            "cluster",
            rule="must answer when asked for its versions",
            value=describe_differences(found),
            fix="try again. If the error returns, read the logs of these nodes",
        )
    return ClusterError(
        "cluster",
        rule="must have the versions of the client",
        value=describe_differences(found),
        fix="use one environment or image for client, scheduler and workers",
    )


def workers_of(client: Any, timeout: float) -> dict[str, dict[str, Any]]:
    """Return the scheduler's current workers by address, with `nthreads`, `resources` and more.

    Raises
    ------
    OSError
        The scheduler does not respond in time.
    """
    workers: dict[str, dict[str, Any]] = client.sync(client.scheduler.identity, callback_timeout=timeout)["workers"]
    return workers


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


def differences(client: Any, places: Collection[str], *, timeout: float) -> dict[str, list[str]]:
    """Compare the versions on nodes with the client's; return the differences of each node that has any.

    Parameters
    ----------
    client : distributed.Client
    places : collection of str
        Addresses of workers, and `SCHEDULER`.
    timeout : float
        Longest wait for one response [s].
    """
    mismatches: dict[str, list[str]] = defaultdict(list)
    for name in ("python", *PACKAGES):
        # Both are in the standard library and are pickled by name, so this call is safe on any worker.
        call = (python_version,) if name == "python" else (version, name)
        client_version = _significant_version(name, call[0](*call[1:]))
        for node, response in run_on_nodes(client, call, set(places) - silent_of(mismatches), timeout).items():
            if isinstance(response, TimeoutError):
                mismatches[node].append(f"no answer within {timeout:g} s")
            elif isinstance(response, OSError):  # the connection broke, as when a worker dies
                mismatches[node].append(f"no answer: {response!r}")
            elif isinstance(response, PackageNotFoundError):
                mismatches[node].append(f"no {name} (here {client_version})")
            elif isinstance(response, Exception):
                mismatches[node].append(f"{name}: {response!r}")
            elif _significant_version(name, response) != client_version:
                mismatches[node].append(f"{name} {response} (here {client_version})")
    return dict(mismatches)


def silent_of(unlike: dict[str, list[str]]) -> set[str]:
    """Return the nodes that did not respond, given the result of `differences`."""
    return {node for node, texts in unlike.items() if texts[-1].startswith("no answer")}


def describe_differences(found: dict[str, list[str]]) -> str:
    """Format the result of `differences`; nodes with the same difference are listed together.

    Examples
    --------
    >>> found = {"tcp://a:1": ["zarr 3.0 (here 3.1)"], "tcp://b:1": ["zarr 3.0 (here 3.1)", "no numba (here 0.68)"]}
    >>> describe_differences(found)
    'zarr 3.0 (here 3.1) on tcp://a:1, tcp://b:1; no numba (here 0.68) on tcp://b:1'
    """
    by_text: dict[str, list[str]] = defaultdict(list)
    for node, texts in sorted(found.items()):
        for text in texts:
            by_text[text].append(node)
    return "; ".join(f"{text} on {some_of(nodes)}" for text, nodes in by_text.items())


def some_of(names: list[str]) -> str:
    """List the first three names, and count the rest."""
    text = ", ".join(names[:3])
    if len(names) > 3:
        text += f" and {len(names) - 3} more"
    return text


def run_on_nodes(client: Any, call: tuple[Any, ...], nodes: set[str], timeout: float) -> dict[str, Any]:
    """Run a function with its arguments on each node; return each node's result or exception."""
    results: dict[str, Any] = {}
    if SCHEDULER in nodes:
        try:
            results[SCHEDULER] = client.run_on_scheduler(*call, callback_timeout=timeout)
        except (PackageNotFoundError, TimeoutError) as error:
            results[SCHEDULER] = error
    workers = sorted(nodes - {SCHEDULER})
    if not workers:
        return results
    try:
        results.update(client.run(*call, workers=workers, on_error="return", callback_timeout=timeout))
        return results
    except TimeoutError as error:
        if len(workers) == 1:
            return results | {workers[0]: error}
    # One unresponsive worker holds back the results of all, so query them one by one.
    for worker in workers:
        results |= run_on_nodes(client, call, {worker}, timeout)
    return results


def _significant_version(name: str, full_version: str) -> str:
    """Return the part of a version that must agree: for Python major and minor, with which byte code changes."""
    return ".".join(full_version.split(".")[:2]) if name == "python" else full_version
