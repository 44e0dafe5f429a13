"""The identity of a lazy dataset, found without computing it: its functions, arrays in memory, stores and scenes.

Dask names the steps of a graph at random or by addresses in memory, so its names differ from one run of a script to the
next. Here a step is a checksum of its function, its arguments and the steps before it, unless it is a `BlockJob` that
states its own identity. Scenes are identified by their ids: a URL may be signed, and change from day to day.
"""

import re
import sys
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from graphlib import TopologicalSorter
from importlib.metadata import PackageNotFoundError, version
from typing import Any

import dask.array as da
import xarray as xr
from dask.blockwise import Blockwise

from ...core._jit.cache import PACKAGE, source_stamp
from ...core._tokenize.bytecode import is_library
from ...core._tokenize.values import VERSION, Tokenizer, hash_parts
from ...core.blocks import JobContext, job_of_layer
from ...cube import Scene, SceneStack

STORE_PREFIX = "store-"
"""Prefix of the names of arrays that are read from an ogive store; a random head, the store's state and the id of its
writing follow."""
_OWN_HEAD = re.compile(rf"(?<={STORE_PREFIX})[0-9a-f]{{32}}-")
"""The random head, which sets the variables of an opened store apart for Dask; it is no part of a computation."""
_STATE = re.compile(rf"{STORE_PREFIX}([0-9a-f]{{64}})\.([0-9a-f]*)-")
_RANDOM = re.compile(r"[0-9a-f]{32,}")
"""The token at the end of Dask's names."""
_BUILDS_GRAPHS = ("dask", "numpy", "xarray")
"""Packages whose releases may give the same computation other steps, as Python's give a function other byte code."""
_CHECKSUMS = "checksums"
"""The entry of `built_by` with the version of the hash; records of version 1 lack it."""


@dataclass(frozen=True)
class Computation:
    """The identity of a lazy dataset.

    Parameters
    ----------
    steps : str
        Checksum of all steps, regardless of the versions that run them.
    writings : str
        Checksum of the writes that made the stores which it reads: the same steps may have given other values, from
        other files.
    sources : dict of str to str
        Checksums of the files of this package that take part.
    built_by : dict of str to str
        Versions that may give the same computation other steps.
    unseen : list of str
        Inputs that the checksums do not cover.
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


def identify_computation(ds: xr.Dataset) -> Computation:
    """Identify what the lazy variables of a dataset are computed from.

    Examples
    --------
    >>> ones = xr.Dataset({"vx": (("y", "x"), da.ones((4, 4), chunks=2))})
    >>> identify_computation(ones + 1) == identify_computation(ones + 1)
    True
    >>> identify_computation(ones + 1).steps == identify_computation(ones + 2).steps
    False
    """
    tokenizer = Tokenizer(rules=_RULES)
    lazy = {str(name): variable.data for name, variable in ds.variables.items() if variable.chunks is not None}
    steps = _hash_arrays(tokenizer, lazy)
    steps_version_1 = _hash_arrays(Tokenizer(version=1, rules=_RULES), lazy) if tokenizer.saw_large else steps
    writings = hash_parts("stores", [writing.encode() for writing in sorted(tokenizer.write_ids)])
    sources = {file.relative_to(PACKAGE).as_posix(): source_stamp(file)[:16] for file in sorted(tokenizer.files)}
    built_by = {"python": ".".join(map(str, sys.version_info[:2]))} | {name: _version(name) for name in _BUILDS_GRAPHS}
    built_by[_CHECKSUMS] = str(VERSION)
    return Computation(steps, writings.hex(), sources, built_by, sorted(tokenizer.unhashed), steps_version_1)


def _hash_arrays(tokenizer: Tokenizer, arrays: Mapping[str, Any]) -> str:
    return hash_parts("arrays", [name.encode() + tokenizer(array) for name, array in sorted(arrays.items())]).hex()


def _version(name: str) -> str:
    try:
        return version(name)
    except PackageNotFoundError:  # a source tree on the path
        return "unknown"


def _hash_stack(tokenizer: Tokenizer, stack: SceneStack) -> Iterable[bytes]:
    return map(tokenizer, (stack.scenes, stack.kind, stack.resampling, stack.geobox))


def _hash_scene(tokenizer: Tokenizer, scene: Scene) -> Iterable[bytes]:
    """Hash the names of a scene's files, not their locations."""
    bands = [(b.asset.scene, b.asset.url.rsplit("/", 1)[-1], b.scale, b.offset) for b in scene.bands]
    return map(tokenizer, (bands, scene.mask and scene.mask.url.rsplit("/", 1)[-1], scene.decoder))


