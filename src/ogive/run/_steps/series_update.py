"""Updating the series of a run: tiles that new pairs touch are inverted again, and the others are copied."""

import logging
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from dask.highlevelgraph import HighLevelGraph
from numpy.typing import NDArray

from ... import flags, store
from ...core import provenance
from ...core._runtime.words import format_count
from ...core._storage import storage_of
from ...core._storage._ledger import COMPLETE, STATUS, attributes_of, is_store
from ...core._storage.objects import Folder
from ...core._storage.paths import AnyPath, BucketPath
from ...core._velocity.corrections import CORRECTIONS
from ...core._velocity.rock_check import SERIES_CHECK, read_check
from ...store._append_state import APPENDED
from ...store._lost import is_intact
from ..config import MAP, SERIES

log = logging.getLogger("ogive")

SERIES_NEXT = "series.next.zarr"
"""Name of the temporary store that holds the updated series until it is complete."""
_NO_SERIES_FLAGS = np.uint16(flags.TOO_FEW_PAIRS | flags.SCREENED | flags.TOO_NARROW | flags.NOT_ASKED)
"""Flags of a pixel that has no series at all, in any window."""


def update_series(velocity: xr.Dataset, series: xr.Dataset, output: AnyPath, write_options: dict[str, Any]) -> None:
    """Invert the tiles that new pairs touch, or all tiles if the windows or parameters have changed."""
    _replace_series(output)
    path = output / SERIES
    old = store.open_velocity(path) if is_intact(storage_of(path)) else None
    n_new_pairs = None if old is None else _count_new_pairs(old, series)
    if n_new_pairs and isinstance(output, BucketPath):  # a bucket cannot swap two stores at once
        n_new_pairs = None
    if old is not None and n_new_pairs:
        first_new_pair = velocity.sizes["mid_date"] - n_new_pairs
        touched = _find_touched_tiles(velocity.isel(mid_date=slice(first_new_pair, None)))
        if touched.any():
            touched |= _find_outgrown_tiles(old, series)
            log.info("%s: new vectors in %d of %s", path.name, touched.sum(), format_count(touched.size, "tile"))
            merged = _merge_series(series, old, touched)
            store.write(merged, output / SERIES_NEXT, **write_options, overwrite=True, resume=True)
            _replace_series(output)
            return
    store.remove(storage_of(output / SERIES_NEXT))
    if n_new_pairs is None:  # the old series is missing, or cannot be extended
        store.write(series, path, **write_options, overwrite=True, resume=True)


def _count_new_pairs(old: xr.Dataset, series: xr.Dataset) -> int | None:
    """Count the pairs appended since the old series was computed; None if that series cannot be extended."""
    old_appends = provenance.read(old).get(APPENDED, [])
    appends = provenance.read(series).get(APPENDED, [])
    steps = read_steps(series)
    old_steps = read_steps(old)
    can_extend = (
        all(old.attrs[name] == series.attrs[name] for name in ("method", "parameters"))
        and set(old.variables) == set(series.variables)
        and not (_is_widened(old) or _is_widened(series))
        and old_steps[: len(steps)] == steps
        and all(step["step"] == "update" for step in old_steps[len(steps) :])
        and appends[: len(old_appends)] == old_appends
        and all(old.chunksizes[dim] == series.chunksizes[dim] for dim in ("y", "x"))
        and np.array_equal(series["time_bnds"].values[: old.sizes["time"], 0], old["time_bnds"].values[:, 0])
    )
    if not can_extend:
        return None
    return sum(int(entry["pairs"]) for entry in appends[len(old_appends) :])


def _is_widened(series: xr.Dataset) -> bool:
    """Return True if the check on stable ground has widened the errors, which new pairs then change in all tiles."""
    check = read_check(series.attrs, SERIES_CHECK)
    return check is not None and bool(check.added.any())


def _find_touched_tiles(new: xr.Dataset) -> NDArray[np.bool_]:
    """Find the tiles in which any of these pairs was matched.

    A failed match counts too, because failures decide which baselines a cell drops.
    """
    was_matched = new["vx"].notnull() | flags.failed(new["flag"])
    return _any_in_tiles(was_matched.any("mid_date").data)


def _find_outgrown_tiles(old: xr.Dataset, series: xr.Dataset) -> NDArray[np.bool_]:
    """Find the tiles that have a value in a time window which ended at the last image and has now become longer."""
    has_grown = series["time_bnds"].values[: old.sizes["time"], 1] != old["time_bnds"].values[:, 1]
    has_value = old["vx"].isel(time=has_grown).notnull().any("time")
    return _any_in_tiles(has_value.transpose("y", "x").data)


def _any_in_tiles(cells: da.Array) -> NDArray[np.bool_]:
    """Reduce a lazy mask (y, x) to one value for each chunk: True if any cell of the chunk is True."""
    one_per_tile = [(1,) * n_tiles for n_tiles in cells.numblocks]
    tiles = da.map_blocks(np.any, cells, keepdims=True, chunks=one_per_tile)
    return np.asarray(tiles.compute())


def _merge_series(series: xr.Dataset, old: xr.Dataset, touched: NDArray[np.bool_]) -> xr.Dataset:
    """Return the new series, with untouched tiles copied from the old one."""
    merged = series.copy()
    n_windows = series.sizes["time"]
    for name, variable in series.data_vars.items():
        old_data = old[name].variable.transpose(*variable.dims).data
        if "time" in variable.dims:
            old_data = old_data.map_blocks(
                _pad_windows, str(name), n_windows, chunks=variable.chunks, dtype=variable.dtype
            )
        merged[name] = variable.copy(data=_select_blocks(variable.data, old_data, touched))
    earlier_updates = read_steps(old)[len(read_steps(series)) :]
    update_step = {"step": "update", "tiles": np.argwhere(touched).tolist(), "windows": n_windows}
    for step in [*earlier_updates, update_step]:
        merged = provenance.record(merged, **step)
    return merged


def _pad_windows(block: NDArray[Any], name: str, n_windows: int) -> NDArray[Any]:
    """Extend a block of the old series to `n_windows` time windows; the added windows have no observations."""
    last = block[-1:]
    if name == "flag":
        no_series = last & _NO_SERIES_FLAGS
        padding = np.where(no_series, no_series, np.uint16(flags.GAP))
    elif name == "count":
        padding = last * 0  # no pairs; NaN where the pixel has no series
    else:
        padding = np.full_like(last, np.nan)
    new_windows = np.repeat(padding.astype(block.dtype), n_windows - len(block), axis=0)
    return np.concatenate([block, new_windows])


def _select_blocks(fresh: da.Array, old: da.Array, touched: NDArray[np.bool_]) -> da.Array:
    """Take touched tiles from `fresh` and all others from `old`; the remaining blocks are never computed."""
    name = f"chosen-{fresh.name}"
    blocks: dict[Any, Any] = {}
    for index in np.ndindex(fresh.numblocks):
        tile = index[-2:]
        source = fresh if touched[tile] else old
        blocks[(name, *index)] = (source.name, *index)
    sources: Any = [fresh, old]
    graph = HighLevelGraph.from_collections(name, blocks, sources)
    return da.Array(graph, name, fresh.chunks, fresh.dtype)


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
