"""`trend`: the rate of elevation change of each pixel of a stack of DEMs, with its error.

stack ──sample──► noise and its growth with slope ──► one job: tile of all DEMs ──► dhdt, errors, flag
"""

import json
import logging
import math
from collections.abc import Mapping
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from .._advice import advise, register_stored
from ..core import grid as grids
from ..core import ground, provenance
from ..core._datasets import standard_input
from ..core._datasets.values import LENGTH, decode
from ..core._inputs.numbers import check_count, check_number
from ..core._tables.units import unit_of
from ..core.kinds import Kind, register_own_kind
from ..errors import ParameterError, join_names
from ._coregistration.blocks import by_windows
from ._trend import model, noise
from ._trend.copies import find_copies
from ._trend.job import MASKS, map_blocks
from ._trend.model import DAYS_PER_YEAR, Dates, Float, Settings

log = logging.getLogger("ogive")

_ERRORS_FIX = register_stored(advise("pass {errors=}"))
_UNIT_FIX = register_stored(advise("open them with {elevation.open_dems(units='m')}"))
ELEVATION_TREND = register_own_kind(
    Kind(
        "ogive.elevation_trend",
        fill_values={"count": 0},
        flags=model.FLAGS,
        warning_bits=model.WARNINGS,
        overview_variables=("dhdt", "dhdt_error", "elevation", "count"),
    )
)
_VARIABLES = {
    "dhdt": ("rate of elevation change", "m/yr"),
    "dhdt_error": ("error of the rate of elevation change (1 sigma)", "m/yr"),
    "dhdt_shared_error": ("part of that error which does not average out over an area", "m/yr"),
    "dhdt_rejected": ("rate in a gap whose change is too large, but has no edge like a cloud", "m/yr"),
    "elevation": ("fitted elevation at the reference time", "m"),
    "elevation_error": ("error of the fitted elevation (1 sigma)", "m"),
    "lowest_elevation": ("lowest elevation of any DEM", "m"),
    "span": ("time from the first to the last DEM used", "yr"),
    "count": ("number of DEMs used", "1"),
    "flag": ("reason for a gap, or a warning", "1"),
    "stable": ("stable ground", "1"),
    "ice": ("inside the glacier outlines", "1"),
}
_MIN_SPAN_YR = 0.5
_MAX_TILE_PX = 1024
_MIN_TILE_PX = 128
_WINDOW_BYTES = 128 * 2**20
_NOT_COREGISTERED = (
    "the DEMs were not coregistered here: any offset between them reads as change, and the errors omit it. "
    "Fix: pass the result of elevation.coregister"
)
_NO_UNIT = f"the DEMs declare no unit, and are taken as metres. Fix: {_UNIT_FIX}"

_SEASON_FIX = register_stored(
    advise("select DEMs of one season", "pass its amplitude as {seasonal=} to include it in the errors")
)
_OPEN_FIX = "pass the result of elevation.coregister or elevation.open_dems"
_MIN_OPEN_SHIFT_M = 5.0
"""The least shift assumed for a DEM without ground control, however fine its pixels are."""
_SAME_SEASON_DAYS = 92
"""Dates within a quarter of the year count as one season."""


