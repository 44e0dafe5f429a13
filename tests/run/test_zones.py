"""Zones and tiles never stop the run of one glacier."""

import geopandas as gpd
import numpy as np
import pytest
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import run
from ogive.core import grid, provenance
from ogive.scenes.local import write_items
from support.runs import answer_only
from support.valley import TEXTURE, make_landsat, make_sentinel, write

pytestmark = pytest.mark.slow

TILES = {
    "32TLR": (32632, 300_000, 5_100_000),
    "32TLS": (32632, 300_000, 5_200_020),
    "31TGL": (32631, 699_960, 5_100_000),
}
"""Sentinel-2's tiles around Mont Blanc."""
MER_DE_GLACE = (6.93, 45.90, 6.94, 45.91)


def lay(crs, left, top, side, pixel=10):
    return GeoBox((side, side), Affine(pixel, 0, left, 0, -pixel, top), f"EPSG:{crs}")


def list_tiles(*names):
    return [make_sentinel(day, "/absent.tif", lay(*TILES[name], 10980), name) for day in (0, 30) for name in names]


def plan(area, items, output):
    config = run.RunConfig(output=str(output), search={"aoi": area, "source": "items"})
    return run.prepare(config, check=False, items=og.search(area, source=items))


@pytest.mark.parametrize("names", [("31TGL", "32TLR"), ("32TLR", "31TGL")])
def test_the_zone_that_covers_the_area_is_taken(names, tmp_path):
    for area, tile in (([6.93, 45.90, 7.06, 45.91], "32TLR"), ([6.30, 45.90, 6.60, 45.91], "31TGL")):
        cube, velocity = plan(area, list_tiles(*names), tmp_path / "out")
        assert grid.geobox_of(cube).crs.epsg == TILES[tile][0]
        assert provenance.read(velocity)["items"] == [item.id for item in list_tiles(tile)]
        assert not cube["resampled"].any()
        assert set(cube.encoding["left_out"].values()) == {"a tile in the UTM zone of the run shows the same"}


@pytest.mark.long
def test_the_glaciers_of_mont_blanc_need_no_resampling(data, tmp_path):
    glaciers = gpd.read_file(data / "outlines/rgi7_alps_montblanc/Alpes_RGI7.shp").to_crs(4326)
    items = list_tiles(*TILES)
    assert len(glaciers) == 162
    for glacier in glaciers.geometry[::12]:
        cube, velocity = plan(list(glacier.bounds), items, tmp_path / "out")
        assert velocity.sizes["mid_date"] >= 1
        assert not cube["resampled"].any()


def test_north_and_south_of_a_zone_are_one_grid(tmp_path):
    values = TEXTURE[:90, :90]
    south, north = lay(32718, 600_000, 4_800_000, 90), lay(32618, 600_000, -5_200_000, 90)
    items = [
        make_sentinel(day, write(tmp_path / f"{day}.tif", values, box), box) for day, box in ((0, south), (9, north))
    ]
    coarse = lay(32618, 599_985, -5_199_975, 40, 30)
    items += [make_landsat(day, write(tmp_path / "l.tif", TEXTURE[:40, :40], coarse), coarse) for day in (1, 17)]
    cube = og.open_cube(items)
    assert cube["resampled"].values.tolist() == [False, True, False, True]
    assert np.isfinite(cube["image"][0]).all()
    np.testing.assert_array_equal(cube["image"][0], cube["image"][2])
    shifts = og.map_overlapping(og.NCC(chip=16, search=4), cube["image"].values, [(0, 2), (1, 3)]).compute()
    assert (shifts["corr"].median(("y", "x")) > 0.999).all()


@pytest.mark.long
@answer_only()
def test_an_area_across_two_zones_gets_its_whole_map_and_its_updates(tmp_path):
    area, items = (5.982, 45.900, 6.018, 45.906), []
    for name, crs, (west, east) in (("31TGL", 32631, (5.97, 6.010)), ("32TLR", 32632, (5.995, 6.03))):
        box = GeoBox.from_bbox((west, 45.89, east, 45.916), "EPSG:4326", shape=(9, 9)).extent.to_crs(crs).boundingbox
        tile = GeoBox.from_bbox(box, resolution=10)
        for day in (0, 30, 60):  # all ground moves a pixel south in 30 days
            values = np.roll(TEXTURE, day // 30, 0)[: tile.height, : tile.width]
            items.append(make_sentinel(day, write(tmp_path / f"{name}{day}.tif", values, tile), tile, name))
    source, settings = tmp_path / "items.json", {"cube": {"buffer": 0}, "kernel": {"max_shift": 32}, "invert": None}
    write_items(items, source)
    result = og.measure(
        area, "2022-06-01/2022-07-15", source=source, output=tmp_path / "out", progress=False, **settings
    )
    speed = result.open_map()["v"].compute()
    assert speed.notnull().any("y").all()
    np.testing.assert_allclose(speed.median("y"), 10 * 365 / 30, rtol=0.03)
    assert "2 scenes were resampled" in result.notes["Grid"]
    config = run.load(tmp_path / "out/run.json")
    later = config.model_copy(update={"search": config.search.model_copy(update={"datetime": "2022"})})
    assert og.update(later, progress=False).open_velocity().sizes["mid_date"] == 6
