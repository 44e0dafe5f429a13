"""A band is what its maker says it is, and masks, angles and heights are never matched. The names are the makers'."""

import json
import shutil

import geopandas as gpd
import numpy as np
import pytest
import rasterio
import rasterio.shutil
import shapely
from affine import Affine
from rasterio.enums import ColorInterp
from rasterio.features import geometry_mask

import ogive as og
from ogive.errors import ItemError, OgiveError
from ogive.scenes.local import LEFT_OUT, local_items
from ogive.scenes.sensors import band_asset, scale_offset, sensor_of

GRID = Affine(10, 0, 600000, 0, -10, 5200000)
IMAGE, LAYER = 100, 7
RGB = (ColorInterp.red, ColorInterp.green, ColorInterp.blue)
HLS = "HLS.S30.T32TLR.2021182T103031.v2.0"
LANDSAT = "LC08_L2SP_195027_20210701_20210708_02_T1"
ASTER = "00407232010184946_20250705074029"
STRIP = "SETSM_s2s041_WV01_20160308_102001004D7D5100_102001004AAA7200_2m_lsf_seg1"
OPERA = "OPERA_L2_RTC-S1_T115-245714-IW1_20250418T141628Z_20250419T010229Z_S1A_30_v1.0"
STATIC = "OPERA_L2_RTC-S1-STATIC_T115-245714-IW1_20140403_S1A_30_v1.0"
HYP3 = "S1A_IW_20220103T172241_DVP_RTC10_G_gpuned_1A2B"
PLANET = "20210701_101530_52_2405"


def save(path, *levels, names=(), colours=(), table=None, grid=GRID, crs="EPSG:32632", dtype="uint16"):
    """Write a GeoTIFF with one band for each level, which is a number or an array."""
    bands = np.array([np.broadcast_to(level, np.shape(level) or (16, 16)) for level in levels], dtype)
    path.parent.mkdir(parents=True, exist_ok=True)
    with rasterio.open(path, "w", "GTiff", *bands.shape[:0:-1], len(bands), crs, grid, dtype) as file:
        if colours:
            file.colorinterp = colours
        if table:
            file.write_colormap(1, table)
        if names:
            file.descriptions = names
        file.write(bands)
    return path


def level(items, band=None):
    """Read the number in the file that a band of the only scene comes from."""
    (item,) = items
    value = float(np.nanmedian(og.open_cube(items, band)["image"].values))
    if sensor_of(item).radar:
        return round(10 ** (value / 10))
    scale, offset = scale_offset(item, band_asset(item, band))
    return round((value - offset) / scale)


def left_out(items):
    return list(items.extra_fields.get(LEFT_OUT, {}).values())


def named(product, endings):
    return [product + ending for ending in endings.split()]


PRODUCTS = {
    f"{HLS}.B08": named(HLS, ".Fmask .SZA .SAA .VZA .VAA"),
    f"{LANDSAT}_SR_B5": named(LANDSAT, "_QA_RADSAT _SR_QA_AEROSOL _SR_CLOUD_QA _SR_ATMOS_OPACITY _ST_QA _ST_URAD _SAA"),
    "LE07_L1TP_195027_20100701_20161214_01_T1_B8": named("LE07_L1TP_195027_20100701_20161214_01_T1", "_BQA _GM_B8"),
    "LT50420362011199PAC01_sr_band4": named("LT50420362011199PAC01", "_cfmask _pixel_qa _solar_zenith_band4"),
    "T32TMS_20220601T101559_B08_10m": named("T32TMS_20220601T101559", "_AOT_10m _WVP_10m _MSK_DETFOO_B08"),
    "2021-07-01-00_00_2021-07-01-23_59_Sentinel-2_L2A_B08_(Raw)": named(
        "2021-07-01-00_00_2021-07-01-23_59_Sentinel-2_L2A", "_Scene_classification_map _dataMask _sunZenithAngles"
    ),
    f"AST14DMO_{ASTER}_V3N": [f"AST14DMO_{ASTER}_DEM", f"AST14DEM_{ASTER}", f"AST_07XT_{ASTER}_SRF_VNIR_QA_DataPlane"],
    f"{PLANET}_3B_AnalyticMS_SR": [f"{PLANET}_3B_AnalyticMS_DN_udm", f"{PLANET}_3B_AnalyticMS_DN_udm_clip"],
    f"{STRIP}_ortho": named(STRIP, "_dem _matchtag _bitmask _datamask _dem_10m_shade_masked"),
    f"{OPERA}_VV": [*named(STATIC, "_mask _local_incidence_angle _rtc_anf_gamma0_to_beta0"), f"{OPERA}_nlooks"],
    f"{HYP3}_VV": named(HYP3, "_inc_map _ls_map _ls_map_clip _dem _area _rgb"),
}


