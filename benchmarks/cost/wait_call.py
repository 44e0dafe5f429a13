"""`og.measure("Aletsch", "2022")` on a local imitation of Earth Search: its steps, requests, bytes and memory.

The call runs in a process of its own. The files come with the delay and the bandwidth of a laptop in Europe. The few
requests of the search are answered at once, and are not counted.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pystac

from support.servers import Faults, Request, remote_range_server

LATENCY_S = 0.15
BANDWIDTH = 50e6 / 8
"""Bytes a second."""
STEPS = {
    "searching": "search",
    "reading previews": "previews",
    "measuring the speed": "survey",
    "reading and matching": "matching",
    "correcting": "cleaning",
    "estimating the mean map": "map",
    "computing the time series": "series",
    "summing up": "report",
    "drawing figures": "report",
}
"""The steps of the table, by the words with which the run announces them."""


def measure_call(archive: Path, output: Path, until: str = "") -> dict[str, Any]:
    """Make the call, and return its printed lines, the figures of each step, and its CPU time and peak memory.

    `until` names a step at which the call is ended.
    """
    environment = os.environ | {"OGIVE_OUTLINES": str(archive / "outlines")}
    environment.pop("NUMBA_NUM_THREADS", None)
    starts, lines = {"imports": time.monotonic()}, []
    with remote_range_server(archive, faults=Faults(latency=LATENCY_S, bandwidth=BANDWIDTH)) as server:
        command = [sys.executable, "-u", "-m", "benchmarks.cost.wait_call", server.url, str(archive), str(output)]
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as call:
            for line in map(bytes.decode, call.stdout):
                lines.append(line.rstrip())
                sys.stderr.write(line)
                if step := find_step(line):
                    starts.setdefault(step, time.monotonic())
                if step == until:
                    call.kill()
            _, status, usage = os.wait4(call.pid, 0)
        end = time.monotonic()
    if status and until not in starts:
        raise RuntimeError("the call failed; see its lines above")
    spans = zip(starts, starts.values(), [*list(starts.values())[1:], end], strict=True)
    steps = {name: summarise(server.requests, first, last) for name, first, last in spans}
    steps["all"] = summarise(server.requests, starts["imports"], end)
    steps["all"] |= {"CPU s": usage.ru_utime + usage.ru_stime, "peak GB": usage.ru_maxrss * 1024 / 1e9}
    return {"steps": steps, "lines": lines}


def find_step(line: str) -> str | None:
    """Return the step that a line of the progress announces."""
    text = re.sub(r"^ *\d+ s  ", "", line)
    return next((step for words, step in STEPS.items() if text.startswith(words)), None)


def summarise(requests: Sequence[Request], first: float, last: float) -> dict[str, float]:
    """Return the figures of a span of time. Requests that overlap count as one round trip."""
    inside = sorted((request for request in requests if first <= request.begin < last), key=lambda one: one.begin)
    round_trips, busy_until = 0, 0.0
    for request in inside:
        if request.begin >= busy_until:
            round_trips += 1
            busy_until = request.begin + LATENCY_S
    gigabytes = sum(request.size for request in inside) / 1e9
    return {"wall s": last - first, "requests": len(inside), "round trips": round_trips, "GB": gigabytes}


def make_call(files: str, archive: str, output: str) -> None:
    """Make the README's call, with the name of its archive leading to this machine."""
    import ogive as og
    from support.earth_search import OLD, earth_search, make_feature

    items = map(pystac.Item.from_dict, json.loads(Path(archive, "items.json").read_text(encoding="utf-8")))
    with earth_search() as api:
        api.features += [make_feature(item, OLD, files) for item in items]
        print(og.measure("Aletsch", "2022", output=output))


if __name__ == "__main__":
    make_call(*sys.argv[1:])
