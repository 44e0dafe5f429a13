"""Zeros that stand for gaps in the velocities of others get a warning."""

import numpy as np
import pytest
import rasterio
from affine import Affine

import ogive as og

pytestmark = pytest.mark.slow

WARNING = "patches of exact zeros"


def write_map(path, values, nodata=None):
    transform = Affine(100, 0, 500_000, 0, -100, 5_100_000)
    with rasterio.open(path, "w", "GTiff", 40, 40, 2, "EPSG:32632", transform, values.dtype, nodata) as file:
        file.write(values)
        file.descriptions = ("vx", "vy")
    return og.open_velocity(path, units="m/yr", dates=("2020-01-01", "2021-01-01"))


@pytest.fixture
def patchy():
    values = np.random.default_rng(0).normal(110, 5, (2, 40, 40)).astype(np.float32)
    values[:, :15] = 0
    return values


def test_a_patch_gets_a_warning_whose_fix_works(patchy, tmp_path, caplog):
    velocity = write_map(tmp_path / "map.tif", patchy)
    assert caplog.text.count(WARNING) == 1
    assert "37.5 %" in caplog.text
    assert float(velocity["v"].mean()) == pytest.approx(97, abs=1)
    assert "mask the vectors whose speed is 0" in caplog.text
    assert float(og.mosaic(velocity.where(velocity["v"] != 0))["v"].mean()) == pytest.approx(155.6, abs=1)


def test_a_cube_gets_it_too(patchy, tmp_path, caplog):
    cube = write_map(tmp_path / "map.tif", patchy)
    cube.to_netcdf(tmp_path / "cube.nc")
    caplog.clear()
    og.open_velocity(tmp_path / "cube.nc")
    assert WARNING in caplog.text


def test_declared_gaps_rounded_noise_and_flow_along_one_axis_get_none(patchy, tmp_path, caplog):
    write_map(tmp_path / "declared.tif", patchy, nodata=0)
    write_map(tmp_path / "rounded.tif", np.random.default_rng(0).normal(0, 1, (2, 40, 40)).round().astype(np.int16))
    write_map(tmp_path / "east.tif", np.stack([patchy[0] + 1, 0 * patchy[1]]))
    assert WARNING not in caplog.text
