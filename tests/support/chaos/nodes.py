"""Whole runs on a cluster with a bad node, and with one that is taken back again and again."""

import logging
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from threading import Event
from typing import Any
from unittest import mock

import ogive as og
from ogive.track import blocks

from .. import ROOT, nodes
from ..runs import answer_only
from ..same_arrays import find_differences, read_arrays
from . import Row
from .worlds import isolated

MAX_RATIO = 1.6
"""Of the times with and without the faults. The bad worker alone, one of four, makes it 1.33."""


def bad_nodes(short: bool, seed: int) -> Row:
    """The sample, in small blocks. They pause, so that four workers act as on four machines."""
    start = time.perf_counter()
    pause_s, life_s = (0.2, 8.0) if short else (2.0, 30.0)
    with tempfile.TemporaryDirectory() as folder:
        found = isolated("support.chaos.nodes:compare_runs", folder, pause_s, life_s)
    outcomes = Counter({"DIFFERENT" if found["differences"] else "identical": 1})
    outcomes.update({"replaced": found["n_replaced"], "named": len(found["named"])})
    is_met = not found["differences"] and found["n_replaced"] > 0 and found["named"] == [found["bad"]]
    if not short:
        outcomes[f"{found['seconds'][1]:.0f} s for {found['seconds'][0]:.0f} s"] = 1
        is_met = is_met and found["seconds"][1] <= MAX_RATIO * found["seconds"][0]
    fault = f"one worker of four always fails, and another is replaced every {life_s:g} s"
    wanted = f"the same values in {MAX_RATIO} times the time; only the bad worker is named, and once"
    return Row(fault, 1, outcomes, wanted, is_met, time.perf_counter() - start, seed)


def compare_runs(folder: str, pause_s: float, life_s: float) -> dict[str, Any]:
    """Run the sample on four sound workers, and then with the faults."""
    config = og.run.load(og.sample(Path(folder, "sample"), progress=False).folder / "run.yaml")
    os.environ |= {nodes.PAUSE_S: str(pause_s), "PYTHONPATH": str(ROOT / "tests")}
    found: dict[str, Any] = {"seconds": []}
    for name in ("sound", "bad"):
        with ExitStack() as stack:
            client = stack.enter_context(_start_cluster())
            address, stop = client.scheduler.address, Event()
            for number in range(3):
                stack.enter_context(_start_worker(address, number, is_bad=name == "bad" and number == 0))
            pool = stack.enter_context(ThreadPoolExecutor(1))
            replacing = pool.submit(_replace_often, address, life_s if name == "bad" else None, stop)
            stack.callback(stop.set)
            client.wait_for_workers(4, timeout=240)
            found["bad"] = next(a for a, info in client.scheduler_info(-1)["workers"].items() if info["name"] == 0)
            warning = stack.enter_context(mock.patch.object(logging.getLogger("ogive"), "warning"))
            start = time.perf_counter()
            with mock.patch.multiple(blocks, BATCH=1, _MULTIPASS_TILE_PIXELS=256), answer_only():
                og.run.run(config.model_copy(update={"output": f"{folder}/{name}"}), client=client, progress=False)
            found["seconds"].append(time.perf_counter() - start)
    texts = [call.args[0] % call.args[1:] for call in warning.call_args_list]
    found["named"] = [text.split()[0] for text in texts if " gets no block: " in text]
    found["n_replaced"] = replacing.result()
    found["differences"] = find_differences(*(read_arrays(Path(folder, name)) for name in ("sound", "bad")))
    return found


@contextmanager
def _start_cluster() -> Iterator[Any]:
    from distributed import Client, LocalCluster

    options = {"n_workers": 0, "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0", "silence_logs": 50}
    with LocalCluster(**options) as cluster, Client(cluster) as client:  # type: ignore[no-untyped-call]
        yield client


@contextmanager
def _start_worker(scheduler: str, number: int, *, is_bad: bool = False) -> Iterator[None]:
    command = [
        sys.executable,
        "-m",
        "dask",
        "worker",
        scheduler,
        "--name",
        str(number),
        "--nthreads",
        "1",
        "--no-nanny",
    ]
    command += ["--host", "127.0.0.1", "--dashboard-address", "127.0.0.1:0", "--preload", nodes.__name__]
    environment = os.environ | ({nodes.IS_BAD: "yes"} if is_bad else {})
    with subprocess.Popen(command, env=environment, stderr=subprocess.DEVNULL) as process:
        try:
            yield
        finally:
            process.kill()


def _replace_often(scheduler: str, life_s: float | None, stop: Event) -> int:
    """Keep one worker running, and kill it at the end of each life; return how often."""
    n_replaced = 0
    while True:
        with _start_worker(scheduler, 3 + n_replaced):
            if stop.wait(life_s):
                return n_replaced
        n_replaced += 1
