"""NCC: backends against the reference, surfaces made by other software, and accuracy on pairs of known displacement."""

import functools
import json
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from numpy.typing import NDArray

from ogive import flags
from ogive.core._jit.simd import round_to_vectors
from ogive.kernels import NCC
from ogive.kernels._correlation import direct, peaks, reference, sweep
from ogive.kernels._correlation.geometry import Geometry, Pass, SearchScene
from ogive.kernels._correlation.products import ShiftRange
from ogive.kernels._correlation.search import Pair
from ogive.kernels.subpixel import quadric
from support import long
from support.backends import GpuCodeOnCpu
from support.matching import cached_pair, errors, match, score
from support.synthetic.pairs import TruthPair, fractal_scene, truth_pair

FIXTURES = Path("velocity", "autorift_jl_fixtures")


# --- the backends against the slow reference ---

# (chip, step, search): powers of two, one block, blocks of 1 px, odd, chip < step, wide and narrow search.
GEOMETRIES = [(16, 8, 3), (8, 8, 5), (12, 8, 2), (9, 5, 3), (15, 5, 4), (21, 7, 2), (10, 16, 3), (7, 13, 2), (18, 6, 7),
              (16, 2, 1), (11, 3, 3), (5, 1, 2), (32, 16, 4)]  # fmt: skip


def made_up(seed: int, shape: tuple[int, int], holes: float, move: int) -> list[NDArray[Any]]:
    """Two related images of white noise, and a mask for each: single pixels and one block."""
    rng = np.random.default_rng(seed)
    one = rng.standard_normal(shape).astype(np.float32)
    two = np.roll(one, (move, -move), (0, 1)) + 0.5 * rng.standard_normal(shape).astype(np.float32)
    valid = [rng.random(shape) >= holes for _ in range(2)]
    if holes:
        y, x = rng.integers(0, shape[0]), rng.integers(0, shape[1])
        valid[1][y : y + 9, x : x + 12] = False
    return [one, two, *valid]


def compare(kernel: NCC, seed: int, holes: float, cells: tuple[int, int] = (3, 4)) -> int:
    """Assert that a backend gives the answer of the reference; returns the number of vectors compared."""
    # No threshold: a value on either side of one is no disagreement.
    kernel = replace(kernel, min_correlation=0.0, max_peak_ratio=1.0, refine="quadric")
    height, width = (2 * kernel.halo() + n * kernel.step for n in cells)
    one, two, valid1, valid2 = made_up(seed, (height, width), holes, min(1, kernel.search - 1))
    got, expected = (
        k.match(k.prepare(one, valid1), k.prepare(two, valid2))
        for k in (kernel, NCC(**{**asdict(kernel), "backend": "reference"}))
    )
    np.testing.assert_array_equal(got["flag"], expected["flag"])
    for name, tolerance in (("corr", 1e-5), ("snr", 1e-4), ("peak_ratio", 1e-4), ("dy", 1e-4), ("dx", 1e-4)):
        np.testing.assert_allclose(got[name], expected[name], rtol=1e-5, atol=tolerance, err_msg=name)
    return int(np.isfinite(expected["dy"]).sum())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("geometry", "backend"),
    [*((geometry, "numba") for geometry in GEOMETRIES), *((geometry, "cupy file") for geometry in GEOMETRIES[-3:])],
    ids=str,
)
def test_backends_agree_with_the_reference(geometry, backend) -> None:
    chip, step, search = geometry
    kernel = NCC(chip, search, step, "none", backend="numba")
    if backend == "cupy file":
        kernel = GpuCodeOnCpu(chip, search, step, "none")
    found = sum(compare(kernel, seed=7, holes=holes) for holes in (0.0, 0.01, 0.1))
    assert found > 6


@pytest.mark.slow
@settings(max_examples=25)
@given(
    geometry=st.sampled_from(GEOMETRIES[:6]),
    seed=st.integers(0, 10**6),
    holes=st.sampled_from([0.0, 0.003, 0.03, 0.2, 0.6]),
    enhance=st.sampled_from(["none", "high_pass", "wallis", "orientation"]),
)
def test_numba_agrees_with_the_reference_whatever_the_holes(geometry, seed, holes, enhance) -> None:
    chip, step, search = geometry
    compare(NCC(chip, search, step, enhance, backend="numba"), seed, holes)


def test_a_long_row_is_cut_into_strips_without_a_seam(monkeypatch) -> None:
    kernel = NCC(chip=8, search=4, step=4, enhance="none", backend="numba")
    monkeypatch.setattr(sweep, "_CACHE_BYTES", 1)
    assert sweep.plan_layout(kernel._geometry, 4, False, 50).strip == 4
    assert compare(kernel, seed=1, holes=0.0, cells=(1, 50)) > 40


