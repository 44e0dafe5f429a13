"""The offset between two images is in the error of every vector and of the series, with rock and without."""

import json

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.clean._registration import RegistrationSource
from ogive.core._velocity.speed import with_speed_error
from ogive.core._velocity.vector_errors import registration_error, total_error
from ogive.correct import add_registration_error, stable_ground
from ogive.errors import ParameterError
from ogive.testing.image_errors import make_valley
from support import long

MATCHED = json.dumps({"kernel": {"name": "ncc"}, "cube": {"pixel_size": 10.0}})
BOTH = ("vx", "vy")


def matches(images, seed=0, mission=("X", "X"), **options):
    """Pairs as a kernel gives them, the truth with the same noise but without errors of images, ice and rock."""
    velocity, ice, rock = make_valley(images, seed, honest=False, **options)
    velocity = velocity.drop_vars([f"{name}_registration_error" for name in BOTH]).assign_attrs(provenance=MATCHED)
    count = velocity.sizes["mid_date"]
    codes = {
        f"{n}_img{k}": ("mid_date", [c] * count) for n, c in zip(("mission", "satellite"), mission) for k in (1, 2)
    }
    exact = make_valley(images, seed, **options | {"offset": 0.0, "warp": 0.0}).velocity
    return velocity.assign_coords(codes), exact, ice, rock


def in_metres(velocity, values):
    return np.asarray(values * velocity["date_dt"] / 365)


def scores(velocity, exact, ice, pairs=slice(None)):
    """Errors and stated errors [m] on the ice. `exact` shares the noise of the matches, so that is drawn again."""
    rng, out = np.random.default_rng(1), []
    for name in BOTH:
        noise = exact[f"{name}_error_px"] * rng.standard_normal(exact[name].shape)
        both = (velocity[name] - exact[name] + noise, total_error(velocity, name))
        out.append([in_metres(velocity, a)[pairs][:, ice.values].ravel() for a in both])
    error, sigma = np.concatenate(out, axis=1)
    return np.stack([error, sigma])[:, np.isfinite(error)]


def judge(samples):
    """Per cent inside the 95 % interval, and the rms of the stated errors over that of the true ones."""
    error, sigma = np.concatenate(samples, axis=1)
    assert error.size > 1000
    return 100 * np.mean(np.abs(error) < 1.96 * sigma), np.sqrt(np.mean(sigma**2) / np.mean(error**2))


