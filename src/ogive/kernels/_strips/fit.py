"""Matching one strip: a curved window, narrow across the flow and long along it, on one side of the outline.

Its displacement is a parabola along each axis of the strip, so the value in the middle is neither the mean over a
curved profile, nor that of a window that the margin has cut off on one side. Whole pixels are searched with the inner
half of the strip (`search`); Gauss-Newton steps with the gradients of image 1 then fit all terms.
"""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    Vector,
    allocate_padded,
    floor,
    gather_four,
    load,
    multiply_add,
    single,
    store,
    store_positions,
    total,
    zero_vectors,
)
from .._refinement.blocks import slope_taps, weigh_four
from .._refinement.icgn import taps
from .pixels import (
    ACROSS,
    ALONG,
    LISTED,
    OWN,
    SLOPE_ACROSS,
    SLOPE_ALONG,
    Images,
    Strip,
    Table,
    X,
    Y,
    allocate_table,
    keep_steep_pixels,
    list_pixels,
    select_template,
)
from .search import RANGE, SIDE, Trial, find_peak, sum_products

Float = NDArray[np.float64]
Three = tuple[Vector, Vector, Vector]
Five = tuple[Vector, Vector, Vector, Vector, Vector]

POWERS = ((0, 0), (1, 0), (2, 0), (0, 1), (0, 2))
"""The terms of each component, as powers of n and a: n runs across the strip and a along it, both from -1 to 1."""
TERMS = len(POWERS)
UNKNOWNS = 2 * TERMS
SHEAR_TERM = POWERS.index((1, 0))
_MOMENT_POWERS = (*POWERS, (3, 0), (4, 0), (0, 3), (0, 4), (1, 1), (1, 2), (2, 1), (2, 2))
"""The products of two terms, in the order of `_sum_moments`."""
_MOMENT_OF = np.array([[_MOMENT_POWERS.index((n + m, a + b)) for m, b in POWERS] for n, a in POWERS])
"""The place of the product of each two terms among these."""
WEIGHT, DOWN, RIGHT, MOVED, MOVED_SLOPE, RESIDUAL, ROWS = range(LISTED, LISTED + 7)
"""Further rows of the table of pixels, and the number of all: the weight in the fit; the fractions of the displacement
[px]; texture 2 there, and its derivative along the strip; and what the fit leaves."""
DY, DX, VARIANCE_ALONG, VARIANCE_ACROSS, CORR, CORR_ALONG, CORR_CORE, PEAK_RATIO, PIXELS, FINENESS, LAST_STEP = range(
    11
)
MISFIT, MISFIT_VARIANCE, RESULTS = range(LAST_STEP + 1, LAST_STEP + 4)
"""Columns of the result. Variances are per variance of the noise; `CORR_ALONG` and `CORR_CORE` correlate the
derivatives along the strip, which medial moraines and the margin itself do not have. `FINENESS` is the
squared gradient per squared value, as the geometric mean of its principal directions. `MISFIT` is the RMS difference
between the parabola and the motion of the middle third, along the strip [px]."""
REACH = 24
"""No pixel is read farther than this from the centre of a search [px]."""
MAX_MOTION_PX = REACH - RANGE - 3
"""The most that the fit may move a pixel: what the search and the taps of the spline leave of `REACH`."""
CLEAR_PEAK = 0.5
"""A correlation that ends the search."""
MIN_PEAK_SIGMAS = 3.3
"""Lower peaks are not refined: the best of some hundred unrelated displacements reaches that."""
MAX_STEPS = 6
CONVERGED_PX = 0.03
SHAPE_STEP_WEIGHT = 0.25
"""The share of a step of any term but the constant ones that counts against `CONVERGED_PX`."""
PHASES = 512
"""Places between two pixels at which texture 2 is sampled. Stored matches have these, and a resumed run must agree."""
MIN_GAIN = 0.4
"""Steps are divided by the share of texture 1 that texture 2 shows, but by no less than this."""


class Work(NamedTuple):
    """The arrays in which a strip is matched."""

    pixels: Table
    template: Table
    positions: NDArray[np.int64]
    """Flat positions of the displaced pixels in the images."""
    surface: Table
    moments: Float
    """(3, moments): of the squared derivative along the strip, of the product of both, and of the square across."""
    inverse: Float
    """The inverse of the damped normal matrix."""
    terms: Float
    """The terms along the strip, then across it [px]."""
    pull: Float
    """The right-hand side of the normal equations."""


