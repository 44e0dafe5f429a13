"""Whole runs and updates that are killed or meet a full disk, while a notebook reads their results."""

import logging
import random
import resource
import signal
import tempfile
import time
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import dask
import xarray as xr

import ogive as og
from ogive import run
from ogive.core._storage import lock, storage_of
from ogive.core._storage._ledger import digest
from ogive.core._storage.objects import copy_all
from ogive.errors import StoreError
from ogive.run.config import MAP, SERIES, VELOCITY

from ..buckets import bucket_server
from ..runs import answer_only, counted_run, run_file
from . import Row, trials
from .worlds import Fork, isolated

SCENES = ["2021-07-01", "2021-07-06", "2021-07-11", "2021-07-21", "2021-07-26"]
NEW_SCENE = "2021-07-16"
"""Its pairs lie between the old ones, so an update moves those."""
STORES = (VELOCITY, MAP, SERIES)
_FAULTS = ("killed", "disk full", "done before the fault")
_ENDS = ("folder: identical", "bucket: identical")

Versions = dict[str, dict[str, str]]
"""For each store, "old" or "new" by the checksum of its values."""


def disturbed_runs(short: bool, seed: int) -> Row:
    """The first run in a folder or a bucket."""
    good = ("read new", "not there yet")
    return _make_row("run", "a reader gets a finished result or an error", good, (1, 0) if short else (16, 2), seed)


def disturbed_updates(short: bool, seed: int) -> Row:
    """An update that adds one scene."""
    good = ("read old", "read new", "open it again", "different ages noticed")
    return _make_row("update", "each result opens whole, old or new", good, (2, 0) if short else (24, 4), seed)


def _make_row(command: str, wanted: str, good: tuple[str, ...], counts: tuple[int, int], seed: int) -> Row:
    found: list[list[str]] = []
    start = time.perf_counter()
    for count, server in ((counts[0], nullcontext("")), (counts[1], bucket_server())):
        if count:
            with tempfile.TemporaryDirectory() as folder, server as url:
                found += isolated("support.chaos.runs:disturb_often", command, folder, url, count, seed)
    fault = f"{command} killed or disk full at a random moment, a reader beside it"
    wanted += "; same line finishes it"
    row = trials(fault, wanted, len(found), seed, found.__getitem__, (*good, *_FAULTS, *_ENDS))
    return replace(row, seconds=time.perf_counter() - start)


def disturb_often(command: str, folder: str, url: str, count: int, seed: int) -> list[list[str]]:
    """Trials in a folder, or in a bucket where there is a URL; needs an interpreter that has no threads yet."""
    lock.HEARTBEAT_INTERVAL_S = 1.0
    dask.config.set(scheduler="synchronous")
    logging.getLogger("ogive").setLevel(logging.CRITICAL)
    draw = random.Random(seed)
    output = f"{url or folder}/{command}"
    stop = Path(folder, "stop")

    def configure(scenes: list[str], output: str) -> run.RunConfig:
        return run.load(run_file(Path(folder), scenes, output=output, workers=1, stable={"find": False}))

    _call(run.run, configure(SCENES, f"{folder}/warm"))  # here, so that every child has what this loads
    line = partial(_call, run.run, configure(SCENES, output))
    versions: Versions = {name: {} for name in STORES}
    if command == "update":
        Fork(line).result()
        versions = {name: {checksum: "old"} for name, checksum in Fork(partial(_hash_all, output)).result().items()}
        line = partial(_call, og.update, configure([*SCENES, NEW_SCENE], output))
    Fork(partial(_copy, output, f"{output}-before")).result()
    start = time.perf_counter()
    Fork(line).result()
    needed = time.perf_counter() - start
    whole = Fork(partial(_list_stores, output)).result()
    for name, checksum in Fork(partial(_hash_all, output)).result().items():
        versions[name][checksum] = "new"

    found = []
    for number in range(count):
        Fork(partial(_copy, f"{output}-before", output)).result()
        stop.unlink(missing_ok=True)
        reader = Fork(partial(_read_until, stop, output, versions))
        try:
            outcome = [_disturb(Fork(line), draw.uniform(0, needed), fills_disk=not url and number % 2 == 1)]
            outcome += Fork(partial(_look_once, output, versions)).result()
            Fork(line).result()
        finally:
            stop.touch()
        outcome += reader.result()
        is_same = Fork(partial(_list_stores, output)).result() == whole
        outcome.append(f"{'bucket' if url else 'folder'}: {'identical' if is_same else 'DIFFERENT'}")
        found.append(sorted(set(outcome)))
    return found


