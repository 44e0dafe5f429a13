"""Failures stay local, an interrupted run resumes to the same bytes, and a new scene renews only what it touches."""

import json
import shutil
from dataclasses import dataclass
from pathlib import Path

import numpy as np
import pystac
import pytest
from typer.testing import CliRunner

import ogive as og
from ogive import cli, flags
from ogive.core._storage import storage_of
from ogive.errors import ParameterError, StoreError
from ogive.products._levels import Pyramid, read_reduced
from ogive.products.regional._block import compute_block
from ogive.products.regional._table import FAILED
from ogive.products.regional._vectors import UnitState
from ogive.products.regional.layout import Quality
from ogive.products.regional.outlines import Outlines
from ogive.run._defaults.survey import Survey
from ogive.run.region import read_status
from ogive.run.region._units import load_unit
from ogive.scenes.local import write_items
from ogive.testing.ranges import RangeSpec, make_range
from support.runs import blank_pictures

pytestmark = pytest.mark.slow
WEST, EAST = "18GYS", "19GBM"
SPEC = RangeSpec.small(years=(2021,), sensors=("sentinel-2",), orbits=1, clouds=0.0, speeds=(40.0, 200.0), overpasses=3)


@dataclass
class Project:
    """A run file beside a copy of the range. Cells of 20 m make several blocks, and a quick kernel saves time."""

    folder: Path

    @property
    def output(self):
        return self.folder / "out"

    @property
    def config(self):
        return og.run.load(self.folder / "run.yaml")

    def offer(self, leave_out=lambda item: False):
        items = [item for item in og.search(None, source=self.folder / "range" / "items.json") if not leave_out(item)]
        (self.folder / "range" / "offered.json").unlink(missing_ok=True)
        write_items(pystac.ItemCollection(items), self.folder / "range" / "offered.json")

    def run(self, **options):
        return og.run.run(self.config, progress=False, **options)

    def products(self):
        """The bytes of all files but ledgers and records, which hold times and paths."""
        files = (path for path in self.output.rglob("*") if path.is_file())
        named = {path.relative_to(self.output).as_posix(): path for path in files}
        return {
            name: path.read_bytes()
            for name, path in named.items()
            if ".ledger/" not in name and not name.startswith(("state/", "run.json"))
        }

    def times(self):
        return {
            p.relative_to(self.output).as_posix(): p.stat().st_mtime_ns for p in self.output.rglob("*") if p.is_file()
        }


@pytest.fixture(scope="module", autouse=True)
def _no_pictures():
    with blank_pictures():
        yield


@pytest.fixture(scope="module")
def scenes(tmp_path_factory):
    return make_range(tmp_path_factory.mktemp("scenes") / "range", SPEC)


def make_project(scenes, folder):
    shutil.copytree(scenes.folder, folder / "range")
    items = folder / "range" / "items.json"
    items.write_text(items.read_text().replace(scenes.folder.as_posix(), items.parent.as_posix()))
    (folder / "run.yaml").write_text(
        "output: out\nsearch: {source: range/offered.json}\nkernel: {name: ncc, chip: 32, search: 6, step: 8}\n"
        "pairs: {days: [5, 100]}\nregion: {outlines: range/outlines.gpkg, years: 2021, resolution: 20}\n"
    )
    (project := Project(folder)).offer()
    return project


@pytest.fixture
def project(scenes, tmp_path):
    return make_project(scenes, tmp_path)


@pytest.fixture(scope="module")
def clean(scenes, tmp_path_factory):
    (project := make_project(scenes, tmp_path_factory.mktemp("clean"))).run()
    return project


def command(*arguments):
    return CliRunner().invoke(cli.app, list(map(str, arguments)), catch_exceptions=False)


def assert_same(products, expected, ignore=()):
    assert products.keys() == expected.keys()
    assert [name for name in products if products[name] != expected[name] and not name.endswith(ignore)] == []


