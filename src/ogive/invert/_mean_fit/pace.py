"""A glacier's pace (its relative speed through time), fitted to its pooled cells, and the test of its significance."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray
from scipy import ndimage

from ...core.grid import YEAR_DAYS
from .._calendar import JULIAN_YEAR, MONTH_DAYS, OMEGA, QUARTER_DAYS
from .._observations import Observations, Screening
from .._pace.curve import SHADING_WAVE, OtherYear, Pace, follow_sun, list_edges
from .._priors import MAP_SHORT_YEARS
from .._series_fit.block import X, fit_block
from .._series_fit.model import ENOUGH, Windows
from .._series_fit.timing import LONG_GAP_DAYS, UNIFORM_SIGMA
from ..adaptive import AdaptiveOptions, settings_of
from ..screening import rules_of, screen_pixels
from .model import OUTSIDE_SCATTER
from .other_years import fit_other_years
from .passes import MIN_ANNUAL_MONTHS

Float = NDArray[np.float64]

_TRUST_SIGMAS = 3.0
"""A glacier's speed history is used once all pairs show a change by this many sigmas, and fully from one sigma more."""
_SHORT_TRUST_SIGMAS = 2.0
"""The short pairs alone must show the change by this many sigmas, because long pairs may be slow where they stick."""
_MIN_SHORT_SPEEDS = 3
"""Fewer short pairs, or steps of their series, may all be slow by chance."""
_MAX_SHADING_PX = 0.15
"""A yearly wave of the position in phase with the sun may be shading, and no motion, up to this amplitude."""
_MIN_PAIR_ERROR_PX = 0.02
"""The error of a pair's displacement that no averaging over cells removes [px]."""
_MIN_PAIR_FRACTION = 0.01
"""A second error that no averaging over cells removes, as a fraction of the motion."""
_LOST_FRACTION = 1 / 3
"""Smoothing is taken to have removed this fraction of the difference between a month and the months beside it."""
_MAX_LOST_SIGMAS = 3.0
"""The loss from smoothing is at most this many standard errors of the month, because precise pairs resolve a peak."""
_DECAYS = 0.25, 0.9
"""The bounds of `Pace.decay`, the exponent with which the error of a mean falls with the length of its window."""
_DECIMALS = 4
"""A pace is rounded, so that it does not depend on the threads of the linear algebra."""


class Pooled(NamedTuple):
    """The relative speed that the sampled cells of one glacier show together in each pair."""

    pace: NDArray[np.complex128]
    """(pairs,): the velocity as a multiple of the mean velocity; NaN where unknown. Its imaginary part is error."""
    error: Float
    """(pairs,): 1 sigma of that multiple."""
    speed: float
    """The mean speed of the cells, weighted by their influence on the result [meter/year]."""


def fit_pace(
    pooled: Pooled, fields: Mapping[str, Any], period: Float | None = None, *, short_only: bool
) -> Pace | None:
    """Fit a glacier's pace (its relative speed through time) to its pooled pairs; None if they are too few.

    `fields` are those of `Observations` for the pairs. With `short_only`, a pace that is trusted rests on short pairs
    alone: the long ones have not been judged by it yet. Images outside the `period` are borrowed.
    """
    other_years: tuple[OtherYear, ...] = ()
    if period is not None:
        other_years = fit_other_years(pooled.speed * pooled.pace.real, _compute_error(pooled, fields), fields, period)
    for year in other_years:
        added = year.change * year.measure_share(fields["t1"], fields["t2"]) / pooled.speed
        pooled = pooled._replace(pace=pooled.pace - added, error=np.hypot(pooled.error, OUTSIDE_SCATTER * added))
    start = float(fields["t1"].min())
    end = float(fields["t2"].max())
    edges = list_edges(start, end)
    is_short = fields["t2"] - fields["t1"] < MAP_SHORT_YEARS * YEAR_DAYS
    short_pairs = pooled._replace(pace=np.where(is_short, pooled.pace, np.nan))
    short = _fit_series(short_pairs, fields, edges)
    series = _fit_series(pooled, fields, edges)
    if series is None:
        return None
    trust = 0.0
    if short is not None:
        excess = min(_measure_contrast(series) - _TRUST_SIGMAS, _measure_contrast(short) - _SHORT_TRUST_SIGMAS)
        trust = round(float(np.clip(excess, 0, 1)), 2)
    if _has_unseen_surge(series, short, short_pairs):
        trust = 1.0
    elif short is not None and short_only and trust:
        series = short
    months = series.means[MONTH_DAYS]
    years = series.means[JULIAN_YEAR]
    level = series.level
    months_in_year = max(min(end - start, JULIAN_YEAR) / MONTH_DAYS, 2)
    decay = np.log(months.error.mean() / years.error.mean()) / np.log(months_in_year)
    wave_error = np.sqrt(np.trace(series.wave_covariance) / 2)
    wave = np.append(series.wave, wave_error) * YEAR_DAYS / level
    seen = (months.start + MONTH_DAYS / 2)[months.is_seen] % JULIAN_YEAR // (JULIAN_YEAR / 12)
    gap_errors = _list_gap_errors(series, edges)
    return Pace(
        start,
        end,
        values=_round(series.steps / level),
        errors=_round(np.hypot(months.error, _estimate_rounding(months)) / level),
        decay=_round(np.clip(decay, *_DECAYS)),
        shading=_round(series.shading * YEAR_DAYS / level),
        level_error=_round(np.linalg.norm([series.level_error, *gap_errors]) / level),
        trust=trust,
        wave=_round(wave),
        kappa=_round(series.kappa),
        covers_year=len(set(seen)) >= MIN_ANNUAL_MONTHS,
        has_gaps=bool(gap_errors),
        other_years=tuple(
            year._replace(change=_round(year.change / level), error=_round(year.error)) for year in other_years
        ),
    )


