"""The starting values of a fit: a running median of the short pairs, which follows a surge and ignores outliers."""

from typing import NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import make_full, median, median_of_copy, square
from ...core._jit.records import Records
from ...core._velocity.short_pairs import AGREEMENT_FRACTION, MATCH, Match, find_short_pairs
from ...core.grid import YEAR_DAYS
from .._numerics.structs import JIT, Complex, Float, Integers
from .._priors import MAP_SHORT_YEARS, SERIES_SHORT_DAYS
from .model import Cell, Image, Pair, Settings

_LENGTHENING = 1.5
"""The longest baseline that counts as short grows by this factor until at least three pairs, and a tenth of all, are
short."""
_WINDOW_DAYS = 20.0
"""The half-width of the running median's window, in which the mid-dates of the pairs must lie."""
_MIN_WINDOW_PAIRS = 7
"""The window is widened until it holds this many pairs."""
_SEASON_DAYS = 90.0
"""A window that reaches farther than this holds pairs of other seasons."""
_OTHER_SEASON_FACTOR = 4.0
"""The factor on a pair's tolerated deviation from the running median, where that median includes other seasons."""
_MIN_SEASON_PAIRS = 3
"""This many fast pairs that agree are not outvoted by other seasons."""
_FAST_RATIO = 2.0
"""A pair is fast from this multiple of the cell's usual speed on. Slow pairs may agree because they are stuck."""
_UNSTEADY_FRACTION = 0.2
"""A pair may differ from the running median by this fraction of its displacement, besides its stated error."""
_CHI_SQUARE_MEDIAN = 1.386
"""The median of chi-square with two degrees of freedom."""
_FULL_WEIGHT_CHI_SQUARE = 4.0
"""A pair has its full weight up to this chi-square."""
_STUCK_CHI_SQUARE = 12.0
"""A pair that is too slow by more than this chi-square may be stuck, and gets no weight."""


class Start(NamedTuple):
    """The first estimate of a cell, from its short pairs alone."""

    max_days: float
    """The baseline below which pairs count as short."""
    running_median: Complex
    """The running median of the short pairs' velocities, with one value for each interval between knots [m/day]."""
    overdispersion: float
    """The variance of the short pairs around that median, over the expected variance; at least 1."""
    fast_pair: int
    """The index of a pair that `_admit_fast_seasons` has let in; -1 if there is none."""


@njit(**JIT)
def start_from_short_pairs(cell: Cell, settings: Settings) -> Start:
    """Return the running median of the short pairs.

    Changes: `weight` of the short pairs, and `initial_velocity` of the state.
    """
    max_days = _find_max_limit(cell.pairs)
    if settings.slowdown > 0:  # else no pair counts as stuck
        max_days = _find_short_limit(cell, max_days, settings.pixel)
    short, first_at_knot = _sort_short_pairs(cell, max_days)
    cell.state[0].initial_velocity = _find_median_velocity(cell.pairs, short)

    n_intervals = cell.knots.size - 1
    running_median = make_full(n_intervals, 0j)
    reach_days = make_full(n_intervals, 0.0)
    for knot in range(n_intervals):
        reach = int(_WINDOW_DAYS / cell.layout.spacing)
        while True:
            first = first_at_knot[max(knot - reach, 0)]
            stop = first_at_knot[min(knot + reach + 1, n_intervals)]
            if stop - first >= min(_MIN_WINDOW_PAIRS, short.size):
                break
            reach += 1
        running_median[knot] = _find_median_velocity(cell.pairs, short[first:stop])
        reach_days[knot] = reach * cell.layout.spacing

    overdispersion = _weigh_short_pairs(cell, short, running_median, reach_days)
    fast_pair = _admit_fast_seasons(cell, reach_days, settings.slowest)
    return Start(max_days, running_median, overdispersion, fast_pair)


@njit(**JIT)
def _admit_fast_seasons(cell: Cell, reach_days: Float, slowest: float) -> int:
    """Give full weight to fast pairs that agree, where the running median is mostly that of other seasons.

    Returns the index of the last such pair, or -1.
    """
    last = -1
    min_speed = _FAST_RATIO * max(abs(cell.state[0].initial_velocity), slowest)
    for j in range(cell.pairs.size):
        pair = cell.pairs[j]
        is_outvoted = reach_days[_find_middle_knot(pair, cell.images)] > _SEASON_DAYS
        is_candidate = is_outvoted and _is_fast_in_season(pair, min_speed)
        if is_candidate and _is_confirmed(cell.pairs, pair, min_speed):
            pair.weight = 1.0
            last = j
    return last


@njit(**JIT)
def _is_confirmed(pairs: Records[Pair], pair: Pair, min_speed: float) -> bool:
    """Test whether most pairs of a fast pair's season show its velocity. Among many pairs, a few agree by chance."""
    n_touching = 0
    n_agreeing = 0
    for other in pairs:
        if other.days < MAP_SHORT_YEARS * YEAR_DAYS and other.first <= pair.second and pair.first <= other.second:
            n_touching += 1
            expected = pair.displacement * (other.days / pair.days)
            is_near = square(other.displacement - expected) < AGREEMENT_FRACTION**2 * square(expected)
            n_agreeing += is_near and _is_fast_in_season(other, min_speed)
    return n_agreeing >= _MIN_SEASON_PAIRS and 2 * n_agreeing > n_touching


