"""Discharge through gates, through time, in Gt/yr.

gates -> points (`_flux.section`) -> thickness and dh/dt under them (`_flux.resampling`) -> the velocity cells around
them, each chunk read once (`areas`) -> values, errors and flags (`_flux.gate_flux`)
"""

import logging
from collections.abc import Sequence
from os import PathLike
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..areas._gather import gather
from ..areas._means import MIN_COVER, attributes_of, check_cover
from ..areas._periods import Period, periods_of
from ..areas._selection import require_bounds, time_coordinates, within
from ..areas._source import bounds_of, source_of
from ..core import grid, provenance
from ..core._datasets import standard_input
from ..core._dates import parse_timestamp
from ..core._inputs.arguments import accepts_text
from ..core._inputs.numbers import check_number
from ..core._velocity.median_map import time_dimension
from ..core.kinds import attach_definition
from ..errors import MaskError, ParameterError, enough_memory, join_names
from ._flux import gate_flux
from ._flux.gate_flux import DISCHARGE, FLAGS, INVALID, Job, measure_gate
from ._flux.inputs import Rates, check_velocity, lengths_of, read_rates, require_common_span, require_errors, span_of
from ._flux.physics import ICE_DENSITY, RATE_YEAR_DAYS, read_depth_factor
from ._flux.rasters import open_maps
from ._flux.resampling import require_overlap, sample_maps
from ._flux.section import cut_gate, find_stencil
from .gates import SAME_LINE, note_twins, read_gates
from .thickness import read_thickness

log = logging.getLogger("ogive")

VARIABLES = {
    "discharge": "discharge of ice, positive downstream",
    "discharge_error": "error of the discharge, 1 sigma",
    "discharge_shared_error": "part of the error that all dates share, 1 sigma",
    "discharge_date_error": "part of the error that belongs to this date, 1 sigma",
    "discharge_thickness_error": "part of the shared error that comes from the thickness, 1 sigma",
    "discharge_factor_error": "part of the shared error that comes from the depth-average factor, 1 sigma",
    "discharge_speed_error": "part of the shared error that comes from speeds smoothed or never measured, 1 sigma",
}
"""Names and long names of the variables in Gt/yr."""
_SHARED_PARTS = ("discharge_thickness_error", "discharge_factor_error", "discharge_speed_error")
_PER_GATE = {
    "width": ("m", "length of the gate on ice"),
    "section_area": ("m2", "area of the cross-section"),
    "depth_factor": ("1", "depth-averaged speed over surface speed, weighted by flux"),
    "depth_factor_error": ("1", "error of the depth-average factor, 1 sigma"),
}
_PIECES_PER_CELL = 4