def _has_unseen_surge(series: "_Series", short: "_Series | None", short_pairs: Pooled) -> bool:
    """Test whether long pairs show a year that is far faster than any month of the short ones. Stuck pairs cannot.

    Short pairs that are too few for a series of their own count one by one.
    """
    if short is None:
        speeds = short_pairs.speed * (short_pairs.pace.real + _SHORT_TRUST_SIGMAS * short_pairs.error)
        speeds = speeds[np.isfinite(speeds)]
    else:
        months = short.means[MONTH_DAYS]
        speeds = (months.speed + _SHORT_TRUST_SIGMAS * months.error)[months.is_seen]
    years = series.means[JULIAN_YEAR]
    if not (speeds.size >= _MIN_SHORT_SPEEDS and years.is_seen.any()):
        return False
    fastest_year = (years.speed - _TRUST_SIGMAS * years.error)[years.is_seen].max()
    return bool(fastest_year > speeds.max())


def _round(values: ArrayLike) -> Any:
    return np.round(np.asarray(values, np.float64), _DECIMALS).tolist()


class _Means(NamedTuple):
    """The mean speeds in windows of one length [meter/year]."""

    start: Float
    end: Float
    speed: Float
    error: Float
    is_seen: NDArray[np.bool_]


class _Series(NamedTuple):
    """The along-flow speed series of a glacier's cells, pooled into one [meter/year]."""

    steps: Float
    """The mean speed in each step of the pace."""
    means: dict[float, _Means]
    """The mean speeds in windows, by the length of the windows [day]. A monthly window is centred on each step."""
    level: float
    """The mean speed of the whole period."""
    level_error: float
    shading: float
    """The amplitude of the position that may be shading [m]."""
    wave: Float
    """The cosine and the sine of the yearly wave [m/day]."""
    wave_covariance: Float
    kappa: float


def _fit_series(pooled: Pooled, fields: Mapping[str, Any], edges: Float) -> _Series | None:
    """Fit a time series to the pooled pairs as if they were one cell; None if they are too few or show no advance."""
    if np.isfinite(pooled.pace).sum() < ENOUGH:
        return None
    middles = (edges[1:] + edges[:-1]) / 2
    centres = {MONTH_DAYS: middles, QUARTER_DAYS: middles[::3], JULIAN_YEAR: middles[::9]}
    groups = [_lay_windows(times, days, edges[0], edges[-1]) for days, times in centres.items()]
    n_windows = sum(map(len, groups))
    spans = np.vstack([*groups, np.stack([edges[:-1], edges[1:]], 1), [edges[[0, -1]]]])
    # A window tells whether pairs cover it. As a further span it is read even where none does.
    all_spans = np.vstack([spans[:n_windows], spans])
    windows = Windows(all_spans, np.ones(n_windows, np.bool_), AdaptiveOptions.min_count)
    cell = _make_cell(pooled, fields)
    screened = screen_pixels(cell.arrays, rules_of(Screening(), cell))
    fits = fit_block(cell, screened, settings_of(AdaptiveOptions(), Screening()), windows)
    speed = fits.velocity[0, X, n_windows:].astype(np.float64)
    variance = fits.variance[0, X, n_windows:].astype(np.float64)
    if fits.n_distinct[0] < ENOUGH or not (speed[-1] > 0 and np.isfinite(variance).all()):
        return None
    error = np.sqrt(variance)
    ends = np.cumsum([len(group) for group in groups])
    means = {
        days: _Means(spans[at, 0], spans[at, 1], speed[at], error[at], fits.has_value[0, at])
        for days, at in zip(centres, map(slice, [0, *ends[:-1]], ends), strict=True)
    }
    season = fits.season[0, X]
    wave = np.array([season["cosine"], season["sine"]])
    covariance = [[season["cosine_variance"], season["covariance"]], [season["covariance"], season["sine_variance"]]]
    return _Series(
        steps=speed[n_windows:-1],
        means=means,
        level=speed[-1],
        level_error=error[-1],
        shading=min(abs(wave @ SHADING_WAVE) / OMEGA, _MAX_SHADING_PX * cell.pixel),
        wave=wave,
        wave_covariance=np.array(covariance),
        kappa=fits.summary["kappa"][0],
    )


