"""Annual means, trend and season: the ITS_LIVE composite in its own names, and a robust estimator of the same things.

ITS_LIVE fits one constant per calendar year and one sinusoid by least squares. With 15 % outliers its annual means are
8 - 10 % too slow, and its errors know nothing of it. The robust estimator (`_annual_robust.py`) answers the same
questions with the adaptive fit: joint robust weights for both components, a velocity that may also change within a
year, and errors from the full covariance, that of errors shared by images included. `AnnualOptions(robust=False)` is
the composite itself (`_annual_itslive.py`).
"""

from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._dates import stamp
from ..core._inputs.arguments import read_fields
from ..errors import ParameterError
from ._annual_fit.itslive import Dates, itslive_pixels, waves
from ._annual_fit.robust import KNOTS, SPACING, answers_of, robust_pixels
from ._numerics.structs import Annual, Years
from ._observations import Method, Observations, Options, Screening, Variable
from ._robust_fit.pixel import MIN_PAIRS, by_time, locate, without_fit, workspace
from ._robust_fit.season import JULIAN_YEAR, OMEGA
from ._series import COMMON, of_pixel, speed
from ._sparse import Limits, answer_few
from ._water import leaves_out_water
from .adaptive import AdaptiveOptions, tuning_of
from .screening import ITS_LIVE, REFERENCE_GROUP, Screened, rules_of, screen_pixels

Float = NDArray[np.float64]

_OF = {"vx": "vx", "vy": "vy", "v": "the velocity along flow"}
_CLIMATE = (
    ("{}0", "{} at the intercept date, from the line through the annual means", "meter/year"),
    ("{}0_error", "error of {} at the intercept date, 1 sigma", "meter/year"),
    ("d{}_dt", "trend of {}", "meter/year^2"),
    ("{}_amp", "amplitude of the annual harmonic of {}", "meter/year"),
    ("{}_amp_error", "error of the amplitude of {}, 1 sigma", "meter/year"),
    ("{}_phase", "day of the year at which the annual harmonic of {} is largest", "day"),
)
VARIABLES: dict[str, Variable] = {
    **COMMON,
    **{
        pattern.format(name): of_pixel(units, long_name.format(_OF[name]))
        for pattern, long_name, units in _CLIMATE
        for name in _OF
    },
    "count0": of_pixel("1", "number of pairs used, middle in the climatology"),
    "outlier_percent": of_pixel("percent", "pairs of the climatology that were not used"),
}
"""What the method returns."""


@dataclass(frozen=True)
class AnnualOptions(Options):
    """How annual means, trend and season are made.

    Parameters
    ----------
    robust : bool
        False: the formulas of ITS_LIVE, for comparison with its composites.
    climatology : (int, int), optional
        First and last year of trend and season; default all whole years of data, or all years if none is
        whole. ITS_LIVE: (2014, 2022).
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
        Robust only: also give years that reach beyond the first or the last image; the rest comes from other years.
    min_pairs : int
        Robust only: fewer pairs give nothing, fewer than 10 no trend and no season. ITS_LIVE: 30.
    min_months : int
        Robust only: a year with fewer months under accepted pairs is a gap. 6: a polar night is bridged by the
        season of the other years, with a larger error; less is no annual mean.
    min_count : float
        Robust only: a year with a smaller sum of weights is a gap. 1.5: one pair alone cannot be checked. Rounded down
        where a pixel has fewer than 10 pairs.

    Raises
    ------
    ParameterError
        A value that makes no sense.
    """

    robust: bool = True
    climatology: tuple[int, int] | None = None
    intercept: str = "2018-01-01"
    error_offset: float | None = None
    inland: bool = False
    partial: bool = False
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
        if self.intercept != "middle":
            given: object = self.intercept
            date = _intercept_day(given)
            self._must("intercept", date[5:] != "02-29", 'must be a date of every year, or "middle"')
            if not isinstance(given, str):
                object.__setattr__(self, "intercept", date)


def _intercept_day(intercept: object) -> str:
    return str(stamp(intercept, "AnnualOptions.intercept").astype("M8[D]"))


def decimal_year(days: Float) -> Float:
    """Calendar year plus the fraction of it that has passed, from days since 1970-01-01.

    As in ITS_LIVE the length of a year is less by one second, so that its last second is the first of the next.

    Examples
    --------
    >>> decimal_year(np.array([0.0, 365.0, 547.5])).round(4).tolist()
    [1970.0, 1971.0, 1971.5]
    """
    year = np.floor(days).astype("M8[D]").astype("M8[Y]")
    start, end = _start(year), _start(year, later=1)
    return np.asarray(year.astype(np.int64) + 1970 + (days - start) / (end - start - 1 / 86400), np.float64)


