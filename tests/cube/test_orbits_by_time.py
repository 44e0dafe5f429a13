"""The times of day of a user's cube tell its orbits apart."""

import numpy as np
import pandas as pd
import pytest
import xarray as xr

import ogive as og
from ogive.cube._any_array import as_cube


def make_cube(times, pixel=10.0, **coords):
    metres = pixel * np.arange(8)
    coords |= {"time": pd.to_datetime(times), "y": 5_100_000 - metres, "x": 500_000 + metres}
    return xr.DataArray(np.ones((len(times), 8, 8)), coords, ("time", "y", "x"), attrs={"crs": "EPSG:32632"})


def list_passes(first, days, minutes=0.0):
    """Times that are so many days after the first, and later by so many minutes and a few seconds."""
    seconds = np.random.default_rng(len(first) + len(days)).uniform(-12, 12, len(days)) + 60 * np.asarray(minutes)
    return pd.Timestamp(first) + pd.to_timedelta(days, "D") + pd.to_timedelta(seconds, "s")


FIVE_DAYS = np.arange(0, 30, 5)
YEARS = np.arange(0, 1800, 96)
ORBITS = {
    "five orbits": (10, [list_passes(f"2022-01-0{1 + 3 * k % 5} 13:{k}0", FIVE_DAYS) for k in range(5)]),
    "four dates": (10, [list_passes("2022-07-01 10:20", [0, 10]), list_passes("2022-07-04 10:30", [0, 5])]),
    "midnight": (10, [list_passes("2022-07-01 00:00", FIVE_DAYS), list_passes("2022-07-03 23:50", FIVE_DAYS)]),
    "two in a day": (10, [list_passes("2022-07-01 12:00", FIVE_DAYS), list_passes("2022-07-01 13:40", FIVE_DAYS)]),
    "Sentinel-2A on other days": (
        10,
        [list_passes("2025-07-01 10:20", [0, 2, 5, 10, 12, 15]), list_passes("2025-07-04 10:30", FIVE_DAYS)],
    ),
    "the drift of Landsat 7": (
        15,
        [list_passes(first, YEARS, -YEARS / 40) for first in ("2017-07-01 10:10", "2017-07-08 10:16")],
    ),
}


@pytest.mark.parametrize("case", ORBITS)
def test_each_orbit_gets_one_name_of_its_own(case):
    pixel, orbits = ORBITS[case]
    truth = np.repeat(range(len(orbits)), list(map(len, orbits)))
    names = as_cube(make_cube(np.concatenate(orbits), pixel))["relative_orbit"].values
    np.testing.assert_array_equal(names[:, None] == names, truth[:, None] == truth)


@pytest.mark.parametrize("minutes", [0.2, 5, 120])
def test_daily_images_at_about_one_time_are_no_orbits(minutes):
    times = list_passes("2022-07-01 10:30", np.arange(30), np.random.default_rng(0).uniform(-minutes, minutes, 30))
    assert len(set(as_cube(make_cube(times))["relative_orbit"].values)) == 1


@pytest.mark.parametrize("coords", [{}, {"platform": "sentinel-2b"}])
def test_the_orbits_of_odc_stac_are_read(coords):
    cube = make_cube(["2022-07-01", "2022-07-06", "2022-07-11"], **coords).to_dataset(name="nir")
    pairs = og.make_pairs(cube.assign(sat_relative_orbit=("time", np.float32([65, 108, 65]))), days=(1, 20))
    assert pairs[["i1", "i2"]].values.tolist() == [[0, 2]]
