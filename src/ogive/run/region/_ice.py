"""Prepare the ice of a region's unit for matching: a pixel mask, and a cell size that suits the glaciers' width."""

import itertools
from collections.abc import Iterable
from dataclasses import replace

import numpy as np
from numpy.typing import NDArray
from rasterio import features
from scipy import ndimage

from ...core.provenance import COARSE_PIXEL_M
from ...cube._masks import rasterize, select_glaciers
from ...invert._outlines import number_by_size
from ...products.regional._glaciers import WATER
from ...products.regional.outlines import Outlines
from ...track._ice import COARSE_WIDTH_RATIO
from .._steps.extent import make_water_error, mask_named_water, rasterize_shapes, trace_named_water
from ..config import RunConfig
from ._units import Unit, pack_mask

_SLIVER_PX = 2
"""Gaps between neighbouring outlines of up to this width are ice."""
_DISC = np.hypot(*np.indices((4, 4)) - 1.5) < 2
"""A disc of four cells across. Ice that it fits into counts as wide."""


def fit_cells(unit: Unit, shapes: NDArray[np.object_], config: RunConfig) -> Unit:
    """Return the unit set up to match glacier margins in strips, with a cell size that suits the outlines `shapes`.

    Cells are halved if at least half of the ice is narrow. That is the rule of `choose_step`, but it is applied to
    cells here: counting pixels would take a plan ten times as long.
    """
    pixel_size, _, west, _, _, north = unit.affine
    height, width = unit.shape
    # The grid grows so that its cells are those of the mosaic, where map and pixels allow: interpolation flattens a
    # narrow glacier.
    extra_columns = round(west / pixel_size) % unit.step
    extra_rows = round(-north / pixel_size) % unit.step
    affine = (pixel_size, 0.0, west - extra_columns * pixel_size, 0.0, -pixel_size, north + extra_rows * pixel_size)
    unit = replace(unit, strips=True, affine=affine, shape=(height + extra_rows, width + extra_columns))
    ice = rasterize_shapes(shapes, unit.cells)
    wide_ice = ndimage.binary_opening(ice, _DISC, COARSE_WIDTH_RATIO if pixel_size >= COARSE_PIXEL_M else 1)
    if 2 * wide_ice.sum() <= ice.sum() and "step" not in config.kernel:
        return replace(unit, step=unit.step // 2)
    return unit


def select_shapes(unit: Unit, outlines: Outlines) -> NDArray[np.object_] | None:
    """Return the outlines near a unit, in its coordinate system; None if it has its ice mask already, or needs none."""
    if unit.ice_pixels or not unit.strips:
        return None
    return _project_outlines(unit, outlines)


def rasterize_outlines(unit: Unit, outlines: Outlines) -> NDArray[np.bool_]:
    """Return the mask of the unit's cells that lie inside the outlines."""
    return rasterize_shapes(_project_outlines(unit, outlines), unit.cells)


def remove_water(units: Iterable[Unit], outlines: Outlines, config: RunConfig) -> None:
    """Cut `stable.water` out of the outlines on and around these units.

    Raises
    ------
    MaskError
        No ice is left.
    """
    for unit in units:
        water = trace_named_water(config, unit.cells)
        water = water.intersection(unit.cells.pad(2).extent.geom)
        if water.area:
            outlines.remove_water(water, unit.area.crs)
    if not len(outlines):
        raise make_water_error()


def number_outlines(unit: Unit, outlines: Outlines, config: RunConfig) -> NDArray[np.int32]:
    """Return the number of the glacier in each of the unit's cells; `WATER` on named water, and else 0."""
    numbers = np.zeros(tuple(unit.cells.shape), np.int32)
    shapes = _project_outlines(unit, outlines)
    if len(shapes):
        features.rasterize(zip(shapes, itertools.count(1)), out=numbers, transform=unit.cells.affine)
    is_water = mask_named_water(config, unit.cells) & (numbers == 0)
    return np.where(is_water, WATER, number_by_size(numbers)).astype(np.int32)


def _project_outlines(unit: Unit, outlines: Outlines) -> NDArray[np.object_]:
    return outlines.project(outlines.find_near(unit.grid.extent.geom, unit.area.crs), unit.area.crs)


def add_ice_pixels(unit: Unit, shapes: NDArray[np.object_] | None, config: RunConfig) -> Unit:
    """Return the unit with `ice_pixels` set: a pixel mask of the region's outlines and of other ice in `stable.ice`.

    `shapes` is from `select_shapes`. The mask is made once, so that all pairs share it.
    """
    if shapes is None:
        return unit
    ice = rasterize_shapes(shapes, unit.grid)
    if config.stable.ice is not None:
        others = select_glaciers(config.stable.ice, unit.grid, crs=config.stable.crs)
        is_water = rasterize_shapes([trace_named_water(config, unit.grid)], unit.grid)
        ice |= rasterize(others, unit.grid, crs=config.stable.crs) & ~is_water
    without_slivers = ndimage.grey_closing(ice, (_SLIVER_PX + 1, _SLIVER_PX + 1))
    return replace(unit, ice_pixels=pack_mask(without_slivers))
