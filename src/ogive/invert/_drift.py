"""Errors that all pairs share: positions that drift with the season, told by what a series moves across the flow.

Shadows wander over rough ice, and what a matcher takes for the ice wanders with them, by the same way in every pair of
the same two days. All pairs agree on it, so no residual shows it, and no number of pairs averages it out. But ice keeps
its direction: a series that leaves it by more than its errors allow shows how large they are really. The flow itself
hides the error along it, which is taken to be as large.

On nearly stagnant ice the drift is the direction of the series, and nothing lies across it. Such a series is slow and
comes to rest or turns back, which flowing ice does not. There all of its motion counts as drift.
"""

from collections.abc import Callable
from functools import wraps
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..core.grid import YEAR_DAYS
from ._numerics.structs import SCREENED, TOO_FEW
from ._observations import Observations
from ._series import of_pixel, speed

Float = NDArray[np.float64]
Answers = dict[str, NDArray[Any]]
Estimate = Callable[..., Answers]

WINDOW_DAYS = 30.0
"""Long enough for errors well below those of a season, short enough that a season is not averaged away."""
FEWEST = 4
"""Windows below which nothing is told: the variance of Student's t with fewer degrees of freedom has no bound."""
STAGNANT_RATIOS = (1.5, 2.5)
"""Mean speed over its standard deviation up to which a series counts as drift, and from which as flow. A sinusoid
touches zero at 1.4; at 2.5 it keeps 43 % of its mean."""
STAGNANT_SPEEDS = (30.0, 60.0)
"""The same for the mean speed [meter/year]. Features move by up to 0.2 m per degree of sun elevation, which is 30 m/yr
at the equinoxes; twice that is flow."""
DRIFT = {
    "v_drift_error": of_pixel("meter/year", "seasonal drift in the errors of short windows, 1 sigma of a component")
}
"""The variable that `holds_drift` adds; 0 without a series. Errors hold it times `remains` of their window."""
_JULIAN_YEAR = 365.25


def holds_drift(estimate: Estimate) -> Estimate:
    """An estimator whose errors hold what all pairs share; its series stays as it is.

    It solves windows of `WINDOW_DAYS` behind those asked for, so the errors of a window depend neither on the other
    windows nor on other pixels.

    Parameters
    ----------
    estimate : callable
        An `Estimator` for windows anywhere in the data, with `vx`, `vy`, `vx_error`, `vy_error` among its answers.

    Examples
    --------
    >>> from ogive.invert.adaptive import AdaptiveOptions, adaptive
    >>> start = np.arange(0.0, 360.0, 10.0)
    >>> east = np.full((36, 1), 100.0)
    >>> north = 3 * np.diff(np.sin(2 * np.pi / 365 * np.stack([start, start + 30])), axis=0).T * 365 / 30
    >>> pairs = Observations(start, start + 30, east, north, np.full((36, 1), 5.0), np.full((36, 1), 5.0))
    >>> edges = np.array([[150.0, 180.0]])
    >>> [e(pairs, edges, AdaptiveOptions())["vx_error"].round().tolist() for e in (adaptive.__wrapped__, adaptive)]
    [[[5.0]], [[15.0]]]
    """

    @wraps(estimate)
    def with_drift(observations: Observations, edges: Float, *arguments: Any, **named: Any) -> Answers:
        own = _windows(observations)
        out = estimate(observations, np.concatenate([edges, own]), *arguments, **named)
        drifts = drift(*(out[name][len(edges) :] for name in ("vx", "vy", "vx_error", "vy_error")))
        has_series = (out["flag"] & (TOO_FEW | SCREENED) == 0).all(axis=0)
        drifts = np.hypot(drifts, observations.drift * has_series)
        asked = {name: a[: len(edges)].copy() if a.ndim > 1 else a for name, a in out.items()}
        return _widened(asked, edges, drifts) | {"v_drift_error": drifts.astype(np.float32)}

    return with_drift


