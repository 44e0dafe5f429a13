"""Types and dimensions of variables after `where`, `coarsen`, `interp` or `mean`.

These make floats of integers, and `where` gives every variable the dimensions of its condition.
"""

import re
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from ... import flags
from .. import kinds
from .._attrs import PAIR_ATTRIBUTES, flag_attributes, with_attrs
from .._velocity.corrections import LAYERS
from .._velocity.error_parts import MAP, PARTS
from .._velocity.rock_check import STABLE_GROUND

MASK_NO_DATA = 16
"""`cube.quality.NO_DATA`, which cannot be imported from its higher layer."""
PAIR_VARIABLE_PATTERN = re.compile(
    r"v[xy]_(stable_shift\w*|image_offset\w*|error_scale|error_floor|sun_shift)"
    r"|stable_(shift_flag|count_\w+)|registration_source|stack_count|"
    + "|".join(name for part in PARTS if part.is_uniform for name in part.variables)
)
"""Variables with one value for each pair."""
CELL_VARIABLE_PATTERN = re.compile(
    r"n_(pairs|screened|rejected|prior)|dt_max|count0|outlier_percent|kappa|residual|shared|passes"
    r"|(quarter|year)_error_ratio|(next|far)_year_correlation"
    r"|v[xy]?(0|_amp|_phase)(_error)?|dv[xy]?_dt(_error)?|landice|floatingice|"
    + f"{STABLE_GROUND}|"
    + "|".join([*LAYERS, *(name for part in PARTS if part.dims.get("series") == MAP for name in part.variables)])
)
"""Variables with one value for each cell, whatever the time."""
_INTEGER_MAP_DTYPES = {"chip_size_width": np.uint16, "chip_size_height": np.uint16, "interp_mask": np.uint8}
_PAIR_CODE_DTYPES = {
    "stable_shift_flag": np.uint8,
    "stable_count_stationary": np.uint32,
    "registration_source": np.uint8,
    "stack_count": np.int32,
}
_FILL_VALUES = {"flag": flags.OUTSIDE | flags.NO_DATA, "mask": MASK_NO_DATA}
"""The values of integer variables where there is no cell; 0 for all others."""
BY_POINT_TITLE = "Pair velocities of a run of ogive, stored by point"
"""The title that marks `points.zarr`."""
DATES = ("acquisition_date_img1", "acquisition_date_img2")


def restore_variables(dataset: xr.Dataset) -> xr.Dataset:
    """Give the variables of a cube, a velocity or a series their types and dimensions back.

    Maps stay lazy. Where `where` has broadcast the values of corrected pairs over the map, they are read once.

    Examples
    --------
    >>> flag = np.array([0, flags.NOT_REFINED, flags.RIM], np.uint16)
    >>> cells = xr.Dataset({"vx": ("x", [1.0, 2.0, np.nan]), "vy": ("x", [0.0, 0.0, np.nan]), "flag": ("x", flag)})
    >>> restore_variables(cells.where(cells["vx"] != 1.0))["flag"].values.tolist()
    [2, 64, 8]
    """
    out = _restore_text(apply_fill_values(dataset))
    if "image" in out and "mask" in out:
        return _restore_mask(out)
    if "vx" not in out and ("flag" not in out or _is_users_kind(out)):
        return out
    out = share_gaps(out) if _may_be_masked(out) else out
    out = _restore_cells(_restore_pairs(out) if "mid_date" in out.dims else out)
    if "flag" in out and out["flag"].dtype.kind == "f":
        out = out.assign(flag=with_attrs(_restore_flag(out).astype(np.uint16), flag_attributes(out["flag"])))
    dtypes = {name: dtype for name, dtype in _INTEGER_MAP_DTYPES.items() if name in out and out[name].dtype.kind == "f"}
    integers = {name: with_attrs(out[name].fillna(0).round().astype(t), out[name].attrs) for name, t in dtypes.items()}
    return out.assign(integers) if integers else out


