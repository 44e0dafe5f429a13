"""Ice maps of Huascarán against its inventory, and of spectra that Aberle and others labelled."""

import numpy as np
import pytest
import xarray as xr
from benchmarks.structure import labelled_ice
from scipy import ndimage

import ogive as og
from ogive.structure import draw_outlines, map_ice

pytestmark = [pytest.mark.long, pytest.mark.real(labelled_ice.HUASCARAN, labelled_ice.POINTS)]


@pytest.fixture(scope="module")
def cube(data):
    return labelled_ice.open_huascaran(data)


@pytest.fixture(scope="module")
def inventory(data):
    return data / labelled_ice.HUASCARAN / "outlines.gpkg"


def test_outlines_beat_the_best_scene_of_the_plain_ratio(data):
    scores = labelled_ice.score_huascaran(data)
    assert scores["IoU"]["plain ratio, best scene"] == pytest.approx(0.745, abs=0.002)
    assert scores["IoU"]["ogive"] > 0.77
    assert scores["found"]["ogive"] > 87
    assert scores["outside"]["ogive"] < 0.2
    assert abs(scores["area"]["ogive"] - 46.9) < scores["error"]["ogive"] < 3.5


def test_labelled_ice_is_found_and_water_and_rock_are_not(data):
    percent = labelled_ice.score_points(data).loc["ogive"]
    assert (percent[["ice", "snow", "shaded_snow"]] > [93, 98, 98]).all()
    assert (percent[["rock", "water"]] < 1.5).all()


@pytest.mark.parametrize("haze", [0, 0.03])
def test_shaded_rock_and_lakes_are_no_ice(cube, inventory, haze):
    """They are model-labelled: what is dark in the scene with the longest shadows, and 300 m from any glacier."""
    scene = cube.isel(time=[0])
    band = scene["image"][0].to_dataset("band")
    is_far = ndimage.distance_transform_edt(~og.masks.outlines(inventory, cube).values) > 10
    is_dark = is_far & (band["red"] < 0.05).values & (band["swir16"] < 0.04).values
    wavelength = xr.DataArray([0.48, 0.66, 0.83, 1.65], {"band": labelled_ice.BANDS})
    hazy = scene.assign(image=scene["image"] + haze * (0.66 / wavelength) ** 3)
    assert is_dark.sum() > 2000
    assert (map_ice(hazy, months=[7], min_scenes=1)["ice"].values[is_dark] == 1).mean() < 0.01


def test_the_silty_lakes_of_llanganuco_are_no_ice(cube):
    valley = cube.isel(y=slice(75), x=slice(120))
    assert (valley["image"].sel(band="swir16").median("time") < 0.02).sum() > 900
    assert draw_outlines(map_ice(valley, months=labelled_ice.DRY_SEASON)).empty


@pytest.mark.parametrize("has_inventory", [False, True])
def test_the_error_holds_the_ice_that_made_up_clouds_hide(cube, inventory, has_inventory):
    cover = map_ice(cube, months=labelled_ice.DRY_SEASON)
    cloud = ndimage.gaussian_filter(np.random.default_rng(0).normal(size=cover["ice"].shape), 8)
    hidden = cover.assign(ice=cover["ice"].where(cloud < np.quantile(cloud, 0.75), 255))
    table = draw_outlines(hidden, inventory=inventory if has_inventory else None)
    lost = draw_outlines(cover)["area"].sum() - table["area"].sum()
    assert 7 < lost < table["area_error"].sum() < 1.5 * lost
