"""The two passes that make the mean map: one over the short pairs, and one over all."""

from collections.abc import Callable
from enum import IntEnum
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...clean._correlation import Correlation
from ...core._runtime.cores import map_cells
from ...core._velocity.speed import speed
from .._pace.curve import Pace
from . import cells, model
from .gains import add_unseen_errors, find_unknown_times, pool_gains
from .neighbours import RADIUS_CELLS, SPEED_FRACTION, STRAIN_PER_YEAR, Estimates, Pooled, Ties, pool_neighbours
from .pairs import SHORT_YEARS, Pairs
from .relief import Hidden, weigh_hidden_flow

Float = NDArray[np.float64]
Real = NDArray[np.float32]

REACH_CELLS = 2 * RADIUS_CELLS
"""A value depends on the pairs within this distance."""
SMOOTHING_X, SMOOTHING_Y, N_FIELDS = range(model.N_RESULT, model.N_RESULT + 3)
"""Columns of a fit after those of `model`: the error from the chip's smoothing."""
MIN_ANNUAL_MONTHS = 10
"""Good pairs that cover fewer months of the year give the mean of a season."""
_OFF_ICE_FACTOR = 0.01
"""Outside the outlines, a long pair that shows no motion is nearly always right."""
_POOLED_ERRORS = [*range(model.LOCAL_X, model.COMMON_Y + 1), SMOOTHING_X, SMOOTHING_Y, model.CONTRADICTION]
"""The columns that are averaged with the flow."""
_AMBIGUOUS_PROBABILITY = 0.5
_PULL_VARIANCES = 4.0
"""Noise alone exceeds this squared distance in one cell of seven."""


class Remark(IntEnum):
    """The bits of the variable `quality`; the mosaic of a region has the same, and more."""

    SEASONAL = 1
    """The good pairs cover only the `months` of a season."""
    MAYBE_STUCK = 32
    """Long pairs show no motion, and the short ones do not confirm that: it may be relief that stays in place."""
    SOME_YEARS = 64
    """The good pairs miss more than a year, and the pace does not tell how fast the ice was then."""


class Vectors(NamedTuple):
    """The vectors of P pairs in C cells [meter/year]."""

    flow: NDArray[np.complex64]
    """(C, P): east + i north, NaN where there is none."""
    variances: Real
    """(2, C, P): of the components, without the parts that `Pairs` lists and without the chip's smoothing."""


class Ground(NamedTuple):
    """The map on which cells lie."""

    is_ice: NDArray[np.bool_]
    """(y, x); all True without outlines."""
    cell: float
    pixel: float
    """Sides of a cell, and of a pixel of the images [m]."""
    correlation: Correlation
    """The spatial correlation of the errors of the vectors."""
    sharing: float = 1.0
    """A factor on the ties between neighbours; less keeps the map sharper."""
    outline: NDArray[Any] | int = 0
    paces: tuple[Pace, ...] = ()
    """A cell (y, x) with the `outline` k has the pace k - 1, and the row k of `Pairs.gained`; 0 is none."""


Fit = Callable[[Float, bool], Float]
"""Takes the prior (y, x, `model.N_PRIOR`) and whether to use short pairs only. Returns (y, x, `N_FIELDS`)."""


class _Variances(NamedTuple):
    """The parts of the variance of a map, each (2, y, x) [(meter/year)^2]."""

    local: Float
    common: Float
    smoothing: Float

    @property
    def total(self) -> Float:
        """The sum of the parts."""
        return self.local + self.common + self.smoothing


def is_short(pairs: Pairs) -> NDArray[np.bool_]:
    """Test which pairs the first pass takes."""
    return pairs.years < SHORT_YEARS


def fit_alone(vectors: Vectors, pairs: Pairs, rows: NDArray[Any], pixel: float) -> tuple[Float, Real]:
    """Make both passes without neighbours, for cells with these rows in `Pairs.gained`; see `cells.fit_cells`."""

    def fit_part(part: slice) -> tuple[Float, Real]:
        variances = np.ascontiguousarray(vectors.variances[:, part])
        return _fit_twice(Vectors(vectors.flow[part], variances), pairs, rows[part], pixel)

    results, classes = zip(*map_cells(fit_part, np.isfinite(vectors.flow).sum(1)), strict=True)
    return np.concatenate(results), np.concatenate(classes, axis=1)


