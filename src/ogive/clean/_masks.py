"""Read the mask arguments of corrections and filters, given as arrays, outlines or images."""

from typing import Any

import numpy as np
import xarray as xr

from .._advice import advise
from ..cube._masks import as_mask
from ..errors import GridError, MaskError


def read_mask(source: Any, velocity: xr.Dataset, name: str) -> xr.DataArray:
    """Return a mask (y, x) from a mask, outlines in any form, or a mask image. The caller checks a mask's grid.

    Only `where` may be a plain array: it is the only one that `standard_input` reorients along with the dataset.
    """
    is_rows = isinstance(source, list) and bool(source) and isinstance(source[0], list)
    if isinstance(source, np.ndarray) or (is_rows and all(isinstance(cell, bool) for cell in source[0])):
        if name != "where":
            fix = advise("use {ogive.masks.ice} or {ogive.masks.stable}")
            raise MaskError(name, rule="must be an xarray.DataArray or outlines", value="a plain array", fix=fix)
        source = np.asarray(source)
        shape = (velocity.sizes["y"], velocity.sizes["x"])
        if source.shape != shape:
            raise GridError(name, rule=f"must have the shape {shape} of the maps", value=source.shape)
    return as_mask(source, velocity, name)