def keep_cells(velocity: xr.Dataset, keep: xr.DataArray) -> xr.Dataset:
    """Empty the vectors that are not to `keep`: their numbers become NaN, and their flag says so."""
    masked = {}
    for name, values in velocity.items():
        if values.dtype.kind == "f" and set(values.dims) >= set(velocity["vx"].dims):
            masked[name] = with_attrs(values.where(keep), values.attrs)
    if "flag" in velocity and velocity["flag"].dtype.kind == "u":
        reason = np.uint16(flags.GAP if "time" in velocity.coords else flags.NO_DATA)
        masked["flag"] = with_attrs(velocity["flag"].where(keep, reason), velocity["flag"].attrs)
    return velocity.assign(masked)


def share_gaps(velocity: xr.Dataset) -> xr.Dataset:
    """Empty the cells whose speed a user has masked. Otherwise it would be derived from `vx` and `vy` again."""
    if not {"v", "vx", "vy"} <= set(velocity) or set(velocity["v"].dims) != set(velocity["vx"].dims):
        return velocity
    maps = velocity.variables
    is_masked = maps["v"].isnull() & maps["vx"].notnull()
    if "flag" in velocity and maps["flag"].dtype.kind == "u":
        is_masked = is_masked & ~flags.invalid(maps["flag"])  # not a gap whose components the user has filled
    return keep_cells(velocity, xr.DataArray(~is_masked)) if is_masked.chunks or is_masked.any() else velocity


def _may_be_masked(velocity: xr.Dataset) -> bool:
    """Test, without reading any, whether speeds may have a mask that a component lacks."""
    if not {"v", "vx"} <= set(velocity):
        return False
    speed, vx = velocity.variables["v"], velocity.variables["vx"]
    if not speed.chunks:
        return isinstance(speed._data, np.ndarray) and isinstance(vx._data, np.ndarray)
    step = speed.data.name
    known = set(vx.data.dask.layers) if vx.chunks else set()
    # A condition that has masked `vx` too leaves only the former speeds as a new input.
    has_own_condition = len(speed.data.dask.dependencies.get(step, set()) - known) > 1
    return step not in known and (step.startswith("setitem-") or (step.startswith("where-") and has_own_condition))


def _restore_text(dataset: xr.Dataset) -> xr.Dataset:
    """Load the labels that `xarray.open_zarr` returns as NumPy's StringDType, which few functions of NumPy take."""
    labels = {name: variable for name, variable in dataset.variables.items() if variable.dtype.kind == "T"}
    loaded = {name: xr.Variable(label.dims, label.values.astype(object), label.attrs) for name, label in labels.items()}
    return dataset.assign(loaded) if loaded else dataset


def apply_fill_values(dataset: xr.Dataset) -> xr.Dataset:
    """Replace the `_FillValue` with which rioxarray pads a new grid by NaN, or by the flags of no data."""
    blanked = {}
    for name in [name for name in dataset.data_vars if "_FillValue" in dataset.variables[name].attrs]:
        values = dataset[name]
        # Only the user knows which value means no data in their own integer variables.
        is_standard = name in (*_FILL_VALUES, *_INTEGER_MAP_DTYPES, "count") or CELL_VARIABLE_PATTERN.fullmatch(
            str(name)
        )
        can_replace = values.dtype.kind == "f" or (
            values.dtype.kind in "iu" and is_standard and _has_measurements(dataset)
        )
        if can_replace and {"y", "x"} <= set(values.dims):
            attrs = dict(values.attrs)
            fill = values.attrs["_FillValue"]
            del attrs["_FillValue"]
            blank = values.dtype.type(np.nan if values.dtype.kind == "f" else _FILL_VALUES.get(str(name), 0))
            # In a bit field, 0 is a valid value even if a library declares it the fill value.
            is_same = np.isnan(fill) or (fill == 0 and values.dtype.kind != "f")
            blanked[name] = with_attrs(values if is_same else values.where(values != fill, blank), attrs)
    return dataset.assign(blanked) if blanked else dataset


