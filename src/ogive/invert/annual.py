"""Annual means, trend and season: the ITS_LIVE composite with its variable names, and a robust estimator of the same.

ITS_LIVE fits one constant per calendar year and one sinusoid by least squares. With 15 % outliers its annual means are
8 - 10 % too slow, and its errors do not show that. The robust estimator reads the same variables from the adaptive fit.
`AnnualOptions(robust=False)` is the composite itself (`_annual_fit/itslive.py`).
"""

from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .. import flags
from .._advice import advise
from ..core._dates import parse_timestamp
from ..core._inputs.arguments import read_fields
from ..core._velocity.speed import speed
from ..core.grid import YEAR_DAYS
from ..errors import ParameterError
from ._annual_fit.itslive import Dates, itslive_pixels, waves
from ._calendar import JULIAN_YEAR, MONTH_DAYS
from ._guide import sum_in_order
from ._numerics.structs import Annual, Years
from ._observations import MISSING, REFERENCE_GROUP, Method, Observations, Options, Screening, Variable
from ._series import (
    COMMON,
    Float,
    Outputs,
    add_jump_errors,
    clear_chance_phases,
    collect_common,
    collect_seasons,
    describe_seasons,
    pixel_variable,
    sum_variances,
)
from ._series_fit.block import Fits, X, apply_jumps, fit_block
from ._series_fit.model import ENOUGH, MIN_PAIRS, Windows
from ._water import exclude_open_water
from .adaptive import AdaptiveOptions, screen_with_fit, settings_of
from .screening import ITS_LIVE, rules_of, screen_pixels

_COMPONENTS = {"vx": "vx", "vy": "vy", "v": "the velocity along flow"}
_CLIMATOLOGY = (
    ("{}0", "{} at the intercept date, from the line through the annual means", "meter/year"),
    ("{}0_error", "error of {} at the intercept date, 1 sigma", "meter/year"),
    ("d{}_dt", "trend of {}", "meter/year^2"),
    ("{}_amp", "amplitude of the annual harmonic of {}", "meter/year"),
    ("{}_amp_error", "error of the amplitude of {}, 1 sigma", "meter/year"),
    ("{}_phase", "day of the year at which the annual harmonic of {} is largest", "day"),
    ("d{}_dt_error", "error of the trend of {}, 1 sigma; only from the robust fit", "meter/year^2"),
    ("{}_phase_error", "error of the day of the peak of {}, 1 sigma; only from the robust fit", "day"),
)
VARIABLES: dict[str, Variable] = {
    **COMMON,
    **{
        pattern.format(name): pixel_variable(units, long_name.format(_COMPONENTS[name]))
        for pattern, long_name, units in _CLIMATOLOGY
        for name in _COMPONENTS
    },
    "count0": pixel_variable("1", "number of pairs used, middle in the climatology"),
    "outlier_percent": pixel_variable("percent", "pairs of the climatology that were not used"),
}
"""The output variables of the method."""