@standard_input(directions="unused", north_up=True)
def trend(
    dems: xr.Dataset,
    *,
    errors: Any = None,
    robust: bool = True,
    min_count: int = 2,
    min_span: float | None = None,
    max_rate: float | None = None,
    seasonal: float = 0.0,
    tile: int | None = None,
) -> xr.Dataset:
    """Fit a weighted line to the heights of each pixel, lazily, without clouds.

    A year has 365.25 days. Up to twelve windows of 128 pixels are read at once, to measure the noise and its growth
    with slope on stable ground; with `errors` and without stable ground nothing is read. Faults of the stack, such
    as mixed seasons, are logged and stored in the attribute `note`.

    Parameters
    ----------
    dems : xr.Dataset or path
        The result of `coregister`, or any stack with `elevation` (time, y, x) on a projected grid: lazily indexed, in
        Dask chunks or in memory. Masks `stable` and `ice` (y, x) are used if it has them.
    errors : float, sequence or mapping, optional
        The noise of one pixel on flat ground [m]: of all DEMs, of each in the stack's order, or by `scene_id`. Stable
        ground can raise it. Default: the coordinate `dem_error`, else one value from the scatter of the heights.
    robust : bool
        Remove clouds and blunders. A height that departs from the line is removed if it is a spike in time, if its
        change ends at a sharp edge within 62 pixels, or if it is implausible (see `max_rate`); otherwise it stays and
        widens the error. A height on a step that the other DEMs lack is removed, too. One that is removed only as
        implausible adds its whole effect to the errors. False gives the plain weighted line.
    min_count : int
        The fewest heights that give a rate.
    min_span : float, optional
        The shortest time that gives a rate [yr]. Default: half a year, or half the time of a stack under a year;
        at least twice the error that dates without a day (`time_error`) give it.
    max_rate : float, optional
        The fastest change that is believed where one date alone shows it [m/yr], beyond 10 m and the noise,
        whatever its shape. Default: no limit for a smooth change that spans the mask `ice` from margin to margin and
        follows the valley. For others: thinning of 30 m/yr up to 150 m (10 m/yr for any time on wide ice), thickening
        of 5 m/yr up to 50 m, and 2 m/yr on stable ground.
    seasonal : float
        Amplitude of the yearly cycle of the surface [m]. Its effect on the rate joins the errors, except on stable
        ground.
    tile : int, optional
        Pixels along the side of a block; it changes no value. Default: 1024, and less beyond 32 DEMs.

    Returns
    -------
    xr.Dataset
        On (y, x): `dhdt`, `dhdt_error` (1 sigma) and its part `dhdt_shared_error` that does not average out [m/yr];
        `elevation` at the attribute `reference_time` with `elevation_error`, and `lowest_elevation`, which most gaps
        have too [m]; `count` and `span` [yr] of the heights used; `stable` and `ice` if the stack has them; `flag`.
        Gaps are flagged no_data, too_few_dates, short_span, unresolved_outliers or implausible_change. The warnings
        outliers_removed, unchecked (no third date could reveal a cloud) and poor_fit leave a value valid.
        `dhdt_rejected` has the rate in those gaps that may be real: the change is too large, but has no sharp edge.

    Raises
    ------
    ParameterError
        An argument is invalid, the stack has fewer than two dates, or its unit is no length.
    GridError
        The grid is in degrees.

    Notes
    -----
    With only two DEMs, these clouds pass for real change, flagged `unchecked`: low clouds that are smooth or over 120
    pixels wide, the flanks of a smooth cloud as wide as the glacier, and fog that fills just the outline. A surge on
    ice over about 120 pixels wide needs `max_rate`, or a coarser `resolution` in `open_dems`.
    """
    _check_stack(dems)
    check_count("min_count", min_count, 2)
    check_count("tile", 1 if tile is None else tile)
    for name, value in (("min_span", min_span), ("max_rate", max_rate), ("seasonal", seasonal)):
        check_number(name, 0 if value is None else value, 0)
    all_dems = dems.sizes["time"]
    dems = _select_usable(dems.assign_coords(dem_error=("time", _read_errors(dems, errors))))
    unaligned = all_dems - dems.sizes["time"]
    dems, copies_note = _drop_copies(dems)
    maps = _select_maps(dems)
    geobox = grids.geobox_of(dems)
    # 1. Describe the DEMs and the fit.
    first, last = dems["time"].values[[0, -1]]
    reference = (first + (last - first) / 2).astype("datetime64[s]")
    metres = ground.metres_per_unit(geobox)
    pixel_m = metres * abs(geobox.resolution.x)
    dates = _describe_dates(dems, reference, dems["dem_error"].values, float(seasonal), pixel_m)
    # Within twice the error of their dates, even the order of two DEMs is open.
    usual_span = max(min(_MIN_SPAN_YR, np.ptp(dates.years) / 2), 2 * math.sqrt(np.sort(dates.time_variance)[-2:].sum()))
    settings = Settings(
        pixel_y_m=metres * abs(geobox.resolution.y),
        pixel_x_m=metres * abs(geobox.resolution.x),
        flat_factor=1.0,
        slope_factor=noise.DEFAULT_SLOPE_FACTOR,
        robust=bool(robust),
        min_count=int(min_count),
        min_span=float(usual_span if min_span is None else min_span),
        max_rate=math.nan if max_rate is None else float(max_rate),
    )
    # 2. Measure the noise, and report the faults of the stack.
    dates, settings, noise_note = _calibrate(maps, dates, settings, is_declared=errors is not None)
    notes = [
        "" if "shift_z" in dems.variables else _NOT_COREGISTERED,
        f"{unaligned} of {all_dems} DEMs are not aligned, and are left out" if unaligned else "",
        copies_note,
        "" if unit_of(dems["elevation"].attrs) else _NO_UNIT,
        noise_note,
        _describe_unknown_days(dates),
        "" if seasonal else _describe_seasons(dates),
    ]
    for note in filter(None, notes):
        log.warning("trend: %s", note)
    # 3. Fit the blocks.
    arrays = map_blocks(maps, dates, settings, int(tile or _choose_tile(dates.years.size)))
    result = _label(arrays, dems, reference, "; ".join(filter(None, notes)))
    parameters = {**settings._asdict(), "max_rate": max_rate, "seasonal": float(seasonal)}
    times = np.datetime_as_string(dems["time"].values, "s").tolist()
    return provenance.record(
        result, "elevation.trend", times=times, errors=np.sqrt(dates.variance).tolist(), **parameters
    )


