"""Ice thickness with its error: from a map, from bed and surface, or from velocity and slope.

All three give the same kind of dataset, which `discharge` and `mass_balance` take.
"""

import logging
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid as grids
from ..core import ground, provenance
from ..core._datasets import standard_input
from ..core._dates import parse_span
from ..core._inputs.numbers import check_number
from ..core._velocity import not_asked
from ..cube.windows import map_windows
from ..errors import MaskError, ParameterError
from ._flux import shallow_ice
from ._flux import thickness_maps as bits
from ._flux.inputs import average_flow, check_velocity, has_errors
from ._flux.physics import THICKNESS_PER_FREEBOARD
from ._flux.rasters import as_map, find_map, open_maps, select_map, to_metres
from ._flux.resampling import read_ice, require_overlap, resample
from ._flux.smoothing import TILE_CELLS
from .datums import ELLIPSOID, UNKNOWN, datum_of, parse_datum

log = logging.getLogger("ogive")

_THICKNESS_NAMES = ("thickness", "thk", "ice_thickness")
_SURFACE_NAMES = ("elevation", "surface")
_ERROR_NAMES = ("thickness_error", "errbed", "bed_error")
_FLOATING_ICE = 3
"""The code of floating ice in BedMachine's variable `mask`; 0 and 1 are sea and land."""
_ROUNDING_M = 1.0
"""A thickness this far below zero is a rounded zero."""
_ASSUMED_SPEED_ERROR = 10.0
"""[m/yr]; as much as a mosaic of 10 m images has."""

_BEDMACHINE_GEOID = "EIGEN-6C4"
_GLOBAL_GEOIDS = ("EGM96", "EGM2008", _BEDMACHINE_GEOID)
_GEOID_DIFFERENCE_M = 2.0
"""1 sigma that is added where heights above two models of the geoid are subtracted."""
_HIGHEST_SEA_M = 86.0
"""The geoid lies nowhere higher above the ellipsoid."""
_FIRN_AIR_M = 10.0
"""1 sigma of the air in floating ice: none in bare ice, up to 20 m and more on Antarctic shelves."""


