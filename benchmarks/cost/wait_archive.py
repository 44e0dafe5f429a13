"""A year of Sentinel-2 over Great Aletsch Glacier, in files that are laid out like those of Earth Search.

Outline and flow are published ones (`truth/aletsch_velocity_thickness`); texture, clouds and noise are modelled. A file
has the size, the tiles and the overviews of a real one. Only the 9 tiles around the glacier are stored, and all
of the two coarsest overviews, so that a year takes 2 GB and not 25.
"""

import json
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

import cv2
import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import rasterio
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox
from rasterio import features
from rasterio.enums import Resampling
from rasterio.windows import Window

from ogive.testing.ranges.overpasses import plan_scene
from ogive.testing.render.items import make_item
from ogive.testing.textures import fractal

TILE = GeoBox((10980, 10980), rasterio.Affine(10, 0, 399960, 0, -10, 5200020), "EPSG:32632")
"""The grid of the tile 32TMS."""
STORED = Window(1024, 4096, 3072, 3072)
"""The pixels that are stored at full resolution: whole tiles of both files."""
OVERVIEWS = (2, 4, 8, 16)
ORBITS = {108: "2022-01-01T10:28", 65: "2022-01-03T10:18"}
"""The first overpass of each orbit; the two satellites then take turns every five days."""
CLOUD, ICE, ROCK = 9, 11, 5
"""Classes of the scene classification."""
OVERCAST_SHARE, CLEAR_SHARE = 0.24, 0.35
"""Shares of the scenes that show nothing of the glacier, and that have no cloud; the others have any cover between."""


@dataclass(frozen=True)
class Ground:
    """The stored pixels without motion and cloud: reflectance, ice, and velocity along rows and columns [px/yr]."""

    reflectance: np.ndarray
    ice: np.ndarray
    down: np.ndarray
    right: np.ndarray


def write_archive(folder: Path, data: Path) -> list[pystac.Item]:
    """Return the items of the year. They are written, with `outlines/alps.gpkg`, unless they are in the folder."""
    listing = folder / "items.json"
    if not listing.exists():
        published = xr.load_dataset(data / "truth/aletsch_velocity_thickness/input.nc").isel(y=slice(None, None, -1))
        outline = trace_outline(published)
        (folder / "outlines").mkdir(parents=True, exist_ok=True)
        columns = {"RGIId": ["RGI60-11.01450"], "Name": ["Grosser Aletschgletscher"]}
        gpd.GeoDataFrame(columns, geometry=[outline], crs=32632).to_crs(4326).to_file(folder / "outlines/alps.gpkg")
        ground = make_ground(published, outline)
        write_empty_file(folder / "nir.tif", TILE, "uint16", block=1024)
        write_empty_file(folder / "scl.tif", TILE.zoom_out(2), "uint8", block=512)
        items = [write_scene(folder, ground, *overpass) for overpass in list_overpasses()]
        listing.write_text(json.dumps([item.to_dict(transform_hrefs=False) for item in items]), encoding="utf-8")
    return [pystac.Item.from_dict(item) for item in json.loads(listing.read_text(encoding="utf-8"))]


def list_overpasses() -> list[tuple[pd.Timestamp, int, str]]:
    """List time, orbit and platform of the 146 scenes."""
    return sorted(
        (time, orbit, "sentinel-2" + "ab"[k % 2])
        for orbit, first in ORBITS.items()
        for k, time in enumerate(pd.date_range(first, "2022-12-31T23:59", freq="5D"))
    )


def trace_outline(published: xr.Dataset) -> shapely.Polygon:
    """Return the largest patch of the published ice mask, with rounded corners."""
    corner = rasterio.Affine(100, 0, float(published["x"][0]) - 50, 0, -100, float(published["y"][0]) + 50)
    ice = published["icemaskobs"].values > 0
    patches = features.shapes(ice.astype(np.uint8), ice, connectivity=8, transform=corner)
    largest = max((shapely.geometry.shape(patch) for patch, _ in patches), key=shapely.area)
    return largest.buffer(40).buffer(-40).simplify(30)


def make_ground(published: xr.Dataset, outline: shapely.Polygon) -> Ground:
    """Put the published flow and a texture on the stored pixels."""
    grid = TILE[STORED.toslices()]
    ice = features.rasterize([outline], grid.shape, transform=grid.affine).astype(bool)
    centres = {axis: grid.coords[axis].values for axis in "yx"}
    flow = published[["uvelsurfobs", "vvelsurfobs"]].fillna(0).interp(centres).fillna(0)
    texture = fractal(ice.shape, np.random.default_rng(0), exponent=1.3, longest=64, psf=0.6)
    reflectance = np.where(ice, 0.45, 0.25) + 0.05 * texture
    down = -flow["vvelsurfobs"].values / 10 * ice
    right = flow["uvelsurfobs"].values / 10 * ice
    return Ground(reflectance.astype(np.float32), ice, down.astype(np.float32), right.astype(np.float32))


