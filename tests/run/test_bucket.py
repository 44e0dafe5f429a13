"""A run of one area in a bucket gives what it gives in a folder, also with workers that see no folder of the user."""

import json
import os
import runpy
import shutil
from pathlib import Path

import numpy as np
import pytest
import rasterio
import xarray as xr
from typer.testing import CliRunner

import ogive as og
from ogive import cli, options, run
from ogive.core._storage import storage_of
from ogive.core._storage.copies import find_readable, upload_copies
from ogive.core._storage.paths import BucketPath, as_path
from ogive.errors import ClusterError, StoreError
from ogive.run import summary
from ogive.run._steps import sharing
from ogive.run.script import script
from ogive.run.update import update
from ogive.store._run_place import read_scene
from support.buckets import bucket_server
from support.pods import HOME, pods
from support.runs import answer_only, blank_pictures, plain_report
from support.valley import Valley, write

SETTINGS = {"kernel": {"max_shift": 32}, "cube": {"buffer": 3000}, "progress": False}


@pytest.fixture(scope="module")
def bucket():
    with bucket_server() as url:
        yield as_path(url)


@pytest.fixture(autouse=True)
def _no_local_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    yield
    assert not (tmp_path / "s3:").exists()


@pytest.fixture
def no_figures(monkeypatch):
    monkeypatch.setattr(summary, "write", plain_report)


@pytest.fixture
def no_pictures():
    with blank_pictures():
        yield


def make_valley(folder):
    valley = Valley(folder, [(40, 40, 150.0)], (96, 200), misplaced_px=0.2)
    valley.images(0, 30, 60)
    return valley


def write_dems(valley):
    """Two DEMs of rough ground, between which the ice has thinned by 2 m/yr."""
    grid = valley.image(0)[1]
    rows, columns = np.indices(grid.shape)
    ground = 2000 + 60 * np.sin(rows / 7) + 60 * np.cos(columns / 9) + 40 * np.sin((rows + columns) / 5)
    for year, loss in ((2012, 0), (2022, 20)):
        noise = np.random.default_rng(year).normal(0, 0.5, grid.shape)
        write(
            valley.folder / "dems" / f"dem_{year}-07-01.tif", ground + noise - loss * (abs(columns - 59.5) < 20), grid
        )
    return valley.folder / "dems"


def list_files(output):
    return sorted({key.partition("/")[0] for key in storage_of(output).objects()})


def assert_same(one, other, names=("matches.zarr", "velocity.zarr", "map.zarr", "series.zarr")):
    for name in names:
        ours, theirs = (og.open_store(as_path(output) / name).compute() for output in (one, other))
        xr.testing.assert_equal(ours, theirs)
        assert ours.count().to_array().max() > 100


