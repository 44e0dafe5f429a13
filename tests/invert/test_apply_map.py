"""`apply_mean_map` removes offsets and stuck vectors once, and every reader of the pairs gains from it."""

import json
from functools import cache

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core import provenance
from ogive.core._velocity.vector_errors import total_error
from ogive.errors import ParameterError
from support.changing import BOX, WEST, list_days, make_changing

SPEED, OFFSET = 90.0, 4.0


@cache
def make():
    """Pairs without rock whose long ones stick in the west; their map; and the corrected pairs."""
    days = list_days(2, summers=True)
    glacier = make_changing(days, lambda day: SPEED, offset=OFFSET, stuck=lambda start, end: WEST & (end - start > 200))
    pairs = glacier.pairs.assign(flag=xr.zeros_like(glacier.pairs["vx"], np.uint16))
    pairs = pairs.assign(v=np.hypot(pairs["vx"], pairs["vy"]))
    mean = og.mean_map(pairs)
    return pairs, mean, og.apply_mean_map(pairs, mean)


def measure_misfit(pairs):
    """The displacement of each vector from the truth [m]."""
    truth = SPEED * np.exp(-0.9j)
    return abs(pairs["vx"] + 1j * pairs["vy"] - truth) * pairs["date_dt"] / 365


@pytest.mark.slow
def test_offsets_and_stuck_vectors_are_removed():
    pairs, _, corrected = make()
    is_stuck = (pairs["date_dt"].values > 200)[:, None, None] & WEST
    np.testing.assert_array_equal(corrected["vx"].isnull(), is_stuck)
    np.testing.assert_array_equal(og.flags.has(corrected["flag"], og.flags.AMBIGUOUS), is_stuck)
    np.testing.assert_allclose(corrected["v"], np.hypot(corrected["vx"], corrected["vy"]))
    assert measure_misfit(pairs).where(~is_stuck).median() > OFFSET
    assert measure_misfit(corrected).median() < 0.5 * OFFSET


def test_the_errors_of_corrected_pairs_are_narrower_and_hold():
    pairs, _, corrected = make()
    assert (corrected["vx_error"] < pairs["vx_error"]).mean() > 0.9
    scores = (corrected["vx"] - SPEED * np.cos(0.9)) / total_error(corrected, "vx")
    assert (abs(scores) < 1.96).sum() > 0.9 * scores.count()
    assert scores.std() > 0.5


@pytest.mark.parametrize("again", [lambda pairs, mean: og.apply_mean_map(pairs), og.apply_mean_map])
def test_a_second_call_changes_nothing(again):
    _, mean, corrected = make()
    twice = again(corrected, mean)
    xr.testing.assert_allclose(twice, corrected, rtol=0.01, atol=0.02)
    assert [step["step"] for step in provenance.read(twice)["steps"]].count("apply_mean_map") == 1


@pytest.mark.parametrize(
    "strip", [lambda pairs: og.fuse([pairs]).compute(), lambda pairs: pairs[["vx", "vy", "vx_error", "vy_error"]]]
)
def test_pairs_that_have_lost_their_offsets_are_not_corrected_again(strip):
    _, mean, corrected = make()
    np.testing.assert_allclose(og.apply_mean_map(strip(corrected), mean)["vx"], corrected["vx"], atol=1e-3)


@pytest.mark.slow
def test_corrected_pairs_give_their_map_again_and_the_series_of_mean():
    pairs, mean, corrected = make()
    xr.testing.assert_allclose(og.mean_map(corrected), mean, rtol=0.01, atol=0.02)
    expected = og.invert(pairs, mean=mean)
    xr.testing.assert_identical(og.invert(corrected), expected)
    np.testing.assert_allclose(og.invert(corrected, mean=mean)["v"], expected["v"], atol=0.05)


@pytest.mark.slow
def test_tiles_a_store_and_a_mask_change_no_series(tmp_path):
    pairs, mean, corrected = make()
    expected = og.invert(corrected)["v"]
    lazy = og.apply_mean_map(pairs.chunk(mid_date=40, x=7), mean)
    assert lazy["vx"].chunks
    np.testing.assert_array_equal(og.invert(lazy)["v"], expected)
    stored = og.open_velocity(og.write(lazy, tmp_path / "pairs.zarr", progress=False))
    np.testing.assert_array_equal(og.invert(stored)["v"], expected)
    west = xr.DataArray(WEST, dims=("y", "x"))
    np.testing.assert_allclose(og.invert(corrected.where(west))["v"], expected.where(west), atol=1e-3)


@pytest.mark.slow
def test_one_map_of_corrected_pairs_is_their_mean_map(tmp_path):
    pairs, mean, corrected = make()
    assert og.mosaic(pairs, "mean")["v"].values[WEST].mean() < 0.9 * SPEED
    maps = [
        og.mosaic(pairs),
        og.mosaic(corrected),
        og.regrid(corrected, corrected),
        og.open_velocity(og.export.to_geotiff(corrected, tmp_path / "speed.tif")),
    ]
    for found in maps:
        np.testing.assert_allclose(found["v"], mean["v"], atol=0.02)
    assert {"v_error", "vx_std", "first_date"} <= set(maps[0])
    assert maps[3].attrs["estimator"].startswith("mean map")
    assert maps[3].attrs["time_coverage_end"][:10] == mean.attrs["time_coverage_end"][:10]
    assert abs(og.areas.table(corrected, BOX, every=["2019-06-01", "2020-10-30"])["v"].item() - SPEED) < 5


