"""The cost of a job, before anything runs."""

import logging
import math
import time
from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

import xarray as xr
from dask.highlevelgraph import HighLevelGraph
from dask.local import get_sync

from .._advice import advise
from ..cluster import assert_room
from ..cluster._liveness import assert_client
from ..cluster._room import least_memory
from ..core._inputs.arguments import accepts_text
from ..core._runtime.cores import count_cores
from ..core._runtime.memory import read_memory_limit
from ..core._runtime.words import format_count, format_size
from ..core.blocks import BlockCost, JobContext, find_jobs
from ..cube._window_reader import is_remote
from ..errors import ParameterError
from ..scenes._remote.payment import costs_money, describe_bill
from ._preflight.shared_files import find_scene_files
from ._tasks import without_p2p

if TYPE_CHECKING:
    from distributed import Client

log = logging.getLogger("ogive")

BASE = 0.6
"""Memory of a process before its first block [GB]: 0.3 for imports, the rest for loading or compiling numba code."""
MOST_KEPT = 1.5
"""Largest pixel cache of a process [GB]: enough for the scenes within 100 days of 4 x 4 blocks of 10 km."""
USUAL_WORKER = 2.0
"""Memory [GB] within which a process of one thread stays by limiting its pixel cache."""
MANY_SCENES = 100
"""A job of more scenes may exceed `USUAL_WORKER`, as smaller regions would fetch tens of gigabytes more."""
AHEAD = 0.44
"""Largest memory of the prefetching threads [GB]: rows of tiles, compressed and decoded, and GDAL's caches."""
HOLES = 0.3
"""Memory lost to fragmentation once the pixel cache replaces pixels, as a share of it: up to 0.23 after a full tile."""
TASK = 0.016
"""Memory of a block in addition to its arrays [GB]: its graph, the buffers of the codecs, and the 8 MB that Zarr's
thread may keep after writing the names of the images."""
UNUSED = 1.2
"""Ratio of the memory taken from the system to that in use: an allocator leaves gaps, and keeps freed memory."""
THREADS_SHARE = 0.8
"""Share of the memory that the default threads may fill. The rest is for the pixel cache and other programs."""
_COMPRESSION = 2
"""Decoded pixels are at least this many times as large as their files."""


