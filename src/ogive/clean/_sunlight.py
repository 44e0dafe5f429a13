"""Positions that wander with the height of the sun, told by what ice moves across its flow.

On rough ice a matcher follows light and shade as well as the ice. As the sun climbs and sinks through the year the
pattern is displaced, by the same way in every pair of the same two days: no residual shows it, and no number of pairs
averages it out. But ice keeps its direction. What all the ice of a scene moves across its own flow, in step with the
sun, is this error; where the ice flows in several directions that gives both of its components, so the error along the
flow is known as well.
"""

import zlib
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..core._attrs import map_attributes, with_attrs
from ..core._chunks import merge_time_chunks, reduce_in_batches
from ..core._datasets import standard_input
from ..core._statistics import MAD_TO_SIGMA
from ..core._velocity.median_map import median_valid
from ..core.provenance import record
from ..errors import GridError, MaskError

Float = NDArray[np.float64]

CELLS = 2500
"""Most cells looked at, chosen evenly: neighbours move alike, so more of them tell little more."""
VALUES = 10_000_000
"""Most vectors looked at: 80 MB as they are read. Beyond it every k-th pair is taken."""
FEWEST_CELLS = 20
"""Of a pair: the scatter of fewer is too uncertain to weight it."""
CERTAIN = 5.0
"""A cell flows somewhere if it moves by so many standard errors."""
ONE_WAY = 0.003
"""Least share of what is known of one component in what is known of the other: directions that differ by 3 degrees."""
SEPARABLE = 0.25
"""Least fraction of the sun's signal that no steady direction of flow can imitate: the errors are then at most doubled.
Within one season the sun climbs or sinks at a steady rate, and less than a tenth is left."""
MASK_PAIRS = 200
"""Most pairs, chosen evenly, that show which cells move: the median is then known to a tenth of a vector's error."""
ROUNDS = 12
"""Most passes of re-weighting; they end when the fourth digit of the largest component stands."""
HUBER = 1.5
"""What lies beyond so many sigmas pulls no harder than this."""
FLOOR = 0.05
"""Smallest scatter of a pair [m]: no two images match better."""
QUARTER = np.timedelta64(91, "D")
"""Delay of the second vector."""
TILT = 23.44
"""Of the Earth's axis [degree]."""
CLIMB_RATE = TILT * 2 * np.pi / np.sqrt(2)
"""Of the sun's height at noon, rms over a year [degree/year]."""

NO_MOTION = "no ice moves beyond the errors of its pairs"
TOO_FEW = "too few images have vectors on moving ice"
ONE_DIRECTION = "all ice flows in one direction, so a drift along it looks like a change of speed"
TOO_SHORT = "the time is too short: the pairs must cover both a climbing and a sinking sun"


class Drift(NamedTuple):
    """Displacement for each degree of the sun's height and its 1 sigma, (K, 2) [m]; the reason if it is unknown."""

    vectors: Float
    errors: Float
    reason: str = ""


