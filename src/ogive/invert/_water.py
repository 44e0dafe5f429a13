"""Open water: times at which all matches of a cell are random, so that it has no velocity.

On water a matcher returns any displacement within its search window. Robust weights cannot reject these pairs, because
they are the majority: the series settles near the centre of the search, with a small error if there are many.

The shortest pairs of every image serve as test pairs. Each is compared with the median of its neighbours in time and
gets a score, the log-likelihood ratio of ice against water. Water lasts, so scores are summed over time (Viterbi's
algorithm): one bad pair decides nothing, but many pairs decide even where the search is only a few errors wide. This
needs no triangles.

Ice can scatter too, so three more tests can each turn a period of water back into ice:

* closure: the pairs of misregistered images add up, d(A, B) + d(B, C) = d(A, C), and random matches do not;
* consensus: among many outliers the good pairs still agree with the median of a longer time;
* direction: pairs of a surge, and pairs that are noisier than they state, still point along the flow.
"""

from collections.abc import Callable
from dataclasses import replace
from functools import wraps
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._jit.cache import njit
from ..core._jit.median import copy, make_full, median
from ..core._jit.references import borrow
from ..core.grid import YEAR_DAYS
from ._numerics.structs import JIT
from ._observations import Arrays, Observations, Screening
from ._series_fit.model import ENOUGH
from .screening import rules_of, screen_single_pairs

Float = NDArray[np.float64]
Outputs = dict[str, NDArray[Any]]

TESTS_PER_IMAGE = 3
"""Number of shortest pairs of each first image that are tested: the fewest that give about one triangle per pair."""
N_NEIGHBOURS = 6
"""Number of test pairs around a pair whose median predicts it. A cell needs more than these to be tested."""
MIN_ERROR_PX = 0.5
"""The lower limit of a pair's error in these tests [px]: a match this close has found the right peak."""
ALONG_FLOW_RATIO, ACROSS_FLOW_RATIO = 0.3, 0.05
"""Fractions of its displacement by which a pair on ice may differ from its neighbours in time, along and across the
flow. Ice changes its speed, but hardly its direction."""
BEST_SCORE, WORST_SCORE, SCORE_SLOPE = 1.7, -0.9, 0.4
"""A residual of z errors scores max(BEST_SCORE - SCORE_SLOPE z^2, WORST_SCORE). This follows the log-likelihood ratio
of ice with 40 % outliers against matches that scatter by three errors. The mean is negative from about 2.2 errors of
scatter on."""
CHANGE_COST = 6.0
"""The penalty on the score for each change between ice and water. It equals seven test pairs that all disagree, or odds
of 400 to 1."""
N_CONSENSUS = 15
"""Number of test pairs on each side whose median is the consensus: robust even if nearly half of them are outliers."""
RETEST_ERROR_FACTOR = 1.3
"""The factor on the pairs' errors when a period classed as open water is checked against the median of a longer time.
It keeps ground with twice its stated noise from being taken for water."""
MAX_OFF_FLOW_SIGMAS = 4.5
"""Largest distance from the flow line of a pair that points along the flow [sigma]. Most pairs with three times their
stated noise stay within it, but few random matches around a prior do."""
_CLOSURE, _CONSENSUS, _DIRECTION = range(3)


class Water(NamedTuple):
    """The pairs and the periods in which pixels show open water."""

    pairs: NDArray[np.bool_]
    """A mask (pairs, pixels) of the pairs that have an image of water, and that screening would otherwise admit."""
    periods: list[tuple[int, Float]]
    """Pixels with water, each with the starts and ends (periods, 2) of its periods [day]."""


class _TestPairs(NamedTuple):
    """Sort orders of all pairs, and buffers for one pixel's test pairs, the shortest pairs of each image."""

    by_image: NDArray[np.int64]
    """Pairs sorted by their first image, then by their baseline."""
    by_time: NDArray[np.int64]
    """Pairs sorted by their mid-date."""
    image1: NDArray[np.int64]
    image2: NDArray[np.int64]
    of_image: NDArray[np.int64]
    """The positions in `pair` of each first image's test pairs, (images, TESTS_PER_IMAGE); -1 where there are fewer."""
    pair: NDArray[np.int64]
    """Test pairs in the order of time."""
    values: Float
    """The test pairs' vx and vy [meter/year], variance of a component [(meter/year)^2] and baseline [year], as rows."""


