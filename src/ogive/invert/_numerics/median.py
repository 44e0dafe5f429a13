"""Medians in compiled code: of numbers, and of the residuals of pairs month by month.

In place, no random pivot, so the same bits whatever calls them.

A smooth fit misses a surge, and then all pairs that saw it lie far off. So does every match where the ice has gone.
Over all pairs a median cannot tell this from outliers; within a month or two it can: most pairs of that time are off.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .structs import JIT, Cell, Months

RAYLEIGH_MEDIAN = 1.1774
"""Median of the length of a 2-D standard normal vector: turns a median residual length into a sigma."""
SCALE_FLOOR = 1e-3
"""Smallest robust scale: a consistent network has residuals of zero, and months without pairs still need a prior that
does not drown in rounding."""
MIN_SOURCE = 20
"""Pairs of one source at a pixel from which its own error scale can be told."""
MIN_ENDS = 24
"""Least ends of pairs in a time whose pairs are compared."""
CHECKED = 6.0
"""Pairs of an image from which on they can contradict each other: a free walk agrees with two or three of any."""
UNEVEN = 3.0
"""Pairs that scatter so many times as much as those of quiet months, or as their errors, have errors of their own."""
RANDOM = 8.0
"""Where they scatter so many times as much they have nothing in common."""
LEAST_KNOTS = 3.0
"""Shortest time whose pairs are compared [knot]: a month, longer than clouds or a shifted image last."""


@njit(**JIT)
def median(values: NDArray[np.float64], count: int) -> float:
    """Median of the first `count` values, which it overwrites; NaN of none. No allocation, no random pivot.

    Examples
    --------
    >>> median(np.array([5.0, 1.0, 3.0, 2.0]), 4)
    2.5
    """
    half, odd = count // 2, count % 2
    lower = -np.inf  # the largest of the values before the middle
    while count > 0:
        a, b, c = values[0], values[count // 2], values[count - 1]
        pivot: float = max(min(a, b), min(max(a, b), c))
        below = above = 0
        for i in range(count):
            below += values[i] < pivot
            above += values[i] > pivot
        # The side that has the middle stays. Every value is moved: a processor would guess wrong half of the time
        # whether it has to be.
        kept = 0
        if half < below:
            for i in range(count):
                values[kept] = value = values[i]
                kept += value < pivot
        elif half >= count - above:
            for i in range(count):
                values[kept] = value = values[i]
                kept += value > pivot
            half, lower = half - (count - above), pivot
        elif odd or half > below:
            return pivot
        else:
            for i in range(count):
                lower = max(lower, values[i] if values[i] < pivot else lower)
            return 0.5 * (lower + pivot)
        count = kept
    return np.nan


@njit(**JIT)
def median_of_copy(values: NDArray[np.float64], count: int) -> float:
    """`median` of values that are needed afterwards."""
    spare = make_full(count, 0.0)
    copy(values[:count], spare)
    return median(spare, count)


@njit(**JIT)
def make_full(count: Any, value: Any) -> Any:
    """`np.full`, for zeros and ones, too: each of numpy's functions would be compiled by itself."""
    values = np.empty(count, type(value))
    for k in range(count):
        values[k] = value
    return values


@njit(**JIT)
def clear(values: Any, count: Any) -> Any:
    """values[:count] = 0, compiled once and not at every place."""
    for k in range(count):
        values[k] = 0


@njit(**JIT)
def copy(values: Any, to: Any) -> Any:
    """to = values; the compiler takes a second over how `to[:] = values` may fail."""
    for k in range(values.size):
        to[k] = values[k]


@njit(**JIT)
def extremes(values: Any) -> Any:
    """Least and largest."""
    least = largest = values[0]
    for k in range(values.size):
        least, largest = min(least, values[k]), max(largest, values[k])
    return least, largest


@njit(**JIT)
def by_month(cell: Cell) -> Any:
    """Number the images by their time: runs of `LEAST_KNOTS` and more with at least `MIN_ENDS` ends of pairs."""
    knot, fraction, image1, image2 = cell.knot, cell.fraction, cell.image1, cell.image2
    ends, month, begin = make_full(knot.size, 0), make_full(knot.size, 0), make_full(knot.size + 2, 0)
    for j in range(image1.size):
        ends[image1[j]] += 1
        ends[image2[j]] += 1
    number, run_ends, start = 0, 0, -np.inf
    for i in range(knot.size):
        at = knot[i] + fraction[i]
        if ends[i] and start == -np.inf:
            start = at
        if ends[i] and run_ends >= MIN_ENDS and at - start >= LEAST_KNOTS:
            number, run_ends, start = number + 1, 0, at
        month[i] = number
        run_ends += ends[i]
        begin[number + 1] += ends[i]
    if number and run_ends < MIN_ENDS:
        begin[number] += begin[number + 1]
        for i in range(knot.size):
            month[i] = min(month[i], number - 1)
        number -= 1
    for k in range(number + 1):
        begin[k + 1] += begin[k]
    begin, images = begin[: number + 2], make_full(number + 1, 0.0)
    for i in range(knot.size):
        images[month[i]] += ends[i] > 0
    span, buffer, longest = make_full(image1.size, 0.0), make_full(2 * image1.size, 0.0), make_full(number + 1, np.inf)
    for j in range(image1.size):
        i, k = image1[j], image2[j]
        span[j] = knot[k] + fraction[k] - knot[i] - fraction[i]
    months = Months(month, begin, span, longest)
    _sort(cell, months, span, buffer)
    for k in range(number + 1):
        run_ends = begin[k + 1] - begin[k]
        longest[k] = median(buffer[begin[k] :], run_ends) if run_ends >= CHECKED * images[k] else -1.0
    return months


@njit(**JIT)
def _sort(cell: Cell, months: Months, values: Any, buffer: Any) -> Any:
    """Values of the witnesses, run by run in `buffer`; returns where each run ends."""
    end = make_full(months.begin.size - 1, 0)
    for k in range(end.size):
        end[k] = months.begin[k]
    for j in range(values.size):
        for side in range(2):
            k = months.month[cell.image2[j] if side else cell.image1[j]]
            buffer[end[k]] = values[j]
            end[k] += months.span[j] <= months.longest[k]
    return end


@njit(**JIT)
def scatter(cell: Cell, months: Months, buffer: Any, scales: Any) -> Any:
    """Robust scale of the residuals of each run; returns what they are in quiet months.

    That is the lower quartile, unless this is `UNEVEN` itself: then the ice may have gone early, and the quietest month
    says it.

    buffer : (2 N,) float64
    """
    begin, longest = months.begin, months.longest
    end = _sort(cell, months, cell.rho, buffer)
    for k in range(scales.size):
        scales[k] = 1.0
        if longest[k] > 0.0:
            scales[k] = max(median(buffer[begin[k] :], end[k] - begin[k]) / RAYLEIGH_MEDIAN, SCALE_FLOOR)
    ordered, count = buffer, 0
    for k in range(scales.size):
        if longest[k] > 0.0:
            place = count
            while place > 0 and ordered[place - 1] > scales[k]:
                ordered[place] = ordered[place - 1]
                place -= 1
            ordered[place] = scales[k]
            count += 1
    if count == 0:
        return 1.0
    quiet = ordered[count // 4]
    if quiet > UNEVEN:
        quiet = min(quiet, 1.25 * ordered[0])
    for k in range(scales.size):
        if not longest[k] > 0.0:
            scales[k] = quiet
    return quiet
