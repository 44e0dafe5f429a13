"""How well a displacement fits the pixels around the middle of a cell."""

import math
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, Vector, ensure_padded, load, multiply_add, numbers, single, total, where
from .lattice import Field, Image, Lattice


def fit(pair: Sequence[Image], lattice: Lattice, field: Field, width: int) -> NDArray[np.float32]:
    """Correlate the `width` pixels around the middle of each cell, displaced by its vector; NaN without one."""
    out = np.full(lattice.shape, np.nan, np.float32)
    corner = [k + (lattice.step - width) // 2 for k in lattice.corner]
    first, second = (ensure_padded(image.pixels, np.float32) for image in pair)
    _fit(first, second, np.ascontiguousarray(field), (*corner, lattice.step, width), out)
    return out


@njit(**LEAN)
def _fit(
    first: NDArray[np.float32],
    second: NDArray[np.float32],
    field: Field,
    lattice: tuple[int, ...],
    out: NDArray[np.float32],
) -> None:
    """Correlate the middle of each cell.

    Filtered images have a mean of 0, so masked pixels, which are 0, lower any vector's correlation alike. So do those
    beyond the window: where it lacks a part of its halo, it still ends with more masked pixels than a chip is wide.
    """
    corner_y, corner_x, step, width = lattice
    height, line = first.shape
    for i in range(out.shape[0]):
        for j in range(out.shape[1]):
            if math.isnan(field[0, i, j]):
                continue
            down = math.floor(field[0, i, j])
            right = math.floor(field[1, i, j])
            a = single(field[0, i, j] - down)
            b = single(field[1, i, j] - right)
            y = corner_y + i * step
            x = corner_x + j * step
            if not (0 <= y + down < height - width and 0 <= x + right < line - width):
                out[i, j] = 0.0
                continue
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
            out[i, j] = both / math.sqrt(one * two) if one * two > 0 else 0.0


@njit(**LEAN, forceinline=True)
def _between(image: NDArray[np.float32], at: int, share: Vector) -> Vector:
    """Interpolate linearly between a vector of pixels and their neighbours to the right."""
    left = load(image, at)
    return multiply_add(share, load(image, at + 1) - left, left)
