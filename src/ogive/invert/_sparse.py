"""Series of cells with few pairs: the same for every method, with an interval as wide as what is not known.

Below `ENOUGH` pairs neither the size of the errors nor the smoothness of the velocity can be told from the residuals.
So both come from elsewhere: errors are as the pairs state them, and the residuals correct that by as much as they know
(`STATED`); the velocity is a random walk around a mean of which nothing is assumed. A pair is the integral of such a
velocity plus noise, and so is the displacement within a window: its best estimate and its error follow from the
covariances of these integrals, without knots (universal kriging). Where the size of the errors is itself uncertain the
interval is that of Student's t; the error is given such that 1.96 times it hold 95 %.

Cells are solved many at a time, in arrays of SLOTS pairs each, with zeros where a cell has fewer. A cell's numbers do
not depend on the cells beside it.
"""

from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import special

from .. import flags
from ..core.grid import YEAR_DAYS
from ._guide import added
from ._observations import Observations, Screening
from ._robust_fit.gap_errors import MEMORY_DAYS
from ._robust_fit.pixel import ENOUGH
from ._screen import reasons_of
from ._series import speed

Float = NDArray[np.float64]
Answers = dict[str, NDArray[Any]]

SLOTS = ENOUGH - 1
STATED = 4.0
"""Degrees of freedom that the stated errors are worth, as many as two pairs more give: on stable ground they prove
right to within a factor of two."""
SHARED = 0.5
"""Part of the variance of a pair that comes with its two images, and so with their other pairs."""
SURE = 0.01
"""Probability of the largest residual, by chance, below which its pair is an outlier."""
PASSES = 12
"""In search of the size of the errors; the stated ones hold it fast, so few are needed."""
PARTS = 24
"""Parts of a window that count as covered or not: half months of a year."""
_NORMAL = special.ndtri(0.975)
_ENTRIES = 2_000_000  # numbers in an array of many cells


class Limits(NamedTuple):
    """What a method asks of a series."""

    min_pairs: int
    """Fewer pairs at a cell give nothing."""
    min_count: float
    """Fewer pairs over a window make it a gap; rounded down, because here one pair is worth a value."""
    kappa: float = 0.25
    """Relative change of the velocity, where no guide tells it."""
    slowest: float = 20.0
    """Slower ice changes as ice of this speed [meter/year]."""
    covered: float = 0.0
    """Share of a window that must lie under pairs."""
    beyond: bool = False
    """Whether windows may reach beyond the first and the last image."""


class Pairs(NamedTuple):
    """The pairs of C cells, SLOTS each; all zero (images: -1) where `filled` is false."""

    filled: NDArray[np.bool_]
    """(S, C)"""
    times: Float
    """(2, S, C) begin and end [day]; 0 is the middle of all pairs of the cell."""
    moved: Float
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
        """The same less the pairs marked in (S, C)."""
        filled = self.filled & ~outlier
        return Pairs(
            filled,
            np.where(filled, self.times, 0.0),
            np.where(filled[:, None], self.moved, 0.0),
            np.where(filled, self.sigma, 0.0),
            np.where(filled, self.images, -1),
        )


class Fit(NamedTuple):
    """Mean velocity of C cells and what it leaves of the displacements, in units in which their errors are 1."""

    lower: Float
    """(S, S, C) factor of the covariance of the displacements; its inverse gives these units."""
    length: Float
    """(S, C) lengths of the pairs."""
    precision: Float
    """(C,) of the mean velocity."""
    mean: Float
    """(2, C) mean velocity [m/day]."""
    left: Float
    """(S, 2, C) displacements less those of the mean velocity."""


