"""TICOI at one pixel, compiled: filter the pairs, solve by reweighted least squares, and evaluate the windows."""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.median import make_full, median
from ...core._jit.simd import EIGHT, ONE, VECTOR
from ...core.grid import YEAR_DAYS
from .._numerics.banded import PIVOTS, factorise, solve, stride_of
from .._numerics.spline import bends, factorise_spline, row_of_window, value
from .._numerics.structs import FASTMATH, GAP, SCREENED, TOO_FEW
from .._observations import Arrays, Screened
from .._series_fit.model import ENOUGH
from ..screening import displacement_sigma
from .prior import Calendar, steps

Float = NDArray[np.float64]

SHORT = 180.0
"""The longest baseline that enters the first solution if `detect_temporal_decorrelation` is set [day]."""
TUKEY = 4.685
"""Tukey's constant: 95 % efficient on Gaussian errors."""
NORMAL_MEDIAN = 0.6745
"""Median of |z| for a standard normal z."""
SCALE_FLOOR = 1e-6
"""A scatter of residuals below this is only rounding, and means that all pairs agree [m]."""
LEAST_NODES = 4
"""The fewest nodes that a cubic spline with not-a-knot end conditions needs."""


class DayNetwork(NamedTuple):
    """The network of pairs, with the times of their images rounded down to whole days."""

    order: NDArray[np.int64]
    """Indices that sort the pairs by their mid-dates."""
    ends: NDArray[np.int64]
    """The indices in `days` of each pair's first and second image, (2, pairs)."""
    days: Float
    baseline: Float
    """The time between the two images of each pair [day]."""
    rank: NDArray[np.int64]
    """The rank of each pair by its two dates. Pairs of the same dates share it: nothing may depend on their order."""


class Settings(NamedTuple):
    """`TicoiOptions` for compiled code."""

    stencil: Float
    """The coefficients of the regularisation, from `REGULARISATIONS`."""
    strength: float
    """Square of `coef`."""
    threshold: float
    most: int
    """The maximum number of solutions in the reweighting."""
    min_pairs: int
    min_count: float
    filter: int
    """The outlier filter, as an index into `FILTERS`."""
    detect: bool
    from_errors: bool
    weigh_again: bool
    with_prior: bool
    propagate: bool


@njit(nogil=True, cache=True, error_model="numpy")
def ticoi_pixels(
    data: Arrays,
    network: DayNetwork,
    screened: Screened,
    calendar: Calendar,
    windows: Any,
    settings: Settings,
    out: Any,
) -> None:
    """Run TICOI at every pixel and write the results to `out`. The function `ticoi` builds the tuple arguments."""
    order, ends, days, baseline, rank = network
    enough = max(settings.min_pairs, ENOUGH)
    in_time, flag, counts, passes, longest = out
    pairs, nodes, terms = order.size, days.size, settings.stencil.size
    use, node = np.empty(pairs, np.int64), np.empty(nodes, np.int64)
    d, e, weight, first_weight = np.empty((2, pairs)), np.empty((2, pairs)), np.empty((2, pairs)), np.empty((2, pairs))
    scratch, between = np.empty(pairs), np.empty((2, pairs), np.int64)
    widest = max(terms, np.max(ends[1] - ends[0]))
    bands, p = np.empty((2, (nodes + PIVOTS) * stride_of(widest + 1))), np.zeros((2, nodes))
    t, step, prior = np.empty(nodes), np.empty((2, nodes)), np.empty((nodes - 1, terms + 1))
    daily = np.empty(calendar.length)
    for pixel in range(flag.shape[1]):
        # 1. the pairs that may enter, as velocities
        valid, kept, longest[pixel] = screened.valid[pixel], screened.entered[pixel], screened.longest[pixel]
        counts[0, pixel], counts[1, pixel] = valid, valid - kept
        flag[:, pixel] = SCREENED if valid >= enough or kept < settings.min_pairs <= valid else TOO_FEW
        if kept < enough:
            continue
        count = 0
        for j in order:
            if screened.reasons[pixel, j] == 0 and ends[1, j] > ends[0, j]:
                use[count] = j
                d[0, count], d[1, count] = data.vx[j, pixel], data.vy[j, pixel]
                a, b = displacement_sigma(data, screened, j, pixel)
                e[0, count], e[1, count] = a * YEAR_DAYS / baseline[j], b * YEAR_DAYS / baseline[j]
                count += 1
        count = _delete_outliers(settings.filter, use[:count], d, e, scratch)
        counts[1, pixel] = valid - count
        if count < enough:
            continue
        last = _nodes(use[:count], ends, days, node, between, t)
        if last < LEAST_NODES:
            flag[:, pixel] = TOO_FEW
            continue
        # 2. the prior and the first weights; then displacements
        step[:], p[:] = 0.0, 0.0
        if settings.with_prior:
            counts[3, pixel] = steps(use[:count], d, calendar, rank, t[: last + 1], daily, step)
        for k in range(count):
            for c in range(2):
                d[c, k] *= baseline[use[k]] / YEAR_DAYS
        _first_weights(use[:count], baseline, e, settings, first_weight, weight)
        # 3. solve and weight in turn
        observed, matrices = (d, between, t[: last + 1], count), (bands, p, step, prior)
        passes[pixel], width = _invert(observed, first_weight, weight, scratch, matrices, settings)
        if width == 0:
            flag[:, pixel] = TOO_FEW
            continue
        # 4. the windows
        flag[:, pixel] = 0
        for k in range(count):
            counts[2, pixel] += weight[0, k] == 0.0 and weight[1, k] == 0.0
            for c in range(2):
                e[c, k] *= baseline[use[k]] / YEAR_DAYS
        observed_again = (use[:count], ends, between, d, e, weight)
        solution = (bands, width, p, t[: last + 1])
        _read_windows(windows, observed_again, solution, settings, in_time[:, :, pixel], flag[:, pixel])