@standard_input(directions="unused", north_up=True, decode=False)
def read_thickness(
    source: Any,
    *,
    error: Any = None,
    grid: GeoBox | xr.Dataset | xr.DataArray | None = None,
    ice: Any = None,
    units: str | None = None,
    date: Any = None,
) -> xr.Dataset:
    """Read a map of ice thickness, lazily.

    Parameters
    ----------
    source : path, xr.DataArray or xr.Dataset
        A raster such as a GeoTIFF; a netCDF file or dataset with a variable `thickness`; or a store. Of BedMachine,
        `errbed`, `surface`, `bed`, `geoid` and the floating ice are read, too. Several bands are known by their names,
        as `export.to_geotiff` writes them.
    error : float, str, path or xr.DataArray, optional
        1 sigma: metres, a percentage such as "20%", or a map. Default: that of the source. Ice without an error gets
        50 % of its thickness, at least 10 m, and the flag `error_assumed`.
    grid : GeoBox, xr.Dataset or xr.DataArray, optional
        The grid of the result. Default: that of the source.
    ice : optional
        Outlines or a mask; the thickness is 0 outside. Use it for maps that have no data around the glaciers.
    units : str, optional
        The unit of maps that declare none; default "m". Other lengths are converted.
    date : optional
        When the ice had this thickness. `discharge` needs it to apply `rates`.

    Returns
    -------
    xr.Dataset
        `thickness`, `thickness_error` [m] and `flag` on (y, x); `surface` and `bed` where the source has them.

    Raises
    ------
    ParameterError
        The source is no map of a length, or the error is not positive.
    GridError
        It has no coordinate system, or misses the grid.

    Examples
    --------
    >>> box = GeoBox.from_bbox((5e5, 5e6, 5e5 + 200, 5e6 + 100), "EPSG:32632", resolution=100)
    >>> feet = xr.DataArray([[0.0, 1000.0]], grids.georeference(box), ("y", "x"), attrs={"units": "ft"})
    >>> read_thickness(feet, error="10%")["thickness_error"].values.round().tolist()
    [[0.0, 30.0]]
    """
    maps = open_maps(source, "thickness")
    is_result = maps.attrs.get("kind") == bits.THICKNESS.name and "flag" in maps
    thickness = to_metres(select_map(maps, _THICKNESS_NAMES, "thickness"), "thickness", units)
    own = grids.geobox_of(thickness)
    geobox = own if grid is None else grids.geobox_of(grid)
    require_overlap(own, geobox, "thickness and grid")
    # 1. The values, and what the source says about them.
    replaced = 0 if error is None else bits.ERROR_ASSUMED
    error = find_map(maps, _ERROR_NAMES, "error") if error is None else error
    sigma = None if error is None else resample(bits.read_error(error, thickness, units), geobox)
    flag = ((thickness < -_ROUNDING_M) | (thickness > bits.MAX_THICKNESS_M)) * bits.IMPLAUSIBLE
    thickness = resample(thickness.where(flag == 0).clip(min=0), geobox)
    if is_result:
        flag = flag | select_map(maps, ["flag"], "thickness").fillna(bits.NO_DATA).astype(int) & ~replaced
    elif (mask := _find_bedmachine_mask(maps)) is not None:
        flag = flag | (mask == _FLOATING_ICE) * bits.FLOATING
    flag = resample(flag.astype(np.uint16), geobox, "nearest")
    if ice is not None:
        is_ice = read_ice(ice, geobox)
        thickness = thickness.where(is_ice, 0)
        flag = flag * is_ice
    sigma, assumed = bits.complete_error(thickness, sigma)
    # 2. The heights that come with it.
    heights = {name: find_map(maps, [name], name) for name in ("surface", "bed", "geoid")}
    heights = {k: resample(to_metres(v, k, units), geobox, "height") for k, v in heights.items() if v is not None}
    attrs = {
        "vertical_datum": _find_datum(maps, "surface"),
        "reference_time": _read_date(date, maps),
        "error_note": bits.ASSUMED_NOTE if error is None else None if replaced else maps.attrs.get("error_note"),
        "provenance": maps.attrs.get("provenance") if is_result else None,
    }
    result = bits.assemble({"thickness": thickness, "thickness_error": sigma, **heights}, flag | assumed, geobox, attrs)
    return provenance.record(result, "elevation.read_thickness", source=_describe(source), error=_describe(error))


