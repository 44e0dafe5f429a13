"""The adaptive estimator: the series of each cell from one model of its ice, its images and its pairs.

`_series_fit` describes the model. Here are its options, and the variables that it fills.
"""

from dataclasses import dataclass
from functools import partial

import numpy as np

from ..core._inputs.arguments import read_fields
from ..core._velocity.error_parts import DRIFT
from ..core.grid import YEAR_DAYS
from ._calendar import JULIAN_YEAR
from ._guide import Complex, combine_seasons
from ._observations import Method, Observations, Options, Screened, Screening, Variable
from ._series import (
    COMMON,
    CONTRADICTS_MAP,
    JUMP_VARIABLES,
    LEVEL_VARIABLES,
    TIMING_VARIABLES,
    Float,
    Outputs,
    add_jump_errors,
    clear_chance_phases,
    collect_common,
    collect_seasons,
    describe_seasons,
    pixel_variable,
    sum_variances,
    window_variable,
)
from ._series_fit.block import Fits, X, Y, apply_jumps, fit_block
from ._series_fit.model import ENOUGH, MIN_PAIRS, Settings, Windows
from ._series_fit.results import PERIODS
from ._water import exclude_open_water
from .screening import NOTHING, rules_of, screen_pixels

_SINCE = "since the start of the first window, at the end of the window"
_OVER_WINDOWS = "over that of one window, without drift, smoothing, level and timing"

VARIABLES: dict[str, Variable] = {
    **COMMON,
    **TIMING_VARIABLES,
    DRIFT.variable: pixel_variable(DRIFT.units, DRIFT.long_name),
    "dx": window_variable("meter", f"displacement along x {_SINCE}"),
    "dy": window_variable("meter", f"displacement along y {_SINCE}"),
    "d_error": window_variable("meter", "error of dx and of dy, 1 sigma"),
    "kappa": pixel_variable("1", "relative change of velocity per square root of 30 days"),
    "residual": pixel_variable("1", "robust scale of the residuals, in given errors"),
    "shared": pixel_variable("1", "share of the variance of a pair that comes with its two images"),
    "v_amp": pixel_variable("meter/year", "amplitude of the season along flow"),
    "vx_amp": pixel_variable("meter/year", "amplitude of the season of vx"),
    "vy_amp": pixel_variable("meter/year", "amplitude of the season of vy"),
    "v_amp_error": pixel_variable("meter/year", "error of v_amp, vx_amp and vy_amp, 1 sigma"),
    "v_phase": pixel_variable("day", "day of the year at which the season along flow is largest"),
    "v_phase_error": pixel_variable("day", "error of v_phase, 1 sigma"),
    "vx_phase": pixel_variable("day", "day of the year at which the season of vx is largest"),
    "vy_phase": pixel_variable("day", "day of the year at which the season of vy is largest"),
    "quarter_error_ratio": pixel_variable("1", f"error of the mean of three months {_OVER_WINDOWS}"),
    "year_error_ratio": pixel_variable("1", f"error of the mean of a year {_OVER_WINDOWS}"),
    "next_year_correlation": pixel_variable("1", "correlation of the errors of two years that follow each other"),
    "far_year_correlation": pixel_variable("1", "correlation of the errors of two years farther apart"),
}
"""The output variables of the method."""


