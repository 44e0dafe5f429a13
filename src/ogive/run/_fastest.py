"""The fastest ice of a mean map: a share of the outlined ice, or without outlines a patch of fixed size.

A share of everything that moves would depend on how much slow ice the box holds.
"""

from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ..core import grid, ground
from ..core._velocity.rock_check import STILL_GROUND
from ..cube._masks import image_pixel
from ..invert._mean_fit.shared import MIN_TRAVEL_PX
from ..view._significance import find_significant

Mask = NDArray[np.bool_]

FASTEST_SHARE = 0.05
"""The share of the outlined ice that is "the fastest ice". It is large enough for a median that resists false
matches."""
FASTEST_OF_OUTLINE = f"on the fastest {100 * FASTEST_SHARE:g} % of the ice"
SIGMAS = 2.0
"""A speed is significant above this many standard errors."""
_PATCH_PX = 40
"""The side of the patch: five default cells. That is more than a chip, whose cells may all share one false match."""
_MIN_PAIRS = 3
"""A cell of the patch needs this many good pairs, or a quarter of those of the best cell if that is less."""


class Fastest(NamedTuple):
    """The median speed and error of the fastest ice [meter/year]; NaN unless it clearly moves."""

    v: float = np.nan
    v_error: float = np.nan
    position: tuple[float, float] | None = None
    """x and y of the middle of the patch; None with outlines."""
    doubtful: tuple[float, float] | None = None
    """The speed and error instead of `v`, if the patch travels so little that snow and shadows could fake that."""
    is_like_rock: bool = False
    """True if the ice seems to move, but the rock seems to move nearly as fast."""


def measure_fastest(mean: xr.Dataset, is_measured: Mask, *, is_ice: bool) -> Fastest:
    """Measure the fastest of some cells of a mean map. With `is_ice`, outlines say that these cells are ice."""
    speed = mean["v"].values
    error = mean["v_error"].values
    is_moving = is_measured & find_significant(speed, error)
    cells = _select_share(mean, is_measured) if is_ice else _select_patch(mean, is_moving)
    if not cells.any() or is_moving[cells].mean() < 0.5:
        return Fastest()
    v = float(np.median(speed[cells]))
    v_error = float(np.median(error[cells]))
    position = None
    if not is_ice:
        rows, columns = np.nonzero(cells)
        position = (float(mean["x"].values[columns].mean()), float(mean["y"].values[rows].mean()))
        if v * _count_years(mean) < MIN_TRAVEL_PX * image_pixel(mean):
            return Fastest(position=position, doubtful=(v, v_error))
    # Selecting the fastest cells finds a speed in any noise. The fastest rock shows how much.
    if STILL_GROUND in mean:
        rock = _select_share(mean, mean[STILL_GROUND].values == 1)
        if rock.any() and v - SIGMAS * v_error <= np.median(speed[rock]):
            return Fastest(is_like_rock=True)
    return Fastest(v, v_error, position)


def _count_years(mean: xr.Dataset) -> float:
    """Return the length of a map's period."""
    period = pd.Timestamp(mean.attrs["time_coverage_end"]) - pd.Timestamp(mean.attrs["time_coverage_start"])
    return period / pd.Timedelta(days=grid.YEAR_DAYS)


def _compute_lower_bounds(mean: xr.Dataset) -> NDArray[np.float64]:
    """Return the speeds less twice their errors. Cells are ranked by these, so that noise does not pass for speed."""
    return np.asarray(mean["v"].values - SIGMAS * mean["v_error"].values, np.float64)


def _select_share(mean: xr.Dataset, cells: Mask) -> Mask:
    """Return the fastest twentieth of some cells."""
    fastest_first = np.flatnonzero(cells)[np.argsort(-_compute_lower_bounds(mean)[cells], kind="stable")]
    selected = np.zeros(cells.shape, bool)
    selected.flat[fastest_first[: int(np.ceil(FASTEST_SHARE * cells.sum()))]] = True
    return selected


def _select_patch(mean: xr.Dataset, cells: Mask) -> Mask:
    """Return those of some cells that lie in the fastest square which they mostly fill; none if there is no such one.

    A square is ranked by the speed that nearly all its cells reach: their mean less twice their scatter. So an island
    of false matches or a drifting iceberg does not win.
    """
    count = mean["count"].values
    lower_bounds = _compute_lower_bounds(mean)
    cells = cells & np.isfinite(lower_bounds) & (count >= min(_MIN_PAIRS, count.max() / 4))
    cell_px = ground.pixel_size(grid.geobox_of(mean)) / image_pixel(mean)
    side = 2 * max(round((_PATCH_PX / cell_px - 1) / 2), 1) + 1
    cover = ndimage.uniform_filter(cells.astype(float), side, mode="constant")
    is_filled = cover > 0.5
    if not is_filled.any():
        return np.zeros(cells.shape, bool)

    def average(values: NDArray[np.float64]) -> NDArray[np.float64]:
        total = ndimage.uniform_filter(np.where(cells, values, 0), side, mode="constant")
        return np.asarray(total[is_filled] / cover[is_filled])

    level = average(lower_bounds)
    scatter = np.sqrt(np.maximum(average(lower_bounds**2) - level**2, 0))
    is_centre = np.zeros(cells.shape, bool)
    is_centre.flat[np.flatnonzero(is_filled)[np.argmax(level - SIGMAS * scatter)]] = True
    return np.asarray(cells & ndimage.maximum_filter(is_centre, side, mode="constant"))