@njit(nogil=True, cache=True, error_model="numpy")
def _delete_outliers(kind: Any, use: Any, v: Any, e: Any, scratch: Any) -> Any:
    """Move the pairs that the filter keeps to the front; returns how many."""
    count = use.size
    if kind == 0 or count == 0:
        return count
    middle, spread = np.empty(2), np.empty(2)
    for c in range(2):
        scratch[:count] = v[c, :count]
        middle[c] = median(scratch, count)
        for k in range(count):
            scratch[k] = abs(v[c, k] - middle[c])
        spread[c] = median(scratch, count)
    for k in range(count):
        scratch[k] = np.hypot(v[0, k], v[1, k])
    norm, mean, deviation = np.hypot(middle[0], middle[1]), np.mean(scratch[:count]), np.std(scratch[:count])
    kept = 0
    for k in range(count):
        if kind == 1:
            good = True
            for c in range(2):
                good &= NORMAL_MEDIAN * abs(v[c, k] - middle[c]) < 3.5 * spread[c]
        elif norm > 10.0:
            along = v[0, k] * middle[0] + v[1, k] * middle[1]
            good = along > np.sqrt(0.5) * scratch[k] * norm
        else:
            good = abs(scratch[k] - mean) < 3.0 * deviation
        if good:
            use[kept] = use[k]
            for c in range(2):
                v[c, kept], e[c, kept] = v[c, k], e[c, k]
            kept += 1
    return kept


@njit(nogil=True, cache=True, error_model="numpy")
def _nodes(use: Any, ends: Any, days: Any, node: Any, between: Any, t: Any) -> Any:
    """Write the days of the used images to `t`, and each pair's indices in `t` to `between`. Return the last index."""
    node[:] = -1
    for k in range(use.size):
        node[ends[0, use[k]]] = node[ends[1, use[k]]] = 0
    count = 0
    for i in range(node.size):
        if node[i] == 0:
            t[count], node[i] = days[i], count
            count += 1
    for k in range(use.size):
        between[0, k], between[1, k] = node[ends[0, use[k]]], node[ends[1, use[k]]]
    return count - 1


@njit(nogil=True, cache=True, error_model="numpy")
def _first_weights(use: Any, baseline: Any, e: Any, settings: Settings, prior: Any, weight: Any) -> Any:
    """Write the weights that follow from the errors to `prior`, and those for the first solution to `weight`."""
    count = use.size
    any_short = False
    for k in range(count):
        any_short |= baseline[use[k]] <= SHORT
    for c in range(2):
        low, high = np.min(e[c, :count]), np.max(e[c, :count])
        differ = high > low * (1.0 + 1e-9)  # by more than rounding
        for k in range(count):
            q = 1.0 - (e[c, k] - low) / (high - low) if settings.from_errors and differ else 1.0
            prior[c, k] = q
            weight[c, k] = 0.0 if settings.detect and any_short and baseline[use[k]] > SHORT else q


@njit(nogil=True, cache=True, error_model="numpy")
def _invert(observed: Any, prior_weight: Any, weight: Any, scratch: Any, solution: Any, settings: Settings) -> Any:
    """Solve by iteratively reweighted least squares.

    Changes: the cumulative displacements, the factorised band matrices and `weight`, all to those of the last solution.

    Returns the number of solutions and the width of the bands (0: the matrix is singular).
    """
    d, between, t, count = observed
    bands, p, step, prior = solution
    stencil, strength, again = settings.stencil, settings.strength, settings.weigh_again
    last = t.size - 1
    _regularise(t, stencil, strength, prior[:last])
    solutions, width = 0, 0
    while True:
        change = 0.0
        if solutions > 0:
            for c in range(2):
                _reweigh(d[c, :count], between, p[c], prior_weight[c], again, weight[c], scratch)
        width = _width(between, weight, count, stencil.size)
        for c in range(2):
            matrices = (bands[c], width, p[c], step[c], prior[:last])
            moved = _solve(d[c, :count], between, weight[c], matrices, (t, stencil, strength))
            if np.isnan(moved):
                return solutions, 0
            change = max(change, moved)
        solutions += 1
        if solutions == settings.most or (solutions > 1 and change <= settings.threshold) or count < last:
            return solutions, width


