"""Refinement of a grid of displacements on the images: sub-pixel position, strain, and an error for every vector.

1. Each chip is registered by itself (`icgn`), from its correlation peak.
2. Its neighbours say how it is deformed (`gradient`). A deformed chip answers with the texture-weighted mean of its
   displacements. How far that is from its centre's is known to first order, and where more matters the chip is
   registered again, sheared. On alpine texture this takes two thirds of the error of a 32 px chip, five sixths of a
   64 px chip's.
3. What the chip leaves unexplained gives its error (`sigma`).

A cell's answer depends on the pixels of its chip in image 1 and `STENCIL` around them, on those of the displaced chip
in image 2 and `PIXELS` around them, and on the cells within `reach`.
"""

import math
from typing import Any, Literal, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import WIDTH, allocate_padded
from . import blocks, gradient, icgn
from .affine import SMALLEST, icgn_affine
from .icgn import CHIP, MOVE, STILL, STRAIGHT, STRETCH, UNKNOWN, Images, Template
from .scene import TAPS, RefinementScene
from .sigma import LAGS, SIDEWAYS, remove_strain, sum_masked_lags, sum_residual, variances, whole_lags

Mode = Literal["translation", "fixed", "affine"]
TRANSLATION, FIXED, AFFINE = range(3)
MODES = {"translation": TRANSLATION, "fixed": FIXED, "affine": AFFINE}
PIXELS = math.ceil(MOVE + STRETCH) + 2 + TAPS
"""Pixels beyond chip and start displacement that an answer may depend on: move, shear, spline taps and prefilter."""
SHEAR = 0.25
"""Displacement between chip centre and corner from which a chip is registered sheared [px]. On truth cases, 0 (always)
gains 1 % of accuracy, 0.5 loses 2 % (32 px) to 11 % (64 px), and never 57 % on alpine texture at 64 px."""
CURVED = 48
"""Chip width from which displacements are corrected for curvature of the field [px]; narrower ones would gain noise."""
NOISIER = 1.46
"""Variance with a correction for curvature per variance without. The chips of neighbours overlap, so a chip's own noise
looks like curvature. This and the next three follow from white noise in chips of which a fourth is new every time."""
SHARED = 0.23
"""Variance of vectors that is seen as `gradient.scatter`; the rest is common to chips that overlap."""
SLOPE = 0.34
"""Variance of the strain that neighbours say, times their spacing², per `gradient.scatter`."""
WAVY = 0.62
"""Variance of the curvature (Laplacian) that neighbours say, times their spacing^4, per `gradient.scatter`."""
FLOOR = 0.0027
"""Error of interpolation, the least error of a vector [px]: what truth case P1 has beyond its noise, at 32 and
64 px alike. The bias between the pixels is 0.0035 px, root mean square."""
ABOUT = len(UNKNOWN)


class Grid(NamedTuple):
    """The state of the cells during refinement, each array (ny, nx, ...) float64."""

    vector: NDArray[np.float64]
    """dy, dx, correlation, iterations."""
    lever: NDArray[np.float64]
    """(4, 2): what a unit of each element of the gradient adds to dy and dx."""
    sums: NDArray[np.float64]
    """`ABOUT` over the template, then those over the residual; NaN where they must be made again."""
    strain: NDArray[np.float64]
    """The four elements of the gradient."""
    variance: NDArray[np.float64]
    """The variances of dy and dx."""


class Room(NamedTuple):
    """The scratch arrays for chips of one width."""

    work: NDArray[np.float32]
    columns: NDArray[np.float32]
    spare: NDArray[np.float32]
    lags: NDArray[np.float64]
    matrix: NDArray[np.float64]


def reach(chip: int, step: int) -> int:
    """Return the radius of the cells on which a cell's refined displacement depends [cells]."""
    return gradient.HALF * gradient.stride(chip, step)


