"""The one test of whether ground moves: its offsets grow with time, and add up to more than a pixel.

A smaller drift is no proof of motion, because shadows and snow shift rock by a fraction of a pixel through a season.
It may be slow ice all the same. So such ground is used, and its drift is reported and counted as error.
"""

import logging
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import sparse
from scipy.sparse.csgraph import connected_components
from scipy.sparse.linalg import lsqr

from ...core import grid
from ...core._velocity.rock_check import IS_ROCK, STABLE_GROUND
from ...cube._masks import image_pixel
from .rigid import NEGLIGIBLE_PX, Complex
from .stationarity import MOTION_THRESHOLD_PX

log = logging.getLogger("ogive")

_ADVICE = "name all ice and water, or the rock"
_CHANCE = 0.01
"""The probability with which random offsets of the scenes pass for a drift."""


class Drift(NamedTuple):
    """The steady part of the offsets of some ground."""

    velocity: complex = 0j
    """East + i north [px/day]; 0 unless it is significant, and a pair of typical baseline resolves it."""
    max_px: float = np.inf
    """The upper bound of its displacement in a pair of typical baseline. Two scenes give none."""
    is_motion: bool = False
    """True if the ground moves: it drifts by more than a pixel in the period, or in a year of a longer one."""

    def to_velocity(self, pixel: float) -> complex:
        """Return the velocity in meter/year, for pixels of this size [m]."""
        return self.velocity * pixel * grid.YEAR_DAYS


def measure_drift(offsets: Complex, first: NDArray[Any], second: NDArray[Any], days: NDArray[np.float64]) -> Drift:
    """Fit and test the part of the offsets of pairs that grows with the baseline.

    Pairs that share a scene share its misregistration, so the line is fitted to the positions of the scenes, each
    counted once.

    Parameters
    ----------
    offsets : (pairs,) complex
        In pixels; NaN where unknown.
    first, second : (pairs,)
        Identifiers of the scenes, such as their dates.
    days : (pairs,)

    Examples
    --------
    >>> first, second = np.array([0, 10, 0, 30]), np.array([10, 30, 30, 40])
    >>> days = (second - first).astype(float)
    >>> for speed in (0.01, 0.1):
    ...     drift = measure_drift(speed * days, first, second, days)
    ...     print(round(abs(drift.velocity), 3), drift.is_motion)
    0.01 False
    0.1 True
    """
    is_known = np.isfinite(offsets)
    if not is_known.any():
        return Drift()
    offsets = offsets[is_known]
    days = days[is_known]
    scenes, columns = np.unique(np.concatenate([first[is_known], second[is_known]]), return_inverse=True)
    rows = np.tile(np.arange(offsets.size), 2)
    network = sparse.csr_array((np.repeat([-1.0, 1.0], offsets.size), (rows, columns)), (offsets.size, scenes.size))
    dof = scenes.size - connected_components(network.T @ network, directed=False)[0] - 1
    if dof < 1:
        return Drift()
    east, north, time = (lsqr(network, np.asarray(b, np.float64))[0] for b in (offsets.real, offsets.imag, days))
    positions = east + 1j * north
    velocity = complex(positions @ time / (time @ time))
    residual = np.sum(np.abs(positions - velocity * time) ** 2)
    # The F test of two parameters against 2 * dof residuals has this closed form.
    margin = float(np.sqrt(residual / (time @ time) * (_CHANCE ** (-1 / dof) - 1)))
    speed = abs(velocity)
    typical_days = float(np.sqrt(np.mean(days**2)))
    # A misplaced scene widens the margin, but not the second bound: offsets cannot hide half the motion in most pairs.
    max_px = min(speed + margin, 2 * float(np.median(np.abs(offsets) / days))) * typical_days
    if speed <= margin or speed * typical_days <= NEGLIGIBLE_PX:
        return Drift(max_px=max_px)
    travel = speed * min(float(np.ptp(time)), grid.YEAR_DAYS)
    return Drift(velocity, max_px, is_motion=travel > MOTION_THRESHOLD_PX)


def measure_removed_drift(corrected: xr.Dataset) -> Drift:
    """Return the drift in the shifts that `correct.stable_ground` has subtracted from some pairs, if it has.

    Ground that the user has named as rock is no slow ice, so its drift counts only if it is motion.
    """
    if not {STABLE_GROUND, "vx_stable_shift", "vy_stable_shift", "stable_shift_flag"} <= set(corrected.variables):
        return Drift()
    shifts = corrected["vx_stable_shift"].values + 1j * corrected["vy_stable_shift"].values
    drift = _measure_drift_of_pairs(corrected, np.where(corrected["stable_shift_flag"].values == 1, shifts, np.nan))
    if corrected[STABLE_GROUND].attrs.get(IS_ROCK) and not drift.is_motion:
        return Drift()
    return drift


def describe_drift(drift: Drift, pixel: float) -> str:
    """Say what the correction on drifting ground takes from the velocities; "" without a drift."""
    speed = abs(drift.to_velocity(pixel))
    if not speed:
        return ""
    effect = "which the correction takes from all velocities"
    if drift.is_motion:
        return f"the rock that you named moves steadily at {speed:.3g} m/yr, {effect}"
    return (
        f"the stable ground drifts by {speed:.3g} m/yr, {effect}. Changing light and snow do that on rock, but it may "
        "be slow ice"
    )


def warn_of_drift(corrected: xr.Dataset) -> None:
    """Log if the shifts that were subtracted grow with the baseline: the entire mask may then be on ice."""
    text = describe_drift(measure_removed_drift(corrected), image_pixel(corrected))
    if text:
        log.warning("%s: %s", text, _ADVICE)


def is_ground_moving(velocity: xr.Dataset, shifts: Complex) -> bool:
    """Test and log whether the shifts of pairs [meter/year; NaN without one] are those of ground that moves."""
    drift = _measure_drift_of_pairs(velocity, shifts)
    if drift.is_motion:
        speed = abs(drift.to_velocity(image_pixel(velocity)))
        log.warning("all pairs stay uncorrected, because the ground moves steadily at %.3g m/yr: %s", speed, _ADVICE)
    return drift.is_motion


def _measure_drift_of_pairs(velocity: xr.Dataset, shifts: Complex) -> Drift:
    days = grid.pair_days(velocity).values
    offsets = shifts * days / grid.YEAR_DAYS / image_pixel(velocity)
    first = velocity["acquisition_date_img1"].values
    second = velocity["acquisition_date_img2"].values
    return measure_drift(offsets, first, second, days)
