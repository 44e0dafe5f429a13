"""Registration of one chip on the images: inverse-compositional Gauss-Newton (Baker & Matthews, 2004).

The chip of image 1 stays where it is, with its gradients; image 2 is sampled through its cubic B-spline at the place
displaced, and the squared difference of the two normalised chips is made least. Gain and offset of either image drop
out; doi:10.1023/B:VISI.0000011205.11775.fd.

A chip is `(y, x, width)`: its first pixel in image 1, and its size. Every plane of `work` holds one, flat, in rows of
whole vectors. Weight, template and gradients are 0 beyond it, and masked pixels are just more zeros. A deformation is
the gradient `e` (ddx/dx, ddx/dy, ddy/dx, ddy/dy) and the second derivatives `bend` of the displacement.
"""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    allocate_padded,
    floor,
    lane,
    larger,
    load,
    multiply_add,
    round_to_vectors,
    single,
    smaller,
    store,
    total,
    weights,
    where,
)

CHIP: dict[str, Any] = {**LEAN, "fastmath": {"contract"}}
"""Options of loops inside one chip: they never see the tile, so the compiler may fuse products and sums.

Write a sum of two products of float32 with `multiply_add`. The compiler may fuse either, and chooses anew in each
caller's copy of a function, so that the last bit would depend on which copy a process has loaded first.
"""
T, GY, GX, W, G, Y, X, WHOLE, GYY, GYX, GXY, GXX = range(12)
"""Planes of `work`: template, its gradients, weight; image 2 sampled, then the residual; offsets from the centre; the
weight where nothing is masked; gradients times offsets, for the affine fit alone."""


class Images(NamedTuple):
    """The arrays that refinement reads of a pair, each (h, w) with padding behind it; the masks are eroded."""

    first: NDArray[np.float32]
    gy: NDArray[np.float32]
    gx: NDArray[np.float32]
    second: NDArray[np.float32]
    """Spline coefficients."""
    valid1: NDArray[np.bool_]
    valid2: NDArray[np.bool_]


class Template(NamedTuple):
    """Sums over the valid pixels of a chip of image 1, its mean and those of its gradients taken off.

    Squares and products of the template t and its gradients y and x; the means of the gradients.
    """

    pixels: float
    tt: float
    yy: float
    yx: float
    xx: float
    ty: float
    tx: float
    mean_y: float
    mean_x: float


# What the functions below return before they know better, and chips that are not deformed.
UNKNOWN, NONE = Template(*[0.0] * 9), (0.0,) * 5
STILL, STRAIGHT = (0.0,) * 4, (0.0,) * 6
ITERATIONS = 10
TOLERANCE = 1e-7
"""Squared step at which the iteration has settled [px²]."""
FORESEEN = 4e-6
"""The squared step at which the iteration has settled if the step was lengthened to anticipate later ones [px²]. A
tenth of such a step may be left."""
SHORTEST, LONGEST = 1.0, 1.5
"""The least and the largest factor by which a step is lengthened."""
MOVE = 1.5
"""Farthest a refined position may be from where it started, in each direction [px]."""
STRETCH = 4.0
"""Most that a chip's corners may move against its centre, in each direction [px]; more is no strain of ice."""
MIN_PIXELS, MIN_SHARE = 32, 0.25
"""Least number of pixels, and least share of the chip, that must be valid in both images."""


def planes(width: int) -> NDArray[np.float32]:
    """Return `work` as (planes, rows, pitch) for chips of that width.

    Rows of zeros below let pixels apart be multiplied.
    """
    work, half = allocate_padded((GXX + 1, width + 3, round_to_vectors(width))), (width - 1) / 2
    work[[W, WHOLE], :width, :width] = 1
    work[Y, :width] = np.arange(width)[:, None] - half
    work[X, :width] = np.minimum(np.arange(work.shape[2]) - half, half)
    return work


@njit(**CHIP)
def extent(work: Any) -> Any:
    """Return the number of values of a chip, and the distance between planes."""
    return (work.shape[1] - 3) * work.shape[2], work.shape[1] * work.shape[2]


@njit(**CHIP)
def taps(t: Any) -> Any:
    """Return the cubic B-spline weights of the coefficients at -1, 0, 1, 2 for the positions t in 0 ... 1."""
    r = 1 - t
    tt, rr = t * t, r * r
    return rr * (r * (1 / 6)), tt * (0.5 * t - 1) + 2 / 3, rr * (0.5 * r - 1) + 2 / 3, tt * (t * (1 / 6))


