"""The step of `precompile` for elevation."""

import numpy as np
import xarray as xr

from ..testing.fractures import crevasse_field
from .rates import trend


def compile_trend() -> None:
    """Make numba compile the trend, by fitting three small DEMs."""
    image = crevasse_field(size=64)["image"]
    heights = image.expand_dims(time=np.array(["2016", "2018", "2020"], "M8[ns]")).assign_attrs(units="m")
    dems = xr.Dataset({"elevation": heights}, {"shift_z": ("time", np.zeros(3))})
    trend(dems, errors=1.0).compute()
