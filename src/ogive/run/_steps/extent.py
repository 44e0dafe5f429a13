"""The extent of a run's ice: inside its outlines, and not on water. Matching, map, tables and figures all use it.

Water is what `stable.water` names. On a mean map, two more kinds of cells count as water: those beyond the calving
fronts, and patches of random matches into which the ice flows.
"""

import zlib
from collections.abc import Iterable
from typing import NamedTuple

import geopandas as gpd
import numpy as np
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio import features
from shapely.geometry import shape
from shapely.geometry.base import BaseGeometry

from ... import flags, masks
from ..._advice import advise
from ...areas._ice import find_open_water
from ...core import grid as grids
from ...core import provenance
from ...core._velocity.beyond_front import drop_vectors_beyond
from ...cube._inventory import read_inventory
from ...cube._mask_images import is_raster
from ...cube._masks import as_shapes
from ...cube.places import read_polygons
from ...errors import MaskError
from ...scenes._places.outlines import keep_polygons, subtract_water
from ..config import RunConfig

Mask = NDArray[np.bool_]


class SeenWater(NamedTuple):
    """The water that a mean map shows, as masks (y, x)."""

    beyond_front: Mask
    """Cells beyond a calving front."""
    open_water: Mask
    """Patches of random matches into which the ice flows."""


