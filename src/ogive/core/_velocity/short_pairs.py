"""Which pairs of a cell count as short. The mean map, the series and the registration on ice all start from these.

A surface lasts for a summer in the Alps, and for a week or two on a fast outlet. So each cell is asked. Its pairs
enter in *rungs* of similar baselines, the shortest first, until they agree on a motion. Each further rung is then
tested: ice does not flow backwards, so a pair must move at least as far as the shorter pairs within its dates. The
first rung that fails is no longer short. The test compares the same days, so a change of speed does not fail it.

Vectors are complex, east + i north, and variances are those of one component. Times may have any one unit.
`find_short_pairs` in tests/support/models/mean_map.py has the same rule in plain NumPy.
"""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from .._jit.cache import JIT, njit
from .._jit.median import make_full, median, square
from .._jit.records import Records, make_dtype

Float = NDArray[np.float64]

MAX_SHORT_YEARS = 0.4
"""No longer pair is short, on any ice: it reaches beyond one season."""
RUNG_RATIO = math.sqrt(2)
"""The baselines of a rung differ by less than this factor, so one, two and three repeat cycles are separate rungs."""
MIN_MOTION_PX = 0.25
"""A smaller displacement is no evidence of motion, however precise it is: shading shifts features that far."""
MOTION_SIGMAS = 3.0
"""A motion is significant above this many standard errors."""
FIRM_SIGMAS = 5.0
"""The pairs of a firm consensus together show the motion by this many standard errors. A longer pair is tested
only if it should have moved by as many of its own, so that noise does not pass for sticking."""
AGREEMENT_FRACTION = 0.5
"""Velocities agree if they differ by less than this fraction of the speed. Seasons do, and a stuck pair does not."""
MAX_FAILED_SHARE = 0.25
"""A rung fails if this share of its tested pairs falls short. The robust fits outvote fewer."""
MIN_OVERRULING_PAIRS = 3
"""This many distinct pairs must agree to overrule longer ones. Fewer may have followed the same shadow or cloud."""


class Match:
    """The measurement of one cell in one pair."""

    first: int
    """The number of the earlier image. Images are numbered in the order of time."""
    second: int
    """The number of the later image."""
    baseline: float
    """The time between the two images."""
    travel: float
    """The time that the expected displacement takes at the mean velocity; on steady ice the baseline."""
    displacement: complex
    """The measured displacement [m]."""
    variance: float
    """The stated variance of the displacement [m2]."""


MATCH = make_dtype(Match)


class Consensus(NamedTuple):
    """The velocity on which at least half of some pairs agree."""

    flow: complex
    """The median velocity."""
    variance: float
    """The variance of the mean velocity of the pairs that agree; infinite if there is no consensus."""
    n_pairs: int
    """The number of distinct pairs that agree; 0 if there is no consensus. Pairs that begin with the same image count
    once, and so do pairs that end with it."""
    is_firm: bool
    """True if the pairs are precise, and either all agree or a majority of at least three does. Only then do they test
    longer pairs. Any other consensus, as that of a single pair, is a hint, and must show a whole pixel of motion."""
    limit: float
    """The pairs below this baseline were asked."""


class ShortPairs(NamedTuple):
    """The short pairs of a cell."""

    limit: float
    """The pairs below this baseline are short."""
    consensus: Consensus
    """The last firm consensus before a rung failed or the pairs ended. If none was firm, the first that there was."""


@njit(**JIT)
def find_short_pairs(matches: Records[Match], intervals: Float, max_limit: float, pixel: float) -> ShortPairs:
    """Find the baseline from which a cell's pairs stick, and the velocity that the shorter ones show.

    Parameters
    ----------
    matches : records of Match
    intervals : (images,) float
        The time from the image before to each image.
    max_limit : float
        The limit for a cell in which no shorter rung fails.
    pixel : float
        The side of a pixel of the images [m].
    """
    consensus = Consensus(0j, math.inf, 0, False, 0.0)
    rung_start = _find_next_baseline(matches, 0.0)
    while rung_start < max_limit:
        rung_end = min(RUNG_RATIO * rung_start, max_limit)
        if consensus.is_firm and _fails(matches, rung_start, rung_end, consensus, intervals, pixel):
            can_overrule = consensus.n_pairs >= MIN_OVERRULING_PAIRS
            return ShortPairs(rung_start if can_overrule else max_limit, consensus)
        wider = _find_consensus(matches, rung_end, intervals.size, pixel)
        if wider.is_firm or consensus.n_pairs == 0:
            consensus = wider
        rung_start = _find_next_baseline(matches, rung_end)
    return ShortPairs(max_limit, consensus)


@njit(**JIT)
def _find_next_baseline(matches: Records[Match], least: float) -> float:
    """Return the shortest positive baseline from `least` on; infinite if there is none."""
    shortest = math.inf
    for match in matches:
        if match.baseline >= least and match.baseline > 0:
            shortest = min(shortest, match.baseline)
    return shortest


