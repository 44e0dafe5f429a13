"""The CUDA source: the files of `cuda/`, behind the constants of the code for the CPU, so that each stands once."""

from functools import cache
from importlib import resources
from typing import Any

from ... import flags
from .. import _high_pass, _neighbours, enhance
from .._correlation import direct, peaks, quality
from .._refinement import affine, gradient, icgn, refine, scene, sigma

FILES = ("common", "scene", "sums", "search", "chip", "neighbours", "refine")
OPTIONS = ("--fmad=false",)
"""The compiler's options. By default it fuses different products in each version, which changes the last bits."""
WARP = 32
WARPS = 8
"""The most warps in a thread block that searches or refines."""
JUDGED = ("dy", "dx", "corr", "snr", "peak_ratio", "flag")
"""Planes of what is known of each chip size."""
ANSWERS = (*JUDGED, "chip", "valid_fraction", "dy_error", "dx_error", *quality.GRADIENT)
"""Planes of what comes down from the card."""
CELL_FLOATS = 52
"""The size of a `Cell`."""
_SHARED = {
    flags: "NO_DATA FLAT RIM LOW_CORRELATION AMBIGUOUS NOT_REFINED NEIGHBOURS",
    peaks: "NOTHING SOMETHING",
    quality: "CLEAN MASKED EMPTY MIN_VALID MIN_SEARCHED",
    _high_pass: "ROUNDING",
    scene: "STENCIL TAPS PREFILTER",
    icgn: "ITERATIONS TOLERANCE FORESEEN SHORTEST LONGEST MOVE STRETCH MIN_PIXELS MIN_SHARE",
    affine: "SMALLEST",
    gradient: "MIN_NEIGHBOURS MIN_SPREAD SWEEPS",
    sigma: "NOISE FITTED WHOLLY_ALIGNED LEAST_SHARE",
    refine: "FIXED AFFINE SHEAR CURVED NOISIER SHARED SLOPE WAVY FLOOR",
}


@cache
def source() -> str:
    """Return the CUDA source of all kernels."""
    constants = {name: getattr(module, name) for module, names in _SHARED.items() for name in names.split()}
    constants |= {name.upper(): plane for plane, name in enumerate(ANSWERS)}
    constants["POWER_1"], constants["POWER_2"] = zip(*direct.POWERS, strict=True)
    constants |= {"HIGH_PASS": tuple(enhance.HIGH_PASS.tolist()), "HIGH_PASS_TAPS": enhance.HIGH_PASS.size}
    constants |= {"WARP": WARP, "WARPS": WARPS, "PRODUCTS": len(direct.POWERS)}
    constants |= {"JUDGED": len(JUDGED), "ANSWERS": len(ANSWERS), "CELL_FLOATS": CELL_FLOATS}
    constants |= {"LAGS": len(sigma.LAGS), "FEW": _neighbours.MIN_NEIGHBOURS, "AFFINE_ITERATIONS": affine.ITERATIONS}
    folder = resources.files(__package__) / "cuda"
    files = [f'#line 1 "{name}.cu"\n' + (folder / f"{name}.cu").read_text(encoding="utf-8") for name in FILES]
    return "\n".join([*(_declare_constant(name, value) for name, value in constants.items()), *files])


def _declare_constant(name: str, value: Any) -> str:
    """Return the declaration of a constant in CUDA.

    Examples
    --------
    >>> _declare_constant("MOVE", 1.5), _declare_constant("POWER", (0, 2))
    ('#define MOVE (1.5f)', '__constant__ int POWER[] = {0, 2};')
    """
    values = value if isinstance(value, tuple) else (value,)
    whole = isinstance(values[0], int)
    text = ", ".join(str(int(number)) if whole else f"{float(number)!r}f" for number in values)
    if isinstance(value, tuple):
        return f"__constant__ {'int' if whole else 'float'} {name}[] = {{{text}}};"
    return f"#define {name} ({text})"
