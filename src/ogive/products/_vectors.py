"""Vectors as points for a GIS: one map, or all dates."""

from collections.abc import Iterator
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from ..core import grid, ground
from ..core._velocity.median_map import time_dimension
from ..core._velocity.speed import with_speed_error
from ..core._velocity.vector_errors import total_error
from ..errors import ParameterError
from ..formats._velocity_maps import PERIOD
from ._gis import vector_table
from ._layers import period_of, read_maps, select_layers
from ._netcdf import spans
from .flowline import read_spacing

_COLUMNS = ("vx", "vy", "v", "vx_error", "vy_error", "v_error", "vx_std", "vy_std", "count")


def vector_tables(
    dataset: xr.Dataset, when: int | None, all_dates: bool, spacing: float | None, clip: Any
) -> Iterator[pd.DataFrame]:
    """Yield the rows of `export.to_geopackage`, which documents the parameters, block by block."""
    if missing := [name for name in ("vx", "vy") if name not in dataset]:
        raise ParameterError("dataset", rule=f"needs {' and '.join(missing)}", fix="pass pairs, a series or a mosaic")
    geobox = grid.geobox_of(dataset)
    stride = max(1, round(read_spacing(spacing, geobox) / ground.pixel_size(geobox)))
    dataset = _with_errors(dataset)
    names = [n for n in _COLUMNS if n == "v" or (n in dataset and {"y", "x"} <= set(dataset[n].dims))]
    if all_dates:
        layers, bounds = select_layers(dataset, names, when, clip)
        layers = layers.thin(y=stride, x=stride)
        for span in spans(layers["vx"]):
            yield vector_table(layers.isel(span).compute(), bounds[span["date"]])
        return
    own_dates = PERIOD if time_dimension(dataset) is None and set(PERIOD) <= set(dataset.data_vars) else ()
    for block, maps in read_maps(dataset, names, when, clip):
        period = None if own_dates else period_of(dataset, when)
        dated = maps.assign({name: dataset[name].isel(block, missing_dims="ignore").compute() for name in own_dates})
        points = dated.isel({dim: slice(-cells.start % stride, None, stride) for dim, cells in block.items()})
        yield vector_table(points.expand_dims("date"), None if period is None else period[None])


def _with_errors(dataset: xr.Dataset) -> xr.Dataset:
    """Give each vector its total errors, where the dataset has errors."""
    if not all({f"{name}_error", f"{name}_error_px"} & set(dataset.variables) for name in ("vx", "vy")):
        return dataset
    out = with_speed_error(dataset)
    is_valid = np.isfinite(dataset["vx"])
    for name in ("vx", "vy"):
        error = total_error(dataset, name) if "mid_date" in dataset.coords else dataset[f"{name}_error"]
        out = out.assign({f"{name}_error": error.where(is_valid).transpose(*dataset["vx"].dims)})
    return out
