"""What a job will cost, before anything runs."""

import math
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from importlib import import_module
from typing import Any

import numpy as np
import xarray as xr
from dask.highlevelgraph import HighLevelGraph
from dask.local import get_sync
from dask.system import CPU_COUNT

from ..cluster import assert_room, least_memory
from ..core._inputs.arguments import accepts_text
from ..cube import SceneStack, _regions
from ..cube._io.rasters import OwnReader
from ..cube._io.read import OdcReader
from ..cube._unreadable import innermost
from ..errors import ParameterError
from ..track import blocks as block_layer
from ._range import search_range
from ._tasks import alone

inversion = import_module("ogive.invert._invert")
"""By its name: `from .. import invert` gives the function."""
BASE = 0.6
"""Memory of a process before its first block [GB]: imports 0.3, and what is compiled, more where it was not cached."""
MOST_KEPT = 1.5
"""Pixels that a process keeps from block to block, at most [GB]: scenes within 100 days of 4 x 4 blocks of 10 km."""
USUAL_WORKER, MANY_SCENES = 2.0, 100
"""Memory [GB] within which a process of one thread keeps its pixels, unless a job has more scenes than that: then
smaller regions would fetch tens of gigabytes more."""
AHEAD = 0.44
"""Memory of the threads that read ahead [GB], at most: rows of tiles as they come and decoded, and GDAL's caches."""
HOLES = 0.3
"""Memory between kept pixels once others have replaced them, per memory kept: up to 0.23 after a full tile."""
TASK, UNUSED = 0.01, 1.1
"""Memory of a block besides its arrays [GB], its graph and the buffers of the codecs; and memory taken from the system
per memory in use, because an allocator cannot give back at once what was freed."""


