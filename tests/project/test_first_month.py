"""The recipes of docs/recipes.md run as written in an empty folder, and give the true motion of the sample."""

import ast
import io
import re
import shutil
from contextlib import chdir, redirect_stdout
from types import SimpleNamespace
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio

import ogive as og
from support import ROOT
from support.runs import answer_only, plain_report
from support.sample import shared_sample

PAGE = (ROOT / "docs" / "recipes.md").read_text(encoding="utf-8")
START = re.search(r"```py\n(.*?)```", PAGE, re.DOTALL)[1]
SECTIONS = re.findall(r"^## ([^\n]+)\n\n```py\n(.*?)```(?:\n\n```text\n(.*?)```)?", PAGE, re.MULTILINE | re.DOTALL)
RECIPES = {title: code for title, code, _ in SECTIONS}
NUMBER = r"-?\d+\.\d*"


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    """A folder after the first block of the page and all its recipes, with their variables and what they printed."""
    folder = tmp_path_factory.mktemp("first-month")
    shutil.copytree(shared_sample().folder, folder / "ogive-sample")  # not rendered once more
    names, results, printed = {}, {}, {}
    with chdir(folder), mock.patch("ogive.run.summary.write", plain_report):
        exec(START, names)
        # The other filter comes last, because it replaces the stores that the others read.
        for title in sorted(RECIPES, key=lambda title: "filter" in title):
            variables = dict(names)
            with redirect_stdout(io.StringIO()) as output:
                exec(RECIPES[title], variables)
            printed[title] = output.getvalue()
            results |= variables
            if "filled" in variables:  # the tests read its values, which the other filter would change
                results["filled"] = variables["filled"].compute()
    return SimpleNamespace(folder=folder, printed=printed, **results)


def true_speed(user, start, end, y, x):
    return np.hypot(*user.sample.glacier.window_velocity(start, end, y, x))


def test_there_are_eleven_recipes_of_at_most_five_lines():
    assert len(RECIPES) == 11
    for text in RECIPES.values():
        assert len(ast.parse(text).body) <= len(text.splitlines()) <= 5


@pytest.mark.long
def test_the_recipes_print_what_the_page_shows(user):
    for title, _, shown in SECTIONS:
        assert re.sub(NUMBER, "", user.printed[title]).split() == re.sub(NUMBER, "", shown).split(), title
        numbers = (np.array(re.findall(NUMBER, text), float) for text in (user.printed[title], shown))
        np.testing.assert_allclose(*numbers, rtol=0.03, atol=0.3, err_msg=title)  # another processor rounds otherwise


@pytest.mark.long
def test_the_profile_and_the_months_hold_the_true_speed(user):
    table = pd.read_csv(user.folder / "profile.csv")
    assert table["v"].notna().mean() > 0.9
    assert user.line["distance"].max() - user.line["distance"].min() > 1500
    assert user.series["time_bnds"].dt.day.values[1:-1].max() == 1
    assert user.months["v"].count() == user.series.sizes["time"]
    truth = true_speed(user, "2022-07-01", "2022-08-01", table["y"], table["x"])
    assert np.nanmedian(table["v"] / truth) == pytest.approx(1, abs=0.1)


@pytest.mark.long
def test_the_slowdown_is_found_and_the_other_product_agrees(user):
    y, x = user.august["y"].values[:, None], user.august["x"].values
    ice = og.masks.ice(user.glacier, user.august).values
    june, august = (true_speed(user, f"2022-0{k}-01", f"2022-0{k + 1}-01", y, x)[ice].mean() for k in (6, 8))
    assert user.changes["significant"].tolist() == [True]
    assert abs(user.changes["dv"].item() - (august - june)) < 1.96 * user.changes["dv_error"].item() < 20
    assert pd.read_csv(user.folder / "glaciers.csv")["v"].notna().tolist() == [True] * user.series.sizes["time"]
    assert user.scores.loc["all", "speed_ratio"] == pytest.approx(1, abs=0.05)


