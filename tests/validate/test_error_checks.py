"""The checks of stated errors: they fire on errors of images that closure and withheld pairs miss, and only then."""

import logging
from dataclasses import replace

import dask
import numpy as np
import pandas as pd
import pytest
import xarray as xr

import ogive as og
from ogive.diagnose import closure
from ogive.errors import GridError, MaskError, ParameterError
from ogive.invert._invert import METHODS
from ogive.testing.image_errors import make_valley
from ogive.validate import across_flow, ground_hold_out, images_hold_out, pairs_hold_out, series_halves, stakes
from ogive.validate._across_flow import _choose_references, measure_across
from ogive.validate._sample import PairNetwork, read_network
from ogive.validate._withheld_ground import _score_halves
from ogive.validate._withheld_images import _draw_folds, _split_images

ON_ICE = (across_flow, images_hold_out, series_halves)


def scale_errors(velocity, factor):
    return velocity.assign({name: velocity[name] * factor for name in velocity.data_vars if "error" in name})


def chain(images, neighbours):
    """A network of images 10 days apart."""
    first, second = np.nonzero(np.tri(images, k=neighbours, dtype=bool) & ~np.tri(images, dtype=bool))
    dates = np.datetime64("2021-01-01", "ns") + 10 * np.arange(images).astype("m8[D]")
    return PairNetwork(first, second, dates[first], dates[second], np.arange(first.size))


@pytest.mark.slow
def test_errors_of_images_pass_closure_and_withheld_pairs_but_not_the_checks():
    velocity, ice, rock = make_valley(12, seed=1, honest=False)
    closed = closure(velocity)
    # Three matches of about 1 m each, as stated.
    assert np.hypot(closed["x_median"], closed["x_nmad"]).median() < 1.15 * np.sqrt(3)
    assert pairs_hold_out(velocity.isel(y=slice(0, None, 4), x=slice(8, 24, 2)))["coverage_95"] > 0.9
    for check in (across_flow(velocity, ice), ground_hold_out(velocity, rock, split=False)):
        assert check.verdict == "too small"
        assert check.scores["coverage_95"] < 0.6
        assert check.scores["factor_low"] < np.hypot(3, 1) < check.scores["factor_high"]
        assert f"too small, by a factor of about {check.scores['factor']:.1f}" in str(check)


@pytest.mark.slow
@pytest.mark.parametrize("check", ON_ICE)
def test_honest_errors_pass(check):
    velocity, ice, _ = make_valley(12, seed=1)
    result = check(velocity, ice)
    assert result.verdict == "consistent"
    assert result.scores["count"] == result.table["count"].sum() > 1000
    weights = result.table["count"] / result.scores["count"]
    for name in ("coverage_68", "coverage_95", "width", "bias"):
        assert (weights * result.table[name]).sum() == pytest.approx(result.scores[name])
    assert (weights * result.table["rmse"] ** 2).sum() == pytest.approx(result.scores["rmse"] ** 2)
    # The errors of a series allow for changes of speed, which both halves miss alike.
    assert (0.45 if check is series_halves else 0.6) < result.scores["rmse"] / (result.scores["width"] / 3.92) < 1.3


@pytest.mark.long
def test_few_images_are_few_samples():
    """Of 40 honest valleys many have under 90 % inside by chance, and hardly one is called wrong."""
    honest, wrong = (
        [across_flow(*make_valley(3, seed, honest=state)[:2], cells=100) for seed in range(40)]
        for state in (True, False)
    )
    inside = np.array([check.scores["coverage_95"] for check in honest])
    assert 0.92 < inside.mean() < 0.98
    assert (inside < 0.9).sum() >= 4
    assert sum(check.verdict == "too small" for check in honest) <= 1
    assert sum(check.verdict == "too small" for check in wrong) >= 20
    assert any("that may be chance" in str(check) for check in honest)


def test_many_cells_are_many_samples_of_the_noise_of_matches():
    """Three images are enough to find a factor of 1.5 in errors that are not common to the cells."""
    velocity, ice, _ = make_valley(3, offset=0.0)
    assert across_flow(velocity, ice).verdict == "consistent"
    check = across_flow(scale_errors(velocity, 1 / 1.5), ice)
    assert check.verdict == "too small"
    assert check.scores["factor"] == pytest.approx(1.5, rel=0.08)


