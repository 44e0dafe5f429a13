"""The ice mask that a run passes to `track`, which uses it to match glacier margins.

The mask is saved in the run's folder. A resumed run uses the saved mask, so editing the outlines discards no matches.
"""

from collections.abc import Callable
from io import BytesIO
from pathlib import Path

import numpy as np
import xarray as xr

from ..._advice import advise
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._storage.paths import AnyPath, delete_file, put_file, read_file
from ...cube._masks import image_pixel
from ...errors import ParameterError, StoreError
from ...scenes.aoi import find_inventory
from ...track._ice import AUTO, IceMask, Mask, choose_step
from .._defaults.choices import UserKernel, uses_multipass
from ..config import ICE, RunConfig, locate_internal, read_history
from .extent import ice_mask
from .outlines import name_ice

Ice = Mask | str | None
"""The argument `ice` of `track`: a mask of pixels, "auto", or None for square chips alone."""


def find_outlines(config: RunConfig) -> str | None:
    """Return the file of the ice outlines: `stable.ice`, or else the inventory that holds the area's RGI id.

    That fallback is for runs that leave `stable.ice` empty, as with `stable.find: false`.
    """
    return config.stable.ice or find_inventory(config.search.aoi, config.search.outlines)


def rasterize_ice(config: RunConfig, cube: xr.Dataset) -> Mask | str:
    """Return the run's ice mask on the pixels of the cube, or "auto" if the run has no outlines."""
    mask = ice_mask(name_ice(config, find_outlines(config)), cube)
    return AUTO if mask is None else mask.values


def chooses_step(config: RunConfig) -> bool:
    """Return True if a new run fits its cell size to the width of its glaciers."""
    return config.kernel_name() == "multipass" and "step" not in config.kernel and find_outlines(config) is not None


def choose_ice(config: RunConfig, cube: xr.Dataset, kernel: UserKernel | None = None) -> tuple[Ice, int | None]:
    """Return the ice mask (or "auto") of a new run, and the cell size that suits the width of its glaciers [px].

    Both are None unless the kernel is `Multipass`. The cell size is also None if the user has fixed it in the run file
    or by passing a kernel, or if the run has no outlines.
    """
    if not uses_multipass(config, kernel):
        return None, None
    ice = rasterize_ice(config, cube)
    if kernel is None and chooses_step(config):
        return ice, choose_step(np.asarray(ice), image_pixel(cube))
    return ice, None


def save_mask(mask: Ice, path: AnyPath) -> None:
    """Save a mask. If `mask` is "auto" or None, delete the file of an earlier run instead."""
    if isinstance(mask, np.ndarray):
        buffer = BytesIO()
        np.savez_compressed(buffer, mask=mask)
        put_file(path, buffer.getvalue(), if_changed=True)
    else:
        delete_file(path)


def read_mask(path: AnyPath) -> Mask | None:
    """Read the mask that `save_mask` wrote; None without a file."""
    if (content := read_file(path)) is None:
        return None
    with wrap_parse_errors(f"file {path}", ParameterError), np.load(BytesIO(content)) as saved:
        return np.asarray(saved["mask"], bool)


def load_mask(output: str | Path) -> Mask | None:
    """Read the ice mask in a run's folder; None if it is missing, or the matches were begun with another mask."""
    mask = read_mask(locate_internal(output, ICE))
    return mask if hash_ice(mask) == read_history(output).get("ice") else None


def has_lost_mask(output: str | Path) -> bool:
    """Return True if the matches in a folder were begun with a mask of the ice whose file is missing or changed."""
    return read_history(output).get("ice", AUTO) != AUTO and load_mask(output) is None


def hash_ice(ice: Ice) -> str | None:
    """Return the entry `ice` of the provenance of matches: the checksum of a mask, or "auto" or None unchanged."""
    return IceMask(ice).checksum if isinstance(ice, np.ndarray) else ice


def restore_ice(output: str | Path, rasterize: Callable[[], Ice]) -> Ice:
    """Return the ice mask with which the matches in a folder were begun, or "auto" or None if they had no mask.

    `rasterize` makes the mask again if its file was lost.
    """
    checksum: str | None = read_history(output).get("ice")
    if checksum in (None, AUTO):
        return checksum
    if (saved := load_mask(output)) is not None:
        return saved
    ice = rasterize()
    if hash_ice(ice) == checksum:
        return ice
    fix = advise("restore the file", "run again with the outlines of that time", "pass {overwrite=True} to match anew")
    raise StoreError(
        str(locate_internal(output, ICE)), rule="must hold the ice with which the matches were begun", fix=fix
    )