def _start(year: NDArray[np.datetime64], later: int = 0) -> NDArray[np.int64]:
    """The first day of a year, or of one some years later, in days since 1970-01-01."""
    return (year.astype("M8[Y]").astype(np.int64) + later).astype("M8[Y]").astype("M8[D]").astype(np.int64)


@leaves_out_water
def annual(
    observations: Observations, edges: Float, options: AnnualOptions, screening: Screening | None = None
) -> dict[str, NDArray[np.generic]]:
    """Annual means, trend and season of many pixels.

    Parameters
    ----------
    observations, options, screening
        As for `Estimator`.
    edges : (W, 2) float64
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
    (doi:10.5067/JQ6337239C96). The robust estimator re-weights as Huber and Tukey and chooses the smoothness of the
    walk by its marginal likelihood (MacKay 1992, doi:10.1162/neco.1992.4.3.415).

    Examples
    --------
    >>> start = np.arange(17532.0, 18262.0, 20.0)
    >>> e = np.full((start.size, 1), 5.0)
    >>> v = np.full((start.size, 1), 100.0)
    >>> series = annual(Observations(start, start + 40, v, -v, e, e), np.array([[17532.0, 17897.0]]), AnnualOptions())
    >>> series["vx"].round(3).tolist(), series["vy"].round(3).tolist()
    ([[100.0]], [[-100.0]])
    """
    c = options
    o = _with_offset(observations, c.error_offset) if c.robust and c.error_offset else observations
    asked = _calendar_years(edges)
    y1, y2 = decimal_year(o.t1), decimal_year(o.t2)
    first = int(np.floor(y1.min()))
    count = max(int(np.ceil(y2.max())) - first, 1)
    years = np.arange(first, first + count)
    starts = _start((np.arange(first, first + count + 1) - 1970).astype("M8[Y]"))
    inside = (starts[:-1] >= np.floor(o.t1.min())) & (starts[1:] <= np.ceil(o.t2.max()))
    wanted = inside if c.climatology is None else (years >= c.climatology[0]) & (years <= c.climatology[1])
    wanted = wanted if wanted.any() or c.climatology is not None else np.ones(count, bool)
    middle = 0.5 * (y1 + y2)
    chosen = (middle >= years[wanted].min(initial=9999)) & (middle < years[wanted].max(initial=0) + 1)
    pixels = o.vx.shape[1]
    out = Annual(
        np.full((7, count, pixels), np.nan),
        np.zeros((count, pixels), np.uint16),
        np.full((6, 3, pixels), np.nan),
        np.zeros((3, pixels), np.uint32),
        np.full((2, pixels), np.nan),
        np.full(pixels, np.nan),
    )
    screened = screen_pixels(o.arrays, rules_of(screening, o))
    since = _since(years, years[wanted], c.intercept, c.robust)
    table = Years(inside | c.partial, np.diff(starts).astype(np.float64), since, wanted, chosen)
    if c.robust:
        span = (y1.min(), y2.max())
        if c.climatology is not None:
            span = max(span[0], c.climatology[0]), min(span[1], c.climatology[1] + 1)
        _robust(o, (first, *span), table, c, screened, out)
    else:
        sentinel = o.groups.index(REFERENCE_GROUP) if REFERENCE_GROUP in o.groups and len(o.groups) > 1 else -1
        dates = Dates(y1, y2, waves(y1, y2), np.lexsort((o.group, o.t1, middle)), first)
        offset = 5.0 if c.error_offset is None else c.error_offset
        itslive_pixels(o.arrays, dates, table, (offset, c.inland, sentinel, screened), out)
    named = _named(out, asked - first)
    limits = Limits(c.min_pairs, c.min_count, covered=c.min_months / 12, beyond=c.partial)
    return answer_few(named, o, edges, limits, screening) if c.robust else named


def _with_offset(o: Observations, offset: float) -> Observations:
    """The pairs with larger errors; what has none gets none."""
    ex, ey = (np.where(e > 0, e + offset, e) for e in (o.ex, o.ey))
    return replace(o, ex=ex, ey=ey)


