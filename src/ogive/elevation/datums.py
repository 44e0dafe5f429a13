"""Vertical datums: their names, and the conversion of heights between them.

    height above the ellipsoid = height above a geoid + height of that geoid

The height of a geoid comes from a grid file that PROJ is given by its path. So PROJ neither downloads a grid, nor
leaves heights unchanged for want of one, as it does when it chooses a transformation by itself.
"""

import os
import re
import sys
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pyproj
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core._files import expand_home
from ..errors import ParameterError

ELLIPSOID = "ellipsoid"
UNKNOWN = "unknown"
ATTRIBUTE = "vertical_datum"
"""The attribute that names the datum of a map of heights, or of a table of points."""

_SPELLINGS = {
    "EGM96": r"egm[-_ ]?(19)?96",
    "EGM2008": r"egm[-_ ]?(20)?08",
    "NAVD88": r"navd[-_ ]?88",
    ELLIPSOID: r"ellip|(?<![a-z])hae(?![a-z])|(cop[39]0|gl[13]|aw3d30)_e(?![a-z\d])",
}
_CONVERTED = r"geoid|orthometric|(?<![a-z])(m?[am]sl|adj)(?![a-z])"
"""Words for heights that were converted to or from some geoid."""
_GRID_FILES = {"EGM96": ("us_nga_egm96_15.tif", "egm96_15.gtx"), "EGM2008": ("us_nga_egm08_25.tif", "egm08_25.gtx")}
"""The names under which PROJ distributes the global geoids, today's first."""
_SYSTEM_FOLDERS = ("/usr/share/proj", "/usr/local/share/proj", "/opt/homebrew/share/proj")


def datum_in_name(name: str) -> str:
    """Return the datum that the name of a file or a column spells out; "unknown" if there is none, or several.

    Examples
    --------
    >>> [datum_in_name(name) for name in ("srtm_ellipsoid", "dem_EGM08", "dem_wgs84", "egm96_to_ellipsoid")]
    ['ellipsoid', 'EGM2008', 'unknown', 'unknown']
    """
    named = _list_datums(name)
    return named[0] if len(named) == 1 else UNKNOWN


def datum_of_file(name: str, published: Collection[str]) -> str:
    """Return the datum that a file's name spells out, else that of its product unless the name casts doubt on it.

    `published` holds the datums of all products that the name mentions.

    Examples
    --------
    >>> [datum_of_file(name, ["EGM96"]) for name in ("srtm", "SRTMGL1_E", "srtm_wgs84", "srtm_egm96_to_egm08")]
    ['EGM96', 'ellipsoid', 'unknown', 'unknown']
    """
    named = _list_datums(name)
    is_converted = re.search(_CONVERTED, name.lower()) or ("wgs84" in name.lower() and ELLIPSOID not in published)
    candidates = named or ([] if is_converted else list(set(published)))
    return candidates[0] if len(candidates) == 1 else UNKNOWN


def _list_datums(name: str) -> list[str]:
    return [datum for datum, pattern in _SPELLINGS.items() if re.search(pattern, name.lower())]


def parse_datum(datum: Any, what: str = "datum") -> str:
    """Return the usual spelling of a datum that is given by its name or its EPSG code. Other names stay as they are.

    Raises
    ------
    ParameterError
        It is neither a name nor the code of a coordinate system with heights, or it could be any geoid.

    Examples
    --------
    >>> [parse_datum(datum) for datum in ("WGS84", "EPSG:3855", 5773, "LN02 height", None)]
    ['ellipsoid', 'EGM2008', 'EGM96', 'LN02', 'unknown']
    """
    fix = "write 'ellipsoid', 'EGM96', 'EGM2008', or the name of a national datum"
    if isinstance(datum, int | pyproj.CRS) or (isinstance(datum, str) and re.match(r"(?i)epsg:|\d+$", datum)):
        try:
            name = datum_of_crs(pyproj.CRS.from_user_input(datum))
        except pyproj.exceptions.CRSError:
            name = UNKNOWN
        if name == UNKNOWN:
            raise ParameterError(what, rule="must be a coordinate system with heights", value=datum, fix=fix)
        return name
    if not isinstance(datum, str | None):
        raise ParameterError(what, rule="must be the name of a vertical datum", value=repr(datum), fix=fix)
    name = re.sub(r" height( \(.*\))?$", "", (datum or "").strip())
    if name.lower() in ("geoid", "orthometric", "msl", "sea level"):
        raise ParameterError(what, rule="must say which geoid, as they differ by metres", value=repr(datum), fix=fix)
    if re.fullmatch(r"wgs[-_ ]?84", name.lower()):
        return ELLIPSOID
    known = datum_in_name(name)
    return known if known != UNKNOWN or name.lower() in ("", UNKNOWN) else name


def datum_of_crs(crs: pyproj.CRS) -> str:
    """Return the vertical datum of a coordinate system; "unknown" if it has no heights."""
    vertical = crs.sub_crs_list[-1] if crs.is_compound else crs
    if vertical.is_vertical:
        return parse_datum(vertical.name)
    return ELLIPSOID if len(crs.axis_info) == 3 and not crs.is_geocentric else UNKNOWN


def datum_of(heights: xr.Dataset | xr.DataArray) -> str:
    """Return the datum that a map of heights declares, or the variable `elevation` of a dataset."""
    holders = (
        [heights["elevation"], heights] if isinstance(heights, xr.Dataset) and "elevation" in heights else [heights]
    )
    names = (holder.attrs.get(key) for key in (ATTRIBUTE, "vertical_crs") for holder in holders)
    return parse_datum(next(filter(None, names), None), ATTRIBUTE)


