"""Build a wheel that holds compiled code, so that a first run compiles nothing.

The code fits one release of numba, one minor version of Python and one operating system, on any processor with AVX2 or
any of ARM. With that Python and system, the wheel requires the numba and llvmlite that built it. Everywhere else it
works like one without code.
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
_PRINT_REQUIREMENTS = """
import platform, sys
from importlib.metadata import version
python = ".".join(platform.python_version_tuple()[:2])
where = f"python_version == '{python}' and sys_platform == '{sys.platform}'"
for name in ("numba", "llvmlite"):
    print(f"{name}=={version(name)}; {where} and platform_machine == '{platform.machine()}'")
"""
"""A program that prints the requirements of the code that its interpreter compiles."""


def pin_compiler(pyproject: Path, pythons: Sequence[str]) -> None:
    """Require the numba and llvmlite of each interpreter, for its version of Python and its system alone."""
    outputs = [subprocess.check_output([python, "-c", _PRINT_REQUIREMENTS], encoding="utf-8") for python in pythons]
    pins = "".join(f'  "{line}",\n' for line in dict.fromkeys("".join(outputs).splitlines()))
    start = "\ndependencies = [\n"
    before, after = pyproject.read_text(encoding="utf-8").split(start)
    pyproject.write_text(before + start + pins + after, encoding="utf-8")


def build_wheel(commands: Sequence[Sequence[str]], out: Path) -> None:
    """Run Python commands on a copy of the sources, and build the wheel from it with all that they have compiled."""
    with tempfile.TemporaryDirectory() as temporary:
        copy, cache = Path(temporary, "project"), Path(temporary, "cache")
        for name in ("src", "catalogs"):
            shutil.copytree(ROOT / name, copy / name, ignore=shutil.ignore_patterns("__pycache__"))
        for name in ("pyproject.toml", "README.md", "LICENSE"):
            shutil.copy(ROOT / name, copy)
        pin_compiler(copy / "pyproject.toml", [command[0] for command in commands])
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
