"""Grids are values: `odc.geo.GeoBox` in, `odc.geo.GeoBox` out.

The cube, the velocity and every window of them is a GeoBox; coordinates and the CF `mapping` variable are made from
it here and nowhere else. y comes before x, y descends, coordinates are pixel *centres*.
"""

import math
import warnings
from collections.abc import Mapping
from functools import cache
from threading import Lock
from typing import Any

import numpy as np
import pyproj
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import Advice, advise
from ..errors import GridError, MaskError
from ._affine import compose_affine
from ._crs import find_epsg, get_transformer
from ._year import YEAR_DAYS as YEAR_DAYS

SCHEMA_VERSION = 4
"""Version of the layout of the stores; raised with every change that an older reader would misread."""
_WARNINGS_LOCK = Lock()


def coarsen(geobox: GeoBox, step: int) -> GeoBox:
    """Return the grid of step x step pixel cells, anchored to the first pixel; incomplete cells are left out.

    Examples
    --------
    >>> grid = GeoBox((100, 84), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> coarsen(grid, 8).shape, coarsen(grid, 8).resolution.x
    (Shape2d(x=10, y=12), 80.0)
    """
    height, width = (int(n) // step for n in geobox.shape)
    return GeoBox((height, width), compose_affine(geobox.affine, Affine.scale(step)), geobox.crs)


def assert_mask(mask: xr.DataArray, velocity: xr.Dataset, name: str, *, true_on: str, made_by: str) -> None:
    """Refuse a mask that is not boolean, or not on the grid of the velocity.

    Parameters
    ----------
    mask : xr.DataArray
    velocity : xr.Dataset
    name, true_on, made_by : str
        Words for the error: the argument's name, the surface where it is True, and the call that makes such a mask.

    Raises
    ------
    GridError, MaskError
    """
    if mask.dims != ("y", "x") or any(
        mask.sizes[d] != velocity.sizes[d] or not np.allclose(mask[d].values, velocity[d].values, rtol=0, atol=1e-3)
        for d in ("y", "x")
    ):
        sizes = f"{dict(mask.sizes)} against y {velocity.sizes['y']}, x {velocity.sizes['x']}"
        raise GridError(
            name,
            rule="must lie on the (y, x) grid of the velocity",
            value=sizes,
            fix=advise(Advice("make it with ", made_by)),
        )
    if mask.dtype != bool:
        raise MaskError(name, rule=f"must be boolean, True on {true_on}", value=mask.dtype, fix="compare it first")


def read_cell_mask(mask: Any, cells: GeoBox | xr.Dataset, name: str) -> NDArray[np.bool_]:
    """Return the values (y, x) of a mask that selects some cells of a grid, given as a DataArray or a plain array.

    Raises
    ------
    MaskError
        It is not boolean, has another shape or other coordinates, or selects no cell.
    """
    axes = coordinates(cells) if isinstance(cells, GeoBox) else {dim: cells[dim].variable for dim in ("y", "x")}
    shape = (axes["y"].size, axes["x"].size)
    fix = advise("make it on that grid, with {ogive.masks.outlines}")
    is_labelled = isinstance(mask, xr.DataArray) and set(mask.dims) == {"y", "x"}
    values = np.asarray(mask.transpose("y", "x") if is_labelled else mask)
    if values.dtype != np.bool_ or values.shape != shape:
        rule = f"must be booleans of the result's {shape[0]} x {shape[1]} cells"
        raise MaskError(name, rule=rule, value=f"{values.dtype}, shape {values.shape}", fix=fix)
    for dim in (dim for dim in axes if is_labelled and dim in mask.coords):
        if not np.allclose(mask[dim].values, axes[dim].values, rtol=1e-12):
            raise MaskError(name, rule=f"must have the result's {dim}", value=mask[dim].values[0], fix=fix)
    if not values.any():
        raise MaskError(name, rule="must select at least one cell", value="all False", fix="leave it out")
    return values


def coordinates(geobox: GeoBox) -> dict[str, xr.Variable]:
    """Return the `y` and `x` variables of the pixel centres, with CF attributes that name their unit.

    Examples
    --------
    >>> feet = coordinates(GeoBox((2, 2), Affine(30, 0, 1000000, 0, -30, 200000), "EPSG:2263"))
    >>> feet["x"].values.tolist(), feet["x"].attrs["units"]
    ([1000015.0, 1000045.0], '0.304800609601219 metre')
    """
    height, width = geobox.shape
    a = geobox.affine
    if a.b or a.d:
        raise GridError("grid", rule="must not be rotated", value=tuple(a)[:6], fix="use a north-up grid")
    y = a.f + a.e * (np.arange(height) + 0.5)
    x = a.c + a.a * (np.arange(width) + 0.5)
    axis_attrs = _axis_attributes(str(geobox.crs)) if geobox.crs else _METRIC_AXES
    return {"y": xr.Variable("y", y, axis_attrs["Y"]), "x": xr.Variable("x", x, axis_attrs["X"])}


_METRIC_AXES = {
    a: {"units": "metre", "axis": a, "standard_name": f"projection_{a.lower()}_coordinate", "long_name": name}
    for a, name in (("Y", "Northing"), ("X", "Easting"))
}


@cache
def _axis_attributes(crs: str) -> dict[str, dict[str, str]]:
    """Return the CF attributes of both axes: metres, feet or degrees."""
    axes = {
        axis["axis"]: axis for axis in pyproj.CRS.from_user_input(crs).cs_to_cf() if axis.get("axis") in _METRIC_AXES
    }
    return {a: {name: axes.get(a, _METRIC_AXES[a])[name] for name in _METRIC_AXES[a]} for a in _METRIC_AXES}


def mapping(geobox: GeoBox) -> xr.Variable:
    """Build the CF grid mapping variable, with the extra attributes that ITS_LIVE, TICOI and GDAL read.

    It is rebuilt after every spatial operation, because clipping through other libraries drops half of it.
    """
    # affine 2 keeps NumPy's numbers, whose repr is "np.float64(...)".
    transform = " ".join(repr(float(number)) for number in geobox.affine.to_gdal())
    return xr.Variable((), np.int32(0), _describe_crs(str(geobox.crs)) | {"GeoTransform": transform})


@cache
def _describe_crs(name: str) -> dict[str, Any]:
    """Return the attributes of a grid mapping, with an empty `GeoTransform`."""
    crs = pyproj.CRS.from_user_input(name)
    # `crs_wkt` is WKT 2, as the CF conventions require.
    attrs: dict[str, Any] = {k: v for k, v in crs.to_cf().items() if isinstance(v, str | int | float)}
    attrs |= {
        "long_name": "coordinate system of the map",
        "spatial_ref": crs.to_wkt("WKT1_GDAL"),
        "proj4text": _to_proj4(crs),
        "GeoTransform": "",
    }
    if epsg := find_epsg(name):
        attrs["spatial_epsg"] = epsg
    if crs.utm_zone:
        attrs["utm_zone_number"] = int(crs.utm_zone[:-1])
    return attrs


def georeference(geobox: GeoBox) -> dict[str, xr.Variable]:
    """Return the coordinates `y`, `x` and `mapping`, which georeference arrays with dims (..., y, x)."""
    return {**coordinates(geobox), "mapping": mapping(geobox)}


def _to_proj4(crs: pyproj.CRS) -> str:
    # pyproj warns that PROJ.4 strings lose detail; TICOI reads nothing else. The filters belong to all threads.
    with _WARNINGS_LOCK, warnings.catch_warnings():
        warnings.simplefilter("ignore", UserWarning)
        return crs.to_proj4()


def geobox_of(obj: object) -> GeoBox:
    """Derive the grid of a cube, velocity, series or mask from its coordinates; a GeoBox is returned unchanged.

    Raises
    ------
    GridError
        No `y`/`x` coordinates, no coordinate system, or coordinates that are not evenly spaced.
    """
    if isinstance(obj, GeoBox):
        return obj
    if not isinstance(obj, xr.Dataset | xr.DataArray):
        rule = "must be a dataset, an array or a GeoBox"
        fix = advise("pass what {ogive.open_velocity} or {ogive.open_cube} gives")
        raise GridError("grid", rule=rule, value=type(obj).__name__, fix=fix)
    coords = obj.coords.variables
    for name in ("y", "x"):
        if name not in coords or coords[name].dims not in ((name,), ()) or coords[name].size < 1:
            raise GridError(
                "dataset", rule=f"needs a coordinate {name!r}", fix=advise("open it with {ogive.open_velocity}")
            )
        if not coords[name].dims:
            fix = f"select with a list, as in `isel({name}=[3])`"
            raise GridError("dataset", rule=f"needs the dimension {name!r}", value=dict(obj.sizes), fix=fix)
    # 1. The coordinate system; the mapping may be a coordinate or, in files of other software, a data variable.
    groups = (coords, obj.variables if isinstance(obj, xr.Dataset) else {})
    attrs = next((group[n].attrs for group in groups for n in ("mapping", "spatial_ref") if n in group), {})
    # Prefer `spatial_ref`, which is identical in stores of every version.
    wkt = attrs.get("spatial_ref") or attrs.get("crs_wkt")
    if not wkt:
        raise GridError(
            "dataset",
            rule="needs a grid mapping variable with crs_wkt",
            fix=advise("assign the coordinates of {ogive.grid.georeference(...)}"),
        )
    epsg = attrs.get("spatial_epsg")
    crs = f"EPSG:{int(epsg)}" if epsg else wkt
    # 2. Pixel sizes and corner, from the pixel centres; GeoTransform wins where the two differ only by rounding.
    text = str(attrs.get("GeoTransform", ""))
    c, a, _, f, _, e = (float(t) for t in text.split()) if text else (np.nan,) * 6
    steps = {}
    for name, declared_step in (("y", e), ("x", a)):
        values = coords[name].values.astype(float)
        step = float(values[-1] - values[0]) / (values.size - 1) if values.size > 1 else declared_step
        if values.size > 1 and np.abs(np.diff(values) - step).max() > 1e-6 * abs(step):
            raise GridError(f"coordinate {name!r}", rule="must be evenly spaced", fix="select whole slices only")
        # Keep the exact figure of the file: a spacing recovered by subtraction carries rounding noise.
        steps[name] = declared_step if math.isclose(step, declared_step, rel_tol=1e-9, abs_tol=1e-8) else step
    left, top = (float(coords[name].values[0]) - steps[name] / 2 for name in ("x", "y"))
    left = c if abs(left - c) <= 1e-6 else left
    top = f if abs(top - f) <= 1e-6 else top
    return GeoBox((obj.sizes["y"], obj.sizes["x"]), Affine(steps["x"], 0, left, 0, steps["y"], top), crs)


def points_on(points: Mapping[str, tuple[float, float]], own: GeoBox, other: GeoBox) -> dict[str, tuple[float, float]]:
    """Transform named points from the coordinate system of the grid `own` to that of `other`.

    Examples
    --------
    >>> utm = GeoBox((2, 2), Affine(100, 0, 500000, 0, -100, 7000000), "EPSG:32606")
    >>> x, y = points_on({"a": (500000.0, 7000000.0)}, utm, GeoBox((2, 2), utm.affine, "EPSG:4326"))["a"]
    >>> round(x, 6), round(y, 3)
    (-147.0, 63.129)
    """
    if own.crs == other.crs:
        return dict(points)
    transformer = get_transformer(str(own.crs), str(other.crs))
    return {name: tuple(map(float, transformer.transform(*point))) for name, point in points.items()}  # type: ignore[misc]


def pair_days(velocity: xr.Dataset) -> xr.DataArray:
    """Return the time baseline of each pair [days], on mid_date; for a stack, the mean over its pairs.

    Examples
    --------
    >>> dates = {f"acquisition_date_img{k}": ("mid_date", np.array([d], "M8[ns]")) for k, d in
    ...          ((1, "2020-01-01"), (2, "2020-01-13"))}
    >>> pair_days(xr.Dataset(dates)).values.tolist()
    [12.0]
    """
    if "stack_count" in velocity:
        return velocity["date_dt"].astype(np.float64)
    span = velocity["acquisition_date_img2"] - velocity.variables["acquisition_date_img1"]
    return (span / np.timedelta64(86400, "s")).rename(None)
