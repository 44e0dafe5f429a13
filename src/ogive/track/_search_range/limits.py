"""The search range of a kernel for each pair, in pixels and as a speed."""

from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...core import grid as grids
from ...core import ground, provenance
from ...errors import GridError


class SearchRange(NamedTuple):
    """The largest displacement along an axis that is searched, for each pair; with a prior, relative to it."""

    pixels: NDArray[np.float64]
    days: NDArray[np.float64]
    pixel_size: float
    """The size of a pixel [m]."""

    @property
    def speeds(self) -> NDArray[np.float64]:
        """The ranges as velocities [meter/year]."""
        return self.pixels * self.pixel_size * grids.YEAR_DAYS / self.days


def has_adaptive_range(kernel: Any) -> bool:
    """Return True if the search range of a kernel follows the baseline of each pair."""
    return hasattr(kernel, "search_range")


def search_range(ds: xr.Dataset, kernel: Any) -> SearchRange | None:
    """Return the range of the kernel behind a lazy velocity; None if it states none, or the dataset has no pairs."""
    if "date_dt" not in ds or ds["date_dt"].ndim != 1 or not {"y", "x"} <= set(ds.dims):
        return None
    days = np.abs(ds["date_dt"].to_numpy().astype(np.float64))
    pixel_size = _pixel_size(ds, kernel.step)
    if pixel_size is None or not (days > 0).all():
        return None
    # A pair of coarser scenes is searched on its own pixels, each of which spans several of the cube's.
    scales = provenance.list_pixel_ratios(ds)
    if has_adaptive_range(kernel):
        baselines, inverse = np.unique(days / scales, return_inverse=True)
        pixels = np.array([kernel.search_range(float(baseline), pixel_size) for baseline in baselines])[inverse]
    elif isinstance(getattr(kernel, "search", None), int | np.integer):
        pixels = np.full(days.shape, kernel.search)
    else:
        return None
    return SearchRange(pixels * scales, days, pixel_size)


def _pixel_size(ds: xr.Dataset, step: int) -> float | None:
    """Return the size of an image pixel in the metres of the velocities; None if the user has dropped the grid."""
    try:
        cells = grids.geobox_of(ds)
    except GridError:
        return None
    on_ground = ds.attrs.get(ground.LENGTHS) == ground.GROUND
    return float(ground.pixel_size(cells) if on_ground else abs(cells.resolution.x)) / step