@dataclass(frozen=True)
class AnnualOptions(Options):
    """Options for annual means, trend and season.

    Parameters
    ----------
    robust : bool
        False: the formulas of ITS_LIVE, for comparison with its composites.
    climatology : (int, int), optional
        First and last year of trend and season; default all complete years of data, or all years if none is complete.
        ITS_LIVE: (2014, 2022).
    intercept : str
        Date of vx0, vy0 and v0, or "middle" of the climatology. Where the annual means do not reach it, these are
        weighted means. ITS_LIVE: "2018-01-01".
    error_offset : float, optional
        Added to the errors of all pairs [meter/year]. Default 0, and 5 if not `robust`, which is what ITS_LIVE adds to
        pairs that were shifted to stable ground (20 if to the slowest quarter of the scene, 100 if not at all).
    inland : bool
        ITS_LIVE only: more than 2 km within the ice Sentinel-2 itself is left out where it doubles the amplitude;
        elsewhere other satellites are left out where they are slower.
    partial : bool
        Also give years that reach beyond the first or the last image. The robust fit takes the missing months from the
        other years, and its errors allow for them. Years that lack more than 30 days get the flag INTERPOLATED.
    min_pairs : int
        Robust only: fewer pairs give nothing, fewer than 10 no trend and no season. ITS_LIVE: 30.
    min_months : int
        A partial year at either end needs this many months. In the robust fit, any year with fewer months covered by
        accepted pairs is a gap. 6: a polar night is bridged by the season of the other years, with a larger error;
        fewer months do not make an annual mean.
    min_count : float
        Robust only: a year with fewer good pairs is a gap. 1.5: one pair alone cannot be checked. Rounded down
        where a pixel has fewer than 10 pairs.

    Raises
    ------
    ParameterError
        A value is out of range.
    """

    robust: bool = True
    climatology: tuple[int, int] | None = None
    intercept: str = "2018-01-01"
    error_offset: float | None = None
    inland: bool = False
    partial: bool = True
    min_pairs: int = MIN_PAIRS
    min_months: int = 6
    min_count: float = 1.5

    def __post_init__(self) -> None:
        read_fields(self)
        self._must_be_positive("min_pairs")
        self._must("min_months", 1 <= self.min_months <= 12, "must be 1 to 12")
        self._must("error_offset", self.error_offset is None or self.error_offset >= 0, "must not be negative")
        years = self.climatology
        self._must("climatology", years is None or years[0] <= years[1], "needs a first and a last year")
        if self.robust:
            self._warn_if_set("inland", reason="on the robust fit")
        else:
            self._warn_if_set("min_pairs", "min_count", reason="on the formulas of ITS_LIVE")
        if self.intercept != "middle":
            intercept: object = self.intercept
            date = _intercept_day(intercept)
            self._must("intercept", date[5:] != "02-29", 'must be a date of every year, or "middle"')
            if not isinstance(intercept, str):
                object.__setattr__(self, "intercept", date)


def _intercept_day(intercept: object) -> str:
    return str(parse_timestamp(intercept, "AnnualOptions.intercept").astype("M8[D]"))


def decimal_year(days: Float) -> Float:
    """Convert days since 1970-01-01 to the calendar year plus its elapsed fraction.

    As in ITS_LIVE the length of a year is less by one second, so that its last second is the first of the next.

    Examples
    --------
    >>> decimal_year(np.array([0.0, 365.0, 547.5])).round(4).tolist()
    [1970.0, 1971.0, 1971.5]
    """
    year = np.floor(days).astype("M8[D]").astype("M8[Y]")
    start = _first_day(year)
    end = _first_day(year, later=1)
    return np.asarray(year.astype(np.int64) + 1970 + (days - start) / (end - start - 1 / 86400), np.float64)


def _first_day(year: NDArray[np.datetime64], later: int = 0) -> NDArray[np.int64]:
    """Return the first day of a year, or of the year `later` years on, in days since 1970-01-01."""
    return (year.astype("M8[Y]").astype(np.int64) + later).astype("M8[Y]").astype("M8[D]").astype(np.int64)


