"""Robust statistics of plain arrays."""

from collections.abc import Callable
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


def compute_weighted_median(
    values: NDArray[Any], weights: NDArray[Any], *, axis: int, tie: float = 0.0
) -> NDArray[Any]:
    """Return the lowest value along an axis at which the cumulative weight reaches half of the total.

    Parameters
    ----------
    values : array
    weights : array
        With as many axes; the other axes broadcast. NaN values must have the weight 0.
    axis : int
    tie : float
        If above 0, a cumulative weight within this fraction of the half is a tie, which gives the mean of the values
        on both sides. Equal weights then give the plain median.

    Examples
    --------
    >>> values, weights = np.array([4.0, np.nan, 1.0, 2.0]), np.array([2, 0, 1, 1])
    >>> [float(compute_weighted_median(values, weights, axis=0, tie=tie)) for tie in (0.0, 1e-9)]
    [2.0, 3.0]
    """
    # Stable, so that the weights of equal values are added in the same order on every processor.
    order = np.argsort(values, axis, kind="stable")
    cumulative = np.take_along_axis(weights, order, axis).cumsum(axis)
    half = cumulative.take([-1], axis) / 2

    def select(level: NDArray[Any]) -> NDArray[Any]:
        rank = (cumulative >= level).argmax(axis, keepdims=True)
        return np.take_along_axis(values, np.take_along_axis(order, rank, axis), axis).squeeze(axis)

    return np.asarray((select(half * (1 - tie)) + select(half * (1 + tie))) / 2) if tie else select(half)


def nmad(values: NDArray[Any], median: Callable[[NDArray[Any]], Any] = np.median) -> Any:
    """Return the normalised median absolute deviation, a robust standard deviation, in the dtype of `values`.

    `median` reduces either all values or their last axis, and decides what becomes of NaN.

    Examples
    --------
    >>> float(nmad(np.array([1.0, 2.0, 1000.0]))), float(nmad(np.array([5.0, 5.0, np.nan]), np.nanmedian))
    (1.4826, 0.0)
    """
    return MAD_TO_SIGMA * median(np.abs(values - median(values)[..., None]))
