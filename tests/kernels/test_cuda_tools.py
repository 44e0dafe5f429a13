"""What stands in for a card: NVIDIA's compiler, the CPU that runs CUDA, and the rehearsal of `make gpu`."""

import ctypes
import importlib
import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from ogive.errors import OgiveError
from ogive.kernels._gpu.source import OPTIONS, source
from support import ROOT
from support.cuda import Cpu, compiled, kernels_in

NVRTC_PLATFORMS = ("linux", "win32")
"""There is no wheel of the compiler for others."""
ARCHITECTURES = (75, 90, 120)
"""Turing, Hopper and Blackwell."""


# --- it compiles ---


@pytest.fixture(scope="module")
def nvrtc() -> ctypes.CDLL:
    """NVIDIA's run-time compiler, which needs no device."""
    if sys.platform not in NVRTC_PLATFORMS:
        pytest.skip(f"there is no nvidia-cuda-nvrtc-cu12 for {sys.platform}")
    folder = Path(importlib.import_module("nvidia.cuda_nvrtc").__path__[0])
    library = next(
        p for p in [*folder.glob("lib/libnvrtc.so.*"), *folder.glob("bin/nvrtc64_*_0.dll")] if "alt" not in p.name
    )
    return ctypes.CDLL(str(library))


def compile_with(nvrtc: ctypes.CDLL, source: str, *options: str) -> tuple[int, str]:
    """Result and log of a compilation."""
    program, size = ctypes.c_void_p(), ctypes.c_size_t()
    assert nvrtc.nvrtcCreateProgram(ctypes.byref(program), source.encode(), b"ncc.cu", 0, None, None) == 0
    given = (ctypes.c_char_p * len(options))(*(o.encode() for o in options))
    result = nvrtc.nvrtcCompileProgram(program, len(options), given)
    assert nvrtc.nvrtcGetProgramLogSize(program, ctypes.byref(size)) == 0
    log = ctypes.create_string_buffer(size.value)
    assert nvrtc.nvrtcGetProgramLog(program, log) == 0
    nvrtc.nvrtcDestroyProgram(ctypes.byref(program))
    return result, log.value.decode()


@pytest.mark.long
@pytest.mark.parametrize("architecture", ARCHITECTURES)
def test_the_source_compiles_for_old_and_new_devices_and_spills_no_register(nvrtc, architecture) -> None:
    target = f"--gpu-architecture=sm_{architecture}"
    # CuPy 13 asks for C++11, CuPy 14 for C++17.
    standard = "--std=c++11" if architecture == ARCHITECTURES[0] else "--std=c++17"
    result, log = compile_with(nvrtc, source(), target, standard, *OPTIONS, "--ptxas-options=-v")
    assert result == 0, log
    assert "warning" not in log
    assert log.count(" 0 bytes spill stores, 0 bytes spill loads") == len(kernels_in(source())) > 10, log


@pytest.mark.long
def test_a_wrong_source_does_not_compile(nvrtc) -> None:
    result, log = compile_with(nvrtc, source().replace("float4 sum", "float5 sum"))
    assert result != 0
    assert "float5" in log


# --- the CPU finds what a device would not tell ---


def kernels_of(bodies: dict[str, str]) -> str:
    """Kernels of one line, on an array and an int."""
    head = "(float* x, int n) { const int k = threadIdx.x; "
    return "extern __shared__ float memory[];\n" + "\n".join(
        f'extern "C" __global__ void {name}{head}{body} }}' for name, body in bodies.items()
    )


LINES = kernels_of(
    {
        "fill": "x[k] = n;",
        "mirror": "memory[k] = k; __syncthreads(); x[k] = memory[n - 1 - k];",
        "swap": "x[k] = __shfl_xor_sync(15, k, 1);",
        "unguarded": "memory[k] = k; x[k] = memory[0];",
        "two_barriers": "if (k < 2) __syncthreads();\n else __syncthreads();",
        "read_unwritten": "x[k] = memory[k];",
        "part_ways": "if (k < 2) __syncthreads(); x[k] = n;",
        "write_behind": "x[n + k] = 1;",
        "write_before": "x[k - 1] = 1;",
        "share_too_much": "memory[n + k] = 1;",
    }
)


def run(name: str, *args: Any, threads: int = 4, shared: int = 0) -> None:
    """Run one of `LINES`."""
    Cpu(code=LINES).launch(name, (1, 1, 1), threads, args, shared)


@pytest.mark.long
def test_threads_meet_at_barriers() -> None:
    x = Cpu().put(np.zeros(4, np.float32))
    run("mirror", x, 4, shared=16)
    assert x.tolist() == [3, 2, 1, 0]
    run("read_unwritten", x, 4, shared=16)
    assert np.isnan(x).all()
    run("swap", x, 4)
    assert x.tolist() == [1, 0, 3, 2]


