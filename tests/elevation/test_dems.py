"""`open_dems`: dates, units, datums, masks and tiles."""

import json
import pickle
from datetime import UTC, datetime

import numpy as np
import pystac
import pytest
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive import elevation
from ogive.elevation import datums
from ogive.errors import ItemError, ParameterError, SearchError, StoreError
from support.dems import GRID, centres, geoid_height, plane, save, write_geoid
from support.error_fields import raises_with
from support.errors import MissingError
from support.servers import range_server, stac_server

STRIP = "SETSM_s2s041_WV01_20230805_10200100DB043A00_10200100DD5FE400_2m_seg1"
GEOID = geoid_height(*centres(GRID, 4326))


def days(dems):
    return dems["time"].dt.strftime("%Y-%m-%d").values.tolist()


def assert_plane(heights, expected=None, atol=2e-3):
    np.testing.assert_allclose(
        heights, np.broadcast_to(plane() if expected is None else expected, heights.shape), 0, atol
    )


@pytest.fixture
def no_grids(monkeypatch):
    """A machine without geoid grids."""
    monkeypatch.setattr(datums, "_GRID_FILES", {"EGM96": ("absent.tif",), "EGM2008": ("absent.tif",)})


@pytest.fixture
def mixed(tmp_path):
    """One surface above the ellipsoid, and above EGM2008."""
    save(tmp_path / "dems" / "a_ellipsoid_20150701.tif")
    save(tmp_path / "dems" / "b_20180701.tif", plane() - GEOID, crs="EPSG:32632+3855")
    return tmp_path / "dems"


@pytest.mark.slow
def test_datums_are_converted_alike_in_any_window_and_without_the_grid_on_the_worker(mixed, tmp_path, caplog):
    geoid = write_geoid(tmp_path / "my geoid.gtx")
    dems = elevation.open_dems(mixed, geoid=geoid)
    on_geoid = elevation.open_dems(mixed, geoid={"egm08": geoid}, to_datum="EPSG:3855")
    geoid.unlink()
    assert "heights are converted to ellipsoid" in caplog.text
    assert dems["elevation"].attrs["vertical_datum"] == "ellipsoid"
    assert dems["source_datum"].values.tolist() == ["ellipsoid", "EGM2008"]
    sent = pickle.loads(pickle.dumps(dems))["elevation"]
    whole = sent.values
    assert_plane(whole)
    assert_plane(on_geoid["elevation"].values, plane() - GEOID)
    np.testing.assert_array_equal(dems["elevation"].chunk(y=7, x=11).values, whole)
    np.testing.assert_array_equal(dems["elevation"][1, ::-3, [9, 2, 30]].values, whole[1, ::-3][:, [9, 2, 30]])


def test_a_grid_in_the_folder_of_proj_is_found(tmp_path, monkeypatch):
    write_geoid(tmp_path / "egm96_15.gtx")
    lon, lat = np.array([10.3]), np.array([46.0])
    with monkeypatch.context() as patch:
        patch.setenv("PROJ_DATA", str(tmp_path))
        files = datums.find_geoids({"EGM96"})
    np.testing.assert_allclose(datums.datum_shift(lon, lat, "EGM96", "ellipsoid", files), [62.0], atol=1e-4)


def test_egm96_has_its_published_heights():
    try:
        files = datums.find_geoids({"EGM96"})
    except ParameterError:
        raise MissingError("PROJ's grid of EGM96", rule="must be installed", fix="apt-get install proj-data") from None
    # Check points of the NGA.
    lat, lon = np.array([38.6281550, -14.6212170, 46.8743190]), np.array([269.7791550, 305.0211140, 102.4487290])
    shift = datums.datum_shift(lon, lat, "EGM96", "ellipsoid", files)
    np.testing.assert_allclose(shift, [-31.628, -2.969, -43.575], atol=0.06)


