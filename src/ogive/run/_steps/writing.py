"""Write a store of a run, at once or by way of a temporary one."""

from collections.abc import Callable
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any

import xarray as xr

from ... import store
from ...core._storage.paths import as_path
from ...store._resume import identify_dataset
from ...store._schema import IS_FLAT
from .._current import Checksums, renew
from ..config import RunConfig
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


def renew_store(config: RunConfig, name: str, source: xr.Dataset, write: Callable[[], object], ice: str = "") -> None:
    """Call `write`, unless the store `name` was made from the same `source` and the ice with the same checksum."""
    output = as_path(config.output)
    renew(output, name, hash_store_inputs(source, ice), [output / name], write)


def hash_store_inputs(source: xr.Dataset, ice: str) -> Checksums:
    """Return the inputs of a stage that computes a store from a lazy dataset."""
    return {"source": identify_dataset(source), "ice": ice, "version": version("ogive")}


def write_in_two_steps(
    config: RunConfig,
    dataset: xr.Dataset,
    temporary: str,
    finish: Callable[[RunConfig, xr.Dataset], xr.Dataset],
    name: str,
    **options: Any,
) -> None:
    """Write a dataset to the store `temporary`, and what `finish` makes of that to the store `name`; both resume.

    The caller removes the temporary store, once the stage is recorded.
    """
    output = as_path(config.output)
    if isinstance(output, Path):
        (output / temporary).parent.mkdir(exist_ok=True)
    flat = dataset.copy()
    flat.encoding = {**dataset.encoding, IS_FLAT: True}
    write_store(config, flat, temporary, overwrite=True, resume=True, **options)
    finished = finish(config, store.open_store(output / temporary))
    finished.encoding = dict(dataset.encoding)
    write_store(config, finished, name, overwrite=True, resume=True, **options)
