"""The two passes that make the mean map: one over the short pairs, and one over all."""

from collections.abc import Callable
from enum import IntEnum
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...clean._correlation import Correlation
from ...core._velocity.speed import speed
from . import cells, model
from .neighbours import RADIUS_CELLS, Estimates, Pooled, pool_neighbours
from .pairs import SHORT_YEARS, Pairs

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
_HIDDEN_ODDS = 4.0
"""The odds that ice hides behind standing relief, where pairs of a year show no motion."""
_BLEND_PX_PER_YEAR = 0.5
_MAX_LOG_EVIDENCE = 4.0
"""Short pairs may also differ because the speed has changed, so they never make ice that clearly moves a suspect."""
_AMBIGUOUS_PROBABILITY = 0.5
_UNKNOWN_VARIANCE = 1e20
_PULL_VARIANCES = 4.0
"""Noise alone exceeds this squared distance in one cell of seven."""


class Remark(IntEnum):
    """The bits of the variable `quality`; the mosaic of a region has the same, and more."""

    SEASONAL = 1
    """The good pairs cover only the `months` of a season."""
    MAYBE_STUCK = 32
    """Long pairs show no motion, and the short ones do not confirm that: it may be relief that stays in place."""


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
    """A factor on the weight that the flow's variation leaves to neighbours; less keeps the map sharper."""


Fit = Callable[[Float, bool], Float]
"""Takes the prior (y, x, `model.N_PRIOR`) and whether to use short pairs only. Returns (y, x, `N_FIELDS`)."""


def is_short(pairs: Pairs) -> NDArray[np.bool_]:
    """Test which pairs the first pass takes."""
    return pairs.years < SHORT_YEARS


def fit_alone(vectors: Vectors, pairs: Pairs, pixel: float) -> tuple[Float, Real]:
    """Make both passes without neighbours; see `cells.fit_cells`."""
    prior = np.full((len(vectors.flow), model.N_PRIOR), np.nan)
    prior[:, model.STUCK_FACTOR] = 1.0
    short = cells.fit_cells(np.where(is_short(pairs), vectors.flow, np.nan), vectors.variances, pairs, prior, pixel)[0]
    prior[:, [model.START_X, model.START_Y]] = short[:, [model.VX, model.VY]]
    prior[:, model.START_VARIANCE] = (short[:, model.LOCAL_X : model.COMMON_Y + 1] ** 2).sum(1) / 2
    return cells.fit_cells(*vectors, pairs, prior, pixel)


def estimate_map(fit: Fit, ground: Ground) -> dict[str, NDArray[Any]]:
    """Return the variables of a mean map, each (y, x). `fit` is called twice."""
    prior = np.full((*ground.is_ice.shape, model.N_PRIOR), np.nan)
    prior[..., model.STUCK_FACTOR] = np.where(ground.is_ice, 1.0, _OFF_ICE_FACTOR)
    # 1. Short pairs, in every cell that they reach through its neighbours.
    own = _read_estimates(first := fit(prior, True))
    has_own = np.isfinite(own.local)
    expected = np.where(has_own, own.flow, 0), np.where(has_own, own.local**2, _UNKNOWN_VARIANCE)
    short = _pool(first, own, expected, ground)
    short_variance = sum(_compute_variances(short, ground)).mean(0)
    prior[..., model.START_X], prior[..., model.START_Y] = short.flow.real, short.flow.imag
    prior[..., model.AROUND_X], prior[..., model.AROUND_Y] = short.around.real, short.around.imag
    prior[..., model.START_VARIANCE] = short_variance
    prior[..., model.AROUND_VARIANCE] = short.around_variance + (short.errors[..., 2:4] ** 2).mean(-1)
    # 2. All pairs, in the cells that have a vector.
    alone, own = own, _read_estimates(second := fit(prior, False))
    is_better = own.local**2 < np.where(np.isnan(short_variance), np.inf, short_variance)
    variance = np.where(is_better, own.local**2, short_variance)
    is_seen = second[..., model.IS_RANDOM] == 0
    pooled = _pool(
        second, own, (np.where(is_better, own.flow, short.flow), np.where(is_seen, variance, np.nan)), ground
    )
    pull = np.where(_is_seasonal(second), _measure_pull(alone, pooled), 0)
    pooled = pooled._replace(bias=np.hypot(pooled.bias, pull))
    return _collect(second, pooled, _weigh_standing_relief(second, pooled, short, short_variance, ground), ground)


def _read_estimates(fitted: Float) -> Estimates:
    """Return the cells' own estimates; random vectors give none."""
    local, common = (
        np.where(fitted[..., model.IS_RANDOM] == 0, np.sqrt((fitted[..., k : k + 2] ** 2).mean(-1)), np.nan)
        for k in (model.LOCAL_X, model.COMMON_X)
    )
    return Estimates(fitted[..., model.VX] + 1j * fitted[..., model.VY], np.maximum(local, 1e-6), common)


