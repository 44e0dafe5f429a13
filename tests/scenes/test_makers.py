"""Documents of Landsat, Airbus and Planet. They are real where a test is marked so; the pixels are synthetic."""

import json
import re
import shutil
import tarfile
import warnings
import xml.etree.ElementTree as ET

import numpy as np
import pytest
import rasterio
from affine import Affine
from rasterio.control import GroundControlPoint
from rasterio.errors import NotGeoreferencedWarning
from rasterio.rpc import RPC

import ogive as og
from ogive.cube import quality
from ogive.errors import ItemError, OgiveError
from ogive.scenes.local import LEFT_OUT, local_items, write_items
from ogive.scenes.sensors import cloud_cover, platform_of, relative_orbit, sun_angles
from support.scene_files import collection2, read_mtl
from support.stac import faults

UTM, GRID, SIDE = "EPSG:32632", Affine(10, 0, 600000, 0, -10, 5200000), 16


def save(path, levels, grid=GRID, crs=UTM, dtype="uint16", **how):
    """An image of the given bands, or with one value in each."""
    bands = np.asarray(levels) if np.ndim(levels) == 3 else np.multiply.outer(levels, np.ones((SIDE, SIDE)))
    profile = dict(zip(("count", "height", "width"), bands.shape, strict=True))
    profile |= {"driver": "JP2OpenJPEG", "QUALITY": 100, "REVERSIBLE": True} if path.suffix == ".JP2" else {}
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", NotGeoreferencedWarning)
        with rasterio.open(path, "w", dtype=dtype, crs=crs, transform=grid, **profile, **how) as file:
            file.write(bands.astype(dtype))


def row(items, band=None):
    """The first row of the first scene."""
    return og.open_cube(items, band)["image"][0, 0].values


def levels(items, *bands):
    return [float(row(items, band)[0]) for band in bands]


def copied(source, folder):
    """The copy of the only document in a folder of real data."""
    for path in source.iterdir():
        shutil.copyfile(path, folder / path.name)
    (document,) = folder.glob("DIM_*.XML")
    return document


# --- Landsat ---------------------------------------------------------------------------------------------------------


def in_form(text, form):
    """An MTL file as text, XML or JSON; the JSON has sorted keys, so that Level 1 stands before Level 2."""
    nodes, groups = [ET.Element("file")], [{}]
    for key, value in re.findall(r'(\w+) = "?([^"\n]*)', text):
        if key == "GROUP":
            nodes.append(ET.SubElement(nodes[-1], value))
            groups.append(groups[-1].setdefault(value, {}))
        elif key == "END_GROUP":
            del nodes[-1], groups[-1]
        else:
            ET.SubElement(nodes[-1], key).text = groups[-1][key] = value
    return {"txt": text, "xml": ET.tostring(nodes[0][0], "unicode"), "json": json.dumps(groups[0], sort_keys=True)}[
        form
    ]


def rolled(text, roll):
    text = re.sub(r"ROLL_ANGLE = \S+", f"ROLL_ANGLE = {roll}", text)
    return re.sub(r'"(OFF)?NADIR"', '"OFFNADIR"' if abs(roll) > 1 else '"NADIR"', text)


@pytest.mark.parametrize("form", ["txt", "xml", "json"])
def test_landsat_taken_sideways_is_paired_with_no_nadir_scene(form, data, tmp_path):
    (mtl,) = (data / "products/landsat_off_nadir").glob("*_MTL.txt")
    real = mtl.read_text(encoding="utf-8")
    for day, text in (("04-19", real), ("05-05", rolled(real, -0.001)), ("05-21", rolled(real, 0.0))):
        name = mtl.stem.replace("0419", day.replace("-", ""))
        dated = text.replace("2013-04-19", f"2013-{day}").replace(mtl.stem[:-4], name[:-4])
        (tmp_path / f"{name}.{form}").write_text(in_form(dated, form), encoding="utf-8")
        save(tmp_path / name.replace("MTL", "SR_B5.TIF"), [10000])
    items = local_items(tmp_path)
    assert [relative_orbit(item) for item in items] == ["017036 aside 12", "017036", "017036"]
    assert items[0].id == "LC08_L2SP_017036_20130419_20200913_02_T2"
    assert og.make_pairs(items, days=(1, 60))[["id1", "id2"]].values.tolist() == [[items[1].id, items[2].id]]
    assert levels(items, "nir") == pytest.approx([10000 * 2.75e-5 - 0.2])
    assert faults(json.loads(write_items(items, tmp_path / "items.json").read_text(encoding="utf-8"))) == []


