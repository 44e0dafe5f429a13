"""The coordinate system of a file of others: from its grid mapping, and from global attributes only without one."""

import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any

import numpy as np
import pyproj
import xarray as xr

from .._advice import advise
from ..errors import GridError

_MAPPINGS = ("mapping", "spatial_ref", "grid_mapping", "crs", "Polar_Stereographic")
"""Usual names of mappings, for files whose variables name none."""
_POLAR_CODES = (3413, 3031, 3995, 3976)
_ORIGIN = ("false_easting", "false_northing")
_ELLIPSOID = ("semi_major_axis", "semi_minor_axis", "earth_radius")
_OPTIONAL = (*_ORIGIN, *_ELLIPSOID, "inverse_flattening", "longitude_of_prime_meridian", "crs_wkt")
"""CF attributes with a safe default. pyproj would also fill in the others, and so describe another map."""


def find_mapping(raw: xr.Dataset) -> Mapping[Any, Any]:
    """Return the attributes of the grid mapping that the maps of a file name; empty without one."""
    maps_first = sorted(raw.data_vars.values(), key=lambda array: not {"y", "x"} <= set(array.dims))
    named = [str(array.attrs.get("grid_mapping", array.encoding.get("grid_mapping", ""))) for array in maps_first]
    return next((raw[n].attrs for n in (*named, *_MAPPINGS) if n in raw.variables and raw[n].attrs), {})


def read_crs(raw: xr.Dataset, path: str) -> pyproj.CRS:
    """Return the coordinate system of the cells of a file.

    The mapping goes before the global attributes, which libraries leave as they were when they reproject.

    Raises
    ------
    GridError
        The file states none, or only CF parameters that cannot be trusted.
    """
    mapping = find_mapping(raw)
    code = read_epsg_code(raw)
    codes = [code] if code else []
    if crs := read_crs_text(mapping, codes):
        return crs
    problem = ""
    if "grid_mapping_name" in mapping and not (problem := _check_parameters(raw, mapping)):
        crs = _from_parameters(mapping)
        zone = (float(mapping.get("longitude_of_central_meridian", 0)) + 183) / 6
        usual = (32600 + int(zone), 32700 + int(zone)) if zone.is_integer() else _POLAR_CODES
        datum = str(mapping.get("horizontal_datum_name", "unknown"))
        return _identify(crs, [*codes, *usual] if re.search("84|unknown|undefined", datum) else codes)
    if crs := _from_code(code) or read_crs_text(raw.attrs, codes):
        return crs
    if not mapping and "x" in raw.variables and raw["x"].attrs.get("standard_name") == "longitude":
        return pyproj.CRS.from_epsg(4326)
    fix = advise("name it: {open_velocity(..., crs='EPSG:32646')}")
    raise GridError(path, rule="has no coordinate system", value=problem or None, fix=fix)


def read_epsg_code(raw: xr.Dataset) -> int | None:
    """Return the EPSG code that a file was written with: that of the map along whose axes its components point."""
    stated = (raw.attrs.get("projection"), find_mapping(raw).get("spatial_epsg"), raw.attrs.get("spatial_epsg"))
    return next(filter(None, map(_parse_code, stated)), None)


def is_in_kilometres(axis: xr.DataArray) -> bool:
    """Test whether a coordinate says that it is in kilometres."""
    return re.fullmatch(r"km|kilomet(er|re)s?", str(axis.attrs.get("units", "")).strip().lower()) is not None


def _parse_code(value: Any) -> int | None:
    match = re.fullmatch(r"(?:EPSG:)?(\d+)(?:\.0*)?", str(value).strip(), re.IGNORECASE)
    return int(match[1]) if match else None


def _from_code(code: int | None) -> pyproj.CRS | None:
    with suppress(pyproj.exceptions.CRSError):
        return pyproj.CRS.from_epsg(code) if code else None
    return None


def read_crs_text(attrs: Mapping[Any, Any], codes: Iterable[int] = ()) -> pyproj.CRS | None:
    """Return the system that attributes give as WKT, as a code or as a PROJ string, in this order."""
    for key in ("crs_wkt", "spatial_ref", "spatial_epsg", "proj4text", "proj4", "pyproj_srs"):
        text = str(attrs.get(key, "")).removeprefix("+init=")
        with suppress(pyproj.exceptions.CRSError):
            code = _parse_code(text)
            crs = pyproj.CRS.from_user_input(code or text)
            if not text.startswith("+"):
                return crs if code else _identify(crs, codes)
            # The nearest code may be that of another meridian.
            return _identify(crs, [*codes, *filter(None, [crs.to_epsg(min_confidence=20)])])
    return None


def _from_parameters(mapping: Mapping[Any, Any]) -> pyproj.CRS:
    # pyproj takes half a second to look up Greenwich by its name.
    needs_meridian = "prime_meridian_name" not in mapping and any(key in mapping for key in _ELLIPSOID)
    return pyproj.CRS.from_cf({**({"longitude_of_prime_meridian": 0.0} if needs_meridian else {}), **mapping})


def _check_parameters(raw: xr.Dataset, mapping: Mapping[Any, Any]) -> str:
    """Say why the CF parameters of a mapping do not define a map; "" if they do."""
    try:
        used = _from_parameters(mapping).to_cf()
    except KeyError as error:
        return f"a grid mapping without {error.args[0]}"
    except pyproj.exceptions.CRSError:
        return f"the grid mapping {mapping['grid_mapping_name']!r}"
    if lacking := [key for key in used if key not in (*mapping, *_OPTIONAL) and not key.endswith("_name")]:
        return f"a grid mapping without {lacking[0]}"
    if small := [key for key in _ELLIPSOID if key in mapping and float(mapping[key]) < 6e6]:
        return f"a grid mapping whose {small[0]} is not in metres"
    if "x" in raw.variables and is_in_kilometres(raw["x"]) and any(mapping.get(key) for key in _ORIGIN):
        return "axes in kilometres, and a false origin that may be in either unit"
    if mapping["grid_mapping_name"] == "polar_stereographic":
        parallel = mapping.get("standard_parallel")
        if parallel is None and "latitude_of_origin" in mapping:  # version 1 of ITS_LIVE calls it so
            return "a grid mapping with latitude_of_origin in place of standard_parallel"
        if float(parallel or 0) * float(mapping.get("latitude_of_projection_origin", 0)) < 0:
            return "a standard parallel and a pole in different hemispheres"
    return ""


def _identify(crs: pyproj.CRS, codes: Iterable[int]) -> pyproj.CRS:
    """Return the first of some EPSG systems that puts places where this one does, to a centimetre; else this one."""
    for known in filter(None, map(_from_code, codes)):
        if known == crs:
            return known
        if known.area_of_use and known.is_projected and crs.is_projected:
            west, south, east, north = known.area_of_use.bounds
            lon, lat = np.meshgrid(np.linspace(west, east, 4), np.linspace(south, north, 3))
            if np.allclose(pyproj.Proj(known)(lon, lat), pyproj.Proj(crs)(lon, lat), rtol=0, atol=0.01):
                return known
    return crs
