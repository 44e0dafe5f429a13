"""Deforming image 2 by a field of displacements."""

import math

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    Vector,
    absolute,
    allocate_padded,
    floor,
    largest,
    load,
    multiply_add,
    numbers,
    single,
    smaller,
    some,
    store,
    weights,
    where,
)
from .._correlation.geometry import bounding_box
from .._correlation.tables import erode
from .._refinement import scene
from .._refinement.icgn import taps
from ..subpixel import JIT
from .lattice import Cells, Field, Image, Lattice, cut_chips

Real = NDArray[np.float32]
Source = tuple[Real, Cells, int, int]
"""The spline of a part of image 2, where it is usable, and its first pixel (y, x) in the window."""

PIXELS = scene.TAPS + 3
"""Pixels around a displaced one that its deformed value depends on."""
_ONE_END = 16
"""A line with one known end counts like a line this many times as long, and so hardly at all beside one with two."""


def dilate(cells: Cells, reach: int) -> Cells:
    """Grow a mask of cells by `reach` cells."""
    return ~erode(~cells, reach)


def fill_gaps(field: Field, reach: int, stride: int = 1) -> Field:
    """Continue a field into its gaps, along rows, columns and diagonals, as far as `reach` neighbours.

    Between two known cells it is linear, as across a shear margin, and short lines count most. Where no line has two
    ends, the nearest values are kept up.

    Examples
    --------
    >>> field = np.full((2, 1, 8), np.nan, np.float32)
    >>> field[:, 0, [0, 3]] = 1, 4
    >>> fill_gaps(field, 2)[0, 0].tolist()
    [1.0, 2.0, 3.0, 4.0, 4.0, 4.0, nan, nan]
    """
    out = field.copy()
    known = np.isfinite(field[0])
    _fill(np.ascontiguousarray(field), dilate(known, reach * stride) & ~known, reach, stride, out)
    return out


@njit(**JIT)
def _fill(field: Field, gaps: Cells, reach: int, stride: int, out: Field) -> None:
    for i in range(gaps.shape[0]):
        for j in range(gaps.shape[1]):
            if not gaps[i, j]:
                continue
            total = dy = dx = 0.0
            for down, right in ((0, 1), (1, 0), (1, 1), (1, -1)):
                before, y0, x0 = _nearest(field, i, j, -down * stride, -right * stride, reach)
                after, y1, x1 = _nearest(field, i, j, down * stride, right * stride, reach)
                if before + after:
                    share = before / (before + after) if before and after else min(after, 1.0)
                    length = (before + after) * (1 if before and after else _ONE_END)
                    weight = 1.0 / (length**2 * (abs(down) + abs(right))) ** 2
                    total += weight
                    dy += weight * (y0 + share * (y1 - y0))
                    dx += weight * (x0 + share * (x1 - x0))
            if total > 0:
                out[0, i, j] = dy / total
                out[1, i, j] = dx / total


@njit(**JIT)
def _nearest(field: Field, i: int, j: int, down: int, right: int, reach: int) -> tuple[int, float, float]:
    """Return the steps to the first vector in a direction, and that vector; zeros where there is none."""
    for count in range(1, reach + 1):
        y = i + count * down
        x = j + count * right
        if 0 <= y < field.shape[1] and 0 <= x < field.shape[2] and not math.isnan(field[0, y, x]):
            return count, float(field[0, y, x]), float(field[1, y, x])
    return 0, 0.0, 0.0


def smooth_field(field: Field, stride: int = 1) -> Field:
    """Return the weighted means of 3 x 3 cells; gaps take no part, and stay."""
    out = field.copy()
    _average(np.ascontiguousarray(field), stride, out)
    return out


def without_spikes(field: Field, stride: int = 1) -> Field:
    """Replace each value by the median of itself and its two neighbours, along the rows and then down the columns.

    That order matters a little: in a transposed pair, a cell at the threshold for a half chip may decide otherwise.

    Examples
    --------
    >>> without_spikes(np.array([[[0, 1, 9, 3, np.nan]]], np.float32))[0, 0].tolist()
    [0.0, 1.0, 3.0, 3.0, nan]
    """
    for axis in (2, 1):
        before = np.roll(field, stride, axis)
        after = np.roll(field, -stride, axis)
        median = np.maximum(np.minimum(before, after), np.minimum(np.maximum(before, after), field))
        field = np.where(np.isnan(median), field, median)
    return field


@njit(**JIT)
def _average(field: Field, stride: int, out: Field) -> None:
    _, ny, nx = field.shape
    for i in range(stride, ny - stride):
        for j in range(stride, nx - stride):
            if math.isnan(field[0, i, j]):
                continue
            total = dy = dx = 0.0
            for k in range(-1, 2):
                for m in range(-1, 2):
                    v = field[0, i + k * stride, j + m * stride]
                    u = field[1, i + k * stride, j + m * stride]
                    if not math.isnan(v):
                        weight = (2 - abs(k)) * (2 - abs(m))
                        total += weight
                        dy += weight * v
                        dx += weight * u
            out[0, i, j] = dy / total
            out[1, i, j] = dx / total


