"""Errors let a true speed, season or change through, and no false one."""

import numpy as np
import pandas as pd
import pyproj
import pytest
from benchmarks.series import sharpness

import ogive as og
from ogive.invert._mean_fit.relief import weigh_hidden_flow
from ogive.invert._series_fit.timing import UNIFORM_SIGMA, measure_timing_errors
from support import long
from support.changing import BOX, list_days, make_changing, season


def invert(speed_on, **options):
    return og.invert(og.apply_mean_map(make_changing(list_days(3), speed_on, **options).pairs), every="MS")


def measure_share_with_cycle(series):
    return (series["v_amp"] > 2.45 * series["v_amp_error"]).mean()


def test_only_faster_short_pairs_suggest_stuck_ice():
    """In the last cell, the map points backwards, so it lacks more than the difference of the speeds."""
    flow = np.array([22, 22, -8], complex)
    short_flow = np.array([6, 38, 10], complex)
    hidden = weigh_hidden_flow(flow, np.ones(3), np.full(3, 0.5), short_flow, np.full(3, 9.0), pixel=30.0)
    assert hidden.variance[0] == 0
    assert (hidden.variance[1:] > 5**2).all()


def test_the_timing_error_of_a_gap_is_largest_where_a_sudden_change_would_lie():
    """The speed rises from 1 to 2 on day 150, early in a gap. A steady speed in the gap is then 37.5 ahead."""
    times = np.array([0.0, 100, 300, 400])
    errors = np.zeros((1, 2), np.float32)
    measure_timing_errors(times, np.array([[0.0, 100, 450, 650]]), np.array([[100.0, 150], [100, 300]]), errors)
    np.testing.assert_allclose(errors[0], [UNIFORM_SIGMA * 37.5 / 50, 0], atol=1e-6)


@pytest.mark.slow
def test_a_clear_cycle_is_significant():
    assert measure_share_with_cycle(invert(lambda day: 100 + 12 * season(day, peak=202))) > 0.8


@pytest.mark.slow
@pytest.mark.parametrize(("speed", "shading"), [(35, 1.5), *long((100, 1.5), (35, -1.5))])
def test_shading_along_the_flow_is_no_cycle(speed, shading):
    assert measure_share_with_cycle(invert(lambda day: speed, shading=shading)) < 0.05


@pytest.mark.long
def test_the_change_of_a_glacier_gains_from_its_cells():
    series = invert(lambda day: 30 + 1.5 * (day > 550))
    row = og.areas.change_table(series, {"place": BOX}, before=2019, after=2021, crs=32632).iloc[0]
    assert row["dv_error"] < 0.7 * og.areas.change(series, 2019, 2021)["dv_error"].median()
    assert abs(row["dv"] - 1.5) < 1.96 * row["dv_error"] < 1.5


@pytest.mark.long
@pytest.mark.real
def test_the_change_of_a_slow_cell_has_an_honest_error_in_real_noise(data):
    noise = sharpness.read_noise()
    trials = pd.concat([sharpness.run_trial(noise, 15, "step", 20, first, has_map=True) for first in (2018, 2021)])
    scores = sharpness.score_widths(trials[trials["result"] == sharpness.CELL_CHANGE])
    assert 0.85 < scores["σ/RMSE"] < 1.7
    assert scores["inside %"] > 90


@pytest.mark.long
@pytest.mark.real("unseen/bara_shigri")
def test_a_slow_tongue_that_is_well_measured_has_a_small_error(data, tmp_path):
    folder = data / "unseen/bara_shigri"
    box = pyproj.Transformer.from_crs(32643, 4326, always_xy=True).transform_bounds(748000, 3564300, 751000, 3566600)
    inputs = {"source": folder / "images", "ice": folder / "outline.geojson"}
    run = og.measure(box, "2014-09/2017-10", **inputs, invert=None, output=tmp_path / "out", workers=1, progress=False)
    known = pd.read_csv(folder / "reference.csv").to_xarray()
    cells = run.open_map().sel(x=known["x"], y=known["y"], method="nearest").compute()
    misses = np.hypot(cells["vx"].values - known["vx"].values, cells["vy"].values - known["vy"].values)
    assert np.median(misses) < 5
    assert cells["v_error"].median() < 4
    assert not run.summary["Speed"].startswith("under")
