"""Points with heights and times, from ICESat-2 or any table, and the heights of DEMs at them."""

import glob
import logging
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import grid as grids
from ..core._crs import get_transformer
from ..core._datasets import standard_input
from ..core._datasets.values import LENGTH, decode_array, decode_values
from ..core._files import expand_home
from ..core._inputs.arguments import accepts_text
from ..core._tables.dates import parse_date_columns
from ..errors import ParameterError, join_names
from ..scenes._places.files import names_file
from ..scenes.aoi import resolve_aoi
from ._altimetry.atl06 import NoPointsError, read_granule
from ._altimetry.sampling import sample_map
from ._altimetry.tables import read_table
from ._dems.units import HIGHEST_M
from .datums import ATTRIBUTE, ELLIPSOID, UNKNOWN, assert_comparable, datum_of, datum_shift, parse_datum

log = logging.getLogger("ogive")

_GRANULE_SUFFIXES = (".h5", ".hdf5")
_LARGE_ERROR_M = 10.0
"""Points with a larger error are worse than the DEMs that they are to check."""


@accepts_text
def read_altimetry(
    source: Any,
    *,
    datum: Any = None,
    to_datum: Any = None,
    geoid: Any = None,
    crs: Any = None,
    columns: Any = None,
    date: Any = None,
    aoi: Any = None,
    best_only: bool = True,
) -> gpd.GeoDataFrame:
    """Read points with heights and times: granules of ICESat-2 ATL06, or tables.

    Parameters
    ----------
    source : path or DataFrame, or several of them
        Granules (.h5), a folder of them, a pattern, text, Excel, Parquet or vector files, or frames such as those of
        SlideRule. Columns are found by their headings: `elevation`, `h_li`, `h_mean`, `height` or `z`; `lon` and `lat`,
        or `x` and `y`; `delta_time`, or dates as in `structure.front_positions`; `elevation_error`, `h_li_sigma` or
        `sigma`. A heading may carry a unit, as in "height [ft]", or be cut to the ten letters of a Shapefile.
    datum : str, optional
        The vertical datum of points whose own is unknown, as in `open_dems`. ICESat-2 has the ellipsoid.
    to_datum, geoid : optional
        The datum to convert to, and its grid, as in `open_dems`.
    crs : optional
        The coordinate system of `x` and `y`.
    columns : dict or list, optional
        Headings by their standard names, as in `{"elevation": "H_WGS"}`; or the names of the first columns of a text
        without headings, as in `["x", "y", "elevation"]`.
    date : optional
        The date of points that have none.
    aoi : optional
        Keep only the points in this area, in any form that `search` takes.
    best_only : bool
        Keep only the segments whose `atl06_quality_summary` is 0.

    Returns
    -------
    geopandas.GeoDataFrame
        Points with `time` (UTC; NaT if unknown), `elevation` and `elevation_error` [m] (NaN if unknown), and
        `vertical_datum`, which is in `attrs`, too. Points without a height or a position are left out. The error of a
        granule's segment combines `h_li_sigma` and `sigma_geo_h`. Warnings name each file that gives no point, with the
        reason, and the granules whose median error exceeds 10 m.

    Raises
    ------
    ParameterError
        A source cannot be read or lacks a column; no point is left; heights look like feet; or the datums differ.

    Examples
    --------
    >>> table = pd.DataFrame({"lon": [8.0], "lat": [46.5], "h_li": [2800.0], "delta_time": [86400.0]})
    >>> points = read_altimetry(table)
    >>> str(points["time"][0]), points.attrs["vertical_datum"]
    ('2018-01-02 00:00:00', 'ellipsoid')
    """
    region = None if aoi is None else resolve_aoi(aoi)
    points = _read_sources(_list_sources(source), region, crs, columns, best_only=best_only)
    if (points["elevation"] > HIGHEST_M).mean() > 0.05:
        rule = f"must be below {HIGHEST_M:,.0f} m"
        value = f"{points['elevation'].max():.0f}"
        raise ParameterError("heights", rule=rule, value=value, fix="if they are feet, write 'height [ft]' above them")
    if date is not None:
        (times,) = parse_date_columns([pd.Series([date])], [""], "date", ParameterError)
        points["time"] = points["time"].fillna(times.to_dates("date")[0])
    return _in_one_datum(points, parse_datum(datum), to_datum, geoid)


