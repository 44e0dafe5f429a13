"""The blocks of a dataset, and the one task that computes a block, writes it, and then its row."""

import io
import sys
import time
import zlib
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from typing import Any
from uuid import uuid4

import cloudpickle
import dask.array as da
import numpy as np
import xarray as xr
from dask.highlevelgraph import HighLevelGraph
from dask.optimization import cull
from zarr.storage import ObjectStore

from ..cluster._affinity import Task
from ..cluster._dispatch import SHARED
from ..core import options
from ..core._runtime.unreadable import noting
from ..core._storage import storage_of
from ..core._storage._ledger import NEXT, PRESENT, Blocks, Books, Plan, accepted, digests, key_of
from ..core._storage.lock import block_lock
from ..core._storage.objects import Storage, UnwritableError, is_url, put_all
from ..cube import SceneStack
from ..cube._io import cache_policy
from ..cube._subset import with_only
from ..cube._unreadable import innermost
from ..errors import StoreError
from ..track.blocks import Windows
from ._append_state import grown
from ._graph import values_of
from ._suspects import Limits, find_suspects
from ._template import encoded

_CULLED_TOGETHER = 16
"""Blocks whose tasks are taken out of the whole graph at once: most of that time goes to its layers, not to tasks."""


class BlockGrid(Blocks):
    """The blocks of a dataset: one per combination of chunks of its Dask variables.

    Chunks must be even, as those of a Zarr store are, unless they continue one.
    """

    def __init__(self, ds: xr.Dataset, *, even: bool = True) -> None:
        # Each assignment copies all variables, so only what changes is assigned.
        if labels := {n: c.compute() for n, c in ds.coords.variables.items() if c.chunks is not None}:
            ds = ds.assign_coords(labels)
        for name, variable in ds.data_vars.variables.items():
            if variable.chunks is not None:
                data: Any = variable.values if variable.dtype == object else alone(variable.data)
                ds = ds if data is variable.data else ds.assign({name: variable.copy(data=data)})
        self.ds = ds
        lazy = {str(n): v for n, v in ds.data_vars.variables.items() if v.chunks is not None}
        if not lazy:
            raise StoreError(
                "dataset", rule="must be lazy, its Dask chunks are the blocks", fix="ds.chunk(...) it before write"
            )
        by_dim: dict[str, tuple[int, ...]] = {}
        for name, variable in lazy.items():
            for dim, sizes in zip(map(str, variable.dims), variable.data.chunks, strict=True):
                if by_dim.setdefault(dim, sizes) != sizes:
                    raise StoreError(
                        f"variable {name}",
                        rule=f"must have the same chunks along {dim!r} as the others",
                        value=sizes[:4],
                        fix="ds.unify_chunks()",
                    )
                if even and (any(s != sizes[0] for s in sizes[:-1]) or sizes[-1] > sizes[0]):
                    raise StoreError(
                        f"variable {name}", rule=f"needs even chunks along {dim!r}", value=sizes[:4], fix="ds.chunk()"
                    )
        self.lazy = lazy
        self._dask_names = {name: variable.data.name for name, variable in lazy.items()}
        self.dims = tuple(by_dim)
        self.chunks = tuple(tuple(map(int, by_dim[d])) for d in self.dims)

    def keys(self, index: tuple[int, ...]) -> dict[str, tuple[Any, ...]]:
        """The Dask key of each variable's block; one that lacks a dimension belongs to that dimension's first block."""
        at = dict(zip(self.dims, index, strict=True))
        return {
            name: (self._dask_names[name], *(at[str(d)] for d in variable.dims))
            for name, variable in self.lazy.items()
            if all(at[d] == 0 for d in self.dims if d not in variable.dims)
        }

    def tasks(
        self, todo: Mapping[str, tuple[int, ...]] | None = None, where: Mapping[str, dict[str, list[int]]] | None = None
    ) -> Iterator[Task]:
        """One task per block of the ledger: its key, and its `arguments`."""
        todo = {key_of(index): index for index in self} if todo is None else todo
        arguments = self.arguments(todo, self.spans() if where is None else where)
        for key in todo:
            yield key, arguments(key)

    def arguments(
        self, todo: Mapping[str, tuple[int, ...]], where: Mapping[str, dict[str, list[int]]]
    ) -> Callable[[str], tuple[Any, ...]]:
        """What the task of a block is given: its key, its graph, and where it lies; best in the order of `todo`."""
        # Culled but not optimised: `dask.optimize` would give each variable a copy of what they share, the matching.
        graph = HighLevelGraph.merge(*(variable.data.dask for variable in self.lazy.values()))
        scenes, run = dict[Any, bytes](), uuid4().hex
        order = list(todo)
        places = {key: place for place, key in enumerate(order)}
        ready: dict[str, dict[Any, Any]] = {}

        def of(key: str) -> tuple[Any, ...]:
            if key not in ready:
                first = places[key] // _CULLED_TOGETHER * _CULLED_TOGETHER
                group = order[first : first + _CULLED_TOGETHER]
                wanted = {name for block in group for name in self.keys(todo[block]).values()}
                ready.update(dict.fromkeys(group, graph.cull(wanted).to_dict()))
            keys = self.keys(todo[key])
            file = io.BytesIO()
            own = cull(ready.pop(key), list(keys.values()))[0]
            _Packer(file, scenes, run, _scenes_read(own)).dump((own, keys))
            return key, file.getvalue(), where[key]

        return of