@enough_memory("discharge")
@standard_input(of_run="map")
def discharge(
    velocity: xr.Dataset,
    thickness: Any,
    gates: Any,
    *,
    depth_factor: float | None = None,
    depth_factor_error: float | None = None,
    rates: Any = None,
    every: Any = None,
    density: float = ICE_DENSITY,
    min_cover: float = MIN_COVER,
    names: str | None = None,
    crs: Any = None,
) -> xr.Dataset:
    """Compute the mass of ice that flows through gates at each date, with its errors.

    Only the chunks under the gates are read. A gate that cannot be measured has NaN, a flag and a note.

    Parameters
    ----------
    velocity : xr.Dataset
        A series, pairs or one map, in m/yr and with errors.
    thickness : xr.Dataset or path
        Anything that `read_thickness` reads, on any grid.
    gates
        Lines in any form of `read_places`, or the table of `lay_gates`. They may be drawn in either direction.
    depth_factor, depth_factor_error : float, optional
        Depth-averaged speed over surface speed, and its 1 sigma. By default they follow the speed: 0.9 ± 0.06 up to
        300 m/yr, where ice may deform (0.8) or slide (1), and 0.99 ± 0.01 at 3,000 m/yr.
    rates : xr.Dataset or path, optional
        The result of `trend`. With it the thickness changes with time, from its own date.
    every : str, sequence of dates, or (K, 2) array of dates, optional
        Periods to average over, as in `areas.mean`: "year", "month", or their edges. Default: each pair or window.
    density : float
        [kg/m³]
    min_cover : float
        A date on which less of the gate, or of its flux, has a velocity is NaN.
    names, crs
        As in `read_places`.

    Returns
    -------
    xr.Dataset
        In memory; dims (name, time), for pairs (name, mid_date), for one map (name,). `discharge` [Gt/yr] and its 1
        sigma `discharge_error`, which combines `discharge_shared_error`, the same for all dates, and
        `discharge_date_error`, which alone matters for changes; the three parts of the shared error; `cover`; `flag`.
        On `name`: `width`, `section_area`, `depth_factor`, `depth_factor_error` and `note`.

    Raises
    ------
    ParameterError
        The velocity has no errors or another unit; the rates have no unit or error, or are of other years.
    MaskError
        The gates are no lines, or none lies on the grid.
    GridError
        Thickness and velocity do not overlap.

    Notes
    -----
    These flags leave no value:

    * `off_grid`: the gate misses the grid, or leaves it in fast ice.
    * `too_few_velocities`: `cover` is below `min_cover=0.5`, or gaps at all dates may hide too much (see below).
    * `no_thickness`, `no_rate`: over 10 % of the motion has no thickness, or over half the flux no dh/dt.
    * `along_flow`: the ice crosses at less than 20°.

    These keep the value:

    * `gaps_filled`: clouds are filled from other dates, and narrow gaps along the gate.
    * `thickness_gaps`, `rate_extrapolated`: smaller holes in the thickness; dh/dt beyond its place or period.
    * `ends_in_fast_ice`, `no_clear_flow`: the gate spans only a part of the glacier; the speed is within its error.
    * `not_asked_for`: the run did not match a part of the section. Over half of it counts as `too_few_velocities`.

    `uncorrected` warns that the error lacks the offsets of the images, and `thickness_error_assumed` that it rests on
    an assumed 50 % of the thickness.

    A gap at all dates may hide the fast core. The gate gets no value if wide gaps hold over 10 % of its section. Amid
    the fastest ice, a gap is wide if it exceeds both a chip and the thickness. The gate also gets none if the speed
    rises so steeply towards its gaps that they may hide another 10 % of the flux; less than that enters the error. A
    core narrower than a chip can still go unnoticed.

    Examples
    --------
    >>> from ogive.testing.mass import GlacierMass
    >>> mass = GlacierMass()
    >>> velocity = mass.velocity()
    >>> depth = velocity["vx"][0].copy(data=mass.thickness("2022", velocity["y"].values[:, None], velocity["x"].values))
    >>> thickness = read_thickness(depth.assign_attrs(units="m"), error="5%")
    >>> flux = discharge(velocity, thickness, mass.gate(0.5), every="year")
    >>> [f"{value:.2f}" for value in (*flux["discharge"].values[0], *flux["discharge_error"].values[0])]
    ['0.10', '0.11', '0.01', '0.01']
    """
    check_cover(min_cover)
    check_number("density", density, 500, 1000, advise("give it in kg/m³, such as {density=917}"))
    factor = read_depth_factor(depth_factor, depth_factor_error)
    velocity = check_velocity(velocity)
    edges = None
    require_errors(velocity)
    if every is not None:
        edges = periods_of(every, require_bounds(velocity, "every"))
        velocity = within(velocity, edges, "every")
    source = source_of(velocity)
    thickness = read_thickness(thickness)
    require_overlap(source.geobox, grid.geobox_of(thickness), "velocity and thickness")
    lines = read_gates(gates, source.geobox, names, crs)
    change = None if rates is None else read_rates(rates)
    years, is_extrapolated = (None, False) if change is None else _count_years(velocity, edges, thickness, change)
    spans = source.times.spans
    is_pairs = source.times.kind == "pairs"
    periods = [] if edges is None else [Period(edge, spans, is_pairs) for edge in edges]
    job = Job(source, periods, years, factor, float(density), min_cover)
    columns = _measure_gates(job, lines, lengths_of(velocity), thickness, change)
    columns["flag"] |= np.asarray(is_extrapolated * gate_flux.RATE_EXTRAPOLATED, np.uint16)
    columns["flag"] |= np.uint16((provenance.correction(velocity).state == "none") * gate_flux.UNCORRECTED)
    attrs = attributes_of(velocity, source, DISCHARGE.name) | {"density": float(density)}
    notes = (source.note, provenance.correction(velocity).sentence, thickness.attrs.get("error_note"))
    attrs["error_note"] = " ".join(filter(None, notes))
    result = _assemble(columns, lines["name"].tolist(), *time_coordinates(velocity, edges), attrs)
    remarks = ["; ".join(filter(None, both)) for both in zip(result["note"].values, note_twins(lines), strict=True)]
    result = result.assign_coords(note=result["note"].copy(data=np.array(remarks, object)))
    _warn(result)
    settings = {"depth_factor": factor.value, "depth_factor_error": factor.error, "density": float(density)}
    steps = provenance.read(thickness).get("steps", [])
    return provenance.record(result, "elevation.discharge", **settings, rates=rates is not None, thickness=steps)


