"""Whether this process has a GPU that works. To count cards is not enough: CuPy may lack a compiler that knows them."""

import logging
import math
import threading
import time
from dataclasses import dataclass

import numpy as np

from ..._advice import advise, register_stored
from ...errors import quote_value
from .._correlation.geometry import Geometry, Pass
from .._correlation.quality import Rules
from . import ncc
from .device import Device, Gpu, GpuError
from .scenes import Window
from .source import ANSWERS

log = logging.getLogger("ogive")
_INSTALL_FIX = register_stored(
    advise("install ogive with its extra cuda12 or cuda13 where nvidia-smi shows a card", 'say {backend="numba"}')
)
_BUSY_FIX = register_stored(advise("end other programs on the card, and try again", 'say {backend="numba"}'))
RETRY_S = 60.0
"""How long `available` trusts a failed trial: the card may have been full for a moment."""
_LOCK = threading.Lock()


@dataclass
class Found:
    """What the trials of this process have shown."""

    gpu: Gpu | None = None
    failed_at: float = -math.inf


FOUND = Found()


def available() -> bool:
    """Test whether this process has a GPU that has matched a small pair rightly."""
    if FOUND.gpu is None and time.monotonic() > FOUND.failed_at + RETRY_S:
        try:
            card()
        except GpuError as error:
            log.debug("no GPU works in this process: %s", error)
    return FOUND.gpu is not None


def card() -> Gpu:
    """Return the GPU of this process.

    Raises
    ------
    GpuError
        None works.
    """
    with _LOCK:
        if FOUND.gpu is not None:
            return FOUND.gpu
        try:
            gpu = Gpu()
            if (off := measure_error(gpu)) < 0.01:
                FOUND.gpu = gpu
                return gpu
            reason = f"a test match that is {off:.2f} px off"
        except Exception as error:  # CuPy has classes of its own, which only exist where it is installed
            reason = f"{type(error).__name__}: {quote_value(str(error))}"
        FOUND.failed_at = time.monotonic()
    raise GpuError(
        'backend "cupy"',
        rule="needs CuPy with its compiler, and an NVIDIA GPU that works",
        value=reason,
        fix=_BUSY_FIX if "out of memory" in reason.lower() else _INSTALL_FIX,
    )


def measure_error(device: Device) -> float:
    """Return a device's error on a small pair of known displacement [px]."""
    truth = 1.3, -0.6
    y, x = np.indices((96, 96))
    waves = np.random.default_rng(0).uniform(-1, 1, (30, 3))
    windows = {}
    for scene, (dy, dx) in enumerate(((0, 0), truth)):
        image = np.sum([np.cos(v * (y - dy) + u * (x - dx) + 3 * phase) for v, u, phase in waves], 0)
        windows[scene] = Window(image.astype(np.float32), y >= 0, needs_high_pass=True)
    layer = ncc.Layer([(0, 1)], [Pass(3, np.ones((1, 5, 5), bool))])
    rules = Rules(np.array([16.0]), 0.2, 1.0, [1], 1.0, "translation", 2)
    batch = ncc.Batch([layer], windows, windows, Geometry((16,), 8, 3, 20), rules)
    with device.turn():
        answers = device.get(ncc.match_uploaded(batch, ncc.upload(batch, device), device, ncc.SEARCH_BYTES))
    return math.dist([answers[ANSWERS.index(name), 0, 2, 2] for name in ("dy", "dx")], truth)
