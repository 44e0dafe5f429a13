"""Flow lines through the mean field, and what a store holds along a line through time."""

import logging
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from .._advice import advise
from ..core import grid, ground
from ..core._affine import apply_affine
from ..core._attrs import ATTRIBUTES, with_attrs
from ..core._bilinear import sample_bilinear
from ..core._datasets import When, standard_input
from ..core._inputs.numbers import check_positive
from ..core._inputs.off_map import is_on_grid, suggest_coordinate_fix
from ..core._jit.cache import njit
from ..core._statistics import MAD_TO_SIGMA
from ..core._velocity import not_asked
from ..core._velocity.median_map import locate, map_at, time_dimension
from ..cube.places import read_line, read_point
from ..errors import ParameterError
from ..invert._apply_map import average_pairs

log = logging.getLogger("ogive")
Float = NDArray[np.float64]

MIN_SPEED = 1.0
"""The least default of `slowest` [meter/year]."""
NOISE_SIGMAS = 3.0
"""Noise alone exceeds so many of its standard deviations in 1 % of the cells."""
NOISE_LAG_CELLS = 8
"""Distance at which the largest default chips no longer overlap, so that their noise differs."""
MIN_PROGRESS = 0.9
"""Least share of a step that a line advances. It falls short where the flow turns by a right angle within the step."""
_SLOW_SHARE = 0.2
"""The share of a map's cells, the slowest, that shows its noise."""
_FAST_END = 0.25
"""A line that ends at a larger share of the speed of its start has not reached the end of the glacier."""


