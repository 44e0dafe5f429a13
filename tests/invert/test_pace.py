"""Glaciers that change: the pace in the mean map, in the series, and in the means of areas."""

from functools import cache

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive import run
from ogive.core._velocity.map_variables import Remark
from ogive.errors import ParameterError
from ogive.invert import AnnualOptions, _mean_map, _outlines
from support import long
from support.changing import BOX, SHAPE, WEST, list_days, make_changing, season

CELLS = {"y": slice(2, 5), "x": [1, 10]}
HALVES = [shapely.box(BOX[0] + 480 * k, BOX[1], BOX[0] + 480 * (k + 1), BOX[3]) for k in (0, 1)]
PATTERN = np.linspace(0.8, 1.2, SHAPE[1])
GLACIERS = {
    "steady": lambda: make_changing(list_days(2), lambda day: 120 * PATTERN),
    "season": lambda: make_changing(list_days(2), lambda day: 120 * PATTERN * (1 + 0.35 * season(day)), offset=2.5),
    "surge": lambda: make_changing(list_days(4, summers=True), lambda day: np.where(day < 700, 600, 15)),
    "trend": lambda: make_changing(
        list_days(4), lambda day: 160 - day / 15, hidden=lambda start, end: (end > 380) & WEST
    ),
}


@cache
def fit(name):
    glacier = GLACIERS[name]()
    return glacier, og.mean_map(glacier.pairs)


def compare(glacier, mean, cells=CELLS):
    """Return the series of some cells, and its errors and truth in each month."""
    series = og.invert(glacier.pairs.isel(cells), mean=mean, every="MS")
    truth = xr.DataArray(glacier.measure_speed(series["time_bnds"].values), dims=series["v"].dims).isel(cells).values
    return series, series["v"].values - truth, truth


def measure_rms(values):
    return float(np.sqrt(np.nanmean(np.square(values))))


@pytest.mark.slow
def test_a_season_without_rock_comes_back_in_windows_amplitudes_and_displacements():
    glacier, mean = fit("season")
    series, miss, truth = compare(glacier, mean)
    assert measure_rms(miss) < 0.2 * truth.std(0).mean()
    assert (np.abs(miss) < 1.96 * series["v_error"]).mean() > 0.9
    amplitude = 0.35 * 120 * PATTERN[CELLS["x"]]
    for result in (series, og.invert(glacier.pairs.isel(CELLS), mean=mean, method="annual")):
        assert (abs(result["v_amp"] - amplitude) < 2 * result["v_amp_error"]).all()
        np.testing.assert_allclose(result["v_amp"] / amplitude, 1, atol=0.15)
        np.testing.assert_allclose(result["v_phase"], 210, atol=12)
    days = np.diff(series["time_bnds"].values)[..., None] / np.timedelta64(365, "D")
    assert (abs(np.hypot(series["dx"], series["dy"]) - np.cumsum(truth * days, 0)) < 2.5 * series["d_error"]).all()


@pytest.mark.slow
def test_the_quiet_years_of_a_surge_are_not_stuck():
    glacier, mean = fit("surge")
    np.testing.assert_allclose(mean["v"], glacier.measure_mean(mean), rtol=0.01)
    assert int(mean["stuck_count"].max()) == 0
    series, miss, truth = compare(glacier, mean)
    assert series["v"].notnull().all()
    assert measure_rms(miss[-18:]) < 8 < truth.min()
    assert not (series["v_amp"] > 2 * series["v_amp_error"]).any(), "a surge is no season"


@pytest.mark.slow
def test_stuck_pairs_of_a_surge_are_judged_by_their_own_time():
    def is_stuck(start, end):
        return (end - start > 200) & (end < 700) & WEST

    glacier = make_changing(list_days(4, summers=True), lambda day: np.where(day < 700, 300, 25), stuck=is_stuck)
    mean = og.mean_map(glacier.pairs)
    days = [(glacier.pairs[f"acquisition_date_img{k}"] - np.datetime64("2019")).dt.days.values for k in (1, 2)]
    expected = is_stuck(*(day[:, None, None] for day in days)).sum(0)
    assert expected.max() > 5
    np.testing.assert_array_equal(mean["stuck_count"], expected)
    np.testing.assert_allclose(mean["v"], glacier.measure_mean(mean), rtol=0.03)
    series, miss, _ = compare(glacier, mean)
    assert (series["n_pairs"] == glacier.pairs.sizes["mid_date"] - expected[2:5, CELLS["x"]]).all()
    assert measure_rms(miss[-18:]) < 8


