"""The mean of a whole glacier. Gaps gather at its slow margins, so a mean without them would be too fast."""

from typing import Any

import numpy as np
import shapely
from numpy.typing import NDArray
from scipy.spatial import KDTree

from .layout import MARGIN_M

Float = NDArray[np.float64]

_VERTEX_M = 10.0
_DEPTH_WEIGHT = 5.0
"""The speed changes so many times as fast across a margin as along it."""
_SHARED_M = 120.0
"""Side of the squares whose cells share their local errors: the width of a strip in Sentinel-2."""
_GUESS_FRACTION = 0.5
"""Error of a filled speed, per that of the cell from which it comes."""


def locate_cells(points: Float, shape: Any, unit: float) -> Float:
    """Return x, y and the depth inside an outline, up to `MARGIN_M`, of points (n, 2) on a map of this unit [m]."""
    edge = KDTree(unit * shapely.get_coordinates(shapely.segmentize(shape, _VERTEX_M / unit)))
    depth = edge.query(unit * points, distance_upper_bound=MARGIN_M)[0]
    return np.column_stack([unit * points, np.clip(depth, _VERTEX_M, MARGIN_M)])


def fill_gaps(v: Float, v_error: Float, places: Float) -> tuple[Float, Float]:
    """Give each gap the speed of a cell nearby at a similar depth; `places` is from `locate_cells`.

    It is scaled by the root of their depths, which lies between a plug and a speed that rises in a straight line.

    Examples
    --------
    >>> fill_gaps(np.array([np.nan, 8.0]), np.ones(2), np.array([[0, 20, 20.0], [0, 80, 80]]))[0].tolist()
    [4.0, 8.0]
    """
    v, v_error, gaps, points = v.astype(np.float64), v_error.copy(), np.isnan(v), places * [1, 1, _DEPTH_WEIGHT]
    if gaps.any():
        donors = np.flatnonzero(~gaps)[KDTree(points[~gaps]).query(points[gaps])[1]]
        v[gaps] = v[donors] * np.sqrt(places[gaps, 2] / places[donors, 2])
        v_error[gaps] = np.hypot(v_error[donors], _GUESS_FRACTION * v[donors])
    return v, v_error


def estimate_mean_error(v: Float, v_error: Float, places: Float, is_filled: NDArray[np.bool_]) -> float:
    """Return 1 sigma of the mean of a glacier's cells, after `fill_gaps`.

    What all cells have in common is at most the error of the best ones; that of the filling is common too. The rest
    comes from the margins, has either sign, and is shared only nearby. A few cells are just a sample of their glacier.
    """
    common = np.percentile(v_error, 5)
    squares = np.unique(places[:, 0] // _SHARED_M + 1j * (places[:, 1] // _SHARED_M), return_inverse=True)[1]
    local = np.bincount(squares, np.sqrt(np.maximum(v_error**2 - common**2, 0))) / v.size
    filling = _GUESS_FRACTION * (v * is_filled).mean()
    return float(np.sqrt(common**2 + (local**2).sum() + filling**2 + v.var(ddof=1) / v.size))