def _count_years(velocity: xr.Dataset, edges: Any, thickness: xr.Dataset, rates: Rates) -> tuple[Any, Any]:
    """Return the years from the date of the thickness to each result, and which results the rates do not cover."""
    if "reference_time" not in thickness.attrs:
        fix = advise("give {date=} where you read the thickness", "leave out {rates=}")
        raise ParameterError("thickness", rule="needs a date, from which the rates change it", fix=fix)
    if (span := span_of(velocity)) is None:
        rule = "needs dates, to which the rates change the thickness"
        raise ParameterError(
            "velocity", rule=rule, fix=advise("pass pairs, a series or a mosaic", "leave out {rates=}")
        )
    require_common_span(span, rates.span)
    bounds = next(b for b in (edges, bounds_of(velocity), span[None]) if b is not None)
    middle = bounds[:, 0] + (bounds[:, 1] - bounds[:, 0]) // 2
    reference = parse_timestamp(thickness.attrs["reference_time"], "reference_time")
    years = (middle - reference) / np.timedelta64(1, "D") / RATE_YEAR_DAYS
    if rates.span is None:
        return years, False
    return years, (np.minimum(middle, reference) < rates.span[0]) | (np.maximum(middle, reference) > rates.span[1])


def _measure_gates(
    job: Job, lines: gpd.GeoDataFrame, lengths: str | None, thickness: xr.Dataset, rates: Rates | None
) -> dict[str, NDArray[Any]]:
    """Return the variables of all gates, (gates, T) or (gates,)."""
    geobox = job.source.geobox
    count = len(job.periods) or len(job.source.times.spans)
    finest = min(1.0, grid.geobox_of(thickness).resolution.x / geobox.resolution.x)
    step = geobox.resolution.x * max(finest, 0.25) / _PIECES_PER_CELL
    is_near = lines.intersects(shapely.box(*geobox.boundingbox))
    points = {k: cut_gate(lines.geometry[k], step, geobox, lengths) for k in np.flatnonzero(is_near).tolist()}
    stencils = {k: stencil for k in points if (stencil := find_stencil(points[k], geobox)) is not None}
    if not stencils:
        bounds = tuple(round(side) for side in geobox.boundingbox)
        fix = f"check their coordinate system, and that x or longitude is first; the grid spans {bounds} in its own"
        raise MaskError("gates", rule="at least one must lie on the grid", value=f"{len(lines)} that do not", fix=fix)
    # The maps are sampled for all gates at once, so that a lazy thickness is not computed for each of them.
    x, y = (np.concatenate([getattr(points[k], axis) for k in stencils]) for axis in "xy")
    samples = sample_maps(thickness[["thickness", "thickness_error", "flag"]], x, y, geobox.crs)
    samples |= {} if rates is None else sample_maps(rates.maps, x, y, geobox.crs)
    ends = dict(zip(stencils, np.cumsum([len(points[k].x) for k in stencils]), strict=True))
    columns: dict[str, NDArray[Any]] = {name: np.full((len(lines), count), np.nan) for name in VARIABLES}
    columns |= {name: np.full(len(lines), np.nan) for name in _PER_GATE}
    columns["cover"] = np.zeros((len(lines), count))
    columns["flag"] = np.full((len(lines), count), gate_flux.OFF_GRID, np.uint16)
    for k, block in gather(
        job.source.arrays, [stencils[k].cells if k in stencils else None for k in range(len(lines))]
    ):
        if job.periods:
            job.source.times.drop_outlasted(block)
        under = {name: values[ends[k] - len(points[k].x) : ends[k]] for name, values in samples.items()}
        for name, values in measure_gate(job, points[k], stencils[k], block, under).items():
            columns[name][k] = values
    return columns


