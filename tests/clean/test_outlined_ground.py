"""Outlines are evidence: the ground that they leave is stable only as far as it stands still."""

import numpy as np
import pytest

import ogive as og
from ogive.clean._ground.outlined import check_outlined_ground
from support.coasts import COLUMN, ROW, SHAPE, matches, scatter, stuck_matches

MINE, WALLS = COLUMN < 8, (COLUMN >= 10) & (COLUMN < 14)
OUTLINED = COLUMN >= 14


def check(neighbour, speed, places):
    flow = np.where(MINE, 0.1, 0j) + neighbour * speed
    return check_outlined_ground(matches(flow, places), OUTLINED, WALLS)


@pytest.mark.parametrize("scenes", [2, 12])
def test_complete_outlines_are_taken_as_they_are(scenes):
    stable, moving, doubt = check(0, 0, scatter(scenes))
    assert np.array_equal(stable, OUTLINED)
    assert not moving.any()
    assert not doubt


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "speed"), [(14, 0.01), (30, -0.02j), (60, 0.3)], ids=["all but the walls", "most", "a third"]
)
def test_a_neighbour_is_left_out_where_the_dates_tell_it_from_rock(first, speed):
    neighbour = first <= COLUMN
    stable, moving, doubt = check(neighbour, speed, scatter(12, 0.05))
    assert not stable[neighbour].any()
    assert stable[(COLUMN >= 10) & ~neighbour].mean() > 0.4
    assert moving[neighbour].mean() > 0.9
    assert "of the ground off the outlines moves" in doubt


@pytest.mark.slow
@pytest.mark.parametrize("is_lost", [True, False], ids=["mélange", "stuck ice"])
def test_what_moves_only_in_the_shortest_pairs_is_left_out(is_lost):
    fjord = COLUMN >= 30
    velocity = stuck_matches(fjord * (0.6 + 0.002 * ROW), fjord, scatter(12, 0.1))
    if is_lost:
        velocity["vx"].values[(velocity["date_dt"].values > 15)[:, None, None] & fjord] = np.nan
    stable, moving, _ = check_outlined_ground(velocity, OUTLINED, WALLS)
    assert not stable[fjord].any()
    assert stable[OUTLINED & ~fjord].mean() > 0.8
    assert moving[fjord].all()


@pytest.mark.slow
def test_no_ground_is_taken_where_either_part_may_be_the_rock():
    stable, _, doubt = check(COLUMN >= 30, 0.01, (0, 0.5j, -0.4, 0.3 + 0.3j))
    assert not stable.any()
    assert "either may be rock" in doubt


@pytest.mark.slow
def test_ground_that_drifts_as_a_whole_is_not_stable():
    stable, _, doubt = check(np.ones(SHAPE), 0.01, scatter(12, 0.05))
    assert not stable.any()
    assert "moves steadily at 3" in doubt  # 36.5 m/yr


@pytest.mark.slow
def test_ground_that_drifts_by_under_a_pixel_stays_stable_as_snowy_rock_must():
    stable, _, doubt = check(np.ones(SHAPE), 0.004, scatter(12, 0.05))
    assert np.array_equal(stable, OUTLINED)
    assert not doubt


@pytest.mark.slow
def test_a_neighbour_is_left_out_although_it_moves_by_under_a_pixel():
    neighbour = COLUMN >= 30
    stable, _, doubt = check(neighbour, 0.006, scatter(12, 0.1))
    assert not stable[neighbour].any()
    assert stable[OUTLINED & ~neighbour].mean() > 0.4
    assert doubt


def test_a_small_glacier_is_no_reason_for_doubt():
    assert not check(np.hypot(ROW - 30, COLUMN - 50) < 8, 0.1, scatter(4)).doubt


@pytest.mark.long
def test_real_rock_passes_and_the_glaciers_that_an_outline_lacks_are_found(data, request):
    cube = og.open_cube(og.local_items(data / "imagery/yahtse_landsat8_2016"))
    velocity = og.filters.local_median(og.track(cube, og.make_pairs(cube), og.Multipass(step=16))).compute()
    rock = og.masks.stable(velocity, rock=data / "outlines/st_elias_rock/StEliasMtn_utm7v_rock.gmt", crs=32607).values
    off_trunk = og.masks.stable(velocity, ice=request.config.rootpath / "docs/yahtse_trunk.geojson").values
    assert not check_outlined_ground(velocity, rock, rock & False).doubt
    stable, moving, _ = check_outlined_ground(velocity, off_trunk, rock & False)
    is_fast = off_trunk & (velocity["v"][0].values > 500)
    assert is_fast.sum() > 100
    assert moving[is_fast].mean() > 0.9 > 0.05 > stable[is_fast].mean()
    assert stable[rock & off_trunk].mean() > 0.8


def test_the_walls_of_a_valley_are_the_ground_if_all_beyond_them_is_ice():
    stable, _, _ = check(OUTLINED, 0.07, (0, 0.3 - 0.2j))
    assert stable[WALLS].sum() > 100
    assert not stable[OUTLINED].any()


def test_a_small_patch_of_false_motion_is_no_rival_of_the_rock():
    patch = COLUMN >= 70
    stable, _, _ = check(patch, 0.04j, (0, 0.3 - 0.2j))
    assert stable[OUTLINED & ~patch].mean() > 0.85
    assert not stable[patch].any()
