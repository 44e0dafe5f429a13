"""Velocity maps without a layout of their own: GeoTIFFs, one component a file or a band, and netCDF files by CF.

They seldom say all that a velocity needs. What the file leaves out is taken from its name where public products call
their files so, else from the caller, else the file is refused.
"""

import glob
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import pyproj
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid
from ..core._dates import list_dates, readings
from ..core._tables.units import metres_per
from ..core.ground import GROUND, LENGTHS
from ..errors import GridError, StoreError
from ._assembly import ERRORS, assemble
from ._cf import (
    choose_components,
    find_bounds,
    is_geographic,
    name_axes,
    other_dimensions,
    read_component,
    read_periods,
)
from ._degrees import project_maps
from ._file_names import component_in, product_of
from ._grids import Sheet, common_lengths, common_projection, on_grid, projection_of, stack_maps
from ._own_rasters import PERIOD as PERIOD
from ._own_rasters import split_dates
from ._readings import Given, open_geotiff, open_raw, periods, read_lengths, reading_of
from ._zeros import mask_zeros

GEOTIFF = (".tif", ".tiff")
_TYPES = dict.fromkeys(("vx", "vy", *ERRORS), (np.float32, np.nan))


def is_geotiff(path: str) -> bool:
    """Test whether the path is that of a GeoTIFF, also in a URL that is signed."""
    return path.split("?")[0].lower().endswith(GEOTIFF)


def is_map(raw: xr.Dataset) -> bool:
    """Test whether a netCDF file holds one map of a velocity, or one component of it."""
    return any(not other_dimensions(array) for array in _components(raw))


def has_maps(raw: xr.Dataset, given: Given) -> bool:
    """Test whether a netCDF file holds such maps along time.

    Maps called `vx` and `vy` count only with their periods: without, they are a cube that has lost its dates.
    """
    return any(
        len(other_dimensions(array)) == 1
        and (array.name not in ("vx", "vy") or given.dates is not None or find_bounds(raw, array) is not None)
        and not str(array.name).startswith(("vx_", "vy_"))
        for array in _components(raw)
    )


def _components(raw: xr.Dataset) -> list[xr.DataArray]:
    maps = [array for array in raw.data_vars.values() if {"y", "x"} <= set(array.dims)]
    return [array for array in maps if read_component(str(array.name), array.attrs) in ("vx", "vy")]


def open_maps(paths: Sequence[str], given: Given) -> xr.Dataset:
    """Open velocity maps as a pair each, from single files or files whose names differ in the component alone.

    Raises
    ------
    StoreError
        A component, its unit or the dates of a map are not known.
    GridError
        No coordinate system, files on several grids, or a grid in degrees whose components have no stated direction.
    """
    is_displacement = metres_per(given.units or "") is not None
    given = given._replace(units=f"{given.units}/yr") if is_displacement else given
    sheets = []
    dates = []
    for group in _group_files(paths):
        found = _sheets([_parts(path, given) for path in group])
        sheets += found
        if given.dates is None:
            dates += [_dates(group, sheet, len(found)) for sheet in found]
    bounds = np.stack(dates) if given.dates is None else periods(given.dates, len(sheets))
    maps, box = stack_maps(sheets, _TYPES)
    if is_displacement:
        years = np.diff(bounds)[..., None] / np.timedelta64(1, "D") / grid.YEAR_DAYS
        maps = {name: values / (abs(years) if name in ERRORS else years) for name, values in maps.items()}
    if box.crs and box.crs.geographic:
        # Zeros that stand for gaps must go before they are mixed with their neighbours.
        maps, box = project_maps(mask_zeros(xr.Dataset(maps), paths[0]).data_vars, box, paths[0])
    if any(sheet.geographic for sheet in sheets):
        maps = _along_axes(maps, box, [sheet.geographic for sheet in sheets])
    products = [product_of(sheet.path) for sheet in sheets]
    source = np.array([product.name if product else "unknown" for product in products], object)
    pairs = {f"acquisition_date_img{k}": bounds[:, k - 1] for k in (1, 2)}
    velocity = assemble(maps, pairs, box, source, layout="velocity maps", path=", ".join(paths[:3]))
    return velocity.assign_attrs(common_projection(sheets) | common_lengths(sheets))


