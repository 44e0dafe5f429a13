"""The one list of the error terms that are added to pairs after their registration."""

import xarray as xr

from ._geometry import add_geometry_error
from ._scales import scales_of
from ._smoothing import add_smoothing_error
from ._unknown_orbits import add_unknown_parallax


def add_error_parts(velocity: xr.Dataset, *, warn: bool = True) -> xr.Dataset:
    """Add the errors of smoothing, mixed elevation models and unknown orbits to registered pairs; lazy if they are.

    Each function called here adds its term with `add_part`, and leaves pairs that already have it unchanged. Regions
    call it window by window, so it may use only the labels of a pair, and its vectors within `measure_error_halo`.
    """
    return add_unknown_parallax(add_geometry_error(add_smoothing_error(velocity), warn=warn))


def measure_error_halo(velocity: xr.Dataset) -> int:
    """Return the radius [cells] within which other vectors affect the error terms of a vector."""
    return 2 * int(scales_of(velocity).min_chip + 1)
