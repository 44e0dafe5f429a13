"""Registration of one chip on the images: inverse-compositional Gauss-Newton (Baker & Matthews, 2004).

The chip of image 1 stays where it is, with its gradients; image 2 is sampled through its cubic B-spline at the place
displaced, and the squared difference of the two normalised chips is made least. Gain and offset of either image drop
out; doi:10.1023/B:VISI.0000011205.11775.fd.

A chip is `(y, x, width)`: its first pixel in image 1, and its size. Every plane of `work` holds one, flat, in rows of
whole vectors. Weight, template and gradients are 0 beyond it, and masked pixels are just more zeros. A deformation is
a `Strain` and a `Bend`.
"""

import math
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    Vector,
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

Work = NDArray[np.float32]
"""(planes, rows, pitch): the planes of one chip."""
Chip = tuple[int, int, int]
"""The first pixel (y, x) of a chip in image 1, and its width."""
Shift = tuple[float, float]
"""dy and dx [px]."""
Strain = tuple[float, ...]
"""The gradient of the displacement: ddx/dx, ddx/dy, ddy/dx, ddy/dy [px/px]."""
Bend = tuple[float, ...]
"""The second derivatives of the displacement: ddx/dxx, dxy, dyy, then those of dy [1/px]."""
Sums = tuple[float, ...]
"""The sums of `products`."""
LastStep = tuple[Sums, float, float]
"""The last sums of an iteration, and the step (y, x) that followed from them."""
Index = int | np.int64
"""A number of a plane. Callers pass a constant as `np.int64`, so that numba compiles no copy for each value."""
Taps = tuple[Vector, Vector, Vector, Vector]
"""The weights of four neighbouring coefficients of a spline."""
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


NO_TEMPLATE = Template(*[0.0] * 9)
NO_SUMS = (0.0,) * 5
NO_STRAIN = (0.0,) * 4
NO_BEND = (0.0,) * 6
ITERATIONS = 10
TOLERANCE = 1e-7
"""Squared step at which the iteration has settled [px²]."""
FORESEEN = 4e-6
"""The squared step at which the iteration has settled if the step was lengthened to anticipate later ones [px²]. A
tenth of such a step may be left."""
SHORTEST = 1.0
"""The least factor by which a step is lengthened."""
LONGEST = 1.5
"""The largest such factor."""
MOVE = 1.5
"""Farthest a refined position may be from where it started, in each direction [px]."""
STRETCH = 4.0
"""Most that a chip's corners may move against its centre, in each direction [px]; more is no strain of ice."""
MIN_PIXELS = 32
"""Least number of pixels that must be valid in both images."""
MIN_SHARE = 0.25
"""Least share of the chip that must be valid in both images."""


def planes(width: int) -> NDArray[np.float32]:
    """Return `work` as (planes, rows, pitch) for chips of that width.

    Rows of zeros below let pixels apart be multiplied.
    """
    work = allocate_padded((GXX + 1, width + 3, round_to_vectors(width)))
    half = (width - 1) / 2
    work[[W, WHOLE], :width, :width] = 1
    work[Y, :width] = np.arange(width)[:, None] - half
    work[X, :width] = np.minimum(np.arange(work.shape[2]) - half, half)
    return work


@njit(**CHIP)
def extent(work: Work) -> tuple[int, int]:
    """Return the number of values of a chip, and the distance between planes."""
    return (work.shape[1] - 3) * work.shape[2], work.shape[1] * work.shape[2]


@njit(**CHIP)
def taps(t: Vector) -> Taps:
    """Return the cubic B-spline weights of the coefficients at -1, 0, 1, 2 for the positions t in 0 ... 1."""
    r = 1 - t
    tt = t * t
    rr = r * r
    return rr * (r * (1 / 6)), tt * (0.5 * t - 1) + 2 / 3, rr * (0.5 * r - 1) + 2 / 3, tt * (t * (1 / 6))


@njit(**CHIP)
def _along(second: NDArray[np.float32], at: int, tap: Taps, level: Vector) -> Vector:
    """Return the spline along a row, less a level."""
    summed = tap[0] * load(second, at) - level + tap[1] * load(second, at + 1)
    return summed + tap[2] * load(second, at + 2) + tap[3] * load(second, at + 3)


