"""Narrow, fast trunks, on which whole chips follow the margins or the standing relief."""

import warnings

import numpy as np
import pytest
import rasterio
from scipy import ndimage

from ogive.kernels import Multipass
from support import long

pytestmark = pytest.mark.slow
SIZE = 192
PIXEL_SPEED = 60 * 365.25 / 11
"""The speed of Jakobshavn's ice that moves by a pixel in one repeat [m/yr]."""


def read(path):
    with rasterio.open(path) as file:
        return file.read(1, masked=True).astype(np.float32).filled(np.nan)


def match(images, kernel):
    windows = [np.pad(np.float32(image), kernel.halo(), constant_values=np.nan) for image in images]
    return kernel.match(*(kernel.prepare(window, np.isfinite(window)) for window in windows), 32)


def count(answers, truth, cells):
    """Return the right vectors among the cells, and those that read under 0.3 of the truth (dx + i dy)."""
    found = (answers["dx"] + 1j * answers["dy"])[cells] / truth[cells]
    return np.array([((abs(found - 1) < 0.6) & (abs(found) > 0.7)).sum(), (abs(found) < 0.3).sum()])


def make_trunk(texture, width, standing, angle):
    """Return two images of a trunk that speeds up from 3 to 6 px, and its displacement at the cells.

    Of the variance of its texture, 40 % is new in the second image, and the share `standing` does not move.
    """
    y, x = np.indices((SIZE, SIZE)) - SIZE / 2
    direction = np.exp(1j * np.radians(angle))
    turned = (x + 1j * y) / direction
    across = turned.imag / (width / 2)
    is_ice = abs(across) < 1
    shift = is_ice * (1 - across**4) * (4.5 + 1.5 * np.clip(turned.real / 48, -1, 1)) * direction
    surface = texture[::-1, ::-1]
    places = [y + SIZE / 2 - shift.imag, x + SIZE / 2 - shift.real]
    moved = ndimage.map_coordinates(surface, places, mode="reflect")
    images = []
    for moving, new in ((surface, texture.T), (moved, np.roll(texture.T, (70, 50), (0, 1)))):
        ice = np.sqrt(0.6 - standing) * moving + np.sqrt(standing) * texture + np.sqrt(0.4) * new
        images.append(np.where(is_ice, 0.7 * ice, 0.8 * texture + 0.6 * new))
    return images, shift[4::8, 4::8]


def read_texture(path):
    ice = read(path)[:176, 128:]
    ice = np.pad(np.nan_to_num(ice, nan=np.nanmean(ice)), ((0, 16), (0, 64)), mode="reflect")
    return ice - ndimage.gaussian_filter(ice, 6)


@pytest.mark.parametrize(
    ("image", "width", "standing"), [("2009/images/20090702", 40, 0.05), *long(("2011/images/20110515", 56, 0.1))]
)
def test_a_narrow_trunk_of_real_texture_is_measured(data, image, width, standing):
    texture = read_texture(data / f"outlets/jakobshavn_{image}.tif")
    totals = np.zeros((2, 2), int)
    n_cells = 0
    for angle in (10, 50, 115):
        images, truth = make_trunk(texture, width, standing, angle)
        is_fast = abs(truth) > 2.5
        n_cells += is_fast.sum()
        totals += [count(match(images, Multipass(half_chips=on)), truth, is_fast) for on in (True, False)]
    (right, stuck), (right_without, stuck_without) = totals
    assert right > 0.5 * n_cells
    assert right > 1.3 * right_without
    assert stuck < 0.85 * stuck_without


@pytest.mark.long
@pytest.mark.real("outlets/jakobshavn_2009/autorift.npz")
def test_jakobshavn_keeps_its_melt_season(data):
    folder = data / "outlets/jakobshavn_2009"
    peer = dict(np.load(folder / "autorift.npz"))
    with warnings.catch_warnings(action="ignore", category=RuntimeWarning):  # cells without a vector
        usual = (np.nanmedian(peer["vx"], 0) - 1j * np.nanmedian(peer["vy"], 0)) / PIXEL_SPEED
    with rasterio.open(folder / "zones.tif") as zones:
        is_trunk = (zones.read() == 3).all(0)[4::8, 4::8] & (abs(usual) > 2.5)
    files = sorted((folder / "images").glob("*.tif"))[3:10]  # 19 May to 24 July
    images = [read(file) for file in files]
    right, stuck = sum(count(match(images[k : k + 2], Multipass()), usual, is_trunk) for k in range(6))
    assert right > 272  # autoRIFT's count
    assert stuck < 0.1 * right


def test_half_chips_leave_even_flow_as_it_is():
    rng = np.random.default_rng(0)
    first = ndimage.gaussian_filter(rng.normal(size=(SIZE, SIZE)), 1.2)
    images = [image + 0.2 * rng.normal(size=image.shape) for image in (first, np.roll(first, 4, 1))]
    with_halves, without = (match(images, Multipass(half_chips=on)) for on in (True, False))
    assert np.isfinite(without["dx"]).mean() > 0.8
    np.testing.assert_equal(with_halves, without)
