"""Pairs whose baseline the surface does not outlast enter no series and no map; cloud and slow ice lose nothing."""

import numpy as np
import pandas as pd
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import flags
from ogive.core._velocity import median_map
from ogive.core._velocity.baselines import baselines_of, find_decorrelated_pairs
from ogive.errors import ParameterError
from ogive.invert import screen, screening
from support.series import invert_by_cell
from support.velocities import coordinates

SUMMERS = np.add.outer([0, 365, 730], [0, 10, 20, 35, 50]).ravel()


def velocity_of(speed, images=SUMMERS, *, lasts=100, success=0.1, chance=True, reason=flags.LOW_CORRELATION, slower=1):
    """All pairs up to 420 days. Beyond `lasts` days a share `success` is valid: by chance, or with the true speed."""
    rng, dims = np.random.default_rng(0), ("mid_date", "y", "x")
    one, two = (np.asarray(images)[k] for k in np.triu_indices(len(images), 1))
    one, two = one[two - one <= 420], two[two - one <= 420]
    shape, days = (one.size, 8, 8), (two - one)[:, None, None]
    long = np.broadcast_to(days > lasts, shape)
    vx, vy = rng.normal(0, 1, (2, *shape)) * 365 / days
    vx += np.where(long, slower, 1) * speed
    if chance:
        vx, vy = (np.where(long, rng.uniform(-160, 160, shape) * 365 / days, v) for v in (vx, vy))
    missing = long & (rng.random(shape) > success)
    maps = {name: (dims, np.where(missing, np.nan, v).astype(np.float32)) for name, v in (("vx", vx), ("vy", vy))}
    errors = dict.fromkeys(("vx_error", "vy_error"), ("mid_date", 365 / days.ravel()))
    t1, t2 = (np.datetime64("2021-07-20", "ns") + day * np.timedelta64(1, "D") for day in (one, two))
    box = GeoBox(shape[1:], Affine(80, 0, 500000, 0, -80, 5000000), "EPSG:32632")
    flag = (dims, (missing * reason).astype(np.uint16))
    return xr.Dataset({**maps, **errors, "flag": flag}, {**coordinates(t1, t2, box), "days": ("mid_date", two - one)})


def dropped(velocity):
    return find_decorrelated_pairs(velocity, baselines_of(velocity))


@pytest.mark.slow
@pytest.mark.parametrize("method", ["adaptive", "annual", "ticoi"])
def test_fast_ice_has_no_wrong_annual_mean(method):
    velocity = velocity_of(900.0)
    year = {"method": method, "every": ["2022-01-01", "2023-01-01"]}
    assert og.invert(velocity, **year, screening=None)["vx"].notnull().any()
    series = og.invert(velocity, **year)
    # TICOI's estimator bridges the winter.
    assert (abs(series["vx"] - 900) < 90).all() if method == "ticoi" else series["vx"].isnull().all()
    np.testing.assert_array_equal(series["n_pairs"], velocity["vx"].count("mid_date"))
    np.testing.assert_array_equal(series["n_screened"], velocity["vx"][velocity["days"] > 100].count("mid_date"))
    assert (series["dt_max"].values[series["n_screened"].values > 0] == 50).all()


@pytest.mark.slow
@pytest.mark.parametrize(("images", "lasts"), [(SUMMERS, 100), (np.arange(0, 100, 10), 35), (np.arange(10), 3)])
def test_a_mosaic_is_right_at_any_scale_of_baselines(images, lasts):
    velocity = velocity_of(900.0 * 100 / lasts, images, lasts=lasts)
    off = [
        abs(og.mosaic(velocity, "weighted", dt_max=limit)["vx"] * lasts / 9e4 - 1) for limit in (None, "auto", lasts)
    ]
    assert (off[0] > 0.1).mean() > 0.5
    assert (off[1] > 0.1).mean() < 0.03
    assert (off[2] < 0.1).all()
    assert not dropped(velocity)[velocity["days"] <= lasts].any()