@pytest.mark.parametrize(("roll", "aside"), [(-0.001, ""), (14.9, " aside 15"), (3, " aside 3"), (-3, " aside -3")])
def test_roll_before_the_collections(roll, aside, data, tmp_path):
    mtl = data / "imagery/yahtse_landsat8_2016/LC80630182016200LGN00_MTL.txt"
    (tmp_path / mtl.name).write_text(rolled(mtl.read_text(encoding="utf-8"), roll), encoding="utf-8")
    save(tmp_path / "LC80630182016200LGN00_B8.TIF", [10000])
    assert relative_orbit(local_items(tmp_path)[0]) == f"063018{aside}"


def test_all_forms_of_an_mtl_in_one_archive_are_one_scene(tmp_path):
    name = collection2(tmp_path / "x")
    text = (tmp_path / f"x/{name}_MTL.txt").read_text(encoding="utf-8")
    for form in ("xml", "json"):
        (tmp_path / f"x/{name}_MTL.{form}").write_text(in_form(text, form), encoding="utf-8")
        assert read_mtl(tmp_path / f"x/{name}_MTL.{form}") == read_mtl(tmp_path / f"x/{name}_MTL.txt")
    save(tmp_path / f"x/{name}_SR_B5.TIF", [10000])
    (tmp_path / "in").mkdir()
    with tarfile.open(tmp_path / f"in/{name}.tar", "w") as archive:
        archive.add(tmp_path / "x", ".")
    items = local_items(tmp_path / "in")
    assert ([item.id for item in items], items.extra_fields) == ([name], {})
    assert levels(items, "nir") == pytest.approx([0.075])


@pytest.mark.parametrize(
    ("form", "end", "said"), [("txt", None, "must hold ROLL_ANGLE"), ("xml", 200, "be XML"), ("json", 200, "be JSON")]
)
def test_an_mtl_that_hides_the_roll_gives_no_scene(form, end, said, tmp_path):
    mtl = tmp_path / f"{collection2(tmp_path)}_MTL.txt"
    text = mtl.read_text(encoding="utf-8").replace("WRS_ROW", 'NADIR_OFFNADIR = "OFFNADIR"\nWRS_ROW')
    mtl.unlink()
    mtl.with_suffix(f".{form}").write_text(in_form(text, form)[:end], encoding="utf-8")
    save(tmp_path / mtl.name.replace("MTL.txt", "SR_B5.TIF"), [10000])
    with pytest.raises(ItemError, match=said):
        local_items(tmp_path)


# --- SPOT and Pléiades -----------------------------------------------------------------------------------------------


def test_pleiades_has_red_first_though_its_document_lists_blue_first(data, tmp_path):
    document = copied(data / "products/airbus_dimap/pleiades_ortho", tmp_path)
    save(tmp_path / f"IMG_{document.stem[4:]}_R1C1.JP2", [10, 20, 30, 40])
    items = local_items(tmp_path)
    (item,) = items
    assert (platform_of(item), item.datetime.isoformat()[:19]) == ("pleiades-1a", "2021-08-15T15:41:30")
    assert (*sun_angles(item), cloud_cover(item)) == pytest.approx((101.1, 71.3, 1.84), abs=0.1)
    assert levels(items, "red", "green", "blue", "nir") == [10, 20, 30, 40]


