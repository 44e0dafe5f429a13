"""A cloud mask that takes snow for cloud can be turned off."""

import numpy as np
import pytest
import rasterio
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive import run
from ogive.errors import PairError
from ogive.run.script import script
from support import long

pytestmark = pytest.mark.slow

KERNEL = {"chip": 24, "search": 8, "step": 8}
CLOUD = 22280
VX = 3 * 15 * 365 / 32
"""Three pixels in 32 days."""


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Two Landsat scenes whose quality band says cloud everywhere; their western part is fill."""
    folder = tmp_path_factory.mktemp("snow")
    surface = ndimage.gaussian_filter(np.random.default_rng(0).normal(size=(128, 128)), 1.2) * 3000 + 20_000
    for k, date in enumerate(("20200705", "20200806")):
        image = np.roll(surface, 3 * k, 1)
        image[:, :40] = 0
        for band, values in (("B8", image), ("QA_PIXEL", np.full(image.shape, CLOUD))):
            place = {"crs": "EPSG:32632", "transform": Affine(15, 0, 600_007.5, 0, -15, 5_100_007.5)}
            path = folder / f"LC08_L1TP_194028_{date}_20200823_02_T1_{band}.TIF"
            with rasterio.open(path, "w", "GTiff", 128, 128, 1, dtype="uint16", **place) as file:
                file.write(values.astype("uint16"), 1)
    return folder


def track(cube):
    return og.track(cube, og.make_pairs(cube), og.NCC(**KERNEL))


def test_the_mask_hides_everything(folder):
    assert track(og.open_cube(og.local_items(folder)))["vx"].isnull().all()


@pytest.mark.parametrize("chunked", [False, *long(True)])
def test_without_the_mask_snow_is_tracked_and_fill_is_not(folder, tmp_path, chunked):
    items = og.local_items(folder)
    cubes = og.open_cube(items, cloud_mask=False), og.open_cube(items).drop_vars("mask")
    off, dropped = (track(cube.chunk(y=64, x=64) if chunked else cube) for cube in cubes)
    assert float(off["vx"].compute().median()) == pytest.approx(VX, rel=0.01)
    assert off["vx"][..., :3].isnull().all()
    for _ in range(2):  # the second write finds its own store
        og.write(dropped, tmp_path / "a.zarr", progress=False)
    np.testing.assert_array_equal(og.open_velocity(tmp_path / "a.zarr")["vx"], off["vx"])


def test_a_run_file_turns_the_mask_off(folder, tmp_path):
    path, text = tmp_path / "run.yaml", f"output: out\nsearch: {{source: {folder}}}\nkernel: {KERNEL}\n"
    path.write_text(text)
    with pytest.raises(PairError, match="usable pixels"):
        run.prepare(run.load(path))
    path.write_text(text + "cube: {cloud_mask: false}")
    _, velocity = run.prepare(run.load(path))
    assert float(velocity["vx"].compute().median()) == pytest.approx(VX, rel=0.01)
    assert "cloud_mask=False" in script(run.load(path), {}, None)
