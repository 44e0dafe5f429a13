"""The stable ground of a run: from its outlines, or found in its matches and kept in its folder."""

from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import xarray as xr

from ...clean import correct
from ...core import grid as grids
from ...core._files import replacing
from ...core._inputs.untrusted import wrap_parse_errors
from ...cube import masks
from ...errors import MaskError, ParameterError
from ..config import STABLE, RunConfig


def stable_mask(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Stable ground on the velocity's grid: of the outlines, or what the run found; None where there is neither."""
    if config.stable.named:
        return masks.stable(grid, ice=config.stable.ice, rock=config.stable.rock, **config.stable.limits())
    mask = load_ground(config, grid)
    return mask if mask is not None and mask.any() else None


def ice_mask(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Ice on the velocity's grid: the outlines, or without them everything that is not rock."""
    part = config.stable
    if part.ice is not None:
        return masks.ice(part.ice, grid, crs=part.crs)
    return None if part.rock is None else ~masks.outlines(part.rock, grid, crs=part.crs)


def outlined_ice(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Ice by its own outlines only: what is merely not rock may be any other ground."""
    return None if config.stable.ice is None else ice_mask(config, grid)


def find_ground(
    velocity: xr.Dataset,
    *,
    water: Any = None,
    crs: Any = None,
    buffer: float | None = None,
    dem: Any = None,
    max_slope: float = 30.0,
) -> xr.DataArray:
    """`correct.find_stable_ground`, off the water and off steep slopes.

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
        # Before the search, so that sea ice is no candidate.
        land = allowed_ground(velocity, water=water, crs=crs, buffer=buffer).values
        velocity = velocity.assign({name: velocity[name].where(land) for name in ("vx", "vy")})
    mask = correct.find_stable_ground(velocity)
    if dem is None or not mask.any():
        return mask
    gentle = mask.copy(data=mask.values & (masks.slope(dem, velocity).values <= max_slope))
    if not gentle.any():
        gentle.attrs["reason"] = f"All ground that stands still is steeper than {max_slope:g} degrees."
    return gentle


def allowed_ground(grid: xr.Dataset, **limits: Any) -> xr.DataArray:
    """The whole grid less water and steep slopes; parameters and errors as of `masks.stable`."""
    extent = grids.geobox_of(grid).pad(1).extent
    return masks.stable(grid, rock=gpd.GeoSeries([extent.geom], crs=str(extent.crs)), **limits)


def check_masks(config: RunConfig, grid: xr.Dataset) -> None:
    """Read every file that the section `stable` names, so that a wrong one is refused before the matching."""
    part = config.stable
    if part.named:
        stable_mask(config, grid)
    elif part.finds and (part.water is not None or part.dem is not None):
        allowed_ground(grid, **part.limits())


def save_ground(mask: xr.DataArray, output: Path) -> None:
    """Keep found ground with its run."""
    with replacing(output / STABLE, overwrite=True) as part:
        np.savez_compressed(part, mask=mask.values, reason=mask.attrs["reason"])


def load_ground(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """What `save_ground` kept, if the run finds its ground and has done so."""
    path = Path(config.output) / STABLE
    if not (config.stable.finds and path.is_file()):
        return None
    with wrap_parse_errors(f"file {path}", ParameterError), np.load(path) as saved:
        values, reason = saved["mask"], str(saved["reason"])
    geobox = grids.geobox_of(grid)
    if values.shape != tuple(geobox.shape):
        raise MaskError(str(path), rule=f"must have {tuple(geobox.shape)} cells", value=values.shape, fix="delete it")
    return xr.DataArray(values, grids.georeference(geobox), ("y", "x"), "stable", {"reason": reason})
