"""A trial of a user's matching function on a known shift, without and with a gap, before it sees the real images."""

import logging
import math
import warnings

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ..errors import ParameterError
from ..kernels import Custom
from ..kernels._user_function import takes_masks

log = logging.getLogger("ogive")

_SHIFT_PX = (1, -2)
_MISTAKES = {
    (-1, 2): ("the opposite sign", "-dy, -dx"),
    (-1, -2): ("the opposite sign of dy", "-dy, dx"),
    (1, 2): ("the opposite sign of dx", "dy, -dx"),
    (-2, 1): ("swapped axes", "dx, dy"),
    (2, -1): ("swapped axes and the opposite sign", "-dx, -dy"),
    (-2, -1): ("swapped axes and one opposite sign", "-dx, dy"),
    (2, 1): ("swapped axes and one opposite sign", "dx, -dy"),
}
"""The mistake of a function and the result that mends it, by the shift (dy, dx) that it finds."""
_MIN_CELLS = 8
"""Matchers that compare neighbours, such as autoRIFT, find nothing in fewer cells along a side."""
_BRIGHTNESS = (1.0, 255.0, 10_000.0)
"""The ranges of values that a function with masks may expect: reflectance, 8 bits, and the numbers of Sentinel-2."""


def try_function(kernel: Custom, bands: int) -> None:
    """Refuse a function with wrong signs or axes, and warn if NaN spoils it.

    A function that finds none of these shifts is not judged: it may need other images, or the workers' machine.
    """
    n_cells = 2 * math.ceil(kernel.margin / kernel.step) + 2 + math.ceil(kernel.chip / kernel.step)
    side = max(n_cells, _MIN_CELLS) * kernel.step + 2 * kernel.halo()
    image = ndimage.gaussian_filter(np.random.default_rng(0).random((side, side), np.float32), 1.5, mode="wrap")
    image = (image - image.min()) / np.ptp(image)
    if bands > 1:
        image = np.stack([image] * bands)
    valid = np.ones((side, side), np.bool_)
    has_masks = takes_masks(kernel.function)
    for brightness in _BRIGHTNESS if has_masks else _BRIGHTNESS[:1]:
        if (shift := _find_shift(kernel, brightness * image, valid)) is not None:
            break
    if shift in _MISTAKES:
        mistake, mended = _MISTAKES[shift]
        raise ParameterError(
            "kernel function",
            rule="must return (dy, dx), so that a feature at (y, x) in image 1 is at (y + dy, x + dx) in image 2",
            value=f"{mistake}: {shift} for a test shift of {_SHIFT_PX}",
            fix=f"return `{mended}`",
        )
    valid[: kernel.halo(), : kernel.halo()] = False
    if has_masks and shift is not None and _find_shift(kernel, brightness * image, valid) is None:
        log.warning(
            "The matching function is spoiled by NaN, which marks gaps and the ground beyond the image. So a tile "
            "with a gap loses its vectors. Fix: let it take only the two images, which then have no NaN."
        )


def _find_shift(kernel: Custom, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> tuple[int, int] | None:
    """Return the right or mistaken shift that most vectors between an image and its shifted copy have, if any."""
    images = image, np.roll(image, _SHIFT_PX, (-2, -1))
    try:
        with warnings.catch_warnings(action="ignore"):
            dy, dx, *_ = kernel.call(*(kernel.prepare(one, valid) for one in images))
    except Exception:  # if it fails on the real images too, their blocks report it
        return None
    for shift in (_SHIFT_PX, *_MISTAKES):
        if (np.hypot(dy - shift[0], dx - shift[1]) < 0.5).sum() > np.isfinite(dy).sum() / 2:
            return shift
    return None
