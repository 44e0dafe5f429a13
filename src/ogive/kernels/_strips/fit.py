"""Matching one strip: a curved window, narrow across the flow and long along it, on one side of the outline.

Its displacement is a parabola along each axis of the strip, so the value in the middle is neither the mean over a
curved profile, nor that of a window that the margin has cut off on one side. Whole pixels are searched with the inner
half of the strip; Gauss-Newton steps with the gradients of image 1 then fit all terms.

Both steps use only the pixels that tell most: the half with the largest values, or gradients, holds nine tenths of the
information. They are chosen in image 1 alone, so the choice favours no displacement.
"""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import FOUR, LEAN, WIDTH, floor, load, multiply_add, single, store, total

TERMS = 5
"""Terms of each component: 1, n, n², a and a², where n runs across the strip and a along it, both from -1 to 1."""
UNKNOWNS = 2 * TERMS
WEIGHT, CORE, MIDDLE, OWN, OWN_ALONG, OWN_ACROSS, DOWN, RIGHT, MOVED, RESIDUAL, TEMPLATE, TEMPLATE_N, BASIS = range(13)
JACOBIAN = BASIS + TERMS
"""Rows of the table that has a column for each pixel of a strip."""
DY, DX, VARIANCE_ALONG, VARIANCE_ACROSS, CORR, CORR_ALONG, CORR_CORE, PEAK_RATIO, PIXELS, FINENESS, LAST_STEP = range(
    11
)
MISFIT, MISFIT_VARIANCE, RESULTS = range(LAST_STEP + 1, LAST_STEP + 4)
"""Columns of the result. Variances are per variance of the noise; `CORR_ALONG` and `CORR_CORE` correlate the
derivatives along the strip, which medial moraines and the margin itself do not have. `FINENESS` is the
squared gradient per squared value, as the geometric mean of its principal directions. `MISFIT` is the RMS difference
between the parabola and the motion of the middle third, along the strip [px]."""
RANGE = 8
"""The widest search covers -8 ... 7 px around its centre."""
REACH = 24
"""No pixel is read farther than this from the centre of a search [px]."""
CLEAR_PEAK = 0.5
"""A correlation that ends the search."""
MIN_PEAK_SIGMAS = 3.3
"""Lower peaks are not refined: the best of some hundred unrelated displacements reaches that."""
MAX_STEPS, CONVERGED_PX = 6, 0.03
_PHASE_BITS = 9
_PHASES = 2**_PHASE_BITS
"""Positions between two pixels at which the weights of the spline are tabulated."""
_SPLINE = np.array([[1, 4, 1, 0], [-3, 0, 3, 0], [3, -6, 3, 0], [-1, 3, -3, 1]]) / 6
_TAPS = np.ascontiguousarray(
    [
        np.polynomial.polynomial.polyval(np.arange(_PHASES) / _PHASES, np.polynomial.polynomial.polyder(_SPLINE, k)).T
        for k in (0, 1)
    ],
    np.float32,
)
"""(2, phases, 4): weights of a cubic B-spline, and of its derivative."""


class Work(NamedTuple):
    """The arrays in which a strip is matched."""

    table: NDArray[np.float32]
    at: NDArray[np.int64]
    """Flat positions in the images: of the pixels of the fit, of the template, and of the displaced template."""
    surface: NDArray[np.float32]
    inverse: NDArray[np.float64]
    values: NDArray[np.float64]
    """The terms along the strip, then across it [px]."""
    pull: NDArray[np.float64]
    taps: NDArray[np.float32]


def allocate_work(half_width: float, half_length: float, pairs: int) -> Work:
    """Return the arrays for strips of this size [px]."""
    pixels = (math.ceil((half_width + 1) * (half_length + 1) * 4 * pairs / WIDTH) + 2) * WIDTH
    table, surface = np.zeros((JACOBIAN + UNKNOWNS, pixels), np.float32), np.zeros((2 * RANGE, 2 * RANGE), np.float32)
    at, inverse = np.zeros((3, pixels), np.int64), np.zeros((UNKNOWNS, UNKNOWNS))
    return Work(table, at, surface, inverse, np.zeros(UNKNOWNS), np.zeros(UNKNOWNS), _TAPS)


