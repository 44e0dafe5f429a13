"""Refinement of overlapping chips from the sums of the blocks of 8 x 8 px that they share.

A block lies between the centres of four cells. Image 2 and its slopes are sampled there once, at the mean of their
guide. A chip adds up the sums of its blocks and takes one Newton step, which ends where the iterations of `icgn`
would: it uses the products of the slopes of both images, and noise does not shorten it. A second pass sums each block's
residual at the refined field. Both images must have a mean of 0.

Chips with a masked pixel, across a jump of the guide, or with a long step are left to `icgn`.
"""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    EIGHT,
    LEAN,
    WIDTH,
    Vector,
    allocate_padded,
    lane,
    load,
    multiply_add,
    store,
    total,
)
from .._correlation.products import count_masked
from .icgn import G, Images, Shift, Taps, Work, planes, taps
from .sigma import LAGS, SIDEWAYS, sum_residual
from .state import Float, Grid, Mask, MaskCounts, Place, Real

BLOCK = len(EIGHT)
"""Side of a block [px]."""
MAX_SPREAD_PX = 1.0
"""Most that the four cells around a block may differ."""
MAX_STEP_PX = 0.25
"""A longer step would be off by more than 0.005 px."""
_OFFSETS = np.arange(BLOCK, dtype=np.float32) - np.float32((BLOCK - 1) / 2)
"""The offsets of a block's pixels from its middle."""
_SUMS = 3 * BLOCK
"""Room for the sums of a block, in either pass."""
_NEW, _SUMMED, _UNFIT = range(3)
"""States of a block."""
_PAIRS = np.array([(0, 0), (0, 0), *LAGS])
"""The offset between the two pixels of each sum of `sum_residual`."""


class Blocks(NamedTuple):
    """The blocks of a grid of cells; block (i, j) begins at the centre of cell (i - margin, j - margin)."""

    field: NDArray[np.float32]
    """(3, ny, nx) with the margin: dy and dx at the cells [px], and the gain of image 2; NaN where unknown."""
    margin: int
    space: int
    """Cells along a block."""
    state: NDArray[np.uint8]
    sums: NDArray[np.float32]
    sampled: NDArray[np.float32]
    """Room for a block of image 2 and its two slopes."""


def suits(width: int, step: int) -> bool:
    """Return True if chips of this width are made of blocks, and overlap enough to gain by it."""
    return BLOCK % step == 0 and width % (2 * BLOCK) == 0 and width >= 4 * BLOCK


