"""Metadata of the pairs of a velocity dataset: dates, image indices, satellite groups and data sources."""

from collections.abc import Mapping
from typing import Any, cast

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..clean._sunlight import is_sunlit
from ..core import provenance
from ..core._dates import parse_timestamps
from ..core._sensor_files import list_groups
from ..core._velocity.error_parts import GEOMETRY, SUNLIGHT, Sharing, Variances, find_parts, read_parts
from ..core._velocity.vector_errors import total_error
from ..errors import ParameterError
from ._observations import Observations

_SAME_IMAGE_INTERVAL = np.timedelta64(120, "s")
"""Acquisitions of one satellite closer than this are one image: tiles of the same overpass share their errors."""

_OPEN_FIX = advise("open it with {ogive.open_velocity}")


def read_pair_fields(velocity: xr.Dataset) -> tuple[dict[str, Any], NDArray[np.datetime64], NDArray[np.datetime64]]:
    """Return the per-pair fields of `Observations`, and the dates of both images.

    Raises
    ------
    ParameterError
        A variable is missing or malformed, there is no pair or no cell, or an image 2 is not later than its image 1.
    """
    _check_layout(velocity)
    t1 = _read_dates(velocity, "acquisition_date_img1")
    t2 = _read_dates(velocity, "acquisition_date_img2")
    out_of_order = ~(t2 > t1)
    if out_of_order.any():
        rule = "image 2 must be later than image 1"
        raise ParameterError(
            "velocity", rule=rule, value=f"{int(out_of_order.sum())} pairs", fix="swap or drop these pairs"
        )
    satellites = [_read_satellites(velocity, k, t1.size) for k in (1, 2)]
    image1, image2 = _number_images(np.concatenate(satellites), np.concatenate([t1, t2]))
    group, groups = _factorize(_name_groups(satellites[0]))
    source_names = velocity["source"].values.astype(str) if "source" in velocity else np.full(t1.size, "")
    source, sources = _factorize(source_names)
    fields = {
        "t1": to_epoch_days(t1),
        "t2": to_epoch_days(t2),
        "image1": image1,
        "image2": image2,
        "group": group,
        "groups": groups,
        "source": source,
        "sources": sources,
        "pixel": provenance.pixel_size(velocity) or Observations.pixel,
    }
    return fields | _read_lasting_errors(velocity), t1, t2


