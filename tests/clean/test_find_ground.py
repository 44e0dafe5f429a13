"""Stable ground without outlines: rock is found, and nothing that moves passes for it."""

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.clean._ground import parts
from ogive.correct import find_stable_ground, stable_ground
from ogive.errors import MaskError, ParameterError
from support import ROOT
from support.coasts import BAY, COLUMN, GLACIER, ROW, SHAPE, VALLEY, matches, scatter, shifts, stuck_matches


@pytest.mark.parametrize(("pixel", "offset"), [(0.05, 0.3 - 0.2j), (10.0, 0), (30.0, -1.2 + 0.6j)])
def test_one_pair_is_corrected_by_the_banks_of_its_glacier(pixel, offset, caplog):
    velocity = matches(VALLEY, (0, offset), pixel=pixel)
    mask = find_stable_ground(velocity)
    assert (mask.dims, mask.dtype) == (("y", "x"), bool)
    assert not mask.values[GLACIER].any()
    assert mask.values[~GLACIER].mean() > 0.7
    assert mask.attrs["reason"].startswith("Stable ground was found")
    assert abs(shifts(stable_ground(velocity, mask), pixel)[0] - offset) < 0.02
    assert not caplog.messages


@pytest.mark.parametrize(
    ("scenes", "drift", "mission"),
    [(2, 0.05, "S"), (2, 0.5 - 0.3j, "X"), (8, 0.05, "X"), (8, 0.12 - 0.1j, "S"), (8, 0.5 - 0.3j, "S")],
)
def test_sea_ice_is_never_the_ground_although_it_is_most_of_the_area(scenes, drift, mission):
    mask = find_stable_ground(matches(np.where(BAY, drift, VALLEY), scatter(scenes, 0.1), mission=mission))
    assert not mask.values[BAY | GLACIER].any()
    # The rock is found unless the sea ice drifts by no more than scenes can lie apart.
    assert mask.any() or abs(drift) * 10 * min(scenes - 1, 2) < 2


@pytest.mark.slow
@pytest.mark.parametrize("scenes", [2, 12])
@pytest.mark.parametrize(
    "flow",
    [
        pytest.param(np.full(SHAPE, 0.03 + 0j), id="a slow ice field"),
        pytest.param(np.full(SHAPE, 0.15j), id="a shelf that moves as a whole"),
        pytest.param(np.full(SHAPE, 0.8 + 0j), id="sea ice alone"),
        pytest.param(0.02 + 0.002 * COLUMN + 0j, id="ice that stretches"),
        pytest.param(np.where(BAY, 0.5j, 0.1), id="a shelf beside sea ice"),
        pytest.param(VALLEY + 0.02 + 0.0006 * COLUMN, id="a stream in slow ice that stretches"),
        pytest.param(np.where(np.hypot(ROW - 30, COLUMN - 40) < 3, 0j, 0.1), id="a nunatak that is too small"),
    ],
)
def test_ice_alone_has_no_stable_ground(flow, scenes):
    mask = find_stable_ground(matches(flow, scatter(scenes, 0.1)))
    assert not mask.any()
    assert mask.attrs["reason"].startswith("No stable ground was found: ")


@pytest.mark.slow
def test_many_dates_show_that_the_banks_of_an_ice_stream_move():
    """0.1 px in ten days, a third of what the scenes are misplaced by."""
    mask = find_stable_ground(matches(VALLEY + 0.01, scatter(24)))
    assert not mask.any()
    assert "further in longer pairs" in mask.attrs["reason"]


@pytest.mark.slow
def test_banks_that_drift_by_under_a_pixel_are_used_with_a_warning(caplog):
    velocity = matches(VALLEY + 0.005, scatter(12, 0.05))
    mask = find_stable_ground(velocity)
    assert mask.attrs["reason"].startswith("Stable ground was found")
    stable_ground(velocity, mask)
    assert "may be slow ice" in caplog.text


@pytest.mark.slow
def test_many_dates_show_ground_beside_which_nothing_moves_fast():
    creeping = np.where(GLACIER, 0.004 + 0j, 0)
    assert not find_stable_ground(matches(creeping)).any()
    mask = find_stable_ground(matches(creeping, scatter(24)))
    assert mask.values[~GLACIER].mean() > 0.7
    assert mask.values[GLACIER].mean() < 0.05


@pytest.mark.slow
def test_pairs_that_are_too_short_to_show_slow_ice_do_not_outvote_the_long_ones():
    velocity = matches(VALLEY / 12, (0.3, -0.2j, 0.3j, -0.1))
    assert not find_stable_ground(velocity.isel(mid_date=velocity["date_dt"].values < 25)).any()
    mask = find_stable_ground(velocity)
    assert mask.values[~GLACIER].mean() > 0.7
    assert mask.values[GLACIER].mean() < 0.05


