"""Maps at points: their values, and the relief that their pixels are too coarse to show."""

from collections.abc import Iterator
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ...core import grid as grids
from ...core._affine import apply_affine
from ...core._bilinear import sample_bilinear

Float = NDArray[np.float64]
_WINDOW_PX = 512
"""Points are sampled in squares of this side, of which only the part around the points is read."""
_RELIEF_PER_BEND = 1 / 3
"""The height of a point minus that interpolated between pixel means, over the second differences of the means.

On fractional Brownian surfaces with Hurst exponents of 0.9 to 0.5, as terrain has, it is 0.26 to 0.36.
"""


class PointTile(NamedTuple):
    """A part of maps (..., y, x), with the indices of the points in it and their positions in its pixels."""

    values: NDArray[Any]
    points: NDArray[np.intp]
    rows: Float
    columns: Float

    def interpolate(self, values: NDArray[Any]) -> Any:
        """Interpolate arrays of the window's size bilinearly at its points."""
        return sample_bilinear(values, self.rows, self.columns)


def read_windows(maps: xr.DataArray, x: Float, y: Float, halo: int = 0) -> Iterator[PointTile]:
    """Read the pixels around the points that lie between the maps' outermost pixel centres, a square at a time."""
    grid = grids.geobox_of(maps)
    variable = maps.variable if maps.dims[-2:] == ("y", "x") else maps.variable.transpose(..., "y", "x")
    with np.errstate(invalid="ignore"):
        # Counted from the centre of the first pixel; rounded, so that a point on a centre needs no neighbour.
        columns, rows = (np.round(position - 0.5, 6) for position in apply_affine(~grid.affine, x, y))
    inside = np.flatnonzero((rows >= 0) & (rows <= grid.height - 1) & (columns >= 0) & (columns <= grid.width - 1))
    # A block in Dask chunks is computed whole, so windows are at least as large.
    side = max(_WINDOW_PX, variable.chunks[-1][0] if variable.chunks else 0)
    squares = rows[inside] // side * grid.width + columns[inside] // side
    for members in pd.Series(inside).groupby(squares).indices.values():
        k = inside[members]
        top, left = (max(int(axis[k].min()) - halo, 0) for axis in (rows, columns))
        bottom, right = (int(np.ceil(axis[k].max())) + 1 + halo for axis in (rows, columns))
        yield PointTile(variable[..., top:bottom, left:right].values, k, rows[k] - top, columns[k] - left)


def sample_map(maps: xr.DataArray, x: Float, y: Float) -> Float:
    """Interpolate maps (..., y, x) bilinearly at map coordinates -> (..., point); NaN outside and next to voids."""
    out = np.full((*(size for dim, size in maps.sizes.items() if dim not in ("y", "x")), len(x)), np.nan)
    for window in read_windows(maps, x, y):
        out[..., window.points] = window.interpolate(window.values)
    return out


def estimate_relief(window: PointTile, heights: NDArray[Any], errors: NDArray[Any]) -> Float:
    """Return the 1 sigma of the relief within a pixel at the points of a window with a halo of 1 [m].

    Ground that bends from pixel to pixel bends within them, too. The bend that the errors of the heights explain does
    not count, and where voids leave no three heights in a line, the relief is 0.
    """
    padded = np.pad(heights.astype(np.float64), 1, constant_values=np.nan)
    sums = np.array([padded[2:, 1:-1] + padded[:-2, 1:-1], padded[1:-1, 2:] + padded[1:-1, :-2]])
    # A second difference of independent errors has 1 + 4 + 1 times their variance.
    bends = (sums - 2 * padded[1:-1, 1:-1]) ** 2 - 6 * errors**2
    is_known = np.isfinite(bends)
    total, weight = (window.interpolate(part.sum(0)) for part in (np.where(is_known, bends, 0), is_known))
    mean = np.divide(total, weight, out=np.zeros(len(total)), where=weight > 0)
    return np.asarray(_RELIEF_PER_BEND * np.sqrt(2 * np.maximum(mean, 0)))
