"""Robust statistics of plain arrays."""

from typing import Any

import numpy as np
from numpy.typing import NDArray

MAD_TO_SIGMA = 1.4826
"""Standard deviation of a normal distribution, in units of its median absolute deviation (MAD)."""


def nmad(values: NDArray[Any], axis: int | None = None) -> Any:
    """Return the normalised median absolute deviation, a robust standard deviation, in the dtype of `values`.

    NaN propagates, as in `np.median`.

    Examples
    --------
    >>> nmad(np.array([[1.0, 2.0, 1000.0], [5.0, 5.0, 5.0]]), axis=1).tolist()
    [1.4826, 0.0]
    """
    return MAD_TO_SIGMA * np.median(np.abs(values - np.median(values, axis, keepdims=True)), axis)