def test_masked_cells_are_no_failures():
    assert not dropped(velocity_of(900.0, reason=flags.NO_DATA)).any()


@pytest.mark.parametrize("speed", [0.0, 5.0, 30.0, 900.0])
def test_true_vectors_stay_where_snow_spoils_most_long_pairs(speed):
    velocity = velocity_of(speed, success=0.15, chance=False)
    assert velocity["vx"][velocity["days"] > 100].count() > 300
    assert not dropped(velocity).any()


def test_an_annual_mean_well_below_the_summer_stays_if_pairs_agree_on_it():
    velocity = velocity_of(300.0, success=0.3, chance=False, slower=0.6)
    assert not dropped(velocity).any()


def noisy_velocity(speed, *, chance):
    """Six scenes of two summers. Short pairs state 200 m/yr, and happen to err alike; long ones mostly fail."""
    velocity = velocity_of(speed, [0, 20, 40, 365, 380, 400], success=0.3, chance=chance)
    sigma = xr.where(velocity["days"] > 100, 1.0, 200.0)
    return velocity.assign(vx=velocity["vx"] + 200.0 * (sigma > 1), vx_error=sigma, vy_error=sigma)


@pytest.mark.slow
@pytest.mark.parametrize("by_vector", [False, True])
def test_noisy_short_pairs_do_not_veto_precise_long_ones(by_vector):
    velocity = noisy_velocity(8.0, chance=False)
    if by_vector:
        velocity = velocity.assign({f"{c}_error_px": velocity[f"{c}_error"] + 0 * velocity[c] for c in ("vx", "vy")})
    unstated = dropped(velocity.drop_vars([name for name in velocity if "error" in name]))
    assert unstated.sum() > 10
    assert not dropped(velocity).any()
    assert not (screen(velocity)["screened"] == screening.LONG_BASELINE).any()
    for method in ("mean", "weighted"):
        np.testing.assert_array_equal(og.mosaic(velocity, method)["count"], velocity["vx"].count("mid_date"))
    for adjust in (False, True):
        maps = [median_map.map_at(v, ["v"], adjust_pairs=adjust) for v in (velocity, velocity.drop_vars("flag"))]
        xr.testing.assert_equal(*maps)
    for row, column in np.argwhere(unstated.any("mid_date").values)[:1]:
        assert "leave out" not in og.why(velocity.chunk(), float(velocity.x[column]), float(velocity.y[row]))


def test_noisy_short_pairs_still_expose_chance_matches_far_beyond_their_errors():
    velocity = noisy_velocity(1500.0, chance=True)
    assert dropped(velocity).sum() > 50
    xr.testing.assert_equal(dropped(velocity), dropped(velocity.drop_vars(["vx_error", "vy_error"])))


def test_where_all_baselines_fail_a_vector_needs_a_second():
    images = np.arange(0, 50, 5)
    sea, cloudy = (velocity_of(900.0, images, lasts=0, success=0.06, chance=c) for c in (True, False))
    assert dropped(sea).sum() > 0.75 * sea["vx"].count()
    assert not dropped(cloudy).where(cloudy["vx"].count("mid_date") > 1, False).any()
    series = og.invert(sea, every="10D")
    emptied = (dropped(sea).sum("mid_date") == sea["vx"].count("mid_date")) & (sea["vx"].count("mid_date") > 1)
    assert emptied.any()
    assert (series["flag"].values[:, emptied.values] == flags.SCREENED).all()
    # Three images of which one is overcast: the only good pair stays.
    assert not dropped(velocity_of(900.0, [0, 10, 20], lasts=0, success=0.3, chance=False)).any()


