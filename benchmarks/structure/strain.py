"""Strain rates and crevassing: accuracy against published maps and exact truth, and speed from store to store.

python -m benchmarks.structure.strain [real] [errors] [speed] [--short] [--size CELLS] [--folder DIR]

`real` reads the folder OGIVE_DATA. At full size, `speed` needs 25 GB of disk for some minutes.
"""

import argparse
import logging
import tempfile
from pathlib import Path

from benchmarks.structure import strain_accuracy as accuracy
from benchmarks.structure import strain_speed as speed
from support import DATA


def run_real(folder: Path, arguments: argparse.Namespace) -> None:
    """Print the scores on Store Glacier."""
    velocity, truth = accuracy.open_store_glacier(DATA)
    print(f"Store Glacier: e1 at a width of {accuracy.AUTHORS_WIDTH_M:g} m against the published one [1/yr]")
    print(accuracy.score_rates(velocity, truth).round(4).to_string())
    print("\nArea under the curve against the published crevasses")
    print(accuracy.score_crevassing(velocity, truth).round(3).to_string())


def run_errors(folder: Path, arguments: argparse.Namespace) -> None:
    """Print the coverage of the errors."""
    print("Simulated overlapping chips [1/yr, degrees]")
    print(accuracy.score_simulated().round(4).to_string())
    world = accuracy.match_world(folder, (5.0, 6.0), 6)
    print("\nMatched scenes of the synthetic glacier [1/yr]")
    print(accuracy.score_matched(*world).round(4).to_string())


def run_speed(folder: Path, arguments: argparse.Namespace) -> None:
    """Print the times from store to store."""
    size, count = (150, 4) if arguments.short else (arguments.size, 100)
    print(f"{size} x {size} x {count} cells, {speed.WORKERS} threads")
    print(speed.time_stores(folder, size, count).round(2).to_string())


PARTS = {"real": run_real, "errors": run_errors, "speed": run_speed}


def main() -> None:
    """Run the parts that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", help=f"of {', '.join(PARTS)}; default: all")
    parser.add_argument("--short", action="store_true", help="a small cube, which only shows that speed runs")
    parser.add_argument("--size", type=int, default=2000, help="cells along a side of the cube of 100 maps")
    parser.add_argument("--folder", type=Path, help="for the files, which are deleted; default: the temporary folder")
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - set(PARTS):
        parser.error(f"unknown part {min(unknown)}")
    logging.getLogger("ogive").setLevel(logging.ERROR)
    for part in arguments.parts or PARTS:
        with tempfile.TemporaryDirectory(dir=arguments.folder) as folder:
            PARTS[part](Path(folder), arguments)
        print()


if __name__ == "__main__":
    main()
