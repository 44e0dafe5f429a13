"""The order of dimensions and the direction of axes."""

from collections.abc import Hashable, Mapping
from contextlib import suppress
from typing import TypeVar

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from xarray.core import indexing

from ..._advice import advise
from ...errors import GridError
from .. import grid

Data = TypeVar("Data", xr.Dataset, xr.DataArray)
Positions = slice | NDArray[np.intp]

UNSORTED_DATES = "unsorted_mid_date"
"""The name of `mid_date` in a run's matches that are not in order of time. As an index, it would give wrong slices."""
_ORDER = ("mid_date", "time", "band", "y", "x", "image_y", "image_x", "bnds")


def order_dimensions(data: Data) -> Data:
    """Put the dimensions of every variable into the usual order; unknown ones keep their positions.

    Examples
    --------
    >>> order_dimensions(xr.DataArray(np.zeros((2, 3, 4)), dims=("x", "y", "time"))).dims
    ('time', 'y', 'x')
    """
    coords = {name: _transpose(v) for name, v in data.coords.variables.items() if v.dims != _usual_order(v)}
    out = data.assign_coords(coords) if coords else data
    if isinstance(out, xr.DataArray):
        order = _usual_order(out.variable)
        return out if out.dims == order else out.transpose(*order, transpose_coords=False)
    maps = {name: _transpose(v) for name, v in out.data_vars.variables.items() if v.dims != _usual_order(v)}
    return out.assign(maps) if maps else out


def _usual_order(variable: xr.Variable) -> tuple[Hashable, ...]:
    ordered = iter(name for name in _ORDER if name in variable.dims)
    return tuple(next(ordered) if name in _ORDER else name for name in variable.dims)


def _transpose(variable: xr.Variable) -> xr.Variable:
    """Transpose a variable; if it was read by windows before the user transposed it, restore that."""
    out = variable.transpose(*_usual_order(variable))
    lazy = out._data
    if not isinstance(lazy, indexing.LazilyVectorizedIndexedArray):
        return out
    # xarray would index a transposed cube point by point, with several integers for each pixel.
    keys = [np.asarray(key) for key in lazy.key.tuple]
    if len(keys) != out.ndim or any(key.size != out.shape[k] or key.shape[k] != key.size for k, key in enumerate(keys)):
        return out
    windows = indexing.LazilyIndexedArray(lazy.array, indexing.OuterIndexer(tuple(key.ravel() for key in keys)))
    return xr.Variable(out.dims, windows, out.attrs, out.encoding)


def unusual_axes(data: xr.Dataset | xr.DataArray) -> dict[str, Positions]:
    """Find the axes that are not in the usual order, y descending and x ascending, and the positions that sort them.

    Cells that were picked from a map in any order are not a grid, and stay as they are.

    Examples
    --------
    >>> unusual_axes(xr.Dataset(coords={"y": [1.0, 2.0], "x": [3.0, 1.0, 2.0]}))
    {'y': slice(None, None, -1), 'x': array([1, 2, 0])}
    """
    axes: dict[str, Positions] = {}
    coords = data.coords.variables
    for name, sign in (("y", -1), ("x", 1)):
        if name not in data.indexes or data.sizes.get(name, 0) < 2 or coords[name].dtype.kind not in "fiu":
            continue
        values = sign * coords[name].values.astype(np.float64)
        if np.isnan(values).any():
            fix = advise("drop the cells without one", "use {reindex($name=...)} to widen the map", name=name)
            raise GridError(f"coordinate {name!r}", rule="must be a number in every cell", value="NaN", fix=fix)
        steps = np.diff(values)
        sorted_steps = np.diff(np.sort(values))
        if (steps < 0).all():
            axes[name] = slice(None, None, -1)
        elif (steps < 0).any() and np.allclose(sorted_steps, sorted_steps[0], rtol=1e-6, atol=0):
            axes[name] = np.argsort(values)
    return axes


def invert_order(axes: Mapping[str, Positions]) -> dict[str, Positions]:
    """Return the positions that restore the original order of sorted axes."""
    return {name: order if isinstance(order, slice) else np.argsort(order) for name, order in axes.items()}


