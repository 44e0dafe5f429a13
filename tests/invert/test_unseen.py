"""Changes that few images saw are kept, and errors allow for what no image saw."""

import numpy as np
import pytest

import ogive as og
from ogive.core._velocity.map_variables import Remark
from ogive.run._answer import _describe_season
from support import long
from support.changing import BOX, WEST, list_days, make_changing, season

SUMMERS = list_days(4, summers=True)


def invert(glacier, **options):
    return og.invert(og.apply_mean_map(glacier.pairs), **options)


@pytest.mark.parametrize(
    ("images", "year"), [((170, 200, 230, 260), 3), ((150, 205, 260), 0), ((160, 170, 230, 285), 1)]
)
def test_the_few_pairs_of_a_fast_summer_are_no_outliers(images, year):
    days = np.union1d(SUMMERS[year != SUMMERS // 365], 365 * year + np.array(images))
    pairs = make_changing(days, lambda day: np.where(day // 365 == year, 400, 25)).pairs
    summer = og.invert(pairs.isel(y=[0]), every=[f"{2019 + year}-07-01", f"{2019 + year}-09-01"])
    np.testing.assert_allclose(summer["v"], 400, rtol=0.08)
    assert summer["v_error"].median() < 20
    assert summer["n_rejected"].median() == 0


@pytest.mark.slow
@pytest.mark.parametrize(("first", "last", "fast"), [(365, 731, 500), *long((380, 480, 500))])
def test_a_year_allows_for_a_change_in_its_unseen_winters(first, last, fast):
    glacier = make_changing(SUMMERS, lambda day: np.where((first < day) & (day < last), fast, 50))
    truth = glacier.measure_speed([["2020", "2021"]]).mean()
    table = og.areas.table(invert(glacier), BOX, every="year").iloc[1]
    windows = [
        invert(glacier, **options).sel(time="2020").median() for options in ({"every": "YS"}, {"method": "annual"})
    ]
    for year in (table, *windows):
        assert abs(year["v"] - truth) < 2.5 * year["v_error"] < 0.7 * truth


@pytest.mark.slow
@pytest.mark.parametrize("amplitude", [0, 60])
def test_like_winters_add_no_error_to_a_year(amplitude):
    year = invert(make_changing(SUMMERS, lambda day: 200 + amplitude * season(day, 130)), every="YS").sel(time="2020")
    assert abs(year["v_timing_error"]).median() < 0.3 * year["v_error"].median()


@pytest.mark.slow
def test_a_map_says_that_its_pairs_leave_out_months_and_an_empty_year_gets_a_note():
    glacier = make_changing(list_days(3), lambda day: 50, hidden=lambda start, end: (start < 680) & (end > 450))
    mean = og.mean_map(glacier.pairs)
    assert (mean["quality"] == Remark.SOME_YEARS).all()
    assert (mean["v_error"] > 2).all()
    for text in (
        og.areas.table(mean, BOX)["note"].item(),
        og.why(mean, BOX[0] + 40, BOX[3] - 40),
    ):
        assert "leave out months" in text
    assert "the record has a gap" in _describe_season(mean, WEST, "area")
    years = og.areas.table(invert(glacier, every="MS"), BOX, every="year")
    assert years["note"].tolist() == ["", "too little cover in this period", ""]


@pytest.mark.slow
def test_the_map_of_a_surge_without_winter_pairs_is_uncertain_but_not_the_steady_ice_beside_it():
    glacier = make_changing(
        SUMMERS, lambda day: 200 + 1500 * (abs(day - 590) < 130) * ~WEST, hidden=lambda start, end: end - start > 120
    )
    mean = og.mean_map(glacier.pairs)
    assert (abs(mean["v"] - glacier.measure_mean(mean)) < 2.5 * mean["v_error"]).all()
    assert (mean["quality"] == Remark.SEASONAL).all()
    assert mean["v_error"].values[WEST].max() < 40


@pytest.mark.slow
def test_a_change_that_the_offsets_may_have_spread_to_steady_ice_has_a_wide_error():
    glacier = make_changing(list_days(2), lambda day: np.where(WEST, 12, 16 + 8 * (day > 365)), offset=2.5)
    row = og.areas.change_table(invert(glacier), BOX, before=2019, after=2020).iloc[0]
    assert abs(row["dv"] - 4) < 2.5 * row["dv_error"]


@pytest.mark.slow
def test_an_uncertain_gain_widens_the_errors():
    pairs = make_changing(list_days(2), lambda day: 100 + 40 * season(day)).pairs
    mean = og.mean_map(pairs)
    assert np.mean(abs(mean["pace_gain"] - 1) < 2 * mean["pace_gain_error"]) > 0.9
    known, unknown = (
        og.invert(pairs.isel(y=[0]), mean=mean.assign(pace_gain_error=0 * mean["v"] + e)) for e in (0, 0.5)
    )
    assert (unknown["v_error"] / known["v_error"]).median() > 1.15


@pytest.mark.slow
@pytest.mark.parametrize("offset", [0.0, 2.5])
def test_a_surge_that_only_the_pairs_of_one_winter_saw_is_in_the_map(offset):
    glacier = make_changing(SUMMERS, lambda day: 50 + 450 * (abs(day - 430) < 50), offset=offset)
    mean = og.mean_map(glacier.pairs)
    np.testing.assert_allclose(mean["v"], glacier.measure_mean(mean), rtol=0.05)


@pytest.mark.slow
def test_a_map_allows_for_a_surge_that_the_offsets_have_taken_up():
    glacier = make_changing(list_days(3), lambda day: 1 + 24 * (abs(day - 550) < 110), offset=2.0)
    mean = og.mean_map(glacier.pairs)
    assert (og.read_pace(mean)["trust"] == 0).all()
    assert (abs(mean["v"] - glacier.measure_mean(mean)) < 3 * mean["v_error"]).all()
