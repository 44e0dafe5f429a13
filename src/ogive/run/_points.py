"""The points at which a run shows its series: in `series.png`, on the map of the report, and in the explorer."""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..cube.places import name_points
from ..view._significance import find_significant
from ._answer import mask_place
from ._fastest import SIGMAS
from ._trunk import TRUNK, measure_trunk
from .config import RunConfig

_TOP_QUANTILE = 0.98
"""The top speed is this quantile, not the maximum: the very fastest cells may be false matches."""
_MIN_SHARE_OF_TOP_SPEED = 0.25
"""A fast cell has at least this share of the top speed, which may be that of melange or of an icefall."""


def choose_points(config: RunConfig, mean: xr.Dataset, series: xr.Dataset | None) -> dict[str, tuple[float, float]]:
    """Return x and y by name: an outlet's trunk and the run file's points, or else a fast cell of the answer's ice."""
    trunk = measure_trunk(config, mean)
    points = {}
    if trunk is not None and not trunk.fault:
        points[TRUNK] = trunk.position
    points |= config.points
    if points:
        return name_points(points, grid.geobox_of(mean))
    count = mean["count"] if series is None else series["vx"].count("time").sel(y=mean["y"])
    inside, _ = mask_place(config, mean)
    row, column = find_fast_cell(mean["v"].values, mean["v_error"].values, count.values, inside)
    return {"A": (float(mean["x"][column]), float(mean["y"][row]))}


def find_fast_cell(
    speed: NDArray[Any], error: NDArray[Any] | None, count: NDArray[Any] | int = 1, is_ice: NDArray[Any] | bool = True
) -> tuple[int, int]:
    """Return row and column of a fast and often measured cell of a map; `count` is its number of values in time.

    Fast cells are ranked by their speed less twice its error, times the square of their count. So twice the values
    make up for a quarter of the speed: melange and icefalls are the fastest, but leave a series nearly empty.
    """
    margin = 0 if error is None else SIGMAS * np.where(np.isnan(error), 0, error)
    lower_bound = np.nan_to_num(speed - margin).clip(0)
    counts = np.broadcast_to(count, speed.shape).astype(float)
    candidates = np.ones(speed.shape, bool)
    for is_wanted in (counts > 0, np.isfinite(speed), is_ice, find_significant(speed, error)):
        if (candidates & is_wanted).any():
            candidates &= is_wanted
    top_speed = np.quantile(lower_bound[candidates], _TOP_QUANTILE, method="lower")
    candidates &= (lower_bound >= _MIN_SHARE_OF_TOP_SPEED * top_speed) & (lower_bound <= top_speed)
    score = lower_bound * counts**2 if top_speed > 0 else counts
    row, column = divmod(int(np.where(candidates, score, -1).argmax()), speed.shape[1])
    return int(row), int(column)
