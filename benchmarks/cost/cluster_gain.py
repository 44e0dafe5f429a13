"""What a cluster gains for one glacier, step by step: `python -m benchmarks.cost.cluster_gain valley decade update`.

valley: a year of a glacier of 20 km, in a box of 15 km. decade: ten years of a small glacier. update: one more month.

Each is a default run on a real local cluster with one worker, with modelled vectors in place of the kernel. CPU times
and memory are measured; the client's include the scheduler. The time on 50 workers is computed, without latency: the
client's time, and for each spell of work the longest chain of its tasks, or a fiftieth of their sum. Linux only.

With --bucket, the runs write to S3 on 127.0.0.1, and the table counts its requests and the bytes of its responses.
One worker has all downloads in its cache, and many workers share none; --uncached gives the upper bound for them.
"""

import argparse
import json
import logging
import re
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Callable
from contextlib import ExitStack
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any

import cloudpickle
import numpy as np
import pandas as pd
from distributed import SchedulerPlugin, WorkerPlugin

import ogive as og
from benchmarks.cost import cluster_gain_glacier as glacier
from benchmarks.cost.cluster_gain_bucket import RequestLog, logged_bucket, sum_sizes
from ogive.core._runtime import progress
from ogive.core._storage import storage_of
from ogive.core._storage.paths import AnyPath, as_path
from ogive.store import _reading

WORKERS = 50
RECORDS = {"valley": (1, 1496), "decade": (10, 296), "quick": (0.5, 296)}
"""The years of each record, and the side of its images [px]: 187 and 37 cells, which fill no whole chunks."""
STEPS = {
    "reading previews": "previews",
    "reading and matching": "matching",
    "correcting": "cleaning",
    "estimating the mean map": "map",
    "computing the time series": "series",
    "summing up": "report",
    "drawing": "report",
}
"""The rows of the table, by the words with which a run begins a step. All other steps count as planning."""


class TaskClock(WorkerPlugin):
    """Keeps the CPU time of each task on a worker with one thread."""

    name = "task-clock"

    def __init__(self) -> None:
        self.seconds: dict[Any, float] = defaultdict(float)
        self.start = 0.0

    def transition(self, key: Any, start: str, finish: str, **_: Any) -> None:
        if finish == "executing":
            self.start = time.process_time()
        elif start == "executing":
            self.seconds[key] = time.process_time() - self.start


class Spells(SchedulerPlugin):
    """Groups tasks into spells of work. Between two spells the cluster is idle, because it waits for the client."""

    name = "spells"

    def __init__(self) -> None:
        self.spells: list[dict[Any, list[Any]]] = []
        self.unfinished: set[Any] = set()

    async def start(self, scheduler: Any) -> None:
        self.tasks = scheduler.tasks

    def transition(self, key: Any, start: str, finish: str, *_: Any, **__: Any) -> None:
        if finish == "waiting":
            if not self.unfinished:
                self.spells.append({})
            self.unfinished.add(key)
            self.spells[-1][key] = [task.key for task in self.tasks[key].dependencies]
        elif finish in ("memory", "erred", "forgotten"):
            self.unfinished.discard(key)


def read_usage() -> tuple[float, float]:
    """Return the CPU time of this process [s], and its peak of memory since the last call [GB]."""
    kilobytes = re.findall(r"VmHWM:\s*(\d+)", Path("/proc/self/status").read_text(encoding="utf-8"))[0]
    Path("/proc/self/clear_refs").write_text("5", encoding="utf-8")
    return time.process_time(), int(kilobytes) / 1e6


def time_spell(spell: dict[Any, list[Any]], seconds: dict[Any, float]) -> float:
    """Return the time that many workers would take for some tasks, which are given with their dependencies [s]."""
    ends: dict[Any, float] = {}
    for key in TopologicalSorter(spell).static_order():
        ends[key] = seconds[key] + max((ends[other] for other in spell[key]), default=0) if key in spell else 0
    return max(*ends.values(), sum(seconds[key] for key in spell) / WORKERS)


class Meter(progress._StepProgress):
    """Takes the place of a run's progress lines, and books what each step has used."""

    def __init__(self, client: Any, log: RequestLog | None) -> None:
        super().__init__()
        self.log = log
        self.requests: list[pd.DataFrame] = []
        self.client = client
        self.rows: dict[str, Counter[str]] = defaultdict(Counter)
        self.step = ""
        self.begin("", "")
        self.rows.clear()

    def begin(self, description: str, details: str) -> None:
        self._book()
        self.step = next((row for words, row in STEPS.items() if description.startswith(words)), "planning")
        self.client.run(glacier.use_model, self.step == "matching")
        self.client_start = time.process_time()

    def _book(self) -> None:
        client_cpu, client_peak = read_usage()
        ((worker_cpu, worker_peak),) = self.client.run(read_usage).values()
        (seconds,) = self.client.run(lambda dask_worker: dask_worker.plugins[TaskClock.name].seconds).values()
        spells = self.client.cluster.scheduler.plugins[Spells.name].spells
        if self.step:
            row = self.rows[self.step]
            in_client = client_cpu - self.client_start
            row["CPU s"] += in_client + worker_cpu - self.worker_start
            row["client s"] += in_client
            row[f"{WORKERS} workers s"] += in_client + sum(time_spell(spell, seconds) for spell in spells)
            row["tasks"] += sum(map(len, spells))
            row["client GB"] = max(row["client GB"], client_peak)
            row["worker GB"] = max(row["worker GB"], worker_peak)
        if self.log is not None:
            self._book_requests(self.log.read_new())
        spells.clear()
        self.worker_start = worker_cpu

    def _book_requests(self, requests: pd.DataFrame) -> None:
        if self.step:
            self.rows[self.step]["requests"] += len(requests)
            self.rows[self.step]["MB down"] += requests["bytes"].sum() / 1e6
            self.requests.append(requests.assign(step=self.step))


