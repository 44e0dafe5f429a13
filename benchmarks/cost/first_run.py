"""The wait of a new user: install into a fresh environment, then run the sample and the real Yahtse pair twice each.

Times are those of whole processes, with imports. Every run writes into a new folder, so none resumes another.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from benchmarks import report
from benchmarks.report import Row, Table
from support import DATA, ROOT

YAHTSE = DATA / "imagery/yahtse_landsat8_2016"
MEASURE = "import sys, ogive as og; og.measure(source=sys.argv[1], output=sys.argv[2])"
FIRST, SECOND, COMPILED = "first run (s)", "second run (s)", "compiled"
report.FORMATS |= {FIRST: ".1f", SECOND: ".1f", COMPILED: ".0f"}


def time_first_runs(package: Path, home: Path) -> Table:
    """Install a wheel or a source tree below an empty folder, and time both jobs."""
    uv, programs = [sys.executable, "-m", "uv", "--quiet"], home / "venv" / "bin"
    subprocess.run([*uv, "venv", "--python", sys.executable, programs.parent], check=True)
    install = [*uv, "pip", "install", "--python", programs / "python", "--compile-bytecode"]  # as pip does
    subprocess.run([*install, "--reinstall", "-c", ROOT / "deploy/versions.txt", package], check=True)
    jobs = {
        "ogive sample": [programs / "ogive", "sample"],
        "og.measure, Yahtse": [programs / "python", "-c", MEASURE, YAHTSE],
    }
    environment, rows = {"HOME": str(home), "PATH": os.defpath}, []
    for name, command in jobs.items():
        figures, before = {}, set(home.rglob("*.nbc"))
        for run in (FIRST, SECOND):
            start, output = time.perf_counter(), tempfile.mkdtemp(dir=home)
            done = subprocess.run([*command, output], cwd=home, env=environment, capture_output=True, text=True)
            figures[run] = time.perf_counter() - start
            if done.returncode:
                sys.exit(done.stderr)
        rows.append(Row(name, figures | {COMPILED: len(set(home.rglob("*.nbc")) - before)}))
    return Table(package.name, f"Elapsed time on {os.cpu_count()} cores, and new files of compiled code.", rows)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("package", nargs="+", type=Path, help="a wheel, or the folder of the sources")
    packages = parser.parse_args().package
    if not YAHTSE.is_dir():
        sys.exit(f"the Yahtse pair is not in {YAHTSE}: set OGIVE_DATA to the folder of real data")
    for package in packages:
        with tempfile.TemporaryDirectory() as folder:
            print(report.printed(time_first_runs(package.resolve(), Path(folder))), flush=True)