def invoke(*words):
    result = CliRunner().invoke(cli.app, list(map(str, words)), catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.mark.slow
@pytest.mark.usefixtures("no_pictures")
@pytest.mark.guard
def test_a_bucket_gets_the_files_of_a_folder_and_another_machine_goes_on(bucket, tmp_path, monkeypatch):
    valley = make_valley(tmp_path)
    valley.outlines().to_file(tmp_path / "ice.shp")
    more = {"ice": valley.outlines(), "areas": {"glaciers": "ice.shp", "formats": ["csv", "gpkg"]}}
    there = og.measure(source="images", output=f"{bucket}/me/run/", **more, **SETTINGS)
    output = there.report.parent
    assert output == f"{bucket}/me/run"
    assert f"Report:     {output}/report.html" in str(there)
    assert "data:image/png" in there._repr_html_()
    assert there.summary["Speed"] in there.report.read_text()
    assert json.loads(there.to_json())["velocity"] == f"{output}/velocity.zarr"
    assert there.read_glaciers()["v"].item() == pytest.approx(150 * 6 / 7, rel=0.05)
    assert og.methods(there).text.partition(" A year")[0] in (output / "methods.txt").read_text()
    with rasterio.MemoryFile((output / "speed.tif").read_bytes()) as memory, memory.open() as file:
        np.testing.assert_allclose(file.read(1), there.open_map()["v"], rtol=1e-6)
    assert og.open_velocity(output).sizes["mid_date"] == 3
    assert "series.zarr" in invoke("status", output)

    with monkeypatch.context() as patch:
        patch.setattr(summary, "write", plain_report)
        here = og.measure(source="images", output="run", **more, **SETTINGS)
    assert_same(output, "run")
    xr.testing.assert_identical(read_scene(here.open_map()), read_scene(there.open_map()))
    assert here.summary == there.summary
    drawn = {"map.png", "series.png", "pairs.csv", "methods.txt", "methods.tex", "references.bib"}
    assert set(list_files(output)) - drawn == set(list_files("run")) - drawn

    # The outlines are gone from this machine, and there is a new image.
    monkeypatch.setattr(summary, "write", plain_report)
    shutil.rmtree(tmp_path / "cache")
    for file in tmp_path.glob("ice.*"):
        file.unlink()
    assert run.report(output).summary == there.summary
    valley.image(90)
    with answer_only():
        renewed = update(output, progress=False)
    assert renewed.open_velocity().sizes["mid_date"] > 3
    assert renewed.open_series().sizes["time"] > here.open_series().sizes["time"]
    assert renewed.tables["Glaciers"]["v"].notna().any()
    assert "Nothing is new" in invoke("update", output)


@pytest.mark.long
@pytest.mark.usefixtures("no_figures")
def test_a_run_file_its_script_and_overwrite_work_in_the_hubs_bucket(bucket, tmp_path, monkeypatch):
    make_valley(tmp_path)
    monkeypatch.setenv("SCRATCH_BUCKET", f"{bucket}/elin")
    text = "output: $SCRATCH_BUCKET/{}\nsearch: {{source: images}}\nkernel: {{max_shift: {}}}\ninvert: null\n"
    Path("run.yaml").write_text(text.format("file", 32), encoding="utf-8")
    assert f"{bucket}/elin/file/report.html" in invoke("run", "run.yaml")

    Path("other.yaml").write_text(text.format("script", 32), encoding="utf-8")
    Path("session.py").write_text(script(run.load("other.yaml")), encoding="utf-8")
    runpy.run_path("session.py", run_name="__main__")
    assert_same(bucket / "elin/file", bucket / "elin/script", ("matches.zarr", "velocity.zarr", "map.zarr"))

    # A scratch bucket deletes the oldest objects.
    matches = storage_of(bucket / "elin/file/matches.zarr")
    matches.delete(next(key for key in matches.objects() if key.startswith("vx/c/")))
    with pytest.raises(StoreError, match=r"has lost objects.*ogive run"):
        og.open_velocity(bucket / "elin/file/matches.zarr").compute()
    invoke("run", "run.yaml")
    assert_same(bucket / "elin/file", bucket / "elin/script", ("matches.zarr", "velocity.zarr", "map.zarr"))

    storage_of(bucket / "elin/file").put("notes.txt", b"mine")
    Path("run.yaml").write_text(text.format("file", 40), encoding="utf-8")
    with pytest.raises(StoreError, match="overwrite"):
        run.run(run.load("run.yaml"), progress=False)
    invoke("run", "run.yaml", "--overwrite")
    assert '"max_shift": 40' in og.open_velocity(bucket / "elin/file").attrs["provenance"]
    assert (bucket / "elin/file/notes.txt").read_bytes() == b"mine"


def test_a_missing_bucket_is_named_before_the_search(bucket, tmp_path, monkeypatch):
    monkeypatch.setattr(run._search, "search", lambda *_, **__: pytest.fail("searched"))
    with pytest.raises(StoreError, match="s3://no-such-bucket/run"):
        og.measure(source=tmp_path, output="s3://no-such-bucket/run", progress=False)


@pytest.mark.long
@pytest.mark.usefixtures("no_figures")
def test_workers_without_the_users_home_get_copies_of_images_and_dems(bucket, tmp_path, monkeypatch):
    with pods(tmp_path) as client:
        valley = make_valley(HOME)
        valley.outlines().to_file(HOME / "ice.gpkg")
        analyses = {"elevation": {"dems": str(write_dems(valley)), "datum": "ellipsoid"}}
        analyses["structure"] = {"strain": True, "fractures": True}
        call = {"source": str(HOME / "images"), "ice": str(HOME / "ice.gpkg"), **analyses, **SETTINGS}
        assert not any(client.run(os.path.exists, call["source"]).values())
        with monkeypatch.context() as patch, pytest.raises(ClusterError, match="put the images into a bucket"):
            patch.setattr(sharing, "MAX_RASTER_BYTES", 1000)
            og.measure(output=bucket / "hub", client=client, **call)
        result = og.measure(output=bucket / "hub", client=client, **call)
    assert result.read_glaciers()["v"].item() == pytest.approx(150 * 6 / 7, rel=0.05)
    assert float(result.open_dhdt()["dhdt"].compute().isel(x=slice(50, 70)).median()) == pytest.approx(-2, abs=0.2)
    assert result.open_fractures()["fracture"].notnull().any()
    assert result.open_strain()["e1"].notnull().any()
    assert "Missing" not in str(result)
    copies = {key.rpartition("/")[2] for key in storage_of(bucket / "hub/inputs").objects()}
    assert {"20220601.tif", "dem_2012-07-01.tif", "ice.gpkg"} <= copies


@pytest.mark.slow
def test_a_changed_file_is_copied_again_and_a_lost_copy_is_no_lost_scene(bucket, tmp_path):
    file, folder = tmp_path / "a.tif", bucket / "copies"

    def read_on_worker(content):
        file.write_bytes(content)
        file.with_suffix(".tfw").write_bytes(b"world")
        version = upload_copies([str(file)], folder)
        file.unlink()
        with options.using(copies=f"{folder}#{version}"):
            copy = Path(find_readable(str(file)))
        return copy.read_bytes(), copy.with_suffix(".tfw").read_bytes()

    assert [read_on_worker(content) for content in (b"old", b"newer")] == [(b"old", b"world"), (b"newer", b"world")]
    (key,) = (key for key in storage_of(folder).objects() if key.endswith("a.tif"))
    storage_of(folder).delete(key)
    with options.using(copies=f"{folder}#other"), pytest.raises(StoreError, match="run the same line again"):
        find_readable(str(file))


@pytest.mark.slow
def test_a_path_in_a_bucket_is_a_text_for_other_libraries(bucket):
    path = bucket / "some" / "file.txt"
    assert isinstance(path, BucketPath)
    assert (path.exists(), path.parent.exists()) == (False, False)
    storage_of(path.parent).put(path.name, b"ice")
    assert (path.is_file(), path.is_dir(), path.parent.is_dir(), path.parent.is_file()) == (True, False, True, False)
    assert json.dumps(path) == f'"{bucket}/some/file.txt"'