@pytest.mark.parametrize("image", PRODUCTS)
def test_the_layers_of_a_product_are_no_scene_and_no_cause_for_a_warning(image, tmp_path):
    for name in PRODUCTS[image]:
        save(tmp_path / f"{name}.tif", LAYER)
    with pytest.raises(OgiveError, match=r"is called a .*use the images of the product"):
        local_items(tmp_path)
    save(tmp_path / f"{image}.tif", IMAGE)
    items = local_items(tmp_path)
    assert (level(items), len(items[0].assets), left_out(items)) == (IMAGE, 1, [])


@pytest.mark.parametrize(
    "name",
    [
        "a_dsm",
        "RhoneDTM",
        "nDSM5cm",
        "ortho_hillshade",
        "cloud_mask",
        "ice_mask",
        "incidence_angle",
        "composite_udm2",
        "SRTM",
        "swissALTI3D",
    ],
)
def test_layers_of_unknown_origin_are_listed(name, tmp_path):
    save(tmp_path / f"{name}_2021-07-01.tif", LAYER)
    save(tmp_path / "z_2021-08-01.tif", IMAGE)
    items = local_items(tmp_path)
    (reason,) = left_out(items)
    assert "rename it, if it is an image" in reason
    assert items[0].id == "z_2021-08-01"


@pytest.mark.slow
def test_names_of_places_and_images_are_no_layers(tmp_path):
    names = [
        "Demmagletscher",
        "Angle_glacier",
        "maskwa",
        "Mask_Glacier",
        "North_Slope",
        "Saas",
        "Qaanaaq",
        "Dom",
        "ortho_masked",
        "ArcticDEM_ortho",
        "study_area",
        "academy",
        "Sentinel_1",
        "high_quality",
        "HH",
    ]
    for day, name in enumerate(names, 1):
        save(tmp_path / f"{name}_2021-07-{day:02}.tif", IMAGE)
    items = local_items(tmp_path)
    assert (len(items), left_out(items)) == (len(names), [])


@pytest.mark.parametrize("layer", ["slope", "SZA", "qa", "height"])
def test_a_doubtful_word_counts_beside_an_image_without_it(layer, tmp_path):
    save(tmp_path / f"Angle_glacier_2021-07-01_{layer}.tif", LAYER, grid=GRID * Affine.scale(0.5))
    save(tmp_path / "Angle_glacier_2021-07-01_view.tif", IMAGE)
    items = local_items(tmp_path)
    assert level(items) == IMAGE
    assert "is called a layer of Angle_glacier_2021-07-01_view.tif" in left_out(items)[0]


def test_the_name_of_a_folder_decides_between_two_files(tmp_path):
    save(tmp_path / "dsm/2021-07-01.tif", LAYER)
    save(tmp_path / "ortho/2021-07-01.tif", IMAGE)
    assert level(local_items(tmp_path)) == IMAGE


def test_a_program_that_counts_bands_does_not_name_them(tmp_path):
    save(tmp_path / "T32TMS_20220601T101559_clip.tif", IMAGE, names=("Band 1",))
    assert level(local_items(tmp_path), "nir") == IMAGE


@pytest.mark.parametrize("names", [("elevation",), ("Fmask",), ("SCL", "QA60"), ("angle",)])
def test_bands_that_are_described_as_layers(names, tmp_path):
    save(tmp_path / "export_2021-07-01.tif", *[LAYER] * len(names), names=names)
    with pytest.raises(ItemError, match=f"holds a mask, angles or heights.*{names[0]}"):
        local_items(tmp_path)


