"""The CUDA source of NCC: it compiles for every device, and on the CPU it gives the answers of the reference.

Tests that take a `device` run on a card, too, with `pytest -m gpu`.
"""

import ctypes
import importlib
import json
import runpy
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from numpy.typing import NDArray

from ogive import flags
from ogive.errors import OgiveError
from ogive.kernels import NCC
from ogive.kernels._gpu import ncc
from ogive.kernels._gpu.source import OPTIONS, source
from support import LONG, ROOT
from support.backends import on
from support.cuda import Cpu, compiled, kernels_in
from support.matching import cached_pair, match

NVRTC_PLATFORMS = ("linux", "win32")
"""There is no wheel of the compiler for others."""
ARCHITECTURES = (75, 80, 86, 89, 90, 100, 120)
"""From Turing to Blackwell."""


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
def test_the_source_compiles_for_every_device_and_spills_no_register(nvrtc, architecture) -> None:
    target = f"--gpu-architecture=sm_{architecture}"
    # CuPy 13 asks for C++11, CuPy 14 for C++17.
    standard = "--std=c++11" if architecture == ARCHITECTURES[0] else "--std=c++17"
    result, log = compile_with(nvrtc, source(), target, standard, *OPTIONS, "--ptxas-options=-v")
    assert result == 0, log
    assert "warning" not in log
    assert log.count(" 0 bytes spill stores, 0 bytes spill loads") == len(kernels_in(source())) > 10, log


@pytest.mark.slow
def test_a_wrong_source_does_not_compile(nvrtc) -> None:
    result, log = compile_with(nvrtc, source().replace("float4 sum", "float5 sum"))
    assert result != 0
    assert "float5" in log


# --- it gives the right answer ---


@pytest.fixture(params=["cpu", pytest.param("card", marks=pytest.mark.gpu)])
def device(request: pytest.FixtureRequest) -> Any:
    """Asked for by name, the tests fail without a card; else they are left out."""
    if request.param == "cpu":
        return Cpu()
    if "gpu" not in request.config.getoption("markexpr"):
        pytest.skip("needs a CUDA device: pytest -m gpu")
    return ncc.card()


