"""The benchmarks give autoRIFT a fair chance on small images, and on those that were cut to an outline."""

import json
import os
import runpy
import subprocess
import sys
from types import SimpleNamespace

import numpy as np
import pytest
import rasterio
from scipy import ndimage

from support import ROOT

WORKER = ROOT / "benchmarks/matching/real_pairs_autorift.py"
SETTINGS = {"chips": (16, 32, 64), "spacing": 8, "centre": 4}


@pytest.fixture
def images():
    """A texture of 200 x 160 px that moves 2 px down and 3 px to the right, with no data left of column 40."""
    texture = 1000 + 500 * ndimage.gaussian_filter(np.random.default_rng(0).normal(size=(200, 160)), 1)
    pair = np.array([texture, np.roll(texture, (2, 3), (0, 1))], np.float32)
    pair[:, :, :40] = 0
    return pair


def test_a_small_image_is_padded_and_its_gaps_are_filled(images, monkeypatch):
    class Tracker(SimpleNamespace):
        SearchLimitX = SearchLimitY = 25
        preprocess_filt_hps = uniform_data_type = staticmethod(lambda: None)

        def runAutorift(self):
            self.Dx = self.Dy = np.where(self.SearchLimitX > 0, 1.0, np.nan)

    tracker = Tracker()
    peers = {
        "autoRIFT": SimpleNamespace(autoRIFT=lambda: tracker),
        "cv2": object(),
        "osgeo": SimpleNamespace(gdal=object()),
    }
    for name, module in peers.items():
        monkeypatch.setitem(sys.modules, name, module)
    dx, _ = runpy.run_path(str(WORKER))["track"](images, **SETTINGS)
    assert min(tracker.xGrid.shape) >= 384 // 8
    assert tracker.I1.min() > 0
    np.testing.assert_array_equal(tracker.I1[:200, 40:160], images[0][:, 40:])
    assert dx.shape == (25, 20)
    assert np.isnan(dx[:, :5]).all()
    assert np.isfinite(dx[:, 5:]).all()


@pytest.mark.skipif("AUTORIFT_PYTHON" not in os.environ, reason="AUTORIFT_PYTHON names no Python with autoRIFT")
def test_autorift_finds_the_shift_of_a_small_image(images, tmp_path):
    files = [str(tmp_path / f"{k}.tif") for k in (1, 2)]
    place = {"crs": 32632, "transform": rasterio.Affine(10, 0, 500_000, 0, -10, 5_100_000)}
    for name, pixels in zip(files, images, strict=True):
        with rasterio.open(name, "w", "GTiff", 160, 200, 1, dtype="float32", **place) as file:
            file.write(pixels, 1)
    job = {"files": files, "output": str(tmp_path / "shifts.npz"), **SETTINGS}
    subprocess.run([os.environ["AUTORIFT_PYTHON"], WORKER], input=json.dumps([job]).encode(), check=True)
    with np.load(job["output"]) as shifts:
        is_right = np.hypot(shifts["dx"] - 3, shifts["dy"] - 2) < 0.2
    assert is_right[:, 5:].mean() > 0.7
