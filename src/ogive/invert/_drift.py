"""Errors that all pairs share: a seasonal drift of positions, estimated from the motion of a series across the flow.

Shadows move over rough ice with the season, and the matched features move with them, by the same offset in every pair
of the same two days. All pairs agree on it, so no residual shows it, and no number of pairs averages it out. But ice
keeps its direction: where a series deviates from it by more than its errors allow, the deviation shows their true size.
The flow itself hides the error along the flow, which is assumed to be equally large.

On nearly stagnant ice the drift is the direction of the series, and nothing lies across it. Such a series is slow and
comes to rest or turns back, which flowing ice does not. There all of its motion counts as drift.

The jump between two geometries of the images is shared, too, by the pairs across it: see `JumpEstimator`.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import wraps
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..clean._geometry import GEOMETRY_ERROR, LONG_NAME
from ..core._velocity.speed import speed
from ..core.grid import YEAR_DAYS
from ..scenes.sensors._geometry import JUMP_M
from ._numerics.structs import SCREENED, TOO_FEW
from ._observations import Observations
from ._series import pixel_variable, window_variable

Float = NDArray[np.float64]
Outputs = dict[str, NDArray[Any]]
Estimate = Callable[..., Outputs]

WINDOW_DAYS = 30.0
"""Long enough for errors well below those of a season, short enough that a season is not averaged away."""
MIN_WINDOWS = 4
"""Fewer windows give no estimate: the variance of Student's t with fewer degrees of freedom is unbounded."""
STAGNANT_RATIOS = (1.5, 2.5)
"""Mean speed over its standard deviation up to which a series counts as drift, and from which as flow. A sinusoid
touches zero at 1.4; at 2.5 it keeps 43 % of its mean."""
STAGNANT_SPEEDS_M_YR = (30.0, 60.0)
"""The same two thresholds for the mean speed [meter/year]. Features move by up to 0.2 m per degree of sun elevation,
which is 30 m/yr at the equinoxes; twice that is flow."""
DRIFT_VARIABLES = {
    "v_drift_error": pixel_variable(
        "meter/year", "seasonal drift in the errors of short windows, 1 sigma of a component"
    )
}
"""The variable that `add_drift_error` adds; 0 without a series. Errors include it, multiplied by `drift_fraction` of
their window."""
JUMP_VARIABLES = {GEOMETRY_ERROR: window_variable("meter/year", LONG_NAME)}
"""The variable that `JumpEstimator` adds."""
_JUMP_OUTPUTS: dict[tuple[str, ...], tuple[str, ...]] = {
    ("vx", "vy"): ("vx_error", "vy_error", "v_error", GEOMETRY_ERROR),
    ("vx0", "vy0"): ("vx0_error", "vy0_error", "v0_error"),
    ("dx", "dy"): ("d_error",),
    **{(name,): (f"{name}_error",) for name in ("vx_amp", "vy_amp", "v_amp")},
}
"""Outputs that a jump may change, and their errors."""
_JULIAN_YEAR_DAYS = 365.25