def white(shape: tuple[int, int], holes: float, seed: int = 0) -> list[NDArray[Any]]:
    """Two related images of noise and their masks."""
    rng = np.random.default_rng(seed)
    one = rng.standard_normal(shape).astype(np.float32)
    two = np.roll(one, (1, -2), (0, 1)) + 0.5 * rng.standard_normal(shape).astype(np.float32)
    valid = [rng.random(shape) >= holes for _ in range(2)]
    if holes:
        valid[0][: shape[0] // 3, : shape[1] // 2] = False
    return [np.where(valid[0], one, 0), valid[0], np.where(valid[1], two, 0), valid[1]]


@pytest.mark.slow
@settings(max_examples=25 if LONG else 10)
@given(
    geometry=st.sampled_from([(16, 3, 8), (8, 5, 8), (12, 2, 8), (9, 3, 5), (15, 4, 5), (10, 3, 16)]),
    seed=st.integers(0, 10**6),
    holes=st.sampled_from([0.0, 0.003, 0.03, 0.2, 0.6]),
    enhance=st.sampled_from(["none", "high_pass", "wallis", "orientation"]),
)
def test_it_agrees_with_the_reference_whatever_the_holes(device, geometry, seed, holes, enhance) -> None:
    chip, search, step = geometry
    slow = NCC(chip, search, step, enhance, "quadric", min_correlation=0.0, max_peak_ratio=1.0, backend="reference")
    kernel = on(device, slow)
    size = 2 * kernel.halo() + 3 * step
    one, valid1, two, valid2 = white((size, size), holes, seed)
    got, expected = (k.match(k.prepare(one, valid1), k.prepare(two, valid2)) for k in (kernel, slow))
    np.testing.assert_array_equal(got["flag"], expected["flag"])
    for name, tolerance in (("corr", 1e-5), ("snr", 1e-4), ("peak_ratio", 1e-4), ("dy", 1e-4), ("dx", 1e-4)):
        np.testing.assert_allclose(got[name], expected[name], rtol=1e-5, atol=tolerance, err_msg=name)


def stream(kernel: NCC, cells: tuple[int, int], clouds: bool) -> list[NDArray[Any]]:
    """The sheared margin of a winding stream, with noise that small chips do not bear in one corner; and masks."""
    pair, halo = cached_pair("P1", 384), kernel.halo()
    height, width = (2 * halo + n * kernel.step for n in cells)
    images = [
        np.pad(im, 100, "reflect")[210 - halo :, 220 - halo :][:height, :width] for im in (pair.image1, pair.image2)
    ]
    y, x = np.indices((height, width)) - halo
    noise = (y + x < 20) * np.random.default_rng(0).normal(0, 600, y.shape)
    masks = [(np.hypot(y - v, x - u) > 16) | (not clouds) for v, u in ((0, 50), (45, 10))]
    return [images[0].astype(np.float32), (images[1] + noise).astype(np.float32), *masks]


def agree(got: dict[str, NDArray[Any]], expected: dict[str, NDArray[Any]]) -> None:
    assert {name: values.dtype for name, values in got.items()} == {n: values.dtype for n, values in expected.items()}
    assert np.isfinite(expected["dy"]).mean() > 0.4
    for name, values in expected.items():
        tolerance = {"rtol": 0.01} if name.endswith("_error") else {"atol": 1e-4}
        np.testing.assert_allclose(got[name], values, **tolerance, err_msg=name)


WAYS = {
    "quadric": NCC(32, 8, refine="quadric"),
    "translation": NCC(32, 8),
    "hardly sheared": NCC(16, 8, 4),
    "fixed": NCC(24, 8, 12, refine="fixed"),
    "affine": NCC(32, 8, refine="affine"),
    "curved": NCC(48, 8, 16),
    "odd": NCC(21, 8, 7),
    "several chips": NCC((8, 16, 32), 8),
    "coarse to fine": NCC(32, 12, coarse=4),
    "two filters": NCC(32, 8, search_enhance="band_pass"),
}


@pytest.mark.long
@pytest.mark.parametrize("way", WAYS)
def test_it_finds_what_numba_finds(device, way) -> None:
    kernel = replace(WAYS[way], backend="numba")
    for clouds in (False, True):
        images = stream(kernel, (7, 9), clouds)
        agree(match(on(device, kernel), *images), match(kernel, *images))


@pytest.mark.slow
def test_it_searches_round_priors_as_numba_does(device) -> None:
    kernel = NCC(32, 4, prior=9, backend="numba")
    first, second, *masks = stream(kernel, (6, 7), clouds=True)
    scenes = kernel.prepare(first, masks[0]), kernel.prepare(second, masks[1])
    prior = np.random.default_rng(1).uniform(0, 3, (2, 14, 15)).astype(np.float32)
    prior[:, 5, 5], prior[:, 8, 9] = np.nan, -9
    got = on(device, kernel).match(*scenes, prior)
    agree(got, kernel.match(*scenes, prior))
    assert got["flag"][1, 1] & flags.PRIOR_MISSING


@pytest.mark.slow
def test_it_stacks_pairs_as_numba_does(device) -> None:
    kernel = NCC((16, 32), 8, refine="quadric", backend="numba")
    first, second, *masks = stream(kernel, (6, 7), clouds=True)
    pairs = [(kernel.prepare(first, a), kernel.prepare(second, b)) for a, b in (masks, masks[::-1], masks[:1] * 2)]
    agree(on(device, kernel).match_stack(pairs), kernel.match_stack(pairs))


@pytest.mark.slow
def test_unfiltered_bright_snow_is_matched_as_the_reference_does(device) -> None:
    """A mean of 10,000 and a deviation of 30 on one side, dark ground on the other; their edge has no one answer."""
    kernel = NCC(32, 8, 8, "none", "quadric", max_peak_ratio=1.0, backend="numba")
    for clouds in (False, True):
        *images, valid1, valid2 = stream(kernel, (4, 14), clouds)
        snow = [
            (im - 8000) * np.float32(30 / 800) + np.float32(10_000) * (np.arange(im.shape[1]) < 95) for im in images
        ]
        expected = match(replace(kernel, backend="reference"), *snow, valid1, valid2)
        for fast in (kernel, on(device, kernel)):
            got = match(fast, *snow, valid1, valid2)
            agree(*({n: np.delete(v, range(6, 12), 1) for n, v in found.items()} for found in (got, expected)))


SMALL = NCC((16, 24), 7, 8, backend="numba")


def bits(device: Any, kernel: NCC = SMALL) -> bytes:
    answers = match(on(device, kernel), *stream(kernel, (3, 6), clouds=True))
    assert np.isfinite(answers["dx_error"]).any()
    return b"".join(values.tobytes() for values in answers.values())


@pytest.mark.slow
@pytest.mark.parametrize(
    "limits", [{"TILE_BYTES": 1}, {"TILE_BYTES": 2**20}, {"SHARED_FLOATS": 0, "APART": 5}], ids=str
)
def test_how_the_work_is_cut_up_changes_no_bit(device, monkeypatch, limits) -> None:
    expected = bits(device)
    for name, value in limits.items():
        monkeypatch.setattr(ncc, name, value)
    assert bits(device) == expected


@pytest.mark.long
def test_eight_threads_give_one_answer(device) -> None:
    expected = bits(device)
    with ThreadPoolExecutor(8) as pool:
        assert set(pool.map(bits, [device] * 8)) == {expected}


# --- the shim finds what a device would not tell ---


@pytest.mark.long
@pytest.mark.parametrize("kernel", [SMALL, NCC(48, 7, 16, refine="affine")], ids=["translation", "affine"])
def test_the_order_of_the_threads_changes_no_bit(kernel) -> None:
    assert bits(Cpu(backwards=True), kernel) == bits(Cpu(), kernel)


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


def test_a_missing_barrier_shows_when_threads_go_backwards() -> None:
    x = Cpu().empty((4,), np.float32)
    for backwards in (False, True):
        Cpu(backwards, LINES).launch("unguarded", (1, 1, 1), 4, (x, 4), 16)
        assert np.isnan(x).any() == backwards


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


@pytest.mark.slow
def test_a_source_that_is_no_code_is_refused() -> None:
    with pytest.raises(OgiveError, match=r"(?s)the compiler refuses the source .*error: [^\n]*\by\b"):
        compiled(kernels_of({"wrong": "y[k] = n;"}))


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


# --- its benchmark ---


@pytest.mark.long
def test_the_benchmark_runs_without_a_gpu_and_says_so(tmp_path, monkeypatch, capsys) -> None:
    file = tmp_path / "gpu.json"
    script = ROOT / "benchmarks/matching/gpu.py"
    monkeypatch.setattr(sys, "argv", [str(script), "--dry-run", "--json", str(file)])
    runpy.run_path(str(script), run_name="__main__")
    printed = capsys.readouterr().out
    assert "no GPU: " in printed
    result = json.loads(file.read_text())
    assert result["device"]["name"] == "none (CUDA source on the CPU)"
    assert len(result["matches"]) == 2
    for row in result["matches"]:
        assert row["within 1e-3 px"] > 0.99
        assert row["x CPU"] > 0
        assert set(row["kernel seconds"]) >= {"block_sums", "peaks", "register_chips", "given_strain"}
    assert result["threads"]["distinct answers"] == 1
    assert result["store"]["within 1e-3 px"] > 0.99
