"""The robust loop of the adaptive estimator at one pixel, compiled.

A pair is the difference of the positions of two images, and a position lies between two knots. So everything per pair
is done with positions of images, and knots are met once per image: sums over the pairs of an image first, then their
share in its two knots. Displacements are relative to the median velocity, which the prior does not see.
"""

from typing import Any

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.simd import FOUR, TWO, add_to, lane, lanes_of, load, store
from .._numerics.banded import PIVOTS, factorise, solve
from .._numerics.median import (
    MIN_SOURCE,
    RANDOM,
    RAYLEIGH_MEDIAN,
    SCALE_FLOOR,
    UNEVEN,
    by_month,
    clear,
    copy,
    extremes,
    make_full,
    median,
    scatter,
)
from .._numerics.structs import FUSED, JIT, Cell, Tuning
from .gap_errors import between_knots

ASTRAY = 12.0
"""Months whose residuals are so many times those of quiet months: the fit has lost them. Real months differ by ten."""
CONFIRMED = 0.3
"""Least share of its pairs, by robust weight, that must agree on where an image is."""
REDUNDANT = 2.5
"""Pairs per knot from which a source may prove better than its stated errors. The fit can follow the noise of a chain
of consecutive pairs, as radars give them, and its small residuals would earn the chain ever more weight."""
TAILS = 4.0
"""Degrees of freedom of the Student law of velocity steps, once a jump was seen: of these, one is worth many small."""
FOLLOWING = 7
"""Passes in which the walk may follow the pairs of each month, before these are judged."""


@njit(**JIT)
def fit(cell: Cell, tuning: Tuning, kappas: Any, unit: Any, sources: Any) -> Any:
    """Leave the solution, its factorised matrix and its weights, all of the same pass.

    Parameters
    ----------
    cell : Cell
        Its pairs; all else is filled.
    tuning : Tuning
    kappas : (K,) float64
        Candidates, ascending.
    unit : (n - 1,) float64
        Strength of the prior for kappa = 1; it is weakened where the velocity jumps.
    sources : int
        Data sources.

    Returns
    -------
    scale, kappa : float
        Robust scale of the residuals (NaN: the matrix is singular), smoothness.
    """
    precision, source, rho = cell.precision, cell.source, cell.rho
    count, huber_passes, kappa = precision.size, tuning.huber_passes, tuning.start_kappa
    clear(cell.band, (cell.n + 1 + PIVOTS) * cell.stride)
    # 1. weights from the median velocity
    _lengths(cell)
    scale = _scale(rho, cell.scratch)
    _reweigh(cell, scale, tuning.huber, 0.0)
    # 2. solve and weight in turn; the smoothness is chosen once
    strength, factors = 1.0 / kappa**2, make_full(sources, 1.0)  # of the prior, in units
    for turn in range(tuning.max_passes):
        # The pass that chose kappa has left its solution.
        if turn != huber_passes + 2:
            assemble(cell)
            if np.isnan(solve_walk(cell, unit, strength)):
                return np.nan, kappa
        residuals(cell)
        if sources > 1 and turn in (huber_passes - 1, huber_passes + 1):
            _balance(cell, sources, factors)
        scale = _scale(rho, cell.scratch)
        settled = turn >= huber_passes + 3 and _has_converged(cell, scale, tuning)
        _reweigh(cell, scale, tuning.huber, 0.0 if turn < huber_passes else tuning.tukey)
        # Inflated errors must not over-smooth the early passes: the redescending weights would reject the signal
        # and never recover. Hence min(1, s)^2 until kappa is chosen.
        strength = ((min(1.0, scale) if turn <= huber_passes else scale) / kappa) ** 2
        if turn == huber_passes + 1:
            assemble(cell)
            # The first passes were loose on purpose: most ice is smoother.
            kappa = _choose(cell, kappas, 0.7 * kappa, scale**2, unit)
        if settled:
            break
    assemble(cell)
    if np.isnan(solve_walk(cell, unit, (scale / kappa) ** 2)):
        return np.nan, kappa
    # 3. are there months whose pairs the fit has lost?
    months = by_month(cell)
    scales, buffer = make_full(months.begin.size - 1, 0.0), make_full(2 * count, 0.0)
    residuals(cell)
    if sources > 1:
        # As given: a source that alone has seen a surge is no worse than the others.
        for j in range(count):
            rho[j] *= factors[source[j]]
    quiet = scatter(cell, months, buffer, scales)
    copy(scales, buffer)
    if median(buffer, scales.size) <= RANDOM and not extremes(scales)[1] > max(ASTRAY * quiet, 1.0):
        return scale, kappa
    for j in range(count):
        precision[j] *= factors[source[j]] ** 2
    return _follow(cell, tuning, kappas, unit, sources, (months, scales, buffer))