def write_empty_file(path: Path, grid: GeoBox, dtype: str, block: int) -> None:
    """Write a file without tiles. As in a cloud-optimised GeoTIFF, the headers of all its overviews come first."""
    layout = {"tiled": True, "blockxsize": block, "blockysize": block, "sparse_ok": True}
    compression = {"compress": "DEFLATE", "zlevel": 1, "predictor": 2}
    place = {"crs": str(grid.crs), "transform": grid.affine, "nodata": 0}
    with (
        rasterio.Env(GDAL_TIFF_OVR_BLOCKSIZE=block // 2, SPARSE_OK_OVERVIEW="ON"),
        rasterio.open(path, "w", "GTiff", *grid.shape, 1, dtype=dtype, **place, **layout, **compression) as file,
    ):
        file.build_overviews(OVERVIEWS, Resampling.nearest)


def write_scene(folder: Path, ground: Ground, time: pd.Timestamp, orbit: int, platform: str) -> pystac.Item:
    """Write the image and the classification of one overpass, and return its item."""
    rng = np.random.default_rng(time.dayofyear)
    height, width = ground.ice.shape
    # 1. The ice has moved since the middle of the year, and the whole scene is a little off.
    years = (time.dayofyear - 182) / 365
    shift = rng.normal(0, 0.3, 2).astype(np.float32)
    rows = np.arange(height, dtype=np.float32)[:, None] + shift[0] - years * ground.down
    columns = np.arange(width, dtype=np.float32) + shift[1] - years * ground.right
    reflectance = cv2.remap(ground.reflectance, columns, rows, cv2.INTER_CUBIC, borderMode=cv2.BORDER_REFLECT)
    # 2. Clouds and noise.
    cover = float(np.clip((rng.random() - CLEAR_SHARE) / (1 - CLEAR_SHARE - OVERCAST_SHARE), 0, 1))
    sky = fractal((height // 16, width // 16), rng, exponent=2.0, longest=64, psf=1.0)
    level = np.quantile(sky, cover) if 0 < cover < 1 else np.inf if cover else -np.inf
    is_cloud = cv2.resize(sky.astype(np.float32), (width, height)) < level
    reflectance[is_cloud] = 0.8
    reflectance += 0.003 * rng.standard_normal(reflectance.shape, np.float32)
    image = np.clip(reflectance * 1e4 + 1000, 1, 65535).astype(np.uint16)
    classes = np.select([is_cloud[::2, ::2], ground.ice[::2, ::2]], [CLOUD, ICE], ROCK).astype(np.uint8)
    # 3. The files and the item.
    plan = plan_scene(platform, "32TMS", time.to_datetime64(), orbit)
    (folder / plan.id).mkdir(exist_ok=True)
    assets = {}
    for key, values, factor in (("nir", image, 1), ("scl", classes, 2)):
        path = shutil.copyfile(folder / f"{key}.tif", folder / plan.id / f"{key}.tif")
        fill_file(path, values, STORED.row_off // factor, STORED.col_off // factor)
        assets[key] = str(path), TILE.zoom_out(factor)
    # The cover that an item states is that of its whole tile, of which the glacier is a fortieth.
    return make_item(plan, assets, cloud_cover=10 + 50 * cover, sun=(160.0, 45.0))


def fill_file(path: Path, values: np.ndarray, top: int, left: int) -> None:
    """Write pixels at this place into an empty file. The two coarsest overviews repeat them over the whole scene."""
    for level, factor in reversed(list(enumerate(OVERVIEWS))[2:]):
        with rasterio.open(path, "r+", overview_level=level) as file:
            coarse = values[factor // 2 :: factor, factor // 2 :: factor]
            rows = (np.arange(file.height) - top // factor) % coarse.shape[0]
            columns = (np.arange(file.width) - left // factor) % coarse.shape[1]
            file.write(coarse[np.ix_(rows, columns)], 1)
    with rasterio.open(path, "r+") as file:
        file.write(values, 1, window=Window(left, top, values.shape[1], values.shape[0]))


if __name__ == "__main__":
    write_archive(Path(sys.argv[1]), Path(sys.argv[2]))