@standard_input(of_run="map", all_pairs=True)
def flowline(
    velocity: xr.Dataset,
    x: Any,
    y: float | None = None,
    *,
    when: When = None,
    upstream: float | None = None,
    downstream: float | None = None,
    step: float | None = None,
    slowest: float | None = None,
) -> pd.DataFrame:
    """The flow line through a place, traced up and down through one map.

    Fourth-order Runge-Kutta along the direction of the velocity, with components interpolated bilinearly between the
    centres of valid cells. A line ends at the rim of what is valid, where the ice is slower than `slowest`, where it
    meets flow from the opposite side, where it returns to its own track, or after the given way. A warning says so if
    it ends on fast ice because its run did not match the cells beyond.

    Parameters
    ----------
    velocity : xr.Dataset
        A map, or the result of a run; also pairs or a series, as in `view.speed_map`. Of a large store take its
        `overview`.
    x, y : float
        Map coordinates, or longitude and latitude. Without `y`: a pair, a Point, or a table or file with one point.
    when : int or str, optional
        A date, month, year, period or position in time; None: all times.
    upstream, downstream : float, optional
        Longest way in each direction [m on the ground]; default twice the diagonal of the grid.
    step : float, optional
        Distance between points [m on the ground]; default half a cell.
    slowest : float, optional
        Speed below which there is no direction to follow [meter/year]. Default: three times the noise of the map's
        slow cells, which a mean map states as their error; at most half the speed at the place, and at least 1.

    Returns
    -------
    DataFrame
        From the highest to the lowest point: `distance` [m on the ground] along the line, 0 at the place, negative
        upstream; `x`, `y` on the map; `vx`, `vy`, `v` [meter/year].

    Raises
    ------
    ParameterError
        The place is off the grid, has no velocity or ice that is too slow; a step or way that is not positive.

    Examples
    --------
    >>> from affine import Affine
    >>> from odc.geo.geobox import GeoBox
    >>> box = GeoBox((20, 30), Affine(100, 0, 5e5, 0, -100, 5e6), "EPSG:32632")
    >>> field = xr.DataArray(np.full((20, 30), 40.0), dims=("y", "x"))
    >>> east = xr.Dataset({"vx": field, "vy": 0 * field}, {**grid.coordinates(box), "mapping": grid.mapping(box)})
    >>> line = flowline(east, 501020, 4999000, downstream=500)
    >>> line["distance"].iloc[[0, -1]].tolist(), line[["x", "y"]].iloc[-1].tolist()
    ([-950.0, 500.0], [501520.0, 4999000.0])
    """
    velocity = average_pairs(velocity, when)
    errors = ["vx_error", "vy_error"] if {"vx_error", "vy_error", "stuck_count"} <= set(velocity) else []
    maps = map_at(velocity, ["vx", "vy", *errors], when=when)
    geobox = grid.geobox_of(maps)
    x, y = read_point(x, y, geobox)
    a = geobox.affine
    unit = ground.metres_per_unit(geobox)
    longest = 2 * unit * float(np.hypot(geobox.shape.y * a.e, geobox.shape.x * a.a))
    step = unit * min(abs(a.a), abs(a.e)) / 2 if step is None else step
    ways = [longest if way is None else way for way in (upstream, downstream)]
    if step <= 0 or min(ways) < 0:
        fix = "give distances in metres, or leave them out"
        raise ParameterError("step, upstream and downstream", rule="must be positive", value=(step, *ways), fix=fix)
    locate(maps, {"the start": (x, y)})
    # A click on a centre is one, whatever the rounding: its neighbours, which may be missing, have no part in it.
    column, row = (round(float(place) - 0.5, 6) for place in apply_affine(~a, x, y))
    vx, vy = (maps[c].values.astype(np.float64) for c in ("vx", "vy"))
    if np.isnan(sample_bilinear(vx + vy, np.array([row]), np.array([column]))):
        # At the edge of the grid or of a gap, only the cell's own centre has a velocity.
        row = float(np.clip(np.floor(row + 0.5), 0, vx.shape[0] - 1))
        column = float(np.clip(np.floor(column + 0.5), 0, vx.shape[1] - 1))
    others = not_asked.read_cells(velocity)
    if others.any() and sample_bilinear(others, np.array([row]), np.array([column])) > 0:
        raise not_asked.refuse("x, y", (x, y))
    if np.isnan(sample_bilinear(vx + vy, np.array([row]), np.array([column]))):
        fix = advise("choose a point or a time with a value", "ask {ogive.why} for the reason")
        raise ParameterError("x, y", rule="must lie in a cell that has a velocity", value=(x, y), fix=fix)
    slowest = _choose_slowest(maps, bool(others.any()), row, column) if slowest is None else slowest
    right, up = ground.to_map(ground.round_scale(ground.stretch(geobox), geobox.crs), vx, vy)
    # Rows grow southwards: the components in cells for each metre on the ground.
    field = np.stack([up / a.e, right / a.a, vx, vy])
    sides = [
        _cut_at_return(_trace(field, row, column, sign * step, slowest, int(way / step + 1e-9) + 1))
        for sign, way in zip((-1.0, 1.0), ways)
    ]
    if not len(sides[1]):
        fix = advise("choose a point on moving ice", "lower {slowest=}")
        raise ParameterError(
            "x, y", rule=f"must lie where ice flows faster than {slowest:.3g} m/yr", value=(x, y), fix=fix
        )
    for side, way, name in zip(sides, ways, ("upstream", "downstream"), strict=True):
        if others.any() and len(side) * step <= way:
            _report_end(side, name, np.hypot(vx, vy), others)
    points = np.concatenate([sides[0][:0:-1], sides[1]])
    distance = step * np.arange(1 - len(sides[0]), len(sides[1]))
    x_line, y_line = apply_affine(a, points[:, 1] + 0.5, points[:, 0] + 0.5)
    vx, vy = (sample_bilinear(values, points[:, 0], points[:, 1]) for values in (vx, vy))
    return pd.DataFrame({"distance": distance, "x": x_line, "y": y_line, "vx": vx, "vy": vy, "v": np.hypot(vx, vy)})


def _report_end(points: Float, direction: str, speed: Float, others: NDArray[np.bool_]) -> None:
    """Say so if the next step of a line (n, 2) needs cells that were not asked for; warn if the ice is fast there."""
    step = points[-1] - points[-2] if len(points) > 1 else np.zeros(2)
    ahead = points[-1] + np.linspace(1, 2, 3)[:, None] * step
    if (sample_bilinear(others, *ahead.T) > 0).any():
        first, last = sample_bilinear(speed, *points[[0, -1]].T)
        level = logging.WARNING if last > _FAST_END * first else logging.INFO
        not_asked.warn("flowline", f"the line ends {direction} at {last:.3g} m/yr, because it would go on", level)


