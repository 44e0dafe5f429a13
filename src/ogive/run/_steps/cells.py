"""The cells that a run matches: the glacier that it was asked for, the places that it names, and a sample of rock.

A glacier fills about a sixth of its box, so this saves most of the matching. The mask is saved in the run's folder. A
resumed run uses the saved mask, so editing the outlines discards no matches.
"""

import logging
import math
from contextlib import suppress

import numpy as np
import shapely
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage
from shapely.geometry.base import BaseGeometry

from ... import flags, masks
from ..._advice import advise
from ...clean._ground.parts import HALF_CHIP_PX, MAX_CELLS
from ...core import grid as grids
from ...core import ground, provenance
from ...cube._masks import image_pixel
from ...cube.places import name_points
from ...errors import MaskError, ParameterError, SearchError, StoreError
from ...kernels import Multipass
from ...scenes.aoi import project_area, resolve_aoi
from ...track._wanted import hash_cells
from ..config import ANALYSES, CELLS, RunConfig, locate_internal, read_history
from .areas import read_run_places
from .extent import rasterize_shapes
from .ice import read_mask
from .stable import mask_outlined_ground

log = logging.getLogger("ogive")

Mask = NDArray[np.bool_]

ROCK_CELLS = 1024
"""Target number of rock cells that are matched as stable ground: 16 squares of 8 x 8 cells."""
_PATCH_CELLS = 8
"""Side of a sampled square of rock [cells], which holds four chips.

The outlier filter would reject a smaller square as chance matches.
"""
_GLACIER_RIM_CELLS = 1
"""Width of the rim that is matched around the glacier, for the slope at its margin."""
_PLACE_RIM_CELLS = 3
"""Width of the rim that is matched around points, lines and other places, for their filters."""
_MAX_FRACTION = 0.5
"""Largest fraction of the grid that is matched through a mask; above it, all cells are matched.

A larger mask saves little: the kernel also searches around the mask, and so would search nearly all cells.
"""
_MIN_ICE_FRACTION = 0.9
"""Fraction of a polygon that must be outlined ice for it to count as a glacier. Outlines of two dates differ a bit."""
_OVERWRITE_FIX = advise("choose {another output}", "pass {overwrite=True} to match anew")


def choose_cells(config: RunConfig, grid: xr.Dataset) -> Mask | None:
    """Return the mask of the cells that a new run matches; None if it matches all cells."""
    if (asked := _find_asked_cells(config, grid)) is None:
        return None
    pixel_size = image_pixel(grid)
    stable = mask_outlined_ground(config, grid)
    # Too little rock: the run searches all cells for ground that stands still.
    if stable is None or stable.sum() < ROCK_CELLS / 4:
        return None
    # The test of the ground also looks at the valley's walls, and reads a large grid at every second or third cell.
    rock = stable.values
    with_walls = mask_outlined_ground(config, grid, buffer=HALF_CHIP_PX * pixel_size)
    if with_walls is not None:
        rock = rock | with_walls.values
    step_px = ground.pixel_size(grids.geobox_of(grid)) / pixel_size
    cells_per_default_cell = round(Multipass.step / step_px)
    test_stride = math.ceil(math.sqrt(rock.size / MAX_CELLS))
    scale = max(cells_per_default_cell, test_stride)
    share = ROCK_CELLS * scale**2 / int(stable.sum())
    # The first chips of a row reach beyond the image.
    cells = asked | sample_patches(rock, share, _PATCH_CELLS * scale, start=2 * scale)
    return cells if cells.mean() <= _MAX_FRACTION else None


def restore_cells(config: RunConfig, grid: xr.Dataset) -> Mask | None:
    """Return the cells with which the matches of a run were begun, and warn if the run now asks for others.

    Raises
    ------
    ParameterError
        The run now asks for all cells.
    StoreError
        The saved cells are lost, and the settings give others.
    """
    if (checksum := read_history(config.output).get("where")) is None:
        return None
    if config.all_cells:
        raise ParameterError("all_cells", rule="must be false, as when the matches were begun", fix=_OVERWRITE_FIX)
    path = locate_internal(config.output, CELLS)
    cells = read_mask(path)
    if cells is None or hash_cells(cells) != checksum:
        cells = choose_cells(config, grid)
    if cells is None or hash_cells(cells) != checksum:
        fix = advise("restore the file", "run again with the area and outlines of that time", "pass {overwrite=True}")
        raise StoreError(str(path), rule="must hold the cells with which the matches were begun", fix=fix)
    if cells.shape != tuple(grids.geobox_of(grid).shape):  # `write` refuses the other area, and says why
        return choose_cells(config, grid)
    asked = _find_asked_cells(config, grid)
    if asked is None or (asked & ~cells).any():
        text = "the run now needs cells beyond those with which its matches were begun, and these stay empty. Fix: %s"
        log.warning(text, _OVERWRITE_FIX)
    return cells