@njit(**LEAN)
def match_strips(images: Any, strips: Any, trials: Any, size: Any, damping: Any, work: Any, out: Any) -> Any:
    """Match strips, and write the results to `out` (strips, RESULTS); rows without a peak are left as they are.

    Parameters
    ----------
    images : tuple
        The side of each pixel (1 rock, 2 ice, 0 masked), texture 1, its two gradients, texture 2, and its spline.
        The pairs of a stack lie below each other; the last entry is the number of pixels of each.
    strips : (strips, 8) float64
        Middle y, x [px]; tangent y, x; curvature behind and ahead [1/px]; side; share of the full length.
    trials : (strips, any, 4) float64
        Searches, in that order: centre dy, dx [px], NaN to skip it; shear [px/px]; range, 4 or 8 px.
    size : (float, float)
        Half the width and half the length [px].
    damping : (UNKNOWNS,) float64
        Added to the diagonal of the normal matrix.
    work : Work
    """
    for k in range(len(strips)):
        ty, tx = strips[k, 2], strips[k, 3]
        count = _list_pixels(images, strips[k], size, work.table, work.at[0])
        used, energy = _select_template(work.table, work.at, count)
        best = least = MIN_PEAK_SIGMAS / math.sqrt(energy)
        for m in range(trials.shape[1]):
            trial = trials[k, m]
            if best < CLEAR_PEAK and not math.isnan(trial[0]):
                shear = trial[2] * size[0]
                peak, rival, dy, dx = _search(images[4], work, used, trial, shear * ty, shear * tx)
                # Both textures have the same contrast everywhere, so one number turns all sums into correlations.
                if peak / energy > best:
                    best, work.values[:] = peak / energy, 0.0
                    out[k, DY], out[k, DX], out[k, PEAK_RATIO], work.values[1] = dy, dx, rival / peak, shear
        if best > least:
            count = _select_gradients(work.table, work.at[0], count)
            _invert_normal_matrix(work.table, count, damping, work.inverse)
            _refine(images[5], work, count, ty, tx, damping, out[k])


@njit(**LEAN)
def _list_pixels(images: Any, strip: Any, size: Any, table: Any, at: Any) -> Any:
    """Fill the table with the pixels of a strip, and return their number."""
    (side, image, gy, gx), half_width, half_length, count = images[:4], size[0], size[1] * strip[7], 0
    ty, tx, line, own_side = np.float32(strip[2]), np.float32(strip[3]), image.shape[1], int(strip[6])
    # Walk along the image axis that is nearer to the strip, and cross the strip along the other one.
    major, minor, sign, forward, sideways = (ty, tx, 1, line, 1) if abs(ty) > abs(tx) else (tx, ty, -1, 1, line)
    start, half, scale = int(strip[0]) * line + int(strip[1]), strip[0] % 1, sign * major / half_width
    for u in range(math.ceil(half - half_length * abs(major)), math.ceil(half + half_length * abs(major))):
        a = (u - half) / major
        # The centre line leaves its tangent by curvature * a² / 2, which is 1 / major times as far along the image
        # axis.
        middle = half + a * minor + sign * strip[5 if a > 0 else 4] * a * a / (2 * major)
        for pair in range(0, image.size, images[6]):
            for v in range(math.ceil(middle - 1 / abs(scale)), math.ceil(middle + 1 / abs(scale))):
                p, q = np.uint64(count), np.uint64(pair + start + u * forward + v * sideways)
                down, right = gy.flat[q], gx.flat[q]
                at[p], table[OWN, p] = q, image.flat[q]
                table[OWN_ALONG, p], table[OWN_ACROSS, p] = ty * down + tx * right, ty * right - tx * down
                table[BASIS + 1, p], table[BASIS + 3, p] = (v - middle) * scale, a / half_length
                # No branch: a pixel of the other side is overwritten by the next one.
                count += side.flat[q] == own_side
    return count