def answer_few(out: Answers, o: Observations, edges: Float, limits: Limits, screening: Screening | None) -> Answers:
    """Fill in the cells that had too few pairs for a method.

    Parameters
    ----------
    out : dict
        Answers of the method, changed in place: (W, P) and (P,).
    o : Observations
    edges : (W, 2) float64
        Start and end of each window [day].
    limits : Limits
    screening : Screening, optional

    Returns
    -------
    dict
        `out`. Of its variables those that only many pairs can tell stay NaN: season, trend, smoothness.
    """
    none = (out["flag"] & np.uint16(flags.TOO_FEW_PAIRS | flags.SCREENED) != 0).all(axis=0)
    cells = np.flatnonzero(none & (out["n_pairs"] >= max(limits.min_pairs, 1)))
    parts = PARTS if limits.covered else 1
    at_once = max(_ENTRIES // max(len(o.t1), len(edges) * parts * SLOTS), 1)
    for start in range(0, len(cells), at_once):
        _answer(out, o, cells[start : start + at_once], edges, limits, screening)
    return out


def _answer(
    out: Answers, o: Observations, cells: NDArray[np.int64], edges: Float, limits: Limits, screening: Screening | None
) -> None:
    """`answer_few` for as many cells as fit into memory."""
    number, pairs, middle = _gather(o, cells, screening, max(limits.min_pairs, 1))
    cells = cells[number]
    if not cells.size:
        return
    velocity = pairs.moved / np.where(pairs.filled, pairs.length, 1.0)[:, None]
    x, y = np.nanmedian(np.where(pairs.filled[:, None], velocity, np.nan), axis=0)
    kappa = np.where(o.kappa[cells] > 0, o.kappa[cells], limits.kappa)
    rate = (kappa * np.maximum(np.hypot(x, y), limits.slowest / YEAR_DAYS)) ** 2 / MEMORY_DAYS
    entered = pairs.filled.sum(0)
    pairs = _without_outliers(pairs, rate)
    fit, scale, freedom = _scaled(pairs, rate)
    widening = special.stdtrit(freedom, 0.975) / _NORMAL
    inside = (edges[:, 0] >= np.floor(o.t1.min())) & (edges[:, 1] <= np.ceil(o.t2.max())) | limits.beyond

    def displaced(spans: Float) -> tuple[Float, Float]:
        moved, variance = _between(spans, middle, pairs, fit, rate)
        return moved, np.sqrt(variance) * widening

    count = _over(edges, middle, pairs).sum(0)
    good = inside[:, None] & (count >= max(np.floor(limits.min_count), 1.0))
    if limits.covered:
        good &= _covered(edges, middle, pairs) >= limits.covered
    moved, error = displaced(edges)
    per_year = YEAR_DAYS / np.diff(edges)
    answers = {"vx": moved[0] * per_year, "vy": moved[1] * per_year, "vx_error": error * per_year}
    answers["vy_error"] = answers["vx_error"]
    answers["v"], answers["v_error"] = speed(*(answers[name] for name in ("vx", "vy", "vx_error", "vy_error")))
    if "dx" in out:
        since = np.stack([np.full(len(edges), edges[0, 0]), edges[:, 1]], 1)
        (answers["dx"], answers["dy"]), answers["d_error"] = displaced(since)
    for name, values in answers.items():
        out[name][:, cells] = np.where(good, values, np.nan)
    out["count"][:, cells], out["flag"][:, cells] = count, np.where(good, 0, flags.GAP)
    out["n_rejected"][cells] = entered - pairs.filled.sum(0)
    if "residual" in out:
        out["residual"][cells] = np.sqrt(scale)


def _gather(
    o: Observations, cells: NDArray[np.int64], screening: Screening | None, least: int
) -> tuple[NDArray[np.int64], Pairs, Float]:
    """Which cells have few pairs, these, and the day in their middle. Pairs that tiles repeat are one, their mean."""
    own = {name: e if (e := getattr(o, name)).shape[1] == 1 else e[:, cells] for name in ("ex", "ey")}
    part = replace(o, vx=o.vx[:, cells], vy=o.vy[:, cells], **own, kappa=o.kappa[cells], season=o.season[cells])
    order = np.lexsort((o.t2, o.t1, o.source, o.image2, o.image1))
    enters = reasons_of(part, screening)[order] == 0
    keys = np.stack([o.image1, o.image2, o.source])[:, order]
    first = np.flatnonzero(np.append(True, (np.diff(keys) != 0).any(0)))
    years = ((o.t2 - o.t1)[order] / YEAR_DAYS)[:, None]
    floor = 0.0 if screening is None else screening.floor

    def mean(values: Any) -> Float:
        return np.asarray(np.add.reduceat(np.where(enters, values, 0.0), first, axis=0) / np.maximum(repeats, 1))

    repeats = np.add.reduceat(enters, first, axis=0, dtype=np.int64)
    count = (repeats > 0).sum(0)
    few = np.flatnonzero((count >= least) & (count < ENOUGH))
    moved = [mean(v[order] * years) for v in (part.vx, part.vy)]
    variance = mean(0.5 * ((part.ex[order] * years) ** 2 + (part.ey[order] * years) ** 2) + floor**2)
    size = np.diff(np.append(first, len(order)))
    times = np.stack([np.add.reduceat(t[order], first) / size for t in (o.t1, o.t2)])
    # By time: numbers of images may change with the pairs around.
    ranked = np.lexsort((keys[2, first], times[1], times[0]))
    slot = np.argsort(repeats[ranked][:, few] == 0, axis=0, kind="stable")[:SLOTS]
    slot = np.concatenate([ranked[slot], np.zeros((SLOTS - len(slot), len(few)), np.int64)])
    filled = np.arange(SLOTS)[:, None] < count[few]
    t = times[:, slot]
    middle = 0.5 * (np.where(filled, t[0], np.inf).min(0) + np.where(filled, t[1], -np.inf).max(0))
    pairs = Pairs(
        filled,
        t - middle,
        np.stack([m[slot, few] for m in moved], 1),
        np.sqrt(variance[slot, few]),
        keys[:2, first][:, slot],
    )
    return few, pairs.without(~filled), middle


def _walk(a: Any, b: Any) -> Any:
    """Covariance of displacements from a[0] to a[1] and from b[0] to b[1] [day^3], for a walk that starts at day 0."""
    total: Any = 0.0
    for i in (0, 1):
        for k in (0, 1):
            s, t = np.abs(a[i]), np.abs(b[k])
            low, high = np.minimum(s, t), np.maximum(s, t)
            # Before and after day 0 it walks independently.
            total = total + (1 if i == k else -1) * np.where(a[i] * b[k] > 0, low * low * (3 * high - low) / 6, 0.0)
    return total


def _noise(p: Pairs) -> Float:
    """Covariance of the stated errors (S, S, C) [m^2]: a part comes with images, the rest is a pair's own."""
    same = np.zeros((SLOTS, *p.filled.shape))
    for i in (0, 1):
        for k in (0, 1):
            same += (1 if i == k else -1) * (p.images[i][:, None] == p.images[k])
    return np.asarray((0.5 * SHARED * same + (1.0 - SHARED) * np.eye(SLOTS)[:, :, None]) * p.sigma[:, None] * p.sigma)


def _factor(matrix: Float) -> Float:
    """Lower triangular factor (Cholesky) of (S, S, C), by the same operations for any C."""
    rest, lower = matrix.copy(), np.zeros_like(matrix)
    for k in range(SLOTS):
        lower[k:, k] = rest[k:, k] / np.sqrt(rest[k, k])
        rest[k + 1 :, k + 1 :] -= lower[k + 1 :, None, k] * lower[k + 1 :, k]
    return lower


def _solved(lower: Float, right: Float) -> Float:
    """Inverse of the factor (S, S, C) times (S, F, C)."""
    out = right.copy()
    for k in range(SLOTS):
        out[k] /= lower[k, k]
        out[k + 1 :] -= lower[k + 1 :, k, None] * out[k]
    return out


def _fit(p: Pairs, covariance: Float) -> Fit:
    """Generalised least squares for the mean velocity."""
    lower = _factor(covariance + np.eye(SLOTS)[:, :, None] * ~p.filled)
    length, moved = _solved(lower, p.length[:, None])[:, 0], _solved(lower, p.moved)
    precision = added(length * length)
    mean = added(length[:, None] * moved) / precision
    return Fit(lower, length, precision, mean, moved - length[:, None] * mean)


def _weighted(fit: Fit) -> tuple[Float, Float, Float]:
    """Inverse of the covariance (S, S, C), its product with the lengths (S, C), and with the residuals (S, 2, C)."""
    inverse = _solved(fit.lower, np.broadcast_to(np.eye(SLOTS)[:, :, None], fit.lower.shape))
    columns = inverse[:, :, None]
    return (
        added(columns * inverse[:, None]),
        added(inverse * fit.length[:, None]),
        added(columns * fit.left[:, None]),
    )


def _scaled(p: Pairs, rate: Float) -> tuple[Fit, Float, Float]:
    """The fit with errors as large as statement and residuals together say: their variance, in stated ones (C,), and
    its degrees of freedom (C,).

    The mode of the variance's distribution, by expectation maximisation. It starts from steady ice: where pairs
    disagree, it is first the errors that are larger, and only then the velocity that changes.
    """
    noise = _noise(p)
    walk = _walk(p.times[:, :, None], p.times[:, None]) * rate
    scale, freedom = np.ones(len(rate)), np.ones(len(rate))
    for change in (0.0, *(1.0,) * PASSES):
        fit = _fit(p, scale * noise + change * walk)
        inverse, weight, left = _weighted(fit)
        seen = scale**2 * added(added(noise * added((left[:, None] * left).transpose(2, 0, 1, 3))))
        free = added(added(noise * (inverse - weight[:, None] * weight / fit.precision)))
        freedom = STATED + 2.0 * scale * free
        scale = (STATED + seen) / freedom
    return _fit(p, scale * noise + walk), scale, freedom


def _without_outliers(p: Pairs, rate: Float) -> Pairs:
    """Drop the worst pair of a cell as long as the others speak against it beyond doubt."""
    while True:
        fit = _fit(p, _noise(p) + _walk(p.times[:, :, None], p.times[:, None]) * rate)
        inverse, weight, left = _weighted(fit)
        count = p.filled.sum(0)
        own = np.stack([inverse[k, k] for k in range(SLOTS)]) - weight**2 / fit.precision
        # How much the misfit falls without the pair.
        gain = np.where(p.filled, (left[:, 0] ** 2 + left[:, 1] ** 2) / np.where(own > 0, own, np.inf), 0.0)
        worst = gain.max(0)
        misfit = added(fit.left[:, 0] ** 2 + fit.left[:, 1] ** 2)
        freedom = STATED + 2.0 * np.maximum(count - 2, 0)
        f = 0.5 * worst * freedom / (STATED + np.maximum(misfit - worst, 0.0))
        sure = (count > 2) & (count * (1.0 + 2.0 * f / freedom) ** (-0.5 * freedom) < SURE)
        if not sure.any():
            return p
        p = p.without(sure & (np.arange(SLOTS)[:, None] == gain.argmax(0)))


def _between(spans: Float, middle: Float, p: Pairs, fit: Fit, rate: Float) -> tuple[Float, Float]:
    """Displacements within spans (F, 2), as (2, F, C), and the variance of a component, (F, C)."""
    span = spans.T[:, :, None] - middle
    near = _solved(fit.lower, _walk(span, p.times[:, :, None]) * rate)
    length = span[1] - span[0]
    off = length - added(near * fit.length[:, None])
    own = _walk(span, span) * rate - added(near * near)
    moved = [length * fit.mean[c] + added(near * fit.left[:, c, None]) for c in (0, 1)]
    return np.stack(moved), np.maximum(own, 0.0) + off**2 / fit.precision


def _over(spans: Float, middle: Float, p: Pairs) -> NDArray[np.bool_]:
    """Which pairs overlap which spans, (S, F, C)."""
    start, end = (spans[:, k, None] - middle for k in (0, 1))
    return np.asarray(p.filled[:, None] & (p.times[0][:, None] < end) & (p.times[1][:, None] > start))


def _covered(spans: Float, middle: Float, p: Pairs) -> Float:
    """Share of each span that lies under pairs, (F, C)."""
    ends = spans[:, :1] + np.diff(spans) * np.linspace(0.0, 1.0, PARTS + 1)
    parts = np.stack([ends[:, :-1], ends[:, 1:]], -1).reshape(-1, 2)
    return np.asarray(_over(parts, middle, p).any(0).reshape(len(spans), PARTS, -1).mean(1))
