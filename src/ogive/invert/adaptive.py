"""The adaptive estimator: cumulative displacement on regular knots, robust, with the smoothness chosen by the data.

An image pair measures a displacement between two dates, not a velocity at one. For the cumulative displacement P(t),
piecewise linear between knots, a pair is a row with at most four non-zeros, so the normal matrix is banded (half-
bandwidth = the longest pair in knots) and a pixel costs a few band factorisations:

1. start from the component-wise median velocity;
2. re-weight (two Huber passes, then Tukey) with *one* weight per pair for both components: one factorisation; errors
   of several data sources are rescaled to the scatter of each source;
3. once, choose the strength kappa of the random walk of the velocity by the marginal likelihood (evidence);
4. solve with the final weights; window means, displacements and the effective number of pairs come from that solution;
5. estimate from the residuals how much of the error is shared by all pairs of one image, and give the sigma of the
   solution under such errors;
6. fit random walk and sinusoid together for amplitude and phase of the season;
7. add the error that all pairs share, estimated from the motion of the series across the flow (`_drift`).

Not modelled: decorrelated long pairs and open water, which robust weights cannot outvote; `Screening` keeps them out.
"""

from dataclasses import dataclass, field
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..core._inputs.arguments import read_fields
from ..core._jit.cache import njit
from ..core._jit.references import borrow
from ..core._jit.simd import VECTOR
from ..core._velocity.speed import speed
from ..core.grid import YEAR_DAYS
from ._drift import DRIFT_VARIABLES, add_drift_error
from ._guide import combine_seasons
from ._numerics.banded import PIVOTS
from ._numerics.median import make_full
from ._numerics.structs import GAP, JIT, Cell, Network, Reads, Tuning
from ._observations import Arrays, Method, Observations, Options, Screening, Variable
from ._radar import split_errors
from ._robust_fit.gap_errors import add_unseen
from ._robust_fit.image_errors import variances
from ._robust_fit.pixel import (
    MIN_PAIRS,
    allocate_aligned,
    by_time,
    collect,
    fit_cell,
    locate,
    part_of,
    weights_until,
    without_fit,
    workspace,
)
from ._robust_fit.season import JULIAN_YEAR, OMEGA, harmonic, season
from ._series import COMMON, pixel_variable, window_variable
from ._sparse import Limits, solve_sparse_cells
from ._water import exclude_open_water
from .screening import Screened, rules_of, screen_pixels

Float = NDArray[np.float64]

_MAX_NODE_FRACTION = 0.75
"""Nodes per knot above which it is cheaper to solve for all knots: symmetry then saves two thirds of the solutions."""
_SINCE = "since the start of the first window, at the end of the window"

VARIABLES: dict[str, Variable] = {
    **COMMON,
    **DRIFT_VARIABLES,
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
    "vx_phase": pixel_variable("day", "day of the year at which the season of vx is largest"),
    "vy_phase": pixel_variable("day", "day of the year at which the season of vy is largest"),
}
"""The output variables of the method."""
_PER_WINDOW, _PER_PIXEL = (
    ("vx", "vy", "vx_error", "count", "dx", "dy", "d_error"),
    ("kappa", "residual", "shared", "dt_max"),
)
_COUNTS = ("n_pairs", "n_screened", "n_rejected")


