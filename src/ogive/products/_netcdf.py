"""netCDF as the CF conventions have it, written by the process that was asked for it, whoever computes the values."""

import io
from collections.abc import Iterator, Mapping
from importlib.metadata import version
from pathlib import Path
from typing import Any

import numpy as np
import xarray as xr
from dask.array.core import slices_from_chunks
from dask.base import compute, is_dask_collection

from ..core import grid, ground, provenance
from ..core._attrs import UTC
from ..core._runtime.extras import assert_installed
from ..errors import StoreError
from ..formats._itslive import DAYS
from ..formats._pictures import export_crs

COMPRESSED = {"zlib": True, "complevel": 4, "shuffle": True}
_VALUES = ("flag_masks", "flag_values", "missing_value", "valid_min", "valid_max", "valid_range")
"""Attributes that hold values of their variable, and so have its type."""
_SINCE_DATE = ("dx", "dy", "d_error")
"""Variables that count from the coordinate `reference_date`, which is nothing to the others."""


def layout(dataset: xr.Dataset) -> tuple[xr.Dataset, dict[str, dict[str, Any]]]:
    """A velocity or a series with the attributes that netCDF can hold, and how its variables are encoded.

    Raises
    ------
    GridError
        The dataset has no coordinate system.
    """
    out = dataset.drop_vars("spatial_ref", errors="ignore").drop_encoding()
    geobox = grid.geobox_of(dataset)
    out = out.assign_coords(grid.georeference(geobox))
    if is_picture := ground.is_picture_grid(geobox):
        local = dict.fromkeys(("crs_wkt", "spatial_ref"), export_crs(geobox.crs))
        out["mapping"].attrs = {name: out["mapping"].attrs[name] for name in ("long_name", "GeoTransform")} | local
        for axis in ("y", "x"):
            out[axis].attrs["long_name"] = f"{axis} in the pictures"
    # Letters of a fixed number: few readers know texts of any length.
    texts = {name: v.copy(data=np.asarray(v.values, str)) for name, v in out.variables.items() if v.dtype.kind in "OTU"}
    out = out.assign(texts)
    title = "; ".join(str(v.attrs.get("long_name", name)) for name, v in dataset.data_vars.items())
    given = {
        "Conventions": "CF-1.11",
        "title": title,
        **dataset.attrs,
        "history": history(dataset.attrs, "export.to_netcdf"),
    }
    out.attrs = storable({k: v for k, v in given.items() if not (is_picture and k == "proj4")})
    for variable in out.variables.values():
        known = {k: v for k, v in variable.attrs.items() if k not in ("grid_mapping", "coordinates")}
        variable.attrs = storable(known, variable.dtype) | (UTC if variable.dtype.kind == "M" else {})
    # Without `mapping`, which is no coordinate to the conventions, and texts, over which Iris stumbles: xarray names
    # them for the whole file, and finds them there.
    apart = {"mapping", "time_bnds", *texts, *out.dims}
    beside = [str(name) for name in out.coords if name not in apart]
    for name, array in out.data_vars.items():
        own = [other for other in beside if set(out[other].dims) <= set(array.dims)]
        own = [other for other in own if other != "reference_date" or name in _SINCE_DATE]
        array.encoding["coordinates"] = " ".join(own) or None
    encoding = {str(name): _encoding(str(name), variable) for name, variable in out.variables.items()}
    if "time_bnds" in out:
        out["time"].attrs["bounds"] = "time_bnds"
        # Units and calendar are those of the axis.
        encoding["time_bnds"] = {"dtype": "float64", "_FillValue": None}
        out["time_bnds"].attrs = {}
    return out, encoding


def _encoding(name: str, variable: xr.Variable) -> dict[str, Any]:
    """Type, fill value and chunks of a variable in the file."""
    code: dict[str, Any] = {"_FillValue": None}
    if variable.dtype.kind == "U":
        code["dtype"] = "S1"
    elif variable.dtype.kind == "M":
        code |= DAYS
    elif variable.dtype.kind == "f" and name not in ("x", "y"):
        code["_FillValue"] = np.array(np.nan, variable.dtype)[()]
    elif name.startswith("chip_size"):
        code["_FillValue"] = np.uint16(0)
    if {"y", "x"} <= set(variable.dims):
        code |= {"grid_mapping": "mapping", **COMPRESSED}
        # As wide as the usual block: a chunk is compressed anew for every block that writes into it.
        code["chunksizes"] = tuple(min(n, 128) if d in ("y", "x") else 1 for d, n in variable.sizes.items())
    return code


def storable(attrs: Mapping[Any, Any], dtype: Any = None) -> dict[str, Any]:
    """Attributes that netCDF can hold: texts, numbers and lists of numbers as they are, all else as texts.

    Parameters
    ----------
    attrs : mapping
        From memory, a store or a file: lists may be arrays or not.
    dtype : dtype, optional
        Type of the variable that they belong to; that of its flags, too.

    Examples
    --------
    >>> storable({"flag_masks": [1, 2], "bands": [4.5], "is_new": True}, np.dtype("uint16"))
    {'flag_masks': array([1, 2], dtype=uint16), 'bands': array([4.5]), 'is_new': 'True'}
    """
    out: dict[str, Any] = {}
    for name, value in attrs.items():
        # As objects, because lists of lists may have no common length.
        items = np.array(value, object)
        if items.ndim > 1 or not items.size or not all(_is_number(item) for item in items.flat):
            out[str(name)] = str(value)
        elif name in _VALUES and dtype is not None and np.dtype(dtype).kind in "iuf":
            out[str(name)] = np.asarray(value).astype(dtype)
        else:
            out[str(name)] = np.asarray(value) if items.ndim else value
    return out


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float | np.integer | np.floating) and not isinstance(value, bool)


