"""A run matches its pairs in an order in which a block needs few scenes; a begun run keeps the order of its store."""

import numpy as np
import pandas as pd
import pytest
import rasterio

import ogive as og
from ogive import run as runs
from ogive.run._steps import stored_pairs
from ogive.track._dataset import compute_mid_dates
from ogive.track.blocks import BATCH
from support import long

ORBIT_OF_DAY = {0: 65, 2: 108}


def make_config(folder, days, kernel="ncc"):
    """Write a scene for each overpass of two orbits, and return the settings of their run."""
    (folder / "images").mkdir()
    pixels = np.random.default_rng(0).integers(3000, 5000, (64, 64), np.uint16)
    place = {"crs": "EPSG:32632", "transform": rasterio.Affine(10, 0, 420000, 0, -10, 5150000)}
    for day, date in enumerate(pd.date_range("2022-03-01", periods=days)):
        if orbit := ORBIT_OF_DAY.get(day % 5):
            name = f"S2A_MSIL2A_{date:%Y%m%d}T101559_N0500_R{orbit:03d}_T32TMS_B08.tif"
            with rasterio.open(folder / "images" / name, "w", "GTiff", 64, 64, 1, dtype="uint16", **place) as file:
                file.write(pixels + day, 1)
    sections = {"search": {"source": str(folder / "images")}, "pairs": {"days": (40, 75)}, "kernel": {"name": kernel}}
    return runs.RunConfig.model_validate({"output": str(folder / "run"), **sections})


def list_pairs(config):
    matches = runs.prepare(config, check=False)[1]
    return matches, np.stack([matches["image_id1"].values, matches["image_id2"].values], 1)


def count_scenes(pairs):
    return sum(len(set(pairs[start : start + BATCH].flat)) for start in range(0, len(pairs), BATCH))


@pytest.mark.slow
def test_a_dense_archive_is_matched_orbit_by_orbit(tmp_path):
    matches, pairs = list_pairs(make_config(tmp_path, days=200))
    in_time = pairs[np.argsort(matches["mid_date"].values)]
    assert count_scenes(pairs) < 0.8 * count_scenes(in_time)
    assert matches["pair_id"].values.tolist() == list(range(len(pairs)))


@pytest.mark.slow
def test_pairs_stay_in_order_of_time_if_another_order_saves_little(tmp_path):
    matches, _ = list_pairs(make_config(tmp_path, days=110))
    assert matches.indexes["mid_date"].is_monotonic_increasing


@pytest.mark.slow
@pytest.mark.parametrize("earlier_key", [compute_mid_dates, *long(lambda pairs: pairs["i1"].to_numpy())])
def test_a_begun_run_keeps_the_order_of_its_store(tmp_path, monkeypatch, earlier_key):
    config = make_config(tmp_path, days=200)
    _, new_order = list_pairs(config)
    with monkeypatch.context() as patch:
        patch.setattr(stored_pairs, "order_for_blocks", lambda _, pairs: np.argsort(earlier_key(pairs), kind="stable"))
        begun, old_order = list_pairs(config)
    (tmp_path / "run").mkdir()
    og.write(begun, tmp_path / "run" / "matches.zarr", progress=False)
    assert list_pairs(config)[1].tolist() == old_order.tolist() != new_order.tolist()


@pytest.mark.long
def test_a_small_grid_gets_larger_blocks_unless_its_store_has_small_ones(tmp_path, monkeypatch):
    config = make_config(tmp_path, days=160, kernel="multipass")
    matches, _ = list_pairs(config)
    assert matches["vx"].chunks[0][0] == 2 * BATCH
    assert len(matches["vx"].chunks[0]) >= 4
    with monkeypatch.context() as patch:
        patch.setattr(stored_pairs, "fit_batch", lambda blocks: blocks.batch)
        begun, _ = list_pairs(config)
    (tmp_path / "run").mkdir()
    og.write(begun, tmp_path / "run" / "matches.zarr", progress=False)
    assert list_pairs(config)[0]["vx"].chunks[0][0] == BATCH
    np.testing.assert_array_equal(matches["vx"], og.open_velocity(tmp_path / "run" / "matches.zarr")["vx"])