@njit(**LEAN)
def _select_template(table: Any, at: Any, count: Any) -> Any:
    """Copy the bright and dark pixels of the inner half of the strip; return their number and their sum of squares."""
    used, energy = 0, 0.0
    for p in range(np.uint64(count)):
        own, n, q = table[OWN, p], table[BASIS + 1, p], np.uint64(used)
        table[TEMPLATE, q], table[TEMPLATE_N, q], at[1, q] = own, n, at[0, p]
        used += (abs(n) < 0.5) & (abs(own) > 0.7)
    for p in range(np.uint64(used)):
        energy += table[TEMPLATE, p] ** 2
    return used, energy


@njit(**LEAN)
def _search(image: Any, work: Any, used: Any, trial: Any, shear_y: Any, shear_x: Any) -> Any:
    """Return the highest sum of products with the sheared template, the second peak, and dy, dx of the first."""
    line, reach, surface, shifted = image.shape[1], int(trial[3]), work.surface, work.at[2]
    for p in range(np.uint64(used)):
        # The shear is rounded to whole pixels, so the search needs no interpolation.
        dy, dx = trial[0] + shear_y * work.table[TEMPLATE_N, p], trial[1] + shear_x * work.table[TEMPLATE_N, p]
        shifted[p] = work.at[1, p] + (math.floor(dy + 0.5) - reach) * line + math.floor(dx + 0.5) - reach
    for top in range(0, 2 * reach, 4):
        for left in range(0, 2 * reach, WIDTH):
            # Each load of a template pixel serves four rows of displacements.
            a = b = c = d = single(0)
            for p in range(np.uint64(used)):
                own, q = single(work.table[TEMPLATE, p]), shifted[p] + top * line + left
                a, b = multiply_add(own, load(image, q), a), multiply_add(own, load(image, q + line), b)
                c, d = multiply_add(own, load(image, q + 2 * line), c), multiply_add(own, load(image, q + 3 * line), d)
            for m, sums in enumerate((a, b, c, d)):
                store(surface[top + m], left, sums)
    peak, rival, y, x = 0.0, 0.0, reach, reach
    for i in range(1, 2 * reach - 1):
        for j in range(1, 2 * reach - 1):
            if surface[i, j] > peak:
                peak, y, x = surface[i, j], i, j
    for i in range(2 * reach):
        for j in range(2 * reach):
            # The peak's own flanks are no rival.
            if surface[i, j] > rival and (i - y) ** 2 + (j - x) ** 2 > 5:
                rival = surface[i, j]
    above, below, before, after = surface[y - 1, x], surface[y + 1, x], surface[y, x - 1], surface[y, x + 1]
    if max(above, below, before, after) >= peak:  # on the rim of the search
        return 0.0, 0.0, 0.0, 0.0
    # The vertex of a parabola along each axis is enough as a start for `_refine`.
    down, right = (below - above) / (2 * peak - above - below), (after - before) / (2 * peak - before - after)
    return peak, rival, trial[0] + y - reach + down / 2, trial[1] + x - reach + right / 2