def _scenes_read(graph: Mapping[Any, Any]) -> dict[int, frozenset[int]]:
    """Positions of the scenes that a block's graph matches, by the place of their `Windows` in memory."""
    times: dict[int, frozenset[int]] = {}
    for task in graph.values():
        if isinstance(source := getattr(task, "kwargs", {}).get("source"), Windows):
            batch = graph.get(getattr(task.args[0], "key", None))
            if not isinstance(batch, np.ndarray):  # the user has had Dask rearrange the graph
                return {}
            times[id(source)] = times.get(id(source), frozenset()).union(np.concatenate(batch).ravel().tolist())
    return times


class _Packer(cloudpickle.Pickler):  # type: ignore[misc]
    """Packs the scenes of a batch once for all its blocks: that takes longer than the rest of a task.

    A process unpacks a store in a bucket once per run, because each copy would connect and log in anew.

    Parameters
    ----------
    file : binary file
    packed : dict
        What was packed before.
    run : str
        What all blocks have in common.
    times : dict
        From `_scenes_read`; of other cubes all scenes are packed.
    """

    def __init__(self, file: io.BytesIO, packed: dict[Any, bytes], run: str, times: dict[int, frozenset[int]]) -> None:
        super().__init__(file)
        self._packed, self._run, self._times = packed, run, times

    def reducer_override(self, value: Any) -> Any:
        """How something is packed that is no plain value."""
        if isinstance(value, ObjectStore):
            return _unpacked_store, (cloudpickle.dumps(value), self._run)
        if not isinstance(value, Windows) or not isinstance(innermost(value.image), SceneStack):
            return super().reducer_override(value)
        times = self._times.get(id(value))
        if (id(value), times) not in self._packed:
            own = Windows(with_only(value.image, times), with_only(value.mask, times)) if times else value
            self._packed[id(value), times] = zlib.compress(cloudpickle.dumps(own))
        return unpacked_scenes, (self._packed[id(value), times], self._run)


def unpacked(blob: bytes) -> Any:
    """What this very run has packed for one of its tasks."""
    return cloudpickle.loads(blob)


@lru_cache(4)
def unpacked_scenes(data: bytes, run: str) -> Windows:
    """The scenes of a batch, the same object for all its blocks that a process computes."""
    scenes: Windows = cloudpickle.loads(zlib.decompress(data))
    return scenes


@lru_cache(16)
def _unpacked_store(data: bytes, run: str) -> Any:
    return cloudpickle.loads(data)


def _books(path: str | Storage, run: str) -> Books:
    if run and isinstance(path, str) and is_url(path):
        return _books_in_bucket(path, run)
    return Books(storage_of(path))


@lru_cache(4)
def _books_in_bucket(url: str, run: str) -> Books:
    """The blocks of a run share their connections and their login; the next run reads the environment again."""
    return Books(storage_of(url))


def alone(array: da.Array) -> da.Array:
    """An array whose blocks one worker can compute by itself.

    With a client open Dask lets workers exchange what is cut into other chunks ("p2p"), and that only its scheduler can
    direct. Here it becomes the tasks that Dask makes without a client.
    """
    exchanges = {n: layer for n, layer in array.dask.layers.items() if type(layer).__name__ == "P2PRechunkLayer"}
    if not exchanges:
        return array
    layers: dict[str, Any] = dict(array.dask.layers)
    dependencies = {name: set(others) for name, others in array.dask.dependencies.items()}
    for name, layer in exchanges.items():
        given = da.Array({}, layer.name_input, layer.chunks_input, dtype=array.dtype)
        cut = given.rechunk(layer.chunks, method="tasks")
        layers |= {step: tasks for step, tasks in cut.dask.layers.items() if step != given.name}
        dependencies |= {step: set(others) for step, others in cut.dask.dependencies.items() if step != given.name}
        layers[name] = {(name, *at): (cut.name, *at) for at in np.ndindex(*cut.numblocks)}
        dependencies[name] = {cut.name}
    return da.Array(HighLevelGraph(layers, dependencies), array.name, array.chunks, meta=array)