@pytest.mark.slow
@pytest.mark.usefixtures("no_grids")
def test_without_a_fitting_grid_nothing_is_mixed(mixed, tmp_path, caplog):
    with raises_with(ParameterError, what="EGM2008$", rule="geoid grid", fix="geoid="):
        elevation.open_dems(mixed)
    with pytest.raises(ParameterError, match="must cover the area"):
        elevation.open_dems(mixed, geoid=write_geoid(tmp_path / "elsewhere.gtx", west=20))
    (tmp_path / "text.gtx").write_text("no grid")
    with raises_with(ParameterError, rule="PROJ", fix="GTX"):
        elevation.open_dems(mixed, geoid=tmp_path / "text.gtx")
    as_they_are = elevation.open_dems(mixed, to_datum="unknown")["elevation"]
    assert as_they_are.attrs["vertical_datum"] == "unknown"
    assert_plane(as_they_are[1].values, plane() - GEOID)
    assert "vertical datums are mixed" in caplog.text


@pytest.mark.slow
def test_an_unknown_datum_beside_a_known_one_needs_the_user(tmp_path):
    save(tmp_path / "srtm.tif")
    save(tmp_path / "drone_20210801.tif")
    with pytest.raises(ItemError, match=r"srtm: EGM96, drone_20210801: unknown.*datum="):
        elevation.open_dems(tmp_path)
    dems = elevation.open_dems(tmp_path, datum="EGM96")
    assert (days(dems), datums.datum_of(dems)) == (["2000-02-16", "2021-08-01"], "EGM96")
    assert datums.datum_of(elevation.open_dems(tmp_path, datum={"srtm": "LN02", "drone": "LN02"})) == "LN02"
    with pytest.raises(ParameterError, match="to_datum='ellipsoid'"):
        elevation.open_dems(tmp_path / "srtm.tif", datum="ellipsoid")
    with pytest.raises(ParameterError, match="names no DEM"):
        elevation.open_dems(tmp_path, datum={"dorne": "EGM96"})
    with pytest.raises(ParameterError, match="which geoid"):
        elevation.open_dems(tmp_path, datum="geoid")


@pytest.mark.slow
def test_another_conversion_is_another_job(mixed, tmp_path):
    geoid = write_geoid(tmp_path / "geoid.gtx")

    def copied(dems):
        return og.map_windows(dems, _copy, halo=0, outputs={"height": "float32"})

    for _ in range(2):
        og.write(copied(elevation.open_dems(mixed, geoid=geoid)), tmp_path / "out.zarr", progress=False)
    assert_plane(og.open_store(tmp_path / "out.zarr")["height"].values)
    geoid.write_bytes(geoid.read_bytes()[:40] + np.ones(121, ">f4").tobytes())
    with pytest.raises(StoreError):
        og.write(copied(elevation.open_dems(mixed, geoid=geoid)), tmp_path / "out.zarr", progress=False)


def _copy(elevation):
    return {"height": elevation}


@pytest.mark.slow
def test_declared_feet_are_converted(tmp_path):
    save(tmp_path / "a_20150701.tif")
    save(tmp_path / "b_20160701.tif", plane() / 0.3048, units="ft")
    save(tmp_path / "c_20170701.tif", plane() * 3937 / 1200, crs="EPSG:32632+6360")
    dems = elevation.open_dems(tmp_path, datum="NAVD88")
    assert dems["elevation"].attrs["units"] == "m"
    assert_plane(dems["elevation"].values, atol=5e-4)
    with pytest.raises(ParameterError, match="declares"):
        elevation.open_dems(tmp_path / "b_20160701.tif", units="m")


@pytest.mark.slow
@pytest.mark.parametrize("surface", [plane(), np.full(GRID.shape, 800.0), np.maximum(plane() - 1500, 0)])
def test_undeclared_feet_are_caught_in_mountains_on_plains_and_at_the_coast(tmp_path, surface):
    save(tmp_path / "a_20150701.tif", surface)
    # Thinning, and an offset as large as any between datums, are no feet.
    save(tmp_path / "b_20160701.tif", surface * 0.95 + 100)
    assert elevation.open_dems(tmp_path).sizes["time"] == 2
    save(tmp_path / "c_20170701.tif", surface / 0.3048)
    for units in (None, "m"):
        with pytest.raises(ItemError, match=r"c_20170701: .* it is in feet.*units=\{'c_20170701': 'ft'\}"):
            elevation.open_dems(tmp_path, units=units)
    assert_plane(elevation.open_dems(tmp_path, units={"c_20170701": "ft"})["elevation"][2].values, surface)


