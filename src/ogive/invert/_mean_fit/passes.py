"""The two passes that make the mean map: one over the short pairs, and one over all."""

from typing import Any, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...clean._correlation import Correlation
from ...core._runtime.tasks import compute_calls, cut_evenly
from ...core._velocity.map_variables import GAIN_ERROR, Remark, fill_gaps
from ...core._velocity.path import PATH_CELLS, measure_gradient, measure_path_error, move_to_start
from ...core._velocity.rock_check import widen_errors
from ...core._velocity.speed import speed
from ...core.grid import YEAR_DAYS
from .._pace.curve import Pace
from . import cells
from .blur import estimate_blur, measure_blur_reach
from .cells import FittedCells
from .conflicts import allow_for_conflict, measure_conflict
from .gains import add_unseen_errors, has_paced_seasons, has_paced_years, pool_gains
from .model import (
    ACROSS_FRACTION,
    Complex,
    Fits,
    Float,
    Indices,
    Mask,
    Priors,
    Vectors,
    has_flow,
    make_priors,
    read_flow,
    read_months,
    sum_variances,
)
from .neighbours import RADIUS_CELLS, SPEED_FRACTION, STRAIN_PER_YEAR, Estimates, Pooled, Ties, pool_neighbours
from .pairs import Pairs, count_months
from .relief import Hidden, estimate_blend, weigh_hidden_flow

Variables = dict[str, NDArray[Any]]
"""The variables (y, x) of a mean map, by their names in its dataset."""

REACH_CELLS = 2 * RADIUS_CELLS + PATH_CELLS
"""A value depends on the pairs within this distance: two passes pool a window each, and the path needs a gradient."""
MIN_ANNUAL_MONTHS = 10
"""Good pairs that cover fewer months of the year give the mean of a season."""
RIM = 16
"""The bit of `quality` by which the mosaic of a region marks cells outside the outlines."""
_OFF_ICE_FACTOR = 0.01
"""The factor on the prior of stuck matches outside the outlines, where a pair without motion is nearly always right."""
_POOLED_ERRORS = [
    "local_error_x",
    "local_error_y",
    "common_error_x",
    "common_error_y",
    "smoothing_error_x",
    "smoothing_error_y",
    "contradiction_error",
    "path_years",
]
"""The fields of a fit that are averaged among neighbours with the flow."""
_MIN_LOCAL_ERROR = 1e-6
"""No cell's own estimate is more precise than this, so that its weight is finite [meter/year]."""
_AMBIGUOUS_PROBABILITY = 0.5
"""A cell is marked `MAYBE_STUCK` if the probability that its ice moves while its long pairs read zero exceeds this."""
_TASK_VECTORS = 2**15
"""The vectors of a sample that one task fits, in about a tenth of a second."""
_PULL_VARIANCES = 4.0
"""The squared distance, in variances, beyond which a smoothed velocity contradicts the cell's own short pairs. Noise
alone exceeds it in one cell of seven."""


class PeriodErrors(NamedTuple):
    """The further errors of a glacier's mean in a period, if its pairs reach beyond that period."""

    offsets: float = 0.0
    """From offsets that follow the pace, and may have been motion [meter/year]."""
    leak: float = 0.0
    """From a change to another year's speed that may have come within the period, as a fraction of the speed."""
    missed: float = 0.0
    """From a change that offsets have hidden, as a fraction of the speed."""
    shading: float = 0.0
    """From shading or melt in the period, which the steps to other years have taken for flow [meter/year]."""


