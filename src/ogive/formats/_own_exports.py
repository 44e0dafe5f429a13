"""What ogive made, saved by others or exported: a copy, a part or a mean, with everything that it still has.

Programs that save a dataset change how it is kept: dates become days, flags floats, coordinates plain variables, and an
axis of one entry is lost. Here a velocity or a series gets its form back.
"""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import numpy as np
import xarray as xr

from .._advice import advise
from ..core import grid
from ..core._attrs import PAIR_ATTRIBUTES, UTC, flag_attributes
from ..core._datasets import projection_attribute, restore_variables
from ..core._datasets.axes import name_mapping, restore_pair_index
from ..core._datasets.values import SPEED, SPEED_NAMES, apply_reading, decode_values
from ..core._datasets.variables import CELL_VARIABLE_PATTERN, DATES, restore_labels, share_gaps
from ..core._storage._ledger import STATUS, WRITING
from ..core._storage.objects import CONNECTIONS
from ..core._tables.units import per_year, unit_of
from ..core._zarr_conventions import drop_conventions
from ..core.ground import PICTURE_GRID
from ..errors import GridError, StoreError
from ._assembly import INTEGERS, microseconds
from ._cf import is_geographic
from ._crs import is_in_kilometres
from ._grids import blocks, on_grid, projection_of, upright
from ._readings import Given, periods, read_lengths, reading_of

_COORDINATES = (*PAIR_ATTRIBUTES, "time", "time_bnds", "reference_date", "mapping", "y", "x")
FOR_OTHERS = {"author": "ogive", "url": ""}
"""Global attributes that stores have for other programs alone: a loader of ITS_LIVE cubes stops without them."""
_WHOLE = {"flag", *INTEGERS}
"""Variables of whole numbers."""
_MICROSECONDS = {"units": "microseconds since 1970-01-01", "calendar": "proleptic_gregorian", "dtype": "int64"}
"""The encoding of dates when the dataset is saved again; xarray would choose a unit for each."""


def is_saved(raw: xr.Dataset) -> bool:
    """Test whether a dataset is one of ogive, by its global attributes or, where these are lost, by its coordinates."""
    if is_marked(raw):
        return True
    is_series = "time" in raw.dims and raw["time"].attrs.get("bounds") == "time_bnds" and "vx" in raw.variables
    # ogive writes neither components to true east nor axes in kilometres.
    return is_series and not is_geographic(raw["vx"].attrs) and not ("x" in raw.coords and is_in_kilometres(raw["x"]))


def is_marked(raw: xr.Dataset) -> bool:
    """Test whether a dataset still has attributes or variables that only ogive writes."""
    return {"kind", "schema_version"} <= raw.attrs.keys() or "pair_id" in raw.variables


def is_other_result(raw: xr.Dataset) -> bool:
    """Test whether a dataset is a result of ogive without velocities, such as thickness, dh/dt or strain."""
    return str(raw.attrs.get("kind")).startswith("ogive.") and "vx" not in raw.variables


def open_other_result(raw: xr.Dataset, name: str, *, partial: bool = False) -> xr.Dataset:
    """Open a saved result that is not a velocity, with lazy maps; the arguments are those of `open_saved`."""
    assert_readable(raw.attrs, name, partial)
    out = upright(name_mapping(_decode(raw)))
    out = out.assign({n: out[n].variable.chunk({"y": 512, "x": 512}) for n in out if {"y", "x"} <= set(out[n].dims)})
    out.attrs = _own_attributes(out)
    return decode_values(out.drop_encoding(), name)


def _own_attributes(saved: xr.Dataset) -> dict[Any, Any]:
    return {n: v for n, v in drop_conventions(saved.attrs).items() if n != STATUS and FOR_OTHERS.get(str(n)) != v}


