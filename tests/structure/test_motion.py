"""Motion classes, the check of outlines by them, and moving ground in the stable mask."""

import json

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from affine import Affine
from benchmarks.structure import outlines as benchmark
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive import flags
from ogive.core.grid import pair_days
from ogive.errors import MaskError, ParameterError
from ogive.structure import check_outlines, classify_motion

GRID = GeoBox((40, 50), Affine(80, 0, 500_000, 0, -80, 5_003_200), "EPSG:32632")
STILL, MOVES, UNKNOWN = 0, 1, 255


def box(rows, columns):
    (left, top), (right, bottom) = (GRID.affine * corner for corner in zip(columns, rows, strict=True))
    return shapely.box(left, bottom, right, top)


def table(**shapes):
    return gpd.GeoDataFrame({"name": list(shapes)}, geometry=list(shapes.values()), crs=32632)


def make_map(speed, error=1.0, seed=0):
    noise = np.random.default_rng(seed).normal(0, error, (2, *GRID.shape))
    maps = {"vx": speed + noise[0], "vy": noise[1], "vx_error": 0 * speed + error, "vy_error": 0 * speed + error}
    return xr.Dataset({name: (("y", "x"), a.astype("f4")) for name, a in maps.items()}, og.grid.georeference(GRID))


def make_pairs(speed, offset_m=1.0):
    """Pairs of 20 to 400 days between eight scenes, each of which is misplaced."""
    rng, days = np.random.default_rng(1), np.array([0, 20, 40, 60, 340, 360, 380, 400])
    offsets, (first, second) = rng.normal(0, offset_m, (2, 8)), np.triu_indices(8, 1)
    years = (days[second] - days[first]) / 365
    dates = [np.datetime64("2021-07-01", "ns") + days[k].astype("m8[D]") for k in (first, second)]
    coords = {f"acquisition_date_img{k + 1}": ("mid_date", dates[k]) for k in (0, 1)}
    coords["mid_date"] = dates[0] + (dates[1] - dates[0]) / 2 + np.arange(28).astype("m8[s]")
    maps = {}
    for name, truth, offset in zip(("vx", "vy"), (speed, 0 * speed), offsets, strict=True):
        error_m = (offset[second] - offset[first])[:, None, None] + rng.normal(0, 0.7, (28, *GRID.shape))
        maps[name] = ("mid_date", "y", "x"), (truth + error_m / years[:, None, None]).astype("f4")
        maps[f"{name}_error"] = "mid_date", (np.hypot(0.7, 1.4 * offset_m) / years).astype("f4")
    return xr.Dataset(maps, coords | og.grid.georeference(GRID))


@pytest.fixture
def speed():
    speed = np.zeros(GRID.shape)
    speed[5:15, 5:30] = 20
    return speed


@pytest.mark.slow
def test_ice_moves_rock_is_still_and_every_gap_has_a_reason(speed):
    velocity = make_map(speed)
    velocity["vx"][25, 10] = 500  # a false match
    velocity["vx"][30:, :8] = np.nan
    velocity["vx"][35, 3] = 20
    velocity["vx_error"][30:, 20:30] = 9
    velocity["vy_error"][30:, 40:] = np.nan
    result = classify_motion(velocity)
    motion, meanings = result["motion"].values, result["flag"].attrs["flag_meanings"].split()
    assert (motion[7:13, 7:28] == MOVES).all()
    assert (motion[17:28] == STILL).all()
    reasons = [meanings[int(result["flag"][35, column]).bit_length() - 1] for column in (1, 3, 25, 45)]
    assert reasons == ["no_data", "few_neighbours", "too_noisy_to_tell", "no_error"]
    np.testing.assert_array_equal(motion == UNKNOWN, result["flag"] != 0)


@pytest.mark.slow
def test_filled_and_rejected_vectors_prove_nothing(speed):
    for bit in (flags.INTERPOLATED, flags.OUTLIER):
        velocity = make_map(speed).assign(flag=(("y", "x"), np.where(speed > 0, bit, 0).astype("u2")))
        assert (classify_motion(velocity)["motion"].values[speed > 0] == UNKNOWN).all()


