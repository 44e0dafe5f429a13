"""Borders that are filled with one value and not declared as gaps, as after `rio.clip`.

The edge of such a border is the strongest feature of a chip, so ice beside it reads zero. Saturated snow is flat too,
and its edges carry signal: masking all flat areas cost a snowy scene half its vectors. So borders are only reported.
They differ from snow in that their edge lies on the same pixels on every date.
"""

from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

_FLAT_PX = 9
"""The side of the smallest square of equal pixels that counts as flat."""
_MIN_EDGE_PX = 100
"""The length of the shortest edge that is reported."""
_MIN_SHARED = 0.95
"""The share of the shorter of two edges that must lie on the other. Snow on still mountains reached 0.92."""


class FlatArea(NamedTuple):
    """The value of a flat area, and the pixels along its edge as indices into the flattened window."""

    value: float
    edge: NDArray[np.intp]

    def shares_edge(self, other: "FlatArea") -> bool:
        """Test whether two areas end on the same pixels."""
        n_shared = np.intersect1d(self.edge, other.edge, assume_unique=True).size
        return n_shared >= max(_MIN_EDGE_PX, _MIN_SHARED * min(self.edge.size, other.edge.size))


def find_flat_areas(image: NDArray[np.float32]) -> list[FlatArea]:
    """Return the flat areas of the two commonest values in the first band: a window may hold a border and snow."""
    band = image[(0,) * (image.ndim - 2)]
    areas = []
    for value in _list_flat_values(band)[:2]:
        has_value = band == value
        # An edge towards a gap holds nothing still.
        inside = ndimage.minimum_filter(has_value | np.isnan(band), _FLAT_PX)
        is_edge = has_value & inside & ~ndimage.minimum_filter(inside, 3)
        areas.append(FlatArea(float(value), np.flatnonzero(is_edge)))
    return areas


def _list_flat_values(band: NDArray[np.float32]) -> NDArray[np.float32]:
    """List the values that fill a flat square, the commonest first. A few pixels of each square are compared."""
    sparse = band[:: _FLAT_PX // 2, :: _FLAT_PX // 2]
    is_flat_row = (sparse[:, :-2] == sparse[:, 1:-1]) & (sparse[:, 2:] == sparse[:, 1:-1])
    middles = np.where(is_flat_row, sparse[:, 1:-1], np.nan)
    is_flat = (middles[:-2] == middles[1:-1]) & (middles[2:] == middles[1:-1])
    values, counts = np.unique(middles[1:-1][is_flat], return_counts=True)
    return values[np.argsort(-counts, kind="stable")]


def describe_border(value: float) -> str:
    """Return the warning for a border of this value."""
    is_data = f"cube != {value:.0f}" if value.is_integer() else f"abs(cube - {value:.7g}) > {abs(value) * 1e-5:.0e}"
    return (
        f"Images have a border of the constant value {value:.7g}, which is not marked as no data. Its edge holds "
        "matches still, so ice beside it can lose most of its speed, and the errors do not allow for it. "
        f"Fix: for an array, pass `cube.where({is_data})`; for files, declare the value that they hold there with "
        "`gdal_edit -a_nodata`."
    )