@dataclass(frozen=True)
class AdaptiveOptions(Options):
    """Constants of the adaptive estimator; none needs tuning to a glacier.

    Parameters
    ----------
    knot_spacing : float
        Days between knots, which is also the length of the shortest events. 10.
    min_pairs : int
        Fewer valid pairs at a pixel give NaN. 2: a single pair may be an undetected chance match. 1 accepts it.
    max_passes : int
        Most iterations of classifying the pairs (good, stuck at zero, outlier) and estimating the variances. 7: the
        longest pairs enter in the fifth, and more passes change no score.
    tolerance : float
        Stop when a smaller share of the pairs changes its class, and no error changes by five times that share. 0.02.
    kappas : tuple of float
        The lower and the upper limit of the relative change of velocity in a usual month: 0.008 and 2. Jumps and
        surges may exceed it.
    start_kappa : float
        Scales the changes of velocity that are expected before the pairs show their own. 0.25: by 18 % between two
        knots, and by 10 % from month to month.
    slowest : float
        Slower ice is expected to change as ice of this speed does [meter/year]. 20: ice at rest may start to move.
    min_count : float
        A window with fewer good pairs is a gap. 1.5: one pair alone cannot be checked. Rounded down at pixels with
        fewer than 10 pairs, whose errors include the uncertainty of a single pair.
    surge : float
        No season where kappa is at least this. 0.5: the velocity changes by half its mean in a usual month.
    season_years : float
        No season is given for data of fewer years. 1.5: below, a trend is mistaken for a season.
    """

    knot_spacing: float = 10.0
    min_pairs: int = MIN_PAIRS
    max_passes: int = 7
    tolerance: float = 0.02
    kappas: tuple[float, ...] = (2.0**-7, 2.0)
    start_kappa: float = 0.25
    slowest: float = 20.0
    min_count: float = 1.5
    surge: float = 0.5
    season_years: float = 1.5

    def __post_init__(self) -> None:
        read_fields(self)
        self._must_be_positive("knot_spacing", "min_pairs", "tolerance", "start_kappa", "slowest")
        self._must("kappas", not min(self.kappas, default=0) <= 0, "needs positive candidates")
        self._must("max_passes", self.max_passes >= 3, "must be at least 3")
        if len(self.kappas) > 2:
            fix = "give only the lower and the upper limit"
            self._warn_if_set("kappas", reason="between its least and its largest value", fix=fix)


def settings_of(options: AdaptiveOptions, screening: Screening | None = None, *, is_mapped: bool = False) -> Settings:
    """Convert the options to the constants of the compiled fit. After a mean map, the fit calls no pair stuck."""
    screening = screening or NOTHING
    # Always floats: any other type triggers a compilation of half a minute.
    return Settings(
        spacing=float(options.knot_spacing),
        kappa=float(options.start_kappa),
        min_kappa=float(min(options.kappas)),
        max_kappa=float(max(options.kappas)),
        slowest=options.slowest / YEAR_DAYS,
        max_passes=options.max_passes,
        tolerance=float(options.tolerance),
        min_pairs=options.min_pairs,
        floor=float(screening.floor),
        slowdown=float(screening.slowdown) if screening.dt_max == "auto" and not is_mapped else 0.0,
        contrast=float(screening.contrast),
        long_days=float(screening.long),
    )


def screen_with_fit(observations: Observations, screening: Screening | None) -> Screened:
    """Screen the pairs, and run the adaptive fit to mark those stuck at zero, for methods that cannot find them."""
    screened = screen_pixels(observations.arrays, rules_of(screening, observations))
    if screening and screening.dt_max == "auto" and (observations.t2 - observations.t1 > screening.long + 0.5).any():
        no_windows = Windows(spans=np.zeros((0, 2)), is_defined=np.zeros(0, np.bool_), min_count=0.0)
        fit_block(observations, screened, settings_of(AdaptiveOptions(), screening), no_windows)
    return screened


@exclude_open_water
def adaptive(
    observations: Observations, edges: Float, options: AdaptiveOptions, screening: Screening | None = None
) -> Outputs:
    """Estimate the window-mean velocities of many pixels.

    Parameters
    ----------
    observations, edges, options, screening
        As for `Estimator`.

    Returns
    -------
    dict
        `VARIABLES`. Velocities in meter/year; `residual` is the size of the errors of pairs and images in units of the
        given errors (1 = they are right); `count` is the number of good pairs that overlap a window. The errors of a
        window do not depend on the other windows.

    Examples
    --------
    >>> start = np.arange(0.0, 200.0, 10.0)
    >>> speed = np.full((20, 1), 100.0)
    >>> pairs = Observations(start, start + 30, speed, -speed, np.full((20, 1), 5.0), np.full((20, 1), 5.0))
    >>> series = adaptive(pairs, np.array([[30.0, 60.0]]), AdaptiveOptions())
    >>> series["vx"].round(3).tolist(), series["vy"].round(3).tolist()
    ([[100.0]], [[-100.0]])
    >>> round(float(series["dx"][0, 0]), 2)
    8.22
    """
    out, _ = fit_series(observations, edges, options, screening)
    out = clear_chance_phases(out)
    variables = VARIABLES | JUMP_VARIABLES
    if observations.shared is not None:
        variables |= LEVEL_VARIABLES | {CONTRADICTS_MAP: Variable("", np.bool_, {})}
    return {name: out[name].astype(variable.dtype) for name, variable in variables.items() if name in out}


