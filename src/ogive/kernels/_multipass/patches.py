"""Patches: vectors that hang together. Chance matches do so only as far as their chips overlap."""

import math

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ..subpixel import JIT


def in_patches(
    field: NDArray[np.float32], weight: NDArray[np.float32], *, jump: float, reach: int, stride: int = 1
) -> NDArray[np.bool_]:
    """Return the cells whose patch weighs at least 1.

    Parameters
    ----------
    field : (2, ny, nx) float32
        Displacements [px], NaN where there is none.
    weight : (ny, nx) float32
        What each vector adds to its patch.
    jump : float
        Cells side by side are linked if they differ by at most this [px].
    reach : int
        A patch is followed for so many links to each side of the cell, so that no tiling changes the answer.
    stride : int
        Distance between cells that count as side by side.

    Examples
    --------
    >>> field = np.zeros((2, 1, 6), np.float32)
    >>> field[:, 0, 4:] = 5
    >>> in_patches(field, np.full((1, 6), 0.25, np.float32), jump=1.0, reach=3)[0].tolist()
    [True, True, True, True, False, False]
    """
    margin = reach * stride + stride
    dy, dx = (np.pad(component, margin, constant_values=np.nan) for component in field)
    kept = np.zeros(dy.shape, np.bool_)
    _grow(dy.ravel(), dx.ravel(), np.pad(weight, margin).ravel(), dy.shape[1], jump**2, reach, stride, kept.ravel())
    return kept[margin:-margin, margin:-margin]


@njit(**JIT)
def _grow(
    dy: NDArray[np.float32],
    dx: NDArray[np.float32],
    weight: NDArray[np.float32],
    line: int,
    squared: float,
    reach: int,
    stride: int,
    kept: NDArray[np.bool_],
) -> None:
    """Grow a patch breadth first from every cell, until it is heavy enough."""
    side = 2 * reach + 1
    visited = np.full(dy.size, -1, np.int32)
    queue = np.empty((side * side, 3), np.int64)
    for cell in range(dy.size):
        if math.isnan(dy[cell]):
            continue
        queue[0, 0] = cell
        queue[0, 1] = 0
        queue[0, 2] = 0
        visited[cell] = cell
        head = 0
        tail = 1
        total = np.float64(weight[cell])
        while head < tail and total < 1:
            here = queue[head, 0]
            row = queue[head, 1]
            column = queue[head, 2]
            head += 1
            for down, right in ((0, 1), (1, 0), (0, -1), (-1, 0)):
                there = here + (down * line + right) * stride
                if visited[there] == cell or abs(row + down) > reach or abs(column + right) > reach:
                    continue
                if (dy[there] - dy[here]) ** 2 + (dx[there] - dx[here]) ** 2 <= squared:
                    queue[tail, 0] = there
                    queue[tail, 1] = row + down
                    queue[tail, 2] = column + right
                    visited[there] = cell
                    tail += 1
                    total += weight[there]
        kept[cell] = total >= 1
