"""The CPU time of a run by its parts, from cProfile: a function counts for the part that its file belongs to.

Libraries and shared code count for the parts that call them, in proportion to the time of these calls. Profiling slows
Python and not compiled code, so the shares of the kernel are a little too small.
"""

import cProfile
import pstats
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import psutil

import ogive

CAN_PROFILE = sys.version_info < (3, 12)
"""Later versions allow one profiler for all threads, which mixes their calls."""
PACKAGE = Path(ogive.__file__).parent
WRITING, OTHER = "writing, and reading stores", "planning, units"
PARTS = {
    "search": ("kernels/_correlation/",),
    "refinement": ("kernels/_refinement/",),
    "rest of the kernel": ("kernels/",),
    "pre-filter": ("kernels/enhance.py", "kernels/_high_pass.py"),
    "reading": ("cube/", "scenes/"),
    "corrections and filters": ("clean/", "kernels/_neighbours.py"),
    WRITING: ("store/", "cluster/", "core/_storage/"),
    "report": ("run/summary.py", "run/report.py", "run/_html/", "run/_steps/checks.py", "validate/", "view/"),
    OTHER: ("run/", "track/"),
}
"""Beginnings of paths in the package; the longest that fits decides."""
_WAITING = ("<method 'acquire' of '_thread.lock' objects>", "<built-in method posix.fdatasync>")
_ROUNDS = 10
"""Times that the parts are passed on from callers; libraries call in circles."""


class Profile(NamedTuple):
    """CPU seconds of each part, and how often blocks have prepared a window and matched a pair."""

    seconds: dict[str, float]
    prepared: int
    matched: int


def profile_parts(function: Callable[[], object]) -> Profile:
    """Profile a function, and the pools of threads that it starts."""
    profilers = [cProfile.Profile()]

    def begin_thread(*_: Any) -> None:
        sys.setprofile(None)
        if threading.current_thread().name.startswith("ThreadPoolExecutor"):
            profilers.append(profiler := cProfile.Profile())
            profiler.enable()

    start_s, start_zarr_s = time.process_time(), _read_background_seconds()
    threading.setprofile(begin_thread)
    try:
        profilers[0].runcall(function)
    finally:
        threading.setprofile(None)
    total_s, zarr_s = time.process_time() - start_s, _read_background_seconds() - start_zarr_s
    stats = pstats.Stats(*profilers).stats
    # The profiler reads the wall clock, because a CPU clock takes longer to read than most calls take.
    wall_s = _sum_by_part(stats)
    seconds = {part: wall * (total_s - zarr_s) / sum(wall_s.values()) for part, wall in wall_s.items()}
    seconds[WRITING] += zarr_s
    calls = {(Path(file).name, name): entry[1] for (file, _, name), entry in stats.items()}
    return Profile(seconds, calls["_block_matcher.py", "_prepare"], calls["_matching.py", "match"])


def find_part(file: str) -> str | None:
    """The part that a file belongs to; None for libraries and shared code."""
    path = Path(file).relative_to(PACKAGE).as_posix() if Path(file).is_relative_to(PACKAGE) else ""
    fitting = [(len(start), part) for part, starts in PARTS.items() for start in starts if path.startswith(start)]
    return max(fitting)[1] if fitting else None


def _read_background_seconds() -> float:
    """CPU time of the threads that outlive a run and are not profiled: those in which Zarr reads and writes."""
    others = [thread for thread in psutil.Process().threads() if thread.id != threading.get_native_id()]
    return sum(thread.user_time + thread.system_time for thread in others)


def _sum_by_part(stats: dict[Any, Any]) -> dict[str, float]:
    """Add up the times in the `stats` of `pstats.Stats`, except those of waiting for threads and the disk."""
    names = np.array(list(PARTS))
    shares = {key: (names == find_part(key[0])).astype(float) for key in stats}
    shared = sorted((key for key in stats if not shares[key].any()), key=lambda key: -stats[key][3])

    def average_callers(key: Any, column: int) -> Any:
        weighted = sum(
            (edge[column] * shares.get(caller, 0) for caller, edge in stats[key][4].items()), 0 * shares[key]
        )
        return weighted / weighted.sum() if weighted.any() else weighted

    # A shared function passes its callers' parts on by its cumulative time, and is split by its own time.
    for key in shared * _ROUNDS:
        shares[key] = average_callers(key, 3)
    shares |= {key: average_callers(key, 2) for key in shared}
    seconds = sum(entry[2] * shares[key] for key, entry in stats.items() if key[2] not in _WAITING)
    return dict(zip(PARTS, seconds.tolist(), strict=True))