@pytest.mark.slow
@pytest.mark.parametrize("form", ["pairs", "mosaic", "median", "series"])
def test_pairs_mosaics_and_series_show_slow_ice_and_no_moving_rock(speed, form):
    velocity = make_pairs(speed * 2)
    if form == "series":
        velocity = xr.concat([make_map(speed, 8.0, seed) for seed in range(12)], "time")
        velocity["time"] = pd.date_range("2021-01", periods=12, freq="MS")
    elif form != "pairs":
        velocity = og.mosaic(velocity, "mean" if form == "mosaic" else form)
    moves = classify_motion(velocity)["motion"].values == MOVES
    assert moves[7:13, 7:28].all()
    assert not moves[speed == 0].any()


@pytest.mark.slow
def test_blocks_change_no_value_and_a_store_is_passed_on_by_its_path(speed, tmp_path):
    pairs = make_pairs(speed)
    lazy = classify_motion(pairs.chunk(mid_date=9, y=17, x=23))
    assert lazy["motion"].chunks
    xr.testing.assert_identical(lazy.compute(), classify_motion(pairs))
    store = og.write(lazy, tmp_path / "motion.zarr", progress=False)
    assert og.verify(store).empty
    assert check_outlines(store, table(a=box((5, 15), (5, 30))))["moving_share"].item() > 0.9


@pytest.mark.slow
def test_stable_ground_gives_a_map_its_errors_even_if_it_is_rounded(speed):
    velocity = (make_map(speed, 0.6)[["vx", "vy"]] + 4).round()
    with pytest.raises(ParameterError, match=r"needs errors.*error= in m/yr, or stable="):
        classify_motion(velocity)
    with pytest.raises(ParameterError, match=r"needs errors.*classify_motion"):
        check_outlines(velocity, table(a=box((5, 15), (5, 30))))
    with pytest.raises(MaskError, match="50 cells"):
        classify_motion(velocity, stable=box((20, 25), (0, 5)))
    motion = classify_motion(velocity, stable=box((20, 40), (0, 50)))["motion"].values
    assert (motion[7:13, 7:28] == MOVES).all()
    assert (motion[17:] == STILL).all()


def test_bad_input_is_refused(speed):
    velocity = make_map(speed)
    for arguments, message in (
        ({"velocity": velocity.isel(y=slice(2))}, "3 x 3"),
        ({"velocity": velocity.assign(vx=velocity["vx"].assign_attrs(units="pixel"))}, "must be a speed.*pixel"),
        ({"velocity": velocity, "error": 0}, "error"),
        ({"velocity": velocity, "still_below": np.nan}, "still_below"),
    ):
        with pytest.raises(ParameterError, match=message):
            classify_motion(**arguments)
    with pytest.raises(MaskError, match="no polygon covers"):
        check_outlines(velocity, table(a=box((50, 60), (5, 30))))


@pytest.mark.slow
def test_the_blur_of_a_chip_is_not_reported_but_a_short_outline_is(speed):
    blurred = make_map(ndimage.uniform_filter(speed, 5) * 5)
    right = check_outlines(blurred, table(a=box((5, 15), (5, 30)), dead=box((25, 35), (5, 15))))
    assert right["kind"].tolist() == ["glacier"] * 2
    assert right["note"][0] == ""
    assert right["still_share"][1] == 1
    assert "does not mean that it is no ice" in right["note"][1]
    short = check_outlines(make_map(speed), table(a=box((5, 15), (5, 25))))
    assert short[["kind", "glacier"]].to_numpy().tolist() == [["glacier", "a"], ["extension", "a"]]
    assert short["moving_outside"][0] == short["area"][1] == pytest.approx(0.4 * 0.8, rel=0.15)
    assert short["reach"][1] == pytest.approx(400)


def test_a_short_outline_is_reported_although_the_kernel_also_has_a_large_chip(speed):
    origin = {"kernel": {"name": "multipass", "chip": [32, 64], "step": 8}, "cube": {"pixel_size": 10.0}}
    short = check_outlines(make_map(speed).assign_attrs(provenance=json.dumps(origin)), table(a=box((5, 15), (5, 26))))
    assert short["kind"].tolist() == ["glacier", "extension"]
    assert short["reach"][1] == pytest.approx(320)