def history(attrs: Mapping[Any, Any], last: str) -> str:
    """The steps behind a dataset and the last one, in a line before those that it has from elsewhere.

    Examples
    --------
    >>> origin = {"provenance": '{"steps": [{"step": "filters.fill"}]}', "history": "cdo copy"}
    >>> history(origin, "export.to_ticoi").split(": ", 1)[1]
    'filters.fill, export.to_ticoi (parameters: see provenance)\\ncdo copy'
    """
    origin = provenance.without_versions(attrs).get("provenance", {})
    steps = [str(step["step"]) for step in origin.get("steps", [])]
    if "method" in attrs:
        steps.append(f"invert {attrs['method']}")
    line = f"ogive {version('ogive')}: {', '.join([*steps, last])} (parameters: see provenance)"
    return "\n".join([line, *([str(attrs["history"])] if "history" in attrs else [])])


def spans(array: xr.DataArray) -> Iterator[dict[str, slice]]:
    """The slices of each chunk; all of it if it has no chunks."""
    for slices in slices_from_chunks(array.chunks or tuple((size,) for size in array.shape)):
        yield dict(zip(map(str, array.dims), slices, strict=True))


class _Later:
    """Takes what xarray writes into a file: what is in memory at once, what is lazy not yet."""

    def __init__(self) -> None:
        self.lazy: dict[str, tuple[Any, Any]] = {}
        """Values and their place in the file, by the name of the variable."""

    def add(self, source: Any, target: Any, region: Any = None) -> None:
        """Called by xarray for each variable."""
        if is_dask_collection(source):
            self.lazy[target.variable_name] = source, target
        else:
            target[region or ...] = source


class _GuardedFile(io.FileIO):
    """A file whose writes never fail for HDF5, which crashes the interpreter after one that does.

    From the first failure on, writes are kept in memory, so that HDF5 can read them back and close the file.
    """

    def __init__(self, path: Path) -> None:
        super().__init__(path, "w+")
        self._error: OSError | None = None
        self._unwritten: list[tuple[int, bytes]] = []

    def check(self) -> None:
        """Raise the first failure, if there was one."""
        if self._error is not None:
            raise self._error

    def write(self, data: Any) -> int:
        content = memoryview(data).cast("B")
        start = self.tell()
        done = 0
        try:
            while self._error is None and done < len(content):
                done += super().write(content[done:])
        except OSError as error:
            self._error = error.with_traceback(None)
        if self._error is not None:
            self._unwritten.append((start, bytes(content)))
            self.seek(start + len(content))
        return len(content)

    def readinto(self, buffer: Any) -> int:
        target = memoryview(buffer).cast("B")
        start = self.tell()
        count = super().readinto(target) or 0
        if self._error is None:
            return count
        target[count:] = bytes(len(target) - count)
        for at, content in self._unwritten:
            first = max(at, start)
            end = min(at + len(content), start + len(target))
            if first < end:
                target[first - start : end - start] = content[first - at : end - at]
        self.seek(start + len(target))
        return len(target)

    def truncate(self, size: int | None = None) -> int:
        try:
            return super().truncate(size)
        except OSError as error:
            self._error = self._error or error.with_traceback(None)
            return size or 0


def write_netcdf(out: xr.Dataset, encoding: dict[str, dict[str, Any]], part: Path) -> None:
    """A netCDF-4 file, block after block.

    `Dataset.to_netcdf` lets the workers of a cluster write into the file, which those with another disk do not see.

    Raises
    ------
    StoreError
        h5netcdf or h5py is not installed.
    """
    assert_installed("netCDF", "h5netcdf", "h5py", extra="netcdf", error=StoreError)
    import h5netcdf

    with _GuardedFile(part) as file:
        # Not with `H5NetCDFStore.open`: that of xarray 2025.7 refuses an empty file object, even for writing.
        with h5netcdf.File(file, "w", decode_vlen_strings=True) as netcdf:
            store = xr.backends.H5NetCDFStore(netcdf, mode="w", lock=False)
            later = _Later()
            out.dump_to_store(store, writer=later, encoding=encoding)
            _write_blocks(out, later, file)
        file.check()


def _write_blocks(out: xr.Dataset, later: _Later, file: _GuardedFile) -> None:
    whole = max(later.lazy, key=lambda name: out[name].ndim, default=None)
    for block in () if whole is None else spans(out[whole]):
        file.check()
        places = {
            name: tuple(block.get(str(dim), slice(None)) for dim in out[name].dims)
            for name in later.lazy
            # One that lacks a dimension belongs to that dimension's first block.
            if all(at.start == 0 for dim, at in block.items() if dim not in out[name].dims)
        }
        values = compute(*(later.lazy[name][0][place] for name, place in places.items()))
        for (name, place), value in zip(places.items(), values, strict=True):
            later.lazy[name][1][place] = value
