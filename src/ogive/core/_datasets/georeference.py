"""The georeference of other libraries' arrays, in the form that `geobox_of` reads: pixel centres and a grid mapping.

stackstac has no grid mapping, and by default labels each pixel with its top left corner. Only its attributes tell that.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pyproj
import xarray as xr
from affine import Affine

from ...errors import GridError
from .._inputs.untrusted import wrap_parse_errors
from .axes import Data

_MAPPINGS = ("mapping", "spatial_ref")
_TOLERANCE_PX = 1e-3


def read_georeference(data: Data, name: str) -> Data:
    """Return maps with a grid mapping and with coordinates at the centres of their pixels; the same object if they are.

    Raises
    ------
    GridError
        The array is from stackstac, and no longer tells whether its coordinates are corners or centres.
    """
    if not _is_image(data):
        return data
    shift = find_shift_to_centres(data)
    if shift is not None and any(shift):
        data = data.assign_coords(y=data["y"].values + shift[0], x=data["x"].values + shift[1])
    variables = _list_variables(data)
    if any(mapping in variables for mapping in _MAPPINGS):
        return data
    with wrap_parse_errors(f"{name}, coordinate system", GridError):
        crs = _find_crs(data)
    if crs is None:
        return data
    if shift is None and "epsg" in variables:
        half = abs(float(data["x"][1] - data["x"][0])) / 2
        if transform := _read_transform(data):  # after `coarsen`, corners are still off by half of the former pixel
            half = abs(transform.a) / 2
        write_crs = f"rio.write_crs({crs.to_epsg()})"
        raise GridError(
            name,
            rule="must tell whether x and y are corners or centres of pixels, but has lost the grid of stackstac",
            fix="in Python, import rioxarray. For corners, the default, pass "
            f"`cube.assign_coords(x=cube.x + {half:g}, y=cube.y - {half:g}).{write_crs}`; "
            f"for centres, `cube.{write_crs}`",
        )
    return data.assign_coords(spatial_ref=xr.Variable((), 0, {"crs_wkt": crs.to_wkt(), "spatial_epsg": crs.to_epsg()}))


def find_shift_to_centres(data: xr.Dataset | xr.DataArray) -> tuple[float, float] | None:
    """Return what y and x lack to be centres, by the transform in the attributes; None if that is not their grid."""
    transform = _read_transform(data)
    if transform is None:
        return None
    rows = (data["y"].values - transform.f) / transform.e
    columns = (data["x"].values - transform.c) / transform.a
    if not all(np.allclose(abs(np.diff(axis)), 1, rtol=0, atol=_TOLERANCE_PX) for axis in (rows, columns)):
        return None
    for fraction in (0.0, 0.5):
        corners = np.array([rows[0], columns[0]]) + fraction - 0.5
        if np.allclose(corners, corners.round(), rtol=0, atol=_TOLERANCE_PX):
            return fraction * transform.e, fraction * transform.a
    return None


def label_like(mask: xr.DataArray, like: Any) -> xr.DataArray:
    """Give a map the corner coordinates of the array whose grid it has, so that `like.where(mask)` aligns."""
    if not isinstance(like, xr.Dataset | xr.DataArray) or not _is_image(like):
        return mask
    shift = find_shift_to_centres(like)
    if shift is None or not any(shift) or mask.shape != (like.sizes["y"], like.sizes["x"]):
        return mask
    transform = list(_read_transform(like) or ())
    return mask.assign_coords(y=like["y"].values, x=like["x"].values).assign_attrs(transform=transform)


def _is_image(data: xr.Dataset | xr.DataArray) -> bool:
    """Return True for maps with coordinates. Velocities have readers of their own."""
    has_axes = all(axis in data.coords and data.sizes.get(axis, 0) > 1 for axis in ("y", "x"))
    return has_axes and "vx" not in _list_variables(data)


def _list_variables(data: xr.Dataset | xr.DataArray) -> Mapping[Any, xr.Variable]:
    return data.variables if isinstance(data, xr.Dataset) else dict(data.coords.variables)


def _read_attribute(data: xr.Dataset | xr.DataArray, name: str) -> Any:
    """Return an attribute of the data, or else of their first variable that has it."""
    owners = [data, *_list_variables(data).values()]
    return next((owner.attrs[name] for owner in owners if name in owner.attrs), None)


def _read_transform(data: xr.Dataset | xr.DataArray) -> Affine | None:
    """Return the transform with which stackstac has made an array. rioxarray keeps only `spec`, and files a list."""
    stated = getattr(_read_attribute(data, "spec"), "transform", None) or _read_attribute(data, "transform")
    if not isinstance(stated, Affine | tuple | list | np.ndarray) or len(stated) not in (6, 9):
        return None
    transform = Affine(*stated[:6])
    return transform if transform.a and transform.e else None


def _find_crs(data: xr.Dataset | xr.DataArray) -> pyproj.CRS | None:
    """Return the coordinate system from a CF grid mapping of any name, the coordinate `epsg` or the attribute `crs`."""
    variables = _list_variables(data)
    for variable in variables.values():
        if {"crs_wkt", "grid_mapping_name"} & variable.attrs.keys():
            return pyproj.CRS.from_cf(variable.attrs)
    if "epsg" in variables:
        return pyproj.CRS.from_epsg(variables["epsg"].values.item())
    stated = _read_attribute(data, "crs")
    return None if stated is None else pyproj.CRS.from_user_input(stated)