def _fit_twice(vectors: Vectors, pairs: Pairs, rows: NDArray[Any], pixel: float) -> tuple[Float, Real]:
    prior = cells.make_prior(rows)
    short = cells.fit_cells(np.where(is_short(pairs), vectors.flow, np.nan), vectors.variances, pairs, prior, pixel)[0]
    prior[:, [model.START_X, model.START_Y]] = short[:, [model.VX, model.VY]]
    prior[:, model.START_VARIANCE] = (short[:, model.LOCAL_X : model.COMMON_Y + 1] ** 2).sum(1) / 2
    return cells.fit_cells(*vectors, pairs, prior, pixel)


def estimate_map(fit: Fit, ground: Ground) -> dict[str, NDArray[Any]]:
    """Return the variables of a mean map, each (y, x). `fit` is called twice."""
    outline = np.broadcast_to(ground.outline, ground.is_ice.shape)
    prior = cells.make_prior(outline)
    prior[..., model.STUCK_FACTOR] = np.where(ground.is_ice, 1.0, _OFF_ICE_FACTOR)
    # 1. Short pairs, in every cell that they reach through its neighbours.
    first = fit(prior, True)
    if any(pace.trust for pace in ground.paces):
        prior[..., model.START_GAIN], prior[..., model.START_GAIN_VARIANCE] = pool_gains(first, outline)
    short = _pool(_read_estimates(first), first, np.ones_like(ground.is_ice), ground)
    short_variance = _compute_variances(short, ground).total.mean(0)
    start = _shrink_noise(short.flow, short_variance)
    prior[..., model.START_X] = start.real
    prior[..., model.START_Y] = start.imag
    prior[..., model.START_VARIANCE] = short_variance
    # 2. All pairs, in the cells that have a vector.
    second = fit(prior, False)
    # The errors of unseen times grow with the speed. As weights they would let slow neighbours pull fast ice down.
    widened = add_unseen_errors(second, outline, ground.paces)
    pooled = _pool(_read_estimates(second), widened, second[..., model.IS_RANDOM] == 0, ground)
    pull = np.where(_is_seasonal(second), _measure_pull(_read_estimates(first), pooled), 0)
    pooled = pooled._replace(bias=np.hypot(pooled.bias, pull))
    hidden = weigh_hidden_flow(pooled.flow, second[..., model.EXPOSURE], short.flow, short_variance, ground.pixel)
    gain = np.where(np.isfinite(second[..., model.GAIN]), second[..., model.GAIN], prior[..., model.START_GAIN])
    maps = _collect(second, pooled, hidden, ground)
    has_pace = np.isfinite(maps["v"]) & (outline > 0)
    return maps | {"pace_gain": np.where(has_pace, gain, np.nan).astype(np.float32)}


def _shrink_noise(flow: NDArray[np.complex128], variance: Float) -> NDArray[np.complex128]:
    """Shrink a flow towards zero as far as it is noise, so that a moving shadow does not make long pairs look stuck.

    Examples
    --------
    >>> _shrink_noise(np.array([20.0, 60.0, 900.0]), np.full(3, 30.0**2)).tolist()
    [0.0, 45.0, 899.0]
    """
    return np.asarray(flow * (1 - variance / np.maximum(np.abs(flow) ** 2, variance)))


def _read_estimates(fitted: Float) -> Estimates:
    """Return the cells' own estimates; random vectors give none."""
    local, common = (
        np.where(fitted[..., model.IS_RANDOM] == 0, np.sqrt((fitted[..., k : k + 2] ** 2).mean(-1)), np.nan)
        for k in (model.LOCAL_X, model.COMMON_X)
    )
    return Estimates(fitted[..., model.VX] + 1j * fitted[..., model.VY], np.maximum(local, 1e-6), common)


def _pool(own: Estimates, fitted: Float, is_wanted: NDArray[np.bool_], ground: Ground) -> Pooled:
    errors = np.ascontiguousarray(fitted[..., _POOLED_ERRORS])
    ties = Ties(STRAIN_PER_YEAR * ground.cell, SPEED_FRACTION, float(ground.sharing))
    return pool_neighbours(own, errors, is_wanted, ground.is_ice, ties)