@dataclass(frozen=True, kw_only=True)
class Explanation:
    """The price of a job.

    Parameters
    ----------
    blocks, pairs : int
    read_gigabytes : float
        Decoded pixels, or velocities, that will be read, halos included; pixels of files once for each region.
    write_gigabytes : float
        Size of the output before compression.
    block_gigabytes : float
        Upper bound of the memory of one block.
    threads : tuple of int
        Threads of each process.
    minutes : float or None
        For all blocks on these threads, from one that was computed here; None: not calibrated.
    scenes : int or None
        None, as the rest, for a series.
    amplification : float or None
        Pixels read per pixel of output area.
    precision : tuple of float or None
        Expected 1-sigma of one vector [meter/year]: the longest and the shortest pair.
    days : tuple of float or None
        Time spans of these two pairs.
    allowed_gigabytes : float or None
        Memory that a process may take: of this one what the machine or its container allows, of workers their limit,
        the least of all. None: no limit.
    kept_gigabytes : float
        Pixels that a process keeps from block to block, in memory that it has to spare.
    region : int
        Blocks along a side of a region, which a process goes through from the first pair to the last; 0: blocks share
        no pixels.
    ahead_gigabytes : float
        Memory of the threads that fetch scenes of a network ahead.
    fastest : tuple of float or None
        Fastest measurable speed along an axis of the map [meter/year], where the search range ends: the longest and the
        shortest pair. None: the kernel states no range.
    has_prior : bool
        `fastest` is then the largest difference from the prior.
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

    @property
    def worker_gigabytes(self) -> float:
        """Upper bound of the memory of a process: `BASE`, a block for each of its threads, and pixels that it keeps."""
        are_replaced = self.blocks > self.region**2
        pixels = (1 + HOLES * are_replaced) * self.kept_gigabytes + self.ahead_gigabytes
        return BASE + min(self.blocks, max(self.threads)) * self.block_gigabytes + pixels

    def _too_much(self) -> str:
        """What to do where the memory that is allowed will not do."""
        if self.allowed_gigabytes is None or self.worker_gigabytes <= self.allowed_gigabytes:
            return ""
        fitting = int((self.allowed_gigabytes - BASE) / self.block_gigabytes)
        advice = f"use {fitting} threads" if fitting > 0 else "use smaller blocks, by tile and batch of track"
        return f"; TOO MUCH for the {self.allowed_gigabytes:.2f} GB that are allowed: {advice}, or more memory"

    def __str__(self) -> str:
        scenes = "" if self.scenes is None else f" of {self.scenes} scenes"
        halos = "" if self.amplification is None else f" (x {self.amplification:.2f} for halos)"
        one = f"{self.block_gigabytes:.2f} GB a block"
        one += f", {self.kept_gigabytes:.2f} GB of pixels for the next" if self.kept_gigabytes else ""
        counts = ", ".join(
            f"{n} {thing}{'s' * (n != 1)}" for n, thing in ((self.blocks, "block"), (self.pairs, "pair"))
        )
        words = [
            f"{counts}{scenes}: {self.read_gigabytes:.2f} GB to read{halos}",
            f"{self.write_gigabytes:.2f} GB to write before compression",
            f"{self.worker_gigabytes:.2f} GB per worker ({one}{self._too_much()})",
        ]
        if self.minutes is not None:
            words.append(f"{duration(self.minutes)} on {sum(self.threads)} threads")
        if self.precision is not None and self.days is not None:
            ends = [f"{p:.1f} m/yr over {d:.0f} days" for p, d in zip(self.precision, self.days, strict=True)]
            words.append("precision of one vector " + " to ".join(dict.fromkeys(ends)))
        if self.fastest is not None and self.days is not None:
            ends = [f"{v:.0f} m/yr over {d:.0f} days" for v, d in zip(self.fastest, self.days, strict=True)]
            beyond = " more or less than the prior" * self.has_prior
            words.append("fastest measurable speed " + " to ".join(dict.fromkeys(ends)) + beyond)
        return ", ".join(words)


def _memory(client: Any) -> float | None:
    """The memory that a process may take [GB]."""
    if client is None:
        from distributed import system  # a second that `import ogive` does not need

        return float(system.MEMORY_LIMIT / 1e9)
    return least_memory(client)


@accepts_text
def explain(ds: xr.Dataset, client: Any = None, *, workers: int | None = None, calibrate: bool = False) -> Explanation:
    """Count blocks, bytes, memory and, if asked to, minutes of a lazy velocity or series.

    Of a velocity it also states the precision of a vector and the fastest speed that can be measured.

    Parameters
    ----------
    ds : xr.Dataset
        From `track` or `invert`.
    client : distributed.Client, optional
        Where it is to be computed, as in `write`; while it has no workers, one thread is assumed.
    workers : int, optional
        Threads without a client; default the number of cores.
    calibrate : bool
        Compute one block, in the middle of the area, here and in one thread, for `minutes`. Otherwise nothing is read.

    Raises
    ------
    ParameterError
        The dataset is not the lazy result of `track` or `invert`.

    Notes
    -----
    Bytes count decoded float32 images and uint8 masks; compressed files are two to four times smaller. Minutes hold for
    workers as fast as this machine and as near to the scenes; compiling is not in them.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> from ogive.invert import invert
    >>> velocity, _ = velocity_cube("100")
    >>> cost = explain(invert(velocity.chunk(y=6), every="30D"), workers=2)
    >>> cost.blocks, cost.pairs == velocity.sizes["mid_date"], cost.minutes
    (2, True, None)
    """
    each = (workers or CPU_COUNT,) if client is None else tuple(client.nthreads().values()) or (1,)
    costs = []
    job: dict[str, Any] = {}
    for function, price, prepare in (
        (inversion._block, _series, _compile_estimator),
        (block_layer._block, _tracking, _compile_kernel),
    ):
        layer = _layer(ds, function)
        if layer is None:
            continue
        job = _job(ds, layer)
        costs.append(price(ds, job))
        if calibrate:
            prepare(job)
    if costs:
        cost = replace(_as_one(costs), threads=each, allowed_gigabytes=_memory(client))
        cost = _in_regions(cost, job) if "groups" in job and len(costs) == 1 else cost
        return replace(cost, minutes=_seconds(ds) / 60 / min(sum(each), cost.blocks)) if calibrate else cost
    raise ParameterError(
        "ds", rule="must be the lazy result of track or invert", fix="explain(track(cube, pairs)), before write"
    )


def _in_regions(cost: Explanation, job: dict[str, Any]) -> Explanation:
    """The cost where a process keeps pixels of files for its next blocks, as far as it has memory to spare."""
    source = job["source"]
    stack = innermost(source.image) if isinstance(source, block_layer.Windows) else None
    reader = stack.reader if isinstance(stack, SceneStack) else None
    if not isinstance(reader.loader if isinstance(reader, OwnReader) else reader, OdcReader):
        return cost
    layout, groups = job["blocks"], job["groups"]
    free = math.inf if cost.allowed_gigabytes is None else cost.allowed_gigabytes - cost.worker_gigabytes
    spare = free / (2 + HOLES)  # reading ahead may take as much as is kept
    ahead = AHEAD if source.is_remote() else 0.0
    if (cost.scenes or 0) <= MANY_SCENES:
        spare = min(spare, max(USUAL_WORKER - BASE - ahead - cost.block_gigabytes, MOST_KEPT / 2))
    scenes = _regions.count_cached_scenes(groups, layout)
    side = _regions.region_side(layout, scenes, int(1e9 * min(MOST_KEPT, max(spare, 0.0))))
    if side == 0:
        return cost
    pixels = _regions.pixels_read(layout, side)
    cells = layout.cells[0] * layout.cells[1] * layout.step**2
    kept = _regions.cache_bytes(layout, scenes, side) / 1e9
    return replace(
        cost,
        region=side,
        kept_gigabytes=kept,
        ahead_gigabytes=min(ahead, kept),
        read_gigabytes=block_layer.read_bytes(layout.bands) * np.unique(np.concatenate(groups)).size * pixels / 1e9,
        amplification=pixels / cells,
    )


def assert_fits(ds: xr.Dataset, client: Any, workers: int | None = None) -> Explanation | None:
    """`ogive.cluster.assert_room`, for what is about to be written; only `track` and `invert` tell what a block takes.

    Returns
    -------
    Explanation, or None
        What it costs; None: it does not tell.

    Raises
    ------
    ClusterError
        A worker has too little memory.
    """
    with suppress(ParameterError):
        cost = explain(ds, client, workers=workers)
        assert_room(client, cost)
        return cost
    return None


def blocks_of(ds: xr.Dataset) -> block_layer.Blocks | None:
    """How `track` has cut the matching behind a lazy dataset; None where there is none."""
    layer = _layer(ds, block_layer._block)
    return None if layer is None else _arguments(ds, layer)["blocks"]


def kernel_of(ds: xr.Dataset) -> Any:
    """What a lazy dataset still has to be matched with; None where nothing is matched."""
    layer = _layer(ds, block_layer._block)
    return None if layer is None else _arguments(ds, layer)["kernel"]


def matching_of(ds: xr.Dataset) -> dict[str, Any] | None:
    """Arguments and operands of the matching behind a lazy dataset; None where nothing is matched."""
    layer = _layer(ds, block_layer._block)
    return None if layer is None else _job(ds, layer)


def pairs_of(ds: xr.Dataset, job: dict[str, Any], layer: int) -> Any:
    """Positions in the cube of the scenes behind one layer of lazy matches, (pairs of its stack, 2)."""
    blocks, name = job["blocks"], job["names"][0]
    batch = (layer + blocks.offset) // blocks.batch
    return get_sync(dict(ds["vx"].data.dask.layers[name]), (name, batch))[layer - blocks.rows(batch).start]


def read_first_pair(ds: xr.Dataset, block: dict[str, int]) -> None:
    """Begin to fetch the scenes with which a block of lazy matches begins, if it is one that `track` has cut."""
    layer = _layer(ds, block_layer._block)
    job = {} if layer is None else _arguments(ds, layer)
    if job and job["blocks"].chunks == ds["vx"].chunks and ds["vx"].dims == tuple(block):
        batch, y, x = block.values()
        pairs = layer.indices[0][0]
        first_pair = get_sync(dict(ds["vx"].data.dask.layers[pairs]), (pairs, batch))[0]
        block_layer.begin_reading(job["source"], map(int, first_pair.flat), job["blocks"], y, x)


def _as_one(costs: list[Explanation]) -> Explanation:
    """The cost of a series, and of the matching that its blocks do on the way where that is lazy, too."""
    if len(costs) == 1:
        return costs[0]
    series, tracking = costs
    return replace(
        series,
        scenes=tracking.scenes,
        read_gigabytes=tracking.read_gigabytes,
        amplification=tracking.amplification,
        block_gigabytes=series.block_gigabytes + tracking.block_gigabytes - TASK,
    )


def _layer(ds: xr.Dataset, function: Callable[..., Any]) -> Any:
    """The layer of Dask's graph that calls the function behind all blocks; None if no layer does."""
    layers = ds["vx"].data.dask.layers.values() if "vx" in ds and ds["vx"].chunks is not None else ()
    return next((layer for layer in layers if getattr(getattr(layer, "task", None), "func", None) is function), None)


