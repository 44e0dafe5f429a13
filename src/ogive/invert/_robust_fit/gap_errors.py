"""The error of what no pair tells: days that none covers, and the time and sharpness of a jump.

The smoothness of a cell is that of the days that were seen. It bridges some weeks. Of ice that was watched in summer it
says nothing about the winter, so there the velocity may change as much as that of a glacier with a strong season.
"""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from ...core.grid import YEAR_DAYS
from .._numerics.median import extremes, make_full
from .._numerics.structs import JIT, Cell, Fitted
from .jumps import find_jumps, rounding

MEMORY_DAYS = 30.0
"""kappa is the relative change of velocity over the square root of this many days."""
UNKNOWN_KAPPA = 0.5
"""Change of velocity on days that no pair saw: after half a winter the speed is known to a factor of two."""
LEAST_SEEN = 0.5
"""A window of which a smaller share was seen has no value, unless only two weeks are missing."""


@njit(**JIT)
def add_unseen(windows: Any, times: Any, cell: Cell, fitted: Fitted, out: Any) -> Any:
    """Add to the variances of displacements [m^2] what no pair tells; infinite for windows less than half seen.

    Parameters
    ----------
    windows : (spans, knots, fractions, defined, images)
        (2 W, 2) starts and ends: of the windows, then of the displacements since the first start.
    times : (M,) float64
        Of the images [day].
    cell : Cell
    fitted : Fitted
    out : (2 W,) float64
    """
    spans, knots, fractions, _, _ = windows
    runs, unit = unseen_runs(times, cell), fitted.unit
    pace = np.hypot(fitted.middle[0], fitted.middle[1]) / YEAR_DAYS
    loosest, stiffest = extremes(unit)
    loosened, jumps = loosest < 0.1 * stiffest, find_jumps(cell, fitted.scale)
    for f in range(spans.shape[0]):
        begin, end, unseen = spans[f, 0], spans[f, 1], 0.0
        for r in range(runs.shape[0]):
            if runs[r, 0] < end and begin < runs[r, 1]:
                days, variance = unseen_part((runs[r, 0], runs[r, 1]), begin, end)
                unseen += days
                out[f] += pace * pace * variance
        for jump in jumps:
            at_start = rounding(cell.p, jump, knots[f, 0], fractions[f, 0])
            out[f] += (rounding(cell.p, jump, knots[f, 1], fractions[f, 1]) - at_start) ** 2
        if loosened:
            for k in range(2):
                out[f] += between_knots(cell, unit, stiffest, knots[f, k], fractions[f, k])
        if 2 * f < spans.shape[0] and unseen > max((1.0 - LEAST_SEEN) * (end - begin), 0.5 * MEMORY_DAYS):
            out[f] = np.inf


@njit(**JIT)
def unseen_runs(times: Any, cell: Cell) -> Any:
    """Starts and ends (R, 2) of the months over which no pair with a weight lies, before and after all pairs, too."""
    open_pairs = make_full(times.size + 1, 0)
    for j in range(cell.image1.size):
        if cell.weight[j] > 0.0:
            open_pairs[cell.image1[j]] += 1
            open_pairs[cell.image2[j]] -= 1
    runs, count, over, start = np.empty((times.size + 1, 2)), 0, 0, -np.inf
    for i in range(times.size):
        before = over
        over += open_pairs[i]
        if before == 0 and over > 0:
            runs[count, 0], runs[count, 1] = start, times[i]
            count += times[i] - start > MEMORY_DAYS
        elif before > 0 and over == 0:
            start = times[i]
    runs[count, 0], runs[count, 1] = start, np.inf
    return runs[: count + 1]


@njit(**JIT)
def unseen_part(run: Any, begin: Any, end: Any) -> Any:
    """Days of a window in a run that no pair saw, and the variance of the way on them for a speed of 1 [day^2].

    A random walk of the velocity from one side, or between both.
    """
    days = min(end, run[1]) - max(begin, run[0])
    if not days > 0.0:
        return 0.0, 0.0
    sides = 12.0 if begin <= run[0] and run[1] <= end else 3.0
    return days, UNKNOWN_KAPPA**2 / MEMORY_DAYS * days**2 * days / sides


@njit(**JIT)
def between_knots(cell: Cell, unit: Any, stiffest: Any, k: Any, fraction: Any) -> Any:
    """Variance of a position between two knots where the velocity jumped [m^2].

    The jump may have come at any time between them: at most so far does the position lie off the straight line.
    """
    if k < 1 or k > cell.n - 2:
        return 0.0
    p, size = cell.p, 0.0
    for c in range(2):
        at = 2 * k + c
        size += ((p[at] - p[at - 2]) - (p[at + 4] - p[at + 2])) ** 2
    loose = 1.0 - min(unit[k - 1], unit[k]) / stiffest
    return loose * size * (fraction * (1.0 - fraction)) ** 2 / 3.0
