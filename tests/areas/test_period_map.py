"""`when=` gives the mean velocity of that time, by every route."""

from functools import cache

import geopandas as gpd
import numpy as np
import pytest
import rasterio

import ogive as og
from ogive.invert._mean_fit.passes import Remark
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
        "series": og.invert(pairs),
        "months": og.invert(pairs, every="MS"),
        "raw": glacier.pairs,
    }


def export(dataset, folder, **options):
    with rasterio.open(og.export.to_geotiff(dataset, folder / "map.tif", overwrite=True, **options)) as file:
        return file.read(), file.tags()


@pytest.mark.parametrize("route", ["pairs", "series", "months", "raw"])
@pytest.mark.parametrize("when", ["2020", "2020-07", "2021-01", "2019-06/2019-08"])
def test_a_map_has_the_speed_of_its_time(route, when, tmp_path):
    glacier, datasets = make_routes()
    (speed, error), tags = export(datasets[route], tmp_path, when=when, variable=["v", "v_error"])
    period = og.areas.period(when)
    truth = glacier.measure_speed([period])[0]
    assert np.median((speed / truth)[~WEST]) == pytest.approx(1, abs=0.08)
    assert not (abs(speed - truth) > 3.5 * error).any()
    assert (np.datetime64(tags["first_date"]), np.datetime64(tags["last_date"])) == period


@pytest.mark.parametrize("route", ["pairs", "series"])
def test_cells_that_missed_the_winter_leave_no_patch_in_a_year_and_are_marked(route, tmp_path):
    glacier, datasets = make_routes()
    (speed, quality), _ = export(datasets[route], tmp_path, when=2020, variable=["v", "quality"])
    np.testing.assert_allclose(speed, glacier.measure_speed([["2020", "2021"]])[0], rtol=0.05)
    np.testing.assert_array_equal(quality, WEST * Remark.SEASONAL)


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