def test_for_other_chips_and_steps_nothing_is_compiled_anew() -> None:
    """Blocks of 8 px, then of 7, then of 5."""
    signatures = []
    for chip, step in ((16, 8), (21, 7), (15, 5)):
        compare(NCC(chip, 2, step, "none", backend="numba"), seed=0, holes=0.01)
        signatures.append(len(direct.match.signatures))
    assert 0 < signatures[0] == signatures[-1]


@pytest.mark.parametrize("geometry", [(16, 8, 3), (16, 12, 4), (6, 2, 2), (5, 3, 2)], ids=str)
def test_blocks_in_on_and_beside_the_rim_of_clouds_have_the_sums_of_the_reference_in_any_company(geometry) -> None:
    chip, step, search = geometry
    kernel = NCC(chip, search, step, "none", "quadric", backend="numba")
    shape = (2 * kernel.halo() + 4 * step, 2 * kernel.halo() + 40 * step)
    one, two, *_ = made_up(3, shape, 0, 1)
    y, x = np.indices(shape)
    images = [one, two, (x + y) % (11 * step) > 3 * step, (x - 2 * y) % (17 * step) > 5 * step]
    got, expected = match(kernel, *images), match(replace(kernel, backend="reference"), *images)
    assert ((expected["valid_fraction"] < 1) & np.isfinite(expected["corr"])).sum() > 5
    for name in ("corr", "snr", "dy", "dx"):
        np.testing.assert_allclose(got[name], expected[name], atol=1e-4, err_msg=name)
    for name, values in match(kernel, *(image[:, 3 * step :] for image in images)).items():
        np.testing.assert_array_equal(values, got[name][:, 3:], err_msg=name)


@pytest.mark.slow
def test_stripes_of_landsat_7_leave_enough_to_match() -> None:
    """A third of each image is missing, in other places."""
    scene, (y, x) = fractal_scene(240, seed=4), np.mgrid[20:220, 20:220].astype(float)
    first, second = (scene(y - dy, x - dx).astype(np.float32) for dy, dx in ((0, 0), (2, -3)))
    rows = np.arange(200)[:, None] + np.arange(200) // 8
    kernel = NCC(chip=32, search=6, step=8)
    masks = [(rows + start) % 66 >= 20 for start in (0, 33)]
    found = kernel.match(*(kernel.prepare(a, m) for a, m in zip((first, second), masks, strict=True)))
    valid = np.isfinite(found["dy"])
    assert valid.mean() > 0.5
    assert np.abs(found["dy"][valid] - 2).max() < 0.5
    assert np.abs(found["dx"][valid] + 3).max() < 0.5


# --- one surface ---


def surfaces(data: Path) -> dict[str, tuple[dict[str, Any], dict[str, NDArray[Any]]]]:
    found = {}
    for folder in sorted((data / FIXTURES / "matchtemplate").iterdir()):
        meta = json.loads((folder / "meta.json").read_text())
        arrays = {
            name: np.fromfile(folder / f"{name}.bin", about["dtype"]).reshape(about["shape"])
            for name, about in meta["arrays"].items()
        }
        found[folder.name] = (meta["params"], arrays)
    return found


@pytest.mark.long
def test_numba_finds_the_peaks_of_surfaces_made_with_opencv(data) -> None:
    """The same 27, through a whole match; OpenCV's windows lack the last row and column of displacements."""
    inside = 0
    for about, arrays in surfaces(data).values():
        if about["similarity"] != "zncc" or about["variant"] == "lowcontrast":
            continue
        chip, expected = arrays["chip"].shape[0], arrays["expected"]
        radius = expected.shape[0] // 2
        kernel = NCC(chip, radius, chip, "none", "quadric", min_correlation=0, max_peak_ratio=1, backend="numba")
        first = np.zeros((chip + 2 * radius, chip + 2 * radius), np.float32)
        second = first.copy()
        first[radius : radius + chip, radius : radius + chip] = arrays["chip"]
        second[: arrays["search"].shape[0], : arrays["search"].shape[1]] = arrays["search"]
        # The window must be whole: its missing row repeats the last one.
        second[arrays["search"].shape[0] :] = second[arrays["search"].shape[0] - 1]
        second[:, arrays["search"].shape[1] :] = second[:, arrays["search"].shape[1] - 1 :][:, :1]
        every = np.ones(first.shape, bool)
        got = kernel.match(kernel.prepare(first, every), kernel.prepare(second, every))
        y, x = np.unravel_index(int(expected.argmax()), expected.shape)
        assert float(got["corr"][0, 0]) >= expected.max() - 3e-5
        if 0 < y < expected.shape[0] - 1 and 0 < x < expected.shape[1] - 1 and np.isfinite(got["dy"][0, 0]):
            assert float(got["corr"][0, 0]) == pytest.approx(expected.max(), abs=3e-5)
            assert abs(got["dy"][0, 0] - (y - radius)) <= 1
            assert abs(got["dx"][0, 0] - (x - radius)) <= 1
            inside += 1
    assert inside >= 20


