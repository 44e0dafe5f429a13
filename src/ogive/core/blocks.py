"""Block jobs: the function behind a Dask block, as an object that states what `write` and `explain` need to know.

A job is handed to `dask.array.blockwise`, `map_blocks`, `map_overlap` or `xarray.apply_ufunc` like any function.
`find_jobs` finds it again by its type, behind any lazy variable. `track` and `invert` are such jobs.

Examples
--------
>>> class Square(BlockJob):
...     def __call__(self, block):
...         return block**2
...     def cost(self, context):
...         return BlockCost(memory_bytes=2 * 8 * math.prod(context.array.chunksize), read_bytes=context.array.nbytes)
>>> heights = da.map_blocks(Square(), da.ones((4, 4), chunks=2), dtype=float)
>>> (context,) = find_jobs(xr.Dataset({"h": (("y", "x"), heights + 1)}))
>>> context.block_count, context.job.cost(context).memory_bytes
(4, 64)
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, NamedTuple, Protocol

import dask.array as da
import numpy as np
import xarray as xr
from dask.blockwise import Blockwise
from dask.highlevelgraph import HighLevelGraph
from numpy.typing import NDArray

Chunks = dict[str, tuple[int, ...]]
"""Block sizes by dimension."""
BlockIndex = tuple[int, ...]
"""Position of a block along each dimension."""
Execute = Callable[[Sequence[Callable[[], Any]]], list[Any]]
"""Calls picklable functions where the blocks are computed, and returns their results or errors in any order."""


@dataclass(frozen=True, kw_only=True)
class BlockCost:
    """The cost of a job.

    Parameters
    ----------
    memory_bytes : int
        Upper bound of the arrays that the largest block holds at once.
    read_bytes : int
        Decoded input of all blocks together, halos included.
    blocks : int, optional
        Default: the blocks of the job's step in the graph.
    pairs : int
        Image pairs, where the job works on pairs.
    scenes : int, optional
        Scenes that are read.
    amplification : float, optional
        Pixels read per pixel of output area.
    details : mapping
        Further fields of `Explanation` by name, such as `precision`.
    """

    memory_bytes: int
    read_bytes: int = 0
    blocks: int | None = None
    pairs: int = 0
    scenes: int | None = None
    amplification: float | None = None
    details: Mapping[str, Any] = field(default_factory=dict)


class Regions(NamedTuple):
    """Squares of neighbouring blocks that one process computes in a row, so that it reads their pixels once."""

    side: int
    """Blocks along a side of a region."""
    cache_bytes: int
    """Pixels that a process caches between blocks."""
    read_bytes: int
    amplification: float
    """The read amplification; it and `read_bytes` replace those of `BlockCost`."""


class ResultCheck(Protocol):
    """A check of a job's results while they are written. It may warn; it never fails the run."""

    def inspector(self, index: BlockIndex) -> Callable[[Mapping[str, NDArray[Any]]], list[dict[str, Any]]]:
        """Return a picklable function that lists suspects in the variables of a block, for its ledger row."""

    def warning(self, suspects: Mapping[BlockIndex, list[dict[str, Any]]], execute: Execute, store: str) -> str | None:
        """Examine the suspects of all blocks of the named store, and return a warning for the user or None."""


class BlockJob(ABC):
    """The function that computes one block, and what `write` needs to know about it.

    A job implements `__call__` and `cost`; the other methods have defaults. It travels to the workers with every task,
    so it must be picklable and should be small: what differs from block to block belongs in its Dask inputs.
    """

    @abstractmethod
    def __call__(self, *blocks: Any) -> Any:
        """Compute one block from the blocks of the inputs: an array, or a dict of arrays for `pick`."""

    @abstractmethod
    def cost(self, context: "JobContext") -> BlockCost:
        """Return the peak memory of the largest block and the bytes read, without reading anything."""

    def identity(self, context: "JobContext") -> Sequence[Any] | None:
        """Return the values that determine the result, by which `write` recognises its own unfinished store.

        They replace the job's attributes *and its inputs*, so nothing that changes the result may be missing. With the
        default, None, all attributes and inputs count. The code of a user's class always counts.
        """
        return None

    def sources(self) -> Iterable[Any]:
        """Return what the job reads by itself, not through Dask: `Windows`, or lazily indexed variables.

        `write` checks that workers can read their files, and records checksums of local scenes.
        """
        return ()

    def scenes_read(self, *blocks: NDArray[Any] | None) -> Iterable[int] | None:
        """Return the positions of the scenes that a block reads from its `Windows`; its task carries only these.

        The arguments are those of `__call__`, with None for those that are yet to be computed. Default: all scenes.
        """
        return None

    def worker_check(self) -> Callable[[], Exception | None] | None:
        """Return a function that each worker runs before its first block; one where it returns an error gets no block.

        If it fails on all workers, or in this process without a client, `write` raises that error and writes nothing.
        """
        return None

    def warm_up(self, context: "JobContext") -> None:
        """Compile or load what the first block would, so that `explain` does not time it."""
        return

    def typical_block(self, context: "JobContext") -> tuple[BlockIndex, float] | None:
        """Name the block that `explain` times, and how many times its work the job is; default: the middle one."""
        return None

    def regions(self, context: "JobContext", max_bytes: int) -> Regions | None:
        """Plan regions whose pixels fit into a cache of this size; None if blocks share no pixels of files."""
        return None

    def prefetch(self, context: "JobContext", block: Mapping[str, int]) -> None:
        """Begin to fetch the input of a block that is computed soon, given by its position along each dimension."""
        return

    def adopts_chunks(self, context: "JobContext", stored: Chunks) -> bool:
        """Return True to have the result rechunked along these dimensions, to continue a store that has other blocks.

        By default such a store counts as the result of another job.
        """
        return False

    def result_check(self, context: "JobContext") -> ResultCheck | None:
        """Return a check of the dataset that is being written, if there is one."""
        return None


