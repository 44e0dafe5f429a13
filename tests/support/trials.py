"""Velocities on which a rule that looks for bad pairs can go wrong, with their truth.

Each trial is a motion, a calendar of images and something that spoils pairs, or nothing that does.
"""

from collections.abc import Callable
from dataclasses import dataclass

import numpy as np
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive.core import grid
from ogive.testing.velocity_cubes import Dates, Float, velocity_of

DAY = np.timedelta64(86400, "s")
START = np.datetime64("2015-01-01", "s")
_FLOW = np.array([-0.6, 0.8])
"""Unit vector of the motion: east, north."""


@dataclass(frozen=True)
class Trial:
    """A motion, when it is seen, and what is wrong with the pairs.

    Parameters
    ----------
    speed : callable
        Day since `START` (M,) to speed [meter/year].
    images : (M,) float64
        Days on which images were taken.
    spans : tuple of (float, float)
        Baselines of which there are pairs [day].
    sigma : float
        Error of a displacement [meter], which is also the one given.
    outliers : float
        Share of the pairs that found something else, anywhere in the search window.
    lost : (float, float)
        From when to when there is no ice: pairs with an image in between found something else, all of them.
    stuck : float
        Pairs longer than this found hardly any displacement, because the surface had changed [day].
    second : (float, float)
        Pairs that begin in this time are from a second source, the others from a first.
    """

    speed: Callable[[Float], Float]
    images: Float
    spans: tuple[tuple[float, float], ...]
    sigma: float = 2.0
    outliers: float = 0.1
    lost: tuple[float, float] = (np.inf, np.inf)
    stuck: float = np.inf
    second: tuple[float, float] = (np.inf, np.inf)


def _collapse(day: Float) -> Float:
    """Quiet ice that accelerates for a year and a half and stops within three days."""
    rise = np.clip((day - 700) / 550, 0, 1)
    return np.asarray(60 + 3500 * rise**2 * (np.clip((1253 - day) / 3, 0, 1)), float)


def _pulse(day: Float) -> Float:
    """Two months a hundred times as fast as all others."""
    return np.asarray(25 + 2500 * np.exp(-0.5 * ((day - 900) / 20) ** 2), float)


def _summers(day: Float) -> Float:
    """Half a year at 300, half a year at 120."""
    return np.where((day % 365.25 > 100) & (day % 365.25 < 283), 300.0, 120.0)


def _quickened(day: Float) -> Float:
    """Slow for four years, then four times as fast."""
    return np.where(day < 1461, 80.0, 320.0)


def _steady(day: Float) -> Float:
    return np.full(day.shape, 200.0)


def _calendar(step: float, years: int, first: float = 0.0, last: float = 366.0) -> Float:
    """Every `step` days, between two days of the year."""
    days = np.arange(3.0, years * 365.25, step)
    return days[(days % 365.25 >= first) & (days % 365.25 <= last)]


_LIT = _calendar(8, 6, 110, 270)
TRIALS: dict[str, Trial] = {
    "collapse": Trial(_collapse, _calendar(12, 5), ((6, 100),)),
    "pulse": Trial(_pulse, _calendar(6, 5), ((6, 24), (360, 372)), outliers=0.15),
    "two sources": Trial(_collapse, _calendar(12, 5), ((6, 60),), second=(900, 1300)),
    "lit summers": Trial(_summers, _LIT, ((8, 32), (340, 390))),
    "lit summers, stuck": Trial(_summers, _LIT, ((8, 32), (340, 390)), stuck=180),
    "quickened": Trial(
        _quickened, np.concatenate([_calendar(32, 4), 1461 + _calendar(8, 3)]), ((8, 16), (320, 400)), outliers=0.05
    ),
    "calved": Trial(_steady, _calendar(12, 5), ((12, 48),), lost=(800, np.inf)),
    "calved early": Trial(_steady, _calendar(6, 5), ((6, 60),), lost=(250, np.inf)),
    "advanced": Trial(_steady, _calendar(12, 5), ((12, 48),), lost=(0, 1400)),
    "under a lake": Trial(_steady, _calendar(6, 4), ((6, 30),), lost=(600, 800), outliers=0.15),
}
"""The trials by name."""
WINDOW = 60.0
"""Largest displacement along x and y that a match can find [meter]."""


def trial_cube(name: str, size: int = 3) -> tuple[xr.Dataset, Callable[[Dates, Dates], Float]]:
    """A velocity Dataset of `size` x `size` cells and its truth.

    Parameters
    ----------
    name : str
        One of `TRIALS`.
    size : int

    Returns
    -------
    velocity : xr.Dataset
        dims (mid_date, y, x), as `ogive.open_velocity` returns it. `wrong` (mid_date, y, x) marks the pairs that found
        something else.
    truth : callable
        Start and end (W,) datetime64 to mean vx and vy (2, W) [meter/year].

    Examples
    --------
    >>> velocity, truth = trial_cube("calved")
    >>> year = np.array(["2016-01-01", "2017-01-01"], "M8[s]")
    >>> velocity["vx"].dims, truth(year[:1], year[1:]).round(3).tolist()
    (('mid_date', 'y', 'x'), [[-120.0], [160.0]])
    """
    trial = TRIALS[name]
    rng = np.random.default_rng([*name.encode()])
    days = np.arange(trial.images.max() + 400)
    way = np.append(0.0, np.cumsum(trial.speed(days + 0.5))) / grid.YEAR_DAYS

    def moved(start: Float, end: Float) -> Float:
        return np.interp(end, np.arange(way.size), way) - np.interp(start, np.arange(way.size), way)

    def truth(start: Dates, end: Dates) -> Float:
        a, b = ((np.asarray(date, "M8[s]") - START) / DAY for date in (start, end))
        return np.asarray(_FLOW[:, None] * moved(a, b) / (b - a) * grid.YEAR_DAYS, float)

    i, j = np.triu_indices(trial.images.size, 1)
    span = trial.images[j] - trial.images[i]
    wanted = np.any([(span >= low) & (span <= high) for low, high in trial.spans], axis=0)
    one, two, span = trial.images[i][wanted], trial.images[j][wanted], span[wanted]
    shape = (span.size, size, size)
    found = _FLOW[:, None, None, None] * moved(one, two)[:, None, None] + trial.sigma * rng.standard_normal((2, *shape))
    stuck = np.broadcast_to((span > trial.stuck)[:, None, None], shape)
    found = np.where(stuck, trial.sigma * rng.standard_normal((2, *shape)), found)
    gone = np.any([(date >= trial.lost[0]) & (date < trial.lost[1]) for date in (one, two)], axis=0)
    wild = (rng.random(shape) < trial.outliers) | gone[:, None, None]
    found = np.where(wild, rng.uniform(-WINDOW, WINDOW, (2, *shape)), found)
    vx, vy = found * (grid.YEAR_DAYS / span)[:, None, None]
    error = trial.sigma * grid.YEAR_DAYS / span
    t1, t2 = (START + np.round(date * 86400).astype("m8[s]") for date in (one, two))
    place = GeoBox((size, size), Affine(120, 0, 500000, 0, -120, 7000000), "EPSG:32633")
    second = (one >= trial.second[0]) & (one < trial.second[1])
    source = {"source": np.where(second, "radar", "optical")} if second.any() else {}
    values = {
        "vx": vx.astype(np.float32),
        "vy": vy.astype(np.float32),
        "wrong": wild | stuck,
        "vx_error": error.astype(np.float32),
        "vy_error": error.astype(np.float32),
    }
    return velocity_of(place, t1, t2, values, source), truth
