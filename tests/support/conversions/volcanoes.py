"""Sentinel-2 and Landsat series of volcanoes in the Andes, with made-up outlines on ground that is taken as still."""

import csv
import math
from collections.abc import Sequence
from datetime import date, datetime
from pathlib import Path
from typing import NamedTuple

import geopandas as gpd
import numpy as np
import rasterio
import shapely
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from PIL import Image
from rasterio.transform import xy
from shapely import affinity

Pixels = NDArray[np.float64]


class Sentinel2Site(NamedTuple):
    """A summit in degrees, and the flanks that get an ellipse."""

    longitude: float
    latitude: float
    flanks: tuple[str, ...] = ("NW", "NE", "SW", "SE")


class LandsatSite(NamedTuple):
    """Where the pictures of a volcano lie, half their nominal width, and the flanks that get an ellipse.

    The window is the left, top, right and bottom edge in pixels of `_LANDSAT_GRID`. The publisher cut the bounds of a
    box around the summit, whose size in degrees is the radius at 111 km per degree. They are stored with all digits,
    since the rounding errors of another PROJ could change a restored value.
    """

    window: tuple[float, float, float, float]
    radius_m: float
    flanks: tuple[str, ...] = ("NW", "NE", "SW", "SE")


LASCAR = Sentinel2Site(-67.73, -23.37)
PLANCHON = Sentinel2Site(-70.57, -35.24, ("NW", "NE", "SW"))
LONGAVI = LandsatSite((9991.528231125081, 133440.7475949277, 10333.60743828903, 133781.39751583687), 5000)
SAN_PEDRO = LandsatSite((18556.979712835913, 80523.68616966695, 18859.028499562563, 80824.00571112863), 4500)
TATARA = LandsatSite(
    (11002.491888402952, 132723.4216253602, 11241.127800837818, 132961.04837465656), 3500, ("NW", "SW", "SE")
)

_SENTINEL2_CRS = "EPSG:32719"
_SENTINEL2_PIXEL_M = 20
_SENTINEL2_RADIUS_M = 5000
_CYCLE_START = date(2026, 6, 6)
_CYCLE_DAYS = 10
_SATELLITES = {(96, 0): "S2B", (96, 5): "S2C", (96, 7): "S2A", (53, 2): "S2C", (53, 4): "S2A", (53, 7): "S2B"}
"""By relative orbit and day of the repeat cycle."""
_BETWEEN_ORBITS = "1433"
"""A time of day in UTC. The products of orbit 53 begin five minutes earlier, those of orbit 96 five minutes later."""

_LANDSAT_CRS = "EPSG:32619"
_LANDSAT_GRID = Affine(30, 0, 15, 0, -30, 15)
"""The centres of Landsat's pixels lie on multiples of 30 m."""
_RIM_PX = 3
"""Is cut from a restored image: the picture covers its outermost pixels only in part."""
_GAIN = 4
"""Keeps two more bits of the restored values, each of which rests on several pixels of the picture."""

_FLANKS = {"NW": (-1, 1), "NE": (1, 1), "SW": (-1, -1), "SE": (1, -1)}
"""Signs of the way east and north from the summit."""
_ELLIPSE_OFFSET = 0.5
_ELLIPSE_HALF_AXES = (0.36, 0.17)
"""Like the offset along each axis of the grid, these are shares of the volcano's radius."""
_ELLIPSE_CORNERS = 32


def convert_sentinel2(site: Sentinel2Site, sources: Path, target: Path, *, channels: Sequence[int] = (0, 1, 2)) -> None:
    """Write the sum of these channels of each picture, centred on the summit; and the outline."""
    paths = sorted((sources / "images").iterdir())
    grid = _centre_grid(site, _read_picture(paths[0]).shape[:2])
    for path in paths:
        picture = _read_picture(path)
        total = picture[..., channels].sum(axis=-1)
        _write_image(target / "images" / _name_sentinel2_scene(path), total, grid)
    _write_outline(target / "outline.geojson", grid, _SENTINEL2_RADIUS_M, site.flanks)


