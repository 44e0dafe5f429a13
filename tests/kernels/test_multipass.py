"""The search that sizes itself: what it finds without being told, and what it must not find."""

import dataclasses
import functools
import tracemalloc

import numpy as np
import pytest
import rasterio
from scipy import ndimage

from ogive import flags
from ogive.errors import ParameterError
from ogive.kernels import NCC, Multipass
from ogive.kernels._gpu import probe
from ogive.kernels._multipass import short_search
from ogive.kernels._multipass.plan import Plan
from ogive.kernels._strips.texture import Outline, add_texture
from support import long
from support.synthetic.pairs import truth_pair

SIZE = 400
Y, X = np.mgrid[:SIZE, :SIZE].astype(float)
ROWS = 3.5 + 8 * np.arange(SIZE // 8)
"""Middles of the cells."""
KERNEL = Multipass(backend="numba")


@functools.cache
def texture(seed, sigma=1.2, size=SIZE):
    smooth = ndimage.gaussian_filter(np.random.default_rng(seed).standard_normal((size, size)), sigma, mode="wrap")
    return smooth / smooth.std()


def noisy(*images, noise=0.15):
    rng = np.random.default_rng(9)
    return [image + noise * rng.standard_normal(image.shape) for image in images]


def glacier(width, profile, middle=200):
    """Ice that flows along x between rock; `profile` gives its displacement from -1 at one margin to 1 at the other."""

    def flow(y):
        return np.where(abs(y - middle) < width / 2, profile(2 * (y - middle) / width), 0.0)

    ice = abs(Y - middle) < width / 2
    moved = ndimage.map_coordinates(texture(1), [Y, X - flow(Y)], order=3, mode="grid-wrap")
    return noisy(np.where(ice, texture(1), texture(2)), np.where(ice, moved, texture(2))), flow(ROWS)


def match(one, two, kernel=KERNEL, *search):
    """All cells of two images; NaN is masked."""
    windows = [np.pad(np.asarray(image, np.float32), kernel.halo(), constant_values=np.nan) for image in (one, two)]
    answers = kernel.match(*(kernel.prepare(window, np.isfinite(window)) for window in windows), *search)
    np.testing.assert_array_equal(np.isnan(answers["dx"]), flags.invalid(answers["flag"]))
    return answers


def off(answers, dx, dy=0.0):
    """Distance from the truth [px]; `dx` may be one for each row."""
    return np.hypot(answers["dx"] - np.reshape(dx, (-1, 1)), answers["dy"] - dy)


@pytest.mark.slow
@pytest.mark.parametrize("shift", [(0, 1), (45, -3), (-8, 150)])
def test_any_displacement_within_the_range_is_found(shift) -> None:
    answers = match(*noisy(texture(1), np.roll(texture(1), shift, (0, 1))))
    stays = np.s_[4:-8, 3:-22]
    assert (off(answers, shift[1], shift[0])[stays] < 0.1).all()
    assert not (off(answers, shift[1], shift[0]) > 1).any()


@pytest.mark.slow
def test_the_range_follows_the_baseline_and_beyond_it_is_a_gap() -> None:
    assert [KERNEL.search_range(days, 10.0) for days in (1, 10, 20, 400)] == [32, 55, 110, 192]
    assert KERNEL.search_range(10, 30.0) == 32 < KERNEL.search_range(1, 0.05) == 192
    pair = noisy(texture(1), np.roll(texture(1), 80, 1))
    assert np.isnan(match(*pair, KERNEL, 55)["dx"]).all()
    assert np.isfinite(match(*pair, KERNEL, 110)["dx"]).mean() > 0.7


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sigma", "kernel"),
    [(3.0, KERNEL), (1.2, Multipass(chip=16)), *long((3.0, Multipass(step=16)), (1.2, Multipass(chip=64, step=4)))],
)
def test_unrelated_images_give_no_vector(sigma, kernel) -> None:
    answers = match(texture(3, sigma, 800), texture(4, sigma, 800), kernel)
    assert np.isfinite(answers["corr"]).mean() > 0.9
    assert np.isnan(answers["dx"]).all()


@pytest.mark.long
def test_unrelated_real_images_give_no_vector(data) -> None:
    with rasterio.open(data / "imagery/yahtse_landsat8_2016/LC80630182016200LGN00_B8_yahtse.TIF") as file:
        image = file.read(1)
    answers = match(image[:1000, :800], image[:1000, 800:1600])
    assert np.isfinite(answers["corr"]).mean() > 0.9
    assert np.isnan(answers["dx"]).all()


