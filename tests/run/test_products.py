"""Which product of an acquisition a run matches: the best that can be read, and the same one ever after."""

from pathlib import Path
from shutil import copyfile

import geopandas as gpd
import pytest

import ogive as og
from ogive import run
from ogive.run._steps.scenes import list_matched_scenes
from ogive.scenes.local import write_items
from support.chaos import archive

pytestmark = pytest.mark.slow

SETTINGS = {"kernel": {"name": "ncc", "chip": 16, "search": 4, "step": 8}, "pairs": {"days": [1, 12]}, "invert": None}


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(run._reporting, "_report_stores", lambda *_, **__: None)
    monkeypatch.setattr("ogive.run._chain.move_result", lambda *_: None)


@pytest.fixture
def items(tmp_path):
    """Four scenes."""
    return archive.scenes(tmp_path, 4, archive.GRID[:96, :96])


def reprocess(item, number=1, collection="sentinel-2-l2a"):
    """Return a product of the same acquisition that ranks higher, with a file of its own."""
    new = item.clone()
    new.id, new.collection_id = item.id.replace("_0_", f"_{number}_"), collection
    new.assets["nir"].href = str(copyfile(item.assets["nir"].href, Path(f"{new.id}.tif").resolve()))
    return new


def configure(items, **search):
    write_items(items, "items.json")
    return run.RunConfig(output="out", search={"source": "items.json", **search}, **SETTINGS)


def list_ids(items):
    return {item.id for item in items}


def interrupt(*_):
    raise KeyboardInterrupt


def begin(config):
    with pytest.raises(KeyboardInterrupt):
        run.run(config, progress=False, watch=interrupt)


@pytest.mark.parametrize("kept_bytes", [None, 0, 2000], ids=["missing", "empty", "truncated"])
def test_a_dead_product_falls_back_to_the_best_readable_one(items, caplog, kept_bytes):
    second, *dead = reprocess(items[1]), reprocess(items[1], 2), reprocess(items[1], 3, "sentinel-2-c1-l2a")
    for path in (Path(item.assets["nir"].href) for item in dead):
        path.unlink() if kept_bytes is None else path.write_bytes(path.read_bytes()[:kept_bytes])
    with og.options.using(attempts=1):
        cube, _ = run.prepare(configure([*items, second, *dead]))
    assert set(cube["scene_id"].values) == list_ids([items[0], second, *items[2:]])
    assert f"{dead[1].id} by {second.id}" in caplog.text
    assert "flagged" not in caplog.text


def test_without_a_readable_product_the_best_one_is_flagged(items, caplog):
    best = reprocess(items[1])
    for item in (best, items[1]):
        Path(item.assets["nir"].href).unlink()
    cube, _ = run.prepare(configure([*items, best]))
    assert set(cube["scene_id"].values) == list_ids([items[0], best, *items[2:]])
    assert f"scene {best.id} is unreadable" in caplog.text


@pytest.mark.long
def test_a_run_keeps_its_products_until_it_is_overwritten(items):
    back, late, dead = (reprocess(item) for item in (items[1], items[2], items[3]))
    Path(back.assets["nir"].href).unlink()
    begin(configure([*items[:3], back]))
    reprocess(items[1])
    run.run(configure([*items[:3], back, late]), progress=False)
    assert list_matched_scenes("out") == list_ids(items[:3])

    Path(dead.assets["nir"].href).unlink()
    for _ in range(2):
        og.update(configure([*items, back, late, dead]), progress=False)
        matches = og.open_velocity("out/matches.zarr")
        assert {*matches["image_id1"].values, *matches["image_id2"].values} == list_ids(items)
        assert matches["vx"].notnull().any(["y", "x"]).values.tolist() == [True] * 5
        reprocess(items[3])

    og.measure(source=[*items, back, late, dead], output="out", overwrite=True, progress=False, **SETTINGS)
    assert list_matched_scenes("out") == list_ids([items[0], back, late, dead])


@pytest.mark.long
def test_a_copy_of_a_left_out_product_stays_out(items):
    best = reprocess(items[1])
    others = [items[0], *items[2:]]
    begin(configure([*others, best], leave_out=[best.id]))
    run.run(configure([*items, best], leave_out=[best.id]), progress=False)
    assert list_matched_scenes("out") == list_ids(others)


@pytest.mark.long
def test_a_region_falls_back_and_keeps_that_product_until_it_is_overwritten(items, caplog):
    best = reprocess(items[1])
    ice = gpd.GeoDataFrame(geometry=[archive.GRID[24:72, 24:72].geographic_extent.geom], crs=4326)

    def list_matched(**options):
        settings = {name: SETTINGS[name] for name in ("kernel", "pairs")}
        result = og.measure_region(ice, 2021, source=[*items, best], progress=False, **settings, **options)
        assert "Unreadable" not in result.notes
        matches = result.open_unit("32TPS")
        return {*matches["image_id1"].values, *matches["image_id2"].values}

    Path(best.assets["nir"].href).unlink()
    assert list_matched() == list_ids(items)
    assert f"{best.id} by {items[1].id}" in caplog.text
    reprocess(items[1])
    assert list_matched() == list_ids(items)
    assert list_matched(overwrite=True) == list_ids([items[0], best, *items[2:]])
