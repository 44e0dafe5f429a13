"""Maps of one long pair, of narrow ice, of misplaced images and with a mask on `v` are right, or empty."""

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
import xarray as xr
from scipy import ndimage

import ogive as og
from ogive.core._velocity.map_variables import Remark
from ogive.testing.velocity_cubes import velocity_cube
from support.own_scenes import texture

pytestmark = pytest.mark.slow

SIDE, WEST, NORTH = 240, 420_000, 5_150_000
ROWS, COLUMNS = np.indices((SIDE, SIDE))


def make_valley(width, moved_px, times, *, contrast=1.0, offsets=None, power=4):
    """Return images of 10 m in which ice flows south between rock, and its outline."""
    rng = np.random.default_rng(0)
    profile = np.clip(1 - np.abs((COLUMNS - 119.5) / (width / 2)) ** power, 0, None)
    rock, ice = texture(ROWS.shape), 5000 + contrast * (texture(ROWS.shape, seed=1) - 5000)
    images = []
    for moved, offset in zip(moved_px, offsets or [(0, 0)] * len(times), strict=True):
        image = np.where(
            profile > 0, ndimage.map_coordinates(ice, [ROWS - moved * profile, COLUMNS], mode="wrap"), rock
        )
        bent = [
            axis + 0.002 * (ndimage.gaussian_filter(texture(ROWS.shape, seed=rng), 15) - 5000)
            for axis in (ROWS, COLUMNS)
        ]
        image = ndimage.map_coordinates(np.roll(image, offset, (0, 1)), bent, mode="wrap")
        images.append(image + rng.normal(0, 60, ROWS.shape))
    centres = 10.0 * np.arange(SIDE) + 5
    coords = {"time": pd.to_datetime(times), "y": NORTH - centres, "x": WEST + centres}
    outline = shapely.box(WEST + 1200 - 5 * width, NORTH - 10 * SIDE, WEST + 1200 + 5 * width, NORTH)
    return xr.DataArray(images, coords, attrs={"crs": "EPSG:32632"}), gpd.GeoSeries([outline], crs=32632)


def match(cube, kernel=None):
    return og.filters.local_median(og.track(cube, og.make_pairs(cube, days=(5, 4000)), kernel).compute())


def select_middle(velocity):
    return velocity.sel(x=slice(WEST + 1150, WEST + 1250)).isel(y=slice(4, -4))


def test_still_ground_stays_on_the_map_of_one_long_pair():
    pairs = match(make_valley(40, [0, 3], ["2019-08-02", "2021-08-01"])[0])
    mean = og.mean_map(pairs)
    is_still = (abs(mean["x"] - WEST - 1200) > 500) & pairs["v"][0].notnull()
    assert (mean["v"].where(is_still) < 1.96 * mean["v_error"]).sum() > 0.95 * is_still.sum() > 300
    assert not (mean["flag"] == og.flags.RANDOM_MATCHES).any()


@pytest.mark.parametrize(("moved_px", "is_doubted"), [(6, False), (0, True)])
def test_only_ice_that_has_hardly_moved_in_ten_years_may_be_stuck(moved_px, is_doubted):
    cube, outline = make_valley(120, [0, moved_px], ["2010-09-02", "2020-08-30"])
    pairs = match(cube)
    middle = select_middle(
        og.mean_map(og.correct.stable_ground(pairs, og.masks.stable(pairs, ice=outline)), ice=outline)
    )
    assert middle["v"].median() == pytest.approx(moved_px, abs=0.2)
    assert ((middle["quality"] & Remark.MAYBE_STUCK > 0) == is_doubted).all()


def test_narrow_ice_is_right_by_default_and_empty_in_square_chips():
    cube, outline = make_valley(16, range(4), pd.date_range("2021-06-05", periods=4, freq="20D"), contrast=0.5)
    by_default = select_middle(og.mean_map(match(cube), ice=outline))
    assert by_default["v"].median() == pytest.approx(146, rel=0.15)  # the mean across the glacier
    square = match(cube, og.NCC())
    mean = og.mean_map(square, ice=outline)
    assert (select_middle(mean)["flag"] == og.flags.TOO_NARROW).all()
    assert select_middle(mean)["v"].isnull().all()
    assert select_middle(og.apply_mean_map(square, mean))["v"].isnull().all()
    assert select_middle(og.invert(square, mean=mean))["v"].isnull().all()


@pytest.mark.parametrize("offset", [(4, -3), (-12, 9)])
def test_rock_on_both_sides_of_the_ice_aligns_misplaced_images(offset):
    cube, _ = make_valley(90, [0, 3], ["2021-06-05", "2021-06-25"], offsets=[(0, 0), offset], power=2)
    pairs = match(cube)
    corrected = og.correct.stable_ground(pairs, og.correct.find_stable_ground(pairs))
    assert select_middle(corrected)["vy"].median() == pytest.approx(-540, rel=0.05)


def test_an_unknown_time_of_day_widens_the_errors():
    cube, _ = make_valley(200, [0, 3], ["2021-06-05 00:00", "2021-06-10 12:00"])
    middle = select_middle(match(cube))
    assert (middle["vy_error_px"] / middle["v"]).median() == pytest.approx(1 / 5.5 / np.sqrt(3), rel=0.1)


@pytest.mark.parametrize("is_lazy", [False, True])
def test_a_mask_on_the_speed_holds(is_lazy, tmp_path):
    pairs = velocity_cube("100")[0].isel(y=slice(4), x=slice(5))
    mean = og.mean_map(pairs)
    if is_lazy:
        pairs, mean = pairs.chunk(), mean.chunk()
    is_kept = (mean["v"] < mean["v"].compute().median()).compute()
    mean["v"], pairs["v"] = mean["v"].where(is_kept), pairs["v"].where(is_kept)
    with rasterio.open(og.export.to_geotiff(mean, tmp_path / "map.tif", variable=["v", "vx", "vy"])) as file:
        assert np.isfinite(file.read([1, 2, 3])).sum() == 3 * is_kept.sum()
    assert og.mosaic(pairs, "median")["vx"].where(~is_kept).count() == 0
    mean.to_netcdf(tmp_path / "map.nc")
    assert og.open_velocity(tmp_path / "map.nc")["vx"].count() == is_kept.sum()
