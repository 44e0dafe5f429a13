"""The whole error of a vector, for pairs from anywhere: raw matches, corrected ones, older stores, products of others.

A kernel knows only how well a chip matched. How far the two images lie apart is common to all cells of a pair and is
often ten times as large. The corrections put it into the errors; where none has, the sensor's figure is added here.
"""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...errors import ParameterError
from .. import grid, ground, provenance

SENTINEL2_REFINED = np.datetime64("2021-08-23")
"""From this day on Sentinel-2 scenes are fitted to a global reference image."""
SENTINEL2_METRES = (4.9, 2.0)
"""Before and since: ESA states 12 m and 5 m at 95 % between two scenes, and a circle of 2.45 sigma holds 95 %."""
LANDSAT_METRES = (5.6, 3.0)
"""Landsat 4 to 7: Tier 1 is within 12 m at 90 %, or 2.15 sigma. Landsat 8 and 9: a fifth of a panchromatic pixel."""
RADAR_PIXELS, OTHER_PIXELS = 0.2, 0.5
"""Radar is placed by its orbit. Of other images nothing is known but that they were put on one grid."""

_RADARS = ("S1", "N1")


def total_error(velocity: xr.Dataset, name: str) -> xr.DataArray:
    """1 sigma of each vector, registration included [meter/year]; that of its pair where it has none of its own.

    Parameters
    ----------
    velocity : xr.Dataset
        Pairs; lazy ones stay lazy.
    name : {"vx", "vy"}

    Raises
    ------
    ParameterError
        The velocity has no errors.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> total_error(velocity, "vx").equals(velocity["vx_error"])
    True
    """
    own, pair, missing = error_parts(velocity, name)
    if own is pair:
        return pair
    whole = own if missing is None else (own * own + missing * missing) ** 0.5
    return whole.where(own.notnull(), pair.astype(own.dtype))


def error_parts(velocity: xr.Dataset, name: str) -> tuple[xr.DataArray, xr.DataArray, xr.DataArray | None]:
    """The errors of the vectors, those of the pairs for vectors without one, and what the former lack, if anything.

    Parameters and errors as of `total_error`. Where there is only one kind of error, the first two are one object.
    """
    own, pair = (velocity.get(f"{name}_error{kind}") for kind in ("_px", ""))
    if pair is None and own is None:
        fix = "pass what track or open_velocity gives"
        raise ParameterError("velocity", rule=f"needs {name}_error or {name}_error_px", fix=fix)
    pair = velocity[f"{name}_error_px"] if pair is None else pair
    if not _lacks_registration(velocity, name):
        return pair if own is None else own, pair, None
    missing = sensor_error(velocity).where(~is_corrected(velocity), np.float32(0.0))
    pair = xr.DataArray(np.fmax(pair, missing))
    return (pair, pair, None) if own is None else (own, pair, missing)


def registration_error(velocity: xr.Dataset, name: str) -> xr.DataArray:
    """The part of `total_error` that all cells of a pair share, on mid_date [meter/year].

    Others do not state it: for their products it is the sensor's figure, but at most the error of the pair.
    """
    if f"{name}_registration_error" in velocity:
        return velocity[f"{name}_registration_error"]
    error = sensor_error(velocity)
    if f"{name}_stable_shift_error" in velocity:
        error = velocity[f"{name}_stable_shift_error"].where(is_corrected(velocity), error)
    pair = velocity.get(f"{name}_error")
    if _lacks_registration(velocity, name) or pair is None or pair.dims != error.dims:
        return error
    return xr.DataArray(np.fmin(error, pair))


