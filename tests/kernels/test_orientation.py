"""Orientation correlation: against its definition, what light does not change, accuracy on known displacement.

What every kernel must do is in test_kernels.py.
"""

from typing import Any

import numpy as np
import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from numpy.typing import NDArray

from ogive import flags
from ogive.errors import ParameterError
from ogive.kernels import NCC
from ogive.kernels.orientation import OrientationCorrelation, directions
from support import long
from support.matching import cached_pair, score
from support.synthetic.pairs import fractal_scene

# (chip, step, search): powers of two, one block, blocks of 1 px, odd, chip < step.
GEOMETRIES = [(16, 8, 3), (8, 8, 5), (12, 8, 2), (9, 5, 3), (21, 7, 2), (10, 16, 3)]
# Fraction of masked pixels: the fewest of six cells that get a vector. At a tenth, most chips keep too few gradients.
MIN_VECTORS = {0.0: 6, 0.003: 4, 0.03: 2, 0.1: 0}


# --- against the definition ---


def unit(image: NDArray[Any], valid: NDArray[np.bool_]) -> NDArray[np.complex128]:
    """Unit gradient as a complex number, 0 where there is none; pixel by pixel."""
    out = np.zeros(image.shape, complex)
    for y in range(1, image.shape[0] - 1):
        for x in range(1, image.shape[1] - 1):
            around = [(y, x), (y + 1, x), (y - 1, x), (y, x + 1), (y, x - 1)]
            z = complex(image[y, x + 1] - image[y, x - 1], image[y + 1, x] - image[y - 1, x])
            if all(valid[p] for p in around) and z:
                out[y, x] = z / abs(z)
    return out


@pytest.mark.slow
@settings(max_examples=12)
@given(st.sampled_from(GEOMETRIES), st.integers(0, 10**6), st.sampled_from(list(MIN_VECTORS)))
@example((12, 8, 2), 0, 0.03)
def test_it_is_the_mean_cosine_between_the_directions(geometry, seed, holes) -> None:
    chip, step, search = geometry
    kernel = OrientationCorrelation(chip, search, step, min_correlation=0, max_peak_ratio=1)
    rng = np.random.default_rng(seed)
    shape = tuple(2 * kernel.halo() + n * step for n in (2, 3))
    one = rng.integers(0, 9, shape).astype(np.float32)  # many pixels without a gradient
    two = np.roll(one, (1, -1), (0, 1)) + rng.integers(0, 3, shape).astype(np.float32)
    valid = [rng.random(shape) >= holes for _ in range(2)]
    got = kernel.match(*(kernel.prepare(im, v) for im, v in zip((one, two), valid)))
    z = [unit(im.astype(float), v) for im, v in zip((one, two), valid)]
    origin = kernel.halo() + (step - chip) // 2
    compared = 0
    for (i, j), corr in np.ndenumerate(got["corr"]):
        y, x = origin + step * i, origin + step * j
        a, r = z[0][y : y + chip, x : x + chip], np.full((2 * search + 1,) * 2, -2.0)
        for (oy, ox), _ in np.ndenumerate(r):
            b = z[1][y + oy - search :, x + ox - search :][:chip, :chip]
            common = (a != 0) & (b != 0)
            if common.sum() >= chip * chip / 2 - chip:
                r[oy, ox] = (a * b.conj()).real[common].mean()
        if (r > -2).mean() < 0.5:
            assert got["flag"][i, j] & (flags.NO_DATA | flags.FLAT)
            continue
        if got["flag"][i, j] & flags.NO_DATA:  # the chip itself is mostly masked
            assert valid[0][y : y + chip, x : x + chip].mean() < 0.5
            continue
        assert corr == pytest.approx(r.max(), abs=1e-5)
        assert got["snr"][i, j] == pytest.approx(r.max() / np.abs(r[r > -2]).mean(), rel=1e-4)
        oy, ox = np.unravel_index(r.argmax(), r.shape)
        on_rim = bool({oy, ox} & {0, 2 * search}) or r[oy - 1 : oy + 2, ox - 1 : ox + 2].min() == -2
        assert bool(got["flag"][i, j] & flags.RIM) == on_rim
        if not on_rim:
            assert not flags.invalid(got["flag"][i, j])
            assert abs(got["dy"][i, j] - (oy - search)) <= 1
            assert abs(got["dx"][i, j] - (ox - search)) <= 1
            compared += 1
        r[max(0, oy - 2) : oy + 3, max(0, ox - 2) : ox + 3] = -2
        assert got["peak_ratio"][i, j] == pytest.approx(max(0, r.max()) / corr, abs=1e-4)
    assert compared >= MIN_VECTORS[holes]