@pytest.mark.slow
def test_cells_that_were_seen_in_one_year_get_the_mean_of_all():
    glacier, mean = fit("trend")
    miss = (mean["v"] - glacier.measure_mean(mean)).values[WEST]
    assert abs(miss.mean()) < 4, "their own year is 36 m/yr faster"
    assert (np.abs(miss) < 1.96 * mean["v_error"].values[WEST]).mean() > 0.9
    assert not mean["quality"].any()


@pytest.mark.slow
def test_the_annual_trend_holds_the_pace():
    glacier, mean = fit("trend")
    years = og.invert(glacier.pairs.isel(y=[3], x=[10]), mean=mean, method="annual")
    assert years["dv_dt"].item() == pytest.approx(-365 / 15, abs=0.7)
    assert 0 < years["dv_dt_error"].item() < 1.5


def test_without_a_pace_the_cells_of_one_year_say_so():
    glacier = GLACIERS["trend"]()
    cells = {"y": [3], "x": [0, 11]}
    mean = og.mean_map(glacier.pairs.isel(cells))
    assert og.read_pace(mean).empty
    assert (mean["quality"] == [Remark.SOME_YEARS, 0]).all()
    assert (abs(mean["v"] - glacier.measure_mean(mean)[3, [0, 11]]) < 1.96 * mean["v_error"]).all()
    assert "leave out months or years" in str(og.why(mean, mean["x"].values[0], mean["y"].item()))


def test_unseen_years_widen_errors_but_do_not_slow_fast_ice_beside_slow():
    is_fast = np.arange(SHAPE[1]) == 5
    glacier = make_changing(
        list_days(4), lambda day: 20 + 180 * is_fast, hidden=lambda start, end: (end > 200) & is_fast
    )
    mean = og.mean_map(glacier.pairs.isel(y=[3], x=slice(2, 9))).isel(y=0, x=3)
    assert mean["quality"] & Remark.SOME_YEARS
    assert mean["v_error"] > 30
    assert float(mean["v"]) == pytest.approx(200, rel=0.1)


@pytest.mark.slow
def test_cells_that_snow_hides_in_winter_get_the_mean_of_the_year():
    def is_hidden(start, end):
        return ((np.minimum(season(start), season(end)) < 0.1) | (end - start > 170)) & WEST

    glacier = make_changing(list_days(3), lambda day: 90 * (1 + 0.25 * season(day)), hidden=is_hidden)
    mean = og.mean_map(glacier.pairs)
    assert mean["v"].values[WEST].mean() == pytest.approx(90, abs=3), "their summers flow at 105"
    assert not mean["quality"].any()
    assert (mean["months"].values[WEST] & 1 == 0).all()


@pytest.mark.slow
def test_steady_ice_keeps_the_values_that_it_has_without_a_pace():
    glacier, mean = fit("steady")
    table = og.read_pace(mean)
    assert (table["trust"] == 0).all()
    assert (table["pace"] == 1).all()
    assert table["pace_error"].between(0.002, 0.04).all()
    without = mean.drop_vars(["pace_id", "pace_gain"])  # as a map of an earlier release
    paced, plain = (compare(glacier, source)[0] for source in (mean, without))
    assert set(paced) - set(plain) == {"v_pace_error", "pace_id", "pace_share", "pace_gain"}
    xr.testing.assert_equal(paced[["vx", "vy", "dx", "v_error"]], plain[["vx", "vy", "dx", "v_error"]])


