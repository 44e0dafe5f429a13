"""A full tile of Sentinel-2 over HTTP: the most memory of the process, with one pair and with forty.

`python -m benchmarks.matching.full_tile` takes as long as 330 times the first row of "From files to a store",
and 2 GB of disk;
`--share 0.1` ends each job of forty pairs after a tenth of its blocks.
"""

import argparse
import multiprocessing
import os
import re
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

import numpy as np
import pystac

import ogive as og
from benchmarks import report
from benchmarks.matching import cases, fetching, from_files, speed
from benchmarks.report import Limit, Row, Table
from ogive.errors import CancelledError

JOBS = {"1 pair": (2, 1, 1), "40 pairs of 10 scenes": (10, 9, 40), "40 pairs of 41 scenes": (41, 1, 40)}
"""Scenes, how many of them a pair may reach ahead, and pairs."""
report.FORMATS.update({"peak GB": ".2f", "explain GB": ".2f"})


def repeated(pair: Sequence[pystac.Item], count: int, size: int) -> list[pystac.Item]:
    """Scenes that show the two images of a pair in turn, each under a name of its own."""

    def link(k: int, key: str, path: Path, _: Any) -> None:
        if not path.exists():
            os.link(pair[k % 2].assets[key].href, path)

    return from_files.listed(Path(pair[0].assets["nir"].href).parent, count, (size, size), link)


def measured(items: Sequence[pystac.Item], reach: int, count: int, path: Path, share: float) -> dict[str, float]:
    """One job in one thread of this process, which has done nothing else."""
    cube = og.open_cube(items)
    pairs = og.make_pairs(cube, days=(5, from_files.EVERY * reach + 5)).iloc[:count]
    velocity = og.track(cube, pairs, from_files.KERNEL)
    cost, points = og.explain(velocity, workers=1), list[int]()

    def watch(row: dict[str, Any] | None) -> None:
        if row is not None:
            points.append(int(np.prod([stop - start for start, stop in row["span"].values()])))
        if len(points) > share * cost.blocks:
            raise CancelledError("enough blocks")

    start = time.process_time()
    with suppress(CancelledError):
        og.write(velocity, path, workers=1, progress=False, watch=watch)
    (peak,) = re.findall(r"VmHWM:\s*(\d+) kB", speed.MEMORY.read_text())
    return {
        "blocks done": len(points) / cost.blocks,
        "points/s": sum(points) / (time.process_time() - start),
        "explain GB": cost.worker_gigabytes,
        "peak GB": 1024 * int(peak) / 1e9,
    }


def table(size: int, share: float) -> Table:
    """Each job in a new process."""
    rows = []
    with from_files.scenes(speed.Setting(cases.cut(cases.pair_of("P1"), 1024), 1), size) as (pair, folder):
        for name, (scenes, reach, count) in JOBS.items():
            items, part = repeated(pair, scenes, size), 1.0 if count == 1 else share
            with (
                fetching.served(items, fetching.LATENCY) as (remote, server),
                ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process,
            ):
                figures = process.submit(measured, remote, reach, count, folder / f"{name}.zarr", part).result()
            figures |= {fetching.FETCHED: fetching.times_fetched(server, items)} if part == 1 else {}
            rows.append(Row(name, figures, [Limit("peak GB", high=min(2.0, round(figures["explain GB"], 2)))]))
    return Table("A full tile", f"{size} x {size} px over HTTP, chip 32, R 8, step 12, one thread, CPU time.", rows)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--size", type=int, default=10980, help="pixels along a side")
    parser.add_argument("--share", type=float, default=1.0, help="of the blocks of forty pairs")
    given = parser.parse_args()
    print(report.printed(table(given.size, given.share)))