def _read_error(pooled: Pooled, *columns: int) -> Float:
    """Return the means of some of `_POOLED_ERRORS`, (columns, y, x)."""
    return np.stack([pooled.errors[..., _POOLED_ERRORS.index(column)] for column in columns])


def _compute_variances(pooled: Pooled, ground: Ground) -> _Variances:
    """Return the variances of a pooled flow. Neighbours reduce the local one as far as their errors are independent."""
    remaining = ground.correlation.covariance.average_patch(np.maximum(pooled.cells, 1.0), ground.cell)
    return _Variances(
        local=_read_error(pooled, model.LOCAL_X, model.LOCAL_Y) ** 2 * remaining,
        common=_read_error(pooled, model.COMMON_X, model.COMMON_Y) ** 2,
        smoothing=_read_error(pooled, SMOOTHING_X, SMOOTHING_Y) ** 2 + pooled.bias**2,
    )


def _is_seasonal(fitted: Float) -> NDArray[np.bool_]:
    months = np.nan_to_num(fitted[..., model.MONTHS]).astype(np.int64)
    return np.asarray(sum(months >> k & 1 for k in range(12)) < MIN_ANNUAL_MONTHS)


def _measure_pull(own: Estimates, pooled: Pooled) -> Float:
    """Return the error of cells that their neighbours have pulled away from what their own short pairs show."""
    excess = np.abs(own.flow - pooled.flow) ** 2 - _PULL_VARIANCES * (own.local**2 + own.common**2)
    return np.asarray((1 - pooled.own_share) * np.sqrt(np.fmax(excess, 0) / 2))


def _compute_stuck_variance(pooled: Pooled, hidden: Hidden) -> Float:
    """Return the variance (2, y, x) from stuck pairs that may have passed as good: the larger of the two doubts."""
    heading = np.angle(pooled.flow)
    along = _read_error(pooled, model.CONTRADICTION) * np.stack([np.cos(heading), np.sin(heading)])
    return np.asarray(np.maximum(along**2, hidden.variance))


def _collect(fitted: Float, pooled: Pooled, hidden: Hidden, ground: Ground) -> dict[str, NDArray[Any]]:
    """Return the variables of the map."""
    stuck = _compute_stuck_variance(pooled, hidden)
    variances = _compute_variances(pooled, ground)
    variances = variances._replace(common=variances.common + stuck)
    errors = np.sqrt(variances.total)
    # Without a good pair, a cell needs its neighbours.
    has_value = np.isfinite(pooled.bias) & ((fitted[..., model.GOOD] > 0) | (pooled.own_share < 0.5))
    maps = dict(zip(("v", "v_error"), speed(pooled.flow.real, pooled.flow.imag, *errors), strict=True))
    for k, (name, values) in enumerate({"vx": pooled.flow.real, "vy": pooled.flow.imag}.items()):
        maps[name] = values
        maps[f"{name}_error"] = errors[k]
        maps[f"{name}_common_error"] = np.sqrt(variances.common[k])
        maps[f"{name}_smoothing_error"] = np.sqrt(variances.smoothing[k])
        maps[f"{name}_stuck_error"] = np.sqrt(stuck[k])
    count, n_stuck, months = (
        np.where(has_value, fitted[..., k], 0).astype(np.uint32) for k in (model.GOOD, model.STUCK, model.MONTHS)
    )
    flag = np.select(
        [count > 0, has_value, np.isfinite(fitted[..., model.IS_RANDOM])],
        [0, flags.INTERPOLATED, flags.RANDOM_MATCHES],
        flags.TOO_FEW_PAIRS,
    )
    lacks_seasons, lacks_years = find_unknown_times(ground.outline, ground.paces)
    quality = has_value * (
        Remark.SEASONAL * (lacks_seasons & _is_seasonal(fitted))
        + Remark.MAYBE_STUCK * (hidden.probability > _AMBIGUOUS_PROBABILITY)
        + Remark.SOME_YEARS * (lacks_years & (fitted[..., model.UNSEEN] > 0))
    )
    return {name: np.where(has_value, values, np.nan).astype(np.float32) for name, values in maps.items()} | {
        "count": count,
        "stuck_count": n_stuck,
        "months": months.astype(np.uint16),
        "flag": flag.astype(np.uint16),
        "quality": quality.astype(np.uint8),
    }
