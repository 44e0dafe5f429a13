"""A border of one value is a gap, whatever the tiling, and saturated snow keeps its vectors."""

import numpy as np
import pytest
import rasterio
import xarray as xr
from scipy import ndimage

import ogive as og
from ogive.track import _flat_borders
from ogive.track._flat_borders import REACH_PX, find_fill
from support.own_scenes import save, texture
from support.runs import answer_only

KERNEL = og.NCC(chip=16, search=4, step=8)
ROWS, COLUMNS = np.indices((120, 150))
IS_OUTSIDE = np.hypot(ROWS - 60, COLUMNS - 70) > 50


def cut(value, shift):
    return np.where(IS_OUTSIDE, value, texture(IS_OUTSIDE.shape, (0, shift))).astype(np.float32)


def match(images, kernel=KERNEL, **options):
    return og.map_overlapping(kernel, images, [(0, 1)], **options)["dx"].values


@pytest.mark.parametrize("value", [0, -0.1, 65535, 1 / 3])
def test_a_border_of_any_value_is_matched_as_a_gap(value):
    found = match(np.stack([cut(value, 0), cut(value, 2)]))
    np.testing.assert_array_equal(found, match(np.stack([cut(np.nan, 0), cut(np.nan, 2)])))
    assert np.nanmedian(found) == pytest.approx(2, abs=0.01)


def test_a_cloud_of_the_same_fill_is_a_gap_too():
    image = cut(0, 0)
    image[50:62, 60:75] = 0
    is_near_data = ndimage.binary_dilation(image > 0, iterations=30)
    np.testing.assert_array_equal(find_fill(image, (0, 0))[is_near_data], (image == 0)[is_near_data])


def test_a_resampled_border_goes_with_the_pixels_that_it_has_stained():
    stained = ndimage.shift(IS_OUTSIDE * 1.0, (0.4, 0.3), order=1, mode="nearest")
    image = np.round(stained * 65535 + (1 - stained) * texture(ROWS.shape)).astype(np.float32)
    assert find_fill(image, (0, 0))[(stained > 0) & (stained < 1)].all()


def test_a_border_is_found_beside_a_field_of_snow():
    image = np.minimum(texture(ROWS.shape) + 40 * COLUMNS, 7000).astype(np.float32)
    image[:, :14] = 0
    assert (image == 7000).mean() > 0.3
    np.testing.assert_array_equal(find_fill(image, (0, 0)), COLUMNS < 14)


@pytest.mark.parametrize("seed", range(5))
def test_a_pixel_is_judged_alike_in_any_window(seed):
    rng = np.random.default_rng(seed)
    clouds = ndimage.gaussian_filter(rng.normal(size=(300, 300)), 6)
    # A fill near the brightness of the ground is a cliff only in places.
    ground = texture(clouds.shape) + np.linspace(0, 1, 300) ** 2 * rng.normal(0, 500, clouds.shape)
    image = np.where(clouds > 0.02, 4500, ground).astype(np.float32)
    whole = find_fill(image, (0, 0))
    assert 0 < whole.sum() < (clouds > 0.02).sum()
    top, left = rng.integers(1, 40, 2)
    inner = np.s_[REACH_PX:-REACH_PX, REACH_PX:-REACH_PX]
    window = np.s_[top : top + 250, left : left + 255]
    np.testing.assert_array_equal(find_fill(image[window], (top, left))[inner], whole[window][inner])


def test_tiles_and_chunks_change_no_bit():
    cube = xr.DataArray([cut(0, 0), cut(0, 2)], dims=("time", "y", "x"))
    np.testing.assert_array_equal(match(cube, tile=3), match(cube))
    np.testing.assert_array_equal(match(cube.chunk(y=50, x=40), tile=7), match(cube))


def read_images(folder, count):
    images = []
    for path in sorted(folder.rglob("*.tif"))[:count]:
        with rasterio.open(path) as file:
            images.append(file.read(1).astype(np.float32))
    return np.stack(images)


@pytest.mark.slow
@pytest.mark.real("imagery/rhone_as_published")
def test_a_real_border_is_a_gap(data):
    for image in read_images(data / "imagery/rhone_as_published/images", 8):
        is_edge = (image == 0) & ndimage.binary_dilation(image > 0)
        is_fill = find_fill(image, (0, 0))
        assert is_fill[is_edge].mean() > 0.9
        assert is_fill[image > 0].mean() < 0.02


@pytest.mark.long
@pytest.mark.real("imagery/still_s2_planchon_nir", "imagery/still_landsat_tatara")
@pytest.mark.parametrize(
    ("name", "limits"),
    [("imagery/still_s2_planchon_nir", (0, 50)), ("imagery/still_landsat_tatara", (30, 100))],
    ids=["saturated snow", "black shadow"],
)
def test_real_images_that_are_clipped_keep_their_vectors(name, limits, data, monkeypatch):
    images = read_images(data / name / "images", 2)
    images[images == 0] = np.nan
    images = np.stack([image.clip(*np.nanpercentile(image, limits)) for image in images])
    kept = np.isfinite(match(images, og.Multipass(max_shift=32))).sum()
    monkeypatch.setattr(_flat_borders, "find_fill", lambda *_: None)
    assert kept >= 0.98 * np.isfinite(match(images, og.Multipass(max_shift=32))).sum() > 30


@pytest.mark.long
def test_a_run_of_files_with_a_border_has_the_right_speed(tmp_path):
    for k in range(2):
        save(tmp_path / "images" / f"199007{10 * k + 1:02}.tif", cut(77, 2 * k))
    with answer_only():
        result = og.measure(source=tmp_path / "images", output=tmp_path / "run", workers=1, progress=False)
    np.testing.assert_allclose(np.nanquantile(og.open_velocity(result.matches)["vx"], [0.01, 0.99]), 730, rtol=0.02)
