"""The start of a fit: a running median of the short pairs, which follows a surge and ignores outliers."""

from typing import Any

from ...core._jit.cache import njit
from .._numerics.median import make_full, median, median_of_copy, square
from .._numerics.structs import JIT
from .model import Cell

_SHORT_DAYS = 50.0
"""Few surfaces are lost in this time. It is lengthened until it holds three pairs, and a tenth of all."""
_REACH_DAYS, _MIN_NEAR = 20.0, 7
"""The running median takes the pairs within this time, and at least so many."""
_SEASON_DAYS, _SEASON_FACTOR = 90.0, 4.0
"""A median that reaches farther is that of other seasons, and a pair may differ from it so many times as much."""
_UNSTEADY_FRACTION = 0.2
"""A pair may differ from the running median by this fraction of its displacement."""
_MEDIAN_SQUARE, _FULL_WEIGHT_SQUARE, _SLOW_SQUARE = 1.386, 4.0, 12.0
"""Squared lengths of a vector with two normal components: the median, what has full weight, what is far off."""


@njit(**JIT)
def start_from_short_pairs(cell: Cell) -> Any:
    """Set the velocity `start`, and weigh the short pairs by their distance from the running median.

    Returns their longest baseline, that median between each two knots, and the factor, at least 1, by which they
    scatter more than their stated variance.
    """
    pairs, images, state = cell.pairs, cell.images, cell.state[0]
    longest, n = _SHORT_DAYS / 1.5, 0
    while n < min(max(3, pairs.size // 10), pairs.size):
        longest, n = longest * 1.5, 0
        for pair in pairs:
            n += pair.days < longest + 0.5
    short, begin = _sort_by_knot(cell, longest + 0.5, n)
    x, y = make_full(n, 0.0), make_full(n, 0.0)
    state.start = _find_median_velocity(pairs, short, x, y)
    running, way = make_full(cell.knots.size - 1, 0j), make_full(cell.knots.size, 0j)
    reaches = make_full(running.size, 0.0)
    for k in range(running.size):
        reach, first, stop = int(_REACH_DAYS / state.spacing), 0, 0
        while stop - first < min(_MIN_NEAR, n):
            first, stop, reach = begin[max(k - reach, 0)], begin[min(k + reach + 1, running.size)], reach + 1
        running[k], reaches[k] = _find_median_velocity(pairs, short[first:stop], x, y), (reach - 1) * state.spacing
        way[k + 1] = way[k] + running[k] * state.spacing
    for m in range(n):
        pair, moved = pairs[short[m]], 0j
        for sign, image in ((-1.0, images[pair.first]), (1.0, images[pair.second])):
            moved += sign * (way[image.knot] * image.factor[1] + way[image.knot + 1] * image.factor[2])
        variance = (pair.stated[0] + pair.stated[1]) / 2 + _UNSTEADY_FRACTION**2 * square(moved)
        x[m], y[m] = square(pair.shift - moved) / variance, ((pair.shift - moved) * moved.conjugate()).real
    spread = max(median_of_copy(x, n) / _MEDIAN_SQUARE, 1.0)
    for m in range(n):
        if reaches[(images[pairs[short[m]].first].knot + images[pairs[short[m]].second].knot) // 2] > _SEASON_DAYS:
            x[m] /= _SEASON_FACTOR**2
        # A pair that is far too fast keeps some weight: it may have seen a short surge. One far too slow may be stuck.
        may_count = y[m] > 0 or x[m] < _SLOW_SQUARE * spread
        pairs[short[m]].weight = may_count / max(x[m] / (_FULL_WEIGHT_SQUARE * spread), 1.0) ** 2
    return longest + 0.5, running, spread


@njit(**JIT)
def _sort_by_knot(cell: Cell, longest: float, n: int) -> Any:
    """Return the n short pairs, sorted by the knot before their middle, and where those of each knot begin."""
    pairs, images = cell.pairs, cell.images
    short, begin = make_full(n, 0), make_full(cell.knots.size + 1, 0)
    for pair in pairs:
        begin[(images[pair.first].knot + images[pair.second].knot) // 2 + 2] += pair.days < longest
    for k in range(1, begin.size):
        begin[k] += begin[k - 1]
    for j in range(pairs.size):
        if pairs[j].days < longest:
            slot = (images[pairs[j].first].knot + images[pairs[j].second].knot) // 2 + 1
            short[begin[slot]] = j
            begin[slot] += 1
    return short, begin


@njit(**JIT)
def _find_median_velocity(pairs: Any, chosen: Any, x: Any, y: Any) -> complex:
    for m in range(chosen.size):
        pair = pairs[chosen[m]]
        x[m], y[m] = pair.shift.real / pair.days, pair.shift.imag / pair.days
    return complex(median(x, chosen.size), median(y, chosen.size))
