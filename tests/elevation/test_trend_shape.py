"""Large change of a glacier is told from a cloud by its shape."""

import numpy as np
import pytest
import xarray as xr

from ogive import elevation
from ogive.elevation._trend import model
from support.dem_stacks import box, make_stack

pytestmark = pytest.mark.slow  # the first one compiles the kernel

ROWS, COLUMNS = np.mgrid[:220, :100] + 0.5
ALONG, ACROSS = (ROWS - 10) / 200, (COLUMNS - 50) / 30
ICE, OUTLINE = (abs(ALONG - 0.5) < 0.5) & (abs(ACROSS) < 1), box(10, 20, 210, 80)
SECTION = ICE * np.cos(ACROSS * np.pi / 2)
TONGUE = -SECTION * np.interp(ALONG, [0, 0.4, 0.85, 1], [0, 0.2, 1, 0])
SURGE = -90 * SECTION * np.sin(2 * np.pi * ALONG)
TWO, FIVE = [0, 10], [0, 2, 5, 7, 10]


def make_valley(years, change, date=-1):
    heights = 2000 - 4 * ROWS + 60 * ACROSS**2 + np.random.default_rng(5).normal(0, 1.5, (len(years), *ICE.shape))
    heights[date] += change
    return make_stack(years, heights, ice=ICE, stable=~ICE)


def fit(dems, **options):
    return elevation.trend(dems, errors=1.5, **options).compute()


def average(rates):
    return elevation.mean_change(rates.drop_vars("stable"), OUTLINE).iloc[0]  # no variogram, which is slow


def smooth_cloud(column):
    return 280 * np.exp(-(np.hypot(ROWS - 100, COLUMNS - column) ** 2) / 200)


@pytest.mark.parametrize(
    ("years", "change"),
    [([0, 70], 250 * TONGUE), ([0, 30], 400 * TONGUE), (TWO, SURGE), (FIVE, SURGE)],
    ids=["250 m in 70 years", "400 m in 30 years", "surge between two", "surge in the last of five"],
)
def test_the_default_mean_holds_a_large_change(years, change):
    truth = np.polyfit(years, np.eye(len(years))[-1], 1)[0] * change[ICE].mean()
    row = average(fit(make_valley(years, change)))
    assert row.dhdt == pytest.approx(truth, abs=0.05)
    assert row.cover > 0.97


def test_a_surge_that_sinks_again_is_no_spike():
    dems = make_valley([0, 2, 4, 6, 8, 12], np.multiply.outer([1.5, 0.8], SURGE), [-2, -1])
    assert np.mean(fit(dems)["count"].values[SURGE > 60] == 6) > 0.97


@pytest.mark.long
def test_thinning_too_wide_to_show_its_shape_needs_time():
    heights, ice = np.multiply.outer([1250, 1000], np.ones((150, 150))), np.ones((150, 150), bool)
    slow, fast = (fit(make_stack([0, span], heights, ice=ice)) for span in (70, 10))
    np.testing.assert_allclose(slow["dhdt"], -250 / 70, rtol=1e-5)
    assert np.isnan(fast["dhdt"]).all()


ON_ICE, OVER_MARGIN = smooth_cloud(50), smooth_cloud(75)
SHARP = 200 * (np.hypot(ACROSS, 4 * ALONG - 2) < 0.8)


@pytest.mark.parametrize(
    ("years", "date", "cloud"),
    [
        (TWO, 0, ON_ICE),
        (TWO, 1, OVER_MARGIN),
        (TWO, 1, SHARP),
        (FIVE, 0, OVER_MARGIN),
        (FIVE, 2, SHARP),
        (FIVE, 4, ON_ICE),
    ],
)
def test_a_cloud_is_removed_with_its_flanks(years, date, cloud):
    rates = fit(make_valley(years, cloud, date))
    assert np.mean(abs(rates["dhdt"].values[ICE & (cloud > 25)]) > 1.5) < 0.01
    assert np.isfinite(rates["dhdt"].values[cloud < 1]).mean() > 0.97


def test_a_low_cloud_on_deep_thinning_is_removed():
    is_cloud = np.hypot(ROWS - 170, COLUMNS - 50) < 8
    rates = fit(make_valley([0, 70], -250 * TONGUE + 60 * is_cloud, 0))
    assert np.isnan(rates["dhdt"].values[is_cloud]).all()


@pytest.mark.long
@pytest.mark.parametrize("years", [TWO, FIVE])
def test_max_rate_holds_for_any_shape_and_what_it_removes_enters_the_error(years):
    rates = fit(make_valley(years, abs(SURGE)), max_rate=2)
    assert (rates["flag"].values[abs(SURGE) > 60] & (model.IMPLAUSIBLE | model.OUTLIERS_REMOVED)).all()
    row, whole = average(rates), average(fit(make_valley(years, abs(SURGE))))
    assert 0.5 * row.dhdt_error < whole.dhdt - row.dhdt < 1.05 * row.dhdt_error
    assert ("was rejected" if years == TWO else "had a height removed") in row.note


def test_the_shape_is_the_same_for_any_tiling():
    dems = make_valley(TWO, 400 * TONGUE + smooth_cloud(60))
    expected = fit(dems)
    assert expected["dhdt"].min() < -35
    assert (expected["flag"] == model.IMPLAUSIBLE).any()
    xr.testing.assert_equal(fit(dems, tile=37), expected)
