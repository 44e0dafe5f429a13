"""`apply_mean_map` removes clear outliers, and keeps every real change of speed."""

import numpy as np
import pytest

import ogive as og
from ogive import flags
from support.changing import SHAPE, list_days, make_changing

pytestmark = pytest.mark.slow

DAYS = np.arange(0, 730, 15)
CORNER = (np.indices(SHAPE) < 2).all(0)


def find_rejected(pairs):
    pairs = pairs.assign(flag=pairs["vx"].isnull() * np.uint16(flags.NO_DATA))
    return flags.has(og.apply_mean_map(pairs)["flag"].values, flags.REJECTED)


@pytest.mark.parametrize("factor", [0, -1, 1j])
def test_a_short_pair_that_its_neighbours_contradict_is_removed(factor):
    pairs = make_changing(DAYS, lambda _: 1000).pairs
    vector = np.flatnonzero(pairs["date_dt"] < 20)[20], 3, 4
    wrong = factor * complex(pairs["vx"].values[vector], pairs["vy"].values[vector])
    pairs["vx"][vector], pairs["vy"][vector] = wrong.real, wrong.imag
    assert np.argwhere(find_rejected(pairs)).tolist() == [list(vector)]


@pytest.mark.parametrize(
    ("change", "cells"),
    [
        pytest.param(lambda day: 9 * (day > 500), CORNER, id="surge"),
        pytest.param(lambda day: 2 * (abs(day - 307) < 7), CORNER, id="lake drains"),
        pytest.param(lambda day: -0.95 * (day < 70), True, id="quiet start"),
        pytest.param(lambda day: -0.95 * (abs(day - 300) < 45), CORNER, id="pause"),
    ],
)
def test_a_real_change_stays(change, cells):
    assert not find_rejected(make_changing(DAYS, lambda day: 1000 * (1 + cells * change(day))).pairs).any()


@pytest.mark.parametrize("speed", [0, 60])
def test_noise_stays(speed):
    assert find_rejected(make_changing(list_days(2), lambda _: speed).pairs).mean() < 0.001


@pytest.mark.long
def test_a_real_surge_at_a_point_is_neither_an_offset_nor_an_outlier(data):
    pairs = og.open_velocity(data / "kinds/itslive_points_alaska/seward.csv").load()
    years = [pairs[f"acquisition_date_img{k}"].dt.year.values for k in (1, 2)]
    pairs = pairs.isel(mid_date=(years[0] >= 2017) & (years[1] <= 2021))
    assert (pairs["stable_shift_flag"] == 1).all()
    assert set(pairs["satellite_img1"].values) == {"1A", "1B", "2A", "2B", "8"}  # the file says "8."
    for given in (pairs, pairs.drop_vars("stable_shift_flag")):
        assert og.mean_map(given)["v"].item() == pytest.approx(799, rel=0.03)  # the daily medians of the short pairs
    assert find_rejected(pairs)[pairs["v"].values > 1500].mean() < 0.01