@njit(**JIT, inline="always")
def _follow(cell: Cell, tuning: Tuning, kappas: Any, unit: Any, sources: Any, local: Any) -> Any:
    """Fit once more where the pairs of some months are far off: as `fit`.

    First the walk may follow them: a pair is an outlier only beside those of its own months, so most of them always
    count, and the smoothness is chosen beyond the usual. A surge is then followed. What still scatters has errors of
    its own, or, where nothing agrees, tells nothing.
    """
    image1, image2, precision, weight, rho = cell.image1, cell.image2, cell.precision, cell.weight, cell.rho
    huber, tukey, kappa = tuning.huber, tuning.tukey, tuning.start_kappa
    months, scales, buffer = local
    month, loosest = months.month, kappas[kappas.size - 1]
    wider = make_full(kappas.size + 10, 0.0)
    copy(kappas, wider)
    for k in range(1, 11):
        wider[kappas.size + k - 1] = loosest * 2.0 ** (0.5 * k)
    _lengths(cell)
    quiet = scatter(cell, months, buffer, scales)
    for turn in range(FOLLOWING):
        for j in range(image1.size):
            z = rho[j] / max(min(scales[month[image1[j]]], scales[month[image2[j]]]), quiet)
            left = max(1.0 - (z / tukey) * (z / tukey), 0.0)
            weight[j] = precision[j] * (left * left if turn > 3 else 1.0 / max(1.0, z / huber))
        assemble(cell)
        kappa = _choose(cell, wider, kappa, min(quiet, 1.0) ** 2, unit)
        residuals(cell)
        quiet = scatter(cell, months, buffer, scales)
    if sources > 1:
        _balance(cell, sources, make_full(sources, 1.0))
        quiet = scatter(cell, months, buffer, scales)
    useless = make_full(image1.size, 0)
    for j in range(image1.size):
        own = min(scales[month[image1[j]]], scales[month[image2[j]]]) / quiet
        useless[j] = own > RANDOM
        if own > UNEVEN:
            precision[j] /= own * own
            rho[j] /= own
    return _settle(cell, tuning, kappas, unit, useless, quiet, min(kappa, loosest))


@njit(**JIT, inline="always")
def _settle(cell: Cell, tuning: Tuning, kappas: Any, unit: Any, useless: Any, scale: Any, kappa: Any) -> Any:
    """The robust loop after `_follow`, with a prior that allows jumps: as `fit`."""
    image1, image2, precision, weight = cell.image1, cell.image2, cell.precision, cell.weight
    count, uniform, given, kept = image1.size, unit[0], make_full(precision.size, 0.0), make_full(precision.size, 0.0)
    copy(precision, given)
    for turn in range(tuning.max_passes):
        settled = turn > 3 and _has_converged(cell, scale, tuning)
        _reweigh(cell, scale, tuning.huber, tuning.tukey)
        if turn > 0:
            _isolate(cell, useless)
        for j in range(count):
            if useless[j]:
                weight[j] = 0.0
        assemble(cell)
        _loosen(cell, uniform, kappa, unit)
        if turn < 4:
            kappa = _choose(cell, kappas, kappa, scale**2, unit)
        elif np.isnan(solve_walk(cell, unit, (scale / kappa) ** 2)):
            return np.nan, kappa
        if settled:
            break
        _, stiffest = extremes(unit)
        for j in range(count):
            # Where the velocity jumped between two knots, a straight line misses the position of an image.
            blur = 0.0
            for i in (image1[j], image2[j]):
                blur += between_knots(cell, unit, stiffest, cell.knot[i], cell.fraction[i])
            precision[j] = 1.0 / (1.0 / given[j] + blur)
            kept[j] = 0.0 if useless[j] else 1.0
        residuals(cell)
        scale, _ = estimate_inlier_scale(cell, kept)
    return scale, kappa


