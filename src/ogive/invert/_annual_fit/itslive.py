"""The annual and seasonal composite of ITS_LIVE at one pixel: constants per year and one sinusoid, least squares.

The formulas of ITS_LIVE are followed exactly, weaknesses included, so that the results are comparable. Outliers are
removed only once, against a running median. Errors are formal. The trend line places each annual mean at the month and
day of the intercept date.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.median import median
from ...core._jit.simd import ONE
from ...core._statistics import MAD_TO_SIGMA
from .._calendar import JULIAN_YEAR
from .._numerics.banded import PIVOTS, factorise, solve, stride_of
from .._numerics.structs import GAP, SCREENED, TOO_FEW, Annual, Years
from .._observations import MISSING, Arrays

Float = NDArray[np.float64]

FASTEST, LARGEST = 20_000.0, 10_000.0
"""The largest plausible speed and seasonal amplitude [meter/year]; results above them become NaN."""
NEIGHBOURS = 15
"""The number of pairs in the window of the running median."""
CUT = 12.0
"""A pair is an outlier if it lies more than this many robust standard deviations from the running median."""
LEAST_AT_START, LEAST = 5, 30
"""The fewest pairs that a fit needs, before and after outliers are removed."""


class Dates(NamedTuple):
    """The start and end of the pairs [decimal year]."""

    y1: Float
    y2: Float
    wave: Float
    """The integrals of the annual sine and cosine over each pair, from `waves`."""
    order: NDArray[np.int64]
    """Indices that sort the pairs by their mid-dates."""
    first: int
    """The first calendar year with data."""


def waves(t1: Float, t2: Float) -> Float:
    """Integrate the annual sine and cosine from `t1` to `t2`, given as decimal years: (pairs, 2) [year].

    Examples
    --------
    >>> waves(np.array([2020.0]), np.array([2020.5])).round(3).tolist()
    [[0.318, 0.0]]
    """
    # Whole years make no difference but cost digits.
    a, b = (2 * np.pi * (t - np.floor(t1)) for t in (t1, t2))
    return np.stack([np.cos(a) - np.cos(b), np.sin(b) - np.sin(a)], 1) / (2 * np.pi)


@njit(nogil=True, cache=True, error_model="numpy")
def itslive_pixels(data: Arrays, dates: Dates, years: Years, settings: Any, out: Annual) -> None:
    """Compute the composite of every pixel into `out`. `annual._fit_composite` builds `settings`."""
    vx, vy, ex, ey = data.vx, data.vy, data.ex, data.ey
    offset, inland, sentinel, screened = settings
    flag, counts, shares = out.flag, out.counts, out.shares
    pairs, pixels = vx.shape
    keep = np.empty(pairs, np.bool_)
    v, e, work = np.empty((2, pairs)), np.empty((2, pairs)), np.empty((5, pairs))
    first = (np.empty(out.fitted.shape[:2]), np.empty(out.climate.shape[:2]), np.empty((2, 2)))
    second = (np.empty(out.fitted.shape[:2]), np.empty(out.climate.shape[:2]), np.empty((2, 2)))
    for pixel in range(pixels):
        valid, count, limit = screened.valid[pixel], screened.entered[pixel], screened.longest[pixel]
        counts[0, pixel], counts[2, pixel] = valid, valid - count
        asked = 0
        for j in range(pairs):
            asked += not screened.reasons[pixel, j] & MISSING and years.chosen[j]
            keep[j] = screened.reasons[pixel, j] == 0
            v[0, j], v[1, j] = vx[j, pixel], vy[j, pixel]
            e[0, j], e[1, j] = ex[j, pixel % ex.shape[1]] + offset, ey[j, pixel % ey.shape[1]] + offset
        out.longest[pixel] = limit
        answer, fitted = first, _composite(v, e, keep, dates, years, work, first)
        if fitted and inland and sentinel >= 0:
            for j in range(pairs):
                keep[j] = keep[j] and data.group[j] != sentinel
            _composite(v, e, keep, dates, years, work, second)
            with_it, without = first[1][3, 2], second[1][3, 2]
            if with_it > 2.0 * without and with_it - without > 2.0:
                answer = second
        if not fitted:
            flag[:, pixel] = SCREENED if count < LEAST <= valid else TOO_FEW
            continue
        out.fitted[:, :, pixel], out.climate[:, :, pixel], used = answer
        counts[1, pixel] = count - np.int64(np.ceil(0.5 * (used[0, 0] + used[0, 1])))
        shares[0, pixel] = np.ceil(0.5 * (used[1, 0] + used[1, 1]))
        shares[1, pixel] = 100.0 * (1.0 - shares[0, pixel] / asked) if asked else np.nan
        for k in range(flag.shape[0]):
            flag[k, pixel] = 0 if np.isfinite(out.fitted[2, k, pixel]) else GAP


@njit(nogil=True, cache=True, error_model="numpy")
def _composite(v: Any, e: Any, keep: Any, dates: Dates, years: Years, work: Any, out: Any) -> Any:
    """Remove outliers, then fit annual means, trend and season of one pixel. Return whether vx and vy have a fit."""
    annual, climate, used = out
    annual[:], climate[:], used[:] = np.nan, np.nan, 0.0
    annual[6] = 0.0
    chosen = np.empty(keep.size, np.bool_)
    for c in range(2):
        count = _cut(v[c], keep, dates.order, chosen, work)
        if count < LEAST:
            return False
        used[0, c] = count
        if not _means(v[c], e[c], chosen, dates, (annual[c], annual[3 + c], annual[6])):
            return False
        _line(annual[c], annual[3 + c], years, climate[:, c])
        for j in range(chosen.size):
            chosen[j] = chosen[j] and years.chosen[j]
        used[1, c] = _season(v[c], e[c], chosen, dates, annual.shape[1], climate[:, c])
    _magnitudes(annual, climate)
    return True


@njit(nogil=True, cache=True, error_model="numpy")
def _cut(v: Any, keep: Any, order: Any, chosen: Any, work: Any) -> Any:
    """Mark in `chosen` the pairs that lie near the running median, and return their number.

    The median runs over the pairs in the order of their mid-dates, and the series is mirrored at both ends.
    """
    series, away, scratch = work[0], work[1], work[2]
    count = 0
    for j in order:
        if keep[j]:
            series[count] = v[j]
            count += 1
    chosen[:] = False
    if count < LEAST_AT_START:
        return 0
    half = NEIGHBOURS // 2
    for i in range(count):
        for k in range(NEIGHBOURS):
            at = (i + k - half) % (2 * count)
            scratch[k] = series[at if at < count else 2 * count - 1 - at]
        away[i] = abs(series[i] - median(scratch, NEIGHBOURS))
    scratch[:count] = away[:count]
    limit = CUT * MAD_TO_SIGMA * median(scratch, count)
    i, left = 0, 0
    for j in order:
        if keep[j]:
            chosen[j] = not away[i] > limit
            left += chosen[j]
            i += 1
    return left


@njit(nogil=True, cache=True, error_model="numpy")
def _overlap(dates: Dates, j: Any, k: Any) -> Any:
    """Return how much of pair j lies in year k [year]."""
    year = dates.first + k
    return max(min(dates.y2[j], year + 1.0) - max(dates.y1[j], year), 0.0)


@njit(nogil=True, cache=True, error_model="numpy")
def _least_squares(v: Any, e: Any, chosen: Any, dates: Dates, p: Any) -> Any:
    """Fit the annual means, then the coefficients of sine and cosine, into `p`. Return False if that is singular.

    A year without a pair gets a mean of zero.
    """
    y1, y2, wave, first, size = dates.y1, dates.y2, dates.wave, dates.first, p.size
    stride = stride_of(size)
    band, row, right = np.zeros((size + PIVOTS) * stride), np.zeros(size), np.zeros(size + PIVOTS)
    for j in range(v.size):
        if not chosen[j]:
            continue
        span = y2[j] - y1[j]
        weight = 1.0 / (e[j] * span) ** 2
        begin, end = int(y1[j]) - first, min(int(y2[j]) - first, size - 3)
        for k in range(begin, end + 1):
            row[k] = _overlap(dates, j, k)
        row[size - 2], row[size - 1] = wave[j, 0], wave[j, 1]
        for a in range(begin, size):
            if row[a] != 0.0:
                right[a] += weight * row[a] * v[j] * span
                for b in range(a, size):
                    band[a * stride + b - a] += weight * row[a] * row[b]
        row[begin : end + 1] = 0.0
    for k in range(size):
        # A year without a pair has an empty row, which would make the matrix singular.
        if band[k * stride] == 0.0:
            band[k * stride] = 1.0
    if np.isnan(factorise(band, size, size, stride, band)):
        return False
    solve(band, size, size, stride, right, ONE)
    p[:] = right[:size]
    return True


@njit(nogil=True, cache=True, error_model="numpy")
def _means(v: Any, e: Any, chosen: Any, dates: Dates, out: Any) -> Any:
    """Write the annual means of one component and their formal errors, and add half its pairs to each year's count."""
    mean, error, count = out
    p = np.empty(mean.size + 2)
    if not _least_squares(v, e, chosen, dates, p):
        return False
    for k in range(mean.size):
        total, pairs = 0.0, 0
        for j in range(v.size):
            m = _overlap(dates, j, k) if chosen[j] else 0.0
            if m > 0.0:
                total += m / (e[j] * e[j])
                pairs += 1
        if pairs:
            mean[k], error[k] = p[k], 1.0 / np.sqrt(total)
            count[k] += 0.5 * pairs
    return True


