"""NISAR GOFF files in the layout of JPL D-105010, of a tilted plane whose motion is known.

Offsets are distances in space to a straight orbit, before and after the ground has moved; they share no formula with
the reader. As in ISCE3, all chips begin at the same pixel up to release P05023, so each layer holds the motion of
another place; from then on they share their centre.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import h5py
import numpy as np
import pandas as pd
import pyproj
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from odc.geo.xr import wrap_xr

OFFSETS = "science/LSAR/GOFF/grids/frequencyA/pixelOffsets"
METADATA = "science/LSAR/GOFF/metadata"
CHIPS = np.array([64, 96, 128])
COVARIANCE = np.array([[0.09, 0.05], [0.05, 0.81]])
"""Of the smallest chip, in range and along track [m^2]."""
RANGE_SPACING, TIME_SPACING, GROUND_SPEED = 3.12, 1 / 1520, 6800.0
"""Of the radar's pixels [m, s], and of its beam over the ground [m/s]."""
_TO_SPACE = pyproj.Transformer.from_crs(4979, 4978, always_xy=True)


@dataclass(frozen=True)
class Frame:
    """Where a product lies, how the radar passes it, and how the ground rises along x and y."""

    epsg: int = 32645
    corner: tuple[float, float] = (700_000, 3_400_000)
    shape: tuple[int, int] = (12, 14)
    heading: float = -12.0
    look: str = "Left"
    rise: tuple[float, float] = (0.1, -0.15)

    @property
    def box(self) -> GeoBox:
        return GeoBox(self.shape, Affine(80, 0, self.corner[0], 0, -80, self.corner[1]), self.epsg)

    def height(self, x: Any, y: Any) -> Any:
        return 2000 + self.rise[0] * (x - self.corner[0]) + self.rise[1] * (y - self.corner[1])

    def dem(self) -> xr.DataArray:
        wide = self.box.pad(8)
        return wrap_xr(self.height(*_centres(wide)), wide)

    def in_space(self, x: Any, y: Any, height: Any) -> tuple[Any, Any, Any]:
        """Places, and the unit vectors east and north there, (..., 3) each."""
        lon, lat = pyproj.Proj(self.epsg)(x, y, inverse=True)
        place, east, north = (
            np.stack(_TO_SPACE.transform(lon + a, lat + b, height), -1) for a, b in ((0, 0), (1e-5, 0), (0, 1e-5))
        )
        return place, _unit(east - place), _unit(north - place)

    def radar(self, places: Any) -> tuple[Any, Any]:
        """The way from places to the orbit, and the direction of flight."""
        origin, east, north = self.in_space(*self.corner, 0.0)
        up, angle = np.cross(east, north), np.radians(self.heading)
        flight = np.sin(angle) * east + np.cos(angle) * north
        way = origin + 747e3 * up + (600e3 if self.look == "Left" else -600e3) * np.cross(flight, up) - places
        return way - (way @ flight)[..., None] * flight, flight

    def chip_centres(self, pixels: float) -> Any:
        """The places (2, y, x) that the radar sees some pixels further away and later than the cells."""
        cells = np.array(_centres(self.box))
        wanted = self._in_image(*cells) + pixels * np.array([RANGE_SPACING, TIME_SPACING * GROUND_SPEED])
        places = cells.copy()
        for _ in range(3):  # Newton's method
            x, y = places
            here = self._in_image(x, y)
            slopes = np.stack([self._in_image(x + 1, y) - here, self._in_image(x, y + 1) - here], -1)
            places += np.moveaxis(np.linalg.solve(slopes, (wanted - here)[..., None])[..., 0], -1, 0)
        return places

    def _in_image(self, x: Any, y: Any) -> Any:
        place = self.in_space(x, y, self.height(x, y))[0]
        way, flight = self.radar(place)
        return np.stack([np.linalg.norm(way, axis=-1), place @ flight], -1)

    def offsets(self, dx: Any, dy: Any, places: Any = None) -> Any:
        """Range and along track (2, y, x) of a motion along the axes of the map [m on the ground]."""
        x, y = _centres(self.box) if places is None else places
        projection = pyproj.Proj(self.epsg)
        scale = projection.get_factors(*projection(x, y, inverse=True)).parallel_scale
        before, after = (self.in_space(*at, self.height(*at))[0] for at in ((x, y), (x + scale * dx, y + scale * dy)))
        (near, flight), (far, _) = self.radar(before), self.radar(after)
        return np.stack([np.linalg.norm(far, axis=-1) - np.linalg.norm(near, axis=-1), (after - before) @ flight])


def _unit(vectors: Any) -> Any:
    return vectors / np.linalg.norm(vectors, axis=-1, keepdims=True)


def _centres(box: GeoBox) -> Any:
    return np.meshgrid(box.coordinates["x"].values, box.coordinates["y"].values)