@njit(**JIT)
def _lengths(cell: Cell) -> Any:
    """Residuals of the median velocity."""
    dx, dy, precision, rho = cell.dx, cell.dy, cell.precision, cell.rho
    for j in range(precision.size):
        rho[j] = np.sqrt((dx[j] * dx[j] + dy[j] * dy[j]) * precision[j])


@njit(**JIT)
def _loosen(cell: Cell, uniform: Any, kappa: Any, unit: Any) -> Any:
    """Weaken the prior where the velocity has jumped: steps follow a Student law, not a normal one."""
    p = cell.p
    for k in range(cell.n - 1):
        size = 0.0
        for c in range(2):
            at = 2 * k + c
            size += (p[at] - 2.0 * p[at + 2] + p[at + 4]) ** 2
        # The reweighting for Student's t is (nu + p) / (nu + z²), with p = 2 components.
        unit[k] = uniform * (TAILS + 2.0) / (TAILS + size * uniform / kappa**2)


@njit(**JIT)
def _isolate(cell: Cell, useless: Any) -> Any:
    """Mark all pairs of images that most of their pairs contradict: a free walk can always agree with one of them."""
    image1, image2, sums = cell.image1, cell.image2, cell.sums
    clear(sums, sums.size)
    for j in range(image1.size):
        for i in (image1[j], image2[j]):
            sums[2 * i] += 1.0
            sums[2 * i + 1] += 0.0 if useless[j] else cell.weight[j] / cell.precision[j]
    for j in range(image1.size):
        for i in (image1[j], image2[j]):
            if sums[2 * i] >= 4.0 and sums[2 * i + 1] < CONFIRMED * sums[2 * i]:
                useless[j] = True


@njit(**JIT)
def _scale(rho: Any, scratch: Any) -> Any:
    copy(rho, scratch)
    return max(median(scratch, rho.size) / RAYLEIGH_MEDIAN, SCALE_FLOOR)


@njit(**JIT)
def estimate_inlier_scale(cell: Cell, weight: Any) -> Any:
    """The scale of the pairs that keep weight, and their number: outliers shift the median of all."""
    scratch, kept = cell.scratch, 0
    for j in range(weight.size):
        if weight[j] > 0.0:
            scratch[kept] = cell.rho[j]
            kept += 1
    return max(median(scratch, kept) / RAYLEIGH_MEDIAN, SCALE_FLOOR), kept


@njit(**JIT)
def _balance(cell: Cell, sources: Any, factors: Any) -> Any:
    """Bring the errors of every source to its own scatter, relative to that of all pairs; multiplies `factors`."""
    source, rho, scratch = cell.source, cell.rho, cell.scratch
    total = _scale(rho, scratch)
    for number in range(sources):
        count, knots, last = 0, 0, -1
        for j in range(source.size):
            if source[j] == number:
                knots += cell.knot[cell.image1[j]] != last
                last = cell.knot[cell.image1[j]]
                scratch[count] = rho[j]
                count += 1
        if count < MIN_SOURCE:
            continue
        ratio = max(median(scratch, count) / RAYLEIGH_MEDIAN, SCALE_FLOOR) / total
        if count < REDUNDANT * knots:
            # Small residuals understate the scale that the errors get in the end: it lies between theirs and 1.
            ratio = max(ratio, 1.0 / (factors[number] * max(total, np.sqrt(total))))
        factors[number] *= ratio
        for j in range(source.size):
            if source[j] == number:
                cell.precision[j] /= ratio * ratio
                rho[j] /= ratio


