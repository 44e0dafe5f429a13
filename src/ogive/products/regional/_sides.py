"""Interpolation beside the edge of the ice, for units that have matched ice and rock apart.

A point takes only cells of its own side. These all lie farther from the edge than it does, where the ice is faster, so
their mean would be too fast: the point gets the value of a plane through them.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ._registration.table import COMPONENTS

Float = NDArray[np.float64]

_SLOPE_DAMPING = 1e-3
"""Keeps the plane level along an axis on which the cells do not spread [cells^2]."""
_REACH_CELLS = 1.25
"""A point needs a cell of its side within this distance."""
_EXTRAPOLATION_FRACTION = 0.5
"""The part of the step from the nearest cell to the point that counts as an error, alike in all pairs."""


def list_neighbours(rows: Float, columns: Float) -> tuple[NDArray[np.intp], NDArray[np.intp]]:
    """Return rows and columns of the cells around points, each (16, points); they may lie beyond the grid."""
    down, right = np.indices((4, 4)).reshape(2, -1, 1) - 1
    return rows.astype(np.intp) + down, columns.astype(np.intp) + right


def sample_own_side(
    maps: Mapping[str, NDArray[Any]], rows: Float, columns: Float, is_own: NDArray[np.bool_]
) -> dict[str, NDArray[Any]]:
    """Sample maps (pairs, y, x) at points; `is_own` marks those of `list_neighbours` that are on a point's side.

    Flag, gaps and errors are those of the nearest such cell.
    """
    y, x = list_neighbours(rows, columns)
    down, right, (height, width) = y - rows, x - columns, maps["vx"].shape[1:]
    distance = np.where(is_own & (y >= 0) & (y < height) & (x >= 0) & (x < width), np.hypot(down, right), np.inf)
    y, x, nearest = y.clip(0, height - 1), x.clip(0, width - 1), (distance.argmin(0), np.arange(rows.size))
    out = {name: values[:, y[nearest], x[nearest]] for name, values in maps.items()}
    is_alone = distance[nearest] > _REACH_CELLS
    out["flag"][:, is_alone] = flags.TOO_NARROW
    # The slopes of a plane through the nearest cell. Sums run cell by cell, so their order is fixed.
    dy, dx = down - down[nearest], right - right[nearest]
    weights = [np.isfinite(maps["vx"][:, y[k], x[k]]) / (0.5 + distance[k] ** 2) ** 3 for k in range(len(y))]
    yy, xx, xy = (sum(map(np.multiply, weights, product)) for product in (dy * dy, dx * dx, dy * dx))
    yy, xx = yy + _SLOPE_DAMPING, xx + _SLOPE_DAMPING
    per_dy = (xy * right[nearest] - xx * down[nearest]) / (yy * xx - xy**2)
    per_dx = (xy * down[nearest] - yy * right[nearest]) / (yy * xx - xy**2)
    for name in COMPONENTS:
        step = sum(
            weight * (per_dy * dy[k] + per_dx * dx[k]) * np.nan_to_num(maps[name][:, y[k], x[k]] - out[name])
            for k, weight in enumerate(weights)
        )
        out[name] = np.where(is_alone, np.nan, out[name] + step)
        for error in (f"{name}_error", f"{name}_smoothing_error"):
            out[error] = np.hypot(out[error], _EXTRAPOLATION_FRACTION * step)
    return out
