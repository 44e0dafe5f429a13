"""The converters of real data, on small sources of the published layouts; and the checksums of their results."""

import json

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import pytest
import rasterio
import shapely
import xarray as xr
import yaml
from affine import Affine
from PIL import Image
from rasterio.enums import Resampling

from ogive.errors import OgiveError
from support.conversions import CONVERTERS
from support.conversions.content import hash_content
from support.conversions.volcanoes import LONGAVI, SAN_PEDRO, TATARA


@pytest.fixture
def sources(tmp_path):
    (tmp_path / "sources").mkdir()
    return tmp_path / "sources"


def convert(name, sources):
    target = sources.with_name("target")
    target.mkdir()
    CONVERTERS[name](sources, target)
    return target


def write_raster(path, values, **changes):
    path.parent.mkdir(exist_ok=True)
    profile = {"crs": "EPSG:32607", "transform": Affine(120, 0, 605_880, 0, -120, 6_740_000), "nodata": -9999}
    values = np.float32(values)
    with rasterio.open(path, "w", "GTiff", *values.shape[::-1], 1, dtype="float32", **(profile | changes)) as raster:
        raster.write(values, 1)
    return path


def test_the_checksum_of_a_raster_sees_values_and_georeferencing_but_no_compression(tmp_path):
    def hash_raster(values=((1, 2),), **changes):
        return hash_content(write_raster(tmp_path / "a.tif", values, **changes))

    assert hash_raster() == hash_raster(compress="deflate") == hash_raster(crs="+proj=utm +zone=7 +datum=WGS84")
    moved = Affine(120, 0, 605_881, 0, -120, 6_740_000)
    others = [hash_raster([[1, 3]]), hash_raster(crs="EPSG:32608"), hash_raster(transform=moved), hash_raster(nodata=0)]
    assert len({hash_raster(), *others}) == 5


@pytest.mark.slow
def test_the_checksum_of_a_cube_sees_values_coordinates_and_units_but_no_packing(tmp_path):
    def hash_cube(last=2.5, x=1.0, units="m/yr", **encoding):
        cube = xr.Dataset({"vx": ("x", [np.nan, last], {"units": units})}, {"x": [0.0, x]})
        cube.to_netcdf(tmp_path / "a.nc", engine="h5netcdf", encoding={"vx": encoding})
        return hash_content(tmp_path / "a.nc")

    assert hash_cube() == hash_cube(dtype="int16", scale_factor=0.5, _FillValue=-1, zlib=True)
    assert len({hash_cube(), hash_cube(last=3.0), hash_cube(x=2.0), hash_cube(units="m/day")}) == 4


def test_a_swiss_glacier_gets_its_outline_and_the_map_near_it(sources):
    write_raster(sources / "images/RGI50-11.B3601-6_20170813.tif", [[1, 2]])
    shapes = [shapely.box(0, 0, 9, 9), shapely.Polygon([(0, 0), (1000, 0), (0, 1000)])]
    outlines = gpd.GeoDataFrame({"RGIId": ["other", "RGI50-11.B3601-6"], "Name": "a"}, geometry=shapes, crs=32632)
    (sources / "outlines").mkdir()
    outlines.to_file(sources / "outlines/rgi_copy.shp")
    axis = np.arange(-450.0, 1500, 100)
    speed = xr.DataArray(np.full((20, 20), 7.0), {"y": axis[::-1], "x": axis})
    region = xr.Dataset({"millan_vx": speed, "millan_vy": -speed}, attrs={"pyproj_srs": "EPSG:32632"})
    region.to_netcdf(sources / "gridded_data.nc", engine="h5netcdf")
    target = convert("swiss_glacier", sources)
    assert len(list(target.glob("images/S2B_MSIL1C_20170813T*_R108_*_B04.tif"))) == 1
    assert gpd.read_file(target / "outline.geojson").area.tolist() == [500_000]
    cut = xr.load_dataset(target / "millan.nc")
    assert cut["x"][[0, -1]].values.tolist() == [-50, 1050]
    assert cut["millan_vy"].sel(y=550, x=[50, 550, 650]).values.tolist() == [-7, -7, 0]


