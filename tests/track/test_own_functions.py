"""A user's matching function of two images or four arguments, with real libraries, gaps and the usual mistakes."""

import os
import re
import subprocess
from functools import partial

import numpy as np
import pytest
import xarray as xr
from numpy.lib.stride_tricks import sliding_window_view

import ogive as og
from ogive.errors import ParameterError
from ogive.kernels import Custom
from support import ROOT
from support.own_scenes import texture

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


def test_two_images_come_filled_and_give_the_same_bits_in_any_tiles(caplog):
    def add_up(image1, image2):
        return [sliding_window_view(image.round(), (72, 72))[::8, ::8].sum((2, 3)) for image in (image1, image2)]

    images = 1000 * make_images()
    images[0, :50, 130:] = np.nan
    whole = match(add_up, images)
    assert whole["dx"].count() > 250
    xr.testing.assert_identical(whole, match(add_up, images, tile=3))
    assert_right(match(search))
    assert not caplog.messages


def test_a_dense_result_belongs_to_the_centres_of_the_cells():
    rows, columns = np.indices(SHAPE, float)
    found = match(lambda image1, image2: (image1, image2), np.stack([rows, columns]), tile=7)
    inner = found.isel(y=slice(1, -1), x=slice(1, -1))
    np.testing.assert_array_equal(inner["dy"][:, 0], inner["y"])
    np.testing.assert_array_equal(inner["dx"][0], inner["x"])


@pytest.mark.slow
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
    og.map_overlapping(Custom(lambda a, b: call_peer(a, b) * [[[-1]], [[1]]], step=32), images, [(0, 1)])
    assert "opposite sign of dy" in caplog.text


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
def test_a_wrong_convention_is_named_with_the_result_that_mends_it(mistake, words, caplog):
    og.map_overlapping(lambda image1, image2: mistake(*search(image1, image2)), make_images(), [(0, 1)])
    (warning,) = caplog.messages
    assert words in warning
    mended = re.search("return `(.*)`", warning)[1]
    assert eval(mended, dict(zip(("dy", "dx"), mistake(5, 7), strict=True))) == (5, 7)


def test_a_function_for_8_bits_is_tried_too(caplog):
    og.map_overlapping(lambda a, b: -search(a.astype(int), b.astype(int)), make_images(), [(0, 1)])
    assert "opposite sign" in caplog.text


@pytest.mark.parametrize("tile", [None, 6])
def test_four_arguments_get_nan_and_lose_the_vectors_that_it_spoils(tile, caplog):
    seen = []

    def with_masks(image1, image2, valid1, valid2):
        seen.append(np.array_equal(np.isnan(image2), ~valid2))
        return search(image1, image2)

    found = match(with_masks, tile=tile)
    assert all(seen)
    assert_right(found, share=0.4)
    assert found["dx"].min() == found["dx"].max() == 3
    (warning,) = caplog.messages
    assert "spoiled by NaN" in warning
    assert "within 16 px" in warning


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
