"""Mistakes in an area are noticed and said; nobody with a real glacier is doubted, and no place is refused."""

import ast
import re
from datetime import UTC, datetime

import geopandas as gpd
import pystac
import pytest
import shapely

import ogive as og
from ogive.errors import SearchError
from ogive.scenes import gazetteer
from ogive.scenes.aoi import resolve_aoi

GLACIER, SWAPPED = (8.0, 46.45, 8.02, 46.463), (45.83, 6.9, 45.95, 7.02)
PLACES = {
    "Aneto": (0.65, 42.64), "Lewis": (37.31, -0.16), "Carstensz": (137.18, -4.08), "Jamapa": (-97.27, 19.04),
    "Murtèl": (9.82, 46.43), "Galena Creek": (-109.79, 44.64), "Calderone": (13.57, 42.47), "Snezhnika": (23.4, 41.77),
    "Jakobshavn": (-49.6, 69.15), "Pine Island": (-100.5, -75.1), "Ross": (179.9, -79), "Heard": (73.5, -53.1),
    "Kronebreen": (12.7, 78.87), "Perito Moreno": (-73.1, -50.5), "Baltoro": (76.4, 35.73), "Tasman": (170.2, -43.6),
    "Meighen": (-99.19, 79.98),
}  # fmt: skip


def scene(footprint=(7.7, 46, 9.1, 47)):
    """A whole tile of Sentinel-2."""
    grid = {"proj:epsg": 32632, "proj:shape": [10980, 10980], "proj:transform": [10, 0, 399960, 0, -10, 5200020]}
    geometry, day = shapely.box(*footprint).__geo_interface__, datetime(2021, 7, 5, tzinfo=UTC)
    item = pystac.Item("S2A_32TMS_20210705_0_L2A", geometry, None, day, {"s2:processing_baseline": "03.01", **grid})
    for band in ("nir", "scl"):
        item.add_asset(band, pystac.Asset(f"/scenes/{band}.tif", extra_fields=grid))
    return item


def warned(caplog):
    return "".join(record.getMessage() for record in caplog.records if record.levelname == "WARNING")


@pytest.mark.parametrize("name", PLACES)
def test_real_glaciers_are_not_doubted(name):
    assert gazetteer.check_location(shapely.Point(PLACES[name])) == ""


def test_swapped_coordinates_are_named_and_still_searched(caplog):
    assert len(og.search(SWAPPED, source=[scene(SWAPPED)])) == 1
    assert re.search(r"in Ethiopia.*swapped, \(6.9, 45.83, 7.02, 45.95\), it lies in the Alps", warned(caplog))
    with pytest.raises(SearchError, match=r"no scene is left.*Ethiopia.*swapped"):
        og.search(SWAPPED, source=[scene()])
    with pytest.raises(SearchError, match=r"latitude must be.*swapped.*Alaska"):
        resolve_aoi((60.1, -141.6, 60.3, -141.3))


def test_an_area_without_glaciers_is_named():
    text = gazetteer.check_location(shapely.box(10, 18, 11, 19))
    assert "in Niger, far from" in text
    assert "swapped" not in text


def test_a_point_gets_a_box_that_works(caplog):
    with pytest.raises(SearchError, match=r"a point in the Alps \(Switzerland\)") as caught:
        resolve_aoi((8.03, 46.5))
    box = ast.literal_eval(re.search(r"; (\(.*\)) is 10 km", str(caught.value))[1])
    assert resolve_aoi(box).contains(shapely.Point(8.03, 46.5))
    og.open_cube([scene()], aoi=shapely.Point(8.03, 46.5), buffer=500)
    assert not warned(caplog)
    og.open_cube([scene()], aoi=shapely.Point(8.03, 46.5))
    assert "is a point" in warned(caplog)


def test_a_cube_far_larger_than_the_search_says_so(caplog):
    items = og.search(GLACIER, source=[scene()])
    outlines = gpd.GeoDataFrame({"RGIId": ["RGI60-11.00001"]}, geometry=[shapely.box(*GLACIER)], crs=4326)
    assert og.open_cube(items, aoi="RGI60-11.00001", outlines=outlines).sizes["x"] < 200
    og.open_cube(og.search((7.8, 46.1, 8.8, 46.8), source=items))
    og.open_cube(og.search(None, source=items))
    assert not warned(caplog)
    assert og.open_cube(items).sizes["x"] == 10980
    assert "10980 x 10980 px, but the search was for 1.5 x 1.4 km" in warned(caplog)
    assert f"aoi={GLACIER}" in warned(caplog)
