"""The synthetic glacier in three dimensions: bed, surface, thinning and a mass balance that obey continuity.

Thickness and thinning are chosen, the motion is that of `Glacier`, and the balance is what continuity then demands:

    balance = dh/dt + div(depth_factor * thickness * velocity)

Lengths are metres of the map, y before x. As elsewhere, speeds and discharge are per 365 d, dh/dt and balance per
365.25 d.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from numpy.typing import ArrayLike, NDArray
from odc.geo.geobox import GeoBox
from scipy.ndimage import gaussian_filter

from .. import flags
from .._advice import advise
from ..core import grid
from ..core._attrs import TIME, map_attributes
from ..core.kinds import SERIES
from ..errors import ParameterError
from .glacier import Glacier, days, season
from .textures import Floats

DENSITY = 917.0
"""The density of ice [kg/m³]."""
DATES = ("2018-08-20", "2019-08-25", "2020-08-18", "2021-08-22", "2022-08-27", "2023-08-19")
"""The dates of the DEMs, all in late summer."""
_JULIAN_YEAR_DAYS = 365.25
_VALLEY_SLOPE = 0.09
_NODATA = -9999.0


class Dems(NamedTuple):
    """DEMs on disk, with their truth.

    Attributes
    ----------
    paths : list of Path
        `dem_YYYYMMDD.tif`, in the order of the dates.
    dates : (n,) datetime64
    shifts : (n, 3) array
        East, north and up [m]: what must be added to each DEM to put it in its true place.
    clouds : (n, y, x) bool array
        Where a DEM shows a cloud instead of the ground.
    """

    paths: list[Path]
    dates: NDArray[np.datetime64]
    shifts: Floats
    clouds: NDArray[np.bool_]


class Bed(NamedTuple):
    """The files of a bed and of its error (1 sigma) [m]."""

    path: Path
    error: Path


@dataclass(frozen=True)
class GlacierMass:
    """A `Glacier` in a valley, between hills that face all ways. It thins at a steady rate within a fixed outline.

    Attributes
    ----------
    glacier : Glacier
        Outline and motion.
    depth : float
        Thickness on the centre line at the western edge of the scene [m].
    thinning : float
        On the centre line, half way across the scene [m/yr]; half of it at the western edge.
    depth_factor : float
        The mean speed of a column of ice over its speed at the surface.
    reference_time : str
        When the ice is `depth` thick. With the defaults, the margin stays in place for 25 years after it.

    Examples
    --------
    >>> mass = GlacierMass()
    >>> y, x = mass.glacier.centre_line(0.5)
    >>> round(float(mass.thickness("2022-01-01", y, x))), round(float(mass.dhdt(y, x)), 1)
    (257, -1.9)
    >>> round(mass.discharge(mass.gate(0.5), "2021-01-01", "2023-01-01"), 3)
    0.105
    """

    glacier: Glacier = field(default_factory=Glacier)
    depth: float = 280.0
    thinning: float = 2.0
    depth_factor: float = 0.9
    reference_time: str = "2022-01-01"

    def __post_init__(self) -> None:
        if not self.depth > 0:
            raise ParameterError("depth", rule="must be positive", value=self.depth, fix=advise("use {depth=280}"))
        if not 0 < self.depth_factor <= 1:
            raise ParameterError("depth_factor", rule="must be above 0 and at most 1", value=self.depth_factor)

    # The truth ------------------------------------------------------------------------------------------------------

    def bed(self, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return the elevation of the rock, under the ice and around it [m]."""
        y = np.asarray(y, np.float64)
        x = np.asarray(x, np.float64)
        floor = 1500 + _VALLEY_SLOPE * self.glacier.extent[1] * (1 - self.glacier.along(x))
        radius = self._radius(y, x)
        distance = np.maximum(radius - 1, 0) * self.glacier._half_width(x)
        # The walls rise beside the tongue only: the valley stays open in front of it.
        sideways = (self.glacier.across(y, x) / np.maximum(radius, 1)) ** 2
        walls = 0.35 * distance**2 / (distance + 60) * sideways
        hills = -np.expm1(-((distance / (0.04 * self.glacier.extent[0])) ** 2)) * self._hills(y, x)
        return np.asarray(floor + walls + hills - 0.7 * self._reference_thickness(y, x))

    def thickness(self, time: Any, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return the thickness of the ice at a date [m]; 0 off the ice."""
        years = (days(time) - days(self.reference_time)) / _JULIAN_YEAR_DAYS
        return np.asarray(np.maximum(self._reference_thickness(y, x) + years * self.dhdt(y, x), 0))

    def surface(self, time: Any, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return the elevation of ice or rock at a date [m]."""
        return np.asarray(self.bed(y, x) + self.thickness(time, y, x))

    def dhdt(self, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return the thickness change [m/yr], negative for thinning.

        It grows downstream, and fades where the ice gets thin.
        """
        fade = np.tanh(self._reference_thickness(y, x) / (0.3 * self.depth))
        return np.asarray(-self.thinning * (0.5 + self.glacier.along(x)) * fade + 0.0)

    def flux_divergence(self, y: ArrayLike, x: ArrayLike, *, time: Any = None) -> Floats:
        """Return the flux divergence [m of ice/yr] at a date, by default at the mean speed and `reference_time`."""
        glacier = self.glacier
        step = 0.01
        x, n = np.asarray(x, np.float64), glacier.across(y, x)

        def compute_flux(east: Floats) -> Floats:
            """Return the flux between this streamline and the next, which no ice crosses."""
            thickness = self.thickness(self.reference_time if time is None else time, glacier._northing(east, n), east)
            return np.asarray(thickness * glacier.rate(east, n) * glacier._half_width(east))

        factor = self.depth_factor * _JULIAN_YEAR_DAYS / grid.YEAR_DAYS * (1 if time is None else season(days(time)))
        return np.asarray(
            factor * (compute_flux(x + step) - compute_flux(x - step)) / (2 * step * glacier._half_width(x))
        )

    def balance(self, y: ArrayLike, x: ArrayLike, *, time: Any = None) -> Floats:
        """Return the surface mass balance [m of ice/yr], negative for melt; `time` as in `flux_divergence`."""
        return np.asarray(self.dhdt(y, x) + self.flux_divergence(y, x, time=time))

    def gate(self, fraction: float = 0.5) -> shapely.LineString:
        """Return a line across the tongue, south to north, rock to rock; `fraction` as in `Glacier.centre_line`."""
        y, x = self.glacier.centre_line(fraction)
        reach = 1.05 * self.glacier._half_width(x)
        return shapely.LineString([(float(x), float(y - reach)), (float(x), float(y + reach))])

    def discharge(self, gate: shapely.LineString, t1: Any, t2: Any) -> float:
        """Return the mean discharge between two dates through a line, in either direction [Gt/yr].

        The line is in the glacier's coordinates.
        """
        x, y = shapely.get_coordinates(shapely.segmentize(gate, gate.length / 4000)).T
        middle_y = (y[1:] + y[:-1]) / 2
        middle_x = (x[1:] + x[:-1]) / 2
        vy, vx = self.glacier.steady(middle_y, middle_x)
        # Thickness is linear in time, so its mean, weighted by speed, is its value at the mean date so weighted.
        t = days(t1) + (np.arange(4000) + 0.5) / 4000 * (days(t2) - days(t1))
        elapsed = np.average(t, weights=season(t)) - days(t1)
        date = np.datetime64(t1, "s") + np.timedelta64(round(86400 * float(elapsed)), "s")
        volume = np.sum(self.thickness(date, middle_y, middle_x) * (vx * np.diff(y) - vy * np.diff(x)))
        return float(abs(volume) * season(t).mean() * self.depth_factor * DENSITY / 1e12)

    def _radius(self, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return 0 on the centre line above the rounded front, 1 on the outline."""
        shoulder, tip = self.glacier.front(np.array([1.0, 0.0]))
        return np.asarray(np.hypot(self.glacier.across(y, x), np.maximum(x - shoulder, 0) / (tip - shoulder)))

    def _reference_thickness(self, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return a parabola across the valley, tapering downstream, with a basin half way."""
        u = self.glacier.along(x)
        centre = self.depth * (1 - 0.45 * u + 0.12 * np.exp(-(((u - 0.45) / 0.15) ** 2)))
        return np.where(np.asarray(x) > self.glacier.head, centre * np.maximum(1 - self._radius(y, x) ** 2, 0), 0.0)

    @cached_property
    def _waves(self) -> Floats:
        """Wave numbers in y and x, phases and heights of the hills; the directions go round by the golden angle."""
        lengths = self.glacier.extent[0] * np.geomspace(0.3, 0.05, 12)
        angles = 2.39996 * np.arange(12)
        k = 2 * np.pi / lengths
        phases = np.random.default_rng([self.glacier.seed, 2]).uniform(0, 2 * np.pi, 12)
        return np.stack([k * np.sin(angles), k * np.cos(angles), phases, 0.14 / k], axis=1)

    def _hills(self, y: Floats, x: Floats) -> Floats:
        top, left = self.glacier.top_left
        return np.asarray(sum(h * np.sin(ky * (y - top) + kx * (x - left) + p) for ky, kx, p, h in self._waves))

    # Measurements of it ---------------------------------------------------------------------------------------------

    def write_dems(
        self,
        folder: str | Path,
        dates: Sequence[Any] = DATES,
        *,
        resolution: float = 30.0,
        shifts: float | ArrayLike = 8.0,
        noise: float = 1.0,
        clouds: float = 0.03,
        seed: int = 0,
    ) -> Dems:
        """Write one GeoTIFF for each date. The files name no vertical datum.

        Parameters
        ----------
        folder : path
            Created if missing.
        dates : sequence of dates
        resolution : float
            Pixel size [m].
        shifts : float or (n, 3) array
            As `Dems.shifts`. A number is the largest random shift to the east and north [m], with half of it in
            height; the first DEM then has none.
        noise : float
            1 sigma [m]. Of its variance, 50 % is white, 35 % correlated over 4 pixels and 15 % over 1 km.
        clouds : float
            The share of every second DEM that shows clouds, 30 to 150 m above the ground and not masked.
        seed : int

        Raises
        ------
        ParameterError
            There is not one shift for each date.
        """
        times = np.asarray(dates, "M8[D]")
        geobox = self.glacier.geobox(resolution)
        moves = np.asarray(shifts, np.float64)
        if moves.ndim == 0:
            moves = moves * np.random.default_rng([seed, 0]).uniform(-1, 1, (len(times), 3)) * [1, 1, 0.5]
            moves[0] = 0
        if moves.shape != (len(times), 3):
            raise ParameterError("shifts", rule=f"must have the shape ({len(times)}, 3)", value=moves.shape)
        y, x = _centres(geobox)
        paths = []
        covered = np.zeros((len(times), *geobox.shape), bool)
        for k, (time, (east, north, up)) in enumerate(zip(times, moves, strict=True)):
            rng = np.random.default_rng([seed, 1, k])
            parts = ((0.5, 0.0), (0.35, 2 * resolution), (0.15, 500.0))
            heights = self.surface(time, y + north, x + east) - up
            heights += noise * sum(np.sqrt(share) * _draw_noise(geobox, rng, blur) for share, blur in parts)
            if clouds and k % 2:
                sky = _draw_noise(geobox, rng, 0.03 * self.glacier.extent[0])
                above = sky - np.quantile(sky, 1 - clouds)
                covered[k] = above > 0
                heights += covered[k] * (30 + 120 * np.tanh(above))
            paths.append(_write_map(Path(folder) / f"dem_{time.item():%Y%m%d}.tif", heights, geobox))
        return Dems(paths, times.astype("M8[ns]"), moves, covered)

    def write_bed(
        self,
        path: str | Path,
        *,
        resolution: float = 60.0,
        error: float = 6.0,
        correlation: float = 1000.0,
        seed: int = 0,
    ) -> Bed:
        """Write the bed as from a dense radar survey, and beside it its error, as `<name>_error.tif`.

        Parameters
        ----------
        path : path
            The path of the GeoTIFF.
        resolution : float
            Pixel size [m].
        error : float
            1 sigma under the ice [m]; less where the ice is thinner than five times that.
        correlation : float
            The distance at which the correlation of the errors has fallen to 1/e [m].
        seed : int
        """
        path = Path(path)
        geobox = self.glacier.geobox(resolution)
        y, x = _centres(geobox)
        sigma = np.minimum(error, 0.2 * self._reference_thickness(y, x))
        bed = self.bed(y, x) + sigma * _draw_noise(geobox, np.random.default_rng([seed, 2]), correlation / 2)
        return Bed(_write_map(path, bed, geobox), _write_map(path.with_stem(f"{path.stem}_error"), sigma, geobox))

    def velocity(
        self,
        start: str = "2021-01-01",
        end: str = "2023-01-01",
        *,
        windows: int = 8,
        resolution: float = 120.0,
        noise: float = 4.0,
        seed: int = 0,
    ) -> xr.Dataset:
        """Return a time series (time, y, x) as `ogive.invert` gives it, without any matching.

        Parameters
        ----------
        start, end : str
        windows : int
            The number of windows, which are of equal length.
        resolution : float
            Cell size [m].
        noise : float
            1 sigma of vx and vy [m/yr], correlated over two cells, and stated truly as their errors.
        seed : int
        """
        geobox = self.glacier.geobox(resolution)
        rng = np.random.default_rng([seed, 3])
        edges = pd.date_range(start, end, periods=windows + 1).to_numpy("M8[ns]")
        first = edges[:-1]
        last = edges[1:]
        vy, vx = (
            truth + noise * np.stack([_draw_noise(geobox, rng, resolution) for _ in first])
            for truth in self.glacier.window_velocity(first[:, None, None], last[:, None, None], *_centres(geobox))
        )
        maps = {"vx": vx, "vy": vy, "v": np.hypot(vx, vy)}
        cube = ("time", "y", "x")
        variables = {}
        for name, values in maps.items():
            about = map_attributes(name)
            variables[name] = (cube, values.astype(np.float32), about)
            error = np.full(vx.shape, noise, np.float32)
            variables[f"{name}_error"] = (cube, error, about | {"long_name": f"1-sigma error of {name}"})
        flag = (cube, np.zeros(vx.shape, np.uint16), map_attributes("flag") | flags.attributes())
        times = {
            "time": ("time", first + (last - first) // 2, {**TIME, "bounds": "time_bnds"}),
            "time_bnds": (("time", "bnds"), np.stack([first, last], axis=1)),
        }
        attributes = {"kind": SERIES.name, "year_length_days": grid.YEAR_DAYS}
        return xr.Dataset({**variables, "flag": flag}, {**times, **grid.georeference(geobox)}, attributes)


def _centres(geobox: GeoBox) -> tuple[Floats, Floats]:
    coordinates = grid.coordinates(geobox)
    return coordinates["y"].values[:, None], coordinates["x"].values[None, :]


def _draw_noise(geobox: GeoBox, rng: np.random.Generator, blur: float) -> Floats:
    """Draw white noise blurred by a Gaussian [m]; its variance is 1 in expectation, so its mean varies freely."""
    sigma = blur / abs(geobox.resolution.x)
    if not sigma:
        return rng.standard_normal(geobox.shape.yx)
    # A wide blur is drawn on a coarser grid. The margin keeps the edges from mirroring.
    step = max(1, int(sigma / 8))
    margin = int(4 * sigma / step + 1)
    white = rng.standard_normal([-(-size // step) + 2 * margin for size in geobox.shape])
    gain = np.sum(gaussian_filter(np.eye(1, 2 * margin + 1, margin)[0], sigma / step) ** 2)
    blurred = gaussian_filter(white, sigma / step)[margin:-margin, margin:-margin] / gain
    return np.asarray(blurred.repeat(step, 0).repeat(step, 1)[: geobox.shape[0], : geobox.shape[1]])


def _write_map(path: Path, values: Floats, geobox: GeoBox) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    height, width = geobox.shape
    profile = {"driver": "GTiff", "count": 1, "dtype": "float32", "nodata": _NODATA, "tiled": True}
    with rasterio.open(
        path, "w", height=height, width=width, crs=str(geobox.crs), transform=geobox.affine, **profile
    ) as file:
        file.write(values.astype(np.float32), 1)
        file.units = ("m",)
    return path