@pytest.mark.slow
@pytest.mark.parametrize(("images", "offset"), [(9, 15.0), *long((3, 5.0))])
def test_the_ice_shows_the_offsets_whatever_the_sensor_is_said_to_have(images, offset):
    samples = []
    for seed in range(120 // images):
        velocity, exact, ice, _ = matches(images, seed, offset=offset, neighbours=4)
        out = add_registration_error(velocity.where(ice).assign({f"{n}_error": velocity[f"{n}_error"] for n in BOTH}))
        assert (out["registration_source"] == RegistrationSource.ICE).all()
        np.testing.assert_array_equal(out["vx"], velocity["vx"].where(ice))
        samples.append(scores(out, exact, ice))
    inside, ratio = judge(samples)
    assert 90 <= inside <= 99
    assert 0.8 < ratio < 1.3


@pytest.mark.long
def test_pairs_whose_rock_is_clouded_get_the_size_of_the_other_shifts():
    samples = []
    for seed in range(12):
        velocity, exact, ice, rock = matches(9, seed, offset=10.0)
        velocity["vx"].values[::3, rock.values] = np.nan
        out = stable_ground(velocity, rock)
        assert (out["registration_source"].values[::3] == RegistrationSource.OTHER_PAIRS).all()
        stated = np.nanmedian(in_metres(out, out["vx_error_px"]), axis=(1, 2))
        assert stated[::3].min() > 2 * np.delete(stated, slice(None, None, 3)).max()
        samples.append(scores(out, exact, ice, slice(None, None, 3)))
    inside, ratio = judge(samples)
    assert 90 <= inside <= 99
    assert 0.8 < ratio < 1.3


@pytest.mark.slow
def test_offsets_that_the_rock_does_not_show_count():
    """As where a fixed border or the blocks of a JPEG hold the matches on the rock at zero."""
    velocity, exact, ice, rock = matches(16, offset=3.0)
    velocity = velocity.assign({name: velocity[name].where(ice, exact[name]) for name in BOTH})
    out = stable_ground(velocity, rock)
    assert (out["stable_shift_flag"] == 1).all()
    assert (out["registration_source"] == RegistrationSource.ICE).all()
    assert 90 <= judge([scores(out, exact, ice)])[0] <= 99
    assert (stable_ground(velocity, rock, ignore=ice)["registration_source"] == RegistrationSource.STABLE_GROUND).all()


@pytest.mark.slow
def test_good_rock_leaves_narrow_errors_that_other_pairs_do_not_change():
    velocity, _, _, rock = matches(9, offset=5.0)
    out = stable_ground(velocity, rock)
    assert (out["registration_source"] == RegistrationSource.STABLE_GROUND).all()
    assert np.nanmedian(in_metres(out, out["vx_error_px"])) < 1.15
    xr.testing.assert_equal(out.isel(mid_date=[4, 5]), stable_ground(velocity.isel(mid_date=[4, 5]), rock))


@pytest.mark.slow
def test_rock_that_is_named_later_replaces_the_registration_error():
    velocity, _, _, rock = matches(9, offset=5.0)
    later, at_once = stable_ground(add_registration_error(velocity), rock), stable_ground(velocity, rock)
    for name in ("vx", "vx_error", "vx_error_px", "vy_registration_error"):
        xr.testing.assert_allclose(later[name], at_once[name], rtol=1e-3)


@pytest.mark.slow
def test_sliding_that_lasts_for_weeks_is_not_taken_for_offsets():
    """All ice gains the same velocity for a while. That looks like an offset, but one that grows with the baseline."""
    velocity, _, ice, rock = matches(16, offset=5.0)
    middle = velocity["mid_date"].values.astype("M8[D]").astype(float)
    sliding = xr.DataArray(8 * np.sin((middle - middle.mean()) / 40), dims="mid_date")
    out = stable_ground(velocity.assign(vy=velocity["vy"] + sliding * ice), rock)
    assert (out["registration_source"] == RegistrationSource.STABLE_GROUND).all()


@pytest.mark.slow
def test_a_misplaced_image_widens_its_own_pairs_alone():
    velocity, _, _, _ = matches(16, offset=2.0)
    date = np.unique(velocity["acquisition_date_img1"])[7]
    sign = (velocity["acquisition_date_img2"] == date) * 1 - (velocity["acquisition_date_img1"] == date)
    velocity["vy"] = velocity["vy"] + sign * 40 * 365 / velocity["date_dt"]
    stated = in_metres(velocity, add_registration_error(velocity)["vy_registration_error"])
    assert stated[sign != 0].min() > 30
    assert stated[sign == 0].max() < 5


@pytest.mark.slow
def test_ice_of_one_velocity_that_changes_its_speed_gets_no_boundless_error():
    velocity, exact, _, _ = matches(16, offset=2.0)
    rate = 1000 + 600 * np.sin(np.arange(velocity.sizes["mid_date"]))[:, None, None]
    flow = exact.mean(("y", "x"))
    uniform = velocity.assign({n: velocity[n] - exact[n] + 0 * flow[n] + rate * (n == "vx") for n in BOTH})
    out = add_registration_error(uniform)
    across, along = (np.median(in_metres(out, out[f"{name}_registration_error"])) for name in ("vy", "vx"))
    assert 1.2 < across < 3
    assert across < along < 3.2 * across


@pytest.mark.slow
def test_pairs_of_chance_matches_do_not_widen_the_others():
    velocity, _, _, _ = matches(9, offset=2.0)
    usual = add_registration_error(velocity)["vx_registration_error"].values
    velocity["vx"].values[5:8] = np.random.default_rng(0).uniform(-500, 3000, (3, 24, 32))
    np.testing.assert_allclose(add_registration_error(velocity)["vx_registration_error"], usual, rtol=0.15)


@pytest.mark.parametrize(("offset_m", "error_m"), [(0, 5.0), (80, 80.0)])
def test_two_images_that_may_be_misplaced_get_the_shift_of_their_stillest_part(offset_m, error_m):
    velocity = matches(2, offset=0.0, warp=0.0)[0]
    out = add_registration_error(velocity.assign(vy=velocity["vy"] + offset_m * 365 / velocity["date_dt"]))
    assert in_metres(out, out["vy_registration_error"]) == pytest.approx([error_m], rel=0.05)


@pytest.mark.parametrize(("mission", "metres"), [(("S", "2A"), 4.9), (("L", "8"), 3.0)])
def test_a_single_pair_gets_the_figure_of_its_sensor(mission, metres):
    velocity = matches(2, mission=mission)[0]
    out = add_registration_error(velocity)
    assert out["registration_source"].item() == RegistrationSource.SENSOR
    assert in_metres(out, out["vy_registration_error"]) == pytest.approx([metres])
    assert (out["vy_error"] >= out["vy_registration_error"]).all()
    # Without the step, whatever uses the errors adds the same.
    xr.testing.assert_allclose(total_error(velocity, "vy"), out["vy_error_px"])
    xr.testing.assert_allclose(with_speed_error(velocity)["v_error"], with_speed_error(out)["v_error"])
    np.testing.assert_allclose(registration_error(velocity, "vy"), out["vy_registration_error"], rtol=1e-6)
    assert add_registration_error(out) is out
    # A selection of its variables does not get it twice.
    xr.testing.assert_equal(total_error(out[["vy_error", "vy_error_px"]], "vy"), out["vy_error_px"])


def test_pairs_that_the_release_left_uncorrected_get_an_error_and_the_corrected_keep_theirs():
    velocity, _, _, _ = matches(4)
    flag, none = np.array([1, 0, 1, 1, 0, 1], np.uint8), np.zeros(6, np.float32)
    old = velocity.assign(stable_shift_flag=("mid_date", flag))
    for name in BOTH:
        old[f"{name}_stable_shift"] = "mid_date", none + 30 * flag
        old[f"{name}_stable_shift_error"] = "mid_date", np.where(flag, none + 0.1, np.nan)
    for whole in (total_error(old, "vx"), add_registration_error(old)["vx_error_px"]):
        growth = (whole / old["vx_error_px"]).median(("y", "x")).values
        assert (growth[flag == 0] > 2).all()
    np.testing.assert_allclose(total_error(old, "vx")[flag == 1], old["vx_error_px"][flag == 1], rtol=1e-6)


def test_errors_that_others_state_are_taken_as_whole():
    velocity = matches(4)[0].assign_attrs(provenance="{}")
    xr.testing.assert_equal(total_error(velocity, "vx"), velocity["vx_error_px"])


@pytest.mark.long
def test_the_series_holds_without_any_rock():
    z = []
    for seed in range(16):
        velocity, exact, _, _ = matches(9, seed, offset=5.0)
        cells = {"y": [4, 12, 20], "x": [10, 16]}
        series, truth = (og.invert(v.isel(cells), every="30D") for v in (velocity, exact))
        z += [((series[name] - truth[name]) / series[f"{name}_error"]).values.ravel() for name in BOTH]
    z = np.concatenate(z)
    assert np.isfinite(z).mean() > 0.9
    assert np.mean(np.abs(z[np.isfinite(z)]) < 1.96) >= 0.90
    assert np.nanstd(z) > 0.3  # the errors also allow for shading and events, which do not differ between the two


@pytest.mark.slow
def test_errors_depend_neither_on_chunks_nor_on_the_order_of_the_pairs():
    velocity = matches(7)[0]
    whole = add_registration_error(velocity)
    order = np.random.default_rng(0).permutation(velocity.sizes["mid_date"])
    lazy = add_registration_error(velocity.isel(mid_date=order).chunk(mid_date=4, y=7, x=13))
    assert lazy["vx_error_px"].chunks is not None
    xr.testing.assert_identical(lazy.compute(), whole.isel(mid_date=order))


def test_pairs_without_any_vector_get_the_sensors_figure():
    velocity = matches(5)[0]
    out = add_registration_error(velocity.assign(vx=velocity["vx"] * np.nan))
    assert (out["registration_source"] == RegistrationSource.SENSOR).all()
    assert np.isfinite(out["vx_error"]).all()


def test_a_series_is_refused():
    series = og.invert(matches(6)[0].isel(y=[3], x=[12]), every="20D")
    with pytest.raises(ParameterError, match=r"needs 'mid_date'.*before the inversion"):
        add_registration_error(series)