@pytest.mark.slow
def test_a_guide_breeds_no_matches_where_the_surface_is_new() -> None:
    """Beside ice that is found, every pass searches around its displacement."""
    later = np.where(Y < 200, np.roll(texture(1), 12, 1), texture(5))
    answers = match(*noisy(texture(1), later))
    valid = np.isfinite(answers["dx"])
    assert valid[2:24, 2:-4].all()
    # Chips reach 16 and 32 px across the edge.
    assert valid[(ROWS > 200 + 16) & (ROWS < 200 + 32)].mean() < 0.1
    assert not valid[ROWS > 200 + 32].any()


@pytest.mark.slow
def test_a_larger_chip_does_not_bridge_ice_with_a_new_surface() -> None:
    """It would find the rock on both sides, and call the ice still."""
    later = np.where(abs(Y - 200) < 32, texture(5), texture(1))
    valid = np.isfinite(match(*noisy(texture(1), later))["dx"])[:, 2:-2]
    assert valid[2:-2][abs(ROWS[2:-2] - 200) > 40].all()
    assert valid[abs(ROWS - 200) < 16].mean() < 0.1
    assert valid[abs(ROWS - 200) < 8].mean() < 0.05


@pytest.mark.slow
def test_a_guide_that_is_right_on_coarse_pixels_alone_breeds_none() -> None:
    """Cloud shadows keep their large shapes and drift; nothing of the size of a chip matches."""
    shadows = 0.5 * texture(6, 8.0)
    answers = match(texture(3) + shadows, texture(4) + np.roll(shadows, 40, 1))
    assert np.isnan(answers["dx"]).all()