def run_block(
    key: str,
    blob: bytes,
    span: dict[str, list[int]],
    limits: Limits | None = None,
    *,
    path: str | Storage,
    job: str,
    settings: dict[str, float],
    kept: int = 0,
    run: str = "",
    pixels: cache_policy.Kept | None = None,
) -> dict[str, Any]:
    """Compute one block, write all its variables, then its ledger row: the body of a task.

    Parameters
    ----------
    key : str
        Of the block in the ledger.
    blob : bytes
        The graph of the block and its keys by variable, pickled.
    span : dict
        Where the block lies along each dimension: start and stop.
    limits : Limits, optional
        Of the search behind a block of matches; its row then says where the ice may have left them.
    path : str or Storage
        The store.
    job : str
        Fingerprint of the job that made it.
    settings : dict
        Options of this package, as the driver has them.
    kept : int
        Pairs that the store had before it was extended.
    run : str
        What the tasks of one run have in common; they share a memory of scenes, and connections.
    pixels : Kept, optional
        How many decoded pixels may stay in it.
    """
    start = time.perf_counter()
    row: dict[str, Any] = {"block": key, "span": span, "job": job, "status": "done"}
    values: dict[str, Any] = {}
    # 1. The values.
    try:
        graph, keys = cloudpickle.loads(blob)
        with options.using(**settings), cache_policy.of_run(run, pixels), noting() as notes:
            values = dict(zip(keys, values_of(graph, list(keys.values())), strict=True))
        # Scenes that can never be read: their pairs are flagged, and the row says why.
        row |= {"unreadable": notes} if notes else {}
        if limits is not None and (suspects := find_suspects(values, limits)):
            row["suspects"] = suspects
    except Exception as error:  # any failure becomes a row with its reason; the driver decides what to do about it
        row |= failed(error)
    try:
        books = _books(path, run)
        with block_lock(books.place):
            plan = _plan_of(books, job, kept)
            # 2. The last block of a store that is extended has old pairs, too: they are read back.
            fills_up = span[plan.dims[0]][0] < kept
            if fills_up:
                row["kept"] = accepted(books.row(key) or {})
            if values:
                stored: dict[str, str] = {}
                if fills_up:
                    values, stored = grown(books, plan, row, values, kept)
                objects = encoded(plan.metadata, values, span)
                checksums = digests(objects)
                if fills_up:
                    # Until its objects are there, each may be the old or the new one.
                    either = {name: [stored[name], checksum] for name, checksum in checksums.items()}
                    books.put_row(row | {"status": "growing", "kept": either})
                    del row["kept"]
                # 3. The objects, and then the row that says so.
                put_all(books.target, objects)
                row["objects"] = checksums
            elif row["status"] == "done":
                row["objects"] = {}  # variables of fewer dimensions lie in the first blocks alone
            row |= {"seconds": round(time.perf_counter() - start, 3), "peak_mb": _peak_mb()}
            _plan_of(books, job, kept)
            books.put_row(row)
    except UnwritableError as error:
        return {"block": key, "status": "unwritable", "error": str(error)}
    except StoreError as error:  # it could not be read for a moment
        return row | failed(error)
    return row


def _plan_of(books: Books, job: str, kept: int) -> Plan:
    """The plan, if it is still that of our job: a driver may be gone, and its tasks go on."""
    plan = books.plan(NEXT if kept else PRESENT)
    if plan is None and not books.target.exists():
        raise UnwritableError(books.target.name, rule="is not there, or this worker does not see it", fix=SHARED)
    if plan is None or plan.job != job or plan.drafting:
        raise UnwritableError(books.target.name, rule="was replaced by another job", fix="let that one finish")
    return plan


def failed(error: BaseException) -> dict[str, Any]:
    """What a row says of a failure; a read that failed names its scene, address and window."""
    where = {name: getattr(error, name) for name in ("scene", "url", "window") if hasattr(error, name)}
    return {"status": "failed", "error": f"{type(error).__name__}: {error}", **where}


def _peak_mb() -> int | None:
    """Most memory that this process has held so far."""
    try:
        import resource
    except ImportError:  # Windows
        return None
    unit = 1 if sys.platform == "darwin" else 1024
    return round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * unit / 1e6)
