"""The total error of a vector, for any pairs: raw matches, corrected ones, third-party products.

A kernel estimates only how well a chip matched. The misregistration of the two images is common to all cells of a pair,
and often ten times as large. Corrections include it in the errors; for other pairs the sensor's typical value is added.
"""

from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...errors import ParameterError
from .. import grid, ground, provenance
from .._sensor_files import list_radar_codes, look_up_registration_error

RADAR_PIXELS, OTHER_PIXELS = 0.2, 0.5
"""Registration error of radar, which is geolocated by its orbit, and of other images, which merely share a grid."""


class TotalTerms(NamedTuple):
    """Components of `total_error`. If a velocity has only one type of error, `vector` and `pair` are one object."""

    vector: xr.DataArray
    """Error of each vector."""
    pair: xr.DataArray
    """Error of each pair, for vectors that have none."""
    missing_registration: xr.DataArray | None
    """Registration error that `vector` lacks, if any."""


def total_error(velocity: xr.Dataset, name: str) -> xr.DataArray:
    """Return 1 sigma of each vector, registration included [meter/year]; the pair's error where a vector has none.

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
    vector, pair, missing = split_total(velocity, name)
    if vector is pair:
        return pair
    total = vector if missing is None else (vector * vector + missing * missing) ** 0.5
    return total.where(vector.notnull(), pair.astype(vector.dtype))


def split_total(velocity: xr.Dataset, name: str) -> TotalTerms:
    """Return the components of `total_error`, which documents the parameters and errors."""
    vector, pair = (velocity.get(f"{name}_error{suffix}") for suffix in ("_px", ""))
    if pair is None and vector is None:
        fix = "pass what track or open_velocity gives"
        raise ParameterError("velocity", rule=f"needs {name}_error or {name}_error_px", fix=fix)
    pair = velocity[f"{name}_error_px"] if pair is None else pair
    if not _lacks_registration(velocity, name):
        return TotalTerms(pair if vector is None else vector, pair, None)
    missing = sensor_error(velocity).where(~is_corrected(velocity), np.float32(0.0))
    pair = xr.DataArray(np.fmax(pair, missing))
    return TotalTerms(pair, pair, None) if vector is None else TotalTerms(vector, pair, missing)


def registration_error(velocity: xr.Dataset, name: str) -> xr.DataArray:
    """Return the part of `total_error` that all cells of a pair share, on mid_date [meter/year].

    Third-party products do not state it: they get the sensor's typical value, capped at the error of the pair.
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
    """Return the typical misregistration of each pair, 1 sigma of a component, on mid_date [meter/year].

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
    days = grid.pair_days(velocity)
    pixel = _pixel_size_m(velocity)
    # The constants describe pairs of two images of one sensor.
    variance = sum(_typical_error_m(velocity, k, pixel) ** 2 for k in (1, 2)) / 2
    if "stack_count" in velocity:
        variance = variance / velocity["stack_count"].values
    return xr.DataArray((np.sqrt(variance) * grid.YEAR_DAYS / days.values).astype(np.float32), dims=days.dims)


def is_corrected(velocity: xr.Dataset) -> xr.DataArray:
    """Test for each pair whether `correct.stable_ground` has removed its shift."""
    dates = velocity["acquisition_date_img1"]
    if "vx_stable_shift_error" not in velocity or "stable_shift_flag" not in velocity:
        return xr.DataArray(np.zeros(dates.shape, bool), dims=dates.dims)
    return xr.DataArray(velocity["stable_shift_flag"].values == 1, dims=dates.dims)


def is_radar(velocity: xr.Dataset, k: int) -> NDArray[np.bool_]:
    """Test for each pair whether its image k is from a radar."""
    return np.isin(_name_platforms(velocity, k), list_radar_codes())


def has_matcher_errors(velocity: xr.Dataset) -> bool:
    """Test whether the errors come straight from a matcher. Other products state their scatter, which is a total."""
    history = _read_provenance(velocity)
    return "kernel" in history or any(step.get("layout") == "NISAR GOFF" for step in history.get("steps", []))


def _lacks_registration(velocity: xr.Dataset, name: str) -> bool:
    dated = all(f"acquisition_date_img{k}" in velocity.variables for k in (1, 2))
    if not dated or f"{name}_registration_error" in velocity or not has_matcher_errors(velocity):
        return False
    # A selection of variables may have dropped those that record a correction.
    steps = {step.get("step") for step in _read_provenance(velocity).get("steps", [])}
    if "correct.add_registration_error" in steps:
        return False
    return "correct.stable_ground" not in steps or {"stable_shift_flag", "vx_stable_shift_error"} <= set(velocity)


def _read_provenance(velocity: xr.Dataset) -> dict[str, Any]:
    history: dict[str, Any] = provenance.without_versions(velocity.attrs).get("provenance", {})
    return history


def _typical_error_m(velocity: xr.Dataset, k: int, pixel: float) -> NDArray[np.float64]:
    """Return the typical registration error [m] for the sensor of image k of each pair."""
    dates = velocity[f"acquisition_date_img{k}"].values
    stated_m = look_up_registration_error(_name_platforms(velocity, k), dates)
    return np.where(np.isnan(stated_m), np.where(is_radar(velocity, k), RADAR_PIXELS, OTHER_PIXELS) * pixel, stated_m)


def _name_platforms(velocity: xr.Dataset, k: int) -> NDArray[np.str_]:
    """Return the mission and number of the satellite of image k of each pair, such as "S2"; "" if unknown."""
    shape = velocity[f"acquisition_date_img{k}"].shape
    mission, satellite = (
        velocity[name].values.astype(str) if name in velocity.variables else np.full(shape, "")
        for name in (f"mission_img{k}", f"satellite_img{k}")
    )
    return np.char.add(mission, satellite.astype("U1"))


def _pixel_size_m(velocity: xr.Dataset) -> float:
    """Return the pixel size of the images [m], the same for any selection of cells; 10 m if it is not recorded."""
    size = provenance.pixel_size(velocity)
    wkt = velocity["mapping"].attrs.get("crs_wkt") if "mapping" in velocity.variables else None
    return 10.0 if size is None else size * (ground.map_unit(wkt) if wkt else 1.0)
