"""The code of the GPU backend on the CPU: the same CUDA kernels and the same launches, on a machine without a GPU."""

from dataclasses import asdict, dataclass
from typing import Any

import numpy as np

from ogive.kernels import NCC, KernelBase
from ogive.kernels._gpu.device import Device

from .cuda import Cpu


@dataclass(frozen=True)
class GpuCodeOnCpu(NCC):
    """NCC whose CUDA kernels run on the CPU."""

    backend: str = "cupy"

    def _device(self) -> Cpu:
        return Cpu()


def on(device: Device, kernel: NCC) -> NCC:
    """The same kernel on that device."""

    class There(NCC):
        def _device(self) -> Device:
            return device

    return There(**{**asdict(kernel), "backend": "cupy"})


@dataclass(frozen=True)
class Uniform(KernelBase):
    """A kernel that finds the same displacement everywhere, whatever the images show."""

    dy: float
    dx: float
    step: int = 8
    chip: int = 32

    def halo(self) -> int:
        return 32

    def prepare(self, image: Any, valid: Any) -> Any:
        return valid

    def match(self, first: Any, second: Any) -> Any:
        return self.answers(np.full(self.cells(first), self.dy), np.full(self.cells(first), self.dx))
