"""The parts of the error that pairs get once they are registered: the one list of their producers."""

import xarray as xr

from ._geometry import add_geometry_error
from ._scales import scales_of
from ._smoothing import add_smoothing_error


def add_error_parts(velocity: xr.Dataset, *, warn: bool = True) -> xr.Dataset:
    """Call each producer on registered pairs, of a run or of a region; lazy if the input is.

    A producer calls `add_part`, and returns pairs that have its part as they are. Regions call it window by window, so
    it may use only the labels of a pair, and its vectors within `measure_error_halo`.
    """
    return add_geometry_error(add_smoothing_error(velocity), warn=warn)


def measure_error_halo(velocity: xr.Dataset) -> int:
    """Return the cells around a vector on which the parts of its error depend."""
    return 2 * int(scales_of(velocity).min_chip + 1)
