"""Exports work as they come: hillshades, rims under an unused no-data tag, scenes that are named by date alone."""

import numpy as np
import pytest
import rasterio
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive.errors import OgiveError
from ogive.scenes.local import LEFT_OUT, local_items

GRID = Affine(10, 0, 600000, 0, -10, 5200000)
STEREO = "20121223_0456_1050410000E0AE00_1050410000E8C900-DEM_32m_trans"


def save(path, bands, dtype="uint16", grid=GRID, crs="EPSG:32632", **how):
    bands = np.reshape(bands, (-1, *np.shape(bands)[-2:])).astype(dtype)
    with rasterio.open(path, "w", "GTiff", *bands.shape[:0:-1], len(bands), crs, grid, dtype, **how) as file:
        file.write(bands)
    return path


def stretch(values):
    """Whole numbers from 1 to 254."""
    return np.round(1 + 253 * (values - values.min()) / np.ptp(values))


def texture(width=1.5, seed=0):
    return stretch(ndimage.gaussian_filter(np.random.default_rng(seed).normal(size=(96, 96)), width))


HEIGHTS = 3000 + 4 * texture(12) + 0.05 * texture()
SHADING = stretch(np.gradient(HEIGHTS)[0])


@pytest.mark.parametrize(
    ("name", "dtype", "bands"),
    [
        (f"{STEREO}_hs_az315", "uint8", 1),
        ("SETSM_s2s041_WV01_20160308_102001004D7D5100_102001004AAA7200_2m_lsf_seg1_dem_10m_shade", "uint8", 1),
        ("Blue_Glacier_hillshade_2012-12-23", "float32", 1),
        ("hillshade_2012-12-23", "uint8", 3),
        ("dsm_2012-12-23", "uint8", 1),
    ],
)
def test_hillshades_are_images_under_the_name_of_their_model(name, dtype, bands, tmp_path):
    save(tmp_path / f"{name}.tif", [SHADING] * bands, dtype)
    save(tmp_path / f"{STEREO}.tif", HEIGHTS, "float32")
    items = local_items(tmp_path)
    cube = og.open_cube(items)
    np.testing.assert_array_equal(cube["image"].values, [SHADING])
    assert cube["sensor_code"].item() == "HS"
    assert list(items.extra_fields[LEFT_OUT]) == [str(tmp_path / f"{STEREO}.tif")]


@pytest.mark.parametrize(
    ("name", "values", "dtype"),
    [
        ("dem", HEIGHTS, "int16"),
        ("dem", SHADING, "float32"),
        ("dem_for_hillshade", HEIGHTS, "float32"),
        ("dem_8bit", stretch(HEIGHTS), "uint8"),
        ("dem_count", texture() // 50, "uint8"),
    ],
)
def test_elevation_models_are_no_hillshades(name, values, dtype, tmp_path):
    save(tmp_path / f"{name}_2012-12-23.tif", values, dtype)
    with pytest.raises(OgiveError, match=r"is called a map of heights.*open_stack"):
        local_items(tmp_path)


def test_a_hillshade_is_not_matched_with_photographs(tmp_path):
    save(tmp_path / "hillshade_2012-12-23.tif", SHADING, "uint8")
    save(tmp_path / "ortho_2013-12-23.tif", texture(), "uint8")
    items = local_items(tmp_path)
    assert [item.id for item in items] == ["ortho_2013-12-23"]
    assert "in a folder without other images" in "".join(items.extra_fields[LEFT_OUT].values())


@pytest.mark.real
def test_real_hillshades_keep_their_names(data):
    items = local_items(data / "imagery/khumbu_hillshades/images")
    assert (len(items), f"{items[0].datetime:%Y-%m-%d %H:%M}") == (27, "2003-05-07 04:45")
