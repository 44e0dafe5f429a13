"""A record across a change of the elevation model is fitted once, and its errors hold a real jump."""

from dataclasses import replace
from importlib import import_module
from unittest import mock

import numpy as np
import pytest
import xarray as xr

from ogive.invert import AdaptiveOptions
from ogive.invert._invert import METHODS
from ogive.invert._observations import Observations
from ogive.invert._series_fit import block
from ogive.invert.adaptive import adaptive
from ogive.scenes.sensors._geometry import COPERNICUS_DEM, DURING_CHANGE, JUMP_M, PLANET_DEM
from ogive.testing.velocity_cubes import velocity_cube
from support.series import invert_by_cell

MODELS = np.array([PLANET_DEM, DURING_CHANGE, COPERNICUS_DEM])


@pytest.fixture(scope="module")
def record():
    """Pairs of three geometries, and the truth. Each cell jumps, half of them at either change."""
    pairs, truth = velocity_cube("100")
    dates = np.stack([pairs[f"acquisition_date_img{k}"].values for k in "12"])
    first, second = np.searchsorted(np.sort(dates, axis=None)[[90, 110]], dates)
    years = (dates[1] - dates[0]) / np.timedelta64(365, "D")
    positions = np.zeros((2, 3, 12, 12))
    positions[:, 2] = np.random.default_rng(0).normal(0, JUMP_M, (2, 12, 12))
    positions[:, 1, ::2] = positions[:, 2, ::2]
    x, y = ((positions[:, second] - positions[:, first]) / years[:, None, None]).astype(np.float32)
    pairs = pairs.assign(vx=pairs["vx"] + x, vy=pairs["vy"] + y)
    labels = {"geometry_img1": ("mid_date", MODELS[first]), "geometry_img2": ("mid_date", MODELS[second])}
    return pairs.assign_coords(labels), truth


@pytest.mark.slow
@pytest.mark.parametrize("method", ["adaptive", "annual"])
def test_one_fit_gives_the_same_velocities_and_errors_that_hold_the_jump(record, method):
    mixed, truth = record
    with mock.patch.object(block, "describe_network", wraps=block.describe_network) as fit:
        series = invert_by_cell(mixed, method=method)
    assert fit.call_count == 1
    with mock.patch.object(import_module("ogive.invert._invert"), "list_jumps", return_value=np.empty(0)):
        unaware = invert_by_cell(mixed, method=method)
    for name in ("vx", "vy", "v_amp", "flag"):
        np.testing.assert_array_equal(series[name], unaware[name])
    np.testing.assert_allclose(series["vx_error"], np.hypot(unaware["vx_error"], series["v_geometry_error"]), 1e-5)
    assert (series["v_amp_error"] > unaware["v_amp_error"]).mean() > 0.9
    # In each cell, the window that the jumps move most.
    worst = {"time": series["v_geometry_error"].fillna(0).argmax("time")}
    miss = abs(series["vx"] - truth.velocity(*series["time_bnds"].values.T)[0]).isel(worst)
    assert (miss < 1.96 * series["vx_error"].isel(worst)).mean() > 0.93
    assert (miss < 1.96 * unaware["vx_error"].isel(worst)).mean() < 0.85


def test_the_response_to_a_jump_is_that_of_the_fit():
    start = np.arange(0.0, 200.0, 10.0)
    speed, error = np.full((20, 1), 100.0), np.full((20, 1), 5.0)
    # More jumps than a panel has columns. Each adds one velocity to all pairs, and so to every window.
    jumps = np.arange(10, dtype=np.float32)[:, None] * np.ones(20, np.float32)
    pairs = Observations(start, start + 30, speed, -speed, error, error, jumps=jumps)
    series = adaptive(pairs, np.array([[30.0, 60.0], [60.0, 180.0]]), AdaptiveOptions())
    np.testing.assert_allclose(series["v_geometry_error"], np.full((2, 1), 45.0), rtol=1e-4)


@pytest.mark.slow
def test_a_repeated_pair_jumps_once(record):
    mixed = record[0].isel(y=[5], x=[5, 6])
    twice = invert_by_cell(mixed.isel(mid_date=np.tile(np.arange(100), 2)))
    xr.testing.assert_allclose(twice["v_geometry_error"], invert_by_cell(mixed)["v_geometry_error"], atol=1e-3)


def test_the_estimator_of_a_user_runs_again_for_each_jump(record, monkeypatch):
    jumps_seen = []

    def estimate(observations, edges, options, screening):
        jumps_seen.append(len(observations.jumps))
        return adaptive(observations, edges, options, screening)

    monkeypatch.setitem(METHODS, "own", replace(METHODS["adaptive"], estimate=estimate))
    series = invert_by_cell(record[0].isel(y=[5], x=[5, 6]), method="own")
    assert jumps_seen == [0] * 4
    assert series["v_geometry_error"].max() > JUMP_M