def numba_surface(chip: NDArray[Any], search: NDArray[Any]) -> NDArray[np.float32]:
    """The whole correlation surface of one chip, as the compiled engine makes it."""
    c, radius = chip.shape[0], (search.shape[0] - chip.shape[0] + 1) // 2
    geometry = Geometry((c,), c, radius, radius)
    first = np.zeros((c + 2 * radius, c + 2 * radius), np.float32)
    second = first.copy()
    # A constant changes nothing, and leaves float32 its digits.
    first[radius : radius + c, radius : radius + c] = chip - chip.mean(dtype=float)
    second[: search.shape[0], : search.shape[1]] = search - search.mean(dtype=float)
    pair = Pair(*(SearchScene(image, np.ones(first.shape, bool), geometry) for image in (first, second)))
    layout, side = sweep.plan_layout(geometry, radius, False, 1), 2 * radius + 1
    sums, points = pair.begin(geometry, Pass(radius, np.ones((1, 1, 1), bool)), layout, NCC(c, radius, c)._rules(1))
    surface = peaks.allocate_surface(side)
    assert direct.correlate(sums, points, ShiftRange(-radius, -radius, side, side), (0, 0, 0), surface)
    size = search.shape[0] - c + 1
    return surface[: side * round_to_vectors(side)].reshape(side, -1)[:size, :size]


def reference_surface(chip: NDArray[Any], search: NDArray[Any]) -> NDArray[np.float64]:
    """The same by the slow reference."""
    return _reference_surface(chip.tobytes(), search.tobytes(), chip.shape[0], search.shape[0])


@functools.cache
def _reference_surface(chip: bytes, search: bytes, *widths: int) -> NDArray[np.float64]:
    """Surfaces with and without the mean are of the same images."""
    one, two = (np.frombuffer(image).reshape(width, width) for image, width in zip((chip, search), widths, strict=True))
    return reference.surface(one, np.ones(one.shape, bool), two, np.ones(two.shape, bool), 16)


@pytest.mark.long
@pytest.mark.parametrize("surface", [numba_surface, reference_surface])
def test_both_backends_reproduce_surfaces_made_with_opencv(data, surface) -> None:
    """63 of the 72: those with the mean taken out as they are, those with it by the mean put back. The other nine are
    of low contrast and 0 everywhere (below). The reference is off by their own rounding alone."""
    rounding = {"float32_plain": 1.5e-6, "uint8_plain": 7e-6, "float32_dc_offset": 2.5e-5}
    tried = {"ncc": 0, "zncc": 0}
    for about, arrays in surfaces(data).values():
        kind = about["similarity"]
        if kind == "zncc" and about["variant"] == "lowcontrast":
            continue
        chip, search = (arrays[name].astype(np.float64) for name in ("chip", "search"))
        expected = surface(chip, search).astype(np.float64)
        if kind == "ncc":
            n, windows = chip.size, np.lib.stride_tricks.sliding_window_view(search, chip.shape)
            sums, squares = windows.sum((2, 3)), (windows**2).sum((2, 3))
            spread = np.sqrt(chip.var() * n * np.maximum(squares - sums**2 / n, 0))
            expected = (expected * spread + chip.sum() * sums / n) / np.sqrt((chip**2).sum() * squares)
        assert np.ptp(arrays["expected"]) > 0
        exact = surface is reference_surface and kind == "zncc"
        limit = rounding[f"{about['dtype']}_{about['variant']}"] if exact else 3e-5
        np.testing.assert_allclose(expected, arrays["expected"], rtol=0, atol=limit)
        tried[kind] += 1
    assert tried == {"ncc": 36, "zncc": 27}


def test_low_contrast_has_a_full_peak_where_opencv_gives_none(data) -> None:
    about, arrays = surfaces(data)["zncc_c32_r6_float32_lowcontrast"]
    chip, search = arrays["chip"], arrays["search"]
    assert about["variant"] == "lowcontrast"
    assert (arrays["expected"] == 0).all()
    got = reference.surface(chip, np.ones(chip.shape, bool), search, np.ones(search.shape, bool), 16)
    assert got.max() == pytest.approx(1, abs=1e-6)


