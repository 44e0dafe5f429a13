"""Replacing the series of a run after an update. New pairs change the mean map, and with it every cell."""

from typing import Any

import numpy as np
import xarray as xr

from ... import store
from ...core import provenance
from ...core._storage import storage_of
from ...core._storage._ledger import COMPLETE, STATUS, attributes_of, is_store
from ...core._storage.objects import Folder
from ...core._storage.paths import AnyPath, BucketPath
from ...core._velocity.corrections import CORRECTIONS
from ...store._append_state import APPENDED
from ...store._lost import is_intact
from ..config import MAP, SERIES

SERIES_NEXT = "series.next.zarr"
"""Name of the temporary store that holds the updated series until it is complete."""


def update_series(series: xr.Dataset, output: AnyPath, write_options: dict[str, Any]) -> None:
    """Write the series unless the stored one is the same. In a folder, the old one stays until the new is complete."""
    _replace_series(output)
    path = output / SERIES
    old = store.open_velocity(path) if is_intact(storage_of(path)) else None
    is_current = old is not None and _is_same(old, series)
    can_swap = old is not None and not isinstance(output, BucketPath)
    if can_swap and not is_current:
        store.write(series, output / SERIES_NEXT, **write_options, overwrite=True, resume=True)
        _replace_series(output)
        return
    store.remove(storage_of(output / SERIES_NEXT))
    if not is_current:
        store.write(series, path, **write_options, overwrite=True, resume=True)


def _is_same(old: xr.Dataset, series: xr.Dataset) -> bool:
    """Test whether a stored series has the pairs, steps, settings and windows of a planned one."""
    return (
        all(old.attrs[name] == series.attrs[name] for name in ("method", "parameters"))
        and set(old.variables) == set(series.variables)
        and read_steps(old) == read_steps(series)
        and provenance.read(old).get(APPENDED, []) == provenance.read(series).get(APPENDED, [])
        and np.array_equal(series["time_bnds"].values, old["time_bnds"].values)
    )


def _replace_series(output: AnyPath) -> None:
    """Replace the old series with the new one, if that is complete. A second call finishes an interrupted one."""
    new = storage_of(output / SERIES_NEXT)
    old = storage_of(output / SERIES)
    if not (isinstance(new, Folder) and isinstance(old, Folder) and is_finished_store(new.path)):
        return
    ledger = new.sidecar(".ledger")
    if ledger.exists():
        store.remove(old)
        ledger.rename(old.sidecar(".ledger"))
    new.rename(old)


def remove_series(output: AnyPath) -> None:
    """Delete a run's series, any unfinished update of it, and the mean map and corrections that both use."""
    for name in (SERIES_NEXT, SERIES, CORRECTIONS, MAP):
        store.remove(storage_of(output / name))


def is_finished_store(path: AnyPath) -> bool:
    """Return True if there is a complete store at the path."""
    return is_store(storage_of(path)) and attributes_of(storage_of(path)).get(STATUS) == COMPLETE


def read_steps(ds: xr.Dataset) -> list[dict[str, Any]]:
    """Return the steps in the provenance of a dataset."""
    steps: list[dict[str, Any]] = provenance.read(ds).get("steps", [])
    return steps
