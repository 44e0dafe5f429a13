"""Robust statistics of plain arrays."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

MAD_TO_SIGMA = 1.4826
"""Standard deviation of a normal distribution, in units of its median absolute deviation (MAD)."""


def quick_median(values: NDArray[Any]) -> Any:
    """Return `np.median` of one or more floats, to the last bit and in a third of its time.

    NumPy selects several ranks at once there, which it does without vector instructions.

    Examples
    --------
    >>> [float(quick_median(np.array(values))) for values in ([4.0, 1.0, 2.0, 9.0], [1.0, np.nan, 2.0])]
    [3.0, nan]
    """
    middle = values.size // 2
    parted = np.partition(values, middle, axis=None)
    if np.isnan(largest := parted[middle:].max()):
        return largest
    return parted[middle] if values.size % 2 else (parted[:middle].max() + parted[middle]) / 2


def nmad(values: NDArray[Any], axis: int | None = None) -> Any:
    """Return the normalised median absolute deviation, a robust standard deviation, in the dtype of `values`.

    NaN propagates, as in `np.median`.

    Examples
    --------
    >>> nmad(np.array([[1.0, 2.0, 1000.0], [5.0, 5.0, 5.0]]), axis=1).tolist()
    [1.4826, 0.0]
    """
    return MAD_TO_SIGMA * np.median(np.abs(values - np.median(values, axis, keepdims=True)), axis)
