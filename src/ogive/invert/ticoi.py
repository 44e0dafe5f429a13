"""The estimator of TICOI in banded form: cumulative displacement on the days of the images, one coefficient to choose.

Both components are inverted separately. On the sorted days of all images of a pixel the cumulative displacement P
solves

    min |W (A P - d)|^2 + coef^2 |mu P - a|^2,

one row of A for each pair (P at the second day minus P at the first), one row of mu for each step of the daily
velocity (or each curvature, regularisation "2"), a the steps of a prior velocity or zero. A row has two, three or four
non-zeros, so the normal matrix is banded and a solve is one factorisation. The weights W start from the short pairs
and are then Tukey's, from the residuals of the last solution. Where a pixel has fewer pairs than intervals the first
solution stays. Velocities of windows are differences of a cubic spline through P.

Times are whole days: a window edge at midnight means the images of that day. The displacement before the second day
of images of a pixel is not in the series, because the spline starts there.

The published program cuts baselines to whole days after the difference of the times, so that a second image earlier in
the day than the first loses a day of displacement; here a baseline is the difference of the days. It also averages its
prior over 3 x 3 pixels; here a pixel stands alone, since a value must not depend on the block that it is computed in,
and the prior is noisier. With outliers "1accelnotnull" then needs a filter (`delete_outliers`): on the synthetic cube
of 500 pairs the RMSE of the vector is 62 m/yr without and 11 with "mz_score". Regularisation "directionxy" is left
out: it fixes the velocity along the prior and nothing across it, so an interval without a pair has no solution.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._inputs.arguments import read_fields
from ..core._velocity.error_parts import drift_fraction
from ..core._velocity.speed import speed
from ..errors import ParameterError
from ._observations import Method, Observations, Options, Screening, Variable
from ._series import COMMON, pixel_variable, window_variable
from ._series_fit.model import ENOUGH, MIN_PAIRS
from ._ticoi_fit.pixel import DayNetwork, Settings, ticoi_pixels
from ._ticoi_fit.prior import calendar
from ._water import exclude_open_water
from .adaptive import ADAPTIVE, AdaptiveOptions, fit_series

Float = NDArray[np.float64]

REGULARISATIONS = {"1": (-1.0, 1.0), "1accelnotnull": (-1.0, 1.0), "2": (1.0, -2.0, 1.0)}
"""The finite-difference stencil of each regularisation, applied to the velocities of consecutive intervals."""
FILTERS = (None, "mz_score", "median_angle")

_XCOUNT = "sum of the weights of the pairs over each interval between images, interpolated as a displacement,"
VARIABLES: dict[str, Variable] = {
    **COMMON,
    "v_drift_error": ADAPTIVE.variables["v_drift_error"],
    "xcount_x": window_variable("1", f"{_XCOUNT} x"),
    "xcount_y": window_variable("1", f"{_XCOUNT} y"),
    "n_prior": pixel_variable("1", "number of pairs behind the prior; 0 = none, zero steps", np.uint32),
    "passes": pixel_variable("1", "number of solutions; the most allowed = not converged", np.uint8),
}
"""The output variables of the method."""
_PER_WINDOW = ("vx", "vy", "xcount_x", "xcount_y", "vx_error", "vy_error", "count")
_COUNTS = ("n_pairs", "n_screened", "n_rejected", "n_prior")


@dataclass(frozen=True)
class TicoiOptions(Options):
    """Parameters of TICOI, with its names and defaults.

    Parameters
    ----------
    coef : float
        Weight of the regularisation [day]. 100; the best value differs by a factor of ten between glaciers.
    regu : str
        "1": velocity changes little; "1accelnotnull": it changes as the prior does; "2": it changes evenly.
    delete_outliers : str, optional
        Drop pairs before the fit: "mz_score" by the modified z-score (3.5) of either component, which also drops a
        surge; "median_angle" by the direction, 45 degrees from the median vector where that is above 10 m/yr, else by
        the speed, 3 standard deviations from the mean.
    detect_temporal_decorrelation : bool
        Only pairs of at most 180 d in the first solution. Where there are none, all.
    apriori_weight : bool
        Weights 1 - (e - min e) / (max e - min e) from the errors e in the first solution; 1 where all are equal.
    apriori_weight_in_second_iteration : bool
        The same weights in all later solutions, on top of those from the residuals.
    threshold_it : float
        Stop when the displacements between images change by less than this on average, in both components [m].
    nb_max_iteration : int
        Maximum number of solutions.
    select_baseline : float
        Only shorter pairs make the prior [day].
    t_win, order : int
        Window [day] and degree of the Savitzky-Golay filter of the prior. Where the pairs span fewer days, or where no
        pair is short enough, the steps of the prior are zero, as with "1".
    error_propagation : bool
        Compute errors; with many windows this costs more than all the rest. False: NaN, except at pixels with fewer
        than 10 pairs, where they cost nothing.
    min_pairs, min_count
        As in `AdaptiveOptions`. Pixels with fewer than 10 pairs are solved as there, not by TICOI's equations; where
        `delete_outliers` reduces a pixel to so few pairs, there is no series.

    Examples
    --------
    >>> TicoiOptions(regu="1", delete_outliers="mz_score").coef
    100.0
    """

    coef: float = 100.0
    regu: str = "1accelnotnull"
    delete_outliers: str | None = None
    detect_temporal_decorrelation: bool = True
    apriori_weight: bool = False
    apriori_weight_in_second_iteration: bool = False
    threshold_it: float = 0.1
    nb_max_iteration: int = 10
    select_baseline: float = 180.0
    t_win: int = 90
    order: int = 3
    error_propagation: bool = True
    min_pairs: int = MIN_PAIRS
    min_count: float = 1.5

    def __post_init__(self) -> None:
        read_fields(self)
        for name, allowed in (("regu", tuple(REGULARISATIONS)), ("delete_outliers", FILTERS)):
            value = getattr(self, name)
            if value not in allowed:
                rule = f"must be one of {', '.join(map(repr, allowed))}"
                raise ParameterError(f"TicoiOptions.{name}", rule=rule, value=repr(value))
        self._must_be_positive("coef", "threshold_it", "nb_max_iteration", "select_baseline", "min_pairs")
        self._must(
            "t_win",
            0 <= self.order < self.t_win,
            "must exceed order, the degree of the polynomial, which must be at least 0",
        )


@exclude_open_water
def ticoi(
    observations: Observations, edges: Float, options: TicoiOptions, screening: Screening | None = None
) -> dict[str, NDArray[np.generic]]:
    """Estimate the window-mean velocities of many pixels.

    Parameters
    ----------
    observations, edges, options, screening
        As for `Estimator`.

    Returns
    -------
    dict
        `VARIABLES`. Velocities in meter/year; `count` is the sum over the pairs that overlap a window of their weights,
        mean of x and y; a pair is rejected where both are 0.

    Notes
    -----
    Charrier et al. (2025), TICOI, doi:10.5194/tc-19-4555-2025; the displacement network and its regularisation:
    Charrier et al. (2022), doi:10.1109/TGRS.2021.3128289. The error of a window with the row g on P is the root of
    g^T N A^T W^2 S W^2 A N g, where N is the inverse normal matrix and S holds the larger of the stated variance and
    the squared residual of each pair: it covers the noise of the pairs, not the signal that the regularisation smooths
    away.

    Examples
    --------
    >>> start = np.arange(0.0, 200.0, 10.0)
    >>> speed = np.full((20, 1), 100.0)
    >>> pairs = Observations(start, start + 30, speed, -speed, np.full((20, 1), 5.0), np.full((20, 1), 5.0))
    >>> series = ticoi(pairs, np.array([[30.0, 60.0]]), TicoiOptions())
    >>> series["vx"].round(3).tolist(), series["vy"].round(3).tolist()
    ([[100.0]], [[-100.0]])
    """
    # The adaptive fit finds the stuck pairs and the drift, and answers where pairs are too few for this method.
    limits = AdaptiveOptions(min_pairs=options.min_pairs, min_count=options.min_count)
    adaptive, screened = fit_series(observations, edges, limits, screening, only_sparse=True)
    network = _build_network(observations)
    n_windows = len(edges)
    n_pixels = observations.vx.shape[1]
    per_window = np.full((len(_PER_WINDOW), n_windows, n_pixels), np.nan)
    flag = np.zeros((n_windows, n_pixels), np.uint16)
    counts = np.zeros((len(_COUNTS), n_pixels), np.uint32)
    passes = np.zeros(n_pixels, np.uint8)
    longest = np.full(n_pixels, np.nan, np.float32)
    ticoi_pixels(
        observations.arrays,
        network,
        screened,
        calendar(observations, options.select_baseline, options.t_win, options.order),
        (np.ascontiguousarray(edges), *(np.searchsorted(network.days, e, side) for e, side in _search_sides(edges))),
        Settings(
            # Always floats: any other type triggers a compilation.
            np.array(REGULARISATIONS[options.regu]),
            float(options.coef**2),
            float(options.threshold_it),
            options.nb_max_iteration,
            options.min_pairs,
            float(options.min_count),
            FILTERS.index(options.delete_outliers),
            options.detect_temporal_decorrelation,
            options.apriori_weight,
            options.apriori_weight_in_second_iteration,
            options.regu == "1accelnotnull",
            options.error_propagation,
        ),
        (per_window, flag, counts, passes, longest),
    )
    out: dict[str, NDArray[Any]] = {
        **dict(zip(_PER_WINDOW, per_window, strict=True)),
        **dict(zip(_COUNTS, counts, strict=True)),
        "flag": flag,
        "passes": passes,
        "dt_max": longest,
    }
    # Shading is not removed here, and is taken to be as large along the flow as across it.
    out["v_drift_error"] = np.nan_to_num(np.hypot(adaptive["shading"], observations.drift))
    for name in ("vx_error", "vy_error"):
        out[name] = np.hypot(out[name], drift_fraction(np.diff(edges)) * out["v_drift_error"])
    out["v"], out["v_error"] = speed(*(out[name] for name in ("vx", "vy", "vx_error", "vy_error")))
    is_sparse = (flag & np.uint16(flags.TOO_FEW_PAIRS | flags.SCREENED) != 0).all(axis=0)
    is_sparse &= screened.entered < ENOUGH
    return out | {name: np.where(is_sparse, adaptive[name], out[name]) for name in (*COMMON, "v_drift_error")}


def _search_sides(edges: Float) -> tuple[tuple[Float, Any], ...]:
    """Return the edges with their `searchsorted` sides: a pair that only touches a window does not overlap it."""
    return (edges[:, 0], "right"), (edges[:, 1], "left")


def _build_network(observations: Observations) -> DayNetwork:
    order = np.lexsort((observations.t2, observations.t1, np.round(observations.t1 + observations.t2, 6)))
    day1 = np.floor(observations.t1)
    day2 = np.floor(observations.t2)
    days, positions = np.unique(np.concatenate([day1, day2]), return_inverse=True)
    has_new_dates = np.diff(observations.t1[order], prepend=np.nan) != 0
    has_new_dates |= np.diff(observations.t2[order], prepend=np.nan) != 0
    rank = np.empty(len(order), np.int64)
    rank[order] = np.cumsum(has_new_dates)
    return DayNetwork(order, positions.reshape(2, -1).astype(np.int64), days, day2 - day1, rank)


TICOI = Method(ticoi, TicoiOptions, VARIABLES, "30D")
"""TICOI's estimator, for comparison and for those who know its parameters."""
