"""What a series states without having seen it: windows far from any image, and cycles that noise explains."""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._attrs import IMAGE_DATES

FAR = "far from any image"
"""The words for such a window, in legends and notes."""
CYCLE_SIGMAS = 2.45
"""A cycle is significant at 95 % if its amplitude, the length of a vector, exceeds so many errors."""
_NEAR_DAYS = 30.0
"""A series resolves about a month. Further from an image, its shape comes from the model and not from the pairs."""


def find_far_windows(edges: NDArray[np.float64], images: NDArray[np.float64]) -> NDArray[np.bool_]:
    """Find the windows (W, 2) that hold no image, and have none within `_NEAR_DAYS` of their centre [day].

    Examples
    --------
    >>> find_far_windows(np.array([[0.0, 30], [30, 60], [60, 90], [60, 200]]), np.array([20.0, 190])).tolist()
    [False, False, True, False]
    """
    if not images.size:
        return np.zeros(len(edges), np.bool_)
    distance = np.abs(edges.mean(1)[:, None] - images).min(1)
    return np.asarray(distance > np.maximum(_NEAR_DAYS, np.diff(edges)[:, 0] / 2))


def read_image_dates(series: xr.Dataset) -> NDArray[np.datetime64]:
    """Return the days of the images behind a series; none if it does not list them."""
    return np.array(str(series.attrs.get(IMAGE_DATES, "")).split(), "M8[ns]")


def find_significant_cycles(cycles: Any, name: str = "v") -> Any:
    """Find the cells in which the seasonal cycle of "v", "vx" or "vy" is significant, in arrays or a dataset."""
    return cycles[f"{name}_amp"] > CYCLE_SIGMAS * cycles[f"{name}_amp_error"]
