"""Run tasks in threads of this process, or on the workers of a cluster.

Tasks are submitted as others finish, a few more than can run at once, so that neither memory nor a scheduler ever holds
all tasks of a large job.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from operator import length_hint
from typing import Any

from ..core._runtime.cores import count_cores
from ..core._runtime.interrupts import interruptible_pool
from ._affinity import Rows, Task
from ._dispatch import Dispatch
from ._fitness import Fitness
from ._steering import steer


def execute(
    function: Callable[..., Any],
    tasks: Iterable[Task] | Rows,
    *,
    client: Any = None,
    workers: int | None = None,
    resources: dict[str, float] | None = None,
    files: Callable[[], list[str]] = list,
    n_tasks: int | None = None,
    fitness: Fitness | None = None,
    find_error: Callable[[Any], str] | None = None,
) -> Generator[tuple[str, Any]]:
    """Run a function on every task, in any order.

    Parameters
    ----------
    function : callable
        Must not raise; what it returns is passed on.
    tasks : iterable of (name, arguments)
        With `Rows`, each row goes to one worker.
    client : distributed.Client, optional
        Default: threads of this process.
    workers : int, optional
        Threads without a client; default the number of cores.
    resources : dict of str to float, optional
        Dask resources that a task needs on a cluster, such as `{"GPU": 1}`; only workers that have it get tasks.
    files : callable
        Returns the local files that workers must see too. It is called before the first task, and only on a cluster.
    n_tasks : int, optional
        The number of tasks, where they come from a generator; an adaptive cluster grows by those that remain.
    fitness : Fitness, optional
        On a cluster, only workers that pass its trial get tasks.
    find_error : callable, optional
        Returns the error that a result reports, or "". On a cluster, such a task, and one that returns an exception, is
        tried on other workers, and only its last result is yielded.

    Yields
    ------
    name, result
        The result is an exception where the task killed its workers.

    Raises
    ------
    ClusterError
        The scheduler is gone, no worker sees the files, or there was no usable worker for twice `options.patience`
        seconds.
    """
    if client is None:
        yield from _run_in_threads(function, tasks, workers)
    else:
        with steer(client) as group:
            dispatch = Dispatch(function, client, group, resources or {}, files(), fitness or Fitness(), find_error)
            yield from dispatch.run(tasks, n_tasks or length_hint(tasks))


def assert_fit(fitness: Fitness, client: Any, resources: dict[str, float] | None) -> None:
    """Wait until one worker has passed a trial, or run it here if there is no client. Raise its error if all fail."""
    if client is None:
        for check in fitness.checks:
            if (error := check()) is not None:
                raise error
    elif fitness.checks:
        list(execute(abs, [("first", (0,))], client=client, resources=resources, fitness=fitness))


def _run_in_threads(
    function: Callable[..., Any], tasks: Iterable[Task], workers: int | None
) -> Iterator[tuple[str, Any]]:
    threads = workers or count_cores()
    pending: dict[Future[Any], str] = {}
    with interruptible_pool(threads) as pool:
        for name, arguments in tasks:
            pending[pool.submit(function, *arguments)] = name
            if len(pending) > threads:
                yield from _wait_for_results(pending)
        while pending:
            yield from _wait_for_results(pending)


def _wait_for_results(pending: dict[Future[Any], str]) -> list[tuple[str, Any]]:
    done, _ = wait(pending, return_when=FIRST_COMPLETED)
    return [(pending.pop(future), future.result()) for future in done]
