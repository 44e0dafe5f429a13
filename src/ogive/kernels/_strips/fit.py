"""Matching one strip: a curved window, narrow across the flow and long along it, on one side of the outline.

Its displacement is a parabola along each axis of the strip, so the value in the middle is neither the mean over a
curved profile, nor that of a window that the margin has cut off on one side. Whole pixels are searched with the core of
the strip; Gauss-Newton steps with the gradients of image 1 then fit all terms.
"""

import math
from typing import Any

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.simd import FOUR, LEAN, WIDTH, fused, load, single, store, total

TERMS = 5
"""Of each component: 1, n, n², a and a², where n runs across the strip and a along it, both from -1 to 1."""
UNKNOWNS = 2 * TERMS
WEIGHT, CORE, OWN, OWN_ALONG, OWN_ACROSS, DY, DX, MOVED, MOVED_ALONG, RESIDUAL, BASIS = range(11)
JACOBIAN = BASIS + TERMS
ROWS = JACOBIAN + UNKNOWNS
"""Rows of the table that has a column for each pixel of a strip."""
RANGE = 8
"""One search covers -8 ... 7 px around its centre."""
REACH = 24
"""No pixel is displaced farther than this from the centre of a search, its spline included [px]."""
SHEARS = (0.0, 0.5, -0.5)
"""Shears that are searched [px/px]; the fit converges from a quarter away."""
CLEAR_PEAK = 0.55
"""A correlation that ends the search."""
MIN_PEAK = 0.2
"""Lower peaks are not refined: the best of 256 unrelated displacements reaches that."""
MAX_STEPS, CONVERGED_PX = 8, 0.02
RESULTS = (
    "dy",
    "dx",
    "var_along",
    "var_across",
    "corr",
    "corr_along",
    "corr_core",
    "peak_ratio",
    "pixels",
    "last_step",
)
SPLINE = np.float32([[-1, 3, -3, 1], [3, -6, 3, 0], [-3, 0, 3, 0], [1, 4, 1, 0]]) / np.float32(6)
"""The four weights of a cubic B-spline, as polynomials from the highest power down."""