@dataclass(frozen=True, kw_only=True, repr=False)
class Explanation:
    """The cost of a job.

    Parameters
    ----------
    blocks : int
    pairs : int
        0 for a job that does not work on pairs.
    read_gigabytes : float
        Decoded pixels, or velocities, that will be read, halos included; pixels of files count once for each region.
    write_gigabytes : float
        Size of the output before compression.
    block_gigabytes : float
        Upper bound of the memory of one block.
    threads : tuple of int
        Threads of each process.
    minutes : float or None
        Time for all blocks on these threads, estimated from one that was computed here; None: not calibrated.
    scenes : int or None
        Scenes that are read. None for a series, as are the next three fields.
    amplification : float or None
        Pixels read per pixel of output area.
    precision : tuple of float or None
        Assumed 1-sigma of one vector [meter/year], for the longest and the shortest pair.
    days : tuple of float or None
        Time spans of these two pairs.
    allowed_gigabytes : float or None
        Memory that a process may take: the limit of this machine, container or job, or the lowest of the workers.
        None: no limit.
    kept_gigabytes : float
        Pixels that a process caches between blocks, in memory that it has to spare.
    region : int
        Blocks along a side of a region, which one process computes from the first pair to the last; 0: blocks share no
        pixels.
    ahead_gigabytes : float
        Memory of the threads that prefetch scenes over the network.
    fastest : tuple of float or None
        Fastest measurable speed along an axis of the map [meter/year], where the search range ends, for the longest and
        the shortest pair. None: the kernel states no range.
    has_prior : bool
        `fastest` is then the largest difference from the prior.
    paid_gigabytes : float
        Estimated transfer from buckets whose reader pays.
    parts : int
        Threads of this process that can share the pairs of the blocks; 0 on a cluster, and for other jobs.
    """

    blocks: int
    pairs: int
    read_gigabytes: float
    write_gigabytes: float
    block_gigabytes: float
    threads: tuple[int, ...] = (1,)
    minutes: float | None = None
    scenes: int | None = None
    amplification: float | None = None
    precision: tuple[float, float] | None = None
    days: tuple[float, float] | None = None
    allowed_gigabytes: float | None = None
    kept_gigabytes: float = 0.0
    region: int = 0
    ahead_gigabytes: float = 0.0
    fastest: tuple[float, float] | None = None
    has_prior: bool = False
    paid_gigabytes: float = 0.0
    parts: int = 0

    @property
    def busy_threads(self) -> int:
        """Threads of a process that hold scenes at the same time."""
        return min(max(self.blocks, self.parts), max(self.threads))

    @property
    def worker_gigabytes(self) -> float:
        """Upper bound of the memory of a process: `BASE`, a block for each of its threads, and its pixel cache."""
        replaces_pixels = self.blocks > self.region**2
        fragmentation = HOLES if replaces_pixels else 0.0
        cache = (1 + fragmentation) * self.kept_gigabytes + self.ahead_gigabytes
        return BASE + self.busy_threads * self.block_gigabytes + cache

    def _memory_advice(self) -> str:
        """Return advice if a process needs more memory than is allowed."""
        if self.allowed_gigabytes is None or self.worker_gigabytes <= self.allowed_gigabytes:
            return ""
        threads = int((self.allowed_gigabytes - BASE) / self.block_gigabytes)
        if threads > 0:
            advice = f"use {format_count(threads, 'thread')}"
        elif self.pairs > 0:
            advice = "use smaller blocks, by tile and batch of track"
        else:
            advice = "use smaller blocks"
        return f"; TOO MUCH for the {format_size(self.allowed_gigabytes)} that are allowed: {advice}, or more memory"

    def __str__(self) -> str:
        return ", ".join(self._list_parts())

    def __repr__(self) -> str:
        return "\n".join(self._list_parts())

    def _list_parts(self) -> list[str]:
        """Put each figure of the cost into words."""
        reading = format_count(self.blocks, "block")
        if self.pairs:
            reading += f", {format_count(self.pairs, 'pair')}"
        if self.scenes is not None:
            reading += f" of {format_count(self.scenes, 'scene')}"
        reading += f": {format_size(self.read_gigabytes)} to read"
        if self.amplification is not None:
            reading += f" ({self.amplification:.1f} times the area)"
        memory = f"{format_size(self.block_gigabytes)} for each block"
        if self.kept_gigabytes:
            memory += f", {format_size(self.kept_gigabytes)} of image cache"
        parts = [
            reading,
            f"{format_size(self.write_gigabytes)} to write before compression",
            f"{format_size(self.worker_gigabytes)} per worker ({memory}{self._memory_advice()})",
        ]
        if self.minutes is not None:
            parts.append(f"{duration(self.minutes)} on {format_count(sum(self.threads), 'thread')}")
        if self.precision is not None and self.days is not None:
            parts.append(f"assumed precision of one vector {_format_speeds(self.precision, self.days, decimals=1)}")
        if self.fastest is not None and self.days is not None:
            fastest = f"fastest measurable speed {_format_speeds(self.fastest, self.days, decimals=0)}"
            if self.has_prior:
                fastest += " more or less than the prior"
            parts.append(fastest)
        if self.paid_gigabytes:
            parts.append(describe_bill(self.paid_gigabytes))
        return parts


def _format_speeds(speeds: tuple[float, float], days: tuple[float, float], *, decimals: int) -> str:
    """Put the speeds of the longest and the shortest pair into words; if both read alike, only once.

    Examples
    --------
    >>> _format_speeds((5.0, 50.0), (100.0, 10.0), decimals=0)
    '5 m/yr over 100 days to 50 m/yr over 10 days'
    """
    ends = []
    for speed, span in zip(speeds, days, strict=True):
        baseline = format_count(f"{span:.0f}", "day")
        ends.append(f"{speed:.{decimals}f} m/yr over {baseline}")
    return " to ".join(dict.fromkeys(ends))