def add_drift_error(estimate: Estimate) -> Estimate:
    """Wrap an estimator so that its errors include the drift; its velocities do not change.

    The wrapper solves windows of `WINDOW_DAYS` in addition to the requested ones, so the errors of a window depend
    neither on the other windows nor on other pixels.

    Parameters
    ----------
    estimate : callable
        An `Estimator` for windows anywhere in the data, with `vx`, `vy`, `vx_error`, `vy_error` among its outputs.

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
    def with_drift(observations: Observations, edges: Float, *args: Any, **kwargs: Any) -> Outputs:
        drift_edges = _drift_windows(observations)
        out = estimate(observations, np.concatenate([edges, drift_edges]), *args, **kwargs)
        drifts = estimate_drift(*(out[name][len(edges) :] for name in ("vx", "vy", "vx_error", "vy_error")))
        has_series = (out["flag"] & (TOO_FEW | SCREENED) == 0).all(axis=0)
        drifts = np.hypot(drifts, observations.drift * has_series)
        requested = {name: a[: len(edges)].copy() if a.ndim > 1 else a for name, a in out.items()}
        return _widen_errors(requested, edges, drifts) | {"v_drift_error": drifts.astype(np.float32)}

    return with_drift


def estimate_drift(vx: NDArray[Any], vy: NDArray[Any], ex: NDArray[Any], ey: NDArray[Any]) -> Float:
    """Estimate the velocity error that all pairs share, 1 sigma of a component, (P,), from K windows of P pixels.

    The estimate is the scatter across the mean direction in excess of the errors, times the spread of Student's t,
    because few windows constrain it poorly. On nearly stagnant ice it is the size of both components in excess of the
    errors, if that is larger.

    Parameters
    ----------
    vx, vy, ex, ey : (K, P) float
        Means of windows and their 1 sigma; NaN where there is none.

    Examples
    --------
    >>> east, north, error = np.full((8, 1), 100.0), np.array([[5.0], [-5.0]] * 4), np.full((8, 1), 1.0)
    >>> estimate_drift(east, north, error, error).round(2), estimate_drift(east, north, 10 * error, 10 * error)
    (array([6.21]), array([0.]))
    >>> estimate_drift(0 * east, north - 4, error, error).round(2)
    array([5.22])
    """
    fields = [np.asarray(a, np.float64) for a in (vx, vy, ex, ey)]
    valid = np.isfinite(fields).all(axis=0) & (fields[2] > 0) & (fields[3] > 0)
    x, y, ex2, ey2 = (np.where(valid, a, 0.0) ** power for a, power in zip(fields, (1, 1, 2, 2)))
    weight, count = np.where(valid, 1 / np.where(valid, ex2 + ey2, 1.0), 0.0), valid.sum(axis=0)
    east, north = (weight * x).sum(axis=0), (weight * y).sum(axis=0)
    length = np.maximum(np.hypot(east, north), np.finfo(np.float64).tiny)
    east, north = east / length, north / length
    observed, expected = (east * y - north * x) ** 2, east**2 * ey2 + north**2 * ex2
    # One degree of freedom went into the direction.
    excess = observed.sum(axis=0) / np.maximum(count - 1, 1) - expected.sum(axis=0) / np.maximum(count, 1)
    excess = np.maximum(excess, 0.0)
    total_excess = 0.5 * (x * x + y * y - ex2 - ey2).sum(axis=0) / np.maximum(count, 1)
    excess += _stagnation(east * x + north * y, valid) * np.maximum(total_excess - excess, 0.0)
    # The variance of Student's t is nu / (nu - 2), with nu = count - 1.
    spread = (count - 1) / np.maximum(count - 3, 1)
    return np.where(count >= MIN_WINDOWS, np.sqrt(excess * np.maximum(spread, 0.0)), 0.0)


def _stagnation(along: Float, valid: NDArray[np.bool_]) -> Float:
    """Return the degree (P,), from 0 to 1, to which velocities along the mean direction (K, P) may be drift alone."""
    count = valid.sum(axis=0)
    mean = along.sum(axis=0) / np.maximum(count, 1)
    deviation = np.sqrt((valid * (along - mean) ** 2).sum(axis=0) / np.maximum(count - 1, 1))
    ratio = np.divide(mean, deviation, out=np.full(mean.shape, np.inf), where=deviation > 0)
    return np.asarray(np.interp(ratio, STAGNANT_RATIOS, (1.0, 0.0)) * np.interp(mean, STAGNANT_SPEEDS_M_YR, (1.0, 0.0)))


def drift_fraction(days: Float) -> Float:
    """Return the fraction of an annual drift that is left in a mean over `days`.

    Examples
    --------
    >>> drift_fraction(np.array([0.0, 182.625, 365.25])).round(3).tolist()
    [1.0, 0.637, 0.0]
    """
    return np.abs(np.sinc(days / _JULIAN_YEAR_DAYS))


def _drift_windows(observations: Observations) -> Float:
    """Return the windows (K, 2) from which the drift is estimated: contiguous, as many as fit into the data."""
    first = np.floor(observations.t1.min())
    start = first + WINDOW_DAYS * np.arange(int((observations.t2.max() - first) // WINDOW_DAYS))
    return np.stack([start, start + WINDOW_DAYS], 1)


def _widen_errors(out: Outputs, edges: Float, drifts: Float) -> Outputs:
    """Add the drift to the errors of the velocities, and to those of displacement and season if present."""
    days, elapsed_days = edges[:, 1] - edges[:, 0], edges[:, 1] - edges[0, 0]
    drift_errors = {
        "vx_error": drift_fraction(days)[:, None] * drifts,
        "vy_error": drift_fraction(days)[:, None] * drifts,
        "d_error": (drift_fraction(elapsed_days) * np.abs(elapsed_days) / YEAR_DAYS)[:, None] * drifts,
        "v_amp_error": drifts,
    }
    for name, shared in drift_errors.items():
        if name in out:
            out[name] = np.sqrt(np.square(out[name], dtype=np.float64) + shared**2).astype(out[name].dtype)
    out["v_error"] = speed(*(out[name] for name in ("vx", "vy", "vx_error", "vy_error")))[1]
    return out


@dataclass(frozen=True, eq=False)
class JumpEstimator:
    """An estimator whose errors include how far its results move if the ice jumps between two geometries.

    Parameters
    ----------
    estimate : callable
        Any `Estimator`. It runs once more for each jump.
    jumps : (J, N) float32
        From `list_jumps` [meter/year].
    """

    estimate: Estimate
    jumps: NDArray[np.float32]

    def __call__(self, observations: Observations, edges: Float, *args: Any, **kwargs: Any) -> Outputs:
        """Estimate the series of a block."""
        out = self.estimate(observations, edges, *args, **kwargs)
        out[GEOMETRY_ERROR] = 0 * np.abs(out["vx"])
        for jump in self.jumps[:, :, None]:
            shifted = replace(observations, vx=observations.vx + jump, vy=observations.vy + jump)
            moved = self.estimate(shifted, edges, *args, **kwargs)
            for names, errors in _JUMP_OUTPUTS.items():
                for error in out.keys() & errors:
                    change = np.max([np.abs(moved[name] - out[name]) for name in names], axis=0)
                    # A value that the jump takes away may be off by all of it.
                    whole = JUMP_M if error == "d_error" else float(np.abs(jump).max())
                    out[error] = np.hypot(out[error], np.nan_to_num(change, nan=whole))
        return out
