"""The page on trends and seasons runs as written, and plain statistics of the raw pairs agree with its numbers."""

import runpy

import numpy as np
import pandas as pd
import pytest
from benchmarks.series.real_noise import CUBE
from scipy.stats import theilslopes

from support import ROOT

pytestmark = pytest.mark.real
run_page = runpy.run_path(str(ROOT / "docs/trends.py"))["run_page"]


def tabulate(point):
    """The speed along the flow of each pair of one cell, and its dates in years."""
    point = point.squeeze(["y", "x"])
    flow = point["vx"].values + 1j * point["vy"].values
    typical = np.nanmedian(flow.real) + 1j * np.nanmedian(flow.imag)
    table = pd.DataFrame({"v": (flow * np.exp(-1j * np.angle(typical))).real})
    for k in (1, 2):
        since = point[f"acquisition_date_img{k}"].values - np.datetime64("2000")
        table[f"t{k}"] = 2000 + since / pd.Timedelta(days=365.25)
    return table[table["v"].between(abs(typical) / 2, 2 * abs(typical))]


def fit_trend(point):
    """The Theil-Sen slope through each year's median of the pairs that move, in years with ten or more."""
    table = tabulate(point)
    years = table.groupby((table["t1"] + table["t2"]) // 2)["v"]
    medians = years.median()[years.count() >= 10]
    return theilslopes(medians, medians.index).slope


def fit_amplitude(point):
    """The amplitude of a sinusoid, fitted with a line to the displacements of up to five months."""
    v, t1, t2 = tabulate(point).query("t2 - t1 < 0.4").to_numpy().T
    waves = (np.exp(2j * np.pi * t2) - np.exp(2j * np.pi * t1)) / (2 * np.pi)
    rows = np.stack([waves.real, waves.imag, t2 - t1, (t2 - t1) * (t1 + t2 - 4040)], 1)
    return np.hypot(*np.linalg.lstsq(rows, v * (t2 - t1))[0][:2])


@pytest.mark.long
def test_a_point_needs_no_preparation(data, tmp_path, capsys):
    names = run_page(data / CUBE, tmp_path, n_blocks=1)
    assert f"```text\n{capsys.readouterr().out}```" in (ROOT / "docs/trends.md").read_text(encoding="utf-8")
    years = names["years"].squeeze(["y", "x"])
    # Landsat 5's annual pairs are stuck here, and read under 20 m/yr.
    assert years["v"].min() > 50
    assert years["v"].count() > 20
    assert years["v_error"][-8:].median() < 2
    assert abs(years["dv_dt"] - fit_trend(names["point"])) < 2 * years["dv_dt_error"]
    assert abs(years["v_amp"] - fit_amplitude(names["point"])) < years["v_amp_error"]


@pytest.mark.long
def test_the_maps_show_a_slowdown_and_no_season(data, tmp_path):
    names = run_page(data / CUBE, tmp_path)
    maps = names["maps"]
    assert (tmp_path / "trends.png").exists()
    assert maps["v_phase"].count() == 5
    is_fast = maps["v"].median("time").values > 30
    plain = np.array([fit_trend(names["trunk"].isel(y=[j], x=[i])) for j, i in np.argwhere(is_fast)])
    trend = maps["dv_dt"].values[is_fast]
    assert (trend < 0).mean() > 0.9
    assert np.median(plain) / np.median(trend) == pytest.approx(0.5, abs=0.15)