@exclude_open_water
def annual(
    observations: Observations, edges: Float, options: AnnualOptions, screening: Screening | None = None
) -> dict[str, NDArray[np.generic]]:
    """Estimate annual means, trend and season of many pixels.

    Parameters
    ----------
    observations, options, screening
        As for `Estimator`.
    edges : (windows, 2) float64
        First day of a calendar year and of the next [day since 1970-01-01].

    Returns
    -------
    dict
        `VARIABLES`, in meter/year of 365 d (ITS_LIVE's own formulas: of the calendar year). Errors of the robust
        estimator are calibrated sigmas from the full covariance of the annual means.

    Raises
    ------
    ParameterError
        A window is not a calendar year.

    Notes
    -----
    The composite of ITS_LIVE is described by Greene et al. 2020 (doi:10.5194/tc-14-4365-2020) and Gardner et al. 2024
    (doi:10.5067/JQ6337239C96). The robust estimator is the model of the method "adaptive".

    Examples
    --------
    >>> start = np.arange(17532.0, 18262.0, 20.0)
    >>> e = np.full((start.size, 1), 5.0)
    >>> v = np.full((start.size, 1), 100.0)
    >>> series = annual(Observations(start, start + 40, v, -v, e, e), np.array([[17532.0, 17897.0]]), AnnualOptions())
    >>> series["vx"].round(3).tolist(), series["vy"].round(3).tolist()
    ([[100.0]], [[-100.0]])
    """
    obs = (
        _add_error_offset(observations, options.error_offset)
        if options.robust and options.error_offset
        else observations
    )
    requested_years = _calendar_years(edges)
    y1 = decimal_year(obs.t1)
    y2 = decimal_year(obs.t2)
    first_year = int(np.floor(y1.min()))
    n_years = max(int(np.ceil(y2.max())) - first_year, 1)
    years = np.arange(first_year, first_year + n_years)
    starts = _first_day((np.arange(first_year, first_year + n_years + 1) - 1970).astype("M8[Y]"))
    is_complete = (starts[:-1] >= np.floor(obs.t1.min())) & (starts[1:] <= np.ceil(obs.t2.max()))
    climatology_years = (
        is_complete
        if options.climatology is None
        else (years >= options.climatology[0]) & (years <= options.climatology[1])
    )
    climatology_years = (
        climatology_years if climatology_years.any() or options.climatology is not None else np.ones(n_years, bool)
    )
    mid_year = 0.5 * (y1 + y2)
    climatology_pairs = (mid_year >= years[climatology_years].min(initial=9999)) & (
        mid_year < years[climatology_years].max(initial=0) + 1
    )
    since = _years_since_intercept(years, years[climatology_years], options.intercept, options.robust)
    table = Years(
        is_complete | options.partial, np.diff(starts).astype(np.float64), since, climatology_years, climatology_pairs
    )
    if options.robust:
        out = _fit_robust(obs, starts.astype(np.float64), table, options, screening)
    else:
        dates = Dates(y1, y2, waves(y1, y2), np.lexsort((obs.group, obs.t1, mid_year)), first_year)
        out = _fit_composite(obs, dates, table, options, screening)
    return _flag_partial_years(_select_years(out, requested_years - first_year), obs, edges)


def _flag_partial_years(
    outputs: dict[str, NDArray[Any]], observations: Observations, edges: Float
) -> dict[str, NDArray[Any]]:
    """Flag the means of years that reach more than a month beyond the images."""
    spanned = np.clip(edges, observations.t1.min(), observations.t2.max())
    is_partial = np.diff(edges) - np.diff(spanned) > MONTH_DAYS
    outputs["flag"][is_partial & np.isfinite(outputs["vx"])] |= np.uint16(flags.INTERPOLATED)
    return outputs


def _add_error_offset(observations: Observations, offset: float) -> Observations:
    """Add an offset to the errors of the pairs; a missing error stays missing."""
    ex, ey = (np.where(e > 0, e + offset, e) for e in (observations.ex, observations.ey))
    return replace(observations, ex=ex, ey=ey)


def _fit_robust(
    observations: Observations, starts: Float, years: Years, options: AnnualOptions, screening: Screening | None
) -> Outputs:
    """Return the variables of all years from the adaptive fit. `starts` are their first days, and the day after."""
    # The spans between all New Years give the covariances of the years. The years themselves come first.
    first, last = np.triu_indices(len(starts), 1)
    first, last = (ends[np.argsort(last - first, kind="stable")] for ends in (first, last))
    spans = np.stack([starts[first], starts[last]], 1)
    common = observations.common / YEAR_DAYS
    windows = Windows(spans, years.inside, float(options.min_count), min_seen=options.min_months / 12, common=common)
    settings = settings_of(
        AdaptiveOptions(min_pairs=options.min_pairs), screening, is_mapped=observations.shared is not None
    )
    screened = screen_pixels(observations.arrays, rules_of(screening, observations))
    fits = seasonal = fit_block(observations, screened, settings, windows)
    has_value = np.isfinite(fits.velocity[:, X, : len(years.inside)].T)
    if options.climatology is not None and not years.chosen.all():
        chosen = replace(observations, vx=np.where(years.chosen[:, None], observations.vx, np.nan))
        seasonal = fit_block(chosen, screen_pixels(chosen.arrays, rules_of(screening, chosen)), settings, windows)
    has_season = (seasonal.n_distinct >= ENOUGH) & (seasonal.record_days >= JULIAN_YEAR - MONTH_DAYS)
    is_used = has_value & years.wanted[:, None] & (fits.n_distinct >= ENOUGH)

    def describe(of_years: Fits, of_season: Fits) -> Outputs:
        seasons = describe_seasons(collect_seasons(of_season, has_season))
        line = _fit_line(of_years, (first, last), years, is_used)
        return collect_common(of_years, screened, options.min_pairs) | seasons | line

    moved = map(describe, apply_jumps(fits), apply_jumps(seasonal))
    out = clear_chance_phases(add_jump_errors(describe(fits, seasonal), moved, observations.jumps))
    used, asked = ((mask & years.chosen).sum(axis=1) for mask in (fits.is_good, screened.reasons & MISSING == 0))
    out["count0"] = np.where(fits.n_distinct >= ENOUGH, used, np.nan)
    out["outlier_percent"] = 100 * (1 - out["count0"] / np.where(asked > 0, asked, np.nan))
    return out