def _is_users_kind(dataset: xr.Dataset) -> bool:
    """Return whether a dataset names a kind whose `flag` and other variables are the user's, not a velocity's.

    Examples
    --------
    >>> maps = xr.Dataset({"residual": ("time", [1.0, 2.0]), "flag": ("time", [0, 0])})
    >>> [restore_variables(maps.assign_attrs(kind=kind))["residual"].dims for kind in ("generic", "series")]
    [('time',), ()]
    """
    return dataset.attrs.get("kind") == kinds.GENERIC.name or not kinds.is_built_in(kinds.kind_of(dataset))


def _has_measurements(dataset: xr.Dataset) -> bool:
    return bool({"vx", "vy", "v", "image"} & set(dataset))


def _restore_mask(cube: xr.Dataset) -> xr.Dataset:
    """Restore the mask of a cube. A mixture of classes is no class, so such a pixel takes no part in matching."""
    mask = cube["mask"]
    if mask.dtype.kind != "f":
        return cube
    if "band" in mask.dims:
        mask = mask.max("band", skipna=False)
    classes = mask.where(abs(mask - mask.round()) < 1e-3, MASK_NO_DATA).round()
    return cube.assign(mask=with_attrs(classes.astype(np.uint8), cube["mask"].attrs))


def is_missing(dataset: xr.Dataset) -> xr.DataArray:
    """Return True where a cell has no vector, or, without the components, no speed or no flag."""
    if "vx" in dataset and "vy" in dataset:
        return dataset["vx"].isnull() | dataset["vy"].isnull()
    return dataset[next(name for name in ("vx", "vy", "v", "flag") if name in dataset)].isnull()


def _restore_flag(dataset: xr.Dataset) -> xr.DataArray:
    """Convert `flag` back to integers after xarray has cast it to float, consistent with the gaps in the velocity."""
    flag = dataset["flag"]
    missing = is_missing(dataset)
    derived = missing * np.uint16(flags.GAP if "time" in dataset.coords else flags.NO_DATA)
    if _is_averaged(dataset):
        # The mean of two bits is another bit, which would name a reason that no cell had.
        if "interp_mask" not in dataset:
            return derived
        filled_fraction = dataset["interp_mask"]
        return derived.where(missing | ~((filled_fraction > 0.5) & (filled_fraction <= 1)), flags.INTERPOLATED)
    bits = flag.fillna(0).clip(0, np.iinfo(np.uint16).max).astype(np.uint16)
    return bits.where((bits == flag) & (flags.invalid(bits) | ~missing), derived)


def _is_averaged(dataset: xr.Dataset) -> bool:
    """Return whether the flags are means: `where` alone makes them float32, and keeps the cells and the dates."""
    if dataset["flag"].dtype != np.float32:
        return True
    has_dates = bool({"mid_date", "time"} & set(dataset.coords))
    if dataset.attrs.get("kind") in ("velocity", "series") and not has_dates:
        return True
    transform = str(dataset["mapping"].attrs.get("GeoTransform", "")).split() if "mapping" in dataset.variables else []
    for axis, position in (("x", 1), ("y", 5)):
        if transform and axis in dataset.indexes and dataset.sizes[axis] > 1:
            # Cells that were merged or interpolated are larger, or lie between the former ones.
            origin = float(transform[0 if axis == "x" else 3])
            step = float(transform[position])
            cells = (dataset[axis].values - origin) / step - 0.5
            if not np.allclose(cells, np.round(cells), rtol=0, atol=1e-3) or np.abs(np.diff(cells)).min() > 1.5:
                return True
    return False


def _restore_cells(dataset: xr.Dataset) -> xr.Dataset:
    """Remove the time dimension from the maps that do not depend on time."""
    time = {"time", "mid_date"} & set(dataset.dims)
    broadcast = [
        n for n in dataset.data_vars if CELL_VARIABLE_PATTERN.fullmatch(str(n)) and time & set(dataset[n].dims)
    ]
    single = {name: with_attrs(_largest(dataset[name], time), dataset[name].attrs) for name in broadcast}
    return dataset.assign(single) if single else dataset


