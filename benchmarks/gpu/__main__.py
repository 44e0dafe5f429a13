"""Test and time the GPU code on this machine, within ten minutes and without a network.

    python -m benchmarks.gpu [STEP ...]

Run it from the top of the source tree; ogive need not be installed. Each step is a process of its own, and the next
one runs whether it fails or not. The end is one table, and one file with all figures and logs.

tests    tests/kernels/test_ncc_cuda.py; like `arrays`, it needs only numba, SciPy, CuPy, lazy-loader and pytest
memory   some of these tests under compute-sanitizer, if that is installed
arrays   speed and agreement with the CPU, for scenes in memory
ampcor   speed and error beside PyCuAmpcor, if that is installed
store    from files to a store, with the card and without, if ogive is installed with all its packages
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from . import FIGURES, LEFT_OUT, REHEARSAL

ROOT = Path(__file__).resolve().parents[2]
TESTS = "tests/kernels/test_ncc_cuda.py"
LIMITS_S = {"tests": 180, "memory": 80, "arrays": 100, "ampcor": 60, "store": 170}
"""The steps, and when each is stopped; together under ten minutes."""
REHEARSAL_LIMIT_S = 900
CHECKED = "priors or stacks or high_pass or cut_up or affine or odd or shared_memory or snow"
"""The tests that run under the memory checker: together they reach every kernel."""


def make_command(step: str, rehearses: bool) -> list[str]:
    """Return the command of a step."""
    # The shared fixtures and the filters of warnings would import the geographic packages.
    pytest = [sys.executable, "-m", "pytest", "-q", "--noconftest", "-o", "filterwarnings=", TESTS]
    if step == "tests":
        return [*pytest, "-m", "slow and not gpu" if rehearses else "gpu"]
    if step == "memory":
        return ["compute-sanitizer", "--error-exitcode", "1", *pytest, "-m", "gpu", "-k", CHECKED]
    return [sys.executable, "-m", f"benchmarks.gpu.{step}"]


def run_step(step: str, rehearses: bool) -> dict[str, Any]:
    """Return the outcome of a step, its seconds, its figures and its log."""
    if step == "memory" and (rehearses or not shutil.which("compute-sanitizer")):
        return {"outcome": "left out", "seconds": 0, "figures": {}, "log": ["needs a card, and compute-sanitizer"]}
    path = os.pathsep.join(filter(None, [str(ROOT / "src"), os.environ.get("PYTHONPATH")]))
    environment = os.environ | {"PYTHONPATH": path, "PYTHONUNBUFFERED": "1", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    environment |= {REHEARSAL: "1"} if rehearses else {"OGIVE_LONG": "1"}
    environment |= {"OGIVE_CHECKS_MEMORY": "1"} if step == "memory" else {}
    limit_s = REHEARSAL_LIMIT_S if rehearses else LIMITS_S[step]
    start = time.monotonic()
    try:
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        done = subprocess.run(make_command(step, rehearses), cwd=ROOT, env=environment, timeout=limit_s, **output)
        outcome = {0: "passed", LEFT_OUT: "left out"}.get(done.returncode, "FAILED")
        printed = done.stdout
    except subprocess.TimeoutExpired as stopped:
        outcome = "FAILED"
        printed = (stopped.stdout or b"") + f"\nstopped after {limit_s} s".encode()
    figures, log = {}, []
    for line in printed.decode(errors="replace").splitlines():
        if line.startswith(FIGURES):
            figures |= json.loads(line.removeprefix(FIGURES))
        elif line.strip():
            log.append(line)
    return {"outcome": outcome, "seconds": round(time.monotonic() - start), "figures": figures, "log": log}


def format_table(steps: dict[str, dict[str, Any]]) -> str:
    """Return a line for each step, with the end of its log, and one for each figure that is a number or a word."""
    lines = []
    for name, step in steps.items():
        lines.append(f"{name:7} {step['outcome']:8} {step['seconds']:4} s  {''.join(step['log'][-1:])[:200]}")
        for label, value in step["figures"].items():
            if not isinstance(value, dict):
                lines.append(f"    {label:68} {format(value, '.4g') if isinstance(value, float) else value}")
    return "\n".join(lines)


def main() -> None:
    """Run the steps; fail if one of them does."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("steps", nargs="*", metavar="STEP", help="default: all")
    parser.add_argument("--json", type=Path, default=Path("gpu.json"), help="the file; default: gpu.json")
    parser.add_argument("--rehearse", action="store_true", help="without a card: the CUDA source on the CPU")
    given = parser.parse_args()
    if unknown := set(given.steps) - set(LIMITS_S):
        parser.error(f"a step must be one of {', '.join(LIMITS_S)} (found {', '.join(unknown)})")
    steps = {}
    for name in given.steps or LIMITS_S:
        print(f"{name} ...", file=sys.stderr, flush=True)
        steps[name] = run_step(name, given.rehearse)
        given.json.write_text(json.dumps(steps, indent=1), encoding="utf-8")
    print(format_table(steps))
    sys.exit(any(step["outcome"] == "FAILED" for step in steps.values()))


if __name__ == "__main__":
    main()
