"""The short version of `make bench-glacier`."""

import json
import subprocess
import sys

import pytest

from support import ROOT

pytestmark = [pytest.mark.real, pytest.mark.long]


def test_the_series_of_argentiere_follows_its_seasons_within_its_errors(tmp_path):
    command = [sys.executable, "-m", "benchmarks.cost.one_glacier", "--quick", "--json", tmp_path / "figures.json"]
    subprocess.run(command, cwd=ROOT, check=True)
    (table,) = json.loads((tmp_path / "figures.json").read_text())["tables"]
    glacier, pair = (row["figures"] for row in table["rows"])
    assert (pair["pairs"], glacier["pairs"] > 7) == (1, True)
    assert glacier["valid"] > 0.4
    assert glacier["coverage"] > 0.9
