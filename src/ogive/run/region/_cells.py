"""Choose the cells that a unit of a region matches: its ice with a rim, and a sample of stable ground nearby.

Where units overlap, a unit *owns* the ground whose velocity in the mosaic comes from it.
"""

import math
from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ... import masks
from ...core import ground
from ...cube._masks import REFERENCE_CHIP, REFERENCE_PIXEL, rasterize, select_glaciers
from ...products.regional.layout import RIM_M
from ...products.regional.ownership import UnitArea, find_owners
from .._steps.cells import sample_patches
from .._steps.extent import rasterize_shapes
from ..config import RunConfig, StableSection
from ._units import Unit

Mask = NDArray[np.bool_]

NEAR_ROCK_M = 2000.0
"""Distance from the ice within which stable ground is preferred: it shares the ice's blocks and misregistration."""
MIN_ROCK_CELLS = 400
"""Fewest cells of stable ground that a unit should have. With fewer, ground farther from the ice is added."""
MAX_ROCK_CELLS = 6000
"""Most cells of stable ground that a unit should match. With more, the sampled patches are thinned out."""
_PATCH_CELLS = 4
"""Side of the squares in which stable ground is sampled [cells]. The cells of one chip share their computation."""
_PROBE_CELLS = 4
"""Side of the squares [cells] for which the owning unit is determined only once, at their centre."""
_OVERLAP_CELLS = 8
"""Distance that a unit matches beyond its own part of the mosaic, for its filters and for interpolation [cells]."""
_TILE_CELLS = 192
"""Side of a block of `Multipass` [cells]. Stable ground comes from blocks with ice, as long as these hold enough."""


def choose_cells(unit: Unit, shapes: NDArray[np.object_], others: Sequence[UnitArea], config: RunConfig) -> Unit | None:
    """Return the unit with the masks of the ice and stable ground to match; None if it owns no ice.

    Parameters
    ----------
    unit : Unit
    shapes : array of shapes
        The glacier outlines on and around the unit, in its coordinate system.
    others : sequence of UnitArea
        The units that may overlap it.
    config : RunConfig
    """
    grid = unit.cells
    cell_size = ground.pixel_size(grid)

    # 1. The ice.
    touched = rasterize_shapes(shapes, grid, all_touched=True)
    if not touched.any():
        return None
    near_ice = _dilate(touched, RIM_M / cell_size + 1)
    claimed, owned = _find_own_cells(unit.area, others, grid, near_ice)
    ice = near_ice & claimed
    if not (touched & claimed).any():
        return None
    n_owned_ice_cells = float((rasterize_shapes(shapes, grid) & owned).sum())
    ice_km2 = round(n_owned_ice_cells * cell_size**2 / 1e6, 2)

    # 2. The stable ground.
    buffer = config.stable.buffer
    if buffer is None:
        chip_m = REFERENCE_CHIP * cell_size / unit.step / REFERENCE_PIXEL
        buffer = max(chip_m / 2, min(chip_m, REFERENCE_CHIP))
    candidates = ~near_ice & ~_dilate(touched, buffer / cell_size) & rasterize_shapes([unit.area.polygon], grid)
    candidates &= _allow_ground(grid, config.stable, buffer)
    # Sample at the default cell size, so that cells halved for narrow glaciers cover as much stable ground.
    stride = config.make_kernel().step // unit.step
    coarse_rock = _sample_rock(candidates[::stride, ::stride], ice[::stride, ::stride], stride * cell_size)
    rock = candidates & _enlarge(coarse_rock, stride, ice.shape)
    return unit.with_masks(rock, ice, ice_km2)


def _enlarge(mask: Mask, factor: int, shape: tuple[int, ...]) -> Mask:
    """Repeat each cell of a mask `factor` times along both axes, and crop the result to a shape."""
    return mask.repeat(factor, 0).repeat(factor, 1)[: shape[0], : shape[1]]


