"""The CPU time of whole default runs, by step, as ratios to an earlier commit; needs OGIVE_DATA.

    python -m benchmarks.cost.whole_runs COMMIT [JOB ...] [--keep FOLDER]

Each run has a new process, so imports count. Both versions are compiled first. They then share one core (Linux only),
so a busy machine slows both alike. The dense year is Sentinel-2 from two orbits, rendered on the outline of Argentiere.
"""

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import geopandas as gpd
import pandas as pd
import rasterio.features

import ogive as og
from benchmarks import default_runs
from benchmarks.cost import cluster_gain_glacier as glacier
from benchmarks.cost.one_glacier import ARGENTIERE, INVENTORY, YAHTSE
from support import DATA, ROOT

WORKER = Path(__file__).with_name("whole_runs_worker.py")
RHONE = DATA / "imagery/swiss_s2_rhone"
MARGIN_M = 1000.0
"""Between the outline of the dense year and the edges of its images."""

Job = dict[str, Any]
"""The arguments of `og.measure`, as JSON."""


def make_sample(folder: Path) -> Job:
    sample = og.sample(folder / "sample", progress=False)
    return {"area": str(sample.outlines), "dates": "2022", "source": str(sample.catalog), "pairs": {"days": (10, 60)}}


def make_yahtse(_: Path) -> Job:
    return {"source": str(YAHTSE)}


def make_rhone(_: Path) -> Job:
    return {"source": str(RHONE / "images"), "ice": str(RHONE / "outline.geojson")}


def make_dense_year(folder: Path) -> Job:
    """Move the outline of Argentiere onto the grid of the synthetic scenes, and render a year of them."""
    inventory = gpd.read_file(INVENTORY)
    outline = inventory[inventory["rgi_id"] == ARGENTIERE].geometry.to_crs(32632)
    west, south, east, north = outline.total_bounds
    left, top = glacier.CORNER
    outline = outline.translate(left + MARGIN_M - west, top - MARGIN_M - north)
    size = 2 * round((max(east - west, north - south) / 2 + MARGIN_M) / glacier.PIXEL)
    is_ice = rasterio.features.geometry_mask(outline, (size, size), glacier.make_grid(size).affine, invert=True)
    source = glacier.write_scenes(folder / "dense year", 1, is_ice)
    file = folder / "dense year.geojson"
    outline.to_crs(4326).to_file(file)
    return {"area": str(file), "dates": str(glacier.LAST_YEAR), "source": str(source), "ice": str(file)}


JOBS: dict[str, Callable[[Path], Job]] = {
    "sample": make_sample,
    "yahtse": make_yahtse,
    "rhone": make_rhone,
    "dense": make_dense_year,
}


def check_out(commit: str, folder: Path) -> Path:
    """Return the folder of the sources of a commit, a branch or a tag."""
    commit = subprocess.check_output(["git", "-C", ROOT, "rev-parse", "--short=8", commit], text=True).strip()
    clone = folder / commit
    if not clone.exists():
        subprocess.run(["git", "clone", "--quiet", ROOT, clone], check=True)
        subprocess.run(["git", "-C", clone, "checkout", "--quiet", commit], check=True)
    return clone / "src"


def time_job(job: Job, versions: dict[str, Path]) -> pd.DataFrame:
    """Return the CPU seconds of each step (rows) for each folder of sources (columns)."""
    with tempfile.TemporaryDirectory() as scratch:
        workers = {}
        core = min(os.sched_getaffinity(0))
        for name, sources in versions.items():
            arguments = json.dumps(job | {"output": f"{scratch}/{name}"})
            command = ["taskset", "--cpu-list", str(core), sys.executable, WORKER, arguments]
            environment = os.environ | {"PYTHONPATH": str(sources)}
            workers[name] = subprocess.Popen(command, env=environment, stdout=subprocess.PIPE)
        table = pd.DataFrame({name: read_steps(worker) for name, worker in workers.items()})
    table.loc["all"] = table.sum()
    return table


def read_steps(worker: subprocess.Popen) -> dict[str, float]:
    """Wait for a run, and return the CPU seconds of its steps and of its exit."""
    with worker:
        output = worker.stdout.read()
        _, status, usage = os.wait4(worker.pid, 0)
    if status:
        sys.exit("a run has failed; see its lines above")
    seconds = json.loads(output)
    return seconds | {"exit": usage.ru_utime + usage.ru_stime - sum(seconds.values())}


def main() -> None:
    parser = default_runs.make_parser(__doc__)
    parser.add_argument("commit")
    parser.add_argument("jobs", nargs="*", metavar="JOB", help=f"of {', '.join(JOBS)}; default: all")
    arguments = parser.parse_args()
    with default_runs.runs_folder(arguments.keep) as folder:
        versions = {"before": check_out(arguments.commit, folder), "now": ROOT / "src"}
        compiling = {"PYTHONPATH": str(versions["before"])}
        for environment in (os.environ | compiling, os.environ):
            subprocess.run([sys.executable, "-m", "ogive.precompile"], env=environment, check=True, capture_output=True)
        for name in arguments.jobs or JOBS:
            table = time_job(JOBS[name](folder), versions)
            table["ratio"] = table["now"] / table["before"]
            print(f"\n{name}: CPU s\n{table.round(2).to_string()}", flush=True)


if __name__ == "__main__":
    main()
