"""A trial of a user's matching function on a known shift, without and with a gap, before it sees the real images."""

import logging
import math
import warnings
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from ..kernels import Custom, Kernel
from ..kernels._user_function import find_cells_near, takes_masks

log = logging.getLogger("ogive")

_SHIFT_PX = (1, -2)
_MISTAKES = {
    (-1, 2): ("has the opposite sign", "-dy, -dx"),
    (-1, -2): ("has the opposite sign of dy", "-dy, dx"),
    (1, 2): ("has the opposite sign of dx", "dy, -dx"),
    (-2, 1): ("has swapped axes", "dx, dy"),
    (2, -1): ("has swapped axes and the opposite sign", "-dx, -dy"),
    (-2, -1): ("has swapped axes and one opposite sign", "-dx, dy"),
    (2, 1): ("has swapped axes and one opposite sign", "dx, -dy"),
}
"""The mistake of a function and the result that mends it, by the shift (dy, dx) that it finds."""
_MIN_CELLS = 8
"""Matchers that compare neighbours, such as autoRIFT, find nothing in fewer cells along a side."""
_BRIGHTNESS = (1.0, 255.0, 10_000.0)
"""The ranges of values that a function may expect: reflectance, 8 bits, and the numbers of Sentinel-2."""


@dataclass(frozen=True)
class _SpoiledByGaps(Custom):
    """A function that gives wrong vectors up to `reach` pixels from a gap; these cells are cleared too."""

    reach: int = 0

    def _find_covered(self, gaps: NDArray[np.bool_]) -> NDArray[np.bool_]:
        return find_cells_near(gaps, min(self.reach, max(gaps.shape)), self.step, self.margin)


def try_function(kernel: Kernel, bands: int) -> Kernel:
    """Warn if a user's function has wrong signs or axes, or is spoiled by NaN; return the kernel to match with.

    A function that finds none of these shifts is not judged: it may need other images, or the workers' machine.
    """
    if type(kernel) is not Custom:
        return kernel
    n_cells = 2 * math.ceil(kernel.margin / kernel.step) + 2 + math.ceil(kernel.chip / kernel.step)
    n_cells = max(n_cells, _MIN_CELLS)
    side = n_cells * kernel.step + 2 * kernel.halo()
    texture = ndimage.gaussian_filter(np.random.default_rng(0).random((side, side), np.float32), 1.5, mode="wrap")
    texture = (texture - texture.min()) / np.ptp(texture)
    if bands > 1:
        texture = np.stack([texture] * bands)
    for brightness in _BRIGHTNESS:
        clear = _match(kernel, brightness * texture, np.zeros((side, side), np.bool_))
        shift = _identify_shift(clear)
        if shift is not None:
            break
    else:
        return kernel
    if shift in _MISTAKES:
        mistake, mended = _MISTAKES[shift]
        log.warning(
            "The matching function %s: for a trial shift of dy = 1 and dx = -2 px, it returned %d and %d. A feature at "
            "(y, x) in image 1 must be at (y + dy, x + dx) in image 2. Fix: return `%s`.",
            *(mistake, *shift, mended),
        )
    return _try_gap(kernel, brightness * texture, clear) if takes_masks(kernel.function) else kernel


def _try_gap(kernel: Custom, texture: NDArray[np.float32], clear: NDArray[np.float32]) -> Custom:
    """Match again with a gap in one corner, and compare the vectors with the `clear` ones."""
    gaps = np.zeros(texture.shape[-2:], np.bool_)
    corner = kernel.margin + math.ceil(kernel.chip / kernel.step) * kernel.step
    gaps[:corner, :corner] = True
    found = _match(kernel, texture, gaps)
    is_wrong = np.hypot(*(found - clear)) > 1
    is_lost = np.isfinite(clear[0]) & np.isnan(found[0])
    is_far = ~find_cells_near(gaps, kernel.margin + kernel.step, kernel.step, kernel.margin)
    if not is_wrong.any() and not is_lost[is_far].any():
        return kernel
    # The gap ends with a cell, so this counts the rows or columns of cells that it spoils.
    reach = (int(np.argwhere(is_wrong).max(initial=0)) + 1) * kernel.step + kernel.margin - corner
    is_local = not (is_wrong | is_lost)[is_far].any()
    log.warning(
        "The matching function is spoiled by NaN, which marks gaps and the ground beyond the image. So %s. "
        "Fix: let it take only the two images; their gaps are then filled.",
        f"no cell within {reach} px of a gap gets a vector" if is_local else "a tile with a gap loses its vectors",
    )
    if not is_wrong.any():
        return kernel
    return _SpoiledByGaps(kernel.function, kernel.step, kernel.chip, kernel.margin, reach if is_local else 2**30)


def _match(kernel: Custom, texture: NDArray[np.float32], gaps: NDArray[np.bool_]) -> NDArray[np.float32]:
    """Return the vectors (2, ny, nx) between a texture and its shifted copy; NaN if the function fails."""
    images = texture, np.roll(texture, _SHIFT_PX, (-2, -1))
    try:
        with warnings.catch_warnings(action="ignore"):
            found: Any = kernel.match(*(kernel.prepare(image, ~gaps) for image in images))
    except Exception:  # if it fails on the real images too, their blocks report it
        return np.full((2, *kernel.cells(gaps)), np.nan, np.float32)
    return np.stack([found["dy"], found["dx"]])


def _identify_shift(vectors: NDArray[np.float32]) -> tuple[int, int] | None:
    """Return the right or mistaken shift that most vectors have, to half a pixel; None if there is none."""
    for dy, dx in (_SHIFT_PX, *_MISTAKES):
        if (np.hypot(vectors[0] - dy, vectors[1] - dx) < 0.5).sum() > np.isfinite(vectors[0]).sum() / 2:
            return dy, dx
    return None