def test_a_mask_among_bands_is_not_the_band_that_it_is_named_after(tmp_path):
    save(tmp_path / "export_2021-07-01.tif", LAYER, IMAGE, names=("nir mask", "red"))
    assert level(local_items(tmp_path)) == IMAGE


@pytest.mark.parametrize(("pixel", "matched"), [(1, IMAGE), (0.25, LAYER)])
def test_an_unnamed_band_beside_colours_is_panchromatic_only_if_it_is_finer(pixel, matched, tmp_path):
    save(tmp_path / "flight_2021-07-01.tif", IMAGE, 2, 3, dtype="uint8")
    save(tmp_path / "flight_2021-07-01_x.tif", LAYER, grid=GRID * Affine.scale(pixel))
    items = local_items(tmp_path)
    assert (level(items), level(items, "x" if pixel == 1 else "pan")) == (matched, LAYER)


@pytest.mark.parametrize(
    "files",
    [
        named(f"AST_L1T_{ASTER}", "_VNIR_B01 _VNIR_B02 _VNIR_B03N _VNIR_B03B _SWIR_B04"),
        named(f"AST14OTH_{ASTER}", "_V1 _V2 _V3N _V3B _S4"),
        named(HLS, ".B03 .B04 .B08 .B8A .B05"),
        named(HLS.replace("S30", "L30"), ".B03 .B04 .B05 .B06"),
        named("Blue_Glacier_2021-07-01", "_green _red _nir"),
        named("Panmah_LC08_195027_20210701", "_sr_band3 _sr_band4 _sr_band5"),
    ],
)
def test_bands_in_files_of_their_own(files, tmp_path):
    for number, name in enumerate(files, 1):
        save(tmp_path / f"{name}.tif", number)
    items = local_items(tmp_path)
    assert ([level(items, band) for band in (None, "green", "red")], left_out(items)) == ([3, 1, 2], [])


@pytest.mark.parametrize("described", [True, False])
def test_aster_with_one_file_for_each_telescope(described, tmp_path):
    names = [f"ImageData{band} VNIR_Swath" for band in ("1", "2", "3N")]
    save(tmp_path / f"AST_L1T_{ASTER}-VNIR.tif", 1, 2, 3, names=names if described else (), dtype="uint8")
    names = [f"ImageData{band} SWIR_Swath" for band in (4, 5)]
    save(tmp_path / f"AST_L1T_{ASTER}-SWIR.tif", 4, 5, names=names, grid=GRID * Affine.scale(2))
    items = local_items(tmp_path)
    assert ([level(items, band) for band in (None, "green", names[1])], left_out(items)) == ([3, 1, 5], [])


@pytest.mark.parametrize(
    ("name", "count", "how", "expected"),
    [
        (f"{PLANET}_3B_AnalyticMS", 4, {"colours": (*RGB, ColorInterp.alpha)}, (4, 3, 1)),
        (f"{PLANET}_3B_AnalyticMS", 4, {"names": ("b1", "b2", "b3", "b4")}, (4, 3, 1)),
        (f"{PLANET}_3B_AnalyticMS", 4, {"names": ("nir", "red", "green", "blue")}, (1, 2, 4)),
        (f"{PLANET}_3B_AnalyticMS_8b", 8, {"colours": (*RGB, *[ColorInterp.undefined] * 5)}, (8, 6, 2)),
        (f"{PLANET}_3B_AnalyticMS_8b", 4, {"names": ("Coastal Blue", "Blue", "Red", "NIR")}, (4, 3, 2)),
        (f"{PLANET}_3B_Visual", 4, {"colours": (*RGB, ColorInterp.alpha)}, (1, 1, 3)),
        (f"{PLANET}_3B_Visual", 4, {}, (1, 1, 3)),
        ("rhone_2021-07-01_AnalyticMS_SR", 4, {"colours": (*RGB, ColorInterp.undefined)}, (4, 3, 1)),
        ("rhone_2021-07-01", 3, {"colours": RGB[::-1]}, (3, 3, 1)),
    ],
)
def test_descriptions_count_before_the_makers_order_and_that_before_colours(name, count, how, expected, tmp_path):
    save(tmp_path / f"{name}.tif", *range(1, count + 1), **how)
    items = local_items(tmp_path)
    assert tuple(level(items, band) for band in (None, "red", "blue")) == expected