@pytest.mark.long
def test_a_missing_barrier_shows_when_threads_go_backwards() -> None:
    x = Cpu().empty((4,), np.float32)
    for backwards in (False, True):
        Cpu(backwards, LINES).launch("unguarded", (1, 1, 1), 4, (x, 4), 16)
        assert np.isnan(x).any() == backwards


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("part_ways", "reach the same barrier"),
        ("two_barriers", "reach the same barrier"),
        ("write_behind", "kernel write_behind: writes .*argument 0"),
        ("write_before", "kernel write_before: writes .*argument 0"),
        ("share_too_much", "shared memory is smaller"),
    ],
)
def test_a_kernel_that_breaks_a_rule_is_found(name, message) -> None:
    spoiled, x = (Cpu().empty((4,), np.float32) for _ in range(2))
    with pytest.raises(OgiveError, match=message):
        run(name, spoiled, 4, shared=16)
    run("fill", x, 4)  # the next one is as if nothing had been
    assert x.tolist() == [4] * 4


@pytest.mark.long
def test_a_source_that_is_no_code_is_refused() -> None:
    with pytest.raises(OgiveError, match=r"(?s)the compiler refuses the source .*error: [^\n]*\by\b"):
        compiled(kernels_of({"wrong": "y[k] = n;"}))


@pytest.mark.long
def test_arguments_and_launches_that_no_device_would_take_are_refused() -> None:
    x = Cpu().empty((4,), np.float32)
    with pytest.raises(OgiveError, match=r"kernel fill: must be f\*i .*d\*i"):
        run("fill", Cpu().empty((4,), np.float64), 4)
    with pytest.raises(OgiveError, match=r"must be f\*i \(found f\*\)"):
        run("fill", x)
    for wrong in ({"threads": 1025}, {"shared": 49156}):
        with pytest.raises(OgiveError, match=r"launch of kernel fill: .*takes"):
            run("fill", x, 4, **wrong)


def test_without_a_compiler_the_error_says_what_to_install(monkeypatch) -> None:
    monkeypatch.setenv("PATH", "")
    monkeypatch.delenv("CXX", raising=False)
    with pytest.raises(OgiveError, match=r"needs a C\+\+ compiler.* Fix: install g\+\+"):
        compiled("never compiled")


# --- the command for a borrowed machine ---

GEOGRAPHIC = ("rasterio", "pyproj", "shapely", "geopandas", "odc", "pystac", "xarray", "zarr", "dask", "pandas")


def hide(packages: tuple[str, ...], folder: Path) -> dict[str, str]:
    """An environment in which these packages are missing."""
    for name in packages:
        (folder / f"{name}.py").write_text(f"raise ModuleNotFoundError('hidden', name='{name}')", encoding="utf-8")
    return os.environ | {"PYTHONPATH": str(folder)}


def rehearse(folder: Path, hidden: tuple[str, ...], *arguments: str) -> tuple[int, str, dict[str, Any]]:
    """The exit code, the table and the file."""
    command = [sys.executable, "-m", "benchmarks.gpu", "--json", str(folder / "gpu.json"), *arguments]
    done = subprocess.run(command, cwd=ROOT, env=hide(hidden, folder), capture_output=True, text=True, check=False)
    return done.returncode, done.stdout, json.loads((folder / "gpu.json").read_text(encoding="utf-8"))


@pytest.mark.long(minutes=2)
def test_the_command_is_rehearsed_without_a_card_and_without_the_geographic_packages(tmp_path) -> None:
    # Without a card, the command leaves this module out.
    modules = "import benchmarks.gpu.ampcor"
    subprocess.run([sys.executable, "-c", modules], cwd=ROOT, env=hide(GEOGRAPHIC, tmp_path), check=True)
    code, table, steps = rehearse(tmp_path, GEOGRAPHIC, "--rehearse")
    assert code == 0, table
    outcomes = {name: step["outcome"] for name, step in steps.items()}
    assert [name for name, outcome in outcomes.items() if outcome == "passed"] == ["tests", "arrays"]
    assert [name for name, outcome in outcomes.items() if outcome == "left out"] == ["memory", "ampcor", "store"]
    assert steps["arrays"]["figures"]["default: within 0.001 px of the CPU"] == 1
    assert steps["arrays"]["figures"]["distinct answers of 8 threads"] == 1
    assert "within 0.001 px of the CPU" in table


@pytest.mark.long
def test_the_way_to_a_store_is_rehearsed(tmp_path) -> None:
    code, table, steps = rehearse(tmp_path, (), "--rehearse", "store")
    assert code == 0, table
    assert steps["store"]["figures"]["within 0.001 px of the CPU"] == 1


@pytest.mark.long
def test_the_command_goes_on_after_a_failure(tmp_path) -> None:
    code, table, steps = rehearse(tmp_path, ("cupy",), "arrays", "store")
    assert code == 1
    assert [step["outcome"] for step in steps.values()] == ["FAILED", "FAILED"]
    assert table.count("needs CuPy") == 2
