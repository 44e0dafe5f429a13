"""The images that strips match: fine texture of even contrast, filtered on each side of the outline by itself."""

from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.simd import allocate_padded
from .._correlation.geometry import bounding_box
from .._correlation.tables import zeroed
from .._high_pass import less_mean
from .._multipass.lattice import Image
from .._multipass.passes import Window
from ..enhance import _NO_SMOOTHING, _gaussian

SIGMA_PX, CONTRAST_SIGMA_PX = 1.3, 2.0
"""Widths of the high-pass and of the local contrast. That of chips would spread the rock 9 px into the ice."""


@dataclass(frozen=True)
class Outline:
    """The ice of a window, for all its scenes; all False without outlines."""

    ice: NDArray[np.bool_]
    cache: dict[Any, Any] = field(default_factory=dict)
    """What the pairs of a block derive from it."""

    @cached_property
    def has_margin(self) -> bool:
        """True if the window holds both ice and other ground."""
        return bool(self.ice.any() and not self.ice.all())


class Texture(NamedTuple):
    """What strips need of a scene window."""

    image: Image
    outline: Outline


def add_texture(window: Window, image: NDArray[np.float32], valid: NDArray[np.bool_], outline: Outline) -> Window:
    """Add the high-passed image, divided by its local contrast, so that no pixel of rock outweighs one of ice."""
    texture, usable = allocate_padded(image.shape), np.zeros(image.shape, np.bool_)
    if valid.any():
        box = bounding_box(valid)
        pixels, usable[box] = zeroed(image[box], valid[box])
        for side in (usable[box] & outline.ice[box], usable[box] & ~outline.ice[box]):
            if side.any():
                fine, _ = less_mean(pixels, side, _gaussian(SIGMA_PX), _NO_SMOOTHING)
                contrast = fine * fine
                contrast -= less_mean(contrast, side, _gaussian(CONTRAST_SIGMA_PX), _NO_SMOOTHING)[0]
                np.divide(fine, np.sqrt(contrast, out=contrast), out=texture[box], where=contrast > 0)
    return window._replace(texture=Texture(Image(texture, usable), outline))