def test_directions_and_where_there_are_none() -> None:
    image = np.random.default_rng(0).standard_normal((12, 14)).astype(np.float32)
    image[3:8, 3:8] = 0.7
    valid = np.ones(image.shape, bool)
    valid[9, 9] = False
    zy, zx, weight = directions(np.where(valid, image, 0), valid)
    expected = unit(image, valid)
    np.testing.assert_allclose(zx + 1j * zy, expected, atol=1e-6)
    np.testing.assert_array_equal(weight, expected != 0)
    assert weight[4:7, 4:7].sum() == 0
    assert weight[9, [8, 9, 10]].sum() == weight[[8, 10], 9].sum() == 0
    assert weight[[0, -1]].sum() == weight[:, [0, -1]].sum() == 0


def test_a_long_row_is_cut_into_strips_without_a_seam() -> None:
    kernel = OrientationCorrelation(chip=8, search=16, step=4)
    rng = np.random.default_rng(3)
    shape = (2 * kernel.halo() + 4, 2 * kernel.halo() + 160 * 4)  # 1089 displacements: 76 points to a strip
    image = rng.standard_normal(shape).astype(np.float32)
    valid = rng.random(shape) > 0.002
    two = np.roll(image, (3, -5), (0, 1))
    whole = kernel.match(kernel.prepare(image, valid), kernel.prepare(two, valid))
    assert np.isfinite(whole["dy"]).mean() > 0.9
    for first in (70, 76, 80):
        cut = np.s_[:, first * 4 : first * 4 + 2 * kernel.halo() + 16]
        part = kernel.match(*(kernel.prepare(np.ascontiguousarray(im[cut]), valid[cut]) for im in (image, two)))
        for name, values in part.items():
            assert values.tobytes() == whole[name][:, first : first + 4].tobytes(), name


def test_an_image_without_texture_is_flat_and_a_masked_one_has_no_data() -> None:
    kernel = OrientationCorrelation(chip=16, search=3, step=8)
    image = np.random.default_rng(5).standard_normal((60, 60)).astype(np.float32)
    every = np.ones(image.shape, bool)
    textured, flat, none = (
        kernel.prepare(im, v) for im, v in ((image, every), (np.full_like(image, 0.3), every), (image, ~every))
    )
    for first, second, flag in (
        (flat, flat, flags.FLAT),
        (textured, flat, flags.FLAT),
        (none, flat, flags.NO_DATA),
        (textured, none, flags.NO_DATA),
    ):
        got = kernel.match(first, second)
        assert got["flag"].size > 0
        assert (got["flag"] == flag).all()
        assert (got["chip"] == 0).all()
        assert np.isnan(got["snr"]).all()


# --- light ---


@pytest.mark.slow
def test_neither_contrast_nor_haze_nor_a_bright_edge_changes_anything() -> None:
    """Multiplied by a smooth field of light and with haze added, the directions and so the answers stay."""
    surface = fractal_scene(200, seed=3)
    y, x = np.arange(120)[:, None], np.arange(130)
    one, two = (surface(y - d, x + d).astype(np.float32) for d in (0, 1.4))
    kernel = OrientationCorrelation(chip=32, search=5, step=8)
    every = np.ones(one.shape, bool)
    first = kernel.prepare(one, every)
    expected = kernel.match(first, kernel.prepare(two, every))
    assert np.isfinite(expected["dy"]).all()
    np.testing.assert_allclose(expected["dy"], 1.4, atol=0.12)
    light = np.where(x < 65, np.float32(1), np.float32(0.1))  # a shadow's edge: one column of wrong directions
    got = kernel.match(first, kernel.prepare(two * light + np.float32(3), every))
    np.testing.assert_allclose(got["dy"], expected["dy"], atol=0.06)
    np.testing.assert_allclose(got["dx"], expected["dx"], atol=0.06)


