"""How accurate, how fast and how frugal is the way from DEMs to dh/dt?

    python -m benchmarks.thickness.elevation [published] [accuracy] [peers] [large] [--short] [--folder FOLDER]

published: the mass balance of Nevados de Chillán with default settings, beside a published one (needs OGIVE_DATA).
accuracy: the published map of Hooker Island, and real terrain with a known thinning (needs OGIVE_DATA).
peers: the trend beside a loop of numpy.polyfit, and the short way beside xDEM.
large: 20 DEMs of 2,530 and of 8,000 px to a store, interrupted and resumed (Linux; 8 GB of files, deleted afterwards).

Rates are in m/yr. `coverage` is the fraction inside the 95 % interval, and `width` that interval's median width.

For Nevados de Chillán it takes the 12 outlines of 2000 that the surveys touch; the preprint counts 11 glaciers. No
default was fitted to its figures. The rules that remove clouds were tuned on synthetic change at Exploradores, whose
RMSE comes mostly from a few pixels with large stated errors.
`OGIVE_LONG=1 pytest -s -k known_shift tests/elevation/test_coregistration.py` scores the coregistration.
"""

import argparse
import logging
import shutil
import tempfile
from pathlib import Path

import pandas as pd

from benchmarks.thickness import elevation_accuracy as accuracy
from benchmarks.thickness import elevation_speed as speed

PARTS = ("published", "accuracy", "peers", "large")
CASES = [("Exploradores", 2), ("Exploradores", 3), ("Exploradores", 5), ("Exploradores", 10), ("Columbia", 5)]
FREE_BYTES = 10e9


def show(title: str, table: pd.DataFrame) -> None:
    """Print a table."""
    text = table.to_string(float_format=lambda value: f"{value:,.0f}" if abs(value) >= 1000 else f"{value:.3g}")
    print(f"\n{title}\n{text}", flush=True)


def main() -> None:
    """Run the parts that the command line names, or all."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", help=", ".join(PARTS))
    parser.add_argument("--short", action="store_true", help="small cases: only shows that the benchmark runs")
    parser.add_argument("--folder", help="where the temporary files go")
    options = parser.parse_args()
    parts, short = options.parts or PARTS, options.short
    if unknown := set(parts) - set(PARTS):
        parser.error(f"unknown part: {', '.join(sorted(unknown))}")
    logging.basicConfig(level=logging.ERROR)
    with tempfile.TemporaryDirectory(dir=options.folder) as name:
        folder = Path(name)
        if "large" in parts and not short and shutil.disk_usage(folder).free < FREE_BYTES:
            parser.error(f"large needs {FREE_BYTES / 1e9:.0f} GB of free disk: choose another --folder")
        if "published" in parts:
            show("Nevados de Chillán, 1954 to 2024 [m w.e./yr]", accuracy.compare_chillan())
        if "accuracy" in parts:
            show("Hooker Island, against the published map (aim: 95 % within 0.002)", accuracy.score_hooker())
            pixels, glaciers = accuracy.score_terrain(CASES[1:2] if short else CASES, range(1 if short else 3))
            show("Pixels on ice (aim: coverage 0.90 to 0.99)", pixels)
            show("Means of glaciers, in parts of up to 100 px (aim: coverage 0.90 to 0.99)", glaciers)
        if "peers" in parts:
            show("The fit of 20 dates (aim: ratio 20)", speed.compare_fits(folder / "fit", 128 if short else 1024, 20))
            show("Two files to dh/dt", speed.compare_xdem(folder / "pair", 256 if short else 2000))
        if "large" in parts:
            table = speed.run_large(
                folder, [300] if short else [2530, 8000], 3 if short else 20, new_processes=not short
            )
            show("Files to a store (aim: 2 GB, and the same time for each pixel)", table)


if __name__ == "__main__":
    main()
