"""The time and memory of each operation, and their growth with ten times the cells or the pairs; Linux only.

    python -m benchmarks.cost.operations [NAME ...] [--interfaces python,cli,cluster] [--csv FILE]

The calls are those of `tests/public_calls.py`, which has one for each public function that takes a dataset. Their
glacier is stretched and observed for longer here. Python gets its inputs in memory. The cluster gets its velocities
from stores. Commands are whole processes, with their imports.

Seconds are CPU time, of the client and the worker together. Memory is the peak above that before the call; below 20 MB
it is mostly noise.
"""

import argparse
import ctypes
import gc
import logging
import os
import subprocess
import sys
import tempfile
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import distributed
import geopandas as gpd
import numpy as np
import pandas as pd
import psutil
import shapely
import xarray as xr
from matplotlib.figure import Figure

import ogive as og
import public_calls

SIZES = {"small": (3, 3), "cells": (30, 3), "pairs": (3, 30)}
"""The width of the images and the number of dates, as multiples of those in the tests. Small are 1,863 cells."""
STORED = ("raw", "velocity", "series", "months", "mosaic")
"""The inputs that the cluster and the commands read from stores."""
COMMANDS = {
    "items": "items scenes -o {out}.json",
    "explain": "explain run.yaml",
    "run": "run run.yaml",
    "report": "report run",
    "status": "status velocity.zarr",
    "verify": "verify velocity.zarr",
    "invert": "invert velocity.zarr -o {out}.zarr",
    "export tif": "export series.zarr {out}.tif",
    "export nc": "export velocity.zarr {out}.nc",
    "export zarr": "export velocity.zarr {out}.zarr",
    "areas": "areas series.zarr ice.gpkg -o {out}.csv",
    "change": "change series.zarr 1990-06 1990-08 --map {out}.tif",
}
RUN_FILE = """
search: {source: scenes}
pairs: {days: [5, 45]}
stable: {ice: ice.gpkg}
output: run
"""
LAUNCHER = """
import resource, subprocess, sys
subprocess.run(sys.argv[1:], check=True)
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(usage.ru_utime + usage.ru_stime, usage.ru_maxrss / 1000)
"""
Cost = tuple[float, float]
"""CPU seconds and megabytes."""


def tabulate_cells(inputs: SimpleNamespace, _: Path) -> pd.DataFrame:
    """Average many outlines, as of an inventory: a square of 3 x 3 cells around each fourth cell."""
    x, y = np.meshgrid(inputs.series["x"][::2], inputs.series["y"][::2])
    squares = shapely.box(x - 120, y - 120, x + 120, y + 120).ravel()
    return og.areas.table(inputs.series, gpd.GeoSeries(squares, crs=32632))


CALLS = {**public_calls.CALLS, "table of many outlines": tabulate_cells}


@contextmanager
def make_inputs(folder: Path, width: int, repeats: int) -> Iterator[SimpleNamespace]:
    """Yield the inputs of all calls, and save those of the commands in a folder."""
    rows, columns = public_calls.SHAPE
    period = public_calls.DAYS[-1] + public_calls.DAYS[1]
    days = [day + period * k for k in range(repeats) for day in public_calls.DAYS]
    ice = public_calls.ICE.assign(geometry=public_calls.ICE.scale(width, 1, origin=(public_calls.LEFT, 0)))
    with mock.patch.multiple(public_calls, SHAPE=(rows, columns * width), DAYS=days, ICE=ice):
        (folder / "scenes").mkdir(parents=True)
        public_calls.write_scenes(folder / "scenes")
        inputs = public_calls.run_steps(folder / "scenes")
        for name in STORED:
            og.write(getattr(inputs, name).chunk(), folder / f"{name}.zarr", progress=False)
        ice.to_file(folder / "ice.gpkg")
        (folder / "run.yaml").write_text(RUN_FILE, encoding="utf-8")
        yield inputs


def finish(call: Callable[[SimpleNamespace, Path], Any], inputs: SimpleNamespace) -> None:
    """Make a call, and compute or draw its result."""
    with tempfile.TemporaryDirectory() as folder:
        result = call(inputs, Path(folder))
        if isinstance(result, Figure | xr.Dataset | xr.DataArray):
            public_calls.content(result)


