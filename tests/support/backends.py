"""The code of the GPU backend on the CPU: the same CUDA kernels and the same launches, on a machine without a GPU."""

from dataclasses import asdict, dataclass

from ogive.kernels import NCC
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
