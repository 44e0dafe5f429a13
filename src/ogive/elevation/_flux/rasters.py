"""Single maps from files, stores and arrays, in one form: lazy, north-up, georeferenced, in known units."""

from collections.abc import Sequence
from functools import lru_cache
from os import PathLike
from pathlib import Path
from typing import Any

import numpy as np
import odc.geo.xr  # noqa: F401, .odc of arrays
import xarray as xr
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import grid, ground
from ...core._crs import read_crs
from ...core._datasets.axes import order_dimensions, reorder, unusual_axes
from ...core._datasets.values import LENGTH, decode, decode_array, read_factor
from ...core._files import expand_home
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._inputs.urls import is_url
from ...core._tables.units import unit_of
from ...cube._io.rasters import open_raster
from ...cube._open_stack import open_stack
from ...errors import GridError, ParameterError, join_names
from ...formats._crs import read_crs_text
from ...formats._own_rasters import read_tags
from ...formats._velocity_maps import is_geotiff
from ...store import open_store

CHUNK_CELLS = 512
"""Side of a chunk of a map: 1 MB."""
_NETCDF = (".nc", ".nc4", ".cdf")
_UNNAMED = "values"
"""The variable of a raster file or an array, which may stand for any quantity."""
_QUANTITIES = ("elevation", "surface", "bed", "thickness", "dhdt")
"""A variable of such a name does not stand in for another."""
_ANY_DATE = "2000-01-01"
_georeference = lru_cache(maxsize=16)(grid.georeference)
"""Describing a coordinate system takes longer than most steps on a small map."""


def open_maps(source: Any, what: str) -> xr.Dataset:
    """Open a raster, a netCDF file, a store, an array or a dataset; `what` names the argument in errors."""
    if isinstance(source, xr.Dataset):
        return source
    if isinstance(source, xr.DataArray):
        return source.to_dataset(name=_UNNAMED)
    if not isinstance(source, str | PathLike):
        fix = "pass the path of a GeoTIFF, a netCDF file or a store, or a DataArray with a coordinate system"
        raise ParameterError(what, rule="must be a map", value=type(source).__name__, fix=fix)
    name = str(expand_home(source))
    path = Path(name)
    if not is_url(name) and not path.exists():
        raise ParameterError(what, rule="must be an existing file", value=name, fix="check the path")
    if path.suffix.lower() in _NETCDF:
        with wrap_parse_errors(f"{what} {name}", ParameterError):
            return xr.open_dataset(name, chunks=None, decode_timedelta=False)
    if path.is_dir() or path.suffix.lower() == ".zarr":
        return open_store(name)
    return _open_bands(name, what)


def _open_bands(path: str, what: str) -> xr.Dataset:
    """Open a raster; several bands become variables with their names."""

    def open_band(name: str, number: int | None) -> xr.Dataset:
        return open_stack(path, name, dates=[_ANY_DATE], band=number).isel(time=0, drop=True)

    if not is_geotiff(path):
        return open_band(_UNNAMED, None)
    first = open_band(_UNNAMED, 1)  # refuses what is no georeferenced raster
    with open_raster(path) as file:
        names = file.descriptions
        attrs = read_tags(file.tags())
    if len(names) == 1:
        return first.assign_attrs(attrs)
    if not all(names) or len(set(names)) < len(names):
        fix = advise(
            "name them, such as thickness and thickness_error", "pass one: {rioxarray.open_rasterio(path).sel(band=1)}"
        )
        raise ParameterError(what, rule="must have one band, or a name for each", value=f"{len(names)} bands", fix=fix)
    return xr.Dataset({name: open_band(name, k)[name] for k, name in enumerate(names, 1)}, attrs=attrs)


def select_map(maps: xr.Dataset, names: Sequence[str], what: str) -> xr.DataArray:
    """Return the first variable with one of these names, or the only map of the dataset."""
    if (named := find_map(maps, names, what)) is not None:
        return named
    candidates = [str(name) for name, values in maps.data_vars.items() if values.ndim >= 2]
    if len(candidates) != 1 or candidates[0] in _QUANTITIES:
        fix = "open the file with xarray, and pass the variable that you mean"
        raise ParameterError(
            what, rule=f"needs a variable {names[0]!r}", value=join_names(candidates) or "no map", fix=fix
        )
    return standardise_map(maps, candidates[0], what)


