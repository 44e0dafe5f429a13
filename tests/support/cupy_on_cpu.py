"""What ogive asks of CuPy, done on the CPU, with the faults that a card and its installation may have."""

import math
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from types import SimpleNamespace
from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ogive.kernels._gpu import probe, source

from .cuda import Cpu


class CuPy:
    """Stands for the module, and is its device, its pool of memory and all its streams. It counts what they do.

    Parameters
    ----------
    fault : {"", "compiler", "wrong", "broken"}
        It has no NVRTC; its answers are wrong; its context is lost.
    memory : int
        Of the card [bytes].
    """

    def __init__(self, fault: str = "", memory: int = 16 << 30) -> None:
        self.fault = fault
        self.largest = memory
        """No larger array finds room [bytes]."""
        self.forget()
        self.most_at_once = self._pooled = 0
        self.mem_info = memory, memory
        self.attributes = {"MultiProcessorCount": 1}
        self._threads: dict[int, int] = {}
        """How many of the device, a stream and the pool each thread has entered."""
        self.cuda = SimpleNamespace(
            Device=lambda: self,
            MemoryPool=lambda: self,
            Stream=lambda non_blocking: self,
            using_allocator=self._allocate_from,
        )
        cupy = self

        class Array(np.ndarray[Any, Any]):
            def set(self, array: NDArray[Any]) -> None:
                assert (array.dtype, array.shape, array.flags.c_contiguous) == (self.dtype, self.shape, True)
                cupy.uploaded.append(array)
                self[...] = array

            def get(self) -> NDArray[Any]:
                cupy.downloads += 1
                return np.asarray(self) * np.float32(2 if cupy.fault == "wrong" else 1)

        self._array = Array

    def forget(self) -> None:
        """Begin to count anew."""
        self.launched: list[str] = []
        self.uploaded: list[NDArray[Any]] = []
        self.downloads = self.waits = 0

    def __enter__(self) -> None:
        self._threads[threading.get_ident()] = self._threads.get(threading.get_ident(), 0) + 1
        self.most_at_once = max(self.most_at_once, sum(map(bool, list(self._threads.values()))))

    def __exit__(self, *_: object) -> None:
        self._threads[threading.get_ident()] -= 1

    @contextmanager
    def _allocate_from(self, malloc: Callable[[int], None]) -> Iterator[None]:
        assert malloc == self.malloc
        with self:
            yield

    def synchronize(self) -> None:
        """Where a fault of a kernel shows."""
        self.waits += 1
        self._check_context()

    def _check_context(self) -> None:
        assert self._threads.get(threading.get_ident()) == 3
        if self.fault == "broken":
            raise RuntimeError("cudaErrorIllegalAddress: an illegal memory access was encountered")

    def RawModule(self, code: str, options: tuple[str, ...]) -> Any:
        """The kernels."""
        assert (code, options) == (source.source(), ("--fmad=false",))
        return SimpleNamespace(get_function=lambda name: partial(self._launch, name))

    def _launch(self, name: str, grid: Any, block: Any, args: Any, shared_mem: int) -> None:
        assert all(isinstance(a, self._array | np.int32 | np.float32) for a in args)
        if self.fault == "compiler":
            raise RuntimeError('Failure finding "libnvrtc.so"')
        self._check_context()
        self.launched.append(name)
        Cpu().launch(name, grid, block[0], args, shared_mem)

    def empty(self, shape: tuple[int, ...], dtype: DTypeLike) -> NDArray[Any]:
        """An array of the card."""
        self.malloc(math.prod(shape) * np.dtype(dtype).itemsize)
        return Cpu().empty(shape, dtype).view(self._array)

    def malloc(self, size: int) -> None:
        """The pool grows."""
        if size > self.largest:
            raise MemoryError(f"Out of memory allocating {size} bytes")
        self._pooled += size

    def total_bytes(self) -> int:
        """What the pool keeps from other processes."""
        return self._pooled

    def free_all_blocks(self) -> None:
        """The pool gives it back."""
        self._pooled = 0


def install(cupy: Any) -> None:
    """Give this process that module; None: none."""
    sys.modules["cupy"] = cupy
    probe.FOUND = probe.Found()
