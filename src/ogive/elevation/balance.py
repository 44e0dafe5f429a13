"""Mass balance by continuity, as a map and by elevation band: balance = dh/dt + div(factor * thickness * velocity)."""

import logging
from functools import partial
from typing import Any

import geopandas as gpd
import numpy as np
import xarray as xr

from .._advice import advise
from ..areas._footprint import measure_shares
from ..areas._periods import period_text
from ..core import grid, ground, provenance
from ..core._datasets import standard_input
from ..core._dates import parse_timestamp
from ..core._inputs.numbers import check_number
from ..core._velocity import not_asked
from ..core.kinds import attach_definition
from ..cube.windows import map_windows
from ..errors import ParameterError
from ._flux.band_errors import sum_errors
from ._flux.continuity import MASS_BALANCE, OUTPUTS, Settings, balance_window
from ._flux.inputs import (
    Rates,
    Span,
    average_flow,
    check_velocity,
    read_rates,
    require_common_span,
    require_errors,
    span_of,
)
from ._flux.physics import ICE_DENSITY, RATE_YEAR_DAYS, read_depth_factor
from ._flux.rasters import find_map
from ._flux.resampling import read_ice, require_overlap, resample
from ._flux.smoothing import HALO_CELLS, TILE_CELLS
from ._trend.bands import band_table
from .thickness import read_thickness

log = logging.getLogger("ogive")

_BYTES_PER_CELL = 760
_LEAST_COMMON = 0.5
"""Velocities that span less than this fraction of the period of the rates get a note."""
_MAX_REJECTED = 0.01
"""Fraction of a glacier with a rejected dh/dt that leaves no mean: the rest of its band cannot stand for it."""
_VOID_FACTOR = 2.0
"""Times the scatter of the measured cells, by which a void may differ from them. Velocities fail in one piece, at the
head or the tongue, and the two halves of a trend differ by 3.5 times their scatter."""
_UNSEEN_YEARS = 0.1
"""Relative error of the flux for the years without velocities, if they are all of the period."""


@standard_input(north_up=True, of_run="series")
def mass_balance(
    velocity: xr.Dataset,
    thickness: Any,
    rates: Any,
    *,
    smoothing: float = 4.0,
    depth_factor: float | None = None,
    depth_factor_error: float | None = None,
) -> xr.Dataset:
    """Map the mass balance that thinning and ice flux imply, lazily, on the cells of the velocity.

    The result is in metres of ice per year, which holds for bare ice; in firn, compaction and a lower density add
    errors that are not included. On floating ice it includes the melt at the base.

    Parameters
    ----------
    velocity : xr.Dataset
        A series, pairs or one map, in m/yr and with errors. It is averaged over the period of the rates.
    thickness : xr.Dataset or path
        Anything that `read_thickness` reads, on any grid. If it has a date, it is moved to the middle of that period.
    rates : xr.Dataset or path
        The result of `trend`, or maps `dhdt` and `dhdt_error` with units, on any grid.
    smoothing : float
        Standard deviation of the kernel, in local ice thicknesses; at least 1 cell and at most 64. A divergence over a
        shorter length is mostly noise: on Helheim Glacier, 28 m/yr without smoothing and under 2 with the default.
    depth_factor, depth_factor_error : float, optional
        Depth-averaged speed over surface speed, one number for the whole map, and its 1 sigma. Default: 0.9, with an
        error that allows for 0.8 to 1. Give 1 for fast outlet glaciers and ice shelves.

    Returns
    -------
    xr.Dataset
        On (y, x): `balance` and the smoothed `flux_divergence` [m/yr], each with `_error`; the other parts of the
        error, `dhdt_error` and `smoothing_bias`; `smoothing_length` [m]; `flux_x`, `flux_y` and `flux_error` [m²/yr];
        `elevation` [m] if the rates or the thickness have a surface; `dhdt_rejected` of a trend; `flag`.

    Raises
    ------
    ParameterError
        The velocity or the rates have no errors or no unit, or they are of different years.
    GridError
        The maps do not overlap.

    Notes
    -----
    The smoothing is a diffusion that conserves mass and crosses no margin. In `mean_balance`, a glacier gets no mean if
    over 1 % of it has a rejected dh/dt.

    The error includes the detail that smoothing removes. It is cautious: errors of thickness are taken to be correlated
    over the worst length, and those of dh/dt never to average out. Firn compaction is not modelled. A block that is all
    ice takes 0.8 GB.
    """
    check_number("smoothing", smoothing, 0, 50, advise("give it in ice thicknesses, such as {smoothing=4}"))
    factor = read_depth_factor(depth_factor, depth_factor_error)
    velocity = check_velocity(velocity)
    require_errors(velocity)
    thickness = read_thickness(thickness)
    change = read_rates(rates)
    for other, what in ((thickness, "velocity and thickness"), (change.maps, "velocity and rates")):
        rows, columns = require_overlap(grid.geobox_of(velocity), grid.geobox_of(other), what)
        velocity = velocity.isel(y=rows, x=columns)
    common = require_common_span(span_of(velocity), change.span)
    flow, source = average_flow(velocity, common)
    geobox = source.geobox
    (flux_error, note) = _compare_periods(common, change.span)
    # 1. All inputs on the cells of the velocity.
    depth = thickness["thickness"]
    if (ice := find_map(change.source, ["ice"], "rates")) is not None:
        depth = depth.where(depth.notnull() | read_ice(ice != 0, grid.geobox_of(depth)), 0)
    others = [change.maps["dhdt"], change.maps["dhdt_error"], depth, thickness["thickness_error"].fillna(0)]
    layers = [flow[name].data for name in flow.data_vars] + [resample(values, geobox).data for values in others]
    flag = resample(thickness["flag"], geobox, "nearest")
    inputs = xr.Dataset({"inputs": (("band", "y", "x"), np.stack(layers)), "thickness_flag": flag})
    inputs = not_asked.add_layer(inputs, velocity)
    # 2. Continuity, block by block.
    cell = ground.cell_size(geobox, ground.TRUE)
    settings = Settings(cell, float(smoothing), factor, _count_years(thickness, change), flux_error)
    outputs: dict[str, Any] = {
        name: ("float32", {"units": u, "long_name": text}) for name, (u, text) in OUTPUTS.items()
    }
    outputs["flag"] = ("uint16", {"long_name": "reason for a gap, or a warning"})
    function = partial(balance_window, settings=settings)
    maps = map_windows(
        inputs, function, halo=HALO_CELLS, outputs=outputs, tile=TILE_CELLS, bytes_per_pixel=_BYTES_PER_CELL
    )
    maps = not_asked.add_layer(maps.assign(_find_elevation(change, thickness, maps)), velocity)
    if (rejected := find_map(change.source, ["dhdt_rejected"], "rates")) is not None:
        values = resample(rejected, geobox, "nearest").data.rechunk(maps["balance"].chunks)
        maps["dhdt_rejected"] = (("y", "x"), values, rejected.attrs)
    notes = (note, source.note, provenance.correction(velocity).sentence, thickness.attrs.get("error_note"))
    maps.attrs = {"Conventions": "CF-1.11", "kind": MASS_BALANCE.name, "error_note": " ".join(filter(None, notes))}
    if change.span is not None:
        maps.attrs |= {"time_coverage_start": str(change.span[0]), "time_coverage_end": str(change.span[1])}
    parameters = {"smoothing": float(smoothing), "depth_factor": factor.value, "depth_factor_error": factor.error}
    steps = provenance.read(thickness).get("steps", [])
    return provenance.record(attach_definition(maps), "elevation.mass_balance", **parameters, thickness=steps)