@pytest.mark.long
def test_the_polygon_holds_its_true_mean_within_the_error(user):
    west, south, east, north = user.tongue["tongue"]
    y, x = np.linspace(south, north, 50)[:, None], np.linspace(west, east, 50)
    truth = [true_speed(user, *ends, y, x).mean() for ends in user.means["time_bnds"].values]
    table = pd.read_csv(user.folder / "tongue.csv")
    assert (abs(table["v"] - truth) < 1.96 * table["v_error"]).mean() > 0.85
    assert table["v_error"].median() < 0.1 * np.mean(truth)


@pytest.mark.long
def test_the_files_open_in_other_programs(user):
    with rasterio.open(user.folder / "all-dates.tif") as file:
        assert file.count == user.means.sizes["time"]
    assert len(gpd.read_file(user.folder / "vectors.gpkg")) > 100
    assert "Sentinel-2" in (user.folder / "paper" / "methods.txt").read_text(encoding="utf-8")
    for name in ("flow-line.pdf", "change.pdf", "paper/speed.pdf"):
        assert (user.folder / name).read_bytes().startswith(b"%PDF")
    assert "filters.correlation" in user.strict.open_velocity().attrs["provenance"]
    assert (user.filled["v"].notnull() & og.masks.ice(user.glacier, user.filled)).sum() > 100


def follow(title, changes, **names):
    """Run a recipe with other dates or files, and return its variables."""
    code = RECIPES[title]
    for old, new in changes.items():
        assert old in code
        code = code.replace(old, new)
    names["og"] = og
    exec(code, names)
    return SimpleNamespace(**names)


@pytest.mark.long
def test_the_seasons_of_jakobshavn_are_the_same_by_every_route(data, tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    with answer_only():
        result = og.measure(source=data / "outlets/jakobshavn_2009/images", output="run", progress=False)
    trunk = (557_400, 7_668_780, 558_840, 7_670_220)
    user = follow("The seasons", {"2022": "2009"}, result=result, tongue=trunk)
    pairs = result.open_velocity().compute()
    for table in (user.months, og.areas.table(pairs, trunk, every="month")):
        assert table.set_index("start").loc["2009-08-01", "v"] == pytest.approx(10_700, rel=0.03)  # autoRIFT's
    assert og.areas.table(user.august, trunk)["v"].item() == pytest.approx(10_700, rel=0.03)
    seasons = {"before": "2009-07/2009-09", "after": "2009-12/2010-02"}
    of_run, of_pairs = (og.areas.change_table(route, trunk, **seasons)["dv"].item() for route in ("run", pairs))
    assert of_pairs == pytest.approx(of_run, rel=0.2)
    assert of_run < -1000

    speed = result.open_map()["v"].compute()
    plain_mean = np.hypot(pairs["vx"].mean("mid_date"), pairs["vy"].mean("mid_date"))
    assert (plain_mean / speed).where(speed > 4000).quantile(0.05) > 0.9
    assert "stable ground" not in caplog.text  # one pair in 134 lacks it
    assert caplog.text.count("may be melange") == 1


@pytest.mark.long
def test_two_summers_of_fiescher_and_its_published_map(data, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    folder = data / "imagery/swiss_s2_fiescher_be"
    glacier = folder / "outline.geojson"
    with answer_only():
        result = og.measure(glacier, source=folder / "images", output="run", progress=False)
    names = {"result": result, "mean": result.open_map(), "glacier": glacier, "folder": folder}
    summers = {"2022-06": "2017-08/2017-09", "2022-08": "2018-08/2018-09"}
    change = follow("Change between two periods, with its significance", summers, **names).changes.iloc[0]
    assert abs(change["dv"]) < change["dv_error"] < 20

    millan = '(folder / "millan.nc", units="m/yr", dates=("2017-01-01", "2018-12-31"), crs="EPSG:32632")'
    user = follow("Compare with a published map", {"2022": "2018", '("published.tif")': millan}, **names)
    row = user.differences.loc["all"]
    assert (row["start"].year, row["reference_start"].year) == (2015, 2017)
    assert 0 < row["v_bias"] < 10 < row["v_rmse"] < 30
    for route in (result, "run", result.open_series()):
        other = og.validate.compare(route, user.published.where(user.published["v"] != 0), where=glacier)
        assert other.loc["all", "v_bias"] == pytest.approx(row["v_bias"], abs=2)
