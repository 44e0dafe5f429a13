"""The mean map of a run: its store, and what the report says of it."""

import logging
import zlib
from collections.abc import Callable
from functools import partial
from typing import Any

import numpy as np
import xarray as xr

from ... import store
from ...core._storage import storage_of
from ...core._storage.paths import as_path
from ...core._velocity.map_variables import OUTLINE
from ...cube._masks import as_mask, number_polygons
from ...errors import command
from ...invert import mean_map
from ...invert._carried_map import read_carried_ice
from .._current import is_current
from ..config import MAP, VELOCITY, RunConfig
from .ice import find_outlines, rasterize_ice
from .memory import limit_threads
from .records import hash_content
from .stable import load_ground
from .writing import hash_store_inputs, renew_store

log = logging.getLogger("ogive")


def estimate_run_map(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Return the mean map of these pairs, with the outlines of the run."""
    with limit_threads(config):
        return mean_map(velocity, ice=_mask_all_ice(config, velocity))


def write_map(
    config: RunConfig, velocity: xr.Dataset, *, watch: Callable[..., None] | None = None, **options: Any
) -> xr.Dataset:
    """Write the mean map of these pairs, and return it. The pairs from `write_velocity` carry it already.

    The options are those of `write_velocity`. `watch` is accepted, but is not called for this store.
    """
    mean = estimate_run_map(config, velocity)
    chunks = {axis: velocity["vx"].chunksizes.get(axis, (-1,))[0] for axis in ("y", "x")}
    path = as_path(config.output) / MAP
    write = partial(store.write, mean.chunk(chunks), path, overwrite=True, resume=True, **options)
    renew_store(config, MAP, velocity, write, hash_ice(config, velocity))
    mean.encoding["source"] = storage_of(path).name  # as if opened, so that figures find the scene of the run
    return mean


def renew_map(config: RunConfig, velocity: xr.Dataset, **options: Any) -> xr.Dataset:
    """Return the mean map of the run's stored pairs; write it first if it is missing or old."""
    output = as_path(config.output)
    if is_current(output, MAP, hash_store_inputs(velocity, hash_ice(config, velocity)), [output / MAP]):
        return store.open_velocity(output / MAP).compute()
    return write_map(config, velocity, **options)


def warn_of_other_ice(config: RunConfig, velocity: xr.Dataset) -> None:
    """Warn if a run's pairs were corrected with other ice than its settings give now, as after a stopped rerun."""
    then = read_carried_ice(velocity)
    now = _mask_all_ice(config, velocity)
    if then is not None and now is not None and not np.array_equal(then.values, now.values):
        text = "%s: was corrected with other masks than those of run.json, so only the map follows these. Fix: %s"
        log.warning(text, as_path(config.output) / VELOCITY, command("ogive", "update", config.output))


def mask_ice_cells(config: RunConfig, velocity: xr.Dataset) -> xr.DataArray | None:
    """Return a mask of the cells that the mean map takes for outlined ice; None without outlines."""
    ice = rasterize_ice(config, velocity)
    return as_mask(ice, velocity, "ice") if isinstance(ice, np.ndarray) else None


def _mask_all_ice(config: RunConfig, velocity: xr.Dataset) -> xr.DataArray | None:
    """Return a mask of the outlined ice and of other ground that moves: on both, long pairs may falsely read zero.

    The mask's coordinate `OUTLINE` numbers the polygons, so that the map fits a change of speed for each separately.
    """
    ice = mask_ice_cells(config, velocity)
    ground = load_ground(config, velocity)
    if ice is None:
        return None
    outlines = find_outlines(config)
    if outlines is not None:
        numbers = number_polygons(outlines, velocity, crs=config.stable.crs)
        ice = ice.assign_coords({OUTLINE: (ice.dims, numbers)})
    if ground is None or "moving" not in ground.coords:
        return ice
    return ice.copy(data=ice.values | ground["moving"].values)


def hash_ice(config: RunConfig, velocity: xr.Dataset) -> str:
    """Return the checksum of the outlines that the mean map gets."""
    ice = _mask_all_ice(config, velocity)
    if ice is None:
        return ""
    outline_checksum = zlib.crc32(ice[OUTLINE].values.tobytes()) if OUTLINE in ice.coords else None
    return hash_content([np.packbits(ice.values).tobytes().hex(), outline_checksum])