@pytest.mark.slow
@pytest.mark.parametrize("is_stuck", [GLACIER, BAY], ids=["all", "a part"])
def test_fast_ice_whose_longer_pairs_are_stuck_is_not_ground(is_stuck):
    mask = find_stable_ground(stuck_matches(3 * VALLEY, is_stuck, scatter(12, 0.1)))
    assert not mask.values[GLACIER].any()
    assert mask.values[~GLACIER].mean() > 0.7


@pytest.mark.slow
@pytest.mark.parametrize("speed", [0.2, 0.8])
def test_stuck_ice_alone_has_no_stable_ground(speed):
    assert not find_stable_ground(stuck_matches(np.full(SHAPE, speed), ROW >= 0, scatter(12))).any()


def test_pairs_without_vectors_and_no_pairs():
    velocity = matches(VALLEY, scatter(6))
    cloudy = velocity.assign(vx=velocity["vx"].where(velocity["date_dt"] > 25))
    assert find_stable_ground(cloudy).values[~GLACIER].mean() > 0.7
    assert "no pair has 50 vectors" in find_stable_ground(velocity.assign(vx=velocity["vx"] * np.nan)).attrs["reason"]
    shelf = matches(np.full(SHAPE, 0.1))
    with pytest.raises(MaskError, match="the whole area moves as one"):
        stable_ground(shelf, find_stable_ground(shelf))
    with pytest.raises(ParameterError, match="needs pairs"):
        find_stable_ground(velocity.isel(mid_date=0))


@pytest.mark.slow
def test_the_mask_depends_neither_on_chunks_nor_on_the_order_and_few_pairs_are_read():
    velocity = matches(VALLEY, scatter(40))
    expected, read = find_stable_ground(velocity), []
    assert expected.any()

    def watch(block):
        read.append(len(block))
        return block

    lazy = velocity.chunk(mid_date=1)
    lazy["vx"].data = lazy["vx"].data.map_blocks(watch, meta=np.empty((0, 0, 0), "f4"))
    for other in (lazy, velocity.chunk(mid_date=7, y=17, x=23), velocity.isel(mid_date=slice(None, None, -1))):
        xr.testing.assert_identical(find_stable_ground(other), expected)
    assert sum(read) == 32 < velocity.sizes["mid_date"]


def test_a_large_grid_is_thinned(monkeypatch):
    monkeypatch.setattr(parts, "MAX_CELLS", 600)
    mask = find_stable_ground(matches(VALLEY))
    assert mask.shape == SHAPE
    assert mask.values[~GLACIER].mean() > 0.6
    assert not mask.values[GLACIER].any()


@pytest.mark.long
def test_the_mountains_around_yahtse_glacier_give_the_shift_of_its_rock_outlines(data, caplog):
    cube = og.open_cube(og.local_items(data / "imagery/yahtse_landsat8_2016"))
    velocity = og.filters.local_median(og.track(cube, og.make_pairs(cube), og.NCC(search=24))).compute()
    outlines = data / "outlines/st_elias_rock/StEliasMtn_utm7v_rock.gmt"
    rock, mask = og.masks.stable(velocity, rock=outlines, crs="EPSG:32607"), find_stable_ground(velocity)
    assert mask.values[rock].mean() > 0.7
    assert mask.values[og.masks.ice(ROOT / "docs/yahtse_trunk.geojson", velocity)].mean() < 0.01
    by_outlines, without = (shifts(stable_ground(velocity, ground), 15.0)[0] for ground in (rock, mask))
    assert abs(without - by_outlines) < 0.06 < abs(by_outlines) / 3
    assert not caplog.messages


def test_ground_may_be_noisy_within_a_season_but_not_after_a_year():
    """Snowy rock and slow firn scatter alike, but rock looks as before when its season returns."""
    snowy = matches(VALLEY, noise=0.2)
    assert find_stable_ground(snowy).mean() > 0.4
    dates = ("acquisition_date_img1", "acquisition_date_img2")
    start = snowy[dates[0]].min()
    firn = snowy.assign_coords({name: start + 36 * (snowy[name] - start) for name in dates})
    firn = firn.assign_coords(date_dt=36 * snowy["date_dt"]).assign({name: snowy[name] / 36 for name in ("vx", "vy")})
    assert not find_stable_ground(firn).any()


def test_the_ground_of_a_wide_scene_may_be_slightly_warped():
    flow = np.tile(VALLEY, 6)
    warp = np.linspace(0, 0.03, flow.shape[1])
    assert find_stable_ground(matches(flow + warp, (0, 0.1), noise=0.01)).mean() > 0.35


def test_ground_that_was_found_does_not_narrow_the_errors_that_a_product_states():
    """It was chosen for standing still, so it scatters too little."""
    product = matches(VALLEY).assign_attrs(provenance='{"cube": {"pixel_size": 10.0}}')
    product = product.assign({name: xr.full_like(product[name], 100) for name in ("vx_error", "vy_error")})
    found = find_stable_ground(product)
    assert stable_ground(product, found)["vx_error"].item() >= 100
    assert stable_ground(product, found.drop_attrs(deep=False))["vx_error"].item() < 50