def _compare_periods(common: Span | None, rates: Span | None) -> tuple[float, str]:
    """Return the relative error of a flux that is measured in a part of the period only, and a note."""
    if common is None or rates is None:
        return 0.0, "The velocities or the rates have no dates, so they are taken to be of the same years."
    fraction = float((common[1] - common[0]) / (rates[1] - rates[0]))
    note = ""
    if fraction < _LEAST_COMMON:
        note = f"The velocities span only {period_text(list(common))} of the period {period_text(list(rates))}."
        log.warning("mass_balance: %s", note)
    return _UNSEEN_YEARS * (1 - fraction), note


def _count_years(thickness: xr.Dataset, rates: Rates) -> float:
    """Return the years from the date of the thickness to the middle of the rates; 0 if either is not known."""
    if rates.span is None or "reference_time" not in thickness.attrs:
        return 0.0
    middle = rates.span[0] + (rates.span[1] - rates.span[0]) // 2
    elapsed = middle - parse_timestamp(thickness.attrs["reference_time"], "reference_time")
    return float(elapsed / np.timedelta64(1, "D") / RATE_YEAR_DAYS)


def _find_elevation(rates: Rates, thickness: xr.Dataset, maps: xr.Dataset) -> dict[str, xr.DataArray]:
    """Return the surface for the elevation bands on the grid of the maps, if an input has one."""
    heights = find_map(rates.source, ["elevation"], "rates")
    if (heights := find_map(thickness, ["surface"], "thickness") if heights is None else heights) is None:
        return {}
    attrs = {"units": "m", "long_name": "elevation of the surface", "grid_mapping": "mapping"}
    return {"elevation": resample(heights, grid.geobox_of(maps)).chunk(TILE_CELLS).assign_attrs(attrs)}


