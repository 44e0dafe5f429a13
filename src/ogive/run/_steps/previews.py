"""Previews on the workers of a cluster."""

from collections.abc import Callable, Iterator
from dataclasses import asdict
from functools import partial
from typing import Any

import cloudpickle
import pystac
import xarray as xr

from ... import options
from ...cluster._affinity import Task
from ...cluster._execute import execute
from ...core._runtime.progress import count_parts
from ...core._runtime.tasks import cut_evenly
from ...cube._open import open_previews
from ...cube._previews import read_usable_fractions
from ...cube._subset import restrict_scenes
from ...errors import ReadError
from ...store._tasks import run_packed
from ..config import RunConfig
from .sharing import must_read_here

GetClient = Callable[[], Any]
"""A function that returns the client of a run, or None. It may start the cluster."""

_TASK_SCENES = 16
"""The scenes of one task. A worker reads as many remote scenes at once."""
_MIN_SCENES = 33
"""Fewer scenes are previewed here, which takes less time than asking a cluster."""


def preview_on_workers(
    config: RunConfig, items: list[pystac.Item], cube: xr.Dataset, get_client: GetClient
) -> dict[str, float]:
    """Return, by id, the usable fractions of the scenes that workers could read; none without a cluster.

    The caller reads all other scenes itself. So a worker that lacks a file or a key never makes a scene unreadable.
    """
    client = None if must_read_here(config) or len(items) < _MIN_SCENES else get_client()
    if client is None:
        return {}
    preview = open_previews(items, cube, config.cube.band, config.cube.sign)
    ids = preview["scene_id"].values
    batches = [range(len(ids))[part] for part in cut_evenly(len(ids), _TASK_SCENES)]

    def list_tasks() -> Iterator[Task]:
        for number, batch in enumerate(batches):
            image, mask = (restrict_scenes(preview.variables[name], frozenset(batch)) for name in ("image", "mask"))
            function = cloudpickle.dumps(partial(_read_batch, image, mask, batch))
            yield f"preview.{number}", (function, asdict(options.current()))

    def read_fractions() -> Iterator[tuple[int, float]]:
        for _, result in execute(run_packed, list_tasks(), client=client, n_tasks=len(batches)):
            if not isinstance(result, BaseException):
                yield from result.items()

    return {ids[k]: fraction for k, fraction in count_parts(read_fractions(), len(ids))}


def _read_batch(image: xr.Variable, mask: xr.Variable, scenes: range) -> dict[int, float]:
    outcomes = zip(scenes, read_usable_fractions(image, mask, scenes), strict=True)
    return {k: outcome for k, outcome in outcomes if not isinstance(outcome, ReadError)}
