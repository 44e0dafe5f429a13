"""Pairs are chosen by their common ground, and a begun run keeps its rule."""

from pathlib import Path
from typing import Any
from unittest import mock

import pytest
import rasterio
import rasterio.warp
import xarray as xr

import ogive as og
from ogive.errors import ParameterError
from ogive.run import summary
from ogive.track.ladder import DEFAULT_BASELINES, ladder_pairs
from support.images import valley, write_images
from support.runs import plain_report

pytestmark = pytest.mark.slow

AREA = (420000.0, 5147440.0, 422560.0, 5150000.0)
ALL, WEST, EAST = (0, 256), (0, 128), (128, 256)


def write_strips(folder: Path, columns: dict[int, tuple[int, int]]) -> Path:
    """An image on each day that covers only these columns."""
    write_images(folder, list(columns), valley(300.0))
    for path, (left, right) in zip(sorted(folder.iterdir()), columns.values(), strict=True):
        with rasterio.open(path) as file:
            pixels, profile = file.read()[..., left:right], file.profile
        place = rasterio.Affine(10, 0, AREA[0] + 10 * left, 0, -10, AREA[3])
        with rasterio.open(path, "w", **profile | {"width": right - left, "transform": place}) as file:
            file.write(pixels)
    return folder


def open_strips(folder: Path, columns: dict[int, tuple[int, int]]) -> xr.Dataset:
    items = og.search(None, source=write_strips(folder, columns))
    return og.open_cube(items, grid=og.grid.geobox_of(og.open_cube(items[:1])))


def pair_days(cube: xr.Dataset, rungs: Any, area: Any = AREA) -> set[tuple[int, int]]:
    pairs, first = ladder_pairs(cube, rungs, og.PairRules(same_orbit=False), area=area), cube["time"].values[0]
    return set(zip((pairs["t1"] - first).dt.days, (pairs["t2"] - first).dt.days, strict=True))


def test_whole_scenes_get_the_pairs_of_the_plain_ladder(tmp_path: Path) -> None:
    cube = open_strips(tmp_path, dict.fromkeys([0, 5, 10, 15, 20, 25, 60, 355, 360, 365, 370], ALL))
    assert pair_days(cube, DEFAULT_BASELINES) == pair_days(cube, DEFAULT_BASELINES, None)
    with pytest.raises(ParameterError, match="as a cube"):
        ladder_pairs(og.search(None, source=tmp_path), area=AREA)


@pytest.mark.parametrize(
    ("later", "partners"),
    [((WEST, WEST, EAST), {10, 30}), ((WEST, WEST, ALL), {30})],
)
def test_each_part_of_a_scene_gets_its_partner(tmp_path: Path, later: Any, partners: set[int]) -> None:
    cube = open_strips(tmp_path, {0: ALL, **dict(zip((10, 20, 30), later, strict=True))})
    assert {second for first, second in pair_days(cube, [(5, 50, 1)]) if first == 0} == partners


def test_a_sliver_is_dropped_but_a_small_site_keeps_its_series(tmp_path: Path) -> None:
    site = (0, 10)
    cube = open_strips(tmp_path, {0: ALL, 10: ALL, 20: (0, 134), 30: EAST, 40: ALL, 200: site, 210: site, 220: site})
    assert pair_days(cube, [(5, 25, 2)], None) - pair_days(cube, [(5, 25, 2)]) == {(20, 30)}


def test_ground_without_annual_pairs_gets_other_long_ones(tmp_path: Path) -> None:
    cube = open_strips(tmp_path, {0: ALL, 10: ALL, 365: WEST, 600: EAST, 610: EAST})
    assert pair_days(cube, DEFAULT_BASELINES) - pair_days(cube, DEFAULT_BASELINES, None) == {(0, 600), (10, 600)}


@pytest.mark.long
def test_a_begun_run_keeps_its_pairs(tmp_path: Path) -> None:
    images = write_strips(tmp_path / "images", {0: ALL, 13: WEST, 19: WEST, 25: ALL})
    area = rasterio.warp.transform_bounds(32632, 4326, *AREA)
    settings = {"source": images, "output": tmp_path / "result", "cube": {"buffer": 0}, "invert": None}
    with mock.patch.object(summary, "write", plain_report):
        days = og.measure(area, progress=False, **settings).open_velocity()["date_dt"].values.tolist()
        assert 25 in days
        for result in (og.measure(area, progress=False, **settings), og.update(tmp_path / "result", progress=False)):
            assert result.open_velocity()["date_dt"].values.tolist() == days
