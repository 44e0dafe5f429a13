"""The times of day of a user's cube tell its orbits apart."""

import numpy as np
import pandas as pd
import pytest
import xarray as xr

import ogive as og
from ogive.cube._any_array import as_cube
from support import LONG


def make_cube(times, pixel=10.0, **coords):
    metres = pixel * np.arange(8)
    coords |= {"time": pd.to_datetime(times), "y": 5_100_000 - metres, "x": 500_000 + metres}
    return xr.DataArray(np.ones((len(times), 8, 8)), coords, ("time", "y", "x"), attrs={"crs": "EPSG:32632"})


def list_passes(first, days, minutes=0.0):
    """Times that are so many days after the first, and later by so many minutes and a few seconds."""
    seconds = np.random.default_rng(len(first) + len(days)).uniform(-12, 12, len(days)) + 60 * np.asarray(minutes)
    return pd.Timestamp(first) + pd.to_timedelta(days, "D") + pd.to_timedelta(seconds, "s")


FIVE_DAYS = np.arange(0, 30, 5)
EIGHT_DAYS = np.arange(0, 112, 8)
THREE = np.add.outer(np.arange(0, 120, 10), [0, 2, 5]).ravel()
"""The days on which Sentinel-2C, 2A and 2B fly one orbit."""
ALETSCH = "2025-05-25 10:28:25", "2025-05-28 10:38:25"
"""Orbits 65 and 108. On 30 May, 2B flies the first and 2A the second."""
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
    "three satellites on two orbits": (10, [list_passes(first, THREE) for first in ALETSCH]),
    "three satellites on five orbits": (
        10,
        [list_passes(f"2025-05-01 13:{k}0", THREE + 3 * k) for k in range(5)],
    ),
    "three satellites at midnight": (10, [list_passes("2025-05-01 23:50", THREE), list_passes("2025-05-05", THREE)]),
    "two satellites, then three": (10, [list_passes(first, [*(FIVE_DAYS - 365), *THREE]) for first in ALETSCH]),
    "three satellites at 30 m": (30, [list_passes(first, THREE) for first in ALETSCH]),
    "Landsat at 10 m": (10, [list_passes(first, EIGHT_DAYS) for first in ("2023-06-01 10:10", "2023-06-08 10:16")]),
    "Landsat at 20 m in 2025": (
        20,
        [list_passes(first, EIGHT_DAYS) for first in ("2025-06-01 10:10", "2025-06-08 10:16")],
    ),
    "Landsat 7 at the time of Landsat 8's next path": (
        15,
        [list_passes(first, 2 * EIGHT_DAYS) for first in ("2014-06-01 10:10", "2014-06-16 10:10")],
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


@pytest.mark.parametrize("coords", [{}, {"platform": "sentinel-2"}])
def test_the_starts_of_strips_do_not_join_two_orbits_in_the_course_of_a_year(coords):
    """In summer, a strip begins eight minutes earlier than in winter: nearly when the neighbouring orbit's does."""
    days = np.add.outer(np.arange(0, 370, 10), [0, 2, 5]).ravel()
    minutes = -4 * np.cos(2 * np.pi * (days - 25) / 365)
    times = np.concatenate([list_passes(first, days, minutes) for first in ALETSCH])
    pairs = og.make_pairs(make_cube(np.sort(times), **coords), days=(5, 400))
    truth = np.repeat([65, 108], days.size)[np.argsort(times)]
    np.testing.assert_array_equal(truth[pairs["i1"]], truth[pairs["i2"]])
    assert len(pairs) > 0.9 * days.size * (days.size - 1)


def test_dates_alone_suffice_where_the_satellites_are_named():
    dates = np.concatenate([pd.Timestamp(first[:10]) + pd.to_timedelta(THREE, "D") for first in ALETSCH])
    platforms = np.tile(["sentinel-2c", "sentinel-2a", "sentinel-2b"], dates.size // 3)
    names = as_cube(make_cube(dates, platform=("time", platforms)))["relative_orbit"].values
    assert [set(orbit) for orbit in np.split(names, 2)] == [{"day 2 of 5"}, {"day 5 of 5"}]


def pair_dates(orbits, share=1.0, seed=0, **coords):
    """Pair a share of the passes of some orbits by their dates; return the true orbits (2, pairs), and the scenes."""
    dates = np.concatenate([pd.Timestamp("2025-05-25") + pd.to_timedelta(days, "D") for days in orbits])
    truth = np.repeat(range(len(orbits)), list(map(len, orbits)))
    shuffled = np.random.default_rng(seed).permutation(dates.size)[: round(share * dates.size)]
    kept = shuffled[np.unique(dates[shuffled], return_index=True)[1]]  # one file for each day
    pairs = og.make_pairs(make_cube(dates[kept], **coords), days=(1, 400))
    scenes = pairs[["i1", "i2"]].to_numpy().T
    return truth[kept][scenes], np.unique(scenes).size / kept.size


@pytest.mark.parametrize("coords", [{}, {"platform": "sentinel-2"}])
@pytest.mark.parametrize(
    ("orbits", "share_paired"),
    [
        pytest.param([THREE], 1.0, id="one orbit"),
        pytest.param([THREE, THREE + 3], 0.59, id="two orbits"),
        pytest.param([THREE, THREE + 3, THREE + 6], 0.42, id="three orbits"),
        pytest.param([np.r_[FIVE_DAYS - 365, THREE] + k for k in (0, 3)], 0.66, id="also a year before"),
        pytest.param([FIVE_DAYS - 365, FIVE_DAYS - 362], 1.0, id="only a year before"),
    ],
)
def test_dates_alone_never_join_two_orbits(orbits, share_paired, coords):
    (first, second), share = pair_dates(orbits, **coords)
    np.testing.assert_array_equal(first, second)
    assert share == pytest.approx(share_paired, abs=0.02)


@pytest.mark.slow
def test_dates_alone_join_no_orbits_under_clouds():
    for seed in range(30 if LONG else 4):
        (first, second), _ = pair_dates([THREE, THREE + 3], 0.3, seed)
        np.testing.assert_array_equal(first, second)


def test_resampled_landsat_is_not_taken_for_sentinel_2():
    pixel, orbits = ORBITS["Landsat at 20 m in 2025"]
    assert {name[-4:] for name in as_cube(make_cube(np.concatenate(orbits), pixel))["relative_orbit"].values} == {
        "of 8"
    }


@pytest.mark.parametrize("year", [2022, 2025])
@pytest.mark.parametrize("minutes", [0.2, 5, 120])
def test_daily_images_at_about_one_time_are_no_orbits(minutes, year):
    times = list_passes(f"{year}-07-01 10:30", np.arange(30), np.random.default_rng(0).uniform(-minutes, minutes, 30))
    assert len(set(as_cube(make_cube(times))["relative_orbit"].values)) == 1


@pytest.mark.parametrize("coords", [{}, {"platform": "sentinel-2b"}])
def test_the_orbits_of_odc_stac_are_read(coords):
    cube = make_cube(["2022-07-01", "2022-07-06", "2022-07-11"], **coords).to_dataset(name="nir")
    pairs = og.make_pairs(cube.assign(sat_relative_orbit=("time", np.float32([65, 108, 65]))), days=(1, 20))
    assert pairs[["i1", "i2"]].values.tolist() == [[0, 2]]