@njit(**LEAN)
def _select_gradients(table: Any, at: Any, count: Any) -> Any:
    """Keep the pixels with steep gradients, and weigh them; return their number, padded to two vectors."""
    mean, kept = 0.0, 0
    for p in range(np.uint64(count)):
        steepness = table[OWN_ALONG, p] ** 2 + np.float32(0.25) * table[OWN_ACROSS, p] ** 2
        table[RESIDUAL, p] = steepness * (np.float32(1) - table[BASIS + 1, p] ** 2)
        mean += table[RESIDUAL, p]
    for p in range(np.uint64(count)):
        at[np.uint64(kept)] = at[p]
        for row in (OWN, OWN_ALONG, OWN_ACROSS, BASIS + 1, BASIS + 3):
            table[row, np.uint64(kept)] = table[row, p]
        kept += table[RESIDUAL, p] * count > mean / 2
    while kept % (2 * WIDTH):  # pixels on the edge of the strip have no weight
        at[kept], table[BASIS + 1, kept], table[BASIS + 3, kept] = at[0], 1, 0
        kept += 1
    for p in range(0, kept, WIDTH):
        across, along = load(table[BASIS + 1], p), load(table[BASIS + 3], p)
        n2, a2 = across * across, along * along
        near = (1 - n2) * (1 - n2) * (1 - a2)
        store(table[BASIS], p, single(1))
        store(table[BASIS + 2], p, n2)
        store(table[BASIS + 4], p, a2)
        store(table[WEIGHT], p, (1 - n2) * (1 - a2 * a2))
        store(table[CORE], p, near * near * near * near)
        bell = (1 - a2) * (1 - a2) * (1 - a2) * (1 - a2)
        store(table[MIDDLE], p, (1 - n2) * bell * bell * bell * bell)
    return kept


@njit(**LEAN)
def _dot(weight: Any, one: Any, other: Any, count: Any) -> Any:
    even = odd = single(0)
    for p in range(0, count, 2 * WIDTH):
        even = multiply_add(load(weight, p) * load(one, p), load(other, p), even)
        odd = multiply_add(load(weight, p + WIDTH) * load(one, p + WIDTH), load(other, p + WIDTH), odd)
    return np.float64(total(even + odd))


@njit(**LEAN)
def _correlate(weight: Any, one: Any, other: Any, count: Any) -> Any:
    squares = _dot(weight, one, one, count) * _dot(weight, other, other, count)
    return _dot(weight, one, other, count) / math.sqrt(squares)