@pytest.mark.slow
def test_wide_errors_are_no_achievement():
    velocity, ice, _ = make_valley(20)
    check = across_flow(scale_errors(velocity, 5), ice)
    assert (check.verdict, check.scores["coverage_95"]) == ("too large", 1.0)


@pytest.mark.slow
@pytest.mark.parametrize(("images", "neighbours"), [(3, 2), (6, 1), (7, 3)])
def test_the_error_of_the_direction_is_exact(images, neighbours):
    """Each of 20 000 cells has its own errors of images, so that the variance of every pair can be measured."""
    network, rng = chain(images, neighbours), np.random.default_rng(0)
    size, per_year = (network.days.size, 2, 20_000), 365 / network.days[:, None, None]
    metres = np.array([3.0, 1.0])[:, None]
    position = metres / np.sqrt(2) * rng.standard_normal((images, *size[1:]))
    errors = position[network.image2] - position[network.image1] + rng.standard_normal(size)
    values = np.array([3000.0, -2000.0])[:, None] + errors * per_year
    sigma = np.broadcast_to(np.hypot(metres, 1) * per_year, size)
    across = measure_across(values, sigma, (metres * per_year)[..., 0], network)
    assert across.scored.all()
    np.testing.assert_allclose((across.values / across.sigma).std((1, 2)), 1, atol=0.03)


def test_no_pair_sets_its_own_direction():
    velocity, ice, _ = make_valley(6, offset=0.0)
    first = velocity["acquisition_date_img1"] == velocity["acquisition_date_img1"].min()
    # The first image lies 2 m off, across a flow to the south.
    shifted = velocity.assign(vx=velocity["vx"] + first * 2.0 * 365 / velocity["date_dt"])
    before, after = (across_flow(pairs, ice).table[first.values] for pairs in (velocity, shifted))
    metres = (after["bias"] - before["bias"]) * velocity["date_dt"].values[first] / 365
    mean_projection = np.sin(np.deg2rad(110 - 60 * np.arange(24) / 24)).mean()
    np.testing.assert_allclose(metres, 2.0 * mean_projection, rtol=0.02)
    # Three images: the long pair must not get the two short ones, whose sum has its very error.
    assert _choose_references(chain(3, 2), np.ones(3, bool)).sum(1).tolist() == [1, 1, 1]


@pytest.mark.slow
def test_cells_without_a_direction_stay_out():
    velocity, ice, rock = make_valley(9)
    assert across_flow(velocity).scores["count"] == across_flow(velocity, ice).scores["count"]
    with pytest.raises(ParameterError, match=r"needs cells that move.*images_hold_out"):
        across_flow(velocity, rock)
    # Errors that are far too small do not give the rock a direction.
    tiny = across_flow(scale_errors(make_valley(9, offset=0.0).velocity, 0.01))
    assert tiny.scores["scored"] == pytest.approx(float(ice.mean()), abs=0.005)


def test_mismatches_are_scored_but_set_no_direction():
    velocity, ice, _ = make_valley(9, offset=0.0)
    wild = np.random.default_rng(0).random(velocity["vx"].shape) < 0.03
    check = across_flow(velocity.assign(vx=velocity["vx"] + 3000 * wild), ice)
    assert check.scores["coverage_95"] == pytest.approx(0.95 * 0.97, abs=0.01)
    assert check.scores["scored"] > 0.99
    assert check.verdict == "consistent"


@pytest.mark.slow
@pytest.mark.parametrize("check", [across_flow, images_hold_out])
def test_smoothing_that_cancels_does_not_hide_other_errors(check):
    velocity, ice, _ = make_valley(9, honest=False)
    wide = velocity.copy()
    for name in ("vx", "vy"):
        wide[f"{name}_smoothing_error"] = xr.full_like(velocity[name], 100.0)
        wide[f"{name}_error_px"] = np.hypot(velocity[f"{name}_error_px"], 100.0)
    plain, result = check(velocity, ice), check(wide, ice)
    assert result.verdict == "too small"
    assert result.scores["width"] == pytest.approx(plain.scores["width"], rel=0.01)