@dataclass(frozen=True)
class AdaptiveOptions(Options):
    """Constants of the adaptive estimator; none needs tuning to a glacier.

    Parameters
    ----------
    knot_spacing : float
        Days between knots. 10: with 5, 10 and 15 the error is the same, the cost falls with the spacing.
    min_pairs : int
        Fewer valid pairs at a pixel give NaN. 2: a single pair may be an undetected chance match. 1 accepts it.
    huber : float
        Huber constant of the first passes [sigma]. 1.5: 96 % efficient on Gaussian errors in one component.
    tukey : float
        Tukey constant of the later passes [sigma]; residuals beyond get weight 0. 5: a little
        above the usual 4.685 (95 % efficient in one component), because the length of two components is longer.
    huber_passes : int
        2: the redescending weights need a start that outliers no longer pull.
    max_passes : int
        Maximum number of passes of the robust loop. 10: the loop has usually stopped before.
    tolerance : float
        Stop when the mean change of the weights is below this. 0.02: 0.005 gives no measurable gain against the truth.
    kappas : tuple of float
        Candidates of the relative velocity change per square root of 30 days. 0.03 is a
        glacier without seasons, 2 a surge; steps of 2, because averaging over neighbouring candidates brings no gain.
    start_kappa : float
        Kappa of the passes before one is chosen. 0.25: the middle of the candidates, a strong season.
    slowest : float
        Lower median speeds are raised to this in the prior [meter/year]. 20: keeps the prior of static ground proper.
    min_count : float
        A window whose sum of weights is below this is a gap. 1.5: a window that one pair alone covers cannot be
        checked; on the synthetic glacier such windows have an RMSE of 30 m/yr, those with more at most 12. Rounded down
        at pixels with fewer than 10 pairs, whose errors include the uncertainty of a single pair.
    surge : float
        No season where kappa is at least this. 0.5: the surge of the synthetic glacier; its seasons reach 0.25.
    season_years : float
        No season is given for data of fewer years. 1.5: below, a trend is mistaken for a season.
    """

    knot_spacing: float = 10.0
    min_pairs: int = MIN_PAIRS
    huber: float = 1.5
    tukey: float = 5.0
    huber_passes: int = 2
    max_passes: int = 10
    tolerance: float = 0.02
    kappas: tuple[float, ...] = field(default=tuple(0.25 * 2 ** (k / 2) for k in range(-10, 7)))
    start_kappa: float = 0.25
    slowest: float = 20.0
    min_count: float = 1.5
    surge: float = 0.5
    season_years: float = 1.5

    def __post_init__(self) -> None:
        read_fields(self)
        self._must_be_positive("knot_spacing", "min_pairs", "huber", "tukey", "tolerance", "start_kappa", "slowest")
        self._must("kappas", not min(self.kappas, default=0) <= 0, "needs positive candidates")
        enough = self.max_passes >= self.huber_passes + 2 and self.huber_passes >= 0
        self._must("max_passes", enough, "must be at least huber_passes + 2")


class _Task(NamedTuple):
    """The inputs for P pixels in W windows, and the output arrays to fill."""

    times: Float
    """Acquisition times of the images [day]."""
    windows: tuple[NDArray[Any], ...]
    """The windows in the form that `add_unseen` takes."""
    season_basis: tuple[Float, Float, Float]
    """The annual harmonic in the form that `season` takes."""
    kappas: Float
    guide_kappa: Float
    """(P,) kappa of a guide, or NaN."""
    surge: float
    """Kappa from which no season is fitted."""
    per_window: NDArray[np.float32]
    """(`_PER_WINDOW`, W, P)"""
    per_pixel: NDArray[np.float32]
    """(`_PER_PIXEL`, P)"""
    flag: NDArray[np.uint16]
    rejected: NDArray[np.uint32]
    waves: Float
    """(9, P) fitted seasons, in the form that `combine_seasons` takes."""


def tuning_of(options: AdaptiveOptions) -> Tuning:
    """Convert the options to the constants of the compiled robust loop."""
    # Always floats: any other type triggers a compilation of half a minute.
    return Tuning(
        float(options.knot_spacing),
        float(options.huber),
        float(options.tukey),
        float(options.tolerance),
        float(options.start_kappa),
        options.slowest / YEAR_DAYS,
        float(options.min_count),
        options.min_pairs,
        options.huber_passes,
        options.max_passes,
    )


