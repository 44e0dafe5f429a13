"""The weighted line through the heights of one pixel, and a line that clouds do not move."""

import numpy as np

from ...core._jit.cache import njit
from .model import JIT, Line, Pixel

SIGMAS = 4.0
"""A height this far from the line departs from it; noise does so once in 16,000 times."""
_ALL_PAIRS_UP_TO = 8
_BELOW_COST = 1.25
"""Clouds lie above the ground, so of two lines the one that leaves out heights above it wins."""
_THICKENING_COST = 3.0
"""The cost of thickening relative to thinning. Of lines that fit equally well the gentlest wins, and ice thins faster
than it thickens."""


@njit(**JIT)
def fit_line(pixel: Pixel, count: int) -> Line:
    """Fit the first `count` heights by weighted least squares. The rate is NaN if they have one date."""
    years, height, weight = pixel.years, pixel.height, pixel.weight
    total = year_sum = height_sum = 0.0
    for k in range(np.uint64(count)):
        total += weight[k]
        # Counted from the first date, so that equal dates have a spread of exactly 0.
        year_sum += weight[k] * (years[k] - years[0])
        height_sum += weight[k] * height[k]
    mean_year, mean_height = years[0] + year_sum / total, height_sum / total
    spread = product = 0.0
    for k in range(np.uint64(count)):
        lever = weight[k] * (years[k] - mean_year)
        spread += lever * (years[k] - mean_year)
        product += lever * (height[k] - mean_height)
    return Line(product / spread, mean_year, mean_height, total, spread)


@njit(inline="always", **JIT)
def residual(pixel: Pixel, k: int, line: Line) -> float:
    """Return the height of date k above the line [m]."""
    return float(pixel.height[k] - line.mean_height - line.rate * (pixel.years[k] - line.mean_year))


@njit(inline="always", **JIT)
def redundancy(pixel: Pixel, k: int, line: Line) -> float:
    """Return the fraction of an error of date k that shows in its residual; the line absorbs the rest."""
    lever = pixel.years[k] - line.mean_year
    return float(1.0 - pixel.weight[k] * (1.0 / line.weight + lever * lever * (1.0 / line.spread)))


@njit(**JIT)
def fits_all(pixel: Pixel, count: int, line: Line) -> bool:
    """Test whether every height agrees with the line through the others."""
    departures = 0
    for k in range(count):
        limit = SIGMAS**2 * max(redundancy(pixel, k, line), 1e-6)
        departures += pixel.weight[k] * residual(pixel, k, line) ** 2 > limit
    return departures == 0


@njit(**JIT)
def find_consensus(pixel: Pixel, count: int) -> tuple[int, int]:
    """Return the two dates whose line most heights agree with. Long series try pairs half a series apart."""
    years, height, weight = pixel.years, pixel.height, pixel.weight
    best, best_pair = np.inf, (0, count - 1)
    for first in range(count - 1):
        start = first + 1 if count <= _ALL_PAIRS_UP_TO else first + count // 2
        stop = count if count <= _ALL_PAIRS_UP_TO else min(start + 1, count)
        for second in range(start, stop):
            if years[second] == years[first]:
                continue
            rate = (height[second] - height[first]) / (years[second] - years[first])
            cost = 1e-3 * max(-rate, _THICKENING_COST * rate)
            for k in range(np.uint64(count)):
                above = height[k] - height[first] - rate * (years[k] - years[first])
                # The cost of a height is capped, so a high cloud pulls no more than a low one.
                cost += min(weight[k] * above * above, SIGMAS**2 * (1.0 if above > 0 else _BELOW_COST))
            if cost < best:
                best, best_pair = cost, (first, second)
    return best_pair