@njit(nogil=True, cache=True, error_model="numpy")
def _width(between: Any, weight: Any, count: Any, least: Any) -> Any:
    """Return the bandwidth of the normal matrix, which the pairs with nonzero weight and the regularisation set."""
    width = least
    for k in range(count):
        if weight[0, k] != 0.0 or weight[1, k] != 0.0:
            width = max(width, between[1, k] - between[0, k])
    return width + 1


@njit(nogil=True, cache=True, error_model="numpy")
def _regularise(t: Any, stencil: Any, strength: Any, prior: Any) -> Any:
    """Write the regularisation's part of the normal matrix, strength * mu^T mu, to `prior` in banded form.

    Row k of the difference operator mu starts at node k. Node 0, whose displacement is fixed at 0, drops out.
    """
    prior[:] = 0.0
    row = np.empty(stencil.size + 1)
    for k in range(t.size - stencil.size):
        _row(t, stencil, k, row)
        for a in range(row.size):
            for b in range(a, row.size):
                if k + a > 0:
                    prior[k + a - 1, b - a] += strength * row[a] * row[b]


@njit(nogil=True, cache=True, error_model="numpy")
def _row(t: Any, stencil: Any, k: Any, row: Any) -> Any:
    """Write row k of the regularisation: a difference of daily velocities, as factors on cumulative displacements."""
    row[:] = 0.0
    for m in range(stencil.size):
        c = stencil[m] / (t[k + m + 1] - t[k + m])
        row[m] -= c
        row[m + 1] += c


@njit(nogil=True, cache=True, error_model="numpy")
def _solve(d: Any, between: Any, weight: Any, matrices: Any, rows: Any) -> Any:
    """Solve for one component. Return the mean change of the displacements between images [m]; NaN if singular."""
    band, width, p, step, prior = matrices
    t, stencil, strength = rows
    last, stride = t.size - 1, stride_of(width)
    rhs, row = np.zeros(last + PIVOTS), np.empty(stencil.size + 1)
    band[: (last + PIVOTS) * stride] = 0.0
    for k in range(last):
        for m in range(prior.shape[1]):
            band[k * stride + m] = prior[k, m]
    for k in range(last + 1 - stencil.size):
        if step[k] != 0.0:
            _row(t, stencil, k, row)
            for a in range(row.size):
                if k + a > 0:
                    rhs[k + a - 1] += strength * step[k] * row[a]
    for k in range(d.size):
        # The weights multiply the rows of the system, so the normal equations get their squares.
        w = weight[k] * weight[k]
        if w == 0.0:
            continue
        # In cumulative displacements a pair is P[b] - P[a], so it adds at most three entries, however long it is. P[0]
        # = 0 is no unknown, hence the indices less one.
        a, b = between[0, k], between[1, k]
        band[(b - 1) * stride] += w
        rhs[b - 1] += w * d[k]
        if a > 0:
            band[(a - 1) * stride] += w
            band[(a - 1) * stride + b - a] -= w
            rhs[a - 1] -= w * d[k]
    if np.isnan(factorise(band, last, width, stride, band)):
        return np.nan
    solve(band, last, width, stride, rhs, ONE)
    change, before = 0.0, 0.0
    for k in range(last):
        moved = rhs[k] - p[k + 1]
        change += abs(moved - before)
        before = moved
        p[k + 1] = rhs[k]
    return change / last


@njit(nogil=True, cache=True, error_model="numpy")
def _reweigh(d: Any, between: Any, p: Any, prior: Any, again: Any, weight: Any, scratch: Any) -> Any:
    """Write Tukey's biweights, computed from the residuals of one component, to `weight`."""
    count = d.size
    for k in range(count):
        weight[k] = d[k] - (p[between[1, k]] - p[between[0, k]])
        scratch[k] = weight[k]
    middle = median(scratch, count)
    for k in range(count):
        scratch[k] = abs(weight[k] - middle)
    scale = median(scratch, count) / NORMAL_MEDIAN
    for k in range(count):
        z = weight[k] / (TUKEY * scale) if scale > SCALE_FLOOR else 0.0
        w = (1.0 - z * z) ** 2 if abs(z) <= 1.0 else 0.0
        weight[k] = w * prior[k] if again else w


