"""Apparent displacement that follows the height of the sun, estimated from the cross-flow motion of the ice.

On rough ice a matcher follows light and shade as well as the ice. As the sun climbs and sinks through the year the
pattern is displaced, equally in every pair of the same two days: no residual shows it, and no number of pairs
averages it out. But ice keeps its direction. Cross-flow motion that all the ice of a scene shares, in step with the
sun, is this error; where the ice flows in several directions that gives both of its components, so the error along the
flow is known as well.
"""

import zlib
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import grid
from ..core._attrs import map_attributes, with_attrs
from ..core._chunks import merge_time_chunks, reduce_in_batches
from ..core._datasets import standard_input
from ..core._sensor_files import list_radar_codes
from ..core._statistics import MAD_TO_SIGMA, nmad
from ..core._velocity.error_parts import SUNLIGHT, add_part
from ..core._velocity.median_map import median_valid
from ..core.provenance import record
from ..errors import GridError, MaskError
from ._masks import read_mask

Float = NDArray[np.float64]

MAX_CELLS = 2500
"""Maximum number of sampled cells, chosen evenly: neighbours move alike, so more of them add little."""
MAX_VECTORS = 10_000_000
"""Maximum number of sampled vectors: 80 MB as they are read. Beyond it every k-th pair is taken."""
MIN_CELLS = 20
"""Minimum number of cells in a pair: the scatter of fewer is too uncertain to weight it."""
MIN_SPEED_SIGMAS = 5.0
"""A cell has a flow direction if its speed is this many standard errors."""
MIN_EIGENVALUE_RATIO = 0.003
"""Minimum ratio of the fit's two eigenvalues, to resolve both components: flow directions 3 degrees apart."""
MIN_SEPARABLE_FRACTION = 0.25
"""Minimum fraction of the sun's signal that no steady flow direction can imitate: the errors are then at most doubled.
Within one season the sun climbs or sinks at a steady rate, and less than a tenth is left."""
MAX_MASK_PAIRS = 200
"""Maximum number of pairs, chosen evenly, to find moving cells: the median's error is then 0.1 of a vector's."""
MAX_ROUNDS = 12
"""Maximum number of re-weighting passes; they end when the largest component has converged to four digits."""
HUBER_SIGMAS = 1.5
"""Threshold of the Huber weights [sigmas]: larger residuals have no more influence."""
MIN_SCATTER_M = 0.05
"""Smallest scatter of a pair [m]: no two images match better."""
QUARTER_YEAR = np.timedelta64(91, "D")
"""Lag behind the sun of the second fitted displacement, which follows the seasons as snow does."""
TILT_DEG = 23.44
"""Tilt of the Earth's axis [degree]."""
CLIMB_DEG_PER_YEAR = TILT_DEG * 2 * np.pi / np.sqrt(2)
"""Rate of change of the sun's height at noon, rms over a year [degree/year]."""

_HILLSHADE = "HS"

NO_MOTION = "no ice moves beyond the errors of its pairs"
TOO_FEW = "too few images have vectors on moving ice"
ONE_DIRECTION = "all ice flows in one direction, so a drift along it looks like a change of speed"
TOO_SHORT = "the time is too short: the pairs must begin well before a solstice, and end well after it"


class Drift(NamedTuple):
    """Apparent displacement per degree of the sun's height and its 1 sigma, (delays, 2) [m]; or why it is unknown."""

    vectors: Float
    errors: Float
    reason: str = ""


