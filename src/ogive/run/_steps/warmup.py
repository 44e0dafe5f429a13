"""Speed up a first run: while this process compiles the matching kernel, other processes compile the later steps.

numba compiles one function at a time in a process. The run finds the code of the other processes in numba's cache, or
waits for it.
"""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import numpy as np
import xarray as xr

from ... import filters
from ...core._runtime.cores import count_cores
from ...core._runtime.progress import on_compiling
from ...invert import invert
from ...invert._end_windows import quiet_windows
from ...kernels._refinement import refine, scene

# -P: files in the user's folder must not shadow modules.
_COMMAND = [sys.executable, "-P", "-c", f"import sys, {__name__} as module; module.compile_parts(sys.argv[1])"]


@contextmanager
def compile_in_background(*, has_series: bool, threads: int) -> Iterator[None]:
    """Start compiling the later steps on spare cores, as soon as this process has to compile anything.

    `threads` is what the run may use, by its cores and its memory. If the other processes fail, this one compiles
    everything itself. They are ended when the context is left.
    """
    needed = [name for name in PARTS if has_series or name != "series"]
    n_processes = min(threads - 1, count_cores() - 1, len(needed))
    waiting = [",".join(needed[k::n_processes]) for k in range(n_processes)]
    processes: list[subprocess.Popen[bytes]] = []

    def start() -> None:
        while waiting:
            parts = waiting.pop()
            with suppress(OSError):
                process = subprocess.Popen([*_COMMAND, parts], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                processes.append(process)

    try:
        with on_compiling(start):
            yield
    finally:
        for process in processes:
            process.terminate()
            process.wait()


def compile_parts(names: str) -> None:
    """Compile some of the `PARTS` in turn; commas separate their names."""
    for name in names.split(","):
        PARTS[name]()


def compile_refinement() -> None:
    """Make numba compile the refinement of matches, by running it on noise."""
    noise = np.random.default_rng(0).standard_normal((128, 128), np.float32)
    image = scene.prepare(noise)
    no_shift = np.zeros((5, 5))
    all_cells = np.ones((5, 5), np.bool_)
    refine.refine(image, image, no_shift, no_shift, all_cells, 32, centre=47.5, step=8)


def compile_series() -> None:
    """Make numba compile the inversion. Without screening, it needs no mean map first."""
    _invert_cells(screening=None)


def compile_map() -> None:
    """Make numba compile the median filter, the mean map and the screening, by running them on a few cells."""
    filters.local_median(_make_velocity()).compute()
    _invert_cells()


def _invert_cells(**options: Any) -> None:
    """Invert a few cells. They have an error for each vector, as after real matching."""
    velocity = _make_velocity().isel(mid_date=slice(30), y=slice(4), x=slice(4))
    velocity = velocity.assign(vx_error_px=abs(velocity["vx"]), vy_error_px=abs(velocity["vy"]))
    with quiet_windows():
        invert(velocity, every="10D", partial=False, **options)


def _make_velocity() -> xr.Dataset:
    from ...testing.velocity_cubes import velocity_cube  # the run itself does not need it

    return velocity_cube("100")[0]


PARTS = {"refinement": compile_refinement, "series": compile_series, "map": compile_map}
"""The functions that background processes run, by name, in the order in which they begin.

The series cannot be shared: it is one function that calls a hundred others, and takes a third of the time. So it begins
before the map, which also uses it to fit a glacier's relative speed.
"""
