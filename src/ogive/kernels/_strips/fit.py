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
    allocate_padded,
    floor,
    gather_four,
    load,
    multiply_add,
    single,
    store,
    store_positions,
    total,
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

TERMS = 5
"""Terms of each component: 1, n, n², a and a², where n runs across the strip and a along it, both from -1 to 1."""
UNKNOWNS = 2 * TERMS
SHEAR_TERM, STRETCH_TERM = 1, 3
"""The terms n and a."""
ONES, WEIGHT, CORE, MIDDLE, DOWN, RIGHT, MOVED, MOVED_SLOPE, RESIDUAL, JACOBIAN = range(LISTED, LISTED + 10)
"""Further rows of the table of pixels: 1; the weights of the fit, of its middle 3 px across, and of its middle third
along; the fractions of the displacement [px]; texture 2 there, and its derivative along the strip; what the fit leaves;
and the first of the `UNKNOWNS` rows of derivatives."""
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
MAX_STEPS, CONVERGED_PX = 6, 0.03
SHAPE_STEP_WEIGHT = 0.25
"""The share of a step of any term but the constant ones that counts against `CONVERGED_PX`."""
MIN_GAIN = 0.4
"""Steps are divided by the share of texture 1 that texture 2 shows, but by no less than this."""


class Work(NamedTuple):
    """The arrays in which a strip is matched."""

    pixels: Table
    template: Table
    positions: NDArray[np.int64]
    """Flat positions of the displaced pixels in the images."""
    surface: Table
    inverse: Float
    """The inverse of the damped normal matrix."""
    terms: Float
    """The terms along the strip, then across it [px]."""
    pull: Float
    """The right-hand side of the normal equations."""