def test_stakes_keep_their_longest_intervals_and_are_numbered_downhill(sources):
    names = "name, date_from, date_to, d_t, latitude_from, longitude_from, altitude_from, d_x, d_y"
    rows = [
        "'low','2016-09-01','2017-07-01',303,672000,160000,2300,1,-8",
        "'low','2016-09-01','2017-09-01',365,672000,160000,2300,1,-10",
        "'near','2017-09-01','2018-09-01',365,672050,160000,2290,1,-9",
        "'high','2016-09-01','2017-09-01',365,672000,165000,3000,2,-20",
        "'short','2016-09-01','2016-10-01',30,672000,165000,3000,0,-2",
        "'old','1955-09-01','1956-09-01',365,672000,165000,3000,NULL,NULL",
    ]
    statements = [f"INSERT INTO points({names})\tVALUES ({row});\n" for row in rows]
    (sources / "rhone.sql").write_text("".join(statements), encoding="utf-8")
    survey = {"glacier": "Glacier du Giétro", "stake": "1", "dx": 1, "dy": 2, "altitude": 3000}
    survey |= {"date_from": "2015-09-08", "date_to": "2016-09-13"}
    origin_of_lv03 = {"geometry": {"coordinates": [7.438632, 46.951083]}, "properties": survey}
    page = f"const GEOJSON = {json.dumps({'features': [origin_of_lv03]})};\nconst map = 1;"
    (sources / "velocity_map.html").write_text(page, encoding="utf-8")
    stakes = pd.read_csv(convert("stakes", sources) / "stakes.csv")
    assert stakes[["glacier", "site", "stake", "days", "d_north"]].to_numpy().tolist() == [
        ["gietro", 1, "1", 371, 2],
        ["rhone", 1, "high", 365, -20],
        ["rhone", 2, "low", 365, -10],
        ["rhone", 2, "near", 365, -9],
    ]
    np.testing.assert_allclose(stakes[["east", "north"]][:2], [[600_000, 200_000], [672_000, 165_000]], atol=1)


@pytest.mark.slow
def test_kaskawulsh_is_cut_and_in_metres_per_year_and_its_stations_move_forward_in_time(sources):
    rasters = {"vx": [[9, 0.101, -9999]], "vy": [[9, -1, -9999]], "errx": [[0.1, 0.2, 0.6]], "erry": [[1, 1, -9999]]}
    for prefix in ("LS8-061018", "Sen2-Orb14"):
        for name, values in rasters.items():
            write_raster(sources / f"maps/{prefix}_20180304-20180405_velo-corrected_{name}_SNT.tif", values * 2)
    (sources / "gnss").mkdir()
    head = ",date1,date2,start_easting,start_northing,end_easting,end_northing\n"
    for name, days in {"a": "2018-03-14,2018-03-04", "b": "2018-07-27,2018-07-22"}.items():
        (sources / "gnss" / name).write_text(f"{head}0,{days},3,4,1,2\n1,{days},3,4,,\n2,{days},5,5,5,5\n", "utf-8")
    target = convert("kaskawulsh", sources)
    pair = xr.load_dataset(target / "s2.nc").sel(mid_date="2018-03-20", y=6_739_940)
    np.testing.assert_array_equal(pair["x"], [606_060, 606_180])
    np.testing.assert_array_equal([pair["vx"], pair["vy"]], [[37, np.nan], [-365, np.nan]])
    np.testing.assert_allclose([pair["errorx"], pair["errory"]], [73, 365])
    assert pd.read_csv(target / "gnss.csv").to_numpy().tolist() == [
        ["station0", 1, 2, 3, 4, "2018-03-04", "2018-03-14"]
    ]


def test_a_label_becomes_a_line_without_its_spur(sources):
    scene = "LC08_L1TP_020007_20140801_20170420_01_T1_B2"
    label = np.full((8, 12), 255, "uint8")
    label[2, 1:11] = label[3:5, 5] = 0
    for name in (f"images/{scene}_Subset.png", f"labels/{scene}_Front.png"):
        (sources / name).parent.mkdir()
        Image.fromarray(label).convert("RGB").save(sources / name)
    target = convert("fronts", sources)
    (front,) = gpd.read_file(target / "fronts.geojson").itertuples()
    assert front.file == "sverdrup_20140801_LC08_020007_B2.tif"
    assert front.geometry.length == 9 * 50
    with rasterio.open(target / front.file) as image:
        assert [value.item() for value in image.sample(front.geometry.coords)] == [0] * 10


