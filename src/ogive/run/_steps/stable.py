"""The stable ground of a run, which is saved in its folder.

With outlines, it is derived from them and tested against the matches. Without outlines, it is found in the matches.
"""

from collections.abc import Iterable
from io import BytesIO
from typing import Any

import geopandas as gpd
import numpy as np
import xarray as xr

from ... import correct, masks
from ...clean._ground.outlined import check_outlined_ground
from ...clean._ground.parts import HALF_CHIP_PX
from ...core import grid as grids
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._runtime.quiet import suppress_log
from ...core._storage.paths import AnyPath, put_file, read_file
from ...cube._masks import image_pixel
from ...errors import MaskError, ParameterError
from ...track._ice import IceMask
from ..config import STABLE, RunConfig, locate_internal

_SAVED_ATTRIBUTES = ("reason", "doubt", "outlines")


def stable_mask(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Return the mask of stable ground on the velocity grid; None if the run has no stable ground."""
    mask = load_ground(config, grid)
    if mask is None or not mask.any():
        return None
    return mask.drop_vars("moving", errors="ignore")


def mask_outlined_ground(config: RunConfig, grid: xr.Dataset, **changes: Any) -> xr.DataArray | None:
    """Return the stable ground that follows from the outlines; None without outlines, or if the ice covers everything.

    `changes` replace arguments of `masks.stable`, such as `buffer`.
    """
    section = config.stable
    if not section.named:
        return None
    limits = section.limits() | changes
    try:
        with suppress_log():  # many steps ask for this mask; the notes of the run give its warning once
            return masks.stable(grid, ice=section.ice, rock=section.rock, **limits)
    except MaskError as error:
        if error.rule != masks.NO_GROUND_LEFT or section.rock is not None:
            raise
        return None


def find_ground(
    velocity: xr.Dataset,
    *,
    water: Any = None,
    crs: Any = None,
    buffer: float | None = None,
    dem: Any = None,
    max_slope: float = 30.0,
) -> xr.DataArray:
    """Find ground that stands still in the matches with `correct.find_stable_ground`, but not on water or steep slopes.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered matches.
    water, crs, buffer, dem, max_slope : optional
        As in `masks.stable`.

    Returns
    -------
    xr.DataArray
        bool (y, x), all False where no ground is safe; its attribute `reason` explains the result.
    """
    if water is not None:
        # Mask water before the search, so that sea ice is not a candidate.
        land = _mask_water_and_slopes(velocity, water=water, crs=crs, buffer=buffer).values
        velocity = velocity.assign({name: velocity[name].where(land) for name in ("vx", "vy")})
    mask = correct.find_stable_ground(velocity)
    if dem is None or not mask.any():
        return mask
    is_gentle = masks.slope(dem, velocity).values <= max_slope
    gentle = mask.copy(data=mask.values & is_gentle)
    if not gentle.any():
        gentle.attrs["reason"] = f"All ground that stands still is steeper than {max_slope:g} degrees."
    return gentle


def _mask_water_and_slopes(grid: xr.Dataset, **limits: Any) -> xr.DataArray:
    """Return a mask of the grid without water and steep slopes; see `masks.stable` for parameters and errors."""
    extent = grids.geobox_of(grid).pad(1).extent
    return masks.stable(grid, rock=gpd.GeoSeries([extent.geom], crs=str(extent.crs)), **limits)


def check_masks(config: RunConfig, grid: xr.Dataset) -> None:
    """Read every file that the section `stable` names, so that a wrong one is refused before the matching."""
    section = config.stable
    if section.named:
        mask_outlined_ground(config, grid)
    elif section.finds and (section.water is not None or section.dem is not None):
        _mask_water_and_slopes(grid, **section.limits())


def examines_ground(config: RunConfig) -> bool:
    """Return True if a run uses its matches to find or test stable ground. Rock that the user names is not tested."""
    return config.stable.rock is None and config.stable.find is not False


def examine_ground(config: RunConfig, grid: xr.Dataset, filtered: Iterable[xr.Dataset]) -> xr.DataArray:
    """Test the stable ground that follows from the outlines, or without outlines search for stable ground.

    `filtered` holds one or more groups of pairs. The test uses the first group. The search tries one group after
    another, until it finds ground.

    Returns
    -------
    xr.DataArray
        bool (y, x). After a search, the attribute `reason` explains the result. After a failed test, the attribute
        `doubt` says why it failed, and the coordinate `moving` marks the ground that moves.
    """
    outlined = mask_outlined_ground(config, grid)
    for velocity in filtered:
        if outlined is not None:
            return _test_ground(config, grid, outlined, velocity)
        mask = find_ground(velocity, **config.stable.limits())
        if mask.any():
            break
    return mask


def _test_ground(config: RunConfig, grid: xr.Dataset, outlined: xr.DataArray, velocity: xr.Dataset) -> xr.DataArray:
    """Test whether the ground off the outlines stands still in these pairs; see `examine_ground` for the result."""
    with_small_buffer = mask_outlined_ground(config, grid, buffer=HALF_CHIP_PX * image_pixel(velocity))
    if with_small_buffer is None:
        with_small_buffer = outlined
    beside_ice = with_small_buffer.values & ~outlined.values
    without_buffer = mask_outlined_ground(config, grid, buffer=0.0)
    off_ice = None if without_buffer is None else without_buffer.values
    stable, moving, doubt = check_outlined_ground(velocity, outlined.values, beside_ice, off_ice)
    mask = outlined.copy(data=stable).assign_coords(moving=(("y", "x"), moving))
    return mask.assign_attrs(doubt=doubt, outlines=_hash_mask(outlined))


def save_ground(mask: xr.DataArray, output: AnyPath) -> None:
    """Save the stable ground from `examine_ground` in a run's folder, unless the file holds it already."""
    content = {name: mask.attrs[name] for name in _SAVED_ATTRIBUTES if name in mask.attrs}
    if "moving" in mask.coords:
        content["moving"] = mask["moving"].values
    buffer = BytesIO()
    np.savez_compressed(buffer, mask=mask.values, **content)
    put_file(locate_internal(output, STABLE), buffer.getvalue(), if_changed=True)


def load_ground(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Return the stable ground that the run has saved, if its outlines are still the same.

    Otherwise return the ground that follows from the outlines, or None if they give none.
    """
    outlined = mask_outlined_ground(config, grid)
    if not examines_ground(config):
        return outlined
    path = locate_internal(config.output, STABLE)
    content = read_file(path)
    if content is None:
        return outlined
    with wrap_parse_errors(f"file {path}", ParameterError), np.load(BytesIO(content)) as saved:
        values = saved["mask"]
        attrs = {name: str(saved[name]) for name in _SAVED_ATTRIBUTES if name in saved}
        moving = {"moving": (("y", "x"), saved["moving"])} if attrs.get("doubt") else {}
    checksum = None if outlined is None else _hash_mask(outlined)
    if attrs.get("outlines") != checksum:
        return outlined
    geobox = grids.geobox_of(grid)
    if values.shape != tuple(geobox.shape):
        raise MaskError(str(path), rule=f"must have {tuple(geobox.shape)} cells", value=values.shape, fix="delete it")
    coords = {**grids.georeference(geobox), **moving}
    return xr.DataArray(values, coords, dims=("y", "x"), name="stable", attrs=attrs)


def hash_outlined_ground(config: RunConfig, grid: xr.Dataset) -> str:
    """Return the checksum of `mask_outlined_ground`, which may come from files at any address; "" without ground."""
    outlined = mask_outlined_ground(config, grid)
    return "" if outlined is None else _hash_mask(outlined)


def _hash_mask(mask: xr.DataArray) -> str:
    return IceMask(mask.values).checksum
