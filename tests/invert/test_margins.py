"""Without rock, the rule that ice does not flow through its outline shows the drift that all images share."""

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.invert._mean_fit.margins import find_margins
from ogive.testing.velocity_cubes import velocity_of

GRID = GeoBox((64, 64), Affine(80, 0, 500_000, 0, -80, 5_100_000), "EPSG:32632")
ROW, COLUMN = np.indices(GRID.shape)
EAST, NORTH = 80.0 * (COLUMN - 31.5), 80.0 * (31.5 - ROW)
DAYS = np.arange(0, 120, 15)
DRIFT = 14 - 20j
"""[meter/year]"""


def make_tongue(east=0.0):
    """Return the mask and the flow of an oval glacier that flows south, fastest at its middle."""
    radius = np.hypot((EAST - east) / 1400, NORTH / 2200)
    return radius < 1, -50j * np.maximum(1 - radius**2, 0)


def make_pairs(flow, is_seen):
    """Return the pairs of one summer whose images drift, and show nothing but the ice."""
    rng = np.random.default_rng(0)
    first, second = np.triu_indices(DAYS.size, 1)
    years = ((DAYS[second] - DAYS[first]) / 365)[:, None, None]
    noise = 0.5 * rng.standard_normal((first.size, *GRID.shape, 2)) @ [1, 1j]
    seen = np.where(is_seen, flow + DRIFT + noise / years, np.nan * (1 + 1j))
    dates = np.datetime64("2019-06-15", "ns") + DAYS.astype("m8[D]")
    values = {"stable_shift_flag": np.zeros(first.size, np.uint8)}
    for name, component in {"vx": seen.real, "vy": seen.imag}.items():
        values[name] = component.astype(np.float32)
        values[f"{name}_registration_error"] = np.float32(5 / years.ravel())
        values[f"{name}_error"] = np.float32(np.hypot(5, 0.5) / years.ravel())
    return velocity_of(GRID, dates[first], dates[second], values, {"date_dt": 365 * years.ravel()})


def measure_drift(flow, is_seen, is_outlined):
    """Return the false velocity that remains in the map, and the error that its cells share."""
    pairs = make_pairs(flow, is_seen)
    ice = None if is_outlined is None else xr.DataArray(is_outlined, {"y": pairs["y"], "x": pairs["x"]})
    mean = og.mean_map(pairs, ice=ice)
    miss = (mean["vx"] + 1j * mean["vy"]).values[is_seen] - flow[is_seen]
    return complex(np.median(miss.real), np.median(miss.imag)), float(mean["vy_common_error"].median())


@pytest.mark.slow
def test_the_outline_removes_the_drift_and_narrows_its_error():
    is_ice, flow = make_tongue()
    unknown, wide_error = measure_drift(flow, is_ice, None)
    drift, error = measure_drift(flow, is_ice, is_ice)
    assert abs(unknown) > 0.8 * abs(DRIFT)
    assert abs(drift) < min(0.3 * abs(DRIFT), 2 * error)
    assert error < 0.6 * wide_error


@pytest.mark.long
def test_a_tongue_that_has_retreated_from_its_outline():
    is_outlined, flow = make_tongue()
    drift, error = measure_drift(flow * (NORTH > -1500), is_outlined, is_outlined)
    assert abs(drift) < min(0.3 * abs(DRIFT), 2 * error)


@pytest.mark.long
def test_an_outline_that_is_100_m_off():
    is_outlined, _ = make_tongue(east=100)
    drift, error = measure_drift(make_tongue()[1], is_outlined, is_outlined)
    assert abs(drift) < min(0.3 * abs(DRIFT), 2 * error)


@pytest.mark.slow
@pytest.mark.parametrize("half_length", [3000, 2000], ids=["cut by the map", "cut by its outline"])
def test_the_drift_along_a_straight_trunk_stays_unknown(half_length):
    is_ice = (abs(EAST) < 500) & (abs(NORTH) < half_length)
    flow = -30j * np.maximum(1 - (EAST / 500) ** 2, 0)
    unknown, wide_error = measure_drift(flow, is_ice, None)
    drift, error = measure_drift(flow, is_ice, is_ice)
    assert abs(drift.real) < 0.3 * DRIFT.real
    assert drift.imag == pytest.approx(unknown.imag, abs=3)
    assert error > 0.9 * wide_error


@pytest.mark.slow
def test_a_block_that_slides_through_its_outline_keeps_its_speed():
    is_ice, _ = make_tongue()
    drift, _ = measure_drift(np.full(GRID.shape, 400 + 0j), is_ice, is_ice)
    assert abs(drift) < 1.2 * abs(DRIFT)


@pytest.mark.slow
def test_a_fan_that_calves_along_its_outline_shows_no_drift():
    is_ice, _ = make_tongue()
    from_head = EAST + 1j * (NORTH - 2400)
    flow = 90 * from_head / abs(from_head) * (1 + 0.5 * np.cos(NORTH / 400))
    assert measure_drift(flow, is_ice, is_ice)[0] == pytest.approx(measure_drift(flow, is_ice, None)[0], abs=1)


def test_a_front_at_water_and_the_edge_of_the_map_are_no_margins():
    is_ice = (abs(EAST) < 1000) & (NORTH > 0)
    inward = find_margins(is_ice, NORTH < 0, 80.0)
    assert not inward[:, 28:36].any()
    np.testing.assert_allclose(inward[5, [21, 42]], [1, -1], atol=1e-6)
    assert find_margins(is_ice, np.zeros_like(is_ice), 80.0)[30, 32] == pytest.approx(1j, abs=1e-3)