@pytest.mark.slow
def test_ties_go_to_the_first_in_row_order(data) -> None:
    folders = sorted((data / FIXTURES / "peak").iterdir())
    assert len(folders) == 5
    for folder in folders:
        meta = json.loads((folder / "meta.json").read_text())
        surface = np.fromfile(folder / "surface.bin", np.float32)
        size = meta["arrays"]["surface"]["shape"][0]
        # Each value among displacements that have none: the peak stays on its whole pixel.
        apart = np.full((2 * size, round_to_vectors(2 * size)), peaks.NOTHING)
        apart[::2, : 2 * size : 2] = surface.reshape(size, size)
        peak, rows = np.empty(8, np.float32), peaks.allocate_surface(2 * size)
        rows[: apart.size] = apart.ravel()
        peaks.read_peak(rows, 2 * size, (0, 0), peak)
        assert (peak[:2] / 2).tolist() == meta["params"]["row_col_0based"]
        assert float(peak[2]) == meta["params"]["maxval"]
        assert float(peak[4]) == pytest.approx(np.abs(surface).mean(), rel=1e-6)


@pytest.mark.slow
@given(
    dy=st.floats(-0.9, 0.9),
    dx=st.floats(-0.9, 0.9),
    curvature=st.floats(0.01, 3),
    stretch=st.floats(0.2, 5),
    skew=st.floats(-0.9, 0.9),
    top=st.floats(-1, 1),
)
def test_the_quadric_is_exact_on_a_paraboloid(dy, dx, curvature, stretch, skew, top) -> None:
    y, x = np.mgrid[-2.0:3, -2:3]
    hxx, hyy = curvature, curvature * stretch
    hxy = skew * np.sqrt(hxx * hyy)
    r = top - hxx * (x - dx) ** 2 / 2 - hyy * (y - dy) ** 2 / 2 - hxy * (x - dx) * (y - dy)
    got = quadric(r.ravel(), 12, 5)
    assert got[2]
    assert got[:2] == pytest.approx((dy, dx), abs=1e-9)
    # The reference reads correlations, and takes their logarithm.
    correlations = np.exp(r[1:4, 1:4] - r.max())
    whole = reference.peak(correlations)
    if np.argmax(correlations) == 4 and correlations.min() > 0.1:
        assert whole[:2] == pytest.approx((dy, dx), abs=1e-9)


@pytest.mark.parametrize(
    "r", [np.zeros((3, 3)), np.mgrid[0:3, 0:3][0] * 1.0, np.array([[0, 1, 0], [0, 1, 0], [0, 1, 0.0]])]
)
def test_the_quadric_refuses_what_has_no_maximum(r) -> None:
    assert quadric(r.ravel(), 4, 3) == (0.0, 0.0, False)


def test_the_second_peak_is_looked_for_outside_a_box_of_five() -> None:
    r = np.full((11, 11), 0.1)
    r[5, 5], r[5, 7], r[2, 8] = 0.9, 0.8, 0.4
    assert reference.peak(r)[3] == 0.4
    r[5, 8] = 0.6
    assert reference.peak(r)[3] == 0.6


# --- accuracy on pairs of known displacement ---


# Measured .0081, .0230, .0374; a published tracker with a 64-fold pyramid has .025 and .042 for the last two.
@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "chip", "refine", "rmse"),
    [("P1", 32, "translation", 0.0085), ("P1", 64, "quadric", 0.024), *long(("P2", 32, "quadric", 0.0385))],
)
def test_error_on_a_winding_stream(name, chip, refine, rmse) -> None:
    got = score(cached_pair(name), NCC(chip=chip, search=8, step=8, refine=refine))
    # Neighbours that judge and correct a vector need a wider halo.
    assert got.points == 12100 if refine == "quadric" else got.points >= 10000
    assert got.valid > 0.999
    assert got.gross < 0.001
    assert 0.005 < got.rmse < rmse
    assert got.bias < 0.005


@pytest.mark.long
def test_a_band_pass_bears_more_noise() -> None:
    pair = cached_pair("P2")
    high, band = (score(pair, NCC(chip=32, search=8, step=8, enhance=name)) for name in ("high_pass", "band_pass"))
    assert band.rmse < 0.030 < 0.031 < high.rmse


