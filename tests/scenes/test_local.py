"""Folders of image files become items that the rest of the package reads like any other."""

import json
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pystac
import pytest
import rasterio
import shapely
from shapely.geometry import shape

from ogive import limits
from ogive.errors import ItemError, SearchError
from ogive.scenes.local import local_items, write_items
from ogive.scenes.search import scene_table, search
from ogive.scenes.sensors import (
    band_asset,
    cloud_cover,
    codes,
    epsg_of,
    mask_asset,
    processing_baseline,
    product_of,
    relative_orbit,
    scale_offset,
    scene_geobox,
)
from support.scene_files import collection2, image, read_mtl

YAHTSE = "imagery/yahtse_landsat8_2016"
BERLIN = "imagery/s2_berlin_arosics_2016"


def test_yahtse_pair(data):
    items = local_items(data / YAHTSE)
    table = scene_table(items, (-141.5, 60.15, -141.3, 60.25))
    assert table["id"].tolist() == ["LC80630182016200LGN00", "LC80630182016216LGN00"]
    assert table["datetime"].dt.strftime("%Y-%m-%d").tolist() == ["2016-07-18", "2016-08-03"]
    assert table["relative_orbit"].tolist() == ["063018", "063018"]
    assert table["platform"].tolist() == ["landsat-8", "landsat-8"]
    assert table["epsg"].tolist() == [32607, 32607]
    assert table["sun_azimuth"].tolist() == [159.61050887, 160.66607046]
    assert table["sun_elevation"][0] == 49.49229894
    assert table["cloud_cover"][0] == 44.14
    assert table["cloud_cover_land"][0] == 14.12
    np.testing.assert_allclose(table["overlap"], 1.0)
    for item in items:
        assert codes(item) == ("L", "8", "C")
        assert band_asset(item) == "pan"
        assert scale_offset(item, "pan") == (2e-5, -0.1)
        grid = scene_geobox(item, "pan")
        assert grid.shape == (1087, 1698)
        with rasterio.open(item.assets["pan"].href) as file:
            assert tuple(grid.affine) == tuple(file.transform)
            assert grid.crs.epsg == file.crs.to_epsg() == 32607
        assert Path(item.assets["pan"].href).is_absolute()
    pystac.Item.from_dict(items[0].to_dict())


@pytest.mark.slow
def test_berlin_pair(data):
    items = local_items(data / BERLIN, relative_orbit=122)
    table = scene_table(items)
    assert table["datetime"].tolist() == [datetime(2016, 5, 29, 15, 36, 31), datetime(2016, 6, 8, 15, 31, 21)]
    assert table["platform"].tolist() == ["sentinel-2a", "sentinel-2a"]
    assert table["relative_orbit"].tolist() == ["R122", "R122"]
    assert table["epsg"].tolist() == [32633, 32633]
    grids = [scene_geobox(item, band_asset(item)) for item in items]
    assert [tuple(grid.shape) for grid in grids] == [(3152, 2074), (3200, 2400)]
    assert all(grid.resolution.x == 10 for grid in grids)
    assert [item.properties["grid:code"] for item in items] == ["MGRS-33UUU"] * 2
    assert scene_table(local_items(data / BERLIN))["relative_orbit"].tolist() == ["", ""]
    red = local_items(data / BERLIN, band="red")
    assert list(red[0].assets) == ["red"]
    assert scale_offset(red[0], "red") == (1e-4, 0.0)


def test_written_items_are_read_back(data, tmp_path):
    items = local_items(data / YAHTSE)
    path = write_items(items, tmp_path / "items.json")
    assert sorted(p.name for p in tmp_path.iterdir()) == ["items.json", "items.landsat-c1-l1.json"]
    found = search((-141.5, 60.15, -141.3, 60.25), "2016-07", source=path, sensor="landsat", files=data / YAHTSE)
    assert [item.id for item in found] == ["LC80630182016200LGN00"]
    assert found[0].to_dict()["assets"] == json.loads(path.read_text())["features"][0]["assets"]
    assert scene_geobox(found[0], "pan") == scene_geobox(items[0], "pan")


