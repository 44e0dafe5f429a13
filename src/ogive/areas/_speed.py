"""The mean speed of an area, whose flow may bend.

The mean of the speeds is too large in noise, and the speed of the mean vector is too small in a bend. So vectors are
summed in a quadtree of squares of 2, 4, 8 ... cells. A square is "bent" if its quarters differ in direction by more
than noise explains; only then are their speeds added instead of their vectors. Straight or stagnant ice thus gives the
speed of the mean vector, and a fast bend the mean of the speeds.
"""

import itertools
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..core._covariance import Covariance
from ._footprint import Footprint, z_order

Float = NDArray[np.float64]


class _Level(NamedTuple):
    """One level of the quadtree: all squares of one size.

    `starts` is the index of each square's first quarter in the level below, `sums` (2, times, squares) its weighted sum
    of vectors, and `bent` (times, squares) whether the flow turns within it.
    """

    starts: NDArray[np.int64]
    sums: Float
    bent: NDArray[np.bool_]


class Squares:
    """A quadtree over the cells of an area, which computes their mean speed.

    Parameters
    ----------
    cells : Footprint
        With weights whose sum is 1.
    covariance : Covariance
    cell : float
        Side of a cell [m].

    Examples
    --------
    >>> cells = Footprint(np.array([0, 0]), np.array([0, 1]), np.array([0.5, 0.5]), None)
    >>> from ogive.core._covariance import Overlap
    >>> squares = Squares(cells, Covariance((Overlap(1.0, 1.0),)), 1.0)
    >>> opposed = np.array([[[10.0, -10.0]], [[0.0, 0.0]]])
    >>> [squares.speed(opposed, np.full((1, 2), noise))[0].round(1).tolist() for noise in (0.1, 10.0)]
    [[10.0], [0.0]]
    """

    def __init__(self, cells: Footprint, covariance: Covariance, cell: float) -> None:
        self._weights = cells.weights
        self._turn: NDArray[np.complex128] | None = None
        self._is_complete = False
        self._nesting: list[tuple[NDArray[np.int64], NDArray[np.bool_], Float]] = []
        keys = z_order(cells.rows, cells.columns)
        count = np.ones(len(cells.rows))
        while len(keys) > 1:
            # In Z order, the four quarters of a square differ only in their last two bits.
            keys = keys >> 2
            starts = np.flatnonzero(np.append(True, keys[1:] != keys[:-1]))
            if len(starts) < len(keys):
                alone = np.append(starts[1:], len(keys)) - starts == 1
                keys = keys[starts]
                count = np.add.reduceat(count, starts)
                self._nesting.append((starts, alone, covariance.average_patch(count, cell)))

    def straighten(self, pattern: Float, noise: Float, *, is_complete: bool = False) -> None:
        """Find the bends in a reference velocity field (2, cells), and rotate all later fields to undo them.

        A mean over time makes the best reference, since it shows bends most clearly.

        If the pattern `is_complete`, as a mean map is, whatever else differs between the cells is taken for noise.
        """
        levels = self._climb(pattern[:, None], noise[None])[2]
        direction = levels[-1].sums[:, 0]
        settled = ~levels[-1].bent[0]
        self._is_complete = is_complete
        if settled.all():
            return
        for upper, lower in itertools.pairwise(reversed(levels)):
            parent = np.searchsorted(upper.starts, np.arange(lower.sums.shape[-1]), "right") - 1
            direction = np.where(settled[parent], direction[:, parent], lower.sums[:, 0])
            settled = settled[parent] | ~lower.bent[0]
        self._turn = np.exp(-1j * np.arctan2(direction[1], direction[0]))

    def speed(self, values: Float, noise: Float) -> tuple[Float, Float]:
        """Return the weighted mean speed at each time, and how much bends that the noise hides could add to it.

        Parameters
        ----------
        values : (2, times, cells) float
        noise : (times, cells) float
            1 sigma of a component, without what all cells share.
        """
        if self._is_complete:
            return np.abs(self._turn_cells(values) @ self._weights), np.zeros(len(noise))
        turned = self._turn_cells(values)
        return self._sum_parts(np.stack([turned.real, turned.imag]), noise)

    def _turn_cells(self, values: Float) -> NDArray[np.complex128]:
        flow = values[0] + 1j * values[1]
        return np.asarray(flow if self._turn is None else flow * self._turn)

    def _sum_parts(self, values: Float, noise: Float) -> tuple[Float, Float]:
        speeds, unresolved, levels = self._climb(values, noise)
        return np.where(levels[-1].bent, speeds, np.hypot(*levels[-1].sums))[:, 0], unresolved[:, 0]

    def _climb(self, values: Float, noise: Float) -> tuple[Float, Float, list[_Level]]:
        """Sum the vectors up the quadtree, from single cells to the one square that covers the area.

        Returns the mean speed (times, 1), how much bends that the noise hides could add to it, and all levels of the
        tree.
        """
        sums = np.concatenate([values, noise[None]]) * self._weights
        squares = sums[0] ** 2 + sums[1] ** 2
        variance = sums[2] ** 2
        speeds = np.sqrt(np.maximum(squares - variance, 0.0))
        unresolved = np.zeros(squares.shape)
        levels = [_Level(np.zeros(0, np.int64), sums[:2], np.zeros(squares.shape, bool))]
        for starts, alone, correlation in self._nesting:
            # What noise adds to the speed of a quarter in one square of a hundred: sigma^2 / speed on fast ice, which
            # is twice the mean, and up to two sigmas on stagnant ice.
            sigma = np.sqrt(variance)
            by_chance = variance / np.maximum(np.sqrt(squares) - 2 * sigma, sigma / 2 + 1e-300)
            quarters, by_chance, unresolved = np.add.reduceat(
                np.array([speeds, by_chance, unresolved]), starts, axis=-1
            )
            sums = np.add.reduceat(sums, starts, axis=-1)
            squares = sums[0] ** 2 + sums[1] ** 2
            variance = sums[2] ** 2 * correlation
            whole = np.sqrt(np.maximum(squares - variance, 0.0))
            bent = np.where(alone, levels[-1].bent[:, starts], quarters - whole > by_chance)
            speeds = np.where(bent, quarters, whole)
            unresolved = np.where(bent | alone, unresolved, np.maximum(quarters - whole, 0.0))
            levels.append(_Level(starts, sums[:2], bent))
        return speeds, unresolved, levels


def widening(speed: Any, variance: Any) -> Float:
    """Return the factor, 1 to 1.25, on the error of a speed, since noise makes every speed larger.

    With it, ground at rest exceeds twice its error once in twenty times, and not once in seven.

    Parameters
    ----------
    speed : float array
    variance : float array
        Sum of the variances of both components.

    Examples
    --------
    >>> widening(np.array([1.0, 3.0, 10.0]), 2.0).round(2).tolist()
    [1.25, 1.18, 1.0]
    """
    near_noise = np.exp(-(np.minimum(speed**2 / np.maximum(8 * variance, 1e-100), 100.0) ** 2))
    return np.asarray(1 + 0.25 * near_noise)
