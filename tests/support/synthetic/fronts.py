"""Synthetic pairs at a calving front and of ice whose speed jumps, with exactly known truth.

On open water a matcher returns any displacement within its search window, with the same stated error as on ice.
"""

from dataclasses import dataclass

import numpy as np
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive.core import grid
from ogive.testing.velocity_cubes import Dates, Float, velocity_of

START = np.datetime64("2018-01-01", "s")
"""Day 0 of a `Front`."""
_DAY = np.timedelta64(86400, "s")
_FLOW = np.array([0.8, -0.6])
"""Unit vector of the motion: east, north."""


@dataclass(frozen=True)
class Front:
    """Cells near a glacier's front, all with the same motion. Times are days since `START`.

    Parameters
    ----------
    speed : float
        Speed of the ice [meter/year].
    jump, jump_day, jump_days : float
        Change of the speed [meter/year], the middle of that change, and its duration.
    water : (float, float)
        Start and end of open water. Every pair with an image in between is a random match.
    noise : float
        Error of a displacement on ice, 1 sigma of a component [meter].
    stated : float, optional
        The error that the pairs state [meter]; default `noise`.
    search : float
        Largest distance of a random match from the centre of the search, along x and y [meter].
    centred : bool
        Whether the search is centred on the displacement of the ice, as with a prior, or on zero.
    outliers : float
        Fraction of random matches on ice.
    days, repeat : int
        Duration of the series, and the time between images.
    steps : tuple of int
        Each image is paired with the images so many repeats later. (1,) is a chain without triangles.

    Examples
    --------
    >>> front = Front(water=(500, np.inf))
    >>> pairs = front.pairs(cells=4)
    >>> dict(pairs.sizes)
    {'mid_date': 639, 'y': 1, 'x': 4}
    >>> bounds = np.array([["2018-03-01", "2018-04-01"], ["2020-03-01", "2020-04-01"]], "M8[s]")
    >>> front.velocity(bounds).round(3).tolist(), front.water_fraction(bounds).tolist()
    ([[400.0, 400.0], [-300.0, -300.0]], [0.0, 1.0])
    """

    speed: float = 500.0
    jump: float = 0.0
    jump_day: float = 365.0
    jump_days: float = 0.0
    water: tuple[float, float] = (np.inf, np.inf)
    noise: float = 5.0
    stated: float | None = None
    search: float = 80.0
    centred: bool = False
    outliers: float = 0.05
    days: int = 1100
    repeat: int = 10
    steps: tuple[int, ...] = (1, 2, 3, 4, 5, 6)

    def pairs(self, cells: int = 100, seed: int = 0) -> xr.Dataset:
        """Return the velocities of a row of cells, dims (mid_date, y, x), as `ogive.open_velocity` returns them."""
        rng = np.random.default_rng(seed)
        images = np.arange(-3.0, self.days - 3, self.repeat)
        first, second = np.array(
            [(a, images[i + k]) for i, a in enumerate(images) for k in self.steps if i + k < images.size]
        ).T
        shape = (first.size, 1, cells)
        true = (_FLOW[:, None] * (self._distance(second) - self._distance(first)))[:, :, None, None]
        on_water = np.any([(day >= self.water[0]) & (day < self.water[1]) for day in (first, second)], axis=0)
        random = on_water[:, None, None] | (rng.random(shape) < self.outliers)
        moved = np.where(
            random,
            self.centred * true + rng.uniform(-self.search, self.search, (2, *shape)),
            true + self.noise * rng.standard_normal((2, *shape)),
        )
        per_year = grid.YEAR_DAYS / (second - first)
        vx, vy = (moved * per_year[:, None, None]).astype(np.float32)
        error = ((self.noise if self.stated is None else self.stated) * per_year).astype(np.float32)
        geobox = GeoBox((1, cells), Affine(120, 0, 500000, 0, -120, 7000000), "EPSG:32633")
        dates = [(START + day.astype(np.int64) * _DAY).astype("M8[ns]") for day in (first, second)]
        values = {"vx": vx, "vy": vy, "vx_error": error, "vy_error": error.copy()}
        return velocity_of(geobox, dates[0], dates[1], values, {})

    def velocity(self, bounds: Dates) -> Float:
        """Return the mean vx and vy (2, W) of the ice [meter/year] in windows (W, 2)."""
        start, end = ((bounds - START) / _DAY).T
        return np.asarray(
            _FLOW[:, None] * (self._distance(end) - self._distance(start)) / (end - start) * grid.YEAR_DAYS
        )

    def water_fraction(self, bounds: Dates) -> Float:
        """Return the fraction (W,) of each window (W, 2) with open water."""
        start, end = ((bounds - START) / _DAY).T
        return np.asarray(
            np.maximum(np.minimum(end, self.water[1]) - np.maximum(start, self.water[0]), 0) / (end - start)
        )

    def _distance(self, day: Float) -> Float:
        """Return the distance that the ice has moved along the flow [meter]."""
        since = day - self.jump_day
        half = max(self.jump_days / 2, 1e-9)
        ramp = np.where(since < half, np.maximum(since + half, 0) ** 2 / (4 * half), since)
        return np.asarray((self.speed * day + self.jump * ramp) / grid.YEAR_DAYS)
