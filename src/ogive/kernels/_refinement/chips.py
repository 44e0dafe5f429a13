"""The compiled loops of `refine` over the cells: register each chip, then correct it for its deformation."""

import math
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import WIDTH, allocate_padded
from . import icgn
from .affine import SMALLEST, icgn_affine
from .icgn import (
    CHIP,
    MOVE,
    NO_BEND,
    NO_STRAIN,
    NO_TEMPLATE,
    STRETCH,
    Bend,
    Chip,
    Images,
    Index,
    Shift,
    Strain,
    Template,
    Work,
)
from .sigma import LAGS, SIDEWAYS, remove_strain, sum_masked_lags, sum_residual, variances, whole_lags
from .state import TEMPLATE_SUMS, Float, Grid, Mask, MaskCounts, Place

TRANSLATION, FIXED, AFFINE = range(3)
SHEAR = 0.25
"""Displacement between chip centre and corner from which a chip is registered sheared [px]. On truth cases, 0 (always)
gains 1 % of accuracy, 0.5 loses 2 % (32 px) to 11 % (64 px), and never 57 % on alpine texture at 64 px."""
CURVED = 48
"""Chip width from which displacements are corrected for curvature of the field [px]; narrower ones would gain noise."""


class Scratch(NamedTuple):
    """The scratch arrays for chips of one width."""

    work: NDArray[np.float32]
    columns: NDArray[np.float32]
    spare: NDArray[np.float32]
    lags: NDArray[np.float64]
    matrix: NDArray[np.float64]


def allocate_scratch(width: int, line: int) -> Scratch:
    """Allocate the working arrays for chips of this width [px]."""
    columns = allocate_padded((len(LAGS), 3, line + 2 * WIDTH))
    spare = allocate_padded((len(SIDEWAYS), WIDTH))
    return Scratch(icgn.planes(width), columns, spare, np.zeros((len(LAGS), 4)), np.zeros((7, 6)))


@njit(**CHIP)
def _sees_mask(counts: MaskCounts, chip: Chip, dy: float, dx: float, strain: Strain) -> bool:
    """Test whether a pixel that this chip may touch in image 1 or 2 is masked."""
    y, x, width = chip
    up, down, left, right = icgn.bound_displacement(width, dy, dx, strain, MOVE)
    in_second = _any_masked(counts[1], y + up, y + down + width, x + left, x + right + width)
    return in_second | _any_masked(counts[0], y, y + width, x, x + width)


@njit(**CHIP)
def _any_masked(count: NDArray[np.int32], y0: int, y1: int, x0: int, x1: int) -> bool:
    y0 = max(y0, 0)
    y1 = min(y1, count.shape[0] - 1)
    x0 = max(x0, 0)
    x1 = min(x1, count.shape[1] - 1)
    return (y0 < y1) & (x0 < x1) and count[y1, x1] - count[y0, x1] - count[y1, x0] + count[y0, x0] > 0


@njit(**CHIP)
def register_chips(
    images: Images, counts: MaskCounts, place: Place, wanted: Mask, skips_residual: Mask, grid: Grid, scratch: Scratch
) -> None:
    """Register the wanted chips from their start; `place` is first pixel, step and width of the chips."""
    first, step, width = place
    height, line = images.first.shape
    for i in range(wanted.shape[0]):
        for j in range(wanted.shape[1]):
            y, x, _ = chip = first + i * step, first + j * step, width
            if not wanted[i, j] & (y >= 0) & (x >= 0) & (y + width <= height) & (x + width <= line):
                continue
            vector = grid.vector[i, j]
            cell_sums = grid.sums[i, j]
            masked = _sees_mask(counts, chip, vector[0], vector[1], NO_STRAIN)
            dy, dx, corr, count, template, (sums, py, px) = icgn.icgn(
                images, masked, chip, vector[0], vector[1], scratch.work
            )
            if count == 0:
                continue
            vector[0] = dy
            vector[1] = dx
            vector[2] = corr
            vector[3] = count
            lever = icgn.leverage(template, scratch.work)
            for k in range(4):
                grid.lever[i, j, k, 0], grid.lever[i, j, k, 1] = lever[k]
            # Other chips are looked at again in any case.
            if not (masked or skips_residual[i, j]) and width < CURVED:
                for k in range(TEMPLATE_SUMS):
                    cell_sums[k] = template[k]
                icgn.residual(template, sums, py, px, scratch.work)
                sum_residual(width, scratch.work, scratch.spare, cell_sums[TEMPLATE_SUMS:])


