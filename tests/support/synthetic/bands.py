"""A synthetic valley in red, near and shortwave infrared, with the exact extent of its ice.

    Valley's shapes ─► reflectances of each date (moving texture, passing snow, shadow, cloud) ─► COGs ─► STAC items

A glacier flows east from a basin with a nunatak; its tongue lies under debris. Around it is what a band ratio or motion
takes for ice: fresh snow, a turbid lake, rock in shadow, and a landslide. The cloud mask calls a part of the firn cloud
in every scene, and misses one cloud. The reflectances are round, typical values: real ice is less distinct.
"""

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pystac
import shapely
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage
from shapely import affinity

from ogive.core import grid as grids
from ogive.cube._masks import rasterize
from ogive.errors import ParameterError
from ogive.testing.plan import OFFSET_DATE, ScenePlan
from ogive.testing.render.items import LANDSAT_OFFSET, LANDSAT_SCALE, make_item
from ogive.testing.scenes import QA_CLEAR, QA_CLOUD, QA_FILL, QA_WATER, write_cog
from ogive.testing.textures import Floats

CRS = "EPSG:32632"
LEFT = 420_000.0
TOP = 5_150_040.0
GRID = GeoBox((300, 480), Affine(10, 0, LEFT, 0, -10, TOP), CRS)
"""The valley in the pixels of Sentinel-2: 4.8 x 3 km."""
SPEED = 40.0
"""The speed of the middle of the glacier and of the landslide [m per 365 d]."""
DATES = tuple(f"{year}-{day}" for year in (2021, 2022, 2023) for day in ("08-08", "08-28", "09-17"))
SUN = (155.0, 45.0)
"""Azimuth and elevation [degrees]."""

_REFLECTANCES = {
    "rock": (0.16, 0.22, 0.25),
    "debris": (0.14, 0.18, 0.20),
    "ice": (0.40, 0.31, 0.04),
    "snow": (0.80, 0.70, 0.06),
    "lake": (0.16, 0.05, 0.01),
    "cloud": (0.70, 0.70, 0.45),
}
"""Red, near infrared, shortwave infrared."""
_SKYLIGHT = (0.22, 0.12, 0.04)
"""The share of the light that reaches a shadow."""
_SNOW_COVER = (0.0, 0.7, 0.3, 0.0, 1.0, 0.5, 0.15, 0.0, 0.6)
"""The share of the valley under fresh snow, scene after scene."""
_NOISE = 0.003


def _ellipse(east: float, south: float, half_width: float, half_height: float) -> shapely.Polygon:
    return affinity.scale(shapely.Point(LEFT + east, TOP - south).buffer(1), half_width, half_height)


NUNATAK = _ellipse(900, 1100, 220, 200)
_TONGUE = shapely.LineString([(LEFT + 1200, TOP - 1200), (LEFT + 3500, TOP - 1200)]).buffer(380)
GLACIER = _ellipse(1050, 1150, 800, 850).union(_TONGUE).difference(NUNATAK)
DEBRIS = GLACIER.intersection(shapely.box(LEFT + 2500, TOP - 3000, LEFT + 4800, TOP))
CIRQUE = _ellipse(2700, 2450, 330, 230)
"""A small glacier that does not move."""
LAKE = _ellipse(4400, 1200, 250, 400)
LANDSLIDE = _ellipse(4000, 2450, 420, 330)
SHADOW = _ellipse(900, 2550, 600, 250)
_FIRN = GLACIER.intersection(shapely.box(LEFT, TOP - 3000, LEFT + 1300, TOP))
_FALSE_CLOUD = _ellipse(1000, 600, 300, 180)


@dataclass(frozen=True, eq=False)
class Valley:
    """Scenes of the valley on disk, with their truth.

    Attributes
    ----------
    items : pystac.ItemCollection
        In the order of time; absolute hrefs.
    source : Path
        The same items as one file, a source for `search`.
    outlines : Path
        GeoPackage of the two glaciers, "valley" and "cirque".
    has_debris : bool
    """

    items: pystac.ItemCollection = field(repr=False)
    source: Path
    outlines: Path
    has_debris: bool

    def truth(self, grid: xr.Dataset | xr.DataArray | GeoBox = GRID) -> NDArray[np.uint8]:
        """Return the classes (y, x) on a grid: 0 no ice, 1 clean ice, 2 debris-covered ice."""
        geobox = grids.geobox_of(grid)
        classes = _inside(GLACIER.union(CIRQUE), geobox).astype(np.uint8)
        classes[_inside(DEBRIS, geobox)] += self.has_debris
        return classes


