"""Spread the independent cells or pairs of one block over threads that would otherwise be idle.

The threads are those of `write`, or those that `use_cores` opens for a computation in memory. Every other thread, such
as one of a Dask worker, computes its block alone. So no more threads ever work than were asked for.
"""

import os
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar, copy_context
from itertools import pairwise
from multiprocessing import parent_process
from threading import current_thread, main_thread
from typing import Any, TypeVar

import dask.config
import numpy as np
from dask.system import CPU_COUNT
from numpy.typing import NDArray

from .interrupts import Pool, get_own_pool, interruptible_pool, stop_if_abandoned

Result = TypeVar("Result")

_PARTS_PER_THREAD = 8
"""Threads then end within an eighth of their work of each other."""
_MIN_CELLS = 128
"""Cells with data in a part. With fewer, the Python around the compiled fits would take more than a tenth."""
PART_VECTORS = 2**17
"""Vectors in a part of a large block. That bounds its memory, and Ctrl-C waits only a second or two for it."""
_EMPTY_SHARE = 0.05
"""Work for a cell without data, over that for the cell with the most."""
MIN_PAIRS = 3
"""Pairs in a part. Each part reads and prepares its scenes anew, which takes about as long as one pair."""
_SERIAL_SCHEDULERS = ("sync", "synchronous", "single-threaded")
_JOB_CORES = ("SLURM_CPUS_PER_TASK", "SLURM_CPUS_ON_NODE", "NCPUS", "NSLOTS", "LSB_DJOB_NUMPROC")
"""The variables in which SLURM, PBS, Grid Engine and LSF state the cores of a job. OAR always binds its jobs."""
_CORES = "ogive.cores"
"""The key of Dask's settings under which `limit_dask` keeps the number of cores."""
_opened_pool: ContextVar[Pool | None] = ContextVar("ogive_opened_pool", default=None)


def count_cores() -> int:
    """Return the cores that this process is to use: Dask's `num_workers`, or else those of its machine, pod or job."""
    if chosen := dask.config.get(_CORES, None) or dask.config.get("num_workers", None):
        return int(chosen)
    # Dask counts the cores to which a process is bound, but some sites do not bind their jobs.
    granted = next(filter(None, map(os.environ.get, _JOB_CORES)), "")
    return min(int(granted) or CPU_COUNT, CPU_COUNT) if granted.isdecimal() else CPU_COUNT


def limit_dask(threads: int) -> AbstractContextManager[Any]:
    """Return a context that limits the threads of Dask and of `use_cores`. `write` still fits its own to its blocks."""
    return dask.config.set({"num_workers": threads, _CORES: count_cores()})


@contextmanager
def use_cores() -> Iterator[None]:
    """Let `map_cells` use as many threads as Dask would, if the main thread of a program calls this."""
    is_main = current_thread() is main_thread() and parent_process() is None
    is_serial = dask.config.get("scheduler", None) in _SERIAL_SCHEDULERS
    threads = dask.config.get("num_workers", None) or count_cores()
    if not is_main or is_serial or threads == 1:
        yield
        return
    with interruptible_pool(threads) as pool:
        token = _opened_pool.set(pool)
        try:
            yield
        finally:
            _opened_pool.reset(token)


def map_cells(function: Callable[[slice], Result], n_vectors: NDArray[Any]) -> list[Result]:
    """Call a function on consecutive parts of the cells, and return its results in their order.

    Parameters
    ----------
    function : callable
        Takes a slice of the cells. No cell may depend on another.
    n_vectors : (cells,) int
        The work of a cell is taken to grow with these.

    Examples
    --------
    >>> map_cells(lambda cells: cells, np.ones(1000))
    [slice(0, 1000, None)]
    """
    own_pool = get_own_pool()
    pool = own_pool or _opened_pool.get()
    threads = 1 if pool is None else pool.threads
    parts = cut_cells(n_vectors, threads)
    if pool is None or threads == 1 or len(parts) == 1:
        results = []
        for part in parts:
            stop_if_abandoned()
            results.append(function(part))
        return results
    if own_pool is not None:
        return _share_parts(function, parts, own_pool)
    futures = [pool.submit(copy_context().run, function, part) for part in parts]
    return [future.result() for future in futures]


def cut_cells(n_vectors: NDArray[Any], threads: int) -> list[slice]:
    """Cut cells with so many vectors into consecutive parts of equal work.

    Examples
    --------
    >>> [(part.start, part.stop) for part in cut_cells(np.repeat([0, 20, 0], [500, 300, 200]), threads=2)]
    [(0, 642), (642, 1000)]
    """
    n_parts = min(_PARTS_PER_THREAD * threads, int(np.count_nonzero(n_vectors)) // _MIN_CELLS)
    n_parts = max(n_parts if threads > 1 else 1, int(n_vectors.sum()) // PART_VECTORS)
    if n_parts < 2:
        return [slice(0, len(n_vectors))]
    work = np.cumsum(n_vectors + _EMPTY_SHARE * n_vectors.max())
    cuts = np.searchsorted(work, work[-1] * np.arange(1, n_parts) / n_parts, side="right")
    return [slice(start, stop) for start, stop in pairwise(sorted({0, *cuts.tolist(), len(work)}))]


def _share_parts(function: Callable[[slice], Result], parts: Sequence[slice], pool: Pool) -> list[Result]:
    """Offer parts to the other threads of this thread's pool, and compute those that none has begun, from the last."""
    futures = [_offer(pool, function, part) for part in parts]
    own: dict[int, Result] = {}
    try:
        for k in reversed(range(len(parts))):
            if futures[k].cancel():
                stop_if_abandoned()
                own[k] = function(parts[k])
    finally:
        for future in futures:
            future.cancel()
    return [own[k] if k in own else future.result() for k, future in enumerate(futures)]


def share_pairs(function: Callable[[Iterator[int]], None], pairs: range) -> None:
    """Have a function work through the positions of pairs, and hand half of the rest to each thread that falls idle.

    Unlike cells, pairs are not cut beforehand: neighbours share their scenes, so a cut only pays for an idle thread.

    Examples
    --------
    >>> share_pairs(lambda positions: print(*positions), range(4))
    0 1 2 3
    """
    pool = get_own_pool()
    handed: list[tuple[range, Future[None]]] = []

    def take_positions() -> Iterator[int]:
        rest = pairs
        while rest:
            yield rest[0]
            rest = rest[1:]
            if pool is not None and len(rest) >= 2 * MIN_PAIRS and pool.has_idle_thread():
                middle = (len(rest) + 1) // 2
                handed.append((rest[middle:], _offer(pool, share_pairs, function, rest[middle:])))
                rest = rest[:middle]

    try:
        function(take_positions())
        for part, future in reversed(handed):
            if future.cancel():
                share_pairs(function, part)
            else:
                future.result()
    finally:
        for _, future in handed:
            future.cancel()


def _offer(pool: Pool, function: Callable[..., Result], *arguments: Any) -> Future[Result]:
    """Queue a call in this thread's context."""
    try:
        return pool.submit(copy_context().run, function, *arguments)
    except RuntimeError:  # the pool was shut down
        stop_if_abandoned()
        raise