@njit(**JIT)
def _find_consensus(matches: Records[Match], limit: float, n_images: int, pixel: float) -> Consensus:
    """Return the motion that at least half of the pairs below the baseline `limit` show, if they show it clearly."""
    flow = _find_median_flow(matches, limit)
    is_first = make_full(n_images, 0)
    is_second = make_full(n_images, 0)
    n_asked = 0
    n_agreeing = 0
    precision = 0.0
    longest_travel = 0.0
    for match in matches:
        if match.baseline < limit:
            n_asked += 1
            if _shows_flow(match, flow, pixel):
                n_agreeing += 1
                precision += match.travel**2 / match.variance
                longest_travel = max(longest_travel, match.travel)
                is_first[match.first] = 1
                is_second[match.second] = 1
    if 2 * n_agreeing >= n_asked:
        n_distinct = min(is_first.sum(), is_second.sum())
        variance = n_agreeing / (n_distinct * precision)
        speed = math.sqrt(square(flow))
        sigmas = speed / math.sqrt(variance)
        is_unanimous = n_agreeing == n_asked and n_asked > 1
        is_majority = 2 * n_agreeing > n_asked and n_distinct >= MIN_OVERRULING_PAIRS
        is_firm = (is_unanimous or is_majority) and sigmas > FIRM_SIGMAS
        if is_firm or (sigmas > MOTION_SIGMAS and speed * longest_travel > pixel):
            return Consensus(flow, variance, n_distinct, is_firm, limit)
    return Consensus(0j, math.inf, 0, False, limit)


@njit(**JIT)
def _find_median_flow(matches: Records[Match], limit: float) -> complex:
    """Return the median velocity of the pairs below the baseline `limit`.

    Of an even number, the slowest is left out. Else the median could lie halfway between moving and stuck pairs.
    """
    vx = make_full(matches.size, 0.0)
    vy = make_full(matches.size, 0.0)
    n = 0
    slowest = 0
    for match in matches:
        if match.baseline < limit:
            vx[n] = match.displacement.real / match.travel
            vy[n] = match.displacement.imag / match.travel
            if vx[n] ** 2 + vy[n] ** 2 < vx[slowest] ** 2 + vy[slowest] ** 2:
                slowest = n
            n += 1
    if n % 2 == 0:
        n -= 1
        vx[slowest] = vx[n]
        vy[slowest] = vy[n]
    return complex(median(vx, n), median(vy, n))


@njit(**JIT, forceinline=True)
def _shows_flow(match: Match, flow: complex, pixel: float) -> bool:
    """Test whether a pair is long enough to resolve this velocity, and agrees with it."""
    expected = flow * match.travel
    is_resolved = square(expected) > (MIN_MOTION_PX * pixel) ** 2
    return is_resolved and square(match.displacement - expected) < AGREEMENT_FRACTION**2 * square(expected)


@njit(**JIT)
def _fails(
    matches: Records[Match], rung_start: float, rung_end: float, consensus: Consensus, intervals: Float, pixel: float
) -> bool:
    """Test whether too many pairs of a rung move less than half as far as the shorter pairs within their dates."""
    path = _trace_path(matches, consensus, intervals, pixel)
    speed = math.sqrt(square(consensus.flow))
    n_tested = 0
    n_failed = 0
    for match in matches:
        if rung_start <= match.baseline < rung_end:
            distance = path[match.second] - path[match.first]
            if distance > max(MIN_MOTION_PX * pixel, FIRM_SIGMAS * math.sqrt(match.variance)):
                along_flow = (match.displacement * consensus.flow.conjugate()).real / speed
                n_tested += 1
                n_failed += along_flow < distance / 2
    return n_failed > 0 and n_failed >= MAX_FAILED_SHARE * n_tested


@njit(**JIT)
def _trace_path(matches: Records[Match], consensus: Consensus, intervals: Float, pixel: float) -> Float:
    """Return how far the pairs of a consensus have seen the ice move until each image [m]. Other times add nothing."""
    speed_steps = make_full(intervals.size, 0.0)
    count_steps = make_full(intervals.size, 0.0)
    for match in matches:
        if match.baseline < consensus.limit and _shows_flow(match, consensus.flow, pixel):
            speed = math.sqrt(square(match.displacement)) / match.baseline
            speed_steps[match.first] += speed
            speed_steps[match.second] -= speed
            count_steps[match.first] += 1
            count_steps[match.second] -= 1

    path: Float = make_full(intervals.size, 0.0)
    sum_of_speeds = 0.0
    n_covering = 0.0
    for image in range(1, intervals.size):
        sum_of_speeds += speed_steps[image - 1]
        n_covering += count_steps[image - 1]
        mean_speed = sum_of_speeds / n_covering if n_covering > 0 else 0.0
        path[image] = path[image - 1] + mean_speed * intervals[image]
    return path
