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
from typing import Any, Literal

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN, allocate_padded
from . import blocks, gradient
from .chips import (
    AFFINE,
    CURVED,
    FIXED,
    SHEAR,
    TRANSLATION,
    allocate_scratch,
    correct_chips,
    correct_shared,
    register_chips,
)
from .icgn import (
    MOVE,
    STRETCH,
    Images,
)
from .scene import TAPS, RefinementScene
from .sigma import SIDEWAYS
from .state import TEMPLATE_SUMS, Float, Grid, Mask

Mode = Literal["translation", "fixed", "affine"]
MODES = {"translation": TRANSLATION, "fixed": FIXED, "affine": AFFINE}
PIXELS = math.ceil(MOVE + STRETCH) + 2 + TAPS
"""Pixels beyond chip and start displacement that an answer may depend on: move, shear, spline taps and prefilter."""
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
_ITERATIONS = 3
"""The place of the number of iterations in `Grid.vector`."""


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
    chips = np.where(np.isfinite(dy + dx), chip, 0)
    is_inner = np.zeros(dy.shape, np.bool_)
    is_inner[edge : dy.shape[0] - edge, edge : dy.shape[1] - edge] = True
    if only is not None:
        is_inner &= only
    refinement = _Refinement(first, second, dy, dx, chips, centre=centre, step=step, guide=guide)
    refinement.register(is_inner)
    for width in refinement.widths:
        refinement.correct(width, is_inner, accepted, mode)
    return refinement.collect_outputs()