@njit(**CHIP)
def correct_chips(
    images: Images,
    counts: MaskCounts,
    place: Place,
    wanted: Mask,
    mode: int,
    surface: Float,
    grid: Grid,
    scratch: Scratch,
) -> None:
    """Take strain and curvature out of the wanted chips, and give their strain and variances."""
    first, step, width = place
    for i in range(wanted.shape[0]):
        summed_columns: Index = np.int64(0)
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            # 1. What the neighbours say. Alone, a chip must find its strain itself.
            chip = (first + i * step, first + j * step, width)
            vector = grid.vector[i, j]
            cell_sums = grid.sums[i, j]
            strain, bend, corners, has_strain = _deformation(surface[:, i, j], width)
            dy = vector[0]
            dx = vector[1]
            residual_sums = cell_sums[TEMPLATE_SUMS:]
            growth = (0.0, 0.0)
            masked = _sees_mask(counts, chip, dy, dx, strain)
            shift = _compute_shift(strain, grid.lever[i, j])
            template = _read_template(cell_sums)
            rounds = 2 if has_strain and mode == FIXED else int(corners > SHEAR)
            is_sampled_again = masked | (rounds > 0) | math.isnan(template.pixels)
            # 2. The chip again: with a strain of its own, or with theirs.
            if (mode == AFFINE or not has_strain) and width >= SMALLEST:
                template, own, growth = _with_own_strain(images, masked, chip, bend, vector, scratch)
                if growth[0] > 0:
                    strain = own
                    has_strain = True
                    is_sampled_again = True
            for k in range(4 * has_strain):
                grid.strain[i, j, k] = strain[k]
            if not growth[0] > 0:
                if not icgn.fits(images.second.shape, chip, dy, dx, strain):
                    continue
                growth = 1.0, 1.0
                if is_sampled_again:
                    template = _with_given_strain(
                        images, masked, chip, (strain, bend, shift), rounds, vector, scratch.work
                    )
            # 3. The sums of its error.
            if masked:
                sum_masked_lags(width, scratch.work, scratch.lags)
            else:
                summed_columns = whole_lags(images, chip, template, scratch.columns, summed_columns, scratch.lags)
            if is_sampled_again:
                sum_residual(width, scratch.work, scratch.spare, residual_sums)
            else:
                vector[0] = dy - shift[0]
                vector[1] = dx - shift[1]
                remove_strain(width, template, scratch.lags, strain, shift, residual_sums)
            vy, vx = variances(template, scratch.lags, residual_sums)
            grid.variance[i, j, 0] = vy * growth[0]
            grid.variance[i, j, 1] = vx * growth[1]


@njit(**CHIP)
def correct_shared(
    images: Images, place: Place, wanted: Mask, surface: Float, sums: tuple[Float, Float], grid: Grid, scratch: Scratch
) -> None:
    """Do what `correct_chips` does, for chips whose `sums` of template and residual come from `blocks`."""
    first, step, width = place
    for i in range(wanted.shape[0]):
        summed_columns: Index = np.int64(0)
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            cell_sums = sums[0][i, j]
            residual_sums = sums[1][i, j]
            vector = grid.vector[i, j]
            template = _read_template(cell_sums)
            strain, bend, _, _ = _deformation(surface[:, i, j], width)
            ky, kx = _compute_shift(strain, grid.lever[i, j])
            spread = (width * width - 1) / 24
            vector[0] = vector[0] - ky - spread * (bend[3] + bend[5])
            vector[1] = vector[1] - kx - spread * (bend[0] + bend[2])
            vector[2] = 1 - residual_sums[0] / (2 * template.tt)
            for k in range(4):
                grid.strain[i, j, k] = strain[k]
            summed_columns = whole_lags(
                images,
                (first + i * step, first + j * step, width),
                template,
                scratch.columns,
                summed_columns,
                scratch.lags,
            )
            grid.variance[i, j, 0], grid.variance[i, j, 1] = variances(template, scratch.lags, residual_sums)


