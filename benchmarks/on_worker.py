"""What a worker of Dask costs beside a thread of the user's own process: `python benchmarks/on_worker.py`."""

import os
import sys
from collections.abc import Iterator
from typing import Any

import cases
import from_files
import report
from report import Limit, Row, Table
from speed import Setting

import ogive as og

SPEED = "of a thread"
report.FORMATS.update({"CPU-s": ".2f", "system s": ".2f"})


def on_worker(setting: Setting, size: int) -> Table:
    """The pair of `from_files.one_pair`, matched by both in turn."""

    def clocks(client: Any) -> os.times_result:
        return os.times() if client is None else next(iter(client.run(os.times).values()))

    with from_files.scenes(setting, size) as (items, folder), og.cluster.connect("local", workers=1) as cluster:
        cube, places = og.open_cube(items), {"thread": None, "worker": cluster}
        velocity = og.track(cube, og.make_pairs(cube), from_files.KERNEL)
        turns: dict[str, list[tuple[float, float]]] = {name: [] for name in places}
        for turn in range(setting.repeats):
            for name, client in places.items():
                start = clocks(client)
                og.write(velocity, folder / f"{name}-{turn}.zarr", client=client, workers=1, progress=False)
                end = clocks(client)
                turns[name].append((end.user + end.system - start.user - start.system, end.system - start.system))
    thread, worker = (dict(zip(("CPU-s", "system s"), min(seconds), strict=True)) for seconds in turns.values())
    worker[SPEED] = thread["CPU-s"] / worker["CPU-s"]
    about = f"A pair of {size} x {size} px. The time of the process that matches; the first turn loads its code."
    return Table("On a worker", about, [Row("thread", thread), Row("worker", worker, [Limit(SPEED, 0.9)])])


def tables(quick: bool) -> Iterator[Table]:
    """A quarter of a tile, or one block."""
    yield on_worker(Setting(cases.pair_of("P1"), repeats=2 if quick else 6), 512 if quick else 5490)


if __name__ == "__main__":
    sys.exit(report.program(__doc__, tables, lambda _: iter(()), None))
