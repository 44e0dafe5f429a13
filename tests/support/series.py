"""`invert` without a first mean map, as it treats large lazy cubes. It serves cubes whose cells are separate trials."""

from typing import Any

import xarray as xr

import ogive as og
from ogive.invert._first_map import skip_first_map


def invert_by_cell(velocity: xr.Dataset, **arguments: Any) -> xr.Dataset:
    with skip_first_map():
        return og.invert(velocity, **arguments)
