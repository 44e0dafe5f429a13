"""Files appear whole or not at all, and `~` is the home folder in every path."""

import json
import os
import subprocess
import sys
from pathlib import Path

import geopandas as gpd
import numpy as np
import pytest
import shapely
from typer.testing import CliRunner

import ogive as og
from ogive import run
from ogive.cli import app
from ogive.core._files import expand_home, replacing, write_file
from ogive.errors import StoreError, WriteError
from support import full_disk


@pytest.fixture(scope="module")
def outcomes(tmp_path_factory):
    """What each writer does on a full disk; in another process, because the limit holds for all its files."""
    command = [sys.executable, full_disk.__file__, str(tmp_path_factory.mktemp("full"))]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, "Exception ignored" in done.stderr) == (0, False), done.stderr
    return json.loads(done.stdout)


@pytest.mark.long
@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no limit on the size of files")
@pytest.mark.parametrize("name", full_disk.WRITERS)
def test_a_full_disk_leaves_the_old_file_and_nothing_else(outcomes, name):
    assert len(outcomes[name]) == len(full_disk.SHARES)
    for outcome in outcomes[name]:
        assert outcome["unchanged"]
        assert outcome["kind"] == "WriteError", outcome
        assert f"{name}: cannot be written, because the disk or the quota is full" in outcome["message"]


def test_text_is_utf8_in_any_locale(tmp_path):
    code = (
        "import sys; from ogive.core._files import write_file; write_file(sys.argv[1], 'Mer de Glace \\u00e9\\u51b0')"
    )
    plain = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    subprocess.run([sys.executable, "-c", code, tmp_path / "a.txt"], env=os.environ | plain, check=True)
    assert (tmp_path / "a.txt").read_text("utf-8") == "Mer de Glace é冰"


def test_an_error_in_reading_is_not_blamed_on_the_target(tmp_path):
    with pytest.raises(FileNotFoundError, match="scene"), replacing(tmp_path / "a.tif") as part:
        part.with_suffix(".ovr").touch()
        (tmp_path / "scene.tif").read_bytes()
    assert not list(tmp_path.iterdir())


def test_a_file_never_replaces_a_folder(tmp_path):
    (tmp_path / "a.png" / "mine").mkdir(parents=True)
    with pytest.raises(WriteError, match="is a folder"):
        write_file(tmp_path / "a.png", b"new")
    assert (tmp_path / "a.png" / "mine").is_dir()


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no such permissions, and links need a privilege")
def test_links_and_permissions_stay(tmp_path):
    real, link = write_file(tmp_path / "real.txt", "old"), tmp_path / "link.txt"
    real.chmod(0o600)
    link.symlink_to(real)
    write_file(link, "new")
    assert (link.is_symlink(), real.read_text(), real.stat().st_mode & 0o777) == (True, "new", 0o600)
    with pytest.raises(StoreError, match="must not exist yet"):
        write_file(link, "newer", overwrite=False)


def test_a_figure_without_a_suffix_is_a_png(tmp_path):
    og.view.style.save(full_disk.figure(), tmp_path / "map")
    assert [path.name for path in tmp_path.iterdir()] == ["map.png"]


@pytest.fixture
def home(tmp_path, monkeypatch):
    """An empty home folder; nothing may appear in the working directory."""
    for name in ("home", "work"):
        (tmp_path / name).mkdir()
    monkeypatch.setenv("USERPROFILE" if sys.platform == "win32" else "HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path / "work")
    yield tmp_path / "home"
    assert not list((tmp_path / "work").iterdir())


@pytest.mark.long
@pytest.mark.parametrize("name", full_disk.WRITERS)
def test_writers_know_the_home_folder(home, name):
    full_disk.WRITERS[name](f"~/{name}")
    assert (home / name).exists()


@pytest.mark.long
def test_stores_know_the_home_folder(home):
    velocity, path = full_disk.velocity(), Path("~/a.zarr")
    og.write(velocity.chunk(), path, progress=False)
    assert (home / "a.zarr").is_dir()
    assert og.status(path)["failed"] == len(og.verify(path)) == 0
    og.export.to_netcdf(og.open_velocity("~/a.zarr"), Path("~/a.nc"))
    np.testing.assert_array_equal(og.open_velocity("~/a.nc")["vx"], velocity["vx"])
    assert CliRunner().invoke(app, ["export", "~/a.zarr", "~/a.tif"]).exit_code == 0
    assert (home / "a.tif").is_file()


@pytest.mark.slow
def test_inputs_know_the_home_folder(home):
    velocity = full_disk.velocity()
    box = og.grid.geobox_of(velocity)
    gpd.GeoSeries([shapely.box(*box.boundingbox.bbox)], crs=str(box.crs)).to_file(home / "ice.gpkg")
    assert og.masks.ice("~/ice.gpkg", velocity).all()
    assert len(og.areas.read_places("~/ice.gpkg")) == 1
    assert og.aoi.resolve_aoi("~/ice.gpkg").area > 0
    (home / "images").mkdir()
    for path in ("~/images/20200701.tif", "~/images/20200801.tif"):
        og.export.to_geotiff(velocity, path)
    og.export.to_geotiff(velocity.assign(z=velocity["vx"].assign_attrs(units="m")), "~/dem.tif", variable="z")
    assert og.masks.slope("~/dem.tif", velocity).notnull().any()
    assert len(og.local_items("~/images")) == len(og.search(None, source="~/images")) == 2
    (home / "gps.csv").write_text("lon,lat,date\n9,46,2020-01-01\n9.001,46,2021-01-01\n")
    assert len(og.validate.gps("~/gps.csv")) == 1
    (home / "run.yaml").write_text("search: {source: ~/images}")
    assert run.load("~/run.yaml").search.source == str(home / "images")
    config = run.RunConfig(output="~/out", stable={"dem": "~/dem.tif"}, title="~")
    assert (config.output, config.stable.dem, config.title) == (str(home / "out"), str(home / "dem.tif"), "~")


def test_a_name_that_begins_with_a_tilde_stays(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "~" / "old.zarr").mkdir(parents=True)
    assert [expand_home(name) for name in ("~$stakes.xlsx", "~/old.zarr")] == ["~$stakes.xlsx", "~/old.zarr"]
