"""Planes on stable ground, and their way to a unit in another zone."""

import numpy as np
import pandas as pd
import pyproj
import pytest

from ogive.clean._ground.register import fit_tilt
from ogive.products.regional._registration.neighbours import _borrow, _move_planes
from ogive.products.regional._registration.rock import measure_rock_drift
from ogive.products.regional._registration.table import COVARIANCE, GRADIENT, ShiftSource, evaluate_planes
from ogive.products.regional.ownership import UnitArea

TILT = np.array([[1e-4, -0.5e-4], [0.3e-4, 0.8e-4]])


def make_rock(shape, seed=0):
    positions = np.indices(shape).reshape(2, -1).T * 16.0
    return positions, positions @ TILT.T + np.random.default_rng(seed).normal(0, 0.05, positions.shape)


def make_table(dates, flag, **columns):
    zeros = ["x", "y", "vx_shift", "vy_shift", *GRADIENT, *COVARIANCE]
    errors = [f"{c}_{field}" for c in ("vx", "vy") for field in ("registration_error", "error_floor", "error")]
    first, second = (pd.to_datetime(list(column)) for column in zip(*dates, strict=True))
    labels = {"t1": first, "t2": second, "platform1": "S2A", "stable_shift_flag": int(flag), "sensor_error": 50.0}
    return pd.DataFrame(labels | dict.fromkeys(zeros, 0.0) | dict.fromkeys(errors, 1.0) | columns)


def test_a_tilt_is_found_beside_a_landslide():
    positions, offsets = make_rock((120, 120))
    offsets[(positions < 500).all(1)] += 0.8
    tilt = fit_tilt(offsets, positions)
    np.testing.assert_allclose(tilt.gradient, TILT, atol=4e-6)


def test_a_strip_of_rock_leaves_the_tilt_across_it_open():
    positions, offsets = make_rock((300, 3))
    along, across = np.sqrt(np.diag(fit_tilt(offsets, positions).covariance))
    assert along < 1e-5
    assert across == pytest.approx(1 / 5000, rel=0.2)


def test_a_plane_keeps_its_meaning_on_the_ground_in_another_zone():
    square = ((7e5, 5.2e6), (7.3e5, 5.2e6), (7.3e5, 5.23e6), (7e5, 5.23e6))
    west, east = (UnitArea(name, "s2", 0, crs, square) for name, crs in (("w", "EPSG:32632"), ("e", "EPSG:32633")))
    plane = {"x": 7.15e5, "y": 5.215e6, "vx_shift": 30.0, "vy_shift": -10.0, "dvx_dy": 2e-3, "dvy_dx": -1e-3}
    table = make_table([("2021-07-01", "2021-07-11")], ShiftSource.ROCK, **plane, tilt_xx=1e-7)
    point, transform = (7.25e5, 5.21e6), pyproj.Transformer.from_crs(32632, 32633, always_xy=True).transform
    vx, vy, variance = (value.item() for value in evaluate_planes(table, *point))
    expected = np.subtract(transform(point[0] + vx, point[1] + vy), transform(*point))
    *moved, moved_variance = (
        value.item() for value in evaluate_planes(_move_planes(table, west, east), *transform(*point))
    )
    assert abs(np.angle(complex(*expected) / complex(vx, vy), deg=True)) > 4
    np.testing.assert_allclose(moved, expected, atol=0.1)
    assert moved_variance == pytest.approx(variance, rel=0.01)


def test_only_the_plane_of_the_same_two_overpasses_is_borrowed_and_only_if_it_helps():
    own = make_table([("2021-07-01 23:59:58", f"2021-07-{day} 23:59:58") for day in (11, 21, 26)], ShiftSource.NONE)
    dates = [("2021-07-02 00:00:03", f"2021-07-{day} 00:00:03") for day in (27, 12, 17)]
    theirs = make_table(dates, ShiftSource.ROCK, vx_shift=[5.0, 7.0, 9.0], tilt_xx=[1.0, 0.0, 0.0])
    table = _borrow(own, theirs, (1000.0, 0.0), np.full(3, 30.0))
    assert table["stable_shift_flag"].tolist() == [ShiftSource.NEIGHBOUR, ShiftSource.NONE, ShiftSource.NONE]
    assert table["vx_shift"].tolist() == [7, 0, 0]
    assert table["vx_registration_error"][0] == pytest.approx(np.hypot(1, 3))


@pytest.mark.parametrize("speed", [0.0, 25.0])
def test_ground_that_moves_steadily_is_not_stable(speed):
    days = np.array([0, 20, 50, 360, 380, 410, 725, 745])
    position = speed * days / 365 + np.random.default_rng(0).normal(0, 2, days.size)
    first, second = np.triu_indices(days.size, 1)
    dates, spans = pd.Timestamp("2020-07-01") + pd.to_timedelta(days, "D"), (days[second] - days[first]).astype(float)
    shifts = (position[second] - position[first]) / spans * 365
    table = make_table(list(zip(dates[first], dates[second], strict=True)), ShiftSource.ROCK, vx_shift=shifts)
    drift = measure_rock_drift(table, 10.0)
    assert drift.is_motion == bool(speed)
    assert abs(drift.to_velocity(10.0)) == pytest.approx(speed, abs=2 * bool(speed))
