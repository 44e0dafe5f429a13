"""A mask that holds moving ground gives the right shift or none, and a warning; a sound one gives no warning."""

import geopandas as gpd
import numpy as np
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive.core import provenance
from ogive.correct import stable_ground
from ogive.errors import ParameterError
from ogive.store._identity.metadata import step_changes
from support.coasts import BAY, COLUMN, GLACIER, ROW, SHAPE, VALLEY, mask_of, matches, scatter, shifts

OFFSET = 0.3 - 0.2j


def corrected(flow, places=(0, OFFSET), *, mission="S", **options):
    """With all ground off the glacier taken for stable."""
    velocity = matches(flow, places, mission=mission)
    return stable_ground(velocity, mask_of(velocity, ~GLACIER), **options)


@pytest.mark.parametrize(
    "moving",
    [
        pytest.param(np.where(BAY, 0.5 - 0.3j, 0), id="sea ice"),
        pytest.param(np.where(COLUMN >= 40, 0.8j, 0), id="as much sea ice as rock"),
        pytest.param(np.where(COLUMN >= 8, 0.6, 0), id="nine times as much"),
        pytest.param(np.where(BAY, 0.1 + 0.003 * ROW + 0.003j * COLUMN, 0), id="melange"),
        pytest.param(np.where(COLUMN >= 55, 0.2j, 0), id="a glacier that the outlines lack"),
    ],
)
def test_the_rock_decides_where_part_of_the_mask_moves(moving, caplog):
    out = corrected(moving + VALLEY)
    assert abs(shifts(out)[0] - OFFSET) < 0.02
    assert out["vx_error"].item() * 10 / 3650 == pytest.approx(0.05, abs=0.015)
    (warning,) = caplog.messages
    assert all(word in warning for word in ("1 of 1 pair ", "water", "rock"))


@pytest.mark.parametrize(
    ("moving", "mission", "why"),
    [
        pytest.param(np.full(SHAPE, 0.5 - 0.3j), "S", "more than the 30 m", id="sea ice alone"),
        pytest.param(np.where(BAY, 0.15, 0), "S", "not move as one", id="slow sea ice"),
        pytest.param(np.where(BAY, 0.5 - 0.3j, 0), "X", "not move as one", id="images that may lie anywhere"),
        pytest.param(0.006 * COLUMN + 0j, "S", "not move as one", id="ice that stretches"),
        pytest.param(np.select([BAY, COLUMN < 16], [0.6, -0.07 + 0.04j]), "S", "not move as one", id="two claims"),
        pytest.param(np.where(COLUMN < 60, 0.03 + 0.002 * COLUMN, 0.2j), "S", "not move as one", id="one rigid floe"),
    ],
)
def test_a_pair_whose_ground_may_move_stays_as_it_is(moving, mission, why, caplog):
    out, velocity = corrected(moving, mission=mission), matches(moving)
    assert out["stable_shift_flag"].item() == 0
    for name in ("vx", "vy"):
        np.testing.assert_array_equal(out[name], velocity[name])
    # It keeps an offset as large as its sensor's, whatever its ground does.
    assert out["vx_error"].item() * 10 / 365 == pytest.approx(5.0 if mission == "X" else 4.9)
    (warning,) = caplog.messages
    assert all(word in warning for word in ("1 of 1 pair stays uncorrected", why, "water", "rock"))


def test_scenes_that_do_lie_far_apart_are_corrected(caplog):
    for options in ({"mission": "X"}, {"max_offset": 200.0}):
        assert abs(shifts(corrected(VALLEY, (0, 9 - 7j), **options))[0] - (9 - 7j)) < 0.02
    assert not caplog.messages
    with pytest.raises(ParameterError, match="max_offset"):
        corrected(VALLEY, max_offset=0.0)