def _along_axes(maps: dict[str, xr.DataArray], box: GeoBox, geographic: list[bool]) -> dict[str, xr.DataArray]:
    """Turn the pairs whose components point to true east and north onto the axes of the map."""
    axes = grid.coordinates(box)
    (_, rows, columns) = maps["vx"].data.chunks
    y = da.from_array(axes["y"].values, (rows,))
    x = da.from_array(axes["x"].values, (columns,))
    north = da.blockwise(
        _convergence, "yx", y, "y", x, "x", crs=str(box.crs), align_arrays=False, meta=np.empty((0, 0))
    )
    angle = xr.DataArray(da.where(np.array(geographic)[:, None, None], north, 0.0), dims=maps["vx"].dims)
    cos, sin = (angle.copy(data=function(angle.data)) for function in (np.cos, np.sin))
    turned = {"vx": cos * maps["vx"] - sin * maps["vy"], "vy": sin * maps["vx"] + cos * maps["vy"]}
    if set(ERRORS) <= maps.keys():  # one error alone says nothing of the turned components
        for name, other in (ERRORS, ERRORS[::-1]):
            turned[name] = ((cos * maps[name]) ** 2 + (sin * maps[other]) ** 2) ** 0.5
    return turned


def _convergence(y: NDArray[Any], x: NDArray[Any], crs: str) -> NDArray[Any]:
    """Return the angle from the y axis of a map to true north, anticlockwise [radian]."""
    projection = pyproj.Proj(crs)
    x, y = np.meshgrid(x, y)
    factors = projection.get_factors(*projection(x, y, inverse=True))
    return np.asarray(np.radians(factors.meridian_convergence))


def _group_files(paths: Sequence[str]) -> list[list[str]]:
    """Return the files of each map: the given ones, and those beside them that hold its other components."""
    groups: dict[str, list[str]] = defaultdict(list)
    for path in paths:
        groups[_common_name(path)].append(path)
    return [given + _beside(common, given) for common, given in groups.items()]


def _common_name(path: str) -> str:
    """Return the path with `*` for the component that it names, which all files of one map share."""
    stem = Path(path).stem
    suffix = Path(path).suffix
    component = component_in(stem)
    if component is None:
        return path
    start, end = component.span
    return str(Path(path).with_name(f"{stem[:start]}*{stem[end:]}{suffix}"))


def _beside(common: str, given: list[str]) -> list[str]:
    """List the files of the same map that lie next to the given ones."""
    if common in given or not Path(given[0]).is_file():
        return []
    pattern = "*".join(map(glob.escape, Path(common).name.split("*")))
    return [
        path
        for path in sorted(map(str, Path(common).parent.glob(pattern)))
        if _common_name(path) == common and path not in given
    ]


def _parts(path: str, given: Given) -> list[Sheet]:
    """Read the components in one file, lazily: a sheet for each of its times."""
    if not is_geotiff(path):
        return _read_sheets(
            xr.decode_cf(name_axes(open_raw(path)), decode_times=False, decode_coords=False), path, given
        )
    sheets = [sheet for bands in split_dates(open_geotiff(path), path) for sheet in _read_sheets(bands, path, given)]
    return (
        sheets if len(sheets) == 1 else [sheet._replace(period=tuple(periods(sheet.dates, 1)[0])) for sheet in sheets]
    )


def _read_sheets(raw: xr.Dataset, path: str, given: Given) -> list[Sheet]:
    """Read the components among the variables or bands of a file."""
    # 1. Which variable or band holds which component, by its own name or else by that of the file.
    arrays = {str(name): array for name, array in raw.data_vars.items() if {"y", "x"} <= set(array.dims)}
    kept = choose_components(arrays, path)
    if not kept and len(arrays) == 1 and (component_of_file := component_in(Path(path).stem)):
        kept = {component_of_file.name: next(iter(arrays))}
    if not kept:
        shown_names = [str(array.attrs.get("long_name", name)) for name, array in arrays.items()]
        raise StoreError(
            path,
            rule="does not say which component of the velocity it holds",
            value=", ".join(shown_names)[:200],
            fix="call the files NAME_vx.tif and NAME_vy.tif, or the bands vx and vy",
        )
    # 2. Their maps on one grid, and how their numbers become velocities.
    box, raw = on_grid(raw.drop_vars(arrays.keys() - set(kept.values())), path, given.crs, degrees=True)
    product = product_of(path)
    conversions = {}
    for component, name in kept.items():
        attrs = {**raw.attrs, **raw[name].attrs}
        unit = product.unit if product else ""
        conversions[component] = reading_of(component, raw[name].variable, path, given, attrs=attrs, default=unit)
    vectors = [raw[kept[component]] for component in ("vx", "vy") if component in kept]
    geographic = any(is_geographic(array.attrs) for array in vectors)
    lengths = read_lengths(raw).get(LENGTHS, "")
    if box.crs and box.crs.geographic:
        if vectors and not geographic and given.crs is None:
            raise _make_direction_error(path, box)
        geographic = True
        lengths = GROUND
    # Components to true east and north are the same on every map.
    projection = "" if geographic else projection_of(raw, given.crs).get("projection", "")
    tags = tuple(str(raw.attrs[tag]) for tag in PERIOD if tag in raw.attrs)
    # 3. One sheet for each time.
    along = list(dict.fromkeys(dim for name in kept.values() for dim in other_dimensions(raw[name])))
    if len(along) > 1 or any(other_dimensions(array) != along for array in vectors):
        rule = "must have its components on x, y and at most one common axis of time"
        raise StoreError(path, rule=rule, value=", ".join(along), fix="select one level, and save the file again")
    leading = max((raw[name] for name in kept.values()), key=lambda array: array.size)
    bounds = read_periods(raw, leading, path) if given.dates is None else None
    sheets = []
    for k in range(raw.sizes[along[0]] if along else 1):
        maps = {}
        for component, name in kept.items():
            variable = raw.variables[name]
            one = variable.isel({dim: k if dim in along else 0 for dim in variable.dims if dim not in ("y", "x")})
            maps[component] = one.transpose("y", "x")
        period = () if bounds is None else tuple(bounds[k])
        sheets.append(Sheet(maps, conversions, box, path, tags, period, projection, geographic, lengths))
    if not sheets:
        raise StoreError(path, rule="has no map", value=f"{along[0]} of length 0", fix="select other dates")
    return sheets


