"""The mean map gives a series its level, with the error and the marks of that level."""

from functools import cache

import numpy as np
import pytest

import ogive as og
from ogive.core._velocity.map_variables import Remark
from ogive.view._significance import read_errors
from support.changing import BOX, SHAPE, WEST, list_days, make_changing
from support.series import invert_by_cell

IS_POOR = np.indices(SHAPE).sum(0) % 3 == 0


@cache
def make_patchy():
    """Return pairs and map of ice of 30 m/yr. A third of its cells have only two pairs of two weeks."""
    days = list_days(3, summers=True)

    def is_hidden(start, end):
        return IS_POOR & ((end - start > 25) | (start < days[8]) | (end > days[10]))

    pairs = make_changing(days, lambda day: 30, hidden=is_hidden).pairs
    return pairs, og.mean_map(pairs)


def test_cells_with_a_few_short_pairs_get_the_level_of_the_map_and_its_error():
    pairs, mean = make_patchy()
    alone, series = (invert_by_cell(pairs, mean=source) for source in (None, mean))
    miss_alone, miss = (np.sqrt(np.nanmean((one["v"].values[:, IS_POOR] - 30) ** 2)) for one in (alone, series))
    assert miss < 0.5 * miss_alone
    np.testing.assert_allclose(series["vx"].mean("time"), mean["vx"], atol=1.5)
    assert np.median((series["vx_level_error"] / mean["vx_error"]).values[IS_POOR]) == pytest.approx(1, abs=0.01)
    assert not (series["vx_error"] < series["vx_level_error"]).any()


@pytest.mark.slow
def test_years_follow_the_map_and_their_trend_does_not():
    pairs = make_changing(list_days(3), lambda day: 30).pairs
    mean = og.mean_map(pairs)
    precise = mean.assign({name: mean[name] / 10 for name in mean if name.endswith("_error")})
    first, second = (og.invert(pairs, mean=precise.assign(vx=mean["vx"] + step), method="annual") for step in (0, 0.3))
    difference = (second - first).median()
    assert [difference[name] for name in ("vx", "vx0", "dvx_dt")] == pytest.approx([0.3, 0.3, 0], abs=0.01)


def test_a_cell_that_contradicts_the_map_keeps_its_level_and_says_so():
    pairs, mean = make_patchy()
    cell = og.invert(pairs.isel(y=[0], x=[1]), mean=mean.assign(vx=mean["vx"] + 50))
    assert float(cell["v"].mean()) == pytest.approx(30, abs=2)
    assert cell["quality"].item() & Remark.CONTRADICTED
    assert (cell["vx_error"] > 25).all()
    assert "covers both" in og.why(cell, cell["x"].item(), cell["y"].item())


@pytest.mark.slow
def test_the_series_of_a_selection_shows_that_selection():
    pairs, mean = make_patchy()
    some = pairs.isel(mid_date=slice(30), y=[0], x=[1])
    first, second = (og.invert(some, mean=mean.assign(vx=mean["vx"] + step)) for step in (0, 1))
    assert first["vx"].count() > 5
    np.testing.assert_array_equal(first["vx"], second["vx"])


@pytest.mark.slow
@pytest.mark.parametrize("method", ["adaptive", "annual"])
def test_tables_why_and_figures_of_a_series_show_that_its_map_may_be_stuck(method):
    pairs = make_changing(list_days(2), lambda day: 0).pairs
    mean = og.mean_map(pairs)
    mean["quality"].values[:] = np.where(WEST, Remark.MAYBE_STUCK, 0)
    series = og.invert(pairs, mean=mean, method=method)
    assert og.areas.table(series, BOX, every="year")["note"].str.contains("50 % .* stuck").all()
    assert "stuck" in og.areas.change_table(series, BOX, before=2019, after=2020)["note"].item()
    assert ["bumps that stay" in og.why(series, x, BOX[3] - 40) for x in (BOX[0] + 40, BOX[2] - 40)] == [True, False]
    np.testing.assert_array_equal(np.isinf(read_errors(series, 0)), WEST)


@pytest.mark.slow
def test_what_cells_share_in_the_map_stays_in_a_mean_and_cancels_in_a_change():
    pairs = make_changing(list_days(3), lambda day: 100).pairs
    mean = og.mean_map(pairs)
    names = [f"{name}_{part}error" for name in ("vx", "vy") for part in ("", "common_", "stuck_")]
    doubtful = mean.assign({name: np.hypot(mean[name], 10) for name in names})
    series = og.invert(pairs, mean=doubtful, every="MS")
    np.testing.assert_allclose(og.areas.table(series, BOX, every="year")["v_error"], 10, rtol=0.03)
    assert og.areas.change_table(series, BOX, before=2019, after=2021)["dv_error"].item() < 2


@pytest.mark.long
@pytest.mark.real("truth/glamos_stakes/rhone_pairs.zarr", "imagery/swiss_s2_rhone")
def test_the_series_of_rhone_glacier_agrees_with_its_map(data):
    pairs = og.open_velocity(data / "truth/glamos_stakes/rhone_pairs.zarr").compute()
    mean = og.mean_map(pairs, ice=data / "imagery/swiss_s2_rhone/outline.geojson")
    series = og.invert(pairs, mean=mean)
    distance = np.hypot(*(series[name].mean("time") - mean[name] for name in ("vx", "vy")))
    assert distance.count() > 0.9 * mean["v"].count()
    assert distance.quantile(0.95) < 10


@pytest.mark.slow
def test_annual_pairs_that_the_map_has_kept_outweigh_short_ones_that_follow_shadows():
    glacier = make_changing(list_days(4, summers=True), lambda day: 20, shading=-12.0)
    mean = og.mean_map(glacier.pairs)
    assert not mean["stuck_count"].any()
    series = og.invert(glacier.pairs, mean=mean)
    assert not series["n_screened"].any()
    np.testing.assert_allclose(
        series["vx"].mean("time") + 1j * series["vy"].mean("time"), mean["vx"] + 1j * mean["vy"], atol=4
    )


def test_tables_mark_a_season_a_contradiction_and_a_speed_within_its_noise():
    summer = og.mean_map(make_changing(list_days(1, summers=True), lambda day: 0).pairs)
    summer["quality"][0, 0] |= np.uint8(Remark.CONTRADICTED)
    (note,) = og.areas.table(summer, BOX)["note"]
    assert all(words in note for words in ("one season", "contradict 1 % of", "below twice its error"))


def test_a_cell_of_which_the_map_believes_one_pair_has_no_series():
    pairs, mean = make_patchy()
    cell = pairs.isel(y=[0], x=[0])
    assert og.invert(cell, mean=mean)["v"].notnull().any()
    assert og.invert(cell, mean=mean.assign(count=mean["count"].clip(max=1)))["v"].isnull().all()