def _pool(fitted: Float, own: Estimates, expected: tuple[Any, Float], ground: Ground) -> Pooled:
    errors = np.ascontiguousarray(fitted[..., [*range(model.LOCAL_X, model.COMMON_Y + 1), SMOOTHING_X, SMOOTHING_Y]])
    return pool_neighbours(own, errors, expected, ground.is_ice.astype(np.int8), ground.cell, ground.sharing)


def _compute_variances(pooled: Pooled, ground: Ground) -> tuple[Any, ...]:
    """Return the local and the common variance and that of smoothing, each (2, y, x)."""
    local, common, smoothing = np.moveaxis(pooled.errors**2, -1, 0).reshape(3, 2, *pooled.bias.shape)
    remaining = ground.correlation.covariance.average_patch(np.maximum(pooled.cells, 1.0), ground.cell)
    return local * remaining, common, smoothing + pooled.bias**2


def _is_seasonal(fitted: Float) -> NDArray[np.bool_]:
    months = np.nan_to_num(fitted[..., model.MONTHS]).astype(np.int64)
    return np.asarray(sum(months >> k & 1 for k in range(12)) < MIN_ANNUAL_MONTHS)


def _measure_pull(own: Estimates, pooled: Pooled) -> Float:
    """Return the error of cells that their neighbours have pulled away from what their own short pairs show."""
    excess = np.abs(own.flow - pooled.flow) ** 2 - _PULL_VARIANCES * (own.local**2 + own.common**2)
    return np.asarray((1 - pooled.own_share) * np.sqrt(np.fmax(excess, 0) / 2))


def _weigh_standing_relief(
    fitted: Float, pooled: Pooled, short: Pooled, short_variance: Float, ground: Ground
) -> tuple[Float, Float]:
    """Return the probability that a cell reads zero only because its pairs are stuck, and the variance from that."""
    odds = _HIDDEN_ODDS * fitted[..., model.EXPOSURE] * np.exp(-((np.abs(pooled.flow) / ground.pixel) ** 2) / 2)
    # The short pairs either scatter around the result, or show a hidden flow.
    dissent, hidden = (
        np.nan_to_num(np.abs(short.flow - pooled.flow) ** 2),
        (model.HIDDEN_PX_PER_YEAR * ground.pixel) ** 2,
    )
    variance = np.nan_to_num(short_variance, nan=_UNKNOWN_VARIANCE)
    resolved = hidden / (hidden + variance)
    evidence = np.log1p(-resolved.clip(max=1 - 1e-12)) + dissent * resolved / (2 * variance)
    odds = odds * np.exp(np.minimum(evidence, _MAX_LOG_EVIDENCE))
    probability = odds / (1 + odds)
    # On ice that moves about as far as matches scatter, stuck pairs pass for good ones, and slow the mean.
    blend = (_BLEND_PX_PER_YEAR * ground.pixel) ** 2
    blended = fitted[..., model.EXPOSURE] * dissent * (blend / (blend + variance)) ** 2
    return probability, np.maximum(probability * dissent / 2, blended)


def _collect(fitted: Float, pooled: Pooled, relief: tuple[Float, Float], ground: Ground) -> dict[str, NDArray[Any]]:
    """Return the variables of the map."""
    local, common, smoothing = _compute_variances(pooled, ground)
    common = common + relief[1]
    errors = np.sqrt(local + common + smoothing)
    # Without a good pair, a cell needs its neighbours.
    has_value = np.isfinite(pooled.bias) & ((fitted[..., model.GOOD] > 0) | (pooled.own_share < 0.5))
    maps = dict(zip(("v", "v_error"), speed(pooled.flow.real, pooled.flow.imag, *errors), strict=True))
    for k, (name, values) in enumerate({"vx": pooled.flow.real, "vy": pooled.flow.imag}.items()):
        maps |= {name: values, f"{name}_error": errors[k]}
        maps |= {f"{name}_common_error": np.sqrt(common[k]), f"{name}_smoothing_error": np.sqrt(smoothing[k])}
    count, n_stuck, months = (
        np.where(has_value, fitted[..., k], 0).astype(np.uint32) for k in (model.GOOD, model.STUCK, model.MONTHS)
    )
    flag = np.select(
        [count > 0, has_value, np.isfinite(fitted[..., model.IS_RANDOM])],
        [0, flags.INTERPOLATED, flags.RANDOM_MATCHES],
        flags.TOO_FEW_PAIRS,
    )
    is_seasonal = has_value & _is_seasonal(fitted)
    quality = Remark.SEASONAL * is_seasonal + Remark.MAYBE_STUCK * (has_value & (relief[0] > _AMBIGUOUS_PROBABILITY))
    return {name: np.where(has_value, values, np.nan).astype(np.float32) for name, values in maps.items()} | {
        "count": count,
        "stuck_count": n_stuck,
        "months": months.astype(np.uint16),
        "flag": flag.astype(np.uint16),
        "quality": quality.astype(np.uint8),
    }
