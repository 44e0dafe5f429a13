"""A long run over an archive far away: how much longer it takes where requests fail than where none does.

Windows are of real size, so that reading and matching both count. The server answers 100 ms after each request, with
and without faults; the runs take turns, because other work on the machine slows them, too.
"""

import statistics
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pystac
from affine import Affine
from dask.system import CPU_COUNT
from odc.geo.geobox import GeoBox

from ogive import options, store
from ogive.cube import open_cube
from ogive.kernels import NCC
from ogive.track import track
from ogive.track.pairs import make_pairs

from ..servers import Faults, remote_range_server
from ..synthetic.stores import contents
from . import Row
from .archive import GRID, KERNEL, QUICK, scenes, served

MOST = 1.1
"""How many times as long the run may take."""
BAD = Faults(0.06, ("503", "429") * 5 + ("reset", "short"), latency=0.1, retry_after=1, stall=60.0)
"""5 % of 503 and 429, 1 % of cut connections, and an answer that pauses for a minute."""


@dataclass(frozen=True)
class _Job:
    """What is computed, and against which faults."""

    grid: GeoBox
    kernel: NCC
    tile: int
    batch: int
    count: int
    turns: int
    bad: Faults
    options: dict[str, float]


_LONG = _Job(
    GeoBox((2560, 5120), Affine(10, 0, 600000, 0, -10, 5100000), "EPSG:32632"),
    NCC(step=16),
    32,
    1,
    5,
    3,
    replace(BAD, stall_at=25),
    {},
)
"""50 tiles of 512 px, 10 pairs of 5 scenes, one pair a block: 500 blocks, and some 40 requests."""
_SHORT = _Job(GRID, KERNEL, 16, 1, 2, 2, replace(BAD, latency=0.01, stall=30.0, stall_at=6), QUICK)
"""4 blocks."""


def bad_archive(short: bool, seed: int) -> Row:
    """500 blocks from local files, then in turns from a healthy and a bad server; in short from a bad one alone."""
    start, job = time.perf_counter(), _SHORT if short else _LONG
    outcomes: Counter[str] = Counter()
    took: dict[str, list[float]] = {"healthy": [], "bad": []}
    with tempfile.TemporaryDirectory() as name, options.using(**job.options):
        folder = Path(name)
        items = scenes(folder, job.count, job.grid, 128 if short else 512)
        _run(job, items, "", folder / "local.zarr")
        expected = contents(folder / "local.zarr")
        for turn in range(job.turns):
            # The pause comes before an answer, and in the next turn in its middle.
            bad = replace(job.bad, seed=seed + turn, begun=turn % 2 == 1)
            for kind in ("bad",) if short else ("healthy", "bad"):
                path = folder / f"{kind}{turn}.zarr"
                with remote_range_server(folder, faults=bad if kind == "bad" else Faults(latency=bad.latency)) as log:
                    took[kind].append(_run(job, items, log.url, path))
                outcomes["identical" if contents(path) == expected else "DIFFERENT"] += 1
                outcomes["a request failed"] += sum(log.faults.values())
                outcomes["stalled"] += log.faults.get("stall", 0)
    if short:
        wanted, quick = "no waiting for the stalled answer", max(took["bad"]) < job.bad.stall
    else:
        ratio = statistics.median(took["bad"]) / statistics.median(took["healthy"])
        wanted, quick = f"at most {MOST} times as long as without faults", ratio <= MOST
        outcomes[f"{ratio:.2f} times as long"] = 1
    met = quick and outcomes["DIFFERENT"] == 0 and outcomes["stalled"] == job.turns
    fault = "100 ms latency, 5 % 503 and 429, 1 % cut connections, a stall of 60 s"
    trials = sum(map(len, took.values()))
    return Row(fault, trials, outcomes, f"the bytes of local files, {wanted}", met, time.perf_counter() - start, seed)


def _run(job: _Job, items: list[pystac.Item], url: str, path: Path) -> float:
    """Write the velocity of all pairs; how long that took [s]."""
    cube = open_cube(served(items, url), "nir")
    lazy: Any = track(cube, make_pairs(cube), job.kernel, tile=job.tile, batch=job.batch)
    start = time.perf_counter()
    # Twice the cores: while one thread waits for pixels, another one matches.
    store.write(lazy, path, progress=False, workers=2 * CPU_COUNT)
    return time.perf_counter() - start
