"""The image of `fractures`, in any of its forms, as a dataset of `image`, `mask` and perhaps `ice`."""

from os import PathLike
from typing import Any

import numpy as np
import xarray as xr

from ... import masks
from ..._advice import advise
from ...core import grid as grids
from ...core import ground
from ...cube import quality
from ...cube._any_array import as_cube
from ...cube._masks import as_mask
from ...cube._open_stack import open_stack
from ...errors import GridError, MaskError, ParameterError

_FORMS = "pass a georeferenced DataArray, or the path of a raster, or a cube of open_cube"
_VOID = -9999.0
"""Naming a void keeps `open_stack` from taking 65535 for one: in an image that is white."""


def read_scenes(image: Any, band: int | str | None) -> xr.Dataset:
    """Return `image` and `mask` on (y, x) or (time, y, x), perhaps with bands; no pixel is read."""
    if isinstance(image, str | PathLike):
        scenes = _open_raster(image, band)
        band = None
    elif isinstance(image, xr.DataArray):
        scenes = image.drop_vars(["image", "mask", "ice"], errors="ignore").to_dataset(name="image")
    elif isinstance(image, xr.Dataset) and "image" in image:
        scenes = image[[name for name in ("image", "mask", "mapping") if name in image.variables]]
    elif isinstance(image, xr.Dataset) and "time" in image.dims:
        scenes = as_cube(image, "image")
    else:
        value = f"variables {', '.join(map(str, image))}" if isinstance(image, xr.Dataset) else type(image).__name__
        raise ParameterError("image", rule="must be an image or a cube of images", value=value, fix=_FORMS)
    scenes = _select_band(scenes, band)
    pixels = scenes["image"]
    if not {"y", "x"} <= set(pixels.dims) <= {"time", "band", "y", "x"}:
        rule = "must have the dimensions y and x, and perhaps time and band"
        fix = "rename its dimensions, or select"
        raise ParameterError("image", rule=rule, value=pixels.dims, fix=fix)
    if pixels.dtype.kind not in "fiu":
        raise ParameterError("image", rule="must hold real numbers", value=pixels.dtype.name, fix="pass the brightness")
    if min(pixels.sizes["y"], pixels.sizes["x"]) < 3 or not pixels.size:
        rule = "must have at least 3 x 3 pixels, and one scene"
        raise ParameterError("image", rule=rule, value=dict(pixels.sizes), fix="select a larger area")
    if "mapping" not in scenes.variables and "spatial_ref" not in scenes.variables:
        fix = advise("assign one with {image.rio.write_crs('EPSG:...')}", "open the file with open_cube")
        raise GridError("image", rule="needs a coordinate system", fix=fix)
    geobox = grids.geobox_of(scenes)
    if not ground.is_picture_grid(geobox):
        ground.assert_map(geobox)
    if "mask" in scenes and scenes["mask"].dtype.kind not in "iu":
        # xarray's `where` makes floats of the bits, with NaN where it cuts.
        scenes["mask"] = scenes["mask"].fillna(quality.NO_DATA).astype(np.uint8)
    if "mapping" not in scenes.coords:
        scenes = scenes.assign_coords(mapping=grids.mapping(geobox))
    return quality.with_mask(scenes)


def read_ice(ice: Any, scenes: xr.Dataset) -> xr.Variable:
    """Return where the ice is, on the pixels of the scenes."""
    is_on_grid = isinstance(ice, xr.DataArray) and _has_same_axes(ice, scenes)
    if is_on_grid and ice.dtype != bool:
        raise MaskError("ice", rule="must be boolean, True on ice", value=ice.dtype, fix="compare it first: ice > 0")
    if isinstance(ice, xr.DataArray) and not is_on_grid:
        return masks.outlines(ice, scenes).variable
    return as_mask(ice, scenes, "ice").variable


def _has_same_axes(mask: xr.DataArray, scenes: xr.Dataset) -> bool:
    return mask.dims == ("y", "x") and all(
        mask.sizes[dim] == scenes.sizes[dim]
        and (dim not in mask.coords or np.allclose(mask[dim].values, scenes[dim].values, rtol=0, atol=1e-3))
        for dim in ("y", "x")
    )


def _open_raster(path: str | PathLike[str], band: int | str | None) -> xr.Dataset:
    # A single image needs no date, but a stack does.
    stack = open_stack([path], "image", dates=["2000-01-01"], band=band, nodata=_VOID)
    return stack.isel(time=0).drop_vars("time")


def _select_band(scenes: xr.Dataset, band: int | str | None) -> xr.Dataset:
    if band is None:
        return scenes
    names = scenes["band"].values.tolist() if "band" in scenes.dims else []
    if band not in names:
        rule = f"must be one of the image's bands ({', '.join(map(str, names)) or 'it names none'})"
        raise ParameterError("band", rule=rule, value=repr(band), fix=advise("leave {band=} out"))
    return scenes.isel(band=names.index(band), drop=True)
