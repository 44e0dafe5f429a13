"""Compiling on first use: `python benchmarks/compiling.py` prints the CPU seconds that the demo's run waits for.

Its kernel, its filter and its inversion work on little data in a fresh process that finds no compiled code: a copy of
the sources, because code that lies beside them is always taken, and an empty cache.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import report
from report import Row, Table

from ogive.clean import filters
from ogive.core._jit.cache import PACKAGE
from ogive.invert import invert
from ogive.kernels import NCC
from ogive.testing.velocity_cubes import velocity_cube
from ogive.track.blocks import compile_kernel

SECONDS = "CPU-s"
report.FORMATS[SECONDS] = ".1f"


def compiling() -> Table:
    """CPU seconds of compiling, step by step and in all."""
    with tempfile.TemporaryDirectory() as folder:
        shutil.copytree(PACKAGE, Path(folder, PACKAGE.name), ignore=shutil.ignore_patterns("__pycache__"))
        environment = os.environ | {"PYTHONPATH": folder, "NUMBA_CACHE_DIR": str(Path(folder, "cache"))}
        printed = subprocess.check_output(
            [sys.executable, "-c", "import compiling; compiling.print_seconds()"],
            cwd=Path(__file__).parent,
            env=environment,
        )
    seconds = json.loads(printed.splitlines()[-1])
    rows = [Row(name, {SECONDS: value}) for name, value in seconds.items()]
    about = (
        "What the demo's run uses, in a fresh process with an empty cache: the first call less the second. NCC with "
        "chip 24, search 12 and step 8, clear and masked; local_median; the adaptive inversion of pairs of up to 60 "
        "days. The first step also pays for starting the compiler."
    )
    total = Row("in all", {SECONDS: sum(seconds.values())})
    return Table("Compiling on first use", about, [*rows, total])


def print_seconds() -> None:
    """Take the steps in this process, and print what compiling has added to each, as JSON."""
    cube, _ = velocity_cube("500")
    velocity = cube.isel(mid_date=cube["date_dt"].values <= 60)
    steps: dict[str, Callable[[], object]] = {
        "match": lambda: compile_kernel(NCC(chip=24, search=12, step=8)),
        "filters": lambda: filters.local_median(velocity),
        "inversion": lambda: invert(velocity, every="30D"),
    }
    print(json.dumps({name: _seconds(step) - _seconds(step) for name, step in steps.items()}))


def _seconds(step: Callable[[], object]) -> float:
    start = time.process_time()
    step()
    return time.process_time() - start


if __name__ == "__main__":
    sys.exit(report.program(__doc__, lambda _: iter([compiling()]), lambda _: iter(()), None))