@njit(**CHIP)
def stretch(width: int, strain: Strain) -> Shift:
    """Return the largest motion that `strain` gives a corner of the chip against its centre: (y, x) [px]."""
    half = 0.5 * (width - 1)
    return half * (abs(strain[2]) + abs(strain[3])), half * (abs(strain[0]) + abs(strain[1]))


@njit(**CHIP)
def bound_displacement(width: int, dy: float, dx: float, strain: Strain, more: float) -> tuple[int, int, int, int]:
    """Return the least and largest whole-pixel displacement within a sheared chip, widened by `more`: dy, then dx."""
    ry, rx = stretch(width, strain)
    return (
        math.floor(dy - ry - more),
        math.floor(dy + ry + more),
        math.floor(dx - rx - more),
        math.floor(dx + rx + more),
    )


@njit(**CHIP)
def fits(shape: tuple[int, ...], chip: Chip, dy: float, dx: float, strain: Strain) -> bool:
    """Test whether the chip, displaced by (dy, dx) and sheared by `strain`, lies in the window with its spline taps."""
    y, x, width = chip
    up, down, left, right = bound_displacement(width, dy, dx, strain, 0.0)
    return (y + up >= 1) & (x + left >= 1) & (y + down + width + 2 <= shape[0]) & (x + right + width + 2 <= shape[1])


@njit(**CHIP)
def _whole_pixels(moved: Vector, most: int) -> tuple[Vector, int, int]:
    """Round displacements down within 0 ... most, and also return the least and the largest.

    The displacements must rise or fall along the lanes.
    """
    whole = smaller(larger(floor(moved), 0), most)
    first = int(lane(whole, 0))
    last = int(lane(whole, WIDTH - 1))
    return whole, min(first, last), max(first, last)