def test_a_lone_dem_above_all_mountains_is_refused(tmp_path):
    path = save(tmp_path / "denali_20150701.tif", plane() * 8)
    with pytest.raises(ItemError, match="higher than 9,000 m"):
        elevation.open_dems(path)
    assert_plane(elevation.open_dems(path, units="ft")["elevation"].values, plane() * 8 * 0.3048)


def test_a_rate_is_no_dem(tmp_path):
    with pytest.raises(ItemError, match="unit of length"):
        elevation.open_dems(save(tmp_path / "a_20150701.tif", units="m/yr"))


@pytest.mark.slow
def test_a_table_beside_the_dems_gives_dates_and_errors(tmp_path):
    for name in ("wv_11AUG16_warped", "wv_12JUL20_warped", "wv_dhdt"):
        save(tmp_path / f"{name}.tif")
    rows = "raw/wv_11AUG16_utm.tif,2011-08-16,50\nraw/wv_12JUL20_utm.tif,2012-07-20,\n"
    (tmp_path / "input.csv").write_text("filename,date,uncertainty [cm]\n" + rows)
    (tmp_path / "stakes.csv").write_text("name,date\nA,2020-01-01\n")
    dems = elevation.open_dems(tmp_path)
    assert days(dems) == ["2011-08-16", "2012-07-20"]
    np.testing.assert_array_equal(dems["dem_error"], [0.5, np.nan])
    assert elevation.open_dems(tmp_path, errors={"12JUL20": 2})["dem_error"].values.tolist() == [0.5, 2.0]
    with pytest.raises(ParameterError, match="above 0"):
        elevation.open_dems(tmp_path, errors=-1)


def test_aster_is_dated_by_its_acquisition_and_a_later_dem_is_no_srtm(tmp_path):
    save(tmp_path / "AST14DEM_00303182012144228_20190101010101_123.tif")
    save(tmp_path / "lidar_20150901_on_srtm.tif")
    assert days(elevation.open_dems(tmp_path)) == ["2012-03-18", "2015-09-01"]


@pytest.mark.slow
@pytest.mark.parametrize("resampling", ["bilinear", "nearest"])
def test_tiles_form_one_layer_without_a_seam(tmp_path, resampling):
    whole = GeoBox((80, 120), Affine(1 / 3600, 0, 10.285, 0, -1 / 3600, 46.052), "EPSG:4326")
    for name, tile in (("N46_00_E010", whole[:, :60]), ("N46_00_E011", whole[:, 60:])):
        save(tmp_path / "tiles" / f"Copernicus_DSM_COG_10_{name}_00_DEM.tif", grid=tile)
    save(tmp_path / "tiles" / "Copernicus_DSM_COG_10_N46_00_E010_00_WBM.tif", grid=whole[:, :60])
    dems = elevation.open_dems(tmp_path / "tiles", grid=GRID, resampling=resampling)
    single = elevation.open_dems(save(tmp_path / "cop30.tif", grid=whole), grid=GRID, resampling=resampling)
    assert (days(dems), datums.datum_of(dems)) == (["2013-07-01"], "EGM2008")
    assert np.isfinite(dems["elevation"]).all()
    assert_plane(dems["elevation"].values, single["elevation"].values)


def test_a_blend_of_years_is_no_step_of_a_series(tmp_path):
    save(tmp_path / "cop30.tif")
    save(tmp_path / "drone_20210801.tif")
    with pytest.raises(ItemError, match="blends data of 2011 to 2015"):
        elevation.open_dems(tmp_path, datum="EGM2008")
    dems = elevation.open_dems(tmp_path, datum="EGM2008", dates={"cop30": "2012-02-01"})
    assert days(dems) == ["2012-02-01", "2021-08-01"]


