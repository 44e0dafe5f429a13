"""What a chip smooths away is in the error of a vector, and no number of pairs takes it out of a series."""

import json

import dask
import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive.clean._correlation import Correlation, read_correlation
from ogive.clean._smoothing import add_smoothing_error, estimate_smoothing
from ogive.core import grid
from ogive.invert import _mean_map
from support.series import invert_by_cell

SHAPE = (40, 24)
WAVE = np.cos(2 * np.pi * np.arange(SHAPE[0]) / 20)[:, None] * np.ones(SHAPE)
LOST = 1 - np.sinc(4 / 20)
"""Share of that wave that a chip of four cells loses."""
CREST = np.s_[..., 20, 6:-6]


def noise(*shape, seed=0):
    """Of unit variance, shared by chips of four cells that overlap."""
    return 4 * ndimage.uniform_filter(np.random.default_rng(seed).standard_normal(shape), 4, axes=(-2, -1), mode="wrap")


def estimate(field, sigma):
    field = np.float32(field)
    chip = np.full(field.shape[1:], 4, np.float32)
    return estimate_smoothing(field, np.full_like(field, sigma**2), chip, spacing=2, pixel=1.0)


def pairs(count, amplitude, sigma, kernel="ncc"):
    """Successive pairs of 10 days on cells of 80 m, whose chips have smoothed a wave in vx [m/yr]."""
    coords = grid.georeference(GeoBox(SHAPE, Affine(80, 0, 600000, 0, -80, 5100000), "EPSG:32632"))
    first = np.datetime64("2022-01-01", "ns") + np.arange(count) * np.timedelta64(10, "D")
    vx, vy = sigma * noise(2, count, *SHAPE)
    maps = {"vx": 300 + amplitude * (1 - LOST) * WAVE + vx, "vy": vy, "chip_size_width": 320 + 0 * vx}
    maps |= dict.fromkeys(("vx_error_px", "vy_error_px"), sigma + 0 * vx)
    figures = {"acquisition_date_img1": first, "acquisition_date_img2": first + np.timedelta64(10, "D")}
    for name in ("vx", "vy"):
        figures |= {f"{name}_error": np.full(count, sigma), f"{name}_registration_error": np.zeros(count)}
    origin = {"kernel": {"name": kernel, "chip": 32}, "cube": {"pixel_size": 10.0}}
    return xr.Dataset(
        {name: (("mid_date", "y", "x"), np.float32(values)) for name, values in maps.items()}
        | {name: ("mid_date", values) for name, values in figures.items()},
        {**coords, "mid_date": first + np.timedelta64(5, "D")},
        {"provenance": json.dumps(origin)},
    )


def test_the_estimate_is_what_the_chip_has_lost() -> None:
    smoothing = estimate([(1 - LOST) * WAVE, 0 * WAVE], 0.001)
    np.testing.assert_allclose(smoothing.estimate[0][CREST], -LOST, rtol=0.1)
    assert (smoothing.error[0, 4:-4] > 0.6 * LOST * abs(WAVE[4:-4])).all()
    assert smoothing.error[0].max() < 2.2 * LOST
    assert (smoothing.error[1] == 0).all()


def test_noise_and_even_shear_are_no_curves() -> None:
    rock = estimate(0.1 * noise(2, 80, 80), 0.1)
    assert np.hypot(rock.error, 0.1).mean() < 0.101
    assert estimate(0.5 * np.indices(SHAPE), 0.01).error.max() == 0


def test_false_matches_and_sharp_margins_do_not_widen_the_errors_around_them() -> None:
    field = np.zeros((2, *SHAPE))
    field[0, 25:], field[:, 8:11, 8:11], field[:, 24, :12] = 3, 9, np.nan
    error = estimate(field, 0.02).error
    np.testing.assert_array_equal(np.isnan(error), np.isnan(field))
    assert np.nanmax(error) == 0


def test_it_joins_the_errors_once_and_changes_no_vector() -> None:
    given = pairs(2, 100.0, 1.0)
    given["vx_error_px"][0, 20, 12] = np.nan
    velocity = add_smoothing_error(given)
    assert velocity["vx_smoothing_error"][1][CREST].min() > 4
    np.testing.assert_allclose(velocity["vx_error_px"], np.hypot(given["vx_error_px"], velocity["vx_smoothing_error"]))
    xr.testing.assert_identical(velocity[["vx", "vy"]], given[["vx", "vy"]])
    assert add_smoothing_error(velocity) is velocity


@pytest.mark.parametrize(
    "change",
    [
        lambda velocity: velocity.isel(y=[3], x=[5]),
        lambda velocity: velocity.isel(x=[1, 2, 7, 20]),
        lambda velocity: velocity.drop_vars("chip_size_width"),
        lambda velocity: velocity.assign_attrs(provenance="{}"),
        lambda _: pairs(2, 100.0, 1.0, kernel="raft"),
    ],
    ids=["point", "scattered", "no chips", "of others", "dense flow"],
)
def test_what_is_no_map_of_chips_stays_as_it_is(change) -> None:
    velocity = change(pairs(2, 100.0, 1.0))
    assert add_smoothing_error(velocity) is velocity