def make_valley(
    folder: str | Path,
    *,
    sensor: str = "sentinel-2",
    dates: tuple[str, ...] = DATES,
    debris: bool = True,
    overcast: bool = False,
    seed: int = 0,
) -> Valley:
    """Write scenes of the valley, with the bands `red`, `nir` and `swir16` and a cloud mask.

    Parameters
    ----------
    folder : path
        Created if missing.
    sensor : {"sentinel-2", "landsat"}
        Level 2A with shortwave infrared at 20 m and the offset from 2022 on, or Level 1 of Landsat 8 at 30 m.
    dates : tuple of str
        Default: three days of late summer in each of three years. Six of them have fresh snow.
    debris : bool
        Whether the lowest 1.4 km of the tongue lie under debris.
    overcast : bool
        Cloud alone in every scene.
    seed : int
        Seed of textures, snow, clouds and noise.

    Raises
    ------
    ParameterError
        An unknown sensor.

    Examples
    --------
    >>> import tempfile
    >>> valley = make_valley(tempfile.mkdtemp(), dates=("2022-08-20",))
    >>> sorted(valley.items[0].assets), np.unique(valley.truth()).tolist()
    (['nir', 'red', 'scl', 'swir16'], [0, 1, 2])
    """
    if sensor not in ("sentinel-2", "landsat"):
        raise ParameterError("sensor", rule="must be sentinel-2 or landsat", value=repr(sensor))
    folder = Path(folder).resolve()
    folder.mkdir(parents=True, exist_ok=True)
    times = [np.datetime64(f"{date}T10:20", "ns") for date in dates]
    items = []
    for number, time in enumerate(times):
        rng = np.random.default_rng([seed, number + 1])
        years = float((time - times[0]) / np.timedelta64(365, "D"))
        bands, is_lake = _render_ground(years, _SNOW_COVER[number % len(_SNOW_COVER)], debris, seed, rng)
        is_cloud = np.ones(GRID.shape, bool) if overcast else _smooth_noise(rng, 25) > 1.4
        bands[:, is_cloud] = np.array(_REFLECTANCES["cloud"])[:, None]
        is_missed = number == 3 and not overcast
        is_masked = (ndimage.maximum_filter(is_cloud, 7) & (not is_missed)) | _inside(_FALSE_CLOUD)
        # The mask finds the lake in every second scene.
        items.append(_write_scene(folder, sensor, time, bands, is_masked, is_lake & (number % 2 == 0), rng))
    collection = pystac.ItemCollection(items, clone_items=False)
    collection.save_object(str(folder / "items.json"))
    gpd.GeoDataFrame({"name": ["valley", "cirque"]}, geometry=[GLACIER, CIRQUE], crs=CRS).to_file(folder / "ice.gpkg")
    return Valley(collection, folder / "items.json", folder / "ice.gpkg", debris)


def _inside(shape: Any, grid: GeoBox = GRID) -> NDArray[np.bool_]:
    return rasterize(gpd.GeoSeries([shape], crs=CRS), grid)


def _smooth_noise(rng: np.random.Generator, sigma_px: float) -> Floats:
    spectrum = ndimage.fourier_gaussian(np.fft.fft2(rng.standard_normal(GRID.shape)), sigma_px)
    noise = np.fft.ifft2(spectrum).real
    return np.asarray((noise - noise.mean()) / noise.std())


