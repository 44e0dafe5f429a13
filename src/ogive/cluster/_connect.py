"""`connect`, and the checks of a cluster's versions and memory."""

from collections import defaultdict
from collections.abc import Collection
from functools import wraps
from importlib.metadata import PackageNotFoundError, version
from multiprocessing import spawn
from platform import python_version
from typing import Any, Protocol

import dask

from ..errors import ClusterError, ParameterError

PACKAGES = ("ogive", "numpy", "dask", "distributed", "xarray", "zarr", "numba")
"""Packages whose versions must agree between client, scheduler and workers; Python's must up to the minor version."""
_IMPORTS = 0.3
"""Memory of a worker before its first block [GB], at the least."""
SCHEDULER = "scheduler"
"""The scheduler's name beside the addresses of workers."""


def connect(
    where: str = "local",
    *,
    workers: int | tuple[int, int] | None = None,
    threads: int = 1,
    timeout: float = 300.0,
    **options: Any,
) -> Any:
    """A Dask client, its scheduler and workers checked.

    Parameters
    ----------
    where : str
        `"local"`, a scheduler address (`"tcp://..."`), or `"gateway"` (needs the extra `ogive[gateway]`).
    workers : int or (int, int), optional
        Number of workers to start (local: one per core; Gateway: 2) and to wait for; the least, at least 1, and the
        most of a cluster that grows and shrinks with its work. A scheduler or a running Gateway cluster keeps the
        workers that it has; then it is the number to wait for.
    threads : int
        Threads per local worker. One by default: matching keeps a core busy.
    timeout : float
        Longest wait for scheduler and workers [s].
    **options
        Local: passed to LocalCluster. Gateway: `address`, `proxy_address`, `public_address` and `auth`, by default from
        `DASK_GATEWAY__*`; `name` of a running cluster to use, which then outlives the client; all others are options
        of a new cluster as that Gateway offers them, often `worker_cores` and `worker_memory`.

    Returns
    -------
    distributed.Client
        Closing it stops the workers that it started, and no others; so does the end of the program. Its
        `dashboard_link` leads through the Gateway, where there is one.

    Raises
    ------
    ClusterError
        The scheduler or the Gateway does not answer, refuses us or our options, or allows fewer workers; a cluster or a
        worker did not start in time; or a package is missing or has another version.
    """
    least, most = workers if isinstance(workers, tuple) else (workers, None)
    if (least is not None and least < 1) or (most is not None and least is not None and most < least):
        raise ParameterError("workers", rule="must be at least 1, the most not below the least", value=workers)
    if where == "local":
        client = _local(least, most, threads, options)
    elif where == "gateway":
        from . import _gateway

        client = _gateway.connect(least, most, timeout, options)
    elif "://" in where:
        client = _scheduler(where, timeout)
    else:
        raise ParameterError("cluster", rule="must be 'local', 'gateway' or a scheduler address", value=repr(where))
    try:
        client.wait_for_workers(least or 1, timeout=timeout)
        check_versions(client)
        # What workers exchange among themselves ("p2p") is another computation to `write` than the same without them.
        dask.config.set({"array.rechunk.method": "tasks"})
    except TimeoutError:
        client.close()
        raise ClusterError(
            "cluster",
            rule=f"must have {least or 1} workers within {timeout:.0f} s",
            fix="look at the scheduler's log",
        ) from None
    except BaseException:
        client.close()
        raise
    return client


def _spare_the_script() -> None:
    """Keep the worker processes of Dask from running the user's script again, as each new process of Python does.

    A script that starts a cluster without `if __name__ == "__main__"` would start one in each, and fail. Workers
    need nothing from it: functions of a script travel whole, to them as to those of other machines. Told by name, so
    other processes are as always; a worker may be started anew at any time, so this stays.
    """
    prepare = spawn.get_preparation_data
    if hasattr(prepare, "__wrapped__"):
        return

    @wraps(prepare)
    def prepared(name: str) -> dict[str, Any]:
        preparation = prepare(name)
        if name.startswith("Dask Worker process"):
            return {key: value for key, value in preparation.items() if not key.startswith("init_main")}
        return preparation

    spawn.get_preparation_data = prepared