def exclude_open_water(estimate: Callable[..., Outputs]) -> Callable[..., Outputs]:
    """Wrap an `Estimator`: pairs with an image of water are screened out, and windows on water have no value."""

    @wraps(estimate)
    def without_water(
        observations: Observations, edges: Float, options: Any, screening: Screening | None = None
    ) -> Outputs:
        water = find_water(observations, screening)
        if not water.periods:
            return estimate(observations, edges, options, screening)
        out = estimate(
            replace(observations, vx=np.where(water.pairs, np.float32(np.nan), observations.vx)),
            edges,
            options,
            screening,
        )
        dropped = water.pairs.sum(axis=0).astype(np.uint32)
        too_few = (dropped > 0) & (out["n_pairs"] < ENOUGH) & (out["flag"] == flags.TOO_FEW_PAIRS)
        out["flag"][too_few] = flags.SCREENED
        out["n_pairs"], out["n_screened"] = out["n_pairs"] + dropped, out["n_screened"] + dropped
        # Long pairs may span the water, but what they measured is not the motion of these days.
        on_water = _windows_on_water(water, edges)
        out["flag"][on_water] = flags.RANDOM_MATCHES
        for name, values in out.items():
            if values.ndim > 1 and name != "flag":
                values[on_water] = 0.0 if name == "count" else np.nan
        return out

    return without_water


def find_water(observations: Observations, screening: Screening | None) -> Water:
    """Find when each pixel is open water. Finds none if `screening.dt_max` is None or "itslive".

    Examples
    --------
    >>> start = np.arange(0.0, 600.0, 10.0)
    >>> east, north = np.random.default_rng(0).uniform(-3000, 3000, (2, 60, 1))
    >>> east[:30], north[:30] = 500.0, 0.0
    >>> error = np.full((60, 1), 50.0)
    >>> water = find_water(Observations(start, start + 10, east, north, error, error), Screening())
    >>> int(water.pairs.sum()), water.periods[0][1].tolist()
    (30, [[310.0, 600.0]])
    """
    pairs = np.zeros(observations.vx.shape, np.bool_)
    if screening is None or screening.dt_max in (None, "itslive"):
        return Water(pairs, [])
    rules, days = rules_of(screening, observations), observations.t2 - observations.t1
    enters = screen_single_pairs(observations.arrays, rules) == 0
    # Long pairs may have decorrelated on good ice, so they are test pairs only where short ones are too few.
    short = enters & (np.floor(days + 0.5) <= rules.days)
    candidates = np.where(short.sum(axis=1, keepdims=True) >= ENOUGH, short, enters)
    test_pairs = _TestPairs(
        np.lexsort((observations.image2, days, observations.image1)),
        np.lexsort((observations.t1, observations.t1 + observations.t2)),
        observations.image1.astype(np.int64),
        observations.image2.astype(np.int64),
        np.empty((observations.images, TESTS_PER_IMAGE), np.int64),
        np.empty(days.size, np.int64),
        np.empty((4, days.size)),
    )
    min_error = float(max(MIN_ERROR_PX * observations.pixel, screening.floor))
    states = np.zeros(enters.shape, np.int8)
    _classify_pixels(observations.arrays, candidates, test_pairs, min_error, states)
    periods = []
    for pixel in np.flatnonzero((states < 0).any(axis=1)):
        tested = test_pairs.by_time[states[pixel, test_pairs.by_time] != 0]
        extent = observations.t1[enters[pixel]].min(), observations.t2[enters[pixel]].max()
        spans = _find_periods(observations.t1[tested], observations.t2[tested], states[pixel, tested] < 0, extent)
        for start, end in spans:
            pairs[:, pixel] |= enters[pixel] & (
                (observations.t1 >= start) & (observations.t1 <= end)
                | (observations.t2 >= start) & (observations.t2 <= end)
            )
        periods.append((int(pixel), spans))
    return Water(pairs, periods)