@njit(**JIT)
def _is_fast_in_season(pair: Pair, speed: float) -> bool:
    """Test whether a pair lies within one season, and exceeds a speed."""
    return pair.days < MAP_SHORT_YEARS * YEAR_DAYS and square(pair.displacement) > (speed * pair.days) ** 2


@njit(**JIT)
def _find_short_limit(cell: Cell, max_days: float, pixel: float) -> float:
    """Return the baseline below which pairs count as short: `max_days`, unless they stick sooner in this cell."""
    matches: Records[Match] = np.zeros(cell.pairs.size, MATCH)
    for j in range(cell.pairs.size):
        pair = cell.pairs[j]
        match = matches[j]
        match.first = pair.first
        match.second = pair.second
        match.baseline = pair.days
        match.travel = pair.days
        match.displacement = pair.displacement
        match.variance = (pair.stated_variance[0] + pair.stated_variance[1]) / 2
    intervals = make_full(cell.images.size, 0.0)
    for i in range(1, cell.images.size):
        intervals[i] = cell.images[i].time - cell.images[i - 1].time
    return find_short_pairs(matches, intervals, max_days, pixel).limit


@njit(**JIT)
def _find_max_limit(pairs: Records[Pair]) -> float:
    """Return the baseline from which no pair counts as short. Half a day more allows for the times of day."""
    n_needed = min(max(3, pairs.size // 10), pairs.size)
    days = SERIES_SHORT_DAYS
    while True:
        n_short = 0
        for pair in pairs:
            n_short += pair.days < days + 0.5
        if n_short >= n_needed:
            return days + 0.5
        days *= _LENGTHENING


@njit(**JIT, forceinline=True)
def _find_middle_knot(pair: Pair, images: Records[Image]) -> int:
    return (images[pair.first].knot + images[pair.second].knot) // 2


@njit(**JIT)
def _sort_short_pairs(cell: Cell, max_days: float) -> tuple[Integers, Integers]:
    """Return the indices of the short pairs, sorted by the knot at their mid-date, and the start of each group."""
    first_at_knot = make_full(cell.knots.size, 0)
    for pair in cell.pairs:
        if pair.days < max_days:
            first_at_knot[_find_middle_knot(pair, cell.images) + 1] += 1
    for knot in range(1, first_at_knot.size):
        first_at_knot[knot] += first_at_knot[knot - 1]

    short = make_full(first_at_knot[-1], 0)
    n_placed = make_full(cell.knots.size, 0)
    for j in range(cell.pairs.size):
        if cell.pairs[j].days < max_days:
            knot = _find_middle_knot(cell.pairs[j], cell.images)
            short[first_at_knot[knot] + n_placed[knot]] = j
            n_placed[knot] += 1
    return short, first_at_knot


@njit(**JIT)
def _find_median_velocity(pairs: Records[Pair], chosen: Integers) -> complex:
    """Return the median of each component of the chosen pairs' velocities [m/day]."""
    vx = make_full(chosen.size, 0.0)
    vy = make_full(chosen.size, 0.0)
    for k in range(chosen.size):
        pair = pairs[chosen[k]]
        vx[k] = pair.displacement.real / pair.days
        vy[k] = pair.displacement.imag / pair.days
    return complex(median(vx, chosen.size), median(vy, chosen.size))


@njit(**JIT, forceinline=True)
def _interpolate_path(path: Complex, image: Image) -> complex:
    """Return the position at the time of an image, from the positions at the knots."""
    before: complex = path[image.knot]
    after: complex = path[image.knot + 1]
    return before * (1.0 - image.knot_fraction) + after * image.knot_fraction


@njit(**JIT)
def _weigh_short_pairs(cell: Cell, short: Integers, running_median: Complex, reach_days: Float) -> float:
    """Weigh the short pairs by their distance from the running median, and return their overdispersion.

    Changes: `weight` of these pairs.
    """
    path = make_full(cell.knots.size, 0j)
    for knot in range(running_median.size):
        path[knot + 1] = path[knot] + running_median[knot] * cell.layout.spacing

    chi_square = make_full(short.size, 0.0)
    is_faster = make_full(short.size, 0)
    for k in range(short.size):
        pair = cell.pairs[short[k]]
        expected = _interpolate_path(path, cell.images[pair.second]) - _interpolate_path(path, cell.images[pair.first])
        residual = pair.displacement - expected
        variance = (pair.stated_variance[0] + pair.stated_variance[1]) / 2 + _UNSTEADY_FRACTION**2 * square(expected)
        chi_square[k] = square(residual) / variance
        is_faster[k] = (residual * expected.conjugate()).real > 0
    overdispersion = max(median_of_copy(chi_square, short.size) / _CHI_SQUARE_MEDIAN, 1.0)

    for k in range(short.size):
        pair = cell.pairs[short[k]]
        if reach_days[_find_middle_knot(pair, cell.images)] > _SEASON_DAYS:
            chi_square[k] /= _OTHER_SEASON_FACTOR**2
        # A pair that is far too fast keeps some weight: it may have seen a short surge. One far too slow may be stuck.
        if is_faster[k] or chi_square[k] < _STUCK_CHI_SQUARE * overdispersion:
            pair.weight = 1 / max(chi_square[k] / (_FULL_WEIGHT_CHI_SQUARE * overdispersion), 1.0) ** 2
    return overdispersion