def _choose_slowest(maps: xr.Dataset, has_rock_sample: bool, row: float, column: float) -> float:
    """Return the default speed limit; the user has chosen the start, so it stays above the limit."""
    vectors = maps["vx"].values.astype(np.float64) + 1j * maps["vy"].values
    speed = np.abs(vectors)
    is_valid = speed > 0
    if "vx_error" in maps and is_valid.any():
        is_slow = is_valid & (speed <= np.quantile(speed[is_valid], _SLOW_SHARE))
        sigma = np.median(np.hypot(maps["vx_error"].values, maps["vy_error"].values)[is_slow]) / np.sqrt(2)
    else:
        sigma = _estimate_noise(vectors)
        if has_rock_sample and sigma:
            # Squares of rock have no neighbours, so the estimate may be that of the ice's margins. But noise alone
            # makes 98 % of all cells faster than a fifth of its standard deviation.
            sigma = min(sigma, 5 * np.quantile(speed[is_valid], 0.02))
    noise = NOISE_SIGMAS * float(np.nan_to_num(sigma))
    start = sample_bilinear(speed, np.array([row]), np.array([column])).item()
    if MIN_SPEED <= start < noise:
        text = "flowline: the start has %.3g m/yr, and the noise of the map reaches %.3g, so the line may follow noise"
        log.warning(text + ". Fix: start on faster ice, or use the median of more dates", start, noise)
    return max(float(np.fmin(noise, start / 2)), MIN_SPEED)


def _estimate_noise(vectors: NDArray[Any]) -> float:
    """Return the standard deviation of a component in the slowest fifth of a map of vx + i vy; 0 if all of it moves.

    Most maps state no error of their own. A cell is compared with the mean of two opposite neighbours, and only across
    their flow: a glacier's speed changes within a few cells, its direction hardly.
    """
    lag, speeds, residuals = NOISE_LAG_CELLS, [], []
    for rows in (vectors, vectors.T):
        around, own = (rows[: -2 * lag] + rows[2 * lag :]) / 2, rows[lag:-lag]
        # Some products hold 0 beside the ice.
        valid = (np.abs(around) > 0) & (np.abs(own) > 0)
        speeds.append(np.abs(around[valid]))
        residuals.append((own[valid] / around[valid]).imag * speeds[-1])
    speed, residual = np.concatenate(speeds), np.concatenate(residuals)
    if not speed.size:
        return 0.0
    sigma = float(MAD_TO_SIGMA * np.median(np.abs(residual[speed <= np.quantile(speed, _SLOW_SHARE)])))
    # An eighth of still ground is slower than half its noise. Without such cells, the residuals are bends of the flow.
    return sigma if np.quantile(np.abs(vectors)[np.abs(vectors) > 0], 0.002) < sigma / 2 else 0.0


def _cut_at_return(points: Float) -> Float:
    """End a line (n, 2) before it enters a cell for the second time after a full turn: noise has whirls."""
    heading = np.unwrap(np.arctan2(*np.diff(points, axis=0).T))
    _, first, cell = np.unique(np.rint(points[1:]), axis=0, return_index=True, return_inverse=True)
    again = np.flatnonzero(np.abs(heading - heading[first[cell.ravel()]]) > 1.5 * np.pi)
    return points[: again[0] + 1] if again.size else points


@njit(error_model="numpy", boundscheck=False, nogil=True, cache=True)
def _trace(field: Float, row: float, column: float, step: float, slowest: float, count: int) -> Float:
    """Points (n, 2) of a line in rows and columns, the first one included; a negative step goes upstream."""
    out = np.empty((count, 2))
    for n in range(count):
        out[n, 0], out[n, 1] = row, column
        down = right = sum_down = sum_right = length = 0.0
        # Runge and Kutta's four slopes.
        for reach, weight in ((0.0, 1.0), (0.5, 2.0), (0.5, 2.0), (1.0, 1.0)):
            down, right = _direction(field, row + reach * step * down, column + reach * step * right, slowest)
            if np.isnan(down):
                # Beyond the first slope the place itself is valid, and the way on is not.
                return out[: n + (reach > 0)]
            sum_down, sum_right = sum_down + weight * down, sum_right + weight * right
            length += weight * np.hypot(down, right)
        if np.hypot(sum_down, sum_right) < MIN_PROGRESS * length:
            return out[: n + 1]
        row, column = row + step * sum_down / 6, column + step * sum_right / 6
    return out


