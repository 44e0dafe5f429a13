"""Straight glaciers that flow south, as scenes of Sentinel-2 and Landsat or as plain images."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import rasterio
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage

LEFT, TOP, START = 400_020, 5_100_000, pd.Timestamp("2022-06-01T10:30Z")


def _make_texture() -> Any:
    noise = np.random.default_rng(1).normal(size=(512, 512))
    return 8000 + sum(1500 * sigma * ndimage.gaussian_filter(noise, sigma, mode="wrap") for sigma in (1.2, 3.5))


TEXTURE = _make_texture()


@dataclass
class Valley:
    """`glaciers` holds the first column, width [px of 10 m] and speed [m/yr] of each; `power` 2 is a parabola."""

    folder: Path
    glaciers: list[tuple[int, int, float]]
    shape: tuple[int, int] = (144, 240)
    power: int = 6
    misplaced_px: float = 0.0

    def speed(self, x: Any) -> Any:
        columns = (np.asarray(x) - LEFT) / 10
        profiles = (v * (1 - np.abs(2 * (columns - a) / n - 1) ** self.power).clip(0) for a, n, v in self.glaciers)
        return sum(profiles, np.zeros(columns.shape))

    def outlines(self, *numbers: int) -> gpd.GeoDataFrame:
        chosen = [self.glaciers[k] for k in numbers] if numbers else self.glaciers
        boxes = [shapely.box(LEFT + 10 * a, TOP - 10 * self.shape[0], LEFT + 10 * (a + n), TOP) for a, n, _ in chosen]
        ids = [f"RGI2000-v7.0-G-11-{k + 1:05}" for k in range(len(boxes))]
        return gpd.GeoDataFrame({"rgi_id": ids}, geometry=boxes, crs=32632)

    def image(self, day: int, factor: int = 1, name: str = "") -> tuple[Path, GeoBox]:
        """Write the view of a day on pixels of `factor` times 10 m, and return its path and grid."""
        rng, (rows, columns) = np.random.default_rng(day), np.indices(self.shape, float)
        south, east = rng.normal(0, self.misplaced_px, 2)
        moved = self.speed(LEFT + 10 * (columns - east + 0.5)) * day / 3650
        values = ndimage.map_coordinates(TEXTURE, [rows - south - moved, columns - east], mode="grid-wrap")
        if factor > 1:
            values = ndimage.gaussian_filter(values, 0.4 * factor)
            values = values.reshape(self.shape[0] // factor, factor, -1, factor).mean((1, 3))
        grid = GeoBox(values.shape, Affine(10 * factor, 0, LEFT, 0, -10 * factor, TOP), "EPSG:32632")
        path = self.folder / "images" / f"{name or format(START + pd.Timedelta(days=day), '%Y%m%d')}.tif"
        return write(path, values + rng.normal(0, 60 / factor, values.shape), grid), grid

    def images(self, *days: int, factor: int = 1) -> Path:
        for day in days:
            self.image(day, factor)
        return self.folder / "images"

    def sentinel(self, *days: int) -> list[pystac.Item]:
        return [make_sentinel(day, *self.image(day, name=f"s{day}")) for day in days]

    def landsat(self, *days: int) -> list[pystac.Item]:
        return [make_landsat(day, *self.image(day, 3, f"l{day}")) for day in days]


def write(path: Path, values: Any, grid: GeoBox) -> Path:
    path.parent.mkdir(exist_ok=True)
    with rasterio.open(path, "w", "GTiff", grid.width, grid.height, 1, str(grid.crs), grid.affine, "uint16") as file:
        file.write(values.clip(1, 65000).astype("uint16"), 1)
    return path


def make_sentinel(day: int, path: Path, grid: GeoBox, tile: str = "32TLR") -> pystac.Item:
    time = START + pd.Timedelta(days=day)
    about = {"platform": "sentinel-2a", "sat:relative_orbit": 108, "s2:processing_baseline": "05.00"}
    about["earthsearch:boa_offset_applied"] = True
    return _make_item(f"S2A_{tile}_{time:%Y%m%d}_0_L2A", time, "sentinel-2-l2a", about, "nir", path, grid)


def make_landsat(day: int, path: Path, grid: GeoBox) -> pystac.Item:
    time = START + pd.Timedelta(days=day)
    about = {"platform": "landsat-8", "instruments": ["oli"], "landsat:wrs_path": "195", "landsat:wrs_row": "028"}
    return _make_item(f"LC08_L2SP_195028_{time:%Y%m%d}_02_T1", time, "landsat-c2-l2", about, "nir08", path, grid)


def _make_item(
    name: str, time: pd.Timestamp, collection: str, about: dict[str, Any], band: str, path: Path, grid: GeoBox
) -> pystac.Item:
    footprint = grid.geographic_extent
    fields = {"proj:shape": list(grid.shape), "proj:transform": list(grid.affine)[:6]}
    return pystac.Item(
        name,
        footprint.json,
        list(footprint.boundingbox),
        time.to_pydatetime(),
        {"proj:code": str(grid.crs), "eo:cloud_cover": 1, **about},
        collection=collection,
        assets={band: pystac.Asset(str(path), extra_fields=fields)},
    )
