"""`mean_change`: the change of elevation, volume and mass of glaciers and their elevation bands, with errors."""

import logging
import math
from typing import Any

import geopandas as gpd
import numpy as np
import xarray as xr

from .._advice import advise
from ..core import grid as grids
from ..core._datasets import standard_input
from ..core._tables.units import same_unit, unit_of
from ..errors import ParameterError, join_names
from ._trend.bands import REJECTED_NOTE, band_table, check_options, read_outlines
from ._trend.correlation import Variogram, measure_correlation

log = logging.getLogger("ogive")

_WATER_KG_PER_M3 = 1000.0
_UNITS = {"dhdt": "m/yr", "volume_change": "km3/yr", "mass_change": "Gt/yr", "specific_mass_change": "m w.e./yr"}
_INHERITED = ("time_coverage_start", "time_coverage_end", "note")


@standard_input(directions="unused")
def mean_change(
    rates: xr.Dataset,
    outlines: Any,
    *,
    band: float | None = None,
    names: str | None = None,
    density: float = 850.0,
    density_error: float = 60.0,
    min_cover: float = 0.2,
) -> gpd.GeoDataFrame:
    """Average dh/dt over each glacier or each of its elevation bands, and convert it to volume and mass.

    Voids take the mean of their elevation band if a fifth of it is measured, and else a weighted line through such
    bands. If these span less than half of the height range, the glacier gets no mean, and only they get values.

    The error (1 sigma) has three parts: the noise, which averages out as far as a variogram of stable ground allows;
    `dhdt_shared_error`, which does not; and that of filling the voids.
    Without stable ground no error averages out, and `note` says so. The area of the outlines is taken as exact.
    Where `trend` rejected a change only for its size, the error also includes all that this change would add.

    Only the map under the outlines is read, and for the variogram four to nine tiles of 1024 pixels near them.

    Parameters
    ----------
    rates : xr.Dataset or path
        The result of `trend`, lazy or written.
    outlines : path, GeoDataFrame, geometry, mask, or a mapping of names to these
    band : float, optional
        Height of the elevation bands [m]. Default: one row for each glacier. Voids are filled in steps up to 50 m.
    names : str, optional
        The column with the glaciers' names. Default: a usual one, such as `name` or `rgi_id`.
    density, density_error : float
        Density of the volume that is lost or gained [kg/m3]. The usual 850 +- 60 holds for a whole glacier over five
        years or more; pass 900 for a band of bare ice.
    min_cover : float
        A glacier with a smaller measured fraction gets no values, and a note.

    Returns
    -------
    GeoDataFrame
        `name`; with bands `band_low` and `band_high` [m]; `area` [km2]; `cover`, the measured fraction; `dhdt` [m/yr],
        `volume_change` [km3/yr], `mass_change` [Gt/yr] and `specific_mass_change` [m w.e./yr], each with `_error`;
        `dhdt_measured` [m/yr], the mean of the measured cells alone, also where `dhdt` is missing;
        `note`; the glacier's outline. `attrs` holds the units, the period and the variogram.

    Raises
    ------
    ParameterError
        The rates have no errors or another unit, or an argument is invalid.
    MaskError
        The outlines cannot be read, are no polygons, or are all beyond the map.

    Notes
    -----
    A void in all DEMs takes the nearest elevation, which can hide unmeasured heights.
    """
    _check_rates(rates)
    check_options(band, min_cover)
    if not (100 <= density <= _WATER_KG_PER_M3 and 0 <= density_error < density):
        rule = "must be 100 to 1000 kg/m3, with a smaller error"
        value = f"{density} +- {density_error}"
        raise ParameterError("density", rule=rule, value=value, fix=advise("pass {density=850} and {density_error=60}"))
    places = read_outlines(outlines, grids.geobox_of(rates), names)
    variogram = measure_correlation(rates, places)
    if variogram.note:
        log.warning("mean_change: %s", variogram.note)
    table = band_table(
        rates, outlines, "dhdt", band=band, names=names, min_cover=min_cover, covariance=variogram.covariance
    )
    if len(affected := table["name"][table["note"].str.contains(REJECTED_NOTE)].unique()):
        log.warning(
            "mean_change: a part of %s %s, which may bias the mean: see note", join_names(affected), REJECTED_NOTE
        )
    # A square kilometre that thins by a metre loses 0.001 km3, and a km3 of water weighs a gigatonne.
    dhdt = table["dhdt"]
    error = table["dhdt_error"]
    km3_per_m = table["area"] / 1000
    specific = dhdt * density / _WATER_KG_PER_M3
    specific_error = np.hypot(error * density, dhdt * density_error) / _WATER_KG_PER_M3
    table = table.assign(
        volume_change=dhdt * km3_per_m,
        volume_change_error=error * km3_per_m,
        mass_change=specific * km3_per_m,
        mass_change_error=specific_error * km3_per_m,
        specific_mass_change=specific,
        specific_mass_change_error=specific_error,
        note=[_extend_note(row, variogram) for row in table.itertuples()],
    )
    last = ["dhdt_measured", "note", "geometry"]
    table = table[[*table.columns.drop(last), *last]]
    error_units = {f"{name}_error": unit for name, unit in _UNITS.items()}
    table.attrs = {
        "units": {"area": "km2", **_UNITS, **error_units, "dhdt_measured": "m/yr"},
        "density": density,
        "variogram": {"ranges_m": variogram.ranges_m, "sills": variogram.sills, "constant": variogram.constant},
        **{name: rates.attrs[name] for name in _INHERITED if name in rates.attrs},
    }
    return table


def _check_rates(rates: xr.Dataset) -> None:
    fix = "pass the result of elevation.trend"
    for name in ("dhdt", "dhdt_error"):
        if name not in rates or rates[name].dims != ("y", "x"):
            raise ParameterError("rates", rule=f"must have a map {name} (y, x)", value=list(rates), fix=fix)
        if not same_unit(unit := unit_of(rates[name].attrs), "m/yr"):
            raise ParameterError(name, rule="must have the attribute units='m/yr'", value=repr(unit), fix=fix)


def _extend_note(row: Any, variogram: Variogram) -> str:
    """Add to the note of a row what its error assumes."""
    if math.isnan(row.dhdt):
        return str(row.note)
    is_wider = math.sqrt(row.area * 1e6 / math.pi) > variogram.longest_lag_m
    short = f"stable ground shows the correlation only up to {variogram.longest_lag_m:.0f} m: the error may be larger"
    return "; ".join(filter(None, (row.note, variogram.note, short if is_wider else "")))