def _find_periods(t1: Float, t2: Float, random: NDArray[np.bool_], extent: tuple[float, float]) -> Float:
    """Return the times of the first and the last image of each period of water, (periods, 2).

    `t1`, `t2` and `random` describe the test pairs in time order, and `extent` is the time span of all pairs.

    One image of water spoils a pair, so a run of random pairs shows water from its first end to its last start.
    """
    runs = np.flatnonzero(np.diff(random, prepend=False, append=False)).reshape(-1, 2)
    spans = [
        (t2[first:stop].min() if first else extent[0], t1[first:stop].max() if stop < t1.size else extent[1])
        for first, stop in runs
    ]
    return np.array(spans).reshape(-1, 2)


def _windows_on_water(water: Water, edges: Float) -> NDArray[np.bool_]:
    """Return a mask (windows, pixels) of the windows that are on water for more than half of their length."""
    on_water = np.zeros((len(edges), water.pairs.shape[1]), np.bool_)
    for pixel, spans in water.periods:
        overlap = np.minimum(edges[:, 1:], spans[:, 1]) - np.maximum(edges[:, :1], spans[:, 0])
        on_water[:, pixel] = np.maximum(overlap, 0.0).sum(axis=1) > 0.5 * (edges[:, 1] - edges[:, 0])
    return on_water


@njit(**JIT)
def _classify_pixels(data: Arrays, candidates: Any, test_pairs: _TestPairs, min_error: Any, states: Any) -> None:
    """Fill `states` (pixels, pairs) at the test pairs: 1 on ice, -1 on water."""
    data, test_pairs = borrow(data), borrow(test_pairs)
    size = test_pairs.pair.size
    scores, random, switched = make_full(size, 0.0), make_full(size, 0), make_full(2 * size, 0)
    for pixel in range(states.shape[0]):
        count = _select_test_pairs(data, pixel, candidates[pixel], test_pairs, min_error, states[pixel])
        if count <= N_NEIGHBOURS:
            continue
        _score_neighbours(test_pairs.values, count, scores)
        _segment(scores[:count], CHANGE_COST, random[:count], switched)
        for test in (_CLOSURE, _CONSENSUS, _DIRECTION):
            _retest_water(test_pairs, test, random[:count], scores, switched)
        for k in range(count):
            states[pixel, test_pairs.pair[k]] = -1 if random[k] else 1


@njit(**JIT, inline="always")
def _retest_water(test_pairs: _TestPairs, test: Any, random: Any, scores: Any, switched: Any) -> Any:
    """Apply one further test to each period that `random` marks as water, and unmark what this test shows to be ice."""
    first = 0
    while first < random.size:
        stop = first + 1
        while stop < random.size and random[stop] == random[first]:
            stop += 1
        if random[first]:
            if test == _CLOSURE:
                for k in range(first, stop):
                    scores[k] = _score_closure(test_pairs, k)
            elif test == _CONSENSUS:
                _score_consensus(test_pairs.values, random.size, first, stop, scores)
            else:
                _score_directions(test_pairs.values, random.size, first, stop, scores)
            # Between ice on both sides any positive evidence of ice is enough.
            open_ends = np.float64(first == 0) + np.float64(stop == random.size)
            _segment(scores[first:stop], -0.5 * CHANGE_COST * open_ends - 1e-6, random[first:stop], switched)
        first = stop


