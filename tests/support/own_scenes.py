"""Small image files with a known shift."""

import datetime as dt
import warnings
from pathlib import Path
from typing import Any

import numpy as np
import rasterio
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage

GRID = GeoBox((64, 64), Affine(10, 0, 600000, 0, -10, 6700000), "EPSG:32632")


def texture(shape: tuple[int, int], shift: tuple[int, int] = (0, 0), seed: int = 0) -> Any:
    """A random surface whose features are moved by whole pixels, down and to the right."""
    surface = ndimage.gaussian_filter(np.random.default_rng(seed).normal(size=shape), 1.5, mode="wrap")
    return np.roll(5000 + 500 * surface / surface.std(), shift, (0, 1))


def save(path: Path, values: Any, transform: Affine = GRID.affine, nodata: int | None = None) -> None:
    """Write a GeoTIFF of one band."""
    path.parent.mkdir(parents=True, exist_ok=True)
    profile = {"driver": "GTiff", "count": 1, "dtype": "uint16", "crs": "EPSG:32632", "transform": transform}
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", rasterio.errors.NotGeoreferencedWarning)
        with rasterio.open(path, "w", height=values.shape[0], width=values.shape[1], nodata=nodata, **profile) as file:
            file.write(values.astype("uint16"), 1)


def sentinel(day: int, band: str) -> str:
    """The name of a Sentinel-2 file, so many days after 1 June 2020."""
    date = f"{dt.date(2020, 6, 1) + dt.timedelta(day):%Y%m%d}"
    return f"S2B_MSIL2A_{date}T104619_N0500_R051_T32VNM_{date}T130000_{band}.tif"