def _render_ground(
    years: float, snow_cover: float, debris: bool, seed: int, rng: np.random.Generator
) -> tuple[Floats, NDArray[np.bool_]]:
    """Return the reflectances (band, y, x) of one date, and the lake."""
    lasting = np.random.default_rng([seed, 0])
    texture, carried, tint = (_smooth_noise(lasting, sigma_px) for sigma_px in (1.3, 1.3, 8))
    # 1. The texture of what moves is carried east; the glacier is slower towards its sides.
    rows, columns = np.indices(GRID.shape, np.float64)
    for shape, speed in ((GLACIER, SPEED / (1 + ((rows - 120) / 60) ** 2)), (LANDSLIDE, SPEED)):
        inside = _inside(shape)
        source = [rows[inside], (columns - speed * years / GRID.resolution.x)[inside]]
        texture[inside] = ndimage.map_coordinates(carried, source, mode="grid-wrap")
    # 2. Surfaces, the later over the earlier. Fresh snow comes down from the west.
    height = -columns / columns.max() + 0.15 * _smooth_noise(rng, 12)
    is_lake = _inside(LAKE)
    layers = (
        ("ice", _inside(GLACIER.union(CIRQUE))),
        ("debris", _inside(DEBRIS) & debris),
        ("snow", _inside(_FIRN) | (height > np.quantile(height, 1 - snow_cover))),
        ("lake", is_lake),
    )
    bands = np.array(_REFLECTANCES["rock"])[:, None, None] * np.ones(GRID.shape)
    for name, inside in layers:
        bands[:, inside] = np.array(_REFLECTANCES[name])[:, None]
    bands *= np.where(is_lake, 1.0, np.exp(0.12 * texture))
    bands[2] *= np.exp(0.15 * tint)
    bands[:, _inside(SHADOW)] *= np.array(_SKYLIGHT)[:, None]
    return bands, is_lake


def _write_scene(
    folder: Path,
    sensor: str,
    time: np.datetime64,
    bands: Floats,
    is_cloud: NDArray[np.bool_],
    is_water: NDArray[np.bool_],
    rng: np.random.Generator,
) -> pystac.Item:
    """Write the digital numbers of each band at its own resolution, and return the item."""
    day = str(time)[:10].replace("-", "")
    if sensor == "sentinel-2":
        name = f"S2A_32TMS_{day}_0_L2A"
        platform = "sentinel-2a"
        factors = (1, 1, 2)
        gain = 1.0
        scale = 1e-4
        offset = -0.1 if time >= OFFSET_DATE else 0.0
        mask_key = "scl"
        classes = np.select([is_cloud, is_water], [9, 6], 5).astype(np.uint8)
    else:
        name = f"LC08_L1TP_195028_{day}_02_T1"
        platform = "landsat-8"
        factors = (3, 3, 3)
        gain = np.sin(np.deg2rad(SUN[1]))
        scale = LANDSAT_SCALE
        offset = LANDSAT_OFFSET
        mask_key = "qa_pixel"
        classes = np.select([is_cloud, is_water], [QA_CLOUD, QA_WATER], QA_CLEAR).astype("uint16")
    files = {}
    for key, band, factor in zip(("red", "nir", "swir16"), bands, factors, strict=True):
        grid = grids.coarsen(GRID, factor)
        seen = band.reshape(grid.height, factor, grid.width, factor).mean((1, 3)) + rng.normal(0, _NOISE, grid.shape)
        files[key] = str(folder / f"{name}_{key}.tif"), grid
        numbers = np.clip(np.round((gain * seen - offset) / scale), 1, 65535).astype(np.uint16)
        write_cog(Path(files[key][0]), numbers, grid, nodata=0)
    files[mask_key] = str(folder / f"{name}_{mask_key}.tif"), grid
    nodata = QA_FILL if mask_key == "qa_pixel" else 0
    write_cog(Path(files[mask_key][0]), classes[::factor, ::factor], grid, nodata=nodata, labels=True)

    plan = ScenePlan(name, sensor, platform, time, 108, 0.0, False, False, (0.0, 0.0), (0, 0))
    swir = files.pop("swir16")
    item = make_item(plan, files, cloud_cover=100 * float(is_cloud.mean()), sun=SUN)
    item.add_asset("swir16", make_item(plan, {"red": swir}, cloud_cover=0.0, sun=SUN).assets["red"])
    for key in ("red", "nir", "swir16"):
        item.assets[key].title = key
        item.assets[key].extra_fields["eo:bands"] = [{"name": key, "common_name": key}]
        item.assets[key].extra_fields["raster:bands"][0] |= {"scale": scale, "offset": offset}
    return item
