"""A reprocessed product whose overviews are whole, but whose tiles are damaged, gives way to the older one."""

from datetime import UTC, datetime, timedelta

import geopandas as gpd
import numpy as np
import pystac
import pytest
import rasterio
import shapely

import ogive as og
from ogive import run
from ogive.run._steps.scenes import list_matched_scenes
from support.own_scenes import texture
from support.runs import answer_only

SIDE = 256
GRID = rasterio.Affine(10, 0, 600_000, 0, -10, 5_200_000)
DAYS = 0, 20, 40


def make_box(left, right):
    return gpd.GeoSeries([shapely.box(GRID.c + 10 * left, GRID.f - 10 * SIDE, GRID.c + 10 * right, GRID.f)], crs=32632)


def make_item(folder, days, number):
    """Product 1 of a pass is the reprocessed one, and is dated minutes later than product 0."""
    when = datetime(2021, 7, 5, 10, 20, tzinfo=UTC) + timedelta(days=days, seconds=209 * number)
    name = f"S2B_32TPS_{when:%Y%m%d}_{number}_L2A"
    layout = {"tiled": True, "blockxsize": 64, "blockysize": 64, "compress": "deflate"}
    with rasterio.open(folder / f"{name}.tif", "w", "GTiff", SIDE, SIDE, 1, 32632, GRID, "uint16", **layout) as file:
        file.write(texture((SIDE, SIDE), seed=0).astype(np.uint16) + days, 1)
        file.build_overviews([2, 4, 8, 16])
    properties = {"s2:processing_baseline": ("03.01", "05.00")[number], "sat:relative_orbit": 22, "eo:cloud_cover": 1}
    grid = {"proj:code": "EPSG:32632", "proj:shape": [SIDE, SIDE], "proj:transform": list(GRID)[:6]}
    assets = {"nir": pystac.Asset(str(folder / f"{name}.tif"), extra_fields=grid)}
    outline = make_box(0, SIDE).to_crs(4326)[0]
    place = outline.__geo_interface__, list(outline.bounds)
    return pystac.Item(name, *place, when, properties, collection="sentinel-2-l2a", assets=assets)


@pytest.fixture
def items(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    items = [make_item(tmp_path, days, number) for days in DAYS for number in (0, 1)]
    path = items[3].assets["nir"].href
    with rasterio.open(path) as file:
        start = int(file.get_tag_item("BLOCK_OFFSET_3_0", "TIFF", 1))
    with open(path, "r+b") as stream:  # noqa: PTH123
        stream.seek(start)
        stream.write(bytes(100))
    return items


@pytest.mark.long
def test_a_run_takes_the_older_product(items, caplog):
    assert og.cube.usable_share(items[3:4], og.open_cube(items[3:4])).item() == 1, "the preview shows no damage"
    kernel = {"name": "ncc", "chip": 32, "search": 4, "step": 32}
    config = run.RunConfig(output="out", pairs={"days": [5, 60]}, kernel=kernel, invert=None)
    with answer_only():
        result = og.measure(source=items, **config.model_dump(exclude_unset=True), progress=False)
    assert list_matched_scenes("out") == {items[k].id for k in (1, 2, 5)}
    assert f"{items[3].id} by {items[2].id}" in caplog.text
    assert result.open_velocity()["vx"].notnull().any(["y", "x"]).values.tolist() == [True] * 3


@pytest.mark.long
def test_a_region_takes_the_older_product(items):
    og.measure_region(gpd.GeoDataFrame(geometry=make_box(80, 180)), 2021, source=items, output="out", progress=False)
    matches = og.open_velocity("out/units/32TPS/matches.zarr")
    assert {*matches["image_id1"].values, *matches["image_id2"].values} == {items[k].id for k in (1, 2, 5)}