@pytest.mark.slow
@pytest.mark.parametrize("noise", [0.02, 0.5])
def test_noise_and_chance_matches_raise_no_warning(noise, caplog):
    velocity = matches(VALLEY, scatter(8, 0.5), noise=noise)
    rng = np.random.default_rng(2)
    # A third of the area in islands of 4 x 4 cells, anywhere in a search of 16 px.
    islands = rng.uniform(-160, 160, (2, 18, 15, 20)) * (rng.random((18, 15, 20)) < 0.33)
    for name, metres in zip(("vx", "vy"), islands.repeat(4, 2).repeat(4, 3), strict=True):
        velocity[name] += (metres * 365 / velocity["date_dt"].values[:, None, None]).astype("f4")
    assert stable_ground(velocity, mask_of(velocity, ~GLACIER))["stable_shift_flag"].all()
    assert not caplog.messages


def test_pairs_with_too_few_vectors_are_counted(caplog):
    velocity = matches(VALLEY, scatter(4))
    velocity["vx"][:2, :, 1:] = np.nan
    stable_ground(velocity, mask_of(velocity, ~GLACIER))
    (warning,) = caplog.messages
    assert warning.startswith("2 of 6 pairs stay uncorrected, because they have fewer than 50 valid vectors")


def test_pairs_without_any_vector_are_not_counted(caplog):
    velocity = matches(VALLEY, scatter(4))
    velocity["vx"][:2] = np.nan
    velocity["vx"][2, :, 1:] = np.nan
    stable_ground(velocity, mask_of(velocity, ~GLACIER))
    (warning,) = caplog.messages
    assert warning.startswith("1 of 4 pairs stay uncorrected")


@pytest.mark.slow
def test_a_mask_that_drifts_slowly_as_a_whole_shows_over_the_dates(caplog):
    assert not corrected(VALLEY + 0.06, scatter(12, 0.1))["stable_shift_flag"].any()
    (warning,) = caplog.messages
    assert "moves steadily at 2" in warning  # 219 m/yr


@pytest.mark.slow
def test_warnings_depend_neither_on_chunks_nor_on_other_pairs():
    velocity = matches(np.where(BAY, 0.2, VALLEY), scatter(5))
    mask = mask_of(velocity, ~GLACIER)
    whole = stable_ground(velocity, mask)
    assert set(whole["stable_shift_flag"].values) == {0, 1}
    xr.testing.assert_identical(stable_ground(velocity.chunk(mid_date=2, y=17, x=23), mask).compute(), whole)
    # An uncorrected pair takes its error from the shifts of the others, and nothing else.
    errors = [f"{name}_{kind}" for name in ("vx", "vy") for kind in ("error", "registration_error")]
    two, of_whole = stable_ground(velocity.isel(mid_date=[3, 4]), mask), whole.isel(mid_date=[3, 4])
    xr.testing.assert_identical(two.drop_vars(errors), of_whole.drop_vars(errors))
    xr.testing.assert_identical(two.isel(mid_date=1), of_whole.isel(mid_date=1))


@pytest.mark.parametrize("pixel", [0.05, 10.0, 30.0])
def test_the_floor_of_the_error_follows_the_pixel_unless_it_is_given(pixel):
    velocity = matches(VALLEY, pixel=pixel, noise=0.0)
    mask = mask_of(velocity, ~GLACIER)
    default, given = stable_ground(velocity, mask), stable_ground(velocity, mask, floor=0.2)
    assert default["vx_error"].item() * 10 / 365 == pytest.approx(pixel / 100)
    assert given["vx_error"].item() * 10 / 365 == pytest.approx(0.2)
    # A store from before the floor followed the pixel can be extended.
    released = [{"step": "correct.stable_ground", "min_count": 50, "max_count": 20_000, "floor": 0.1}]
    assert not step_changes(provenance.read(default)["steps"], released)


@pytest.mark.parametrize(("pixel", "metres"), [(0.05, 1.6), (10.0, 320.0), (15.0, 320.0), (30.0, 480.0)])
def test_the_buffer_around_the_ice_follows_the_pixel(pixel, metres):
    velocity = matches(VALLEY, pixel=pixel)
    ice = gpd.GeoSeries([shapely.box(499000, 6900000, 500000 + 80 * pixel, 7001000)], crs=32632)
    mask = og.masks.stable(velocity, ice=ice)
    xr.testing.assert_identical(mask, og.masks.stable(velocity, ice=ice, buffer=metres))
    assert int((~mask[0]).sum()) == 10 + round(metres / (8 * pixel))
