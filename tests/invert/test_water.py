"""Open water has no velocity, and ice that is hard to measure keeps its own."""

from dataclasses import replace
from itertools import product

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive import flags
from ogive.invert import Screening, screen, screening
from ogive.invert._water import _median_around
from ogive.validate._why import coverage
from support import long
from support.synthetic.fronts import START, Front

RETREAT, ALWAYS = Front(water=(500, np.inf)), Front(water=(-np.inf, np.inf))
WATER = {
    "retreat": RETREAT,
    "always": ALWAYS,
    "one summer": Front(water=(500, 620)),
    "one season of images": replace(ALWAYS, days=90),
    "retreat, 15 m of noise": replace(RETREAT, noise=15.0),
    "no triangles": replace(RETREAT, steps=(1, 3, 5)),
    "chain": replace(RETREAT, steps=(1,)),
    "search around a prior": replace(RETREAT, speed=2000.0, centred=True),
}
ICE = {
    "three times the stated noise": Front(noise=15.0, stated=5.0),
    "rock, twice the stated noise": Front(speed=0.0, noise=10.0, stated=5.0),
    "rock, half a pixel of unstated noise": Front(speed=0.0, stated=0.5),
    "40 % outliers": Front(outliers=0.4),
    "surge": Front(speed=50.0, jump=5000.0, repeat=30),
}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "method"), [*((name, "adaptive") for name in WATER), ("retreat", "ticoi")])
def test_months_of_water_have_no_value_and_months_of_ice_keep_theirs(name, method):
    front = WATER[name]
    series = og.invert(front.pairs(cells=20), method=method)
    water, valid = front.water_fraction(series["time_bnds"].values), series["vx"].notnull().values
    assert valid[water == 1].mean() < 0.01
    assert (series["flag"].values[water == 1] == flags.RANDOM_MATCHES).mean() > 0.9
    np.testing.assert_array_equal(flags.invalid(series["flag"]), ~valid)
    if (water == 0).any():
        ice = og.invert(replace(front, water=(np.inf, np.inf)).pairs(cells=20), method=method)["vx"].notnull().values
        assert valid[water == 0].mean() > 0.9 * ice[water == 0].mean() > 0.8


@pytest.mark.long
def test_water_does_not_spoil_the_ice_before_it():
    front = WATER["retreat, 15 m of noise"]
    series = og.invert(front.pairs(cells=50))
    ice = front.water_fraction(series["time_bnds"].values) == 0
    error = (series["vx"].values[:, 0] - front.velocity(series["time_bnds"].values)[0][:, None])[ice]
    never = og.invert(replace(front, water=(np.inf, np.inf)).pairs(cells=50))["vx"].values[ice, 0] - 0.8 * front.speed
    assert np.sqrt(np.nanmean(error**2)) < min(1.4 * np.sqrt(np.nanmean(never**2)), 25)
    assert 0.9 < (abs(error) < 1.96 * series["vx_error"].values[ice, 0]).mean() <= 1


@pytest.mark.slow
def test_years_of_water_have_no_mean_and_no_trend():
    noise = 15.0
    years = og.invert(Front(water=(400, np.inf), noise=noise, days=1500).pairs(cells=10), method="annual")
    assert years["vx"][0].notnull().all()
    assert (years["flag"][1:] == flags.RANDOM_MATCHES).all()
    assert years["vx"][1:].isnull().all()
    assert years["dv_dt"].isnull().all()
    never = og.invert(replace(ALWAYS, noise=noise).pairs(cells=10), method="annual")
    assert all(never[name].isnull().all() for name in ("vx", "v0", "v_amp"))


@pytest.mark.slow
@pytest.mark.parametrize("name", [*list(ICE)[::2], *long(*list(ICE)[1::2])])
def test_ice_that_is_hard_to_measure_is_no_water(name):
    assert og.invert(ICE[name].pairs(cells=40))["vx"].notnull().mean() > 0.95


def test_misregistered_images_are_no_water():
    """Two pixels that no error states, on rock: the pairs scatter like water, but their triangles close."""
    pairs = Front(speed=0.0, noise=1.0).pairs(cells=10)
    first, second = (((pairs[f"acquisition_date_img{k}"] - START).dt.days.values + 3) for k in (1, 2))
    for name, shifts in zip(("vx", "vy"), np.random.default_rng(1).normal(0, 20, (2, 1100)), strict=True):
        pairs[name] += ((shifts[second] - shifts[first]) * 365 / (second - first))[:, None, None]
    assert (screen(pairs)["screened"] != 0).mean() < 0.02


def test_the_size_of_a_pixel_sets_the_least_scatter_of_water():
    pairs = replace(ALWAYS, noise=0.2, search=4.0).pairs(cells=4)
    assert og.invert(pairs)["vx"].notnull().all()
    drone = pairs.assign_attrs(provenance='{"cube": {"pixel_size": 0.5}}')
    assert og.invert(drone)["vx"].isnull().all()


def test_screen_and_counts_name_the_same_pairs():
    pairs = RETREAT.pairs(cells=6)
    reasons, series = screen(pairs)["screened"], og.invert(pairs)
    on_water = pairs["acquisition_date_img2"] >= START + np.timedelta64(500, "D")
    assert (reasons[on_water] == screening.RANDOM_MATCH).all()
    assert (reasons[~on_water] != 0).mean() < 0.02  # one image in fifty
    np.testing.assert_array_equal(series["n_screened"], (reasons != 0).sum("mid_date"))
    assert (series["n_pairs"] == pairs.sizes["mid_date"]).all()


def test_why_names_water():
    series = og.invert(
        xr.concat(
            [RETREAT.pairs(cells=4)[{"x": [0, 1]}], ALWAYS.pairs(cells=4)[{"x": [2, 3]}]], "x", data_vars="minimal"
        )
    )
    x, y = series["x"].values, float(series["y"][0])
    assert "random, as on open water" in og.why(series, x[0], y, time="2020-06-01")
    assert "water" not in og.why(series, x[0], y, time="2018-06-01")
    assert "0 of 36 time windows have a velocity. In 36 time windows the matches are random" in og.why(series, x[2], y)
    assert coverage(series)[1:] == ["2 cells with random matches only, as on open water."]


@pytest.mark.parametrize("off", [None, Screening(dt_max=None)])
def test_the_test_can_be_turned_off(off):
    assert (og.invert(ALWAYS.pairs(cells=2), screening=off)["n_screened"] == 0).all()


@pytest.mark.slow
def test_a_cell_depends_on_no_other_and_not_on_the_order_of_the_pairs():
    pairs = replace(RETREAT, noise=15.0).pairs(cells=7)
    whole = og.invert(pairs)
    assert 0.3 < whole["vx"].notnull().mean() < 0.6
    xr.testing.assert_identical(og.invert(pairs.chunk(x=2)).compute(), whole)
    shuffled = pairs.isel(mid_date=np.random.default_rng(0).permutation(pairs.sizes["mid_date"]))
    xr.testing.assert_identical(og.invert(shuffled)["flag"], whole["flag"])


@pytest.mark.slow
def test_the_median_of_the_neighbours():
    values = np.random.default_rng(0).integers(0, 9, (300, 7)).astype(float)
    for row, skipped in product(range(300), range(7)):
        assert _median_around.py_func(values, row, 0, skipped) == np.median(np.delete(values[row], skipped))
