"""Runs over several tiles go on without a pair twice."""

from pathlib import Path

import pytest

import ogive as og
from ogive import run
from ogive.scenes.local import write_items
from support.items import make_item
from support.runs import GRID, counted_run, run_file

WEST, EAST = ("32TNS", GRID[:, :180]), ("32TPS", GRID[:, 100:])


def configured(folder: Path, scenes, **sections) -> run.RunConfig:
    search = {"source": "items.json", "aoi": list(GRID.geographic_extent.boundingbox)}
    path = run_file(folder, [], search=search, invert=None, **sections)
    items = [make_item(0, date, grid) for (_, grid), date in scenes]
    for item, ((name, _), _) in zip(items, scenes, strict=True):
        item.id = item.id.replace("32TPS", name)
    write_items(items, folder / "items.json")
    return run.load(path)


@pytest.mark.long
def test_a_tile_that_comes_late_adds_only_its_own_ground(tmp_path: Path) -> None:
    dates = ("2021-07-01T10:20", "2021-07-11T10:20")
    inner = ("32TAS", GRID[:, 120:170])
    with counted_run():
        scenes = [(WEST, date) for date in dates] + [(EAST, dates[0])]
        run.run(configured(tmp_path, scenes), progress=False)
        scenes += [(EAST, dates[1]), *((inner, date) for date in dates)]
        matches = og.open_velocity(og.update(configured(tmp_path, scenes), progress=False).matches)
    assert [name[4:9] for name in matches["image_id2"].values] == ["32TNS", "32TPS"]
    assert (matches["vx"].count("mid_date")[8:-8, 8:-8] == 1).all()