def _local(least: int | None, most: int | None, threads: int, options: dict[str, Any]) -> Any:
    from distributed import Client

    # Started by the client itself, so that closing the client stops the workers too; a free port for the dashboard.
    options = {"dashboard_address": "127.0.0.1:0", **options}
    if not options.get("processes", True):
        # Each would take the memory of the whole process for its own, and pause for ever.
        options.setdefault("memory_limit", None)
    _spare_the_script()
    # The scheduler keeps its last thousand messages to every worker, and the graphs of the blocks with them.
    with dask.config.set({"distributed.admin.low-level-log-length": 10}):
        client: Any = Client(n_workers=least, threads_per_worker=threads, **options)  # type: ignore[no-untyped-call]
    if most is not None:
        client.cluster.adapt(minimum=least, maximum=most)
    return client


def _scheduler(address: str, timeout: float) -> Any:
    from distributed import Client
    from distributed.comm.registry import get_backend

    try:
        # Asked first: a client that fails over its protocol stays behind as the default one, and whatever is computed
        # next waits for it for ever.
        get_backend(address.split("://")[0])
        return Client(address, timeout=timeout)  # type: ignore[no-untyped-call]
    except (OSError, ValueError) as error:  # ValueError: a protocol that nobody speaks
        raise ClusterError(
            f"scheduler {address}",
            rule=f"must answer within {timeout:.0f} s",
            value=f"{type(error).__name__}: {error}",
            fix="start the scheduler, or check its address",
        ) from error


def check_versions(client: Any, *, timeout: float = 60.0) -> None:
    """Refuse to start unless the scheduler and every worker have our packages in our versions.

    Parameters
    ----------
    client : distributed.Client
    timeout : float
        Longest wait for one answer [s].

    Raises
    ------
    ClusterError
        Names every package that differs, the version found, ours, and where.
    """
    if unlike := differences(client, (SCHEDULER, *workers_of(client, timeout)), timeout=timeout):
        raise mismatch(unlike)


def mismatch(found: dict[str, list[str]]) -> ClusterError:
    """The error that says what `differences` found."""
    return ClusterError(
        "cluster",
        rule="must have the versions of the client",
        value=described(found),
        fix="use one environment or image for client, scheduler and workers",
    )


def workers_of(client: Any, timeout: float) -> dict[str, dict[str, Any]]:
    """The workers that a scheduler knows now, by address: `nthreads`, `resources` and more.

    Raises
    ------
    OSError
        No answer, or none in time.
    """
    workers: dict[str, dict[str, Any]] = client.sync(client.scheduler.identity, callback_timeout=timeout)["workers"]
    return workers


class Cost(Protocol):
    """What must be known of a job: memory that one of its blocks takes [GB]."""

    @property
    def block_gigabytes(self) -> float: ...


def assert_room(client: Any, cost: "Cost", *, timeout: float = 60.0) -> None:
    """Refuse a job whose blocks are larger than the memory of the workers, before the first of them dies of it.

    Parameters
    ----------
    client : distributed.Client or None
        None, threads of this process, are not asked.
    cost : Explanation, or whatever tells `block_gigabytes`
        What `explain` says of the job.
    timeout : float
        Longest wait for the scheduler [s].

    Raises
    ------
    ClusterError
        A worker has less memory than its imports and one block take; names both.
    """
    least = None if client is None else least_memory(client, timeout=timeout)
    if least is None or least >= _IMPORTS + cost.block_gigabytes:
        return
    raise ClusterError(
        "cluster",
        rule=f"must have workers with room for a block, {_IMPORTS + cost.block_gigabytes:.2f} GB",
        value=f"{least:.2f} GB",
        fix="start workers with more memory, or make smaller blocks: track(tile=...)",
    )


