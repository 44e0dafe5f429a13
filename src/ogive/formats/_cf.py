"""What the CF conventions say of a file of velocities: its axes, its components, and the period of each map."""

import re
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..errors import StoreError
from ._assembly import microseconds
from ._file_names import COMPONENTS, component_of

_STANDARD_NAME = re.compile(
    r"(?:land_ice_(?:surface_)?([xy])_velocity|(east|north)ward_land_ice_(?:surface_)?velocity"
    r"|land_ice_surface_(east|north)ward_velocity)(\s+standard_error)?"
)
_AXES = {"projection_x_coordinate": "x", "projection_y_coordinate": "y", "longitude": "x", "latitude": "y"}
_BELOW_SURFACE = re.compile(r"land_ice_(basal|vertical_mean)_")


def name_axes(raw: xr.Dataset) -> xr.Dataset:
    """Call the axes of the map `x` and `y`, where only their standard names say which they are."""
    axes = {standard: axis for standard, axis in _AXES.items() if axis not in {*raw.dims, *raw.variables}}
    found = {name: str(raw[name].attrs.get("standard_name")) for name in raw.dims if name in raw.variables}
    return raw.rename({name: axes[standard] for name, standard in found.items() if standard in axes})


def is_geographic(attrs: Mapping[Any, Any]) -> bool:
    """Test whether a component points to true east or north, and not along an axis of the map.

    Examples
    --------
    >>> [is_geographic({"standard_name": n}) for n in ("eastward_land_ice_velocity", "land_ice_surface_x_velocity")]
    [True, False]
    """
    match = _STANDARD_NAME.fullmatch(str(attrs.get("standard_name", "")).strip())
    return match is not None and match[1] is None


def read_component(label: str, attrs: Mapping[Any, Any]) -> str | None:
    """Return which of `vx`, `vy` and their errors a variable holds, by its name and its standard name.

    Examples
    --------
    >>> read_component("u_sd", {"standard_name": "land_ice_surface_x_velocity standard_error"})
    'vx_error'
    >>> read_component("land_ice_basal_x_velocity", {}) is None
    True
    """
    standard = str(attrs.get("standard_name", "")).strip()
    named = component_of(label)
    if _BELOW_SURFACE.search(f"{label} {standard}"):
        return None
    match = _STANDARD_NAME.fullmatch(standard)
    # Errors often carry the standard name of their velocity.
    if match is None or (named and named.endswith("_error")):
        return named
    axis = "x" if {"x", "east"} & set(match.groups()) else "y"
    return f"v{axis}_error" if match[4] else f"v{axis}"


def choose_components(arrays: Mapping[str, xr.DataArray], path: str) -> dict[str, str]:
    """Return the variable or band of each component that a file holds.

    Raises
    ------
    StoreError
        Several variables have the standard name of one component, and their names do not tell them apart.
    """
    ranks: dict[str, dict[str, tuple[bool, ...]]] = {}
    for name, array in arrays.items():
        label = str(array.attrs.get("long_name", name)) if name.startswith("band_") else name
        if component := read_component(label, array.attrs):
            standard = str(array.attrs.get("standard_name", "")).strip()
            # Best is the map without its weak matches; worst one that only has the component in its name, as `vx_nmad`.
            ranks.setdefault(component, {})[name] = (
                "masked" in name,
                label.lower() in COMPONENTS,
                standard.startswith("land_ice_surface_"),
                label.lower().endswith(tuple(f"_{spelling}" for spelling in COMPONENTS)),
                _STANDARD_NAME.fullmatch(standard) is not None,
            )
    chosen = {}
    for component, rank in ranks.items():
        best = [name for name in rank if rank[name] == max(rank.values())]
        if len(best) > 1 and rank[best[0]][-1]:
            rule = f"has several variables that may be {component}"
            fix = "save a copy with only one of them"
            raise StoreError(path, rule=rule, value=", ".join(best), fix=fix)
        chosen[component] = best[-1]
    return chosen


def other_dimensions(array: xr.DataArray) -> list[str]:
    """Return the dimensions along which a variable has several maps."""
    return [str(name) for name, size in array.sizes.items() if name not in ("y", "x") and size != 1]


def find_bounds(raw: xr.Dataset, array: xr.DataArray) -> xr.Variable | None:
    """Return the time bounds of a variable, not yet decoded but with their unit; None without any."""
    for time in other_dimensions(array) or [*(str(name) for name in array.dims if name not in ("y", "x")), "time"]:
        attrs = raw[time].attrs if time in raw.variables else {}
        for name in (str(attrs.get("bounds")), f"{time}_bnds", f"{time}_bounds"):
            if name in raw.variables:
                inherited = {key: attrs[key] for key in ("units", "calendar") if key in attrs}
                bounds = raw.variables[name].to_base_variable().copy(deep=False)
                bounds.attrs = {**inherited, **bounds.attrs}
                return bounds
    return None


def read_periods(raw: xr.Dataset, array: xr.DataArray, path: str) -> NDArray[np.datetime64] | None:
    """Return the first and last date of each map of a variable, (maps, 2); None if the file states no periods.

    Raises
    ------
    StoreError
        The bounds are not two different dates of the usual calendar for each map.
    """
    bounds = find_bounds(raw, array)
    along = other_dimensions(array)
    if bounds is None:
        return None
    count = array.sizes[along[0]] if along else 1
    try:
        coder = xr.coders.CFDatetimeCoder(use_cftime=False)
        dates = xr.decode_cf(xr.Dataset({"bounds": bounds}), decode_times=coder, decode_timedelta=False)["bounds"]
        values = dates.transpose(*along, ...).values
    except (ValueError, OverflowError):
        values = bounds.values
    if values.dtype.kind == "M" and values.size == 2 * count:
        periods = np.sort(microseconds(values.ravel()).reshape(count, 2))
        if (periods[:, 1] > periods[:, 0]).all():
            return periods
        if count == 1 and periods[0, 0] == periods[0, 1]:
            return None
    stated = ", ".join(str(bounds.attrs[key]) for key in ("units", "calendar") if key in bounds.attrs) or "no unit"
    raise StoreError(
        path,
        rule="needs time bounds with two different dates of the standard calendar for each map",
        value=f"{', '.join(map(str, values.ravel()[:6]))}; {stated}",
        fix=advise("say the dates of each map: {open_velocity(..., dates=[('2018-03-04', '2018-04-05'), ...])}"),
    )
