"""Runs match with the outlines of the ice, keep those that they began with, and say what is too narrow."""

from unittest import mock

import geopandas as gpd
import numpy as np
import pytest
import shapely
from PIL import Image

import ogive as og
from ogive import flags, run
from ogive.core import provenance
from ogive.errors import StoreError
from ogive.run import summary
from ogive.run._steps.checks import RunCheck
from ogive.run.config import ICE, INTERNAL
from ogive.run.script import script
from ogive.validate._why import coverage
from support.own_scenes import GRID, save, sentinel, texture
from support.runs import plain_report
from support.synthetic.stores import contents

pytestmark = pytest.mark.slow

SHAPE = (131, 163)
"""No whole number of cells."""
NARROW, THREAD, WIDE = (30, 50), (82, 85), (30, 100)
"""First and last column of a glacier."""


@pytest.fixture
def folder(tmp_path):
    acquire(tmp_path, 0, 1)
    with (
        mock.patch.object(summary, "write", plain_report),
        mock.patch.object(run._reporting, "check_errors", return_value=RunCheck("", None, False)),
        mock.patch("ogive.view.layer_map"),
    ):
        yield tmp_path


def acquire(folder, *numbers):
    for k in numbers:
        image = texture(SHAPE)
        image[:, slice(*NARROW)] = texture(SHAPE, (k, 0), 1)[:, slice(*NARROW)]
        save(folder / "images" / sentinel(20 * k, "B08"), image)


def outline(folder, *glaciers):
    left, top = GRID.affine.c, GRID.affine.f
    boxes = [shapely.box(left + 10 * first, top - 1100, left + 10 * last, top - 200) for first, last in glaciers]
    ids = [f"RGI60-11.0000{k + 1}" for k in range(len(boxes))]
    gpd.GeoDataFrame({"RGIId": ids}, geometry=boxes, crs=32632).to_file(folder / "ice.gpkg")
    return str(folder / "ice.gpkg")


def settings(folder, *glaciers, search=None, **sections):
    usual = {
        "output": str(folder / "result"),
        "search": {"source": str(folder / "images"), **(search or {})},
        "pairs": {"days": [5, 25]},
        "kernel": {"max_shift": 32},
        "stable": {"ice": outline(folder, *glaciers), "buffer": 100} if glaciers else {"find": False},
        "invert": None,
        "workers": 1,
    }
    return run.RunConfig(**usual | sections)


def plan(config, **options):
    history = provenance.read(run.prepare(config, check=False, **options)[1])
    return history.get("ice"), history["kernel"]["step"]


def execute(text):
    exec(text, {"__name__": "__main__"})


def test_ice_and_cell_size_of_a_new_run(folder):
    ice, step = plan(settings(folder, NARROW))
    assert (len(ice), step) == (16, 4)
    assert plan(settings(folder, NARROW, kernel={"step": 8})) == (ice, 8)
    assert plan(settings(folder, NARROW, kernel={"chip": 31, "step": 5})) == (ice, 5)
    assert plan(settings(folder, NARROW), kernel=og.Multipass()) == (ice, 8)
    assert plan(settings(folder, NARROW, kernel="ncc")) == (None, og.NCC().step)
    assert plan(settings(folder, WIDE))[1] == 8
    assert plan(settings(folder)) == ("auto", 8)
    off_rock, step = plan(settings(folder, stable={"rock": outline(folder, (0, 30), (50, 163))}))
    assert (len(off_rock), step) == (16, 8)


def test_an_rgi_id_brings_the_outlines_of_its_neighbours(folder):
    search = {"aoi": "RGI60-11.00001", "outlines": outline(folder, NARROW, THREAD)}
    assert plan(settings(folder, search=search)) == plan(settings(folder, NARROW, THREAD, search=search))


