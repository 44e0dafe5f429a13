"""A warning of patches of exact zeros in another program's velocities. They usually stand for gaps."""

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

log = logging.getLogger("ogive")

_PATCH_CELLS = 3
"""The side of the smallest patch. Velocities that were rounded to integers have single zeros by chance."""
_MAX_SAMPLE_VECTORS = 2**23
"""Larger files are sampled, so that opening stays fast."""


def warn_of_zeros(velocity: xr.Dataset, name: str) -> None:
    """Warn if a sample of a file has patches in which both components are exactly 0.

    ITS_LIVE and ogive mark their gaps, so their files are not read.
    """
    if not all(component in velocity and velocity[component].dims[-2:] == ("y", "x") for component in ("vx", "vy")):
        return
    is_itslive = "source" in velocity.coords and bool((velocity["source"] == "ITS_LIVE").all())
    if is_itslive or provenance.pixel_size(velocity) is not None or not velocity["vx"].size:
        return
    try:
        sample = _read_sample(velocity)
    except (OSError, RuntimeError):  # a file with a damaged map still opens, and the error comes with that map
        return
    n_zeros = 0
    n_vectors = 0
    for vx, vy in sample:
        n_zeros += _count_in_patches((vx == 0) & (vy == 0))
        n_vectors += int(np.isfinite(vx + vy).sum())
    if n_zeros:
        log.warning(
            "%s: %.3g %% of the vectors that were checked lie in patches of exact zeros. These count as ice at rest, "
            "and lower every mean. Fix: if they stand for gaps, mask the vectors whose speed is 0, or set the "
            "file's no-data value to 0",
            name,
            100 * n_zeros / n_vectors,
        )


def _read_sample(velocity: xr.Dataset) -> list[tuple[NDArray[Any], NDArray[Any]]]:
    """Read `vx` and `vy` in all chunks, or in a fixed random choice of them."""
    vx = da.asarray(velocity["vx"].data)
    vy = da.asarray(velocity["vy"].data).rechunk(vx.chunks)
    n_chunks = max(_MAX_SAMPLE_VECTORS // prod(vx.chunksize), 1)
    chosen = np.random.default_rng(0).permutation(vx.npartitions)[:n_chunks]
    indices = [tuple(map(int, np.unravel_index(number, vx.numblocks))) for number in chosen]
    return list(dask.compute(*((vx.blocks[index], vy.blocks[index]) for index in indices)))  # type: ignore[attr-defined,no-untyped-call]


def _count_in_patches(is_zero: NDArray[np.bool_]) -> int:
    """Count the cells of maps (..., y, x) that lie in a square of zeros.

    Examples
    --------
    >>> _count_in_patches(np.eye(5, dtype=bool)), _count_in_patches(np.ones((2, 3, 4), bool))
    (0, 24)
    """
    square = np.ones((1,) * (is_zero.ndim - 2) + (_PATCH_CELLS, _PATCH_CELLS), np.bool_)
    return int(np.count_nonzero(ndimage.binary_opening(is_zero, square)))
