"""A run keeps a clear scene and the name of its place, and its datasets lead to both."""

import shutil
from pathlib import Path
from typing import Any
from unittest import mock

import geopandas as gpd
import numpy as np
import pytest
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core import grid
from ogive.core._datasets.entry import standard_input
from ogive.cube._open import read_thumbnail
from ogive.run import RunConfig, RunResult
from ogive.run._reporting import open_results
from ogive.run._steps import place
from ogive.run._steps.mean import write_map
from ogive.store._run_place import read_place_name, read_scene
from support.runs import answer_only
from support.sample import run_readme
from support.valley import Valley

pytestmark = pytest.mark.slow


@standard_input(of_run="map")
def receive(velocity: xr.Dataset, when: Any = None) -> xr.Dataset:
    return velocity


def make_valley(folder: Path) -> Valley:
    return Valley(folder, [(40, 40, 150.0)], (96, 200))


@pytest.fixture
def copy(tmp_path: Path) -> Path:
    return shutil.copytree(run_readme().report.parent, tmp_path / "copy")


@pytest.mark.parametrize("when", [None, "2022-07"])
def test_every_form_of_a_run_leads_to_its_scene_and_name(copy: Path, when: str | None) -> None:
    result = run_readme()
    scene = read_scene(result.open_map())
    assert (scene.dtype, scene.dims, scene.attrs["date"][:5]) == (np.float32, ("y", "x"), "2022-")
    assert scene.std() > 0.1
    crop = {"x": slice(-6, None), "y": slice(12, 6, -1)}
    forms = [result, copy, copy / "series.zarr", result.open_series().isel(crop), result.open_velocity().isel(crop)]
    if when is None:
        forms += [copy / "map.zarr", str(copy / "velocity.zarr"), result.open_map().isel(crop).compute()]
    for form in forms:
        dataset = receive(form, when)
        xr.testing.assert_identical(read_scene(dataset), scene)
        assert read_place_name(dataset) == "Ogive Glacier"


def test_a_map_that_was_just_written_leads_there_too(copy: Path) -> None:
    config, pairs, _ = open_results(copy)
    assert read_scene(write_map(config, pairs, progress=False)) is not None
    assert str(copy) not in (copy / "map.zarr/zarr.json").read_text(encoding="utf-8")


def test_other_datasets_and_damaged_or_missing_files_give_nothing(copy: Path) -> None:
    mean = og.open_velocity(copy / "map.zarr")
    elsewhere = mean.assign_coords(x=mean["x"] + 5000)
    for other in (xr.Dataset(), mean.drop_encoding(), elsewhere, mean.assign_attrs(provenance='{"items": ["a"]}')):
        assert (read_scene(other), read_place_name(other)) == (None, "")
    for damage in (lambda path: path.write_bytes(b"[]"), lambda path: path.write_bytes(b""), Path.unlink):
        damage(copy / "scene.tif")
        damage(copy / "place.json")
        assert (read_scene(mean), read_place_name(mean)) == (None, "")


@pytest.mark.long
def test_the_scene_is_read_once_renewed_by_overwrite_and_no_input(tmp_path: Path, caplog: Any) -> None:
    valley = make_valley(tmp_path)
    images = valley.images(0, 30)
    settings = {"ice": valley.outlines(), "kernel": {"name": "ncc"}, "title": "Valley", "progress": False}

    def measure(**more: Any) -> RunResult:
        return og.measure(source=images, output=images / "run", workers=1, **settings, **more)

    with answer_only(), mock.patch.object(place, "read_thumbnail", wraps=read_thumbnail) as read:
        measure()
        first = (images / "run/scene.tif").read_bytes()
        measure()
        assert read.call_count == 1
        result = measure(overwrite=True)
        assert read.call_count == 2
    assert (images / "run/scene.tif").read_bytes() == first
    assert "scene.tif" not in caplog.text

    # Without its images, the run keeps its name.
    cube = og.open_cube(og.search(None, source=shutil.copytree(images, tmp_path / "gone")))
    shutil.rmtree(tmp_path / "gone")
    (images / "run/scene.tif").unlink()
    place.keep_scene(RunConfig(output=str(images / "run")), cube, og.open_velocity(result.matches))
    assert (read_scene(result.open_map()), read_place_name(result.open_map())) == (None, "Valley")


@pytest.mark.parametrize("is_own", [True, False])
def test_a_large_scene_is_read_coarsely_in_its_place(tmp_path: Path, is_own: bool) -> None:
    valley = make_valley(tmp_path)
    cube = og.open_cube(og.search(None, source=valley.images(0, 300)) if is_own else valley.sentinel(0, 300))
    image, geobox = read_thumbnail(cube, 1, 100)
    assert geobox.boundingbox == grid.geobox_of(cube).boundingbox
    means = cube["image"][1].coarsen(y=2, x=2).mean()
    assert np.corrcoef(image.ravel(), means.values.ravel())[0, 1] > 0.9


@pytest.mark.parametrize(("latitude", "chosen"), [(46, "july"), (-46, "february")])
def test_the_scene_is_clear_and_of_summer(latitude: float, chosen: str) -> None:
    times = np.array(["2022-02-15", "2022-07-15", "2022-08-15"], "datetime64[ns]")
    cube = xr.Dataset(coords={"time": times, "scene_id": ("time", ["february", "july", "cloud"])})
    values = (("mid_date", "y", "x"), [[[0.8, 0.8]], [[0.8, np.nan]], [[0.8, np.nan]]])
    ids = {"image_id1": ["february", "february", "july"], "image_id2": ["july", "cloud", "cloud"]}
    matches = xr.Dataset({"vx": values, "corr": values}, ids, {"latitude": latitude})
    assert cube["scene_id"][place.choose_scene(cube, matches)] == chosen


@pytest.mark.parametrize(
    ("settings", "areas", "name"),
    [
        ({"title": "Mine (2022)"}, {"A": 1}, "Mine (2022)"),
        ({"title": "Mer de Glace (RGI60-11.03643)"}, {}, "Mer de Glace"),
        ({}, {"A*-1": 3, "B": 1}, "A"),
        ({}, {"A": 3, "B": 2}, ""),
        ({"output": "rhone_2022"}, {}, "Rhonegletscher"),
        ({"output": "yahtse"}, {}, ""),
        ({"output": "out"}, {"": 1}, ""),
    ],
)
def test_the_name(settings: dict[str, str], areas: dict[str, int], name: str) -> None:
    rhone = GeoBox.from_bbox((450000, 5158000, 457000, 5168000), "EPSG:32632", resolution=1000)
    boxes = [shapely.box(0, 0, 1, area) for area in areas.values()]
    glaciers = gpd.GeoDataFrame({"name": list(areas)}, geometry=boxes) if areas else None
    config = RunConfig(search={"source": "images"}, **settings)
    assert place.name_place(config, xr.Dataset(coords=grid.georeference(rhone)), glaciers) == name