def read_status(pid: int, field: str) -> float:
    """Return the present (VmRSS) or the peak (VmHWM) memory of a process [MB]."""
    lines = Path(f"/proc/{pid}/status").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field)) / 1000


def measure(call: Callable[[], Any], pids: list[int]) -> Cost:
    """Return what a call costs in some processes."""
    gc.collect()
    ctypes.CDLL(None).malloc_trim(0)
    for pid in pids:
        Path(f"/proc/{pid}/clear_refs").write_text("5", encoding="ascii")  # forget the peak

    def read(field: str) -> Any:
        return np.sum([(sum(psutil.Process(pid).cpu_times()[:2]), read_status(pid, field)) for pid in pids], axis=0)

    before = read("VmRSS")
    call()
    seconds, megabytes = read("VmHWM") - before
    return seconds, megabytes


def run_command(arguments: str, folder: Path) -> Cost:
    """Return what a command costs. A small process starts it, because a child inherits the peak of its parent."""
    command = [sys.executable, "-c", LAUNCHER, Path(sys.executable).with_name("ogive"), *arguments.split()]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"ogive {arguments} has failed:\n{done.stderr}")
    seconds, megabytes = map(float, done.stdout.splitlines()[-1].split())
    return seconds, megabytes


def time_calls(names: list[str], inputs: SimpleNamespace, pids: list[int], *, warm_up: bool) -> dict[str, Cost]:
    costs = {}
    for name in names:
        call = partial(finish, CALLS[name], inputs)
        if warm_up:  # imports and compiled code
            call()
        costs[name] = measure(call, pids)
        print(f"{name}: {costs[name][0]:.2f} s, {costs[name][1]:.0f} MB", file=sys.stderr)
    return costs


def time_on_cluster(names: list[str], inputs: SimpleNamespace, folder: Path, *, warm_up: bool) -> dict[str, Cost]:
    stored = SimpleNamespace(**vars(inputs) | {name: og.open_velocity(folder / f"{name}.zarr") for name in STORED})
    with distributed.Client(n_workers=1, threads_per_worker=2, dashboard_address=None, host="127.0.0.1") as client:
        pids = [os.getpid(), *client.run(os.getpid).values()]
        return time_calls(names, stored, pids, warm_up=warm_up)


def tabulate(costs: dict[tuple[str, str, str], Cost]) -> pd.DataFrame:
    """Return a row for each interface and operation, the slowest on a large input first."""
    table = pd.DataFrame(costs, ["s", "MB"]).T.unstack()
    table.columns = [f"{unit}, {size}" for unit, size in table.columns]
    for size in list(SIZES)[1:]:
        table[f"x s, {size}"] = table[f"s, {size}"] / table["s, small"].clip(lower=0.01)
        table[f"x MB, {size}"] = table[f"MB, {size}"].clip(lower=20) / table["MB, small"].clip(lower=20)
    return table.iloc[np.argsort(-table[["s, cells", "s, pairs"]].max(axis=1).to_numpy())]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NAME", help="operations or commands; default: all")
    parser.add_argument("--interfaces", default="python,cli,cluster")
    parser.add_argument("--csv", type=Path, metavar="FILE", help="also write the table to this file")
    arguments = parser.parse_args()
    names, commands = ([n for n in known if n in (arguments.names or known)] for known in (CALLS, COMMANDS))
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    costs = {}
    for size, multiples in SIZES.items():
        with tempfile.TemporaryDirectory() as scratch, make_inputs(Path(scratch), *multiples) as inputs:
            folder = Path(scratch)
            measured = {}
            if "python" in arguments.interfaces:
                measured["python"] = time_calls(names, inputs, [os.getpid()], warm_up=size == "small")
            if "cluster" in arguments.interfaces:
                measured["cluster"] = time_on_cluster(names, inputs, folder, warm_up=size == "small")
            if "cli" in arguments.interfaces:
                lines = {name: COMMANDS[name].format(out=f"out{k}") for k, name in enumerate(commands)}
                measured["cli"] = {name: run_command(line, folder) for name, line in lines.items()}
        costs |= {(way, name, size): cost for way, rows in measured.items() for name, cost in rows.items()}
        print(f"{size}: {dict(inputs.velocity['vx'].sizes)}", flush=True)
    table = tabulate(costs)
    print(table.round(2).to_string())
    if arguments.csv:
        table.to_csv(arguments.csv)


if __name__ == "__main__":
    main()
