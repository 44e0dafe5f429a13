"""The whole-pixel search of NCC gives the reference's answer, and the same bits in any company.

What every kernel must do is in test_kernels.py.
"""

from dataclasses import replace
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from numpy.typing import NDArray

from ogive.kernels import NCC, _ncc_cpu
from ogive.kernels._correlation import direct, sweep
from ogive.kernels._correlation import search as _search
from ogive.kernels._correlation.geometry import Pass
from ogive.track.blocks import OUTPUTS
from support.matching import match

# Chips even, odd, one more and one less than a power of two; windows apart and overlapping.
DENSE = [NCC(chip=c, search=r, step=1) for c, r in ((9, 4), (65, 2), (31, 3), ((9, 15), 3))]
SPARSE = [NCC(chip=c, search=r, step=s) for c, r, s in ((16, 12, 112), (8, 4, 80), (15, 5, 85), ((8, 16), 6, 96))]


def plain(kernel: NCC) -> NCC:
    """No filter and no threshold: a value on either side of one is no disagreement."""
    return replace(kernel, enhance="none", refine="quadric", min_correlation=0.0, max_peak_ratio=1.0, backend="numba")


def windows(kernel: NCC, cells: tuple[int, int], seed: int, holes: float = 0.0) -> list[NDArray[Any]]:
    """Two related images of white noise and their masks: single pixels and one block."""
    rng = np.random.default_rng(seed)
    shape = tuple(2 * kernel.halo() + n * kernel.step for n in cells)
    one = rng.standard_normal(shape).astype(np.float32)
    two = np.roll(one, (1, -1), (0, 1)) + np.float32(0.5) * rng.standard_normal(shape).astype(np.float32)
    valid = [rng.random(shape) >= holes for _ in range(2)]
    if holes:
        y, x = rng.integers(0, shape[0]), rng.integers(0, shape[1])
        valid[1][y : y + 9, x : x + 12] = False
    return [one, two, *valid]


def find_peaks(kernel: NCC, images: list[NDArray[Any]]) -> NDArray[np.float32]:
    """The peaks of all cells with the smallest chip."""
    first, second = (kernel.prepare(im, v).search for im, v in zip(images[:2], images[2:], strict=True))
    wanted = np.ones((len(kernel.chips), *kernel._cells(first.image)), bool)
    search = _search.PairSearch(_search.Pair(first, second), Pass(kernel.search, wanted), kernel._rules(1))
    return search.find_peaks(0, wanted[0], wanted[0])


# --- the same answer ---


@pytest.mark.slow
@settings(max_examples=25)
@given(
    kernel=st.sampled_from([*DENSE, *SPARSE]), seed=st.integers(0, 10**6), holes=st.sampled_from([0, 0.001, 0.03, 0.3])
)
@pytest.mark.guard
def test_dense_and_sparse_grids_agree_with_the_reference(kernel, seed, holes) -> None:
    kernel = plain(kernel)
    images = windows(kernel, (3, 4), seed, holes)
    got, expected = (match(k, *images) for k in (kernel, replace(kernel, backend="reference")))
    np.testing.assert_array_equal(got["flag"], expected["flag"])
    for name, tolerance in (("corr", 1e-5), ("snr", 1e-4), ("peak_ratio", 1e-4), ("dy", 1e-4), ("dx", 1e-4)):
        np.testing.assert_allclose(got[name], expected[name], rtol=1e-5, atol=tolerance, err_msg=name)
    if not holes:
        assert np.isfinite(expected["corr"]).any()


