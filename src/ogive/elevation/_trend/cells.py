"""The cells of a map under outlines, summed by elevation band. The map is read tile by tile, and only under them."""

from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd
import rasterio.features
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ...core import grid as grids
from ...core import ground
from ...core._affine import apply_affine
from .model import IMPLAUSIBLE, OUTLIERS_REMOVED, UNRESOLVED_OUTLIERS

TileSlices = tuple[slice, slice]

_TILE_PX = 1024
"""Fixed, so that sums do not depend on the chunks of the map."""
SUMS = (
    "area",
    "measured",
    "value",
    "square",
    "noise",
    "noise_square",
    "shared",
    "rejected",
    "rejected_value",
    "removed",
)
"""The area of a band and its measured part [m2], and integrals over that part: of the value and of its errors. Then the
area of the voids that have a rejected value, and the integral of that value. Last, the area where the trend left out a
height and kept no rejected value."""
NO_HEIGHT = np.iinfo(np.int64).max
"""The band of cells whose elevation is unknown."""


def list_tiles(geobox: GeoBox) -> tuple[list[TileSlices], NDArray[Any]]:
    """Return the windows of the tiles of a grid, and their boxes on the map."""
    height, width = geobox.shape
    windows = [
        (slice(y, min(y + _TILE_PX, height)), slice(x, min(x + _TILE_PX, width)))
        for y in range(0, height, _TILE_PX)
        for x in range(0, width, _TILE_PX)
    ]
    corners = [
        (*apply_affine(geobox.affine, x.start, y.stop), *apply_affine(geobox.affine, x.stop, y.start))
        for y, x in windows
    ]
    return windows, np.asarray(shapely.box(*np.transpose(corners)))


def split_errors(maps: xr.Dataset, variable: str) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the part of the error of each cell that averages out, and the shared part."""
    total = maps[f"{variable}_error"].values.astype(np.float64)
    name = f"{variable}_shared_error"
    shared = maps[name].values.astype(np.float64) if name in maps else np.zeros(total.shape)
    return np.sqrt(np.maximum(total**2 - shared**2, 0)), shared


def sum_bands(maps: xr.Dataset, variable: str, shapes: Sequence[Any], band_m: float) -> list[pd.DataFrame]:
    """Return a table of `SUMS` for each polygon, indexed by the number of the band; empty if it covers no cell."""
    geobox = grids.geobox_of(maps)
    names = [variable + part for part in ("", "_error", "_shared_error", "_rejected")]
    names += ["elevation", "lowest_elevation"]
    if variable == "dhdt" and "dhdt_rejected" in maps:  # the flags of other maps mean other things
        names.append("flag")
    maps = maps[[name for name in names if name in maps]]
    parts: list[list[pd.DataFrame]] = [[] for _ in shapes]
    tree = shapely.STRtree(shapes)
    for tile, box in zip(*list_tiles(geobox), strict=True):
        windows = {int(k): _bounding_window(shapes[k], geobox, tile) for k in tree.query(box, "intersects")}
        windows = {k: window for k, window in windows.items() if all(part.stop > part.start for part in window)}
        if not windows:
            continue
        # One read serves all outlines of the tile, because a lazy map computes a whole block for each read.
        rows, columns = (
            slice(min(part.start for part in axis), max(part.stop for part in axis))
            for axis in zip(*windows.values(), strict=True)
        )
        loaded = maps.isel(y=rows, x=columns).compute()
        for k, (y, x) in windows.items():
            part = geobox[y, x]
            inside = rasterio.features.geometry_mask([shapes[k]], tuple(part.shape), part.affine, invert=True)
            if inside.any():
                cells = loaded.isel(
                    y=slice(y.start - rows.start, y.stop - rows.start),
                    x=slice(x.start - columns.start, x.stop - columns.start),
                )
                parts[k].append(_sum_window(cells, variable, inside, _cell_areas(geobox, y, x)[inside], band_m))
    empty = pd.DataFrame(columns=list(SUMS), dtype=float)
    return [pd.concat(tables).groupby(level=0).sum() if tables else empty for tables in parts]


def _bounding_window(shape: Any, geobox: GeoBox, tile: TileSlices) -> TileSlices:
    """Return the part of a tile that the box around a shape covers."""
    west, south, east, north = shape.bounds
    columns, rows = apply_affine(~geobox.affine, np.array([west, east]), np.array([north, south]))
    y, x = (
        slice(max(part.start, int(np.floor(ends.min()))), min(part.stop, int(np.ceil(ends.max()))))
        for part, ends in zip(tile, (rows, columns), strict=True)
    )
    return y, x


def _cell_areas(geobox: GeoBox, rows: slice, columns: slice) -> NDArray[np.float64]:
    """Return the area of each cell on the ground [m2]."""
    xx, xy, yy = ground.stretch(geobox, rows, columns)
    return np.asarray((xx * yy - xy**2) * abs(geobox.resolution.x * geobox.resolution.y))


def _sum_window(
    cells: xr.Dataset, variable: str, inside: NDArray[np.bool_], areas: NDArray[np.float64], band_m: float
) -> pd.DataFrame:
    values = cells[variable].values[inside].astype(np.float64)
    noise, shared = (errors[inside] for errors in split_errors(cells, variable))
    is_measured = np.isfinite(values + noise + shared)
    heights = _complete_heights(cells, inside)
    bands = np.where(np.isfinite(heights), np.floor(np.nan_to_num(heights) / band_m).astype(np.int64), NO_HEIGHT)
    numbers, members = np.unique(bands, return_inverse=True)
    integrands = (1.0, values, values**2, noise, noise**2, shared)
    sums = [areas, *(np.where(is_measured, areas * integrand, 0.0) for integrand in integrands)]
    rejected = cells[f"{variable}_rejected"].values[inside] if f"{variable}_rejected" in cells else np.nan
    is_rejected = np.isfinite(rejected) & ~is_measured
    sums += [areas * is_rejected, np.where(is_rejected, areas * rejected, 0.0)]
    flags = np.nan_to_num(cells["flag"].values[inside]).astype(np.int64) if "flag" in cells else 0
    sums.append(areas * ~is_rejected * (flags & (OUTLIERS_REMOVED | UNRESOLVED_OUTLIERS | IMPLAUSIBLE) != 0))
    return pd.DataFrame({name: np.bincount(members, terms) for name, terms in zip(SUMS, sums, strict=True)}, numbers)


def _complete_heights(cells: xr.Dataset, inside: NDArray[np.bool_]) -> NDArray[np.float64]:
    """Return the elevation of the cells inside; a void takes that of any DEM, or else that of the nearest cell."""
    heights = np.full(inside.shape, np.nan)
    for name in ("elevation", "lowest_elevation"):
        if name in cells:
            heights = np.where(np.isfinite(heights), heights, cells[name].values)
    is_void = ~np.isfinite(heights)
    if is_void[inside].any() and not is_void.all():
        heights = heights[tuple(ndimage.distance_transform_edt(is_void, return_distances=False, return_indices=True))]
    return heights[inside]
