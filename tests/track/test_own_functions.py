"""A user's matching function of two images or four arguments, with real libraries, gaps and the usual mistakes."""

import os
import re
import subprocess
from functools import partial

import numpy as np
import pytest
import xarray as xr
from numpy.lib.stride_tricks import sliding_window_view
from scipy import ndimage

import ogive as og
from ogive.errors import ParameterError
from ogive.kernels import Custom
from ogive.kernels._user_function import read_result
from support import ROOT
from support.own_scenes import save, texture
from support.runs import answer_only

SHAPE = (160, 200)
CLOUD = np.s_[64:104, 72:120]
UNDER_CLOUD = np.s_[8:13, 9:15]


def make_images(shape=SHAPE):
    images = np.stack([texture(shape), texture(shape, (2, 3))]) / 10_000
    images[1][CLOUD] = np.nan
    return images


def match(function, images=None, **options):
    images = make_images() if images is None else images
    return og.map_overlapping(function, images, [(0, 1)], **options).compute(scheduler="synchronous").isel(pair=0)


def search(image1, image2, radius=3):
    """Whole pixels by the least squared difference of chips of 24 px. NaN wins every comparison, as in OpenCV."""
    shifts = np.argwhere(np.ones((2 * radius + 1,) * 2)) - radius
    costs = []
    for shift in shifts:
        squares = (image1 - np.roll(image2, -shift, (0, 1))) ** 2
        costs.append(sliding_window_view(squares[24:-24, 24:-24], (24, 24))[::8, ::8].sum((2, 3), float))
    return np.moveaxis(shifts[np.argmin(costs, 0)], -1, 0)


def assert_right(found, tolerance=0.1, share=0.55):
    errors = np.hypot(found["dy"] - 2, found["dx"] - 3).values
    assert np.isnan(errors[UNDER_CLOUD]).all()
    assert (errors < tolerance).mean() > share
    assert (errors > 1).mean() < 0.01


def read_example(name):
    """The text of a function in the manual."""
    return re.search(rf"^def {name}\(.*?^    return [^\n]*\n", (ROOT / "docs/cubes.md").read_text(), re.M | re.S)[0]


def test_two_images_come_as_textures_and_give_the_same_bits_in_any_tiles(caplog):
    def add_up(image1, image2):
        return *search(image1, image2), sliding_window_view(image2.round(), (72, 72))[::8, ::8].sum((2, 3))

    images = 1000 * make_images()
    images[0, :50, 130:] = np.nan
    whole = match(add_up, images)
    assert whole["dx"].count() > 250
    np.testing.assert_allclose(whole["corr"].median() / 72**2, 127.5, atol=2)
    xr.testing.assert_identical(whole, match(add_up, images, tile=3))
    assert_right(match(search))
    assert not caplog.messages


def test_shading_that_stands_still_does_not_hold_a_function():
    shading = 3 * ndimage.gaussian_filter(texture(SHAPE, seed=1), 8, mode="wrap") / 1000
    assert_right(match(search, make_images() + shading))


@pytest.mark.parametrize("wrong", [2.3, 3.7, 1e9, np.inf])
def test_a_vector_counts_only_at_a_peak_of_the_correlation(wrong):
    def make_function(dx):
        return lambda image1, image2: (np.full(image1.shape, 2.0), np.full(image1.shape, dx))

    right, found = match(make_function(3.3)), match(make_function(wrong))
    assert_right(right, tolerance=0.4)
    assert found["dx"].count() == 0
    if np.isfinite(wrong):
        assert (found["flag"].values[right["dx"].notnull()] == og.flags.LOW_CORRELATION).all()


def test_masked_results_are_gaps():
    def mask_every_other_row(image1, image2):
        shifts = np.ma.array(search(image1, image2))
        shifts[:, ::2] = np.ma.masked
        return shifts

    found = match(mask_every_other_row)["dx"]
    assert found[::2].count() == 0
    assert found[1::2].count() > 100


def test_a_dense_result_belongs_to_the_centres_of_the_cells():
    dy, dx = read_result(np.indices((24, 32), float), cells=(2, 3), step=8, margin=4)
    np.testing.assert_array_equal(dy[:, 0], [7.5, 15.5])
    np.testing.assert_array_equal(dx[0], [7.5, 15.5, 23.5])


