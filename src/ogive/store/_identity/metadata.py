"""Comparing the metadata of two datasets: do their numbers mean the same?

A later version may correct a description, a title or the spelling of a unit, or give a filter a new parameter; that
must not lock an older store. So only what changes the meaning of a number is compared, and a parameter that one side
omits has its default there.

Throughout, `new` is the dataset to be written, or its attributes, and `stored` is the same of a store. Entries of the
provenance that are named in `may_differ` are not compared.
"""

import inspect
import json
import re
from collections.abc import Collection, Mapping
from dataclasses import MISSING, fields
from typing import Any, NamedTuple

import numpy as np
import pyproj
import xarray as xr

from ..._advice import advise
from ...core import ground, provenance, registry
from ...core._tables.units import same_unit
from ...cube import _bands
from ..migrations import migrate_kernel

Attributes = Mapping[Any, Any]
Settings = dict[str, Any]
Changes = dict[str, tuple[Any, Any]]
"""The new and the stored value of each setting that differs."""

_GLOBAL_ATTRIBUTES = ("kind", "method", "year_length_days", ground.LENGTHS)
"""Global attributes without which a number cannot be interpreted."""
_VARIABLE_ATTRIBUTES = ("scale_factor", "add_offset", "positive", "calendar")
"""Attributes that change the meaning of a variable, in addition to unit, flags and coordinate system."""
_FLAG_ATTRIBUTES = ("flag_values", "flag_masks")
_MEANINGFUL_ATTRIBUTES = ("units", *_VARIABLE_ATTRIBUTES, *_FLAG_ATTRIBUTES, "flag_meanings")
_OPTIONAL_ENTRIES = dict.fromkeys(("bands", "ice", "prior_crc", "stack"), "none")
"""Entries of the provenance that exist only if a run uses them. Any other missing entry is newer than the store."""
_CUBE_DEFAULTS = {"cloud_mask": "on"}
"""Settings that a cube records only if they differ from the default."""
_MAX_DETAIL_CHARACTERS = 300


class Difference(NamedTuple):
    """An aspect in which two datasets differ, such as "grid", and its details for a message."""

    aspect: str
    detail: str

    def __str__(self) -> str:
        return f"{self.aspect}: {self.detail}"


def find_difference(
    new: xr.Dataset, stored: xr.Dataset, may_differ: frozenset[str], unread: Collection[Any]
) -> Difference | None:
    """Find the first difference between two datasets, in variables, grid, types, units and flags, values or origin.

    The values of the variables in `unread` are not compared.

    Examples
    --------
    >>> first, second = (xr.Dataset({"vx": ("x", [k])}, {"x": [k]}) for k in (1, 2))
    >>> str(find_difference(first, second, frozenset(), ["vx"])), find_difference(first, first, frozenset(), [])
    ('grid: another x', None)
    """
    if unmatched := sorted(map(str, set(new.variables) ^ set(stored.variables))):
        return Difference("variables", ", ".join(unmatched))
    for axis in ("y", "x"):
        if axis in new.variables and not np.array_equal(new[axis].values, stored[axis].values):
            return Difference("grid", f"another {axis}")
    for name, variable in new.variables.items():
        old = stored[name].variable
        are_texts = {variable.dtype.kind, old.dtype.kind} <= set("OUT")
        if variable.dims != old.dims or not (are_texts or variable.dtype == old.dtype):
            detail = f"{name} {variable.dims} {variable.dtype}, in the store {old.dims} {old.dtype}"
            return Difference("dimensions and types", detail)
        if conflict := find_conflict(variable.attrs, old.attrs):
            return Difference("units and flags", f"{name}: {conflict}")
        is_equal = name in unread or (variable.chunks is None and variable.equals(old))  # type: ignore[no-untyped-call]
        if not is_equal:
            return Difference("values", str(name))
    for name, (value, old_value) in _global_changes(new.attrs, stored.attrs, may_differ).items():
        return Difference("origin", f"{name}: {value}, in the store {old_value}"[:_MAX_DETAIL_CHARACTERS])
    return None


def find_pixel_difference(new: xr.Dataset, root: Settings) -> Difference | None:
    """Find the first cube setting in which a dataset differs from a store's root object."""
    stored_mapping = root.get("consolidated_metadata", {}).get("metadata", {}).get("mapping", {}).get("attributes", {})
    if conflict := _crs_conflict(new["mapping"].attrs if "mapping" in new.variables else {}, stored_mapping):
        return Difference("coordinate system", conflict)
    cubes = (_provenance(attrs).get("cube", {}) for attrs in (new.attrs, root["attributes"]))
    for name, (value, old_value) in cube_changes(*cubes).items():
        return Difference(name, f"{value}, in the store {old_value}"[:_MAX_DETAIL_CHARACTERS])
    return None


