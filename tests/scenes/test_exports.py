"""Exports work as they come: hillshades, rims under an unused no-data tag, scenes that are named by date alone."""

from contextlib import nullcontext
from itertools import combinations
from unittest import mock

import numpy as np
import pandas as pd
import pytest
import rasterio
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive.errors import OgiveError
from ogive.run import RunConfig, prepare, run, write_matches
from ogive.scenes import _date_orbits
from ogive.scenes.local import LEFT_OUT, local_items
from ogive.scenes.search import scene_table
from support.runs import answer_only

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


@pytest.mark.slow
def test_real_hillshades_keep_their_names(data):
    items = local_items(data / "imagery/khumbu_hillshades/images")
    assert (len(items), f"{items[0].datetime:%Y-%m-%d %H:%M}") == (27, "2003-05-07 04:45")


@pytest.mark.parametrize(
    ("dtype", "rim", "tag"), [("uint16", 0, 65535), ("uint8", 0, 255), ("uint8", 255, 0), ("float32", -9999, np.nan)]
)
def test_a_rim_under_another_tag_is_missing(dtype, rim, tag, tmp_path):
    image = np.pad(texture(), 10, constant_values=rim)
    image[50, 50] = tag
    save(tmp_path / "a_2021-07-01.tif", image, dtype, nodata=tag)
    expected = np.where(np.isin(image, (rim, tag)), np.nan, image)
    np.testing.assert_array_equal(og.open_cube(local_items(tmp_path))["image"].values, [expected])


def test_saturated_snow_in_a_corner_stays_if_a_tag_names_the_missing_pixels(tmp_path):
    image = texture()
    image[:20, :20] = 255
    save(tmp_path / "a_2021-07-01.tif", image, "uint8", nodata=0)
    np.testing.assert_array_equal(og.open_cube(local_items(tmp_path))["image"].values, [image])


def test_the_rim_of_a_satellite_scene_does_not_darken_its_neighbours(tmp_path):
    save(tmp_path / "T32TMS_20210701T101559_B08.tif", np.pad(np.full((40, 40), 5000), 11), nodata=65535)
    image = og.open_cube(local_items(tmp_path), resolution=15)["image"].values
    assert np.isnan(image).any()
    np.testing.assert_allclose([np.nanmin(image), np.nanmax(image)], 0.5, rtol=1e-5)


def test_of_three_bands_without_names_the_first_is_matched(tmp_path):
    save(tmp_path / "a_2021-07-01.tif", [texture(seed=seed) for seed in range(3)])
    np.testing.assert_array_equal(og.open_cube(local_items(tmp_path))["image"].values, [texture()])


@pytest.mark.real("imagery/swiss_s2_rhone")
def test_real_images_that_are_cut_to_their_glacier(data):
    cube = og.open_cube(local_items(data / "imagery/swiss_s2_rhone/originals"))
    np.testing.assert_allclose(np.isnan(cube["image"].values).mean(axis=(1, 2)), [0.524, 0.524], atol=0.001)


TWO_ORBITS = (0, 7, 10, 17, 20, 27)


def save_dates(folder, days, name="ice_%Y%m%d", pixel=10.0, start="2017-08-03", crs="EPSG:32632"):
    grid = Affine(pixel, 0, 8, 0, -pixel, 46)
    for day in pd.Timestamp(start) + pd.to_timedelta(days, "D"):
        save(folder / f"{day:{name}}.tif", texture() + day.dayofyear, grid=grid, crs=crs)


@pytest.mark.parametrize(
    ("days", "cycle", "how"),
    [
        (TWO_ORBITS, 5, {}),
        (TWO_ORBITS, 5, {"pixel": 8.983e-5, "crs": "EPSG:4326"}),
        (TWO_ORBITS, 5, {"name": "%Y%m%dT102019_%Y%m%dT102016_T32TMS"}),
        ((0, 10, 15), 5, {"name": "%Y%m%dT102019_%Y%m%dT102016_T32TMS"}),
        ((0, 3, 6, 10, 13, 16, 20, 23, 26, 30), 5, {}),
        ((0, 7, 16, 23, 24), 8, {"pixel": 15.0, "start": "2001-08-01"}),
    ],
)
def test_dates_reveal_orbits(days, cycle, how, tmp_path, caplog):
    save_dates(tmp_path, days, **how)
    pairs = og.make_pairs(local_items(tmp_path), days=(1, 40))
    assert sorted(pairs["date_dt"]) == sorted(b - a for a, b in combinations(days, 2) if (b - a) % cycle == 0)
    assert f"multiples of {cycle} days" in caplog.text


