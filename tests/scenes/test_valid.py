"""All STAC that ogive writes is valid by the published schemas, and its links lead somewhere without a network."""

import json
from pathlib import Path

import pystac
import pytest

from ogive.scenes._stac_schema import list_used_extensions
from ogive.scenes.local import local_items, write_items
from ogive.scenes.search import search
from ogive.scenes.sensors import product_of, sensors
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import make_world
from support.items import make_item
from support.scene_files import collection2, image
from support.stac import faults

SENTINEL2 = "S2B_MSIL{}_20230705T101031_N0509_R022_T32TPS_20230705T120000"


def files_of_landsat(folder):
    for level, part in (("L1TP", "B8"), ("L2SP", "SR_B5")):
        name = collection2(folder / level, level=level)
        image(folder / level / f"{name}_{part}.TIF")
    mtl = next((folder / "L1TP").glob("*_MTL.txt"))
    mtl.write_text(mtl.read_text().replace("SUN_AZIMUTH = 150.1", "SUN_AZIMUTH = -150.1"))
    return local_items(folder)


def files_of_sentinel2(folder):
    image(folder / "S2A_20210705T101031_T32TPS.tif")
    image(folder / f"{SENTINEL2.format('2A')}_B08.tif")
    return local_items(folder, relative_orbit=22)


def answer_of_odata(folder):
    square = {"type": "Polygon", "coordinates": [[[9, 46], [10, 46], [10, 47], [9, 47], [9, 46]]]}
    product = {
        "Name": f"{SENTINEL2.format('1C')}.SAFE",
        "GeoFootprint": square,
        "S3Path": "/eodata/S2B.SAFE",
        "ContentDate": {"Start": "2023-07-05T10:10:31.024Z"},
        "Attributes": [{"Name": "cloudCover", "Value": 12.5}],
    }
    (folder / "odata.json").write_text(json.dumps({"@odata.context": "$metadata#Products", "value": [product]}))
    return search(None, source=folder / "odata.json")


def file_without_links(folder):
    """As earlier versions wrote it: a collection without its link, an extension without its fields."""
    item = make_item(1, "2021-07-01")
    del item.properties["view:sun_azimuth"], item.properties["view:sun_elevation"]
    item.stac_extensions = ["https://stac-extensions.github.io/view/v1.0.0/schema.json"]
    pystac.ItemCollection([item]).save_object(str(folder / "old.json"))
    assert len(faults(json.loads((folder / "old.json").read_text()))) == 2
    return search(None, source=folder / "old.json")


MADE = {
    files_of_landsat: ("landsat", {"landsat-c2-l1", "landsat-c2-l2"}),
    files_of_sentinel2: ("sentinel-2", {"sentinel-2-l1c", "sentinel-2-l2a"}),
    answer_of_odata: ("sentinel-2", {"sentinel-2-l1c"}),
    file_without_links: ("sentinel-2", {"sentinel-2-l2a"}),
}


@pytest.mark.parametrize("make", MADE)
def test_items_of_files(make, tmp_path):
    sensor, collections = MADE[make]
    path = write_items(make(tmp_path), tmp_path / "items.json")
    assert faults(json.loads(path.read_text())) == []
    items = pystac.ItemCollection.from_file(str(path))
    assert {item.collection_id for item in items} == collections
    for item in items:
        assert product_of(item) in sensors()[sensor].products
        collection = item.get_collection()
        assert collection.id == item.collection_id
        assert faults(collection.to_dict()) == []
        start, end = collection.extent.temporal.intervals[0]
        assert start <= item.datetime <= end
    # A copy follows the links to collections.
    catalog = pystac.Catalog("mine", "scenes of two sources")
    catalog.add_items(items)
    catalog.normalize_and_save(str(tmp_path / "mine"), pystac.CatalogType.SELF_CONTAINED)
    assert [
        fault for written in (tmp_path / "mine").rglob("*.json") for fault in faults(json.loads(written.read_text()))
    ] == []


def test_the_synthetic_archive(tmp_path):
    world = make_world(tmp_path, WorldSpec(size_km=(1.2, 1.5), n_sentinel2=1, n_landsat=1))
    documents = [json.loads(path.read_text()) for path in tmp_path.rglob("*.json")]
    kinds = ["Catalog", "Collection", "Collection", "Feature", "Feature", "FeatureCollection"]
    assert sorted(document["type"] for document in documents) == kinds
    assert [fault for document in documents for fault in faults(document)] == []
    assert [item.get_collection().id for item in world.items] == [item.collection_id for item in world.items]


def test_a_collection_stays_beside_its_file(tmp_path):
    (tmp_path / "mine").mkdir()
    item = make_item(1, "2021-07-01")
    item.collection_id, item.geometry, item.bbox = "../../else/where" + 300 * "e", None, None
    path = write_items([item], tmp_path / "mine/items.json")
    assert {found.parent for found in tmp_path.rglob("*.json")} == {path.parent}
    collection = pystac.ItemCollection.from_file(str(path))[0].get_collection()
    assert (collection.id, faults(collection.to_dict())) == (item.collection_id, [])
    assert collection.extent.spatial.bboxes == [[-180, -90, 180, 90]]


def test_extensions_of_others_stay():
    others = "https://stac-extensions.github.io/file/v2.1.0/schema.json"
    item = make_item(1, "2021-07-01").to_dict() | {"stac_extensions": [others]}
    assert list_used_extensions(item) == [others]


@pytest.mark.parametrize("name", ["yahtse_landsat8_2016", "s2_berlin_arosics_2016"])
def test_real_scenes(data, name, tmp_path):
    path = write_items(local_items(data / "imagery" / name), tmp_path / "items.json")
    assert faults(json.loads(path.read_text())) == []


@pytest.mark.real("stac/cdse")
@pytest.mark.parametrize(
    "name",
    [
        "cdse/cdse_items.json",
        "eodag_provider_responses/earth_search_search.json",
        "eodag_provider_responses/cop_dataspace_search.json",
        "planetary_computer/landsat-c2-l2-pc.json",
        "planetary_computer/sentinel-2-l2a-pc.json",
        "odc_stac/LC08_L2SR_081119_20200101_20200823_02_T2.json",
        "odc_stac/S2A_28QCH_20200714_0_L2A.json",
    ],
)
def test_items_of_archives(data, name, tmp_path):
    items = search(None, source=data / "stac" / name, files=Path("/"))
    path = write_items(items, tmp_path / "items.json")
    # What archives put into their extensions is theirs.
    assert faults(json.loads(path.read_text()), extensions=False) == []