@njit(**LEAN)
def match_strips(images: Any, strips: Any, centres: Any, size: Any, damping: Any, work: Any, out: Any) -> Any:
    """Match strips, and write their `RESULTS` to `out` (strips, results); rows without a peak are left as they are.

    Parameters
    ----------
    images : tuple of (h, w) arrays
        Texture 1, its side (1 rock, 2 ice, 0 masked), texture 2, and the spline coefficients of that.
    strips : (strips, 7) float64
        Middle y, x [px]; tangent y, x; curvature behind and ahead [1/px]; side.
    centres : (strips, any, 2) float64
        Displacements to search around, in that order; NaN ones are skipped.
    size : (float, float)
        Half the width and half the length [px].
    damping : (UNKNOWNS,) float64
        Added to the diagonal of the normal matrix.
    work : tuple of arrays
        From `allocate_work`.
    """
    (first, side, second, spline), (table, at, shifted, surface, normal, terms, taps) = images, work
    for k in range(len(strips)):
        tangent = strips[k, 2], strips[k, 3]
        count = _list_pixels(first, side, strips[k], size, table, at)
        best, ratio = MIN_PEAK, np.nan
        for trial in range(len(SHEARS) * centres.shape[1]):
            shear, centre = SHEARS[trial // centres.shape[1]] * size[0], centres[k, trial % centres.shape[1]]
            if best < CLEAR_PEAK and not math.isnan(centre[0]):
                peak, rival, dy, dx = _search(second, table, at, count, centre, tangent, shear, shifted, surface)
                if peak > best:
                    best, ratio, terms[:] = peak, rival / peak, 0.0
                    out[k, 0], out[k, 1], terms[0, 1] = dy, dx, shear
        if best > MIN_PEAK:
            out[k, 7] = ratio
            _invert_normal_matrix(table, count, damping, normal)
            _refine(spline, taps, table, at, count, tangent, damping, normal, terms, out[k])


def allocate_work(half_width: float, half_length: float) -> tuple[Any, ...]:
    """Return the arrays that `match_strips` works in."""
    pixels = (math.ceil((2 * half_width + 2) * (2 * half_length + 2) / WIDTH) + 1) * WIDTH
    table, surface = np.zeros((ROWS, pixels), np.float32), np.zeros((2 * RANGE, 2 * RANGE), np.float32)
    at, shifted = np.zeros((2, pixels), np.int64)
    return table, at, shifted, surface, np.zeros((UNKNOWNS, UNKNOWNS)), np.zeros((2, UNKNOWNS)), SPLINE


@njit(**LEAN)
def _list_pixels(image: Any, side: Any, strip: Any, size: Any, table: Any, at: Any) -> Any:
    """Fill the table with the pixels of a strip; return their number, padded to whole vectors without weight."""
    (half_width, half_length), ty, tx, line, count = size, strip[2], strip[3], image.shape[1], 0
    # Walk along the image axis that is nearer to the strip, and cross the strip along the other one.
    steep = abs(ty) > abs(tx)
    major, minor, sign = (ty, tx, 1.0) if steep else (tx, ty, -1.0)
    row, column, half = int(strip[0]), int(strip[1]), strip[0] % 1
    for u in range(-int(half_length) - 1, int(half_length) + 2):
        a = (u - half) / major
        bend = sign * strip[5 if a > 0 else 4] * a * a / 2
        middle, span = half + a * minor + bend / major, half_width / abs(major)
        for v in range(math.ceil(middle - span), math.floor(middle + span) + 1 if abs(a) < half_length else -999):
            y, x = (row + u, column + v) if steep else (row + v, column + u)
            if side[y, x] == strip[6]:
                gy = (8 * (image[y + 1, x] - image[y - 1, x]) - (image[y + 2, x] - image[y - 2, x])) * (1 / 12)
                gx = (8 * (image[y, x + 1] - image[y, x - 1]) - (image[y, x + 2] - image[y, x - 2])) * (1 / 12)
                at[count], table[OWN, count] = y * line + x, image[y, x]
                table[OWN_ALONG, count], table[OWN_ACROSS, count] = ty * gy + tx * gx, ty * gx - tx * gy
                table[BASIS + 1, count] = (v - middle) * (sign * major / half_width)
                table[BASIS + 3, count] = a / half_length
                count += 1
    while count % WIDTH:
        at[count], table[BASIS + 1, count], table[BASIS + 3, count] = at[0], 1, 0
        count += 1
    for p in range(0, count, WIDTH):
        across, along = load(table[BASIS + 1], p), load(table[BASIS + 3], p)
        n2, a2 = across * across, along * along
        near = (1 - n2) * (1 - n2) * (1 - a2)
        store(table[BASIS], p, single(1))
        store(table[BASIS + 2], p, n2)
        store(table[BASIS + 4], p, a2)
        store(table[WEIGHT], p, (1 - n2) * (1 - a2 * a2))
        store(table[CORE], p, near * near * near * near)
    return count


@njit(**LEAN)
def _search(
    image: Any, table: Any, at: Any, count: Any, centre: Any, tangent: Any, shear: Any, shifted: Any, surface: Any
) -> Any:
    """Return the highest correlation of the inner half of a sheared strip, the second peak, and dy, dx of the first."""
    line, used, energy, template = image.shape[1], 0, 0.0, table[RESIDUAL]
    for p in range(count):
        n = table[BASIS + 1, p]
        if abs(n) < 0.55:
            dy, dx = centre[0] + shear * n * tangent[0], centre[1] + shear * n * tangent[1]
            shifted[used] = at[p] + (math.floor(dy + 0.5) - RANGE) * line + math.floor(dx + 0.5) - RANGE
            template[used] = table[WEIGHT, p] * table[OWN, p]
            energy += template[used] * table[OWN, p]
            used += 1
    for top in range(0, 2 * RANGE, 4):
        for left in range(0, 2 * RANGE, WIDTH):
            a = b = c = d = single(0)
            for p in range(used):
                own, q = single(template[p]), shifted[p] + top * line + left
                a, b = fused(own, load(image, q), a), fused(own, load(image, q + line), b)
                c, d = fused(own, load(image, q + 2 * line), c), fused(own, load(image, q + 3 * line), d)
            for m, sums in enumerate((a, b, c, d)):
                store(surface[top + m], left, sums)
    peak, rival, y, x = 0.0, 0.0, RANGE, RANGE
    for i in range(1, 2 * RANGE - 1):
        for j in range(1, 2 * RANGE - 1):
            if surface[i, j] > peak:
                peak, y, x = surface[i, j], i, j
    for i in range(2 * RANGE):
        for j in range(2 * RANGE):
            if surface[i, j] > rival and (i - y) ** 2 + (j - x) ** 2 > 5:
                rival = surface[i, j]
    down = (surface[y + 1, x] - surface[y - 1, x]) / (2 * (2 * peak - surface[y + 1, x] - surface[y - 1, x]) + 1e-9)
    right = (surface[y, x + 1] - surface[y, x - 1]) / (2 * (2 * peak - surface[y, x + 1] - surface[y, x - 1]) + 1e-9)
    dy, dx = centre[0] + y - RANGE + min(max(down, -0.5), 0.5), centre[1] + x - RANGE + min(max(right, -0.5), 0.5)
    # Both textures have the same contrast everywhere.
    return peak / energy, rival / energy, dy, dx


@njit(**LEAN)
def _dot(weight: Any, one: Any, other: Any, count: Any) -> Any:
    sums = single(0)
    for p in range(0, count, WIDTH):
        sums = sums + load(weight, p) * load(one, p) * load(other, p)
    return float(total(sums))


@njit(**LEAN)
def _correlate(weight: Any, one: Any, other: Any, count: Any) -> Any:
    return _dot(weight, one, other, count) / math.sqrt(
        _dot(weight, one, one, count) * _dot(weight, other, other, count)
    )


@njit(**LEAN)
def _invert_normal_matrix(table: Any, count: Any, damping: Any, normal: Any) -> Any:
    """Fill the Jacobian, and invert the damped normal matrix by Gauss-Jordan steps; it is positive definite."""
    for i in range(UNKNOWNS):
        for p in range(0, count, WIDTH):
            store(table[JACOBIAN + i], p, load(table[OWN_ALONG + i // TERMS], p) * load(table[BASIS + i % TERMS], p))
        for j in range(i + 1):
            normal[i, j] = normal[j, i] = _dot(table[WEIGHT], table[JACOBIAN + i], table[JACOBIAN + j], count)
        normal[i, i] += damping[i]
    for k in range(UNKNOWNS):
        pivot, normal[k, k] = 1 / normal[k, k], 1.0
        for j in range(UNKNOWNS):
            normal[k, j] *= pivot
        for i in range(UNKNOWNS):
            if i != k:
                factor, normal[i, k] = normal[i, k], 0.0
                for j in range(UNKNOWNS):
                    normal[i, j] -= factor * normal[k, j]


@njit(**LEAN)
def _sample(spline: Any, taps: Any, table: Any, at: Any, count: Any, tangent: Any) -> Any:
    """Interpolate image 2 and its derivative along the strip at the displaced pixels."""
    line, ty, tx = spline.shape[1], np.float32(tangent[0]), np.float32(tangent[1])
    c3, c2, c1, c0 = load(taps, 0, FOUR), load(taps, 4, FOUR), load(taps, 8, FOUR), load(taps, 12, FOUR)
    for p in range(count):
        down, right = np.floor(table[DY, p]), np.floor(table[DX, p])
        y, x, q = table[DY, p] - down, table[DX, p] - right, at[p] + (int(down) - 1) * line + int(right) - 1
        r0, r1 = load(spline, q, FOUR), load(spline, q + line, FOUR)
        r2, r3 = load(spline, q + 2 * line, FOUR), load(spline, q + 3 * line, FOUR)
        # The four columns as cubics in y.
        linear, square = (r2 - r0) * 0.5, (r0 + r2) * 0.5 - r1
        cubic = ((r3 - r0) * (1 / 6) + (r1 - r2) * 0.5) * y
        columns = ((cubic + square) * y + linear) * y + (r1 + square * (1 / 3))
        slopes = (cubic * 3 + square * 2) * y + linear
        weights, weight_slopes = ((c3 * x + c2) * x + c1) * x + c0, (c3 * 3 * x + c2 * 2) * x + c1
        table[MOVED, p] = total(columns * weights)
        table[MOVED_ALONG, p] = total(slopes * weights * ty + columns * weight_slopes * tx)


@njit(**LEAN)
def _refine(
    spline: Any,
    taps: Any,
    table: Any,
    at: Any,
    count: Any,
    tangent: Any,
    damping: Any,
    inverse: Any,
    terms: Any,
    out: Any,
) -> Any:
    """Fit the terms from the displacement in `out`; a fit that runs away leaves the correlations NaN."""
    (ty, tx), weight, values, gradient = tangent, table[WEIGHT], terms[0], terms[1]
    own, moved, own_along, moved_along = table[OWN], table[MOVED], table[OWN_ALONG], table[MOVED_ALONG]
    energy, sharpness, slope, change = (
        _dot(weight, own, own, count),
        _dot(weight, own_along, own_along, count),
        1.0,
        0.0,
    )
    for _ in range(MAX_STEPS):
        for p in range(0, count, WIDTH):
            along = across = single(0)
            for i in range(TERMS):
                basis = load(table[BASIS + i], p)
                along, across = along + basis * values[i], across + basis * values[TERMS + i]
            store(table[DY], p, along * ty - across * tx + out[0])
            store(table[DX], p, along * tx + across * ty + out[1])
        _sample(spline, taps, table, at, count, tangent)
        gain = _dot(weight, own, moved, count) / energy
        for p in range(0, count, WIDTH):
            store(table[RESIDUAL], p, load(own, p) * gain - load(moved, p))
        # Noise in the gradients of image 1 inflates the normal matrix: only what both images share gives a slope.
        slope = _dot(weight, own_along, moved_along, count) / sharpness
        for i in range(UNKNOWNS):
            pull = _dot(weight, table[JACOBIAN + i], table[RESIDUAL], count)
            gradient[i] = pull / max(slope, gain, 0.4) - damping[i] * values[i]
        change = extent = 0.0
        for i in range(UNKNOWNS):
            step = 0.0
            for j in range(UNKNOWNS):
                step += inverse[i, j] * gradient[j]
            values[i] += step
            change, extent = max(change, abs(step) * (0.25 if i % TERMS else 1.0)), extent + abs(values[i])
        if not extent < REACH - RANGE - 3:
            return
        if change < CONVERGED_PX:
            break
    out[0] += values[0] * ty - values[TERMS] * tx
    out[1] += values[0] * tx + values[TERMS] * ty
    out[2], out[3] = inverse[0, 0], inverse[TERMS, TERMS]
    out[4], out[5] = _correlate(weight, own, moved, count), _correlate(weight, own_along, moved_along, count)
    out[6] = _correlate(table[CORE], own_along, moved_along, count)
    out[8], out[9] = _dot(weight, table[BASIS], table[BASIS], count), change