@pytest.mark.parametrize("neighbours", [1, 3, 19])
def test_withheld_images_and_halves_share_no_image(neighbours):
    network = chain(20, neighbours)
    folds = list(_draw_folds(network, 6))
    for first, second in (*folds, _split_images(network)):
        assert first.any()
        assert second.any()
        assert not np.intersect1d(network.select(first)[:2], network.select(second)[:2]).size
    assert np.sum([rows for _, rows in folds], 0).max() == 1


@pytest.fixture
def third_of_series_errors(monkeypatch):
    """The name of a method that fits as the default does, but states a third of its errors."""
    adaptive = METHODS["adaptive"]

    def estimate(*arguments, **options):
        series = adaptive.estimate(*arguments, **options)
        return series | {name: series[name] / 3 for name in ("vx_error", "vy_error")}

    monkeypatch.setitem(METHODS, "third", replace(adaptive, estimate=estimate))
    return "third"


@pytest.mark.slow
def test_withheld_images_notice_a_third_of_the_errors_of_pairs():
    velocity, ice, _ = make_valley(30, offset=2.6, warp=1.1)
    assert images_hold_out(velocity, ice, cells=30).verdict == "consistent"
    check = images_hold_out(scale_errors(velocity, 1 / 3), ice, cells=30)
    assert check.verdict == "too small"
    assert "pairs and predictions together; across_flow checks the pairs alone" in str(check)


@pytest.mark.slow
def test_halves_notice_a_third_of_the_errors_of_the_series(third_of_series_errors):
    velocity, ice, _ = make_valley(30, offset=2.6, warp=1.1)
    right = series_halves(velocity, ice, cells=30)
    wrong = series_halves(velocity, ice, cells=30, method=third_of_series_errors)
    assert right.verdict == "consistent"
    assert wrong.verdict == "too small"
    assert wrong.scores["factor"] == pytest.approx(3 * right.scores["factor"], rel=0.01)


@pytest.mark.slow
def test_halves_say_that_they_do_not_check_the_pairs():
    """The series learns the size of the errors, so it stays right when its pairs state a third."""
    velocity, ice, _ = make_valley(30, offset=2.6, warp=1.1)
    understated = scale_errors(velocity, 1 / 3)
    check = series_halves(understated, ice, cells=30)
    assert check.verdict == "consistent"
    assert "not those of its pairs; across_flow checks the pairs" in str(check)
    assert across_flow(understated, ice, cells=30).verdict == "too small"


@pytest.mark.parametrize(("images", "seed", "is_third"), [(9, 0, False), (12, 0, True)])
def test_halves_of_few_images_say_that_they_prove_nothing(third_of_series_errors, images, seed, is_third):
    """Over 90 % lie inside with right errors, and by chance also with a third of them."""
    velocity, ice, _ = make_valley(images, seed, offset=2.6, warp=1.1)
    check = series_halves(velocity, ice, cells=30, method=third_of_series_errors if is_third else "adaptive")
    assert check.scores["coverage_95"] > 0.9
    assert check.verdict == "undecided"
    assert "proves nothing: errors of a third of the true size" in str(check)


@pytest.mark.slow
def test_a_series_that_widens_its_errors_does_not_vouch_for_its_pairs():
    velocity, ice, _ = make_valley(30, seed=1, honest=False)
    check = images_hold_out(velocity, ice, cells=50)
    assert check.scores["coverage_95"] > 0.9
    assert check.verdict == "undecided"
    assert "proves nothing" in str(check)


@pytest.mark.slow
def test_halves_are_two_inversions_by_hand():
    velocity = make_valley(12, seed=1, honest=False).velocity.isel(y=[3, 9], x=[15])
    network = read_network(velocity)
    edges = np.array(["2021-04-01", "2021-05-01", "2021-06-01"], "M8[ns]")
    even, odd = (
        og.invert(velocity.isel(mid_date=(network.image1 % 2 == k) & (network.image2 % 2 == k)), every=edges)
        for k in (0, 1)
    )
    check = series_halves(velocity, every=edges)
    difference = np.stack([(even[name] - odd[name]).values for name in ("vx", "vy")])
    sigma = np.stack([np.hypot(even[name], odd[name]).values for name in ("vx_error", "vy_error")])
    assert check.scores["count"] == difference.size == 8
    np.testing.assert_allclose(check.table["bias"], difference.mean((0, 2, 3)), rtol=1e-4)
    np.testing.assert_allclose(check.table["width"], 3.92 * sigma.mean((0, 2, 3)), rtol=1e-4)


