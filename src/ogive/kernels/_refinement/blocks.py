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
    allocate_padded,
    lane,
    load,
    multiply_add,
    store,
    total,
)
from .._correlation.products import count_masked
from .icgn import G, Images, planes, taps
from .sigma import LAGS, SIDEWAYS, sum_residual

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
    sums, sampled = allocate_padded((*shape, _SUMS), blank=False), allocate_padded((3, BLOCK, BLOCK))
    return Blocks(padded, margin, BLOCK // step, np.full(shape, _NEW, np.uint8), sums, sampled)


def sum_residuals(
    images: Images, place: tuple[int, int, int], wanted: NDArray[np.bool_], blocks: Blocks, counts: Any
) -> NDArray[np.float64]:
    """Return what `sum_residual` gives for the wanted chips, (ny, nx, sums); NaN where a block is unfit."""
    out, width = np.full((*wanted.shape, len(SIDEWAYS)), np.nan), place[2]
    room = planes(BLOCK), allocate_padded((len(SIDEWAYS), WIDTH))
    _add_residuals(images, counts, place, wanted, blocks, room, out)
    # The products within the blocks stand for those across their edges too.
    apart = np.abs(_PAIRS)
    return np.asarray(out * np.prod((width - apart) / (width - apart * (width // BLOCK)), axis=1))


@njit(**LEAN)
def register(images: Any, counts: Any, place: Any, wanted: Any, blocks: Any, grid: Any, about: Any) -> Any:
    """Register the wanted chips into `grid`, with their `Template` and gain in `about`; skip those that are unfit."""
    (first, step, width), sums = place, blocks.sums
    half, line = width // (2 * BLOCK), blocks.state.shape[1]
    for i in range(wanted.shape[0]):
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            own = both = within = down = right = _load(_OFFSETS, 0) * 0
            fits = True
            for a in range(-half, half):
                for b in range(-half, half):
                    row, column = i + blocks.margin + a * blocks.space, j + blocks.margin + b * blocks.space
                    if fits and blocks.state[row, column] == _NEW:
                        y, x = first + i * step + (half + a) * BLOCK, first + j * step + (half + b) * BLOCK
                        blocks.state[row, column] = _sum_block(images, counts, blocks, (row, column), (y, x))
                    fits &= blocks.state[row, column] == _SUMMED
                    at = (row * line + column) * _SUMS
                    products = _load(sums, at + BLOCK)
                    own, both, within = own + _load(sums, at), both + products, within + _load(sums, at + 2 * BLOCK)
                    down = multiply_add((a + 0.5) * BLOCK, products, down)
                    right = multiply_add((b + 0.5) * BLOCK, products, right)
            if fits and _step(width, own, both, grid.vector[i, j], about[i, j]):
                _measure_lever(both, within, down, right, grid.lever[i, j])


@njit(**LEAN, forceinline=True)
def _step(width: Any, own: Any, both: Any, vector: Any, about: Any) -> Any:
    """Take the Newton step of one chip, from sums in the order of `_sum_block`; False if it is unfit."""
    yy, yx, xx, tt, ty, tx = _get(own, 0), _get(own, 1), _get(own, 2), _get(own, 3), _get(own, 4), _get(own, 5)
    gain = math.sqrt(tt / _get(own, 6))
    py, px = _solve(both, ty / gain - _get(both, 4), tx / gain - _get(both, 5))
    # The step begins at the mean of the blocks' guides, weighted by their texture.
    y, x = _solve(both, _get(both, 6), _get(both, 7))
    is_short = (abs(py) <= MAX_STEP_PX) & (abs(px) <= MAX_STEP_PX)
    is_near = (abs(y + py - vector[0]) <= 2 * MAX_STEP_PX) & (abs(x + px - vector[1]) <= 2 * MAX_STEP_PX)
    if not (is_short & is_near & (yy * xx > yx * yx)):
        return False
    vector[0], vector[1], vector[3] = y + py, x + px, 1
    for k, value in enumerate((float(width * width), tt, yy, yx, xx, ty, tx, 0.0, 0.0, gain)):
        about[k] = value
    return True


@njit(**LEAN, forceinline=True)
def _measure_lever(both: Any, within: Any, down: Any, right: Any, lever: Any) -> Any:
    """Write what `icgn.leverage` returns: the products of the slopes, times their distances from the chip's centre."""
    for k in range(4):
        # The gradient's elements are ddx/dx, ddx/dy, ddy/dx, ddy/dy.
        between, first, slope = down if k % 2 else right, 0 if k % 2 else 4, 1 - k // 2
        along_y = _get(between, slope) + _get(within, first + slope)
        along_x = _get(between, 2 + slope) + _get(within, first + 2 + slope)
        lever[k, 0], lever[k, 1] = _solve(both, along_y, along_x)


@njit(**LEAN, forceinline=True)
def _solve(both: Any, along_y: Any, along_x: Any) -> Any:
    """Return the displacement that changes a chip's products with its gradients by so much; NaN off a peak."""
    yy, yx, xy, xx = _get(both, 0), _get(both, 1), _get(both, 2), _get(both, 3)
    inverse = 1 / (yy * xx - yx * xy) if (yy > 0) & (yy * xx > yx * xy) else np.nan
    return (xx * along_y - yx * along_x) * inverse, (yy * along_x - xy * along_y) * inverse


@njit(**LEAN, forceinline=True)
def _load(values: Any, at: Any) -> Any:
    return load(values, at, EIGHT)


@njit(**LEAN, forceinline=True)
def _get(values: Any, k: Any) -> Any:
    return np.float64(lane(values, k))


@njit(**LEAN)
def _sum_block(images: Any, counts: Any, blocks: Any, block: Any, corner: Any) -> Any:
    """Sum the products of one block, and return its state."""
    dy, dx = _average(blocks, 0, block), _average(blocks, 1, block)
    if not _sample(images, counts, corner, dy, dx, blocks.sampled):
        return _UNFIT
    line, out, plane = images.first.shape[1], blocks.sums[block[0], block[1]], BLOCK * BLOCK
    # 1. The squares of image 1, its gradients and image 2, and the gradients times either image.
    yy = yx = xx = tt = ty = tx = gg = yg = xg = _load(_OFFSETS, 0) * 0
    for k in range(BLOCK):
        at, g = (corner[0] + k) * line + corner[1], _load(blocks.sampled, k * BLOCK)
        t, gy, gx = _load(images.first, at), _load(images.gy, at), _load(images.gx, at)
        yy, yx, xx = multiply_add(gy, gy, yy), multiply_add(gy, gx, yx), multiply_add(gx, gx, xx)
        tt, ty, tx = multiply_add(t, t, tt), multiply_add(t, gy, ty), multiply_add(t, gx, tx)
        gg, yg, xg = multiply_add(g, g, gg), multiply_add(g, gy, yg), multiply_add(g, gx, xg)
    out[0], out[1], out[2], out[3], out[4], out[5] = total(yy), total(yx), total(xx), total(tt), total(ty), total(tx)
    out[6], out[7], out[12], out[13] = total(gg), 0, total(yg), total(xg)
    # 2. Each gradient of image 1 times each slope of image 2: as it is, and times its offsets down and across.
    for m in range(4):
        gradient, plain = images.gx if m // 2 else images.gy, _load(_OFFSETS, 0) * 0
        down = plain
        for k in range(BLOCK):
            slope = _load(blocks.sampled, (1 + m % 2) * plane + k * BLOCK)
            product = _load(gradient, (corner[0] + k) * line + corner[1]) * slope
            plain, down = plain + product, multiply_add(_OFFSETS[k], product, down)
        out[8 + m], out[16 + m], out[20 + m] = total(plain), total(down), total(plain * _load(_OFFSETS, 0))
    out[14], out[15] = out[8] * dy + out[9] * dx, out[10] * dy + out[11] * dx
    return _SUMMED


@njit(**LEAN, forceinline=True)
def _average(blocks: Any, plane: Any, block: Any) -> Any:
    """Return the mean of the known cells at the corners of a block; NaN if there is none, or they differ much."""
    summed, count, low, high = 0.0, 0, np.inf, -np.inf
    for row in (block[0], block[0] + blocks.space):
        for column in (block[1], block[1] + blocks.space):
            value = np.float64(blocks.field[plane, row, column])
            if not math.isnan(value):
                summed, count, low, high = summed + value, count + 1, min(low, value), max(high, value)
    return summed / count if count and (plane == 2 or high - low <= MAX_SPREAD_PX) else np.nan


@njit(**LEAN)
def _sample(images: Any, counts: Any, corner: Any, dy: Any, dx: Any, out: Any) -> Any:
    """Sample image 2 and its slopes along y and x at a displaced block; False if that is unknown or masked."""
    if math.isnan(dy + dx):
        return False
    second, oy, ox = images.second, math.floor(dy), math.floor(dx)
    y, x, line = corner[0] + oy, corner[1] + ox, second.shape[1]
    if count_masked(counts[0], corner[0], corner[1], BLOCK, BLOCK) or count_masked(
        counts[1], y, x, BLOCK + 1, BLOCK + 1
    ):
        return False
    down, right = dy - oy, dx - ox
    ty, tx, sy, sx, at = taps(down), taps(right), slope_taps(down), slope_taps(right), (y - 1) * line + x - 1
    (a, p), (b, q) = _filter_row(second, at, tx, sx), _filter_row(second, at + line, tx, sx)
    c, r = _filter_row(second, at + 2 * line, tx, sx)
    for k in range(BLOCK):
        d, s = _filter_row(second, at + (k + 3) * line, tx, sx)
        store(out, k * BLOCK, weigh_four(ty, (a, b, c, d)))
        store(out, (BLOCK + k) * BLOCK, weigh_four(sy, (a, b, c, d)))
        store(out, (2 * BLOCK + k) * BLOCK, weigh_four(ty, (p, q, r, s)))
        a, b, c, p, q, r = b, c, d, q, r, s
    return True


@njit(**LEAN, forceinline=True)
def slope_taps(t: Any) -> Any:
    """Return the derivatives of `taps`."""
    r = 1 - t
    return -0.5 * r * r, t * (1.5 * t - 2), r * (2 - 1.5 * r), 0.5 * t * t


@njit(**LEAN, forceinline=True)
def _filter_row(second: Any, at: Any, value_taps: Any, slope_taps: Any) -> Any:
    four = _load(second, at), _load(second, at + 1), _load(second, at + 2), _load(second, at + 3)
    return weigh_four(value_taps, four), weigh_four(slope_taps, four)


@njit(**LEAN, forceinline=True)
def weigh_four(w: Any, values: Any) -> Any:
    """Return the sum of four values, each times its weight."""
    return multiply_add(w[0], values[0], w[1] * values[1]) + multiply_add(w[2], values[2], w[3] * values[3])


@njit(**LEAN)
def _add_residuals(images: Any, counts: Any, place: Any, wanted: Any, blocks: Any, room: Any, out: Any) -> Any:
    first, step, width = place
    half, line = width // (2 * BLOCK), blocks.state.shape[1]
    for i in range(wanted.shape[0]):
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            low = high = _load(_OFFSETS, 0) * 0
            fits = True
            for a in range(-half, half):
                for b in range(-half, half):
                    row, column = i + blocks.margin + a * blocks.space, j + blocks.margin + b * blocks.space
                    if fits and blocks.state[row, column] == _NEW:
                        y, x = first + i * step + (half + a) * BLOCK, first + j * step + (half + b) * BLOCK
                        blocks.state[row, column] = _sum_residual(images, counts, blocks, (row, column), (y, x), room)
                    fits &= blocks.state[row, column] == _SUMMED
                    at = (row * line + column) * _SUMS
                    low, high = low + _load(blocks.sums, at), high + _load(blocks.sums, at + BLOCK)
            for k in range(out.shape[2] * fits):
                out[i, j, k] = lane(low, k) if k < BLOCK else lane(high, k - BLOCK)


@njit(**LEAN)
def _sum_residual(images: Any, counts: Any, blocks: Any, block: Any, corner: Any, room: Any) -> Any:
    """Sum the residual of one block, sheared as the cells at its corners say, and return its state."""
    dy, dx, gain = _average(blocks, 0, block), _average(blocks, 1, block), _average(blocks, 2, block)
    if not _sample(images, counts, corner, dy, dx, blocks.sampled):
        return _UNFIT
    (work, spare), line, plane = room, images.first.shape[1], BLOCK * BLOCK
    if math.isnan(gain):  # no chip around has one
        tt = gg = _load(_OFFSETS, 0) * 0
        for k in range(BLOCK):
            t, g = _load(images.first, (corner[0] + k) * line + corner[1]), _load(blocks.sampled, k * BLOCK)
            tt, gg = multiply_add(t, t, tt), multiply_add(g, g, gg)
        gain = math.sqrt(total(tt) / total(gg))
    (dydy, dydx), (dxdy, dxdx) = _measure_slopes(blocks, 0, block), _measure_slopes(blocks, 1, block)
    x, out = _load(_OFFSETS, 0), blocks.sums[block[0], block[1]]
    for k in range(BLOCK):
        q, y = k * BLOCK, _OFFSETS[k]
        moved = multiply_add(_load(blocks.sampled, plane + q), x * dydx + y * dydy, _load(blocks.sampled, q))
        moved = multiply_add(_load(blocks.sampled, 2 * plane + q), x * dxdx + y * dxdy, moved)
        store(work[G, k], 0, moved * gain - _load(images.first, (corner[0] + k) * line + corner[1]))
    sum_residual(np.int64(BLOCK), work, spare, out)
    out[14] = out[15] = 0
    return _SUMMED


@njit(**LEAN, forceinline=True)
def _measure_slopes(blocks: Any, plane: Any, block: Any) -> Any:
    """Return how a component changes down and across a block [px/px]; 0 if a corner is unknown."""
    (i, j), space, field = block, blocks.space, blocks.field[plane]
    rising, falling = field[i + space, j + space] - field[i, j], field[i + space, j] - field[i, j + space]
    if math.isnan(rising + falling):
        return 0.0, 0.0
    return (rising + falling) / (2.0 * BLOCK), (rising - falling) / (2.0 * BLOCK)
