"""Overcast scenes without a cloud mask take no pairs, and no clear scene is taken for one."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import pandas as pd
import pytest
import rasterio
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive import run
from ogive.cube._overcast import find_overcast
from ogive.run._defaults.left_out import load_left_out
from support.own_scenes import save, sentinel
from support.runs import answer_only

SIDE = 256
FIRST_DAY = pd.Timestamp("1990-01-01")


def pattern(seed: int, smoothness: float = 1.0) -> Any:
    values = ndimage.gaussian_filter(np.random.default_rng(seed).normal(size=(SIDE, SIDE)), smoothness, mode="wrap")
    return values / values.std()


def cloud(seed: int) -> Any:
    return 3 + pattern(100 + seed, 6.0)


def only(image: Any, window: Any) -> Any:
    part = np.full_like(image, np.nan)
    part[window] = image[window]
    return part


def sheared(image: Any, shift_px: float) -> Any:
    """Each row has moved east by another distance."""
    return np.array([np.roll(row, round(shift_px * k / SIDE)) for k, row in enumerate(image)])


GROUND, SNOW = pattern(0), pattern(1)


def name_of(day: int) -> str:
    return f"{FIRST_DAY + pd.Timedelta(days=day):%Y%m%d}"


def write(folder: Path, images: Mapping[int, Any]) -> Path:
    """An image on each day, with noise of a fiftieth of the ground's contrast."""
    folder.mkdir(exist_ok=True)
    place = {"crs": "EPSG:32632", "transform": Affine(5, 0, 420000, 0, -5, 5150000), "nodata": 0}
    for day, image in images.items():
        values = 20000 + 1000 * image + np.random.default_rng(1000 + day).normal(0, 20, image.shape)
        with rasterio.open(
            folder / f"{name_of(day)}.tif", "w", "GTiff", *image.shape, 1, dtype="uint16", **place
        ) as file:
            file.write(np.nan_to_num(values).astype("uint16"), 1)
    return folder


def screen(folder: Path, **options: Any) -> list[str]:
    items = og.local_items(folder, **options)
    return find_overcast(items, og.open_cube(items), None)


@pytest.mark.slow
def test_cloud_between_clear_scenes_is_found(tmp_path):
    white = np.full_like(GROUND, 5.0)
    images = {0: cloud(0), 5: GROUND, 10: cloud(1), 15: white, 20: cloud(2), 25: GROUND, 30: cloud(3)}
    assert screen(write(tmp_path, images)) == [name_of(day) for day in (10, 15, 20)]


CLEAR = {
    "fast ice": {day: np.roll(GROUND, 7 * day, 1) for day in range(0, 25, 5)},
    "sheared ice": {day: sheared(GROUND, 40 * day) for day in (0, 1, 10, 20, 21)},
    "ice that loses its pattern": {0: GROUND, 1: GROUND, 15: pattern(2), 30: SNOW, 31: SNOW},
    "faint ground under snow": {0: GROUND, 10: 5 + 0.01 * GROUND, 20: GROUND},
    "smooth snow that moves": {0: GROUND, 10: 5 + 0.02 * SNOW, 20: 5 + 0.02 * np.roll(SNOW, 9, 0), 30: GROUND},
    "a small scene": {0: GROUND, 10: only(GROUND + SNOW, np.s_[:20, :20]), 20: GROUND},
    "a scene elsewhere": {0: only(GROUND, np.s_[:128]), 10: only(GROUND, np.s_[128:]), 20: only(GROUND, np.s_[:128])},
    "misregistered": {0: GROUND, 10: np.roll(GROUND, (37, -61), (0, 1)), 20: GROUND},
    "another season": {0: GROUND, 10: GROUND, 30: pattern(2), 50: pattern(3), 70: GROUND, 80: GROUND},
    "partly cloudy": {0: GROUND, 10: np.where(np.arange(SIDE) < 32, GROUND, cloud(0)), 20: GROUND},
}


@pytest.mark.parametrize("case", CLEAR)
def test_no_clear_scene_is_lost(case, tmp_path):
    assert screen(write(tmp_path, CLEAR[case])) == []


@pytest.mark.slow
def test_an_unreadable_scene_is_not_called_overcast(tmp_path, monkeypatch):
    monkeypatch.setattr("ogive.core._runtime.retries.pause", lambda *_, **__: None)
    items = og.local_items(write(tmp_path, {0: GROUND, 10: GROUND, 20: GROUND}))
    (tmp_path / f"{name_of(10)}.tif").write_bytes(b"damaged")
    assert find_overcast(items, og.open_cube(items), None) == []


def make_config(folder: Path, **sections: Any) -> run.RunConfig:
    search = {"source": str(write(folder / "images", {0: GROUND, 10: cloud(0), 20: GROUND, 30: GROUND}))}
    kernel = {"name": "ncc", "chip": 32, "search": 4, "step": 32}
    return run.RunConfig(search=search, output=str(folder / "result"), kernel=kernel, invert=None, **sections)


def count_pairs(config: run.RunConfig) -> int:
    return run.prepare(config)[1].sizes["mid_date"]


