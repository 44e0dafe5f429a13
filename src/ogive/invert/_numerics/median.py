"""Medians and small helpers for compiled code. In place and without a random pivot, so always the same bits."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .structs import JIT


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
def square(vector: complex) -> float:
    """Return the squared length of a vector."""
    return vector.real**2 + vector.imag**2
