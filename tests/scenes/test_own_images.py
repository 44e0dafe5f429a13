"""Folders of images as people have them: each form by its specification, small, through items to pixels."""

import json
import tarfile
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pytest
import rasterio
import shapely
from affine import Affine
from rasterio.shutil import copy
from scipy import ndimage
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from ogive.errors import ItemError, ParameterError, SearchError
from ogive.run import RunConfig, prepare
from ogive.scenes.local import LEFT_OUT, beyond, local_items, write_items
from ogive.scenes.search import scene_table, search
from ogive.scenes.sensors import (
    band_asset,
    platform_of,
    processing_baseline,
    relative_orbit,
    scale_offset,
    scene_geobox,
    sun_angles,
)
from support.scene_files import collection2
from support.stac import faults

UTM, GRID = "EPSG:32632", Affine(10, 0, 600000, 0, -10, 5200000)
SIDE = 64


def texture(seed: int = 0, side: int = SIDE) -> Any:
    """Numbers from 1 to 250."""
    rough = ndimage.gaussian_filter(np.random.default_rng(seed).normal(size=(side, side)), 1.5)
    return np.clip(rough / rough.std() * 40 + 125, 1, 250).round()


def save(path: Path, bands: Any, crs: Any = UTM, grid: Any = GRID, dtype: str = "uint16", names: Any = (), **how: Any):
    """An image; a single band may come without its axis."""
    path.parent.mkdir(parents=True, exist_ok=True)
    bands = np.asarray(bands).reshape(-1, *np.shape(bands)[-2:])
    about = {"driver": "GTiff", "count": len(bands), "height": bands.shape[1], "width": bands.shape[2], "dtype": dtype}
    with rasterio.open(path, "w", **about, crs=crs, transform=grid, **how) as file:
        file.write(bands.astype(dtype))
        for number, name in enumerate(names, 1):
            file.set_band_description(number, name)
    return path


def pixels(items: Any, band: Any = None) -> Any:
    """Numbers of the first scene."""
    return og.open_cube(items, band)["image"][0].values


def left_out(items: Any) -> str:
    return "\n".join(items.extra_fields[LEFT_OUT].values())


# --- dates -----------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("name", "date"),
    [
        ("aletsch_2021-07-01", "2021-07-01T00:00:00"),
        ("20210701_ortho", "2021-07-01T00:00:00"),
        ("drone 01.07.2021", "2021-07-01T00:00:00"),
        ("a2021182_x", "2021-07-01T00:00:00"),
        ("IMG_20210701_101530", "2021-07-01T10:15:30"),
        ("25-12-2020", "2020-12-25T00:00:00"),
        ("21JUL01101530-M2AS-012345678010_01_P001", "2021-07-01T10:15:30"),
        ("3Jul2021", "2021-07-03T00:00:00"),
        ("2021-07-01-00:00_2021-07-01-23:59_true", "2021-07-01T00:00:00"),
    ],
)
def test_dates_in_names(name, date, tmp_path):
    save(tmp_path / f"{name}.tif", texture())
    (item,) = local_items(tmp_path)
    assert item.datetime.isoformat()[:19] == date


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("rhone_01-07-2021", "2021-07-01 or 2021-01-07"),
        ("rhone_210703", "2021-07-03 or 2003-07-21"),
        ("2021-06-01_2021-07-01", "2021-06-01 or 2021-07-01"),
        ("1953_ortho", "only 1953"),
        ("ortho", "needs a date"),
    ],
)
def test_a_date_that_is_not_clear_is_a_question(name, said, tmp_path):
    save(tmp_path / f"{name}.tif", texture())
    with pytest.raises(ItemError, match=said) as error:
        local_items(tmp_path)
    assert "dates=" in str(error.value)
    (item,) = local_items(tmp_path, dates={name: "2021-07-01"})
    assert item.datetime.date().isoformat() == "2021-07-01"


