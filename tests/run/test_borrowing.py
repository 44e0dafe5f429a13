"""Whole years borrow a few scenes of the years beside them, in runs and regions alike."""

import json
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
from benchmarks.maps import stakes
from scipy import ndimage

import ogive as og
from ogive.errors import ParameterError, SearchError
from ogive.run import RunConfig, prepare
from ogive.run._defaults import borrowing
from ogive.run._steps.changed_settings import read_saved_config
from ogive.run.update import update
from support import long
from support.runs import answer_only, blank_pictures

pytestmark = pytest.mark.slow

WEST, NORTH, SHAPE = 420_000, 5_150_000, (150, 190)


def list_summers(*years):
    return pd.to_datetime([f"{year}-{day}" for year in years for day in ("06-12", "07-26", "08-25", "09-21")])


def write_images(folder, dates, speeds=(30, 30, 30), crs="EPSG:32632", clouded=()):
    """Write a band of ice between rock, with these speeds in 2019 to 2021; return the arguments of a run."""
    noise = np.random.default_rng(7).normal(size=(2, *SHAPE))
    rock, ice = sum(2000 * s * ndimage.gaussian_filter(noise, (0, s, s), mode="wrap") for s in (1, 2.5))
    days = pd.date_range("2019", "2021-12-31")
    way = pd.Series(np.cumsum(np.array(speeds)[days.year - 2019]) / 3650, days)
    (folder / "images").mkdir(exist_ok=True)
    profile = {"crs": crs, "transform": rasterio.Affine(10, 0, WEST, 0, -10, NORTH), "dtype": "uint16", "nodata": 0}
    for date in dates:
        image = 8000 + rock + np.random.default_rng(date.toordinal()).normal(0, 150, SHAPE)
        image[:, 10:90] += (ndimage.shift(ice, (way[date], 0), mode="grid-wrap") - rock)[:, 10:90]
        if f"{date:%F}" in clouded:
            image[20:] = 0
        with rasterio.open(folder / f"images/{date:%Y%m%d}.tif", "w", "GTiff", *SHAPE[::-1], 1, **profile) as file:
            file.write(image.astype("uint16"), 1)
    gpd.GeoSeries([shapely.box(WEST + 100, NORTH - 1500, WEST + 900, NORTH)], crs=crs).to_file(folder / "ice.gpkg")
    return {"source": folder / "images", "ice": folder / "ice.gpkg", "output": folder / "run", "progress": False}


def plan_pairs(folder, dates, search=None, **settings):
    search = {"source": str(folder / "images"), "datetime": dates, **(search or {})}
    return prepare(RunConfig(search=search, output=str(folder / "run"), **settings))[1]


def list_borrowed(pairs, year=2020):
    times = pd.to_datetime(np.unique([pairs[f"acquisition_date_img{k}"].values for k in (1, 2)]))
    return times[times.year != year].strftime("%F").tolist()


@pytest.mark.long
@pytest.mark.parametrize(("crs", "months"), [("EPSG:32632", {"08", "09"}), ("EPSG:32759", {"02", "03"})])
def test_a_dense_archive_lends_three_clear_scenes_of_each_late_summer(tmp_path, crs, months):
    clouded = ("2019-08-29", "2019-02-20")
    write_images(tmp_path, pd.date_range("2019", "2021-12-31", freq="10D"), crs=crs, clouded=clouded)
    pairs = plan_pairs(tmp_path, "2020")
    borrowed = list_borrowed(pairs)
    assert [day[:4] for day in borrowed] == 3 * ["2019"] + 3 * ["2021"]
    assert {day[5:7] for day in borrowed} <= months
    assert not set(borrowed) & set(clouded)
    alone = plan_pairs(tmp_path, "2020", {"borrow": False})
    assert not list_borrowed(alone)
    assert pairs.sizes["mid_date"] == alone.sizes["mid_date"] + 18 < 1.4 * alone.sizes["mid_date"]


