"""The error of one vector from its own chip: residual, its autocorrelation, noisy gradients.

The textbook covariance s² H⁻¹ of a least-squares fit takes the residual for white and the gradients for exact, and is
1.5 to 10 times too small on images of glaciers. Here the residual's autocorrelation up to two pixels away, taken from
the chip itself, enters twice: in the variance of the gradient-weighted residual (the "sandwich" covariance of Liang &
Zeger, 1986, doi:10.1093/biomet/73.1.13), and in the part of the gradients' squares that is noise.
"""

import math

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, WIDTH, Vector, load, multiply_add, numbers, single, store, total, where
from .icgn import CHIP, GX, GY, Chip, G, Images, Index, Shift, Strain, Template, W, Work, extent
from .state import Float, Real

LAGS = ((0, 1), (0, 2), (1, -2), (1, -1), (1, 0), (1, 1), (1, 2), (2, -2), (2, -1), (2, 0), (2, 1), (2, 2))
"""Half of the pixel pairs up to two apart in y and x; the others are their mirror images."""
SIDEWAYS = (0, 0, *(kx for _, kx in LAGS))
"""The offset along x between the two pixels of each sum of `sum_residual`."""
STENCIL = np.array([-1.0, 9.0, -45.0, 0.0, 45.0, -9.0, 1.0]) / 60
"""The derivative that `gradients` takes."""
NOISE = (float(STENCIL @ STENCIL), float(2 * STENCIL[1:] @ STENCIL[:-1]), float(2 * STENCIL[2:] @ STENCIL[:-2]))
"""Variance of a gradient per variance of the image, by the correlation of pixels 0, 1 and 2 apart."""
FITTED = 4
"""Numbers fitted to a chip: two of displacement, gain and offset."""
WHOLLY_ALIGNED = 0.95
"""Largest correlation of the two gradients that is believed once their noise is taken off."""
LEAST_SHARE = 0.1
"""Least share of its simple value to which a squared gradient, or the variance, is corrected."""


@njit(**LEAN)
def _sum_lag(gy: Real, gx: Real, at: int, lag: int, pitch: int, rows: int) -> tuple[Vector, ...]:
    """Sum down a vector of columns the gradients times those `lag` values on: yy, yx in both orders, xx."""
    sums = single(0), single(0), single(0), single(0)
    for j in range(rows):
        q = at + j * pitch
        sums = _four(load(gy, q), load(gx, q), (load(gy, q + lag), load(gx, q + lag)), sums)
    return sums[0], sums[1] + sums[2], sums[3]


@njit(**LEAN)
def _sum_lags_below(
    gy: Real, gx: Real, at: int, beside: int, pitch: int, rows: int
) -> tuple[tuple[Vector, ...], tuple[Vector, ...]]:
    """Compute `_sum_lag` one and two rows down at once, which reads each row only once."""
    near = far = single(0), single(0), single(0), single(0)
    below = load(gy, at + pitch + beside), load(gx, at + pitch + beside)
    for j in range(rows - 2):
        q = at + j * pitch
        y = load(gy, q)
        x = load(gx, q)
        near = _four(y, x, below, near)
        below = load(gy, q + 2 * pitch + beside), load(gx, q + 2 * pitch + beside)
        far = _four(y, x, below, far)
    near = _four(load(gy, at + (rows - 2) * pitch), load(gx, at + (rows - 2) * pitch), below, near)
    return (near[0], near[1] + near[2], near[3]), (far[0], far[1] + far[2], far[3])


@njit(**LEAN)
def _four(
    y: Vector, x: Vector, other: tuple[Vector, Vector], sums: tuple[Vector, ...]
) -> tuple[Vector, Vector, Vector, Vector]:
    return (
        multiply_add(y, other[0], sums[0]),
        multiply_add(y, other[1], sums[1]),
        multiply_add(x, other[0], sums[2]),
        multiply_add(x, other[1], sums[3]),
    )


@njit(**LEAN)
def _within(values: Vector, first: int, width: Index) -> Vector:
    """Keep the lanes whose columns, from `first` on, lie in 0 ... width - 1; set the others to 0."""
    column = numbers() + first
    return where((column >= 0) & (column < width), values, 0)