def allocate_work(half_width: float, half_length: float, pairs: int) -> Work:
    """Return the arrays for strips of this size [px]."""
    pixels = allocate_table(JACOBIAN + UNKNOWNS, half_width, half_length, pairs)
    pixels[ONES] = 1
    return Work(
        pixels=pixels,
        template=allocate_table(OWN + 1, half_width, half_length, pairs),
        positions=allocate_padded(pixels.shape[1], np.int64),
        surface=allocate_padded((SIDE, SIDE)),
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
        fields, result = strips[k], out[k]
        strip = Strip(fields[0], fields[1], fields[2], fields[3], fields[4], fields[5], fields[6], fields[7])
        count = list_pixels(images, strip, half_width, half_length * strip.length_fraction, work.pixels)
        used, squares = select_template(work.pixels, count, work.template)
        best = least = MIN_PEAK_SIGMAS / math.sqrt(squares)
        best_shear = 0.0
        for m in range(trials.shape[1]):
            if best < CLEAR_PEAK and not math.isnan(trials[k, m, 0]):
                dy, dx, reach = int(trials[k, m, 0]), int(trials[k, m, 1]), int(trials[k, m, 3])
                shear = trials[k, m, 2] * half_width
                trial = Trial(dy, dx, shear * strip.tangent_y, shear * strip.tangent_x, reach)
                sum_products(images.second, work.template, used, trial, work.positions, work.surface)
                peak = find_peak(work.surface, trial)
                # Both textures have the same contrast everywhere, so one number turns all sums into correlations.
                if peak.height / squares > best:
                    best, best_shear = peak.height / squares, shear
                    result[DY], result[DX] = peak.dy, peak.dx
                    result[PEAK_RATIO] = peak.rival / peak.height
        if best > least:
            for i in range(UNKNOWNS):
                work.terms[i] = best_shear if i == SHEAR_TERM else 0.0
            count = keep_steep_pixels(work.pixels, count, work.pixels[RESIDUAL])
            _weigh_pixels(work.pixels, count)
            _invert_normal_matrix(work.pixels, count, damping, work.inverse)
            _refine(images.spline, strip, work, count, damping, result)


@njit(**LEAN)
def _weigh_pixels(pixels: Table, count: int) -> None:
    """Fill the rows of the weights and of the Jacobian."""
    pitch = pixels.shape[1]
    for p in range(0, count, WIDTH):
        n, a = load(pixels, ACROSS * pitch + p), load(pixels, ALONG * pitch + p)
        n2, a2 = n * n, a * a
        narrow, short = 1 - n2, 1 - a2
        near = narrow * narrow * short
        bell = (short * short) * (short * short)
        store(pixels, WEIGHT * pitch + p, narrow * (1 - a2 * a2))
        store(pixels, CORE * pitch + p, (near * near) * (near * near))
        store(pixels, MIDDLE * pitch + p, narrow * (bell * bell) * (bell * bell))
        for component in range(2):
            slope = load(pixels, (SLOPE_ALONG + component) * pitch + p)
            at = (JACOBIAN + component * TERMS) * pitch + p
            store(pixels, at, slope)
            store(pixels, at + pitch, slope * n)
            store(pixels, at + 2 * pitch, slope * n2)
            store(pixels, at + 3 * pitch, slope * a)
            store(pixels, at + 4 * pitch, slope * a2)


@njit(**LEAN)
def _dot(pixels: Table, count: int, weight: int, one: int, other: int) -> float:
    """Return the weighted sum of the products of two rows."""
    pitch = pixels.shape[1]
    even = odd = single(0)
    for p in range(0, count, 2 * WIDTH):
        w, a, b = weight * pitch + p, one * pitch + p, other * pitch + p
        even = multiply_add(load(pixels, w) * load(pixels, a), load(pixels, b), even)
        odd = multiply_add(load(pixels, w + WIDTH) * load(pixels, a + WIDTH), load(pixels, b + WIDTH), odd)
    return float(total(even + odd))


@njit(**LEAN)
def _correlate(pixels: Table, count: int, weight: int, one: int, other: int) -> float:
    """Return the weighted correlation of two rows."""
    squares = _dot(pixels, count, weight, one, one) * _dot(pixels, count, weight, other, other)
    return _dot(pixels, count, weight, one, other) / math.sqrt(squares)


@njit(**LEAN)
def _invert_normal_matrix(pixels: Table, count: int, damping: Float, normal: Float) -> None:
    """Make the damped normal matrix, and invert it in place by Gauss-Jordan steps; it is positive definite."""
    size = len(normal)
    for i in range(size):
        for j in range(i + 1):
            normal[i, j] = normal[j, i] = _dot(pixels, count, WEIGHT, JACOBIAN + i, JACOBIAN + j)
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


@njit(**LEAN)
def _displace(strip: Strip, work: Work, count: int, line: int, dy: float, dx: float) -> None:
    """Move the pixels by (dy, dx) and the terms: whole pixels go into `positions`, the rest into DOWN and RIGHT."""
    pixels, terms, pitch = work.pixels, work.terms, work.pixels.shape[1]
    for p in range(0, count, WIDTH):
        n, a = load(pixels, ACROSS * pitch + p), load(pixels, ALONG * pitch + p)
        along = terms[0] + n * (terms[1] + n * terms[2]) + a * (terms[3] + a * terms[4])
        across = terms[5] + n * (terms[6] + n * terms[7]) + a * (terms[8] + a * terms[9])
        down = along * strip.tangent_y - across * strip.tangent_x + dy
        right = along * strip.tangent_x + across * strip.tangent_y + dx
        store(pixels, DOWN * pitch + p, down - floor(down))
        store(pixels, RIGHT * pitch + p, right - floor(right))
        y, x = load(pixels, Y * pitch + p) + floor(down), load(pixels, X * pitch + p) + floor(right)
        store_positions(work.positions, p, y, x, line)


@njit(**LEAN)
def _sample(spline: NDArray[np.float32], strip: Strip, work: Work, count: int) -> None:
    """Interpolate texture 2 and its derivative along the strip at the displaced pixels."""
    pixels, pitch, line = work.pixels, work.pixels.shape[1], spline.shape[1]
    for p in range(0, count, WIDTH):
        down, right = load(pixels, DOWN * pitch + p), load(pixels, RIGHT * pitch + p)
        y_taps, y_slopes, x_taps, x_slopes = taps(down), slope_taps(down), taps(right), slope_taps(right)
        value = slope_y = slope_x = single(0)
        for k in range(4):
            four = gather_four(spline, (k - 1) * line - 1, work.positions, p)
            row = weigh_four(x_taps, four)
            value = multiply_add(y_taps[k], row, value)
            slope_y = multiply_add(y_slopes[k], row, slope_y)
            slope_x = multiply_add(y_taps[k], weigh_four(x_slopes, four), slope_x)
        store(pixels, MOVED * pitch + p, value)
        store(pixels, MOVED_SLOPE * pitch + p, slope_y * strip.tangent_y + slope_x * strip.tangent_x)


@njit(**LEAN)
def _refine(spline: NDArray[np.float32], strip: Strip, work: Work, count: int, damping: Float, out: Float) -> None:
    """Fit the terms from the displacement in `out`; a fit that runs away leaves the correlations NaN."""
    pixels, terms, pitch = work.pixels, work.terms, work.pixels.shape[1]
    squares = _dot(pixels, count, WEIGHT, OWN, OWN)
    change, gain = 0.0, 1.0
    for _ in range(MAX_STEPS):
        _displace(strip, work, count, spline.shape[1], out[DY], out[DX])
        _sample(spline, strip, work, count)
        gain = _dot(pixels, count, WEIGHT, OWN, MOVED) / squares
        for p in range(0, count, WIDTH):
            store(pixels, RESIDUAL * pitch + p, load(pixels, OWN * pitch + p) * gain - load(pixels, MOVED * pitch + p))
        # Noise in the gradients of image 1 inflates the normal matrix: only what both images share pulls.
        gain = max(gain, MIN_GAIN)
        for i in range(len(terms)):
            work.pull[i] = _dot(pixels, count, WEIGHT, JACOBIAN + i, RESIDUAL) / gain - damping[i] * terms[i]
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
    _measure_quality(pixels, count, gain, damping[0], out)


@njit(**LEAN)
def _measure_quality(pixels: Table, count: int, gain: float, damping: float, out: Float) -> None:
    """Write the correlations, the misfit and the fineness of a fitted strip."""
    out[PIXELS] = _dot(pixels, count, WEIGHT, ONES, ONES)
    out[CORR] = _correlate(pixels, count, WEIGHT, OWN, MOVED)
    # Stripes along the flow match at any speed, but vanish in the derivative along it.
    out[CORR_ALONG] = _correlate(pixels, count, WEIGHT, SLOPE_ALONG, MOVED_SLOPE)
    out[CORR_CORE] = _correlate(pixels, count, CORE, SLOPE_ALONG, MOVED_SLOPE)
    # One more step along the strip, for its middle alone: the term 1 finds a peak of the speed, and the term a a jump.
    explained = 0.0
    for term in (JACOBIAN, JACOBIAN + STRETCH_TERM):
        pull = _dot(pixels, count, MIDDLE, term, RESIDUAL)
        explained += pull * pull / (_dot(pixels, count, MIDDLE, term, term) + damping)
    out[MISFIT_VARIANCE] = 1 / (_dot(pixels, count, MIDDLE, SLOPE_ALONG, SLOPE_ALONG) + damping)
    out[MISFIT] = math.sqrt(explained * out[MISFIT_VARIANCE]) / gain
    along = _dot(pixels, count, WEIGHT, SLOPE_ALONG, SLOPE_ALONG)
    across = _dot(pixels, count, WEIGHT, SLOPE_ACROSS, SLOPE_ACROSS)
    mixed = _dot(pixels, count, WEIGHT, SLOPE_ALONG, SLOPE_ACROSS)
    out[FINENESS] = math.sqrt(along * across - mixed * mixed) / _dot(pixels, count, WEIGHT, OWN, OWN)