@njit(**JIT)
def _select_test_pairs(
    data: Arrays, pixel: Any, candidates: Any, test_pairs: _TestPairs, min_error: Any, states: Any
) -> Any:
    """Fill `test_pairs` for one pixel and mark them in `states` (pairs,); return their number."""
    image1, image2, of_image, values = test_pairs.image1, test_pairs.image2, test_pairs.of_image, test_pairs.values
    first, second, taken = -1, -1, 0
    for j in test_pairs.by_image:
        if not candidates[j]:
            continue
        if image1[j] != first:
            first, second, taken = image1[j], -1, 0
        # Overlapping tiles repeat a pair of images, which still counts once.
        if taken < TESTS_PER_IMAGE and image2[j] != second:
            second, taken = image2[j], taken + 1
            states[j] = taken
    for image in range(of_image.shape[0]):
        for rank in range(TESTS_PER_IMAGE):
            of_image[image, rank] = -1
    count, column = 0, min(pixel, data.ex.shape[1] - 1)
    for j in test_pairs.by_time:
        if states[j]:
            years = (data.t2[j] - data.t1[j]) / YEAR_DAYS
            ex, ey = np.float64(data.ex[j, column]), np.float64(data.ey[j, min(pixel, data.ey.shape[1] - 1)])
            values[0, count], values[1, count], values[3, count] = data.vx[j, pixel], data.vy[j, pixel], years
            values[2, count] = max(0.5 * (ex * ex + ey * ey), (min_error / years) ** 2)
            test_pairs.pair[count], of_image[image1[j], states[j] - 1] = j, count
            count += 1
    return count