def cube_changes(new: Settings, stored: Settings) -> Changes:
    """Compare the settings of two cubes, as the provenance records them.

    Examples
    --------
    >>> cube_changes({"band_of_landsat": "red", "pixel_size": 30}, {"band_of_landsat": "pan", "pixel_size": 15})
    {'band of landsat': ('red', 'pan'), 'resolution': (30, 15)}
    >>> cube_changes({"band_of_landsat": "nir or pan", "band_of_sentinel-2": "nir"}, {"band_of_landsat": "pan"})
    {}
    """
    changes = {}
    for name, (value, old_value) in _setting_changes(new, stored, _CUBE_DEFAULTS).items():
        if not name.startswith(_bands.PREFIX):
            changes["resolution" if name == "pixel_size" else name] = value, old_value
        elif set(value.split(_bands.OR)).isdisjoint(old_value.split(_bands.OR)):
            changes[f"band of {name.removeprefix(_bands.PREFIX)}"] = value, old_value
    return changes


def suggest_lengths(difference: str) -> str:
    """Suggest how to continue a store if the difference is between metres on the map and on the ground; else ""."""
    found = re.search(rf"{ground.LENGTHS}: \w+, in the store (\w+)", difference)
    return advise('{track(..., lengths="$stored")}', stored=found[1]) if found else ""


def find_conflict(new: Attributes, stored: Attributes) -> str:
    """Describe the attribute that gives the numbers of two variables different meanings; "" if there is none.

    Examples
    --------
    >>> find_conflict({"units": "meter/day"}, {"units": "meter/year", "long_name": "speed"})
    'units meter/day, in the store meter/year'
    >>> find_conflict({"units": "m/y", "long_name": "velocity along x"}, {"units": "m/yr"})
    ''
    """
    bits = _flag_table(new)
    stored_bits = _flag_table(stored)
    if changed := sorted(bit for bit in bits.keys() & stored_bits.keys() if bits[bit] != stored_bits[bit]):
        return f"flag {changed[0]} = {bits[changed[0]]}, in the store {stored_bits[changed[0]]}"
    # Flags have no unit; xarray's arithmetic may pass on that of an operand.
    for name in _VARIABLE_ATTRIBUTES if bits or stored_bits else ("units", *_VARIABLE_ATTRIBUTES):
        if name in new and name in stored:
            values = new[name], stored[name]
            if not (same_unit(*values) if name == "units" else _as_json(values[0]) == _as_json(values[1])):
                return f"{name} {new[name]}, in the store {stored[name]}"
    return _crs_conflict(new, stored)


def merge_attributes(new: Attributes, stored: Attributes) -> dict[Any, Any]:
    """Return the stored attributes of a variable, plus those new ones that add to its meaning; none may conflict.

    Examples
    --------
    >>> merge_attributes({"units": "meter/year", "long_name": "speed"}, {"long_name": "v"})
    {'long_name': 'v', 'units': 'meter/year'}
    """
    attrs = dict(stored) | {name: new[name] for name in _MEANINGFUL_ATTRIBUTES if name in new and name not in stored}
    bits = _flag_table(new)
    stored_bits = _flag_table(stored)
    if bits.keys() - stored_bits.keys():
        table = dict(sorted((stored_bits | bits).items()))
        attrs["flag_meanings"] = " ".join(table.values())
        for name in filter(new.__contains__, _FLAG_ATTRIBUTES):
            entries = dict(zip(bits, np.ravel(new[name]).tolist(), strict=False))
            attrs[name] = [entries.get(bit, bit) for bit in table]
    if bits or stored_bits:
        attrs.pop("units", None)
    return attrs


def _global_changes(new: Attributes, stored: Attributes, may_differ: frozenset[str]) -> Changes:
    """Compare how two datasets were made, by their global attributes.

    Examples
    --------
    >>> new, stored = ({"provenance": json.dumps({"kernel": {"chip": chip}})} for chip in (9, 8))
    >>> _global_changes(new, stored, frozenset())
    {'kernel chip': (9, 8)}
    """
    sides = (new, stored)
    origins = [_provenance(attrs) for attrs in sides]
    changes = {
        name: (new[name], stored[name])
        for name in _GLOBAL_ATTRIBUTES
        if name in new and name in stored and str(_as_json(new[name])) != str(_as_json(stored[name]))
    }
    kernels = [origin.get("kernel", {}) for origin in origins]
    changes |= kernel_changes(*(kernel if isinstance(kernel, dict) else {"name": kernel} for kernel in kernels))
    changes |= step_changes(*(origin.get("steps", []) for origin in origins))
    changes |= {f"cube {name}": pair for name, pair in cube_changes(*(o.get("cube", {}) for o in origins)).items()}
    new_inversion, stored_inversion = (json.loads(attrs.get("parameters", "{}")) for attrs in sides)
    changes |= _setting_changes(new_inversion, stored_inversion, {})
    skipped = {"kernel", "steps", "cube"} | may_differ
    new_rest, stored_rest = ({name: origin[name] for name in origin.keys() - skipped} for origin in origins)
    return changes | _setting_changes(new_rest, stored_rest, _OPTIONAL_ENTRIES)


