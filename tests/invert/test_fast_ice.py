"""Ice that loses its surface within weeks: map, series and registration all follow its shortest pairs."""

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core._velocity.map_variables import Remark
from ogive.invert import _mean_map
from ogive.testing.velocity_cubes import velocity_of
from support.runs import plain_report

SHAPE = (10, 12)
EVERY_PASS = np.arange(0, 200, 11)
TWO_SHORT_PAIRS = np.array([0, 7, 45, 80, 115, 150, 159])
PROFILE = np.broadcast_to(1 - 0.5 * np.linspace(-1, 1, SHAPE[1]) ** 4, SHAPE)


def make_pairs(speed, days=EVERY_PASS, *, lasts=15, way=None):
    """Pairs of up to 100 days of ice that flows east. Those longer than `lasts` are stuck.

    `way` is how far the ice has come in each image, in days at `speed`.
    """
    way = days if way is None else way
    first, second = np.nonzero((days > days[:, None]) & (days - days[:, None] <= 100))
    baseline = (days[second] - days[first])[:, None, None]
    moved = np.random.default_rng(0).normal(size=(2, first.size, *SHAPE))
    moved[0] += (baseline <= lasts) * speed * (way[second] - way[first])[:, None, None] / 365
    values = {"flag": np.zeros(moved[0].shape, np.uint16), "stable_shift_flag": np.ones(first.size, np.uint8)}
    for name, component in zip(("vx", "vy"), moved, strict=True):
        values[name] = (component * 365 / baseline).astype(np.float32)
        values[f"{name}_error"] = (365 / baseline.ravel()).astype(np.float32)
        values[f"{name}_registration_error"] = values[f"{name}_error"] / 10
    dates = np.datetime64("2020-03-01", "ns") + days.astype("m8[D]")
    box = GeoBox(SHAPE, Affine(80, 0, 500_000, 0, -80, 5_100_000), "EPSG:32632")
    return velocity_of(box, dates[first], dates[second], values, {"date_dt": baseline.ravel().astype(np.float32)})


def is_contradicted(mean):
    return mean["quality"].values & Remark.CONTRADICTED != 0


@pytest.mark.slow
@pytest.mark.parametrize(("speed", "lasts"), [(10_000, 11), (4000, 22), (400, 11), (200, 44)])
def test_the_map_follows_the_shortest_pairs_against_a_stuck_majority(speed, lasts):
    pairs = make_pairs(speed * PROFILE, lasts=lasts)
    mean = og.mean_map(pairs)
    np.testing.assert_allclose(mean["vx"], speed * PROFILE, rtol=0.02, atol=25)
    assert (mean["v_error"] < 0.1 * speed).all()
    assert (mean["short_days"] == lasts + 11).all()
    assert not is_contradicted(mean).any()
    assert (og.apply_mean_map(pairs, mean)["vx"].isnull() == (pairs["date_dt"] > lasts)).all()


def test_the_series_of_one_cell_needs_no_map():
    series = og.invert(make_pairs(8000.0).isel(y=[0], x=[0]), every="MS", partial=False)
    assert series["vx"].size == 6
    np.testing.assert_allclose(series["vx"], 8000, rtol=0.02)


@pytest.mark.slow
@pytest.mark.parametrize("speed", [5, 10_000])
def test_a_surface_that_lasts_keeps_all_its_pairs(speed):
    mean = og.mean_map(make_pairs(speed * PROFILE, lasts=np.inf))
    assert (mean["short_days"] == 146).all()
    assert not mean["stuck_count"].any()
    assert not is_contradicted(mean).any()


@pytest.mark.slow
def test_short_pairs_of_a_surge_do_not_make_the_quiet_months_stuck():
    days = np.r_[0:50:10, 70:400:30]
    way = np.minimum(days, 40) + 0.1 * np.maximum(days - 40, 0)
    mean = og.mean_map(make_pairs(3000 * PROFILE, days, lasts=np.inf, way=way))
    assert (mean["short_days"] == 146).all()
    assert not is_contradicted(mean).any()
    np.testing.assert_allclose(mean["vx"], 3000 * PROFILE * way[-1] / days[-1], rtol=0.05)


def test_a_shadow_that_races_through_three_images_loses():
    days = np.array([0, 10, 50, 90, 95, 100, 130, 170])
    mean = og.mean_map(make_pairs(3000.0, days, way=np.clip(days, 90, 100)).isel(y=[0, 1]))
    assert float(mean["v"].max()) < 10


@pytest.mark.slow
def test_two_short_pairs_give_a_mark_and_an_error_that_reaches_them():
    pairs = make_pairs(9000 * PROFILE, TWO_SHORT_PAIRS)
    mean = og.mean_map(pairs)
    assert is_contradicted(mean).all()
    assert (mean["quality"] & Remark.MAYBE_STUCK).all()
    assert (abs(mean["v"] - 9000 * PROFILE) < 1.96 * mean["v_error"]).all()
    assert "shortest pairs" in og.why(mean, float(mean["x"][0]), float(mean["y"][0]))
    series = og.invert(pairs, mean=mean)
    assert (abs(series["v"] - 9000 * PROFILE) < 1.96 * series["v_error"]).sum() == series["v"].count() > 0


@pytest.mark.slow
def test_one_short_pair_casts_doubt_only_near_ice_that_is_as_fast(monkeypatch):
    rows = np.indices(SHAPE)[0]
    pairs = make_pairs(9000.0, TWO_SHORT_PAIRS, lasts=np.where(rows >= 8, np.inf, 7))
    mean = og.mean_map(pairs)
    np.testing.assert_array_equal(is_contradicted(mean), (rows >= 4) & (rows < 8))
    monkeypatch.setattr(_mean_map, "_MAX_LOADED_VECTORS", 0)
    monkeypatch.setattr(_mean_map, "_MAX_STRIP_CELLS", 0)
    xr.testing.assert_identical(og.mean_map(pairs.isel(mid_date=slice(None, None, -1)).chunk(y=3, x=5)), mean)


def test_motion_in_the_short_pairs_is_no_error_of_registration():
    pairs = make_pairs(np.full(SHAPE, 6000.0))
    pairs = pairs.drop_vars(["stable_shift_flag", "vx_registration_error", "vy_registration_error"])
    assert float(og.correct.add_registration_error(pairs)["vx_registration_error"].max()) < 100


@pytest.mark.long
@pytest.mark.real("greenland_fronts/dev")
def test_a_run_with_two_short_landsat_pairs_says_that_they_contradict_its_map(data, tmp_path, monkeypatch):
    """Seven crops of Jakobshavn Isbræ. Those of path 8 do not fit the others. The pixels are nominally 50 m."""
    monkeypatch.setattr("ogive.run.summary.write", plain_report)
    items = og.search(None, source=data / "greenland_fronts/dev")
    items = [item for item in items if item.id.startswith("jakobshavn_2000") and "_008" not in item.id]
    run = og.measure(source=items, output=tmp_path / "run", workers=1, invert=None, progress=False)
    mean = run.open_map().load()
    pairs = run.open_velocity().load()
    of_short_pairs = pairs["v"].values[pairs["date_dt"].values < 10]
    assert len(of_short_pairs) == 2
    is_trunk = (of_short_pairs > 2000).all(0)
    is_lost = is_trunk & (mean["v"].values < 500)
    assert is_lost.sum() >= 10
    assert is_contradicted(mean)[is_lost].mean() > 0.9
    assert np.median(mean["v_error"].values[is_lost]) > 1500
    assert "the shortest pairs contradict the map on" in run.summary["Take care"]
