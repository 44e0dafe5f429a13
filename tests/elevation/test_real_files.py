"""Real granules, and real DEMs stored as users get them: in degrees, in feet, with voids, above another datum."""

import struct

import h5py
import numpy as np
import pytest
import rasterio
from odc.geo.geobox import GeoBox
from scipy.ndimage import map_coordinates

import ogive as og
from ogive import elevation
from ogive.errors import ItemError, ParameterError
from support.dems import centres, save

pytestmark = pytest.mark.real
GRANULES = "products/atl06_granules"
CHILLAN = "dem/nevados_de_chillan"
SRTM = "dem/hintereisferner_srtm/hef_srtm.tif"


def load(path):
    with rasterio.open(path) as file:
        heights = file.read(1, masked=True).astype(float).filled(np.nan)
        return heights, GeoBox(file.shape, file.transform, str(file.crs))


@pytest.mark.slow
def test_granules_give_their_best_segments_or_a_reason(data, caplog):
    assert len(elevation.read_altimetry(data / GRANULES)) == 215 + 2 + 69
    assert "06390106_001_01_gt1l.h5: not in NASA's layout" in caplog.text
    assert "08580211_001_01.h5: no segment is of the best quality" in caplog.text
    assert "07380102_001_01.h5 (29 m)" in caplog.text


def test_a_table_with_numbers_for_headings(data):
    path = data / GRANULES / "icesat2_v2.csv"
    with pytest.raises(ParameterError, match=path.name):
        elevation.read_altimetry(path)
    points = elevation.read_altimetry(path, columns=["row", "lat", "lon", "year", "elevation"])
    assert len(points) == len(path.read_text().splitlines()) - 1
    assert points["elevation"][0] == pytest.approx(0.517, abs=1e-3)


def test_the_large_errors_of_release_001_are_those_that_nasa_states(data):
    path = data / GRANULES / "ATL06_20181212095603_11420106_001_01.h5"
    for beam, points in elevation.read_altimetry(path).groupby("beam"):
        with h5py.File(path) as file:
            segments = file[f"{beam}/land_ice_segments"]
            assert b"vertical geolocation error" in segments["sigma_geo_h"].attrs["description"]
            is_best = segments["atl06_quality_summary"][:] == 0
            names = ("h_li_sigma", "fit_statistics/dh_fit_dx", "fit_statistics/dh_fit_dy", "ground_track/sigma_geo_xt")
            fit, along, across, position = (segments[name][:][is_best] for name in names)
            stated = segments["sigma_geo_h"][:][is_best]
        np.testing.assert_allclose(points["elevation_error"], np.hypot(fit, stated), atol=1e-3)
        assert (position == 100).all()
        # A slope across the track that was not measured counts as 1. On level ground, 0.4 m remain.
        geolocation = np.hypot(0.4, position * np.hypot(along, np.where(across < 1e30, across, 1)))
        if beam.endswith("l"):  # the errors of the right beams do not follow from their own slopes
            np.testing.assert_allclose(stated, geolocation, atol=1e-3)


def interpolate(heights, source, target):
    lon, lat = centres(target, 4326)
    a = source.affine
    return map_coordinates(heights, [(lat - a.f) / a.e - 0.5, (lon - a.c) / a.a - 0.5], order=1, cval=np.nan)


@pytest.mark.long
def test_degrees_go_to_utm_with_each_height_in_its_place(data):
    dems = elevation.open_dems(data / SRTM)
    grid = og.grid.geobox_of(dems)
    misfit = dems["elevation"].values[0] - interpolate(*load(data / SRTM), grid)
    assert grid.crs.epsg == 32632
    assert np.isfinite(misfit).mean() > 0.9
    assert np.nanmax(np.abs(misfit)) < 0.5