@njit(nogil=True, cache=True, error_model="numpy")
def _read_windows(windows: Any, observed: Any, solution: Any, settings: Settings, answers: Any, flag: Any) -> None:
    """Write the velocities, sums of weights, errors and count of one pixel's windows to the rows of `answers`."""
    edges, opened, closed = windows
    use, ends, between, d, e, weight = observed
    bands, width, p, t = solution
    last = t.size - 1
    x = t[1:]
    spline = np.empty((4, last))
    factorise_spline(x, spline)
    curves, second = np.zeros((4, last)), np.empty((4, last))
    curves[:2] = p[:, 1 : last + 1]
    _cover(between, weight, use.size, curves[2:])
    for c in range(4):
        bends(x, spline, curves[c], second[c])
    both = 0.5 * (weight[0, : use.size] + weight[1, : use.size])
    starts, stops = _sum_weights_until(ends[0][use], ends[1][use], both, ends.max() + 1)
    good = np.empty(edges.shape[0], np.int64)
    valid = 0
    for w in range(edges.shape[0]):
        start, end = edges[w, 0], edges[w, 1]
        count = starts[closed[w]] - stops[opened[w]]
        answers[6, w] = max(count, 0.0)
        if start < x[0] or end > x[last - 1] or count < settings.min_count or count <= 0.0:
            flag[w] = GAP
            continue
        good[valid] = w
        valid += 1
        i, j = np.searchsorted(x[1:-1], start, "right"), np.searchsorted(x[1:-1], end, "right")
        to_year = YEAR_DAYS / (end - start)
        for c in range(4):
            gained = value(x, curves[c], second[c], j, end) - value(x, curves[c], second[c], i, start)
            answers[c, w] = gained * to_year if c < 2 else max(gained, 0.0)
    if settings.propagate:
        noise = np.empty((2, use.size))
        for c in range(2):
            for k in range(use.size):
                r = d[c, k] - (p[c, between[1, k]] - p[c, between[0, k]])
                # The middle of the sandwich H^-1 A^T W² C W² A H^-1. C is the stated variance or the squared residual,
                # whichever is larger.
                noise[c, k] = weight[c, k] ** 4 * max(e[c, k] * e[c, k], r * r)
        _errors(edges, good[:valid], (x, spline), (bands, width, between, noise), answers[4:6])


@njit(nogil=True, cache=True, error_model="numpy")
def _cover(between: Any, weight: Any, count: Any, curves: Any) -> Any:
    """Sum the weights of the pairs that span each interval between images, and accumulate these sums over time."""
    for c in range(2):
        for k in range(count):
            # the first interval ends at node 1, which is position 0 here
            curves[c, between[0, k]] += weight[c, k]
            if between[1, k] < curves.shape[1]:
                curves[c, between[1, k]] -= weight[c, k]
        for _ in range(2):
            for i in range(1, curves.shape[1]):
                curves[c, i] += curves[c, i - 1]


@njit(nogil=True, cache=True, error_model="numpy", fastmath=FASTMATH)
def _errors(edges: Any, good: Any, spline: Any, solved: Any, errors: Any) -> None:
    """Propagate the noise of the pairs through the inverse normal matrix to the errors of the windows in `good`."""
    bands, width, between, noise = solved
    n, lanes, stride = spline[0].size, VECTOR, stride_of(width)
    g, z, rows = np.empty(n), np.empty(n), np.zeros(n * lanes)
    h = np.zeros((1 + n + PIVOTS) * lanes)  # its first row is P = 0
    for first in range(0, good.size, lanes):
        part = good[first : first + lanes]
        for lane in range(part.size):
            row_of_window(spline, edges[part[lane]], z, g)
            for i in range(n):
                rows[i * lanes + lane] = g[i]
        for c in range(2):
            h[lanes : (n + 1) * lanes] = rows
            solve(bands[c], n, width, stride, h[lanes:], EIGHT)
            for lane in range(part.size):
                variance = 0.0
                for k in range(noise.shape[1]):
                    gained = h[between[1, k] * lanes + lane] - h[between[0, k] * lanes + lane]
                    variance += noise[c, k] * gained * gained
                w = part[lane]
                errors[c, w] = np.sqrt(variance) * YEAR_DAYS / (edges[w, 1] - edges[w, 0])


@njit(nogil=True, cache=True, error_model="numpy")
def _sum_weights_until(first: Any, second: Any, weight: Any, images: Any) -> Any:
    """Return, for each image, the total weight of the pairs that begin before it, and of those that end before it."""
    begun, ended = make_full(images + 1, 0.0), make_full(images + 1, 0.0)
    for j in range(weight.size):
        begun[first[j] + 1] += weight[j]
        ended[second[j] + 1] += weight[j]
    for i in range(images):
        begun[i + 1] += begun[i]
        ended[i + 1] += ended[i]
    return begun, ended
