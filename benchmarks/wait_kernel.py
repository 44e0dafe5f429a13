"""CPU time of the default kernel on real pairs, with whichever ogive is imported; prints one line of JSON.

OGIVE_DATA       the folder of real data (default ../shared/data)
AUTORIFT_PYTHON  a Python with autoRIFT, as for `real_pairs.py`. Without it, `autorift_yahtse_s` is left out.

swiss_kernel_s     ten pairs of Oberaletsch, with the ice, the cells and the kernel of a default run; from memory
yahtse_kernel_s    the pair of Yahtse, in the same way
yahtse_chain_s     Yahtse, from the files to filtered vectors
autorift_yahtse_s  Yahtse, from the files to autoRIFT's vectors, with its defaults

All are warm and on one thread. They take turns, and the best turn of each counts.
"""

import argparse
import json
import logging
import os
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import xarray as xr
from real_pairs_methods import ANY_BASELINE, AutoRift, default_chain
from real_pairs_scenes import YAHTSE, write_sites

import ogive as og
from ogive import run

SWISS_PAIRS = 10
TURNS = 4


def plan_matches(sections: dict[str, Any], output: Path, outline: Path | None = None) -> xr.Dataset:
    """Return the lazy matches of the first pairs of a run, on a cube in memory."""
    config = run.RunConfig.model_validate({"output": str(output), "invert": None, **sections})
    cube, _ = run.prepare(config)
    choices = cube.encoding["choices"]
    pairs = run.pairs_of(config, cube, choices=choices).iloc[:SWISS_PAIRS]
    ice = "auto" if outline is None else og.masks.ice(outline, cube)
    return og.track(cube.load(), pairs, choices.kernel(config), ice=ice, where=cube.encoding["cells"])


def plan_swiss(data: Path, folder: Path) -> xr.Dataset:
    """Return the lazy matches of Oberaletsch."""
    site = data / "imagery" / "swiss_s2_oberaletsch"
    outline = site / "outline.geojson"
    sections = {"search": {"source": str(site / "images")}, "stable": {"ice": str(outline)}}
    return plan_matches(sections, folder / "swiss_run", outline)


def plan_yahtse(folder: Path) -> xr.Dataset:
    """Return the lazy matches of Yahtse, whose files `write_sites` has put into the folder."""
    sections = {"search": {"source": str(folder / YAHTSE.site)}, "pairs": {"days": ANY_BASELINE}}
    return plan_matches(sections, folder / "yahtse_run")


def time_matches(matches: xr.Dataset) -> float:
    """Return the CPU time of computing lazy matches [s]."""
    start = time.process_time()
    matches.compute(scheduler="synchronous")
    return time.process_time() - start


def measure(data: Path, folder: Path, turns: int) -> dict[str, float]:
    """Return the best CPU time of each job [s]; the first turn also loads or compiles the code."""
    write_sites(data, folder)
    jobs: dict[str, Callable[[], float]] = {
        "swiss_kernel_s": partial(time_matches, plan_swiss(data, folder)),
        "yahtse_kernel_s": partial(time_matches, plan_yahtse(folder)),
        "yahtse_chain_s": lambda: default_chain(YAHTSE, folder).seconds,
    }
    if python := os.environ.get("AUTORIFT_PYTHON"):
        peer = AutoRift(python, folder / "autorift")
        jobs["autorift_yahtse_s"] = lambda: peer(YAHTSE, folder, again=True).seconds
    seconds = [{name: job() for name, job in jobs.items()} for _ in range(turns)]
    return {name: round(min(turn[name] for turn in seconds), 3) for name in jobs}


def main() -> str | None:
    """Measure and print; returns what is wrong."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--turns", type=int, default=TURNS, help="timings of each job (default: %(default)s)")
    turns = parser.parse_args().turns
    data = Path(os.environ.get("OGIVE_DATA", "../shared/data")).resolve()
    if not (data / "imagery").is_dir():
        return f"No real data in {data}: set OGIVE_DATA to their folder."
    logging.getLogger("ogive").setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as name:
        print(json.dumps(measure(data, Path(name), turns)))
    return None


if __name__ == "__main__":
    sys.exit(main())