@njit(nogil=True, cache=True, error_model="numpy")
def _line(mean: Any, error: Any, years: Years, climate: Any) -> Any:
    """Fit a weighted line through the annual means of the climatology; write its intercept, error and trend."""
    s, sx, sy, sxx, sxy, squares, count, before, after = 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0, False, False
    for k in range(mean.size):
        if years.wanted[k] and np.isfinite(mean[k]):
            w, x = 1.0 / error[k] ** 2, years.since[k]
            s, sx, sy, sxx, sxy = s + w, sx + w * x, sy + w * mean[k], sxx + w * x * x, sxy + w * x * mean[k]
            squares += error[k] ** 2
            count, before, after = count + 1, before or x < 0.0, after or x >= 0.0
    if count == 0:
        return
    climate[0] = sy / s
    # The line is never extrapolated: with years on one side of the intercept only, their mean stays.
    if before and after:
        climate[2] = (s * sxy - sx * sy) / (s * sxx - sx * sx)
        climate[0] = (sy - climate[2] * sx) / s
    if count > 1:
        climate[1] = np.sqrt(squares) / (count - 1)


@njit(nogil=True, cache=True, error_model="numpy")
def _season(v: Any, e: Any, chosen: Any, dates: Dates, years: Any, climate: Any) -> Any:
    """Write the seasonal amplitude, its error and the day of the maximum. Return the number of pairs used."""
    wave, p, used = dates.wave, np.empty(years + 2), 0
    for j in range(chosen.size):
        used += chosen[j]
    if used == 0 or not _least_squares(v, e, chosen, dates, p):
        return used
    squares, seen_years = 0.0, 0
    for k in range(years):
        s, sr, srr, st = 0.0, 0.0, 0.0, 0.0
        for j in range(v.size):
            if chosen[j] and _overlap(dates, j, k) > 0.0:
                span = dates.y2[j] - dates.y1[j]
                r, w = v[j] * span - wave[j, 0] * p[years] - wave[j, 1] * p[years + 1], 1.0 / (e[j] * span)
                for m in range(years):
                    r -= _overlap(dates, j, m) * p[m]
                s, sr, srr, st = s + w, sr + w * r, srr + w * r * r, st + w * span
        if s > 0.0:
            # The year's weighted variance of displacement residuals, turned into velocity by its mean baseline.
            squares += max(srr / s - (sr / s) ** 2, 0.0) / (st / s) ** 2
            seen_years += 1
    climate[3] = np.hypot(p[years], p[years + 1])
    if seen_years > 1:
        climate[4] = np.sqrt(squares) / (seen_years - 1)
    # a sin x + b cos x = A sin(x + atan2(b, a)), which peaks where its argument is a quarter turn.
    climate[5] = JULIAN_YEAR * ((0.25 - np.arctan2(p[years + 1], p[years]) / (2 * np.pi)) % 1.0)
    return used