def _list_sources(source: Any) -> list[Path | pd.DataFrame]:
    """Return the frames and files that a source stands for."""
    if isinstance(source, pd.DataFrame):
        return [source]
    if isinstance(source, str | PathLike):
        path = Path(expand_home(source))
        if path.is_dir():
            files = sorted(file for file in path.rglob("*") if file.suffix.lower() in _GRANULE_SUFFIXES)
        else:
            files = [path] if names_file(path) else sorted(map(Path, glob.glob(str(path))))  # noqa: PTH207
        if not files:
            rule = "must be a file, a pattern, or a folder of granules (.h5)"
            raise ParameterError("altimetry", rule=rule, value=str(source), fix="check the path")
        return [*files]
    if isinstance(source, list | tuple):
        return [entry for part in source for entry in _list_sources(part)]
    fix = "pass a path, or convert it to a DataFrame"
    raise ParameterError("altimetry", rule="must be files or tables", value=type(source).__name__, fix=fix)


def _read_sources(
    sources: list[Path | pd.DataFrame], region: Any, crs: Any, columns: Any, *, best_only: bool
) -> gpd.GeoDataFrame:
    """Join the usable points of all sources, and report the sources that give none, or only poor ones."""
    parts: list[gpd.GeoDataFrame] = []
    empty: dict[str, list[str]] = {}
    imprecise = []
    for number, source in enumerate(sources, 1):
        name = source.name if isinstance(source, Path) else f"table {number}"
        try:
            if isinstance(source, Path) and source.suffix.lower() in _GRANULE_SUFFIXES:
                part = _select_usable(read_granule(source, best_only=best_only), region).assign(
                    **{ATTRIBUTE: ELLIPSOID}
                )
                if (error := part["elevation_error"].dropna().median()) > _LARGE_ERROR_M:
                    imprecise.append(f"{name} ({error:.0f} m)")
            else:
                part = _select_usable(read_table(source, crs, columns, best_only=best_only), region)
        except NoPointsError as reason:
            empty.setdefault(str(reason), []).append(name)
        except ParameterError as refusal:
            if isinstance(source, Path) and name not in str(refusal):
                refusal.reword(what=f"{name}, {refusal.what}")
            raise
        else:
            parts.append(part.to_crs(parts[0].crs) if parts else part)
    if not parts:
        reasons = (f"{join_names(names)}: {text}" for text, names in empty.items())
        rule = ". ".join(["must hold a point with a height and a position", *reasons])
        raise ParameterError("altimetry", rule=rule, fix="check the files and the area")
    for text, names in empty.items():
        log.warning("read_altimetry: no point from %s: %s", ", ".join(names), text)
    if imprecise:
        log.warning(
            "read_altimetry: the median errors that these granules state are too large to check a DEM: %s. In release "
            "001, sigma_geo_h allows for a position that is 100 m off. Fix: use the latest release of ATL06",
            join_names(imprecise),
        )
    return pd.concat(parts, ignore_index=True)


def _select_usable(points: gpd.GeoDataFrame, region: Any) -> gpd.GeoDataFrame:
    if points.empty:
        raise NoPointsError("it is empty")
    points = points[np.isfinite(points["elevation"] + points.geometry.x + points.geometry.y)]
    if points.empty:
        raise NoPointsError("all heights or positions are missing, or are fill values")
    if region is not None and (points := points[points.geometry.to_crs(4326).intersects(region)]).empty:
        raise NoPointsError("no usable point is in the area")
    return points


def _in_one_datum(points: gpd.GeoDataFrame, datum: str, to_datum: Any, geoid: Any) -> gpd.GeoDataFrame:
    """Name the unknown datums, and convert all points to one."""
    own = points[ATTRIBUTE].astype(object).fillna(UNKNOWN)
    own = own.map({name: parse_datum(name) for name in own.unique()})
    if datum != UNKNOWN and UNKNOWN not in set(own) and set(own) != {datum}:
        rule = "is for points whose own is unknown"
        fix = advise("pass {to_datum=$datum} to convert them", datum=repr(datum))
        raise ParameterError("datum", rule=rule, value=f"points above {own[own != datum].iloc[0]}", fix=fix)
    own = own.where(own != UNKNOWN, datum)
    datums = sorted(own.unique())
    if to_datum is None and len(datums) > 1:
        fix = advise("name unknown ones with {datum='ellipsoid'} or the like, and convert with {to_datum='ellipsoid'}")
        raise ParameterError("points", rule="must have one vertical datum", value=" and ".join(datums), fix=fix)
    target = datums[0] if to_datum is None else parse_datum(to_datum, "to_datum")
    for source in datums if target != UNKNOWN else ():
        assert_comparable(source, target, "points", "result")
        if source != target:
            selected = (own == source).to_numpy()
            points.loc[selected, "elevation"] += _shift_at(points[selected], source, target, geoid)
    points[ATTRIBUTE] = pd.Categorical.from_codes(np.zeros(len(points), np.int8), pd.Index([target]))
    points.attrs = {ATTRIBUTE: target}
    return points