def _arguments(ds: xr.Dataset, layer: Any) -> dict[str, Any]:
    """What a layer gives to its function; large arguments have an entry of their own in the graph, named by its key."""
    graph = ds["vx"].data.dask
    given = layer.task.kwargs.items()
    return {name: graph[value.key]() if hasattr(value, "key") else value for name, value in given}


def _job(ds: xr.Dataset, layer: Any) -> dict[str, Any]:
    """The arguments of a layer, with the `names` and the axes of its `operands`."""
    operands = [(name, index) for name, index in layer.indices if index is not None]
    return _arguments(ds, layer) | {"names": [n for n, _ in operands], "operands": [index for _, index in operands]}


def _groups(ds: xr.Dataset, job: dict[str, Any]) -> list[Any]:
    """The pairs, batch by batch, as the first operand of the layer has them."""
    name = job["names"][0]
    keys = [(name, b) for b in range(len(job["blocks"].chunks[0]))]
    graph = ds["vx"].data.dask.cull(set(keys)).to_dict()
    return [row for batch in get_sync(graph, keys) for row in batch]


def _tracking(ds: xr.Dataset, job: dict[str, Any]) -> Explanation:
    job["groups"] = groups = _groups(ds, job)
    layout, kernel = job["blocks"], job["kernel"]
    sides = [
        sum(last - first for first, last in (layout.window(axis, k) for k in range(len(layout.chunks[axis + 1]))))
        for axis in (0, 1)
    ]
    batches = [groups[layout.rows(b)] for b in range(len(layout.chunks[0]))]
    windows = sum(np.unique(np.concatenate(batch)).size for batch in batches)
    precision = spans = fastest = None
    if "date_dt" in ds and ds["date_dt"].ndim == 1:  # a series has none
        days = ds["date_dt"].values
        longest, shortest = int(np.argmax(days)), int(np.argmin(days))
        if "vx_error" in ds and ds["vx_error"].ndim == 1:  # `where` makes a lazy map of it
            precision = (float(ds["vx_error"].values[longest]), float(ds["vx_error"].values[shortest]))
        spans = (float(days[longest]), float(days[shortest]))
        if (searched := search_range(ds, kernel)) is not None:
            fastest = (float(searched.speeds[longest]), float(searched.speeds[shortest]))
    return Explanation(
        blocks=layout.count,
        pairs=sum(len(group) for group in groups),
        scenes=np.unique(np.concatenate(groups)).size,
        read_gigabytes=block_layer.read_bytes(layout.bands) * windows * sides[0] * sides[1] / 1e9,
        write_gigabytes=_written(ds),
        block_gigabytes=TASK + UNUSED * block_layer.memory(layout, groups, kernel) / 1e9,
        amplification=sides[0] * sides[1] / (layout.cells[0] * layout.cells[1] * layout.step**2),
        precision=precision,
        days=spans,
        fastest=fastest,
        has_prior=job["prior"] is not None,
    )