@pytest.mark.slow
@pytest.mark.parametrize("to_datum", [None, "EGM96"])
def test_a_geoid_in_degrees_against_an_ellipsoid_in_feet_shows_the_true_change(data, tmp_path, to_datum):
    def undulation(lon, lat):
        return 50 + 20 * (lon - 10.75) - 30 * (lat - 46.8)

    nodes = undulation(*np.meshgrid([10.0, 11, 12], [46.0, 47, 48]))
    (tmp_path / "geoid.gtx").write_bytes(struct.pack(">4d2i", 46, 10, 1, 1, 3, 3) + nodes.astype(">f4").tobytes())
    grid = GeoBox.from_bbox((630_000, 5_180_000, 640_000, 5_190_000), "EPSG:32632", resolution=50)
    later = interpolate(*load(data / SRTM), grid) + undulation(*centres(grid, 4326)) - 20
    path = save(tmp_path / "lidar_ellipsoid_20200216.tif", later / 0.3048, grid, units="ft")
    dems = elevation.open_dems([data / SRTM, path], geoid=tmp_path / "geoid.gtx", to_datum=to_datum, grid=grid)
    change = dems["elevation"].diff("time").values
    assert np.isfinite(change).sum() == later.size
    assert np.nanmean(change) == pytest.approx(-20, abs=0.02)
    assert np.nanmax(np.abs(change + 20)) < 0.5


@pytest.mark.parametrize(
    ("void", "tag", "nodata"), [(-9999, None, None), (-32767, np.nan, None), (-32768, 0, None), (3.4e38, None, 0)]
)
def test_customary_voids_are_found_whatever_is_declared(data, tmp_path, void, tag, nodata):
    heights, grid = load(data / CHILLAN / "LasTermas_2024.tif")
    path = save(tmp_path / "dem_2024.tif", np.nan_to_num(heights, nan=void), grid, nodata=tag)
    assert 0.5 < np.isfinite(heights).mean() < 0.7
    np.testing.assert_array_equal(elevation.open_dems(path, nodata=nodata)["elevation"][0], heights)


@pytest.mark.parametrize("void", [0, -1, -999])
def test_other_voids_are_found_even_in_a_small_survey(data, tmp_path, void):
    heights, grid = load(data / CHILLAN / "CerroBlanco_2024.tif")
    path = save(tmp_path / "dem_2024.tif", np.nan_to_num(heights, nan=void), grid)
    assert elevation.open_dems([data / CHILLAN / "IGM_1954.tif", path])["elevation"][1].min() > 1000
    np.testing.assert_array_equal(elevation.open_dems(path)["elevation"][0], heights)
    np.testing.assert_array_equal(elevation.open_dems(path, nodata=void)["elevation"][0], heights)


@pytest.mark.parametrize("folder", ["columbia", "yahtse_srtm50m", "exploradores_aster_20120318", "nevados_de_chillan"])
def test_sound_dems_and_the_sea_raise_no_warning(data, caplog, folder):
    elevation.open_dems(data / "dem" / folder, dates=2010)
    assert "nodata=" not in caplog.text


@pytest.mark.parametrize("in_feet", ["IGM_1954", "CerroBlanco_2024"])
def test_feet_are_caught_between_a_large_map_and_a_small_survey(data, tmp_path, in_feet):
    for name in ("IGM_1954", "CerroBlanco_2024"):
        heights, grid = load(data / CHILLAN / f"{name}.tif")
        # Lowered, so that no height above 9,000 gives the feet away.
        save(tmp_path / f"{name}.tif", (heights - 1000) / (0.3048 if name == in_feet else 1), grid)
    with pytest.raises(ItemError, match=f"{in_feet}: .* it is in feet"):
        elevation.open_dems(tmp_path)
    dems = elevation.open_dems(tmp_path, units={in_feet: "ft"})["elevation"]
    np.testing.assert_allclose(dems[0], load(data / CHILLAN / "IGM_1954.tif")[0] - 1000, atol=1e-3)
    assert dems[1].mean() == pytest.approx(np.nanmean(heights) - 1000, abs=1e-2)


@pytest.mark.slow
def test_a_volcano_is_not_called_flat(data):
    dems = elevation.open_dems([data / CHILLAN / "IGM_1954.tif", data / CHILLAN / "CerroBlanco_2024.tif"])
    aligned = elevation.coregister(dems, ice=data / CHILLAN / "Nevados_polygons_DGA2000.shp")
    note = aligned["note"].values[1]
    assert "leaves the shift uncertain by" in note
    assert "flat" not in note
    np.testing.assert_allclose(aligned["time_error"], 12**-0.5)