@njit(**CHIP)
def _along(second: Any, at: Any, tap: Any, level: Any) -> Any:
    """Return the spline along a row, less a level."""
    summed = tap[0] * load(second, at) - level + tap[1] * load(second, at + 1)
    return summed + tap[2] * load(second, at + 2) + tap[3] * load(second, at + 3)


@njit(**CHIP)
def stretch(width: Any, e: Any) -> Any:
    """Return the largest motion that `e` gives a corner of the chip against its centre: (y, x) [px]."""
    half = 0.5 * (width - 1)
    return half * (abs(e[2]) + abs(e[3])), half * (abs(e[0]) + abs(e[1]))


@njit(**CHIP)
def bound_displacement(width: Any, dy: Any, dx: Any, e: Any, more: Any) -> Any:
    """Return the least and largest whole-pixel displacement within a sheared chip, widened by `more`: dy, then dx."""
    ry, rx = stretch(width, e)
    return (
        math.floor(dy - ry - more),
        math.floor(dy + ry + more),
        math.floor(dx - rx - more),
        math.floor(dx + rx + more),
    )


@njit(**CHIP)
def fits(shape: Any, chip: Any, dy: Any, dx: Any, e: Any) -> Any:
    """Test whether the chip, displaced by (dy, dx) and sheared by `e`, lies in the window with its spline taps."""
    y, x, width = chip
    up, down, left, right = bound_displacement(width, dy, dx, e, 0.0)
    return (y + up >= 1) & (x + left >= 1) & (y + down + width + 2 <= shape[0]) & (x + right + width + 2 <= shape[1])


@njit(**CHIP)
def _whole_pixels(moved: Any, most: Any) -> Any:
    """Round displacements down within 0 ... most, and also return the least and the largest.

    The displacements must rise or fall along the lanes.
    """
    whole = smaller(larger(floor(moved), 0), most)
    first, last = int(lane(whole, 0)), int(lane(whole, WIDTH - 1))
    return whole, min(first, last), max(first, last)


