"""Restore what a step needs after the user has selected one time or some variables, or has taken a mean."""

from typing import Literal

import numpy as np
import xarray as xr

from ... import flags
from ..._advice import advise
from ...errors import GridError, ParameterError
from .._attrs import PAIR_ATTRIBUTES, map_attributes, with_attrs
from .variables import CELL_VARIABLE_PATTERN, DATES, PAIR_VARIABLE_PATTERN, is_missing

Need = Literal["cells", "times", "windows", "layers", "dates", "pairs", "flags"]
"""The axes y and x; any time axis; a series with the bounds of its windows; the axis `mid_date`; with the dates of the
images; with their vectors, too; `v` and `flag`, which are derived where they are missing."""

_VARIABLES = {"layers": ("vx", "vy"), "dates": DATES, "pairs": ("vx", "vy", *DATES)}
_BEFORE_MEAN_FIX = "take this step before a mean or resample over time"


def provide(dataset: xr.Dataset, name: str, need: Need) -> xr.Dataset:
    """Restore what a step needs where a selection has dropped it, and raise an error where that is impossible.

    Raises
    ------
    ParameterError, GridError
    """
    if need in ("cells", "flags"):
        return _with_cells(dataset, name) if need == "cells" else _with_flags(dataset, name)
    out = _with_time_axis(dataset)
    dimensions = f"dimensions {dict(dataset.sizes)}"
    if need == "times" and not {"mid_date", "time"} & set(out.dims):
        raise ParameterError(name, rule="must have a time dimension", value=dimensions, fix=_BEFORE_MEAN_FIX)
    if need == "windows" and not ("time" in out.dims and "time_bnds" in out.variables):
        fix = (
            advise("pass what {ogive.invert} gives, and keep time_bnds when you select variables")
            + "; "
            + _BEFORE_MEAN_FIX
        )
        raise ParameterError(name, rule="must be a series with time_bnds", value=dimensions, fix=fix)
    missing = [variable for variable in _VARIABLES.get(need, ()) if variable not in out.variables]
    if need in _VARIABLES and (missing or "mid_date" not in out.dims):
        rule = "needs pairs along mid_date" + (f", with {' and '.join(missing[:2])}" if missing else "")
        fix = f"pass what track or open_velocity gives; {_BEFORE_MEAN_FIX}, and before invert or mosaic"
        raise ParameterError(name, rule=rule, value=dimensions, fix=fix)
    return out


def _with_cells(dataset: xr.Dataset, name: str) -> xr.Dataset:
    """Give a single row, column or cell its dimensions back."""
    if missing := [axis for axis in ("y", "x") if axis not in dataset.coords]:
        fix = advise("save a mean over the map with xarray", "take it with {ogive.areas.mean}")
        raise GridError(name, rule=f"needs a coordinate {missing[0]!r}", value=dict(dataset.sizes), fix=fix)
    out = dataset
    for axis in ("y", "x"):
        if out[axis].ndim == 0:
            maps = [n for n, v in out.data_vars.items() if "grid_mapping" in v.attrs or n in ("vx", "vy", "v", "flag")]
            expanded = {n: out[n].variable.set_dims([*out[n].dims, axis]) for n in (*maps, axis)}  # type: ignore[no-untyped-call]
            out = out.drop_vars(axis).assign(expanded)
    return out


def _with_flags(dataset: xr.Dataset, name: str) -> xr.Dataset:
    if "vx" not in dataset or "vy" not in dataset:
        raise ParameterError(name, rule="needs vx and vy", value=list(dataset), fix="keep both when you select")
    out = dataset
    if "v" not in out:
        out = out.assign(v=with_attrs(np.hypot(out["vx"], out["vy"]), map_attributes("v")))
    if "flag" not in out:
        attrs = {**flags.attributes(), "grid_mapping": "mapping"}
        out = out.assign(flag=with_attrs(is_missing(out) * np.uint16(flags.NO_DATA), attrs))
    return out


def _with_time_axis(dataset: xr.Dataset) -> xr.Dataset:
    """Give a single pair or window its dimension back."""
    axis = next((name for name in ("mid_date", "time") if name in dataset.coords), None)
    if axis is None or {"mid_date", "time"} & set(dataset.dims):
        return dataset
    labels = [
        n
        for n in dataset.coords
        if n in (*PAIR_ATTRIBUTES, "time", "time_bnds") or PAIR_VARIABLE_PATTERN.fullmatch(str(n))
    ]
    timed = [n for n in (*dataset.data_vars, *labels) if n != "mapping" and not CELL_VARIABLE_PATTERN.fullmatch(str(n))]
    expanded = {name: dataset[name].variable.set_dims([axis, *dataset[name].dims]) for name in timed}
    return dataset.drop_vars(timed).assign(expanded).set_coords(labels)
