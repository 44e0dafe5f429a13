"""Where compiling goes in a default run: CPU seconds by step and by function, from numba's events.

The sample runs on one core, in a fresh process that finds no compiled code: a copy of the sources, because code that
lies beside them is always taken, and an empty cache.
"""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import report
from numba.core import event
from report import Row, Table

import ogive as og
from ogive.core._jit.cache import PACKAGE
from ogive.run._steps import warmup
from ogive.scenes._remote.endpoints import catalog_folder

SECONDS, SIGNATURES = "CPU-s", "signatures"
report.FORMATS |= {SECONDS: ".1f", SIGNATURES: ".0f"}
STEPS = {"kernels._neighbours": "filters", "clean": "filters", "kernels": "match", "invert": "inversion"}


class Compilation(NamedTuple):
    """One signature of a function, the function that Python called for it, and its time without its callees'."""

    function: str
    entry: str
    seconds: float


class Recorder(event.Listener):
    """Records compilations; one begins inside another when numba meets a call."""

    def __init__(self) -> None:
        self.done: list[Compilation] = []
        self._open: list[tuple[str, float, int]] = []

    def on_start(self, started: event.Event) -> None:
        """Note the name and the time."""
        function = started.data["dispatcher"].py_func
        name = f"{function.__module__}.{function.__qualname__}".removeprefix("ogive.")
        self._open.append((name, time.thread_time(), len(self.done)))

    def on_end(self, _: event.Event) -> None:
        """Record the time since, less that of what was compiled meanwhile."""
        entry, (name, start, first) = self._open[0][0], self._open.pop()
        callees = sum(callee.seconds for callee in self.done[first:])
        self.done.append(Compilation(name, entry, time.thread_time() - start - callees))


def print_compilations(folder: str) -> None:
    """Run the sample in this process alone, and print what was compiled, as JSON."""
    warmup.CPU_COUNT = 1
    with event.install_listener("numba:compile", Recorder()) as recorder:
        og.sample(folder, progress=False).run(progress=False)
    print(json.dumps(recorder.done))


def make_tables(_quick: bool = False) -> Iterator[Table]:
    """Yield the times by step, by entry and by function."""
    with tempfile.TemporaryDirectory() as folder:
        ignored = shutil.ignore_patterns("__pycache__", "*.nbc")
        shutil.copytree(PACKAGE, Path(folder, PACKAGE.name), ignore=ignored)
        shutil.copytree(catalog_folder(), Path(folder, PACKAGE.name, "catalogs"), dirs_exist_ok=True)
        printed = subprocess.check_output(
            [sys.executable, "-c", "import compiling, sys; compiling.print_compilations(sys.argv[1])", f"{folder}/run"],
            cwd=Path(__file__).parent,
            env=os.environ | {"PYTHONPATH": folder, "NUMBA_CACHE_DIR": str(Path(folder, "cache"))},
        )
    done = [Compilation(*record) for record in json.loads(printed.splitlines()[-1])]
    steps = [next((step for start, step in STEPS.items() if one.entry.startswith(start)), "other") for one in done]
    about = "The sample's run with an empty cache: Multipass with strips, local_median, the adaptive inversion."
    yield Table("Compiling on first use", about, _sum_by(steps, done) + _sum_by(["in all"] * len(done), done))
    yield Table("Functions that Python calls", "With their callees.", _sum_by([one.entry for one in done], done)[:12])
    about = "Without their callees, except that each optimises the code of its callees again."
    yield Table("Slowest functions", about, _sum_by([one.function for one in done], done)[:20])


def _sum_by(names: list[str], done: list[Compilation]) -> list[Row]:
    seconds: Counter[str] = Counter()
    for name, one in zip(names, done, strict=True):
        seconds[name] += one.seconds
    return [Row(name, {SECONDS: total, SIGNATURES: names.count(name)}) for name, total in seconds.most_common()]


if __name__ == "__main__":
    sys.exit(report.program(__doc__, make_tables, lambda _: iter(()), None))
