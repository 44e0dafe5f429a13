"""A stack of DEMs as `trend` needs it: checked, in the order of time, with the errors of each DEM."""

from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from ...core._advice import advise, register_stored
from ...core._datasets.values import LENGTH, decode
from ...errors import ParameterError, listed
from .._coregistration.blocks import by_windows
from .job import MASKS
from .model import DAYS_PER_YEAR, Dates, Float

_SEASON_FIX = register_stored(
    advise("select DEMs of one season", "pass its amplitude as {seasonal=} to include it in the errors")
)
_OPEN_FIX = "pass the result of elevation.coregister or elevation.open_dems"
_MIN_OPEN_SHIFT_M = 5.0
"""Even DEMs with finer pixels are placed no better without ground control."""
_SAME_SEASON_DAYS = 92
"""Dates within a quarter of the year count as one season."""


def check_stack(dems: xr.Dataset) -> None:
    """Refuse a dataset that is no stack of dated DEMs.

    Raises
    ------
    ParameterError
    """
    if "elevation" not in dems or set(dems["elevation"].dims) != {"time", "y", "x"} or not dems["elevation"].size:
        value = {name: dict(variable.sizes) for name, variable in dems.data_vars.items()}
        raise ParameterError("dems", rule="must have a variable elevation (time, y, x)", value=value, fix=_OPEN_FIX)
    times = dems["time"].values
    if times.dtype.kind != "M" or np.isnat(times).any():
        raise ParameterError("dems", rule="must have a date for every DEM", value=listed(times), fix=_OPEN_FIX)


def select_usable(dems: xr.Dataset) -> xr.Dataset:
    """Return the DEMs in the order of time, without those that could not be aligned.

    Raises
    ------
    ParameterError
        Fewer than two dates are left.
    """
    # Before any selection, which would hide that a task can read its windows of an aligned stack by itself.
    dems = dems.assign({name: by_windows(dems[name].variable) for name in ("elevation", *MASKS) if name in dems})
    order = np.argsort(dems["time"].values, kind="stable")
    if "is_aligned" in dems.variables:
        order = order[dems["is_aligned"].values[order].astype(bool)]
    if (dates := np.unique(dems["time"].values[order]).size) < 2:
        unaligned = dems.sizes["time"] - order.size
        value = f"{dates}, and {unaligned} DEMs that are not aligned" if unaligned else dates
        fix = "see the notes of elevation.shift_table" if unaligned else "add a DEM of another date"
        raise ParameterError("dems", rule="must have at least two dates", value=value, fix=fix)
    return dems if np.array_equal(order, np.arange(dems.sizes["time"])) else dems.isel(time=order)


def select_maps(dems: xr.Dataset) -> dict[str, xr.Variable]:
    """Return the heights in metres with NaN for voids, and the masks that the stack has."""
    heights = decode(dems["elevation"].variable, "elevation", LENGTH)
    masks = {name: dems[name].variable for name in MASKS if name in dems.variables and dems[name].dims == ("y", "x")}
    return {"elevation": heights, **masks}


def read_errors(dems: xr.Dataset, errors: Any) -> Float:
    """Return the noise of each DEM [m], from the argument or else from `dem_error`; NaN where unknown.

    Raises
    ------
    ParameterError
        The argument is not one positive number for all DEMs or for each.
    """
    count = dems.sizes["time"]
    if errors is None:
        declared = _along_time(dems, "dem_error")
        return np.where(declared > 0, declared, np.nan)
    fix = advise("pass {errors=2.0}", "a list in the order of time", "a dict by scene_id")
    if isinstance(errors, pd.Series) and errors.index.dtype == object:
        errors = errors.to_dict()
    if isinstance(errors, Mapping):
        names = [str(name) for name in dems["scene_id"].values] if "scene_id" in dems.variables else []
        if missing := [name for name in names if name not in errors] or not names:
            value = f"none for {listed(missing)}" if isinstance(missing, list) else "a stack without scene_id"
            raise ParameterError("errors", rule="must name every DEM", value=value, fix=fix)
        errors = [errors[name] for name in names]
    try:
        values = np.broadcast_to(np.asarray(errors, np.float64), count)
    except (TypeError, ValueError):
        values = np.full(count, np.nan)
    if not (np.isfinite(values) & (values > 0)).all():
        rule = f"must be a number of metres above 0, or one for each of the {count} DEMs"
        raise ParameterError("errors", rule=rule, value=errors, fix=fix)
    return values


def describe_dates(dems: xr.Dataset, reference: np.datetime64, errors: Float, seasonal: float, pixel_m: float) -> Dates:
    """Return the times and errors of the DEMs, as the kernel takes them."""
    years = (dems["time"].values - reference) / np.timedelta64(1, "D") / DAYS_PER_YEAR
    # An error that all DEMs share, that of their reference, cancels in a rate.
    vertical = "relative_z_error" if "relative_z_error" in dems.variables else "shift_z_error"
    up = np.nan_to_num(_along_time(dems, vertical))
    # Flat stable ground leaves the horizontal shift open, and that still matters on a sloping glacier.
    unknown = max(pixel_m, _MIN_OPEN_SHIFT_M) if "shift_x_error" in dems.variables else 0.0
    east, north = (np.nan_to_num(_along_time(dems, f"shift_{axis}_error"), nan=unknown) for axis in "xy")
    # A date without a day gets the mean of the cycle over its period, which is sqrt(12) errors long.
    time_error = np.nan_to_num(_along_time(dems, "time_error"))
    amplitude = seasonal * np.sinc(np.sqrt(12) * time_error)
    cycle = amplitude * np.exp(2j * np.pi * years)
    return Dates(
        years,
        errors**2,
        up**2,
        (east**2 + north**2) / 2,
        cycle.real.round(9),
        cycle.imag.round(9),
        time_error**2,
        ((seasonal**2 - amplitude**2) / 2).round(9),
    )


def describe_unknown_days(dates: Dates) -> str:
    """Return a warning if some DEMs have no day; else ""."""
    if not (count := np.count_nonzero(dates.time_variance)):
        return ""
    return (
        f"only a year or a month is known for {count} of {dates.years.size} DEMs: the errors include the uncertain "
        "time span, but snow only if its amplitude is given. Fix: add the day to their names or dates"
    )


def describe_seasons(dates: Dates) -> str:
    """Return a warning if the DEMs are of different seasons, with the bias that this can cause; else ""."""
    days = np.sort(dates.years % 1) * DAYS_PER_YEAR
    # The year is a circle: the dates span all of it but their largest gap.
    spread = DAYS_PER_YEAR - np.diff(days, append=days[0] + DAYS_PER_YEAR).max()
    if spread <= _SAME_SEASON_DAYS:
        return ""
    lever = dates.years - np.average(dates.years, weights=1 / dates.variance)
    # The rate that the fit finds in a yearly wave of 1 m. Its modulus is that for the worst phase.
    bias = abs((lever / dates.variance * np.exp(2j * np.pi * dates.years)).sum()) / (lever**2 / dates.variance).sum()
    return (
        f"the DEMs are of different seasons ({spread:.0f} days of the year apart): each metre of the yearly cycle of "
        f"snow and melt can bias dh/dt by {bias:.2g} m/yr. Fix: {_SEASON_FIX}"
    )


def _along_time(dems: xr.Dataset, name: str) -> Float:
    """Return a number for each DEM; NaN if the stack lacks it."""
    values = dems[name].values if name in dems.variables else np.nan
    return np.broadcast_to(np.asarray(values, np.float64), dems.sizes["time"])
