"""How much faster a glacier was in the years from which scenes are borrowed, judged by the pairs of its own year.

An annual pair that differs from the own summer may show the seasons, false motion, or another year's speed. A linear
fit to the glacier's pooled pairs weighs these causes. Most years are like the next, but a surge is not, so the prior of
the difference is a mixture. What the fit gives to the other year becomes a step of the pace at New Year.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np

from ...core.grid import YEAR_DAYS
from .._calendar import JUNE_SOLSTICE_DAY, OMEGA
from .._pace.curve import OtherYear
from .._priors import DEGREES_OF_FREEDOM
from .model import MIN_PACE, OUTSIDE_SCATTER, SUN_PX, Float

_CHANGE_SIGMAS = np.array([0.1, 0.5, 5.0])
"""1 sigma of the relative difference between two years: ordinarily, in a marked change, and beside a surge."""
_CHANGE_PRIORS = np.array([0.75, 0.2, 0.05])
"""The prior probabilities of these three."""
_UNTESTED_FRACTION = 0.3
"""1 sigma of the difference if the pairs cannot test it: that of the first two cases together."""
_SEASON_FRACTION = 0.2
"""1 sigma of the amplitude of the speed's yearly wave, as a fraction of the mean."""
_IMAGE_PX = 0.05
"""1 sigma of the false shift that a whole glacier shows in one image."""
_IMAGE_YEARS = 0.005
"""1 sigma of the time by which short changes of speed put a glacier ahead in one image: 10 % for some weeks."""
_ROBUST_ITERATIONS = 3


def fit_other_years(velocity: Float, error: Float, fields: Mapping[str, Any], period: Float) -> tuple[OtherYear, ...]:
    """Estimate the speed before a period and after it, as far as pairs reach there; changes are in meter/year.

    `velocity` and `error` (pairs,) are the glacier's speeds along its flow, NaN where unknown [meter/year].
    """
    t1 = fields["t1"]
    t2 = fields["t2"]
    start, end = map(float, period)
    times = np.unique([t1, t2])
    own_times = times[(times >= start) & (times <= end)]
    if not own_times.size:
        return ()
    is_known = np.isfinite(velocity + error)
    years = []
    if times[0] < start:
        unseen = (float(times[times < start][-1]), float(own_times[0]))
        is_used = is_known & (t2 > start) & (t2 <= min(start + YEAR_DAYS, end))
        years.append((OtherYear(float(times[0]), start, *unseen), is_used))
    if times[-1] > end:
        unseen = (float(own_times[-1]), float(times[times > end][0]))
        is_used = is_known & (t1 < end) & (t1 >= max(end - YEAR_DAYS, start))
        years.append((OtherYear(end, float(times[-1]), *unseen), is_used))
    return tuple(_fit_year(year, velocity[at], error[at], t1[at], t2[at], fields["pixel"]) for year, at in years)


def _fit_year(year: OtherYear, velocity: Float, error: Float, t1: Float, t2: Float, pixel: float) -> OtherYear:
    """Fill in the `change` and the `error` of another year, from its pairs and those of the own year beside it."""
    outside = year.measure_share(t1, t2)
    is_own = outside == 0
    if is_own.all() or not is_own.any():
        return year._replace(error=_UNTESTED_FRACTION)
    # The priors grow with the speed. Noise may put that of the own pairs near zero.
    speed = float(np.hypot(np.average(velocity[is_own], weights=error[is_own] ** -2), error[is_own].min()))
    change, variance = _solve_change(velocity / speed, error / speed, t1, t2, outside, pixel / speed)

    total = _CHANGE_SIGMAS**2 + variance
    log_odds = np.log(_CHANGE_PRIORS) - (np.log(total) + change**2 / total) / 2
    odds = np.exp(log_odds - log_odds.max())
    probability = odds / odds.sum()
    shrinkage = _CHANGE_SIGMAS**2 / total
    # An ordinary difference is left to the fit of the cells, which allows for it.
    step = max(probability[1:] @ shrinkage[1:] * change, MIN_PACE - 1)
    squared_error = probability @ (shrinkage * variance + (shrinkage * change - step) ** 2)
    return year._replace(change=float(step * speed), error=float(np.sqrt(squared_error)))


def _solve_change(
    pace: Float, error: Float, t1: Float, t2: Float, outside: Float, pixel_years: float
) -> tuple[float, float]:
    """Return the least-squares difference of the pace between the other year and the own one, and its variance.

    `outside` is each pair's share in the other year, and `pixel_years` the time in which the ice moves by a pixel.
    """
    years = (t2 - t1) / YEAR_DAYS
    times = np.unique([t1, t2])
    network = (times == t2[:, None]).astype(float) - (times == t1[:, None])
    phase = OMEGA * (times - JUNE_SOLSTICE_DAY)
    season = _SEASON_FRACTION / (2 * np.pi)
    # The stated errors of pooled pairs are mostly those of their images.
    image_sigma = np.linalg.norm([_IMAGE_PX * pixel_years, _IMAGE_YEARS, np.median(error * years) / np.sqrt(2)])
    # The unknowns after the first two have a prior variance of 1. Shading follows the cosine.
    design = np.column_stack(
        [
            outside * years,
            years,
            network @ np.cos(phase) * np.hypot(season, SUN_PX * pixel_years),
            network @ np.sin(phase) * season,
            network * image_sigma,
        ]
    )
    prior = np.diag([1e-6, 1e-6, *np.ones(design.shape[1] - 2)])
    weight = (error * years) ** -2
    for _ in range(_ROBUST_ITERATIONS):
        covariance = np.linalg.inv(design.T * weight @ design + prior)
        unknowns = covariance @ design.T @ (weight * pace * years)
        # Only a surge scatters here, so that the pairs can still tell a smaller change from the seasons.
        surge = max(unknowns[0] - _CHANGE_SIGMAS[1], 0)
        variance = (error**2 + (OUTSIDE_SCATTER * surge * outside) ** 2) * years**2
        squared_residual = (pace * years - design @ unknowns) ** 2 / variance
        weight = np.minimum((DEGREES_OF_FREEDOM + 1) / (DEGREES_OF_FREEDOM + squared_residual), 1) / variance
    # An own year that is less steady than assumed says less about the other.
    scatter = max(float(np.mean(unknowns[2:] ** 2)), 1.0)
    return float(unknowns[0]), float(covariance[0, 0]) * scatter
