"""How well a displacement fits the pixels around the middle of a cell."""

import math
from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, Vector, ensure_padded, load, multiply_add, numbers, single, total, where
from .lattice import Field, Image, Lattice


class Middles(NamedTuple):
    """The squares around the middles of a lattice's cells, in both images."""

    first: NDArray[np.float32]
    second: NDArray[np.float32]
    top: int
    left: int
    """The first pixel of the square of cell (0, 0)."""
    step: int
    width: int


def lay_middles(pair: Sequence[Image], lattice: Lattice, width: int) -> Middles:
    """Return the squares of this width [px]."""
    top, left = (int(k + (lattice.step - width) // 2) for k in lattice.corner)
    first, second = (ensure_padded(image.pixels, np.float32) for image in pair)
    return Middles(first, second, top, left, int(lattice.step), int(width))


def fit(pair: Sequence[Image], lattice: Lattice, field: Field, width: int) -> NDArray[np.float32]:
    """Correlate the `width` pixels around the middle of each cell, displaced by its vector; NaN without one."""
    out = np.empty(lattice.shape, np.float32)
    _fit(lay_middles(pair, lattice, width), np.ascontiguousarray(field), out)
    return out


@njit(**LEAN)
def _fit(middles: Middles, field: Field, out: NDArray[np.float32]) -> None:
    for i in range(out.shape[0]):
        for j in range(out.shape[1]):
            dy = field[0, i, j]
            out[i, j] = np.nan if math.isnan(dy) else fit_cell(middles, i, j, dy, field[1, i, j])


@njit(**LEAN)
def fit_cell(middles: Middles, i: int, j: int, dy: float, dx: float) -> np.float32:
    """Correlate the middle of one cell at a displacement.

    Filtered images have a mean of 0, so masked pixels, which are 0, lower any vector's correlation alike. So do those
    beyond the window: where it lacks a part of its halo, it still ends with more masked pixels than a chip is wide.
    """
    first, second, top, left, step, width = middles
    height, line = first.shape
    down = math.floor(dy)
    right = math.floor(dx)
    a = single(dy - down)
    b = single(dx - right)
    y = top + i * step
    x = left + j * step
    if not (0 <= y + down < height - width and 0 <= x + right < line - width):
        return np.float32(0)
    start = y * line + x
    shift = down * line + right
    both = one = two = 0.0
    for m in range(0, width, WIDTH):
        products = squares_1 = squares_2 = single(0)
        high = _between(second, start + m + shift, b)
        for at in range(start + m, start + m + width * line, line):
            own = load(first, at)
            low = _between(second, at + shift + line, b)
            moved = multiply_add(a, low - high, high)
            high = low
            products = multiply_add(own, moved, products)
            squares_1 = multiply_add(own, own, squares_1)
            squares_2 = multiply_add(moved, moved, squares_2)
        inside = numbers() < width - m
        both += total(where(inside, products, 0))
        one += total(where(inside, squares_1, 0))
        two += total(where(inside, squares_2, 0))
    return np.float32(both / math.sqrt(one * two) if one * two > 0 else 0.0)


@njit(**LEAN, forceinline=True)
def _between(image: NDArray[np.float32], at: int, share: Vector) -> Vector:
    """Interpolate linearly between a vector of pixels and their neighbours to the right."""
    left = load(image, at)
    return multiply_add(share, load(image, at + 1) - left, left)
