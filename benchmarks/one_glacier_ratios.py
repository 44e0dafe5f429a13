"""The runs of `one_glacier.py` and the default kernel, beside an earlier commit of ogive and beside autoRIFT.

It takes a quarter of an hour, and needs OGIVE_DATA and the history of the repository. `AUTORIFT_PYTHON` is as in
`real_pairs.py`. `GLACIER_DIR` names a folder that keeps the synthetic scenes and the earlier code for the next time.
"""

import json
import os
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from dataclasses import replace
from io import BytesIO
from pathlib import Path
from typing import Any

import numpy as np
import one_glacier
import report
from real_pairs_methods import ANY_BASELINE, AutoRift, default_chain
from real_pairs_scenes import BERLIN, CLEAR, CLOUDY, ICE_STREAM, LONG, OVERCAST, YAHTSE, Pair, write_sites
from report import Row, Table

import ogive as og

ROOT = Path(__file__).parents[1]
BEFORE = "1de51f3f"
"""The last commit that matched all cells and all pairs of a ladder, and refined each chip by itself."""
TURNS = 3
"""Timings of each short job, in turns with its peer; the best counts."""
SAMPLED_PAIRS = {32: 12, 8: 3}
"""Pairs of Argentiere that autoRIFT matches on each grid [px]; its time is scaled to all pairs."""
report.FORMATS.update(dict.fromkeys(("before", "now", "ratio", "autoRIFT s", "ogive s"), ".2f"))


def tables(quick: bool) -> Iterator[Table]:
    """Yield the figures of both versions, their ratios, and those of autoRIFT if it is there."""
    with tempfile.TemporaryDirectory() as temporary:
        folder, kept = Path(temporary), Path(os.environ.get("GLACIER_DIR", temporary))
        trees = {"before": extract_commit(kept / BEFORE), "now": ROOT}
        write_sites(one_glacier.DATA, folder / "sites")
        runs = {name: call(tree, "glaciers", kept, folder / name) for name, tree in trees.items()}
        rows = [Row(f"{glacier}, {name}", runs[name][glacier]) for glacier in runs["now"] for name in runs]
        yield Table("One glacier", one_glacier.ABOUT, rows)
        kernel = np.min([[call(tree, "kernel", folder / "sites") for tree in trees.values()] for _ in range(TURNS)], 0)
        compared = {
            "50 dates of one glacier, files to report [s]": [run["Argentiere"]["CPU s"] for run in runs.values()],
            "cells and months with a value there [%]": [100 * run["Argentiere"]["valid"] for run in runs.values()],
            "default kernel on the real pairs [s]": kernel.sum(1).tolist(),
            "og.measure on Yahtse, with its report [s]": [run["Yahtse"]["CPU s"] for run in runs.values()],
            "its report alone [s]": [run["Yahtse"]["report s"] for run in runs.values()],
        }
        rows = [Row(name, {"before": old, "now": new, "ratio": new / old}) for name, (old, new) in compared.items()]
        yield Table(f"Beside commit {BEFORE}", "CPU time on one thread.", rows)
        if python := os.environ.get("AUTORIFT_PYTHON"):
            yield compare_with_autorift(AutoRift(python, folder / "peer"), folder, kept, runs["now"]["Argentiere"])


def extract_commit(tree: Path, commit: str = BEFORE) -> Path:
    """Write the package as it was in a commit, unless it is there."""
    if not tree.exists():
        command = ["git", "-C", str(ROOT), "archive", commit, "src", "catalogs"]
        with tarfile.open(fileobj=BytesIO(subprocess.run(command, capture_output=True, check=True).stdout)) as archive:
            archive.extractall(tree)
    return tree


def call(tree: Path, job: str, *folders: Path) -> Any:
    """Do one of `JOBS` in a process that imports ogive from a tree."""
    environment = os.environ | {"PYTHONPATH": str(tree / "src")}
    command = [sys.executable, __file__, job, *map(str, folders)]
    return json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout)


def time_kernel(sites: Path) -> list[float]:
    """Return the CPU time of `track` as runs call it, for each real pair, with its images in memory."""
    seconds = []
    for pair in (YAHTSE, YAHTSE, BERLIN, *ICE_STREAM, *CLEAR, *LONG, *CLOUDY, OVERCAST):
        items = [item for item in og.local_items(sites / pair.site) if f"{item.datetime:%Y%m%d}" in pair]
        cube = og.open_cube(items).load()
        matches = og.track(cube, og.make_pairs(cube, days=ANY_BASELINE, same_orbit=False), og.Multipass(), ice="auto")
        start = time.process_time()
        matches.compute(scheduler="synchronous")
        seconds.append(time.process_time() - start)
    return seconds[1:]  # the first has loaded the compiled code


def compare_with_autorift(peer: AutoRift, folder: Path, kept: Path, job: dict[str, float]) -> Table:
    """Time both on Yahtse with equal cells, and autoRIFT on the pairs that the run of Argentiere has chosen."""
    sites, times = folder / "sites", {}
    for step in (32, 8):
        default_chain(YAHTSE, sites, step=step)
        theirs = replace(peer, spacing=step)
        turns = [(theirs(YAHTSE, sites, again=True), default_chain(YAHTSE, sites, step=step)) for _ in range(TURNS)]
        times[f"Yahtse, both with cells of {step} px"] = np.min([[done.seconds for done in turn] for turn in turns], 0)
    pairs = write_argentiere(kept, folder / "now" / "Argentiere", sites)
    for step, count in SAMPLED_PAIRS.items():
        sample = [pairs[k] for k in np.random.default_rng(0).choice(len(pairs), count, replace=False)]
        each = np.mean([replace(peer, spacing=step)(pair, sites, again=True).seconds for pair in sample])
        times[f"Argentiere, autoRIFT with cells of {step} px"] = each * len(pairs), job["CPU s"]
    about = (
        "Yahtse: from files to filtered vectors. Argentiere: autoRIFT's matching of the whole box, scaled from a "
        "sample of the same pairs, beside ogive's whole run on cells of 8 px, with map, series and report."
    )
    rows = [Row(name, {"autoRIFT s": a, "ogive s": b, "ratio": a / b}) for name, (a, b) in times.items()]
    return Table(f"Beside autoRIFT {peer.version()}", about, rows)


def write_argentiere(kept: Path, output: Path, sites: Path) -> list[Pair]:
    """Write the images of that run as the peer reads them, 0 where masked, and return its pairs."""
    truth, outline = one_glacier.make_argentiere(kept, dates=50)
    cube = og.open_cube(og.search(outline, source=truth.source), aoi=outline, buffer=1000.0)
    images = cube["image"].where(og.cube.quality.usable(cube["mask"]), 0).fillna(0)
    (sites / "argentiere").mkdir()
    for k, day in enumerate(cube["time"].dt.strftime("%Y%m%d").values):
        images[k].rio.write_crs(str(og.grid.geobox_of(cube).crs)).rio.to_raster(sites / "argentiere" / f"{day}.tif")
    velocity = og.open_velocity(output)
    days = (velocity[f"acquisition_date_img{k}"].dt.strftime("%Y%m%d").values for k in (1, 2))
    return [Pair("argentiere", first, second) for first, second in zip(*days, strict=True)]


JOBS: dict[str, Any] = {"glaciers": one_glacier.measure_glaciers, "kernel": time_kernel}

if __name__ == "__main__":
    if sys.argv[1:] and sys.argv[1] in JOBS:
        print(json.dumps(JOBS[sys.argv[1]](*map(Path, sys.argv[2:]))))
    else:
        sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))
