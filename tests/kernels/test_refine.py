"""Refinement on the images: every part against something slow and obvious, the whole on pairs of known displacement."""

import functools
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from numpy.typing import NDArray
from scipy import ndimage

from ogive.core._jit.simd import WIDTH
from ogive.kernels import NCC, enhance
from ogive.kernels._refinement import gradient as _strain
from ogive.kernels._refinement import icgn
from ogive.kernels._refinement import refine as _refine
from ogive.kernels._refinement.affine import SMALLEST
from ogive.kernels._refinement.icgn import planes
from ogive.kernels._refinement.refine import PIXELS, reach, refine
from ogive.kernels._refinement.scene import RefinementScene, gradients, prepare, spline
from support import long
from support.matching import cached_pair, neighbour_test, nmad
from support.synthetic.pairs import TruthPair, fractal_scene, uniform_field

EVEREST = Path("imagery", "everest_landsat7_20001030", "LE71400412000304SGS00_B4.tif")
STRAIN = ("dxdx", "dxdy", "dydx", "dydy")


def images_of(one: NDArray[Any], two: NDArray[Any], masks: Any = ()) -> icgn.Images:
    images = _refine._images(prepare(one), prepare(two))[0]
    return images._replace(valid1=masks[0], valid2=masks[1]) if masks else images


def scene_pair(size: int, field: Any, noise: float = 0.0, seed: int = 3) -> tuple[NDArray[Any], NDArray[Any]]:
    """A texture before and after a displacement given at the places of image 2 (exact for affine fields)."""
    scene = fractal_scene(size, seed=seed)
    y, x = np.mgrid[:size, :size].astype(float)
    rng = np.random.default_rng(seed)
    one, two = scene(y, x), scene(*field(y, x))
    return tuple((im + noise * rng.standard_normal(im.shape)).astype(np.float32) for im in (one, two))  # type: ignore[return-value]


def sheared(size: int, e: tuple[float, float, float, float], dy: float, dx: float) -> Any:
    """Where the things at (y, x) of image 2 were: the inverse of d(x) = (dy, dx) + e (x - centre)."""
    middle = (size - 1) / 2
    inverse = np.linalg.inv([[1 + e[3], e[2]], [e[1], 1 + e[0]]])

    def back(y: Any, x: Any) -> Any:
        v, u = y - middle - dy, x - middle - dx
        return inverse[0, 0] * v + inverse[0, 1] * u + middle, inverse[1, 0] * v + inverse[1, 1] * u + middle

    return back


# --- what is made once per scene ---


def test_gradients_are_exact_up_to_the_sixth_power_and_zero_at_the_edge() -> None:
    t = np.linspace(-1, 1, 41)
    image = np.add.outer(t**6 - t**3, 2 * t**5).astype(np.float32)
    gy, gx = gradients(image)
    h = t[1] - t[0]
    np.testing.assert_allclose(gy[3:-3], (h * (6 * t**5 - 3 * t**2))[3:-3, None] + 0 * image[3:-3], atol=3e-7)
    np.testing.assert_allclose(gx[:, 3:-3], (h * 10 * t**4)[None, 3:-3] + 0 * image[:, 3:-3], atol=3e-7)
    assert (gy[:3] == 0).all()
    assert (gy[-3:] == 0).all()
    assert (gx[:, :3] == 0).all()
    assert (gx[:, -3:] == 0).all()


def test_spline_coefficients_are_those_of_the_recursive_filter() -> None:
    image = np.random.default_rng(0).standard_normal((60, 70)).astype(np.float32)
    exact = ndimage.spline_filter(image.astype(float), 3, mode="mirror")
    assert np.abs(exact).max() > 5
    np.testing.assert_allclose(spline(image), exact, atol=1e-3)


# --- one chip ---


def slow_icgn(
    a: NDArray[Any], b: NDArray[Any], y0: int, x0: int, chip: int, start: Any, valid1: Any = None, valid2: Any = None
) -> tuple[float, float, float, int]:
    """The same registration in float64, with scipy's spline."""
    at = np.s_[y0 : y0 + chip, x0 : x0 + chip]
    gy, gx = (ndimage.correlate1d(a.astype(float), np.array([-1, 9, -45, 0, 45, -9, 1]) / 60, k)[at] for k in (0, 1))
    coefficients = ndimage.spline_filter(b.astype(float), 3, mode="mirror")
    y, x = np.mgrid[at].astype(float)
    dy, dx = start
    for _ in range(50):
        w = np.ones((chip, chip), bool)
        if valid1 is not None:
            w = valid1[at] & valid2[at[0].start + int(np.floor(dy)) :, at[1].start + int(np.floor(dx)) :][:chip, :chip]
        t = a[at][w] - a[at][w].mean()
        g = np.stack([gy[w] - gy[w].mean(), gx[w] - gx[w].mean()])
        sample = ndimage.map_coordinates(coefficients, [y + dy, x + dx], order=3, prefilter=False)[w]
        sample = sample - sample.mean()
        e = np.sqrt((t @ t) / (sample @ sample)) * sample - t
        p = np.linalg.solve(g @ g.T, g @ e)
        dy, dx = dy - p[0], dx - p[1]
        if p @ p < 1e-12:
            break
    return dy, dx, (sample @ t) / np.sqrt((t @ t) * (sample @ sample))


