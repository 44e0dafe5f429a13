"""What a run keeps when its images or matches are deleted, and when an update stops halfway."""

import shutil
import sys
from contextlib import chdir
from pathlib import Path
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
import xarray as xr
from scipy import ndimage

import ogive as og
from ogive import run
from ogive.cli._stores import status
from ogive.core._storage.objects import Folder
from ogive.errors import ParameterError, StoreError
from ogive.run.config import SERIES, VELOCITY
from ogive.scenes.local import write_items
from support.error_fields import raises_with
from support.runs import answer_only

pytestmark = pytest.mark.slow

DATES = pd.date_range("2022-04-10", periods=7, freq="30D")
PLACE = {"crs": "EPSG:32632", "transform": rasterio.Affine(10, 0, 420000, 0, -10, 5150000)}


def add_images(numbers) -> None:
    """A strip of ice moves one pixel from each image to the next."""
    Path("images").mkdir(exist_ok=True)
    ground = 5000 + 3000 * ndimage.gaussian_filter(np.random.default_rng(0).normal(size=(160, 160)), 1.2, mode="wrap")
    for number in numbers:
        image = ground + np.random.default_rng(number + 1).normal(0, 50, ground.shape)
        image[:, 45:115] = np.roll(image, number, 0)[:, 45:115]
        with rasterio.open(
            f"images/{DATES[number]:%Y%m%d}.tif", "w", "GTiff", 160, 160, 1, dtype="uint16", **PLACE
        ) as file:
            file.write(image.astype("u2"), 1)


def measure(source="images", **settings):
    return og.measure(source=source, ice="ice.gpkg", output="out", workers=1, progress=False, **settings)


def read_files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path("out").rglob("*") if path.is_file()}


def delete_matches() -> None:
    for name in ("matches.zarr", "matches.zarr.ledger"):
        shutil.rmtree(f"out/{name}")


def write_inputs() -> None:
    gpd.GeoSeries([shapely.box(420450, 5148400, 421150, 5150000)], crs=32632).to_file("ice.gpkg")
    add_images(range(4))


@pytest.fixture(autouse=True)
def _glacier(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_inputs()
    with answer_only():
        yield


@pytest.fixture(scope="module")
def saved_run(tmp_path_factory):
    folder = tmp_path_factory.mktemp("kept") / "work"
    folder.mkdir()
    with chdir(folder), answer_only():
        write_inputs()
        result = measure()
    return result, folder, shutil.copytree(folder, folder.with_name("backup"))


@pytest.fixture
def result(saved_run, monkeypatch):
    """Work in the folder of a finished run. It is restored in its place, because the run names its images by path."""
    result, folder, backup = saved_run
    shutil.rmtree(folder)
    monkeypatch.chdir(shutil.copytree(backup, folder))
    return result


@pytest.mark.long
def test_deleted_matches_are_made_again(result) -> None:
    first = result.open_velocity().load()
    delete_matches()
    np.testing.assert_array_equal(measure().open_velocity()["vx"], first["vx"])


def test_results_without_matches_and_images_are_replaced_only_on_request(result) -> None:
    shutil.rmtree("images")
    add_images(range(4, 7))
    with raises_with(StoreError, rule="4 of its 4 scenes can no longer be found", fix="ogive update"):
        measure()
    delete_matches()
    before = read_files()
    with raises_with(ParameterError, rule="cannot be updated without", fix="another folder"):
        og.update("out", progress=False)
    with raises_with(StoreError, rule="cannot make again", value="20220410", fix="overwrite=True"):
        measure()
    assert read_files() == before
    assert measure(overwrite=True).open_velocity()["acquisition_date_img1"].min() >= DATES[4]


def test_a_rerun_needs_no_images(result, caplog) -> None:
    first = result.open_velocity().load()
    shutil.rmtree("images")
    for name in (VELOCITY, SERIES):
        shutil.rmtree(f"out/{name}")
    again = measure(invert={"every": "45D"})
    xr.testing.assert_identical(again.open_velocity(), first)
    assert again.open_series().sizes["time"] == 2
    assert "4 of its 4 scenes can no longer be found" in caplog.text
    assert "Nothing is new" in str(og.update("out", progress=False))
    with raises_with(og.OgiveError, rule="reads the images"):
        measure(structure={"fractures": True})
    with pytest.raises(og.errors.SearchError):
        measure(kernel="ncc")


def test_images_that_are_listed_but_deleted_count_as_gone() -> None:
    write_items(og.local_items("images"), "items.json")
    first = measure("items.json", invert=None).open_velocity().load()
    shutil.rmtree("images")
    np.testing.assert_array_equal(measure("items.json", invert=None).open_velocity()["vx"], first["vx"])
    add_images(range(1, 4))
    Path("out/matches.zarr/vx/c/0/0/0").unlink()
    with raises_with(StoreError, rule="cannot make again", value="20220410"):
        og.update("out", progress=False)


def test_an_update_keeps_the_analysis_of_a_deleted_image() -> None:
    measure(structure={"fractures": True}, invert=None)
    Path("images/20220410.tif").unlink()
    with raises_with(StoreError, rule="section structure", value="20220410", fix="leave_out"):
        og.update("out", progress=False)


def test_a_series_that_an_update_did_not_reach_stays_and_is_called_older(result, caplog, capsys) -> None:
    series = result.open_series()
    before = series.compute()
    add_images([4])
    failing = mock.patch.object(sys.modules["ogive.invert._invert"], "_block", side_effect=MemoryError)
    with failing, pytest.raises((og.OgiveError, MemoryError)):
        og.update("out", progress=False)
    xr.testing.assert_identical(series, before)
    og.open_velocity("out/map.zarr")
    assert "is older" not in caplog.text
    xr.testing.assert_identical(result.open_series(), before)
    assert "series.zarr: is older than the pairs" in caplog.text
    status("out")
    assert "older" in capsys.readouterr().out
    with raises_with(StoreError, rule="is older", fix="ogive update"):
        run.report("out")

    caplog.clear()
    assert og.update("out", progress=False).open_series().sizes["time"] > before.sizes["time"]
    assert "is older" not in caplog.text
    with raises_with(StoreError, fix="open it again"):
        series.compute()


def test_a_map_is_called_older_than_pairs_whose_swap_was_stopped(result, caplog) -> None:
    n_pairs = og.open_velocity("out/velocity.zarr").sizes["mid_date"]
    rename = Folder.rename

    def stop_before_the_last_step(folder: Folder, destination: Folder) -> None:
        if destination.path.name == "velocity.zarr":
            raise KeyboardInterrupt
        rename(folder, destination)

    add_images([4])
    with mock.patch.object(Folder, "rename", stop_before_the_last_step), pytest.raises(KeyboardInterrupt):
        og.update("out", progress=False)
    assert not Path("out/velocity.zarr").exists()
    assert og.open_velocity("out/velocity.zarr").sizes["mid_date"] > n_pairs
    result.open_map()
    assert "map.zarr: is older than the pairs" in caplog.text