@standard_input(directions="unused", north_up=True)
def thickness_from_bed(
    bed: Any,
    surface: Any,
    *,
    error: Any = None,
    ice: Any = None,
    bed_datum: str | None = None,
    surface_datum: str | None = None,
    sea_level: float | None = None,
    date: Any = None,
) -> xr.Dataset:
    """Compute the thickness as surface minus bed, lazily, on the pixels of the bed that the surface covers.

    Ice that is too thin to rest on its bed floats. Its thickness follows from its height above the sea, with an error
    of about 100 m for the unknown air in its firn.

    Parameters
    ----------
    bed : path, xr.DataArray or xr.Dataset
        A raster, or BedMachine, whose `errbed`, `geoid` and `mask` are used.
    surface : path, xr.DataArray or xr.Dataset
        A raster, a stack of one DEM, or the result of `trend`, whose error, ice and date are used.
    error : float, str, path or xr.DataArray, optional
        1 sigma of the bed, as in `read_thickness`.
    ice : optional
        Outlines or a mask; the thickness is 0 outside. Default: the ice of `surface` or of BedMachine.
    bed_datum, surface_datum : str, optional
        What the heights are measured from, where the map does not say: "ellipsoid", "EGM96", "EGM2008" or another
        name. They must agree, except that BedMachine is converted with its own geoid.
    sea_level : float, optional
        Height of the sea in the datum of the surface [m]. Without it, and without a geoid, ice that may float has no
        value and the flag `may_float`.
    date : optional
        The date of the surface, if it has none.

    Returns
    -------
    xr.Dataset
        `thickness`, `thickness_error`, `surface`, `bed` [m] and `flag` on (y, x), in the datum of the surface.

    Raises
    ------
    ParameterError
        The datums differ, or only one is known; or an argument is no map of a length.
    GridError
        Bed and surface do not overlap.
    """
    if sea_level is not None:
        check_number("sea_level", sea_level, -200, 200, "give the height of the geoid above the ellipsoid, in m")
    beds = open_maps(bed, "bed")
    surfaces = open_maps(surface, "surface")
    floor = to_metres(select_map(beds, ["bed", "topg"], "bed"), "bed")
    top = to_metres(select_map(surfaces, _SURFACE_NAMES, "surface"), "surface")
    geobox = grids.geobox_of(floor)[require_overlap(grids.geobox_of(floor), grids.geobox_of(top), "bed and surface")]
    geoid = find_map(beds, ["geoid"], "bed")
    column = _subtract_bed(
        _Heights(resample(floor, geobox), _find_datum(beds, "bed", bed_datum)),
        _Heights(resample(top, geobox, "height"), _find_datum(surfaces, "surface", surface_datum)),
        None if geoid is None else resample(to_metres(geoid, "geoid"), geobox),
        sea_level,
    )
    thickness = column.thickness
    flag = column.flag
    if (is_ice := _find_ice(ice, geobox, surfaces, beds)) is not None:
        thickness = thickness.where(is_ice, 0)
        flag = flag * is_ice
    error = find_map(beds, _ERROR_NAMES, "error") if error is None else error
    sigma, assumed = bits.complete_error(thickness, None if error is None else bits.read_error(error, thickness, None))
    is_floating = flag & bits.FLOATING != 0
    sigma = (sigma.where(~is_floating, 0) ** 2 + column.spread(_read_surface_error(surfaces, geobox)) ** 2) ** 0.5
    sigma = sigma if is_ice is None else sigma.where(is_ice, 0)
    maps = {"thickness": thickness, "thickness_error": sigma, "surface": column.surface, "bed": column.bed}
    assumed_note = bits.ASSUMED_NOTE if error is None else ""
    attrs = {
        "vertical_datum": column.datum,
        "reference_time": _read_date(date, surfaces),
        "error_note": " ".join(filter(None, [assumed_note, column.note])),
    }
    result = bits.assemble(maps, flag | assumed * ~is_floating, geobox, attrs)
    inputs = {"bed": _describe(bed), "surface": _describe(surface), "error": _describe(error)}
    return provenance.record(result, "elevation.thickness_from_bed", **inputs, sea_level=sea_level)


@standard_input(north_up=True, of_run="series")
def thickness_from_velocity(
    velocity: xr.Dataset,
    surface: Any,
    *,
    ice: Any = None,
    rate_factor: float = shallow_ice.RATE_FACTOR,
    deformation: float = shallow_ice.DEFORMATION,
    date: Any = None,
) -> xr.Dataset:
    """Estimate the thickness from speed and slope by the shallow-ice formula, lazily, on the grid of the velocity.

    The error is at least 35 %. Ice that is flatter than 0.02 or faster than 300 m/yr gets no value, because the formula
    does not hold there. Slower ice that slides comes out too thick, and no flag can show that.

    Parameters
    ----------
    velocity : xr.Dataset
        Pairs, a series or one map; it is averaged over time. Without errors, 10 m/yr are assumed.
    surface : path, xr.DataArray or xr.Dataset
        As in `thickness_from_bed`.
    ice : optional
        Outlines or a mask. Default: the ice of `surface`.
    rate_factor : float
        Glen's A [1 / (s Pa³)]. The default is that of temperate ice; at -10 °C it is 3.5e-25, and the ice 60 % thicker.
    deformation : float
        The fraction of the surface speed that is not sliding.
    date : optional
        The date of the surface, if it has none.

    Returns
    -------
    xr.Dataset
        `thickness`, `thickness_error`, `surface`, `bed` [m] and `flag` on (y, x).

    Raises
    ------
    ParameterError
        The velocity has no unit of speed, or a constant is out of range.
    MaskError
        The ice is not known.
    """
    check_number(
        "rate_factor", rate_factor, 1e-27, 1e-22, advise("give it per second and Pa³, such as {rate_factor=2.4e-24}")
    )
    check_number("deformation", deformation, 0.01, 1, advise("give a fraction, such as {deformation=0.9}"))
    velocity = check_velocity(velocity)
    surfaces = open_maps(surface, "surface")
    note = ""
    if not has_errors(velocity):
        note = f"The velocity states no error, so it is taken as {_ASSUMED_SPEED_ERROR:g} m/yr."
        log.warning("thickness: %s", note)
        velocity = velocity.assign(v_error=xr.full_like(velocity["vx"], _ASSUMED_SPEED_ERROR))
    flow, source = average_flow(velocity, None)
    geobox = source.geobox
    top = to_metres(select_map(surfaces, _SURFACE_NAMES, "surface"), "surface")
    require_overlap(geobox, grids.geobox_of(top), "velocity and surface")
    if (is_ice := _find_ice(ice, geobox, surfaces)) is None:
        raise MaskError(
            "ice", rule="must be known, or noise on rock would pass for ice", fix=advise("give {ice=<outlines>}")
        )
    top = resample(top, geobox, "height")
    speed_error = np.maximum(flow["vx_error"], flow["vy_error"])
    constants = {"rate_factor": float(rate_factor), "deformation": float(deformation)}
    cell = ground.cell_size(geobox, ground.TRUE)
    maps = map_windows(
        flow[["vx", "vy"]].assign(v_error=speed_error, surface=top, ice=is_ice),
        partial(shallow_ice.invert_window, options={"cell": cell, **constants}),
        halo=shallow_ice.HALO_CELLS,
        outputs={"thickness": "float32", "thickness_error": "float32", "flag": "uint16"},
        tile=TILE_CELLS,
        bytes_per_pixel=300,
    )
    thickness, sigma, flag = (as_map(maps[name].data, geobox) for name in ("thickness", "thickness_error", "flag"))
    is_valid = flag & (bits.TOO_FLAT | bits.SLIDING) == 0
    layers = {"thickness": thickness, "thickness_error": sigma, "surface": top, "bed": top - thickness.where(is_valid)}
    attrs = {"vertical_datum": _find_datum(surfaces, "surface"), "reference_time": _read_date(date, surfaces)}
    result = bits.assemble(layers, flag, geobox, attrs | {"error_note": note})
    result = not_asked.add_layer(result, velocity)
    return provenance.record(result, "elevation.thickness_from_velocity", surface=_describe(surface), **constants)