@pytest.mark.slow
@pytest.mark.parametrize(("chip", "holes"), [(7, 0.0), (16, 0.1), (21, 0.1), (32, 0.0)])
def test_one_chip_is_registered_as_by_the_slow_form(chip, holes) -> None:
    one, two = scene_pair(96, lambda y, x: (y - 2.3, x + 1.6), noise=0.1)
    rng = np.random.default_rng(chip)
    masks = [rng.random(one.shape) >= holes for _ in range(2)]
    images = images_of(one, two, masks)
    work, tried = planes(chip), 0
    for y0, x0 in rng.integers(12, 80 - chip, (20, 2)):
        start = (2.3 + rng.uniform(-0.4, 0.4), -1.6 + rng.uniform(-0.4, 0.4))
        expected = slow_icgn(one, two, y0, x0, chip, start, *(masks if holes else ()))
        got = icgn.icgn(images, holes > 0, (y0, x0, chip), *start, work)
        if got[3] == 0 and max(abs(expected[0] - start[0]), abs(expected[1] - start[1])) > 1:
            continue  # a small chip in noise may well walk away
        # The iteration stops early: within a fifth of the smallest error that a vector states, 0.0027 px.
        assert got[:2] == pytest.approx(expected[:2], abs=5.4e-4)
        assert got[2] == pytest.approx(expected[2], abs=5e-4)
        tried += 1
    assert tried >= 18


@pytest.mark.slow
def test_gain_and_offset_of_either_image_change_nothing() -> None:
    one, two = scene_pair(64, lambda y, x: (y - 0.3, x + 0.4), noise=0.05)
    answers = []
    for a, b in ((one, two), (300 * one + 9000, two), (one, 0.01 * two - 5), (one, -two)):
        found = icgn.icgn(images_of(a, b), False, (16, 16, 32), 0.0, 0.0, planes(32))
        answers.append(found[:4])
    assert answers[0][:2] == pytest.approx((0.3, -0.4), abs=0.02)
    assert answers[1] == pytest.approx(answers[0], abs=1e-4)
    assert answers[2] == pytest.approx(answers[0], abs=1e-4)
    # A negative is no match.
    assert answers[3][3] == 0 or answers[3][2] < 0.5


def test_failures_keep_the_start_and_say_so() -> None:
    one, two = scene_pair(64, lambda y, x: (y - 5.0, x))
    centre = 31.5

    def at(dy: float, a: NDArray[Any] = one, b: NDArray[Any] = two, chip: int = 32) -> dict[str, Any]:
        start = np.array([[dy]])
        return refine(prepare(a), prepare(b), start, 0 * start, start == dy, chip, centre=centre, step=8)

    assert at(4.6)["iterations"][0, 0] > 0
    assert at(4.6)["dy"][0, 0] == pytest.approx(5, abs=0.02)
    flat = np.full_like(one, 7)
    for failed in (at(15.5), at(np.nan), at(4.6, chip=0), at(4.6, a=flat), at(4.6, b=flat), at(4.6, chip=66)):
        assert failed["iterations"][0, 0] == 0
        assert all(np.isnan(failed[name][0, 0]) for name in ("corr", "dy_error", "dx_error", *STRAIN))
    assert at(15.5)["dy"][0, 0] == 15.5


