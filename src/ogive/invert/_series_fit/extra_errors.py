"""Errors that the posterior of a series omits: from misclassified pairs, and from smoothing over sudden changes."""

import math
from typing import NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core.grid import YEAR_DAYS
from .._calendar import MONTH_DAYS
from .._numerics.skyline import TILE
from .._numerics.structs import JIT, Float, Integers
from .model import BEND_SHARE, Cell, Estimate

LASTING_DAYS = 200.0
"""The correlation time of the velocity error that stuck pairs cause. Whether they prevail is decided anew for each
summer that they span."""
_PARTLY_STUCK_FRACTION = 0.6
"""1 sigma of the error from partly stuck pairs, as a fraction of the speed that sticking may have removed. Where many
pairs stick at zero, the others read slow: the correlation peak of the ice merges with that of the standing relief."""
_MERGED_SIGMAS = 20.0
"""The correlation peaks of ice and of standing relief stay apart if the ice moves in a year by more than this many
standard errors of a pair."""
_STRAY_SHARE = 0.25
"""Up to this share of stuck pairs in a range of baselines, they count as isolated failures. From twice this share on,
the surface itself counts as prone to sticking."""
_DISAGREEMENT_SIGMAS = 2.0
"""Short pairs disagree with the fit if they are twice as fast, and faster by this many of their errors."""
_SIGMAS_95 = 1.96
_CORNER_FRACTION = 0.5
"""1 sigma of the position at a velocity jump, as a fraction of the second difference that no parabola explains."""


class ExtraErrors(NamedTuple):
    """The errors that are added to the posterior covariance when results are computed from a fitted cell."""

    roughness: Float
    """1 sigma of the position at each knot from smoothing over sudden changes; independent between knots [m]."""
    lasting_variance: float
    """The variance of an error of the velocity whose correlation falls within `LASTING_DAYS` [(m/day)2]."""
    steady_variance: float
    """The variance of an error of the velocity that is the same at all times [(m/day)2]."""


@njit(**JIT)
def estimate_lasting_variance(cell: Cell, of_short_pairs: Estimate, of_all_pairs: Estimate) -> float:
    """Return the variance of the velocity that partly stuck pairs may cause [(m/day)2]."""
    state = cell.state[0]
    max_speed = _MERGED_SIGMAS * math.sqrt(state.stated_variance) / YEAR_DAYS

    # Each stuck pair counts by the stuck share of its range: a few strays among good pairs are no sign of merged peaks.
    n_stuck = 0.0
    for pair in cell.pairs:
        n_stuck += pair.p_stuck * state.stuck_share[pair.baseline_range]
    stuck_speed = n_stuck / cell.pairs.size * min(abs(state.flow), max_speed)

    # Where the surface sticks, the speed that the fit lost when longer pairs entered may have been real.
    stickiness = min(max(_find_max_stuck_share(cell) / _STRAY_SHARE - 1, 0.0), 1.0)
    lost_speed = stickiness * min(max(of_short_pairs.speed - of_all_pairs.speed, 0.0), max_speed)
    return _PARTLY_STUCK_FRACTION**2 * (stuck_speed**2 + lost_speed**2)


@njit(**JIT)
def estimate_steady_variance(cell: Cell, of_short_pairs: Estimate, of_all_pairs: Estimate, contrast: float) -> float:
    """Return the variance of a constant velocity error, for cells where two speeds are plausible [(m/day)2].

    It widens the 95 % interval to hold both: the fitted speed, and either that of the short pairs or zero.
    """
    variance = 0.0
    overruled_speed = of_short_pairs.speed - max(of_all_pairs.speed, abs(cell.state[0].flow))
    is_twice_as_fast = of_all_pairs.speed < of_short_pairs.speed / 2
    if is_twice_as_fast and overruled_speed > _DISAGREEMENT_SIGMAS * of_short_pairs.sigma:
        variance = (of_short_pairs.speed / _SIGMAS_95) ** 2
    # If pairs were called stuck on ice whose motion is barely significant, zero may be right after all.
    is_barely_moving = of_all_pairs.speed < (contrast + 1) * of_all_pairs.sigma
    if is_barely_moving and _find_max_stuck_share(cell) > 0:
        variance = max(variance, (of_all_pairs.speed / _SIGMAS_95) ** 2 - of_all_pairs.sigma**2)
    return variance


@njit(**JIT)
def _find_max_stuck_share(cell: Cell) -> float:
    """Return the largest stuck share among the ranges of baselines that have a stuck pair; 0 if none has."""
    share = 0.0
    for pair in cell.pairs:
        if pair.p_stuck > 0.5:
            share = max(share, cell.state[0].stuck_share[pair.baseline_range])
    return share


@njit(**JIT)
def measure_roughness(cell: Cell, x: Float, y: Float) -> Float:
    """Return 1 sigma of the error that smoothing causes in the position at each knot [m].

    A jump of the velocity makes a corner in the path. The fit rounds it, the more so the farther apart the images are.
    `x` and `y` are `Posterior.panel` of the two components.
    """
    n_knots = cell.knots.size
    gap_days = make_full(n_knots, 0.0)
    previous = cell.images[0]
    for image in cell.images:
        for knot in range(previous.knot, image.knot + 2):
            gap_days[knot] = max(gap_days[knot], min(image.time - previous.time, 2 * MONTH_DAYS))
        previous = image

    roughness: Float = make_full(n_knots, 0.0)
    for knot in range(n_knots):
        reach = max(2, round(gap_days[knot] / cell.layout.spacing))
        corner = 0.0
        if 2 * reach <= knot < n_knots - 2 * reach:
            # A parabola bends four times as much over twice the distance, and a corner twice as much.
            near_bend = _measure_bend(cell.knots, x, y, knot, reach)
            far_bend = _measure_bend(cell.knots, x, y, knot, 2 * reach)
            corner = max(near_bend - far_bend / 4, 0.0)
        event_before = cell.terms[max(knot - 1, 0)]
        event_after = cell.terms[min(knot, n_knots - 2)]
        between_knots = BEND_SHARE * min(event_before.variance[0], event_after.variance[0]) / 4
        roughness[knot] = math.sqrt((_CORNER_FRACTION * corner) ** 2 + between_knots)
    return roughness


@njit(**JIT)
def _measure_bend(knots: Integers, x: Float, y: Float, knot: int, reach: int) -> float:
    """Return the length of the path's second difference at a knot, over `reach` knots to each side [m]."""
    before = knots[knot - reach] * TILE
    centre = knots[knot] * TILE
    after = knots[knot + reach] * TILE
    return float(np.hypot(x[before] - 2 * x[centre] + x[after], y[before] - 2 * y[centre] + y[after]))