def _shift_at(points: gpd.GeoDataFrame, source: str, target: str, geoid: Any) -> NDArray[np.float64]:
    return datum_shift(*locate_points(points, 4326), source, target, geoid)


def locate_points(points: gpd.GeoDataFrame, crs: Any) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return x and y of points in a coordinate system."""
    x, y = get_transformer(points.crs, crs).transform(points.geometry.x.tolist(), points.geometry.y.tolist())
    return np.array(x), np.array(y)


def convert_points(points: Any, datum: str, geoid: Any = None) -> gpd.GeoDataFrame:
    """Return points with their heights above the datum of some DEMs.

    Raises
    ------
    ParameterError
        Only one of the two datums is known, or a geoid grid is not at hand.
    """
    points = read_altimetry(points)
    assert_comparable(datum, points.attrs[ATTRIBUTE], "DEMs", "points")
    return _in_one_datum(points, UNKNOWN, datum, geoid)


@standard_input(directions="unused")
def sample_heights(dems: Any, points: Any, *, geoid: Any = None) -> xr.DataArray:
    """Interpolate the heights of DEMs at points, bilinearly. Only the windows around the points are read.

    Parameters
    ----------
    dems : xr.Dataset, xr.DataArray or path
        Heights on (time, y, x) or (y, x): a dataset with `elevation`, that variable, or a store.
    points : GeoDataFrame
        The result of `read_altimetry`, or anything that it reads without further arguments.
    geoid : path or dict, optional
        As in `open_dems`.

    Returns
    -------
    xr.DataArray
        Heights (time, point) or (point) [m] above the datum of the points, in the order of `read_altimetry(points)`.
        NaN outside the map and next to voids.

    Raises
    ------
    ParameterError
        Only one of the two datums is known, a geoid grid is not at hand, or no point lies on the map.
    """
    dems = open_result(dems)
    heights = dems["elevation"] if isinstance(dems, xr.Dataset) and "elevation" in dems else dems
    if not isinstance(heights, xr.DataArray) or not {"y", "x"} <= set(heights.dims):
        raise ParameterError("dems", rule="must hold a map of heights, `elevation`", fix="pass the result of open_dems")
    points = read_altimetry(points)
    source = datum_of(dems)
    target = points.attrs[ATTRIBUTE]
    assert_comparable(source, target, "DEMs", "points")
    values = sample_map(decode_array(heights, "dems", LENGTH), *locate_on_map(points, heights))
    is_sampled = np.isfinite(values).reshape(-1, len(points)).any(0)
    if source != target:
        values[..., is_sampled] += _shift_at(points[is_sampled], source, target, geoid)
    dims = (*(dim for dim in heights.dims if dim not in ("y", "x")), "point")
    coords = {
        name: coord.variable for name, coord in heights.coords.items() if coord.dims and set(coord.dims) <= set(dims)
    }
    attrs = {"long_name": "surface elevation", "units": "m", ATTRIBUTE: target}
    return xr.DataArray(values, coords, dims, "elevation", attrs)


def open_result(result: Any) -> Any:
    """Open a store that is given by its path; return anything else as it is."""
    if not isinstance(result, str | PathLike):
        return result
    from ..store import open_store

    return decode_values(open_store(str(expand_home(result))), "store")


def locate_on_map(
    points: gpd.GeoDataFrame, maps: xr.Dataset | xr.DataArray
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return x and y of points on a map.

    Raises
    ------
    ParameterError
        None of them lies on it.
    """
    grid = grids.geobox_of(maps)
    x, y = locate_points(points, str(grid.crs))
    left, bottom, right, top = grid.boundingbox
    if not ((x >= left) & (x <= right) & (y >= bottom) & (y <= top)).any():
        value = f"the first at {x[0]:.0f}, {y[0]:.0f}; the map covers {[round(edge) for edge in grid.boundingbox]}"
        fix = "check the coordinate system of the points, and the order of their columns"
        raise ParameterError("points", rule="must lie on the map, at least one", value=value, fix=fix)
    return x, y