@njit(nogil=True, cache=True, error_model="numpy")
def _magnitudes(annual: Any, climate: Any) -> Any:
    """Derive the speeds from vx and vy, and project trend and season onto the flow direction at the intercept date."""
    for k in range(annual.shape[1]):
        x, y = annual[0, k], annual[1, k]
        annual[2, k] = np.hypot(x, y)
        annual[5, k] = np.hypot(annual[3, k] * x, annual[4, k] * y) / annual[2, k]
        annual[6, k] = np.ceil(annual[6, k])
        if annual[2, k] > FASTEST:
            annual[:6, k] = np.nan
    speed = np.hypot(climate[0, 0], climate[0, 1])
    if not speed < FASTEST:
        climate[:] = np.nan
        return
    ux, uy = climate[0, 0] / speed, climate[0, 1] / speed
    climate[0, 2] = speed
    climate[2, 2] = climate[2, 0] * ux + climate[2, 1] * uy
    for q in (1, 4):
        climate[q, 2] = climate[q, 0] * abs(ux) + climate[q, 1] * abs(uy)
    # The components peak on different days, so their cycles are projected onto the flow as phasors.
    turn_x, turn_y = 2 * np.pi * climate[5, 0] / JULIAN_YEAR, 2 * np.pi * climate[5, 1] / JULIAN_YEAR
    cosine = climate[3, 0] * ux * np.cos(turn_x) + climate[3, 1] * uy * np.cos(turn_y)
    sine = climate[3, 0] * ux * np.sin(turn_x) + climate[3, 1] * uy * np.sin(turn_y)
    climate[3, 2] = np.hypot(sine, cosine)
    climate[5, 2] = JULIAN_YEAR * ((np.arctan2(sine, cosine) / (2 * np.pi)) % 1.0)
    for c in range(3):
        if climate[3, c] > LARGEST:
            climate[3:, c] = np.nan
