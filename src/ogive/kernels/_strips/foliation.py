"""Separate the long stripes on the ice, such as foliation and thin moraines, from the rest of its texture.

Stripes run along the flow, so they look the same after the ice has moved. A pixel's share of them is what the pixels
along its stripe predict. Texture without long lines predicts nothing, and stays as it is.
"""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ...core._jit.cache import njit
from ...core._jit.simd import FOUR, allocate_padded, load, store
from .._correlation.geometry import bounding_box
from .._high_pass import even_out_contrast
from .._multipass.lattice import Image, Lattice, cut
from .._refinement import scene
from .._refinement.blocks import weigh_four
from .._refinement.icgn import taps
from ..enhance import _gaussian
from ..subpixel import JIT

Real = NDArray[np.float32]
Mask = NDArray[np.bool_]
Squares = NDArray[np.int64]
"""(n, 2): the row and column of each square that holds ice."""

CONTRAST_SIGMA_PX = 3.0
"""Width of the mean that gives the local contrast."""
STRIPE_SIGMA_PX = 6.0
"""Width of the means that give the direction and the strength of the stripes."""
DISTANCES_PX = (-9.0, -6.0, -3.0, 3.0, 6.0, 9.0)
"""The pixels along a stripe that predict its value. Nearer ones would predict spots and short crevasses, too."""
SQUARE_PX = 4
"""The side of the squares that share one direction and strength. One row of them is a vector of `FOUR`."""
_SIGMA_SQUARES = math.sqrt(STRIPE_SIGMA_PX**2 - SQUARE_PX**2 / 6) / SQUARE_PX
"""The width of their mean, less what summing over squares smooths already."""
_RADIUS = round(3 * _SIGMA_SQUARES)
_SAMPLING_PX = math.ceil(DISTANCES_PX[-1]) + 2 + scene.TAPS
"""Pixels around one that its prediction reads."""
_BORDER_PX = SQUARE_PX * (math.ceil(_SAMPLING_PX / SQUARE_PX) + 1)
"""Zeros around the ice, so that no prediction meets the end of the array."""
FOLIATION_PX = _SAMPLING_PX + _gaussian(CONTRAST_SIGMA_PX).size + 2 * SQUARE_PX * (_RADIUS + 1)
"""Pixels around one that its results depend on."""
_LEVELS = 16
"""The stripes' variance is stored in whole steps of its inverse, so that sums over chips are exact."""
_MAX_LEVEL = 127


class Foliation(NamedTuple):
    """The ice of a scene window without its stripes, and those stripes."""

    unstriped: Image
    """The texture at even contrast, less the stripes; masked off the ice."""
    stripes: NDArray[np.int8]
    """(2, y, x): the stripes' variance times the cosine and the sine of twice their angle, in `_LEVELS`."""


class Stripes(NamedTuple):
    """The stripes in the chips of a lattice."""

    share: Real
    """The share of the ice's variance that the stripes hold."""
    turn: Real
    """The standard deviation of their direction [radian]."""
    tangent: Real
    """(2, ny, nx): the unit vector (y, x) along them."""


