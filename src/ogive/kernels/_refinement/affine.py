"""Registration of one chip with six parameters: displacement and velocity gradient (Baker & Matthews, 2004)."""

import math

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.simd import WIDTH, load, single, store, total
from . import icgn
from .icgn import (
    CHIP,
    GX,
    GXX,
    GXY,
    GY,
    GYX,
    GYY,
    NO_STRAIN,
    STRETCH,
    TOLERANCE,
    Chip,
    G,
    Images,
    Index,
    Strain,
    Template,
    W,
    Work,
    X,
    Y,
    extent,
)
from .state import Float

SMALLEST = 24
"""Least chip width that carries six parameters [px]; below, noise decides the strain."""
ITERATIONS = 10
BASIS = (GY, GYX, GYY, GX, GXX, GXY)
"""Planes of the derivatives by dy, ddy/dx, ddy/dy, dx, ddx/dx, ddx/dy."""


@njit(**CHIP)
def dot(work: Work, k: Index, m: Index) -> float:
    """Sum the products of two planes."""
    size, gap = extent(work)
    summed = single(0)
    for q in range(0, size, WIDTH):
        summed += load(work, k * gap + q) * load(work, m * gap + q)
    return float(total(summed))


@njit(**CHIP)
def times_offsets(template: Template, work: Work) -> None:
    """Compute the planes of gradients times offsets from the centre, less their means."""
    size, gap = extent(work)
    for out, gradient, offset in ((GYX, GY, X), (GYY, GY, Y), (GXX, GX, X), (GXY, GX, Y)):
        level = template.mean_y if gradient == GY else template.mean_x
        mean = (dot(work, gradient, offset) + level * dot(work, np.int64(W), offset)) / template.pixels
        for q in range(0, size, WIDTH):
            value = (load(work, gradient * gap + q) + level) * load(work, offset * gap + q) - mean
            store(work, out * gap + q, value * load(work, W * gap + q))


@njit(**CHIP)
def solve(h: Float, r: Float) -> None:
    """Solve h p = r in place by the Cholesky factor in the lower triangle of `h`."""
    for i in range(6):
        for j in range(i):
            r[i] -= h[i, j] * r[j]
        r[i] /= h[i, i]
    for i in range(5, -1, -1):
        for j in range(i + 1, 6):
            r[i] -= h[j, i] * r[j]
        r[i] /= h[i, i]


@njit(**CHIP)
def factorise(h: Float) -> bool:
    """Put the Cholesky factor of a 6 x 6 matrix into its lower triangle; False if it is not positive definite."""
    for i in range(6):
        for j in range(i + 1):
            s = h[i, j]
            for k in range(j):
                s -= h[i, k] * h[j, k]
            if i == j:
                if not s > 1e-9 * h[i, i]:
                    return False
                h[i, i] = math.sqrt(s)
            else:
                h[i, j] = s / h[j, j]
    return True


@njit(**CHIP)
def variance(k: Index, h: Float, r: Float) -> float:
    """Return the variance of parameter k, from the Cholesky factor in `h`."""
    for i in range(6):
        r[i] = i == k
    solve(h, r)
    return float(r[k])


@njit(**CHIP)
def icgn_affine(
    images: Images, template: Template, chip: Chip, dy: float, dx: float, work: Work, h: Float
) -> tuple[float, float, Strain, float, tuple[float, float]]:
    """Fit displacement and strain of one chip, from its translation; return `(dy, dx, strain, corr, growth)`.

    Call `cut_template` first. The residual is left in `work`, and `h` (7, 6) is scratch. `growth` is the factor by
    which the fitted strain raises the variances of dy and dx. It is large if the valid half of a chip lies on one side
    of its centre, and 0 if there is no solution.
    """
    start_y = dy
    start_x = dx
    strain = NO_STRAIN
    r = h[6]
    times_offsets(template, work)
    for i in range(6):
        for j in range(i + 1):
            h[i, j] = dot(work, BASIS[i], BASIS[j])
    # The normal matrix depends only on image 1, so one factorisation serves all steps.
    for _ in range(ITERATIONS if factorise(h) else 0):
        if not icgn.fits(images.second.shape, chip, dy, dx, strain):
            break
        icgn.warp(images, chip, dy, dx, strain, np.int64(G), work)
        sums = icgn.products(work)
        corr = icgn.step(template, sums)[2]
        icgn.residual(template, sums, 0.0, 0.0, work)
        for i in range(6):
            r[i] = dot(work, BASIS[i], np.int64(G))
        solve(h, r)
        # W <- W P^-1, with W = 1 + e and P = 1 + the step.
        det = (1.0 + r[4]) * (1.0 + r[2]) - r[5] * r[1]
        ixx = (1.0 + r[2]) / det
        ixy = -r[5] / det
        iyx = -r[1] / det
        iyy = (1.0 + r[4]) / det
        wxx = 1.0 + strain[0]
        wxy = strain[1]
        wyx = strain[2]
        wyy = 1.0 + strain[3]
        strain = wxx * ixx + wxy * iyx - 1.0, wxx * ixy + wxy * iyy, wyx * ixx + wyy * iyx, wyx * ixy + wyy * iyy - 1.0
        dy -= (1.0 + strain[3]) * r[0] + strain[2] * r[3]
        dx -= strain[1] * r[0] + (1.0 + strain[0]) * r[3]
        ry, rx = icgn.stretch(chip[2], strain)
        if not icgn.holds(corr, dy - start_y, dx - start_x) & (ry <= STRETCH) & (rx <= STRETCH):
            break
        if r[0] * r[0] + r[3] * r[3] < TOLERANCE:
            # A pure translation has the variances xx / det and yy / det, per unit of noise.
            det = template.yy * template.xx - template.yx * template.yx
            growth = variance(np.int64(0), h, r) * det / template.xx, variance(np.int64(3), h, r) * det / template.yy
            return dy, dx, strain, corr, growth
    return start_y, start_x, NO_STRAIN, 0.0, (0.0, 0.0)