@pytest.mark.long
def test_a_unit_that_fails_leaves_the_others_and_is_tried_again(project, clean):
    lost = {path: path.read_bytes() for path in (project.folder / "range").rglob("*.tif") if EAST in str(path)}
    for path in lost:
        path.write_bytes(b"no image")
    ran = command("run", project.folder / "run.yaml")
    assert ran.exit_code == 1
    assert f"1 of 2 units failed ({EAST})" in " ".join(ran.stdout.split())
    states = {row["unit"]: row["status"] for row in json.loads(command("status", project.output, "--json").stdout)}
    assert states == {WEST: "done", EAST: "failed", "mosaic": "done"}
    assert "1 of 2 units done, 1 failed" in command("status", project.folder / "run.yaml").stdout

    result, whole = project.run(), og.open_store(clean.output / "mosaic.zarr").compute()
    mosaic = result.open_mosaic().compute()
    is_east = result.find_owners(mosaic["x"].values, mosaic["y"].values[:, None], mosaic.odc.crs)[EAST]
    is_mapped = whole["flag"].values != flags.NOT_COMPUTED
    assert list(result.failed) == [EAST] == mosaic.attrs["incomplete_units"].split()
    np.testing.assert_array_equal(mosaic["quality"].values & Quality.INCOMPLETE > 0, is_mapped & is_east)
    np.testing.assert_array_equal(mosaic["v"].values, np.where(is_east, np.nan, whole["v"].values))
    assert 0 < (result.glaciers["reason"] == FAILED).sum() < 6
    assert result.glaciers.loc[result.glaciers["reason"] == FAILED, "incomplete"].all()

    for path, data in lost.items():
        path.write_bytes(data)
    before = project.times()
    assert command("update", project.output).exit_code == 0
    assert before.items() >= {(name, time) for name, time in project.times().items() if f"{WEST}/matches" in name}
    assert_same(project.products(), clean.products())


@pytest.mark.long
def test_a_run_in_which_all_units_fail_says_why(project):
    for path in (project.folder / "range").rglob("*.tif"):
        path.unlink()
    with pytest.raises(StoreError, match=f"all 2 units failed.*{WEST}"):
        project.run()
    assert not (project.output / "mosaic.zarr").exists()


@pytest.mark.long
def test_an_interrupted_run_resumes_to_the_same_bytes(project, clean):
    def interrupt(store, row):
        if EAST in store:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        project.run(watch=interrupt)
    assert read_status(project.output)["status"].tolist() == ["done", "running or interrupted", "waiting"]
    before = project.times()
    project.run()
    assert_same(project.products(), clean.products())
    assert all(time == project.times()[name] for name, time in before.items() if WEST in name)


@pytest.mark.long
def test_damaged_and_deleted_products_are_made_again(project, clean):
    shutil.copytree(clean.output, project.output)
    (project.output / "mosaic.zarr/v/c/0/0/1").write_bytes(b"damaged")
    assert og.verify(project.output / "mosaic.zarr", repair=True)["block"].tolist() == ["0.0.1"]
    for name in ("glaciers.parquet", "report.html", f"units/{WEST}/registration.csv"):
        (project.output / name).unlink()
    shutil.rmtree(project.output / "units" / EAST / "matches.zarr")
    og.update(project.output.parent / "run.yaml", progress=False)
    assert_same(project.products(), clean.products())


def test_a_mosaic_stays_if_matches_and_scenes_of_a_unit_are_gone(project, scenes, clean):
    shutil.copytree(clean.output, project.output)
    shutil.rmtree(project.output / "units" / EAST / "matches.zarr")
    first = min(item.datetime for item in scenes.items if EAST in item.id)
    project.offer(leave_out=lambda item: EAST in item.id and item.datetime == first)
    before = project.products()
    with pytest.raises(StoreError, match=f"unit {EAST}.*cannot make again.*{first.date()}"):
        project.run()
    assert_same(project.products(), before)


def test_an_open_mosaic_notices_that_blocks_were_renewed(project, clean):
    shutil.copytree(clean.output, project.output)
    path = project.output / "mosaic.zarr"
    opened, pyramid = og.open_store(path), Pyramid(path)
    (project.output / "mosaic.zarr.ledger/0.0.1.json").unlink()
    project.run()
    assert read_reduced(opened, 100) is None
    for read in (opened.compute, lambda: pyramid.read(pyramid.fit(pyramid.grids[0].boundingbox, 100))):
        with pytest.raises(StoreError, match="open it again"):
            read()


@pytest.mark.long
def test_lost_chunks_of_units_and_mosaic_are_computed_again(project, clean):
    shutil.copytree(clean.output, project.output)
    (project.output / "mosaic.zarr/v/c/0/0/1").unlink()
    shutil.rmtree(project.output / "units" / EAST / "matches.zarr/vx/c")
    with pytest.raises(StoreError, match="has lost"):
        og.open_store(project.output / "mosaic.zarr").compute()
    project.run()
    assert_same(project.products(), clean.products())


