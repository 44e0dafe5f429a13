"""What code is compiled for: Python, numba and the processor; and whether the wheel has brought code that fits."""

import hashlib
import platform
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

import llvmlite
import numba
from llvmlite import binding

WHEEL_CODE = Path(__file__).with_name("precompiled")
"""The folder in which `make wheel` puts compiled code, with one subfolder for each target."""
PORTABLE_CPU, _PORTABLE_FEATURES = (
    ("x86-64-v3", {"+avx", "+avx2", "+bmi", "+bmi2", "+f16c", "+fma", "+lzcnt", "+movbe", "+xsave"})
    if platform.machine().lower() in ("x86_64", "amd64")
    else ("generic", set())
)
"""The processor for which a wheel's code is compiled, and what this one must have to run it."""
_config: Any = numba.config


def _name_target(cpu: str, features: str, width: int) -> str:
    """Return the name of a folder, equal wherever the same compiled code can run."""
    system = binding.get_process_triple(), getattr(sys, "abiflags", ""), llvmlite.__version__
    settings = features, width, int(_config.OPT), _config.BOUNDSCHECK, _config.USING_SVML
    digest = hashlib.sha256(repr((system, settings)).encode()).hexdigest()[:8]
    return f"{sys.implementation.cache_tag}-numba-{numba.__version__}-{cpu}-{digest}"


def _read_features() -> str:
    if _config.CPU_FEATURES is not None:
        return str(_config.CPU_FEATURES)
    with suppress(RuntimeError):  # LLVM cannot ask every processor
        features = binding.get_host_cpu_features().flatten()
        return str(features if _config.ENABLE_AVX else features.replace("+avx", "-avx"))
    return ""


def _find_wheel_code(cpu: str, features: str) -> list[Path]:
    """Return the wheel's folder of code if it fits, and if NUMBA_CPU_NAME asks for no other processor."""
    folder = WHEEL_CODE / _name_target(PORTABLE_CPU, "", 8)
    can_run = cpu == PORTABLE_CPU or (_config.CPU_NAME is None and set(features.split(",")) >= _PORTABLE_FEATURES)
    return [folder] if can_run and folder.is_dir() else []


_CPU, _FEATURES = _config.CPU_NAME or binding.get_host_cpu_name(), _read_features()
SHIPPED = _find_wheel_code(_CPU, _FEATURES)
WIDTH = 16 if "+avx512f" in _FEATURES and not SHIPPED else 8
"""Lanes of a vector: one register of AVX-512 or AVX2, two of NEON. Arrays are padded for it, so all code must agree."""
TARGET = _name_target(_CPU, _FEATURES, WIDTH)
