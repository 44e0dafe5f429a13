"""The sample: three pictures from one command, and no silence on the way."""

import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
from queue import Queue
from types import SimpleNamespace

import numpy as np
import psutil
import pytest
from numba.core import event
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from ogive import run as runs
from ogive.core._runtime import progress
from ogive.errors import CancelledError, ParameterError
from ogive.run import _prepare
from ogive.run._steps import warmup
from support.sample import shared_sample


@pytest.mark.long
def test_one_command_gives_map_series_and_report(tmp_path, tmp_path_factory):
    folder = shutil.copytree(shared_sample().folder, tmp_path / "moved [1]")
    run_file = folder / "run.yaml"
    run_file.write_text(run_file.read_text().replace("ogive sample:", "Mine:"))
    result = CliRunner().invoke(cli.app, ["sample", str(folder)], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    assert re.search("loading.*searching.*matching 23 pairs.*filtering.*series.*report", result.stderr, re.S)
    assert "rendering" not in result.stderr
    assert len(re.findall(r"finished in \d+\.\d s", result.stderr)) == 1
    assert str(folder / "result" / "report.html") in result.stdout
    assert len([line for line in result.output.splitlines() if " still " not in line]) <= 24
    speed, error = re.search(r"Speed: +(\S+) ± (\S+)", result.stdout).groups()
    truth = result.stdout.split("Truth:")[1]
    assert abs(float(speed) - float(truth.split()[0])) < 1.96 * float(error)
    assert json.loads((folder / "result" / "run.json").read_text())["title"].startswith("Mine:")
    sample = og.sample(folder)
    series = og.open_velocity(folder / "result" / "series.zarr")
    cell = series.sel(x=sample.point[0], y=sample.point[1], method="nearest")
    truth = [sample.glacier.window_velocity(*days, float(cell.y), float(cell.x)) for days in cell["time_bnds"].values]
    np.testing.assert_allclose(cell["v"], np.hypot(*np.transpose(truth)), rtol=0.1)


def test_the_time_is_printed_once_and_only_after_success(capsys):
    with pytest.raises(KeyboardInterrupt), progress.show_steps("interrupted"):
        raise KeyboardInterrupt
    with progress.show_steps("outer"), progress.show_steps("inner"):
        pass
    assert re.findall("inner|finished", capsys.readouterr().err) == ["inner", "finished"]


@pytest.mark.parametrize("name", [".", "run.yaml"])
def test_files_of_the_user_are_left_alone(tmp_path, name):
    (tmp_path / "run.yaml").write_text("mine")
    with pytest.raises(ParameterError, match="new, empty or an earlier sample"):
        og.sample(tmp_path / name)
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


def compile_something():
    with event.trigger_event("numba:compile"):
        pass


def test_a_long_step_says_how_far_it_is_and_that_it_compiles(monkeypatch):
    lines = Queue()
    threads = set(threading.enumerate())
    monkeypatch.setattr(progress, "INTERVAL_S", 0.01)
    monkeypatch.setattr("sys.stderr", SimpleNamespace(write=lines.put, flush=bool))
    with progress.show_steps("hidden", show=False):
        assert lines.empty()
    with progress.show_steps("reading"):
        assert list(progress.count_parts("ab", 3)) == ["a", "b"]
        deadline = time.monotonic() + 120
        line = ""
        while "still reading, 2 of 3 (compiling" not in line:
            assert time.monotonic() < deadline, line
            compile_something()
            line = lines.get(timeout=120)
    assert set(threading.enumerate()) <= threads


def test_a_second_process_starts_only_for_compiling_and_ends_with_the_run(monkeypatch):
    started = []
    popen = subprocess.Popen

    def start(command, **options):
        started.append(popen([sys.executable, "-c", "import time; time.sleep(600)"], **options))
        return started[-1]

    monkeypatch.setenv("SLURM_CPUS_PER_TASK", "2")
    monkeypatch.setattr("ogive.core._runtime.cores.CPU_COUNT", 64)
    monkeypatch.setattr(subprocess, "Popen", start)
    with pytest.raises(KeyboardInterrupt), warmup.compile_in_background(has_series=True, threads=4):
        assert started == []
        compile_something()
        raise KeyboardInterrupt
    assert [process.returncode is not None for process in started] == [True]


@pytest.mark.parametrize("has_series", [True, False])
def test_any_run_has_later_steps_compiled_from_its_start(tmp_path, monkeypatch, has_series):
    config = runs.load(shared_sample().folder / "run.yaml")
    config = config.model_copy(update={"output": str(tmp_path / "result"), **({} if has_series else {"invert": None})})
    monkeypatch.setenv("SLURM_CPUS_PER_TASK", "2")
    monkeypatch.setattr("ogive.core._runtime.cores.CPU_COUNT", 64)
    monkeypatch.setattr(warmup, "_COMMAND", [sys.executable, "-c", "import time; time.sleep(600)"])

    def helpers():
        commands = psutil.process_iter(["ppid", "cmdline"])
        own = [one.info["cmdline"] for one in commands if one.info["ppid"] == os.getpid()]
        return [command[-1] for command in own if command and command[:-1] == warmup._COMMAND]

    def before_any_matching(*_, **__):
        compile_something()
        raise CancelledError(f"helpers for {' and '.join(helpers())}")

    monkeypatch.setattr(_prepare, "_prepare_to_resume", before_any_matching)
    with pytest.raises(CancelledError, match=f"helpers for refinement,{'series,' * has_series}map$"):
        runs.run(config, progress=False)
    assert helpers() == []


@pytest.mark.slow
@pytest.mark.parametrize("part", warmup.PARTS)
def test_the_second_process_has_a_program_that_runs(monkeypatch, part):
    """Its failure would show only as a slower first run."""
    names = {}
    monkeypatch.setattr(sys, "argv", ["-c", part])
    exec(warmup._COMMAND[-1], names)
    assert names["module"] is warmup
