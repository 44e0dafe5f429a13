"""What a lazy dataset is computed from, told without computing it: functions, numbers in memory, stores and scenes.

Dask names the steps of a graph at random or by the place of things in memory, so its names differ from one run of a
script to the next. Here a step is a checksum of its function, of what it is given, and of the steps before it. Scenes
are known by their ids: an address may be signed, and change from day to day.
"""

import re
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from graphlib import TopologicalSorter
from importlib.metadata import PackageNotFoundError, version
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from dask.blockwise import Blockwise
from dask.highlevelgraph import HighLevelGraph

from ...core._jit.cache import PACKAGE, source_stamp
from ...core._tokenize.bytecode import state
from ...core._tokenize.values import HOW, VERSION, Look, joined
from ...cube import Scene, SceneStack
from ...track.blocks import Windows

STORE = "store-"
"""What the names of arrays begin with that are read from a store of ours; then come a random head, the state
of the store, and its writing."""
_OWN_HEAD = re.compile(rf"(?<={STORE})[0-9a-f]{{32}}-")
"""What sets the variables of an opened store apart for Dask; it is no part of a computation."""
_STATE = re.compile(rf"{STORE}([0-9a-f]{{64}})\.([0-9a-f]*)-")
_RANDOM = re.compile(r"[0-9a-f]{32,}")
"""How names end that dask gives."""
_BUILDS_GRAPHS = ("dask", "numpy", "xarray")
"""Packages whose releases may give the same computation other steps; Python gives the same function another code."""
_CHECKSUMS = "checksums"
"""The entry of `built_by` with the version of the hash; records of version 1 lack it."""


@dataclass(frozen=True)
class Computation:
    """What a dataset is computed from.

    Parameters
    ----------
    steps : str
        Checksum of all steps, whatever versions they are made by.
    writings : str
        Checksum of when the stores were written that it reads: the same steps may have given others, from other files.
    sources : dict of str to str
        Checksums of the files of this package that take part.
    built_by : dict of str to str
        Versions that may give the same computation other steps.
    unseen : list of str
        Things that no checksum tells apart.
    steps_version_1 : str
        `steps` by the first version of the hash.
    """

    steps: str
    writings: str
    sources: dict[str, str]
    built_by: dict[str, str]
    unseen: list[str]
    steps_version_1: str

    def comparable_to(self, record: Mapping[str, Any]) -> "Computation":
        """Return the computation with the version of the hash that a store's record has."""
        if not record or _CHECKSUMS in record["built_by"]:
            return self
        built_by = {name: value for name, value in self.built_by.items() if name != _CHECKSUMS}
        weak = ["large arrays with equal row and column sums, in a store of an earlier version"]
        unseen = self.unseen + weak * (self.steps != self.steps_version_1)
        return replace(self, steps=self.steps_version_1, built_by=built_by, unseen=unseen)


def computation(ds: xr.Dataset) -> Computation:
    """What the lazy variables of a dataset are computed from.

    Examples
    --------
    >>> ones = xr.Dataset({"vx": (("y", "x"), da.ones((4, 4), chunks=2))})
    >>> computation(ones + 1) == computation(ones + 1)
    True
    >>> computation(ones + 1).steps == computation(ones + 2).steps
    False
    """
    look = Look()
    lazy = {str(name): variable.data for name, variable in ds.variables.items() if variable.chunks is not None}
    steps = _hash_arrays(look, lazy)
    steps_version_1 = _hash_arrays(Look(version=1), lazy) if look.saw_large else steps
    writings = joined("stores", [writing.encode() for writing in sorted(look.writings)])
    sources = {file.relative_to(PACKAGE).as_posix(): source_stamp(file)[:16] for file in sorted(look.files)}
    built_by = {"python": ".".join(map(str, sys.version_info[:2]))} | {name: _version(name) for name in _BUILDS_GRAPHS}
    built_by[_CHECKSUMS] = str(VERSION)
    return Computation(steps, writings.hex(), sources, built_by, sorted(look.unseen), steps_version_1)