def kernel_changes(new: Settings, stored: Settings) -> Changes:
    """Compare two kernels, as the provenance records them.

    Examples
    --------
    >>> from ogive.kernels import NCC
    >>> kernel_changes({"name": "ncc", "chip": 24, "search": NCC().search}, {"name": "ncc", "chip": 32})
    {'kernel chip': (24, 32)}
    """
    new, stored = migrate_kernel(new), migrate_kernel(stored)
    defaults = {} if new.keys() == stored.keys() else _default_kernel_parameters(str(new.get("name")))
    return {f"kernel {name}": pair for name, pair in _setting_changes(new, stored, defaults).items()}


def step_changes(new: list[Settings], stored: list[Settings]) -> Changes:
    """Compare two chains of corrections and filters, as the provenance records them.

    Examples
    --------
    >>> step_changes([{"step": "filters.fill"}], [{"step": "filters.fill", "min_neighbours": 6}])
    {'filters.fill min_neighbours': (5, 6)}
    """
    names, stored_names = ([str(step["step"]) for step in steps] for steps in (new, stored))
    if names != stored_names:
        return {"steps": (", ".join(names) or "none", ", ".join(stored_names) or "none")}
    return {
        f"{name} {parameter}": pair
        for name, step, stored_step in zip(names, new, stored, strict=True)
        if step != stored_step
        for parameter, pair in _setting_changes(step, stored_step, _default_parameters(name)).items()
    }


def _provenance(attrs: Attributes) -> Settings:
    entries: Settings = provenance.without_versions(attrs).get("provenance", {})
    return entries


def _as_json(value: Any) -> Any:
    """Return an attribute as it is read back from a store."""
    return json.loads(json.dumps(value, default=lambda item: item.tolist() if hasattr(item, "tolist") else str(item)))


def _setting_changes(new: Settings, stored: Settings, defaults: Settings) -> Changes:
    """Compare settings. One that a side omits has its default there; without a default, it is not compared."""
    changes = {}
    for name in sorted(new.keys() | stored.keys()):
        default = defaults.get(name)
        value, old_value = (_as_json(side.get(name, default)) for side in (new, stored))
        if value != old_value and (default is not None or name in new.keys() & stored.keys()):
            changes[name] = (value, old_value)
    return changes


def _default_parameters(step: str) -> Settings:
    """Return the default arguments of a step of the provenance, such as "filters.fill"."""
    prefix, _, function_name = step.rpartition(".")
    module = registry.load("steps", prefix) if prefix in registry.ENTRIES["steps"] else None
    function = getattr(module, function_name, None)
    if not inspect.isfunction(function):  # a user's own step
        return {}
    parameters = inspect.signature(function).parameters.values()
    return {p.name: p.default for p in parameters if p.default is not inspect.Parameter.empty}


def _default_kernel_parameters(name: str) -> Settings:
    """Return the defaults of a kernel that the provenance names."""
    kernel = registry.load("tables", "ogive.kernels.KERNELS").get(name)
    return {} if kernel is None else {f.name: f.default for f in fields(kernel) if f.default is not MISSING}


def _flag_table(attrs: Attributes) -> dict[int, str]:
    """Return the meanings of the bits, or the values, of a flag."""
    masks = next((attrs[name] for name in _FLAG_ATTRIBUTES if name in attrs), ())
    return dict(zip(np.ravel(masks).tolist(), str(attrs.get("flag_meanings", "")).split(), strict=False))


def _crs_conflict(new: Attributes, stored: Attributes) -> str:
    """Describe the coordinate systems of two grid mappings if they differ; else ""."""
    if "crs_wkt" not in new or "crs_wkt" not in stored:
        return ""
    # `spatial_ref` goes first, because the version of WKT in `crs_wkt` has changed.
    crs, stored_crs = (
        pyproj.CRS.from_user_input(attrs.get("spatial_epsg") or attrs.get("spatial_ref") or attrs["crs_wkt"])
        for attrs in (new, stored)
    )
    return "" if crs.equals(stored_crs, ignore_axis_order=True) else f"{crs.name}, in the store {stored_crs.name}"