def _hash_dask_array(tokenizer: Tokenizer, array: da.Array) -> Iterable[bytes]:
    if array.name not in tokenizer.names:
        _hash_steps(tokenizer, array)
    return [tokenizer.names[array.name]]


def _hash_steps(tokenizer: Tokenizer, array: da.Array) -> None:
    """Give every step of an array's graph a checksum in `tokenizer.names`."""
    for name in TopologicalSorter(array.dask.dependencies).static_order():
        if name in tokenizer.names:
            continue
        layer, plain = array.dask.layers[name], _OWN_HEAD.sub("", name)
        if stored := _STATE.search(plain):
            tokenizer.names[name] = hash_parts(stored[1], [_RANDOM.sub("", plain).encode()])
            tokenizer.write_ids.add(stored[2])
        elif isinstance(layer, Blockwise):
            job = job_of_layer(layer)
            stated = None if job is None else _hash_job(tokenizer, layer, JobContext(job, name, array))
            tokenizer.names[name] = hash_parts(
                "all blocks", _hash_blockwise(tokenizer, layer) if stated is None else stated
            )
        else:
            _hash_tasks(tokenizer, name, layer)


def _hash_job(tokenizer: Tokenizer, layer: Any, context: JobContext) -> list[bytes] | None:
    """Hash the identity that a job states; None if it states none."""
    identity = context.job.identity(context)
    if identity is None:
        return None
    code = tokenizer(type(context.job))  # of a class of this package, this records the file
    # The job cannot know the constants and keywords that Dask calls it with.
    arguments: list[Any] = sorted(layer.task.kwargs.items())
    for value in (layer.task.func, *(value for value, axes in layer.indices if axes is None)):
        if isinstance(value, partial) and value.func is context.job:
            arguments.append((value.args, value.keywords))
        elif value is not context.job:
            arguments.append(value)
    checksums = [tokenizer(value) for value in (*identity, *arguments)]
    return checksums if is_library(type(context.job)) else [*checksums, code]


def _hash_blockwise(tokenizer: Tokenizer, layer: Blockwise) -> Iterable[bytes]:
    """Hash a step that applies one function to all blocks."""
    tokenizer.names |= {name: f"input {k}".encode() for k, name in enumerate(layer.io_deps)}
    parts = layer.task, layer.indices, layer.io_deps, layer.output_indices, layer.new_axes, layer.concatenate
    return map(tokenizer, parts)


def _hash_tasks(tokenizer: Tokenizer, name: str, layer: Mapping[Any, Any]) -> None:
    """Hash a step that has a task of its own for each block."""
    prefixes = {key[0] if isinstance(key, tuple) else key for key in layer}
    tokenizer.names |= {prefix: f"here {_RANDOM.sub('', str(prefix))}".encode() for prefix in prefixes}
    checksum = hash_parts(
        "blocks", sorted(hash_parts("block", (tokenizer(key), tokenizer(task))) for key, task in layer.items())
    )
    tokenizer.names |= {prefix: hash_parts(checksum.hex(), [tokenizer.names[prefix]]) for prefix in prefixes}
    tokenizer.names.setdefault(name, checksum)


_RULES = ((da.Array, _hash_dask_array), (SceneStack, _hash_stack), (Scene, _hash_scene))
