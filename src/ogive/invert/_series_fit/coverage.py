"""The windows of a cell that its good pairs cover well enough for a value."""

import math

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core._jit.records import Records
from .._calendar import MONTH_DAYS
from .._numerics.structs import JIT, Float, Integers
from .model import ENOUGH, LEAST_SEEN, Cell, Image, Windows

_TOLERATED_GAP_DAYS = MONTH_DAYS / 2


@njit(**JIT)
def check_windows(
    cell: Cell, windows: Windows, min_pairs: int, n_good: NDArray[np.float32], has_value: NDArray[np.bool_]
) -> None:
    """Count the good pairs that overlap each window, and decide which spans of time get a value.

    The results go into `n_good` and `has_value`. The spans after the windows have a value if any window has one.
    """
    images = cell.images
    # The numbers of good pairs that have begun, and that have ended, before each image and after the last.
    n_begun = make_full(images.size + 1, 0)
    n_ended = make_full(images.size + 1, 0)
    for pair in cell.pairs:
        if pair.weight > 0:
            n_begun[pair.first + 1] += 1
            n_ended[pair.second + 1] += 1
    for i in range(images.size):
        n_begun[i + 1] += n_begun[i]
        n_ended[i + 1] += n_ended[i]
    gap_days = _accumulate_gaps(images, n_begun, n_ended)

    is_sparse = cell.pairs.size < ENOUGH
    # With few pairs, a single one is enough for a value: the error reflects its uncertainty.
    min_count = max(np.floor(windows.min_count), 1.0) if is_sparse else max(windows.min_count, 0.5)
    has_enough_pairs = n_begun[-1] >= min_pairs
    has_any_value = False
    for w in range(n_good.size):
        start = windows.spans[w, 0]
        end = windows.spans[w, 1]
        n_to_start = _count_images(images, start, True)
        n_before_end = _count_images(images, end, False)
        n_good[w] = n_begun[n_before_end] - n_ended[n_to_start]
        missing_days = _sum_gaps(images, gap_days, end, n_before_end) - _sum_gaps(images, gap_days, start, n_to_start)
        is_covered = missing_days <= _find_max_missing_days(end - start, windows.min_seen, is_sparse)
        has_value[w] = windows.is_defined[w] and has_enough_pairs and is_covered and n_good[w] >= min_count
        has_any_value |= has_value[w]
    for span in range(n_good.size, has_value.size):
        has_value[span] = has_any_value and windows.spans[span, 0] < windows.spans[span, 1]


@njit(**JIT)
def _find_max_missing_days(window_days: float, min_seen: float, is_sparse: bool) -> float:
    """Return how many days of a window may lie in gaps."""
    if not math.isnan(min_seen):
        return (1 - min_seen) * window_days + _TOLERATED_GAP_DAYS
    if is_sparse:
        return math.inf
    return max((1 - LEAST_SEEN) * window_days, _TOLERATED_GAP_DAYS)


@njit(**JIT)
def _accumulate_gaps(images: Records[Image], n_begun: Integers, n_ended: Integers) -> Float:
    """Return for each image the total length of the gaps before it [day].

    A gap is a time that no good pair spans. It counts if it is longer than a month, or lies at an end of the record.
    """
    gap_days: Float = make_full(images.size, 0.0)
    gap_start = 0
    for i in range(1, images.size):
        is_spanned = n_begun[i] > n_ended[i]  # the time between the images i - 1 and i
        if not is_spanned and i < images.size - 1:
            continue
        gap_end = i - 1 if is_spanned else i
        is_at_end = gap_start == 0 or not is_spanned
        is_counted = is_at_end or images[gap_end].time - images[gap_start].time > MONTH_DAYS
        for k in range(gap_start + 1, i + 1):
            gap_days[k] = gap_days[k - 1]
            if is_counted and k <= gap_end:
                gap_days[k] += images[k].time - images[k - 1].time
        gap_start = i
    return gap_days


@njit(**JIT)
def _count_images(images: Records[Image], time: float, is_inclusive: bool) -> int:
    """Return the number of images before a time, by bisection. With `is_inclusive`, those at that time count too."""
    low = 0
    high = images.size
    while low < high:
        middle = (low + high) // 2
        if images[middle].time < time or (is_inclusive and images[middle].time == time):
            low = middle + 1
        else:
            high = middle
    return low


@njit(**JIT)
def _sum_gaps(images: Records[Image], gap_days: Float, time: float, n_before: int) -> float:
    """Return the days in gaps from the first image to a time that has `n_before` images before it.

    All days outside the record are a gap. Those before the first image count as negative.
    """
    previous = max(n_before - 1, 0)
    if n_before == 0 or n_before == images.size:
        return float(gap_days[previous] + time - images[previous].time)
    since_previous = min(time - images[previous].time, gap_days[n_before] - gap_days[previous])
    return float(gap_days[previous] + since_previous)
