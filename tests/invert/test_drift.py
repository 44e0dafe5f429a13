"""Shading that all pairs share: removed across the flow, and held by the interval along it."""

import numpy as np
import pytest

import ogive as og
from ogive.core._velocity.error_parts import drift_fraction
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


@pytest.mark.long
def test_a_drift_across_the_flow_is_held():
    velocity, truth = velocity_cube("500")
    share, _ = judged(drifting(velocity, truth, towards=None, turned=60.0), truth)
    assert share >= 0.9


@pytest.mark.long
@pytest.mark.parametrize("towards", [50.0, 140.0])
def test_a_drift_on_stagnant_ice_is_held_in_any_direction(monkeypatch, towards):
    monkeypatch.setitem(CUBES, "stagnant", VelocityCubeSpec(700, 4, 150, 8, 11, slowest=0.5, fastest=8))
    velocity, truth = velocity_cube("stagnant")
    share, width = judged(drifting(velocity, truth, towards=towards), truth)
    assert share >= 0.9
    assert width < 55  # 3 m of drift are 13 m/yr


@pytest.mark.slow
def test_a_drift_across_the_flow_is_removed_and_as_much_is_feared_along_it():
    velocity, truth = velocity_cube("500")
    pairs = drifting(velocity, truth, towards=None, turned=90.0)
    plain, series, unchanged = (
        og.invert(v.isel(SOME), method=method)
        for v, method in ((velocity, "adaptive"), (pairs, "adaptive"), (pairs, "ticoi"))
    )
    assert float(np.hypot(series["vx"] - plain["vx"], series["vy"] - plain["vy"]).mean()) < 3  # of 13 m/yr
    assert (series["v_drift_error"] > 2.5 * plain["v_drift_error"]).all()
    assert (series["vx_error"].min("time") > 0.98 * series["v_drift_error"]).all()
    assert (abs(unchanged["v_drift_error"] - 13) < 3).all()


@pytest.mark.slow
def test_a_drift_that_a_correction_leaves_does_not_average_out():
    velocity = velocity_cube("500")[0].isel(SOME)
    plain, left = (og.invert(v) for v in (velocity, velocity.assign(v_sun_drift_error=0 * velocity["vx_error"] + 7)))
    # The correction has taken the place of what was expected of the sun.
    assert ((left["v_drift_error"] > 7) & (left["v_drift_error"] < np.hypot(plain["v_drift_error"], 7))).all()
    assert (left["vx_error"] > 0.98 * left["v_drift_error"]).all()


def test_means_of_whole_years_hold_no_yearly_drift():
    np.testing.assert_allclose(drift_fraction(np.array([30.0, 365.25, 730.5])), [0.99, 0, 0], atol=0.002)
