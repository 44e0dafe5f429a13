"""Compile the Numba code of matching, inversion and derived maps in advance, so that new workers start at once.

    python -m ogive.precompile

is a step in building a container image, and of `make wheel`. With `matching`, `series` or `maps` as its argument, it
compiles only that part. If the owner of the installed package runs it, the code is saved beside the sources, where
every user finds it. Whatever is missing there is compiled on first use, and kept in the user's own folder.
"""

import argparse
import logging
import subprocess
import sys
import time
from collections.abc import Callable, Collection, Iterator
from functools import partial
from typing import Any

import numpy as np
import xarray as xr
from scipy import ndimage

from . import filters
from .clean._registration import drop_stuck_baselines, sample_ice
from .core import registry
from .core._jit.cache import PACKAGE
from .core._jit.function import Compiled
from .errors import OgiveError
from .invert import AnnualOptions, Screening, invert, mean_map
from .invert._end_windows import quiet_windows
from .invert._invert import METHODS
from .invert._smoothing import average_smoothing
from .kernels import KERNELS, NCC, Multipass
from .products.flowline import flowline
from .products.overview import coarse
from .testing.correlated import Bend
from .testing.velocity_cubes import velocity_cube
from .track.blocks import compile_kernel
from .validate.glaft import spread

log = logging.getLogger("ogive")


def precompile(parts: Collection[str] = ("matching", "series", "maps")) -> int:
    """Compile the named parts by running each of their methods on small synthetic data.

    Returns the number of compiled signatures that this process then has (see `signatures`). A kernel whose packages are
    not installed is left out, with a warning.
    """
    for part in parts:
        for name, step in PARTS[part]():
            start = time.perf_counter()
            try:
                step()
            except (OgiveError, ImportError) as error:
                log.warning("%s is not compiled: %s", name, error)
            else:
                log.info("%s: %.0f s", name, time.perf_counter() - start)
    return len(signatures())


def signatures() -> set[tuple[str, str]]:
    """Return (name, argument types) of each compiled function of ogive that this process has called from Python."""
    functions: set[Compiled] = set()
    for name, module in list(sys.modules.items()):
        if name.split(".")[0] == PACKAGE.name:
            functions.update(value for value in vars(module).values() if isinstance(value, Compiled))
    compiled: set[tuple[str, str]] = set()
    for function in functions:
        if "entry" in vars(function):  # Python has called it
            name = f"{function.py_func.__module__}.{function.py_func.__qualname__}"
            compiled.update((name, str(types)) for types in function.signatures)
    return compiled


Steps = Iterator[tuple[str, Callable[[], object]]]
"""The compilation steps of one of the `PARTS`: each is a name for the log, and a function that triggers compiling."""


def _list_matching_steps() -> Steps:
    yield "ncc", lambda: compile_kernel(NCC())
    yield "ncc, round a prior", lambda: compile_kernel(NCC(), guided=True)
    yield "ncc, stacked pairs", lambda: compile_kernel(NCC(), stacked=True)
    yield "ncc, several chips", lambda: compile_kernel(NCC(chip=(16, 32)))
    yield "ncc, coarse first", lambda: compile_kernel(NCC(coarse=2))
    yield "ncc, quadric", lambda: compile_kernel(NCC(refine="quadric"))
    yield "ncc, affine", lambda: compile_kernel(NCC(refine="affine"))
    yield "multipass, strips", lambda: compile_kernel(Multipass(), strips=True)
    yield "multipass, sheared ice", _match_sheared
    for name in KERNELS:
        if name != "ncc":
            yield name, partial(_compile_with_defaults, name)


def _compile_with_defaults(name: str) -> None:
    compile_kernel(KERNELS[name]())


def _match_sheared() -> None:
    """Match noise that is sheared enough for a second pass on a deformed image."""
    kernel = Multipass(max_shift=32)
    side = 16 * kernel.step + 2 * kernel.halo()
    first = ndimage.gaussian_filter(np.random.default_rng(0).standard_normal((side, side), np.float32), 1)
    second = ndimage.affine_transform(first, [[1.0, 0.08], [0.0, 1.0]], (-0.04 * side, 0), mode="wrap")
    valid = np.ones(first.shape, np.bool_)
    kernel.match(kernel.prepare(first, valid), kernel.prepare(second, valid))


def _list_series_steps() -> Steps:
    velocity, _ = velocity_cube("100")
    for apply_filter in (filters.outliers, filters.local_median, filters.vector_median, filters.fill, filters.median):
        yield apply_filter.__name__, partial(_filter, apply_filter, velocity)
    yield "registration on ice", lambda: drop_stuck_baselines(sample_ice(velocity).compute(), velocity)
    yield "mean map", lambda: mean_map(velocity)
    ones = np.ones((1, 1), np.float32)
    yield "smoothing by chips", lambda: average_smoothing(([0], [1]), np.array([[0.0, 1.0]]), ones, ones, ones)
    years = {"start": "2017-01-01", "end": "2019-01-01"}  # whole years: the pairs begin and end within a year
    for method in METHODS:
        yield method, partial(_invert, velocity, method=method, **years)
    yield "groups of satellites", lambda: _invert(velocity, screening=Screening(compare_groups=True), partial=False)
    plain = AnnualOptions(robust=False)
    yield "annual, as ITS_LIVE", lambda: _invert(velocity, method="annual", **years, options=plain)


def _filter(apply_filter: Callable[[xr.Dataset], xr.Dataset], velocity: xr.Dataset) -> None:
    apply_filter(velocity).compute()


def _invert(velocity: xr.Dataset, **options: Any) -> None:
    with quiet_windows():
        invert(velocity, **options)


def _list_map_steps() -> Steps:
    pairs = Bend(shape=(8, 16)).pairs(seed=0).chunk()
    yield "flow lines", lambda: flowline(pairs, float(pairs["x"][8]), float(pairs["y"][4]))
    yield "overviews", lambda: coarse(pairs, 2).compute()
    yield "spread on rock", lambda: spread(*np.random.default_rng(0).standard_normal((2, 100)))
    for subject in registry.ENTRIES["compile"]:
        yield subject, registry.load("compile", subject)


PARTS: dict[str, Callable[[], Steps]] = {
    "matching": _list_matching_steps,
    "series": _list_series_steps,
    "maps": _list_map_steps,
}

if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m ogive.precompile", description="Compile ahead.")
    parser.add_argument("part", nargs="?", choices=PARTS, help="default: all")
    logging.basicConfig(level=logging.INFO, format="%(message)s")
    part = parser.parse_args().part
    if part:
        n_signatures = precompile([part])
        log.info("%d functions and signatures for %s are compiled", n_signatures, part)
    else:
        # numba compiles one function at a time, so each part has a process.
        processes = [subprocess.Popen([sys.executable, "-m", "ogive.precompile", part]) for part in PARTS]
        exit_codes = [process.wait() for process in processes]
        sys.exit(max(exit_codes))
