"""How far it scales: `python -m benchmarks.cost.scale` runs 100 000 blocks through a real scheduler.

First the measurements (`scale_run`): seconds of real blocks, what a task costs the client, and a run of blocks that
only sleep, in a hundredth of their time. Then, from these figures, what breaks first. CPU figures are those of the
machine. It takes a quarter of an hour of CPU.

`python -m benchmarks.cost.scale memory` shows only the scheduler's memory along 20 000 blocks, in four minutes of CPU.
"""

import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import mean

from benchmarks import report
from benchmarks.cost import scale_run
from benchmarks.cost.scale_run import Run, Work
from benchmarks.report import Limit, Row, Table

SHARE = 0.01
"""Of their time that blocks sleep."""
SCENES = 20
"""Of the simulated run's cube, whose area is as large as the number of blocks wants."""
WIDE_PX = 130 * 1024
SPAN = (5.0, 95.0)
MAX_GROWTH_MB = 50
"""Growth of a scheduler that counts as flat; the graphs of the blocks weigh 180 MB."""
report.FORMATS.update(
    dict.fromkeys(("blocks", "done", "workers", "held", "may hold", "bytes/row"), ",.0f")
    | dict.fromkeys(("scheduler ms", "client ms", "worker ms", "wall ms", "row ms", "ms/task"), ".2f")
    | dict.fromkeys(("start MB", "end MB", "client MB", "scheduler MB", "task kB"), ",.0f")
    | dict.fromkeys(("first s", "listing s", "s/block", "bytes/cell"), ".1f")
)


def recorded(seconds: Sequence[float], stored: float) -> Table:
    """Real blocks."""
    figures = {"blocks": len(seconds), "s/block": mean(seconds), "bytes/cell": stored}
    return Table(
        "Real blocks", "Two batches of 32 pairs on 2 x 2 tiles, a quarter under clouds.", [Row("recorded", figures)]
    )


def tasks(quick: bool) -> tuple[Table, Work]:
    """What a task costs the client, as pairs and scenes grow; the last is that of the long run."""
    cases: list[tuple[int, tuple[float, float]]] = [(20, (5, 40)), (20, (5, 400))]
    if not quick:
        cases = [(46, (5, 400)), (91, (5, 400)), (365, (5, 100)), (365, (5, 400)), (365, (5, 4000))]
    rows = []
    for scenes, days in cases:
        work = scale_run.client_work(scale_run.lazy_velocity(scenes, days))
        figures = {
            "blocks": work.blocks,
            "ms/task": 1e3 * work.each,
            "task kB": work.task_bytes / 1e3,
            "first s": work.first,
            "client MB": work.held_bytes / 1e6,
        }
        rows.append(Row(f"{scenes} scenes, {days[0]:.0f}-{days[1]:.0f} d", figures))
    return Table("Tasks", "The graph of one block, culled and pickled, on a tile of 110 km.", rows), work


def runs(counts: Sequence[int], workers: int, seconds: Sequence[float]) -> tuple[Table, Run]:
    """Runs of blocks that sleep; the last one too as it was taken."""
    velocity = scale_run.lazy_velocity(SCENES, SPAN, WIDE_PX)
    rows = []
    for count in counts:
        with tempfile.TemporaryDirectory(prefix="ogive-scale-") as folder:
            made = scale_run.copied_tasks(velocity)
            run = scale_run.simulate(count, workers, made, seconds, Path(folder))
        each = 1e3 / count
        figures = {
            "done": run.done,
            "wall ms": each * run.wall,
            "scheduler ms": each * run.scheduler,
            "client ms": each * run.client,
            "worker ms": each * run.workers,
            "start MB": run.memory[0],
            "end MB": run.memory[-1],
            "held": run.held,
            "may hold": run.bound,
            "task kB": run.task_bytes / 1e3,
            "listing s": run.listing,
            "row ms": each * run.listing,
            "bytes/row": run.ledger_bytes / count,
        }
        rows.append(Row(f"{count:,} blocks", figures, [Limit("done", count, count), Limit("held", high=run.bound)]))
    return Table("Runs", f"{workers} threads; milliseconds of CPU for each block.", rows), run


def memory(quick: bool) -> Iterator[Table]:
    """Yield the scheduler's memory along one run of blocks that take no time."""
    count, workers = (200, 8) if quick else (20_000, 48)
    _, run = runs([count], workers, [0.0])
    step = count // scale_run.SAMPLES
    rows = [Row(f"after {k * step:,} blocks", {"scheduler MB": run.memory[k - 1]}) for k in (1, 5, 10, 15)]
    limit = Limit("scheduler MB", high=run.memory[0] + MAX_GROWTH_MB)
    rows.append(Row(f"after {count:,} blocks", {"scheduler MB": run.memory[-1]}, [limit]))
    about = f"Dask's defaults; {workers // scale_run.THREADS} workers; tasks of {run.task_bytes / 1e3:.0f} kB."
    yield Table("Memory of the scheduler", about, rows)


def breaks(work: Work, run: Run, seconds: float) -> Table:
    """Where what was measured meets a bound, the first to do so first."""
    client, scheduler = work.each + run.client / run.blocks, run.scheduler / run.blocks
    in_workers = {
        "client busy": seconds / client,
        "scheduler busy": seconds / scheduler,
    }
    in_blocks = {
        "client of 8 GB full of keys": 8e9 / work.held_bytes * work.blocks,
        "client a day with handing out": 86400 / client,
        "a minute to read the ledger": 60 / (run.listing / run.blocks),
    }
    rows = [Row(name, {"workers": n}) for name, n in sorted(in_workers.items(), key=lambda kv: kv[1])]
    rows += [Row(name, {"blocks": n}) for name, n in sorted(in_blocks.items(), key=lambda kv: kv[1])]
    about = f"Workers of one thread with blocks of {seconds:.0f} s; tasks of {work.task_bytes / 1e3:.0f} kB."
    return Table("What breaks first", about, rows)


def tables(quick: bool) -> Iterator[Table]:
    """Yield the measurements, and what follows from them."""
    seconds: Sequence[float] = scale_run.RECORDED
    if not quick:
        seconds, stored = scale_run.record()
        yield recorded(seconds, stored)
    table, work = tasks(quick)
    yield table
    short = [SHARE * s for s in seconds]
    counts, workers = ((200,), 8) if quick else ((1000, 10_000, 100_000), 64)
    table, run = runs(counts, workers, short)
    yield table
    yield breaks(work, run, mean(seconds))


def notes(quick: bool) -> Iterator[str]:
    """What the tables leave out."""
    if quick:
        yield "A quick run: it shows that everything works, its milliseconds mean little."
    yield f"In the runs one graph serves {scale_run.COPIES} blocks; the client's work on graphs is the table of tasks."


if __name__ == "__main__":
    if sys.argv[1:2] == ["memory"]:
        sys.exit(report.program(__doc__, memory, notes, sys.argv[2:]))
    sys.exit(report.program(__doc__, tables, notes, None))