def test_other_dates_given_baselines_and_fast_ice_borrow_nothing(tmp_path):
    write_images(tmp_path, list_summers(2019, 2020, 2021))
    assert len(list_borrowed(plan_pairs(tmp_path, "2020-01-01/2020-12-31"))) == 6
    assert "2019-08-25" not in list_borrowed(plan_pairs(tmp_path, "2020", {"leave_out": ["20190825"]}))
    assert not list_borrowed(plan_pairs(tmp_path, "2020-06/2020-10"))
    assert not list_borrowed(plan_pairs(tmp_path, "2020", pairs={"days": [10, 400]}))
    write_images(tmp_path, list_summers(2019, 2020, 2021), speeds=(1200, 1200, 1200))
    assert not list_borrowed(plan_pairs(tmp_path, "2020"))
    assert not list_borrowed(plan_pairs(tmp_path, "2020", stable={"ice": str(tmp_path / "ice.gpkg")}))


@pytest.mark.long
def test_a_year_between_faster_ones_in_a_run_and_a_region(tmp_path):
    arguments = write_images(tmp_path, list_summers(2019, 2020, 2021), speeds=(300, 200, 300))
    arguments["source"] = og.local_items(arguments["source"], relative_orbit=1)
    with blank_pictures():
        run = og.measure(None, "2020", **arguments)
        options = {"source": arguments["source"], "progress": False}
        region = og.measure_region(arguments["ice"], 2020, output=tmp_path / "one", invert={"every": "MS"}, **options)
        of_three = og.measure_region(arguments["ice"], "2019-2021", output=tmp_path / "three", **options)
    for mean in (run.open_map(), region.open_mosaic(), of_three.open_mosaic().sel(time="2020")):
        core = mean.sel(x=slice(WEST + 260, WEST + 740), y=slice(NORTH - 200, NORTH - 1000)).compute()
        assert core["v"].median() == pytest.approx(200, rel=0.1)
        assert (abs(core["v"] - 200) < 1.96 * core["v_error"]).mean() > 0.85
        assert core["v_error"].median() < 21
    (unit,) = region.units["unit"]
    assert list_borrowed(region.open_unit(unit)) == list_borrowed(run.open_velocity())
    for pairs in (run, region.open_unit(unit)):
        assert og.mosaic(pairs, "weighted")["last_date"].to_series().max().year == 2020
    for series in (run.open_series(), og.open_velocity(tmp_path / f"one/units/{unit}/series.zarr")):
        assert set(series["time"].dt.year.values) == {2020}
    assert run.summary["Period"].startswith("2020-01-01 to 2020-12-31")
    assert "Change" not in run.summary
    assert "6 of them borrowed from other years" in run.summary["Period"]
    for result, name in ((run, "run"), (region, "one")):
        assert "search.borrow" in result.notes["Borrowed scenes"]
        assert "(26 July 2019, 25 August 2019," in " ".join((tmp_path / name / "methods.txt").read_text().split())


@pytest.mark.long
def test_years_stay_within_their_errors_if_most_pairs_may_have_parallax(tmp_path):
    arguments = write_images(tmp_path, list_summers(2019, 2020, 2021), speeds=(300, 200, 300))
    with blank_pictures():
        run = og.measure(None, "2020", **arguments)
        options = {"source": arguments["source"], "progress": False}
        region = og.measure_region(arguments["ice"], 2020, output=tmp_path / "one", **options)
        of_three = og.measure_region(arguments["ice"], "2019-2021", output=tmp_path / "three", **options)
    for mean, truth in ((run.open_map(), 200), (region.open_mosaic(), 200), (of_three.open_mosaic(), [300, 200, 300])):
        core = mean[["v", "v_error"]].sel(x=slice(WEST + 260, WEST + 740), y=slice(NORTH - 200, NORTH - 1000))
        median = core.compute().median(["x", "y"])
        assert (abs(median["v"] - truth) < 1.96 * median["v_error"]).all()
        assert (median["v_error"] < 30).all()


@pytest.mark.long
def test_the_current_year_and_its_updates(tmp_path):
    arguments = write_images(tmp_path, list_summers(2019, 2020))
    with answer_only():
        first = og.measure(None, "2020", **arguments)
        assert first.summary["Period"].startswith("2020-01-01 to 2020-09-21")
        write_images(tmp_path, list_summers(2021))
        again = og.measure(None, "2020", **arguments)
        assert again.summary == first.summary, "a run that has begun keeps its scenes"
        with pytest.raises(ParameterError, match=r"borrow.*20190825"):
            og.measure(None, "2020", borrow=False, **arguments)

        updated = update(arguments["output"], progress=False)
        assert len(list_borrowed(updated.open_velocity())) == 6
        assert updated.summary["Period"].startswith("2020-01-01 to 2020-12-31")
        assert "Update" in update(arguments["output"], progress=False).summary

        config = read_saved_config(arguments["output"])
        search = config.search.model_copy(update={"datetime": "2020/2021"})
        wider = update(config.model_copy(update={"search": search}), progress=False)
    assert wider.summary["Period"].startswith("2020-01-01 to 2021-09-21")
    assert "3 of them borrowed" in wider.summary["Period"]
    assert wider.tables["Speed"]["v"].item() == pytest.approx(30, abs=3)