@accepts_text
def explain(ds: xr.Dataset, client: Any = None, *, workers: int | None = None, calibrate: bool = False) -> Explanation:
    """Count the blocks, bytes, memory and, on request, minutes of a lazy result.

    For a velocity it also states the assumed precision of a vector and the fastest speed that can be measured.

    Parameters
    ----------
    ds : xr.Dataset
        From `track`, `invert` or any other `BlockJob`, or anything made from them.
    client : distributed.Client, optional
        The cluster that is to compute it, as in `write`; while it has no workers, one thread is assumed.
    workers : int, optional
        Number of threads, if there is no client. Default: one for each core, or fewer if their blocks would fill the
        memory.
    calibrate : bool
        Estimate `minutes` by computing one block in the middle of the area, in one thread of this process. Otherwise
        nothing is read.

    Raises
    ------
    ParameterError
        No lazy variable of the dataset comes from a `BlockJob`.

    Notes
    -----
    Bytes count decoded float32 images and uint8 masks; compressed files are two to four times smaller. Minutes hold for
    workers as fast as this machine and as near to the scenes, and exclude compiling.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> from ogive.invert import invert
    >>> velocity, _ = velocity_cube("100")
    >>> cost = explain(invert(velocity.chunk(y=6), every="30D"), workers=2)
    >>> cost.blocks, cost.pairs == velocity.sizes["mid_date"], cost.minutes
    (2, True, None)
    """
    contexts = find_jobs(ds)
    if not contexts:
        raise ParameterError(
            "ds",
            rule="must be the lazy result of track, invert or another BlockJob",
            fix="explain(track(cube, pairs)), before write",
        )
    assert_client(client)
    _check_threads(workers)
    costs = {context: context.job.cost(context) for context in contexts}
    upstream = {context: _find_upstream(context, contexts) for context in contexts}
    total = replace(_combine(ds, costs, upstream), allowed_gigabytes=_memory_limit(client))
    if client is None:
        total = replace(total, threads=(workers or _fit_threads(total),))
    else:
        worker_threads = tuple(client.nthreads().values())
        total = replace(total, threads=worker_threads or (1,), parts=0)
    if not any(upstream.values()):  # otherwise the blocks that are written are not those that read
        total = _with_regions(total, costs)
    is_paid = [costs_money(asset.href, scene.sign) for _, scene, asset in find_scene_files(ds).values()]
    if is_paid:
        total = replace(total, paid_gigabytes=total.read_gigabytes / _COMPRESSION * sum(is_paid) / len(is_paid))
    if not calibrate:
        return total
    for context in contexts:
        context.job.warm_up(context)
    threads = min(sum(total.threads), max(total.blocks, total.parts))
    return replace(total, minutes=_estimate_seconds(contexts[0]) / 60 / threads)


def assert_fits(ds: xr.Dataset, client: "Client | None", workers: int | None = None) -> Explanation | None:
    """Check that every worker has memory for a block of a dataset that is about to be written.

    Without a client, too little memory gives only a warning, because the estimate is an upper bound.

    Returns
    -------
    Explanation or None
        The cost; None if no `BlockJob` is behind the dataset, so that nothing states it.

    Raises
    ------
    ClusterError
        A worker has too little memory.
    """
    assert_client(client)
    _check_threads(workers)
    if not find_jobs(ds):
        return None
    cost = explain(ds, client, workers=workers)
    assert_room(client, cost)
    if client is None:
        _warn_of_memory(cost)
    return cost


def read_first_pair(ds: xr.Dataset, block: dict[str, int]) -> None:
    """Let the jobs behind a dataset prefetch the input with which a block begins."""
    for context in find_jobs(ds):
        context.job.prefetch(context, block)


def duration(minutes: float) -> str:
    """Put a span of time into words.

    Examples
    --------
    >>> duration(0.2), duration(12), duration(200)
    ('12 seconds', '12 minutes', '3.3 hours')
    """
    if minutes < 1.5:
        seconds = round(60 * minutes)
        return format_count(seconds, "second")
    if minutes < 90:
        return f"{minutes:.0f} minutes"
    return f"{minutes / 60:.1f} hours"


def _check_threads(workers: int | None) -> None:
    if workers is not None and workers < 1:
        raise ParameterError("workers", rule="must be at least 1", value=workers, fix="leave it out to use all cores")


def _fit_threads(cost: Explanation) -> int:
    """Return the default number of threads: one for each core, or as many as the memory holds blocks; at least one."""
    room = THREADS_SHARE * (cost.allowed_gigabytes or math.inf) - BASE
    cores = count_cores()
    if replace(cost, threads=(cores,)).busy_threads * cost.block_gigabytes <= room:
        return cores
    return max(int(room / cost.block_gigabytes), 1)


def _warn_of_memory(cost: Explanation) -> None:
    """Warn if the threads of this process may need more memory than it has."""
    if cost.allowed_gigabytes is None or cost.worker_gigabytes <= cost.allowed_gigabytes:
        return
    if BASE + cost.block_gigabytes <= cost.allowed_gigabytes:
        fix = advise("pass {workers=$count}", count=_fit_threads(cost))
    elif cost.allowed_gigabytes > BASE:
        fix = advise("use more memory", "take a smaller area", "make smaller blocks: {track(tile=...)}")
    else:
        fix = "use more memory"
    threads = format_count(cost.threads[0], "thread")
    needed = format_size(cost.worker_gigabytes)
    allowed = format_size(cost.allowed_gigabytes)
    log.warning("%s may need %s of memory, and only %s are allowed. Fix: %s", threads, needed, allowed, fix)