@pytest.mark.slow
def test_an_update_takes_the_function_of_its_run(tmp_path):
    def export(day):
        save(tmp_path / "images" / f"199007{day:02}.tif", texture(SHAPE, (0, day // 10)))

    export(2)
    export(12)
    with answer_only():
        og.measure(
            source=tmp_path / "images", kernel=search, output=tmp_path / "run", invert=None, workers=1, progress=False
        )
        export(22)
        with pytest.raises(ParameterError, match=r"function of your own.*og.update\(output, kernel=function\)"):
            og.update(tmp_path / "run", progress=False)
        with pytest.raises(ParameterError, match="must be that of the run"):
            og.update(tmp_path / "run", kernel=lambda one, two: search(one, two), progress=False)
        updated = og.update(tmp_path / "run", kernel=search, progress=False)
    np.testing.assert_allclose(og.open_velocity(updated.matches)["vx"].mean(("y", "x")), [365] * 3, rtol=0.01)


@pytest.mark.long
@pytest.mark.parametrize("name", ["dis", "tvl1"])
def test_the_libraries_of_the_manual_find_the_shift(name, caplog):
    import cv2
    from skimage.registration import optical_flow_tvl1

    names = {"cv2": cv2, "optical_flow_tvl1": optical_flow_tvl1}
    exec(read_example(name), names)
    assert_right(match(names[name]), 0.2)
    assert not caplog.messages


@pytest.mark.long
@pytest.mark.skipif("AUTORIFT_PYTHON" not in os.environ, reason="AUTORIFT_PYTHON names no Python with autoRIFT")
def test_autorift_of_the_manual_finds_the_shift(tmp_path, caplog):
    def call_peer(image1, image2):
        np.save(tmp_path / "images.npy", [image1, image2])
        script = "import numpy as np\nnp.bool, np.int = bool, int\n"  # autoRIFT 1.5 needs these old aliases
        script += read_example("autorift") + "np.save('found.npy', autorift(*np.load('images.npy')))"
        subprocess.run([os.environ["AUTORIFT_PYTHON"], "-c", script], cwd=tmp_path, check=True)
        return np.load(tmp_path / "found.npy")

    images = np.stack([texture((352, 416)), texture((352, 416), (2, 3))])
    found = match(Custom(call_peer, step=32), images)
    assert (np.hypot(found["dy"] - 2, found["dx"] - 3) < 0.1).mean() > 0.55
    assert not caplog.messages
    with pytest.raises(ParameterError, match="opposite sign of dy"):
        og.map_overlapping(Custom(lambda a, b: call_peer(a, b) * [[[-1]], [[1]]], step=32), images, [(0, 1)])


@pytest.mark.parametrize(
    ("mistake", "words"),
    [
        (lambda dy, dx: (-dy, -dx), "opposite sign"),
        (lambda dy, dx: (-dy, dx), "opposite sign of dy"),
        (lambda dy, dx: (dx, dy), "swapped axes"),
        (lambda dy, dx: (dx, -dy), "swapped axes"),
        (lambda dy, dx: (-dx, dy), "swapped axes"),
    ],
)
def test_a_wrong_convention_is_refused_with_the_result_that_mends_it(mistake, words):
    with pytest.raises(ParameterError, match=words) as refusal:
        og.map_overlapping(lambda image1, image2: mistake(*search(image1, image2)), make_images(), [(0, 1)])
    mended = re.search("return `(.*)`", str(refusal.value))[1]
    assert eval(mended, dict(zip(("dy", "dx"), mistake(5, 7), strict=True))) == (5, 7)


def test_a_function_for_8_bits_is_tried_too():
    with pytest.raises(ParameterError, match="opposite sign"):
        og.map_overlapping(lambda a, b, *_: -search(a.astype(int), b.astype(int)), make_images(), [(0, 1)])


@pytest.mark.parametrize("tile", [None, 6])
def test_four_arguments_get_nan_and_lose_the_vectors_that_it_spoils(tile):
    seen = []

    def with_masks(image1, image2, valid1, valid2):
        seen.append(np.array_equal(np.isnan(image2), ~valid2))
        return search(image1, image2)

    found = match(with_masks, tile=tile)
    assert all(seen)
    assert_right(found, share=0.4)
    assert found["dx"].min() == found["dx"].max() == 3


def test_a_function_that_nan_spoils_everywhere_gives_no_still_ice(caplog):
    def scaled(image1, image2, valid1, valid2):
        return search(image1, image2) * np.isfinite(image1.sum() + image2.sum())

    assert match(scaled)["dx"].count() == 0
    assert "a tile with a gap loses its vectors" in caplog.text


def test_a_function_that_heeds_its_masks_loses_only_the_covered_cells(caplog):
    def careful(image1, image2, valid1=None, valid2=None):
        shift = search(np.nan_to_num(image1, nan=0.5), np.nan_to_num(image2, nan=0.5))
        return np.broadcast_to(np.median(shift, (1, 2), keepdims=True), shift.shape)

    is_empty = match(careful)["dx"].isnull().values
    assert is_empty[UNDER_CLOUD].all()
    assert is_empty.sum() == 30
    assert not caplog.messages


def test_options_are_no_masks():
    def with_options(image1, image2, radius=3, name="search"):
        return search(image1, image2, radius)

    for function in (with_options, partial(search, radius=3)):
        assert_right(match(function))


def test_the_array_of_opencv_is_refused_with_the_line_that_works():
    with pytest.raises(ParameterError, match=r"must return.*flow\[\.\.\., 1\], flow\[\.\.\., 0\]"):
        match(Custom(lambda image1, image2: np.zeros((*image1.shape, 2))))