@add_drift_error
@exclude_open_water
def adaptive(
    observations: Observations, edges: Float, options: AdaptiveOptions, screening: Screening | None = None
) -> dict[str, NDArray[np.generic]]:
    """Estimate the window-mean velocities of many pixels.

    Parameters
    ----------
    observations, edges, options, screening
        As for `Estimator`.

    Returns
    -------
    dict
        `VARIABLES`. Velocities in meter/year; `residual` is the robust residual scale in units of the given errors
        (1 = the errors are right); `count` is the sum of the robust weights of the pairs that overlap a window. The
        components share weights, so their errors differ only as the stated errors of a window's pairs do.

    Notes
    -----
    Regularised displacement inversion with a Gaussian random-walk prior of the velocity, iteratively re-weighted;
    the prior strength maximises the marginal likelihood (MacKay 1992, doi:10.1162/neco.1992.4.3.415). The sigma is
    that of the posterior with errors shared by images, exact for windows of any length, and with those shared by all
    pairs.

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
    first, last = np.floor(observations.t1.min()), np.ceil(observations.t2.max())
    intervals = max(int(np.ceil((observations.t2.max() - first) / options.knot_spacing)), 2)
    times, network = by_time(observations)
    n_windows, n_pixels = len(edges), observations.vx.shape[1]
    # The spans to read from P: the displacement within every window, then from the first start to every end.
    spans = np.concatenate([edges, np.stack([np.full(n_windows, edges[0, 0]), edges[:, 1]], 1)])
    defined = ((spans >= first) & (spans <= last)).all(axis=1)
    inside = np.clip(spans, first, first + intervals * options.knot_spacing)
    knots, fractions = locate(inside, first, options.knot_spacing, intervals)
    # Number of images up to the start of each window, and before its end.
    images_before = np.stack(
        [np.searchsorted(times, edges[:, 0], side="right"), np.searchsorted(times, edges[:, 1])], 1
    )
    per_window = np.full((len(_PER_WINDOW), n_windows, n_pixels), np.nan, np.float32)
    per_pixel, waves = np.full((len(_PER_PIXEL), n_pixels), np.nan, np.float32), np.full((9, n_pixels), np.nan)
    flag, counts = np.zeros((n_windows, n_pixels), np.uint16), np.zeros((3, n_pixels), np.uint32)
    seasonal = last - first >= options.season_years * JULIAN_YEAR
    season_basis = (
        np.stack([np.sin(OMEGA * times), -np.cos(OMEGA * times)], 1) / OMEGA,
        harmonic(first + options.knot_spacing * np.arange(intervals + 1)),
        np.eye(2),
    )
    screened = screen_pixels(observations.arrays, rules_of(screening, observations))
    counts[0], counts[1], per_pixel[3] = screened.valid, screened.valid - screened.entered, screened.longest
    flag[:] = without_fit(screened, options.min_pairs)
    task = _Task(
        times,
        (spans, knots, fractions, defined, images_before),
        season_basis,
        np.array(options.kappas, np.float64),
        np.array(observations.kappa, np.float64),
        float(options.surge) if seasonal else 0.0,
        per_window,
        per_pixel,
        flag,
        counts[2],
        waves,
    )
    space = workspace(network, locate(times, first, options.knot_spacing, intervals), intervals)
    _fit_pixels(
        observations.arrays,
        network,
        screened,
        space,
        tuning_of(options),
        _plan_reads(knots + fractions, intervals),
        task,
    )
    out: dict[str, NDArray[np.generic]] = {
        **dict(zip(_PER_WINDOW, per_window)),
        **dict(zip(_PER_PIXEL, per_pixel)),
        **dict(zip(_COUNTS, counts)),
        "flag": flag,
        "vy_error": per_window[2].copy(),
    }
    out["v"], out["v_error"] = speed(per_window[0], per_window[1], per_window[2], per_window[2])
    out |= _season_variables(combine_seasons(waves, observations.season))
    out = solve_sparse_cells(
        out,
        observations,
        edges,
        Limits(options.min_pairs, options.min_count, options.start_kappa, options.slowest),
        screening,
    )
    return split_errors(out, observations, edges, screening)


def _season_variables(waves: Float) -> dict[str, NDArray[np.generic]]:
    """Return amplitudes and phases from cosine and sine of x, y [m/day], their covariance, and the flow direction."""
    ax, bx, ay, by, variance_a, covariance, variance_b, east, north = waves
    out: dict[str, NDArray[np.generic]] = {}
    with np.errstate(invalid="ignore", divide="ignore"):
        length = np.hypot(east, north)
        components = {"v": (east * ax + north * ay, east * bx + north * by), "vx": (ax, bx), "vy": (ay, by)}
        components["v"] = (components["v"][0] / length, components["v"][1] / length)
        for name, (a, b) in components.items():
            amplitude = np.hypot(a, b)
            out[f"{name}_amp"] = (amplitude * YEAR_DAYS).astype(np.float32)
            out[f"{name}_phase"] = (np.arctan2(b, a) / OMEGA % JULIAN_YEAR).astype(np.float32)
            if name == "v":
                variance = (a * a * variance_a + 2 * a * b * covariance + b * b * variance_b) / (amplitude * amplitude)
                out["v_amp_error"] = (np.sqrt(variance) * YEAR_DAYS).astype(np.float32)
    return out


def _plan_reads(positions: Float, intervals: int) -> Reads:
    """Plan how to read the variances of displacements that start and end at `positions` (F, 2) [knot].

    Nodes are the knots around the starts and ends, or the starts and ends themselves if those are fewer; or all knots.

    Examples
    --------
    >>> reads = _plan_reads(np.array([[0.0, 3.5], [3.5, 6.0]]), 10)
    >>> (reads.knot + reads.fraction).tolist(), (reads.factors + 0.0).tolist()
    ([0.0, 3.5, 6.0], [[-1.0, 1.0, 0.0, 0.0], [-1.0, 0.0, 0.0, 1.0]])
    """
    knots, _ = locate(positions, 0.0, 1.0, intervals)
    times, around = np.unique(positions), np.unique([knots, knots + 1]).astype(float)
    nodes = times if 1 < len(times) < len(around) else around
    all_knots = len(nodes) > _MAX_NODE_FRACTION * intervals
    if all_knots:
        nodes = np.arange(intervals + 1.0)
    before = np.clip(np.searchsorted(nodes, positions, side="right") - 1, 0, len(nodes) - 2)
    after = (positions - nodes[before]) / (nodes[before + 1] - nodes[before])
    node_index, factors = np.hstack([before, before + 1]), np.hstack([1 - after, after]) * [-1.0, 1.0, -1.0, 1.0]
    if all_knots:  # the first is fixed
        nodes, factors, node_index = nodes[1:], factors * (node_index > 0), np.maximum(node_index - 1, 0)
    # Covariances are symmetric: each is taken from the batch of its later node.
    batch, column = np.divmod(np.maximum(node_index[:, :, None], node_index[:, None]), VECTOR)
    group, row = np.divmod(np.minimum(node_index[:, :, None], node_index[:, None]), PIVOTS)
    needed = np.zeros((-(-len(nodes) // VECTOR), -(-len(nodes) // PIVOTS)), np.bool_)
    needed[batch, group] = True
    tile = (needed.cumsum().reshape(needed.shape) - 1)[batch, group]
    begin, length = np.append(0, needed.sum(axis=1).cumsum()), VECTOR * (intervals + 1 + PIVOTS)
    return Reads(
        *locate(nodes, 0.0, 1.0, intervals),
        all_knots,
        begin,
        PIVOTS * needed.nonzero()[1],
        np.ascontiguousarray(factors),
        np.ascontiguousarray(((tile * PIVOTS + row) * VECTOR + column).reshape(len(positions), -1)),
        allocate_aligned(len(needed) * length).reshape(-1, length),
        allocate_aligned(begin[-1] * PIVOTS * VECTOR),
    )


@njit(**JIT)
def _fit_pixels(
    data: Arrays, network: Network, screened: Screened, space: Cell, tuning: Tuning, reads: Reads, task: _Task
) -> None:
    data, network, screened, space = borrow(data), borrow(network), borrow(screened), borrow(space)
    reads, task = borrow(reads), borrow(task)
    for pixel in range(task.guide_kappa.size):
        count, width, median_velocity = collect(data, pixel, network, tuning, screened, space)
        _fit_pixel(borrow(part_of(space, count, width)), median_velocity, pixel, network, tuning, reads, task)


@njit(**JIT, inline="always")
def _fit_pixel(
    cell: Cell, median_velocity: Any, pixel: Any, network: Network, tuning: Tuning, reads: Reads, task: _Task
) -> None:
    """Fit one pixel; read its windows and its season."""
    candidates = task.guide_kappa[pixel : pixel + 1] if task.guide_kappa[pixel] > 0.0 else task.kappas
    fitted = fit_cell(cell, median_velocity, network, tuning, candidates)
    if not np.isfinite(fitted.scale):
        return
    task.per_pixel[0, pixel], task.per_pixel[1, pixel] = fitted.kappa, fitted.scale
    task.per_pixel[2, pixel] = 2.0 * fitted.share / max(fitted.scale, 1.0) ** 2
    span_variance = make_full(reads.factors.shape[0], 0.0)
    variances(cell, fitted, reads, span_variance)
    add_unseen(task.windows, task.times, cell, fitted, span_variance)
    _read_windows(cell, median_velocity, span_variance, tuning.min_count, pixel, task)
    if fitted.kappa < task.surge:
        season(cell, fitted, task.kappas, task.season_basis, task.waves[:, pixel])
        task.waves[7, pixel], task.waves[8, pixel] = median_velocity


@njit(**JIT)
def _read_windows(
    cell: Cell, median_velocity: Any, span_variance: Any, min_count: Any, pixel: Any, task: _Task
) -> None:
    """Write the window means, displacements, their sigma and the effective number of pairs of one pixel."""
    spans, knots, fractions, defined, images_before = task.windows
    p, per_window, n_windows, robust, rejected = (
        cell.p,
        task.per_window,
        images_before.shape[0],
        make_full(cell.weight.size, 0.0),
        0,
    )
    for j in range(robust.size):
        robust[j] = cell.weight[j] / cell.precision[j]
        rejected += cell.weight[j] == 0.0
    task.rejected[pixel] = rejected
    begun, ended = weights_until(cell.image1, cell.image2, robust, cell.knot.size)
    for w in range(n_windows):
        # Pairs begun before the end, less those ended before the start.
        pairs = begun[images_before[w, 1]] - ended[images_before[w, 0]]
        per_window[3, w, pixel] = pairs if pairs > 1e-9 else 0.0
        if not defined[w] or pairs < min_count or span_variance[w] == np.inf:
            task.flag[w, pixel] = GAP
            continue
        task.flag[w, pixel] = 0
        for span in (w, n_windows + w):
            if not defined[span]:
                continue
            days = spans[span, 1] - spans[span, 0]
            to_year = YEAR_DAYS / days if span == w else 1.0
            for c in range(2):
                displacement = median_velocity[c] / YEAR_DAYS * days
                for end in range(2):
                    k, f = knots[span, end], fractions[span, end]
                    a, b = p[2 * k + c], p[2 * k + 2 + c]
                    displacement += (2 * end - 1) * (a + f * (b - a))
                per_window[c if span == w else 4 + c, w, pixel] = displacement * to_year
            per_window[2 if span == w else 6, w, pixel] = np.sqrt(span_variance[span]) * to_year


ADAPTIVE = Method(adaptive, AdaptiveOptions, VARIABLES, guided=True)
"""Adaptive smoothness; the default."""
