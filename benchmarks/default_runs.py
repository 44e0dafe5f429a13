"""Default runs of real glaciers, and the folder in which benchmarks share them."""

import argparse
import logging
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import ogive as og


def make_parser(description: str) -> argparse.ArgumentParser:
    """Return a parser that knows `--keep FOLDER`."""
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument(
        "--keep",
        type=Path,
        metavar="FOLDER",
        help="keep the runs in this folder, and use those that are there; empty it after a change of ogive",
    )
    return parser


@contextmanager
def runs_folder(keep: Path | None) -> Iterator[Path]:
    """Yield the folder to keep, or a temporary one. From here on, ogive logs only errors."""
    logging.getLogger("ogive").setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as name:
        folder = keep or Path(name)
        folder.mkdir(parents=True, exist_ok=True)
        yield folder


def run_once(output: Path, **arguments) -> Path:
    """Return the folder of a default run, which is made unless it is there."""
    if not (output / "report.html").exists():
        og.measure(**arguments, output=output, progress=False)
    return output


def run_glacier(data: Path, folder: Path) -> Path:
    """Return the folder of the default run of a set with `images` and `outline.geojson`; it has the set's name."""
    return run_once(folder / data.name, source=data / "images", stable={"ice": data / "outline.geojson"})
