"""Matching on a GPU: the trial of a worker's card before it gets a block."""

from ..kernels import NCC, Kernel
from ..kernels._gpu import probe
from ..kernels._gpu.device import GpuError


def on_gpu(kernel: Kernel | None) -> bool:
    """Return True if a kernel is set to match on a GPU."""
    return isinstance(kernel, NCC) and kernel.backend == "cupy"


def why_no_card() -> GpuError | None:
    """Return the reason why this process cannot match on a GPU, or None if it can."""
    try:
        probe.card()
    except GpuError as error:
        return error
    return None