def sensor_error(velocity: xr.Dataset) -> xr.DataArray:
    """How far the images of each pair lie apart as a rule, 1 sigma of a component, on mid_date [meter/year].

    Examples
    --------
    >>> names = {"mission": ["S", "S", "L"], "satellite": ["2A", "2B", "8"]}
    >>> pairs = xr.Dataset({f"{n}_img{k}": ("mid_date", v) for n, v in names.items() for k in (1, 2)})
    >>> first = np.array(["2018-01-01", "2022-01-01", "2022-01-01"], "M8[ns]")
    >>> pairs["acquisition_date_img1"] = "mid_date", first
    >>> pairs["acquisition_date_img2"] = "mid_date", first + np.timedelta64(73, "D")
    >>> sensor_error(pairs).values.round(1).tolist()
    [24.5, 10.0, 15.0]
    """
    days, pixel = grid.pair_days(velocity), _pixel(velocity)
    # The figures are those of two images of one kind.
    variance = sum(_misplacement(velocity, k, pixel) ** 2 for k in (1, 2)) / 2
    if "stack_count" in velocity:
        variance = variance / velocity["stack_count"].values
    return xr.DataArray((np.sqrt(variance) * grid.YEAR_DAYS / days.values).astype(np.float32), dims=days.dims)


def is_corrected(velocity: xr.Dataset) -> xr.DataArray:
    """Whether `correct.stable_ground` has taken the shift out of each pair."""
    dates = velocity["acquisition_date_img1"]
    if "vx_stable_shift_error" not in velocity or "stable_shift_flag" not in velocity:
        return xr.DataArray(np.zeros(dates.shape, bool), dims=dates.dims)
    return xr.DataArray(velocity["stable_shift_flag"].values == 1, dims=dates.dims)


def has_bare_errors(velocity: xr.Dataset) -> bool:
    """Whether the errors come straight from a matcher. Others state the scatter of their product, which is a total."""
    origin = _origin(velocity)
    return "kernel" in origin or any(step.get("layout") == "NISAR GOFF" for step in origin.get("steps", []))


def _lacks_registration(velocity: xr.Dataset, name: str) -> bool:
    dated = all(f"acquisition_date_img{k}" in velocity.variables for k in (1, 2))
    if not dated or f"{name}_registration_error" in velocity or not has_bare_errors(velocity):
        return False
    # A selection of variables may have left out what tells of a correction.
    steps = {step.get("step") for step in _origin(velocity).get("steps", [])}
    if "correct.add_registration_error" in steps:
        return False
    return "correct.stable_ground" not in steps or {"stable_shift_flag", "vx_stable_shift_error"} <= set(velocity)


def _origin(velocity: xr.Dataset) -> dict[str, Any]:
    origin: dict[str, Any] = provenance.without_versions(velocity.attrs).get("provenance", {})
    return origin


def _misplacement(velocity: xr.Dataset, k: int, pixel: float) -> NDArray[np.float64]:
    """The figure [m] for the kind of image k of each pair."""
    dates = velocity[f"acquisition_date_img{k}"].values
    mission, satellite = (
        velocity[name].values.astype(str) if name in velocity.variables else np.full(dates.shape, "")
        for name in (f"mission_img{k}", f"satellite_img{k}")
    )
    kind = np.char.add(mission, satellite.astype("U1"))
    figures = (
        (kind == "S2", np.where(dates < SENTINEL2_REFINED, *SENTINEL2_METRES)),
        (np.isin(kind, ("L4", "L5", "L7")), LANDSAT_METRES[0]),
        (np.isin(kind, ("L8", "L9")), LANDSAT_METRES[1]),
        (np.isin(kind, _RADARS), RADAR_PIXELS * pixel),
    )
    return np.select([where for where, _ in figures], [metres for _, metres in figures], OTHER_PIXELS * pixel)


def _pixel(velocity: xr.Dataset) -> float:
    """Side of a pixel of the images [m], the same for any selection of cells; 10 m where it is not recorded."""
    size = provenance.pixel_size(velocity)
    wkt = velocity["mapping"].attrs.get("crs_wkt") if "mapping" in velocity.variables else None
    return 10.0 if size is None else size * (ground.map_unit(wkt) if wkt else 1.0)
