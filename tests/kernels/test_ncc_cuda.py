"""The CUDA source of NCC gives the answers of the CPU's code: run on the CPU, and with `-m gpu` on a card.

`make gpu` runs this file on machines that lack the geographic packages, and so without `conftest.py`.
"""

import functools
import itertools
import os
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray

from ogive import flags
from ogive.kernels import NCC, enhance
from ogive.kernels._gpu import ncc, probe, search
from ogive.kernels._gpu.scenes import Layout, Scenes, Window
from support import long
from support.backends import on
from support.cuda import Cpu
from support.synthetic.pairs import truth_pair

cached_pair = functools.cache(truth_pair)


@pytest.fixture(params=["cpu", pytest.param("card", marks=pytest.mark.gpu)])
def device(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Asked for by name, the tests fail without a card; else they are left out."""
    if request.param == "cpu":
        return Cpu()
    if "gpu" not in request.config.getoption("markexpr"):
        pytest.skip("needs a CUDA device: pytest -m gpu")
    card = probe.card()
    if os.environ.get("OGIVE_CHECKS_MEMORY"):
        # The memory checker sees no access beside an array that lies within a pool.
        cuda = card._cupy.cuda
        unpooled = SimpleNamespace(malloc=lambda size: cuda.MemoryPointer(cuda.Memory(size), 0), total_bytes=int)
        monkeypatch.setattr(card, "_pool", unpooled)
    return card


def match(kernel: NCC, one: Any, two: Any, valid1: Any, valid2: Any) -> dict[str, NDArray[Any]]:
    return kernel.match(kernel.prepare(one, valid1), kernel.prepare(two, valid2))


def white(shape: tuple[int, int], holes: float, seed: int = 0) -> list[NDArray[Any]]:
    """Two related images of noise and their masks."""
    rng = np.random.default_rng(seed)
    one = rng.standard_normal(shape).astype(np.float32)
    two = np.roll(one, (1, -2), (0, 1)) + 0.5 * rng.standard_normal(shape).astype(np.float32)
    valid = [rng.random(shape) >= holes for _ in range(2)]
    if holes:
        valid[0][: shape[0] // 3, : shape[1] // 2] = False
    return [np.where(valid[0], one, 0), valid[0], np.where(valid[1], two, 0), valid[1]]


GEOMETRIES = [(16, 3, 8), (8, 5, 8), (12, 2, 8), (9, 3, 5), (15, 4, 5), (10, 3, 16)]
HOLES = [0.0, 0.003, 0.03, 0.2, 0.6]
FILTERS = ["none", "high_pass", "wallis", "orientation"]


@pytest.mark.slow
@pytest.mark.parametrize("seed", [*range(6), *long(*range(6, 15))])
def test_it_agrees_with_the_reference_whatever_the_holes(device, seed) -> None:
    geometry, holes, name = (choices[seed % len(choices)] for choices in (GEOMETRIES, HOLES, FILTERS))
    slow = NCC(*geometry, name, "quadric", min_correlation=0.0, max_peak_ratio=1.0, backend="reference")
    kernel = on(device, slow)
    size = 2 * kernel.halo() + 3 * kernel.step
    one, valid1, two, valid2 = white((size, size), holes, seed)
    got, expected = (k.match(k.prepare(one, valid1), k.prepare(two, valid2)) for k in (kernel, slow))
    np.testing.assert_array_equal(got["flag"], expected["flag"])
    for name, tolerance in (("corr", 1e-5), ("snr", 1e-4), ("peak_ratio", 1e-4), ("dy", 1e-4), ("dx", 1e-4)):
        np.testing.assert_allclose(got[name], expected[name], rtol=1e-5, atol=tolerance, err_msg=name)


def stream(kernel: NCC, cells: tuple[int, int], clouds: bool) -> list[NDArray[Any]]:
    """The sheared margin of a winding stream, with noise that small chips do not bear in one corner; and masks."""
    pair, halo = cached_pair("P1", 384), kernel.halo()
    height, width = (2 * halo + n * kernel.step for n in cells)
    images = [
        np.pad(im, 100, "reflect")[210 - halo :, 220 - halo :][:height, :width] for im in (pair.image1, pair.image2)
    ]
    y, x = np.indices((height, width)) - halo
    noise = (y + x < 20) * np.random.default_rng(0).normal(0, 600, y.shape)
    masks = [(np.hypot(y - v, x - u) > 16) | (not clouds) for v, u in ((0, 50), (45, 10))]
    return [images[0].astype(np.float32), (images[1] + noise).astype(np.float32), *masks]


def agree(got: dict[str, NDArray[Any]], expected: dict[str, NDArray[Any]]) -> None:
    assert {name: values.dtype for name, values in got.items()} == {n: values.dtype for n, values in expected.items()}
    assert np.isfinite(expected["dy"]).mean() > 0.4
    for name, values in expected.items():
        tolerance = {"rtol": 0.01} if name.endswith("_error") else {"atol": 1e-4}
        np.testing.assert_allclose(got[name], values, **tolerance, err_msg=name)


WAYS = {
    "quadric": NCC(32, 8, refine="quadric"),
    "translation": NCC(32, 8),
    "hardly sheared": NCC(16, 8, 4),
    "fixed": NCC(24, 8, 12, refine="fixed"),
    "affine": NCC(32, 8, refine="affine"),
    "curved": NCC(48, 8, 16),
    "odd": NCC(21, 8, 7),
    "too large for shared memory": NCC(112, 8, 16),
    "several chips": NCC((8, 16, 32), 8),
    "coarse to fine": NCC(32, 12, coarse=4),
    "two filters": NCC(32, 8, search_enhance="band_pass"),
}


@pytest.mark.long
@pytest.mark.parametrize("way", WAYS)
def test_it_finds_what_numba_finds(device, way) -> None:
    kernel = replace(WAYS[way], backend="numba")
    for clouds in (False, True):
        images = stream(kernel, (7, 9), clouds)
        agree(match(on(device, kernel), *images), match(kernel, *images))


@pytest.mark.slow
def test_it_searches_round_priors_as_numba_does(device) -> None:
    kernel = NCC(32, 4, prior=9, backend="numba")
    first, second, *masks = stream(kernel, (6, 7), clouds=True)
    scenes = kernel.prepare(first, masks[0]), kernel.prepare(second, masks[1])
    prior = np.random.default_rng(1).uniform(0, 3, (2, 14, 15)).astype(np.float32)
    prior[:, 5, 5], prior[:, 8, 9] = np.nan, -9
    got = on(device, kernel).match(*scenes, prior)
    agree(got, kernel.match(*scenes, prior))
    assert got["flag"][1, 1] & flags.PRIOR_MISSING


@pytest.mark.slow
def test_it_stacks_pairs_as_numba_does(device) -> None:
    kernel = NCC((16, 32), 8, refine="quadric", backend="numba")
    first, second, *masks = stream(kernel, (6, 7), clouds=True)
    pairs = [(kernel.prepare(first, a), kernel.prepare(second, b)) for a, b in (masks, masks[::-1], masks[:1] * 2)]
    agree(on(device, kernel).match_stack(pairs), kernel.match_stack(pairs))


@pytest.mark.slow
def test_unfiltered_bright_snow_is_matched_as_the_reference_does(device) -> None:
    """A mean of 10,000 and a deviation of 30 on one side, dark ground on the other; their edge has no one answer."""
    kernel = NCC(32, 8, 8, "none", "quadric", max_peak_ratio=1.0, backend="numba")
    for clouds in (False, True):
        *images, valid1, valid2 = stream(kernel, (4, 14), clouds)
        snow = [
            (im - 8000) * np.float32(30 / 800) + np.float32(10_000) * (np.arange(im.shape[1]) < 95) for im in images
        ]
        expected = match(replace(kernel, backend="reference"), *snow, valid1, valid2)
        for fast in (kernel, on(device, kernel)):
            got = match(fast, *snow, valid1, valid2)
            agree(*({n: np.delete(v, range(6, 12), 1) for n, v in found.items()} for found in (got, expected)))


@pytest.mark.slow
def test_the_high_pass_has_the_bits_of_the_cpu(device) -> None:
    image, _, valid, _ = stream(NCC(), (2, 5), clouds=True)
    image[:30, :40] = 1234.5
    image[50, 60:62] = np.inf, np.nan
    with device.turn():
        scenes = Scenes(device, [Window(image, valid, needs_high_pass=True)], Layout(*image.shape, *[0] * 6))
        filtered, counts = device.get(scenes.images)[0], device.get(scenes.counts)[0]
    valid &= np.isfinite(image)
    np.testing.assert_array_equal(filtered, np.where(valid, enhance.high_pass(image, valid)[0], np.nan))
    np.testing.assert_array_equal(counts[1:, 1:], (~valid).cumsum(0).cumsum(1))


AT_ONCE = {
    "default": NCC(16, 7),
    "priors": NCC(16, 4, prior=9),
    "stacks": NCC((16, 24), 7, refine="quadric"),
    "coarse to fine": NCC(16, 12, coarse=2, refine="quadric"),
    "two filters": NCC(16, 7, search_enhance="band_pass"),
    "unfiltered": NCC(16, 7, enhance="none"),
}


@pytest.mark.slow
@pytest.mark.parametrize("way", ["default", "priors", "stacks", *long(*list(AT_ONCE)[3:])])
def test_layers_at_once_have_the_bits_of_single_ones(device, way) -> None:
    kernel = on(device, AT_ONCE[way])
    first, second, *masks = stream(kernel, (2, 3), clouds=True)
    windows = {7: (first, masks[0]), 2: (second, masks[1]), 4: (np.roll(first, 1, 0), np.ones_like(masks[0]))}
    pairs = list(itertools.combinations(windows, 2))
    layers = [pairs[:2], pairs[1:]] if way == "stacks" else [[pair] for pair in pairs]
    shape = (2, 2 + 2 * kernel.margin, 3 + 2 * kernel.margin)
    priors = [np.full(shape, k, np.float32) if way == "priors" else None for k in range(len(layers))]
    together = kernel.match_on_gpu(windows, layers, priors)
    assert np.isfinite(together["dx"]).any()
    for k, layer in enumerate(layers):
        scenes = [[kernel.prepare(*windows[scene]) for scene in pair] for pair in layer]
        alone = kernel.match_stack(scenes) if way == "stacks" else kernel.match(*scenes[0], priors[k])
        assert alone.keys() == together.keys()
        for name, values in alone.items():
            np.testing.assert_array_equal(together[name][k], values, err_msg=name, strict=True)


SMALL = NCC((16, 24), 7, 8, backend="numba")


def bits(device: Any, kernel: NCC = SMALL) -> bytes:
    answers = match(on(device, kernel), *stream(kernel, (3, 6), clouds=True))
    assert np.isfinite(answers["dx_error"]).any()
    return b"".join(values.tobytes() for values in answers.values())


@pytest.mark.slow
@pytest.mark.parametrize(
    "limit", [(ncc, "SEARCH_BYTES", 1), (search, "SQUARE", 4), (ncc, "SHARED_FLOATS", 0)], ids=lambda limit: limit[1]
)
def test_how_the_work_is_cut_up_changes_no_bit(device, monkeypatch, limit) -> None:
    expected = bits(device)
    monkeypatch.setattr(ncc, "APART", 2)
    monkeypatch.setattr(*limit)
    assert bits(device) == expected


@pytest.mark.long
def test_eight_threads_give_one_answer(device) -> None:
    expected = bits(device)
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(bits, [device] * 8)) == {expected}


@pytest.mark.long
@pytest.mark.parametrize("kernel", [SMALL, NCC(48, 7, 16, refine="affine")], ids=["translation", "affine"])
def test_the_order_of_the_threads_changes_no_bit(kernel) -> None:
    assert bits(Cpu(backwards=True), kernel) == bits(Cpu(), kernel)
