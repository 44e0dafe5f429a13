"""Registration of one chip with six parameters: displacement and velocity gradient (Baker & Matthews, 2004)."""

import math
from typing import Any

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.simd import WIDTH, load, single, store, total
from . import icgn
from .icgn import CHIP, GX, GXX, GXY, GY, GYX, GYY, STILL, STRETCH, TOLERANCE, G, W, X, Y, extent

SMALLEST = 24
"""Least chip width that carries six parameters [px]; below, noise decides the strain."""
ITERATIONS = 10
BASIS = (GY, GYX, GYY, GX, GXX, GXY)
"""Planes of the derivatives by dy, ddy/dx, ddy/dy, dx, ddx/dx, ddx/dy."""


@njit(**CHIP)
def dot(work: Any, k: Any, m: Any) -> Any:
    """Sum the products of two planes."""
    (size, gap), summed = extent(work), single(0)
    for q in range(0, size, WIDTH):
        summed += load(work, k * gap + q) * load(work, m * gap + q)
    return total(summed)


@njit(**CHIP)
def times_offsets(about: Any, work: Any) -> Any:
    """Compute the planes of gradients times offsets from the centre, less their means."""
    size, gap = extent(work)
    for out, gradient, offset in ((GYX, GY, X), (GYY, GY, Y), (GXX, GX, X), (GXY, GX, Y)):
        level = about.mean_y if gradient == GY else about.mean_x
        mean = (dot(work, gradient, offset) + level * dot(work, np.int64(W), offset)) / about.pixels
        for q in range(0, size, WIDTH):
            value = (load(work, gradient * gap + q) + level) * load(work, offset * gap + q) - mean
            store(work, out * gap + q, value * load(work, W * gap + q))


@njit(**CHIP)
def solve(h: Any, r: Any) -> Any:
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
def factorise(h: Any) -> Any:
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
def variance(k: Any, h: Any, r: Any) -> Any:
    """Return the variance of parameter k, from the Cholesky factor in `h`."""
    for i in range(6):
        r[i] = i == k
    solve(h, r)
    return r[k]


@njit(**CHIP)
def icgn_affine(images: Any, about: Any, chip: Any, dy: Any, dx: Any, work: Any, h: Any) -> Any:
    """Compute the displacement and velocity gradient of one chip, from the translation: `(dy, dx, e, corr, growth)`.

    After `template`, which returned `about`; leaves the residual. `h` is (7, 6) float64 for passing use. `growth` is
    by what the fitted strain multiplies the variances of dy and dx: much if the valid half of a chip is on one side of
    its centre; 0 if there is no solution.
    """
    start_y, start_x, e, r = dy, dx, STILL, h[6]
    times_offsets(about, work)
    for i in range(6):
        for j in range(i + 1):
            h[i, j] = dot(work, BASIS[i], BASIS[j])
    # The normal matrix depends only on image 1, so one factorisation serves all steps.
    for _ in range(ITERATIONS if factorise(h) else 0):
        if not icgn.fits(images.second.shape, chip, dy, dx, e):
            break
        icgn.warp(images, chip, dy, dx, e, np.int64(G), work)
        sums = icgn.products(work)
        corr = icgn.step(about, sums)[2]
        icgn.residual(about, sums, 0.0, 0.0, work)
        for i in range(6):
            r[i] = dot(work, BASIS[i], np.int64(G))
        solve(h, r)
        # W <- W P^-1, with W = 1 + e and P = 1 + the step.
        det = (1.0 + r[4]) * (1.0 + r[2]) - r[5] * r[1]
        ixx, ixy, iyx, iyy = (1.0 + r[2]) / det, -r[5] / det, -r[1] / det, (1.0 + r[4]) / det
        wxx, wxy, wyx, wyy = 1.0 + e[0], e[1], e[2], 1.0 + e[3]
        e = wxx * ixx + wxy * iyx - 1.0, wxx * ixy + wxy * iyy, wyx * ixx + wyy * iyx, wyx * ixy + wyy * iyy - 1.0
        dy -= (1.0 + e[3]) * r[0] + e[2] * r[3]
        dx -= e[1] * r[0] + (1.0 + e[0]) * r[3]
        ry, rx = icgn.stretch(chip[2], e)
        if not icgn.holds(corr, dy - start_y, dx - start_x) & (ry <= STRETCH) & (rx <= STRETCH):
            break
        if r[0] * r[0] + r[3] * r[3] < TOLERANCE:
            # A pure translation has the variances xx / det and yy / det, per unit of noise.
            det = about.yy * about.xx - about.yx * about.yx
            growth = variance(np.int64(0), h, r) * det / about.xx, variance(np.int64(3), h, r) * det / about.yy
            return dy, dx, e, corr, growth
    return start_y, start_x, STILL, 0.0, (0.0, 0.0)