def test_an_update_borrows_no_further_scene_that_is_only_a_little_better(tmp_path):
    arguments = write_images(tmp_path, list_summers(2019, 2020))
    cube = og.open_cube(og.search(None, source=arguments["source"]))
    pairs = borrowing.list_annual_pairs(RunConfig(), cube, cube["time"].dt.year.values == 2020, {})
    best, second, *_ = pairs["borrowed"].unique()
    assert borrowing.choose_scenes(pairs, cube, count=1) == {best}
    assert borrowing.choose_scenes(pairs, cube, kept=[second], count=1) == {second}


@pytest.mark.long
def test_items_in_memory_lend_scenes_too(tmp_path):
    arguments = write_images(tmp_path, list_summers(2019, 2020))
    items = iter(og.search(None, source=arguments["source"]))
    with answer_only():
        run = og.measure(None, "2020", invert=None, **arguments | {"source": items})
    assert len(list_borrowed(run.open_velocity())) == 3


@pytest.mark.parametrize(("kernel", "search"), [("ncc", 32), *long(({"name": "ncc", "search": 6}, 6))])
def test_every_kernel_gets_the_same_pairs_and_a_search_for_them(tmp_path, kernel, search):
    write_images(tmp_path, list_summers(2019, 2020), speeds=(200, 200, 200))
    pairs = plan_pairs(tmp_path, None, kernel=kernel)
    assert pairs["date_dt"].values.tolist() == plan_pairs(tmp_path, None)["date_dt"].values.tolist()
    assert pairs["date_dt"].max() > 360
    assert json.loads(pairs.attrs["provenance"])["kernel"]["search"] == search


def test_the_search_also_follows_a_single_pair(tmp_path):
    write_images(tmp_path, list_summers(2020)[1:3], speeds=(1500, 1500, 1500))
    assert json.loads(plan_pairs(tmp_path, None, kernel="hs_robust").attrs["provenance"])["kernel"]["search"] == 24


@pytest.mark.real("imagery/swiss_s2_rhone", "truth/glamos_stakes")
@pytest.mark.long
def test_rhone_in_2017(data, tmp_path):
    ice = data / "imagery/swiss_s2_rhone/outline.geojson"
    options = {"source": ice.with_name("images"), "progress": False}
    with answer_only(), blank_pictures():
        run = og.measure(ice, "2017", ice=ice, invert=None, output=tmp_path / "run", **options)
        region = og.measure_region(ice, "2017", output=tmp_path / "region", **options)
    scores = stakes.score_sites(stakes.sample_map(run.open_map(), "Rhone", year=2017))
    assert scores["median"] < 6
    assert scores["inside [%]"] > 85
    speed = run.tables["Speed"].iloc[0]
    assert abs(region.glaciers["v_whole"].item() - speed["v"]) < 0.5 * speed["v_error"]
    assert region.glaciers["v_whole_error"].item() == pytest.approx(speed["v_error"], rel=0.3)


@pytest.mark.long
def test_a_run_goes_on_if_it_cannot_search_the_other_years_and_borrows_later(tmp_path, caplog):
    arguments = write_images(tmp_path, list_summers(2019, 2020, 2021))

    def search(**query):
        if query["datetime"] != "2020":
            raise SearchError("archive", rule="is busy")
        return og.search(**query)

    failing = mock.patch("ogive.run._search.search", search)
    with answer_only():
        with failing:
            assert not list_borrowed(og.measure(None, "2020", **arguments).open_velocity())
        assert "archive: is busy. Fix: borrow them later with `ogive update" in caplog.text
        updated = update(arguments["output"], progress=False)
        assert len(list_borrowed(updated.open_velocity())) == 6
        with failing:
            assert og.measure(None, "2020", **arguments).summary["Speed"] == updated.summary["Speed"]
