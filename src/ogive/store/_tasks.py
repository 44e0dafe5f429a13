"""The blocks of a dataset, and the task that computes a block, writes it, and then writes its ledger row."""

import io
import pickle
import sys
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache
from typing import Any
from uuid import uuid4

import cloudpickle
import dask.array as da
import dask.core
import numpy as np
import xarray as xr
from dask.highlevelgraph import HighLevelGraph
from dask.optimization import cull
from numpy.typing import NDArray
from zarr.storage import ObjectStore

from .. import options
from .._advice import advise
from ..cluster._affinity import Task
from ..cluster._fitness import SHARED_FOLDER_FIX
from ..core._runtime.unreadable import collect_unreadable
from ..core._storage import storage_of
from ..core._storage._ledger import (
    NEXT,
    PRESENT,
    BlockLayout,
    Ledger,
    LedgerFiles,
    Plan,
    digests,
    key_of,
    list_checksums,
)
from ..core._storage.lock import block_lock
from ..core._storage.objects import Bucket, Storage, UnwritableError, is_url, put_all
from ..core.blocks import BlockJob
from ..cube._io import cache_policy
from ..cube._window_reader import restrict_to_scenes, stack_behind
from ..errors import ClusterError, StoreError
from ._append_state import fill_up_batch
from ._template import encode_block

_BLOCKS_PER_CULL = 16
"""Blocks whose tasks are culled from the full graph at once: most of that time goes to its layers, not to tasks."""


class BlockGrid(BlockLayout):
    """The blocks of a dataset: one per combination of chunks of its Dask variables.

    Chunks must be even, as those of a Zarr store are, unless they continue a store.
    """

    def __init__(self, ds: xr.Dataset, *, even: bool = True) -> None:
        # Each assignment copies all variables, so only what changes is assigned.
        if labels := {n: c.compute() for n, c in ds.coords.variables.items() if c.chunks is not None}:
            ds = ds.assign_coords(labels)
        for name, variable in ds.data_vars.variables.items():
            if variable.chunks is not None:
                data: Any = variable.values if variable.dtype == object else without_p2p(variable.data)
                ds = ds if data is variable.data else ds.assign({name: variable.copy(data=data)})
        self.ds = ds
        lazy = {str(n): v for n, v in ds.data_vars.variables.items() if v.chunks is not None}
        if not lazy:
            raise StoreError(
                "dataset",
                rule="must be lazy, its Dask chunks are the blocks",
                fix=advise("{ds.chunk(...)} it before write"),
            )
        by_dim: dict[str, tuple[int, ...]] = {}
        for name, variable in lazy.items():
            for dim, sizes in zip(map(str, variable.dims), variable.data.chunks, strict=True):
                if by_dim.setdefault(dim, sizes) != sizes:
                    raise StoreError(
                        f"variable {name}",
                        rule=f"must have the same chunks along {dim!r} as the others",
                        value=sizes[:4],
                        fix=advise("{ds.unify_chunks()}"),
                    )
                if even and (any(s != sizes[0] for s in sizes[:-1]) or sizes[-1] > sizes[0]):
                    raise StoreError(
                        f"variable {name}",
                        rule=f"needs even chunks along {dim!r}",
                        value=sizes[:4],
                        fix=advise("{ds.chunk()}"),
                    )
        self.lazy = lazy
        self._dask_names = {name: variable.data.name for name, variable in lazy.items()}
        self.dims = tuple(by_dim)
        self.chunks = tuple(tuple(map(int, by_dim[d])) for d in self.dims)

    def restrict_to(self, where: NDArray[np.bool_]) -> None:
        """Keep only the blocks that hold a cell of a mask (y, x)."""
        if flat := [name for name, variable in self.lazy.items() if not {"y", "x"} <= set(variable.dims)]:
            rule = "needs all lazy variables on y and x"
            raise StoreError("where", rule=rule, value=", ".join(flat), fix="compute these first, or leave it out")
        starts = [np.cumsum((0, *self.blocks[dim][:-1])) for dim in ("y", "x")]
        occupied = np.logical_or.reduceat(np.logical_or.reduceat(where, starts[0], 0), starts[1], 1)
        self.tiles = None if occupied.all() else tuple((y, x) for y, x in np.argwhere(occupied).tolist())

    def keys(self, index: tuple[int, ...]) -> dict[str, tuple[Any, ...]]:
        """Return the Dask key of each variable's block; a variable that lacks a dimension is in its first block."""
        at = dict(zip(self.dims, index, strict=True))
        return {
            name: (self._dask_names[name], *(at[str(d)] for d in variable.dims))
            for name, variable in self.lazy.items()
            if all(at[d] == 0 for d in self.dims if d not in variable.dims)
        }

    def tasks(
        self, todo: Mapping[str, tuple[int, ...]] | None = None, where: Mapping[str, dict[str, list[int]]] | None = None
    ) -> Iterator[Task]:
        """Yield one task per block: its key in the ledger, and its `arguments`."""
        todo = {key_of(index): index for index in self} if todo is None else todo
        arguments = self.arguments(todo, self.spans() if where is None else where)
        for key in todo:
            yield key, arguments(key)

    def arguments(
        self, todo: Mapping[str, tuple[int, ...]], where: Mapping[str, dict[str, list[int]]]
    ) -> Callable[[str], tuple[Any, ...]]:
        """Return a function from a block's key to its task's arguments: key, packed graph and span.

        It is fastest if called in the order of `todo`.
        """
        # Culled but not optimised: `dask.optimize` would give each variable a copy of the job that they share.
        graph = HighLevelGraph.merge(*(variable.data.dask for variable in self.lazy.values()))
        packed_sources, run = dict[Any, bytes](), uuid4().hex
        order = list(todo)
        positions = {key: position for position, key in enumerate(order)}
        culled: dict[str, dict[Any, Any]] = {}

        def pack(key: str) -> tuple[Any, ...]:
            if key not in culled:
                first = positions[key] // _BLOCKS_PER_CULL * _BLOCKS_PER_CULL
                group = order[first : first + _BLOCKS_PER_CULL]
                group_keys = {name for block in group for name in self.keys(todo[block]).values()}
                culled.update(dict.fromkeys(group, graph.cull(group_keys).to_dict()))
            keys = self.keys(todo[key])
            file = io.BytesIO()
            block_graph = _gather_futures(cull(culled.pop(key), list(keys.values()))[0])
            try:
                _Packer(file, packed_sources, run, _find_scenes_read(block_graph)).dump((block_graph, keys))
            except (TypeError, pickle.PicklingError) as error:
                fix = "create locks, open files and connections inside your function, or compute without a cluster"
                raise ClusterError("function", rule="must be sent to the workers", value=error, fix=fix) from error
            return key, file.getvalue(), where[key]

        return pack