@pytest.mark.parametrize(("name", "shape"), [("crane", (256, 256)), ("jakobshavn", (304, 256))])
def test_the_images_and_zones_of_an_outlet_lie_on_one_grid(sources, monkeypatch, name, shape):
    is_ice = np.indices((256, 256))[1] > 100
    (sources / "images").mkdir()
    Image.fromarray(np.uint8(255 * is_ice)).save(sources / "images/Any_2009-04-16_TSX_6_1_005.png")
    monkeypatch.setattr("support.conversions.outlets._read_zones", lambda *_: [np.float32(4 - is_ice)])
    target = convert(name, sources)
    with rasterio.open(target / "images/20090416.tif") as image, rasterio.open(target / "zones.tif") as zones:
        assert image.shape == shape
        assert image.transform == zones.transform
        assert zones.descriptions == ("2009-04-16",)
        assert (image.read().min(), image.read().max()) == (1, 254)
        np.testing.assert_array_equal(zones.read(), np.where(image.read() > 127, 3, 4))


def test_the_program_that_unpacks_the_zones_is_named_if_it_is_missing(sources, monkeypatch):
    (sources / "images").mkdir()
    monkeypatch.setenv("PATH", str(sources))
    with pytest.raises(OgiveError) as raised:
        convert("crane", sources)
    assert raised.value.what == "bsdtar"


@pytest.mark.parametrize(
    ("name", "value", "flanks"), [("lascar", 600, 4), ("planchon", 600, 3), ("planchon_nir", 250, 3)]
)
def test_the_channels_of_a_volcano_are_summed_and_its_orbits_are_named(sources, name, value, flanks):
    picture = np.full((500, 501, 3), [150, 200, 250], "uint8")
    picture[0, 0] = 0
    (sources / "images").mkdir()
    for stamp in ("20260703T142709", "20260703T143801"):
        Image.fromarray(picture).save(sources / f"images/any_{stamp}_B12B11B8A_nir.png")
    target = convert(name, sources)
    later, earlier = sorted((target / "images").iterdir())
    assert earlier.match("S2B_MSIL1C_20260703T142709_*_R053_*.tif")
    assert later.match("S2A_MSIL1C_20260703T143801_*_R096_*.tif")
    with rasterio.open(later) as image:
        assert image.read(1)[0, :2].tolist() == [1, value]
        outline = gpd.read_file(target / "outline.geojson").to_crs(image.crs)
        footprint = shapely.box(*image.bounds)
    assert len(outline) == flanks
    assert outline.within(footprint).all()
    north_west = outline.set_index("name").centroid["NW"]
    offset = [north_west.x - footprint.centroid.x, north_west.y - footprint.centroid.y]
    np.testing.assert_allclose(offset, [-2500, 2500])


@pytest.mark.long
@pytest.mark.parametrize(("name", "site"), [("longavi", LONGAVI), ("san_pedro", SAN_PEDRO), ("tatara", TATARA)])
def test_landsat_pixels_come_back_from_their_enlargement(sources, name, site):
    left, top, right, bottom = site.window
    west = 15 + 30 * (int(left) - 5)
    north = 15 - 30 * (int(top) - 5)
    ground = np.random.default_rng(0).uniform(10, 250, (360, 360))
    write_raster(sources / "scene.tif", ground, crs="EPSG:32619", transform=Affine(30, 0, west, 0, -30, north))
    (sources / "images").mkdir()
    rows = "fecha,scene_id\n2026-02-03,LC09_L2SP_233085_20260203_02_T1\n2026-02-11,LC08_L2SP_233085_20260211_02_T1\n"
    (sources / "metadata.csv").write_text(rows, encoding="utf-8")
    with rasterio.open(sources / "scene.tif") as scene:
        window = scene.window(15 + 30 * left, 15 - 30 * bottom, 15 + 30 * right, 15 - 30 * top)
        picture = np.zeros((800, 800, 3), "uint8")
        picture[..., 0] = scene.read(1, window=window, out_shape=(800, 800), resampling=Resampling.bilinear).round()
        Image.fromarray(picture).save(sources / "images/2026-02-11_RGB.png")
        (path,) = convert(name, sources).glob("images/*")
        with rasterio.open(path) as image:
            restored = image.read(1) / 4
            original = scene.read(1, window=scene.window(*image.bounds))
    assert path.name == "LC08_L2SP_233085_20260211_20260211_02_T1_SR_B4.tif"
    np.testing.assert_allclose(restored, original, atol=1.5)