def open_saved(raw: xr.Dataset, name: str, given: Given, *, partial: bool = False) -> xr.Dataset:
    """Open a dataset of ogive as `open_velocity` gives it.

    Parameters
    ----------
    raw : xr.Dataset
        Nothing decoded.
    name : str
        Path, for errors.
    given : Given
        What the caller says; it goes before what the file says.
    partial : bool
        Open a copy of a store that was not finished, too.

    Raises
    ------
    StoreError
        No velocity, pairs without dates, a unit that is unknown, an unfinished store, or one of a newer ogive.
    GridError
        Cells without a coordinate system.
    """
    assert_readable(raw.attrs, name, partial)
    out = name_mapping(_decode(raw))
    _assert_whole(out, name, given)
    # 1. Lazy in blocks, then with the axes that a selection of one pair, time, row or column has lost.
    series = "time" in {*out.dims, *out.variables}
    out = _chunk_maps(out)
    for axis in ("x", "y", "time" if series else "mid_date"):
        if axis in out.variables and out[axis].ndim == 0:
            out = _with_axis(out, axis)
    out = upright(out.transpose("mid_date", "time", "y", "x", ..., missing_dims="ignore"))
    # 2. The place, the dates and the unit, where they are lost or said.
    if {"y", "x"} <= set(out["vx"].dims) and (given.crs is not None or not _is_placed(out)):
        box = on_grid(out, name, given.crs)[0]
        projection = projection_attribute(box) | projection_of(out, given.crs)
        out = out.assign_coords(mapping=grid.mapping(box)).assign_attrs(projection)
    if "mid_date" not in out.dims or DATES[1] in out.variables:
        given.assert_unneeded(name, ("dates",))
    elif given.dates is not None:
        dates = periods(given.dates, out.sizes["mid_date"])
        out = out.assign_coords({n: ("mid_date", dates[:, k], PAIR_ATTRIBUTES[n]) for k, n in enumerate(DATES)})
    # Others than ogive may have left the unit out where theirs is another one.
    unit = "meter/year" if is_marked(raw) else ""
    out = _in_metres_a_year(out, name, given, unit)
    # 3. Flags, and what the dataset says of itself.
    mean_sizes = {n: out[n].variable for n in INTEGERS.keys() & set(out.data_vars) if out[n].dtype == np.float64}
    out = restore_variables(share_gaps(out)).assign(mean_sizes)
    if "flag" in out:
        out["flag"].attrs = flag_attributes(out["flag"])
    out.attrs = {"kind": "series" if series else "velocity", **read_lengths(raw), **_own_attributes(out)}
    return out


def assert_readable(attrs: Mapping[Any, Any], name: str, partial: bool) -> None:
    """Refuse what a newer ogive wrote, and a copy of a store that was not finished."""
    schema = attrs.get("schema_version", grid.SCHEMA_VERSION)
    if int(schema) > grid.SCHEMA_VERSION:
        rule = f"was written by a newer ogive (this one knows the schemas to {grid.SCHEMA_VERSION})"
        raise StoreError(name, rule=rule, value=schema, fix="update ogive")
    if attrs.get(STATUS) == WRITING and not partial:
        raise StoreError(
            name,
            rule="is a copy of a store that was not finished, without its ledger",
            value=f"status {WRITING!r}",
            fix=advise("finish the store and copy it again", "open this one with {partial=True}"),
        )


def _decode(raw: xr.Dataset) -> xr.Dataset:
    """Decode the dates, texts and numbers of a dataset; counts stay as they are, since each value has a meaning."""
    raw = raw.copy()
    for name in _WHOLE & set(raw.data_vars):
        if raw[name].dtype.kind in "iu":
            raw[name].attrs = {k: v for k, v in raw[name].attrs.items() if k not in ("_FillValue", "missing_value")}
    days = unit_of(raw["date_dt"].attrs) if "date_dt" in raw.variables else ""
    out = xr.decode_cf(raw, decode_timedelta=False)
    if days not in ("", "days"):
        # xarray keeps a length of time in the unit that fits.
        spans = xr.decode_cf(raw[["date_dt"]].drop_vars(out.coords, errors="ignore"), decode_timedelta=True)["date_dt"]
        attrs = PAIR_ATTRIBUTES["date_dt"]
        out["date_dt"] = (spans.dims, (spans.values / np.timedelta64(1, "D")).astype(np.float32), attrs)
    out = restore_pair_index(out.set_coords([n for n in _COORDINATES if n in out.data_vars]))
    # Of pairs `v_error` was added with these attributes, and would not be true after a correction.
    added = "mid_date" in raw.variables and {*FOR_OTHERS, "projection"} <= raw.attrs.keys()
    return restore_labels(out.drop_vars("v_error", errors="ignore") if added else out)


