"""Small passes over a scene window and its mask: zeroing, eroding, counting masked pixels, reducing."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, allocate_padded
from ..subpixel import JIT

FAINT = 0.25
"""Range of a chip per its brightness below which products in float32 put a peak a thousandth of a pixel off."""


def zero_invalid(image: NDArray[np.float32], valid: NDArray[np.bool_]) -> tuple[NDArray[np.float32], NDArray[np.bool_]]:
    """Return a copy with 0 where the image is not valid or not finite, and the pixels that are both.

    Examples
    --------
    >>> [part.tolist() for part in zero_invalid(np.array([[1, np.nan, 3, -np.inf]], "f4"), np.arange(4)[None] != 2)]
    [[[1.0, 0.0, 0.0, 0.0]], [[True, False, False, False]]]
    """
    out = allocate_padded(image.shape, blank=False)
    out[:] = image
    usable = np.isfinite(out)
    np.logical_and(usable, valid, out=usable)
    np.copyto(out, 0, where=~usable)
    return out, usable


@njit(**LEAN)
def faint(image: Any, valid: Any, first: Any, step: Any, chip: Any, out: Any) -> Any:
    """Mark the chips that are `FAINT`, judged by 5 x 5 of their pixels."""
    for i in range(out.shape[0]):
        for j in range(out.shape[1]):
            low, high, alike = np.inf, -np.inf, 0
            for k in range(25):
                y, x = first + i * step + k // 5 * (chip - 1) // 4, first + j * step + k % 5 * (chip - 1) // 4
                if valid[y, x]:
                    low, high, alike = min(low, image[y, x]), max(high, image[y, x]), alike + 1
                    if high - low >= FAINT * abs(high):
                        alike = 0
                        break
            # A few pixels of a chip that is mostly masked may be alike by chance.
            out[i, j] = alike >= 6


def erode(valid: NDArray[np.bool_], reach: int) -> NDArray[np.bool_]:
    """Erode a mask: keep the pixels without a masked one within `reach`; beyond the image nothing is masked."""
    out, line = allocate_padded(valid.shape, np.bool_, blank=False), np.ones(valid.shape[1] + 2 * reach, np.uint8)
    _spread_lowest(np.require(valid, np.bool_, ["C", "W"]).view(np.uint8), reach, line, out.view(np.uint8))
    return out


def find_lowest(values: NDArray[np.float32], reach: int) -> NDArray[np.float32]:
    """Return the lowest value within `reach` of each place; infinity if all are NaN.

    Examples
    --------
    >>> find_lowest(np.float32([[3, 1, np.nan, np.nan, np.nan]]), 1).tolist()
    [[1.0, 1.0, 1.0, inf, inf]]
    """
    out = np.empty(values.shape, np.float32)
    _spread_lowest(np.fmin(values, np.inf), reach, np.full(values.shape[1] + 2 * reach, np.inf, np.float32), out)
    return out


@njit(**LEAN)
def _spread_lowest(values: Any, reach: Any, line: Any, out: Any) -> Any:
    """Take the minimum down the columns into `line`, whose ends keep their high value, and then along it."""
    (height, width), middle = values.shape, line[reach:]
    for y in range(height):
        own, lowest = values[y], out[y]
        for x in range(width):
            middle[x] = own[x]
        for near in range(max(0, y - reach), min(height, y + reach + 1)):
            other = values[near]
            for x in range(width):
                middle[x] = other[x] if other[x] < middle[x] else middle[x]
        for x in range(width):
            lowest[x] = line[x]
        for shift in range(1, 2 * reach + 1):
            other = line[shift:]
            for x in range(width):
                lowest[x] = other[x] if other[x] < lowest[x] else lowest[x]


def integral(valid: NDArray[np.bool_]) -> NDArray[np.int32]:
    """Return the integral image of the pixels that are not valid: one row and column larger."""
    out = np.empty((valid.shape[0] + 1, valid.shape[1] + 1), np.int32)
    out[0] = 0
    _integrate(valid, np.zeros_like(out[0]), out)
    return out


@njit(**LEAN)
def _integrate(valid: Any, along: Any, out: Any) -> Any:
    """Fill the integral image of a mask.

    The counts `along` a row are made again only where it differs from the one above.
    """
    for y in range(valid.shape[0]):
        differs, count = y == 0, 0
        for x in range(valid.shape[1] if y else 0):
            differs |= valid[y, x] != valid[y - 1, x]
        for x in range(valid.shape[1] if differs else 0):
            count += not valid[y, x]
            along[x + 1] = count
        for x in range(along.size):
            out[y + 1, x] = out[y, x] + along[x]


def count_in_squares(counts: NDArray[np.int32], corners: NDArray[np.int64], width: int) -> NDArray[np.int32]:
    """Return the sums of squares of that width, from an integral image and the flat indices of their first pixels."""
    out, down = np.empty(corners.shape, np.int32), width * counts.shape[1]
    if corners.size and not 0 <= corners.min() <= corners.max() < counts.size - down - width:
        raise IndexError("a square leaves its image")
    _count_in_squares(counts.ravel(), corners.ravel(), width, down, out.ravel())
    return out


@njit(**LEAN)
def _count_in_squares(counts: Any, corners: Any, width: Any, down: Any, out: Any) -> Any:
    for k, at in enumerate(corners):
        out[k] = counts[at + down + width] - counts[at + width] - counts[at + down] + counts[at]


@njit(**JIT)
def downsample(image: Any, valid: Any, factor: Any) -> Any:
    """Return the means over factor x factor pixels, of the valid ones; valid where half of them are."""
    h, w = image.shape[0] // factor, image.shape[1] // factor
    out, usable = np.zeros((h, w), np.float32), np.zeros((h, w), np.bool_)
    for y in range(h):
        for x in range(w):
            total, count = np.float32(0), 0
            for j in range(factor):
                for i in range(factor):
                    if valid[y * factor + j, x * factor + i]:
                        total += image[y * factor + j, x * factor + i]
                        count += 1
            if 2 * count >= factor * factor:
                out[y, x], usable[y, x] = total / np.float32(count), True
    return out, usable