def test_recorded_answers_give_their_items(sources):
    for name in ("search", "open"):
        answers = {"/search": "not an item", f"/items/{name}": json.dumps({"id": name})}
        tape = [{"request": {"uri": uri}, "response": {"body": {"string": text}}} for uri, text in answers.items()]
        (sources / f"{name}.yaml").write_text(yaml.safe_dump({"interactions": tape}), encoding="utf-8")
    collection = json.loads((convert("cdse_items", sources) / "cdse_items.json").read_bytes())
    assert collection["features"] == [{"id": "search"}, {"id": "open"}]


@pytest.mark.real("stac/dem")
def test_an_item_comes_back_from_its_display_in_a_notebook(sources, data):
    original = json.loads((data / "stac/dem/pgc_rema_strip_item.json").read_bytes())
    item = pystac.Item.from_dict(original)
    display = {"text/plain": [repr(item)], "text/html": [item._repr_html_()]}
    (sources / "workflow.ipynb").write_text(json.dumps({"cells": [{"outputs": [{"data": display}]}]}), "utf-8")
    made = json.loads((convert("rema_item", sources) / "pgc_rema_strip_item.json").read_bytes())
    for key in ("id", "geometry", "properties", "assets"):
        assert made[key] == original[key]


@pytest.mark.slow
def test_the_checksum_of_outlines_sees_corners_and_projection_but_not_their_order(tmp_path):
    def hash_outline(shape, crs=32718):
        gpd.GeoSeries([shape], crs=crs).to_file(tmp_path / "a.gpkg")
        return hash_content(tmp_path / "a.gpkg")

    box = shapely.box(0, 0, 9, 9)
    assert hash_outline(box) == hash_outline(box.reverse())
    assert len({hash_outline(box), hash_outline(box, 32719), hash_outline(shapely.box(0, 0, 9, 8))}) == 3
    (tmp_path / "a.gpkg").write_text("damaged")
    with pytest.raises(OSError, match="no GeoPackage"):
        hash_content(tmp_path / "a.gpkg")


@pytest.mark.slow
def test_the_bands_of_huascaran_are_joined_cut_and_named(sources):
    grid = {"crs": "EPSG:32718", "transform": Affine(30, 0, 208_170, 0, -30, 8_997_930)}
    for number in (1, 3, 4, 5):
        write_raster(sources / f"19870712_B{number}.tif", np.pad(np.full((380, 410), number / 8), 1), **grid)
    gpd.GeoSeries([shapely.box(0, 0, 90, 90)], crs=32718).to_file(sources / "inventory.shp")
    with rasterio.open(convert("huascaran", sources) / "images/19870712.tif") as raster:
        assert raster.descriptions == ("blue", "red", "nir", "swir16")
        np.testing.assert_array_equal(8 * raster.read().min((1, 2)), [1, 3, 4, 5])


def test_labelled_spectra_get_their_true_shortwave_band(sources):
    rows = {"site_name": ["Gulkana", "Gulkana", "elsewhere"], "image_date": 20210615, "class": 3}
    rows |= dict.fromkeys(["B2", "B4", "B8", "SR_B2", "SR_B4", "SR_B5"], 0.5) | {
        "B11": 0.01,
        "B12": 0.02,
        "SR_B6": 0.23,
    }
    for product in ("Sentinel-2_SR", "Sentinel-2_TOA", "Landsat"):
        pd.DataFrame(rows).to_csv(sources / f"{product}_training_data.csv")
    points = pd.read_csv(convert("ice_points", sources) / "points.csv")
    assert points["swir16"].tolist() == [0.01, 0.02, 0.03]
    assert set(points["label"]) == {"ice"}