def find_map(maps: xr.Dataset, names: Sequence[str], what: str) -> xr.DataArray | None:
    """Return the first variable with one of these names; None if there is none."""
    name = next((name for name in names if name in maps.variables and maps[name].ndim >= 2), None)
    return None if name is None else standardise_map(maps, name, what)


def standardise_map(maps: xr.Dataset, name: str, what: str) -> xr.DataArray:
    """Return one variable on (y, x), north-up and in Dask chunks, with no coordinates but those of its grid."""
    values = maps[name]
    values = values.squeeze([dim for dim in values.dims if dim not in ("y", "x") and values.sizes[dim] == 1])
    if set(values.dims) != {"y", "x"} or not {"y", "x"} <= set(values.coords) or not values.size:
        fix = "select one time or band, and name the coordinates y and x"
        raise ParameterError(what, rule="must be one map on (y, x)", value=dict(values.sizes), fix=fix)
    values = order_dimensions(values)
    values = reorder(values.assign_coords(mapping=_find_mapping(maps, values, what)), unusual_axes(values))
    geobox = grid.geobox_of(values)
    if not ground.is_map(geobox):
        fix = "reproject it to the map of the velocities, or pass it as a GeoTIFF, which is reprojected"
        raise GridError(what, rule="must lie on a map in metres, not in degrees", value=geobox.crs, fix=fix)
    variable = values.variable if values.chunks else values.variable.chunk(CHUNK_CELLS)
    variable = variable if name == "flag" else decode(variable, what)
    attrs = {key: value for key, value in variable.attrs.items() if key != "_FillValue"}
    return as_map(variable.data, geobox).assign_attrs(attrs)


def as_map(values: Any, geobox: GeoBox) -> xr.DataArray:
    """Georeference an array (y, x)."""
    return xr.DataArray(values, {name: coord.copy() for name, coord in _georeference(geobox).items()}, ("y", "x"))


def _find_mapping(maps: xr.Dataset, values: xr.DataArray, what: str) -> xr.Variable:
    """Find the coordinate system under any of the names that programs give it."""
    declared = values.attrs.get("grid_mapping") or values.encoding.get("grid_mapping")
    for name in (declared, "mapping", "spatial_ref", "crs"):
        if name in maps.variables and {"crs_wkt", "spatial_ref"} & set(maps[name].attrs):
            return xr.Variable((), np.int32(0), maps[name].attrs)
    # OGGM and older releases of BedMachine name it only in an attribute.
    crs = read_crs_text(maps.attrs) or read_crs_text(values.attrs) or values.odc.crs
    if crs is None:
        fix = advise("open it with xarray, and call {array.rio.write_crs('EPSG:...')}")
        raise GridError(what, rule="has no coordinate system", fix=fix)
    return xr.Variable((), np.int32(0), {"crs_wkt": read_crs(str(crs)).to_wkt()})


def to_metres(values: xr.DataArray, what: str, units: str | None = None) -> xr.DataArray:
    """Convert lengths to float32 metres. A map that declares no unit has `units`, or else metres."""
    declared = unit_of(values.attrs)
    if not (declared or units) and ground.map_unit(grid.geobox_of(values).crs) != 1:
        rule = "declares no unit, and its map is not in metres"
        raise ParameterError(what, rule=rule, fix=advise("give {units='ft'}", "{units='m'}"))
    if declared and units and read_factor(LENGTH, declared, what) != read_factor(LENGTH, units, "units"):
        raise ParameterError("units", rule=f"must be that of {what}, {declared!r}", value=units, fix="leave it out")
    decoded = decode_array(values, what, LENGTH, units or "")
    # Stores identify their input by its tasks, of which the product with 1 is one.
    metres = decoded.astype(np.float32) * np.float32(1)
    return metres.where(np.isfinite(metres)).assign_attrs(decoded.attrs, units="m")
