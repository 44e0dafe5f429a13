"""The mean speed of a place. The mean of speeds is too large in noise, the speed of the mean too small in a bend.

So vectors are summed in squares of 2, 4, 8 ... cells, and the speeds of the quarters of a square count by themselves
only where they differ in direction by more than their noise explains. Straight or stagnant ice gives the speed of the
mean vector, a fast bend the mean of the speeds.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..clean._correlation import Correlation
from ._footprint import Footprint, z_order

Float = NDArray[np.float64]

_SIGNIFICANT = 2.0
"""A bend counts where it adds this many times what noise would add: noise alone passes in 1 % of the squares."""


def mean_speed(cells: Footprint, values: Float, noise: Float, correlation: Correlation, cell: float) -> Float:
    """Weighted mean speed (T,).

    Parameters
    ----------
    cells : Footprint
        With weights whose sum is 1.
    values : (2, T, n) float
    noise : (T, n) float
        1 sigma of a component, without what all cells share.
    correlation : Correlation
    cell : float
        Side of a cell [m].

    Examples
    --------
    >>> cells = Footprint(np.array([0, 0]), np.array([0, 1]), np.array([0.5, 0.5]), None)
    >>> opposed, independent = np.array([[[10.0, -10.0]], [[0.0, 0.0]]]), Correlation(1.0, 0.0, 1.0)
    >>> [mean_speed(cells, opposed, np.full((1, 2), s), independent, 1.0).round(1).tolist() for s in (0.1, 10.0)]
    [[10.0], [0.0]]
    """
    keys, count = z_order(cells.rows, cells.columns), np.ones(len(cells.rows))
    sums = np.concatenate([values, noise[None]]) * cells.weights
    squares, variance = sums[0] ** 2 + sums[1] ** 2, sums[2] ** 2
    speeds, bent = np.sqrt(np.maximum(squares - variance, 0.0)), np.zeros(squares.shape, bool)
    while len(keys) > 1:
        keys = keys >> 2
        starts = np.flatnonzero(np.append(True, keys[1:] != keys[:-1]))
        if len(starts) == len(keys):
            continue
        inflation = variance / np.sqrt(4 * squares + variance + 1e-300)
        quarters, inflation = np.add.reduceat(np.stack([speeds, inflation]), starts, axis=-1)
        alone = np.diff(starts, append=len(keys)) == 1
        keys, count, sums = keys[starts], np.add.reduceat(count, starts), np.add.reduceat(sums, starts, axis=-1)
        squares = sums[0] ** 2 + sums[1] ** 2
        variance = sums[2] ** 2 * _within_square(np.sqrt(count), correlation, cell)
        whole = np.sqrt(np.maximum(squares - variance, 0.0))
        bent = np.where(alone, bent[:, starts], quarters - whole > _SIGNIFICANT * inflation)
        speeds = np.where(bent, quarters, whole)
    return np.where(bent, speeds, np.sqrt(squares))[:, 0]


def _within_square(side: Float, correlation: Correlation, cell: float) -> Float:
    """Mean correlation between the cells of a square of `side` cells, to a few percent."""
    chip, extent = max(correlation.chip / cell, 1.0), (side - 1) * cell / correlation.range
    overlap = np.where(side <= chip, 1 - (side**2 - 1) / (3 * side * chip), chip / side - (chip**2 - 1) / (3 * side**2))
    return (1 - correlation.share) * overlap**2 + correlation.share / (1 + 0.52 * extent + extent**2 / (2 * np.pi))


def without_noise(speed: Any, variance: Any) -> Float:
    """A speed less what noise adds to it; from six sigmas on, where that is a twelfth of a sigma, it stays as it is.

    Parameters
    ----------
    speed : float array
    variance : float array
        Sum of those of both components.

    Examples
    --------
    >>> without_noise(np.array([1.0, 3.0, 10.0]), 2.0).round(2).tolist()
    [0.0, 2.75, 10.0]
    """
    ratio = np.minimum(speed**2 / np.maximum(8 * variance, 1e-100), 100.0)
    return np.sqrt(np.maximum(speed**2 - variance * np.exp(-(ratio**2)), 0.0))