@pytest.mark.slow
@pytest.mark.parametrize(("width", "shift"), [(32, 3), (64, 50)])
def test_a_narrow_glacier_that_slides_past_rock_keeps_sharp_margins(width, shift) -> None:
    pair, truth = glacier(width, lambda across: shift + 0 * across)
    error = off(match(*pair), truth)[:, 3 : -4 - shift // 8]
    from_margin = abs(abs(ROWS - 200) - width / 2)
    assert (error[(truth > 0) & (from_margin > 8)] < 0.3).mean() > 0.9
    assert (error[from_margin < 8] < 0.3).mean() > 0.7
    assert (error[from_margin < 8] > 1).mean() < 0.2
    assert (error[from_margin > 8] > 1).mean() < 0.005


@pytest.mark.slow
@pytest.mark.parametrize("shift", [2.5, 7.4])
def test_a_jump_does_not_ring_in_the_cells_beside_it(shift) -> None:
    pair, truth = glacier(160, lambda across: shift + 0 * across)
    bias = np.nanmedian((match(*pair)["dx"] - truth[:, None])[2:-2, 3:-4], axis=1)
    assert abs(bias).max() < 0.05


@pytest.mark.slow
def test_a_narrow_glacier_in_masked_rock_is_kept() -> None:
    pair, truth = glacier(24, lambda across: 5 + 0 * across, middle=204)
    error = off(match(*(np.where(abs(Y - 204) < 12, image, np.nan) for image in pair)), truth)
    assert (error[truth > 0, 3:-4] < 0.3).mean() > 0.95


@pytest.mark.slow
def test_a_shear_margin_is_measured_where_rigid_chips_leave_a_gap() -> None:
    pair, truth = glacier(SIZE, lambda across: 10 + np.clip(0.25 * across * SIZE / 2, -10, 10))
    margin = np.s_[abs(ROWS - 200) < 24, 3:-6]
    assert (off(match(*pair, NCC(search=24)), truth)[margin] < 0.3).mean() < 0.5
    error = off(match(*pair), truth)
    assert (error[margin] < 0.3).mean() > 0.8
    assert (error > 2).mean() < 0.005


@pytest.mark.slow
def test_curved_flow_is_not_smoothed() -> None:
    pair, truth = glacier(80, lambda across: 6 * (1 - across**2))
    rigid, deformed = (match(*pair, kernel)["dx"] - truth[:, None] for kernel in (NCC(), KERNEL))
    middle = np.s_[abs(ROWS - 200) < 16, 3:-4]
    assert rigid[middle].mean() < -0.25
    assert abs(deformed[middle].mean()) < 0.08


@pytest.mark.slow
def test_half_chips_follow_a_bend_and_leave_even_flow_alone() -> None:
    pair, truth = glacier(120, lambda across: 2 * abs(1 - across**4) ** 1.5)
    rigid, answers = match(*pair, NCC()), match(*pair)
    ice, rock = (np.s_[rows, 3:-4] for rows in (abs(ROWS - 200) < 60, abs(abs(ROWS - 200) - 140) < 40))
    before, after = (np.sqrt(np.nanmean(off(kernel, truth) ** 2, axis=1)) for kernel in (rigid, answers))
    assert np.sqrt(np.mean(after[ice[0]] ** 2)) < 0.5 * np.sqrt(np.mean(before[ice[0]] ** 2))
    assert after[rock[0]].mean() < 1.02 * before[rock[0]].mean()
    assert (answers["chip"][ice] == 16).mean() > 0.6
    assert (answers["chip"][rock] == 32).mean() > 0.9


@pytest.mark.slow
def test_a_cell_that_takes_the_chip_of_a_neighbour_has_their_difference_in_its_error() -> None:
    pair, truth = glacier(128, lambda across: 8 + 1.5 * (1 - across**2))
    answers = match(*pair)
    edge = np.s_[abs(abs(ROWS - 200) - 60) < 4, 4:-6]
    error, sigma = abs(answers["dx"] - truth[:, None])[edge], answers["dx_error"][edge]
    copied = (error > 0.3) & (error < 2)
    assert copied.sum() > 10
    assert (error < 1.96 * sigma)[copied].mean() > 0.8


@pytest.mark.slow
def test_a_larger_chip_takes_over_in_noise_and_only_there() -> None:
    one, two = noisy(texture(1), np.roll(texture(1), (2, 9), (0, 1)), noise=np.where(X < 200, 0.1, 1.7))
    answers, alone = match(one, two), match(one, two, dataclasses.replace(KERNEL, chip=32))
    quiet, loud = np.s_[4:-4, 4:20], np.s_[4:-4, 30:-5]
    assert (answers["chip"][quiet] == 32).all()
    assert (answers["chip"][loud] == 64).mean() > 0.7
    assert (off(answers, 9, 2)[loud] < 0.5).mean() > 0.85 > 0.7 > (off(alone, 9, 2)[loud] < 0.5).mean()
    assert set(np.unique(alone["chip"])) <= {0, 16, 32}
    assert (alone["chip"] == 16).mean() < 0.05


@pytest.mark.slow
def test_a_larger_chip_does_not_reach_under_a_mask() -> None:
    hole = (abs(Y - 204) < 16) & (abs(X - 204) < 16)
    answers = match(np.where(hole, np.nan, texture(1)), np.roll(texture(1), 3, 1))
    assert flags.has(answers["flag"][25, 25], flags.NO_DATA)
    assert np.isfinite(answers["dx"][25, [20, 30]]).all()


@pytest.mark.slow
def test_a_larger_chip_does_not_carry_the_shore_onto_the_water() -> None:
    one, two = (np.where(X < 200, texture(1), 0.1 * texture(waves)) for waves in (3, 4))
    valid = np.isfinite(match(one, two)["dx"])
    assert valid[2:-2, 2:24].all()
    assert valid[:, ROWS > 200 + 20].sum() == 0


@pytest.mark.slow
def test_it_is_as_accurate_as_a_search_that_knows_the_speed() -> None:
    pair = truth_pair("P1", SIZE)
    truth = np.stack(pair.displacement(ROWS[:, None], ROWS))
    rmse = []
    for kernel in (NCC(search=8), KERNEL):
        answers = match(pair.image1, pair.image2, kernel)
        error = (np.stack([answers["dy"], answers["dx"]]) - truth)[:, 6:-6, 6:-6]
        rmse.append(np.sqrt(np.mean(error**2)))
    sigma = np.stack([answers["dy_error"], answers["dx_error"]])[:, 6:-6, 6:-6]
    assert rmse[1] < 1.02 * rmse[0]
    assert 0.92 < (abs(error) < 1.96 * sigma).mean() < 0.98


@pytest.mark.slow
@pytest.mark.parametrize(("chip", "step"), [(32, 32), (32, 4), (21, 7), *long((24, 12), (32, 20), ((16, 32, 64), 8))])
def test_vectors_belong_to_the_middles_of_any_cells(chip, step) -> None:
    pair, _ = glacier(SIZE, lambda across: 8 * across)
    answers = match(*(image[:, :160] for image in pair), Multipass(chip=chip, step=step))
    rows = (step - 1) / 2 + step * np.arange(SIZE // step)
    assert answers["dx"].shape == (SIZE // step, 160 // step)
    error = (answers["dx"] - 8 * (rows[:, None] - 200) / 200)[abs(rows - 200) < 160]
    assert np.isfinite(error).mean() > 0.8
    assert abs(np.nanmedian(error)) < 0.008  # half a pixel off would be 0.02


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "shift"),
    [({}, -38), ({}, 38), *long(({"step": 4}, -38), ({"step": 32}, 38), ({"chip": 16}, 38), ({"chip": 64}, -38))],
)
def test_the_cells_and_the_texture_that_are_left_out_change_no_bit(settings, shift, monkeypatch) -> None:
    kernel = Multipass(max_shift=40, backend="numba", **settings)
    halo = kernel.halo()
    y, x = np.indices((2 * halo + 128,) * 2)
    ice, valid = np.sin(y / 15 + np.sin(x / 40)) > 0, (y >= halo) & (y < halo + 128)
    one = texture(1, size=len(y))
    images = np.float32(noisy(one, np.where(ice, np.roll(one, shift + 2, 1), np.roll(one, shift, 1))))

    def match_with_strips(**changes):
        windows = [kernel.prepare(image, valid)._replace(**changes) for image in images]
        return kernel.match(*(add_texture(*both, valid, Outline(ice)) for both in zip(windows, images)))

    answers = match_with_strips()
    assert (np.isfinite(answers["dx"]) & (answers["chip"] < 16)).any()
    monkeypatch.setattr(Plan, "beyond_image", Plan.searched)
    np.testing.assert_equal(match_with_strips(rim=0), answers)


def rough_pair(size):
    """Every pass has work: fast and sheared ice, sharp margins, noise, a new surface, holes and stripes."""
    y, x = np.mgrid[:size, :size].astype(float)
    rng, band = np.random.default_rng(2), (y + 0.3 * x) % 330
    flow = np.select([band < 70, band < 200], [60, 14 * np.sin(np.pi * (band - 70) / 130)], 0)
    one = texture(1, size=size)
    two = ndimage.map_coordinates(one, [y + 0.3 * flow, x - flow], order=3, mode="grid-wrap")
    two = two + np.clip(2 * texture(7, 30.0, size), 0.1, 5) * rng.standard_normal(two.shape)
    one = np.where((y % 150 < 14) & (x < size - 100), np.nan, one)  # whole rows of some windows, not of others
    return np.float32(one), np.float32(np.where(texture(8, 20.0, size) > 1.8, np.nan, two))


@pytest.mark.slow
@pytest.mark.parametrize("kernel", [Multipass(max_shift=64), *long(KERNEL, Multipass(chip=(21, 41), step=7))])
def test_a_tile_with_its_halo_has_the_bits_of_the_whole(kernel) -> None:
    step, halo, cells = kernel.step, kernel.halo(), 400 // kernel.step
    pair = rough_pair(cells * step + 2 * halo)

    def matched(y, x, height, width):
        cut = np.s_[y * step : (y + height) * step + 2 * halo, x * step : (x + width) * step + 2 * halo]
        origin = y * step - halo, x * step - halo
        return kernel.match(*(kernel.prepare(image[cut], np.isfinite(image[cut]), origin) for image in pair))

    whole = matched(0, 0, cells, cells)
    assert 0.4 < np.isfinite(whole["dx"]).mean() < 0.95
    assert len(np.unique(whole["chip"][np.isfinite(whole["dx"])])) == 3  # the half chip, too
    half = cells // 2 + 1
    for y, x, height, width in ((0, 0, half, cells), (half, 1, cells - half, half), (1, half + 1, cells - 1, 3)):
        for name, values in matched(y, x, height, width).items():
            np.testing.assert_array_equal(values, whole[name][y : y + height, x : x + width], err_msg=name)


def test_the_default_takes_no_gpu(monkeypatch) -> None:
    monkeypatch.setattr(probe, "available", lambda: True)
    assert KERNEL._engine() is short_search.match


@pytest.mark.long
def test_a_match_stays_within_the_memory_that_it_announces() -> None:
    kernel, cells = Multipass(max_shift=96), 48
    pair = rough_pair(cells * kernel.step + 2 * kernel.halo())
    match(*(image[:200, :200] for image in pair))  # compiling takes memory, too
    bound = kernel.memory((cells, cells))
    tracemalloc.start()
    try:
        windows = [kernel.prepare(image, np.isfinite(image)) for image in pair]
        kept = tracemalloc.get_traced_memory()[0]
        tracemalloc.reset_peak()
        kernel.match(*windows)
        peak = tracemalloc.get_traced_memory()[1] - kept
    finally:
        tracemalloc.stop()
    assert kept == pytest.approx(2 * bound.scene, rel=0.02)
    assert 0.4 * bound.match < peak < bound.match


@pytest.mark.parametrize(
    ("parameters", "message"),
    [
        ({"max_speed": 0}, r"max_speed: .*positive speed .*found 0"),
        ({"max_speed": "fast"}, r"max_speed: must be a number .*the text 'fast'"),
        ({"max_shift": 16}, r"max_shift: .*at least 32 .*found 16"),
        ({"max_shift": 100.5}, r"max_shift: .*whole number"),
        ({"chip": (64, 32)}, r"chip: .*rising order"),
        ({"chip": 31}, r"both be even"),
        ({"enhance": "sharpen"}, r"enhance: must be one of"),
    ],
)
def test_a_wrong_parameter_is_named_with_its_rule_and_value(parameters, message) -> None:
    with pytest.raises(ParameterError, match=message):
        Multipass(**parameters)
