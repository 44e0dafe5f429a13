"""Pairs of a glacier whose speed changes through time, with honest errors and a known truth."""

from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ogive.core._velocity.period import record_period
from ogive.testing.velocity_cubes import velocity_of

START = np.datetime64("2019-01-01", "ns")
SHAPE = (8, 12)
WEST = np.indices(SHAPE)[1] < SHAPE[1] // 2
GRID = GeoBox(SHAPE, Affine(80, 0, 500_000, 0, -80, 5_100_000), "EPSG:32632")
BOX = tuple(GRID.boundingbox)
_BASELINES_DAYS = (15, 45, 110, 365)
_HEADING = np.exp(-0.9j)


class Changing(NamedTuple):
    """The pairs, and the distance (days, y, x) that the ice has moved by each day [m]."""

    pairs: xr.Dataset
    way: NDArray[np.float64]

    def measure_speed(self, bounds: Any) -> NDArray[np.float64]:
        """Return the true mean speed (W, y, x) between dates (W, 2)."""
        start, end = np.rint((np.asarray(bounds, "M8[ns]") - START) / np.timedelta64(1, "D")).astype(int).T
        return np.asarray((self.way[end] - self.way[start]) * 365 / (end - start)[:, None, None])

    def measure_mean(self, mean: xr.Dataset) -> NDArray[np.float64]:
        """Return the true speed (y, x) in the period of a mean map."""
        return np.asarray(self.measure_speed([[mean.attrs[f"time_coverage_{end}"] for end in ("start", "end")]])[0])


def list_days(years: int, *, summers: bool = False, seed: int = 0) -> NDArray[np.int64]:
    """Return the days of about 20 images a year, or of 8 in each summer."""
    rng = np.random.default_rng(seed)
    if summers:
        return np.concatenate([365 * year + np.arange(160, 280, 15) + rng.integers(0, 6, 8) for year in range(years)])
    return np.unique([0, *rng.integers(1, 365 * years // 3, 20 * years) * 3, 365 * years])


def make_changing(
    days: NDArray[np.int64],
    speed_on: Callable[[Any], Any],
    *,
    offset: float = 0.0,
    shading: float = 0.0,
    stuck: Callable[[Any, Any], Any] | None = None,
    hidden: Callable[[Any, Any], Any] | None = None,
    seed: int = 0,
) -> Changing:
    """Return pairs of ice that flows at `speed_on(day)` [meter/year], with a noise of 1 m.

    With an `offset` of the images [m] there is no rock. `shading` is the amplitude of a drift along the flow [m].
    `stuck` and `hidden` choose vectors by the days of their two images.
    """
    rng = np.random.default_rng(seed)
    every_day = np.arange(days[-1] + 400)[:, None, None]
    way = np.cumsum(np.broadcast_to(speed_on(every_day - 0.5), (every_day.size, *SHAPE)), 0) / 365
    chosen = {
        (first, first + 1 + int(np.abs(days[first + 1 :] - days[first] - baseline).argmin()))
        for first in range(len(days) - 1)
        for baseline in _BASELINES_DAYS
    }
    first, second = np.array(sorted(chosen)).T
    start, end = days[first, None, None], days[second, None, None]
    years = (end - start) / 365

    def draw(*shape: int) -> NDArray[np.complex128]:
        return np.asarray(rng.normal(size=(*shape, 2)) @ [1, 1j])

    sun = shading * _HEADING * np.cos(2 * np.pi * (days - 171) / 365.25)
    images = 0.5 * draw(len(days), *SHAPE) + (offset * draw(len(days)) + sun)[:, None, None]
    moved = (way[days[second]] - way[days[first]]) * _HEADING * (True if stuck is None else ~stuck(start, end))
    velocity = (moved + images[second] - images[first] + 0.5**0.5 * draw(len(first), *SHAPE)) / years
    velocity = velocity if hidden is None else np.where(hidden(start, end), complex(np.nan, np.nan), velocity)
    registration = np.hypot(2**0.5 * offset, 0.1)
    values: dict[str, Any] = {"stable_shift_flag": np.full(len(first), offset == 0, np.uint8)}
    for name, component in {"vx": velocity.real, "vy": velocity.imag}.items():
        values[name] = component.astype(np.float32)
        values[f"{name}_registration_error"] = (registration / years.ravel()).astype(np.float32)
        values[f"{name}_error"] = (np.hypot(1, registration) / years.ravel()).astype(np.float32)
    dates = START + days.astype("m8[D]")
    return Changing(velocity_of(GRID, dates[first], dates[second], values, {"date_dt": 365 * years.ravel()}), way)


def keep_year(glacier: Changing, year: int) -> Changing:
    """Keep the pairs that a run of one year has: its own, and the annual ones of three late-summer images a side."""
    start, end = np.array([str(year), str(year + 1)], "M8[D]")
    t1, t2 = (glacier.pairs[f"acquisition_date_img{k}"].values for k in (1, 2))
    is_annual = np.abs(glacier.pairs["date_dt"].values - 365) <= 65
    is_kept = (t1 >= start) & (t2 < end)
    for borrowed, own, other_year in ((t1, t2, year - 1), (t2, t1, year + 1)):
        reaches_in = is_annual & (own >= start) & (own < end) & ((borrowed < start) | (borrowed >= end))
        dates = np.unique(borrowed[reaches_in])
        nearest = dates[np.argsort(np.abs(dates - np.datetime64(f"{other_year}-08-25")))[:3]]
        is_kept |= reaches_in & np.isin(borrowed, nearest)
    pairs = glacier.pairs.assign_coords(image_id1=("mid_date", t1.astype(str)), image_id2=("mid_date", t2.astype(str)))
    return glacier._replace(pairs=record_period(pairs.isel(mid_date=is_kept), start, end))


def season(day: Any, peak: float = 210.0) -> Any:
    """Return a yearly wave of amplitude 1."""
    return np.cos(2 * np.pi * (day - peak) / 365.25)
