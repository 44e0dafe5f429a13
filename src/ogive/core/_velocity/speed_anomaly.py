"""How fast the ice was at each time beside its usual speed, so that a median over time compares like with like.

Cells have gaps at other times than their neighbours: one lacks the winter, the next the summer, and the medians of what
is there differ by the season. The ice round a cell knows the season: each time is measured by the pace of all cells
about it, which is the factor that fits their velocities to their medians best, and medians are taken of what is left.
"""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._chunks import spans

_TILE = 8
"""Cells along a side of a tile that has a pace of its own."""
_CELLS = 16.0
"""As much as so many fast cells says what all of the ice does at that time, where a tile has few."""
_FACTORS = 0.1, 10.0
"""A cell that is further off its median than this says nothing of the pace."""


def pace(series: xr.Dataset, level: xr.Dataset, *, pairs: bool = False) -> NDArray[np.float32]:
    """The pace of each tile at each time: 1 is that of the middle time.

    Parameters
    ----------
    series : xr.Dataset
        `vx` and `vy`, dims (time, y, x), NaN where not valid.
    level : xr.Dataset
        `vx` and `vy`, dims (y, x): their medians, NaN in cells that shall not count.
    pairs : bool
        The times are image pairs. Each counts for the middle by how much of the ice it sees, because the few vectors
        of a clouded pair are often wrong.

    Returns
    -------
    array (tile_y, tile_x, time)
        1 at times without any value.
    """
    shape = tuple(-(-level.sizes[d] // _TILE) for d in ("y", "x"))
    usual = np.stack([level[name].values for name in ("vx", "vy")])
    size = (usual**2).sum(0)
    fits, weights = (np.zeros((series.sizes["time"], *shape)) for _ in range(2))
    for span in spans(series["vx"], "time"):
        part = series[["vx", "vy"]].isel(time=span).transpose("time", "y", "x").compute()
        along = part["vx"].values * usual[0] + part["vy"].values * usual[1]
        with np.errstate(invalid="ignore", divide="ignore"):
            factor = along / size
            known = (factor > _FACTORS[0]) & (factor < _FACTORS[1])
        fits[span] = _tiles(np.where(known, along, 0.0), shape)
        weights[span] = _tiles(np.where(known, size, 0.0), shape)
    paces = np.ones((*shape, len(fits)), np.float32)
    seen = weights.any((1, 2))
    if not seen.any():
        return paces
    # 1. Where few cells say something, what the tiles about them say, and all of the ice.
    fits, weights = _spread(fits[seen]), _spread(weights[seen])
    total = weights.sum((1, 2), keepdims=True)
    everywhere = fits.sum((1, 2), keepdims=True) / total
    fast = _CELLS * float(np.nanquantile(size, 0.9) or np.nanmax(size))
    fitted = (fits + fast * everywhere) / (weights + fast)
    # 2. 1 at the middle time: where nothing is missing the median stays what it is.
    if pairs:
        halves = np.quantile(fitted, [0.4999, 0.5001], axis=0, weights=total.ravel(), method="inverted_cdf")
        middle = halves.mean(0)
    else:
        middle = np.median(fitted, axis=0)
    paces[..., seen] = np.moveaxis(fitted / middle, 0, -1)
    return paces


def _tiles(values: NDArray[Any], shape: tuple[int, ...]) -> NDArray[Any]:
    """Sums over the cells of each tile."""
    rest = [(0, n * _TILE - size) for n, size in zip(shape, values.shape[1:], strict=True)]
    whole = np.pad(values, [(0, 0), *rest])
    return np.asarray(whole.reshape(len(values), shape[0], _TILE, shape[1], _TILE).sum((2, 4)))


def _spread(values: NDArray[Any]) -> NDArray[Any]:
    """Each tile with its neighbours, which count half."""
    for axis in (1, 2):
        padded = np.pad(values, [(1, 1) if k == axis else (0, 0) for k in range(3)])
        before, after = (np.take(padded, np.arange(values.shape[axis]) + k, axis) for k in (0, 2))
        values = values + 0.5 * (before + after)
    return values


def at_cells(tiles: NDArray[np.float32], cells: NDArray[Any]) -> NDArray[np.float32]:
    """The pace at positions [cells] along the first axis of `tiles`, linear between the middles of tiles.

    Examples
    --------
    >>> at_cells(np.array([1, 2], np.float32), np.array([0, 7.5, 11.5])).tolist()
    [1.0, 1.5, 2.0]
    """
    place = np.clip((cells + 0.5) / _TILE - 0.5, 0, len(tiles) - 1)
    before = place.astype(int)
    share = (place - before).astype(np.float32).reshape(-1, *[1] * (tiles.ndim - 1))
    paces: NDArray[np.float32] = tiles[before]
    paces += share * (tiles[np.minimum(before + 1, len(tiles) - 1)] - paces)
    return paces