class SunShifts(NamedTuple):
    """The correction of all pairs for the apparent motion that the sun's height causes."""

    shift: Float
    """Apparent velocity that is subtracted on ice, (2, pairs) [meter/year]."""
    drift_error: Float
    """Error of the correction, for each pair [meter/year]."""
    sensors: dict[str, dict[str, Any]]
    """The fit of each sensor, for the provenance."""


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def sunlight(velocity: xr.Dataset, ice: Any = None) -> xr.Dataset:
    """Subtract from every pair the apparent motion of ice that the change in the sun's height causes.

    This is not recommended: the mean map and the series allow for that motion by themselves.

    For each sensor two vectors, in metres per degree of the sun's height at noon, are fitted to the cross-flow motion
    of the ice: one in step with the sun and, with at least a year of images, one a quarter of a year behind it, as
    snow is. Only their significant part is subtracted: nothing where all ice flows in one direction, where the pairs
    lie within one season, or where light has no effect. Pairs of radar images or hillshades stay as they are.

    The fit needs pairs from both sides of a solstice, such as May to September. It assumes the same drift on all the
    ice, and would remove a real seasonal change of the flow's direction. A run fits it after the filters, on
    `stable.ice` if that is given, and its report gives the drift of each sensor.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x): `vx`, `vy` [meter/year] and the acquisition dates.
    ice : mask or outlines, optional
        bool (y, x) on the grid of the velocity, True on ice (`ogive.masks.ice`). Rock shows no such shift, and none
        is subtracted there. Default: the cells that move by more than five standard errors of their median, and by
        more than their pairs scatter.

    Returns
    -------
    xr.Dataset
        `vx`, `vy`, `v` corrected on ice, lazy if they were. On mid_date: `vx_sun_shift`, `vy_sun_shift`, what was
        subtracted [meter/year], and `v_sun_drift_error`, which enters the errors of series and means. `provenance`
        holds the vectors of every sensor and their errors, or the `reason` why they are unknown.

    Raises
    ------
    MaskError
        The mask is not boolean, or no ice of it moves.
    GridError
        The mask is on another grid, or the images are not georeferenced.

    Examples
    --------
    >>> from ogive.testing.drifting import drifting
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, truth = velocity_cube("500")
    >>> spoilt, ice = drifting(velocity, truth, metres=3.0), xr.ones_like(velocity["vx"][0], bool)
    >>> [round(float(abs(v["vy"] - velocity["vy"]).mean()), 1) for v in (spoilt, sunlight(spoilt, ice))]
    [8.3, 0.2]
    """
    geobox = grid.geobox_of(velocity)
    if "without a place" in str(geobox.crs):
        fix = "georeference the images"
        raise GridError("velocity", rule="needs a latitude for the sun's height", value="no place", fix=fix)
    if ice is None:
        ice = find_moving_cells(velocity)
        if not ice.any():
            raise _no_motion_error()
    ice = read_mask(ice, velocity, "ice")
    grid.assert_mask(ice, velocity, "ice", true_on="ice", made_by=advise("{ogive.masks.ice(outlines, velocity)}"))
    if not ice.any():
        raise MaskError("ice", rule="must hold some ice", value=f"0 of {ice.size} cells", fix="use other outlines")
    shifts = fit_sun_shifts(velocity, ice.values, partial(_read_vectors, velocity))
    if shifts.sensors and all(fit.get("reason") == NO_MOTION for fit in shifts.sensors.values()):
        raise _no_motion_error()
    return subtract_sun_shifts(velocity, shifts, ice.values)