@standard_input(directions="unused")
def mean_balance(
    balance: xr.Dataset, outlines: Any, *, band: float | None = None, names: str | None = None, min_cover: float = 0.5
) -> gpd.GeoDataFrame:
    """Average the mass balance over each glacier, or over each of its elevation bands.

    Ice that leaves one cell enters the next, so only the flux through the border of a band counts for its error, and
    none for a whole glacier that ends on land. Voids are filled as in `mean_change`, and add to the error. A whole
    glacier with voids gets its mean dh/dt plus the flux through its outline instead, unless the voids may hide too
    much of that flux.

    Parameters
    ----------
    balance : xr.Dataset or path
        The result of `mass_balance`. Write a large one first: it is read up to three times.
    outlines : path, GeoDataFrame, geometry, or a mapping of names to these
    band : float, optional
        Height of the elevation bands [m]. Default: one row for each glacier.
    names : str, optional
        The column with the glaciers' names.
    min_cover : float
        A glacier with a smaller measured fraction gets no values, and a note. Filled cells are not measured.

    Returns
    -------
    GeoDataFrame
        `name`; with bands `band_low` and `band_high` [m]; `area` [km2]; `cover`; `balance` [m of ice/yr],
        `specific_balance` [m w.e./yr] and `mass_balance` [Gt/yr], each with `_error`; `note`; the glacier's outline.

    Raises
    ------
    ParameterError
        The map is no mass balance, or has no elevation for the bands.
    MaskError
        The outlines cannot be read, are no polygons, or are all beyond the map.
    """
    if missing := [name for name in (*OUTPUTS, "flag") if name not in balance]:
        fix = advise("pass the result of {ogive.elevation.mass_balance}")
        raise ParameterError("balance", rule=f"needs a map {missing[0]}", value=list(balance), fix=fix)
    if "elevation" not in balance:
        if band is not None:
            fix = advise(
                "compute the balance from the result of {ogive.elevation.trend}", "from a thickness with a surface"
            )
            raise ParameterError("band", rule="needs the elevation of the surface", fix=fix)
        balance = balance.assign(elevation=xr.zeros_like(balance["balance"]))
    # Without errors in the map, the table has only that of filling the voids.
    values = balance[["balance", "elevation"]].assign(balance_error=0 * balance["balance"])
    if "dhdt_rejected" in balance:
        # The divergence is unknown in these gaps, so their dh/dt stands for the balance.
        values["balance_rejected"] = balance["dhdt_rejected"]
    average = partial(band_table, band=band, names=names, min_cover=min_cover, max_rejected=_MAX_REJECTED)
    # The map has filled cells of its own, so the mean of its cells is no measured mean.
    table = average(values, outlines, "balance").drop(columns="balance_measured")
    sums = sum_errors(balance, table, band)
    void_error = _VOID_FACTOR * table["balance_error"]
    table["balance_error"] = np.hypot(void_error, sums["error"])
    # The error of the budget holds the worst case of the voids, so it competes with their 2 sigma.
    limit = np.hypot(2 * void_error, sums["error"])
    if (sums["budget_error"] < limit).any():
        budget = average(values.assign(balance=balance["balance"] - balance["flux_divergence"]), outlines, "balance")
        budget["balance"] += sums["outflow"]
        budget["balance_error"] = np.hypot(_VOID_FACTOR * budget["balance_error"], sums["budget_error"])
        budget["note"] += "; the mean is dh/dt plus the flux through the outline"
        is_better = budget["balance_error"] < limit
        columns = ["balance", "balance_error", "note"]
        table.loc[is_better, columns] = budget.loc[is_better, columns]
    _discount_filled(table, sums["filled"], min_cover)
    _discount_not_asked(table, balance)
    for name, scale in (("specific_balance", ICE_DENSITY / 1e3), ("mass_balance", table["area"] * ICE_DENSITY / 1e6)):
        table[name], table[f"{name}_error"] = table["balance"] * scale, table["balance_error"] * scale
    table = table[[*table.columns.drop(["note", "geometry"]), "note", "geometry"]]
    units = {"balance": "m/yr", "specific_balance": "m w.e./yr", "mass_balance": "Gt/yr"}
    table.attrs = {"units": {"area": "km2", **units, **{f"{name}_error": unit for name, unit in units.items()}}}
    table.attrs |= {k: v for k, v in balance.attrs.items() if k == "error_note" or k.startswith("time_coverage")}
    return table


def _discount_not_asked(table: gpd.GeoDataFrame, balance: xr.Dataset) -> None:
    """Note the glaciers that the run did not match in full, and blank those that it mostly left out."""
    geobox = grid.geobox_of(balance)
    shares = measure_shares(not_asked.read_cells(balance), table.geometry.to_crs(str(geobox.crs)).to_numpy(), geobox)
    is_other = shares > not_asked.MAX_SHARE
    table.loc[is_other, ["balance", "balance_error"]] = np.nan
    notes = zip(table["note"].mask(is_other, ""), map(not_asked.describe_share, shares), strict=True)
    table["note"] = ["; ".join(filter(None, parts)) for parts in notes]


def _discount_filled(table: gpd.GeoDataFrame, filled: Any, min_cover: float) -> None:
    """Take the fraction that the map has filled out of the cover, and blank glaciers left with too little."""
    table["cover"] *= 1 - filled
    surplus = ((table["cover"] - min_cover) * table["area"]).groupby(table["name"]).transform("sum")
    is_low = (surplus < -1e-9) & table["balance"].notna()
    table.loc[is_low, ["balance", "balance_error"]] = np.nan
    table.loc[is_low, "note"] = f"no value: without the filled cells, less than min_cover={min_cover:g} is measured"
