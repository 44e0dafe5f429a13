"""Changes between periods: what cancels, what does not, and their figures and files."""

import io

import numpy as np
import pytest
import rasterio
import xarray as xr
from dask.callbacks import Callback

import ogive as og
from ogive.core._velocity.error_parts import drift_fraction
from ogive.errors import ParameterError
from ogive.testing.correlated import Bend
from ogive.view.layers import layer
from support.areas import COLUMNS, ROWS, SIDE, at, box, pairs, series
from support.dots import read_dotted

TIMES = np.arange(24)[:, None, None]
RAMP = 20.0 + 10.0 * COLUMNS
FASTER = series(RAMP + 30 * (TIMES >= 12) * (ROWS < 16))


def both(data, before, after, name="dv_error"):
    """A value of the first cell, and of the whole grid as a polygon."""
    table = og.areas.change_table(data, box(), before=before, after=after)
    return np.array([og.areas.change(data, before, after)[name][0, 0], table[name][0]])


@pytest.mark.slow
def test_the_change_and_its_significance():
    change = og.areas.change(FASTER, 2021, "2022")
    np.testing.assert_allclose(change["dv"], 30.0 * (ROWS < 16), atol=1e-4)
    np.testing.assert_allclose(change["v_before"], RAMP, rtol=1e-6)
    assert (change["significant"] == (ROWS < 16)).all()
    places = {"north": box(0, 0, 32, 16), "south": box(0, 16, 32, 32), "gate": [at(5, 32), at(5, 0)]}
    rows = og.areas.change_table(FASTER, places, before=2021, after=2022)
    assert rows["dv"].tolist() == pytest.approx([30, 0, 15], abs=1e-4)
    assert rows["significant"].tolist() == [True, False, True]
    assert (rows["p_value"][1], rows["dv_normal"][2]) == pytest.approx((1, 15), abs=1e-3)


@pytest.mark.slow
def test_only_cells_of_both_periods_count():
    data = series(np.where(np.where(TIMES < 12, COLUMNS < 6, COLUMNS > 25), np.nan, RAMP))
    rows = og.areas.change_table(data, box(), before=2021, after=2022)
    assert (rows["dv"][0], rows["cover"][0]) == pytest.approx((0, 20 / 32), abs=1e-4)
    change = og.areas.change(data, 2021, 2022)
    assert (change["dv"].notnull() == ((COLUMNS >= 6) & (COLUMNS <= 25))).all()
    assert not change["significant"].any()


@pytest.mark.slow
def test_missing_months_fake_no_change():
    season = 100 - 30 * np.cos(2 * np.pi * (TIMES + 0.5) / 12)
    winter = np.isin(TIMES % 12, (0, 1, 11))
    unlike, like = (series(np.where(gap, np.nan, season)) for gap in (winter & (TIMES >= 12), winter))
    assert both(unlike, 2021, 2022, "dv") == pytest.approx(0, abs=1e-4)
    assert not both(unlike, 2021, 2022, "significant").any()
    assert both(like, 2021, 2022) == pytest.approx(both(unlike, 2021, 2022))
    assert both(unlike, 2021, 2022, "cover") == pytest.approx(275 / 365, abs=1e-4)
    assert og.areas.change_table(unlike, box(), before=2021, after=2022)["note"][0] == "compared without Jan, Feb, Dec"


@pytest.mark.slow
def test_months_are_matched_across_years_and_for_pairs_but_unlike_seasons_stay():
    months = np.arange(36)[:, None, None]
    summer = np.isin(months % 12, (5, 6, 7))
    speed = np.where(summer & (months < 12), np.nan, 100.0 + 100 * summer + 20 * (months >= 24))
    monthly = series(speed, windows=36)
    days = (monthly["time_bnds"].values - np.datetime64("2021-01-01")) // np.timedelta64(1, "D")
    for data in (monthly, pairs(speed, days, noise=1.0).dropna("mid_date")):
        for before in (2021, "2021/2022", "2021-07/2022-06"):
            assert both(data, before, 2023, "dv") == pytest.approx(20, abs=1e-3)
        assert both(data, "2022-01/2022-03", "2022-06/2022-08", "dv") == pytest.approx(100, abs=1e-3)


@pytest.mark.slow
def test_years_without_a_common_month_have_no_change():
    data = series(np.where((TIMES < 6) | (TIMES >= 18), 100.0, np.nan))
    assert og.areas.change(data, 2021, 2022, min_cover=0)["dv"].isnull().all()
    assert og.areas.change_table(data, box(), before=2021, after=2022, min_cover=0)["dv"].isnull().all()


@pytest.mark.slow
def test_the_smoothing_of_the_chip_cancels():
    plain, smoothed = series(100.0, error=1.0), series(100.0, error=np.hypot(1.0, 8.0))
    smoothed["vx_smoothing_error"] = smoothed["vy_smoothing_error"] = xr.full_like(plain["vx"], 8.0)
    np.testing.assert_allclose(both(smoothed, 2021, 2022), both(plain, 2021, 2022), rtol=1e-4)
    assert og.areas.mean(smoothed, box(0, 0, 1, 1), every="year")["vx_error"].min() > 8


@pytest.mark.slow
def test_drift_cancels_between_like_seasons_and_doubles_between_opposite_ones():
    days = np.diff(series(0.0)["time_bnds"].values)[:, :, None] / np.timedelta64(1, "D")
    data = series(100.0, error=np.hypot(1.0, 10 * drift_fraction(days)))
    data["v_drift_error"] = (("y", "x"), np.full((SIDE, SIDE), 10.0))
    assert both(data, "2021-07", "2022-07") == pytest.approx(np.sqrt(2), rel=0.01)
    assert both(data, "2021-01", "2021-07") == pytest.approx(20, rel=0.02)


