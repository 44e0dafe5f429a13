"""The images that strips match: fine texture of even contrast, without the edges between ice, rock and shadow.

A linear high-pass spreads such an edge over several pixels, where it outweighs the ice and does not move with it.
"""

from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, allocate_padded, load, single, some, store, weights, where
from .._correlation.geometry import bounding_box
from .._correlation.tables import erode
from .._high_pass import average_roots, even_out_contrast, less_mean
from .._multipass.job import ScenePyramid
from .._multipass.lattice import Image, cut
from ..enhance import _NO_SMOOTHING, _gaussian
from .foliation import Foliation, separate_stripes

SIGMA_PX = 1.3
"""Width of the high-pass."""
CONTRAST_SIGMA_PX = 2.0
"""Width of the mean that gives the local contrast."""
FILTER_PX = sum(_gaussian(sigma).size - 1 for sigma in (SIGMA_PX / 2, 2 * CONTRAST_SIGMA_PX, CONTRAST_SIGMA_PX))
"""Pixels around one that its texture depends on."""
EDGE = 7.0
"""A difference between pixels of so many times the typical one counts half. That halves the errors at margins."""
WIDE_ICE_PX = 24
"""Ice of this width holds two strips side by side, and can spare some pixels."""
RIM_PX = 4
"""Beyond this, the chips' high-pass leaves under a tenth of a step in brightness."""
_WEIGHTS = np.exp(-((np.indices((5, 5)) - 2) ** 2).sum(0) / (2 * SIGMA_PX**2)).astype(np.float32)


@dataclass(frozen=True)
class Outline:
    """The ice of a window, for all its scenes; all False without outlines."""

    ice: NDArray[np.bool_]
    is_needed: NDArray[np.bool_] | bool = True
    """The pixels whose stripes matter. Separating them is the dearest part of preparing a scene."""
    cache: dict[Any, Any] = field(default_factory=dict)
    """The values that the pairs of a block derive from the outline."""

    @cached_property
    def sides(self) -> NDArray[np.uint8]:
        """2 on ice and 1 elsewhere; 0 on the last pixel of the ice, which is mixed, or the last two of wide ice."""
        if not self.ice.any():
            return np.broadcast_to(np.uint8(1), self.ice.shape)
        is_narrow = erode(~erode(self.ice, WIDE_ICE_PX // 2), WIDE_ICE_PX // 2)
        return np.asarray((erode(self.ice, 2) | (is_narrow & erode(self.ice, 1))) * np.uint8(2) + ~self.ice)

    @cached_property
    def interior(self) -> NDArray[np.bool_]:
        """The needed ice without its rim, along which the high-pass turns the edge into a stripe."""
        return erode(self.ice, RIM_PX) & self.is_needed if self.ice.any() else self.ice


class Texture(NamedTuple):
    """The filtered image and the outline that strips need of a scene window."""

    image: Image
    outline: Outline
    foliation: Foliation | None
    """None if the window has no outlined ice."""


def add_texture(
    window: ScenePyramid, image: NDArray[np.float32], valid: NDArray[np.bool_], outline: Outline
) -> ScenePyramid:
    """Add the high-passed image, divided by its local contrast, so that no pixel of rock outweighs one of ice."""
    texture = allocate_padded(image.shape)
    rims = np.maximum(window.rim - np.array(window.trim), 0)
    inner = tuple(slice(before, n - after) for n, (before, after) in zip(image.shape, rims, strict=True))
    is_ice = np.zeros(image.shape, np.bool_)
    is_ice[inner] = outline.interior[inner] & valid[inner]
    usable = np.asarray(window.highpassed.valid)[inner]
    if usable.any():
        box = bounding_box(usable)
        texture[inner][box] = _filter_texture(image[inner][box], usable[box])
    foliation = separate_stripes(window.highpassed.pixels, is_ice, window.levels[-1].first)
    return window._replace(texture=Texture(Image(texture, window.highpassed.valid), outline, foliation))


def _filter_texture(image: NDArray[np.float32], valid: NDArray[np.bool_]) -> NDArray[np.float32]:
    """Return the texture of an image, whose masked pixels may hold anything."""
    shape = tuple(n + 4 for n in image.shape)
    pixels = cut(image, (-2, -2), shape)
    valid = cut(valid, (-2, -2), shape)
    fine, _ = less_mean(pixels, valid, _gaussian(SIGMA_PX / 2), _NO_SMOOTHING)
    # A mean of fourth roots keeps an edge from setting the scale of the texture beside it.
    typical = average_roots(fine, valid, _gaussian(2 * CONTRAST_SIGMA_PX))
    _subtract_neighbours(pixels, valid, typical, _WEIGHTS, fine)
    return even_out_contrast(fine, valid, _gaussian(CONTRAST_SIGMA_PX))[2:-2, 2:-2]


@njit(**LEAN)
def _subtract_neighbours(
    pixels: NDArray[np.float32],
    valid: NDArray[np.bool_],
    typical: NDArray[np.float32],
    taps: NDArray[np.float32],
    out: NDArray[np.float32],
) -> None:
    """Sum the differences to 5 x 5 pixels; large ones fade out. The sum is 0 where `typical`, a fourth root, is.

    The two pixels along each edge are masked.
    """
    line = pixels.shape[1]
    for at in range(2 * line + 2, pixels.size - 2 * line - 2, WIDTH):
        root = load(typical, at)
        summed = single(0)
        if some(root > 0):
            own = load(pixels, at)
            per_edge = 1 / (root * root * root * root * EDGE)
            for i in range(5):
                for j in range(5):
                    there = at + (i - 2) * line + j - 2
                    difference = where(weights(valid, there) > 0, own - load(pixels, there), 0)
                    ratio = difference * per_edge
                    summed += difference * taps[i, j] / (1 + ratio * ratio)
        store(out, at, where(summed == summed, summed, 0))