@pytest.mark.long
def test_a_new_scene_renews_only_its_unit_and_its_blocks_and_rows(project, scenes, clean):
    last = max(item.datetime for item in scenes.items if EAST in item.id)
    project.offer(leave_out=lambda item: EAST in item.id and item.datetime == last)
    old, before = project.run(), project.times()
    og.update(project.output, progress=False)
    assert project.times() == before

    project.offer()
    new = og.update(project.output, progress=False)
    changed = {name for name, time in project.times().items() if before.get(name) != time}
    assert (new.units["pairs"] - old.units["pairs"]).tolist() == [0, 2]
    assert not [name for name in changed if WEST in name and name.startswith("units/")]
    blocks = {name.removeprefix("mosaic.zarr/v/c/0/") for name in changed if name.startswith("mosaic.zarr/v/")}
    mosaic = new.open_mosaic()
    is_east = new.find_owners(mosaic["x"].values, mosaic["y"].values[:, None], mosaic.odc.crs)[EAST]
    touched = {f"{row}/{column}" for row, column in np.argwhere(is_east & mosaic["v"][0].notnull().values) // 128}
    assert touched <= blocks
    assert {"0/0", "1/0"}.isdisjoint(blocks)
    assert {"mosaic.zarr/v/c/0/0/0", "mosaic.zarr/v/c/0/1/0"} <= before.keys()
    same_rows = (new.glaciers["v_error"] == old.glaciers["v_error"]).sum()
    assert 0 < same_rows < 6
    assert new.glaciers.drop(columns="geometry").equals(
        og.update(clean.output, progress=False).glaciers.drop(columns="geometry")
    )


@pytest.mark.long
def test_a_tile_that_comes_later_takes_only_the_ground_that_is_left(project):
    project.offer(leave_out=lambda item: EAST in item.id)
    old = project.run()
    before = old.open_mosaic().compute()
    assert "No scene covers" in old.notes["Left out"]
    assert "no scene covers it" in set(old.glaciers["reason"])
    project.offer()
    new = og.update(project.output, progress=False)
    after, had_value = new.open_mosaic().compute(), np.isfinite(before["v"].values)
    np.testing.assert_array_equal(after["v"].values[had_value], before["v"].values[had_value])
    assert set(new.glaciers["reason"]) == {""}


@pytest.mark.long
def test_overwrite_keeps_the_matches_that_fit_and_the_files_of_the_user(project, clean):
    shutil.copytree(clean.output, project.output)
    (project.output / "units" / "notes.txt").write_text("mine")
    run_file = project.folder / "run.yaml"
    run_file.write_text(run_file.read_text().replace("step: 8", "step: 16"))
    before = project.times()
    assert "use --overwrite" in command("run", run_file, "--json").stderr
    result = project.run(overwrite=True)
    np.testing.assert_allclose(result.glaciers["v_median"], og.update(clean.output).glaciers["v_median"], rtol=0.2)
    assert all(time != before.get(name) for name, time in project.times().items() if "matches.zarr/" in name)
    before = project.times()
    project.run(overwrite=True)
    assert all(time == project.times()[name] for name, time in before.items() if "matches.zarr/" in name)
    assert (project.output / "units" / "notes.txt").read_text() == "mine"


@pytest.mark.long
def test_other_settings_are_refused_but_another_map_needs_no_matching(project, clean, scenes):
    shutil.copytree(clean.output, project.output)
    before, text = project.times(), (project.folder / "run.yaml").read_text()
    scenes.glaciers[1:].to_file(project.folder / "fewer.gpkg")
    for old, new, name in (
        ("chip: 32", "chip: 24", "kernel.chip"),
        ("range/outlines.gpkg", "fewer.gpkg", "region.outlines"),
    ):
        (project.folder / "run.yaml").write_text(text.replace(old, new))
        with pytest.raises(StoreError, match=f"was matched with other settings.*{name}"):
            project.run()
    with pytest.raises(ParameterError, match="holds the run of a region"):
        og.measure(source=scenes.source, output=project.output, progress=False)
    assert project.times() == before

    (project.folder / "run.yaml").write_text(text.replace("resolution: 20", "crs: 'EPSG:3031'"))
    polar, utm = project.run(), og.update(clean.output, progress=False)
    assert polar.open_mosaic().odc.crs.epsg == 3031
    np.testing.assert_allclose(polar.glaciers["v_median"], utm.glaciers["v_median"], rtol=0.03)
    assert all(time == project.times()[name] for name, time in before.items() if "matches.zarr" in name)


@pytest.mark.long
def test_filters_sunlight_and_invert_renew_just_what_depends_on_them(project, clean):
    shutil.copytree(clean.output, project.output)
    run_file, parts = project.folder / "run.yaml", ("matches", "rock", "registration", "sunlight", "mosaic", "series")
    text = run_file.read_text()

    def rerun(settings):
        run_file.write_text(text + settings)
        before, result = project.times(), project.run()
        changed = [f"/{name}" for name, time in project.times().items() if before.get(name) != time]
        return result, {part for part in parts for name in changed if f"/{part}." in name and "stac/" not in name}

    settings = "filters: {correlation: {minimum: 0.3}, speed_limit: {maximum: 120}, fill: , median: {window: 3}}\n"
    result, changed = rerun(settings)
    mosaic = result.open_mosaic().compute()
    assert changed == {"mosaic"}
    assert 50 < mosaic["v"].max() < 125 < 200 < og.open_store(clean.output / "mosaic.zarr")["v"].max()
    assert "120" in (project.output / "methods.txt").read_text(encoding="utf-8")
    units = [
        UnitState(load_unit(storage_of(result.output), name).area, "1", "1", cleaning=result.cleaning)
        for name in (WEST, EAST)
    ]
    shapes = Outlines(project.config.region.outlines, None).project(np.arange(6), str(mosaic.odc.crs))
    block = compute_block(result.output, mosaic.odc.geobox[30:150, 50:250], (2021,), shapes, units, 10_000)
    assert np.isfinite(block["v"]).sum() > 1000
    for name, values in block.items():
        np.testing.assert_array_equal(values, mosaic[name].values[:, 30:150, 50:250], name)

    result, changed = rerun(settings := settings + "invert: {every: 20D}\n")
    series = og.open_store(project.output / "units" / WEST / "series.zarr")
    assert changed == {"series"}
    assert series["v"].count() > 100
    pairs = result.open_unit(WEST).compute()
    corrected = og.apply_mean_map(pairs, og.mean_map(pairs, ice=project.config.region.outlines))
    by_hand = og.invert(corrected, every="20D")
    # Not the same bits: the unit's mean map also takes the rim of the outlines.
    sigmas = (abs(series["v"] - by_hand["v"]) / by_hand["v_error"]).compute()
    assert sigmas.quantile(0.9) < 0.1
    assert sigmas.max() < 1

    result, changed = rerun(settings := settings + "correct: sunlight\n")
    assert changed == {"sunlight", "mosaic", "series"}
    assert "0 of 2 units" in result.notes["Sunlight"]  # three images cannot show it
    assert rerun(settings)[1] == set()

    result, changed = rerun(settings.replace("20D", "300D"))
    assert changed == {"series"}
    assert "0 of 2 units" in result.notes["Series"]

    rerun("")
    assert_same({name: data for name, data in project.products().items() if "sunlight" not in name}, clean.products())


@pytest.mark.long
def test_a_unit_is_matched_again_if_new_scenes_need_a_wider_search(scenes, tmp_path, monkeypatch, caplog):
    updated, fresh = (make_project(scenes, tmp_path / name) for name in ("updated", "fresh"))
    for project in (updated, fresh):
        path = project.folder / "run.yaml"
        path.write_text(path.read_text().replace(" search: 6,", "").replace("pairs: {days: [5, 100]}\n", ""))
    last = max(item.datetime.date() for item in og.search(None, source=updated.folder / "range" / "items.json"))

    def survey(items, *_):
        return Survey(pairs=1, fastest=2000.0 if any(item.datetime.date() == last for item in items) else 10.0)

    monkeypatch.setattr("ogive.run.region._survey.survey_speed", survey)
    updated.offer(lambda item: item.datetime.date() == last)
    updated.run()
    updated.offer()
    assert updated.run().failed == fresh.run().failed == {}
    assert "So all pairs are matched again" in caplog.text
    ours, theirs = (og.open_store(project.output / "mosaic.zarr")["v"].values for project in (updated, fresh))
    assert np.isfinite(ours).any()
    np.testing.assert_array_equal(ours, theirs)