@njit(**LEAN)
def _invert_normal_matrix(table: Any, count: Any, damping: Any, normal: Any) -> Any:
    """Fill the Jacobian, and invert the damped normal matrix by Gauss-Jordan steps; it is positive definite."""
    size = len(normal)
    for i in range(size):
        for p in range(0, count, WIDTH):
            store(table[JACOBIAN + i], p, load(table[OWN_ALONG + i // TERMS], p) * load(table[BASIS + i % TERMS], p))
        for j in range(i + 1):
            normal[i, j] = normal[j, i] = _dot(table[WEIGHT], table[JACOBIAN + i], table[JACOBIAN + j], count)
        normal[i, i] += damping[i]
    for k in range(size):
        pivot, normal[k, k] = 1 / normal[k, k], 1.0
        for j in range(UNKNOWNS):
            normal[k, j] *= pivot
        for i in range(size):
            if i != k:
                factor, normal[i, k] = normal[i, k], 0.0
                for j in range(UNKNOWNS):
                    normal[i, j] -= factor * normal[k, j]


@njit(**LEAN)
def _sample(spline: Any, rows: Any, columns: Any, table: Any, at: Any, count: Any, out: Any) -> Any:
    """Interpolate image 2 at the displaced pixels, with these weights of its rows and columns."""
    line = spline.shape[1]
    for p in range(np.uint64(count)):
        y, x = int(table[DOWN, p]), int(table[RIGHT, p])
        q, k = at[p] + ((y >> _PHASE_BITS) - 1) * line + (x >> _PHASE_BITS) - 1, y & (_PHASES - 1)
        upper = load(spline, q, FOUR) * rows[k, 0] + load(spline, q + line, FOUR) * rows[k, 1]
        lower = load(spline, q + 2 * line, FOUR) * rows[k, 2] + load(spline, q + 3 * line, FOUR) * rows[k, 3]
        out[p] = total((upper + lower) * load(columns, 4 * (x & (_PHASES - 1)), FOUR))


@njit(**LEAN)
def _refine(spline: Any, work: Any, count: Any, ty: Any, tx: Any, damping: Any, out: Any) -> Any:
    """Fit the terms from the displacement in `out`; a fit that runs away leaves the correlations NaN."""
    table, at, values, value_taps, slope_taps = work.table, work.at[0], work.values, work.taps[0], work.taps[1]
    weight, own, moved, residual = table[WEIGHT], table[OWN], table[MOVED], table[RESIDUAL]
    energy, change, gain = _dot(weight, own, own, count), 0.0, 1.0
    for _ in range(MAX_STEPS):
        for p in range(0, count, WIDTH):
            along = across = single(0)
            for i in range(TERMS):
                basis = load(table[BASIS + i], p)
                along, across = along + basis * values[i], across + basis * values[TERMS + i]
            # Rotate to the image axes, in fixed point: the high bits give the pixel, and the low bits select the taps.
            store(table[DOWN], p, floor((along * ty - across * tx + out[DY]) * _PHASES + 0.5))
            store(table[RIGHT], p, floor((along * tx + across * ty + out[DX]) * _PHASES + 0.5))
        _sample(spline, value_taps, value_taps, table, at, count, moved)
        gain = _dot(weight, own, moved, count) / energy
        for p in range(0, count, WIDTH):
            store(residual, p, load(own, p) * gain - load(moved, p))
        # Noise in the gradients of image 1 inflates the normal matrix: only what both images share pulls.
        for i in range(len(values)):
            work.pull[i] = _dot(weight, table[JACOBIAN + i], residual, count) / max(gain, 0.4) - damping[i] * values[i]
        change = extent = 0.0
        for i in range(len(values)):
            step = 0.0
            for j in range(UNKNOWNS):
                step += work.inverse[i, j] * work.pull[j]
            values[i] += step
            change, extent = max(change, abs(step) * (0.25 if i % TERMS else 1.0)), extent + abs(values[i])
        # No basis function exceeds 1, so `extent` bounds every pixel's motion. This keeps `_sample`, which checks no
        # bounds, within `REACH`; NaN fails too.
        if not extent < REACH - RANGE - 3:
            return
        if change < CONVERGED_PX:
            break
    # In the middle of the strip only the two constant terms remain.
    out[DY] += values[0] * ty - values[TERMS] * tx
    out[DX] += values[0] * tx + values[TERMS] * ty
    out[VARIANCE_ALONG], out[VARIANCE_ACROSS] = work.inverse[0, 0], work.inverse[TERMS, TERMS]
    out[CORR], out[LAST_STEP] = _correlate(weight, own, moved, count), change
    out[PIXELS] = _dot(weight, table[BASIS], table[BASIS], count)
    a, b = table[OWN_ALONG], table[OWN_ACROSS]
    # One more step along the strip, for its middle alone: the term 1 finds a peak of the speed, and the term a a jump.
    explained = 0.0
    for term in (JACOBIAN, JACOBIAN + 3):
        squares = _dot(table[MIDDLE], table[term], table[term], count) + damping[0]
        explained += _dot(table[MIDDLE], table[term], residual, count) ** 2 / squares
    out[MISFIT_VARIANCE] = 1 / (_dot(table[MIDDLE], a, a, count) + damping[0])
    out[MISFIT] = math.sqrt(explained * out[MISFIT_VARIANCE]) / max(gain, 0.4)
    determinant = _dot(weight, a, a, count) * _dot(weight, b, b, count) - _dot(weight, a, b, count) ** 2
    out[FINENESS] = math.sqrt(determinant) / energy
    # The derivative of image 2 along the strip. Stripes along the flow match at any speed, but vanish in it.
    _sample(spline, slope_taps, value_taps, table, at, count, moved)
    _sample(spline, value_taps, slope_taps, table, at, count, residual)
    for p in range(0, count, WIDTH):
        store(moved, p, load(moved, p) * ty + load(residual, p) * tx)
    out[CORR_ALONG] = _correlate(weight, table[OWN_ALONG], moved, count)
    out[CORR_CORE] = _correlate(table[CORE], table[OWN_ALONG], moved, count)