@njit(**CHIP, forceinline=True)
def _read_template(sums: Float) -> Template:
    return Template(sums[0], sums[1], sums[2], sums[3], sums[4], sums[5], sums[6], sums[7], sums[8])


@njit(**CHIP)
def _deformation(q: Float, width: int) -> tuple[Strain, Bend, float, bool]:
    """Return a chip's deformation from the surface at its cell.

    The values are the strain, the bend, the motion of the corners [px], and whether these are known.
    """
    strain = q[0], q[1], q[2], q[3]
    ry, rx = icgn.stretch(width, strain)
    if not (ry <= STRETCH) & (rx <= STRETCH):
        return NO_STRAIN, NO_BEND, 0.0, False
    curved = width >= CURVED and not math.isnan(q[4])
    return strain, (q[4], q[5], q[6], q[7], q[8], q[9]) if curved else NO_BEND, max(ry, rx), True


@njit(**CHIP)
def _compute_shift(strain: Strain, lever: Float) -> Shift:
    """Return the displacement (dy, dx) that the gradient `strain` adds to a chip [px]."""
    ky = kx = 0.0
    for k in range(4):
        ky += strain[k] * lever[k, 0]
        kx += strain[k] * lever[k, 1]
    return ky, kx


@njit(**CHIP)
def _with_own_strain(
    images: Images, masked: bool, chip: Chip, bend: Bend, vector: Float, scratch: Scratch
) -> tuple[Template, Strain, tuple[float, float]]:
    """Fit six parameters, into `vector`, and leave the residual: `(about, e, growth)` as of `icgn_affine`."""
    if not icgn.fits(images.second.shape, chip, vector[0], vector[1], NO_STRAIN):
        return NO_TEMPLATE, NO_STRAIN, (0.0, 0.0)
    template = icgn.cut_template(images, masked, chip, vector[0], vector[1], NO_STRAIN, scratch.work)
    dy, dx, strain, corr, growth = icgn_affine(
        images, template, chip, vector[0], vector[1], scratch.work, scratch.matrix
    )
    if growth[0] > 0:
        qy, qx = _straighten(template, bend, scratch.work)
        vector[0] = dy - qy
        vector[1] = dx - qx
        vector[2] = corr
    return template, strain, growth


@njit(**CHIP)
def _with_given_strain(
    images: Images, masked: bool, chip: Chip, given: tuple[Strain, Bend, Shift], rounds: int, vector: Float, work: Work
) -> Template:
    """Register a chip sheared, in so many rounds, into `vector`; leave the residual, and return its `Template`."""
    strain, bend, shift = given
    dy = vector[0]
    dx = vector[1]
    template = icgn.cut_template(images, masked, chip, dy, dx, strain, work)
    if masked:
        shift = icgn.offset(template, strain, NO_BEND, work)
    y, x, corr, (sums, py, px) = icgn.icgn_fixed(
        images, template, chip, dy - shift[0], dx - shift[1], strain, rounds, work
    )
    if corr > -2.0:
        vector[2] = corr
        icgn.residual(template, sums, py, px, work)
    else:
        icgn.sample(images.second, chip, dy, dx, work)
        icgn.residual(template, icgn.products(work), 0.0, 0.0, work)
        icgn.deform(strain, NO_BEND, shift, work)
    qy, qx = _straighten(template, bend, work)
    vector[0] = y - qy
    vector[1] = x - qx
    return template


@njit(**CHIP)
def _straighten(template: Template, bend: Bend, work: Work) -> Shift:
    """Take curvature out of the residual, and return what it has added to (dy, dx)."""
    if bend == NO_BEND:
        return 0.0, 0.0
    shift = icgn.offset(template, NO_STRAIN, bend, work)
    icgn.deform(NO_STRAIN, bend, shift, work)
    return shift
