"""Errors that are sized on one half of the stable ground hold on the other, for sharp peaks as for blunt ones."""

import numpy as np
import pytest

from ogive.clean._ground.calibration import calibrate
from ogive.correct import stable_ground
from ogive.testing.image_errors import make_valley

Y, X = np.indices((80, 80)).reshape(2, -1).astype(float)
ERRORS = np.exp(np.random.default_rng(0).normal(0, 0.7, Y.size))
NOISE = np.random.default_rng(1).standard_normal(Y.size)


@pytest.mark.parametrize(("factor", "floor"), [(1.0, 0.0), (2.5, 0.0), (1.0, 2.0), (2.0, 3.0)])
def test_the_best_and_the_worst_quarter_of_the_vectors_both_hold(factor, floor):
    values = np.hypot(factor * ERRORS, floor) * NOISE
    sized = calibrate(values + 7, ERRORS, Y, X)
    inside = np.abs(values) < 1.96 * np.hypot(sized.scale * ERRORS, sized.floor)
    low, high = np.quantile(ERRORS, [0.25, 0.75])
    assert [inside[low > ERRORS].mean(), inside[high < ERRORS].mean()] == pytest.approx([0.95, 0.95], abs=0.025)


def test_errors_of_the_kernel_are_never_reduced():
    assert calibrate(0.2 * ERRORS * NOISE, ERRORS, Y, X)[:2] == (1.0, 0.0)


def test_a_tilt_shows_as_an_error_of_the_shift():
    flat, tilted = (calibrate(ERRORS * NOISE + slope * X, ERRORS, Y, X) for slope in (0.0, 0.1))
    assert flat.shift_error < 0.05
    assert tilted.shift_error == pytest.approx(0.1 * 40 / 2 / np.sqrt(2), rel=0.15)
    assert tilted.floor > 2 * tilted.shift_error


def test_without_errors_of_single_vectors_the_floor_is_the_whole_error():
    assert calibrate(3 * NOISE, ERRORS * np.nan, Y, X).floor == pytest.approx(3, rel=0.05)


def test_a_kernel_without_errors_of_single_vectors_gets_the_floor_as_the_error_of_its_pair():
    velocity, _, rock = make_valley(2, honest=False)
    rng = np.random.default_rng(0)
    tails = np.where(rng.random(velocity["vx"].shape) < 0.15, rng.normal(0, 4, velocity["vx"].shape), 0)
    pair = velocity.assign(vx=velocity["vx"] + tails * velocity["vx_error_px"]).drop_vars(
        ["vx_error_px", "vy_error_px"]
    )
    ours, theirs = (stable_ground(pair.assign_attrs(provenance=p), rock) for p in ('{"kernel": {}}', "{}"))
    assert ours["vx_error"].item() > 1.2 * theirs["vx_error"].item()


def test_false_matches_do_not_size_the_errors():
    velocity, _, rock = make_valley(4, honest=False)
    clean = stable_ground(velocity, rock)["vx_error_px"]
    false = np.random.default_rng(0).random(velocity["vx"].shape) < 0.1
    velocity["vx"].values[false] += np.random.default_rng(1).uniform(-5000, 5000, false.sum())
    assert float((stable_ground(velocity, rock)["vx_error_px"] / clean).median()) == pytest.approx(1, abs=0.1)


@pytest.mark.long
def test_warped_images_hold_on_the_ice_between_the_rock():
    z = []
    for seed in range(10):
        velocity, ice, rock = make_valley(5, seed, warp=2.0, honest=False)
        exact = make_valley(5, seed, offset=0.0).velocity
        out = stable_ground(velocity, rock)
        noise = exact["vx_error_px"] * np.random.default_rng(seed).standard_normal(exact["vx"].shape)
        z.append(((out["vx"] - exact["vx"] + noise) / out["vx_error_px"]).values[:, ice.values].ravel())
    z = np.concatenate(z)
    assert 0.90 <= np.mean(np.abs(z[np.isfinite(z)]) < 1.96) <= 0.99