def _fit_line(fits: Fits, ends: tuple[Any, Any], years: Years, is_used: NDArray[np.bool_]) -> Outputs:
    """Fit a line through each pixel's annual means; return intercept and trend, with errors from their covariances.

    `is_used` (years, pixels) selects the means.
    """
    n_years = len(is_used)
    since = years.since[:, None]
    lengths = years.lengths[:, None]
    vx, vy = np.nan_to_num(fits.velocity.astype(np.float64)).transpose(1, 2, 0)
    x_variance, y_variance = np.nan_to_num(sum_variances(fits).astype(np.float64)).transpose(1, 2, 0)
    weight = np.divide(2.0, (x_variance + y_variance)[:n_years], out=np.zeros(is_used.shape), where=is_used)
    count = is_used.sum(axis=0)
    elapsed = np.append(0.0, years.lengths.cumsum())
    with np.errstate(invalid="ignore", divide="ignore"):
        mean = weight / sum_in_order(weight)
        centre = sum_in_order(mean * since)
        slope = np.where(count > 1, weight * (since - centre) / sum_in_order(weight * (since - centre) ** 2), np.nan)
    # The line is not extrapolated: an intercept outside the years gets their mean.
    is_between = (is_used & (since <= 0)).any(axis=0) & (is_used & (since >= 0)).any(axis=0) & (count > 1)
    out: Outputs = {}
    for name, means, variance in (("vx", vx[:n_years], x_variance), ("vy", vy[:n_years], y_variance)):
        residuals = means - sum_in_order(mean * means) - sum_in_order(slope * means) * (since - centre)
        # Years that lie off the line by more than their errors make the line less certain.
        excess = np.where(count > 2, np.maximum(sum_in_order(weight * residuals**2) / np.maximum(count - 2, 1), 1), 1)
        for pattern, factors in (("{}0", np.where(is_between, mean - slope * centre, mean)), ("d{}_dt", slope)):
            # Rewritten as factors on the positions at each New Year, the factors add up to 0. The variance of the sum
            # then follows from the variances of the displacements between New Years.
            at = np.diff(factors / lengths, axis=0, prepend=0.0, append=0.0)
            squares = variance * (elapsed[ends[1]] - elapsed[ends[0]])[:, None] ** 2
            total = np.maximum(-sum_in_order(at[ends[0]] * at[ends[1]] * squares), 0.0)
            out[pattern.format(name)] = sum_in_order(factors * means)
            out[pattern.format(name) + "_error"] = np.sqrt(total * excess)
    out["v0"], out["v0_error"] = speed(out["vx0"], out["vy0"], out["vx0_error"], out["vy0_error"])
    # Along the mean flow: v0 may be small, or beyond a surge.
    angle = np.arctan2(fits.summary["flow_y"], fits.summary["flow_x"])
    out["dv_dt"] = out["dvx_dt"] * np.cos(angle) + out["dvy_dt"] * np.sin(angle)
    out["dv_dt_error"] = np.hypot(out["dvx_dt_error"] * np.cos(angle), out["dvy_dt_error"] * np.sin(angle))
    return out


