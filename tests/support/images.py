"""Folders of images of a straight glacier whose speed is known, for runs that are given nothing but a source."""

from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pandas as pd
import rasterio
import xarray as xr
from affine import Affine
from scipy import ndimage

SHAPE = (256, 256)
Stream = tuple[slice, float]
"""Rows of ice that flows east, and its speed [m/yr]; all else is rock."""
ICE = slice(80, 176)


def valley(speed: float, *, banks: bool = True) -> list[Stream]:
    """One glacier between banks of rock, or ice everywhere."""
    return [(ICE if banks else slice(None), speed)]


def write_images(
    folder: Path,
    days: Sequence[int],
    streams: Sequence[Stream],
    *,
    pixel: float = 10.0,
    shape: tuple[int, int] = SHAPE,
    offset: float = 0.0,
) -> Path:
    """An image on each day after 1 June 1990, misplaced by up to `offset` [px]; a day always gives the same image."""
    folder.mkdir(parents=True, exist_ok=True)
    white = np.random.default_rng(1).normal(size=shape)
    spectrum = np.fft.fft2(sum(s * ndimage.gaussian_filter(white, s, mode="wrap") for s in (1.2, 4.0)))
    for day in days:
        rng = np.random.default_rng(day)
        misplaced = rng.uniform(-offset, offset, 2)
        image = np.zeros(shape)
        for rows, speed in [(slice(None), 0.0), *streams]:
            shift = misplaced + np.array([0, speed * day / 365 / pixel])
            image[rows] = np.fft.ifft2(ndimage.fourier_shift(spectrum, shift)).real[rows]
        path = folder / f"{pd.Timestamp('1990-06-01') + pd.Timedelta(days=day):%Y%m%d}.tif"
        place = {"crs": "EPSG:32632", "transform": Affine(pixel, 0, 420000, 0, -pixel, 5150000)}
        with rasterio.open(path, "w", "GTiff", shape[1], shape[0], 1, dtype="uint16", **place) as file:
            file.write((8000 + 1000 * image + rng.normal(0, 20, shape)).astype("uint16"), 1)
    return folder


def speed_of(velocity: xr.Dataset, rows: slice = ICE) -> float:
    """Median `vx` of the cells of 8 px along the middle of these rows of the images [m/yr]."""
    middle = (rows.start + rows.stop) // 16
    return float(np.nanmedian(velocity["vx"].isel(y=slice(middle - 2, middle + 2))))
