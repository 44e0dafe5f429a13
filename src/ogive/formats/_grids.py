"""The grid of files of others, and velocity maps of single pairs as one lazy stack on the grid that covers them all.

A pair covers the overlap of its two images, so maps differ in extent; they share a lattice. A block reads its window of
every file in one task, for there may be thousands of files.
"""

import sys
import uuid
from collections.abc import Mapping, Sequence
from math import prod
from typing import Any, NamedTuple

import dask.array as da
import numpy as np
import pyproj
import xarray as xr
from affine import Affine
from dask.sizeof import sizeof
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid
from ..core._chunks import max_block_side
from ..core.ground import GROUND, LENGTHS, MAP, assert_velocity_map
from ..errors import GridError
from ._crs import find_mapping, is_in_kilometres, read_crs, read_epsg_code
from ._pictures import restore_crs
from ._readings import Reading

_BLOCK_BYTES = 8 * 2**20
"""One velocity component of a block: several threads hold a few of them each."""
_UNIT_BYTES = 256 * 2**20
"""The file's own chunks are the unit of blocks unless all pairs of one unit are larger."""


class Sheet(NamedTuple):
    """The maps of one pair, still in their files, and the grid of all of them."""

    maps: Mapping[str, xr.Variable]
    """The maps (y, x) by name: velocities and errors as xarray decodes them, all others as they are stored."""
    readings: Mapping[str, Reading]
    """The conversion of each map that holds a velocity or an error."""
    box: GeoBox
    path: str
    dates: tuple[str, ...] = ()
    """First and last date, where the tags of the file say them."""
    period: tuple[np.datetime64, ...] = ()
    """First and last date from the time bounds of the file."""
    projection: str = ""
    """EPSG code of the map along whose axes the file's components point, where it records one."""
    geographic: bool = False
    """The components point to true east and north instead."""
    lengths: str = ""
    """Whether the metres are those of the "map" or of the "ground", where that is known."""


class Placed(NamedTuple):
    """A map of one file, and where its first cell lies on the common grid."""

    values: xr.Variable
    reading: Reading | None
    row: int
    column: int


# To measure a variable Dask would load it: 400 MB for each component of a mosaic of Greenland.
sizeof.register(Placed, sys.getsizeof)


def on_grid(raw: xr.Dataset, path: str, crs: Any = None, *, degrees: bool = False) -> tuple[GeoBox, xr.Dataset]:
    """Return the grid of a file, and the file with y descending and x ascending.

    Parameters
    ----------
    raw : xr.Dataset
        As the file has it.
    path : str
        For errors.
    crs : anything that pyproj knows, optional
        What the caller says; it goes before what the file says.
    degrees : bool
        Accept a grid of longitudes and latitudes.

    Raises
    ------
    GridError
        No coordinate system, a grid that is rotated or in degrees, or coordinates that are not evenly spaced.
    """
    if "xc" in raw.coords and "x" not in raw.variables:  # as rioxarray opens such a file
        fix = "resample it with gdalwarp IN.tif OUT.tif; vx and vy must point along the map's axes, not the rows"
        raise GridError(path, rule="must not have a rotated grid", fix=fix)
    if lacking := [n for n in ("y", "x") if n not in raw.variables]:
        raise GridError(path, rule=f"has no coordinate {' and no '.join(lacking)}", fix="save it with its coordinates")
    raw = upright(raw)
    attrs = find_mapping(raw)
    system = restore_crs(read_crs(raw, path)) if crs is None else pyproj.CRS.from_user_input(crs)
    if system.is_projected:
        factor = 1000 / system.axis_info[0].unit_conversion_factor
        scaled = [n for n in ("y", "x") if is_in_kilometres(raw[n])]
        raw = raw.assign_coords({n: raw[n].values.astype(np.float64) * factor for n in scaled})
    bare = xr.Dataset(coords={n: _even(np.asarray(raw[n].values, np.float64)) for n in ("y", "x")})
    kept = {"GeoTransform": attrs["GeoTransform"]} if "GeoTransform" in attrs else {}
    epsg = {"spatial_epsg": code} if (code := system.to_epsg()) else {}
    bare["mapping"] = ((), 0, {"crs_wkt": system.to_wkt("WKT1_GDAL"), **kept, **epsg})
    box = grid.geobox_of(bare)
    if not (degrees and system.is_geographic and not system.is_derived):
        assert_velocity_map(box, path)
    return box, raw


def upright(raw: xr.Dataset) -> xr.Dataset:
    """Return the dataset with y descending and x ascending."""
    for name, wrong in (("y", 1), ("x", -1)):
        values = raw[name].values if name in raw.coords else np.empty(0)
        if values.size > 1 and np.sign(values[-1] - values[0]) == wrong:
            raw = raw.isel({name: slice(None, None, -1)})
    return raw


def _even(values: NDArray[np.float64]) -> NDArray[np.float64]:
    """Return coordinates without the rounding of float32 files: within 1 % of a cell they are what was meant."""
    if values.size < 2:
        return values
    even = np.linspace(values[0], values[-1], values.size)
    step = abs(even[1] - even[0])
    return even if np.abs(even - values).max() < 0.01 * step else values


def projection_of(raw: xr.Dataset, crs: Any = None) -> dict[str, str]:
    """Return a file's attribute `projection`, which outlasts a reprojection; none if the caller names the system."""
    code = read_epsg_code(raw) if crs is None else None
    return {"projection": str(code)} if code else {}


def common_projection(sheets: Sequence[Sheet]) -> dict[str, str]:
    """Return the attribute `projection` for several files: that of a reprojected one, if there is any."""
    current = str(sheets[0].box.crs and sheets[0].box.crs.epsg)
    return next(({"projection": s.projection} for s in sheets if s.projection not in ("", current)), {})


