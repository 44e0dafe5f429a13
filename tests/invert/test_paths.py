"""A long pair measures the ice downstream: map, pairs and series must give the velocity of the cell itself."""

import numpy as np
import pytest
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core._velocity.path import measure_gradient
from ogive.core._velocity.rounding import round_pairs
from ogive.testing.velocity_cubes import velocity_of

GRID = GeoBox((14, 14), Affine(80, 0, 500_000, 0, -80, 5_100_000), "EPSG:32632")
ROWS, COLUMNS = np.indices(GRID.shape)
PLACE = 80 * (COLUMNS - 7 - 1j * (ROWS - 7))
INNER = {"y": slice(2, -2), "x": slice(2, -2)}


def make_pairs(speed, rate):
    """Return pairs of three summers and their true flow, which stretches and turns at a complex `rate` [1/year]."""
    days = np.concatenate([365 * year + np.arange(170, 270, 30) for year in range(3)])
    first, second = np.nonzero((days > days[:, None]) & (days < days[:, None] + 400))
    years = (days[second] - days[first]) / 365
    flow = speed * np.exp(-0.9j) + rate * PLACE
    noise = np.random.default_rng(0).normal(0, 0.2, (len(years), *GRID.shape, 2)) @ [1, 1j]
    velocity = (flow * np.expm1(rate * years[:, None, None]) / rate + noise) / years[:, None, None]
    values = {"vx": velocity.real, "vy": velocity.imag, "vx_error": 0.2 / years, "vy_error": 0.2 / years}
    values |= dict.fromkeys(("vx_registration_error", "vy_registration_error"), 0.05 / years)
    values = {name: array.astype("f4") for name, array in values.items()}
    values["stable_shift_flag"] = np.ones(len(years), "u1")
    dates = np.datetime64("2019-01-01", "ns") + days.astype("m8[D]")
    pairs = velocity_of(GRID, dates[first], dates[second], values, {"date_dt": 365 * years})
    return pairs.assign_attrs(provenance='{"kernel": {}, "steps": [{"step": "correct.stable_ground"}]}'), flow


def measure_miss(result, flow):
    return abs((result["vx"] + 1j * result["vy"]) / flow - 1).isel(INNER).median()


@pytest.mark.slow
@pytest.mark.parametrize(
    "rate",
    [
        pytest.param(0.12j, id="turning"),
        pytest.param(-0.12, id="compressed"),
        pytest.param(0.12, id="stretching", marks=pytest.mark.long),
    ],
)
def test_results_stand_at_the_start_of_the_path(rate):
    pairs, flow = make_pairs(250, rate)
    is_annual = pairs["date_dt"].values > 330
    assert measure_miss(pairs.isel(mid_date=is_annual), flow) > 0.05
    mean = og.mean_map(pairs)
    corrected = og.apply_mean_map(pairs, mean)
    fitted_again = og.mean_map(corrected.isel(mid_date=slice(1, None)))
    year = og.invert(corrected, every="YS").sel(time="2020")
    for result in (mean, corrected.isel(mid_date=is_annual), fitted_again, year):
        assert measure_miss(result, flow) < 0.015
    assert (abs(mean["v"] - abs(flow)) < 1.96 * mean["v_error"]).mean() > 0.9, "the edge, too"
    assert og.apply_mean_map(corrected, mean)["vx"].equals(corrected["vx"])
    part = {"x": slice(3, 9)}
    tiled = og.apply_mean_map(pairs.isel(part).chunk(y=5, x=4, mid_date=7), mean)
    assert tiled["vx"].equals(corrected["vx"].isel(part))


@pytest.mark.slow
def test_a_path_within_its_cell_only_widens_the_error():
    pairs, flow = make_pairs(40, 0.04)
    mean = og.mean_map(pairs)
    assert og.apply_mean_map(pairs, mean)["vx"].equals(round_pairs(pairs)["vx"])
    assert (abs(mean["v"] - abs(flow)) < 1.96 * mean["v_error"]).mean() > 0.9
    of_relief = np.hypot(mean["vx_stuck_error"], mean["vy_stuck_error"])
    assert (np.sqrt((mean["v_error"] ** 2 - of_relief**2).clip(0)) / mean["v"]).median() < 0.03


@pytest.mark.parametrize(
    "flow", [np.where(COLUMNS < 7, 300, 5), 100 + 20 * ROWS, 100 + 0.1 * COLUMNS], ids=["front", "shear", "noise"]
)
def test_flows_without_a_gradient_along_the_path(flow):
    assert not measure_gradient(flow + 0j, np.ones(flow.shape)).value.any()
