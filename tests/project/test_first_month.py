"""The recipes of docs/recipes.md run as written on two years of a synthetic glacier, and give its true motion."""

import ast
import re
from contextlib import chdir
from types import SimpleNamespace

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely

import ogive as og
from ogive.testing.itslive import itslive_cube
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import make_world
from support import ROOT

SPEC = WorldSpec(
    size_km=(2.4, 3.0),
    n_sentinel2=16,
    n_landsat=0,
    start="2021-01-05",
    end="2022-12-28",
    cloud=0.0,
    speed=100.0,
    snow=False,
)
PAGE = (ROOT / "docs" / "recipes.md").read_text(encoding="utf-8")
START = re.search(r"```py\n(.*?)```", PAGE, re.DOTALL)[1]
RECIPES = dict(re.findall(r"^## ([^\n]+)\n\n```py\n(.*?)```", PAGE, re.MULTILINE | re.DOTALL))


@pytest.fixture(scope="module")
def user(tmp_path_factory):
    """A folder with the files that the page names, after its first block and all its recipes."""
    folder = tmp_path_factory.mktemp("first-month")
    world = make_world(folder / "scenes", SPEC, clip=True)
    glacier = world.glacier
    y, x = glacier.centre_line(np.linspace(0.15, 0.6, 20))
    line = shapely.LineString(np.c_[x, y])
    shapes = {"centre-line": line, "stake": line.centroid, "tongue": line.buffer(150)}
    for name, shape in shapes.items():
        gpd.GeoSeries([shape], crs=glacier.crs).to_crs(4326).to_file(folder / f"{name}.gpkg")
    gpd.read_file(world.outlines).to_file(folder / "glaciers.gpkg")
    (folder / "scene.tif").symlink_to(world.items[3].assets["nir"].href)
    itslive_cube(folder / "itslive.zarr", glacier, {2021: 1.0, 2022: 1.0})
    names = {}
    with chdir(folder):
        exec(START, names)
        # The other filter comes last, because it replaces the stores that the others read.
        results = {}
        for title in sorted(RECIPES, key=lambda title: "filter" in title):
            exec(RECIPES[title], own := dict(names))
            results |= {name: value.compute() if name in ("months", "filled") else value for name, value in own.items()}
    return SimpleNamespace(folder=folder, glacier=glacier, tongue_shape=shapes["tongue"], **results)


def true_speed(glacier, start, end, y, x):
    return np.hypot(*glacier.window_velocity(start, end, y, x))


def test_there_are_ten_recipes_of_at_most_five_lines():
    assert len(RECIPES) == 10
    for text in RECIPES.values():
        assert len(ast.parse(text).body) <= len(text.splitlines()) <= 5


@pytest.mark.long
@pytest.mark.slow
def test_the_profile_and_the_months_hold_the_true_speed(user):
    table = pd.read_csv(user.folder / "profile.csv")
    assert table["v"].notna().mean() > 0.9
    assert user.line["distance"].max() - user.line["distance"].min() > 1500
    assert user.months["time_bnds"].dt.day.values[1:-1].max() == 1
    truth = true_speed(user.glacier, "2022-07-01", "2022-08-01", table["y"], table["x"])
    assert np.nanmedian(table["v"] / truth) == pytest.approx(1, abs=0.1)


@pytest.mark.long
@pytest.mark.slow
def test_both_years_are_alike_and_agree_with_the_other_product(user):
    assert user.changes["significant"].tolist() == [False]
    assert user.changes["dv_error"].item() < 0.1 * SPEC.speed
    assert pd.read_csv(user.folder / "glaciers.csv")["v"].notna().tolist() == [True, True]
    assert user.scores.loc["all", "speed_ratio"] == pytest.approx(1, abs=0.05)


@pytest.mark.long
@pytest.mark.slow
def test_the_polygon_holds_its_true_mean_within_the_error(user):
    x, y = np.meshgrid(user.months["x"], user.months["y"])
    inside = shapely.contains_xy(user.tongue_shape, x, y)
    truth = [true_speed(user.glacier, *ends, y[inside], x[inside]).mean() for ends in user.tongue["time_bnds"].values]
    table = pd.read_csv(user.folder / "tongue.csv")
    assert (abs(table["v"] - truth) < 1.96 * table["v_error"]).mean() > 0.85
    assert table["v_error"].median() < 0.1 * np.mean(truth)


@pytest.mark.long
@pytest.mark.slow
def test_the_files_open_in_other_programs(user):
    with rasterio.open(user.folder / "all-dates.tif") as file:
        assert file.count == user.tongue.sizes["time"]
    assert len(gpd.read_file(user.folder / "vectors.gpkg")) > 100
    assert "Sentinel-2" in (user.folder / "paper" / "methods.txt").read_text(encoding="utf-8")
    for name in ("flow-line.pdf", "change.pdf", "paper/speed.pdf"):
        assert (user.folder / name).read_bytes().startswith(b"%PDF")
    assert "filters.correlation" in user.strict.open_velocity().attrs["provenance"]
    assert (user.filled["v"].notnull() & og.masks.ice(user.folder / "glaciers.gpkg", user.filled)).sum() > 100
