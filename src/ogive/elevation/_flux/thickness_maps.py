"""The kind "ogive.thickness": its flags, its errors, and the dataset that all three ways to a thickness return."""

import logging
import re
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import grid
from ...core.kinds import Kind, attach_definition, register_own_kind
from ...errors import ParameterError
from .rasters import CHUNK_CELLS, open_maps, select_map, to_metres
from .resampling import require_overlap, resample

log = logging.getLogger("ogive")

NO_DATA = 1
IMPLAUSIBLE = 2
MAY_FLOAT = 4
TOO_FLAT = 8
SLIDING = 16
ERROR_ASSUMED = 32
FLOATING = 64
BELOW_BED = 128
TOO_SLOW = 256
NOT_COMPUTED = 32768
THICKNESS = register_own_kind(
    Kind(
        "ogive.thickness",
        flags={
            NO_DATA: "no_data",
            IMPLAUSIBLE: "implausible",
            MAY_FLOAT: "may_float",
            TOO_FLAT: "too_flat",
            SLIDING: "sliding",
            ERROR_ASSUMED: "error_assumed",
            FLOATING: "floating",
            BELOW_BED: "surface_below_bed",
            TOO_SLOW: "too_slow",
            NOT_COMPUTED: "not_computed",
        },
        warning_bits=ERROR_ASSUMED | FLOATING | BELOW_BED | TOO_SLOW,
        overview_variables=("thickness", "thickness_error"),
    )
)
MAX_THICKNESS_M = 5000.0
"""No ice on Earth is thicker."""
ASSUMED_FRACTION, ASSUMED_LEAST_M = 0.5, 10.0
"""The error of a thickness that states none: a model without radar errs by about half the thickness at a point."""
ASSUMED_NOTE = f"No error was given, so it is taken as {ASSUMED_FRACTION:.0%} of the thickness, at least 10 m."
_LONG_NAMES = {
    "thickness": "ice thickness",
    "thickness_error": "error of the ice thickness, 1 sigma",
    "surface": "elevation of the surface",
    "bed": "elevation of the bed",
    "geoid": "height of the geoid above the ellipsoid",
}
_PERCENT = re.compile(r"\s*(\d+(?:\.\d*)?)\s*%\s*")
_NUMBER = re.compile(r"\s*[-+]?\d+(?:\.\d*)?\s*")


def read_error(error: Any, thickness: xr.DataArray, units: str | None) -> xr.DataArray:
    """Return an error [m] on the grid of a thickness: from a number [m], a percentage as in "20%", or a map."""
    fix = advise("give 1 sigma, such as {error=30} [m]", "{error='20%'}", "a map")
    fraction = None
    if isinstance(error, str) and (match := _PERCENT.fullmatch(error)):
        error = fraction = float(match[1]) / 100
    elif isinstance(error, str) and _NUMBER.fullmatch(error):
        error = float(error)
    if isinstance(error, int | float | np.integer | np.floating):
        if isinstance(error, bool) or not 0 < float(error) < np.inf:
            raise ParameterError("error", rule="must be above 0: no thickness is exact", value=repr(error), fix=fix)
        return xr.full_like(thickness, float(error)) if fraction is None else abs(thickness) * np.float32(fraction)
    values = select_map(open_maps(error, "error"), ["thickness_error", "errbed", "error"], "error")
    geobox = grid.geobox_of(thickness)
    require_overlap(geobox, grid.geobox_of(values), "error and its map")
    if values.attrs.get("units") in ("%", "percent"):
        return resample(values, geobox) / 100 * abs(thickness)
    return resample(to_metres(values, "error", None if values.attrs.get("units") else units), geobox)


def complete_error(thickness: xr.DataArray, error: xr.DataArray | None) -> tuple[xr.DataArray, xr.DataArray]:
    """Give ice without a positive error a cautious one; return the error, and the flag that says where."""
    if error is None:
        log.warning("thickness: %s Fix: %s", ASSUMED_NOTE, advise("give {error=}"))
        error = xr.full_like(thickness, np.nan)
    is_assumed = (thickness > 0) & ~(error > 0)
    assumed = (ASSUMED_FRACTION * thickness).clip(min=ASSUMED_LEAST_M)
    return xr.where(is_assumed, assumed, error.where(error > 0, 0)), is_assumed * ERROR_ASSUMED  # type: ignore[no-untyped-call]


def assemble(
    maps: Mapping[str, xr.DataArray | None], flag: xr.DataArray, geobox: GeoBox, attrs: Mapping[str, Any]
) -> xr.Dataset:
    """Build the result. Thickness and error are NaN where the flag is invalid, and every NaN gets a reason."""
    bits = flag.data.astype(np.uint16)
    thickness = maps["thickness"]
    assert thickness is not None
    is_flagged = (bits & ~np.uint16(THICKNESS.warning_bits)) != 0
    bits = bits | (np.isnan(thickness.data) & ~is_flagged) * np.uint16(NO_DATA)
    is_valid = np.isfinite(thickness.data) & ~is_flagged
    datum = {"vertical_datum": attrs["vertical_datum"]}
    variables = {}
    for name, values in maps.items():
        if values is not None:
            data = np.where(is_valid, values.data, np.nan) if name.startswith("thickness") else values.data
            about = {"units": "m", "long_name": _LONG_NAMES[name], "grid_mapping": "mapping"}
            variables[name] = (
                ("y", "x"),
                data.astype(np.float32),
                about | (datum if name in ("surface", "bed") else {}),
            )
    variables["flag"] = (("y", "x"), bits, {"long_name": "reason for a gap, or a warning", "grid_mapping": "mapping"})
    attrs = {"Conventions": "CF-1.11", "kind": THICKNESS.name, **{k: v for k, v in attrs.items() if v}}
    return attach_definition(xr.Dataset(variables, grid.georeference(geobox), attrs).chunk(CHUNK_CELLS))