def _hash_arrays(look: Look, arrays: Mapping[str, Any]) -> str:
    return joined("arrays", [name.encode() + look(array) for name, array in sorted(arrays.items())]).hex()


def _version(name: str) -> str:
    try:
        return version(name)
    except PackageNotFoundError:  # a source tree on the path
        return "unknown"


def _scenes(look: Look, value: SceneStack) -> Iterable[bytes]:
    return map(look, (value.scenes, value.kind, value.resampling, value.geobox))


def _scene(look: Look, value: Scene) -> Iterable[bytes]:
    """Which files they are; not where."""
    bands = [(b.asset.scene, b.asset.url.rsplit("/", 1)[-1], b.scale, b.offset) for b in value.bands]
    return map(look, (bands, value.mask and value.mask.url.rsplit("/", 1)[-1], value.decoder))


def _dask(look: Look, value: da.Array) -> Iterable[bytes]:
    if value.name not in look.names:
        _graph(look, value.dask)
    return [look.names[value.name]]


def _graph(look: Look, graph: HighLevelGraph) -> None:
    """Name every step by what it does."""
    for name in TopologicalSorter(graph.dependencies).static_order():
        if name in look.names:
            continue
        layer, plain = graph.layers[name], _OWN_HEAD.sub("", name)
        if stored := _STATE.search(plain):
            look.names[name] = joined(stored[1], [_RANDOM.sub("", plain).encode()])
            look.writings.add(stored[2])
        elif isinstance(layer, Blockwise):
            look.names[name] = joined("all blocks", _blockwise(look, layer, graph))
        else:
            _blocks(look, name, layer)


def _blockwise(look: Look, layer: Blockwise, graph: HighLevelGraph) -> Iterable[bytes]:
    """A step that is one function for all blocks."""
    given = getattr(layer.task, "kwargs", {})
    if isinstance(given.get("source"), Windows) and (scenes := _scenes_of(given["source"])):
        # What `track` makes: pairs and scenes count, not their places in a cube, nor how it is cut.
        batches = graph.layers[str(layer.indices[0][0])]
        rows = [row for key in sorted(batches) for row in batches[key]]
        pairs = [[scenes[scene] for scene in row.flat] for row in rows]
        return map(look, (pairs, given["kernel"], given["prior"], given["unreadable"]))
    look.names |= {name: f"input {k}".encode() for k, name in enumerate(layer.io_deps)}
    about = layer.task, layer.indices, layer.io_deps, layer.output_indices, layer.new_axes, layer.concatenate
    return map(look, about)


def _blocks(look: Look, name: str, layer: Mapping[Any, Any]) -> None:
    """A step that has a task for each block."""
    kinds = {key[0] if isinstance(key, tuple) else key for key in layer}
    look.names |= {kind: f"here {_RANDOM.sub('', str(kind))}".encode() for kind in kinds}
    found = joined("blocks", sorted(joined("block", (look(key), look(task))) for key, task in layer.items()))
    look.names |= {kind: joined(found.hex(), [look.names[kind]]) for kind in kinds}
    look.names.setdefault(name, found)


def _scenes_of(source: Windows) -> list[Scene] | None:
    """The scenes of a cube that is read window by window, in its order; None for one in memory."""
    found = []
    for variable in (source.image, source.mask):
        lazy = state(variable)["_data"]
        while not isinstance(getattr(lazy, "array", None), SceneStack):
            if not hasattr(lazy, "array"):
                return None
            lazy = lazy.array
        chosen = np.arange(len(lazy.array.scenes))[lazy.key.tuple[0]]
        found.append([lazy.array.scenes[k] for k in np.atleast_1d(chosen)])
    return found[0] if found[0] == found[1] else None


HOW[:0] = [(da.Array, _dask), (SceneStack, _scenes), (Scene, _scene)]
