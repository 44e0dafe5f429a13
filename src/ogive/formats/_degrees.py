"""Maps on a grid of longitudes and latitudes, resampled lazily onto a map in metres. Vectors are not turned here."""

import math
from collections.abc import Mapping
from functools import partial
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid
from ..core._affine import apply_affine
from ..core._bilinear import sample_at_offsets
from ..core._crs import get_transformer
from ..core.ground import choose_projection
from ..errors import GridError
from ._grids import blocks

Float = NDArray[np.float64]

_MAX_LONGITUDES = 40.0
"""The widest grid [degree]. At its edges, a UTM zone stretches lengths by up to 6 %."""
_MIN_WEIGHT = 0.5
"""A new cell has a value if old cells with values have this share of its weight, so gaps neither grow nor shrink."""
_OUTLINE_POINTS = 65
"""The number of points along each side of the grid that are projected to find its bounds."""


def project_maps(maps: Mapping[Any, xr.DataArray], box: GeoBox, path: str) -> tuple[dict[str, xr.DataArray], GeoBox]:
    """Interpolate maps (pairs, y, x) onto square cells of about the same area, and return these with their grid.

    Raises
    ------
    GridError
        The grid is too wide for one map.
    """
    if (width := box.width * box.affine.a) > _MAX_LONGITUDES:
        rule = f"must span at most {_MAX_LONGITUDES:g} degrees of longitude to fit on one map"
        fix = "cut out your area with gdal_translate -projwin WEST NORTH EAST SOUTH"
        raise GridError(path, rule=rule, value=f"{width:g}", fix=fix)
    target = _choose_grid(box)
    return {name: _resample(array, box, target) for name, array in maps.items()}, target


def _choose_grid(box: GeoBox) -> GeoBox:
    """Return the grid in metres that covers one in degrees. The side of its cells has two digits."""
    crs = choose_projection(box)
    to_map = get_transformer(str(box.crs), crs).transform
    fractions = np.linspace(0, 1, _OUTLINE_POINTS)
    x, y = to_map(*apply_affine(box.affine, *np.meshgrid(box.width * fractions, box.height * fractions)))
    columns = box.width / 2 + np.array([0, 1, 0])
    rows = box.height / 2 + np.array([0, 0, 1])
    centre, right, below = np.transpose(to_map(*apply_affine(box.affine, columns, rows)))
    side = math.sqrt(math.dist(centre, right) * math.dist(centre, below))
    return GeoBox.from_bbox((x.min(), y.min(), x.max(), y.max()), crs, resolution=float(f"{side:.2g}"))


def _resample(array: xr.DataArray, source: GeoBox, target: GeoBox) -> xr.DataArray:
    shape = (len(array), target.height, target.width)
    sides = blocks(xr.DataArray(np.broadcast_to(np.float32(0), shape), dims=array.dims))
    rows = [slice(top, min(top + sides["y"], target.height)) for top in range(0, target.height, sides["y"])]
    columns = [slice(left, min(left + sides["x"], target.width)) for left in range(0, target.width, sides["x"])]
    parts = [[_resample_block(array.data, source, target[y, x]) for x in columns] for y in rows]
    return xr.DataArray(da.block(parts), dims=array.dims)


def _resample_block(values: da.Array, source: GeoBox, block: GeoBox) -> Any:
    """Return one lazy block of the new grid, which depends only on the old cells around it."""
    axes = grid.coordinates(block)
    x = axes["x"].values
    y = axes["y"].values
    edges = [np.meshgrid(x, y[[0, -1]]), np.meshgrid(x[[0, -1]], y)]
    outline = np.hstack([_locate(source, block, *edge).reshape(2, -1) for edge in edges])
    last = np.array([source.height, source.width]) - 1
    top, left = np.floor(outline.min(1)).clip(0, last).astype(int)
    bottom, right = np.ceil(outline.max(1)).clip(0, last).astype(int)
    window = values[:, top : bottom + 1, left : right + 1].rechunk(-1)
    interpolate = partial(_interpolate, source=source, block=block, corner=(top, left))
    return window.map_blocks(interpolate, chunks=(len(values), y.size, x.size), meta=np.empty((0, 0, 0), np.float32))


def _interpolate(window: NDArray[Any], source: GeoBox, block: GeoBox, corner: tuple[int, int]) -> NDArray[np.float32]:
    axes = grid.coordinates(block)
    positions = _locate(source, block, *np.meshgrid(axes["x"].values, axes["y"].values))
    values = sample_at_offsets(window, np.negative(corner), positions, min_weight=_MIN_WEIGHT)
    return values.astype(np.float32)


def _locate(source: GeoBox, block: GeoBox, x: Float, y: Float) -> Float:
    """Return the row and column (2, ...) at which points on the map of a block lie in the grid of degrees."""
    lon, lat = get_transformer(str(block.crs), str(source.crs)).transform(x, y)
    centre = source.affine.c + source.affine.a * source.width / 2
    columns, rows = apply_affine(~source.affine, (lon - centre + 180) % 360 - 180 + centre, lat)
    return np.stack([rows, columns]) - 0.5
