"""Build a wheel that holds compiled code, so that a first run compiles nothing.

The code fits one release of numba, one minor version of Python and one operating system, on any processor with AVX2 or
any of ARM. Everywhere else the wheel works like one without code.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from ogive.core._jit.cache import PACKAGE
from ogive.core._jit.target import PORTABLE_CPU, WHEEL_CODE

ROOT = Path(__file__).resolve().parents[1]


def build_wheel(commands: Sequence[Sequence[str]], out: Path) -> None:
    """Run the commands on a copy of the sources, and build the wheel from it with all that they have compiled."""
    with tempfile.TemporaryDirectory() as temporary:
        copy, cache = Path(temporary, "project"), Path(temporary, "cache")
        for name in ("src", "catalogs"):
            shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
        for name in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(ROOT / name, copy)
        settings = {"NUMBA_CPU_NAME": PORTABLE_CPU, "NUMBA_CPU_FEATURES": "", "NUMBA_CACHE_DIR": str(cache)}
        for command in commands:
            subprocess.run(command, env=os.environ | settings | {"PYTHONPATH": str(copy / "src")}, check=True)
        if not (files := list(cache.glob("*/*/*.nbc"))):
            sys.exit("no compiled code was cached: build with the numba of deploy/versions.txt")
        for file in files:
            folder = copy / "src" / WHEEL_CODE.relative_to(PACKAGE.parent) / file.parent.name
            folder.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, folder)
        subprocess.run([sys.executable, "-m", "build", "--wheel", "--outdir", out, copy], check=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    about = "interpreters to compile for, each with ogive's dependencies; default: this one"
    parser.add_argument("python", nargs="*", default=[sys.executable], help=about)
    build_wheel([[python, "-m", "ogive.precompile"] for python in parser.parse_args().python], ROOT / "dist")