class _Refinement:
    """The state of one call of `refine`, with its steps. `widths` lists the widths of its chips [px]."""

    def __init__(
        self,
        first: RefinementScene,
        second: RefinementScene,
        dy: NDArray[Any],
        dx: NDArray[Any],
        chips: NDArray[np.int64],
        *,
        centre: float,
        step: int,
        guide: NDArray[Any] | None,
    ) -> None:
        self.widths: list[int] = (np.flatnonzero(np.bincount(chips.ravel())[1:]) + 1).tolist()
        self._images, self._counts = _images(first, second)
        self._dy = dy
        self._dx = dx
        self._chips = chips
        self._step = step
        self._guide = guide
        self._places = {width: ((round(2 * centre) - width + 1) // 2, step, width) for width in self.widths}
        self._scratches = {width: allocate_scratch(width, first.image.shape[1]) for width in self.widths}
        self._grid = Grid(
            vector=np.full((*dy.shape, 4), np.nan),
            lever=np.full((*dy.shape, 4, 2), np.nan),
            sums=np.full((*dy.shape, TEMPLATE_SUMS + len(SIDEWAYS)), np.nan),
            strain=np.full((*dy.shape, 4), np.nan),
            variance=np.full((*dy.shape, 2), np.nan),
        )
        self._vector = self._grid.vector.transpose(2, 0, 1)
        self._vector[0] = dy
        self._vector[1] = dx
        self._vector[_ITERATIONS] = 0
        self._error = np.full((2, *dy.shape), np.nan)
        # The `Template` and the gain of the chips that are registered from blocks.
        self._block_sums = np.full((*dy.shape, TEMPLATE_SUMS + 1), np.nan)

    def register(self, is_inner: Mask) -> None:
        """Register each chip by itself: from shared blocks where that is possible, and else alone."""
        block_widths = [width for width in self.widths if blocks.suits(width, self._step)]
        if self._guide is not None and block_widths:
            starts = blocks.lay_blocks(self._guide, block_widths[-1], self._step)
            for width in block_widths:
                cells = np.ascontiguousarray(self._chips == width)
                blocks.register(
                    self._images, self._counts, self._places[width], cells, starts, self._grid, self._block_sums
                )
        self._is_from_blocks = self._vector[_ITERATIONS] > 0
        # A chip that is going to be sheared gets another residual then.
        self._skips_residual = {}
        for width in self.widths:
            self._skips_residual[width] = ~is_inner | _looks_sheared(self._dy, self._dx, width, self._step)
            cells = np.ascontiguousarray((self._chips == width) & ~self._is_from_blocks)
            self._register_alone(width, cells, self._skips_residual[width])
        self._is_registered = self._vector[_ITERATIONS] > 0
        self._field = self._vector[:2].copy()

    def correct(self, width: int, is_inner: Mask, accepted: Mask, mode: Mode) -> None:
        """Correct the chips of one width for the deformation that their neighbours show, and estimate their errors."""
        wanted = np.ascontiguousarray(self._is_registered & is_inner & (self._chips == width))
        if not wanted.any():
            return
        lever = self._grid.lever.transpose(3, 2, 0, 1)
        spacing = gradient.stride(width, self._step)
        cells = gradient.cells_of(self._field, accepted & self._is_registered, lever, spacing, self._step)
        surface = gradient.surfaces(cells, wanted)
        corners = _corners(surface[..., : wanted.shape[1]], width)

        # A chip that only seemed sheared lacks its residual. It is registered again, so the guess changes no bit.
        is_sheared = (corners > SHEAR) & (corners <= STRETCH)
        lacks_residual = wanted & ~self._is_from_blocks & self._skips_residual[width] & ~is_sheared
        self._vector[0, lacks_residual] = self._dy[lacks_residual]
        self._vector[1, lacks_residual] = self._dx[lacks_residual]
        self._register_alone(width, lacks_residual, ~lacks_residual)

        is_done = self._correct_from_blocks(width, wanted & self._is_from_blocks & (corners <= STRETCH), surface)
        place = self._places[width]
        scratch = self._scratches[width]
        correct_chips(self._images, self._counts, place, wanted & ~is_done, MODES[mode], surface, self._grid, scratch)

        far = gradient.scatter(cells, surface, gradient.HALF)
        near = gradient.scatter(cells, surface, 1) if width >= CURVED else far
        _add_errors(self._grid, wanted, surface, corners, (far, near), cells.distance, width, self._error)

    def collect_outputs(self) -> dict[str, NDArray[Any]]:
        """Return the result of `refine`."""
        names = ("dy", "dx", "corr", "dy_error", "dx_error", "dxdx", "dxdy", "dydx", "dydy")
        planes = (*self._vector[:3], *self._error, *self._grid.strain.transpose(2, 0, 1))
        outputs = {name: plane.astype(np.float32) for name, plane in zip(names, planes, strict=True)}
        return {**outputs, "iterations": self._vector[_ITERATIONS].astype(np.uint8)}

    def _register_alone(self, width: int, cells: Mask, skips_residual: Mask) -> None:
        place = self._places[width]
        register_chips(self._images, self._counts, place, cells, skips_residual, self._grid, self._scratches[width])

    def _correct_from_blocks(self, width: int, cells: Mask, surface: Float) -> Mask:
        """Correct chips from the residuals of their blocks; return those for which that was possible."""
        if self._guide is None or not cells.any():
            return cells
        field = np.where(self._is_registered, self._field, self._guide)
        refined = blocks.lay_blocks(np.stack([*field, self._block_sums[..., -1]]), width, self._step)
        place = self._places[width]
        residual_sums = blocks.sum_residuals(self._images, place, cells, refined, self._counts)
        is_done: Mask = cells & np.isfinite(residual_sums[..., 0])
        sums = (self._block_sums, residual_sums)
        correct_shared(self._images, place, is_done, surface, sums, self._grid, self._scratches[width])
        return is_done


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


def _corners(strain: Float | list[Float], width: int) -> Float:
    """Return the largest motion that planes of gradients give a corner of their chips against its centre [px]."""
    steepest = np.maximum(abs(strain[0]) + abs(strain[1]), abs(strain[2]) + abs(strain[3]))
    return np.asarray((width - 1) / 2 * steepest)


def _looks_sheared(dy: NDArray[Any], dx: NDArray[Any], width: int, step: int) -> NDArray[np.bool_]:
    """Return the chips that will most likely be registered sheared, by the starts of their neighbours on both sides."""
    likely = np.zeros(dy.shape, np.bool_)
    far = reach(width, step)
    if width < CURVED and min(dy.shape) > 2 * far:
        before = slice(None, -2 * far)
        own = slice(far, -far)
        after = slice(2 * far, None)
        strain = [rise for d in (dx, dy) for rise in (d[own, after] - d[own, before], d[after, own] - d[before, own])]
        corners = _corners(strain, width) / (2 * far * step)
        # Beyond a pixel a neighbour is more often a false match.
        likely[own, own] = (corners > 1.2 * SHEAR) & (corners < 1)
    return likely


@njit(**LEAN)
def _add_errors(
    grid: Grid,
    wanted: Mask,
    surface: Float,
    corners: Float,
    scatter: tuple[Float, Float],
    distance: float,
    width: int,
    error: Float,
) -> None:
    """Write the errors of dy and dx: the variance of each chip, and what the field around it adds.

    That is the error of its strain, by the lever of its texture. Of a chip that is not corrected for curvature all of
    its effect, less what noise alone would show. Of one that is, the noise that the correction brings, and by how much
    its nearest neighbours are off the quadratic surface: higher derivatives. `scatter` is that of all neighbours, and
    that of the nearest.
    """
    far, near = scatter
    for i in range(wanted.shape[0]):
        for j in range(wanted.shape[1]):
            for axis in range(2 * wanted[i, j]):
                variance = grid.variance[i, j, axis]
                squares = 0.0
                for k in range(4):
                    squares += grid.lever[i, j, k, axis] ** 2
                levered = SLOPE / distance**2 * squares
                if not math.isfinite(surface[4, i, j]):
                    added = 0.0
                elif width >= CURVED and corners[i, j] <= STRETCH:
                    off = near[axis, i, j]
                    added = levered * off + (NOISIER - 1) * variance + max(off - SHARED * variance, 0.0)
                else:
                    off = far[axis, i, j]
                    laplacian = surface[7 - 3 * axis, i, j] + surface[9 - 3 * axis, i, j]
                    curvature = max(laplacian**2 - WAVY / distance**4 * off, 0.0)
                    added = levered * off + ((width**2 - 1) / 24) ** 2 * curvature
                error[axis, i, j] = math.sqrt(variance + added + FLOOR**2)
