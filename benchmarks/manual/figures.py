"""Measure the figures of the README and the main tables of accuracy.md and flow.md, and write them into these pages.

    python -m benchmarks.manual.figures [PART ...] [--keep FOLDER]

OGIVE_DATA       the folder of real data
AUTORIFT_PYTHON  a Python with autoRIFT: micromamba create -p DIR -c conda-forge autorift=1.5.0, then DIR/bin/python

Without a PART, all are measured; each is written as soon as it is done. Only `speed` needs an idle machine. Nothing
is measured if data or autoRIFT are missing. Kept runs are used again only while the code is the same.
"""

import hashlib
import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

import ogive as og
from benchmarks.default_runs import make_parser, runs_folder
from benchmarks.manual import figures_parts as parts
from benchmarks.manual.figures_outlines import measure_outlines
from benchmarks.manual.figures_pages import PAGES, FiguresError, list_blocks, make_stamp, write_blocks
from benchmarks.manual.figures_readme import measure_kinds
from benchmarks.maps import coarse
from benchmarks.maps.winter import SETS
from benchmarks.matching.real_pairs_methods import AutoRift
from benchmarks.series.real_noise import CUBE as TIBET
from benchmarks.series.withheld_sensors import ALASKA
from support import DATA


class Part(NamedTuple):
    """A measurement, the blocks that it fills, and what it needs."""

    measure: Callable[[Path], parts.Texts]
    blocks: tuple[str, ...]
    data: tuple[str, ...]
    """Folders of OGIVE_DATA."""
    needs_autorift: bool = False


_YAHTSE, _BERLIN, _MORENO = "imagery/yahtse_landsat8_2016", "imagery/s2_berlin_arosics_2016", "imagery/perito_moreno"
_PAIRS = (_YAHTSE, _BERLIN, _MORENO, "imagery/ice_stream_d", "outlines/st_elias_rock", "dem/yahtse_srtm50m")
_ALPS = tuple(f"imagery/swiss_s2_{name}" for name in ("oberaletsch", "fiescher_be", "obers_ischmeer"))
_STAKES = ("imagery/swiss_s2_rhone", "truth/glamos_stakes")
_OUTLETS = ("outlets/jakobshavn_2009", "outlets/jakobshavn_2011", "timeseries")
_KINDS = (*_STAKES, *coarse.GLACIERS.values(), *_OUTLETS, *SETS.values())
_TEXTURES = (_BERLIN, _MORENO, "imagery/everest_landsat7_20001030")
PARTS = {
    "speed": Part(parts.measure_speed, ("speed", "readme-speed", "stamp"), _PAIRS, needs_autorift=True),
    "pairs": Part(parts.measure_pairs, ("pairs",), _PAIRS, needs_autorift=True),
    "rivals": Part(parts.measure_rivals, ("rivals",), (*_STAKES, *_ALPS, *_OUTLETS), needs_autorift=True),
    "stakes": Part(parts.measure_stakes, ("stakes",), _STAKES, needs_autorift=True),
    "kernels": Part(parts.measure_kernels, ("kernels-rhone", "kernels-yahtse"), (*_STAKES, _YAHTSE)),
    "alps": Part(parts.measure_alps, ("alps",), _ALPS, needs_autorift=True),
    "coarse": Part(parts.measure_coarse, ("coarse",), tuple(coarse.GLACIERS.values())),
    "years": Part(parts.measure_years, ("years",), (*_STAKES, *_ALPS)),
    "outlets": Part(parts.measure_outlets, ("outlets",), _OUTLETS, needs_autorift=True),
    "winter": Part(parts.measure_winter, ("winter",), tuple(SETS.values())),
    "kinds": Part(measure_kinds, ("readme-kinds", "expect"), _KINDS, needs_autorift=True),
    "gnss": Part(parts.measure_gnss, ("gnss",), ("truth/kaskawulsh_gnss",)),
    "sharpness": Part(parts.measure_sharpness, ("sharpness", "found"), (TIBET,)),
    "ticoi": Part(parts.measure_ticoi, ("ticoi",), ("timeseries", ALASKA)),
    "outlines": Part(measure_outlines, ("outlines", "spectra"), ("truth/ice_huascaran", "truth/ice_points")),
    "errors": Part(parts.measure_errors, ("errors",), _PAIRS),
    "narrow": Part(parts.measure_narrow, ("narrow-widths", "narrow-cases"), _TEXTURES),
    "ranges": Part(parts.measure_ranges, ("range-cells", "range-widths"), ("outlines/rgi7_alps_montblanc",)),
}


