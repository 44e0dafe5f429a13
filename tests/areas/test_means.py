"""Means over polygons, lines and gates: their values, their errors, and their gaps."""

import logging

import numpy as np
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive import flags
from ogive.areas._footprint import footprint
from ogive.clean._correlation import ATTRIBUTES
from ogive.errors import MaskError, ParameterError
from ogive.testing.correlated import Bend
from support.areas import CELL, COLUMNS, CORRELATION, GRID, ROWS, SIDE, at, box, pairs, series

TIMES = np.arange(24)[:, None, None]
RAMP = 20.0 + 10.0 * COLUMNS


def mean(dataset, place=None, **options):
    return og.areas.mean(dataset, box() if place is None else place, **options).isel(name=0)


@pytest.mark.parametrize("geobox", [GRID, GRID.flipy()], ids=["north up", "south up"])
def test_cells_count_by_their_exact_share_of_the_area(geobox):
    ring = shapely.Point(at(4.3, 9.1)).buffer(770).difference(shapely.Point(at(5, 9)).buffer(210))
    shape = ring.union(shapely.Point(at(20.5, 20.2)).buffer(30))
    cells = footprint(shape, geobox)
    squares = [geobox[r : r + 1, c : c + 1].extent.geom for r, c in zip(cells.rows, cells.columns)]
    np.testing.assert_allclose(
        cells.weights, shapely.area(shapely.intersection(shape, squares)) / shape.area, atol=1e-9
    )
    assert cells.weights.sum() == pytest.approx(shape.intersection(geobox.extent.geom).area / shape.area)


def test_the_mean_of_a_ramp_is_its_value_in_the_middle():
    means = mean(series(RAMP, -30.0), box(2.5, 3.2, 11.5, 7.9))
    np.testing.assert_allclose(means["vx"], 85.0, rtol=1e-6)
    np.testing.assert_allclose(means["vy"], -30.0, rtol=1e-6)
    assert (means["cover"] == 1).all()
    assert means["area"] == pytest.approx(9 * 4.7 * CELL**2)


@pytest.mark.slow
def test_a_gate_gives_the_flow_to_its_right():
    data, line = series(100.0, 40.0), [at(3, 20), at(9, 12)]
    assert mean(data, line)["v_normal"][0] == pytest.approx(0.8 * 100 - 0.6 * 40)
    assert mean(data, line[::-1])["v_normal"][0] == pytest.approx(-56)
    assert mean(data, line)["length"] == pytest.approx(1000)
    # The flux does not depend on the way between the ends, also along the borders of cells and beyond the grid.
    bent = mean(data, [line[0], at(3, 12), line[1]])
    assert bent["v_normal"][0] * bent["length"] == pytest.approx(56_000)
    leaving = mean(data, [at(5, 16), at(5, -4)])
    assert (leaving["v_normal"][0], leaving["cover"][0]) == pytest.approx((100, 0.8))
    assert mean(data, [at(5, -4), at(5, 16)])["v_normal"][0] == pytest.approx(-100)


@pytest.mark.parametrize("side", [1, 6, 32])
def test_the_error_is_that_of_the_covariance_with_registration_added_whole(side):
    y, x = CELL * np.indices((side, side)).reshape(2, -1)
    expected = np.sqrt(10.0**2 * CORRELATION.at(y[:, None] - y, x[:, None] - x).mean() + 3.0**2)
    means = mean(pairs(100.0, [[0, 10]], noise=10.0, registration=3.0), box(0, 0, side, side))
    assert (means["vx_error"].item(), means["v_error"].item()) == pytest.approx((expected, expected), rel=1e-5)


@pytest.mark.slow
def test_noise_averages_out_of_the_speed_and_a_bend_does_not():
    slow = Bend(speed=0.0, shift=0.0, cloudy=0.0, longest=50.0).pairs(0)
    means = mean(slow, Bend().geobox.extent.geom)
    assert means["v"].mean() < 0.4 * np.hypot(slow["vx"], slow["vy"]).mean()
    assert means["v"].values.mean() == pytest.approx(np.hypot(means["vx"], means["vy"]).values.mean(), rel=0.1)
    assert (means["v"] < 1.96 * means["v_error"]).mean() > 0.9
    # An ice cap: its mean vector is zero.
    angle, noise = np.arctan2(15.5 - ROWS, COLUMNS - 15.5), np.random.default_rng(0).normal(0, 10, (2, 24, SIDE, SIDE))
    cap = mean(series(50 * np.cos(angle) + noise[0], 50 * np.sin(angle) + noise[1], error=10.0))
    assert abs(cap["vx"]).max() < 1.5
    assert cap["v"].mean() == pytest.approx(50, rel=0.02)