def refine(
    first: RefinementScene,
    second: RefinementScene,
    dy: NDArray[Any],
    dx: NDArray[Any],
    accepted: NDArray[np.bool_],
    chip: int | NDArray[np.integer[Any]],
    *,
    centre: float,
    step: int,
    mode: Mode = "translation",
    edge: int = 0,
    only: NDArray[np.bool_] | None = None,
    guide: NDArray[Any] | None = None,
) -> dict[str, NDArray[Any]]:
    """Refine displacements on the images, and estimate their strain and errors.

    Parameters
    ----------
    first, second : RefinementScene
        Image 1 and 2, from `prepare`.
    dy, dx : (ny, nx)
        Start: displacement of each cell's chip [px], right to about a pixel; NaN = leave out.
    accepted : (ny, nx) bool
        Cells that may say how their neighbours are sheared.
    chip : int or (ny, nx) int array
        Chip width [px]; 0 = leave out.
    centre : float
        Position of the centre of cell (0, 0) in the window [px], in y and in x.
    step : int
        Distance between the cells [px].
    mode : {"translation", "fixed", "affine"}
        "translation": chips are corrected for the strain of their neighbourhood, and registered sheared where it is
        large. "fixed": all are registered sheared. "affine": each chip of at least 24 px also fits its own strain, as
        in any mode where too few neighbours are known.
    edge : int
        Cells along the edge of the grid that only serve their neighbours: they are registered, but not corrected.
    only : (ny, nx) bool, optional
        The cells that are corrected; all others only serve their neighbours, as those of `edge` do.
    guide : (2, ny, nx), optional
        A smooth field near the starts, known to twice the `reach`. With it, chips share their sums (`blocks`).

    Returns
    -------
    dict of (ny, nx) arrays
        `dy`, `dx` [px; the start where the refinement failed], `corr` at the solution, `dy_error`, `dx_error` [px, 1
        sigma], `dxdx`, `dxdy`, `dydx`, `dydy` (velocity gradient [px/px]), float32, NaN where there is none;
        `iterations` uint8, 0 = failed.
    """
    (ny, nx), (images, counts) = dy.shape, _images(first, second)
    grid = Grid(*(np.full((ny, nx, *n), np.nan) for n in ((4,), (4, 2), (ABOUT + len(SIDEWAYS),), (4,), (2,))))
    vector = grid.vector.transpose(2, 0, 1)
    vector[0], vector[1], vector[3] = dy, dx, 0
    chips = np.where(np.isfinite(dy + dx), chip, 0)
    widths = (np.flatnonzero(np.bincount(chips.ravel())[1:]) + 1).tolist()
    places = {width: ((round(2 * centre) - width + 1) // 2, step, width) for width in widths}
    rooms = {width: _room(width, first.image.shape[1]) for width in widths}
    inner, error = np.zeros((ny, nx), np.bool_), np.full((2, ny, nx), np.nan)
    inner[edge : ny - edge, edge : nx - edge] = True
    if only is not None:
        inner &= only
    # 1. Every chip by itself. One that is going to be sheared gets another residual, so this one is spared.
    spared = {width: ~inner | _looks_sheared(dy, dx, width, step) for width in widths}
    shared = np.full((ny, nx, ABOUT + 1), np.nan)
    if guide is not None and (suited := [width for width in widths if blocks.suits(width, step)]):
        starts = blocks.lay_blocks(guide, suited[-1], step)
        for width in suited:
            blocks.register(images, counts, places[width], np.ascontiguousarray(chips == width), starts, grid, shared)
    is_shared = vector[3] > 0
    for width in widths:
        cells_of_width = np.ascontiguousarray((chips == width) & ~is_shared)
        _register(images, counts, places[width], cells_of_width, spared[width], grid, rooms[width])
    registered, field, lever = vector[3] > 0, vector[:2].copy(), grid.lever.transpose(3, 2, 0, 1)
    for width in widths:
        # 2. As its neighbours say that it is deformed.
        wanted = np.ascontiguousarray(registered & inner & (chips == width))
        if not wanted.any():
            continue
        cells = gradient.cells_of(field, accepted & registered, lever, gradient.stride(width, step), step)
        surface = gradient.surfaces(cells, wanted)
        # Where the start has misled, the first step is taken again, so the guess changes no bit.
        corners = _corners(surface[..., :nx], width)
        misled = wanted & ~is_shared & spared[width] & ~((corners > SHEAR) & (corners <= STRETCH))
        vector[0, misled], vector[1, misled] = dy[misled], dx[misled]
        _register(images, counts, places[width], misled, ~misled, grid, rooms[width])
        if (done := wanted & is_shared & (corners <= STRETCH)).any() and guide is not None:
            refined = blocks.lay_blocks(np.stack([*np.where(registered, field, guide), shared[..., -1]]), width, step)
            seen = blocks.sum_residuals(images, places[width], done, refined, counts)
            done &= np.isfinite(seen[..., 0])
            _correct_shared(images, places[width], done, surface, (shared, seen), grid, rooms[width])
        _correct(images, counts, places[width], wanted & ~done, MODES[mode], surface, grid, rooms[width])
        # 3. Its error.
        variance = grid.variance.transpose(2, 0, 1)
        np.sqrt(
            variance + _estimate_field_variance(cells, surface, lever, variance, width) + FLOOR**2,
            out=error,
            where=wanted,
        )
    names = ("dy", "dx", "corr", "dy_error", "dx_error", "dxdx", "dxdy", "dydx", "dydy")
    planes = (*vector[:3], *error, *grid.strain.transpose(2, 0, 1))
    out = {name: plane.astype(np.float32) for name, plane in zip(names, planes, strict=True)}
    return {**out, "iterations": vector[3].astype(np.uint8)}


def _images(first: RefinementScene, second: RefinementScene) -> tuple[Images, tuple[NDArray[np.int32], ...]]:
    """Return a pair's arrays for refinement, and the integral images of its masks, empty where nothing is masked."""
    # Where nothing is masked, nobody looks at the masks.
    every = allocate_padded(
        first.image.shape if (first.usable is None) != (second.usable is None) else (0, 0), np.bool_
    )
    every[:] = True
    valid1, valid2 = (every if scene.usable is None else scene.usable for scene in (first, second))
    counts = tuple(np.zeros((0, 0), np.int32) if scene.invalid is None else scene.invalid for scene in (first, second))
    return Images(first.image, *first.gradients, second.coefficients, valid1, valid2), counts


def _room(width: int, line: int) -> Room:
    columns, spare = allocate_padded((len(LAGS), 3, line + 2 * WIDTH)), allocate_padded((len(SIDEWAYS), WIDTH))
    return Room(icgn.planes(width), columns, spare, np.zeros((len(LAGS), 4)), np.zeros((7, 6)))


def _corners(e: Any, width: int) -> Any:
    """Return the largest motion that planes of gradients give a corner of their chips against its centre [px]."""
    return (width - 1) / 2 * np.maximum(abs(e[0]) + abs(e[1]), abs(e[2]) + abs(e[3]))


def _looks_sheared(dy: NDArray[Any], dx: NDArray[Any], width: int, step: int) -> NDArray[np.bool_]:
    """Return the chips that will most likely be registered sheared, by the starts of their neighbours on both sides."""
    likely, far = np.zeros(dy.shape, np.bool_), reach(width, step)
    if width < CURVED and min(dy.shape) > 2 * far:
        before, own, after = slice(None, -2 * far), slice(far, -far), slice(2 * far, None)
        e = [rise for d in (dx, dy) for rise in (d[own, after] - d[own, before], d[after, own] - d[before, own])]
        corners = _corners(e, width) / (2 * far * step)
        # Beyond a pixel a neighbour is more often a false match.
        likely[own, own] = (corners > 1.2 * SHEAR) & (corners < 1)
    return likely


def _estimate_field_variance(
    cells: gradient.Cells,
    surface: NDArray[np.float64],
    lever: NDArray[np.float64],
    variance: NDArray[np.float64],
    width: int,
) -> NDArray[np.float64]:
    """Estimate what the field around each chip adds to the variances of its dy and dx [px²].

    The error of its strain, by the lever of its texture. Of a chip that is not corrected for curvature all of its
    effect, less what noise alone would show. Of one that is, the noise that the correction brings, and by how much its
    nearest neighbours are off the quadratic surface: higher derivatives.
    """
    nx = variance.shape[2]
    levered, e = SLOPE / cells.distance**2 * np.einsum("ckij,ckij->cij", lever, lever), surface[..., :nx]
    off, laplacian = gradient.scatter(cells, surface, gradient.HALF)[..., :nx], np.stack([e[7] + e[9], e[4] + e[6]])
    left = levered * off + ((width**2 - 1) / 24) ** 2 * np.maximum(laplacian**2 - WAVY / cells.distance**4 * off, 0)
    if width >= CURVED:
        curved = _corners(e, width) <= STRETCH
        off = gradient.scatter(cells, surface, 1)[..., :nx]
        left = np.where(curved, levered * off + (NOISIER - 1) * variance + np.maximum(off - SHARED * variance, 0), left)
    return np.where(np.isfinite(e[4]), left, 0)


@njit(**CHIP)
def _sees_mask(counts: Any, chip: Any, dy: Any, dx: Any, e: Any) -> Any:
    """Test whether a pixel that this chip may touch in image 1 or 2 is masked."""
    y, x, width = chip
    up, down, left, right = icgn.bound_displacement(width, dy, dx, e, MOVE)
    in_second = _any_masked(counts[1], y + up, y + down + width, x + left, x + right + width)
    return in_second | _any_masked(counts[0], y, y + width, x, x + width)


@njit(**CHIP)
def _any_masked(count: Any, y0: Any, y1: Any, x0: Any, x1: Any) -> Any:
    y0, y1, x0, x1 = max(y0, 0), min(y1, count.shape[0] - 1), max(x0, 0), min(x1, count.shape[1] - 1)
    return (y0 < y1) & (x0 < x1) and count[y1, x1] - count[y0, x1] - count[y1, x0] + count[y0, x0] > 0


@njit(**CHIP)
def _register(images: Any, counts: Any, place: Any, wanted: Any, spared: Any, grid: Any, room: Any) -> Any:
    """Register the wanted chips from their start; `place` is first pixel, step and width of the chips."""
    (first, step, width), (height, line) = place, images.first.shape
    for i in range(wanted.shape[0]):
        for j in range(wanted.shape[1]):
            y, x, _ = chip = first + i * step, first + j * step, width
            if not wanted[i, j] & (y >= 0) & (x >= 0) & (y + width <= height) & (x + width <= line):
                continue
            vector, kept = grid.vector[i, j], grid.sums[i, j]
            masked = _sees_mask(counts, chip, vector[0], vector[1], STILL)
            dy, dx, corr, count, about, (sums, py, px) = icgn.icgn(
                images, masked, chip, vector[0], vector[1], room.work
            )
            if count == 0:
                continue
            vector[0], vector[1], vector[2], vector[3] = dy, dx, corr, count
            lever = icgn.leverage(about, room.work)
            for k in range(4):
                grid.lever[i, j, k, 0], grid.lever[i, j, k, 1] = lever[k]
            # Other chips are looked at again in any case.
            if not (masked or spared[i, j]) and width < CURVED:
                for k in range(ABOUT):
                    kept[k] = about[k]
                icgn.residual(about, sums, py, px, room.work)
                sum_residual(width, room.work, room.spare, kept[ABOUT:])


@njit(**CHIP)
def _correct(images: Any, counts: Any, place: Any, wanted: Any, kind: Any, surface: Any, grid: Any, room: Any) -> Any:
    """Take strain and curvature out of the wanted chips, and give their strain and variances."""
    first, step, width = place
    for i in range(wanted.shape[0]):
        summed = np.int64(0)
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            # 1. What the neighbours say. Alone, a chip must find its strain itself.
            chip, vector, kept = (first + i * step, first + j * step, width), grid.vector[i, j], grid.sums[i, j]
            e, bend, corners, known = _deformation(surface[:, i, j], width)
            dy, dx, seen, growth = vector[0], vector[1], kept[ABOUT:], (0.0, 0.0)
            masked, shift = _sees_mask(counts, chip, dy, dx, e), _compute_shift(e, grid.lever[i, j])
            about = Template(kept[0], kept[1], kept[2], kept[3], kept[4], kept[5], kept[6], kept[7], kept[8])
            rounds = 2 if known and kind == FIXED else int(corners > SHEAR)
            again = masked | (rounds > 0) | math.isnan(about.pixels)
            # 2. The chip again: with a strain of its own, or with theirs.
            if (kind == AFFINE or not known) and width >= SMALLEST:
                about, own, growth = _with_own_strain(images, masked, chip, bend, vector, room)
                if growth[0] > 0:
                    e, known, again = own, True, True
            for k in range(4 * known):
                grid.strain[i, j, k] = e[k]
            if not growth[0] > 0:
                if not icgn.fits(images.second.shape, chip, dy, dx, e):
                    continue
                growth = 1.0, 1.0
                if again:
                    about = _with_given_strain(images, masked, chip, (e, bend, shift), rounds, vector, room.work)
            # 3. The sums of its error.
            if masked:
                sum_masked_lags(width, room.work, room.lags)
            else:
                summed = whole_lags(images, chip, about, room.columns, summed, room.lags)
            if again:
                sum_residual(width, room.work, room.spare, seen)
            else:
                vector[0], vector[1] = dy - shift[0], dx - shift[1]
                remove_strain(width, about, room.lags, e, shift, seen)
            vy, vx = variances(about, room.lags, seen)
            grid.variance[i, j, 0], grid.variance[i, j, 1] = vy * growth[0], vx * growth[1]


@njit(**CHIP)
def _correct_shared(images: Any, place: Any, wanted: Any, surface: Any, sums: Any, grid: Any, room: Any) -> Any:
    """Do what `_correct` does, for chips whose `sums` of template and residual come from `blocks`."""
    first, step, width = place
    for i in range(wanted.shape[0]):
        summed = np.int64(0)
        for j in range(wanted.shape[1]):
            if not wanted[i, j]:
                continue
            kept, seen, vector = sums[0][i, j], sums[1][i, j], grid.vector[i, j]
            about = Template(kept[0], kept[1], kept[2], kept[3], kept[4], kept[5], kept[6], kept[7], kept[8])
            e, bend, _, _ = _deformation(surface[:, i, j], width)
            (ky, kx), way = _compute_shift(e, grid.lever[i, j]), (width * width - 1) / 24
            vector[0], vector[1] = (
                vector[0] - ky - way * (bend[3] + bend[5]),
                vector[1] - kx - way * (bend[0] + bend[2]),
            )
            vector[2] = 1 - seen[0] / (2 * about.tt)
            for k in range(4):
                grid.strain[i, j, k] = e[k]
            summed = whole_lags(
                images, (first + i * step, first + j * step, width), about, room.columns, summed, room.lags
            )
            grid.variance[i, j, 0], grid.variance[i, j, 1] = variances(about, room.lags, seen)


@njit(**CHIP)
def _deformation(q: Any, width: Any) -> Any:
    """Return a chip's deformation from the surface at its cell.

    The values are the gradient e, the bend, the motion of the corners [px], and whether these are known.
    """
    e = q[0], q[1], q[2], q[3]
    ry, rx = icgn.stretch(width, e)
    if not (ry <= STRETCH) & (rx <= STRETCH):
        return STILL, STRAIGHT, 0.0, False
    curved = width >= CURVED and not math.isnan(q[4])
    return e, (q[4], q[5], q[6], q[7], q[8], q[9]) if curved else STRAIGHT, max(ry, rx), True


@njit(**CHIP)
def _compute_shift(e: Any, lever: Any) -> Any:
    """Return the displacement (dy, dx) that the gradient `e` adds to a chip [px]."""
    ky = kx = 0.0
    for k in range(4):
        ky += e[k] * lever[k, 0]
        kx += e[k] * lever[k, 1]
    return ky, kx


@njit(**CHIP)
def _with_own_strain(images: Any, masked: Any, chip: Any, bend: Any, vector: Any, room: Any) -> Any:
    """Fit six parameters, into `vector`, and leave the residual: `(about, e, growth)` as of `icgn_affine`."""
    if not icgn.fits(images.second.shape, chip, vector[0], vector[1], STILL):
        return UNKNOWN, STILL, (0.0, 0.0)
    about = icgn.template(images, masked, chip, vector[0], vector[1], STILL, room.work)
    dy, dx, e, corr, growth = icgn_affine(images, about, chip, vector[0], vector[1], room.work, room.matrix)
    if growth[0] > 0:
        qy, qx = _straighten(about, bend, room.work)
        vector[0], vector[1], vector[2] = dy - qy, dx - qx, corr
    return about, e, growth


@njit(**CHIP)
def _with_given_strain(images: Any, masked: Any, chip: Any, given: Any, rounds: Any, vector: Any, work: Any) -> Any:
    """Register a chip sheared, in so many rounds, into `vector`; leave the residual, and return its `Template`."""
    (e, bend, shift), dy, dx = given, vector[0], vector[1]
    about = icgn.template(images, masked, chip, dy, dx, e, work)
    if masked:
        shift = icgn.offset(about, e, STRAIGHT, work)
    y, x, corr, (sums, py, px) = icgn.icgn_fixed(images, about, chip, dy - shift[0], dx - shift[1], e, rounds, work)
    if corr > -2.0:
        vector[2] = corr
        icgn.residual(about, sums, py, px, work)
    else:
        icgn.sample(images.second, chip, dy, dx, work)
        icgn.residual(about, icgn.products(work), 0.0, 0.0, work)
        icgn.deform(e, STRAIGHT, shift, work)
    qy, qx = _straighten(about, bend, work)
    vector[0], vector[1] = y - qy, x - qx
    return about


@njit(**CHIP)
def _straighten(about: Any, bend: Any, work: Any) -> Any:
    """Take curvature out of the residual, and return what it has added to (dy, dx)."""
    if bend == STRAIGHT:
        return 0.0, 0.0
    shift = icgn.offset(about, STILL, bend, work)
    icgn.deform(STILL, bend, shift, work)
    return shift
