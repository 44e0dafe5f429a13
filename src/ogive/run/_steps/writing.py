"""Write a store of a run, at once or by way of a temporary one."""

from collections.abc import Callable
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

import xarray as xr

from ... import store
from ...core._storage import storage_of
from ...core._storage._ledger import Ledger
from ...core._storage.paths import as_path
from ...store._lost import is_intact
from ...store._resume import identify_dataset, read_origin, write_origin
from ...store._schema import IS_FLAT
from ..config import RunConfig
from .records import hash_content
from .sharing import share_rasters


def write_store(
    config: RunConfig, dataset: xr.Dataset, name: str, *, watch: Callable[..., None] | None = None, **options: Any
) -> None:
    """Write a store into a run's folder. `watch` is called as in `store.write`, with the path as first argument."""
    path = as_path(config.output) / name
    on_progress = None if watch is None else partial(watch, str(path))
    options.setdefault("workers", config.workers)
    with share_rasters(config, dataset, options.get("client")):
        store.write(dataset, path, watch=on_progress, **options)


def write_in_two_steps(
    config: RunConfig,
    dataset: xr.Dataset,
    temporary: str,
    finish: Callable[[RunConfig, xr.Dataset], xr.Dataset],
    name: str,
    other_inputs: str = "",
    **options: Any,
) -> None:
    """Write a dataset to the store `temporary`, and what `finish` makes of that to the store `name`.

    Both writes resume. Nothing is written if the store was made from the same dataset and the same `other_inputs`.
    """
    output = as_path(config.output)
    ledger = Ledger(storage_of(output / name))
    origin = hash_content([identify_dataset(dataset), other_inputs, version("ogive")])
    if not is_intact(ledger.target) or read_origin(ledger) != origin:
        if isinstance(output, Path):
            (output / temporary).parent.mkdir(exist_ok=True)
        flat = dataset.copy()
        flat.encoding = {**dataset.encoding, IS_FLAT: True}
        write_store(config, flat, temporary, overwrite=True, resume=True, **options)
        finished = finish(config, store.open_store(output / temporary))
        finished.encoding = dict(dataset.encoding)
        write_store(config, finished, name, overwrite=True, resume=True, **options)
        write_origin(ledger, origin)
    store.remove(storage_of(output / temporary))