def save_strip(folder):
    """Write a strip with a cloud, and return where it is masked."""
    bits = np.zeros(GRID.shape, np.uint8)
    bits[10:20, 10:20], bits[30, 30], bits[0] = 4, 2, 1
    save(folder / f"{STRIP}_dem.tif", plane() + 500 * (bits == 4), nodata=-9999)
    save(folder / f"{STRIP}_bitmask.tif", bits, dtype="uint8", nodata=0)
    return bits != 0


def strip_item(folder_url, name=STRIP, year=2023):
    time = datetime(year, 8, 5, 16, tzinfo=UTC)
    grid = {"proj:code": "EPSG:32632", "proj:shape": list(GRID.shape), "proj:transform": list(GRID.affine)}
    outline = GRID.extent.to_crs("EPSG:4326")
    assets = {
        key: pystac.Asset(
            f"{folder_url}/{STRIP}_{end}.tif", extra_fields={"bands": [{"unit": "meter", "nodata": void}]}
        )
        for key, end, void in (("dem", "dem", -9999), ("mask", "bitmask", 0))
    }
    geometry = json.loads(json.dumps(outline.json))
    item = pystac.Item(name, geometry, list(outline.boundingbox), None, grid | {"pgc:rmse": -9999}, time, time)
    item.assets, item.collection_id = assets, "arcticdem-strips-s2s041-2m"
    return item


@pytest.mark.slow
def test_the_bit_mask_of_a_strip_removes_clouds_before_they_are_resampled(tmp_path):
    is_masked = save_strip(tmp_path)
    dems = elevation.open_dems(tmp_path)
    assert datums.datum_of(dems) == "ellipsoid"
    assert_plane(dems["elevation"].values, np.where(is_masked, np.nan, plane()))
    assert np.isfinite(elevation.open_dems(tmp_path, mask=False)["elevation"]).all()
    coarse = elevation.open_dems(tmp_path, resolution=70)
    misfit = coarse["elevation"].values[0] - plane(og.grid.geobox_of(coarse))
    assert np.isfinite(misfit).mean() > 0.5
    assert np.nanmax(np.abs(misfit)) < 0.01


@pytest.mark.parametrize("pattern", ["", "*.tif"])
def test_a_strip_of_10_m_finds_its_bit_mask_and_counts_once(tmp_path, pattern):
    expected = np.where(save_strip(tmp_path), np.nan, plane())
    for layer in ("dem_10m_shade", "dem_40m_masked", "dem_40m_coverage", "ortho_10m"):
        save(tmp_path / f"{STRIP}_{layer}.tif")
    for layer in ("dem", "bitmask"):
        (tmp_path / f"{STRIP}_{layer}.tif").rename(tmp_path / f"{STRIP}_{layer}_10m.tif")
        (heights,) = elevation.open_dems(tmp_path / pattern)["elevation"].values
        assert_plane(heights, expected)


@pytest.mark.parametrize(
    ("name", "dates", "day", "error"),
    [
        ("map1954", None, "1954-07-02", 0.289),
        ("1954/map", None, "1954-07-02", 0.289),
        ("map_1954_itrf2014_2000m", None, "1954-07-02", 0.289),
        ("map_1954-03", None, "1954-03-16", 0.024),
        ("map", {"map": 1954}, "1954-07-02", 0.289),
        ("map", {"map": "1954-03"}, "1954-03-16", 0.024),
        ("map_1954_v2020", "map_%Y", "1954-07-02", 0.289),
        ("map", "dates.csv", "1954-07-02", 0.289),
        ("map", "input.csv", "1954-07-02", 0.289),
    ],
)
def test_a_year_or_a_month_stands_for_its_middle_with_an_error(tmp_path, caplog, name, dates, day, error):
    save(tmp_path / f"{name}.tif")
    save(tmp_path / "drone_20210801.tif")
    if str(dates).endswith(".csv"):
        (tmp_path / dates).write_text("filename,date\nmap.tif,1954\ndrone_20210801.tif,2021-08-01\n")
        dates = None
    dems = elevation.open_dems(tmp_path, dates=dates)
    assert days(dems) == [day, "2021-08-01"]
    np.testing.assert_allclose(dems["time_error"], [error, 0], atol=1e-3)
    assert f"({day})" in caplog.text


