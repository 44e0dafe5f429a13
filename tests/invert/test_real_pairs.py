"""Series with the errors of real pairs: a short version of `benchmarks/series/real_noise.py`."""

import numpy as np
import pytest
from benchmarks.series import real_noise

import ogive as og

pytestmark = [pytest.mark.long, pytest.mark.real]


@pytest.fixture(scope="module")
def cube(data):
    return real_noise.read_cube(data)


@pytest.mark.parametrize(
    ("world", "months", "years", "gain"),
    [
        ("100 m/yr, few pairs", 12.5, 1.7, 0.82),
        ("20 m/yr, long pairs stuck", 6, 1.4, 0.65),
    ],
)
def test_a_known_flow_on_still_cells(cube, world, months, years, gain):
    scores = real_noise.known(cube, real_noise.WORLDS[world])
    assert scores.loc["months", "RMSE"] < months
    assert scores.loc["years", "RMSE"] < years
    assert scores.loc["months", "gain"] > gain
    assert scores.loc["months", "valid %"] > 90
    assert scores.loc["months", "inside %"] > 90
    assert scores.loc["months", "width"] < 6.5 * scores.loc["months", "RMSE"]
    # Cells share their images, and there are three years: that gives 95 % to within about five points.
    assert scores.loc[["years", "change"], "inside %"].min() > 80


def test_halves_of_ice_whose_long_pairs_stick_agree(cube):
    scores = real_noise.halves(real_noise.moving_cells(cube), 2021)
    assert scores.loc["months", "RMSE"] < 7
    assert scores.loc["years", "RMSE"] < 5.5
    assert scores["inside %"].min() > 80


def test_stuck_pairs_make_no_significant_slowdown(cube):
    pairs = real_noise.select_years(cube.isel(y=slice(25, 29), x=slice(13, 18)), 2021)
    change = og.areas.change(og.invert(pairs, every="MS"), 2022, 2023)
    short = pairs.isel(mid_date=(pairs["date_dt"].values > 30) & (pairs["date_dt"].values <= 120))
    speed = short.groupby("date_center.year").median()
    before, after = (np.hypot(speed["vx"], speed["vy"]).sel(year=year) for year in (2022, 2023))
    is_steady = after > 5 / 6 * before
    assert is_steady.sum() > 5
    assert not (is_steady & change["significant"] & (change["dv"] < -change["v_before"] / 3)).any()
