"""A fast outlet between walls of rock, with the two things that mislead a map of such ice.

Its relief stays in place while its crevasses move and change, so long pairs match the relief and read zero. Beyond its
front floats rigid melange, which can be matched as well as the glacier, and is faster.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
from affine import Affine
from numpy.typing import ArrayLike
from scipy import ndimage

from ..core.grid import YEAR_DAYS
from .glacier import days, season_integral
from .textures import Floats, fractal

_CRS = "EPSG:32622"
_LEFT = 540_000.0
_TOP = 7_680_000.0
_PIXEL_M = 20.0
_SHAPE = (320, 256)
_AXIS_Y = _TOP - 3200
_HALF_WIDTH_M = 2000.0
_FRONT_X = _LEFT + 3520
_MELANGE_RATIO = 1.4
"""The speed of the melange over that of the trunk."""
_RELIEF_CONTRAST = 0.6
"""The standard deviation of the relief's shading over that of the crevasses."""
_MEMORY_DAYS = 20.0
"""The correlation of a moving surface falls to 1/e in this time. The relief is the better match from then on."""
_NOISE = 0.05
"""The noise of the sensor, in standard deviations of the surface."""


@dataclass(frozen=True)
class Outlet:
    """A trunk 4 km wide that flows east, with the season of `glacier.season` and a front that stays in place.

    Attributes
    ----------
    speed : float
        The annual mean on the axis [m/yr].
    seed : int

    Examples
    --------
    >>> outlet = Outlet()
    >>> x, y = outlet.points["trunk"]
    >>> round(float(outlet.window_speed("2020-01-01", "2024-01-01", y, x)))
    6000
    """

    speed: float = 6000.0
    seed: int = 0

    @property
    def points(self) -> dict[str, tuple[float, float]]:
        """The x and y of a place on the trunk, and of one on the melange."""
        return {"trunk": (_FRONT_X - 1500, _AXIS_Y), "melange": (_FRONT_X + 600, _AXIS_Y)}

    @property
    def outline(self) -> gpd.GeoDataFrame:
        """The glacier, without the melange."""
        trunk = shapely.box(_LEFT, _AXIS_Y - _HALF_WIDTH_M, _FRONT_X, _AXIS_Y + _HALF_WIDTH_M)
        return gpd.GeoDataFrame(geometry=[trunk], crs=_CRS)

    @property
    def sea(self) -> gpd.GeoDataFrame:
        """The fjord beyond the front, which the melange fills."""
        right = _LEFT + _SHAPE[1] * _PIXEL_M
        fjord = shapely.box(_FRONT_X, _AXIS_Y - _HALF_WIDTH_M, right, _AXIS_Y + _HALF_WIDTH_M)
        return gpd.GeoDataFrame(geometry=[fjord], crs=_CRS)

    def window_speed(self, start: ArrayLike, end: ArrayLike, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return the mean speed of ice or melange between two dates [m/yr]; 0 on rock."""
        pace = (season_integral(days(end)) - season_integral(days(start))) / (days(end) - days(start))
        return np.asarray(pace * self._annual_speed(y, x))

    def write(self, folder: Path, dates: pd.DatetimeIndex) -> Path:
        """Write a GeoTIFF for each of these rising dates, named by its date, and return the folder."""
        folder.mkdir(parents=True, exist_ok=True)
        transform = Affine(_PIXEL_M, 0, _LEFT, 0, -_PIXEL_M, _TOP)
        place = {"height": _SHAPE[0], "width": _SHAPE[1], "crs": _CRS, "transform": transform}
        for date, image in zip(dates, self._render(dates), strict=True):
            with rasterio.open(folder / f"{date:%Y%m%d}.tif", "w", count=1, dtype="uint16", **place) as file:
                file.write(np.round(5000 + 500 * image).astype(np.uint16), 1)
        return folder

    def _annual_speed(self, y: ArrayLike, x: ArrayLike) -> Floats:
        across = np.abs(np.subtract(y, _AXIS_Y)) / _HALF_WIDTH_M
        ratio = np.where(np.less(x, _FRONT_X), 1 - across**6, _MELANGE_RATIO)
        return np.where(across < 1, self.speed * ratio, 0.0)

    def _render(self, dates: pd.DatetimeIndex) -> Iterator[Floats]:
        """Yield the brightness on each date, around 0."""
        rng = np.random.default_rng(self.seed)
        rows, columns = np.indices(_SHAPE)
        x = _LEFT + (columns + 0.5) * _PIXEL_M
        y = _TOP - (rows + 0.5) * _PIXEL_M
        px_per_day = self._annual_speed(y, x) / YEAR_DAYS / _PIXEL_M
        ground = _draw_texture(rng)
        relief = _RELIEF_CONTRAST * ground * (x < _FRONT_X)
        surface = _draw_texture(rng)
        previous = days(dates[0])
        for day in days(dates):
            shift_px = px_per_day * (season_integral(day) - season_integral(previous))
            moved = ndimage.map_coordinates(surface, [rows, columns - shift_px], mode="grid-wrap")
            correlation = np.exp((previous - day) / _MEMORY_DAYS)
            surface = correlation * moved + np.sqrt(1 - correlation**2) * _draw_texture(rng)
            previous = day
            yield np.where(px_per_day > 0, surface + relief, ground) + rng.normal(0, _NOISE, _SHAPE)


def _draw_texture(rng: np.random.Generator) -> Floats:
    return fractal(_SHAPE, rng, exponent=0.8, longest=16.0, psf=0.6)
