"""The real images of `real_pairs.py` as GeoTIFFs that every tool reads, and the areas in which they are scored."""

from dataclasses import dataclass, field
from datetime import date
from itertools import combinations
from pathlib import Path
from typing import NamedTuple

import numpy as np
import rasterio
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from PIL import Image
from rasterio.vrt import WarpedVRT
from scipy import ndimage

from ogive import masks
from support import ROOT

CELL = 8
"""Pixels along a side of the cells at whose centres all tools are compared."""
WHOLE = 64
"""Images are cut to multiples of this [px]: autoRIFT leaves out what does not fill its largest chip."""
TRUNK = ROOT / "docs" / "yahtse_trunk.geojson"
ICEFALL = 6_672_940
"""Northing [m] from which on Yahtse's trunk counts as its tongue."""


class Pair(NamedTuple):
    """Two images of a site, by their dates (YYYYMMDD)."""

    site: str
    first: str
    second: str

    @property
    def days(self) -> int:
        """The baseline."""
        return (date.fromisoformat(self.second) - date.fromisoformat(self.first)).days

    def files(self, folder: Path) -> list[Path]:
        """Where `write_sites` has put the two images."""
        return [folder / self.site / f"{day}.tif" for day in (self.first, self.second)]


def _triangle(*dates: str) -> list[Pair]:
    """The pairs AB, AC and BC of three images of Perito Moreno."""
    return [Pair("perito_moreno", *two) for two in combinations(dates, 2)]


YAHTSE = Pair("yahtse", "20160718", "20160803")
BERLIN = Pair("berlin", "20160529", "20160608")
ICE_STREAM = [Pair(name, "19870115", "19890115") for name in ("conv", "fang")]
CLEAR = _triangle("20200131", "20200210", "20200220")
LONG = _triangle("20200101", "20200220", "20200313")
CLOUDY = _triangle("20200227", "20200316", "20200328")
OVERCAST = Pair("perito_moreno", "20200106", "20200131")


@dataclass
class Site:
    """Images on one grid, in which 0 is no data, and named areas of its pixels."""

    grid: GeoBox
    images: dict[str, NDArray[np.integer]]
    areas: dict[str, NDArray[np.bool_]] = field(default_factory=dict)


def write_sites(data: Path, folder: Path) -> dict[str, NDArray[np.bool_]]:
    """Write `folder/<site>/<date>.tif` from the folder of real data; returns the areas at the centres of the cells."""
    sites = {"yahtse": _yahtse(data), "berlin": _berlin(data), "perito_moreno": _perito_moreno(data)}
    sites |= {pair.site: _ice_stream(data, pair) for pair in ICE_STREAM}
    areas = {}
    for name, site in sites.items():
        height, width = (n - n % WHOLE for n in site.grid.shape)
        (folder / name).mkdir(parents=True)
        for day, pixels in site.images.items():
            layout = {"height": height, "width": width, "count": 1, "dtype": pixels.dtype, "nodata": 0}
            place = {"crs": str(site.grid.crs), "transform": site.grid.affine}
            with rasterio.open(folder / name / f"{day}.tif", "w", "GTiff", tiled=True, **layout, **place) as file:
                file.write(pixels[:height, :width], 1)
        areas |= {key: area[CELL // 2 : height : CELL, CELL // 2 : width : CELL] for key, area in site.areas.items()}
    return areas


def _warped(path: Path, grid: GeoBox) -> NDArray[np.number]:
    """The nearest pixels of a file."""
    height, width = grid.shape
    with (
        rasterio.open(path) as file,
        WarpedVRT(file, crs=str(grid.crs), transform=grid.affine, height=height, width=width) as view,
    ):
        return view.read(1)


def _grid_of(path: Path) -> GeoBox:
    with rasterio.open(path) as file:
        return GeoBox(file.shape, file.transform, str(file.crs))


def _assumed_grid(shape: tuple[int, ...], pixel_size: float) -> GeoBox:
    """For images that come without a place: on the central meridian of a UTM zone."""
    return GeoBox(shape, Affine(pixel_size, 0, 500_000, 0, -pixel_size, 5_000_000), "EPSG:32632")


def _yahtse(data: Path) -> Site:
    files = sorted((data / "imagery/yahtse_landsat8_2016").glob("*_B8_*.TIF"))
    grid = _grid_of(files[0])
    trunk = masks.outlines(TRUNK, grid).to_numpy()
    rock = masks.outlines(data / "outlines/st_elias_rock/StEliasMtn_utm7v_rock.gmt", grid, crs="EPSG:32607").to_numpy()
    land = trunk | (_warped(data / "dem/yahtse_srtm50m/yahtse_srtm_dem.tif", grid) >= 20)
    areas = {
        "trunk": trunk,
        "tongue": trunk & (grid.coords["y"].values < ICEFALL)[:, None],
        # No chip of 32 px on the rock touches the ice, and none on the water touches a shore.
        "rock": rock & (ndimage.distance_transform_edt(~trunk) > 32),
        "fjord": ndimage.distance_transform_edt(~land) > 20,
    }
    return Site(grid, {day: _warped(path, grid) for day, path in zip(YAHTSE[1:], files, strict=True)}, areas)


def _berlin(data: Path) -> Site:
    """The middle 1024 x 1024 px; nothing moves there but the whole image."""
    files = [next((data / "imagery/s2_berlin_arosics_2016").glob(f"{role}_*.jp2")) for role in ("tgt", "ref")]
    whole = _grid_of(files[0])
    grid = whole[tuple(slice(n // 2 - 512, n // 2 + 512) for n in whole.shape)]
    return Site(grid, {day: _warped(path, grid) for day, path in zip(BERLIN[1:], files, strict=True)})


def _perito_moreno(data: Path) -> Site:
    """The red band of JPEGs of Sentinel-2, which are black outside a cut-out."""
    folder = data / "imagery/perito_moreno"
    dates = sorted({day for pair in (*CLEAR, *LONG, *CLOUDY, OVERCAST) for day in pair[1:]})
    red = {day: np.asarray(Image.open(folder / f"{day}.jpg").getchannel("R")) for day in dates}
    # Cloud is bright all over the cut-out, whose edge rings for two pixels.
    inside = ndimage.minimum_filter(red[OVERCAST.first], 5) > 40
    ice = ndimage.median_filter(np.asarray(Image.open(folder / "mask.jpg").convert("L")), 3) > 240
    areas = {"ice": ice & inside, "valley sides": inside & ~ndimage.maximum_filter(ice, 33)}
    images = {day: np.where(inside, np.maximum(pixels, 1), 0).astype(np.uint8) for day, pixels in red.items()}
    return Site(_assumed_grid(inside.shape, 10.0), images, areas)


def _ice_stream(data: Path, pair: Pair) -> Site:
    """Raw bytes of Landsat TM."""
    files = {day: data / f"imagery/ice_stream_d/{pair.site}.y{day[2:4]}" for day in pair[1:]}
    images = {day: np.maximum(np.fromfile(path, np.uint8), 1).reshape(512, 512) for day, path in files.items()}
    return Site(_assumed_grid((512, 512), 30.0), images)
