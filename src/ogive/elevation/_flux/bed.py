"""Surface minus bed: on one vertical datum, and only where the ice rests on its bed."""

import logging
from typing import Any, NamedTuple

import xarray as xr

from ...core._advice import advise
from ...errors import ParameterError
from ..datums import ELLIPSOID, UNKNOWN, datum_of, parse_datum
from . import thickness_maps as bits
from .physics import THICKNESS_PER_FREEBOARD

log = logging.getLogger("ogive")

BEDMACHINE_GEOID = "EIGEN-6C4"
_GLOBAL_GEOIDS = ("EGM96", "EGM2008", BEDMACHINE_GEOID)
_GEOID_DIFFERENCE_M = 2.0
"""1 sigma that is added where heights above two models of the geoid are subtracted."""
_HIGHEST_SEA_M = 86.0
"""The geoid lies nowhere higher above the ellipsoid."""
_FIRN_AIR_M = 10.0
"""1 sigma of the air in floating ice: none in bare ice, up to 20 m and more on Antarctic shelves."""


class Heights(NamedTuple):
    """A map of heights [m], and its vertical datum."""

    values: xr.DataArray
    datum: str


class Column(NamedTuple):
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


def find_datum(maps: xr.Dataset, what: str, stated: str | None = None) -> str:
    """Return the vertical datum that maps declare, or else the one that the user has stated."""
    holders = [maps[name] for name in maps.data_vars if maps[name].ndim >= 2] + [maps]
    declared = next((datum for datum in map(datum_of, holders) if datum != UNKNOWN), UNKNOWN)
    if declared == UNKNOWN and {"errbed", "geoid"} <= set(maps):
        declared = BEDMACHINE_GEOID
    if stated is None:
        return declared
    if declared not in (UNKNOWN, datum := parse_datum(stated, f"{what}_datum")):
        rule = f"must be the one that the map declares, {declared!r}"
        raise ParameterError(f"{what}_datum", rule=rule, value=repr(stated), fix="leave it out")
    return datum


def subtract_bed(bed: Heights, surface: Heights, geoid: xr.DataArray | None, sea_level: float | None) -> Column:
    """Compute the thickness; `geoid` is the height of the bed's geoid above the ellipsoid, if the bed brings it."""
    floor, datum_error, note = _convert_bed(bed, surface.datum, geoid)
    top, sea = surface.values, sea_level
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
    return Column(thickness.clip(min=0), flag, top, floor, surface.datum, datum_error, note)


def _convert_bed(bed: Heights, datum: str, geoid: xr.DataArray | None) -> tuple[xr.DataArray, float, str]:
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