@pytest.mark.long
def test_error_under_changed_light_and_cloud() -> None:
    got = score(cached_pair("P5"), NCC(chip=32, search=8, step=8))
    # 15 % of image 2 is cloud that no mask tells of.
    assert 0.8 < got.valid < 0.93
    assert got.gross < 0.03
    assert 0.01 < got.nmad < 0.038


@pytest.mark.long
def test_a_search_by_orientation_finds_more_through_light_and_cloud() -> None:
    """Whole pixels by the direction of the gradient, their fractions on the high-pass."""
    pair = cached_pair("P5")
    options = {"chip": 32, "search": 8, "step": 8, "min_correlation": 0.0, "max_peak_ratio": 1.0}
    plain, mixed = (score(pair, NCC(**options, search_enhance=name)) for name in (None, "orientation"))
    assert mixed.gross < 0.95 * plain.gross
    assert abs(mixed.nmad - plain.nmad) < 0.003


@pytest.mark.slow
def test_unrelated_images_seldom_pass_and_never_with_large_chips() -> None:
    y, x = np.arange(320)[:, None], np.arange(320)
    images = [fractal_scene(320, seed=s)(y, x).astype(np.float32) for s in (1, 2)]
    every = np.ones(images[0].shape, bool)
    for chip, reach, passed in ((32, (0.3, 0.7), 0.25), (64, (0.0, 0.02), 0.01)):
        kernel = NCC(chip=chip, search=8, step=8)
        one, two = (kernel.prepare(im, every) for im in images)
        found = kernel.match(one, two)
        assert reach[0] <= np.mean(found["corr"] >= 0.2) <= reach[1]
        assert np.isfinite(found["dy"]).mean() < passed
        # What `min_correlation` would have to be, as its description says.
        assert np.mean(found["corr"] >= 0.36) < 0.02


@pytest.mark.long
def test_peak_locking_stays_below_the_limit_of_the_fast_mode() -> None:
    worst = 0.0
    for k in range(0, 17, 2):
        ey, ex, *_ = errors(truth_pair(f"S{k:02d}", 192), NCC(chip=32, search=3, step=8, refine="quadric"))
        assert ex.size > 150
        assert np.isfinite(ex).all()
        # The bias is that of the position between the pixels, not of the noise.
        assert ex.std() < 0.03
        worst = max(worst, abs(float(ey.mean())), abs(float(ex.mean())))
    assert 0.005 < worst <= 0.03


@pytest.mark.slow
@pytest.mark.parametrize("chip", [32, *long(64)])
def test_both_masks_keep_the_margin_down_to_four_pixels(chip) -> None:
    pair = truth_pair("M1", 320)
    ice = np.zeros(pair.image1.shape, bool)
    ice[:160] = True
    ey, ex, y, _, _ = errors(pair, NCC(chip=chip, search=8, step=4), ice)
    for distance in (48, 32, 24, 16, 12, 8, 4):
        # The centre of a chip nearest to that distance, never farther from the margin.
        row = int(np.flatnonzero(159.5 - y[:, 0] > 0)[-1] - (distance - 4) // 4)
        assert 0 < 159.5 - y[row, 0] <= distance
        assert np.mean(np.hypot(ey[row], ex[row]) < 0.2) >= 0.95
    if chip == 32:
        # Without the masks the brighter rock answers instead.
        ey, ex, y, _, _ = errors(pair, NCC(chip=chip, search=8, step=4))
        assert np.mean(np.hypot(ey[row], ex[row]) < 0.2) < 0.1


def test_chips_in_a_block_without_data_say_so_and_its_neighbours_stay_accurate() -> None:
    pair = cached_pair("P1")
    image1, image2 = pair.image1[192:608, 192:608], pair.image2[192:608, 192:608]
    cut = TruthPair(image1, image2, lambda y, x: pair.displacement(np.asarray(y) + 192, np.asarray(x) + 192), "P1")
    valid = np.ones(image1.shape, bool)
    valid[108:308, 108:308] = False
    kernel = NCC(chip=32, search=8, step=8)
    ey, ex, y, x, found = errors(cut, kernel, valid)
    from_middle = np.maximum(np.abs(y - 207.5), np.abs(x - 207.5))
    inside = from_middle < 100
    assert inside.sum() > 500
    assert np.isnan(ey[inside]).mean() > 0.95
    assert (found["flag"][from_middle < 84] == flags.NO_DATA).all()
    touching = (from_middle > 100) & (from_middle < 116)
    assert np.isfinite(ey[touching]).mean() > 0.5
    e = np.hypot(ey, ex)[touching]
    assert np.nanmax(e) < 0.5
    assert np.sqrt(np.nanmean(e**2) / 2) < 0.05
