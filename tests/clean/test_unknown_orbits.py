"""Pairs that may be from two orbits have the error of parallax."""

import numpy as np
import pandas as pd
import pytest
import xarray as xr

import ogive as og
from ogive.clean._error_parts import add_error_parts
from support.own_scenes import save, texture


def match(days, pixel=10.0, **labels):
    metres = pixel * np.arange(64)
    coords = {
        "time": pd.Timestamp("2022-07-03") + pd.to_timedelta(days, "D"),
        "y": 5_100_000 - metres,
        "x": 5e5 + metres,
    }
    images = [texture((64, 64), (0, day // 10)) for day in days]
    cube = xr.DataArray(images, coords, attrs={"crs": "EPSG:32632"}).assign_coords(labels)
    return og.track(cube, og.make_pairs(cube, days=(5, 60)), "ncc").compute()


@pytest.mark.slow
def test_only_pairs_that_are_not_whole_cycles_apart_get_it_and_only_once():
    pairs = add_error_parts(match([0, 12, 30]))
    years = pairs["date_dt"] / 365
    assert dict(zip(pairs["date_dt"].values, (pairs["v_parallax_error"] * years).values.round(3))) == {
        12: 11,
        30: 0,
        18: 11,
    }
    assert ((pairs["vx_error_px"] * years).median(("y", "x")) >= 11).values.tolist() == [True, False, True]
    assert add_error_parts(pairs) is pairs


@pytest.mark.slow
@pytest.mark.parametrize(
    ("days", "options"), [(12, {"pixel": 0.5}), (12, {"relative_orbit": 1}), (16, {"pixel": 15.0})]
)
def test_drones_and_images_of_one_orbit_do_not(days, options):
    assert "v_parallax_error" not in add_error_parts(match([0, days], **options))


@pytest.mark.slow
def test_files_that_are_said_to_share_one_view_do_not(tmp_path):
    for day in (1, 13):
        save(tmp_path / f"202207{day:02}.tif", texture((64, 64), (0, day // 10)))
    for orbit in (None, 1):
        cube = og.open_cube(og.local_items(tmp_path, relative_orbit=orbit))
        pairs = add_error_parts(og.track(cube, og.make_pairs(cube), "ncc"))
        assert ("v_parallax_error" in pairs) == (orbit is None)


def test_the_times_of_a_few_scenes_tell_five_paths_of_landsat_apart():
    paths, cycles = np.array([[0, 1, 2, 3, 4, 0, 1, 3], [0, 0, 0, 0, 1, 5, 5, 5]])
    days = 7 * paths + 8 * cycles + (12 * 3600 + 371 * paths) / 86400
    metres = 15.0 * np.arange(8)
    coords = {
        "time": pd.Timestamp("2022-06-11") + pd.to_timedelta(days, "D"),
        "y": 8.76e6 - metres,
        "x": 4.5e5 + metres,
    }
    cube = xr.DataArray(np.random.default_rng(0).random((8, 8, 8)), coords, attrs={"crs": "EPSG:32633"})
    assert og.make_pairs(cube, days=(5, 60))[["i1", "i2"]].values.tolist() == [[0, 5], [1, 6], [3, 7]]