def reorder(data: Data, axes: Mapping[str, Positions]) -> Data:
    """Reorder those of these axes that the data have, and renew the GeoTransform of their grid mapping."""
    fitting = {
        name: order
        for name, order in axes.items()
        if name in data.dims and (isinstance(order, slice) or order.size == data.sizes[name])
    }
    if not fitting:
        return data
    out = data.isel(fitting)
    # Single cells that were picked from a map have no grid.
    with suppress(GridError):
        if "mapping" in out.coords:
            out = out.assign_coords(mapping=grid.mapping(grid.geobox_of(out)))
    return out


def make_contiguous(dataset: xr.Dataset) -> xr.Dataset:
    """Make the maps in memory C-contiguous: NumPy sums in memory order, which would change the last bit."""
    strided = {
        name: variable.copy(data=np.ascontiguousarray(variable.values))
        for name, variable in dataset.data_vars.variables.items()
        if isinstance(variable._data, np.ndarray) and not variable._data.flags.c_contiguous
    }
    return dataset.assign(strided) if strided else dataset


def even_chunks(data: Data) -> Data:
    """Rechunk y and x so that only the last chunk is smaller than the others, as a store requires."""
    variables = data.data_vars.variables.values() if isinstance(data, xr.Dataset) else [data.variable]
    uneven = {
        name: max(sizes)
        for variable in variables
        for name, sizes in variable.chunksizes.items()
        if name in ("y", "x") and (sizes[0] < max(sizes) or len(set(sizes[:-1])) > 1)
    }
    if not uneven or isinstance(data, xr.DataArray):
        return data.chunk(uneven) if uneven else data
    lazy = {name: v for name, v in data.data_vars.variables.items() if v.chunks}
    return data.assign({name: v.chunk({d: n for d, n in uneven.items() if d in v.dims}) for name, v in lazy.items()})


def sort_windows(data: Data) -> Data:
    """Sort a series by time. Cubes and pairs keep their order: tables refer to them by position."""
    is_series = "time" in data.indexes and "time" in data.dims and "scene_id" not in data.coords
    if not is_series or data.indexes["time"].is_monotonic_increasing:
        return data
    return data.isel(time=np.argsort(data["time"].values, kind="stable"))


def sort_pairs(velocity: xr.Dataset) -> xr.Dataset:
    """Sort pairs by `mid_date`; those of the same date keep their order."""
    if velocity.indexes["mid_date"].is_monotonic_increasing:
        return velocity
    return velocity.isel(mid_date=np.argsort(velocity["mid_date"].values, kind="stable"))


def restore_pair_index(velocity: xr.Dataset) -> xr.Dataset:
    """Give pairs the index `mid_date` if their store keeps it as `UNSORTED_DATES`."""
    if UNSORTED_DATES not in velocity.variables:
        return velocity
    return velocity.assign_coords(mid_date=velocity.variables[UNSORTED_DATES]).drop_vars(UNSORTED_DATES)


def name_mapping(data: Data) -> Data:
    """Make the coordinate `mapping` the coordinate system of the maps, where another library has named another."""
    if not isinstance(data, xr.Dataset) or "vx" not in data.variables:
        return data
    # rioxarray keeps the name that a file gives it, such as ITS_LIVE's Polar_Stereographic.
    declared = data["vx"].encoding.get("grid_mapping") or data["vx"].attrs.get("grid_mapping")
    if not {"mapping", "spatial_ref"} & set(data.variables) and declared in data.coords:
        data = data.rename_vars({declared: "spatial_ref"})
    if "spatial_ref" not in data.variables:
        return data
    maps = data.data_vars.values()
    names = {v.encoding.get("grid_mapping") or v.attrs.get("grid_mapping") for v in maps if {"y", "x"} <= set(v.dims)}
    if "mapping" in data.variables and names != {"spatial_ref"}:
        return data
    out = data.drop_vars("mapping", errors="ignore").rename_vars(spatial_ref="mapping").set_coords("mapping").copy()
    for variable in out.data_vars.variables.values():
        if {"y", "x"} <= set(variable.dims):
            variable.encoding.pop("grid_mapping", None)
            variable.attrs["grid_mapping"] = "mapping"
    return out
