"""How long a user waits: the README's call on an imitation of the archive, and its parts, beside an earlier commit.

    python benchmarks/wait.py [--keep FOLDER]

It takes about an hour on two idle cores, most of it for the earlier commit, and needs OGIVE_DATA and the history of the
repository. `AUTORIFT_PYTHON` is as in `real_pairs.py`. A kept folder holds the scenes (2 GB) and a file for each
measurement; delete those that are to be taken again.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import default_runs
import report
import wait_archive
import wait_call
from one_glacier_ratios import ROOT, extract_commit
from report import Row, Table

BEFORE = "ce9ad3a0"
"""The last commit that previewed one scene after the other."""
HERE = Path(__file__).parent
OBERALETSCH = default_runs.DATA / "imagery/swiss_s2_oberaletsch"
report.FORMATS.update(dict.fromkeys(("before", "now", "aim", "GB", "peak GB"), ".2f"))
report.FORMATS.update(dict.fromkeys(("wall s", "CPU s", "requests", "round trips"), ",.0f"))


def measure_tree(tree: Path, folder: Path, name: str) -> dict[str, Any]:
    """Take all measurements of one version, except those that the folder has."""
    archive, output = folder / "archive", folder / f"run_{name}"
    parts: dict[str, Callable[[], Any]] = {
        "series": partial(run_script, tree, "wait_series.py"),
        "kernel": partial(run_script, tree, "wait_kernel.py"),
        "cores": partial(time_cores, tree),
        "call": partial(wait_call.measure_call, tree, archive, output),
        "resumed": partial(wait_call.measure_call, tree, archive, output, until="matching"),
    }
    files = {part: folder / f"{name}_{part}.json" for part in parts}
    if not all(file.exists() for file in files.values()):
        run_python(tree, "-m", "ogive.precompile")
    for part, measure in parts.items():
        if not files[part].exists():
            files[part].write_text(json.dumps(measure()), encoding="utf-8")
    return {part: json.loads(file.read_text(encoding="utf-8")) for part, file in files.items()}


def run_python(tree: Path, *arguments: str, cores: int | None = None) -> str:
    """Run Python with the ogive of a tree, on so many cores, and return its output."""
    environment = os.environ | {"PYTHONPATH": str(tree / "src")}
    allowed = sorted(os.sched_getaffinity(0))[:cores]
    restrict = partial(os.sched_setaffinity, 0, allowed)
    command = [sys.executable, *arguments]
    return subprocess.check_output(command, env=environment, text=True, preexec_fn=restrict)


def run_script(tree: Path, script: str) -> dict[str, float]:
    """Return the figures that a script prints as its last line."""
    return json.loads(run_python(tree, str(HERE / script)).splitlines()[-1])


def time_cores(tree: Path) -> dict[str, float]:
    """Return the wall time of a default run of Oberaletsch on one core and on two, imports included."""
    seconds = {}
    for name, cores in (("one", 1), ("two", 2)):
        with tempfile.TemporaryDirectory() as folder:
            arguments = {"source": str(OBERALETSCH / "images"), "ice": str(OBERALETSCH / "outline.geojson")}
            arguments["output"] = f"{folder}/run"
            start = time.perf_counter()
            run_python(tree, "-c", f"import ogive; ogive.measure(**{arguments!r}, progress=False)", cores=cores)
            seconds[name] = time.perf_counter() - start
    return seconds


def list_figures(version: dict[str, Any], before: dict[str, Any]) -> list[tuple[str, float, float]]:
    """Return the name, the value and the aim of each figure of a version."""
    steps, kernel, series = version["call"]["steps"], version["kernel"], version["series"]
    scenes = len(wait_archive.list_overpasses())
    resumed_trips = version["resumed"]["steps"].get("previews", {}).get("round trips", 0)
    figures = [
        ("the call: wall time, over before", steps["all"]["wall s"] / before["call"]["steps"]["all"]["wall s"], 0.5),
        ("previews: round trips for each scene", steps["previews"]["round trips"] / scenes, 2),
        ("the same when a run resumes", resumed_trips / scenes, 0),
        ("the series on two threads: share of the busier", series["busier_share"], 0.6),
        ("Oberaletsch: wall time on two cores over one", version["cores"]["two"] / version["cores"]["one"], 0.65),
        ("the series of a record with jumps, over one without", series["jumps_ratio"], 2),
        ("kernel on Swiss pairs, over before", kernel["swiss_kernel_s"] / before["kernel"]["swiss_kernel_s"], 0.7),
        ("kernel on Yahtse, over before", kernel["yahtse_kernel_s"] / before["kernel"]["yahtse_kernel_s"], 0.8),
    ]
    if "autorift_yahtse_s" in kernel:
        ratio = kernel["yahtse_chain_s"] / kernel["autorift_yahtse_s"]
        figures.append(("Yahtse, files to filtered vectors, over autoRIFT", ratio, 1.25))
    return figures


def main() -> None:
    """Measure both versions, and print the steps of their calls and the table of aims."""
    keep = default_runs.make_parser(__doc__).parse_args().keep
    with default_runs.runs_folder(keep) as folder:
        wait_archive.write_archive(folder / "archive", default_runs.DATA)
        before = measure_tree(extract_commit(folder / BEFORE, BEFORE), folder, "before")
        now = measure_tree(ROOT, folder, "now")
    about = f"Delay {wait_call.LATENCY_S} s, {wait_call.BANDWIDTH * 8 / 1e6:.0f} Mbit/s."
    for name, version in ((f"commit {BEFORE}", before), ("now", now)):
        rows = [Row(step, figures) for step, figures in version["call"]["steps"].items()]
        print(report.printed(Table(f'og.measure("Aletsch", "2022"), {name}', about, rows)))
    pairs = zip(list_figures(before, before), list_figures(now, before), strict=True)
    rows = [Row(name, {"before": old, "now": new, "aim": aim}) for (name, old, aim), (_, new, _) in pairs]
    print(report.printed(Table("Aims", f"Beside commit {BEFORE}. Requests that overlap are one round trip.", rows)))


if __name__ == "__main__":
    main()
