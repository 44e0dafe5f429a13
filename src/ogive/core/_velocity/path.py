"""The correction for the path: a pair measures the ice halfway along its way, but its vector stands at the start.

Where the ice stretches or turns, the vector is therefore off by half its displacement times the gradient along the
flow. A mean map gives that gradient. Vectors are complex, east + i north, and the rows of a map run south.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .._bilinear import sample_at_offsets

Complex = NDArray[np.complex128]

PATH_CELLS = 2
"""The gradient is taken between the places this far upstream and downstream: half a chip."""
_OWN_CELL = 0.5
"""A path whose middle lies this near is not corrected, because it measures its own cell [cells]. A map resolves nothing
finer, so that small bias goes into its error. The correction is whole from twice this distance."""
_MAX_DISTANCE_CELLS = 2.0 * PATH_CELLS
"""A gradient is not extrapolated further."""
_MAX_CHANGE_FRACTION = 0.25
"""The largest correction, as a fraction of the vector. Ice that deforms more between two images hardly matches."""
_NOISE_VARIANCES = 4.0
"""A gradient counts as far as its square exceeds this many variances of the map's noise."""
_ERROR_FRACTION = 0.25
"""1 sigma of a gradient as a fraction of it, because it changes along the path."""


class Gradient(NamedTuple):
    """The change of a map's velocity from one cell to the next along the flow, over that velocity; arrays (y, x)."""

    value: Complex
    """The real part is the stretching, and the imaginary part the turning. It is 0 where it is not known."""
    error: NDArray[np.float64]
    """Its 1 sigma. Beside a gap, this is the gradient on the other side."""


def measure_gradient(flow: Complex, noise: NDArray[np.floating]) -> Gradient:
    """Return the gradient of a map (y, x), whose components have this `noise`. A jump, as at a front, gives none.

    Examples
    --------
    >>> flow = np.array([[80, 90, 100, 110, 120]], complex)
    >>> measure_gradient(flow, np.zeros(flow.shape)).value.real.round(2).tolist()
    [[0.0, 0.0, 0.1, 0.0, 0.0]]
    """
    speed = np.abs(flow)
    is_moving = speed > 0
    speed = np.where(is_moving, speed, np.inf)
    heading = np.asarray(np.where(is_moving, flow, 0) / speed, np.complex128)
    ahead = (_interpolate(flow, PATH_CELLS * heading) - flow) * heading.conj()
    behind = (flow - _interpolate(flow, -PATH_CELLS * heading)) * heading.conj()
    change = _limit_slope(ahead.real, behind.real) + 1j * _limit_slope(ahead.imag, behind.imag)
    change = _shrink(change, noise**2 / 2)
    one_sided = np.where(np.isfinite(ahead + behind), 0, np.nan_to_num(ahead) + np.nan_to_num(behind))
    error = _ERROR_FRACTION * np.abs(change) + np.abs(_shrink(one_sided, 2 * noise**2))
    return Gradient(change / (PATH_CELLS * speed), error / (PATH_CELLS * speed))


def measure_path_error(gradient: Gradient, distance: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the relative error that `move_to_start` leaves in vectors that were measured this far away [cells]."""
    uncorrected = (1 - _weigh_correction(distance)) * np.abs(gradient.value)
    return np.asarray(_measure_change(np.maximum(gradient.error, uncorrected), distance))


def move_to_start(vx: Any, vy: Any, gradient: Any, distance: Any) -> tuple[Any, Any]:
    """Return the components at the start of a path, from those that were measured a `distance` downstream [cells]."""
    change = _weigh_correction(distance) * _measure_change(gradient, distance)
    along = 1 + change.real
    across = change.imag
    size = along**2 + across**2
    return ((vx * along + vy * across) / size).astype(vx.dtype), ((vy * along - vx * across) / size).astype(vy.dtype)


def _weigh_correction(distance: Any) -> Any:
    """Return the share of the correction that is applied, from 0 to 1."""
    return np.clip(np.nan_to_num(distance) / _OWN_CELL - 1, 0, 1)


def _measure_change(gradient: Any, distance: Any) -> Any:
    """Return the relative change of the velocity over a distance along the flow [cells]."""
    change = gradient * np.clip(np.nan_to_num(distance), 0, _MAX_DISTANCE_CELLS)
    return change / np.maximum(np.abs(change) / _MAX_CHANGE_FRACTION, 1)


def _interpolate(flow: Complex, step: Complex) -> Complex:
    """Interpolate a map bilinearly at a step from each cell; NaN where cells without a value have much weight."""
    offsets = np.clip([-step.imag, step.real], -PATH_CELLS, PATH_CELLS)
    return sample_at_offsets(flow, np.indices(flow.shape), offsets, min_weight=0.75)


def _limit_slope(ahead: NDArray[np.float64], behind: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return the mean of two differences, but at most twice the smaller; 0 unless they have the same sign."""
    limit = 2 * np.minimum(np.abs(ahead), np.abs(behind))
    return np.where(ahead * behind > 0, np.clip((ahead + behind) / 2, -limit, limit), 0)


def _shrink(change: Complex, variance: NDArray[np.floating]) -> Complex:
    """Shrink a difference towards zero as far as it may be noise."""
    squared = np.maximum(change.real**2 + change.imag**2, 1e-12)
    return np.asarray(change * np.fmax(1 - _NOISE_VARIANCES * variance / squared, 0))