def _fit_composite(
    observations: Observations, dates: Dates, years: Years, options: AnnualOptions, screening: Screening | None
) -> Outputs:
    """Return the variables of all years by the formulas of ITS_LIVE."""
    n_years = len(years.since)
    n_pixels = observations.vx.shape[1]
    groups = observations.groups
    out = Annual(
        np.full((7, n_years, n_pixels), np.nan),
        np.zeros((n_years, n_pixels), np.uint16),
        np.full((len(_CLIMATOLOGY), 3, n_pixels), np.nan),
        np.zeros((3, n_pixels), np.uint32),
        np.full((2, n_pixels), np.nan),
        np.full(n_pixels, np.nan),
    )
    sentinel = groups.index(REFERENCE_GROUP) if REFERENCE_GROUP in groups and len(groups) > 1 else -1
    offset = 5.0 if options.error_offset is None else options.error_offset
    settings = offset, options.inland, sentinel, screen_with_fit(observations, screening)
    itslive_pixels(observations.arrays, dates, years, settings, out)
    names = ("vx", "vy", "v", "vx_error", "vy_error", "v_error")
    return {
        **{name: np.where(out.flag == 0, means, np.nan) for name, means in zip(names, out.fitted)},
        **{
            pattern.format(name): out.climate[q, c]
            for q, (pattern, _, _) in enumerate(_CLIMATOLOGY)
            for c, name in enumerate(_COMPONENTS)
        },
        **dict(zip(("count0", "outlier_percent"), out.shares)),
        **dict(zip(("n_pairs", "n_rejected", "n_screened"), out.counts)),
        "count": out.fitted[6],
        "flag": out.flag,
        "dt_max": out.longest,
    }


def _calendar_years(edges: Float) -> NDArray[np.int64]:
    """Return the calendar year of each window."""
    year = np.floor(edges[:, 0]).astype("M8[D]").astype("M8[Y]")
    if not (np.stack([_first_day(year), _first_day(year, later=1)], 1) == edges).all():
        fix = advise('use {every="YS"}, and a start and an end on 1 January')
        raise ParameterError("every", rule="time windows of method 'annual' must be whole calendar years", fix=fix)
    return year.astype(np.int64) + 1970


def _years_since_intercept(
    years: NDArray[np.int64], climatology_years: NDArray[np.int64], intercept: str, centred: bool
) -> Float:
    """Return the time of each annual mean since the intercept [year].

    An annual mean belongs to the middle of its year. ITS_LIVE puts it at the month and day of the intercept.
    """
    if intercept == "middle":
        twice_middle = int(climatology_years.min(initial=9999) + climatology_years.max(initial=0) + 1)
        intercept = f"{twice_middle // 2}-{'07-02' if twice_middle % 2 else '01-01'}"
    date = _intercept_day(intercept)
    origin = decimal_year(np.array([np.datetime64(date).astype(np.float64)]))
    if centred:
        return years + 0.5 - origin
    dates = np.array([f"{year:04d}{date[4:]}" for year in years], "M8[D]")
    return decimal_year(dates.astype(np.float64)) - origin


def _select_years(out: Outputs, position: NDArray[np.int64]) -> Outputs:
    """Select the requested years from the variables of all years with data."""
    flag = out["flag"]
    has_data = ((position >= 0) & (position < len(flag)))[:, None]
    # Where a pixel has no result at all, years beyond the data get the same flag.
    gap = np.where((flag & ~np.uint16(flags.GAP)).any(0), flag[0], flags.GAP).astype(np.uint16)
    beyond = {"flag": gap, "count": np.where(out["n_pairs"] > 0, 0.0, np.nan)}
    return {
        name: np.where(has_data, values[position.clip(0, len(flag) - 1)], beyond.get(name, np.nan))
        if values.ndim > 1
        else values
        for name, values in out.items()
    }


def default_screening(options: AnnualOptions) -> Screening:
    """Return the default screening: that of ITS_LIVE for its formulas, else `Screening()`.

    Examples
    --------
    >>> default_screening(AnnualOptions(robust=False)).dt_max
    'itslive'
    """
    return Screening() if options.robust else replace(ITS_LIVE, compare_groups=not options.inland)


ANNUAL = Method(annual, AnnualOptions, VARIABLES, "YS", default_screening, paced=attrgetter("robust"))
"""The method for calendar years."""
