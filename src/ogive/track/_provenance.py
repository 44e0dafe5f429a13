"""The attribute `provenance` of matches: the versions, kernel, settings and scenes that made them."""

import json
import zlib
from dataclasses import asdict
from functools import cache
from importlib import metadata
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from odc.geo.geobox import GeoBox

from ..core._tokenize.bytecode import is_library
from ..core._tokenize.graphs import code_of
from ..kernels import KERNELS, Custom, Kernel
from ._ice import IceMask
from ._matching import Prior
from ._wanted import WantedCells

version = cache(metadata.version)
"""Version of a package. Parsing its metadata takes milliseconds, so it is read once."""
_PACKAGES = ("ogive", "numpy", "numba", "xarray", "zarr")


def format_provenance(
    cube: xr.Dataset, layers: pd.DataFrame, kernel: Kernel, cell_grid: GeoBox, settings: dict[str, Any]
) -> str:
    """Return the provenance of matches as JSON; `settings` are those arguments of `track` that affect the result."""
    used_scenes = np.unique(layers[["i1", "i2"]].to_numpy())
    scene_ids = cube["scene_id"].values[used_scenes]
    is_resampled = cube["resampled"].values[used_scenes]
    provenance = {
        "versions": {name: version(name) for name in _PACKAGES},
        "kernel": describe_kernel(kernel),
        **settings,
        "pairs": layers.attrs.get("rules", {}),
        "cube": {**cube.attrs, "pixel_size": abs(cell_grid.resolution.x) / kernel.step},
        "items": [str(scene_id) for scene_id in scene_ids],
        "resampled": [str(scene_id) for scene_id in scene_ids[is_resampled]],
    }
    return json.dumps(provenance, sort_keys=True, default=str)


def describe_settings(
    cube: xr.Dataset, unreadable: str, *, wanted: WantedCells | None, ice: IceMask | None, prior: Prior | None
) -> dict[str, Any]:
    """Return the entries of the provenance for the bands and these arguments of `track`; arrays enter as checksums."""
    settings: dict[str, Any] = {"unreadable": unreadable}
    if "band" in cube.dims:
        settings["bands"] = [str(name) for name in cube["band"].values]
    if wanted is not None:
        settings["where"] = wanted.checksum
    if ice is not None:
        settings["ice"] = ice.checksum
    if prior is not None:
        settings["prior_crc"] = zlib.crc32(prior.rate.tobytes())
    return settings


def describe_kernel(kernel: Kernel) -> dict[str, Any]:
    """Return the name and the parameters of a kernel, as provenance records them.

    Examples
    --------
    >>> from ogive.kernels import NCC
    >>> describe_kernel(NCC(chip=24))["name"], describe_kernel(NCC(chip=24))["chip"]
    ('ncc', 24)
    """
    kernel_class = type(kernel)
    if isinstance(kernel, Custom):
        parameters = _describe_function(kernel)
    else:
        parameters = asdict(kernel)  # type: ignore[call-overload]  # the protocol does not state that it is a dataclass
    name = next((key for key, registered in KERNELS.items() if registered is kernel_class), kernel_class.__name__)
    # A learned kernel adds its weights; a user's kernel a checksum of its code, which changes from try to try.
    origin = getattr(kernel, "origin", {}) if is_library(kernel_class) else code_of(kernel_class)
    return {"name": name, **parameters, **origin}


def _describe_function(kernel: Custom) -> dict[str, Any]:
    """Describe a user's function by its name: its address in memory would differ in every process."""
    function = kernel.function
    name = getattr(function, "__qualname__", type(function).__qualname__)
    module = getattr(function, "__module__", type(function).__module__)
    return {"function": f"{module}.{name}", "step": kernel.step, "chip": kernel.chip, "margin": kernel.margin}
