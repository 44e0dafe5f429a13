"""Amplitude and phase of the season from the joint model: random walk and sinusoid in one system, compiled.

Afterwards a sinusoid finds only what the smoothness prior has left of it. Here each pair also holds the integral of
a cos + b sin over its interval, without a prior; the band factorisation stays and is bordered by two columns. The
smoothness is chosen again, because a walk beside a sinusoid is stiffer. The amplitude is that of the annual
harmonic of the whole model.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import EIGHT, FOUR, VECTOR, add_to, lane, lanes_of, load, store
from .._numerics.banded import PIVOTS, solve
from .._numerics.median import clear
from .._numerics.structs import FUSED, JIT, Cell, Fitted
from .image_errors import at_image, correlate, solve_knots, to_knots
from .irls import factorise_walk

Float = NDArray[np.float64]

JULIAN_YEAR = 365.25
OMEGA = 2 * np.pi / JULIAN_YEAR


def harmonic(knots: Float, begin: float = -np.inf, end: float = np.inf) -> Float:
    """Annual cosine and sine [m/day] of a motion on knots [day]: (2, n + 1), to be multiplied with P.

    Least squares from `begin` to `end` together with a constant and a trend.

    Examples
    --------
    >>> knots = np.arange(0.0, 1470.0, 10.0)
    >>> p = 3 * knots + 0.5 * np.sin(OMEGA * knots) / OMEGA
    >>> (harmonic(knots) @ p).round(3) + 0.0
    array([0.5, 0. ])
    """
    edges = np.clip(knots, begin, end)
    used = np.diff(edges) > 0
    start, stop = edges[:-1][used], edges[1:][used]
    part, middle = stop - start, 0.5 * (start + stop)
    damping = np.sinc(OMEGA * part / 2 / np.pi)  # of a mean over an interval
    cosine, sine = damping * np.cos(OMEGA * middle), damping * np.sin(OMEGA * middle)
    root = np.sqrt(part)[:, None]
    rows = root * np.stack([cosine, sine, np.ones_like(middle), middle - middle.mean()], 1)
    weights = np.zeros((2, knots.size - 1))
    weights[:, used] = np.linalg.pinv(rows)[:2] * root[:, 0] / np.diff(knots)[used]
    # The weights apply to the differences of P; summing by parts moves them onto P itself.
    functional = np.zeros((2, knots.size))
    functional[:, 1:] += weights
    functional[:, :-1] -= weights
    return functional


@njit(**JIT, inline="always")
def season(cell: Cell, fitted: Fitted, kappas: Any, wave: Any, out: Any) -> Any:
    """Fill the first seven of `out`, if there is a solution: cosine and sine of x and y [m/day]; their covariances.

    Parameters
    ----------
    cell, fitted, kappas
        As for `join`.
    wave : (position, functional, beta)
        Integrals of cos and sin at every image (M, 2), `harmonic`, and the unit matrix.
    """
    model, means, covariance = np.empty((4, 2)), np.empty((2, 2)), np.empty((2, 2))
    if not join(cell, fitted, kappas, wave[0], model):
        return
    read(cell, fitted, wave, model, means, covariance)
    for h in range(2):
        out[h], out[2 + h] = means[h, 0], means[h, 1]
        for c in range(h, 2):
            out[4 + h + c] = covariance[h, c]


@njit(**FUSED)
def join(cell: Cell, fitted: Fitted, kappas: Any, at: Any, model: Any) -> Any:
    """Fit walk and sinusoid, the walk at least as stiff as alone. Returns whether there is a solution.

    `cell.border` is left with Z (2 columns) and H^-1 f, in rows of `VECTOR`.

    Parameters
    ----------
    cell : Cell
    fitted : Fitted
    kappas : (K,) float64
        Candidates, ascending.
    at : (M, 2) float64
        Integrals of cos and sin at every image.
    model : (4, 2) float64
        Left with the first row of K, beta of x and y, the second row of K.
    """
    kappa, variance, columns, sums = fitted.kappa, fitted.scale**2, cell.border, cell.buffers[1]
    cosine, sine, power = lanes_of(FOUR), lanes_of(FOUR), 0.0
    clear(sums, sums.size)
    for j in range(cell.weight.size):
        w, i, k, x, y = cell.weight[j], cell.image1[j], cell.image2[j], cell.dx[j], cell.dy[j]
        a, b = at[k, 0] - at[i, 0], at[k, 1] - at[i, 1]
        weighted = w * lanes_of((a, b, x, y))
        cosine, sine, power = cosine + a * weighted, sine + b * weighted, power + w * (x * x + y * y)
        add_to(sums, VECTOR * i, -1.0 * weighted)
        add_to(sums, VECTOR * k, weighted)
    s = cosine, sine  # the rows of S^T W S and S^T W y
    to_knots(cell, sums, columns)
    highest = -np.inf
    for index in range(kappas.size - 1, -1, -1):
        if kappas[index] > 1.001 * kappa:  # a kappa from a guide was rounded
            continue
        value = _solve_bordered(cell, s, fitted.unit, variance / kappas[index] ** 2, variance, power, model)
        if not value > highest:
            break
        highest, kappa = value, kappas[index]
    evidence = _solve_bordered(cell, s, fitted.unit, variance / kappa**2, variance, power, model)
    for k in range(cell.n + 1):
        store(columns, VECTOR * k, load(cell.buffers[0], 4 * k, FOUR))
    return np.isfinite(evidence)


@njit(**FUSED)
def read(cell: Cell, fitted: Fitted, wave: Any, model: Any, means: Any, covariance: Any) -> Any:
    """F linear functionals of walk and sinusoid after `link` and `join`, and their covariance.

    Parameters
    ----------
    cell, fitted, model
        As `join` leaves them.
    wave : (position, functional, beta)
        Integrals of cos and sin at every image (M, 2); factors of P (F, n + 1), and of the cosine and sine (F, 2).
    means : (F, 2) float64
        To be filled, x and y.
    covariance : (F, F) float64
        To be filled, for one component.
    """
    (integrals, functional, beta), (rhs, at, _, sums), z = wave, cell.buffers, cell.border
    size, count, knots = cell.knot.size, functional.shape[0], cell.n + 1
    det = model[0, 0] * model[3, 1] - model[0, 1] * model[3, 0]
    gain, response = np.empty((2, VECTOR)), np.empty((count, size))
    for start in range(0, count, VECTOR):
        stop = min(start + VECTOR, count)
        clear(rhs, rhs.size)
        store(gain, 0, lanes_of(EIGHT))
        store(gain, VECTOR, lanes_of(EIGHT))
        for f in range(start, stop):
            walk = lanes_of(FOUR)
            for k in range(1, knots):
                walk += functional[f, k] * load(z, VECTOR * k, FOUR)
                rhs[VECTOR * k + f - start] = functional[f, k]
            a, b = beta[f, 0] - lane(walk, 0), beta[f, 1] - lane(walk, 1)  # beta - Z^T g; the gain is K^-1 of it
            for c in range(2):
                means[f, c] = lane(walk, 2 + c) + a * model[1 + c, 0] + b * model[1 + c, 1]
            gain[0, f - start] = (model[3, 1] * a - model[0, 1] * b) / det
            gain[1, f - start] = (model[0, 0] * b - model[3, 0] * a) / det
        # How sinusoid and walk respond to these functionals, then both at the images.
        cosine, sine = load(gain, 0, EIGHT), load(gain, VECTOR, EIGHT)
        solve_knots(cell, rhs)
        for k in range(1, knots):
            add_to(rhs, VECTOR * k, -z[VECTOR * k] * cosine - z[VECTOR * k + 1] * sine)
        for i in range(size):
            store(at, VECTOR * i, at_image(cell, rhs, i) + integrals[i, 0] * cosine + integrals[i, 1] * sine)
            for f in range(start, stop):
                response[f, i] = at[VECTOR * i + f - start]
        # The covariance is scale² times the inverse of the system, plus the image errors seen through both responses.
        correlate(cell, fitted)
        for g in range(stop):
            total = beta[g, 0] * cosine + beta[g, 1] * sine
            for k in range(1, knots):
                total += functional[g, k] * load(rhs, VECTOR * k, EIGHT)
            total = fitted.scale**2 * total
            for i in range(size):
                total += response[g, i] * load(sums, VECTOR * i, EIGHT)
            for f in range(start, stop):
                covariance[f, g] = covariance[g, f] = lane(total, f - start)


@njit(**FUSED)
def _solve_bordered(cell: Cell, s: Any, unit: Any, strength: Any, variance: Any, power: Any, model: Any) -> Any:
    """Evidence of the joint model; leaves Z and H^-1 f in the first buffer, in rows of four, and beta in `model`."""
    rhs, columns, log_det = cell.buffers[0], cell.border, factorise_walk(cell, unit, strength)
    if np.isnan(log_det):
        return np.nan
    for k in range(cell.n + 1 + PIVOTS):
        store(rhs, 4 * k, load(columns, VECTOR * k, FOUR))
    store(rhs, 0, lanes_of(FOUR))
    solve(cell.band, cell.n, cell.width, cell.stride, rhs[4:], FOUR)
    # The system is [[H, B], [B^T, S^T W S]], where B couples walk and sinusoid. Eliminating the walk by Z = H^-1 B
    # keeps H banded, and leaves the 2 x 2 Schur complement K = S^T W S - B^T Z for beta.
    (cosine, sine), misfit = s, power
    for row in range(VECTOR, VECTOR * (cell.n + 1), VECTOR):
        solved = load(rhs, row // 2, FOUR)
        cosine, sine = cosine - columns[row] * solved, sine - columns[row + 1] * solved
        misfit -= columns[row + 2] * lane(solved, 2) + columns[row + 3] * lane(solved, 3)
    cc, cs, sc, ss = lane(cosine, 0), lane(cosine, 1), lane(sine, 0), lane(sine, 1)
    det = cc * ss - cs * sc
    if not det > 0.0:
        return np.nan
    for c in range(2):
        a, b = lane(cosine, 2 + c), lane(sine, 2 + c)
        model[1 + c, 0], model[1 + c, 1] = (ss * a - cs * b) / det, (cc * b - sc * a) / det
        misfit -= model[1 + c, 0] * a + model[1 + c, 1] * b
    model[0, 0], model[0, 1], model[3, 0], model[3, 1] = cc, cs, sc, ss
    # The determinant of the whole system is det H det K.
    return -misfit / (2.0 * variance) - log_det - np.log(det)
