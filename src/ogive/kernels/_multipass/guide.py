"""The guide: a cheap first pass on reduced images, which says around which displacement to search.

It only proposes. A match near the guide has to pass the same tests as any other, and each pair has a guide of its own,
so a surge cannot hide behind the usual flow. Reduced pixels and their cells are anchored to the cube, not to the block.
"""

from collections.abc import Sequence
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...core._jit.cache import njit
from ..subpixel import JIT
from .deform import dilate
from .lattice import Cells, Engine, Field, Image, Lattice, Search, search_cells
from .patches import in_patches

FACTORS = (2, 4)
"""The factors by which the images are reduced: half the size finds narrow glaciers, a quarter finds fast ones."""
FINE_SEARCH_PX = 32
"""Range of the search at half the size [px]."""
STEP = 8
"""Side of a cell [reduced px]."""
MAX_JUMP = 2.0
"""Most that neighbours in a patch differ [reduced px]."""
MIN_PATCH_CELLS = 5
"""Fewest cells of a patch."""
PATCH_RADIUS = 2
"""Cells to each side that a patch is followed for."""
SURE_CORRELATION = 0.6
"""A correlation that unrelated chips of 16 px do not reach."""
MAX_PEAK_RATIO = 0.95
"""A chip proposes no displacement if its second peak exceeds this share of the first, as on periodic bands."""


class Level(NamedTuple):
    """A reduced window, and its cells."""

    image: Image
    lattice: Lattice
    first: tuple[int, int]
    """The pixel (y, x) of the window at which cell (0, 0) begins."""


def reduce_window(highpassed: Image, origin: tuple[int, int]) -> tuple[Level, ...]:
    """Return the levels of a window that begins at the pixel `origin` of its cube.

    Masked pixels count as 0, the mean of a high-passed image: a wide search then needs one sum instead of six.
    """
    levels = []
    pixels = highpassed.pixels
    scale = 1
    start = (0, 0)
    for factor in FACTORS:
        y, x = (-(k + own) % factor // scale for k, own in zip(origin, start, strict=True))
        pixels = _downsample(pixels[y:, x:])
        start = (start[0] + y * scale, start[1] + x * scale)
        scale = factor
        first = -origin[0] % (factor * STEP), -origin[1] % (factor * STEP)
        corner = (first[0] - start[0]) // factor, (first[1] - start[1]) // factor
        shape = (pixels.shape[0] - corner[0]) // STEP, (pixels.shape[1] - corner[1]) // STEP
        levels.append(Level(Image(pixels, None), Lattice(corner, STEP, shape), first))
    return tuple(levels)


def _downsample(pixels: NDArray[np.float32]) -> NDArray[np.float32]:
    out = np.zeros((pixels.shape[0] // 2, pixels.shape[1] // 2), np.float32)
    _halve(np.ascontiguousarray(pixels), np.empty(pixels.shape[1], np.float32), out)
    return out


@njit(**JIT)
def _halve(pixels: NDArray[np.float32], line: NDArray[np.float32], out: NDArray[np.float32]) -> None:
    """Halve an image with weights 1, 3, 3, 1 in both directions.

    Plain means of 2 x 2 would let fine texture turn into false coarse texture.
    """
    three = np.float32(3)
    scale = np.float32(1 / 64)
    for y in range(1, out.shape[0] - 1):
        first = pixels[2 * y - 1]
        second = pixels[2 * y]
        third = pixels[2 * y + 1]
        fourth = pixels[2 * y + 2]
        for x in range(line.size):
            line[x] = (first[x] + fourth[x]) + three * (second[x] + third[x])
        for x in range(1, out.shape[1] - 1):
            out[y, x] = ((line[2 * x - 1] + line[2 * x + 2]) + three * (line[2 * x] + line[2 * x + 1])) * scale


def chip_of(chip: int) -> int:
    """Return the width of the reduced chips, for full ones of this width: the same ground at half the size."""
    return max(16, chip // 16 * 8)


def reach_of(chip: int) -> int:
    """Return the radius of the pixels of image 1 that the guide at a place depends on [px]."""
    return FACTORS[-1] * ((PATCH_RADIUS + 2) * STEP + (chip_of(chip) - STEP) // 2 + 4)


def measure_guide(
    engine: Engine,
    pair: Sequence[Sequence[Level]],
    lattice: Lattice,
    wanted: Cells,
    chip: int,
    search: int,
    shortcuts: bool,
) -> tuple[Field, ...]:
    """Measure displacements of up to `search` [px] at the wanted cells of a lattice, one field for each level.

    With the `shortcuts`, a cell whose guide is beyond doubt at half the size takes that for both levels.
    """
    guides = list[Field]()
    is_sure = np.zeros_like(wanted)
    for factor, first, second in zip(FACTORS, *pair, strict=True):
        coarse = first.lattice
        rows, columns = (
            ((lattice.centres(axis) - first.first[axis]) // (factor * STEP)).astype(int).clip(0, coarse.shape[axis] - 1)
            for axis in (0, 1)
        )
        is_searched = np.zeros(coarse.shape, np.bool_)
        i, j = np.nonzero(wanted & ~is_sure)
        is_searched[rows[i], columns[j]] = True
        limit = -(-(min(search, FINE_SEARCH_PX) if factor == FACTORS[0] else search) // factor) + 1
        is_searched = dilate(is_searched, PATCH_RADIUS + 1) & _has_texture(first)
        peaks = search_cells(engine, (first.image, second.image), coarse, chip_of(chip), Search(is_searched, limit))
        peaks = peaks.without(peaks.peak_ratio > MAX_PEAK_RATIO, flags.AMBIGUOUS)
        is_in_patch = in_patches(
            peaks.field, np.full(coarse.shape, 1.001 / MIN_PATCH_CELLS, np.float32), jump=MAX_JUMP, reach=PATCH_RADIUS
        )
        field = _spread(np.where(is_in_patch, peaks.field * factor, np.float32(np.nan)), peaks.corr)
        field = field.take(rows, 1).take(columns, 2)  # indexing would interleave dy and dx in memory
        guides.append(np.where(is_sure, guides[0], field) if guides else field)
        is_sure = shortcuts & (is_in_patch & (peaks.corr > SURE_CORRELATION))[np.ix_(rows, columns)]
    return tuple(guides)


def _has_texture(level: Level) -> Cells:
    """Return the cells that are not masked all over."""
    y, x = level.lattice.corner
    ny, nx = level.lattice.shape
    pixels = level.image.pixels[y : y + ny * STEP, x : x + nx * STEP]
    return np.asarray((pixels != 0).reshape(ny, STEP, -1).any(1).reshape(ny, nx, STEP).any(2))


def _spread(field: Field, corr: Field) -> Field:
    """Fill each gap from the best of the eight cells around: a mean across a margin would fit neither side."""
    ny, nx = corr.shape
    padded = np.pad(np.concatenate([field, corr[None]]), ((0, 0), (1, 1), (1, 1)), constant_values=np.nan)
    out = field.copy()
    best = np.where(np.isfinite(field[0]), np.inf, -np.inf)
    for k in range(9):
        around = padded[:, k // 3 : k // 3 + ny, k % 3 : k % 3 + nx]
        is_better = np.isfinite(around[0]) & (around[2] > best)
        np.copyto(out, around[:2], where=is_better)
        np.copyto(best, around[2], where=is_better)
    return out