@njit(**CHIP)
def warp(images: Images, chip: Chip, dy: float, dx: float, strain: Strain, plane: Index, work: Work) -> None:
    """Sample image 2 into plane G, or both masks into plane W, at a chip that is displaced and sheared and `fits`.

    Along a vector the displacement passes few whole pixels: it is sampled once for each of them.
    """
    y0, x0, width = chip
    second = images.second
    line = images.second.shape[1]
    _, gap = extent(work)
    up, down, left, right = bound_displacement(width, dy, dx, strain, 0.0)
    # Subtracting a level keeps float32 digits on bright snow; the fit ignores an offset.
    level = single(second[y0 + int(dy) + width // 2, x0 + int(dx) + width // 2])
    for i in range(0, width, WIDTH):
        x = load(work, X * gap + i)
        for j in range(width):
            q = j * work.shape[2] + i
            here = (y0 + j) * line + x0 + i
            y = load(work, Y * gap + q)
            v = (dy - up) + strain[2] * x + strain[3] * y
            u = (dx - left) + strain[0] * x + strain[1] * y
            fy, low_y, high_y = _whole_pixels(v, down - up)
            fx, low_x, high_x = _whole_pixels(u, right - left)
            out = single(0)
            for oy in range(low_y, high_y + 1):
                for ox in range(low_x, high_x + 1):
                    at = here + (up + oy) * line + left + ox
                    if plane == W:
                        value = weights(images.valid1, here) * weights(images.valid2, at) * load(work, WHOLE * gap + i)
                    else:
                        ty = taps(v - fy)
                        tx = taps(u - fx)
                        value = single(0)
                        for k in range(4):
                            value += ty[k] * _along(second, at + (k - 1) * line - 1, tx, level)
                    out = where((fy == oy) & (fx == ox), value, out)
            store(work, plane * gap + q, out)


@njit(**CHIP)
def cut_template(
    images: Images, masked: bool, chip: Chip, dy: float, dx: float, strain: Strain, work: Work
) -> Template:
    """Cut weight, template and gradients of a chip, and return their sums as a `Template`.

    Where it is `masked`, pixels count that are valid in image 1, and in image 2 displaced and sheared.
    """
    width = chip[2]
    size, gap = extent(work)
    # Below the chip, plane WHOLE notes whether plane W differs from it.
    if masked:
        warp(images, chip, dy, dx, strain, np.int64(W), work)
    elif work[WHOLE, width, 0]:
        for q in range(0, size, WIDTH):
            store(work, W * gap + q, load(work, WHOLE * gap + q))
    work[WHOLE, width, 0] = masked
    # With a constant, the compiler leaves the weights out of the usual case.
    if masked or width % WIDTH:
        return _subtract_means(images, np.bool_(True), chip, work)
    return _subtract_means(images, np.bool_(False), chip, work)


@njit(**CHIP, forceinline=True)
def _subtract_means(images: Images, weighted: np.bool_, chip: Chip, work: Work) -> Template:
    """Subtract their means from planes T, GY and GX, and return their sums."""
    y0, x0, width = chip
    line = images.first.shape[1]
    _, gap = extent(work)
    # 1. The means. A level of their order comes off first, so that nothing is lost on bright snow.
    level = images.first[y0 + width // 2, x0 + width // 2]
    count = mean = mean_y = mean_x = single(0)
    for i in range(0, width, WIDTH):
        for j in range(width):
            q = j * work.shape[2] + i
            at = (y0 + j) * line + x0 + i
            w = load(work, W * gap + q) if weighted else single(1)
            count += w
            mean += w * (load(images.first, at) - level)
            mean_y += w * load(images.gy, at)
            mean_x += w * load(images.gx, at)
    pixels = total(count)
    m = total(mean) / pixels
    my = total(mean_y) / pixels
    mx = total(mean_x) / pixels
    # 2. What is left without them.
    tt = yy = yx = xx = ty = tx = single(0)
    for i in range(0, width, WIDTH):
        for j in range(width):
            q = j * work.shape[2] + i
            at = (y0 + j) * line + x0 + i
            w = load(work, W * gap + q) if weighted else single(1)
            t = w * (load(images.first, at) - level - m)
            y = w * (load(images.gy, at) - my)
            x = w * (load(images.gx, at) - mx)
            store(work, T * gap + q, t)
            store(work, GY * gap + q, y)
            store(work, GX * gap + q, x)
            tt += t * t
            yy += y * y
            yx += y * x
            xx += x * x
            ty += t * y
            tx += t * x
    return Template(pixels, total(tt), total(yy), total(yx), total(xx), total(ty), total(tx), my, mx)


@njit(**CHIP)
def sample(second: NDArray[np.float32], chip: Chip, dy: float, dx: float, work: Work) -> None:
    """Sample image 2 into plane G at a displaced chip that `fits`; of each column the last rows stay in registers."""
    y0, x0, width = chip
    line = second.shape[1]
    _, gap = extent(work)
    oy = math.floor(dy)
    ox = math.floor(dx)
    ty = taps(single(dy - oy))
    tx = taps(single(dx - ox))
    level = single(second[y0 + oy + width // 2, x0 + ox + width // 2])
    for i in range(0, width, WIDTH):
        at = (y0 + oy - 1) * line + x0 + ox - 1 + i
        # The spline is separable, and all pixels share their taps, so each row is interpolated along x only once.
        a = _along(second, at, tx, level)
        b = _along(second, at + line, tx, level)
        c = _along(second, at + 2 * line, tx, level)
        for j in range(width):
            d = _along(second, at + (j + 3) * line, tx, level)
            store(work, G * gap + j * work.shape[2] + i, multiply_add(ty[0], a, ty[1] * b) + ty[2] * c + ty[3] * d)
            a = b
            b = c
            c = d


@njit(**CHIP)
def products(work: Work) -> Sums:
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
def solve_shift(template: Template, along_y: float, along_x: float) -> Shift:
    """Return the displacement (dy, dx) that explains these products of a difference with the gradients."""
    inverse = 1 / (template.yy * template.xx - template.yx * template.yx)
    return (template.xx * along_y - template.yx * along_x) * inverse, (
        template.yy * along_x - template.yx * along_y
    ) * inverse


@njit(**CHIP)
def step(template: Template, sums: Sums) -> tuple[float, float, float]:
    """Return one Gauss-Newton step `(py, px, corr)` from the template's and the sample's sums; corr < -1 if none."""
    s, ss, st, sy, sx = sums
    spread = ss - s * s / template.pixels
    # A variance at the level of rounding is none.
    if not ((spread > 1e-6 * ss) & (template.yy * template.xx > template.yx * template.yx) & (template.tt > 0)):
        return 0.0, 0.0, -2.0
    # With image 2 scaled to the template's contrast, the step is H⁻¹ sum grad T (scale G - T). H holds only gradients
    # of image 1, so it is not rebuilt. They have zero mean, so the mean of G drops out.
    scale = math.sqrt(template.tt / spread)
    py, px = solve_shift(template, scale * sy - template.ty, scale * sx - template.tx)
    return py, px, st * scale / template.tt


@njit(**CHIP)
def holds(corr: float, moved_y: float, moved_x: float) -> bool:
    """Test whether there was a step, and it has not led too far from the start."""
    return (corr >= -1.001) & (abs(moved_y) <= MOVE) & (abs(moved_x) <= MOVE)


@njit(**CHIP)
def icgn(
    images: Images, masked: bool, chip: Chip, dy: float, dx: float, work: Work
) -> tuple[float, float, float, int, Template, LastStep]:
    """Register one chip from a start (dy, dx) within `MOVE` px; `masked` says whether a pixel in reach is masked.

    Returns
    -------
    dy, dx, corr, iterations, template, last_step
        `iterations` is 0 after a failure. The template's planes stay in `work`; `residual` takes the last step.
    """
    start_y = dy
    start_x = dx
    template = NO_TEMPLATE
    weighed = (0, 0)
    longer = 1.0
    before_y = 0.0
    before_x = 0.0
    for k in range(ITERATIONS):
        if not fits(images.second.shape, chip, dy, dx, NO_STRAIN):
            break
        whole = math.floor(dy), math.floor(dx)
        if k == 0 or (masked and whole != weighed):
            template = cut_template(images, masked, chip, dy, dx, NO_STRAIN, work)
            weighed = whole
            if (template.pixels < MIN_PIXELS) | (template.pixels < MIN_SHARE * chip[2] * chip[2]):
                break
        sample(images.second, chip, dy, dx, work)
        sums = products(work)
        py, px, corr = step(template, sums)
        if k > 0:
            # Steps shrink by one factor from each to the next: this one goes as far as all that would follow.
            shrunk = (py * before_y + px * before_x) / (before_y * before_y + before_x * before_x)
            longer = min(max(longer / max(1.0 - shrunk, 0.1), SHORTEST), LONGEST)
        before_y = py
        before_x = px
        py = longer * py
        px = longer * px
        dy -= py
        dx -= px
        if not holds(corr, dy - start_y, dx - start_x):
            break
        if py * py + px * px < (FORESEEN if k > 0 else TOLERANCE) or k == ITERATIONS - 1:
            return dy, dx, corr, k + 1, template, (sums, before_y, before_x)
    return start_y, start_x, 0.0, 0, template, (NO_SUMS, 0.0, 0.0)


@njit(**CHIP)
def icgn_fixed(
    images: Images, template: Template, chip: Chip, dy: float, dx: float, strain: Strain, rounds: int, work: Work
) -> tuple[float, float, float, LastStep]:
    """Register a chip that is sheared by a fixed `strain`, in a few rounds from a good start.

    Call `cut_template` first; see `icgn`.

    Returns `(dy, dx, corr, last_step)`; `corr` is -2 after a failure.
    """
    start_y = dy
    start_x = dx
    for k in range(rounds):
        if not fits(images.second.shape, chip, dy, dx, strain):
            break
        warp(images, chip, dy, dx, strain, np.int64(G), work)
        sums = products(work)
        py, px, corr = step(template, sums)
        # The step was measured in image 1; the matrix 1 + e carries it into image 2.
        dy -= strain[2] * px + (1.0 + strain[3]) * py
        dx -= (1.0 + strain[0]) * px + strain[1] * py
        if not holds(corr, dy - start_y, dx - start_x):
            break
        if py * py + px * px < TOLERANCE or k == rounds - 1:
            return dy, dx, corr, (sums, py, px)
    return start_y, start_x, -2.0, (NO_SUMS, 0.0, 0.0)


@njit(**CHIP)
def _displace(strain: Strain, bend: Bend, y: Vector, x: Vector) -> tuple[Vector, Vector]:
    """Return the displacement (dy, dx) relative to the centre at the offsets (y, x)."""
    return (
        multiply_add(y, strain[3] + 0.5 * bend[5] * y, x * (strain[2] + 0.5 * bend[3] * x + bend[4] * y)),
        multiply_add(y, strain[1] + 0.5 * bend[2] * y, x * (strain[0] + 0.5 * bend[0] * x + bend[1] * y)),
    )


@njit(**CHIP)
def offset(template: Template, strain: Strain, bend: Bend, work: Work) -> Shift:
    """Return `(dy, dx)` by which the translation of a deformed chip differs from its centre's, to first order.

    It is the mean of the displacements, weighted by the texture.
    """
    size, gap = extent(work)
    along_y = along_x = single(0)
    for q in range(0, size, WIDTH):
        gy = load(work, GY * gap + q)
        gx = load(work, GX * gap + q)
        dy, dx = _displace(strain, bend, load(work, Y * gap + q), load(work, X * gap + q))
        change = multiply_add(gy + template.mean_y, dy, (gx + template.mean_x) * dx)
        along_y += gy * change
        along_x += gx * change
    return solve_shift(template, total(along_y), total(along_x))


@njit(**CHIP)
def leverage(template: Template, work: Work) -> tuple[Shift, Shift, Shift, Shift]:
    """Return the `offset` for a unit of each of the four elements of the gradient."""
    width = work.shape[1] - 3
    _, gap = extent(work)
    yyx = yyy = yxx = yxy = xxx = xxy = yx = yy = xx = xy = single(0)
    for i in range(0, width, WIDTH):
        # Down a column x stays the same, and the sum of the running sums has each row as often as rows follow it.
        a = b = c = d = strain = single(0)
        for j in range(width):
            gy = load(work, GY * gap + j * work.shape[2] + i)
            gx = load(work, GX * gap + j * work.shape[2] + i)
            a += gy * gy
            b += gy * gx
            c += gx * gx
            d += gy
            strain += gx
            yyy -= a
            yxy -= b
            xxy -= c
            yy -= d
            xy -= strain
        x = load(work, X * gap + i)
        y = 0.5 * (width + 1)
        yyx += x * a
        yxx += x * b
        xxx += x * c
        yx += x * d
        xx += x * strain
        yyy += y * a
        yxy += y * b
        xxy += y * c
        yy += y * d
        xy += y * strain
    # The planes hold centred gradients, but strain acts on the full ones, so their means are added back.
    my = template.mean_y
    mx = template.mean_x
    return (
        solve_shift(template, total(yxx + mx * yx), total(xxx + mx * xx)),
        solve_shift(template, total(yxy + mx * yy), total(xxy + mx * xy)),
        solve_shift(template, total(yyx + my * yx), total(yxx + my * xx)),
        solve_shift(template, total(yyy + my * yy), total(yxy + my * xy)),
    )


@njit(**CHIP)
def residual(template: Template, sums: Sums, cy: float, cx: float, work: Work) -> None:
    """Turn plane G into the normalised difference of the chips, less what a displacement of (cy, cx) explains of it."""
    size, gap = extent(work)
    scale = math.sqrt(template.tt / (sums[1] - sums[0] * sums[0] / template.pixels))
    mean = sums[0] / template.pixels
    for q in range(0, size, WIDTH):
        explained = load(work, T * gap + q) + load(work, GY * gap + q) * cy + load(work, GX * gap + q) * cx
        store(work, G * gap + q, scale * load(work, W * gap + q) * (load(work, G * gap + q) - mean) - explained)


@njit(**CHIP)
def deform(strain: Strain, bend: Bend, shift: Shift, work: Work) -> None:
    """Take out of the residual what a deformation of the chip explains, beyond the `shift` that it has followed."""
    size, gap = extent(work)
    for q in range(0, size, WIDTH):
        dy, dx = _displace(strain, bend, load(work, Y * gap + q), load(work, X * gap + q))
        explained = multiply_add(load(work, GY * gap + q), dy - shift[0], load(work, GX * gap + q) * (dx - shift[1]))
        store(work, G * gap + q, load(work, G * gap + q) + explained)