def fit_series(
    observations: Observations,
    edges: Float,
    options: AdaptiveOptions,
    screening: Screening | None,
    *,
    only_sparse: bool = False,
) -> tuple[Outputs, Screened]:
    """Run the adaptive fit without the test for open water.

    Returns `VARIABLES` and `shading`, and the screening result, in which the pairs stuck at zero are now marked.

    With `only_sparse`, only the cells with fewer than `ENOUGH` pairs get values in the windows.
    """
    # The spans to read: every window, then from the first start to every end.
    n_windows = len(edges)
    since = np.stack([np.full(len(edges), edges[0, 0]), edges[:, 1]], 1)
    spans = np.concatenate([edges, since]).astype(np.float64)
    is_defined = ((spans >= np.floor(observations.t1.min())) & (spans <= np.ceil(observations.t2.max()))).all(axis=1)
    windows = Windows(
        spans,
        is_defined[:n_windows],
        float(options.min_count),
        drift=observations.drift / YEAR_DAYS,
        common=observations.common / YEAR_DAYS,
        only_sparse=only_sparse,
    )
    screened = screen_pixels(observations.arrays, rules_of(screening, observations))
    settings = settings_of(options, screening, is_mapped=observations.shared is not None)
    fits = fit_block(observations, screened, settings, windows)
    elapsed = np.where(is_defined[n_windows:, None], np.diff(since) / YEAR_DAYS, np.nan)
    collect = partial(_collect_outputs, screened=screened, options=options, elapsed=elapsed, guide=observations.season)
    return add_jump_errors(collect(fits), map(collect, apply_jumps(fits)), observations.jumps), screened


def _collect_outputs(
    fits: Fits, screened: Screened, options: AdaptiveOptions, elapsed: Float, guide: Complex
) -> Outputs:
    """Convert a fit to the output variables of the adaptive method.

    `elapsed` (windows, 1) is the time from the start of the series to each window's end [year]. `guide` is the seasonal
    phase of each cell's neighbours.
    """
    n_windows = len(elapsed)
    out = collect_common(fits, screened, options.min_pairs)
    years = np.where(np.isfinite(out["vx"]), elapsed, np.nan)
    out["dx"] = fits.velocity[:, X, n_windows:].T * years
    out["dy"] = fits.velocity[:, Y, n_windows:].T * years
    variance = sum_variances(fits)[..., n_windows:].mean(1)
    out["d_error"] = np.sqrt(variance.T) * years

    for name in PERIODS:
        out[name] = (fits.periods[name][:, X] + fits.periods[name][:, Y]) / 2
    for name in ("kappa", "shared"):
        out[name] = np.where(fits.n_distinct >= ENOUGH, fits.summary[name], np.nan)
    out["residual"] = fits.summary["residual"]
    out["shading"] = fits.summary["shading"]
    out["v_drift_error"] = np.nan_to_num(fits.summary["v_drift_error"])
    has_season = (out["kappa"] < options.surge) & (fits.record_days >= options.season_years * JULIAN_YEAR)
    return out | describe_seasons(combine_seasons(collect_seasons(fits, has_season), guide))


def _is_paced(options: AdaptiveOptions) -> bool:
    return True


ADAPTIVE = Method(adaptive, AdaptiveOptions, VARIABLES, guided=True, paced=_is_paced)
"""The default method, which adapts the smoothness of the series to each cell."""