def _assemble(
    columns: dict[str, Any], names: Sequence[str], time: str | None, coords: dict[str, Any], attrs: dict[str, Any]
) -> xr.Dataset:
    """Add up the errors, blank what the flags rule out, and label everything."""
    flag = columns["flag"].astype(np.uint16)
    columns["discharge_shared_error"] = np.sqrt(sum(columns[name] ** 2 for name in _SHARED_PARTS))
    columns["discharge_error"] = np.hypot(columns["discharge_shared_error"], columns["discharge_date_error"])
    layers = {
        name: (np.where(flag & INVALID, np.nan, columns[name]), {"units": "Gt/yr", "long_name": text})
        for name, text in VARIABLES.items()
    }
    layers["cover"] = (columns["cover"], {"units": "1", "long_name": "share of the gate and period that is measured"})
    layers["flag"] = (flag, {"long_name": "reason for a gap, or a warning"})
    variables = {
        name: (("name", time), values, about) if time else ("name", values[:, 0], about)
        for name, (values, about) in layers.items()
    }
    coords = coords | {"name": ("name", np.array(names, object), {"long_name": "name of the gate"})}
    notes = [_describe_flag(bits) for bits in np.bitwise_and.reduce(flag, axis=1)]
    coords["note"] = ("name", np.array(notes, object), {"long_name": "what holds for the gate at all dates"})
    for name, (units, text) in _PER_GATE.items():
        coords[name] = ("name", columns[name], {"units": units, "long_name": text})
    return attach_definition(xr.Dataset(variables, coords, attrs))


def _describe_flag(flag: int) -> str:
    return "; ".join(sentence for bit, (_, sentence) in FLAGS.items() if int(flag) & bit)


def _warn(result: xr.Dataset) -> None:
    """Log what limits a gate at all its dates."""
    flags = np.bitwise_and.reduce(result["flag"].values.reshape(result.sizes["name"], -1), axis=1)
    serious = INVALID | gate_flux.OPEN_END | gate_flux.THICKNESS_GAPS | gate_flux.NO_FLOW | gate_flux.NOT_ASKED
    for bit, (_, sentence) in FLAGS.items():
        if bit & serious and (flags & bit).any():
            log.warning("discharge of %s: %s", join_names(result["name"].values[flags & bit != 0]), sentence)


