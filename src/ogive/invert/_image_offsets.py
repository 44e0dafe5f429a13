"""The registration offsets of whole images: how a mean map stores them, and how they are looked up for pairs."""

import json
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..core._attrs import RATE
from ..core._velocity.corrections import IMAGE_OFFSETS, OFFSET, OFFSET_ERROR, OFFSET_PRIOR, find_without_offset
from ..core._velocity.error_parts import GEOMETRY, OFFSETS, REGISTRATION, subtract_parts
from ..core._velocity.vector_errors import has_matcher_errors, registration_error, split_total, total_error
from ._mean_fit.offsets import Offsets
from ._pairs import _read_satellites, read_pair_fields

Float = NDArray[np.float64]

_SAME_IMAGE_DAYS = 0.002
"""A stored time matches an image within this tolerance; times are stored to a thousandth of a day."""
_ASSUMED_COMMON_FRACTION = 0.5**0.5
"""The fraction of the sensor's usual registration error that is assumed for third-party products, which state none. The
full value would account for their whole error, so only half of its variance counts."""
_MIN_DRIFT_ERROR = 1e-3
"""The lower limit of the velocity error that subtracted offsets leave [meter/year]. It is positive, because zero would
not mark a pair as corrected."""
_COMPONENTS = ("vx", "vy")
_LONG_NAMES = {
    OFFSET: "offset of the images that the mean map has subtracted from {}",
    OFFSET_ERROR: "part of the error of {} that the subtracted offset leaves, 1 sigma",
    OFFSET_PRIOR: "part of the error of {} that the offset caused before, 1 sigma",
}


class _ImageOffsets(NamedTuple):
    """The stored offsets of some images [m]; NaN where the map has none."""

    x: Float
    """The offset along x."""
    y: Float
    """The offset along y."""
    error: Float
    """1 sigma of the offset that remains."""


def find_uncorrected(velocity: xr.Dataset) -> NDArray[np.bool_]:
    """Find the pairs whose offset between the two images is not yet removed. Stacks, which mix many, never count."""
    is_free = ~find_without_offset(velocity) & ("stack_count" not in velocity)
    if "stable_shift_flag" in velocity:
        is_free = is_free & (velocity["stable_shift_flag"].values == 0)
    return np.asarray(is_free)


def read_common_error(velocity: xr.Dataset) -> Float:
    """Return the part of the errors of vx and vy that all cells of a pair share, (2, pairs) [meter/year]."""
    common = np.nan_to_num([registration_error(velocity, name).values for name in _COMPONENTS]).astype(np.float64)
    is_stated = "vx_registration_error" in velocity or has_matcher_errors(velocity)
    return np.asarray(common if is_stated else common * _ASSUMED_COMMON_FRACTION)


def describe_offsets(offsets: Offsets, velocity: xr.Dataset, order: NDArray[np.intp]) -> dict[str, str]:
    """Encode the fitted offsets as the attribute `IMAGE_OFFSETS`. `order` lists the pairs as the fit had them."""
    pairs = offsets.pairs
    n_images = len(offsets.of_images)
    images = np.concatenate([pairs.image1, pairs.image2])
    # The time and the satellite of each image, in the order of the images' numbers.
    labels = _list_images(velocity).iloc[np.concatenate([order, order + len(order)])].groupby(images).min()
    # An image gets half of the mean variance of its pairs.
    variance_sums = np.bincount(images, np.tile(pairs.registration_variance, 2), n_images)
    remaining_error = np.sqrt(variance_sums / (2 * np.bincount(images)))
    rows = np.stack([labels["time"], offsets.of_images.real, offsets.of_images.imag, remaining_error], 1)
    is_known = np.isfinite(offsets.of_images.real)
    # The last shared error is that of the offsets. Its slope against the baseline is a velocity.
    drift_error = abs(pairs.shared[-1] @ pairs.years) / (pairs.years @ pairs.years)
    stored = {
        "images": rows[is_known].round(3).tolist(),
        "satellites": labels["satellite"][is_known].tolist(),
        "velocity_error": round(float(drift_error), 3),
    }
    return {IMAGE_OFFSETS: json.dumps(stored, separators=(",", ":"))}


def read_drift_error(mean: xr.Dataset) -> float:
    """Return the velocity error, equal in all cells, that a map's image offsets leave [meter/year]; 0 without any."""
    if IMAGE_OFFSETS not in mean.attrs:
        return 0.0
    return float(json.loads(mean.attrs[IMAGE_OFFSETS])["velocity_error"])