def _gather_futures(graph: dict[Any, Any]) -> dict[Any, Any]:
    """Replace the chunks of persisted arrays by their values: a worker that computes a block alone cannot get them."""
    distributed = sys.modules.get("distributed")
    if distributed is None:
        return graph
    return graph | {key: node.result() for key, node in graph.items() if isinstance(node, distributed.Future)}


def _find_scenes_read(graph: Mapping[Any, Any]) -> dict[int, frozenset[int] | None]:
    """Map the `id` of each source of files in a block's graph to the positions of the scenes read; None for all."""
    scenes: dict[int, frozenset[int] | None] = {}
    for task in graph.values():
        if not isinstance(job := getattr(task, "func", None), BlockJob):
            continue
        inputs = (graph.get(getattr(argument, "key", None)) for argument in task.args)
        positions = job.scenes_read(*(block if isinstance(block, np.ndarray) else None for block in inputs))
        read = None if positions is None else frozenset(map(int, positions))
        for source in filter(stack_behind, job.sources()):
            earlier = scenes.get(id(source), frozenset())
            scenes[id(source)] = None if read is None or earlier is None else earlier | read
    return scenes


class _Packer(cloudpickle.Pickler):  # type: ignore[misc]
    """A pickler that packs the scenes of a batch once for all its blocks: that takes longer than the rest of a task.

    A process unpacks a store in a bucket once per run, because each copy would connect and log in again.

    Parameters
    ----------
    file : binary file
    cache : dict
        Sources that were packed for earlier blocks.
    run : str
        Identifier of the run.
    scenes : dict
        From `_find_scenes_read`.
    """

    def __init__(
        self, file: io.BytesIO, cache: dict[Any, bytes], run: str, scenes: dict[int, frozenset[int] | None]
    ) -> None:
        super().__init__(file)
        self._cache = cache
        self._run = run
        self._scenes = scenes

    def reducer_override(self, value: Any) -> Any:
        """Reduce stores and the sources of jobs to calls that are cached in the worker."""
        if isinstance(value, ObjectStore):
            return _unpack_store, (cloudpickle.dumps(value), self._run)
        if id(value) not in self._scenes:
            return super().reducer_override(value)
        return unpack_scenes, (self._pack(value, self._scenes[id(value)]), self._run)

    def _pack(self, source: Any, scenes: frozenset[int] | None) -> bytes:
        """Pack the part of a source that has these scenes. Batches that carry the whole source share one copy."""
        if (key := (id(source), scenes)) not in self._cache:
            part = restrict_to_scenes(source, scenes) if scenes else source
            is_shared = part is source and scenes is not None
            self._cache[key] = self._pack(source, None) if is_shared else zlib.compress(cloudpickle.dumps(part))
        return self._cache[key]


