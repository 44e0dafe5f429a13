"""Medians and small helpers for compiled code. The median uses no random pivot, so results are reproducible."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from .cache import JIT, njit


@njit(**JIT)
def median(values: NDArray[np.float64], count: int) -> float:
    """Return the median of the first `count` values, and overwrite them; NaN if `count` is 0. Nothing is allocated.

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
        # Keep the side that holds the median. Every value is copied, because a branch on whether to copy it would be
        # mispredicted half of the time.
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
    """Return the median of the first `count` values, without changing them."""
    spare = make_full(count, 0.0)
    copy(values[:count], spare)
    return median(spare, count)


@njit(**JIT)
def make_full(count: Any, value: Any) -> Any:
    """Return `count` copies of `value`. `np.full`, `np.zeros` and `np.ones` would each need compiling."""
    values = np.empty(count, type(value))
    for k in range(count):
        values[k] = value
    return values


@njit(**JIT)
def clear(values: Any, count: Any) -> Any:
    """Set the first `count` values to 0. As a function, this is compiled once rather than at every use."""
    for k in range(count):
        values[k] = 0


@njit(**JIT)
def copy(values: Any, to: Any) -> Any:
    """Copy `values` into `to`. The error handling of `to[:] = values` would take a second to compile."""
    for k in range(values.size):
        to[k] = values[k]


@njit(**JIT)
def square(vector: complex) -> float:
    """Return the squared length of a vector."""
    return vector.real**2 + vector.imag**2
