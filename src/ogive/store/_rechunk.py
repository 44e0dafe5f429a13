"""Rechunking a result to the blocks of the store that it continues, where its job allows that."""

import xarray as xr

from ..core._storage._ledger import Plan
from ..core.blocks import Chunks, find_jobs

_SPATIAL = ("y", "x")


def adopt_stored_tiles(plan: Plan, ds: xr.Dataset) -> xr.Dataset:
    """Rechunk a dataset to a store's tiles; return the dataset itself if they are equal, or must not be adopted."""
    return _adopt(ds, {dim: plan.blocks.get(dim, ()) for dim in _SPATIAL})


def adopt_stored_batches(plan: Plan, ds: xr.Dataset) -> xr.Dataset:
    """Do the same along the other dimensions: a GPU takes larger batches than a store may have."""
    return _adopt(ds, {dim: sizes for dim, sizes in plan.blocks.items() if dim not in _SPATIAL})


def _adopt(ds: xr.Dataset, stored: Chunks) -> xr.Dataset:
    if any(sum(sizes) != ds.sizes.get(dim) for dim, sizes in stored.items()):
        return ds
    for context in find_jobs(ds):
        chunks = dict(zip(context.dims, context.array.chunks, strict=True))
        if any(chunks.get(dim) != sizes for dim, sizes in stored.items()) and context.job.adopts_chunks(
            context, stored
        ):
            return _rechunk(ds, stored)
    return ds


def _rechunk(ds: xr.Dataset, chunks: Chunks) -> xr.Dataset:
    lazy = {name: array.variable for name, array in ds.data_vars.items() if array.chunks is not None}
    return ds.assign({name: v.chunk({dim: chunks[dim] for dim in chunks if dim in v.dims}) for name, v in lazy.items()})