def fit_sun_shifts(velocity: xr.Dataset, ice: NDArray[np.bool_], read: Callable[..., tuple[Float, Float]]) -> SunShifts:
    """Fit each sensor's apparent motion with the sun's height to an even sample of pairs and cells.

    Parameters
    ----------
    velocity : xr.Dataset
        Only its grid, dates and sensors are used.
    ice : (y, x) bool
        At least one cell.
    read : callable
        `read(pairs, rows, columns)` returns `vx` and `vy`, each (pairs, cells).
    """
    rows, columns = (index[:: -(-index.size // MAX_CELLS)] for index in np.nonzero(ice))
    latitude = grid.geobox_of(velocity).extent.to_crs("EPSG:4326").centroid.coords[0][1]
    climb = np.stack([_climb(velocity, latitude, delay) for delay in (0 * QUARTER_YEAR, QUARTER_YEAR)], axis=1)
    years = grid.pair_days(velocity).values / grid.YEAR_DAYS
    sensors = _sensor_families(velocity)
    days = np.stack([velocity[f"acquisition_date_img{k}"].values.astype("M8[D]") for k in (1, 2)], axis=1)
    images = np.unique(days, return_inverse=True)[1].reshape(days.shape)
    shift = np.zeros((2, len(years)))
    drift_error = np.zeros(len(years))
    by_sensor = dict[str, dict[str, Any]]()
    for sensor in sorted(set(sensors[is_sunlit(velocity)])):
        pairs = np.flatnonzero(sensors == sensor)
        sampled = pairs[:: -(-pairs.size * rows.size // MAX_VECTORS)]
        vx, vy = read(sampled, rows, columns)
        # Less than a year cannot distinguish a delay from a slower or faster sun.
        n_delays = 2 if _span_years(velocity, pairs) >= 1 else 1
        vectors, errors, reason = fit_drift(vx, vy, climb[sampled, :n_delays], years[sampled], images[sampled])
        power = np.maximum((vectors**2).sum(axis=1), 1e-30)
        shrinkage = np.maximum(0.0, 1 - (errors**2).sum(axis=1) / power)
        shift[:, pairs] = (shrinkage[:, None] * vectors).T @ climb[pairs, :n_delays].T / years[pairs]
        drift_error[pairs] = CLIMB_DEG_PER_YEAR * np.sqrt((errors[shrinkage > 0] ** 2).sum() / 2)
        results = {"metres_per_degree": vectors, "error": errors, "subtracted": shrinkage}
        summary = {name: a.round(4).tolist() for name, a in results.items()}
        by_sensor[sensor or "all"] = summary | ({"reason": reason} if reason else {})
    return SunShifts(shift, drift_error, by_sensor)


def subtract_sun_shifts(velocity: xr.Dataset, shifts: SunShifts, ice: NDArray[np.bool_]) -> xr.Dataset:
    """Subtract the shifts on the ice (y, x), and record them; lazy if the input is."""
    shift, drift_error, by_sensor = shifts
    out = velocity.copy()
    on_ice = xr.DataArray(ice, dims=("y", "x"))
    for name, values in zip(("vx", "vy"), shift.astype(np.float32), strict=True):
        long_name = f"shift subtracted from {name} on ice: change of the sun's height between the images"
        out[f"{name}_sun_shift"] = ("mid_date", values, {"units": "meter/year", "long_name": long_name})
        corrected = velocity[name] - xr.DataArray(values, dims="mid_date")
        out[name] = corrected.where(on_ice, velocity[name]).astype(velocity[name].dtype)
        out[name].attrs = velocity[name].attrs
    out = add_part(out, SUNLIGHT, xr.Variable("mid_date", drift_error.astype(np.float32)))
    out["v"] = with_attrs(
        np.hypot(out["vx"], out["vy"]), velocity["v"].attrs if "v" in velocity else map_attributes("v")
    )
    crc = zlib.crc32(np.ascontiguousarray(ice).tobytes())
    return record(out, "correct.sunlight", sensors=by_sensor, ice_cells=int(ice.sum()), mask_crc=crc)


def _no_motion_error() -> MaskError:
    fix = advise("use more pairs", "pass the mask of the glacier: {ogive.masks.ice}")
    return MaskError("ice", rule="some of it must move beyond its errors", value="no cell does", fix=fix)


def find_moving_cells(velocity: xr.Dataset) -> xr.DataArray:
    """Find the cells whose median velocity exceeds five standard errors and the scatter of the pairs, bool (y, x)."""

    def is_moving(vx: Float, vy: Float) -> NDArray[np.bool_]:
        median, scatter, error = _median_flow(vx, vy)
        speed = np.hypot(*median)
        return np.asarray((speed > np.maximum(MIN_SPEED_SIGMAS * error, scatter)) & (np.isfinite(vx).sum(axis=-1) >= 3))

    def test_batch(batch: xr.Dataset) -> xr.Dataset:
        components = (merge_time_chunks(batch[name].transpose(..., "mid_date"), "mid_date") for name in ("vx", "vy"))
        core_dims = [["mid_date"]] * 2
        mask = xr.apply_ufunc(
            is_moving, *components, input_core_dims=core_dims, dask="parallelized", output_dtypes=[bool]
        )
        return xr.Dataset({"ice": mask})

    pairs = velocity[["vx", "vy"]].thin(mid_date=-(-velocity.sizes["mid_date"] // MAX_MASK_PAIRS))
    return reduce_in_batches(pairs, "mid_date", test_batch)["ice"].transpose("y", "x")


def noon_height(dates: NDArray[np.datetime64], latitude: float) -> Float:
    """Return the height of the sun above the horizon at noon [degree]; below zero where it does not rise.

    Examples
    --------
    >>> noon_height(np.array(["2018-06-21", "2018-12-21"], "M8[ns]"), 60.0).round(1).tolist()
    [53.4, 6.6]
    """
    day = (dates - dates.astype("M8[Y]")) / np.timedelta64(86_400, "s")
    declination = -TILT_DEG * np.cos(2 * np.pi * (day + 10) / 365.25)
    return np.asarray(90 - np.abs(latitude - declination), np.float64)


def fit_drift(vx: Float, vy: Float, climb: Float, years: Float, images: NDArray[np.intp]) -> Drift:
    """Fit the apparent displacement per degree of the sun's height, together with the flow direction of each cell.

    Parameters
    ----------
    vx, vy : (pairs, cells) float
        Velocities of the ice [meter/year]; NaN where not valid.
    climb : (pairs, delays) float
        Changes of the sun's height between the images [degree], one column for each delay of the dates.
    years : (pairs,) float
        Time between the images [year].
    images : (pairs, 2) int
        Indices of the two images of each pair.
    """
    n_delays = climb.shape[1]
    unknown = Drift(np.zeros((n_delays, 2)), np.full((n_delays, 2), np.inf))
    vectors = unknown.vectors
    errors = unknown.errors
    for _ in range(MAX_ROUNDS):
        x, y = (v - drift[:, None] for v, drift in zip((vx, vy), vectors.T @ climb.T / years, strict=True))
        direction, speeds = _flow_direction(x, y)
        moving = np.isfinite(direction[0])
        if not moving.any():
            return unknown._replace(reason=NO_MOTION)
        across = np.stack([-direction[1], direction[0]])[:, moving]
        residuals = (across[0] * x[:, moving] + across[1] * y[:, moving]) * years[:, None]
        count = np.isfinite(residuals).sum(axis=1)
        enough = count >= MIN_CELLS
        # Few pairs or images constrain the error poorly: its variance is that of Student's t.
        n_samples = min(enough.sum(), np.unique(images[enough]).size)
        dof = n_samples - 2 * n_delays - 2
        if dof < 1:
            return unknown._replace(reason=TOO_FEW)
        residuals = residuals[enough]
        count = count[enough, None]
        design = climb[enough]
        scatter = np.maximum(nmad(residuals, median_valid), MIN_SCATTER_M)[:, None]
        # The vectors of a pair have correlated errors: each pair is one observation of the two components.
        weight = 1 / np.maximum(np.abs(residuals) / (HUBER_SIGMAS * scatter), 1) / scatter**2 / count
        weight = np.where(np.isfinite(residuals), weight, 0.0)
        residuals = np.nan_to_num(residuals)
        information = np.einsum("nm,im,jm->nij", weight, across, across, optimize=True)
        min_eigenvalue, max_eigenvalue = np.linalg.eigvalsh(information.sum(axis=0))
        if min_eigenvalue < MIN_EIGENVALUE_RATIO * max_eigenvalue:
            return unknown._replace(reason=ONE_DIRECTION)
        normal = np.einsum("nij,nk,nl->kilj", information, design, design).reshape(2 * n_delays, -1)
        # A wrong direction of a cell shows across its flow in step with the distance travelled. That part of the
        # residuals and of the sun's signal belongs to the direction, and is projected out.
        along = (direction[0, moving] * x[enough][:, moving] + direction[1, moving] * y[enough][:, moving]) / speeds[
            moving
        ]
        travel = median_valid(along) * years[enough]
        norm = np.maximum(travel**2 @ weight, 1e-30)
        imitated = ((design.T * travel) @ weight / norm)[:, None] * across
        imitated = imitated.reshape(2 * n_delays, -1)
        full_normal = normal
        normal = normal - (imitated * norm) @ imitated.T
        if np.trace(normal[:2, :2]) <= MIN_SEPARABLE_FRACTION * np.trace(full_normal[:2, :2]):
            return unknown._replace(reason=TOO_SHORT)
        weighted_residuals = weight * (residuals - np.outer(travel, travel @ (weight * residuals) / norm))
        scores = (design[:, :, None] * (weighted_residuals @ across.T)[:, None]).reshape(len(residuals), -1)
        scores -= travel[:, None] * (weighted_residuals @ imitated.T)
        inverse = np.linalg.pinv(normal, hermitian=True)
        step = (inverse @ scores.sum(axis=0)).reshape(-1, 2)
        vectors = vectors + step
        errors = np.sqrt(_variances(scores @ inverse, images[enough]) * n_samples / dof).reshape(-1, 2)
        if np.abs(step).max() < 1e-4 * np.abs(vectors).max():
            break
    return Drift(vectors, errors)


def _variances(influence: Float, images: NDArray[np.intp]) -> Float:
    """Return a fit's variances from influences (pairs, parameters); pairs that share an image are correlated."""
    by_image = np.zeros((images.max() + 1, influence.shape[1]))
    for image in images.T:
        np.add.at(by_image, image, influence)
    by_pair = (influence**2).sum(axis=0)
    return np.asarray(np.maximum((by_image**2).sum(axis=0) - by_pair, by_pair))


def _median_flow(vx: Float, vy: Float) -> tuple[Float, Float, Float]:
    """Return the median vector (2, ...) over the last axis, the scatter around it, and its standard error."""
    median = np.stack([median_valid(vx), median_valid(vy)])
    scatter = MAD_TO_SIGMA * np.hypot(
        *(median_valid(np.abs(v - m[..., None])) for v, m in zip((vx, vy), median, strict=True))
    )
    return median, scatter, 1.2533 * scatter / np.sqrt(np.maximum(np.isfinite(vx).sum(axis=-1), 1))


def _flow_direction(vx: Float, vy: Float) -> tuple[Float, Float]:
    """Return each cell's unit flow vector (2, cells), NaN where its motion is not significant, and its speed."""
    median, _, error = _median_flow(vx.T, vy.T)
    speed = np.hypot(*median)
    return np.where((speed > 0) & (speed >= MIN_SPEED_SIGMAS * error), median / np.maximum(speed, 1e-30), np.nan), speed


def _climb(velocity: xr.Dataset, latitude: float, delay: np.timedelta64) -> Float:
    """Return the rise of the sun between the images of each pair, with both dates set back by `delay` [degree]."""
    dates: list[NDArray[np.datetime64]] = [velocity[f"acquisition_date_img{k}"].values for k in (1, 2)]
    before, after = (noon_height(date - delay, latitude) for date in dates)
    return after - before


def _span_years(velocity: xr.Dataset, pairs: NDArray[np.int64]) -> float:
    """Return the years from the first to the last image of the selected pairs."""
    first, last = (velocity[f"acquisition_date_img{k}"].values[pairs] for k in (1, 2))
    return float((last.max() - first.min()) / np.timedelta64(1, "D") / grid.YEAR_DAYS)


def is_sunlit(velocity: xr.Dataset) -> NDArray[np.bool_]:
    """Test for each pair whether the light of its images changes with the date."""
    return ~np.isin(_sensor_families(velocity), [_HILLSHADE, *(code[:2] for code in list_radar_codes())])


def _sensor_families(velocity: xr.Dataset) -> NDArray[np.str_]:
    """Return the sensor family of each pair's first image, "S1", "S2", "L" or "HS"; empty if it is not recorded."""
    names = ("mission_img1", "satellite_img1")
    if any(name not in velocity for name in names):
        return np.full(velocity.sizes["mid_date"], "")
    mission, satellite = (velocity[name].values.astype(str) for name in names)
    families = np.array([m if m == "L" else f"{m}{s}"[:2] for m, s in zip(mission, satellite, strict=True)])
    if "sensor_img1" in velocity:
        families = np.where(velocity["sensor_img1"].values.astype(str) == _HILLSHADE, _HILLSHADE, families)
    return families


def _read_vectors(velocity: xr.Dataset, pairs: Any, rows: Any, columns: Any) -> tuple[Float, Float]:
    """Read `vx` and `vy` of some pairs at some cells, each (pairs, cells)."""
    cells = {"y": xr.DataArray(rows, dims="cell"), "x": xr.DataArray(columns, dims="cell")}
    sample = velocity[["vx", "vy"]].isel(mid_date=pairs).isel(cells).transpose("mid_date", "cell").compute()
    return sample["vx"].values.astype(np.float64), sample["vy"].values.astype(np.float64)
