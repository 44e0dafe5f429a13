"""The cubes of ITS_LIVE from a local STAC API, with the fields that NASA's client reads."""

from datetime import UTC, datetime
from functools import partial

import geopandas as gpd
import pystac
import pytest
from shapely import box
from shapely.geometry import shape

import ogive as og
from ogive.catalog import itslive
from ogive.errors import SearchError
from support.pages import paged_api
from support.servers import range_server

AREA = (10.9, 46.5, 11.3, 46.6)


def make_cube(name, west, key="zarr", projection=None):
    footprint, years = box(west, 46, west + 1, 47), [datetime(year, 1, 1, tzinfo=UTC) for year in (1984, 2025)]
    assets = {
        "overview": pystac.Asset(f"http://a/{name}.png", roles=["overview"]),
        key: pystac.Asset(f"http://a/{name}.zarr", roles=["data"]),
    }
    fields = projection or {"proj:code": "EPSG:32632"}
    item = pystac.Item(name, footprint.__geo_interface__, list(footprint.bounds), None, fields, *years, assets=assets)
    return item.to_dict()


@pytest.fixture
def api(tmp_path, monkeypatch):
    """The default API and the default table, both local."""
    table = gpd.GeoDataFrame({"zarr_url": ["http://a/old.zarr"], "epsg": 32632}, geometry=[box(*AREA)], crs=4326)
    table.to_file(tmp_path / "cubes", driver="GeoJSON")
    with paged_api() as server:
        local = partial(og.catalog, itslive_stac=server.url, itslive_url=str(tmp_path / "cubes"))
        monkeypatch.setattr(itslive, "open_catalog", local)
        yield server


@pytest.mark.slow
def test_cubes_are_found_on_all_pages_of_the_api(api):
    east = make_cube("east", 11, "data", {"proj:epsg": 32633})
    api.pages = [{"features": [make_cube("west", 10), make_cube("far", 20)]}, {"features": [east]}]
    for cubes in (og.itslive_cubes(AREA), og.itslive_cubes(AREA, table=api.url)):
        assert cubes.drop(columns="geometry").round(2).to_dict("list") == {
            "zarr_url": ["http://a/east.zarr", "http://a/west.zarr"],
            "epsg": [32633, 32632],
            "share": [0.75, 0.25],
        }
    assert api.searches[0]["collections"] == ["itslive-cubes"]
    assert shape(api.searches[0]["intersects"]).bounds == pytest.approx(AREA)


def test_an_area_without_cubes_gives_an_empty_table(api):
    api.pages = [{"features": []}]
    cubes = og.itslive_cubes(AREA)
    assert (len(cubes), list(cubes)) == (0, ["zarr_url", "epsg", "share", "geometry"])


@pytest.mark.slow
def test_an_item_without_a_store_is_named(api, caplog):
    api.pages = [{"features": [make_cube("west", 10), make_cube("east", 11) | {"assets": {}}]}]
    assert og.itslive_cubes(AREA)["zarr_url"].tolist() == ["http://a/west.zarr"]
    assert "left out east" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("assets", [{}, {"zarr": {"href": "/data/west.zarr"}}, None])
def test_the_static_table_replaces_only_the_default_api(api, caplog, assets):
    api.pages = [{"features": [make_cube("west", 10) | {"assets": assets}]}]
    assert og.itslive_cubes(AREA)["zarr_url"].tolist() == ["http://a/old.zarr"]
    assert "static table" in caplog.text
    with pytest.raises(SearchError):
        og.itslive_cubes(AREA, table=api.url)


def test_a_table_on_the_web_needs_no_suffix(api, tmp_path):
    with range_server(tmp_path) as files:
        assert og.itslive_cubes(AREA, table=f"{files.url}/cubes")["zarr_url"].tolist() == ["http://a/old.zarr"]
    assert api.searches == []