@njit(**CHIP)
def warp(images: Any, chip: Any, dy: Any, dx: Any, e: Any, plane: Any, work: Any) -> Any:
    """Sample image 2 into plane G, or both masks into plane W, at a chip that is displaced and sheared and `fits`.

    Along a vector the displacement passes few whole pixels: it is sampled once for each of them.
    """
    (y0, x0, width), second, line, (_, gap) = chip, images.second, images.second.shape[1], extent(work)
    up, down, left, right = bound_displacement(width, dy, dx, e, 0.0)
    # Subtracting a level keeps float32 digits on bright snow; the fit ignores an offset.
    level = single(second[y0 + int(dy) + width // 2, x0 + int(dx) + width // 2])
    for i in range(0, width, WIDTH):
        x = load(work, X * gap + i)
        for j in range(width):
            q, here = j * work.shape[2] + i, (y0 + j) * line + x0 + i
            y = load(work, Y * gap + q)
            v, u = (dy - up) + e[2] * x + e[3] * y, (dx - left) + e[0] * x + e[1] * y
            (fy, low_y, high_y), (fx, low_x, high_x) = _whole_pixels(v, down - up), _whole_pixels(u, right - left)
            out = single(0)
            for oy in range(low_y, high_y + 1):
                for ox in range(low_x, high_x + 1):
                    at = here + (up + oy) * line + left + ox
                    if plane == W:
                        value = weights(images.valid1, here) * weights(images.valid2, at) * load(work, WHOLE * gap + i)
                    else:
                        ty, tx, value = taps(v - fy), taps(u - fx), single(0)
                        for k in range(4):
                            value += ty[k] * _along(second, at + (k - 1) * line - 1, tx, level)
                    out = where((fy == oy) & (fx == ox), value, out)
            store(work, plane * gap + q, out)


@njit(**CHIP)
def template(images: Any, masked: Any, chip: Any, dy: Any, dx: Any, e: Any, work: Any) -> Any:
    """Cut weight, template and gradients of a chip, and return their sums as a `Template`.

    Where it is `masked`, pixels count that are valid in image 1, and in image 2 displaced and sheared.
    """
    width, (size, gap) = chip[2], extent(work)
    # Below the chip, plane WHOLE notes whether plane W differs from it.
    if masked:
        warp(images, chip, dy, dx, e, np.int64(W), work)
    elif work[WHOLE, width, 0]:
        for q in range(0, size, WIDTH):
            store(work, W * gap + q, load(work, WHOLE * gap + q))
    work[WHOLE, width, 0] = masked
    # With a constant, the compiler leaves the weights out of the usual case.
    if masked or width % WIDTH:
        return _subtract_means(images, np.bool_(True), chip, work)
    return _subtract_means(images, np.bool_(False), chip, work)


@njit(**CHIP, forceinline=True)
def _subtract_means(images: Any, weighted: Any, chip: Any, work: Any) -> Any:
    """Subtract their means from planes T, GY and GX, and return their sums."""
    (y0, x0, width), line, (_, gap) = chip, images.first.shape[1], extent(work)
    # 1. The means. A level of their order comes off first, so that nothing is lost on bright snow.
    level = images.first[y0 + width // 2, x0 + width // 2]
    count = mean = mean_y = mean_x = single(0)
    for i in range(0, width, WIDTH):
        for j in range(width):
            q, at = j * work.shape[2] + i, (y0 + j) * line + x0 + i
            w = load(work, W * gap + q) if weighted else single(1)
            count += w
            mean += w * (load(images.first, at) - level)
            mean_y += w * load(images.gy, at)
            mean_x += w * load(images.gx, at)
    pixels = total(count)
    m, my, mx = total(mean) / pixels, total(mean_y) / pixels, total(mean_x) / pixels
    # 2. What is left without them.
    tt = yy = yx = xx = ty = tx = single(0)
    for i in range(0, width, WIDTH):
        for j in range(width):
            q, at = j * work.shape[2] + i, (y0 + j) * line + x0 + i
            w = load(work, W * gap + q) if weighted else single(1)
            t = w * (load(images.first, at) - level - m)
            y, x = w * (load(images.gy, at) - my), w * (load(images.gx, at) - mx)
            store(work, T * gap + q, t)
            store(work, GY * gap + q, y)
            store(work, GX * gap + q, x)
            tt, yy, yx, xx, ty, tx = tt + t * t, yy + y * y, yx + y * x, xx + x * x, ty + t * y, tx + t * x
    return Template(pixels, total(tt), total(yy), total(yx), total(xx), total(ty), total(tx), my, mx)


@njit(**CHIP)
def sample(second: Any, chip: Any, dy: Any, dx: Any, work: Any) -> Any:
    """Sample image 2 into plane G at a displaced chip that `fits`; of each column the last rows stay in registers."""
    (y0, x0, width), line, (_, gap) = chip, second.shape[1], extent(work)
    oy, ox = math.floor(dy), math.floor(dx)
    ty, tx = taps(single(dy - oy)), taps(single(dx - ox))
    level = single(second[y0 + oy + width // 2, x0 + ox + width // 2])
    for i in range(0, width, WIDTH):
        at = (y0 + oy - 1) * line + x0 + ox - 1 + i
        # The spline is separable, and all pixels share their taps, so each row is interpolated along x only once.
        a, b = _along(second, at, tx, level), _along(second, at + line, tx, level)
        c = _along(second, at + 2 * line, tx, level)
        for j in range(width):
            d = _along(second, at + (j + 3) * line, tx, level)
            store(work, G * gap + j * work.shape[2] + i, multiply_add(ty[0], a, ty[1] * b) + ty[2] * c + ty[3] * d)
            a, b, c = b, c, d


@njit(**CHIP)
def products(work: Any) -> Any:
    """Compute the weighted sums of G, G², G T, G GY, G GX."""
    size, gap = extent(work)
    s = ss = st = sy = sx = single(0)
    for q in range(0, size, WIDTH):
        g = load(work, G * gap + q) * load(work, W * gap + q)
        s += g
        ss += g * g
        st += g * load(work, T * gap + q)
        sy += g * load(work, GY * gap + q)
        sx += g * load(work, GX * gap + q)
    return total(s), total(ss), total(st), total(sy), total(sx)


@njit(**CHIP)
def solve_shift(about: Any, along_y: Any, along_x: Any) -> Any:
    """Return the displacement (dy, dx) that explains these products of a difference with the gradients."""
    inverse = 1 / (about.yy * about.xx - about.yx * about.yx)
    return (about.xx * along_y - about.yx * along_x) * inverse, (about.yy * along_x - about.yx * along_y) * inverse


@njit(**CHIP)
def step(about: Any, sums: Any) -> Any:
    """Return one Gauss-Newton step `(py, px, corr)` from the template's and the sample's sums; corr < -1 if none."""
    s, ss, st, sy, sx = sums
    spread = ss - s * s / about.pixels
    # A variance at the level of rounding is none.
    if not ((spread > 1e-6 * ss) & (about.yy * about.xx > about.yx * about.yx) & (about.tt > 0)):
        return 0.0, 0.0, -2.0
    # With image 2 scaled to the template's contrast, the step is H⁻¹ sum grad T (scale G - T). H holds only gradients
    # of image 1, so it is not rebuilt. They have zero mean, so the mean of G drops out.
    scale = math.sqrt(about.tt / spread)
    py, px = solve_shift(about, scale * sy - about.ty, scale * sx - about.tx)
    return py, px, st * scale / about.tt


@njit(**CHIP)
def holds(corr: Any, moved_y: Any, moved_x: Any) -> Any:
    """Test whether there was a step, and it has not led too far from the start."""
    return (corr >= -1.001) & (abs(moved_y) <= MOVE) & (abs(moved_x) <= MOVE)


@njit(**CHIP)
def icgn(images: Any, masked: Any, chip: Any, dy: Any, dx: Any, work: Any) -> Any:
    """Register one chip from a start (dy, dx) within `MOVE` px; `masked` says whether a pixel in reach is masked.

    Returns
    -------
    dy, dx, corr, iterations, about, left
        iterations = 0: failed. `about` is what `template` returned, whose planes are left in `work`; `left` the last
        sums and the step that followed from them, for `residual`.
    """
    start_y, start_x, about, weighed = dy, dx, UNKNOWN, (0, 0)
    longer, before_y, before_x = 1.0, 0.0, 0.0
    for k in range(ITERATIONS):
        if not fits(images.second.shape, chip, dy, dx, STILL):
            break
        whole = math.floor(dy), math.floor(dx)
        if k == 0 or (masked and whole != weighed):
            about, weighed = template(images, masked, chip, dy, dx, STILL, work), whole
            if (about.pixels < MIN_PIXELS) | (about.pixels < MIN_SHARE * chip[2] * chip[2]):
                break
        sample(images.second, chip, dy, dx, work)
        sums = products(work)
        py, px, corr = step(about, sums)
        if k > 0:
            # Steps shrink by one factor from each to the next: this one goes as far as all that would follow.
            shrunk = (py * before_y + px * before_x) / (before_y * before_y + before_x * before_x)
            longer = min(max(longer / max(1.0 - shrunk, 0.1), SHORTEST), LONGEST)
        before_y, before_x = py, px
        py, px = longer * py, longer * px
        dy -= py
        dx -= px
        if not holds(corr, dy - start_y, dx - start_x):
            break
        if py * py + px * px < (FORESEEN if k > 0 else TOLERANCE) or k == ITERATIONS - 1:
            return dy, dx, corr, k + 1, about, (sums, before_y, before_x)
    return start_y, start_x, 0.0, 0, about, (NONE, 0.0, 0.0)


@njit(**CHIP)
def icgn_fixed(images: Any, about: Any, chip: Any, dy: Any, dx: Any, e: Any, rounds: Any, work: Any) -> Any:
    """Register a chip that is sheared by a fixed `e`, in a few rounds from a good start.

    Call `template` first; see `icgn`.

    Returns `(dy, dx, corr, left)`; corr = -2: failed.
    """
    start_y, start_x = dy, dx
    for k in range(rounds):
        if not fits(images.second.shape, chip, dy, dx, e):
            break
        warp(images, chip, dy, dx, e, np.int64(G), work)
        sums = products(work)
        py, px, corr = step(about, sums)
        # The step was measured in image 1; the matrix 1 + e carries it into image 2.
        dy -= e[2] * px + (1.0 + e[3]) * py
        dx -= (1.0 + e[0]) * px + e[1] * py
        if not holds(corr, dy - start_y, dx - start_x):
            break
        if py * py + px * px < TOLERANCE or k == rounds - 1:
            return dy, dx, corr, (sums, py, px)
    return start_y, start_x, -2.0, (NONE, 0.0, 0.0)


@njit(**CHIP)
def _displace(e: Any, bend: Any, y: Any, x: Any) -> Any:
    """Return the displacement (dy, dx) relative to the centre at the offsets (y, x)."""
    return (
        multiply_add(y, e[3] + 0.5 * bend[5] * y, x * (e[2] + 0.5 * bend[3] * x + bend[4] * y)),
        multiply_add(y, e[1] + 0.5 * bend[2] * y, x * (e[0] + 0.5 * bend[0] * x + bend[1] * y)),
    )


@njit(**CHIP)
def offset(about: Any, e: Any, bend: Any, work: Any) -> Any:
    """Return `(dy, dx)` by which the translation of a deformed chip differs from its centre's, to first order.

    It is the mean of the displacements, weighted by the texture.
    """
    size, gap = extent(work)
    along_y = along_x = single(0)
    for q in range(0, size, WIDTH):
        gy, gx = load(work, GY * gap + q), load(work, GX * gap + q)
        dy, dx = _displace(e, bend, load(work, Y * gap + q), load(work, X * gap + q))
        change = multiply_add(gy + about.mean_y, dy, (gx + about.mean_x) * dx)
        along_y += gy * change
        along_x += gx * change
    return solve_shift(about, total(along_y), total(along_x))


@njit(**CHIP)
def leverage(about: Any, work: Any) -> Any:
    """Return the `offset` for a unit of each of the four elements of the gradient."""
    width, (_, gap) = work.shape[1] - 3, extent(work)
    yyx = yyy = yxx = yxy = xxx = xxy = yx = yy = xx = xy = single(0)
    for i in range(0, width, WIDTH):
        # Down a column x stays the same, and the sum of the running sums has each row as often as rows follow it.
        a = b = c = d = e = single(0)
        for j in range(width):
            gy, gx = load(work, GY * gap + j * work.shape[2] + i), load(work, GX * gap + j * work.shape[2] + i)
            a, b, c, d, e = a + gy * gy, b + gy * gx, c + gx * gx, d + gy, e + gx
            yyy, yxy, xxy, yy, xy = yyy - a, yxy - b, xxy - c, yy - d, xy - e
        x, y = load(work, X * gap + i), 0.5 * (width + 1)
        yyx, yxx, xxx, yx, xx = yyx + x * a, yxx + x * b, xxx + x * c, yx + x * d, xx + x * e
        yyy, yxy, xxy, yy, xy = yyy + y * a, yxy + y * b, xxy + y * c, yy + y * d, xy + y * e
    # The planes hold centred gradients, but strain acts on the full ones, so their means are added back.
    my, mx = about.mean_y, about.mean_x
    return (
        solve_shift(about, total(yxx + mx * yx), total(xxx + mx * xx)),
        solve_shift(about, total(yxy + mx * yy), total(xxy + mx * xy)),
        solve_shift(about, total(yyx + my * yx), total(yxx + my * xx)),
        solve_shift(about, total(yyy + my * yy), total(yxy + my * xy)),
    )


@njit(**CHIP)
def residual(about: Any, sums: Any, cy: Any, cx: Any, work: Any) -> Any:
    """Turn plane G into the normalised difference of the chips, less what a displacement of (cy, cx) explains of it."""
    size, gap = extent(work)
    scale, mean = math.sqrt(about.tt / (sums[1] - sums[0] * sums[0] / about.pixels)), sums[0] / about.pixels
    for q in range(0, size, WIDTH):
        explained = load(work, T * gap + q) + load(work, GY * gap + q) * cy + load(work, GX * gap + q) * cx
        store(work, G * gap + q, scale * load(work, W * gap + q) * (load(work, G * gap + q) - mean) - explained)


@njit(**CHIP)
def deform(e: Any, bend: Any, shift: Any, work: Any) -> Any:
    """Take out of the residual what a deformation of the chip explains, beyond the `shift` that it has followed."""
    size, gap = extent(work)
    for q in range(0, size, WIDTH):
        dy, dx = _displace(e, bend, load(work, Y * gap + q), load(work, X * gap + q))
        explained = multiply_add(load(work, GY * gap + q), dy - shift[0], load(work, GX * gap + q) * (dx - shift[1]))
        store(work, G * gap + q, load(work, G * gap + q) + explained)