@pytest.mark.parametrize(
    ("days", "how"),
    [
        pytest.param(TWO_ORBITS, {"pixel": 3.0}, id="Planet"),
        pytest.param(TWO_ORBITS, {"start": "2009-08-03"}, id="before the launch"),
        pytest.param(TWO_ORBITS[:4], {}, id="too few"),
        pytest.param(range(0, 80, 10), {}, id="one orbit"),
        pytest.param(range(0, 84, 7), {}, id="weekly"),
        pytest.param(range(0, 42, 7), {"pixel": 30.0}, id="weekly at 30 m"),
        pytest.param([int(365.25 * year) for year in range(8)], {}, id="yearly"),
        pytest.param((0, 10, 20, 33, 43, 53), {}, id="one after the other"),
    ],
)
def test_other_dates_reveal_none(days, how, tmp_path):
    save_dates(tmp_path, list(days), **how)
    assert set(scene_table(local_items(tmp_path))["relative_orbit"]) == {"none"}


@pytest.mark.long
@pytest.mark.parametrize("cycle", _date_orbits._list_cycles(), ids=lambda cycle: cycle.sensor)
def test_random_dates_rarely_pass_for_orbits(cycle):
    random = np.random.default_rng(0)
    for count in (4, 6, 8, 12, 30):
        assert np.mean([_date_orbits._fit_orbits(random.choice(999, count), cycle) for _ in range(1000)]) < 0.05


SINCE_2025 = (0, 2, 3, 5, 8, 10, 12, 13, 15, 18, 20, 22)
"""Two orbits. Sentinel-2A flies the first on day 2 of 10, and the second on day 5, when 2B flies the first."""


def test_days_of_two_orbits_are_left_out_with_their_reason(tmp_path, caplog):
    save_dates(tmp_path, SINCE_2025, start="2025-05-25")
    pairs = og.make_pairs(local_items(tmp_path), days=(1, 40))
    assert {SINCE_2025[k] % 10 for k in (*pairs["i1"], *pairs["i2"])} == {2, 3, 8}
    assert "The orbit of 5 images stays unknown" in caplog.text


@pytest.mark.long
@answer_only()
def test_an_update_keeps_the_pairs_whose_orbit_later_scenes_put_in_doubt(tmp_path):
    (images := tmp_path / "images").mkdir()
    save_dates(images, (0, 3, 8, 10, 13, 18, 20), start="2025-05-25")
    settings = {"pairs": {"days": [5, 10]}, "kernel": {"name": "ncc", "chip": 16, "search": 4, "step": 16}}
    config = RunConfig(search={"source": str(images)}, output=str(tmp_path / "out"), invert=None, **settings)
    assert run(config, progress=False).open_velocity().sizes["mid_date"] == 7
    save_dates(images, (22, 23, 25, 28), start="2025-05-25")
    assert og.update(config, progress=False).open_velocity().sizes["mid_date"] == 7 + 4


def test_a_stated_orbit_ends_the_guessing(tmp_path):
    save_dates(tmp_path, TWO_ORBITS)
    assert len(og.make_pairs(local_items(tmp_path, relative_orbit=1), days=(1, 40))) == 15


@pytest.mark.long
@pytest.mark.real("imagery/swiss_s2_rhone", "imagery/swiss_s2_oberaletsch")
@pytest.mark.parametrize("glacier", ["rhone", "oberaletsch"])
def test_real_scenes_get_the_same_pairs_without_their_names(glacier, data, tmp_path):
    folder = data / f"imagery/swiss_s2_{glacier}/images"
    for path in folder.glob("*.tif"):
        (tmp_path / f"{path.name[11:19]}.tif").symlink_to(path)
    named, dated = (og.make_pairs(local_items(source), days=(1, 430)) for source in (folder, tmp_path))
    assert len(named) > 50
    np.testing.assert_array_equal(named[["i1", "i2"]], dated[["i1", "i2"]])


@pytest.mark.slow
@pytest.mark.parametrize("begun_without_orbits", [pytest.param(False, marks=pytest.mark.long), True])
@answer_only()
def test_a_run_says_which_orbits_it_assumed_and_an_older_run_keeps_its_pairs(begun_without_orbits, tmp_path):
    (images := tmp_path / "images").mkdir()
    save_dates(images, TWO_ORBITS)
    settings = {"pairs": {"days": [5, 10]}, "kernel": {"name": "ncc", "chip": 16, "search": 4, "step": 16}}
    config = RunConfig(search={"source": str(images)}, output=str(tmp_path / "out"), invert=None, **settings)
    with mock.patch("ogive.scenes.local.assume_orbits") if begun_without_orbits else nullcontext():
        write_matches(config, *prepare(config), progress=False)
    result = run(config, progress=False)
    assert result.open_velocity().sizes["mid_date"] == (7 if begun_without_orbits else 4)
    assert ("multiples of 5 days" in result.notes.get("Parallax", "")) != begun_without_orbits
    save_dates(images, [30])
    assert og.update(config, progress=False).open_velocity().sizes["mid_date"] == (8 if begun_without_orbits else 5)
