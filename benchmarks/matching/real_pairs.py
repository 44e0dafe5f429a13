"""The default chain of a run file on real pairs, beside plain NCC and autoRIFT; prints Markdown tables.

OGIVE_DATA       the folder of real data
AUTORIFT_PYTHON  a Python with conda-forge's autorift: micromamba create -p DIR -c conda-forge autorift, then
                 DIR/bin/python. Without it the peer's columns are left out.

Shares are per cent of the cells of an area, on each tracker's own grid. These pairs have no ground truth. A vector is
right within 1.5 px + 15 % of a reference, wrong beyond that, and neither where the reference has a gap. The reference
is the local median of an orientation correlation that shares no code with either tracker. At Perito Moreno it is the
flow of one clear pair of 20 days, taken as steady, and each pair's offset is removed for all trackers. In Berlin a
vector is right within 1 px of the median. Every vector on the fjord is wrong. Scatter is the normalised median absolute
deviation on rock; it flatters a tracker that locks to whole pixels. Closure is the median of |AB + BC - AC| over three
clear images; it cannot see the offset of an image.
"""

import argparse
import logging
import os
import sys
import tempfile
from collections.abc import Callable
from dataclasses import replace
from functools import cache, partial
from itertools import product
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from benchmarks.matching.real_pairs_methods import AutoRift, Map, default_chain, from_arrays, plain_ncc
from benchmarks.matching.real_pairs_scenes import CLOUDY, ICE_STREAM, LONG, YAHTSE, Pair, write_sites
from benchmarks.matching.real_pairs_scores import Figures, Scorer, Tracker
from support import DATA

Times = dict[tuple[str, int], NDArray[np.float64]]
"""The CPU seconds of ogive and the peer, by route and grid."""

DEFAULT, PLAIN = "default run", "`NCC()`, `local_median`"
TURNS = 3
"""Timings of each tracker, in turns; the best counts."""
FINE, COARSE = 8, 32
"""The default grids of ogive and of autoRIFT [px]."""
FILES = "files to filtered vectors"
ROUTES: dict[str, Callable[..., Map]] = {
    "arrays to vectors": partial(from_arrays, ice=None),
    "the same with strips, as in runs": partial(from_arrays, ice="auto"),
    FILES: default_chain,
}
"""The rows of the table of speed. autoRIFT has no strips, always filters, and always searches 25 px."""
PICTURED = {
    "Yahtse, 16 days": YAHTSE,
    "Ice Stream D, 2 years": ICE_STREAM[1],
    "Perito Moreno, 72 days": LONG[1],
    "Perito Moreno, cloud": CLOUDY[0],
}


def peers(python: str, cache_folder: Path) -> dict[str, AutoRift]:
    """autoRIFT with its own defaults, and with the chips and grid that ITS_LIVE uses for Landsat."""
    return {
        "autoRIFT": AutoRift(python, cache_folder),
        "autoRIFT, chips 16 to 64": AutoRift(python, cache_folder, chips=(16, 32, 64), spacing=8),
    }


def measure_speed(folder: Path, peer: AutoRift | None, turns: int = TURNS) -> Times:
    """Time ogive and the peer on Yahtse; both are warm, and take turns."""
    times: Times = {}
    for step, turn in product((FINE, COARSE), range(turns)):
        theirs = [] if peer is None else [replace(peer, spacing=step)(YAHTSE, folder, again=True)]
        for route, track in ROUTES.items():
            if turn == 0:
                track(YAHTSE, folder, step=step)
            seconds = [track(YAHTSE, folder, step=step).seconds]
            seconds += [result.seconds - result.reading * (route != FILES) for result in theirs]
            times[route, step] = np.minimum(seconds, times.get((route, step), np.inf))
    return times