@accepts_text
def sum_gates(result: xr.Dataset, add: Any = None, *, subtract: Any = None, name: str = "total") -> xr.Dataset:
    """Add up the discharge of gates, or take the difference between gates on one glacier.

    Errors of gates that are added count in full, since one bed model and one pair of images err alike at all of them.
    In a difference the errors of both sides are independent, except that of the depth-average factor, which cancels.
    A date on which any of the gates has no value has none.

    Parameters
    ----------
    result : xr.Dataset
        The result of `discharge`.
    add, subtract : str or list of str, optional
        Names of gates; a line counts once, even under two names. Default: all that are not subtracted are added.
    name : str
        The name of the sum.

    Returns
    -------
    xr.Dataset
        Like `result`, with one gate.

    Raises
    ------
    ParameterError
        A name is not that of a gate.
    """
    result = _check_result(result)
    minus = _select_gates(result, [] if subtract is None else subtract, "subtract")
    others = [gate for gate in result["name"].values if gate not in minus["name"].values]
    plus = _select_gates(result, others if add is None else add, "add")
    if not plus.sizes["name"]:
        raise ParameterError("add", rule="must name at least one gate", fix="leave it out")
    columns: dict[str, Any] = {}
    for variable in VARIABLES:
        first, second = (side[variable].values.sum(axis=0).reshape(1, -1) for side in (plus, minus))
        columns[variable] = first - second if variable == "discharge" else np.hypot(first, second)
        if variable == "discharge_factor_error":
            columns[variable] = np.abs(first - second)
    used = result.sel(name=[*plus["name"].values, *minus["name"].values])
    columns["cover"] = used["cover"].values.min(axis=0).reshape(1, -1)
    columns["flag"] = np.bitwise_or.reduce(used["flag"].values, axis=0).reshape(1, -1)
    columns |= {variable: np.array([np.nan]) for variable in _PER_GATE}
    coords = {str(key): values.variable for key, values in result.coords.items() if "name" not in values.dims}
    total = _assemble(columns, [str(name)], time_dimension(result), coords, result.attrs)
    sides = {"add": plus["name"].values.tolist(), "subtract": minus["name"].values.tolist()}
    return provenance.record(total, "elevation.sum_gates", **sides)


def _select_gates(result: xr.Dataset, names: Any, what: str) -> xr.Dataset:
    wanted = np.atleast_1d(np.asarray(names, object)).tolist()
    known = result["name"].values.tolist()
    if unknown := [name for name in wanted if name not in known]:
        raise ParameterError(what, rule="must name gates", value=unknown, fix=f"choose of {join_names(known)}")
    notes = result["note"].values if "note" in result.coords else [""] * len(known)
    by_line: dict[str, int] = {}
    for row in map(known.index, wanted):
        by_line.setdefault(str(notes[row]).partition(SAME_LINE)[2] or known[row], row)
    return result.isel(name=np.array(list(by_line.values()), np.int64))


def _check_result(result: Any) -> xr.Dataset:
    """Return a result of `discharge`, or its store, in memory and with the gates first."""
    result = open_maps(result, "result") if isinstance(result, str | PathLike) else result
    if not isinstance(result, xr.Dataset) or not {*VARIABLES, "cover", "flag", "name"} <= set(result.variables):
        fix = advise("pass what {ogive.elevation.discharge} gives")
        raise ParameterError("result", rule="must hold a discharge", value=type(result).__name__, fix=fix)
    if "name" not in result.dims:
        labels = [name for name in (*_PER_GATE, "note") if name in result.coords]
        result = result.reset_coords(labels).expand_dims("name").set_coords(labels)
    loaded: xr.Dataset = result.compute().transpose("name", ...)
    return loaded


@accepts_text
def discharge_table(result: xr.Dataset) -> pd.DataFrame:
    """Turn a discharge into a table with a row for each gate and date.

    Parameters
    ----------
    result : xr.Dataset
        The result of `discharge` or `sum_gates`.

    Returns
    -------
    DataFrame
        `name`; `start` and `end` of the pair, window or period, where there is one; the variables of `discharge`; and
        `note`, which puts the flag of the row into words.

    Raises
    ------
    ParameterError
        The argument holds no discharge.
    """
    result = _check_result(result)
    result = result.sortby("time") if "time" in result.indexes else result
    bounds = bounds_of(result)
    count = result["discharge"][0].size
    columns: dict[str, Any] = {"name": np.repeat(result["name"].values, count)}
    if bounds is not None:
        columns["start"], columns["end"] = np.tile(bounds.T, result.sizes["name"])
    columns |= {name: result[name].values.ravel() for name in (*VARIABLES, "cover", "flag")}
    columns |= {name: np.repeat(result[name].values, count) for name in _PER_GATE if name in result.variables}
    table = pd.DataFrame(columns | {"note": [_describe_flag(flag) for flag in columns["flag"]]})
    table.attrs["error_note"] = result.attrs.get("error_note", "")
    return table