def split_pair_errors(layers: Any, n_pairs: int) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Return the errors that come from the images, (2, pairs), and those that many pairs share, (kinds, pairs).

    The first array has rows for vx and vy. The second has a row for the errors common to all pairs and one for those
    common to a season, unless they are zero.

    `layers` maps the names of variables to one number for each pair [meter/year].
    """
    parts = _read_pair_parts(layers, n_pairs, *Sharing)
    lasting = np.sqrt([parts.all_pairs.mean(0), parts.season.mean(0)])
    return np.sqrt(parts.image), lasting[lasting.any(1)]


def _read_pair_parts(layers: Any, n_pairs: int, *sharings: Sharing) -> Variances:
    """Return the variances (2, pairs) of vx and vy from the error parts that are one number for each pair.

    Only the parts with one of these `sharings` count. The geometry stays inside the registration: the inversions
    follow its jumps with their signs (`list_jumps`).
    """
    parts = []
    for part in find_parts(layers, "pairs"):
        if part.is_uniform and part.sharing in sharings and part is not GEOMETRY:
            parts.append(part)
    x_variances = read_parts(layers, parts, "vx")
    y_variances = read_parts(layers, parts, "vy")
    stacked = []
    for x_variance, y_variance in zip(x_variances, y_variances, strict=True):
        stacked.append(np.stack([np.broadcast_to(x_variance, n_pairs), np.broadcast_to(y_variance, n_pairs)]))
    return Variances(*stacked)


def _read_lasting_errors(velocity: xr.Dataset) -> dict[str, float]:
    """Return the seasonal error `drift` and the steady error `common` that the pairs share, if they state them."""
    parts = _read_pair_parts(velocity.variables, velocity.sizes["mid_date"], Sharing.SEASON, Sharing.ALL_PAIRS)
    variances = {"drift": parts.season, "common": parts.all_pairs}
    # Where only some sources of a fusion were corrected, the fit must expect the whole drift.
    is_fused = "source" in velocity and SUNLIGHT.variable in velocity
    if is_fused:
        is_uncorrected = np.isnan(velocity[SUNLIGHT.variable].values) & is_sunlit(velocity)
        if is_uncorrected.any():
            del variances["drift"]
    return {name: float(np.sqrt(variance.mean(0).mean())) for name, variance in variances.items() if variance.any()}


def _check_layout(velocity: xr.Dataset) -> None:
    """Check that all variables exist, are numeric and on (mid_date, y, x); errors may be on mid_date alone."""
    if not isinstance(cast(object, velocity), xr.Dataset):
        raise ParameterError("velocity", rule="must be an xarray.Dataset", value=type(velocity).__name__, fix=_OPEN_FIX)
    # A map must be georeferenced; the pairs of one point need not be.
    required = ["vx", "vy", "acquisition_date_img1", "acquisition_date_img2"]
    if velocity.sizes.get("y", 0) * velocity.sizes.get("x", 0) > 1:
        required += ["y", "x", "mapping"]
    for name in required:
        if name not in velocity.variables:
            fix = advise("match with {ogive.track}, which gives velocities") if "dx" in velocity else _OPEN_FIX
            raise ParameterError("velocity", rule=f"needs a variable {name!r}", fix=fix)
    for name in ("vx_error", "vy_error"):
        if name not in velocity.variables:
            fix = advise("run {ogive.correct.stable_ground}", "add 1-sigma errors [meter/year] on mid_date")
            raise ParameterError("velocity", rule=f"an inversion weights pairs and needs {name!r}", fix=fix)
    for name in ("vx", "vy", "vx_error", "vy_error"):
        dims = set(velocity[name].dims)
        dtype = velocity[name].dtype
        is_error = name.endswith("error")
        if dims != {"mid_date", "y", "x"} and not (is_error and dims == {"mid_date"}):
            fix = advise("select with lists, {isel(y=[3], x=[5])}") if len(dims) < 3 else "select one layer"
            rule = "must lie on (mid_date, y, x)"
            if is_error:
                rule += ", or on mid_date"
            raise ParameterError(name, rule=rule, value=velocity[name].dims, fix=fix)
        if dtype.kind not in "fiu":
            raise ParameterError(name, rule="must be numbers [meter/year]", value=f"dtype {dtype}", fix=_OPEN_FIX)
    for name, element in (("mid_date", "pair"), ("y", "cell along y"), ("x", "cell along x")):
        if velocity.sizes[name] < 1:
            fix = "loosen the selection"
            raise ParameterError("velocity", rule=f"needs at least one {element}", value=0, fix=fix)


def _read_dates(velocity: xr.Dataset, name: str) -> NDArray[np.datetime64]:
    """Return a variable of dates as datetime64[ns]; refuse numbers and missing dates."""
    values = velocity[name].values
    can_hold_dates = values.dtype.kind in "MOSTU"  # datetimes, objects or text
    if not can_hold_dates or pd.isna(values).any():
        reason = "a date is missing" if can_hold_dates else "numbers are not dates"
        fix = "drop pairs without dates, or correct them"
        raise ParameterError(name, rule=f"must be dates of all pairs: {reason}", value=f"dtype {values.dtype}", fix=fix)
    return parse_timestamps(values, name)


def _read_satellites(velocity: xr.Dataset, k: int, n_pairs: int) -> NDArray[np.str_]:
    """Return mission and satellite of image k of every pair, e.g. "L8", "S2A"; empty where unknown."""
    if f"satellite_img{k}" not in velocity:
        return np.full(n_pairs, "")
    satellites = _read_text(velocity, f"satellite_img{k}")
    missions = np.full(n_pairs, "")
    if f"mission_img{k}" in velocity:
        missions = _read_text(velocity, f"mission_img{k}")
    codes = [_name_satellite(mission, satellite) for mission, satellite in zip(missions, satellites, strict=True)]
    return np.array(codes, str)


def _read_text(velocity: xr.Dataset, name: str) -> NDArray[np.str_]:
    """Return a variable as text; tables have NaN where a text is missing."""
    values = velocity.variables[name].values.astype(object)
    return np.where(pd.isna(values), "", values).astype(str)


def _name_satellite(mission: str, satellite: str) -> str:
    """Join the codes of a mission and its satellite, such as "L" and "8"; "" if the satellite is unknown."""
    if not satellite:
        return ""
    if not mission:
        # Landsat codes are a digit alone, Sentinel codes also have a letter ("1", "2" in old cubes).
        mission = "L" if satellite in {"4", "5", "7", "8", "9"} else "S"
    return mission + satellite


def _name_groups(satellites: NDArray[np.str_]) -> NDArray[np.str_]:
    """Return the group of each satellite; a satellite whose sensor file names no group is a group by itself."""
    groups = satellites
    for code, group in list_groups().items():
        groups = np.where(np.char.startswith(satellites, code), group, groups)
    return groups


def _number_images(
    satellites: NDArray[np.str_], times: NDArray[np.datetime64]
) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Return the index of both images of every pair. The inputs list all first images, then all second ones."""
    table = pd.DataFrame({"satellite": satellites, "time": times})
    table = table.sort_values(["satellite", "time"], kind="stable")
    is_new_satellite = table["satellite"] != table["satellite"].shift()
    is_same_overpass = table["time"].diff() <= _SAME_IMAGE_INTERVAL
    is_new_image = is_new_satellite | ~is_same_overpass
    indices = np.empty(len(table), np.int64)
    indices[table.index.to_numpy()] = is_new_image.cumsum().to_numpy() - 1
    image1, image2 = indices.reshape(2, -1)
    return image1, image2


def _factorize(names: NDArray[np.str_]) -> tuple[NDArray[np.int64], tuple[str, ...]]:
    """Return the position of each name among the sorted distinct names, and those names."""
    unique_names, codes = np.unique(names, return_inverse=True)
    return codes.astype(np.int64), tuple(map(str, unique_names))


def to_epoch_days(dates: NDArray[np.datetime64]) -> NDArray[np.float64]:
    """Convert dates to days since 1970-01-01."""
    days: NDArray[np.float64] = (dates - np.datetime64("1970-01-01", "ns")) / np.timedelta64(86400 * 10**9, "ns")
    return days


def flatten_pixels(values: NDArray[Any]) -> NDArray[np.float32]:
    """Reshape the values of a block from (pairs, y, x) to (pairs, pixels)."""
    return np.ascontiguousarray(values, np.float32).reshape(len(values), -1)


def make_operands(arrays: list[xr.DataArray], chunks: Mapping[Any, Any]) -> list[Any]:
    """Return arrays and their dimensions for `dask.array.blockwise`, in blocks that hold all pairs of their cells."""
    arguments: list[Any] = []
    for array in arrays:
        rechunked = array.chunk({name: -1 if name == "mid_date" else chunks[name] for name in array.dims})
        arguments += [rechunked.data, tuple(map(str, rechunked.dims))]
    return arguments


def read_total_error(velocity: xr.Dataset, name: str) -> xr.DataArray:
    """Return the total error of each vector; `name` is "vx_error" or "vy_error"."""
    return total_error(velocity, name.removesuffix("_error"))