@pytest.mark.slow
def test_chunks_and_selections_do_not_matter():
    velocity = velocity_of(900.0)
    lazy, cell = velocity.chunk(mid_date=7, y=3, x=5), {"y": [2], "x": [4, 5]}
    for step in (lambda v: og.mosaic(v, "weighted"), invert_by_cell, screen):
        whole = step(velocity)
        assert step(lazy)["vx"].chunks is not None
        xr.testing.assert_equal(step(lazy).compute(), whole)
        np.testing.assert_array_equal(step(velocity.isel(cell))["vx"], whole["vx"].isel(cell))
    assert dropped(velocity).any()
    np.testing.assert_array_equal(screen(velocity)["screened"] == screening.LONG_BASELINE, dropped(velocity))


@pytest.mark.slow
@pytest.mark.parametrize(("adjust", "sample"), [(False, 2000), (True, 2**22)])
def test_a_median_map_leaves_them_out_where_they_are_the_majority(adjust, sample, monkeypatch):
    monkeypatch.setitem(median_map._MAX_SAMPLE_VALUES, "mid_date", sample)
    velocity = velocity_of(900.0, success=0.2)
    velocity = velocity.isel(mid_date=(velocity["days"] > 100) | (velocity["days"] == 50))
    assert (velocity["vx"].median("mid_date") < 700).mean() > 0.9
    for cube in (velocity, velocity.chunk(mid_date=9, y=4)):
        assert abs(median_map.map_at(cube, ["v"], adjust_pairs=adjust)["v"] - 900).max() < 30


@pytest.mark.slow
def test_why_names_the_baseline():
    velocity = velocity_of(900.0)
    x, y, count = float(velocity.x[1]), float(velocity.y[1]), int(dropped(velocity)[:, 1, 1].sum())
    assert count > 0
    assert f"leave out {count} of the valid ones" in og.why(velocity, x, y)
    assert "Pairs of over 50 days are left out" in og.why(og.invert(velocity), x, y)
    assert "leave out" not in og.why(velocity_of(900.0, chance=False), x, y)


@pytest.mark.slow
def test_a_stake_is_not_compared_with_chance_matches():
    velocity = velocity_of(900.0)
    places = {"x": velocity.x.values, "y": velocity.y.values, "name": list("abcdefgh")}
    table = pd.DataFrame({**places, "t1": "2022-01-01", "t2": "2023-01-01", "v": 900.0})
    for rule in (None, "default"):
        compared = og.validate.stakes(og.invert(velocity, screening=rule), table, velocity=velocity, cells=1)
        assert len(compared) == 8
        assert compared["modelled"].isna().all()


@pytest.mark.parametrize("limit", ["itslive", 0, -3.0, np.nan])
def test_a_wrong_limit_is_named(limit):
    with pytest.raises(ParameterError, match="dt_max"):
        og.mosaic(velocity_of(900.0), dt_max=limit)


@pytest.mark.slow
def test_a_mean_map_stores_the_verdict_for_any_tiling_and_selection(tmp_path):
    velocity = velocity_of(900.0)
    mean = og.mean_map(velocity)
    pairs = og.apply_mean_map(velocity, mean)
    np.testing.assert_array_equal(flags.has(pairs["flag"], flags.REJECTED), dropped(velocity))
    assert dropped(velocity).any()
    assert (abs(pairs["vx"].mean("mid_date") - 900) < 20).all()
    assert baselines_of(pairs.isel(mid_date=slice(9))) is None
    assert baselines_of(pairs.isel(mid_date=[0, *range(pairs.sizes["mid_date"])])) is not None
    np.testing.assert_array_equal(og.invert(pairs)["n_screened"], og.invert(velocity)["n_screened"])
    np.testing.assert_array_equal(og.mean_map(pairs)["v"], mean["v"])

    og.write(og.apply_mean_map(velocity.chunk(mid_date=13, x=5), mean), tmp_path / "pairs.zarr", progress=False)
    for name in ("vx", "flag"):
        np.testing.assert_array_equal(xr.open_zarr(tmp_path / "pairs.zarr")[name], pairs[name])
