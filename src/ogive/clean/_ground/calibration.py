"""Sizing the errors of a pair on its stable ground, so that they hold on ground that took no part in the correction.

The ground is cut into halves, west and east, then north and south. Each half is corrected by the median of the other,
as ice is corrected by the rock beside it. What remains sizes sigma'^2 = (scale sigma)^2 + floor^2: shadows, haze and
warped images displace a sharp peak as much as a blunt one, so a factor alone trusts the best matches too much.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

Float = NDArray[np.float64]

FEWEST = 50
"""Values below which nothing is sized: their 95th percentile rests on two or three."""
FLOORS = (0.0, 0.25, 0.5, 0.75, 1.0, 1.5, 2.0, 3.0, 5.0, 8.0)
"""Ratios of floor to factor that are tried, in median errors."""
_FREEDOM = 4
"""Of the Student's t by which they are compared: real errors have heavy tails."""
_MOST = 8000
"""Residuals on which they are compared."""


class Calibration(NamedTuple):
    """Of one component of one pair; floor and error in the unit of the values."""

    scale: float = 1.0
    """Factor on the errors of the kernel, at least 1."""
    floor: float = 0.0
    """What is added to them in quadrature."""
    shift_error: float = 0.0
    """Error of the median of all the ground, as the halves disagree."""


def calibrate(values: Float, errors: Float, y: Float, x: Float) -> Calibration:
    """Factor and floor from values (n,) that should be equal, at places y, x; without errors, the floor is all.

    Examples
    --------
    >>> y, x = np.indices((100, 100)).reshape(2, -1)
    >>> errors = np.random.default_rng(0).uniform(0.2, 2.0, y.size)
    >>> values = 5 + np.hypot(2 * errors, 1.5) * np.random.default_rng(1).standard_normal(y.size)
    >>> np.round(calibrate(values, errors, y, x), 1).tolist()
    [1.9, 1.6, 0.0]
    """
    if values.size < FEWEST:
        return Calibration()
    residuals, differences = [], []
    for order in (np.lexsort((y, x)), np.lexsort((x, y))):
        first = np.zeros(values.size, bool)
        first[order[: values.size // 2]] = True
        one, other = np.median(values[first]), np.median(values[~first])
        residuals.append(values - np.where(first, other, one))
        differences.append(one - other)
    residual, error = np.concatenate(residuals), np.tile(errors, 2)
    shift_error = float(np.sqrt(np.mean(np.square(differences))) / 2)
    return Calibration(*fit_errors(residual, error), shift_error)


def fit_errors(residual: Float, error: Float) -> tuple[float, float]:
    """Factor and floor for the errors (n,) of finite residuals: the shape that explains them best, then its size."""
    known = error > 0
    if known.sum() < FEWEST:
        return 1.0, _size(residual)
    residual, error = residual[known], error[known]
    step = -(-residual.size // _MOST)
    floors = float(np.median(error)) * np.array(FLOORS)
    floor = min(floors, key=lambda floor: _misfit(residual[::step], np.hypot(error[::step], floor)))
    size = _size(residual / np.hypot(error, floor))
    if size >= 1:
        return size, size * floor
    # Ice has less texture than rock, so the kernel's errors are never reduced; the floor supplies what they lack.
    return 1.0, _least_floor(residual, error, floor)


def scale(values: Float, errors: Float) -> float:
    """By what errors must be multiplied to be those of values that should be zero; never less than 1.

    1 with fewer than 50 values.

    Examples
    --------
    >>> noise = np.random.default_rng(0).standard_normal(10_000)
    >>> round(scale(3 * noise, np.ones(10_000)), 1), scale(0.1 * noise, np.ones(10_000))
    (3.0, 1.0)
    """
    known = np.isfinite(values) & np.isfinite(errors) & (errors > 0)
    return max(1.0, _size(values[known] / errors[known])) if known.sum() >= FEWEST else 1.0


def _size(z: Float) -> float:
    """The mean of what brings 68.3 % within one sigma and what brings 95 % within 1.96; heavy tails part them."""
    inner, outer = np.quantile(np.abs(z), [0.683, 0.95])
    return float(inner + outer / 1.96) / 2


def _misfit(residuals: Float, errors: Float) -> float:
    """Negative log-likelihood for errors of this shape, at their robust size."""
    errors = errors * max(float(np.median(np.abs(residuals) / errors)) / 0.741, 1e-9)  # the median of |t|
    return float(np.sum(np.log(errors) + (_FREEDOM + 1) / 2 * np.log1p((residuals / errors) ** 2 / _FREEDOM)))


def _least_floor(residuals: Float, errors: Float, enough: float) -> float:
    """The smallest floor, to a sixteenth of one that is enough, with which the errors need no factor."""
    low, high = 0.0, enough
    if not enough or _size(residuals / errors) <= 1:
        return 0.0
    for _ in range(4):
        middle = (low + high) / 2
        low, high = (low, middle) if _size(residuals / np.hypot(errors, middle)) <= 1 else (middle, high)
    return high