def _find_bedmachine_mask(maps: xr.Dataset) -> xr.DataArray | None:
    return find_map(maps, ["mask"], "mask") if "errbed" in maps else None


def _find_ice(ice: Any, geobox: GeoBox, surfaces: xr.Dataset, beds: xr.Dataset | None = None) -> xr.DataArray | None:
    """Return the user's ice, or else that of a trend or of BedMachine; None if there is none."""
    if ice is None and (ice := find_map(surfaces, ["ice"], "surface")) is not None:
        ice = ice == 1
    if ice is None and beds is not None and (mask := _find_bedmachine_mask(beds)) is not None:
        ice = mask > 1
    return None if ice is None else read_ice(ice, geobox)


def _read_surface_error(surfaces: xr.Dataset, geobox: GeoBox) -> Any:
    """Return the 1 sigma that a surface states, a map or a number [m]; 0 if it states none."""
    if (errors := find_map(surfaces, ["elevation_error"], "surface")) is not None:
        return resample(to_metres(errors, "elevation_error"), geobox).fillna(0)
    return float(np.nan_to_num(surfaces["dem_error"].values).max()) if "dem_error" in surfaces.variables else 0.0


def _read_date(date: Any, maps: xr.Dataset) -> str | None:
    """Return the date of a map as text; a year or a month stands for its middle."""
    if date is None and "time" in maps.coords and maps["time"].size == 1 and maps["time"].dtype.kind == "M":
        date = maps["time"].values.ravel()[0]
    date = (maps.attrs.get("reference_time") or maps.attrs.get("nominal_year")) if date is None else date
    if date is None:
        return None
    span = parse_span(date, "date")
    return str(np.datetime64((span.start + span.end) // 2, "ns").astype("M8[D]"))


def _describe(value: Any) -> Any:
    """Describe an argument for the provenance; `write` tells arrays apart by their values."""
    return "map" if isinstance(value, xr.Dataset | xr.DataArray) else value


# --- the bed ----------------------------------------------------------------------------------------------------------
# Surface minus bed: on one vertical datum, and only where the ice rests on its bed.


class _Heights(NamedTuple):
    """A map of heights [m], and its vertical datum."""

    values: xr.DataArray
    datum: str


class _Column(NamedTuple):
    """The ice between two maps of heights, both now in `datum`; `datum_error` is the 1 sigma of that step [m]."""

    thickness: xr.DataArray
    flag: xr.DataArray
    surface: xr.DataArray
    bed: xr.DataArray
    datum: str
    datum_error: float
    note: str

    def spread(self, surface_error: Any) -> xr.DataArray:
        """Return the error of the thickness that does not come from the bed [m]."""
        is_floating = self.flag & bits.FLOATING != 0
        variance = surface_error**2 + self.datum_error**2 + is_floating * _FIRN_AIR_M**2
        # Most of floating ice is under water, so an error of its freeboard is multiplied.
        error: xr.DataArray = variance**0.5 * (1 + is_floating * (THICKNESS_PER_FREEBOARD - 1))
        return error


def _find_datum(maps: xr.Dataset, what: str, stated: str | None = None) -> str:
    """Return the vertical datum that maps declare, or else the one that the user has stated."""
    holders = [maps[name] for name in maps.data_vars if maps[name].ndim >= 2] + [maps]
    declared = next((datum for datum in map(datum_of, holders) if datum != UNKNOWN), UNKNOWN)
    if declared == UNKNOWN and {"errbed", "geoid"} <= set(maps):
        declared = _BEDMACHINE_GEOID
    if stated is None:
        return declared
    if declared not in (UNKNOWN, datum := parse_datum(stated, f"{what}_datum")):
        rule = f"must be the one that the map declares, {declared!r}"
        raise ParameterError(f"{what}_datum", rule=rule, value=repr(stated), fix="leave it out")
    return datum


def _subtract_bed(bed: _Heights, surface: _Heights, geoid: xr.DataArray | None, sea_level: float | None) -> _Column:
    """Compute the thickness; `geoid` is the height of the bed's geoid above the ellipsoid, if the bed brings it."""
    floor, datum_error, note = _convert_bed(bed, surface.datum, geoid)
    top = surface.values
    sea = sea_level
    if sea is None and surface.datum not in (UNKNOWN, ELLIPSOID):
        sea = 0.0
    level = geoid if sea is None and surface.datum == ELLIPSOID else sea
    grounded = top - floor
    # Ice floats where a column that stands this high above the sea does not reach the bed.
    afloat = THICKNESS_PER_FREEBOARD * (top - (_HIGHEST_SEA_M if level is None else level))
    is_floating = (afloat < grounded) & (grounded > 0)
    flag = is_floating * (bits.MAY_FLOAT if level is None else bits.FLOATING)
    thickness = grounded.where(~is_floating, afloat)
    flag = flag | (grounded < 0) * bits.BELOW_BED | (thickness > bits.MAX_THICKNESS_M) * bits.IMPLAUSIBLE
    return _Column(thickness.clip(min=0), flag, top, floor, surface.datum, datum_error, note)


def _convert_bed(bed: _Heights, datum: str, geoid: xr.DataArray | None) -> tuple[xr.DataArray, float, str]:
    """Return the bed in the datum of the surface, the error of the conversion [m], and a note."""
    if bed.datum == datum == UNKNOWN:
        note = "Neither bed nor surface names a vertical datum, so they are taken to share one."
        log.warning("thickness: %s Geoid and ellipsoid are up to 100 m apart.", note)
        return bed.values, 0.0, note
    if bed.datum == datum:
        return bed.values, 0.0, ""
    if bed.datum in _GLOBAL_GEOIDS and datum in _GLOBAL_GEOIDS:
        note = f"The geoids {bed.datum} and {datum} are taken as equal, with an error of {_GEOID_DIFFERENCE_M:g} m."
        return bed.values, _GEOID_DIFFERENCE_M, note
    if bed.datum in _GLOBAL_GEOIDS and datum == ELLIPSOID and geoid is not None:
        return bed.values + geoid, 0.0, ""
    fix = advise("convert the surface to the datum of the bed, with {to_datum=} of {ogive.elevation.open_dems}")
    if UNKNOWN in (bed.datum, datum):
        fix = advise("name the datum that is unknown, as in {bed_datum='EGM2008'}", "{surface_datum='ellipsoid'}")
    value = f"bed: {bed.datum}, surface: {datum}"
    raise ParameterError("bed and surface", rule="must have the same vertical datum", value=value, fix=fix)
