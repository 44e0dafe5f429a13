"""What a run or a region saves of its inputs: enough to notice a change or repeat a step, and no secret."""

import os

import pytest

import ogive as og
from ogive.core._storage.location import storage_of
from ogive.run._steps.alignment import align_run, align_update
from ogive.run._steps.records import hash_inputs
from ogive.run.config import RunConfig
from ogive.run.region._settings import save_settings
from support.valley import Valley


def test_an_analysis_notices_an_input_that_was_replaced_by_one_of_the_same_size(tmp_path):
    ice = tmp_path / "ice.gpkg"
    Valley(tmp_path, [(30, 40, 60.0)]).outlines().to_file(ice)
    config = RunConfig(search={"source": str(tmp_path)}, stable={"ice": str(ice)}, output=str(tmp_path / "out"))
    before = hash_inputs(config, "elevation")
    assert hash_inputs(config, "elevation") == before
    os.utime(ice, (0, ice.stat().st_mtime + 60))
    assert hash_inputs(config, "elevation") != before


@pytest.mark.slow
def test_an_update_puts_the_images_where_the_run_had_them(tmp_path):
    valley = Valley(tmp_path, [(100, 40, 60.0)], misplaced_px=4.0)
    valley.outlines().to_file(tmp_path / "ice.gpkg")
    images = valley.images(0, 30, 70)
    config = RunConfig(
        search={"source": str(images)}, stable={"ice": str(tmp_path / "ice.gpkg")}, output=str(tmp_path / "out")
    )
    first = align_run(config, og.local_items(images))
    assert any(abs(shift.east) > 5 and abs(shift.north) > 5 for shift in first.alignment.shifts.values())
    again = align_update(config, og.local_items(images), first.alignment, [item.id for item in first.items])
    expected, found = (og.open_cube(aligned.items)["image"].compute() for aligned in (first, again))
    assert found.equals(expected)


def test_a_region_saves_no_password_of_its_source(tmp_path):
    config = RunConfig(search={"source": "http://me:hidden@127.0.0.1/items.json?sig=hidden"}, output=str(tmp_path))
    save_settings(config, storage_of(tmp_path))
    saved = (tmp_path / "run.json").read_text(encoding="utf-8")
    assert "127.0.0.1/items.json" in saved
    assert "hidden" not in saved
