"""A run replaces and deletes only what it has written, and says whether its results are those of given settings."""

import shutil

import numpy as np
import pytest
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from ogive.errors import StoreError
from ogive.run._own_files import RECORD, delete_own, put_own
from ogive.run._stages import STAGES, explain_outdated
from ogive.run.runfile import dump
from support import life, long
from support.error_fields import raises_with
from support.life import Settings

OTHER = Settings("2020")


@pytest.fixture
def output(tmp_path):
    return shutil.copytree(life.make_run(Settings()), tmp_path / "out")


def report(output, _):
    og.run.report(output)


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_every_setting_that_changes_a_result_belongs_to_a_stage():
    in_stages = {key for stage in STAGES for key in stage.settings}
    assert sorted([*in_stages, "output", "region", "cluster", "workers", "jobs", "patience"]) == sorted(
        og.run.RunConfig.model_fields
    )


def test_a_file_stays_the_runs_own_if_it_is_killed_while_replacing_it(tmp_path):
    put_own(tmp_path, "pairs.csv", "first")
    with pytest.raises(KeyboardInterrupt), life.interrupt("files.json", 1, life.press_ctrl_c):
        put_own(tmp_path, "pairs.csv", "second")
    assert (tmp_path / "pairs.csv").read_text() == "first"
    assert put_own(tmp_path, "pairs.csv", "third").read_text() == "third"


def test_sidecars_go_with_their_file_and_edited_files_stay(tmp_path):
    for name in ("speed.tif", "scene.tif", "map.png"):
        put_own(tmp_path, name, "old")
        (tmp_path / f"{name}.aux.xml").touch()
    put_own(tmp_path, "speed.tif", "new")
    (tmp_path / "map.png").write_text("mine")
    delete_own(tmp_path, ["scene.tif", "map.png"])
    assert {path.name for path in tmp_path.glob("*.*")} == {"speed.tif", "map.png", "map.png.aux.xml"}


@pytest.mark.slow
@pytest.mark.parametrize("call", [life.run, *long(life.overwrite)])
def test_files_of_the_user_are_named_before_anything_is_matched(tmp_path, call):
    names = ["choices.json", "report.html", "pairs.csv", "methods.txt", "glaciers.csv"]
    for name in names:
        (tmp_path / name).write_text("mine")
    before = read_files(tmp_path)
    with raises_with(StoreError, rule="has not written", value=".*".join(names[:3])):
        call(tmp_path, Settings())
    assert read_files(tmp_path) == before


@pytest.mark.slow
def test_a_region_refuses_files_of_the_user(tmp_path):
    (tmp_path / "glaciers.csv").write_text("mine")
    folder = life.write_glacier()
    with raises_with(StoreError, rule="has not written", value="glaciers.csv"):
        og.measure_region(folder / "ice.gpkg", 2019, source=folder / "images", output=tmp_path, progress=False)


@pytest.mark.slow
@pytest.mark.parametrize("call", [life.run, life.update, report, *long(life.overwrite)])
def test_an_edited_result_is_not_replaced(output, call):
    (output / "report.html").write_text("with my notes")
    before = read_files(output)
    with raises_with(StoreError, rule="edited", value="^report.html$"):
        call(output, Settings(has_lake=True))
    assert read_files(output) == before


@pytest.mark.slow
def test_without_a_record_the_files_are_known_by_their_names_and_marks(output):
    (output / RECORD).unlink()
    (output / "speed.tif").write_text("mine")
    with raises_with(StoreError, value="^speed.tif$"):
        life.update(output, Settings())


@pytest.mark.slow
def test_an_overwrite_follows_links_and_leaves_other_files(output, tmp_path):
    (disk := tmp_path / "disk").mkdir()
    links = ["matches.zarr", "velocity.zarr", "velocity.zarr.ledger"]
    for name in links:
        (output / name).symlink_to((output / name).rename(disk / name))
    (output / "speed.tif.aux.xml").touch()
    (output / "profile.png").write_text("mine")
    life.overwrite(output, OTHER)
    assert [(output / name).resolve() for name in links] == [disk / name for name in links]
    for name in links[:2]:
        years = og.open_velocity(output / name).load()["acquisition_date_img1"].dt.year
        assert np.median(years) == 2020
        assert og.verify(output / name).empty
    assert not (output / "speed.tif.aux.xml").exists()
    assert (output / "profile.png").read_text() == "mine"


@pytest.mark.slow
def test_other_dates_are_refused_by_their_name(output):
    with raises_with(StoreError, what="^search.datetime$", value="^2020, in the run 2019$", fix="ogive update"):
        life.run(output, OTHER)


@pytest.mark.slow
def test_results_are_outdated_by_a_setting_a_scene_or_a_stopped_run(output, tmp_path):
    config = life.configure(output, Settings())
    assert explain_outdated(config) == ""
    assert explain_outdated(life.configure(output, Settings(), kernel="multipass", workers=2)) == ""
    assert "20300101" in explain_outdated(config, scenes=["20300101"])

    with_lake = life.configure(output, Settings(has_lake=True))
    (file := tmp_path / "run.yaml").write_text(dump(with_lake))
    assert "outdated: stable.water" in CliRunner().invoke(cli.app, ["status", str(file)]).stdout
    with pytest.raises(KeyboardInterrupt), life.interrupt("stable.npz", 1, life.press_ctrl_c, repeat=True):
        life.run(output, Settings(has_lake=True))
    assert "not finished" in explain_outdated(with_lake)
