"""Separate the long stripes on the ice, such as foliation and thin moraines, from the rest of its texture.

Stripes run along the flow, so they look the same after the ice has moved. A pixel's share of them is what the pixels
along its stripe predict. Texture without long lines predicts nothing, and stays as it is.
"""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import allocate_padded
from .._correlation.geometry import bounding_box
from .._high_pass import less_mean
from .._multipass.lattice import Image, Lattice, cut
from .._refinement import scene
from .._refinement.icgn import taps
from ..enhance import _NO_SMOOTHING, _gaussian
from ..subpixel import JIT

Real = NDArray[np.float32]
Mask = NDArray[np.bool_]

CONTRAST_SIGMA_PX = 3.0
"""Width of the mean that gives the local contrast."""
STRIPE_SIGMA_PX = 6.0
"""Width of the means that give the direction and the strength of the stripes."""
DISTANCES_PX = (-9.0, -6.0, -3.0, 3.0, 6.0, 9.0)
"""The pixels along a stripe that predict its value. Nearer ones would predict spots and short crevasses, too."""
_SAMPLING_PX = math.ceil(DISTANCES_PX[-1]) + 2 + scene.TAPS
"""Pixels around one that its prediction reads."""
_BORDER_PX = max(_SAMPLING_PX, _gaussian(STRIPE_SIGMA_PX).size)
"""Zeros around the ice, so that no filter of an ice pixel meets the end of the array."""
FOLIATION_PX = _SAMPLING_PX + sum(_gaussian(s).size - 1 for s in (CONTRAST_SIGMA_PX, STRIPE_SIGMA_PX, STRIPE_SIGMA_PX))
"""Pixels around one that its results depend on."""
_LEVELS = 16
"""The stripes' variance is stored in whole steps of its inverse, so that sums over chips are exact."""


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


def average_valid(values: Real, valid: Mask, sigma: float) -> Real:
    """Return the Gaussian mean of the valid values around each valid pixel."""
    out, _ = less_mean(values, valid, _gaussian(sigma), _NO_SMOOTHING)
    return np.subtract(values, out, out=out)


def separate_stripes(highpassed: Real, is_ice: Mask) -> Foliation | None:
    """Split the ice of a high-passed window; None if it has none."""
    if not is_ice.any():
        return None
    box = bounding_box(is_ice)
    corner = [span.start - _BORDER_PX for span in box]
    shape = tuple(span.stop - span.start + 2 * _BORDER_PX for span in box)
    valid = cut(is_ice, corner, shape)
    texture = cut(highpassed, corner, shape)
    texture *= valid
    contrast = np.sqrt(np.maximum(average_valid(texture**2, valid, CONTRAST_SIGMA_PX), 0))
    np.divide(texture, contrast, out=texture, where=contrast > 0)

    # The structure tensor gives the direction across the stripes, as a vector at twice its angle.
    gy, gx = scene.gradients(texture)
    gy *= valid
    gx *= valid
    direction = np.stack([_smooth(gx**2 - gy**2), _smooth(2 * gx * gy)])
    direction /= np.maximum(np.sqrt(direction[0] ** 2 + direction[1] ** 2), np.float32(1e-20))
    predictor = np.zeros_like(texture)
    _sum_along_stripes(scene.spline(texture), valid, direction, predictor)
    covariance = _smooth(texture * predictor)
    variance = _smooth(predictor**2)
    stripes = predictor * (np.maximum(covariance, 0) / np.maximum(variance, np.float32(1e-9)))

    inner = np.s_[..., _BORDER_PX:-_BORDER_PX, _BORDER_PX:-_BORDER_PX]
    foliation = Foliation(Image(allocate_padded(is_ice.shape), is_ice), np.zeros((2, *is_ice.shape), np.int8))
    foliation.unstriped.pixels[box] = (texture - stripes)[inner]
    levels = np.minimum(_LEVELS * stripes**2, np.iinfo(np.int8).max)
    foliation.stripes[:, *box] = np.rint(levels * direction)[inner]
    return foliation


def _smooth(values: Real) -> Real:
    """Return the Gaussian mean of values that are 0 off the ice. Only ratios are used, so it needs no mask."""
    return average_valid(values, np.ones(values.shape, np.bool_), STRIPE_SIGMA_PX)


@njit(**JIT)
def _sum_along_stripes(spline: Real, valid: Mask, direction: Real, out: Real) -> None:
    """Sum the texture at the `DISTANCES_PX` along the stripe of each valid pixel."""
    for y in range(out.shape[0]):
        for x in range(out.shape[1]):
            if not valid[y, x]:
                continue
            down, right = _find_tangent(direction[0, y, x], direction[1, y, x])
            summed = 0.0
            for distance in DISTANCES_PX:
                summed += _interpolate(spline, y, x, distance * down, distance * right)
            out[y, x] = summed


@njit(**JIT, inline="always")
def _find_tangent(cosine: float, sine: float) -> tuple[float, float]:
    """Return the unit vector (y, x) along stripes, from the cosine and sine of twice the angle across them."""
    down = math.sqrt(max(1.0 + cosine, 0.0) / 2)
    right = math.sqrt(max(1.0 - cosine, 0.0) / 2)
    return down, -right if sine > 0 else right


@njit(**JIT, inline="always")
def _interpolate(spline: Real, y: int, x: int, dy: float, dx: float) -> float:
    """Return the spline at a displaced pixel."""
    down = math.floor(dy)
    right = math.floor(dx)
    row_taps = taps(dy - down)
    a, b, c, d = taps(dx - right)
    left = np.uint64(x + right - 1)
    value = 0.0
    for k in range(4):
        row = spline[np.uint64(y + down - 1 + k), left:]
        value += row_taps[k] * (a * row[0] + b * row[1] + c * row[2] + d * row[3])
    return value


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