def test_dates_from_a_table_a_pattern_or_one_for_all(tmp_path):
    for name in ("a", "b"):
        save(tmp_path / "t" / f"{name}.tif", texture())
    # The second row tells that the day comes first.
    (tmp_path / "t/image_dates.csv").write_text("file;day taken\na.tif;2-9-1953\nb.tif;13-9-1970\n")
    assert [str(item.datetime.date()) for item in local_items(tmp_path / "t")] == ["1953-09-02", "1970-09-13"]
    save(tmp_path / "p/x_07012021.tif", texture())
    assert local_items(tmp_path / "p", dates="%m%d%Y")[0].datetime.month == 7
    assert local_items(tmp_path / "p", dates="1 Jul 2021".replace(" ", ""))[0].datetime.month == 7
    with pytest.raises(ParameterError, match="dates: must be a date"):
        local_items(tmp_path / "p", dates="some day")


@pytest.mark.parametrize(
    "table",
    [
        "by,date,file\nme,7/13/2021 10:15,a.tif\nme,8/1/2021 9:00,b.tif\n",
        "a.tif 2021-07-13\nb.tif 2021-08-01\n",
        "My photographs\n\nname;date\na;13.07.2021\nb;01.08.2021\n",
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_tables_as_people_save_them(table, encoding, tmp_path):
    for name in ("a", "b"):
        save(tmp_path / f"{name}.tif", texture(side=8))
    (tmp_path / "dates.csv").write_bytes(table.replace("\n", "\r\n").encode(encoding))
    assert [item.datetime.date().isoformat() for item in local_items(tmp_path)] == ["2021-07-13", "2021-08-01"]


def test_a_row_without_a_date_is_named(tmp_path):
    save(tmp_path / "a.tif", texture(side=8))
    (tmp_path / "dates.csv").write_text("name,date\na,2021-07-01\nb,soon\n")
    with pytest.raises(ParameterError, match=r"'b': needs a date \(found soon\)"):
        local_items(tmp_path)


def test_dates_from_metadata(tmp_path):
    path = save(tmp_path / "ortho.tif", texture())
    with rasterio.open(path, "r+") as file:
        file.update_tags(ACQUISITION_DATE="2019:08:02 11:00:00", TIFFTAG_DATETIME="2024:01:01 00:00:00")
    assert local_items(tmp_path)[0].datetime.isoformat()[:16] == "2019-08-02T11:00"


# --- bands, numbers and no data --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("name", "names", "wanted", "band"),
    [
        ("export_2021-07-01", ("blue", "green", "red", "nir"), "nir", 4),
        ("export_2021-07-01", ("B2", "B3", "B4", "B8"), "B8", 4),
        ("20210701T101559_20210701T102000_T32TMS", ("B2", "B3", "B4", "B8"), "nir", 4),
        ("LC08_195027_20210701", ("SR_B5", "SR_B4"), "red", 2),
        ("drone_2021-07-01", ("Red", "Green", "Blue"), None, 1),
    ],
)
def test_a_band_of_several_is_found_by_its_name(name, names, wanted, band, tmp_path):
    images = [texture(seed) for seed in range(1, len(names) + 1)]
    save(tmp_path / f"{name}.tif", images, names=names)
    items = local_items(tmp_path)
    item = items[0]
    assert band_asset(item, wanted) == f"image.{band}"
    scale, offset = scale_offset(item, f"image.{band}")
    np.testing.assert_allclose(pixels(items, wanted), images[band - 1] * scale + offset, rtol=1e-5)
    assert faults(json.loads(write_items(items, tmp_path / "items.json").read_text())) == []
    with pytest.raises(ItemError, match="has no band 'swir22'"):
        og.open_cube(items, "swir22")


def test_files_of_numbered_bands_are_one_scene(tmp_path):
    """As Earth Engine packs them for a download."""
    for number in (2, 3, 4):
        save(tmp_path / f"export_2021-07-01.B{number}.tif", texture(number))
    items = local_items(tmp_path)
    assert [(item.id, sorted(item.assets)) for item in items] == [("export_2021-07-01", ["b2", "b3", "b4"])]
    np.testing.assert_array_equal(pixels(items, "B3"), texture(3))
    with pytest.raises(ItemError, match=r"has no band 'pan'.*'B2', 'B3', 'B4'"):
        pixels(items)


def save_landsat(folder: Path, day: int, *layers: str) -> None:
    for layer in layers:
        save(folder / f"LC08_L2SP_233085_202107{day:02}_202107{day:02}_02_T1_{layer}.tif", texture(day))


@pytest.mark.slow
def test_the_only_band_of_a_sensor_is_matched_whichever_its_default_is(tmp_path, caplog):
    save_landsat(tmp_path, 1, "SR_B4", "QA_PIXEL")
    save_landsat(tmp_path, 17, "SR_B4")
    items = local_items(tmp_path)
    for scenes in (items, items[:1], search(None, source=write_items(items, tmp_path / "items.json"))):
        assert og.open_cube(scenes).attrs["band_of_landsat"] == "red"
    assert not caplog.messages
    with pytest.raises(ItemError, match="has no band 'nir'"):
        og.open_cube(items, "nir")
    config = RunConfig(search={"source": str(tmp_path)}, kernel={"name": "ncc", "chip": 16, "search": 4}, invert=None)
    assert prepare(config, check=False)[1].sizes["mid_date"] == 1


def test_an_incomplete_download_is_not_matched_on_its_only_band(tmp_path, caplog):
    save_landsat(tmp_path, 1, "SR_B4", "SR_B5")
    save_landsat(tmp_path, 9, "SR_B4")
    save_landsat(tmp_path, 17, "SR_B4", "SR_B5")
    cube = og.open_cube(local_items(tmp_path))
    assert (cube.sizes["time"], cube.attrs["band_of_landsat"]) == (2, "nir")
    assert "1 of 3 scenes are left out" in caplog.text


def test_a_scene_that_falls_back_on_another_band_is_named(tmp_path, caplog):
    for day, names in ((1, ["red", "nir"]), (10, ["red"]), (20, ["red", "nir"])):
        save(tmp_path / f"2021-07-{day:02}.tif", [texture() for _ in names], names=names)
    og.open_cube(local_items(tmp_path))
    assert "most scenes are read in nir, but these in red: 2021-07-10" in caplog.text


def test_the_only_band_needs_no_name_that_is_known(tmp_path):
    save(tmp_path / "coastal_range_2021-07-01.tif", texture(1))
    save(tmp_path / "2021-08-01.tif", texture(2), names=["NDSI"])
    cube = og.open_cube(local_items(tmp_path))
    np.testing.assert_array_equal(cube["image"].values, [texture(1), texture(2)])


def test_bands_without_names_are_a_question(tmp_path):
    save(tmp_path / "a_2021-07-01.tif", [texture(k) for k in range(4)])
    with pytest.raises(ItemError, match=r"4 bands without names.*band='blue,green,red,nir'"):
        local_items(tmp_path)
    items = local_items(tmp_path, band=["blue", "green", "red", "nir"])
    np.testing.assert_array_equal(pixels(items, "nir"), texture(3))


def test_files_of_one_moment_are_one_scene(tmp_path):
    for band, seed in (("B04", 1), ("B08", 2)):
        save(tmp_path / f"2021-07-01-00:00_2021-07-01-23:59_Sentinel-2_L2A_{band}_(Raw).tiff", texture(seed))
    for band, seed in (("red", 1), ("nir", 2)):
        save(tmp_path / f"glacier_2021-08-01_{band}.tif", texture(seed))
    first, second = local_items(tmp_path)
    assert sorted(second.assets) == ["nir", "red"]
    assert second.id == "glacier_2021-08-01"
    np.testing.assert_array_equal(pixels([second], "nir"), texture(2))
    assert len(first.assets) == 2


@pytest.mark.parametrize(
    ("dtype", "border", "how"),
    [
        ("uint8", 0, {}),
        ("uint8", 255, {}),
        ("uint16", 0, {"nodata": 0}),
        ("float32", -9999, {}),
        ("float32", np.nan, {}),
        ("int16", -32768, {"nodata": -32768}),
        ("uint8", None, {}),
    ],
)
def test_no_data_with_and_without_a_tag(dtype, border, how, tmp_path):
    image = texture()
    image[30, 30] = 0
    if border is not None:
        image[:20, :20] = border
    save(tmp_path / "a_2021-07-01.tif", image, dtype=dtype, **how)
    found = pixels(local_items(tmp_path))
    wrong = np.isnan(image) if border is None or np.isnan(border) else image == border
    np.testing.assert_array_equal(np.isnan(found), wrong)
    np.testing.assert_array_equal(found[~wrong], image[~wrong])


def test_alpha_is_no_band_but_no_data(tmp_path):
    alpha = np.full((SIDE, SIDE), 255)
    alpha[:, :9] = 0
    colours = [texture(k) for k in range(3)]
    save(tmp_path / "a_2021-07-01.tif", [*colours, alpha], dtype="uint8", photometric="RGB", ALPHA="YES")
    items = local_items(tmp_path)
    names = [band["common_name"] for band in items[0].assets["image"].extra_fields["eo:bands"]]
    assert names == ["red", "green", "blue"]
    found = pixels(items)
    assert np.isnan(found[:, :9]).all()
    np.testing.assert_array_equal(found[:, 9:], texture(0)[:, 9:])


def test_numbers_that_are_no_brightness_are_refused(tmp_path):
    save(tmp_path / "2021-07-01.tif", texture(), dtype="uint8", photometric="PALETTE")
    with rasterio.open(tmp_path / "2021-07-01.tif", "r+") as file:
        file.write_colormap(1, {number: (255 - number, 0, number, 255) for number in range(256)})
    save(tmp_path / "2021-08-01.tif", texture(), dtype="complex64")
    with pytest.raises(SearchError, match=r"2 unusable files.*colour table.*-expand rgb"):
        local_items(tmp_path)


def test_scenes_of_one_name_are_told_apart_by_their_dates(tmp_path):
    for day in ("2021-07-01", "2021-08-01"):
        save(tmp_path / day / "ortho/ortho.tif", texture())
    assert [item.id for item in local_items(tmp_path)] == ["ortho_2021-07-01", "ortho_2021-08-01"]


# --- files side by side, places, maps --------------------------------------------------------------------------------


def test_files_side_by_side_are_one_scene(tmp_path):
    image = texture(side=2 * SIDE)
    for row in (0, 1):
        for column in (0, 1):
            part = image[row * SIDE :, column * SIDE :][:SIDE, :SIDE]
            place = GRID * Affine.translation(column * SIDE, row * SIDE)
            save(tmp_path / f"export_2021-07-01-{row * SIDE:010}-{column * SIDE:010}.tif", part, grid=place)
    save(tmp_path / "elsewhere_2021-07-01.tif", texture(), grid=GRID * Affine.translation(4000, 0))
    items = local_items(tmp_path)
    assert sorted(item.id for item in items) == ["elsewhere_2021-07-01", "export_2021-07-01"]
    item = next(item for item in items if item.id == "export_2021-07-01")
    assert len(item.assets) == 4
    assert tuple(scene_geobox(item, "pan").shape) == image.shape
    np.testing.assert_array_equal(pixels([item]), image)
    saved = search(None, source=write_items(items, tmp_path / "items.json"))
    np.testing.assert_array_equal(pixels([next(i for i in saved if i.id == item.id)]), image)


@pytest.mark.slow
@pytest.mark.parametrize(("suffix", "driver"), [(".png", "PNG"), (".jpg", "JPEG"), (".tif", "GTiff")])
def test_pictures_without_a_place(suffix, driver, tmp_path):
    for day in (1, 2):
        save(tmp_path / "x.tif_", texture(day), None, None, "uint8")
        copy(tmp_path / "x.tif_", tmp_path / f"2021-07-0{day}{suffix}", driver=driver)
    with pytest.raises(SearchError, match=r"not georeferenced.*pixel_size=.*world file"):
        local_items(tmp_path)
    cube = og.open_cube(local_items(tmp_path, pixel_size=0.5))
    assert cube.sizes == {"time": 2, "y": SIDE, "x": SIDE}
    assert float(cube["x"][1] - cube["x"][0]) == 0.5
    assert np.abs(cube["image"][0].values - texture(1)).mean() < (5 if suffix == ".jpg" else 0.01)
    assert len(og.make_pairs(cube, days=(1, 2))) == 1


@pytest.mark.slow
def test_a_world_file_gives_a_place(tmp_path):
    save(tmp_path / "x.tif_", texture(), None, None, "uint8")
    copy(tmp_path / "x.tif_", tmp_path / "2021-07-01.png", driver="PNG")
    (tmp_path / "2021-07-01.pgw").write_text("2\n0\n0\n-2\n700001\n5100001\n")
    near = og.open_cube(local_items(tmp_path))
    assert float(near["x"][0]) == 700001
    known = local_items(tmp_path, crs="EPSG:32632")
    assert scene_table(known)["epsg"].tolist() == [32632]


def test_an_image_that_names_no_map_beside_others_that_do(tmp_path):
    save(tmp_path / "2021-07-01.tif", texture())
    save(tmp_path / "2021-08-01.tif", texture(), crs=None)
    items = local_items(tmp_path)
    assert [item.id for item in items] == ["2021-07-01"]
    assert "2021-08-01.tif: names no coordinate system" in left_out(items)
    assert "crs='EPSG:32632'" in left_out(items)
    assert len(local_items(tmp_path, crs="EPSG:32632")) == 2


@pytest.mark.slow
def test_images_of_several_maps_meet_on_one_grid(tmp_path):
    """The second in degrees, as Earth Engine exports them; both of a ramp from west to east."""
    ramp = np.tile(np.arange(SIDE) * 3.0 + 20, (SIDE, 1))
    save(tmp_path / "a_2021-07-01.tif", ramp, dtype="float32")
    with rasterio.open(tmp_path / "a_2021-07-01.tif") as file, rasterio.vrt.WarpedVRT(file, crs="EPSG:4326") as vrt:
        save(tmp_path / "b_2021-08-01.tif", vrt.read(), "EPSG:4326", vrt.transform, "float32", nodata=0)
    save(tmp_path / "c_2021-09-01.tif", ramp, dtype="float32")
    cube = og.open_cube(local_items(tmp_path))
    assert cube["mapping"].attrs["spatial_epsg"] == 32632
    inner = cube["image"][:, 10:-10, 10:-10].values
    assert np.abs(inner[1] - inner[0]).max() < 2
    alone = og.open_cube(local_items(tmp_path, dates=None)[1:2])
    assert alone["mapping"].attrs["spatial_epsg"] == 32632


def test_a_mosaic_by_vrt_names_images_beside_it(tmp_path):
    save(tmp_path / "in/x.tif", texture())
    copy(tmp_path / "in/x.tif", tmp_path / "in/2021-07-01.vrt", driver="VRT")
    items = local_items(tmp_path / "in")
    assert "x.tif: needs a date" in left_out(items)
    np.testing.assert_array_equal(pixels(items), texture())
    text = (tmp_path / "in/2021-07-01.vrt").read_text()
    (tmp_path / "out").mkdir()
    (tmp_path / "out/2021-07-01.vrt").write_text(text.replace(">x.tif", ">../in/x.tif"))
    with pytest.raises(ItemError) as caught:
        local_items(tmp_path / "out")
    assert caught.value.what.endswith(".vrt")
    assert "own folder" in caught.value.rule


# --- products --------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_safe_folder(tmp_path):
    product = "S2A_MSIL2A_20220601T101559_N0400_R108_T32TMS_20220601T121212"
    inside = tmp_path / f"{product}.SAFE/GRANULE/L2A_T32TMS_A036258_20220601T101602"
    for resolution, bands in (("R10m", ("B02", "B08", "TCI")), ("R20m", ("B02", "B8A", "SCL"))):
        for band in bands:
            pixel = 10 if resolution == "R10m" else 20
            save(tmp_path / "x.tif_", texture(), grid=Affine(pixel, 0, 600000, 0, -pixel, 5200000))
            place = inside / "IMG_DATA" / resolution
            place.mkdir(parents=True, exist_ok=True)
            name = f"T32TMS_20220601T101559_{band}_{resolution[1:]}.jp2"
            copy(tmp_path / "x.tif_", place / name, driver="JP2OpenJPEG", QUALITY="100", REVERSIBLE="YES")
    (inside / "MTD_TL.xml").write_text(
        "<n1:Tile xmlns:n1='x'><Mean_Sun_Angle><ZENITH_ANGLE unit='deg'>30</ZENITH_ANGLE>"
        "<AZIMUTH_ANGLE>150</AZIMUTH_ANGLE></Mean_Sun_Angle></n1:Tile>"
    )
    (tmp_path / f"{product}.SAFE/HTML").mkdir()
    copy(tmp_path / "x.tif_", tmp_path / f"{product}.SAFE/HTML/banner.png", driver="PNG")
    items = local_items(tmp_path)
    (item,) = items
    assert LEFT_OUT not in items.extra_fields
    assert item.id == product
    assert sorted(item.assets) == ["blue", "nir", "nir08", "scl"]
    assert scene_geobox(item, "blue").resolution.x == 10
    assert (relative_orbit(item), processing_baseline(item)) == ("R108", "04.00")
    assert sun_angles(item) == (150, 60)
    np.testing.assert_allclose(pixels(items), texture() * 1e-4 - 0.1, atol=1e-6)


def test_folders_may_have_the_name_of_the_product(tmp_path):
    for band, seed in (("B04", 1), ("B08", 2), ("AOT", 3)):
        save(tmp_path / f"S2A_32TMS_20220815_0_L2A/{band}.tif", texture(seed))
    items = local_items(tmp_path)
    assert [(item.id, sorted(item.assets)) for item in items] == [("S2A_32TMS_20220815_0_L2A", ["nir", "red"])]


def test_landsat_archive_as_it_comes(tmp_path):
    name = collection2(tmp_path / "x")
    save(tmp_path / "x" / f"{name}_SR_B5.TIF", texture())
    with tarfile.open(tmp_path / f"{name}.tar", "w") as archive:
        for path in sorted((tmp_path / "x").iterdir()):
            archive.add(path, path.name)
            path.unlink()
    items = local_items(tmp_path)
    assert items[0].id == name
    np.testing.assert_allclose(pixels(items, "nir"), texture() * 2.75e-5 - 0.2, atol=1e-6)
    whole = (tmp_path / f"{name}.tar").read_bytes()
    (tmp_path / f"{name}.tar").write_bytes(whole[:2000])
    with pytest.raises((SearchError, ItemError), match=r"\.tar"):
        local_items(tmp_path)


def test_a_mask_alone_is_no_scene(tmp_path):
    save(tmp_path / "20210701_101530_52_2405_3B_udm2.tif", np.ones((8, SIDE, SIDE)), dtype="uint8")
    with pytest.raises(SearchError, match="is a mask without its image"):
        local_items(tmp_path)


def test_aster_and_downloads_of_sentinel_hub(tmp_path):
    save(tmp_path / "AST_L1T_00307012021101530_20210702_1_VNIR_Band3N.tif", texture(), dtype="uint8")
    save(tmp_path / "hub/response.tiff", texture(), dtype="uint8")
    request = {"payload": {"timeRange": {"from": "2021-08-01T00:00:00Z", "to": "2021-08-01T23:59:59Z"}}}
    (tmp_path / "hub/request.json").write_text(json.dumps(request))
    first, second = local_items(tmp_path)
    assert (platform_of(first), first.datetime.isoformat()[:19]) == ("terra", "2021-07-01T10:15:30")
    assert list(first.assets) == ["nir"]
    assert second.datetime.date().isoformat() == "2021-08-01"


# --- what cannot be taken --------------------------------------------------------------------------------------------


def test_bad_files_are_named_and_the_rest_is_taken(tmp_path):
    good = save(tmp_path / "a_2021-07-01.tif", texture())
    (tmp_path / "cut_2021-07-02.tif").write_bytes(good.read_bytes()[: -SIDE * SIDE])
    save(tmp_path / "copy/b_2021-07-01.tif", texture())
    save(tmp_path / "undated.tif", texture())
    (tmp_path / "scenes.zip").write_text("")
    (tmp_path / "notes.txt").write_text("no image")
    items = local_items(tmp_path)
    assert [item.id for item in items] == ["a_2021-07-01"]
    said = left_out(items)
    for words in (
        "cut_2021-07-02.tif: must be an image and not truncated",
        "same moment and place",
        "undated.tif: needs",
    ):
        assert words in said
    assert "scenes.zip" in said
    assert said.count("Fix: ") == 4


def test_results_in_the_folder_are_no_images(tmp_path):
    save(tmp_path / "2021-07-01.tif", texture())
    for name in ("out/run.json", "out/map.png", "out/velocity.zarr/a.zip", "out/velocity.zarr.ledger/b.zip"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    assert LEFT_OUT not in local_items(tmp_path).extra_fields


def test_the_command_says_what_is_left_out(tmp_path):
    save(tmp_path / "in/a.tif", texture())
    save(tmp_path / "in/rhone_01-07-2021.tif", texture())
    (tmp_path / "dates.csv").write_text("name,date\na,2020-07-01\n")
    given = ["items", tmp_path / "in", "-o", tmp_path / "items.json", "--dates", tmp_path / "dates.csv", "--json"]
    result = CliRunner().invoke(cli.app, list(map(str, given)))
    assert result.exit_code == 0
    assert [row["id"] for row in json.loads(result.stdout)] == ["a"]
    assert "1 file is left out:" in result.stderr
    assert "2021-07-01 or 2021-01-07" in result.stderr
    assert len(search(None, source=tmp_path / "items.json")) == 1


@pytest.mark.slow
def test_a_run_takes_the_folder_itself_and_follows_its_links(tmp_path):
    for day in (1, 20):
        save(tmp_path / f"store/2021-07-{day:02}.tif", np.roll(texture(side=128), day // 20, 0), dtype="uint8")
    (tmp_path / "scenes").mkdir()
    for path in (tmp_path / "store").iterdir():
        (tmp_path / "scenes" / path.name).symlink_to(path)
    kernel = {"name": "ncc", "chip": 16, "search": 4, "step": 16}
    config = RunConfig(search={"source": str(tmp_path / "scenes")}, kernel=kernel, invert=None)
    cube, velocity = prepare(config)
    assert (cube.sizes["time"], velocity.sizes["mid_date"]) == (2, 1)
    # A file of items names only what lies in its folder, and says where that is.
    saved = write_items(local_items(tmp_path / "scenes"), tmp_path / "scenes/items.json")
    assert beyond(search(None, source=saved, files=tmp_path), saved) == tmp_path / "store"
    with pytest.raises(ItemError, match="outside"):
        search(None, source=saved)


# --- untidy folders --------------------------------------------------------------------------------------------------


def days(items: Any) -> list[str]:
    return [item.datetime.date().isoformat() for item in items]


@pytest.mark.parametrize("heading", ["name,date\n", ""])
@pytest.mark.parametrize("name", ["rhone_01-07-2021", "exported_2024-03-05"])
def test_a_table_overrules_a_date_in_the_name(name, heading, tmp_path):
    save(tmp_path / f"{name}.tif", texture(side=8))
    (tmp_path / "dates.csv").write_text(f"{heading}{name}.tif,2021-07-01\n")
    assert days(local_items(tmp_path)) == ["2021-07-01"]


@pytest.mark.parametrize("dates", ["%d%m%Y", {"01072021/ortho.tif": "2021-07-01", "02082021": "2021-08-02"}])
def test_dates_can_be_given_by_folder(dates, tmp_path):
    for flight in ("01072021", "02082021"):
        save(tmp_path / flight / "ortho.tif", texture(side=8))
    assert days(local_items(tmp_path, dates=dates)) == ["2021-07-01", "2021-08-02"]


def test_a_pattern_takes_the_date_of_the_file_before_that_of_its_folder(tmp_path):
    for flight in ("01072021", "02082021"):
        save(tmp_path / "31122021" / f"{flight}.tif", texture(side=8))
    assert days(local_items(tmp_path, dates="%d%m%Y")) == ["2021-07-01", "2021-08-02"]


def test_the_number_of_a_frame_is_no_date(tmp_path):
    save(tmp_path / "2021-07-01/frame_000123.tif", texture(side=8))
    assert days(local_items(tmp_path)) == ["2021-07-01"]


def test_a_table_of_updates_is_no_table_of_dates(tmp_path):
    save(tmp_path / "2021-07-01.tif", texture(side=8))
    (tmp_path / "updates.csv").write_text("stake,height\na,2\n")
    assert len(local_items(tmp_path)) == 1


def test_no_image_vanishes_without_a_word(tmp_path):
    for name in ("Rubicon_2021-07-01.tif", "Devils_Thumb_2021-08-01.tif", "2021-09-01.bmp", "2021-10-01.NEF"):
        save(tmp_path / name, texture(side=8))
    items = local_items(tmp_path)
    assert days(items) == ["2021-07-01"]
    assert left_out(items).count("Fix: ") == 3


def test_links_to_folders_are_followed_once(tmp_path):
    save(tmp_path / "disk/2021-07-01.tif", texture(side=8))
    save(tmp_path / "other/2021-08-01.tif", texture(side=8))
    (tmp_path / "in").mkdir()
    for name, target in (("in/a", "disk"), ("in/b", "disk"), ("disk/back", "in"), ("in/up", ".")):
        (tmp_path / name).symlink_to(tmp_path / target)
    assert days(search(None, source=tmp_path / "in")) == ["2021-07-01"]


@pytest.mark.parametrize(
    ("suffix", "driver"), [("tif", "GTiff"), ("jpg", "JPEG"), ("png", "PNG"), ("jp2", "JP2OpenJPEG")]
)
def test_a_colour_image_cut_short(suffix, driver, tmp_path):
    whole = save(tmp_path / "2021-07-01.tif", [texture(k) for k in range(3)], dtype="uint8", interleave="band")
    cut = tmp_path / f"2021-08-01.{suffix}"
    copy(whole, cut, driver=driver)
    cut.write_bytes(cut.read_bytes()[: cut.stat().st_size * 4 // 5])
    assert f"{cut.name}: must be an image and not truncated" in left_out(local_items(tmp_path))


@pytest.mark.slow
def test_a_scene_without_the_band_is_named_and_the_rest_is_taken(tmp_path, caplog):
    for day, names in ((1, ["red", "nir"]), (10, ["red", "green"]), (20, ["red", "nir"])):
        save(tmp_path / f"2021-07-{day:02}.tif", [texture(), texture(1) + day], names=names)
    assert og.open_cube(local_items(tmp_path), "nir").sizes["time"] == 2
    assert "'2021-07-10': has no band 'nir'" in caplog.text
    config = RunConfig(
        search={"source": str(tmp_path)},
        cube={"band": "nir"},
        kernel={"name": "ncc", "chip": 16, "search": 4},
        invert=None,
    )
    assert prepare(config)[1].sizes["mid_date"] == 1


@pytest.mark.slow
def test_a_coarser_image_that_lies_hundreds_of_metres_off(tmp_path, caplog):
    ground = texture(side=400)
    coarse = ground.reshape(200, 2, 200, 2).mean((1, 3))
    save(tmp_path / "2020-08-01.tif", coarse, grid=Affine(10, 0, 600380, 0, -10, 5199750))
    save(tmp_path / "2021-08-01.tif", ground, grid=Affine(5, 0, 600000, 0, -5, 5200000))
    og.align(local_items(tmp_path), ice=gpd.GeoSeries([shapely.box(600800, 5199000, 601000, 5200000)], crs=UTM))
    assert "lies 380.0 m east and 250.0 m south" in caplog.text