def flag_other_cells(velocity: xr.Dataset, cells: Mask | None) -> xr.Dataset:
    """Return the velocity with the flag NOT_ASKED outside `cells`, so that the cells there do not look unfinished."""
    if cells is None:
        return velocity
    flag = velocity["flag"]
    not_asked = xr.Variable(("y", "x"), np.where(cells, np.uint16(0), np.uint16(flags.NOT_ASKED)))
    not_asked = not_asked.chunk({axis: flag.chunksizes[axis] for axis in ("y", "x")})
    combined = flag.variable | not_asked
    return velocity.assign(flag=flag.copy(data=combined.data))


def find_matched_cells(stored: xr.Dataset) -> Mask | None:
    """Return the mask of the cells that the stored pairs of a run have matched; None if they matched all cells."""
    if "where" not in provenance.read(stored):
        return None
    return np.asarray(~flags.has(stored["flag"].isel(mid_date=0).values, flags.NOT_ASKED))


def sample_patches(mask: Mask, share: float, side: int, start: int = 0) -> Mask:
    """Thin a mask to about `share` of its cells, in evenly spread squares of `side` cells.

    One square begins at row and column `start`.

    Examples
    --------
    >>> sample_patches(np.ones((1, 8), bool), 1 / 4, side=2).astype(int).tolist()
    [[1, 1, 0, 0, 1, 1, 0, 0]]
    """
    period = side / math.sqrt(min(share, 1.0))
    height, width = mask.shape
    is_sampled_row = (np.arange(height) - start) % period < side
    is_sampled_column = (np.arange(width) - start) % period < side
    return np.asarray(mask & is_sampled_row[:, None] & is_sampled_column)


def _find_asked_cells(config: RunConfig, grid: xr.Dataset) -> Mask | None:
    """Return the mask of the glacier and the named places, each with a rim; None if the run needs the whole grid."""
    # Analyses look at all the ice, and for fronts and outlines beyond it.
    if config.all_cells or any(getattr(config, name).wanted for name in ANALYSES):
        return None
    if (glacier := _find_glacier_cells(config, grid)) is None:
        return None
    geobox = grids.geobox_of(grid)
    shapes: list[BaseGeometry] = []
    if config.points:
        shapes += [shapely.Point(point) for point in name_points(config.points, geobox).values()]
    if config.profile:
        numbered = {str(k): point for k, point in enumerate(config.profile)}
        vertices = list(name_points(numbered, geobox).values())
        shapes.append(shapely.LineString(vertices) if len(vertices) > 1 else shapely.Point(vertices[0]))
    for kind in config.areas.sources():
        shapes += list(read_run_places(config, kind, geobox).geometry)
    places = rasterize_shapes(shapes, geobox, all_touched=True)
    return glacier | _widen(places, _PLACE_RIM_CELLS)


def _find_glacier_cells(config: RunConfig, grid: xr.Dataset) -> Mask | None:
    """Return the cells in and beside the area of a run; None if that area is not the outline of a glacier."""
    query = config.search
    geobox = grids.geobox_of(grid)
    if query.aoi is None or config.stable.ice is None:
        return None
    with suppress(SearchError, MaskError):  # the area's file has moved since the run, or no ice is outlined here
        area = resolve_aoi(query.aoi, query.outlines)
        ice = masks.ice(config.stable.ice, grid, crs=config.stable.crs)  # a glacier that has retreated is still one
        if area.area > 0 and not area.equals(area.envelope):
            shapes = [shapely.make_valid(project_area(area, geobox.crs))]
            inside = rasterize_shapes(shapes, geobox)
            if inside.any() and ice.values[inside].mean() >= _MIN_ICE_FRACTION:
                return _widen(inside, _GLACIER_RIM_CELLS) | rasterize_shapes(shapes, geobox, all_touched=True)
    return None


def _widen(mask: Mask, cells: int) -> Mask:
    return np.asarray(ndimage.maximum_filter(mask, 2 * cells + 1, mode="constant"))
