"""What ogive asks of CuPy, done on the CPU, with the faults that a card and its installation may have."""

import sys
import threading
from functools import partial
from types import SimpleNamespace
from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ogive.kernels._gpu import ncc, source

from .cuda import Cpu


class CuPy:
    """Stands for the module, and is all its streams.

    Parameters
    ----------
    fault : {"", "compiler", "wrong", "broken"}
        It has no NVRTC; its answers are wrong; its context is lost.
    memory : int
        Of the card [bytes].
    """

    def __init__(self, fault: str = "", memory: int = 16 << 30) -> None:
        self.fault, self.largest = fault, memory
        """No larger array finds room [bytes]."""
        self.launched: list[str] = []
        self.uploaded: list[tuple[int, ...]] = []
        self.downloads = self.most_at_once = 0
        self._threads: set[int] = set()
        runtime = SimpleNamespace(memGetInfo=lambda: (memory, memory))
        self.cuda = SimpleNamespace(runtime=runtime, Stream=lambda non_blocking: self)

    def __enter__(self) -> None:
        self._threads.add(threading.get_ident())
        self.most_at_once = max(self.most_at_once, len(self._threads))

    def __exit__(self, *_: object) -> None:
        self._threads.remove(threading.get_ident())

    def synchronize(self) -> None:
        """Where a fault of a kernel shows."""
        if self.fault == "broken":
            raise RuntimeError("cudaErrorIllegalAddress: an illegal memory access was encountered")

    def RawModule(self, code: str, options: tuple[str, ...]) -> Any:
        """The kernels."""
        assert (code, options) == (source.source(), ("--fmad=false",))
        return SimpleNamespace(get_function=lambda name: partial(self._launch, name))

    def _launch(self, name: str, grid: Any, block: Any, args: Any, shared_mem: int) -> None:
        assert all(isinstance(a, np.ndarray | np.int32 | np.float32) for a in args)
        assert threading.get_ident() in self._threads
        if self.fault == "compiler":
            raise RuntimeError('Failure finding "libnvrtc.so"')
        self.synchronize()
        self.launched.append(name)
        Cpu().launch(name, grid, block[0], args, shared_mem)

    def empty(self, shape: tuple[int, ...], dtype: DTypeLike) -> NDArray[Any]:
        """An array of the card."""
        if (size := np.prod(shape) * np.dtype(dtype).itemsize) > self.largest:
            raise MemoryError(f"Out of memory allocating {size} bytes")
        return Cpu().empty(shape, dtype)

    def asarray(self, array: NDArray[Any]) -> NDArray[Any]:
        """Up."""
        self.uploaded.append(array.shape)
        return Cpu().put(array)

    def asnumpy(self, array: NDArray[Any]) -> NDArray[Any]:
        """Down."""
        self.downloads += 1
        return array * np.float32(2 if self.fault == "wrong" else 1)


def install(cupy: Any) -> None:
    """Give this process that module; None: none."""
    sys.modules["cupy"] = cupy
    ncc._probe_gpu.cache_clear()