def tabulate_speed(times: Times, peer: AutoRift | None) -> str:
    """A Markdown table of the figures of `measure_speed`."""
    lines = [["CPU time, one thread", "Cells [px]", "ogive [s]"], ["---", "--:", "--:"]]
    if peer is not None:
        lines[0] += [f"autoRIFT {peer.version()} [s]", "autoRIFT / ogive"]
        lines[1] += ["--:"] * 2
    for (route, step), seconds in times.items():
        lines.append([route, str(step), *(f"{figure:.2f}" for figure in (*seconds, *seconds[1:] / seconds[0]))])
    return _join_cells(lines)


def to_markdown(columns: dict[str, Figures]) -> str:
    """A row for each figure, a column for each tracker."""
    lines = [["", *columns], ["---", *["--:"] * len(columns)]]
    for row in columns[DEFAULT]:
        digits = 3 if row.endswith("[px]") else 1 if row.endswith("[%]") else 2
        lines.append([row, *(f"{figures[row]:.{digits}f}" for figures in columns.values())])
    return _join_cells(lines)


def _join_cells(lines: list[list[str]]) -> str:
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def save_picture(trackers: dict[str, Tracker], scorer: Scorer, path: Path) -> None:
    """The displacements of some pairs side by side, with the reference; grey: no vector."""
    from matplotlib import colormaps
    from matplotlib.figure import Figure

    figure = Figure(figsize=(3.6 * (len(trackers) + 1), 2.8 * len(PICTURED)), layout="constrained")
    colours = colormaps["viridis"].with_extremes(bad="0.85", over="red")
    for axes, (title, pair) in zip(figure.subplots(len(PICTURED), len(trackers) + 1), PICTURED.items(), strict=True):
        maps = {name: track(pair).shifts for name, track in trackers.items()} | {"reference": scorer.reference(pair)}
        top = 1.25 * np.nanpercentile(np.abs(maps["reference"]), 99.5)
        for panel, (name, shifts) in zip(axes, maps.items(), strict=True):
            image = panel.imshow(np.abs(shifts), cmap=colours, vmin=0, vmax=top, interpolation="nearest")
            panel.set(xticks=[], yticks=[], title=name.replace("`", ""))
        axes[0].set_ylabel(title)
        figure.colorbar(image, ax=axes, label="displacement [px]", extend="max", pad=0.01)
    figure.savefig(path, dpi=100)


def main() -> str | None:
    """Track, score and print; returns what is wrong."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    kept = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "ogive" / "autorift"
    parser.add_argument("--cache", type=Path, default=kept, help="folder for the peer's results (default: %(default)s)")
    parser.add_argument("--picture", type=Path, help="save maps of some pairs side by side, as this PNG file")
    parser.add_argument("--speed", action="store_true", help="print only the table of speed")
    arguments = parser.parse_args()
    data, python = DATA, os.environ.get("AUTORIFT_PYTHON")
    if not (data / "imagery").is_dir():
        return f"No real data in {data}: set OGIVE_DATA to their folder."
    logging.getLogger("ogive").setLevel(logging.ERROR)  # every pair would say that it has no stable ground
    methods: dict[str, Callable[[Pair, Path], Map]] = {DEFAULT: default_chain, PLAIN: plain_ncc}
    peer = AutoRift(python, arguments.cache) if python else None
    if peer is not None:
        methods |= peers(peer.python, arguments.cache)
        print(f"The peer is autoRIFT {peer.version()}.\n", flush=True)
    else:
        print("autoRIFT is left out: set AUTORIFT_PYTHON to a Python that has it.\n", flush=True)
    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as name:
        folder = Path(name)
        areas = write_sites(data, folder)
        print(tabulate_speed(measure_speed(folder, peer), peer), end="\n\n", flush=True)
        if arguments.speed:
            return None
        scorer = Scorer(folder, areas)
        trackers = {name: cache(partial(method, folder=folder)) for name, method in methods.items()}
        scores = {name: scorer.score(track) for name, track in trackers.items()}
        print(to_markdown(scores))
        if arguments.picture:
            save_picture(trackers, scorer, arguments.picture)
    return None


if __name__ == "__main__":
    sys.exit(main())