def _call(command: Callable[..., Any], config: run.RunConfig) -> None:
    with counted_run(), answer_only():
        command(config, progress=False)


def _disturb(child: Fork, delay: float, *, fills_disk: bool) -> str:
    """Kill a child after a delay, or let it write no further byte; say how it ended."""
    time.sleep(delay)
    if fills_disk and hasattr(resource, "prlimit"):
        resource.prlimit(child.pid, resource.RLIMIT_FSIZE, (0, 0))
    else:
        child.kill(signal.SIGKILL)
    answer = child.end()
    if answer is None:
        return "killed"
    if "error" not in answer:
        return "done before the fault"
    return "disk full" if "cannot be written" in answer["text"] else f"UNCLEAR: {answer['text']}"


def _read_until(stop: Path, output: str, versions: Versions) -> list[str]:
    """Open the results again and again, and read each dataset both at once and much later."""
    outcomes = set()
    held: dict[str, tuple[xr.Dataset, str]] = {}
    while not stop.exists():
        for name in STORES:
            dataset, outcome = _open_and_read(f"{output}/{name}", versions[name])
            outcomes.add(outcome)
            if dataset is not None and outcome.startswith("read"):
                earlier, at_first = held.setdefault(name, (dataset, outcome))
                later = _read(earlier, versions[name])
                outcomes.add(later if later in (at_first, "open it again") else f"CHANGED: {at_first}, {later}")
            time.sleep(0.05)
    return sorted(outcomes)


def _look_once(output: str, versions: Versions) -> list[str]:
    """Read what a stopped command has left. ogive must warn exactly if the results are of different ages."""
    with mock.patch.object(logging.getLogger("ogive"), "warning") as warning:
        outcomes = {_open_and_read(f"{output}/{name}", versions[name])[1] for name in STORES}
    is_mixed = {"read old", "read new"} <= outcomes
    if is_mixed != ("is older than" in str(warning.call_args_list)):
        outcomes.add("WRONG ABOUT AGES")
    elif is_mixed:
        outcomes.add("different ages noticed")
    return sorted(outcomes)


def _open_and_read(path: str, ages: dict[str, str]) -> tuple[xr.Dataset | None, str]:
    try:
        dataset = og.open_velocity(path)
    except StoreError as error:
        return None, f"REFUSED: {error}" if "old" in ages.values() else "not there yet"
    return dataset, _read(dataset, ages)


def _read(dataset: xr.Dataset, ages: dict[str, str]) -> str:
    try:
        return f"read {ages.get(_hash(dataset), 'A MIXTURE')}"
    except StoreError as error:
        return "open it again" if "open it again" in str(error) else f"UNCLEAR: {error}"


def _hash(dataset: xr.Dataset) -> str:
    names = ("vx", "vy", "vx_error", "flag", *dataset["vx"].dims)
    return digest(b"".join(dataset[name].values.tobytes() for name in names))


def _hash_all(output: str) -> dict[str, str]:
    return {name: _hash(og.open_velocity(f"{output}/{name}")) for name in STORES}


def _list_stores(output: str) -> list[str]:
    """Return the names of all stores, drafts and ledgers, and one checksum of the stores' objects."""
    storage = storage_of(output)
    keys = [key for key in storage.objects() if ".zarr" in key and not key.endswith(".partial")]
    checksum = digest("".join(key + digest(storage.get(key)) for key in keys if ".zarr/" in key).encode())
    return [*sorted({key.split("/")[0] for key in keys if ".lock" not in key}), checksum]


def _copy(source: str, target: str) -> None:
    storage_of(target).clear()
    copy_all(storage_of(source), storage_of(target), storage_of(source).objects())
