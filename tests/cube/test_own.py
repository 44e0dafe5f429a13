"""Images that loaders do not read: the same pixels from any window, and no shift from resampling."""

from pathlib import Path

import numpy as np
import pytest
import rasterio
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.cube._io.rasters import OwnFile
from ogive.scenes.local import local_items

WAVES = np.random.default_rng(2).normal(size=(3, 60)) * np.array([[0.4], [0.4], [3.0]])
WAVES[:2] /= np.maximum(1, np.hypot(*WAVES[:2]) / 0.9)


def surface(box: GeoBox, east: float = 0.0, north: float = 0.0):
    """Waves longer than seven metres that have moved so far, seen by the pixels of a grid."""
    height, width = box.shape
    x = box.affine.c - 600000 + box.affine.a * (np.arange(width) + 0.5) - east
    y = (box.affine.f - 5200000 + box.affine.e * (np.arange(height) + 0.5) - north)[:, None]
    return sum(np.cos(a * x + b * y + phase) for a, b, phase in WAVES.T) * 12 + 125


def photograph(path: Path, box: GeoBox, **moved: float) -> OwnFile:
    how = {"driver": "GTiff", "count": 1, "dtype": "uint8", "height": box.shape[0], "width": box.shape[1]}
    with rasterio.open(path, "w", **how, crs=str(box.crs), transform=box.affine) as file:
        file.write(surface(box, **moved).clip(1, 254).round().astype("u1"), 1)
    return OwnFile(path.stem, str(path), box)


def grid(size: float, pixels: int, left: float = 600000, top: float = 5200000) -> GeoBox:
    return GeoBox((pixels, pixels), Affine(size, 0, left, 0, -size, top), "EPSG:32632")


@pytest.mark.parametrize(
    "whole",
    [
        grid(1, 90, 600010, 5199990),
        grid(1.0002, 90),
        grid(1, 90, 600000.02),
        grid(0.4, 200),
        grid(5.3, 30),
        GeoBox.from_bbox(grid(1, 120).to_crs("EPSG:32633").boundingbox, resolution=1.1),
    ],
    ids=["same", "almost", "beside", "finer", "coarser", "zone"],
)
def test_every_window_is_the_slice_of_the_whole(whole, tmp_path):
    file = photograph(tmp_path / "a.tif", grid(1, 150))
    values = file.read_window(whole, "cubic")
    assert np.isfinite(values).mean() > 0.8
    part = np.s_[7:23, 4:29]
    np.testing.assert_allclose(file.read_window(whole[part], "cubic"), values[part], atol=2e-3)


@pytest.mark.slow
def test_images_of_different_pixels_are_matched_without_a_shift(tmp_path):
    photograph(tmp_path / "2020-07-02.tif", grid(1, 200))
    photograph(tmp_path / "2020-08-02.tif", grid(1, 200, 600000.4, 5200000.3), east=3, north=-2)
    photograph(tmp_path / "2020-09-02.tif", grid(0.31, 640, 600001.1, 5199999.7), east=3, north=-2)
    cube = og.open_cube(local_items(tmp_path))
    # The pixels of most images, not the finest.
    assert float(cube["x"][1] - cube["x"][0]) == 1
    assert cube["resampled"].values.tolist() == [False, True, True]
    pairs = og.make_pairs(cube, days=(1, 90), reference="2020-07-02")
    velocity = og.track(cube, pairs, og.NCC(chip=32, search=6, step=16)).compute()
    way = velocity[["vx", "vy"]] * velocity["date_dt"] / 365
    assert np.isfinite(velocity["vx"]).mean() > 0.9
    np.testing.assert_allclose(way["vx"].mean(("y", "x")), 3, atol=0.02)
    np.testing.assert_allclose(way["vy"].mean(("y", "x")), -2, atol=0.02)
