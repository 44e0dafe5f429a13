"""What a task carries does not grow with the job, a scheduler holds few tasks, and the page says what is computed."""

import json
import os
import subprocess
import sys

import pytest
from benchmarks import report
from benchmarks.cost import scale_run as run
from benchmarks.regions import region_prices as prices

from support import ROOT

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    ("options", "blocks"),
    [
        pytest.param(["--quick"], 200, id="quick"),
        pytest.param([], 100_000, id="full", marks=pytest.mark.chaos(minutes=25)),
    ],
)
def test_every_block_of_a_run_is_in_the_ledger_and_the_scheduler_holds_few(tmp_path, options, blocks) -> None:
    file = tmp_path / "figures.json"
    command = [sys.executable, "-m", "benchmarks.cost.scale", "--json", str(file), *options]
    environment = {**os.environ, "NUMBA_NUM_THREADS": "1"}
    # The timeout allows for cores that other tests share.
    done = subprocess.run(command, capture_output=True, text=True, timeout=7200, cwd=ROOT, env=environment, check=False)
    assert done.returncode == 0, done.stderr
    tables = {table["title"]: table["rows"] for table in json.loads(file.read_text())["tables"]}
    rows = tables["Runs"]
    largest = rows[-1]["figures"]
    assert largest["done"] == blocks
    assert 0 < largest["held"] <= largest["may hold"] < largest["done"]
    # Flat: what is added between a fifth of the blocks or less and all of them is far less than their graphs.
    graphs = largest["done"] * largest["task kB"] / 1e3
    assert largest["end MB"] - largest["start MB"] < max(0.5 * graphs, 20)
    assert tables["What breaks first"]


def test_a_task_carries_its_own_pairs_only() -> None:
    few, many = (run.lazy_velocity(40, days) for days in ((5, 20), (5, 400)))
    assert many.sizes["mid_date"] > 5 * few.sizes["mid_date"]
    sizes = [len(next(run.tasks(velocity))[1][1]) for velocity in (few, many)]
    assert sizes[1] < 1.1 * sizes[0]  # its 32 pairs are of 33 scenes instead of 12


def test_the_page_shows_the_prices_of_the_planner() -> None:
    (table,) = prices.tables()
    assert report.printed(table) in (ROOT / "docs" / "regions.md").read_text()
    few, mean, sheet, _ = (row.figures for row in table.rows)
    assert few["pairs"] == sheet["pairs"]
    assert few["core-h"] < mean["core-h"] < sheet["core-h"] / 5
