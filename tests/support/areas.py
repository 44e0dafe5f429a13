"""Series whose means over areas can be worked out by hand."""

from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive.clean._correlation import Correlation
from ogive.core import grid

LEFT, TOP, CELL, SIDE = 500_000.0, 5_100_000.0, 100.0, 32
GRID = GeoBox((SIDE, SIDE), Affine(CELL, 0, LEFT, 0, -CELL, TOP), "EPSG:32632")
CORRELATION = Correlation(400.0, 0.3, 1000.0)
ROWS, COLUMNS = np.indices((SIDE, SIDE))


def at(column: float, row: float) -> tuple[float, float]:
    """x and y of a place that is given in cells from the upper left corner."""
    return LEFT + CELL * column, TOP - CELL * row


def box(left: float = 0, top: float = 0, right: float = SIDE, bottom: float = SIDE) -> tuple[float, ...]:
    """A box on the map, from one in cells."""
    return (*at(left, bottom), *at(right, top))


def series(vx: Any, vy: Any = 0.0, error: Any = 1.0, windows: int = 24, step: str = "MS") -> xr.Dataset:
    """Windows from 2021 on; the values are broadcast to (time, y, x)."""
    edges = pd.date_range("2021-01-01", periods=windows + 1, freq=step).values.astype("M8[ns]")
    values = {"vx": vx, "vy": vy, "vx_error": error, "vy_error": error}
    shape = (windows, SIDE, SIDE)
    variables = {k: (("time", "y", "x"), np.broadcast_to(v, shape).astype(np.float32)) for k, v in values.items()}
    coords = {"time": edges[:-1] + np.diff(edges) // 2, "time_bnds": (("time", "bnds"), np.c_[edges[:-1], edges[1:]])}
    return xr.Dataset(variables, {**coords, **grid.georeference(GRID)}, CORRELATION.attributes())


def pairs(vx: Any, days: Any, noise: float = 0.0, registration: float = 0.0) -> xr.Dataset:
    """Pairs between days (N, 2) from 2021 on, with these errors [meter/year]."""
    dates = np.datetime64("2021-01-01", "ns") + np.asarray(days) * np.timedelta64(1, "D")
    made = series(vx, error=np.hypot(noise, registration), windows=len(dates)).drop_vars(["time", "time_bnds"])
    made = made.rename_dims(time="mid_date").assign_coords(mid_date=dates[:, 0] + np.diff(dates)[:, 0] // 2)
    made = made.assign_coords({f"acquisition_date_img{k + 1}": ("mid_date", dates[:, k]) for k in (0, 1)})
    shifts = ("mid_date", np.full(len(dates), registration))
    return made.assign(vx_registration_error=shifts, vy_registration_error=shifts)
