"""The default chain from files to stores, on a large pair and on a stack of dates; prints Markdown tables.

Each case is a run of a local folder without a time series, with its report: on one thread, on two threads and on two
worker processes, which must give the same vectors. A last run on one thread is profiled. Imports, compiled code and
workers are warm. The real data hold no pair of 5000 px and no long stack, so both are made of the Yahtse pair.

OGIVE_DATA  the folder of real data
"""

import argparse
import logging
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Any, NamedTuple

import dask
import numpy as np
import psutil
import xarray as xr

import ogive as og
from benchmarks.cost.large_scenes_images import INTERVAL_DAYS, true_speed, write_pair, write_stack
from benchmarks.cost.large_scenes_profile import CAN_PROFILE, profile_parts
from ogive import run
from ogive.cluster import connect
from support import DATA

PAIR_PX, STACK_PX, STACK_DATES = 5000, 640, 20
QUICK_PAIR_PX, QUICK_STACK_PX, QUICK_STACK_DATES = 256, 384, 4
WARM_UP_PX = 512
PARTNERS = 3
"""Later dates that each date is paired with: 20 dates give 54 pairs."""
SETUPS = {"thread": "one thread", "threads": "two threads", "workers": "two workers"}


class Timing(NamedTuple):
    """A run and what it has taken."""

    velocity: xr.Dataset
    cpu_s: float
    """Of this process and its workers."""
    wall_s: float


def run_folder(images: Path, output: Path, workers: int = 1, client: Any = None) -> run.RunResult:
    """Do what `ogive run` does with a run file that names the images, the baselines and no other parameter."""
    sections = {"search": {"source": str(images)}, "pairs": {"days": (1, PARTNERS * INTERVAL_DAYS)}, "invert": None}
    config = run.RunConfig.model_validate({"output": str(output), "workers": workers, **sections})
    # Between the writes Dask computes samples, by default on all cores.
    with dask.config.set(scheduler="synchronous") if workers == 1 else nullcontext():
        return run.run(config, client=client, progress=False)


def read_cpu_seconds() -> float:
    """CPU time of this process and of those that it has started."""
    process = psutil.Process()
    return sum(sum(member.cpu_times()[:2]) for member in (process, *process.children(recursive=True)))


@contextmanager
def start_setup(setup: str, warm_up: Path | None, scratch: Path) -> Iterator[dict[str, Any]]:
    """Yield the arguments of `run_folder` for a setup, after a run of the images `warm_up` has loaded all code."""
    with connect("local", workers=2) if setup == "workers" else nullcontext() as client:
        options = {"workers": 1 if setup == "thread" else 2, "client": client}
        if warm_up is not None:
            run_folder(warm_up, scratch / f"warm-{setup}", **options)
        yield options


def time_run(images: Path, output: Path, **options: Any) -> Timing:
    """Time one run."""
    cpu_s, wall_s = read_cpu_seconds(), time.perf_counter()
    result = run_folder(images, output, **options)
    cpu_s, wall_s = read_cpu_seconds() - cpu_s, time.perf_counter() - wall_s
    return Timing(og.open_velocity(result.velocity).compute(scheduler="synchronous"), cpu_s, wall_s)


def print_table(header: list[str], rows: list[list[str]]) -> None:
    """Print Markdown, with figures to the right."""
    for line in (header, ["---", *["--:"] * (len(header) - 1)], *rows):
        print(f"| {' | '.join(line)} |")
    print(flush=True)