def _choose_tile(dems: int) -> int:
    """Return the largest power of two whose window of all DEMs fits into `_WINDOW_BYTES`."""
    tile = _MAX_TILE_PX
    while tile > _MIN_TILE_PX and 4 * dems * tile**2 > _WINDOW_BYTES:
        tile //= 2
    return tile


def _calibrate(
    maps: Mapping[str, xr.Variable], dates: Dates, settings: Settings, *, is_declared: bool
) -> tuple[Dates, Settings, str]:
    """Complete the noise of the DEMs, and scale it by stable ground; the text says what had to be assumed."""
    is_known = np.isfinite(dates.variance)
    note = ""
    sample = noise.read_sample(maps) if "stable" in maps or not is_known.any() else []
    if not is_known.any():
        sample = sample or noise.read_sample({"elevation": maps["elevation"]})
        if np.isnan(scatter := noise.estimate_noise(sample, dates.years)):
            rule = "are unknown, and the sample of the stack has no pixel with two dates"
            raise ParameterError(
                "errors", rule=rule, fix=advise("pass {errors=} in metres", "open the area where DEMs overlap")
            )
        dates = dates._replace(variance=np.full(is_known.size, float(f"{scatter**2:.3g}")))
    elif not is_known.all():
        dates = dates._replace(variance=np.where(is_known, dates.variance, np.nanmax(dates.variance)))
        note = f"{(~is_known).sum()} DEMs have no error, and get the largest of the others. Fix: {_ERRORS_FIX}"
    planes, is_stable = noise.fit_sample(sample, dates, settings)
    if factors := noise.fit_slope_factors(planes[:, is_stable]):
        flat = max(factors[0], 1.0) if is_declared else factors[0]
        return dates, settings._replace(flat_factor=flat, slope_factor=factors[1]), note
    if not is_known.any():
        # The scatter is that of the typical slope.
        typical = float(np.median(planes[model.SLOPE_SQUARED])) if planes.size else 0.0
        flat = float(f"{1 / (1 + settings.slope_factor * typical):.3g}")
        settings = settings._replace(flat_factor=flat, slope_factor=flat * settings.slope_factor)
        note = (
            f"the DEMs have no errors and no stable ground; {math.sqrt(dates.variance[0]):.2g} m is assumed from the "
            f"scatter of the heights. Fix: {_ERRORS_FIX}"
        )
    return dates, settings, note