def drift(vx: NDArray[Any], vy: NDArray[Any], ex: NDArray[Any], ey: NDArray[Any]) -> Float:
    """Error of a velocity that all pairs share, 1 sigma of a component, (P,), from K windows of P pixels.

    The scatter across the mean direction beyond the errors, times the spread of Student's t: few windows say little.
    On nearly stagnant ice, the size of both components beyond the errors, where that is more.

    Parameters
    ----------
    vx, vy, ex, ey : (K, P) float
        Means of windows and their 1 sigma; NaN where there is none.

    Examples
    --------
    >>> east, north, error = np.full((8, 1), 100.0), np.array([[5.0], [-5.0]] * 4), np.full((8, 1), 1.0)
    >>> drift(east, north, error, error).round(2), drift(east, north, 10 * error, 10 * error)
    (array([6.21]), array([0.]))
    >>> drift(0 * east, north - 4, error, error).round(2)
    array([5.22])
    """
    fields = [np.asarray(a, np.float64) for a in (vx, vy, ex, ey)]
    good = np.isfinite(fields).all(axis=0) & (fields[2] > 0) & (fields[3] > 0)
    x, y, ex2, ey2 = (np.where(good, a, 0.0) ** power for a, power in zip(fields, (1, 1, 2, 2)))
    weight, count = np.where(good, 1 / np.where(good, ex2 + ey2, 1.0), 0.0), good.sum(axis=0)
    east, north = (weight * x).sum(axis=0), (weight * y).sum(axis=0)
    length = np.maximum(np.hypot(east, north), np.finfo(np.float64).tiny)
    east, north = east / length, north / length
    seen, expected = (east * y - north * x) ** 2, east**2 * ey2 + north**2 * ex2
    # One degree of freedom went into the direction.
    excess = seen.sum(axis=0) / np.maximum(count - 1, 1) - expected.sum(axis=0) / np.maximum(count, 1)
    excess = np.maximum(excess, 0.0)
    both = 0.5 * (x * x + y * y - ex2 - ey2).sum(axis=0) / np.maximum(count, 1)
    excess += _stagnation(east * x + north * y, good) * np.maximum(both - excess, 0.0)
    spread = (count - 1) / np.maximum(count - 3, 1)
    return np.where(count >= FEWEST, np.sqrt(excess * np.maximum(spread, 0.0)), 0.0)


def _stagnation(along: Float, good: NDArray[np.bool_]) -> Float:
    """Degree (P,) from 0 to 1 to which velocities along the mean direction (K, P) may be drift alone."""
    count = good.sum(axis=0)
    mean = along.sum(axis=0) / np.maximum(count, 1)
    deviation = np.sqrt((good * (along - mean) ** 2).sum(axis=0) / np.maximum(count - 1, 1))
    ratio = np.divide(mean, deviation, out=np.full(mean.shape, np.inf), where=deviation > 0)
    return np.asarray(np.interp(ratio, STAGNANT_RATIOS, (1.0, 0.0)) * np.interp(mean, STAGNANT_SPEEDS, (1.0, 0.0)))


def remains(days: Float) -> Float:
    """Part of a yearly drift that is left in a mean over so many days.

    Examples
    --------
    >>> remains(np.array([0.0, 182.625, 365.25])).round(3).tolist()
    [1.0, 0.637, 0.0]
    """
    return np.abs(np.sinc(days / _JULIAN_YEAR))


def _windows(o: Observations) -> Float:
    """Where the drift is looked for: windows one after the other, as many as the data hold (K, 2)."""
    first = np.floor(o.t1.min())
    start = first + WINDOW_DAYS * np.arange(int((o.t2.max() - first) // WINDOW_DAYS))
    return np.stack([start, start + WINDOW_DAYS], 1)


def _widened(out: Answers, edges: Float, drifts: Float) -> Answers:
    """The answers, their errors grown by the drift: of velocities, and where there are such, of way and season."""
    days, since = edges[:, 1] - edges[:, 0], edges[:, 1] - edges[0, 0]
    grown = {
        "vx_error": remains(days)[:, None] * drifts,
        "vy_error": remains(days)[:, None] * drifts,
        "d_error": (remains(since) * np.abs(since) / YEAR_DAYS)[:, None] * drifts,
        "v_amp_error": drifts,
    }
    for name, shared in grown.items():
        if name in out:
            out[name] = np.sqrt(np.square(out[name], dtype=np.float64) + shared**2).astype(out[name].dtype)
    out["v_error"] = speed(*(out[name] for name in ("vx", "vy", "vx_error", "vy_error")))[1]
    return out
