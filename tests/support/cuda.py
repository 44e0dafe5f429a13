"""CUDA kernels on the CPU: the source of the GPU backend, compiled as C++ and run thread by thread.

`cuda_shim.h` says what a kernel needs of CUDA in terms of C++. A `Cpu` takes the place of a GPU in `_gpu.ncc.match`,
so the kernels *and* the code that launches them are tested without a device. It finds what a device would not report:
memory that is read before it is written, writes beside an array, arguments of another type than the kernel's,
barriers that only some threads reach, and, by running the threads backwards, barriers that are missing.
"""

import ctypes
import functools
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from importlib import resources
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import DTypeLike, NDArray

from ogive.errors import OgiveError, Quoted
from ogive.kernels._gpu import source as _gpu_source
from ogive.kernels._gpu.device import cast_argument

from .errors import MissingError

GUARD = 256
"""Bytes before and after every array that nobody may write."""
SHARED = 48 << 10
"""Dynamic shared memory of a thread block [bytes]."""
FLAGS = (
    "-std=c++17",
    "-O1",
    "-ffp-contract=off",
    "-fPIC",
    "-shared",
    "-Wall",
    "-Werror",
    "-Wno-unknown-pragmas",
    "-Wno-deprecated-declarations",
    "-U_FORTIFY_SOURCE",  # takes a jump to another stack for a mistake
)


@dataclass(frozen=True)
class Cpu:
    """A device of `_gpu.ncc` that is the CPU.

    Parameters
    ----------
    backwards : bool
        Run the threads of a block in the opposite order.
    code : str, optional
        CUDA source; by default that of NCC.
    processors : int
        The multiprocessors that it says it has.
    """

    backwards: bool = False
    code: str = ""
    processors: int = 1

    def turn(self) -> AbstractContextManager[None]:
        """Nobody need wait."""
        return nullcontext()

    def put(self, array: NDArray[Any]) -> NDArray[Any]:
        """A copy of an array, on the device."""
        there = self.empty(array.shape, array.dtype)
        there[...] = array
        return there

    def stack(self, arrays: Sequence[NDArray[Any]], dtype: DTypeLike) -> NDArray[Any]:
        """A copy of arrays of one shape, on the device."""
        return self.put(np.array(arrays, dtype))

    def empty(self, shape: tuple[int, ...], dtype: DTypeLike) -> NDArray[Any]:
        """An array on the device that nobody has written yet: full of NaN, or of the greatest whole number."""
        size = int(np.prod(shape)) * np.dtype(dtype).itemsize
        around = np.full(size + 2 * GUARD, 255, np.uint8)
        return around[GUARD : GUARD + size].view(dtype).reshape(shape)

    def get(self, array: NDArray[Any]) -> NDArray[Any]:
        """A copy of an array of the device."""
        return array.copy()

    def launch(
        self, name: str, grid: tuple[int, int, int], threads: int, args: tuple[Any, ...], shared: int = 0
    ) -> None:
        """Run one kernel.

        Raises
        ------
        OgiveError
            The launch could not work on a device, or the kernel broke a rule.
        """
        library = compiled(self.code or _gpu_source.source())
        args = tuple(map(cast_argument, args))
        given = "".join(a.dtype.char + "*" * isinstance(a, np.ndarray) for a in args)
        takes = library[f"signature_{name}"]
        takes.restype = ctypes.c_char_p
        expected = takes().decode()
        if given != expected:
            raise OgiveError(f"arguments of kernel {name}", rule=f"must be {expected}", value=given)
        if shared > SHARED or not 0 < threads <= 1024 or min(grid) < 1 or max(grid[1:]) > 65535:
            raise OgiveError(
                f"launch of kernel {name}",
                rule=f"a device takes {SHARED} bytes, 1024 threads, 65535 blocks in z, y",
                value=f"{shared} bytes, {threads} threads, grid {grid}",
            )
        values = [np.array(np.uintp(a.ctypes.data) if isinstance(a, np.ndarray) else a) for a in args]
        pointers = (ctypes.c_void_p * len(args))(*(value.ctypes.data for value in values))
        outcome = library[f"launch_{name}"](
            (ctypes.c_uint * 3)(*grid), threads, ctypes.c_size_t(-(-shared // 4)), pointers, int(self.backwards)
        )
        if outcome:
            rule = ("", "all threads of a block must reach the same barrier", "shared memory is smaller than its use")
            raise OgiveError(f"kernel {name}", rule=rule[outcome])
        for k, array in enumerate(args):
            around = array
            while around.base is not None:
                around = around.base
            if array.ndim and (around[:GUARD].min() < 255 or around[-GUARD:].min() < 255):
                raise OgiveError(f"kernel {name}", rule=f"writes beside its argument {k}")


def kernels_in(source: str) -> list[str]:
    """Their names."""
    return re.findall(r'^(?:KERNEL |\w+_KERNEL\(|extern "C" __global__ void )(\w+)', source, re.MULTILINE)


@functools.cache
def compiled(source: str) -> ctypes.CDLL:
    """The kernels of a CUDA source as a library of C functions.

    Raises
    ------
    OgiveError
        There is no C++ compiler, or it refuses the source.
    """
    compiler = next(filter(None, map(shutil.which, (os.environ.get("CXX", ""), "c++", "g++", "clang++"))), None)
    if compiler is None:
        raise MissingError(
            "CUDA on the CPU", rule="needs a C++ compiler", fix="install g++ or clang++, or set CXX to its path"
        )
    kernels = kernels_in(source)
    with tempfile.TemporaryDirectory() as folder:
        code, library = Path(folder, "kernels.cpp"), Path(folder, "kernels.so")
        Path(folder, "cuda_shim.h").write_text(
            resources.files(__package__).joinpath("cuda_shim.h").read_text(), encoding="utf-8"
        )
        code.write_text(
            "\n".join(['#include "cuda_shim.h"', source, *(f"LAUNCHER({name})" for name in kernels)]), encoding="utf-8"
        )
        done = subprocess.run([compiler, *FLAGS, "-o", library, code], capture_output=True, text=True, check=False)
        if done.returncode:
            raise OgiveError(
                "CUDA on the CPU", rule="the compiler refuses the source", value=Quoted(done.stderr[:2000])
            )
        return ctypes.CDLL(str(library))