@pytest.mark.slow
@pytest.mark.parametrize("kernel", [DENSE[2], SPARSE[0]], ids=["dense", "sparse"])
def test_a_faint_chip_beside_a_bright_edge_keeps_its_correlation(kernel) -> None:
    """Products of a bright part of the window are a hundred times the chip's own, and must not leak into its."""
    kernel = plain(kernel)
    one, two, *valid = windows(kernel, (1, 1), seed=2)
    first = kernel.halo() + (kernel.step - kernel.chip) // 2
    for image in (one, two):
        image[:, first + kernel.chip + kernel.search // 2 :] *= 100
        image[: first - kernel.search // 2] += 1000
    expected = match(replace(kernel, backend="reference"), one, two, *valid)
    got = match(kernel, one, two, *valid)
    assert expected["corr"] > 0.8
    for name in ("corr", "dy", "dx", "peak_ratio"):
        np.testing.assert_allclose(got[name], expected[name], rtol=0, atol=1e-4, err_msg=name)


# --- the same bits ---


@pytest.mark.slow
@pytest.mark.parametrize("kernel", [*DENSE, *SPARSE], ids=str)
def test_a_point_has_the_same_bits_in_any_company(kernel) -> None:
    """Many points, and every cut of them."""
    kernel, (ny, nx) = plain(kernel), ((40, 230) if kernel.step == 1 else (7, 11))
    images = windows(kernel, (ny, nx), seed=4, holes=2e-5)
    whole = match(kernel, *images)
    assert np.isfinite(whole["dy"]).mean() > 0.5
    rng = np.random.default_rng(0)
    for _ in range(4):
        y, x = rng.integers(0, (ny - 1, nx - 1))
        h, w = rng.integers(1, (ny - y + 1, nx - x + 1))
        s, margin = kernel.step, 2 * kernel.halo()
        cut = np.s_[y * s : (y + h) * s + margin, x * s : (x + w) * s + margin]
        part = match(kernel, *(np.ascontiguousarray(im[cut]) for im in images))
        for name in OUTPUTS:
            assert part[name].tobytes() == whole[name][y : y + h, x : x + w].tobytes(), name


@pytest.mark.slow
@pytest.mark.parametrize("kernel", [DENSE[2], SPARSE[0]], ids=["dense", "sparse"])
def test_a_mask_changes_no_bit_of_the_points_that_do_not_see_it(kernel) -> None:
    kernel = plain(kernel)
    one, two, every, _ = windows(kernel, (40, 50) if kernel.step == 1 else (9, 10), seed=5)
    # Enough for about every third chip to see one.
    holes = np.random.default_rng(1).random(one.shape) < (1 / 8000 if kernel.step == 1 else 1 / 700)
    clear, masked = match(kernel, one, two, every, every), match(kernel, one, two, ~holes, every)
    touched = masked["valid_fraction"] < 1
    assert 0.05 < touched.mean() < 0.7
    for name in OUTPUTS:
        assert masked[name][~touched].tobytes() == clear[name][~touched].tobytes(), name
    assert (masked["corr"][touched] != clear["corr"][touched]).all()


@pytest.mark.slow
def test_flat_and_constant_chips_have_no_correlation() -> None:
    for kernel in (plain(DENSE[2]), plain(SPARSE[0])):
        images = windows(kernel, (2, 3), seed=7)
        for k in range(2):
            spoiled = [np.full_like(im, 0.3) if i == k else im for i, im in enumerate(images)]
            assert (find_peaks(kernel, spoiled)[2:5] == 0).all()


# --- blocks of several widths, and chips that are searched only where they are needed ---


@pytest.mark.parametrize("holes", [0.0, 0.002])
@pytest.mark.parametrize(("chip", "step"), [(32, 12), (32, 10), (21, 5), (24, 12), (22, 20), (11, 11), (15, 7)])
def test_chips_that_end_within_a_cell_agree_with_the_reference(chip: int, step: int, holes: float) -> None:
    kernel = plain(NCC(chip, 2, step))
    images = windows(kernel, (2, 10), chip, holes)
    got, expected = (match(k, *images) for k in (kernel, replace(kernel, backend="reference")))
    np.testing.assert_array_equal(got["flag"], expected["flag"])
    for name in ("corr", "snr"):
        np.testing.assert_allclose(got[name], expected[name], atol=1e-4, equal_nan=False)


@pytest.mark.slow
def test_large_chips_find_the_same_when_they_are_searched_everywhere(monkeypatch) -> None:
    kernel = NCC((16, 32, 64), 4, 8, backend="numba")
    noise = np.random.default_rng(0).standard_normal((3, *2 * [2 * kernel.halo() + 320])).astype("f4")
    scenes = [noise[0], np.roll(noise[0], 1, 1), np.roll(noise[0], 1, 1)]
    scenes[1][150:200, 150:200], scenes[2][330:380, 300:350] = noise[1:, :50, :50]

    def both_pairs() -> list[Any]:
        last, *others = (kernel.prepare(scene, np.ones(scene.shape, bool)) for scene in scenes)
        return [kernel.match(first, last) for first in others]

    sparing = both_pairs()
    assert {16, 32, 64} <= set(sparing[1]["chip"].flat)
    monkeypatch.setattr(_ncc_cpu, "erode", lambda settled, *_, **__: np.zeros_like(settled))
    np.testing.assert_equal(sparing, both_pairs())


def with_patches_of_noise(kernel: NCC, cells: tuple[int, int]) -> list[NDArray[Any]]:
    """Images in which small chips fail here and there."""
    images = windows(kernel, cells, seed=8)
    y, x = np.indices(images[0].shape)
    images[1] = np.where((y % 90 < 30) & (x % 110 < 40), images[0][::-1, ::-1], images[1])
    return images


@pytest.mark.parametrize(("chips", "step"), [((16, 32, 64), 8), ((32, 64), 32), ((16, 36), 8)], ids=str)
def test_no_bit_depends_on_which_sums_are_shared(chips, step, monkeypatch) -> None:
    kernel = NCC(chips, 5, step, "none", "quadric", backend="numba")
    images = with_patches_of_noise(kernel, (12, 40))
    images[2][:, :70] = images[3][-90:] = False
    expected = match(kernel, *images)
    assert set(chips[:2]) <= set(expected["chip"].flat)
    monkeypatch.setattr(sweep, "_CACHE_BYTES", 1)
    for forecast in ((-9.0, 9.0), (9.0, 0.0)):  # hardly any chip fails; every chip fails
        monkeypatch.setattr(_search, "Fallback", lambda *given, forecast=forecast: direct.Fallback(*forecast, given[2]))
        np.testing.assert_equal(match(kernel, *images), expected)


def test_larger_chips_are_searched_in_the_sweep_of_the_smallest_and_only_near_its_failures() -> None:
    kernel = NCC((16, 32, 64), 5, 8, "none", "quadric", backend="numba")
    images = with_patches_of_noise(kernel, (30, 40))
    pair = _search.Pair(*(kernel.prepare(image, images[2]).search for image in images[:2]))
    every = np.ones((3, *kernel._cells(pair.first.image)), bool)
    search = _search.PairSearch(pair, Pass(5, every), kernel._rules(1))
    search.find_peaks(0, every[0], every[0])
    inner = np.s_[kernel.margin : -kernel.margin]
    taken = match(kernel, *images)["chip"]
    assert (taken == 32).sum() > 20
    assert search._done[1, inner, inner][taken == 32].mean() > 0.9
    assert search._done[1].mean() < 0.5


@pytest.mark.slow
@settings(max_examples=10)
@given(
    geometry=st.sampled_from([((8, 16), 8, 3), (16, 12, 6), (20, 20, 2), (9, 3, 9)]),
    spread=st.sampled_from([0, 2, 12]),
    seed=st.integers(0, 10**6),
)
def test_straight_borders_and_any_priors_give_the_answer_of_the_reference_in_any_company(
    geometry, spread, seed
) -> None:
    """Chips are whole or cut, and so are their windows; blocks lie in a mask, beside it, and on its rim."""
    (chip, step, search), rng = geometry, np.random.default_rng(seed)
    kernel = plain(NCC(chip, search, step, prior=12))
    images = windows(kernel, (3, 5), seed)
    for valid in images[2:]:
        y, x = kernel.halo() + rng.integers(-search, 2 * step, 2)
        valid[:y, :x] = valid[: y - step] = False
    prior = rng.integers(-spread, spread + 1, (2, 3 + 2 * kernel.margin, 5 + 2 * kernel.margin)).astype(np.float32)

    def matched(k: NCC, skip: int = 0) -> dict[str, NDArray[Any]]:
        cut = [np.ascontiguousarray(image[:, skip * step :]) for image in images]
        return k.match(k.prepare(cut[0], cut[2]), k.prepare(cut[1], cut[3]), prior[..., skip:])

    got, expected = matched(kernel), matched(replace(kernel, backend="reference"))
    np.testing.assert_array_equal(got["flag"], expected["flag"])
    for name in ("corr", "snr", "peak_ratio"):
        np.testing.assert_allclose(got[name], expected[name], atol=1e-4, err_msg=name)
    np.testing.assert_equal(matched(kernel, 2), {name: values[:, 2:] for name, values in got.items()})


# --- round priors ---


@pytest.mark.parametrize("holes", [0.0, 0.02])
def test_priors_at_their_limit_along_one_axis_and_different_along_the_other(holes: float) -> None:
    """The common window of several cells must not leave the image on the side of their common prior."""
    kernel = NCC(chip=8, search=2, step=8, prior=4, enhance="none", refine="quadric", backend="numba")
    images = windows(kernel, (3, 4), seed=3, holes=holes)
    prior = np.full((2, 3, 4), -4, np.float32)
    prior[0] = np.array([-4, 0, 4, 1], np.float32)
    for one in (prior, prior[::-1], -prior, -prior[::-1]):
        answers = []
        for backend in ("numba", "reference"):
            chosen = replace(kernel, backend=backend)
            prepared = [chosen.prepare(im, v) for im, v in zip(images[:2], images[2:], strict=True)]
            answers.append(chosen.match(*prepared, np.ascontiguousarray(one)))
        np.testing.assert_array_equal(*(answer["flag"] for answer in answers))
        for name in ("dy", "dx", "corr"):
            np.testing.assert_allclose(*(answer[name] for answer in answers), atol=2e-4, err_msg=name)


def test_a_coarse_pass_before_a_narrow_search_stays_within_it() -> None:
    kernel = plain(NCC(chip=16, search=3, step=8, coarse=4))
    found = match(kernel, *windows(kernel, (3, 4), seed=1))
    assert (np.rint(found["dy"]) == 1).all()
    assert (np.rint(found["dx"]) == -1).all()
