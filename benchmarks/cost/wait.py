"""How long a user waits: the README's call on an imitation of the archive, step by step, and when it resumes.

    python -m benchmarks.cost.wait [--keep FOLDER]

It takes a quarter of an hour on two idle cores, and needs OGIVE_DATA. A kept folder holds the scenes (2 GB). Requests
that overlap count as one round trip.
"""

import subprocess
import sys
import tempfile
from pathlib import Path

from benchmarks import default_runs, report
from benchmarks.cost import wait_archive, wait_call
from benchmarks.report import Row, Table
from support import DATA

report.FORMATS.update(dict.fromkeys(("GB", "peak GB"), ".2f"))
report.FORMATS.update(dict.fromkeys(("wall s", "CPU s", "requests", "round trips"), ",.0f"))


def main() -> None:
    """Make the call, then again until it would match, and print the steps of both."""
    keep = default_runs.make_parser(__doc__).parse_args().keep
    about = f"Delay {wait_call.LATENCY_S} s, {wait_call.BANDWIDTH * 8 / 1e6:.0f} Mbit/s."
    subprocess.run([sys.executable, "-m", "ogive.precompile"], check=True)
    with default_runs.runs_folder(keep) as folder, tempfile.TemporaryDirectory() as scratch:
        wait_archive.write_archive(folder / "archive", DATA)
        for name, until in (("first call", ""), ("resumed", "matching")):
            call = wait_call.measure_call(folder / "archive", Path(scratch, "run"), until)
            rows = [Row(step, figures) for step, figures in call["steps"].items()]
            print(report.printed(Table(f'og.measure("Aletsch", "2022"), {name}', about, rows)))


if __name__ == "__main__":
    main()
