"""Velocity maps from formulas."""

from collections.abc import Callable
from typing import Any

import numpy as np
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive.core import grid


def flow(
    formula: Callable[[Any, Any], tuple[Any, Any]],
    shape: tuple[int, int] = (31, 41),
    cell: tuple[float, float] = (100.0, 100.0),
    *,
    crs: str = "EPSG:32632",
    corner: tuple[float, float] = (500_000.0, 5_100_000.0),
) -> xr.Dataset:
    """A map of `vx, vy = formula(x, y)`, with x and y in map units from its centre."""
    coords = grid.georeference(GeoBox(shape, Affine(cell[1], 0, corner[0], 0, -cell[0], corner[1]), crs))
    x, y = np.meshgrid(*(coords[axis].values - coords[axis].values.mean() for axis in "xy"))
    maps = (np.zeros(shape) + values for values in formula(x, y))
    return xr.Dataset({n: (("y", "x"), v, {"units": "m/yr"}) for n, v in zip(("vx", "vy"), maps, strict=True)}, coords)
