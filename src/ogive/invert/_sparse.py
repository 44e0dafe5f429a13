"""Series of cells with few pairs: the same for every method, with an interval that reflects how little is known.

Below `ENOUGH` pairs neither the size of the errors nor the smoothness of the velocity can be estimated from the
residuals. So both come from elsewhere: errors are as the pairs state them, and the residuals correct that according to
their degrees of freedom (`STATED_ERROR_DOF`); the velocity is a random walk around a mean of which nothing is assumed.
A pair is the integral of such a velocity plus noise, and so is the displacement within a window: its best estimate and
its error follow from the covariances of these integrals, without knots (universal kriging). Where the size of the
errors is itself uncertain the interval is that of Student's t; the error is given such that 1.96 times the error covers
95 %.

Cells are solved many at a time, in arrays of `SLOTS` pairs each, with zeros where a cell has fewer. A cell's numbers do
not depend on the other cells of its batch.
"""

from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import special

from .. import flags
from ..core._velocity.speed import speed
from ..core.grid import YEAR_DAYS
from ._guide import sum_in_order
from ._observations import Observations, Screening
from ._robust_fit.gap_errors import MEMORY_DAYS
from ._robust_fit.pixel import ENOUGH
from ._screen import find_reasons

Float = NDArray[np.float64]
Outputs = dict[str, NDArray[Any]]

SLOTS = ENOUGH - 1
STATED_ERROR_DOF = 4.0
"""Degrees of freedom that the stated errors are worth, the same as two more pairs: on stable ground they are right to
within a factor of two."""
IMAGE_VARIANCE_FRACTION = 0.5
"""Fraction of a pair's variance that comes from its two images, and is thus shared with their other pairs."""
OUTLIER_P_VALUE = 0.01
"""A pair is an outlier if the probability that chance gives the largest residual is below this."""
N_PASSES = 12
"""Iterations that estimate the size of the errors; the stated errors anchor it, so few are needed."""
N_WINDOW_PARTS = 24
"""Parts of a window, each of which counts as covered or not: the half months of a year."""
_NORMAL_QUANTILE = special.ndtri(0.975)
_BATCH_VALUES = 2_000_000  # size of an array of one batch of cells


class Limits(NamedTuple):
    """The requirements of a method for a series."""

    min_pairs: int
    """Fewer pairs at a cell give nothing."""
    min_count: float
    """Fewer pairs over a window make it a gap; rounded down, because here one pair is worth a value."""
    kappa: float = 0.25
    """Relative change of the velocity, where no guide provides it."""
    slowest: float = 20.0
    """Slower ice changes as ice of this speed [meter/year]."""
    min_coverage: float = 0.0
    """Fraction of a window that pairs must cover."""
    extrapolate: bool = False
    """True if windows may extend beyond the first and the last image."""


class Pairs(NamedTuple):
    """The pairs of C cells, SLOTS each; all zero (images: -1) where `filled` is false."""

    filled: NDArray[np.bool_]
    """(S, C)"""
    times: Float
    """(2, S, C) begin and end [day]; 0 is the middle of all pairs of the cell."""
    displacement: Float
    """(S, 2, C) displacement [m]."""
    sigma: Float
    """(S, C) its stated error, root mean square of x and y [m]."""
    images: NDArray[np.int64]
    """(2, S, C)"""

    @property
    def length(self) -> Float:
        """(S, C) [day]"""
        return np.asarray(self.times[1] - self.times[0])

    def without(self, outlier: NDArray[np.bool_]) -> "Pairs":
        """Return a copy without the pairs marked in (S, C)."""
        filled = self.filled & ~outlier
        return Pairs(
            filled,
            np.where(filled, self.times, 0.0),
            np.where(filled[:, None], self.displacement, 0.0),
            np.where(filled, self.sigma, 0.0),
            np.where(filled, self.images, -1),
        )


class Fit(NamedTuple):
    """Mean velocity of C cells and the residuals of their displacements, whitened so that their errors are 1."""

    lower: Float
    """(S, S, C) factor of the covariance of the displacements; its inverse whitens them."""
    length: Float
    """(S, C) lengths of the pairs."""
    precision: Float
    """(C,) of the mean velocity."""
    mean: Float
    """(2, C) mean velocity [m/day]."""
    residuals: Float
    """(S, 2, C) displacements minus those of the mean velocity."""


