"""A map and a series are checked on the stable ground of their pairs, and their errors grow until they hold it."""

from functools import cache
from unittest import mock

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core._velocity.rock_check import SERIES_CHECK, read_check
from support.coasts import COLUMN, ROW
from support.snow import ICE, PER_YEAR, ROCK, make_map, make_pairs, make_patches, measure_inside

pytestmark = pytest.mark.slow

ERRORS = ["vx_error", "vy_error", "v_error", "vx_common_error", "vy_common_error"]
SOME_COLUMNS = {"x": slice(20)}


@cache
def make_snowy():
    pairs = make_pairs(make_patches(25.0))
    return pairs, make_map(pairs)


def make_unchecked_map(pairs):
    with mock.patch("ogive.invert._mean_map.check_and_widen_map", return_value=None):
        return make_map(pairs)


@cache
def make_patchy():
    """False motion on a fifth of the area: too little for the errors of the pairs to show it."""
    pairs = make_pairs(make_patches(10.0) * (COLUMN % 40 < 8))
    return pairs, make_map(pairs)


def test_the_errors_of_the_ice_hold_the_false_motion_that_the_rock_shows():
    pairs, mean = make_snowy()
    assert measure_inside(make_map(pairs.drop_vars("stable_ground")), ICE) < 0.7
    assert 0.945 < measure_inside(mean, ROCK) < 0.98
    assert measure_inside(mean, ICE) > 0.9


def test_false_motion_on_rock_widens_the_errors_of_the_ice_and_changes_no_value():
    pairs, mean = make_patchy()
    unchecked = make_unchecked_map(pairs)
    rock = mean["still_ground"].values == 1
    assert measure_inside(mean, rock) == pytest.approx(0.95, abs=0.005)
    assert measure_inside(mean, ICE) > 0.9
    xr.testing.assert_equal(mean[["vx", "vy", "v"]], unchecked[["vx", "vy", "v"]])
    assert (mean[ERRORS] > unchecked[ERRORS]).to_dataarray().all()
    check = read_check(mean.attrs)
    assert check.rms == pytest.approx(float(np.sqrt((mean["v"].values[rock] ** 2).mean())), rel=0.01)
    assert check.inside == pytest.approx(measure_inside(unchecked, rock), abs=0.005)


def test_quiet_rock_narrows_no_error():
    pairs = make_pairs(0.1 * ICE)
    mean = make_map(pairs)
    assert read_check(mean.attrs).inside > 0.95
    xr.testing.assert_equal(mean[ERRORS], make_unchecked_map(pairs)[ERRORS])


@pytest.mark.long
@pytest.mark.parametrize(("snow", "speed"), [(0.0, 40.0), (25.0, 400.0)])
def test_a_glacier_that_the_outlines_lack_adds_no_error(snow, speed):
    neighbour = np.clip(1 - (np.hypot(ROW - 9, COLUMN - 40) / 9.5) ** 4, 0, None)
    assert 0.08 < (neighbour[ROCK] > 0).mean() < 0.1
    mean = make_map(make_pairs(make_patches(snow) + neighbour * speed / PER_YEAR))
    alone = make_map(make_pairs(make_patches(snow)))
    assert (read_check(mean.attrs).added <= 1.15 * read_check(alone.attrs).added).all()
    assert not mean["still_ground"].values[neighbour > 0.8].any()


def test_ground_of_slow_ice_is_noticed_and_its_speed_is_in_the_errors(caplog):
    speed = 25.0
    mean = make_map(make_pairs(np.where(ICE, 200, speed) / PER_YEAR))
    assert "may be slow ice" in caplog.text
    assert np.median(mean["vx"].values[ICE]) == pytest.approx(200 - speed, abs=3)
    assert measure_inside(mean, ICE, truth=200) > 0.9


def test_ground_that_is_named_as_rock_is_no_slow_ice(caplog):
    mean = make_map(make_pairs(np.where(ICE, 200, 25) / PER_YEAR, is_rock=1))
    assert not caplog.messages
    assert not read_check(mean.attrs).added.any()


def test_too_little_rock_gives_no_check():
    pairs, _ = make_snowy()
    mean = make_map(pairs.isel(y=slice(19, 41)), ICE[19:41])
    assert read_check(mean.attrs) is None
    assert "still_ground" not in mean


def test_the_series_of_a_crop_without_rock_holds_the_false_motion_that_all_its_pairs_share():
    pairs, mean = make_snowy()
    series = og.invert(og.apply_mean_map(pairs, mean).isel(y=slice(26, 34), **SOME_COLUMNS))
    assert measure_inside(series, np.ones((8, 20), bool)) > 0.9
    assert measure_inside(og.mean_map(series, when="2020-05/2020-07"), np.ones((8, 20), bool)) > 0.9


def test_a_series_inherits_the_error_of_its_map_and_no_mean_over_time_loses_it():
    pairs, mean = make_patchy()
    added = read_check(mean.attrs).added
    only_ice = og.apply_mean_map(pairs, mean).isel(y=slice(26, 34), **SOME_COLUMNS)
    series = og.invert(only_ice)
    np.testing.assert_allclose(series["vx_rock_error"], added[0], rtol=1e-5)
    row = og.areas.mean(series, series.odc.geobox.extent.geom, every=["2020-05-01", "2020-07-30"], crs=32632)
    assert row["vx_error"].item() >= added[0]


@cache
def make_passing_snow():
    """Return corrected pairs in which snow shifts patches more and more, and then back. Their map hardly moves."""
    pairs = make_pairs(0.1 * ICE).isel(SOME_COLUMNS)
    before, after = (np.sin(np.pi * pairs[f"image_id{k}"].astype(int) / 11) ** 2 for k in (1, 2))
    shift = xr.DataArray(make_patches(PER_YEAR).real[:, :20], dims=("y", "x"))
    false = (after - before) * shift * PER_YEAR / pairs["date_dt"]
    pairs = pairs.assign(vx=pairs["vx"].copy(data=(pairs["vx"] + false).values.astype("f4")))
    return og.apply_mean_map(pairs, make_map(pairs, ICE[:, :20]))


@pytest.mark.parametrize("options", [{}, pytest.param({"method": "ticoi"}, marks=pytest.mark.long)])
def test_each_window_of_a_series_holds_its_rock(options):
    pairs = make_passing_snow()
    series = og.invert(pairs, **options)
    unchecked = og.invert(pairs.drop_vars("still_ground"), **options)
    windows = np.flatnonzero(series["vx"].notnull().any(("y", "x")))
    assert min(measure_inside(unchecked.isel(time=k), ROCK[:, :20]) for k in windows) < 0.9
    assert min(measure_inside(series.isel(time=k), ROCK[:, :20]) for k in windows) > 0.92
    xr.testing.assert_equal(series["vx"], unchecked["vx"])
    assert not (series["vx_error"] < unchecked["vx_error"]).any()
    assert read_check(series.attrs, SERIES_CHECK).added_x > 0


def test_the_checks_depend_neither_on_chunks_nor_on_a_store(tmp_path):
    pairs = make_passing_snow()
    stored = og.open_velocity(og.write(pairs.chunk(y=34, x=13), tmp_path / "pairs.zarr", progress=False))
    series = og.invert(pairs)
    xr.testing.assert_equal(og.invert(stored).compute()[["vx", "vx_error"]], series[["vx", "vx_error"]])
    assert read_check(og.mean_map(stored).attrs) == read_check(pairs.attrs)