def restore_labels(velocity: xr.Dataset) -> xr.Dataset:
    """Give each pair one date and one name again; they are broadcast where a file held them as plain variables."""
    labels = [n for n in (*PAIR_ATTRIBUTES, "mapping") if n in velocity.variables and velocity.variables[n].ndim > 1]
    if not labels or "mid_date" not in velocity.dims:
        return velocity
    out = velocity.assign_coords({name: _first_value(velocity[name]) for name in labels})
    # A pair that has lost its dates has no cell left.
    return out.isel(mid_date=out[DATES[0]].notnull().values) if DATES[0] in labels else out


def _restore_pairs(velocity: xr.Dataset) -> xr.Dataset:
    """Take y and x out of the variables that have one value for each pair."""
    out = restore_labels(velocity)
    is_selected = "flag" in out and out["flag"].dtype.kind == "f"
    broadcast = [n for n in out.data_vars if PAIR_VARIABLE_PATTERN.fullmatch(str(n)) and out.variables[n].ndim > 1]
    # Errors may be true maps. Lazy matches keep them broadcast, because inspecting them would match all pairs now.
    errors = [
        n for n in ("vx_error", "vy_error") if n in out and (out[n].ndim == 2 or (is_selected and out[n].ndim > 2))
    ]
    errors = [n for n in errors if broadcast or out[n].chunks is None]
    if broadcast or errors:
        cells = {"y", "x"} & set(out.dims)
        extremes = {(n, 1): _largest(out[n], cells) for n in (*broadcast, *errors)}
        extremes |= {(n, -1): _largest(-out[n], cells) for n in errors}
        computed = xr.Dataset(extremes).compute()
        broadcast += [n for n in errors if computed[n, 1].variable.equals(-computed[n, -1].variable)]  # type: ignore[no-untyped-call]
        out = out.assign({n: with_attrs(computed[n, 1], out[n].attrs) for n in broadcast})
    codes = {
        n: _fill_pairs(out[n]).astype(t) for n, t in _PAIR_CODE_DTYPES.items() if n in out and out[n].dtype.kind == "f"
    }
    return out.assign(codes) if codes else out


def _largest(values: xr.DataArray, dims: set[Any]) -> xr.DataArray:
    """Return the largest value that is not NaN, without a warning where there is none."""
    if values.dtype.kind != "f":
        return values.max(dims & set(values.dims))
    largest = values.fillna(-np.inf).max(dims & set(values.dims), skipna=False)
    return largest.where(largest > -np.inf)


def _fill_pairs(codes: xr.DataArray) -> xr.DataArray:
    """Give the pairs without any remaining cell the most common code, so that they cause no warning."""
    usual = pd.Series(codes.values.ravel()).mode()
    return with_attrs(codes.fillna(usual.iloc[0] if len(usual) else 1).round(), codes.attrs)


def _first_value(label: xr.DataArray) -> xr.Variable:
    """Return the date, name or number of each pair from the first of its cells that has one."""
    if label.name == "mapping":
        return xr.Variable((), np.int32(0), label.attrs)
    values = label.transpose("mid_date", ...).values.reshape(label.sizes["mid_date"], -1)
    is_valid = pd.notna(values) & (values != "" if values.dtype.kind in "OTU" else True)
    return xr.Variable("mid_date", values[np.arange(len(values)), is_valid.argmax(1)], label.attrs)


def read_shifts(ds: xr.Dataset) -> xr.Dataset:
    """Return a result of `map_overlapping` that has velocities as pairs along `mid_date`; any other as it is."""
    if not ("pair" in ds.dims and "mid_date" in ds.variables and {"vx", "dx"} <= set(ds)):
        return ds
    in_pixels = ["dx", "dy", "dx_error", "dy_error", "chip", "dxdx", "dxdy", "dydx", "dydy", "i1", "i2", "t1", "t2"]
    return ds.drop_vars(in_pixels, errors="ignore").swap_dims(pair="mid_date").assign_attrs(kind="velocity")
