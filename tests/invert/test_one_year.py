"""The map and the series of one year, from pairs that borrow images of the years beside it."""

import numpy as np
import pandas as pd
import pytest
import xarray as xr

import ogive as og
from ogive.core._velocity.period import read_period
from support.changing import keep_year, make_changing, season

SUMMERS = np.concatenate([365 * year + np.arange(170, 281, 22) for year in range(3)])
YEAR = np.array(["2020", "2021"], "M8[ns]")


def make_year(speeds, **options):
    """Return 2020 of a glacier whose speed changes at New Year."""
    return keep_year(
        make_changing(SUMMERS, lambda day: np.array(speeds)[np.digitize(day, [365, 731])], **options), 2020
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("speeds", "offset", "max_error"), [((200, 200, 200), 0, 6), ((200, 20, 200), 0, 30), ((20, 200, 20), 2.5, 30)]
)
def test_other_years_do_not_leak_in(speeds, offset, max_error):
    pairs = make_year(speeds, offset=offset).pairs
    mean = og.mean_map(pairs)
    for result in (mean, og.invert(pairs, mean=mean, every="YS")):
        assert result["v"].median() == pytest.approx(speeds[1], rel=0.05, abs=4)
        assert (abs(result["v"] - speeds[1]) < 1.96 * result["v_error"]).mean() > 0.9
        assert result["v_error"].median() < max_error


@pytest.mark.slow
@pytest.mark.parametrize(
    ("speed_on", "max_error"),
    [(lambda day: 100 + 30 * season(day), 5), (lambda day: np.where(day < 690, 20, 200), 20)],
    ids=["a fast summer", "a surge from November on"],
)
def test_changes_that_do_not_come_at_new_year(speed_on, max_error):
    glacier = keep_year(make_changing(SUMMERS, speed_on), 2020)
    mean = og.mean_map(glacier.pairs)
    assert (abs(mean["v"] - glacier.measure_mean(mean)) < 1.96 * mean["v_error"]).mean() > 0.9
    assert mean["v_error"].median() < max_error


@pytest.mark.slow
def test_a_fast_year_between_slow_ones_allows_for_the_shading_of_its_summer():
    mean = og.mean_map(make_year((30, 80, 20), shading=4.0).pairs)
    assert (abs(mean["v"] - 80) < 1.96 * mean["v_error"]).mean() > 0.9


@pytest.mark.slow
def test_a_surge_that_ended_in_the_autumn_before_does_not_slow_the_year():
    glacier = keep_year(make_changing(SUMMERS, lambda day: np.where(day < 320, 200, 15)), 2020)
    assert og.mean_map(glacier.pairs)["v"].median() == pytest.approx(15, abs=1)


@pytest.mark.slow
def test_all_results_keep_to_the_year():
    pairs = og.apply_mean_map(make_year((20, 200, 20)).pairs)
    edited = pairs.isel(mid_date=slice(1, None))
    for mean in map(og.mean_map, (pairs, edited, og.fuse([pairs]))):
        assert [mean.attrs[f"time_coverage_{end}"][:10] for end in ("start", "end")] == ["2020-01-01", "2020-12-31"]
        assert mean["v"].median() == pytest.approx(200, rel=0.1)
    months = pd.date_range("2020", periods=12, freq="MS").tolist()
    assert og.read_pace(og.mean_map(pairs))["start"].tolist() == months
    assert pd.to_datetime(og.invert(pairs, every="MS")["time_bnds"].values[:, 0]).tolist() == months
    assert og.invert(pairs, every="MS", start="2019-10").sizes["time"] == 15
    of_ticoi = og.invert(pairs.isel(y=[3], x=[3]), method="ticoi")
    assert of_ticoi["v"].median() == pytest.approx(200, rel=0.1)


def test_the_period_follows_the_pairs_that_a_user_selects_or_adds():
    glacier = make_changing(SUMMERS, lambda day: 20.0)
    pairs, later = (keep_year(glacier, year).pairs for year in (2020, 2021))
    assert (read_period(pairs) == YEAR).all()
    short = pairs.isel(mid_date=pairs["date_dt"].values < 200)
    assert read_period(short).astype("M8[D]").astype(str).tolist() == ["2020-06-19", "2020-10-07"]
    joined = xr.concat([pairs, later], "mid_date", data_vars="minimal", coords="minimal", compat="override")
    assert read_period(joined)[1] == later["acquisition_date_img2"].max()