@pytest.mark.parametrize("band", [None, "red,green,blue"])
def test_six_bands_of_pleiades_neo_in_tiles(band, data, tmp_path):
    document = copied(data / "products/airbus_dimap/neo_six_bands", tmp_path)
    for kind, first in (("RGB", 10), ("NED", 40)):
        for column in (0, 1):
            name = f"IMG_{document.stem[4:]}_{kind}_R1C{column + 1}.TIF"
            grid = GRID * Affine.translation(column * SIDE, 0)
            save(tmp_path / name, np.array([0, 10, 20]) + first + column, grid, photometric="RGB")
    items = local_items(tmp_path, band=band)
    (item,) = items
    assert LEFT_OUT not in items.extra_fields
    assert (platform_of(item), item.datetime.isoformat()[:19]) == ("pleiades-neo4", "2021-11-15T13:58:30")
    saved = write_items(items, tmp_path / "items.json")
    assert faults(json.loads(saved.read_text(encoding="utf-8"))) == []
    again = og.search(None, source=saved)
    for name, level in {None: 10, "green": 20, "blue": 30, "nir": 40, "rededge": 50, "coastal": 60}.items():
        assert row(again, name).tolist() == [level] * SIDE + [level + 1] * SIDE


def spot(
    folder, bands, number=5, level="2A", more="", files='<Data_File><DATA_FILE_PATH href="IMAGERY.TIF"/></Data_File>'
):
    """Write a document of DIMAP 1, which lists its bands backwards: only their indices count."""
    listed = "".join(
        f"<Spectral_Band_Info><BAND_INDEX>{index}</BAND_INDEX><BAND_DESCRIPTION>{name}</BAND_DESCRIPTION>"
        "</Spectral_Band_Info>"
        for index, name in reversed(list(enumerate(bands.split(), 1)))
    )
    text = f"""<?xml version="1.0" encoding="ISO-8859-1"?><Dimap_Document><DATASET_NAME>SCÈNE</DATASET_NAME>{more}
        <Scene_Source><IMAGING_DATE>2003-08-12</IMAGING_DATE><IMAGING_TIME>10:41:07</IMAGING_TIME>
        <MISSION>SPOT</MISSION><MISSION_INDEX>{number}</MISSION_INDEX><SCENE_PROCESSING_LEVEL>1A</SCENE_PROCESSING_LEVEL>
        <SUN_AZIMUTH>+1.5250000000e+02</SUN_AZIMUTH><SUN_ELEVATION>+5.6e+01</SUN_ELEVATION></Scene_Source>
        <Data_Access>{files}</Data_Access><PROCESSING_LEVEL>{level}</PROCESSING_LEVEL>{listed}</Dimap_Document>"""
    (folder / "METADATA.DIM").write_text(text, encoding="iso-8859-1")


@pytest.mark.parametrize(
    ("number", "listed", "more", "stored"),
    [
        (1, "XS3 XS2 XS1", "", "nir red green"),
        (4, "XS3 XS2 XS1 SWIR", "", "nir red green swir16"),
        (5, "XS1 XS2 XS3 XS4", "<RED_CHANNEL>1</RED_CHANNEL>", "nir red green swir16"),
        (5, "XS1 XS2 XS3", "<METADATA_PROFILE>SPOTSCENE_2A</METADATA_PROFILE>", "nir red green"),
        (2, "XS1 XS2 XS3", "<RED_CHANNEL>3</RED_CHANNEL>", "green red nir"),
        (3, "PAN", "", "pan"),
        (5, "THR", "", "pan"),
        (5, "XS3", "", "nir"),
    ],
)
def test_bands_of_spot_1_to_5(number, listed, more, stored, tmp_path):
    spot(tmp_path, listed, number, more=more)
    values = [10, 20, 30, 40][: len(stored.split())]
    save(tmp_path / "IMAGERY.TIF", values, dtype="uint8", alpha="UNSPECIFIED")
    items = local_items(tmp_path)
    assert (platform_of(items[0]), sun_angles(items[0])) == (f"spot-{number}", (152.5, 56))
    assert levels(items, *stored.split()) == values