def print_timings(case: str, timings: dict[str, Timing]) -> bool:
    """Print the times of a case; returns whether all setups have given the same vectors."""
    velocity = next(iter(timings.values())).velocity
    vectors, valid = velocity["vx"].size, float(velocity["vx"].notnull().mean())
    print(f"Pairs: {velocity.sizes['mid_date']}; vectors: {vectors}, {100 * valid:.0f} % of them valid.")
    if case == "stack":
        # A few dates do not prove which ground is stable, and then the offsets of the images stay in the pairs.
        errors = velocity["vx"] - true_speed(velocity), velocity["vy"]
        total, rest = np.hypot(*errors).median(), np.hypot(*(e - e.median(("y", "x")) for e in errors)).median()
        print(f"Median error [m/yr]: {total:.1f}, without each pair's offset {rest:.1f}.", end=" ")
        print(f"Fastest ice: {true_speed(velocity).max():.0f}.")
    is_same = valid > 0 and all(timing.velocity.equals(velocity) for timing in timings.values())
    if len(timings) > 1:
        print(f"The setups give {'identical' if is_same else 'DIFFERENT'} vectors.")
    print()
    rows = [
        [
            SETUPS[setup],
            f"{cpu_s:.1f}",
            f"{wall_s:.1f}",
            f"{1e6 * cpu_s / vectors:.1f}",
            f"{1e6 * wall_s / vectors:.1f}",
        ]
        for setup, (_, cpu_s, wall_s) in timings.items()
    ]
    print_table(["", "CPU [s]", "wall [s]", "CPU [µs/vector]", "wall [µs/vector]"], rows)
    return is_same


def print_profile(images: Path, output: Path) -> None:
    """Print the shares of the parts of a run on one thread."""
    if not CAN_PROFILE:
        print("No profile: from Python 3.12 on, cProfile does not keep threads apart.\n")
        return
    profile = profile_parts(lambda: run_folder(images, output))
    total_s = sum(profile.seconds.values())
    print(f"All blocks together prepare {profile.prepared} windows for {profile.matched} matches.\n")
    rows = [[part, f"{seconds:.3f}", f"{100 * seconds / total_s:.0f}"] for part, seconds in profile.seconds.items()]
    print_table(["one thread, profiled", "CPU [s]", "share [%]"], rows)


def main() -> str | None:
    """Make the images, run and print; returns what is wrong."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", nargs="+", choices=["pair", "stack"], default=["pair", "stack"])
    parser.add_argument("--setups", nargs="*", choices=SETUPS, default=list(SETUPS), help="none: only the profile")
    parser.add_argument("--no-profile", action="store_true")
    parser.add_argument("--quick", action="store_true", help="small images, whose times mean nothing")
    arguments = parser.parse_args()
    data = DATA
    if not (data / "imagery").is_dir():
        return f"No real data in {data}: set OGIVE_DATA to their folder."
    logging.getLogger("ogive").setLevel(logging.ERROR)
    pair_px, stack_px, dates = (
        (QUICK_PAIR_PX, QUICK_STACK_PX, QUICK_STACK_DATES) if arguments.quick else (PAIR_PX, STACK_PX, STACK_DATES)
    )
    titles = {
        "pair": f"One pair of {pair_px} x {pair_px} px: the real pair of Yahtse, mirrored and tiled",
        "stack": f"{dates} dates of {stack_px} x {stack_px} px: real texture of Yahtse, moved by a known flow",
    }
    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as name:
        scratch = Path(name)
        warm_up = None if arguments.quick else write_pair(data, scratch / "warm-up", WARM_UP_PX)
        folders = {
            case: write_pair(data, scratch / case, pair_px)
            if case == "pair"
            else write_stack(data, scratch / case, stack_px, dates)
            for case in arguments.cases
        }
        timings: dict[str, dict[str, Timing]] = {case: {} for case in folders}
        for setup in dict.fromkeys(arguments.setups):
            with start_setup(setup, warm_up, scratch) as options:
                for case, images in folders.items():
                    timings[case][setup] = time_run(images, scratch / f"{case}-{setup}", **options)
        if warm_up is not None and not arguments.no_profile and set(arguments.setups) <= {"workers"}:
            run_folder(warm_up, scratch / "warm-profile")
        failed = []
        for case, images in folders.items():
            print(f"## {titles[case]}\n")
            if timings[case] and not print_timings(case, timings[case]):
                failed.append(case)
            if not arguments.no_profile:
                print_profile(images, scratch / f"{case}-profile")
    return f"No vectors, or other ones with another setup: {', '.join(failed)}." if failed else None


if __name__ == "__main__":
    sys.exit(main())
