"""What refinement makes of a scene window, once for all its pairs: gradients, spline coefficients, masks."""

from dataclasses import dataclass
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, allocate_padded, ensure_padded, load, store
from .._correlation.tables import erode, integral
from .state import Real

STENCIL = 3
"""Reach of the gradients [px]."""
TAPS = 8
"""Reach of the spline's prefilter [px]; what is cut off is 3e-5 of the value."""
# The inverse of (1, 4, 1) / 6 decays by this root of z² + 4 z + 1. Its cut taps are scaled to sum to 1.
_POLE = 3**0.5 - 2
PREFILTER = tuple(float(w) for w in _POLE ** np.arange(TAPS + 1) / (2 * (_POLE ** np.arange(TAPS + 1)).sum() - 1))


@dataclass(frozen=True)
class RefinementScene:
    """One filtered scene window and what is made of it once for all pairs, when first asked for.

    `image` is (h, w) float32, 0 where masked; `valid` (h, w) bool or None where every pixel is.
    """

    image: NDArray[np.float32]
    valid: NDArray[np.bool_] | None = None

    @cached_property
    def gradients(self) -> tuple[NDArray[np.float32], NDArray[np.float32]]:
        """The gradients along y and x, which are needed when the scene is image 1."""
        return gradients(self.image)

    @cached_property
    def coefficients(self) -> NDArray[np.float32]:
        """Spline coefficients, for the role of image 2."""
        return spline(self.image)

    @cached_property
    def usable(self) -> NDArray[np.bool_] | None:
        """Valid pixels whose gradient and spline support is valid."""
        if self.valid is None or self.valid.all():
            return None
        return ensure_padded(erode(self.valid, STENCIL), np.bool_)

    @cached_property
    def invalid(self) -> NDArray[np.int32] | None:
        """Integral image of the pixels that are not usable."""
        if self.usable is None:
            return None
        return integral(self.usable)


def prepare(image: NDArray[np.float32], valid: NDArray[np.bool_] | None = None) -> RefinementScene:
    """Prepare a scene window for `refine` from its filtered image, which is 0 where masked, and its mask."""
    return RefinementScene(ensure_padded(image, np.float32), valid)


def gradients(image: NDArray[np.float32]) -> tuple[NDArray[np.float32], NDArray[np.float32]]:
    """Compute the derivatives along y and x: central differences over 7 pixels; 0 where those leave the window.

    Examples
    --------
    >>> gy, gx = gradients(np.add.outer(2 * np.arange(9.0), np.arange(9.0)).astype("f4"))
    >>> float(gy[4, 4]), float(gx[4, 4]), float(gx[4, 1])
    (2.0, 1.0, 0.0)
    """
    gy, gx = (allocate_padded(image.shape, blank=min(image.shape) <= 2 * STENCIL) for _ in range(2))
    if min(image.shape) > 2 * STENCIL:
        _derivative(image.ravel(), image.shape[1], gy.ravel())
        _derivative(image.ravel(), 1, gx.ravel())
        gy[:STENCIL] = gy[-STENCIL:] = gx[:, :STENCIL] = gx[:, -STENCIL:] = 0
    return gy, gx


def spline(image: NDArray[np.float32]) -> NDArray[np.float32]:
    """Compute the coefficients of the cubic B-spline through the pixels.

    The inverse of the spline's (1, 4, 1) / 6 is cut off after `TAPS` pixels, so that a coefficient depends on its
    surroundings alone; Unser, Aldroubi & Eden (1993), doi:10.1109/78.193220. Edges are mirrored.

    Examples
    --------
    >>> image = np.random.default_rng(0).standard_normal((32, 32)).astype("f4")
    >>> from scipy import ndimage
    >>> back = ndimage.convolve1d(ndimage.convolve1d(spline(image), [1 / 6, 4 / 6, 1 / 6], 0), [1 / 6, 4 / 6, 1 / 6], 1)
    >>> bool(np.abs(back - image)[1:-1, 1:-1].max() < 1e-3)
    True
    """
    height, width = image.shape
    if width < WIDTH:  # too narrow for a vector, and for any chip
        return allocate_padded(image.shape)
    rows, columns = (np.pad(np.arange(n), TAPS, mode="reflect") for n in (height, width))
    out = allocate_padded(image.shape, blank=False)
    _prefilter(np.ascontiguousarray(image), rows * width, columns, allocate_padded(columns.size), out)
    return out


@njit(**LEAN)
def _derivative(image: Real, pitch: int, out: Real) -> None:
    """Differentiate a flat image along pixels that lie `pitch` apart."""
    a = np.float32(45 / 60)
    b = np.float32(9 / 60)
    c = np.float32(1 / 60)
    one = np.uint64(pitch)
    two = np.uint64(2 * pitch)
    three = np.uint64(3 * pitch)
    for k in range(three, np.uint64(image.size) - three):
        near = image[k + one] - image[k - one]
        middle = image[k + two] - image[k - two]
        out[k] = a * near - b * middle + c * (image[k + three] - image[k - three])


@njit(**LEAN)
def _prefilter(image: Real, rows: NDArray[np.int64], columns: NDArray[np.int64], line: Real, out: Real) -> None:
    """Compute the spline's coefficients; `rows` and `columns` say where those of the mirrored image lie."""
    height, width = out.shape
    for y in range(height):
        for start in range(0, width, WIDTH):
            # The last vector overlaps the one before, so that it does not read beyond the row.
            x = min(start, width - WIDTH)
            summed = PREFILTER[0] * load(image, y * width + x)
            for k in range(1, TAPS + 1):
                summed += PREFILTER[k] * (load(image, rows[y + TAPS - k] + x) + load(image, rows[y + TAPS + k] + x))
            store(line, TAPS + x, summed)
        for k in range(TAPS):
            last = line.size - 1 - k
            line[k] = line[TAPS + columns[k]]
            line[last] = line[TAPS + columns[last]]
        for x in range(TAPS, TAPS + width, WIDTH):
            summed = PREFILTER[0] * load(line, x)
            for k in range(1, TAPS + 1):
                summed += PREFILTER[k] * (load(line, x - k) + load(line, x + k))
            store(out, y * width + x - TAPS, summed)
