"""`when=` gives the mean velocity of that time, by every route."""

from functools import cache

import geopandas as gpd
import numpy as np
import pytest
import rasterio
import xarray as xr

import ogive as og
from ogive.core._velocity.map_variables import Remark
from support.changing import BOX, WEST, list_days, make_changing, season

pytestmark = pytest.mark.slow


@cache
def make_routes():
    """Return a glacier with a season and a fast 2020, whose west is seen only in summer, and its datasets."""
    glacier = make_changing(
        list_days(3),
        lambda day: (100 + 40 * season(day)) * (1 + 2 * np.exp(-(((day - 550) / 200) ** 4))),
        hidden=lambda start, end: WEST & ((np.minimum(season(start), season(end)) < 0) | (end - start > 150)),
    )
    pairs = og.apply_mean_map(glacier.pairs)
    return glacier, {
        "pairs": pairs,
        "series": og.invert(pairs, every="30D"),
        "months": og.invert(pairs, every="MS"),
        "raw": glacier.pairs,
    }


def export(dataset, folder, **options):
    with rasterio.open(og.export.to_geotiff(dataset, folder / "map.tif", overwrite=True, **options)) as file:
        return file.read(), file.tags()


@pytest.mark.parametrize(
    ("route", "when"), [("pairs", "2019-06/2019-08"), ("series", "2020"), ("months", "2021-01"), ("raw", "2020-07")]
)
def test_a_map_has_the_speed_of_its_time(route, when, tmp_path):
    glacier, datasets = make_routes()
    (speed, error), tags = export(datasets[route], tmp_path, when=when, variable=["v", "v_error"])
    period = og.areas.period(when)
    truth = glacier.measure_speed([period])[0]
    assert np.median((speed / truth)[~WEST]) == pytest.approx(1, abs=0.08)
    assert not (abs(speed - truth) > 3.5 * error).any()
    assert (np.datetime64(tags["first_date"]), np.datetime64(tags["last_date"])) == period


@pytest.mark.parametrize("route", ["pairs", "series"])
def test_cells_that_missed_the_winter_show_their_summer_and_are_marked(route):
    glacier, datasets = make_routes()
    year = og.mean_map(datasets[route], when=2021)
    truth = glacier.measure_speed([og.areas.period(2021)])[0]
    assert (year["v"].values[WEST] > truth[WEST]).all()
    assert (abs(year["v"] - truth) < 1.96 * year["v_error"]).mean() > 0.9
    np.testing.assert_array_equal(year["quality"] & Remark.SEASONAL != 0, WEST)
    legend = og.view.speed_map(year).legends[0]
    assert "dotted: part of the period only" in "".join(text.get_text() for text in legend.get_texts())


@pytest.mark.parametrize("name", ["DJF", "JJA"])
def test_the_map_of_selected_seasons_is_their_mean(name, caplog):
    months = make_routes()[1]["months"]
    selected = months.sel(time=months["time"].dt.season == name)
    shown = og.mean_map(selected, when="2019/2021")["v"].values[~WEST]
    np.testing.assert_allclose(shown, selected["v"].mean("time").values[~WEST], rtol=0.02)
    assert "a typical cell has values on only" in caplog.text


@pytest.mark.parametrize("speed", [0, 15])
def test_a_series_has_the_speed_of_its_map_where_the_images_may_have_drifted(speed):
    """Without rock, one summer leaves an error of 7 m/yr that all cells and windows share."""
    pairs = make_changing(list_days(1, summers=True, seed=1), lambda day: speed + 0 * day, offset=1.5, seed=1).pairs
    series = og.invert(pairs)
    summer = series["time_bnds"].values[[0, -1], [0, 1]]
    (of_map,) = og.areas.table(og.mean_map(pairs), BOX, crs=32632).itertuples()
    (of_series,) = og.areas.table(series, BOX, crs=32632, every=summer).itertuples()
    assert of_map.v == pytest.approx(np.hypot(of_map.vx, of_map.vy), rel=0.01)
    assert "no significant motion" in of_map.note
    assert of_series.v == pytest.approx(of_map.v, abs=0.3)


def test_maps_and_means_follow_a_scaling_and_a_join():
    months = make_routes()[1]["months"]
    scaled = months.assign(
        {name + end: months[name + end] / 365 for name in ("v", "vx", "vy") for end in ("", "_error")}
    )
    with xr.set_options(keep_attrs=True):
        faster = months.sel(time="2021").map(lambda v: 4 * v if v.attrs.get("units") == "meter/year" else v)
    faster = faster.assign_coords(time_bnds=months["time_bnds"].sel(time="2021"))
    joined = xr.concat([months.sel(time="2019"), faster], "time", data_vars="all", coords="minimal", compat="override")
    for ask in (
        lambda series: og.mean_map(series, when="2019-06/2019-08"),
        lambda series: og.areas.table(series, BOX, every=["2019-06-01", "2019-09-01"]),
    ):
        right = ask(months)
        for edited, factor in ((ask(scaled), 365), (ask(joined), 1)):
            np.testing.assert_allclose(factor * edited["v"], right["v"], rtol=0.01)
            # The parts of the errors are not edited, so little of them can be taken to average out.
            assert 0.8 < np.nanmedian(factor * edited["v_error"] / right["v_error"]) < 3


