"""A store keeps the blocks that it was begun with, whichever tiles and batches `track` has chosen for a job."""

import logging

import xarray as xr

from ..core._storage._ledger import Plan
from ..track.blocks import BATCH, GPU_BATCH, default_tiles
from .explain import blocks_of

log = logging.getLogger("ogive")


def in_tiles_of(plan: Plan, ds: xr.Dataset) -> xr.Dataset:
    """Lazy matches in the tiles of a store; the dataset itself where they fit, or differ for another reason."""
    stored = {dim: plan.blocks.get(dim, ()) for dim in ("y", "x")}
    blocks = blocks_of(ds)
    if blocks is None or any(sum(sizes) != ds.sizes.get(dim) for dim, sizes in stored.items()):
        return ds
    tiles = default_tiles(blocks.cells, blocks.step)
    fits = all(ds["vx"].variable.chunksizes.get(dim) == sizes for dim, sizes in stored.items())
    if fits or len(tiles) == 1 or blocks.tile not in tiles:
        return ds
    other = max(max(sizes) for sizes in stored.values())
    log.info("the store has other blocks than these pairs: track(..., tile=%d) continues it faster", other)
    return _cut(ds, stored)


def in_batches_of(plan: Plan, ds: xr.Dataset) -> xr.Dataset:
    """The same for the large batches of a GPU, where a store has the usual ones."""
    stored, blocks = plan.blocks.get("mid_date", ()), blocks_of(ds)
    if blocks is None or blocks.batch != GPU_BATCH or stored[:1] != (BATCH,) or sum(stored) != ds.sizes.get("mid_date"):
        return ds
    log.info("the store has other blocks than these pairs: track(..., batch=%d) continues it faster", BATCH)
    return _cut(ds, {"mid_date": stored})


def _cut(ds: xr.Dataset, chunks: dict[str, tuple[int, ...]]) -> xr.Dataset:
    lazy = {name: array.variable for name, array in ds.data_vars.items() if array.chunks is not None}
    return ds.assign({name: v.chunk({dim: chunks[dim] for dim in chunks if dim in v.dims}) for name, v in lazy.items()})
