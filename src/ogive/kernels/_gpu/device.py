"""A GPU as the threads of a process share it, and what happens when it breaks.

Matching asks few things of a device (`Device`), so that `tests/support/cuda.py` can do them on the CPU: that is how the
kernels are tested where there is no GPU.
"""

import logging
import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from queue import LifoQueue
from typing import Any, Protocol

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ..._advice import advise, register_stored
from ...errors import OgiveError
from .source import OPTIONS, source

log = logging.getLogger("ogive")
_RESTART_FIX = register_stored(advise("start Python anew and run the same line", 'say {NCC(backend="numba")}'))
STREAMS = 2
"""Batches on a card at a time, however many threads read scenes: one is copied while the other is matched."""
KEPT_SHARE = 1 / 32
"""The most of a card's memory that a process keeps between its turns, since other processes may share the card."""


class GpuError(OgiveError):
    """A GPU was asked for, and none works."""


class Device(Protocol):
    """The operations that matching needs of a device. A device whose memory is full raises MemoryError."""

    @property
    def processors(self) -> int:
        """The number of its multiprocessors."""

    def turn(self) -> AbstractContextManager[None]:
        """Wait until this thread may use it; when the turn ends, all its work is done."""

    def put(self, array: NDArray[Any]) -> Any:
        """Copy an array to the device."""

    def stack(self, arrays: Sequence[NDArray[Any]], dtype: DTypeLike) -> Any:
        """Copy arrays of one shape into one array of the device."""

    def empty(self, shape: tuple[int, ...], dtype: DTypeLike) -> Any:
        """Allocate an array on the device."""

    def get(self, array: Any) -> NDArray[Any]:
        """Copy an array from the device."""

    def launch(
        self, name: str, grid: tuple[int, int, int], threads: int, args: tuple[Any, ...], shared: int = 0
    ) -> None:
        """Run a kernel on arrays of the device, ints and floats, with `shared` bytes of shared memory."""


def for_each(device: Device, name: str, items: int, layers: int, *args: Any) -> None:
    """Run a kernel that has a thread for each item, in each of some layers or scenes."""
    device.launch(name, (-(-items // 128), layers, 1), 128, args)


class Gpu:
    """CuPy's current card, in the thread that makes this object; all threads then use that card."""

    def __init__(self) -> None:
        import cupy

        self._cupy = cupy
        self._device = cupy.cuda.Device()
        self._pool = cupy.cuda.MemoryPool()
        self.memory = int(self._device.mem_info[1])
        self.processors = int(self._device.attributes["MultiProcessorCount"])
        self._module = cupy.RawModule(code=source(), options=OPTIONS)
        self._kernels: dict[str, Any] = {}
        # CuPy keeps freed memory for the stream that had it: the last one used is the next.
        self._streams: LifoQueue[Any] = LifoQueue()
        for _ in range(STREAMS):
            self._streams.put(cupy.cuda.Stream(non_blocking=True))

    @contextmanager
    def turn(self) -> Iterator[None]:
        """Give this thread a stream of its own, so that copies and kernels of others do not wait for it."""
        stream = self._streams.get()
        try:
            with self._device, stream, self._cupy.cuda.using_allocator(self._pool.malloc):
                try:
                    yield
                finally:
                    self._finish(stream)
        finally:
            self._streams.put(stream)

    def _finish(self, stream: Any) -> None:
        try:
            stream.synchronize()
        except RuntimeError as error:
            raise BrokenError(
                "GPU",
                rule="has failed, and answers no call of this process any more",
                value=str(error),
                fix=_RESTART_FIX,
            ) from None
        if self._pool.total_bytes() > KEPT_SHARE * self.memory:
            self._pool.free_all_blocks()

    def put(self, array: NDArray[Any]) -> Any:
        """Copy an array to the device."""
        return self.stack([array], array.dtype)[0]

    def stack(self, arrays: Sequence[NDArray[Any]], dtype: DTypeLike) -> Any:
        """Copy arrays of one shape into one array of the device."""
        stacked = self.empty((len(arrays), *arrays[0].shape), dtype)
        for place, array in zip(stacked, arrays, strict=True):
            place.set(np.ascontiguousarray(array, dtype))
        return stacked

    def empty(self, shape: tuple[int, ...], dtype: DTypeLike) -> Any:
        """Allocate an array on the device."""
        return self._cupy.empty(shape, dtype)

    def get(self, array: Any) -> NDArray[Any]:
        """Copy an array from the device."""
        return np.asarray(array.get())

    def kernel(self, name: str) -> Any:
        """Return one of the kernels; all are compiled when the first is asked for."""
        if name not in self._kernels:
            self._kernels[name] = self._module.get_function(name)
        return self._kernels[name]

    def launch(
        self, name: str, grid: tuple[int, int, int], threads: int, args: tuple[Any, ...], shared: int = 0
    ) -> None:
        """Run a kernel."""
        self.kernel(name)(grid, (threads,), tuple(map(cast_argument, args)), shared_mem=shared)


class BrokenError(GpuError):
    """The GPU is unusable: after an illegal access or a failed launch, CUDA refuses every call of a process."""


def cast_argument(argument: Any) -> Any:
    """Cast a number to 32 bits, as the kernels take it: CuPy would pass those of Python in 64."""
    if isinstance(argument, int | np.integer):
        return np.int32(argument)
    return np.float32(argument) if isinstance(argument, float) else argument


def _find_worker() -> Any:
    """Return the worker of Dask whose task this thread runs, or None."""
    try:
        return sys.modules["distributed"].get_worker()
    except (KeyError, ValueError):
        return None


def end_worker(error: BrokenError) -> None:
    """End this process, if it is a worker that a nanny starts anew.

    It would fail each block in a moment, and so get almost all of them. As it is, its blocks run again elsewhere.
    """
    if (worker := _find_worker()) is not None and worker.nanny:
        log.critical("%s. This worker ends", error)
        os._exit(1)
