"""Variables that every series has."""

import numpy as np

from .. import flags
from ._observations import Variable


def window_variable(units: str, long_name: str, **attrs: str) -> Variable:
    """Define a variable with one value for each window and pixel."""
    return Variable("t", np.float32, {"units": units, "grid_mapping": "mapping", **attrs, "long_name": long_name})


def pixel_variable(units: str, long_name: str, dtype: type = np.float32) -> Variable:
    """Define a variable with one value for each pixel."""
    return Variable("", dtype, {"units": units, "grid_mapping": "mapping", "long_name": long_name})


COMMON: dict[str, Variable] = {
    "vx": window_variable("meter/year", "window mean of vx", standard_name="land_ice_surface_x_velocity"),
    "vy": window_variable("meter/year", "window mean of vy", standard_name="land_ice_surface_y_velocity"),
    "v": window_variable("meter/year", "norm of vx and vy"),
    "vx_error": window_variable("meter/year", "error of vx, 1 sigma of the window mean"),
    "vy_error": window_variable("meter/year", "error of vy, 1 sigma of the window mean"),
    "v_error": window_variable("meter/year", "error of v, propagated from vx and vy"),
    "count": window_variable("1", "effective number of pairs: sum of the robust weights"),
    "flag": Variable("t", np.uint16, {**flags.attributes(), "grid_mapping": "mapping"}),
    "n_pairs": pixel_variable("1", "number of pairs with a velocity and an error", np.uint32),
    "n_screened": pixel_variable("1", "number of pairs that screening left out", np.uint32),
    "n_rejected": pixel_variable("1", "number of pairs with robust weight 0", np.uint32),
    "dt_max": pixel_variable("day", "longest baseline let in; inf = any"),
}
"""The output variables that all methods share."""