def _assert_whole(out: xr.Dataset, name: str, given: Given) -> None:
    """Refuse what is no velocity any more, and name what is lost."""
    if lost := [n for n in ("vx", "vy") if n not in out.data_vars]:
        fix = "save vx and vy together, or open it with xarray"
        raise StoreError(name, rule=f"has no {' and no '.join(lost)}", value=_list_variables(out), fix=fix)
    if "mid_date" in out["vx"].dims and given.dates is None and (lost := [n for n in DATES if n not in out.variables]):
        fix = advise(
            "save these variables, too", "give them: {open_velocity(..., dates=[('2018-03-04', '2018-04-05'), ...])}"
        )
        raise StoreError(
            name, rule=f"has no dates of its images: {', '.join(lost)}", value=_list_variables(out), fix=fix
        )
    placed = {"y", "x"} <= set(out["vx"].dims)
    if placed and (lost := [n for n in ("y", "x") if n not in out.variables]):
        raise GridError(name, rule=f"has no coordinate {' and no '.join(lost)}", fix="save it with its coordinates")


def _list_variables(out: xr.Dataset) -> str:
    return f"variables {', '.join(sorted(map(str, out.data_vars))[:12]) or 'none'}"


def _is_placed(out: xr.Dataset) -> bool:
    attrs = out["mapping"].attrs if "mapping" in out.variables else {}
    wkt = str(attrs.get("spatial_ref") or attrs.get("crs_wkt") or "")
    return bool(wkt) and not wkt.startswith(f'LOCAL_CS["{PICTURE_GRID}')


def _chunk_maps(out: xr.Dataset) -> xr.Dataset:
    """Make the maps lazy, in whole chunks of the file; load all else, with dates exact to a microsecond."""
    lazy = [str(n) for n, v in out.data_vars.items() if v.ndim > 1 or n in _maps(out)]
    rest = [out.variables[n] for n in out.variables.keys() - set(lazy)]
    # At once: each takes a round trip or more.
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(xr.Variable.load, rest))
    sizes = blocks(out["vx"]) if {"y", "x"} <= set(out["vx"].dims) else {}
    out = out.assign({n: out[n].variable.chunk({d: sizes.get(str(d), -1) for d in out[n].dims}) for n in lazy})
    dates = {n: v.copy(data=_exact(v.data)) for n, v in out.variables.items() if v.dtype.kind == "M"}
    texts = {n: v.astype(object) for n, v in out.variables.items() if v.dtype.kind in "TU"}
    out = out.assign({**dates, **texts}).drop_encoding()
    for name in dates:
        out[name].attrs = {k: v for k, v in out[name].attrs.items() if k not in UTC}
        out[name].encoding = dict(_MICROSECONDS)
    return out


def _exact(dates: Any) -> Any:
    """Return dates of any shape, lazy or not, without the noise of float days."""
    if isinstance(dates, np.ndarray):
        return microseconds(dates.ravel()).reshape(dates.shape)
    return dates.map_blocks(_exact, dtype="M8[ns]")


def _maps(out: xr.Dataset) -> set[Any]:
    """Return variables that have, or had, a value for each cell."""
    return {n for n, v in out.data_vars.items() if "grid_mapping" in v.attrs or n in ("vx", "vy", "v", "flag")}


def _with_axis(out: xr.Dataset, axis: str) -> xr.Dataset:
    """Return the dataset with an axis of one entry, where a selection left a single value of it."""
    if axis in ("y", "x"):
        names = _maps(out)
    else:
        names = {n for n in out.variables if not CELL_VARIABLE_PATTERN.fullmatch(str(n))} - {
            "y",
            "x",
            "mapping",
            "reference_date",
        }
    wider = {n: out[n].variable.set_dims([axis, *out[n].dims]) for n in names if axis not in out[n].dims}
    return (
        out.drop_vars(axis)
        .assign({n: v for n, v in wider.items() if n != axis})
        .assign_coords({axis: (axis, np.atleast_1d(out[axis].values), out[axis].attrs)})
    )


def _in_metres_a_year(out: xr.Dataset, path: str, given: Given, default: str) -> xr.Dataset:
    """Return the dataset with its velocities in the unit, and along the axes, of ogive."""
    default = unit_of(out["vx"].attrs, default)
    converted = {}
    for name in map(str, out.data_vars):
        variable = out.variables[name]
        is_named = SPEED_NAMES.fullmatch(name)
        if is_named or per_year(unit_of(variable.attrs)):
            reading = reading_of(
                name, variable, path, given if is_named else given._replace(units=None), default=default
            )
            if not reading.is_plain:
                converted[name] = apply_reading(variable, reading._replace(tagged=True), SPEED.unit)
    return out.assign(converted)