@pytest.mark.slow
def test_ground_that_the_correction_has_seen_flatters():
    """The eastern rock lies 5 m off the western: a correction by the west fits there, and fails in the east."""
    velocity, _, rock = make_valley(2, honest=False)
    east = velocity["x"] > velocity["x"].mean()
    for name in ("vx", "vy"):
        velocity[name] = velocity[name] + (east * 5 * 365 / velocity["date_dt"]).astype(np.float32)
    corrected = og.correct.stable_ground(velocity, rock & ~east)
    assert ground_hold_out(corrected, rock & ~east, split=False).verdict == "consistent"
    assert ground_hold_out(corrected, rock & east, split=False).verdict == "too small"
    check = ground_hold_out(velocity, rock)
    assert check.scores["coverage_95"] < 0.6
    assert check.scores["count"] == 4 * int(velocity["vx"].where(rock).count())
    with pytest.raises(ParameterError, match="must not be corrected"):
        ground_hold_out(corrected, rock)


@pytest.mark.slow
def test_withheld_ground_has_no_say_in_its_errors():
    """From three images on the correction reads the cells off its mask, too, and would find the other half there."""
    velocity, _, rock = make_valley(5, warp=4.0, honest=False)
    raw = velocity.drop_vars(["vx_registration_error", "vy_registration_error"])
    raw = raw.assign_attrs(provenance='{"kernel": {"name": "ncc"}}')
    east = (rock["x"] > rock["x"].mean()).broadcast_like(rock)
    third = raw["acquisition_date_img2"] == raw["acquisition_date_img2"][1]
    warped = raw.assign(vx=raw["vx"] + (third * (rock & east) * 20 * 365 / raw["date_dt"]).astype(np.float32))
    cells, network = np.array(np.nonzero((rock & east).values)), read_network(raw)
    (values, sigma), (warped_values, warped_sigma) = (
        _score_halves(pairs, rock, east.values, network, cells, np.ones(10, bool), None) for pairs in (raw, warped)
    )
    assert np.nanmax(np.abs(warped_values - values)) > 100
    assert np.isfinite(sigma).mean() > 0.9
    np.testing.assert_array_equal(warped_sigma, sigma)


@pytest.mark.slow
def test_withheld_ground_passes_where_the_correction_holds(caplog):
    velocity, _, rock = make_valley(4, honest=False)
    check = ground_hold_out(velocity, rock)
    assert check.verdict == "consistent"
    assert check.scores["rmse_m"] == pytest.approx(1.1, abs=0.1)
    # 80 cells correct a pair, 40 do not: that is no result about this correction, and no warning about it.
    small = rock & (rock["x"] < rock["x"][4]) & (rock["y"] > rock["y"][20])
    corrected = og.correct.stable_ground(velocity, small)
    assert corrected["stable_shift_flag"].all()
    with caplog.at_level(logging.WARNING), pytest.raises(ParameterError, match="enough valid vectors"):
        ground_hold_out(velocity, small, filtered=corrected)
    assert not caplog.records
    og.correct.stable_ground(velocity, small & (rock["x"] < rock["x"][2]))
    assert "stay uncorrected" in caplog.text


@pytest.mark.slow
def test_only_vectors_that_the_filters_left_are_scored():
    velocity, _, rock = make_valley(3, honest=False)
    wild = np.random.default_rng(0).random(velocity["vx"].shape) < 0.1
    raw = velocity.assign(vx=velocity["vx"] + np.float32(3000) * wild)
    check = ground_hold_out(raw, rock, filtered=raw.assign(vx=raw["vx"].where(~wild)))
    assert check.scores["valid"] == pytest.approx(0.95 * 0.9, abs=0.03)
    assert check.scores["rmse_m"] < 1.3
    reordered = raw.assign(vx=raw["vx"].where(~wild)).isel(mid_date=[1, 0, 2])
    assert ground_hold_out(raw, rock, filtered=reordered).scores == check.scores
    with pytest.raises(ParameterError) as caught:
        ground_hold_out(raw, rock, filtered=raw.isel(mid_date=[1, 1, 2]))
    assert caught.value.what == "filtered"
    assert "matches" in caught.value.rule