def _series(ds: xr.Dataset, job: dict[str, Any]) -> Explanation:
    fixed, ny, nx = job["fixed"], ds.sizes.get("y", 1), ds.sizes.get("x", 1)
    pairs = len(fixed[1]["t1"])
    # Velocities always, errors where every vector has its own, and flags, which have two bytes.
    read = pairs * (4 * sum(len(index) == 3 for index in job["operands"]) - 2 * (job["baselines"] is not None))
    largest = max(ds.chunksizes.get("y", [1])) * max(ds.chunksizes.get("x", [1]))
    return Explanation(
        blocks=ds["vx"].data.npartitions,
        pairs=pairs,
        read_gigabytes=read * ny * nx / 1e9,
        write_gigabytes=_written(ds),
        block_gigabytes=TASK + UNUSED * largest * inversion.memory(fixed, read) / 1e9,
    )


def _written(ds: xr.Dataset) -> float:
    return sum(v.nbytes for v in ds.data_vars.values()) / 1e9


def _compile_kernel(job: dict[str, Any]) -> None:
    stacked = max(len(group) for group in job["groups"]) > 1
    compile_kernel(job["kernel"], bands=job["blocks"].bands, stacked=stacked, guided=job["prior"] is not None)


def compile_kernel(kernel: Any, *, bands: int = 1, stacked: bool = False, guided: bool = False) -> None:
    """Match noise with itself, so that compiling is done: pairs, stacks of them, or pairs round a prior.

    Once clear and once masked. What is found may be refined: a kernel has steps that it leaves out where nothing is.
    """
    noise = np.random.default_rng(0).standard_normal
    side = _CELLS * kernel.step + 2 * kernel.halo()
    valid = np.ones((side, side), np.bool_)
    image = noise((bands, side, side) if bands > 1 else (side, side), np.float32)
    for _ in range(2):
        pair = [kernel.prepare(image, valid) for _ in range(2)]
        if stacked:
            kernel.match_stack([pair, pair])
        elif guided:
            kernel.match(*pair, np.zeros((2, *[_CELLS + 2 * kernel.margin] * 2), np.float32))
        else:
            kernel.match(*pair)
        valid = valid.copy()
        valid[side // 2, side // 2] = False


_CELLS = 4
"""Cells along a side of a block that is only there to have everything compiled."""


def _compile_estimator(job: dict[str, Any]) -> None:
    """Invert noise, so that compiling is done."""
    noise = np.random.default_rng(0).standard_normal((len(job["fixed"][1]["t1"]), 1, 2), np.float32)
    inversion._block(noise, noise, np.ones_like(noise), np.ones_like(noise), fixed=job["fixed"])


def _seconds(ds: xr.Dataset) -> float:
    """Time of all blocks, one after the other, from that of the block in the middle."""
    arrays = [alone(v.data) for v in ds.data_vars.values() if v.chunks is not None]
    keys = [(array.name, *(n // 2 for n in array.numblocks)) for array in arrays]
    # Not optimised, as in `write`: that would give each variable a copy of what they share.
    graph = HighLevelGraph.merge(*(array.dask for array in arrays)).cull(set(keys)).to_dict()
    start = time.perf_counter()
    get_sync(graph, keys)
    took = time.perf_counter() - start
    chunks = ds["vx"].data.chunks
    return took * ds["vx"].size / float(np.prod([sizes[len(sizes) // 2] for sizes in chunks]))


def duration(minutes: float) -> str:
    """A span of time in words.

    Examples
    --------
    >>> duration(0.2), duration(12), duration(200)
    ('12 seconds', '12 minutes', '3.3 hours')
    """
    if minutes < 1.5:
        return f"{60 * minutes:.0f} seconds"
    return f"{minutes:.0f} minutes" if minutes < 90 else f"{minutes / 60:.1f} hours"