def least_memory(client: Any, *, timeout: float = 60.0) -> float | None:
    """Memory of the smallest worker [GB]; None while there are none, or none that has a limit.

    Parameters
    ----------
    client : distributed.Client
    timeout : float
        Longest wait for the scheduler [s].
    """
    limits = [worker["memory_limit"] for worker in workers_of(client, timeout).values()]
    return min((limit / 1e9 for limit in limits if limit), default=None)


def differences(client: Any, places: Collection[str], *, timeout: float) -> dict[str, list[str]]:
    """What is not as it is here, for each of some places that has such a thing.

    Parameters
    ----------
    client : distributed.Client
    places : collection of str
        Addresses of workers, and `SCHEDULER`.
    timeout : float
        Longest wait for one answer [s].
    """
    unlike: dict[str, list[str]] = defaultdict(list)
    for name in ("python", *PACKAGES):
        # Both are in the standard library and travel by name, so this question is safe on any worker.
        question = (python_version,) if name == "python" else (version, name)
        ours = _essential(name, question[0](*question[1:]))
        for place, answer in _answers(client, question, set(places) - silent_of(unlike), timeout).items():
            if isinstance(answer, TimeoutError):
                unlike[place].append(f"no answer within {timeout:g} s")
            elif isinstance(answer, PackageNotFoundError):
                unlike[place].append(f"no {name} (here {ours})")
            elif isinstance(answer, Exception):
                unlike[place].append(f"{name}: {answer!r}")
            elif _essential(name, answer) != ours:
                unlike[place].append(f"{name} {answer} (here {ours})")
    return dict(unlike)


def silent_of(unlike: dict[str, list[str]]) -> set[str]:
    """Places that have not answered in time, of what `differences` found."""
    return {place for place, texts in unlike.items() if texts[-1].startswith("no answer")}


def described(found: dict[str, list[str]]) -> str:
    """What `differences` found, as words; places that differ alike are named together.

    Examples
    --------
    >>> described({"tcp://a:1": ["zarr 3.0 (here 3.1)"], "tcp://b:1": ["zarr 3.0 (here 3.1)", "no numba (here 0.68)"]})
    'zarr 3.0 (here 3.1) on tcp://a:1, tcp://b:1; no numba (here 0.68) on tcp://b:1'
    """
    by_text: dict[str, list[str]] = defaultdict(list)
    for place, texts in sorted(found.items()):
        for text in texts:
            by_text[text].append(place)
    return "; ".join(f"{text} on {some_of(places)}" for text, places in by_text.items())


def some_of(names: list[str]) -> str:
    """The first three names, and how many more there are."""
    return ", ".join(names[:3]) + f" and {len(names) - 3} more" * (len(names) > 3)


def _answers(client: Any, question: tuple[Any, ...], places: set[str], timeout: float) -> dict[str, Any]:
    """The answer of each place, or the exception that came instead."""
    answers: dict[str, Any] = {}
    if SCHEDULER in places:
        try:
            answers[SCHEDULER] = client.run_on_scheduler(*question, callback_timeout=timeout)
        except (PackageNotFoundError, TimeoutError) as error:
            answers[SCHEDULER] = error
    workers = sorted(places - {SCHEDULER})
    if not workers:
        return answers
    try:
        answers.update(client.run(*question, workers=workers, on_error="return", callback_timeout=timeout))
        return answers
    except TimeoutError as error:
        if len(workers) == 1:
            return answers | {workers[0]: error}
    # One that is silent keeps back the answers of all.
    for worker in workers:
        answers |= _answers(client, question, {worker}, timeout)
    return answers


def _essential(name: str, found: str) -> str:
    """What must agree: of Python's version the first two numbers, because byte code changes with them."""
    return ".".join(found.split(".")[:2]) if name == "python" else found