@pytest.mark.slow
def test_chunks_and_other_pairs_change_no_bit_and_nothing_is_computed() -> None:
    velocity = pairs(5, 100.0, 5.0)
    velocity["vx"] = velocity["vx"].where(noise(5, *SHAPE, seed=1) < 1.5)
    whole = add_smoothing_error(velocity)
    assert (whole["vx_smoothing_error"] > 0).mean() > 0.3
    maps = {name: variable.chunk(mid_date=2, y=13, x=7) for name, variable in velocity.items() if variable.ndim == 3}
    with dask.config.set(scheduler=lambda *_, **__: pytest.fail("computed")):
        lazy = add_smoothing_error(velocity.assign(maps))
        series = invert_by_cell(lazy)
    xr.testing.assert_identical(lazy.compute(), whole)
    xr.testing.assert_identical(add_smoothing_error(velocity.isel(mid_date=[3])), whole.isel(mid_date=[3]))
    xr.testing.assert_identical(series.compute(), invert_by_cell(whole))
    xr.testing.assert_identical(invert_by_cell(whole.isel(y=[20], x=[9])), invert_by_cell(whole).isel(y=[20], x=[9]))


@pytest.mark.slow
@pytest.mark.parametrize("method", ["adaptive", "annual", "ticoi"])
def test_a_series_keeps_the_bias_that_all_its_pairs_share(method) -> None:
    velocity = add_smoothing_error(pairs(80, 100.0, 2.0)).isel(y=[20], x=slice(6, -6))
    series = og.invert(velocity, method=method, every=["2023-01-01", "2024-01-01"])
    np.testing.assert_allclose(series["vx"] - 400, -100 * LOST, rtol=0.2)
    for name in {"vx_smoothing_error", "vx_error", "v_error", "vx0_error", "v0_error", "d_error"} & set(series):
        np.testing.assert_allclose(series[name], 100 * LOST, rtol=0.5, err_msg=name)
        assert series[name].min() > 100 * LOST / 1.96
    assert series["vy_error"].max() < 2


@pytest.mark.long
def test_a_bias_below_the_noise_of_each_pair_shows_in_their_series_and_noise_does_not() -> None:
    velocity = add_smoothing_error(pairs(330, 100.0, 35.0)).isel(y=[20], x=slice(6, -6))
    assert (velocity["vx_smoothing_error"] == 0).mean() > 0.5
    series = og.invert(velocity, every=["2022-01-01", "2031-01-01"])
    assert (abs(series["vx"] - 400) < 1.96 * series["vx_error"]).all()
    assert series["vx_smoothing_error"].mean() > 0.8 * 100 * LOST
    assert (series["vy_smoothing_error"] / series["vy_error"]).mean() < 0.15


@pytest.mark.slow
def test_pairs_that_no_correction_has_seen_give_the_same_series() -> None:
    velocity = pairs(8, 100.0, 2.0)
    series = og.invert(velocity)
    assert series["vx_smoothing_error"][CREST].min() > 4
    xr.testing.assert_identical(series, og.invert(add_smoothing_error(velocity)))
    assert "vx_smoothing_error" not in og.invert(velocity.drop_vars("chip_size_width"))


def test_a_series_has_the_correlation_in_space_of_its_pairs() -> None:
    velocity, correlation = pairs(8, 100.0, 2.0).isel(y=[20], x=[9]), Correlation(320.0, 0.25, 1000.0)
    assert read_correlation(og.invert(velocity.assign_attrs(correlation.attributes())).attrs) == correlation
    assert read_correlation(og.invert(velocity).attrs) is None


@pytest.mark.slow
@pytest.mark.parametrize("kernel", ["ncc", "hs_robust"])
def test_a_map_shows_the_bias_that_its_patchy_pairs_hide(kernel, monkeypatch) -> None:
    velocity = pairs(40, 100.0, 2.0, kernel)
    velocity["vx"] = velocity["vx"].where(np.random.default_rng(0).random(velocity["vx"].shape) < 0.25)
    mean = og.mean_map(velocity)
    assert 1 < mean["vx_smoothing_error"][CREST].mean() / (100 * LOST) < 2.2
    monkeypatch.setattr(_mean_map, "_MAX_STRIP_CELLS", 0)
    xr.testing.assert_identical(og.mean_map(velocity), mean)


@pytest.mark.slow
def test_the_noise_of_a_map_hardly_passes_for_curved_flow() -> None:
    still = (pairs(10, 0.0, 5.0, kernel) for kernel in ("ncc", "multipass"))
    fixed, adaptive = (og.mean_map(velocity.assign(vx=velocity["vx"] - 300))["vx_error"] for velocity in still)
    assert 1 <= (fixed / adaptive).mean() < 1.05