class Ground(NamedTuple):
    """The spatial setting of a mean map: its ice mask, its resolution, and the speed histories of its glaciers."""

    is_ice: Mask
    """(y, x): True inside the outlines; all True without outlines."""
    cell: float
    """The side of a cell [m]."""
    pixel: float
    """The side of a pixel of the images [m]."""
    correlation: Correlation
    """The spatial correlation of the errors of the vectors."""
    sharing: float = 1.0
    """A factor on the strength of the smoothing between neighbouring cells; less keeps the map sharper."""
    outline: Indices | int = 0
    """(y, x): each cell's glacier number k, which selects `paces[k - 1]` and row k of `Pairs.gained`; 0 for none."""
    paces: tuple[Pace, ...] = ()
    """The relative speed through time of each glacier for which it was estimated."""
    period_errors: tuple[PeriodErrors, ...] = ()
    """One for each pace; empty if the map is the mean of all the time that its pairs span."""
    has_paths: bool = False
    """True if each vector stands at the start of its path, and still lacks the correction for that."""
    window: float = 0.0
    """The width over which the kernel averages the flow [cells]; 0 if that is unknown, or adapts to the flow."""
    blend_px: float = 0.0
    """1 sigma of the displacement that long pairs miss, because their match blends the motion with the relief."""

    @property
    def reach(self) -> int:
        """The distance within which the pairs affect a value or its error [cells]."""
        return REACH_CELLS + measure_blur_reach(self.window)


class FitMap(Protocol):
    """A function that reads the pairs of a map, and fits each cell alone."""

    def __call__(self, priors: Priors, *, short_only: bool) -> Fits:
        """Return the fits (y, x) for these priors (y, x), from the short pairs or from all."""


class _Variances(NamedTuple):
    """The parts of the variance of a map, each (2, y, x) for vx and vy [(meter/year)^2]."""

    local: Float
    """The part that differs from place to place."""
    common: Float
    """The part that all cells share."""
    smoothing: Float
    """The part from chips and neighbours that average a curved flow."""

    @property
    def total(self) -> Float:
        """The sum of the parts."""
        return self.local + self.common + self.smoothing


