"""A cluster of processes on this machine."""

import signal
from difflib import get_close_matches
from functools import wraps
from inspect import signature
from multiprocessing import spawn
from typing import Any

from ..core._runtime.cores import count_cores
from ..core._runtime.memory import read_memory_limit
from ..errors import ParameterError
from ._dashboard import link_through_hub


class _IgnoreInterrupts:
    """Makes the process that unpickles it ignore Ctrl-C."""

    def __reduce__(self) -> tuple[Any, ...]:
        return signal.signal, (signal.SIGINT, signal.SIG_IGN)


def _prepare_worker_processes() -> None:
    """Change two things in how Python starts the worker processes of Dask, which are recognised by their name.

    They do not run the user's script again. A script without `if __name__ == "__main__"` would start another cluster
    in each worker, and fail; its functions are pickled by value anyway. And they ignore Ctrl-C, which a terminal or a
    notebook sends to all processes of a program; they end with the program. The patch stays, because a worker may
    restart at any time.
    """
    original = spawn.get_preparation_data
    if hasattr(original, "__wrapped__"):
        return

    @wraps(original)
    def get_preparation_data(name: str) -> dict[str, Any]:
        preparation = original(name)
        if not name.startswith("Dask Worker process"):
            return preparation
        kept = {key: value for key, value in preparation.items() if not key.startswith("init_main")}
        return kept | {"ignore_interrupts": _IgnoreInterrupts()}

    spawn.get_preparation_data = get_preparation_data


def start_local(min_workers: int | None, max_workers: int | None, threads: int, options: dict[str, Any]) -> Any:
    """Return the client of a new cluster, which shares out the cores and the memory of this machine or job."""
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
    _prepare_worker_processes()
    client: Any = Client(n_workers=n_workers, threads_per_worker=threads, **options)  # type: ignore[no-untyped-call]
    if max_workers is not None:
        client.cluster.adapt(minimum=min_workers, maximum=max_workers)
    return client


def _check_local_options(options: dict[str, Any]) -> None:
    """Refuse an unknown option. Dask would hand it down to each worker, which then fails to start."""
    from distributed import Client, LocalCluster, Nanny, Worker

    takers: tuple[Any, ...] = (Client, LocalCluster, Nanny, Worker)
    known = ["workers", "threads", *(name for taker in takers for name in signature(taker).parameters)]
    for name in options:
        if name not in known:
            similar = get_close_matches(name, known, 1)
            fix = f"write {similar[0]}" if similar else "see the options of distributed.LocalCluster"
            raise ParameterError(name, rule="is no option of a local cluster", fix=fix)
