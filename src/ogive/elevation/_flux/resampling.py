"""Maps on another grid or at points, read only where they are needed."""

import math
from collections.abc import Sequence
from typing import Any, Literal

import dask.array as da
import numpy as np
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...areas._footprint import Footprint
from ...areas._gather import gather
from ...core import grid, ground
from ...core._affine import apply_affine
from ...core._crs import get_transformer
from ...cube._clip import bounds_in_crs
from ...cube._masks import as_mask
from ...errors import GridError, MaskError
from .rasters import CHUNK_CELLS, as_map, open_maps, select_map

Float = NDArray[np.float64]
Index = NDArray[np.int64]
Method = Literal["mean", "height", "nearest"]

_LEAST_VALID = {"mean": 0.5, "height": 0.9}
"""Weight that valid pixels must have. Next to a void, the remaining pixels of a slope have another mean height."""
_MAX_SAMPLES = 8
"""Points along the side of a cell at which a finer map is averaged."""
_MAX_WINDOW_PX = 2048


def to_pixels(x: Float, y: Float, crs: Any, geobox: GeoBox) -> tuple[Float, Float]:
    """Convert points of the map `crs` to rows and columns of a grid; 0 is the centre of its first pixel."""
    if geobox.crs != crs:
        x, y = get_transformer(str(crs), str(geobox.crs)).transform(x, y)
    columns, rows = apply_affine(~geobox.affine, *np.nan_to_num([x, y], nan=1e12, posinf=1e12, neginf=1e12))
    # Rounding keeps a point on a centre clear of the neighbours, which may be missing.
    return np.round(rows - 0.5, 6), np.round(columns - 0.5, 6)


def find_corners(rows: Float, columns: Float, shape: tuple[int, int]) -> tuple[Index, Float]:
    """Return the flat indices (4, ...) of the pixels around points, and their bilinear weights: 0 off the grid."""
    height, width = shape
    is_inside = (np.abs(rows - (height - 1) / 2) <= height / 2) & (np.abs(columns - (width - 1) / 2) <= width / 2)
    rows = np.clip(rows, 0, height - 1)
    columns = np.clip(columns, 0, width - 1)
    top = np.floor(rows).astype(np.int64)
    left = np.floor(columns).astype(np.int64)
    down = rows - top
    right = columns - left
    indices = [
        np.minimum(top + i, height - 1) * width + np.minimum(left + j, width - 1) for i in (0, 1) for j in (0, 1)
    ]
    weights = [(down if i else 1 - down) * (right if j else 1 - right) for i in (0, 1) for j in (0, 1)]
    return np.stack(indices), np.stack(weights) * is_inside


def sample_maps(maps: xr.Dataset, x: Float, y: Float, crs: Any) -> dict[str, Float]:
    """Interpolate all maps at points, NaN where they have no value; `flag` is that of the nearest pixel."""
    geobox = grid.geobox_of(maps)
    names = [str(name) for name in maps.data_vars]
    indices, weights = find_corners(*to_pixels(x, y, crs, geobox), geobox.shape.yx)
    if not weights.any():
        return {name: np.full(len(x), np.nan) for name in names}
    cells = np.unique(indices[weights > 0])
    pixels = Footprint(*np.divmod(cells, geobox.shape.x), np.ones(len(cells)), None)
    ((_, block),) = gather([xr.Variable(("time", "y", "x"), maps[name].data[None]) for name in names], [pixels])
    corners = block[:, 0, np.searchsorted(cells, indices).clip(max=len(cells) - 1)]
    return {
        name: _combine(values, weights, "nearest" if name == "flag" else "mean")
        for name, values in zip(names, corners, strict=True)
    }


def _combine(values: NDArray[Any], weights: Float, method: Method) -> Float:
    """Combine the values (k, ...) around each point."""
    if method == "nearest":
        nearest = np.take_along_axis(values, weights.argmax(axis=0)[None], 0)[0]
        return np.where(weights.any(axis=0), nearest, np.nan)
    valid = weights * np.isfinite(values)
    total = valid.sum(axis=0)
    mean = (valid * np.nan_to_num(values)).sum(axis=0) / np.maximum(total, 1e-300)
    return np.where(total >= _LEAST_VALID[method], mean, np.nan)


