"""The chip's smoothing in a series: it is alike in all pairs, so it stays out of their weights and comes back whole."""

from collections.abc import Sequence
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ._observations import Observations, Variable
from ._series import in_time

Real = NDArray[np.float32]

VARIABLES: dict[str, Variable] = {
    f"{name}_smoothing_error": in_time("meter/year", f"part of {name}_error that the chip's smoothing causes")
    for name in ("vx", "vy")
}
BLUR = 1.5
"""Bias per the mean of its estimates: the neighbours have been smoothed, too, and a cell lacks the mean around it."""
ESTIMATE_NOISE = 0.6
"""One and a half sigma of an estimate, per error of its vector. So much of the mean does not count."""
_LEAST_SHARE = 0.01
"""Of the variance of a vector that is left as its noise, should a user have replaced the total."""


def smoothing_of(velocity: xr.Dataset) -> list[xr.DataArray]:
    """Errors of smoothing of vx and vy, then their estimates, on (mid_date, y, x); nothing if the pairs have none."""
    if not all(name in velocity for name in VARIABLES):
        return []
    errors = [velocity[name].broadcast_like(velocity["vx"]) for name in VARIABLES]
    estimates = [velocity.get(f"{name}_smoothing_estimate", 0 * errors[0]) for name in ("vx", "vy")]
    return [array.transpose("mid_date", "y", "x") for array in (*errors, *estimates)]


def without_smoothing(total: Real, smoothing: Real) -> Real:
    """What differs from pair to pair of the errors (N, P).

    Examples
    --------
    >>> without_smoothing(np.float32([[5, 5]]), np.float32([[4, np.nan]])).tolist()
    [[3.0, 5.0]]
    """
    noise = np.sqrt(np.maximum(total**2 - smoothing**2, np.float32(_LEAST_SHARE) * total**2))
    return np.where((smoothing > 0) & (total > 0), noise, total)


def with_smoothing(
    series: dict[str, NDArray[Any]], pairs: Observations, parts: Sequence[Real], edges: NDArray[np.float64]
) -> dict[str, NDArray[Any]]:
    """The answer of an estimator with `VARIABLES`, and with them in its errors.

    Parameters
    ----------
    series : dict of (W, P) and (P,) arrays
    pairs : Observations
        With errors `without_smoothing`.
    parts : four (N, P) arrays
        As of `smoothing_of` [meter/year].
    edges : (W, 2)
        Start and end of the windows [day].
    """
    out = dict(series)
    # The last window holds all time.
    windows = np.vstack([edges, [pairs.t1.min(), pairs.t2.max()]])
    each, overall = [], []
    for name, values, noise, error, estimate in zip(
        ("vx", "vy"), (pairs.vx, pairs.vy), (pairs.ex, pairs.ey), parts[:2], parts[2:], strict=True
    ):
        usable = np.isfinite(values) & np.isfinite(error) & (noise > 0)
        smoothing = _of_windows(pairs, windows, np.where(usable, noise, np.inf), error, estimate)
        each.append(np.where(np.isfinite(series[name]), smoothing[:-1], np.nan))
        overall.append(smoothing[-1])
        out[f"{name}_smoothing_error"] = each[-1]
    out |= _widened(series, ("vx", "vy", "v"), *each)
    if "vx0_error" in series:
        out |= _widened(series, ("vx0", "vy0", "v0"), *overall)
    if "d_error" in series:
        years = (edges[:, 1:] - edges[0, 0]) / grid.YEAR_DAYS
        out["d_error"] = np.hypot(series["d_error"], years * np.maximum(*overall))
    return out


def _of_windows(pairs: Observations, windows: NDArray[np.float64], noise: Real, error: Real, estimate: Real) -> Any:
    """The error of smoothing (W, P), from the pairs of each window by their weights.

    Where pairs show it, it is the mean of theirs. A bias below the noise of each shows in the mean of their estimates.
    """
    # Pair by pair: the order of a sum must not depend on the block.
    sums, squares = np.zeros((4, len(windows), error.shape[1])), np.zeros((len(windows), error.shape[1]))
    for k in np.flatnonzero(np.isfinite(noise).any(1)):
        start, end = pairs.t1[k], pairs.t2[k]
        share = (np.minimum(end, windows[:, 1]) - np.maximum(start, windows[:, 0])) / (end - start)
        rows = np.flatnonzero(share > 0)
        weight = share[rows, None] / noise[k].astype(np.float64) ** 2
        terms = np.nan_to_num([np.ones_like(error[k]), error[k] > 0, error[k], estimate[k]])
        sums[:, rows] += weight * terms[:, None]
        squares[rows] += share[rows, None] * weight
    weights = np.where(sums[0] > 0, sums[0], np.inf)
    shown, mean_error, mean_estimate = sums[1:] / weights
    # Noise passes for curvature in some pairs: it counts from a third of their weight, and fully from two thirds.
    seen = mean_error * (3 * shown - 1).clip(0, 1)
    hidden = BLUR * np.sqrt(np.maximum(mean_estimate**2 - ESTIMATE_NOISE**2 * squares / weights**2, 0))
    return np.maximum(seen, hidden)


def _widened(series: dict[str, NDArray[Any]], names: Sequence[str], x: Any, y: Any) -> dict[str, NDArray[Any]]:
    """The errors of two components and of their speed. Smoothing acts along the flow, so the speed gets its sum."""
    vx, vy = (np.abs(series[name]) for name in names[:2])
    speed = np.hypot(vx, vy)
    along = np.where(speed > 0, (vx * x + vy * y) / np.where(speed > 0, speed, 1), np.maximum(x, y))
    parts = zip(names, (x, y, along), strict=True)
    return {f"{name}_error": np.hypot(series[f"{name}_error"], part) for name, part in parts}
