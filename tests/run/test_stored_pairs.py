"""Runs over several tiles, and runs begun with all tiles paired and scenes at midnight, go on without a pair twice."""

from pathlib import Path
from unittest import mock

import numpy as np
import pytest

import ogive as og
from ogive import run
from ogive.core._attrs import ORBITS
from ogive.options import using
from ogive.scenes import _time_of_day
from ogive.scenes.local import write_items
from ogive.track.pairs import EVERY_TILE
from support.items import make_item
from support.runs import GRID, counted_run, run_file, unreadable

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


@pytest.mark.long
@pytest.mark.parametrize("go_on", [run.run, og.update])
def test_a_run_begun_with_every_tile_and_midnight_is_finished(tmp_path: Path, caplog, go_on) -> None:
    scenes = [(tile, date) for tile in (WEST, EAST) for date in ("2021-07-01T10:20", "2021-07-11")]
    config = configured(tmp_path, scenes)
    path = Path(config.output) / run.MATCHES
    with counted_run():
        with mock.patch.object(_time_of_day, "fill_times", lambda scenes, *_, **__: [scene.item for scene in scenes]):
            cube, _ = run.prepare(config, check=False)
        cube.encoding[EVERY_TILE] = True
        begun = og.track(cube, run.pairs_of(config, cube), config.make_kernel()).drop_vars(ORBITS)
        path.parent.mkdir()
        with using(attempts=1), unreadable("20210711", 601500), pytest.raises(og.OgiveError):
            og.write(begun, path, progress=False)
        caplog.clear()
        go_on(config, progress=False)
        assert "2 of its 4 pairs lie within one overpass or repeat" in caplog.text
        assert "4 of its 4 pairs count from midnight" in caplog.text
        og.update(
            configured(tmp_path, [*scenes, (WEST, "2021-07-21T10:20"), (EAST, "2021-07-21T10:20")]), progress=False
        )
    matches = og.open_velocity(path)
    np.testing.assert_allclose(matches["date_dt"], [*begun["date_dt"].values, 20, 20, 10, 10], atol=1e-4)
    assert matches["vx"].notnull().any(("y", "x"))[4:].all()
