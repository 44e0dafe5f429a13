"""Tokens of Dask graphs, and of users' functions, which may hold lazy arrays.

Dask names the steps of a graph at random or by addresses in memory, so its names differ from one run of a script to the
next. Here a step is a checksum of its function, its arguments and the steps before it, unless it is a `BlockJob` that
states its own identity.
"""

import re
import sys
from collections.abc import Iterable, Mapping
from functools import partial
from graphlib import TopologicalSorter
from typing import Any, Protocol, runtime_checkable

import dask.array as da
from dask.blockwise import Blockwise

from ..blocks import JobContext, job_of_layer
from .bytecode import is_library
from .values import VERSION, Tokenizer, hash_parts

STORE_PREFIX = "store-"
"""Prefix of the names of arrays that are read from an ogive store; a random head, the store's state and the id of its
writing follow."""
_OWN_HEAD = re.compile(rf"(?<={STORE_PREFIX})[0-9a-f]{{32}}-")
"""The random head, which sets the variables of an opened store apart for Dask; it is no part of a computation."""
_STATE = re.compile(rf"{STORE_PREFIX}([0-9a-f]{{64}})\.([0-9a-f]*)-")
_RANDOM = re.compile(r"[0-9a-f]{32,}|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
"""The token at the end of Dask's names: a hash or a UUID."""


@runtime_checkable
class HasIdentity(Protocol):
    """An object whose token is made of some of its values, such as a scene without its signed URLs."""

    def __ogive_identity__(self) -> Iterable[Any]:
        """Return the values that identify the object."""


def make_tokenizer() -> Tokenizer:
    """Return a tokenizer that also knows Dask arrays and objects with an identity."""
    return Tokenizer(rules=((da.Array, _hash_dask_array), (HasIdentity, _hash_identity)))


def code_of(function: Any) -> dict[str, str]:
    """Return the checksum of a user's function, keyed by the versions of Python and of the hash.

    Examples
    --------
    >>> one, two = (eval(f"lambda a: a + {k}", {"__name__": "mine"}) for k in (1, 2))
    >>> code_of(one) == code_of(two)
    False
    """
    name = f"python {sys.version_info[0]}.{sys.version_info[1]} code {VERSION}"
    return {name: make_tokenizer()(function).hex()[:16]}


def _hash_identity(tokenizer: Tokenizer, value: HasIdentity) -> Iterable[bytes]:
    return map(tokenizer, value.__ogive_identity__())


def _hash_dask_array(tokenizer: Tokenizer, array: da.Array) -> Iterable[bytes]:
    if array.name not in tokenizer.names:
        _hash_steps(tokenizer, array)
    return [tokenizer.names[array.name]]


def _hash_steps(tokenizer: Tokenizer, array: da.Array) -> None:
    """Give every step of an array's graph a checksum in `tokenizer.names`."""
    for name in TopologicalSorter(array.dask.dependencies).static_order():
        if name in tokenizer.names:
            continue
        layer = array.dask.layers[name]
        plain = _OWN_HEAD.sub("", name)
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