@standard_input(directions="warn", velocity="pairs")
def sunlight(velocity: xr.Dataset, ice: xr.DataArray | None = None) -> xr.Dataset:
    """Subtract from every pair what its ice seems to move because the sun stood higher in one of its images.

    For each sensor two vectors, in metres for a degree of the sun's height at noon, are fitted to what the ice does
    across its flow: one in step with the sun and, with at least a year of images, one a quarter of a year behind it, as
    snow is. As much of them is subtracted as is certain: nothing where all ice flows in one direction, where the pairs
    lie within one season, or where light has no effect. Radar pairs stay as they are.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x): `vx`, `vy` [meter/year] and the acquisition dates.
    ice : xr.DataArray, optional
        bool (y, x) on the grid of the velocity, True on ice (`ogive.masks.ice`). Rock shows no such shift, and none
        is subtracted there. Default: the cells that move by more than five standard errors of their median, and by
        more than their pairs scatter.

    Returns
    -------
    xr.Dataset
        `vx`, `vy`, `v` corrected on ice, lazy if they were. On mid_date: `vx_sun_shift`, `vy_sun_shift`, what was
        subtracted [meter/year], and `v_sun_drift_error`, which `invert` adds to the errors of a series. `provenance`
        holds the vectors of every sensor and their errors, or the `reason` why they are unknown.

    Raises
    ------
    MaskError
        The mask is not boolean, or no ice of it moves.
    GridError
        The mask lies on another grid, or the images have no place on Earth.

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
            raise _no_motion()
    grid.assert_mask(ice, velocity, "ice", true_on="ice", made_by="ogive.masks.ice(outlines, velocity)")
    if not ice.any():
        raise MaskError("ice", rule="must hold some ice", value=f"0 of {ice.size} cells", fix="use other outlines")
    latitude = geobox.extent.to_crs("EPSG:4326").centroid.coords[0][1]
    climb = np.stack([_climb(velocity, latitude, late) for late in (0 * QUARTER, QUARTER)], axis=1)
    years = grid.pair_days(velocity).values / grid.YEAR_DAYS
    sensors = _sensors(velocity)
    days = np.stack([velocity[f"acquisition_date_img{k}"].values.astype("M8[D]") for k in (1, 2)], axis=1)
    images = np.unique(days, return_inverse=True)[1].reshape(days.shape)
    shift, drift_error = np.zeros((2, len(years))), np.zeros(len(years))
    by_sensor = dict[str, dict[str, Any]]()
    for sensor in sorted(set(sensors) - {"S1", "N1"}):
        pairs = np.flatnonzero(sensors == sensor)
        used, vx, vy = _sample(velocity, ice, pairs)
        # Less than a year cannot tell a delay from a slower or faster sun.
        delays = 2 if _span(velocity, pairs) >= 1 else 1
        vectors, errors, reason = fit_drift(vx, vy, climb[used, :delays], years[used], images[used])
        power = np.maximum((vectors**2).sum(axis=1), 1e-30)
        certain = np.maximum(0.0, 1 - (errors**2).sum(axis=1) / power)
        shift[:, pairs] = (certain[:, None] * vectors).T @ climb[pairs, :delays].T / years[pairs]
        drift_error[pairs] = CLIMB_RATE * np.sqrt((errors[certain > 0] ** 2).sum() / 2)
        answers = {"metres_per_degree": vectors, "error": errors, "subtracted": certain}
        figures = {name: a.round(4).tolist() for name, a in answers.items()}
        by_sensor[sensor or "all"] = figures | ({"reason": reason} if reason else {})
    if by_sensor and all(fit.get("reason") == NO_MOTION for fit in by_sensor.values()):
        raise _no_motion()
    out = velocity.copy()
    on_ice = xr.DataArray(ice.values, dims=("y", "x"))
    for name, values in zip(("vx", "vy"), shift.astype(np.float32), strict=True):
        text = f"shift subtracted from {name} on ice: change of the sun's height between the images"
        out[f"{name}_sun_shift"] = ("mid_date", values, {"units": "meter/year", "long_name": text})
        moved = velocity[name] - xr.DataArray(values, dims="mid_date")
        out[name] = moved.where(on_ice, velocity[name]).astype(velocity[name].dtype)
        out[name].attrs = velocity[name].attrs
    text = "seasonal drift that the error of the sun's shift leaves on ice, rms of a component over a year"
    out["v_sun_drift_error"] = ("mid_date", drift_error.astype(np.float32), {"units": "meter/year", "long_name": text})
    out["v"] = with_attrs(
        np.hypot(out["vx"], out["vy"]), velocity["v"].attrs if "v" in velocity else map_attributes("v")
    )
    crc = zlib.crc32(np.ascontiguousarray(ice.values).tobytes())
    return record(out, "correct.sunlight", sensors=by_sensor, ice_cells=int(ice.sum()), mask_crc=crc)


def _no_motion() -> MaskError:
    fix = "use more pairs, or pass the mask of the glacier: ogive.masks.ice"
    return MaskError("ice", rule="some of it must move beyond its errors", value="no cell does", fix=fix)


def find_moving_cells(velocity: xr.Dataset) -> xr.DataArray:
    """Cells whose median velocity exceeds five of its standard errors and the scatter of the pairs, bool (y, x)."""

    def moves(vx: Float, vy: Float) -> NDArray[np.bool_]:
        middle, scatter, error = _median_flow(vx, vy)
        speed = np.hypot(*middle)
        return np.asarray((speed > np.maximum(CERTAIN * error, scatter)) & (np.isfinite(vx).sum(axis=-1) >= 3))

    def test(part: xr.Dataset) -> xr.Dataset:
        components = (merge_time_chunks(part[name].transpose(..., "mid_date"), "mid_date") for name in ("vx", "vy"))
        cores = [["mid_date"]] * 2
        mask = xr.apply_ufunc(moves, *components, input_core_dims=cores, dask="parallelized", output_dtypes=[bool])
        return xr.Dataset({"ice": mask})

    pairs = velocity[["vx", "vy"]].thin(mid_date=-(-velocity.sizes["mid_date"] // MASK_PAIRS))
    return reduce_in_batches(pairs, "mid_date", test)["ice"].transpose("y", "x")


def noon_height(dates: NDArray[np.datetime64], latitude: float) -> Float:
    """Height of the sun above the horizon at noon [degree]; below zero where it does not rise.

    Examples
    --------
    >>> noon_height(np.array(["2018-06-21", "2018-12-21"], "M8[ns]"), 60.0).round(1).tolist()
    [53.4, 6.6]
    """
    day = (dates - dates.astype("M8[Y]")) / np.timedelta64(86_400, "s")
    declination = -TILT * np.cos(2 * np.pi * (day + 10) / 365.25)
    return np.asarray(90 - np.abs(latitude - declination), np.float64)


def fit_drift(vx: Float, vy: Float, climb: Float, years: Float, images: NDArray[np.intp]) -> Drift:
    """Fit what positions move for each degree that the sun stands higher, together with the direction of each cell.

    Parameters
    ----------
    vx, vy : (N, M) float
        Velocities of M cells of ice in N pairs [meter/year]; NaN where not valid.
    climb : (N, K) float
        Changes of the sun's height between the images [degree], with K delays.
    years : (N,) float
        Time between the images [year].
    images : (N, 2) int
        Numbers of the two images of each pair.
    """
    delays = climb.shape[1]
    unknown = Drift(np.zeros((delays, 2)), np.full((delays, 2), np.inf))
    vectors, errors = unknown.vectors, unknown.errors
    for _ in range(ROUNDS):
        x, y = (v - drift[:, None] for v, drift in zip((vx, vy), vectors.T @ climb.T / years, strict=True))
        direction, speeds = _flow(x, y)
        flows = np.isfinite(direction[0])
        if not flows.any():
            return unknown._replace(reason=NO_MOTION)
        across = np.stack([-direction[1], direction[0]])[:, flows]
        left = (across[0] * x[:, flows] + across[1] * y[:, flows]) * years[:, None]
        count = np.isfinite(left).sum(axis=1)
        enough = count >= FEWEST_CELLS
        # Few pairs or images say little about their own error: its variance is that of Student's t.
        samples = min(enough.sum(), np.unique(images[enough]).size)
        freedom = samples - 2 * delays - 2
        if freedom < 1:
            return unknown._replace(reason=TOO_FEW)
        left, count, lever = left[enough], count[enough, None], climb[enough]
        scatter = np.maximum(MAD_TO_SIGMA * median_valid(np.abs(left - median_valid(left)[:, None])), FLOOR)[:, None]
        # The vectors of a pair are wrong together: each pair is one observation of the two components.
        weight = 1 / np.maximum(np.abs(left) / (HUBER * scatter), 1) / scatter**2 / count
        weight, left = np.where(np.isfinite(left), weight, 0.0), np.nan_to_num(left)
        squares = np.einsum("nm,im,jm->nij", weight, across, across, optimize=True)
        least, most = np.linalg.eigvalsh(squares.sum(axis=0))
        if least < ONE_WAY * most:
            return unknown._replace(reason=ONE_DIRECTION)
        normal = np.einsum("nij,nk,nl->kilj", squares, lever, lever).reshape(2 * delays, -1)
        # A wrong direction of a cell shows across its flow in step with the distance travelled. That part of the
        # residuals and of the sun's signal belongs to the direction, and is projected out.
        along = (direction[0, flows] * x[enough][:, flows] + direction[1, flows] * y[enough][:, flows]) / speeds[flows]
        travel = median_valid(along) * years[enough]
        norm = np.maximum(travel**2 @ weight, 1e-30)
        imitated = ((lever.T * travel) @ weight / norm)[:, None] * across
        imitated = imitated.reshape(2 * delays, -1)
        whole, normal = normal, normal - (imitated * norm) @ imitated.T
        if np.trace(normal[:2, :2]) <= SEPARABLE * np.trace(whole[:2, :2]):
            return unknown._replace(reason=TOO_SHORT)
        pull = weight * (left - np.outer(travel, travel @ (weight * left) / norm))
        pulls = (lever[:, :, None] * (pull @ across.T)[:, None]).reshape(len(left), -1)
        pulls -= travel[:, None] * (pull @ imitated.T)
        inverse = np.linalg.pinv(normal, hermitian=True)
        step = (inverse @ pulls.sum(axis=0)).reshape(-1, 2)
        vectors = vectors + step
        errors = np.sqrt(_variances(pulls @ inverse, images[enough]) * samples / freedom).reshape(-1, 2)
        if np.abs(step).max() < 1e-4 * np.abs(vectors).max():
            break
    return Drift(vectors, errors)


def _variances(influence: Float, images: NDArray[np.intp]) -> Float:
    """Variances of a fit from what each pair adds to it, (N, K). Pairs with a common image err together."""
    by_image = np.zeros((images.max() + 1, influence.shape[1]))
    for image in images.T:
        np.add.at(by_image, image, influence)
    by_pair = (influence**2).sum(axis=0)
    return np.asarray(np.maximum((by_image**2).sum(axis=0) - by_pair, by_pair))


def _median_flow(vx: Float, vy: Float) -> tuple[Float, Float, Float]:
    """Median vector (2, ...) over the last axis, the scatter around it, and its standard error."""
    middle = np.stack([median_valid(vx), median_valid(vy)])
    scatter = MAD_TO_SIGMA * np.hypot(
        *(median_valid(np.abs(v - m[..., None])) for v, m in zip((vx, vy), middle, strict=True))
    )
    return middle, scatter, 1.2533 * scatter / np.sqrt(np.maximum(np.isfinite(vx).sum(axis=-1), 1))


def _flow(vx: Float, vy: Float) -> tuple[Float, Float]:
    """Direction of every cell, a unit vector (2, M), NaN where it does not move beyond its errors; its speed."""
    middle, _, error = _median_flow(vx.T, vy.T)
    speed = np.hypot(*middle)
    return np.where((speed > 0) & (speed >= CERTAIN * error), middle / np.maximum(speed, 1e-30), np.nan), speed


def _climb(velocity: xr.Dataset, latitude: float, late: np.timedelta64) -> Float:
    """How much higher the sun stands in the second image of every pair, or stood so long before [degree]."""
    dates: list[NDArray[np.datetime64]] = [velocity[f"acquisition_date_img{k}"].values for k in (1, 2)]
    before, after = (noon_height(date - late, latitude) for date in dates)
    return after - before


def _span(velocity: xr.Dataset, pairs: NDArray[np.int64]) -> float:
    """Years from the first to the last image of some pairs."""
    first, last = (velocity[f"acquisition_date_img{k}"].values[pairs] for k in (1, 2))
    return float((last.max() - first.min()) / np.timedelta64(1, "D") / grid.YEAR_DAYS)


def _sensors(velocity: xr.Dataset) -> NDArray[np.str_]:
    """The family of the first image of every pair, "S1", "S2" or "L"; empty where the velocity does not say."""
    names = ("mission_img1", "satellite_img1")
    if any(name not in velocity for name in names):
        return np.full(velocity.sizes["mid_date"], "")
    mission, satellite = (velocity[name].values.astype(str) for name in names)
    return np.array([m if m == "L" else f"{m}{s}"[:2] for m, s in zip(mission, satellite, strict=True)])


def _sample(
    velocity: xr.Dataset, ice: xr.DataArray, pairs: NDArray[np.int64]
) -> tuple[NDArray[np.int64], Float, Float]:
    """Evenly chosen pairs, and `vx`, `vy` of evenly chosen cells of ice (N, M): the same ones for any chunks."""
    iy, ix = np.nonzero(ice.values)
    step = -(-iy.size // CELLS)
    cells = {name: xr.DataArray(i[::step], dims="cell") for name, i in (("y", iy), ("x", ix))}
    used = pairs[:: -(-pairs.size * cells["y"].size // VALUES)]
    few = velocity[["vx", "vy"]].isel(mid_date=used).isel(cells).transpose("mid_date", "cell").compute()
    return used, few["vx"].values.astype(np.float64), few["vy"].values.astype(np.float64)
