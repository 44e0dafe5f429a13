"""The velocities and the rates of thickness change that a flux needs: their units, errors and periods."""

from functools import partial
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..._advice import advise
from ...areas._by_cell import reduce_cells
from ...areas._periods import Period, mean_errors, members_of, period_text
from ...areas._selection import within
from ...areas._source import AreaInput, Times, bounds_of, source_of, with_time
from ...core import ground
from ...core._datasets.lengths import lengths_of as lengths_of
from ...core._datasets.values import HEIGHT_RATE, SPEED, decode_array
from ...core._dates import parse_timestamp
from ...core._tables.units import unit_of
from ...errors import ParameterError
from ...invert._pairs import to_epoch_days
from .physics import RATE_YEAR_DAYS
from .rasters import as_map, find_map, open_maps, select_map

Span = NDArray[np.datetime64]
"""Start and end, (2,)."""
_COVERAGE = ("time_coverage_start", "time_coverage_end")
_YEAR = np.timedelta64(round(RATE_YEAR_DAYS * 24), "h")
_FLOW = ("vx", "vy", "vx_error", "vy_error")


def check_velocity(velocity: xr.Dataset) -> xr.Dataset:
    """Refuse a velocity without a unit; a single pair or window gets its dimension back."""
    velocity = with_time(velocity)
    # Arithmetic may drop the attributes of a variable, but ogive's own results are always in m/yr.
    for name in ("vx", "vy"):
        if name in velocity and not unit_of(velocity[name].attrs) and "kind" not in velocity.attrs:
            fix = advise("open the files with {ogive.open_velocity}", "set the attribute units of $name", name=name)
            raise ParameterError(f"velocity, {name}", rule=SPEED.rule, value="no unit", fix=fix)
    return velocity


def has_errors(velocity: xr.Dataset) -> bool:
    """Return whether a velocity states errors, or the scatter from which they follow."""
    names = set(velocity.variables)
    choices = ({"vx_error", "vy_error"}, {"vx_error_px", "vy_error_px"}, {"v_error"}, {"vx_std", "vy_std", "count"})
    return any(choice <= names for choice in choices)


def require_errors(velocity: xr.Dataset) -> None:
    """Refuse a velocity without errors."""
    if not has_errors(velocity):
        fix = "pass pairs or a series of ogive, or add the variables vx_error and vy_error, 1 sigma in m/yr"
        raise ParameterError("velocity", rule="must state its errors, because a flux needs them", fix=fix)


def span_of(dataset: xr.Dataset) -> Span | None:
    """Return the first and the last date of velocities or rates; None if they have no dates."""
    if "vx" in dataset and (bounds := bounds_of(dataset)) is not None:
        return np.array([bounds.min(), bounds.max()])
    if {"first_date", "last_date"} <= set(dataset.variables):
        ends = xr.Dataset({"first": dataset["first_date"].min(), "last": dataset["last_date"].max()}).compute()
        span = np.array([ends["first"].values, ends["last"].values], "M8[ns]")
        return None if np.isnat(span).any() else span
    if all(dataset.attrs.get(name) for name in _COVERAGE):
        return np.array([parse_timestamp(dataset.attrs[name], name) for name in _COVERAGE])
    return None


def require_common_span(velocity: Span | None, rates: Span | None) -> Span | None:
    """Return the period that velocities and rates share; None if one of them has no dates."""
    if velocity is None or rates is None:
        return None
    common = np.array([max(velocity[0], rates[0]), min(velocity[1], rates[1])])
    if common[1] <= common[0]:
        value = f"velocities of {period_text(list(velocity))}, rates of {period_text(list(rates))}"
        fix = "use DEMs and images of the same years"
        raise ParameterError("rates", rule="must overlap the velocities in time", value=value, fix=fix)
    return common


class Rates(NamedTuple):
    """Lazy maps `dhdt` and `dhdt_error` [m/yr], the dataset that they come from, and its period if it has one."""

    maps: xr.Dataset
    source: xr.Dataset
    span: Span | None


def read_rates(rates: Any) -> Rates:
    """Read the result of `trend`, or any dataset with `dhdt` and `dhdt_error` in a unit of speed."""
    source = open_maps(rates, "rates")
    rate = select_map(source, ["dhdt"], "rates")
    unit = unit_of(rate.attrs)
    if not unit:
        fix = "set the attribute units of dhdt, such as 'm/yr' or 'm/day'"
        raise ParameterError("rates", rule=HEIGHT_RATE.rule, value="no unit", fix=fix)
    if (error := find_map(source, ["dhdt_error"], "rates")) is None:
        fix = advise("pass the result of {ogive.elevation.trend}", "a dataset with dhdt and dhdt_error")
        raise ParameterError("rates", rule="must state their error, dhdt_error", fix=fix)
    # Stores identify their input by its tasks, of which the product with 1 is one.
    maps = {
        name: decode_array(values, f"rates, {name}", HEIGHT_RATE, unit).astype(np.float32) * 1.0
        for name, values in {"dhdt": rate, "dhdt_error": error}.items()
    }
    is_valid = np.isfinite(maps["dhdt"]) & (maps["dhdt_error"] >= 0)
    return Rates(xr.Dataset(maps).where(is_valid), source, span_of(source))


def average_flow(velocity: xr.Dataset, span: Span | None) -> tuple[xr.Dataset, AreaInput]:
    """Average pairs or a series over a period, lazily: maps of `vx`, `vy` and their errors, in metres on the ground.

    A period shorter than a year is widened to one, so that the error allows for the seasons that were not seen.
    """
    bounds = bounds_of(velocity)
    period = None
    if bounds is not None:
        whole = np.array([bounds.min(), bounds.max()])
        span = _at_least_a_year(whole if span is None else span)
        span = span if len(members_of(to_epoch_days(bounds), span)) else _at_least_a_year(whole)
        velocity = within(velocity, [span], "velocity")
    source = source_of(velocity if velocity["vx"].chunks else velocity.chunk(), by_cell=True)
    if bounds is not None:
        period = Period(span, source.times.spans, source.times.kind == "pairs")
    maps = reduce_cells(source, partial(_average_cells, times=source.times, period=period), len(_FLOW))
    scale = ground.metres_per_unit(source.geobox, ground.TRUE) if lengths_of(velocity) == ground.MAP else 1.0
    return xr.Dataset({name: as_map(maps[k] * scale, source.geobox) for k, name in enumerate(_FLOW)}), source


def _at_least_a_year(span: Span) -> Span:
    lacking = max(_YEAR - (span[1] - span[0]), np.timedelta64(0, "h")) // 2
    return np.array([span[0] - lacking, span[1] + lacking], "M8[ns]")


def _average_cells(block: NDArray[np.float32], times: Times, period: Period | None) -> NDArray[Any]:
    """Return the rows of `_FLOW` for the n cells of a `block` (layers, T, n)."""
    times.drop_outlasted(block)
    members = slice(None) if period is None else period.members
    vectors = times.vectors(block[:, members], members)
    if period is None:
        errors = np.sqrt(vectors.noise**2 + vectors.image**2 + vectors.neighbours**2 + vectors.all_pairs**2)
        values = np.concatenate([vectors.values[:, 0], errors[:, 0]])
    else:
        mean = period.average(vectors)
        values = np.concatenate([mean.values, mean_errors(mean).components()])
    return np.where(vectors.valid.any(axis=0), values, np.nan)