@pytest.mark.parametrize("when", ["2020", "2020-07", "2020-07-14", -7])
def test_the_dataset_of_a_time_is_what_an_export_holds(when, tmp_path):
    months = make_routes()[1]["months"]
    mean = og.mean_map(months, when=when)
    bands, tags = export(months, tmp_path, when=when, variable=["v", "v_error"])
    np.testing.assert_allclose([mean["v"], mean["v_error"]], bands, rtol=1e-5)
    assert tags["first_date"][:10] == mean.attrs["time_coverage_start"][:10]


def test_refusals_name_the_real_reason():
    datasets = make_routes()[1]
    months = datasets["months"]
    with pytest.raises(og.OgiveError, match=r"202101.*'2019-07'"):
        og.view.speed_map(months, when=202101)
    with pytest.raises(og.OgiveError, match="name the period of a series"):
        og.mean_map(months)
    line = [(x, float(months["y"][3])) for x in months["x"].values[[0, 3]]]
    with pytest.raises(og.OgiveError, match="no values from 2020-01-01 to 2020-02-01"):
        og.view.speed_profile(months, line, when="2020-01")
    with pytest.raises(og.OgiveError, match="must lie in a cell that has a velocity"):
        og.flowline(months, line[1], when="2020-01")
    assert len(og.flowline(months, BOX[2] - 1, line[0][1], when="2020-01")) > 3  # from the edge of the grid


def test_windows_that_fit_no_month_lead_to_those_that_do(caplog):
    series = make_routes()[1]["series"]
    with pytest.raises(og.OgiveError, match=r"invert\(pairs, every='MS'\)"):
        og.areas.change_table(series, BOX, before="2021-08", after="2021-10")
    og.areas.table(series, BOX, every="month")
    assert "every='MS'" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("periods", "fix"),
    [
        (["2021-08", "2021-10"], "'MS'"),
        ([("2021-08-03", "2021-08-20"), ("2021-10-03", "2021-10-20")], "[(start, end), ...]"),
    ],
)
def test_the_advised_windows_give_the_change(periods, fix):
    routes = make_routes()[1]
    with pytest.raises(og.OgiveError, match="the 30-day windows do not line up with this period") as caught:
        og.areas.change_table(routes["series"], BOX, before=periods[0], after=periods[1])
    assert f"ogive.invert(pairs, every={fix})" in caught.value.fix
    series = og.invert(routes["pairs"], every="MS" if fix == "'MS'" else periods)
    assert og.areas.change_table(series, BOX, before=periods[0], after=periods[1])["dv"].notna().all()


def test_a_period_in_a_gap_is_not_blamed_on_the_windows():
    series = make_routes()[1]["series"]
    with pytest.raises(og.OgiveError, match="there are no data in this period"):
        og.areas.change_table(series.isel(time=[0, -1]), BOX, before="2021-08", after="2021-10")


def test_figures_exports_and_tilings_agree(tmp_path):
    series = make_routes()[1]["series"]
    (speed,), _ = export(series, tmp_path, when=2020)
    for other in (series.chunk(y=3, x=5), series.isel(y=slice(None, None, -1), time=slice(None, None, -1))):
        np.testing.assert_array_equal(export(other, tmp_path, when=2020)[0][0], speed)
    np.testing.assert_array_equal(og.regrid(series, series, when=2020)["v"], speed)
    points = gpd.read_file(og.export.to_geopackage(series, tmp_path / "map.gpkg", when=2020))
    np.testing.assert_allclose(points["v"], speed.ravel(), rtol=1e-4)
    line = [(BOX[0] + 40, BOX[3] - 40), (BOX[2] - 40, BOX[3] - 40)]
    assert og.view.speed_profile(series, line, when=2020).table["v"].mean() == pytest.approx(speed[0].mean(), rel=0.01)
    for draw in (og.view.speed_map, og.view.layer_map):
        assert draw(series, when=2020).axes[0].get_title().startswith("2020-01-01 to 2021-01-01")


def test_a_date_of_corrected_pairs_is_the_month_around_it():
    glacier, datasets = make_routes()
    speed = og.regrid(datasets["pairs"], datasets["pairs"], when="2020-07-16")["v"]
    np.testing.assert_allclose(speed, glacier.measure_speed([["2020-07-01", "2020-07-31"]])[0], rtol=0.08)


def test_a_period_is_cut_to_the_data_with_a_warning(tmp_path, caplog):
    _, tags = export(make_routes()[1]["months"], tmp_path, when="2018/2019")
    assert tags["first_date"].startswith("2019-01-01")
    assert "the mean of 2019-01-01/2020-01-01, not of 2018-01-01/2020-01-01" in caplog.text


def test_all_dates_and_other_variables_select_windows(tmp_path):
    months = make_routes()[1]["months"]
    assert len(export(months, tmp_path, when=2020, all_dates=True)[0]) == 12
    (distance,), _ = export(months, tmp_path, when=2020, variable="dx")
    np.testing.assert_allclose(distance, months["dx"].sel(time="2020").median("time"), rtol=1e-6)


def test_the_geotiff_of_a_change_names_both_periods(tmp_path):
    _, tags = export(og.areas.change(make_routes()[1]["months"], 2019, 2021), tmp_path, variable="dv")
    assert (tags["before"], tags["after"]) == ("2019-01-01/2020-01-01", "2021-01-01/2022-01-01")