def test_spot_with_a_file_for_each_band(tmp_path):
    files = "".join(
        f'<Data_File><DATA_FILE_PATH href="{k}.TIF"/><BAND_INDEX>{k}</BAND_INDEX></Data_File>' for k in "123"
    )
    spot(tmp_path, "XS1 XS2 XS3", files=files)
    for number in (1, 2, 3):
        save(tmp_path / f"{number}.TIF", [10 * number])
    items = local_items(tmp_path)
    assert (items[0].id, levels(items, "green", "red", "nir")) == ("SCÈNE", [10, 20, 30])


def test_false_colours_and_tiles_of_spot_7(tmp_path):
    channels = "<RED_CHANNEL>B3</RED_CHANNEL><GREEN_CHANNEL>B2</GREEN_CHANNEL><BLUE_CHANNEL>B1</BLUE_CHANNEL>"
    listed = "".join(f"<BAND_ID>B{number}</BAND_ID>" for number in "123123")
    files = "".join(f'<Data_File><DATA_FILE_PATH href="IMG_R1C{column}.TIF"/></Data_File>' for column in (1, 2))
    spot(tmp_path, "", 7, "ORTHO", channels + listed, f"<Data_Files>{files}</Data_Files>")
    for column in (1, 2):
        save(tmp_path / f"IMG_R1C{column}.TIF", [column, 20, 30], GRID * Affine.translation(column * SIDE, 0))
    assert row(local_items(tmp_path), "nir").tolist() == [1] * SIDE + [2] * SIDE


# --- the geometry of the sensor --------------------------------------------------------------------------------------

ONE = [1.0] + [0.0] * 19
CAMERA = {"rpcs": RPC(0, 500, 46, 1, ONE, ONE, 8, 8, 8, 1, ONE, ONE, 8, 8)}
POINTS = {"gcps": [GroundControlPoint(y, x, 600000 + x, 5200000 - y) for x, y in ((0, 0), (9, 0), (0, 9))], "crs": UTM}
NOWHERE = {"grid": None, "crs": None}
PLANET, MAXAR = "20210701_101530_52_2405_1B_AnalyticMS", "21JUL01101530-P1BS-012345678010_01_P001"
ASTER = "AST_L1{}_00307012021101530_20210702_1_VNIR_Band3N"


def assert_refused(folder):
    """No option puts the only image of a folder on a map, and none is advised."""
    for options in ({}, {"crs": UTM}, {"pixel_size": 1, "crs": UTM}):
        with pytest.raises(OgiveError, match=r"Fix: .*orthorectify it with an elevation model") as error:
            local_items(folder, dates="2021-07-01", **options)
        assert "crs=" not in str(error.value)


@pytest.mark.parametrize("with_document", [True, False])
def test_pleiades_of_level_sensor_is_refused(with_document, data, tmp_path):
    document = copied(data / "products/airbus_dimap/pleiades_primary", tmp_path)
    save(next(tmp_path.glob("*.J2W")).with_suffix(".JP2"), [500], **NOWHERE)
    if not with_document:
        document.unlink()
    assert_refused(tmp_path)


@pytest.mark.parametrize(("number", "level"), [(2, "1A"), (5, "1B"), (6, "SENSOR")])
def test_raw_levels_of_spot_are_refused(number, level, tmp_path):
    spot(tmp_path, "PAN", number, level)
    save(tmp_path / "IMAGERY.TIF", [10])
    assert_refused(tmp_path)
    save(tmp_path / "IMAGERY_ortho.TIF", [20])
    assert levels(local_items(tmp_path, dates="2021-07-01"), None) == [20]