class JobInput(NamedTuple):
    """A Dask array that a job is applied to."""

    name: str
    ndim: int


@dataclass(frozen=True, eq=False)
class JobContext:
    """A job in the graph of a lazy result.

    Parameters
    ----------
    job : BlockJob
    name : str
        Dask's name of the job's step.
    array : dask array
        The largest lazy variable of the result that depends on the job; of equals, the first.
    dims : tuple of str
        Its dimensions.
    dataset : xr.Dataset
        The result: the user may have sliced, renamed or combined what the job returns. In `identity` it is empty, and
        so is `dims`.
    """

    job: BlockJob
    name: str
    array: da.Array
    dims: tuple[str, ...] = ()
    dataset: xr.Dataset = field(default_factory=xr.Dataset)

    @property
    def graph(self) -> HighLevelGraph:
        """The graph of `array`."""
        graph: HighLevelGraph = self.array.dask
        return graph

    @property
    def block_count(self) -> int:
        """Number of the job's blocks."""
        return len(self.graph.layers[self.name])

    @property
    def inputs(self) -> list[JobInput]:
        """The Dask arrays that the job is applied to, in the order of its arguments."""
        layer: Any = self.graph.layers[self.name]
        arrays = ((name, axes) for name, axes in layer.indices if axes is not None)
        return [JobInput(name, len(axes)) for name, axes in arrays if name not in layer.io_deps]

    def input_blocks(self, position: int, indices: Iterable[BlockIndex]) -> list[Any]:
        """Return some blocks of an input that was made by `dask.array.from_array`; nothing is computed."""
        name = self.inputs[position].name
        layer = self.graph.layers[name]
        return [layer[name, *index] for index in indices]


def find_jobs(ds: xr.Dataset) -> list[JobContext]:
    """Return the block jobs behind the lazy variables of a dataset, those of the largest variables first."""
    # `chunks` says the same, but takes far longer.
    lazy = [variable for variable in ds.variables.values() if variable.__dask_graph__() is not None]
    contexts: dict[str, JobContext] = {}
    seen: set[str] = set()  # variables share most of their layers
    for variable in sorted(lazy, key=lambda variable: -math.prod(variable.shape)):
        for name, layer in variable.data.dask.layers.items():
            if name not in seen and (job := job_of_layer(layer)) is not None:
                contexts[name] = JobContext(job, name, variable.data, tuple(map(str, variable.dims)), ds)
            seen.add(name)
    return list(contexts.values())


def job_of_layer(layer: Any) -> BlockJob | None:
    """Return the job that a layer of Dask's graph calls, if it calls one."""
    if not isinstance(layer, Blockwise):
        return None
    # `map_blocks` turns a function that takes `block_info` into an argument; `apply_ufunc` binds keywords.
    constants = (value for value, axes in layer.indices if axes is None)
    for function in (getattr(layer.task, "func", None), *constants):
        job = function.func if isinstance(function, partial) else function
        if isinstance(job, BlockJob):
            return job
    return None


def pick(blocks: da.Array, name: str, dtype: Any) -> da.Array:
    """Return one array from blocks that are dicts of arrays."""
    array: da.Array = da.map_blocks(get_output, blocks, name, dtype=dtype, meta=np.empty((0,) * blocks.ndim, dtype))
    return array


def get_output(block: Mapping[str, NDArray[Any]], name: str) -> NDArray[Any]:
    """Return one array of a block: the task behind `pick`."""
    return block[name]
