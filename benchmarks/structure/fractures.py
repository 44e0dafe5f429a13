"""How well, how fast and how frugally does `fractures` map crevasses and rifts?

    python -m benchmarks.structure.fractures [training] [validation] [test] [synthetic] [empty] [large]
        [--short] [--folder DIR]

training, validation: the Antarctic tiles that Lai and others (2020) labelled (needs OGIVE_DATA). Choose constants on
the training tiles alone; the validation tiles are scored only if that part is named.
test: their six test tiles, from `data_testset` of their repository, in a folder `testset` beside the others.
synthetic: crevasse fields and rifts with exact truth. empty: cloud, water, noise, shores and the like.
large: an image of the size of a Sentinel-2 tile to a store, interrupted and resumed, beside scikit-image's sato
(Linux; 1 GB of files, deleted afterwards).

F1 has a tolerance of 2 px and pools the pixels of all scenes. `found %` is a share of the pixels that have a value.

One of the validation tiles has influenced the design.
"""

import argparse
import logging
import tempfile
from collections.abc import Sequence
from pathlib import Path

import pandas as pd

from benchmarks.structure import fractures_scores as scores
from benchmarks.structure import fractures_speed as speed

DEFAULT_PARTS = ("training", "synthetic", "empty", "large")
SENTINEL_2_PX = 10_980


def show(title: str, table: pd.DataFrame) -> None:
    """Print a table."""
    print(f"\n{title}\n{table.round(3).to_string(na_rep='')}", flush=True)


def main(arguments: Sequence[str] | None = None) -> None:
    """Run the parts that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", help=f"default: {', '.join(DEFAULT_PARTS)}")
    parser.add_argument("--short", action="store_true", help="small cases: only shows that the benchmark runs")
    parser.add_argument("--folder", help="where the temporary files go")
    options = parser.parse_args(arguments)
    parts, short = options.parts or DEFAULT_PARTS, options.short
    if unknown := set(parts) - {*DEFAULT_PARTS, "validation", "test"}:
        parser.error(f"unknown part: {', '.join(sorted(unknown))}")
    seeds = range(1 if short else 8)
    if "training" in parts:
        show("Training tiles", scores.score_tiles("trainset", ("4x6", "4x8") if short else None))
    if "validation" in parts:
        show("Validation tiles (aim: F1 0.5, and under 1 % on empty tiles)", scores.score_tiles("validset"))
    if "test" in parts:
        show("Test tiles", scores.score_tiles("testset"))
    if "synthetic" in parts:
        show("Synthetic scenes (aim: F1 0.9); directions in degrees", scores.score_synthetic(seeds))
    if "empty" in parts:
        show("Scenes without fractures (aim: none found)", scores.score_empty(seeds))
    if "large" in parts:
        size, tile = (192, 64) if short else (SENTINEL_2_PX, 1024)
        with tempfile.TemporaryDirectory(dir=options.folder) as folder:
            table = speed.run_large(Path(folder), size, tile=tile, new_processes=not short)
        show(f"{size} px square from a file to a store (aim: 2 GB, and a ratio of at least 1 for sato)", table)


if __name__ == "__main__":
    logging.basicConfig(level=logging.ERROR)
    main()