@njit(**LEAN)
def whole_lags(images: Images, chip: Chip, template: Template, columns: Real, done: Index, lags: Float) -> Index:
    """Compute the sums of `sum_masked_lags` for a chip without masked pixels.

    Chips side by side share the sums down their `columns` (lag, yy yx xx, x). Those before `done` are made; returns
    how far they are now.
    """
    y0, x0, width = chip
    line = images.gy.shape[1]
    gap = columns.shape[2]
    for x in range(max(done, x0), x0 + width, WIDTH):
        # `LAGS` has two in the same row, then five in each of the next two.
        for k in range(2):
            sums = _sum_lag(images.gy, images.gx, y0 * line + x, LAGS[k][1], line, width)
            for m in range(3):
                store(columns, (3 * k + m) * gap + x, sums[m])
        for k in range(2, 7):
            near, far = _sum_lags_below(images.gy, images.gx, y0 * line + x, LAGS[k][1], line, width)
            for m in range(3):
                store(columns, (3 * k + m) * gap + x, near[m])
                store(columns, (3 * (k + 5) + m) * gap + x, far[m])
        done = x + WIDTH
    for k in range(len(LAGS)):
        ky, kx = LAGS[k]
        wide = width - abs(kx)
        at = 3 * k * gap + x0 + max(0, -kx)
        yy = yx = xx = single(0)
        for i in range(0, wide, WIDTH):
            inside = numbers() < wide - i
            yy += where(inside, load(columns, at + i), 0)
            yx += where(inside, load(columns, at + gap + i), 0)
            xx += where(inside, load(columns, at + 2 * gap + i), 0)
        # Each chip has its own mean gradient, so the shared sums are centred only here. The chip's mean stands in for
        # the means of the two shifted parts.
        lags[k, 0] = pixels = (width - ky) * wide
        lags[k, 1] = total(yy) - pixels * template.mean_y * template.mean_y
        lags[k, 2] = total(yx) - 2 * pixels * template.mean_y * template.mean_x
        lags[k, 3] = total(xx) - pixels * template.mean_x * template.mean_x
    return done


@njit(**CHIP)
def sum_masked_lags(width: int, work: Work, lags: Float) -> None:
    """Sum over lagged pixels their number and the gradients' products yy, yx (in both orders), xx; (12, 4)."""
    pitch = work.shape[2]
    _, gap = extent(work)
    for k in range(len(LAGS)):
        ky, kx = LAGS[k]
        lag = ky * pitch + kx
        pixels = yy = yx = xx = single(0)
        for i in range(0, width, WIDTH):
            inside = _within(single(1), i + kx, width)
            count = single(0)
            for j in range(width - ky):
                count += load(work, W * gap + j * pitch + i) * load(work, W * gap + j * pitch + i + lag)
            sums = _sum_lag(work[GY], work[GX], i, lag, pitch, width - ky)
            pixels += inside * count
            yy += inside * sums[0]
            yx += inside * sums[1]
            xx += inside * sums[2]
        lags[k, 0] = total(pixels)
        lags[k, 1] = total(yy)
        lags[k, 2] = total(yx)
        lags[k, 3] = total(xx)


@njit(**CHIP)
def sum_residual(width: Index, work: Work, spare: Real, out: Float | Real) -> None:
    """Compute the sums over the residual in plane G: squares, fourth powers, then products of pixels `LAGS` apart.

    `spare` has room for a vector of each.
    """
    pitch = work.shape[2]
    _, gap = extent(work)
    zero = single(0)
    for i in range(0, width, WIDTH):
        squares = quartic = beside = beyond = zero
        below = further = (zero, zero, zero, zero, zero)
        for j in range(width):
            q = G * gap + j * pitch + i
            own = load(work, q)
            square = own * own
            squares += square
            quartic += square * square
            beside += own * load(work, q + 1)
            beyond += own * load(work, q + 2)
            below = _five(own, work, q + pitch, below)
            further = _five(own, work, q + 2 * pitch, further)
        _keep(squares, 0, i, width, spare)
        _keep(quartic, 1, i, width, spare)
        _keep(beside, 2, i, width, spare)
        _keep(beyond, 3, i, width, spare)
        for k in range(5):
            _keep(below[k], 4 + k, i, width, spare)
            _keep(further[k], 9 + k, i, width, spare)
    for k in range(len(SIDEWAYS)):
        out[k] = total(load(spare, k * WIDTH))


@njit(**CHIP, forceinline=True)
def _keep(sums: Vector, k: int, column: int, width: Index, spare: Real) -> None:
    """Add the k-th sums of the columns from `column` on to those before; beyond the end of a row begins the next."""
    inside = _within(sums, column + SIDEWAYS[k], width)
    store(spare, k * WIDTH, inside + load(spare, k * WIDTH) if column else inside)


@njit(**CHIP)
def _five(own: Vector, work: Work, q: int, sums: tuple[Vector, ...]) -> tuple[Vector, Vector, Vector, Vector, Vector]:
    return (
        sums[0] + own * load(work, q - 2),
        sums[1] + own * load(work, q - 1),
        sums[2] + own * load(work, q),
        sums[3] + own * load(work, q + 1),
        sums[4] + own * load(work, q + 2),
    )