@njit(**FUSED, forceinline=True)
def _robust(rho: Any, scale: Any, huber: Any, tukey: Any) -> Any:
    """Weight of a residual: Tukey's, or Huber's where `tukey` is 0."""
    z = rho * (1.0 / (scale * (tukey if tukey > 0.0 else huber)))
    left = max(1.0 - z * z, 0.0)
    return left * left if tukey > 0.0 else 1.0 / max(1.0, z)


@njit(**FUSED)
def _reweigh(cell: Cell, scale: Any, huber: Any, tukey: Any) -> Any:
    """Weights from the residuals."""
    for j in range(cell.rho.size):
        cell.weight[j] = _robust(cell.rho[j], scale, huber, tukey) * cell.precision[j]


@njit(**FUSED)
def _has_converged(cell: Cell, scale: Any, tuning: Tuning) -> Any:
    """Whether Tukey's weights would hardly change. Apart from `_reweigh`, which without a sum works on vectors."""
    change = 0.0
    for j in range(cell.rho.size):
        change += abs(_robust(cell.rho[j], scale, tuning.huber, tuning.tukey) - cell.weight[j] / cell.precision[j])
    return change / cell.rho.size < tuning.tolerance


@njit(**FUSED)
def assemble(cell: Cell) -> Any:
    """Normal matrix (without the prior) and right-hand sides from the weights."""
    knot, fraction, sums = cell.knot, cell.fraction, cell.sums
    normal, rhs, stride = cell.normal, cell.rhs, cell.stride
    clear(normal, (cell.n + 1 + PIVOTS) * stride)
    clear(rhs, rhs.size)
    clear(sums, sums.size)
    for i in range(knot.size):
        a, f, leaving = knot[i], fraction[i], lanes_of(FOUR)
        for j in range(cell.begin[i], cell.begin[i + 1]):
            w, k = cell.weight[j], cell.image2[j]
            weighted = w * lanes_of((cell.dx[j], cell.dy[j], 1.0, 0.0))
            leaving += weighted
            add_to(sums, 4 * k, weighted)
            # A pair's row is u2 - u1, where u interpolates an image between two knots. Of w (u2 - u1)(u2 - u1)^T, only
            # the cross term -w u1 u2^T has to be added pair by pair.
            at, late = a * stride + knot[k] - a, w * fraction[k]
            normal[at] -= (1.0 - f) * (w - late)
            normal[at + stride - 1] -= f * (w - late)
            normal[at + 1] -= (1.0 - f) * late
            normal[at + stride] -= f * late
        add_to(sums, 4 * i, lanes_of((-1.0, -1.0, 1.0, 0.0)) * leaving)
    # These were first images times second ones; the transpose adds what fell on the diagonal and left of it.
    for row in range(cell.n + 1):
        at = row * stride
        transposed = lanes_of((normal[at], normal[at + stride - 1], 0.0, 0.0))
        store(cell.diagonals, 4 * row, load(normal, at, FOUR) + transposed)
        normal[at + stride - 1] = 0.0
    for i in range(knot.size):
        # The terms w u u^T and the right-hand sides need only the sums over the pairs of each image.
        a, f, w, moved = knot[i], fraction[i], sums[4 * i + 2], load(sums, 4 * i, TWO)
        cell.diagonals[a, 0] += w * (1.0 - f) * (1.0 - f)
        cell.diagonals[a, 1] += w * f * (1.0 - f)
        cell.diagonals[a + 1, 0] += w * f * f
        add_to(rhs, 2 * a, (1.0 - f) * moved)
        add_to(rhs, 2 * a + 2, f * moved)


