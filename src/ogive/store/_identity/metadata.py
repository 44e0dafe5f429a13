"""What two datasets say of themselves: whether their numbers mean the same.

A description, a title or the spelling of a unit may be corrected from one version to the next, and a filter may learn a
new parameter; a store written before must not be locked by that. So only what changes the meaning of a number is
compared, and a parameter that one side does not name has its default there.

Everywhere `ours` is a dataset that is to be written, or attributes of it, and `theirs` the same of a store. Parts of
the provenance that are named in `may_differ` are not compared.
"""

import inspect
import json
import re
import sys
from collections.abc import Collection, Mapping
from dataclasses import MISSING, fields
from importlib import import_module
from typing import Any

import numpy as np
import pyproj
import xarray as xr

from ...core import ground, provenance
from ...core._old_names import MOVED
from ...cube import _bands
from ...kernels import KERNELS

Attributes = Mapping[Any, Any]
Settings = dict[str, Any]

_OF_DATASETS = ("kind", "method", "year_length_days")
"""Global attributes without which a number cannot be read."""
_OF_VARIABLES = ("scale_factor", "add_offset", "positive", "calendar")
"""Attributes of a variable that change its numbers, beside unit, bits and coordinate system."""
_ONLY_WHERE_USED = ("bands", "prior_crc", "stack")
"""Parts of the provenance that are there only where a run makes use of them; what else one side lacks, the version that
wrote it did not note yet."""
_STEPS = ("correct", "filters")
"""Modules whose functions record themselves with their parameters, by their old names."""
_CUBE_DEFAULTS = {"cloud_mask": "on"}
"""Settings that a cube records only where they are not the default."""
_UNUSED = "none"
_NONE: Settings = {}
_SPELLINGS = {
    "meter": "m",
    "metre": "m",
    "meters": "m",
    "metres": "m",
    "yr": "year",
    "a": "year",
    "years": "year",
    "day": "d",
    "days": "d",
    "degrees": "degree",
}
_BITS = ("flag_masks", "flag_values")
_MEANING = ("units", *_OF_VARIABLES, *_BITS, "flag_meanings")


def difference(
    ours: xr.Dataset, theirs: xr.Dataset, may_differ: frozenset[str], unread: Collection[Any]
) -> tuple[str, str] | None:
    """The first thing in which two datasets differ, and how: variables, grid, types, units and flags, values, origin.

    Values of the variables in `unread` are not compared.

    Examples
    --------
    >>> one, two = (xr.Dataset({"vx": ("x", [k])}, {"x": [k]}) for k in (1, 2))
    >>> difference(one, two, frozenset(), ["vx"]), difference(one, one, frozenset(), [])
    (('grid', 'another x'), None)
    """
    odd = sorted(map(str, set(ours.variables) ^ set(theirs.variables)))
    if odd:
        return "variables", ", ".join(odd)
    for axis in ("y", "x"):
        if axis in ours.variables and not np.array_equal(ours[axis].values, theirs[axis].values):
            return "grid", f"another {axis}"
    for key, variable in ours.variables.items():
        stored = theirs[key].variable
        are_texts = {variable.dtype.kind, stored.dtype.kind} <= set("OUT")
        if variable.dims != stored.dims or not (are_texts or variable.dtype == stored.dtype):
            kinds = f"{key} {variable.dims} {variable.dtype}, in the store {stored.dims} {stored.dtype}"
            return "dimensions and types", kinds
        if meaning := contradiction(variable.attrs, stored.attrs):
            return "units and flags", f"{key}: {meaning}"
        same = key in unread or (variable.chunks is None and variable.equals(stored))  # type: ignore[no-untyped-call]
        if not same:
            return "values", str(key)
    for name, (here, there) in changes(ours.attrs, theirs.attrs, may_differ).items():
        return "origin", f"{name}: {here}, in the store {there}"[:300]
    return None


def pixel_difference(ours: xr.Dataset, root: Settings) -> tuple[str, str] | None:
    """Find the first cube setting in which a dataset differs from a store's root object: its name, and both values."""
    stored_map = root.get("consolidated_metadata", {}).get("metadata", {}).get("mapping", {}).get("attributes", {})
    maps = ours["mapping"].attrs if "mapping" in ours.variables else {}, stored_map
    if all("crs_wkt" in attrs for attrs in maps):
        here, there = map(_crs, maps)
        if not here.equals(there, ignore_axis_order=True):
            return "coordinate system", f"{here.name}, in the store {there.name}"
    sides = ours.attrs, root["attributes"]
    cubes = (provenance.without_versions(attrs).get("provenance", {}).get("cube", {}) for attrs in sides)
    for name, (new, stored) in cube_changes(*cubes).items():
        return name, f"{new}, in the store {stored}"[:300]
    return None