def write_goff(
    path: Path,
    frame: Frame,
    vx: Any,
    vy: Any,
    *,
    start: Any = "2026-01-05T06:00",
    days: int = 12,
    seed: Any = None,
    polarisation: str = "HH",
    release: str = "P05023",
    version: str = "0.25.8",
    centred: bool = False,
) -> Path:
    """A product of ice that moves by vx, vy [m/yr], numbers or functions of x and y; a seed adds noise and outliers."""
    offsets, lags = np.empty((3, 2, *frame.shape)), []
    for k, chip in enumerate(CHIPS):
        places = frame.chip_centres(0 if centred else (chip - CHIPS[0]) / 2)
        dx, dy = ((v(*places) if callable(v) else v) * days / 365 for v in (vx, vy))
        offsets[k] = frame.offsets(dx, dy, places)
        east, north = (places - _centres(frame.box)).mean((1, 2)) / 80
        lags.append((round(-north), round(east)))
    peaks = np.full((3, *frame.shape), 0.4)
    if seed is not None:
        _spoil(offsets, peaks, lags, np.random.default_rng(seed))
    with h5py.File(path, "w") as file:
        about = {
            "productType": "GOFF",
            "missionId": "NISAR",
            "lookDirection": frame.look,
            "compositeReleaseId": release,
        }
        for image, later in (("reference", 0), ("secondary", days)):
            when = pd.Timestamp(start) + pd.Timedelta(days=later)
            about[f"{image}ZeroDopplerStartTime"] = when.isoformat(timespec="nanoseconds")
        for name, text in about.items():
            file[f"science/LSAR/identification/{name}"] = np.bytes_(text)
        file[f"{METADATA}/processingInformation/algorithms/softwareVersion"] = np.bytes_(version)
        image = file.create_group(f"{METADATA}/processingInformation/parameters/reference/frequencyA")
        image.update(slantRangeSpacing=RANGE_SPACING, zeroDopplerTimeSpacing=TIME_SPACING)
        file[f"{OFFSETS}/mask"] = np.full(frame.shape, 11, np.uint32)
        for k, chip in enumerate(CHIPS):
            layer = _gridded(file, f"{OFFSETS}/{polarisation}/layer{k + 1}", frame.box)
            (across, cross), (_, along) = COVARIANCE * (CHIPS[0] / chip) ** 2
            for name, values, unit in (
                ("slantRangeOffset", offsets[k, 0], "meters"),
                ("alongTrackOffset", offsets[k, 1], "meters"),
                ("slantRangeOffsetVariance", across, "meters^2"),
                ("alongTrackOffsetVariance", along, "meters^2"),
                ("crossOffsetVariance", cross, "meters^2"),
                ("correlationSurfacePeak", peaks[k], "1"),
                ("snr", peaks[k] * chip, "1"),
            ):
                layer[name] = np.full(frame.shape, values, np.float32)
                layer[name].attrs.update(units=np.bytes_(unit), _FillValue=np.float32(np.nan))
            for way in ("slantRange", "alongTrack"):
                sizes = f"{METADATA}/processingInformation/parameters/pixelOffsets/frequencyA/layer{k + 1}"
                file[f"{sizes}/{way}WindowSize"] = np.uint32(chip)
        _write_geometry(file, frame)
    return path


def _spoil(offsets: Any, peaks: Any, lags: Any, rng: np.random.Generator) -> None:
    """The error of a chip is the mean over its pixels, which larger chips hold, too: those stored `lags` cells away."""
    area = ((CHIPS / CHIPS[0]) ** 2)[:, None, None, None]
    rings = np.moveaxis(rng.multivariate_normal([0, 0], COVARIANCE, peaks.shape), -1, 1)
    errors = np.cumsum(rings * np.sqrt(np.diff(area, axis=0, prepend=0)), 0) / area
    offsets += [np.roll(error, np.negative(lag), (1, 2)) for error, lag in zip(errors, lags, strict=True)]
    lost = rng.random(peaks.shape) < np.array([0.3, 0.15, 0.08])[:, None, None]
    offsets += lost[:, None] * rng.uniform(-60, 60, offsets.shape)
    # A quarter of the chance matches look like weak true ones.
    peaks[lost] = (rng.uniform(3, 5, peaks.shape) / CHIPS[:, None, None])[lost]


def _gridded(file: Any, name: str, box: GeoBox) -> Any:
    group = file.create_group(name)
    group["projection"] = np.uint32(str(box.crs).removeprefix("EPSG:"))
    for axis in "xy":
        group[f"{axis}Coordinates"] = box.coordinates[axis].values
        group[f"{axis}CoordinateSpacing"] = getattr(box.resolution, axis)
    return group


def _write_geometry(file: Any, frame: Frame) -> None:
    coarse = frame.box.zoom_out(12.5).pad(2)
    cubes = _gridded(file, f"{METADATA}/radarGrid", coarse)
    cubes["heightAboveEllipsoid"] = levels = np.arange(-500.0, 9001, 1900)
    places, east, north = frame.in_space(*np.array(np.broadcast_arrays(*_centres(coarse), levels[:, None, None])))
    way, flight = frame.radar(places)
    cubes["groundTrackVelocity"] = np.full(way.shape[:-1], GROUND_SPEED)
    for name, vector in (("los", _unit(way)), ("alongTrack", flight)):
        for axis, direction in (("X", east), ("Y", north)):
            cubes[f"{name}UnitVector{axis}"] = (vector * direction).sum(-1).astype(np.float32)
