"""Positions that wander with the sun: found from what ice moves across its flow, taken off, and nothing else."""

import json

import numpy as np
import pytest
import xarray as xr
from benchmarks.series import gnss

import ogive as og
from ogive import correct
from ogive.errors import GridError, MaskError
from ogive.testing.drifting import drifting
from ogive.testing.velocity_cubes import velocity_cube


@pytest.fixture(scope="module")
def cube():
    """500 pairs of a glacier that turns from 30 to 70 degrees, and all of it is ice."""
    velocity, truth = velocity_cube("500")
    return velocity, truth, xr.ones_like(velocity["vx"][0], bool)


def found(corrected):
    """What the correction says of every sensor."""
    return json.loads(corrected.attrs["provenance"])["steps"][-1]["sensors"]


def inside(velocity, truth):
    """RMSE of the series of 16 cells [meter/year], and the share of the truth in its 95 % interval along the flow."""
    some = {"y": slice(4, 8), "x": slice(4, 8)}
    series = og.invert(velocity.isel(some), every="30D")
    vx, vy = (a[:, 4:8, 4:8] for a in truth.velocity(*series["time_bnds"].values.T))
    dx, dy, good = series["vx"].values - vx, series["vy"].values - vy, np.isfinite(series["vx"].values)
    along = np.abs(dx * vx + dy * vy) / np.hypot(vx, vy) < 1.96 * series["vx_error"].values
    return np.sqrt(np.mean((dx**2 + dy**2)[good])), along[good].mean()


@pytest.mark.slow
def test_an_error_along_the_flow_is_found_where_the_ice_around_flows_elsewhere(cube):
    velocity, truth, ice = cube
    spoilt = drifting(velocity, truth, towards=50.0, late=0.08)
    rmse, share = inside(spoilt, truth)
    assert rmse > 14
    assert share < 0.5
    rmse, share = inside(correct.sunlight(spoilt, ice), truth)
    assert rmse < 1.05 * inside(velocity, truth)[0]
    assert share > 0.9


def test_its_size_and_direction_are_those_put_in(cube):
    velocity, truth, ice = cube
    corrected = correct.sunlight(drifting(velocity, truth, metres=4.0, towards=0.0), ice)
    vector, behind = found(corrected)["all"]["metres_per_degree"]
    # The sun climbs by 2 x 23.44 degrees while positions move by 2 x 4 m.
    np.testing.assert_allclose(vector, [4 / 23.44, 0], atol=0.006)
    np.testing.assert_allclose(behind, 0, atol=0.01)


def test_nothing_is_taken_off_where_there_is_nothing(cube):
    velocity, _, ice = cube
    corrected = correct.sunlight(velocity, ice)
    assert float(abs(corrected["vy_sun_shift"]).max()) < 0.5
    assert corrected["vy_sun_shift"].attrs["units"] == "meter/year"


def test_ice_of_one_direction_tells_nothing_of_the_error_along_it(cube):
    velocity, truth, ice = cube
    spoilt = drifting(velocity, truth, towards=50.0)
    # The direction is the same along one diagonal of this cube, here in each of three columns.
    row = np.arange(12)
    alike = {name: spoilt[name].values[:, row, 11 - row, None].repeat(3, axis=2) for name in ("vx", "vy")}
    few = spoilt.isel(x=slice(3)).assign({name: (("mid_date", "y", "x"), a) for name, a in alike.items()})
    corrected = correct.sunlight(few, ice[:, :3])
    assert "one direction" in found(corrected)["all"]["reason"]
    taken = corrected["vx_sun_shift"]
    assert float(abs(taken).mean()) < 0.2 * float(abs(spoilt["vx"] - velocity["vx"]).mean())


def between(velocity, first, last):
    """The pairs within some days of 2018."""
    start, end = (velocity[f"acquisition_date_img{k}"].values for k in (1, 2))
    return velocity.isel(mid_date=(start >= np.datetime64(f"2018-{first}")) & (end <= np.datetime64(f"2018-{last}")))


@pytest.fixture(scope="module")
def dense():
    """Enough pairs for parts of a year, with a drift of 4 m in x."""
    return drifting(*velocity_cube("2000"), metres=4.0, towards=0.0)


@pytest.mark.parametrize("days", [("06-01", "07-15"), ("02-01", "06-01"), ("07-01", "10-01"), ("06-01", "10-01")])
def test_one_season_cannot_tell_the_drift_from_the_flow(dense, days):
    pairs = between(dense, *days)
    corrected = correct.sunlight(pairs)
    assert "too short" in found(corrected)["all"]["reason"]
    xr.testing.assert_identical(corrected["vx"], pairs["vx"])


@pytest.mark.parametrize("days", [("05-01", "10-01"), ("05-15", "09-15"), ("03-01", "11-01")])
def test_part_of_a_year_gives_the_drift_within_its_error(dense, days):
    fit = found(correct.sunlight(between(dense, *days)))["all"]
    assert np.max(fit["error"]) < 0.05
    assert (np.abs(np.subtract(fit["metres_per_degree"], [4 / 23.44, 0])) < 2 * np.array(fit["error"])).all()


