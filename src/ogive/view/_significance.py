"""Which cells of a speed map show motion, and which show noise. One rule for figures and for the explorer.

Significant cells set the colours and get arrows. Any other cell is either known to be slow, or has an error that
spans much of the colour bar, and is dotted. A cell whose pairs may be stuck is never known to be slow.
"""

from typing import TYPE_CHECKING, Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from .. import flags
from ..core._chunks import reduce_in_batches
from ..core._velocity.median_map import map_at, time_dimension
from ..core._velocity.speed import with_speed_error
from ..errors import ParameterError
from ..products._layers import bounds_of
from ..products.regional.layout import Quality

if TYPE_CHECKING:
    from matplotlib.colors import Normalize

UNCERTAIN = "too uncertain"
"""The legend's words for dotted speeds."""
_SIGMAS, _SIGMAS_ALONE = 2.0, 5.0
"""Errors that a significant speed exceeds, with and without the support of the cells around it."""
_AROUND, _MAJORITY = 5, 4
"""The side of the square of cells that support a speed, and the lead that the long vectors need in it: four cells share
much of a chip."""
_SLOW_COLOURS = 0.25
"""The part of the colour bar that reads as slow."""
_SEASON = np.timedelta64(90, "D")


def find_significant(speed: NDArray[Any], errors: NDArray[Any] | None) -> NDArray[np.bool_]:
    """Find the cells (..., y, x) whose speed exceeds twice its error; without errors, all that have a value.

    One vector of pure noise in seven is that long. So most cells around it must be, too, unless it is far longer.

    Examples
    --------
    >>> speed = np.tile([3.0, 3, 3, 3, 1, 1, 1, 3, 1, 1, 9], (5, 1))
    >>> find_significant(speed, np.ones_like(speed))[2].astype(int).tolist()
    [1, 1, 1, 1, 0, 0, 0, 0, 0, 0, 1]
    """
    valid = np.isfinite(speed)
    if errors is None:
        return np.asarray(valid)
    errors = np.where(np.isnan(errors), 0, errors)
    exceeds = speed > _SIGMAS * errors
    votes = 2 * exceeds.astype(np.int8) - valid
    for axis in (-2, -1):
        votes = ndimage.convolve1d(votes, np.ones(_AROUND), axis, mode="constant")
    return np.asarray((exceeds & (votes >= _MAJORITY)) | (speed > _SIGMAS_ALONE * errors))


def find_uncertain(speed: NDArray[Any], errors: NDArray[Any] | None, norm: "Normalize") -> NDArray[np.bool_] | None:
    """Find the cells that are not significant, and not known to be slow beside the colours; None without errors."""
    if errors is None:
        return None
    is_uncertain = _SIGMAS * errors > float(norm.inverse(_SLOW_COLOURS))
    return np.asarray(np.isfinite(speed) & is_uncertain & ~find_significant(speed, errors))


def widen_stuck_errors(speed: NDArray[Any], errors: NDArray[Any], quality: NDArray[Any]) -> NDArray[Any]:
    """Give an infinite error to cells that show no motion and may be stuck: their speed is only a lower bound.

    Significant cells keep their error, because a coarse cell of a mosaic has the bit if any of its cells has it.
    """
    may_be_stuck = np.nan_to_num(quality).astype(np.uint8) & Quality.MAYBE_STUCK != 0
    return np.where(may_be_stuck & ~find_significant(speed, errors), np.inf, errors)


def read_errors(velocity: xr.Dataset, when: int | None) -> NDArray[Any] | None:
    """Return the error (y, x) by which the speed of `map_at` is drawn [meter/year]; None if the dataset states none."""
    errors = _read_stated_errors(velocity, when)
    if errors is None or "quality" not in velocity:
        return errors
    if "maybe_stuck" not in velocity["quality"].attrs.get("flag_meanings", ""):
        return errors
    # The median of several years has the bit if most of them have it.
    stuck_bit = velocity["quality"].fillna(0).astype(np.uint8) & int(Quality.MAYBE_STUCK)
    maps = map_at(velocity.assign(stuck_bit=stuck_bit), ["v", "stuck_bit"], when=when)
    return widen_stuck_errors(maps["v"].values, errors, maps["stuck_bit"].values)


def _read_stated_errors(velocity: xr.Dataset, when: int | None) -> NDArray[Any] | None:
    """Return the error (y, x) of the speed that `map_at` gives [meter/year]; None if the dataset states none."""
    time = time_dimension(velocity)
    try:
        if when is None and time is not None and velocity.sizes[time] > 1:
            velocity = _estimate_median_error(velocity, time)
        errors = map_at(with_speed_error(velocity), ["v_error"], when=when)["v_error"].values
    except ParameterError:
        return None
    return errors if (errors > 0).any() else None


def _estimate_median_error(velocity: xr.Dataset, time: str) -> xr.Dataset:
    """Return a map with `v_error` of the median over time: enough to judge significance, and no product.

    The median of n independent values errs by sqrt(pi / 2n) times the harmonic mean of their errors.
    """

    def sum_dates(part: xr.Dataset) -> xr.Dataset:
        error = with_speed_error(part)["v_error"]
        counts = part["vx"].notnull() & (error > 0)
        counts = counts & ~flags.invalid(part["flag"]) if "flag" in part else counts
        return xr.Dataset({"count": counts.sum(time), "weight": (1 / error.where(counts)).sum(time)})

    sums = reduce_in_batches(velocity, time, sum_dates)
    count = sums["count"].where(sums["count"] > 0)
    gain = np.sqrt(2 / np.pi * count * _independent_share(velocity, time)).clip(min=1)
    return xr.Dataset({"v_error": count / sums["weight"] / gain}, velocity.drop_dims(time).coords)


def _independent_share(velocity: xr.Dataset, time: str) -> float:
    """Return how much of an independent value one date is.

    Pairs share their images, of which each adds one value. Windows within a season share most of their pairs.
    """
    bounds = bounds_of(velocity)
    if bounds is None:
        return 0.0
    if time == "mid_date":
        return min(1.0, (np.unique(bounds).size - 1) / len(bounds))
    return min(1.0, float(np.median((bounds[:, 1] - bounds[:, 0]) / _SEASON)))