@lru_cache(4)
def unpack_scenes(data: bytes, run: str) -> Any:
    """Unpack the source of a batch, as the same object for all its blocks that a process computes."""
    return cloudpickle.loads(zlib.decompress(data))


@lru_cache(16)
def _unpack_store(data: bytes, run: str) -> Any:
    return cloudpickle.loads(data)


def run_packed(blob: bytes, settings: dict[str, float]) -> Any:
    """Call a function that this run has pickled, with the driver's options; return its result or its error."""
    try:
        with options.using(**settings):
            return cloudpickle.loads(blob)()
    except Exception as error:  # a task must not raise, and the error itself may not be picklable
        return RuntimeError(f"{type(error).__name__}: {error}")


def _open_ledger(path: str | Storage, run: str) -> Ledger:
    if run and isinstance(path, str) and is_url(path):
        return _open_ledger_in_bucket(path, run)
    return Ledger(storage_of(path))


@lru_cache(4)
def _open_ledger_in_bucket(url: str, run: str) -> Ledger:
    """Open a ledger once per run: its blocks share connections and login; the next run rereads the environment."""
    return Ledger(storage_of(url))


def without_p2p(array: da.Array) -> da.Array:
    """Return an array whose blocks one worker can compute by itself.

    With a client open, Dask rechunks by exchanges between workers ("p2p"), which only its scheduler can direct. They
    are replaced by the tasks that Dask makes without a client.
    """
    exchanges = {n: layer for n, layer in array.dask.layers.items() if type(layer).__name__ == "P2PRechunkLayer"}
    if not exchanges:
        return array
    layers: dict[str, Any] = dict(array.dask.layers)
    dependencies = {name: set(others) for name, others in array.dask.dependencies.items()}
    for name, layer in exchanges.items():
        source = da.Array({}, layer.name_input, layer.chunks_input, dtype=array.dtype)
        rechunked = source.rechunk(layer.chunks, method="tasks")
        layers |= {step: tasks for step, tasks in rechunked.dask.layers.items() if step != source.name}
        dependencies |= {
            step: set(others) for step, others in rechunked.dask.dependencies.items() if step != source.name
        }
        layers[name] = {(name, *at): (rechunked.name, *at) for at in np.ndindex(*rechunked.numblocks)}
        dependencies[name] = {rechunked.name}
    return da.Array(HighLevelGraph(layers, dependencies), array.name, array.chunks, meta=array)


