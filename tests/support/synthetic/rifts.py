"""Images of a rift that grows on a moving shelf, with exactly known length and opening."""

from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy.ndimage import map_coordinates
from scipy.special import ndtr

from ogive.core.grid import YEAR_DAYS, georeference
from ogive.cube import quality
from ogive.testing.fractures import _BLUR_PX, _CORNER, _ICE, _IMAGE, _band, _make_grid, _make_ice
from ogive.testing.scenes import write_cog
from ogive.testing.textures import Floats, fractal


class Cloud(NamedTuple):
    """A cloud over a rift: the scene's number, the place (0 at the mouth, 1 at the tip) and the radius [m]."""

    scene: int
    place: float
    radius: float


@dataclass(frozen=True)
class Rift:
    """A curved rift that runs east from the edge of a shelf, lengthens in steps and opens as a wedge.

    The shelf flows south and turns a little, as one rigid plate; the walls part evenly on both sides of the rift's
    axis. They are rough, so the opening departs from the wedge by a tenth.

    Attributes
    ----------
    seed : int
    shape : (int, int)
        Rows and columns.
    pixel : float
        Pixel size [m].
    scenes : int
    days : float
        Time between the scenes.
    speed : float
        The speed of the shelf [m/yr].
    length, opening : (float, float)
        The length, and the opening at the mouth, in the first and in the last scene [m].
    taper : float
        The opening grows with this power of the distance from the tip: 1 is a wedge, 0.5 an elastic crack, and more
        than 1 ends in a hairline.
    fill : float
        Brightness of the rift's floor as a share of the ice's: 0.1 is water, 0.7 broken ice.
    sea : bool
        False: the rift begins bluntly within the shelf.
    sun : bool
        A low sun from another side in each scene, which lights one wall, shades the floor and changes the brightness.
    neighbour : float
        Distance [m] to a second, wider rift to the south, which begins at half the length and runs on past the tip.
        0 for none.
    clouds : tuple of Cloud
        Or of plain tuples. Their thin rims are not masked.
    masked : bool
        False: the mask misses the clouds.
    texture, noise : float
        Standard deviation of the drifts on the ice, and of the sensor's noise, as shares of the ice's brightness.

    Examples
    --------
    >>> rift = Rift(scenes=3)
    >>> rift.truth()["length"].round().tolist()[::2], dict(rift.cube().sizes)
    ([3600.0, 5100.0], {'time': 3, 'y': 144, 'x': 240})
    """

    seed: int = 0
    shape: tuple[int, int] = (144, 240)
    pixel: float = 30.0
    scenes: int = 6
    days: float = 96.0
    speed: float = 600.0
    length: tuple[float, float] = (3600.0, 5100.0)
    opening: tuple[float, float] = (130.0, 220.0)
    taper: float = 1.0
    fill: float = 0.3
    sea: bool = True
    sun: bool = False
    neighbour: float = 0.0
    clouds: tuple[tuple[int, float, float], ...] = ()
    masked: bool = True
    texture: float = 0.02
    noise: float = 0.01

    @property
    def grid(self) -> GeoBox:
        """The grid of the scenes."""
        return _make_grid(self.shape, self.pixel)

    @property
    def times(self) -> NDArray[np.datetime64]:
        """The times of the scenes."""
        seconds = np.round(np.arange(self.scenes) * self.days * 86400).astype("m8[s]")
        return np.asarray(np.datetime64("2020-01-05", "ns") + seconds)

    def point(self, place: float = 0.4, scene: int = 0) -> tuple[float, float]:
        """Return the map coordinates of a point of the rift's axis: `place` is 0 at the mouth and 1 at the tip."""
        point = self._to_map(self._axis_at(place * self._lengths[scene]), scene)
        return float(point.real), float(point.imag)

    def opening_at(self, x: float, y: float, scene: int) -> float:
        """Return the opening [m] at the point of the axis that is nearest to a point of the map."""
        along, _ = self._locate(self._to_shelf(np.asarray(x + 1j * y), scene))
        return float(self._width(along, scene) * self.pixel)

    def truth(self) -> gpd.GeoDataFrame:
        """Return by scene `time`, `length`, `tip_x`, `tip_y`, `advance`, `opening` (at the mouth) and the axis."""
        rows = []
        for scene, length in enumerate(self._lengths):
            axis = self._to_map(self._axis_at(np.linspace(0, length, int(2 * length) + 2)), scene)
            rows.append(
                {
                    "time": self.times[scene],
                    "length": length * self.pixel,
                    "tip_x": axis[-1].real,
                    "tip_y": axis[-1].imag,
                    "advance": (length - self._lengths[0]) * self.pixel,
                    "opening": float(self._width(np.zeros(()), scene)) * self.pixel,
                    "geometry": shapely.linestrings(axis.real, axis.imag),
                }
            )
        return gpd.GeoDataFrame(rows, crs=str(self.grid.crs))

    def velocity(self, step: int = 8) -> xr.Dataset:
        """Return `vx`, `vy` and `v` of the plate [m/yr] in cells of `step` pixels, without the parting of the walls."""
        coords = georeference(_make_grid((self.shape[0] // step, self.shape[1] // step), self.pixel * step))
        places = coords["x"].values + 1j * coords["y"].values[:, None]
        flow = 1j * self._turning * (places - self._pole)
        attrs = {"grid_mapping": "mapping", "units": "meter/year"}
        maps = {"vx": flow.real, "vy": flow.imag, "v": np.abs(flow)}
        return xr.Dataset({name: (("y", "x"), v.astype(np.float32), attrs) for name, v in maps.items()}, coords)

    def cube(self) -> xr.Dataset:
        """Return the scenes as `open_cube` would, in memory: `image` and `mask` on (time, y, x)."""
        images, masks = zip(*(self._render(scene) for scene in range(self.scenes)), strict=True)
        dims = ("time", "y", "x")
        data = {
            "image": (dims, np.stack(images), _IMAGE),
            "mask": (dims, np.stack(masks), {"grid_mapping": "mapping", **quality.attributes()}),
        }
        names = np.array([f"rift_{pd.Timestamp(time):%Y%m%d}" for time in self.times], object)
        return xr.Dataset(data, {"time": self.times, "scene_id": ("time", names), **georeference(self.grid)})

    def write(self, folder: str | Path) -> list[Path]:
        """Write a dated GeoTIFF of each scene, for `local_items`; masked clouds are no data. Return the paths."""
        cube = self.cube()
        Path(folder).mkdir(parents=True, exist_ok=True)
        paths = [Path(folder) / f"{name}.tif" for name in cube["scene_id"].values]
        for path, image, mask in zip(paths, cube["image"].values, cube["mask"].values, strict=True):
            counts = np.where(mask == 0, np.clip(np.round(image * 10_000), 1, None), 0)
            write_cog(path, counts.astype(np.uint16), self.grid, nodata=0)
        return paths

    # Places are complex numbers. On the shelf they are pixels east and north of the rift's mouth in the first scene.

    def _rng(self, *purpose: int) -> np.random.Generator:
        return np.random.default_rng([self.seed, *purpose])

    @property
    def _mouth(self) -> complex:
        return complex(_CORNER[0] + 24.3 * self.pixel, _CORNER[1] - 0.36 * self.shape[0] * self.pixel)

    @property
    def _pole(self) -> complex:
        return self._mouth + 2000 * self.pixel

    @property
    def _turning(self) -> float:
        """The rate of rotation about the pole [rad/yr]."""
        return self.speed / (2000 * self.pixel)

    def _turn(self, scene: int) -> complex:
        return complex(np.exp(1j * self._turning * scene * self.days / YEAR_DAYS))

    def _to_map(self, place: Any, scene: int) -> Any:
        return self._pole + (self._mouth + place * self.pixel - self._pole) * self._turn(scene)

    def _to_shelf(self, place: Any, scene: int) -> Any:
        return (self._pole + (place - self._pole) / self._turn(scene) - self._mouth) / self.pixel

    @cached_property
    def _lengths(self) -> Floats:
        """The length in each scene [px]; the rift rests in about half of the intervals."""
        rng = self._rng(0)
        steps = rng.uniform(0.3, 1, self.scenes - 1) * (rng.permutation(self.scenes - 1) % 2 == 0)
        shares = np.concatenate([[0.0], np.cumsum(steps) / (steps.sum() or 1)])
        return np.asarray((self.length[0] + shares * (self.length[1] - self.length[0])) / self.pixel)

    @cached_property
    def _path(self) -> tuple[Floats, Floats, Floats, Floats]:
        """The path that the rift takes: east, north, the distance along it, and the roughness of its walls."""
        rng = self._rng(1)
        east = np.arange(-80, max(self.shape[1], max(self.length) / self.pixel) + 80, 0.25)

        def waves(lengths: Any) -> Floats:
            return np.asarray(np.sin(2 * np.pi * (east[:, None] / lengths + rng.random(len(lengths)))))

        north = waves(np.array([310.0, 83.0, 29.0]) * rng.uniform(0.8, 1.2, 3)) @ [14.0, 2.5, 0.5]
        along = np.concatenate([[0.0], np.cumsum(np.hypot(np.diff(east), np.diff(north)))])
        rough = 1 + 0.1 * waves(rng.uniform(8, 60, 8)).sum(1) / 2
        return east, north - np.interp(0, east, north), along - np.interp(0, east, along), rough

    def _axis_at(self, distance: Any) -> Any:
        east, north, along, _ = self._path
        return np.interp(distance, along, east + 1j * north)

    def _locate(self, place: Any) -> tuple[Floats, Floats]:
        """Return the distances along the path and to its left [px]."""
        east, north, along, _ = self._path
        slope = np.arctan(np.interp(place.real, east, np.gradient(north, east)))
        above = place.imag - np.interp(place.real, east, north)
        return np.interp(place.real, east, along) + above * np.sin(slope), above * np.cos(slope)

    def _width(self, distance: Floats, scene: int) -> Floats:
        """Return the opening [px] at distances along the path."""
        mouth = np.interp(scene, [0, max(self.scenes - 1, 1)], self.opening) / self.pixel
        wedge = np.clip(1 - distance / self._lengths[scene], 0, None) ** self.taper
        return np.asarray(mouth * wedge * np.interp(distance, *self._path[2:]))

    @cached_property
    def _surface(self) -> tuple[Floats, Floats]:
        """The textures of the ice and of the rift's floor, which repeat."""
        shape = (self.shape[0] + 32, self.shape[1] + 32)
        return _make_ice(shape, self._rng(2), self.texture), _make_ice(shape, self._rng(3), 0.06)

    def _render(self, scene: int) -> tuple[NDArray[np.float32], NDArray[np.uint8]]:
        rng = self._rng(4, scene)
        axes = georeference(self.grid)
        on_map = axes["x"].values + 1j * axes["y"].values[:, None]
        place = self._to_shelf(on_map, scene)
        along, across = self._locate(place)
        half = self._width(along, scene) / 2
        # 1. The ice on both sides, which the rift has pushed apart.
        ice, floor = (
            map_coordinates(texture, [np.sign(across) * shift - place.imag, place.real], order=3, mode="grid-wrap")
            for texture, shift in zip(self._surface, (half, 0.0), strict=True)
        )
        # 2. The rifts, and the sea.
        facing, gain = (np.sin(rng.uniform(0, 2 * np.pi)), rng.uniform(0.6, 1.1)) if self.sun else (0.0, 1.0)
        image = ice + self._cut(across, half, ice, floor, facing) * (1.0 if self.sea else ndtr(along / _BLUR_PX))
        if self.neighbour:
            share = (along - self._lengths[0] / 2) / (self._lengths[-1] + 30 - self._lengths[0] / 2)
            wider = self.opening[1] / self.pixel / 2 * np.clip(4 * share * (1 - share), 0, None)
            image += self._cut(across + self.neighbour / self.pixel, wider, ice, floor, facing)
        if self.sea:
            image += (0.08 * floor - image) * ndtr((1.5 * np.sin(place.imag / 9) - place.real) / _BLUR_PX)
        # 3. Clouds, and the sensor.
        mask = np.zeros(self.shape, np.uint8)
        for cloud in (Cloud(*cloud) for cloud in self.clouds if cloud[0] == scene):
            billows = fractal(self.shape, rng, exponent=1.8, longest=60.0, psf=2.0)
            distance = np.abs(on_map - complex(*self.point(cloud.place, scene)))
            cover = ndtr(((cloud.radius - distance) / self.pixel + billows) / 2)
            image += (1.1 + 0.04 * billows - image) * cover
            mask[(cover > 0.3) & self.masked] = quality.CLOUD
        return (_ICE * (gain * image + self.noise * rng.standard_normal(self.shape))).astype(np.float32), mask

    def _cut(self, across: Floats, half: Floats, ice: Floats, floor: Floats, facing: float) -> Floats:
        """Return the change of brightness by a rift; `facing` is the sine of the sun's angle to it."""
        change = (self.fill * floor - ice) * _band(across, -half, half)
        sunward = across * (1 if facing >= 0 else -1)
        wall = abs(facing) * np.minimum(0.5 * half, 0.8)
        shadow = abs(facing) * np.minimum(1.5 * half, 2.5)
        change += (1.3 - self.fill * floor) * _band(sunward, -half, wall - half)
        return np.asarray(change - 0.7 * self.fill * floor * _band(sunward, half - shadow, half))