@pytest.mark.parametrize(
    "name", ["dem_egm2008", "dem_ch1903", "dem_2010_2015", "dem_2011-12", "dem_1954-55", "dem_2056"]
)
def test_other_numbers_and_several_years_are_no_date(tmp_path, name):
    with pytest.raises(ItemError, match="needs the day"):
        elevation.open_dems(save(tmp_path / f"{name}.tif"))


@pytest.mark.parametrize(("names", "layers"), [(("alti_2019_1", "alti_2019_2"), 1), (("lake_2019", "peak_2019"), 2)])
def test_surveys_of_one_year_are_no_tiles(tmp_path, names, layers):
    for name, tile in zip(names, (GRID[:, :25], GRID[:, 25:]), strict=True):
        save(tmp_path / f"{name}.tif", grid=tile)
    assert elevation.open_dems(tmp_path).sizes["time"] == layers


def test_items_are_not_read_until_their_pixels_are(tmp_path):
    is_masked = save_strip(tmp_path)
    with range_server(tmp_path) as server:
        dems = elevation.open_dems([strip_item(server.url)])
        assert server.requests == []
        assert_plane(dems["elevation"].values, np.where(is_masked, np.nan, plane()))
    assert np.isnan(dems["dem_error"]).all()


def test_a_search_finds_dems_in_a_file(tmp_path):
    save_strip(tmp_path)
    items = [strip_item(tmp_path.as_posix(), f"strip_{year}", year) for year in (2015, 2020, 2023)]
    pystac.ItemCollection(items).save_object(str(tmp_path / "items.json"))
    found = og.search((10.2, 46.0, 10.4, 46.1), "2018/..", sensor="dem", source=tmp_path)
    assert days(elevation.open_dems(found)) == ["2020-08-05", "2023-08-05"]
    assert elevation.open_dems(tmp_path / "items.json").sizes["time"] == 3
    with pytest.raises(SearchError, match="3 by sensor"):
        og.search(None, sensor="cop-dem-glo-30", source=tmp_path)
    with pytest.raises(SearchError, match="sensor='dem'"):
        og.search(None, source=tmp_path)


@pytest.mark.slow
def test_a_search_finds_dems_in_an_api(tmp_path):
    save_strip(tmp_path)
    with range_server(tmp_path) as files, stac_server([strip_item(files.url)]) as api:
        found = og.search((10.2, 46.0, 10.4, 46.1), "2023", sensor="arcticdem-strips", source=api.url)
        assert np.isfinite(elevation.open_dems(found)["elevation"]).mean() > 0.9
        with pytest.raises(SearchError, match=r"collection of cop-dem.*arcticdem-strips-s2s041-2m"):
            og.search(None, "2023", sensor="cop-dem", source=api.url)


@pytest.mark.real("stac/dem")
@pytest.mark.parametrize(
    ("name", "day", "datum"),
    [
        ("pgc_rema_strip", "2023-08-05", "ellipsoid"),
        ("cop_dem_glo30", "2013-07-01", "EGM2008"),
        ("usgs_3dep13", "2020-10-10", "NAVD88"),
    ],
)
def test_recorded_items(data, name, day, datum):
    dems = elevation.open_dems(pystac.Item.from_file(data / "stac" / "dem" / f"{name}_item.json"))
    assert (days(dems), datums.datum_of(dems)) == ([day], datum)
    assert np.isnan(dems["dem_error"]).all()


