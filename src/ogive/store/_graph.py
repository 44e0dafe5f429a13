"""A minimal scheduler that computes the graph of one block in the thread of its task."""

import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from dask.core import iskey
from dask.local import get_sync
from dask.task_spec import Alias, DataNode, Task

_MAX_UNORDERED_TASKS = 48
"""The size of a graph up to which the order of its tasks does not matter for memory. A block of matches has some 30
tasks, and Dask's scheduler takes longer to order them than all but the matching take to run."""


def compute_keys(graph: Mapping[Any, Any], keys: Sequence[Any]) -> list[Any]:
    """Compute these keys of a graph.

    Examples
    --------
    >>> from dask.task_spec import TaskRef
    >>> graph = {"a": np.arange(3), "b": Task("b", len, TaskRef("a")), "c": Task("c", pow, TaskRef("b"), 2)}
    >>> compute_keys(graph, ["c", "b"]), compute_keys({"a": -2, "b": (abs, "a")}, ["b"])
    ([9, 3], [2])
    """
    graph = {key: Alias(key, node) if iskey(node) and node in graph else node for key, node in graph.items()}
    values = {key: node for key, node in graph.items() if not isinstance(node, Task | Alias | DataNode)}
    if len(graph) > _MAX_UNORDERED_TASKS or not all(isinstance(value, np.ndarray) for value in values.values()):
        return list(get_sync(graph, list(keys)))
    remaining_uses = Counter(
        [*keys, *(source for key in graph.keys() - values.keys() for source in graph[key].dependencies)]
    )
    waiting = list(keys)
    while waiting:
        key = waiting.pop()
        if key in values:
            continue
        sources = graph[key].dependencies
        if missing := [source for source in sources if source not in values]:
            waiting += [key, missing[0]]
            continue
        values[key] = graph[key](values)
        remaining_uses.subtract(sources)
        for source in sources:
            if not remaining_uses[source]:
                del values[source]
    return [values[key] for key in keys]


def gather_futures(graph: dict[Any, Any]) -> dict[Any, Any]:
    """Replace the chunks of persisted arrays by their values: a worker that computes a block alone cannot get them."""
    distributed = sys.modules.get("distributed")
    if distributed is None:
        return graph
    return graph | {key: node.result() for key, node in graph.items() if isinstance(node, distributed.Future)}