def test_real_folder_without_mtl(data):
    """Names of products say what is needed."""
    (item,) = local_items(data / "masks/landsat_c2_greenland_005009")
    assert sorted(item.assets) == ["qa_pixel", "swir22"]
    assert item.datetime == datetime(2015, 7, 10, tzinfo=UTC)
    assert (relative_orbit(item), codes(item)) == ("005009", ("L", "8", "C"))
    assert scale_offset(item, "swir22") == (2.75e-5, -0.2)


def test_collection2_level1(tmp_path):
    name = collection2(tmp_path / "a", level="L1TP")
    for band, pixel in (("B10", 30), ("B8", 15), ("B5", 30), ("QA_PIXEL", 30)):
        image(tmp_path / "a" / f"{name}_{band}_cut.TIF", pixel=pixel)
    (item,) = local_items(tmp_path)
    # B10 must not be taken for B1.
    assert sorted(item.assets) == ["nir", "pan", "qa_pixel"]
    assert item.datetime == datetime(2024, 1, 20, 4, 30, 3, 658618, tzinfo=UTC)
    assert product_of(item).name == "landsat-c2-l1"
    assert processing_baseline(item) == "02"
    assert relative_orbit(item) == "138041"
    assert np.isnan(cloud_cover(item, land=True))
    assert band_asset(item) == "pan"
    assert scale_offset(item, "nir") == (2e-5, -0.1)
    assert mask_asset(item) == "qa_pixel"
    assert scale_offset(item, "qa_pixel") == (1.0, 0.0)
    assert scene_geobox(item, "pan").resolution.x == 15


def test_collection2_level2_takes_its_own_scale(tmp_path):
    name = collection2(tmp_path)
    image(tmp_path / f"{name}_SR_B5.TIF", pixel=30)
    (item,) = local_items(tmp_path)
    assert product_of(item).name == "landsat-c2-l2"
    assert band_asset(item) == "nir"
    assert scale_offset(item, "nir") == (2.75e-5, -0.2)
    assert read_mtl(tmp_path / f"{name}_MTL.txt")["REFLECTANCE_MULT_BAND_5"] == "2.75e-05"


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "cp1252"])
def test_mtl_saved_again_by_an_editor(encoding, tmp_path):
    """With line ends of Windows, and a note in it."""
    path = tmp_path / f"{collection2(tmp_path)}_MTL.txt"
    before = read_mtl(path)
    path.write_bytes(f"NOTE = Höhe\n{path.read_text()}".replace("\n", "\r\n").encode(encoding))
    assert read_mtl(path) == {"NOTE": "Höhe", **before}


def test_footprint_across_180_degrees(tmp_path):
    """It is cut there, and does not go round the Earth."""
    image(tmp_path / "S2B_20210705T101031_T60RYR.tif", crs="EPSG:32660", pixel=12_000)
    (item,) = local_items(tmp_path)
    west, east = sorted(shapely.get_parts(shape(item.geometry)), key=lambda part: part.bounds[0])
    assert (west.bounds[0], east.bounds[2]) == (-180, 180)
    assert west.area + east.area == pytest.approx(360_000 * 240_000 / 111_000**2 / np.cos(np.radians(26.9)), rel=0.02)


def test_crs_without_code_keeps_its_wkt(tmp_path):
    crs = rasterio.crs.CRS.from_proj4("+proj=tmerc +lat_0=0 +lon_0=-146.895 +k=0.9996 +datum=WGS84 +units=m")
    image(tmp_path / "S2B_20210705T101031_T06VVN.tif", crs=crs)
    (item,) = local_items(tmp_path)
    grid = scene_geobox(item, "nir")
    assert grid.crs.epsg is None
    assert "146.895" in grid.crs.to_wkt()
    assert epsg_of(item) is None


