"""The search of the default kernel gives the peaks of the slow reference, for any chip and step."""

from functools import partial

import numpy as np
import pytest
from scipy import ndimage

from ogive import flags
from ogive.kernels import Multipass, _ncc_cpu
from ogive.kernels._multipass import short_search
from ogive.kernels._multipass.lattice import Image, Lattice, Search, Searcher

REFERENCE = partial(_ncc_cpu.match, fine=None, slow=True)
CELLS = (7, 9)


def make_pair(size):
    """Texture with a small mean that moves by (1, -2) px, with a flat corner and a masked band."""
    rng = np.random.default_rng(0)
    texture = ndimage.gaussian_filter(rng.standard_normal((size, size)), 1.0) + 0.1
    images = np.float32([texture, np.roll(texture, (1, -2), (0, 1)) + 0.1 * rng.standard_normal(texture.shape)])
    images[:, :60, :60] = 0
    valid = np.broadcast_to(np.abs(np.arange(size) - 110) > 9, texture.shape).copy()
    return [Image(image * valid, valid) for image in images]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("chip", "step", "limit", "spread"),
    [
        (32, 8, 5, 9),
        (64, 8, 8, 0),
        (32, 4, 4, 9),
        (16, 8, 17, 0),
        (32, 16, 5, 9),
        (32, 10, 5, 0),
        (21, 7, 3, 9),
        (17, 23, 5, 0),
        (16, 8, 2, 9),
    ],
)
def test_peaks_are_those_of_the_reference(chip, step, limit, spread) -> None:
    rng, pair, lattice = np.random.default_rng(1), make_pair(300), Lattice((30, 34), step, CELLS)
    wanted = rng.random(CELLS) < 0.8
    centre = rng.integers(-spread, spread + 1, (2, *CELLS)) * (rng.random(CELLS) < 0.4) if spread else None
    found, expected = (
        Searcher(engine, pair, lattice, wanted, chip, limit + spread, True).search(chip, Search(wanted, limit, centre))
        for engine in (short_search.match, REFERENCE)
    )
    assert np.isfinite(expected.quality[0]).sum() > 15
    assert flags.has(found.flag[~wanted], flags.NO_DATA).all()
    # The quadric takes all correlations below 0.1 as equal, so under such a peak rounding decides its vertex.
    has_vertex = ~(expected.quality[0] < 0.1)
    np.testing.assert_array_equal(found.flag[has_vertex], expected.flag[has_vertex])
    np.testing.assert_allclose(found.field[:, has_vertex], expected.field[:, has_vertex], atol=1e-3)
    np.testing.assert_allclose(found.quality, expected.quality, atol=1e-5, rtol=1e-4)


def test_a_cell_has_the_same_bits_alone_and_among_others() -> None:
    pair, lattice, every = make_pair(300), Lattice((60, 34), 8, CELLS), np.ones(CELLS, bool)
    centre = np.random.default_rng(1).integers(-3, 4, (2, *CELLS))

    def search(cells):
        return Searcher(short_search.match, pair, lattice, cells, 32, 8, True).search(32, Search(cells, 5, centre))

    whole = search(every)
    assert whole.valid.mean() > 0.5
    for k in range(0, every.size, 5):
        cell = np.arange(every.size).reshape(CELLS) == k
        for alone, among in zip(search(cell), whole, strict=True):
            np.testing.assert_array_equal(alone[..., cell], among[..., cell])


@pytest.mark.slow
def test_the_default_kernel_never_enters_the_general_engine(monkeypatch) -> None:
    monkeypatch.delattr(_ncc_cpu, "match")
    kernel = Multipass(max_shift=32, backend="numba")
    windows = [np.pad(image.pixels, kernel.halo()) for image in make_pair(200)]
    answers = kernel.match(*(kernel.prepare(window, window != 0) for window in windows))
    assert np.nanmedian(answers["dx"]) == pytest.approx(-2, abs=0.02)
