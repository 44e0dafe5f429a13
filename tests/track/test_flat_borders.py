"""A border of one value never holds the ice still without a warning, and saturated snow gives none."""

import re

import numpy as np
import pytest
import rasterio
import xarray as xr

import ogive as og
from ogive.track._image_faults import FLAT_BORDER, describe_faults, sample_window
from support.own_scenes import save, texture
from support.runs import answer_only

KERNEL = og.NCC(chip=16, search=4, step=8)
ROWS, COLUMNS = np.indices((120, 150))
IS_OUTSIDE = np.hypot(ROWS - 60, COLUMNS - 70) > 50


def cut(value, shift):
    return np.where(IS_OUTSIDE, value, texture(IS_OUTSIDE.shape, (0, shift)))


@pytest.mark.parametrize("value", [0, -0.1, 5000, 65535, 1 / 3])
def test_a_border_of_any_value_is_named_with_the_line_that_masks_it(value, caplog):
    cube = xr.DataArray([cut(value, 0), cut(value, 2)], dims=("time", "y", "x"))
    og.map_overlapping(KERNEL, cube, [(0, 1)], tile=10).compute()
    (warning,) = caplog.messages
    masked = eval(re.search(r"`(cube\.where.*?)`", warning)[1], {"cube": cube})
    np.testing.assert_array_equal(masked[0].isnull(), IS_OUTSIDE)
    caplog.clear()
    assert og.map_overlapping(KERNEL, masked, [(0, 1)]).compute()["dx"].median() == pytest.approx(2, abs=0.01)
    assert not caplog.messages


def test_a_border_is_found_beside_a_larger_field_of_snow():
    images = [np.where(COLUMNS < 14, 0, texture(ROWS.shape, (0, k))) for k in (0, 2)]
    for k, image in enumerate(images):
        image[:, 70 + 2 * k :] = 9000
    samples = {k: sample_window(image.astype(np.float32)) for k, image in enumerate(images)}
    assert "value 0," in describe_faults(samples, None)[FLAT_BORDER]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "has_border"),
    [
        pytest.param(name, has_border, marks=pytest.mark.real(name))
        for name, has_border in {
            "imagery/rhone_as_published": True,
            "imagery/still_s2_planchon_nir": False,
            "imagery/still_landsat_tatara": False,
            "imagery/still_landsat_longavi": False,
        }.items()
    ],
)
def test_a_real_border_is_found_and_real_snow_is_not(name, has_border, data):
    samples = {}
    for k, path in enumerate(sorted((data / name / "images").glob("*.tif"))):
        with rasterio.open(path) as file:
            image = file.read(1).astype(np.float32)
        samples[k] = sample_window(image if has_border else np.where(image > 0, image, np.nan))
    assert any(sample.flat_areas for sample in samples.values())
    assert (FLAT_BORDER in describe_faults(samples, None)) == has_border


@pytest.mark.slow
def test_a_run_of_files_has_the_doubt_in_its_notes(tmp_path):
    for k in range(2):
        save(tmp_path / "images" / f"199007{10 * k + 1:02}.tif", cut(77, 2 * k))
    with answer_only():
        result = og.measure(source=tmp_path / "images", kernel=KERNEL, output=tmp_path / "run", progress=False)
    assert "value 77," in result.notes[FLAT_BORDER]