def separate_stripes(highpassed: Real, is_ice: Mask, anchor: tuple[int, int]) -> Foliation | None:
    """Split the ice of a high-passed window; None if it has none.

    A square of the cube begins at the pixel `anchor` of the window, so all blocks have the same squares.
    """
    if not is_ice.any():
        return None
    box = bounding_box(is_ice)
    top, left = (span.start - _BORDER_PX - (span.start - k) % SQUARE_PX for span, k in zip(box, anchor, strict=True))
    rows, columns = (-(-(span.stop + _BORDER_PX - k) // SQUARE_PX) for span, k in zip(box, (top, left), strict=True))
    shape = (rows * SQUARE_PX, columns * SQUARE_PX)
    valid = cut(is_ice, (top, left), shape)
    texture = even_out_contrast(cut(highpassed, (top, left), shape), valid, _gaussian(CONTRAST_SIGMA_PX))
    has_ice = valid.reshape(rows, SQUARE_PX, -1).any(1).reshape(rows, columns, SQUARE_PX).any(2)
    squares = np.ascontiguousarray(np.argwhere(has_ice))

    # The structure tensor gives the direction across the stripes, as a vector at twice its angle.
    sums = np.zeros((2, rows, columns), np.float32)
    _sum_tensor(*scene.gradients(texture), valid, squares, sums)
    direction = _smooth(sums)
    direction /= np.maximum(np.sqrt(direction[0] ** 2 + direction[1] ** 2), np.float32(1e-20))
    predictor = allocate_padded(shape, blank=False)
    _sum_along_stripes(texture, scene.spline(texture), valid, squares, direction, predictor, sums)
    covariance, variance = _smooth(sums)
    gain = np.maximum(covariance, 0) / np.maximum(variance, np.float32(1e-9))

    foliation = Foliation(Image(allocate_padded(is_ice.shape), is_ice), np.zeros((2, *is_ice.shape), np.int8))
    outputs = foliation.unstriped.pixels, foliation.stripes
    _subtract_stripes(texture, predictor, valid, squares, direction, gain, (top, left), *outputs)
    return foliation


def _smooth(sums: Real) -> Real:
    """Return the Gaussian means of sums over squares, which are 0 off the ice. Only their ratios are used."""
    return np.asarray(ndimage.gaussian_filter(sums, _SIGMA_SQUARES, mode="constant", radius=_RADIUS, axes=(1, 2)))


@njit(**JIT)
def _sum_tensor(gy: Real, gx: Real, valid: Mask, squares: Squares, out: Real) -> None:
    """Sum the squared gradients of each square, as vectors at twice their angle."""
    for i, j in squares:
        cosine = sine = np.float32(0)
        for y in range(SQUARE_PX * i, SQUARE_PX * (i + 1)):
            for x in range(SQUARE_PX * j, SQUARE_PX * (j + 1)):
                if valid[y, x]:
                    cosine += gx[y, x] * gx[y, x] - gy[y, x] * gy[y, x]
                    sine += gx[y, x] * gy[y, x]
        out[0, i, j] = cosine
        out[1, i, j] = 2 * sine


@njit(**JIT)
def _sum_along_stripes(
    texture: Real, spline: Real, valid: Mask, squares: Squares, direction: Real, out: Real, sums: Real
) -> None:
    """Sum the texture at the `DISTANCES_PX` along the stripes. The pixels of a square share the spline's weights.

    `sums` gets the products of that predictor with the texture and with itself, for each square.
    """
    line = texture.shape[1]
    for i, j in squares:
        down, right = _find_tangent(direction[0, i, j], direction[1, i, j])
        corner = SQUARE_PX * (i * line + j)
        out[SQUARE_PX * i : SQUARE_PX * (i + 1), SQUARE_PX * j : SQUARE_PX * (j + 1)] = 0
        for distance in DISTANCES_PX:
            dy = math.floor(distance * down)
            dx = math.floor(distance * right)
            row_taps = taps(distance * down - dy)
            column_taps = taps(distance * right - dx)
            at = corner + (dy - 1) * line + dx - 1
            first = _along_row(spline, at, column_taps)
            second = _along_row(spline, at + line, column_taps)
            third = _along_row(spline, at + 2 * line, column_taps)
            for k in range(SQUARE_PX):
                fourth = _along_row(spline, at + (k + 3) * line, column_taps)
                row = corner + k * line
                store(out, row, load(out, row, FOUR) + weigh_four(row_taps, (first, second, third, fourth)))
                first, second, third = second, third, fourth
        covariance = variance = np.float32(0)
        for y in range(SQUARE_PX * i, SQUARE_PX * (i + 1)):
            for x in range(SQUARE_PX * j, SQUARE_PX * (j + 1)):
                if valid[y, x]:
                    covariance += out[y, x] * texture[y, x]
                    variance += out[y, x] * out[y, x]
        sums[0, i, j] = covariance
        sums[1, i, j] = variance


@njit(**JIT, inline="always")
def _along_row(spline: Real, at: int, weights: Any) -> Any:
    """Return the spline along one row of a square."""
    values = load(spline, at, FOUR), load(spline, at + 1, FOUR), load(spline, at + 2, FOUR), load(spline, at + 3, FOUR)
    return weigh_four(weights, values)


@njit(**JIT)
def _subtract_stripes(
    texture: Real,
    predictor: Real,
    valid: Mask,
    squares: Squares,
    direction: Real,
    gain: Real,
    corner: tuple[int, int],
    unstriped: Real,
    stripes: NDArray[np.int8],
) -> None:
    """Fill the arrays of a `Foliation`, in which the texture begins at `corner`.

    The gain is linear between the middles of the squares: steps in it would be a pattern that does not move.
    """
    for i, j in squares:
        for y in range(SQUARE_PX * i, SQUARE_PX * (i + 1)):
            down = (y + 0.5) / SQUARE_PX - 0.5 - i
            k = i + (1 if down > 0 else -1)
            before, own, after = (
                gain[i, j - 1] + abs(down) * (gain[k, j - 1] - gain[i, j - 1]),
                gain[i, j] + abs(down) * (gain[k, j] - gain[i, j]),
                gain[i, j + 1] + abs(down) * (gain[k, j + 1] - gain[i, j + 1]),
            )
            for x in range(SQUARE_PX * j, SQUARE_PX * (j + 1)):
                if valid[y, x]:
                    right = (x + 0.5) / SQUARE_PX - 0.5 - j
                    stripe = predictor[y, x] * (own + abs(right) * ((after if right > 0 else before) - own))
                    unstriped[corner[0] + y, corner[1] + x] = texture[y, x] - stripe
                    level = min(_LEVELS * stripe * stripe, _MAX_LEVEL)
                    for part in range(2):
                        stripes[part, corner[0] + y, corner[1] + x] = np.rint(level * direction[part, i, j])


@njit(**JIT, inline="always")
def _find_tangent(cosine: float, sine: float) -> tuple[float, float]:
    """Return the unit vector (y, x) along stripes, from the cosine and sine of twice the angle across them."""
    down = math.sqrt(max(1.0 + cosine, 0.0) / 2)
    right = math.sqrt(max(1.0 - cosine, 0.0) / 2)
    return down, -right if sine > 0 else right


def measure_stripes(foliation: Foliation, lattice: Lattice, chip: int, cells: Mask) -> Stripes:
    """Measure the stripes in the chips of some cells; the others get zeros."""
    out = np.zeros((4, *lattice.shape), np.float32)
    top, left = (corner + (lattice.step - chip) // 2 for corner in lattice.corner)
    _measure_chips(foliation.stripes, foliation.unstriped.valid, (top, left, lattice.step, chip), cells, out)
    return Stripes(share=out[0], turn=out[1], tangent=out[2:])


@njit(**JIT)
def _measure_chips(
    stripes: NDArray[np.int8], valid: Mask | None, layout: tuple[int, int, int, int], cells: Mask, out: Real
) -> None:
    """Write share, turn and tangent of each chip. Every second row and column is enough for these."""
    assert valid is not None
    top, left, step, chip = layout
    least_pixels = (chip // 2) ** 2 // 2  # stripes on a small part of a chip do not dominate it
    for i in range(cells.shape[0]):
        for j in range(cells.shape[1]):
            if not cells[i, j]:
                continue
            n_pixels = 0
            sum_cosine = np.int64(0)
            sum_sine = np.int64(0)
            variance = 0.0
            for y in range(top + i * step, top + i * step + chip, 2):
                for x in range(left + j * step, left + j * step + chip, 2):
                    cosine = np.int64(stripes[0, y, x])
                    sine = np.int64(stripes[1, y, x])
                    n_pixels += valid[y, x]
                    sum_cosine += cosine
                    sum_sine += sine
                    variance += math.sqrt(cosine * cosine + sine * sine)
            aligned = math.sqrt(sum_cosine * sum_cosine + sum_sine * sum_sine)
            if aligned > 0:
                out[0, i, j] = variance / (_LEVELS * max(n_pixels, least_pixels))
                # A small scatter of the directions shortens the mean of their doubled vectors by twice its square.
                out[1, i, j] = math.sqrt(max(1 - aligned / variance, 0.0) / 2)
                down, right = _find_tangent(sum_cosine / aligned, sum_sine / aligned)
                out[2, i, j] = down
                out[3, i, j] = right