def find_offsets(velocity: xr.Dataset, mean: xr.Dataset) -> dict[str, xr.Variable]:
    """Return the offset of each pair and its errors, as variables of the corrections.

    The offset is 0 in pairs that are already corrected, or whose images the map does not know. If that holds for all
    pairs, there are no variables.
    """
    if IMAGE_OFFSETS not in mean.attrs:
        return {}
    first, second = _look_up_images(_list_images(velocity), json.loads(mean.attrs[IMAGE_OFFSETS]))
    shifts = {"vx": second.x - first.x, "vy": second.y - first.y}
    shift_error = np.hypot(first.error, second.error)
    is_free = find_uncorrected(velocity) & np.isfinite(shifts["vx"] + shifts["vy"] + shift_error)
    if not is_free.any():
        return {}
    fields = read_pair_fields(velocity)[0]
    per_year = is_free * grid.YEAR_DAYS / (fields["t2"] - fields["t1"])
    drift_error = np.full(len(per_year), max(read_drift_error(mean), _MIN_DRIFT_ERROR), np.float32)
    remaining_error = np.hypot(np.nan_to_num(shift_error) * per_year, drift_error)
    # A change of the elevation model is no offset of a whole image, so its error stays.
    geometry_error = velocity[GEOMETRY.variable].values if GEOMETRY.variable in velocity else 0.0
    prior_errors = is_free * np.sqrt(subtract_parts(read_common_error(velocity), geometry_error, min_fraction=0))

    variables = {OFFSETS.variable: xr.Variable("mid_date", drift_error, OFFSETS.describe(""))}
    for name, prior_error in zip(_COMPONENTS, prior_errors, strict=True):
        offset = np.nan_to_num(shifts[name]) * per_year
        for pattern, values in {OFFSET: offset, OFFSET_ERROR: remaining_error, OFFSET_PRIOR: prior_error}.items():
            attrs = {"units": RATE["units"], "long_name": _LONG_NAMES[pattern].format(name)}
            variables[pattern.format(name)] = xr.Variable("mid_date", values.astype(np.float32), attrs)
    return variables


def state_registration(velocity: xr.Dataset) -> xr.Dataset:
    """Add the variables of the registration error to pairs that lack them, with the values that are assumed anyway."""
    if "vx_registration_error" in velocity:
        return velocity
    stated: dict[str, xr.Variable] = {}
    for name, common in zip(_COMPONENTS, read_common_error(velocity), strict=True):
        totals = {f"{name}_error": split_total(velocity, name).pair, f"{name}_error_px": total_error(velocity, name)}
        for key, total in totals.items():
            if key in velocity:
                stated[key] = velocity[key].variable.copy(data=total.data)
        attrs = REGISTRATION.describe(name)
        stated[REGISTRATION.variable.format(name)] = xr.Variable("mid_date", common.astype(np.float32), attrs)
    return velocity.assign(stated)


def _list_images(velocity: xr.Dataset) -> pd.DataFrame:
    """Return `satellite` and `time` [day since 1970] of all first images, and then of all second ones."""
    fields = read_pair_fields(velocity)[0]
    satellites = [_read_satellites(velocity, k, len(fields["t1"])) for k in (1, 2)]
    return pd.DataFrame({"satellite": np.concatenate(satellites), "time": np.concatenate([fields["t1"], fields["t2"]])})


def _look_up_images(images: pd.DataFrame, stored: dict[str, Any]) -> tuple[_ImageOffsets, _ImageOffsets]:
    """Look up the stored offsets of the first and of the second image of every pair.

    If the map or the pairs name no satellites, the time alone must tell the image, so images of one time are unknown.
    """
    known = pd.DataFrame(np.array(stored["images"]), columns=["time", *_ImageOffsets._fields])
    known = known.assign(satellite=stored.get("satellites", ""))
    if not (known["satellite"].any() and images["satellite"].any()):
        is_wide_gap = np.diff(known["time"], prepend=-np.inf, append=np.inf) > _SAME_IMAGE_DAYS
        known = known[is_wide_gap[:-1] & is_wide_gap[1:]].assign(satellite="")
        images = images.assign(satellite="")
    values = np.full((len(images), len(_ImageOffsets._fields)), np.nan)
    for satellite, of_satellite in known.groupby("satellite"):
        candidates = of_satellite.drop_duplicates("time")
        is_wanted = (images["satellite"] == satellite).to_numpy()
        wanted_times = pd.Index(images["time"][is_wanted])
        nearest = pd.Index(candidates["time"]).get_indexer(wanted_times, "nearest", tolerance=_SAME_IMAGE_DAYS)
        candidate_values = candidates[list(_ImageOffsets._fields)].to_numpy()
        values[is_wanted] = np.where(nearest[:, None] >= 0, candidate_values[nearest], np.nan)
    of_first, of_second = np.split(values, 2)
    return _ImageOffsets(*of_first.T), _ImageOffsets(*of_second.T)
