"""Results are those of the last `make pins`, and a pin notices the changes that matter."""

import numpy as np
import pytest
import xarray as xr

import ogive as og
from pins.cases import CASES, WITHOUT_NUMBERS
from pins.values import describe_moves, find_moves, pin_result, read_pins
from public_calls import CALLS
from support import ROOT

PINS = read_pins()
SPEEDS = np.random.default_rng(0).normal(100, 30, (40, 50))


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_the_values_have_not_moved(name, tmp_path):
    pin = pin_result(CASES[name](tmp_path))
    assert any(figures.count for figures in pin.values())
    if moves := describe_moves(PINS.get(name, {}), pin):
        fix = "Fix: if you meant to change these values, run `make pins`, which renews and scores them"
        pytest.fail(f"{name} has moved:\n{moves}\n{fix}", pytrace=False)


def test_every_public_call_is_pinned_under_a_folder_of_tests():
    assert PINS.keys() == CASES.keys()
    folders, _, names = zip(*(name.rpartition("/") for name in CASES), strict=True)
    assert set(CALLS) - set(names) <= {*og.view.__all__, *WITHOUT_NUMBERS}
    assert all((ROOT / "tests" / folder).is_dir() for folder in folders)


def pin_map(**variables):
    return pin_result(xr.Dataset({name: (("y", "x"), values) for name, values in variables.items()}))


@pytest.mark.parametrize(
    "changed",
    [-SPEEDS, 1.002 * SPEEDS, SPEEDS[::-1], np.roll(SPEEDS, 1, 1), np.where(SPEEDS > 180, np.nan, SPEEDS)],
    ids=["sign", "factor", "flipped", "shifted", "gaps"],
)
def test_a_change_moves_its_variable_alone(changed):
    assert list(find_moves(pin_map(vx=SPEEDS, vy=SPEEDS), pin_map(vx=SPEEDS, vy=changed))) == ["vy"]


def test_a_lost_variable_is_a_move_and_rounding_is_none():
    assert describe_moves(pin_map(vx=SPEEDS, vy=SPEEDS), pin_map(vx=SPEEDS.astype("f4"))) == "  vy: gone"