def measure(client: Any, log: RequestLog | None, run: Callable[[], Any]) -> pd.DataFrame:
    """Return the table of one run."""
    meter = Meter(client, log)
    token = progress._step_progress.set(meter)
    try:
        result = run()
        meter.begin("", "")
    finally:
        progress._step_progress.reset(token)
    table = pd.DataFrame(meter.rows).T
    is_peak = table.columns.str.endswith("GB")
    table.loc["all"] = table.max().where(is_peak, table.sum())
    table.attrs["speed"] = result.summary["Speed"]
    if log is not None:
        table.attrs["requests"] = pd.concat(meter.requests).to_csv(index=False)
    return table


def run_record(client: Any, log: RequestLog | None, folder: Path, output: AnyPath) -> pd.DataFrame:
    """Run the record that has the name of the output; its scenes lie in the folder."""
    name = output.name
    years, size = RECORDS[name]
    is_ice = glacier.find_ice(*np.indices((size, size)), size)
    source = glacier.write_scenes(folder / f"scenes of {name}", years, is_ice)
    outline = glacier.write_outline(folder / f"{name}.geojson", size)
    first = pd.Timestamp(glacier.LAST_YEAR + 1, 1, 1) - pd.DateOffset(months=round(12 * years))
    dates = f"{first:%Y-%m-%d}/{glacier.LAST_YEAR}"
    settings = {"source": source, "ice": outline, "output": output, "client": client, "progress": False}
    storage_of(output).clear()
    return measure(client, log, lambda: og.measure(outline, dates, **settings))


def run_update(client: Any, log: RequestLog | None, folder: Path, output: AnyPath) -> pd.DataFrame:
    """Add January to a finished run."""
    settings = json.loads((output / "run.json").read_text())
    first = settings["search"]["datetime"].split("/")[0]
    settings["search"]["datetime"] = f"{first}/{glacier.END:%Y-%m-%d}"
    file = folder / "update.json"
    file.write_text(json.dumps(settings | {"output": str(output)}))
    return measure(client, log, lambda: og.update(file, client=client, progress=False))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("runs", nargs="+", choices=[*RECORDS, "update"], help="an update extends the run before it")
    parser.add_argument("--keep", type=Path, help="a folder in which scenes, runs and lists of requests stay")
    parser.add_argument("--bucket", action="store_true", help="write the runs to a bucket")
    parser.add_argument("--uncached", action="store_true", help="let the worker keep nothing that it downloads")
    parser.add_argument("--json", type=Path, help="write the figures to this file")
    parser.add_argument("--against", type=Path, help="also print ratios to such a file, of another commit")
    arguments = parser.parse_args()
    if arguments.runs[0] == "update":
        parser.error("an update extends the run before it, so name that first")
    logging.getLogger("ogive").setLevel(logging.ERROR)
    cloudpickle.register_pickle_by_value(sys.modules[__name__])
    other = json.loads(arguments.against.read_text()) if arguments.against else {}

    figures = {}
    with ExitStack() as stack:
        scratch = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        folder = (arguments.keep or scratch).resolve()
        url, log = stack.enter_context(logged_bucket(scratch / "log")) if arguments.bucket else (folder, None)
        client = stack.enter_context(og.cluster.connect("local", workers=1))
        client.register_plugin(TaskClock())
        client.register_plugin(Spells())
        if arguments.uncached:
            client.run(setattr, _reading, "_CACHE_BYTES", 0)
        output = folder / "quick"
        if "quick" not in arguments.runs:
            run_record(client, None, folder, output)  # loads the code
        for name in arguments.runs:
            if name == "update":
                table = run_update(client, log, folder, output)
            else:
                output = as_path(url) / name
                table = run_record(client, log, folder, output)
            figures[name] = table.to_dict("index")
            print(f"\n{name}: {table.attrs['speed']}; the truth is {glacier.SPEED:.0f} m/yr")
            if log is not None:
                (folder / f"requests of {name}.csv").write_text(table.attrs.pop("requests"))
                stored = sum_sizes(str(output)) / 1e6
                ratio = table.loc["all", "MB down"] / stored
                print(f"{stored:.0f} MB are stored, and {ratio:.1f} times that downloaded")
            if name in other:
                table.loc["all, relative"] = table.loc["all"] / pd.Series(other[name]["all"])
            print(table.round(2).to_string(), flush=True)
    if arguments.json:
        arguments.json.write_text(json.dumps(figures, indent=1))


if __name__ == "__main__":
    main()
