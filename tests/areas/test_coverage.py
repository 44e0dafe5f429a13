"""The intervals of means and changes hold the truth: short versions of `benchmarks/intervals/area_errors.py`."""

import zipfile

import numpy as np
import pytest
from benchmarks.intervals import area_errors

import ogive as og
from ogive.core import grid
from ogive.testing.correlated import Bend
from support import GOLDEN
from support.runs import plain_report


@pytest.mark.long
def test_blocks_of_withheld_stable_ground(data, tmp_path):
    scores = area_errors.ground(tmp_path, ("Yahtse",), most=40).loc["Yahtse, all"]
    assert 90 <= scores["inside %"] <= 99
    assert scores["width"] < 0.4
    assert scores["independent %"] < 70
    assert scores["valid %"] > 50


@pytest.mark.long
def test_means_and_changes_of_correlated_pairs_and_their_series():
    scores = area_errors.cubes(2, {"fast": Bend(shape=(16, 32), every=20.0)}, methods=("series",))
    assert scores["valid %"].min() > 70
    assert scores["independent %"].median() < 50
    # An exact interval is 3.92 RMSE wide. That of a series allows for shading and short events, which this cube lacks.
    for part, widest in {"pairs, each": 6, "series, each": 7.5, "change": 6}.items():
        rows = scores[scores.index.str.contains(part)]
        assert np.average(rows["inside %"], weights=rows["values"]) >= 90
        assert np.median(rows["width"] / rows["RMSE"]) < widest


@pytest.mark.long
def test_means_through_a_run_from_misregistered_images(tmp_path, monkeypatch):
    monkeypatch.setattr("ogive.run.summary.write", plain_report)
    sample = og.sample(tmp_path, progress=False)
    (tmp_path / "run.yaml").write_text(area_errors.RUN_FILE.replace("[10, 100]", "[10, 40]"))
    pairs = og.open_velocity(og.run.run(og.run.load(tmp_path / "run.yaml"), progress=False).velocity).compute()
    geobox, y, x = grid.geobox_of(pairs), pairs["y"].values[:, None], pairs["x"].values[None]
    shapes = area_errors.squares(geobox, 8, sample.glacier.margin(y, x) > 0)
    means, dates = og.areas.mean(pairs, shapes), [pairs[f"acquisition_date_img{k}"].values for k in (1, 2)]
    truth = np.stack([sample.glacier.window_velocity(*pair, y, x)[::-1] for pair in zip(*dates)], 1)
    truth = np.einsum("pyx,ctyx->cpt", area_errors.weights_of(shapes, geobox), truth)
    error, sigma = means[["vx", "vy"]].to_array() - truth, means[["vx_error", "vy_error"]].to_array().values
    assert means.attrs["error_note"] == ""
    assert (abs(error) < 1.96 * sigma).mean() >= 0.9
    assert sigma.mean() < 2.5 * np.sqrt((error**2).mean())


@pytest.mark.parametrize("method", ["adaptive", "annual", "ticoi"])
def test_every_method_finds_a_speedup(method):
    bend = Bend(shape=(4, 8), speedup=0.5, every=25.0, longest=80.0, cloudy=0.0)
    series, east = og.invert(bend.pairs(0), method=method), bend.geobox[:, 5:]
    row = og.areas.change_table(series, east.extent.geom, before=2021, after=2022).iloc[0]
    years = np.array([["2021", "2022"], ["2022", "2023"]], "M8[ns]")
    truth = np.diff(np.hypot(*bend.velocity(years))[:, :, 5:].mean((1, 2)))[0]
    assert row["significant"]
    assert abs(row["dv"] - truth) < 1.96 * row["dv_error"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["velocity", "series"])
def test_released_stores_have_means_with_a_note(tmp_path, kind):
    with zipfile.ZipFile(GOLDEN / "schema-2.zip") as archive:
        archive.extractall(tmp_path)
    store = og.open_velocity(tmp_path / f"{kind}.zarr")
    rows = og.areas.table(store, grid.geobox_of(store).extent.geom, min_cover=0.1)
    assert (rows["v_error"] > 0).sum() == rows["v"].notnull().sum() > 0
    assert "cautious" in rows.attrs["error_note"]