def cube_changes(ours: Settings, theirs: Settings) -> dict[str, tuple[Any, Any]]:
    """Compare the settings of two cubes, as the provenance records them.

    Examples
    --------
    >>> cube_changes({"band_of_landsat": "red", "pixel_size": 30}, {"band_of_landsat": "pan", "pixel_size": 15})
    {'band of landsat': ('red', 'pan'), 'resolution': (30, 15)}
    >>> cube_changes({"band_of_landsat": "nir or pan", "band_of_sentinel-2": "nir"}, {"band_of_landsat": "pan"})
    {}
    """
    changed = {}
    for name, (here, there) in _differences(ours, theirs, _CUBE_DEFAULTS).items():
        if not name.startswith(_bands.PREFIX):
            changed["resolution" if name == "pixel_size" else name] = here, there
        elif set(here.split(_bands.OR)).isdisjoint(there.split(_bands.OR)):
            changed[f"band of {name.removeprefix(_bands.PREFIX)}"] = here, there
    return changed


def other_lengths(difference: str, theirs: Attributes) -> str:
    """How to go on with a store, if what `difference` has found is that its metres are others; else ""."""
    stored_lengths = theirs.get(ground.LENGTHS, ground.MAP)
    return f'track(..., {ground.LENGTHS}="{stored_lengths}")' if f"{ground.LENGTHS}: " in difference else ""


def contradiction(ours: Attributes, theirs: Attributes) -> str:
    """What makes numbers of two variables of one name mean different things, by their attributes; "" for nothing.

    Examples
    --------
    >>> contradiction({"units": "meter/day"}, {"units": "meter/year", "long_name": "speed"})
    'units meter/day, in the store meter/year'
    >>> contradiction({"units": "m/yr", "long_name": "velocity along x"}, {"units": "meter/year"})
    ''
    """
    bits, stored_bits = _bits(ours), _bits(theirs)
    if odd := sorted(bit for bit in bits.keys() & stored_bits.keys() if bits[bit] != stored_bits[bit]):
        return f"flag {odd[0]} = {bits[odd[0]]}, in the store {stored_bits[odd[0]]}"
    # Bits have no unit; some stores name one, because a filter passed that of its input on.
    names = _OF_VARIABLES if bits or stored_bits else ("units", *_OF_VARIABLES)
    for name in names:
        same = _unit if name == "units" else plain
        if name in ours and name in theirs and same(ours[name]) != same(theirs[name]):
            return f"{name} {ours[name]}, in the store {theirs[name]}"
    if "crs_wkt" in ours and "crs_wkt" in theirs:
        here, there = _crs(ours), _crs(theirs)
        if not here.equals(there, ignore_axis_order=True):
            return f"{here.name}, in the store {there.name}"
    return ""


def united(ours: Attributes, theirs: Attributes) -> dict[Any, Any]:
    """Attributes for the numbers of both: those of the store, and what these fail to say of the meaning.

    `contradiction` must have found none.

    Examples
    --------
    >>> united({"units": "meter/year", "long_name": "speed"}, {"long_name": "v"})
    {'long_name': 'v', 'units': 'meter/year'}
    """
    attrs = dict(theirs) | {name: ours[name] for name in _MEANING if name in ours and name not in theirs}
    bits, stored_bits = _bits(ours), _bits(theirs)
    if bits.keys() - stored_bits.keys():
        both = sorted((stored_bits | bits).items())
        name = next(name for name in _BITS if name in ours)
        attrs |= {name: [bit for bit, _ in both], "flag_meanings": " ".join(text for _, text in both)}
    if bits or stored_bits:
        attrs.pop("units", None)
    return attrs


def changes(ours: Attributes, theirs: Attributes, may_differ: frozenset[str]) -> dict[str, tuple[Any, Any]]:
    """What was done otherwise to two datasets, by their global attributes: name, ours and theirs.

    Examples
    --------
    >>> changes({"provenance": '{"kernel": {"chip": 9}}'}, {"provenance": '{"kernel": {"chip": 8}}'}, frozenset())
    {'kernel chip': (9, 8)}
    """
    sides = (ours, theirs)
    origins = [provenance.without_versions(attrs).get("provenance", {}) for attrs in sides]
    found = {
        name: (ours[name], theirs[name])
        for name in _OF_DATASETS
        if name in ours and name in theirs and str(plain(ours[name])) != str(plain(theirs[name]))
    }
    lengths = [attrs.get(ground.LENGTHS, ground.MAP) for attrs in sides]
    found |= {ground.LENGTHS: (lengths[0], lengths[1])} if lengths[0] != lengths[1] else {}
    kernels = [origin.get("kernel", {}) for origin in origins]
    found |= kernel_changes(*(kernel if isinstance(kernel, dict) else {"name": kernel} for kernel in kernels))
    found |= step_changes(*(origin.get("steps", []) for origin in origins))
    found |= {f"cube {name}": pair for name, pair in cube_changes(*(o.get("cube", {}) for o in origins)).items()}
    found |= _differences(*(json.loads(attrs.get("parameters", "{}")) for attrs in sides))  # how a series was inverted
    apart = {"kernel", "steps", "cube"} | may_differ
    here, there = ({name: value for name, value in origin.items() if name not in apart} for origin in origins)
    return found | _differences(here, there, dict.fromkeys(_ONLY_WHERE_USED, _UNUSED))


