"""The errors from image offsets that follow a glacier's pace, and so may have been motion.

Without rock, a change that all cells share looks like offsets. So these take up a pace that is not trusted, and they
can make steady ice seem to follow one that is.
"""

from collections.abc import Iterable
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core.grid import YEAR_DAYS
from .._pace.curve import Pace
from .model import Float, Mask
from .offsets import Offsets

_MIN_OFFSETS = 4
"""Fewer offsets follow any pace exactly."""
_CHANCE_CHI_SQUARE = 6.0
"""Random offsets follow a pace by less than this in 95 % of all cases. An untrusted pace allows for that much."""


def fit_offset_speed(pace: Pace, offsets: Offsets) -> float:
    """Regress the image offsets on the time that a pace has gained, and return the slope [meter/year]."""
    is_estimated = np.isfinite(offsets.of_images)
    if is_estimated.sum() < _MIN_OFFSETS:
        return 0.0
    years, gained = _list_gained(pace, offsets)
    gained = _remove_line(gained, years)
    shifts = _remove_line(offsets.of_images[is_estimated], years)
    size = max(gained @ gained, 1e-12)
    explained = np.abs(gained @ shifts) ** 2 / size
    variance = (np.sum(np.abs(shifts) ** 2) - explained) / (2 * (len(years) - 3))
    slope = np.sqrt(max(explained - (1 - pace.trust) * _CHANCE_CHI_SQUARE * variance, 0) / size)
    # A few offsets in a corner of the record say little about the rest of it.
    return round(float(slope * is_estimated.mean()), 2)


def widen_drift(offsets: Offsets, paces: Iterable[Pace], is_free: Mask) -> Offsets:
    """Return the offsets with a larger error of their steady drift, if they have taken up an untrusted pace.

    The mean velocity is then the slope of a line through all images, instead of that from the first to the last.
    """
    drift = 0.0
    for pace in paces:
        if pace.offset_speed:
            years, gained = _list_gained(pace, offsets)
            drift = max(drift, round((1 - pace.trust) * pace.offset_speed * abs(_fit_slope(gained, years)), 2))
    if not drift:
        return offsets
    shared = offsets.pairs.shared.copy()
    shared[-1] = np.hypot(shared[-1], drift * offsets.pairs.years * is_free)
    return offsets._replace(pairs=offsets.pairs._replace(shared=shared))


def _list_gained(pace: Pace, offsets: Offsets) -> tuple[Float, Float]:
    """Return the times of the images with an offset, and the time that the whole pace has gained by then [years]."""
    years = np.cumsum(offsets.pairs.interval_years)[:-1][np.isfinite(offsets.of_images)]
    return years, years * pace.measure_excess(np.array(pace.start), pace.start + years * YEAR_DAYS)


def _fit_slope(values: NDArray[Any], years: Float) -> Any:
    centred = years - years.mean()
    return centred @ values / (centred @ centred)


def _remove_line(values: NDArray[Any], years: Float) -> NDArray[Any]:
    """Return the residuals of a straight line through some values."""
    return np.asarray(values - values.mean() - (years - years.mean()) * _fit_slope(values, years))