def allocate_work(half_width: float, half_length: float, pairs: int) -> Work:
    """Return the arrays for strips of this size [px]."""
    pixels = allocate_table(ROWS, half_width, half_length, pairs)
    return Work(
        pixels=pixels,
        template=allocate_table(OWN + 1, half_width, half_length, pairs),
        positions=allocate_padded(pixels.shape[1], np.int64),
        surface=allocate_padded((SIDE, SIDE)),
        moments=np.zeros((3, len(_MOMENT_POWERS))),
        inverse=np.zeros((UNKNOWNS, UNKNOWNS)),
        terms=np.zeros(UNKNOWNS),
        pull=np.zeros(UNKNOWNS),
    )


@njit(**LEAN)
def match_strips(
    images: Images, strips: Float, trials: Float, size: tuple[float, float], damping: Float, work: Work, out: Float
) -> None:
    """Match strips, and write the results to `out` (strips, RESULTS); rows without a peak are left as they are.

    Parameters
    ----------
    images : Images
    strips : (strips, 8) float64
        The fields of each `Strip`.
    trials : (strips, any, 4) float64
        Searches, in that order: centre dy, dx [px], NaN to skip it; shear [px/px]; range, 4 or 8 px.
    size : (float, float)
        Half the width and half the length [px].
    damping : (UNKNOWNS,) float64
        Added to the diagonal of the normal matrix.
    work : Work
    """
    half_width, half_length = size
    for k in range(len(strips)):
        fields = strips[k]
        result = out[k]
        strip = Strip(fields[0], fields[1], fields[2], fields[3], fields[4], fields[5], fields[6], fields[7])
        count = list_pixels(images, strip, half_width, half_length * strip.length_fraction, work.pixels)
        used, squares = select_template(work.pixels, count, work.template)
        best = least = MIN_PEAK_SIGMAS / math.sqrt(squares)
        best_shear = 0.0
        for m in range(trials.shape[1]):
            if best < CLEAR_PEAK and not math.isnan(trials[k, m, 0]):
                dy = int(trials[k, m, 0])
                dx = int(trials[k, m, 1])
                reach = int(trials[k, m, 3])
                shear = trials[k, m, 2] * half_width
                trial = Trial(dy, dx, shear * strip.tangent_y, shear * strip.tangent_x, reach)
                sum_products(images.second, work.template, used, trial, work.positions, work.surface)
                peak = find_peak(work.surface, trial)
                # Both textures have the same contrast everywhere, so one number turns all sums into correlations.
                if peak.height / squares > best:
                    best = peak.height / squares
                    best_shear = shear
                    result[DY] = peak.dy
                    result[DX] = peak.dx
                    result[PEAK_RATIO] = peak.rival / peak.height
        if best > least:
            for i in range(UNKNOWNS):
                work.terms[i] = best_shear if i == SHEAR_TERM else 0.0
            count = keep_steep_pixels(work.pixels, count, work.pixels[RESIDUAL])
            _weigh_pixels(work.pixels, count)
            for m in range(len(work.moments)):
                _sum_moments(work.pixels, count, SLOPE_ALONG + m // 2, SLOPE_ALONG + (m + 1) // 2, work.moments[m])
            _invert_normal_matrix(work.moments, damping, work.inverse)
            _refine(images.spline, strip, work, count, damping, result)


@njit(**LEAN)
def _weigh_pixels(pixels: Table, count: int) -> None:
    """Fill the row of the weights, which fall to zero at the edges of the strip."""
    pitch = pixels.shape[1]
    for p in range(0, count, WIDTH):
        n = load(pixels, ACROSS * pitch + p)
        a = load(pixels, ALONG * pitch + p)
        store(pixels, WEIGHT * pitch + p, (1 - n * n) * (1 - (a * a) * (a * a)))


@njit(**LEAN, forceinline=True)
def _add_products(sums: Five, value: Vector, n: Vector, a: Vector) -> Five:
    """Add the products of a value with each of the `POWERS` to their sums."""
    return (
        sums[0] + value,
        multiply_add(value, n, sums[1]),
        multiply_add(value, n * n, sums[2]),
        multiply_add(value, a, sums[3]),
        multiply_add(value, a * a, sums[4]),
    )


@njit(**LEAN)
def _sum_moments(pixels: Table, count: int, one: int, other: int, out: Float) -> None:
    """Write the weighted sums of the product of two rows, times each of the `_MOMENT_POWERS`."""
    pitch = pixels.shape[1]
    low = zero_vectors(pixels, POWERS)
    n3 = n4 = a3 = a4 = n_a = n_a2 = n2_a = n2_a2 = single(0)
    for p in range(0, count, WIDTH):
        n = load(pixels, ACROSS * pitch + p)
        a = load(pixels, ALONG * pitch + p)
        value = load(pixels, WEIGHT * pitch + p) * load(pixels, one * pitch + p) * load(pixels, other * pitch + p)
        low = _add_products(low, value, n, a)
        n2 = n * n
        a2 = a * a
        n3 = multiply_add(value * n2, n, n3)
        n4 = multiply_add(value * n2, n2, n4)
        a3 = multiply_add(value * a2, a, a3)
        a4 = multiply_add(value * a2, a2, a4)
        n_a = multiply_add(value * n, a, n_a)
        n_a2 = multiply_add(value * n, a2, n_a2)
        n2_a = multiply_add(value * n2, a, n2_a)
        n2_a2 = multiply_add(value * n2, a2, n2_a2)
    for k, sums in enumerate((*low, n3, n4, a3, a4, n_a, n_a2, n2_a, n2_a2)):
        out[k] = total(sums)


@njit(**LEAN)
def _invert_normal_matrix(moments: Float, damping: Float, normal: Float) -> None:
    """Make the damped normal matrix, and invert it in place by Gauss-Jordan steps; it is positive definite."""
    size = len(normal)
    for i in range(UNKNOWNS):
        for j in range(UNKNOWNS):
            normal[i, j] = moments[i // TERMS + j // TERMS, _MOMENT_OF[i % TERMS, j % TERMS]]
        normal[i, i] += damping[i]
    for k in range(size):
        scale = 1 / normal[k, k]
        normal[k, k] = 1.0
        for j in range(UNKNOWNS):
            normal[k, j] *= scale
        for i in range(size):
            if i != k:
                factor = normal[i, k]
                normal[i, k] = 0.0
                for j in range(UNKNOWNS):
                    normal[i, j] -= factor * normal[k, j]


@njit(**LEAN, forceinline=True)
def _read_terms(terms: Float, k: int) -> Five:
    """Return the terms of one component, from the k-th on, each in all lanes."""
    return single(terms[k]), single(terms[k + 1]), single(terms[k + 2]), single(terms[k + 3]), single(terms[k + 4])


@njit(**LEAN, forceinline=True)
def _evaluate(terms: Five, n: Vector, a: Vector) -> Vector:
    """Return the sum of the `POWERS`, each times its term."""
    in_middle = multiply_add(n, multiply_add(n, terms[2], terms[1]), terms[0])
    return multiply_add(a, multiply_add(a, terms[4], terms[3]), in_middle)


@njit(**LEAN)
def _displace(strip: Strip, work: Work, count: int, line: int, dy: float, dx: float) -> None:
    """Move the pixels by (dy, dx) and the terms: whole pixels go into `positions`, the rest into DOWN and RIGHT."""
    pixels = work.pixels
    pitch = work.pixels.shape[1]
    terms_along = _read_terms(work.terms, 0)
    terms_across = _read_terms(work.terms, TERMS)
    for p in range(0, count, WIDTH):
        n = load(pixels, ACROSS * pitch + p)
        a = load(pixels, ALONG * pitch + p)
        along = _evaluate(terms_along, n, a)
        across = _evaluate(terms_across, n, a)
        down = floor((along * strip.tangent_y - across * strip.tangent_x + dy) * PHASES + 0.5) * (1 / PHASES)
        right = floor((along * strip.tangent_x + across * strip.tangent_y + dx) * PHASES + 0.5) * (1 / PHASES)
        store(pixels, DOWN * pitch + p, down - floor(down))
        store(pixels, RIGHT * pitch + p, right - floor(right))
        y = load(pixels, Y * pitch + p) + floor(down)
        x = load(pixels, X * pitch + p) + floor(right)
        store_positions(work.positions, p, y, x, line)


@njit(**LEAN)
def _sample(spline: NDArray[np.float32], strip: Strip, work: Work, count: int, with_slope: bool) -> None:
    """Interpolate texture 2 at the displaced pixels, and if asked for its derivative along the strip."""
    pixels = work.pixels
    pitch = work.pixels.shape[1]
    line = spline.shape[1]
    for p in range(0, count, WIDTH):
        down = load(pixels, DOWN * pitch + p)
        right = load(pixels, RIGHT * pitch + p)
        y_taps = taps(down)
        x_taps = taps(right)
        a = gather_four(spline, -line - 1, work.positions, p)
        b = gather_four(spline, -1, work.positions, p)
        c = gather_four(spline, line - 1, work.positions, p)
        d = gather_four(spline, 2 * line - 1, work.positions, p)
        rows = weigh_four(x_taps, a), weigh_four(x_taps, b), weigh_four(x_taps, c), weigh_four(x_taps, d)
        store(pixels, MOVED * pitch + p, weigh_four(y_taps, rows))
        if with_slope:
            slope_y = weigh_four(slope_taps(down), rows)
            x_taps = slope_taps(right)
            rows = weigh_four(x_taps, a), weigh_four(x_taps, b), weigh_four(x_taps, c), weigh_four(x_taps, d)
            slope_x = weigh_four(y_taps, rows)
            store(pixels, MOVED_SLOPE * pitch + p, slope_y * strip.tangent_y + slope_x * strip.tangent_x)


@njit(**LEAN)
def _measure_pull(pixels: Table, count: int, pull: Float) -> float:
    """Fill the row of residuals, and write their sums with the derivative by each term to `pull`; return the gain."""
    pitch = pixels.shape[1]
    squares = products = single(0)
    for p in range(0, count, WIDTH):
        own = load(pixels, OWN * pitch + p)
        weighted = load(pixels, WEIGHT * pitch + p) * own
        squares = multiply_add(weighted, own, squares)
        products = multiply_add(weighted, load(pixels, MOVED * pitch + p), products)
    gain = float(total(products) / total(squares))
    along = across = zero_vectors(pixels, POWERS)
    for p in range(0, count, WIDTH):
        n = load(pixels, ACROSS * pitch + p)
        a = load(pixels, ALONG * pitch + p)
        residual = load(pixels, OWN * pitch + p) * gain - load(pixels, MOVED * pitch + p)
        store(pixels, RESIDUAL * pitch + p, residual)
        weighted = load(pixels, WEIGHT * pitch + p) * residual
        along = _add_products(along, weighted * load(pixels, SLOPE_ALONG * pitch + p), n, a)
        across = _add_products(across, weighted * load(pixels, SLOPE_ACROSS * pitch + p), n, a)
    for k, sums in enumerate(along + across):
        pull[k] = total(sums)
    return gain


@njit(**LEAN)
def _refine(spline: NDArray[np.float32], strip: Strip, work: Work, count: int, damping: Float, out: Float) -> None:
    """Fit the terms from the displacement in `out`; a fit that runs away leaves the correlations NaN."""
    terms = work.terms
    change = 0.0
    gain = 1.0
    for _ in range(MAX_STEPS):
        _displace(strip, work, count, spline.shape[1], out[DY], out[DX])
        _sample(spline, strip, work, count, False)
        # Noise in the gradients of image 1 inflates the normal matrix: only what both images share pulls.
        gain = max(_measure_pull(work.pixels, count, work.pull), MIN_GAIN)
        for i in range(len(terms)):
            work.pull[i] = work.pull[i] / gain - damping[i] * terms[i]
        change = extent = 0.0
        for i in range(len(terms)):
            step = 0.0
            for j in range(UNKNOWNS):
                step += work.inverse[i, j] * work.pull[j]
            terms[i] += step
            change = max(change, abs(step) * (SHAPE_STEP_WEIGHT if i % TERMS else 1.0))
            extent += abs(terms[i])
        # No basis function exceeds 1, so `extent` bounds every pixel's motion. This keeps `_sample`, which checks no
        # bounds, within `REACH`; NaN fails too.
        if not extent < MAX_MOTION_PX:
            return
        if change < CONVERGED_PX:
            break
    # In the middle of the strip only the two constant terms remain.
    out[DY] += terms[0] * strip.tangent_y - terms[TERMS] * strip.tangent_x
    out[DX] += terms[0] * strip.tangent_x + terms[TERMS] * strip.tangent_y
    out[VARIANCE_ALONG] = work.inverse[0, 0]
    out[VARIANCE_ACROSS] = work.inverse[TERMS, TERMS]
    out[LAST_STEP] = change
    _sample(spline, strip, work, count, True)
    _measure_correlations(work.pixels, count, work.moments, out)
    _measure_misfit(work.pixels, count, gain, damping[0], out)


@njit(**LEAN)
def _measure_correlations(pixels: Table, count: int, moments: Float, out: Float) -> None:
    """Write the correlations, the weight and the fineness of a fitted strip."""
    pitch = pixels.shape[1]
    weights = single(0)
    values = slopes = core_slopes = (single(0), single(0), single(0))
    for p in range(0, count, WIDTH):
        n = load(pixels, ACROSS * pitch + p)
        a = load(pixels, ALONG * pitch + p)
        weight = load(pixels, WEIGHT * pitch + p)
        weights += weight
        values = _add_pair(values, weight, load(pixels, OWN * pitch + p), load(pixels, MOVED * pitch + p))
        # Stripes along the flow match at any speed, but vanish in the derivative along it.
        slope = load(pixels, SLOPE_ALONG * pitch + p)
        moved_slope = load(pixels, MOVED_SLOPE * pitch + p)
        slopes = _add_pair(slopes, weight, slope, moved_slope)
        near = (1 - n * n) * (1 - n * n) * (1 - a * a)
        core_slopes = _add_pair(core_slopes, (near * near) * (near * near), slope, moved_slope)
    out[PIXELS] = total(weights)
    out[CORR] = _correlate(values)
    out[CORR_ALONG] = _correlate(slopes)
    out[CORR_CORE] = _correlate(core_slopes)
    out[FINENESS] = math.sqrt(moments[0, 0] * moments[2, 0] - moments[1, 0] * moments[1, 0]) / total(values[0])


@njit(**LEAN)
def _measure_misfit(pixels: Table, count: int, gain: float, damping: float, out: Float) -> None:
    """Write the misfit: one more step along the strip, for its middle alone.

    The term 1 finds a peak of the speed, and the term a a jump.
    """
    pitch = pixels.shape[1]
    peak = jump = (single(0), single(0), single(0))
    for p in range(0, count, WIDTH):
        n = load(pixels, ACROSS * pitch + p)
        a = load(pixels, ALONG * pitch + p)
        short = (1 - a * a) * (1 - a * a)
        bell = short * short
        weight = (1 - n * n) * (bell * bell) * (bell * bell)
        slope = load(pixels, SLOPE_ALONG * pitch + p)
        residual = load(pixels, RESIDUAL * pitch + p)
        peak = _add_pair(peak, weight, slope, residual)
        jump = _add_pair(jump, weight, slope * a, residual)
    variance = 1 / (total(peak[0]) + damping)
    peak_pull = total(peak[1])
    jump_pull = total(jump[1])
    explained = peak_pull * peak_pull * variance + jump_pull * jump_pull / (total(jump[0]) + damping)
    out[MISFIT_VARIANCE] = variance
    out[MISFIT] = math.sqrt(explained * variance) / gain


@njit(**LEAN, forceinline=True)
def _add_pair(sums: Three, weight: Vector, one: Vector, other: Vector) -> Three:
    """Add the weighted square of one value, its product with another, and the square of that to their sums."""
    return sums[0] + weight * one * one, sums[1] + weight * one * other, sums[2] + weight * other * other


@njit(**LEAN, forceinline=True)
def _correlate(sums: Three) -> float:
    """Return the correlation from the sums of `_add_pair`."""
    return float(total(sums[1]) / math.sqrt(total(sums[0]) * total(sums[2])))