@pytest.mark.slow
def test_two_satellites_of_one_date_keep_their_own_offsets():
    sources = []
    for seed, satellite in enumerate(("2A", "8")):
        pairs = make_changing(
            np.arange(0, 160, 16), lambda day: np.where(WEST, SPEED, 0), offset=OFFSET, seed=seed
        ).pairs
        codes = np.full(pairs.sizes["mid_date"], satellite)
        sources.append(pairs.assign_coords({f"satellite_img{k}": ("mid_date", codes) for k in (1, 2)}))
    pairs = xr.concat(sources, "mid_date")
    mean = og.mean_map(pairs)
    on_rock = og.apply_mean_map(pairs, mean).isel(x=slice(6, None)).mean(["y", "x"])
    assert (np.hypot(on_rock["vx"], on_rock["vy"]) * pairs["date_dt"] / 365).median() < 0.4 * OFFSET

    # The maps of earlier releases name no satellites, so equal dates get no offset at all.
    stored = {name: value for name, value in json.loads(mean.attrs["image_offsets"]).items() if name != "satellites"}
    earlier = mean.assign_attrs(image_offsets=json.dumps(stored))
    np.testing.assert_array_equal(og.apply_mean_map(pairs, earlier)["vx"], pairs["vx"])


def test_outlines_beside_a_map_are_refused():
    pairs, mean, _ = make()
    with pytest.raises(ParameterError, match="only serves to estimate the map"):
        og.apply_mean_map(pairs, mean, ice=WEST)


@pytest.mark.slow
def test_the_methods_state_what_the_map_found_in_the_order_of_the_steps():
    _, _, corrected = make()
    series = og.invert(corrected)
    text = og.methods(series, pairs=corrected).text
    stuck = int(corrected["vx"].isnull().sum())
    order = [
        "A mean map was fitted",
        f"offsets of {corrected.sizes['mid_date']} pairs from the ice, and they were removed",
        f"were left out ({stuck} of {corrected['vx'].size} vectors)",
        "were inverted",
    ]
    assert sorted(order, key=text.index) == order
    assert int(series["n_pairs"].sum()) == corrected["vx"].size - stuck

    plain = og.methods(og.apply_mean_map(make_changing(list_days(1), lambda day: SPEED).pairs)).text
    assert "A mean map was fitted" in plain
    assert not {"left", "offsets", "change"} & set(plain.split())


@pytest.mark.slow
def test_the_drift_of_the_offsets_cancels_in_the_strain_of_a_map():
    days = np.array([180, 205, 240, 270])
    errors = []
    for offset in (1.0, 8.0):
        mean = og.mean_map(make_changing(days, lambda day: SPEED, offset=offset).pairs)
        strain = og.structure.strain_rates(mean, width=320)
        errors.append([float(mean["vx_error"].median()), float(strain["e1_error"].median())])
    of_speed, of_strain = np.divide(*errors[::-1])
    assert of_speed > 2 > 1.5 > of_strain


@pytest.mark.slow
def test_the_methods_of_a_fusion_do_not_deny_the_offsets_that_its_sources_lost():
    pairs, mean, _ = make()
    pairs = pairs.assign_attrs(provenance=json.dumps({"kernel": {"name": "ncc"}}))
    assert "offsets were not corrected" in og.methods(og.fuse([pairs])).text
    text = og.methods(og.fuse([og.apply_mean_map(pairs, mean)])).text
    assert "they were removed" in text
    assert "not corrected" not in text


@pytest.mark.slow
def test_a_year_that_lacks_the_fast_ice_has_the_mean_of_the_whole_glacier():
    """The west is three times as fast as the east, and only pairs within a summer see it."""
    glacier = make_changing(
        list_days(3, summers=True),
        lambda day: np.where(WEST, 150.0, 50.0),
        hidden=lambda start, end: WEST & (end - start > 130),
    )
    years = og.invert(og.apply_mean_map(glacier.pairs), every=["2020-01-01", "2021-01-01"])
    assert years["v"].values[0][WEST].size == np.isnan(years["v"].values).sum()
    row = og.areas.table(years, BOX).iloc[0]
    assert row["cover"] == 0.5
    assert row["v"] == pytest.approx(100, abs=5)
    assert og.areas.table(years.drop_vars("mean_vx"), BOX)["v"].item() == pytest.approx(50, abs=5)


@pytest.mark.slow
def test_one_short_pair_of_fast_ice_has_no_offset_to_find():
    """Any offset would be taken out of the flow."""
    pair = make_changing(np.array([100, 105]), lambda day: 3000, offset=OFFSET).pairs
    corrected = og.apply_mean_map(pair)
    np.testing.assert_array_equal(corrected["vx"], pair["vx"])
    assert "removed" not in og.methods(corrected).text