def check_markers(pages: Iterable[Path]) -> None:
    """Require that every block of the pages has a part that fills it, and that every block of a part stands once."""
    marked = [block.name for block in list_blocks(pages)]
    filled = [name for part in PARTS.values() for name in part.blocks]
    for name in marked + filled:
        if name not in filled:
            raise FiguresError(f"No part fills the block {name!r}. Remove its markers, or add it to PARTS.")
        if marked.count(name) != 1:
            raise FiguresError(f"The block {name!r} must stand once in the pages, not {marked.count(name)} times.")


def list_stale_parts(pages: Iterable[Path]) -> list[str]:
    """Return the parts whose figures are of another version of ogive."""
    stale = {block.name for block in list_blocks(pages) if block.version != og.__version__}
    return [name for name, part in PARTS.items() if stale.intersection(part.blocks)]


def check_needs(names: Sequence[str]) -> None:
    """Require that these parts exist, and have their data and autoRIFT."""
    for name in names:
        if name not in PARTS:
            raise FiguresError(f"There is no part {name!r}. Choose from: {', '.join(PARTS)}.")
        if missing := [folder for folder in PARTS[name].data if not (DATA / folder).is_dir()]:
            lack = f"The part {name!r} needs {', '.join(missing)} in {DATA}."
            raise FiguresError(f"{lack} Run `make data`, or set OGIVE_DATA to the folder of real data.")
    if compared := [name for name in names if PARTS[name].needs_autorift]:
        python = os.environ.get("AUTORIFT_PYTHON", "")
        try:
            AutoRift(python, Path()).version()
        except (OSError, subprocess.CalledProcessError) as error:
            raise FiguresError(
                f"AUTORIFT_PYTHON must name a Python with autoRIFT for {', '.join(compared)}, but is {python!r}. Run "
                "`micromamba create -p DIR -c conda-forge autorift=1.5.0`, and set it to DIR/bin/python."
            ) from error


def hash_code() -> str:
    """Return a name for the code of ogive and the benchmarks, so that no run of other code is taken for current."""
    files = [*Path(og.__file__).parent.rglob("*.py"), *Path(__file__).parents[1].rglob("*.py")]
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in sorted(files)))
    return f"{og.__version__}-{digest.hexdigest()[:12]}"


def measure_parts(names: Sequence[str], pages: Sequence[Path], keep: Path | None) -> None:
    """Measure these parts, and write their blocks."""
    check_markers(pages)
    check_needs(names)
    with runs_folder(keep and keep / hash_code()) as folder:
        for name in names:
            print(f"Measuring {name} ...", flush=True)
            start = time.perf_counter()
            texts = PARTS[name].measure(folder)
            write_blocks(pages, {block: texts[block] for block in PARTS[name].blocks}, make_stamp())
            print(*texts.values(), f"Written after {time.perf_counter() - start:.0f} s.\n", sep="\n\n", flush=True)


def main() -> str | None:
    """Measure the parts of the command line; return what is wrong."""
    parser = make_parser(__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
    arguments = parser.parse_args()
    try:
        measure_parts(arguments.parts or list(PARTS), PAGES, arguments.keep)
    except FiguresError as error:
        return str(error)
    return None


if __name__ == "__main__":
    sys.exit(main())