def lay_blocks(field: NDArray[Any], width: int, step: int) -> Blocks:
    """Return the blocks, not yet summed, under chips of up to this width; `field` is (2 or 3, ny, nx)."""
    margin = width // (2 * step)
    padded = np.pad(field.astype(np.float32), ((0, 3 - len(field)), *[(margin, margin)] * 2), constant_values=np.nan)
    shape = padded.shape[1:]
    sums = allocate_padded((*shape, _SUMS), blank=False)
    sampled = allocate_padded((3, BLOCK, BLOCK))
    return Blocks(padded, margin, BLOCK // step, np.full(shape, _NEW, np.uint8), sums, sampled)


def sum_residuals(
    images: Images, place: tuple[int, int, int], wanted: NDArray[np.bool_], blocks: Blocks, counts: MaskCounts
) -> NDArray[np.float64]:
    """Return what `sum_residual` gives for the wanted chips, (ny, nx, sums); NaN where a block is unfit."""
    out = np.full((*wanted.shape, len(SIDEWAYS)), np.nan)
    width = place[2]
    scratch = planes(BLOCK), allocate_padded((len(SIDEWAYS), WIDTH))
    _add_residuals(images, counts, place, wanted, blocks, scratch, out)
    # The products within the blocks stand for those across their edges too.
    apart = np.abs(_PAIRS)
    return np.asarray(out * np.prod((width - apart) / (width - apart * (width // BLOCK)), axis=1))


@njit(**LEAN)
def register(
    images: Images, counts: MaskCounts, place: Place, wanted: Mask, blocks: Blocks, grid: Grid, template: Float
) -> None:
    """Register the wanted chips into `grid`, with their sums and gain in `template`; skip those that are unfit."""
    first, step, width = place
    sums = blocks.sums
    half = width // (2 * BLOCK)
    line = blocks.state.shape[1]
    for i in range(wanted.shape[0]):
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            squares = cross = within = down = right = _load(_OFFSETS, 0) * 0
            fits = True
            for a in range(-half, half):
                for b in range(-half, half):
                    row = i + blocks.margin + a * blocks.space
                    column = j + blocks.margin + b * blocks.space
                    if fits and blocks.state[row, column] == _NEW:
                        y = first + i * step + (half + a) * BLOCK
                        x = first + j * step + (half + b) * BLOCK
                        blocks.state[row, column] = _sum_block(images, counts, blocks, (row, column), (y, x))
                    fits &= blocks.state[row, column] == _SUMMED
                    at = (row * line + column) * _SUMS
                    products = _load(sums, at + BLOCK)
                    squares += _load(sums, at)
                    cross += products
                    within += _load(sums, at + 2 * BLOCK)
                    down = multiply_add((a + 0.5) * BLOCK, products, down)
                    right = multiply_add((b + 0.5) * BLOCK, products, right)
            if fits and _step(width, squares, cross, grid.vector[i, j], template[i, j]):
                _measure_lever(cross, within, down, right, grid.lever[i, j])


@njit(**LEAN, forceinline=True)
def _step(width: int, squares: Vector, cross: Vector, vector: Float, template: Float) -> bool:
    """Take the Newton step of one chip, from sums in the order of `_sum_block`; False if it is unfit."""
    yy = _get(squares, 0)
    yx = _get(squares, 1)
    xx = _get(squares, 2)
    tt = _get(squares, 3)
    ty = _get(squares, 4)
    tx = _get(squares, 5)
    gain = math.sqrt(tt / _get(squares, 6))
    py, px = _solve(cross, ty / gain - _get(cross, 4), tx / gain - _get(cross, 5))
    # The step begins at the mean of the blocks' guides, weighted by their texture.
    y, x = _solve(cross, _get(cross, 6), _get(cross, 7))
    is_short = (abs(py) <= MAX_STEP_PX) & (abs(px) <= MAX_STEP_PX)
    is_near = (abs(y + py - vector[0]) <= 2 * MAX_STEP_PX) & (abs(x + px - vector[1]) <= 2 * MAX_STEP_PX)
    if not (is_short & is_near & (yy * xx > yx * yx)):
        return False
    vector[0] = y + py
    vector[1] = x + px
    vector[3] = 1
    for k, value in enumerate((float(width * width), tt, yy, yx, xx, ty, tx, 0.0, 0.0, gain)):
        template[k] = value
    return True


@njit(**LEAN, forceinline=True)
def _measure_lever(cross: Vector, within: Vector, down: Vector, right: Vector, lever: Float) -> None:
    """Write what `icgn.leverage` returns: the products of the slopes, times their distances from the chip's centre."""
    for k in range(4):
        # The gradient's elements are ddx/dx, ddx/dy, ddy/dx, ddy/dy.
        between = down if k % 2 else right
        first = 0 if k % 2 else 4
        slope = 1 - k // 2
        along_y = _get(between, slope) + _get(within, first + slope)
        along_x = _get(between, 2 + slope) + _get(within, first + 2 + slope)
        lever[k, 0], lever[k, 1] = _solve(cross, along_y, along_x)


@njit(**LEAN, forceinline=True)
def _solve(cross: Vector, along_y: float, along_x: float) -> Shift:
    """Return the displacement that changes a chip's products with its gradients by so much; NaN off a peak."""
    yy = _get(cross, 0)
    yx = _get(cross, 1)
    xy = _get(cross, 2)
    xx = _get(cross, 3)
    inverse = 1 / (yy * xx - yx * xy) if (yy > 0) & (yy * xx > yx * xy) else np.nan
    return (xx * along_y - yx * along_x) * inverse, (yy * along_x - xy * along_y) * inverse


@njit(**LEAN, forceinline=True)
def _load(values: Real, at: int) -> Vector:
    return load(values, at, EIGHT)


@njit(**LEAN, forceinline=True)
def _get(values: Vector, k: int) -> float:
    return np.float64(lane(values, k))


@njit(**LEAN)
def _sum_block(
    images: Images, counts: MaskCounts, blocks: Blocks, block: tuple[int, int], corner: tuple[int, int]
) -> int:
    """Sum the products of one block, and return its state."""
    dy = _average(blocks, 0, block)
    dx = _average(blocks, 1, block)
    if not _sample(images, counts, corner, dy, dx, blocks.sampled):
        return _UNFIT
    line = images.first.shape[1]
    out = blocks.sums[block[0], block[1]]
    plane = BLOCK * BLOCK
    # 1. The squares of image 1, its gradients and image 2, and the gradients times either image.
    yy = yx = xx = tt = ty = tx = gg = yg = xg = _load(_OFFSETS, 0) * 0
    for k in range(BLOCK):
        at = (corner[0] + k) * line + corner[1]
        g = _load(blocks.sampled, k * BLOCK)
        t = _load(images.first, at)
        gy = _load(images.gy, at)
        gx = _load(images.gx, at)
        yy = multiply_add(gy, gy, yy)
        yx = multiply_add(gy, gx, yx)
        xx = multiply_add(gx, gx, xx)
        tt = multiply_add(t, t, tt)
        ty = multiply_add(t, gy, ty)
        tx = multiply_add(t, gx, tx)
        gg = multiply_add(g, g, gg)
        yg = multiply_add(g, gy, yg)
        xg = multiply_add(g, gx, xg)
    out[0] = total(yy)
    out[1] = total(yx)
    out[2] = total(xx)
    out[3] = total(tt)
    out[4] = total(ty)
    out[5] = total(tx)
    out[6] = total(gg)
    out[7] = 0
    out[12] = total(yg)
    out[13] = total(xg)
    # 2. Each gradient of image 1 times each slope of image 2: as it is, and times its offsets down and across.
    for m in range(4):
        gradient = images.gx if m // 2 else images.gy
        plain = _load(_OFFSETS, 0) * 0
        down = plain
        for k in range(BLOCK):
            slope = _load(blocks.sampled, (1 + m % 2) * plane + k * BLOCK)
            product = _load(gradient, (corner[0] + k) * line + corner[1]) * slope
            plain += product
            down = multiply_add(_OFFSETS[k], product, down)
        out[8 + m] = total(plain)
        out[16 + m] = total(down)
        out[20 + m] = total(plain * _load(_OFFSETS, 0))
    out[14] = out[8] * dy + out[9] * dx
    out[15] = out[10] * dy + out[11] * dx
    return _SUMMED


@njit(**LEAN, forceinline=True)
def _average(blocks: Blocks, plane: int, block: tuple[int, int]) -> float:
    """Return the mean of the known cells at the corners of a block; NaN if there is none, or they differ much."""
    summed = 0.0
    count = 0
    low = np.inf
    high = -np.inf
    for row in (block[0], block[0] + blocks.space):
        for column in (block[1], block[1] + blocks.space):
            value = np.float64(blocks.field[plane, row, column])
            if not math.isnan(value):
                summed += value
                count += 1
                low = min(low, value)
                high = max(high, value)
    return summed / count if count and (plane == 2 or high - low <= MAX_SPREAD_PX) else np.nan


@njit(**LEAN)
def _sample(images: Images, counts: MaskCounts, corner: tuple[int, int], dy: float, dx: float, out: Real) -> bool:
    """Sample image 2 and its slopes along y and x at a displaced block; False if that is unknown or masked."""
    if math.isnan(dy + dx):
        return False
    second = images.second
    oy = math.floor(dy)
    ox = math.floor(dx)
    y = corner[0] + oy
    x = corner[1] + ox
    line = second.shape[1]
    if count_masked(counts[0], corner[0], corner[1], BLOCK, BLOCK) or count_masked(
        counts[1], y, x, BLOCK + 1, BLOCK + 1
    ):
        return False
    down = dy - oy
    right = dx - ox
    ty = taps(down)
    tx = taps(right)
    sy = slope_taps(down)
    sx = slope_taps(right)
    at = (y - 1) * line + x - 1
    a, p = _filter_row(second, at, tx, sx)
    b, q = _filter_row(second, at + line, tx, sx)
    c, r = _filter_row(second, at + 2 * line, tx, sx)
    for k in range(BLOCK):
        d, s = _filter_row(second, at + (k + 3) * line, tx, sx)
        store(out, k * BLOCK, weigh_four(ty, (a, b, c, d)))
        store(out, (BLOCK + k) * BLOCK, weigh_four(sy, (a, b, c, d)))
        store(out, (2 * BLOCK + k) * BLOCK, weigh_four(ty, (p, q, r, s)))
        a = b
        b = c
        c = d
        p = q
        q = r
        r = s
    return True


@njit(**LEAN, forceinline=True)
def slope_taps(t: Vector) -> Taps:
    """Return the derivatives of `taps`."""
    r = 1 - t
    return -0.5 * r * r, t * (1.5 * t - 2), r * (2 - 1.5 * r), 0.5 * t * t


@njit(**LEAN, forceinline=True)
def _filter_row(second: Real, at: int, value_taps: Taps, slope_taps: Taps) -> tuple[Vector, Vector]:
    four = _load(second, at), _load(second, at + 1), _load(second, at + 2), _load(second, at + 3)
    return weigh_four(value_taps, four), weigh_four(slope_taps, four)


@njit(**LEAN, forceinline=True)
def weigh_four(w: Taps, values: Taps) -> Vector:
    """Return the sum of four values, each times its weight."""
    return multiply_add(w[0], values[0], w[1] * values[1]) + multiply_add(w[2], values[2], w[3] * values[3])


@njit(**LEAN)
def _add_residuals(
    images: Images,
    counts: MaskCounts,
    place: Place,
    wanted: Mask,
    blocks: Blocks,
    scratch: tuple[Work, Real],
    out: Float,
) -> None:
    first, step, width = place
    half = width // (2 * BLOCK)
    line = blocks.state.shape[1]
    for i in range(wanted.shape[0]):
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            low = high = _load(_OFFSETS, 0) * 0
            fits = True
            for a in range(-half, half):
                for b in range(-half, half):
                    row = i + blocks.margin + a * blocks.space
                    column = j + blocks.margin + b * blocks.space
                    if fits and blocks.state[row, column] == _NEW:
                        y = first + i * step + (half + a) * BLOCK
                        x = first + j * step + (half + b) * BLOCK
                        blocks.state[row, column] = _sum_residual(
                            images, counts, blocks, (row, column), (y, x), scratch
                        )
                    fits &= blocks.state[row, column] == _SUMMED
                    at = (row * line + column) * _SUMS
                    low += _load(blocks.sums, at)
                    high += _load(blocks.sums, at + BLOCK)
            for k in range(out.shape[2] * fits):
                out[i, j, k] = lane(low, k) if k < BLOCK else lane(high, k - BLOCK)


@njit(**LEAN)
def _sum_residual(
    images: Images,
    counts: MaskCounts,
    blocks: Blocks,
    block: tuple[int, int],
    corner: tuple[int, int],
    scratch: tuple[Work, Real],
) -> int:
    """Sum the residual of one block, sheared as the cells at its corners say, and return its state."""
    dy = _average(blocks, 0, block)
    dx = _average(blocks, 1, block)
    gain = _average(blocks, 2, block)
    if not _sample(images, counts, corner, dy, dx, blocks.sampled):
        return _UNFIT
    work, spare = scratch
    line = images.first.shape[1]
    plane = BLOCK * BLOCK
    if math.isnan(gain):  # no chip around has one
        tt = gg = _load(_OFFSETS, 0) * 0
        for k in range(BLOCK):
            t = _load(images.first, (corner[0] + k) * line + corner[1])
            g = _load(blocks.sampled, k * BLOCK)
            tt = multiply_add(t, t, tt)
            gg = multiply_add(g, g, gg)
        gain = math.sqrt(total(tt) / total(gg))
    dydy, dydx = _measure_slopes(blocks, 0, block)
    dxdy, dxdx = _measure_slopes(blocks, 1, block)
    x = _load(_OFFSETS, 0)
    out = blocks.sums[block[0], block[1]]
    for k in range(BLOCK):
        q = k * BLOCK
        y = _OFFSETS[k]
        moved = multiply_add(_load(blocks.sampled, plane + q), x * dydx + y * dydy, _load(blocks.sampled, q))
        moved = multiply_add(_load(blocks.sampled, 2 * plane + q), x * dxdx + y * dxdy, moved)
        store(work[G, k], 0, moved * gain - _load(images.first, (corner[0] + k) * line + corner[1]))
    sum_residual(np.int64(BLOCK), work, spare, out)
    out[14] = out[15] = 0
    return _SUMMED


@njit(**LEAN, forceinline=True)
def _measure_slopes(blocks: Blocks, plane: int, block: tuple[int, int]) -> tuple[float, float]:
    """Return how a component changes down and across a block [px/px]; 0 if a corner is unknown."""
    i, j = block
    space = blocks.space
    field = blocks.field[plane]
    rising = field[i + space, j + space] - field[i, j]
    falling = field[i + space, j] - field[i, j + space]
    if math.isnan(rising + falling):
        return 0.0, 0.0
    return (rising + falling) / (2.0 * BLOCK), (rising - falling) / (2.0 * BLOCK)