@njit(**LEAN)
def remove_strain(
    chip: int, template: Template, lags: Float, strain: Strain, shift: Shift, residual_sums: Float
) -> None:
    """Take out of the sums of a residual (`sum_residual`) what a small strain adds to them.

    That is the image's gradient times each pixel's displacement, less the `shift` that the chip has followed.
    """
    # The variance of a pixel's offset from the centre, along one axis [px²].
    spread = (chip * chip - 1) / 12.0
    yy = strain[2] * strain[2] + strain[3] * strain[3]
    yx = strain[0] * strain[2] + strain[1] * strain[3]
    xx = strain[0] * strain[0] + strain[1] * strain[1]
    yy = spread * yy - shift[0] * shift[0]
    yx = spread * yx - shift[0] * shift[1]
    xx = spread * xx - shift[1] * shift[1]
    added = yy * template.yy + 2.0 * yx * template.yx + xx * template.xx
    # The gradient has an error, too.
    share = min(0.9, 0.5 * residual_sums[0] / added) if added > 0.0 else 0.0
    residual_sums[0] -= share * added
    for k in range(len(LAGS)):
        residual_sums[2 + k] -= share * (yy * lags[k, 1] + yx * lags[k, 2] + xx * lags[k, 3])


@njit(**LEAN)
def variances(template: Template, lags: Float, residual_sums: Float) -> tuple[float, float]:
    """Return the variances of dy and dx [px²], or NaN, from sums over gradients (`template`, `lags`) and residual.

    Removing mean, gain and displacement from a residual makes its autocorrelation smaller than that of the noise. By
    how much is known for white noise, and added back.
    """
    count = template.pixels
    hyy = template.yy
    hyx = template.yx
    hxx = template.xx
    energy = residual_sums[0]
    quartic = residual_sums[1]
    det = hyy * hxx - hyx * hyx
    if not (count > FITTED and det > 0):
        return np.nan, np.nan
    # The covariance is s² H⁻¹ J H⁻¹. J sums the lagged products of the gradients, each times the residual's
    # autocorrelation rho; for a white residual J = H.
    s2 = energy / (count - FITTED)
    jyy = hyy
    jyx = hyx
    jxx = hxx
    fy = fx = NOISE[0]
    for k in range(len(LAGS)):
        ky, kx = LAGS[k]
        pixels = lags[k, 0]
        yy = lags[k, 1]
        yx = lags[k, 2]
        xx = lags[k, 3]
        if not (pixels > 0 and s2 > 0):
            continue
        # The hat matrix of mean and displacement, summed over this lag: the correlation that the fit has removed.
        removed = pixels * (1 / count) + (hxx * yy + hyy * xx - hyx * yx) * (1 / det)
        rho = (residual_sums[2 + k] * (1 / s2) + removed) / pixels
        # Each lag also stands for its mirror image; yx holds both orders already.
        jyy += 2.0 * rho * yy
        jyx += rho * yx
        jxx += 2.0 * rho * xx
        if kx == 0:
            fy += NOISE[ky] * rho
        if ky == 0:
            fx += NOISE[kx] * rho
    # The residual holds the noise of both images, and half of it is assigned to image 1.
    noise = 0.5 * s2 * count
    # The noise of image 1 times its own derivative sums up to nothing: half of the noise in the gradients is harmless.
    # It counts where the residual is: twice where one half of a chip is cloud, which ice does not resemble at all.
    # That is the kurtosis, 1 for a normal distribution.
    harmless = 0.5 * noise * (quartic / energy * count / (3.0 * energy)) if s2 > 0 else 0.0
    jyy -= min(harmless * fy, 0.5 * jyy)
    jxx -= min(harmless * fx, 0.5 * jxx)
    # Noise inflates H without constraining the match, so it is subtracted. The limits keep H positive definite.
    hyy = max(hyy - noise * fy, LEAST_SHARE * hyy)
    hxx = max(hxx - noise * fx, LEAST_SHARE * hxx)
    most = WHOLLY_ALIGNED * math.sqrt(hyy * hxx)
    hyx = min(max(hyx, -most), most)
    det = hyy * hxx - hyx * hyx
    iyy = hxx / det
    ixx = hyy / det
    iyx = -hyx / det
    vy = iyy * (jyy * iyy + jyx * iyx) + iyx * (jyx * iyy + jxx * iyx)
    vx = iyx * (jyy * iyx + jyx * ixx) + ixx * (jyx * iyx + jxx * ixx)
    return s2 * max(vy, LEAST_SHARE * iyy), s2 * max(vx, LEAST_SHARE * ixx)