# Measured .0204, .0465; a published orientation correlation has .050 for the second.
@pytest.mark.slow
@pytest.mark.parametrize(("name", "chip", "rmse"), [("P1", 64, 0.022), *long(("P2", 32, 0.049))])
def test_error_on_a_winding_stream(name, chip, rmse) -> None:
    got = score(cached_pair(name), OrientationCorrelation(chip=chip, search=8))
    assert got.points > 10000
    assert got.valid > 0.999
    assert got.gross == 0
    assert 0.01 < got.rmse < rmse
    assert got.bias < 0.006


@pytest.mark.long
def test_under_changed_light_and_cloud_fewer_points_are_lost_than_with_ncc() -> None:
    pair = cached_pair("P5")
    # The same without a limit on the second peak, which is what tells mismatches in cloud.
    got = score(pair, OrientationCorrelation(chip=32, search=8, min_correlation=0, max_peak_ratio=1))
    peer = score(pair, NCC(chip=32, search=8, min_correlation=0, max_peak_ratio=1))
    assert got.gross < 0.056 < 0.066 < peer.gross
    assert got.nmad < 0.043
    got = score(pair, OrientationCorrelation(chip=32, search=8))
    assert got.valid > 0.85
    assert got.gross < 0.01
    assert got.nmad < 0.04


@pytest.mark.long
def test_peak_locking_is_a_third_of_what_the_surface_itself_would_give() -> None:
    worst = max(
        score(cached_pair(f"S{k:02d}", 256), OrientationCorrelation(chip=32, search=3)).bias for k in range(0, 17, 2)
    )
    assert 0.005 < worst < 0.02


@pytest.mark.slow
def test_unrelated_images_seldom_pass() -> None:
    y, x = np.arange(320)[:, None], np.arange(320)
    images = [fractal_scene(320, seed=s)(y, x).astype(np.float32) for s in (1, 2)]
    every = np.ones(images[0].shape, bool)
    for chip, passed in ((32, 0.12), (64, 0.01)):
        kernel = OrientationCorrelation(chip=chip, search=8)
        found = kernel.match(*(kernel.prepare(im, every) for im in images))
        assert np.isfinite(found["corr"]).all()
        assert np.isfinite(found["dy"]).mean() < passed


@pytest.mark.slow
@pytest.mark.parametrize("chip", [32, *long(64)])
def test_both_masks_keep_the_margin_down_to_four_pixels(chip) -> None:
    pair = cached_pair("M1", 320)
    ice = np.zeros(pair.image1.shape, bool)
    ice[:160] = True
    kernel = OrientationCorrelation(chip=chip, search=8, step=4)
    found = kernel.match(*(kernel.prepare(im.astype(np.float32), ice) for im in (pair.image1, pair.image2)))
    y = kernel.halo() + 1.5 + 4 * np.arange(found["dy"].shape[0])
    beside = (y < 159.5) & (y > 159.5 - 48)
    e = np.hypot(found["dy"], found["dx"] - 5.3)[beside]
    assert e.size > 500
    assert np.mean(e < 0.2) > 0.99
    assert found["valid_fraction"][beside].min() < 0.65
    assert np.isnan(found["dx_error"]).all()


@pytest.mark.parametrize(
    ("parameters", "message"),
    [
        ({"chip": 4}, r"chip: .*whole number .*at least 8 \(found 4\)"),
        ({"search": 1.5}, r"search: .*whole number"),
        ({"chip": 31}, r"both be even or .*odd, .*chip=31, step=8"),
        ({"max_peak_ratio": -1}, r"max_peak_ratio: .*0 \.\.\. 1"),
        ({"enhance": "sharpen"}, r"enhance: must be one of"),
    ],
)
def test_a_wrong_parameter_is_named(parameters, message) -> None:
    with pytest.raises(ParameterError, match=message):
        OrientationCorrelation(**parameters)