def run_block(
    key: str,
    blob: bytes,
    span: dict[str, list[int]],
    inspector: Callable[[dict[str, Any]], list[dict[str, Any]]] | None = None,
    *,
    path: str | Storage,
    job: str,
    settings: dict[str, float],
    kept: int = 0,
    run: str = "",
    pixels: cache_policy.TileCachePolicy | None = None,
) -> dict[str, Any]:
    """Compute one block, write all its variables, then its ledger row: the body of a task.

    Parameters
    ----------
    key : str
        Name of the block in the ledger.
    blob : bytes
        The graph of the block and its keys by variable, pickled.
    span : dict
        Start and stop of the block along each dimension.
    inspector : callable, optional
        From the job's `ResultCheck`; the suspects that it finds go into the row.
    path : str or Storage
        The store.
    job : str
        Fingerprint of the job that created the store.
    settings : dict
        The driver's options of this package.
    kept : int
        Length of the store's first dimension before it was extended.
    run : str
        Identifier of the run; its tasks share cached scenes and connections.
    pixels : TileCachePolicy, optional
        Limits of the cache of decoded pixels.
    """
    start = time.perf_counter()
    row: dict[str, Any] = {"block": key, "span": span, "job": job, "status": "done"}
    values: dict[str, Any] = {}
    # 1. The values.
    try:
        graph, keys = cloudpickle.loads(blob)
        with options.using(**settings), cache_policy.run_scope(run, pixels), collect_unreadable() as notes:
            # Unlike `dask.get`, this leaves Dask's global callbacks alone, which are not safe among threads.
            values = dict(zip(keys, dask.core.get(graph, list(keys.values())), strict=True))
        # Scenes that can never be read: their pairs are flagged, and the row records why.
        row |= {"unreadable": notes} if notes else {}
        if inspector is not None and (suspects := inspector(values)):
            row["suspects"] = suspects
    except Exception as error:  # any failure becomes a row with its reason; the driver decides what to do about it
        row |= describe_failure(error)
    try:
        ledger = _open_ledger(path, run)
        with block_lock(ledger.storage):
            plan = _read_current_plan(ledger, job, kept)
            # 2. The last block of a store that is extended has old layers, too: they are read back.
            has_old_layers = span[plan.dims[0]][0] < kept
            if has_old_layers:
                row["kept"] = list_checksums(ledger.row(key) or {})
            if values:
                stored: dict[str, str] = {}
                if has_old_layers:
                    values, stored = fill_up_batch(ledger, plan, row, values, kept)
                objects = encode_block(plan.metadata, values, span)
                checksums = digests(objects)
                if has_old_layers:
                    # Until its objects are there, each may be the old or the new one.
                    either = {name: [stored[name], checksum] for name, checksum in checksums.items()}
                    ledger.put_row(row | {"status": "growing", "kept": either})
                    del row["kept"]
                # 3. The objects, and then the row that records them.
                put_all(ledger.target, objects)
                row["objects"] = checksums
            elif row["status"] == "done":
                row["objects"] = {}  # variables of fewer dimensions are stored in the first blocks only
            row |= {"seconds": round(time.perf_counter() - start, 3), "peak_mb": _peak_mb()}
            _read_current_plan(ledger, job, kept)
            ledger.put_row(row)
    except UnwritableError as error:
        return {"block": key, "status": "unwritable", "error": str(error)}
    except StoreError as error:  # it could not be read for a moment
        return row | describe_failure(error)
    return row


def _read_current_plan(ledger: Ledger, job: str, kept: int) -> Plan:
    """Read the plan, and refuse it unless it is still this job's: tasks may outlive their driver."""
    files = NEXT if kept else PRESENT
    plan = None
    if isinstance(ledger.storage, Bucket):
        with suppress(FileNotFoundError):
            plan = _download_plan(ledger, files, ledger.storage.head(files.plan)["e_tag"] or uuid4().hex)
    else:
        plan = ledger.plan(files)
    if plan is None and not ledger.target.exists():
        raise UnwritableError(
            ledger.target.name, rule="is not there, or this worker does not see it", fix=SHARED_FOLDER_FIX
        )
    if plan is None or plan.job != job or plan.drafting:
        raise UnwritableError(ledger.target.name, rule="was replaced by another job", fix="let that one finish")
    return plan


@lru_cache(4)
def _download_plan(ledger: Ledger, files: LedgerFiles, tag: str) -> Plan | None:
    """Download each version of a plan once. It lists all scenes, so it may be larger than a block."""
    return ledger.plan(files)


def describe_failure(error: BaseException) -> dict[str, Any]:
    """Return the entries of a failed block's row; for a failed read they name scene, address and window."""
    location = {name: getattr(error, name) for name in ("scene", "url", "window") if hasattr(error, name)}
    return {"status": "failed", "error": f"{type(error).__name__}: {error}", **location}


def _peak_mb() -> int | None:
    """Return the peak memory of this process so far."""
    try:
        import resource
    except ImportError:  # Windows
        return None
    unit = 1 if sys.platform == "darwin" else 1024
    return round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / 1e6)
