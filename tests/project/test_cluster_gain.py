"""The short version of `make bench-cluster`. No time is tested."""

import json
import re
import subprocess
import sys

import pytest

from support import ROOT

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")]


def test_a_run_and_its_update_fill_their_tables(tmp_path):
    command = [sys.executable, "-m", "benchmarks.cost.cluster_gain", "quick", "update", "--json", tmp_path / "all.json"]
    subprocess.run(command, cwd=ROOT, check=True)
    figures = json.loads((tmp_path / "all.json").read_text())
    on_workers = {"matching", "cleaning", "map", "series", "report", "all"}
    assert {step for step, row in figures["quick"].items() if row["tasks"]} == {"previews", *on_workers}
    assert {step for step, row in figures["update"].items() if row["tasks"]} == on_workers


def test_a_run_in_a_bucket_counts_its_downloads(tmp_path):
    command = [sys.executable, "-m", "benchmarks.cost.cluster_gain", "quick", "--bucket"]
    printed = subprocess.run(command, cwd=ROOT, check=True, capture_output=True, text=True).stdout
    assert 1 < float(re.search(r"([\d.]+) times that downloaded", printed)[1]) < 5