def test_files_side_by_side_need_the_same_bands(tmp_path):
    save(tmp_path / "a_2021-07-01.tif", IMAGE, LAYER, names=("nir", "red"))
    save(tmp_path / "b_2021-07-01.tif", LAYER, IMAGE, names=("red", "nir"), grid=GRID * Affine.translation(16, 0))
    items = local_items(tmp_path)
    assert level(items) == IMAGE
    assert "has other bands than a_2021-07-01.tif" in left_out(items)[0]


def test_frames_of_planet_fill_each_others_gaps_and_so_do_their_masks(tmp_path):
    below = np.tri(16, dtype=bool)
    for scene, inside in ((PLANET, below), ("20210701_101532_80_2405", ~below)):
        save(tmp_path / f"{scene}_3B_AnalyticMS_SR_clip.tif", *[inside * IMAGE] * 4)
        clear, snow = (inside & (inside[1, 0] == first) for first in (True, False))
        save(tmp_path / f"{scene}_3B_udm2_clip.tif", clear, snow, 0, 0, 0, 0, inside * 90, ~inside, dtype="uint8")
    save(tmp_path / f"{PLANET}_3B_AnalyticMS_clip.tif", *[below * LAYER] * 4)
    items = local_items(tmp_path)
    cube = og.open_cube(items)
    np.testing.assert_allclose(cube["image"].values, IMAGE * 1e-4, rtol=1e-6)
    np.testing.assert_array_equal(cube["mask"].values[0], np.where(below, 0, 4))
    (double,) = left_out(items)
    assert "same moment and place" in double


@pytest.mark.parametrize("ending", ["_mask", "_mask_clip", "_layover_shadow_mask"])
def test_the_mask_of_opera_has_a_table_of_colours(ending, tmp_path):
    tail = "_clip" * ending.endswith("_clip")
    classes = np.repeat([0, 0, 1, 2], 4) * np.ones((16, 1))
    save(tmp_path / f"{OPERA}_VV{tail}.tif", 0.1, dtype="float32")
    table = {0: (175, 175, 175), 1: (64, 64, 64), 2: (255, 255, 255)}
    save(tmp_path / f"{OPERA}{ending}.tif", classes, table=table, dtype="uint8")
    (tmp_path / f"{OPERA}.h5").touch()
    items = local_items(tmp_path)
    assert left_out(items) == []
    seen = np.isfinite(og.open_cube(items)["image"].values[0])
    np.testing.assert_array_equal(seen[5:-5, 5:-5], classes[5:-5, 5:-5] == 0)


def test_a_mask_of_opera_in_colours_erases_nothing(tmp_path):
    save(tmp_path / f"{OPERA}_VV.tif", IMAGE)
    save(tmp_path / f"{OPERA}_mask.tif", 175, 175, 175, dtype="uint8")
    items = local_items(tmp_path)
    assert level(items) == IMAGE
    assert "download the mask again" in left_out(items)[0]


def test_a_scene_classification_has_a_table_of_colours(tmp_path):
    save(tmp_path / "T32TMS_20220601T101559_B08.tif", IMAGE)
    save(tmp_path / "T32TMS_20220601T101559_SCL.tif", 11, table={11: (255, 150, 255)}, dtype="uint8")
    assert (og.open_cube(local_items(tmp_path))["mask"].values == 4).all()


def test_a_mask_that_is_named_after_a_polarisation_is_no_backscatter(tmp_path):
    save(tmp_path / "S1A_20220103T172241_VV_mask.tif", LAYER)
    save(tmp_path / "S1A_20220103T172241_dem_VH.tif", IMAGE)
    items = local_items(tmp_path)
    assert (level(items), len(left_out(items))) == (IMAGE, 1)


