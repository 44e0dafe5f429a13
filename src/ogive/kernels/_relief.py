"""The moving texture of coarse images: their finest detail, less a part of the relief that stands still.

Pixels of 30 m average crevasses away. What remains is mostly the shading of bumps, through which the ice flows, and a
match follows that. The bumps are broader than what moves, and they recur in the images of other years.
"""

from collections.abc import Iterable
from typing import Any

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ..core._jit.cache import njit
from ._correlation.geometry import bounding_box
from ._correlation.tables import zero_invalid
from ._high_pass import even_out_contrast, less_mean
from .enhance import _NO_SMOOTHING, _gaussian

Texture = NDArray[np.int8]
"""Detail of even contrast, in units of `1 / _LEVELS` standard deviations; 0 in gaps."""

_DETAIL_SIGMA_PX = 0.6
_CONTRAST_SIGMA_PX = 4.0
_LEVELS = 40
_MAX_DEVIATIONS = 3
_CELL_PX = 4
_LIKENESS_SIGMA_CELLS = 2
"""Two textures are compared in cells, and within this distance."""
_MAX_GAIN = 1.5
_TEXTURE_PX = sum(_gaussian(sigma).size - 1 for sigma in (_DETAIL_SIGMA_PX, _CONTRAST_SIGMA_PX))
REACH_PX = _TEXTURE_PX + 2 * _CELL_PX * (3 * _LIKENESS_SIGMA_CELLS + 1)
"""The pixels around one that its moving texture depends on."""


def extract_texture(image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Texture:
    """Return the finest detail of a window, divided by its local contrast."""
    texture = np.zeros(image.shape, np.int8)
    if valid.any():
        box = bounding_box(valid)
        pixels, valid = zero_invalid(image[box], valid[box])
        detail, _ = less_mean(pixels, valid, _gaussian(_DETAIL_SIGMA_PX), _NO_SMOOTHING)
        deviations = even_out_contrast(detail, valid, _gaussian(_CONTRAST_SIGMA_PX))
        # Rounding leaves a pattern on a saturated area, which is no texture.
        deviations[np.abs(detail) <= 1e-5 * np.abs(pixels * deviations)] = 0
        texture[box] = np.rint(_LEVELS * deviations.clip(-_MAX_DEVIATIONS, _MAX_DEVIATIONS))
    return texture


def estimate_relief(texture: Texture, others: Iterable[Texture], origin: tuple[int, int]) -> NDArray[np.float32]:
    """Return the part of a texture that `others` show in the same place; `origin` is their first pixel in the cube.

    The others count by their local likeness, so that snow, cloud and another sun drop out.

    Examples
    --------
    >>> relief, moving = np.random.default_rng(0).integers(-50, 50, (2, 64, 64), np.int8)
    >>> found = estimate_relief(relief + moving, [relief + np.roll(moving, k, 0) for k in range(1, 9)], (0, 0))
    >>> bool(np.corrcoef(found.ravel(), relief.ravel())[0, 1] > 0.9)
    True
    """
    top, left = (first % _CELL_PX for first in origin)
    cells = (texture.shape[0] + top - 1) // _CELL_PX + 1, (texture.shape[1] + left - 1) // _CELL_PX + 1

    def multiply(one: Texture, two: Texture) -> NDArray[np.float32]:
        sums = np.zeros(cells, np.float32)
        _sum_products(one, two, top, left, sums)
        return np.asarray(ndimage.gaussian_filter(sums, _LIKENESS_SIGMA_CELLS, mode="constant", truncate=3))

    total, weights = np.zeros((2, *texture.shape), np.float32)
    for other in others:
        _add_weighted(other, multiply(texture, other).clip(0) ** 2, top, left, total, weights)
    mean = np.rint(np.divide(total, weights, out=total, where=weights > 0)).astype(np.int8)
    gain = (multiply(texture, mean) / (multiply(mean, mean) + 1)).clip(0, _MAX_GAIN)
    relief = np.zeros(texture.shape, np.float32)
    _add_weighted(mean, gain, top, left, relief, weights)
    return relief


@njit(cache=True, nogil=True)
def _sum_products(one: Any, two: Any, top: int, left: int, sums: Any) -> None:
    """Add the products of two textures to their cells. These are whole numbers, so their order does not matter."""
    for y in range(one.shape[0]):
        row = sums[(y + top) // _CELL_PX]
        for x in range(one.shape[1]):
            row[(x + left) // _CELL_PX] += np.float32(one[y, x]) * np.float32(two[y, x])


@njit(cache=True, nogil=True)
def _add_weighted(texture: Any, cell_weights: Any, top: int, left: int, total: Any, weights: Any) -> None:
    """Add a texture to `total` with the weights of its cells, and these to `weights` wherever it has a value."""
    for y in range(texture.shape[0]):
        row = cell_weights[(y + top) // _CELL_PX]
        for x in range(texture.shape[1]):
            weight = row[(x + left) // _CELL_PX] * (texture[y, x] != 0)
            total[y, x] += weight * texture[y, x]
            weights[y, x] += weight
