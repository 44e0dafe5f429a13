"""Where tasks run: threads of this process, or the workers of a cluster.

Tasks are handed out as others finish, a few more than can run at once, so that a large job never sits in memory or in a
scheduler as a whole.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import Any

from dask.system import CPU_COUNT

from ._affinity import Rows, Task
from ._dispatch import Dispatch


def execute(
    function: Callable[..., Any],
    tasks: Iterable[Task] | Rows,
    *,
    client: Any = None,
    workers: int | None = None,
    resources: dict[str, float] | None = None,
    files: Callable[[], list[str]] = list,
) -> Generator[tuple[str, Any]]:
    """Run a function on every task, in any order.

    Parameters
    ----------
    function : callable
        Must not raise; what it returns is passed on.
    tasks : iterable of (name, arguments)
        `Rows` of them are each given to one worker, as far as there are workers.
    client : distributed.Client, optional
        Default: threads of this process.
    workers : int, optional
        Threads without a client; default the number of cores.
    resources : dict of str to float, optional
        What a task takes of its worker on a cluster, such as `{"GPU": 1}`; only workers that have it get tasks.
    files : callable
        Files of this process that workers have to see as well; asked for when the first task is, and not for threads.

    Yields
    ------
    name, result
        The result is an exception where the task killed its workers.

    Raises
    ------
    ClusterError
        The scheduler is gone, no worker sees the files, or none that can be used was there for `options.patience`
        seconds.
    """
    if client is None:
        yield from _in_threads(function, tasks, workers)
    else:
        yield from Dispatch(function, client, resources or {}, files()).outcomes(tasks)


def _in_threads(function: Callable[..., Any], tasks: Iterable[Task], workers: int | None) -> Iterator[tuple[str, Any]]:
    threads = workers or CPU_COUNT
    pool = ThreadPoolExecutor(threads)
    pending: dict[Future[Any], str] = {}
    try:
        for name, arguments in tasks:
            pending[pool.submit(function, *arguments)] = name
            if len(pending) > threads:
                yield from _finished(pending)
        while pending:
            yield from _finished(pending)
    finally:
        pool.shutdown(cancel_futures=True)


def _finished(pending: dict[Future[Any], str]) -> list[tuple[str, Any]]:
    done, _ = wait(pending, return_when=FIRST_COMPLETED)
    return [(pending.pop(future), future.result()) for future in done]