@pytest.mark.slow
def test_an_image_of_both_periods_counts_twice_and_one_within_a_period_cancels():
    touching, apart = (pairs(100.0, [[0, 31], days], registration=10.0) for days in ([31, 62], [59, 90]))
    assert both(apart, "2021-01", "2021-03") == pytest.approx(np.sqrt(200))
    assert both(touching, "2021-01", "2021-02-01/2021-03-04") == pytest.approx(np.sqrt(280))
    chain = pairs(100.0, np.c_[0:360:10, 10:370:10], registration=36.0)
    year = og.areas.mean(chain, box(), every=["2021-01-01", "2021-12-27"])
    assert year["vx_error"].item() == pytest.approx(np.sqrt(0.8 + 0.2 * 36))


@pytest.mark.slow
def test_overlapping_windows_are_no_more_data():
    monthly = series(100.0, error=5.0, step="30D")
    starts = monthly["time_bnds"].values[0, 0] + np.arange(139) * np.timedelta64(5, "D")
    sliding = series(100.0, error=5.0, windows=139, step="5D")
    sliding["time_bnds"] = (("time", "bnds"), np.c_[starts, starts + np.timedelta64(30, "D")])
    periods = ("2021-03-02", "2021-08-29"), ("2022-02-25", "2022-08-24")
    assert (both(sliding, *periods) > 0.9 * both(monthly, *periods)).all()


@pytest.mark.slow
def test_the_map_is_lazy_and_the_same_for_any_chunks():
    data = Bend(shape=(10, 14)).pairs(0)
    expected = og.areas.change(data, 2021, 2022)
    assert expected["dv_error"].notnull().all()
    for chunks in ({"mid_date": 50, "y": 3, "x": 5}, {"y": 9, "x": 13}):
        computes = []
        with Callback(start=computes.append):
            lazy = og.areas.change(data.assign({c: data[c].chunk(chunks) for c in ("vx", "vy")}), 2021, 2022)
        assert not computes
        xr.testing.assert_identical(lazy.compute(), expected)


@pytest.mark.parametrize(
    ("before", "after", "words"),
    [
        (2022, 2021, "must have ended"),
        (2021, ("2021-06", "2022-06"), "must have ended"),
        (2015, 2021, r"before \(2015-01-01/2016-01-01\): there are no data in this period"),
        ("spring", 2022, "before: must be a period"),
        (2021, "2022-07-01", "after: must be a period"),
        (2021, None, "after: must be a period"),
        (2021, ("2022-07", "2022-03"), "must end after it starts"),
    ],
)
def test_periods_that_make_no_sense_are_refused(before, after, words):
    with pytest.raises(ParameterError, match=words):
        og.areas.change(FASTER, before, after)


@pytest.mark.slow
def test_a_change_is_drawn_with_its_significance_and_exported(tmp_path):
    change = og.areas.change(FASTER, 2021, 2022)
    for figure in (og.view.difference_map(change), og.view.layer_map(change, "change")):
        (colours,) = figure.axes[0].images
        assert -colours.norm.vmin == colours.norm.vmax >= 30
        assert (read_dotted(figure) == (ROWS >= 16)).all()
        assert "2022-01-01 to 2023-01-01" in figure.axes[0].get_title()
    assert layer(change, "change").text_at(*at(3, 20)).endswith("not significant")
    with pytest.raises(ParameterError, match="must be a change"):
        og.view.difference_map(FASTER)
    with rasterio.open(og.export.to_geotiff(change, tmp_path / "a.tif", variable=["dv", "significant"])) as file:
        np.testing.assert_array_equal(file.read(), [change["dv"], change["significant"]])
    with xr.open_dataset(og.export.to_netcdf(change, tmp_path / "a.nc")) as back:
        np.testing.assert_array_equal(back["dv_error"], change["dv_error"])


@pytest.mark.slow
def test_means_are_drawn_as_series_at_their_mean_speed():
    opposed, places = np.where(COLUMNS < 16, -50.0, 50.0), {r"$\cap$ $\ice$": box(), "west": box(0, 0, 8, 8)}
    means = og.areas.mean(series(opposed), places)
    of_pairs = og.areas.mean(pairs(opposed, [[0, 30], [20, 90]], noise=1.0), places)
    figure = og.view.plot_series(means, pairs=of_pairs)
    assert [ax.get_title("left") for ax in figure.axes] == list(places)
    np.testing.assert_allclose(figure.axes[0].lines[0].get_ydata(), 50, rtol=1e-3)
    og.view.plot_series({"series": means, "pairs": of_pairs}, together=True).savefig(io.BytesIO(), dpi=20)
    assert (
        len(og.view.plot_series(means.sel(name="west")).axes) == len(og.view.plot_series(of_pairs, ["west"]).axes) == 1
    )
    with pytest.raises(ParameterError, match="must be among"):
        og.view.plot_series(means, ["east"])
    with pytest.raises(ParameterError, match="must name places"):
        og.view.plot_series(FASTER)


@pytest.mark.slow
def test_the_errors_of_a_stiff_series_cancel_between_years_but_not_within_one():
    stiff = series(10.0, error=2.0).assign(kappa=(("y", "x"), np.full((SIDE, SIDE), 0.01)))
    assert (both(stiff, 2021, 2022, "dvx_error") < 1).all()
    # It may have smoothed a season away.
    assert (both(stiff, "2021-05/2021-06", "2021-07/2021-08", "dvx_error") > 2.5).all()
