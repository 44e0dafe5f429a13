"""What was not measured does not count as measured. Short versions of `benchmarks/intervals/withheld.py`."""

import numpy as np
import pytest
import xarray as xr
from benchmarks.intervals import withheld

import ogive as og
from support.areas import COLUMNS, ROWS, box, pairs, series

MONTHS = np.arange(24)[:, None, None]
SUMMER = np.isin(MONTHS % 12, (5, 6, 7))
HOLED = np.where((abs(ROWS - 15.5) < 4) & (abs(COLUMNS - 15.5) < 4), np.nan, 100.0 + ROWS)


def with_flag(data, flag):
    return data.assign(flag=(data["vx"].dims, np.broadcast_to(flag, data["vx"].shape).astype(np.uint16)))


@pytest.mark.long
@pytest.mark.parametrize(
    ("part", "least_valid"),
    [("seasons", 90), ("gates", 70), ("balance", 90), pytest.param("real", 70, marks=pytest.mark.real)],
)
def test_taking_data_away_leaves_the_truth_in_the_interval_or_no_value(part, least_valid):
    scores = withheld.score(part, 30, seed=1)
    assert np.average(scores["inside %"], weights=scores["values"]) >= 92, scores
    assert scores["inside %"].min() >= 80, scores
    assert scores["valid %"].mean() >= least_valid, scores
    # An exact interval is 3.92 RMSE wide.
    assert np.median(scores["width"] / scores["RMSE"]) < 2 * 3.92, scores


@pytest.mark.slow
@pytest.mark.parametrize(
    ("data", "reason"),
    [(series(HOLED, windows=2), 0), (pairs(HOLED, [[0, 31], [31, 59]], noise=1.0), og.flags.NO_DATA)],
)
def test_filling_changes_no_mean(data, reason):
    holed, places = with_flag(data, reason * np.isnan(HOLED)), {"all": box(), "hole": box(12, 12, 20, 20)}
    filled = og.filters.fill(holed, max_distance=900)
    assert filled["vx"].notnull().all()
    means = og.areas.mean(filled, places)
    xr.testing.assert_equal(means.drop_vars("note"), og.areas.mean(holed, places).drop_vars("note"))
    assert means["cover"].values[:, 0].tolist() == [15 / 16, 0]
    assert means["note"].values.tolist() == ["", "too little cover; filled cells do not count"]
    assert (og.areas.change(filled, "2021-01", "2021-02")["dv"].isnull() == np.isnan(HOLED)).all()


@pytest.mark.slow
def test_a_second_fill_starts_from_the_same_measured_cells():
    once = og.filters.fill(with_flag(series(HOLED, windows=1), 0), max_distance=400)
    assert 0 < once["vx"].isnull().sum() < 64
    xr.testing.assert_equal(og.filters.fill(once, max_distance=400)["vx"], once["vx"])


def test_a_series_that_is_interpolated_in_time_still_counts():
    assert (og.areas.mean(with_flag(series(100.0), og.flags.INTERPOLATED), box())["cover"] == 1).all()


def test_other_years_size_the_error_of_a_missing_summer():
    data = series(np.where(SUMMER & (MONTHS < 12), np.nan, 100.0 + 100 * SUMMER))
    years = og.areas.table(data, box(), every="year")
    assert years["v_error"][0] == pytest.approx(years["v"][1] - years["v"][0], rel=0.01)
    assert years["v_error"][1] < 1


def test_a_table_of_one_summer_has_its_speed_and_its_days(caplog):
    summer = series(100.0).isel(time=slice(5, 9))
    (row,) = og.areas.table(summer, box(), every="YS").itertuples()
    assert (row.v, row.cover) == pytest.approx((100, 1))
    assert (f"{row.start:%F}", f"{row.end:%F}", row.note) == ("2021-06-01", "2021-10-01", "period cut to the data")
    assert "not of whole periods" in caplog.text
    assert og.areas.table(summer, box(), every=["2021-01-01", "2022-01-01"])["v"].isnull().all()
    assert "choose the season that has data, or lower min_cover" in caplog.text
