"""The memory of the steps after the matching, and the number of threads that it allows.

These steps work on blocks of a few pairs, or on columns of a few cells. Neither grows with the record.
"""

from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import Any

import dask.config
import xarray as xr
from dask.system import CPU_COUNT

from ...core._runtime.cores import count_cores, limit_dask
from ...core._runtime.memory import read_memory_limit
from ...store.explain import BASE, THREADS_SHARE, Explanation, explain
from ..config import RunConfig

_VECTOR_BYTES = 200
"""The memory of a vector while it is cleaned, fitted or summed up, with all its variables and their copies."""
_MAX_THREAD_BYTES = 4 * 10**8
"""The memory of the largest block of pairs. The largest column has twice its vectors, but makes fewer copies."""


def explain_run(
    config: RunConfig, matches: xr.Dataset, client: Any = None, *, n_stored: int = 0, calibrate: bool = False
) -> Explanation:
    """Return the cost of matching these pairs, with the memory of whichever step of the run needs the most.

    The later steps of an update also have the `n_stored` earlier pairs.
    """
    cost = explain(matches, client, workers=config.workers, calibrate=calibrate)
    n_pairs, height, width = matches["vx"].shape
    later_gigabytes = min((n_stored + n_pairs) * height * width * _VECTOR_BYTES, _MAX_THREAD_BYTES) / 1e9
    return replace(cost, block_gigabytes=max(cost.block_gigabytes, later_gigabytes))


def count_threads(config: RunConfig) -> int:
    """Return the threads for these steps: those of the run file, or else as many as cores and memory allow."""
    if config.workers is not None:
        return config.workers
    room = THREADS_SHARE * read_memory_limit() - BASE * 1e9
    return max(min(int(room // _MAX_THREAD_BYTES), count_cores()), 1)


def limit_threads(config: RunConfig) -> AbstractContextManager[Any]:
    """Return a context in which Dask, maps and series use no more threads of this machine than `count_threads`."""
    threads = min(count_threads(config), count_cores())  # `workers` may count those of a cluster
    if config.workers is None and threads >= (dask.config.get("num_workers", None) or CPU_COUNT):
        return nullcontext()
    return limit_dask(threads)
