"""The model of the series, in worlds whose errors come with the images and whose long pairs stick."""

import numpy as np
import pytest
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.invert import Screening
from ogive.testing.velocity_cubes import velocity_of
from support import long
from support.series import invert_by_cell

START = np.datetime64("2020-01-01", "ns")
DAYS = np.arange(1200.0)


def world(speed, *, images=130, span=1100, longest=400, image=1.2, noise=0.6, stated=1.8, cells=32, **more):
    """All pairs of some images. `speed` (days, cells) is to the east; errors are in metres.

    `shading` is the amplitude of a yearly wave, with errors that last for months. `offset` is common to all cells.
    `stuck` is the share of the pairs over 190 days that see no motion.
    """
    rng = np.random.default_rng(more.get("seed", 0))
    days = np.sort(rng.choice(np.arange(0, span, 5), images, replace=False))
    a, b = np.nonzero((days > days[:, None]) & (days - days[:, None] <= longest))
    dt, shading = days[b] - days[a], more.get("shading", 0.0)
    slow = np.linalg.cholesky(np.exp(-abs(days - days[:, None]) / 80)) @ rng.normal(size=(2, images, cells))
    sun = np.cos(2 * np.pi * (days[:, None] + 10) / 365.25) * rng.normal(size=(2, 1, cells))
    error = rng.normal(0, image, (2, images, cells)) + shading * (sun + slow / 3)
    error += rng.normal(0, more.get("offset", 0.0), (2, images, 1))
    way = np.cumsum(np.broadcast_to(speed, (DAYS.size, cells)), 0) / 365
    moved = error[:, b] - error[:, a] + rng.normal(0, noise, (2, a.size, cells))
    moved[0] += (way[days[b]] - way[days[a]]) * (
        rng.random((a.size, cells)) >= more.get("stuck", 0) * (dt > 190)[:, None]
    )
    vx, vy = (moved * 365 / dt[:, None]).astype("f4").reshape(2, a.size, -1, 8)
    sigma, dates = (stated * 365 / dt).astype("f4"), START + days.astype("m8[D]")
    box = GeoBox(vx.shape[1:], Affine(100, 0, 500000, 0, -100, 5100000), "EPSG:32632")
    return velocity_of(box, dates[a], dates[b], {"vx": vx, "vy": vy, "vx_error": sigma, "vy_error": sigma}, {})