def _robust(
    o: Observations,
    span: tuple[float, float, float],
    years: Years,
    options: AnnualOptions,
    screened: Screened,
    out: Annual,
) -> None:
    """Fill `out`; the span is the year of the first knot, and begin and end of the season."""
    times, network = by_time(o)
    first, begin, end = span
    t = (decimal_year(times) - first) * JULIAN_YEAR
    position = np.stack([np.sin(OMEGA * t), -np.cos(OMEGA * t)], 1) / OMEGA
    loop = AdaptiveOptions(knot_spacing=SPACING, min_pairs=options.min_pairs, min_count=options.min_count)
    intervals = KNOTS * len(years.lengths)
    out.flag[:] = without_fit(screened, options.min_pairs)
    robust_pixels(
        o.arrays,
        network,
        workspace(network, locate(t, 0.0, SPACING, intervals), intervals),
        (position, *answers_of(years.lengths, begin - first, end - first)),
        years,
        tuning_of(loop),
        (np.array(loop.kappas), screened, options.min_months),
        out,
    )
    # Of the annual means and of the intercept.
    fitted, climate = out.fitted, out.climate
    fitted[2], fitted[5] = speed(fitted[0], fitted[1], fitted[3], fitted[4])
    climate[0, 2], climate[1, 2] = speed(climate[0, 0], climate[0, 1], climate[1, 0], climate[1, 1])


def _calendar_years(edges: Float) -> NDArray[np.int64]:
    """Which calendar years the windows are."""
    year = np.floor(edges[:, 0]).astype("M8[D]").astype("M8[Y]")
    if not (np.stack([_start(year), _start(year, later=1)], 1) == edges).all():
        fix = 'use every="YS", and a start and an end on 1 January'
        raise ParameterError("every", rule="windows of method 'annual' must be whole calendar years", fix=fix)
    return year.astype(np.int64) + 1970


def _since(years: NDArray[np.int64], wanted: NDArray[np.int64], intercept: str, centred: bool) -> Float:
    """Time of each annual mean since the intercept [year].

    An annual mean belongs to the middle of its year. ITS_LIVE puts it at the month and day of the intercept.
    """
    if intercept == "middle":
        half = int(wanted.min(initial=9999) + wanted.max(initial=0) + 1)
        intercept = f"{half // 2}-{'07-02' if half % 2 else '01-01'}"
    date = _intercept_day(intercept)
    zero = decimal_year(np.array([np.datetime64(date).astype(np.float64)]))
    if centred:
        return years + 0.5 - zero
    dates = np.array([f"{year:04d}{date[4:]}" for year in years], "M8[D]")
    return decimal_year(dates.astype(np.float64)) - zero


def _named(out: Annual, position: NDArray[np.int64]) -> dict[str, NDArray[np.generic]]:
    """The variables of the windows asked for, from those of all years of data."""
    fitted, flag, climate, counts, shares, longest = out
    has_data = (position >= 0) & (position < flag.shape[0])
    # Where a pixel as a whole has no answer, a year beyond the data has none for the same reason.
    gap = np.where((flag & ~np.uint16(flags.GAP)).any(0), flag[0], flags.GAP).astype(np.uint16)
    position = np.where(has_data, position, 0)
    valid = (flag[position] == 0) & has_data[:, None]
    names = ("vx", "vy", "v", "vx_error", "vy_error", "v_error")
    answers = {name: np.where(valid, fitted[i][position], np.nan) for i, name in enumerate(names)}
    return {
        **answers,
        "count": np.where(has_data[:, None], fitted[6][position], np.where(counts[0] > 0, 0.0, np.nan)),
        "flag": np.where(has_data[:, None], flag[position], gap),
        **{
            pattern.format(name): climate[q, c]
            for q, (pattern, _, _) in enumerate(_CLIMATE)
            for c, name in enumerate(_OF)
        },
        "count0": shares[0],
        "outlier_percent": shares[1],
        "n_pairs": counts[0],
        "n_rejected": counts[1],
        "n_screened": counts[2],
        "dt_max": longest,
    }


def default_screening(options: AnnualOptions) -> Screening:
    """ITS_LIVE's rules belong to ITS_LIVE's formulas.

    Examples
    --------
    >>> default_screening(AnnualOptions(robust=False)).dt_max
    'itslive'
    """
    return Screening() if options.robust else replace(ITS_LIVE, compare_groups=not options.inland)


ANNUAL = Method(annual, AnnualOptions, VARIABLES, "YS", default_screening)
"""Calendar years."""