def find_overlap(geobox: GeoBox, other: GeoBox, margin_px: int = 0) -> tuple[slice, slice] | None:
    """Return the rows and columns of a grid that another one covers; None if there are none."""
    bounds = tuple(other.boundingbox) if other.crs == geobox.crs else bounds_in_crs(other, 0.0, str(geobox.crs))
    if bounds is None:
        return slice(0, geobox.shape.y), slice(0, geobox.shape.x)
    columns, rows = apply_affine(~geobox.affine, np.array(bounds[::2]), np.array(bounds[1::2]))
    spans = [
        slice(max(math.floor(ends.min() + 1e-6) - margin_px, 0), min(math.ceil(ends.max() - 1e-6) + margin_px, size))
        for ends, size in zip((rows, columns), geobox.shape.yx, strict=True)
    ]
    return (spans[0], spans[1]) if all(span.stop > span.start for span in spans) else None


def require_overlap(geobox: GeoBox, other: GeoBox, what: str) -> tuple[slice, slice]:
    """Return `find_overlap`, and refuse grids without any; `what` names both."""
    if (overlap := find_overlap(geobox, other)) is None:
        value = " and ".join(f"{tuple(round(side) for side in box.boundingbox)}" for box in (geobox, other))
        raise GridError(what, rule="must overlap", value=value, fix="check their areas and coordinate systems")
    return overlap


def resample(values: xr.DataArray, target: GeoBox, method: Method = "mean") -> xr.DataArray:
    """Put a lazy map on a grid: bilinear, and averaged where it is finer. NaN outside, or 0 with "nearest"."""
    source = grid.geobox_of(values)
    if source == target:
        return as_map(values.data, target)
    scale = ground.pixel_size(target) / ground.pixel_size(source)
    samples = 1 if method == "nearest" else int(np.clip(round(scale), 1, _MAX_SAMPLES))
    side = int(np.clip(_MAX_WINDOW_PX / scale, 16, CHUNK_CELLS // samples))
    rows, columns = ([slice(k, min(k + side, size)) for k in range(0, size, side)] for size in target.shape.yx)
    tiles = [[_resample_tile(values.data, source, target[y, x], samples, method) for x in columns] for y in rows]
    return as_map(da.block(tiles).rechunk(CHUNK_CELLS), target)


def _resample_tile(values: Any, source: GeoBox, tile: GeoBox, samples: int, method: Method) -> Any:
    dtype = values.dtype if method == "nearest" else np.dtype(np.float32)
    shape = tile.shape.yx
    if (window := find_overlap(source, tile, margin_px=2)) is None:
        return da.full(shape, 0 if method == "nearest" else np.nan, dtype=dtype, chunks=-1)
    grids = [(tuple(box.affine)[:6], str(box.crs), box.shape.yx) for box in (source[window], tile)]
    return (
        values[window]
        .rechunk(-1)
        .map_blocks(_interpolate, grids, samples, method, chunks=shape, meta=np.empty((0, 0), dtype))
    )


def _interpolate(values: NDArray[Any], grids: Sequence[Any], samples: int, method: Method) -> NDArray[Any]:
    source, tile = (GeoBox(shape, Affine(*transform), crs) for transform, crs, shape in grids)
    height, width = tile.shape.yx
    rows, columns = (np.indices((height * samples, width * samples)) + 0.5) / samples
    indices, weights = find_corners(
        *to_pixels(*apply_affine(tile.affine, columns, rows), tile.crs, source), source.shape.yx
    )
    corners = values.ravel()[indices]
    if method == "nearest":
        return np.nan_to_num(_combine(corners, weights, method)).astype(values.dtype)
    by_cell = [
        part.reshape(4, height, samples, width, samples).transpose(0, 2, 4, 1, 3).reshape(-1, height, width)
        for part in (corners, weights / samples**2)
    ]
    return _combine(by_cell[0], by_cell[1], method).astype(np.float32)


def read_ice(ice: Any, geobox: GeoBox) -> xr.DataArray:
    """Return a lazy boolean map of the ice from outlines in any form, or from a mask on any grid."""
    if not isinstance(ice, xr.DataArray):
        grid_only = xr.Dataset(coords=grid.georeference(geobox))
        return as_map(as_mask(ice, grid_only, "ice").values, geobox).chunk(CHUNK_CELLS)
    mask = select_map(open_maps(ice, "ice"), ["ice"], "ice")
    if find_overlap(geobox, grid.geobox_of(mask)) is None:
        raise MaskError("ice", rule="must cover a part of the grid", fix="check its area and coordinate system")
    return resample(mask > 0, geobox, "nearest")