def assert_comparable(first: str, second: str, first_name: str, second_name: str) -> None:
    """Refuse two sets of heights of which only one has a known datum.

    Raises
    ------
    ParameterError
    """
    if (first == UNKNOWN) != (second == UNKNOWN):
        raise ParameterError(
            f"{first_name} and {second_name}",
            rule="must both have a known vertical datum, or neither: geoid and ellipsoid are up to 100 m apart",
            value=f"{first_name}: {first}, {second_name}: {second}",
            fix=advise(
                "name the datum of the $unknown when you open them, as in {datum='ellipsoid'}",
                unknown=first_name if first == UNKNOWN else second_name,
            ),
        )


def datum_shift(lon: Any, lat: Any, source: str, target: str, geoid: Any = None) -> NDArray[np.float64]:
    """Return the metres to add to heights above `source` to get heights above `target`.

    Parameters
    ----------
    lon, lat : array
        Positions [degrees].
    source, target : str
        Datums as `parse_datum` spells them.
    geoid : path or dict, optional
        See `find_geoids`.

    Raises
    ------
    ParameterError
        A grid is not at hand, cannot be read, or does not cover all positions.
    """
    shift = np.zeros(np.shape(lon))
    if source != target:
        files = find_geoids({source, target}, geoid)
        for datum, sign in ((source, 1), (target, -1)):
            if datum != ELLIPSOID:
                shift += sign * _geoid_height(files[datum], lon, lat)
    return shift


def find_geoids(datums: Collection[str], geoid: Any = None) -> dict[str, Path]:
    """Return the grid file of each of some datums, other than the ellipsoid.

    Parameters
    ----------
    datums : collection of str
    geoid : path or dict, optional
        Files of geoid heights above the WGS84 ellipsoid (GeoTIFF in degrees, or GTX) by the name of their datum. A
        single path serves the only geoid, or the only one that is not in PROJ's folders.

    Raises
    ------
    ParameterError
        A grid is not at hand, or a single path could serve several geoids.
    """
    files = {datum: _find_installed(datum) for datum in sorted(set(datums) - {ELLIPSOID})}
    if isinstance(geoid, Mapping):
        named = {parse_datum(datum, "geoid"): path for datum, path in geoid.items()}
        files |= {datum: _existing(path) for datum, path in named.items() if datum in files}
    elif geoid is not None and files:
        served = [datum for datum, file in files.items() if file is None or len(files) == 1]
        if len(served) != 1:
            fix = advise("pass {geoid={$datum: 'grid.tif'}}", datum=repr(next(iter(files))))
            raise ParameterError("geoid", rule="must say which datum it is for", value=" or ".join(files), fix=fix)
        files[served[0]] = _existing(geoid)
    for datum, file in files.items():
        if file is None:
            source = f"https://cdn.proj.org/{_GRID_FILES[datum][0]}" if datum in _GRID_FILES else "its geoid"
            raise ParameterError(
                f"vertical datum {datum}",
                rule="can be converted only with its geoid grid, which is not on this machine",
                value=f"heights above {' and '.join(sorted(datums))}",
                fix=advise("download $source and pass {geoid='path/to/grid.tif'}", source=source),
            )
    return {datum: file for datum, file in files.items() if file is not None}


def _existing(path: Any) -> Path:
    if not isinstance(path, str | os.PathLike) or not Path(expand_home(path)).is_file():
        raise ParameterError("geoid", rule="must be a file on this machine", value=str(path), fix="check the path")
    return Path(expand_home(path)).absolute()


def _find_installed(datum: str) -> Path | None:
    """Look for the grid of a global geoid in the folders of PROJ, of the Python environment and of the system."""
    lists = (os.environ.get("PROJ_DATA", ""), os.environ.get("PROJ_LIB", ""), pyproj.datadir.get_data_dir())
    folders = [folder for entry in lists for folder in entry.split(os.pathsep) if folder]
    user_folder = pyproj.datadir.get_user_data_dir()  # type: ignore[attr-defined]
    folders += [user_folder, f"{sys.prefix}/share/proj", *_SYSTEM_FOLDERS]
    paths = (Path(folder, name).absolute() for folder in folders for name in _GRID_FILES.get(datum, ()))
    return next(filter(Path.is_file, paths), None)


def _geoid_height(file: Path, lon: Any, lat: Any) -> NDArray[np.float64]:
    """Interpolate the height of a geoid above the ellipsoid [m]."""
    what = f"geoid grid {file}"
    quoted_path = str(file).replace('"', '""')
    if "," in quoted_path:  # PROJ would take it for a list
        raise ParameterError(what, rule="must have no comma in its path", fix="rename or move it")
    try:
        grid = pyproj.Transformer.from_pipeline(f'+proj=vgridshift +grids="{quoted_path}" +multiplier=1')
    except pyproj.exceptions.ProjError as error:
        fix = "use a GTX file, or a GeoTIFF in degrees"
        raise ParameterError(what, rule="must be a grid that PROJ reads", value=error, fix=fix) from error
    lon = np.asarray(lon, np.float64)
    lat = np.asarray(lat, np.float64)
    # As lists: pyproj takes an array of one element for a scalar.
    heights = np.array(grid.transform(lon.ravel().tolist(), lat.ravel().tolist(), [0.0] * lon.size)[2]).reshape(
        lon.shape
    )
    if (outside := ~np.isfinite(heights)).any():
        value = f"no value at longitude {lon[outside][0]:.3f}, latitude {lat[outside][0]:.3f}"
        raise ParameterError(what, rule="must cover the area", value=value, fix="use a larger grid, or a smaller area")
    return heights
