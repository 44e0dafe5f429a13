"""Exact zeros that stand for gaps in another program's velocities."""

import logging
from math import prod
from typing import Any

import dask
import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ..core import provenance
from ..core._datasets.variables import keep_cells

log = logging.getLogger("ogive")

_PATCH_CELLS = 3
"""The side of the smallest patch. Velocities that were rounded to integers have single zeros by chance."""
_ROUNDED_SHARE = 0.1
"""A file counts as rounded if its vectors with one component of 0 exceed this share of those with two."""
_MAX_SAMPLE_VECTORS = 2**23
"""Larger files are sampled, so that opening stays fast."""


def mask_zeros(velocity: xr.Dataset, name: str) -> xr.Dataset:
    """Turn vectors of exactly 0 into gaps, lazily, if a sample of the file has any.

    If the file is so coarsely rounded that ground at rest may read 0, only patches of them go.
    ITS_LIVE and ogive mark their gaps, so their files are not read.
    """
    if not all(component in velocity and velocity[component].dims[-2:] == ("y", "x") for component in ("vx", "vy")):
        return velocity
    is_itslive = "source" in velocity.coords and bool((velocity["source"] == "ITS_LIVE").all())
    if is_itslive or provenance.pixel_size(velocity) is not None or not velocity["vx"].size:
        return velocity
    try:
        sample = _read_sample(velocity)
    except (OSError, RuntimeError):  # a file with a damaged map still opens, and the error comes with that map
        return velocity
    n_zeros = sum(((vx == 0) & (vy == 0)).sum() for vx, vy in sample)
    # Rounding makes one component 0 more often than both.
    is_rounded = sum(((vx == 0) != (vy == 0)).sum() for vx, vy in sample) > _ROUNDED_SHARE * n_zeros
    if not n_zeros or (is_rounded and not any(_find_patches((vx == 0) & (vy == 0)).any() for vx, vy in sample)):
        return velocity
    log.info("%s: exact zeros count as gaps", name)
    is_gap = (velocity["vx"] == 0) & (velocity["vy"] == 0)
    if is_rounded:
        depth = dict.fromkeys((is_gap.ndim - 2, is_gap.ndim - 1), _PATCH_CELLS - 1)
        is_gap = is_gap.copy(data=da.asarray(is_gap.data).map_overlap(_find_patches, depth, "none", dtype=bool))
    return keep_cells(velocity, ~is_gap)


def _read_sample(velocity: xr.Dataset) -> list[tuple[NDArray[Any], NDArray[Any]]]:
    """Read `vx` and `vy` in all chunks, or in a fixed random choice of them."""
    vx = da.asarray(velocity["vx"].data)
    vy = da.asarray(velocity["vy"].data).rechunk(vx.chunks)
    n_chunks = max(_MAX_SAMPLE_VECTORS // prod(vx.chunksize), 1)
    chosen = np.random.default_rng(0).permutation(vx.npartitions)[:n_chunks]
    indices = [tuple(map(int, np.unravel_index(number, vx.numblocks))) for number in chosen]
    return list(dask.compute(*((vx.blocks[index], vy.blocks[index]) for index in indices)))  # type: ignore[attr-defined,no-untyped-call]


def _find_patches(is_zero: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Mark the cells of maps (..., y, x) that lie in a square of zeros.

    Examples
    --------
    >>> int(_find_patches(np.eye(5, dtype=bool)).sum()), int(_find_patches(np.ones((2, 3, 4), bool)).sum())
    (0, 24)
    """
    square = np.ones((1,) * (is_zero.ndim - 2) + (_PATCH_CELLS, _PATCH_CELLS), np.bool_)
    return np.asarray(ndimage.binary_opening(is_zero, square))