@pytest.mark.slow
@pytest.mark.parametrize("speed", [10, 60])
def test_a_year_of_stuck_pairs_is_no_slow_year(speed):
    def is_stuck(start, end):
        return (end - start > 200) & (start // 365 == 1)

    mean = og.mean_map(make_changing(list_days(4, summers=True), lambda day: speed, stuck=is_stuck).pairs)
    assert (og.read_pace(mean)["trust"] == 0).all()


@pytest.mark.slow
def test_shading_is_no_season_but_the_interval_holds_it():
    glacier = make_changing(list_days(3), lambda day: 35 * PATTERN, shading=1.5)
    mean = og.mean_map(glacier.pairs)
    assert (og.read_pace(mean)["trust"] == 0).all()
    series, miss, _ = compare(glacier, mean)
    assert (np.abs(miss) < 1.96 * series["v_error"]).mean() > 0.9


@pytest.mark.slow
@pytest.mark.parametrize("offset", [2.5, *long(0.0)])
def test_the_gain_of_quiet_ice_beside_a_surge_falls_to_zero(offset):
    glacier = make_changing(list_days(3), lambda day: 40 + 400 * (day > 600) * ~WEST, offset=offset)
    mean = og.mean_map(glacier.pairs)
    np.testing.assert_allclose(mean["pace_gain"], ~WEST, atol=0.1)
    assert measure_rms(compare(glacier, mean, {"x": [1]})[1]) < 3


@pytest.mark.slow
def test_each_outline_has_its_own_pace_even_where_two_touch():
    glacier = make_changing(list_days(2), lambda day: 100 * (1 + 0.3 * season(day, np.where(WEST, 120, 240))))
    mean = og.mean_map(glacier.pairs, ice=gpd.GeoSeries(HALVES, crs=32632))
    np.testing.assert_array_equal(mean["pace_id"], 2 - WEST)
    table = og.read_pace(mean)
    fastest = table.loc[table.groupby("pace_id")["pace"].idxmax()]
    assert fastest["start"].dt.month.to_numpy() == pytest.approx([4.5, 8.5], abs=0.5)
    assert fastest["pace"].to_numpy() == pytest.approx(1.29, abs=0.04)
    joined = og.mean_map(glacier.pairs, ice=og.masks.ice(gpd.GeoSeries(HALVES, crs=32632), glacier.pairs))
    assert (joined["pace_id"] == 1).all()


def test_the_largest_outlines_get_the_samples(monkeypatch):
    outline = np.repeat([1, 2, 3, 4, 0], [900, 300, 100, 20, 680]).reshape(40, 50)
    cells, numbers = _outlines.draw_sample(outline, outline >= 0, 100, for_offsets=False)
    assert np.bincount(numbers).tolist() == [0, 256, 256, 100]
    assert (outline[cells] == numbers).all()
    monkeypatch.setattr(_outlines, "_MAX_OUTLINE_VECTORS", 100 * 600)
    assert set(_outlines.draw_sample(outline, outline >= 0, 100, for_offsets=True)[1]) == {0, 1, 2}


@pytest.mark.slow
def test_tiles_strips_and_the_store_change_no_bit(monkeypatch, tmp_path):
    glacier = make_changing(list_days(2), lambda day: 100 * (1 + 0.3 * season(day) * PATTERN**3), offset=1.0)
    pairs = xr.concat([glacier.pairs] * 3, "y", data_vars="minimal").assign_coords(y=5_099_960 - 80.0 * np.arange(24))
    mean = og.mean_map(pairs)
    assert og.read_pace(mean)["trust"].min() == 1
    monkeypatch.setattr(_mean_map, "_MAX_STRIP_CELLS", 1)
    monkeypatch.setattr(_mean_map, "_MAX_LOADED_VECTORS", 1)
    tiled = pairs.isel(mid_date=slice(None, None, -1)).chunk(y=5, x=7, mid_date=50)
    xr.testing.assert_identical(og.mean_map(tiled), mean)
    og.write(mean.chunk(), tmp_path / "map.zarr", progress=False)
    some = pairs.isel(y=slice(3), x=slice(3, 8))
    lazy = og.invert(some.chunk(y=2, x=1), mean=og.open_velocity(tmp_path / "map.zarr"))
    xr.testing.assert_identical(lazy.compute(), og.invert(some, mean=mean))


@pytest.mark.slow
def test_the_methods_for_comparison_and_later_pairs_get_no_pace():
    glacier, _ = fit("steady")
    some = glacier.pairs.isel(y=[0], x=[0])
    assert "pace_id" not in og.invert(some, mean=fit("steady")[1], method="annual", options=AnnualOptions(robust=False))
    first_year = glacier.pairs.isel(mid_date=glacier.pairs["acquisition_date_img2"] < np.datetime64("2020"))
    assert "pace_id" not in og.invert(some, mean=og.mean_map(first_year))


def test_read_pace_refuses_pairs():
    with pytest.raises(ParameterError, match="must be a mean map"):
        og.read_pace(fit("steady")[0].pairs)


def average(series, place=BOX, **options):
    return og.areas.mean(series, {"place": place}, crs=32632, **options).squeeze(drop=True)


@pytest.mark.slow
def test_the_mean_of_a_whole_glacier_gains_from_its_pace_and_that_of_a_part_less():
    glacier, mean = fit("steady")
    paced = og.invert(glacier.pairs, mean=mean, every="MS")
    plain = paced.drop_vars(["v_pace_error", "pace_id", "pace_share"])
    whole, half = (average(paced, p)["v_error"] / average(plain, p)["v_error"] for p in (BOX, HALVES[0]))
    assert float(whole.median()) < 0.5 < float(half.median()) < 0.9
    assert (abs(average(paced)["v"] - 120) < 1.96 * average(paced)["v_error"]).all()
    years, plain_years = (average(series, every="YS") for series in (paced, plain))
    assert (years["v_error"] < 0.8 * plain_years["v_error"]).all()
    assert (abs(years["v"] - 120) < 1.96 * years["v_error"]).all()


@pytest.mark.long
def test_five_percent_between_two_summers_are_significant():
    glacier = make_changing(list_days(2), lambda day: np.where(day < 365, 150, 157.5))
    series = og.invert(glacier.pairs, mean=og.mean_map(glacier.pairs), every="MS")
    before, after = ([f"{year}-06-01", f"{year}-10-01"] for year in (2019, 2020))
    row = og.areas.change_table(series, {"place": BOX}, before=before, after=after, crs=32632).iloc[0]
    assert row["dv"] == pytest.approx(7.5, abs=1)
    assert row["dv"] > 3 * row["dv_error"]


@pytest.mark.long
def test_a_short_speed_up_of_the_whole_glacier_is_in_its_mean():
    glacier = make_changing(list_days(3), lambda day: 25 + 35 * (np.abs(day % 365 - 166) < 15))
    series = og.invert(glacier.pairs, mean=og.mean_map(glacier.pairs), every="MS")
    junes = average(series).isel(time=series["time"].dt.month == 6)
    assert float(junes["v"].mean()) > 25 + 0.65 * 35
    assert (abs(junes["v"] - 60) < 3 * junes["v_error"]).all()


@pytest.mark.slow
def test_a_new_pace_changes_the_provenance_by_which_an_update_decides_to_invert():
    glacier, mean = fit("steady")
    earlier = og.mean_map(glacier.pairs.isel(mid_date=np.arange(glacier.pairs.sizes["mid_date"]) != 50))
    cell = glacier.pairs.isel(y=[0], x=[0])
    assert og.invert(cell, mean=mean).attrs["provenance"] != og.invert(cell, mean=earlier).attrs["provenance"]


@pytest.mark.long
@pytest.mark.real("truth/kaskawulsh_gnss")
def test_the_pace_of_kaskawulsh_glacier_brings_the_series_nearer_to_gnss(data, tmp_path, capsys):
    """Of 43 right intervals, eight or more miss by chance once in 1,000 draws."""
    folder = data / "truth/kaskawulsh_gnss"
    matches = og.fuse([og.open_velocity(folder / name) for name in ("ls8.nc", "s2.nc")]).compute()
    config = run.RunConfig(output=str(tmp_path))
    run.find_and_save_ground(config, matches)
    pairs = run.correct_and_filter(config, matches).compute()
    mean = og.mean_map(pairs)
    assert (og.read_pace(mean)["trust"] == 1).all()
    rows = []
    for gnss in pd.read_csv(folder / "gnss.csv", parse_dates=["t1", "t2"]).itertuples():
        speed = np.hypot(gnss.x1 - gnss.x, gnss.y1 - gnss.y) * 365 / (gnss.t2 - gnss.t1).days
        cell = pairs.sel(x=[(gnss.x + gnss.x1) / 2], y=[(gnss.y + gnss.y1) / 2], method="nearest")
        window = np.array([[gnss.t1, gnss.t2]], "M8[ns]")
        paced, plain = (og.invert(cell, mean=source, every=window) for source in (mean, None))
        rows.append((paced["v"].item() - speed, paced["v_error"].item(), plain["v"].item() - speed))
    miss, error, plain_miss = np.array([row for row in rows if np.isfinite(row).all()]).T
    with capsys.disabled():
        inside = f"{np.mean(np.abs(miss) < 1.96 * error):.0%} of {miss.size} within {3.92 * error.mean():.0f} m/yr"
        print(f"\nwith the pace: RMSE {measure_rms(miss):.1f} m/yr, {inside}")  # noqa: T201
    assert miss.size > 40
    assert measure_rms(miss) == pytest.approx(18.6, abs=1)
    assert measure_rms(miss) < 0.95 * measure_rms(plain_miss)
    assert (np.abs(miss) > 1.96 * error).sum() < 8
