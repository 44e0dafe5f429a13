"""One pass of the mean map over its cells: a task for each block of cells that has a vector."""

from functools import partial
from itertools import pairwise, product
from typing import Any

import dask.array as da
import dask.base
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core._chunks import MAX_BATCH_BYTES, split_spatial_chunks
from ._mean_fit.blocks import CellFitter
from ._mean_fit.model import FIT, Fits, Indices, Mask, Priors, make_empty_fits
from ._pairs import make_operands


def fit_blocks(
    priors: Priors,
    *,
    short_only: bool,
    layers: xr.Dataset,
    has_vector: Mask,
    order: Indices,
    fitter: CellFitter,
    in_columns: bool,
) -> Fits:
    """Fit all cells (y, x); see `passes.FitMap`. `in_columns` says that each block of `layers` is read by itself."""
    fits = make_empty_fits(priors.shape)
    chosen = np.flatnonzero(fitter.pairs.may_be_short) if short_only else np.arange(len(order))
    if not chosen.size:
        return fits
    names = [str(name) for name in layers]
    fit_block = partial(_fit_block, names=names, indices=order[chosen], fitter=fitter.select(chosen))
    arrays = [layers[name] for name in names]
    stored_chunks = next((array.chunksizes for array in arrays if array.chunks and array.ndim == 3), None)
    if stored_chunks is None:
        return fit_block(priors, *(array.values for array in arrays))

    chunks = split_spatial_chunks({axis: stored_chunks[axis] for axis in ("y", "x")}, len(order))
    operands = make_operands([xr.DataArray(priors, dims=("y", "x")), *arrays], chunks)
    lazy = da.blockwise(fit_block, "yx", *operands, token="mean-map", concatenate=True, meta=np.empty((0, 0), FIT))
    windows = {index: window for index, window in _list_windows(chunks).items() if has_vector[window].any()}
    # Other blocks come from whole tiles, and Dask might compute these faster than it lets go of them.
    block_bytes = 4 * len(order) * max(chunks["y"]) * max(chunks["x"])
    batch_size = max(len(windows) if in_columns else MAX_BATCH_BYTES // block_bytes, 1)
    indices = list(windows)
    for start in range(0, len(indices), batch_size):
        batch = indices[start : start + batch_size]
        for index, block in zip(batch, dask.base.compute(*(lazy.blocks[index] for index in batch)), strict=True):
            fits[windows[index]] = block
    return fits


def _list_windows(chunks: dict[str, tuple[int, ...]]) -> dict[tuple[int, int], tuple[slice, slice]]:
    """Return the rows and columns of each block, by its index."""
    rows, columns = ([slice(*edges) for edges in pairwise(np.cumsum((0, *chunks[axis])))] for axis in ("y", "x"))
    return {(i, j): (rows[i], columns[j]) for i, j in product(range(len(rows)), range(len(columns)))}


def _fit_block(priors: Priors, *arrays: NDArray[Any], names: list[str], indices: Indices, fitter: CellFitter) -> Fits:
    """Fit a block to the pairs at `indices`. The arrays have these names, and lie on (pairs, y, x) or on the pairs."""
    by_name = {name: array.reshape(len(array), -1) for name, array in zip(names, arrays, strict=True)}
    cells = np.flatnonzero(np.isfinite(by_name["vx"]).any(0))
    layers = {}
    for (name, values), array in zip(by_name.items(), arrays, strict=True):
        chosen = values[np.ix_(indices, cells)] if array.ndim > 1 else values[indices]
        layers[name] = np.broadcast_to(chosen, (len(indices), cells.size))
    fits = make_empty_fits(priors.size)
    fits[cells] = fitter(layers, priors.ravel()[cells])
    return fits.reshape(priors.shape)
