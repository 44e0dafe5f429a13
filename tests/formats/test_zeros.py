"""Zeros that stand for gaps in the velocities of others become gaps."""

import numpy as np
import pytest
import rasterio
from affine import Affine

import ogive as og

pytestmark = pytest.mark.slow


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


def test_a_file_with_a_patch_has_gaps_wherever_it_has_zeros(patchy, tmp_path):
    patchy[:, 30, 30] = 0
    velocity = write_map(tmp_path / "map.tif", patchy)
    assert velocity["vx"].chunks
    assert float(velocity["v"].mean()) == pytest.approx(155.6, abs=1)
    np.testing.assert_array_equal(velocity["vy"][0].isnull(), patchy[0] == 0)
    np.testing.assert_array_equal(velocity["flag"][0], np.where(patchy[0] == 0, og.flags.NO_DATA, 0))


def test_single_zeros_are_gaps_without_any_patch(tmp_path):
    values = np.random.default_rng(0).normal(110, 5, (2, 40, 40)).astype(np.float32)
    values[:, ::3, ::4] = 0
    np.testing.assert_array_equal(write_map(tmp_path / "map.tif", values)["v"][0].isnull(), values[0] == 0)


def test_so_has_a_cube(patchy, tmp_path):
    write_map(tmp_path / "map.tif", patchy).fillna(0).drop_vars("flag").to_netcdf(tmp_path / "cube.nc")
    assert float(og.open_velocity(tmp_path / "cube.nc")["v"].mean()) == pytest.approx(155.6, abs=1)


def test_rounded_noise_and_flow_along_one_axis_keep_their_zeros(patchy, tmp_path):
    rounded = np.random.default_rng(0).normal(0, 1, (2, 40, 40)).round().astype(np.int16)
    assert write_map(tmp_path / "rounded.tif", rounded)["v"].notnull().all()
    rounded[:, :10] = 0
    assert write_map(tmp_path / "filled.tif", rounded)["v"][0, 13:].notnull().all()
    assert write_map(tmp_path / "filled.tif", rounded)["v"][0, :10].isnull().all()
    assert write_map(tmp_path / "east.tif", np.stack([patchy[0] + 1, 0 * patchy[1]]))["v"].notnull().all()
