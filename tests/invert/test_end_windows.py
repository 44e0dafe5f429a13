"""First and last windows: given if the images span half of them, named if not, and with intervals that hold."""

import numpy as np
import pytest
from benchmarks.intervals import end_windows

from ogive import flags
from ogive.invert import invert, season
from ogive.testing.velocity_cubes import velocity_cube


def pairs(start="2000-01-01", end="2030-01-01"):
    cube = velocity_cube("500")[0].isel(y=[5], x=[5])
    t1, t2 = (cube[f"acquisition_date_img{k}"].values for k in (1, 2))
    return cube.isel(mid_date=(t1 >= np.datetime64(start)) & (t2 <= np.datetime64(end)))


def days(series):
    return series["time_bnds"].values.astype("M8[D]").astype(str).tolist()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "span"),
    [("annual", {}), ("adaptive", {"start": "2017-01-01", "end": "2020-01-01"}), ("ticoi", {"end": "2019-12-31"})],
)
def test_years_that_lack_some_days_are_given_and_whole_ones_keep_their_values(method, span):
    series = invert(pairs(), method=method, every="YS", **span)
    assert series["time"].dt.year.values.tolist() == [2017, 2018, 2019]
    assert np.isfinite(series["vx"]).all()
    assert series["vx"][1].item() == invert(pairs(), method=method, every="YS", partial=False)["vx"].item()


@pytest.mark.slow
def test_annual_means_of_half_years_are_flagged_and_uncertain():
    series = invert(pairs("2017-06-01", "2018-10-15"), method="annual")
    assert days(series) == [["2017-01-01", "2018-01-01"], ["2018-01-01", "2019-01-01"]]
    assert (series["flag"] == flags.INTERPOLATED).all()
    assert series["vx_error"].min() > 3 * invert(pairs(), method="annual")["vx_error"].max()


@pytest.mark.slow
def test_bounds_say_what_is_covered_and_the_rest_is_named(caplog):
    series = invert(pairs("2017-06-01", "2018-10-15"), every="QS")
    assert series.attrs["windows_left_out"] == "2017-04-01 to 2017-07-01 (24 of 91 days)"
    assert series.attrs["windows_left_out"] in caplog.text
    assert days(invert(pairs(), every="30D", start="2018-01-01", end="2018-03-29"))[-1] == ["2018-03-02", "2018-03-29"]
    assert days(invert(pairs("2017-06-01"), every=season(2017, 2018, "05-01", "10-01")))[0][0] == "2017-06-07"


def test_a_cut_window_is_not_extrapolated_where_the_last_images_failed():
    velocity = pairs()
    cloudy = velocity.assign(vx=velocity["vx"].where(velocity["acquisition_date_img2"] < np.datetime64("2019-09-01")))
    assert invert(velocity, every="YS")["flag"][-1] == 0
    last = invert(cloudy, every="YS").isel(time=-1)
    assert last["flag"] == flags.GAP
    assert last[["vx", "v", "v_error", "dx"]].to_array().isnull().all()


@pytest.mark.long
def test_intervals_hold_in_first_and_last_windows():
    scores = end_windows.score(("500",), spans=12, side=4)
    assert scores["values"].min() > 30
    assert scores["inside"].min() > 0.9