def _list_gap_errors(series: _Series, edges: Float) -> list[float]:
    """Return the error of the mean speed from each long time that no good pair spans [meter/year].

    The speed may have changed at any time between the months before and after such a gap.
    """
    months = series.means[MONTH_DAYS]
    errors = []
    for (steps,) in ndimage.find_objects(ndimage.label(~months.is_seen)[0]):
        days = edges[steps.stop] - edges[steps.start]
        if days > LONG_GAP_DAYS:
            before, after = months.speed.take([steps.start - 1, steps.stop], mode="clip")
            errors.append(UNIFORM_SIGMA * abs(after - before) * days / (edges[-1] - edges[0]))
    return errors


def _estimate_rounding(months: _Means) -> Float:
    """Return the error of each month's speed from short peaks that the fit has smoothed into the adjacent months."""
    middles = (months.start + months.end) / 2
    before, after = (np.interp(middles + step, middles, months.speed) for step in (-MONTH_DAYS, MONTH_DAYS))
    prominence = np.abs(months.speed - (before + after) / 2)
    return np.asarray(np.minimum(_LOST_FRACTION * prominence, _MAX_LOST_SIGMAS * months.error))


def _lay_windows(centres: Float, days: float, start: float, end: float) -> Float:
    """Return windows (centres, 2) of length `days`, shifted or cut to lie between `start` and `end`."""
    starts = np.maximum(np.minimum(centres - days / 2, end - days), start)
    return np.stack([starts, np.minimum(starts + days, end)], 1)


def _compute_error(pooled: Pooled, fields: Mapping[str, Any]) -> Float:
    """Return the error of the pooled velocities, with what no averaging over cells removes [meter/year]."""
    years = (fields["t2"] - fields["t1"]) / YEAR_DAYS
    speed = np.abs(pooled.speed * pooled.pace)
    floor = np.hypot(_MIN_PAIR_ERROR_PX * fields["pixel"] / years, _MIN_PAIR_FRACTION * speed)
    return np.asarray(np.hypot(pooled.speed * pooled.error, floor))


def _make_cell(pooled: Pooled, fields: Mapping[str, Any]) -> Observations:
    """Return the pooled pairs as a cell that flows along x. An error that all its pairs share cancels in a pace."""
    velocity = pooled.speed * pooled.pace[:, None]
    error = _compute_error(pooled, fields)[:, None]
    arrays: dict[str, Any] = {"vx": velocity.real, "vy": velocity.imag, "ex": error, "ey": error}
    return Observations(**{**fields, "common": 0.0}, **arrays)


def _measure_contrast(series: _Series) -> float:
    """Return the largest z-score of a change of speed: the yearly wave, or a month, quarter or year off the mean."""
    months = series.means[MONTH_DAYS]
    if not months.is_seen.any():
        return 0.0
    shading = series.shading * OMEGA * SHADING_WAVE
    covariance = series.wave_covariance + np.outer(shading, shading)
    contrast = float(np.sqrt(series.wave @ np.linalg.solve(covariance, series.wave)))
    usual = np.average(months.speed[months.is_seen], weights=months.error[months.is_seen] ** -2)
    for means in series.means.values():
        shading = series.shading * follow_sun(means.start, means.end) * YEAR_DAYS
        sigmas = np.abs(means.speed - usual) / np.hypot(means.error, shading)
        contrast = max(contrast, sigmas.max(where=means.is_seen, initial=0.0))
    return contrast
