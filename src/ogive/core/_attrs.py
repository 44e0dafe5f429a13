"""CF attributes of results.

Arithmetic in xarray propagates the attributes of all operands, so a flag derived from a speed would be in metres a
year. Each step therefore sets the attributes of the variables that it computes.
"""

from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr

from .. import flags

RATE = {"units": "meter/year", "grid_mapping": "mapping"}
"""Attributes of a map of velocities or of their errors."""
ESTIMATOR = "estimator"
"""Tag that says how the values came about; an opened file has it as a global attribute."""
MEAN_OF_WINDOWS = "mean of the time windows of a series"
"""The `ESTIMATOR` of a map for `when`."""
IMAGE_DATES = "image_dates"
"""Global attribute of a series: the days of the images of its pairs, separated by blanks."""
TIME = {"standard_name": "time", "axis": "T"}
"""Attributes of a dataset's time coordinate. CF readers refuse a dataset with two such coordinates."""
UTC = {"units_metadata": "leap_seconds: utc"}
"""Attributes of dates in netCDF, which declare how leap seconds are counted."""
ATTRIBUTES: dict[str, dict[str, Any]] = {
    "vx": {"units": "meter/year", "standard_name": "land_ice_surface_x_velocity", "long_name": "velocity along x"},
    "vy": {"units": "meter/year", "standard_name": "land_ice_surface_y_velocity", "long_name": "velocity along y"},
    # The table of standard names has none for a speed of ice.
    "v": {"units": "meter/year", "long_name": "speed, the norm of vx and vy"},
    "corr": {"units": "1", "long_name": "correlation at the peak"},
    "snr": {"units": "1", "long_name": "correlation peak divided by the mean absolute correlation"},
    "peak_ratio": {"units": "1", "long_name": "second correlation peak divided by the first"},
    "valid_fraction": {"units": "1", "long_name": "share of the chip's pixels in image 1 that are not masked"},
    "vx_error_px": {
        "units": "meter/year",
        "long_name": "error of vx, 1 sigma of this vector",
        "description": "from the residual of the match and the texture of the chip; the shift of the whole pair is not "
        "in it. NaN where the match was not refined",
    },
    "vy_error_px": {
        "units": "meter/year",
        "long_name": "error of vy, 1 sigma of this vector",
        "description": "as vx_error_px, along y",
    },
    "exx": {"units": "1/year", "long_name": "strain rate along x, d(vx)/dx"},
    "eyy": {"units": "1/year", "long_name": "strain rate along y, d(vy)/dy"},
    "exy": {"units": "1/year", "long_name": "shear strain rate, (d(vx)/dy + d(vy)/dx) / 2"},
    **{
        f"chip_size_{side}": {
            "units": "m",
            "long_name": f"{side} of the matched chip, or effective resolution of dense flow; 0 = none",
        }
        for side in ("width", "height")
    },
    "interp_mask": {
        "long_name": "1 = interpolated",
        "flag_values": np.array([0, 1], np.uint8),
        "flag_meanings": "measured interpolated",
    },
    "flag": {},
    "vx_error": {
        "units": "meter/year",
        "long_name": "error of vx, 1 sigma of one vector of the pair",
        "description": "modelled from pixel size and time span until correct.stable_ground replaces it",
    },
    "vy_error": {
        "units": "meter/year",
        "long_name": "error of vy, 1 sigma of one vector of the pair",
        "description": "as vx_error, for vy",
    },
}
"""Attributes of the variables of a velocity; those of `flag` come from `flags.attributes`."""
PAIR_ATTRIBUTES: dict[str, dict[str, Any]] = {
    "mid_date": {"long_name": "middle of the pair plus the date of image 1 as YYMMDD microseconds; not unique", **TIME},
    "date_center": {"long_name": "middle of the pair"},
    "date_dt": {"units": "days", "long_name": "time between the images"},
    "pair_id": {"long_name": "stable number of the pair"},
    "source": {"long_name": "where the pair comes from"},
    **{
        f"{name}{k}": {"long_name": text.format(k)}
        for name, text in (
            ("acquisition_date_img", "acquisition date and time of image {}, UTC"),
            ("image_id", "name of image {}"),
            ("mission_img", "code of the mission of image {}"),
            ("satellite_img", "code of the satellite of image {}"),
            ("sensor_img", "code of the sensor of image {}"),
            ("orbit_img", "relative orbit, or path and row, of image {}; empty where unknown"),
            ("geometry_img", "elevation model or collection with which image {} was placed; empty where unknown"),
        )
        for k in (1, 2)
    },
}
"""Attributes of the coordinates of a velocity along `mid_date`."""
ORBITS = ("orbit_img1", "orbit_img2")
GEOMETRIES = ("geometry_img1", "geometry_img2")
OPTIONAL_LABELS = (*ORBITS, *GEOMETRIES)
"""Coordinates that pairs may lack, as those of other programs do."""


def map_attributes(name: str) -> dict[str, Any]:
    """Return the attributes of a velocity variable, with its grid mapping.

    Examples
    --------
    >>> map_attributes("v")
    {'units': 'meter/year', 'long_name': 'speed, the norm of vx and vy', 'grid_mapping': 'mapping'}
    """
    return {**ATTRIBUTES[name], "grid_mapping": "mapping"}


def with_attrs(values: Any, attrs: Mapping[Any, Any]) -> xr.DataArray:
    """Return a shallow copy of a DataArray with exactly these attributes; typed to accept the result of a ufunc.

    Examples
    --------
    >>> rate = xr.DataArray([1.0], attrs={"units": "meter/year"})
    >>> with_attrs(rate > 0, {"long_name": "moving"}).attrs
    {'long_name': 'moving'}
    """
    array: xr.DataArray = values.copy(deep=False)
    array.attrs = dict(attrs)
    return array


def make_variable(values: Any, attrs: Mapping[Any, Any]) -> xr.Variable:
    """Return a computed Variable with exactly these attributes; typed to accept the result of a ufunc.

    Steps that every run takes compute on Variables: DataArrays would compare and copy the twenty coordinates of a
    velocity in every operation, which takes longer than the arithmetic of a pair.

    Examples
    --------
    >>> rate = xr.Variable("x", [1.0], {"units": "meter/year"})
    >>> make_variable(rate > 0, {"long_name": "moving"}).attrs
    {'long_name': 'moving'}
    """
    return xr.Variable(values.dims, values.data, dict(attrs))


def flag_attributes(flag: xr.DataArray | xr.Variable) -> dict[str, Any]:
    """Return the attributes of a flag variable. Of those that it has, only the grid mapping is retained.

    Examples
    --------
    >>> "units" in flag_attributes(xr.DataArray([0], attrs={"units": "meter/year", "grid_mapping": "mapping"}))
    False
    """
    return flags.attributes() | {k: v for k, v in flag.attrs.items() if k == "grid_mapping"}