@pytest.mark.slow
@pytest.mark.parametrize("check", [*ON_ICE, ground_hold_out])
def test_the_same_for_any_chunks_and_order_of_pairs(check):
    velocity, ice, rock = make_valley(9)
    mask, limits = (rock, {"pairs": 3}) if check is ground_hold_out else (ice, {})
    expected = check(velocity, mask, cells=60, **limits)
    assert expected.scores["count"] > 100
    shuffled = velocity.isel(mid_date=np.random.default_rng(0).permutation(36))
    lazy = check(velocity.chunk(mid_date=17, y=13, x=20), mask, cells=60, **limits)
    assert lazy.scores == expected.scores
    pd.testing.assert_frame_equal(lazy.table, expected.table)
    assert check(shuffled, mask, cells=60, **limits).scores == pytest.approx(expected.scores, rel=1e-3)


@pytest.mark.slow
def test_only_the_blocks_of_the_sample_are_read():
    velocity, ice, _ = make_valley(30)
    lazy, read = velocity.chunk(mid_date=1, x=16), []

    def count(block):
        read.append(block.shape)
        return block

    lazy["vy"] = lazy["vy"].copy(data=lazy["vy"].data.map_blocks(count, meta=np.empty((0, 0, 0), np.float32)))
    with dask.config.set(scheduler="synchronous"):
        check = across_flow(lazy, ice & (ice["x"] < ice["x"][16]), cells=30, pairs=20)
    assert len(check.table) == len(read) == 20
    assert 500 < check.scores["count"] <= 600


def test_empty_pairs_do_not_fill_the_sample():
    velocity, ice, _ = make_valley(30)
    sparse = velocity.assign(vx=velocity["vx"].where(velocity["pair_id"] % 5 == 0))
    table = across_flow(sparse, ice, cells=50, pairs=20).table
    assert len(table) == 20
    assert (table["position"] % 5 == 0).all()


def test_a_point_without_a_grid_and_with_errors_by_pair():
    velocity = make_valley(12).velocity.isel(y=[5], x=[15])
    point = velocity.drop_vars(["y", "x", "mapping", "vx_error_px", "vy_error_px"])
    for check in ON_ICE:
        assert check(point).scores["count"] >= 4


@pytest.mark.slow
@pytest.mark.parametrize("check", [*ON_ICE, ground_hold_out])
def test_bad_input_is_named(check):
    velocity, ice, _ = make_valley(9)
    for mask, error, message in (
        (ice & False, MaskError, "at least one cell"),
        (ice.values, MaskError, "must be an xarray.DataArray"),
        (ice.astype(int), MaskError, "must be boolean"),
        (ice[1:], GridError, "grid of the velocity"),
    ):
        with pytest.raises(error, match=message):
            check(velocity, mask)
    for cells in (0, 2.5):
        with pytest.raises(ParameterError, match="cells: must be an integer"):
            check(velocity, ice, cells=cells)
    with pytest.raises(ParameterError, match="Fix: "):
        check(velocity.assign(vx=velocity["vx"] * np.nan), ice)
    with pytest.raises(ParameterError, match="acquisition_date_img1"):
        check(velocity.drop_vars("acquisition_date_img1"), ice)


@pytest.mark.parametrize("check", ON_ICE)
def test_a_single_pair_is_referred_to_the_ground(check):
    with pytest.raises(ParameterError, match="ground_hold_out"):
        check(make_valley(2).velocity)


@pytest.mark.slow
def test_withheld_pairs_and_stakes_use_the_errors_of_the_vectors():
    velocity = make_valley(12).velocity.isel(y=[5], x=[14, 15])
    other = velocity.assign(vx_error=velocity["vx_error"] / 50, vy_error=velocity["vy_error"] / 50)
    assert pairs_hold_out(other) == pairs_hold_out(velocity)
    edges = np.array(["2021-04-01", "2021-05-01"], "M8[ns]")
    series = og.invert(other, every=edges).isel(x=[0])
    stake = {"x": float(series["x"][0]), "y": float(series["y"][0]), "date1": edges[0], "date2": edges[1], "v": 800}
    row = stakes(series, pd.DataFrame([stake]), velocity=other).iloc[0]
    assert row["vx_modelled_error"] == pytest.approx(series["vx_error"].item())