@pytest.mark.slow
def test_the_other_pairs_show_the_bend_that_one_noisy_pair_cannot():
    bend = Bend(speed=40.0, shift=0.0, cloudy=0.0, longest=35.0)
    data = bend.pairs(0)
    truth = np.hypot(*bend.velocity(np.c_[data["acquisition_date_img1"], data["acquisition_date_img2"]])).mean()
    means = mean(data, bend.geobox.extent.geom)
    assert np.hypot(means["vx"], means["vy"]).mean() < 0.85 * truth
    assert np.hypot(data["vx"], data["vy"]).mean() > 1.3 * truth
    assert means["v"].mean() == pytest.approx(truth, rel=0.08)


def test_chance_matches_on_blank_ice_fill_no_gaps():
    means = mean(series(np.where(COLUMNS < 24, 100.0, np.where(TIMES == ROWS % 24, 3000.0, np.nan))))
    np.testing.assert_allclose(means[["v", "cover"]].to_array().T, [[100, 0.75]] * 24, rtol=1e-5)


def test_a_moving_cloud_fakes_no_change():
    pace = 1 + 0.3 * np.sin(TIMES)
    cloud = (COLUMNS - 3 * TIMES) % SIDE < 13
    data = series(np.where(cloud, np.nan, pace * RAMP))
    means = mean(data)
    assert abs(data["vx"].mean(("y", "x")) / pace.ravel() / RAMP.mean() - 1).max() > 0.3
    np.testing.assert_allclose(means["v"], pace.ravel() * RAMP.mean(), rtol=0.002)
    np.testing.assert_allclose(means["cover"], 19 / 32, atol=1e-5)


def test_a_gap_that_does_not_follow_the_pattern_widens_the_error():
    truth = RAMP * (1 + 0.3 * np.sin(TIMES) * (COLUMNS > 20))
    means = mean(series(np.where((COLUMNS > 20) & (TIMES % 4 == 0), np.nan, truth)))
    error = abs(means["v"] - truth.mean((1, 2)))
    assert error.max() > 20
    assert (error < 1.96 * means["v_error"]).all()
    assert means["v_gap_error"][1::4].max() < 1e-6


def test_ice_that_is_never_seen_is_in_the_error_and_scattered_gaps_hardly():
    front = mean(series(np.where(COLUMNS > 21, np.nan, RAMP)))
    assert 40 < RAMP.mean() - front["v"][0] < 1.96 * front["v_error"][0] < 150
    scattered = mean(series(np.where(np.random.default_rng(0).random(RAMP.shape) < 0.1, np.nan, RAMP)))
    assert abs(RAMP.mean() - scattered["v"][0]) < 1.96 * scattered["v_error"][0] < 6


def test_low_cover_and_invalid_flags_give_no_value():
    data = series(RAMP, windows=3)
    flag = np.where((np.array([0, 20, 32])[:, None, None] > COLUMNS), flags.OUTLIER, 0).astype(np.uint16)
    data["flag"] = (("time", "y", "x"), flag)
    means = mean(data)
    assert means["cover"].values.tolist() == [1, 0.375, 0]
    assert means["v"].notnull().values.tolist() == means["v_error"].notnull().values.tolist() == [True, False, False]
    assert mean(data, min_cover=0)["v"].notnull().values.tolist() == [True, True, False]


def test_the_error_of_a_series_shrinks_only_as_far_as_it_varies_between_cells():
    noisy = Bend(shape=(SIDE, SIDE))._noise(np.random.default_rng(0), 24) * 5
    local, common = (mean(series(100 + n[0], n[1], error=5.0))["v_error"] for n in (noisy, 0 * noisy))
    assert common.values == pytest.approx(5.0)
    assert 1.2 < local.mean() < 2.5


