"""The level of a series: the mean map gives it, and the cell's own pairs give the changes through time.

The level is the mean velocity on the days that good pairs span, without the pace. A cell alone may take it from the
noise of two short pairs, whereas the map has also heard the neighbours. So the map's value M replaces the cell's m:

    velocity += b (M - m),    variance = var(velocity - m) + b var M + (1 - b) var m,    b = min(1, var m / var M)

The level is replaced, and not observed a second time, so no pair counts twice. All windows move alike, so a year is the
mean of its months. A cell that knows its level better than the map does has b < 1. One that contradicts it has b = 0:
only the series sees when ice gave way to water, and the map then mixes the two.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..core._velocity.corrections import FOR_LEVEL, MEAN
from ..core._velocity.error_parts import COMMON_LEVEL, LEVEL, STUCK, subtract_parts
from ..core.grid import YEAR_DAYS
from ._calendar import JULIAN_YEAR, QUARTER_DAYS
from ._series import Float, Outputs
from ._series_fit.block import Fits, X, Y

ROCK_SCATTER = "rock_scatter"
"""The input of a block with the scatter of one component of the map on stable ground [meter/year]."""
_COMPONENTS = ("vx", "vy")
_CONTRADICTION_CHI_SQUARE = 11.8
"""A level contradicts the map beyond this chi-square of both components, which is as rare as 3 sigma of one."""
_MIN_PAIR_SHARE = 0.8
"""A cell takes the map's level only if it still has this share of the map's good pairs. The series of a selection, such
as one year or one satellite, must show that selection."""
_SIGMAS_95 = 1.96


class MapLevels(NamedTuple):
    """The mean map in the cells of a block. Arrays are (cells, 2), in meter/year and its square."""

    velocity: Float
    """NaN where the map gives no level."""
    variance: Float
    """Without the parts that every series adds by itself: stuck pairs, rock, and the chip's smoothing."""
    common_variance: Float
    """The part of `variance` that all cells share; infinite where the map gives no level."""
    stuck_variance: Float
    rock_variance: Float | float = 0.0
    """The scatter of the map on rock. No cell knows its level better: its pairs may all agree on a false motion."""

    def replace_levels(self, fits: Fits) -> None:
        """Move the fits to the map's level, and set their `level_variance` and `contradicts_map`."""
        own_variance = np.maximum(fits.level_variance[..., 0].astype(np.float64), self.rock_variance)
        difference = np.nan_to_num(self.velocity - fits.level[..., 0])
        chi_square = (difference**2 / (own_variance + self.variance)).sum(1)
        fits.contradicts_map[:] = chi_square > _CONTRADICTION_CHI_SQUARE
        is_replaced = np.isfinite(self.velocity[:, X] + chi_square) & ~fits.contradicts_map
        map_variance = np.maximum((self.variance + self.stuck_variance).sum(1), 1e-30)
        share = np.where(is_replaced, np.minimum(own_variance.sum(1) / map_variance, 1), 0)[:, None]

        shift = share * difference
        fits.velocity[:] += shift[..., None]
        fits.velocity_responses[:] += (1 - share[..., None, None]) * fits.level_responses
        fits.summary["flow_x"] += shift[:, X] / YEAR_DAYS
        fits.summary["flow_y"] += shift[:, Y] / YEAR_DAYS

        # In a contradiction either may be right, so the 95 % interval holds both.
        conflict = (difference**2).sum(1) / _SIGMAS_95**2 - self.stuck_variance.sum(1)
        conflict = np.where(fits.contradicts_map, np.maximum(conflict, 0), 0)[:, None]
        fits.level_variance[..., 0] = share * self.variance + (1 - share) * own_variance + conflict

    def collect_errors(self, series: Outputs) -> Outputs:
        """Return the error of the level and its common part, both with the error from stuck pairs."""
        errors = {}
        for axis, name in enumerate(_COMPONENTS):
            variance = series[LEVEL.variable.format(name)] ** 2
            common_variance = np.minimum(variance, self.common_variance[:, axis])
            errors[LEVEL.variable.format(name)] = np.sqrt(variance + self.stuck_variance[:, axis])
            errors[COMMON_LEVEL.variable.format(name)] = np.sqrt(common_variance + self.stuck_variance[:, axis])
        return errors


def read_levels(inputs: Mapping[str, NDArray[Any]], smoothing_error: Float) -> MapLevels:
    """Return the map in the cells of a block. `smoothing_error` (cells, 2) is the chip's, over all pairs."""
    zeros = np.zeros(smoothing_error.shape)

    def read(pattern: str) -> Float:
        if pattern.format("vx") not in inputs:
            return zeros
        return np.stack([inputs[pattern.format(name)].ravel() for name in _COMPONENTS], 1).astype(np.float64)

    stuck_error = read(STUCK.variable)
    if not all(MEAN.format(name) in inputs for name in FOR_LEVEL):  # a map may lack its errors
        return MapLevels(zeros + np.nan, zeros, zeros + np.inf, stuck_error**2)
    error = read("mean_{}_error")
    common_error = read("mean_{}_common_error")
    common_variance = subtract_parts(common_error, stuck_error, min_fraction=0)
    local_variance = subtract_parts(error, common_error, smoothing_error, min_fraction=0)
    noise_variance = inputs["mean_v_noise"].reshape(-1, 1).astype(np.float64) ** 2
    least_variance = np.minimum(noise_variance, subtract_parts(error, common_error, min_fraction=0))

    n_pairs = np.isfinite(inputs["vx"]).sum(0).ravel()
    has_its_pairs = n_pairs >= _MIN_PAIR_SHARE * inputs["mean_count"].ravel()
    has_level = (has_its_pairs & (error > 0).all(1))[:, None]
    velocity = np.stack([inputs["mean_vx"].ravel(), inputs["mean_vy"].ravel()], 1).astype(np.float64)
    return MapLevels(
        velocity=np.where(has_level, velocity, np.nan),
        variance=common_variance + np.maximum(local_variance, least_variance),
        common_variance=np.where(has_level, common_variance, np.inf),
        stuck_variance=stuck_error**2,
        rock_variance=read(ROCK_SCATTER) ** 2,
    )


def limit_error_ratios(periods: NDArray[np.void], window_days: float) -> None:
    """Let the error of a longer mean neither grow, nor fall faster than with its length. Changes: `periods`.

    A window or period that holds the whole record departs from the level by exactly 0, which says nothing about others.
    """
    quarter_days = max(QUARTER_DAYS, window_days)
    year_days = max(JULIAN_YEAR, window_days)
    quarter_ratio = np.clip(periods["quarter_error_ratio"], window_days / quarter_days, 1)
    periods["quarter_error_ratio"] = quarter_ratio
    periods["year_error_ratio"] = np.clip(periods["year_error_ratio"], quarter_ratio * quarter_days / year_days, 1)