def deform(image: Image, lattice: Lattice, guide: Field, cells: Cells) -> Image:
    """Move image 2 back by the guide, at the pixels of these cells; it is masked where the guide or the image is.

    The guide is linear between the middles of the cells; the image is sampled on its cubic spline.
    """
    is_sampled = np.zeros(image.pixels.shape, np.bool_)
    out = Image(allocate_padded(image.pixels.shape), is_sampled)
    cells = cells & erode(np.isfinite(guide[0]), 1)
    cells[[0, -1]] = cells[:, [0, -1]] = False
    if not cells.any():
        return out
    box = bounding_box(cells)
    reach = int(np.abs(guide[:, dilate(cells, 1)]).max()) + 1 + PIXELS
    pixels, valid = cut_chips(image, lattice, box, lattice.step, reach)
    first = [corner + lattice.step * span.start - reach for corner, span in zip(lattice.corner, box, strict=True)]
    source = scene.spline(pixels), erode(valid, 2), *first
    cell_grid = (*lattice.corner, lattice.step)
    row = allocate_padded(WIDTH)
    _sample(source, np.ascontiguousarray(guide), cells, cell_grid, row, out.pixels, is_sampled)
    return out


@njit(**LEAN)
def _sample(
    source: Source, guide: Field, cells: Cells, lattice: tuple[int, int, int], row: Real, pixels: Real, valid: Cells
) -> None:
    """Sample the cells, a vector of neighbouring pixels at a time; `row` has room for one."""
    spline, usable, top, left = source
    corner_y, corner_x, step = lattice
    for i in range(cells.shape[0]):
        for j in range(cells.shape[1]):
            for m in range(0, step * cells[i, j], WIDTH):
                right = (smaller(numbers() + m, step - 1) + 0.5) / step - 0.5
                own = _along_row(guide, i, j, right)
                above = _along_row(guide, i - 1, j, right)
                below = _along_row(guide, i + 1, j, right)
                for k in range(step):
                    down = (k + 0.5) / step - 0.5
                    y = corner_y + i * step + k
                    x = corner_x + j * step + m
                    other = below if down > 0 else above
                    dy = own[0] + abs(down) * (other[0] - own[0])
                    dx = own[1] + abs(down) * (other[1] - own[1])
                    store(row, 0, _interpolate(spline, usable, (y - top) * spline.shape[1] + x - left, dy, dx))
                    line = pixels[y, x:]
                    mask = valid[y, x:]
                    for n in range(min(WIDTH, step - m)):
                        mask[n] = known = row[n] == row[n]
                        line[n] = row[n] if known else 0


@njit(**LEAN, forceinline=True)
def _along_row(guide: Field, i: int, j: int, right: Vector) -> tuple[Vector, Vector]:
    """Return dy and dx of the guide at most a cell to the right or left of the middle of cell (i, j)."""
    dy = where(right > 0, guide[0, i, j + 1], guide[0, i, j - 1])
    dx = where(right > 0, guide[1, i, j + 1], guide[1, i, j - 1])
    share = absolute(right)
    return guide[0, i, j] + share * (dy - guide[0, i, j]), guide[1, i, j] + share * (dx - guide[1, i, j])


@njit(**LEAN, forceinline=True)
def _interpolate(spline: Real, usable: Cells, at: int, dy: Vector, dx: Vector) -> Vector:
    """Return the spline at the displaced pixels from position `at` on; NaN where it is not usable.

    Along a vector the displacement passes few whole pixels: it is sampled once for each of them.
    """
    line = spline.shape[1]
    down = floor(dy)
    right = floor(dx)
    out = single(np.nan)
    rows = taps(dy - down)
    columns = taps(dx - right)
    for oy in range(-int(largest(0 - down)), int(largest(down)) + 1):
        for ox in range(-int(largest(0 - right)), int(largest(right)) + 1):
            here = at + oy * line + ox
            lanes = (down == oy) & (right == ox)
            if some(lanes):
                # Without its level, a constant area stays exactly constant.
                level = load(spline, here)
                value = single(0)
                for k in range(4):
                    summed = single(0)
                    for m in range(4):
                        summed = multiply_add(columns[m], load(spline, here + (k - 1) * line + m - 1) - level, summed)
                    value = multiply_add(rows[k], summed, value)
                out = where(lanes & (weights(usable, here) > 0), level + value, out)
    return out


@njit(**JIT)
def _between(guide: Field, i: int, j: int, down: float, right: float) -> tuple[float, float]:
    """Interpolate the guide at a place at most a cell away from the middle of cell (i, j)."""
    k = i + (1 if down > 0 else -1)
    m = j + (1 if right > 0 else -1)
    a = abs(down)
    b = abs(right)
    own = (1 - a) * (1 - b)
    beside = (1 - a) * b
    below = a * (1 - b)
    diagonal = a * b
    return (
        own * guide[0, i, j] + beside * guide[0, i, m] + below * guide[0, k, j] + diagonal * guide[0, k, m],
        own * guide[1, i, j] + beside * guide[1, i, m] + below * guide[1, k, j] + diagonal * guide[1, k, m],
    )


def compose(guide: Field, residual: Field, step: int) -> Field:
    """Return the whole displacement: what was left after deforming, and the guide at the place where that ends."""
    out = np.full_like(residual, np.nan)
    _compose(np.ascontiguousarray(guide), np.ascontiguousarray(residual), step, out)
    return out


@njit(**JIT)
def _compose(guide: Field, residual: Field, step: int, out: Field) -> None:
    _, ny, nx = residual.shape
    for i in range(ny):
        for j in range(nx):
            if not math.isnan(residual[0, i, j]):
                down = residual[0, i, j] / step
                right = residual[1, i, j] / step
                k = int(down)
                m = int(right)
                if 0 < i + k < ny - 1 and 0 < j + m < nx - 1:
                    dy, dx = _between(guide, i + k, j + m, down - k, right - m)
                    out[0, i, j] = residual[0, i, j] + dy
                    out[1, i, j] = residual[1, i, j] + dx