def test_years_weigh_every_day_alike_and_say_what_is_missing():
    data = series(100.0 + 10 * TIMES[:21], windows=21)
    years, days = mean(data, every="year"), np.diff(data["time_bnds"].values)[:, 0] / np.timedelta64(1, "D")
    assert years["time_bnds"].values.astype("M8[Y]").astype(str).tolist() == [["2021", "2022"], ["2022", "2023"]]
    assert years["v"][0] == pytest.approx(np.average(100 + 10 * np.arange(12), weights=days[:12]))
    assert years["cover"].values == pytest.approx([1, 273 / 365], abs=1e-4)
    assert years["v_error"][0] < 1 < 10 < years["v_error"][1]
    # Three pairs of January count no more than one of February.
    crowded = pairs(np.array([10.0, 10, 10, 40])[:, None, None], [[0, 30]] * 3 + [[30, 60]], noise=1.0)
    assert mean(crowded, every=["2021-01-01", "2021-03-02"])["vx"].item() == pytest.approx(25)


def test_baselines_that_the_surface_does_not_outlast_stay_out_of_a_period():
    speeds = np.array([600.0, 610, 590, 70, np.nan, np.nan])[:, None, None]
    data = pairs(speeds, [[0, 120], [120, 240], [240, 360], [0, 360], [1, 361], [2, 362]], noise=1.0)
    data["flag"] = data["vx"].isnull() * np.uint16(flags.LOW_CORRELATION)
    assert mean(data, every="year")["vx"].item() == pytest.approx(600)


def test_a_mosaic_one_window_and_one_pair_have_means():
    data = Bend(shape=(8, 16)).pairs(0)
    whole = Bend(shape=(8, 16)).geobox.extent.geom
    mosaic = og.mosaic(data, "mean")
    means = mean(mosaic, whole)
    assert means["vx"].item() == pytest.approx(mosaic["vx"].mean().item())
    assert 0 < means["v_error"].item() < 10
    assert "mosaic" in means.attrs["error_note"]
    xr.testing.assert_equal(mean(data.isel(mid_date=0), whole), mean(data.isel(mid_date=[0]), whole))
    assert mean(series(RAMP).isel(time=3))["v"].item() == pytest.approx(RAMP.mean())


def test_a_store_without_the_figures_gets_a_cautious_error_and_a_note(caplog):
    data = pairs(100.0, [[0, 100]], noise=10.0)
    old = data.drop_vars(["vx_registration_error", "vy_registration_error"]).drop_attrs(deep=False)
    assert set(data.attrs) == set(ATTRIBUTES)
    with caplog.at_level(logging.WARNING, "ogive"):
        new = mean(data)
        assert not caplog.records
        cautious = mean(old)
    assert (new.attrs["error_note"], len(caplog.records)) == ("", 1)
    assert "cautious" in cautious.attrs["error_note"]
    assert 2 * new["v_error"].item() < cautious["v_error"].item() <= 10
    bare = mean(old.drop_vars(["vx_error", "vy_error"]))
    assert bare["v"].item() == pytest.approx(100)
    assert bare["v_error"].isnull().all()


@pytest.mark.parametrize(
    ("options", "kind", "words"),
    [
        ({"places": (0, 0, 400, 400)}, MaskError, "must lie on the grid"),
        ({"places": shapely.Point(at(1, 1))}, MaskError, "polygon or a line"),
        ({"places": "missing.gpkg"}, MaskError, "existing file"),
        ({"places": [1, 2, 3]}, MaskError, "list of"),
        ({"places": {"type": "Polygon"}}, MaskError, "places"),
        ({"places": {}}, MaskError, "at least one"),
        ({"names": "glacier"}, ParameterError, "must be a column"),
        ({"crs": "UTM"}, ParameterError, "coordinate system"),
        ({"min_cover": 50}, ParameterError, "share"),
        ({"every": "annually"}, ParameterError, "not understood"),
        ({"every": "5D"}, ParameterError, "the 28- to 31-day windows do not line up with these periods"),
        ({"dataset": series(1.0)["vx"]}, ParameterError, "Dataset"),
        ({"dataset": series(1.0).isel(time=[])}, ParameterError, "needs maps"),
        ({"dataset": series(1.0).drop_vars("time_bnds")}, ParameterError, "time_bnds"),
        ({"dataset": series(1.0).mean("time"), "every": "year"}, ParameterError, "single map"),
    ],
)
def test_bad_input_is_refused_in_words(options, kind, words):
    with pytest.raises(kind, match=words):
        og.areas.mean(**{"dataset": series(1.0), "places": box(), **options})