@pytest.mark.long
@pytest.mark.parametrize("begun_with", [(), (NARROW,)])
def test_other_outlines_keep_the_matches_until_overwrite(folder, begun_with):
    result = run.run(settings(folder, *begun_with), progress=False)
    before = contents(result.matches)
    expected = (
        "100 % is narrower than a chip (320 m)" if begun_with else "too slow: name them in the setting stable.ice"
    )
    assert expected in result.notes["Narrow ice"]
    assert ("cells are 4 px wide" in result.notes["Matching"]) == bool(begun_with)
    assert ("outlines separating" if begun_with else "from the motion") in og.methods(result).text
    assert "Outlines" not in result.notes
    result = run.run(config := settings(folder, WIDE), progress=False)
    assert contents(result.matches) == before
    assert "`ogive run --overwrite`, or overwrite=True" in result.notes["Outlines"]
    acquire(folder, 2)
    assert og.update(config, progress=False).open_velocity().sizes["mid_date"] == 2
    begun = plan(config)
    result = run.run(config, progress=False, overwrite=True)
    assert "Outlines" not in result.notes
    assert begun != plan(config) == plan(settings(folder, WIDE, output=str(folder / "new")))
    run.run(settings(folder), progress=False, overwrite=True)
    assert not (folder / "result" / INTERNAL / ICE).exists()


@pytest.mark.long
def test_a_lost_mask_is_made_again_or_named(folder):
    run.run(settings(folder, NARROW), progress=False)
    (folder / "result" / INTERNAL / ICE).unlink()
    with pytest.raises(StoreError, match=r"ice\.npz.*overwrite=True"):
        plan(settings(folder, WIDE))
    assert "Outlines" not in run.run(settings(folder, NARROW), progress=False).notes
    assert (folder / "result" / INTERNAL / ICE).exists()


@pytest.mark.long
def test_pictures_take_a_painted_mask_of_about_their_size(folder):
    (folder / "pictures").mkdir()
    for day in (1, 11):
        Image.fromarray(texture(SHAPE, (day // 10, 0)).astype("u2")).save(folder / "pictures" / f"2020-06-{day:02}.png")
    painted = np.zeros(np.add(SHAPE, 4), "u1")
    painted[:, slice(*NARROW)] = 255
    Image.fromarray(painted).save(folder / "ice.png")
    config = settings(folder, stable={"ice": str(folder / "ice.png")})
    notes = run.run(config, items=og.local_items(folder / "pictures", pixel_size=10), progress=False).notes
    assert "100 % is narrower" in notes["Narrow ice"]


def test_a_glacier_that_is_too_narrow_gets_a_reason_and_no_number(folder):
    acquire(folder, 2, 3)
    result = run.run(config := settings(folder, NARROW, THREAD, kernel={"max_shift": 32, "step": 8}), progress=False)
    assert "km² of ice is too narrow to measure" in result.notes["Narrow ice"]
    velocity, x, y = result.open_velocity().compute(), GRID.affine.c + 840, GRID.affine.f - 600
    for screening in (None, "default"):
        series = og.invert(velocity, every="20D", screening=screening)
        assert (series["flag"].sel(x=x, y=y) == flags.TOO_NARROW).all()
    assert "too narrow" in " ".join(coverage(series))
    for data in (velocity, series):
        assert "too narrow" in str(og.why(data, x, y))
        assert "too narrow" in str(og.why(data, x, y, time="2020-07-01"))
        rows = og.areas.table(data, config.stable.ice, min_cover=0).set_index("name")
        assert rows["v"]["RGI60-11.00001"].mean() == pytest.approx(182.5, rel=0.25)
        assert rows["v"]["RGI60-11.00002"].isna().all()
        assert rows["note"]["RGI60-11.00002"].str.endswith("ice too narrow to measure").all()


def test_a_failed_start_leaves_nothing(folder):
    with mock.patch("ogive.store.write", side_effect=OSError("full")), pytest.raises(OSError, match="full"):
        run.run(settings(folder, NARROW), progress=False)
    assert not (folder / "result").exists()


@pytest.mark.long
def test_the_script_matches_as_the_run_does_and_can_be_continued(folder):
    result = run.run(settings(folder, NARROW), progress=False)
    again = str(folder / "again")
    execute(text := script(settings(folder, NARROW, output=again)))
    edited = settings(folder, WIDE, output=again)
    execute(text)
    execute(script(edited))
    assert contents(run.run(edited, progress=False).matches) == contents(result.matches)
    acquire(folder, 2)
    assert og.update(edited, progress=False).open_velocity().sizes["mid_date"] == 2