def _label(arrays: Mapping[str, Any], dems: xr.Dataset, reference: np.datetime64, note: str) -> xr.Dataset:
    """Give the maps their attributes and the georeference of the stack."""
    datum = str(dems["elevation"].attrs.get("vertical_datum", dems["elevation"].attrs.get("vertical_crs", "unknown")))
    variables = {}
    for name, array in arrays.items():
        long_name, units = _VARIABLES[name]
        variables[name] = xr.Variable(
            ("y", "x"), array, {"long_name": long_name, "units": units, "grid_mapping": "mapping"}
        )
    variables["elevation"].attrs["vertical_datum"] = datum
    variables["flag"].attrs |= {
        "flag_masks": np.array(list(model.FLAGS), np.uint16),
        "flag_meanings": " ".join(model.FLAGS.values()),
    }
    origin = provenance.without_versions(dems.attrs).get("provenance", {})
    if "scene_id" in dems.variables:
        origin = {"items": dems["scene_id"].values.tolist(), **origin}
    start, end = np.datetime_as_string(dems["time"].values[[0, -1]], "s").tolist()
    attrs = {
        "Conventions": "CF-1.11",
        "kind": ELEVATION_TREND.name,
        "reference_time": str(reference),
        "time_coverage_start": start,
        "time_coverage_end": end,
        "vertical_datum": datum,
        "note": note,
        "provenance": json.dumps(origin, sort_keys=True, default=str),
    }
    coords = grids.georeference(grids.geobox_of(dems)) | {axis: dems[axis].variable for axis in ("y", "x")}
    return xr.Dataset(variables, coords, attrs)


# --- the stack --------------------------------------------------------------------------------------------------------
# A stack of DEMs as `trend` needs it: checked, in the order of time, with the errors of each DEM.


def _check_stack(dems: xr.Dataset) -> None:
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
        raise ParameterError("dems", rule="must have a date for every DEM", value=join_names(times), fix=_OPEN_FIX)


def _select_usable(dems: xr.Dataset) -> xr.Dataset:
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


def _drop_copies(dems: xr.Dataset) -> tuple[xr.Dataset, str]:
    """Return the stack with one of all DEMs that have the same day and the same heights, and a note on the others."""
    copies = find_copies(_select_maps(dems), dems["time"].values)
    if not copies:
        return dems, ""
    names = dems["scene_id"].values if "scene_id" in dems.variables else dems["time"].values.astype("M8[D]")
    note = f"copies of other DEMs are left out: {join_names(str(names[k]) for k in copies)}"
    return dems.isel(time=[k for k in range(len(names)) if k not in copies]), note


def _select_maps(dems: xr.Dataset) -> dict[str, xr.Variable]:
    """Return the heights in metres with NaN for voids, and the masks that the stack has."""
    heights = decode(dems["elevation"].variable, "elevation", LENGTH)
    masks = {name: dems[name].variable for name in MASKS if name in dems.variables and dems[name].dims == ("y", "x")}
    return {"elevation": heights, **masks}


def _read_errors(dems: xr.Dataset, errors: Any) -> Float:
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
            value = f"none for {join_names(missing)}" if isinstance(missing, list) else "a stack without scene_id"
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


def _describe_dates(
    dems: xr.Dataset, reference: np.datetime64, errors: Float, seasonal: float, pixel_m: float
) -> Dates:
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


def _describe_unknown_days(dates: Dates) -> str:
    """Return a warning if some DEMs have no day; else ""."""
    if not (count := np.count_nonzero(dates.time_variance)):
        return ""
    return (
        f"only a year or a month is known for {count} of {dates.years.size} DEMs: the errors include the uncertain "
        "time span, but snow only if its amplitude is given. Fix: add the day to their names or dates"
    )


def _describe_seasons(dates: Dates) -> str:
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