@pytest.mark.long
def test_real_folders(data):
    hooker = elevation.open_dems(data / "truth" / "hooker_dem_series")
    assert days(hooker) == ["2011-08-16", "2012-07-20", "2013-04-18", "2013-04-19", "2014-04-02"]
    np.testing.assert_allclose(hooker["dem_error"], [0.529, 0.516, 0.477, 0.369, 0.395], atol=1e-3)
    assert days(elevation.open_dems(data / "dem" / "exploradores_aster_20120318")) == ["2012-03-18"]
    assert days(elevation.open_dems(data / "truth" / "srtm_known_shift")) == ["2000-02-16"] * 2


@pytest.mark.parametrize(
    "name",
    [
        "2014-08-15/run-DEM_SRTM_nuth_x+1.20_y-0.52_z-5.01_align",
        "2014-08-15/run-DEM_COP30_nuth_align",
        "20140815_dem_COP30",
        "lidar_on_nasadem_20140815",
    ],
)
def test_a_reference_in_the_name_gives_neither_date_nor_datum(tmp_path, name):
    save(tmp_path / f"{name}.tif")
    dems = elevation.open_dems(tmp_path)
    assert (days(dems), datums.datum_of(dems)) == (["2014-08-15"], "unknown")


@pytest.mark.parametrize("name", ["2014-08-15/hef_srtm", "srtm_20140815", "20140815_srtm"])
def test_the_user_decides_between_a_product_and_a_date(tmp_path, name):
    save(tmp_path / f"{name}.tif")
    with pytest.raises(ItemError, match=r"2014-08-15, or 2000 for SRTM.*dates="):
        elevation.open_dems(tmp_path)
    found = [datums.datum_of(elevation.open_dems(tmp_path, dates=day)) for day in ("2014-08-15", "2000-02-16")]
    assert found == ["unknown", "EGM96"]


@pytest.mark.parametrize(
    ("name", "datum"),
    [
        (f"{STRIP}_dem_geoid", "unknown"),
        (f"{STRIP}_dem-adj", "unknown"),
        (f"{STRIP}_dem_SRTM_nuth_align", "unknown"),
        ("COP30_E", "ellipsoid"),
        ("cop30_wgs84", "unknown"),
        ("2023-01-05/Copernicus_DSM_COG_10_N46_00_E010_00_DEM", "EGM2008"),
    ],
)
def test_a_converted_product_loses_its_datum(tmp_path, name, datum):
    assert datums.datum_of(elevation.open_dems(save(tmp_path / f"{name}.tif"), mask=False)) == datum


def test_pictures_among_dems_are_no_dems(tmp_path, caplog):
    picture = save(tmp_path / "mosaic.tif", plane() % 200, dtype="uint8")
    assert elevation.open_dems(picture, dates="2016-08-15").sizes["time"] == 1
    dem = save(tmp_path / "a_20160815.tif")
    assert elevation.open_dems(tmp_path)["scene_id"].values.tolist() == ["a_20160815"]
    assert "left out: mosaic" in caplog.text
    with pytest.raises(ItemError, match=r"pictures of 8 bits.*mosaic"):
        elevation.open_dems([dem, picture])


@pytest.mark.slow
@pytest.mark.parametrize(("second", "count"), [("lowered", 2), ("resampled", 2), ("independent", 3)])
def test_a_copy_does_not_confirm_its_original(tmp_path, second, count):
    noise = ndimage.gaussian_filter(np.random.default_rng(0).normal(0, 3, (3, *GRID.shape)), (0, 0.7, 0.7))
    resampled = ndimage.shift(ndimage.shift(noise[0], 0.4, mode="reflect"), -0.4, mode="reflect")
    save(tmp_path / "20160815.tif", plane() + noise[0])
    save(tmp_path / "20160815_b.tif", plane() + {"lowered": noise[0] - 5, "resampled": resampled}.get(second, noise[2]))
    save(tmp_path / "20190815.tif", plane() + noise[1])
    rates = elevation.trend(elevation.open_dems(tmp_path), errors=1.5, robust=False)
    assert int(rates["count"].max()) == count
    assert ("copies of other DEMs" in rates.attrs["note"]) == (count == 2)