def ice_mask(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Return the ice mask on a grid: the ice outlines, or without them everything that is not rock; never water."""
    outlined = _mask_ice_and_water(config, grid)
    if outlined is None:
        return None
    water = trace_water(config, grid)
    if water.is_empty:
        return outlined
    is_water = rasterize_shapes([water], grids.geobox_of(grid))
    return outlined.copy(data=outlined.values & ~is_water)


def mask_outlined_ice(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Return the ice mask if the run has ice outlines, otherwise None: a cell that is not rock need not be ice."""
    return None if config.stable.ice is None else ice_mask(config, grid)


def ice_outlines(config: RunConfig, grid: xr.Dataset) -> gpd.GeoDataFrame | None:
    """Return the run's ice outlines without their water, in the grid's coordinate system; None if it names none.

    The outlines keep the attributes of their inventory.
    """
    outlines = read_outlines(config, grid)
    if outlines is None:
        return None
    water = trace_water(config, grid)
    if water.is_empty:
        return outlines
    shapes = subtract_water(outlines.geometry.to_numpy(), water)
    outlines = outlines.assign(**{outlines.geometry.name: gpd.GeoSeries(shapes, outlines.index, outlines.crs)})
    return outlines[~outlines.is_empty]


def make_water_error() -> MaskError:
    """Return the error for named water that leaves no ice."""
    fix = advise("draw {stable.water} from the front outwards")
    return MaskError("stable.water", rule="must leave some ice", value="water on every outline", fix=fix)


def read_outlines(config: RunConfig, grid: xr.Dataset) -> gpd.GeoDataFrame | None:
    """Return the run's ice outlines with their water still included. A raster mask is converted to polygons."""
    source = config.stable.ice
    geobox = grids.geobox_of(grid)
    if source is None:
        return None
    if is_raster(source):
        cells = masks.ice(source, grid).values
        return gpd.GeoDataFrame(geometry=_trace_cells(cells, geobox), crs=str(geobox.crs))
    return read_inventory(source, grid, crs=config.stable.crs).glaciers.to_crs(str(geobox.crs))


def drop_outlined_water(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Lazily remove the vectors on `stable.water` inside the outlines, so that means over old outlines omit them."""
    if config.stable.water is None:
        return velocity
    ice = mask_outlined_ice(config, velocity)
    if ice is None:
        return velocity
    # A mean over an outline takes a share of every cell that it touches.
    outlines = read_outlines(config, velocity)
    geobox = grids.geobox_of(velocity)
    shapes = [] if outlines is None else outlines.geometry
    is_outlined = rasterize_shapes(shapes, geobox, all_touched=True)
    is_water = is_outlined & mask_named_water(config, velocity) & ~ice.values
    if not is_water.any():
        return velocity
    flag = velocity["flag"].variable
    cells = xr.Variable(("y", "x"), is_water)
    if flag.chunks is not None:
        cells = cells.chunk({axis: flag.chunksizes[axis] for axis in ("y", "x")})
    dry = drop_vectors_beyond(velocity, cells)
    return provenance.record(dry, "structure.flag_water", water_crc=zlib.crc32(is_water.tobytes()))


def trace_water(config: RunConfig, grid: xr.Dataset) -> BaseGeometry:
    """Return the named water and the water that a mean map shows, as one geometry in the grid's coordinate system."""
    seen = find_seen_water(config, grid)
    seen_polygons = _trace_cells(seen.beyond_front | seen.open_water, grids.geobox_of(grid))
    return _unite([trace_named_water(config, grid), *seen_polygons])


def trace_named_water(config: RunConfig, grid: xr.Dataset | GeoBox) -> BaseGeometry:
    """Return the polygons of `stable.water` near a grid, as one geometry in the grid's coordinate system."""
    source = config.stable.water
    if source is None:
        return _unite([])
    shapes = as_shapes(source, grid)
    geobox = grids.geobox_of(grid)
    return _unite(read_polygons(shapes, source, geobox, margin=0.0, crs=config.stable.crs))


def find_seen_water(config: RunConfig, grid: xr.Dataset) -> SeenWater:
    """Find water from the flags of a mean map. In any other kind of dataset, no water is found."""
    geobox = grids.geobox_of(grid)
    is_water = np.zeros(tuple(geobox.shape), np.bool_)
    if "flag" not in grid or grid["flag"].dims != ("y", "x"):
        return SeenWater(is_water, is_water)
    flag = grid["flag"].values
    is_beyond = flag == flags.BEYOND_FRONT
    is_random = flag == flags.RANDOM_MATCHES
    # Cells of `stable.water` are flagged BEYOND_FRONT too, but its polygons give a more exact shore than cells do.
    is_beyond &= ~mask_named_water(config, grid)
    outlined = _mask_ice_and_water(config, grid) if is_random.any() else None
    if outlined is None:
        return SeenWater(is_beyond, is_water)
    flag = np.where(outlined.values, flag, flags.OUTSIDE)
    return SeenWater(is_beyond, find_open_water(flag, grid["vx"].values + 1j * grid["vy"].values, geobox))


def rasterize_shapes(shapes: Iterable[BaseGeometry], grid: GeoBox, all_touched: bool = False) -> Mask:
    """Return a mask (y, x) of the cells inside the shapes, which must be in the grid's coordinate system."""
    out = np.zeros(tuple(grid.shape), np.uint8)
    non_empty = [geometry for geometry in shapes if not geometry.is_empty]
    if non_empty:
        features.rasterize(non_empty, out=out, transform=grid.affine, all_touched=all_touched)
    return out.view(np.bool_)


def mask_named_water(config: RunConfig, grid: xr.Dataset | GeoBox) -> Mask:
    """Return the cells that named water touches."""
    return rasterize_shapes([trace_named_water(config, grid)], grids.geobox_of(grid), all_touched=True)


def _mask_ice_and_water(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Return the mask of the ice outlines, or without them of all that is not rock; None if the run names neither."""
    section = config.stable
    if section.ice is not None:
        return masks.ice(section.ice, grid, crs=section.crs)
    if section.rock is not None:
        return ~masks.outlines(section.rock, grid, crs=section.crs)
    return None


def _trace_cells(cells: Mask, geobox: GeoBox) -> list[BaseGeometry]:
    """Return the polygons that a mask covers, in the coordinate system of its grid."""
    if not cells.any():
        return []
    traced = features.shapes(cells.astype(np.uint8), cells, transform=geobox.affine)
    return [shape(polygon) for polygon, _ in traced]


def _unite(polygons: Iterable[BaseGeometry]) -> BaseGeometry:
    valid = shapely.make_valid(np.array(list(polygons), object))
    return keep_polygons(shapely.union_all(valid))