@pytest.mark.slow
def test_the_error_of_the_correction_reaches_the_series(dense):
    corrected = correct.sunlight(between(dense, "05-15", "09-15")).isel(y=slice(2), x=slice(2))
    left = float(corrected["v_sun_drift_error"][0])
    assert left == pytest.approx(104 * np.sqrt(np.mean(np.square(found(corrected)["all"]["error"]))), rel=0.01)
    stated = corrected["v_sun_drift_error"]
    with_it, tiny = (og.invert(corrected.assign(v_sun_drift_error=k * stated), every="30D") for k in (1, 1e-6))
    xr.testing.assert_equal(with_it["vx"], tiny["vx"])
    np.testing.assert_allclose(np.sqrt(with_it["vx_error"] ** 2 - tiny["vx_error"] ** 2), left, rtol=0.05)


@pytest.mark.slow
def test_without_a_mask_the_cells_that_move_are_corrected(cube):
    velocity, truth, ice = cube
    rock = xr.DataArray(np.arange(velocity.sizes["x"]) >= 9, dims="x")
    noise = np.random.default_rng(0).normal(0, 8, (2, *velocity["vx"].shape)).astype(np.float32)
    spoilt = drifting(velocity, truth)
    spoilt = spoilt.assign(vx=spoilt["vx"].where(~rock, noise[0]), vy=spoilt["vy"].where(~rock, noise[1]))
    outlined = correct.sunlight(spoilt, ice & ~rock)
    assert float(abs(outlined["vy_sun_shift"]).max()) > 10
    for pairs in (spoilt, spoilt.chunk(mid_date=70, y=5, x=7)):
        xr.testing.assert_identical(correct.sunlight(pairs).compute(), outlined)


def test_rock_and_radar_stay_as_they_are(cube):
    velocity, truth, ice = cube
    spoilt = drifting(velocity, truth)
    ice = ice.copy()
    ice[:, 9:] = False
    radar = np.arange(spoilt.sizes["mid_date"]) % 5 == 0
    names = {"mission_img1": np.full(radar.size, "S"), "satellite_img1": np.where(radar, "1A", "2A")}
    spoilt = spoilt.assign({name: ("mid_date", a) for name, a in names.items()})
    corrected = correct.sunlight(spoilt, ice)
    assert set(found(corrected)) == {"S2"}
    xr.testing.assert_identical(corrected["vy"][radar], spoilt["vy"][radar])
    xr.testing.assert_identical(corrected["vy"][:, :, 9:], spoilt["vy"][:, :, 9:])
    assert float(abs(corrected["vy"] - spoilt["vy"])[~radar, :, :9].max()) > 10


def test_hillshades_stay_as_they_are(cube):
    velocity, truth, ice = cube
    codes = {"mission_img1": "X", "satellite_img1": "X", "sensor_img1": "HS"}
    spoilt = drifting(velocity, truth)
    spoilt = spoilt.assign({name: ("mid_date", [code] * spoilt.sizes["mid_date"]) for name, code in codes.items()})
    xr.testing.assert_identical(correct.sunlight(spoilt, ice)["vy"], spoilt["vy"])


@pytest.mark.slow
def test_chunks_change_no_bit_and_lazy_stays_lazy(cube):
    velocity, truth, ice = cube
    spoilt = drifting(velocity, truth)
    lazy = correct.sunlight(spoilt.chunk(mid_date=70, y=5, x=7), ice)
    assert lazy["vx"].chunks is not None
    xr.testing.assert_identical(lazy.compute(), correct.sunlight(spoilt, ice))


def test_masks_that_make_no_sense_are_refused(cube):
    velocity, _, ice = cube
    with pytest.raises(GridError, match="must lie on the"):
        correct.sunlight(velocity, ice[1:])
    with pytest.raises(MaskError, match="must be boolean"):
        correct.sunlight(velocity, ice.astype(int))
    with pytest.raises(MaskError, match="must hold some ice"):
        correct.sunlight(velocity, ~ice)
    with pytest.raises(MaskError, match="must move beyond its errors"):
        correct.sunlight(velocity.assign(vx=0 * velocity["vx"], vy=0 * velocity["vy"]), ice)


@pytest.mark.long
@pytest.mark.real("truth/kaskawulsh_gnss")
def test_the_steps_of_a_run_against_gnss(data):
    """The published maps take the place of a run's matches, without outlines."""
    folder = data / "truth/kaskawulsh_gnss"
    scores = gnss.score_series(gnss.correct_pairs(folder, sunlight=True), folder)
    assert scores["with a value"] >= 33
    assert scores["RMSE"] < 16.5
    assert scores["width"] < 90
    assert scores["inside [%]"] >= 85


@pytest.mark.long
def test_another_glacier_and_matcher_show_the_same_sun(data):
    """Optical pairs of a glacier in Tibet drift north as the sun climbs, those of Landsat more than Sentinel-2's."""
    velocity = og.open_velocity(data / "cubes/itslive_v2_single_glacier_se_tibet.zarr").isel(
        mid_date=slice(None, None, 5)
    )
    sensors = found(correct.sunlight(velocity, (velocity["landice"] == 1).compute()))
    north, error = ({k: s[what][0][1] for k, s in sensors.items()} for what in ("metres_per_degree", "error"))
    assert set(north) == {"L", "S2"}
    assert north["L"] > 1.5 * north["S2"] > 1.5 * 10 * error["S2"]