@njit(**JIT)
def _score_neighbours(values: Any, count: Any, scores: Any) -> Any:
    """Score each test pair by its distance from the median velocity of its neighbours in time."""
    for k in range(count):
        first = min(max(k - N_NEIGHBOURS // 2, 0), count - N_NEIGHBOURS - 1)
        east, north = _median_around(values, 0, first, k), _median_around(values, 1, first, k)
        # The median of six has about a quarter of their variance.
        variance = values[2, k] + 0.25 * _median_around(values, 2, first, k)
        scores[k] = _score(_misfit(values[0, k], values[1, k], east, north, variance))


@njit(**JIT)
def _score_directions(values: Any, size: Any, first: Any, stop: Any, scores: Any) -> Any:
    """Score the test pairs `first:stop` by whether they point along the flow. `size` counts all test pairs."""
    scratch = make_full(2 * N_CONSENSUS, 0.0)
    for k in range(first, stop):
        # At a jump only the faster side shows the direction; near an end, the side with more test pairs.
        east, north = _median_velocity(values, max(k - 2 * N_CONSENSUS, 0), k, k, scratch)
        later = _median_velocity(values, k, min(k + 2 * N_CONSENSUS + 1, size), k, scratch)
        faster = np.hypot(later[0], later[1]) > np.hypot(east, north)
        if faster if min(k, size - 1 - k) >= N_CONSENSUS else 2 * k < size:
            east, north = later
        x, y = values[0, k], values[1, k]
        along, across = x * east + y * north, abs(x * north - y * east)
        widest = np.sqrt(MAX_OFF_FLOW_SIGMAS**2 * values[2, k] + ACROSS_FLOW_RATIO**2 * (x * x + y * y))
        # Within 45 degrees are three quarters of even very noisy pairs, and a quarter of random matches. Fewer of
        # these lie far from the flow's speed and yet on its line.
        chance = min(widest / np.hypot(x - east, y - north), 0.25)
        scores[k] = np.log(0.75 / chance if across < min(along, widest * np.hypot(east, north)) else 0.25 / 0.75)


@njit(**JIT)
def _median_velocity(values: Any, first: Any, stop: Any, skipped: Any, scratch: Any) -> Any:
    """Return the median vx and vy of the test pairs from `first` to before `stop`, without number `skipped`."""
    east = north = np.nan
    for row in range(2):
        count = 0
        for k in range(first, stop):
            if k != skipped:
                scratch[count] = values[row, k]
                count += 1
        east, north = north, median(scratch, count)
    return east, north


@njit(**JIT)
def _score_consensus(values: Any, size: Any, first: Any, stop: Any, scores: Any) -> Any:
    """Score the test pairs `first:stop` by their distance from a long running median. `size` counts all test pairs."""
    scratch = make_full(2 * N_CONSENSUS, 0.0)
    for k in range(first, stop):
        east, north = _median_velocity(values, max(k - N_CONSENSUS, 0), min(k + N_CONSENSUS + 1, size), k, scratch)
        scores[k] = _misfit(values[0, k], values[1, k], east, north, RETEST_ERROR_FACTOR**2 * values[2, k])
    # The wider the matches scatter, the more it means if some agree. Squares have an upper quartile of 2 ln 4.
    padded = make_full(2 * (3 * (stop - first) // 4) + 1, np.inf)  # so that the quartile is the median
    copy(scores[first:stop], padded)
    ratio = max(median(padded, padded.size) / (2.0 * np.log(4.0)), 9.0)
    for k in range(first, stop):
        scores[k] = np.log(0.5 + 0.5 * ratio * np.exp(-0.5 * scores[k] * (1.0 - 1.0 / ratio)))


@njit(**JIT, forceinline=True)
def _misfit(vx: Any, vy: Any, east: Any, north: Any, variance: Any) -> Any:
    """Return the squared distance of a velocity from the flow (east, north), scaled by errors and natural variation."""
    x, y, square = vx - east, vy - north, east * east + north * north
    along = (x * east + y * north) ** 2 / square if square > 0.0 else 0.0
    across = x * x + y * y - along
    return along / (variance + ALONG_FLOW_RATIO**2 * square) + across / (variance + ACROSS_FLOW_RATIO**2 * square)


@njit(**JIT, forceinline=True)
def _median_around(values: Any, row: Any, first: Any, skipped: Any) -> Any:
    """Return the median of six values of a row from `first` on, without number `skipped`; free of branches."""
    a, b = values[row, first + (skipped <= first)], values[row, first + 1 + (skipped <= first + 1)]
    c, d = values[row, first + 2 + (skipped <= first + 2)], values[row, first + 3 + (skipped <= first + 3)]
    e, f = values[row, first + 4 + (skipped <= first + 4)], values[row, first + 5 + (skipped <= first + 5)]
    # Neither the least nor the largest of five or more is one of the middle two.
    a, b, c, d, e, f = min(a, b), max(a, b), min(c, d), max(c, d), min(e, f), max(e, f)
    a, c = max(a, c), max(min(a, c), e)
    b, d = min(b, d), min(max(b, d), f)
    return 0.5 * (max(min(a, c), min(b, d)) + min(max(a, c), max(b, d)))


@njit(**JIT, forceinline=True)
def _score(square: Any) -> Any:
    """Return the log-likelihood ratio of ice against water, from the squared length of a normalised residual."""
    return max(BEST_SCORE - SCORE_SLOPE * square, WORST_SCORE)


@njit(**JIT)
def _score_closure(test_pairs: _TestPairs, k: Any) -> Any:
    """Score test pair k by the first triangle of test pairs whose long side it is; 0 if there is none."""
    pair, image2, of_image, values = test_pairs.pair, test_pairs.image2, test_pairs.of_image, test_pairs.values
    for early in of_image[test_pairs.image1[pair[k]]]:
        if early < 0:
            break
        for late in of_image[image2[pair[early]]]:
            if late >= 0 and image2[pair[late]] == image2[pair[k]]:
                x, y, variance = 0.0, 0.0, 0.0
                for side in (np.int64(k), early, late):
                    years = -values[3, side] if side == k else values[3, side]
                    x, y = x + values[0, side] * years, y + values[1, side] * years
                    variance += values[2, side] * years * years
                return _score((x * x + y * y) / variance)
    return 0.0


@njit(**JIT)
def _segment(scores: Any, head_start: Any, random: Any, switched: Any) -> Any:
    """Fill `random` with the most likely sequence of ice (0) and water (1).

    `head_start` is the score by which ice leads if nothing changes; `switched` is scratch, two values a score.
    """
    # Ice gains each score, water none. Half of the head start is given at each end, so that time has no direction.
    ice, water = 0.5 * head_start, 0.0
    for k in range(scores.size):
        switched[2 * k], switched[2 * k + 1] = water - CHANGE_COST > ice, ice - CHANGE_COST > water
        ice, water = max(ice, water - CHANGE_COST) + scores[k], max(water, ice - CHANGE_COST)
    state = np.int64(water > ice + 0.5 * head_start)
    for k in range(scores.size - 1, -1, -1):
        random[k] = state
        state ^= switched[2 * k + state]