@njit(**FUSED)
def factorise_walk(cell: Cell, unit: Any, strength: Any) -> Any:
    """Factorise with the prior, `strength` times `unit`: second differences of P, the first -2 P1 + P2 as P0 = 0.

    Returns log det H less that of the prior, but for a constant; or NaN.
    """
    n, stride = cell.n, cell.stride
    # Strengths of the differences that end at a knot, have it in their middle, and begin there.
    ending, middle = 0.0, 0.0
    for k in range(n + 1):
        beginning = strength * unit[k] if k < n - 1 else 0.0
        # A row of D^T S D for the stencil (1, -2, 1). It is added to the saved diagonals, so that another strength can
        # be tried without assembling the pairs again.
        prior = lanes_of((ending + 4.0 * middle + beginning, -2.0 * (middle + beginning), beginning, 0.0))
        store(cell.normal, k * stride, load(cell.diagonals, 4 * k, FOUR) + prior)
        ending, middle = middle, beginning
    return factorise(cell.normal[stride:], n, cell.width, stride, cell.band) - (n - 1) * np.log(strength)


@njit(**JIT)
def solve_walk(cell: Cell, unit: Any, strength: Any) -> Any:
    """P of both components; leaves and returns what `factorise_walk` does."""
    p, log_det = cell.p, factorise_walk(cell, unit, strength)
    copy(cell.rhs, p)
    p[0] = p[1] = 0.0  # knot 0 is where displacement is counted from
    solve(cell.band, cell.n, cell.width, cell.stride, p[2:], TWO)
    return log_det


@njit(**FUSED)
def residuals(cell: Cell) -> Any:
    """Normalised residual lengths."""
    knot, at, p, rho = cell.knot, cell.at, cell.p, cell.rho
    for i in range(knot.size):
        a, b = load(p, 2 * knot[i], TWO), load(p, 2 * knot[i] + 2, TWO)
        store(at, 2 * i, a + cell.fraction[i] * (b - a))
    for j in range(rho.size):
        moved = load(at, 2 * cell.image2[j], TWO) - load(at, 2 * cell.image1[j], TWO)
        x, y = cell.dx[j] - lane(moved, 0), cell.dy[j] - lane(moved, 1)
        rho[j] = x * x + y * y
    for j in range(rho.size):  # apart, so that several roots are taken at once
        rho[j] = np.sqrt(rho[j] * cell.precision[j])


@njit(**JIT)
def _choose(cell: Cell, kappas: Any, start: Any, variance: Any, unit: Any) -> Any:
    """The kappa with the largest evidence, weights and scale frozen; leaves its solution.

    The evidence has one maximum, so the search climbs from `start`.
    """
    dx, dy, weight, p, best = cell.dx, cell.dy, cell.weight, cell.p, cell.best
    power = 0.0
    for j in range(dx.size):
        power += weight[j] * (dx[j] * dx[j] + dy[j] * dy[j])
    chosen = 0
    for k in range(kappas.size):
        if abs(np.log(kappas[k] / start)) < abs(np.log(kappas[chosen] / start)):
            chosen = k
    highest = _evidence(cell, variance, unit, variance / kappas[chosen] ** 2, power)
    copy(p, best)
    for step in (-1, 1):
        moved = False
        while 0 <= chosen + step < kappas.size:
            value = _evidence(cell, variance, unit, variance / kappas[chosen + step] ** 2, power)
            if not value > highest:
                break
            highest, chosen, moved = value, chosen + step, True
            copy(p, best)
        if moved:
            break
    copy(best, p)
    return kappas[chosen]


@njit(**JIT)
def _evidence(cell: Cell, variance: Any, unit: Any, strength: Any, power: Any) -> Any:
    """Log marginal likelihood of both components, but for a constant; -inf where the matrix is singular."""
    log_det = solve_walk(cell, unit, strength)
    if np.isnan(log_det):
        return -np.inf
    # At the solution misfit and roughness together are what the data hold less what the solution explains.
    misfit = power
    for k in range(2, 2 * (cell.n + 1)):
        misfit -= cell.rhs[k] * cell.p[k]
    # Each of the two components contributes half of log_det.
    return -misfit / (2.0 * variance) - log_det