@pytest.mark.parametrize(
    "name",
    [
        "2023-03-18-00_00_2023-03-18-23_59_Sentinel-1_IW_VV+VH_VV_(Raw).tiff",
        "2023-03-18-00_00_2023-03-18-23_59_Sentinel-1_AWS-IW-VVVH_Enhanced_visualization.tiff",
        "2023-03-18-00_00_2023-03-18-23_59_Sentinel-1_EW_HH+HV_HH_-_decibel_gamma0.tiff",
        "aletsch_S1_2023-03-18_VV.tif",
        "hub/response.tiff",
    ],
)
def test_sentinel_1_of_an_unknown_track_is_refused_and_the_advice_works(name, tmp_path):
    path = save(tmp_path / name, IMAGE)
    if name.startswith("hub"):
        request = {
            "type": "sentinel-1-grd",
            "timeRange": {"from": "2023-03-18T00:00:00Z", "to": "2023-03-18T23:59:59Z"},
        }
        (path.parent / "request.json").write_text(json.dumps(request), encoding="utf-8")
    with pytest.raises(ItemError, match=r"is Sentinel-1 radar.*RTC product.*S1A_20230318T053012_VV\.tif"):
        local_items(tmp_path)
    path.rename(path.with_name("S1A_20230318T053012_VV.tif"))
    assert sensor_of(local_items(tmp_path)[0]).radar


def test_a_real_dove_has_blue_first_though_its_tiff_says_red(data):
    (path,) = (data / "products/planet_dove_2017").glob("*.tif")
    with rasterio.open(path) as file:
        assert file.colorinterp[:3] == RGB
        bands = file.read(masked=True).astype(float).filled(np.nan) * 1e-4
    items = local_items(path.parent)
    for band, number in ((None, 3), ("blue", 0), ("green", 1), ("red", 2), ("nir", 3)):
        assert np.nanmean(og.open_cube(items, band)["image"].values) == pytest.approx(np.nanmean(bands[number]), 0.005)


def test_real_frames_clipped_to_their_seam_cover_all_of_it(data, tmp_path):
    frames = {}
    for path in sorted((data / "products/planet_frames_2018").glob("*.json")):
        about = json.loads(path.read_text(encoding="utf-8"))
        frames[about["id"]] = gpd.GeoSeries([shapely.geometry.shape(about["geometry"])], crs=4326).to_crs(32750).iloc[0]
        shutil.copy(path, tmp_path)
    seam = shapely.intersection_all(list(frames.values())).centroid
    grid = Affine(50, 0, round(seam.x) - 4000, 0, -50, round(seam.y) + 1000)
    for name, frame in frames.items():
        inside = geometry_mask([frame], (40, 160), grid, invert=True)
        assert inside.mean() < 0.8
        save(tmp_path / f"{name}_3B_AnalyticMS_clip.tif", *[inside * IMAGE] * 4, grid=grid, crs="EPSG:32750")
    items = local_items(tmp_path)
    assert (len(items), left_out(items)) == (1, [])
    assert np.isfinite(og.open_cube(items)["image"].values).all()


def test_the_side_files_of_a_real_order_are_passed_over(data, tmp_path):
    (document,) = (data / "products/airbus_dimap/pleiades_ortho").glob("DIM_*.XML")
    product, name = tmp_path / "order/IMG_PHR1A_PMS_001", document.stem.removeprefix("DIM_")
    image = save(tmp_path / "image.tif_", 1, 2, 3, 4)
    for folder in (product / "LIBRARY", product / "MASKS", product.parent / "LIBRARY"):
        save(folder / ("CLD_2021-08-15_MSK.TIF" if folder.name == "MASKS" else "LOGO.JPG"), LAYER)
    rasterio.shutil.copy(image, product / f"IMG_{name}_R1C1.JP2", driver="JP2OpenJPEG", QUALITY=100, REVERSIBLE="YES")
    shutil.copy(document, product)
    for side in (f"PREVIEW_{name}.KMZ", f"PREVIEW_{name}.JPG", f"ICON_{name}.JPG", "../../outline.kmz"):
        (product / side).touch()
    items = local_items(tmp_path)
    assert [level(items, band) for band in ("red", "blue", "nir")] == [1, 3, 4]
    (reason,) = left_out(items)
    assert "outline.kmz" in reason
