"""The accuracy of strain rates and crevassing, by the code of the benchmark; and that it runs. No speed is tested."""

import sys

import pytest
from benchmarks.structure import strain, strain_accuracy

pytestmark = pytest.mark.long


def test_store_glacier_has_the_published_rates_and_crevasses(data):
    glacier = strain_accuracy.open_store_glacier(data)
    rates = strain_accuracy.score_rates(*glacier)
    assert (rates["n"] > 100_000).all()
    assert (rates["valid"] > 0.999).all()
    assert (rates["r"] >= 0.99).all()
    assert 0.97 <= rates.loc["ice without the torn front", "slope"] <= 1.03
    areas = strain_accuracy.score_crevassing(*glacier)
    assert areas["share of the ice with a value"] > 0.99
    assert areas["stress"] >= 0.85 > areas["control: nearness to the western edge"]
    assert areas["crevassing, with the history upstream"] >= 0.90 > areas["control: the history downstream"]


def test_the_errors_cover_simulated_overlapping_chips():
    table = strain_accuracy.score_simulated()
    assert table.loc["stated", "coverage"].between(0.93, 0.97).all()
    assert table["coverage"].between(0.93, 0.995).all()
    assert (table["bias"].abs() < 0.3 * table["RMSE"]).all()
    assert (table["valid"] > 0.6).all()


def test_the_errors_cover_matched_scenes(tmp_path):
    table = strain_accuracy.score_matched(*strain_accuracy.match_world(tmp_path, (5.0, 6.0), 6))
    assert table.loc["pairs", "coverage"].between(0.9, 0.995).all()
    assert (table.loc["series"].drop("rock")["coverage"] > 0.9).all()
    assert (table.xs("inner ice", level=1)["RMSE"] < 0.01).all()
    assert (table["valid"] > 0.5).all()


def test_the_short_benchmark_runs_and_leaves_no_files(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(sys, "argv", ["strain.py", "speed", "--short", "--folder", str(tmp_path)])
    strain.main()
    printed = capsys.readouterr().out
    assert "reading and writing alone" in printed
    assert "NaN" not in printed
    assert not list(tmp_path.iterdir())