@pytest.mark.slow
@pytest.mark.parametrize("e", [(0.01, -0.006, 0.004, 0.008), (-0.05, 0.03, 0.06, -0.04)])
def test_a_sheared_chip_samples_what_scipy_samples(e) -> None:
    image = np.random.default_rng(1).standard_normal((80, 80)).astype(np.float32)
    chip, y0, x0, dy, dx = 21, 28, 30, 1.37, -2.81
    work = planes(chip)
    icgn.warp(images_of(image, image)._replace(second=image), (y0, x0, chip), dy, dx, e, icgn.G, work)
    y, x = np.mgrid[:chip, :chip] - (chip - 1) / 2
    places = (y + y0 + 10 + dy + e[3] * y + e[2] * x, x + x0 + 10 + dx + e[1] * y + e[0] * x)
    expected = ndimage.map_coordinates(image.astype(float), places, order=3, prefilter=False)
    got = work[icgn.G, :chip, :chip]
    level = image[y0 + 1 + chip // 2, x0 - 2 + chip // 2]
    np.testing.assert_allclose(got + level, expected, atol=2e-5)


@pytest.mark.slow
def test_the_offset_of_a_deformed_chip_is_what_its_translation_is_off() -> None:
    size, chip, found = 128, 48, []
    y0, work = (size - chip) // 2, planes(chip)
    for e in ((0.0, 0.0, 0.0, 0.0), (0.004, -0.003, 0.002, 0.005), (-0.006, 0.004, 0.008, -0.002)):
        one, two = scene_pair(size, sheared(size, e, 0.2, -0.3))
        dy, dx, _, k, about, _ = icgn.icgn(images_of(one, two), False, (y0, y0, chip), 0.2, -0.3, work)
        assert k > 0
        off = icgn.offset(about, e, icgn.NO_BEND, work)
        assert np.matmul(e, icgn.leverage(about, work)) == pytest.approx(off, abs=1e-5)
        found.append((dy, dx, *off))
    still, *moved = np.array(found)
    assert (still[2:] == 0).all()
    for row in moved:
        assert np.abs(row[2:]).max() > 0.003
        # To first order, so the rest is of the second; the error between the pixels is in both.
        assert row[:2] - row[2:] == pytest.approx(still[:2], abs=0.0015)


# --- the neighbours ---


def surface(field: Any, known: Any, leverage: Any, i: int, j: int, space: int, step: int) -> tuple[Any, Any]:
    """Gradient and second derivatives at one cell."""
    out = _strain.surfaces(_strain.cells_of(field, known, leverage, space, step), np.ones_like(known))
    return tuple(out[:4, i, j]), tuple(out[4:, i, j])


def scatter(field: Any, leverage: Any, step: int, e: Any, bend: Any, half: int) -> NDArray[Any]:
    """At the cell in the middle of 25."""
    cells = _strain.cells_of(field, np.ones((5, 5), bool), leverage, 1, step)
    return _strain.scatter(cells, np.multiply.outer([*e, *bend], np.ones((5, WIDTH))), half)[:, 2, 2]


def quadratic(shape: tuple[int, int], step: int, i: int, j: int) -> tuple[NDArray[Any], tuple[float, ...], Any]:
    rng = np.random.default_rng(4)
    k = rng.uniform(-1, 1, (2, 6)) * [1, 0.01, 0.01, 1e-4, 1e-4, 1e-4]  # dx, then dy: 1, x, y, xx/2, xy, yy/2
    y, x = np.mgrid[: shape[0], : shape[1]].astype(float) * step
    y, x = y - step * i, x - step * j
    terms = np.stack([np.ones(shape), x, y, x * x / 2, x * y, y * y / 2])
    field = np.tensordot(k[::-1], terms, 1)
    gradient = np.stack(
        [
            k[:, 1, None, None] + k[:, 3, None, None] * x + k[:, 4, None, None] * y,
            k[:, 2, None, None] + k[:, 4, None, None] * x + k[:, 5, None, None] * y,
        ],
        1,
    )
    return field, tuple(k[:, 1:].ravel()), gradient.reshape(4, *shape)


@pytest.mark.parametrize("space", [1, 2])
def test_the_surface_through_the_neighbours_is_exact_on_a_quadratic_and_takes_out_their_own_strain(space) -> None:
    field, k, e = quadratic((11, 12), 8, 5, 6)
    leverage = np.random.default_rng(1).normal(0, 2.0, (2, 4, 11, 12)).astype(np.float32)
    known = np.ones((11, 12), bool)
    expected = (k[0], k[1], k[5], k[6]), (*k[2:5], *k[7:10])
    got = surface(field, known, 0 * leverage, 5, 6, space, 8)
    assert got[0] == pytest.approx(expected[0], rel=1e-6)
    assert got[1] == pytest.approx(expected[1], rel=1e-6, abs=1e-9)
    registered = field + (leverage * e).sum(1)
    naive = surface(registered, known, 0 * leverage, 5, 6, space, 8)
    got = surface(registered, known, leverage, 5, 6, space, 8)
    for one, two, true in zip(naive[0], got[0], expected[0]):
        assert abs(two - true) < max(0.05 * abs(one - true), 1e-4)
    # A missing neighbour: the gradient is still found, the curvature is not.
    known[5 + space, 6] = False
    field, k, _ = quadratic((11, 12), 8, 5, 6)
    plane = k[0] * 8.0 * np.arange(12) + 0 * field
    got = surface(plane, known, 0 * leverage, 5, 6, space, 8)
    assert got[0] == pytest.approx((k[0], 0, k[0], 0), abs=1e-9)
    assert np.isnan(got[1]).all()


@pytest.mark.long
def test_what_noise_of_overlapping_chips_looks_like_is_as_the_error_model_says() -> None:
    """White noise seen by squares a fourth of their width apart: its variances, by simulation of all 25."""
    rng, step, n = np.random.default_rng(0), 4, 3000
    e, bend = (0.0,) * 4, (0.0,) * 6
    lever, known = np.zeros((2, 4, 5, 5), np.float32), np.ones((5, 5), bool)
    seen = []
    for _ in range(n):
        white = ndimage.uniform_filter(rng.standard_normal((2, 40, 40)), (0, 16, 16))[:, 12:29:4, 12:29:4] * 16
        e, bend = surface(white, known, lever, 2, 2, 1, step)
        near, every = (scatter(white, lever, step, e, bend, half)[0] for half in (1, 2))
        lap = bend[3] + bend[5]
        seen.append((near, every, e[3] ** 2, lap**2, (white[0, 2, 2] - (16**2 - 1) / 24 * lap) ** 2))
    near, every, slope, wavy, corrected = np.mean(seen, axis=0)
    assert (near, every) == pytest.approx((_refine.SHARED, _refine.SHARED), rel=0.05)
    assert slope * step**2 / near == pytest.approx(_refine.SLOPE, rel=0.08)
    assert wavy * step**4 / every == pytest.approx(_refine.WAVY, rel=0.08)
    assert corrected == pytest.approx(_refine.NOISIER, rel=0.05)


@pytest.mark.parametrize("half", [1, 2])
def test_scatter_is_what_neighbours_are_off_their_surface(half) -> None:
    rng, step = np.random.default_rng(1), 8
    k, m = np.mgrid[-2:3, -2:3] * float(step)
    e, bend = 0.01 * rng.standard_normal(4), 1e-4 * rng.standard_normal(6)
    off = 0.01 * rng.standard_normal((2, 5, 5))
    lever = rng.standard_normal((2, 4, 5, 5)).astype(np.float32)
    quadratic = 0.5 * np.tensordot(bend.reshape(2, 3), [m * m, 2 * k * m, k * k], 1)
    u = np.tensordot(e.reshape(2, 2), [m, k], 1) + quadratic
    gradient = np.stack(
        [
            e[0] + bend[0] * m + bend[1] * k,
            e[1] + bend[1] * m + bend[2] * k,
            e[2] + bend[3] * m + bend[4] * k,
            e[3] + bend[4] * m + bend[5] * k,
        ]
    )
    field = 3 + u[::-1] + (lever * gradient).sum(1) + off
    part = np.s_[2 - half : 3 + half, 2 - half : 3 + half]
    got = scatter(field, lever, step, e, bend, half)
    free = {1: 8, 2: 19}[half]
    np.testing.assert_allclose(got, [o[part].var() * o[part].size / free for o in off], rtol=1e-6)


def test_few_or_aligned_neighbours_say_nothing() -> None:
    field, none = np.random.default_rng(0).standard_normal((2, 9, 9)), np.zeros((2, 4, 9, 9), np.float32)

    def known_at(rows: slice, columns: slice) -> NDArray[np.bool_]:
        out = np.zeros((9, 9), bool)
        out[rows, columns] = True
        return out

    every = slice(None)
    for known, says in (
        (known_at(slice(4, 5), every), False),  # one row
        (known_at(slice(4, 6), every), False),  # two
        (known_at(slice(3, 6), every), True),
        (known_at(slice(3, 6), slice(3, 5)), False),  # six
        (known_at(slice(2, 7, 2), slice(2, 7, 2)), True),  # nine
    ):
        assert np.isfinite(surface(field, known, none, 4, 4, 1, 8)[0]).all() == says


def test_reach_stays_within_one_chip() -> None:
    for chip in (16, 24, 32, 64, 128):
        for step in (4, 8, 16):
            assert reach(chip, step) * step <= max(chip, 2 * step)
    assert (reach(16, 8), reach(32, 8), reach(64, 8)) == (2, 2, 4)


# --- the whole, on pairs of known displacement ---


@dataclass(frozen=True)
class Case:
    """Filtered images, start displacements and truth at the cells."""

    one: NDArray[np.float32]
    two: NDArray[np.float32]
    dy: NDArray[Any]
    dx: NDArray[Any]
    accepted: NDArray[np.bool_]
    truth: NDArray[Any]
    inner: NDArray[np.bool_]
    centre: float
    chip: int

    def refine(self, mode: Any = "translation", valid: Any = (None, None)) -> dict[str, NDArray[Any]]:
        return refine(
            prepare(self.one, valid[0]),
            prepare(self.two, valid[1]),
            self.dy,
            self.dx,
            self.accepted,
            self.chip,
            centre=self.centre,
            step=8,
            mode=mode,
        )


def case(pair: TruthPair, chip: int) -> Case:
    kernel = NCC(chip=chip, search=8, step=8, refine="quadric")
    every = np.ones(pair.image1.shape, bool)
    raw = [im.astype(np.float32) for im in (pair.image1, pair.image2)]
    one, two = (enhance.get("high_pass").apply(im, every)[0] for im in raw)
    found = kernel.match(*(kernel.prepare(im, every) for im in raw))
    centre = kernel.halo() + (kernel.step - 1) / 2
    y, x = (centre + 8 * np.arange(n) for n in found["dy"].shape)
    stack = [found[name][None].astype(float) for name in ("dx", "dy")]
    bits = neighbour_test(*stack, np.full(stack[0].shape, max(1, chip // 16)), noise=0.2)[0]
    height, width = pair.image1.shape
    inner = ((y > 72) & (y < height - 72))[:, None] & (x > 72) & (x < width - 72)
    return Case(
        one,
        two,
        found["dy"],
        found["dx"],
        np.isfinite(found["dy"]) & (bits == 0),
        np.stack(pair.displacement(y[:, None], x)),
        inner,
        centre,
        chip,
    )


@functools.cache
def named(name: str, chip: int, size: int | None = None, image: Path | None = None) -> Case:
    return case(cached_pair(name, size, image=image), chip)


def errors(got: dict[str, NDArray[Any]], truth: Case) -> tuple[NDArray[Any], NDArray[Any]]:
    """Errors of dy, dx and their sigmas, of the accepted inner points that are no gross errors."""
    ok = truth.inner & truth.accepted & (got["iterations"] > 0)
    assert ok.sum() > 0.95 * (truth.inner & truth.accepted).sum()
    e = np.stack([got["dy"], got["dx"]])[:, ok] - truth.truth[:, ok]
    sigma = np.stack([got["dy_error"], got["dx_error"]])[:, ok]
    near = np.hypot(*e) < 1
    assert near.mean() > 0.99
    return e[:, near], sigma[:, near]


def rms(e: NDArray[Any]) -> float:
    return float(np.sqrt((e**2).mean()))


def covered(e: NDArray[Any], sigma: NDArray[Any]) -> None:
    assert 0.63 < (np.abs(e) < sigma).mean() < 0.73
    assert 0.92 < (np.abs(e) < 1.96 * sigma).mean() < 0.98


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "chip", "mode", "rmse"),
    # Measured .0082, .0081, .0082; .0633, .0190.
    [
        ("P1", 32, "translation", 0.0085),
        *long(("P1", 32, "fixed", 0.0085), ("P1", 32, "affine", 0.0086)),
        *long(("P2", 16, "translation", 0.066), ("P2", 64, "translation", 0.0200)),
    ],
)
def test_error_on_a_winding_stream_and_the_error_told(name, chip, mode, rmse) -> None:
    truth = named(name, chip)
    e, sigma = errors(truth.refine(mode), truth)
    assert e.shape[1] > 11900
    assert 0.004 < rms(e) < rmse
    assert np.abs(e.mean(1)).max() < 0.003
    assert np.isfinite(sigma).all()
    assert 0.85 < nmad(e / sigma) < 1.1
    covered(e, sigma)


@pytest.mark.long
@pytest.mark.parametrize(
    ("chip", "mode", "rmse", "z"),
    # Measured .0242, .0160, .0154, .0146; the translation alone has .072 and .101.
    [
        (32, "translation", 0.026, 1.1),
        (64, "translation", 0.018, 1.1),
        (64, "fixed", 0.017, 1.1),
        (64, "affine", 0.016, 1.1),
    ],
)
def test_error_on_alpine_texture(data, chip, mode, rmse, z) -> None:
    truth = named("P4", chip, image=data / EVEREST)
    e, sigma = errors(truth.refine(mode), truth)
    assert rms(e) < rmse
    assert 0.8 < nmad(e / sigma) < z
    # Measured 66, 68, 69, 74 % and 93, 91, 92, 94 %.
    assert 0.64 < (np.abs(e) < sigma).mean() < 0.76
    assert 0.9 < (np.abs(e) < 1.96 * sigma).mean() < 0.96


@pytest.mark.long
@pytest.mark.parametrize("chip", [16, 64])
def test_the_error_told_holds_under_cloud_and_changed_light(chip) -> None:
    truth = named("P5", chip)
    e, sigma = errors(truth.refine(), truth)
    assert 0.85 < nmad(e / sigma) < 1.05
    covered(e, sigma)


@pytest.mark.long
@pytest.mark.parametrize(("chip", "smooth"), [(16, 0.0), (32, 0.7)])
def test_the_error_told_holds_in_white_and_in_correlated_noise(chip, smooth) -> None:
    one, two = scene_pair(320, lambda y, x: (y - 0.4, x - 0.7))
    rng = np.random.default_rng(2)
    noisy = []
    for image in (one, two):
        noise = (
            ndimage.gaussian_filter(rng.standard_normal(image.shape), smooth)
            if smooth
            else rng.standard_normal(image.shape)
        )
        noisy.append(np.round(800 * (image + 0.2 * noise / noise.std()) + 8000).astype(np.uint16))
    truth = case(TruthPair(noisy[0], noisy[1], uniform_field(0.4, 0.7), "uniform"), chip)
    e, sigma = errors(truth.refine(), truth)
    assert 0.85 < nmad(e / sigma) < 1.15
    assert 0.9 < (np.abs(e) < 1.96 * sigma).mean() < 0.985


@pytest.mark.long
def test_peak_locking() -> None:
    worst = []
    for k in range(0, 17, 2):
        truth = named(f"S{k:02d}", 32, 256)
        e, _ = errors(truth.refine(), truth)
        assert e.std() < 0.01
        worst.append(np.abs(e.mean(1)).max())
    # Measured .0051 on the full images.
    assert 0.001 < max(worst) <= 0.008


@pytest.mark.slow
@pytest.mark.parametrize("mode", ["translation", "fixed", "affine"])
def test_strain_is_found(mode) -> None:
    size, e = 256, (0.012, -0.008, 0.006, -0.01)
    one, two = scene_pair(size, sheared(size, e, 1.3, -0.6), noise=0.02)
    y = 63.5 + 8 * np.arange(17)
    start = [
        np.round(1.3 + e[2] * (y - 127.5) + (e[3] * (y - 127.5))[:, None]),
        np.round(-0.6 + e[0] * (y - 127.5) + (e[1] * (y - 127.5))[:, None]),
    ]
    got = refine(prepare(one), prepare(two), *start, np.ones((17, 17), bool), 48, centre=63.5, step=8, mode=mode)
    assert (got["iterations"] > 0).all()
    cells = np.s_[:] if mode == "affine" else np.s_[2:-2, 2:-2]
    for name, true in zip(STRAIN, e):
        assert np.abs(got[name][cells] - true).max() < 0.0015
    truth = 1.3 + e[2] * (y - 127.5) + (e[3] * (y - 127.5))[:, None]
    assert rms((got["dy"] - truth)[cells]) < 0.006


def test_small_chips_fit_no_strain_of_their_own() -> None:
    truth = named("P1", 16)
    cut = np.s_[20:40, 20:40]
    start = (truth.dy[cut], truth.dx[cut], truth.accepted[cut])
    images = prepare(truth.one), prepare(truth.two)
    assert truth.chip < SMALLEST
    for name, value in refine(*images, *start, 16, centre=truth.centre + 160, step=8, mode="affine").items():
        np.testing.assert_array_equal(
            value, refine(*images, *start, 16, centre=truth.centre + 160, step=8)[name], err_msg=name
        )


# --- masks ---


@pytest.mark.parametrize("chip", [32, 64])
def test_both_masks_keep_the_margin(chip) -> None:
    pair = cached_pair("M1", 320)
    ice = np.zeros(pair.image1.shape, bool)
    ice[:160] = True
    images = [prepare(*enhance.get("high_pass").apply(im.astype(np.float32), ice)) for im in (pair.image1, pair.image2)]
    rows = 99.5 + 4 * np.arange(16)
    start = np.zeros((16, 30)), np.full((16, 30), 5.1)
    for mode in ("translation", "fixed", "affine"):
        got = refine(*images, *start, np.ones((16, 30), bool), chip, centre=99.5, step=4, mode=mode)
        done = got["iterations"] > 0
        near = (rows < 160) & (rows > 150)
        assert done[rows < 152].all()
        assert not done[rows > 152 + chip / 2].any()
        e = np.hypot(got["dy"], got["dx"] - 5.3)
        assert e[near][done[near]].size > 20
        assert (e[near][done[near]] < 0.2).mean() > 0.95
        sigma = got["dx_error"][done]
        # Fewer pixels, larger errors.
        assert np.median(got["dx_error"][near][done[near]]) > 1.1 * np.median(got["dx_error"][0])
        assert 0.6 < rms((got["dx"] - 5.3)[done] / sigma) < 1.4


@functools.cache
def part_of_the_stream() -> Case:
    """288 px out of P1: a smaller pair would have the same flow on less room, with far more strain."""
    pair, at = cached_pair("P1"), 300
    images = (im[at : at + 288, at : at + 288] for im in (pair.image1, pair.image2))
    return case(TruthPair(*images, lambda y, x: pair.displacement(np.asarray(y) + at, np.asarray(x) + at), "P1"), 32)


def masked_case(seed: int) -> tuple[Case, tuple[NDArray[np.bool_], NDArray[np.bool_]], NDArray[np.int64]]:
    truth = part_of_the_stream()
    rng = np.random.default_rng(seed)
    valid = tuple(np.ones(truth.one.shape, bool) for _ in range(2))
    for k in range(8):
        y, x = rng.integers(20, 250, 2)
        valid[k % 2][y : y + rng.integers(1, 40), x : x + rng.integers(1, 40)] = False
    chips = rng.choice([0, 16, 24, 32], truth.dy.shape, p=[0.05, 0.25, 0.2, 0.5])
    return truth, valid, chips  # type: ignore[return-value]


@pytest.mark.parametrize("mode", ["translation", "fixed", "affine"])
def test_any_crop_with_its_halo_gives_the_same_bits(mode) -> None:
    truth, valid, chips = masked_case(1)
    whole = refine(
        prepare(truth.one, valid[0]),
        prepare(truth.two, valid[1]),
        truth.dy,
        truth.dx,
        truth.accepted,
        chips,
        centre=truth.centre,
        step=8,
        mode=mode,
    )
    assert (whole["iterations"] > 0).mean() > 0.8
    rng = np.random.default_rng(2)
    n, room = reach(32, 8), 16 + 8 + PIXELS
    ny, nx = truth.dy.shape
    compared = 0
    for _ in range(8):
        i, j = rng.integers(0, ny - 2 * n - 1), rng.integers(0, nx - 2 * n - 1)
        m, k = rng.integers(2 * n + 1, ny - i + 1), rng.integers(2 * n + 1, nx - j + 1)
        cells = np.s_[i : i + m, j : j + k]
        # The same margin above and to the left, whatever is beyond.
        margin = int(min(truth.centre + 8 * min(i, j), room + rng.integers(0, 9)) - 3.5)
        y, x = int(truth.centre - 3.5 + 8 * i) - margin, int(truth.centre - 3.5 + 8 * j) - margin
        pixels = np.s_[y : y + 2 * margin + 8 * m, x : x + 2 * margin + 8 * k]
        part = refine(
            prepare(truth.one[pixels], valid[0][pixels]),
            prepare(truth.two[pixels], valid[1][pixels]),
            truth.dy[cells],
            truth.dx[cells],
            truth.accepted[cells],
            chips[cells],
            centre=margin + 3.5,
            step=8,
            mode=mode,
        )
        if margin < room - 4:  # the image's own edge is too near
            continue
        for name, value in part.items():
            got, expected = value[n : m - n, n : k - n], whole[name][cells][n : m - n, n : k - n]
            np.testing.assert_array_equal(got, expected, err_msg=name)
            compared += got.size
    assert compared > 500


@pytest.mark.parametrize("mode", ["translation", "affine"])
def test_a_mask_that_no_chip_sees_changes_no_bit(mode) -> None:
    truth = part_of_the_stream()
    far = np.ones(truth.one.shape, bool)
    far[:4, :4] = False
    expected, got = truth.refine(mode), truth.refine(mode, (far, far))
    for name, value in expected.items():
        np.testing.assert_array_equal(got[name], value, err_msg=name)


def test_chips_of_several_sizes_are_each_what_they_are_alone() -> None:
    truth, _, chips = masked_case(3)
    images = prepare(truth.one), prepare(truth.two)
    everything = (truth.dy, truth.dx, np.zeros(truth.dy.shape, bool))
    mixed = refine(*images, *everything, chips, centre=truth.centre, step=8)
    for chip in (16, 24, 32):
        alone = refine(*images, *everything, chip, centre=truth.centre, step=8)
        assert (alone["iterations"] > 0).mean() > 0.9
        for name in ("dy", "dx", "corr", "dy_error", "iterations"):
            np.testing.assert_array_equal(mixed[name][chips == chip], alone[name][chips == chip])
    assert (mixed["iterations"][chips == 0] == 0).all()


def test_masked_pixels_have_no_influence() -> None:
    truth, valid, _ = masked_case(5)
    spoilt = [np.where(v, im, np.float32(0)) for im, v in zip((truth.one, truth.two), valid)]
    got = refine(
        prepare(spoilt[0], valid[0]),
        prepare(spoilt[1], valid[1]),
        truth.dy,
        truth.dx,
        truth.accepted,
        32,
        centre=truth.centre,
        step=8,
    )
    plain = truth.refine()
    done = got["iterations"] > 0
    touched = done & (got["corr"] != plain["corr"])
    assert touched.sum() > 50
    e = np.stack([got["dy"], got["dx"]]) - truth.truth
    sigma = np.stack([got["dy_error"], got["dx_error"]])
    assert rms(e[:, touched]) < 0.03
    assert 0.7 < nmad((e / sigma)[:, touched]) < 1.4
    # Zeros taken for data would be the brightest edges of the scene.
    wrong = refine(
        prepare(spoilt[0]), prepare(spoilt[1]), truth.dy, truth.dx, truth.accepted, 32, centre=truth.centre, step=8
    )
    assert rms((np.stack([wrong["dy"], wrong["dx"]]) - truth.truth)[:, touched]) > 2 * rms(e[:, touched])


def test_scenes_make_only_what_their_role_needs() -> None:
    one, two = (prepare(im) for im in scene_pair(64, lambda y, x: (y, x)))
    start = np.zeros((1, 1))
    refine(one, two, start, start, start == 0, 32, centre=31.5, step=8)
    assert "coefficients" not in vars(one)
    assert "gradients" not in vars(two)
    assert RefinementScene(one.image, np.ones(one.image.shape, bool)).usable is None


@pytest.mark.slow
@pytest.mark.parametrize("guess", [False, True])
def test_a_wrong_guess_of_the_sheared_chips_changes_no_bit(guess: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    kernel = NCC(chip=32, search=4, step=8, backend="numba")
    images = scene_pair(2 * kernel.halo() + 128, lambda y, x: (y, x - 2 * np.tanh((y - y.mean()) / 40)))
    scenes = [kernel.prepare(image, np.ones(image.shape, bool)) for image in images]
    expected = kernel.match(*scenes)
    corners = 15.5 * np.abs(np.gradient(expected["dx"], 8, axis=0))
    assert corners.min() < _refine.SHEAR < corners.max()
    monkeypatch.setattr(_refine, "_looks_sheared", lambda dy, *_, **__: np.full(dy.shape, guess))
    np.testing.assert_equal(dict(kernel.match(*scenes)), dict(expected))


# --- sums that chips share ---


@pytest.mark.slow
@pytest.mark.parametrize(("chip", "step", "noise"), [(32, 8, 0.3), (32, 4, 0.0), (64, 8, 0.3)])
def test_shared_sums_give_the_vectors_and_errors_of_single_chips(chip, step, noise) -> None:
    size, e, count = 336, (0.01, -0.02, 0.015, 0.005), 192 // step
    pair = scene_pair(size, sheared(size, e, 2.3, -1.6))
    rng, valid = np.random.default_rng(0), np.ones((size, size), bool)
    valid[90:94, 90:94] = False
    one, two = (enhance.high_pass(image, valid)[0] for image in pair)
    scenes = [
        prepare(np.float32(valid * (im + noise * im.std() * rng.standard_normal(im.shape))), valid) for im in (one, two)
    ]
    y, x = 71.5 + step * np.indices((count, count)) - (size - 1) / 2
    guide = np.float32([2.3 + e[2] * x + e[3] * y, -1.6 + e[0] * x + e[1] * y]) + np.float32(0.08)
    options = {"accepted": np.ones((count, count), bool), "chip": chip, "centre": 71.5, "step": step}
    single, shared = (refine(*scenes, *guide, guide=field, **options) for field in (None, guide))
    is_shared = shared["iterations"] == 1
    assert 0.3 < is_shared.mean() < 1, "chips that see the mask are refined by themselves"
    for name, truth in zip(("dy", "dx"), guide - 0.08, strict=True):
        assert np.std(shared[name] - truth) < 1.1 * np.std(single[name] - truth) + 0.0005
        ratio = np.median((shared[f"{name}_error"] / single[f"{name}_error"])[is_shared])
        assert ratio == pytest.approx(1, abs=0.1 if noise else 0.25)
    np.testing.assert_allclose(shared["corr"], single["corr"], atol=0.01)
    far = refine(*scenes, *guide, guide=guide + np.float32(0.6), **options)
    np.testing.assert_array_equal(far["dx"], single["dx"], "a wrong guide is not used")