def _memory_limit(client: "Client | None") -> float | None:
    """Return the memory that a process may take [GB]."""
    if client is None:
        return read_memory_limit() / 1e9
    return least_memory(client)


def _find_upstream(context: JobContext, contexts: list[JobContext]) -> list[JobContext]:
    """Return the jobs whose results a job takes, directly or not."""
    ancestors = set[str]()
    waiting = [context.name]
    while waiting:
        new = context.graph.dependencies[waiting.pop()] - ancestors
        ancestors |= new
        waiting += new
    return [other for other in contexts if other.name in ancestors]


def _combine(
    ds: xr.Dataset, costs: dict[JobContext, BlockCost], upstream: dict[JobContext, list[JobContext]]
) -> Explanation:
    """Combine the costs of all jobs behind a dataset.

    The jobs that depend on no other job do the reading. The jobs on which no other depends make the result. A block
    computes what it needs of upstream jobs on the way, so memory adds up along a chain. Jobs side by side run one after
    the other, so only the largest counts.
    """
    readers = [costs[context] for context in costs if not upstream[context]]
    feeding = {job for jobs in upstream.values() for job in jobs}
    final = [context for context in costs if context not in feeding]
    chain_bytes: dict[JobContext, int] = {}
    for context in sorted(costs, key=lambda context: len(upstream[context])):
        upstream_bytes = max((chain_bytes[job] for job in upstream[context]), default=0)
        chain_bytes[context] = costs[context].memory_bytes + upstream_bytes
    main = final[0]
    if len(final) == 1:
        blocks = costs[main].blocks or main.block_count
    else:
        blocks = main.array.npartitions
    scenes = [cost.scenes for cost in readers if cost.scenes is not None]
    return Explanation(
        blocks=blocks,
        pairs=sum(costs[context].pairs for context in final),
        scenes=sum(scenes) if scenes else None,
        read_gigabytes=sum(cost.read_bytes for cost in readers) / 1e9,
        write_gigabytes=sum(variable.nbytes for variable in ds.data_vars.values()) / 1e9,
        block_gigabytes=TASK + UNUSED * max(chain_bytes.values()) / 1e9,
        amplification=_largest(cost.amplification for cost in readers),
        **costs[main].details,
    )


def _with_regions(total: Explanation, costs: dict[JobContext, BlockCost]) -> Explanation:
    """Return the cost with a pixel cache in the spare memory of a process, and with the reads that then remain.

    The first job that can use the cache decides the size of the regions.
    """
    free = math.inf if total.allowed_gigabytes is None else total.allowed_gigabytes - total.worker_gigabytes
    spare = free / (2 + HOLES)  # prefetching may take as much as the cache
    reads_remote = any(is_remote(source) for context in costs for source in context.job.sources())
    prefetch = AHEAD if reads_remote else 0.0
    if (total.scenes or 0) <= MANY_SCENES:
        spare = min(spare, max(USUAL_WORKER - BASE - prefetch - total.block_gigabytes, MOST_KEPT / 2))
    max_bytes = int(1e9 * min(MOST_KEPT, max(spare, 0.0)))
    plans = {context: context.job.regions(context, max_bytes) for context in costs}
    regions = next(filter(None, plans.values()), None)
    if regions is None:
        return total
    reads = [plans[context] or cost for context, cost in costs.items()]
    return replace(
        total,
        region=regions.side,
        kept_gigabytes=regions.cache_bytes / 1e9,
        ahead_gigabytes=min(prefetch, regions.cache_bytes / 1e9),
        read_gigabytes=sum(read.read_bytes for read in reads) / 1e9,
        amplification=_largest(read.amplification for read in reads),
    )


def _largest(values: Iterable[float | None]) -> float | None:
    return max((value for value in values if value is not None), default=None)


def _estimate_seconds(context: JobContext) -> float:
    """Time one typical block, by default the middle one, and extrapolate to all blocks in one thread [s]."""
    arrays = [without_p2p(array.data) for array in context.dataset.data_vars.values() if array.chunks is not None]
    middle_size = math.prod(sizes[len(sizes) // 2] for sizes in context.array.chunks)
    index, factor = context.job.typical_block(context) or (None, context.array.size / middle_size)
    keys = []
    for array in arrays:
        if index and array.chunks == context.array.chunks:
            keys.append((array.name, *index))
        else:
            keys.append((array.name, *(count // 2 for count in array.numblocks)))
    # Not optimised, as in `write`: that would give each variable a copy of the steps that they share.
    graph = HighLevelGraph.merge(*(array.dask for array in arrays)).cull(set(keys)).to_dict()
    start = time.perf_counter()
    get_sync(graph, keys)
    return float((time.perf_counter() - start) * factor)
