"""The compiled fit of a block. A pixel depends on its own heights and those within `HALO_PX`, never on the block."""

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from .edges import choose_slopes, find_rim_slope, measure_slopes
from .line import fit_line, fits_all, residual
from .model import (
    COUNT,
    ERROR,
    FLAG,
    FORMAL_ERROR,
    HALO_PX,
    HEIGHT,
    HEIGHT_ERROR,
    JIT,
    LOWEST,
    NO_DATA,
    OUTLIERS_REMOVED,
    PLANES,
    POOR_FIT,
    RATE,
    REJECTED,
    SHARED_ERROR,
    SHORT_SPAN,
    SLOPE_SQUARED,
    SPAN,
    STABLE,
    TOO_FEW_DATES,
    UNRESOLVED_OUTLIERS,
    WARNINGS,
    Dates,
    Line,
    Pixel,
    Settings,
)
from .outliers import HeightBlock, check_ends, is_glacier_flank, may_be_real, remove_outliers


@njit(**JIT)
def fit_block(
    heights: NDArray[np.float32], surface: NDArray[np.uint8], dates: Dates, settings: Settings
) -> NDArray[np.float32]:
    """Fit every pixel of a window (time, y, x) with a halo of `HALO_PX`; return (PLANES, y, x) without the halo."""
    dems, rows, columns = heights.shape[0], heights.shape[1] - 2 * HALO_PX, heights.shape[2] - 2 * HALO_PX
    out = np.full((PLANES, rows, columns), np.nan, np.float32)
    window, pixel, agreeing = HeightBlock(heights, surface), _allocate(dems), _allocate(dems)
    slopes, weights = np.empty((dems, columns), np.float32), 1 / dates.variance
    typical_variance = dates.variance.mean()
    for y in range(rows):
        measure_slopes(heights, y + HALO_PX, settings, slopes)
        choose_slopes(slopes, out[SLOPE_SQUARED, y])
        for x in range(columns):
            # 1. Collect the heights, without those on the rim of a cloud.
            at, slope_squared = (y + HALO_PX, x + HALO_PX), np.float64(out[SLOPE_SQUARED, y, x])
            scale = 1 / (settings.flat_factor + settings.slope_factor * slope_squared)
            rim_slope = find_rim_slope(slope_squared, np.sqrt(typical_variance / scale), surface, at, settings)
            count, seen, lowest = 0, 0, np.inf
            for dem in range(dems):
                height = heights[dem, at[0], at[1]]
                if not np.isfinite(height):
                    continue
                seen, lowest = seen + 1, min(lowest, height)
                if not slopes[dem, x] > rim_slope or is_glacier_flank(dem, slopes[:, x], window, at):
                    pixel.dem[count], pixel.years[count] = dem, dates.years[dem]
                    pixel.height[count], pixel.weight[count] = height, weights[dem] * scale
                    count += 1
            if count == 0:
                out[COUNT, y, x], out[FLAG, y, x] = 0, UNRESOLVED_OUTLIERS if seen else NO_DATA
                continue
            # 2. Fit them, and once more without clouds if any departs from the line.
            flag = _check_dates(pixel, count, settings)
            line, other_rate = fit_line(pixel, count), np.nan
            is_good = flag != 0 or fits_all(pixel, count, line)
            if settings.robust and not is_good:
                left, flag, other_rate = remove_outliers(pixel, count, agreeing, window, at, settings)
                if left < count:
                    count, line = left, fit_line(pixel, left)
                    flag |= _check_dates(pixel, count, settings)
                    is_good = fits_all(pixel, count, line)
            if settings.robust and not flag & ~WARNINGS:
                flag |= check_ends(pixel, count, line, window, at, settings)
            # 3. Write the result.
            if count < seen:
                flag |= OUTLIERS_REMOVED | (UNRESOLVED_OUTLIERS if flag & (TOO_FEW_DATES | SHORT_SPAN) else 0)
            if not flag & ~WARNINGS:
                flag |= 0 if is_good else POOR_FIT
                errors = _propagate(pixel, count, line, dates, slope_squared, surface[at] != STABLE, is_good)
                out[ERROR, y, x], out[SHARED_ERROR, y, x], out[HEIGHT_ERROR, y, x] = errors
                if not np.isnan(other_rate):  # a removed height may be real
                    for plane in (ERROR, SHARED_ERROR):
                        out[plane, y, x] = np.hypot(out[plane, y, x], other_rate - line.rate)
                out[RATE, y, x], out[HEIGHT, y, x] = line.rate, line.mean_height - line.rate * line.mean_year
                out[FORMAL_ERROR, y, x] = np.sqrt(scale / line.spread)
            elif not flag & (TOO_FEW_DATES | SHORT_SPAN) and may_be_real(pixel, count, window, at, settings):
                out[REJECTED, y, x] = line.rate if np.isnan(other_rate) else other_rate
            out[LOWEST, y, x], out[SPAN, y, x] = lowest, pixel.years[count - 1] - pixel.years[0]
            out[COUNT, y, x], out[FLAG, y, x] = count, flag
    return out


@njit(**JIT)
def _allocate(dems: int) -> Pixel:
    return Pixel(np.empty(dems, np.int64), np.empty(dems), np.empty(dems), np.empty(dems), np.empty(dems, np.int64))


@njit(inline="always", **JIT)
def _check_dates(pixel: Pixel, count: int, settings: Settings) -> int:
    if count < settings.min_count:
        return TOO_FEW_DATES
    span = pixel.years[count - 1] - pixel.years[0]
    return SHORT_SPAN if span < settings.min_span or span == 0 else 0


@njit(**JIT)
def _propagate(
    pixel: Pixel, count: int, line: Line, dates: Dates, slope_squared: float, has_seasons: bool, is_good: bool
) -> tuple[float, float, float]:
    """Return the error of the rate, its part that neighbours share, and the error of the height at time 0."""
    misfit = shared = height_shared = season_cos = season_sin = 0.0
    per_spread, per_weight = 1 / line.spread, 1 / line.weight
    for k in range(count):
        dem = np.uint64(pixel.dem[k])
        misfit += pixel.weight[k] * residual(pixel, k, line) ** 2
        # The rate and the height are sums of the heights with these coefficients.
        in_rate = pixel.weight[k] * (pixel.years[k] - line.mean_year) * per_spread
        in_height = pixel.weight[k] * per_weight - in_rate * line.mean_year
        registration = dates.vertical_variance[dem] + slope_squared * dates.horizontal_variance[dem]
        # A wrong date acts like an offset of the DEM, by the change in the meantime.
        registration += line.rate**2 * dates.time_variance[dem] + has_seasons * dates.season_variance[dem]
        shared += in_rate * in_rate * registration
        height_shared += in_height * in_height * registration
        season_cos += in_rate * dates.season_cos[dem]
        season_sin += in_rate * dates.season_sin[dem]
    if has_seasons:
        shared += 0.5 * (season_cos**2 + season_sin**2)  # the mean over all phases
    inflation = max(1.0, misfit / (count - 2)) if count > 2 else 1.0
    variance = inflation * per_spread + shared
    height_variance = inflation * (per_weight + line.mean_year**2 * per_spread) + height_shared
    # What the line misses is no noise: it does not average out over a glacier.
    return np.sqrt(variance), np.sqrt(shared if is_good else variance - per_spread), np.sqrt(height_variance)