def _dilate(mask: Mask, radius: float) -> Mask:
    """Widen a mask by a disc of this radius [cells]. The disc is applied as a union of rectangles, which is faster."""
    # Of the rectangles of one width, only the tallest is needed.
    half_height_by_half_width = {}
    for half_height in range(math.floor(radius) + 1):
        half_width = math.floor(math.sqrt(radius**2 - half_height**2))
        half_height_by_half_width[half_width] = half_height
    widened = np.zeros_like(mask)
    for half_width, half_height in half_height_by_half_width.items():
        widened |= ndimage.maximum_filter(mask, (2 * half_height + 1, 2 * half_width + 1), mode="constant")
    return widened


def _find_own_cells(area: UnitArea, others: Sequence[UnitArea], grid: GeoBox, wanted: Mask) -> tuple[Mask, Mask]:
    """Return two masks within `wanted`: cells on or near ground that the unit may own, and cells that it does own.

    Both are approximate, because ownership is tested at only one point in each square of `_PROBE_CELLS` cells.
    """
    rows, columns = np.nonzero(wanted)
    probes_per_row = int(grid.shape[1]) // _PROBE_CELLS + 1
    probe_numbers = rows // _PROBE_CELLS * probes_per_row + columns // _PROBE_CELLS
    probes, probe_of_cell = np.unique(probe_numbers, return_inverse=True)
    probe_rows, probe_columns = np.divmod(probes, probes_per_row)
    affine = grid.affine
    x = affine.c + affine.a * ((probe_columns + 0.5) * _PROBE_CELLS)
    y = affine.f + affine.e * ((probe_rows + 0.5) * _PROBE_CELLS)
    rivals = [area, *(other for other in others if other.group == area.group and other != area)]

    def find_cells(margin: float) -> Mask:
        owns_probe = find_owners(rivals, x, y, area.crs, margin)[area.name]
        cells = np.zeros_like(wanted)
        cells[rows, columns] = owns_probe[probe_of_cell]
        return cells

    return find_cells((_OVERLAP_CELLS + _PROBE_CELLS) * affine.a), find_cells(0.0)


def _allow_ground(grid: GeoBox, section: StableSection, buffer: float) -> Mask:
    """Return the cells that the section `stable` allows as stable ground; its files may lie far from this unit."""
    allowed = np.ones(tuple(grid.shape), np.bool_)
    ice = select_glaciers(section.ice, grid, crs=section.crs, margin=buffer)
    if section.rock is not None:
        allowed &= rasterize(section.rock, grid, crs=section.crs, buffer=0)
    if ice is not None:
        allowed &= ~rasterize(ice, grid, crs=section.crs, buffer=buffer)
    if section.water is not None:
        allowed &= ~rasterize(section.water, grid, crs=section.crs, buffer=buffer / 2)
    if section.dem is not None:  # ground without an elevation is not stable
        allowed &= masks.slope(section.dem, grid).values <= section.max_slope
    return allowed


def _sample_rock(candidates: Mask, ice: Mask, cell_size: float) -> Mask:
    """Sample patches of stable ground from `candidates`, near the ice unless that gives fewer than `MIN_ROCK_CELLS`."""
    row_starts = np.arange(0, ice.shape[0], _TILE_CELLS)
    column_starts = np.arange(0, ice.shape[1], _TILE_CELLS)
    block_has_ice = np.logical_or.reduceat(np.logical_or.reduceat(ice, row_starts, 0), column_starts, 1)
    in_blocks_of_ice = _enlarge(block_has_ice, _TILE_CELLS, ice.shape)
    near_ice = ndimage.maximum_filter(ice, 2 * round(NEAR_ROCK_M / cell_size) + 1, mode="constant")
    rock = candidates & in_blocks_of_ice & near_ice
    if rock.sum() < MIN_ROCK_CELLS:
        rock = candidates & in_blocks_of_ice
    if rock.sum() < MIN_ROCK_CELLS:
        rock = candidates
    # Where stable ground is plentiful, take at most a quarter of it.
    n_available = int(rock.sum())
    n_wanted = min(MAX_ROCK_CELLS, max(4 * MIN_ROCK_CELLS, n_available / 4))
    return sample_patches(rock, n_wanted / max(n_available, 1), _PATCH_CELLS)