def lively(cells, mean=100.0):
    """Speeds with a season, a drift over the years and changes from week to week."""
    rng = np.random.default_rng(1)
    season = 0.25 * np.cos(2 * np.pi * DAYS[:, None] / 365.25 + rng.uniform(0, 7, cells))
    weeks = rng.normal(0, 0.12, (DAYS.size // 8, cells)).repeat(8, 0)
    return mean * (1 + season + weeks + rng.normal(0, 0.004, (DAYS.size, cells)).cumsum(0))


def mean_of(speed, bounds):
    start, end = ((bounds - START) // np.timedelta64(1, "D")).T
    return np.array([speed[a + 1 : b + 1].mean(0) for a, b in zip(start, end)]).reshape(len(bounds), -1, 8)


def rms(values):
    return float(np.sqrt(np.nanmean(np.square(values))))


@pytest.mark.slow
def test_errors_of_images_are_no_flow():
    series = invert_by_cell(world(30.0), every="MS")
    assert rms(series["vx"] - 30) < 3.5
    assert series["v_amp"].notnull().all()
    assert 0.75 < float(series["shared"].median()) < 0.95  # truly 0.89


@pytest.mark.slow
def test_good_pairs_are_not_rejected():
    pairs = world(100.0, images=10, span=160, longest=55, image=0.69, noise=0.2, stated=1.0, cells=200)
    series = invert_by_cell(pairs)
    assert series["n_rejected"].sum() / series["n_pairs"].sum() < 0.005


@pytest.mark.slow
@pytest.mark.parametrize("speed", [8.0, *long(1000.0)])
def test_stuck_pairs_make_the_ice_neither_slower_nor_faster(speed):
    series = invert_by_cell(world(speed, image=0.8, noise=1.2, stated=1.65, stuck=0.9), every="YS", partial=False)
    assert abs(float(series["vx"].mean()) - speed) < 0.7
    assert (abs(series["vx"] - speed) < 1.96 * series["vx_error"]).mean() > 0.95
    assert (series["n_screened"] > 0.3 * series["n_pairs"]).all()


@pytest.mark.long
def test_noise_that_points_backwards_counts_too():
    series = invert_by_cell(world(4.0, image=0.8, noise=1.2, stated=1.65, stuck=0.95), every="YS", partial=False)
    assert float(series["vx"].mean()) < 4.5
    assert (abs(series["vx"] - 4) < 1.96 * series["vx_error"]).mean() > 0.9


@pytest.mark.long
def test_noisy_short_pairs_do_not_make_ground_at_rest_move():
    pairs = world(0.0, images=12, span=800, image=2.5, noise=1.5, stated=3.8, cells=200)
    series = invert_by_cell(pairs, every="YS")
    assert (series["n_screened"] > 0).mean() < 0.03
    assert float(series["v"].median()) < 6


@pytest.mark.slow
def test_where_long_pairs_overrule_short_ones_the_interval_holds_both():
    pairs = world(8.0, image=0.3, noise=1.2, stated=1.3, stuck=1.0)
    series = invert_by_cell(pairs, every="YS", partial=False, screening=Screening(contrast=100.0))
    assert float(series["vx"].median()) < 3
    assert (abs(series["vx"] - 8) < 2.5 * series["vx_error"]).mean() > 0.9


@pytest.mark.slow
@pytest.mark.parametrize(("every", "images"), [("MS", 40), *long(("QS", 130), ("YS", 130))])
def test_errors_have_the_right_size_with_shading_and_lively_ice(every, images):
    speed = lively(96)
    series = invert_by_cell(world(speed, images=images, shading=2.0, cells=96), every=every, partial=False)
    miss = (series["vx"] - mean_of(speed, series["time_bnds"].values)).values
    # Years hold about 90 % over several seeds, and 96 cells give that to within 3 points.
    least = 0.84 if every == "YS" else 0.89
    assert least < (abs(miss) < 1.96 * series["vx_error"].values)[np.isfinite(miss)].mean() < 0.995
    assert 0.8 < rms(series["vx_error"]) / rms(miss) < 1.4


@pytest.mark.slow
@pytest.mark.parametrize("longest", [60, *long(400)])
def test_periods_and_changes_have_the_errors_of_the_model(longest):
    speed = lively(96)
    pairs = world(speed, longest=longest, shading=2.0, cells=96, seed=2)
    months = invert_by_cell(pairs, every="MS")
    for before, after in (("2020", "2021"), ("2020", "2022"), ("2021Q2", "2021Q3"), ("2021Q3", "2022Q3")):
        change = og.areas.change(months, before, after)
        truth = np.diff(mean_of(speed, np.array([og.areas.period(before), og.areas.period(after)])), axis=0)[0]
        assert 0.8 < rms(change["dvx_error"]) / rms(change["dvx"] - truth) < 1.6, (before, after)
    x, y = float(pairs["x"][3]), float(pairs["y"][3])
    for every in ("QS", "YS"):
        direct = invert_by_cell(pairs.isel(x=[3], y=[3]), every=every, start="2021-01-01", end="2022-01-01")
        mean = og.areas.mean(months, (x - 50, y - 50, x + 50, y + 50), every=every).sel(time="2021")
        assert 0.7 < rms(mean["vx_error"]) / rms(direct["vx_error"]) < 1.4


@pytest.mark.long
def test_the_offsets_of_the_mean_map_are_removed():
    speed = np.tile([0.0, 0, 20, 60, 60, 20, 0, 0], 32)
    pairs = world(speed, images=30, span=800, image=0.3, noise=0.3, offset=3.0, stated=4.3, cells=256)
    pairs = pairs.assign({f"{c}_registration_error": 0.99 * pairs[f"{c}_error"] for c in ("vx", "vy")})
    alone, helped = (invert_by_cell(pairs.chunk(y=9), every="MS", mean=mean) for mean in (None, og.mean_map(pairs)))
    miss = [series["vx"] - speed.reshape(-1, 8) for series in (alone, helped)]
    assert rms(miss[1]) < 0.7 * rms(miss[0])
    assert helped["vx_error"].mean() < 0.7 * alone["vx_error"].mean()
    assert (abs(miss[1]) < 1.96 * helped["vx_error"]).sum() > 0.9 * miss[1].count()


@pytest.mark.long
def test_the_allowance_for_shading_does_not_slow_the_mean_of_an_area():
    pairs = world(6.0, cells=64)
    x, y = pairs["x"].values, pairs["y"].values
    mean = og.areas.mean(invert_by_cell(pairs, every="MS"), (x[0], y[-1], x[-1], y[0]))
    assert abs(float(mean["v"].mean()) - 6) < 1


@pytest.mark.parametrize("seed", [1, 4])
def test_a_strong_season_in_few_images_is_neither_shading_nor_stuck_pairs(seed):
    speed = np.where(DAYS % 365 < 150, 300.0, 3.0)[:, None].repeat(32, 1)
    series = invert_by_cell(world(speed, images=15, seed=seed), every="MS", partial=False)
    assert rms(series["vx"] - mean_of(speed, series["time_bnds"].values)) < 60
    assert series["vx"].notnull().mean() > 0.9