@njit(error_model="numpy", boundscheck=False, nogil=True, cache=True)
def _direction(field: Float, row: float, column: float, slowest: float) -> tuple[float, float]:
    """Rows and columns for each metre of way; NaN where there is no direction."""
    height, width = field.shape[1:]
    if not (0 <= row <= height - 1 and 0 <= column <= width - 1):
        return np.nan, np.nan
    top, left = min(int(row), height - 2), min(int(column), width - 2)
    down, right = row - top, column - left
    total = np.zeros(4)
    for i in range(2):
        for j in range(2):
            weight = (down if i else 1 - down) * (right if j else 1 - right)
            for k in range(4 if weight > 0 else 0):
                total[k] += weight * field[k, top + i, left + j]
    speed = np.hypot(total[2], total[3])
    if not speed >= slowest or speed == 0:
        return np.nan, np.nan
    return total[0] / speed, total[1] / speed


@standard_input(of_run="series")
def along(
    velocity: xr.Dataset,
    line: Any,
    *,
    spacing: float | None = None,
) -> xr.Dataset:
    """A velocity or series along a line through time: the values of the cells that the line crosses, none in between.

    Parameters
    ----------
    velocity : xr.Dataset
        With `vx`, `vy` along (mid_date or time, y, x); lazy ones are read where the line is.
    line : path, GeoDataFrame, LineString, sequence of (x, y) or DataFrame
        One line, on the map or in degrees; of a table of `flowline` the distances are kept.
    spacing : float, optional
        Distance between samples [m on the ground]; default one cell.

    Returns
    -------
    xr.Dataset
        dims (time or mid_date, distance), in memory: `vx`, `vy`, `v` [meter/year], `v_error` where the source has it,
        NaN where the flag says invalid and beyond the grid; `flag`; `x`, `y` of the samples.

    Raises
    ------
    ParameterError
        A line without length or wholly off the grid, a spacing that is not positive, no time.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> x, y = velocity["x"].values, velocity["y"].values
    >>> dict(along(velocity, [(x[0], y[0]), (x[5], y[0])]).sizes)
    {'mid_date': 100, 'distance': 6}
    """
    time, geobox = time_dimension(velocity), grid.geobox_of(velocity)
    if time is None:
        raise ParameterError(
            "velocity", rule="must have a time dimension", fix=advise("use {ogive.view.speed_profile}")
        )
    curve, start = read_line(line, geobox)
    distance, x, y, _ = ground.places_along(curve, read_spacing(spacing, geobox), geobox)
    if not (on_grid := is_on_grid(geobox, x, y)).any():
        fix = suggest_coordinate_fix(geobox, x, y)
        raise ParameterError("line", rule="must lie on the grid, at least in part", value=curve.bounds, fix=fix)
    not_asked.warn_of_share("along", "the line", not_asked.read_at(velocity, x, y))
    columns, rows = np.floor(apply_affine(~geobox.affine, x[on_grid], y[on_grid])).astype(np.intp)
    names = [n for n in ("vx", "vy", "v_error", "flag") if n in velocity and set(velocity[n].dims) == {time, "y", "x"}]
    # The window round the line, then its cells on the line.
    cells = {"y": rows, "x": columns}
    window = velocity[names].isel({d: slice(k.min(), k.max() + 1) for d, k in cells.items()})
    on_line = window.isel({d: xr.DataArray(k - k.min(), dims="distance") for d, k in cells.items()})
    out = on_line.compute().transpose(time, "distance").drop_vars(["y", "x"])
    out = out.assign_coords(distance=np.flatnonzero(on_grid))
    out = out.reindex(distance=np.arange(len(x)), fill_value={"flag": flags.NO_DATA})
    if "flag" in out:
        valid = ~flags.invalid(out["flag"])
        out = out.assign({n: out[n].where(valid) for n in names if n != "flag"})
    out["v"] = with_attrs(np.hypot(out["vx"], out["vy"]), ATTRIBUTES["v"])
    kept = [n for n in ("time_bnds", "acquisition_date_img1", "acquisition_date_img2") if n in velocity.variables]
    axes = grid.coordinates(geobox)
    for place in axes.values():
        del place.attrs["axis"]  # the axis is the line
    along_line = {"units": "metre", "long_name": "distance along the line, on the ground"}
    return out.assign_coords(
        {n: velocity[n] for n in kept}
        | {"distance": ("distance", start + distance, along_line)}
        | {"x": ("distance", x, axes["x"].attrs), "y": ("distance", y, axes["y"].attrs)}
    )


def read_spacing(spacing: Any, geobox: GeoBox) -> float:
    """Return the distance between samples [m]: one cell unless it is given."""
    if spacing is None:
        return ground.pixel_size(geobox)
    return check_positive("spacing", spacing, "give metres, or leave it out for one cell")
