"""No rule throws away the truth: motions, calendars and bad pairs on which one that looks for outliers can go wrong."""

import numpy as np
import pytest
import xarray as xr

from ogive.invert import invert, screen
from support import long
from support.trials import TRIALS, trial_cube

DAY = np.timedelta64(86400, "s")
SEEN = {"lit summers, stuck": 0.4, "calved": 0.42, "calved early": 0.12, "advanced": 0.2, "under a lake": 0.8}
"""Least share of the windows with a value where pairs say nothing of the others; elsewhere nearly all."""


def compare(series, truth):
    """Distance to the truth in m/yr, the same in errors, and where there are values."""
    start, end = series["time_bnds"].values.T
    away = np.stack([series["vx"].values, series["vy"].values]) - truth(start, end)[:, :, None, None]
    known = np.isfinite(away[0])
    return np.hypot(*away)[known], (np.abs(away) / series["vx_error"].values)[:, known], known


@pytest.mark.parametrize(
    "name",
    [
        "collapse",
        "two sources",
        "lit summers, stuck",
        "quickened",
        "calved",
        *long("pulse", "lit summers", "calved early", "advanced", "under a lake"),
    ],
)
def test_series_holds_the_truth(name):
    velocity, truth = trial_cube(name)
    series = invert(velocity, every="30D")
    away, sigmas, known = compare(series, truth)
    least = SEEN.get(name, 0.97)
    assert least <= known.mean() <= (least + 0.1 if name in SEEN else 1)
    assert (sigmas < 1.96).mean() > 0.93
    assert (sigmas < 4).mean() > 0.995
    assert np.median(away) < 20
    lost = (series["n_screened"] + series["n_rejected"]).values - velocity["wrong"].sum("mid_date").values
    assert (lost < 0.04 * velocity.sizes["mid_date"]).all()


@pytest.mark.parametrize("name", ["two sources", "lit summers", "calved", *long("pulse")])
def test_annual_means_hold_the_truth(name):
    velocity, truth = trial_cube(name, size=2)
    series = invert(velocity, method="annual")
    away, sigmas, known = compare(series, truth)
    start, end = series["time_bnds"].values.T
    assert known.any()
    speed = np.broadcast_to(np.hypot(*truth(start, end))[:, None, None], known.shape)[known]
    assert ((away < 0.03 * speed) | (sigmas < 3).all(axis=0)).all()


@pytest.mark.parametrize("name", TRIALS)
def test_only_pairs_of_water_or_of_hardly_any_displacement_are_screened_out(name):
    velocity, _ = trial_cube(name)
    screened, wrong = screen(velocity)["screened"].values > 0, velocity["wrong"].values
    assert screened[~wrong].mean() < 0.02
    assert screened.any() == (name == "lit summers, stuck" or TRIALS[name].lost[0] < np.inf)
    if name == "lit summers, stuck":
        long = (velocity["acquisition_date_img2"] - velocity["acquisition_date_img1"]).values > 180 * DAY
        assert screened[long].all()


def seasons(summer, winter, begin, end, noise=2.0):
    """Three years of speeds of two levels, seen every 8 days between two days of the year by pairs of up to 48 days."""
    rng = np.random.default_rng(5)
    day = np.arange(0.0, 1096.0)
    way = np.append(0.0, np.cumsum(np.where((day % 365 >= 120) & (day % 365 < 270), summer, winter))) / 365
    images = np.arange(1.0, 1095.0, 8.0)
    images = images[(images % 365 >= begin) & (images % 365 <= end)]
    i, j = np.triu_indices(images.size, 1)
    near = images[j] - images[i] <= 48
    one, two = images[i][near], images[j][near]
    found = np.interp(two, np.arange(way.size), way) - np.interp(one, np.arange(way.size), way)
    span = (two - one)[:, None, None]
    vx, vy = ((share * found[:, None, None] + noise * rng.standard_normal(span.shape)) * 365 / span for share in (1, 0))
    t1, t2 = (np.datetime64("2017-01-01", "s") + (date * 86400).astype("m8[s]") for date in (one, two))
    error = noise * 365 / (two - one)
    velocity = xr.Dataset(
        {
            "vx": (("mid_date", "y", "x"), vx),
            "vy": (("mid_date", "y", "x"), vy),
            "vx_error": ("mid_date", error),
            "vy_error": ("mid_date", error),
        },
        {
            "mid_date": t1 + (t2 - t1) // 2,
            "y": [0.0],
            "x": [0.0],
            "acquisition_date_img1": ("mid_date", t1),
            "acquisition_date_img2": ("mid_date", t2),
        },
    )
    return velocity, way[730] - way[365]


@pytest.mark.parametrize(
    ("method", "begin", "end"), [("adaptive", 60, 330), ("adaptive", 30, 260), ("annual", 100, 330)]
)
def test_a_year_seen_in_part_holds_the_rest_in_its_error(method, begin, end):
    velocity, mean = seasons(200, 120, begin, end)
    year = invert(velocity, method=method, every="YS", start="2018-01-01", end="2019-01-01")
    found, error = float(year["vx"].squeeze()), float(year["vx_error"].squeeze())
    assert abs(found - mean) < 2 * error
    assert 0.02 * mean < error < 0.4 * mean


@pytest.mark.parametrize("method", ["adaptive", "annual"])
def test_a_year_seen_in_summer_only_is_a_gap(method):
    velocity, _ = seasons(200, 120, 150, 260)
    year = invert(velocity, method=method, every="YS", start="2018-01-01", end="2019-01-01")
    assert np.isnan(year["vx"]).all()
    assert (year["flag"] > 0).all()


def test_a_year_seen_whole_has_a_small_error():
    velocity, mean = seasons(200, 120, 0, 366)
    year = invert(velocity, every="YS", start="2018-01-01", end="2019-01-01")
    assert abs(float(year["vx"].squeeze()) - mean) < 3 * float(year["vx_error"].squeeze()) < 0.05 * mean
