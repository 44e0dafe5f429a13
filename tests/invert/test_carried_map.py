"""Maps and series of corrected pairs use the vectors that the user sees."""

from functools import cache

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core._velocity.map_variables import Remark
from support.changing import WEST, list_days, make_changing, season

SPEED = 90.0
VECTORS = ("vx", "vy", "v")
IS_WEST = xr.DataArray(WEST, dims=("y", "x"))


@cache
def make():
    """Return the map and the corrected pairs of ice without rock. Most long pairs stick in the west."""
    rng = np.random.default_rng(0)

    def is_stuck(start, end):
        return WEST & (end - start > 200) & (rng.random((len(start), *WEST.shape)) < 0.8)

    pairs = make_changing(list_days(2), lambda day: SPEED * (1 + 0.3 * season(day)), offset=4, stuck=is_stuck).pairs
    pairs = pairs.assign(v=np.hypot(pairs["vx"], pairs["vy"]), flag=xr.zeros_like(pairs["vx"], np.uint16))
    mean = og.mean_map(pairs)
    assert not og.read_pace(mean).empty
    return mean, og.apply_mean_map(pairs, mean)


def edit(pairs, change, names=VECTORS):
    return pairs.assign({name: change(pairs[name]).assign_attrs(pairs[name].attrs) for name in names})


def to_metres_per_day(pairs):
    return pairs.assign({name: (pairs[name] / 365).assign_attrs(units="m/day") for name in VECTORS})


@pytest.mark.slow
@pytest.mark.parametrize(
    "keep",
    [
        lambda pairs: pairs,
        lambda pairs: pairs.sortby("date_dt"),
        lambda pairs: pairs.chunk(mid_date=7, x=5),
        lambda pairs: pairs.transpose("x", "mid_date", "y"),
        to_metres_per_day,
        og.apply_mean_map,
    ],
)
def test_all_pairs_give_their_map_to_the_bit(keep):
    mean, pairs = make()
    xr.testing.assert_identical(og.mean_map(keep(pairs)), mean)


def test_a_crop_gives_that_part_of_the_map():
    mean, pairs = make()
    part = {"y": slice(2, 4), "x": slice(4, 9)}
    xr.testing.assert_equal(og.mean_map(pairs.isel(part)), mean.isel(part))


@pytest.mark.slow
@pytest.mark.parametrize(
    "mask", [lambda pairs: pairs.where(~IS_WEST), lambda pairs: edit(pairs, lambda values: values.where(~IS_WEST))]
)
def test_masked_cells_have_no_value_and_the_others_keep_theirs(mask):
    mean, pairs = make()
    found = og.mosaic(mask(pairs))
    for name in ("v", "vx", "vx_error"):
        np.testing.assert_array_equal(found[name], mean[name].where(~IS_WEST))
    np.testing.assert_array_equal(og.flags.invalid(found["flag"]), WEST)
    np.testing.assert_array_equal(og.invert(mask(pairs))["v"].isnull().all("time"), WEST)
    np.testing.assert_array_equal(og.mosaic(og.apply_mean_map(mask(pairs), mean))["v"].isnull() >= WEST, True)


@pytest.mark.slow
def test_stuck_vectors_stay_out_of_a_selection_that_could_not_judge_them():
    _, pairs = make()
    annual = pairs.isel(mid_date=pairs["date_dt"].values > 300)
    assert annual["stuck"].values[:, WEST].mean() > 0.7
    for found in (og.mosaic(annual), og.invert(annual, every="YS").mean("time")):
        assert found["v"].values[WEST].size > 0.9 * np.isfinite(found["v"].values[WEST]).sum() > 0
        assert np.nanmin(found["v"].values[WEST]) > 0.85 * SPEED


@pytest.mark.slow
def test_scaled_vectors_give_a_scaled_map_and_series():
    (mean, pairs), factor = make(), 1.1
    scaled = edit(pairs, lambda values: values * np.float32(factor))
    assert float((og.mosaic(scaled)["v"] / mean["v"]).median()) == pytest.approx(factor, rel=0.03)
    ratio = og.invert(scaled)["vx"].mean("time") / og.invert(pairs)["vx"].mean("time")
    assert float(ratio.median()) == pytest.approx(factor, rel=0.03)


@pytest.mark.slow
def test_wider_errors_of_the_pairs_widen_the_map():
    mean, pairs = make()
    names = ("vx_error", "vy_error", "vx_registration_error", "vy_registration_error", "v_offset_error")
    assert (og.mosaic(edit(pairs, lambda error: 5 * error, names))["v_error"] > 1.5 * mean["v_error"]).all()


@pytest.mark.slow
def test_no_offset_is_estimated_again():
    """A fit would take a shift of one image for its offset, and remove it."""
    _, pairs = make()
    date = pairs["acquisition_date_img2"].values[40]
    sign = (pairs["acquisition_date_img2"] == date).astype("f4") - (pairs["acquisition_date_img1"] == date)
    shifted = edit(pairs, lambda vx: vx + sign * 3 * 365 / pairs["date_dt"], ["vx"])
    again = og.apply_mean_map(shifted)
    np.testing.assert_array_equal(again["vx"], shifted["vx"].where(again["stuck"] == 0))
    np.testing.assert_array_equal(again["vx_image_offset"], pairs["vx_image_offset"])


@pytest.mark.slow
def test_the_map_of_a_selection_keeps_the_doubts_of_the_first_map():
    mean, pairs = make()
    stuck_errors = {name: mean[name] * 0 + 20 for name in ("vx_stuck_error", "vy_stuck_error")}
    doubtful = mean.assign(stuck_errors | {"quality": (IS_WEST * Remark.MAYBE_STUCK).astype(np.uint8)})
    found = og.mosaic(og.apply_mean_map(pairs, doubtful).isel(mid_date=slice(60)))
    assert (found["v_error"] > 20).all()
    np.testing.assert_array_equal(found["quality"] & Remark.MAYBE_STUCK > 0, WEST)
    assert "offsets of 60 pairs from the ice, and they were removed" in og.methods(found).text


@pytest.mark.slow
def test_a_map_of_more_pairs_does_not_stand_for_a_selection():
    mean, pairs = make()
    summer = pairs.isel(mid_date=(pairs["date_dt"] < 50) & pairs["mid_date"].dt.month.isin([7, 8]))
    summer = summer.sel(mid_date=summer["mid_date"].dt.year == 2019)
    assert og.mosaic(og.apply_mean_map(summer, mean))["v"].median() > 1.1 * mean["v"].median()


@pytest.mark.slow
def test_stable_ground_corrects_what_is_left_and_restores_nothing():
    _, pairs = make()
    again = og.correct.stable_ground(pairs, ~IS_WEST.assign_coords(y=pairs["y"], x=pairs["x"]), min_count=500)
    np.testing.assert_array_equal(again["vx"], pairs["vx"])
    np.testing.assert_array_equal(again["v_offset_error"], pairs["v_offset_error"])


@pytest.mark.slow
def test_the_series_of_lazy_pairs_reads_none():
    mean, pairs = make()

    def refuse(block):
        raise AssertionError("a block was read")

    lazy = edit(pairs.chunk(x=6), lambda vx: vx.copy(data=vx.data.map_blocks(refuse, meta=vx.data._meta)), ["vx"])
    assert og.invert(og.apply_mean_map(lazy, mean))["v"].chunks