def _centre_grid(site: Sentinel2Site, shape: tuple[int, ...]) -> GeoBox:
    """Centre a grid on the summit, with its corner on a multiple of the pixel's size."""
    height, width = shape
    summits = gpd.points_from_xy([site.longitude], [site.latitude], crs="EPSG:4326")
    (summit,) = summits.to_crs(_SENTINEL2_CRS)
    west = (summit.x // _SENTINEL2_PIXEL_M - width // 2) * _SENTINEL2_PIXEL_M
    north = (summit.y // _SENTINEL2_PIXEL_M + height // 2) * _SENTINEL2_PIXEL_M
    transform = Affine(_SENTINEL2_PIXEL_M, 0, west, 0, -_SENTINEL2_PIXEL_M, north)
    return GeoBox((height, width), transform, _SENTINEL2_CRS)


def _name_sentinel2_scene(picture: Path) -> str:
    """Make a product name that tells ogive satellite and orbit. Level, baseline, tile and band are placeholders."""
    stamp = picture.name.split("_")[1]
    start = datetime.fromisoformat(stamp)
    orbit = 53 if f"{start:%H%M}" < _BETWEEN_ORBITS else 96
    cycle_day = (start.date() - _CYCLE_START).days % _CYCLE_DAYS
    return f"{_SATELLITES[orbit, cycle_day]}_MSIL1C_{stamp}_N0511_R{orbit:03}_T19HCA_{stamp}_B08.tif"


def convert_landsat(site: LandsatSite, sources: Path, target: Path) -> None:
    """Restore the red band on Landsat's own grid from each bilinear enlargement; and write the outline."""
    paths = sorted((sources / "images").iterdir())
    names = _name_landsat_scenes(sources / "metadata.csv")
    left, top, right, bottom = site.window
    rows = range(math.floor(top) + _RIM_PX, math.ceil(bottom) - _RIM_PX)
    columns = range(math.floor(left) + _RIM_PX, math.ceil(right) - _RIM_PX)
    west, north = xy(_LANDSAT_GRID, rows.start, columns.start, offset="ul")
    transform = Affine(_LANDSAT_GRID.a, 0, west, 0, _LANDSAT_GRID.e, north)
    grid = GeoBox((len(rows), len(columns)), transform, _LANDSAT_CRS)
    height, width, _ = _read_picture(paths[0]).shape
    row_weights = _invert_enlargement(top, bottom, height, rows)
    column_weights = _invert_enlargement(left, right, width, columns)
    for path in paths:
        red = _read_picture(path)[..., 0]
        restored = row_weights @ red @ column_weights.T
        day = path.name.split("_")[0]
        _write_image(target / "images" / names[day], _GAIN * restored.clip(max=255), grid)
    _write_outline(target / "outline.geojson", grid, site.radius_m, site.flanks)


def _name_landsat_scenes(metadata: Path) -> dict[str, str]:
    """Make a product name for each day. The date of processing is not known, so the day stands in for it."""
    names = {}
    with metadata.open(encoding="utf-8", newline="") as table:
        for row in csv.DictReader(table):
            satellite, level, place, day, collection, tier = row["scene_id"].split("_")
            names[row["fecha"]] = f"{satellite}_{level}_{place}_{day}_{day}_{collection}_{tier}_SR_B4.tif"
    return names


def _invert_enlargement(start: float, end: float, size: int, wanted: range) -> Pixels:
    """Compute the weights that give the wanted pixels, by least squares, from `size` samples between two edges."""
    step = (end - start) / size
    samples = start + step * (np.arange(size) + 0.5) - 0.5
    # Only pixels that a sample touches: a column of zeros would leave the inverse to rounding errors.
    pixels = np.arange(math.floor(samples[0]), math.ceil(samples[-1]) + 1)
    distances = np.abs(samples[:, np.newaxis] - pixels)
    enlargement = np.maximum(1 - distances, 0)
    return np.linalg.pinv(enlargement)[np.isin(pixels, wanted)]


def _read_picture(path: Path) -> Pixels:
    with Image.open(path) as picture:
        return np.asarray(picture.convert("RGB"), np.float64)


def _write_image(path: Path, values: Pixels, grid: GeoBox) -> None:
    path.parent.mkdir(exist_ok=True)
    band = values.round().clip(min=1).astype(np.uint16)  # 0 would be no data
    place = {"height": grid.height, "width": grid.width, "crs": str(grid.crs), "transform": grid.affine}
    with rasterio.open(path, "w", count=1, dtype="uint16", nodata=0, compress="deflate", predictor=2, **place) as image:
        image.write(band, 1)


def _write_outline(path: Path, grid: GeoBox, radius_m: float, flanks: Sequence[str]) -> None:
    centre = xy(grid.affine, grid.height / 2, grid.width / 2, offset="ul")
    ellipses = [_draw_ellipse(centre, radius_m, flank) for flank in flanks]
    outline = gpd.GeoDataFrame({"name": flanks}, geometry=ellipses, crs=str(grid.crs))
    outline.to_crs("EPSG:4326").to_file(path)


def _draw_ellipse(summit: tuple[float, float], radius_m: float, flank: str) -> shapely.Polygon:
    """Draw an ellipse on a flank, with its long axis towards the summit."""
    east, north = _FLANKS[flank]
    angles = np.linspace(0, -2 * np.pi, _ELLIPSE_CORNERS, endpoint=False)
    circle = np.column_stack([np.cos(angles), np.sin(angles)])
    ellipse = shapely.Polygon(circle * _ELLIPSE_HALF_AXES * radius_m)
    turned = affinity.rotate(ellipse, 45 * east * north, origin=(0, 0))
    offset_m = _ELLIPSE_OFFSET * radius_m
    return affinity.translate(turned, summit[0] + east * offset_m, summit[1] + north * offset_m)
