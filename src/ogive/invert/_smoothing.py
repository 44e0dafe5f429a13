"""The error that arises because a chip averages the flow over its area.

All pairs share it, so it is left out of their weights and added to the result in full.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..core._jit.cache import JIT, njit
from ..core._velocity.error_parts import subtract_parts
from ._observations import Observations, Variable
from ._series import window_variable

Real = NDArray[np.float32]
Float = NDArray[np.float64]

VARIABLES: dict[str, Variable] = {
    f"{name}_smoothing_error": window_variable("meter/year", f"part of {name}_error that the chip's smoothing causes")
    for name in ("vx", "vy")
}
BIAS_PER_ESTIMATE = 1.5
"""The ratio of the true smoothing bias to the mean of its estimates. These are too small, because they come from
neighbouring vectors that their chips have smoothed too."""
_ESTIMATE_NOISE_RATIO = 0.6
"""The noise (1.5 sigma) of a pair's estimate of the smoothing bias, as a fraction of the error of its vector. This
noise is subtracted in quadrature from the mean estimate."""


def read_smoothing(velocity: xr.Dataset) -> list[xr.DataArray]:
    """Return the smoothing errors of vx and vy, then their estimates, on (mid_date, y, x); empty if there are none."""
    if not all(name in velocity for name in VARIABLES):
        return []
    errors = [velocity[name].broadcast_like(velocity["vx"]) for name in VARIABLES]
    estimates = [velocity.get(f"{name}_smoothing_estimate", 0 * errors[0]) for name in ("vx", "vy")]
    return [array.transpose("mid_date", "y", "x") for array in (*errors, *estimates)]


def without_smoothing(total: Real, smoothing: Real) -> Real:
    """Remove the smoothing error from the total errors (pairs, pixels), leaving the part that varies between pairs.

    Examples
    --------
    >>> without_smoothing(np.float32([[5, 5]]), np.float32([[4, np.nan]])).tolist()
    [[3.0, 5.0]]
    """
    return np.where((smoothing > 0) & (total > 0), np.sqrt(subtract_parts(total, smoothing)), total)


def measure_smoothing(pairs: Observations, parts: Sequence[Real], edges: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the smoothing errors (2, windows + 1, pixels) of vx and vy. The extra last window spans all pairs.

    Parameters
    ----------
    pairs : Observations
        With errors `without_smoothing`.
    parts : four (pairs, pixels) arrays
        From `read_smoothing` [meter/year]. Without any, the errors are 0.
    edges : (windows, 2)
        Start and end of the windows [day].
    """
    windows = np.vstack([edges, [pairs.t1.min(), pairs.t2.max()]])
    if not parts:
        return np.broadcast_to(0.0, (2, len(windows), pairs.vx.shape[1]))
    errors = []
    for values, noise, error, estimate in zip(
        (pairs.vx, pairs.vy), (pairs.ex, pairs.ey), parts[:2], parts[2:], strict=True
    ):
        usable = np.isfinite(values) & np.isfinite(error) & (noise > 0)
        errors.append(
            average_smoothing((pairs.t1, pairs.t2), windows, np.where(usable, noise, np.inf), error, estimate)
        )
    return np.array(errors)


def with_smoothing(
    series: dict[str, NDArray[Any]], errors: NDArray[np.float64], edges: NDArray[np.float64]
) -> dict[str, NDArray[Any]]:
    """Add the `errors` of `measure_smoothing` to an estimator's outputs, as variables and within the total errors."""
    per_window = np.where(np.isfinite([series["vx"], series["vy"]]), errors[:, :-1], np.nan)
    overall = errors[:, -1]
    out = series | dict(zip(VARIABLES, per_window, strict=True))
    out |= _widen_errors(series, ("vx", "vy", "v"), *per_window)
    if "vx0_error" in series:
        out |= _widen_errors(series, ("vx0", "vy0", "v0"), *overall)
    if "d_error" in series:
        years = (edges[:, 1:] - edges[0, 0]) / grid.YEAR_DAYS
        out["d_error"] = np.hypot(series["d_error"], years * overall.max(0))
    return out


def average_smoothing(
    dates: tuple[Any, Any], windows: NDArray[np.float64], noise: Real, error: Real, estimate: Real
) -> Any:
    """Return the smoothing error (windows, pixels) as a weighted mean of the pairs in each window.

    Where the pairs detect smoothing, this is the mean of their errors. A bias below the noise of a single pair shows in
    the mean of their estimates.
    """
    sums = np.zeros((5, len(windows), error.shape[1]))
    starts, ends, spans, sigma = (np.require(values, np.float64, ["C", "W"]) for values in (*dates, windows, noise))
    error, estimate = (np.ascontiguousarray(np.nan_to_num(values), np.float32) for values in (error, estimate))
    _sum_pairs(starts, ends, spans, sigma, error, estimate, sums)
    squares = sums[4]
    weights = np.where(sums[0] > 0, sums[0], np.inf)
    detected_fraction, mean_error, mean_estimate = sums[1:4] / weights
    # Noise is mistaken for curvature in some pairs: it counts from a third of their weight, and fully from two thirds.
    detected = mean_error * (3 * detected_fraction - 1).clip(0, 1)
    hidden = BIAS_PER_ESTIMATE * np.sqrt(
        np.maximum(mean_estimate**2 - _ESTIMATE_NOISE_RATIO**2 * squares / weights**2, 0)
    )
    return np.maximum(detected, hidden)


@njit(**JIT)
def _sum_pairs(
    starts: Float, ends: Float, windows: Float, noise: Float, error: Real, estimate: Real, sums: Float
) -> None:
    """Add up (5, windows, pixels): the weights, those with an error, errors, estimates, and weights times overlaps."""
    for window in range(len(windows)):
        for pair in range(len(starts)):
            overlap = min(ends[pair], windows[window, 1]) - max(starts[pair], windows[window, 0])
            overlap /= ends[pair] - starts[pair]
            for pixel in range(noise.shape[1] if overlap > 0 else 0):
                if np.isfinite(noise[pair, pixel]):
                    weight = overlap / (noise[pair, pixel] * noise[pair, pixel])
                    sums[0, window, pixel] += weight
                    sums[1, window, pixel] += weight * (error[pair, pixel] > 0)
                    sums[2, window, pixel] += weight * error[pair, pixel]
                    sums[3, window, pixel] += weight * estimate[pair, pixel]
                    sums[4, window, pixel] += overlap * weight


def _widen_errors(series: dict[str, NDArray[Any]], names: Sequence[str], x: Any, y: Any) -> dict[str, NDArray[Any]]:
    """Add smoothing to the errors of both components and of the speed. It acts along the flow, so it adds linearly."""
    vx, vy = (np.abs(series[name]) for name in names[:2])
    speed = np.hypot(vx, vy)
    along = np.where(speed > 0, (vx * x + vy * y) / np.where(speed > 0, speed, 1), np.maximum(x, y))
    parts = zip(names, (x, y, along), strict=True)
    return {f"{name}_error": np.hypot(series[f"{name}_error"], part) for name, part in parts}
