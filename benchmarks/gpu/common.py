"""What the benchmarks of the GPU share: the device, the scenes, a clock, and the comparison with the CPU."""

import json
import os
import time
from collections.abc import Callable
from typing import Any
from unittest import mock

import numpy as np
from numpy.typing import NDArray

from ogive.kernels import NCC
from ogive.kernels._gpu import probe
from support.cuda import Cpu

from . import FIGURES, REHEARSAL

USUAL = NCC(chip=32, search=8, step=8, backend="cupy")
REHEARSES = bool(os.environ.get(REHEARSAL))
REPEATS = 1 if REHEARSES else 3
AGREEING = "within 0.001 px of the CPU"
LEAST_AGREEING = 0.995


def open_device() -> Any:
    """Return the card; in a rehearsal the CPU, which ogive then takes for its card."""
    if REHEARSES:
        mock.patch.object(probe, "card", return_value=Cpu()).start()
    return probe.card()


def report(figures: dict[str, Any]) -> None:
    """Hand figures to the command at once, so that a later failure does not lose them."""
    print(FIGURES + json.dumps(figures), flush=True)


def time_best(call: Callable[[], Any], repeats: int = REPEATS) -> tuple[float, Any]:
    """Return the shortest time of a call by the clock [s], and its result."""
    seconds = []
    for _ in range(repeats):
        start = time.perf_counter()
        result = call()
        seconds.append(time.perf_counter() - start)
    return min(seconds), result


def measure_agreement(got: Any, expected: Any) -> float:
    """Return the share of the vectors (2, ...) of either that the other has within 0.001 px."""
    has_vector = np.isfinite(got[0]) | np.isfinite(expected[0])
    return float(np.mean(np.hypot(*np.subtract(got, expected))[has_vector] <= 1e-3))


def make_scene(images: tuple[NDArray[Any], NDArray[Any]], k: int) -> NDArray[np.uint16]:
    """Return scene k of a series in which two images take turns, each time with a little noise of its own."""
    noise = np.random.default_rng(k).integers(0, 100, images[0].shape, np.uint16)
    return np.asarray(images[k % 2] + noise)