@pytest.mark.long
def test_a_run_says_why_it_left_a_scene_out_and_decides_again_only_with_new_scenes(tmp_path, caplog):
    config = make_config(tmp_path)
    with answer_only():
        assert run.run(config, progress=False).open_velocity().sizes["mid_date"] == 3
        assert "left out 1 of 4 scenes as overcast" in caplog.text
        with mock.patch("ogive.run._plan.evidence.find_overcast", side_effect=AssertionError):
            assert count_pairs(config) == 3
            assert og.update(config, progress=False).open_velocity().sizes["mid_date"] == 3
    ((scene, reason),) = load_left_out(config.output).items()
    assert scene == name_of(10)
    assert reason.startswith("overcast")
    write(tmp_path / "images", {40: cloud(1), 50: GROUND})
    with answer_only():
        updated = og.update(config, progress=False)
    assert set(load_left_out(config.output)) == {name_of(10), name_of(40)}
    fresh = config.model_copy(update={"output": str(tmp_path / "new")})
    assert updated.open_velocity().sizes["mid_date"] == count_pairs(fresh)


@pytest.mark.slow
def test_a_run_pairs_an_overcast_scene_only_if_it_ignores_clouds(tmp_path):
    assert count_pairs(make_config(tmp_path)) == 3
    assert count_pairs(make_config(tmp_path, cube={"cloud_mask": False})) > 3


def real_set(name: str) -> Any:
    return pytest.param(name, marks=pytest.mark.real(name))


SWISS = ["morteratsch", "plaine_morte", "rhone"]
OUTLETS = ["outlets/jakobshavn_2009", "outlets/crane"]


@pytest.mark.long
@pytest.mark.parametrize("name", [*map(real_set, OUTLETS), *(real_set(f"imagery/swiss_s2_{name}") for name in SWISS)])
def test_real_outlets_and_cut_out_glaciers_lose_no_scene(name, data):
    assert screen(data / name / "images") == []


@pytest.mark.slow
@pytest.mark.real("imagery/khumbu_hillshades")
def test_real_scenes_that_overlap_few_others_are_kept(data):
    items = og.local_items(data / "imagery/khumbu_hillshades/images")
    cube = og.open_cube(items, aoi=(86.7, 27.85, 86.95, 28.05))
    assert find_overcast(items, cube, None) == []


@pytest.mark.long
@pytest.mark.real("imagery/perito_moreno")
def test_a_real_calving_glacier_loses_no_scene(data):
    assert screen(data / "imagery/perito_moreno", pixel_size=10) == []


@pytest.mark.real("imagery/ice_stream_d")
@pytest.mark.parametrize("site", ["conv", "fang"])
def test_a_real_ice_stream_is_kept_between_two_copies_of_an_earlier_image(site, data, tmp_path):
    files = [data / "imagery/ice_stream_d" / f"{site}.y{year}" for year in (87, 89)]
    first, second = (np.fromfile(file, np.uint8).reshape(512, 512) / 10 for file in files)
    assert screen(write(tmp_path, {0: first, 10: second, 20: first})) == []


@pytest.mark.slow
@pytest.mark.real("imagery/still_s2_planchon")
def test_the_overcast_half_of_a_real_winter_is_found(data):
    folder = data / "imagery/still_s2_planchon/images"
    dates = [scene.split("_")[2][4:8] for scene in screen(folder)]
    assert len(dates) == 20
    assert not {"0606", "0807", "0812"} & set(dates)  # haze, one cloud, and gaps between clouds


@pytest.mark.long
@pytest.mark.real("imagery/still_s2_planchon")
def test_real_overcast_days_are_found_in_a_tile_that_covers_part_of_the_area(data, tmp_path):
    folder = data / "imagery/still_s2_planchon/images"
    for path in folder.glob("*.tif"):
        with rasterio.open(path) as file:
            image, profile = file.read(1), file.profile
        for tile, part in (("T19HCA", image), ("T19HCB", image[:, : int(0.6 * image.shape[1])])):
            name = tmp_path / path.name.replace("T19HCA", tile)
            with rasterio.open(name, "w", **profile | {"width": part.shape[1]}) as file:
                file.write(part, 1)
    overcast = screen(folder)
    assert {*overcast, *(scene.replace("T19HCA", "T19HCB") for scene in overcast)} <= set(screen(tmp_path))


@pytest.mark.slow
@pytest.mark.parametrize("second_tile", [np.s_[:], np.s_[:, 100:]])
def test_a_cloud_is_not_cleared_by_its_copy_in_another_tile(tmp_path, second_tile):
    for day, image in {0: GROUND, 5: GROUND, 10: cloud(0), 15: GROUND}.items():
        for tile, part in (("VNM", image), ("VPM", only(image, second_tile))):
            save(tmp_path / sentinel(day, "B08").replace("VNM", tile), np.nan_to_num(20000 + 1000 * part))
    assert [scene.split("_")[2][:8] for scene in screen(tmp_path)] == ["20200611"] * 2
