"""Two real Sentinel-2 images with a real shift between them: the same band, ten days apart, one with cloud.

The shift is known from outside: the data's notes give (dy, dx) = (1.755, -0.55) px as the median over 256 px windows,
from plain cross-correlation of untapered windows (skimage `phase_cross_correlation` without normalisation, reference
8 June, moved 29 May). It returns what must be added to the earlier image, so it has the sign of our (dy, dx): where a
feature of image 1 is found in image 2. Untapered windows pull a shift towards zero, see `test_the_published_shift`.
"""

from pathlib import Path

import numpy as np
import pytest
import xarray as xr
from numpy.typing import NDArray

import ogive as og
from ogive import filters, flags
from ogive.core import grid
from ogive.scenes.local import local_items
from ogive.scenes.sensors import scene_geobox
from ogive.validate._scores import nmad

pytestmark = [pytest.mark.slow, pytest.mark.real]
PUBLISHED = np.array([1.755, -0.55])
CELL, WINDOW = 32, 256


@pytest.fixture(scope="module")
def cube(data: Path) -> xr.Dataset:
    items = local_items(data / "imagery/s2_berlin_arosics_2016", relative_orbit=122)
    cube = og.open_cube(items, "nir")
    first, second = (scene_geobox(item, "nir") for item in items)
    # Two extents, one pixel lattice: the common area is cut out of both, nothing is resampled.
    assert first != second
    assert not cube["resampled"].any()
    assert dict(cube.sizes) == {"time": 2, "y": 2703, "x": 1856}
    return cube.load()


@pytest.fixture(scope="module")
def velocity(cube: xr.Dataset) -> xr.Dataset:
    pairs = og.make_pairs(cube, days=(5, 15))
    assert len(pairs) == 1
    raw = og.track(cube, pairs, og.NCC(chip=64, search=6, step=CELL, min_correlation=0.35))
    return filters.local_median(raw).isel(mid_date=0).compute()


def displacements(velocity: xr.Dataset) -> NDArray[np.float64]:
    """(2, y, x): dy positive down and dx [px]."""
    pixel = 10.0 * grid.YEAR_DAYS / float(velocity["date_dt"])
    return np.stack([-velocity["vy"].values, velocity["vx"].values]).astype(np.float64) / pixel


def windows(cube: xr.Dataset, velocity: xr.Dataset) -> list[tuple[NDArray[np.float32], ...]]:
    """Windows that are wholly inside both images, half of whose cells are valid: two images and our displacements."""
    moved = displacements(velocity)
    out = []
    for y in range(0, cube.sizes["y"] - WINDOW, WINDOW // 2):
        for x in range(0, cube.sizes["x"] - WINDOW, WINDOW // 2):
            a, b = cube["image"].values[:, y : y + WINDOW, x : x + WINDOW]
            cells = moved[:, y // CELL : (y + WINDOW) // CELL, x // CELL : (x + WINDOW) // CELL]
            if np.isfinite(a).all() and np.isfinite(b).all() and np.isfinite(cells[0]).mean() > 0.5:
                out.append((a, b, cells))
    assert len(out) > 100
    return out


def phase_correlation(a: NDArray[np.float32], b: NDArray[np.float32]) -> tuple[float, float]:
    """(dy, dx) from a to b to a hundredth of a pixel: tapered, normalised spectrum, peak by a dense Fourier sum."""
    taper = np.hanning(len(a))[:, None] * np.hanning(len(a))
    spectrum = np.fft.fft2((b - b.mean()) * taper) * np.conj(np.fft.fft2((a - a.mean()) * taper))
    spectrum /= np.maximum(np.abs(spectrum), 1e-9)
    return peak_of(spectrum)


def peak_of(spectrum: NDArray[np.complex128]) -> tuple[float, float]:
    """Where the Fourier sum is largest within 3 px: first to a fifth of a pixel, then to a hundredth."""
    peak = np.zeros(2)
    for offsets in (np.arange(-15, 16) / 5, np.arange(-15, 16) / 100):
        down, right = (np.exp(2j * np.pi * np.outer(at + offsets, np.fft.fftfreq(WINDOW))) for at in peak)
        peak += offsets[[*divmod((down @ spectrum @ right.T).real.argmax(), offsets.size)]]
    return float(peak[0]), float(peak[1])


@pytest.mark.long
def test_the_shift_is_that_of_an_independent_method(cube: xr.Dataset, velocity: xr.Dataset) -> None:
    found = np.array([[*phase_correlation(a, b), *np.nanmedian(m, axis=(1, 2))] for a, b, m in windows(cube, velocity)])
    agree = (np.abs(found[:, :2] - PUBLISHED) < 0.5).all(1)
    assert agree.mean() > 0.9
    np.testing.assert_allclose(np.median(found[agree, 2:], 0), np.median(found[agree, :2], 0), atol=0.05)


def test_the_published_shift(velocity: xr.Dataset) -> None:
    """0.08 px from the published number in each axis, which carries a bias of its own.

    On exact shifts of the same texture its method is 0.02 to 0.03 px too small, ours less than 0.01 (below), and with a
    taper alone it gives (1.82, -0.63) on such windows.
    """
    dy, dx = displacements(velocity)
    assert np.isfinite(dy).mean() > 0.5
    middle = np.array([np.nanmedian(dy), np.nanmedian(dx)])
    np.testing.assert_allclose(middle, PUBLISHED, atol=0.12)
    np.testing.assert_allclose(middle, [1.830, -0.629], atol=0.02)
    assert nmad(dy) < 0.12
    assert nmad(dx) < 0.10


def test_clouds_are_flagged_rather_than_wrong(velocity: xr.Dataset) -> None:
    moved = displacements(velocity)
    valid = np.isfinite(moved[0])
    wrong = np.hypot(*(moved - np.nanmedian(moved, axis=(1, 2), keepdims=True)))[valid] > 1
    # A quarter of one image is cloud and a tenth of both is outside: about six tenths can be matched at all.
    assert 0.55 < valid.mean() < 0.75
    assert wrong.mean() < 0.005
    np.testing.assert_array_equal(flags.invalid(velocity["flag"].values), ~valid)


@pytest.mark.parametrize(("factor", "moved", "most"), [(2, (3, -1), 0.01), (2, (4, 0), 0.01), (4, (3, -5), 0.06)])
def test_exact_shifts_of_the_same_texture(cube: xr.Dataset, factor: int, moved: tuple[int, int], most: float) -> None:
    """Means over factor x factor pixels, taken `moved` pixels apart, are shifted by exactly moved / factor.

    Such means are aliased, more than a real sensor: at a quarter of a pixel the peak of a correlation then leans
    towards the whole pixel by 0.05. At halves and wholes it cannot lean.
    """
    fine = cube["image"].values[1]

    def coarse(dy: int, dx: int) -> NDArray[np.float32]:
        part = fine[100 - dy : 2500 - dy, 100 - dx : 1700 - dx]
        return part.reshape(2400 // factor, factor, 1600 // factor, factor).mean((1, 3)).astype(np.float32)

    kernel = og.NCC(chip=32, search=4, step=16)
    first, second = (kernel.prepare(image, np.isfinite(image)) for image in (coarse(0, 0), coarse(*moved)))
    found = kernel.match(first, second)
    assert np.isfinite(found["dy"]).mean() > 0.5
    middle = [np.nanmedian(found["dy"]), np.nanmedian(found["dx"])]
    np.testing.assert_allclose(middle, np.array(moved) / factor, atol=most)