def test_sentinel2_product_names(tmp_path):
    image(tmp_path / "S2B_MSIL2A_20230705T101031_N0509_R022_T32TPS_20230705T120000_B08.tif")
    (item,) = local_items(tmp_path)
    assert product_of(item).name == "sentinel-2-l2a"
    assert relative_orbit(item) == "R022"
    assert processing_baseline(item) == "05.09"
    assert scale_offset(item, "nir") == pytest.approx((1e-4, -0.1))
    assert item.datetime == datetime(2023, 7, 5, 10, 10, 31, tzinfo=UTC)


def test_folders_that_cannot_be_used(tmp_path):
    with pytest.raises(SearchError, match="must exist"):
        local_items(tmp_path / "nowhere")
    with pytest.raises(SearchError, match=r"must hold images .*found none"):
        local_items(tmp_path)
    for name, said in (("dem", "is called a map of heights"), ("ortho", "needs a date.*dates=")):
        image(tmp_path / f"{name}.tif")
        with pytest.raises(ItemError, match=rf"{name}\.tif: {said}"):
            local_items(tmp_path)
        (tmp_path / f"{name}.tif").unlink()
    name = collection2(tmp_path / "scene")
    with pytest.raises(ItemError) as caught:
        local_items(tmp_path)
    assert caught.value.what.endswith("_MTL.txt")
    assert "FILE_NAME_BAND_" in caught.value.rule
    assert "no image" in caught.value.value
    image(tmp_path / "scene" / f"{name}_SR_QA_AEROSOL.TIF")
    with pytest.raises(ItemError, match=r"image of one .*bands.*SR_QA_AEROSOL"):
        local_items(tmp_path)


def test_files_that_cannot_be_used(tmp_path):
    image(tmp_path / "a/S2A_20210705T101031_T32TPS.tif", crs=None)
    with pytest.raises(ItemError, match="needs a coordinate system"):
        local_items(tmp_path / "a")
    (tmp_path / "b").mkdir()
    (tmp_path / "b/S2A_20210705T101031_T32TPS.tif").write_text("nothing")
    with pytest.raises(ItemError, match="must be an image"):
        local_items(tmp_path / "b")


@pytest.mark.parametrize("field", ["SPACECRAFT_ID", "DATE_ACQUIRED", "WRS_ROW"])
def test_mtl_without_a_field(field, tmp_path):
    name = collection2(tmp_path, drop=[field])
    image(tmp_path / f"{name}_SR_B5.TIF")
    with pytest.raises(ItemError, match=f"must hold {field}"):
        local_items(tmp_path)


def test_mss_is_refused(tmp_path):
    name = collection2(tmp_path, platform="LANDSAT_5", sensor="MSS")
    image(tmp_path / f"{name}_SR_B5.TIF")
    with pytest.raises(ItemError, match="landsat-5 MSS"):
        local_items(tmp_path)


def test_each_image_goes_to_its_own_scene(tmp_path):
    """Folders are matched by the beginnings of names, whatever else lies between them."""
    for folder, level in ((tmp_path, "L1TP"), (tmp_path, "L2SP"), (tmp_path / "copy", "L1GT")):
        folder.mkdir(exist_ok=True)
        name = collection2(folder, level)
        image(folder / f"{name}_{'SR_' if level == 'L2SP' else ''}B5.TIF")
        image(folder / f"{name}_{'SR_' if level == 'L2SP' else ''}B1_old.tif")
    hrefs = {Path(a.href) for item in local_items(tmp_path) for key, a in item.assets.items() if key == "nir"}
    assert len(hrefs) == 3
    assert {path.parent for path in hrefs} == {tmp_path, tmp_path / "copy"}


def test_a_copy_of_a_scene_is_left_out(tmp_path):
    for folder in (tmp_path, tmp_path / "copy"):
        image(folder / f"{collection2(folder)}_SR_B5.TIF")
    found = local_items(tmp_path)
    assert len(found) == 1
    (reason,) = found.extra_fields["ogive:left_out"].values()
    assert "copy" in reason
    assert "same moment and place" in reason


def test_a_folder_of_everything_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "FOLDER", replace(limits.FOLDER, most=3))
    for number in range(4):
        (tmp_path / f"{number}.txt").touch()
    with pytest.raises(SearchError, match="at most 3 files"):
        local_items(tmp_path)