def solve_sparse_cells(
    out: Outputs, observations: Observations, edges: Float, limits: Limits, screening: Screening | None
) -> Outputs:
    """Fill in the cells that had too few pairs for a method.

    Parameters
    ----------
    out : dict
        Outputs of the method, changed in place: (W, P) and (P,).
    observations : Observations
    edges : (W, 2) float64
        Start and end of each window [day].
    limits : Limits
    screening : Screening, optional

    Returns
    -------
    dict
        `out`. Variables that need many pairs stay NaN: season, trend, smoothness.
    """
    unsolved = (out["flag"] & np.uint16(flags.TOO_FEW_PAIRS | flags.SCREENED) != 0).all(axis=0)
    cells = np.flatnonzero(unsolved & (out["n_pairs"] >= max(limits.min_pairs, 1)))
    parts = N_WINDOW_PARTS if limits.min_coverage else 1
    batch_size = max(_BATCH_VALUES // max(len(observations.t1), len(edges) * parts * SLOTS), 1)
    for start in range(0, len(cells), batch_size):
        _solve_batch(out, observations, cells[start : start + batch_size], edges, limits, screening)
    return out


def _solve_batch(
    out: Outputs,
    observations: Observations,
    cells: NDArray[np.int64],
    edges: Float,
    limits: Limits,
    screening: Screening | None,
) -> None:
    """Run `solve_sparse_cells` on as many cells as fit into memory."""
    selected, pairs, mid_day = _gather_pairs(observations, cells, screening, max(limits.min_pairs, 1))
    cells = cells[selected]
    if not cells.size:
        return
    velocity = pairs.displacement / np.where(pairs.filled, pairs.length, 1.0)[:, None]
    x, y = np.nanmedian(np.where(pairs.filled[:, None], velocity, np.nan), axis=0)
    kappa = np.where(observations.kappa[cells] > 0, observations.kappa[cells], limits.kappa)
    rate = (kappa * np.maximum(np.hypot(x, y), limits.slowest / YEAR_DAYS)) ** 2 / MEMORY_DAYS
    entered = pairs.filled.sum(0)
    pairs = _drop_outliers(pairs, rate)
    fit, scale, dof = _fit_error_scale(pairs, rate)
    widening = special.stdtrit(dof, 0.975) / _NORMAL_QUANTILE
    inside = (edges[:, 0] >= np.floor(observations.t1.min())) & (
        edges[:, 1] <= np.ceil(observations.t2.max())
    ) | limits.extrapolate

    def predict(spans: Float) -> tuple[Float, Float]:
        displacement, variance = _predict_displacements(spans, mid_day, pairs, fit, rate)
        return displacement, np.sqrt(variance) * widening

    count = _overlaps(edges, mid_day, pairs).sum(0)
    valid = inside[:, None] & (count >= max(np.floor(limits.min_count), 1.0))
    if limits.min_coverage:
        valid &= _measure_cover(edges, mid_day, pairs) >= limits.min_coverage
    displacement, error = predict(edges)
    per_year = YEAR_DAYS / np.diff(edges)
    outputs = {"vx": displacement[0] * per_year, "vy": displacement[1] * per_year, "vx_error": error * per_year}
    outputs["vy_error"] = outputs["vx_error"]
    outputs["v"], outputs["v_error"] = speed(*(outputs[name] for name in ("vx", "vy", "vx_error", "vy_error")))
    if "dx" in out:
        from_start = np.stack([np.full(len(edges), edges[0, 0]), edges[:, 1]], 1)
        (outputs["dx"], outputs["dy"]), outputs["d_error"] = predict(from_start)
    for name, values in outputs.items():
        out[name][:, cells] = np.where(valid, values, np.nan)
    out["count"][:, cells], out["flag"][:, cells] = count, np.where(valid, 0, flags.GAP)
    out["n_rejected"][cells] = entered - pairs.filled.sum(0)
    if "residual" in out:
        out["residual"][cells] = np.sqrt(scale)


def _gather_pairs(
    observations: Observations, cells: NDArray[np.int64], screening: Screening | None, min_pairs: int
) -> tuple[NDArray[np.int64], Pairs, Float]:
    """Return the cells that have few pairs, their pairs and their mid-day. Pairs that tiles repeat are averaged."""
    errors = {name: e if (e := getattr(observations, name)).shape[1] == 1 else e[:, cells] for name in ("ex", "ey")}
    part = replace(
        observations,
        vx=observations.vx[:, cells],
        vy=observations.vy[:, cells],
        **errors,
        kappa=observations.kappa[cells],
        season=observations.season[cells],
    )
    order = np.lexsort(
        (observations.t2, observations.t1, observations.source, observations.image2, observations.image1)
    )
    enters = find_reasons(part, screening)[order] == 0
    keys = np.stack([observations.image1, observations.image2, observations.source])[:, order]
    first = np.flatnonzero(np.append(True, (np.diff(keys) != 0).any(0)))
    years = ((observations.t2 - observations.t1)[order] / YEAR_DAYS)[:, None]
    floor = 0.0 if screening is None else screening.floor

    def mean(values: Any) -> Float:
        return np.asarray(np.add.reduceat(np.where(enters, values, 0.0), first, axis=0) / np.maximum(repeats, 1))

    repeats = np.add.reduceat(enters, first, axis=0, dtype=np.int64)
    count = (repeats > 0).sum(0)
    few = np.flatnonzero((count >= min_pairs) & (count < ENOUGH))
    displacements = [mean(v[order] * years) for v in (part.vx, part.vy)]
    variance = mean(0.5 * ((part.ex[order] * years) ** 2 + (part.ey[order] * years) ** 2) + floor**2)
    size = np.diff(np.append(first, len(order)))
    times = np.stack([np.add.reduceat(t[order], first) / size for t in (observations.t1, observations.t2)])
    # Sort by time, because image indices depend on which other pairs the dataset has.
    ranked = np.lexsort((keys[2, first], times[1], times[0]))
    slot = np.argsort(repeats[ranked][:, few] == 0, axis=0, kind="stable")[:SLOTS]
    slot = np.concatenate([ranked[slot], np.zeros((SLOTS - len(slot), len(few)), np.int64)])
    filled = np.arange(SLOTS)[:, None] < count[few]
    t = times[:, slot]
    mid_day = 0.5 * (np.where(filled, t[0], np.inf).min(0) + np.where(filled, t[1], -np.inf).max(0))
    pairs = Pairs(
        filled,
        t - mid_day,
        np.stack([m[slot, few] for m in displacements], 1),
        np.sqrt(variance[slot, few]),
        keys[:2, first][:, slot],
    )
    return few, pairs.without(~filled), mid_day


def _walk_covariance(a: Any, b: Any) -> Any:
    """Return the covariance of displacements over a[0] to a[1] and b[0] to b[1] [day^3], for a walk from day 0."""
    total: Any = 0.0
    for i in (0, 1):
        for k in (0, 1):
            s, t = np.abs(a[i]), np.abs(b[k])
            low, high = np.minimum(s, t), np.maximum(s, t)
            # Before and after day 0 it walks independently.
            total = total + (1 if i == k else -1) * np.where(a[i] * b[k] > 0, low * low * (3 * high - low) / 6, 0.0)
    return total


def _noise_covariance(pairs: Pairs) -> Float:
    """Return the covariance of the stated errors (S, S, C) [m^2]: one part is shared through images, one is not."""
    shared_images = np.zeros((SLOTS, *pairs.filled.shape))
    for i in (0, 1):
        for k in (0, 1):
            shared_images += (1 if i == k else -1) * (pairs.images[i][:, None] == pairs.images[k])
    return np.asarray(
        (0.5 * IMAGE_VARIANCE_FRACTION * shared_images + (1.0 - IMAGE_VARIANCE_FRACTION) * np.eye(SLOTS)[:, :, None])
        * pairs.sigma[:, None]
        * pairs.sigma
    )


def _cholesky(matrix: Float) -> Float:
    """Return the lower Cholesky factor of (S, S, C), by the same operations for any C."""
    rest, lower = matrix.copy(), np.zeros_like(matrix)
    for k in range(SLOTS):
        lower[k:, k] = rest[k:, k] / np.sqrt(rest[k, k])
        rest[k + 1 :, k + 1 :] -= lower[k + 1 :, None, k] * lower[k + 1 :, k]
    return lower


def _solve_lower(lower: Float, rhs: Float) -> Float:
    """Multiply (S, F, C) by the inverse of the factor (S, S, C)."""
    out = rhs.copy()
    for k in range(SLOTS):
        out[k] /= lower[k, k]
        out[k + 1 :] -= lower[k + 1 :, k, None] * out[k]
    return out


def _fit_mean(pairs: Pairs, covariance: Float) -> Fit:
    """Fit the mean velocity by generalised least squares."""
    lower = _cholesky(covariance + np.eye(SLOTS)[:, :, None] * ~pairs.filled)
    length, displacement = _solve_lower(lower, pairs.length[:, None])[:, 0], _solve_lower(lower, pairs.displacement)
    precision = sum_in_order(length * length)
    mean = sum_in_order(length[:, None] * displacement) / precision
    return Fit(lower, length, precision, mean, displacement - length[:, None] * mean)


def _apply_inverse(fit: Fit) -> tuple[Float, Float, Float]:
    """Return the inverse covariance (S, S, C), and its products with the lengths (S, C) and residuals (S, 2, C)."""
    inverse = _solve_lower(fit.lower, np.broadcast_to(np.eye(SLOTS)[:, :, None], fit.lower.shape))
    columns = inverse[:, :, None]
    return (
        sum_in_order(columns * inverse[:, None]),
        sum_in_order(inverse * fit.length[:, None]),
        sum_in_order(columns * fit.residuals[:, None]),
    )


def _fit_error_scale(pairs: Pairs, rate: Float) -> tuple[Fit, Float, Float]:
    """Scale the stated errors by the residuals; return the fit, the variance factor (C,) and its degrees of freedom.

    The factor is the mode of the variance's distribution, found by expectation maximisation. It starts from steady ice:
    where pairs disagree, it is first the errors that are larger, and only then the velocity that changes.
    """
    noise = _noise_covariance(pairs)
    walk = _walk_covariance(pairs.times[:, :, None], pairs.times[:, None]) * rate
    scale, dof = np.ones(len(rate)), np.ones(len(rate))
    for change in (0.0, *(1.0,) * N_PASSES):
        fit = _fit_mean(pairs, scale * noise + change * walk)
        inverse, weight, weighted_residuals = _apply_inverse(fit)
        sum_squares = scale**2 * sum_in_order(
            sum_in_order(noise * sum_in_order((weighted_residuals[:, None] * weighted_residuals).transpose(2, 0, 1, 3)))
        )
        redundancy = sum_in_order(sum_in_order(noise * (inverse - weight[:, None] * weight / fit.precision)))
        dof = STATED_ERROR_DOF + 2.0 * scale * redundancy
        scale = (STATED_ERROR_DOF + sum_squares) / dof
    return _fit_mean(pairs, scale * noise + walk), scale, dof


def _drop_outliers(pairs: Pairs, rate: Float) -> Pairs:
    """Drop the worst pair of each cell for as long as it differs significantly from the others."""
    while True:
        fit = _fit_mean(
            pairs, _noise_covariance(pairs) + _walk_covariance(pairs.times[:, :, None], pairs.times[:, None]) * rate
        )
        inverse, weight, weighted_residuals = _apply_inverse(fit)
        count = pairs.filled.sum(0)
        diagonal = np.stack([inverse[k, k] for k in range(SLOTS)]) - weight**2 / fit.precision
        # How much the misfit falls without the pair.
        gain = np.where(
            pairs.filled,
            (weighted_residuals[:, 0] ** 2 + weighted_residuals[:, 1] ** 2) / np.where(diagonal > 0, diagonal, np.inf),
            0.0,
        )
        worst = gain.max(0)
        misfit = sum_in_order(fit.residuals[:, 0] ** 2 + fit.residuals[:, 1] ** 2)
        dof = STATED_ERROR_DOF + 2.0 * np.maximum(count - 2, 0)
        f_statistic = 0.5 * worst * dof / (STATED_ERROR_DOF + np.maximum(misfit - worst, 0.0))
        has_outlier = (count > 2) & (count * (1.0 + 2.0 * f_statistic / dof) ** (-0.5 * dof) < OUTLIER_P_VALUE)
        if not has_outlier.any():
            return pairs
        pairs = pairs.without(has_outlier & (np.arange(SLOTS)[:, None] == gain.argmax(0)))


def _predict_displacements(spans: Float, mid_day: Float, pairs: Pairs, fit: Fit, rate: Float) -> tuple[Float, Float]:
    """Return the displacements (2, F, C) within spans (F, 2), and the variance of a component (F, C)."""
    span = spans.T[:, :, None] - mid_day
    cross_covariance = _solve_lower(fit.lower, _walk_covariance(span, pairs.times[:, :, None]) * rate)
    length = span[1] - span[0]
    unexplained_length = length - sum_in_order(cross_covariance * fit.length[:, None])
    walk_variance = _walk_covariance(span, span) * rate - sum_in_order(cross_covariance * cross_covariance)
    displacements = [length * fit.mean[c] + sum_in_order(cross_covariance * fit.residuals[:, c, None]) for c in (0, 1)]
    return np.stack(displacements), np.maximum(walk_variance, 0.0) + unexplained_length**2 / fit.precision


def _overlaps(spans: Float, mid_day: Float, pairs: Pairs) -> NDArray[np.bool_]:
    """Return which pairs overlap which spans, (S, F, C)."""
    start, end = (spans[:, k, None] - mid_day for k in (0, 1))
    return np.asarray(pairs.filled[:, None] & (pairs.times[0][:, None] < end) & (pairs.times[1][:, None] > start))


def _measure_cover(spans: Float, mid_day: Float, pairs: Pairs) -> Float:
    """Return the fraction of each span that pairs cover, (F, C)."""
    ends = spans[:, :1] + np.diff(spans) * np.linspace(0.0, 1.0, N_WINDOW_PARTS + 1)
    parts = np.stack([ends[:, :-1], ends[:, 1:]], -1).reshape(-1, 2)
    return np.asarray(_overlaps(parts, mid_day, pairs).any(0).reshape(len(spans), N_WINDOW_PARTS, -1).mean(1))
