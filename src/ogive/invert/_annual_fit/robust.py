"""Annual means, trend and season of one pixel, robust: the adaptive fit on half months, read with a sinusoid beside it.

Constants per year and one sinusoid cannot follow a short pulse or a surge, and then robust weights reject the pairs
that saw it. So the displacement has a knot at every half month of the calendar year, and an annual mean is a difference
of two knots, exactly. With the sinusoid beside the walk a year of few months borrows the season of the others, and
the season is not damped.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.references import borrow
from ...core._jit.simd import FOUR
from ...core.grid import YEAR_DAYS
from .._numerics.banded import PIVOTS, factorise, solve, stride_of
from .._numerics.median import make_full
from .._numerics.structs import GAP, Annual, Cell, Network, Tuning, Years
from .._observations import Arrays
from .._robust_fit.gap_errors import unseen_part
from .._robust_fit.image_errors import link
from .._robust_fit.jumps import DIRECTION, FRACTION, find_jumps, rounding
from .._robust_fit.pixel import collect, fit_cell, part_of
from .._robust_fit.season import JULIAN_YEAR, OMEGA, harmonic, join, read
from ..screening import MISSING

Float = NDArray[np.float64]

KNOTS = 24
"""Knots in a year: with 12, pulses of fast ice alias into the amplitude (1 %)."""
SPACING = JULIAN_YEAR / KNOTS


def answers_of(lengths: Float, begin: float, end: float) -> tuple[Float, Float]:
    """What is read, in factors of P at the knots and of the cosine and sine: each year's mean, then the season.

    Parameters
    ----------
    lengths : (Y,) float64
        Days of the calendar years.
    begin, end : float
        From when to when the season is taken [year since the first knot]; NaN where this is less than a year.

    Examples
    --------
    >>> knots = np.arange(2 * KNOTS + 1) * SPACING
    >>> p = np.sin(OMEGA * knots) / OMEGA / 365 + 3 * knots / JULIAN_YEAR
    >>> rows, beta = answers_of(np.array([365.0, 365.0]), 0.0, 2.0)
    >>> (rows @ p).round(6) + 0.0
    array([3., 3., 1., 0.])
    >>> beta.tolist()
    [[0.0, 0.0], [0.0, 0.0], [365.0, 0.0], [0.0, 365.0]]
    """
    years = len(lengths)
    rows, beta = np.zeros((years + 2, years * KNOTS + 1)), np.zeros((years + 2, 2))
    for k in range(years):
        # A sinusoid has no mean over a year.
        rows[k, k * KNOTS], rows[k, (k + 1) * KNOTS] = -YEAR_DAYS / lengths[k], YEAR_DAYS / lengths[k]
    beta[years:] = YEAR_DAYS * np.eye(2)
    rows[years:] = np.nan
    if end - begin >= 1:
        knots = np.arange(years * KNOTS + 1.0) * SPACING
        rows[years:] = YEAR_DAYS * harmonic(knots, begin * JULIAN_YEAR, end * JULIAN_YEAR)
    return rows, beta


@njit(nogil=True, cache=True, error_model="numpy")
def robust_pixels(
    data: Arrays, network: Network, space: Cell, wave: Any, years: Years, tuning: Tuning, settings: Any, out: Annual
) -> None:
    """Loop over pixels: fit, read years, line and season. Tuples as made in `annual`."""
    kappas, screened, months = settings
    annual, flag, climate, counts, shares, longest = out
    chosen, count_of_years = years.chosen, years.lengths.size
    means, covariance = np.empty((count_of_years + 2, 2)), np.empty((count_of_years + 2, count_of_years + 2))
    covered, weights = np.empty(count_of_years * KNOTS + 1, np.int64), np.empty(count_of_years)
    good, model = np.empty(count_of_years, np.bool_), np.empty((4, 2))
    data, network, screened, space = borrow(data), borrow(network), borrow(screened), borrow(space)
    for pixel in range(flag.shape[1]):
        count, width, middle = collect(data, pixel, network, tuning, screened, space)
        cell = borrow(part_of(space, count, width))
        fitted = fit_cell(cell, middle, network, tuning, kappas)
        valid, entered, longest[pixel] = screened.valid[pixel], screened.entered[pixel], screened.longest[pixel]
        counts[0, pixel], counts[2, pixel] = valid, valid - entered
        link(cell, fitted)
        if not (np.isfinite(fitted.scale) and join(cell, fitted, kappas, wave[0], model)):
            continue
        read(cell, fitted, wave, model, means, covariance)
        asked, used = 0, 0
        for j in range(chosen.size):
            asked += not screened.reasons[pixel, j] & MISSING and chosen[j]
        for m in range(cell.weight.size):
            counts[1, pixel] += cell.weight[m] == 0.0
            used += cell.weight[m] > 0.0 and chosen[network.order[cell.use[m]]]
        shares[0, pixel], shares[1, pixel] = used, 100.0 * (1.0 - used / asked) if asked else np.nan
        _cover(cell, covered, weights)
        _add_unseen(covered, np.hypot(middle[0], middle[1]), years.lengths, covariance)
        _add_jumps(cell, fitted.scale, years.lengths, means, covariance)
        for k in range(count_of_years):
            seen = 0
            for i in range(k * KNOTS, (k + 1) * KNOTS):
                seen += covered[i] > 0
            good[k] = years.inside[k] and 12 * seen >= months * KNOTS and weights[k] >= tuning.min_count
            annual[6, k, pixel] = weights[k]
            flag[k, pixel] = 0 if good[k] else GAP
            if good[k]:
                annual[0, k, pixel], annual[1, k, pixel] = means[k, 0] + middle[0], means[k, 1] + middle[1]
                annual[3, k, pixel] = annual[4, k, pixel] = np.sqrt(covariance[k, k])
        _line(np.flatnonzero(good & years.wanted), covariance, years.since, annual[:, :, pixel], climate[:, :, pixel])
        _season(means[count_of_years:], covariance[count_of_years:, count_of_years:], middle, climate[:, :, pixel])


@njit(nogil=True, cache=True, error_model="numpy")
def _cover(cell: Cell, covered: Any, weights: Any) -> Any:
    """How many pairs of some weight lie over each half month, and the sum of robust weights over each year."""
    knot, weight = cell.knot, cell.weight
    covered[:] = 0
    weights[:] = 0.0
    for j in range(weight.size):
        if weight[j] > 0.0:
            first, last = knot[cell.image1[j]], knot[cell.image2[j]]
            covered[first] += 1
            covered[last + 1] -= 1
            for k in range(first // KNOTS, last // KNOTS + 1):
                weights[k] += weight[j] / cell.precision[j]
    for i in range(1, covered.size):
        covered[i] += covered[i - 1]


@njit(nogil=True, cache=True, error_model="numpy")
def _add_unseen(covered: Any, speed: Any, lengths: Any, covariance: Any) -> Any:
    """Add to the variance of each year what may have happened in months that were not seen in any year."""
    known = np.zeros(KNOTS, np.bool_)
    for i in range(covered.size - 1):
        known[i % KNOTS] |= covered[i] > 0
    if known.all():
        return
    for k in range(lengths.size):
        first = -1
        for i in range(KNOTS + 1):
            unseen = i < KNOTS and covered[k * KNOTS + i] == 0 and not known[i]
            if unseen and first < 0:
                first = i
            elif first >= 0 and not unseen:
                run = (first * SPACING if first else -np.inf, i * SPACING if i < KNOTS else np.inf)
                _, variance = unseen_part(run, 0.0, JULIAN_YEAR)
                if i - first > 1:
                    covariance[k, k] += variance * (speed / lengths[k]) ** 2
                first = -1


@njit(nogil=True, cache=True, error_model="numpy")
def _add_jumps(cell: Cell, scale: Any, lengths: Any, means: Any, covariance: Any) -> Any:
    """Add to the covariance of the years what a jump near New Year moves from one year to the next.

    Jumps are those of the walk alone: beside a jump the sinusoid is poorly known, and would bend its flanks.
    """
    moved = make_full(lengths.size, 0.0)
    for jump in find_jumps(cell, scale):
        for k in range(lengths.size):
            start, end, to_year = k * KNOTS, (k + 1) * KNOTS, YEAR_DAYS / lengths[k]
            moved[k] = (rounding(cell.p, jump, end, 0.0) - rounding(cell.p, jump, start, 0.0)) * to_year
            if moved[k] != 0.0:
                # The means come from a stiffer walk beside the sinusoid, which rounds more.
                for c in range(2):
                    alone = (cell.p[2 * end + c] - cell.p[2 * start + c]) * to_year
                    moved[k] += (alone - means[k, c]) * jump[DIRECTION + c] * jump[FRACTION]
        for a in range(lengths.size):
            for b in range(lengths.size):
                covariance[a, b] += moved[a] * moved[b]


@njit(nogil=True, cache=True, error_model="numpy")
def _line(picked: Any, covariance: Any, since: Any, annual: Any, climate: Any) -> Any:
    """Velocity at the intercept and trend: generalised least squares through the annual means with all covariances."""
    count = picked.size
    if count == 0:
        return
    stride = stride_of(count)
    matrix, given = np.zeros((count + PIVOTS) * stride), np.zeros((count + PIVOTS, 4))
    for a in range(count):
        k = picked[a]
        for b in range(a, count):
            matrix[a * stride + b - a] = covariance[k, picked[b]]
        given[a, 0], given[a, 1], given[a, 2], given[a, 3] = 1.0, since[k], annual[0, k], annual[1, k]
    if np.isnan(factorise(matrix, count, count, stride, matrix)):
        return
    weighted = given.copy()
    solve(matrix, count, count, stride, weighted.ravel(), FOUR)
    # X^T C^-1 X for the columns 1, t, vx, vy holds both the normal equations and the sums for the misfit.
    products = weighted[:count].T @ given[:count]
    s, m, q = products[0, 0], products[0, 1], products[1, 1]
    # About the weighted mean time, mean and slope are uncorrelated, with the variances 1 / s and 1 / spread.
    centre, spread = m / s, q - m * m / s
    # The line is not extrapolated: an intercept outside the years gets their mean.
    between = given[:count, 1].min() <= 0.0 <= given[:count, 1].max()
    misfit, variance = 0.0, 1.0 / s
    for c in range(2):
        mean = products[0, 2 + c] / s
        climate[0, c] = mean
        if count > 1:
            slope = (products[1, 2 + c] - m * mean) / spread
            climate[2, c] = slope
            if between:
                climate[0, c] = mean - slope * centre
            misfit += products[2 + c, 2 + c] - s * mean**2 - spread * slope**2
    if count > 1 and between:
        variance += centre**2 / spread
    # Years that lie off the line by more than their errors make the line less certain.
    excess = max(1.0, misfit / (2 * (count - 2))) if count > 2 else 1.0
    climate[1, 0] = climate[1, 1] = np.sqrt(variance * excess)
    if count > 1:
        climate[6, 0] = climate[6, 1] = climate[6, 2] = np.sqrt(excess / spread)


@njit(nogil=True, cache=True, error_model="numpy")
def _season(means: Any, covariance: Any, flow: Any, climate: Any) -> Any:
    """Amplitude, its error and the day of the maximum: the annual harmonic of walk and sinusoid together.

    Along the median velocity: v0 may be small, or beyond a surge.
    """
    length = np.hypot(flow[0], flow[1])
    x, y = flow[0] / length, flow[1] / length
    climate[2, 2] = climate[2, 0] * x + climate[2, 1] * y
    for c in range(3):
        if c < 2:
            cosine, sine = means[0, c], means[1, c]
        else:
            cosine, sine = means[0, 0] * x + means[0, 1] * y, means[1, 0] * x + means[1, 1] * y
        size = np.hypot(sine, cosine)
        # To first order, the amplitude's error is that of (cosine, sine) along its own direction.
        variance = cosine**2 * covariance[0, 0] + 2 * sine * cosine * covariance[0, 1] + sine**2 * covariance[1, 1]
        climate[3, c], climate[4, c] = size, np.sqrt(variance) / size
        climate[5, c] = np.arctan2(sine, cosine) / OMEGA % JULIAN_YEAR