def kernel_changes(ours: Settings, theirs: Settings) -> dict[str, tuple[Any, Any]]:
    """In what two kernels differ, as provenance notes them.

    Examples
    --------
    >>> kernel_changes({"name": "ncc", "chip": 24, "search": KERNELS["ncc"]().search}, {"name": "ncc", "chip": 32})
    {'kernel chip': (24, 32)}
    """
    kernel: Any = KERNELS.get(str(ours.get("name")))
    defaults = {} if kernel is None else {f.name: f.default for f in fields(kernel) if f.default is not MISSING}
    return {f"kernel {name}": pair for name, pair in _differences(ours, theirs, defaults).items()}


def step_changes(ours: list[Settings], theirs: list[Settings]) -> dict[str, tuple[Any, Any]]:
    """In what corrections and filters differ, as provenance notes them.

    Examples
    --------
    >>> step_changes([{"step": "filters.fill"}], [{"step": "filters.fill", "min_neighbours": 6}])
    {'filters.fill min_neighbours': (5, 6)}
    """
    names = [[str(step["step"]) for step in steps] for steps in (ours, theirs)]
    if names[0] != names[1]:
        here, there = (", ".join(steps) or "none" for steps in names)
        return {"steps": (here, there)}
    return {
        f"{name} {key}": pair
        for name, our_step, their_step in zip(names[0], ours, theirs, strict=True)
        for key, pair in _differences(our_step, their_step, _defaults(name)).items()
    }


def plain(value: Any) -> Any:
    """Attributes as they come back from a store."""
    return json.loads(json.dumps(value, default=lambda item: item.tolist() if hasattr(item, "tolist") else str(item)))


def _differences(ours: Settings, theirs: Settings, defaults: Settings = _NONE) -> dict[str, tuple[Any, Any]]:
    """Settings that differ; one that a side does not name has its default, and one without a default is left out."""
    found = {}
    for name in sorted(ours.keys() | theirs.keys()):
        default = defaults.get(name)
        here, there = (plain(side.get(name, default)) for side in (ours, theirs))
        if here != there and (default is not None or name in ours.keys() & theirs.keys()):
            found[name] = (here, there)
    return found


def _defaults(step: str) -> Settings:
    """The defaults of a function of this package, by the name that provenance has for it."""
    module, _, name = step.rpartition(".")
    # The name may come from an untrusted store, so only modules on the package's own list are imported.
    recorded = f"ogive.{module}"
    function = getattr(import_module(MOVED[recorded]) if module in _STEPS else sys.modules.get(recorded), name, None)
    if not inspect.isfunction(function):  # of an earlier or later version
        return {}
    parameters = inspect.signature(function).parameters.values()
    return {p.name: p.default for p in parameters if p.default is not inspect.Parameter.empty}


def _bits(attrs: Attributes) -> dict[int, str]:
    """What the bits, or the values, of a flag mean."""
    masks = next((attrs[name] for name in _BITS if name in attrs), ())
    return dict(zip(np.ravel(masks).tolist(), str(attrs.get("flag_meanings", "")).split(), strict=False))


def _unit(text: Any) -> dict[str, int]:
    """A unit as powers of its parts, in one spelling: `m year-1` and `meter/year` are one."""
    powers: dict[str, int] = {}
    # Stores of earlier versions name the unit of a season's phase so, which no library of units knows.
    text = "day" if text == "day of year" else text
    for sign, name, power in re.findall(r"(/?)\s*([^\W\d_]+|%)(?:\^|\*\*)?(-?\d+)?", str(text)):
        name = _SPELLINGS.get(name, name)
        powers[name] = powers.get(name, 0) + (-1 if sign else 1) * int(power or 1)
    return powers


def _crs(attrs: Attributes) -> pyproj.CRS:
    # `spatial_ref` where it is there: the version of WKT in `crs_wkt` changed.
    return pyproj.CRS.from_user_input(attrs.get("spatial_epsg") or attrs.get("spatial_ref") or attrs["crs_wkt"])
