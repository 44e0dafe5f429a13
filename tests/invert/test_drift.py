"""Errors that all pairs share: the interval grows by what the series moves across the flow, and only by that."""

import sys

import numpy as np
import pytest

import ogive as og
from ogive.invert._drift import drift_fraction, estimate_drift
from ogive.testing.drifting import drifting
from ogive.testing.velocity_cubes import CUBES, VelocityCubeSpec, velocity_cube

SOME = {"y": slice(4, 8), "x": slice(4, 8)}


def judged(velocity, truth, **options):
    """Share of the truth inside the 95 % interval, and its mean width, for 16 cells and windows of 30 days."""
    series = og.invert(velocity.isel(SOME), every="30D", **options)
    vx, vy = (a[:, 4:8, 4:8] for a in truth.velocity(*series["time_bnds"].values.T))
    away = np.abs(np.stack([series["vx"].values - vx, series["vy"].values - vy]))
    good, sigma = np.isfinite(away), np.stack([series["vx_error"].values, series["vy_error"].values])
    return (away < 1.96 * sigma)[good].mean(), 3.92 * sigma[good].mean()


@pytest.mark.parametrize("turned", [90.0, 60.0])
def test_a_drift_across_the_flow_is_held(turned):
    velocity, truth = velocity_cube("500")
    share, _ = judged(drifting(velocity, truth, towards=None, turned=turned), truth)
    assert share >= 0.9


@pytest.mark.parametrize("name", ["500", "slow", "noseas"])
def test_the_interval_stays_where_nothing_drifts(monkeypatch, name):
    velocity, truth = velocity_cube(name)
    share, width = judged(velocity, truth)
    monkeypatch.setattr(sys.modules[estimate_drift.__module__], "estimate_drift", lambda vx, *_: np.zeros(vx.shape[1:]))
    alone, narrow = judged(velocity, truth)
    assert share >= alone > 0.9
    assert narrow <= width < 1.03 * narrow


@pytest.mark.parametrize("towards", [0.0, 50.0, 140.0])
def test_a_drift_on_stagnant_ice_is_held_in_any_direction(monkeypatch, towards):
    monkeypatch.setitem(CUBES, "stagnant", VelocityCubeSpec(700, 4, 150, 8, 11, slowest=0.5, fastest=8))
    velocity, truth = velocity_cube("stagnant")
    share, width = judged(drifting(velocity, truth, towards=towards), truth)
    assert share >= 0.9
    assert width < 55  # 3 m of drift are 13 m/yr


def test_ice_that_all_but_stops_in_winter_is_not_stagnant():
    speed, error = np.repeat([5.0, 300.0], 6)[:, None], np.full((12, 1), 3.0)
    assert estimate_drift(0.6 * speed, 0.8 * speed, error, error)[0] == 0


def test_the_series_states_the_drift_that_its_errors_hold():
    velocity, truth = velocity_cube("500")
    series = og.invert(drifting(velocity, truth, towards=None, turned=90.0).isel(SOME), every="30D")
    assert (abs(series["v_drift_error"] - 13) < 3).all()
    assert (series["vx_error"].min("time") > 0.98 * series["v_drift_error"]).all()


def test_a_drift_that_a_correction_leaves_does_not_average_out():
    velocity = velocity_cube("500")[0].isel(SOME)
    plain, left = (og.invert(v) for v in (velocity, velocity.assign(v_sun_drift_error=0 * velocity["vx_error"] + 7)))
    np.testing.assert_allclose(left["v_drift_error"], np.hypot(plain["v_drift_error"], 7), rtol=1e-6)
    np.testing.assert_allclose(left["vx_error"], np.hypot(plain["vx_error"], 7), rtol=0.02)


def test_few_windows_say_little_and_fewer_nothing():
    vx, vy = np.full((8, 1), 100.0), np.array([[20.0], [-20.0]] * 4)
    error = np.full((8, 1), 1.0)
    few, many = (estimate_drift(vx[:n], vy[:n], error[:n], error[:n])[0] for n in (4, 8))
    assert few > many > 20
    assert estimate_drift(vx[:3], vy[:3], error[:3], error[:3])[0] == 0


def test_a_season_along_the_flow_is_no_error():
    speed = 200 + 80 * np.sin(np.arange(12) / 12 * 2 * np.pi)[:, None]
    error = np.full((12, 1), 3.0)
    assert estimate_drift(0.6 * speed, 0.8 * speed, error, error)[0] == 0


def test_means_of_whole_years_hold_no_yearly_drift():
    np.testing.assert_allclose(drift_fraction(np.array([30.0, 365.25, 730.5])), [0.99, 0, 0], atol=0.002)