def _make_direction_error(path: str, box: GeoBox) -> GridError:
    """Return the error for components on a grid in degrees, which may still be those of an earlier map."""
    fix = advise(
        "say with {open_velocity(..., crs='EPSG:$code')} that they point to true east and north",
        "open the original, if the file was reprojected, as Earth Engine does by default",
        code=(box.crs and box.crs.epsg) or 4326,
    )
    return GridError(path, rule="lies on a grid in degrees, and must say where vx and vy point", value=box.crs, fix=fix)


def _sheets(files: Sequence[Sequence[Sheet]]) -> list[Sheet]:
    """Return the maps of files that hold the components of one velocity."""
    first = files[0]
    for parts in files:
        if len(parts) != len(first) or any(
            a.period and b.period and a.period != b.period for a, b in zip(first, parts, strict=True)
        ):
            raise StoreError(parts[0].path, rule=f"must have the times of {first[0].path}", fix="cut both files alike")
    return [_sheet(parts) for parts in zip(*files, strict=True)]


def _sheet(parts: Sequence[Sheet]) -> Sheet:
    """Join the files of one map; if two hold one component, the first counts."""
    first = parts[0]
    for part in parts:
        if part.box != first.box:
            raise GridError(part.path, rule=f"must have the grid of {first.path}", value=str(part.box)[:200])
    maps, conversions = (
        {name: value for part in reversed(parts) for name, value in getattr(part, kind).items()}
        for kind in ("maps", "readings")
    )
    if absent := [name for name in ("vx", "vy") if name not in maps]:
        fix = "put both components into one file or folder, as NAME_vx.tif and NAME_vy.tif"
        raise StoreError(first.path, rule=f"has no {absent[0]}, nor has a file beside it", fix=fix)
    stated = {
        field: next(filter(None, (getattr(part, field) for part in parts)), getattr(first, field))
        for field in ("dates", "period", "projection", "geographic", "lengths")
    }
    return first._replace(maps=maps, readings=conversions, **stated)


def _dates(paths: Sequence[str], sheet: Sheet, count: int) -> NDArray[np.datetime64]:
    """Return the first and last date of one of `count` maps: from time bounds, else from its name and tags."""
    if sheet.period:
        return np.array(sheet.period, "M8[ns]")
    if count > 1:
        fix = advise("say the dates of each: {open_velocity(..., dates=[('2018-03-04', '2018-04-05'), ...])}")
        raise StoreError(paths[0], rule="has several maps, but no time bounds", value=f"{count} maps", fix=fix)
    name = Path(paths[0].partition("?")[0]).name
    named = np.array(list_dates(name), "M8[ns]")
    tagged = periods(sheet.dates, 1)[0] if len(sheet.dates) == 2 else named
    fix = advise("say them: {open_velocity(..., dates=('2018-03-04', '2018-04-05'))}")
    if len(tagged) != 2:
        value = ", ".join(str(day.date()) for day in readings(name)) or "none"
        raise StoreError(paths[0], rule="must name two dates, of the first and the last image", value=value, fix=fix)
    if len(named) != 2:
        return tagged
    if (np.abs(np.sort(named) - tagged) > np.timedelta64(1, "D")).any() and tagged is not named:
        value = " and ".join("{} to {}".format(*dates.astype("M8[D]")) for dates in (named, tagged))
        raise StoreError(paths[0], rule="has other dates in its name than in its tags", value=value, fix=fix)
    return named