def fit_alone(vectors: Vectors, pairs: Pairs, pace_rows: Indices, pixel: float) -> FittedCells:
    """Fit each cell without its neighbours: to short pairs, then to all. `pace_rows` are its rows in `Pairs.gained`."""
    calls = []
    for part in cut_evenly(len(pace_rows), _TASK_VECTORS // len(pairs.years)):
        of_part = Vectors(vectors.flow[part], np.ascontiguousarray(vectors.variances[:, part]))
        calls.append((of_part, pairs, pace_rows[part], pixel))
    parts = compute_calls(_fit_twice, calls)
    return FittedCells(
        fits=np.concatenate([part.fits for part in parts]),
        p_good=np.concatenate([part.p_good for part in parts]),
        p_stuck=np.concatenate([part.p_stuck for part in parts]),
    )


def _fit_twice(vectors: Vectors, pairs: Pairs, pace_rows: Indices, pixel: float) -> FittedCells:
    """Fit each cell to its short pairs, and then to all pairs with that first fit as the prior."""
    priors = make_priors(pace_rows)
    short_vectors = vectors._replace(flow=np.where(pairs.may_be_short, vectors.flow, np.nan))
    short_fits = cells.fit_cells(short_vectors, pairs, priors, pixel).fits
    priors["vx"] = short_fits["vx"]
    priors["vy"] = short_fits["vy"]
    priors["variance"] = sum_variances(short_fits) / 2
    priors["short_years"] = short_fits["short_years"]
    return cells.fit_cells(vectors, pairs, priors, pixel)


def estimate_map(fit_map: FitMap, ground: Ground) -> Variables:
    """Return the variables of a mean map. `fit_map` is called twice."""
    outline = np.broadcast_to(ground.outline, ground.is_ice.shape)
    priors = make_priors(outline)
    priors["stuck_factor"] = np.where(ground.is_ice, 1.0, _OFF_ICE_FACTOR)

    # 1. Short pairs give the priors, in every cell that they reach through its neighbours.
    short_fits = fit_map(priors, short_only=True)
    if any(pace.has_change for pace in ground.paces):
        gain_priors = pool_gains(short_fits, outline)
        priors["gain"] = gain_priors.mean
        priors["gain_variance"] = gain_priors.variance
    short_estimates = _read_estimates(short_fits)
    short_map = _pool(short_estimates, short_fits, np.ones_like(ground.is_ice), ground)
    short_variance = _compute_variances(short_map, ground).total.mean(0)
    prior_flow = _shrink_noise(short_map.flow, short_variance)
    priors["vx"] = prior_flow.real
    priors["vy"] = prior_flow.imag
    priors["variance"] = short_variance
    priors["short_years"] = short_fits["short_years"]

    # 2. All pairs give the map, in the cells that have a vector.
    fits = fit_map(priors, short_only=False)
    # The errors of unseen times grow with the speed. As weights they would let slow neighbours pull fast ice down.
    widened_fits = add_unseen_errors(fits, outline, ground.paces, _lacks_months(fits, ground))
    pooled = _pool(_read_estimates(fits), widened_fits, has_flow(fits), ground)

    # 3. The short pairs show where the map may be wrong.
    pull_error = np.where(_is_seasonal(fits), _measure_pull(short_estimates, pooled), 0)
    pooled = pooled._replace(smoothing_error=np.hypot(pooled.smoothing_error, pull_error))
    baseline = 2 * pooled.errors["path_years"]
    hidden = weigh_hidden_flow(pooled.flow, baseline, fits["stuck_prior"], short_map.flow, short_variance, ground.pixel)
    conflict = measure_conflict(pooled.flow, short_fits, short_map.flow)
    hidden = allow_for_conflict(hidden, pooled.flow, conflict)

    # Without a good pair, a cell needs its neighbours.
    has_support = (fits["n_good"] > 0) | (pooled.own_share < 0.5)
    has_value = np.isfinite(pooled.smoothing_error) & has_support
    if ground.has_paths:
        pooled = _correct_paths(pooled, has_value, ground)
    if ground.window:
        pooled = _allow_for_blur(pooled, has_value, ground)
    if ground.blend_px:
        errors = pooled.errors.copy()
        blend = ground.blend_px * estimate_blend(pooled.flow, baseline, fits["stuck_prior"], ground.pixel)
        errors["contradiction_error"] = np.fmax(errors["contradiction_error"], blend)
        pooled = pooled._replace(errors=errors)
    variables = _collect_velocities(pooled, hidden, has_value, ground) | _collect_counts(fits, has_value)
    variables["flag"] = _collect_flags(fits, has_value)
    variables["quality"] = _collect_remarks(fits, hidden, conflict, has_value, outline, ground)
    gain = np.where(np.isfinite(fits["gain"]), fits["gain"], priors["gain"])
    if ground.period_errors:
        variables |= _add_period_errors(variables, gain, outline, ground)
    has_pace = np.isfinite(variables["v"]) & (outline > 0)
    # Without trust in the pace no gain is estimated, and the pace's error applies as it is.
    trust = np.array([0.0, *(pace.trust for pace in ground.paces)])[outline]
    gain_error = trust * np.sqrt(np.fmin(fits["gain_variance"], priors["gain_variance"]))
    return variables | fill_gaps({"pace_gain": gain, GAIN_ERROR: gain_error}, has_pace)


def _add_period_errors(variables: Variables, gain: Float, outline: Indices, ground: Ground) -> Variables:
    """Return the errors of a map with its `PeriodErrors`."""
    offsets, leak, missed, shading = np.array([PeriodErrors(), *ground.period_errors]).T[:, outline]
    # Changes of speed lie mostly along the flow. The components are scaled so that `v_error` gets all of a change.
    heading = np.arctan2(variables["vy"], variables["vx"])
    shares = np.abs([np.cos(heading), np.sin(heading)])
    along = np.maximum(shares / np.hypot(*shares**2), ACROSS_FRACTION)
    paced_speed = gain * variables["v"] * along
    # The common error allows for an unseen winter too, so only the larger of the two counts.
    common = np.stack([variables["vx_common_error"], variables["vy_common_error"]])
    leak_variance = np.maximum((leak * paced_speed) ** 2 - common**2, 0)
    variance = leak_variance + offsets**2 + (missed * paced_speed) ** 2 + (shading * along) ** 2
    return widen_errors(variables, np.sqrt(variance))


def _correct_paths(pooled: Pooled, has_value: Mask, ground: Ground) -> Pooled:
    """Move each velocity from the middle of its pairs' paths to its cell, and allow for the error that remains."""
    flow = np.where(has_value, pooled.flow, np.nan)
    gradient = measure_gradient(flow, np.sqrt(_compute_variances(pooled, ground).local.mean(0)))
    distance = np.abs(flow) * pooled.errors["path_years"] / ground.cell
    vx, vy = move_to_start(flow.real, flow.imag, gradient.value, distance)
    error = np.abs(flow) * measure_path_error(gradient, distance)
    return pooled._replace(flow=vx + 1j * vy, smoothing_error=np.hypot(pooled.smoothing_error, error))


def _allow_for_blur(pooled: Pooled, has_value: Mask, ground: Ground) -> Pooled:
    """Raise the smoothing error that the pairs have shown to that which the map shows."""
    flow = np.where(has_value, [pooled.flow.real, pooled.flow.imag], np.nan)
    blur = estimate_blur(flow, _compute_variances(pooled, ground).local, ground.window)
    errors = pooled.errors.copy()
    for name, error in zip(("smoothing_error_x", "smoothing_error_y"), blur, strict=True):
        errors[name] = np.maximum(errors[name], error)
    return pooled._replace(errors=errors)


def _shrink_noise(flow: Complex, variance: Float) -> Complex:
    """Shrink a flow towards zero as far as it is noise, so that a moving shadow does not make long pairs look stuck.

    Examples
    --------
    >>> _shrink_noise(np.array([20.0, 60.0, 900.0]), np.full(3, 30.0**2)).tolist()
    [0.0, 45.0, 899.0]
    """
    return np.asarray(flow * (1 - variance / np.maximum(np.abs(flow) ** 2, variance)))


def _read_estimates(fits: Fits) -> Estimates:
    """Return the cells' own estimates, with one error for both components. Chance matches give no estimate."""
    local_error = np.sqrt((fits["local_error_x"] ** 2 + fits["local_error_y"] ** 2) / 2)
    common_error = np.sqrt((fits["common_error_x"] ** 2 + fits["common_error_y"] ** 2) / 2)
    return Estimates(
        flow=read_flow(fits),
        local_error=np.where(has_flow(fits), np.maximum(local_error, _MIN_LOCAL_ERROR), np.nan),
        common_error=np.where(has_flow(fits), common_error, np.nan),
    )


def _pool(own: Estimates, fits: Fits, is_wanted: Mask, ground: Ground) -> Pooled:
    """Smooth the cells' own estimates spatially, and average the errors of `fits` with the same weights."""
    ties = Ties(step=STRAIN_PER_YEAR * ground.cell, fraction=SPEED_FRACTION, strength=float(ground.sharing))
    return pool_neighbours(own, fits[_POOLED_ERRORS], is_wanted, ground.is_ice, ties)


def _compute_variances(pooled: Pooled, ground: Ground) -> _Variances:
    """Return the variances of the smoothed velocity. The local part shrinks as far as the cells are independent."""
    errors = pooled.errors
    remaining_share = ground.correlation.covariance.average_patch(np.maximum(pooled.effective_cells, 1.0), ground.cell)
    return _Variances(
        local=np.stack([errors["local_error_x"], errors["local_error_y"]]) ** 2 * remaining_share,
        common=np.stack([errors["common_error_x"], errors["common_error_y"]]) ** 2,
        smoothing=np.stack([errors["smoothing_error_x"], errors["smoothing_error_y"]]) ** 2 + pooled.smoothing_error**2,
    )


def _is_seasonal(fits: Fits) -> Mask:
    """Test where the good pairs cover too few months for an annual mean."""
    return count_months(read_months(fits)) < MIN_ANNUAL_MONTHS


def _lacks_months(fits: Fits, ground: Ground) -> Mask:
    """Test where a mean of all seasons has months that neither the cell nor the rest of its glacier has seen."""
    has_gaps = np.array([True, *(pace.has_gaps for pace in ground.paces)])[ground.outline]
    return np.asarray(has_gaps & (fits["gap_share"] > 0) & ~_is_seasonal(fits))


def _measure_pull(short: Estimates, pooled: Pooled) -> Float:
    """Return the error of cells that their neighbours have pulled away from what their own short pairs show."""
    noise_variance = short.local_error**2 + short.common_error**2
    excess = np.abs(short.flow - pooled.flow) ** 2 - _PULL_VARIANCES * noise_variance
    return np.asarray((1 - pooled.own_share) * np.sqrt(np.fmax(excess, 0) / 2))


def _compute_stuck_variance(pooled: Pooled, hidden: Hidden) -> Float:
    """Return the variance (2, y, x) from stuck pairs that may have passed as good.

    Long pairs that contradict each other give one estimate of it, and short pairs another. The larger counts.
    """
    heading = np.angle(pooled.flow)
    contradiction_error = pooled.errors["contradiction_error"] * np.stack([np.cos(heading), np.sin(heading)])
    return np.asarray(np.maximum(contradiction_error**2, hidden.variance))


def _collect_velocities(pooled: Pooled, hidden: Hidden, has_value: Mask, ground: Ground) -> Variables:
    """Return the velocities of the map and all their errors."""
    stuck_variance = _compute_stuck_variance(pooled, hidden)
    variances = _compute_variances(pooled, ground)
    variances = variances._replace(common=variances.common + stuck_variance)
    maps = {"vx": pooled.flow.real, "vy": pooled.flow.imag}
    for axis, name in enumerate(("vx", "vy")):
        maps[f"{name}_error"] = np.sqrt(variances.total[axis])
        maps[f"{name}_common_error"] = np.sqrt(variances.common[axis])
        maps[f"{name}_smoothing_error"] = np.sqrt(variances.smoothing[axis])
        maps[f"{name}_stuck_error"] = np.sqrt(stuck_variance[axis])
    maps["v"], maps["v_error"] = speed(maps["vx"], maps["vy"], maps["vx_error"], maps["vy_error"])
    return fill_gaps(maps, has_value)


def _collect_counts(fits: Fits, has_value: Mask) -> Variables:
    """Return the numbers of good and of stuck pairs, the limit of the short ones, and the months of the good ones."""
    maps: Variables = {
        "count": fits["n_good"],
        "stuck_count": fits["n_stuck"],
        "short_days": fits["short_years"] * YEAR_DAYS,
        "months": read_months(fits),
    }
    return fill_gaps(maps, has_value)


def _collect_flags(fits: Fits, has_value: Mask) -> NDArray[np.uint16]:
    """Return the variable `flag`. Each rule overrides those before it."""
    flag = np.full(fits.shape, flags.TOO_FEW_PAIRS, np.uint16)
    flag[fits["is_random"] == 0] = flags.SCREENED
    flag[fits["is_random"] == 1] = flags.RANDOM_MATCHES
    flag[has_value] = flags.INTERPOLATED
    flag[has_value & (fits["n_good"] > 0)] = 0
    return flag


def _collect_remarks(
    fits: Fits, hidden: Hidden, conflict: Complex, has_value: Mask, outline: Indices, ground: Ground
) -> NDArray[np.uint8]:
    """Return the variable `quality`."""
    lacks_years = (fits["unseen_share"] > 0) & ~has_paced_years(outline, ground.paces)
    remarks = {
        Remark.SEASONAL: _is_seasonal(fits) & ~has_paced_seasons(outline, ground.paces),
        Remark.MAYBE_STUCK: hidden.probability > _AMBIGUOUS_PROBABILITY,
        Remark.SOME_YEARS: lacks_years | _lacks_months(fits, ground),
        Remark.CONTRADICTED: conflict != 0,
    }
    quality = np.zeros(fits.shape, np.uint8)
    for remark, applies in remarks.items():
        quality[has_value & applies] |= np.uint8(remark)
    return quality