def common_lengths(sheets: Sequence[Sheet]) -> dict[str, str]:
    """Return the attribute `lengths` of several files; none unless all declare it.

    Raises
    ------
    GridError
        Some are in metres of the map, and others of the ground.
    """
    paths = {sheet.lengths: sheet.path for sheet in sheets}
    if MAP in paths and GROUND in paths:
        rule = f"must be in metres of the ground, as {paths[GROUND]} is"
        fix = advise("open them separately and join them with {ogive.fuse}, which converts")
        raise GridError(paths[MAP], rule=rule, value="metres of the map", fix=fix)
    return {} if "" in paths else {LENGTHS: sheets[0].lengths}


def blocks(vx: xr.DataArray) -> dict[str, int]:
    """Return the chunks of a lazy cube: all pairs or times of some cells, in whole file chunks unless huge."""
    native = vx.encoding.get("preferred_chunks", {})
    others = {str(d): n for d, n in vx.sizes.items() if d not in ("y", "x")}
    pairs = prod(others.values())
    unit = {d: min(int(native.get(d, 1)), vx.sizes[d]) for d in ("y", "x")}
    if 4 * pairs * unit["y"] * unit["x"] > _UNIT_BYTES:
        unit = {"y": 1, "x": 1}
    side = max_block_side(pairs, _BLOCK_BYTES) if pairs else 1
    return {**dict.fromkeys(others, -1), **{d: min(max(side // n, 1) * n, vx.sizes[d]) for d, n in unit.items()}}


def stack_maps(sheets: Sequence[Sheet], types: Mapping[str, tuple[Any, Any]]) -> tuple[dict[str, xr.DataArray], GeoBox]:
    """Return the maps of all pairs, (mid_date, y, x), and their grid.

    Parameters
    ----------
    sheets : sequence of Sheet
        One for each pair.
    types : mapping of str to (type, value)
        For each variable its type, and what it holds where a pair has no cell. Variables that no pair has are left out.

    Raises
    ------
    GridError
        The maps do not lie on one lattice.
    """
    box, places = union(sheets)
    shape = (len(sheets), *map(int, box.shape))
    template = xr.DataArray(np.broadcast_to(np.float32(0), shape), dims=("mid_date", "y", "x"))
    chunks = da.core.normalize_chunks(tuple(blocks(template).values()), shape)
    maps = {}
    for name, (dtype, fill) in types.items():
        if any(name in sheet.maps for sheet in sheets):
            stack = [
                Placed(sheet.maps[name], sheet.readings.get(name), *place) if name in sheet.maps else None
                for sheet, place in zip(sheets, places, strict=True)
            ]
            empty = np.empty((0, 0, 0), dtype)
            # Named here, because Dask would hash the values.
            key = f"_read-{uuid.uuid4().hex}"
            lazy = da.map_blocks(_read, name=key, stack=stack, fill=dtype(fill), chunks=chunks, dtype=dtype, meta=empty)
            maps[name] = xr.DataArray(lazy, dims=("mid_date", "y", "x"))
    return maps, box


def _read(*, stack: list[Placed | None], fill: Any, block_info: Any = None) -> NDArray[Any]:
    """Read one block from the windows of all files, with `fill` where a file has no cell."""
    (first, last), *window = block_info[None]["array-location"]
    shape = (last - first, *(stop - start for start, stop in window))
    out = np.full(shape, fill)
    for target, placed in zip(out, stack[first:last], strict=True):
        if placed is not None and (shared := overlap(window, (placed.row, placed.column), placed.values.shape)):
            in_file, in_window = shared
            values = placed.values[in_file].values
            target[in_window] = values if placed.reading is None else placed.reading.of(values)
    return out


def overlap(
    window: Sequence[tuple[int, int]], corner: tuple[int, int], shape: Sequence[int]
) -> tuple[tuple[slice, ...], tuple[slice, ...]] | None:
    """Return where the cells shared by a file and a window of the common grid lie in the file, and in the window."""
    in_file = []
    in_window = []
    for (start, stop), origin, size in zip(window, corner, shape, strict=True):
        low = max(start, origin)
        high = min(stop, origin + size)
        if low >= high:
            return None
        in_file.append(slice(low - origin, high - origin))
        in_window.append(slice(low - start, high - start))
    return tuple(in_file), tuple(in_window)


def union(sheets: Sequence[Sheet]) -> tuple[GeoBox, list[tuple[int, int]]]:
    """Return the grid that covers all, and row and column of each one's first cell."""
    first = sheets[0]
    across = first.box.affine.a
    down = first.box.affine.e
    left = min(s.box.affine.c for s in sheets)
    top = max(s.box.affine.f for s in sheets)
    places: list[tuple[int, int]] = []
    height = width = 0
    for sheet in sheets:
        affine = sheet.box.affine
        shape = sheet.box.shape
        row = (affine.f - top) / down
        column = (affine.c - left) / across
        whole = max(abs(row - round(row)), abs(column - round(column))) < 1e-3
        same = np.allclose((affine.a, affine.e), (across, down), rtol=1e-6, atol=0)
        if sheet.box.crs != first.box.crs or not same or not whole:
            raise GridError(
                sheet.path,
                rule=f"must lie on the lattice of {first.path}",
                value=f"{sheet.box.crs} {affine[:6]}",
                fix=advise("open the files of each grid for themselves and join them with {ogive.fuse}"),
            )
        places.append((round(row), round(column)))
        height = max(height, places[-1][0] + shape.y)
        width = max(width, places[-1][1] + shape.x)
    return GeoBox((height, width), Affine(across, 0, left, 0, down, top), first.box.crs), places
