"""The images of `large_scenes.py`, made of the real pair of Yahtse Glacier: GeoTIFFs that are named by their dates."""

from datetime import date, timedelta
from pathlib import Path
from typing import Any

import numpy as np
import rasterio
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ogive.core import grid

FIRST_DATE, INTERVAL_DAYS, PIXEL_M = date(2016, 7, 18), 16, 15.0
"""As in the real pair."""
FASTEST_PX = 4.0
"""Displacement in the middle of the stack's ice stream, from one date to the next."""
OFFSET_PX = 0.2
"""Misregistration of each image of the stack, 1 sigma."""
NOISE_FRACTION = 0.1
"""Noise of each image of the stack, as a fraction of the differences between neighbouring pixels."""


def write_pair(data: Path, folder: Path, side_px: int) -> Path:
    """Write both real images, mirrored at their edges until they fill a square; returns the folder."""
    for k, (pixels, place) in enumerate(_read_yahtse(data)):
        padding = [(0, max(0, side_px - n)) for n in pixels.shape]
        _write_image(folder, k, np.pad(pixels, padding, "symmetric")[:side_px, :side_px], place)
    return folder


def write_stack(data: Path, folder: Path, side_px: int, dates: int) -> Path:
    """Write the first real image as an ice stream carries it east between two banks of rock; returns the folder."""
    pixels, place = _read_yahtse(data)[0]
    texture, rng = pixels.astype(np.float64), np.random.default_rng(0)
    noise = NOISE_FRACTION * np.median(np.abs(np.diff(texture)))
    spline = ndimage.spline_filter(texture, mode="mirror")
    rows, columns = np.indices((side_px, side_px), np.float64)
    shift_px = _shift_across((rows + 0.5) / side_px)
    for k in range(dates):
        down, right = rng.normal(0, OFFSET_PX, 2)
        origins = [rows - down, columns - right - k * shift_px]
        moved = ndimage.map_coordinates(spline, origins, mode="mirror", prefilter=False)
        _write_image(folder, k, np.rint(rng.normal(moved, noise)).clip(1, 65535).astype(np.uint16), place)
    return folder


def true_speed(velocity: xr.Dataset) -> xr.DataArray:
    """The eastward velocity of the stack at the rows of its result [meter/year]."""
    rows = velocity.sizes["y"]
    shift_px = xr.DataArray(_shift_across((np.arange(rows) + 0.5) / rows), dims="y")
    return shift_px * PIXEL_M * grid.YEAR_DAYS / INTERVAL_DAYS


def _shift_across(fraction: NDArray[np.float64]) -> NDArray[np.float64]:
    """Displacement from one date to the next [px] at fractions of the image's height; the middle half is ice."""
    return FASTEST_PX * np.maximum(1 - (4 * fraction - 2) ** 2, 0) ** 2


def _read_yahtse(data: Path) -> list[tuple[NDArray[np.uint16], dict[str, Any]]]:
    images = []
    for path in sorted((data / "imagery/yahtse_landsat8_2016").glob("*_B8_*.TIF")):
        with rasterio.open(path) as file:
            images.append((file.read(1), {"crs": file.crs, "transform": file.transform}))
    return images


def _write_image(folder: Path, number: int, pixels: NDArray[np.uint16], place: dict[str, Any]) -> None:
    """In compressed tiles, as archives have them."""
    folder.mkdir(exist_ok=True)
    path = folder / f"{FIRST_DATE + timedelta(number * INTERVAL_DAYS):%Y%m%d}.tif"
    layout = {"height": pixels.shape[0], "width": pixels.shape[1], "count": 1, "dtype": pixels.dtype, "nodata": 0}
    with rasterio.open(path, "w", "GTiff", tiled=True, compress="deflate", **layout, **place) as file:
        file.write(pixels, 1)