@pytest.mark.parametrize(
    ("name", "how"),
    [
        (PLANET, NOWHERE),
        (MAXAR, NOWHERE),
        (MAXAR, {"grid": Affine(1e-5, 0, 8, 0, -1e-5, 46), "crs": "EPSG:4326"} | CAMERA),
        (ASTER.format("A"), NOWHERE),
        (ASTER.format("B"), {"grid": GRID * Affine.rotation(9)}),
        (ASTER.format("B"), {}),
        ("scene", NOWHERE | CAMERA),
        ("scene", {"grid": Affine(1, 0, 0.5, 0, -1, -0.5), "crs": None} | CAMERA),
        ("scene", NOWHERE | POINTS),
    ],
)
def test_raw_geometry_is_known_without_a_document(name, how, tmp_path):
    save(tmp_path / f"{name}.tif", [10], **how)
    assert_refused(tmp_path)


@pytest.mark.parametrize(
    ("name", "how"),
    [
        (f"{PLANET}_ortho", {}),
        (f"WV02_{MAXAR}_u16rf3413", {}),
        (f"{ASTER.format('B')}_ortho", {}),
        (MAXAR.replace("P1BS", "P3DS"), CAMERA),
        ("scene", {"crs": None} | CAMERA),
    ],
)
def test_orthorectified_images_may_keep_their_names_and_cameras(name, how, tmp_path):
    save(tmp_path / f"{name}.tif", [10], **how)
    assert len(local_items(tmp_path, dates="2021-07-01", crs=UTM)) == 1


# --- Planet ----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_planet_with_its_json_and_mask(data, tmp_path):
    source, scene = data / "products/planet_udm2_2015", "20151119_025740_0c74"
    for name in (f"{scene}_metadata.json", f"{scene}_3B_udm2_clip.tif"):
        shutil.copyfile(source / name, tmp_path / name)
    with rasterio.open(source / name) as mask:
        save(tmp_path / f"{scene}_3B_AnalyticMS_clip.tif", np.full((4, *mask.shape), 50), mask.transform, mask.crs)
    items = local_items(tmp_path)
    (item,) = items
    assert (item.id, sun_angles(item), cloud_cover(item)) == (scene, (132.8, 39.4), 0)
    bits, counts = np.unique(og.open_cube(items)["mask"].values, return_counts=True)
    assert dict(zip(bits.tolist(), counts.tolist(), strict=True)) == {0: 2_084_145 + 11_930, quality.NO_DATA: 37_381}


@pytest.mark.parametrize("scene", ["20210701_101530_2405", "20210701_101530_1_0b0d", "20210701_101530_52_2405"])
def test_snow_is_data_whatever_the_older_mask_of_planet_says(scene, tmp_path):
    # The layer that is set, the value of the older mask, and what that means.
    rows = [
        (0, 0, 0),
        (1, 2, quality.SNOW),
        (5, 2, quality.CLOUD),
        (6, 1, quality.NO_DATA),
        (6, 3, quality.NO_DATA),
        (1, 2 + 64, quality.SNOW | quality.NO_DATA),
    ]
    mask = np.zeros((8, SIDE, SIDE))
    for number, (layer, older, _) in enumerate(rows):
        mask[layer, number], mask[7, number] = 1, older
    save(tmp_path / f"{scene}_3B_udm2.tif", mask, dtype="uint8")
    save(tmp_path / f"{scene}_3B_AnalyticMS_SR_8b.tif", np.arange(1, 9) * 1000)
    (tmp_path / f"{scene}_metadata.json").write_text('{"properties": {"cloud_cover": 0.25}}', encoding="utf-8")
    items = local_items(tmp_path)
    assert (items[0].id, cloud_cover(items[0])) == (scene, 25)
    assert levels(items, None) == pytest.approx([0.8])
    assert og.open_cube(items)["mask"][0, : len(rows), 0].values.tolist() == [bits for *_, bits in rows]