@pytest.mark.slow
def test_motion_without_an_outline_is_reported_unless_it_is_water(speed, tmp_path):
    other = table(a=box((25, 35), (5, 15)))
    found = check_outlines(make_map(speed), other)
    assert found["kind"].tolist() == ["glacier", "unmapped"]
    assert found["speed"][1] == pytest.approx(20, abs=0.5)
    found.to_file(tmp_path / "check.gpkg")
    assert len(check_outlines(make_map(speed), other, water=box((0, 20), (0, 50)))) == 1
    assert "unknown" in check_outlines(make_map(speed * np.nan), other)["note"].item()


@pytest.mark.slow
def test_ice_that_the_outlines_miss_no_longer_shifts_the_pairs():
    speed = np.zeros(GRID.shape)
    speed[:, :5], speed[:17, 12:] = 100, 20
    pairs, known = make_pairs(speed), table(a=box((0, 40), (0, 5)))
    is_short = pair_days(pairs) < 100

    def correct(**moving):
        corrected = og.correct.stable_ground(pairs, og.masks.stable(pairs, ice=known, **moving))
        return corrected, float(corrected["vx"][is_short, 25:, 12:].mean())

    # In short pairs slow ice hides in the noise of the rock, and pulls its median.
    first, bias = correct()
    assert bias < -5
    for velocity in (pairs, first):
        assert abs(correct(moving=classify_motion(velocity))[1]) < 0.5


@pytest.mark.slow
def test_the_stable_mask_takes_motion_from_any_grid(speed):
    motion, ice = classify_motion(make_map(speed)), table(a=box((35, 40), (0, 5)))
    fine = GRID.zoom_out(0.5).to_crs("EPSG:32633")
    for grid in (GRID, fine):
        stable = og.masks.stable(grid, ice=ice, moving=motion).values
        assert not (stable & og.masks.outlines(table(a=box((5, 15), (5, 30))), grid).values).any()
        assert stable[og.masks.outlines(table(a=box((18, 28), (5, 45))), grid).values].all()
    nothing = og.masks.stable(GRID, ice=ice, moving=motion["motion"] == 7)
    xr.testing.assert_identical(nothing, og.masks.stable(GRID, ice=ice))
    with pytest.raises(MaskError, match="moving"):
        og.masks.stable(GRID, ice=ice, moving=motion["v"])


@pytest.mark.long
def test_wrong_outlines_of_a_matched_range_are_reported_and_right_ones_are_not(tmp_path):
    flows, outlines, raw = benchmark.match_range(tmp_path, 1)
    check = benchmark.check
    assert check(raw, outlines).empty
    short = check(raw, benchmark.shorten(outlines, flows, 1, 300.0))
    assert short["glacier"].tolist() == ["b"]
    assert short["reach"].item() == pytest.approx(300, abs=80)
    missing = check(raw, outlines.drop(0))  # the glacier of 20 m/yr
    assert missing["kind"].tolist() == ["unmapped"]
    assert missing["area"].item() == pytest.approx(flows[0].outline.area / 1e6, rel=0.25)
    # It is stable ground by the outlines, and none with the motion.
    ice = og.masks.ice(outlines.iloc[:1], raw)
    by_outlines = og.masks.stable(raw, ice=outlines.drop(0))
    motion = classify_motion(og.correct.stable_ground(raw, by_outlines))
    assert (by_outlines & ice).sum() > 100
    assert not (og.masks.stable(raw, ice=outlines.drop(0), moving=motion) & ice).any()
    assert not (og.correct.find_stable_ground(raw) & ice).any()


@pytest.mark.long
def test_real_ice_moves_and_real_rock_does_not(data):
    columbia = benchmark.score_columbia(data)
    assert columbia["ice moves"] >= 0.7
    assert columbia["nunataks move"] <= 0.05
    assert benchmark.score_kaskawulsh(data)["IoU"] >= 0.74
