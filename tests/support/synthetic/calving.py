"""A glacier in a fjord whose curved calving front moves in an exactly known way, with all that hides a front.

The ice flows east between walls of rock and carries its texture along, so that the scenes can be matched, too.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ogive.core import grid
from ogive.errors import ParameterError
from ogive.testing.textures import fractal

Floats = NDArray[np.float64]

CONDITIONS = ("clear", "icebergs", "tabular", "brash", "melange", "sea_ice", "shadow", "cloud", "haze", "moraine")
"""The conditions that a scene can show. Brash is smooth and grey, melange as rough as the glacier; no mask marks the
cloud."""
_ICE, _WATER, _ROCK = 0.55, 0.06, 0.2
"""The reflectances of ice, water and rock."""
_LEFT = 500_000.0
_TOP = 6_700_000.0
_CRS = "EPSG:32607"
_BLUR_PX = 0.6
"""The sensor's point spread function, as in `textures.fractal_scene`."""


@dataclass(frozen=True)
class Fjord:
    """A calving glacier with exact answers.

    Attributes
    ----------
    shape : (int, int)
        Rows and columns; the fjord takes the middle 70 % of the rows.
    pixel : float
        [m].
    speed : float
        The speed of the ice, to the east [m/yr].
    retreat, season : float
        The front's retreat [m/yr], and the amplitude of its yearly cycle [m].
    bay : float
        How far the middle of the front lies behind its ends [m].
    noise : float
        The noise of the sensor, in reflectance.
    start : str
        The date at which the front is at 60 % of the scene's width.
    seed : int

    Examples
    --------
    >>> fjord = Fjord()
    >>> dict(fjord.cube(["2020-06-01", "2020-06-17"]).sizes)
    {'time': 2, 'y': 192, 'x': 320}
    >>> fjord.position("2021-06-01") < fjord.position("2020-06-01")
    True
    """

    shape: tuple[int, int] = (192, 320)
    pixel: float = 10.0
    speed: float = 600.0
    retreat: float = 300.0
    season: float = 40.0
    bay: float = 200.0
    noise: float = 0.003
    start: str = "2020-06-01"
    seed: int = 0

    @property
    def geobox(self) -> GeoBox:
        """The grid of the scenes."""
        return GeoBox(self.shape, Affine(self.pixel, 0, _LEFT, 0, -self.pixel, _TOP), _CRS)

    @property
    def width(self) -> float:
        """The distance between the walls [m]."""
        return 0.7 * self.shape[0] * self.pixel

    @property
    def centreline(self) -> gpd.GeoDataFrame:
        """The fjord's axis, from the ice to the water."""
        ends = [(_LEFT + share * self.shape[1] * self.pixel, self._axis) for share in (0.05, 0.95)]
        return gpd.GeoDataFrame(geometry=[shapely.LineString(ends)], crs=_CRS)

    @property
    def outline(self) -> gpd.GeoDataFrame:
        """The fjord between its walls, ice and water."""
        half = self.width / 2
        box = shapely.box(_LEFT, self._axis - half, _LEFT + self.shape[1] * self.pixel, self._axis + half)
        return gpd.GeoDataFrame({"name": ["fjord"]}, geometry=[box], crs=_CRS)

    def front_x(self, date: Any, y: Any) -> Floats:
        """Return the front's x at these y, in map coordinates."""
        years = self._years(date)
        across = (np.asarray(y, np.float64) - self._axis) / self.width
        middle = _LEFT + 0.6 * self.shape[1] * self.pixel - self.retreat * years
        bends = -self.bay * np.cos(np.pi * across) + 0.15 * self.bay * np.sin(17 * across + 5 * years + self.seed)
        return np.asarray(middle + self.season * np.sin(2 * np.pi * years) + bends)

    def fronts(self, dates: Sequence[Any]) -> gpd.GeoDataFrame:
        """Return the exact fronts from wall to wall, with their `time`."""
        y = self._axis + np.linspace(-0.5, 0.5, 201) * self.width
        lines = [shapely.LineString(np.column_stack([self.front_x(date, y), y])) for date in dates]
        return gpd.GeoDataFrame({"time": pd.to_datetime(list(dates))}, geometry=lines, crs=_CRS)

    def position(self, date: Any, width: float = 1000.0) -> float:
        """Return the front's mean distance along the centreline in a box of this width [m]."""
        y = self._axis + ((np.arange(2000) + 0.5) / 2000 - 0.5) * width
        return float(self.front_x(date, y).mean() - self.centreline.total_bounds[0])

    def cube(self, dates: Sequence[Any], conditions: str | Sequence[str] = "clear") -> xr.Dataset:
        """Render `image` (time, y, x) in reflectance, under one of `CONDITIONS`, or one for each date."""
        each = [conditions] * len(dates) if isinstance(conditions, str) else conditions
        images = np.stack([self._render(date, condition) for date, condition in zip(dates, each, strict=True)])
        coords = {"time": pd.to_datetime(list(dates)).as_unit("ns"), **grid.georeference(self.geobox)}
        return xr.Dataset({"image": (("time", "y", "x"), images, {"grid_mapping": "mapping"})}, coords)

    def write(self, folder: str | Path, dates: Sequence[Any], conditions: str | Sequence[str] = "clear") -> list[Path]:
        """Write the scenes of `cube` as GeoTIFFs named by their dates, in 10,000 times the reflectance."""
        Path(folder).mkdir(parents=True, exist_ok=True)
        paths = [Path(folder) / f"{pd.Timestamp(date):%Y%m%d}.tif" for date in dates]
        place = {"crs": _CRS, "transform": self.geobox.affine, "nodata": 0}
        for path, image in zip(paths, self.cube(dates, conditions)["image"].values, strict=True):
            with rasterio.open(path, "w", "GTiff", *self.shape[::-1], 1, dtype="uint16", **place) as file:
                file.write(np.maximum(np.round(10_000 * image), 1).astype(np.uint16), 1)
        return paths

    @property
    def _axis(self) -> float:
        return _TOP - self.shape[0] * self.pixel / 2

    def _years(self, date: Any) -> float:
        return float((pd.Timestamp(date) - pd.Timestamp(self.start)) / pd.Timedelta(days=grid.YEAR_DAYS))

    def _texture(self, rng: np.random.Generator, longest: float = 16.0, exponent: float = 0.8) -> Floats:
        return fractal(self.shape, rng, exponent=exponent, longest=longest, psf=_BLUR_PX)

    @cached_property
    def _surfaces(self) -> tuple[Floats, Floats]:
        """The textures of ice and rock."""
        rng = np.random.default_rng(self.seed)
        return self._texture(rng), self._texture(rng, 32.0, 1.3)

    def _render(self, date: Any, condition: str) -> NDArray[np.float32]:
        if condition not in CONDITIONS:
            raise ParameterError("conditions", rule=f"must be among {', '.join(CONDITIONS)}", value=repr(condition))
        rng = np.random.default_rng([self.seed, pd.Timestamp(date).toordinal()])
        axes = grid.coordinates(self.geobox)
        y = axes["y"].values[:, None]
        x = axes["x"].values
        beyond = x - self.front_x(date, y)
        across = y - self._axis
        # 1. The surfaces.
        moved = (0, self.speed * self._years(date) / self.pixel)
        ice = _ICE * (1 + 0.15 * np.fft.ifft2(ndimage.fourier_shift(np.fft.fft2(self._surfaces[0]), moved)).real)
        if condition == "moraine":
            ice = ice * (1 - 0.85 * self._inside(np.abs(across - 0.1 * self.width) - 60))
        sea = self._render_sea(condition, beyond, across, rng)
        fjord = sea + (ice - sea) * self._inside(beyond)
        rock = _ROCK * (1 + 0.2 * self._surfaces[1])
        image = ndimage.gaussian_filter(rock + (fjord - rock) * self._inside(np.abs(across) - self.width / 2), _BLUR_PX)
        # 2. Light and air; the edges of shadow and cloud cross the glacier behind its front.
        edge = x - self.front_x(date, self._axis) + rng.uniform(150, 600) + rng.uniform(-0.4, 0.4) * across
        if condition == "shadow":
            image = 0.03 + (image - 0.03) * (1 - rng.uniform(0.6, 0.9) * self._inside(-edge))
        elif condition in ("cloud", "haze"):
            billows = self._texture(rng, 128.0, 2.5)
            thick = np.clip(edge / 150 + 0.5 * billows, 0, 1) * np.clip(6 - edge / 200 + billows, 0, 1)
            opacity = thick if condition == "cloud" else np.clip(0.5 + 0.08 * billows, 0, 1)
            image = image + (rng.uniform(0.4, 0.8) + 0.03 * billows - image) * opacity
        return np.asarray(image + rng.normal(0, self.noise, self.shape), np.float32)

    def _render_sea(self, condition: str, beyond: Floats, across: Floats, rng: np.random.Generator) -> Floats:
        """Return the reflectance of the water and of what floats on it."""
        water = _WATER + 0.004 * self._texture(rng, 128.0, 2.5)
        rough = self._texture(rng)
        apron = self._inside(beyond - rng.uniform(200, 700) + 40 * self._texture(rng, 64.0, 2.0))
        if condition == "icebergs":
            share: Floats = np.where((self._texture(rng, 32.0, 2.0) > 1.2) & (beyond > 30), 1.0, 0.0)
            ice = _ICE * (1 + 0.15 * rough)
        elif condition == "tabular":
            gap = rng.uniform(30, 150)
            share = self._inside(np.abs(beyond - gap - 200) - 200) * self._inside(
                np.abs(across) - rng.uniform(200, 600)
            )
            ice = _ICE * (1 + 0.15 * rough)
        elif condition == "brash":
            share = apron
            ice = rng.uniform(0.25, 0.45) * (1 + 0.04 * rough)
        elif condition == "melange":
            blocks = 1 + 0.15 * rough - 0.6 * (self._texture(rng) > 1.5)
            share = apron
            ice = rng.uniform(0.4, 0.7) * blocks
        elif condition == "sea_ice":
            share = apron
            ice = rng.uniform(0.5, 0.8) * (1 + 0.01 * rough)
        else:
            return water
        return np.asarray(water + (ice - water) * share)

    def _inside(self, distance: Floats) -> Floats:
        """Return the share of each pixel that lies where a signed distance [m] is negative."""
        return np.asarray(np.clip(0.5 - distance / self.pixel, 0, 1))
